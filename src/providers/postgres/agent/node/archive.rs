//! Keeps the WAL archive whole across a move.
//!
//! A standby marks each segment as archived, because that is its primary's job. The segments that the primary had not
//! uploaded when it stopped would therefore never reach the archive, and every recovery would end before them. So the
//! promoted server archives them. What it does not have, the former primary uploads before it is rewound.
//! <https://www.postgresql.org/docs/current/warm-standby.html#CONTINUOUS-ARCHIVING-IN-STANDBY>

use std::fs;
use std::time::{Duration, Instant};

use super::server::{LocalServer, QUERY_TIMEOUT};
use super::source::Source;
use super::state::{Backlog, StateFile};
use super::{peers, stranded};
use crate::postgres::client::Session;
use crate::sdk::clients::Failure;

/// Selects the first segment that a primary, or a former one, has not archived. Empty if it is neither, or keeps no
/// archive. The name is without the timeline.
const FIRST_UNARCHIVED: &str = "SELECT CASE WHEN current_setting('archive_mode') = 'off' \
    OR pg_is_in_recovery() AND current_setting('primary_conninfo') <> '' THEN '' ELSE coalesce( \
    (SELECT min(substr(name, 9, 16)) FROM pg_ls_archive_statusdir() WHERE name ~ '^[0-9A-F]{24}[.]ready$'), \
    CASE WHEN pg_is_in_recovery() THEN repeat('F', 16) ELSE substr(pg_walfile_name(pg_current_wal_lsn()), 9) END) END";
/// Selects the timeline of a server that archives only as a primary.
const OWN_TIMELINE: &str = "SELECT CASE current_setting('archive_mode') \
    WHEN 'on' THEN left(pg_walfile_name(pg_current_wal_lsn()), 8) ELSE '' END";
/// Selects the file at which the archiver is stuck, although it has archived the new timeline's history.
const STUCK_AT: &str = "SELECT concat(max(last_failed_wal)) FROM pg_stat_archiver \
    WHERE last_failed_time > last_archived_time AND last_archived_time < now() - interval '20 s' \
    AND NOT EXISTS (SELECT FROM pg_ls_archive_statusdir() WHERE name LIKE '%.history.ready')";

const INTERVAL: Duration = Duration::from_secs(5);
/// The most segments that a lost primary is taken to have archived since it was last asked.
const MAX_DOUBTFUL: usize = 16;
/// The time for which a segment that was given up is reported, in seconds.
const REPORT_SECONDS: i64 = 24 * 3600;
/// The time that a rejoin spends on uploads.
const UPLOAD_TIME: Duration = Duration::from_mins(10);

/// What the monitor does for the archive.
pub(super) struct Handover<'a> {
    server: &'a LocalServer,
    state: &'a StateFile,
    checked_at: Option<Instant>,
}

impl<'a> Handover<'a> {
    pub(super) fn new(server: &'a LocalServer, state: &'a StateFile) -> Self {
        Self { server, state, checked_at: None }
    }

    fn is_due(&mut self) -> bool {
        let is_due = self.checked_at.is_none_or(|at| at.elapsed() > INTERVAL);
        if is_due {
            self.checked_at = Some(Instant::now());
        }
        is_due
    }

    /// Records how far the primary of a standby has archived.
    pub(super) async fn follow(&mut self, peer: &str, primary: &Session) {
        if self.is_due()
            && let Ok(first) = primary.query_value(FIRST_UNARCHIVED, Instant::now() + QUERY_TIMEOUT).await
        {
            let backlog = (!first.is_empty()).then(|| Backlog { peer: peer.to_owned(), first });
            self.state.update(|state| state.archive_backlog = backlog);
        }
    }

    async fn first_unarchived(&self, peer: &str) -> Option<String> {
        peers::ask(self.server.settings.peers.get(peer)?, FIRST_UNARCHIVED).await.ok()
    }

    /// Has a promoted server archive what its predecessor may not have.
    pub(super) async fn lead(&mut self, session: &Session) -> Result<(), Failure> {
        let state = self.state.get();
        if let Some(backlog) = state.archive_backlog {
            self.take_over(session, &backlog).await
        } else if !state.doubtful_segments.is_empty() && self.is_due() {
            self.skip_duplicate(session).await
        } else {
            Ok(())
        }
    }

    async fn take_over(&self, session: &Session, backlog: &Backlog) -> Result<(), Failure> {
        let timeline = session.query_value(OWN_TIMELINE, Instant::now() + QUERY_TIMEOUT).await?;
        let mut segments = segments(self.server, "done");
        segments.retain(|name| name[..8] < *timeline && name[8..] >= *backlog.first);
        // This comes first, because it also keeps a checkpoint from recycling them.
        segments.retain(|name| mark(self.server, name, "done", "ready"));
        let confirmed = if segments.is_empty() { None } else { self.first_unarchived(&backlog.peer).await };
        let confirmed = confirmed.filter(|first| !first.is_empty());
        if let Some(first) = &confirmed {
            segments.retain(|name| name[8..] >= **first || !mark(self.server, name, "ready", "done"));
        }
        let doubtful = if confirmed.is_some() { 0 } else { MAX_DOUBTFUL };
        self.state.update(|state| {
            state.archive_backlog = None;
            state.doubtful_segments = segments.iter().take(doubtful).cloned().collect();
        });
        let Some(first) = segments.first() else { return Ok(()) };
        tracing::info!("archiving {} segments of the former primary, from {first}", segments.len());
        wake_archiver(session).await
    }

