//! The campaign on PostgreSQL with agents and on Redis, without a manager.

use anyhow::Result;

use super::BINARY;
use crate::fleet::two_way::campaign::{self, faults};
use crate::fleet::two_way::pairs::{PostgresPair, RedisPair};

#[tokio::test(flavor = "multi_thread")]
async fn postgres_is_lost_twice_and_switched_over() -> Result<()> {
    campaign::run(BINARY, Box::new(PostgresPair::start(BINARY.as_ref()).await?), &faults(2), 1).await
}

#[tokio::test(flavor = "multi_thread")]
async fn redis_is_lost_twice_and_switched_over() -> Result<()> {
    campaign::run(BINARY, Box::new(RedisPair::start().await?), &faults(2), 1).await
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
