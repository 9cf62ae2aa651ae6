//! What the status says about a scenario, as far as the check of its plan depends on it.

use kernel::report::view::{ScenarioView, StandbyState, StatusView};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Situation {
    /// A run is changing the targets.
    Moving,
    Outage,
    NoStandby,
    /// It has a target, and its service has this many standbys that are ready.
    Steady {
        standbys: usize,
    },
}

impl Situation {
    pub(super) fn is_steady(self) -> bool {
        matches!(self, Self::Steady { .. })
    }
}

pub(super) fn situation(status: &StatusView, scenario: &ScenarioView) -> Situation {
    let blocks = |name: &str| scenario.guards.iter().any(|guard| guard.name == name && !guard.passes);
    let placement = scenario.service.as_ref().and_then(|service| status.placement(service));
    let count = |state| placement.iter().flat_map(|own| &own.standbys).filter(|own| own.state == state).count();
    let standbys = count(StandbyState::Ready);
    // One standby protects the service while another is rebuilt, which can take hours.
    let is_beside_reprotect = standbys > 0 && count(StandbyState::Reprotecting) > 0;
    if blocks("run_active") && !is_beside_reprotect {
        Situation::Moving
    } else if scenario.incident.is_some() {
        Situation::Outage
    } else if blocks("standby") || (placement.is_some() && standbys == 0) {
        Situation::NoStandby
    } else {
        Situation::Steady { standbys }
    }
}
