//! Attributes an error to the target or to the local host, and maps it to a cause.
//!
//! The result is `Down` only if the target, its name or the path to it failed, and `Unknown` if the probe could not
//! check. The errno values are those of connect(2), socket(7) and ip(7).
//!
//! Two special cases:
//! - `EHOSTUNREACH` is Down: ARP to a neighbour failed, or a router reported (ICMP) that the host is
//!   unreachable. If the local gateway is lost, every target fails this way and the anchors detect it.
//! - `ENETUNREACH` and `ENETDOWN` are Unknown: usually the local routing table has no route. A remote
//!   router can cause them too, so `dial` consults the routing table and reports Down if there is
//!   a local route.

use std::error::Error;
use std::io;

use h2::Reason;
use rustix::io::Errno;
use rustls::AlertDescription as Alert;

use model::{CauseKind, ProbeObservation};

/// The detail of a cause in which the server rejects the probe's client certificate, or its lack of one.
pub(crate) const CLIENT_CERTIFICATE_REMEDY: &str =
    "the server requires a client certificate that it accepts; set or renew `client_certificate`";

/// The alerts with which a server rejects a client's certificate (RFC 8446, section 6.2).
const CLIENT_CERTIFICATE_ALERTS: [Alert; 9] = [
    Alert::CertificateRequired,
    Alert::BadCertificate,
    Alert::UnsupportedCertificate,
    Alert::CertificateRevoked,
    Alert::CertificateExpired,
    Alert::CertificateUnknown,
    Alert::UnknownCA,
    Alert::AccessDenied,
    Alert::DecryptError,
];

/// The reason that an attempt was not Up, and the side that it is attributed to.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{}: {}", self.kind, self.detail)]
pub struct ProbeError {
    /// True if the failure is local, so that the target could not be checked.
    pub ours: bool,
    /// The kind of cause.
    pub kind: CauseKind,
    /// A human-readable detail. It never contains a secret, and therefore never a URL.
    pub detail: String,
}

impl ProbeError {
    /// Creates an error attributed to the target.
    pub fn target(kind: CauseKind, detail: impl Into<String>) -> Self {
        Self { ours: false, kind, detail: detail.into() }
    }

    /// Creates an error attributed to the local side.
    pub fn local(kind: CauseKind, detail: impl Into<String>) -> Self {
        Self { ours: true, kind, detail: detail.into() }
    }

    /// Attributes the error to the local side, for a failed query that says nothing about the target.
    pub(crate) fn into_local(self) -> Self {
        if self.ours { self } else { Self::local(CauseKind::QueryFailed, self.detail) }
    }

    /// Returns true if an established connection was closed. On a cached connection this says nothing about the server
    /// yet, which may have restarted since.
    pub fn is_connection_reset(&self) -> bool {
        self.kind == CauseKind::ConnectionReset
    }

    /// Returns true if the network was reported as unreachable.
    pub fn is_network_unreachable(&self) -> bool {
        self.ours && self.kind == CauseKind::Unreachable
    }
}

impl From<ProbeError> for ProbeObservation {
    fn from(probe_error: ProbeError) -> Self {
        if probe_error.ours {
            // `Unreachable` is a cause of Down only. Locally it means a missing route.
            let kind = if probe_error.is_network_unreachable() { CauseKind::LocalResource } else { probe_error.kind };
            Self::unknown(kind, probe_error.detail)
        } else {
            Self::down(probe_error.kind, probe_error.detail)
        }
    }
}

