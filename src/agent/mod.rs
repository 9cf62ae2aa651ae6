//! `failoverd agent`: serves the operations on one PostgreSQL server to the daemons, over mutual TLS.
//!
//! The operations themselves are in [`providers::postgres::agent`].

mod config;
mod listener;

use std::io::ErrorKind::NotFound;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use self::config::AgentConfig;
use self::listener::{AgentSource, Handler};
use crate::api::serve::serve;
use crate::config::raw::VantageTls;
use crate::daemon::systemd::Systemd;
use crate::daemon::telemetry::logging::{self, LoggingError};
use crate::vantage::identity::{Identity, IdentityError};
use crate::vantage::serve::{LIMITS, TlsSource};
use kernel::model::Readiness;
use providers::postgres::agent::node::{Node, StateError};
use providers::sdk::readiness::reachability::check_certificate_expiry;

pub use config::{ConfigError, DEFAULT_CONFIG};

/// Interval at which the certificate files are read again.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);

/// The link that `systemctl enable` creates for the agent's unit.
const ENABLED_LINK: &str = "/etc/systemd/system/multi-user.target.wants/failoverd-agent.service";

/// The reason that the agent cannot start.
#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The certificates cannot be used.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// `[log]` is invalid.
    #[error(transparent)]
    Logging(#[from] LoggingError),
    /// The stored state cannot be used.
    #[error(transparent)]
    State(#[from] StateError),
    /// A system call failed.
    #[error("{0}: {1}")]
    System(String, #[source] std::io::Error),
}

/// Validates the configuration and the certificates.
pub fn check(file: &Path) -> Result<(), AgentError> {
    let files = AgentConfig::load_installed(file)?.vantage_tls;
    Identity::load(&files)?.server_config()?;
    for (field, path) in [("certificate_file", &files.certificate_file), ("ca_file", &files.ca_file)] {
        let Ok(certificate) = CertificateDer::from_pem_file(path) else { continue };
        if let Readiness::NotReady { reason } =
            check_certificate_expiry(String::new(), &certificate, Duration::ZERO).verdict
        {
            return Err(
                IdentityError { field, reason: format!("{reason}; issue another with `failoverd certs`") }.into()
            );
        }
    }
    Ok(())
}

/// Runs the agent until SIGTERM or SIGINT. The PostgreSQL server keeps running, and is left to itself if the agent has been
/// disabled or uninstalled.
pub async fn run(file: &Path) -> Result<(), AgentError> {
    let config = AgentConfig::load(file)?;
    let _log = logging::init(&config.log)?;
    let identity = Identity::load(&config.vantage_tls)?;
    let (tls, tls_updates) = watch::channel(identity.server_config()?);
    let listener = TcpListener::bind(config.listen).await;
    let listener =
        listener.map_err(|error| AgentError::System(format!("cannot listen on {}", config.listen), error))?;
    let on_signal = |kind| signal(kind).map_err(|error| AgentError::System("cannot handle signals".into(), error));
    let (mut terminate, mut interrupt) = (on_signal(SignalKind::terminate())?, on_signal(SignalKind::interrupt())?);

    let installation = installed_files(file);
    let node = Node::open(config.postgres)?;
    let summary =
        format!("agent of {} in {}, listening on {}", config.services.join(", "), config.region, config.listen);
    let handler = Handler {
        node: Arc::clone(&node),
        services: config.services,
        region: config.region,
        daemons: config.daemons,
        domain: identity.domain.clone(),
    };
    let source = AgentSource(TlsSource { listener: Arc::new(listener), config: tls_updates });
    tracing::info!(version = env!("CARGO_PKG_VERSION"), "{summary}");
    let systemd = Systemd::from_env();
    systemd.ready(&summary);
    tokio::select! {
        () = serve(source, handler.into_router(), LIMITS, CancellationToken::new()) => {}
        () = node.watch_with(config.asynchronous_after.map(|limit| limit.get())) => {}
        () = renew_certificate(&config.vantage_tls, identity, &tls) => {}
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    node.finish();
    systemd.stopping("ended");
    if installation.iter().any(|path| path.symlink_metadata().is_err_and(|error| error.kind() == NotFound)) {
        node.leave().await;
    }
    Ok(())
}

/// Returns the files without any of which the agent will not be started again.
fn installed_files(config: &Path) -> Vec<PathBuf> {
    let files = [config.to_owned(), ENABLED_LINK.into()].into_iter().chain(std::env::current_exe());
    files.filter(|path| path.symlink_metadata().is_ok()).collect()
}

/// Switches to a new certificate whenever the files hold a valid one.
async fn renew_certificate(files: &VantageTls, mut current: Identity, tls: &watch::Sender<Arc<ServerConfig>>) {
    let mut last_error = None;
    loop {
        tokio::time::sleep(RENEWAL_INTERVAL).await;
        let renewal = Identity::load(files).and_then(|identity| {
            if identity.replaces(&current, UnixTime::now())? {
                tls.send_replace(identity.server_config()?);
                tracing::info!("the certificate was renewed");
                current = identity;
            }
            Ok(())
        });
        let error = renewal.err();
        if error != last_error
            && let Some(error) = &error
        {
            tracing::error!("the former certificate stays in use: {error}");
        }
        last_error = error;
    }
}
