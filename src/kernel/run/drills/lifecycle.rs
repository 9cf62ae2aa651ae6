//! The lifecycle of a drill: rehearsal, verdict and cleanup. Any other run preempts it.
//!
//! ```text
//! RunStarted → steps → DrillJudged → compensation in reverse order, or the cleanup plan → RunEnded
//!                          ▲ a failed step, an alarm, an operator, an incident
//! ```
//! A run that starts in the meantime preempts the drill (`RunSetAside`): the drill makes no progress, and nothing waits
//! for it. Once nothing else is active, it resumes under a new epoch and cleans up.

use crate::decide::decider::Decider;
use crate::journal::state::run::{DrillResult, RunLedger, StepState};
use crate::journal::writer::Journal;
use crate::model::{
    Applied, Condition, Decision, DrillVerdict, EffectKind, Entry, HoldReason, HumanDuration, Importance, NoticeKind,
    Now, Phase, RunId, RunResult, StepEnd, Truth, WallTime,
};
use crate::run::Runs;
use crate::run::activity::{Activity, ActivityState};
use crate::run::driver::Driver;

/// Time allowed at the end of a drill for its outcome conditions to be met.
const OUTCOME_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(60);

impl RunLedger {
    /// True if all rehearsed steps have finished, except post-recovery tasks.
    fn is_rehearsed(&self) -> bool {
        let is_finished = |index: usize| {
            self.is_cleanup(index)
                || self.steps[index].is_finished()
                || (self.is_follow_up_task(index) && self.is_ready(index))
        };
        (0..self.steps.len()).all(is_finished)
    }

    /// True if the drill has a cleanup plan instead of compensation.
    fn has_cleanup(&self) -> bool {
        (0..self.steps.len()).any(|index| self.is_cleanup(index))
    }

    /// Returns the drill's result, or `None` until it has cleaned up.
    pub(crate) fn drill_result(&self) -> Option<RunResult> {
        let outcome = self.judged.as_ref()?;
        let cleaned = if self.has_cleanup() {
            (0..self.steps.len()).all(|index| !self.is_cleanup(index) || self.steps[index].is_finished())
        } else {
            let busy = |state: &StepState| matches!(state, StepState::Parked { .. } | StepState::Undoing);
            self.aborting.is_some() && !self.steps.iter().any(|step| busy(&step.state))
        };
        let result = if outcome.verdict == DrillVerdict::Passed { RunResult::Done } else { RunResult::Aborted };
        cleaned.then_some(result)
    }

    /// Returns the steps whose compensation failed, with the reasons.
    fn failed_compensations(&self) -> Vec<(usize, String)> {
        let failed = |(index, step): (usize, &crate::journal::state::run::StepLedger)| match &step.state {
            StepState::Undone(Applied::Refused { reason, .. } | Applied::Unknown { reason }) => {
                Some((index, reason.clone()))
            }
            _ => None,
        };
        self.steps.iter().enumerate().filter_map(failed).collect()
    }

    /// Returns the steps whose changes are not known to be undone after the cleanup.
    fn remaining_changes(&self) -> Vec<&str> {
        if self.has_cleanup() {
            return Vec::new();
        }
        let is_in_effect = |index: &&usize| {
            let effect = self.plan.steps[**index].work.action().map(|spec| spec.effect);
            let harmless = matches!(effect, Some(EffectKind::Notify | EffectKind::Verify));
            let refused = matches!(self.steps[**index].state, StepState::Applied(Applied::Refused { .. }));
            !harmless && !refused && !matches!(self.steps[**index].state, StepState::Undone(Applied::Accepted { .. }))
        };
        self.intended.iter().filter(is_in_effect).map(|index| self.plan.steps[*index].name.as_str()).collect()
    }

    /// Applies a record that only drills have.
    pub(crate) fn apply_to_drill(&mut self, at: WallTime, entry: &Entry) -> Result<(), String> {
        if !self.is_drill() {
            return Err("it is no drill".into());
        }
        match entry {
            Entry::DrillJudged { verdict, took, .. } if self.judged.is_none() => {
                self.judged = Some(DrillResult { verdict: verdict.clone(), at, took: *took });
                Ok(())
            }
            Entry::RunSetAside { by, .. } => {
                self.set_aside = Some(by.clone());
                Ok(())
            }
            _ => Err("it was judged already".into()),
        }
    }
}

