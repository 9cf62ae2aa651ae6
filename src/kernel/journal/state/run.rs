//! The state machine of one run in the ledger. Any pair of state and record that is not listed is an error.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::journal::state::compacted::Keyed;
use crate::journal::state::error::RecordError;
use crate::model::indexes::StepIndex;
use crate::model::legacy::trigger::Trigger;
use crate::model::{
    Abort, ActionSpec, Applied, Divergence, DrillPart, DrillTerms, DrillVerdict, EffectKind, Epoch, GuardStop,
    HumanDuration, IncidentId, JournalEntry, Outputs, Phase, Plan, PlanHash, Purpose, ReplicationEvidence, RunId,
    RunKind, RunResult, ScenarioName, ServiceName, StepEnd, StepName, StopReason, VoteEvidence, WallTime, Writes,
};

/// The durable state of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct RunLedger {
    pub id: RunId,
    pub incident: Option<IncidentId>,
    /// The time at which its incident opened.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub opened: Option<WallTime>,
    pub scenario: ScenarioName,
    /// The service that it moves.
    pub service: ServiceName,
    pub epoch: Epoch,
    /// What it is for, and who asked for it.
    #[serde(default)]
    #[doc(hidden)]
    pub purpose: Purpose,
    /// The released view of `purpose`.
    #[cfg_attr(clippy, deprecated = "use `purpose`")]
    pub trigger: Trigger,
    /// The votes at its start.
    pub votes: Vec<VoteEvidence>,
    /// The time of the first failed observation.
    pub outage_start: WallTime,
    /// The recovery-time objective.
    pub rto: HumanDuration,
    /// The data loss predicted at its start.
    pub predicted_loss: Option<HumanDuration>,
    /// The amount of writes in the predicted loss.
    #[serde(default)]
    pub predicted_writes: Writes,
    /// The replication state that the prediction is based on.
    #[serde(default)]
    pub replication: Vec<ReplicationEvidence>,
    /// The actual data loss, measured on the old primaries once they were reachable again.
    #[serde(default)]
    pub measured: Vec<Divergence>,
    pub plan_hash: PlanHash,
    /// Its plan, pinned (S9).
    pub plan: Plan,
    /// The kind of run.
    pub kind: RunKind,
    /// The start time.
    pub started: WallTime,
    /// Its steps, in the order of the plan.
    pub steps: Vec<StepLedger>,
    /// The indexes of the steps with a recorded intent, in that order. Compensation goes in reverse.
    pub intended: Vec<usize>,
    /// Its abort, once that has begun.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[doc(hidden)]
    pub abort: Option<Abort>,
    /// The released view of `abort`.
    #[cfg_attr(clippy, deprecated = "use `abort`")]
    pub aborting: Option<(String, bool)>,
    /// The result and the end time.
    pub ended: Option<(RunResult, WallTime)>,
    /// The operator who paused this run alone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused: Option<String>,
    /// The drill's result, once its rehearsed part has finished.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub judged: Option<DrillResult>,
    /// The run that preempted this drill.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub set_aside: Option<String>,
    /// True if it finishes a move that a narrower scenario started. Both count as one failover.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) finishes_move: bool,
    /// True once it has made its target the service's active region.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_moved_roles: bool,
    /// The steps that a guard has stopped, by index.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) stops: Vec<(StepIndex, GuardStop)>,
    /// The stopped steps that timed out, each with the phase to repeat.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) rechecks: Vec<(StepIndex, Phase)>,
    /// The stopped steps whose target refused them, each with the newer epoch that the target holds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) newer_epochs: Vec<(StepIndex, Epoch)>,
    /// The changes of the traffic that the router has refused, each with the number of such attempts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) refused_routes: Vec<(StepIndex, u32)>,
    /// The changes of the traffic that the router has accepted. A stop or a retry of the step takes none of them back.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) accepted_routes: Vec<StepIndex>,
    /// False only while the snapshot of an earlier release is being read.
    #[serde(default)]
    pub(crate) has_working_fields: bool,
    /// True once a guard has found writes that only the old primary has.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) was_stranded: bool,
    /// The guard stops that an operator has overruled.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) accepted: Vec<GuardStop>,
    /// The time at which an operator last overruled a stop for a loss of writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) loss_accepted_at: Option<WallTime>,
}

