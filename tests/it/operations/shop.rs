//! A test fixture: a shop of in-process applications, and the configuration of a daemon that monitors it.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use failoverd::api::client::Client;
use failoverd::store::read_journal;
use kernel::model::{Decision, Health, JournalEntry, JournalRecord};
use kernel::report::view::{IncidentView, RunView, StatusView, StepStateView};
use serde_json::Value;
use tempfile::TempDir;

use fleet::process::{Failoverd, ProcessOutput, RunningProcess};
use fleet::servers::http_app::{LocalApp, MockResponse};
use fleet::{canary, eventually, port, scratch_dir};

/// The binary under test.
pub const BINARY: &str = env!("CARGO_BIN_EXE_failoverd");
/// The timeout for events that normally take milliseconds; generous for busy machines.
pub const SOON: Duration = Duration::from_secs(30);

/// Two steps up to the point of no return, then a verification. `HOOKS` is replaced with the actions' target.
pub const PLAN: &str = r#"
[plans.failover]
point_of_no_return = "switch"
[plans.failover.steps.prepare]
http.request = { url = "HOOKS/prepare", idempotent = true }
estimate = "100ms"
[plans.failover.steps.switch]
after = ["prepare"]
http.request = { url = "HOOKS/switch", effect = "route", idempotent = true }
estimate = "100ms"
[plans.failover.steps.verify]
after = ["switch"]
verify.probe = { probe = "backup" }
estimate = "100ms"
"#;

/// The variable parts of a shop's configuration.
#[derive(Clone, Copy)]
pub struct ShopOptions<'a> {
    pub mode: &'a str,
    /// Extra lines for `[daemon]`.
    pub daemon: &'a str,
    /// Extra lines for the scenario.
    pub scenario: &'a str,
    /// The plan `failover`.
    pub plan: &'a str,
    /// Extra tables.
    pub extra_config: &'a str,
}

impl Default for ShopOptions<'_> {
    fn default() -> Self {
        Self { mode: "auto", daemon: "", scenario: "", plan: PLAN, extra_config: "" }
    }
}

/// The applications, and the daemon's files.
pub struct Shop {
    /// The monitored primary.
    pub api: LocalApp,
    /// The failover target.
    pub backup: LocalApp,
    /// The server that the actions call.
    pub hooks: LocalApp,
    /// The receiver of webhook notices.
    pub chat: LocalApp,
    metrics: u16,
    env: Vec<(String, String)>,
    dir: TempDir,
}

impl Shop {
    /// Starts the applications, and writes the configuration.
    pub async fn open(options: ShopOptions<'_>) -> Result<Self> {
        let shop = Self {
            api: LocalApp::start("api").await?,
            backup: LocalApp::start("backup").await?,
            hooks: LocalApp::start("hooks").await?,
            chat: LocalApp::start("chat").await?,
            metrics: port()?,
            env: Vec::new(),
            dir: scratch_dir("shop")?,
        };
        std::fs::create_dir(shop.dir().join("state"))?;
        shop.configure(options)?;
        Ok(shop)
    }

    /// Rewrites the configuration file.
    pub fn configure(&self, options: ShopOptions<'_>) -> Result<()> {
        let dir = self.dir().display();
        let text = format!(
            r#"[daemon]
name = "shop"
mode = "{mode}"
state = "sqlite:{dir}/state/state.db"
socket = "{dir}/failoverd.sock"
{daemon}
[metrics]
listen = "127.0.0.1:{metrics}"
[policy]
startup_grace = "1ms"
cool_down = "1ms"
failover_limit = 100
tilt_for = "50ms"
[defaults.probe]
interval = "100ms"
timeout = "3s"
fall = 2
rise = 1
[defaults.step]
timeout = "25s"
[probes.api]
http = {{ url = "{api}" }}
[probes.backup]
http = {{ url = "{backup}" }}
[scenarios.outage]
severity = "P0"
when = "api is down"
requires = ["backup"]
confirm_for = "100ms"
rto = "2m"
plan = "failover"
{scenario}
[notify.chat]
from = "info"
webhook = {{ url = "{chat}" }}
{plan}
{more}
"#,
            mode = options.mode,
            daemon = options.daemon,
            metrics = self.metrics,
            api = self.api.url(),
            backup = self.backup.url(),
            scenario = options.scenario,
            chat = self.chat.url_for("/notice"),
            plan = options.plan.replace("HOOKS", &self.hooks.url_for("")),
            more = options.extra_config.replace("HOOKS", &self.hooks.url_for("")),
        );
        std::fs::write(self.config(), text).context("writing the configuration")
    }

