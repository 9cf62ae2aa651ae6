//! Checks that a standby is ready for promotion, and clears sessions that block its replay.

use std::time::{Duration, Instant};

use crate::postgres::client::Session;
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::traits::{ActionContext, Denied};
use model::{Aspect, Finding};

/// The subject of the findings.
const SUBJECT: &str = "PostgreSQL standby";

/// Returns one row with the recovery state, the upstream server and the prerequisites of a promotion. Columns that
/// require `pg_monitor` are null for other roles.
const STATUS_QUERY: &str = "SELECT pg_is_in_recovery()::text, current_setting('server_version'), \
    (SELECT status FROM pg_stat_wal_receiver), (SELECT sender_host FROM pg_stat_wal_receiver), \
    (SELECT sender_port::text FROM pg_stat_wal_receiver), (SELECT slot_name FROM pg_stat_wal_receiver), \
    CASE WHEN pg_is_in_recovery() THEN pg_is_wal_replay_paused()::text ELSE 'false' END, \
    current_setting('restore_command', true), current_setting('max_wal_size'), current_setting('max_connections'), \
    (SELECT count(*)::text FROM pg_replication_slots), \
    has_function_privilege('pg_promote(boolean, integer)', 'EXECUTE')::text, \
    (SELECT pid::text FROM pg_stat_wal_receiver), current_setting('synchronous_standby_names'), \
    (SELECT string_agg(application_name, ',') FROM pg_stat_replication), \
    round(extract(epoch FROM clock_timestamp() - pg_last_xact_replay_timestamp()))::text";

/// A standby that only reads an archive has no information about its primary. After this many seconds without new WAL,
/// its archive is presumed lost.
const MAX_ARCHIVE_SILENCE_SECS: u64 = 3600;

/// Selects the client sessions that block replay with a lock or a snapshot. They may do so for up to
/// `max_standby_streaming_delay`, and a promotion waits for them. `pg_blocking_pids` does not cover the startup
/// process. <https://www.postgresql.org/docs/current/hot-standby.html#HOT-STANDBY-CONFLICT>
const REPLAY_BLOCKERS: &str = "pg_stat_activity AS held, pg_stat_activity AS replay \
    WHERE replay.backend_type = 'startup' AND held.backend_type = 'client backend' AND held.pid <> pg_backend_pid() \
    AND (EXISTS (SELECT FROM pg_locks AS wanted JOIN pg_locks AS has USING (locktype, database, relation) \
        WHERE wanted.pid = replay.pid AND NOT wanted.granted AND has.pid = held.pid AND has.granted) \
      OR replay.wait_event LIKE 'RecoveryConflict%' AND held.backend_xmin IS NOT NULL)";

/// Describes the command or the oldest session that blocks replay, as a suffix for a message. Empty if there is none.
pub(crate) async fn describe_blocker(session: &Session, deadline: Instant) -> Result<String, Failure> {
    let sql = format!(
        "SELECT held.pid::text, coalesce(held.usename, ''), \
         round(extract(epoch FROM clock_timestamp() - held.xact_start))::text \
         FROM {REPLAY_BLOCKERS} ORDER BY held.xact_start LIMIT 1"
    );
    let restoring = "SELECT FROM pg_stat_activity WHERE wait_event = 'RestoreCommand'";
    let (blockers, restoring) = tokio::try_join!(session.query(&sql, deadline), session.query(restoring, deadline))?;
    if restoring.returned > 0 {
        return Ok("; it waits for its restore_command".into());
    }
    let Some(row) = blockers.first else { return Ok(String::new()) };
    let row: Vec<String> = row.into_iter().flatten().collect();
    let [pid, user, seconds] = row.as_slice() else { return Ok(String::new()) };
    Ok(format!(
        "; a query of {user} has held up its replay for {seconds} s: end it with SELECT pg_terminate_backend({pid})"
    ))
}

/// Most promotions end within a few of these, and clients wait meanwhile.
const FIRST_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The longest interval between checks for sessions that block replay, and how long they continue after the promotion
/// was requested.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const TERMINATE_TIMEOUT: Duration = Duration::from_secs(2);

