//! Checks the evidence for a fence, its lifting, a reprotect or a resize again, immediately before each of its changes
//! (S19).

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::placement::action::Action;
use crate::decide::placement::advice::conflict_report;
use crate::decide::placement::observe::assess;
use crate::decide::placement::observe::evidence::freshness;
use crate::decide::placement::observe::servers::Freshness;
use crate::decide::placement::service_state::{ACTIVE, Control, Database, Traffic};
use crate::decide::policy::effective_mode;
use crate::decide::regions::source::{check_overwrite, discards};
use crate::decide::regions::stored::Direction;
use crate::decide::sizes::region::observe_region;
use crate::decide::sizes::turn::{Turn, turn};
use crate::event::EngineEffect;
use crate::journal::state::run::RunLedger;
use crate::journal::writer::nothing_depends_on;
use crate::model::indexes::StepIndex;
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{AdjustmentKind, EffectKind, Mode, Now, Purpose, ServiceRoles};
use crate::plan::moves::effect;
use crate::run::abandon::abandon;
use crate::run::context::RunContext;
use crate::run::guards::gate::GateResult;
use crate::run::state::activity::GateWait;
use crate::run::state::driver::Driver;
use crate::wording::endings::AbortReason;
use crate::wording::hazards::MissingEvidence;

/// Minimum time that a change waits for its evidence before the run is cancelled. A slow probe gets its `max_age`.
const MIN_PATIENCE: Duration = Duration::from_secs(15);

/// Holds a step until probe attempts that began after it was ready still call for it. Cancels the run if they do not.
pub(crate) fn pass_evidence_gate(
    cx: &mut RunContext<'_>,
    now: Now,
    driver: &mut Driver,
    index: StepIndex,
) -> GateResult {
    let (inputs, run) = (cx.inputs(), cx.journal.run(&driver.run));
    if matches!(effect(&run.plan.steps[index]), Some(EffectKind::Verify | EffectKind::Notify)) {
        return GateResult::Open;
    }
    let direction = Direction::named(cx.settings, inputs, &run.scenario);
    // Of the resizes, only those of a standby could take a region from its clients.
    let of_standby = [AdjustmentKind::Stop, AdjustmentKind::Shrink, AdjustmentKind::Disconnect, AdjustmentKind::Rejoin];
    if run.resize().is_some_and(|sizing| direction.is_none() || !of_standby.contains(&sizing.change)) {
        return GateResult::Open;
    }
    let activity = &mut driver.steps[index];
    let previous = activity.gate.take();
    let since = previous.as_ref().map_or(now.mono, |wait| wait.since);
    let Freshness { outdated: requested, max_age } =
        direction.map(|direction| freshness(inputs, now, direction, since)).unwrap_or_default();
    let missing = match direction {
        None => MissingEvidence::ScenarioRemoved,
        Some(_) if !requested.is_empty() => MissingEvidence::FreshResults,
        Some(direction) => {
            let Err(reason) = check_evidence(inputs, now, direction, run) else {
                // Time spent at the gate does not count against the step's timeout.
                activity.deadline = activity.deadline.map(|deadline| deadline + now.mono.since(since));
                return GateResult::Open;
            };
            reason
        }
    };
    let wake = since + max_age.max(MIN_PATIENCE);
    // Nobody takes writes meanwhile, and the run holds back both the page and the failover.
    let refutes = |roles: &ServiceRoles| {
        !roles.fuller_copies.is_empty() || direction.is_some_and(|direction| direction.pair.to != roles.active)
    };
    let is_refuted = run.is_own_reinstatement()
        && requested.is_empty()
        && inputs.ledger.roles.get(&run.service).is_some_and(refutes);
    if now.mono >= wake || is_refuted {
        let cause = run.given_up_at(index, AbortReason::NoEvidence(&missing).to_string());
        nothing_depends_on(abandon(cx, now, &driver.run, cause));
        return GateResult::Stopped;
    }
    if previous.is_none() {
        cx.effects.extend(requested.iter().cloned().map(EngineEffect::ProbeNow));
    }
    // None runs at its fast interval, because those of traffic share the rate limit of their provider.
    activity.gate = Some(GateWait { since, wake, requested, probes: Vec::new(), why: missing.to_string() });
    GateResult::Waiting
}

/// Returns the reason that the run must not change the direction's `to` now.
fn check_evidence(
    inputs: Inputs<'_>,
    now: Now,
    direction: Direction<'_>,
    run: &RunLedger,
) -> Result<(), MissingEvidence> {
    let mode = effective_mode(inputs.settings, inputs.ledger, direction.scenario);
    if mode == Mode::AlertOnly && !is_caused(Harm::AdmitsEverything) {
        return Err(MissingEvidence::AlertOnly);
    }
    let no_evidence =
        || MissingEvidence::NoSuccessor { serving: direction.pair.from.clone(), former: direction.pair.to.clone() };
    if let Some(sizing) = run.resize() {
        return match observe_region(inputs, now, direction.service(), &sizing.region) {
            Some(region) if turn(inputs, now, direction.service(), &sizing, &region) == Turn::Allowed => Ok(()),
            _ => Err(no_evidence()),
        };
    }
    let assessment = assess(inputs.settings, inputs, now, direction.service()).ok_or_else(no_evidence)?;
    let (member, work) = (&assessment.member, assessment.required_work());
    if run.is_own_reinstatement() {
        // People may have moved the service while the run waited here. The new active region serves, and would pass for
        // the one that the run has made writable (right.toml: "a hold is not lifted after a move by hand").
        if *assessment.name(ACTIVE) != direction.pair.to {
            return Err(MissingEvidence::MayNotBePrimary(direction.pair.to.clone()));
        }
        let has_no_rival = member.others().all(|other| !member.serves(other));
        let destinations = member.others().filter(|other| member[*other].traffic == Traffic::Here);
        let is_name_left = run.purpose == Purpose::RestoreTraffic
            && destinations.map(|other| member[other].database == Database::Down).min() == Some(true);
        let is_called_for = match work.action {
            Action::LiftFence | Action::RestoreTraffic => true,
            // The name of a member that has joined its unit still leads to the lost region, and is of no use there.
            _ if member[ACTIVE].database.can_serve() && has_no_rival && is_name_left => true,
            // Its earlier steps have had their effect.
            _ => member[ACTIVE].database.can_serve() && member[ACTIVE].traffic != Traffic::Elsewhere && has_no_rival,
        };
        return is_called_for.then_some(()).ok_or_else(|| MissingEvidence::MayNotBePrimary(direction.pair.to.clone()));
    }
    let Some(region) = assessment.target_of(direction) else {
        let leaves_region = work.action == Action::FenceOldSide && *assessment.name(ACTIVE) == direction.pair.to;
        return (leaves_region && !run.is_reprotect()).then_some(()).ok_or_else(no_evidence);
    };
    let has_standby_work = work.standby_work.iter().any(|(other, _)| *other == region);
    let overwrite = |discard| check_overwrite(inputs, now, direction, discard).map_err(MissingEvidence::UnsafeSource);
    let report = |conflict| MissingEvidence::Conflict(Box::new(conflict_report(inputs, now, &assessment, conflict)));
    match work.conflict {
        Some(conflict) if member.control != Control::Ours => Err(report(conflict)),
        // The operator's word takes the place of the measurement.
        _ if run.is_reprotect_by_operator() => overwrite(discards(&run.plan)),
        _ if has_standby_work && run.is_reprotect() => overwrite(false),
        _ if has_standby_work => Ok(()),
        Some(conflict) => Err(report(conflict)),
        None => Err(no_evidence()),
    }
}
