//! Parses timeline history, and detects a replay that ended early.
//! <https://www.postgresql.org/docs/current/continuous-archiving.html#BACKUP-TIMELINES>

use model::Fork;

/// The default size of a WAL page.
pub(crate) const WAL_PAGE_BYTES: u64 = 8192;
/// Maximum assumed size of a truncated record, in bytes.
const MAX_PARTIAL_RECORD_BYTES: u64 = 8 * WAL_PAGE_BYTES;

/// Returns `true` if the role may read history files. `pg_monitor` may not; a role set up for `pg_rewind` may.
pub(crate) const CAN_READ_HISTORY_QUERY: &str =
    "SELECT has_function_privilege('pg_read_binary_file(text, bigint, bigint, boolean)', 'EXECUTE')::text";

/// Selects the timeline from the control file, in hexadecimal, for a standby without a WAL receiver.
pub(crate) const CONTROL_FILE_TIMELINE_QUERY: &str = "SELECT to_hex(greatest(min_recovery_end_timeline, timeline_id)) \
                                          FROM pg_control_recovery(), pg_control_checkpoint()";

/// Returns the query for a timeline's history file. The result is empty if there is none, as for timeline 1.
pub(crate) fn history_query(timeline: u32) -> String {
    format!(
        "SELECT coalesce(encode(pg_read_binary_file('pg_wal/{timeline:08X}.history', 0, 1000000, true), 'escape'), '')"
    )
}

/// Parses a history file into each ancestor timeline and the position at which it ended.
pub(crate) fn ancestors(history: &str) -> impl Iterator<Item = (u32, u64)> {
    history.lines().filter_map(|line| {
        let mut fields = line.split_whitespace();
        Some((fields.next()?.parse().ok()?, parse_position(fields.next()?)?))
    })
}

/// Parses a WAL position such as `1/A0` into bytes.
pub(crate) fn parse_position(text: &str) -> Option<u64> {
    let (high, low) = text.split_once('/')?;
    let parse_hex = |text| u32::from_str_radix(text, 16).ok().map(u64::from);
    Some(parse_hex(high)? << 32 | parse_hex(low)?)
}

pub(crate) fn parse_fork(timeline: u32, history: &str) -> Option<Fork> {
    ancestors(history).last().map(|(_, offset)| Fork { history: format!("{timeline:x}"), offset })
}

/// True if complete records were received but not replayed.
///
/// A sender splits a record only at a page boundary, so the WAL of a crashed primary may end in a partial record. That
/// part cannot be replayed, and contains no commit that waited for this standby.
pub(crate) fn is_shortfall(received: u64, replayed: u64) -> bool {
    let unreplayed = received.saturating_sub(replayed);
    unreplayed > 0 && !(received.is_multiple_of(WAL_PAGE_BYTES) && unreplayed <= MAX_PARTIAL_RECORD_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeline_forks_at_end_of_last_ancestor() {
        let history = "1\t0/3000158\tno recovery target specified\n\n2\t1/A0\tbefore 2026-01-01\n# comment\n";
        assert_eq!(parse_fork(26, history), Some(Fork { history: "1a".into(), offset: (1 << 32) + 0xa0 }));
        assert_eq!(ancestors(history).next(), Some((1, 0x300_0158)));
        assert_eq!(parse_fork(1, ""), None);
        assert_eq!(parse_fork(2, "1\tFFFFFFFFF/0\n1 x"), None);
    }

    #[test]
    fn partial_record_at_page_boundary_is_not_a_shortfall() {
        assert!(!is_shortfall(5000, 5000) && !is_shortfall(4000, 5000));
        assert!(!is_shortfall(10 * WAL_PAGE_BYTES, 10 * WAL_PAGE_BYTES - 100));
        assert!(is_shortfall(10 * WAL_PAGE_BYTES + 8, 10 * WAL_PAGE_BYTES - 100));
        assert!(is_shortfall(10 * WAL_PAGE_BYTES, WAL_PAGE_BYTES));
    }
}
