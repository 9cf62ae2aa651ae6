//! Restarts during a run: killed at random times, killed repeatedly, shut down cleanly, and restarted with another
//! configuration.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use failoverd::store::read_journal;
use kernel::model::{Applied, JournalEntry};
use kernel::report::view::StepStateView;

use super::effects::{ObservedEffects, baseline_effects, finish_and_collect};
use crate::fixture::{Daemon, DaemonFixture, WAIT_TIMEOUT, find_step};
use crate::fleet::aws::moto::{Fault, FaultKind, HOLD};
use crate::fleet::{eventually, wait_until};

/// A random number generator whose seed differs per test run and is printed on failure.
struct Rng(u64);

impl Rng {
    fn new() -> Self {
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        let seed = now.as_nanos() as u64 | 1;
        println!("seed {seed}");
        Self(seed)
    }

    /// Returns a xorshift number below `end`.
    fn below(&mut self, end: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % end
    }
}

/// Starts an outage in which RDS has accepted the promotion but does not complete it.
async fn start_stuck_promotion(fixture: &mut DaemonFixture) -> Daemon {
    fixture.reset().await.unwrap();
    fixture.world.moto.set_delay("rds_promote", HOLD).await.unwrap();
    let mut daemon = fixture.start_outage().await.unwrap();
    daemon
        .wait_for_run("RDS to promote", |run| find_step(run, "promote").state == StepStateView::Verifying)
        .await
        .unwrap();
    daemon
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_crashes_do_not_change_the_result() {
    let mut fixture = DaemonFixture::start(&[]).await.unwrap();
    fixture.world.save_snapshot().await.unwrap();
    let started = Instant::now();
    let expected = baseline_effects(&mut fixture).await.unwrap();
    // Roughly the time from the outage to the end of the run.
    let run_millis = started.elapsed().as_millis() as u64;
    let mut rng = Rng::new();
    for _ in 0..4 {
        fixture.reset().await.unwrap();
        let mut daemon = fixture.start_outage().await.unwrap();
        // A crash before anything is journaled leaves a hold for an operator: see `boundaries`.
        wait_until(WAIT_TIMEOUT, "the outage to be written down", async || {
            fixture.resumes_automatically().is_ok_and(|is_recorded| is_recorded)
        })
        .await
        .unwrap();
        let mut pauses = Vec::new();
        for _ in 0..1 + rng.below(3) {
            // The test varies the moment of the crash, so there is no condition to wait for.
            let pause = Duration::from_millis(rng.below(run_millis));
            tokio::time::sleep(pause).await;
            daemon.process.kill9();
            pauses.push(pause);
            daemon = fixture.start_daemon().unwrap();
        }
        let actual = finish_and_collect(&fixture, &mut daemon)
            .await
            .with_context(|| format!("killed after {pauses:?}"))
            .unwrap();
        assert_eq!(actual, expected, "killed after {pauses:?}");
    }
}

/// Each process survives only a few appends. Repeated intents that were never sent must not count as failed attempts.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn run_progresses_despite_crash_loop() {
    let mut fixture = DaemonFixture::start(&[]).await.unwrap();
    fixture.world.save_snapshot().await.unwrap();
    let expected = baseline_effects(&mut fixture).await.unwrap();
    fixture.reset().await.unwrap();
    let mut rng = Rng::new();
    let mut daemon = fixture.start_outage().await.unwrap();
    daemon.wait_for_run("a run", |_| true).await.unwrap();
    daemon.process.kill9();
    let mut starts = 1;
    let actual: ObservedEffects = loop {
        // A process's first append records its start, so let each get a little further.
        let boundary = format!("append:{}:{}", 2 + rng.below(3), ["before", "after"][rng.below(2) as usize]);
        // A notification cannot be observed, and is given up after five attempts without a recorded outcome.
        let boundary = if starts % 4 == 0 { "append:4:after".to_owned() } else { boundary };
        let mut daemon = fixture.start_daemon_crashing_at(Some(&boundary)).unwrap();
        starts += 1;
        assert!(starts < 60, "the run does not get on");
        if !wait_for_crash_or_end(&mut daemon).await.unwrap() {
            break finish_and_collect(&fixture, &mut daemon).await.unwrap();
        }
    };
    println!("{starts} lives");
    assert!(starts > 6, "only {starts} lives");
    assert_eq!(actual, expected);
}

