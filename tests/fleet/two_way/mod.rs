//! A declared service in two regions of real servers, whose active region can be lost any number of times. The tests,
//! the switchover benchmark and the demo share it.

pub mod agent;
pub mod campaign;
pub mod cloudnativepg;
pub mod database;
pub mod mysql;
pub mod pairs;
pub mod patroni;
pub mod sentinel;
pub mod writers;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant, UNIX_EPOCH};

use crate::fleet::inject::line::Line;
use anyhow::{Context, Result, ensure};
use failoverd::api::client::Client;
use kernel::model::{Health, RunResult, WallTime};
use kernel::report::view::RunView;
use rustix::process::Signal;
use tempfile::TempDir;

use self::database::{Database, Fault, Location, REGIONS};
use self::writers::{Ack, Writers};
use super::aws::moto::Moto;
use super::inject::proxy::{Mode, Proxy};
use super::process::{Failoverd, RunningProcess};
use super::servers::http_app::LocalApp;
use super::{eventually, scratch_dir};

/// Timeout for every wait, long enough for a loaded machine.
pub const TIMEOUT: Duration = Duration::from_secs(150);
/// The DNS name of the service.
const RECORD: &str = "api.shop.example";
/// The address of each region in DNS.
const ADDRESSES: [&str; 2] = ["192.0.2.1", "192.0.2.2"];

/// The default timeout of a probe.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The time for which replication is silent before the region is lost. It is below the RPO.
const SILENCE: Duration = Duration::from_secs(2);
/// The path at which [`Layout::gate`] holds a run.
const GATE: &str = "/gate";

/// The values from which more configuration can be written.
pub struct Layout {
    /// The health check of each region, as a TOML table.
    pub health: String,
    /// The lines of another service on the same database, without a health check or traffic.
    pub same_database: String,
    /// The hosted zone.
    pub zone: String,
    /// The step between the promotion and the traffic that [`Fault::EarlyReturn`] needs.
    pub gate: String,
}

/// The application of one region, and the proxy in front of it.
struct App {
    server: LocalApp,
    entry: Proxy,
}

impl App {
    async fn start() -> Result<Self> {
        let server = LocalApp::start("shop").await?;
        Ok(Self { entry: Proxy::to_port(server.port()).await?, server })
    }

    fn health_url(&self) -> String {
        self.server.url().replace(&self.server.port().to_string(), &self.entry.port().to_string())
    }
}

/// Two regions, a daemon, and clients that write all the time.
pub struct Testbed {
    pub daemon: RunningProcess,
    pub client: Client,
    pub database: Box<dyn Database>,
    /// The index of the active region.
    pub active: usize,
    pub moto: Moto,
    /// The service as it is written in the configuration.
    pub declaration: String,
    apps: [App; 2],
    gate: LocalApp,
    writers: Writers,
    /// The acknowledged writes that earlier rounds have lost.
    lost: BTreeSet<i64>,
    zone: String,
    records: Vec<String>,
    binary: PathBuf,
    dir: TempDir,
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

impl Testbed {
    /// Starts everything, and waits until the service is protected.
    pub async fn start(binary: impl Into<PathBuf>, database: Box<dyn Database>) -> Result<Self> {
        Self::start_with(binary, database, Vec::new(), |_| String::new()).await
    }