/// The result of a drill.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DrillResult {
    pub verdict: DrillVerdict,
    /// The time of the verdict.
    pub at: WallTime,
    /// The time from the drill's start to the end of its recovery steps.
    pub took: Option<HumanDuration>,
}

/// A step of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StepLedger {
    /// The step's state.
    pub state: StepState,
    /// The number of recorded intents.
    pub attempts: u32,
    /// The number of those attempts that preceded an operator's newest `retry`.
    pub forgiven: u32,
    /// The target's state before the first apply.
    pub before: Value,
    /// The time of the step's newest record.
    pub changed: Option<WallTime>,
    /// The step's duration.
    pub took: Option<Duration>,
}

/// The durable state of a step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StepState {
    /// Nothing has been done.
    Pending,
    /// The intent is recorded, so the external system may have changed.
    Intended,
    /// The apply returned this outcome.
    Applied(Applied),
    /// The step is stopped and waits for an operator.
    Parked {
        /// The reason that it stopped.
        reason: String,
    },
    /// The step has finished.
    Ended(StepEnd),
    /// The step is being compensated.
    Undoing,
    /// The compensation returned this outcome.
    Undone(Applied),
}

impl StepLedger {
    /// True if the step has finished, so that its successors may start.
    pub fn is_finished(&self) -> bool {
        matches!(self.state, StepState::Ended(_))
    }
}

impl Keyed for RunLedger {
    type Key = RunId;

    fn key(&self) -> &RunId {
        &self.id
    }
}

impl RunLedger {
    /// Creates a run from its start record.
    #[allow(deprecated, reason = "it fills the released views")]
    pub(crate) fn start(at: WallTime, entry: &JournalEntry) -> Result<Self, RecordError> {
        let JournalEntry::RunStarted {
            run,
            incident,
            scenario,
            service,
            epoch,
            purpose,
            votes,
            outage_start,
            rto,
            predicted_loss,
            predicted_writes,
            replication,
            plan_hash,
            plan,
            run_kind,
        } = entry
        else {
            return Err(RecordError::NotAStart);
        };
        if plan.hash() != *plan_hash {
            return Err(RecordError::PlanHashMismatch(plan_hash.clone()));
        }
        let pending = StepLedger {
            state: StepState::Pending,
            attempts: 0,
            forgiven: 0,
            before: Value::Null,
            changed: None,
            took: None,
        };
        Ok(Self {
            id: run.clone(),
            incident: incident.clone(),
            opened: None,
            scenario: scenario.clone(),
            service: service.clone(),
            epoch: *epoch,
            purpose: purpose.clone(),
            trigger: purpose.clone().into(),
            votes: votes.clone(),
            outage_start: *outage_start,
            rto: *rto,
            predicted_loss: *predicted_loss,
            predicted_writes: *predicted_writes,
            replication: replication.clone(),
            measured: Vec::new(),
            plan_hash: plan_hash.clone(),
            steps: vec![pending; plan.steps.len()],
            plan: (**plan).clone(),
            kind: *run_kind,
            started: at,
            intended: Vec::new(),
            abort: None,
            aborting: None,
            ended: None,
            paused: None,
            judged: None,
            set_aside: None,
            finishes_move: false,
            has_moved_roles: false,
            stops: Vec::new(),
            rechecks: Vec::new(),
            newer_epochs: Vec::new(),
            refused_routes: Vec::new(),
            accepted_routes: Vec::new(),
            has_working_fields: true,
            was_stranded: false,
            accepted: Vec::new(),
            loss_accepted_at: None,
        })
    }

