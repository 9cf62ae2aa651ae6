//! Derives each service's protection from the guards of its scenarios, and from the assumed loss of its region.

use std::collections::BTreeMap;

use super::budgets::ObservedBudgets;
use super::placements::current_conflict;
use crate::decide::context::Inputs;
use crate::decide::guards::guard::{Guard, GuardContext};
use crate::decide::guards::target::lacks_only_application;
use crate::decide::maintenance::blocking_window;
use crate::decide::placement::observe::evidence::{evidence, replication_error};
use crate::decide::placement::observe::shared_servers::stored_sharers;
use crate::decide::placement::observe::standby::{standby_fact, standby_state};
use crate::decide::regions::stored::{Direction, active_directions, open_incident};
use crate::engine::hanging_commits::hang_cause;
use crate::engine::views::region_loss::RegionLoss;
use crate::journal::state::run::RunLedger;
use crate::model::response::guard_name::GuardName;
use crate::model::sabotage::{Sabotage, is_broken};
use crate::model::{Health, Hold, Mode, Now, PolicyDecision, ProbeName, Role, ScenarioSettings, ServiceName, Truth};
use crate::plan::application::application_probes;
use crate::plan::layout::Layout;
use crate::plan::{home_region, target_region};
use crate::report::protection::{BrokenClaims, Protection, Reason, Unprotected};
use crate::report::view::{ScenarioView, StandbyState, VantageView};
use crate::wording::views::ProtectionGap;

/// A scenario's view, and the guards that block it.
pub(crate) struct Evaluated {
    pub(crate) view: ScenarioView,
    pub(crate) blocking: Vec<Guard>,
}

/// Returns what a guard of the decision means for protection, or `None` if the loss of the region would clear it, or if
/// the state behind it is reported with more detail.
fn meaning(guard: GuardName, hold: &Hold) -> Option<Reason> {
    match hold {
        Hold::StateInDoubt { .. } if guard == GuardName::Placement => Some(Reason::RoleConflict),
        Hold::StateInDoubt { .. } => Some(Reason::StateInDoubt),
        Hold::Paused { .. } => Some(Reason::Paused),
        Hold::StartupGrace { .. } | Hold::Tilt { .. } => Some(Reason::WarmingUp),
        Hold::StandbyUnhealthy { .. } => (!is_broken(Sabotage::DeadBackupProtects)).then_some(Reason::BackupDown),
        Hold::Vetoed { .. } | Hold::Denied { .. } => Some(Reason::Vetoed),
        Hold::LagUnknown { .. } | Hold::LagAboveRpo { .. } | Hold::OtherCluster { .. } => Some(Reason::DataLoss),
        Hold::FailoverLimit { .. } => Some(Reason::LimitReached),
        Hold::CoolDown { .. } => Some(Reason::CoolDown),
        // These weigh the evidence of an outage, or make the failover wait for its turn.
        Hold::Quiet { .. }
        | Hold::Inconclusive { .. }
        | Hold::NoQuorum { .. }
        | Hold::Confirming { .. }
        | Hold::LooksInVain { .. }
        | Hold::Flapping { .. }
        | Hold::ReplicaStreams { .. }
        | Hold::LowerLayersFirst { .. }
        | Hold::ExplainedBy { .. }
        | Hold::Correlating { .. }
        | Hold::TooManyAtOnce { .. } => None,
        Hold::NoPlan
        | Hold::Maintenance { .. }
        | Hold::RunActive { .. }
        | Hold::AlreadyRun { .. }
        | Hold::NoAnswer
        | Hold::AfterService { .. }
        | Hold::ServiceStuck { .. } => None,
    }
}

