//! The leader dies or freezes during a move of a declared service. Its successor finishes the run from what it observes,
//! and a call that the old leader still sends changes nothing.

use anyhow::{Context, Result, ensure};
use async_trait::async_trait;
use fleet::daemon::Daemon;
use fleet::eventually;
use fleet::process::Failoverd;
use fleet::two_way::Regions;
use fleet::two_way::database::Fault;
use rustix::process::Signal;

use super::daemons::{DaemonCluster, MEMBER_NAMES};
use super::{WAIT_TIMEOUT, epochs, other_members, prepare_cluster, start_cluster, wait_for_single_failover};
use crate::durability::moves::{Begun, Daemons, Move, crash_at_every, crash_in_each_move, explain, wait_until_ready};

/// The shortest move has two calls.
const FEWEST_PERMITS: u32 = 2;
/// It has a start, an end, and an intent and an outcome for each call.
const FEWEST_WRITES: u32 = 6;

/// A cluster, and the member that leads it or is about to.
struct Led {
    cluster: DaemonCluster,
    leader: usize,
}

impl Led {
    async fn start() -> Result<Self> {
        let mut cluster = prepare_cluster(&[]).await?;
        Ok(Self { leader: cluster.start().await?, cluster })
    }

    /// Checks that the members' journals agree, and that no epoch was granted twice.
    async fn finish(self) -> Result<()> {
        epochs(&self.cluster.check_journals_agree().await?).map(drop)
    }
}

#[async_trait(?Send)]
impl Daemons for Led {
    fn parts(&mut self) -> (&mut Daemon, &mut Regions) {
        (self.cluster.members[self.leader].as_mut().expect("it was started"), &mut self.cluster.regions)
    }

    fn command(&self, arguments: &[&str]) -> Failoverd {
        self.cluster.command(self.leader, arguments)
    }

    async fn arm(&mut self, point: &str) -> Result<()> {
        let (cluster, next) = (&mut self.cluster, (self.leader + 1) % 3);
        // It may be the one that has just been restarted, and not yet handle the signal.
        cluster.member(next).process.terminate(WAIT_TIMEOUT).await?;
        cluster.start_member(next, Some(point))?;
        let old = cluster.wait_for_leader().await?;
        self.leader = next;
        eventually(WAIT_TIMEOUT, "the hand-over", async || {
            let output = cluster.command(old, &["hand-over", MEMBER_NAMES[next]]).run(WAIT_TIMEOUT).await?;
            ensure!(output.status.success() || !cluster.member(next).process.is_running(), "{output:?}");
            Ok(())
        })
        .await
    }

    async fn replace(&mut self) -> Result<()> {
        let (old, process) = (self.leader, &mut self.cluster.member(self.leader).process);
        if process.is_running() {
            process.terminate(WAIT_TIMEOUT).await?;
        }
        self.leader = self.cluster.wait_for_leader_among(&other_members(old)).await?;
        self.cluster.start_member(old, None)
    }

