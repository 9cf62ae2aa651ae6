//! The checker: verifies the design's promises after each step against the simulator's own state.

mod starts;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use failoverd_kernel::journal::state::grants::Grants;
use failoverd_kernel::journal::state::ledger::Ledger;
use failoverd_kernel::journal::state::run::{RunLedger, StepState};
use failoverd_kernel::model::*;
use failoverd_kernel::{Command, EngineEvent};

use crate::setup::{NARROW, PRIMARY_PROBES};
use crate::trace::{Violation, ensure};
use crate::votes::Votes;

/// Maximum age of a valid approval.
const MAX_APPROVAL_AGE: Duration = Duration::from_secs(600);
/// Maximum age of an incident's replication state that a restarted daemon may still use.
const MAX_REPLICATION_STATE_AGE: Duration = Duration::from_secs(60);
/// Maximum age of the precheck at a run's first change.
const MAX_PRECHECK_AGE: Duration = Duration::from_secs(13);

/// The certainty about the outcome of a step's change (S8).
#[derive(Clone, Debug, PartialEq)]
enum Certainty {
    /// No outcome is in doubt.
    Resolved,
    /// A call is in flight, had an unknown outcome, or was lost in a crash.
    InDoubt,
}

/// An age, together with the monotonic time at which it was measured.
#[derive(Clone, Copy, Debug)]
struct Age(MonoTime, Duration);

impl Age {
    fn measure(now: Now, at: WallTime) -> Self {
        Self(now.mono, now.wall.since(at))
    }

    fn at(self, now: MonoTime) -> Duration {
        self.1 + now.since(self.0)
    }
}

/// Facts that the simulator knows at the start of a run and the engine does not.
#[derive(Clone, Copy, Debug)]
pub struct GroundTruth {
    /// The time at which the primary actually went down.
    pub down_since: Option<MonoTime>,
    /// The actual data loss if the standby is promoted.
    pub loss: Duration,
}

#[derive(Debug)]
pub struct Checker {
    /// The correct settings, even if a mutation gives the engine different ones.
    pub settings: Settings,
    pub votes: Votes,
    /// A second ledger, holding only the records that this daemon knows to be durable.
    pub durable_ledger: Ledger,
    /// The epochs that may make calls, according to the durable records.
    pub grants: Grants,
    /// Like `durable_ledger`, plus the records that are decided but not yet written.
    decided_ledger: Ledger,
    pub in_doubt: bool,
    pub doubt_paged: bool,
    /// True once the daemon has been asked to shut down.
    pub shutting_down: bool,
    /// The ages of each run's start and end. The wall clock is read once per incarnation, so a later clock jump does
    /// not change them.
    run_ages: BTreeMap<RunId, (Age, Option<Age>)>,
    /// The age of each open incident's outage.
    outage_ages: BTreeMap<IncidentId, Age>,
    highest_epoch: Epoch,
    pub plans: BTreeMap<RunId, Plan>,
    pub paged_runs: BTreeSet<RunId>,
    call_states: BTreeMap<(RunId, StepName), (CallId, Certainty)>,
    /// The time at which this incarnation started to decide.
    deciding_since: MonoTime,
    /// The start time of each run in this incarnation.
    run_start_times: BTreeMap<RunId, MonoTime>,
    is_manual_command: bool,
    retried: BTreeSet<StepName>,
}

impl Checker {
    pub fn new(settings: Settings) -> Self {
        Self {
            settings,
            votes: Votes::default(),
            durable_ledger: Ledger::default(),
            grants: Grants::default(),
            decided_ledger: Ledger::default(),
            in_doubt: false,
            doubt_paged: false,
            shutting_down: false,
            run_ages: BTreeMap::new(),
            outage_ages: BTreeMap::new(),
            highest_epoch: Epoch::default(),
            plans: BTreeMap::new(),
            paged_runs: BTreeSet::new(),
            call_states: BTreeMap::new(),
            deciding_since: MonoTime::ZERO,
            run_start_times: BTreeMap::new(),
            is_manual_command: false,
            retried: BTreeSet::new(),
        }
    }

    /// Records a crash: the votes are lost, and the outcomes of in-flight calls will never be received.
    pub fn on_crash(&mut self) {
        self.votes.reset();
        self.in_doubt = false;
        self.doubt_paged = false;
        self.shutting_down = false;
        self.forget_calls();
    }