    /// Like [`Self::start`], with more services. `records` are their DNS names, and `extra` returns their
    /// configuration.
    pub async fn start_with(
        binary: impl Into<PathBuf>,
        database: Box<dyn Database>,
        mut records: Vec<String>,
        extra: impl FnOnce(&Layout) -> String,
    ) -> Result<Self> {
        let (binary, dir) = (binary.into(), scratch_dir("two-way")?);
        let (moto, gate) = (Moto::start().await?, LocalApp::start("gate").await?);
        let apps = [App::start().await?, App::start().await?];
        moto.set_delay("route53_insync", Duration::from_millis(100)).await?;
        let zone = moto.create_zone("shop.example").await?;
        records.push(RECORD.to_owned());
        for name in &records {
            create_record(&moto, &zone, name, 60).await?;
        }
        let layout = Layout {
            health: by_region(|index| format!("{:?}", apps[index].health_url())),
            same_database: format!(
                "regions = {REGIONS:?}\nrto = \"5m\"\nrpo = \"2m\"\nconfirm_for = \"1s\"\n{}",
                database.declaration(dir.path())?
            ),
            zone: zone.clone(),
            gate: format!(
                "[services.shop.steps.gate]\nstage = \"before_traffic\"\ntimeout = \"3m\"\nestimate = \"1s\"\n\
                 http.request = {{ method = \"GET\", url = {:?} }}\n",
                gate.url_for(GATE)
            ),
        };
        let declaration = format!(
            "[services.shop]\n{}\nhealth = {}\n{}\n",
            layout.same_database,
            layout.health,
            route53_part(&zone, RECORD),
        );
        let path = dir.path().display();
        let config = format!(
            r#"[daemon]
name = "dr"
mode = "auto"
state = "sqlite:{path}/state.db"
socket = "{path}/failoverd.sock"
[metrics]
listen = ""
[readiness]
every = "0s"
[policy]
startup_grace = "500ms"
tilt_for = "200ms"
cool_down = "1s"
failover_limit = 1000
# A region that is lost every few seconds would count as flapping.
flap_damping = {{ enabled = false }}
[defaults.probe]
interval = "200ms"
max_age = "3s"
fall = 3
rise = 2
{}
{declaration}
{}"#,
            database.tables(),
            extra(&layout),
        );
        std::fs::write(dir.path().join("failoverd.toml"), config)?;
        let command = Failoverd::new(&binary).args(["run", "--config"]).arg(dir.path().join("failoverd.toml"));
        let daemon = command.envs(moto.env()).envs(database.env()).start()?;
        let client = Client::new(&dir.path().join("failoverd.sock"))?;
        let writers = Writers::start(database.connect(), public_urls(&*database), 0);
        let lost = BTreeSet::new();
        let mut this = Self {
            daemon,
            client,
            database,
            active: 0,
            moto,
            declaration,
            apps,
            gate,
            writers,
            lost,
            zone,
            records,
            binary,
            dir,
        };
        this.wait_until_protected().await?;
        Ok(this)
    }

    /// Puts this round trip between the daemon and the databases, and between the regions. The clients move beside the
    /// servers, so that they measure the pause of the servers and not their own logins.
    pub async fn set_distance(&mut self, round_trip: Duration) -> Result<()> {
        set_distance(&*self.database, round_trip);
        let first_id = self.writers.acks().last().map_or(0, |ack| ack.id) + 1_000_000;
        self.writers = Writers::start(self.database.connect(), local_urls(&*self.database), first_id);
        self.wait_until_protected().await
    }

    /// Gives the record this TTL, and points it to the first region.
    pub async fn set_ttl(&self, seconds: u32) -> Result<()> {
        create_record(&self.moto, &self.zone, RECORD, seconds).await
    }

    /// Returns a subcommand for the daemon.
    pub fn command(&self, arguments: &[&str]) -> Failoverd {
        let config = self.dir.path().join("failoverd.toml");
        Failoverd::new(&self.binary)
            .args(arguments)
            .arg("--config")
            .arg(config)
            .envs(self.moto.env())
            .envs(self.database.env())
    }

    /// Adds the daemon's view and the servers' logs to an error.
    async fn explain<T>(&self, result: Result<T>) -> Result<T> {
        let Err(error) = result else { return result };
        let mut text = super::child::last_lines(&self.daemon.stderr(), 25);
        for verb in ["status", "explain", "runs"] {
            text += &self.command(&[verb]).run(TIMEOUT).await?.stdout;
        }
        Err(error.context(text + &self.database.log()))
    }

    /// Waits until no run is active, every probe is up, and new writes reach the standby.
    pub async fn wait_until_protected(&mut self) -> Result<()> {
        let (since, database, standby) = (Instant::now(), &self.database, 1 - self.active);
        let (client, writers) = (&self.client, &self.writers);
        let check = async || {
            let status = client.status().await?;
            let unwell = status.probes.iter().find(|probe| probe.health != Health::Up);
            ensure!(unwell.is_none(), "{unwell:?}");
            ensure!(client.runs().await?.iter().all(|run| run.ended.is_some()), "a run is active");
            ensure!(database.is_standby(standby).await?, "the other region is not a standby");
            // After a second of writes, the daemon has compared the positions of both servers.
            let recent = writers.acks().into_iter().find(|ack| ack.at > since + Duration::from_secs(1));
            let recent = recent.context("the clients cannot write")?;
            ensure!(database.stored_ids(standby).await?.contains(&recent.id), "the standby is behind");
            Ok(())
        };
        let result = self.daemon.wait_ready(TIMEOUT, "the service to be protected", check).await;
        self.explain(result).await
    }

