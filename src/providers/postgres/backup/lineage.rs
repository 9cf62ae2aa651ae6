//! Checks that a server is a fit source: of a dump, or of rows from a recovery.

use std::time::Instant;

use crate::postgres::agent::node::wal::{diverged_spans, spans};
use crate::postgres::client::Session;
use crate::postgres::epoch::NEWEST_EPOCH_QUERY;
use crate::postgres::replication::receiver;
use crate::postgres::replication::synchronous::FENCE_NAME;
use crate::postgres::replication::timeline::history_query;
use crate::sdk::clients::{Failure, FailureKind};

/// The setting that marks the server of `postgres.restore_point_in_time`.
pub(super) const IS_RECOVERED: &str = "failoverd.is_recovered";

pub(super) const TIMELINE: &str =
    "SELECT ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::bigint::text";
/// A login without `pg_read_all_stats` sees the receiver's row, but not its status.
const IS_STREAMING: &str =
    "EXISTS (SELECT FROM pg_stat_wal_receiver WHERE coalesce(status, 'streaming') = 'streaming')";
/// A standby that replays only an archive has no `primary_conninfo`, and nothing shows whether it is behind. Most
/// logins cannot see that setting, so for them a standby without an archive is taken to have it.
const SHOULD_STREAM: &str = "coalesce((SELECT setting <> '' FROM pg_settings WHERE name = 'primary_conninfo'), \
    current_setting('restore_command') IN ('', 'false'))";
/// A backup's login is often read-only by a setting of its own, which says nothing about the server.
const IS_READ_ONLY: &str = "EXISTS (SELECT FROM pg_settings WHERE name = 'default_transaction_read_only' \
    AND setting = 'on' AND source = 'configuration file')";

/// Returns `None` if the login or the product does not allow the question.
pub(super) async fn ask(session: &Session, sql: &str, deadline: Instant) -> Result<Option<String>, Failure> {
    unless_forbidden(session.query_value(sql, deadline).await)
}

fn unless_forbidden<T>(answer: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match answer {
        Err(failure) if matches!(failure.kind, FailureKind::Again | FailureKind::Unknown) => Err(failure),
        answer => Ok(answer.ok()),
    }
}

/// Refuses a server that misses the newer writes. Its dump would pass every check, and push good ones out.
pub(super) async fn check_is_current(server: &Session, deadline: Instant) -> Result<(), Failure> {
    const FENCED: &str = "a fenced former primary; give the step a target that `follows` the service";
    const STALLED: &str = "a standby that does not replay its primary's writes; repair it, or dump the primary";
    // Every login sees the fence of a declared service. That of a step in a plan shows only by its epoch, which only a
    // superuser may read. Without either, somebody has made the server read-only, perhaps in order to dump it.
    let has_fence = format!(
        "SELECT (CASE WHEN pg_is_in_recovery() THEN {IS_READ_ONLY} AND NOT {SHOULD_STREAM} AND NOT {IS_STREAMING} \
         ELSE current_setting('synchronous_standby_names') = '{FENCE_NAME}' END)::text"
    );
    let has_epoch_of_fence = format!(
        "SELECT (newest > 0 AND NOT pg_is_in_recovery() AND {IS_READ_ONLY})::text FROM ({NEWEST_EPOCH_QUERY}) marks"
    );
    let is_stalled = format!(
        "SELECT (CASE WHEN pg_is_in_recovery() THEN pg_is_wal_replay_paused() OR {SHOULD_STREAM} AND NOT {IS_STREAMING} \
         ELSE false END)::text"
    );
    unless_forbidden(receiver::wait_until_accepted_or_refused(server, deadline).await)?;
    for (sql, problem) in [(&has_fence, FENCED), (&has_epoch_of_fence, FENCED), (&is_stalled, STALLED)] {
        if ask(server, sql, deadline).await?.as_deref() == Some("true") {
            return Err(Failure::refused(format!("the server is {problem}")));
        }
    }
    Ok(())
}

/// Refuses a recovered copy that has left the live server's history. A recovery that could not ask that server follows
/// the newest timeline of the archive, and a test restore that kept its `archive_command` has put one there.
/// <https://www.postgresql.org/docs/current/continuous-archiving.html#BACKUP-TIMELINES>
pub(super) async fn check_same_history(copy: &Session, live: &Session, deadline: Instant) -> Result<(), Failure> {
    let is_recovered = format!("SELECT concat(current_setting('{IS_RECOVERED}', true))");
    if copy.query_value(&is_recovered, deadline).await? != "on" {
        return Ok(());
    }
    let timelines = [ask(copy, TIMELINE, deadline).await?, ask(live, TIMELINE, deadline).await?];
    let [Some(own), Some(current)] = timelines.map(|text| text?.parse::<u32>().ok()) else { return Ok(()) };
    let Some(history) = ask(copy, &history_query(own), deadline).await? else { return Ok(()) };
    // The last timeline is the one that the copy began when its recovery ended.
    let own = spans(own, &history);
    let Some(followed) = own.iter().rev().nth(1).map(|span| span.timeline) else { return Ok(()) };
    let is_foreign = match ask(live, &history_query(current), deadline).await? {
        Some(history) => diverged_spans(&own, &spans(current, &history)).is_some_and(|diverged| diverged.len() > 1),
        None => followed > current,
    };
    if is_foreign {
        return Err(Failure::refused(format!(
            "the recovery has followed timeline {followed}, where the live server has not been, such as that of a test \
             restore; move {followed:08X}.history out of the archive, and recover again"
        )));
    }
    Ok(())
}
