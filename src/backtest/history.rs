//! The recorded samples of each probe, and the state of its target at any instant.

use std::collections::BTreeMap;
use std::time::Duration;

use kernel::model::{CauseKind, Health, ProbeName, WallTime};

#[doc(hidden)]
pub use crate::compat::backtest::history::*;

/// Maximum number of samples held in memory, at 24 bytes each.
pub const MAX_POINTS: usize = 10_000_000;

/// A gap longer than this many of the series' intervals counts as missing data.
const MAX_GAP_INTERVALS: u32 = 3;

/// One recorded sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Point {
    /// The time of the sample, in milliseconds since 1970.
    pub at: i64,
    /// The observed health.
    pub health: Health,
    /// The latency in milliseconds, if recorded.
    pub latency: Option<u32>,
    /// The cause of a result that is not up or is degraded, if recorded.
    pub cause: Option<CauseKind>,
}

/// The samples of one probe, oldest first, with unique timestamps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Series {
    /// The probe whose recorded results these are.
    pub probe: ProbeName,
    /// Its results, oldest first.
    pub points: Vec<Point>,
    /// The median interval between samples.
    pub interval: Duration,
}

impl Series {
    /// Creates a series from unsorted samples. Of two with the same timestamp, the later one in the source wins.
    /// `default_interval` is used if the series is too short to have its own.
    pub fn new(probe: ProbeName, mut points: Vec<Point>, default_interval: Duration) -> Self {
        points.sort_by_key(|point| point.at);
        points.dedup_by(|later, retained| {
            let same = later.at == retained.at;
            if same {
                *retained = *later;
            }
            same
        });
        points.shrink_to_fit();
        let mut gaps: Vec<i64> = points.windows(2).map(|pair| pair[1].at - pair[0].at).collect();
        let middle = gaps.len() / 2;
        let interval = match gaps.len() {
            0 => default_interval,
            _ => {
                let (_, median, _) = gaps.select_nth_unstable(middle);
                Duration::from_millis(u64::try_from(*median).unwrap_or(0))
            }
        };
        Self { probe, points, interval }
    }

    /// Returns the maximum time for which a sample stays valid, in milliseconds.
    pub fn max_age_ms(&self) -> i64 {
        i64::try_from((self.interval * MAX_GAP_INTERVALS).as_millis()).unwrap_or(i64::MAX)
    }

    /// Returns the newest sample at or before `at`, unless it is too old. `cursor` is an index at or before that
    /// sample; it is advanced so that lookups in time order take constant time.
    pub fn seek(&self, at: i64, cursor: &mut usize) -> Option<&Point> {
        while self.points.get(*cursor + 1).is_some_and(|next| next.at <= at) {
            *cursor += 1;
        }
        let newest = self.points.get(*cursor)?;
        (newest.at <= at && at - newest.at <= self.max_age_ms()).then_some(newest)
    }

    /// Returns the newest valid sample at or before `at`, by binary search.
    pub fn sample_at(&self, at: i64) -> Option<&Point> {
        let mut cursor = self.points.partition_point(|point| point.at <= at).checked_sub(1)?;
        self.seek(at, &mut cursor)
    }

    /// Returns the first instant from `from` to `to` at which the target is known to be down.
    pub fn first_down(&self, from: i64, to: i64) -> Option<i64> {
        if self.sample_at(from).is_some_and(|point| point.health == Health::Down) {
            return Some(from);
        }
        let start = self.points.partition_point(|point| point.at < from);
        let in_range = self.points[start..].iter().take_while(|point| point.at <= to);
        in_range.into_iter().find(|point| point.health == Health::Down).map(|point| point.at)
    }

    /// Splits the time from `from` to `to` into spans of equal health.
    pub fn health_spans(&self, from: i64, to: i64) -> Vec<(i64, i64, Health)> {
        let mut spans: Vec<(i64, i64, Health)> = Vec::new();
        let mut add = |start: i64, end: i64, health: Health| {
            let (start, end) = (start.max(from), end.min(to));
            if start >= end {
                return;
            }
            match spans.last_mut() {
                Some(last) if last.2 == health && last.1 == start => last.1 = end,
                _ => spans.push((start, end, health)),
            }
        };
        let first = self.points.partition_point(|point| point.at <= from).saturating_sub(1);
        add(from, self.points.get(first).map_or(to, |point| point.at), Health::Unknown);
        for (index, point) in self.points.iter().enumerate().skip(first).take_while(|(_, point)| point.at < to) {
            let next = self.points.get(index + 1).map_or(to.max(point.at), |next| next.at);
            let valid_until = next.min(point.at.saturating_add(self.max_age_ms()));
            add(point.at, valid_until, point.health);
            add(valid_until, next, Health::Unknown);
        }
        spans
    }
}

