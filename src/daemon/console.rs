//! Starts the console. Links are made where a notice leaves, so that none lies in the outbox.

use std::sync::Arc;

use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::clock::Clock;
use super::handle::Handle;
use super::reload::Reloader;
use super::renewal;
use super::start::StartError;
use crate::clients::tls;
use crate::config::shape::{ConsoleTls, File};
use crate::console::{Access, BOUNDS, CertifiedSource, Parts, router};
use crate::control::metrics::Metrics;
use crate::control::serve::{TcpSource, serve};
use crate::ports::{AnyNotifier, Notifier};
use crate::settings::trust::Matter;
use crate::vantage::serve::TlsSource;
use kernel::model::Notice;

/// Who gets into the console, where the configuration has one.
///
/// # Errors
/// Why the key cannot be used, and what to do.
pub(super) fn access(file: &File) -> Result<Option<Arc<Access>>, String> {
    let Some(console) = &file.console else { return Ok(None) };
    let access = console.key.read().map_err(|error| error.to_string()).and_then(|key| Access::new(key.trim(), console));
    access.map(|access| Some(Arc::new(access))).map_err(|error| format!("console.key: {error}"))
}

/// A route whose notices lead to the console: by a signed link where it is to one approver.
pub(super) struct Linked {
    pub(super) inner: Box<dyn AnyNotifier>,
    pub(super) access: Arc<Access>,
    pub(super) person: Option<String>,
}

impl Notifier for Linked {
    async fn deliver(&self, notice: &Notice) -> Result<(), String> {
        let Some(line) = self.access.invitation(notice, self.person.as_deref()) else {
            return self.inner.deliver(notice).await;
        };
        self.inner.deliver(&Notice { body: format!("{line}\n{}", notice.body), ..notice.clone() }).await
    }

    fn follows_incidents(&self) -> bool {
        self.inner.follows_incidents()
    }

    fn keep_threads(&self, threads: Arc<dyn crate::ports::Threads>) {
        self.inner.keep_threads(threads);
    }

    async fn warm(&self) {
        self.inner.warm().await;
    }
}

/// Serves the pages; what is sent into the channel holds from then on.
///
/// # Errors
/// [`StartError`], where it cannot listen or its certificate cannot be used.
pub(super) async fn start(
    file: &File,
    reloader: &Reloader,
    handle: Handle,
    metrics: &Metrics,
    stop: &CancellationToken,
) -> Result<Option<watch::Sender<Arc<Access>>>, StartError> {
    let Some(console) = &file.console else { return Ok(None) };
    let Some(access) = access(file).map_err(StartError::Configuration)? else { return Ok(None) };
    let ((current, access), clock, user) = (watch::channel(access), Clock::new(), reloader.options.user);
    let router = router(Parts {
        handle: Arc::new(handle),
        access,
        gate: Arc::clone(&reloader.gate),
        metrics: metrics.clone(),
        clients: Arc::clone(&reloader.clients),
        configuration: Some(reloader.options.clone()),
        now: Box::new(move || clock.now().wall),
    });
    let listener = tokio::net::TcpListener::bind(&console.listen).await;
    let listener = listener.map_err(|source| StartError::Listen {
        address: console.listen.clone(),
        what: "the console",
        setting: "console.listen",
        source,
    })?;
    match &console.tls {
        Some(tls) => {
            let (shown, config) = watch::channel(server(tls).map_err(StartError::Configuration)?);
            tokio::spawn(stop.clone().run_until_cancelled_owned(keep_renewed(tls.clone(), user, shown)));
            let source = TlsSource { listener: Arc::new(listener), config };
            tokio::spawn(serve(CertifiedSource(source), router, BOUNDS, stop.clone()))
        }
        None => tokio::spawn(serve(TcpSource(listener), router, BOUNDS, stop.clone())),
    };
    Ok(Some(current))
}

fn server(tls: &ConsoleTls) -> Result<Arc<rustls::ServerConfig>, String> {
    tls::server(&tls.certificate_file, &tls.key_file, tls.client_ca_file.as_deref())
        .map_err(|error| format!("console.tls.{error}"))
}

/// Shows the certificate that is on disk, whenever it is another one.
async fn keep_renewed(files: ConsoleTls, user: Option<u32>, shown: watch::Sender<Arc<rustls::ServerConfig>>) {
    let mut all = vec![(files.certificate_file.clone(), Matter::Decision), (files.key_file.clone(), Matter::Secret)];
    all.extend(files.client_ca_file.clone().map(|file| (file, Matter::Decision)));
    let (of_now, (wanted, mut renewals)) = (watch::channel(all), mpsc::channel::<renewal::Renewal>(1));
    let renewed = async {
        let mut is_first = true;
        while let Some(renewal) = renewals.recv().await {
            let config = server(&files).map(|config| shown.send_replace(config));
            // The first one is mostly that of the start.
            drop(renewal.send(config.map(|_| !std::mem::replace(&mut is_first, false))));
        }
    };
    tokio::join!(renewal::keep_looking(of_now.1, user, renewal::EVERY, wanted), renewed);
}
