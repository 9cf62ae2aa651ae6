//! One daemon dies at the crash points of a declared service's moves.
//!
//! Each call lies between two appends to the journal, so a crash before an append is also one after a call.

use anyhow::{Result, ensure};
use fleet::eventually;
use fleet::servers::redis;
use fleet::two_way::database::Location;
use fleet::two_way::pairs::PostgresPair;
use fleet::two_way::writers::PATIENCE;
use fleet::two_way::{Layout, TIMEOUT, Testbed};

use super::moves::{Begun, Daemons, Move, crash_at_every, crash_in_each_move, wait_until_ready};
use super::{BINARY, finish, start_on_redis};

/// The shortest move has a start, an end, and two steps with an intent and an outcome each.
const FEWEST_APPENDS: u32 = 6;

async fn start_on_postgres() -> Result<Testbed> {
    let database = Box::new(PostgresPair::start(BINARY.as_ref()).await?);
    Testbed::start_with(BINARY, database, Vec::new(), |layout: &Layout| layout.chat.clone()).await
}

async fn crash_at_every_append(mut testbed: Testbed, side: &str) -> Result<()> {
    crash_at_every(&mut testbed, |number| format!("append:{number}:{side}"), FEWEST_APPENDS).await?;
    finish(testbed).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn postgres_moves_survive_a_crash_after_their_main_call() -> Result<()> {
    let mut testbed = start_on_postgres().await?;
    let points = ["done:apply:promote-postgres", "done:apply:rejoin-postgres", "done:apply:fence-postgres"];
    crash_in_each_move(&mut testbed, points).await?;
    finish(testbed).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn redis_moves_survive_a_crash_before_and_after_a_call() -> Result<()> {
    let mut testbed = start_on_redis().await?;
    let points = ["after:step_intent:2", "done:apply:rejoin-redis", "done:apply:promote-redis"];
    crash_in_each_move(&mut testbed, points).await?;
    finish(testbed).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_to_a_returned_redis_are_saved_after_a_crash_before_its_fence() -> Result<()> {
    let mut testbed = start_on_redis().await?;
    Begun::start(&mut testbed, Move::Failover).await?.finish(&mut testbed).await?;
    testbed.arm("after:step_intent:1").await?;
    ensure!(!wait_until_ready(&mut testbed, Move::Reprotect).await?, "it has died before the return");
    let mut reprotect = Begun::start(&mut testbed, Move::Reprotect).await?;
    ensure!(reprotect.wait_for_crash(&mut testbed).await?, "the reprotect did not reach its first step");

    let regions = &testbed.regions;
    let active = regions.database.urls(regions.active, Location::Inside).remove(0);
    redis::call::<()>(&active, &["CLIENT", "PAUSE", &(PATIENCE * 2).as_millis().to_string(), "WRITE"]).await?;
    eventually(TIMEOUT, "a write to the returned primary", async || {
        let last = regions.acks().pop();
        ensure!(last.is_some_and(|ack| ack.server != regions.active && ack.is_after_timeout), "{last:?}");
        Ok(())
    })
    .await?;
    testbed.replace().await?;
    reprotect.finish(&mut testbed).await?;
    finish(testbed).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn postgres_moves_survive_a_crash_before_every_append() -> Result<()> {
    crash_at_every_append(start_on_postgres().await?, "before").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn postgres_moves_survive_a_crash_after_every_append() -> Result<()> {
    crash_at_every_append(start_on_postgres().await?, "after").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn redis_moves_survive_a_crash_before_every_append() -> Result<()> {
    crash_at_every_append(start_on_redis().await?, "before").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn redis_moves_survive_a_crash_after_every_append() -> Result<()> {
    crash_at_every_append(start_on_redis().await?, "after").await
}
