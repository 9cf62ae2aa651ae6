//! Runs an example in virtual time, with scripted probes, targets that accept every call, and a simulated operator.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use failoverd::config::Loaded;
use kernel::journal::state::run::StepState;
use kernel::model::access::Role as Rights;
use kernel::model::*;
use kernel::plan::with_target_scenarios;
use kernel::{Answer, Command, Engine, EngineEffect, EngineEvent, Refusal};
use providers::ProbeKind;
use providers::registry::actions::find_kind;
use serde_json::json;

/// 2026-03-02T10:00:00Z, a Monday.
const START_WALL_MS: i64 = 1_772_445_600_000;
/// Time until the on-call operator has read a page and responds to a request.
const RESPONSE_TIME: Duration = Duration::from_secs(120);
/// Time that an operator needs for a task.
const TASK_DURATION: Duration = Duration::from_secs(300);

/// The faults of a simulation.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Faults {
    /// The probes that are down.
    pub down: BTreeSet<ProbeName>,
    /// The steps that their targets refuse.
    pub refused: BTreeSet<StepName>,
}

/// One simulation of an example.
pub struct Simulation {
    pub engine: Engine,
    pub now: Now,
    /// The time at which the first probe went down.
    pub outage_start: WallTime,
    pub notices: Vec<Notice>,
    /// The completed steps, with their plans.
    pub completed_steps: BTreeSet<(PlanName, StepName)>,
    loaded: Loaded,
    /// The changed roles of targets that the engine's settings have.
    roles: Assignments,
    faults: Faults,
    kinds: BTreeMap<ProbeName, ProbeKind>,
    /// The time of each probe's next attempt.
    next_attempts: BTreeMap<ProbeName, MonoTime>,
    /// The outcomes of the calls in flight, with their delivery times.
    outcomes: Vec<(MonoTime, CallId, CallOutcome)>,
    applied: BTreeSet<(RunId, StepName)>,
    /// The standbys that have been promoted.
    promoted: BTreeSet<ProbeName>,
    /// The primaries that were up when they were fenced, and are now read-only.
    fenced: BTreeSet<ProbeName>,
    /// The journal's last sequence number when the operator last checked.
    handled_seq: u64,
    /// The operator's scheduled commands and their times.
    scheduled_commands: BTreeMap<String, (MonoTime, Command)>,
}

impl Simulation {
    /// Creates a simulation whose probes run once a minute, for tests that ignore timing. It runs ten times faster.
    pub fn coarse(loaded: &Loaded) -> Self {
        let minute = HumanDuration::secs(60);
        let mut settings = loaded.settings.clone();
        for probe in settings.probes.iter_mut().filter(|probe| probe.interval < minute && probe.window.is_none()) {
            (probe.interval, probe.fast_interval, probe.max_age) = (minute, minute, HumanDuration::secs(300));
            (probe.fall, probe.rise) = (1, 1);
        }
        Self::with_settings(loaded, settings)
    }

    pub fn new(loaded: &Loaded) -> Self {
        Self::with_settings(loaded, loaded.settings.clone())
    }

    fn with_settings(loaded: &Loaded, settings: Settings) -> Self {
        let settings = with_target_scenarios(settings);
        let now = Now { mono: MonoTime(1_000_000_000), wall: WallTime(START_WALL_MS) };
        let kinds = loaded.probes.iter().map(|probe| (probe.name.clone(), probe.kind.clone())).collect();
        let next_attempts = settings.probes.iter().map(|probe| (probe.name.clone(), now.mono)).collect();
        let mut sim = Self {
            engine: Engine::from_ledger(settings, kernel::journal::state::ledger::Ledger::default(), None, now),
            now,
            outage_start: now.wall,
            notices: Vec::new(),
            completed_steps: BTreeSet::new(),
            loaded: loaded.clone(),
            roles: Assignments::new(),
            faults: Faults::default(),
            kinds,
            next_attempts,
            outcomes: Vec::new(),
            applied: BTreeSet::new(),
            promoted: BTreeSet::new(),
            fenced: BTreeSet::new(),
            handled_seq: 0,
            scheduled_commands: BTreeMap::new(),
        };
        let effects = sim.engine.start(now, "test");
        sim.dispatch(effects);
        // Start with a healthy daemon that has been running for a while.
        sim.run_for(Duration::from_secs(120));
        sim
    }

