//! The shared fixture of end-to-end daemon tests: a `World`, a per-test configuration, and a failoverd process.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use failoverd::api::client::Client;
use failoverd::store::{SqliteState, read_journal};
use kernel::model::{Health, JournalEntry, ReplicationEvidence};
use kernel::report::view::{GuardView, RunView, ScenarioView, StatusView, StepStateView, StepView};
use providers::sdk::traits::Outbox;
use rustix::process::Signal;

use crate::fleet::canary;
use crate::fleet::kube::Kube;
use crate::fleet::kube_fake::FakeApiServer;
use crate::fleet::process::RunningProcess;
use crate::fleet::world::World;

/// Timeout for every wait, long enough for a loaded machine.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// A (from, to) replacement in `demo.toml`. The `from` text must occur exactly once.
pub type Edit = (&'static str, &'static str);

/// Shorter waits than the demo. For loaded machines, longer timeouts and fewer probes: each is a login.
const FAST_TIMINGS: &[Edit] = &[
    ("startup_grace = \"1s\"", "startup_grace = \"300ms\"\ntilt_for = \"200ms\""),
    (
        "interval = \"200ms\"\ntimeout = \"500ms\"\nfall = 3\nrise = 2",
        "interval = \"300ms\"\nfast_interval = \"150ms\"\ntimeout = \"2s\"\nfall = 2\nrise = 1",
    ),
    ("confirm_for = \"1s\"", "confirm_for = \"200ms\""),
    ("for = \"500ms\"", "for = \"100ms\""),
];

/// A `World` and its configuration. All daemon processes started on it share one state until [`DaemonFixture::reset`].
pub struct DaemonFixture {
    pub world: World,
    config: PathBuf,
    env: Vec<(String, String)>,
    generation: u32,
    /// Number of Kubernetes API requests at the last reset.
    kube_requests_at_reset: usize,
}

impl DaemonFixture {
    /// Starts the environment with the demo configuration, after applying the fast timings and `edits`.
    pub async fn start(edits: &[Edit]) -> Result<Self> {
        let world = World::start(Kube::fake().await?).await?;
        // Just long enough for a change to be observed as pending.
        for delay in ["rds_promote", "route53_insync"] {
            world.moto.set_delay(delay, Duration::from_millis(100)).await?;
        }
        world.inbox().await?;
        let config = world.dir().join("failoverd.toml");
        let fixture = Self { world, config, env: Vec::new(), generation: 0, kube_requests_at_reset: 0 };
        fixture.configure(edits)?;
        Ok(fixture)
    }

    /// Regenerates the configuration from `demo.toml` with these edits.
    pub fn configure(&self, edits: &[Edit]) -> Result<()> {
        let mut text = std::fs::read_to_string(World::config_path())?;
        for (from, to) in FAST_TIMINGS.iter().chain(edits) {
            ensure!(
                text.matches(from).count() == 1,
                "{from:?} does not stand in the configuration exactly once:\n{text}"
            );
            text = text.replace(from, to);
        }
        std::fs::write(&self.config, text).context("writing the configuration")
    }

    /// Restores the initial environment and switches to a new, empty state.
    pub async fn reset(&mut self) -> Result<()> {
        self.world.reset().await?;
        self.fake_kube().clear_faults();
        self.generation += 1;
        self.kube_requests_at_reset = self.fake_kube().recorded_requests().len();
        Ok(())
    }

    /// Returns the fake Kubernetes API.
    pub fn fake_kube(&self) -> &FakeApiServer {
        match &self.world.kube {
            Kube::Fake(fake) => fake,
            Kube::Real(_) => unreachable!("the rig starts a stand-in"),
        }
    }

    /// Returns the number of Kubernetes patch requests since the last reset.
    pub fn patch_count(&self) -> usize {
        self.fake_kube().recorded_requests()[self.kube_requests_at_reset..]
            .iter()
            .filter(|request| request.verb == "patch")
            .count()
    }

    /// Returns the path of the journal.
    pub fn state_path(&self) -> PathBuf {
        self.world.dir().join(format!("state-{}.db", self.generation))
    }

    /// Starts a daemon process.
    pub fn start_daemon(&self) -> Result<Daemon> {
        self.start_daemon_crashing_at(None)
    }