/// Terminates sessions that block replay during a promotion, until the server accepts writes or a short timeout
/// expires. Their queries can be rerun, whereas all writes are waiting. Returns the number of terminated sessions. Any
/// that cannot be terminated (this needs `pg_signal_backend`) appear in the next observation.
pub(crate) async fn terminate_blockers(
    context: &ActionContext,
    session: &Session,
    deadline: Instant,
) -> Result<u64, Denied> {
    let deadline = deadline.min(Instant::now() + TERMINATE_TIMEOUT);
    let poll_sql = format!("SELECT pg_is_in_recovery()::text, (SELECT count(*)::text FROM {REPLAY_BLOCKERS})");
    let statement =
        format!("SELECT count(*) FILTER (WHERE pg_terminate_backend(held.pid))::text FROM {REPLAY_BLOCKERS}");
    let (mut terminated, started) = (0, Instant::now());
    while Instant::now() + POLL_INTERVAL < deadline {
        let Ok(row) = session.query_row(&poll_sql, deadline).await else { break };
        let row: Vec<String> = row.into_iter().flatten().collect();
        match row.as_slice() {
            [recovering, _] if recovering != "true" => break,
            [_, blockers] if blockers != "0" => {
                let permit = context.acquire_permit()?;
                let Ok(result) = session.execute(permit, &statement, deadline).await else { break };
                let count = result.first.into_iter().flatten().flatten().next();
                terminated += count.and_then(|count| count.parse::<u64>().ok()).unwrap_or_default();
            }
            _ => {}
        }
        // A session that has yet to exit would be counted twice.
        let is_early = terminated == 0 && started.elapsed() < POLL_INTERVAL * 2;
        tokio::time::sleep(if is_early { FIRST_POLL_INTERVAL } else { POLL_INTERVAL }).await;
    }
    Ok(terminated)
}

/// The row returned by the status query.
#[derive(Default)]
struct StatusRow(Vec<Option<String>>);

impl StatusRow {
    fn get(&self, column: usize) -> Option<&str> {
        self.0.get(column).and_then(Option::as_deref).filter(|text| !text.is_empty())
    }
}

/// Runs the readiness checks against the session's server.
pub(crate) async fn check_readiness(
    session: &Session,
    system_identifier: Option<&str>,
    names: Option<&str>,
    deadline: Instant,
) -> Vec<Finding> {
    let status = match session.query_row(STATUS_QUERY, deadline).await {
        Ok(row) => StatusRow(row),
        Err(failure) => return vec![finding_from_failure(SUBJECT, failure)],
    };
    let identity = session.system_identifier(deadline).await;
    let mut findings = vec![check_identity(&status, identity, system_identifier)];
    if status.get(0) == Some("true") {
        findings.push(check_receiving(&status));
        let denied = (status.get(11) != Some("true"))
            .then(|| "failoverd's role may not execute pg_promote(boolean, integer)".to_owned());
        findings.push(Finding::from_problem(SUBJECT, Aspect::Permitted, denied));
        let hang_reason =
            commit_hang_reason(names.or(status.get(13)).unwrap_or_default(), status.get(14).unwrap_or_default());
        findings.push(Finding::from_problem(SUBJECT, Aspect::Serves, hang_reason));
        findings.extend(name_unlogged_tables(session, deadline).await);
    }
    findings
}

/// Names the tables that no standby receives. Their owner has chosen that, so the finding is only a remark.
async fn name_unlogged_tables(session: &Session, deadline: Instant) -> Option<Finding> {
    let own = "SELECT (SELECT string_agg(name, ', ') FROM (SELECT oid::regclass::text AS name FROM pg_class \
               WHERE relpersistence = 'u' AND relkind = 'r' ORDER BY 1 LIMIT 10) tables), \
               has_function_privilege('pg_ls_dir(text, boolean, boolean)', 'EXECUTE')::text";
    // Only their files show the unlogged tables of other databases.
    let others = "SELECT string_agg('those of the database ' || quote_ident(datname), ', ') FROM pg_database \
                  WHERE datname <> current_database() \
                  AND EXISTS (SELECT FROM pg_ls_dir('base/' || oid, true, false) file WHERE right(file, 5) = '_init')";
    let mut row = session.query_row(own, deadline).await.ok()?.into_iter();
    let mut names = Vec::from_iter(row.next().flatten());
    if row.next().flatten().as_deref() == Some("true") {
        names.extend(session.query_row(others, deadline).await.into_iter().flatten().flatten());
    }
    let finding = Finding::ready("unlogged tables", Aspect::Exists);
    (!names.is_empty()).then(|| finding.with("empty after any move", crate::sdk::failure::one_line(&names.join(", "))))
}

