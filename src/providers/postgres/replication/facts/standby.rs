//! The queries for a standby, and the facts in its row.

use std::time::Duration;

use super::row::{Row, common_columns, limits, parse_snapshot, seconds, wall_time};
use crate::postgres::replication::receiver::may_be_refused;
use crate::postgres::replication::timeline::parse_position;
use model::{Follower, Lag, ProbeFacts, Role};

/// Selects the name under which a standby streams. `conninfo` has the form `name=value`, without quotes. After a change
/// of timeline it may be `primary_conninfo` as written instead, password included, so it stays on the server.
pub(crate) const NAME_QUERY: &str = "SELECT CASE WHEN conninfo IS NOT NULL THEN coalesce(
      (SELECT string_agg(CASE WHEN length(c[1]) = 3 THEN chr(('x' || right(c[1], 2))::bit(8)::int) ELSE c[1] END, '')
       FROM regexp_matches(substring(conninfo from '[?&]application_name=([^&]*)'), '%[2-7][0-9A-Fa-f]|.', 'g') c),
      btrim(regexp_replace(substring(conninfo from '(?:^| )application_name *= *(.*)$'), ' +[a-z_]+ *=.*$', ''), chr(39)),
      nullif(current_setting('cluster_name'), ''), 'walreceiver') END
    FROM pg_stat_wal_receiver";

/// Selects whether a standby has a source, and nobody has paused or delayed its replay.
pub(crate) const SHOULD_STREAM_QUERY: &str = "SELECT setting <> '' AND NOT pg_is_wal_replay_paused()
      AND NOT EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'RecoveryApplyDelay')
    FROM pg_settings WHERE name = 'primary_conninfo' AND pg_is_in_recovery()";

/// Selects whether the replay waits for what a promotion ends: a query, a pause, or the rest of a record.
/// <https://www.postgresql.org/docs/current/monitoring-stats.html#WAIT-EVENT-TABLE>
pub(crate) const IS_REPLAY_IDLE_QUERY: &str = "SELECT concat(wait_event_type) IN ('Lock', 'BufferPin') \
    OR concat(wait_event) LIKE 'Recovery%' FROM pg_stat_activity WHERE backend_type = 'startup'";

/// The time in which a primary answers a request for a keepalive, in seconds.
const KEEPALIVE_MARGIN: f64 = 5.0;

/// The function returns one row, which is null without a receiver. A user without `pg_read_all_stats` gets only `pid`.
///
/// `receiver` changes whenever the result of [`NAME_QUERY`] may have. A standby that has replayed no transaction since
/// it started has at least the data of its checkpoint, whose time therefore bounds the lag.
pub(crate) fn query() -> String {
    format!(
        "SELECT {}, pid, status, latest_end_lsn, received_tli, slot_name, sender_host, sender_port, \
         concat_ws(' ', pid, receive_start_lsn, received_tli, length(conninfo)) AS receiver, \
         date_part('epoch', last_msg_receipt_time) AS last_message, date_part('epoch', clock_timestamp()) AS now, \
         date_part('epoch', last_msg_receipt_time - last_msg_send_time) AS transit, \
         date_part('epoch', coalesce(pg_last_xact_replay_timestamp(), (pg_control_checkpoint()).checkpoint_time)) \
           AS has_all_until, \
         date_part('epoch', current_setting('wal_receiver_timeout')::interval) AS timeout, \
         date_part('epoch', current_setting('recovery_min_apply_delay', true)::interval) AS apply_delay, \
         {} AS may_be_refused \
         FROM pg_stat_get_wal_receiver() WHERE pg_is_in_recovery()",
        common_columns(),
        may_be_refused()
    )
}

/// What the previous look at a standby has found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Previously {
    #[default]
    NothingWrong,
    /// It should have streamed, and did not. Its next attempts count only once the primary has accepted one.
    Broken,
}

/// Leaves `cluster` unset. `name` is the result of [`NAME_QUERY`].
pub(crate) fn facts(row: Row<'_>, name: Option<String>, previously: Previously) -> ProbeFacts {
    let position = |column| row(column).and_then(parse_position);
    let age = |column| Some(seconds(row, "now")? - seconds(row, column)?);
    let (replayed, replay_age) = (position("replayed"), age("has_all_until"));
    let stored = position("received").max(replayed);
    let is_only_trying = previously == Previously::Broken && row("may_be_refused") == Some("t");
    let silence = age("last_message").filter(|_| row("status") == Some("streaming") && !is_only_trying);
    let follower = Follower { name, slot: row("slot_name").map(str::to_owned) };
    let source: Vec<&str> = [row("sender_host"), row("sender_port")].into_iter().flatten().collect();
    let mut facts = ProbeFacts {
        role: Some(Role::Replica),
        streaming: if is_only_trying { Some(false) } else { is_streaming(row, silence) },
        offset: stored,
        transaction: row("snapshot").and_then(parse_snapshot).map(|(next, _)| next),
        last_commit: seconds(row, "replayed_commit").map(wall_time),
        history: row("received_tli").and_then(|text| text.parse::<u32>().ok()).map(|timeline| format!("{timeline:x}")),
        limits: limits(row),
        follower: Some(follower).filter(|follower| *follower != Follower::default()),
        source: Some(source.join(":")).filter(|source| !source.is_empty()),
        last_message: silence.and_then(message_age),
        to_replay: lag_between(stored, replayed, replay_age).filter(|lag| lag.bytes > Some(0)),
        ..ProbeFacts::default()
    };
    // While the standby is not streaming, it cannot know how much it has not received.
    if facts.streaming == Some(true) {
        // The end of the primary's WAL as of its last message, so that WAL which has not even arrived counts as lag.
        let end = stored.max(position("latest_end_lsn"));
        facts.missing = lag_between(end, stored, replay_age);
        facts.lag = match seconds(row, "apply_delay").filter(|delay| *delay > 0.0) {
            // The intentional delay is not lag; only the excess over it is.
            Some(delay) => lag_between(end, replayed, replay_age.map(|age| age - delay))
                .map(|lag| Lag { bytes: facts.missing.and_then(|missing| missing.bytes), ..lag }),
            None => lag_between(end, replayed, replay_age),
        };
    }
    facts
}