    /// Invalidates the call IDs. A new incarnation numbers its calls from the start, and a follower waits for none.
    fn forget_calls(&mut self) {
        self.call_states.values_mut().for_each(|(call, _)| *call = CallId(u64::MAX));
    }

    /// Loads the journal with which a cluster member starts.
    pub fn load_journal(&mut self, records: &[JournalRecord]) -> Result<(), Violation> {
        self.durable_ledger = Ledger::default();
        self.grants = Grants::default();
        self.apply_records(records)
    }

    fn apply_records(&mut self, records: &[JournalRecord]) -> Result<(), Violation> {
        for record in records {
            match &record.entry {
                JournalEntry::RunStarted { run, plan, .. } => {
                    self.plans.insert(run.clone(), (**plan).clone());
                }
                // Another daemon made this call, so its outcome must be observed.
                JournalEntry::StepIntent { run, step, .. } => {
                    self.call_states.insert((run.clone(), step.clone()), (CallId(u64::MAX), Certainty::InDoubt));
                }
                JournalEntry::CompensationIntent { run, step, .. } => {
                    self.call_states.insert((run.clone(), step.clone()), (CallId(u64::MAX), Certainty::InDoubt));
                }
                JournalEntry::StepApplied {
                    run,
                    step,
                    outcome: Applied::Accepted { .. } | Applied::Refused { .. },
                    ..
                }
                | JournalEntry::StepEnded { run, step, end: StepEnd::Done { .. }, .. } => {
                    self.call_states.insert((run.clone(), step.clone()), (CallId(u64::MAX), Certainty::Resolved));
                }
                _ => {}
            }
            self.durable_ledger.apply_record(record).map_err(|illegal| Violation::new("S12", illegal.to_string()))?;
            self.grants.track(&record.entry);
        }
        self.highest_epoch = self.highest_epoch.max(self.durable_ledger.epoch);
        Ok(())
    }

    /// Applies records replicated from the leader. None is older than `within`, regardless of the writer's clock.
    pub fn on_replicated(
        &mut self,
        now: Now,
        records: &[JournalRecord],
        max_age: Option<Duration>,
    ) -> Result<(), Violation> {
        for record in records {
            let wall = max_age.map_or(now.wall, |max_age| record.at + now.wall.since(record.at).min(max_age));
            self.record_ages(Now { wall, ..now }, record);
        }
        self.apply_records(records)?;
        self.decided_ledger = self.durable_ledger.clone();
        Ok(())
    }

    /// Records that this member has become the leader.
    pub fn on_elected(&mut self, now: Now) {
        self.deciding_since = now.mono;
        self.run_start_times.clear();
        self.is_manual_command = false;
        self.restore_replication_state(now);
    }

    /// Records that this member has stepped down. Decisions that are not durable are discarded.
    pub fn on_step_down(&mut self, now: Now) {
        self.forget_calls();
        (self.in_doubt, self.doubt_paged) = (self.shutting_down, false);
        if self.decided_ledger != self.durable_ledger {
            self.decided_ledger = self.durable_ledger.clone();
            self.recompute_ages(now);
        }
    }

    pub fn on_start(&mut self, now: Now) {
        self.deciding_since = now.mono;
        self.run_start_times.clear();
        self.votes.started = now.mono;
        self.is_manual_command = false;
        self.decided_ledger = self.durable_ledger.clone();
        self.recompute_ages(now);
        self.restore_replication_state(now);
    }

    fn recompute_ages(&mut self, now: Now) {
        let age = |run: &RunLedger| (Age::measure(now, run.started), run.ended.map(|(_, at)| Age::measure(now, at)));
        self.run_ages = self.durable_ledger.runs.values().map(|run| (run.id.clone(), age(run))).collect();
        let open = self.durable_ledger.incidents.values().filter(|incident| incident.closed.is_none());
        self.outage_ages =
            open.map(|incident| (incident.id.clone(), Age::measure(now, incident.outage_start))).collect();
    }

    fn restore_replication_state(&mut self, now: Now) {
        for scenario in &self.settings.scenarios {
            let Some(incident) = self.durable_ledger.open_incident(&scenario.name) else { continue };
            let recorded_at = incident.replication_seen.unwrap_or(incident.opened);
            if recorded_at <= now.wall && now.wall.since(recorded_at) <= MAX_REPLICATION_STATE_AGE {
                incident.replication.iter().for_each(|state| self.votes.restore_evidence(now, state));
            }
        }
    }

