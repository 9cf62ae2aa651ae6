//! Drill schedules and blackout windows.

use std::fmt;

use cronexpr::{Crontab, FallbackTimezoneOption, ParseOptions, parse_crontab_with};
use jiff::Zoned;
use jiff::civil::{Date, Weekday};
use jiff::tz::TimeZone;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::time::WallTime;

/// Maximum number of consecutive blocked occurrences to skip before concluding that a schedule has none left.
const MAX_BLOCKED_OCCURRENCES: usize = 1000;
const MINUTES_PER_DAY: u16 = 24 * 60;

/// A cron expression with a time zone, such as `0 10 * * 2 Europe/Berlin`. The zone defaults to UTC.
#[derive(Clone)]
pub struct Schedule {
    text: String,
    crontab: Crontab,
    /// The same expression without its zone, for matching civil time.
    civil: Crontab,
}

impl Schedule {
    /// Parses a schedule. This is the only place where the time zone is looked up.
    ///
    /// # Errors
    /// Fails if `text` is not a valid cron expression.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut options = ParseOptions::default();
        options.fallback_timezone_option = FallbackTimezoneOption::UTC;
        let fields: Vec<&str> =
            text.split_whitespace().flat_map(|word| expand_shorthand(word).split_whitespace()).collect();
        let civil = parse_crontab_with(&fields[..fields.len().min(5)].join(" "), options);
        match parse_crontab_with(&fields.join(" "), options).and_then(|crontab| Ok((crontab, civil?))) {
            Ok((crontab, civil)) => Ok(Self { text: text.to_owned(), crontab, civil }),
            Err(error) => {
                let message = error.to_string();
                let line = message.lines().rev().map(str::trim).find(|line| line.chars().any(char::is_alphanumeric));
                Err(format!(
                    "`{text}` is not a cron expression: {}",
                    line.unwrap_or_default().trim_start_matches(['^', ' '])
                ))
            }
        }
    }

    /// Returns the first occurrence after `at` that is not blocked, or `None` if there is none within four years.
    pub fn next_after(&self, at: WallTime, blocked: &[BlackoutWindow]) -> Option<WallTime> {
        let after = self.local(at)?;
        // Match in civil time, so that an hour skipped or repeated by daylight saving has exactly one occurrence.
        let mut from = after.datetime().to_zoned(TimeZone::UTC).ok()?.timestamp();
        for _ in 0..MAX_BLOCKED_OCCURRENCES {
            let due = self.civil.find_next(from).ok()?;
            from = due.timestamp();
            let due = after.time_zone().to_ambiguous_zoned(due.datetime()).compatible().ok()?;
            if due.timestamp() > after.timestamp() && !blocked.iter().any(|window| window.contains(&due)) {
                return Some(WallTime(due.timestamp().as_millisecond()));
            }
        }
        None
    }

    /// Converts `at` to the schedule's time zone.
    pub fn local(&self, at: WallTime) -> Option<Zoned> {
        let at = jiff::Timestamp::from_millisecond(at.0).ok()?;
        let zone = self.crontab.find_next(at).ok()?.time_zone().clone();
        Some(at.to_zoned(zone))
    }
}

impl PartialEq for Schedule {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for Schedule {}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.text)
    }
}

impl fmt::Debug for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.text)
    }
}

impl Serialize for Schedule {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.text)
    }
}

impl<'de> Deserialize<'de> for Schedule {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(deserializer)?).map_err(de::Error::custom)
    }
}

/// A blackout window for drills, in the time zone of the schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(rename_all = "snake_case")]
pub enum BlackoutWindow {
    /// An inclusive range of dates.
    #[display("{from} to {to}")]
    Days {
        /// The first day.
        from: Date,
        /// The last day.
        to: Date,
    },
    /// A weekly window in minutes since Monday 00:00. It may wrap around the end of the week.
    #[display("{} to {}", format_week_time(*from), format_week_time(*to))]
    Weekly {
        /// The start, inclusive.
        from: u16,
        /// The end, exclusive.
        to: u16,
    },
}

impl BlackoutWindow {
    /// Parses two dates (`2026-12-20`) or two times of the week (`Fri 16:00`).
    ///
    /// # Errors
    /// Fails if the values are not such a pair, or the window is empty.
    pub fn parse(from: &str, to: &str) -> Result<Self, String> {
        if let (Ok(from), Ok(to)) = (from.trim().parse::<Date>(), to.trim().parse::<Date>()) {
            return if from <= to { Ok(Self::Days { from, to }) } else { Err(format!("{from} is after {to}")) };
        }
        match (parse_week_time(from), parse_week_time(to)) {
            (Some(from), Some(to)) if from != to => Ok(Self::Weekly { from, to }),
            (Some(_), Some(_)) => Err("it ends where it begins".into()),
            _ => Err(format!("`{from}` to `{to}` are neither two days nor two times of the week")),
        }
    }

    /// Returns true if the window contains `at`.
    pub fn contains(&self, at: &Zoned) -> bool {
        match self {
            Self::Days { from, to } => (*from..=*to).contains(&at.date()),
            Self::Weekly { from, to } => {
                let day = u16::try_from(at.weekday().to_monday_zero_offset()).unwrap_or(0);
                let minute = u16::try_from(i32::from(at.hour()) * 60 + i32::from(at.minute())).unwrap_or(0);
                let minute = day * MINUTES_PER_DAY + minute;
                if from < to { (*from..*to).contains(&minute) } else { minute >= *from || minute < *to }
            }
        }
    }
}