/// Waits until the daemon is killed by its crash point (true) or the run ends (false).
async fn wait_for_crash_or_end(daemon: &mut Daemon) -> Result<bool> {
    eventually(WAIT_TIMEOUT, "the daemon to be killed, or the run to end", async || {
        if !daemon.process.is_running() {
            return Ok(true);
        }
        let run = daemon.client.runs().await?.into_iter().next().context("there is no run")?;
        ensure!(run.ended.is_some(), "{}", crate::fixture::describe_run(&run));
        Ok(false)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn run_resumes_after_clean_shutdown() {
    let mut fixture = DaemonFixture::start(&[]).await.unwrap();
    fixture.world.save_snapshot().await.unwrap();
    let expected = baseline_effects(&mut fixture).await.unwrap();

    // While RDS works on the promotion no call is in flight, so the daemon exits immediately.
    let mut daemon = start_stuck_promotion(&mut fixture).await;
    daemon.shut_down().await.unwrap();
    fixture.world.moto.set_delay("rds_promote", Duration::ZERO).await.unwrap();
    let mut daemon = fixture.start_daemon().unwrap();
    assert_eq!(finish_and_collect(&fixture, &mut daemon).await.unwrap(), expected);

    // With the promotion call in flight, the daemon waits for it and journals its outcome.
    fixture.reset().await.unwrap();
    let slow = Fault::new(FaultKind::Slow).action("PromoteReadReplica").duration(Duration::from_secs(2));
    fixture.world.moto.inject_fault(slow).await.unwrap();
    let mut daemon = fixture.start_outage().await.unwrap();
    daemon
        .wait_for_run("the call to be out", |run| find_step(run, "promote").state == StepStateView::Applying)
        .await
        .unwrap();
    daemon.shut_down().await.unwrap();
    let records = read_journal(&fixture.state_path()).unwrap();
    let is_journaled = records.iter().any(|record| {
        matches!(&record.entry, JournalEntry::StepApplied { step, outcome: Applied::Accepted { .. }, .. } if step.as_str() == "promote")
    });
    assert!(is_journaled, "the outcome is not in the journal");
    fixture.world.moto.clear_faults().await.unwrap();
    let mut daemon = fixture.start_daemon().unwrap();
    assert_eq!(finish_and_collect(&fixture, &mut daemon).await.unwrap(), expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn run_keeps_its_plan_across_config_changes() {
    let mut fixture = DaemonFixture::start(&[]).await.unwrap();
    fixture.world.save_snapshot().await.unwrap();
    let expected = baseline_effects(&mut fixture).await.unwrap();
    let mut daemon = start_stuck_promotion(&mut fixture).await;
    // Change the steps, the targets and the instance.
    fixture
        .configure(&[
            ("replicas = 6", "replicas = 9"),
            (
                "target = \"dualstack.backup-lb.us-west-2.elb.amazonaws.com\"",
                "target = \"dualstack.other.us-west-2.elb.amazonaws.com\"",
            ),
            ("instance = \"shop-replica\", replica_of", "instance = \"other-replica\", replica_of"),
            ("subject = \"shop: failed over to us-west-2\"", "subject = \"another message\""),
        ])
        .unwrap();
    daemon.process.signal(rustix::process::Signal::HUP).unwrap();
    daemon.process.wait_log(WAIT_TIMEOUT, "configuration reloaded").await.unwrap();
    daemon.process.kill9();
    let mut daemon = fixture.start_daemon().unwrap();
    // The step keeps polling until RDS has finished its pending change.
    daemon
        .wait_for_run("the run to go on", |run| find_step(run, "promote").state == StepStateView::Waiting)
        .await
        .unwrap();
    fixture.world.moto.set_delay("rds_promote", Duration::ZERO).await.unwrap();
    assert_eq!(finish_and_collect(&fixture, &mut daemon).await.unwrap(), expected);
}
