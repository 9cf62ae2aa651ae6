//! Tells a WAL receiver that streams from one that the primary is about to refuse.
//!
//! `pg_stat_wal_receiver` says `streaming` from the login on. A primary that has removed the WAL says so only some round
//! trips later, and the standby tries again every 5 s. Meanwhile the row looks fresh: its times are those of the
//! receiver's start, and `latest_end_lsn` is left over from an earlier receiver.
//! <https://github.com/postgres/postgres/blob/master/src/backend/replication/walreceiver.c>

use std::time::{Duration, Instant};

use crate::postgres::client::Session;
use crate::sdk::clients::Failure;

/// True of a receiver that has had a message. Until then, both times are that of its start.
pub(crate) const HAS_RECEIVED_MESSAGE: &str = "last_msg_send_time <> last_msg_receipt_time";

/// The time within which a primary refuses a receiver. One that asks an idle primary for a new segment, as after a base
/// backup, gets no message for up to half a minute, and counts as accepted after this time.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the condition that the primary may still refuse the receiver. It is null without `pg_read_all_stats`.
pub(crate) fn may_be_refused() -> String {
    let timeout = REFUSAL_TIMEOUT.as_secs();
    format!("(NOT {HAS_RECEIVED_MESSAGE} AND last_msg_receipt_time >= clock_timestamp() - interval '{timeout} s')")
}

/// Waits until the primary has accepted or refused the server's receiver, if it has one.
///
/// A login without `pg_read_all_stats` sees only that there is a receiver. It waits until that ends, or WAL arrives.
pub(crate) async fn wait_until_accepted_or_refused(server: &Session, deadline: Instant) -> Result<(), Failure> {
    let sql = format!(
        "SELECT concat_ws(' ', pid, pg_last_wal_receive_lsn()) FROM pg_stat_wal_receiver WHERE coalesce({}, true)",
        may_be_refused()
    );
    let Some(first) = server.query(&sql, deadline).await?.first else { return Ok(()) };
    let accepted_at = Instant::now() + REFUSAL_TIMEOUT;
    while Instant::now() < accepted_at {
        tokio::time::sleep(POLL_INTERVAL).await;
        if server.query(&sql, deadline).await?.first.as_ref() != Some(&first) {
            break;
        }
    }
    Ok(())
}

/// Returns the reason why `standby` does not stream the timeline of `primary`, if there is one.
pub(crate) async fn replication_problem(
    standby: &Session,
    primary: &Session,
    deadline: Instant,
) -> Result<Option<&'static str>, Failure> {
    let on_primary = "SELECT system_identifier || ' ' || \
                      ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int, \
                      (pg_current_wal_flush_lsn() - '0/0')::text FROM pg_control_system() WHERE NOT pg_is_in_recovery()";
    let on_standby = format!(
        "SELECT system_identifier || ' ' || received_tli, ({HAS_RECEIVED_MESSAGE})::text, \
         (greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) - '0/0')::text \
         FROM pg_control_system(), pg_stat_wal_receiver WHERE status = 'streaming'"
    );
    let (of_primary, of_standby) =
        tokio::try_join!(primary.query(on_primary, deadline), standby.query(&on_standby, deadline))?;
    let [of_primary, of_standby] =
        [of_primary, of_standby].map(|reply| Vec::from_iter(reply.first.into_iter().flatten().flatten()));
    let [expected, end] = of_primary.as_slice() else { return Ok(Some("the source is not a primary")) };
    let [actual, has_message, received] = of_standby.as_slice() else {
        return Ok(Some("it does not stream from any server"));
    };
    let has_all = matches!((received.parse::<u64>(), end.parse::<u64>()), (Ok(received), Ok(end)) if received >= end);
    Ok(if expected != actual {
        Some("it streams another cluster or timeline than that of the primary")
    } else if has_message != "true" && !has_all {
        Some("it has asked the primary for WAL, and has received none")
    } else {
        None
    })
}
