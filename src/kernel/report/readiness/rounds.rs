//! Schedules readiness rounds, and decides which results are announced.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::{MonoTime, Readiness};

/// A change of a plan's readiness that is announced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReadinessChange {
    /// The plan is no longer ready.
    NotReady,
    /// The plan is ready again.
    ReadyAgain,
}

/// Returns the change to announce, if any, and the new value of `notified`. A plan is announced as not ready once until
/// it is ready again; Unknown changes nothing.
pub fn readiness_change(notified: bool, verdict: &Readiness) -> (Option<ReadinessChange>, bool) {
    match (verdict, notified) {
        (Readiness::NotReady { .. }, false) => (Some(ReadinessChange::NotReady), true),
        (Readiness::Ready, true) => (Some(ReadinessChange::ReadyAgain), false),
        (_, notified) => (None, notified),
    }
}

/// Returns the time of the next evaluation: `every` after `last`, with ±10 % jitter so that daemons started together do
/// not call the same API at once. `salt` must differ on each call.
pub fn next_due(last: MonoTime, every: Duration, salt: u64) -> MonoTime {
    // SplitMix64's finalizer spreads adjacent numbers far apart.
    let mut mixed = salt.wrapping_add(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    let per_mille = u32::try_from((mixed ^ (mixed >> 31)) % 201).unwrap_or_default();
    last + every * (900 + per_mille) / 1000
}
