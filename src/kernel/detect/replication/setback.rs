//! Notices a primary that returns with less than it had.

use serde::{Deserialize, Serialize};

use crate::model::{MonoTime, ProbeFacts, Role};

/// The last time that a primary went backwards, or that a standby of Redis restarted as a primary without its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Setback {
    pub(crate) at: MonoTime,
    pub(crate) kind: SetbackKind,
    pub(crate) is_reported: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum SetbackKind {
    /// Its log ended at this earlier position. A crash that loses no acknowledged write may do that too.
    Older { offset: u64 },
    /// It is another server, or has lost most of its data.
    Replaced,
}

/// True if a cluster with a new identity goes on where the old one stopped. `pg_upgrade` carries over the next
/// transaction ID and the position in the log, and a new cluster begins both from the start.
/// <https://github.com/postgres/postgres/blob/master/src/bin/pg_upgrade/pg_upgrade.c> (`copy_xact_xlog_xid`)
pub(super) fn continues(old: &ProbeFacts, new: &ProbeFacts) -> bool {
    let is_further = |old: Option<u64>, new: Option<u64>| old.is_some() && old <= new;
    is_further(old.transaction, new.transaction) && is_further(old.offset, new.offset)
}

impl Setback {
    /// Compares two consecutive reports of one server.
    pub(crate) fn between(before: &ProbeFacts, after: &ProbeFacts, at: MonoTime) -> Option<Self> {
        let is_another = before.identity().zip(after.identity()).is_some_and(|(before, after)| before != after);
        let earlier_offset = after.offset.filter(|offset| Some(*offset) < before.offset);
        let was_primary = before.role == Some(Role::Primary);
        let kind = match before.keys.zip(after.keys) {
            _ if was_primary && is_another && continues(before, after) => return None,
            _ if was_primary && is_another => SetbackKind::Replaced,
            _ if !was_primary && after.role != Some(Role::Primary) => return None,
            // Redis may count from zero after any restart, so only the keys show what it has kept.
            Some((had, has)) if before.history != after.history => {
                (earlier_offset.is_some() && has < had.div_ceil(2)).then_some(SetbackKind::Replaced)?
            }
            _ => SetbackKind::Older { offset: earlier_offset.filter(|_| was_primary)? },
        };
        // The page is about a primary whose standbys may copy its loss.
        Some(Self { at, kind, is_reported: !was_primary })
    }
}