/// Across a partition, the status stays `streaming` for all of `wal_receiver_timeout`, 60 s by default. But the receiver
/// requests a keepalive after half of that, so a longer silence is no idle primary.
fn is_streaming(row: Row<'_>, silence: Option<f64>) -> Option<bool> {
    let patience = seconds(row, "timeout").filter(|timeout| *timeout > 0.0).map(|timeout| timeout / 2.0);
    let is_silent = silence.zip(patience).is_some_and(|(silence, patience)| silence > patience + KEEPALIVE_MARGIN);
    match (row("pid"), row("status")) {
        (Some(_), None) => None,
        (_, status) => Some(status == Some("streaming") && !is_silent),
    }
}

/// Rounds up, so that a message never appears fresher than it is. A negative age, caused by a clock that was set back,
/// yields `None`.
fn message_age(seconds: f64) -> Option<Duration> {
    Some(whole_milliseconds(seconds)?.saturating_add(Duration::from_millis(1)))
}

/// Returns the lag from `position` to `end`. Its time is the age, in seconds, of the newest replayed transaction.
fn lag_between(end: Option<u64>, position: Option<u64>, age: Option<f64>) -> Option<Lag> {
    let bytes = end?.saturating_sub(position?);
    // Clock skew can make the age negative.
    let time = if bytes == 0 { Duration::ZERO } else { whole_milliseconds(age?.max(0.0))? };
    Some(Lag { time, bytes: Some(bytes) })
}

fn whole_milliseconds(seconds: f64) -> Option<Duration> {
    let milliseconds = (seconds * 1000.0).round();
    (milliseconds >= 0.0).then(|| Duration::from_millis(milliseconds as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the facts of a standby that has received 100 bytes. `changes` replace the columns of an idle one.
    fn standby(changes: &[(&str, Option<&str>)]) -> ProbeFacts {
        let idle = [
            ("received", "0/64"),
            ("replayed", "0/64"),
            ("latest_end_lsn", "0/64"),
            ("pid", "7"),
            ("status", "streaming"),
            ("timeout", "60"),
            ("now", "1000"),
            ("last_message", "970"),
            ("has_all_until", "997.5"),
        ];
        let columns = || changes.iter().copied().chain(idle.map(|(column, value)| (column, Some(value))));
        facts(&|name| columns().find(|(column, _)| *column == name)?.1, None, Previously::NothingWrong)
    }

    #[test]
    fn caught_up_standby_has_no_lag() {
        let facts = standby(&[]);
        assert_eq!(facts.lag, Some(Lag { time: Duration::ZERO, bytes: Some(0) }));
        assert_eq!((facts.role, facts.streaming, facts.offset), (Some(Role::Replica), Some(true), Some(100)));
    }

    #[test]
    fn message_age_rounds_up_and_rejects_negative() {
        assert_eq!(standby(&[]).last_message, Some(Duration::from_millis(30_001)));
        for age in [-0.001, -5.0, f64::NAN] {
            assert_eq!(message_age(age), None, "{age}");
        }
    }

    #[test]
    fn lag_includes_unreplayed_and_unreceived_wal() {
        let lag = |ms, bytes| Some(Lag { time: Duration::from_millis(ms), bytes: Some(bytes) });
        assert_eq!(standby(&[("replayed", Some("0/3C"))]).lag, lag(2500, 40));
        assert_eq!(standby(&[("latest_end_lsn", Some("0/8C"))]).lag, lag(2500, 40));
        assert_eq!(standby(&[("replayed", Some("0/3C")), ("apply_delay", Some("2"))]).lag, lag(500, 0));
    }

    #[test]
    fn lag_is_unknown_while_not_streaming() {
        for (changes, streaming) in [
            (&[("pid", None), ("status", None)][..], Some(false)),
            (&[("status", Some("waiting"))], Some(false)),
            (&[("last_message", Some("960"))], Some(false)),
            (&[("status", None)], None),
        ] {
            let facts = standby(changes);
            assert_eq!((facts.lag, facts.streaming), (None, streaming), "{changes:?}");
        }
    }
}
