//! Recognizes a stale response from a cache (RFC 9111, section 4.2), which says nothing about the server behind it.

use jiff::fmt::rfc2822::DateTimeParser;

use crate::http::transport::parser::{leading_number, list_items};
use crate::sdk::prober::classify::ProbeError;
use model::{CauseKind, HumanDuration};

/// Seconds by which `Age` may exceed the lifetime. Caches round it, and several in a row add up their delays.
const TOLERANCE_SECONDS: u64 = 10;
/// The lifetime in seconds of a response that states none.
const DEFAULT_LIFETIME_SECONDS: u64 = 300;

/// Fails with a local error if the headers show that the response is stale.
pub(crate) fn check<'a>(headers: impl Iterator<Item = (&'a [u8], &'a [u8])> + Clone) -> Result<(), ProbeError> {
    let (mut age, mut is_marked) = (None, false);
    for (name, value) in headers.clone() {
        let is = |known: &str| name.eq_ignore_ascii_case(known.as_bytes());
        if is("age") {
            age = age.max(leading_number(value, 10).map(|(seconds, _)| seconds));
        } else if is("cf-cache-status") || is("x-cache-status") {
            // Cloudflare and nginx say so when the server behind them has failed.
            is_marked |= value.eq_ignore_ascii_case(b"stale");
        } else if is("warning") {
            // RFC 7234, section 5.5: the revalidation failed.
            is_marked |= value.starts_with(b"111 ");
        }
    }
    let subject = match age {
        Some(age) if is_marked || age > lifetime(headers).saturating_add(TOLERANCE_SECONDS) => {
            format!("a stale response that is {} old", HumanDuration::secs(age.min(u32::MAX.into())))
        }
        None if is_marked => "a stale response".to_owned(),
        _ => return Ok(()),
    };
    let detail =
        format!("a cache answered with {subject}; probe a URL that is not cached, or the origin with `connect_to`");
    Err(ProbeError::local(CauseKind::TooOld, detail))
}

/// Returns the age in seconds up to which a shared cache serves the response while its server is healthy.
fn lifetime<'a>(headers: impl Iterator<Item = (&'a [u8], &'a [u8])> + Clone) -> u64 {
    let values = |name: &'static str| {
        headers.clone().filter(move |(actual, _)| actual.eq_ignore_ascii_case(name.as_bytes())).map(|(_, value)| value)
    };
    let directive = |header: &'static str, name: &str| {
        values(header).flat_map(list_items).find_map(|item| {
            let (_, rest) =
                item.split_at_checked(name.len()).filter(|(key, _)| key.eq_ignore_ascii_case(name.as_bytes()))?;
            let digits = rest.strip_prefix(b"=\"").or(rest.strip_prefix(b"=")).unwrap_or(rest);
            Some(leading_number(digits, 10).map_or(0, |(seconds, _)| seconds))
        })
    };
    let time = |name: &'static str| DateTimeParser::new().parse_timestamp(values(name).next()?).ok();
    let expires = || Some(u64::try_from(time("expires")?.duration_since(time("date")?).as_secs()).unwrap_or(0));
    // The headers for CDNs (RFC 9213) take precedence.
    let stated = ["cdn-cache-control", "surrogate-control", "cache-control"].into_iter().find_map(|header| {
        let fresh =
            ["s-maxage", "max-age", "no-cache", "no-store"].into_iter().find_map(|name| directive(header, name))?;
        Some(fresh.saturating_add(directive(header, "stale-while-revalidate").unwrap_or(0)))
    });
    stated.or_else(expires).unwrap_or(DEFAULT_LIFETIME_SECONDS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::transport::parser::header_fields;

    #[test]
    fn response_is_stale_beyond_its_lifetime_or_if_marked() {
        let dated = "date: Tue, 15 Nov 1994 08:00:00 GMT\nexpires: Tue, 15 Nov 1994 08:01:00 GMT";
        for (headers, is_stale) in [
            ("cache-control: max-age=1", false),
            ("age: 600\ncache-control: max-age=1, stale-if-error=86400", true),
            ("age: 600\ncache-control: public, max-age=3600", false),
            ("age: 600\ncache-control: max-age=0, s-maxage=\"3600\"", false),
            ("age: 600\ncache-control: max-age=0\ncdn-cache-control: max-age=3600", false),
            ("age: 50\ncache-control: max-age=1, stale-while-revalidate=60", false),
            ("age: 90\ncache-control: max-age=1, stale-while-revalidate=60", true),
            ("age: 3\ncache-control: no-cache", false),
            ("age: 30\ncache-control: no-cache", true),
            ("age: 30", false),
            ("age: 600", true),
            ("age: 99999999999999999999999", true),
            (&format!("age: 60\n{dated}"), false),
            (&format!("age: 90\n{dated}"), true),
            ("X-Cache-Status: STALE", true),
            ("CF-Cache-Status: UPDATING", false),
            ("warning: 111 cache \"Revalidation Failed\"", true),
        ] {
            let result = check(header_fields(format!("{headers}\n").as_bytes()));
            assert_eq!(result.is_err_and(|error| error.ours), is_stale, "{headers}");
        }
    }
}