    #[allow(deprecated, reason = "it fills the released view")]
    pub(crate) fn set_abort(&mut self, abort: Abort) {
        self.aborting = Some((abort.cause.to_string(), abort.compensate));
        self.abort = Some(abort);
    }

    /// Returns the index of a step in the plan.
    pub fn index(&self, step: &StepName) -> Option<usize> {
        self.plan.steps.iter().position(|candidate| candidate.name == *step)
    }

    pub(crate) fn step_index(&self, step: &StepName) -> Option<StepIndex> {
        self.index(step).map(StepIndex)
    }

    pub(crate) fn step_indexes(&self) -> impl Iterator<Item = StepIndex> + use<> {
        (0..self.steps.len()).map(StepIndex)
    }

    /// True if an intent was recorded for any step other than a notification or verification.
    pub fn has_changes(&self) -> bool {
        self.intended.iter().any(|index| {
            let effect = self.plan.steps[*index].work.action().map(|spec| spec.effect);
            !matches!(effect, Some(EffectKind::Notify | EffectKind::Verify))
        })
    }

    /// True if the service runs elsewhere after this run. A restart, or a restore behind the same address, moves
    /// nothing: the next failure there is an ordinary outage.
    pub(crate) fn moves(&self) -> bool {
        self.done_actions().any(crate::plan::moves::is_move)
    }

    /// True if the run rerouted traffic.
    pub(crate) fn reroutes(&self) -> bool {
        self.done_actions().any(|spec| spec.effect == EffectKind::Route)
    }

    fn done_actions(&self) -> impl Iterator<Item = &ActionSpec> {
        let done = self.steps.iter().zip(&self.plan.steps);
        let done = done.filter(|(step, _)| matches!(step.state, StepState::Ended(StepEnd::Done { .. })));
        done.filter_map(|(_, step)| step.work.action())
    }

    /// Returns the drill's terms, if the run is a drill.
    pub fn drill(&self) -> Option<&DrillTerms> {
        match &self.purpose {
            Purpose::Drill { terms, .. } => Some(terms),
            _ => None,
        }
    }

    /// True if the run is a drill.
    pub fn is_drill(&self) -> bool {
        self.drill().is_some()
    }

    /// True if the step cleans up after a drill.
    pub(crate) fn is_cleanup(&self, index: StepIndex) -> bool {
        self.plan.steps[index].terms.drill == DrillPart::Cleanup
    }

    /// True if no new call may start for this step. The outcomes of in-flight calls are still recorded.
    pub(crate) fn is_stopped(&self, index: StepIndex) -> bool {
        self.abort.is_some() || (self.judged.is_some() && !self.is_cleanup(index))
    }

    /// True if the run no longer waits for the work that this attempt of a step has started.
    pub fn has_abandoned(&self, step: &StepName, attempt: u32) -> bool {
        self.step_index(step).is_some_and(|index| {
            let step = &self.steps[index];
            // The job of a copy serves the later steps.
            let is_over = step.is_finished() && !self.makes_copy(index);
            self.ended.is_some() || self.is_stopped(index) || is_over || step.attempts > attempt
        })
    }

    /// True if the point of no return has a recorded intent or was found already done (for example after a manual
    /// promotion).
    pub fn past_no_return(&self) -> bool {
        self.plan.point_of_no_return.as_ref().and_then(|step| self.step_index(step)).is_some_and(|index| {
            self.intended.contains(&index.0)
                || matches!(self.steps[index].state, StepState::Ended(StepEnd::Done { .. }))
        }) || self.has_moved_primary()
    }

    /// True if a step has made another server the primary of a target.
    pub(crate) fn has_moved_primary(&self) -> bool {
        let is_done = |step: &StepLedger| matches!(step.state, StepState::Ended(StepEnd::Done { .. }));
        self.plan.steps.iter().zip(&self.steps).any(|(step, state)| step.terms.roles.moves_primary() && is_done(state))
    }

    /// Returns the guard stop of this step, if any.
    pub(crate) fn guard_stop(&self, index: StepIndex) -> Option<GuardStop> {
        self.stops.iter().find(|(step, _)| *step == index).map(|(_, stop)| *stop)
    }

