//! Starts and ends the runs that the decision about a service calls for.

use crate::decide::context::DecideContext;
use crate::decide::placement::observe::Assessment;
use crate::decide::placement::operation::Operation;
use crate::decide::placement::prepare::action::prepare_action;
use crate::decide::placement::prepare::standby::{prepare_standby_work, standby_work_in_turn};
use crate::decide::placement::work::RequiredWork;
use crate::decide::sizes::processes::stop_stray_process;
use crate::model::Now;
use crate::model::execution::action_facts::ActionFacts;
use crate::run::context::RunContext;
use crate::run::placement::ending::{end_run, skip_router_checks};
use crate::run::placement::switchover::start_requested;
use crate::run::start::start_prepared;

/// Each operation is prepared only when the one before it has been carried out, because that may take the service's turn.
pub(super) fn act(cx: &mut RunContext<'_>, now: Now, assessment: &Assessment<'_>, work: &RequiredWork) {
    if !assessment.is_being_set_right(cx.inputs()) {
        start_requested(cx, now, &assessment.directions);
    }
    for standby in assessment.member.others() {
        stop_stray_process(&mut cx.decide_context(), now, assessment, standby);
    }
    // A fence goes before the action.
    for standby_work in standby_work_in_turn(cx.inputs(), now, assessment, work) {
        carry_out(cx, now, |cx, facts| prepare_standby_work(cx, now, facts, assessment, standby_work));
    }
    carry_out(cx, now, |cx, facts| prepare_action(cx, now, facts, assessment, work));
}

/// Carries out what `prepare` returns. That may read the probes, and cannot reach the runs. Here it is the other way round.
pub(super) fn carry_out<T: Into<Operation>>(
    cx: &mut RunContext<'_>,
    now: Now,
    prepare: impl FnOnce(&mut DecideContext<'_>, &ActionFacts) -> Option<T>,
) {
    let (mut deciding, facts) = cx.decide_context_with_facts();
    match prepare(&mut deciding, facts).map(Into::into) {
        Some(Operation::Start(run)) => drop(start_prepared(cx, now, *run)),
        Some(Operation::End { run, cause, manner }) => end_run(cx, now, run, cause, manner),
        Some(Operation::SkipRouterChecks { run, active }) => skip_router_checks(cx, now, &run, &active),
        None => {}
    }
}
