//! Asks the decision about a service, and carries it out.

use crate::decide::placement::action::Action;
use crate::decide::placement::observe::assess_if_needed;
use crate::decide::placement::observe::track::track_evidence;
use crate::decide::placement::prepare::take_part::prepare_part;
use crate::decide::placement::prepare::unit_return::prepare_part_of_return;
use crate::decide::placement::record::record_findings;
use crate::decide::placement::watch::keep_watching;
use crate::decide::regions::stored::{Direction, active_directions};
use crate::model::Now;
use crate::run::context::RunContext;
use crate::run::placement::act::{act, carry_out};
use crate::run::placement::paging::page_if_due;

/// Reconciles the whole service if this is its first active direction. Returns false if the service is at rest, so that
/// only a result of its own probes or a command can change the decision.
pub(crate) fn supervise(cx: &mut RunContext<'_>, now: Now, direction: Direction<'_>) -> bool {
    if !direction.is_active(cx.journal.ledger()) {
        return false;
    }
    // Without the cluster, only an operator starts a move.
    if cx.status.is_standalone() {
        carry_out(cx, now, |cx, facts| prepare_part(cx, now, facts, direction));
        return false;
    }
    let directions = active_directions(cx.settings, cx.inputs(), direction.service());
    let mut is_in_order = true;
    if directions.first().is_some_and(|first| first.index == direction.index) {
        for &direction in &directions {
            carry_out(cx, now, |cx, facts| prepare_part_of_return(cx, now, facts, direction));
        }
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