/// Classifies an operating system error.
pub fn classify_io(error: &io::Error) -> ProbeError {
    // A custom I/O error wraps the real one, as with rustls.
    if let Some(inner) = error.get_ref()
        && let Some(probe_error) = classify_chain(inner)
    {
        return probe_error;
    }
    let detail = || error.to_string();
    if let Some(errno) = Errno::from_io_error(error) {
        match errno {
            Errno::MFILE
            | Errno::NFILE
            | Errno::NOBUFS
            | Errno::NOMEM
            | Errno::ADDRNOTAVAIL
            | Errno::ADDRINUSE
            | Errno::ACCESS
            | Errno::PERM
            | Errno::AFNOSUPPORT
            | Errno::AGAIN => return ProbeError::local(CauseKind::LocalResource, detail()),
            // Marked as local and unreachable, so that `dial` can check which network is at fault.
            Errno::NETUNREACH | Errno::NETDOWN => return ProbeError::local(CauseKind::Unreachable, detail()),
            Errno::HOSTUNREACH | Errno::HOSTDOWN => return ProbeError::target(CauseKind::Unreachable, detail()),
            _ => {}
        }
    }
    match error.kind() {
        // `NotFound` means that a Unix socket does not exist.
        io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound => {
            ProbeError::target(CauseKind::ConnectionRefused, detail())
        }
        io::ErrorKind::ConnectionReset
        | io::ErrorKind::ConnectionAborted
        | io::ErrorKind::BrokenPipe
        | io::ErrorKind::NotConnected
        | io::ErrorKind::UnexpectedEof => ProbeError::target(CauseKind::ConnectionReset, detail()),
        io::ErrorKind::TimedOut => ProbeError::target(CauseKind::Timeout, detail()),
        io::ErrorKind::HostUnreachable => ProbeError::target(CauseKind::Unreachable, detail()),
        io::ErrorKind::NetworkUnreachable | io::ErrorKind::NetworkDown => {
            ProbeError::local(CauseKind::Unreachable, detail())
        }
        io::ErrorKind::PermissionDenied
        | io::ErrorKind::AddrNotAvailable
        | io::ErrorKind::AddrInUse
        | io::ErrorKind::OutOfMemory => ProbeError::local(CauseKind::LocalResource, detail()),
        _ => {
            // h2 keeps only the text of an I/O error.
            let (detail, alerts) = (detail(), CLIENT_CERTIFICATE_ALERTS.map(rustls::Error::AlertReceived));
            let alert = alerts.iter().find(|alert| alert.to_string() == detail);
            alert.map_or_else(|| ProbeError::target(CauseKind::Protocol, detail), classify_tls)
        }
    }
}

/// Classifies a TLS error. It is the target's only if other clients fail too: not if the server rejects the probe's
/// certificate, and not if it uses a feature that rustls lacks.
pub fn classify_tls(error: &rustls::Error) -> ProbeError {
    use rustls::{CertificateError as Certificate, Error};
    let local = |kind, remedy: &str| ProbeError::local(kind, format!("{error}: {remedy}"));
    match error {
        Error::AlertReceived(alert) if CLIENT_CERTIFICATE_ALERTS.contains(alert) => {
            local(CauseKind::AuthenticationFailed, CLIENT_CERTIFICATE_REMEDY)
        }
        Error::AlertReceived(Alert::HandshakeFailure | Alert::InsufficientSecurity | Alert::ProtocolVersion)
        | Error::PeerIncompatible(_) => local(
            CauseKind::Tls,
            "the server and failoverd have no TLS version or cipher in common; enable TLS 1.3, or TLS 1.2 with ECDHE \
             and AES-GCM",
        ),
        Error::AlertReceived(Alert::NoApplicationProtocol) => {
            local(CauseKind::Tls, "the server does not offer the HTTP version of the probe")
        }
        Error::InvalidCertificate(
            Certificate::BadEncoding
            | Certificate::UnhandledCriticalExtension
            | Certificate::UnsupportedSignatureAlgorithmContext { .. }
            | Certificate::UnsupportedSignatureAlgorithmForPublicKeyContext { .. }
            | Certificate::Other(_),
        ) => local(
            CauseKind::Tls,
            "failoverd cannot verify this form of certificate; issue one of version 3 with a subjectAltName, CA:FALSE \
             and SHA-256",
        ),
        Error::General(_) | Error::FailedToGetCurrentTime | Error::FailedToGetRandomBytes => {
            ProbeError::local(CauseKind::LocalResource, error.to_string())
        }
        _ => ProbeError::target(CauseKind::Tls, error.to_string()),
    }
}

