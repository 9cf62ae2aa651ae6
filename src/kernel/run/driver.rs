//! Drives the steps of each active run, one phase at a time.
//!
//! A step is observe → (journal intent) → apply → (journal outcome) → verify. State that must survive a crash is in the
//! ledger. The state here can be recovered by observing.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::decide::decider::Decider;
use crate::detect::monitor::Monitor;
use crate::journal::state::incident::Incident;
use crate::journal::state::run::{RunLedger, StepState};
use crate::journal::writer::Journal;
use crate::model::sabotage::{Sabotage, is_broken};
use crate::model::time_format::format_span;
use crate::model::{
    Arguments, Entry, Gate, Importance, MonoTime, NoticeKind, Now, Phase, Plan, RunId, RunKind, RunResult,
    ScenarioSettings, Step, StepCall, StepEnd, Trigger, Urgency,
};
use crate::run::Runs;
use crate::run::activity::{Activity, ActivityState, CALL_GRACE, ObservedChange};
use crate::run::guards::gate::{GateResult, PendingChange};
use crate::run::guards::precheck::Precheck;
use crate::run::overdue::Overdue;
use crate::run::shared::{SharedStep, relied_on};
use crate::run::undo::Undo;

/// Maximum duration of an observe call.
const OBSERVE_TIMEOUT: Duration = Duration::from_secs(10);
/// An apply that has not responded by then has an unknown outcome, unless the call itself does the work.
const APPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// Minimum timeout of a call, so that a step past its deadline can observe once more before reporting its outcome.
const MIN_CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// The in-memory state of an active run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Driver {
    pub(crate) run: RunId,
    #[serde(rename = "gate")]
    pub(crate) precheck: Precheck,
    pub(crate) steps: Vec<Activity>,
    pub(crate) undo: Undo,
    /// For a drill, the deadline for its outcome conditions.
    #[serde(rename = "outcome_until")]
    pub(crate) outcome_deadline: Option<MonoTime>,
    /// The changes that this run shares with earlier runs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) shared: Vec<SharedStep>,
    /// The gate in front of each step.
    #[serde(default)]
    pub(crate) gates: Vec<Option<Gate>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) pending_change: Option<PendingChange>,
    #[serde(default)]
    pub(crate) overdue: Overdue,
}

/// A run to be started, with its parameters filled in.
pub(crate) struct NewRun<'a> {
    pub(crate) scenario: &'a ScenarioSettings,
    pub(crate) incident: Option<&'a Incident>,
    pub(crate) trigger: Trigger,
    pub(crate) plan: Plan,
    pub(crate) kind: RunKind,
}

impl Driver {
    pub(crate) fn new(run: RunId, precheck: Precheck, steps: Vec<Activity>) -> Self {
        Self {
            run,
            precheck,
            steps,
            undo: Undo::default(),
            outcome_deadline: None,
            shared: Vec::new(),
            gates: Vec::new(),
            pending_change: None,
            overdue: Overdue::default(),
        }
    }

    /// True if the point of no return was observed to be in effect. Until the step's end is recorded, only this process
    /// knows; the next one observes again.
    pub(crate) fn observed_past_no_return(&self, run: &RunLedger) -> bool {
        let point = run.plan.point_of_no_return.as_ref().and_then(|step| run.index(step));
        point.is_some_and(|index| self.steps[index].observed == ObservedChange::Standing)
    }

    pub(crate) fn earliest_wake(&self) -> Option<MonoTime> {
        let steps =
            self.steps.iter().filter_map(Activity::next_wakeup).chain(self.pending_change.map(|change| change.due));
        self.precheck
            .next_wakeup()
            .into_iter()
            .chain(steps)
            .chain(self.undo.next_wakeup())
            .chain(self.outcome_deadline)
            .chain(self.overdue.wake)
            .min()
    }
}

impl Runs {
    /// Starts the plan of a scenario.
    pub(crate) fn start_run(
        &mut self,
        decider: &mut Decider,
        now: Now,
        scenario: &ScenarioSettings,
        incident: Option<&Incident>,
        trigger: Trigger,
    ) -> Option<RunId> {
        let plan = scenario.plan.as_ref().and_then(|plan| decider.monitor.settings().plan(plan))?;
        // `check` allows a scenario to name only plans whose parameters have defaults.
        let plan = plan.bind(&Arguments::new()).ok()?;
        self.start_plan(decider, now, NewRun { scenario, incident, trigger, plan, kind: RunKind::Ungraceful })
    }

