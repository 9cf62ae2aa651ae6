//! Finds the certificates that expire soon, among those that all plans depend on. A step checks those of its own target.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use futures::future::join_all;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use tokio::sync::Mutex;

use super::inputs::{EtcdServers, ReadinessConfig};
use super::peer_certificates::PeerCertificates;
use kernel::model::{Aspect, Finding, Readiness};
use providers::sdk::config::text_file;
use providers::sdk::readiness::reachability::{Target, check_certificate_expiry, check_serving};

/// The time for which all plans share what etcd's members have presented.
const ETCD_MAX_AGE: Duration = Duration::from_mins(5);
const ETCD_TIMEOUT: Duration = Duration::from_secs(2);

/// Checks the daemon's own certificates, and those that other vantages and etcd present.
pub(super) struct Certificates {
    of_vantages: PeerCertificates,
    of_etcd: Mutex<Option<(Instant, Vec<Finding>)>>,
}

impl Certificates {
    pub(super) fn new(of_vantages: PeerCertificates) -> Self {
        Self { of_vantages, of_etcd: Mutex::default() }
    }

    /// Returns findings for those that last no more than `left`. Valid ones say nothing about a plan.
    pub(super) async fn check(&self, config: &ReadinessConfig, left: Duration) -> Vec<Finding> {
        let mut findings: Vec<Finding> =
            config.certificates.iter().map(|file| check_certificate_file(file, left)).collect();
        findings.extend(self.of_vantages.snapshot().into_iter().map(|(name, presented)| {
            check_certificate_expiry(format!("certificate of vantage {name}"), &presented, left)
        }));
        if let Some(etcd) = &config.etcd {
            let mut last = self.of_etcd.lock().await;
            if last.as_ref().is_none_or(|(at, _)| at.elapsed() > ETCD_MAX_AGE) {
                *last = Some((Instant::now(), check_etcd(etcd, left).await));
            }
            findings.extend(last.iter().flat_map(|(_, findings)| findings.clone()));
        }
        findings.retain(|finding| finding.verdict != Readiness::Ready);
        findings
    }
}

pub(crate) fn check_certificate_file((setting, path): &(&'static str, PathBuf), left: Duration) -> Finding {
    let name = format!("certificate of {setting} ({})", path.display());
    match text_file::read(path).map(|pem| CertificateDer::from_pem_slice(pem.as_bytes())) {
        Ok(Ok(certificate)) => check_certificate_expiry(name, &certificate, left),
        Ok(Err(_)) => Finding::not_ready(name, Aspect::Exists, "it holds no certificate in PEM"),
        Err(error) => Finding::not_ready(name, Aspect::Exists, error.to_string()),
    }
}

async fn check_etcd(etcd: &EtcdServers, left: Duration) -> Vec<Finding> {
    let checks: Vec<_> = etcd.endpoints.iter().map(|endpoint| check_etcd_certificate(endpoint, etcd, left)).collect();
    join_all(checks).await.into_iter().flatten().collect()
}

/// Returns only a finding about expiry. The store itself reports a member that does not answer.
pub(crate) async fn check_etcd_certificate(
    endpoint: &str,
    etcd: &EtcdServers,
    certificate_left: Duration,
) -> Option<Finding> {
    let (host, port) = endpoint.rsplit_once(':')?;
    let (host, ports, ca_file) = (host.trim_matches(['[', ']']), &[port.parse().ok()?], etcd.ca_file.as_deref());
    let target = Target { host, ports, tls: |_| true, name: host, ca_file, certificate_left };
    let findings = check_serving(&target, Instant::now() + ETCD_TIMEOUT).await;
    let expiry = findings.into_iter().find(|finding| finding.aspect == Aspect::Fresh)?;
    Some(Finding { subject: format!("{} (etcd)", expiry.subject), ..expiry })
}
