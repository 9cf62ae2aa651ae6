//! End-to-end CLI tests: exit codes, output, and exchanges with a fake daemon that records the commands it receives.

mod config_tests;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use assert_cmd::Command;
use async_trait::async_trait;
use failoverd::api::serve::{ConnectionLimits, UnixSource, serve};
use failoverd::api::socket;
use failoverd::api::socket::SocketPath;
use failoverd::api::{AccessLists, Gate, Handle, routes};
use failoverd::metrics::Metrics;
use kernel::model::{IncidentId, RunId, RunResult};
use kernel::report::matrix::EvidenceView;
use kernel::report::view::{IncidentView, Page, ReadinessRequested, ReadinessView, RunView, StatusView};
use kernel::{Answer, Command as Wanted, Refusal};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

fn program() -> Command {
    let mut command = Command::cargo_bin("failoverd").expect("built");
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("FAILOVERD")) {
        command.env_remove(name);
    }
    command.env("NO_COLOR", "1").timeout(Duration::from_secs(60));
    command
}

/// Runs the binary and returns its exit code, stdout and stderr.
fn run(args: &[&str]) -> (i32, String, String) {
    let output = program().args(args).output().expect("started");
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("UTF-8");
    (output.status.code().unwrap_or(-1), text(output.stdout), text(output.stderr))
}

fn example_config() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("config/examples/minimal.toml")
}

#[test]
fn help_lists_subcommands_and_exit_codes() {
    let (code, help, _) = run(&["--help"]);
    assert_eq!(code, 0);
    for word in ["status", "approve", "failover", "failback", "--help-all", "Exit codes:", "4  the daemon cannot"] {
        assert!(help.contains(word), "{word} is not in\n{help}");
    }
    let (_, all, _) = run(&["--help-all"]);
    for word in ["backtest", "completions"] {
        assert!(all.contains(word) && !help.contains(word), "{word}");
    }
    assert_eq!(run(&["explode"]).0, 2, "an unknown verb");
    assert_eq!(run(&[]).0, 2, "no verb");
    assert!(run(&["completions", "bash"]).1.contains("_failoverd"));
}

#[test]
fn check_exit_code_reflects_validity() {
    let good = example_config();
    let good = good.to_str().expect("UTF-8");
    let (code, out, err) = run(&["check", "--no-inspect", "--config", good]);
    assert_eq!(code, 0, "{out}{err}");
    assert!(out.contains("The configuration is good") && out.contains("regional-outage"), "{out}");

    let dir = tempfile::tempdir().expect("a directory");
    let bad = dir.path().join("failoverd.toml");
    let text = std::fs::read_to_string(good).expect("there").replace("rto = \"15m\"", "rto = \"1m\"");
    std::fs::write(&bad, text).expect("written");
    let bad = bad.to_str().expect("UTF-8");
    let (code, out, _) = run(&["check", "--no-inspect", "-c", bad]);
    assert_eq!(code, 2, "{out}");
    assert!(out.contains("the RTO of 1 min cannot be met"), "{out}");
    let (code, out, _) = run(&["check", "--no-inspect", "--json", "-c", bad]);
    let report: serde_json::Value = serde_json::from_str(&out).expect("JSON");
    assert_eq!((code, &report["ok"]), (2, &serde_json::json!(false)));
    assert_eq!(report["faults"][0]["code"], "rto_out_of_reach");

    assert_eq!(run(&["check", "-c", "/nonexistent/failoverd.toml"]).0, 2);
    // A terminal with 80 columns gets the narrow table.
    let line = "stty cols 80 rows 24; \"$BINARY\" check --no-inspect -c config/examples/first.toml 2>/dev/null";
    let mut terminal = std::process::Command::new("script");
    terminal.args(["-qec", line, "/dev/null"]).env("NO_COLOR", "1").env("BINARY", env!("CARGO_BIN_EXE_failoverd"));
    let first = String::from_utf8_lossy(&terminal.output().expect("script").stdout).replace('\r', "");
    let table = first.split_once("\n\n").expect("a table").1.trim_end();
    assert!(table.contains("DECIDE"), "{table}");
    assert_eq!(run(&["run", "-c", "/nonexistent/failoverd.toml"]).0, 2);
    assert_eq!(run(&["plan", "-c", bad]).0, 2);
}

