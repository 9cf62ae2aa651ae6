//! Every directive that we may set on a server or a sentinel, why, and when it goes. No other module sends `CONFIG SET`
//! or `CONFIG REWRITE` of its own accord, and a test compares the table in `docs/redis.md` with this one.
//!
//! Where a number can hold it, the owner's value is kept inside ours. It then stays with the server, and is gone as soon as
//! the owner sets another one, so it is never written back over that.

use std::fmt::Display;
use std::time::Instant;

use redis::aio::MultiplexedConnection;
use redis::{Cmd, cmd};

use super::client::{execute, query};
use crate::sdk::clients::Failure;
use crate::sdk::failure::WriteFailure;
use crate::sdk::traits::{ActionContext, ActionResult};

/// What [`rewrite_config`] does beside storing a role. Readiness says so before the first move.
pub(super) const REWRITE_REMARK: &str = "a move runs CONFIG REWRITE, which replaces edits of the file that are not in \
    effect yet; change settings and passwords with CONFIG SET and CONFIG REWRITE";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Directive {
    /// The number of replicas without which a master refuses writes.
    MinReplicas,
    /// The lag in seconds up to which a replica counts. Zero turns [`Self::MinReplicas`] off.
    MaxLag,
    SyncDelay,
    DisklessSync,
    ReplicaReadOnly,
    #[cfg(any(feature = "sentinel", test))]
    ReplicaPriority,
    /// Of a sentinel, for one master.
    #[cfg(any(feature = "sentinel", test))]
    DownAfter,
    /// Likewise.
    #[cfg(any(feature = "sentinel", test))]
    FailoverTimeout,
}

impl Directive {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::MinReplicas => "min-replicas-to-write",
            Self::MaxLag => "min-replicas-max-lag",
            Self::SyncDelay => "repl-diskless-sync-delay",
            Self::DisklessSync => "repl-diskless-sync",
            Self::ReplicaReadOnly => "replica-read-only",
            #[cfg(any(feature = "sentinel", test))]
            Self::ReplicaPriority => "replica-priority",
            #[cfg(any(feature = "sentinel", test))]
            Self::DownAfter => "down-after-milliseconds",
            #[cfg(any(feature = "sentinel", test))]
            Self::FailoverTimeout => "failover-timeout",
        }
    }

    /// Returns the command that sets it on a server.
    pub(super) fn command(self, value: impl Display) -> Cmd {
        cmd("CONFIG").arg("SET").arg(self.name()).arg(value.to_string()).to_owned()
    }

    /// Reads a number.
    pub(super) async fn read(self, server: &mut MultiplexedConnection, deadline: Instant) -> Result<u64, Failure> {
        let reply: Vec<String> = query(server, cmd("CONFIG").arg("GET").arg(self.name()), deadline).await?;
        let value = reply.get(1).and_then(|value| value.parse().ok());
        value.ok_or_else(|| Failure::refused(format!("redis: the server has no setting {}", self.name())))
    }

    pub(super) async fn write(
        self,
        context: &ActionContext,
        server: &mut MultiplexedConnection,
        value: impl Display,
        deadline: Instant,
    ) -> ActionResult<()> {
        let (command, permit) = (self.command(value), context.acquire_permit()?);
        execute(permit, server, &command, deadline).await?;
        Ok(())
    }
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

#[cfg(test)]
mod tests {
    use super::Directive::{self, *};

    const ALL: [Directive; 8] =
        [MinReplicas, MaxLag, SyncDelay, DisklessSync, ReplicaReadOnly, ReplicaPriority, DownAfter, FailoverTimeout];

    /// Returns why we set a directive, and when that ends.
    fn purpose(directive: Directive) -> (&'static str, &'static str) {
        match directive {
            MinReplicas => (
                "Raised by a million or two, to fence a master. 0 on a promoted server that has too few replicas",
                "At its rejoin or promotion; when the replicas are back",
            ),
            MaxLag => (
                "10 during a fence, if it was 0. From 700000000 on, it records a suspended number or a writable replica",
                "With the fence; at the rejoin",
            ),
            SyncDelay => ("Raised by 16 or 32 years, so that a fenced master overwrites no replica", "With the fence"),
            DisklessSync => ("On, for that delay to count", "With the fence"),
            ReplicaReadOnly => ("On, since a standby must have no writes of its own", "It stays"),
            ReplicaPriority => ("1, so that Sentinel promotes this replica", "After the promotion"),
            DownAfter => ("Raised, so that Sentinel accepts a replica that was cut off", "After the promotion"),
            FailoverTimeout => {
                ("1, to end a coordinated failover that Valkey does not carry out", "As soon as that has ended")
            }
        }
    }

    #[test]
    fn manual_lists_every_directive() {
        let row = |directive: Directive| {
            let (why, end) = purpose(directive);
            format!("| `{}` | {why} | {end} |\n", directive.name())
        };
        let table = format!("| Directive | Why | When it goes |\n|---|---|---|\n{}\n", ALL.map(row).concat());
        assert!(include_str!("../../../docs/redis.md").contains(&table), "docs/redis.md lacks:\n{table}");
    }
}
