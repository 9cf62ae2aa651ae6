//! Time types: a monotonic clock for decisions, and a wall clock for display and for values that outlive a restart.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use serde_untagged::UntaggedEnumVisitor;

/// A point on the monotonic clock: nanoseconds since an arbitrary start that is fixed for one incarnation of the
/// daemon. Never compared across restarts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct MonoTime(pub u64);

impl MonoTime {
    /// The start of the clock.
    pub const ZERO: Self = Self(0);

    /// Returns the time elapsed since `earlier`, or zero if `earlier` is later.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    /// Subtracts `by`, saturating at the start of the clock.
    pub fn minus(self, by: Duration) -> Self {
        Self(self.0.saturating_sub(u64::try_from(by.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl std::ops::Add<Duration> for MonoTime {
    type Output = Self;
    fn add(self, by: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(by.as_nanos()).unwrap_or(u64::MAX)))
    }
}

/// A point on the wall clock: milliseconds since 1970-01-01T00:00:00Z. Written as RFC 3339.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("{}", self.timestamp().strftime("%Y-%m-%dT%H:%M:%S%.3fZ"))]
pub struct WallTime(pub i64);

impl WallTime {
    /// Returns the time elapsed since `earlier`, or zero if `earlier` is later (the wall clock may step back).
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(u64::try_from(self.0.saturating_sub(earlier.0)).unwrap_or(0))
    }

    /// Subtracts `by`.
    pub fn minus(self, by: Duration) -> Self {
        Self(self.0.saturating_sub(i64::try_from(by.as_millis()).unwrap_or(i64::MAX)))
    }

    /// The calendar date in UTC as `YYYYMMDD`.
    pub fn date(self) -> String {
        self.timestamp().strftime("%Y%m%d").to_string()
    }

    /// The calendar date in UTC as `YYYY-MM-DD`.
    pub fn day(self) -> String {
        self.timestamp().strftime("%Y-%m-%d").to_string()
    }

    pub(crate) fn timestamp(self) -> jiff::Timestamp {
        jiff::Timestamp::from_millisecond(self.0).unwrap_or(jiff::Timestamp::UNIX_EPOCH)
    }
}

impl std::ops::Add<Duration> for WallTime {
    type Output = Self;
    fn add(self, by: Duration) -> Self {
        Self(self.0.saturating_add(i64::try_from(by.as_millis()).unwrap_or(i64::MAX)))
    }
}

impl fmt::Debug for WallTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Serialize for WallTime {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for WallTime {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let timestamp = parse_time(&text).map_err(de::Error::custom)?;
        Ok(Self(timestamp.as_millisecond()))
    }
}

impl JsonSchema for WallTime {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Time".into()
    }

    fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
        schemars::json_schema!({ "type": "string", "format": "date-time" })
    }
}

/// Simultaneous readings of both clocks, which the caller passes to the engine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Now {
    /// The monotonic clock.
    pub mono: MonoTime,
    /// The wall clock.
    pub wall: WallTime,
}

impl Now {
    /// Converts a monotonic time to wall time.
    pub fn wall_of(&self, at: MonoTime) -> WallTime {
        if at > self.mono { self.wall + at.since(self.mono) } else { self.wall.minus(self.mono.since(at)) }
    }

    /// Converts a wall time to monotonic time, clamped to the start of the clock.
    pub fn mono_of(&self, at: WallTime) -> MonoTime {
        if at > self.wall { self.mono + at.since(self.wall) } else { self.mono.minus(self.wall.since(at)) }
    }
}

/// A duration written with units: `250ms`, `2s`, `1m 30s`, `15m`, `1h`.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HumanDuration(pub Duration);

impl HumanDuration {
    /// A zero duration.
    pub const ZERO: Self = Self(Duration::ZERO);

    /// Creates a duration from whole seconds.
    pub const fn secs(seconds: u64) -> Self {
        Self(Duration::from_secs(seconds))
    }

    /// Creates a duration from whole milliseconds.
    pub const fn millis(milliseconds: u64) -> Self {
        Self(Duration::from_millis(milliseconds))
    }

    /// Returns the inner `Duration`.
    pub const fn get(self) -> Duration {
        self.0
    }

