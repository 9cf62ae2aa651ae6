//! The three moves of a declared service, with the death of the daemon that makes them. One daemon is restarted, and a
//! cluster elects another leader. Both are judged alike, by the servers and by what the clients have written.

use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use async_trait::async_trait;
use fleet::child::last_lines;
use fleet::daemon::{Daemon, describe_run};
use fleet::eventually;
use fleet::process::{Failoverd, RunningProcess};
use fleet::two_way::database::{Fault, REGIONS};
use fleet::two_way::{Regions, TIMEOUT};
use kernel::model::{Decision, RunResult};
use kernel::report::view::RunView;

/// The lost region keeps writes that the standby lacks, so that each reprotect has something to save.
const FAULT: Fault = Fault::SilentLink;

/// One daemon, or a cluster of them.
#[async_trait(?Send)]
pub trait Daemons {
    /// Returns the daemon that acts, and what it watches.
    fn parts(&mut self) -> (&mut Daemon, &mut Regions);

    /// Returns a subcommand for the daemon that acts.
    fn command(&self, arguments: &[&str]) -> Failoverd;

    /// Gives the lead to a new process, which dies at this crash point.
    async fn arm(&mut self, point: &str) -> Result<()>;

    /// Ends that process if it still runs, and gives the lead to one without a crash point.
    async fn replace(&mut self) -> Result<()>;

    /// True if the successor of the process that has just died may not know how far the lost primary had come.
    fn may_be_unaware_of_the_outage(&self) -> Result<bool>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Move {
    Failover,
    Reprotect,
    Switchover,
}

impl Move {
    /// Each move starts from what the one before it leaves.
    pub const CYCLE: [Self; 3] = [Self::Failover, Self::Reprotect, Self::Switchover];

    fn plan(self) -> &'static str {
        match self {
            Self::Failover => "shop-failover",
            Self::Reprotect => "shop-reprotect",
            Self::Switchover => "shop-switchover",
        }
    }
}

/// A move whose cause has been set off.
pub struct Begun {
    kind: Move,
    started: Instant,
    earlier_runs: Vec<RunView>,
    earlier_copy: Option<PathBuf>,
    /// The promotions of the region that must be active afterwards.
    earlier_promotions: u32,
    /// The command of a switchover. It is given again while there is no run.
    command: Option<RunningProcess>,
    /// An operator has accepted a loss that the daemon could not predict.
    is_loss_accepted: bool,
}

impl Begun {
    /// Loses the active region, brings the lost one back, or prepares the command of a switchover.
    pub async fn start(daemons: &mut impl Daemons, kind: Move) -> Result<Self> {
        let earlier_copy = newest_copy(daemons).await?;
        let (daemon, regions) = daemons.parts();
        let earlier_runs = daemon.client.runs().await?;
        let target = if kind == Move::Reprotect { regions.active } else { 1 - regions.active };
        let earlier_promotions = regions.database.role_changes(target).await?;
        let started = Instant::now();
        match kind {
            Move::Failover => regions.lose_active(FAULT).await?,
            Move::Reprotect => regions.recover(FAULT).await?,
            Move::Switchover => regions.active = target,
        }
        Ok(Self {
            kind,
            started,
            earlier_runs,
            earlier_copy,
            earlier_promotions,
            command: None,
            is_loss_accepted: false,
        })
    }

    /// Returns the runs of this move, newest first. Orders the switchover if there is none.
    pub async fn runs(&mut self, daemons: &mut impl Daemons) -> Result<Vec<RunView>> {
        let mut runs = daemons.parts().0.client.runs().await?;
        runs.retain(|run| {
            run.plan.as_str().starts_with(self.kind.plan())
                && self.earlier_runs.iter().all(|earlier| earlier.id != run.id)
                && !is_aborted_by_stall(run)
        });
        let is_ordering = self.command.as_mut().is_some_and(RunningProcess::is_running);
        if self.kind == Move::Switchover && runs.is_empty() && !is_ordering {
            let arguments = ["switchover", "shop", "--to", REGIONS[daemons.parts().1.active], "--yes"];
            let refused = self.command.replace(daemons.command(&arguments).start()?);
            anyhow::bail!("there is no run: {}", refused.map(|command| command.stderr()).unwrap_or_default());
        }
        Ok(runs)
    }

    /// Returns the runs of this move. Fails until the newest is done.
    pub async fn check_done(&mut self, daemons: &mut impl Daemons) -> Result<Vec<RunView>> {
        let runs = self.runs(daemons).await?;
        let newest = runs.first().context("there is no run")?;
        ensure!(newest.result == Some(RunResult::Done), "{}", describe_run(newest));
        Ok(runs)
    }

