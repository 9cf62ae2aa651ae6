//! The daemon of a declared service is killed during its moves: at random times, and again and again.

use std::time::Duration;

use anyhow::{Result, ensure};
use fleet::eventually;
use fleet::two_way::{TIMEOUT, Testbed};

use super::moves::{Begun, Move, explain, wait_until_ready};
use super::{finish, start_on_redis};

/// The seed is that of the property tests, so `PROPTEST_RNG_SEED` selects other times.
fn seeded_rng() -> fastrand::Rng {
    fastrand::Rng::with_seed(std::env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse().expect("a number")))
}

/// Starts a move, and waits until its run is in the journal.
async fn start_run(testbed: &mut Testbed, kind: Move) -> Result<Begun> {
    wait_until_ready(testbed, kind).await?;
    let mut begun = Begun::start(testbed, kind).await?;
    eventually(TIMEOUT, "the run", async || {
        ensure!(!begun.runs(testbed).await?.is_empty(), "there is none");
        Ok(())
    })
    .await?;
    Ok(begun)
}

/// Unlike a crash point, a kill from outside can fall into a call.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_crashes_do_not_change_the_result() -> Result<()> {
    let (mut testbed, mut rng) = (start_on_redis().await?, seeded_rng());
    for kind in Move::CYCLE {
        let begun = start_run(&mut testbed, kind).await?;
        for _ in 0..3 {
            // The test varies the moment of the crash, so there is no condition to wait for.
            tokio::time::sleep(Duration::from_millis(rng.u64(..600))).await;
            testbed.daemon.process.kill9();
            testbed.restart_daemon(None)?;
        }
        let result = begun.finish(&mut testbed).await;
        explain(&mut testbed, result).await?;
    }
    finish(testbed).await
}

/// Each process survives only a few appends. Repeated intents that were never sent must not count as failed attempts.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn run_progresses_despite_crash_loop() -> Result<()> {
    let (mut testbed, mut rng) = (start_on_redis().await?, seeded_rng());
    let mut crashes = 0;
    for kind in Move::CYCLE {
        let mut begun = start_run(&mut testbed, kind).await?;
        testbed.daemon.process.kill9();
        loop {
            // A process's first append records its start, so each gets a little further.
            let side = if rng.bool() { "before" } else { "after" };
            testbed.restart_daemon(Some(&format!("append:{}:{side}", rng.u32(2..6))))?;
            let has_crashed = begun.wait_for_crash(&mut testbed).await;
            if !explain(&mut testbed, has_crashed).await? {
                break;
            }
            crashes += 1;
            ensure!(crashes < 100, "the {kind:?} does not get on");
        }
        testbed.daemon.process.kill9();
        testbed.restart_daemon(None)?;
        let result = begun.finish(&mut testbed).await;
        explain(&mut testbed, result).await?;
    }
    ensure!(crashes > 6, "only {crashes} crashes");
    finish(testbed).await
}