/// Checks that the server is a standby of the expected cluster.
fn check_identity(status: &StatusRow, identity: Result<String, Failure>, expected: Option<&str>) -> Finding {
    let problem = match (&identity, expected) {
        _ if status.get(0) != Some("true") => {
            Some("it is not in recovery: it was promoted already, or never was a standby".to_owned())
        }
        (Ok(actual), Some(expected)) if actual != expected => {
            Some(format!("it belongs to another cluster: its system identifier is {actual}, not {expected}"))
        }
        (Err(failure), Some(_)) if failure.kind == FailureKind::Denied => {
            Some(format!("its cluster cannot be identified, so the promotion would fail too: {}", failure.reason))
        }
        (Err(failure), Some(_)) => return Finding::unknown(SUBJECT, Aspect::Matches, &failure.reason),
        _ => None,
    };
    let mut finding = Finding::from_problem(SUBJECT, Aspect::Matches, problem);
    for (fact, column) in [("version", 1), ("max_wal_size", 8), ("max_connections", 9), ("replication slots", 10)] {
        if let Some(value) = status.get(column) {
            finding = finding.with(fact, value);
        }
    }
    match identity {
        Ok(identity) => finding.with("system identifier", identity),
        Err(_) => finding,
    }
}

/// Returns a reason if, after a promotion, commits would wait for a standby that the server does not have. `followers`
/// lists the names of those that it has.
pub(crate) fn commit_hang_reason(names: &str, followers: &str) -> Option<String> {
    let is_listed = |follower: &str| {
        let is_separator = |c: char| c.is_whitespace() || "(),\"".contains(c);
        names.split(is_separator).any(|name| name == "*" || name.eq_ignore_ascii_case(follower))
    };
    let waits = !names.is_empty() && !followers.split(',').any(|follower| !follower.is_empty() && is_listed(follower));
    waits.then(|| {
        format!(
            "once it is promoted every commit would hang: synchronous_standby_names is '{names}', and no such \
             standby replicates from it; clear it there, or set `synchronous_standby_names` of the step"
        )
    })
}

/// Checks that the standby still receives WAL from its primary.
fn check_receiving(status: &StatusRow) -> Finding {
    let sender = match (status.get(3), status.get(4)) {
        (Some(host), Some(port)) => format!("{host}:{port}"),
        (Some(host), None) => host.to_owned(),
        _ => "not told".to_owned(),
    };
    // A role without `pg_monitor` sees that a receiver exists, but none of its details.
    let has_receiver = status.get(12).is_some();
    let problem = match status.get(2) {
        _ if status.get(6) == Some("true") => Some("its replay is paused".to_owned()),
        Some("streaming") => None,
        Some(receiver_status) => {
            Some(format!("it does not stream from its primary: its receiver is `{receiver_status}`"))
        }
        None if has_receiver => None,
        None if status.get(7).is_some() => match status.get(15).and_then(|age| age.parse::<u64>().ok()) {
            Some(age) if age <= MAX_ARCHIVE_SILENCE_SECS => None,
            Some(age) => Some(format!("its archive has had nothing new for {age} s, and it does not stream")),
            None => Some("it has found nothing in its archive yet, and does not stream".to_owned()),
        },
        None => Some("it receives nothing from its primary".to_owned()),
    };
    let method = if has_receiver {
        "streaming"
    } else if status.get(7).is_some() {
        "archive"
    } else {
        "nothing"
    };
    Finding::from_problem(SUBJECT, Aspect::Fresh, problem)
        .with("follows", sender)
        .with("by", method)
        .with("slot", status.get(5).unwrap_or("none"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commits_hang_without_a_listed_standby() {
        for (names, followers, hang) in [
            ("", "", false),
            ("FIRST 1 (other)", "", true),
            ("FIRST 1 (other)", "back,third", true),
            ("FIRST 1 (other)", "Other", false),
            ("ANY 1 (\"a b\", back)", "back", false),
            ("*", "anybody", false),
            ("*", "", true),
        ] {
            assert_eq!(commit_hang_reason(names, followers).is_some(), hang, "{names} {followers}");
        }
    }
}