    /// Waits until a run that is not in `known` has completed a plan whose name starts with `plan`.
    async fn wait_for_run(&self, known: &[RunView], plan: &str) -> Result<RunView> {
        let description = format!("the plan {plan}");
        let result = eventually(TIMEOUT, &description, async || {
            let is_new = |run: &RunView| known.iter().all(|other| other.id != run.id);
            let runs = self.client.runs().await?;
            let run = runs.into_iter().find(|run| is_new(run) && run.plan.as_str().starts_with(plan));
            let run = self.client.run(&run.context("it has not started")?.id).await?;
            ensure!(
                run.result == Some(RunResult::Done),
                "{:?}",
                run.steps.iter().map(|step| &step.detail).collect::<Vec<_>>()
            );
            Ok(run)
        });
        self.explain(result.await).await
    }

    /// Waits until the record of every service points to the active region.
    async fn check_traffic(&self) -> Result<()> {
        let result = eventually(TIMEOUT, "traffic to move", async || {
            for name in &self.records {
                let record = self.moto.record(&self.zone, name, "A").await?.context("a record is gone")?.to_string();
                ensure!(record.contains(ADDRESSES[self.active]), "{record}");
            }
            Ok(())
        });
        self.explain(result.await).await
    }

    /// Returns the writes among `acks` that the active region lacks and that were not lost earlier.
    async fn newly_lost(&mut self, acks: &[Ack]) -> Result<Vec<Ack>> {
        let stored = self.database.stored_ids(self.active).await?;
        Ok(acks.iter().filter(|ack| !stored.contains(&ack.id) && self.lost.insert(ack.id)).copied().collect())
    }

    async fn set_network(&self, region: usize, mode: Mode) -> Result<()> {
        for proxy in self.database.proxies(region).into_iter().chain([&self.apps[region].entry]) {
            proxy.set(mode).await?;
        }
        Ok(())
    }

    /// Waits until writes have been acknowledged for `duration` from now on.
    async fn wait_for_writes(&self, duration: Duration) -> Result<()> {
        let until = Instant::now() + duration;
        let result = eventually(TIMEOUT, "acknowledged writes", async || {
            ensure!(self.writers.acks().last().is_some_and(|ack| ack.at > until), "the clients cannot write");
            Ok(())
        });
        self.explain(result.await).await
    }

    async fn fail(&mut self, region: usize, fault: Fault) -> Result<()> {
        match fault {
            Fault::Partition => {
                let is_ready = async || self.database.check_ready_for_partition(region).await;
                eventually(TIMEOUT, "the region to be ready for a partition", is_ready).await?;
                return self.set_network(region, Mode::Blackhole).await;
            }
            Fault::Freeze => self.database.signal(region, Signal::STOP).await?,
            Fault::Kill | Fault::EarlyReturn => self.database.kill(region).await?,
            Fault::SilentLink => {
                self.set_network(region, Mode::SilentReplication).await?;
                self.wait_for_writes(SILENCE).await?;
                self.database.kill(region).await?;
            }
        }
        self.apps[region].entry.set(if fault.kills() { Mode::Refuse } else { Mode::Blackhole }).await
    }

    async fn recover(&mut self, region: usize, fault: Fault) -> Result<()> {
        if fault == Fault::SilentLink {
            // The data that the link has held back died with the sender.
            self.set_network(region, Mode::Refuse).await?;
            self.set_network(region, Mode::Pass).await?;
        }
        if fault.kills() {
            self.database.restart(region).await?;
        } else if fault == Fault::Freeze {
            self.database.signal(region, Signal::CONT).await?;
        }
        self.set_network(region, Mode::Pass).await
    }

    /// Brings a killed region back while the failover waits at the gate, and lets the run continue once the daemon has
    /// seen that.
    async fn return_during_run(&mut self, region: usize) -> Result<()> {
        let result = eventually(TIMEOUT, "the failover to reach the gate", async || {
            ensure!(self.gate.request_count_for(GATE) > 0, "it has not");
            Ok(())
        });
        self.explain(result.await).await?;
        // The clients have found the new primary, and stay with it.
        self.wait_for_writes(Duration::from_millis(500)).await?;
        self.recover(region, Fault::EarlyReturn).await?;
        let health = format!("shop-health-{}", REGIONS[region]);
        let result = eventually(TIMEOUT, "the daemon to see the return", async || {
            let probes = self.client.status().await?.probes;
            ensure!(probes.iter().any(|probe| probe.name.as_str() == health && probe.health == Health::Up), "not yet");
            Ok(())
        });
        self.explain(result.await).await?;
        self.gate.release(GATE);
        Ok(())
    }