/// `check` finds probes and steps that cannot be built, before an outage needs them.
#[test]
fn check_builds_what_a_run_builds() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("failoverd.toml");
    let text = "[probes.api]\nhttp = { url = \"http://127.0.0.1:1\", matches = \"(a{100}){1000}\" }\n\
        [plans.switch.steps.route]\nroute53.upsert_alias = { zone = \"Z1\", name = \"a.example\", target = \"\", target_zone = \"Z2\" }\n";
    std::fs::write(&file, text).expect("written");
    let (code, out, err) = run(&["check", "--json", "-c", file.to_str().expect("UTF-8")]);
    assert_eq!(code, 2, "{out}{err}");
    let report: serde_json::Value = serde_json::from_str(&out).expect("JSON");
    let errors: Vec<String> = report["faults"]
        .as_array()
        .expect("faults")
        .iter()
        .filter(|diagnostic| diagnostic["level"] == "error")
        .map(|diagnostic| format!("{} {}", diagnostic["code"].as_str().unwrap_or_default(), diagnostic["line"]))
        .collect();
    assert_eq!(errors, ["cannot_be_built 1", "cannot_be_built 3"], "{out}");
}

#[test]
fn check_prints_budgets_as_json() {
    let good = example_config();
    let (code, out, _) = run(&["check", "--no-inspect", "--json", "-c", good.to_str().expect("UTF-8")]);
    let report: serde_json::Value = serde_json::from_str(&out).expect("JSON");
    assert_eq!((code, &report["ok"]), (0, &serde_json::json!(true)));
    let first = &report["scenarios"][0];
    assert_eq!(first["scenario"], "regional-outage");
    assert!(first["detection"].is_string() && first["plan"]["slack"].is_string(), "{first}");
}

#[test]
fn probes_lists_kinds_parameters_and_causes() {
    let (code, out, err) = run(&["probes"]);
    assert_eq!(code, 0, "{out}{err}");
    for kind in ["http ", "postgres ", "tls ", "grpc ", "icmp ", "exec ", "http_sequence "] {
        assert!(out.lines().any(|line| line.trim_start().starts_with(kind)), "{kind} is not in\n{out}");
    }
    let (code, out, err) = run(&["probes", "tls"]);
    assert_eq!(code, 0, "{out}{err}");
    for word in ["days_left", "required", "certificate_expiring", "degraded", "stalled", "never means down"] {
        assert!(out.contains(word), "{word} is not in\n{out}");
    }
    let (code, out, _) = run(&["probes", "--json", "exec"]);
    let page: serde_json::Value = serde_json::from_str(&out).expect("JSON");
    assert_eq!((code, &page["name"]), (0, &serde_json::json!("exec")));
    let row = |cause: &str| {
        let causes = page["causes"].as_array().expect("causes");
        causes.iter().find(|row| row["cause"] == cause).map(|row| row["means"].clone())
    };
    assert_eq!(row("plugin_warning"), Some("degraded".into()));
    assert_eq!(row("plugin_unknown"), Some("unknown".into()));
    let (_, out, _) = run(&["probes", "--json"]);
    let pages: serde_json::Value = serde_json::from_str(&out).expect("JSON");
    assert!(pages.as_array().is_some_and(|pages| pages.len() >= 10), "{out}");
    let (code, _, err) = run(&["probes", "htp"]);
    assert_eq!(code, 1, "{err}");
    assert!(err.contains("did you mean `http`?"), "{err}");
}

#[test]
fn schema_prints_json_schema() {
    let (code, out, _) = run(&["schema"]);
    let schema: serde_json::Value = serde_json::from_str(&out).expect("JSON");
    assert_eq!(code, 0);
    assert!(schema["properties"]["scenarios"].is_object());
}

