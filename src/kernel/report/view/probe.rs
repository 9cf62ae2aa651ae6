//! Views of probes and vantages.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::model::{CauseKind, Facts, FailureDomain, Health, ProbeName, RegionName, VantageId, WallTime, ZoneName};

/// A vantage and a summary of its votes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct VantageView {
    pub name: VantageId,
    /// The vantage's failure domain.
    pub domain: FailureDomain,
    /// True if this is the local daemon.
    pub own: bool,
    /// The time of its last response; `None` if there was none in this incarnation of the daemon.
    pub heard: Option<WallTime>,
    /// True if it has been silent for so long that votes have expired.
    pub silent: bool,
    /// The number of fresh Up votes.
    pub up: usize,
    /// The number of fresh Down votes.
    pub down: usize,
    /// The number of fresh Unknown votes.
    pub unknown: usize,
}

/// One probe.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ProbeView {
    pub name: ProbeName,
    /// Its target's region.
    pub region: Option<RegionName>,
    /// Its target's zone.
    pub zone: Option<ZoneName>,
    /// True if the probe is an anchor.
    pub anchor: bool,
    /// The verdict as health: Inconclusive is Unknown.
    pub health: Health,
    /// True if the target is Up but degraded.
    #[serde(default)]
    pub degraded: bool,
    /// A one-line cause; empty if the target is Up and not degraded.
    pub why: String,
    /// The time since which the local vote has had this health.
    pub since: Option<WallTime>,
    /// The start time of the newest attempt.
    pub last_seen: Option<WallTime>,
    /// The latency of the newest successful attempt, in milliseconds.
    pub latency_ms: Option<f64>,
    /// State that the target reported.
    pub facts: Option<Box<Facts>>,
    /// True if the probe runs at the fast interval.
    pub fast: bool,
    /// For a flapping probe, the end of its suppression if it does not change again.
    pub flapping_until: Option<WallTime>,
}

#[doc(hidden)]
impl ProbeView {
    /// True if `why` has the code of this cause. The released fields have no other place for it.
    #[doc(hidden)]
    pub fn has_cause(&self, kind: CauseKind) -> bool {
        self.why.split(':').next() == Some(kind.as_str())
    }

    /// What precedes the cause of a health check that should fail.
    pub(crate) const EXPECTED: &str = "as expected of this standby: ";
    /// The figure of a process's probe: 1 if it runs, and 0 if not.
    pub const RUNNING: &str = crate::model::detection::facts::PROCESS_RUNNING;

    /// True for a primary that answers, and rejects writes.
    pub fn is_read_only_primary(&self) -> bool {
        let facts = self.facts.as_ref().filter(|_| self.health == Health::Up);
        facts.is_some_and(|facts| facts.role == Some(crate::model::Role::Primary) && facts.read_only == Some(true))
    }

    /// Returns its health, or `Up` if it is down as it should be.
    pub fn health_for_its_role(&self) -> Health {
        if self.health == Health::Down && self.why.starts_with(Self::EXPECTED) { Health::Up } else { self.health }
    }
}