    pub fn inject(&mut self, faults: Faults) {
        self.faults = faults;
        self.outage_start = self.now.wall;
        self.reschedule_probes();
    }

    /// Ends all faults. A region that its service has left stays lost.
    pub fn clear_faults(&mut self) {
        let has_moved = |scenario: &&ScenarioSettings| {
            let active = self.engine.ledger().active_region(&scenario.service);
            scenario.regions.as_ref().is_some_and(|pair| pair.is_initial && active == Some(&pair.to))
        };
        let pairs = self.loaded.settings.scenarios.iter().filter(has_moved).flat_map(|scenario| &scenario.replication);
        self.faults = Faults { down: pairs.filter_map(|pair| pair.primary.clone()).collect(), ..Faults::default() };
        self.reschedule_probes();
    }

    /// Reschedules the probes, so that a change is seen within one interval instead of when the old vote expires.
    fn reschedule_probes(&mut self) {
        for (name, at) in &mut self.next_attempts {
            let interval = self.engine.settings().probe(name).map_or(Duration::ZERO, |probe| probe.interval.get());
            *at = (self.now.mono + interval.min(Duration::from_secs(60))).min(*at);
        }
    }

    pub fn command(&mut self, command: Command) -> Result<Answer, Refusal> {
        let effects =
            self.engine.process(self.now, EngineEvent::Command { by: "ann".into(), role: Rights::Approver, command });
        let reply = effects.iter().find_map(|effect| match effect {
            EngineEffect::Reply(reply) => Some(reply.clone()),
            _ => None,
        });
        self.dispatch(effects);
        reply.expect("a reply to every command")
    }

    pub fn run_for(&mut self, time: Duration) {
        let end = self.now.mono + time;
        while self.now.mono < end {
            self.advance(end);
        }
    }

    /// Runs until no run is active, or for `at_most`.
    pub fn run_until_idle(&mut self, at_most: Duration) {
        let end = self.now.mono + at_most;
        while self.now.mono < end && self.engine.ledger().active_runs().next().is_some() {
            self.advance(end);
        }
    }

    /// Advances to the next event, but not past `end`.
    fn advance(&mut self, end: MonoTime) {
        let next_attempt = self.next_attempts.values().min().copied();
        let next_outcome = self.outcomes.iter().map(|(at, ..)| *at).min();
        let next_command = self.scheduled_commands.values().map(|(at, _)| *at).min();
        let next = [next_attempt, next_outcome, next_command, self.engine.next_wake()]
            .into_iter()
            .flatten()
            .min()
            .unwrap_or(end);
        let next = next.max(self.now.mono).min(end);
        let elapsed = next.since(self.now.mono);
        self.now = Now { mono: next, wall: self.now.wall + elapsed };
        while let Some(index) = self.outcomes.iter().position(|(at, ..)| *at <= next) {
            let (_, call, outcome) = self.outcomes.remove(index);
            self.send_event(EngineEvent::Outcome { call, outcome, blocker: None });
        }
        let due: Vec<ProbeName> =
            self.next_attempts.iter().filter(|(_, at)| **at <= next).map(|(name, _)| name.clone()).collect();
        for probe in due {
            self.run_probe(&probe);
        }
        while let Some(key) =
            self.scheduled_commands.iter().find(|(_, (at, _))| *at <= next).map(|(key, _)| key.clone())
        {
            if let Some((_, command)) = self.scheduled_commands.remove(&key) {
                // The command may have become obsolete meanwhile.
                let _refused = self.command(command);
            }
        }
        if self.engine.next_wake().is_some_and(|wake| wake <= self.now.mono) {
            self.send_event(EngineEvent::Tick);
        }
        // New requests and completed steps both appear in the journal, so check only when it has grown.
        let seq = self.engine.ledger().seq;
        if std::mem::replace(&mut self.handled_seq, seq) != seq {
            self.simulate_operator();
            self.follow_roles();
        }
    }

