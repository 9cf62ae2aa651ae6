//! A small application with a health endpoint, as a separate process or in-process.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::child::{Proc, command};
use crate::serve;
use crate::{START_TIMEOUT, fleet_dir, http_client, port, scratch_dir};

/// The application as a separate process, so that clients see the real effects of SIGKILL (connection refused or reset)
/// and SIGSTOP (accepted but never answered).
pub struct HttpApp {
    region: String,
    port: u16,
    server: Option<Proc>,
    dir: TempDir,
}

impl HttpApp {
    /// Starts the application. It returns `{"status":"ok","region":REGION}` on every path.
    pub async fn start(region: &str) -> Result<Self> {
        let mut this = Self { region: region.to_owned(), port: port()?, server: None, dir: scratch_dir("app")? };
        this.restart().await?;
        Ok(this)
    }

    /// Restarts the application, healthy and on the same port. Kills it first if it is running.
    pub async fn restart(&mut self) -> Result<()> {
        self.kill9();
        let mut app = command("/usr/bin/python3");
        app.arg(fleet_dir().join("http_app.py")).args([&self.port.to_string(), &self.region]);
        let log = self.dir.path().join("app.log");
        let stats_url = self.url_for("/_seen");
        let server = self.server.insert(Proc::start("the application", app, &log)?);
        server
            .wait_ready(START_TIMEOUT, "the application to answer", async || {
                http_client().get(&stats_url).send().await?.error_for_status()?;
                Ok(())
            })
            .await
    }

    /// The port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The URL of its health endpoint.
    pub fn url(&self) -> String {
        self.url_for("/health")
    }

    fn url_for(&self, path: &str) -> String {
        format!("http://127.0.0.1:{}{path}", self.port)
    }

    /// Changes the response: any of `status`, `body`, `content_type`, `delay` (seconds), `reset`.
    pub async fn set(&self, change: Value) -> Result<()> {
        let response = http_client().post(self.url_for("/_control")).json(&change).send();
        response.await?.error_for_status()?;
        Ok(())
    }

    /// Sets the response status and body.
    pub async fn respond_with(&self, status: u16, body: &str) -> Result<()> {
        self.set(json!({ "status": status, "body": body })).await
    }

    /// Restores the healthy response.
    pub async fn heal(&self) -> Result<()> {
        self.set(json!({ "reset": true })).await
    }

    /// Returns the number of requests received.
    pub async fn request_count(&self) -> Result<u64> {
        let stats: Value = http_client().get(self.url_for("/_seen")).send().await?.json().await?;
        stats["requests"].as_u64().context("a count")
    }

    /// Returns true if the application was started and has not been killed since.
    pub fn is_running(&self) -> bool {
        self.server.is_some()
    }

    /// SIGKILL: the next connection is refused.
    pub fn kill9(&mut self) {
        self.server = None;
    }

    /// Freezes the process. The kernel still accepts connections, but they get no response.
    pub fn sigstop(&mut self) -> Result<()> {
        self.proc()?.signal(Signal::STOP)
    }

    /// Resumes a frozen process.
    pub fn sigcont(&mut self) -> Result<()> {
        self.proc()?.signal(Signal::CONT)
    }

    fn proc(&mut self) -> Result<&mut Proc> {
        self.server.as_mut().context("the application is down")
    }
}

/// A canned response of the in-process application.
#[derive(Clone)]
pub struct MockResponse {
    /// The status code.
    pub status: u16,
    pub body: String,
    /// The delay before responding.
    pub delay: Duration,
}

/// A request received by the in-process application.
#[derive(Clone, Debug)]
pub struct RecordedRequest {
    pub path: String,
    pub headers: axum::http::HeaderMap,
    pub body: String,
}

/// Maximum number of requests that are recorded in full.
const MAX_RECORDED_REQUESTS: usize = 1000;

#[derive(Default)]
struct Shared {
    default_response: Option<MockResponse>,
    /// Responses that override the default for specific paths.
    path_responses: HashMap<String, MockResponse>,
    /// Paths whose requests block until they are released.
    held_paths: HashSet<String>,
    /// True if every second response is a 503.
    flapping: bool,
    request_count: u64,
    recorded: VecDeque<RecordedRequest>,
}

impl Shared {
    fn record_request(&mut self, request: RecordedRequest) -> Option<MockResponse> {
        self.request_count += 1;
        let flap_response = (self.flapping && self.request_count.is_multiple_of(2)).then(|| MockResponse::status(503));
        let response = flap_response
            .or_else(|| self.path_responses.get(&request.path).or(self.default_response.as_ref()).cloned());
        self.recorded.push_back(request);
        if self.recorded.len() > MAX_RECORDED_REQUESTS {
            self.recorded.pop_front();
        }
        response
    }
}