    /// Starts a run.
    pub(crate) fn start_plan(&mut self, decider: &mut Decider, now: Now, new: NewRun<'_>) -> Option<RunId> {
        let NewRun { scenario, incident, trigger, plan, kind } = new;
        let outage_start = match incident {
            Some(incident) => incident.outage_start,
            None => decider.monitor.outage_start(&scenario.when, now.mono).map_or(now.wall, |at| now.wall_of(at)),
        };
        let predicted = decider.monitor.predicted_loss(scenario, now.mono).ok().flatten().map(|(loss, _)| loss);
        let predicted_writes = decider.monitor.predicted_writes(scenario, now.mono);
        let run = decider.journal.ledger.next_run(now.wall);
        let needs_precheck = !trigger.is_manual();
        let is_drill = matches!(trigger, Trigger::Drill { .. });
        if !is_drill {
            self.preempt_drill(decider, now, &format!("a run of {} starts", scenario.name));
        }
        let entry = Entry::RunStarted {
            run: run.clone(),
            incident: incident.map(|incident| incident.id.clone()),
            scenario: scenario.name.clone(),
            service: scenario.service.clone(),
            epoch: decider.journal.ledger.epoch.next(),
            trigger: trigger.clone(),
            votes: decider.monitor.evidence(&scenario.when, now),
            outage_start,
            rto: scenario.rto,
            predicted_loss: predicted,
            predicted_writes,
            replication: decider.monitor.replication_evidence(scenario, now),
            plan_hash: plan.hash(),
            plan: Box::new(plan),
            run_kind: kind,
        };
        if !decider.journal.commit(now, entry) {
            return None;
        }
        self.add_driver(decider, now, &run, needs_precheck);
        if is_drill {
            let subject = format!("run {run} started, {trigger}");
            decider.journal.notify_run(now, NoticeKind::Drill, Importance::Info, &run, subject);
            return Some(run);
        }
        let subject = format!("{} {}: run {run} started, {trigger}", scenario.severity, scenario.name);
        decider.journal.notify_run(now, NoticeKind::RunStarted, Importance::Page, &run, subject);
        Some(run)
    }

    /// Resumes the runs that the previous process or leader left. Their in-flight calls have unknown outcomes.
    pub(crate) fn recover_runs(&mut self, decider: &mut Decider, now: Now, reason: &str) {
        let active: Vec<RunId> = decider.journal.ledger.active_runs().map(|run| run.id.clone()).collect();
        for run in active {
            decider.journal.abandon_calls(now, &run, reason);
            self.recover_run(decider, now, &run);
        }
    }

    fn recover_run(&mut self, decider: &mut Decider, now: Now, run: &RunId) {
        let run = &decider.journal.ledger.runs[run];
        let needs_precheck = !run.has_changes() && !run.trigger.is_manual();
        let stopped = run.steps.iter().zip(&run.plan.steps).find_map(|(step, definition)| match &step.state {
            StepState::Parked { reason } => Some(format!("it is parked at step {}: {reason}", definition.name)),
            _ => None,
        });
        let id = run.id.clone();
        // A run that continues needs no operator, and a daemon in a restart loop must not page each time.
        let (kind, importance, subject) = match stopped {
            Some(stopped) => (NoticeKind::RunParked, Importance::Page, format!("run {id} after a restart: {stopped}")),
            None => (NoticeKind::RunStarted, Importance::Info, format!("run {id} goes on after a restart")),
        };
        self.add_driver(decider, now, &id, needs_precheck);
        // A `wait` continues from where the former leader was.
        let activities = self.drivers.last_mut().into_iter().flat_map(|driver| &mut driver.steps);
        for (activity, step) in activities.zip(&decider.journal.ledger.runs[&id].plan.steps) {
            activity.started = decider.journal.times.waits_since(&id, &step.name);
        }
        decider.journal.notify_run(now, kind, importance, &id, subject);
    }

    fn add_driver(&mut self, decider: &mut Decider, now: Now, run: &RunId, needs_precheck: bool) {
        let run = &decider.journal.ledger.runs[run];
        let (id, count, scenario) = (run.id.clone(), run.steps.len(), run.scenario.clone());
        let (shared, gates) =
            (self.register_shared_steps(&decider.journal.ledger, run), crate::plan::moves::gates(&run.plan));
        let precheck = if needs_precheck { decider.journal.begin_precheck(now, &scenario) } else { Precheck::Open };
        self.drivers.push(Driver { shared, gates, ..Driver::new(id, precheck, vec![Activity::idle(); count]) });
    }