    /// Records an event that is about to be delivered to the engine.
    pub fn on_event(&mut self, now: Now, event: &EngineEvent) {
        self.is_manual_command =
            matches!(event, EngineEvent::Command { command: Command::Failover { .. } | Command::Execute { .. }, .. });
        match event {
            EngineEvent::Probed { probe, started, observation } => {
                if let Some(settings) = self.settings.probe(probe).cloned() {
                    self.votes.record_observation(&settings, *started, observation);
                }
            }
            EngineEvent::PeerVote { .. } => self.votes.record_vote(event, now.mono),
            EngineEvent::Ballot { .. } => panic!("the peers here vote one by one"),
            EngineEvent::Stalled { .. } => self.votes.record_stall(now.mono + self.settings.tilt_for.get()),
            EngineEvent::StateInDoubt { .. } => self.in_doubt = true,
            EngineEvent::Reload(settings) => self.settings = (**settings).clone(),
            EngineEvent::Outcome { call, outcome, .. } => self.on_outcome(*call, outcome),
            EngineEvent::Command { command: Command::StepRetry { step, .. }, .. } => {
                self.retried.insert(step.clone());
            }
            EngineEvent::Command { command: Command::RetrySteps { steps }, .. } => {
                self.retried.extend(steps.iter().map(|retried| retried.step.clone()));
            }
            // A daemon that is shutting down starts nothing, like one whose state is in doubt.
            EngineEvent::Ending => (self.in_doubt, self.shutting_down) = (true, true),
            EngineEvent::Tick
            | EngineEvent::Command { .. }
            | EngineEvent::QueuedCommand { .. }
            | EngineEvent::Refused { .. }
            | EngineEvent::Leads { .. }
            | EngineEvent::Follows { .. }
            | EngineEvent::Replicated { .. }
            | EngineEvent::LeadsApart { .. }
            | EngineEvent::StoreReached { .. }
            | EngineEvent::JournalReadable { .. } => {}
            other => unreachable!("the checker does not know {other:?}"),
        }
        self.votes.update_confirmation(&self.settings, now.mono);
    }

    pub fn was_retried(&self, step: &StepName) -> bool {
        self.retried.contains(step)
    }

    fn on_outcome(&mut self, call: CallId, outcome: &CallOutcome) {
        let Some((_, certainty)) = self.call_states.values_mut().find(|(last, _)| *last == call) else { return };
        match outcome {
            CallOutcome::Applied(Applied::Unknown { .. }) | CallOutcome::Observed(Observed::Unknown { .. }) => {}
            CallOutcome::Verified(_) => {}
            CallOutcome::Applied(_)
            | CallOutcome::Observed(_)
            | CallOutcome::NotPermitted { .. }
            | CallOutcome::Progress { .. } => {
                *certainty = Certainty::Resolved;
            }
        }
    }

    pub fn on_notice(&mut self, notice: &Notice) {
        if notice.importance != Importance::Page {
            return;
        }
        match notice.kind {
            NoticeKind::RunParked => self.paged_runs.extend(notice.run.clone()),
            NoticeKind::Daemon => self.doubt_paged = true,
            _ => {}
        }
    }

    /// Checks a record that the engine has decided to write.
    pub fn check_record(&mut self, now: Now, record: &JournalRecord, truth: GroundTruth) -> Result<(), Violation> {
        match &record.entry {
            JournalEntry::RunStarted { .. } => self.check_run_start(now, &record.entry, truth)?,
            JournalEntry::RunTakenUp { epoch, .. } => self.check_epoch_grant(*epoch)?,
            JournalEntry::LeaderChanged { member, epoch, .. } => {
                match (self.decided_ledger.active_runs().next(), epoch) {
                    (Some(run), None) => {
                        return Err(Violation::new(
                            "S3",
                            format!("{member} takes {} over under its old epoch", run.id),
                        ));
                    }
                    (_, epoch) => epoch.map_or(Ok(()), |epoch| self.check_epoch_grant(epoch))?,
                }
            }
            JournalEntry::IncidentOpened { replication, .. } | JournalEntry::ReplicationSeen { replication, .. } => {
                replication.iter().try_for_each(|state| self.check_evidence(now, state))?;
            }
            _ => {}
        }
        self.record_ages(now, record);
        self.decided_ledger.apply_record(record).map_err(|illegal| Violation::new("S12", illegal.to_string()))
    }

