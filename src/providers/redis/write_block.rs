//! Blocks writes on a master with `min-replicas-to-write`, and makes changes of role survive a restart.
//!
//! The block adds [`BLOCK`] to the configured number, so lifting it restores that number without any stored state.
//! <https://redis.io/docs/latest/operate/oss_and_stack/management/replication/#allow-writes-only-with-n-attached-replicas>

use std::time::Instant;

use redis::aio::MultiplexedConnection;
use redis::cmd;

use super::client::{execute, query};
use super::replication::info_field;
use crate::redis::reprotect::sync_hold;
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::failure::WriteFailure;
use crate::sdk::traits::{ActionContext, ActionResult};

/// More replicas than any master has.
pub(super) const BLOCK: u64 = 1_000_000;
/// The number of replicas without which a master refuses writes.
pub(super) const MIN_REPLICAS: &str = "min-replicas-to-write";
/// The lag in seconds up to which a replica counts. Zero turns [`MIN_REPLICAS`] off.
pub(super) const MAX_LAG: &str = "min-replicas-max-lag";
const DEFAULT_MAX_LAG: u64 = 10;

/// True if `INFO replication` shows that [`MIN_REPLICAS`] is in effect, with whatever number.
pub(super) fn requires_replicas(info: &str) -> bool {
    info_field(info, "min_slaves_good_slaves").is_some()
}

pub(super) async fn read_setting(
    connection: &mut MultiplexedConnection,
    name: &str,
    deadline: Instant,
) -> Result<u64, Failure> {
    let reply: Vec<String> = query(connection, cmd("CONFIG").arg("GET").arg(name), deadline).await?;
    let value = reply.get(1).and_then(|value| value.parse().ok());
    value.ok_or_else(|| Failure::refused(format!("redis: the server has no setting {name}")))
}

/// True if the block is in place.
pub(super) async fn is_set(connection: &mut MultiplexedConnection, deadline: Instant) -> Result<bool, Failure> {
    let info: String = query(connection, cmd("INFO").arg("replication"), deadline).await?;
    if !requires_replicas(&info) {
        return Ok(false);
    }
    match read_setting(connection, MIN_REPLICAS, deadline).await {
        Ok(required) => Ok(required >= BLOCK),
        // A user who may not use CONFIG cannot have set the block.
        Err(failure) if matches!(failure.kind, FailureKind::Denied | FailureKind::Refused) => Ok(false),
        Err(failure) => Err(failure),
    }
}

pub(super) async fn write_setting(
    context: &ActionContext,
    connection: &mut MultiplexedConnection,
    name: &str,
    value: u64,
    deadline: Instant,
) -> ActionResult<()> {
    let command = cmd("CONFIG").arg("SET").arg(name).arg(value).to_owned();
    let permit = context.acquire_permit()?;
    execute(permit, connection, &command, deadline).await?;
    Ok(())
}

/// Sets the block, unless it is in place.
pub(super) async fn set(
    context: &ActionContext,
    connection: &mut MultiplexedConnection,
    deadline: Instant,
) -> ActionResult<()> {
    let required = read_setting(connection, MIN_REPLICAS, deadline).await?;
    if read_setting(connection, MAX_LAG, deadline).await? == 0 {
        // The configured number had no effect, and must have none after the block.
        write_setting(context, connection, MIN_REPLICAS, BLOCK, deadline).await?;
        write_setting(context, connection, MAX_LAG, DEFAULT_MAX_LAG, deadline).await
    } else if required < BLOCK {
        write_setting(context, connection, MIN_REPLICAS, required + BLOCK, deadline).await
    } else {
        Ok(())
    }
}

/// Lifts the block, if it is in place.
pub(super) async fn lift(
    context: &ActionContext,
    connection: &mut MultiplexedConnection,
    deadline: Instant,
) -> ActionResult<()> {
    if !is_set(connection, deadline).await? {
        return Ok(());
    }
    sync_hold::lift(context, connection, deadline).await?;
    let required = read_setting(connection, MIN_REPLICAS, deadline).await?;
    write_setting(context, connection, MIN_REPLICAS, required % BLOCK, deadline).await
}

/// Writes the running settings to the server's configuration file, as Sentinel does after a failover. Returns a note
/// for the evidence, which is empty if it succeeded. The change itself is in effect either way.
pub(super) async fn rewrite_config(
    context: &ActionContext,
    connection: &mut MultiplexedConnection,
    deadline: Instant,
) -> String {
    let command = cmd("CONFIG").arg("REWRITE").to_owned();
    let write = match context.acquire_permit() {
        Ok(permit) => execute(permit, connection, &command, deadline),
        Err(denied) => return format!("; a restart undoes this: {denied}"),
    };
    match write.await {
        Ok(_) => String::new(),
        Err(WriteFailure(failure)) => format!("; a restart undoes this: {failure}"),
    }
}