    /// Gives the engine the new servers of its targets, as the daemon does.
    fn follow_roles(&mut self) {
        let roles = self.loaded.stored_roles(self.engine.ledger());
        if roles == self.roles {
            return;
        }
        let new = self.loaded.with_roles(&roles).expect("the roles can be loaded").settings;
        self.roles = roles;
        let mut settings = self.engine.settings().clone();
        for plan in &mut settings.plans {
            if let Some(moved) = new.plan(&plan.name) {
                plan.clone_from(moved);
            }
        }
        for probe in &mut settings.probes {
            let Some(moved) = new.probe(&probe.name).filter(|moved| moved.target != probe.target) else { continue };
            probe.target.clone_from(&moved.target);
            self.fenced.remove(&probe.name);
            // The probe of the promoted standby now watches the old primary.
            if self.promoted.remove(&probe.name) {
                self.faults.down.insert(probe.name.clone());
            } else {
                self.faults.down.remove(&probe.name);
            }
            self.next_attempts.insert(probe.name.clone(), self.now.mono + Duration::from_millis(1));
        }
        self.send_event(EngineEvent::Reload(Box::new(settings)));
    }

    fn send_event(&mut self, event: EngineEvent) {
        let effects = self.engine.process(self.now, event);
        self.dispatch(effects);
    }

    fn run_probe(&mut self, name: &ProbeName) {
        let settings = self.engine.settings().probe(name).cloned().expect("it is looked at");
        let is_down = self.faults.down.contains(name);
        // An unchanged probe needs to run only often enough to keep its vote fresh.
        let health = if is_down { Health::Down } else { Health::Up };
        let is_unchanged = self.engine.probe_status(self.now, name).is_some_and(|status| status.vote == Some(health));
        let refresh_interval = settings.interval.get().max(settings.max_age.get() * 4 / 5);
        let interval = if is_unchanged { refresh_interval } else { settings.interval.get() };
        self.next_attempts.insert(name.clone(), self.now.mono + interval);
        if settings.window.is_some() {
            return;
        }
        let observation = if is_down {
            ProbeObservation::down(CauseKind::ConnectionRefused, "refused")
        } else {
            let read_only = self.fenced.contains(name).then_some(true);
            let facts = self
                .traffic_facts(name)
                .or_else(|| healthy_facts(self.kinds.get(name), self.is_standby(name), self.promoted.contains(name)));
            let facts = facts.map(|facts| Box::new(ProbeFacts { read_only, ..facts }));
            ProbeObservation::Up { latency: Duration::from_millis(5), facts, degraded: None }
        };
        self.send_event(EngineEvent::Probed { probe: name.clone(), started: self.now.mono, observation });
    }

    /// True if the probe watches a database in a region in which its service does not start.
    fn is_standby(&self, probe: &ProbeName) -> bool {
        let scenarios = self.loaded.settings.scenarios.iter().filter(|scenario| applies_at_start(scenario));
        scenarios.flat_map(|scenario| &scenario.replication).any(|pair| pair.standby == *probe)
    }

    /// Returns the facts of a probe that reads where the traffic of a service goes.
    fn traffic_facts(&self, probe: &ProbeName) -> Option<ProbeFacts> {
        self.loaded.settings.services.iter().find_map(|service| {
            let placement = service.placement.as_ref()?;
            let (region, _) = placement.traffic_probes.iter().find(|(_, name)| *name == probe)?;
            let active = self.engine.ledger().active_region(&service.name).unwrap_or(&placement.regions[0]);
            let role = if region == active { Role::Primary } else { Role::Replica };
            Some(ProbeFacts { role: Some(role), ..ProbeFacts::default() })
        })
    }

