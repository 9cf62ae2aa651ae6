//! Describes one side of a part as named values, and compares it with the other side.
//!
//! A list of what to check is never complete. So a description has everything but what differs by nature, such as
//! addresses and paths. Each kind of part names the few differences that do [`Harm`], and all others are only shown.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Deserialize;

use super::{AFFECTS, COMPARED, IN_ROLLOUT, NOT_COMPARED, acceptable_finding};
use crate::sdk::failure::{Failure, one_line};
use model::{Aspect, Finding};

/// The differences that one sentence lists.
const MAX_LISTED: usize = 10;
/// The values of a thing that a side has or lacks.
const PRESENT: &str = "present";
const MISSING: &str = "missing";

/// One property of a side.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Property {
    pub(crate) name: String,
    pub(crate) value: String,
    /// True if the value may hold a secret. It is compared, and never shown.
    pub(crate) is_secret: bool,
    /// The value on a side that does not list the property. Without one, it cannot be judged there.
    #[serde(skip)]
    if_unlisted: Option<&'static str>,
}

impl Property {
    pub(crate) fn new(name: impl Into<String>, value: impl Into<String>) -> Self {
        Self { name: name.into(), value: value.into(), is_secret: false, if_unlisted: None }
    }

    /// Creates a setting of unknown meaning. Only a number or a switch is known to be no secret, unless its name says so.
    pub(crate) fn setting(name: &str, value: &str) -> Self {
        let is_switch = ["on", "off", "yes", "no", ""].iter().any(|word| value.eq_ignore_ascii_case(word));
        let is_plain = is_switch || value.parse::<f64>().is_ok();
        let names_secret = ["pass", "auth", "secret", "token", "_key"].iter().any(|word| name.contains(word));
        Self { is_secret: !is_plain || (names_secret && !is_switch), ..Self::new(name, value) }
    }

    /// Creates the property that a side has a thing, such as a module or a login.
    pub(crate) fn present(name: String) -> Self {
        Self::new(name, PRESENT).if_unlisted(MISSING)
    }

    pub(crate) fn if_unlisted(self, value: &'static str) -> Self {
        Self { if_unlisted: Some(value), ..self }
    }
}

/// What one side of a part is like.
#[derive(Clone, Debug, Default)]
pub(crate) struct Description {
    pub(crate) properties: Vec<Property>,
    /// What could not be read, each with the reason.
    unread: Vec<String>,
    /// True if the side is being changed, as by a deploy.
    pub(crate) is_in_rollout: bool,
}

impl From<Vec<Property>> for Description {
    fn from(properties: Vec<Property>) -> Self {
        Self { properties, ..Self::default() }
    }
}

impl Description {
    /// Adds some properties, or notes that `what` could not be read.
    pub(crate) fn add(&mut self, what: &str, read: Result<Vec<Property>, Failure>) {
        match read {
            Ok(properties) => self.properties.extend(properties),
            Err(failure) => self.unread.push(format!("{what} cannot be read: {failure}")),
        }
    }

    fn by_name(&self) -> BTreeMap<&str, &Property> {
        self.properties.iter().map(|own| (own.name.as_str(), own)).collect()
    }
}

/// A property that has another value on the standby.
pub(crate) struct Difference<'a> {
    pub(crate) name: &'a str,
    pub(crate) primary: &'a str,
    pub(crate) standby: &'a str,
    is_secret: bool,
}

impl Difference<'_> {
    /// True if the standby lacks a thing whose name begins with `kind`.
    pub(crate) fn is_missing(&self, kind: &str) -> bool {
        self.name.starts_with(kind) && self.standby == MISSING
    }
}

impl fmt::Display for Difference<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, primary, standby, is_secret } = self;
        if *is_secret {
            return write!(f, "{name} has another value there");
        }
        write!(f, "{name} is {primary}, and {standby} there")
    }
}

/// A kind of difference after which clients would fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Harm {
    /// The name under which `readiness.accepts` accepts it.
    pub(crate) name: &'static str,
    /// What a move would cause.
    pub(crate) effect: &'static str,
}

impl Harm {
    pub(crate) const TIME_ZONE: Self =
        Self { name: "time_zone", effect: "the standby would read and show times differently" };
    pub(crate) const COLLATION: Self =
        Self { name: "collation", effect: "the standby may sort and compare text differently" };
    pub(crate) const LOGINS: Self = Self { name: "logins", effect: "the standby would refuse a login" };
    pub(crate) const EXTENSIONS: Self = Self { name: "extensions", effect: "the standby lacks what the primary uses" };
    pub(crate) const RELEASE: Self = Self { name: "release", effect: "a move would start another release" };
}

/// The comparison of the two sides of a part.
pub(crate) struct Comparison<'a> {
    pub(crate) subject: &'a str,
    pub(crate) aspect: Aspect,
    pub(crate) harm_of: fn(&Difference<'_>) -> Option<Harm>,
}

