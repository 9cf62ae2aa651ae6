//! `http.request`.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use kernel::model::{Observed, Verified};
use serde_json::{Value, json};

use super::{
    ActionUnderTest, CANARY, clients, expect_accepted, expect_done, expect_not_done, expect_refused, expect_unknown,
    expect_unobservable, secret_file,
};
use fleet::inject::proxy::{Mode, Proxy};
use fleet::merged;
use fleet::{serve, serve_at_url};

const KIND: &str = "http.request";

/// A request as the server received it.
#[derive(Clone, Debug)]
pub struct EchoedRequest {
    /// The request line and the headers, one per line.
    pub head: String,
    pub body: String,
}

#[derive(Clone)]
struct EchoState {
    status: u16,
    retry_after: bool,
    /// Number of filler bytes at the start of the response body.
    padding: usize,
    requests: Vec<EchoedRequest>,
}

/// A server that returns a configurable status and echoes the whole request, which is the worst case for redaction.
pub struct EchoServer {
    port: u16,
    state: Arc<Mutex<EchoState>>,
    server: tokio::task::JoinHandle<()>,
}

impl EchoServer {
    pub async fn start(status: u16) -> Result<Self> {
        let state = Arc::new(Mutex::new(EchoState { status, retry_after: false, padding: 0, requests: Vec::new() }));
        let shared = state.clone();
        let handler = move |method: Method, uri: Uri, headers: HeaderMap, body: String| async move {
            let mut head = format!("{method} {uri}\n");
            for (name, value) in &headers {
                head += &format!("{name}: {}\n", value.to_str().unwrap_or("?"));
            }
            let received = EchoedRequest { head, body };
            let mut state = shared.lock().expect("not poisoned");
            let text = format!("{}{}{}", ".".repeat(state.padding), received.head, received.body);
            state.requests.push(received);
            let mut headers = HeaderMap::new();
            headers.insert("location", "/elsewhere".parse().expect("a header"));
            if state.retry_after {
                headers.insert("retry-after", "1".parse().expect("a header"));
            }
            (StatusCode::from_u16(state.status).expect("a status"), headers, text)
        };
        let app = axum::Router::new().fallback(handler);
        let (port, server) = serve(app).await?;
        Ok(Self { port, state, server })
    }

    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    pub fn set_status(&self, status: u16) {
        self.state.lock().expect("not poisoned").status = status;
    }

    fn set_retry_after(&self, enabled: bool) {
        self.state.lock().expect("not poisoned").retry_after = enabled;
    }

    fn set_padding(&self, bytes: usize) {
        self.state.lock().expect("not poisoned").padding = bytes;
    }

    pub fn last_request(&self) -> Option<EchoedRequest> {
        self.state.lock().expect("not poisoned").requests.last().cloned()
    }

    fn request_count(&self) -> usize {
        self.state.lock().expect("not poisoned").requests.len()
    }
}

impl Drop for EchoServer {
    fn drop(&mut self) {
        self.server.abort();
    }
}

fn request_action(params: Value) -> ActionUnderTest {
    ActionUnderTest::new(KIND, params, &Arc::new(clients())).with_timeout(Duration::from_secs(5))
}