    fn dispatch(&mut self, effects: Vec<EngineEffect>) {
        for effect in effects {
            match effect {
                EngineEffect::Notify(notice) => self.notices.push(notice),
                EngineEffect::ProbeNow(probe) => {
                    // An attempt with the same start time as the last one would count as a duplicate.
                    self.next_attempts.insert(probe, self.now.mono + Duration::from_millis(1));
                }
                EngineEffect::Call(call) => {
                    let (latency, outcome) = self.perform_call(&call);
                    self.outcomes.push((self.now.mono + latency, call.call, outcome));
                }
                EngineEffect::Cancel(call) => self.outcomes.retain(|(_, pending, _)| *pending != call),
                EngineEffect::Journal(_)
                | EngineEffect::Pace { .. }
                | EngineEffect::Reply(_)
                | EngineEffect::HandOver { .. } => {}
                other => unreachable!("the simulation cannot execute {other:?}"),
            }
        }
    }

    /// Performs a call as a well-behaved target would, in the step's estimated time.
    fn perform_call(&mut self, call: &StepCall) -> (Duration, CallOutcome) {
        let (evidence, key) = ("as the plan wants it".to_owned(), (call.run.clone(), call.step.clone()));
        let short_latency = Duration::from_millis(200);
        match call.phase {
            Phase::Observe if self.faults.refused.contains(&call.step) => {
                (short_latency, CallOutcome::Observed(Observed::Impossible { reason: "the target refuses it".into() }))
            }
            Phase::Observe if call.spec.effect == EffectKind::Verify => {
                (short_latency, CallOutcome::Observed(Observed::InProgress { evidence }))
            }
            Phase::Observe if self.applied.contains(&key) => {
                (short_latency, CallOutcome::Observed(Observed::Done { evidence }))
            }
            Phase::Observe => (
                short_latency,
                CallOutcome::Observed(Observed::NotDone { evidence: "not done yet".into(), before: json!(null) }),
            ),
            Phase::Apply | Phase::Compensate => {
                let scenario = self.engine.ledger().runs.get(&call.run).map(|run| run.scenario.clone());
                let scenario = scenario.and_then(|name| self.engine.settings().scenario(&name).cloned());
                // These runs fence the region that has returned, which is the standby of their direction.
                let trigger = self.engine.ledger().runs.get(&call.run).map(|run| &run.purpose);
                let is_for_standby = scenario.as_ref().is_some_and(|scenario| scenario.regions.is_some())
                    && matches!(
                        trigger,
                        Some(Purpose::Reprotect { .. } | Purpose::Resize | Purpose::TwoPrimaries { .. })
                    );
                let pairs = scenario.into_iter().flat_map(|scenario| scenario.replication);
                match call.spec.effect {
                    EffectKind::Promote => self.promoted.extend(pairs.map(|pair| pair.standby)),
                    EffectKind::Fence if !is_for_standby => {
                        let primaries = pairs.filter_map(|pair| pair.primary);
                        self.fenced.extend(primaries.filter(|primary| !self.faults.down.contains(primary)));
                    }
                    _ => {}
                }
                self.applied.insert(key);
                (short_latency, CallOutcome::Applied(Applied::Accepted { evidence }))
            }
            Phase::Verify => {
                let outputs = find_kind(call.spec.kind.as_str()).map_or(&[][..], |kind| kind.outputs);
                let outputs = outputs.iter().map(|output| (output.name.to_owned(), output.sample.to_owned())).collect();
                (call.estimate, CallOutcome::Verified(Verified::Yes { evidence, outputs }))
            }
        }
    }

