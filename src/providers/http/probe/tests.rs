mod evidence;
mod mutual_tls;
mod routing;

use serde_json::json;
use tokio::io::AsyncReadExt;
use tokio_util::sync::CancellationToken;

use crate::scheduler::{ProbeSpec, Scheduler, SchedulerEvent};
use crate::sdk::probe::tests::*;

fn http_probe(server: &Server, extra: serde_json::Value) -> Box<dyn AnyProbe> {
    let mut http = json!({ "url": format!("http://{}/health?token=hunter2", server.address) });
    http.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
    probe(json!({ "http": http }))
}

fn response(status: &str, body: &str) -> Vec<u8> {
    format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}", body.len()).into_bytes()
}

#[tokio::test]
async fn expected_response_is_up_and_connection_is_reused() {
    let server = Server::with_response(response("200 OK", r#"{"status":"ok","n":[1,2]}"#)).await;
    let probe = http_probe(
        &server,
        json!({ "contains": "status", "matches": "^\\{.*\\}$", "json": { "/status": "ok", "/n/1": 2.0 }, "max_latency": "10s", "fresh_every": 5 }),
    );
    for _ in 0..5 {
        let observation = run_attempt(&*probe, LONG_TIMEOUT).await;
        assert_eq!(observation.health(), Health::Up, "{observation:?}");
    }
    assert_eq!(server.connections(), 1);
    for _ in 0..5 {
        assert_eq!(run_attempt(&*probe, LONG_TIMEOUT).await.health(), Health::Up);
    }
    assert_eq!(server.connections(), 2, "after five attempts the connection is a new one");
}

#[tokio::test]
async fn fresh_every_controls_connection_reuse() {
    let (request_sender, mut requests) = tokio::sync::mpsc::unbounded_channel();
    let server = Server::start(move |_, mut stream| {
        let request_sender = request_sender.clone();
        async move {
            while let Some(request) = read_request(&mut stream).await {
                let _ = request_sender.send(request);
                let _ = stream.write_all(&response("200 OK", "ok")).await;
            }
        }
    })
    .await;
    let fresh = http_probe(&server, json!({ "fresh_every": 1 }));
    for _ in 0..3 {
        assert_eq!(run_attempt(&*fresh, LONG_TIMEOUT).await.health(), Health::Up);
        assert!(requests.recv().await.unwrap().contains("connection: close\r\n"));
    }
    assert_eq!(server.connections(), 3);
    let reusing = http_probe(&server, json!({}));
    for _ in 0..20 {
        assert_eq!(run_attempt(&*reusing, LONG_TIMEOUT).await.health(), Health::Up);
        assert!(!requests.recv().await.unwrap().contains("connection:"));
    }
    assert_eq!(server.connections(), 5);
}

#[tokio::test]
async fn handles_chunked_interim_and_surplus_responses() {
    let chunked = "HTTP/1.1 103 Early Hints\r\nlink: x\r\n\r\nHTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n4\r\nfine\r\n0\r\n\r\n";
    let server = Server::with_response(chunked).await;
    let probe = http_probe(&server, json!({ "contains": "fine" }));
    for _ in 0..3 {
        let observation = run_attempt(&*probe, LONG_TIMEOUT).await;
        assert_eq!(observation.health(), Health::Up, "{observation:?}");
    }
    assert_eq!(server.connections(), 1);
    // An unsolicited second response must not be taken as the response to the next request.
    let twice = [response("200 OK", "ok"), response("500 No", "")].concat();
    let server = Server::with_response(twice).await;
    let probe = http_probe(&server, json!({}));
    for _ in 0..2 {
        assert_eq!(run_attempt(&*probe, LONG_TIMEOUT).await.health(), Health::Up);
    }
    assert_eq!(server.connections(), 2);
    let endless = Server::with_response("HTTP/1.1 100 Continue\r\n\r\n".repeat(20_000)).await;
    assert_observed(
        &run_attempt(&*http_probe(&endless, json!({})), LONG_TIMEOUT).await,
        Health::Down,
        CauseKind::Protocol,
    );
}

#[tokio::test]
async fn unexpected_status_or_body_is_down() {
    for (status, body, extra, kind) in [
        ("503 Service Unavailable", "", json!({}), CauseKind::HttpStatus),
        ("302 Found\r\nlocation: http://127.0.0.1:1/", "", json!({}), CauseKind::HttpStatus),
        ("200 OK", "", json!({ "status": [204] }), CauseKind::HttpStatus),
        ("200 OK", "fine", json!({ "contains": "ok" }), CauseKind::HttpBody),
        ("200 OK", "fine", json!({ "matches": "^ok$" }), CauseKind::HttpBody),
        ("200 OK", "fine", json!({ "json": { "/status": "ok" } }), CauseKind::HttpBody),
        ("200 OK", r#"{"status":"bad"}"#, json!({ "json": { "/status": "ok" } }), CauseKind::HttpBody),
        ("200 OK", "{}", json!({ "json": { "/status": "ok" } }), CauseKind::HttpBody),
    ] {
        let server = Server::with_response(response(status, body)).await;
        let observation = run_attempt(&*http_probe(&server, extra), LONG_TIMEOUT).await;
        assert_observed(&observation, Health::Down, kind);
        assert!(!format!("{observation:?}").contains("hunter2"));
    }
    let server = Server::with_response(response("302 Found\r\nlocation: http://127.0.0.1:1/", "")).await;
    assert_eq!(run_attempt(&*http_probe(&server, json!({ "status": [302] })), LONG_TIMEOUT).await.health(), Health::Up);
}

#[tokio::test]
async fn late_response_is_slow() {
    let server = Server::start(|_, mut stream| async move {
        read_request(&mut stream).await;
        tokio::time::sleep(Duration::from_millis(60)).await;
        let _ = stream.write_all(&response("200 OK", "ok")).await;
    })
    .await;
    let observation = run_attempt(&*http_probe(&server, json!({ "max_latency": "50ms" })), LONG_TIMEOUT).await;
    assert_observed(&observation, Health::Down, CauseKind::Slow);
}

#[tokio::test]
async fn unanswered_request_ends_with_a_reset() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let probe = probe(json!({ "http": { "url": format!("http://{}/", listener.local_addr().unwrap()) } }));
    let request = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        read_request(&mut stream).await.unwrap();
        stream
    };
    let mut stream = tokio::select! {
        stream = request => stream,
        observation = run_attempt(&*probe, LONG_TIMEOUT) => panic!("{observation:?}"),
    };
    assert_eq!(stream.read_u8().await.unwrap_err().kind(), std::io::ErrorKind::ConnectionReset);
}

#[tokio::test]
async fn timeout_covers_headers_and_body() {
    // A silent server, a body sent byte by byte, and endless headers.
    let silent = Server::start(|_, mut stream| async move {
        let mut rest = Vec::new();
        let _ = stream.read_to_end(&mut rest).await;
    })
    .await;
    let trickle = Server::start(|_, mut stream| async move {
        read_request(&mut stream).await;
        let _ = stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 1000\r\n\r\n").await;
        while stream.write_all(b"x").await.is_ok() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
    let slow_headers = Server::start(|_, mut stream| async move {
        read_request(&mut stream).await;
        let _ = stream.write_all(b"HTTP/1.1 200 OK\r\n").await;
        while stream.write_all(b"x-more: x\r\n").await.is_ok() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
    for server in [silent, trickle, slow_headers] {
        let observation = run_hanging_attempt(&*http_probe(&server, json!({}))).await;
        assert_observed(&observation, Health::Down, CauseKind::Timeout);
    }
}

#[tokio::test]
async fn endless_headers_and_bodies_are_bounded() {
    let headers = Server::start(|_, mut stream| async move {
        read_request(&mut stream).await;
        let _ = stream.write_all(b"HTTP/1.1 200 OK\r\n").await;
        while stream.write_all(b"x-more: 0123456789012345678901234567890123456789\r\n").await.is_ok() {}
    })
    .await;
    assert_observed(
        &run_attempt(&*http_probe(&headers, json!({})), LONG_TIMEOUT).await,
        Health::Down,
        CauseKind::Protocol,
    );

    let body = Server::start(|_, mut stream| async move {
        read_request(&mut stream).await;
        let _ = stream.write_all(b"HTTP/1.1 200 OK\r\n\r\nfirst").await;
        while stream.write_all(&[b'x'; 4096]).await.is_ok() {}
    })
    .await;
    assert_eq!(
        run_attempt(&*http_probe(&body, json!({ "contains": "first" })), LONG_TIMEOUT).await.health(),
        Health::Up
    );
    let observation = run_attempt(&*http_probe(&body, json!({ "contains": "last" })), LONG_TIMEOUT).await;
    assert_observed(&observation, Health::Unknown, CauseKind::HttpBody);
    assert!(observation.cause().unwrap().detail.contains("1 MiB"), "{observation:?}");
}

#[tokio::test]
async fn reset_is_retried_only_on_reused_connection() {
    let closing = Server::start(|_, mut stream| async move {
        read_request(&mut stream).await;
    })
    .await;
    assert_observed(
        &run_attempt(&*http_probe(&closing, json!({})), LONG_TIMEOUT).await,
        Health::Down,
        CauseKind::ConnectionReset,
    );

    // Serves one request per connection and closes it without notice when the next arrives.
    let restarting = Server::start(|_, mut stream| async move {
        read_request(&mut stream).await;
        let _ = stream.write_all(&response("200 OK", "ok")).await;
        read_request(&mut stream).await;
    })
    .await;
    let probe = http_probe(&restarting, json!({}));
    for _ in 0..3 {
        let observation = run_attempt(&*probe, LONG_TIMEOUT).await;
        assert_eq!(observation.health(), Health::Up, "{observation:?}");
    }
}

#[tokio::test]
async fn unsafe_method_never_reuses_connection() {
    // The server responds to every other request and drops the rest.
    let requests = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&requests);
    let stale = Server::start(move |_, mut stream| {
        let count = Arc::clone(&count);
        async move {
            while read_request(&mut stream).await.is_some() {
                if count.fetch_add(1, Ordering::SeqCst) % 2 == 1 {
                    return;
                }
                let _ = stream.write_all(&response("200 OK", "ok")).await;
            }
        }
    })
    .await;
    let post = http_probe(&stale, json!({ "method": "POST" }));
    run_attempt(&*post, LONG_TIMEOUT).await;
    // The second request is dropped and is not retried.
    assert_observed(&run_attempt(&*post, LONG_TIMEOUT).await, Health::Down, CauseKind::ConnectionReset);
    assert_eq!((requests.load(Ordering::SeqCst), stale.connections()), (2, 2));
}

/// Returns the number of attempts started until the runner is idle. Scheduled attempts are an hour apart.
async fn count_attempts(server: &Server) -> u64 {
    count_attempts_with(server, json!({}), 1).await
}

/// Like `count_attempts`, after `requested` explicit attempts in sequence.
async fn count_attempts_with(server: &Server, extra: serde_json::Value, requested: u32) -> u64 {
    let (sender, mut events) = tokio::sync::mpsc::channel(64);
    let (runner, handle) = Scheduler::new(sender, CancellationToken::new());
    let hour = Duration::from_secs(3600);
    let mut http = json!({ "url": format!("http://{}/", server.address) });
    http.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
    let http = serde_json::from_value(http).unwrap();
    let probe_context = ProbeContext { nudge: Some(handle.recheck_trigger(&"web".into())), ..context() };
    let probe = ProbeKind::Http(http).build(&probe_context).unwrap().into();
    let spec =
        ProbeSpec { name: "web".into(), index: 0, interval: hour, fast_interval: hour, timeout: LONG_TIMEOUT, probe };
    handle.replace(vec![spec]);
    let _task = AbortOnDropHandle::new(tokio::spawn(runner.run()));
    for _ in 0..requested {
        handle.probe_now(&"web".into());
        while let SchedulerEvent::Stalled { .. } =
            tokio::time::timeout(LONG_TIMEOUT, events.recv()).await.expect("no report came").expect("the runner ended")
        {
        }
    }
    // Wait for many short silences, so that a stalled machine uses up only one.
    let mut silences = 0;
    while silences < 20 {
        silences = if tokio::time::timeout(SHORT_TIMEOUT / 10, events.recv()).await.is_ok() { 0 } else { silences + 1 };
    }
    handle.stats().started
}

#[tokio::test]
async fn only_unannounced_close_triggers_recheck() {
    let closing = Server::with_response(response("200 OK\r\nConnection: Close", "ok")).await;
    assert_eq!(count_attempts(&closing).await, 1);
    let cutting = Server::start(|_, mut stream| async move {
        read_request(&mut stream).await;
        let _ = stream.write_all(&response("200 OK", "ok")).await;
        tokio::time::sleep(Duration::from_millis(50)).await;
    })
    .await;
    assert_eq!(count_attempts(&cutting).await, 2, "at once, and only once in an interval");
}

#[tokio::test]
async fn every_address_uses_fresh_connections() {
    let server = Server::with_response(response("200 OK", "ok")).await;
    let every = |url: String| probe(json!({ "http": { "url": url, "every_address": true } }));
    let good = every(format!("http://{}/", server.address));
    for _ in 0..2 {
        assert_eq!(run_attempt(&*good, LONG_TIMEOUT).await.health(), Health::Up);
    }
    assert_eq!(server.connections(), 2, "over a connection of its own");
    let refused = every(format!("http://{}/", closed_port().await));
    assert_observed(&run_attempt(&*refused, LONG_TIMEOUT).await, Health::Down, CauseKind::ConnectionRefused);
}

/// A used-up connection stays idle until the next attempt, only to detect a close.
#[tokio::test]
async fn close_of_used_up_connection_triggers_recheck() {
    let server = Server::start(|_, mut stream| async move {
        for _ in 0..2 {
            read_request(&mut stream).await;
            let _ = stream.write_all(&response("200 OK", "ok")).await;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    })
    .await;
    assert_eq!(count_attempts_with(&server, json!({ "fresh_every": 2 }), 2).await, 3, "the third because of the cut");
    assert_eq!(server.connections(), 2, "and it is fresh");
    assert_eq!(count_attempts_with(&server, json!({ "fresh_every": 1 }), 2).await, 2, "nothing is kept");
}

#[tokio::test]
async fn rejected_credentials_are_unknown() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("token");
    std::fs::write(&file, "hunter2").unwrap();
    for status in ["401 Unauthorized", "407 Proxy Authentication Required"] {
        let server = Server::with_response(response(status, "")).await;
        for extra in [
            json!({ "headers": { "x-anything": { "file": file } } }),
            json!({ "headers": { "authorization": "Bearer x" } }),
            json!({ "url": format!("http://me:hunter2@{}/", server.address) }),
        ] {
            let observation = run_attempt(&*http_probe(&server, extra), LONG_TIMEOUT).await;
            assert_observed(&observation, Health::Unknown, CauseKind::AuthenticationFailed);
        }
        // Without credentials the status means Down, unless it is an expected one.
        let observation =
            run_attempt(&*http_probe(&server, json!({ "headers": { "x-plain": "x" } })), LONG_TIMEOUT).await;
        assert_observed(&observation, Health::Down, CauseKind::HttpStatus);
        let expected = json!({ "headers": { "authorization": "Bearer x" }, "status": [401, 407] });
        assert_eq!(run_attempt(&*http_probe(&server, expected), LONG_TIMEOUT).await.health(), Health::Up);
    }
}

#[tokio::test]
async fn non_http_and_refused_connections_are_classified() {
    let garbage = Server::with_response("SSH-2.0-OpenSSH_9.2\r\n").await;
    assert_observed(
        &run_attempt(&*http_probe(&garbage, json!({})), LONG_TIMEOUT).await,
        Health::Down,
        CauseKind::Protocol,
    );
    let url = format!("http://u:hunter2@{}/hunter2", closed_port().await);
    let observation = run_attempt(&*probe(json!({ "http": { "url": url } })), LONG_TIMEOUT).await;
    assert_observed(&observation, Health::Down, CauseKind::ConnectionRefused);
    assert!(!format!("{observation:?}").contains("hunter2"));
}

#[tokio::test]
async fn sends_credentials_and_rereads_secrets() {
    let (request_sender, mut requests) = tokio::sync::mpsc::unbounded_channel();
    let server = Server::start(move |_, mut stream| {
        let request_sender = request_sender.clone();
        async move {
            while let Some(request) = read_request(&mut stream).await {
                let _ = request_sender.send(request);
                let _ = stream.write_all(&response("200 OK", "")).await;
            }
        }
    })
    .await;
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("token");
    std::fs::write(&file, "canary-first\n").unwrap();
    let url = format!("http://me:p%40ss@{}/", server.address);
    let probe = probe(json!({ "http": { "url": url, "method": "HEAD", "headers": { "x-token": { "file": file } } } }));
    assert_eq!(run_attempt(&*probe, LONG_TIMEOUT).await.health(), Health::Up);
    let request = requests.recv().await.unwrap();
    assert!(request.starts_with("HEAD / HTTP/1.1\r\n"), "{request}");
    assert!(request.contains("x-token: canary-first\r\n"), "{request}");
    assert!(request.contains("authorization: Basic bWU6cEBzcw==\r\n"), "{request}");
    std::fs::write(&file, "canary-second").unwrap();
    assert_eq!(run_attempt(&*probe, LONG_TIMEOUT).await.health(), Health::Up);
    assert!(requests.recv().await.unwrap().contains("x-token: canary-second\r\n"));
    std::fs::remove_file(&file).unwrap();
    assert_observed(&run_attempt(&*probe, LONG_TIMEOUT).await, Health::Unknown, CauseKind::LocalCredentials);
}

/// Starts a TLS server with a self-signed certificate for `name`, and returns that certificate's file.
async fn tls_server(name: &str) -> (Server, tempfile::NamedTempFile) {
    let rcgen::CertifiedKey { cert, signing_key } = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
    let ca = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(ca.path(), cert.pem()).unwrap();
    let key = rustls::pki_types::PrivateKeyDer::try_from(signing_key.serialize_der()).unwrap();
    let config = rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![cert.der().clone()], key)
        .unwrap();
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let server = Server::start(move |_, stream| {
        let acceptor = acceptor.clone();
        async move {
            let Ok(mut stream) = acceptor.accept(stream).await else { return };
            let mut request = [0; 1024];
            while stream.read(&mut request).await.is_ok_and(|n| n > 0) {
                let _ = stream.write_all(&response("200 OK", "ok")).await;
            }
        }
    })
    .await;
    (server, ca)
}

#[tokio::test]
async fn certificate_is_verified_against_ca_file() {
    let (server, ca) = tls_server("127.0.0.1").await;
    let url = format!("https://{}/", server.address);
    let good = probe(json!({ "http": { "url": url, "ca_file": ca.path() } }));
    let observation = run_attempt(&*good, LONG_TIMEOUT).await;
    assert_eq!(observation.health(), Health::Up, "{observation:?}");
    // An untrusted CA, a wrong name, and a server without TLS.
    let (foreign, other) = tls_server("other.example").await;
    let untrusted = probe(json!({ "http": { "url": url, "ca_file": other.path() } }));
    assert_observed(&run_attempt(&*untrusted, LONG_TIMEOUT).await, Health::Down, CauseKind::Tls);
    let url = format!("https://{}/", foreign.address);
    let misnamed = probe(json!({ "http": { "url": url, "ca_file": other.path() } }));
    assert_observed(&run_attempt(&*misnamed, LONG_TIMEOUT).await, Health::Down, CauseKind::Tls);
    let plain = Server::start(|_, mut stream| async move {
        let _ = stream.write_all(&response("400 Bad Request", "")).await;
        let mut rest = Vec::new();
        let _ = stream.read_to_end(&mut rest).await;
    })
    .await;
    let url = format!("https://{}/", plain.address);
    let plain = probe(json!({ "http": { "url": url, "ca_file": ca.path() } }));
    assert_observed(&run_attempt(&*plain, LONG_TIMEOUT).await, Health::Down, CauseKind::Tls);
}

/// Ten thousand probes each hold an `Http`, and during an outage also an attempt.
#[test]
fn plain_probe_and_its_attempt_are_small() {
    let config = serde_json::from_value(json!({ "url": "http://127.0.0.1/" })).unwrap();
    let http = super::Http::new(&config, &context()).unwrap();
    let sizes = (size_of_val(&http), size_of_val(&crate::sdk::traits::Prober::attempt(&http)));
    assert!(sizes.0 <= 224 && sizes.1 <= 1024, "{sizes:?}");
}

#[test]
fn build_error_names_invalid_parameter() {
    let http = |extra: serde_json::Value| {
        let mut http = json!({ "url": "http://h/" });
        http.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
        build_error(json!({ "http": http }))
    };
    assert!(http(json!({ "url": "ftp://u:hunter2@h/" })).starts_with("url: must begin"));
    assert!(!http(json!({ "url": "u:hunter2@h" })).contains("hunter2"));
    assert!(http(json!({ "method": "G T" })).starts_with("method:"));
    assert!(http(json!({ "headers": { "a b": "x" } })).starts_with("headers.a b:"));
    assert!(http(json!({ "matches": "(" })).starts_with("matches:"));
    assert!(http(json!({ "json": { "status": 1 } })).contains("write `/status`"));
    assert!(http(json!({ "connect_to": "http://h" })).starts_with("connect_to:"));
    assert!(http(json!({ "header_matches": { "a": "(" } })).starts_with("header_matches.a:"));
    assert!(http(json!({ "status": [99] })).starts_with("status:"));
    assert!(http(json!({ "ca_file": "/nonexistent.pem" })).contains("/nonexistent.pem"));
}
