//! Tests with malicious responses. Each must yield a named cause in bounded time and memory.

use serde_json::json;

use crate::sdk::probe::tests::*;

fn http_probe(server: &Server, scheme: &str, extra: serde_json::Value) -> Box<dyn AnyProbe> {
    let mut http = json!({ "url": format!("{scheme}://{}/", server.address) });
    http.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
    probe(json!({ "http": http }))
}

#[tokio::test]
async fn stalled_tls_handshake_times_out() {
    // The server is silent either from the start or after the first bytes of a handshake record.
    for prefix in [&b""[..], b"\x16\x03\x03\x40\x00\x02"] {
        let stalling = Server::start(move |_, mut stream| async move {
            let _ = stream.write_all(prefix).await;
            let mut rest = Vec::new();
            let _ = stream.read_to_end(&mut rest).await;
        })
        .await;
        let observation = run_hanging_attempt(&*http_probe(&stalling, "https", json!({}))).await;
        assert_observed(&observation, Health::Down, CauseKind::Timeout);
        assert!(observation.cause().unwrap().detail.contains("no handshake"), "{observation:?}");
    }
}

/// The server offers ten gigabytes and counts the bytes that the client accepts.
#[tokio::test]
async fn ten_gigabytes_are_not_read() {
    let sent = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&sent);
    let huge = Server::start(move |_, mut stream| {
        let count = Arc::clone(&count);
        async move {
            read_request(&mut stream).await;
            let _ = stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 10737418240\r\n\r\nfirst").await;
            while let Ok(length) = stream.write(&[b'x'; 65536]).await {
                count.fetch_add(length, Ordering::SeqCst);
            }
        }
    })
    .await;
    assert_eq!(
        run_attempt(&*http_probe(&huge, "http", json!({ "contains": "first" })), LONG_TIMEOUT).await.health(),
        Health::Up
    );
    let observation = run_attempt(&*http_probe(&huge, "http", json!({ "contains": "last" })), LONG_TIMEOUT).await;
    assert_observed(&observation, Health::Unknown, CauseKind::HttpBody);
    assert!(observation.cause().unwrap().detail.contains("1 MiB"), "{observation:?}");
    // The count includes what the kernel buffered beyond what the probe read.
    assert!(sent.load(Ordering::SeqCst) < 64 << 20, "{} bytes", sent.load(Ordering::SeqCst));
}

#[tokio::test]
async fn corrupt_compression_fails_only_an_expectation_of_the_body() {
    let (request_sender, mut requests) = tokio::sync::mpsc::unbounded_channel();
    let gzipped = b"\x1f\x8b\x08\x00bomb";
    let bomb = Server::start(move |_, mut stream| {
        let request_sender = request_sender.clone();
        async move {
            while let Some(request) = read_request(&mut stream).await {
                let _ = request_sender.send(request);
                let head = format!(
                    "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-encoding: gzip\r\ncontent-length: {}\r\n\r\n",
                    gzipped.len()
                );
                let _ = stream.write_all(&[head.as_bytes(), gzipped].concat()).await;
            }
        }
    })
    .await;
    assert_eq!(run_attempt(&*http_probe(&bomb, "http", json!({})), LONG_TIMEOUT).await.health(), Health::Up);
    let observation = run_attempt(&*http_probe(&bomb, "http", json!({ "json": { "/a": 1 } })), LONG_TIMEOUT).await;
    assert_observed(&observation, Health::Down, CauseKind::HttpBody);
    assert!(observation.cause().unwrap().detail.contains("corrupt"), "{observation:?}");
    assert!(!requests.recv().await.unwrap().to_lowercase().contains("accept-encoding"));
}

#[tokio::test]
async fn redirects_are_not_followed_by_default() {
    let redirect_target = Server::with_response("HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await;
    let target = format!("http://{}/", redirect_target.address);
    for status in [301, 302, 303, 307, 308] {
        let response = format!("HTTP/1.1 {status} There\r\nlocation: {target}\r\ncontent-length: 0\r\n\r\n");
        let redirecting = Server::with_response(response).await;
        let observation = run_attempt(&*http_probe(&redirecting, "http", json!({})), LONG_TIMEOUT).await;
        assert_observed(&observation, Health::Down, CauseKind::HttpStatus);
        assert_eq!(observation.cause().unwrap().detail, format!("the status is {status}"));
        assert_eq!(redirecting.connections(), 1);
    }
    assert_eq!(redirect_target.connections(), 0);
}

/// The server sends the status line, a header or a chunk one byte at a time.
#[tokio::test]
async fn slow_response_times_out() {
    for start in ["", "HTTP/1.1 200 OK\r\nx: ", "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\nffff\r\n"] {
        let dripping = Server::start(move |_, mut stream| async move {
            read_request(&mut stream).await;
            let _ = stream.write_all(start.as_bytes()).await;
            for byte in b"HTTP/1.1 200 OK\r\nx: ".iter().chain(std::iter::repeat(&b'x')) {
                if stream.write_all(&[*byte]).await.is_err() {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        })
        .await;
        assert_observed(
            &run_hanging_attempt(&*http_probe(&dripping, "http", json!({ "contains": "end" }))).await,
            Health::Down,
            CauseKind::Timeout,
        );
    }
}
