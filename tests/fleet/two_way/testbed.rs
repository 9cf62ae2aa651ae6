//! One daemon that watches both regions, and the judgement of each move that it makes.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use kernel::model::{Health, RunResult, WallTime};
use kernel::report::view::RunView;

use super::database::{Database, Fault, Location, REGIONS};
use super::regions::{GATE, Layout, POLICY, Regions};
use super::writers::{self, Writers};
use super::{TIMEOUT, set_distance};
use crate::child::last_lines;
use crate::daemon::{Daemon, describe_run};
use crate::eventually;
use crate::inject::proxy::Mode;
use crate::process::Failoverd;

/// Two regions and a daemon.
pub struct Testbed {
    pub daemon: Daemon,
    pub regions: Regions,
    binary: PathBuf,
}

/// The measurements of one loss of the active region.
#[derive(Debug)]
pub struct Round {
    /// The time from the fault until traffic had moved.
    pub failover: Duration,
    /// The time from the region's return until it was a standby.
    pub reprotect: Duration,
    pub predicted_loss: Duration,
    pub acknowledged: usize,
    /// The lost writes of clients outside the region.
    pub lost: usize,
    /// The writes that clients inside the region made while it was cut off.
    pub isolated: usize,
    /// The evidence of the rejoin step.
    pub rejoin: String,
}

/// What a client that follows the record has seen of the loss of the active region.
#[derive(Debug)]
pub struct Outage {
    /// The time from the fault until its first write in the other region.
    pub total: Duration,
    /// The part of that after the detection and the confirmation.
    pub after_decision: Duration,
}

/// Writes `dir/failoverd.toml` for a daemon whose socket and state are in `dir` too. `tables` are its services.
pub fn write_config(dir: &Path, name: &str, tables: &str) -> Result<()> {
    std::fs::create_dir_all(dir.join("state"))?;
    let path = dir.display();
    let config = format!(
        r#"[daemon]
name = "{name}"
mode = "auto"
state = "sqlite:{path}/state/state.db"
socket = "{path}/failoverd.sock"
{POLICY}
[defaults.probe]
interval = "200ms"
max_age = "3s"
fall = 3
rise = 2
{tables}"#
    );
    Ok(std::fs::write(dir.join("failoverd.toml"), config)?)
}

fn command(binary: &Path, regions: &Regions, arguments: &[&str]) -> Failoverd {
    Failoverd::new(binary).args(arguments).arg("--config").arg(regions.dir().join("failoverd.toml")).envs(regions.env())
}

fn start_daemon(binary: &Path, regions: &Regions, crash_at: Option<&str>) -> Result<Daemon> {
    Daemon::start(command(binary, regions, &["run"]), &regions.dir().join("failoverd.sock"), crash_at)
}

impl Testbed {
    /// Starts everything, with clients that write all the time, and waits until the service is protected.
    pub async fn start(binary: impl Into<PathBuf>, database: Box<dyn Database>) -> Result<Self> {
        Self::start_with(binary, database, Vec::new(), |_| String::new()).await
    }

    /// Like [`Self::start`], with more services. `records` are their DNS names, and `extra` returns their
    /// configuration.
    pub async fn start_with(
        binary: impl Into<PathBuf>,
        database: Box<dyn Database>,
        records: Vec<String>,
        extra: impl FnOnce(&Layout) -> String,
    ) -> Result<Self> {
        let mut regions = Regions::start(database, records).await?;
        regions.start_clients();
        let tables = [regions.database.tables(), regions.layout.declaration.clone(), extra(&regions.layout)].join("\n");
        let mut this = Self::launch(binary, regions, &tables)?;
        this.wait_until_protected().await?;
        Ok(this)
    }

    /// Starts only the daemon `dr`, with these services, and waits for nothing.
    pub fn launch(binary: impl Into<PathBuf>, regions: Regions, tables: &str) -> Result<Self> {
        let binary = binary.into();
        write_config(regions.dir(), "dr", tables)?;
        Ok(Self { daemon: start_daemon(&binary, &regions, None)?, regions, binary })
    }