    /// Advances all runs as far as possible. Returns true if any has finished.
    pub(crate) fn drive(&mut self, decider: &mut Decider, now: Now) -> bool {
        let mut drivers = std::mem::take(&mut self.drivers);
        let count_before = drivers.len();
        self.relied_on = relied_on(&decider.journal.ledger, &drivers);
        for driver in &mut drivers {
            // Every pass that reports progress has moved a step to a later state. The bound only guards against a bug
            // here.
            for _ in 0..(8 * (driver.steps.len() + 1)) {
                if !self.drive_once(decider, now, driver) {
                    break;
                }
            }
            decider.check_overdue(now, driver);
        }
        drivers.retain(|driver| decider.journal.ledger.is_active(&driver.run));
        self.drivers = drivers;
        self.drivers.len() < count_before
    }

    fn drive_once(&mut self, decider: &mut Decider, now: Now, driver: &mut Driver) -> bool {
        let Some(run) = decider.journal.ledger.runs.get(&driver.run).filter(|run| run.ended.is_none()) else {
            return false;
        };
        if run.is_drill()
            && let Some(progress) = self.drive_drill(decider, now, driver)
        {
            return progress;
        }
        let run = &decider.journal.ledger.runs[&driver.run];
        if run.aborting.is_some() {
            return self.drive_abort(decider, now, driver);
        }
        let has_verdict = run.judged.is_some();
        if run.is_complete() && !run.is_drill() {
            // Announce each task to its owner, even if no other step is left.
            let is_unannounced =
                |index: &usize| run.is_follow_up_task(*index) && driver.steps[*index].state == ActivityState::Idle;
            let unannounced =
                (0..run.steps.len()).find(is_unannounced).filter(|_| !decider.journal.is_suspended(&driver.run));
            if unannounced.is_some_and(|index| self.begin_step(decider, now, driver, index)) {
                return true;
            }
            self.end_run(decider, now, driver, RunResult::Done);
            return false;
        }
        if decider.drive_precheck(now, driver) {
            return true;
        }
        let mut progress = false;
        for index in 0..driver.steps.len() {
            progress |= self.drive_step(decider, now, driver, index);
            // That step may have started an abort. Do not drive the others: their records would be illegal and put the
            // state in doubt.
            let run = &decider.journal.ledger.runs[&driver.run];
            if run.aborting.is_some() || run.judged.is_some() != has_verdict {
                return true;
            }
        }
        progress || decider.watch_guards(now, driver)
    }

    fn drive_step(&mut self, decider: &mut Decider, now: Now, driver: &mut Driver, index: usize) -> bool {
        let run = &decider.journal.ledger.runs[&driver.run];
        match run.steps[index].state {
            StepState::Parked { .. } => {
                driver.steps[index].gate = None;
                self.recheck(decider, now, driver, index);
                return false;
            }
            StepState::Ended(_) | StepState::Undoing | StepState::Undone(_) => {
                (driver.steps[index].state, driver.steps[index].gate) = (ActivityState::Idle, None);
                return false;
            }
            StepState::Pending | StepState::Intended | StepState::Applied(_) => {}
        }
        let paused = decider.journal.is_suspended(&driver.run);
        if matches!(driver.steps[index].state, ActivityState::Ready { .. }) && (paused || !driver.precheck.is_open()) {
            // The observations made at the gate will be stale by the time the step continues.
            driver.steps[index].gate = None;
        }
        let activity = &driver.steps[index];
        // `resume` extends the deadlines of waiting steps by the length of the pause.
        let is_expired =
            !paused && activity.gate.is_none() && activity.deadline.is_some_and(|deadline| now.mono >= deadline);
        match &activity.state {
            ActivityState::Idle if paused || !run.is_ready(index) => false,
            ActivityState::Idle if driver.waits_for(&decider.journal.ledger, index).is_some() => false,
            ActivityState::Idle => self.begin_step(decider, now, driver, index),
            ActivityState::Unclear { .. } if paused => false,
            ActivityState::Unclear { .. } => self.begin_step(decider, now, driver, index),
            ActivityState::Calling { until, .. } if now.mono < *until + CALL_GRACE => false,
            ActivityState::Calling { call, .. } => {
                let call = *call;
                self.on_call_lost(decider, now, driver, index, call);
                true
            }
            ActivityState::Ready { .. } if paused => false,
            ActivityState::Ready { .. } if is_expired => {
                let last = activity.last_error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
                decider.journal.time_out(now, driver, index, Phase::Observe, format!("its time is over{last}"));
                true
            }
            ActivityState::Ready { before } if driver.precheck.is_open() => {
                let (before, gate) = (before.clone(), driver.gates.get(index).copied().flatten());
                match gate.map_or(GateResult::Open, |gate| decider.pass_gate(now, driver, index, gate)) {
                    GateResult::Open => self.apply_step(decider, now, driver, index, before),
                    passage => passage == GateResult::Stopped,
                }
            }
            ActivityState::Promoted { end } => {
                let end = end.clone();
                let passage = decider.pass_gate(now, driver, index, Gate::AfterPromotion);
                if passage == GateResult::Open {
                    decider.journal.end_step(now, driver, index, end);
                }
                passage != GateResult::Waiting
            }
            ActivityState::Backoff { until } if now.mono >= *until && !paused => {
                self.dispatch_call(decider, now, driver, index, Phase::Observe);
                true
            }
            ActivityState::Waiting { until } if now.mono >= *until => {
                decider.journal.end_step(now, driver, index, done("waited".to_owned(), false));
                true
            }
            ActivityState::Asking { .. } if is_expired => {
                decider.journal.fail_step(now, driver, index, "nobody answered in time".to_owned())
            }
            ActivityState::Asking { remind: Some(at) } if now.mono >= *at => {
                decider.journal.prompt_operator(now, driver, index)
            }
            ActivityState::Holding { from, .. } => {
                let from = *from;
                decider.drive_verify_probe(now, driver, index, from, is_expired)
            }
            ActivityState::Ready { .. }
            | ActivityState::Backoff { .. }
            | ActivityState::Waiting { .. }
            | ActivityState::Asking { .. } => false,
        }
    }