#[test]
fn missing_daemon_error_suggests_remedy() {
    let dir = tempfile::tempdir().expect("a directory");
    let socket = dir.path().join("none.sock");
    let socket = socket.to_str().expect("UTF-8");
    for args in [&["status"][..], &["abort"], &["watch"], &["approve"], &["explain"], &["failover", "x", "--yes"]] {
        let (code, out, err) = run(&[args, &["--socket", socket]].concat());
        assert_eq!(code, 4, "{args:?}: {out}{err}");
        assert!(err.contains("Is it running?") && err.contains(socket), "{err}");
        assert!(out.is_empty(), "{out}");
    }
    let (code, _, err) = run(&["status", "--json", "--socket", socket]);
    let error: serde_json::Value = serde_json::from_str(&err).expect("JSON");
    assert_eq!((code, &error["code"]), (4, &serde_json::json!("not_running")));
    // A stale socket left by a killed process.
    drop(std::os::unix::net::UnixListener::bind(socket).expect("free"));
    let (code, _, err) = run(&["status", "--socket", socket]);
    assert!(code == 4 && err.contains("has exited"), "{err}");
}

/// The default socket may be that of production. So these orders name nothing that a daemon has.
#[test]
fn order_with_a_missing_file_reaches_no_daemon() {
    let dir = tempfile::tempdir().unwrap();
    let (missing, socket) = (dir.path().join("stagign.toml"), dir.path().join("none.sock"));
    for file in [missing.as_path(), dir.path()].map(|file| file.to_str().unwrap()) {
        for order in [
            &["switchover", "no-such-service", "--yes"][..],
            &["deny", "no-such-service"],
            &["hand-over", "no-such-member"],
        ] {
            let (code, _, error) = run(&[order, &["--config", file]].concat());
            assert!(code == 2 && error.contains("nothing was done"), "{order:?}: {code}, {error}");
        }
        let (_, _, error) = run(&["abort", "--config", file, "--socket", socket.to_str().unwrap()]);
        assert!(error.contains("no failoverd answers"), "{error}");
    }
}

#[test]
fn broken_pipe_is_not_an_error() {
    let program = assert_cmd::cargo::cargo_bin("failoverd");
    let line = format!("{} schema | head -n 1; exit ${{PIPESTATUS[0]}}", program.display());
    let output = std::process::Command::new("bash").args(["-c", &line]).output().expect("bash");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && errors.is_empty(), "{:?} {errors}", output.status);
}

struct FakeHandle {
    views: watch::Sender<Arc<StatusView>>,
    incident: Mutex<IncidentView>,
    run: Mutex<RunView>,
    commands: Mutex<Vec<String>>,
}

fn fixture<T: serde::de::DeserializeOwned>(text: &str) -> T {
    serde_json::from_str(text).expect("cargo test --lib write_fixtures -- --ignored")
}

fn quiet_status() -> StatusView {
    fixture(include_str!("quiet.json"))
}

fn outage_status() -> StatusView {
    fixture(include_str!("outage.json"))
}

fn failover_status() -> StatusView {
    fixture(include_str!("failing_over.json"))
}

#[async_trait]
impl Handle for FakeHandle {
    async fn status(&self) -> StatusView {
        self.views.borrow().as_ref().clone()
    }
    async fn incident(&self, id: &IncidentId) -> Option<IncidentView> {
        Some(self.incident.lock().expect("whole").clone()).filter(|incident| incident.id == *id)
    }
    async fn incidents(&self, _: Page) -> Vec<IncidentView> {
        vec![self.incident.lock().expect("whole").clone()]
    }
    async fn runs(&self, _: Page) -> Vec<RunView> {
        vec![self.run.lock().expect("whole").clone()]
    }
    async fn run(&self, id: &RunId) -> Option<RunView> {
        let run = self.run.lock().expect("whole").clone();
        (run.id == *id).then_some(run)
    }
    async fn evidence(&self) -> Option<EvidenceView> {
        None
    }

