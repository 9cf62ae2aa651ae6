//! The evaluation of one scenario: track its outage, then respond to its incident.
//!
//! The tracking is where the two kinds of scenario part. A direction has `from` and `to`, and the placement of its service
//! has a say in it. A one-way scenario stands alone. The response is the same for both.

use std::time::Duration;

use crate::decide::condition::{evaluate_direction, is_dormant};
use crate::decide::confirm::{confirm, confirm_silently};
use crate::decide::decision::{RecordedDecision, announce, decide_and_record};
use crate::decide::incident::{record_evidence, track_incident};
use crate::decide::one_way::new_side::evaluate_one_way;
use crate::decide::placement::observe::control::adopt_scenario_epoch;
use crate::decide::placement::observe::parts::is_application_excused;
use crate::decide::regions::stored::Direction;
use crate::decide::regions::target::is_left_to_other;
use crate::engine::probe_down::track_down_probes;
use crate::model::indexes::ScenarioIndex;
use crate::model::{AbortCause, Hold, IncidentId, Now, PolicyDecision, ScenarioSettings, Truth};
use crate::run::context::RunContext;
use crate::run::drain::give_way_to_drain;
use crate::run::one_way::fence::fence_returned;
use crate::run::placement::gather::gather_unit;
use crate::run::placement::supervise::supervise;
use crate::run::start::start_run;
use crate::wording::endings::AbortReason;

/// The state of a scenario's outage, once its evidence is recorded.
pub(super) struct TrackedOutage {
    /// The value of the condition.
    pub(super) truth: Truth,
    /// The open incident, if it needs a decision.
    pub(super) incident: Option<IncidentId>,
    /// True while work for its service is under way, which may go on without a change of any verdict.
    is_supervised: bool,
    /// True if every observation may matter, because it has new log positions.
    needs_positions: bool,
}

/// Tracks the outage of a direction, and reconciles the placement of its service.
///
/// A service with several standby regions has a direction to each, and an outage meets all their conditions. Only one of
/// them, the owner, has the incident and pages.
pub(super) fn track_direction(cx: &mut RunContext<'_>, now: Now, direction: Direction<'_>) -> TrackedOutage {
    let Direction { index, scenario, .. } = direction;
    let outage = evaluate_direction(cx.inputs(), now, direction);
    let confirmation = |cx: &RunContext<'_>| {
        let state = cx.decider.state(index);
        (state.truth, state.met_since, state.lacks_quorum, state.is_silenced)
    };
    let before = confirmation(cx);
    let truth = if is_left_to_other(cx.inputs(), now, direction, outage.truth) {
        confirm_silently(&mut cx.decide_context(), now, index, scenario, outage)
    } else {
        confirm(&mut cx.decide_context(), now, index, scenario, outage)
    };
    if confirmation(cx) != before {
        cx.decider.invalidate_member(direction.service());
    }
    // This may change the active region, or pass the incident to another direction.
    let is_supervised = supervise(cx, now, direction);
    let is_owner = direction.is_active(cx.journal.ledger()) && !is_left_to_other(cx.inputs(), now, direction, truth);
    let incident = if is_owner { track_incident(&mut cx.decide_context(), now, index, scenario, truth) } else { None };

    let is_excused = is_owner && is_application_excused(cx.inputs(), now, direction);
    if is_excused && truth == Truth::False {
        cx.decider.state_mut(index).silenced_until = Some(now.mono);
    }
    // A failed probe is not reported while the condition is met. Nor should it be in a standby region, which serves no
    // customers, or if the daemon has stopped the application.
    let watched = if is_owner && !is_excused { truth } else { Truth::True };
    track_down_probes(&mut cx.decide_context(), now, index, scenario, watched);
    // If this finds a second primary, it is the placement that fences it.
    record_evidence(&mut cx.decide_context(), now, index, scenario);

    let needs_positions = !scenario.replication.is_empty() && truth != Truth::False;
    TrackedOutage { truth, incident, is_supervised, needs_positions }
}

/// Tracks the outage of a one-way scenario, and fences an old primary that has returned.
pub(super) fn track_one_way(
    cx: &mut RunContext<'_>,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
) -> TrackedOutage {
    let outage = evaluate_one_way(cx.inputs(), now, scenario);
    let truth = confirm(&mut cx.decide_context(), now, index, scenario, outage);
    let is_confirming_drain = give_way_to_drain(cx, now, index);
    let incident = track_incident(&mut cx.decide_context(), now, index, scenario, truth);
    track_down_probes(&mut cx.decide_context(), now, index, scenario, truth);
    adopt_scenario_epoch(&mut cx.decide_context(), now, scenario);
    if let Some(old) = record_evidence(&mut cx.decide_context(), now, index, scenario) {
        fence_returned(cx, now, index, scenario, old);
    }
    TrackedOutage {
        truth,
        incident,
        is_supervised: is_confirming_drain,
        needs_positions: !scenario.replication.is_empty(),
    }
}

/// Decides on the incident, and then notifies, requests approval or starts the run. Returns true if it starts one.
pub(super) fn respond(
    cx: &mut RunContext<'_>,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
    tracked: TrackedOutage,
) -> bool {
    let TrackedOutage { truth, incident, is_supervised, needs_positions } = tracked;
    let decided = incident.and_then(|id| decide_and_record(&mut cx.decide_context(), now, index, scenario, id));

    // Flapping ends on a timer, and its end must be reported.
    let is_flapping = cx.notifier.scenario(index).is_flapping;
    let is_waiting = awaits_event(truth, decided.as_ref()) && !needs_positions;
    cx.decider.state_mut(index).is_settled =
        !is_flapping && !is_supervised && (is_waiting || is_dormant(cx.journal.ledger(), scenario));

    let Some(decided) = decided else { return false };
    let Some(trigger) = announce(&mut cx.decide_context(), now, index, scenario, &decided) else { return false };
    let incident = cx.journal.ledger().incidents[&decided.incident].clone();
    if let Some(direction) = Direction::at(cx.settings, index) {
        let cause = AbortCause::Superseded { reason: AbortReason::UnitMoves.to_string() };
        // The outage does not wait for a call in flight. That member joins its unit once the move is over.
        gather_unit(cx, now, direction, &cause).ok();
    }
    start_run(cx, now, scenario, Some(&incident), trigger);
    true
}

/// Leaves the response to the next evaluation, which follows at once.
pub(super) fn postpone(cx: &mut RunContext<'_>, now: Now, index: ScenarioIndex) {
    let state = cx.decider.state_mut(index);
    state.is_settled = false;
    state.wake = Some(now.mono + Duration::from_millis(1));
}

/// True if the scenario only waits for an event: a verdict, an operator, a timer or the end of its run.
fn awaits_event(truth: Truth, decided: Option<&RecordedDecision>) -> bool {
    let has_run = |decided: &RecordedDecision| {
        matches!(decided.decision(), PolicyDecision::Hold(Hold::RunActive { .. } | Hold::AlreadyRun { .. }))
    };
    match truth {
        Truth::False => decided.is_none(),
        Truth::True => decided.is_some_and(has_run),
        Truth::Unknown => false,
    }
}
