//! Suspends `min-replicas-to-write` on a promoted server that has too few replicas, and restores it when it has them.
//!
//! Meanwhile the number is kept in `min-replicas-max-lag`, which has no effect then: 700100010 stands for one replica
//! and 10 s. So it outlives the daemon, and stays with the server.

use std::time::Instant;

use redis::aio::MultiplexedConnection;
use redis::cmd;

use crate::redis::client::query;
use crate::redis::directives::Directive::{self, MaxLag, MinReplicas};
use crate::redis::replication::info_field;
use crate::redis::write_block::{BLOCK, MIN_REPLICAS, was_turned_off};
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::traits::{ActionContext, ActionResult};

const SUSPENDED: u64 = 700_000_000;
const PER_REPLICA: u64 = 100_000;
const MAX_REPLICAS: u64 = 99;

/// Reads a setting, which counts as 0 for a user who may not use CONFIG, and so could not change it either.
async fn read(server: &mut MultiplexedConnection, directive: Directive, deadline: Instant) -> Result<u64, Failure> {
    match directive.read(server, deadline).await {
        Err(failure) if matches!(failure.kind, FailureKind::Denied | FailureKind::Refused) => Ok(0),
        result => result,
    }
}

/// Returns the number of replicas that a value of `min-replicas-max-lag` records.
fn recorded(lag: u64) -> Option<u64> {
    Some(lag.checked_sub(SUSPENDED)? / PER_REPLICA).filter(|required| (1..=MAX_REPLICAS).contains(required))
}

/// Returns the number that a replica has, if its master has none and we have not suspended that. Our record is lost when
/// the owner sets `min-replicas-max-lag` meanwhile.
pub(crate) async fn only_on_replica(
    master: &mut MultiplexedConnection,
    replica: &mut MultiplexedConnection,
    deadline: Instant,
) -> Result<Option<u64>, Failure> {
    let required = read(replica, MinReplicas, deadline).await? % BLOCK;
    let is_off = required > 0
        && read(master, MinReplicas, deadline).await? == 0
        && recorded(read(master, MaxLag, deadline).await?).is_none();
    Ok(is_off.then_some(required))
}

/// Returns the configured number, if it is more than the server's replicas and than those that are `expected` soon.
pub(crate) async fn unmet(
    server: &mut MultiplexedConnection,
    expected: usize,
    deadline: Instant,
) -> Result<Option<u64>, Failure> {
    let info: String = query(server, cmd("INFO").arg("replication"), deadline).await?;
    let Some(good) = info_field(&info, "min_slaves_good_slaves").and_then(|text| text.parse::<u64>().ok()) else {
        return Ok(None);
    };
    let configured = read(server, MinReplicas, deadline).await?;
    let required = if was_turned_off(configured) { 0 } else { configured % BLOCK };
    // A larger number is somebody else's fence.
    Ok((required > good.max(expected as u64) && required <= MAX_REPLICAS).then_some(required))
}

/// Lets an unfenced server take writes without its `required` replicas. Returns a note for the evidence.
pub(crate) async fn suspend(
    context: &ActionContext,
    server: &mut MultiplexedConnection,
    required: u64,
    deadline: Instant,
) -> ActionResult<String> {
    let lag = MaxLag.read(server, deadline).await? % PER_REPLICA;
    MaxLag.write(context, server, SUSPENDED + required * PER_REPLICA + lag, deadline).await?;
    MinReplicas.write(context, server, 0, deadline).await?;
    Ok(format!("; `{MIN_REPLICAS} {required}` is suspended until its replicas have rejoined"))
}

/// The state of the setting on a master.
#[derive(PartialEq, Eq)]
pub(crate) enum Suspension {
    /// It is not suspended, or the master still has too few replicas.
    NothingToRestore,
    /// Enough replicas are connected, but the master does not count them all yet.
    AwaitsReplicas,
    Restorable,
}

pub(crate) async fn suspension(master: &mut MultiplexedConnection, deadline: Instant) -> Result<Suspension, Failure> {
    let Some(required) = recorded(read(master, MaxLag, deadline).await?) else {
        return Ok(Suspension::NothingToRestore);
    };
    let info: String = query(master, cmd("INFO").arg("replication"), deadline).await?;
    let has_enough = |state: &str| info.matches(state).count() as u64 >= required;
    Ok(if has_enough(",state=online") {
        Suspension::Restorable
    } else if has_enough(",state=") {
        Suspension::AwaitsReplicas
    } else {
        Suspension::NothingToRestore
    })
}

/// Restores the setting if it is suspended. A fence stays, and so does a number other than 0 that a person has set since.
pub(crate) async fn restore(
    context: &ActionContext,
    server: &mut MultiplexedConnection,
    deadline: Instant,
) -> ActionResult<()> {
    let lag = read(server, MaxLag, deadline).await?;
    let Some(required) = recorded(lag) else { return Ok(()) };
    let current = MinReplicas.read(server, deadline).await?;
    if current == 0 || current == BLOCK {
        MinReplicas.write(context, server, current + required, deadline).await?;
    }
    MaxLag.write(context, server, lag % PER_REPLICA, deadline).await
}
