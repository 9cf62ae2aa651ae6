//! Drives the engine in virtual time: schedules probe attempts as the daemon does, and executes the engine's effects
//! against an [`Environment`].

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use kernel::journal::state::ledger::Ledger;
use kernel::model::{
    Blocker, CallId, CallOutcome, CauseKind, JournalRecord, MonoTime, Notice, Now, ProbeName, ProbeObservation,
    ProbeSettings, Settings, StepCall, WallTime,
};
use kernel::plan::MAX_IN_FLIGHT;
use kernel::{Answer, Engine, EngineEffect, EngineEvent, Refusal};

/// The start of the virtual clock. It is nonzero so that earlier instants can be represented.
pub(crate) const CLOCK_START: MonoTime = MonoTime(3_600_000_000_000);
pub(crate) const NEVER: MonoTime = MonoTime(u64::MAX);
/// Minimum probe interval, as in the daemon.
pub(crate) const MIN_INTERVAL: Duration = Duration::from_millis(10);

/// Everything outside the engine: the targets of probes and steps, the journal and the receivers.
pub(crate) trait Environment {
    /// Returns the result and the duration of an attempt of the probe with this index in the settings.
    fn attempt(&mut self, probe: usize, now: Now) -> (ProbeObservation, Duration);

    /// Answers a call that has already `waited` so long.
    fn call(&mut self, call: &StepCall, waited: Duration, engine: &Engine, now: Now) -> CallReply;

    /// Receives a journal record.
    fn record(&mut self, record: JournalRecord, engine: &Engine);

    /// Receives a notice.
    fn notify(&mut self, _notice: Notice, _engine: &Engine) {}

    /// True if [`Driver::run_until`] should return early.
    fn is_interrupted(&self) -> bool;
}

/// What becomes of a call.
pub(crate) struct CallReply {
    /// Without an outcome, or with one that only reports progress, the environment is asked again.
    pub(crate) outcome: Option<CallOutcome>,
    pub(crate) blocker: Option<Blocker>,
    pub(crate) after: Duration,
}

impl CallReply {
    pub(crate) fn ends(outcome: CallOutcome, after: Duration) -> Self {
        Self { outcome: Some(outcome), blocker: None, after }
    }
}

/// The points at which the engine evaluates its inputs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evaluation {
    /// After each input.
    EachInput,
    /// Once for all inputs of the same instant, as a busy daemon does.
    Batched,
}

/// Returns the first of the causes whose meaning the probe's settings do not override.
pub(crate) fn unmapped_cause(probe: &ProbeSettings, candidates: &[CauseKind]) -> CauseKind {
    let unmapped = candidates.iter().find(|kind| !probe.causes.contains_key(kind));
    unmapped.or(candidates.first()).copied().unwrap_or(CauseKind::Stalled)
}

/// The schedule of one probe.
#[derive(Clone)]
struct Schedule {
    name: ProbeName,
    interval: Duration,
    fast_interval: Duration,
    /// The start of the first attempt.
    first: MonoTime,
    due: MonoTime,
    last_start: Option<MonoTime>,
    is_fast: bool,
    in_flight: usize,
}

impl Schedule {
    fn new(probe: &ProbeSettings) -> Self {
        Self {
            name: probe.name.clone(),
            interval: probe.interval.get().max(MIN_INTERVAL),
            fast_interval: probe.fast_interval.get().max(MIN_INTERVAL),
            first: CLOCK_START,
            due: CLOCK_START,
            last_start: None,
            is_fast: false,
            in_flight: 0,
        }
    }

    /// Returns the first start after `now` on the regular schedule.
    fn next_regular_start(&self, now: MonoTime) -> MonoTime {
        if self.first > now {
            return self.first;
        }
        let into_interval = now.since(self.first).as_nanos() % self.interval.as_nanos();
        now + (self.interval - Duration::from_nanos(u64::try_from(into_interval).unwrap_or_default()))
    }

    fn set_pace(&mut self, is_fast: bool, now: MonoTime) {
        self.is_fast = is_fast;
        self.due = if is_fast {
            // Switching to the fast interval never delays the next attempt.
            self.last_start.map_or(now, |last| (last + self.fast_interval).max(now)).min(self.due.max(now))
        } else {
            self.next_regular_start(now)
        };
    }
}

#[derive(Clone)]
enum QueuedEvent {
    /// A probe's scheduled attempt is due.
    AttemptDue(usize),
    /// A probe is requested outside its schedule.
    ProbeNow(usize),
    AttemptFinished {
        probe: usize,
        started: MonoTime,
        observation: ProbeObservation,
    },
    CallReports(CallId, CallOutcome, Option<Blocker>),
    CallContinues {
        call: Box<StepCall>,
        started: MonoTime,
    },
}