    /// Sets an environment variable for all processes started from now on.
    pub fn set_env(&mut self, name: &str, value: impl Into<String>) {
        self.env.push((name.to_owned(), value.into()));
    }

    /// Returns the directory of the daemon's files.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Returns the path of the configuration file.
    pub fn config(&self) -> PathBuf {
        self.dir().join("failoverd.toml")
    }

    /// Returns the path of the control socket.
    pub fn socket(&self) -> PathBuf {
        self.dir().join("failoverd.sock")
    }

    /// Returns the path of the state file.
    pub fn state(&self) -> PathBuf {
        self.dir().join("state/state.db")
    }

    /// Returns the `host:port` of the metrics endpoint.
    pub fn metrics(&self) -> String {
        format!("127.0.0.1:{}", self.metrics)
    }

    /// Fetches `path` from the metrics port and returns the status and body.
    pub async fn get(&self, path: &str) -> Result<(u16, String)> {
        let response = fleet::http_client().get(format!("http://{}{path}", self.metrics())).send().await?;
        let (status, text) = (response.status().as_u16(), response.text().await?);
        canary::assert_no_secret(path, text.as_bytes());
        Ok((status, text))
    }

    /// Builds the command line for a subcommand.
    pub fn command(&self, args: &[&str]) -> Failoverd {
        let command = Failoverd::new(BINARY).args(args).arg("--config").arg(self.config());
        // Disable automatic readiness checks unless a test enables them.
        command.env("FAILOVERD__READINESS__EVERY", "0s").envs(self.env.clone())
    }

    /// Starts the daemon and waits until all probes are up.
    pub async fn start(&self) -> Result<RunningProcess> {
        self.wait_until_up(self.command(&["run"]).start()?).await
    }

    /// Waits until `daemon` reports all probes up.
    pub async fn wait_until_up(&self, mut daemon: RunningProcess) -> Result<RunningProcess> {
        let client = self.client()?;
        daemon
            .wait_ready(SOON, "the daemon to see everything up", async || {
                let status = client.status().await?;
                let not_up = status.probes.iter().find(|probe| probe.health != Health::Up);
                not_up.map_or(Ok(()), |probe| Err(anyhow::anyhow!("{} is {} {}", probe.name, probe.health, probe.why)))
            })
            .await?;
        Ok(daemon)
    }

    /// Starts the daemon and waits only until it responds, for use while a probe is down.
    pub async fn start_unchecked(&self) -> Result<RunningProcess> {
        let mut daemon = self.command(&["run"]).start()?;
        let client = self.client()?;
        daemon.wait_ready(SOON, "the daemon to answer", async || Ok(client.status().await?)).await?;
        Ok(daemon)
    }

    /// Returns a client for the daemon.
    pub fn client(&self) -> Result<Client> {
        Ok(Client::new(&self.socket())?)
    }

    /// Runs a subcommand to completion.
    pub async fn run(&self, args: &[&str]) -> Result<ProcessOutput> {
        self.command(args).run(SOON).await
    }

    /// Runs a subcommand that must succeed, and returns its stdout.
    pub async fn run_ok(&self, args: &[&str]) -> Result<String> {
        let output = self.run(args).await?;
        ensure!(output.status.success(), "failoverd {args:?}: {}\n{}{}", output.status, output.stdout, output.stderr);
        Ok(output.stdout)
    }

    /// Runs a subcommand with `--json` and parses its output.
    pub async fn run_json(&self, args: &[&str]) -> Result<Value> {
        let text = self.run_ok(&[args, &["--json"]].concat()).await?;
        serde_json::from_str(&text).with_context(|| format!("failoverd {args:?} --json printed {text}"))
    }

    /// Runs a subcommand that must exit with `code`, and returns its stderr.
    pub async fn run_failing(&self, code: i32, args: &[&str]) -> Result<String> {
        let output = self.run(args).await?;
        ensure!(
            output.status.code() == Some(code),
            "failoverd {args:?}: {}, not {code}\n{}{}",
            output.status,
            output.stdout,
            output.stderr
        );
        Ok(output.stderr)
    }

    /// Makes the primary respond with 503.
    pub fn break_api(&self) {
        self.api.set(Some(MockResponse::status(503)));
    }