impl Comparison<'_> {
    /// Returns a finding for each kind of harm, and one that shows the other differences and what was not read.
    pub(crate) fn findings(
        &self,
        primary: Result<Description, Failure>,
        standby: Result<Description, Failure>,
    ) -> Vec<Finding> {
        let mut summary = Finding::ready(format!("{} (differences)", self.subject), self.aspect);
        let (primary, standby) = match (primary, standby) {
            (Ok(primary), Ok(standby)) => (primary, standby),
            (Err(failure), _) | (_, Err(failure)) => return vec![summary.with_measurement(NOT_COMPARED, failure)],
        };
        let mut by_harm: BTreeMap<Option<Harm>, Vec<String>> = BTreeMap::new();
        for difference in differences(&primary, &standby) {
            by_harm.entry((self.harm_of)(&difference)).or_default().push(difference.to_string());
        }
        let count = format!("{} values", primary.properties.len());
        let mut findings = Vec::new();
        for (harm, texts) in by_harm {
            let Some(Harm { name, effect }) = harm else {
                summary = summary.with_measurement("on the primary", list(texts));
                continue;
            };
            let (subject, problem) = (format!("{} ({name})", self.subject), format!("{effect}: {}", list(texts)));
            let mut finding = acceptable_finding(subject, self.aspect, name, problem).with(AFFECTS, "the clients");
            if primary.is_in_rollout || standby.is_in_rollout {
                finding = finding.with_measurement(IN_ROLLOUT, "under way");
            }
            findings.push(finding.with_measurement(COMPARED, &count));
        }
        if let Some(unread) = primary.unread.first().or(standby.unread.first()) {
            summary = summary.with_measurement(NOT_COMPARED, one_line(unread));
        }
        findings.push(summary.with_measurement(COMPARED, count));
        findings
    }
}

/// Returns a sentence for each kind of harm, for a person who is setting the pair up. Readiness names what is unread.
pub(crate) fn harms(
    harm_of: fn(&Difference<'_>) -> Option<Harm>,
    (primary, standby): (Result<Description, Failure>, Result<Description, Failure>),
) -> Vec<String> {
    let findings = Comparison { subject: "", aspect: Aspect::Matches, harm_of }.findings(primary, standby);
    let harmful = findings.iter().filter(|finding| finding.seen.contains_key(AFFECTS));
    harmful.map(|finding| finding.verdict.reason().to_owned()).collect()
}

/// Returns the differences, by name.
pub(crate) fn differences<'a>(primary: &'a Description, standby: &'a Description) -> Vec<Difference<'a>> {
    let (own, other) = (primary.by_name(), standby.by_name());
    let names: BTreeSet<&str> = own.keys().chain(other.keys()).copied().collect();
    let difference = |name: &'a str| {
        let (own, other) = (own.get(name).copied(), other.get(name).copied());
        let if_unlisted = own.or(other)?.if_unlisted;
        let value = |side: &Description, property: Option<&'a Property>| match property {
            Some(property) => Some(property.value.as_str()),
            // A side does not lack what it could not list.
            None => if_unlisted.filter(|_| side.unread.is_empty()),
        };
        let is_secret = own.into_iter().chain(other).any(|property| property.is_secret);
        Some(Difference { name, primary: value(primary, own)?, standby: value(standby, other)?, is_secret })
    };
    names.into_iter().filter_map(difference).filter(|own| own.primary != own.standby).collect()
}

fn list(mut texts: Vec<String>) -> String {
    if texts.len() > MAX_LISTED {
        let more = texts.split_off(MAX_LISTED).len();
        texts.push(format!("and {more} more"));
    }
    one_line(&texts.join("; "))
}

/// Describes the image of a container. Each region may have a registry of its own, so its host is left out.
pub(crate) fn container_image(container: &str, image: &str) -> Property {
    let is_registry = |host: &str| host.contains(['.', ':']) || host == "localhost";
    let name = image.split_once('/').filter(|(host, _)| is_registry(host)).map_or(image, |(_, name)| name);
    Property::new(format!("the image of {container}"), name)
}

#[cfg(test)]
mod tests {
    use super::*;

    const COMPARISON: Comparison<'static> = Comparison {
        subject: "db",
        aspect: Aspect::Matches,
        harm_of: |difference| difference.is_missing("module ").then_some(Harm::EXTENSIONS),
    };

    fn side(settings: &[(&str, &str)]) -> Description {
        settings.iter().map(|(name, value)| Property::setting(name, value)).collect::<Vec<_>>().into()
    }

    #[test]
    fn secrets_are_compared_and_not_shown() {
        let primary = side(&[("same", "1"), ("size", "2"), ("command", "canary"), ("requirepass", "12"), ("new", "1")]);
        let standby = side(&[("same", "1"), ("size", "3"), ("command", "other"), ("requirepass", "34")]);
        let findings = COMPARISON.findings(Ok(primary), Ok(standby));
        assert_eq!(
            findings[0].measured["on the primary"],
            "command has another value there; requirepass has another value there; size is 2, and 3 there"
        );
    }

    #[test]
    fn standby_lacks_only_what_it_could_have_listed() {
        let primary = || Ok(Description::from(vec![Property::present("module search".into())]));
        let findings = COMPARISON.findings(primary(), Ok(side(&[])));
        assert!(findings[0].verdict.reason().ends_with("module search is present, and missing there"), "{findings:?}");

        let mut standby = side(&[]);
        standby.add("its modules", Err(Failure::refused("no permission")));
        let findings = COMPARISON.findings(primary(), Ok(standby));
        assert_eq!(findings.len(), 1);
        assert_eq!(findings[0].measured[NOT_COMPARED], "its modules cannot be read: no permission");
    }

    #[test]
    fn registry_of_a_region_is_no_part_of_an_image() {
        for (image, name) in [("1.ecr.eu-west-1.example/team/shop:9", "team/shop:9"), ("team/shop:9", "team/shop:9")] {
            assert_eq!(container_image("app", image).value, name);
        }
    }
}
