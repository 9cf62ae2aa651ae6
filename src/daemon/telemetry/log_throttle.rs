//! Suppresses and counts repeated log lines, so that a server that fails every second neither fills the disk nor hides
//! rare events.

use std::collections::HashMap;
use std::time::{Duration, Instant};

/// Within this window a line is written at most [`MAX_REPEATS`] times.
pub(crate) const THROTTLE_WINDOW: Duration = Duration::from_secs(60);
const MAX_REPEATS: u64 = 10;
/// Maximum number of distinct lines tracked. Further lines are always written.
const MAX_TRACKED_LINES: usize = 1_000;

/// Occurrences of one line in its current window.
struct Occurrences {
    since: Instant,
    count: u64,
}

/// Tracks the lines of the last minute, without their timestamps.
#[derive(Default)]
pub(crate) struct LogThrottle(HashMap<String, Occurrences>);

impl LogThrottle {
    /// Counts a line and returns true if it should be written.
    pub(crate) fn admit(&mut self, line: &str, now: Instant) -> bool {
        if let Some(occurrences) = self.0.get_mut(line) {
            occurrences.count += 1;
            return occurrences.count <= MAX_REPEATS;
        }
        if self.0.len() < MAX_TRACKED_LINES {
            self.0.insert(line.to_owned(), Occurrences { since: now, count: 1 });
        }
        true
    }

    /// Removes the lines whose window has ended. Returns those that were suppressed, with the number of suppressed
    /// occurrences.
    pub(crate) fn drain_expired(&mut self, now: Instant) -> Vec<(String, u64)> {
        let expired =
            self.0.extract_if(|_, occurrences| now.saturating_duration_since(occurrences.since) >= THROTTLE_WINDOW);
        let mut suppressed: Vec<(String, u64)> = expired
            .filter(|(_, occurrences)| occurrences.count > MAX_REPEATS)
            .map(|(line, occurrences)| (line, occurrences.count - MAX_REPEATS))
            .collect();
        suppressed.sort_unstable();
        suppressed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_lines_are_suppressed_and_counted() {
        let (mut throttle, start) = (LogThrottle::default(), Instant::now());
        let at = |seconds: u64| start + Duration::from_secs(seconds);
        let written = (0..30).filter(|second| throttle.admit("the same", at(*second))).count();
        assert_eq!(written, 10);
        assert!(throttle.admit("another", at(30)) && throttle.drain_expired(at(59)).is_empty());
        assert_eq!(throttle.drain_expired(at(60)), [("the same".to_owned(), 20)]);
        assert!(throttle.admit("the same", at(61)), "a new minute");
        assert!((0..2 * MAX_TRACKED_LINES).all(|line| throttle.admit(&line.to_string(), at(62))));
        assert!(throttle.0.len() <= MAX_TRACKED_LINES);
    }
}