    /// Formats the duration for a configuration file or a command line: `1m 30s`. Messages use `Display`, which rounds.
    pub fn literal(self) -> String {
        if self.0.is_zero() {
            return "0s".to_owned();
        }
        let rounded = if self.0 >= Duration::from_millis(1) {
            Duration::from_millis(u64::try_from(self.0.as_millis()).unwrap_or(u64::MAX))
        } else {
            self.0
        };
        format!("{:#}", jiff::SignedDuration::try_from(rounded).unwrap_or(jiff::SignedDuration::MAX))
    }
}

/// Formats a duration in its two largest units: `350 ms`, `12 s`, `3 min 10 s`, `2 h 5 min`, `3 d 4 h`.
pub fn format_span(time: Duration) -> String {
    let seconds = time.as_secs();
    let two_units = |large: u64, large_unit: &str, small: u64, small_unit: &str| {
        if small == 0 { format!("{large} {large_unit}") } else { format!("{large} {large_unit} {small} {small_unit}") }
    };
    match seconds {
        0 if !time.is_zero() && time.as_millis() == 0 => format!("0.{} ms", time.as_micros().div_ceil(100).min(9)),
        0 if !time.is_zero() => format!("{} ms", time.as_millis()),
        0..10 if time.subsec_millis() >= 100 => format!("{}.{} s", seconds, time.subsec_millis() / 100),
        0..60 => format!("{seconds} s"),
        60..3600 => two_units(seconds / 60, "min", seconds % 60, "s"),
        3600..86_400 => two_units(seconds / 3600, "h", seconds % 3600 / 60, "min"),
        _ => two_units(seconds / 86_400, "d", seconds % 86_400 / 3600, "h"),
    }
}

impl From<Duration> for HumanDuration {
    fn from(duration: Duration) -> Self {
        Self(duration)
    }
}

/// The error returned when parsing an invalid duration.
#[derive(Debug, thiserror::Error)]
#[error("`{text}` is not a duration; write a number with a unit, for example `250ms`, `2s`, `1m 30s`, `15m` or `1h`")]
pub struct DurationError {
    text: String,
}

impl FromStr for HumanDuration {
    type Err = DurationError;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let error = || DurationError { text: text.to_owned() };
        // jiff also accepts ISO 8601 (`PT2S`) and `2s ago`, which are not valid in settings.
        if !text.trim_start().starts_with(|c: char| c.is_ascii_digit()) {
            return Err(error());
        }
        // A span takes days and weeks, and a duration takes longer times.
        let in_days = || text.trim().parse::<jiff::Span>()?.to_duration(jiff::SpanRelativeTo::days_are_24_hours());
        let parsed = text.trim().parse::<jiff::SignedDuration>().or_else(|_| in_days()).map_err(|_| error())?;
        Duration::try_from(parsed).map(Self).map_err(|_| error())
    }
}

impl fmt::Display for HumanDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format_span(self.0))
    }
}

impl fmt::Debug for HumanDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.literal())
    }
}

impl Serialize for HumanDuration {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let signed = jiff::SignedDuration::try_from(self.0).unwrap_or(jiff::SignedDuration::MAX);
        if self.0.is_zero() {
            serializer.serialize_str("0s")
        } else {
            serializer.collect_str(&format_args!("{signed:#}"))
        }
    }
}

impl<'de> Deserialize<'de> for HumanDuration {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        UntaggedEnumVisitor::new()
            .expecting("a duration with its unit in quotes, for example \"2s\"")
            .string(|text| text.parse().map_err(de::Error::custom))
            .deserialize(deserializer)
    }
}

impl JsonSchema for HumanDuration {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Duration".into()
    }
    fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
        schemars::json_schema!({
            "type": "string",
            "description": "A length of time with its unit: 250ms, 2s, 1m 30s, 15m, 1h.",
            "pattern": "^[0-9]",
            "examples": ["250ms", "2s", "1m 30s", "15m", "1h"]
        })
    }
}

/// Parses a time that a person gives: RFC 3339, or as failoverd and PostgreSQL print it, `2026-09-21 14:43:20 UTC`.
///
/// # Errors
/// Fails for anything else, also for a time without a zone.
#[doc(hidden)]
pub fn parse_time(text: &str) -> Result<jiff::Timestamp, jiff::Error> {
    match text.trim().rsplit_once(' ') {
        Some((civil, "UTC" | "utc" | "GMT" | "Z")) => format!("{civil}Z").parse(),
        Some((civil, offset)) if offset.starts_with(['+', '-']) => format!("{civil}{offset}").parse(),
        _ => text.trim().parse(),
    }
}
