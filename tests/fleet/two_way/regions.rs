//! The two regions of a declared service: its database, application, record and clients, and what can happen to them.
//! One daemon (`Testbed`) or a cluster of them watches them.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kernel::model::{Health, Truth};
use kernel::report::view::{RunView, StatusView};
use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use super::database::{Database, Fault, REGIONS};
use super::writers::{self, Ack, Writers};
use super::{TIMEOUT, by_region, local_urls, public_urls};
use crate::aws::moto::Moto;
use crate::inject::proxy::{Mode, Proxy};
use crate::servers::http_app::LocalApp;
use crate::{canary, eventually, scratch_dir};

/// The DNS name of the service.
const RECORD: &str = "api.shop.example";
/// The address of each region in DNS.
pub const ADDRESSES: [&str; 2] = ["127.0.1.1", "127.0.2.1"];
/// The time for which replication is silent before the region is lost. It is below the RPO.
const SILENCE: Duration = Duration::from_secs(2);
/// The path at which [`Layout::gate`] holds a run.
pub const GATE: &str = "/gate";

/// The settings under which regions can be lost every few seconds.
pub const POLICY: &str = r#"[metrics]
listen = ""
[readiness]
every = "0s"
[policy]
startup_grace = "500ms"
tilt_for = "200ms"
cool_down = "1s"
failover_limit = 1000
flap_damping = { enabled = false }
"#;

/// The values from which a configuration is written.
pub struct Layout {
    /// The service `shop`.
    pub declaration: String,
    /// The health check of each region, as a TOML table.
    pub health: String,
    /// The lines of another service on the same database, without a health check or traffic.
    pub same_database: String,
    /// The hosted zone.
    pub zone: String,
    /// A step between the promotion and the traffic, which waits while [`Regions::gate`] holds [`GATE`].
    pub gate: String,
    /// A receiver of all notices, which [`Regions::notices`] returns.
    pub chat: String,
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

/// Both regions.
pub struct Regions {
    pub database: Box<dyn Database>,
    /// The index of the region in which the service must run.
    pub active: usize,
    pub moto: Moto,
    pub layout: Layout,
    pub gate: LocalApp,
    pub chat: LocalApp,
    apps: [App; 2],
    writers: Writers,
    /// The acknowledged writes that earlier failovers have lost.
    lost: BTreeSet<i64>,
    records: Vec<String>,
    dir: TempDir,
}

impl Regions {
    /// Starts everything but the clients. `records` are the DNS names of other services.
    pub async fn start(database: Box<dyn Database>, mut records: Vec<String>) -> Result<Self> {
        let (dir, moto) = (scratch_dir("two-way")?, Moto::start().await?);
        let (gate, chat) = (LocalApp::start("gate").await?, LocalApp::start("chat").await?);
        let apps = [App::start().await?, App::start().await?];
        moto.set_delay("route53_insync", Duration::from_millis(100)).await?;
        let zone = moto.create_zone("shop.example").await?;
        records.push(RECORD.to_owned());
        for name in &records {
            create_record(&moto, &zone, name, 60).await?;
        }
        let health = by_region(|index| format!("{:?}", apps[index].health_url()));
        let same_database = format!(
            "regions = {REGIONS:?}\nrto = \"5m\"\nrpo = \"2m\"\nconfirm_for = \"1s\"\n{}",
            database.declaration(dir.path())?
        );
        let layout = Layout {
            declaration: format!(
                "[services.shop]\n{same_database}\nhealth = {health}\n{}\n",
                route53_part(&zone, RECORD)
            ),
            health,
            same_database,
            zone,
            gate: format!(
                "[services.shop.steps.gate]\nstage = \"before_traffic\"\ntimeout = \"3m\"\nestimate = \"1s\"\n\
                 http.request = {{ method = \"GET\", url = {:?} }}\n",
                gate.url_for(GATE)
            ),
            chat: format!("[notify.chat]\nfrom = \"info\"\nwebhook.url = {:?}\n", chat.url()),
        };
        let writers = Writers::start(database.connect(), Vec::new(), 0);
        Ok(Self { database, active: 0, moto, layout, gate, chat, apps, writers, lost: BTreeSet::new(), records, dir })
    }

    /// Starts clients outside both regions, which write all the time.
    pub fn start_clients(&mut self) {
        self.writers = Writers::start(self.database.connect(), public_urls(&*self.database), 0);
    }

    /// Moves the clients beside the servers.
    pub fn move_clients_inside(&mut self) {
        let first_id = self.acks().last().map_or(0, |ack| ack.id) + 1_000_000;
        self.writers = Writers::start(self.database.connect(), local_urls(&*self.database), first_id);
    }

    /// Returns the directory for the daemons' files. Those whose names begin with `state` are searched for secrets.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Returns the environment of a daemon or a command.
    pub fn env(&self) -> Vec<(String, String)> {
        [self.moto.env(), self.database.env()].concat()
    }

