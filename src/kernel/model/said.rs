//! Times as people say them. What programs read has the exact ones.

use std::time::Duration;

use super::time::WallTime;

/// A length of time in its two largest units: `350 ms`, `12 s`, `3 min 10 s`, `2 h 5 min`, `3 d 4 h`.
pub fn span(time: Duration) -> String {
    let seconds = time.as_secs();
    let two = |large: u64, large_unit: &str, small: u64, small_unit: &str| {
        if small == 0 { format!("{large} {large_unit}") } else { format!("{large} {large_unit} {small} {small_unit}") }
    };
    match seconds {
        0 if !time.is_zero() => format!("{} ms", time.as_millis()),
        0..10 if time.subsec_millis() >= 100 => format!("{}.{} s", seconds, time.subsec_millis() / 100),
        0..60 => format!("{seconds} s"),
        60..3600 => two(seconds / 60, "min", seconds % 60, "s"),
        3600..86_400 => two(seconds / 3600, "h", seconds % 3600 / 60, "min"),
        _ => two(seconds / 86_400, "d", seconds % 86_400 / 3600, "h"),
    }
}

/// A moment: `21:48 UTC`, and with its day where that is not today's: `24 Dec 21:48 UTC`.
pub fn clock(now: WallTime, at: WallTime) -> String {
    with_day(now, at, "%H:%M UTC")
}

/// The same to the second, for lines below each other: `21:48:07`.
pub fn second(now: WallTime, at: WallTime) -> String {
    with_day(now, at, "%H:%M:%S")
}

fn with_day(now: WallTime, at: WallTime, time: &str) -> String {
    let day = |time: WallTime| time.timestamp().strftime("%F").to_string();
    let format = if day(now) == day(at) { time.to_owned() } else { format!("%-d %b {time}") };
    at.timestamp().strftime(&format).to_string()
}

/// The last moment for something, and how long that is: `21:48 UTC (12 min)`. In whole minutes, and not a second more
/// than there is.
pub fn deadline(now: WallTime, at: WallTime) -> String {
    let left = at.since(now);
    let whole = if left < Duration::from_secs(120) { left.as_secs() } else { left.as_secs() / 60 * 60 };
    format!("{} ({})", clock(now, at), span(Duration::from_secs(whole)))
}

/// A moment in a text that is read later, too: `24 Dec 21:48:07 UTC`.
pub fn dated(at: WallTime) -> String {
    at.timestamp().strftime("%-d %b %H:%M:%S UTC").to_string()
}

/// What a person types to accept this loss of data: rounded up, since it may still grow while they read.
pub fn allowance(loss: Duration) -> String {
    match loss.as_secs() {
        seconds @ 0..55 => format!("{}s", (seconds / 5 + 1) * 5),
        seconds => format!("{}m", seconds / 60 + 1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_said_as_people_say_them() {
        let now: WallTime = serde_json::from_str("\"2026-12-23T21:36:05.100Z\"").unwrap();
        let after = |seconds: u64| deadline(now, now + Duration::from_secs(seconds));
        assert_eq!(after(12 * 60 + 46), "21:48 UTC (12 min)");
        assert_eq!(after(90), "21:37 UTC (1 min 30 s)");
        assert_eq!(after(3 * 3600), "24 Dec 00:36 UTC (3 h)");
        assert_eq!(span(Duration::from_millis(775_201)), "12 min 55 s");
    }
}