/// Classifies the first recognized error in the chain of sources.
pub fn classify_chain(error: &(dyn Error + 'static)) -> Option<ProbeError> {
    let mut next = Some(error);
    // Real error chains are short. The limit guards against a cycle in a third-party `source()`.
    for _ in 0..16 {
        let error = next?;
        if let Some(error) = error.downcast_ref::<rustls::Error>() {
            return Some(classify_tls(error));
        }
        if let Some(error) = error.downcast_ref::<io::Error>() {
            return Some(classify_io(error));
        }
        if let Some(error) = error.downcast_ref::<h2::Error>() {
            return Some(classify_h2(error));
        }
        if let Some(error) = error.downcast_ref::<hyper::Error>() {
            // If hyper wraps an I/O error, that error is the cause. Otherwise hyper's own error is.
            if error.source().and_then(classify_chain).is_none() {
                return Some(classify_hyper(error));
            }
        }
        next = error.source();
    }
    None
}

fn classify_hyper(error: &hyper::Error) -> ProbeError {
    let kind = if error.is_parse() {
        CauseKind::Protocol
    } else if error.is_incomplete_message() || error.is_closed() || error.is_canceled() {
        CauseKind::ConnectionReset
    } else if error.is_timeout() {
        CauseKind::Timeout
    } else {
        CauseKind::Protocol
    };
    ProbeError::target(kind, error.to_string())
}

fn classify_h2(error: &h2::Error) -> ProbeError {
    if let Some(error) = error.get_io() {
        return classify_io(error);
    }
    // These reasons mean that the server is shutting down or overloaded, not that the peer is broken.
    let graceful_reasons = [Reason::NO_ERROR, Reason::CANCEL, Reason::REFUSED_STREAM];
    let kind = match error.reason() {
        Some(reason) if error.is_remote() && graceful_reasons.contains(&reason) => CauseKind::ConnectionReset,
        _ => CauseKind::Protocol,
    };
    ProbeError::target(kind, error.to_string())
}

/// Like [`classify_chain`], but falls back to a protocol error with `detail` if no error in the chain is recognized.
pub fn classify_chain_or(error: &(dyn Error + 'static), detail: impl Into<String>) -> ProbeError {
    classify_chain(error).unwrap_or_else(|| ProbeError::target(CauseKind::Protocol, detail))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn observe_errno(errno: Errno) -> ProbeObservation {
        classify_io(&io::Error::from_raw_os_error(errno.raw_os_error())).into()
    }

    #[test]
    fn target_errors_are_down() {
        for (errno, kind) in [
            (Errno::CONNREFUSED, CauseKind::ConnectionRefused),
            (Errno::CONNRESET, CauseKind::ConnectionReset),
            (Errno::PIPE, CauseKind::ConnectionReset),
            (Errno::HOSTUNREACH, CauseKind::Unreachable),
            (Errno::TIMEDOUT, CauseKind::Timeout),
        ] {
            assert_matches!(observe_errno(errno), ProbeObservation::Down { cause, .. } if cause.kind == kind,
                "{errno:?}");
        }
    }

    #[test]
    fn local_errors_are_unknown() {
        for errno in [
            Errno::MFILE,
            Errno::NFILE,
            Errno::NOBUFS,
            Errno::NOMEM,
            Errno::ADDRNOTAVAIL,
            Errno::ACCESS,
            Errno::PERM,
            Errno::NETUNREACH,
            Errno::NETDOWN,
        ] {
            assert_matches!(observe_errno(errno), ProbeObservation::Unknown { cause } if cause.kind == CauseKind::LocalResource,
                "{errno:?}");
        }
    }

    #[test]
    fn classifies_wrapped_errors() {
        let tls = io::Error::new(io::ErrorKind::InvalidData, rustls::Error::DecryptError);
        assert_eq!(classify_io(&tls).kind, CauseKind::Tls);
        let outer = io::Error::other(io::Error::other(rustls::Error::DecryptError));
        assert_eq!(classify_chain(&outer).map(|probe_error| probe_error.kind), Some(CauseKind::Tls));
        assert_eq!(classify_chain(&std::fmt::Error), None);
    }
}