    /// Waits until the daemon has died at its crash point (true), or the run is done (false).
    pub async fn wait_for_crash(&mut self, daemons: &mut impl Daemons) -> Result<bool> {
        let has_crashed = eventually(TIMEOUT, "the crash, or the end of the run", async || {
            if !daemons.parts().0.process.is_running() {
                return Ok(true);
            }
            self.check_done(daemons).await.map(|_| false)
        })
        .await?;
        if has_crashed {
            daemons.parts().0.wait_for_crash().await?;
        }
        Ok(has_crashed)
    }

    /// A daemon that cannot bound the loss must hold (S5). Waits for its run, or accepts the loss as its page says.
    /// Returns true in the second case.
    async fn accept_loss_if_unknown(&mut self, daemons: &mut impl Daemons) -> Result<bool> {
        let target = format!("shop@{}", REGIONS[daemons.parts().1.active]);
        eventually(TIMEOUT, "the run, or a hold for an unknown loss", async || {
            if !self.runs(daemons).await?.is_empty() {
                return Ok(false);
            }
            let scenarios = daemons.parts().0.client.status().await?.scenarios;
            let decisions: Vec<_> = scenarios.into_iter().filter_map(|scenario| scenario.decision).collect();
            let is_unknown =
                |decision: &Decision| matches!(decision, Decision::Hold(hold) if hold.name() == "lag_unknown");
            ensure!(decisions.iter().any(is_unknown), "{decisions:?}");
            let command = daemons.command(&["failover", &target, "--allow-data-loss", "1h", "--yes"]);
            let output = command.run(TIMEOUT).await?;
            ensure!(output.status.success(), "{output:?}");
            Ok(true)
        })
        .await
    }

    /// Waits for the end of the move. Fails unless it was one run with at most one promotion, after which the clients
    /// write in the right region, and have lost no more than was predicted.
    pub async fn finish(mut self, daemons: &mut impl Daemons) -> Result<()> {
        let runs = eventually(TIMEOUT, "the run to be done", async || self.check_done(daemons).await).await?;
        ensure!(runs.len() == 1, "{:#?}", runs.iter().map(describe_run).collect::<Vec<_>>());
        let (daemon, regions) = daemons.parts();
        regions.check_traffic(regions.active).await?;
        let promotions = regions.database.role_changes(regions.active).await? - self.earlier_promotions;
        ensure!(promotions == u32::from(self.kind != Move::Reprotect), "{promotions} promotions");
        regions.wait_for_writes(std::time::Duration::ZERO).await?;
        if self.kind == Move::Failover {
            let lost = if self.is_loss_accepted {
                regions.newly_lost(&regions.acks()).await?
            } else {
                regions.check_loss(&runs[0]).await?
            };
            ensure!(!lost.is_empty(), "replication was not silent");
            return Ok(());
        }
        let since = Instant::now();
        let is_protected = async || regions.check_protected(&daemon.client.status().await?, since).await;
        eventually(TIMEOUT, "the service to be protected", is_protected).await?;
        if self.kind == Move::Reprotect {
            let copy = newest_copy(daemons).await?.filter(|copy| Some(copy) != self.earlier_copy.as_ref());
            let copy =
                copy.with_context(|| format!("no copy of the stranded writes is listed: {}", describe_run(&runs[0])))?;
            self.check_strays_are_saved(daemons.parts().1, &copy).await?;
            // The daemon deletes none, and dozens of PostgreSQL's data directories would fill the disk.
            if copy.is_dir() && copy.to_string_lossy().contains(".failoverd-stranded/") {
                std::fs::remove_dir_all(copy)?;
            }
        }
        daemons.parts().1.check_no_loss().await
    }

    /// Redis restarts as a master, and takes writes until it is fenced. Our clients do not follow the record: one that
    /// times out on the active server, as in a stall of the machine, tries the returned one. Its writes there do not
    /// count as lost, but the copy must have each of them.
    async fn check_strays_are_saved(&self, regions: &mut Regions, copy: &Path) -> Result<()> {
        let mut strays = regions.acks();
        strays.retain(|ack| ack.at > self.started && ack.server != regions.active && ack.is_after_timeout);
        let stranded = regions.newly_lost(&strays).await?;
        if !stranded.is_empty() {
            println!("after a timeout, clients made {} writes on the returned primary", stranded.len());
            let saved = regions.database.saved_ids(copy).await?;
            let missing = stranded.iter().find(|ack| !saved.contains(&ack.id));
            ensure!(missing.is_none(), "{} lacks {missing:?}", copy.display());
        }
        Ok(())
    }
}

