use serde_json::json;

use super::*;
use crate::sdk::probe::tests::certificates::{Authority, DAY};
use crate::sdk::probe::tests::*;

fn tls_probe(server: &Server, authority: &Authority, extra: serde_json::Value) -> Box<dyn AnyProbe> {
    let mut tls = json!({ "address": server.address.to_string(), "ca_file": authority.file() });
    tls.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
    probe(json!({ "tls": tls }))
}

#[tokio::test]
async fn expiring_certificate_is_degraded() {
    let trusted = Authority::new();
    let long = trusted.identity("127.0.0.1", -DAY, 90 * DAY).serve().await;
    let observation = run_attempt(&*tls_probe(&long, &trusted, json!({})), LONG_TIMEOUT).await;
    assert_eq!((observation.health(), observation.cause()), (Health::Up, None), "{observation:?}");

    // Five days plus a minute, so that five whole days remain when the probe runs.
    let short = trusted.identity("127.0.0.1", -DAY, 5 * DAY + 60).serve().await;
    let observation = run_attempt(&*tls_probe(&short, &trusted, json!({})), LONG_TIMEOUT).await;
    assert_observed(&observation, Health::Up, CauseKind::CertificateExpiring);
    assert!(
        observation.cause().unwrap().detail.starts_with("the certificate ends in 5 days, on 20"),
        "{observation:?}"
    );
    let observation = run_attempt(&*tls_probe(&short, &trusted, json!({ "days_left": 4 })), LONG_TIMEOUT).await;
    assert_eq!((observation.health(), observation.cause()), (Health::Up, None), "{observation:?}");
    assert_observed(
        &run_attempt(&*tls_probe(&long, &trusted, json!({ "days_left": 91 })), LONG_TIMEOUT).await,
        Health::Up,
        CauseKind::CertificateExpiring,
    );
}

#[tokio::test]
async fn expiring_issuer_is_degraded_only_if_the_trust_depends_on_it() {
    for (authority_days, intermediate_days, issuer) in [
        (900, &[3][..], Some("in between")),
        (900, &[80], None),
        (900, &[-1, 3, 80], None),
        (3, &[80], Some("an authority of the tests")),
    ] {
        let authority = Authority::valid_for(authority_days * DAY + 60);
        let lifetimes: Vec<i64> = intermediate_days.iter().map(|days| days * DAY + 60).collect();
        let server = authority.identity_via_intermediates("127.0.0.1", &lifetimes).serve().await;
        let observation = run_attempt(&*tls_probe(&server, &authority, json!({})), LONG_TIMEOUT).await;
        assert_eq!((observation.health(), observation.cause().is_some()), (Health::Up, issuer.is_some()));
        if let (Some(cause), Some(issuer)) = (observation.cause(), issuer) {
            assert!(cause.detail.contains("ends in 3 days") && cause.detail.contains(issuer), "{cause}");
        }
    }
}

#[tokio::test]
async fn expiry_is_checked_without_verification() {
    let (trusted, untrusted) = (Authority::new(), Authority::new());
    for (valid_until, health) in [(90 * DAY, Health::Up), (-DAY, Health::Down)] {
        let server = untrusted.identity("other.example", -9 * DAY, valid_until).serve().await;
        let probe = tls_probe(&server, &trusted, json!({ "insecure_skip_verify": true }));
        assert_eq!(run_attempt(&*probe, LONG_TIMEOUT).await.health(), health);
    }
}

#[tokio::test]
async fn invalid_certificate_is_down() {
    let (trusted, untrusted) = (Authority::new(), Authority::new());
    for (identity, expected) in [
        (trusted.identity("127.0.0.1", -9 * DAY, -DAY), "expired"),
        (trusted.identity("127.0.0.1", DAY, 9 * DAY), "not valid yet"),
        (trusted.identity("other.example", -DAY, 90 * DAY), "not valid for name"),
        (untrusted.identity("127.0.0.1", -DAY, 90 * DAY), "BadSignature"),
        (trusted.identity_via_intermediate("127.0.0.1", false), "UnknownIssuer"),
    ] {
        let server = identity.serve().await;
        let observation = run_attempt(&*tls_probe(&server, &trusted, json!({})), LONG_TIMEOUT).await;
        assert_observed(&observation, Health::Down, CauseKind::Tls);
        assert!(observation.cause().unwrap().detail.contains(expected), "{expected}: {observation:?}");
    }
    let full_chain = trusted.identity_via_intermediate("127.0.0.1", true).serve().await;
    let observation = run_attempt(&*tls_probe(&full_chain, &trusted, json!({})), LONG_TIMEOUT).await;
    assert_eq!(observation.health(), Health::Up, "{observation:?}");
}

#[tokio::test]
async fn server_name_overrides_host() {
    let trusted = Authority::new();
    let server = trusted.identity("api.example", -DAY, 90 * DAY).serve().await;
    let with_server_name = tls_probe(&server, &trusted, json!({ "server_name": "api.example" }));
    assert_eq!(run_attempt(&*with_server_name, LONG_TIMEOUT).await.health(), Health::Up);
    assert_observed(
        &run_attempt(&*tls_probe(&server, &trusted, json!({})), LONG_TIMEOUT).await,
        Health::Down,
        CauseKind::Tls,
    );
}

