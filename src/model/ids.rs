//! Typed names and identifiers. A name of one kind cannot be passed as another.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

macro_rules! name {
    ($(#[$doc:meta])* $name:ident) => {
        name!($(#[$doc])* $name, str::cmp);
    };
    ($(#[$doc:meta])* $name:ident, $order:expr) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
        #[serde(transparent)]
        pub struct $name(Arc<str>);

        impl $name {
            /// Creates a name from a string.
            pub fn new(text: impl Into<Arc<str>>) -> Self {
                Self(text.into())
            }

            /// Returns the name as a string slice.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl Ord for $name {
            fn cmp(&self, other: &Self) -> Ordering {
                $order(&self.0, &other.0)
            }
        }

        impl PartialOrd for $name {
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:?}", &*self.0)
            }
        }

        impl From<&str> for $name {
            fn from(text: &str) -> Self {
                Self::new(text)
            }
        }

        impl From<String> for $name {
            fn from(text: String) -> Self {
                Self::new(text)
            }
        }
    };
}

name!(
    /// A probe, as named in `[probes.NAME]`.
    ProbeName
);
name!(
    /// A scenario, as named in `[scenarios.NAME]`.
    ScenarioName
);
name!(
    /// A plan, as named in `[plans.NAME]`.
    PlanName
);
name!(
    /// A step of a plan, as named in `[plans.PLAN.steps.NAME]`.
    StepName
);
name!(
    /// A notification receiver, as named in `[notify.NAME]`.
    RouteName
);
name!(
    /// A duty of a severity, as named in `[severities.SEVERITY] duties`.
    DutyName
);
name!(
    /// The target of a drill, as named in `[plans.PLAN.drills.TARGET]`.
    DrillTarget
);
name!(
    /// A role of a database in `[targets]`: `ledger.primary`.
    TargetRole
);
name!(
    /// A region, as named in `[regions.NAME]`, for example `us-east-1`.
    RegionName
);
name!(
    /// An availability zone: a part of a region that fails as a unit.
    ZoneName
);
name!(
    /// A service that has exactly one writable copy, for example one database. At most one
    /// replica of a service is promoted in an epoch (S1).
    ServiceName
);
name!(
    /// A location that runs probes: this daemon or a witness.
    VantageId
);
name!(
    /// A group of vantages that fail together. Votes count once per failure domain.
    FailureDomain
);
name!(
    /// The kind of an action, `family.verb`, for example `rds.promote_read_replica`.
    ActionKind
);
name!(
    /// An incident: `INC-YYYYMMDD-NNN`, the date in UTC and a number within the day.
    #[derive(Default)]
    IncidentId,
    cmp_by_day_and_number
);
name!(
    /// A regional event: `EVT-YYYYMMDD-NNN`, with the date and number of its first incident.
    #[derive(Default)]
    EventName,
    cmp_by_day_and_number
);
name!(
    /// An opaque value that identifies the services and plans of an approval request as they were shown.
    RequestVersion
);
name!(
    /// A run: `RUN-YYYYMMDD-NNN`, the date in UTC and a number within the day.
    RunId,
    cmp_by_day_and_number
);
name!(
    /// The SHA-256 of a plan's canonical JSON, in lower-case hexadecimal. Pins a run and binds an
    /// approval to exactly what was approved.
    PlanHash
);
name!(
    /// A hash of a probe's target and request, which distinguishes probes of the same name.
    TargetHash
);
name!(
    /// Identifies one incarnation of a process; chosen at random on each start.
    BootId
);
name!(
    /// A random single-use string.
    Nonce
);

/// Orders identifiers by day, then numerically, so that 1000 sorts after 999.
fn cmp_by_day_and_number(left: &str, right: &str) -> Ordering {
    if left.len() == right.len() {
        return left.cmp(right);
    }
    let number_start = |text: &'_ str| text.rfind('-').map_or(text.len(), |dash| dash + 1);
    let ((day, number), (other_day, other_number)) =
        (left.split_at(number_start(left)), right.split_at(number_start(right)));
    day.cmp(other_day).then(number.len().cmp(&other_number.len())).then(number.cmp(other_number))
}

impl EventName {
    /// Returns the name of the event that begins with this incident.
    pub fn of(first: &IncidentId) -> Self {
        Self::new(first.as_str().replacen("INC-", "EVT-", 1))
    }

    /// Returns `text` as a name if it has the form of one.
    pub fn parse(text: &str) -> Option<Self> {
        text.starts_with("EVT-").then(|| Self::new(text))
    }

    /// Returns the incident with which the event began.
    pub fn first_incident(&self) -> IncidentId {
        IncidentId::new(self.as_str().replacen("EVT-", "INC-", 1))
    }
}

/// One step of one run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StepRef {
    pub run: RunId,
    pub step: StepName,
}

impl PlanHash {
    /// Returns the first twelve characters, for display.
    pub fn short(&self) -> &str {
        let text = self.as_str();
        text.char_indices().nth(12).map_or(text, |(end, _)| &text[..end])
    }
}

/// The fencing token: granted once, durable and strictly increasing. 0 means that none has been granted.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
    derive_more::Display,
)]
#[serde(transparent)]
#[display("{_0}")]
pub struct Epoch(pub u64);

impl Epoch {
    /// Returns the next epoch.
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// A leadership term: the store revision at which a member acquired the lease. Strictly increasing within one store.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
    derive_more::Display,
)]
#[serde(transparent)]
#[display("{_0}")]
pub struct Term(pub u64);

/// Identifies one call of an action phase. Unique within one incarnation of the daemon. An outcome for an unknown call
/// is late and is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct CallId(pub u64);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_hash_counts_characters() {
        assert_eq!(PlanHash::from("aéééééééééééé").short(), "aééééééééééé");
    }

    #[test]
    fn run_ids_sort_numerically_past_999() {
        let mut runs = ["RUN-20260731-001", "RUN-20260730-1000", "RUN-20260730-999", "RUN-20260730-002"];
        runs.sort_by_key(|run| RunId::from(*run));
        assert_eq!(runs, ["RUN-20260730-002", "RUN-20260730-999", "RUN-20260730-1000", "RUN-20260731-001"]);
    }
}
