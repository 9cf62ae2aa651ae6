//! Database log positions as observed by probes.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::detect::sparse::Empty;
use crate::model::{MonoTime, Role, Writes};

/// A position in a database's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    /// The offset in bytes.
    pub(crate) offset: u64,
    /// The next transaction ID.
    pub(crate) transaction: Option<u64>,
}

/// The observed log positions of one server.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Positions {
    /// The first sample used to compute the write rate; `newest` is the last.
    first: Option<(MonoTime, Position)>,
    newest: Option<(MonoTime, Position)>,
    /// The newest position observed as a replica.
    replica: Option<Position>,
    /// The offset at which the server was promoted.
    promoted: Option<u64>,
}

impl Empty for Positions {
    fn empty() -> &'static Self {
        &Self { first: None, newest: None, replica: None, promoted: None }
    }
}

/// Maximum age of the first sample used to compute the write rate.
const RATE_WINDOW: Duration = Duration::from_secs(60);

impl Position {
    /// Returns the writes that this position has and `other` lacks.
    pub(super) fn writes_beyond(self, other: Self) -> Writes {
        Writes {
            bytes: Some(self.offset.saturating_sub(other.offset)),
            transactions: self.transaction.zip(other.transaction).map(|(this, other)| this.saturating_sub(other)),
        }
    }
}

impl Positions {
    pub(crate) fn record(&mut self, at: MonoTime, facts: &crate::model::ProbeFacts) {
        let reached = facts.replay_ended_at.or(facts.promoted_at);
        if reached.is_some() || facts.role == Some(Role::Replica) {
            self.promoted = reached;
        }
        let Some(offset) = facts.offset else { return };
        let position = Position { offset, transaction: facts.transaction };
        if facts.role == Some(Role::Replica) {
            self.replica = Some(position);
        }
        let retained = self.first.filter(|(since, first)| at.since(*since) <= RATE_WINDOW && first.offset <= offset);
        self.first =
            retained.or(self.newest.filter(|(_, previous)| previous.offset <= offset)).or(Some((at, position)));
        self.newest = Some((at, position));
    }

    pub(crate) fn newest(&self) -> Option<(MonoTime, Position)> {
        self.newest
    }

    /// Returns the offset at which the server was promoted, and the transaction ID that it had replayed by then.
    pub(crate) fn promoted(&self) -> Option<(u64, Option<u64>)> {
        let at = self.promoted?;
        // The transaction ID is known only if the replica was observed at exactly that offset.
        let transaction = self.replica.filter(|replica| replica.offset == at).and_then(|replica| replica.transaction);
        Some((at, transaction))
    }

    /// Extrapolates the position at `at` from the recent write rate.
    pub(crate) fn extrapolate(&self, at: MonoTime) -> Option<Position> {
        let (newest_at, newest) = self.newest?;
        let (since, first) = self.first.unwrap_or((newest_at, newest));
        let (span, gap) = (newest_at.since(since).as_millis(), at.since(newest_at).as_millis());
        let project = |from: u64, to: u64| {
            let growth = u128::from(to.saturating_sub(from)).saturating_mul(gap).checked_div(span).unwrap_or_default();
            to.saturating_add(u64::try_from(growth).unwrap_or(u64::MAX))
        };
        Some(Position {
            offset: project(first.offset, newest.offset),
            transaction: newest.transaction.map(|to| project(first.transaction.unwrap_or(to), to)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::ProbeFacts;

    fn at(seconds: u64) -> MonoTime {
        MonoTime::ZERO + Duration::from_secs(seconds)
    }

    /// Builds positions from `(seconds, offset)` pairs.
    fn from_samples(positions: &[(u64, u64)]) -> Positions {
        let mut tracker = Positions::default();
        for (seconds, offset) in positions {
            tracker.record(at(*seconds), &ProbeFacts { offset: Some(*offset), ..ProbeFacts::default() });
        }
        tracker
    }

    fn expected(positions: &[(u64, u64)], seconds: u64) -> u64 {
        from_samples(positions).extrapolate(at(seconds)).expect("a position").offset
    }

    #[test]
    fn write_rate_uses_last_minute() {
        assert_eq!(expected(&[(0, 0), (10, 1000), (20, 1000)], 30), 1500, "and not that of the last look");
        assert_eq!(expected(&[(0, 0), (60, 600), (61, 601)], 71), 611, "a minute and a second is too long");
        assert_eq!(expected(&[(0, 0), (61, 100), (70, 1000)], 80), 2000);
    }

    #[test]
    fn restarted_log_resets_write_rate() {
        let restarted = [(0, 5000), (10, 100), (20, 1100)];
        assert_eq!(expected(&restarted[..2], 20), 100, "nothing is known of it yet");
        assert_eq!(expected(&restarted, 30), 2100);
    }

    #[test]
    fn promotion_offset_is_kept_until_demotion() {
        let facts = |role, promoted_at, offset| ProbeFacts {
            role: Some(role),
            promoted_at,
            offset: Some(offset),
            transaction: Some(offset / 100),
            ..ProbeFacts::default()
        };
        let mut positions = Positions::default();
        positions.record(at(1), &facts(Role::Replica, None, 700));
        positions.record(at(2), &facts(Role::Primary, Some(700), 800));
        positions.record(at(3), &facts(Role::Primary, None, 900));
        assert_eq!(positions.promoted(), Some((700, Some(7))));
        positions.record(at(4), &facts(Role::Replica, None, 950));
        assert_eq!(positions.promoted(), None);
    }
}