    /// Gives up a segment that the archive may have already. Many commands refuse such a file, and it would hold up all
    /// later ones until the disk is full.
    async fn skip_duplicate(&self, session: &Session) -> Result<(), Failure> {
        let waiting = segments(self.server, "ready");
        self.state.update(|state| state.doubtful_segments.retain(|name| waiting.contains(name)));
        let stuck = session.query_value(STUCK_AT, Instant::now() + QUERY_TIMEOUT).await?;
        if !self.state.get().doubtful_segments.contains(&stuck) || !mark(self.server, &stuck, "ready", "done") {
            return Ok(());
        }
        tracing::warn!("the archive refuses {stuck}, which the former primary has probably archived");
        self.state.update(|state| {
            state.skipped_segments.retain(|_, at| is_recent(*at));
            state.skipped_segments.insert(stuck, jiff::Timestamp::now().as_second());
        });
        wake_archiver(session).await
    }
}

fn is_recent(seconds: i64) -> bool {
    jiff::Timestamp::now().as_second().saturating_sub(seconds) < REPORT_SECONDS
}

/// Returns the segments that were given up of late.
pub(super) fn skipped(state: &StateFile) -> Vec<String> {
    state.get().skipped_segments.into_iter().filter(|(_, at)| is_recent(*at)).map(|(name, _)| name).collect()
}

/// The archiver looks for work only once a minute, or when a segment is finished.
async fn wake_archiver(session: &Session) -> Result<(), Failure> {
    session.query("SELECT pg_switch_wal()", Instant::now() + QUERY_TIMEOUT).await.map(drop)
}

/// Returns the segments that exist and have this archive status, oldest first.
fn segments(server: &LocalServer, status: &str) -> Vec<String> {
    let segment = |entry: fs::DirEntry| {
        let file = entry.file_name().into_string().ok()?;
        let name = file.strip_suffix(status)?.strip_suffix('.')?;
        let is_segment = name.len() == 24 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
        (is_segment && server.file("pg_wal").join(name).exists()).then(|| name.to_owned())
    };
    let entries = fs::read_dir(server.file("pg_wal/archive_status")).into_iter().flatten().flatten();
    let mut names: Vec<String> = entries.filter_map(segment).collect();
    names.sort();
    names
}

/// Changes the archive status of a segment. Returns false if it had another.
fn mark(server: &LocalServer, name: &str, from: &str, to: &str) -> bool {
    let path = |status| server.file(&format!("pg_wal/archive_status/{name}.{status}"));
    fs::rename(path(from), path(to)).is_ok()
}

/// Uploads the segments before `end` that a stopped former primary has not archived, and that its successor does not
/// have. Keeps those that it cannot upload, and then returns a sentence for the owner.
pub(super) async fn upload_rest(server: &LocalServer, end: &str, successor: &Source) -> Option<String> {
    let mut rest = segments(server, "ready");
    rest.retain(|name| name[8..] < *end && !successor.segments.contains(name));
    rest.first()?;
    let (command, deadline) =
        (server.setting("archive_command").await.unwrap_or_default(), Instant::now() + UPLOAD_TIME);
    while let Some(name) = rest.first().filter(|_| !command.is_empty()) {
        let program = server.owners_command(fill_in(&command, name, &format!("pg_wal/{name}")));
        if !async { program?.output(deadline, None).await }.await.is_ok_and(|process| process.well) {
            break;
        }
        mark(server, name, "ready", "done");
        rest.remove(0);
    }
    let (first, last) = (rest.first()?, rest.last()?);
    let place = match stranded::keep_segments(server, &rest).await {
        Ok(directory) => format!("copy them there from {}", directory.display()),
        Err(failure) => format!("they could not be kept ({failure})"),
    };
    Some(format!("The WAL archive may lack {first} to {last}, so take a new base backup; {place}"))
}

/// Replaces the placeholders of `archive_command` or `restore_command`.
pub(super) fn fill_in(command: &str, segment: &str, path: &str) -> String {
    let parts = command.split("%%").map(|part| part.replace("%p", path).replace("%f", segment));
    parts.collect::<Vec<_>>().join("%")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_replaced_as_postgresql_does() {
        assert_eq!(fill_in("cp %p /wal/$(date +%%f)/%f", "01", "pg_wal/01"), "cp pg_wal/01 /wal/$(date +%f)/01");
    }
}
