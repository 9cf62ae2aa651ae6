//! What a server needs in order to start in a recovery of ours: as a held primary, or as a rejoined standby.
//!
//! A primary ignores these settings, so its owner may have any value there. Backup tools leave their recovery target
//! behind, for example. With our `standby.signal` the server would then fail to start, or promote itself at that target.
//! <https://www.postgresql.org/docs/current/runtime-config-wal.html#RUNTIME-CONFIG-WAL-RECOVERY-TARGET>

use std::collections::BTreeMap;
use std::time::Instant;

use super::entries::Configuration;
use super::lines::{self, Line};
use crate::postgres::client::Session;
use crate::sdk::failure::Failure;

/// The settings with the value that a recovery of ours needs, which is also their default.
pub(crate) const NEEDED: [(Line, &str); 7] = [
    (lines::TARGET, ""),
    (lines::TARGET_LSN, ""),
    (lines::TARGET_NAME, ""),
    (lines::TARGET_TIME, ""),
    (lines::TARGET_XID, ""),
    (lines::TARGET_TIMELINE, "latest"),
    (lines::HOT_STANDBY, "on"),
];

/// A server does not start in recovery if one of these is lower than on the server that wrote the WAL. Each has its
/// default.
/// <https://www.postgresql.org/docs/current/hot-standby.html#HOT-STANDBY-ADMIN>
pub(crate) const LIMITS: [(Line, u64); 5] = [
    (lines::MAX_CONNECTIONS, 100),
    (lines::MAX_PREPARED_TRANSACTIONS, 0),
    (lines::MAX_LOCKS_PER_TRANSACTION, 64),
    (lines::MAX_WAL_SENDERS, 10),
    (lines::MAX_WORKER_PROCESSES, 8),
];

/// The values of [`LIMITS`] on the server that writes the WAL, by name.
pub(crate) type Limits = BTreeMap<String, u64>;

/// Reads the limits of a server.
pub(crate) async fn fetch_limits(session: &Session, deadline: Instant) -> Result<Limits, Failure> {
    let columns = LIMITS.map(|(line, _)| format!("current_setting('{}')", line.name())).join(", ");
    let row = session.query_row(&format!("SELECT {columns}"), deadline).await?;
    let limit =
        |((line, _), value): ((Line, u64), Option<String>)| Some((line.name().to_owned(), value?.parse().ok()?));
    Ok(LIMITS.into_iter().zip(row).filter_map(limit).collect())
}

fn is_as_needed(value: &str, needed: &str) -> bool {
    value == needed || (needed == "on" && ["on", "true", "yes", "1"].contains(&value.to_lowercase().as_str()))
}

/// Gives a setting its default. An empty target is written only over one in the owner's files: the server refuses to start
/// if it follows a target of another kind, which the owner may set later for a real recovery.
fn require(configuration: &mut Configuration, line: Line, needed: &str) {
    let is_needed = |value: &str| is_as_needed(value, needed);
    if configuration.altered(line).is_some_and(is_needed) && !configuration.is_ours(line) {
        return;
    }
    if configuration.hidden(line).is_none_or(is_needed) {
        configuration.delete(line);
    } else {
        configuration.replace_for_good(line, needed);
    }
}

/// Has the server replay all WAL that it gets, and answer queries meanwhile.
pub(crate) fn ignore_targets(configuration: &mut Configuration) {
    for (line, needed) in NEEDED {
        require(configuration, line, needed);
    }
}

/// Prepares a primary for a start with the agent's `standby.signal`.
pub(crate) fn prepare_hold(configuration: &mut Configuration, limits: &Limits) {
    ignore_targets(configuration);
    follow_nobody(configuration);
    hold_limits(configuration, limits);
}

/// Keeps a held primary from streaming from the server that it once followed.
pub(crate) fn follow_nobody(configuration: &mut Configuration) {
    if configuration.is_complete() {
        require(configuration, lines::SOURCE, "");
    } else {
        configuration.replace_for_good(lines::SOURCE, "");
    }
}

/// Spells a number as no person does. If the owner sets the same one with `ALTER SYSTEM`, the line is then no longer ours.
pub(crate) fn spell_limit(value: u64) -> String {
    format!("+{value}")
}

/// Holds back each limit that the owner has lowered below what the WAL needs. The server would not start with it.
pub(super) fn hold_limits(configuration: &mut Configuration, limits: &Limits) {
    for (line, default) in LIMITS {
        if configuration.is_complete()
            && let Some(needed) = shortfall(configuration.value(line), line, default, limits)
        {
            configuration.hold_back(line, &spell_limit(needed));
        }
    }
}

/// Returns the limit that the WAL needs, if `value` is lower.
pub(super) fn shortfall(value: Option<&str>, line: Line, default: u64, limits: &Limits) -> Option<u64> {
    let value = value.map_or(Ok(default), str::parse).ok()?;
    limits.get(line.name()).copied().filter(|needed| value < *needed)
}

/// True if the owner has lowered a limit. Only a start without a recovery puts that into effect.
pub(crate) fn lowers_limit(configuration: &Configuration, limits: &Limits) -> bool {
    let is_lowered = |(line, default): (Line, u64)| {
        let is_owners_turn = !configuration.is_ours(line) || configuration.hides_change(line);
        is_owners_turn && shortfall(configuration.owners_value(line).as_deref(), line, default, limits).is_some()
    };
    configuration.is_complete() && LIMITS.into_iter().any(is_lowered)
}
