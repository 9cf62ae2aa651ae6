//! Stores the epoch that last changed a server in a dedicated key. The key is watched from the check until the change,
//! and written in the same transaction, so a newer epoch in between aborts the whole transaction.
//!
//! A replica rejects a write when it is queued, even in the transaction that promotes it. It does accept a script,
//! whose writes are checked only when it runs, after the promotion. The key is therefore written by a script.
//!
//! Limits: the change proceeds unguarded, and the evidence says so, if the user lacks the permissions, if the server
//! serves no reads (`replica-serve-stale-data no` without a master), or if the key belongs to another node of a
//! cluster.

use std::time::Instant;

use redis::aio::MultiplexedConnection;
use redis::{Cmd, Value as Reply, cmd};

use crate::redis::client::{execute, query};
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::traits::{ActionContext, ActionResult};

/// The epoch key. Its second colon ensures that no key derived from a step name collides with it.
pub(crate) const EPOCH_KEY: &str = "failoverd:fence:epoch";

/// Writes the key and returns any error as its result, so that a failure does not affect the other commands.
const SET_EPOCH_SCRIPT: &str = "local said = redis.pcall('SET', KEYS[1], ARGV[1]) \
                      if type(said) == 'table' and said.err then return said.err end return 'OK'";

/// The position of the epoch write in the transaction.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteOrder {
    /// Before the change, while the server still accepts writes.
    Before,
    /// After the change, once the server accepts writes or has been flushed.
    After,
}

/// The stored epoch, or the reason why it cannot be read.
pub(crate) enum StoredEpoch {
    Value(u64),
    Unreadable(String),
}

impl StoredEpoch {
    /// See [`check`].
    pub(crate) fn check(&self, context: &ActionContext) -> ActionResult<()> {
        match self {
            Self::Value(newest) => context.check_epoch("the server", *newest),
            Self::Unreadable(_) => Ok(()),
        }
    }
}

/// Fails if a higher epoch has changed the server.
pub(crate) async fn check(
    context: &ActionContext,
    connection: &mut MultiplexedConnection,
    deadline: Instant,
) -> ActionResult<()> {
    read_epoch(connection, deadline).await?.check(context)
}

pub(crate) async fn read_epoch(
    connection: &mut MultiplexedConnection,
    deadline: Instant,
) -> Result<StoredEpoch, Failure> {
    let stored: Option<Vec<u8>> = match query(connection, cmd("GET").arg(EPOCH_KEY), deadline).await {
        Ok(stored) => stored,
        Err(failure) if failure.kind == FailureKind::Unknown => return Err(failure),
        Err(failure) => return Ok(StoredEpoch::Unreadable(failure.reason)),
    };
    let Some(stored) = stored else { return Ok(StoredEpoch::Value(0)) };
    let number = std::str::from_utf8(&stored).ok().and_then(|text| text.parse().ok());
    number
        .map(StoredEpoch::Value)
        .ok_or_else(|| Failure::refused(format!("redis: the key {EPOCH_KEY} holds no number; remove it")))
}

/// Runs one or more commands atomically, unless a higher epoch has changed the server. Returns the epoch note for the
/// evidence. The permit is checked immediately before the command that takes effect.
pub(crate) async fn run_guarded(
    context: &ActionContext,
    connection: &mut MultiplexedConnection,
    commands: &[Cmd],
    order: WriteOrder,
    deadline: Instant,
) -> ActionResult<String> {
    let Some(unguarded_reason) = prepare_transaction(context, connection, commands, order, deadline).await? else {
        return exec_transaction(context, connection, order, deadline).await;
    };
    let command = if let [command] = commands {
        command
    } else {
        query::<Reply>(connection, &cmd("MULTI"), deadline).await?;
        queue(connection, commands, deadline).await?;
        &cmd("EXEC")
    };
    let permit = context.acquire_permit()?;
    execute(permit, connection, command, deadline).await?;
    Ok(format!("; older epochs are not fenced off: {unguarded_reason}"))
}

