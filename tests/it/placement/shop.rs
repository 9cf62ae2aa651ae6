//! What the tests of this folder do by hand to a testbed, and what they read from it. Its services share one Redis
//! database and route by health switches, of which both can be on. No client writes unless a test does.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use fleet::daemon::{Daemon, WAIT_TIMEOUT};
use fleet::process::Failoverd;
use fleet::servers::redis;
use fleet::two_way::database::{Fault, Location, REGIONS};
use fleet::two_way::pairs::RedisPair;
use fleet::two_way::testbed::write_config;
use fleet::two_way::{Layout, Regions, Testbed};
use fleet::{eventually, http_client, port};
use kernel::model::Health;
use rustix::process::Signal;
use serde_json::{Value, json};

pub const EAST: usize = 0;
pub const WEST: usize = 1;
const BINARY: &str = env!("CARGO_BIN_EXE_failoverd");

pub struct Shop {
    testbed: Testbed,
    services: Vec<&'static str>,
    switch_port: u16,
}

/// Returns the tables of the services. Their switches are named by position, so they outlast a rename.
fn tables(layout: &Layout, services: &[&str], dir: &Path, switch_port: u16) -> String {
    let Layout { chat, same_database, health, .. } = layout;
    let ([east, west], switches) = (REGIONS, dir.join("switches"));
    let mut text = format!("{chat}[health_switch]\nlisten = \"127.0.0.1:{switch_port}\"\ndirectory = {switches:?}\n");
    for (index, service) in services.iter().enumerate() {
        text += &format!(
            r#"[health_switch.switches.{east}-{index}]
initially = "on"
[health_switch.switches.{west}-{index}]
initially = "off"
[services.{service}]
{same_database}
health = {health}
traffic.health_switch.name = "{{region}}-{index}"
"#
        );
    }
    text
}

