//! The engine test harness: virtual time, scripted probes, targets that accept every call unless scripted otherwise,
//! and an in-memory journal.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use failoverd_kernel::journal::state::ledger::Ledger;
use failoverd_kernel::journal::state::run::{RunLedger, StepState};
use failoverd_kernel::model::*;
use failoverd_kernel::{Answer, Command, Engine, EngineEffect, EngineEvent, Refusal, StepDownReason};

use crate::settings::*;
use crate::support::{START_WALL_MS, now_at};

/// A target's scripted response to a call.
#[derive(Clone, Debug)]
pub enum Reply {
    /// Returns the outcome without changing the target.
    Return(CallOutcome),
    /// Performs the call, then returns the outcome.
    PerformAndReturn(CallOutcome),
    /// Never responds.
    Hang,
}

pub struct Harness {
    pub engine: Engine,
    pub now: Now,
    pub durable: Vec<JournalRecord>,
    pub notices: Vec<Notice>,
    pub effects: Vec<EngineEffect>,
    /// Every call that was made, in order.
    pub calls: Vec<StepCall>,
    /// The steps whose change is currently applied.
    pub applied_steps: BTreeSet<StepName>,
    /// True if `EngineEffect::ProbeNow` triggers a probe attempt.
    pub serves_probe_now: bool,
    /// Offset of the wall clock, in milliseconds. Positive is forward.
    pub clock_offset_ms: i64,
    pending: VecDeque<EngineEffect>,
    bad_since: BTreeMap<(VantageId, ProbeName), MonoTime>,
    dispatching: bool,
    observations: BTreeMap<ProbeName, ProbeObservation>,
    script: BTreeMap<(StepName, Phase), VecDeque<Reply>>,
    settings: Settings,
}

impl Harness {
    /// Creates a newly started daemon. All probes are up, and the standby lags by 100 ms.
    pub fn new(settings: Settings) -> Self {
        let now = now_at(0);
        let engine = Engine::from_records(settings.clone(), &[], now).unwrap();
        let observations = settings.probes.iter().map(|probe| (probe.name.clone(), up())).collect();
        let mut harness = Self {
            engine,
            now,
            durable: Vec::new(),
            notices: Vec::new(),
            effects: Vec::new(),
            calls: Vec::new(),
            applied_steps: BTreeSet::new(),
            serves_probe_now: true,
            clock_offset_ms: 0,
            pending: VecDeque::new(),
            bad_since: BTreeMap::new(),
            dispatching: false,
            observations,
            script: BTreeMap::new(),
            settings,
        };
        harness.set_observation("standby", lagging(Duration::from_millis(100)));
        let effects = harness.engine.start(now, "test");
        harness.dispatch(effects);
        harness
    }

    /// Creates a cluster member that is not the leader.
    pub fn follower(settings: Settings) -> Self {
        let mut harness = Self::new(settings.clone());
        harness.engine = Engine::from_records(settings, &[], harness.now).unwrap();
        harness.durable.clear();
        harness.effects.clear();
        harness.notices.clear();
        harness.engine.join();
        let effects = harness.engine.start(harness.now, "test");
        harness.dispatch(effects);
        harness
    }

    /// Gives up leadership, keeping only the first `durable_len` journal records.
    pub fn step_down(&mut self, durable_len: usize) {
        self.durable.truncate(durable_len);
        let ledger = Ledger::from_records(&self.durable).unwrap();
        let effects = self.engine.resign(
            self.now,
            ledger,
            &StepDownReason::Lost { why: "the lease was not renewed in time".into() },
        );
        self.pending.clear();
        self.dispatch(effects);
    }

    /// Delivers records replicated from another leader.
    pub fn replicate(&mut self, records: &[JournalRecord]) {
        self.durable.extend(records.iter().cloned());
        self.send_event(EngineEvent::Replicated { records: records.to_vec(), within: None });
    }

    /// Creates a daemon and runs it for twenty healthy seconds.
    pub fn settled(settings: Settings) -> Self {
        let mut harness = Self::new(settings);
        harness.run_for(20);
        harness
    }

