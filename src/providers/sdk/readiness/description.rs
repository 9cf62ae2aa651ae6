//! Describes one side of a part as named values, and compares it with the other side.

use std::collections::BTreeMap;
use std::fmt;

use serde::Deserialize;

/// The differences that one sentence lists.
const MAX_LISTED: usize = 10;

/// One property of a side.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Property {
    pub(crate) name: String,
    pub(crate) value: String,
    /// True if the value may hold a secret. It is compared, and never shown.
    pub(crate) is_secret: bool,
}

/// A property that has another value on the standby.
pub(crate) struct Difference<'a> {
    pub(crate) primary: &'a Property,
    pub(crate) standby: &'a Property,
}

/// Returns the differences, by name. What only one side describes cannot be judged.
pub(crate) fn compare<'a>(primary: &'a [Property], standby: &'a [Property]) -> Vec<Difference<'a>> {
    let by_name = |side: &'a [Property]| side.iter().map(|own| (own.name.as_str(), own)).collect::<BTreeMap<_, _>>();
    let others = by_name(standby);
    let pairs = by_name(primary).into_iter().filter_map(|(name, primary)| Some((primary, *others.get(name)?)));
    pairs
        .filter(|(own, other)| own.value != other.value)
        .map(|(primary, standby)| Difference { primary, standby })
        .collect()
}

/// Lists the first differences. Returns `None` if there are none.
pub(crate) fn list<'a>(differences: impl IntoIterator<Item = &'a Difference<'a>>) -> Option<String> {
    let mut texts: Vec<String> = differences.into_iter().map(Difference::to_string).collect();
    if texts.len() > MAX_LISTED {
        let more = texts.split_off(MAX_LISTED).len();
        texts.push(format!("and {more} more"));
    }
    (!texts.is_empty()).then(|| texts.join("; "))
}

impl fmt::Display for Difference<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { primary, standby } = self;
        if primary.is_secret || standby.is_secret {
            return write!(f, "{} has another value there", primary.name);
        }
        write!(f, "{} is {}, and {} there", primary.name, primary.value, standby.value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_compared_and_not_shown() {
        let side = |values: [&str; 3]| {
            let named = [("same", false), ("size", false), ("token", true)].into_iter().zip(values);
            let property = |((name, is_secret), value): ((&str, bool), &str)| Property {
                name: name.into(),
                value: value.into(),
                is_secret,
            };
            named.map(property).collect::<Vec<_>>()
        };
        let (primary, standby) = (side(["1", "2", "canary"]), side(["1", "3", "other"]));
        assert_eq!(
            list(&compare(&primary, &standby)).unwrap(),
            "size is 2, and 3 there; token has another value there"
        );
        assert_eq!(list(&compare(&primary, &standby[..1])), None);
    }
}
