//! Determines until when a replica had all writes that its primary acknowledged.
//!
//! Each observation of the primary records a mark with its log position. A replica that has received the log up to a
//! mark has all writes acknowledged until that observation. This is true along any chain of replicas, regardless of the
//! lag that they report or how long a link has been silent.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::detect::sparse::Empty;
use crate::model::response::service_roles::{LogMark, PromotedLog};
use crate::model::{MonoTime, Now};

/// Maximum number of marks. An idle primary produces only one.
const MAX_MARKS: usize = 512;

/// A primary's log was at `offset`, and nothing beyond it was acknowledged between `first` and `last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Mark {
    first: MonoTime,
    last: MonoTime,
    offset: u64,
    /// The number of completed transactions.
    completed: Option<u64>,
}

/// The history of a primary's log position, with offsets that never decrease.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LogHistory {
    /// The timeline that the marks belong to.
    history: Option<String>,
    marks: VecDeque<Mark>,
}

impl Empty for LogHistory {
    fn empty() -> &'static Self {
        static EMPTY: LogHistory = LogHistory { history: None, marks: VecDeque::new() };
        &EMPTY
    }
}

/// Returns the time for an amount of log, at the rate between two marks. Returns `None` if it did not grow between
/// them.
fn time_to_write(amount: u64, from: &Mark, to: &Mark) -> Option<Duration> {
    let growth = u128::from(to.offset.checked_sub(from.offset)?);
    let millis = to.first.since(from.first).as_millis().saturating_mul(u128::from(amount)).checked_div(growth)?;
    Some(Duration::from_millis(u64::try_from(millis).unwrap_or(u64::MAX).max(1)))
}

impl LogHistory {
    /// Records that the log was at `offset` at time `at`.
    pub(crate) fn record(&mut self, at: MonoTime, history: Option<&str>, offset: u64, completed: Option<u64>) {
        let is_new = history.is_some_and(|history| self.history.as_deref().is_some_and(|current| current != history));
        let fell_back = self.marks.back().is_some_and(|mark| mark.offset > offset);
        if is_new || fell_back {
            self.marks.clear();
        }
        if history.is_some() {
            self.history = history.map(str::to_owned);
        }
        if let Some(mark) = self.marks.back_mut() {
            // An idle primary also writes to its log, for example checkpoints.
            let none_acknowledged = completed.is_some() && mark.completed == completed;
            if mark.offset == offset || none_acknowledged {
                (mark.last, mark.completed) = (at, completed);
                return;
            }
        }
        self.push(Mark { first: at, last: at, offset, completed });
    }

    /// Records that a primary has taken writes without logging them, if its count of writes has changed.
    pub(crate) fn record_unlogged(&mut self, at: MonoTime, offset: u64, completed: Option<u64>) {
        let is_written = |mark: &Mark| mark.completed.zip(completed).is_some_and(|(before, now)| before != now);
        if self.marks.back().is_some_and(|mark| mark.offset == offset && is_written(mark)) {
            self.push(Mark { first: at, last: at, offset, completed });
        }
    }

    /// Returns the mark at which the log stood at `since`, and the first `count` after it, for the journal.
    pub(crate) fn marks_from(&self, now: Now, since: MonoTime, count: usize) -> Vec<LogMark> {
        let earlier = self.marks.partition_point(|mark| mark.first <= since);
        let marks = self.marks.iter().take(earlier + count).skip(earlier.saturating_sub(1));
        marks
            .map(|mark| LogMark { at: now.wall_of(mark.first), offset: mark.offset, completed: mark.completed })
            .collect()
    }

    /// Begins with the marks that an earlier process has stored.
    pub(super) fn restore(&mut self, now: Now, log: &PromotedLog) {
        self.history.clone_from(&log.history);
        for &LogMark { at, offset, completed } in &log.marks {
            let at = now.mono_of(at).min(now.mono);
            self.push(Mark { first: at, last: at, offset, completed });
        }
    }

    fn push(&mut self, mark: Mark) {
        self.marks.push_back(mark);
        if self.marks.len() > MAX_MARKS {
            self.downsample();
        }
    }

