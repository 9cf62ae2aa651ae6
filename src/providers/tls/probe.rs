//! The TLS probe, which checks a certificate's chain, name and remaining validity.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use jiff::Timestamp;
use rustls::ClientConfig;
use rustls::pki_types::{CertificateDer, ServerName};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use super::TlsProbe;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::net::tls::VerifyMode;
use crate::sdk::probe::causes::{CONNECTION, LOCAL, degraded, down};
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::dial::dial_any;
use crate::sdk::prober::resolver::NameResolver;
use crate::sdk::prober::stage::{Stage, in_stage};
use crate::sdk::prober::tls::{handshake, server_name};
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::{AnyProbe, Probe};
use crate::tcp::probe::split_host_port;
use crate::{CauseRow, ProbeParameters};
use kernel::model::{CauseKind, HumanDuration, Observation};

const SECONDS_PER_DAY: i64 = 24 * 3600;

const TLS_CAUSES: &[CauseRow] = &[
    down(
        CauseKind::Tls,
        "the TLS handshake failed, or the certificate has expired, is for another name or is not trusted",
    ),
    degraded(CauseKind::CertificateExpiring, "the certificate expires within `days_left` days"),
    down(CauseKind::Protocol, "the response is not TLS"),
];

impl ProbeParameters for TlsProbe {
    const ABOUT: &'static str = "Checks the certificate of a TLS server.";
    const CAUSES: &'static [&'static [CauseRow]] = &[TLS_CAUSES, CONNECTION, LOCAL];

    fn check(&self, path: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        self.validate(path, report);
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(Tls::new(self, context)?))
    }
}

/// See [`TlsProbe`].
pub struct Tls {
    host: String,
    port: u16,
    name: ServerName<'static>,
    days_left: u32,
    resolver: Arc<NameResolver>,
    config: Arc<ClientConfig>,
}

impl Tls {
    /// Validates the parameters and builds the probe.
    ///
    /// # Errors
    /// Returns an error that names the invalid parameter.
    pub fn new(config: &TlsProbe, context: &ProbeContext) -> Result<Self, ProbeBuildError> {
        let (host, port) = split_host_port(&config.address).ok_or_else(|| {
            let text = format!("`{}` is not host:port, for example api.example:443", config.address);
            ProbeBuildError::new("address", text)
        })?;
        let expected_name = config.server_name.as_deref().unwrap_or(&host);
        let name = server_name(expected_name).ok_or_else(|| {
            let field = if config.server_name.is_some() { "server_name" } else { "address" };
            ProbeBuildError::new(field, format!("`{expected_name}` is not a name that a certificate can be for"))
        })?;
        Ok(Self {
            host,
            port,
            name,
            days_left: config.days_left,
            resolver: Arc::clone(&context.clients.names),
            config: context.clients.trust.config(VerifyMode::Full, config.ca_file.as_deref())?,
        })
    }

    async fn check_certificate(&self) -> Result<Observation, ProbeError> {
        let addresses = self.resolver.lookup_port(&self.host, self.port).await?;
        // Name resolution does not count towards the target's latency.
        let started = Instant::now();
        let stream = in_stage(Stage::Connect, dial_any(&addresses)).await?;
        let stream = handshake(&self.config, self.name.clone(), stream).await?;
        let latency = started.elapsed();
        let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let expires_at = certificates.first().and_then(not_after).ok_or_else(|| {
            ProbeError::target(CauseKind::Tls, "the end of the certificate's validity cannot be read")
        })?;
        Ok(evaluate_expiry(latency, expires_at, unix_now(), self.days_left))
    }
}

/// Returns the certificate's expiry as Unix time in seconds.
fn not_after(certificate: &CertificateDer<'_>) -> Option<i64> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    Some(parsed.validity().not_after.timestamp())
}

fn unix_now() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
}

/// Returns Up for a currently valid certificate, or degraded if it expires within `days_left`.
fn evaluate_expiry(latency: Duration, expires_at: i64, now: i64, days_left: u32) -> Observation {
    let remaining = expires_at.saturating_sub(now);
    if remaining > i64::from(days_left).saturating_mul(SECONDS_PER_DAY) {
        return Observation::up(latency);
    }
    let when = Timestamp::from_second(expires_at).map(|expires_at| format!(", on {expires_at}")).unwrap_or_default();
    let days = match remaining.div_euclid(SECONDS_PER_DAY) {
        ..=0 => "within a day".to_owned(),
        1 => "in 1 day".to_owned(),
        days => format!("in {days} days"),
    };
    Observation::degraded(latency, CauseKind::CertificateExpiring, format!("the certificate ends {days}{when}"))
}

impl Probe for Tls {
    async fn attempt(&self) -> Observation {
        self.check_certificate().await.unwrap_or_else(Observation::from)
    }
}

#[cfg(test)]
mod tests;
