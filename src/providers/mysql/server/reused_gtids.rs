//! Finds two servers that hold different transactions under one GTID.
//!
//! A primary that restarts without the end of its log gives the lost numbers to new transactions. A replica that has the
//! lost ones, and reconnects once the primary has caught up, skips the new ones without an error. The GTID sets are then
//! equal. But the replica's copy of the first transaction after that restart is older than the restart.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;

use super::gtid::Gtids;
use super::log_events::{Start, Transaction, read_beginning};
use super::state::MysqlState;
use crate::mysql::client::error::ClientError;
use crate::mysql::client::row::Row;
use crate::mysql::client::{Flavor, Session, quote};
use crate::sdk::sync::lock;

/// The time for one comparison. For each restart, a server reads up to one file of its log.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum number of files that are opened in search of restarts, newest first.
const MAX_FILES: usize = 32;
/// Maximum number of restarts that are compared.
const MAX_RESTARTS: usize = 4;
/// Selects a row if a MariaDB replica logs its own time in place of its source's.
const OWN_CLOCK_QUERY: &str = "SHOW GLOBAL VARIABLES WHERE Variable_name = 'secure_timestamp' AND Value = 'YES'";

/// Maximum number of reused GTIDs that are remembered.
const MAX_KNOWN: usize = 64;

/// The reused GTIDs that this process has found, each with the position before it. Two replicas of that primary may
/// differ there too, but neither has restarted, so nothing in their own logs points to the place.
static KNOWN: Mutex<VecDeque<(Gtids, Gtids)>> = Mutex::new(VecDeque::new());

/// The result of a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reuse {
    Found,
    /// The logs show none, as far as they are kept and may be read.
    NotFound,
    /// The transaction to compare is not written or not applied yet.
    Undecided,
}

/// Compares a replica with its source. Either may be the one that has restarted. The caller bounds the time.
pub(crate) async fn compare(replica: &mut Session, source: &mut Session) -> Result<Reuse, ClientError> {
    if differ_at_known_gtid(replica, source).await? || after_restarts_of(replica, source).await? == Reuse::Found {
        return Ok(Reuse::Found);
    }
    after_restarts_of(source, replica).await
}