    fn check_epoch_grant(&self, epoch: Epoch) -> Result<(), Violation> {
        ensure(epoch > self.highest_epoch, "S3", || format!("{epoch} is granted after {}", self.highest_epoch))
    }

    fn record_ages(&mut self, now: Now, record: &JournalRecord) {
        match &record.entry {
            JournalEntry::IncidentOpened { incident, outage_start, .. } => {
                self.outage_ages.insert(incident.clone(), Age::measure(now, *outage_start));
            }
            JournalEntry::RunStarted { run, .. } => {
                self.run_ages.insert(run.clone(), (Age::measure(now, now.wall), None));
            }
            JournalEntry::RunEnded { run, .. } => {
                self.run_ages.entry(run.clone()).and_modify(|(_, end)| *end = Some(Age::measure(now, now.wall)));
            }
            _ => {}
        }
    }

    /// Records that the daemon knows one of its own records to be durable.
    pub fn on_durable(&mut self, record: &JournalRecord) -> Result<(), Violation> {
        if let JournalEntry::RunStarted { run, plan, .. } = &record.entry {
            self.plans.insert(run.clone(), (**plan).clone());
        }
        self.durable_ledger.apply_record(record).map_err(|illegal| Violation::new("S12", illegal.to_string()))?;
        self.grants.track(&record.entry);
        self.highest_epoch = self.highest_epoch.max(self.durable_ledger.epoch);
        Ok(())
    }

    /// Checks a call at the time when the engine decides on it. Later waits in the driver do not affect this check.
    pub fn check_call_decision(&self, now: Now, call: &StepCall) -> Result<(), Violation> {
        let Some(run) = self.decided_ledger.runs.get(&call.run) else { return Ok(()) };
        let pinned = self.pinned_action(run, &call.step);
        ensure(pinned == Some(&call.spec), "S9", || format!("{} is not what {} began with", call.step, call.run))?;
        if matches!(call.phase, Phase::Observe | Phase::Verify) {
            return Ok(());
        }
        ensure(!self.in_doubt, "S11", || format!("{:?} of {} in doubt", call.phase, call.step))?;
        self.check_order(run, &call.step, call.phase)?;
        if call.phase == Phase::Apply {
            let paused = self.decided_ledger.paused.as_ref();
            ensure(paused.is_none(), "S11", || format!("{} is changed in a pause by {paused:?}", call.step))?;
        }
        if call.phase == Phase::Apply && !matches!(call.spec.effect, EffectKind::Notify | EffectKind::Verify) {
            self.check_precheck(now, run, &call.step)?;
        }
        Ok(())
    }

    /// Returns the step's action as pinned at the start of the run. The run's own record may not be durable yet.
    fn pinned_action<'a>(&'a self, run: &'a RunLedger, step: &StepName) -> Option<&'a ActionSpec> {
        let plan = self.plans.get(&run.id).unwrap_or(&run.plan);
        plan.step(step).and_then(|step| step.work.action())
    }

    /// Checks a call that is being handed to the executor.
    pub fn check_call(&mut self, call: &StepCall) -> Result<(), Violation> {
        self.check_outcome_resolved(call)?;
        let Some(run) = self.durable_ledger.runs.get(&call.run) else {
            return Err(Violation::new("S2", format!("a call of {}, which is not in the journal", call.run)));
        };
        ensure(run.ended.is_none(), "S10", || format!("{} was called after the end of {}", call.step, call.run))?;
        if matches!(call.phase, Phase::Observe | Phase::Verify) {
            return Ok(());
        }
        self.check_call_epoch(call)?;
        let state = run.index(&call.step).map(|index| &run.steps[index]);
        let intended = match call.phase {
            Phase::Apply => state.is_some_and(|s| s.state == StepState::Intended && s.attempts == call.attempt),
            _ => state.is_some_and(|s| s.state == StepState::Undoing),
        };
        ensure(intended, "S2", || {
            format!("{:?} of {}, and its intent is not durable: {state:?}", call.phase, call.step)
        })
    }

    /// Checks that a change is not sent under an epoch known to be superseded by another leader or by a later run of
    /// the same service (S3).
    pub fn check_call_epoch(&self, call: &StepCall) -> Result<(), Violation> {
        let service = self.durable_ledger.runs.get(&call.run).map(|run| &run.service);
        let service_runs = self.durable_ledger.runs.values().filter(|run| Some(&run.service) == service);
        let newest = service_runs.map(|run| run.epoch).max().unwrap_or_default();
        ensure(call.epoch >= newest, "S3", || {
            format!("{} under {}, and {newest} was granted to its service", call.step, call.epoch)
        })
    }

