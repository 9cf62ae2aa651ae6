//! Replays recorded history through the engine in virtual time.
//!
//! The series give the state of each target at each instant. Probe attempts are scheduled as the variant under test
//! would schedule them, with their own start offsets, timeouts and fast interval while in doubt. All decisions are made
//! by the daemon's own engine.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use super::history::{History, Point, Series};
use kernel::model::{
    CallId, CallOutcome, Cause, CauseKind, Entry, Health, IncidentId, MonoTime, Now, Observation, Observed, Phase,
    ProbeName, ProbeSettings, Record, RunId, ScenarioName, Settings, StepCall, Verified, WallTime,
};
use kernel::plan::MAX_IN_FLIGHT;
use kernel::{Effect, Engine, Event};

pub mod settings;

#[doc(hidden)]
pub use crate::compat::backtest::replay::*;

/// The start of the virtual clock, in nanoseconds. It is nonzero so that earlier instants can be represented.
const CLOCK_START: u64 = 3_600_000_000_000;
const MILLISECOND: u64 = 1_000_000;
/// The latency assumed for a successful sample without a recorded latency.
const DEFAULT_LATENCY: Duration = Duration::from_millis(1);
/// Minimum probe interval, as in the daemon.
const MIN_INTERVAL_NS: u64 = 10 * MILLISECOND;
/// Maximum number of incidents in one replay. The ledger retains each one, and more would not be useful.
const MAX_INCIDENTS: usize = 2_000;

/// A simulated failover.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failover {
    /// The scenario that failed over.
    pub scenario: ScenarioName,
    /// The time of the first failed check.
    pub outage_start: WallTime,
    /// The time at which the run started.
    pub decided: WallTime,
    /// The time of the first change. `None` if the precheck cancelled the run or the history ended first.
    pub acted: Option<WallTime>,
}

/// A simulated incident.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SimulatedIncident {
    /// The scenario that opened the incident.
    pub scenario: ScenarioName,
    /// The time at which the verdicts met the scenario's condition.
    pub at: WallTime,
    /// The time at which the incident closed. `None` if the history ended first.
    pub closed: Option<WallTime>,
    /// The last reason for not acting.
    pub held: Option<String>,
}

/// The result of one replay.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplayResult {
    /// The failovers, in time order.
    pub trips: Vec<Failover>,
    /// The incidents, in time order.
    pub incidents: Vec<SimulatedIncident>,
    /// The number of probe attempts.
    pub attempts: u64,
    /// The reason that the replay stopped before the end of the history, if it did.
    pub cut_short: Option<String>,
}

/// Delays the start of every probe by the fraction `number / of` of its interval.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PhaseOffset {
    /// The numerator.
    pub number: u32,
    /// The denominator. At least 1.
    pub of: u32,
}

/// Replays the history with these settings.
pub fn play(history: &History, settings: &Settings) -> ReplayResult {
    play_with_offset(history, settings, PhaseOffset { number: 0, of: 1 })
}

/// Replays the history with shifted probe starts. A result close to a threshold depends on the offset.
pub fn play_with_offset(history: &History, settings: &Settings, offset: PhaseOffset) -> ReplayResult {
    let now = Now { mono: MonoTime(CLOCK_START), wall: WallTime(history.from) };
    let staged = settings::for_replay(settings, history);
    let lanes: Vec<Lane<'_>> = staged.probes.iter().map(|probe| Lane::new(probe, history, offset)).collect();
    let watched = settings::active_probes(&staged);
    match Engine::new(staged, &[], now) {
        Ok(engine) => {
            let mut replay = Replay {
                engine,
                lanes,
                by_name: HashMap::new(),
                queue: BTreeMap::new(),
                sequence: 0,
                now: CLOCK_START,
                start_wall_ms: history.from,
                recorder: Recorder::default(),
            };
            replay.run(CLOCK_START + nanoseconds(history.span()), &watched);
            replay.recorder.result
        }
        // Unreachable in practice: the journal is empty, so no record can be illegal.
        Err(illegal) => ReplayResult { cut_short: Some(illegal.to_string()), ..ReplayResult::default() },
    }
}

fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX / 4).min(u64::MAX / 4)
}

