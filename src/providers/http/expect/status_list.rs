//! Reads and writes a list of status codes that may contain ranges.

use std::ops::RangeInclusive;

use schemars::JsonSchema;
use serde::de::{self, Unexpected};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_untagged::UntaggedEnumVisitor;

/// Shorter runs of codes are written one by one, so that the hash of a plain list does not depend on its values.
const MIN_WRITTEN_RANGE: usize = 50;

/// A status code, or a range of them.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
pub(crate) enum StatusCodes {
    /// One code, such as `200`.
    One(u16),
    /// A range, such as `"200-399"` or `"2xx"`.
    Range(String),
}

struct ParsedRange(RangeInclusive<u16>);

impl<'de> Deserialize<'de> for ParsedRange {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        const EXPECTED: &str = "a status from 100 to 599, or a range such as \"200-399\" or \"2xx\"";
        let invalid = |value: Unexpected<'_>| de::Error::invalid_value(value, &EXPECTED);
        UntaggedEnumVisitor::new()
            .expecting(EXPECTED)
            .i64(|code| {
                u16::try_from(code).map(|code| Self(code..=code)).map_err(|_| invalid(Unexpected::Signed(code)))
            })
            .string(|text| parse_range(text).map(Self).ok_or_else(|| invalid(Unexpected::Str(text))))
            .deserialize(deserializer)
    }
}

fn parse_range(text: &str) -> Option<RangeInclusive<u16>> {
    let code = |text: &str| text.trim().parse().ok().filter(|code| (100..=599).contains(code));
    let range = match text.to_ascii_lowercase().strip_suffix("xx") {
        Some(class) => code(&format!("{class}00"))?..=code(&format!("{class}99"))?,
        None => {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            code(first)?..=code(last)?
        }
    };
    (!range.is_empty()).then_some(range)
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u16>, D::Error> {
    Ok(Vec::<ParsedRange>::deserialize(deserializer)?.into_iter().flat_map(|range| range.0).collect())
}

pub(crate) fn serialize<S: Serializer>(codes: &[u16], serializer: S) -> Result<S::Ok, S::Error> {
    let runs = codes.chunk_by(|previous, next| previous.checked_add(1) == Some(*next));
    let items: Vec<StatusCodes> = runs
        .flat_map(|run| match run {
            [first, .., last] if run.len() >= MIN_WRITTEN_RANGE => vec![StatusCodes::Range(format!("{first}-{last}"))],
            _ => run.iter().copied().map(StatusCodes::One).collect(),
        })
        .collect();
    items.serialize(serializer)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn ranges_are_expanded_and_written_back() {
        let codes = deserialize(json!([404, "2XX", "301-302", "500"])).unwrap();
        assert_eq!((codes.len(), codes[1], codes[100]), (104, 200, 299));
        assert_eq!(serialize(&codes, serde_json::value::Serializer).unwrap(), json!([404, "200-299", 301, 302, 500]));
        for invalid in [json!("6xx"), json!("299-200"), json!("200-"), json!("xx"), json!(-1), json!(true)] {
            assert!(deserialize(json!([invalid])).is_err(), "{invalid}");
        }
    }
}