    /// Returns the phase to repeat for a stopped step that may resume automatically.
    pub(crate) fn recheck_phase(&self, index: StepIndex) -> Option<Phase> {
        self.rechecks.iter().find(|(step, _)| *step == index).map(|(_, phase)| *phase)
    }

    /// True if all predecessors of this step have finished. A post-recovery step also waits for all recovery steps.
    pub fn is_ready(&self, index: usize) -> bool {
        self.is_step_ready(StepIndex(index))
    }

    pub(crate) fn is_step_ready(&self, index: StepIndex) -> bool {
        let step = &self.plan.steps[index];
        if self.judged.is_some() || self.is_cleanup(index) {
            // A drill runs its cleanup steps in their own order, whatever happened to the rehearsed steps.
            let is_blocking =
                |predecessor: StepIndex| self.is_cleanup(predecessor) && !self.steps[predecessor].is_finished();
            return self.judged.is_some()
                && self.is_cleanup(index)
                && !step.after.iter().filter_map(|predecessor| self.step_index(predecessor)).any(is_blocking);
        }
        step.after.iter().all(|predecessor| {
            self.step_index(predecessor).is_some_and(|predecessor| self.steps[predecessor].is_finished())
        }) && (!step.terms.post_recovery || self.is_recovered())
    }

    /// True if all recovery steps have finished.
    pub fn is_recovered(&self) -> bool {
        self.plan.steps.iter().zip(&self.steps).all(|(step, ledger)| step.terms.post_recovery || ledger.is_finished())
    }

    /// Succeeds if at least `minimum` of these steps are done; skipped steps do not count against it. Their outputs are
    /// merged, and the last value wins for a duplicate name.
    pub(crate) fn gather(&self, members: &[StepName], minimum: usize) -> StepEnd {
        let (mut done, mut outputs, mut failed) = (0, Outputs::new(), Vec::new());
        for name in members {
            match self.step_index(name).map(|index| &self.steps[index].state) {
                Some(StepState::Ended(StepEnd::Done { outputs: step_outputs, .. })) => {
                    done += 1;
                    outputs.extend(step_outputs.clone());
                }
                Some(StepState::Ended(StepEnd::Skipped { .. })) => {}
                _ => failed.push(name.as_str()),
            }
        }
        let evidence = if members.is_empty() { "it holds".into() } else { format!("{done} of {} done", members.len()) };
        if done >= minimum.min(done + failed.len()) {
            return StepEnd::Done { evidence, already: false, outputs };
        }
        StepEnd::Failed { reason: format!("{evidence}, and {minimum} are needed; not done: {}", failed.join(", ")) }
    }

    /// Returns the time at which the last recovery step finished.
    pub fn recovered_at(&self) -> Option<WallTime> {
        let recovery_steps = self.plan.steps.iter().zip(&self.steps).filter(|(step, _)| !step.terms.post_recovery);
        if self.is_recovered() { recovery_steps.filter_map(|(_, ledger)| ledger.changed).max() } else { None }
    }

    /// Returns the time at which the run restored the service, unless it was aborted. Post-recovery steps do not affect
    /// it.
    pub fn service_restored_at(&self) -> Option<WallTime> {
        let is_aborted = self.abort.is_some() || matches!(self.ended, Some((RunResult::Aborted, _)));
        if is_aborted { None } else { self.recovered_at() }
    }