/// One probe with its recorded series and its schedule.
struct Lane<'a> {
    name: ProbeName,
    series: Option<&'a Series>,
    /// The cursor for [`Series::seek`].
    cursor: usize,
    interval: u64,
    fast_interval: u64,
    timeout: Duration,
    /// The causes used for down and unknown samples without one, chosen so that the configuration does not override
    /// their meaning.
    default_causes: [CauseKind; 2],
    phase: u64,
    due: u64,
    last_start: Option<u64>,
    fast: bool,
    in_flight: usize,
}

impl<'a> Lane<'a> {
    fn new(probe: &ProbeSettings, history: &'a History, offset: PhaseOffset) -> Self {
        let interval = nanoseconds(probe.interval.get()).max(MIN_INTERVAL_NS);
        let pick_unmapped = |candidates: &[CauseKind]| {
            candidates
                .iter()
                .find(|kind| !probe.causes.contains_key(kind))
                .or(candidates.first())
                .copied()
                .unwrap_or(CauseKind::Stalled)
        };
        let delay = u128::from(interval) * u128::from(offset.number) / u128::from(offset.of.max(1));
        let phase = (phase_for(probe.name.as_str(), interval) + u64::try_from(delay).unwrap_or(0)) % interval;
        Self {
            name: probe.name.clone(),
            series: history.series.get(&probe.name),
            cursor: 0,
            interval,
            fast_interval: nanoseconds(probe.fast_interval.get()).max(MIN_INTERVAL_NS),
            timeout: probe.timeout.get(),
            default_causes: [
                pick_unmapped(&[CauseKind::Unhealthy, CauseKind::Timeout, CauseKind::NotServing, CauseKind::Protocol]),
                pick_unmapped(&[CauseKind::Stalled, CauseKind::LocalResource, CauseKind::LocalResolver]),
            ],
            phase,
            due: CLOCK_START + phase,
            last_start: None,
            fast: false,
            in_flight: 0,
        }
    }

    /// Returns the first start after `now` on the regular schedule.
    fn next_regular_start(&self, now: u64) -> u64 {
        let first = CLOCK_START + self.phase;
        if first > now { first } else { first + ((now - first) / self.interval + 1) * self.interval }
    }

    fn set_pace(&mut self, fast: bool, now: u64) {
        self.fast = fast;
        self.due = if fast {
            // Switching to the fast interval never delays the next attempt.
            self.last_start.map_or(now, |last| (last + self.fast_interval).max(now)).min(self.due.max(now))
        } else {
            self.next_regular_start(now)
        };
    }

    /// Returns the result and duration of an attempt that starts at `wall`.
    fn attempt(&mut self, wall: i64) -> (Observation, Duration) {
        // A probe without history is assumed to be up, and the report says so.
        let Some(series) = self.series else { return (Observation::up(DEFAULT_LATENCY), Duration::ZERO) };
        let Some(point) = series.seek(wall, &mut self.cursor).copied() else {
            return (Observation::Unknown { cause: Cause::new(self.default_causes[1], "") }, Duration::ZERO);
        };
        self.observe(point)
    }

    fn observe(&self, Point { health, latency, cause, .. }: Point) -> (Observation, Duration) {
        let elapsed = latency.map(|latency| Duration::from_millis(latency.into()));
        let timed_out = elapsed.is_some_and(|elapsed| elapsed > self.timeout) || cause == Some(CauseKind::Timeout);
        let to_cause = |cause: CauseKind| Cause::new(cause, "");
        match health {
            // The target responded, but not within the timeout under test.
            Health::Up if timed_out => {
                (Observation::Down { cause: to_cause(CauseKind::Timeout), facts: None }, self.timeout)
            }
            Health::Up => {
                let latency = elapsed.unwrap_or(DEFAULT_LATENCY);
                let observation = Observation::Up { latency, facts: None, degraded: cause.map(to_cause) };
                (observation, elapsed.unwrap_or_default())
            }
            Health::Down => {
                // If the duration is unknown, assume the worst case, which is the timeout.
                let duration = match (elapsed, cause) {
                    _ if timed_out => self.timeout,
                    (Some(elapsed), _) => elapsed,
                    (None, Some(_)) => Duration::ZERO,
                    (None, None) => self.timeout,
                };
                let cause = cause.unwrap_or(self.default_causes[0]);
                (Observation::Down { cause: to_cause(cause), facts: None }, duration)
            }
            Health::Unknown => {
                let cause = cause.unwrap_or(self.default_causes[1]);
                (Observation::Unknown { cause: to_cause(cause) }, Duration::ZERO)
            }
        }
    }
}