    /// Drops every second mark of the older half. Fewer marks can only overestimate a loss, never underestimate it.
    fn downsample(&mut self) {
        let older = self.marks.len() / 2;
        let mut index = 0;
        self.marks.retain(|_| {
            index += 1;
            index > older || index % 2 == 1
        });
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.marks.is_empty()
    }

    /// Returns the timeline that the marks belong to.
    pub(crate) fn history(&self) -> Option<&str> {
        self.history.as_deref()
    }

    /// Returns the time and offset of the newest mark.
    pub(crate) fn newest(&self) -> Option<(MonoTime, u64)> {
        self.marks.back().map(|mark| (mark.last, mark.offset))
    }

    /// Returns the time at which the newest acknowledged write was first observed.
    pub(crate) fn last_write(&self) -> Option<MonoTime> {
        self.marks.back().map(|mark| mark.first)
    }

    /// Returns the number of observations after `since` that found new writes, and the time up to the last of them.
    pub(crate) fn writes_since(&self, since: MonoTime) -> (usize, Duration) {
        let earlier = self.marks.partition_point(|mark| mark.first <= since);
        (self.marks.len() - earlier, self.last_write().map_or(Duration::ZERO, |at| at.since(since)))
    }

    /// Returns the number of observations after `since` and up to `until` that found new writes.
    pub(crate) fn writes_between(&self, since: MonoTime, until: MonoTime) -> usize {
        self.writes_since(since).0.saturating_sub(self.writes_since(until).0)
    }

    /// Returns the transactions between the last mark before `at` and the first after it. Without a count, that is the growth
    /// of the log. Returns `None` if there is no mark before.
    pub(crate) fn growth_across(&self, at: MonoTime) -> Option<u64> {
        let later = self.marks.partition_point(|mark| mark.first < at);
        let before = self.marks.get(later.checked_sub(1)?)?;
        Some(self.marks.get(later).map_or(0, |after| match before.completed.zip(after.completed) {
            Some((before, after)) => after.abs_diff(before),
            None => after.offset.abs_diff(before.offset),
        }))
    }

    /// Returns the time of the first observation of this log.
    pub(crate) fn first_observed(&self) -> Option<MonoTime> {
        self.marks.front().map(|mark| mark.first)
    }

    /// Returns the time in which the log beyond `offset` was written, or `None` if nothing bounds it.
    ///
    /// Nobody saw when the log passed `offset`. That part takes as long as the clients usually need for so much, by
    /// this log or else by their `other` one, and no longer than the gap between the observations.
    pub(crate) fn time_beyond(&self, offset: u64, other: &Self) -> Option<Duration> {
        let (beyond, newest) = (self.marks.partition_point(|mark| mark.offset <= offset), self.marks.back()?);
        let Some(next) = self.marks.get(beyond) else { return Some(Duration::ZERO) };
        let (amount, before) = (next.offset - offset, beyond.checked_sub(1).map(|index| &self.marks[index]));
        let usual =
            [(self.marks.front(), before), (Some(next), Some(newest)), (other.marks.front(), other.marks.back())]
                .into_iter()
                .find_map(|(from, to)| time_to_write(amount, from?, to?));
        let gap = before.map(|before| next.first.since(before.last));
        Some(gap.into_iter().chain(usual).min()?.saturating_add(newest.first.since(next.first)))
    }

    /// Returns the period in which writes were seen to arrive, if the log was beyond `received` from its first mark on.
    pub(crate) fn writes_beyond(&self, received: u64) -> Option<Range<MonoTime>> {
        let (first, newest) = (self.marks.front()?, self.marks.back()?);
        (first.offset > received && self.marks.len() > 1).then_some(first.last..newest.first)
    }

    /// Returns the last time at which the log was observed to end before `offset`.
    pub(crate) fn last_below(&self, offset: u64) -> Option<MonoTime> {
        let below = self.marks.partition_point(|mark| mark.offset < offset);
        below.checked_sub(1).map(|newest| self.marks[newest].first)
    }

