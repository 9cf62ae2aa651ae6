//! Reads a PostgreSQL server's role and replication state in one round trip.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;
use tokio_postgres::SimpleQueryRow;

use super::timeline::is_shortfall;
use super::wal_senders::{WalSender, WalSenderCache};
use crate::sdk::prober::classify::ProbeError;
use kernel::model::{CauseKind, Facts, Follower, Lag, Role, WallTime};

/// The name under which a standby streams, as an expression on `pg_stat_wal_receiver`. Its `conninfo` has the form
/// `name=value`, without quotes. After a change of timeline it may be `primary_conninfo` as written instead.
macro_rules! standby_name {
    () => {
        "CASE WHEN conninfo IS NOT NULL THEN coalesce(
          (SELECT string_agg(CASE WHEN length(c[1]) = 3 THEN chr(('x' || right(c[1], 2))::bit(8)::int) ELSE c[1] END, '')
           FROM regexp_matches(substring(conninfo from '[?&]application_name=([^&]*)'), '%[2-7][0-9A-Fa-f]|.', 'g') c),
          btrim(regexp_replace(substring(conninfo from '(?:^| )application_name *= *(.*)$'), ' +[a-z_]+ *=.*$', ''), chr(39)),
          nullif(current_setting('cluster_name'), ''), 'walreceiver') END"
    };
}

/// Selects the name under which a standby streams.
pub(crate) const NAME_QUERY: &str = concat!("SELECT ", standby_name!(), " FROM pg_stat_wal_receiver");

