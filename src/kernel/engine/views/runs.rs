//! Builds the views of runs and their steps.

use crate::decide::context::Inputs;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::indexes::StepIndex;
use crate::model::text::{output_lines, without_output};
use crate::model::{Applied, HumanDuration, Now, Phase, StepEnd, Work};
use crate::report::incident::time_breakdown;
use crate::report::view::{RunView, StepStateView, StepView};
use crate::run::holdup::holdup;
use crate::run::runs::Runs;
use crate::run::state::activity::{Activity, ActivityState};
use crate::run::state::driver::Driver;
use crate::run::state::precheck::Precheck;
use crate::wording::views::{StepDetail, StepTarget};

pub(crate) fn run_view(inputs: Inputs<'_>, runs: &Runs, now: Now, run: &RunLedger) -> RunView {
    let driver = if run.ended.is_none() { runs.driver(&run.id) } else { None };
    RunView {
        id: run.id.clone(),
        scenario: run.scenario.clone(),
        incident: run.incident.clone(),
        plan: run.plan.name.clone(),
        plan_hash: run.plan_hash.clone(),
        epoch: run.epoch,
        trigger: run.purpose.to_string(),
        outage_start: run.outage_start,
        deadline: run.outage_start + run.rto.get(),
        planned: !run.is_timed(),
        recovered: run.recovered_at(),
        predicted_loss: run.predicted_loss,
        predicted_writes: run.predicted_writes,
        replication: run.replication.clone(),
        measured_loss: run.measured.clone(),
        started: run.started,
        ended: run.ended.map(|(_, at)| at),
        result: run.ended.map(|(result, _)| result),
        aborting_by: run.abort_cause().map(ToString::to_string),
        paused_by: run.paused.clone(),
        point_of_no_return: run.plan.point_of_no_return.clone(),
        past_no_return: run.past_no_return() || driver.is_some_and(|driver| driver.observed_past_no_return(run)),
        last_look: driver.is_some_and(|driver| matches!(driver.precheck, Precheck::Running(_))),
        steps: run.step_indexes().map(|index| step_view(inputs, driver, now, run, index)).collect(),
        split: time_breakdown(run, run.opened, now.wall),
        drill_on: run.drill().map(|terms| terms.target.clone()),
        verdict: run.judged.as_ref().map(|result| result.verdict.clone()),
        set_aside: run.set_aside.clone(),
    }
}