/// The recorded samples of all probes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History {
    /// The series, by probe name.
    pub series: BTreeMap<ProbeName, Series>,
    /// The time of the first sample, in milliseconds since 1970.
    pub from: i64,
    /// The time of the last sample, in milliseconds since 1970.
    pub to: i64,
}

impl History {
    /// Creates a history. Returns `None` if there are no samples.
    pub fn new(series: impl IntoIterator<Item = Series>) -> Option<Self> {
        let series: BTreeMap<ProbeName, Series> = series
            .into_iter()
            .filter(|series| !series.points.is_empty())
            .map(|series| (series.probe.clone(), series))
            .collect();
        let from = series.values().filter_map(|series| series.points.first()).map(|point| point.at).min()?;
        let to = series.values().filter_map(|series| series.points.last()).map(|point| point.at).max()?;
        Some(Self { series, from, to })
    }

    /// Returns the time from the first sample to the last.
    pub fn span(&self) -> Duration {
        WallTime(self.to).since(WallTime(self.from))
    }

    /// Returns the number of samples.
    pub fn points(&self) -> usize {
        self.series.values().map(|series| series.points.len()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn point(at: i64, health: Health) -> Point {
        Point { at, health, latency: None, cause: None }
    }

    fn series(points: &[(i64, Health)]) -> Series {
        let points = points.iter().map(|(at, health)| point(*at, *health)).collect();
        Series::new("api".into(), points, Duration::from_secs(2))
    }

    #[test]
    fn sample_is_valid_until_next_sample_or_gap() {
        let series = series(&[
            (1000, Health::Up),
            (2000, Health::Down),
            (3000, Health::Up),
            (4000, Health::Up),
            (20_000, Health::Up),
        ]);
        assert_eq!(series.interval, Duration::from_secs(1));
        let mut cursor = 0;
        let mut health = |at| series.seek(at, &mut cursor).map(|point| point.health);
        assert_eq!(health(999), None, "before the first look");
        assert_eq!(health(1999), Some(Health::Up));
        assert_eq!(health(2000), Some(Health::Down));
        assert_eq!(health(7000), Some(Health::Up), "three intervals after the last look");
        assert_eq!(health(7001), None, "nobody looked");
        assert_eq!(health(20_000), Some(Health::Up));
        assert_eq!(series.sample_at(7001), None);
        assert_eq!(series.sample_at(2500).map(|point| point.health), Some(Health::Down));
        assert_eq!(series.first_down(0, 10_000), Some(2000));
        assert_eq!(series.first_down(2500, 10_000), Some(2500), "it is down already");
        assert_eq!(series.first_down(3000, 10_000), None);
    }

    #[test]
    fn samples_are_sorted_and_deduplicated() {
        let series = series(&[(3000, Health::Up), (1000, Health::Up), (2000, Health::Down), (1000, Health::Down)]);
        let samples: Vec<(i64, Health)> = series.points.iter().map(|point| (point.at, point.health)).collect();
        assert_eq!(samples, [(1000, Health::Down), (2000, Health::Down), (3000, Health::Up)], "the later one counts");
    }

    #[test]
    fn spans_cover_exactly_the_range() {
        let series = series(&[
            (1000, Health::Up),
            (2000, Health::Down),
            (3000, Health::Down),
            (4000, Health::Up),
            (5000, Health::Up),
        ]);
        assert_eq!(
            series.health_spans(0, 10_000),
            [
                (0, 1000, Health::Unknown),
                (1000, 2000, Health::Up),
                (2000, 4000, Health::Down),
                (4000, 8000, Health::Up),
                (8000, 10_000, Health::Unknown),
            ]
        );
        assert_eq!(series.health_spans(2500, 3500), [(2500, 3500, Health::Down)]);
    }

    #[test]
    fn empty_history_is_none() {
        assert_eq!(History::new([series(&[])]), None);
        let history = History::new([series(&[(1000, Health::Up), (9000, Health::Up)])]).expect("some");
        assert_eq!((history.from, history.to, history.points()), (1000, 9000, 2));
        assert_eq!(history.span(), Duration::from_secs(8));
    }
}