    /// Creates a settled daemon whose primary region has been down for `seconds`.
    pub fn in_outage(settings: Settings, seconds: u64) -> Self {
        let mut harness = Self::settled(settings);
        harness.start_outage();
        harness.run_for(seconds);
        harness
    }

    /// Restarts the daemon from at most the first `records` durable records.
    pub fn restart(&mut self, records: usize) {
        self.durable.truncate(records);
        self.engine = Engine::from_records(self.settings.clone(), &self.durable, self.now).unwrap();
        let effects = self.engine.start(self.now, "test");
        self.dispatch(effects);
    }

    /// Removes all scenarios from the configuration that the next restart uses.
    pub fn clear_scenarios(&mut self) {
        self.settings.scenarios.clear();
    }

    pub fn set_observation(&mut self, probe: &str, observation: ProbeObservation) {
        self.observations.insert(probe.into(), observation);
    }

    pub fn fail_probes(&mut self, probes: &[&str]) {
        probes.iter().for_each(|probe| self.set_observation(probe, failing_probe()));
    }

    /// Takes the primary region down and disconnects the standby from it.
    pub fn start_outage(&mut self) {
        self.fail_probes(&PRIMARY_PROBES);
        self.set_observation("standby", disconnected_standby());
    }

    pub fn end_outage(&mut self) {
        for probe in PRIMARY_PROBES {
            self.set_observation(probe, up());
        }
        self.set_observation("standby", lagging(Duration::ZERO));
    }

    /// Queues replies for a step's target. Default behavior resumes once they are used up.
    pub fn script_replies(&mut self, step: &str, phase: Phase, replies: impl IntoIterator<Item = Reply>) {
        self.script.entry((step.into(), phase)).or_default().extend(replies);
    }

    /// Scripts the same reply for the next 200 calls.
    pub fn script_always(&mut self, step: &str, phase: Phase, reply: &Reply) {
        self.script_replies(step, phase, std::iter::repeat_n(reply.clone(), 200));
    }

    pub fn clear_script(&mut self, step: &str, phase: Phase) {
        self.script.remove(&(step.into(), phase));
    }

    /// Advances time. Each probe runs once a second, and the engine is woken when it requests it.
    pub fn run_for(&mut self, seconds: u64) {
        let end = self.now.mono + Duration::from_secs(seconds);
        while self.now.mono < end {
            self.advance();
        }
    }

    /// Advances to the next full second, so that several harnesses stay in step.
    pub fn advance_to_next_second(&mut self) {
        let second = self.now.mono.0 / 1_000_000_000;
        while self.now.mono.0 / 1_000_000_000 == second {
            self.advance();
        }
    }

    /// Advances to the next second's probe round, or to the engine's next wake-up if that is earlier.
    pub fn advance(&mut self) {
        let second = MonoTime((self.now.mono.0 / 1_000_000_000 + 1) * 1_000_000_000);
        match self.engine.next_wake().filter(|wake| *wake < second && *wake > self.now.mono) {
            Some(wake) => {
                self.set_time(wake);
                self.send_event(EngineEvent::Tick);
            }
            None => {
                self.set_time(second);
                // An attempt takes a little time, so one that was in flight cannot satisfy a probe request made now.
                let started = self.now.mono.minus(Duration::from_millis(5));
                for probe in self.settings.probes.clone() {
                    self.run_probe(&probe.name, started);
                }
                if self.engine.next_wake().is_some_and(|wake| wake <= self.now.mono) {
                    self.send_event(EngineEvent::Tick);
                }
            }
        }
    }

    fn run_probe(&mut self, probe: &ProbeName, started: MonoTime) {
        let observation = self.observations[probe].clone();
        self.send_event(EngineEvent::Probed { probe: probe.clone(), started, observation });
    }

    pub fn vote(&mut self, vantage: &str, domain: &str, probe: &str, health: Health) {
        let key = (VantageId::from(vantage), ProbeName::from(probe));
        let first_bad = match health {
            Health::Down => Some(*self.bad_since.entry(key).or_insert(self.now.mono)),
            Health::Up | Health::Unknown => {
                self.bad_since.remove(&key);
                None
            }
        };
        self.send_event(EngineEvent::PeerVote {
            vantage: vantage.into(),
            domain: domain.into(),
            probe: probe.into(),
            health,
            seen: self.now.mono,
            first_bad,
            degraded: false,
            cause: None,
        });
    }