/// Returns one row. Functions that fail on a primary or on a replica are wrapped in `CASE`, which evaluates only the
/// branch that it takes.
///
/// - The receiver is `silent` if the stream has been quiet for more than half of
///   `wal_receiver_timeout`, after which the receiver requests a keepalive. Across a partition,
///   `status` stays `streaming` until the full timeout (60 s by default) has passed.
/// - `hidden`: these views show nothing to a user without `pg_read_all_stats` (part of `pg_monitor`).
/// - The age of the stream's last message uses only the replica's clock. An idle primary may send
///   nothing for half of `wal_receiver_timeout`, until the receiver requests a keepalive.
/// - `latest_end_lsn` is the end of the primary's WAL as of its last message, so WAL that has not
///   even been received counts as lag.
/// - A primary that was promoted since it started still reports how far it had received and
///   replayed, and the commit time of the last replayed transaction. One that only recovered from a
///   crash has also replayed but has received nothing, so it reports no promotion point.
/// - After a restart a server no longer knows its last committed transaction, but still knows each
///   commit time. The newest sixteen are queried, since some may have been rolled back.
/// - `followers` is read only once (a CTE that is referenced twice is materialized in every version).
///   Otherwise a dying primary could report that commits wait, but for no standby.
/// - `waits_for` lists the standbys without which no commit is acknowledged: there is currently no
///   `potential` replacement, or the quorum needs all of them.
/// - `completed` counts finished transactions. One that waits for a standby is not finished.
/// - `txid_current_snapshot` allocates no transaction ID and also works on a replica. PostgreSQL 12
///   lacks its newer name, `pg_current_snapshot`.
/// - A replica that has replayed no transaction since it started has at least the data of its
///   checkpoint, so the checkpoint's time gives an upper bound on the lag.
pub(crate) const FACTS_QUERY: &str = concat!("
WITH followers AS (SELECT pid, backend_start, application_name, state, sync_state FROM pg_stat_replication)
SELECT r,
  CASE WHEN r THEN greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) - '0/0'::pg_lsn
       ELSE pg_current_wal_lsn() - '0/0'::pg_lsn END,
  CASE WHEN r THEN pg_last_wal_replay_lsn() - '0/0'::pg_lsn END,
  CASE WHEN r THEN (SELECT max(latest_end_lsn - '0/0'::pg_lsn) FROM pg_stat_wal_receiver) END,
  CASE WHEN r THEN round(extract(epoch FROM clock_timestamp() - coalesce(
    pg_last_xact_replay_timestamp(), (SELECT checkpoint_time FROM pg_control_checkpoint()))) * 1000) END,
  CASE WHEN r THEN (
    SELECT coalesce(max(CASE
      WHEN status IS NULL THEN 'hidden'
      WHEN status = 'streaming' AND t > interval '0' AND last_msg_receipt_time < clock_timestamp() - t / 2 - interval '5s'
        THEN 'silent'
      ELSE status END), 'none')
    FROM pg_stat_wal_receiver, (SELECT current_setting('wal_receiver_timeout')::interval AS t) s)
  ELSE (
    SELECT CASE
      WHEN count(*) FILTER (WHERE state = 'streaming') > 0 THEN 'streaming'
      WHEN count(*) FILTER (WHERE state IS NULL) > 0 THEN 'hidden'
      ELSE 'none' END
    FROM followers) END,
  CASE WHEN NOT r THEN CASE
    WHEN current_setting('synchronous_standby_names') = ''
      OR current_setting('failoverd.leaving_synchronous', true) = 'on'
      OR current_setting('synchronous_commit') NOT IN ('on', 'remote_apply') THEN false
    WHEN EXISTS (SELECT FROM followers WHERE state = 'streaming' AND sync_state IN ('sync', 'quorum'))
      THEN true END END,
  CASE WHEN r THEN (
    SELECT round(extract(epoch FROM clock_timestamp() - max(last_msg_receipt_time)) * 1000)
    FROM pg_stat_wal_receiver WHERE status = 'streaming') END,
  txid_snapshot_xmax(txid_current_snapshot()),
  CASE WHEN NOT r AND pg_last_wal_receive_lsn() IS NOT NULL
       THEN greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) - '0/0'::pg_lsn END,
  round(extract(epoch FROM CASE WHEN r THEN pg_last_xact_replay_timestamp()
    WHEN pg_last_wal_receive_lsn() IS NOT NULL THEN pg_last_xact_replay_timestamp()
    WHEN current_setting('track_commit_timestamp') = 'on' THEN coalesce(
      (SELECT timestamp FROM pg_last_committed_xact()),
      (SELECT max(pg_xact_commit_timestamp((x % 4294967296)::text::xid))
        FROM (SELECT txid_snapshot_xmax(txid_current_snapshot()) AS n) s, generate_series(n - 16, n - 1) x
        WHERE x % 4294967296 > 2)) END) * 1000),
  CASE WHEN r THEN (SELECT json_build_object(
      'limits', (SELECT json_object_agg(name, setting::bigint) FROM pg_settings WHERE name IN ('max_connections',
        'max_prepared_transactions', 'max_locks_per_transaction', 'max_wal_senders', 'max_worker_processes')),
      'history', to_hex(received_tli), 'slot', slot_name, 'source', concat_ws(':', sender_host, sender_port),
      'name', ", standby_name!(), ",
      'should_stream', (SELECT setting <> '' FROM pg_settings WHERE name = 'primary_conninfo')
        AND NOT pg_is_wal_replay_paused()
        AND NOT EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'RecoveryApplyDelay'),
      'kept_back', extract(epoch FROM current_setting('recovery_min_apply_delay', true)::interval) * 1000)
    FROM (SELECT) always LEFT JOIN pg_stat_wal_receiver ON true)
  ELSE (SELECT json_build_object(
      'limits', (SELECT json_object_agg(name, setting::bigint) FROM pg_settings WHERE name IN ('max_connections',
        'max_prepared_transactions', 'max_locks_per_transaction', 'max_wal_senders', 'max_worker_processes')),
      'history', to_hex(('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int),
      'replayed', pg_last_wal_replay_lsn() - '0/0'::pg_lsn,
      'read_only', current_setting('default_transaction_read_only') = 'on',
      'hang', (SELECT extract(epoch FROM clock_timestamp() - min(query_start)) FROM pg_stat_activity
        WHERE wait_event = 'SyncRep' AND current_setting('synchronous_standby_names') <> 'failoverd_fence'),
      'completed', txid_snapshot_xmax(s) - (SELECT count(*) FROM txid_snapshot_xip(s)),
      'waits_for', (
        SELECT json_agg(json_build_object('name', application_name, 'slot', slot_name,
          'process', pid || ' ' || extract(epoch FROM backend_start)))
        FROM followers LEFT JOIN pg_replication_slots ON active_pid = pid,
          (SELECT count(*) FILTER (WHERE sync_state = 'potential') AS spare,
                  count(*) FILTER (WHERE sync_state = 'quorum') AS quorum FROM followers) others
        WHERE state = 'streaming' AND (sync_state = 'sync' AND spare = 0 OR sync_state = 'quorum' AND quorum <=
          (regexp_match(current_setting('synchronous_standby_names'), '^\\s*any\\s+(\\d+)', 'i'))[1]::int)))
    FROM (SELECT txid_current_snapshot() AS s) snapshot) END
FROM (SELECT pg_is_in_recovery() AS r) recovery");

/// Reads only the role, for servers that have no WAL positions.
pub(crate) const ROLE_QUERY: &str = "SELECT pg_is_in_recovery()";

/// Parses the result of `pg_is_in_recovery()` into facts that contain only the role.
pub(crate) fn parse_role(recovery: Option<&str>) -> Result<Facts, ProbeError> {
    let role = match recovery {
        Some("t") => Role::Replica,
        Some("f") => Role::Primary,
        _ => return Err(ProbeError::target(CauseKind::Protocol, "pg_is_in_recovery() gave neither true nor false")),
    };
    Ok(Facts { role: Some(role), ..Facts::default() })
}

/// The JSON object in the last column.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Details {
    history: Option<String>,
    name: Option<String>,
    slot: Option<String>,
    source: Option<String>,
    /// True if a replica has a source, and nobody has paused or delayed its replay.
    should_stream: Option<bool>,
    /// The intentional apply delay of a replica, in milliseconds.
    kept_back: Option<f64>,
    /// The position at which a promoted primary's replay ended.
    replayed: Option<u64>,
    completed: Option<u64>,
    read_only: Option<bool>,
    /// The longest time that a commit has waited for a synchronous standby, in seconds.
    hang: Option<f64>,
    waits_for: Option<Vec<WalSender>>,
    limits: Option<BTreeMap<String, u64>>,
}

/// The number of columns in the row.
const COLUMN_COUNT: usize = 12;

/// Parses the row of [`FACTS_QUERY`]. Leaves `cluster` unset.
pub(crate) fn parse_row(row: &SimpleQueryRow, senders: &WalSenderCache) -> Result<Facts, ProbeError> {
    let text =
        |column: usize| row.try_get(column).map_err(|_| ProbeError::target(CauseKind::Protocol, "a column is missing"));
    let mut columns = [None; COLUMN_COUNT];
    for (index, column) in columns.iter_mut().enumerate() {
        *column = text(index)?;
    }
    interpret(columns, senders)
}

pub(crate) fn interpret(columns: [Option<&str>; COLUMN_COUNT], senders: &WalSenderCache) -> Result<Facts, ProbeError> {
    let [
        recovery,
        position,
        replayed,
        primary_end,
        age,
        stream,
        synchronous,
        silence,
        next_xid,
        promoted,
        commit,
        details,
    ] = columns;
    let base = parse_role(recovery)?;
    let details: Details = details.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    let number = |text: Option<&str>| text.and_then(|text| text.parse::<u64>().ok());
    let (position, replayed) = (number(position), number(replayed));
    let streaming = match stream {
        Some("hidden") | None => None,
        Some(state) => Some(state == "streaming"),
    };
    let mut facts = Facts {
        streaming,
        offset: position,
        transaction: number(next_xid),
        promoted_at: number(promoted),
        replay_ended_at: details
            .replayed
            .filter(|end| number(promoted).is_some_and(|received| is_shortfall(received, *end))),
        last_commit: commit.and_then(|text| text.parse().ok()).map(WallTime),
        history: details.history,
        completed: details.completed,
        read_only: details.read_only,
        commits_hang: details.hang.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()),
        limits: details.limits.unwrap_or_default(),
        ..base
    };
    match facts.role {
        // If the view is hidden, `false` would only reflect the missing permission. While there is no standby to wait
        // for (NULL), commits hang: nothing is acknowledged, so the previous value remains valid. A dying primary can
        // appear that way.
        Some(Role::Primary) if streaming.is_some() => {
            facts.synchronous = synchronous.map(|text| text == "t");
            let waited_for = if facts.synchronous == Some(true) { details.waits_for } else { None };
            facts.waits_for = senders.followers(waited_for.unwrap_or_default());
        }
        Some(Role::Primary) | None => {}
        Some(Role::Replica) => {
            facts.follower = Some(Follower { name: details.name, slot: details.slot })
                .filter(|follower| *follower != Follower::default());
            facts.source = details.source.filter(|source| !source.is_empty());
            if streaming == Some(false) && details.should_stream == Some(true) {
                facts.set_flag(Facts::REPLICATION_BROKEN);
            }
            facts.last_message = silence.and_then(message_age);
            // While the replica is not streaming, it cannot know how much it has not received.
            let age = age.and_then(|age| age.parse().ok());
            if streaming == Some(true) {
                let apply_delay = details.kept_back.unwrap_or_default();
                facts.missing = lag_between(position.max(number(primary_end)), position.max(replayed), age);
                facts.lag = if apply_delay > 0.0 {
                    // The intentional delay is not lag; only the excess over it is.
                    let excess = age.map(|age| (age - apply_delay).max(0.0));
                    let visible = lag_between(position.max(number(primary_end)), replayed, excess);
                    visible.map(|lag| Lag { bytes: facts.missing.and_then(|missing| missing.bytes), ..lag })
                } else {
                    lag_between(position.max(number(primary_end)), replayed, age)
                };
            }
            facts.to_replay = lag_between(position, replayed, age).filter(|lag| lag.bytes > Some(0));
        }
    }
    Ok(facts)
}