    /// Starts a daemon, waits until it is healthy, and kills the primary region.
    pub async fn start_outage(&mut self) -> Result<Daemon> {
        let mut daemon = self.start_daemon()?;
        daemon.wait_healthy().await?;
        self.world.kill_primary();
        Ok(daemon)
    }

    /// Starts a daemon that exits abruptly, as with `kill -9`, when it reaches `crash_at`.
    pub fn start_daemon_crashing_at(&self, crash_at: Option<&str>) -> Result<Daemon> {
        let crash_at = crash_at.map(|point| (failoverd::store::crash::VARIABLE, point));
        let command = crate::fleet::process::Failoverd::new(env!("CARGO_BIN_EXE_failoverd"));
        let running = self.with_config(command.arg("run")).envs(crash_at).start()?;
        Ok(Daemon { process: running, client: Client::new(&self.world.socket())? })
    }

    /// Sets an environment variable for every process started from now on.
    pub fn set_env(&mut self, name: &str, value: &str) {
        self.env.push((name.to_owned(), value.to_owned()));
    }

    /// Returns true if a restarted daemon will continue without an operator: the journal records that the primary
    /// database went down, or that a run started. Otherwise the primary may have accepted later writes, and an operator
    /// must accept their loss.
    pub fn resumes_automatically(&self) -> Result<bool> {
        let went_down = |evidence: &ReplicationEvidence| evidence.down_since.is_some();
        Ok(read_journal(&self.state_path())?.iter().any(|record| match &record.entry {
            JournalEntry::IncidentOpened { replication, .. } | JournalEntry::ReplicationSeen { replication, .. } => {
                replication.iter().any(went_down)
            }
            JournalEntry::RunStarted { .. } => true,
            _ => false,
        }))
    }

    /// Returns the subjects of the notices left in the outbox of a stopped daemon.
    pub fn undelivered_subjects(&self) -> Result<Vec<String>> {
        let (_journal, mut outbox, _authority) = SqliteState::open(&self.state_path())?.split();
        let mut subjects = Vec::new();
        for route in outbox.waiting()? {
            let items = outbox.pending(&route, 1000)?.into_iter();
            subjects.extend(items.map(|item| format!("{route}: {}", item.notice.subject)));
        }
        Ok(subjects)
    }

    /// Builds a subcommand with this configuration and state.
    pub fn command(&self, args: &[&str]) -> crate::fleet::process::Failoverd {
        self.with_config(crate::fleet::process::Failoverd::new(env!("CARGO_BIN_EXE_failoverd")).args(args))
    }

    fn with_config(&self, command: crate::fleet::process::Failoverd) -> crate::fleet::process::Failoverd {
        let state = format!("sqlite:{}", self.state_path().display());
        command
            .arg("--config")
            .arg(&self.config)
            .envs(self.world.env())
            .env("FAILOVERD__DAEMON__STATE", state)
            // Tests count API calls, so disable the readiness checks, which would add calls of their own.
            .env("FAILOVERD__READINESS__EVERY", "0s")
            .envs(self.env.iter().map(|(name, value)| (name, value)))
    }

    /// Returns the notices that the chat webhook received, in order.
    pub fn chat_notices(&self) -> Vec<serde_json::Value> {
        self.world
            .chat
            .recorded_requests()
            .iter()
            .filter_map(|request| serde_json::from_str(&request.body).ok())
            .collect()
    }
}

impl Drop for DaemonFixture {
    fn drop(&mut self) {
        // Scan the journals, histories and recordings of every generation for secrets.
        for entry in std::fs::read_dir(self.world.dir()).into_iter().flatten().flatten() {
            let path = entry.path();
            if !entry.file_name().to_string_lossy().starts_with("state-") {
                continue;
            }
            if path.is_dir() {
                canary::assert_no_secret_in_dir(&path);
            } else {
                canary::assert_no_secret(&path.display().to_string(), &std::fs::read(&path).unwrap_or_default());
            }
        }
    }
}

/// A running daemon process and its control client.
pub struct Daemon {
    pub process: RunningProcess,
    pub client: Client,
}

impl Daemon {
    /// Waits until the status passes `check`, whose error describes what is missing.
    pub async fn wait_for_status(
        &mut self,
        description: &str,
        mut check: impl FnMut(&StatusView) -> Result<()>,
    ) -> Result<StatusView> {
        let client = &self.client;
        self.process
            .wait_ready(WAIT_TIMEOUT, description, async || {
                let status = client.status().await?;
                check(&status)?;
                Ok(status)
            })
            .await
    }

