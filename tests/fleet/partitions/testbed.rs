//! The running test environment. It plays episodes of faults and produces a history of what happened.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures::StreamExt;
use kernel::model::{Health, HumanDuration};
use kernel::report::view::StatusView;
use rustix::process::Signal;
use tempfile::TempDir;
use tokio::time::Instant;

use super::fault::{FaultKind, Rule};
use super::helper::{HelperLauncher, now_micros};
use super::history::{Budget, ClientRequest, History, InjectedFault, StatusSample};
use super::net::Network;
use super::schedule::Episode;
use super::topology::{ANCHORS, CLIENTS, Node};
use crate::child::Proc;
use crate::daemon::Client;
use crate::process::{Failoverd, ProcessOutput, RunningProcess};
use crate::{START_TIMEOUT, eventually, scratch_dir};

const API_PORT: u16 = 8080;
const DB_PORT: u16 = 5432;
const ANCHOR_PORT: u16 = 443;
/// Port of the endpoint that the plan calls. It is on the daemon's loopback, so network faults do not affect it.
const RECORDER_PORT: u16 = 9000;
const CONFIG_ARGS: [&str; 2] = ["--config", "failoverd.toml"];
/// Timeout of each probe.
const PROBE_TIMEOUT: Duration = Duration::from_millis(800);
/// Time within which the daemon must be back to normal after all faults are healed.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(20);

/// The helper servers and clients.
struct Helpers {
    primary: Option<Proc>,
    _others: Vec<Proc>,
}

/// Both regions, the vantages and the clients.
pub struct Testbed {
    network: Network,
    launcher: HelperLauncher,
    binary: PathBuf,
    dir: TempDir,
    helpers: Helpers,
    vantages: BTreeMap<&'static str, RunningProcess>,
    statuses: Arc<Mutex<Vec<StatusSample>>>,
    watcher: Option<tokio::task::JoinHandle<()>>,
    active_faults: Vec<FaultKind>,
    faults: Vec<InjectedFault>,
    recovery_timeouts: Vec<i64>,
    recovered_at: Vec<i64>,
    primary_starts: u32,
}

impl Drop for Testbed {
    fn drop(&mut self) {
        if let Some(watcher) = &self.watcher {
            watcher.abort();
        }
    }
}

/// Returns the failoverd configuration, with its files in `dir`.
fn config(dir: &Path) -> String {
    let dir = dir.display();
    let anchors: Vec<String> =
        (0..ANCHORS).map(|number| format!("\"{}:{ANCHOR_PORT}\"", Node::Anchor(number).address())).collect();
    let (anchors, primary, backup) = (anchors.join(", "), Node::Primary.address(), Node::Backup.address());
    let timeout = HumanDuration(PROBE_TIMEOUT);
    let (east, eu) = (Node::East.address(), Node::Eu.address());
    format!(
        r#"[daemon]
name = "shop"
failure_domain = "us-west-2"
mode = "auto"
state = "sqlite:{dir}/state.db"
socket = "{dir}/failoverd.sock"
shutdown_grace = "1s"
[policy]
startup_grace = "0s"
cool_down = "0s"
failover_limit = 10000
tilt_for = "1s"
[policy.flap_damping]
enabled = false
[quorum]
vantages = 2
[vantage_tls]
ca_file = "{dir}/ca.pem"
certificate_file = "own.pem"
key_file = "own.key"
[witnesses.east]
domain = "us-east-1"
url = "https://{east}:7946"
[witnesses.eu]
domain = "eu-central-1"
url = "https://{eu}:7946"
[regions.us-east-1]
role = "primary"
[regions.us-west-2]
role = "backup"
[defaults.probe]
interval = "400ms"
timeout = "{timeout}"
fall = 3
rise = 2
[probes.api]
region = "us-east-1"
http = {{ url = "http://{primary}:{API_PORT}/health" }}
[probes.db]
region = "us-east-1"
http = {{ url = "http://{primary}:{DB_PORT}/ready" }}
[probes.backup-api]
region = "us-west-2"
http = {{ url = "http://{backup}:{API_PORT}/health" }}
[anchors]
tcp = [{anchors}]
at_least = 1
[scenarios.regional-outage]
severity = "P0"
when = {{ all = ["api", "db"] }}
requires = ["backup-api"]
confirm_for = "3s"
rto = "1h"
plan = "failover"
[plans.failover.steps.record]
http.request = {{ url = "http://127.0.0.1:{RECORDER_PORT}/failover", json = {{ state = "failing over" }}, effect = "notify", idempotent = true }}
timeout = "5s"
estimate = "100ms"
"#
    )
}