impl Shop {
    pub async fn start_protected(services: &[&'static str]) -> Result<Self> {
        Self::start_with(services, String::new()).await
    }

    /// Like [`Self::start_protected`], with further lines in the last service's table.
    pub async fn start_with(services: &[&'static str], extra_keys: String) -> Result<Self> {
        let (regions, switch_port) =
            (Regions::start(Box::new(RedisPair::start_durable().await?), vec![]).await?, port()?);
        let tables = tables(&regions.layout, services, regions.dir(), switch_port) + &extra_keys;
        let this =
            Self { testbed: Testbed::launch(BINARY, regions, &tables)?, services: services.to_vec(), switch_port };
        this.write(EAST, "first-order").await?;
        this.wait_until_protected(EAST).await?;
        Ok(this)
    }

    /// Writes the configuration with other services.
    pub fn declare(&mut self, services: &[&'static str]) -> Result<()> {
        let regions = &self.testbed.regions;
        self.services = services.to_vec();
        write_config(regions.dir(), "dr", &tables(&regions.layout, services, regions.dir(), self.switch_port))
    }

    /// Starts another daemon for the same services, with its own state and switches.
    pub fn start_second_daemon(&self, name: &str) -> Result<Daemon> {
        let dir = self.path("second");
        write_config(&dir, name, &tables(&self.testbed.regions.layout, &self.services, &dir, port()?))?;
        let command = Failoverd::new(BINARY).args(["run", "--config"]).arg(dir.join("failoverd.toml"));
        Daemon::start(command.envs(self.testbed.regions.env()), &dir.join("failoverd.sock"), None)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.testbed.regions.dir().join(name)
    }

    /// Runs a command, which must succeed.
    pub async fn run(&self, arguments: &[&str]) -> Result<()> {
        self.output(arguments).await.map(drop)
    }

    pub async fn output(&self, arguments: &[&str]) -> Result<String> {
        self.testbed.output(arguments).await
    }

    pub async fn stop(&mut self) -> Result<()> {
        self.testbed.daemon.shut_down().await
    }

    /// Starts the daemon again, and forgets earlier pages.
    pub fn resume(&mut self) -> Result<()> {
        std::fs::create_dir_all(self.path("state"))?;
        self.testbed.regions.chat.clear_requests();
        self.testbed.restart_daemon(None)
    }

    /// Replaces the directory `to` with the files of the directory `from`.
    pub fn copy_files(&self, from: &str, to: &str) -> Result<()> {
        let to = self.path(to);
        if to.exists() {
            std::fs::remove_dir_all(&to)?;
        }
        std::fs::create_dir(&to)?;
        for entry in std::fs::read_dir(self.path(from))? {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                std::fs::copy(entry.path(), to.join(entry.file_name()))?;
            }
        }
        Ok(())
    }

    /// Sets a switch of the first service by editing its file.
    pub fn set_switch(&self, region: usize, on: bool) -> Result<()> {
        std::fs::create_dir_all(self.path("switches"))?;
        let file = self.path(&format!("switches/{}-0.json", REGIONS[region]));
        Ok(std::fs::write(file, json!({ "on": on, "epoch": 0 }).to_string())?)
    }

    async fn call<T: ::redis::FromRedisValue>(&self, region: usize, command: &[&str]) -> Result<T> {
        redis::call(&self.testbed.regions.database.urls(region, Location::Inside)[0], command).await
    }

    pub async fn write(&self, region: usize, key: &str) -> Result<()> {
        self.call(region, &["SET", key, "1"]).await
    }

    pub async fn promote_by_hand(&self, region: usize) -> Result<()> {
        self.call(region, &["REPLICAOF", "NO", "ONE"]).await
    }

    pub async fn signal(&mut self, region: usize, signal: Signal) -> Result<()> {
        self.testbed.regions.database.signal(region, signal).await
    }

    pub async fn role_changes(&self, region: usize) -> Result<u32> {
        self.testbed.regions.database.role_changes(region).await
    }

    pub async fn run_count(&self) -> Result<usize> {
        Ok(self.testbed.daemon.client.runs().await?.len())
    }

    /// Loses the other region, and waits until this one takes writes.
    pub async fn fail_over(&mut self, to: usize) -> Result<()> {
        self.testbed.regions.active = 1 - to;
        self.testbed.regions.lose_active(Fault::Kill).await?;
        self.wait_until_active(to).await?;
        self.write(to, "after-failover").await
    }

    /// Brings east back after a failover, as a writable primary with the data that it had.
    pub async fn recover_east(&mut self) -> Result<()> {
        self.testbed.regions.recover(Fault::Kill).await
    }

    /// A daemon that did not watch the move cannot bound what only the old primary has, and leaves its rejoin to a
    /// person.
    pub async fn rejoin_by_command(&self, service: &str) -> Result<()> {
        self.wait_for_page("may have more writes of its own than the RPO allows to lose").await?;
        // The command is refused until a probe has seen that the region is back.
        self.wait_for("the reprotect", async || self.run(&["reprotect", service]).await).await
    }

    async fn wait_for<T>(&self, description: &str, check: impl AsyncFnMut() -> Result<T>) -> Result<T> {
        self.testbed.explain(eventually(WAIT_TIMEOUT, description, check).await).await
    }

    pub async fn wait_for_key(&self, region: usize, key: &str) -> Result<()> {
        self.wait_for(key, async || {
            ensure!(self.call::<bool>(region, &["EXISTS", key]).await?, "{} lacks it", REGIONS[region]);
            Ok(())
        })
        .await
    }

    /// Returns a field of each service in a list of the status.
    async fn status_of_services(&self, list: &str, field: &str) -> Result<Vec<Value>> {
        let status = serde_json::to_value(self.testbed.daemon.client.status().await?)?;
        let entries = status[list].as_array().context("no service is listed")?;
        ensure!(entries.len() == self.services.len(), "{entries:?}");
        ensure!(self.services.iter().all(|name| entries.iter().any(|entry| entry["service"] == *name)), "{entries:?}");
        Ok(entries.iter().map(|entry| entry[field].clone()).collect())
    }

    async fn check_active(&self, active: usize) -> Result<()> {
        let regions = self.status_of_services("placements", "active").await?;
        ensure!(regions.iter().all(|region| region == REGIONS[active]), "they run in {regions:?}");
        ensure!(self.testbed.daemon.client.runs().await?.iter().all(|run| run.ended.is_some()), "a run is active");
        for index in 0..self.services.len() {
            for region in REGIONS {
                let url = format!("http://127.0.0.1:{}/health/{region}-{index}", self.switch_port);
                let status = http_client().get(&url).send().await?.status();
                ensure!(status.is_success() == (region == REGIONS[active]), "{url} answers {status}");
            }
        }
        Ok(())
    }

    /// Waits until all services run in `region`, and only that region gets traffic.
    pub async fn wait_until_active(&self, region: usize) -> Result<()> {
        self.wait_for("the services to move", async || self.check_active(region).await).await
    }

    /// Also waits until they are protected, and a new write reaches the standby.
    pub async fn wait_until_protected(&self, active: usize) -> Result<()> {
        self.wait_for("the services to be protected", async || {
            self.check_active(active).await?;
            let probes = self.testbed.daemon.client.status().await?.probes;
            ensure!(probes.iter().all(|probe| probe.health == Health::Up), "a probe is not up");
            let reasons = self.status_of_services("protection", "unprotected").await?;
            ensure!(reasons.iter().all(Value::is_null), "{reasons:?}");
            Ok(())
        })
        .await?;
        let key = jiff::Timestamp::now().to_string();
        self.write(active, &key).await?;
        self.wait_for_key(1 - active, &key).await
    }

    /// Waits until all services are unprotected, and a page contains `text`.
    pub async fn wait_for_page(&self, text: &str) -> Result<()> {
        self.wait_for("a page", async || {
            let reasons = self.status_of_services("protection", "unprotected").await?;
            ensure!(!reasons.iter().any(Value::is_null), "a service is protected");
            let mut pages = self.testbed.regions.notices();
            pages.retain(|notice| notice["importance"] == "page");
            ensure!(pages.iter().any(|page| page.to_string().contains(text)), "none has {text:?}: {pages:?}");
            Ok(())
        })
        .await
    }

    /// Waits until `audit list` has an entry with each of these values, and returns all entries.
    pub async fn wait_for_audit(&self, values: Value) -> Result<Vec<Value>> {
        let values = values.as_object().context("not a table")?;
        self.wait_for("an entry in the audit log", async || {
            let records: Vec<Value> = serde_json::from_str(&self.output(&["audit", "list", "--json"]).await?)?;
            let entries: Vec<Value> = records.iter().map(|record| record["entry"].clone()).collect();
            ensure!(entries.iter().any(|entry| values.iter().all(|(key, value)| entry[key] == *value)), "{values:?}");
            Ok(entries)
        })
        .await
    }
}