    /// Starts the daemon again after its end, on the same state. With `crash_at`, it dies at that crash point.
    pub fn restart_daemon(&mut self, crash_at: Option<&str>) -> Result<()> {
        ensure!(!self.daemon.process.is_running(), "the daemon still runs");
        self.daemon = start_daemon(&self.binary, &self.regions, crash_at)?;
        Ok(())
    }

    /// Returns the path of the daemon's state database.
    pub fn state_path(&self) -> PathBuf {
        self.regions.dir().join("state/state.db")
    }

    /// Replaces a text in the configuration file. The daemon is not told.
    pub fn edit_config(&self, from: &str, to: &str) -> Result<()> {
        let path = self.regions.dir().join("failoverd.toml");
        let text = std::fs::read_to_string(&path)?;
        ensure!(text.contains(from), "the configuration has no {from:?}");
        Ok(std::fs::write(path, text.replace(from, to))?)
    }

    /// Puts this round trip between the daemon and the databases, and between the regions. The clients move beside the
    /// servers, so that they measure the pause of the servers and not their own logins.
    pub async fn set_distance(&mut self, round_trip: Duration) -> Result<()> {
        set_distance(&*self.regions.database, round_trip);
        self.regions.move_clients_inside();
        self.wait_until_protected().await
    }

    /// Returns a subcommand for the daemon.
    pub fn command(&self, arguments: &[&str]) -> Failoverd {
        command(&self.binary, &self.regions, arguments)
    }

    /// Runs a subcommand, which must succeed, and returns its output.
    pub async fn output(&self, arguments: &[&str]) -> Result<String> {
        let output = self.command(arguments).run(TIMEOUT).await?;
        ensure!(output.status.success(), "{arguments:?}: {}{}", output.stdout, output.stderr);
        Ok(output.stdout)
    }

    /// Adds the daemon's view and the servers' logs to an error.
    pub async fn explain<T>(&self, result: Result<T>) -> Result<T> {
        let Err(error) = result else { return result };
        let mut text = last_lines(&self.daemon.process.stderr(), 25);
        for verb in ["status", "explain", "runs"] {
            text += &self.command(&[verb]).run(TIMEOUT).await?.stdout;
        }
        Err(error.context(text + &self.regions.database.log()))
    }

    /// Waits until no run is active, every probe is up, and new writes reach the standby.
    pub async fn wait_until_protected(&mut self) -> Result<()> {
        let (since, regions, client) = (Instant::now(), &self.regions, &self.daemon.client);
        let check = async || regions.check_protected(&client.status().await?, since).await;
        let result = self.daemon.process.wait_ready(TIMEOUT, "the service to be protected", check).await;
        self.explain(result).await
    }

    /// Waits until a run that is not in `known` has completed a plan whose name starts with `plan`.
    pub async fn wait_for_run(&self, known: &[RunView], plan: &str) -> Result<RunView> {
        let (description, client) = (format!("the plan {plan}"), &self.daemon.client);
        let result = eventually(TIMEOUT, &description, async || {
            let is_new = |run: &RunView| known.iter().all(|other| other.id != run.id);
            let run = client.runs().await?.into_iter().find(|run| is_new(run) && run.plan.as_str().starts_with(plan));
            let run = client.run(&run.context("it has not started")?.id).await?;
            ensure!(run.result == Some(RunResult::Done), "{}", describe_run(&run));
            Ok(run)
        });
        self.explain(result.await).await
    }

    /// Waits until the failover waits at the gate.
    pub async fn wait_for_gate(&self) -> Result<()> {
        let result = eventually(TIMEOUT, "the failover to reach the gate", async || {
            ensure!(self.regions.gate.request_count_for(GATE) > 0, "it has not");
            Ok(())
        });
        self.explain(result.await).await
    }

