//! Two regions with a Redis server each, and daemons that route by health switches.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use failoverd::api::client::Client;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::fixture::WAIT_TIMEOUT;
use crate::fleet::process::{Failoverd, RunningProcess};
use crate::fleet::servers::http_app::{LocalApp, MockResponse};
use crate::fleet::servers::redis::{Redis, RedisOptions};
use crate::fleet::{eventually, http_client, port, scratch_dir};

pub const EAST: usize = 0;
pub const WEST: usize = 1;
const REGIONS: [&str; 2] = ["east", "west"];

/// The database and the application of each region. East starts as the primary.
pub struct Regions {
    pub redis: [Redis; 2],
    apps: [LocalApp; 2],
}

impl Regions {
    pub async fn start() -> Result<Self> {
        let east = Redis::primary(RedisOptions { durable: true, ..RedisOptions::default() }).await?;
        east.call::<()>(&["SET", "first-order", "1"]).await?;
        let west = east.replica().await?;
        Ok(Self { redis: [east, west], apps: [LocalApp::start("east").await?, LocalApp::start("west").await?] })
    }

    pub fn lose(&mut self, region: usize) {
        self.redis[region].kill9();
        self.apps[region].set(Some(MockResponse::status(503)));
    }

    /// Brings east back as a writable primary, with the data that it had.
    pub async fn recover_east(&mut self) -> Result<()> {
        self.apps[EAST].set(None);
        self.redis[EAST].restart().await
    }

    pub async fn write(&self, region: usize, key: &str) -> Result<()> {
        self.redis[region].call(&["SET", key, "1"]).await
    }

    pub async fn wait_for_key(&self, region: usize, key: &str) -> Result<()> {
        eventually(WAIT_TIMEOUT, key, async || {
            ensure!(self.redis[region].call::<bool>(&["EXISTS", key]).await?, "{} lacks it", REGIONS[region]);
            Ok(())
        })
        .await
    }

    /// Returns the number of times that a server was told to change its role.
    pub async fn role_changes(&self, region: usize) -> Result<u32> {
        let stats: String = self.redis[region].call(&["INFO", "commandstats"]).await?;
        let calls = stats.lines().find_map(|line| line.strip_prefix("cmdstat_replicaof:calls=")?.split(',').next());
        Ok(calls.unwrap_or("0").parse()?)
    }
}

/// A daemon with its own state, switches and receiver.
pub struct Daemon {
    process: Option<RunningProcess>,
    client: Client,
    receiver: LocalApp,
    name: &'static str,
    services: Vec<&'static str>,
    /// Further lines of the last service's table.
    extra_keys: String,
    switch_port: u16,
    dir: TempDir,
}

