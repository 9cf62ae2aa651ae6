//! failoverd on its own core, with thousands of HTTP probes on the counting server.

use anyhow::{Result, ensure};
use failoverd::api::client::Client;
use kernel::model::Health;
use tempfile::TempDir;

use super::cores::{Core, TASKSET, taskset_args};
use super::counting_server::CountingServer;
use super::vote_log::{VOTE_LOG_ENV, parse_vote_log};
use crate::support::harness;
use fleet::process::{Failoverd, RunningProcess};
use fleet::scratch_dir;

/// The number and settings of the probes.
#[derive(Clone, Copy, Debug)]
pub struct ProbeSet {
    /// Number of probes.
    pub probes: usize,
    /// The probe interval, in seconds. The timeout is one second and `fall` is three.
    pub interval: u64,
    /// Additional keys for each `http` table, with a leading comma.
    pub extra_keys: &'static str,
}

/// A running daemon.
pub struct Prober {
    /// The daemon's process.
    pub daemon: RunningProcess,
    probe_set: ProbeSet,
    dir: TempDir,
}

impl Prober {
    /// Starts the daemon and waits for a few rounds of every probe. It uses the target's count, because querying the
    /// daemon would distort the measurement.
    pub async fn start(probe_set: ProbeSet, targets: &mut CountingServer) -> Result<Self> {
        let this = Self::spawn(probe_set, targets)?;
        targets.wait_for_requests(3 * probe_set.probes as u64).await?;
        Ok(this)
    }

    /// Starts the daemon without waiting for its probes.
    pub fn spawn(probe_set: ProbeSet, targets: &CountingServer) -> Result<Self> {
        let dir = scratch_dir("many")?;
        let config = dir.path().join("failoverd.toml");
        std::fs::write(
            &config,
            harness::common_config(dir.path(), "alert-only", "") + &configuration(probe_set, targets),
        )?;
        let daemon = Failoverd::new(TASKSET)
            .args(taskset_args(Core::Prober))
            .arg(harness::binary())
            .args(["run", "--config"])
            .arg(&config)
            .env(VOTE_LOG_ENV.0, VOTE_LOG_ENV.1)
            .start()?;
        Ok(Self { daemon, probe_set, dir })
    }

    /// Returns an error unless every probe is up.
    pub async fn ensure_all_up(&self) -> Result<()> {
        let status = Client::new(&self.dir.path().join("failoverd.sock"))?.status().await?;
        ensure!(status.probes.len() == self.probe_set.probes, "{} probes", status.probes.len());
        let down = status.probes.iter().find(|probe| probe.health != Health::Up);
        ensure!(down.is_none(), "{down:?}");
        Ok(())
    }

    /// Returns the number of logged changes with the given vote.
    pub fn vote_count(&self, health: Health) -> usize {
        parse_vote_log(&self.daemon.stderr()).filter(|entry| entry.vote == health).count()
    }
}

fn configuration(probe_set: ProbeSet, targets: &CountingServer) -> String {
    let ProbeSet { probes, interval, extra_keys } = probe_set;
    let mut text = format!(
        "[log]\nformat = \"json\"\n\
         [defaults.probe]\ninterval = \"{interval}s\"\ntimeout = \"1s\"\nfall = 3\nrise = 1\n\
         [scenarios.first]\nseverity = \"P1\"\nwhen = \"p0\"\nconfirm_for = \"0s\"\nrto = \"1h\"\n"
    );
    for number in 0..probes {
        let port = targets.port(number);
        text.push_str(&format!(
            "[probes.p{number}]\nhttp = {{ url = \"http://127.0.0.1:{port}/health\"{extra_keys} }}\n"
        ));
    }
    text
}