    /// Brings a killed region back while the failover waits at the gate, and lets the run continue once the daemon has
    /// seen that.
    async fn return_during_run(&mut self, region: usize) -> Result<()> {
        self.wait_for_gate().await?;
        // The clients have found the new primary, and stay with it.
        self.explain(self.regions.wait_for_writes(Duration::from_millis(500)).await).await?;
        self.regions.recover(Fault::EarlyReturn).await?;
        let health = format!("shop-health-{}", REGIONS[region]);
        let result = eventually(TIMEOUT, "the daemon to see the return", async || {
            let probes = self.daemon.client.status().await?.probes;
            ensure!(probes.iter().any(|probe| probe.name.as_str() == health && probe.health == Health::Up), "not yet");
            Ok(())
        });
        self.explain(result.await).await?;
        self.regions.gate.release(GATE);
        Ok(())
    }

    /// Starts clients inside a region. Their IDs differ from those of all others.
    fn start_clients_in(&self, region: usize, known: &[RunView]) -> Result<Writers> {
        let (database, first_id) = (&self.regions.database, (i64::try_from(known.len())? + 1) << 32);
        Ok(Writers::start(database.connect(), database.urls(region, Location::Inside), first_id))
    }

    /// Loses the active region and brings it back, without any command to the daemon. Fails unless the service fails
    /// over, loses no more than predicted, saves what is stranded, and is protected again.
    pub async fn lose_active_region(&mut self, fault: Fault, on_failover: impl FnOnce(Duration)) -> Result<Round> {
        let (old, known) = (self.regions.active, self.daemon.client.runs().await?);
        if fault == Fault::EarlyReturn {
            self.regions.gate.clear_requests();
            self.regions.gate.hold(GATE);
        }
        self.regions.lose_active(fault).await?;
        let failed_at = Instant::now();
        let insiders = (fault == Fault::Partition).then(|| self.start_clients_in(old, &known)).transpose()?;
        if fault == Fault::EarlyReturn {
            self.return_during_run(old).await?;
        }
        let run = self.wait_for_run(&known, "shop-failover").await?;
        let failover = failed_at.elapsed();
        self.explain(self.regions.wait_for_traffic().await).await?;
        on_failover(failover);

        let mut isolated = Vec::new();
        if let Some(insiders) = insiders {
            if self.regions.database.self_fence_after().is_some() {
                let result = eventually(TIMEOUT, "the self-fence", async || {
                    let last_write = insiders.acks().last().map_or(failed_at, |ack| ack.at);
                    ensure!(last_write.elapsed() > Duration::from_secs(1), "it takes writes");
                    Ok(())
                });
                self.explain(result.await).await?;
            }
            isolated = self.regions.newly_lost(&insiders.stop().await).await?;
        }
        let returned_at = Instant::now();
        if fault != Fault::EarlyReturn {
            self.regions.recover(fault).await?;
        }
        let reprotect_run = self.wait_for_run(&known, "shop-reprotect").await?;
        let reprotect = returned_at.elapsed();
        self.wait_until_protected().await?;

        let lost = self.regions.check_loss(&run).await?;
        ensure!(fault != Fault::SilentLink || !lost.is_empty(), "replication was not silent");
        let rejoin = reprotect_run.steps.iter().find(|step| step.name.as_str().starts_with("rejoin"));
        let rejoin = rejoin.context("there is no rejoin step")?.detail.clone();
        if self.regions.database.counts_stranded_writes(fault) {
            let stranded = lost.len() + isolated.len();
            ensure!(saved_writes(&rejoin) >= stranded, "{stranded} writes were stranded, but: {rejoin}");
        }
        if rejoin.contains("saved to") {
            self.check_copy_is_listed(old, &rejoin).await?;
        }
        let predicted_loss = run.predicted_loss.context("no loss was predicted")?.get();
        let (acknowledged, lost, isolated) = (self.regions.acks().len(), lost.len(), isolated.len());
        Ok(Round { failover, reprotect, predicted_loss, acknowledged, lost, isolated, rejoin })
    }