/// Returns a probe's offset within its interval: a hash of its name (FNV-1a), identical in every replay.
fn phase_for(name: &str, interval: u64) -> u64 {
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    for byte in name.bytes() {
        hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    }
    // Mix so that the last bytes affect the high bits.
    hash = (hash ^ (hash >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
    hash ^= hash >> 33;
    u64::try_from((u128::from(hash) * u128::from(interval)) >> 64).unwrap_or(0)
}

/// An event in the replay's queue.
enum QueuedEvent {
    /// A probe's scheduled attempt is due.
    AttemptDue(usize),
    /// A probe is requested outside its schedule.
    ProbeNow(usize),
    /// An attempt has finished.
    AttemptFinished { lane: usize, started: u64, observation: Observation },
    /// A call has completed.
    CallCompleted(CallId, CallOutcome),
}

struct Replay<'a> {
    engine: Engine,
    lanes: Vec<Lane<'a>>,
    by_name: HashMap<ProbeName, usize>,
    /// Pending events, ordered by time and then by insertion.
    queue: BTreeMap<(u64, u64), QueuedEvent>,
    sequence: u64,
    now: u64,
    /// The wall time at [`CLOCK_START`], in milliseconds since 1970.
    start_wall_ms: i64,
    recorder: Recorder,
}

impl Replay<'_> {
    fn run(&mut self, end: u64, watched: &[usize]) {
        self.by_name = self.lanes.iter().enumerate().map(|(lane, state)| (state.name.clone(), lane)).collect();
        for lane in watched {
            self.push(self.lanes[*lane].due, QueuedEvent::AttemptDue(*lane));
        }
        let effects = self.engine.begin(self.time(), "backtest");
        self.execute(effects);
        loop {
            let wake = self.engine.next_wake().map_or(u64::MAX, |at| at.0.max(self.now));
            let next = self.queue.first_key_value().map_or(u64::MAX, |((at, _), _)| *at);
            if wake.min(next) > end {
                break;
            }
            self.now = wake.min(next).max(self.now);
            if wake < next {
                self.feed(Event::Tick);
            } else if let Some(((at, _), event)) = self.queue.pop_first() {
                self.dispatch(at, event);
            }
            if self.recorder.result.incidents.len() > MAX_INCIDENTS {
                let reason = format!("more than {MAX_INCIDENTS} incidents by {}", self.time().wall);
                self.recorder.result.cut_short = Some(reason);
                break;
            }
        }
    }

    fn time(&self) -> Now {
        let elapsed_ms = i64::try_from((self.now - CLOCK_START) / MILLISECOND).unwrap_or(i64::MAX);
        Now { mono: MonoTime(self.now), wall: WallTime(self.start_wall_ms.saturating_add(elapsed_ms)) }
    }

    fn push(&mut self, at: u64, event: QueuedEvent) {
        self.sequence += 1;
        self.queue.insert((at, self.sequence), event);
    }

    fn dispatch(&mut self, at: u64, event: QueuedEvent) {
        match event {
            QueuedEvent::AttemptDue(lane) => {
                let state = &mut self.lanes[lane];
                // The pace has changed, so this event is stale and another is queued.
                if state.due != at {
                    return;
                }
                state.due += if state.fast { state.fast_interval } else { state.interval };
                let (due, has_capacity) = (state.due, state.in_flight < MAX_IN_FLIGHT);
                self.push(due, QueuedEvent::AttemptDue(lane));
                if has_capacity {
                    self.start_attempt(lane);
                }
            }
            QueuedEvent::ProbeNow(lane) => self.start_attempt(lane),
            QueuedEvent::AttemptFinished { lane, started, observation } => {
                self.lanes[lane].in_flight -= 1;
                self.feed_observation(lane, started, observation);
            }
            QueuedEvent::CallCompleted(call, outcome) => self.feed(Event::Outcome { call, outcome }),
        }
    }

    fn start_attempt(&mut self, lane: usize) {
        let (now, wall) = (self.now, self.time().wall.0);
        self.recorder.result.attempts += 1;
        let state = &mut self.lanes[lane];
        state.last_start = Some(now);
        let (observation, elapsed) = state.attempt(wall);
        if elapsed.is_zero() {
            return self.feed_observation(lane, now, observation);
        }
        state.in_flight += 1;
        self.push(now + nanoseconds(elapsed), QueuedEvent::AttemptFinished { lane, started: now, observation });
    }

    fn feed_observation(&mut self, lane: usize, started: u64, observation: Observation) {
        let probe = self.lanes[lane].name.clone();
        self.feed(Event::Observed { probe, started: MonoTime(started), observation });
    }

    fn feed(&mut self, event: Event) {
        let effects = self.engine.handle(self.time(), event);
        self.execute(effects);
    }

    fn execute(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Journal(records) => records.into_iter().for_each(|record| self.recorder.record(record)),
                Effect::Call(call) => {
                    let outcome = immediate_success(&call);
                    self.push(self.now, QueuedEvent::CallCompleted(call.call, outcome));
                }
                Effect::Pace { probe, fast } => {
                    let Some(&lane) = self.by_name.get(&probe) else { continue };
                    self.lanes[lane].set_pace(fast, self.now);
                    self.push(self.lanes[lane].due, QueuedEvent::AttemptDue(lane));
                }
                Effect::ProbeNow(probe) => {
                    let Some(&lane) = self.by_name.get(&probe) else { continue };
                    // An attempt that starts at the same instant as the previous one would be a duplicate.
                    self.push(self.now + MILLISECOND, QueuedEvent::ProbeNow(lane));
                }
                Effect::Notify(_) | Effect::Cancel(_) | Effect::Reply(_) | Effect::HandOver { .. } => {}
            }
        }
    }
}