    /// Loses the active region and brings it back, without any command to the daemon. Fails unless the service fails
    /// over, loses no more than predicted, saves what is stranded, and is protected again.
    pub async fn lose_active_region(&mut self, fault: Fault, on_failover: impl FnOnce(Duration)) -> Result<Round> {
        let (old, known) = (self.active, self.client.runs().await?);
        if fault == Fault::EarlyReturn {
            self.gate.clear_requests();
            self.gate.hold(GATE);
        }
        self.fail(old, fault).await?;
        let failed_at = Instant::now();
        let first_id = (i64::try_from(known.len())? + 1) << 32;
        let insiders = (fault == Fault::Partition)
            .then(|| Writers::start(self.database.connect(), self.database.urls(old, Location::Inside), first_id));
        if fault == Fault::EarlyReturn {
            self.return_during_run(old).await?;
        }
        let run = self.wait_for_run(&known, "shop-failover").await?;
        let failover = failed_at.elapsed();
        self.active = 1 - old;
        self.check_traffic().await?;
        on_failover(failover);

        let mut isolated = Vec::new();
        if let Some(insiders) = insiders {
            if self.database.self_fence_after().is_some() {
                let result = eventually(TIMEOUT, "the self-fence", async || {
                    let last_write = insiders.acks().last().map_or(failed_at, |ack| ack.at);
                    ensure!(last_write.elapsed() > Duration::from_secs(1), "it takes writes");
                    Ok(())
                });
                self.explain(result.await).await?;
            }
            isolated = self.newly_lost(&insiders.stop().await).await?;
        }
        let returned_at = Instant::now();
        if fault != Fault::EarlyReturn {
            self.recover(old, fault).await?;
        }
        let reprotect_run = self.wait_for_run(&known, "shop-reprotect").await?;
        let reprotect = returned_at.elapsed();
        self.wait_until_protected().await?;

        let acks = self.writers.acks();
        let lost = self.newly_lost(&acks).await?;
        let predicted_loss = run.predicted_loss.context("no loss was predicted")?.get();
        ensure!(span(&lost) <= predicted_loss, "{:?} of writes were lost, {predicted_loss:?} predicted", span(&lost));
        ensure!(fault != Fault::SilentLink || !lost.is_empty(), "replication was not silent");
        // The margin is for a loaded machine.
        ensure!(
            self.database.self_fence_after().is_none_or(|after| span(&isolated) <= after * 3),
            "it wrote for {:?}",
            span(&isolated)
        );
        let rejoin = reprotect_run.steps.iter().find(|step| step.name.as_str().starts_with("rejoin"));
        let rejoin = rejoin.context("there is no rejoin step")?.detail.clone();
        if self.database.counts_stranded_writes(fault) {
            let stranded = lost.len() + isolated.len();
            ensure!(saved_writes(&rejoin) >= stranded, "{stranded} writes were stranded, but: {rejoin}");
        }
        if rejoin.contains("saved to") {
            self.check_copy_is_listed(old, &rejoin).await?;
        }
        let (acknowledged, lost, isolated) = (acks.len(), lost.len(), isolated.len());
        Ok(Round { failover, reprotect, predicted_loss, acknowledged, lost, isolated, rejoin })
    }