impl Testbed {
    /// Starts all processes and returns once the daemon sees every target up.
    pub async fn start(binary: PathBuf, launcher: HelperLauncher) -> Result<Self> {
        let (network, dir) = (Network::new(&Node::all()).await?, scratch_dir("partitions")?);
        std::fs::write(dir.path().join("failoverd.toml"), config(dir.path()))?;
        let helpers = Helpers { primary: None, _others: Vec::new() };
        let mut testbed = Self {
            network,
            launcher,
            binary,
            dir,
            helpers,
            vantages: BTreeMap::new(),
            statuses: Arc::default(),
            watcher: None,
            active_faults: Vec::new(),
            faults: Vec::new(),
            recovery_timeouts: Vec::new(),
            recovered_at: Vec::new(),
            primary_starts: 0,
        };
        testbed.issue_certificates().await?;
        testbed.start_helpers().await?;
        for (name, node, args) in [
            ("east", Node::East, &["witness", "east", CONFIG_ARGS[0], CONFIG_ARGS[1]] as &[&str]),
            ("eu", Node::Eu, &["witness", "eu", CONFIG_ARGS[0], CONFIG_ARGS[1]]),
            ("shop", Node::Daemon, &["run", CONFIG_ARGS[0], CONFIG_ARGS[1]]),
        ] {
            let running = testbed.failoverd(Some(node), args, &testbed.dir.path().join(name))?.start()?;
            testbed.vantages.insert(name, running);
        }
        testbed.wait_for_normal(START_TIMEOUT).await.with_context(|| testbed.log_tails())?;
        testbed.start_status_watcher().await?;
        Ok(testbed)
    }

    fn failoverd(&self, node: Option<Node>, args: &[&str], home: &Path) -> Result<Failoverd> {
        let program = match node {
            Some(node) => Failoverd::new("nsenter").args(self.network.nsenter_args(node)?).arg(&self.binary),
            None => Failoverd::new(&self.binary),
        };
        Ok(program.args(args).dir(home))
    }

    async fn run_cli(&self, args: &[&str]) -> Result<ProcessOutput> {
        let output = self.failoverd(None, args, self.dir.path())?.run(START_TIMEOUT).await?;
        ensure!(output.status.success(), "{args:?}: {}{}", output.stdout, output.stderr);
        Ok(output)
    }

    async fn issue_certificates(&self) -> Result<()> {
        self.run_cli(&["certs", "init", "--folder", "."]).await?;
        for (name, domain, node) in
            [("shop", "us-west-2", Node::Daemon), ("east", "us-east-1", Node::East), ("eu", "eu-central-1", Node::Eu)]
        {
            let host = node.address().to_string();
            self.run_cli(&["certs", "issue", name, "--domain", domain, "--host", &host, "--folder", "."]).await?;
            let home = self.dir.path().join(name);
            std::fs::create_dir_all(&home)?;
            for kind in ["pem", "key"] {
                std::fs::copy(self.dir.path().join(format!("{name}.{kind}")), home.join(format!("own.{kind}")))?;
            }
            std::fs::copy(self.dir.path().join("failoverd.toml"), home.join("failoverd.toml"))?;
        }
        Ok(())
    }

    async fn start_helpers(&mut self) -> Result<()> {
        self.start_primary().await?;
        let mut servers =
            vec![(Node::Backup, API_PORT, "backup".to_owned()), (Node::Daemon, RECORDER_PORT, "recorder".to_owned())];
        servers.extend((0..ANCHORS).map(|number| (Node::Anchor(number), ANCHOR_PORT, format!("anchor-{number}"))));
        for (node, port, name) in servers {
            let server = self.start_server(node, &name, &[port]).await?;
            self.helpers._others.push(server);
        }
        for number in 0..CLIENTS {
            let (name, target) = (format!("client-{number}"), (Node::Primary.address(), API_PORT).into());
            let program = self.launcher.client(&self.network, Node::Client(number), &self.log_path(&name), target)?;
            self.helpers._others.push(Proc::start(&name, program, &self.dir.path().join(format!("{name}.said")))?);
        }
        Ok(())
    }

    async fn start_primary(&mut self) -> Result<()> {
        self.primary_starts += 1;
        self.helpers.primary = Some(
            self.start_server(Node::Primary, &format!("primary-{}", self.primary_starts), &[API_PORT, DB_PORT]).await?,
        );
        Ok(())
    }

