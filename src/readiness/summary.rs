//! The parts of the daemon's status that the check of every plan needs, collected once for all of them.

use std::collections::HashSet;

use super::inputs::ReadinessConfig;
use kernel::model::{Aspect, CauseKind, Finding, RegionName, ScenarioName};
use kernel::report::view::StatusView;

#[derive(Debug, Default)]
pub(crate) struct StatusSummary {
    /// The scenarios that have failed their service over.
    pub(super) moved: HashSet<ScenarioName>,
    /// The certificates outside the primary regions that expire soon.
    pub(super) expiring: Vec<Finding>,
}

impl StatusSummary {
    pub(crate) fn new(config: &ReadinessConfig, status: &StatusView) -> Self {
        let is_outside_primary =
            |region: Option<&RegionName>| region.is_none_or(|region| !config.primaries.contains(region));
        let degraded = status.probes.iter().filter(|view| view.degraded && is_outside_primary(view.region.as_ref()));
        let expiring = degraded.filter(|view| view.has_cause(CauseKind::CertificateExpiring));
        Self {
            moved: status.moved.iter().map(|moved| moved.scenario.clone()).collect(),
            expiring: expiring
                .map(|view| Finding::not_ready(format!("probe {}", view.name), Aspect::Fresh, view.why.clone()))
                .collect(),
        }
    }
}