    /// Checks that the fence precedes the promotion (S7) and that the promotion precedes the traffic move (S6).
    fn check_order(&self, run: &RunLedger, step: &StepName, phase: Phase) -> Result<(), Violation> {
        let (prefix, name) =
            step.as_str().rsplit_once('-').map_or(("", step.as_str()), |(prefix, name)| (prefix, name));
        let required = match name {
            "promote" => ("S7", "fence"),
            "route" => ("S6", "promote"),
            _ => return Ok(()),
        };
        let predecessor = if prefix.is_empty() { required.1.to_owned() } else { format!("{prefix}-{}", required.1) };
        let is_finished = run.index(&predecessor.as_str().into()).is_none_or(|index| run.steps[index].is_finished());
        ensure(phase != Phase::Apply || is_finished, required.0, || {
            format!("{step} of {} before {}", run.id, required.1)
        })
    }

    /// Checks that a precheck preceded the first change of a run that was not started manually.
    fn check_precheck(&self, now: Now, run: &RunLedger, step: &StepName) -> Result<(), Violation> {
        let is_change = |index: &&usize| {
            let effect = run.plan.steps[**index].work.action().map(|spec| spec.effect);
            !matches!(effect, Some(EffectKind::Notify | EffectKind::Verify))
        };
        let is_first = run.intended.iter().find(is_change).is_some_and(|index| run.plan.steps[*index].name == *step);
        let is_only_attempt = run.intended.iter().filter(is_change).count() == 1
            && run.index(step).is_some_and(|i| run.steps[i].attempts == 1);
        if !is_first || !is_only_attempt || matches!(run.purpose, Purpose::Manual { .. }) {
            return Ok(());
        }
        // The scenario may have been reloaded since. Every broad scenario requires at least two of three probes.
        let minimum: (&[&str], usize) =
            if run.scenario.as_str() == NARROW { (&["db"], 1) } else { (&PRIMARY_PROBES, 2) };
        let run_start = self.run_start_times.get(&run.id).copied().unwrap_or(self.deciding_since);
        let since = run_start.max(now.mono.minus(MAX_PRECHECK_AGE));
        let was_prechecked = self.votes.precheck_saw_down(&self.settings, minimum, since, now.mono);
        ensure(was_prechecked, "S4", || format!("{step} of {} without a last look that saw the primary down", run.id))
    }

    fn check_outcome_resolved(&mut self, call: &StepCall) -> Result<(), Violation> {
        let key = (call.run.clone(), call.step.clone());
        let (_, certainty) = self.call_states.get(&key).cloned().unwrap_or((call.call, Certainty::Resolved));
        // Another leader may have observed the step and then stopped it. A stopped step is only verified again.
        let is_stopped = self.decided_ledger.runs.get(&call.run).is_some_and(|run| {
            run.index(&call.step).is_some_and(|index| matches!(run.steps[index].state, StepState::Parked { .. }))
        });
        let certainty = if is_stopped && call.phase == Phase::Verify { Certainty::Resolved } else { certainty };
        if call.phase != Phase::Observe {
            ensure(certainty == Certainty::Resolved, "S8", || {
                format!("{:?} of {} before it was seen what the last call did", call.phase, call.step)
            })?;
        }
        let certainty = match call.phase {
            Phase::Apply | Phase::Compensate => Certainty::InDoubt,
            Phase::Observe | Phase::Verify => certainty,
        };
        self.call_states.insert(key, (call.call, certainty));
        Ok(())
    }

    /// Checks, between two events, that the engine's ledger equals the durable one.
    pub fn check_ledger_matches(&self, engine_ledger: &Ledger) -> Result<(), Violation> {
        ensure(*engine_ledger == self.durable_ledger, "S12", || {
            format!("the engine is at record {}, the journal at {}", engine_ledger.seq, self.durable_ledger.seq)
        })
    }

    /// Returns true if the run cannot make progress without an operator.
    pub fn is_stuck(run: &RunLedger) -> bool {
        let is_stopped = |index: usize| matches!(run.steps[index].state, StepState::Parked { .. });
        let is_runnable = |index: usize| !run.steps[index].is_finished() && !is_stopped(index) && run.is_ready(index);
        let steps = 0..run.steps.len();
        run.abort.is_none() && steps.clone().any(is_stopped) && !steps.clone().any(is_runnable)
    }
}