    /// Applies a record of this run.
    pub(crate) fn apply(&mut self, at: WallTime, entry: &JournalEntry) -> Result<(), RecordError> {
        let is_task = |step: &StepName| self.step_index(step).is_some_and(|index| self.is_follow_up_task(index));
        match (&self.ended, entry) {
            (None, _) => {}
            (Some((RunResult::Done, _)), JournalEntry::StepEnded { step, .. }) if is_task(step) => {}
            (Some((RunResult::Done, _)), JournalEntry::LossMeasured { .. }) => {}
            (Some(_), _) => return Err(RecordError::RunEnded(self.id.clone())),
        }
        if let Some(by) = &self.set_aside {
            return Err(RecordError::Preempted { run: self.id.clone(), by: by.clone() });
        }
        match entry {
            JournalEntry::DrillJudged { .. } | JournalEntry::RunSetAside { .. } => self.apply_to_drill(at, entry),
            JournalEntry::RunPaused { by, .. } => {
                self.paused = Some(by.clone());
                Ok(())
            }
            JournalEntry::RunResumed { .. } => {
                self.paused = None;
                Ok(())
            }
            JournalEntry::RunAborting { cause, compensate, .. } => {
                if self.abort.is_some() {
                    return Err(RecordError::AlreadyAborting);
                }
                let is_allowed = if *compensate { self.can_be_undone() } else { self.can_be_abandoned() };
                if !is_allowed {
                    return Err(RecordError::PastNoReturn);
                }
                self.set_abort(Abort { cause: cause.clone(), compensate: *compensate });
                Ok(())
            }
            JournalEntry::RunEnded { result, .. } => {
                match (result, &self.abort) {
                    _ if self.is_drill() && self.drill_result() == Some(*result) => {}
                    (RunResult::Done, None) if self.is_complete() => {}
                    (RunResult::Aborted, Some(_)) => {}
                    _ => return Err(RecordError::CannotEnd(*result)),
                }
                self.ended = Some((*result, at));
                Ok(())
            }
            JournalEntry::LossMeasured { divergence, .. } => {
                if self.ended.is_none() {
                    return Err(RecordError::RunNotEnded);
                }
                // The newest measurement of a pair wins: an old primary that still accepts writes diverges further.
                self.measured.retain(|existing| (&existing.old, &existing.new) != (&divergence.old, &divergence.new));
                self.measured.push(divergence.clone());
                Ok(())
            }
            JournalEntry::StepIntent { step, attempt, epoch, promotes, before, .. } => {
                self.apply_intent(at, step, *attempt, *epoch, promotes.as_ref(), before)
            }
            JournalEntry::StepApplied { step, .. }
            | JournalEntry::StepParked { step, .. }
            | JournalEntry::StepUnparked { step, .. }
            | JournalEntry::StepEnded { step, .. }
            | JournalEntry::CompensationIntent { step, .. }
            | JournalEntry::CompensationEnded { step, .. } => self.apply_to_step(at, step, entry),
            _ => Err(RecordError::NotARunRecord),
        }
    }

    fn apply_intent(
        &mut self,
        at: WallTime,
        name: &StepName,
        attempt: u32,
        epoch: Epoch,
        promotes: Option<&ServiceName>,
        before: &Value,
    ) -> Result<(), RecordError> {
        let index = self.step_index(name).ok_or_else(|| RecordError::NoSuchStep(name.clone()))?;
        if self.abort.is_some() {
            return Err(RecordError::Aborting);
        }
        if epoch != self.epoch {
            return Err(RecordError::WrongEpoch { epoch, current: self.epoch });
        }
        if !self.is_step_ready(index) {
            return Err(RecordError::StepNotReady(name.clone()));
        }
        if let Some(service) = promotes
            && let Some(other) = self.intended.iter().find(|other| {
                **other != index.0
                    && self.plan.steps[**other].work.action().is_some_and(|spec| spec.service.as_ref() == Some(service))
            })
        {
            return Err(RecordError::SecondPromotion {
                first: self.plan.steps[*other].name.clone(),
                service: service.clone(),
                epoch,
            });
        }
        let step = &mut self.steps[index];
        if attempt != step.attempts + 1 {
            return Err(RecordError::AttemptOutOfSequence { attempt, current: step.attempts });
        }
        match &step.state {
            StepState::Pending | StepState::Applied(_) => {}
            other => return Err(RecordError::UnexpectedIntent { state: format!("{other:?}") }),
        }
        if step.before.is_null() {
            step.before = before.clone();
        }
        step.attempts = attempt;
        step.state = StepState::Intended;
        step.changed = Some(at);
        if !self.intended.contains(&index.0) {
            self.intended.push(index.0);
        }
        Ok(())
    }

