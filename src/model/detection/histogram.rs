//! Exponential buckets for compact latency histograms.

use std::time::Duration;

/// The number of buckets.
pub const BUCKETS: usize = 176;

/// Upper bound of the first bucket, in nanoseconds. Shorter durations count as 0.1 ms.
const FIRST_BOUND_NANOS: u64 = 100_000;

/// Upper bounds in nanoseconds, up to an hour. Each is 10.5 % above the previous one.
static BOUNDS: [u64; BUCKETS] = bounds();

const fn bounds() -> [u64; BUCKETS] {
    let mut bounds = [FIRST_BOUND_NANOS; BUCKETS];
    let mut index = 1;
    while index < BUCKETS {
        bounds[index] = bounds[index - 1] * 1105 / 1000;
        index += 1;
    }
    bounds
}

/// A histogram bucket. Between 0.1 ms and an hour, its representative duration is within 5 % of every duration in it.
/// Durations outside that range are clamped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Bucket(u8);

impl Bucket {
    /// Returns the bucket that contains `duration`.
    pub fn from_duration(duration: Duration) -> Self {
        let nanoseconds = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        let index = BOUNDS.partition_point(|bound| *bound < nanoseconds).min(BUCKETS - 1);
        Self(u8::try_from(index).unwrap_or(u8::MAX))
    }

    /// Returns the bucket at `index`, or `None` if `index` is [`BUCKETS`] or more.
    pub fn from_index(index: usize) -> Option<Self> {
        if index < BUCKETS { u8::try_from(index).ok().map(Self) } else { None }
    }

    /// Returns the bucket's index; 0 holds the shortest durations.
    pub fn index(self) -> usize {
        usize::from(self.0)
    }

    /// Returns the representative duration, which has the same relative distance from both bounds.
    pub fn duration(self) -> Duration {
        let index = self.index();
        let upper = u128::from(BOUNDS[index]);
        let nanoseconds = match index.checked_sub(1).map(|previous| u128::from(BOUNDS[previous])) {
            Some(lower) => 2 * lower * upper / (lower + upper),
            None => upper,
        };
        Duration::from_nanos(u64::try_from(nanoseconds).unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn buckets_span_100us_to_one_hour() {
        assert_eq!(Bucket::from_duration(Duration::ZERO).duration(), Duration::from_micros(100));
        assert!(BOUNDS[BUCKETS - 1] >= 3_600_000_000_000, "{}", BOUNDS[BUCKETS - 1]);
        assert_eq!(Bucket::from_duration(Duration::MAX).index(), BUCKETS - 1);
        assert_eq!(Bucket::from_index(BUCKETS), None);
        assert!(BOUNDS.is_sorted_by(|a, b| a < b));
    }

    proptest! {
        #[test]
        fn bucket_error_is_within_five_percent(nanoseconds in FIRST_BOUND_NANOS..3_600_000_000_000_u64) {
            let estimate = Bucket::from_duration(Duration::from_nanos(nanoseconds)).duration().as_secs_f64();
            let actual = Duration::from_nanos(nanoseconds).as_secs_f64();
            prop_assert!((estimate - actual).abs() <= 0.05 * actual, "{estimate} for {actual}");
        }
    }
}
