//! The TLS probe, which checks a certificate's chain, name and remaining validity.

use std::sync::Arc;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use rustls::ClientConfig;
use rustls::pki_types::{CertificateDer, ServerName};

use super::TlsProbe;
use crate::sdk::config::IpFamily;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::failure::one_line;
use crate::sdk::net::tls::{Authorities, common_name, not_after};
use crate::sdk::probe::causes::{CONNECTION, LOCAL, degraded, down, unknown};
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::dial::dial_any;
use crate::sdk::prober::resolver::NameResolver;
use crate::sdk::prober::stage::{Stage, in_stage};
use crate::sdk::prober::tls::{handshake, server_name};
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::{AnyProbe, Prober};
use crate::tcp::dialogue::Dialogue;
use crate::tcp::probe::split_host_port;
use crate::{CauseRow, ProbeParameters};
use model::{Cause, CauseKind, HumanDuration, ProbeObservation};

const SECONDS_PER_DAY: i64 = 24 * 3600;

const TLS_CAUSES: &[CauseRow] = &[
    down(
        CauseKind::Tls,
        "the TLS handshake failed, or the certificate has expired, is for another name or is not trusted",
    ),
    degraded(CauseKind::CertificateExpiring, "a certificate of the chain expires within `days_left` days"),
    down(CauseKind::Protocol, "the response is not TLS"),
    unknown(CauseKind::AuthenticationFailed, "the server requires a client certificate, or rejects the probe's"),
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
pub(crate) struct Tls {
    host: String,
    port: u16,
    name: ServerName<'static>,
    days_left: u32,
    resolver: Arc<NameResolver>,
    config: Arc<ClientConfig>,
    /// `None` if the chain is not verified.
    authorities: Option<Arc<Authorities>>,
    ip_family: Option<IpFamily>,
    starttls: Option<Dialogue>,
}

impl Tls {
    /// Validates the parameters and builds the probe.
    pub(crate) fn new(config: &TlsProbe, context: &ProbeContext) -> Result<Self, ProbeBuildError> {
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
            config: config.tls_options().client_config(context)?,
            authorities: (!config.insecure_skip_verify)
                .then(|| context.clients.trust.authorities(config.ca_file.as_deref())),
            ip_family: config.ip_family,
            starttls: config.starttls.map(|protocol| Dialogue::new(&protocol.steps(), false)).transpose()?,
        })
    }

    async fn check_certificate(&self) -> Result<ProbeObservation, ProbeError> {
        let addresses = self.resolver.lookup_port_in(&self.host, self.port, self.ip_family).await?;
        // Name resolution does not count towards the target's latency.
        let started = Instant::now();
        let mut stream = in_stage(Stage::Connect, dial_any(&addresses)).await?;
        if let Some(dialogue) = &self.starttls {
            // Like a failed handshake, so that a wrong protocol name is reported as a configuration problem.
            Box::pin(dialogue.run_plain(&mut stream)).await.map_err(|error| match error.kind {
                CauseKind::WrongAnswer => ProbeError::target(CauseKind::Protocol, error.detail),
                _ => error,
            })?;
        }
        let stream = handshake(&self.config, self.name.clone(), stream).await?;
        let latency = started.elapsed();
        self.check_expiry(stream.get_ref().1.peer_certificates().unwrap_or_default(), latency)
    }

    fn check_expiry(&self, chain: &[CertificateDer<'_>], latency: Duration) -> Result<ProbeObservation, ProbeError> {
        let unreadable = || ProbeError::local(CauseKind::Tls, "the end of the certificate's validity cannot be read");
        let now = Timestamp::now().as_second();
        let horizon = now + i64::from(self.days_left) * SECONDS_PER_DAY;
        let leaf = chain.first().ok_or_else(unreadable)?;
        let first = self.authorities.as_ref().and_then(|authorities| authorities.first_to_expire(chain, horizon));
        let issuer = first.as_ref().filter(|first| *first != leaf);
        let expires_at = not_after(issuer.unwrap_or(leaf)).ok_or_else(unreadable)?;
        if issuer.is_none() && expires_at < now {
            return Err(ProbeError::target(CauseKind::Tls, "the certificate has expired"));
        }
        let mut observation = evaluate_expiry(latency, expires_at, now, self.days_left);
        if let (Some(issuer), ProbeObservation::Up { degraded: Some(cause), .. }) = (issuer, &mut observation) {
            let name = one_line(&common_name(issuer).unwrap_or_default());
            *cause = Cause::new(cause.kind, format!("{}, because that of its issuer \"{name}\" does", cause.detail));
        }
        Ok(observation)
    }
}

/// Returns Up for a currently valid certificate, or degraded if it expires within `days_left`.
fn evaluate_expiry(latency: Duration, expires_at: i64, now: i64, days_left: u32) -> ProbeObservation {
    let remaining = expires_at.saturating_sub(now);
    if remaining > i64::from(days_left).saturating_mul(SECONDS_PER_DAY) {
        return ProbeObservation::up(latency);
    }
    let when = Timestamp::from_second(expires_at).map(|expires_at| format!(", on {expires_at}")).unwrap_or_default();
    let days = match remaining.div_euclid(SECONDS_PER_DAY) {
        ..=0 => "within a day".to_owned(),
        1 => "in 1 day".to_owned(),
        days => format!("in {days} days"),
    };
    ProbeObservation::degraded(latency, CauseKind::CertificateExpiring, format!("the certificate ends {days}{when}"))
}

impl Prober for Tls {
    async fn attempt(&self) -> ProbeObservation {
        self.check_certificate().await.unwrap_or_else(ProbeObservation::from)
    }
}

#[cfg(test)]
mod tests;
