//! One daemon dies at the crash points of a declared service's moves.
//!
//! Each call lies between two appends to the journal, so a crash before an append is also one after a call.

use anyhow::Result;
use fleet::two_way::pairs::PostgresPair;
use fleet::two_way::{Layout, Testbed};

use super::moves::{crash_at_every, crash_in_each_move};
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
