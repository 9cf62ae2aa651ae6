//! The number of instances, tasks or replicas that a step requests.

use std::fmt;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::de::{Error, IntoDeserializer};
use serde::{Deserialize, Deserializer, Serialize};
use serde_untagged::UntaggedEnumVisitor;

use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_at_least_one, validate_not_empty};

/// A number, as many as another region had, or as many as an autoscaler wants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum Count {
    /// So many.
    Fixed(u32),
    /// As many as another region had.
    Like(Box<Like>),
    /// A share of a number.
    Share(Share),
    /// As many as the autoscaler wants.
    Autoscaled(Autoscaled),
}

/// A share of a number, for a plan that has the share as a parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Share {
    /// The share. The result is rounded up.
    pub percent: u32,
    /// The number.
    pub of: u32,
}

/// Gives the autoscaler the minimum that it had before a step raised it. With `exact`, it gets its maximum back too, and
/// the target is scaled to that minimum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Autoscaled {
    /// Lower limit for that minimum. With `exact`, it is also the size of a target without an autoscaler.
    pub autoscaled_from: u32,
}

/// The most that another region had in the 24 hours before it was last seen running.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Like {
    /// The region. For Kubernetes: its context in the kubeconfig.
    pub like: String,
    /// Share of that capacity, rounded up (default 100).
    pub percent: Option<u32>,
    /// Name there, if it differs: the group, `cluster/service`, or `namespace/name`.
    pub name: Option<String>,
    /// Lower limit. It is also used if nothing was ever measured; without it, the step then fails.
    pub at_least: Option<u32>,
    /// For Kubernetes: path of that region's kubeconfig, if it differs. `like = ""` then means its current context.
    /// `""` is the default kubeconfig, or the pod's service account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kubeconfig: Option<PathBuf>,
    /// Whether the two regions take over from each other in turn (default: false). The other region is then also read
    /// when the step starts, and its size counts as this region's from then on, without `percent`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub both_ways: bool,
}

impl Like {
    /// Refers to the resource `name` in `region`.
    pub(crate) fn region(region: &str, name: &str) -> Self {
        Self { like: region.to_owned(), name: Some(name.to_owned()), ..Self::default() }
    }
}

impl Count {
    /// Returns the reference to another region's capacity, if the count is one.
    pub fn like(&self) -> Option<&Like> {
        match self {
            Self::Fixed(_) | Self::Share(_) | Self::Autoscaled(_) => None,
            Self::Like(like) => Some(like),
        }
    }

    /// Validates the count at `path`.
    pub fn validate(&self, path: &Path, report: &mut Report<'_>) {
        let Some(like) = self.like() else { return };
        if like.kubeconfig.is_none() {
            validate_not_empty(report, &path.key("like"), &like.like);
        }
        validate_at_least_one(report, &path.key("at_least"), like.at_least);
        if like.percent.is_some_and(|percent| !(1..=1000).contains(&percent)) {
            report.error("bad_share", &path.key("percent"), "this is from 1 to 1000", "write 100 for as many as there");
        }
    }
}

impl fmt::Display for Count {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fixed(count) => count.fmt(f),
            Self::Share(Share { percent, of }) => write!(f, "{percent}% of {of}"),
            Self::Autoscaled(_) => f.write_str("its owner's minimum of"),
            Self::Like(like) => {
                let source = if like.like.is_empty() { "the other cluster" } else { &like.like };
                write!(f, "{}% of {source}'s", like.percent.unwrap_or(100))
            }
        }
    }
}

// Not derived, because an untagged enum's error does not name the invalid key or value.
impl<'de> Deserialize<'de> for Count {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        UntaggedEnumVisitor::new()
            .expecting("u32")
            .i64(|count| u32::deserialize(count.into_deserializer()).map(Self::Fixed))
            .map(|table| Self::from_table(table.deserialize()?))
            .deserialize(deserializer)
    }
}

impl Count {
    fn from_table<E: Error>(table: CountTable) -> Result<Self, E> {
        let CountTable { like, percent, name, at_least, kubeconfig, both_ways, of, autoscaled_from } = table;
        let has_keys_of_like = name.is_some() || at_least.is_some() || kubeconfig.is_some() || both_ways;
        match (like, of, autoscaled_from) {
            (Some(like), None, None) => {
                Ok(Count::Like(Box::new(Like { like, percent, name, at_least, kubeconfig, both_ways })))
            }
            (None, Some(of), None) if !has_keys_of_like => {
                Ok(Count::Share(Share { of, percent: percent.ok_or_else(|| Error::missing_field("percent"))? }))
            }
            (None, None, Some(autoscaled_from)) if !has_keys_of_like && percent.is_none() => {
                Ok(Count::Autoscaled(Autoscaled { autoscaled_from }))
            }
            (None, None, None) => Err(Error::missing_field("like")),
            _ => Err(Error::custom("write `like` with its keys, `percent` with `of`, or `autoscaled_from` alone")),
        }
    }
}

/// The keys of all counts that are tables.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct CountTable {
    like: Option<String>,
    percent: Option<u32>,
    name: Option<String>,
    at_least: Option<u32>,
    kubeconfig: Option<PathBuf>,
    both_ways: bool,
    of: Option<u32>,
    autoscaled_from: Option<u32>,
}
