//! Describes one side of a part as named values, and compares it with the other side.
//!
//! A list of what to check is never complete. So a description has everything but what differs by nature, such as
//! addresses and paths. Each kind of part lists the differences that are harmless, and those that do [`Harm`]. Any
//! other one leaves the likeness of the sides not proved.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Deserialize;

use super::{AFFECTS, COMPARED, DIFFERENCE, HARMLESS, IN_ROLLOUT, NOT_COMPARED, NOT_PROVED, acceptable_finding};
use crate::sdk::failure::{Failure, one_line};
use model::{Aspect, Finding};

/// The differences of one pair that get a finding each. The others share one.
const MAX_FINDINGS: usize = 100;
/// A setting whose name has one of these may hold a secret.
const SECRET_WORDS: [&str; 9] = ["pass", "auth", "secret", "token", "_key", "-key", "cred", "command", "init_"];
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
    #[serde(default)]
    category: String,
    /// The value on a side that does not list the property. Without one, it cannot be judged there.
    #[serde(skip)]
    if_unlisted: Option<&'static str>,
}

impl Property {
    pub(crate) fn new(name: impl Into<String>, value: impl Into<String>) -> Self {
        Self { name: name.into(), value: value.into(), is_secret: false, category: String::new(), if_unlisted: None }
    }

    /// Creates a setting of unknown meaning. Only a number or a switch is known to be no secret, unless its name says so.
    pub(crate) fn setting(name: &str, value: &str) -> Self {
        let own = Self::builtin(name, value);
        Self { is_secret: own.is_secret || !(is_switch(value) || value.parse::<f64>().is_ok()), ..own }
    }

    /// Creates a setting that the server's maker has named, so that its name shows whether it is a secret.
    pub(crate) fn builtin(name: &str, value: &str) -> Self {
        let names_secret = SECRET_WORDS.iter().any(|word| name.contains(word));
        Self { is_secret: names_secret && !is_switch(value), ..Self::new(name, value) }
    }

    /// Creates the property that a side has a thing, such as a module or a login.
    pub(crate) fn present(name: String) -> Self {
        Self::new(name, PRESENT).or_missing()
    }

    /// Makes it a difference that the other side does not list the property.
    pub(crate) fn or_missing(self) -> Self {
        self.if_unlisted(MISSING)
    }

    pub(crate) fn if_unlisted(self, value: &'static str) -> Self {
        Self { if_unlisted: Some(value), ..self }
    }
}

fn is_switch(value: &str) -> bool {
    ["on", "off", "yes", "no", ""].iter().any(|word| value.eq_ignore_ascii_case(word))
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
    /// The server's own category of a setting, if it has such a thing.
    pub(crate) category: &'a str,
    is_secret: bool,
}

impl Difference<'_> {
    /// True if the standby lacks a thing whose name begins with `kind`.
    pub(crate) fn is_missing(&self, kind: &str) -> bool {
        self.name.starts_with(kind) && self.standby == MISSING
    }

    /// True if the standby has a thing that the primary lacks.
    pub(crate) fn is_extra(&self) -> bool {
        self.primary == MISSING
    }

    /// True for a limit that is higher on the standby.
    pub(crate) fn is_higher(&self) -> bool {
        matches!((self.primary.parse::<f64>(), self.standby.parse::<f64>()), (Ok(own), Ok(other)) if own <= other)
    }

    /// True if the name matches one of the `patterns`, which may begin or end with `*`.
    pub(crate) fn is_any_of(&self, patterns: &[&str]) -> bool {
        patterns.iter().any(|pattern| match (pattern.strip_prefix('*'), pattern.strip_suffix('*')) {
            (Some(_), Some(_)) => self.name.contains(pattern.trim_matches('*')),
            (Some(end), None) => self.name.ends_with(end),
            (None, Some(start)) => self.name.starts_with(start),
            (None, None) => self.name == *pattern,
        })
    }
}

impl fmt::Display for Difference<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, primary, standby, is_secret, .. } = self;
        match (*primary, *standby) {
            _ if !is_secret => write!(f, "{name} is {primary}, and {standby} there"),
            (_, MISSING) => write!(f, "{name} is set, and {MISSING} there"),
            (MISSING, _) => write!(f, "{name} is set only there"),
            _ => write!(f, "{name} has another value there"),
        }
    }
}

/// A kind of difference after which clients would fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Harm {
    /// The name under which `readiness.accepts` accepts all differences of this kind. It is no longer offered.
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

/// What a difference would do to the clients after a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Impact {
    /// Clients would fail.
    Harm(Harm),
    /// Nothing shows that they would fail, or that they would not.
    Unknown,
    /// It cannot change an answer.
    Harmless,
}

/// A difference that is not known to be harmless.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Objection {
    /// What differs, such as `search_path` or `login invoicer`.
    pub(crate) name: String,
    /// `None` if it is not known whether a client would fail.
    pub(crate) harm: Option<Harm>,
    pub(crate) text: String,
}

impl fmt::Display for Objection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.harm {
            Some(harm) => write!(f, "{}: {}", harm.effect, one_line(&self.text)),
            None => f.write_str(&one_line(&self.text)),
        }
    }
}