/// An engine with a virtual clock.
pub(crate) struct Driver {
    engine: Engine,
    evaluation: Evaluation,
    schedules: Vec<Schedule>,
    by_name: HashMap<ProbeName, usize>,
    /// Pending events, ordered by time and then by insertion.
    queue: BTreeMap<(MonoTime, u64), QueuedEvent>,
    sequence: u64,
    now: MonoTime,
    /// The wall time at [`CLOCK_START`].
    start: WallTime,
}

impl Driver {
    /// Creates an engine with an empty journal. No probe is scheduled yet.
    pub(crate) fn new(settings: Settings, start: WallTime, evaluation: Evaluation) -> Self {
        let now = Now { mono: CLOCK_START, wall: start };
        Self::with_engine(Engine::from_ledger(settings, Ledger::default(), None, now), now, evaluation)
    }

    /// The same for an engine that was created at `now`.
    pub(crate) fn with_engine(engine: Engine, now: Now, evaluation: Evaluation) -> Self {
        let schedules: Vec<Schedule> = engine.settings().probes.iter().map(Schedule::new).collect();
        Self {
            engine,
            evaluation,
            by_name: schedules.iter().enumerate().map(|(probe, schedule)| (schedule.name.clone(), probe)).collect(),
            schedules,
            queue: BTreeMap::new(),
            sequence: 0,
            now: now.mono,
            start: now.wall.minus(now.mono.since(CLOCK_START)),
        }
    }

    /// Returns a copy of this driver around a copy of its engine.
    pub(crate) fn copy_with(&self, engine: Engine) -> Self {
        Self {
            engine,
            schedules: self.schedules.clone(),
            by_name: self.by_name.clone(),
            queue: self.queue.clone(),
            ..*self
        }
    }

    pub(crate) fn engine(&self) -> &Engine {
        &self.engine
    }

    pub(crate) fn engine_mut(&mut self) -> &mut Engine {
        &mut self.engine
    }

    pub(crate) fn now(&self) -> Now {
        Now { mono: self.now, wall: self.start + self.now.since(CLOCK_START) }
    }

    /// Schedules a probe, with its first attempt `offset` from now.
    pub(crate) fn schedule(&mut self, probe: usize, offset: Duration) {
        let first = self.now + offset;
        (self.schedules[probe].first, self.schedules[probe].due) = (first, first);
        self.push(first, QueuedEvent::AttemptDue(probe));
    }

    /// Starts the engine.
    pub(crate) fn begin(&mut self, environment: &mut dyn Environment) {
        let now = self.now();
        let effects = self.engine.start(now, env!("CARGO_PKG_VERSION"));
        self.execute(effects, environment);
    }

    fn next_wake(&self) -> MonoTime {
        let wake = if self.engine.is_pending() { Some(self.now) } else { self.engine.next_wake() };
        wake.map_or(NEVER, |at| at.max(self.now))
    }

    fn next_queued(&self) -> MonoTime {
        self.queue.first_key_value().map_or(NEVER, |((at, _), _)| *at)
    }

    /// Returns the next time at which the driver has something to do.
    pub(crate) fn next_due(&self) -> MonoTime {
        self.next_wake().min(self.next_queued()).max(self.now)
    }

    /// Lets time pass while the process does not run.
    pub(crate) fn skip_to(&mut self, end: MonoTime) {
        self.now = self.now.max(end);
    }

    /// Forgets the calls in flight.
    pub(crate) fn drop_calls(&mut self) {
        self.queue
            .retain(|_, event| !matches!(event, QueuedEvent::CallReports(..) | QueuedEvent::CallContinues { .. }));
    }

    /// Advances the clock to `end`, or until the environment interrupts.
    pub(crate) fn run_until(&mut self, end: MonoTime, environment: &mut dyn Environment) {
        while !environment.is_interrupted() {
            let (wake, next) = (self.next_wake(), self.next_queued());
            if wake.min(next) > end || wake.min(next) == NEVER {
                self.now = self.now.max(end);
                return;
            }
            self.now = wake.min(next).max(self.now);
            if wake < next {
                self.handle(EngineEvent::Tick, environment);
            } else if let Some(((at, _), event)) = self.queue.pop_first() {
                self.dispatch(at, event, environment);
            }
        }
    }

    /// Passes an observation, a ballot or an outcome to the engine.
    pub(crate) fn feed(&mut self, event: EngineEvent, environment: &mut dyn Environment) {
        let now = self.now();
        match self.evaluation {
            Evaluation::EachInput => drop(self.handle(event, environment)),
            Evaluation::Batched => self.engine.defer(now, event),
        }
    }

    /// Has the engine handle an event at once. Returns the reply if the event is a command.
    pub(crate) fn handle(
        &mut self,
        event: EngineEvent,
        environment: &mut dyn Environment,
    ) -> Option<Result<Answer, Refusal>> {
        let now = self.now();
        if let EngineEvent::Reload(settings) = &event {
            self.cancel_attempts(settings);
        }
        let effects = self.engine.process(now, event);
        self.execute(effects, environment)
    }

