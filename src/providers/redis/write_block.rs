//! Blocks writes on a master with `min-replicas-to-write`.
//!
//! The block adds [`BLOCK`] to the configured number, so lifting it restores that number without any stored state. It adds
//! twice as much if `min-replicas-max-lag` is 0, which turns the number off and has to be raised for the block.
//! <https://redis.io/docs/latest/operate/oss_and_stack/management/replication/#allow-writes-only-with-n-attached-replicas>

use std::time::Instant;

use redis::aio::MultiplexedConnection;
use redis::cmd;

use super::client::query;
use super::directives::Directive::{MaxLag, MinReplicas};
use super::replication::info_field;
use crate::redis::reprotect::sync_hold;
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::traits::{ActionContext, ActionResult};

/// More replicas than any master has.
pub(super) const BLOCK: u64 = 1_000_000;
pub(super) const MIN_REPLICAS: &str = MinReplicas.name();
const DEFAULT_MAX_LAG: u64 = 10;

/// True if `INFO replication` shows that [`MIN_REPLICAS`] is in effect, with whatever number.
pub(super) fn requires_replicas(info: &str) -> bool {
    info_field(info, "min_slaves_good_slaves").is_some()
}

/// True if the block is in place.
pub(super) async fn is_set(connection: &mut MultiplexedConnection, deadline: Instant) -> Result<bool, Failure> {
    let info: String = query(connection, cmd("INFO").arg("replication"), deadline).await?;
    if !requires_replicas(&info) {
        return Ok(false);
    }
    match MinReplicas.read(connection, deadline).await {
        Ok(required) => Ok(required >= BLOCK),
        // A user who may not use CONFIG cannot have set the block.
        Err(failure) if matches!(failure.kind, FailureKind::Denied | FailureKind::Refused) => Ok(false),
        Err(failure) => Err(failure),
    }
}

/// True if a value of [`MIN_REPLICAS`] is a block on a server whose owner has turned that setting off.
pub(super) fn was_turned_off(required: u64) -> bool {
    required / BLOCK == 2
}

/// Sets the block, unless it is in place.
pub(super) async fn set(
    context: &ActionContext,
    connection: &mut MultiplexedConnection,
    deadline: Instant,
) -> ActionResult<()> {
    let required = MinReplicas.read(connection, deadline).await?;
    if MaxLag.read(connection, deadline).await? == 0 {
        MinReplicas.write(context, connection, required % BLOCK + 2 * BLOCK, deadline).await?;
        MaxLag.write(context, connection, DEFAULT_MAX_LAG, deadline).await
    } else if required < BLOCK {
        MinReplicas.write(context, connection, required + BLOCK, deadline).await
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
    let blocked = MinReplicas.read(connection, deadline).await?;
    let mut required = blocked % BLOCK;
    if was_turned_off(blocked) {
        match MaxLag.read(connection, deadline).await? {
            DEFAULT_MAX_LAG => MaxLag.write(context, connection, 0, deadline).await?,
            // The lag holds a record of ours, and the configured number must still have no effect.
            BLOCK.. => required = 0,
            _set_by_the_owner => {}
        }
    }
    MinReplicas.write(context, connection, required, deadline).await
}