    /// Returns the notices that [`Layout::chat`] has received, in order.
    pub fn notices(&self) -> Vec<Value> {
        let requests = self.chat.recorded_requests();
        requests.iter().filter_map(|request| serde_json::from_str(&request.body).ok()).collect()
    }

    /// Returns the writes that were acknowledged to the clients, oldest first.
    pub fn acks(&self) -> Vec<Ack> {
        self.writers.acks()
    }

    /// Gives the record this TTL, and points it to the first region.
    pub async fn set_ttl(&self, seconds: u32) -> Result<()> {
        create_record(&self.moto, &self.layout.zone, RECORD, seconds).await
    }

    /// Sets the way to the application of a region.
    pub async fn set_application(&self, region: usize, mode: Mode) -> Result<()> {
        self.apps[region].entry.set(mode).await
    }

    async fn set_network(&self, region: usize, mode: Mode) -> Result<()> {
        for proxy in self.database.proxies(region).into_iter().chain([&self.apps[region].entry]) {
            proxy.set(mode).await?;
        }
        Ok(())
    }

    /// Loses the active region. The service must then run in the other one.
    pub async fn lose_active(&mut self, fault: Fault) -> Result<()> {
        let region = self.active;
        self.active = 1 - region;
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
        self.set_application(region, if fault.kills() { Mode::Refuse } else { Mode::Blackhole }).await
    }

    /// Brings back the region that was lost by this fault.
    pub async fn recover(&mut self, fault: Fault) -> Result<()> {
        let region = 1 - self.active;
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

    /// Waits until writes have been acknowledged for `duration` from now on.
    pub async fn wait_for_writes(&self, duration: Duration) -> Result<()> {
        let until = Instant::now() + duration;
        eventually(TIMEOUT, "acknowledged writes", async || {
            ensure!(self.acks().last().is_some_and(|ack| ack.at > until), "the clients cannot write");
            Ok(())
        })
        .await
    }

    /// Waits until the record of every service points to the active region.
    pub async fn wait_for_traffic(&self) -> Result<()> {
        eventually(TIMEOUT, "traffic to move", async || self.check_traffic(self.active).await).await
    }

    /// Fails unless the record of every service points to `region`.
    pub async fn check_traffic(&self, region: usize) -> Result<()> {
        for name in &self.records {
            let record = self.moto.record(&self.layout.zone, name, "A").await?.context("a record is gone")?.to_string();
            ensure!(record.contains(ADDRESSES[region]), "{record}");
        }
        Ok(())
    }

    /// Fails unless the daemon sees nothing wrong, and the standby has the writes of the second after `since`. After a
    /// second of writes, the daemon has compared the positions of both servers.
    pub async fn check_protected(&self, status: &StatusView, since: Instant) -> Result<()> {
        let unwell = status.probes.iter().find(|probe| probe.health != Health::Up);
        ensure!(unwell.is_none(), "{unwell:?}");
        ensure!(status.runs.is_empty(), "a run is active");
        let standby = 1 - self.active;
        ensure!(self.database.is_standby(standby).await?, "the other region is not a standby");
        let recent = self.acks().into_iter().find(|ack| ack.at > since + Duration::from_secs(1));
        let recent = recent.context("the clients cannot write")?;
        ensure!(self.database.stored_ids(standby).await?.contains(&recent.id), "the standby is behind");
        Ok(())
    }

    /// Returns the writes among `acks` that the active region lacks and that were not lost earlier.
    pub async fn newly_lost(&mut self, acks: &[Ack]) -> Result<Vec<Ack>> {
        let stored = self.database.stored_ids(self.active).await?;
        Ok(acks.iter().filter(|ack| !stored.contains(&ack.id) && self.lost.insert(ack.id)).copied().collect())
    }

    /// Returns the writes that a failover has lost. Fails if they are more than it predicted.
    pub async fn check_loss(&mut self, failover: &RunView) -> Result<Vec<Ack>> {
        let lost = self.newly_lost(&self.acks()).await?;
        let (span, predicted) = (writers::span(&lost), failover.predicted_loss.context("no loss was predicted")?.get());
        ensure!(span <= predicted, "{span:?} of writes were lost, {predicted:?} predicted");
        Ok(lost)
    }

    /// Fails if the active region lacks an acknowledged write that no failover has lost.
    pub async fn check_no_loss(&mut self) -> Result<()> {
        let lost = self.newly_lost(&self.acks()).await?;
        ensure!(lost.is_empty(), "{} writes were lost, the first is {:?}", lost.len(), lost[0]);
        Ok(())
    }
}

impl Drop for Regions {
    fn drop(&mut self) {
        canary::assert_no_secret_in_state(self.dir());
    }
}

/// Returns true if the daemon sees the outage of a service.
pub fn sees_outage(status: &StatusView) -> bool {
    status.scenarios.iter().any(|scenario| scenario.truth == Truth::True)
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
