//! The lifecycle of a drill: rehearsal, verdict and cleanup. Any other run preempts it.
//!
//! ```text
//! RunStarted → steps → DrillJudged → compensation in reverse order, or the cleanup plan → RunEnded
//!                          ▲ a failed step, an alarm, an operator, an incident
//! ```
//! A run that starts in the meantime preempts the drill (`RunSetAside`): the drill makes no progress, and nothing waits
//! for it. Once nothing else is active, it resumes under a new epoch and cleans up.

use crate::decide::drills::{record_drill_verdict, stop_drill};
use crate::event::EngineEffect;
use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::StepState;
use crate::model::text::without_output;
use crate::model::{
    AbortCause, Condition, DrillVerdict, HumanDuration, Importance, JournalEntry, NoticeKind, Now, Phase, RunId,
    StepEnd, Truth,
};
use crate::notify::context::Emitter;
use crate::plan::backup::BackupPlan;
use crate::run::backup::schedule_tests;
use crate::run::context::RunContext;
use crate::run::finish::with_left_copies;
use crate::run::state::activity::ActivityState;
use crate::run::state::driver::Driver;
use crate::run::steps::end::stop_step;
use crate::run::steps::outcome::drain_calls;
use crate::wording::drills::{DrillFailure, DrillInterruption};
use crate::wording::steps::StepFailure;
use crate::wording::{DrillFact, RunFact};

/// Time allowed at the end of a drill for its outcome conditions to be met.
const OUTCOME_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(60);

/// Advances the drill-specific parts of a run. Returns `None` if the ordinary run logic applies.
pub(crate) fn drive_drill(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver) -> Option<bool> {
    let run = cx.journal.run(&driver.run);
    let terms = run.drill()?;
    if run.judged.is_some() {
        return drive_cleanup(cx, now, driver);
    }
    if let Some(alarm) = terms.stop_when.iter().find(|alarm| cx.monitor.truth(alarm, now.mono) == Truth::True) {
        let reason = DrillInterruption::Alarm(alarm).to_string();
        return Some(record_drill_verdict(
            &mut cx.decide_context(),
            now,
            &driver.run,
            DrillVerdict::Aborted { reason },
        ));
    }
    if !run.is_rehearsed() || cx.is_suspended(&driver.run) {
        return None;
    }
    let missing = terms.outcome.iter().find(|condition| cx.monitor.truth(condition, now.mono) != Truth::True).cloned();
    let Some(missing) = missing else {
        let verdict = drill_verdict(cx.journal.ledger(), now, &driver.run);
        return Some(record_drill_verdict(&mut cx.decide_context(), now, &driver.run, verdict));
    };
    await_outcome(cx, now, driver, &missing)
}

/// Advances a drill after its verdict.
fn drive_cleanup(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver) -> Option<bool> {
    let run = cx.journal.run(&driver.run);
    if !run.has_cleanup() {
        if run.abort.is_some() {
            return None;
        }
        let cause = AbortCause::DrillEnded;
        return Some(cx.commit(now, JournalEntry::RunAborting { run: driver.run.clone(), cause, compensate: true }));
    }
    let rehearsed: Vec<bool> = run.step_indexes().map(|index| !run.is_cleanup(index)).collect();
    if drain_calls(cx, now, driver, |index| rehearsed[index]) {
        return Some(false);
    }
    match cx.journal.run(&driver.run).drill_result() {
        Some(_) => {
            end_drill(cx, now, driver);
            Some(false)
        }
        None => None,
    }
}

/// Finishes a drill's compensation. Steps that could not be undone are stopped for an operator.
pub(crate) fn finish_drill_compensation(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver) {
    let run = cx.journal.run(&driver.run);
    let mut failed = run.failed_compensations();
    // The end of the drill names a copy that is left. Waiting for an operator would hold every later drill.
    failed.retain(|(index, _)| !run.makes_copy(*index));
    for (index, reason) in failed {
        stop_step(cx, now, driver, index, StepFailure::CleanupFailed { error: &reason }.to_string());
    }
    if cx.journal.run(&driver.run).drill_result().is_some() {
        end_drill(cx, now, driver);
    }
}

