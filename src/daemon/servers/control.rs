//! Serves the control API on the Unix socket.

use std::path::Path;
use std::sync::Arc;

use tokio_util::sync::CancellationToken;

use super::control_socket::ControlSocket;
use crate::api::auth::peer::{AccessLists, Gate};
use crate::api::routes;
use crate::api::serve::{ConnectionLimits, UnixSource, serve};
use crate::config::raw::File;
use crate::daemon::error::StartError;
use crate::daemon::handle::DaemonHandle;
use crate::metrics::Metrics;

/// Returns the access lists of the control API.
pub(crate) fn access_lists(file: &File) -> AccessLists {
    AccessLists {
        viewers: file.control.viewers.clone(),
        operators: file.control.operators.clone(),
        approvers: file.control.approvers.clone(),
        linked: file.notify.values().filter_map(|route| route.approver.clone()).collect(),
    }
}

/// Builds the control API's gate and logs its warnings.
pub(crate) fn build_gate(file: &File) -> Arc<Gate> {
    let (gate, warnings) = Gate::for_this_process(access_lists(file));
    warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    Arc::new(gate)
}

/// Binds the socket and serves it. The socket file is removed when the returned guard is dropped.
pub(crate) fn start(
    path: &Path,
    handle: DaemonHandle,
    gate: Arc<Gate>,
    metrics: &Metrics,
    stop: &CancellationToken,
) -> Result<ControlSocket, StartError> {
    let (router, stop) = (routes::router(Arc::new(handle), Arc::clone(&gate), metrics.clone()), stop.clone());
    let mut serving = stop.child_token();
    let serve_listener = move |listener| {
        std::mem::replace(&mut serving, stop.child_token()).cancel();
        let source = UnixSource { listener, gate: Arc::clone(&gate) };
        tokio::spawn(serve(source, router.clone(), ConnectionLimits::default(), serving.clone()));
    };
    Ok(ControlSocket::bind(path, serve_listener)?)
}