    /// Loses the active region, times the outage, and waits until the region is a standby again.
    pub async fn time_outage(&mut self, fault: Fault) -> Result<Outage> {
        let known = self.daemon.client.runs().await?;
        let failed_at = Instant::now();
        self.regions.lose_active(fault).await?;
        self.explain(self.regions.wait_for_traffic().await).await?;
        let client = self.start_clients_in(self.regions.active, &known)?;
        let served_at = eventually(TIMEOUT, "a write", async || Ok(client.acks().first().context("none")?.at)).await?;
        client.stop().await;
        let run = self.wait_for_run(&known, "shop-failover").await?;
        let served = WallTime(i64::try_from((UNIX_EPOCH.elapsed()? - served_at.elapsed()).as_millis())?);
        self.regions.recover(fault).await?;
        self.wait_for_run(&known, "shop-reprotect").await?;
        self.wait_until_protected().await?;
        Ok(Outage { total: served_at - failed_at, after_decision: served.since(run.started) })
    }

    /// Fails unless `services --json` lists the copy that the evidence of a rejoin names.
    async fn check_copy_is_listed(&self, region: usize, evidence: &str) -> Result<()> {
        let output = self.command(&["services", "shop", "--json"]).run(TIMEOUT).await?;
        let services: serde_json::Value = serde_json::from_str(&output.stdout)?;
        let copy =
            services[0]["saved_copies"].as_array().and_then(|copies| copies.last()).context("no copy is listed")?;
        ensure!(copy["place"].as_str().is_some_and(|place| evidence.contains(place)), "{copy}: {evidence}");
        ensure!(
            copy["region"] == REGIONS[region] && copy["bytes"].as_u64() > Some(0) && copy["age"].is_string(),
            "{copy}"
        );
        Ok(())
    }

    /// Runs `failoverd switchover`, and returns the longest time in which no write was acknowledged. Fails if one is
    /// lost.
    pub async fn switch_over(&mut self) -> Result<Duration> {
        let (started, known) = (Instant::now(), self.daemon.client.runs().await?);
        // After a stall of the machine, the daemon refuses until it has probed again.
        let output = eventually(TIMEOUT, "the switchover to be accepted", async || {
            let command = self.command(&["switchover", "shop", "--to", REGIONS[1 - self.regions.active], "--yes"]);
            let output = command.run(TIMEOUT).await?;
            ensure!(!output.stderr.contains("cannot be switched over"), "{}", output.stderr);
            Ok(output)
        })
        .await?;
        ensure!(output.status.success(), "{output:?}");
        self.finish_switchover(&known, started).await
    }

    /// Breaks only the application of the active region, and gives no command. Returns the longest time in which no write
    /// was acknowledged. Fails unless the service is switched over without losing one.
    pub async fn fail_application(&mut self) -> Result<Duration> {
        // One second would not give a loaded machine the time to see that the database works.
        self.edit_config("confirm_for = \"1s\"", "confirm_for = \"6s\"")?;
        self.output(&["reload"]).await?;
        let (started, known) = (Instant::now(), self.daemon.client.runs().await?);
        self.regions.set_application(self.regions.active, Mode::Refuse).await?;
        self.finish_switchover(&known, started).await
    }

    async fn finish_switchover(&mut self, known: &[RunView], started: Instant) -> Result<Duration> {
        self.wait_for_run(known, "shop-switchover").await?;
        self.regions.set_application(self.regions.active, Mode::Pass).await?;
        self.regions.active = 1 - self.regions.active;
        self.explain(self.regions.wait_for_traffic().await).await?;
        self.wait_until_protected().await?;
        let result = self.regions.check_no_loss().await;
        self.explain(result).await?;
        Ok(writers::longest_pause(&self.regions.acks(), started))
    }
}

/// Returns the number of writes that the evidence of a rejoin reports as saved.
fn saved_writes(evidence: &str) -> usize {
    let before = evidence.split_once(" stranded write").filter(|(_, after)| after.contains("saved to"));
    before.and_then(|(before, _)| before.rsplit(' ').next()?.parse().ok()).unwrap_or_default()
}
