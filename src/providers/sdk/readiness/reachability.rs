//! Checks that a target resolves and serves, with a certificate that is not about to expire. It connects and, on a TLS
//! port, performs a handshake, but sends no request.

use std::path::Path;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use jiff::Timestamp;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::sdk::failure::format_error_chain;
use crate::sdk::net::CONNECT_TIMEOUT;
use crate::sdk::net::resolver::{ResolveError, Resolver};
use crate::sdk::net::tls::{TrustStore, VerifyMode, not_after};
use model::{Aspect, Finding, HumanDuration};

/// Shared, because loading the system's CA certificates is expensive.
static TRUST_STORE: LazyLock<TrustStore> = LazyLock::new(TrustStore::default);

/// The beginning of the reason for a target that accepts no connection.
#[doc(hidden)]
pub const NOT_SERVING: &str = "it does not serve";

/// A target that must be serving.
pub struct Target<'t> {
    /// A host name or IP address.
    pub host: &'t str,
    /// The ports to try. One of them is enough.
    pub ports: &'t [u16],
    /// Returns true for the ports that use TLS.
    pub tls: fn(u16) -> bool,
    /// The name that clients request, which the certificate must match.
    pub name: &'t str,
    /// The CA certificates to trust, or `None` for the system's.
    pub ca_file: Option<&'t Path>,
    /// Minimum remaining validity of the certificate.
    pub certificate_left: Duration,
}

/// Checks that a target is serving.
pub async fn check_serving(target: &Target<'_>, deadline: Instant) -> Vec<Finding> {
    let subject = target.host.to_owned();
    let first = target.ports.first().copied().unwrap_or(443);
    let timeout = deadline.saturating_duration_since(Instant::now());
    let addresses = match Resolver::system().lookup_port(target.host, first, timeout).await {
        Ok(resolved) => resolved,
        Err(error @ (ResolveError::NotFound(_) | ResolveError::InvalidName(_))) => {
            return vec![Finding::not_ready(subject, Aspect::Exists, error.to_string())];
        }
        Err(error) => return vec![Finding::unknown(subject, Aspect::Exists, error.to_string())],
    };
    let mut errors = Vec::new();
    for port in target.ports {
        for address in &addresses {
            let (mut address, connect_deadline) = (*address, deadline.min(Instant::now() + CONNECT_TIMEOUT));
            address.set_port(*port);
            match tokio::time::timeout_at(connect_deadline.into(), TcpStream::connect(address)).await {
                Ok(Ok(stream)) => return check_connected(target, *port, stream, deadline).await,
                Ok(Err(error)) => errors.push(format!("{address}: {error}")),
                Err(_) => errors.push(format!("{address}: no answer in time")),
            }
        }
    }
    errors.truncate(4);
    vec![Finding::not_ready(subject, Aspect::Serves, format!("{NOT_SERVING}: {}", errors.join("; ")))]
}

/// Checks a target that accepted a connection.
async fn check_connected(target: &Target<'_>, port: u16, stream: TcpStream, deadline: Instant) -> Vec<Finding> {
    let serving_finding =
        |problem: Option<String>| Finding::from_problem(target.host, Aspect::Serves, problem).with("port", port);
    if !(target.tls)(port) {
        // Thousands of services may have one target. A reset leaves its probes no ports in TIME_WAIT to search through.
        let _best_effort = stream.set_zero_linger();
        return vec![serving_finding(None)];
    }
    let config = match TRUST_STORE.config(VerifyMode::Full, target.ca_file) {
        Ok(config) => config,
        Err(error) => return vec![Finding::unknown(target.host, Aspect::Serves, error.to_string())],
    };
    let Ok(name) = ServerName::try_from(target.name.trim_end_matches('.').to_owned()) else {
        let text = format!("`{}` is not a name that a certificate can be for", target.name);
        return vec![serving_finding(Some(text))];
    };
    let handshake = TlsConnector::from(Arc::clone(&config)).connect(name, stream);
    let stream = match tokio::time::timeout_at(deadline.into(), handshake).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => {
            return vec![serving_finding(Some(format!(
                "TLS at port {port} for {}: {}",
                target.name,
                format_error_chain(&error)
            )))];
        }
        Err(_) => return vec![serving_finding(Some(format!("TLS at port {port}: no answer in time")))],
    };
    let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let horizon = Timestamp::now().as_second().saturating_add_unsigned(target.certificate_left.as_secs());
    let first = TRUST_STORE.authorities(target.ca_file).first_to_expire(certificates, horizon);
    let is_issuer = first.is_some() && first.as_ref() != certificates.first();
    let subject = format!("{} of {}", if is_issuer { "issuer's certificate" } else { "certificate" }, target.host);
    let first = first.as_deref().unwrap_or_default();
    vec![
        serving_finding(None),
        check_certificate_expiry(subject, first, target.certificate_left).with("for", target.name),
    ]
}

/// Checks that a DER certificate remains valid for more than `min_validity`.
pub fn check_certificate_expiry(subject: String, certificate: &[u8], min_validity: Duration) -> Finding {
    let Some(not_after) = not_after(certificate) else {
        return Finding::unknown(subject, Aspect::Fresh, "its expiry date cannot be read");
    };
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let remaining = Duration::from_secs(u64::try_from(not_after).unwrap_or_default().saturating_sub(now));
    let expiry = Timestamp::from_second(not_after).map(|not_after| not_after.to_string()).unwrap_or_default();
    let days = remaining.as_secs() / 86_400;
    let problem = (remaining <= min_validity).then(|| match (remaining.is_zero(), HumanDuration(min_validity)) {
        (true, _) => format!("it expired on {expiry}"),
        (false, minimum) => format!("it expires in {days} days, on {expiry}; less than {minimum} is not ready"),
    });
    Finding::from_problem(subject, Aspect::Fresh, problem).with_measurement("ends", expiry)
}