fn end_drill(cx: &mut RunContext<'_>, now: Now, driver: &Driver) {
    let Some(result) = cx.journal.run(&driver.run).drill_result() else { return };
    if !cx.commit(now, JournalEntry::RunEnded { run: driver.run.clone(), result }) {
        return;
    }
    let run = cx.journal.run(&driver.run);
    let (Some(terms), Some(result_record)) = (run.drill(), &run.judged) else { return };
    let (verdict, took, remaining) = (&result_record.verdict, result_record.took, run.remaining_changes());
    let remaining = with_left_copies(run, &remaining);
    let remaining: Vec<&str> = remaining.iter().map(String::as_str).collect();
    let fact = DrillFact::Ended { run: &run.id, verdict, took, rto: run.rto, remaining: &remaining };
    let subject = fact.of(Some(&run.scenario), &run.plan.name, &terms.target);
    // Page only if something needs attention.
    let needs_attention = !remaining.is_empty() || matches!(result_record.verdict, DrillVerdict::Failed { .. });
    let importance = if needs_attention { Importance::Page } else { Importance::Info };
    let id = run.id.clone();
    cx.notify_run(now, NoticeKind::Drill, importance, &id, subject);
    let plan = cx.journal.run(&driver.run).plan.name.clone();
    cx.runs.invalidate_plan_budget(&plan);
    if let Some(mark) = BackupPlan::of(&cx.journal.run(&driver.run).plan) {
        schedule_tests(cx, now, Some(&mark));
    }
}

/// Preempts the active drill, whatever its state, because another run is about to start.
pub(crate) fn preempt_drill(cx: &mut RunContext<'_>, now: Now, reason: DrillInterruption<'_>) {
    let Some(id) = cx.journal.ledger().active_drill().map(|run| run.id.clone()) else { return };
    stop_drill(&mut cx.decide_context(), now, reason);
    if let Some(position) = cx.runs.drivers.iter().position(|driver| driver.run == id) {
        let driver = cx.runs.drivers.remove(position);
        cx.runs.invalidate_index();
        let reads = driver.steps.iter().filter_map(|activity| match activity.state {
            ActivityState::Calling { call, phase: Phase::Observe | Phase::Verify, .. } => Some(call),
            _ => None,
        });
        cx.effects.extend(reads.map(EngineEffect::Cancel));
    }
    if cx.commit(now, JournalEntry::RunSetAside { run: id.clone(), by: reason.to_string() }) {
        let subject = RunFact::Suspended { reason }.of(&id);
        cx.notify_run(now, NoticeKind::Drill, Importance::Info, &id, subject);
    }
}

/// Returns the verdict of a completed rehearsal: every step must have succeeded, within the RTO. A real run may
/// continue past a failed step, but a drill exists to find such failures.
fn drill_verdict(ledger: &Ledger, now: Now, run: &RunId) -> DrillVerdict {
    let run = &ledger.runs[run];
    let failed = run.steps.iter().zip(&run.plan.steps).find_map(|(step, definition)| match &step.state {
        StepState::Ended(StepEnd::Failed { reason }) => Some((&definition.name, without_output(reason))),
        _ => None,
    });
    if let Some((step, error)) = failed {
        return DrillVerdict::Failed { reason: DrillFailure::OptionalStepFailed { step, error }.to_string() };
    }
    let took = HumanDuration(run.recovered_at().unwrap_or(now.wall).since(run.started));
    if took <= run.rto {
        DrillVerdict::Passed
    } else {
        DrillVerdict::Failed { reason: DrillFailure::TooSlow { took, rto: run.rto }.to_string() }
    }
}

/// Requests fresh probe results and waits for the outcome condition, which may lag behind the steps.
fn await_outcome(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, missing: &Condition) -> Option<bool> {
    let deadline = match driver.outcome_deadline {
        Some(deadline) => deadline,
        None => {
            let probes = missing.subjects().iter().map(|subject| subject.probe.clone()).collect::<Vec<_>>();
            cx.effects.extend(probes.into_iter().map(EngineEffect::ProbeNow));
            *driver.outcome_deadline.insert(now.mono + OUTCOME_TIMEOUT)
        }
    };
    if now.mono < deadline {
        return Some(false);
    }
    let reason = DrillFailure::OutcomeNotMet(missing).to_string();
    Some(record_drill_verdict(&mut cx.decide_context(), now, &driver.run, DrillVerdict::Failed { reason }))
}
