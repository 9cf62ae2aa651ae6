//! Reads a moment in the past as people write it.

use jiff::Zoned;
use jiff::civil::{Date, Time};
use jiff::tz::TimeZone;

use kernel::model::{HumanDuration, parse_time};

/// Reads `14:29`, `yesterday 23:50`, `20m ago`, or a date with a time. A zone or an offset may follow, and otherwise it is
/// the zone of `now`. A time of day alone is its latest occurrence.
pub(super) fn parse_past_time(text: &str, now: &Zoned) -> Result<Zoned, String> {
    let time = read(text.trim(), now)?.ok_or_else(|| {
        format!("{text:?} is not a time: write `14:29`, `yesterday 23:50`, `20m ago` or `2026-02-05 10:14:30 UTC`")
    })?;
    if time.timestamp() > now.timestamp() {
        return Err(format!("{} is in the future", time.strftime("%F %T %Z")));
    }
    Ok(time)
}

fn read(text: &str, now: &Zoned) -> Result<Option<Zoned>, String> {
    if let Some(span) = text.strip_suffix("ago") {
        let span: Option<HumanDuration> = span.replace(' ', "").parse().ok();
        let whole_second = now.with().subsec_nanosecond(0).build().ok();
        return Ok(span.zip(whole_second).and_then(|(span, now)| now.checked_sub(span.get()).ok()));
    }
    if let Ok(time) = parse_time(text) {
        return Ok(Some(time.to_zoned(now.time_zone().clone())));
    }
    let mut words: Vec<&str> = text.split_whitespace().collect();
    let named = words.last().and_then(|word| read_zone(word, now));
    words.truncate(words.len() - usize::from(named.is_some()));
    let now = named.map_or_else(|| now.clone(), |zone| now.with_time_zone(zone));
    if let [word] = words[..]
        && let Some((date, time)) = word.split_once('T')
    {
        words = vec![date, time];
    }
    let Some(time) = words.pop().and_then(read_time_of_day) else { return Ok(None) };
    let date = match words[..] {
        [] if time <= now.time() => Some(now.date()),
        [] | ["yesterday"] => now.date().yesterday().ok(),
        ["today"] => Some(now.date()),
        [date] => date.parse::<Date>().ok(),
        _ => None,
    };
    let Some(date) = date else { return Ok(None) };
    // An hour too late would be after the damage, and an hour too early would miss rows.
    let time = now.time_zone().to_ambiguous_zoned(date.to_datetime(time)).unambiguous();
    time.map(Some).map_err(|_| format!("the clocks were changed at {text}: write the time in UTC"))
}

fn read_zone(word: &str, now: &Zoned) -> Option<TimeZone> {
    if word.eq_ignore_ascii_case("utc") || word == "Z" {
        return Some(TimeZone::UTC);
    }
    if word == now.strftime("%Z").to_string() {
        return Some(TimeZone::fixed(now.offset()));
    }
    // An abbreviation such as `CET` is also the name of a zone, which has another offset in summer.
    if word.contains('/') { TimeZone::get(word).ok() } else { None }
}

fn read_time_of_day(word: &str) -> Option<Time> {
    let (hour, rest) = word.split_once(':')?;
    // The parser would ignore an offset.
    let is_plain = rest.chars().all(|c| c.is_ascii_digit() || c == ':' || c == '.');
    format!("{hour:0>2}:{rest}").parse().ok().filter(|_| is_plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_in_the_local_zone_unless_they_name_another() {
        let berlin = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let now = "2026-10-25T14:00:00.5Z".parse::<jiff::Timestamp>().unwrap().to_zoned(berlin);
        let read = |text| parse_past_time(text, &now).map(|time| time.timestamp().to_string());
        for (text, expected) in [
            ("14:29", "2026-10-25T13:29:00Z"),
            ("9:05:30 CET", "2026-10-25T08:05:30Z"),
            ("13:29 UTC", "2026-10-25T13:29:00Z"),
            ("23:50", "2026-10-24T21:50:00Z"),
            ("yesterday 10:00", "2026-10-24T08:00:00Z"),
            ("20m ago", "2026-10-25T13:40:00Z"),
            ("2026-10-20 10:14:30.25", "2026-10-20T08:14:30.25Z"),
            ("2026-10-20T10:14", "2026-10-20T08:14:00Z"),
            ("2026-10-20 10:14:30+05", "2026-10-20T05:14:30Z"),
        ] {
            assert_eq!(read(text).as_deref(), Ok(expected), "{text}");
        }
        for (text, error) in [
            ("02:30", "clocks"),
            ("today 16:00", "future"),
            ("14:29+05", "not a time"),
            ("14", "not a time"),
            ("", "not a time"),
        ] {
            assert!(read(text).unwrap_err().contains(error), "{text}");
        }
    }
}