#[tokio::test]
async fn failed_handshake_is_down() {
    let trusted = Authority::new();
    let silent = Server::start(|_, mut stream| async move {
        let mut rest = Vec::new();
        let _ = stream.read_to_end(&mut rest).await;
    })
    .await;
    let observation = run_hanging_attempt(&*tls_probe(&silent, &trusted, json!({}))).await;
    assert_observed(&observation, Health::Down, CauseKind::Timeout);
    assert!(observation.cause().unwrap().detail.contains("no handshake"), "{observation:?}");
    let cutting = Server::start(|_, stream| async move { drop(stream) }).await;
    assert_observed(
        &run_attempt(&*tls_probe(&cutting, &trusted, json!({})), LONG_TIMEOUT).await,
        Health::Down,
        CauseKind::ConnectionReset,
    );
    let plain = Server::start(|_, mut stream| async move {
        let _ = stream.write_all(b"SSH-2.0-OpenSSH_9.2\r\n").await;
        let mut rest = Vec::new();
        let _ = stream.read_to_end(&mut rest).await;
    })
    .await;
    assert_observed(
        &run_attempt(&*tls_probe(&plain, &trusted, json!({})), LONG_TIMEOUT).await,
        Health::Down,
        CauseKind::Tls,
    );
    let closed = probe(json!({ "tls": { "address": closed_port().await.to_string(), "ca_file": trusted.file() } }));
    assert_observed(&run_attempt(&*closed, LONG_TIMEOUT).await, Health::Down, CauseKind::ConnectionRefused);
}

#[test]
fn build_error_names_invalid_parameter() {
    assert!(build_error(json!({ "tls": { "address": "api.example" } })).starts_with("address:"));
    assert!(build_error(json!({ "tls": { "address": "h:1", "server_name": "a b" } })).starts_with("server_name:"));
    assert!(
        build_error(json!({ "tls": { "address": "h:1", "ca_file": "/nonexistent.pem" } })).contains("/nonexistent.pem")
    );
}

#[test]
fn expiry_threshold_is_exact() {
    let evaluate =
        |remaining: i64, days: u32| evaluate_expiry(Duration::ZERO, 1_800_000_000, 1_800_000_000 - remaining, days);
    assert_eq!(evaluate(14 * SECONDS_PER_DAY + 1, 14).cause(), None);
    let detail = |remaining: i64, days: u32| {
        evaluate(remaining, days).cause().map(|cause| cause.detail.clone()).unwrap_or_default()
    };
    assert_eq!(detail(14 * SECONDS_PER_DAY, 14), "the certificate ends in 14 days, on 2027-01-15T08:00:00Z");
    assert!(detail(SECONDS_PER_DAY, 14).contains("in 1 day,"));
    assert!(detail(SECONDS_PER_DAY - 1, 14).contains("within a day"));
    assert_eq!(evaluate(1, 0).cause(), None, "0 days never warns");
}

/// The doubles follow RFC 3207, RFC 2595, RFC 4217 and PostgreSQL's SSLRequest.
#[tokio::test]
async fn starttls_precedes_the_handshake() {
    type Script = &'static [(&'static [u8], &'static str)];
    let scripts: [(&str, Script); 5] = [
        (
            "smtp",
            &[
                (b"", "220-a\r\n220 b\r\n"),
                (b"EHLO [127.0.0.1]\r\n", "250-a\r\n250 STARTTLS\r\n"),
                (b"STARTTLS\r\n", "220 go\r\n"),
            ],
        ),
        ("imap", &[(b"", "* OK ready\r\n"), (b"a STARTTLS\r\n", "a OK go\r\n")]),
        ("pop3", &[(b"", "+OK ready\r\n"), (b"STLS\r\n", "+OK go\r\n")]),
        ("ftp", &[(b"", "220 ready\r\n"), (b"AUTH TLS\r\n", "234 go\r\n")]),
        ("postgres", &[(b"\0\0\0\x08\x04\xd2\x16\x2f", "S")]),
    ];
    let trusted = Authority::new();
    for (protocol, script) in scripts {
        let acceptor = trusted.identity("api.example", -DAY, DAY).acceptor(&[]);
        let server = Server::start(move |_, mut stream| {
            let acceptor = acceptor.clone();
            async move {
                for (request, reply) in script {
                    let mut received = vec![0; request.len()];
                    if !received.is_empty() {
                        stream.read_exact(&mut received).await.unwrap();
                    }
                    assert_eq!(received, *request);
                    stream.write_all(reply.as_bytes()).await.unwrap();
                }
                let _accepted = acceptor.accept(stream).await;
            }
        })
        .await;
        let tls = tls_probe(&server, &trusted, json!({ "starttls": protocol, "server_name": "api.example" }));
        assert_observed(&run_attempt(&*tls, LONG_TIMEOUT).await, Health::Up, CauseKind::CertificateExpiring);
    }
}