/// A stall of the test machine aborts a run that has changed nothing, and another one follows.
fn is_aborted_by_stall(run: &RunView) -> bool {
    !run.past_no_return && run.aborting_by.as_ref().is_some_and(|cause| cause.contains("the loop stalled"))
}

/// Returns the place of the newest copy that `failoverd services` lists.
async fn newest_copy(daemons: &impl Daemons) -> Result<Option<PathBuf>> {
    let output = daemons.command(&["services", "shop", "--json"]).run(TIMEOUT).await?;
    let services: serde_json::Value = serde_json::from_str(&output.stdout).with_context(|| format!("{output:?}"))?;
    let newest = services[0]["saved_copies"].as_array().and_then(|copies| copies.last());
    Ok(newest.and_then(|copy| copy["place"].as_str()).map(PathBuf::from))
}

/// Waits until a new process leads and has seen what `kind` starts from (false), or has died first (true).
pub async fn wait_until_ready(daemons: &mut impl Daemons, kind: Move) -> Result<bool> {
    let (since, (daemon, regions)) = (Instant::now(), daemons.parts());
    eventually(TIMEOUT, "the new process to be ready", async || {
        if !daemon.process.is_running() {
            return Ok(true);
        }
        let status = daemon.client.status().await?;
        ensure!(status.members.as_ref().is_none_or(|members| members.term.is_some()), "it does not lead");
        if kind != Move::Reprotect {
            regions.check_protected(&status, since).await?;
        }
        Ok(false)
    })
    .await
}

/// Makes one move with a crash at `point`. Returns false if the move ended before the daemon came there.
pub async fn crash_during(daemons: &mut impl Daemons, kind: Move, point: &str) -> Result<bool> {
    let result = play(daemons, kind, point).await;
    explain(daemons, result).await.with_context(|| format!("{kind:?} with a crash at {point}"))
}

async fn play(daemons: &mut impl Daemons, kind: Move, point: &str) -> Result<bool> {
    daemons.arm(point).await?;
    let has_died_early = wait_until_ready(daemons, kind).await?;
    if has_died_early {
        daemons.parts().0.wait_for_crash().await?;
        daemons.replace().await?;
        ensure!(!wait_until_ready(daemons, kind).await?, "its successor has died");
        Begun::start(daemons, kind).await?.finish(daemons).await?;
        return Ok(true);
    }
    let mut begun = Begun::start(daemons, kind).await?;
    let has_crashed = begun.wait_for_crash(daemons).await?;
    let may_hold = kind == Move::Failover && has_crashed && daemons.may_be_unaware_of_the_outage()?;
    daemons.replace().await?;
    if may_hold {
        begun.is_loss_accepted = begun.accept_loss_if_unknown(daemons).await?;
    }
    begun.finish(daemons).await?;
    Ok(has_crashed)
}

/// Adds the log and the view of the daemon that acts to an error.
pub async fn explain<T>(daemons: &mut impl Daemons, result: Result<T>) -> Result<T> {
    let Err(error) = result else { return result };
    let mut text = last_lines(&daemons.parts().0.process.stderr(), 40);
    for verb in ["status", "explain", "runs"] {
        text += &daemons.command(&[verb]).run(TIMEOUT).await?.stdout;
    }
    Err(error.context(text))
}

/// Makes a failover, a reprotect and a switchover, each with a crash at its point.
pub async fn crash_in_each_move(daemons: &mut impl Daemons, points: [&str; 3]) -> Result<()> {
    for (kind, point) in Move::CYCLE.into_iter().zip(points) {
        ensure!(crash_during(daemons, kind, point).await?, "the {kind:?} did not reach {point}");
    }
    Ok(())
}

/// Crashes at `point(1)`, `point(2)` and so on in each move, until no move comes that far. Fails unless each has had at
/// least `at_least` points.
pub async fn crash_at_every(daemons: &mut impl Daemons, point: impl Fn(u32) -> String, at_least: u32) -> Result<()> {
    let mut crashes = [0; 3];
    for number in 1.. {
        let before = crashes;
        for (kind, count) in Move::CYCLE.into_iter().zip(&mut crashes) {
            *count += u32::from(crash_during(daemons, kind, &point(number)).await?);
        }
        if crashes == before {
            break;
        }
    }
    println!("crashes in {:?}: {crashes:?}", Move::CYCLE);
    ensure!(crashes.iter().all(|count| *count >= at_least), "too few points were reached: {crashes:?}");
    Ok(())
}