impl Runs {
    /// Advances the drill-specific parts of a run. Returns `None` if the ordinary run logic applies.
    pub(crate) fn drive_drill(&mut self, decider: &mut Decider, now: Now, driver: &mut Driver) -> Option<bool> {
        let run = &decider.journal.ledger.runs[&driver.run];
        let terms = run.drill()?;
        if run.judged.is_some() {
            return self.drive_cleanup(decider, now, driver);
        }
        if let Some(alarm) = terms.stop_when.iter().find(|alarm| decider.monitor.truth(alarm, now.mono) == Truth::True)
        {
            let reason = format!("{alarm}, which stops it");
            return Some(decider.journal.record_drill_verdict(now, &driver.run, DrillVerdict::Aborted { reason }));
        }
        if !run.is_rehearsed() || decider.journal.is_suspended(&driver.run) {
            return None;
        }
        let missing =
            terms.outcome.iter().find(|condition| decider.monitor.truth(condition, now.mono) != Truth::True).cloned();
        let Some(missing) = missing else {
            let verdict = decider.journal.drill_verdict(now, &driver.run);
            return Some(decider.journal.record_drill_verdict(now, &driver.run, verdict));
        };
        decider.journal.await_outcome(now, driver, &missing)
    }

    /// Advances a drill after its verdict.
    fn drive_cleanup(&mut self, decider: &mut Decider, now: Now, driver: &mut Driver) -> Option<bool> {
        let run = &decider.journal.ledger.runs[&driver.run];
        if !run.has_cleanup() {
            if run.aborting.is_some() {
                return None;
            }
            let by = "the drill is over".to_owned();
            return Some(
                decider.journal.commit(now, Entry::RunAborting { run: driver.run.clone(), by, compensate: true }),
            );
        }
        let rehearsed: Vec<bool> = (0..run.steps.len()).map(|index| !run.is_cleanup(index)).collect();
        if self.drain_calls(decider, now, driver, |index| rehearsed[index]) {
            return Some(false);
        }
        match decider.journal.ledger.runs[&driver.run].drill_result() {
            Some(_) => {
                self.end_drill(decider, now, driver);
                Some(false)
            }
            None => None,
        }
    }

    /// Finishes a drill's compensation. Steps that could not be undone are stopped for an operator.
    pub(crate) fn finish_drill_compensation(&mut self, decider: &mut Decider, now: Now, driver: &mut Driver) {
        let run = &decider.journal.ledger.runs[&driver.run];
        let failed = run.failed_compensations();
        for (index, reason) in failed {
            decider.journal.stop_step(now, driver, index, format!("cleaning up after the drill failed: {reason}"));
        }
        if decider.journal.ledger.runs[&driver.run].drill_result().is_some() {
            self.end_drill(decider, now, driver);
        }
    }

    fn end_drill(&mut self, decider: &mut Decider, now: Now, driver: &Driver) {
        let Some(result) = decider.journal.ledger.runs[&driver.run].drill_result() else { return };
        if !decider.journal.commit(now, Entry::RunEnded { run: driver.run.clone(), result }) {
            return;
        }
        let run = &decider.journal.ledger.runs[&driver.run];
        let (Some(terms), Some(result_record)) = (run.drill(), &run.judged) else { return };
        let took =
            result_record.took.map(|took| format!(", recovered in {took} (RTO {})", run.rto)).unwrap_or_default();
        let remaining = run.remaining_changes();
        let remaining_note =
            if remaining.is_empty() { String::new() } else { format!("; NOT undone: {}", remaining.join(", ")) };
        let subject = format!(
            "drill of {} on {} {}{took}{remaining_note} ({})",
            run.plan.name, terms.target, result_record.verdict, run.id
        );
        // Page only if something needs attention.
        let needs_attention = !remaining.is_empty() || matches!(result_record.verdict, DrillVerdict::Failed { .. });
        let importance = if needs_attention { Importance::Page } else { Importance::Info };
        let id = run.id.clone();
        decider.journal.notify_run(now, NoticeKind::Drill, importance, &id, subject);
        let plan = decider.journal.ledger.runs[&driver.run].plan.name.clone();
        self.invalidate_plan_budget(&plan);
    }

    /// Preempts the active drill, whatever its state, because another run is about to start.
    pub(crate) fn preempt_drill(&mut self, decider: &mut Decider, now: Now, reason: &str) {
        let Some(id) = decider.journal.ledger.active_drill().map(|run| run.id.clone()) else { return };
        decider.journal.stop_drill(now, reason);
        if let Some(position) = self.drivers.iter().position(|driver| driver.run == id) {
            let driver = self.drivers.remove(position);
            let reads = driver.steps.iter().filter_map(|activity| match activity.state {
                ActivityState::Calling { call, phase: Phase::Observe | Phase::Verify, .. } => Some(call),
                _ => None,
            });
            decider.journal.effects.extend(reads.map(crate::Effect::Cancel));
        }
        if decider.journal.commit(now, Entry::RunSetAside { run: id.clone(), by: reason.to_owned() }) {
            let subject = format!("run {id} gives way: {reason}; it cleans up afterwards");
            decider.journal.notify_run(now, NoticeKind::Drill, Importance::Info, &id, subject);
        }
    }