/// Returns an outcome in which the call succeeds immediately.
fn immediate_success(call: &StepCall) -> CallOutcome {
    use kernel::model::Applied;
    match call.phase {
        Phase::Observe => {
            CallOutcome::Observed(Observed::NotDone { evidence: String::new(), before: serde_json::Value::Null })
        }
        Phase::Apply | Phase::Compensate => CallOutcome::Applied(Applied::Accepted { evidence: String::new() }),
        Phase::Verify => CallOutcome::Verified(Verified::yes("")),
    }
}

/// Builds the replay's result from journal records.
#[derive(Default)]
struct Recorder {
    result: ReplayResult,
    incidents: HashMap<IncidentId, usize>,
    runs: HashMap<RunId, usize>,
}

impl Recorder {
    fn record(&mut self, record: Record) {
        let at = record.at;
        match record.entry {
            Entry::IncidentOpened { incident, scenario, .. } => {
                self.incidents.insert(incident, self.result.incidents.len());
                self.result.incidents.push(SimulatedIncident { scenario, at, closed: None, held: None });
            }
            Entry::IncidentClosed { incident, .. } => {
                if let Some(index) = self.incidents.remove(&incident) {
                    self.result.incidents[index].closed = Some(at);
                }
            }
            Entry::Decided { incident, decision, .. } => {
                if let Some(index) = self.incidents.get(&incident) {
                    self.result.incidents[*index].held = match decision {
                        kernel::model::Decision::Hold(reason) => Some(format!("{}: {reason}", reason.name())),
                        _ => None,
                    };
                }
            }
            Entry::RunStarted { run, scenario, outage_start, .. } => {
                self.runs.insert(run, self.result.trips.len());
                self.result.trips.push(Failover { scenario, outage_start, decided: at, acted: None });
            }
            Entry::StepIntent { run, .. } => {
                if let Some(index) = self.runs.get(&run) {
                    self.result.trips[*index].acted.get_or_insert(at);
                }
            }
            Entry::RunEnded { run, .. } => {
                self.runs.remove(&run);
            }
            _ => {}
        }
    }
}

#[cfg(test)]
pub(super) mod tests;
