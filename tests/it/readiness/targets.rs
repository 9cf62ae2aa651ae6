//! Readiness of HTTP targets, certificates and local programs.

use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Result, ensure};
use failoverd::vantage::certs;
use kernel::model::Aspect;
use rcgen::{CertificateParams, KeyPair};
use rustls::pki_types::PrivateKeyDer;
use tokio_rustls::TlsAcceptor;

use super::{check_finding, evaluate_readiness};
use crate::actions::clients;

/// Starts a TLS server with a self-signed certificate for 127.0.0.1 that expires in `days`. Returns its port and the
/// certificate file.
async fn start_tls_server(days: u64) -> Result<(u16, tempfile::NamedTempFile)> {
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
    let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()])?;
    params.not_before = rcgen::date_time_ymd(1970, 1, 1) + (now - Duration::from_secs(86_400));
    params.not_after = rcgen::date_time_ymd(1970, 1, 1) + (now + Duration::from_secs(days * 86_400));
    let key = KeyPair::generate()?;
    let certificate = params.self_signed(&key)?;
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(file.path(), certificate.pem())?;
    let key = PrivateKeyDer::try_from(key.serialize_der()).map_err(anyhow::Error::msg)?;
    let config = rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], key)?;
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let port = listener.local_addr()?.port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let _handshake = acceptor.accept(stream).await;
        }
    });
    Ok((port, file))
}

#[tokio::test]
async fn expiring_certificate_and_unreachable_target_are_detected() -> Result<()> {
    let clients = Arc::new(clients());
    let step = |port: u16, ca: &std::path::Path| {
        format!(
            r#"call.http.request = {{ url = "https://127.0.0.1:{port}/switch", ca_file = "{}", idempotent = true }}"#,
            ca.display()
        )
    };
    let (port, ca) = start_tls_server(90).await?;
    let ready = evaluate_readiness(&step(port, ca.path()), "", &clients).await?;
    ensure!(ready.verdict.name() == "ready", "{ready:#?}");
    check_finding(&ready, Aspect::Fresh, "certificate of 127.0.0.1", "ready", "")?;
    let (port, ca) = start_tls_server(10).await?;
    let readiness = evaluate_readiness(&step(port, ca.path()), "", &clients).await?;
    check_finding(&readiness, Aspect::Fresh, "certificate of 127.0.0.1", "not_ready", "it expires in ")?;
    let lenient = evaluate_readiness(&step(port, ca.path()), "[readiness]\ncertificate_days = 5", &clients).await?;
    ensure!(lenient.verdict.name() == "ready", "{lenient:#?}");
    let (_, other_ca) = start_tls_server(90).await?;
    let readiness = evaluate_readiness(&step(port, other_ca.path()), "", &clients).await?;
    check_finding(&readiness, Aspect::Serves, "127.0.0.1", "not_ready", "certificate")?;
    let readiness = evaluate_readiness(&step(fleet::port()?, ca.path()), "", &clients).await?;
    check_finding(&readiness, Aspect::Serves, "127.0.0.1", "not_ready", "does not serve")
}

#[tokio::test]
async fn program_must_be_executable_and_is_not_run() -> Result<()> {
    let clients = Arc::new(clients());
    let dir = tempfile::tempdir()?;
    let (program, marker) = (dir.path().join("fence.sh"), dir.path().join("was-run"));
    let step = format!(r#"fence.exec.run = {{ argv = ["{}"], idempotent = true }}"#, program.display());
    check_finding(
        &evaluate_readiness(&step, "", &clients).await?,
        Aspect::Exists,
        "fence.sh",
        "not_ready",
        "No such file",
    )?;
    std::fs::write(&program, format!("#!/bin/sh\ntouch {}\n", marker.display()))?;
    check_finding(
        &evaluate_readiness(&step, "", &clients).await?,
        Aspect::Exists,
        "fence.sh",
        "not_ready",
        "may not execute",
    )?;
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755))?;
    let ready = evaluate_readiness(&step, "", &clients).await?;
    ensure!(ready.verdict.name() == "ready", "{ready:#?}");
    ensure!(!marker.exists(), "it was run");
    Ok(())
}

/// Without a valid certificate the daemon cannot reach other vantages, and cannot distinguish an outage from its own
/// isolation.
#[tokio::test]
async fn expiring_vantage_certificate_is_detected() -> Result<()> {
    let ca = tempfile::tempdir()?;
    certs::create_ca(ca.path(), 300)?;
    let issued = certs::issue(ca.path(), &"shop".into(), &"us-west-2".into(), &[], 10)?;
    let (certificate, key) = (issued.certificate.display().to_string(), issued.key.display().to_string());
    let authority = ca.path().join("ca.pem").display().to_string();
    let extra_config = |days: u32, certificate: &str| {
        format!(
            "[readiness]\ncertificate_days = {days}\n[vantage_tls]\nca_file = {authority:?}\ncertificate_file = {certificate:?}\nkey_file = {key:?}"
        )
    };
    let step = r#"run.exec.run = { argv = ["/bin/true"], idempotent = true }"#;
    let clients = Arc::new(clients());
    let ready = evaluate_readiness(step, &extra_config(9, &certificate), &clients).await?;
    ensure!(ready.general.is_empty(), "{:?}", ready.general);
    let readiness = evaluate_readiness(step, &extra_config(11, &certificate), &clients).await?;
    check_finding(&readiness, Aspect::Fresh, "vantage_tls.certificate_file", "not_ready", "it expires in 9 days")?;
    ensure!(readiness.verdict.name() == "not_ready" && readiness.general.len() == 1, "{readiness:#?}");
    let readiness = evaluate_readiness(step, &extra_config(9, &key), &clients).await?;
    check_finding(&readiness, Aspect::Exists, "vantage_tls.certificate_file", "not_ready", "no certificate in PEM")
}
