//! Asks the decision about a service, and carries it out.

use std::time::Duration;

use crate::decide::context::{DecideContext, Inputs};
use crate::decide::placement::action::Action;
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::placement::observe::local_failover::request_reports;
use crate::decide::placement::observe::progress::unit_key;
use crate::decide::placement::observe::track::track_evidence;
use crate::decide::placement::observe::{Assessment, assess, assess_alone};
use crate::decide::placement::record::record_findings;
use crate::decide::placement::service_state::Traffic;
use crate::decide::placement::work::RequiredWork;
use crate::decide::regions::stored::{Direction, active_directions, wake_at};
use crate::model::{Now, Settings};
use crate::run::context::RunContext;
use crate::run::placement::act::act;
use crate::run::placement::paging::page_if_due;
use crate::run::placement::take_part::take_part;
use crate::run::placement::unit_return::take_part_in_return;

/// The interval at which the probe results that follow a run are read. An unchanged result causes no evaluation.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Reconciles the whole service if this is its first active direction. Returns false if the service is at rest, so that
/// only a result of its own probes or a command can change the decision.
pub(crate) fn supervise(cx: &mut RunContext<'_>, now: Now, direction: Direction<'_>) -> bool {
    if !direction.is_active(cx.journal.ledger()) {
        return false;
    }
    // Without the cluster, only an operator starts a move.
    if cx.status.is_standalone() {
        take_part(cx, now, direction);
        return false;
    }
    let directions = active_directions(cx.settings, cx.inputs(), direction.service());
    let mut is_in_order = true;
    if directions.first().is_some_and(|first| first.index == direction.index) {
        directions.iter().for_each(|direction| take_part_in_return(cx, now, *direction));
        is_in_order = reconcile(cx, now, &directions);
    }
    direction.is_active(cx.journal.ledger())
        && (keep_watching(&mut cx.decide_context(), now, direction) || !is_in_order)
}

/// Records the evidence, builds the situation, decides, pages and acts. Returns true if the service is in order.
///
/// People are told first, so that they hear what is wrong before they hear of the run that sets it right.
fn reconcile(cx: &mut RunContext<'_>, now: Now, directions: &[Direction<'_>]) -> bool {
    track_evidence(&mut cx.decide_context(), now, directions);
    let Some(assessment) = assess_if_needed(cx.settings, cx.inputs(), now, directions) else { return true };
    let work = assessment.required_work();
    record_findings(&mut cx.decide_context(), now, &assessment, &work);
    // If a move by hand has been adopted, the next evaluation starts from the new region.
    if directions[0].is_active(cx.journal.ledger()) {
        page_if_due(cx, now, &assessment, &work);
        act(cx, now, &assessment, &work);
    }
    work.action == Action::Stay && assessment.member.outage.is_none()
}

/// Reads the rest of the unit only if a part of this member is out of place.
fn assess_if_needed<'a>(
    settings: &'a Settings,
    inputs: Inputs<'_>,
    now: Now,
    directions: &[Direction<'a>],
) -> Option<Assessment<'a>> {
    let alone = assess_alone(inputs, now, directions.to_vec())?;
    let is_at_rest = || {
        let RequiredWork { action, standby_work, .. } = alone.required_work();
        action == Action::Stay && standby_work.is_empty() && alone.member.outage.is_none()
    };
    if unit_key(inputs, directions[0]).is_none() || is_at_rest() {
        return Some(alone);
    }
    assess(settings, inputs, now, alone.service())
}

/// Asks for the probe results and the evaluations that the service waits for. Returns false if it waits for nothing.
fn keep_watching(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>) -> bool {
    request_reports(cx, now, direction);
    let (service, observed) = (direction.service(), evidence(cx.inputs(), now, direction));
    let awaits_traffic = cx.decider.state(direction.index).differs_since.is_some()
        || cx.decider.notified.get(service).is_some_and(|notified| notified.differs_since.is_some())
        || (direction.pending(cx.journal.ledger()).is_some() && observed.target.answers());
    let is_traffic_unknown = [observed.source_traffic, observed.target_traffic].contains(&Traffic::Unknown);
    if observed.awaits_results || (awaits_traffic && is_traffic_unknown) {
        wake_at(cx, direction, now.mono + POLL_INTERVAL);
    }
    let has_run = cx.journal.ledger().active_run_of(service).is_some();
    let confirmed_at =
        cx.decider.state(direction.index).met_since.map(|since| since + direction.scenario.confirm_for.get());
    if has_run && let Some(at) = confirmed_at.filter(|at| now.mono < *at) {
        // The run may then have to give way.
        wake_at(cx, direction, at);
    }
    let roles = cx.journal.ledger().roles.get(service);
    has_run
        || cx.decider.state(direction.index).wake.is_some()
        || roles.is_some_and(|roles| !roles.pending.is_empty() || roles.request.is_some())
}