    /// The other members have watched all the time.
    fn may_be_unaware_of_the_outage(&self) -> Result<bool> {
        Ok(false)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn successor_finishes_each_move_of_a_killed_leader() -> Result<()> {
    let mut led = Led::start().await?;
    crash_in_each_move(&mut led, ["done:apply:promote-redis", "done:apply:rejoin-redis", "permitted:2"]).await?;
    led.finish().await
}

async fn kill_at_every(point: &str, at_least: u32) -> Result<()> {
    let mut led = Led::start().await?;
    crash_at_every(&mut led, |number| format!("{point}:{number}"), at_least).await?;
    led.finish().await
}

/// This is also the moment after each call.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn leader_is_killed_before_every_write() -> Result<()> {
    kill_at_every("cluster:before", FEWEST_WRITES).await
}

/// The record is then in etcd, and not in the leader's own copy.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn leader_is_killed_after_every_write() -> Result<()> {
    kill_at_every("cluster:after", FEWEST_WRITES).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn leader_is_killed_at_every_permit() -> Result<()> {
    kill_at_every("permitted", FEWEST_PERMITS).await
}

fn is_frozen(pid: i32) -> bool {
    std::fs::read_to_string(format!("/proc/{pid}/status")).is_ok_and(|status| status.contains("T (stopped)"))
}

/// The leader freezes between a permit and its call until a successor has finished the move. It then resumes and sends
/// the stale call. Returns false if the move has no such permit.
async fn freeze_during(led: &mut Led, kind: Move, permit: u32) -> Result<bool> {
    led.arm(&format!("stop@permitted:{permit}")).await?;
    wait_until_ready(led, kind).await?;
    let (old, mut begun) = (led.leader, Begun::start(led, kind).await?);
    let pid = led.parts().0.process.pid();
    let has_frozen = eventually(WAIT_TIMEOUT, "the freeze, or the end of the run", async || {
        tokio::select! {
            frozen = fleet::wait_until(WAIT_TIMEOUT, "the freeze", async || is_frozen(pid)) => frozen.map(|()| true),
            done = begun.check_done(led) => done.map(|_| false),
        }
    })
    .await?;
    if !has_frozen {
        led.cluster.kill9(old);
    }
    led.leader = led.cluster.wait_for_leader_among(&other_members(old)).await?;
    begun.finish(led).await?;
    if has_frozen {
        led.cluster.member(old).process.signal(Signal::CONT)?;
        ensure!(led.cluster.wait_for_leader().await? != old, "it has taken the lead back");
        // A graceful shutdown waits for the call that is in flight.
        led.cluster.member(old).shut_down().await?;
    }
    led.cluster.start_member(old, None)?;
    let regions = &mut led.cluster.regions;
    regions.check_traffic(regions.active).await?;
    regions.wait_for_writes(std::time::Duration::ZERO).await?;
    regions.check_no_loss().await?;
    Ok(has_frozen)
}

/// Freezes the leader at this permit of each move. Returns the number of moves that have it.
async fn freeze_in_each_move(led: &mut Led, permit: u32) -> Result<usize> {
    let mut freezes = 0;
    for kind in Move::CYCLE {
        let result = freeze_during(led, kind, permit).await;
        freezes += usize::from(explain(led, result).await.with_context(|| format!("{kind:?}, permit {permit}"))?);
    }
    Ok(freezes)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_frozen_at_second_permit_changes_nothing_on_resume() -> Result<()> {
    let mut led = Led::start().await?;
    let result = freeze_during(&mut led, Move::Failover, 2).await;
    ensure!(explain(&mut led, result).await?, "it did not freeze");
    let epochs = epochs(&led.cluster.check_journals_agree().await?)?;
    ensure!(epochs.len() >= 2, "the run was taken over under an epoch of its own: {epochs:?}");
    Ok(())
}

/// Each move also shows that the stale call of the one before it has left no harm.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn leader_is_frozen_at_every_permit() -> Result<()> {
    let (mut led, mut permit) = (Led::start().await?, 1);
    while freeze_in_each_move(&mut led, permit).await? > 0 {
        permit += 1;
    }
    ensure!(permit > FEWEST_PERMITS, "no move has permit {permit}");
    led.finish().await
}

/// The old primary and the old leader are only frozen, and both resume after the failover.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn frozen_primary_and_frozen_leader_resume_after_the_failover() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let old = cluster.wait_for_leader().await?;
    cluster.member(old).process.signal(Signal::STOP)?;
    cluster.regions.lose_active(Fault::Freeze).await?;
    let new = cluster.wait_for_leader_among(&other_members(old)).await?;
    wait_for_single_failover(&mut cluster, new).await?;
    cluster.member(old).process.signal(Signal::CONT)?;
    cluster.regions.recover(Fault::Freeze).await?;
    cluster.wait_until_settled().await?;
    cluster.regions.check_no_loss().await?;
    epochs(&cluster.check_journals_agree().await?).map(drop)
}
