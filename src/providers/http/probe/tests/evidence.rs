//! Responses and connections that say nothing about what users get.

use super::*;

async fn observe(bytes: impl Into<Vec<u8>>, extra: serde_json::Value) -> ProbeObservation {
    run_attempt(&*http_probe(&Server::with_response(bytes).await, extra), LONG_TIMEOUT).await
}

#[tokio::test]
async fn refusal_of_the_probe_alone_is_unknown() {
    use CauseKind::{AuthenticationFailed, LocalThrottled, TooOld};
    for (status, body, extra, kind) in [
        ("429 Slow Down", "", json!({}), LocalThrottled),
        ("403 Forbidden\r\nx-ratelimit-remaining: 0", "", json!({}), LocalThrottled),
        ("403 Forbidden", "", json!({ "headers": { "x-api-key": "x" } }), AuthenticationFailed),
        ("401 Unauthorized\r\nwww-authenticate: Basic", "", json!({}), AuthenticationFailed),
        ("503 Wait\r\ncf-mitigated: challenge", "", json!({}), AuthenticationFailed),
        ("202 Accepted\r\nx-amzn-waf-action: challenge", "", json!({}), AuthenticationFailed),
        ("403 Forbidden", "error code: 1020", json!({}), AuthenticationFailed),
        ("200 OK\r\nage: 600\r\ncache-control: max-age=1", "", json!({}), TooOld),
    ] {
        assert_observed(&observe(response(status, body), extra).await, Health::Unknown, kind);
    }
    for status in ["403 Forbidden", "503 Busy\r\nretry-after: 5", "503 Busy\r\nage: 600"] {
        assert_observed(&observe(response(status, ""), json!({})).await, Health::Down, CauseKind::HttpStatus);
    }
    assert_eq!(observe(response("429 Slow Down", ""), json!({ "status": ["4xx"] })).await.health(), Health::Up);
}

#[tokio::test]
async fn body_beyond_the_probes_limits_is_unknown_unless_its_start_decides() {
    let gzip = |text: &str| {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        std::io::Write::write_all(&mut encoder, text.as_bytes()).unwrap();
        let body = encoder.finish().unwrap();
        [format!("HTTP/1.1 200 OK\r\ncontent-encoding: gzip\r\ncontent-length: {}\r\n\r\n", body.len()).into(), body]
            .concat()
    };
    let (long, brotli) =
        (gzip(&format!("pass{}", " ".repeat(1 << 20))), response("200 OK\r\ncontent-encoding: br", "?"));
    let utf16 = b"HTTP/1.1 200 OK\r\ncontent-length: 6\r\n\r\n\xff\xfeo\0k\0".to_vec();
    for (bytes, extra, health) in [
        (&gzip("fail"), json!({ "contains": "pass" }), Health::Down),
        (&long, json!({ "contains": "pass" }), Health::Up),
        (&long, json!({ "contains": "other" }), Health::Unknown),
        (&long, json!({ "not_matches": "other" }), Health::Unknown),
        (&long, json!({ "contains": "other", "not_matches": "pass" }), Health::Down),
        (&brotli, json!({ "contains": "pass" }), Health::Unknown),
        (&brotli, json!({}), Health::Up),
        (&utf16, json!({ "matches": "^ok$" }), Health::Up),
    ] {
        let observation = observe(bytes.clone(), extra.clone()).await;
        assert_eq!(observation.health(), health, "{extra}: {observation:?}");
    }
}

#[tokio::test]
async fn endless_body_is_read_only_until_the_result_is_known() {
    let stream = |status: &str| format!("HTTP/1.1 {status}\r\ntransfer-encoding: chunked\r\n\r\n7\r\ndata: 1\r\n");
    let events = stream("200 OK\r\ncontent-type: text/event-stream");
    for (bytes, extra, health) in [
        (stream("200 OK"), json!({}), Health::Up),
        (stream("200 OK"), json!({ "contains": "data" }), Health::Up),
        (events, json!({ "matches": "1$", "not_matches": "error" }), Health::Up),
        ("HTTP/1.1 200 OK\r\ncontent-length: 100000000\r\n\r\n".to_owned(), json!({}), Health::Up),
        (stream("429 Slow Down"), json!({}), Health::Unknown),
    ] {
        assert_eq!(observe(bytes.clone(), extra).await.health(), health, "{bytes}");
    }
    let server = Server::with_response(stream("200 OK")).await;
    for extra in [json!({ "contains": "other" }), json!({ "not_matches": "error" })] {
        assert_observed(
            &run_attempt(&*http_probe(&server, extra), SHORT_TIMEOUT).await,
            Health::Down,
            CauseKind::Timeout,
        );
    }
}

#[tokio::test]
async fn silent_reused_connection_is_raced_by_a_fresh_one() {
    // Answers one request on each connection, like a server behind a firewall that forgets connections.
    let server = Server::start(|_, mut stream| async move {
        read_request(&mut stream).await;
        let _ = stream.write_all(&response("200 OK", "ok")).await;
        std::future::pending::<()>().await;
    })
    .await;
    let kind: ProbeKind =
        serde_json::from_value(json!({ "http": { "url": format!("http://{}/", server.address) } })).unwrap();
    let probe = kind.build(&ProbeContext { timeout: SHORT_TIMEOUT, ..context() }).unwrap();
    for _ in 0..3 {
        assert_eq!(run_attempt(&*probe, LONG_TIMEOUT).await.health(), Health::Up);
    }
}

#[tokio::test]
async fn connection_is_not_reused_after_a_failure_or_for_another_server() {
    let draining = Server::start(|index, mut stream| async move {
        while read_request(&mut stream).await.is_some() {
            let _ = stream.write_all(&response(if index == 0 { "503 Draining" } else { "200 OK" }, "")).await;
        }
    })
    .await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let probe = probe(json!({ "http": { "url": { "file": file.path() } } }));
    for (address, health) in
        [(draining.address, Health::Down), (draining.address, Health::Up), (closed_port().await, Health::Down)]
    {
        std::fs::write(file.path(), format!("http://{address}/")).unwrap();
        assert_eq!(run_attempt(&*probe, LONG_TIMEOUT).await.health(), health);
    }
}