    async fn report(&self, id: &kernel::model::IncidentId) -> Result<kernel::report::incident::Report, Refusal> {
        Err(Refusal { code: "not_found".into(), message: format!("there is no incident {id}") })
    }
    async fn command(&self, by: String, _: failoverd::api::Role, command: Wanted) -> Result<Answer, Refusal> {
        let json = serde_json::to_string(&command).expect("JSON");
        self.commands.lock().expect("whole").push(json);
        match command {
            Wanted::Resume => Err(Refusal { code: "not_now".into(), message: "it is not paused".into() }),
            _ => Ok(Answer { text: format!("yes, {}", by.split(' ').next().unwrap_or_default()), run: None }),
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
    fn audit_refused(&self, _: String, _: String) {}
}

struct FakeDaemon {
    fake: Arc<FakeHandle>,
    socket: String,
    _path: SocketPath,
    _stop: tokio_util::sync::DropGuard,
    _dir: tempfile::TempDir,
}

fn start_daemon(view: StatusView) -> FakeDaemon {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("control.sock");
    let (listener, _path) = socket::bind(&path).expect("free");
    let run = fixture(include_str!("run.json"));
    let fake = Arc::new(FakeHandle {
        views: watch::Sender::new(Arc::new(view)),
        incident: Mutex::new(fixture(include_str!("incident.json"))),
        run: Mutex::new(run),
        commands: Mutex::default(),
    });
    let gate = Arc::new(Gate::for_this_process(AccessLists::default()).0);
    let router = routes::router(fake.clone(), Arc::clone(&gate), Metrics::new().expect("metrics"));
    let stop = CancellationToken::new();
    tokio::spawn(serve(UnixSource { listener, gate }, router, ConnectionLimits::default(), stop.clone()));
    FakeDaemon { fake, socket: path.to_string_lossy().into_owned(), _path, _stop: stop.drop_guard(), _dir: dir }
}

impl FakeDaemon {
    async fn run(&self, args: &[&str]) -> (i32, String, String) {
        let args: Vec<String> =
            args.iter().chain(&["--socket", self.socket.as_str()]).map(|&arg| arg.to_owned()).collect();
        let running = move || run(&args.iter().map(String::as_str).collect::<Vec<_>>());
        tokio::task::spawn_blocking(running).await.expect("ended")
    }

    fn take_commands(&self) -> Vec<String> {
        std::mem::take(&mut self.fake.commands.lock().expect("whole"))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn read_subcommands_support_text_and_json() {
    let daemon = start_daemon(failover_status());
    for (args, word) in [
        (&["status"][..], "RUN-20260730-001"),
        (&["explain", "regional-outage"], "✗ approval"),
        (&["incidents"], "INC-20260730-001"),
        (&["incidents", "INC-20260730-001"], "Timeline"),
        (&["runs"], "regional-failover"),
        (&["runs", "RUN-20260730-001"], "promote is stopped and needs you"),
    ] {
        let (code, out, err) = daemon.run(args).await;
        assert_eq!(code, 0, "{args:?}: {err}");
        assert!(out.contains(word) && !out.contains('\x1b'), "{args:?}: {out}");
        let (code, out, _) = daemon.run(&[args, &["--json"]].concat()).await;
        assert_eq!(code, 0);
        assert!(serde_json::from_str::<serde_json::Value>(&out).is_ok(), "{args:?}: {out}");
    }
    let (_, out, _) = daemon.run(&["status", "--json"]).await;
    assert_eq!(serde_json::from_str::<StatusView>(&out).expect("a view"), failover_status());
    let (code, _, err) = daemon.run(&["incidents", "INC-20260730-002"]).await;
    assert!(code == 1 && err.contains("did you mean `INC-20260730-001`?"), "{err}");
    assert_eq!(daemon.run(&["runs", "RUN-9"]).await.0, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn subcommands_send_expected_commands() {
    let daemon = start_daemon(outage_status());
    for (args, command) in [
        (&["pause"][..], r#"{"command":"pause"}"#),
        (&["mode", "alert-only"], r#"{"command":"mode","mode":"alert-only"}"#),
        (&["mode", "config"], r#"{"command":"mode","mode":null}"#),
        (&["ack"], r#"{"command":"ack","incident":"INC-20260730-001"}"#),
        (&["deny", "INC-1"], r#"{"command":"deny","incident":"INC-1"}"#),
        (&["abort"], r#"{"command":"abort","run":null}"#),
        (&["step", "skip", "route", "--run", "RUN-1"], r#"{"command":"step_skip","run":"RUN-1","step":"route"}"#),
        (&["approve", "--step", "RUN-1", "ask"], r#"{"command":"step_approve","run":"RUN-1","step":"ask"}"#),
        (
            &["failover", "regional-outage", "--yes", "--allow-data-loss", "90s"],
            r#"{"command":"failover","scenario":"regional-outage","allow_data_loss":"1m 30s"}"#,
        ),
    ] {
        let (code, out, err) = daemon.run(args).await;
        assert_eq!(code, 0, "{args:?}: {err}");
        assert!(out.starts_with("yes, "), "{out}");
        assert_eq!(daemon.take_commands(), [command]);
    }
    let (code, _, err) = daemon.run(&["resume"]).await;
    assert!(code == 3 && err.contains("it is not paused"), "{err}");
}

#[tokio::test(flavor = "multi_thread")]
async fn approve_shows_stakes_and_binds_to_plan() {
    let daemon = start_daemon(outage_status());
    // Without a terminal there is no prompt, and nothing is approved without `--yes`.
    let (code, _, err) = daemon.run(&["approve"]).await;
    assert!(code == 2 && err.contains("add --yes"), "{err}");
    assert!(daemon.take_commands().is_empty(), "it was approved");
    let (code, out, err) = daemon.run(&["approve", "--yes"]).await;
    assert_eq!(code, 0, "{err}");
    assert!(out.starts_with("yes, "), "{out}");
    for word in ["plan 0123456789ab", "1.2 s (48 kB, 12 transactions) predicted", "RTO", "cool-down"] {
        assert!(err.contains(word), "{word} is not in\n{err}");
    }
    let commands = daemon.take_commands();
    assert!(commands[0].contains(r#""plan_hash":"0123456789abcdef0123""#), "{commands:?}");
}

/// Without a pending request (the loss is too high, or it was denied), the approval is bound to the plan that is shown.
#[tokio::test(flavor = "multi_thread")]
async fn unrequested_approval_binds_to_plan() {
    let mut view = outage_status();
    view.scenarios[0].plan_hash = Some("feedfeedfeed0123".into());
    let daemon = start_daemon(view);
    daemon.fake.incident.lock().expect("whole").approval = None;
    let name = daemon.fake.incident.lock().expect("whole").id.to_string();
    let (code, _, err) = daemon.run(&["approve", &name]).await;
    assert_eq!(code, 0, "{err}");
    let commands = daemon.take_commands();
    assert!(commands[0].contains(r#""plan_hash":"feedfeedfeed0123""#), "{commands:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn failover_without_terminal_requires_yes() {
    let daemon = start_daemon(quiet_status());
    let (code, _, err) = daemon.run(&["failover", "regional-outage"]).await;
    assert!(code == 2 && err.contains("--yes"), "{err}");
    assert!(err.contains("condition is not met now"), "{err}");
    let (code, _, err) = daemon.run(&["failover", "regional-outge", "--yes"]).await;
    assert!(code == 1 && err.contains("did you mean `regional-outage`?"), "{err}");
    assert!(daemon.take_commands().is_empty(), "nothing was asked for");
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_follows_a_run_to_its_end() {
    let daemon = start_daemon(failover_status());
    let fake = daemon.fake.clone();
    let ending = async move {
        while fake.views.receiver_count() == 0 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        // Wait until the first view is shown, because the watcher must see the run before it ends.
        tokio::time::sleep(Duration::from_millis(500)).await;
        let mut run = fake.run.lock().expect("whole").clone();
        run.result = Some(RunResult::Aborted);
        run.ended = Some(run.started + Duration::from_secs(60));
        *fake.run.lock().expect("whole") = run;
        fake.views.send_replace(Arc::new(quiet_status()));
    };
    let ((code, out, err), ()) = tokio::join!(daemon.run(&["watch", "--until-run-ends"]), ending);
    assert_eq!(code, 1, "aborted: {out}{err}");
    for word in ["step promote STOPPED", "run RUN-20260730-001 ended", "ABORTED", "time      detect"] {
        assert!(out.contains(word), "{word} is not in\n{out}");
    }
    // Waiting for the next run when none is active is tested on a real daemon in `operations/incidents/watch.rs`.
}
