//! Client certificates, and the ends of TLS connections.

use rustls::server::WebPkiClientVerifier;
use rustls::version::{TLS12, TLS13};

use super::*;
use crate::sdk::probe::tests::certificates::{Authority, DAY};

/// Starts a server that requires a client certificate. It responds without a length and without close_notify.
async fn strict_server(
    authority: &Authority,
    version: &'static rustls::SupportedProtocolVersion,
    alpn: &[&[u8]],
) -> Server {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(authority.roots(), Arc::clone(&provider));
    let builder = rustls::ServerConfig::builder_with_provider(provider).with_protocol_versions(&[version]).unwrap();
    let builder = builder.with_client_cert_verifier(verifier.build().unwrap());
    let acceptor = authority.identity("127.0.0.1", -DAY, DAY).acceptor_from(builder, alpn);
    Server::start(move |_, stream| {
        let accepting = acceptor.accept(stream).into_fallible();
        async move {
            match accepting.await {
                Ok(mut stream) => {
                    let _request = stream.read(&mut [0; 1024]).await;
                    let _ = stream.write_all(b"HTTP/1.0 200 OK\r\n\r\npass").await;
                }
                Err((_, mut stream)) => drop(stream.read_to_end(&mut Vec::new()).await),
            }
        }
    })
    .await
}

#[tokio::test]
async fn missing_or_expired_client_certificate_is_unknown_until_its_files_are_renewed() {
    let (authority, dir) = (Authority::new(), tempfile::tempdir().unwrap());
    for (version, http_version) in [(&TLS12, "1.1"), (&TLS13, "1.1"), (&TLS13, "2")] {
        let server = strict_server(&authority, version, &[b"h2"]).await;
        let build = |certificate: serde_json::Value| {
            let url = format!("https://{}/", server.address);
            probe(json!({ "http": { "url": url, "ca_file": authority.file(), "http_version": http_version,
                "matches": "^pass$", "client_certificate": certificate } }))
        };
        let with_certificate = build(authority.identity("probe", -2 * DAY, -DAY).write_to(dir.path()));
        for probe in [&build(json!(null)), &with_certificate] {
            assert_observed(
                &run_attempt(&**probe, LONG_TIMEOUT).await,
                Health::Unknown,
                CauseKind::AuthenticationFailed,
            );
        }
        if http_version == "1.1" {
            authority.identity("probe", -DAY, DAY).write_to(dir.path());
            let observation = run_attempt(&*with_certificate, LONG_TIMEOUT).await;
            assert_eq!(observation.health(), Health::Up, "{observation:?}");
        }
    }
}
