//! The owner's data and settings are as they would be without us.
//!
//! A history starts with a primary, an empty server for the other region, and a twin: a server that `failoverd` never
//! sees. A draw is a few operations of the owner, which the twin gets too, and then one [`Move`] of ours. After each of
//! them, the same clients must get the same answers from the active server and from the twin, unless the daemon had
//! named the difference beforehand.
//!
//! `DRAWS=50 SEED=7` plays more draws, and others. Each history has a seed of its own, which a failure names.
//! `TWIN_BINARY=PATH` tries another build of `failoverd`, such as an earlier release.

mod mysql;
mod postgres;
mod redis;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use fastrand::Rng;
use fleet::child::last_lines;
use fleet::daemon::{Daemon, describe_run};
use fleet::process::Failoverd;
use fleet::servers::http_app::LocalApp;
use fleet::two_way::TIMEOUT;
use fleet::two_way::database::REGIONS;
use fleet::two_way::testbed::write_config;
use fleet::{eventually, scratch_dir};
use kernel::model::{Health, RunResult};
use kernel::report::view::{RunView, StepStateView};
use serde_json::Value;
use tempfile::TempDir;

const DRAWS_PER_HISTORY: u64 = 5;
/// The time for which answers may differ, as while a server starts or reloads.
const SETTLING_TIME: Duration = Duration::from_secs(30);

/// What clients are told, by subject. A subject is the word by which the daemon would name a difference: a setting, a
/// table or a login. An error that a client gets is an answer too.
type Answers = BTreeMap<String, String>;

/// The two servers of the service, and the twin. A `region` is an index into [`REGIONS`].
trait Servers: Sized {
    /// Something that the owner does.
    type Operation: Debug;

    /// Starts a primary in the first region, an empty server in the second, and the twin. All three get the same
    /// settings, which may be drawn. `dir` is the daemon's, for its secrets.
    async fn start(binary: &Path, dir: &Path, random: &mut Rng) -> Result<Self>;

    /// Returns the `database.*` lines of the service. Other tables of the configuration may follow them.
    fn declaration(&self) -> String;

    /// Draws what the owner does next.
    async fn draw(&mut self, random: &mut Rng) -> Result<Self::Operation>;

    /// Does that on the twin and on the service, as the manual says.
    async fn apply(&mut self, operation: &Self::Operation, service: &Service) -> Result<()>;

    /// Runs beside a move, for what the owner does during a copy. `perform` must be awaited once.
    async fn during<T>(&mut self, _next: Move, _random: &mut Rng, perform: impl Future<Output = T>) -> Result<T> {
        Ok(perform.await)
    }

    /// Asks the server of a region, or the twin for `None`.
    async fn answers(&self, region: Option<usize>) -> Result<Answers>;

    /// Returns the names of what the owner has set so far. The daemon may refuse a move if it names one of them.
    fn subjects(&self) -> Vec<String>;

    /// Fails unless the other region replicates from `active`, and has all its writes.
    async fn check_caught_up(&self, active: usize) -> Result<()>;

    /// Kills the processes of a region, like a power loss.
    async fn kill(&mut self, region: usize) -> Result<()>;

    /// Starts the processes of a killed region, like a reboot.
    async fn boot(&mut self, region: usize) -> Result<()>;

    /// Returns the ends of the servers' logs.
    fn log(&self) -> String;
}

/// Something that `failoverd` does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Move {
    FirstStandby,
    Switchover,
    /// The active region is killed first.
    Failover,
    /// The killed region boots first. It follows each failover.
    Rejoin,
}

/// The daemon, and what it has said.
struct Service {
    /// The region in which the service runs.
    active: usize,
    has_standby: bool,
    daemon: Daemon,
    chat: LocalApp,
    binary: PathBuf,
    dir: TempDir,
}

impl Service {
    async fn start(binary: PathBuf, dir: TempDir, declaration: &str) -> Result<Self> {
        let chat = LocalApp::start("chat").await?;
        // A restart by the owner is over before an outage is confirmed.
        let tables = format!(
            "[notify.chat]\nfrom = \"info\"\nwebhook.url = {:?}\n[services.shop]\nregions = {REGIONS:?}\nrto = \"15m\"\n\
             rpo = \"5m\"\nconfirm_for = \"5m\"\n{declaration}\n",
            chat.url()
        );
        write_config(dir.path(), "dr", &tables)?;
        let run = Failoverd::new(&binary).args(["run", "--config"]).arg(dir.path().join("failoverd.toml"));
        let daemon = Daemon::start(run, &dir.path().join("failoverd.sock"), None)?;
        let service = Self { active: 0, has_standby: false, daemon, chat, binary, dir };
        eventually(TIMEOUT, "the daemon", async || service.daemon.client.status().await).await?;
        Ok(service)
    }

    fn command(&self, arguments: &[&str]) -> Failoverd {
        Failoverd::new(&self.binary).args(arguments).arg("--config").arg(self.dir.path().join("failoverd.toml"))
    }

