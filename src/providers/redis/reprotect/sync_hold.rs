//! Keeps a fenced master from sending its data to a replica.
//!
//! A promoted server that cannot rewrite its configuration, as in a container, restarts as a replica of its former
//! master. A full copy from that master would erase every write since the failover.
//!
//! A master waits `repl-diskless-sync-delay` before it begins such a copy, so the hold adds [`HOLD`] seconds to it.
//! Lifting it restores the number without any stored state. The daemon's own `PSYNC` does not ask for a diskless copy,
//! and is still answered.
//! <https://redis.io/docs/latest/operate/oss_and_stack/management/replication/#diskless-replication>

use std::time::Instant;

use futures::future::try_join_all;
use redis::aio::MultiplexedConnection;
use redis::cmd;

use crate::redis::client::query;
use crate::redis::directives::Directive::{DisklessSync, SyncDelay};
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::traits::{ActionContext, ActionResult};

const DELAY: &str = SyncDelay.name();
const DISKLESS: &str = DisklessSync.name();
/// About 16 years. It is added twice if diskless copies were off, and have been turned on for the hold.
const HOLD: u64 = 500_000_000;

/// The settings of a server's full copies.
#[derive(Clone, Copy)]
pub(crate) struct SyncSettings {
    delay: u64,
    is_diskless: bool,
}

impl SyncSettings {
    /// Returns `None` if the user may not read them, and so cannot have changed them.
    pub(crate) async fn fetch(server: &mut MultiplexedConnection, deadline: Instant) -> Result<Option<Self>, Failure> {
        let both = cmd("CONFIG").arg("GET").arg(format!("{DISKLESS}*")).to_owned();
        let reply: Vec<String> = match query(server, &both, deadline).await {
            Err(failure) if matches!(failure.kind, FailureKind::Denied | FailureKind::Refused) => return Ok(None),
            reply => reply?,
        };
        let value = |name: &str| reply.chunks(2).find(|pair| pair[0] == name).and_then(|pair| pair.get(1));
        let delay = value(DELAY).and_then(|delay| delay.parse().ok());
        Ok(delay.map(|delay| Self { delay, is_diskless: value(DISKLESS).is_some_and(|value| value == "yes") }))
    }

    /// Sets the hold, unless it is in place.
    pub(crate) async fn hold(
        self,
        context: &ActionContext,
        server: &MultiplexedConnection,
        deadline: Instant,
    ) -> ActionResult<()> {
        let added = if self.is_diskless { HOLD } else { 2 * HOLD };
        let delay = (self.delay < HOLD).then(|| (SyncDelay, (self.delay + added).to_string()));
        let diskless = (!self.is_diskless).then(|| (DisklessSync, "yes".to_owned()));
        let mut writes = Vec::new();
        for (directive, value) in delay.into_iter().chain(diskless) {
            writes.push(async move { directive.write(context, &mut server.clone(), value, deadline).await });
        }
        try_join_all(writes).await.map(drop)
    }
}

/// Lifts the hold. Returns true if it was in place.
pub(crate) async fn lift(
    context: &ActionContext,
    server: &mut MultiplexedConnection,
    deadline: Instant,
) -> ActionResult<bool> {
    let Some(held) = SyncSettings::fetch(server, deadline).await?.filter(|settings| settings.delay >= HOLD) else {
        return Ok(false);
    };
    if held.delay >= 2 * HOLD {
        DisklessSync.write(context, server, "no", deadline).await?;
    }
    SyncDelay.write(context, server, held.delay % HOLD, deadline).await?;
    Ok(true)
}