    pub fn set_time(&mut self, mono: MonoTime) {
        let jump = mono.since(self.now.mono);
        self.now.mono = mono;
        self.now.wall = WallTime(START_WALL_MS + (mono.0 / 1_000_000) as i64 - 1000 + self.clock_offset_ms);
        assert!(jump < Duration::from_secs(1000), "a jump by {jump:?}");
    }

    pub fn send_event(&mut self, event: EngineEvent) {
        let effects = self.engine.process(self.now, event);
        self.dispatch(effects);
    }

    pub fn reload(&mut self, settings: Settings) {
        for probe in &settings.probes {
            self.observations.entry(probe.name.clone()).or_insert_with(up);
        }
        self.settings = settings.clone();
        self.send_event(EngineEvent::Reload(Box::new(settings)));
    }

    pub fn command(&mut self, command: Command) -> Result<Answer, Refusal> {
        self.command_by("ann", command)
    }

    pub fn command_by(&mut self, by: &str, command: Command) -> Result<Answer, Refusal> {
        self.command_as(by, access::Role::Approver, command)
    }

    pub fn command_as(&mut self, by: &str, role: access::Role, command: Command) -> Result<Answer, Refusal> {
        let effects = self.engine.process(self.now, EngineEvent::Command { by: by.into(), role, command });
        let reply = effects.iter().find_map(|effect| match effect {
            EngineEffect::Reply(reply) => Some(reply.clone()),
            _ => None,
        });
        self.dispatch(effects);
        reply.expect("a reply to every command")
    }

    pub fn dispatch(&mut self, effects: Vec<EngineEffect>) {
        for effect in effects {
            self.effects.push(effect.clone());
            match effect {
                EngineEffect::Journal(records) => self.durable.extend(records),
                EngineEffect::Notify(notice) => self.notices.push(notice),
                EngineEffect::ProbeNow(_) | EngineEffect::Call(_) => self.pending.push_back(effect),
                EngineEffect::Cancel(_)
                | EngineEffect::Pace { .. }
                | EngineEffect::Reply(_)
                | EngineEffect::CheckMove { .. }
                | EngineEffect::HandOver { .. } => {}
                other => unreachable!("the harness cannot execute {other:?}"),
            }
        }
        assert_eq!(self.durable.len() as u64, self.engine.ledger().seq, "a record that was not handed out");
        if std::mem::replace(&mut self.dispatching, true) {
            return;
        }
        while let Some(effect) = self.pending.pop_front() {
            match effect {
                EngineEffect::Call(call) => self.dispatch_call(*call),
                EngineEffect::ProbeNow(probe) if self.serves_probe_now => {
                    let started = self.now.mono;
                    self.set_time(started + Duration::from_millis(1));
                    self.run_probe(&probe, started);
                }
                _ => {}
            }
        }
        self.dispatching = false;
    }

    fn dispatch_call(&mut self, call: StepCall) {
        self.calls.push(call.clone());
        let scripted = self.script.get_mut(&(call.step.clone(), call.phase)).and_then(VecDeque::pop_front);
        let outcome = match scripted {
            Some(Reply::Hang) => return,
            Some(Reply::Return(outcome)) => outcome,
            Some(Reply::PerformAndReturn(outcome)) => {
                self.perform(&call);
                outcome
            }
            None => self.perform(&call),
        };
        self.send_event(EngineEvent::Outcome { call: call.call, outcome, blocker: None });
    }

    /// Performs the call as a well-behaved target would.
    fn perform(&mut self, call: &StepCall) -> CallOutcome {
        let evidence = format!("{} of {}", call.phase_name(), call.step);
        let key = change_key(call);
        match call.phase {
            Phase::Observe if self.applied_steps.contains(&key) => CallOutcome::Observed(Observed::Done { evidence }),
            Phase::Observe => not_done(),
            Phase::Verify => CallOutcome::Verified(Verified::yes(evidence)),
            Phase::Apply => {
                self.applied_steps.insert(key);
                CallOutcome::Applied(Applied::Accepted { evidence })
            }
            Phase::Compensate => {
                self.applied_steps.remove(&key);
                CallOutcome::Applied(Applied::Accepted { evidence })
            }
        }
    }
}