    /// Makes the primary healthy again.
    pub fn heal_api(&self) {
        self.api.set(None);
    }

    /// Waits until the status satisfies `predicate`.
    pub async fn wait_for_status(
        &self,
        description: &str,
        predicate: impl Fn(&StatusView) -> bool,
    ) -> Result<StatusView> {
        let client = self.client()?;
        eventually(SOON, description, async || {
            let status = client.status().await?;
            ensure!(predicate(&status), "{status:?}");
            Ok(status)
        })
        .await
    }

    /// Waits until the newest incident satisfies `predicate`.
    pub async fn wait_for_incident(
        &self,
        description: &str,
        predicate: impl Fn(&IncidentView) -> bool,
    ) -> Result<IncidentView> {
        let client = self.client()?;
        eventually(SOON, description, async || {
            let incident = client.incidents().await?.into_iter().next().context("there is no incident")?;
            ensure!(predicate(&incident), "{incident:?}");
            Ok(incident)
        })
        .await
    }

    /// Waits until the newest incident requests approval.
    pub async fn wait_for_approval_request(&self) -> Result<IncidentView> {
        self.wait_for_incident("the question", |incident| {
            matches!(incident.decision, Some(Decision::AskApproval { .. })) && incident.approval.is_some()
        })
        .await
    }

    /// Waits until the newest run satisfies `predicate`.
    pub async fn wait_for_run(&self, description: &str, predicate: impl Fn(&RunView) -> bool) -> Result<RunView> {
        let client = self.client()?;
        eventually(SOON, description, async || {
            let run = client.runs().await?.into_iter().next().context("there is no run")?;
            ensure!(predicate(&run), "{run:?}");
            Ok(run)
        })
        .await
    }

    /// Waits until the newest run has ended.
    pub async fn wait_for_run_end(&self) -> Result<RunView> {
        self.wait_for_run("the end of the run", |run| run.ended.is_some()).await
    }

    /// Waits until a step of the newest run is in `state`.
    pub async fn wait_for_step(&self, name: &str, state: StepStateView) -> Result<RunView> {
        self.wait_for_run(&format!("step {name} to be {state:?}"), |run| step_state(run, name) == Some(state)).await
    }

    /// Reads the journal.
    pub fn journal(&self) -> Result<Vec<JournalRecord>> {
        Ok(read_journal(&self.state())?)
    }

    /// Returns the journaled commands as (user, command, result).
    pub fn commands(&self) -> Result<Vec<(String, String, String)>> {
        let commands = self.journal()?.into_iter().filter_map(|record| match record.entry {
            JournalEntry::Command { by, command, result, .. } => Some((by, command, result)),
            _ => None,
        });
        Ok(commands.collect())
    }

    /// Returns the subjects of the notices received so far.
    pub fn notices(&self) -> Vec<String> {
        let bodies = self
            .chat
            .recorded_requests()
            .into_iter()
            .filter_map(|request| serde_json::from_str::<Value>(&request.body).ok());
        bodies.filter_map(|notice| notice["subject"].as_str().map(str::to_owned)).collect()
    }

    /// Waits for a notice whose subject contains `needle`.
    pub async fn wait_for_notice(&self, needle: &str) -> Result<()> {
        eventually(SOON, &format!("a notice of {needle:?}"), async || {
            let notices = self.notices();
            ensure!(notices.iter().any(|subject| subject.contains(needle)), "{notices:#?}");
            Ok(())
        })
        .await
    }
}

impl Drop for Shop {
    fn drop(&mut self) {
        canary::assert_no_secret_in_dir(&self.dir().join("state"));
    }
}

/// Returns the state of a run's step.
pub fn step_state(run: &RunView, step: &str) -> Option<StepStateView> {
    run.steps.iter().find(|view| view.name.as_str() == step).map(|view| view.state)
}

/// Asserts that `text` contains every needle.
#[track_caller]
pub fn assert_contains(text: &str, needles: &[&str]) {
    for needle in needles {
        assert!(text.contains(needle), "{needle:?} is not in:\n{text}");
    }
}

/// Sends SIGTERM and asserts a clean exit.
pub async fn stop(daemon: &mut RunningProcess) -> Result<()> {
    let status = daemon.terminate(SOON).await?;
    ensure!(status.success(), "the daemon ended with {status}:\n{}", daemon.stderr());
    Ok(())
}