/// Returns the protection of each service, which is the worst of its broken claims, and those claims.
pub(crate) fn service_protection(
    inputs: Inputs<'_>,
    now: Now,
    views: &[Evaluated],
    layout: &Layout,
    vantages: &[VantageView],
    budgets: &ObservedBudgets,
) -> (Vec<Protection>, Vec<BrokenClaims>) {
    let mut loss = RegionLoss::new(inputs, now, layout, vantages);
    let mut services: BTreeMap<&ServiceName, Vec<(&ScenarioSettings, &Evaluated)>> = BTreeMap::new();
    for evaluated in views {
        let Some(scenario) = inputs.decider.scenario(&evaluated.view.name) else { continue };
        services.entry(&scenario.service).or_default().push((scenario, evaluated));
    }
    let protection = |(service, mut scenarios): (&ServiceName, Vec<(&ScenarioSettings, &Evaluated)>)| {
        scenarios.retain(|(scenario, _)| scenario.plan.is_some());
        // An alert-only scenario does not reduce the protection of those that act.
        let acts = scenarios.iter().any(|(_, evaluated)| evaluated.view.mode != Mode::AlertOnly);
        if acts {
            scenarios.retain(|(_, evaluated)| evaluated.view.mode != Mode::AlertOnly);
        }
        let mut broken = BrokenClaims::default();
        if scenarios.is_empty() {
            broken.mark(Reason::NoPlan, || ProtectionGap::NoPlan.to_string());
        } else if !acts {
            broken.mark(Reason::AlertOnly, || ProtectionGap::AlertOnly.to_string());
        }
        // A service with several regions needs only one of them as a target.
        let mut targets = Vec::new();
        for (scenario, evaluated) in scenarios {
            loss.check_survivors(scenario, &evaluated.view, &mut broken);
            let mut own = BrokenClaims::default();
            let index = inputs.decider.scenario_index(&scenario.name);
            let direction = index.and_then(|index| Direction::at(inputs.settings, index));
            match direction {
                Some(direction) => check_target(inputs, now, direction, evaluated, &mut loss, &mut own),
                None => weaken(inputs, now, &mut own, scenario, evaluated),
            }
            if let Some(detail) = budgets.too_slow.get(&scenario.name).filter(|_| own.worst().is_none()) {
                own.mark(Reason::PlanNotReady, || detail.clone());
            }
            if direction.is_some() {
                targets.push(own);
            } else {
                broken.merge(own);
            }
        }
        let best = targets.into_iter().min_by_key(|target| target.worst().map(|why| why.reason));
        broken.merge(best.unwrap_or_default());
        (Protection { service: service.clone(), unprotected: broken.worst().cloned() }, broken)
    };
    services.into_iter().map(protection).unzip()
}

/// Marks what would keep the service from being failed over along this direction.
fn check_target(
    inputs: Inputs<'_>,
    now: Now,
    direction: Direction<'_>,
    evaluated: &Evaluated,
    loss: &mut RegionLoss<'_>,
    broken: &mut BrokenClaims,
) {
    weaken(inputs, now, broken, direction.scenario, evaluated);
    let directions = active_directions(inputs.settings, inputs, direction.service());
    if let Some(lead) = directions.iter().find_map(|direction| direction.awaited_move(inputs)) {
        broken.mark(Reason::RunActive, || ProtectionGap::DatabaseMoves { run: &lead.id }.to_string());
    }
    if let Some(conflict) = current_conflict(inputs, now, direction.service()) {
        broken.mark(Reason::RoleConflict, || conflict);
    }
    if let Some(other) = stored_sharers(inputs.ledger, direction.service()).next() {
        let gap = ProtectionGap::SharesServer { service: direction.service(), other };
        broken.mark(Reason::PlanNotReady, || gap.to_string());
    }
    let takes_writes = |other: &Direction<'_>| evidence(inputs, now, *other).target.takes_writes();
    if let Some(other) = directions.iter().find(|other| other.index != direction.index && takes_writes(other)) {
        broken.mark(Reason::NeedsReprotect, || standby_fact(*other, StandbyState::NeedsReprotect).to_string());
    }
    let state = standby_state(inputs, now, direction);
    let reason = match state {
        StandbyState::Ready => None,
        StandbyState::NotReplicating if has_lost_source(inputs, now, direction) => None,
        StandbyState::NeedsReprotect => Some(Reason::NeedsReprotect),
        _ => Some(Reason::NoStandby),
    };
    if let Some(reason) = reason {
        let error = replication_error(inputs, now, direction);
        let state = standby_fact(direction, state);
        broken.mark(reason, || match error.as_deref() {
            Some(error) => ProtectionGap::ReplicationFails { state, error }.to_string(),
            None => state.to_string(),
        });
    }
    if broken.worst().is_some() {
        return;
    }
    if let Some(Unprotected { reason, detail }) = loss.check_move(direction) {
        broken.mark(reason, || detail);
    } else if let Some(detail) = left_to_operator(inputs, &directions, evaluated.view.mode) {
        broken.mark(Reason::Vetoed, || detail);
    }
}

/// Returns why the open incident does not lead to a failover by itself, although its mode and its guards would allow
/// one.
fn left_to_operator(inputs: Inputs<'_>, directions: &[Direction<'_>], mode: Mode) -> Option<String> {
    match open_incident(inputs, directions)?.1.policy_decision.as_ref()? {
        PolicyDecision::Hold(hold @ (Hold::NoAnswer | Hold::AlreadyRun { .. })) => Some(hold.to_string()),
        PolicyDecision::AskApproval { .. } if mode == Mode::Auto => Some(ProtectionGap::AwaitsApproval.to_string()),
        _ => None,
    }
}

/// True if the standby has no primary to replicate from. The data-loss guard then says whether it may take over.
fn has_lost_source(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    let observed = evidence(inputs, now, direction);
    let is_failing = observed.is_source_failing || inputs.ledger.open_incident(&direction.scenario.name).is_some();
    is_failing && !observed.source.answers() && direction.pending(inputs.ledger).is_none()
}