    fn apply_to_step(&mut self, at: WallTime, name: &StepName, entry: &JournalEntry) -> Result<(), RecordError> {
        let index = self.step_index(name).ok_or_else(|| RecordError::NoSuchStep(name.clone()))?;
        let undoing = self.is_undoing();
        let aborting = self.abort.is_some();
        let is_drill = self.is_drill();
        let step = &mut self.steps[index];
        let next = match (&step.state, entry) {
            (StepState::Intended, JournalEntry::StepApplied { attempt, outcome, .. }) if *attempt == step.attempts => {
                StepState::Applied(outcome.clone())
            }
            (StepState::Pending | StepState::Applied(_), JournalEntry::StepParked { reason, .. }) if !aborting => {
                StepState::Parked { reason: reason.clone() }
            }
            (
                StepState::Undone(Applied::Refused { .. } | Applied::Unknown { .. }),
                JournalEntry::StepParked { reason, .. },
            ) if is_drill => StepState::Parked { reason: reason.clone() },
            (StepState::Parked { .. }, JournalEntry::StepUnparked { .. }) => {
                step.forgiven = step.attempts;
                StepState::Pending
            }
            (
                StepState::Pending | StepState::Applied(_) | StepState::Parked { .. },
                JournalEntry::StepEnded { end, took, .. },
            ) => {
                step.took = Some(*took);
                StepState::Ended(end.clone())
            }
            (
                StepState::Pending
                | StepState::Ended(_)
                | StepState::Applied(_)
                | StepState::Parked { .. }
                | StepState::Undone(_),
                JournalEntry::CompensationIntent { epoch, .. },
            ) if undoing && *epoch == self.epoch && step.attempts > 0 => StepState::Undoing,
            (StepState::Undoing, JournalEntry::CompensationEnded { outcome, .. }) => StepState::Undone(outcome.clone()),
            (state, _) => {
                return Err(RecordError::UnexpectedStepRecord { step: name.clone(), state: format!("{state:?}") });
            }
        };
        step.state = next;
        step.changed = Some(at);
        if let JournalEntry::StepApplied { outcome, .. } = entry
            && crate::plan::moves::effect(&self.plan.steps[index]) == Some(EffectKind::Route)
        {
            self.note_answer_of_router(index, outcome);
        }
        if let JournalEntry::StepUnparked { accepted: true, .. } = entry
            && let Some(stop) = self.guard_stop(index)
        {
            self.accepted.push(stop);
            if stop.reason.is_loss() {
                self.loss_accepted_at = Some(at);
            }
        }
        self.stops.retain(|(step, _)| *step != index);
        self.rechecks.retain(|(step, _)| *step != index);
        self.newer_epochs.retain(|(step, _)| *step != index);
        if let JournalEntry::StepParked { newer_epoch: Some(epoch), .. } = entry {
            self.newer_epochs.push((index, *epoch));
        }
        if let JournalEntry::StepParked { recheck: Some(phase), .. } = entry {
            self.rechecks.push((index, *phase));
        }
        if let JournalEntry::StepParked { guard: Some(stop), .. } = entry {
            self.stops.push((index, *stop));
            self.was_stranded |= stop.reason == StopReason::StrandedWrites;
        }
        Ok(())
    }

    fn note_answer_of_router(&mut self, index: StepIndex, outcome: &Applied) {
        match outcome {
            Applied::Refused { .. } => {
                let refusals = self.route_refusals(index) + 1;
                self.refused_routes.retain(|(step, _)| *step != index);
                self.refused_routes.push((index, refusals));
            }
            Applied::Accepted { .. } if !self.accepted_routes.contains(&index) => self.accepted_routes.push(index),
            Applied::Accepted { .. } | Applied::Unknown { .. } => {}
        }
    }
}