    /// Schedules the on-call operator's responses to open requests, and marks probes that the steps have repaired as
    /// up.
    fn simulate_operator(&mut self) {
        let mut commands: Vec<(String, Duration, Command)> = Vec::new();
        for incident in self.engine.ledger().open_incidents() {
            let id = incident.id.clone();
            if incident.told.answered.is_none() && incident.asked.is_none() {
                commands.push((format!("ack {id}"), RESPONSE_TIME * 2, Command::Ack { incident: id.clone() }));
            }
            if incident.asked.is_some() && incident.answered.is_none() {
                let approve =
                    Command::Approve { incident: id.clone(), plan_hash: None, epoch: None, allow_data_loss: None };
                commands.push((format!("approve {id}"), RESPONSE_TIME, approve));
            }
        }
        let mut repaired = Vec::new();
        for run in self.engine.ledger().active_runs() {
            for (index, step) in run.plan.steps.iter().enumerate() {
                let state = &run.steps[index].state;
                if let StepState::Ended(StepEnd::Done { .. }) = state {
                    self.completed_steps.insert((run.plan.name.clone(), step.name.clone()));
                }
                let is_waiting = matches!(state, StepState::Pending | StepState::Parked { .. }) && run.is_ready(index);
                if !is_waiting {
                    continue;
                }
                let (run_id, name) = (Some(run.id.clone()), step.name.clone());
                if matches!(state, StepState::Parked { .. }) {
                    let command = Command::StepSkip { run: run_id, step: name.clone() };
                    commands.push((format!("{} {name} stands still", run.id), TASK_DURATION, command));
                    continue;
                }
                match &step.work {
                    Work::Approval { .. } => {
                        let command = Command::StepApprove { run: run_id, step: name.clone() };
                        commands.push((format!("{} {name}", run.id), RESPONSE_TIME, command));
                    }
                    Work::Task { .. } => {
                        let command = Command::StepDone { run: run_id, step: name.clone(), note: None };
                        commands.push((format!("{} {name}", run.id), TASK_DURATION, command));
                    }
                    // Assume that the preceding steps have repaired the probe's target.
                    Work::VerifyProbe { probe, .. } => repaired.push(probe.clone()),
                    _ => {}
                }
            }
        }
        for task in self.engine.status(self.now).tasks {
            let command = Command::StepDone { run: Some(task.run.clone()), step: task.step.clone(), note: None };
            commands.push((format!("{} {}", task.run, task.step), TASK_DURATION, command));
        }
        for run in self.engine.ledger().runs.values().filter(|run| run.ended.is_some()) {
            let steps = run.steps.iter().zip(&run.plan.steps);
            let done = steps.filter(|(step, _)| matches!(step.state, StepState::Ended(StepEnd::Done { .. })));
            self.completed_steps.extend(done.map(|(_, step)| (run.plan.name.clone(), step.name.clone())));
        }
        self.faults.down.retain(|probe| !repaired.contains(probe));
        self.scheduled_commands.retain(|key, _| commands.iter().any(|(wanted_key, ..)| wanted_key == key));
        for (key, after, command) in commands {
            self.scheduled_commands.entry(key).or_insert((self.now.mono + after, command));
        }
    }
}

/// False for the way back of a declared service. Each example's `failoverd.test.toml` plays that.
pub fn applies_at_start(scenario: &ScenarioSettings) -> bool {
    scenario.regions.as_ref().is_none_or(|pair| pair.is_initial)
}

/// Returns the facts that a healthy server reports.
fn healthy_facts(kind: Option<&ProbeKind>, is_standby: bool, is_promoted: bool) -> Option<ProbeFacts> {
    let expected = match kind? {
        _ if is_standby => Some(Role::Replica),
        ProbeKind::Rds(_) => None,
        ProbeKind::Postgres(probe) => probe.expect,
        ProbeKind::Redis(probe) => probe.expect,
        _ => return None,
    };
    let primary = || ProbeFacts { role: Some(Role::Primary), streaming: Some(true), ..ProbeFacts::default() };
    Some(match expected {
        Some(Role::Replica) if !is_promoted => ProbeFacts {
            role: Some(Role::Replica),
            lag: Some(Lag { time: Duration::from_secs(1), bytes: Some(0) }),
            missing: Some(Lag { time: Duration::ZERO, bytes: Some(0) }),
            streaming: Some(true),
            ..ProbeFacts::default()
        },
        _ => primary(),
    })
}