    /// Records the intent (S2), then makes the call.
    fn apply_step(
        &mut self,
        decider: &mut Decider,
        now: Now,
        driver: &mut Driver,
        index: usize,
        before: Value,
    ) -> bool {
        let run = &decider.journal.ledger.runs[&driver.run];
        let (step, ledger) = (&run.plan.steps[index], &run.steps[index]);
        let entry = Entry::StepIntent {
            run: run.id.clone(),
            step: step.name.clone(),
            attempt: ledger.attempts + 1,
            epoch: run.epoch,
            promotes: step.work.action().and_then(|spec| spec.service.clone()),
            before,
        };
        if is_broken(Sabotage::IntentOrder) {
            self.dispatch_call(decider, now, driver, index, Phase::Apply);
            return decider.journal.commit(now, entry);
        }
        if !decider.journal.commit(now, entry) {
            return false;
        }
        self.dispatch_call(decider, now, driver, index, Phase::Apply);
        true
    }

    /// Sends one phase of a step to the executor.
    pub(crate) fn dispatch_call(
        &mut self,
        decider: &mut Decider,
        now: Now,
        driver: &mut Driver,
        index: usize,
        phase: Phase,
    ) {
        let call = self.next_call_id();
        let run = &decider.journal.ledger.runs[&driver.run];
        let (step, ledger) = (&run.plan.steps[index], &run.steps[index]);
        // The values were validated when the step started, and the outputs of finished steps do not change.
        let Ok(Some(spec)) = run.resolved_action(index) else { return };
        let activity = &mut driver.steps[index];
        let remaining = activity.deadline.unwrap_or(now.mono).since(now.mono);
        let timeout = match phase {
            Phase::Observe if run.recheck_phase(index).is_some() => OBSERVE_TIMEOUT,
            Phase::Observe => {
                let remaining =
                    run.response_deadline(index, activity).map_or(remaining, |deadline| deadline.since(now.mono));
                remaining.clamp(MIN_CALL_TIMEOUT, OBSERVE_TIMEOUT)
            }
            Phase::Apply if spec.works => remaining.max(MIN_CALL_TIMEOUT),
            Phase::Apply | Phase::Compensate => remaining.min(APPLY_TIMEOUT).max(MIN_CALL_TIMEOUT),
            Phase::Verify => remaining.max(MIN_CALL_TIMEOUT),
        };
        let urgency = urgency(&decider.monitor, run, phase);
        let effect = StepCall {
            call,
            run: run.id.clone(),
            step: step.name.clone(),
            attempt: ledger.attempts,
            epoch: run.epoch,
            phase,
            spec,
            before: ledger.before.clone(),
            timeout,
            estimate: step.estimate.get(),
            urgency,
        };
        activity.state = ActivityState::Calling { call, phase, until: now.mono + timeout };
        decider.journal.effects.push(crate::Effect::Call(Box::new(effect)));
    }

