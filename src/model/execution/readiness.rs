//! Readiness: the results of checking a plan without executing it.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::step::Observed;
use crate::ids::{ActionKind, PlanHash, PlanName, RegionName, StepName};
use crate::time::{HumanDuration, WallTime};

/// The key in `Finding::measured` that marks a check which only the run can make.
const CHECKED_BY: &str = "checked_by";

/// The property that is checked of a resource that a plan touches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Aspect {
    /// The resource exists and can be inspected.
    Exists,
    /// The resource is what the plan expects: a replica of that primary, a standby, a record that can be changed.
    Matches,
    /// The resource responds, with a certificate that its clients accept.
    Serves,
    /// The daemon has the permissions that the plan requires.
    Permitted,
    /// The replication, backup or certificate is recent enough.
    Fresh,
    /// There is enough capacity for the plan.
    Capacity,
    /// The resource does not depend on the region that would be lost.
    Independent,
}

impl Aspect {
    /// Returns the name used in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Exists => "exists",
            Self::Matches => "matches",
            Self::Serves => "serves",
            Self::Permitted => "permitted",
            Self::Fresh => "fresh",
            Self::Capacity => "capacity",
            Self::Independent => "independent",
        }
    }
}

impl fmt::Display for Aspect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// The three-valued result of a check. A resource that could not be checked is never ready.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "verdict", rename_all = "snake_case")]
pub enum Readiness {
    /// The check passed.
    Ready,
    /// The check failed.
    NotReady {
        /// The problem, and its remedy if there is one.
        reason: String,
    },
    /// The check could not be made.
    Unknown {
        /// The reason that the check could not be made.
        reason: String,
    },
}

impl Readiness {
    /// Returns the name used in JSON and as the metric label.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::NotReady { .. } => "not_ready",
            Self::Unknown { .. } => "unknown",
        }
    }

    /// Returns the reason for not being ready; empty if ready.
    pub fn reason(&self) -> &str {
        match self {
            Self::Ready => "",
            Self::NotReady { reason } | Self::Unknown { reason } => reason,
        }
    }
}

/// The result of checking one aspect of one resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Finding {
    /// A one-line description of the resource, without secrets.
    pub subject: String,
    /// The aspect that was checked.
    pub aspect: Aspect,
    /// The result of the check.
    #[serde(flatten)]
    pub verdict: Readiness,
    /// Observed facts that should stay constant. They are compared with the last good evaluation.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub seen: BTreeMap<String, String>,
    /// Measurements that change constantly, such as ages and lags. They are never compared.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub measured: BTreeMap<String, String>,
}

impl Finding {
    /// Creates a finding without facts.
    pub fn new(subject: impl Into<String>, aspect: Aspect, verdict: Readiness) -> Self {
        Self { subject: subject.into(), aspect, verdict, seen: BTreeMap::new(), measured: BTreeMap::new() }
    }

    /// Creates a finding for a check that passed.
    pub fn ready(subject: impl Into<String>, aspect: Aspect) -> Self {
        Self::new(subject, aspect, Readiness::Ready)
    }

    /// Creates a finding for a check that failed.
    pub fn not_ready(subject: impl Into<String>, aspect: Aspect, reason: impl Into<String>) -> Self {
        Self::new(subject, aspect, Readiness::NotReady { reason: reason.into() })
    }

    /// Creates a finding for a check that could not be made.
    pub fn unknown(subject: impl Into<String>, aspect: Aspect, reason: impl Into<String>) -> Self {
        Self::new(subject, aspect, Readiness::Unknown { reason: reason.into() })
    }

    /// Creates a finding that is ready unless there is a `problem`.
    pub fn from_problem(subject: impl Into<String>, aspect: Aspect, problem: Option<String>) -> Self {
        let verdict = problem.map_or(Readiness::Ready, |reason| Readiness::NotReady { reason });
        Self::new(subject, aspect, verdict)
    }

    /// Adds a fact that should stay constant.
    #[must_use]
    pub fn with(mut self, key: &str, value: impl fmt::Display) -> Self {
        self.seen.insert(key.to_owned(), value.to_string());
        self
    }

    /// Adds a measurement that is expected to change.
    #[must_use]
    pub fn with_measurement(mut self, key: &str, value: impl fmt::Display) -> Self {
        self.measured.insert(key.to_owned(), value.to_string());
        self
    }

    /// Makes the verdict unknown because only the run can tell, and not because a check has failed.
    #[doc(hidden)]
    pub fn leave_to_run(&mut self, reason: String) {
        self.verdict = Readiness::Unknown { reason };
        self.measured.insert(CHECKED_BY.to_owned(), "the run".to_owned());
    }

    /// True if a check was possible in principle, and gave no answer.
    #[doc(hidden)]
    pub fn is_unchecked(&self) -> bool {
        matches!(self.verdict, Readiness::Unknown { .. }) && !self.measured.contains_key(CHECKED_BY)
    }