    /// Waits until all expected probes are up and the startup grace period has expired.
    pub async fn wait_healthy(&mut self) -> Result<()> {
        let healthy = |status: &StatusView| {
            for probe in status.probes.iter().filter(|probe| probe.name.as_str() != "new-primary") {
                ensure!(probe.health == Health::Up, "{} is {}: {}", probe.name, probe.health, probe.why);
            }
            let grace = find_guard(&status.scenarios[0], "startup_grace");
            ensure!(grace.is_none_or(|guard| guard.passes), "{grace:?}");
            Ok(())
        };
        self.wait_for_status("everything to be up", healthy).await.map(drop)
    }

    /// Waits until the latest run satisfies `predicate`.
    pub async fn wait_for_run(
        &mut self,
        description: &str,
        mut predicate: impl FnMut(&RunView) -> bool,
    ) -> Result<RunView> {
        let client = &self.client;
        self.process
            .wait_ready(WAIT_TIMEOUT, description, async || {
                let run = client.runs().await?.into_iter().next().context("there is no run")?;
                ensure!(predicate(&run), "{}", describe_run(&run));
                Ok(run)
            })
            .await
    }

    /// Returns the first scenario, as `failoverd explain` shows it.
    pub async fn explain(&self) -> Result<ScenarioView> {
        let scenarios = self.client.explain(None).await?;
        scenarios.into_iter().next().context("there is no scenario")
    }

    /// Waits until the decision for the first scenario is a hold with this stable reason name.
    pub async fn wait_for_hold(&mut self, reason: &str) -> Result<ScenarioView> {
        let client = &self.client;
        self.process
            .wait_ready(WAIT_TIMEOUT, &format!("a hold for {reason:?}"), async || {
                let scenario = client.explain(None).await?.into_iter().next().context("there is no scenario")?;
                let name = match &scenario.decision {
                    Some(kernel::model::Decision::Hold(reason)) => reason.name(),
                    Some(_) => "another decision",
                    None => "no decision",
                };
                ensure!(name == reason, "it is {:?}", scenario.decision);
                Ok(scenario)
            })
            .await
    }

    /// Sends SIGTERM and waits for a successful exit.
    pub async fn shut_down(&mut self) -> Result<()> {
        let status = self.process.terminate(Duration::from_secs(20)).await?;
        ensure!(status.success(), "the daemon ended with {status}:\n{}", self.process.stderr());
        Ok(())
    }

    /// Waits until the daemon is killed by its crash point.
    pub async fn wait_for_crash(&mut self) -> Result<()> {
        let status = self.process.wait_exit(WAIT_TIMEOUT).await?;
        let signal = std::os::unix::process::ExitStatusExt::signal(&status);
        ensure!(signal == Some(Signal::KILL.as_raw()), "it ended with {status}:\n{}", self.process.stderr());
        Ok(())
    }
}

/// Returns the guard with this stable name.
pub fn find_guard<'a>(scenario: &'a ScenarioView, name: &str) -> Option<&'a GuardView> {
    scenario.guards.iter().find(|guard| guard.name == name)
}

/// Returns true if the run has finished or is waiting for an operator.
pub fn is_finished_or_stopped(run: &RunView) -> bool {
    run.ended.is_some() || stopped_step(run).is_some()
}

/// Returns the first step that failed and is waiting for an operator.
pub fn stopped_step(run: &RunView) -> Option<&StepView> {
    run.steps.iter().find(|step| step.state == StepStateView::Parked)
}

/// Returns the step with this name.
pub fn find_step<'a>(run: &'a RunView, name: &str) -> &'a StepView {
    run.steps.iter().find(|step| step.name.as_str() == name).unwrap_or_else(|| panic!("there is no step {name}"))
}

/// Formats a run as one line.
pub fn describe_run(run: &RunView) -> String {
    let steps: Vec<String> =
        run.steps.iter().map(|step| format!("{} {:?} {}", step.name, step.state, step.detail)).collect();
    let aborting = run.aborting_by.as_deref().unwrap_or_default();
    format!("{} {:?} {aborting}: {}", run.id, run.result, steps.join("; "))
}

pub async fn latest_run(daemon: &Daemon) -> Result<RunView> {
    daemon.client.runs().await?.into_iter().next().context("there is no run")
}
