//! Human-readable time formats. Machine-readable output uses exact times instead.

use std::time::Duration;

use super::time::WallTime;
use crate::time::HumanDuration;
pub use crate::time::format_span;

/// Formats a duration in whole seconds, so that live counters do not flicker.
pub fn format_whole_seconds(time: Duration) -> String {
    format_span(Duration::from_secs(time.as_secs()))
}

/// Formats a time as `21:48 UTC`, with the date if it is not today: `24 Dec 21:48 UTC`.
pub fn format_clock(now: WallTime, at: WallTime) -> String {
    format_with_day(now, at, "%H:%M UTC")
}

/// Formats a time to the second, for use in lists: `21:48:07`. Includes the date if it is not today.
pub fn format_clock_seconds(now: WallTime, at: WallTime) -> String {
    format_with_day(now, at, "%H:%M:%S")
}

fn format_with_day(now: WallTime, at: WallTime, time: &str) -> String {
    let day = |time: WallTime| time.timestamp().strftime("%F").to_string();
    let format = if day(now) == day(at) { time.to_owned() } else { format!("%-d %b {time}") };
    at.timestamp().strftime(&format).to_string()
}

/// Formats a deadline with the remaining time: `21:48 UTC (12 min)`. From two minutes on, the remaining time is rounded
/// down to whole minutes.
pub fn format_deadline(now: WallTime, at: WallTime) -> String {
    let remaining = at.since(now);
    let rounded_secs =
        if remaining < Duration::from_secs(120) { remaining.as_secs() } else { remaining.as_secs() / 60 * 60 };
    format!("{} ({})", format_clock(now, at), format_span(Duration::from_secs(rounded_secs)))
}

/// Formats a time with its date, for messages that may be read later: `24 Dec 21:48:07 UTC`.
pub fn format_dated(at: WallTime) -> String {
    at.timestamp().strftime("%-d %b %H:%M:%S UTC").to_string()
}

/// Formats the argument with which an operator accepts this data loss. It is rounded up, because the loss may grow in
/// the meantime.
pub fn format_allowance(loss: Duration) -> String {
    match allowance_for(loss).as_secs() {
        seconds @ 0..60 => format!("{seconds}s"),
        seconds => format!("{}m", seconds / 60),
    }
}

/// The time for which a printed command is to work.
#[doc(hidden)]
pub const COMMAND_LIFETIME: Duration = Duration::from_mins(10);

/// Returns what a command must accept of a loss that grows with the clock: the time to run it, and two minutes for the
/// run to reach its promotion.
#[doc(hidden)]
pub fn with_growth(loss: Duration) -> Duration {
    loss.saturating_add(COMMAND_LIFETIME + Duration::from_mins(2))
}

/// Returns the beginning of the sentence that offers to accept a loss, and the argument that does.
#[doc(hidden)]
pub fn describe_acceptance(loss: Duration, is_growing: bool) -> (String, String) {
    let sentence = format!("To accept losing {} of writes", format_span(loss));
    if is_growing {
        (format!("{sentence}, and what the next ten minutes add"), format_allowance(with_growth(loss)))
    } else {
        (sentence, format_allowance(loss))
    }
}

/// Rounds a loss up to the next five seconds, or from 55 seconds on to the next minute.
#[doc(hidden)]
pub fn allowance_for(loss: Duration) -> Duration {
    let step = if loss.as_secs() < 55 { 5 } else { 60 };
    Duration::from_secs((loss.as_secs() / step + 1).saturating_mul(step))
}

/// Truncates to milliseconds; finer precision is noise to a human reader.
#[doc(hidden)]
pub fn truncate_to_millis(duration: Duration) -> HumanDuration {
    HumanDuration(Duration::from_millis(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_deadlines_and_spans() {
        let now: WallTime = serde_json::from_str("\"2026-12-23T21:36:05.100Z\"").unwrap();
        let after = |seconds: u64| format_deadline(now, now + Duration::from_secs(seconds));
        assert_eq!(after(12 * 60 + 46), "21:48 UTC (12 min)");
        assert_eq!(after(90), "21:37 UTC (1 min 30 s)");
        assert_eq!(after(3 * 3600), "24 Dec 00:36 UTC (3 h)");
        assert_eq!(format_span(Duration::from_millis(775_201)), "12 min 55 s");
    }

    #[test]
    fn displayed_duration_is_valid_in_a_configuration() {
        for (literal, shown) in
            [("0s", "0 s"), ("250ms", "250 ms"), ("1s 500ms", "1.5 s"), ("1m 30s", "1 min 30 s"), ("76h", "3 d 4 h")]
        {
            let duration: HumanDuration = literal.parse().unwrap();
            assert_eq!((duration.literal().as_str(), duration.to_string().as_str()), (literal, shown));
            assert_eq!(shown.parse::<HumanDuration>().unwrap(), duration);
        }
    }
}
