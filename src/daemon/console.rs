//! Starts the console. Links are generated at delivery time, so that none is stored in the outbox.

use std::sync::Arc;

use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::clock::Clock;
use super::handle::DaemonHandle;
use super::reload::Reloader;
use super::start::StartError;
use super::voting::cert_renewal;
use crate::api::serve::{TcpSource, serve};
use crate::config::raw::{ConsoleTls, File};
use crate::console::{Access, BOUNDS, CertifiedSource, Parts, router};
use crate::metrics::Metrics;
use crate::vantage::serve::TlsSource;
use kernel::model::Notice;
use providers::sdk::config::trust::FilePurpose;
use providers::sdk::net::tls;
use providers::sdk::traits::{AnyNotifier, Notifier};

/// Builds the console's access control, if a console is configured.
///
/// # Errors
/// Returns the reason why the key is unusable, with a remedy.
pub(crate) fn build_access(file: &File) -> Result<Option<Arc<Access>>, String> {
    let Some(console) = &file.console else { return Ok(None) };
    let access = console.key.read().map_err(|error| error.to_string()).and_then(|key| Access::new(key.trim(), console));
    access.map(|access| Some(Arc::new(access))).map_err(|error| format!("console.key: {error}"))
}

/// A notifier that adds a console link to its notices. The link is signed if the receiver belongs to one approver.
pub(crate) struct LinkingNotifier {
    pub(crate) inner: Box<dyn AnyNotifier>,
    pub(crate) access: Arc<Access>,
    pub(crate) approver: Option<String>,
}

impl Notifier for LinkingNotifier {
    async fn deliver(&self, notice: &Notice) -> Result<(), String> {
        let Some(line) = self.access.link_line(notice, self.approver.as_deref()) else {
            return self.inner.deliver(notice).await;
        };
        self.inner.deliver(&Notice { body: format!("{line}\n{}", notice.body), ..notice.clone() }).await
    }

    fn follows_incidents(&self) -> bool {
        self.inner.follows_incidents()
    }

    fn keep_threads(&self, threads: Arc<dyn providers::sdk::traits::Threads>) {
        self.inner.keep_threads(threads);
    }

    async fn warm(&self) {
        self.inner.warm().await;
    }
}

/// Serves the console. Returns a sender through which a reload replaces the access control.
///
/// # Errors
/// Returns [`StartError`] if the address cannot be bound or the certificate is unusable.
pub(crate) async fn start(
    file: &File,
    reloader: &Reloader,
    handle: DaemonHandle,
    metrics: &Metrics,
    stop: &CancellationToken,
) -> Result<Option<watch::Sender<Arc<Access>>>, StartError> {
    let Some(console) = &file.console else { return Ok(None) };
    let Some(access) = build_access(file).map_err(StartError::Configuration)? else { return Ok(None) };
    let ((access_tx, access), clock, user) = (watch::channel(access), Clock::new(), reloader.options.user);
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
            let (config_tx, config) = watch::channel(tls_config(tls).map_err(StartError::Configuration)?);
            tokio::spawn(stop.clone().run_until_cancelled_owned(watch_certificates(tls.clone(), user, config_tx)));
            let source = TlsSource { listener: Arc::new(listener), config };
            tokio::spawn(serve(CertifiedSource(source), router, BOUNDS, stop.clone()))
        }
        None => tokio::spawn(serve(TcpSource(listener), router, BOUNDS, stop.clone())),
    };
    Ok(Some(access_tx))
}

fn tls_config(tls: &ConsoleTls) -> Result<Arc<rustls::ServerConfig>, String> {
    tls::server_config(&tls.certificate_file, &tls.key_file, tls.client_ca_file.as_deref())
        .map_err(|error| format!("console.tls.{error}"))
}

/// Reloads the console's certificate whenever its files change.
async fn watch_certificates(files: ConsoleTls, user: Option<u32>, config_tx: watch::Sender<Arc<rustls::ServerConfig>>) {
    let mut watched =
        vec![(files.certificate_file.clone(), FilePurpose::Decision), (files.key_file.clone(), FilePurpose::Secret)];
    watched.extend(files.client_ca_file.clone().map(|file| (file, FilePurpose::Decision)));
    let (files_channel, (renewal_tx, mut renewals)) =
        (watch::channel(watched), mpsc::channel::<cert_renewal::RenewalRequest>(1));
    let apply_renewals = async {
        let mut is_first = true;
        while let Some(renewal) = renewals.recv().await {
            let config = tls_config(&files).map(|config| config_tx.send_replace(config));
            // The first renewal usually finds the certificate loaded at startup.
            drop(renewal.send(config.map(|_| !std::mem::replace(&mut is_first, false))));
        }
    };
    tokio::join!(
        cert_renewal::watch_files(files_channel.1, user, cert_renewal::POLL_INTERVAL, renewal_tx),
        apply_renewals
    );
}
