//! Tests of the API over a real Unix socket, with a fake daemon that records its calls.

use std::assert_matches;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixStream};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::auth::peer::{AccessLists, Gate};
use super::handle::Handle;
use super::health::{self, Health, Heartbeat};
use super::routes;
use super::serve::{ConnectionLimits, TcpSource, UnixSource, serve};
use super::{Client, ClientError, sample, socket};
use crate::metrics::Metrics;
use kernel::model::{CauseKind, ProbeObservation, RunId};
use kernel::report::matrix::EvidenceView;
use kernel::report::view::{IncidentView, Page, ReadinessRequested, ReadinessView, RunView, StatusView};
use kernel::{Answer, Command, Refusal};

struct FakeDaemon {
    views: watch::Sender<Arc<StatusView>>,
    calls: Mutex<Vec<String>>,
    stuck: AtomicBool,
}

#[async_trait]
impl Handle for FakeDaemon {
    async fn status(&self) -> StatusView {
        if self.stuck.load(Ordering::Relaxed) {
            std::future::pending::<()>().await;
        }
        self.views.borrow().as_ref().clone()
    }
    async fn incidents(&self, _: Page) -> Vec<IncidentView> {
        vec![sample::incident()]
    }
    async fn incident(&self, id: &kernel::model::IncidentId) -> Option<IncidentView> {
        (*id == sample::incident().id).then(sample::incident)
    }
    async fn runs(&self, _: Page) -> Vec<RunView> {
        vec![sample::run()]
    }
    async fn run(&self, id: &RunId) -> Option<RunView> {
        (*id == sample::run().id).then(sample::run)
    }
    async fn evidence(&self) -> Option<EvidenceView> {
        None
    }

    async fn report(&self, id: &kernel::model::IncidentId) -> Result<kernel::report::incident::Report, Refusal> {
        Err(Refusal { code: "not_found".into(), message: format!("there is no incident {id}") })
    }
    async fn event_reports(
        &self,
        id: &kernel::model::IncidentId,
        _: Page,
    ) -> Result<Vec<kernel::report::incident::Report>, Refusal> {
        self.report(id).await.map(|report| vec![report])
    }
    async fn command(&self, by: String, _: super::Role, command: Command) -> Result<Answer, Refusal> {
        self.calls.lock().expect("whole").push(format!("{by}: {}", command.name()));
        match command {
            Command::Pause => Ok(Answer { text: "paused".into(), run: None }),
            Command::Ack { .. } => Err(Refusal { code: "not_found".into(), message: "no such incident".into() }),
            _ => Err(Refusal { code: "guard".into(), message: "the cool-down is not over".into() }),
        }
    }
    async fn readiness(&self) -> ReadinessView {
        ReadinessView::default()
    }
    async fn look_at_readiness(&self) -> ReadinessRequested {
        ReadinessRequested { round: 1 }
    }
    fn watch(&self) -> watch::Receiver<Arc<StatusView>> {
        self.views.subscribe()
    }
    fn audit_refused(&self, by: String, what: String) {
        self.calls.lock().expect("whole").push(format!("REFUSED {by}: {what}"));
    }
}

struct TestServer {
    fake: Arc<FakeDaemon>,
    path: PathBuf,
    stop: CancellationToken,
    server: tokio::task::JoinHandle<()>,
    dir: tempfile::TempDir,
    _socket_guard: socket::SocketPath,
}

fn start(lists: AccessLists, limits: ConnectionLimits) -> TestServer {
    let dir = tempfile::tempdir().expect("a directory");
    // `tempfile` excludes other users, but these tests connect as another user.
    std::fs::set_permissions(dir.path(), std::fs::Permissions::from_mode(0o755)).expect("opened up");
    let path = dir.path().join("control.sock");
    let (listener, _socket_guard) = socket::bind(&path).expect("free");
    let fake = Arc::new(FakeDaemon {
        views: watch::Sender::new(Arc::new(sample::healthy())),
        calls: Mutex::default(),
        stuck: AtomicBool::new(false),
    });
    let (gate, _) = Gate::for_this_process(lists);
    let gate = Arc::new(gate);
    let router = routes::router(fake.clone(), Arc::clone(&gate), Metrics::new().expect("metrics"));
    let stop = CancellationToken::new();
    let server = tokio::spawn(serve(UnixSource { listener, gate }, router, limits, stop.clone()));
    TestServer { fake, path, stop, server, dir, _socket_guard }
}