    /// Creates the default finding for the observation of an action.
    pub fn from_observed(subject: &str, observed: Observed) -> Self {
        let finding = |state: &str, evidence: String| {
            Self::ready(subject, Aspect::Exists).with("state", state).with_measurement("evidence", evidence)
        };
        match observed {
            Observed::Done { evidence } => finding("done", evidence),
            Observed::NotDone { evidence, .. } => finding("not done", evidence),
            Observed::InProgress { evidence } => finding("in progress", evidence),
            Observed::Unobservable => {
                let mut finding = Self::ready(subject, Aspect::Exists);
                finding.leave_to_run("this cannot be checked before the run".to_owned());
                finding
            }
            Observed::Unknown { reason } => Self::unknown(subject, Aspect::Exists, reason),
            Observed::Impossible { reason } | Observed::Unsuccessful { reason, .. } => {
                Self::not_ready(subject, Aspect::Exists, reason)
            }
        }
    }
}

/// A dependency of a step or of the daemon itself.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Dependency {
    /// The kind of dependency.
    pub kind: DependencyKind,
    /// The name of the host or service.
    pub name: String,
    /// The location of the dependency.
    pub place: DependencyLocation,
}

/// The way in which a dependency is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, strum::Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "lowercase")]
pub enum DependencyKind {
    /// It is the endpoint that is called.
    Endpoint,
    /// It supplies credentials.
    Credentials,
    /// It resolves the endpoint's name.
    #[strum(to_string = "DNS")]
    Dns,
    /// It stores state.
    State,
}

/// The location of a dependency.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DependencyLocation {
    /// In a region.
    Region(RegionName),
    /// On this host.
    Here,
    /// In several regions, so it survives the loss of any one.
    Anywhere,
    /// Not specified.
    Unsaid,
}

impl fmt::Display for DependencyLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Region(region) => f.pad(region.as_str()),
            Self::Here => f.pad("this host"),
            Self::Anywhere => f.pad("anywhere"),
            Self::Unsaid => f.pad("not said"),
        }
    }
}

/// The result of checking a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename = "Looked", rename_all = "snake_case")]
pub enum StepCheck {
    /// The step was checked, with these findings.
    Found(Vec<Finding>),
    /// The step depends on a parameter or on an earlier step's output, so it cannot be checked in advance.
    Later {
        /// The input that the step needs.
        why: String,
    },
    /// The engine performs the step itself: a wait, an approval or a group.
    Own,
    /// The step is skipped.
    LeftOut {
        /// The reason for skipping it.
        why: String,
    },
}

impl StepCheck {
    /// Returns the findings, if any.
    pub fn findings(&self) -> &[Finding] {
        match self {
            Self::Found(findings) => findings,
            Self::Later { .. } | Self::Own | Self::LeftOut { .. } => &[],
        }
    }
}

/// The readiness of one step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StepReadiness {
    /// The step's name.
    pub step: StepName,
    /// `family.verb`.
    pub kind: ActionKind,
    /// The result of the check.
    pub looked: StepCheck,
}

/// The readiness of a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlanReadiness {
    /// The plan's name.
    pub plan: PlanName,
    /// The hash of the plan that was checked.
    pub hash: PlanHash,
    /// The time of the check.
    pub at: WallTime,
    /// The duration of the check.
    pub took: HumanDuration,
    /// The overall result. Its reason is that of the first blocking finding.
    #[serde(flatten)]
    pub verdict: Readiness,
    /// The steps, in the plan's order.
    pub steps: Vec<StepReadiness>,
    /// Findings that belong to no single step: the standbys' lag and the probes of the targets.
    pub general: Vec<Finding>,
    /// The regions that would be lost when this plan is needed.
    #[serde(default)]
    pub lost: Vec<RegionName>,
    /// The dependency proof: each dependency of the plan, and whether it would be lost with those regions.
    pub proof: Vec<Finding>,
    /// The last time that the plan was ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_good: Option<WallTime>,
    /// The changes since then.
    #[serde(default)]
    pub drift: Vec<Drift>,
}

impl PlanReadiness {
    /// Returns every finding with its step.
    pub fn findings(&self) -> impl Iterator<Item = (Option<&StepName>, &Finding)> {
        let steps = self
            .steps
            .iter()
            .flat_map(|step| step.looked.findings().iter().map(move |finding| (Some(&step.step), finding)));
        steps.chain(self.general.iter().chain(&self.proof).map(|finding| (None, finding)))
    }

    /// Returns the number of steps that cannot be checked before the run.
    pub fn deferred_count(&self) -> usize {
        self.steps.iter().filter(|step| matches!(step.looked, StepCheck::Later { .. })).count()
    }
}

/// A fact that has changed since the plan was last ready.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct Drift {
    /// The affected step.
    pub step: Option<StepName>,
    /// The affected resource.
    pub subject: String,
    /// The name of the fact.
    pub fact: String,
    /// The previous value.
    pub was: Option<String>,
    /// The current value.
    pub is: Option<String>,
}