    /// Runs a subcommand, which must succeed, and returns its output.
    async fn output(&self, arguments: &[&str]) -> Result<String> {
        let output = self.command(arguments).run(TIMEOUT).await?;
        ensure!(output.status.success(), "{arguments:?}: {}{}", output.stdout, output.stderr);
        Ok(output.stdout)
    }

    /// Returns all that a person has been told by now: notices, the evidence of steps, and problems of readiness.
    async fn remarks(&self) -> Result<String> {
        fn reasons(value: &Value) -> String {
            match value {
                Value::Object(finding) if finding.contains_key("subject") => {
                    format!("{:?} {:?}", finding.get("reason"), finding.get("measured"))
                }
                Value::Object(fields) => fields.values().map(reasons).collect(),
                Value::Array(values) => values.iter().map(reasons).collect(),
                _ => String::new(),
            }
        }
        let findings = self.command(&["readiness", "--now", "--json"]).run(TIMEOUT).await?.stdout;
        let mut text = reasons(&serde_json::from_str(&findings).unwrap_or_default());
        text.extend(self.chat.recorded_requests().into_iter().map(|request| request.body));
        text.extend(self.daemon.client.runs().await?.iter().map(describe_run));
        Ok(text)
    }

    /// Gives a command until it is accepted: the daemon refuses while it has not probed a server that has just started.
    async fn order(&self, arguments: &[&str]) -> Result<()> {
        eventually(SETTLING_TIME, "the command to be accepted", async || self.output(arguments).await).await.map(drop)
    }

    /// Waits for a new run of a plan. Fails with its steps if it stops.
    async fn wait_for_run(&self, known: &[RunView], plan: &str) -> Result<()> {
        let client = &self.daemon.client;
        let run = eventually(TIMEOUT * 2, plan, async || {
            let is_new = |run: &RunView| known.iter().all(|other| other.id != run.id);
            let run = client.runs().await?.into_iter().find(|run| is_new(run) && run.plan.as_str().starts_with(plan));
            let run = client.run(&run.context("it has not started")?.id).await?;
            let has_stopped = run.steps.iter().any(|step| step.state == StepStateView::Parked);
            ensure!(run.result.is_some() || has_stopped, "{}", describe_run(&run));
            Ok(run)
        });
        let run = run.await?;
        ensure!(run.result == Some(RunResult::Done), "{}", describe_run(&run));
        Ok(())
    }

    /// Makes a move, and waits for its run.
    async fn perform(&self, next: Move, known: &[RunView]) -> Result<()> {
        let other = REGIONS[1 - self.active];
        let plan = match next {
            Move::FirstStandby => {
                self.order(&["reprotect", "shop", "--region", other]).await?;
                "shop-reprotect"
            }
            Move::Switchover => {
                self.order(&["switchover", "shop", "--to", other, "--yes"]).await?;
                "shop-switchover"
            }
            Move::Failover => {
                self.order(&["failover", &format!("shop@{other}"), "--yes"]).await?;
                "shop-failover"
            }
            Move::Rejoin => "shop-reprotect",
        };
        self.wait_for_run(known, plan).await
    }

    /// Fails unless no run is active and every probe is up.
    async fn check_quiet(&self) -> Result<()> {
        let status = self.daemon.client.status().await?;
        let unwell = status.probes.iter().find(|probe| probe.health != Health::Up);
        ensure!(unwell.is_none() && status.runs.is_empty(), "{unwell:?}, {} active runs", status.runs.len());
        Ok(())
    }
}

/// How a draw has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Same,
    /// An answer differs, and the daemon had named its subject.
    DifferenceNamed,
    /// The daemon has refused or stopped a move, and named the cause. That ends the history.
    RefusalNamed,
}

struct History<S> {
    service: Service,
    servers: S,
    random: Rng,
    /// What the daemon had said before its last move.
    remarks: String,
}

/// True if `text` has `subject` as a whole word.
fn names(text: &str, subject: &str) -> bool {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let is_whole = |(at, _)| !text[..at].ends_with(is_word) && !text[at + subject.len()..].starts_with(is_word);
    text.match_indices(subject).any(is_whole)
}

impl<S: Servers> History<S> {
    async fn start(seed: u64) -> Result<Self> {
        let binary = PathBuf::from(std::env::var_os("TWIN_BINARY").unwrap_or(super::BINARY.into()));
        let (dir, mut random) = (scratch_dir("twin")?, Rng::with_seed(seed));
        let servers = S::start(&binary, dir.path(), &mut random).await?;
        let service = Service::start(binary, dir, &servers.declaration()).await?;
        Ok(Self { service, servers, random, remarks: String::new() })
    }

