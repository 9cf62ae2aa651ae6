//! Runs the daemon as a process with a benchmark's configuration.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use crate::support::reference::DownReports;
use anyhow::{Result, ensure};
use failoverd::api::client::Client;
use futures::StreamExt;
use kernel::model::Health;
use kernel::report::view::StatusView;
use tempfile::TempDir;
use tokio::task::JoinHandle;

use fleet::process::{Failoverd, RunningProcess};
use fleet::{port, scratch_dir};

static BUILT_BINARY: OnceLock<PathBuf> = OnceLock::new();

/// Returns the path in `FAILOVERD_BENCH_BINARY`, or else the binary that a benchmark or cargo has built.
pub fn binary() -> PathBuf {
    let named = std::env::var_os("FAILOVERD_BENCH_BINARY").map(PathBuf::from);
    named.or_else(|| BUILT_BINARY.get().cloned()).unwrap_or_else(|| env!("CARGO_BIN_EXE_failoverd").into())
}

/// Replaces the binary that cargo has built for the rest of this run.
pub fn set_binary(path: PathBuf) {
    BUILT_BINARY.get_or_init(|| path);
}

/// A running daemon.
pub struct Harness {
    pub daemon: RunningProcess,
    pub client: Client,
    metrics_port: u16,
    _dir: TempDir,
}

impl Harness {
    /// Starts the daemon with the common configuration followed by `config_tail`.
    pub async fn start(mode: &str, config_tail: &str) -> Result<Self> {
        Self::start_in(scratch_dir("bench")?, mode, config_tail).await
    }

    /// Like `start`, but in a directory that may already hold state.
    pub async fn start_in(dir: TempDir, mode: &str, config_tail: &str) -> Result<Self> {
        let metrics = port()?;
        let common = common_config(dir.path(), mode, &format!("127.0.0.1:{metrics}"));
        let config = dir.path().join("failoverd.toml");
        std::fs::write(&config, format!("{common}\n{config_tail}"))?;
        let daemon = Failoverd::new(binary()).args(["run", "--config"]).arg(&config).start()?;
        let client = Client::new(&dir.path().join("failoverd.sock"))?;
        let mut this = Self { daemon, client, metrics_port: metrics, _dir: dir };
        this.wait_until_healthy().await?;
        Ok(this)
    }

    /// Waits until every probe is up and no incident is open.
    pub async fn wait_until_healthy(&mut self) -> Result<StatusView> {
        let client = self.client.clone();
        self.daemon
            .wait_ready(Duration::from_secs(30), "failoverd to see everything up", async || {
                let status = client.status().await?;
                let down = status.probes.iter().find(|probe| probe.health != Health::Up);
                ensure!(down.is_none(), "{down:?}");
                let open = status.scenarios.iter().find(|scenario| scenario.incident.is_some());
                ensure!(open.is_none() && status.run.is_none(), "an incident is open");
                Ok(status)
            })
            .await
    }

    /// Records the verdicts that the daemon pushes to its watchers, which happens once the incident is on disk. `label`
    /// returns the checker under which a scenario is reported.
    pub async fn spawn_watcher(&self, reports: DownReports, label: fn(&str) -> &'static str) -> Result<JoinHandle<()>> {
        let mut views = Box::pin(self.client.watch().await?);
        Ok(tokio::spawn(async move {
            while let Some(Ok(view)) = views.next().await {
                for scenario in &view.scenarios {
                    reports.record(label(scenario.name.as_str()), scenario.name.as_str(), scenario.incident.is_some());
                }
            }
        }))
    }

    /// See [`successful_probes`].
    pub async fn successful_probes(&self) -> Result<u64> {
        successful_probes(&format!("127.0.0.1:{}", self.metrics_port)).await
    }
}

/// Returns the number of probe attempts that have succeeded, from the metrics at `address`.
pub async fn successful_probes(address: &str) -> Result<u64> {
    let text = fleet::http_client().get(format!("http://{address}/metrics")).send().await?.text().await?;
    let attempts = text.lines().filter(|line| line.starts_with("failoverd_probe_attempts_total"));
    Ok(attempts.filter_map(|line| line.split_once("result=\"up\"} ")?.1.parse::<u64>().ok()).sum())
}

/// Returns the tables that every benchmark's configuration starts with.
pub fn common_config(dir: &Path, mode: &str, metrics: &str) -> String {
    let dir = dir.display();
    format!(
        r#"[daemon]
name = "bench"
mode = "{mode}"
state = "sqlite:{dir}/state.db"
socket = "{dir}/failoverd.sock"
[metrics]
listen = "{metrics}"
[policy]
startup_grace = "0s"
cool_down = "0s"
failover_limit = 10000
[policy.flap_damping]
enabled = false
[regions.primary]
role = "primary"
[regions.backup]
role = "backup"
"#
    )
}