/// True if only the application of a standby fails, and has not passed its check since its database became a standby.
fn may_need_primary(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings) -> bool {
    let moved_at = inputs.ledger.roles.get(&scenario.service).and_then(|roles| roles.moved_at);
    let standby_since = moved_at.map(|at| now.mono_of(at));
    let has_never_passed = |probe: &ProbeName| {
        let probe = inputs.monitor.detector(probe);
        probe.is_some_and(|probe| probe.health() == Some(Health::Down) && probe.last_up <= standby_since)
    };
    !scenario.replication.is_empty()
        && application_probes(inputs.settings, scenario).into_iter().any(has_never_passed)
        && lacks_only_application(GuardContext { inputs, now, scenario, incident: None })
}

fn weaken(inputs: Inputs<'_>, now: Now, broken: &mut BrokenClaims, scenario: &ScenarioSettings, evaluated: &Evaluated) {
    let Evaluated { view, blocking } = evaluated;
    // A reprotect can take hours. The state of its standby is the reason then, which is announced.
    let is_in_the_way = |run: &&RunLedger| !run.is_reprotect() || (run.scenario == scenario.name && run.is_parked());
    if let Some(run) = inputs.ledger.active_run_of(&scenario.service).filter(is_in_the_way) {
        match run.is_parked() {
            true => broken.mark(Reason::RunStopped, || ProtectionGap::RunStopped { run: &run.id }.to_string()),
            false => broken.mark(Reason::RunActive, || ProtectionGap::RunActive { run: &run.id }.to_string()),
        }
    }
    if let Some(Unprotected { reason, detail }) = moved_away(inputs, scenario, view) {
        broken.mark(reason, || detail);
    }
    let mut primaries = scenario.replication.iter().filter_map(|pair| pair.primary.as_ref());
    // A standby that is down is the cause, and has its own reason.
    let is_standby_down = blocking.iter().any(|guard| guard.name == GuardName::Standby);
    if !is_standby_down
        && let Some(probe) = primaries.find(|probe| inputs.notifier.hanging_commits.contains_key(*probe))
    {
        broken.mark(Reason::NoStandby, || hang_cause(inputs, probe).to_string());
    }
    let maintenance = &inputs.notifier.maintenance;
    let watched = || scenario.when.subjects().into_iter().find_map(|subject| maintenance.of_probe(&subject.probe));
    if !maintenance.windows().is_empty()
        && let Some(window) = blocking_window(inputs, scenario).or_else(watched)
    {
        broken.mark(Reason::Maintenance, || window.to_string());
    }
    // An approval overrules the cool-down and the limit, and this mode asks for one in any case.
    let always_asks = view.mode == Mode::Approve && !view.acts_unanswered;
    for guard in blocking {
        if let Some(hold) = &guard.hold_reason
            && let Some(reason) = meaning(guard.name, hold)
            && !(always_asks && matches!(reason, Reason::CoolDown | Reason::LimitReached))
        {
            broken.mark(reason, || match hold {
                Hold::StandbyUnhealthy { .. } if may_need_primary(inputs, now, scenario) => {
                    ProtectionGap::CheckMayNeedPrimary { hold }.to_string()
                }
                _ => hold.to_string(),
            });
        }
    }
    if view.truth == Truth::Unknown {
        broken.mark(Reason::Blind, || ProtectionGap::ConditionUnknown { name: scenario.label() }.to_string());
    }
}

/// Reports a service that has moved, because no plan fails it over from its new side. Without a failback plan, a
/// failback is not recorded, so the service counts as moved only while its home region is down or its standby is a
/// primary.
fn moved_away(inputs: Inputs<'_>, scenario: &ScenarioSettings, view: &ScenarioView) -> Option<Unprotected> {
    let run = inputs.ledger.last_failover(&scenario.name)?;
    let mut standbys = scenario.replication.iter().filter_map(|pair| inputs.monitor.detector(&pair.standby));
    let has_primary = standbys.any(|standby| standby.role() == Some(Role::Primary));
    let (left, region) = (home_region(inputs.settings, scenario), target_region(inputs.settings, scenario));
    let (run, name, region) = (&run.id, &scenario.name, region.as_ref());
    let gap = match (scenario.failback_after, &scenario.failback) {
        (Some(delay), _) => ProtectionGap::Drained { left: left.as_ref(), run, scenario: name, delay },
        (None, Some(_)) => ProtectionGap::MovedUntilFailback { region, run, scenario: name },
        (None, None) if view.incident.is_some() || has_primary => ProtectionGap::MovedWithoutFailback { region, run },
        (None, None) => return None,
    };
    Some(Unprotected { reason: Reason::Moved, detail: gap.to_string() })
}
