//! `redis.flush`.

use std::time::Instant;

use redis::aio::MultiplexedConnection;
use redis::cmd;
use serde_json::Value;

use crate::redis::client::{connect, count_keys, query};
use crate::redis::epoch::WriteOrder;
use crate::redis::replication::{Role, fetch_role};
use crate::redis::{FlushScope, RedisFlush, epoch};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, as_verified, call_deadline};
use crate::sdk::clients::Failure;
use crate::sdk::traits::{ActionContext, ActionResult, TryAction};
use model::{Applied, Observed, Verified};

/// TTL of the flush marker, in seconds: longer than any run.
const MARKER_TTL_SECS: u32 = 24 * 60 * 60;

/// Deletes all keys of a database or server.
pub(crate) struct Flush {
    params: RedisFlush,
}

struct StoreState {
    /// True if the marker exists, meaning that this step of this run has flushed the store.
    has_marker: bool,
    keys: u64,
}

impl StoreState {
    fn is_done(&self) -> bool {
        self.has_marker || self.keys == 0
    }

    fn describe(&self) -> String {
        match self {
            Self { has_marker: true, keys } => {
                format!("it was emptied by this step; {} keys since", keys.saturating_sub(1))
            }
            Self { keys, .. } => format!("{keys} keys"),
        }
    }
}

impl Flush {
    pub(crate) fn new(params: RedisFlush) -> Self {
        Self { params }
    }

    /// Returns the marker key of this run and step, which is set in the same transaction as the flush.
    fn marker_key(context: &ActionContext) -> String {
        let run = context.run.as_ref().map_or("dry-run", |run| run.as_str());
        format!("failoverd:flush:{run}/{}", context.step)
    }

    async fn fetch_state(
        &self,
        context: &ActionContext,
        deadline: Instant,
    ) -> Result<(MultiplexedConnection, StoreState), Failure> {
        let mut connection = connect(&self.params.url, deadline).await?;
        if let Role::Replica { host, port, .. } = fetch_role(&mut connection, deadline).await? {
            return Err(Failure::refused(format!("it is a replica of {host}:{port}; empty its master")));
        }
        let markers: u32 = query(&mut connection, cmd("EXISTS").arg(Self::marker_key(context)), deadline).await?;
        let keys = match self.params.scope {
            FlushScope::Database => query::<u64>(&mut connection, &cmd("DBSIZE"), deadline).await?,
            FlushScope::All => {
                let info: String = query(&mut connection, cmd("INFO").arg("keyspace"), deadline).await?;
                count_keys(&info)
            }
        };
        // Do not count failoverd's own epoch key.
        let epoch_keys: u64 =
            query(&mut connection, cmd("EXISTS").arg(epoch::EPOCH_KEY), deadline).await.unwrap_or_default();
        Ok((connection, StoreState { has_marker: markers > 0, keys: keys.saturating_sub(epoch_keys) }))
    }
}

impl TryAction for Flush {
    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        Ok(match self.fetch_state(context, call_deadline(context, READ_TIMEOUT)).await? {
            (_, state) if state.is_done() => Observed::Done { evidence: state.describe() },
            (_, state) => Observed::NotDone { evidence: state.describe(), before: Value::Null },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let (mut connection, state) = self.fetch_state(context, deadline).await?;
        if state.is_done() {
            return Ok(Applied::Refused { reason: format!("nothing to empty: {}", state.describe()), again: true });
        }
        let command = match self.params.scope {
            FlushScope::Database => "FLUSHDB",
            FlushScope::All => "FLUSHALL",
        };
        let mut set = cmd("SET");
        set.arg(Self::marker_key(context)).arg(context.epoch.0).arg("EX").arg(MARKER_TTL_SECS);
        let commands = [cmd(command).arg("ASYNC").to_owned(), set];
        let epoch_note = epoch::run_guarded(context, &mut connection, &commands, WriteOrder::After, deadline).await?;
        Ok(Applied::Accepted { evidence: format!("{command} ASYNC was accepted{epoch_note}") })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        self.try_observe(context).await.map(as_verified)
    }
}