    fn log_path(&self, name: &str) -> PathBuf {
        self.dir.path().join(format!("{name}.log"))
    }

    async fn start_server(&self, node: Node, name: &str, ports: &[u16]) -> Result<Proc> {
        let log = self.log_path(name);
        let program = self.launcher.server(&self.network, node, &log, ports)?;
        let mut server = Proc::start(name, program, &self.dir.path().join(format!("{name}.said")))?;
        server
            .wait_ready(START_TIMEOUT, "it to listen", async || {
                ensure!(std::fs::read_to_string(&log)?.starts_with("ready"), "not yet");
                Ok(())
            })
            .await?;
        Ok(server)
    }

    fn client(&self) -> Result<Client> {
        Client::new(&self.dir.path().join("failoverd.sock"))
    }

    /// Returns the detection budget, as computed by `failoverd check`.
    pub async fn budget(&self) -> Result<Budget> {
        let report = self.run_cli(&["check", "--json", "--no-inspect", CONFIG_ARGS[0], CONFIG_ARGS[1]]).await?;
        let report: serde_json::Value = serde_json::from_str(&report.stdout)?;
        let time = |name: &str| -> Result<Duration> {
            let text = report["scenarios"][0][name].clone();
            Ok(serde_json::from_value::<HumanDuration>(text).with_context(|| format!("{name} in {report}"))?.get())
        };
        Ok(Budget { detection: time("detection")?, confirm_for: time("confirm_for")?, final_check: time("look")? })
    }

    /// Waits until every target is up, both witnesses respond, and no incident or run is open.
    async fn wait_for_normal(&self, timeout: Duration) -> Result<()> {
        let client = self.client()?;
        eventually(timeout, "the daemon to see everything up", async || {
            let status = client.status().await?;
            let unhealthy = status
                .probes
                .iter()
                .find(|probe| !probe.anchor && (probe.health != Health::Up || !probe.why.is_empty()));
            ensure!(unhealthy.is_none(), "{unhealthy:?}");
            ensure!(!status.scenarios.iter().any(|scenario| scenario.incident.is_some()), "an incident is open");
            ensure!(status.run.is_none(), "a run is active");
            Ok(())
        })
        .await
    }

    /// Starts recording each change of the daemon's status.
    async fn start_status_watcher(&mut self) -> Result<()> {
        let mut views = Box::pin(self.client()?.watch().await?);
        let statuses = self.statuses.clone();
        self.watcher = Some(tokio::spawn(async move {
            while let Some(view) = views.next().await {
                let sample = sample_status(&view);
                let mut statuses = statuses.lock().unwrap_or_else(PoisonError::into_inner);
                if statuses.last().is_none_or(|last| last.summary != sample.summary) {
                    statuses.push(sample);
                }
            }
        }));
        Ok(())
    }

    /// Plays one episode and waits until the daemon is back to normal.
    pub async fn play(&mut self, episode: &Episode) -> Result<()> {
        let started = Instant::now();
        let mut transitions: Vec<(Duration, bool, FaultKind)> = Vec::new();
        for fault in &episode.faults {
            transitions.extend([(fault.from, true, fault.kind), (fault.until, false, fault.kind)]);
        }
        // At the same instant, heal faults before injecting new ones.
        transitions.sort_by_key(|(at, is_start, _)| (*at, *is_start));
        for (at, is_start, kind) in transitions {
            tokio::time::sleep_until(started + at).await;
            if is_start { self.inject(kind).await? } else { self.heal(kind).await? }
        }
        if let Err(error) = self.wait_for_normal(RECOVERY_TIMEOUT).await {
            self.recovery_timeouts.push(now_micros());
            self.wait_for_normal(RECOVERY_TIMEOUT * 3).await.with_context(|| self.log_tails()).context(error)?;
        }
        self.recovered_at.push(now_micros());
        ensure!(self.watcher.as_ref().is_some_and(|watcher| !watcher.is_finished()), "the daemon stopped telling");
        Ok(())
    }

    async fn inject(&mut self, kind: FaultKind) -> Result<()> {
        self.faults.push(InjectedFault { kind, from: now_micros(), until: i64::MAX });
        self.active_faults.push(kind);
        match kind {
            FaultKind::Killed => self.primary()?.kill9(),
            FaultKind::Frozen => self.primary()?.signal(Signal::STOP)?,
            _ => self.apply_firewall().await?,
        }
        Ok(())
    }