    /// Resumes a preempted drill once no other run may be about to start. The epoch that it is granted would invalidate
    /// a pending approval request.
    pub(crate) fn resume_drill(&mut self, decider: &mut Decider, now: Now) {
        if decider.journal.ledger.active_runs().next().is_some()
            || decider.journal.ledger.paused.is_some()
            || decider.journal.doubt.is_some()
            || decider.journal.shutting_down
            || decider.monitor.tilt_until().is_some()
        {
            return;
        }
        let Some(id) = decider.journal.ledger.waiting_drill().map(|run| run.id.clone()) else { return };
        let is_settled = |decision: &Option<Decision>| {
            matches!(
                decision,
                Some(Decision::Alert | Decision::Hold(HoldReason::AlreadyRun { .. } | HoldReason::NoPlan))
            )
        };
        if decider.journal.ledger.open_incidents().any(|incident| !is_settled(&incident.decision)) {
            return;
        }
        let epoch = decider.journal.ledger.epoch.next();
        if !decider.journal.commit(now, Entry::RunTakenUp { run: id.clone(), epoch }) {
            return;
        }
        decider.journal.abandon_calls(now, &id, "the call was out when the drill gave way");
        let count = decider.journal.ledger.runs[&id].steps.len();
        self.drivers.push(Driver::new(id, crate::run::guards::precheck::Precheck::Open, vec![Activity::idle(); count]));
        self.drive(decider, now);
    }
}

impl Journal {
    /// Returns the verdict of a completed rehearsal: every step must have succeeded, within the RTO. A real run may
    /// continue past a failed step, but a drill exists to find such failures.
    fn drill_verdict(&self, now: Now, run: &RunId) -> DrillVerdict {
        let run = &self.ledger.runs[run];
        let failed = run.steps.iter().zip(&run.plan.steps).find_map(|(step, definition)| match &step.state {
            StepState::Ended(StepEnd::Failed { reason }) => Some((&definition.name, reason)),
            _ => None,
        });
        if let Some((step, reason)) = failed {
            return DrillVerdict::Failed {
                reason: format!("step {step} failed, and the plan goes on without it: {reason}"),
            };
        }
        let took = HumanDuration(run.recovered_at().unwrap_or(now.wall).since(run.started));
        if took <= run.rto {
            DrillVerdict::Passed
        } else {
            DrillVerdict::Failed { reason: format!("it took {took}, and the RTO is {}", run.rto) }
        }
    }

    /// Requests fresh probe results and waits for the outcome condition, which may lag behind the steps.
    fn await_outcome(&mut self, now: Now, driver: &mut Driver, missing: &Condition) -> Option<bool> {
        let deadline = match driver.outcome_deadline {
            Some(deadline) => deadline,
            None => {
                let probes = missing.subjects().iter().map(|subject| subject.probe.clone()).collect::<Vec<_>>();
                self.effects.extend(probes.into_iter().map(crate::Effect::ProbeNow));
                *driver.outcome_deadline.insert(now.mono + OUTCOME_TIMEOUT)
            }
        };
        if now.mono < deadline {
            return Some(false);
        }
        let reason = format!("the outcome does not hold: {missing}");
        Some(self.record_drill_verdict(now, &driver.run, DrillVerdict::Failed { reason }))
    }

    /// Fails the drill, instead of waiting for an operator, because a rehearsed step cannot be done. Returns `false` if
    /// the step is not a rehearsed step of a drill.
    pub(crate) fn fail_drill(&mut self, now: Now, driver: &mut Driver, index: usize, reason: &str) -> bool {
        let run = &self.ledger.runs[&driver.run];
        if !run.is_drill() || run.judged.is_some() {
            return false;
        }
        driver.steps[index].state = ActivityState::Idle;
        let reason = run.failure_actor(index, reason);
        self.record_drill_verdict(now, &driver.run, DrillVerdict::Failed { reason })
    }
}

/// True if a drill may compensate a step in this state automatically. Skipped steps stay as they are, and failed
/// compensations wait for an operator.
pub(crate) fn may_undo_in_drill(state: &StepState) -> bool {
    !matches!(state, StepState::Parked { .. } | StepState::Ended(StepEnd::Skipped { .. }))
}