    /// Loses the active region, times the outage, and waits until the region is a standby again.
    pub async fn time_outage(&mut self, fault: Fault) -> Result<Outage> {
        let (old, known) = (self.active, self.client.runs().await?);
        let failed_at = Instant::now();
        self.fail(old, fault).await?;
        self.active = 1 - old;
        self.check_traffic().await?;
        let urls = self.database.urls(self.active, Location::Inside);
        let client = Writers::start(self.database.connect(), urls, (i64::try_from(known.len())? + 1) << 32);
        let served_at = eventually(TIMEOUT, "a write", async || Ok(client.acks().first().context("none")?.at)).await?;
        client.stop().await;
        let run = self.wait_for_run(&known, "shop-failover").await?;
        let served = WallTime(i64::try_from((UNIX_EPOCH.elapsed()? - served_at.elapsed()).as_millis())?);
        self.recover(old, fault).await?;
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
        let (started, known) = (Instant::now(), self.client.runs().await?);
        // After a stall of the machine, the daemon refuses until it has probed again.
        let output = eventually(TIMEOUT, "the switchover to be accepted", async || {
            let command = self.command(&["switchover", "shop", "--to", REGIONS[1 - self.active], "--yes"]);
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
        let config = self.dir.path().join("failoverd.toml");
        std::fs::write(
            &config,
            std::fs::read_to_string(&config)?.replace("confirm_for = \"1s\"", "confirm_for = \"6s\""),
        )?;
        let output = self.command(&["reload"]).run(TIMEOUT).await?;
        ensure!(output.status.success(), "{output:?}");
        let (started, known) = (Instant::now(), self.client.runs().await?);
        self.apps[self.active].entry.set(Mode::Refuse).await?;
        self.finish_switchover(&known, started).await
    }

    async fn finish_switchover(&mut self, known: &[RunView], started: Instant) -> Result<Duration> {
        self.wait_for_run(known, "shop-switchover").await?;
        self.apps[self.active].entry.set(Mode::Pass).await?;
        self.active = 1 - self.active;
        self.check_traffic().await?;
        self.wait_until_protected().await?;
        let acks = self.writers.acks();
        let lost = self.newly_lost(&acks).await?;
        if !lost.is_empty() {
            return self.explain(Err(anyhow::anyhow!("the switchover lost {} writes", lost.len()))).await;
        }
        Ok(writers::longest_pause(&acks, started))
    }
}

/// Returns the URLs at which clients outside both regions try to write.
pub fn public_urls(database: &dyn Database) -> Vec<String> {
    (0..REGIONS.len()).flat_map(|region| database.urls(region, Location::Outside)).collect()
}

/// Like [`public_urls`], for clients that are beside each server.
pub fn local_urls(database: &dyn Database) -> Vec<String> {
    (0..REGIONS.len()).flat_map(|region| database.urls(region, Location::Inside)).collect()
}

/// Adds this round trip to each connection into or out of a region.
pub fn set_distance(database: &dyn Database, round_trip: Duration) {
    for proxy in (0..REGIONS.len()).flat_map(|region| database.proxies(region)) {
        proxy.set_line(Line { round_trip, counter: None });
    }
}

/// Returns the `database.*` lines of an example, with other values for the keys that hold addresses. The
/// wait for a local failover is shortened.
pub fn example_lines(example: &str, addresses: &[(&str, String)]) -> String {
    let lines = example.lines().filter(|line| line.starts_with("database.")).filter_map(|line| line.split_once(" = "));
    let replace = |(key, value): (&str, &str)| {
        let address = addresses.iter().find(|(name, _)| key.rsplit('.').next() == Some(*name));
        format!("{key} = {}", address.map_or(value, |(_, address)| address.as_str()))
    };
    lines.map(replace).collect::<Vec<_>>().join("\n") + "\nlocal_failover_first = { grace = \"1s\", layer = \"local\" }"
}

/// Returns a TOML table with one value for each region.
pub fn by_region(value: impl Fn(usize) -> String) -> String {
    format!("{{ {} = {}, {} = {} }}", REGIONS[0], value(0), REGIONS[1], value(1))
}

/// Returns the line that declares a record as a service's traffic.
pub fn route53_part(zone: &str, name: &str) -> String {
    let values = by_region(|index| format!("[{:?}]", ADDRESSES[index]));
    format!("traffic.route53 = {{ zone = {zone:?}, name = {name:?}, values = {values} }}")
}

/// Creates a record that points to the first region.
async fn create_record(moto: &Moto, zone: &str, name: &str, ttl: u32) -> Result<()> {
    let record = format!(
        "<Name>{name}</Name><Type>A</Type><TTL>{ttl}</TTL>\
         <ResourceRecords><ResourceRecord><Value>{}</Value></ResourceRecord></ResourceRecords>",
        ADDRESSES[0]
    );
    moto.change_records(zone, &[("UPSERT", &record)]).await.map(drop)
}

/// Returns the time from the first of these writes to the last.
fn span(acks: &[Ack]) -> Duration {
    let times = || acks.iter().map(|ack| ack.at);
    times().max().zip(times().min()).map(|(last, first)| last - first).unwrap_or_default()
}

/// Returns the number of writes that the evidence of a rejoin reports as saved.
fn saved_writes(evidence: &str) -> usize {
    let before = evidence.split_once(" stranded write").filter(|(_, after)| after.contains("saved to"));
    before.and_then(|(before, _)| before.rsplit(' ').next()?.parse().ok()).unwrap_or_default()
}