/// Sends a raw request and returns the whole response as text.
async fn send_raw(path: &std::path::Path, request: &str) -> String {
    let mut stream = UnixStream::connect(path).await.expect("connected");
    // The server may respond and close before it has read the whole request.
    let _write_result = stream.write_all(request.as_bytes()).await;
    let mut response = Vec::new();
    let _reset = stream.read_to_end(&mut response).await;
    String::from_utf8_lossy(&response).into_owned()
}

fn get_request(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n")
}

#[tokio::test]
async fn client_reads_views_and_sends_commands() {
    let fixture = start(AccessLists::default(), ConnectionLimits::default());
    let client = Client::new(&fixture.path).expect("a client");
    assert_eq!(client.status().await.expect("status"), sample::healthy());
    assert_eq!(client.incidents().await.expect("incidents"), [sample::incident()]);
    assert_eq!(client.runs().await.expect("runs"), [sample::run()]);
    assert_eq!(client.run(&sample::run().id).await.expect("run"), sample::run());
    assert_eq!(client.explain(Some(&"regional-outage".into())).await.expect("explain").len(), 1);
    assert_eq!(client.command(&Command::Pause).await.expect("paused").text, "paused");
    for (result, code) in [
        (client.run(&"../status".into()).await.map(drop), "not_found"),
        (client.explain(Some(&"nope & co".into())).await.map(drop), "not_found"),
        (client.command(&Command::Ack { incident: "x".into() }).await.map(drop), "not_found"),
        (client.command(&Command::Resume).await.map(drop), "guard"),
    ] {
        assert_matches!(&result, Err(ClientError::Refused(refusal)) if refusal.code == code);
    }
    let calls = fixture.fake.calls.lock().expect("whole").clone();
    assert_eq!(calls.len(), 3);
    assert!(calls[0].contains("(uid ") && calls[0].ends_with(": pause"), "{calls:?}");
}

#[tokio::test]
async fn stuck_daemon_serves_last_status() {
    let fixture = start(AccessLists::default(), ConnectionLimits::default());
    fixture.fake.stuck.store(true, Ordering::Relaxed);
    let client = Client::new(&fixture.path).expect("a client");
    assert_eq!(client.status().await.expect("the last one"), sample::healthy());
}