    pub(crate) fn end_run(&mut self, decider: &mut Decider, now: Now, driver: &Driver, result: RunResult) {
        if !decider.journal.commit(now, Entry::RunEnded { run: driver.run.clone(), result }) {
            return;
        }
        let Some(run) = decider.journal.ledger.runs.get(&driver.run) else { return };
        let recovered = run.recovered_at().unwrap_or(now.wall);
        let (took, rto) = (format_span(recovered.since(run.outage_start)), format_span(run.rto.get()));
        let subject = match result {
            RunResult::Done => {
                let is_down = !run.is_failback() && decider.new_side_incident(&run.scenario).is_some();
                let caveat = if is_down { ", but the side that it moved to is down" } else { "" };
                format!("run {} done, {took} after the outage began (RTO {rto}){caveat}", run.id)
            }
            RunResult::Aborted => {
                let by = run.aborting.as_ref().map_or("", |(by, _)| by.as_str());
                format!("run {} aborted: {by}{}", run.id, format_not_undone(run))
            }
        };
        let id = run.id.clone();
        self.invalidate_plan_budget(&run.plan.name);
        decider.journal.notify_run(now, NoticeKind::RunEnded, Importance::Page, &id, subject);
    }
}

/// Returns the priority of a call where an API is rate-limited.
pub(crate) fn urgency(monitor: &Monitor, run: &RunLedger, phase: Phase) -> Urgency {
    let severity = monitor.settings().scenario_index(&run.scenario);
    Urgency {
        is_waited_for: phase == Phase::Verify,
        due: run.outage_start + run.rto.get(),
        severity: severity.unwrap_or(usize::MAX),
    }
}

impl Journal {
    /// True if the run must neither start nor time out anything now: it is paused, the state is in doubt, or the daemon
    /// is shutting down.
    pub(crate) fn is_suspended(&self, run: &RunId) -> bool {
        self.is_paused(run) || self.doubt.is_some() || self.shutting_down
    }

    /// True if the run or the whole daemon is paused.
    pub(crate) fn is_paused(&self, run: &RunId) -> bool {
        self.ledger.paused.is_some() || self.ledger.runs.get(run).is_some_and(|run| run.paused.is_some())
    }

    /// Records the end of a step, so that its successors may start.
    pub(crate) fn end_step(&mut self, now: Now, driver: &mut Driver, index: usize, end: StepEnd) {
        let step = self.ledger.runs[&driver.run].plan.steps[index].name.clone();
        let took = now.mono.since(driver.steps[index].started.unwrap_or(now.mono));
        driver.steps[index].state = ActivityState::Idle;
        let was_recovered = self.ledger.runs[&driver.run].is_recovered();
        self.commit(now, Entry::StepEnded { run: driver.run.clone(), step, end, took });
        self.notify_recovery(now, &driver.run, was_recovered);
    }

    /// Notifies operators that the recovery is complete, if post-recovery steps remain.
    pub(crate) fn notify_recovery(&mut self, now: Now, run: &RunId, was_recovered: bool) {
        let Some(run) = self.ledger.runs.get(run).filter(|run| !was_recovered && run.is_recovered()) else { return };
        let remaining = run.steps.iter().filter(|step| !step.is_finished()).count();
        if remaining == 0 || run.is_drill() {
            return;
        }
        let (took, rto) = (format_span(now.wall.since(run.outage_start)), format_span(run.rto.get()));
        let follow_up = if remaining == 1 { "1 step follows".to_owned() } else { format!("{remaining} steps follow") };
        let subject = format!("run {} has recovered, {took} after the outage began (RTO {rto}); {follow_up}", run.id);
        let id = run.id.clone();
        self.notify_run(now, NoticeKind::RunRecovered, Importance::Page, &id, subject);
    }
}

pub(crate) fn done(evidence: String, already: bool) -> StepEnd {
    StepEnd::Done { evidence, already, outputs: crate::model::Outputs::new() }
}

/// Formats the steps whose changes remain although the run was aborted.
fn format_not_undone(run: &RunLedger) -> String {
    let names: Vec<&str> = run
        .intended
        .iter()
        .filter(|index| !matches!(run.steps[**index].state, StepState::Undone(crate::model::Applied::Accepted { .. })))
        .map(|index| run.plan.steps[*index].name.as_str())
        .collect();
    if names.is_empty() { String::new() } else { format!("; NOT undone: {}", names.join(", ")) }
}

/// Returns the index and definition of a step by name.
pub(crate) fn find_step(run: &RunLedger, step: &crate::model::StepName) -> Option<(usize, Step)> {
    run.index(step).map(|index| (index, run.plan.steps[index].clone()))
}