    /// Cancels the attempts of the probes whose target changes, as the probe runner does.
    fn cancel_attempts(&mut self, new: &Settings) {
        let (old, schedules) = (&self.engine.settings().probes, &mut self.schedules);
        self.queue.retain(|_, event| match event {
            QueuedEvent::AttemptFinished { probe, .. } if old[*probe].target != new.probes[*probe].target => {
                schedules[*probe].in_flight -= 1;
                false
            }
            _ => true,
        });
    }

    fn push(&mut self, at: MonoTime, event: QueuedEvent) {
        self.sequence += 1;
        self.queue.insert((at, self.sequence), event);
    }

    fn dispatch(&mut self, at: MonoTime, event: QueuedEvent, environment: &mut dyn Environment) {
        match event {
            QueuedEvent::AttemptDue(probe) => {
                let schedule = &mut self.schedules[probe];
                // The pace has changed, so this event is stale and another is queued.
                if schedule.due != at {
                    return;
                }
                schedule.due = self.now + if schedule.is_fast { schedule.fast_interval } else { schedule.interval };
                let (due, has_capacity) = (schedule.due, schedule.in_flight < MAX_IN_FLIGHT);
                self.push(due, QueuedEvent::AttemptDue(probe));
                if has_capacity {
                    self.start_attempt(probe, environment);
                }
            }
            QueuedEvent::ProbeNow(probe) => self.start_attempt(probe, environment),
            QueuedEvent::AttemptFinished { probe, started, observation } => {
                self.schedules[probe].in_flight -= 1;
                let probe = self.schedules[probe].name.clone();
                self.feed(EngineEvent::Probed { probe, started, observation }, environment);
            }
            QueuedEvent::CallReports(call, outcome, blocker) => {
                self.feed(EngineEvent::Outcome { call, outcome, blocker }, environment)
            }
            QueuedEvent::CallContinues { call, started } => self.call(call, started, environment),
        }
    }

    fn call(&mut self, call: Box<StepCall>, started: MonoTime, environment: &mut dyn Environment) {
        let CallReply { outcome, blocker, after } =
            environment.call(&call, self.now.since(started), &self.engine, self.now());
        let continues = matches!(outcome, None | Some(CallOutcome::Progress { .. }));
        if let Some(outcome) = outcome {
            self.push(self.now + after, QueuedEvent::CallReports(call.call, outcome, blocker));
        }
        if continues {
            self.push(self.now + after, QueuedEvent::CallContinues { call, started });
        }
    }

    fn start_attempt(&mut self, probe: usize, environment: &mut dyn Environment) {
        let started = self.now;
        let (observation, elapsed) = environment.attempt(probe, self.now());
        self.schedules[probe].last_start = Some(started);
        self.schedules[probe].in_flight += 1;
        let finished = QueuedEvent::AttemptFinished { probe, started, observation };
        if elapsed.is_zero() {
            self.dispatch(started, finished, environment);
        } else {
            self.push(started + elapsed, finished);
        }
    }

    fn execute(
        &mut self,
        effects: Vec<EngineEffect>,
        environment: &mut dyn Environment,
    ) -> Option<Result<Answer, Refusal>> {
        let mut reply = None;
        for effect in effects {
            #[deny(clippy::wildcard_enum_match_arm, reason = "a new effect must be executed")]
            match effect {
                EngineEffect::Journal(records) => {
                    records.into_iter().for_each(|record| environment.record(record, &self.engine));
                }
                EngineEffect::Call(call) => self.call(call, self.now, environment),
                EngineEffect::Pace { probe, fast } => {
                    let Some(&probe) = self.by_name.get(&probe) else { continue };
                    self.schedules[probe].set_pace(fast, self.now);
                    self.push(self.schedules[probe].due, QueuedEvent::AttemptDue(probe));
                }
                EngineEffect::ProbeNow(probe) => {
                    let Some(&probe) = self.by_name.get(&probe) else { continue };
                    // An attempt that starts at the same instant as the previous one would be a duplicate.
                    self.push(self.now + Duration::from_millis(1), QueuedEvent::ProbeNow(probe));
                }
                EngineEffect::Notify(notice) => environment.notify(notice, &self.engine),
                EngineEffect::Reply(answer) => reply = Some(answer),
                EngineEffect::Cancel(id) => {
                    self.queue.retain(
                        |_, event| !matches!(event, QueuedEvent::CallContinues { call, .. } if call.call == id),
                    );
                }
                EngineEffect::HandOver { .. } | EngineEffect::CheckMove { .. } => {}
                _ => {}
            }
        }
        reply
    }
}