#[tokio::test]
async fn errors_are_json_with_matching_status() {
    let fixture = start(AccessLists::default(), ConnectionLimits::default());
    let post = |body: &str| {
        format!(
            "POST /v1/command HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        )
    };
    for (request, status, code) in [
        (get_request("/v1/nothing"), "404", "no_route"),
        (get_request("/v1/command"), "405", "wrong_method"),
        (post("{}"), "400", "bad_request"),
        (post("not json"), "400", "bad_request"),
        (post(r#"{"command":"explode"}"#), "400", "bad_request"),
        (post(r#"{"command":"resume"}"#), "409", "guard"),
        (post(&"x".repeat(routes::MAX_BODY_BYTES + 1)), "413", "too_large"),
    ] {
        let response = send_raw(&fixture.path, &request).await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{response}");
        assert!(response.contains(&format!("\"code\":\"{code}\"")), "{response}");
    }
}

/// The routes listed in the manual are exactly the routes served.
#[tokio::test]
async fn every_route_is_documented_and_served() {
    let fixture = start(AccessLists::default(), ConnectionLimits::default());
    for super::openapi::Route { method, path, about, .. } in
        super::openapi::ROUTES.iter().filter(|route| !["/v1/watch", "/v1/events"].contains(&route.path))
    {
        let path = path.replace("{id}", "x");
        let request = format!("{method} {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: 0\r\n\r\n");
        let response = send_raw(&fixture.path, &request).await;
        assert!(!response.contains("\"no_route\"") && !response.contains("\"wrong_method\""), "{path}: {response}");
        assert!(response.starts_with("HTTP/1.1 ") && !about.is_empty(), "{path}: {response}");
    }
    let routed = include_str!("routes.rs").lines().filter_map(|line| line.trim().strip_prefix(".route(\""));
    for path in routed.filter_map(|line| line.split('"').next()) {
        assert!(super::openapi::ROUTES.iter().any(|route| route.path == path), "{path} is not in ROUTES");
    }
}

#[tokio::test]
async fn watch_streams_changes_until_shutdown() {
    let fixture = start(AccessLists::default(), ConnectionLimits::default());
    let client = Client::new(&fixture.path).expect("a client");
    let mut views = Box::pin(client.watch().await.expect("a stream"));
    assert_eq!(views.next().await.expect("first").expect("good"), sample::healthy());
    fixture.fake.views.send_replace(Arc::new(sample::failing_over()));
    assert_eq!(views.next().await.expect("second").expect("good"), sample::failing_over());
    fixture.stop.cancel();
    let end = tokio::time::timeout(Duration::from_secs(10), async { while let Some(Ok(_)) = views.next().await {} });
    assert!(end.await.is_ok(), "the stream ends with the daemon");
    fixture.server.await.expect("ended");
}

#[tokio::test]
async fn slow_request_head_times_out() {
    let limits = ConnectionLimits { head: Duration::from_millis(200), ..ConnectionLimits::default() };
    let fixture = start(AccessLists::default(), limits);
    let mut idle = UnixStream::connect(&fixture.path).await.expect("connected");
    idle.write_all(b"GET /v1/status HTTP/1.1\r\n").await.expect("written");
    let mut response = Vec::new();
    let closed = tokio::time::timeout(Duration::from_secs(5), idle.read_to_end(&mut response)).await;
    assert!(closed.is_ok(), "a half head is cut");
    // A connection that never sends anything is closed too.
    let mut silent = UnixStream::connect(&fixture.path).await.expect("connected");
    let closed = tokio::time::timeout(Duration::from_secs(5), silent.read_to_end(&mut response)).await;
    assert!(closed.is_ok(), "silence is cut");
}

/// A connection over the limit is closed immediately, and a released slot is reused.
#[tokio::test]
async fn connections_over_the_limit_are_closed() {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let router = axum::Router::new().fallback(|| async { "here" });
    let limits = ConnectionLimits { connections: 2, per_caller: 2, ..ConnectionLimits::default() };
    let stop = CancellationToken::new();
    tokio::spawn(serve(TcpSource(listener), router, limits, stop.clone()));
    let is_served = async |stream: &mut TcpStream| {
        let mut response = vec![0; 1024];
        let sent = stream.write_all(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n").await;
        let read = tokio::time::timeout(Duration::from_secs(5), stream.read(&mut response)).await.expect("in time");
        sent.is_ok() && read.is_ok_and(|read| String::from_utf8_lossy(&response[..read]).contains("200 OK"))
    };
    let mut first = TcpStream::connect(address).await.expect("connected");
    let mut second = TcpStream::connect(address).await.expect("connected");
    assert!(is_served(&mut first).await && is_served(&mut second).await);
    let mut third = TcpStream::connect(address).await.expect("connected");
    assert!(!is_served(&mut third).await, "a third is let in");
    drop(first);
    let reconnect = async {
        while !is_served(&mut TcpStream::connect(address).await.expect("connected")).await {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(5), reconnect).await.expect("the place is taken again");
    stop.cancel();
}

/// Runs `curl` as a user that is in no access list.
async fn curl_as_unlisted_user(fixture: &TestServer, args: &[&str]) -> String {
    let mut command = tokio::process::Command::new("setpriv");
    command.args(["--reuid=64321", "--regid=64321", "--clear-groups", "curl", "-s", "--unix-socket"]);
    command.arg(&fixture.path).args(args);
    let output = command.output().await.expect("setpriv and curl can be run (tests/fleet/install.sh installs them)");
    assert!(output.status.code() != Some(127), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(rustix::process::geteuid().is_root(), "only root can become somebody else: run the tests as root");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[tokio::test]
#[ignore = "needs root: make test-long"]
async fn unlisted_user_is_denied_and_audited() {
    let fixture = start(AccessLists::default(), ConnectionLimits::default());
    let response = curl_as_unlisted_user(&fixture, &["http://x/v1/status"]).await;
    assert!(response.contains("\"code\":\"role\"") && response.contains("`viewers`"), "{response}");
    let calls = fixture.fake.calls.lock().expect("whole").clone();
    assert_eq!(calls, ["REFUSED uid 64321: GET /v1/status"]);
    drop(fixture.dir);
}

#[tokio::test]
#[ignore = "needs root: make test-long"]
async fn viewer_can_read_but_not_command() {
    let fixture =
        start(AccessLists { viewers: vec!["64321".into()], ..AccessLists::default() }, ConnectionLimits::default());
    let response = curl_as_unlisted_user(&fixture, &["http://x/v1/status"]).await;
    assert!(response.contains("\"name\":\"shop\""), "{response}");
    let pause = ["-d", r#"{"command":"pause"}"#, "-w", " %{http_code}", "http://x/v1/command"];
    let response = curl_as_unlisted_user(&fixture, &pause).await;
    assert!(response.contains("`operators`") && response.ends_with(" 403"), "{response}");
    let calls = fixture.fake.calls.lock().expect("whole").clone();
    assert_eq!(calls, [r#"REFUSED uid 64321: {"command":"pause"}"#]);
}

#[tokio::test]
async fn client_reports_daemon_not_running() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("none.sock");
    let error = Client::new(&path).expect("a client").status().await.expect_err("nobody");
    assert_matches!(error, ClientError::NotRunning { .. }, "{error}");
    drop(std::os::unix::net::UnixListener::bind(&path).expect("free"));
    let error = Client::new(&path).expect("a client").status().await.expect_err("dead");
    assert_matches!(&error, ClientError::NotRunning { why: reason, .. } if reason.contains("exited"), "{error}");
    let closed = TcpListener::bind("127.0.0.1:0").await.expect("a port").local_addr().expect("bound");
    let http = reqwest::Client::builder().no_proxy().tls_certs_only([]).build().expect("a client");
    let remote = Client::remote(&format!("https://{closed}").parse().expect("a URL"), http);
    let error = remote.status().await.expect_err("nobody listens");
    assert!(error.to_string().contains("that --remote is its `console.url`"), "{error}");
}

struct ScrapeResponse {
    status: u16,
    text: String,
}

async fn scrape(address: std::net::SocketAddr, path: &str) -> ScrapeResponse {
    let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).build().expect("a client");
    let response = client.get(format!("http://{address}{path}")).send().await.expect("an answer");
    ScrapeResponse { status: response.status().as_u16(), text: response.text().await.expect("text") }
}

#[tokio::test]
async fn health_endpoints_report_liveness_and_readiness() {
    let (views, status) = watch::channel(Arc::new(sample::healthy()));
    let heartbeat = Heartbeat::new();
    let health = Health {
        pulse: heartbeat.clone(),
        stuck_after: Duration::from_secs(3),
        status,
        metrics: Metrics::new().expect("metrics"),
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound");
    let stop = CancellationToken::new();
    tokio::spawn(serve(TcpSource(listener), health::router(health), ConnectionLimits::default(), stop.clone()));

    heartbeat.beat();
    assert_eq!(scrape(address, "/healthz").await.status, 200);
    let ready = scrape(address, "/readyz").await;
    assert!(ready.status == 503 && ready.text.contains("state store is not open"), "{}", ready.text);
    heartbeat.set_state_open(true);
    heartbeat.beat();
    assert_eq!(scrape(address, "/readyz").await.status, 200);
    let mut in_doubt = sample::healthy();
    in_doubt.in_doubt = Some("the disk is full".into());
    in_doubt.probes[0].last_seen = None;
    views.send_replace(Arc::new(in_doubt));
    let ready = scrape(address, "/readyz").await;
    assert!(ready.text.contains("the disk is full") && ready.text.contains("not observed yet: api"), "{}", ready.text);
    while heartbeat.age() <= Duration::from_secs(3) {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(scrape(address, "/healthz").await.status, 503);

    let metrics = scrape(address, "/metrics").await.text;
    assert!(metrics.contains("failoverd_in_doubt 1") && metrics.contains("process_start_time_seconds"), "{metrics}");
    let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).build().expect("a client");
    let post_response = client.post(format!("http://{address}/metrics")).send().await.expect("an answer");
    assert_eq!(post_response.status().as_u16(), 405);
    stop.cancel();
}

/// Returns metrics with one sample recorded for each kind of event.
fn populated_metrics() -> Metrics {
    let metrics = Metrics::new().expect("metrics");
    metrics.record_attempt(&"api".into(), &ProbeObservation::down(CauseKind::Timeout, ""), Duration::from_secs(1));
    metrics.run_ended(&"regional-outage".into(), kernel::model::RunResult::Done);
    metrics.step_ended("rds.promote_read_replica", "done", Duration::from_secs(100));
    metrics.journal_append(Duration::from_millis(2));
    metrics.loop_stalled();
    metrics.notification("critical", "delivered");
    metrics.notifications_undelivered("sms", 2);
    metrics.command("pause", "done");
    metrics.config_reload(true);
    metrics
}

#[test]
fn gauges_follow_the_view_and_drop_stale_series() {
    let metrics = populated_metrics();
    let render = |view: &StatusView| String::from_utf8(metrics.render(view).expect("rendered")).expect("text");
    let rendered = render(&sample::failing_over());
    for line in [
        r#"failoverd_probe_health{health="down",probe="api",region="us-east-1"} 1"#,
        r#"failoverd_probe_health{health="up",probe="api",region="us-east-1"} 0"#,
        r#"failoverd_replication_lag_seconds{probe="standby"} 1.2"#,
        r#"failoverd_scenario_condition{scenario="regional-outage",truth="true"} 1"#,
        r#"failoverd_decision{decision="ask_approval",reason="",scenario="regional-outage"} 1"#,
        r#"failoverd_mode{mode="approve"} 1"#,
        r#"failoverd_probe_failures_total{cause="timeout",probe="api"} 1"#,
        "failoverd_run_active 1",
        "failoverd_run_parked 1",
        "failoverd_epoch 4",
    ] {
        assert!(rendered.lines().any(|actual| actual == line), "{line} is not in\n{rendered}");
    }
    let mut fewer = sample::healthy();
    fewer.probes.remove(0);
    let rendered = render(&fewer);
    assert!(!rendered.contains(r#"failoverd_probe_health{health="down",probe="api""#), "{rendered}");
    assert!(
        rendered.contains(r#"failoverd_decision{decision="none",reason="",scenario="regional-outage"} 1"#),
        "{rendered}"
    );
    assert!(!rendered.contains("failoverd_decide_by_timestamp_seconds{"), "{rendered}");
}

#[test]
#[ignore = "needs Prometheus: make test-long"]
fn metrics_pass_promtool_check() {
    use std::io::Write as _;
    use std::process::{Command as Process, Stdio};
    let mut promtool = Process::new("promtool")
        .args(["check", "metrics"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("promtool can be run (Debian: prometheus; tests/fleet/install.sh installs it)");
    let text = populated_metrics().render(&sample::failing_over()).expect("rendered");
    promtool.stdin.take().expect("piped").write_all(&text).expect("written");
    let output = promtool.wait_with_output().expect("ended");
    let messages = format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success() && messages.trim().is_empty(), "{messages}");
}

#[tokio::test]
async fn client_repeats_a_request_that_was_rate_limited() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let is_limited = Arc::new(AtomicBool::new(true));
    let respond = move || {
        let is_limited = is_limited.swap(false, Ordering::Relaxed);
        let status = if is_limited { reqwest::StatusCode::TOO_MANY_REQUESTS } else { reqwest::StatusCode::OK };
        std::future::ready((status, r#"{"text": "paused"}"#))
    };
    let (stop, router) = (CancellationToken::new(), axum::Router::new().fallback(respond));
    tokio::spawn(serve(TcpSource(listener), router, ConnectionLimits::default(), stop.clone()));
    let http = reqwest::Client::builder().no_proxy().tls_certs_only([]).build().expect("a client");
    let answer = Client::remote(&url.parse().expect("a URL"), http).command(&Command::Pause).await;
    assert_eq!(answer.expect("the second attempt succeeds").text, "paused");
    stop.cancel();
}
