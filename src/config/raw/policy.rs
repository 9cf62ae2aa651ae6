//! `[quorum]` and `[policy]`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::default_one;
use kernel::model::{HumanDuration, OnSilentWitnesses};

/// How many vantages must agree that a target is down.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Quorum {
    /// Number of vantages that must agree, each in another failure domain (default 1: this daemon alone).
    #[serde(default = "default_one")]
    pub vantages: u32,
    /// What happens if votes are missing only because the vantages in the failed region do not answer. `approve`
    /// (default): an approval is requested, in every mode except `alert-only`, and nothing is done without it. `hold`:
    /// nothing is done.
    #[serde(default)]
    pub on_silent_witnesses: OnSilentWitnesses,
}

impl Default for Quorum {
    fn default() -> Self {
        Self { vantages: 1, on_silent_witnesses: OnSilentWitnesses::default() }
    }
}

/// Limits that apply to every scenario.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Policy {
    /// No scenario starts a run for this long after the start of the daemon. A failover by hand is still possible.
    pub startup_grace: Option<HumanDuration>,
    /// No scenario starts a run for this long after the last failover of the same service ended. A failover by hand is
    /// still possible.
    pub cool_down: Option<HumanDuration>,
    /// Maximum number of failovers within `failover_window`. Services that fail together count as one. A failover by
    /// hand is still possible.
    pub failover_limit: Option<u32>,
    /// Period for which `failover_limit` applies.
    pub failover_window: Option<HumanDuration>,
    /// Maximum number of services that fail over at the same time (default: no limit). A limit makes a large outage
    /// longer; `check` shows by how much.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failovers_at_once: Option<u32>,
    /// How long the daemon only observes after a clock jump or a stall of its main loop (tilt).
    pub tilt_for: Option<HumanDuration>,
    /// Safety factor for the expected duration of a plan, at least 1.0: `decide_by = deadline − budget × safety`.
    pub safety: Option<f64>,
    /// How to handle a probe that changes between up and down again and again.
    #[serde(default)]
    pub flap_damping: FlapDampingTable,
}

/// Route flap damping (RFC 2439) for probes. Each change between up and down adds a penalty of 1000, which decays over
/// time. While a probe is suppressed, its failure starts no failover.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FlapDampingTable {
    /// `false` turns flap damping off.
    pub enabled: Option<bool>,
    /// Time in which the penalty halves.
    pub half_life: Option<HumanDuration>,
    /// A probe is suppressed when its penalty exceeds this value.
    pub suppress: Option<u32>,
    /// A probe is no longer suppressed when its penalty falls below this value.
    pub reuse: Option<u32>,
    /// Maximum time that a probe stays suppressed after its last change.
    pub max_suppress: Option<HumanDuration>,
    /// A probe is no longer suppressed once it has been down for this long without interruption, since a real outage
    /// may begin with flapping.
    pub steady_for: Option<HumanDuration>,
}
