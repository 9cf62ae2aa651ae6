//! A daemon and two witnesses as separate processes, with certificates from `failoverd certs`.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use failoverd::api::client::Client;
use kernel::model::Health;
use tempfile::TempDir;

use super::vote_log::{VOTE_LOG_ENV, parse_vote_log};
use crate::support::harness;
use fleet::process::{Failoverd, RunningProcess};
use fleet::{START_TIMEOUT, eventually, port, scratch_dir};

/// The name and failure domain of each vantage. The first is the daemon.
const VANTAGES: [(&str, &str); 3] = [("bench", "us-west-2"), ("eu", "eu-central-1"), ("ap", "ap-east-1")];

/// The three running vantages.
pub struct Vantages {
    dir: TempDir,
    /// The processes, starting with the daemon.
    processes: Vec<RunningProcess>,
}

impl Vantages {
    /// Starts the vantages, probing the port `target`.
    pub async fn start(target: u16) -> Result<Self> {
        let temp_dir = scratch_dir("vantages")?;
        let dir = temp_dir.path();
        run_certs(dir, &["init"]).await?;
        for (name, domain) in VANTAGES {
            run_certs(dir, &["issue", name, "--domain", domain, "--host", "127.0.0.1"]).await?;
            let home = dir.join(name);
            std::fs::create_dir(&home)?;
            std::fs::copy(dir.join("ca.pem"), home.join("ca.pem"))?;
            std::fs::copy(dir.join(format!("{name}.pem")), home.join("own.pem"))?;
            std::fs::copy(dir.join(format!("{name}.key")), home.join("own.key"))?;
        }
        std::fs::write(dir.join("failoverd.toml"), configuration(dir, target, [port()?, port()?]))?;
        let mut this = Self { dir: temp_dir, processes: Vec::new() };
        for (index, (name, _)) in VANTAGES.into_iter().enumerate() {
            let args = if index == 0 { vec!["run"] } else { vec!["witness", name] };
            let process = Failoverd::new(harness::binary())
                .args(args)
                .arg("--config")
                .arg(this.dir.path().join("failoverd.toml"))
                .dir(this.dir.path().join(name))
                .env(VOTE_LOG_ENV.0, VOTE_LOG_ENV.1)
                .env("FAILOVERD__METRICS__LISTEN", format!("127.0.0.1:{}", port()?))
                .start()?;
            this.processes.push(process);
        }
        Ok(this)
    }

    /// Waits until all three vote Up and the verdict is Up.
    pub async fn wait_until_healthy(&self) -> Result<()> {
        let client = Client::new(&self.dir.path().join("failoverd.sock"))?;
        eventually(START_TIMEOUT, "all vantages to see it up", async || {
            let status = client.status().await?;
            ensure!(status.probes.iter().all(|probe| probe.health == Health::Up), "{:?}", status.probes);
            for process in &self.processes {
                let last = parse_vote_log(&process.stderr()).last();
                ensure!(last.as_ref().is_some_and(|entry| entry.vote == Health::Up), "{last:?}");
            }
            Ok(())
        })
        .await
    }

    /// Waits for the Down verdict after the kill at `killed_at`. Returns the time of each vote and of the verdict.
    pub async fn wait_for_down(&self, killed_at: i64) -> Result<(Vec<i64>, i64)> {
        eventually(START_TIMEOUT, "three votes and a verdict", async || {
            let mut votes = Vec::new();
            for process in &self.processes {
                let down = parse_vote_log(&process.stderr())
                    .find(|entry| entry.unix_us >= killed_at && entry.vote == Health::Down);
                votes.push(down.context("a vantage has not voted yet")?.unix_us);
            }
            let log = self.processes[0].stderr();
            let down = parse_vote_log(&log).find(|entry| entry.unix_us >= killed_at && entry.verdict == Health::Down);
            Ok((votes, down.context("there is no verdict yet")?.unix_us))
        })
        .await
    }
}

async fn run_certs(dir: &Path, arguments: &[&str]) -> Result<()> {
    let run = Failoverd::new(harness::binary()).arg("certs").args(arguments).arg("--folder").arg(dir);
    let output = run.run(Duration::from_secs(20)).await?;
    ensure!(output.status.success(), "{arguments:?}: {}", output.stderr);
    Ok(())
}

fn configuration(dir: &Path, target: u16, listen_ports: [u16; 2]) -> String {
    // Each vantage gets its own metrics address from the environment.
    let common = harness::common_config(dir, "alert-only", "")
        .replace("name = \"bench\"", "name = \"bench\"\nfailure_domain = \"us-west-2\"");
    let mut text = format!(
        r#"{common}
[log]
format = "json"
[quorum]
vantages = 2
[vantage_tls]
ca_file = "ca.pem"
certificate_file = "own.pem"
key_file = "own.key"
[probes.api]
interval = "200ms"
fast_interval = "20ms"
timeout = "200ms"
fall = 3
rise = 1
http = {{ url = "http://127.0.0.1:{target}/health" }}
[scenarios.outage]
severity = "P1"
when = "api"
confirm_for = "0s"
rto = "1h"
"#
    );
    for ((name, domain), port) in VANTAGES[1..].iter().zip(listen_ports) {
        text.push_str(&format!(
            "[witnesses.{name}]\ndomain = \"{domain}\"\nurl = \"https://127.0.0.1:{port}\"\nlisten = \"127.0.0.1:{port}\"\n"
        ));
    }
    text
}