/// Parses an age in milliseconds, rounding up so that a message never appears fresher than it is. A negative age,
/// caused by a clock that was set back, yields `None`.
fn message_age(milliseconds: &str) -> Option<Duration> {
    milliseconds.parse().ok().map(|age: u64| Duration::from_millis(age.saturating_add(1)))
}

/// Returns the lag from `position` to `end`. Its time is the age, in milliseconds, of the newest replayed transaction.
fn lag_between(end: Option<u64>, position: Option<u64>, age: Option<f64>) -> Option<Lag> {
    let bytes = end?.saturating_sub(position?);
    let time = if bytes == 0 {
        Duration::ZERO
    } else {
        // Clock skew can make the age negative.
        Duration::try_from_secs_f64(age?.max(0.0) / 1000.0).ok()?
    };
    Some(Lag { time, bytes: Some(bytes) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn interpret(columns: [Option<&str>; COLUMN_COUNT]) -> Result<Facts, ProbeError> {
        super::interpret(columns, &WalSenderCache::default())
    }

    fn replica(replayed: &'static str, end: &'static str, stream: &'static str) -> Facts {
        interpret([
            Some("t"),
            Some("100"),
            Some(replayed),
            Some(end),
            Some("2500"),
            Some(stream),
            None,
            Some("40000"),
            Some("731"),
            None,
            Some("1785381164000"),
            Some(r#"{"history":"1","name":"back","slot":null,"source":"10.0.0.1:5432"}"#),
        ])
        .unwrap_or_else(|fault| panic!("{fault}"))
    }

    /// Two reads of the followers could contradict each other while the primary is dying.
    #[test]
    fn followers_are_read_once() {
        assert_eq!(FACTS_QUERY.matches("FROM pg_stat_replication").count(), 1);
    }

    #[test]
    fn caught_up_replica_has_no_lag() {
        let facts = replica("100", "100", "streaming");
        assert_eq!(facts.lag, Some(Lag { time: Duration::ZERO, bytes: Some(0) }));
        assert_eq!((facts.role, facts.streaming, facts.offset), (Some(Role::Replica), Some(true), Some(100)));
    }

    #[test]
    fn message_age_rounds_up_and_rejects_negative() {
        assert_eq!(replica("100", "100", "silent").last_message, Some(Duration::from_millis(40_001)));
        for input in ["-1", "-5000", "", "NaN"] {
            assert_eq!(message_age(input), None, "{input}");
        }
    }

    #[test]
    fn lag_includes_unreplayed_and_unreceived_wal() {
        let lag = |ms, bytes| Some(Lag { time: Duration::from_millis(ms), bytes: Some(bytes) });
        assert_eq!(replica("60", "100", "streaming").lag, lag(2500, 40));
        assert_eq!(replica("100", "140", "streaming").lag, lag(2500, 40));
    }

    #[test]
    fn lag_is_unknown_while_not_streaming() {
        for (stream, streaming) in
            [("none", Some(false)), ("waiting", Some(false)), ("silent", Some(false)), ("hidden", None)]
        {
            let facts = replica("60", "100", stream);
            assert_eq!((facts.lag, facts.streaming), (None, streaming), "{stream}");
        }
    }

    #[test]
    fn hidden_view_leaves_synchronous_unknown() {
        let primary = |stream, sync| {
            let waits = r#"{"waits_for":[{"name":"back"}],"completed":700}"#;
            interpret([
                Some("f"),
                Some("7"),
                None,
                None,
                None,
                Some(stream),
                Some(sync),
                None,
                Some("731"),
                None,
                None,
                Some(waits),
            ])
            .unwrap_or_else(|fault| panic!("{fault}"))
        };
        assert_eq!(primary("streaming", "t").synchronous, Some(true));
        assert_eq!(primary("none", "f").synchronous, Some(false));
        assert_eq!(primary("hidden", "f").synchronous, None);
        let waiting =
            interpret([Some("f"), Some("7"), None, None, None, Some("none"), None, None, None, None, None, None]);
        assert_eq!(waiting.map(|facts| facts.synchronous).ok(), Some(None), "commits hang: nothing new is known");
        assert!(interpret([None; COLUMN_COUNT]).is_err());
    }
}