/// The in-process variant of the application, for tests that do not need to kill it.
pub struct LocalApp {
    port: u16,
    shared: Arc<Mutex<Shared>>,
    server: tokio::task::JoinHandle<()>,
}

impl LocalApp {
    /// Starts the application with the same default response as [`HttpApp`].
    pub async fn start(region: &str) -> Result<Self> {
        let shared = Arc::new(Mutex::new(Shared::default()));
        let healthy_body = json!({ "status": "ok", "region": region }).to_string();
        let state = shared.clone();
        let app = axum::Router::new().fallback(move |request: axum::extract::Request| {
            let (state, healthy_body) = (state.clone(), healthy_body.clone());
            async move { handle_request(&state, healthy_body, request).await }
        });
        let (port, server) = serve(app).await?;
        Ok(Self { port, shared, server })
    }

    /// The URL of its health endpoint.
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}/health", self.port)
    }

    /// The port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Sets the default response. `None` restores the healthy one.
    pub fn set(&self, response: Option<MockResponse>) {
        lock(&self.shared).default_response = response;
    }

    /// Sets the response for one path. `None` restores the default.
    pub fn set_path(&self, path: &str, response: Option<MockResponse>) {
        let mut shared = lock(&self.shared);
        match response {
            Some(response) => shared.path_responses.insert(path.to_owned(), response),
            None => shared.path_responses.remove(path),
        };
    }

    /// Enables or disables flapping, in which every second response is a 503.
    pub fn set_flapping(&self, flapping: bool) {
        lock(&self.shared).flapping = flapping;
    }

    /// Blocks requests to `path` until [`LocalApp::release`] is called.
    pub fn hold(&self, path: &str) {
        lock(&self.shared).held_paths.insert(path.to_owned());
    }

    /// Unblocks requests to a held path.
    pub fn release(&self, path: &str) {
        lock(&self.shared).held_paths.remove(path);
    }

    /// The URL of a path.
    pub fn url_for(&self, path: &str) -> String {
        format!("http://127.0.0.1:{}{path}", self.port)
    }

    /// Returns the number of requests received.
    pub fn request_count(&self) -> u64 {
        lock(&self.shared).request_count
    }

    /// Returns the recorded requests, oldest first.
    pub fn recorded_requests(&self) -> Vec<RecordedRequest> {
        lock(&self.shared).recorded.iter().cloned().collect()
    }

    /// Clears the recorded requests.
    pub fn clear_requests(&self) {
        lock(&self.shared).recorded.clear();
    }

    /// Returns the number of recorded requests to `path`.
    pub fn request_count_for(&self, path: &str) -> usize {
        lock(&self.shared).recorded.iter().filter(|request| request.path == path).count()
    }
}

impl MockResponse {
    /// Returns an immediate response with this status.
    pub fn status(status: u16) -> Self {
        Self { status, body: "{}".into(), delay: Duration::ZERO }
    }
}

impl Drop for LocalApp {
    fn drop(&mut self) {
        self.server.abort();
        // Only bodies are scanned: a header or a webhook path may legitimately hold a secret.
        for request in self.recorded_requests() {
            crate::canary::assert_no_secret(&format!("what was sent to {}", request.path), request.body.as_bytes());
        }
    }
}

async fn handle_request(
    state: &Mutex<Shared>,
    healthy_body: String,
    request: axum::extract::Request,
) -> impl axum::response::IntoResponse + use<> {
    let (head, body) = request.into_parts();
    let body = axum::body::to_bytes(body, 1 << 20).await.unwrap_or_default();
    let path = head.uri.path().to_owned();
    let body = String::from_utf8_lossy(&body).into_owned();
    let response = lock(state).record_request(RecordedRequest { path: path.clone(), headers: head.headers, body });
    while lock(state).held_paths.contains(&path) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let response = response.unwrap_or(MockResponse { status: 200, body: healthy_body, delay: Duration::ZERO });
    if !response.delay.is_zero() {
        tokio::time::sleep(response.delay).await;
    }
    let status = axum::http::StatusCode::from_u16(response.status).unwrap_or_default();
    (status, [(axum::http::header::CONTENT_TYPE, "application/json")], response.body)
}

fn lock(shared: &Mutex<Shared>) -> std::sync::MutexGuard<'_, Shared> {
    shared.lock().unwrap_or_else(|e| e.into_inner())
}