/// True if the two hold different transactions under a GTID that any server is known to have reused.
async fn differ_at_known_gtid(first: &mut Session, second: &mut Session) -> Result<bool, ClientError> {
    let known = lock(&KNOWN).clone();
    if known.is_empty() {
        return Ok(false);
    }
    let executed = [MysqlState::fetch(first).await?.executed, MysqlState::fetch(second).await?.executed];
    for (gtid, before) in known.iter().filter(|(gtid, _)| executed.iter().all(|own| gtid.is_within(own))) {
        let mut times = Vec::new();
        for (server, executed) in [&mut *first, &mut *second].into_iter().zip(&executed) {
            if server.query(OWN_CLOCK_QUERY).await?.is_empty() {
                let read = unless_unavailable(read_transaction(server, executed, gtid, before).await)?;
                times.extend(read.map(|transaction| transaction.committed_at));
            }
        }
        if matches!(times[..], [first, second] if first != second) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn remember(gtid: Gtids, before: Gtids) {
    let mut known = lock(&KNOWN);
    if known.iter().all(|(other, _)| *other != gtid) {
        known.truncate(MAX_KNOWN - 1);
        known.push_front((gtid, before));
    }
}

async fn after_restarts_of(server: &mut Session, other: &mut Session) -> Result<Reuse, ClientError> {
    let (own, copy) = (MysqlState::fetch(server).await?, MysqlState::fetch(other).await?);
    let received = copy.executed.union(&copy.backlog());
    if !received.has_origin(own.id()) || !other.query(OWN_CLOCK_QUERY).await?.is_empty() {
        return Ok(Reuse::NotFound);
    }
    let (mut result, mut restarts) = (Reuse::NotFound, 0);
    for file in unless_unavailable(list_files(server).await)? {
        let Some(beginning) = unless_unavailable(read_beginning(server, Start::File(&file)).await.map(Some))? else {
            break;
        };
        let Some(started_at) = beginning.started_at else { continue };
        match beginning.first {
            // It has started as a replica, or a client has set the time.
            Some(first) if !first.gtid.has_origin(own.id()) || first.committed_at < started_at => continue,
            Some(first) if first.gtid.is_within(&copy.executed) => {
                let before = match server.flavor {
                    Flavor::Mysql => own.executed.missing_from(&first.gtid, ""),
                    Flavor::Mariadb => select_gtids(server, &format!("BINLOG_GTID_POS({}, 4)", quote(&file))).await?,
                };
                let twin = unless_unavailable(read_transaction(other, &copy.executed, &first.gtid, &before).await)?;
                if twin.is_some_and(|twin| twin.committed_at < started_at) {
                    remember(first.gtid, before);
                    return Ok(Reuse::Found);
                }
                restarts += 1;
            }
            Some(first) if first.gtid.is_within(&received) => result = Reuse::Undecided,
            None if received.has_more_of(own.id(), &own.executed) => result = Reuse::Undecided,
            _ => {}
        }
        if restarts == MAX_RESTARTS {
            break;
        }
    }
    Ok(result)
}

/// Returns the transaction that a server holds under a GTID. MariaDB needs the position `before` it.
async fn read_transaction(
    server: &mut Session,
    executed: &Gtids,
    gtid: &Gtids,
    before: &Gtids,
) -> Result<Option<Transaction>, ClientError> {
    let skipped = match server.flavor {
        Flavor::Mysql => {
            // The server would log a request for purged transactions as a broken replica.
            if gtid.is_within(&select_gtids(server, "@@global.gtid_purged").await?) {
                return Ok(None);
            }
            executed.missing_from(gtid, "")
        }
        Flavor::Mariadb => before.clone(),
    };
    let first = read_beginning(server, Start::After(&skipped)).await?.first;
    Ok(first.filter(|first| first.gtid == *gtid))
}

async fn select_gtids(session: &mut Session, expression: &str) -> Result<Gtids, ClientError> {
    let row = session.query(&format!("SELECT {expression}")).await?.pop().unwrap_or_default();
    Gtids::parse(session.flavor, row.first()).ok_or_else(|| ClientError::Protocol("a GTID set cannot be parsed".into()))
}

async fn list_files(server: &mut Session) -> Result<Vec<String>, ClientError> {
    let limit = server.query("SELECT @@global.max_binlog_size AS size").await?.pop().unwrap_or_default();
    Ok(possible_restarts(&server.query("SHOW BINARY LOGS").await?, limit.number("size")))
}

/// Returns the files that a restart may have created, newest first. The others follow a full one.
fn possible_restarts(files: &[Row], max_size: u64) -> Vec<String> {
    let later = files.windows(2).filter(|pair| pair[0].number("file_size") < max_size).map(|pair| &pair[1]);
    later.rev().chain(files.first()).take(MAX_FILES).map(|file| file.first().to_owned()).collect()
}

/// Treats a log that is purged or turned off, or that the user may not read, as empty.
fn unless_unavailable<T: Default>(result: Result<T, ClientError>) -> Result<T, ClientError> {
    match result {
        Err(ClientError::Server { code: 1236 | 1381, .. }) => Ok(T::default()),
        Err(error @ ClientError::Server { code: 1045 | 1227, .. }) => {
            tracing::warn!("a replica that has skipped transactions would go unnoticed: {error}");
            Ok(T::default())
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_that_follows_a_full_one_is_not_opened() {
        let file = |name: &str, size: u64| {
            Row::new([("Log_name".into(), name.into()), ("File_size".into(), size.to_string())].into_iter())
        };
        let files = [file("1", 100), file("2", 40), file("3", 130), file("4", 5)];
        assert_eq!(possible_restarts(&files, 100), ["3", "1"]);
        assert_eq!(possible_restarts(&vec![file("1", 5); 1000], 100).len(), MAX_FILES);
    }
}
