//! Measures for how long the last message of a standby's primary was under way.
//!
//! Behind a slow link, WAL waits in the buffers of both sockets. Each message names the end of the WAL as of when it was
//! sent, so the standby seems to have everything. Only the times of the message show the backlog.
//! <https://www.postgresql.org/docs/current/monitoring-stats.html#MONITORING-PG-STAT-WAL-RECEIVER-VIEW>

use std::time::{Duration, Instant};

/// A delay that any network or busy machine may add.
const JITTER: Duration = Duration::from_millis(250);

/// The shortest transit is that of this period and the one before, so that a corrected clock is no delay for ever. A backlog
/// that grows for so long outgrows the buffers, and then shows in the end of the WAL that the messages name.
const PERIOD: Duration = Duration::from_mins(15);

#[derive(Default)]
pub(super) struct TransitMeter(Option<Baseline>);

/// The shortest transits from one source, in seconds. They include the offset between the two clocks.
struct Baseline {
    source: String,
    period_start: Instant,
    in_this_period: f64,
    in_last_period: f64,
}

impl TransitMeter {
    /// Returns how much longer than usual a message took. `transit` is the time of its receipt by the standby's clock, less
    /// the time of its sending by the primary's.
    pub(super) fn record(&mut self, now: Instant, source: &str, transit: f64) -> Option<Duration> {
        self.0.take_if(|baseline| baseline.source != source);
        let baseline = self.0.get_or_insert_with(|| Baseline {
            source: source.to_owned(),
            period_start: now,
            in_this_period: transit,
            in_last_period: transit,
        });
        if now.duration_since(baseline.period_start) >= PERIOD {
            baseline.in_last_period = std::mem::replace(&mut baseline.in_this_period, transit);
            baseline.period_start = now;
        }
        baseline.in_this_period = baseline.in_this_period.min(transit);
        let shortest = baseline.in_this_period.min(baseline.in_last_period);
        Duration::try_from_secs_f64(transit - shortest).ok().filter(|delay| *delay > JITTER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backlog_counts_and_the_offset_between_clocks_does_not() {
        for offset in [-30.0, 0.0, 30.0] {
            let (mut meter, now) = (TransitMeter::default(), Instant::now());
            assert_eq!(meter.record(now, "east", offset), None);
            assert_eq!(meter.record(now, "east", offset + 0.125), None);
            assert_eq!(meter.record(now, "east", offset + 17.0), Some(Duration::from_secs(17)));
            assert_eq!(meter.record(now, "north", offset + 17.0), None, "another source has another clock");
        }
    }

    #[test]
    fn corrected_clock_is_forgotten_after_two_periods() {
        let (mut meter, start) = (TransitMeter::default(), Instant::now());
        meter.record(start, "east", -8.0);
        assert_eq!(meter.record(start + PERIOD, "east", 0.0), Some(Duration::from_secs(8)));
        assert_eq!(meter.record(start + PERIOD * 2, "east", 0.0), None);
    }
}
