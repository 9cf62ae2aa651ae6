//! Measures how long a standby needs to replay what it has received. A promotion waits for that.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The rate is that of this period, or of the last [`MIN_ADVANCES`].
const WINDOW: Duration = Duration::from_secs(30);
const MIN_ADVANCES: usize = 4;
/// A shorter replay is within the estimate of any promotion.
const MIN_REPORTED: Duration = Duration::from_secs(5);
const MAX_REPORTED: Duration = Duration::from_hours(30 * 24);

/// The times and positions at which a standby was seen to have advanced, since it last had no backlog. Only with a
/// backlog does it replay as fast as it can.
#[derive(Default)]
pub(crate) struct ReplayMeter(VecDeque<(Instant, u64)>);

impl ReplayMeter {
    /// Takes the replayed position and the backlog, in any one unit. Returns the time for the backlog, unless it is short.
    pub(crate) fn record(&mut self, now: Instant, replayed: u64, backlog: u64) -> Option<Duration> {
        let previous = self.0.back().map(|(_, position)| *position);
        if backlog == 0 || previous > Some(replayed) {
            self.reset();
            return None;
        }
        if previous != Some(replayed) {
            self.0.push_back((now, replayed));
        }
        while self.0.len() > MIN_ADVANCES && now - self.0[0].0 > WINDOW {
            self.0.pop_front();
        }
        let (&(first_at, first), &(last_at, last)) = (self.0.front()?, self.0.back()?);
        // The size of a transaction that is being applied is not known, so it is taken to be half done.
        let mut seconds = (now - last_at).as_secs_f64();
        if self.0.len() >= MIN_ADVANCES {
            seconds += (last_at - first_at).as_secs_f64() * backlog as f64 / (last - first) as f64;
        }
        Some(Duration::from_secs(seconds as u64).min(MAX_REPORTED)).filter(|time| *time >= MIN_REPORTED)
    }

    /// Forgets the rate.
    pub(crate) fn reset(&mut self) {
        self.0.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds predicted after samples of position and backlog, which are 2 s apart.
    fn predict(samples: impl IntoIterator<Item = (u64, u64)>) -> Option<u64> {
        let (mut meter, mut now, mut time) = (ReplayMeter::default(), Instant::now(), None);
        for (replayed, backlog) in samples {
            now += Duration::from_secs(2);
            time = meter.record(now, replayed, backlog);
        }
        time.map(|time| time.as_secs())
    }

    #[test]
    fn backlog_counts_at_the_recent_rate() {
        let slow = || (0..=20).map(|sample| (1_000_000 + sample * 10, 1100 - sample * 10));
        assert_eq!(predict(slow()), Some(180));
        assert_eq!(predict((0..50).map(|sample| (sample * 10_000, 5)).chain(slow())), Some(180), "it was fast before");
        assert_eq!(predict(slow().chain([(1_001_100, 0)])), None, "it has caught up");
        assert_eq!(predict(slow().chain([(7, 900)])), None, "it has restarted");
        assert_eq!(predict((0..50).map(|sample| (sample * 1000, 20))), None, "it is busy and keeps up");
        assert_eq!(predict([(7, 5000); 31]), Some(60), "one long transaction");
    }
}
