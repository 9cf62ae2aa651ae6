//! A daemon with the hand-written plan of `demo.toml`, on a `World`. Declared services are tested on `fleet::two_way`.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use fleet::canary;
use fleet::daemon::{Daemon, describe_run, is_finished_or_stopped};
use fleet::kube::Kube;
use fleet::kube_fake::FakeApiServer;
use fleet::process::Failoverd;
use fleet::world::World;
use kernel::model::{Health, RunResult};
use kernel::report::view::{RunView, StatusView};

/// A (from, to) replacement in a configuration. The `from` text must occur exactly once.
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

/// Returns `text` with these edits.
pub fn edited(mut text: String, edits: &[Edit]) -> Result<String> {
    for (from, to) in edits {
        ensure!(text.matches(from).count() == 1, "{from:?} is not in the configuration exactly once:\n{text}");
        text = text.replace(from, to);
    }
    Ok(text)
}

/// A `World` and its configuration. All daemons that are started on it share one state.
pub struct DaemonFixture {
    pub world: World,
}

impl DaemonFixture {
    /// Starts the environment with the demo configuration, after applying the fast timings and `edits`.
    pub async fn start(edits: &[Edit]) -> Result<Self> {
        let fixture = Self { world: World::start(Kube::fake().await?).await? };
        // Just long enough for a change to be observed as pending.
        for delay in ["rds_promote", "route53_insync"] {
            fixture.world.moto.set_delay(delay, Duration::from_millis(100)).await?;
        }
        fixture.world.inbox().await?;
        fixture.configure(edits)?;
        Ok(fixture)
    }

    /// Regenerates the configuration from `demo.toml` with these edits.
    pub fn configure(&self, edits: &[Edit]) -> Result<()> {
        let text = edited(std::fs::read_to_string(World::config_path())?, &[FAST_TIMINGS, edits].concat())?;
        Ok(std::fs::write(self.world.dir().join("failoverd.toml"), text)?)
    }

    pub fn fake_kube(&self) -> &FakeApiServer {
        let Kube::Fake(fake) = &self.world.kube else { unreachable!("the fixture starts the double") };
        fake
    }

    /// Returns the number of patch requests to Kubernetes.
    pub fn patch_count(&self) -> usize {
        self.fake_kube().recorded_requests().iter().filter(|request| request.verb == "patch").count()
    }

    pub fn state_path(&self) -> PathBuf {
        self.world.dir().join("state.db")
    }

    /// Builds a subcommand with this configuration and state.
    pub fn command(&self, args: &[&str]) -> Failoverd {
        let command = Failoverd::new(env!("CARGO_BIN_EXE_failoverd")).args(args).envs(self.world.env());
        // Tests count API calls, and the readiness checks would add calls of their own.
        command.arg("--config").arg(self.world.dir().join("failoverd.toml")).env("FAILOVERD__READINESS__EVERY", "0s")
    }

    /// Starts a daemon. With `crash_at`, it dies at that crash point.
    pub fn start_daemon(&self, crash_at: Option<&str>) -> Result<Daemon> {
        Daemon::start(self.command(&["run"]), &self.world.socket(), crash_at)
    }

    /// Starts a daemon, and waits until its probes are up and its startup grace period has expired.
    pub async fn start_healthy(&self, crash_at: Option<&str>) -> Result<Daemon> {
        let mut daemon = self.start_daemon(crash_at)?;
        let is_healthy = |status: &StatusView| {
            for probe in status.probes.iter().filter(|probe| probe.name.as_str() != "new-primary") {
                ensure!(probe.health == Health::Up, "{} is {}: {}", probe.name, probe.health, probe.why);
            }
            let grace = status.scenarios[0].guards.iter().find(|guard| guard.name == "startup_grace");
            ensure!(grace.is_none_or(|guard| guard.passes), "{grace:?}");
            Ok(())
        };
        daemon.wait_for_status("everything to be up", is_healthy).await?;
        Ok(daemon)
    }

    /// Starts a daemon, waits until it is healthy, and kills the primary region.
    pub async fn start_outage(&mut self) -> Result<Daemon> {
        let daemon = self.start_healthy(None).await?;
        self.world.kill_primary();
        Ok(daemon)
    }

    /// Waits for the run to succeed, then checks from outside that every change was made, and none twice.
    pub async fn wait_for_failover(&self, daemon: &mut Daemon) -> Result<RunView> {
        // A stall of the test machine aborts a run that has changed nothing, and another one follows.
        let has_stalled = |run: &RunView| run.aborting_by.as_ref().is_some_and(|by| by.contains("the loop stalled"));
        let run = daemon.wait_for_run("the run's end", |run| is_finished_or_stopped(run) && !has_stalled(run)).await?;
        ensure!(run.result == Some(RunResult::Done), "the run is not done: {}", describe_run(&run));
        let differences = self.world.differences().await?;
        ensure!(differences.is_empty(), "not as a failover leaves it: {differences:#?}");
        for action in ["PromoteReadReplica", "ChangeResourceRecordSets"] {
            let calls = self.world.moto.calls_of(action).await?;
            let executed = calls.iter().filter(|call| call.executed).count();
            ensure!(executed <= 1, "{action} was carried out {executed} times: {calls:#?}");
        }
        Ok(run)
    }

    /// Returns the notices that the chat webhook received, in order.
    pub fn chat_notices(&self) -> Vec<serde_json::Value> {
        let requests = self.world.chat.recorded_requests();
        requests.iter().filter_map(|request| serde_json::from_str(&request.body).ok()).collect()
    }
}

impl Drop for DaemonFixture {
    fn drop(&mut self) {
        canary::assert_no_secret_in_state(self.world.dir());
    }
}