/// Queues the change and the epoch write. Returns `Some` with the reason if the change must proceed unguarded.
async fn prepare_transaction(
    context: &ActionContext,
    connection: &mut MultiplexedConnection,
    commands: &[Cmd],
    order: WriteOrder,
    deadline: Instant,
) -> ActionResult<Option<String>> {
    let (watch, multi) = (cmd("WATCH").arg(EPOCH_KEY).to_owned(), cmd("MULTI"));
    let (mut for_watch, mut for_read) = (connection.clone(), connection.clone());
    let (watched, stored, begun) = tokio::join!(
        query::<Reply>(&mut for_watch, &watch, deadline),
        read_epoch(&mut for_read, deadline),
        query::<Reply>(connection, &multi, deadline)
    );
    let (stored, has_begun) = (stored?, begun.is_ok());
    stored.check(context)?;
    let obstacle = match (watched.and(begun), stored) {
        (Err(failure), _) if failure.kind == FailureKind::Unknown => return Err(failure.into()),
        (Err(Failure { reason, .. }), _) | (_, StoredEpoch::Unreadable(reason)) => reason,
        (Ok(_), StoredEpoch::Value(_)) => {
            let write = cmd("EVAL").arg(SET_EPOCH_SCRIPT).arg(1).arg(EPOCH_KEY).arg(context.epoch.0).to_owned();
            let mut transaction = commands.to_vec();
            transaction.insert(if order == WriteOrder::Before { 0 } else { transaction.len() }, write);
            return queue_or_discard(connection, &transaction, deadline).await;
        }
    };
    if has_begun {
        query::<Reply>(connection, &cmd("DISCARD"), deadline).await?;
    }
    Ok(Some(obstacle))
}

/// Queues all commands. Returns `Some` with the reason if the change must proceed unguarded.
async fn queue_or_discard(
    connection: &mut MultiplexedConnection,
    commands: &[Cmd],
    deadline: Instant,
) -> ActionResult<Option<String>> {
    if let Err(failure) = queue(connection, commands, deadline).await {
        if failure.kind == FailureKind::Unknown {
            return Err(failure.into());
        }
        // Nothing takes effect without EXEC. If the change itself was rejected, rather than the epoch write, it fails
        // again when it is sent alone.
        query::<Reply>(connection, &cmd("DISCARD"), deadline).await?;
        return Ok(Some(failure.reason));
    }
    Ok(None)
}

/// Queues the commands in one round trip. Unlike in a pipeline of the client, a rejected one reports its own error.
async fn queue(connection: &mut MultiplexedConnection, commands: &[Cmd], deadline: Instant) -> Result<(), Failure> {
    let mut queued = Vec::new();
    for command in commands {
        let mut connection = connection.clone();
        queued.push(async move { query::<Reply>(&mut connection, command, deadline).await.map(drop) });
    }
    futures::future::join_all(queued).await.into_iter().collect()
}

async fn exec_transaction(
    context: &ActionContext,
    connection: &mut MultiplexedConnection,
    order: WriteOrder,
    deadline: Instant,
) -> ActionResult<String> {
    let permit = context.acquire_permit()?;
    let Reply::Array(replies) = execute(permit, connection, &cmd("EXEC"), deadline).await? else {
        // The key was written after it was read, so the transaction was aborted.
        check(context, connection, deadline).await?;
        return Err(Failure::retryable(format!("redis: the key {EPOCH_KEY} was written in between")).into());
    };
    let script_reply = if order == WriteOrder::Before { replies.first() } else { replies.last() };
    Ok(match script_reply {
        Some(Reply::BulkString(script_reply)) if script_reply == b"OK" => String::new(),
        Some(Reply::SimpleString(script_reply)) if script_reply == "OK" => String::new(),
        Some(Reply::Okay) => String::new(),
        Some(Reply::BulkString(script_reply)) => {
            let script_reply = Failure::refused(String::from_utf8_lossy(script_reply)).reason;
            format!("; the epoch could not be stored: {script_reply}")
        }
        _ => "; the epoch could not be stored".to_owned(),
    })
}
