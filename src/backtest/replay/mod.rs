//! Replays recorded history through the engine in virtual time.
//!
//! The series give the state of each target at each instant. Probe attempts are scheduled as the variant under test
//! would schedule them, with their own start offsets, timeouts and fast interval while in doubt. All decisions are made
//! by the daemon's own engine.

use std::collections::HashMap;
use std::time::Duration;

use super::driver::{CLOCK_START, CallReply, Driver, Environment, Evaluation, MIN_INTERVAL, unmapped_cause};
use super::history::{History, Point, Series};
use kernel::Engine;
use kernel::model::{
    CallOutcome, Cause, CauseKind, Health, IncidentId, JournalEntry, JournalRecord, Now, Observed, Phase,
    ProbeObservation, ProbeSettings, RunId, ScenarioName, Settings, StepCall, Verified, WallTime,
};

pub mod settings;

#[doc(hidden)]
pub use crate::compat::backtest::replay::*;

/// The latency assumed for a successful sample without a recorded latency.
const DEFAULT_LATENCY: Duration = Duration::from_millis(1);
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

/// An incident that the recorded history would have opened.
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
    let staged = settings::for_replay(settings, history);
    let lanes = staged.probes.iter().map(|probe| Lane::new(probe, history)).collect();
    let watched = settings::active_probes(&staged).into_iter();
    let starts: Vec<_> = watched.map(|probe| (probe, first_start(&staged.probes[probe], offset))).collect();
    let mut driver = Driver::new(staged, WallTime(history.from), Evaluation::EachInput);
    starts.into_iter().for_each(|(probe, offset)| driver.schedule(probe, offset));
    let mut replay = Replay { lanes, recorder: Recorder::default() };
    driver.begin(&mut replay);
    driver.run_until(CLOCK_START + Duration::from_nanos(nanoseconds(history.span())), &mut replay);
    let cut_short =
        replay.is_interrupted().then(|| format!("more than {MAX_INCIDENTS} incidents by {}", driver.now().wall));
    ReplayResult { cut_short, ..replay.recorder.result }
}

fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX / 4).min(u64::MAX / 4)
}

/// Returns the time of a probe's first attempt.
fn first_start(probe: &ProbeSettings, offset: PhaseOffset) -> Duration {
    let interval = nanoseconds(probe.interval.get().max(MIN_INTERVAL));
    let delay = u128::from(interval) * u128::from(offset.number) / u128::from(offset.of.max(1));
    Duration::from_nanos((phase_for(probe.name.as_str(), interval) + u64::try_from(delay).unwrap_or(0)) % interval)
}

/// One probe with its recorded series.
struct Lane<'a> {
    series: Option<&'a Series>,
    /// The cursor for [`Series::seek`].
    cursor: usize,
    timeout: Duration,
    /// The causes used for down and unknown samples without one, chosen so that the configuration does not override
    /// their meaning.
    default_causes: [CauseKind; 2],
}

impl<'a> Lane<'a> {
    fn new(probe: &ProbeSettings, history: &'a History) -> Self {
        let down = [CauseKind::Unhealthy, CauseKind::Timeout, CauseKind::NotServing, CauseKind::Protocol];
        let unknown = [CauseKind::Stalled, CauseKind::LocalResource, CauseKind::LocalResolver];
        Self {
            series: history.series.get(&probe.name),
            cursor: 0,
            timeout: probe.timeout.get(),
            default_causes: [unmapped_cause(probe, &down), unmapped_cause(probe, &unknown)],
        }
    }

    /// Returns the result and duration of an attempt that starts at `wall`.
    fn attempt(&mut self, wall: i64) -> (ProbeObservation, Duration) {
        // A probe without history is assumed to be up, and the report says so.
        let Some(series) = self.series else { return (ProbeObservation::up(DEFAULT_LATENCY), Duration::ZERO) };
        let Some(point) = series.seek(wall, &mut self.cursor).copied() else {
            return (ProbeObservation::Unknown { cause: Cause::new(self.default_causes[1], "") }, Duration::ZERO);
        };
        self.observe(point)
    }

    fn observe(&self, Point { health, latency, cause, .. }: Point) -> (ProbeObservation, Duration) {
        let elapsed = latency.map(|latency| Duration::from_millis(latency.into()));
        let timed_out = elapsed.is_some_and(|elapsed| elapsed > self.timeout) || cause == Some(CauseKind::Timeout);
        let to_cause = |cause: CauseKind| Cause::new(cause, "");
        match health {
            // The target responded, but not within the timeout under test.
            Health::Up if timed_out => {
                (ProbeObservation::Down { cause: to_cause(CauseKind::Timeout), facts: None }, self.timeout)
            }
            Health::Up => {
                let latency = elapsed.unwrap_or(DEFAULT_LATENCY);
                let observation = ProbeObservation::Up { latency, facts: None, degraded: cause.map(to_cause) };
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
                (ProbeObservation::Down { cause: to_cause(cause), facts: None }, duration)
            }
            Health::Unknown => {
                let cause = cause.unwrap_or(self.default_causes[1]);
                (ProbeObservation::Unknown { cause: to_cause(cause) }, Duration::ZERO)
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

/// The recorded history, as the engine's environment.
struct Replay<'a> {
    lanes: Vec<Lane<'a>>,
    recorder: Recorder,
}

impl Environment for Replay<'_> {
    fn attempt(&mut self, probe: usize, now: Now) -> (ProbeObservation, Duration) {
        self.recorder.result.attempts += 1;
        self.lanes[probe].attempt(now.wall.0)
    }

    fn call(&mut self, call: &StepCall, _waited: Duration, _engine: &Engine, _now: Now) -> CallReply {
        CallReply::ends(immediate_success(call), Duration::ZERO)
    }

    fn record(&mut self, record: JournalRecord, _engine: &Engine) {
        self.recorder.record(record);
    }

    fn is_interrupted(&self) -> bool {
        self.recorder.result.incidents.len() > MAX_INCIDENTS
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
    fn record(&mut self, record: JournalRecord) {
        let at = record.at;
        match record.entry {
            JournalEntry::IncidentOpened { incident, scenario, .. } => {
                self.incidents.insert(incident, self.result.incidents.len());
                self.result.incidents.push(SimulatedIncident { scenario, at, closed: None, held: None });
            }
            JournalEntry::IncidentClosed { incident, .. } => {
                if let Some(index) = self.incidents.remove(&incident) {
                    self.result.incidents[index].closed = Some(at);
                }
            }
            JournalEntry::Decided { incident, decision, .. } => {
                if let Some(index) = self.incidents.get(&incident) {
                    self.result.incidents[*index].held = match decision {
                        kernel::model::PolicyDecision::Hold(reason) => Some(format!("{}: {reason}", reason.name())),
                        _ => None,
                    };
                }
            }
            JournalEntry::RunStarted { run, scenario, outage_start, .. } => {
                self.runs.insert(run, self.result.trips.len());
                self.result.trips.push(Failover { scenario, outage_start, decided: at, acted: None });
            }
            JournalEntry::StepIntent { run, .. } => {
                if let Some(index) = self.runs.get(&run) {
                    self.result.trips[*index].acted.get_or_insert(at);
                }
            }
            JournalEntry::RunEnded { run, .. } => {
                self.runs.remove(&run);
            }
            _ => {}
        }
    }
}

#[cfg(test)]
pub(super) mod tests;