impl Daemon {
    pub async fn start(name: &'static str, regions: &Regions, services: &[&'static str]) -> Result<Self> {
        Self::start_with(name, regions, services, String::new()).await
    }

    pub async fn start_with(
        name: &'static str,
        regions: &Regions,
        services: &[&'static str],
        extra_keys: String,
    ) -> Result<Self> {
        let (dir, receiver) = (scratch_dir("placement")?, LocalApp::start("pager").await?);
        let client = Client::new(&dir.path().join("socket"))?;
        let mut daemon =
            Self { process: None, client, receiver, name, services: Vec::new(), extra_keys, switch_port: port()?, dir };
        daemon.configure(regions, services)?;
        daemon.resume()?;
        Ok(daemon)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Declares the services on one database. Their switches are named by position, so they outlast a rename.
    pub fn configure(&mut self, regions: &Regions, services: &[&'static str]) -> Result<()> {
        let (name, dir, port, receiver) = (self.name, self.dir.path().display(), self.switch_port, self.receiver.url());
        let mut text = format!(
            r#"daemon = {{ name = "{name}", mode = "auto", state = "sqlite:{dir}/state/state.db", socket = "{dir}/socket" }}
metrics.listen = ""
readiness.every = "0s"
defaults.probe = {{ interval = "200ms", timeout = "2s" }}
notify.pager = {{ from = "info", webhook.url = "{receiver}" }}
[policy]
startup_grace = "500ms"
tilt_for = "200ms"
cool_down = "1s"
failover_limit = 100
flap_damping.enabled = false
[health_switch]
listen = "127.0.0.1:{port}"
directory = "{dir}/switches"
"#
        );
        let [east_app, west_app] = regions.apps.each_ref().map(LocalApp::url);
        let [east_redis, west_redis] = regions.redis.each_ref().map(Redis::url);
        for (index, service) in services.iter().enumerate() {
            text += &format!(
                r#"[health_switch.switches.east-{index}]
initially = "on"
[health_switch.switches.west-{index}]
initially = "off"
[services.{service}]
regions = {REGIONS:?}
rto = "5m"
rpo = "2m"
confirm_for = "500ms"
health = {{ east = "{east_app}", west = "{west_app}" }}
database.redis.url = {{ east = "{east_redis}", west = "{west_redis}" }}
traffic.health_switch.name = "{{region}}-{index}"
"#
            );
        }
        text += &self.extra_keys;
        self.services = services.to_vec();
        Ok(std::fs::write(self.path("failoverd.toml"), text)?)
    }

    fn command(&self, arguments: &[&str]) -> Failoverd {
        Failoverd::new(env!("CARGO_BIN_EXE_failoverd")).args(arguments).arg("--config").arg(self.path("failoverd.toml"))
    }

    /// Runs a command, which must succeed.
    pub async fn run(&self, arguments: &[&str]) -> Result<()> {
        self.output(arguments).await.map(drop)
    }

    pub async fn output(&self, arguments: &[&str]) -> Result<String> {
        let output = self.command(arguments).run(WAIT_TIMEOUT).await?;
        ensure!(output.status.success(), "{arguments:?}: {}{}", output.stdout, output.stderr);
        Ok(output.stdout)
    }

    /// Starts the process, and forgets earlier pages.
    pub fn resume(&mut self) -> Result<()> {
        std::fs::create_dir_all(self.path("state"))?;
        self.receiver.clear_requests();
        self.process = Some(self.command(&["run"]).start()?);
        Ok(())
    }

    pub async fn stop(&mut self) -> Result<()> {
        self.process.take().context("it is not running")?.terminate(WAIT_TIMEOUT).await.map(drop)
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

    /// Polls `check`, and adds the daemon's view and its log to a failure.
    async fn wait_for(&self, description: &str, check: impl AsyncFnMut() -> Result<()>) -> Result<()> {
        let Err(error) = eventually(WAIT_TIMEOUT, description, check).await else { return Ok(()) };
        let mut text = self.process.as_ref().map(RunningProcess::stderr).unwrap_or_default();
        for verb in ["status", "runs"] {
            text += &self.command(&[verb]).run(WAIT_TIMEOUT).await?.stdout;
        }
        Err(error.context(text))
    }

    /// Returns a field of each service in a list of the status.
    async fn status_of_services(&self, list: &str, field: &str) -> Result<Vec<Value>> {
        let status = serde_json::to_value(self.client.status().await?)?;
        let entries = status[list].as_array().context("no service is listed")?;
        ensure!(entries.len() == self.services.len(), "{entries:?}");
        ensure!(self.services.iter().all(|name| entries.iter().any(|entry| entry["service"] == *name)), "{entries:?}");
        Ok(entries.iter().map(|entry| entry[field].clone()).collect())
    }

    async fn check_active(&self, active: usize) -> Result<()> {
        let regions = self.status_of_services("placements", "active").await?;
        ensure!(regions.iter().all(|region| region == REGIONS[active]), "they run in {regions:?}");
        ensure!(self.client.runs().await?.iter().all(|run| run.ended.is_some()), "a run is active");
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
    pub async fn wait_until_protected(&self, regions: &Regions, active: usize) -> Result<()> {
        self.wait_for("the services to be protected", async || {
            self.check_active(active).await?;
            let probes = self.client.status().await?.probes;
            ensure!(probes.iter().all(|probe| probe.health == kernel::model::Health::Up), "a probe is not up");
            let reasons = self.status_of_services("protection", "unprotected").await?;
            ensure!(reasons.iter().all(Value::is_null), "{reasons:?}");
            Ok(())
        })
        .await?;
        let key = jiff::Timestamp::now().to_string();
        regions.write(active, &key).await?;
        regions.wait_for_key(1 - active, &key).await
    }

    /// Waits until all services are unprotected, and a page contains `text`.
    pub async fn wait_for_page(&self, text: &str) -> Result<()> {
        self.wait_for("a page", async || {
            let reasons = self.status_of_services("protection", "unprotected").await?;
            ensure!(!reasons.iter().any(Value::is_null), "a service is protected");
            let requests = self.receiver.recorded_requests();
            let notices = requests.iter().filter_map(|request| serde_json::from_str::<Value>(&request.body).ok());
            let pages: Vec<Value> = notices.filter(|notice| notice["importance"] == "page").collect();
            ensure!(pages.iter().any(|page| page.to_string().contains(text)), "none has {text:?}: {pages:?}");
            Ok(())
        })
        .await
    }

    /// Waits until `audit list` has an entry with each of these values, and returns all entries.
    pub async fn wait_for_audit(&self, values: Value) -> Result<Vec<Value>> {
        let values = values.as_object().context("not a table")?;
        let mut entries = Vec::new();
        self.wait_for("an entry in the audit log", async || {
            let records: Vec<Value> = serde_json::from_str(&self.output(&["audit", "list", "--json"]).await?)?;
            entries = records.iter().map(|record| record["entry"].clone()).collect();
            ensure!(entries.iter().any(|entry| values.iter().all(|(key, value)| entry[key] == *value)), "{values:?}");
            Ok(())
        })
        .await?;
        Ok(entries)
    }

    pub async fn run_count(&self) -> Result<usize> {
        Ok(self.client.runs().await?.len())
    }
}
