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

use crate::redis::client::{execute, query, query_each};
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
    parse_epoch(query(connection, cmd("GET").arg(EPOCH_KEY), deadline).await)
}

fn parse_epoch(reply: Result<Reply, Failure>) -> Result<StoredEpoch, Failure> {
    let stored = match reply {
        Ok(Reply::Nil) => return Ok(StoredEpoch::Value(0)),
        Ok(Reply::BulkString(stored)) => stored,
        Ok(_) => return Err(Failure::unknown(format!("redis: the key {EPOCH_KEY} is read as no string"))),
        Err(failure) if failure.kind == FailureKind::Unknown => return Err(failure),
        Err(failure) => return Ok(StoredEpoch::Unreadable(failure.reason)),
    };
    let number = std::str::from_utf8(&stored).ok().and_then(|text| text.parse().ok());
    number
        .map(StoredEpoch::Value)
        .ok_or_else(|| Failure::refused(format!("redis: the key {EPOCH_KEY} holds no number; remove it")))
}

/// Runs one or more commands atomically, unless a higher epoch has changed the server. See [`WatchedEpoch::run`].
pub(crate) async fn run_guarded(
    context: &ActionContext,
    connection: &mut MultiplexedConnection,
    commands: &[Cmd],
    order: WriteOrder,
    deadline: Instant,
) -> ActionResult<String> {
    WatchedEpoch::read(connection, deadline).await?.run(context, connection, commands, order, deadline).await
}

/// The stored epoch, whose key the connection watches until its next transaction.
pub(crate) struct WatchedEpoch {
    pub(crate) stored: StoredEpoch,
    /// The result of an empty transaction. Where `MULTI` is refused, the commands behind it would run one by one.
    transactions: Result<(), Failure>,
    watch: Result<(), Failure>,
}

impl WatchedEpoch {
    /// Watches the key and then reads it, in one round trip.
    pub(crate) async fn read(connection: &mut MultiplexedConnection, deadline: Instant) -> Result<Self, Failure> {
        let commands =
            [cmd("MULTI"), cmd("EXEC"), cmd("WATCH").arg(EPOCH_KEY).to_owned(), cmd("GET").arg(EPOCH_KEY).to_owned()];
        let replies = query_each(connection, &commands, deadline).await?;
        let [begun, ended, watched, stored] = replies.try_into().map_err(|_| incomplete_reply())?;
        Ok(Self { stored: parse_epoch(stored)?, transactions: begun.and(ended).map(drop), watch: watched.map(drop) })
    }

    /// Runs the commands and writes the epoch, in one round trip. Returns the epoch note for the evidence.
    pub(crate) async fn run(
        self,
        context: &ActionContext,
        connection: &mut MultiplexedConnection,
        commands: &[Cmd],
        order: WriteOrder,
        deadline: Instant,
    ) -> ActionResult<String> {
        self.stored.check(context)?;
        let obstacle = match (self.watch.and(self.transactions.clone()), self.stored) {
            (Err(Failure { reason, .. }), _) | (_, StoredEpoch::Unreadable(reason)) => reason,
            (Ok(()), StoredEpoch::Value(_)) => {
                let write = cmd("EVAL").arg(SET_EPOCH_SCRIPT).arg(1).arg(EPOCH_KEY).arg(context.epoch.0).to_owned();
                let mut guarded = commands.to_vec();
                guarded.insert(if order == WriteOrder::Before { 0 } else { guarded.len() }, write);
                match run_transaction(context, connection, &guarded, deadline).await? {
                    Transaction::Executed(replies) => return Ok(describe_epoch_write(&replies, order)),
                    // If the change itself was rejected, rather than the epoch write, it fails again below.
                    Transaction::Rejected(failure) => failure.reason,
                }
            }
        };
        if let [command] = commands {
            let permit = context.acquire_permit()?;
            execute(permit, connection, command, deadline).await?;
        } else {
            self.transactions?;
            if let Transaction::Rejected(failure) = run_transaction(context, connection, commands, deadline).await? {
                return Err(failure.into());
            }
        }
        Ok(format!("; older epochs are not fenced off: {obstacle}"))
    }
}

enum Transaction {
    Executed(Vec<Reply>),
    /// The server would not queue one of the commands, and has run none.
    Rejected(Failure),
}

async fn run_transaction(
    context: &ActionContext,
    connection: &mut MultiplexedConnection,
    commands: &[Cmd],
    deadline: Instant,
) -> ActionResult<Transaction> {
    let commands = [&[cmd("MULTI")], commands, &[cmd("EXEC")]].concat();
    let mut rejection = None;
    let exchange = async {
        let mut replies = query_each(connection, &commands, deadline).await?.into_iter();
        let (begun, executed) = replies.next().zip(replies.next_back()).ok_or_else(incomplete_reply)?;
        // The commands have then run outside of a transaction, each with its own result.
        begun.map_err(|failure| Failure::unknown(failure.reason))?;
        rejection = replies.find_map(Result::err);
        executed
    };
    let permit = context.acquire_permit()?;
    let executed = permit.send(exchange).await;
    if let Some(failure) = rejection {
        return Ok(Transaction::Rejected(failure));
    }
    let Reply::Array(replies) = executed? else {
        // The key was written after it was read, so the transaction was aborted.
        check(context, connection, deadline).await?;
        return Err(Failure::retryable(format!("redis: the key {EPOCH_KEY} was written in between")).into());
    };
    Ok(Transaction::Executed(replies))
}

fn incomplete_reply() -> Failure {
    Failure::unknown("redis: it has not answered each command")
}

fn describe_epoch_write(replies: &[Reply], order: WriteOrder) -> String {
    let script_reply = if order == WriteOrder::Before { replies.first() } else { replies.last() };
    match script_reply {
        Some(Reply::BulkString(script_reply)) if script_reply == b"OK" => String::new(),
        Some(Reply::SimpleString(script_reply)) if script_reply == "OK" => String::new(),
        Some(Reply::Okay) => String::new(),
        Some(Reply::BulkString(script_reply)) => {
            let script_reply = Failure::refused(String::from_utf8_lossy(script_reply)).reason;
            format!("; the epoch could not be stored: {script_reply}")
        }
        _ => "; the epoch could not be stored".to_owned(),
    }
}
