//! The query for a primary, and the facts in its row.

use std::time::Duration;

use super::row::{Row, common_columns, limits, parse_snapshot, seconds, wall_time};
use crate::postgres::agent::protocol::PROBE_MARK;
use crate::postgres::replication::synchronous::{FENCE_NAME, LEAVING, quorum_size};
use crate::postgres::replication::timeline::{is_shortfall, parse_position};
use crate::postgres::replication::wal_senders::{WalSender, WalSenderCache};
use model::{ProbeFacts, Role};

/// A user without `pg_read_all_stats`, which is part of `pg_monitor`, gets a null state for each sender.
const SENDER_STATES: &str =
    "to_json(ARRAY(SELECT json_build_object('state', state) FROM pg_stat_get_wal_senders())) AS senders";

/// The senders are read once. Otherwise a dying primary could report that commits wait, but for no standby.
const SYNCHRONOUS_SENDERS: &str = "to_json(ARRAY(
      SELECT json_build_object('state', sender.state, 'sync_state', sync_state, 'name', application_name,
        'slot', slot_name, 'process', concat(pid, ' ', date_part('epoch', backend_start)))
      FROM pg_stat_get_wal_senders() sender JOIN pg_stat_get_activity(NULL) USING (pid)
        LEFT JOIN pg_get_replication_slots() ON active_pid = pid)) AS senders,
    (SELECT date_part('epoch', clock_timestamp() - min(query_start)) FROM pg_stat_get_activity(NULL)
      WHERE wait_event = 'SyncRep') AS longest_wait";

/// After a restart a server no longer knows its last committed transaction, but still knows each commit time. The
/// newest sixteen are queried, since some may have been rolled back.
const LAST_COMMIT: &str =
    ", CASE WHEN current_setting('track_commit_timestamp') = 'on' THEN date_part('epoch', coalesce(
      (pg_last_committed_xact()).timestamp,
      (SELECT max(pg_xact_commit_timestamp((x % 4294967296)::text::xid))
        FROM (SELECT txid_snapshot_xmax(txid_current_snapshot()) AS n) s, generate_series(n - 16, n - 1) x
        WHERE x % 4294967296 > 2))) END AS last_commit";

/// The parts of the query that only some primaries need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Extras {
    synchronous_senders: bool,
    last_commit: bool,
}

impl Extras {
    pub(crate) const ALL: Self = Self { synchronous_senders: true, last_commit: true };

    /// Returns what the server that has sent this row needs.
    pub(crate) fn needed_for(row: Row<'_>) -> Self {
        Self {
            synchronous_senders: row("standby_names").is_some_and(|names| !names.is_empty()),
            last_commit: row("tracks_commits") == Some("on") && row("received").is_none(),
        }
    }

    pub(crate) fn includes(self, other: Self) -> bool {
        (self.synchronous_senders || !other.synchronous_senders) && (self.last_commit || !other.last_commit)
    }
}

pub(crate) fn query(extras: Extras) -> String {
    let (mark, senders) = if extras.synchronous_senders {
        (format!("{PROBE_MARK} (SELECT) "), SYNCHRONOUS_SENDERS)
    } else {
        (String::new(), SENDER_STATES)
    };
    let last_commit = if extras.last_commit { LAST_COMMIT } else { "" };
    format!(
        "{mark}SELECT {}, pg_current_wal_lsn() AS position, pg_walfile_name(pg_current_wal_lsn()) AS file, \
         current_setting('default_transaction_read_only') AS read_only, \
         current_setting('synchronous_standby_names') AS standby_names, \
         current_setting('synchronous_commit') AS synchronous_commit, current_setting('{LEAVING}', true) AS leaving, \
         current_setting('track_commit_timestamp') AS tracks_commits, {senders}{last_commit} \
         WHERE NOT pg_is_in_recovery()",
        common_columns()
    )
}

/// Leaves `cluster` unset.
pub(crate) fn facts(row: Row<'_>, cache: &WalSenderCache) -> ProbeFacts {
    let position = |column| row(column).and_then(parse_position);
    // A primary that was promoted since it started still reports how far it had received and replayed. One that only
    // recovered from a crash has also replayed, but has received nothing.
    let promoted_at = position("received").and(position("received").max(position("replayed")));
    let snapshot = row("snapshot").and_then(parse_snapshot);
    let timeline = row("file").and_then(|name| u32::from_str_radix(name.get(..8)?, 16).ok());
    let longest_wait = seconds(row, "longest_wait").filter(|_| row("standby_names") != Some(FENCE_NAME));
    let mut facts = ProbeFacts {
        role: Some(Role::Primary),
        offset: position("position"),
        transaction: snapshot.map(|(next, _)| next),
        // A transaction that waits for a standby has not finished.
        completed: snapshot.map(|(next, unfinished)| next.saturating_sub(unfinished)),
        promoted_at,
        replay_ended_at: position("replayed").filter(|end| promoted_at.is_some_and(|at| is_shortfall(at, *end))),
        last_commit: seconds(row, if promoted_at.is_some() { "replayed_commit" } else { "last_commit" }).map(wall_time),
        history: timeline.map(|timeline| format!("{timeline:x}")),
        read_only: row("read_only").map(|setting| setting == "on"),
        commits_hang: longest_wait.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()),
        limits: limits(row),
        ..ProbeFacts::default()
    };
    let senders: Option<Vec<WalSender>> = row("senders").and_then(|text| serde_json::from_str(text).ok());
    // Without the permission, `false` would say nothing about the standbys.
    let is_visible = |senders: &Vec<WalSender>| {
        senders.iter().any(WalSender::is_streaming) || senders.iter().all(|sender| sender.state.is_some())
    };
    if let Some(senders) = senders.filter(is_visible) {
        facts.streaming = Some(senders.iter().any(WalSender::is_streaming));
        facts.synchronous = is_synchronous(row, &senders);
        let names = row("standby_names").filter(|_| facts.synchronous == Some(true));
        facts.waits_for = cache.followers(names.map(|names| indispensable(names, senders)).unwrap_or_default());
    }
    facts
}