#[tokio::test]
async fn request_includes_configured_fields_and_epoch() -> Result<()> {
    let echo = EchoServer::start(200).await?;
    let (_file, token) = secret_file(&format!("Bearer {CANARY}"))?;
    let params = json!({
        "url": format!("{}/drain", echo.url()), "method": "PUT",
        "headers": { "Authorization": token }, "json": { "region": "us-east-1" },
    });
    let action = request_action(params);
    assert_eq!(action.observe().await, Observed::Unobservable);
    let evidence = expect_accepted(action.apply().await)?;
    ensure!(evidence.starts_with("status 200: PUT /drain"), "{evidence}");
    ensure!(evidence.contains("[redacted]") && evidence.chars().count() < 230, "{evidence}");
    action.verify().await?;
    let received = echo.last_request().context("a request")?;
    for line in [
        format!("authorization: Bearer {CANARY}"),
        "content-type: application/json".into(),
        "failoverd-epoch: 5".into(),
        "failoverd-run: RUN-20261101-001".into(),
        "idempotency-key: RUN-20261101-001/step".into(),
    ] {
        ensure!(received.head.contains(&format!("{line}\n")), "{line} is not in\n{}", received.head);
    }
    assert_eq!(received.body, r#"{"region":"us-east-1"}"#);
    Ok(())
}

#[tokio::test]
async fn status_codes_map_to_outcomes() -> Result<()> {
    let echo = EchoServer::start(200).await?;
    let action = request_action(json!({ "url": echo.url(), "body": "x" }));
    for (status, retryable) in [(400, false), (403, false), (404, false), (409, false), (307, false), (429, true)] {
        echo.set_status(status);
        let reason = expect_refused(action.apply().await, retryable)?;
        ensure!(reason.contains(&format!("status {status}")), "{reason}");
    }
    // Many servers return 302 or 303 after executing a POST.
    for status in [500, 502, 503, 504, 408, 302, 303] {
        echo.set_status(status);
        expect_unknown(action.apply().await)?;
    }
    // A proxy also sends 503 with `Retry-After` if its backend died while handling the request.
    echo.set_retry_after(true);
    echo.set_status(503);
    expect_unknown(action.apply().await)?;
    let posts = echo.request_count();
    let action = request_action(json!({ "url": echo.url(), "status": [202, 409] }));
    for status in [202, 409] {
        echo.set_status(status);
        expect_accepted(action.apply().await)?;
    }
    echo.set_status(200);
    expect_unknown(action.apply().await)?;
    assert_eq!(echo.request_count(), posts + 3, "redirects are not followed, and nothing is repeated");
    Ok(())
}

#[tokio::test]
async fn observe_reports_completion() -> Result<()> {
    let echo = EchoServer::start(200).await?;
    let observe = |contains: &str| {
        let observe = json!({ "url": format!("{}/state", echo.url()), "contains": contains });
        request_action(json!({ "url": echo.url(), "observe": observe }))
    };
    expect_done(observe("GET /state").observe().await)?;
    observe("GET /state").verify().await?;
    expect_not_done(observe("not there").observe().await)?;
    echo.set_status(404);
    expect_not_done(observe("GET /state").observe().await)?;
    for status in [302, 403, 500] {
        echo.set_status(status);
        expect_unobservable(observe("GET /state").observe().await)?;
    }
    Ok(())
}

/// Treating a truncated response as "not done" would send the request a second time (S8).
#[tokio::test]
async fn truncated_response_is_not_treated_as_not_done() -> Result<()> {
    let echo = EchoServer::start(200).await?;
    let proxy = Proxy::to_port(echo.port).await?;
    let observe = |contains: &str| {
        let observe = json!({ "url": format!("http://127.0.0.1:{}/state", proxy.port()), "contains": contains });
        request_action(json!({ "url": echo.url(), "observe": observe }))
    };
    let marker = observe("idempotency-key");
    expect_done(marker.observe().await)?;
    // Cut the response after its headers and the first line of the body.
    proxy.set(Mode::DropAfter(190)).await?;
    expect_done(observe("GET /state").observe().await)?;
    let reason = expect_unobservable(marker.observe().await)?;
    ensure!(reason.contains("broke off"), "{reason}");
    ensure!(matches!(marker.verify_once().await, Verified::NotYet { .. }), "a part proves nothing");

    // Only the first 64 KiB are read.
    proxy.set(Mode::Pass).await?;
    for (padding, within_limit) in [(60 * 1024, true), (64 * 1024, false)] {
        echo.set_padding(padding);
        if within_limit {
            expect_done(marker.observe().await)?;
            expect_not_done(observe("not there").observe().await)?;
        } else {
            expect_unobservable(marker.observe().await)?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn network_error_is_refusal_only_before_send() -> Result<()> {
    let echo = EchoServer::start(200).await?;
    let proxy = Proxy::to_port(echo.port).await?;
    let (_file, url) = secret_file(&format!("http://user:{CANARY}@127.0.0.1:{}/{CANARY}", proxy.port()))?;
    let action = request_action(json!({ "url": url })).with_timeout(Duration::from_secs(1));
    proxy.set(Mode::Refuse).await?;
    expect_refused(action.apply().await, true)?;
    assert_eq!(echo.request_count(), 0);
    proxy.set(Mode::DropResponses).await?;
    expect_unknown(action.apply().await)?;
    assert_eq!(echo.request_count(), 1, "it was done, and once");
    proxy.set(Mode::DropAfter(5)).await?;
    expect_unknown(action.apply().await)?;
    Ok(())
}

#[tokio::test]
async fn invalid_request_is_refused_with_reason() -> Result<()> {
    let echo = EchoServer::start(200).await?;
    let missing = json!({ "env": "FAILOVERD_TEST_NOT_SET" });
    let reason =
        expect_refused(request_action(json!({ "url": echo.url(), "headers": { "x": missing } })).apply().await, false)?;
    ensure!(reason.contains("FAILOVERD_TEST_NOT_SET is not set"), "{reason}");
    let (_file, invalid_header) = secret_file(&format!("{CANARY}\u{7f}\ncr"))?;
    expect_refused(
        request_action(json!({ "url": echo.url(), "headers": { "x": invalid_header } })).apply().await,
        false,
    )?;
    let (_file, url) = secret_file(&format!("no-scheme-{CANARY}"))?;
    expect_refused(request_action(json!({ "url": url })).apply().await, false)?;
    expect_refused(request_action(json!({ "url": echo.url(), "ca_file": "/nonexistent" })).apply().await, false)?;
    let denied = request_action(json!({ "url": echo.url() })).overtaken();
    denied.apply().await.expect_err("overtaken");
    let late = request_action(json!({ "url": echo.url() })).with_timeout(Duration::ZERO);
    let context = late.context.clone();
    expect_refused(late.apply_at(&context).await, true)?;
    assert_eq!((echo.request_count(), denied.permits.request_count()), (0, 1));
    Ok(())
}

/// Covers servers that return 200 with a failure in the body.
#[tokio::test]
async fn response_body_must_match_expectation() -> Result<()> {
    let echo = EchoServer::start(200).await?;
    let body = json!({ "state": "drained", "nodes": { "left": 0 } });
    let expecting = |expect: Value, overrides: Value| {
        let params = merged(
            json!({ "url": echo.url(), "method": "PUT", "body": body.to_string(), "expect": expect }),
            overrides,
        );
        request_action(params)
    };
    expect_accepted(expecting(json!({ "contains": "\"drained\"" }), json!({})).apply().await)?;
    let reason = expect_refused(expecting(json!({ "contains": "not there" }), json!({})).apply().await, true)?;
    ensure!(reason.contains("the body does not contain `not there`"), "{reason}");
    let non_idempotent = json!({ "idempotent": false });
    expect_unknown(expecting(json!({ "contains": "not there" }), non_idempotent).apply().await)?;
    // The server echoes the request head before the body, so the response is not JSON.
    let reason = expect_refused(expecting(json!({ "json": { "/state": "drained" } }), json!({})).apply().await, true)?;
    ensure!(reason.contains("not JSON"), "{reason}");
    Ok(())
}

/// Starts a server that returns this JSON, and returns its URL.
async fn start_json_server(value: Value) -> Result<String> {
    let app = axum::Router::new().fallback(move || async move { axum::Json(value) });
    serve_at_url(app).await
}

#[tokio::test]
async fn json_values_are_checked_and_exported_as_outputs() -> Result<()> {
    let (_file, token) = secret_file(CANARY)?;
    let url = start_json_server(
        json!({ "state": "up", "n": 2.0, "at": { "host": "db.example" }, "secret": CANARY, "list": [] }),
    )
    .await?;
    let expect = |json: Value| {
        request_action(json!({
            "url": url, "idempotent": true, "expect": { "json": json }, "headers": { "x-token": token },
        }))
    };
    expect_accepted(expect(json!({ "/state": "up", "/n": 2 })).apply().await)?;
    let reason = expect_refused(expect(json!({ "/state": "down" })).apply().await, true)?;
    ensure!(reason.contains("/state is \"up\", not \"down\""), "{reason}");
    expect_refused(expect(json!({ "/missing": 1 })).apply().await, true)?;

    let with_outputs = |outputs: Value| {
        request_action(json!({
            "url": url, "method": "GET", "outputs": outputs, "headers": { "x-token": token },
        }))
    };
    let action = with_outputs(json!({ "host": "/at/host", "count": "/n" }));
    expect_accepted(action.apply().await)?;
    let Verified::Yes { outputs, .. } = action.verify_once().await else { anyhow::bail!("not verified") };
    assert_eq!(
        outputs.into_iter().collect::<Vec<_>>(),
        [("count".into(), "2.0".into()), ("host".into(), "db.example".into())]
    );
    for (pointer, expected) in [
        ("/secret", "holds a secret"),
        ("/list", "neither a string nor a number"),
        ("/missing", "there is no /missing"),
    ] {
        let Verified::NotYet { evidence } = with_outputs(json!({ "x": pointer })).verify_once().await else {
            anyhow::bail!("{pointer} was handed on")
        };
        ensure!(evidence.contains(expected), "{evidence}");
    }
    let observe = json!({ "url": url, "contains": "up" });
    let outputs = json!({ "host": "/at/host" });
    let params = json!({ "url": url, "observe": observe, "outputs": outputs, "headers": { "x-token": token } });
    let action = request_action(params);
    let Verified::Yes { outputs, .. } = action.verify_once().await else { anyhow::bail!("not verified") };
    assert_eq!(outputs["host"], "db.example");
    Ok(())
}

#[tokio::test]
async fn retry_after_is_honoured() -> Result<()> {
    let echo = EchoServer::start(429).await?;
    echo.set_retry_after(true);
    let action = request_action(json!({ "url": echo.url(), "idempotent": true }));
    let started = std::time::Instant::now();
    expect_refused(action.apply().await, true)?;
    echo.set_status(503);
    expect_unknown(action.apply().await)?;
    ensure!(started.elapsed() >= Duration::from_secs(2), "{:?}", started.elapsed());
    // The wait is limited by the step's remaining time, or this call would take an hour.
    expect_refused(request_action(json!({ "url": start_busy_server().await? })).apply().await, true)?;
    Ok(())
}

/// Starts a server that returns 429 with a `Retry-After` of one hour.
async fn start_busy_server() -> Result<String> {
    let busy = async || (StatusCode::TOO_MANY_REQUESTS, [("retry-after", "3600")], "busy");
    serve_at_url(axum::Router::new().fallback(busy)).await
}