/// Returns the steps whose change is applied. Steps with only an intent are included if `happened` is true.
pub fn applied_steps(records: &[JournalRecord], happened: bool) -> BTreeSet<StepName> {
    let ledger = Ledger::from_records(records).unwrap();
    let Some(run) = ledger.runs.values().next() else { return Default::default() };
    let is_applied = |state: &StepState| match state {
        StepState::Pending => false,
        StepState::Intended => happened,
        _ => true,
    };
    run.plan
        .steps
        .iter()
        .zip(&run.steps)
        .filter(|(_, s)| is_applied(&s.state))
        .map(|(step, _)| step.name.clone())
        .collect()
}

/// Returns the key under which a change is tracked. Drill changes are tracked separately from real ones.
fn change_key(call: &StepCall) -> StepName {
    match call.spec.target.strip_prefix(SUBSTITUTE_PREFIX) {
        Some(_) => format!("{SUBSTITUTE_PREFIX}{}", call.step).into(),
        None => call.step.clone(),
    }
}

trait PhaseName {
    fn phase_name(&self) -> String;
}

impl PhaseName for StepCall {
    fn phase_name(&self) -> String {
        format!("{:?}", self.phase).to_lowercase()
    }
}

/// Queries for assertions.
impl Harness {
    /// `hold:confirming`, `ask_approval`, `act`, `alert`, or `none` without an open incident.
    pub fn decision(&self) -> String {
        self.decision_of(REGIONAL)
    }

    pub fn decision_of(&self, scenario: &str) -> String {
        let status = self.engine.status(self.now);
        let view = status.scenarios.into_iter().find(|view| view.name.as_str() == scenario).expect("a scenario");
        match view.decision {
            None => "none".into(),
            Some(Decision::Hold(reason)) => format!("hold:{}", reason.name()),
            Some(Decision::AskApproval { .. }) => "ask_approval".into(),
            Some(Decision::Alert) => "alert".into(),
            Some(Decision::Act) => "act".into(),
        }
    }

    pub fn incident(&self) -> IncidentId {
        let open = self.engine.ledger().incidents.values().rev().find(|incident| incident.closed.is_none());
        open.expect("an open incident").id.clone()
    }

    pub fn runs(&self) -> Vec<&RunLedger> {
        self.engine.ledger().runs.values().collect()
    }

    pub fn latest_run(&self) -> &RunLedger {
        self.engine.ledger().runs.values().next_back().expect("a run")
    }

    /// Returns the result of the latest run.
    pub fn result(&self) -> Option<RunResult> {
        self.latest_run().ended.map(|(result, _)| result)
    }

    pub fn step_state(&self, step: &str) -> &StepState {
        let run = self.latest_run();
        &run.steps[run.index(&step.into()).expect("a step")].state
    }

    pub fn is_stopped(&self, step: &str) -> bool {
        matches!(self.step_state(step), StepState::Parked { .. })
    }

    /// Returns the phases called for a step, such as `observe apply verify`.
    pub fn phases(&self, step: &str) -> String {
        let calls = self.calls.iter().filter(|call| call.step.as_str() == step);
        calls.map(PhaseName::phase_name).collect::<Vec<_>>().join(" ")
    }

    /// Returns the applied steps in order, such as `fence promote`. An undone step is prefixed with `-`.
    pub fn changes(&self) -> String {
        let changes = self.calls.iter().filter_map(|call| match call.phase {
            Phase::Apply => Some(call.step.to_string()),
            Phase::Compensate => Some(format!("-{}", call.step)),
            Phase::Observe | Phase::Verify => None,
        });
        changes.collect::<Vec<_>>().join(" ")
    }

    pub fn notices_of(&self, kind: NoticeKind) -> Vec<&Notice> {
        self.notices.iter().filter(|notice| notice.kind == kind).collect()
    }

    pub fn count_entries(&self, predicate: impl Fn(&JournalEntry) -> bool) -> usize {
        self.durable.iter().filter(|record| predicate(&record.entry)).count()
    }
}