/// The comparison of the two sides of a part.
pub(crate) struct Comparison<'a> {
    pub(crate) subject: &'a str,
    pub(crate) aspect: Aspect,
    pub(crate) impact_of: fn(&Difference<'_>) -> Impact,
}

impl Comparison<'_> {
    /// Returns a finding for each difference that is not harmless, and one that shows the others and what was not read.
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
        let (mut objections, mut harmless) = (Vec::new(), Vec::new());
        for difference in differences(&primary, &standby) {
            let (name, text) = (difference.name.to_owned(), difference.to_string());
            match (self.impact_of)(&difference) {
                Impact::Harm(harm) => objections.push(Objection { name, harm: Some(harm), text }),
                Impact::Unknown => objections.push(Objection { name, harm: None, text }),
                Impact::Harmless => harmless.push(one_line(&text)),
            }
        }
        let mut findings = self.objection_findings(objections);
        if primary.is_in_rollout || standby.is_in_rollout {
            findings = findings.into_iter().map(|own| own.with_measurement(IN_ROLLOUT, "under way")).collect();
        }
        if !harmless.is_empty() {
            summary = summary.with_measurement(HARMLESS, harmless.join("; "));
        }
        if let Some(unread) = primary.unread.first().or(standby.unread.first()) {
            summary = summary.with_measurement(NOT_COMPARED, one_line(unread));
        }
        findings.push(summary.with_measurement(COMPARED, format!("{} values", primary.properties.len())));
        findings
    }

    /// Returns the findings of a check that does not compare named values, or one that says that `what` is unread.
    pub(crate) fn findings_of(&self, what: &str, objections: Result<Vec<Objection>, Failure>) -> Vec<Finding> {
        match objections {
            Ok(objections) => self.objection_findings(objections),
            Err(failure) => vec![
                Finding::ready(format!("{} (clients)", self.subject), self.aspect)
                    .with_measurement(NOT_COMPARED, one_line(&format!("{what} cannot be read: {failure}"))),
            ],
        }
    }

    fn objection_findings(&self, mut objections: Vec<Objection>) -> Vec<Finding> {
        objections.sort_by_key(|objection| objection.harm.is_none());
        let mut names = BTreeSet::new();
        objections.retain(|objection| names.insert(objection.name.clone()));
        if objections.len() > MAX_FINDINGS {
            let rest = objections.split_off(MAX_FINDINGS);
            let text = format!("{} more things differ, such as: {}", rest.len(), rest[0].text);
            objections.push(Objection { name: "all further differences".into(), harm: rest[0].harm, text });
        }
        let finding = |objection: Objection| {
            let name = one_line(&objection.name);
            let finding = match objection.harm {
                Some(Harm { name: kind, .. }) => {
                    acceptable_finding(format!("{} ({kind})", self.subject), self.aspect, kind, objection.to_string())
                        .with(AFFECTS, "the clients")
                }
                None => Finding::ready(format!("{} ({name})", self.subject), self.aspect)
                    .with_measurement(NOT_PROVED, &objection),
            };
            finding.with_measurement(DIFFERENCE, name).with_measurement(COMPARED, "1 value")
        };
        objections.into_iter().map(finding).collect()
    }
}

/// Returns a sentence for each harm, for a person who is setting the pair up. Readiness names what is unread.
pub(crate) fn harms(
    impact_of: fn(&Difference<'_>) -> Impact,
    (primary, standby): (Result<Description, Failure>, Result<Description, Failure>),
) -> Vec<String> {
    let findings = Comparison { subject: "", aspect: Aspect::Matches, impact_of }.findings(primary, standby);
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
        let category = own.or(other)?.category.as_str();
        Some(Difference { name, primary: value(primary, own)?, standby: value(standby, other)?, category, is_secret })
    };
    names.into_iter().filter_map(difference).filter(|own| own.primary != own.standby).collect()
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
        impact_of: |difference| match difference.name {
            _ if difference.is_missing("module ") => Impact::Harm(Harm::EXTENSIONS),
            "size" => Impact::Harmless,
            _ => Impact::Unknown,
        },
    };

    fn side(settings: &[(&str, &str)]) -> Description {
        settings.iter().map(|(name, value)| Property::setting(name, value)).collect::<Vec<_>>().into()
    }

    #[test]
    fn secrets_are_compared_and_not_shown() {
        let primary = side(&[("same", "1"), ("size", "2"), ("command", "canary"), ("requirepass", "12"), ("new", "1")]);
        let standby = side(&[("same", "1"), ("size", "3"), ("command", "other"), ("requirepass", "34")]);
        let findings = COMPARISON.findings(Ok(primary), Ok(standby));
        assert_eq!(findings[0].measured[NOT_PROVED], "command has another value there");
        assert_eq!(findings[1].measured[NOT_PROVED], "requirepass has another value there");
        assert_eq!(findings[2].measured[HARMLESS], "size is 2, and 3 there");
        assert!(!findings[2].measured.contains_key(NOT_PROVED));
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
