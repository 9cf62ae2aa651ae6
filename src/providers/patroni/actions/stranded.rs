//! Reads a member's WAL by SQL, and saves the part that the primary cluster lacks on the daemon's machine.

use std::path::Path;
use std::time::Instant;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::wal::{CommitCounter, Log};
use crate::postgres::agent::node::twins::Sample;
use crate::postgres::client::{Session, parse_count};
use crate::postgres::replication::timeline::history_query;
use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline};
use crate::sdk::clients::Failure;
use crate::sdk::failure::WriteFailure;
use crate::sdk::host::saved_file::save;
use crate::sdk::traits::{ActionContext, ActionResult};

const CHUNK_BYTES: u64 = 1 << 20;
/// The SQLSTATE of a file that does not exist.
const UNDEFINED_FILE: &str = "58P01";

/// Selects the timeline and the end of the WAL. The control file of a standby lags, so a server that does not stream is
/// on the newest timeline of which it has both a segment and the history. Neither is enough: a standby fetches the
/// history of a timeline that it cannot follow, and `pg_rewind` leaves segments of the abandoned one.
const LOG_QUERY: &str = "WITH files AS (SELECT name FROM pg_ls_waldir()) \
    SELECT coalesce((SELECT nullif(received_tli, 0) FROM pg_stat_wal_receiver WHERE status = 'streaming'), \
      (SELECT ('x' || max(left(name, 8)))::bit(32)::bigint FROM files \
        WHERE name ~ '^[0-9A-F]{24}$' AND left(name, 8) || '.history' IN (SELECT name FROM files)), 1) || ' ' || \
    (CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END - '0/0'::pg_lsn)";

pub(super) async fn fetch_log(session: &Session, deadline: Instant) -> Result<Log, Failure> {
    let row = session.query_value(LOG_QUERY, deadline).await?;
    let (timeline, end) = row.split_once(' ').unwrap_or_default();
    let timeline = u32::try_from(parse_count(timeline)?).unwrap_or(u32::MAX);
    Ok(Log::new(timeline, &session.query_value(&history_query(timeline), deadline).await?, parse_count(end)?))
}

async fn fetch_segment_bytes(session: &Session, deadline: Instant) -> Result<u64, Failure> {
    let sql = "SELECT bytes_per_wal_segment::text FROM pg_control_init() WHERE wal_block_size = 8192";
    Ok(session.query_count(sql, deadline).await?.clamp(CHUNK_BYTES, 1 << 30))
}

/// Returns the start of a former primary's timeline, if the source has or had another one of the same number and start.
pub(super) async fn find_twin_timeline(
    (session, log): (&Session, &Log),
    (source, source_log): (&Session, &Log),
    deadline: Instant,
) -> Result<Option<u64>, Failure> {
    // A former primary cannot have received the source's current timeline, so it has one of its own.
    if let Some(start) = log.shared_timeline_start(source_log) {
        return Ok(Some(start));
    }
    let segment_bytes = fetch_segment_bytes(session, deadline).await?;
    let Some(sample) = Sample::new((&log.spans, log.end), (&source_log.spans, source_log.end), segment_bytes) else {
        return Ok(None);
    };
    let own = sample.fetch(session, &log.spans, deadline).await?;
    let theirs = sample.fetch(source, &source_log.spans, deadline).await?;
    Ok(own.zip(theirs).filter(|(own, theirs)| own != theirs).map(|_| sample.timeline_start))
}

/// The WAL of one member from the position `fork` on.
pub(super) struct Surplus<'a> {
    pub(super) session: &'a Session,
    pub(super) log: &'a Log,
    pub(super) fork: u64,
}

impl Surplus<'_> {
    /// Returns the size of a segment, and the start of the first.
    async fn layout(&self, context: &ActionContext) -> Result<(u64, u64), Failure> {
        let size = fetch_segment_bytes(self.session, call_deadline(context, READ_TIMEOUT)).await?;
        Ok((size, self.fork - self.fork % size))
    }

    /// Reads a segment up to the end of the log.
    async fn read_segment(&self, context: &ActionContext, start: u64, size: u64) -> Result<Vec<u8>, Failure> {
        let (name, length) = (self.log.segment_name(start, size), size.min(self.log.end - start));
        let (mut segment, mut offset) = (Vec::new(), 0);
        while offset < length {
            let chunk = CHUNK_BYTES.min(length - offset);
            let sql = format!(
                "SELECT translate(encode(pg_read_binary_file('pg_wal/{name}', {offset}, {chunk}), 'base64'), E'\\n', '')"
            );
            let text = match self.session.query_value(&sql, call_deadline(context, READ_TIMEOUT)).await {
                Err(failure) if failure.code.as_deref() == Some(UNDEFINED_FILE) => {
                    return Err(Failure::refused(format!("the WAL segment {name} has been recycled")));
                }
                result => result?,
            };
            STANDARD.decode_vec(text, &mut segment).map_err(|_| Failure::unknown("postgres: invalid base64"))?;
            offset += chunk;
        }
        Ok(segment)
    }

    pub(super) async fn count_commits(&self, context: &ActionContext) -> Result<u64, Failure> {
        let (size, mut start) = self.layout(context).await?;
        let mut counter = CommitCounter::new(self.fork);
        while start < self.log.end {
            let segment = self.read_segment(context, start, size).await?;
            counter.read_segment(start, &segment);
            start = start.saturating_add(size);
        }
        Ok(counter.count)
    }

    /// Copies the segments and the history files to `directory`, in the form of a WAL archive.
    pub(super) async fn save_to(&self, context: &ActionContext, directory: &Path) -> ActionResult<()> {
        let (size, mut start) = self.layout(context).await?;
        while start < self.log.end {
            let mut segment = self.read_segment(context, start, size).await?;
            segment.resize(size as usize, 0);
            save_file(context, &directory.join(self.log.segment_name(start, size)), &segment).await?;
            start = start.saturating_add(size);
        }
        for timeline in self.log.later_timelines() {
            let history =
                self.session.query_value(&history_query(timeline), call_deadline(context, READ_TIMEOUT)).await?;
            save_file(context, &directory.join(format!("{timeline:08X}.history")), history.as_bytes()).await?;
        }
        Ok(())
    }
}

async fn save_file(context: &ActionContext, path: &Path, content: &[u8]) -> ActionResult<()> {
    let permit = context.acquire_permit()?;
    Ok(save(permit, path, content, content.len() as u64).await.map_err(WriteFailure::preparatory)?)
}