/// Parses `Fri 16:00` into minutes since the start of the week.
fn parse_week_time(text: &str) -> Option<u16> {
    let (day, time) = text.trim().split_once(' ')?;
    let day = DAYS.iter().position(|(name, _)| name.eq_ignore_ascii_case(day))?;
    let (hour, minute) = time.trim().split_once(':')?;
    let (hour, minute): (u16, u16) = (hour.parse().ok()?, minute.parse().ok()?);
    (hour < 24 && minute < 60).then(|| MINUTES_PER_DAY * u16::try_from(day).unwrap_or(0) + hour * 60 + minute)
}

const DAYS: [(&str, Weekday); 7] = [
    ("Mon", Weekday::Monday),
    ("Tue", Weekday::Tuesday),
    ("Wed", Weekday::Wednesday),
    ("Thu", Weekday::Thursday),
    ("Fri", Weekday::Friday),
    ("Sat", Weekday::Saturday),
    ("Sun", Weekday::Sunday),
];

fn format_week_time(minute: u16) -> String {
    let day = DAYS.get(usize::from(minute / MINUTES_PER_DAY)).map_or("", |(name, _)| name);
    format!("{day} {:02}:{:02}", minute % MINUTES_PER_DAY / 60, minute % 60)
}

/// <https://man7.org/linux/man-pages/man5/crontab.5.html>
fn expand_shorthand(word: &str) -> &str {
    match word {
        "@hourly" => "0 * * * *",
        "@daily" | "@midnight" => "0 0 * * *",
        "@weekly" => "0 0 * * 0",
        "@monthly" => "0 0 1 * *",
        "@yearly" | "@annually" => "0 0 1 1 *",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn week_has_a_short_form_as_a_schedule_and_as_a_duration() {
        let sunday = wall_time("2027-01-03T00:00:00Z");
        let week: crate::HumanDuration = "1w".parse().unwrap();
        assert_eq!(Schedule::parse("@weekly UTC").unwrap().next_after(sunday, &[]), Some(sunday + week.get()));
    }

    fn wall_time(text: &str) -> WallTime {
        WallTime(text.parse::<jiff::Timestamp>().unwrap().as_millisecond())
    }

    fn next_due(schedule: &str, from: &str, blocked: &[BlackoutWindow]) -> String {
        let due = Schedule::parse(schedule).unwrap().next_after(wall_time(from), blocked);
        due.map_or_else(|| "never".into(), |due| due.to_string())
    }

    #[test]
    fn schedule_follows_time_zone_across_dst() {
        let tuesdays = "0 10 * * 2 Europe/Berlin";
        assert_eq!(next_due(tuesdays, "2026-03-20T00:00:00Z", &[]), "2026-03-24T09:00:00.000Z");
        assert_eq!(next_due(tuesdays, "2026-03-24T09:00:00Z", &[]), "2026-03-31T08:00:00.000Z");
        assert_eq!(next_due("0 10 * * 2", "2026-03-20T00:00:00Z", &[]), "2026-03-24T10:00:00.000Z");
        assert_eq!(next_due("0 0 30 2 *", "2026-03-20T00:00:00Z", &[]), "never");
    }

    #[test]
    fn skipped_or_repeated_hour_runs_once() {
        let nightly = "30 2 * * * Europe/Berlin";
        assert_eq!(next_due(nightly, "2026-03-28T12:00:00Z", &[]), "2026-03-29T01:30:00.000Z");
        assert_eq!(next_due(nightly, "2026-03-29T01:30:00Z", &[]), "2026-03-30T00:30:00.000Z");
        assert_eq!(next_due(nightly, "2026-10-24T12:00:00Z", &[]), "2026-10-25T00:30:00.000Z");
        assert_eq!(next_due(nightly, "2026-10-25T00:30:00Z", &[]), "2026-10-26T01:30:00.000Z");
    }

    #[test]
    fn rejects_invalid_input() {
        for invalid in ["0 10 * *", "0 25 * * 2", "0 10 * * 2 Europe/Atlantis", "", "tuesday"] {
            assert!(Schedule::parse(invalid).is_err(), "{invalid}");
        }
        for (from, to) in [
            ("2026-12-20", "2026-12-19"),
            ("Fri 16:00", "Fri 16:00"),
            ("Fry 16:00", "Mon 6:00"),
            ("2026-12-20", "Mon 06:00"),
        ] {
            assert!(BlackoutWindow::parse(from, to).is_err(), "{from} {to}");
        }
    }

    #[test]
    fn skips_blackout_windows() {
        let holidays = BlackoutWindow::parse("2026-12-20", "2027-01-05").unwrap();
        assert_eq!(next_due("0 10 * * 2", "2026-12-16T00:00:00Z", &[holidays]), "2027-01-12T10:00:00.000Z");
        let weekend = BlackoutWindow::parse("Fri 16:00", "Mon 06:00").unwrap();
        assert_eq!(weekend.to_string(), "Fri 16:00 to Mon 06:00");
        assert_eq!(next_due("0 5 * * *", "2026-07-31T06:00:00Z", &[weekend]), "2026-08-04T05:00:00.000Z");
        assert_eq!(next_due("0 15 * * 5", "2026-07-31T06:00:00Z", &[weekend]), "2026-07-31T15:00:00.000Z");
        assert_eq!(next_due("0 16 * * 5", "2026-07-31T06:00:00Z", &[weekend]), "never");
    }
}