/// Returns `None` while there is no standby to wait for. Commits hang and nothing is acknowledged, so the previous
/// value remains valid. A dying primary can appear that way.
fn is_synchronous(row: Row<'_>, senders: &[WalSender]) -> Option<bool> {
    let waits = row("standby_names").is_some_and(|names| !names.is_empty())
        && row("leaving") != Some("on")
        && matches!(row("synchronous_commit"), Some("on" | "remote_apply"));
    if !waits {
        return Some(false);
    }
    let is_awaited = |sender: &WalSender| matches!(sender.sync_state.as_deref(), Some("sync" | "quorum"));
    senders.iter().any(|sender| sender.is_streaming() && is_awaited(sender)).then_some(true)
}

/// Returns the standbys without which no commit is acknowledged: none is ready to replace them, or the quorum needs all.
fn indispensable(names: &str, mut senders: Vec<WalSender>) -> Vec<WalSender> {
    let count = |state| senders.iter().filter(|sender| sender.sync_state.as_deref() == Some(state)).count();
    let (has_spare, is_quorum_tight) = (count("potential") > 0, Some(count("quorum")) <= quorum_size(names));
    senders.retain(|sender| match sender.sync_state.as_deref() {
        Some("sync") => sender.is_streaming() && !has_spare,
        Some("quorum") => sender.is_streaming() && is_quorum_tight,
        _ => false,
    });
    senders
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn query_for_a_synchronous_primary_starts_as_agents_expect() {
        let extras = Extras::needed_for(&|name| (name == "standby_names").then_some("west"));
        assert!(query(extras).starts_with("WITH followers AS"));
    }

    fn facts_of(columns: &[(&str, &str)]) -> ProbeFacts {
        let row = |name: &str| columns.iter().find(|(column, _)| *column == name).map(|(_, value)| *value);
        facts(&row, &WalSenderCache::default())
    }

    #[test]
    fn positions_and_transactions_are_computed_from_the_row() {
        let columns = [("position", "1/A0"), ("file", "0000001A0000000100000000"), ("snapshot", "700:731:700,705")];
        let facts = facts_of(&columns);
        assert_eq!((facts.offset, facts.history.as_deref()), (Some((1 << 32) + 0xa0), Some("1a")));
        assert_eq!((facts.transaction, facts.completed), (Some(731), Some(729)));
        assert_eq!(facts_of(&[("snapshot", "731:731:")]).completed, Some(731));
        assert_eq!(facts_of(&[("replayed", "0/64")]).promoted_at, None, "it has only recovered from a crash");
        assert_eq!(facts_of(&[("replayed", "0/64"), ("received", "0/60")]).promoted_at, Some(100));
    }

    #[test]
    fn commits_wait_only_for_standbys_that_nothing_replaces() {
        let streaming =
            |name: &str, state: &str| format!(r#"{{"state":"streaming","name":"{name}","sync_state":"{state}"}}"#);
        for (names, senders, synchronous, waited_for) in [
            ("", vec![streaming("a", "async")], Some(false), 0),
            ("a", vec![streaming("a", "sync")], Some(true), 1),
            ("a, b", vec![streaming("a", "sync"), streaming("b", "potential")], Some(true), 0),
            ("ANY 1 (a, b)", vec![streaming("a", "quorum"), streaming("b", "quorum")], Some(true), 0),
            ("any 2(a, b)", vec![streaming("a", "quorum"), streaming("b", "quorum")], Some(true), 2),
            // Commits hang.
            ("a", Vec::new(), None, 0),
            // The user may not see the senders.
            ("", vec![r#"{"state":null}"#.to_owned()], None, 0),
        ] {
            let senders = format!("[{}]", senders.join(","));
            let facts = facts_of(&[("standby_names", names), ("synchronous_commit", "on"), ("senders", &senders)]);
            assert_eq!((facts.synchronous, facts.waits_for.len()), (synchronous, waited_for), "{names}: {senders}");
        }
    }
}
