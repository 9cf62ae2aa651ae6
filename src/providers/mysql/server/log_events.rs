//! Reads a binary log as a replica does. No statement shows when a transaction was committed.
//! <https://dev.mysql.com/doc/dev/mysql-server/latest/page_protocol_replication.html>,
//! <https://mariadb.com/kb/en/com_binlog_dump/>

use std::panic::AssertUnwindSafe;

use futures::{FutureExt, TryStreamExt};
use mysql_async::binlog::EventType;
use mysql_async::binlog::events::{Event, GtidEvent};
use mysql_async::{BinlogStream, BinlogStreamRequest, GnoInterval, Sid};

use super::gtid::Gtids;
use crate::mysql::client::error::ClientError;
use crate::mysql::client::{Flavor, Session, quote};

/// A reader with any other ID would disconnect the replica that has it.
const NO_SERVER_ID: u32 = 0;
/// <https://mariadb.com/kb/en/gtid_event/>
const MARIADB_GTID_EVENT: u8 = 162;
/// Makes MariaDB send those events.
const MARIADB_SETUP: &str = "SET @mariadb_slave_capability = 4";

/// Where to begin reading.
pub(crate) enum Start<'a> {
    File(&'a str),
    /// At the first transaction that is not in this set.
    After(&'a Gtids),
}

/// What a log holds up to its first transaction. Times are seconds since 1970.
#[derive(Default)]
pub(super) struct Beginning {
    /// The start of the server, if that has created the file.
    pub(super) started_at: Option<u64>,
    pub(super) first: Option<Transaction>,
}

pub(crate) struct Transaction {
    pub(crate) gtid: Gtids,
    /// By the clock of the server on which it originated, also in the log of a replica.
    pub(crate) committed_at: u64,
}

/// Requests the events up to the present end of the log, on a connection of their own.
pub(crate) async fn open(server: &Session, start: Start<'_>) -> Result<BinlogStream, ClientError> {
    let mut session = Session::open(&server.address, &[server.ip], server.deadline).await?;
    if session.flavor == Flavor::Mariadb {
        session.query(MARIADB_SETUP).await?;
    }
    let request = BinlogStreamRequest::new(NO_SERVER_ID).with_non_blocking();
    let request = match (start, session.flavor) {
        (Start::File(name), _) => request.with_filename(name.as_bytes()),
        (Start::After(gtids), Flavor::Mysql) => request.with_gtid().with_gtid_set(to_sids(gtids)),
        (Start::After(gtids), Flavor::Mariadb) => {
            session.query(&format!("SET @slave_connect_state = {}", quote(&gtids.last_per_domain()))).await?;
            request
        }
    };
    Ok(session.into_connection()?.get_binlog_stream(request).await?)
}

/// Reads up to the first transaction. The caller bounds the time.
pub(super) async fn read_beginning(server: &Session, start: Start<'_>) -> Result<Beginning, ClientError> {
    let events = open(server, start).await?;
    // The driver panics at an event that is shorter than its header says.
    let result = AssertUnwindSafe(read_events(events)).catch_unwind().await;
    result.unwrap_or_else(|_| Err(ClientError::Protocol("an event of the binary log is truncated".into())))
}

async fn read_events(mut events: BinlogStream) -> Result<Beginning, ClientError> {
    let mut beginning = Beginning::default();
    while let Some(event) = events.try_next().await? {
        let created_at = event.fde().create_timestamp();
        if created_at > 0 {
            beginning.started_at.get_or_insert(created_at.into());
        }
        beginning.first = parse_transaction(&event);
        // These begin a transaction that has no plain GTID. Its rows are of no interest, and may be huge.
        let is_other = matches!(
            event.header().event_type(),
            Ok(EventType::ANONYMOUS_GTID_EVENT | EventType::GTID_TAGGED_LOG_EVENT)
        );
        if beginning.first.is_some() || is_other {
            break;
        }
    }
    Ok(beginning)
}

/// Returns the transaction that an event begins.
pub(crate) fn parse_transaction(event: &Event) -> Option<Transaction> {
    let header = event.header();
    if header.event_type_raw() == MARIADB_GTID_EVENT {
        let gtid = parse_mariadb_gtid(event.data(), header.server_id())?;
        return Some(Transaction { gtid, committed_at: header.timestamp().into() });
    }
    if header.event_type() != Ok(EventType::GTID_EVENT) {
        return None;
    }
    let event: GtidEvent = event.read_event().ok()?;
    let hex = format!("{:032x}", u128::from_be_bytes(event.sid()));
    let uuid = [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-");
    let gtid = Gtids::parse(Flavor::Mysql, &format!("{uuid}:{}", event.gno()))?;
    Some(Transaction { gtid, committed_at: event.original_commit_timestamp() / 1_000_000 })
}

/// Parses the body of a GTID event, which the driver knows only for MySQL.
pub(crate) fn parse_mariadb_gtid(body: &[u8], server_id: u32) -> Option<Gtids> {
    let (number, rest) = body.split_first_chunk()?;
    let (number, domain) = (u64::from_le_bytes(*number), u32::from_le_bytes(*rest.first_chunk()?));
    Gtids::parse(Flavor::Mariadb, &format!("{domain}-{server_id}-{number}"))
}

fn to_sids(gtids: &Gtids) -> Vec<Sid<'static>> {
    let sids = gtids.untagged().filter_map(|(uuid, ranges)| {
        let uuid = u128::from_str_radix(&uuid.replace('-', ""), 16).ok()?;
        let intervals = ranges.iter().map(|(first, last)| GnoInterval::new(*first, last.saturating_add(1)));
        Some(Sid::new(uuid.to_be_bytes()).with_intervals(intervals.collect()))
    });
    sids.collect()
}