    async fn compare(&self) -> Result<Outcome> {
        eventually(SETTLING_TIME, "the same answers as from the twin", async || {
            let twin = self.servers.answers(None).await?;
            let ours = self.servers.answers(Some(self.service.active)).await?;
            ensure!(!twin.is_empty(), "the twin was not asked anything");
            let subjects: BTreeSet<&String> = twin.keys().chain(ours.keys()).collect();
            let (named, unnamed): (Vec<&String>, Vec<&String>) = subjects
                .into_iter()
                .filter(|subject| twin.get(*subject) != ours.get(*subject))
                .partition(|subject| names(&self.remarks, subject));
            let describe = |subject: &&String| {
                format!("\n{subject}: {:?}, but the twin says {:?}", ours.get(*subject), twin.get(*subject))
            };
            ensure!(unnamed.is_empty(), "{}", unnamed.iter().map(describe).collect::<String>());
            if named.is_empty() {
                return Ok(Outcome::Same);
            }
            println!("  named beforehand: {named:?}");
            Ok(Outcome::DifferenceNamed)
        })
        .await
    }

    async fn wait_until_protected(&self) -> Result<()> {
        eventually(TIMEOUT, "the standby to have all writes", async || {
            self.servers.check_caught_up(self.service.active).await?;
            self.service.check_quiet().await
        })
        .await
    }

    async fn make(&mut self, next: Move) -> Result<Outcome> {
        println!("  {next:?}");
        let (active, known) = (self.service.active, self.service.daemon.client.runs().await?);
        match next {
            Move::FirstStandby | Move::Switchover => self.remarks = self.service.remarks().await?,
            Move::Failover => {
                self.remarks = self.service.remarks().await?;
                self.servers.kill(active).await?;
            }
            Move::Rejoin => self.servers.boot(1 - active).await?,
        }
        let perform = self.service.perform(next, &known);
        if let Err(error) = self.servers.during(next, &mut self.random, perform).await? {
            // Once the region is lost, it is too late to name an obstacle.
            let reason = if next == Move::Failover { self.remarks.clone() } else { format!("{error:#}") };
            let Some(subject) = self.servers.subjects().into_iter().find(|subject| names(&reason, subject)) else {
                return Err(error);
            };
            println!("  refused, naming {subject}: {error:#}");
            if next != Move::Failover {
                self.compare().await?;
            }
            return Ok(Outcome::RefusalNamed);
        }
        if matches!(next, Move::Switchover | Move::Failover) {
            self.service.active = 1 - active;
        }
        self.service.has_standby = next != Move::Failover;
        if self.service.has_standby {
            self.wait_until_protected().await?;
        }
        self.compare().await
    }

    async fn draw(&mut self) -> Result<Outcome> {
        let mut outcome = Outcome::Same;
        for _ in 0..self.random.u8(2..=4) {
            let operation = self.servers.draw(&mut self.random).await?;
            println!("  {operation:?}");
            self.servers.apply(&operation, &self.service).await.with_context(|| format!("{operation:?}"))?;
            outcome = outcome.max(self.compare().await.with_context(|| format!("after {operation:?}"))?);
        }
        let moves: &[Move] = if self.service.has_standby {
            self.wait_until_protected().await?;
            if self.random.bool() { &[Move::Switchover] } else { &[Move::Failover, Move::Rejoin] }
        } else {
            &[Move::FirstStandby]
        };
        for &next in moves {
            outcome = outcome.max(self.make(next).await.with_context(|| format!("{next:?}"))?);
            if outcome == Outcome::RefusalNamed {
                break;
            }
        }
        Ok(outcome)
    }
}

/// Plays `DRAWS` draws from `SEED` on, or else these defaults. A history that fails does not keep the others from running.
async fn play<S: Servers>(default_seed: u64, default_draws: u64) -> Result<()> {
    let number = |name: &str, default: u64| std::env::var(name).map_or(Ok(default), |text| text.parse());
    let (mut seed, mut left) = (number("SEED", default_seed)?, number("DRAWS", default_draws)?);
    let (mut counts, mut failed_seeds) = (BTreeMap::<Outcome, u32>::new(), Vec::new());
    while left > 0 {
        println!("SEED={seed}");
        let mut history = History::<S>::start(seed).await.with_context(|| format!("SEED={seed}"))?;
        for _ in 0..left.min(DRAWS_PER_HISTORY) {
            left -= 1;
            match history.draw().await {
                Ok(outcome) => {
                    *counts.entry(outcome).or_default() += 1;
                    if outcome == Outcome::RefusalNamed {
                        break;
                    }
                }
                Err(error) => {
                    let log = last_lines(&history.service.daemon.process.stderr(), 15);
                    println!("SEED={seed} FAILED: {error:#}\n{log}\n{}", history.servers.log());
                    failed_seeds.push(seed);
                    break;
                }
            }
        }
        seed += 1;
    }
    println!("draws: {counts:?}, failed: {}", failed_seeds.len());
    if !failed_seeds.is_empty() {
        bail!("the histories with these seeds have failed: {failed_seeds:?}");
    }
    Ok(())
}
