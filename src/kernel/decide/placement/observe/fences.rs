//! Finds the fences and holds that are this daemon's own. They are never evidence of an outage.

use crate::decide::context::{DecideContext, Inputs};
use crate::decide::placement::observe::servers::Observed;
use crate::decide::placement::observe::standby::RESUME_TIMEOUT;
use crate::decide::placement::service_state::{Database, FenceOwner};
use crate::decide::regions::stored::{Direction, last_run_end};
use crate::detect::detector::Detector;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::{Applied, EffectKind, Now, Role, Symptom, Truth};

/// Maximum number of attempts to lift one fence. After that, it is left to an operator.
const MAX_LIFTS: u32 = 3;

/// The fences that only make a server read-only. It goes on answering, or restarts at once.
const READ_ONLY_FENCES: [&str; 3] = ["postgres.fence", "mysql.fence", "redis.fence"];

/// True if a fence that was sent to the direction's `from` for this run may still be in effect.
pub(crate) fn has_fenced_source(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, run: &RunLedger) -> bool {
    let mut steps = run.steps_with(EffectKind::Fence).map(|step| &run.steps[step]);
    if steps.any(|step| step.attempts > 0 && !matches!(step.state, StepState::Undone(Applied::Accepted { .. }))) {
        return true;
    }
    direction.reversed(inputs.settings, inputs).map(Direction::fence_lane).is_some_and(|lane| {
        inputs.ledger.active_run_of(&lane).is_some()
            || last_run_end(inputs, now, &lane) > Some(now.mono_of(run.started))
    })
}

/// Returns the move that has fenced the active region and has not left it, with its direction.
pub(crate) fn fencing_move<'a, 'i>(
    inputs: Inputs<'i>,
    now: Now,
    directions: &[Direction<'a>],
) -> Option<(Direction<'a>, &'i RunLedger)> {
    let ledger = inputs.ledger;
    let mut active = directions.iter().filter_map(|direction| Some((*direction, direction.active_move(ledger)?)));
    active.find(|(direction, run)| has_fenced_source(inputs, now, *direction, run)).or_else(|| {
        let run = ledger.runs.get(ledger.roles.get(directions.first()?.service())?.fenced_by.as_ref()?)?;
        Some((*directions.iter().find(|direction| direction.scenario.name == run.scenario)?, run))
    })
}

/// True if the active region's database was up until a move fenced it, and its provider still reports on it. Such a
/// fence has cut it off from its probe.
pub(crate) fn is_source_cut_off(inputs: Inputs<'_>, now: Now, directions: &[Direction<'_>]) -> bool {
    fencing_move(inputs, now, directions).is_some_and(|(direction, run)| {
        let was_up = run.replication.iter().all(|evidence| evidence.down_since.is_none());
        was_up
            && !has_source_died(inputs, now, direction, run)
            && direction.reversed(inputs.settings, inputs).is_some_and(|back| is_reported_on(inputs, now, back))
    })
}

/// True if a database in the direction's `from` has been out of reach for longer than the run's fences explain.
pub(super) fn has_source_died(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, run: &RunLedger) -> bool {
    let mut sources = Observed::new(inputs, now, direction).sources();
    sources.any(|source| source.is_out_of_reach() && now.mono.since(source.since()) >= RESUME_TIMEOUT)
        && only_makes_read_only(run)
}

/// True if the run has fences, and none of them hides its server from the probes.
pub(crate) fn only_makes_read_only(run: &RunLedger) -> bool {
    let mut fences = run.steps_with(EffectKind::Fence).filter_map(|step| run.plan.steps[step].work.action()).peekable();
    fences.peek().is_some() && fences.all(|fence| READ_ONLY_FENCES.contains(&fence.kind.as_str()))
}

/// Like [`is_source_cut_off`], for a former primary in the direction's `to`.
pub(crate) fn is_target_cut_off(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    let is_fenced = direction.pending(inputs.ledger).is_some_and(|pending| pending.is_stale && pending.fences > 0);
    is_fenced
        && Observed::new(inputs, now, direction).target() == Database::Down
        && is_reported_on(inputs, now, direction)
}

fn is_reported_on(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    direction
        .pair
        .reprotect_when
        .as_ref()
        .is_some_and(|returned| inputs.monitor.truth(returned, now.mono) == Truth::True)
}

/// Returns who may lift the fence of the active region. `directions` are the service's active directions.
pub(super) fn fence_owner(inputs: Inputs<'_>, now: Now, directions: &[Direction<'_>]) -> FenceOwner {
    let Some(&first) = directions.first() else { return FenceOwner::Operator };
    let is_by_move = fencing_move(inputs, now, directions).is_some();
    let is_explained = |source: &Detector| {
        source.role() != Some(Role::Replica) && (is_by_move || !source.is_fenced() || source.has(Symptom::Held))
    };
    let has_attempts = inputs.ledger.roles.get(first.service()).is_none_or(|roles| roles.lifts < MAX_LIFTS)
        || inputs.ledger.active_run_of(first.service()).is_some_and(RunLedger::is_own_reinstatement);
    let has_plan = first.reversed(inputs.settings, inputs).is_some_and(|back| back.scenario.plan.is_some());
    if !Observed::new(inputs, now, first).sources().all(is_explained) {
        FenceOwner::Operator
    } else if has_attempts && has_plan {
        FenceOwner::Daemon
    } else {
        FenceOwner::DaemonCannotLift
    }
}

/// True if the direction's `from` is read-only just because its servers have restarted, and was not seen so before.
pub(crate) fn is_held_by_restart(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    let mut fenced = Observed::new(inputs, now, direction).sources().filter(|source| source.is_fenced());
    fenced.all(|source| source.has(Symptom::Held) && !source.was_fenced_before_hold)
}

/// Forgets the fence once the active region takes writes, so that a later one by an operator is not taken for ours.
pub(crate) fn forget_lifted_fence(cx: &mut DecideContext<'_>, now: Now, directions: &[Direction<'_>]) {
    let (Some(&first), inputs) = (directions.first(), cx.inputs()) else { return };
    let roles = inputs.ledger.roles.get(first.service());
    if roles.is_none_or(|roles| roles.fenced_by.is_none() && roles.lifts == 0) {
        return;
    }
    let observed = Observed::new(inputs, now, first);
    let mut lanes = directions
        .iter()
        .filter_map(|direction| direction.reversed(inputs.settings, inputs))
        .map(Direction::fence_lane);
    let has_unseen_fence = lanes.any(|lane| {
        inputs.ledger.active_run_of(&lane).is_some()
            || observed.sources().any(|source| source.facts_at < last_run_end(inputs, now, &lane))
    });
    if observed.source().can_serve() && !has_unseen_fence {
        first.update_roles(cx, now, |roles| (roles.fenced_by, roles.lifts) = (None, 0));
    }
}