    /// Returns the time until which all acknowledged writes are within `received`, or `None` if that precedes the first
    /// mark.
    pub(crate) fn complete_until(&self, received: u64) -> Option<MonoTime> {
        let beyond = self.marks.partition_point(|mark| mark.offset <= received);
        beyond.checked_sub(1).map(|newest| self.marks[newest].last)
    }

    /// Returns true if writes beyond `received` had been acknowledged by the time `by`.
    ///
    /// The first mark beyond `received` does not prove this: its acknowledged writes may be within `received`, and the
    /// rest may be commits that still wait.
    pub(crate) fn acknowledged_beyond(&self, received: u64, by: MonoTime) -> bool {
        let beyond = self.marks.partition_point(|mark| mark.offset <= received);
        self.marks.get(beyond + 1).is_some_and(|mark| mark.first <= by)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn at(seconds: u64) -> MonoTime {
        MonoTime::ZERO + Duration::from_secs(seconds)
    }

    /// Builds a history from `(seconds, offset, completed transactions)` tuples.
    fn log_history(marks: &[(u64, u64, u64)]) -> LogHistory {
        let mut log = LogHistory::default();
        for (seconds, offset, completed) in marks {
            log.record(at(*seconds), Some("1"), *offset, Some(*completed));
        }
        log
    }

    #[test]
    fn replica_is_complete_until_last_reached_mark() {
        let log = log_history(&[(1, 100, 1), (2, 200, 2), (3, 300, 3)]);
        for (received, until) in [(99, None), (100, Some(1)), (299, Some(2)), (300, Some(3)), (999, Some(3))] {
            assert_eq!(log.complete_until(received), until.map(at), "{received}");
        }
        assert!(log.acknowledged_beyond(150, at(3)) && !log.acknowledged_beyond(150, at(2)));
        assert!(!log.acknowledged_beyond(250, at(9)), "that may be commits that wait");
    }

    #[test]
    fn unacknowledged_log_growth_is_not_loss() {
        let idle = log_history(&[(1, 100, 7), (30, 140, 7), (60, 180, 7)]);
        assert_eq!(idle.complete_until(100), Some(at(60)), "its checkpoints are not");
        assert!(!idle.acknowledged_beyond(50, at(60)));
        let written = log_history(&[(1, 100, 7), (30, 140, 7), (60, 180, 8)]);
        assert_eq!(written.complete_until(100), Some(at(30)));
        let mut no_counts = LogHistory::default();
        no_counts.record(at(1), None, 100, None);
        no_counts.record(at(2), None, 140, None);
        assert_eq!(no_counts.complete_until(100), Some(at(1)), "who tells no transactions may have had some");
    }

    #[test]
    fn writes_count_also_where_the_offset_stands_still() {
        let mut log = log_history(&[(1, 0, 7)]);
        for (seconds, completed) in [(2, 7), (3, 9), (4, 9)] {
            log.record_unlogged(at(seconds), 0, Some(completed));
            log.record(at(seconds), Some("1"), 0, Some(completed));
        }
        assert_eq!((log.last_write(), log.writes_since(at(1)).0), (Some(at(3)), 1));
    }

    #[test]
    fn new_timeline_clears_marks() {
        let mut log = log_history(&[(1, 100, 1), (2, 200, 2)]);
        log.record(at(3), Some("2"), 300, Some(3));
        assert_eq!((log.complete_until(250), log.history()), (None, Some("2")));
        log.record(at(4), None, 50, None);
        assert_eq!(log.complete_until(60), Some(at(4)), "and so does a log that fell back");
    }

    #[test]
    fn downsampling_bounds_size_and_never_underestimates() {
        let marks: Vec<_> = (1..=20_000).map(|second| (second, second * 10, second)).collect();
        let log = log_history(&marks);
        assert!(log.marks.len() <= MAX_MARKS);
        for received in [5_000, 100_000, 199_000] {
            let until = log.complete_until(received).unwrap_or(MonoTime::ZERO);
            assert!(until <= at(received / 10), "{received}");
        }
        assert_eq!(log.complete_until(200_000), Some(at(20_000)));
        assert_eq!(log.complete_until(199_990), Some(at(19_999)), "the newest are all kept");
    }
}