    async fn heal(&mut self, kind: FaultKind) -> Result<()> {
        self.active_faults.retain(|active| *active != kind);
        match kind {
            FaultKind::Killed => self.start_primary().await?,
            FaultKind::Frozen => self.primary()?.signal(Signal::CONT)?,
            _ => self.apply_firewall().await?,
        }
        let is_active = |fault: &&mut InjectedFault| fault.kind == kind && fault.until == i64::MAX;
        let fault = self.faults.iter_mut().rev().find(is_active).context("mended what was whole")?;
        fault.until = now_micros();
        Ok(())
    }

    fn primary(&mut self) -> Result<&mut Proc> {
        self.helpers.primary.as_mut().context("there is no primary")
    }

    async fn apply_firewall(&self) -> Result<()> {
        let rules: Vec<Rule> = self.active_faults.iter().flat_map(|kind| kind.rules()).collect();
        self.network.apply(&rules).await
    }

    /// Returns the history recorded so far.
    pub fn history(&self) -> Result<History> {
        let mut history = History {
            faults: self.faults.clone(),
            recovery_timeouts: self.recovery_timeouts.clone(),
            recovered_at: self.recovered_at.clone(),
            ..History::default()
        };
        for number in 0..CLIENTS {
            history
                .clients
                .push(parse_client_log(&std::fs::read_to_string(self.log_path(&format!("client-{number}")))?)?);
        }
        let posted = std::fs::read_to_string(self.log_path("recorder"))?;
        let times = posted.lines().filter_map(|line| line.strip_prefix("posted ")).map(str::parse::<i64>);
        history.failovers = times.collect::<Result<_, _>>()?;
        history.statuses = self.statuses.lock().unwrap_or_else(PoisonError::into_inner).clone();
        for (name, vantage) in &self.vantages {
            history.log_lines.extend(vantage.stderr().lines().filter_map(|line| parse_log_line(name, line)));
        }
        Ok(history)
    }

    fn log_tails(&self) -> String {
        let tail = |text: String| text.lines().rev().take(12).collect::<Vec<_>>().join("\n");
        self.vantages
            .iter()
            .map(|(name, vantage)| format!("{name}, the newest first:\n{}\n", tail(vantage.stderr())))
            .collect()
    }
}

fn sample_status(view: &StatusView) -> StatusSample {
    let is_primary_probe = |name: &str| matches!(name, "api" | "db");
    let probes = view.probes.iter().filter(|probe| !probe.anchor);
    let mut fields: Vec<String> = probes
        .map(|probe| match probe.why.as_str() {
            "" => format!("{} {}", probe.name, probe.health),
            reason => format!("{} {} ({reason})", probe.name, probe.health),
        })
        .collect();
    let scenario = view.scenarios.first();
    let decision = scenario.and_then(|scenario| scenario.decision.as_ref());
    fields.extend(decision.map(|decision| format!("{decision:?}")));
    fields.extend(view.isolated.then(|| "isolated".to_owned()));
    fields.extend(view.tilt_until.map(|_| "tilt".to_owned()));
    let verdicts = view.probes.iter().filter(|probe| is_primary_probe(probe.name.as_str())).map(|probe| probe.health);
    StatusSample {
        at: now_micros(),
        verdicts: verdicts.collect(),
        condition: scenario.map_or(kernel::model::Truth::Unknown, |scenario| scenario.truth),
        stalled: view.tilt_until.is_some() || view.probes.iter().any(|probe| probe.why.starts_with("stalled")),
        summary: fields.join("; "),
    }
}

fn parse_client_log(text: &str) -> Result<Vec<ClientRequest>> {
    // Skip a line that is still being written.
    let complete = text.rfind('\n').map_or("", |end| &text[..end]);
    let parse = |line: &str| -> Result<ClientRequest> {
        let Some((at, answered)) = line.split_once(' ') else { bail!("a client wrote {line:?}") };
        Ok(ClientRequest { at: at.parse()?, answered_at: if answered == "-" { None } else { Some(answered.parse()?) } })
    };
    complete.lines().map(parse).collect()
}

/// Parses a log line and its timestamp.
fn parse_log_line(vantage: &str, line: &str) -> Option<(i64, String)> {
    let value: serde_json::Value = serde_json::from_str(line).ok()?;
    let time = value.get("timestamp").or_else(|| value.get("time"))?.as_str()?;
    let at: jiff::Timestamp = time.parse().ok()?;
    Some((at.as_microsecond(), format!("log of {vantage}: {line}")))
}