fn step_view(inputs: Inputs<'_>, driver: Option<&Driver>, now: Now, run: &RunLedger, index: StepIndex) -> StepView {
    let (ledger, step, recorded) = (inputs.ledger, &run.plan.steps[index], &run.steps[index]);
    let activity = driver.map(|driver| &driver.steps[index]);
    let (state, detail) = match &recorded.state {
        StepState::Ended(StepEnd::Done { evidence, already: true, .. }) => {
            (StepStateView::AlreadyDone, evidence.clone())
        }
        StepState::Ended(StepEnd::Done { evidence, .. }) => (StepStateView::Done, evidence.clone()),
        StepState::Ended(StepEnd::Failed { reason }) => (StepStateView::Failed, reason.clone()),
        StepState::Ended(StepEnd::Skipped { by }) => (StepStateView::Skipped, StepDetail::Skipped { by }.to_string()),
        StepState::Parked { reason } => (StepStateView::Parked, reason.clone()),
        StepState::Undoing => (StepStateView::Applying, StepDetail::Undoing.to_string()),
        StepState::Undone(Applied::Accepted { evidence }) if run.is_disposable(index) && run.has_passed() => {
            (StepStateView::Done, evidence.clone())
        }
        StepState::Undone(Applied::Accepted { evidence }) => (StepStateView::Compensated, evidence.clone()),
        StepState::Undone(Applied::Refused { reason, .. } | Applied::Unknown { reason }) => {
            (StepStateView::Failed, StepDetail::NotUndone { reason }.to_string())
        }
        StepState::Pending | StepState::Intended | StepState::Applied(_) => match activity {
            Some(Activity { gate: Some(gate), .. }) => (StepStateView::Waiting, gate.why.clone()),
            Some(activity) => activity_view(activity, &recorded.state),
            None => match (&recorded.state, step.work.action()) {
                // After an abort, and on a follower, only this says where the work was started.
                (StepState::Applied(Applied::Accepted { evidence }), Some(spec)) if spec.works => {
                    (StepStateView::Pending, evidence.clone())
                }
                _ => (StepStateView::Pending, String::new()),
            },
        },
    };
    let is_waiting = state == StepStateView::Pending && run.is_step_ready(index);
    let other = if is_waiting { driver.and_then(|driver| driver.waits_for(ledger, index)) } else { None };
    let detail = match other {
        Some((other, step)) => {
            StepDetail::WaitsForRun { run: &other.id, step: &other.plan.steps[step].name }.to_string()
        }
        None => detail,
    };
    let target = match &step.work {
        Work::Action(spec) => {
            step.label().or_else(|| run.resolved_target(spec).ok()).unwrap_or_else(|| spec.target.clone())
        }
        Work::Wait { duration } => duration.to_string(),
        // Outputs of unfinished steps are not available yet.
        Work::Approval { message } | Work::Task { message, .. } => {
            run.render_message(index, message).unwrap_or_else(|_| message.clone())
        }
        Work::Gather { .. } if !step.terms.roles.assigns.is_empty() => step.terms.roles.describe(),
        Work::Gather { of: members, .. } if members.is_empty() => StepTarget::Condition.to_string(),
        Work::Gather { of: members, minimum: 0 } => StepTarget::AllSteps { count: members.len() }.to_string(),
        Work::Gather { of: members, minimum } => {
            StepTarget::SomeSteps { minimum: *minimum, count: members.len() }.to_string()
        }
        Work::VerifyProbe { probe, hold } if hold.get().is_zero() => probe.to_string(),
        Work::VerifyProbe { probe, hold } => StepTarget::SteadyProbe { probe, hold: *hold }.to_string(),
    };
    let holdup = driver.and_then(|driver| holdup(inputs, now, run, driver, index));
    let holds_up = holdup.is_some_and(|holdup| holdup.from <= now.mono);
    StepView {
        name: step.name.clone(),
        kind: step.work.kind().to_string(),
        target,
        after: step.after.clone(),
        state,
        attempts: recorded.attempts,
        started: activity.and_then(|activity| activity.started).map(|at| now.wall_of(at)),
        ended: if state.is_terminal() { recorded.changed } else { None },
        took: recorded.took.map(HumanDuration),
        estimate: HumanDuration(ledger.expected_time(&run.plan.name, step)),
        detail: match without_output(&detail) {
            reason if holds_up => StepView::detail_of_holdup(reason),
            detail => detail.to_owned(),
        },
        output: output_lines(&detail),
        stopped_by: run.guard_stop(index).map(|stop| stop.reason),
    }
}

fn activity_view(activity: &Activity, state: &StepState) -> (StepStateView, String) {
    let last = match (&activity.last_error, state) {
        (Some(reason), _) | (_, StepState::Applied(Applied::Refused { reason, .. } | Applied::Unknown { reason })) => {
            reason.clone()
        }
        _ => String::new(),
    };
    match &activity.state {
        ActivityState::Idle => (StepStateView::Pending, last),
        ActivityState::Unclear { why: reason } => (StepStateView::Waiting, reason.clone()),
        ActivityState::Calling { phase: Phase::Observe, .. } => (StepStateView::Observing, last),
        ActivityState::Calling { phase: Phase::Apply | Phase::Compensate, .. } => (StepStateView::Applying, last),
        ActivityState::Calling { phase: Phase::Verify, .. } => (StepStateView::Verifying, last),
        ActivityState::Ready { .. } => (StepStateView::Waiting, StepDetail::WaitsForPrecheck.to_string()),
        ActivityState::Backoff { .. } => (StepStateView::Waiting, last),
        ActivityState::Waiting { .. } => (StepStateView::Waiting, String::new()),
        ActivityState::Asking { .. } => (StepStateView::Waiting, StepDetail::WaitsForOperator.to_string()),
        ActivityState::Holding { .. } => (StepStateView::Verifying, StepDetail::WaitsForProbe.to_string()),
        ActivityState::Promoted { .. } => (StepStateView::Verifying, String::new()),
    }
}
