//! Determines whether a move cannot finish, and could be given up without losing a write.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::guards::guard::{GuardContext, GuardName};
use crate::decide::guards::target::target_guards;
use crate::decide::placement::choices::is_target_exposed;
use crate::decide::placement::state::Progress;
use crate::decide::regions::observed::Observed;
use crate::decide::regions::shared::lead_of;
use crate::decide::regions::stored::{Direction, active_directions};
use crate::detect::replication::lineage::may_have_returned_with_less;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::{Gate, GuardStop, Now, Purpose, StopReason, Truth, Work};

/// Minimum time that an obstacle must last. The service's `confirm_for` applies if it is longer.
const MIN_PATIENCE: Duration = Duration::from_secs(5);
/// The same for a step that has failed, which is checked again every ten seconds and may then continue.
const MIN_PATIENCE_WITH_STEP: Duration = Duration::from_secs(30);
/// Maximum number of moves that are superseded in one incident. The next one waits for an operator.
const MAX_SUPERSEDED: usize = 3;

/// Returns the obstacle of the move along this direction, if it has a lasting one and no client has reached its target.
pub(crate) fn obstacle(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, run: &RunLedger) -> Option<Progress> {
    let is_stopped = has_long_stop(now, direction, run);
    let is_unfit =
        || direction.scenario.requires.iter().any(|need| inputs.monitor.truth(need, now.mono) == Truth::False);
    let obstacle = if is_database_lost(inputs, now, direction, run) || (is_stopped && is_unfit()) {
        if has_other_target(inputs, now, direction, run) { Progress::Replaceable } else { Progress::TargetLost }
    } else if is_stopped
        && run.purpose == Purpose::Automatic
        && run.stops.iter().any(|(_, stop)| is_for_failed_fence(*stop))
    {
        Progress::Replaceable
    } else if is_stopped && !matches!(run.purpose, Purpose::Manual { .. }) && can_go_back(inputs, now, direction, run) {
        Progress::Stuck
    } else {
        return None;
    };
    let earlier = run.incident.iter().flat_map(|id| inputs.ledger.runs_of(id)).filter(|run| run.is_superseded());
    let may_give_up = run.abort.is_none()
        && !run.has_routed()
        && lead_of(inputs.ledger, run).is_none()
        && !is_target_exposed(inputs, now, direction)
        && earlier.count() < MAX_SUPERSEDED;
    may_give_up.then_some(obstacle)
}

/// False if the old side cannot take the place of a promoted target: it has lost data, or is about to be overwritten.
pub(crate) fn can_go_back(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, run: &RunLedger) -> bool {
    !run.may_have_promoted()
        || !Observed::new(inputs, now, direction)
            .pairs()
            .any(|(source, target)| target.is_promoted_for_good() || may_have_returned_with_less(source, target))
}

/// True if the promotion waits because a best-effort fence has failed. That step has ended, so the run never repeats
/// it.
fn is_for_failed_fence(stop: GuardStop) -> bool {
    (stop.gate, stop.reason) == (Gate::BeforePromotion, StopReason::StrandedWrites)
}

/// True if a guard or a failure has stopped a step for long enough. An approval or a task is an operator's matter.
fn has_long_stop(now: Now, direction: Direction<'_>, run: &RunLedger) -> bool {
    let mut stopped = run.step_indexes().filter(|step| {
        matches!(run.steps[*step].state, StepState::Parked { .. })
            && !matches!(run.plan.steps[*step].work, Work::Approval { .. } | Work::Task { .. })
    });
    stopped.any(|step| {
        let has_failed = run.guard_stop(step).is_none_or(is_for_failed_fence);
        let minimum = if has_failed { MIN_PATIENCE_WITH_STEP } else { MIN_PATIENCE };
        run.steps[step]
            .changed
            .is_some_and(|at| now.wall.since(at) >= direction.scenario.confirm_for.get().max(minimum))
    })
}

/// True if a database of the target has been down for longer than the run explains: a promotion may restart it.
fn is_database_lost(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, run: &RunLedger) -> bool {
    let probes = direction.scenario.replication.iter().filter_map(|pair| inputs.monitor.index_of(&pair.standby));
    let Some(since) = probes.filter_map(|probe| inputs.monitor.down_since(probe, now.mono)).min() else { return false };
    let promoting = run.promotions().filter(|step| run.may_have_changed(*step) && !run.is_done(*step));
    let restarts = promoting.map(|step| run.plan.steps[step].estimate.get().saturating_mul(2));
    let patience = restarts.fold(direction.scenario.confirm_for.get().max(MIN_PATIENCE), Duration::max);
    now.mono.since(since.max(now.mono_of(run.started))) >= patience
}

/// True if another region could take over. A promoted target is given up only for one that is within the RPO, because
/// it would finish the move if it returned.
fn has_other_target(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, run: &RunLedger) -> bool {
    active_directions(inputs.settings, inputs, direction.service())
        .iter()
        .filter(|other| other.index != direction.index)
        .any(|other| {
            let guards = target_guards(GuardContext { inputs, now, scenario: other.scenario, incident: None }, false);
            let mut blocking = guards.iter().filter(|guard| guard.hold_reason.is_some());
            blocking.all(|guard| guard.name == GuardName::DataLoss && !run.may_have_promoted())
        })
}
