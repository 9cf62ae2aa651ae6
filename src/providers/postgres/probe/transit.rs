//! Measures for how long the last message of a standby's primary was under way.
//!
//! Behind a slow link, WAL waits in the buffers of both sockets. Each message names the end of the WAL as of when it was
//! sent, so the standby seems to have everything. Only the times of the message show the backlog.
//! <https://www.postgresql.org/docs/current/monitoring-stats.html#MONITORING-PG-STAT-WAL-RECEIVER-VIEW>

use std::time::Duration;

/// A delay that any network or busy machine may add.
const JITTER: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct TransitMeter {
    /// The standby's source, and the shortest transit from there, in seconds. That includes the offset between the clocks.
    shortest: Option<(String, f64)>,
}

impl TransitMeter {
    /// Returns how much longer than usual a message took. `transit` is the time of its receipt by the standby's clock, less
    /// the time of its sending by the primary's.
    pub(super) fn record(&mut self, source: &str, transit: f64) -> Option<Duration> {
        let earlier = self.shortest.take().filter(|(known, _)| known == source);
        let shortest = earlier.map_or(transit, |(_, shortest)| shortest.min(transit));
        self.shortest = Some((source.to_owned(), shortest));
        Duration::try_from_secs_f64(transit - shortest).ok().filter(|delay| *delay > JITTER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backlog_counts_and_the_offset_between_clocks_does_not() {
        for offset in [-30.0, 0.0, 30.0] {
            let mut meter = TransitMeter::default();
            assert_eq!(meter.record("east", offset), None);
            assert_eq!(meter.record("east", offset + 0.125), None);
            assert_eq!(meter.record("east", offset + 17.0), Some(Duration::from_secs(17)));
            assert_eq!(meter.record("north", offset + 17.0), None, "another source has another clock");
        }
    }
}
