//! Fences a replica that accepts writes, and records that it may have some of its own.
//!
//! Such writes are in no replication stream and change no offset, so nothing else shows them after the fence. The
//! record is [`FLAG`] added to `min-replicas-max-lag`: it outlives the daemon, and blocks nothing after a promotion.

use std::time::Instant;

use redis::aio::MultiplexedConnection;
use redis::cmd;

use crate::redis::client::query;
use crate::redis::directives::Directive::{MaxLag, MinReplicas, ReplicaReadOnly};
use crate::redis::replication::is_writable_replica;
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::traits::{ActionContext, ActionResult};

/// More seconds than any configured lag.
const FLAG: u64 = 1_000_000_000;

/// True if the server is a replica that accepts writes.
pub(super) async fn are_accepted(server: &mut MultiplexedConnection, deadline: Instant) -> Result<bool, Failure> {
    let info: String = query(server, cmd("INFO").arg("replication"), deadline).await?;
    Ok(is_writable_replica(&info))
}

/// True if the server is a writable replica, or was fenced as one and has not been rejoined.
pub(super) async fn may_exist(server: &mut MultiplexedConnection, deadline: Instant) -> Result<bool, Failure> {
    Ok(are_accepted(server, deadline).await? || flagged_lag(server, deadline).await?.is_some())
}

/// Returns the configured lag, if the flag is set.
async fn flagged_lag(server: &mut MultiplexedConnection, deadline: Instant) -> Result<Option<u64>, Failure> {
    match MaxLag.read(server, deadline).await {
        Ok(lag) => Ok(lag.checked_sub(FLAG)),
        // A user who may not use CONFIG cannot have set the flag.
        Err(failure) if matches!(failure.kind, FailureKind::Denied | FailureKind::Refused) => Ok(None),
        Err(failure) => Err(failure),
    }
}

/// Makes the server refuse writes whenever it is a replica. Sets the flag first if it accepts them as one now.
pub(super) async fn refuse(
    context: &ActionContext,
    server: &mut MultiplexedConnection,
    deadline: Instant,
) -> ActionResult<()> {
    if are_accepted(server, deadline).await? {
        let lag = MaxLag.read(server, deadline).await?;
        if lag == 0 {
            // The configured number had no effect, and must have none with the flag.
            MinReplicas.write(context, server, 0, deadline).await?;
        }
        MaxLag.write(context, server, lag % FLAG + FLAG, deadline).await?;
    }
    ReplicaReadOnly.write(context, server, "yes", deadline).await
}

/// Clears the flag, if it is set.
pub(super) async fn clear(
    context: &ActionContext,
    server: &mut MultiplexedConnection,
    deadline: Instant,
) -> ActionResult<()> {
    match flagged_lag(server, deadline).await? {
        Some(lag) => MaxLag.write(context, server, lag, deadline).await,
        None => Ok(()),
    }
}
