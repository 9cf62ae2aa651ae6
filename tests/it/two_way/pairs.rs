//! The campaign on PostgreSQL with agents and on Redis, without a manager.

use anyhow::Result;

use super::BINARY;
use crate::fleet::two_way::campaign::{self, faults};
use crate::fleet::two_way::pairs::{PostgresPair, RedisPair};

async fn on_postgres(losses: usize, switchovers: usize) -> Result<()> {
    campaign::run(BINARY, Box::new(PostgresPair::start(BINARY.as_ref()).await?), &faults(losses), switchovers).await
}

async fn on_redis(losses: usize, switchovers: usize) -> Result<()> {
    campaign::run(BINARY, Box::new(RedisPair::start().await?), &faults(losses), switchovers).await
}

#[tokio::test(flavor = "multi_thread")]
async fn postgres_is_lost_twice_and_switched_over() -> Result<()> {
    on_postgres(2, 1).await
}

#[tokio::test(flavor = "multi_thread")]
async fn redis_is_lost_twice_and_switched_over() -> Result<()> {
    on_redis(2, 1).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make faults"]
async fn postgres_is_lost_twenty_times() -> Result<()> {
    on_postgres(20, 0).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make faults"]
async fn postgres_is_switched_over_twenty_times() -> Result<()> {
    on_postgres(0, 20).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make faults"]
async fn redis_is_switched_over_twenty_times() -> Result<()> {
    on_redis(0, 20).await
}

/// Needs root. `PG_BIN` selects another version of PostgreSQL.
#[test]
#[ignore = "make faults"]
fn postgres_with_production_settings_goes_there_and_back() -> Result<()> {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/install/postgresql.sh");
    let status = std::process::Command::new(script).arg(env!("CARGO_BIN_EXE_failoverd")).status()?;
    anyhow::ensure!(status.success(), "{script}: {status}");
    Ok(())
}
