//! The recorded history of a test: the faults, the clients' requests, the calls of the plan, and the daemon's status.
//! Times are wall clock times in microseconds.

use std::time::Duration;

use kernel::model::{Health, Truth};

use super::fault::FaultKind;

/// An injected fault with its actual start and end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InjectedFault {
    pub kind: FaultKind,
    pub from: i64,
    pub until: i64,
}

/// One request from a client to the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientRequest {
    pub at: i64,
    /// Time of the response; `None` if the request failed or timed out.
    pub answered_at: Option<i64>,
}

/// The daemon's status from `at` until the next sample.
#[derive(Clone, Debug, PartialEq)]
pub struct StatusSample {
    pub at: i64,
    /// The verdicts on the primary's targets. Inconclusive is recorded as Unknown.
    pub verdicts: Vec<Health>,
    pub condition: Truth,
    /// True if the machine stalled, so the daemon was in tilt or discarded a probe attempt.
    pub stalled: bool,
    /// A one-line summary of the status.
    pub summary: String,
}

/// Everything recorded during a test.
#[derive(Clone, Debug, Default)]
pub struct History {
    pub faults: Vec<InjectedFault>,
    /// The requests of each client.
    pub clients: Vec<Vec<ClientRequest>>,
    /// The times at which the plan's first step was called.
    pub failovers: Vec<i64>,
    pub statuses: Vec<StatusSample>,
    /// The vantages' log lines with their times.
    pub log_lines: Vec<(i64, String)>,
    /// The times at which all faults were healed and the daemon was back to normal.
    pub recovered_at: Vec<i64>,
    /// The times at which the daemon failed to return to normal in time after an episode.
    pub recovery_timeouts: Vec<i64>,
}

/// The time within which an outage must be detected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    /// As `failoverd check` prints it.
    pub detection: Duration,
    /// As `failoverd check` prints it.
    pub confirm_for: Duration,
    /// The final check of a primary that hangs, as `failoverd check` prints it.
    pub final_check: Duration,
}

impl Budget {
    /// Returns the time from the outage to the plan's first step.
    pub fn total(self) -> Duration {
        self.detection + self.confirm_for + self.final_check
    }
}

/// A client counts as served for this long after a response.
pub const SERVED_WINDOW: Duration = Duration::from_secs(1);
/// Step in microseconds at which a time span is sampled.
const SAMPLE_STEP_MICROS: i64 = 50_000;

/// Converts a duration to microseconds.
pub fn to_micros(time: Duration) -> i64 {
    i64::try_from(time.as_micros()).unwrap_or(i64::MAX)
}

impl History {
    /// Returns true if more than half of the clients got a response within the window before `at`.
    pub fn serves_majority(&self, at: i64) -> bool {
        let served = |requests: &&Vec<ClientRequest>| {
            let first = requests.partition_point(|request| request.at < at - 2 * to_micros(SERVED_WINDOW));
            let mut recent = requests[first..].iter().take_while(|request| request.at <= at);
            recent.any(|request| {
                request
                    .answered_at
                    .is_some_and(|answered_at| answered_at <= at && answered_at > at - to_micros(SERVED_WINDOW))
            })
        };
        2 * self.clients.iter().filter(served).count() > self.clients.len()
    }

    /// Returns true if a majority was served at every moment from `from` to `until`.
    pub fn served_throughout(&self, from: i64, until: i64) -> bool {
        (0..=(until - from) / SAMPLE_STEP_MICROS).all(|step| self.serves_majority(from + step * SAMPLE_STEP_MICROS))
            && self.serves_majority(until)
    }

    /// Returns the time in microseconds for which a majority was served between `from` and `until`.
    pub fn served_for(&self, from: i64, until: i64) -> i64 {
        let steps = (0..(until - from).max(0) / SAMPLE_STEP_MICROS)
            .filter(|step| self.serves_majority(from + step * SAMPLE_STEP_MICROS));
        steps.count() as i64 * SAMPLE_STEP_MICROS
    }

    /// Returns the faults that were active at any time between `from` and `until`.
    pub fn faults_between(&self, from: i64, until: i64) -> Vec<&InjectedFault> {
        self.faults.iter().filter(|fault| fault.from <= until && from <= fault.until).collect()
    }

    /// Returns the status samples from `from` to `until`, including the one in effect at `from`.
    pub fn statuses_between(&self, from: i64, until: i64) -> &[StatusSample] {
        let first = self.statuses.partition_point(|status| status.at <= from).saturating_sub(1);
        let last = self.statuses.partition_point(|status| status.at <= until);
        &self.statuses[first.min(last)..last]
    }

    /// Formats all events between `from` and `until`, for debugging.
    pub fn timeline(&self, from: i64, until: i64) -> String {
        let mut lines: Vec<(i64, String)> = Vec::new();
        for fault in self.faults_between(from, until) {
            lines.push((fault.from, format!("broken: {}", fault.kind)));
            lines.push((fault.until, format!("whole:  {}", fault.kind)));
        }
        lines.extend(self.failovers.iter().map(|at| (*at, "FAILOVER: the first step".to_owned())));
        lines.extend(self.statuses.iter().map(|status| (status.at, status.summary.clone())));
        lines.extend(self.log_lines.iter().cloned());
        let mut served = None;
        for step in 0..(until - from).max(0) / SAMPLE_STEP_MICROS {
            let (at, previous) = (from + step * SAMPLE_STEP_MICROS, served);
            served = Some(self.serves_majority(at));
            if served != previous {
                let verb = if served == Some(true) { "serves" } else { "does not serve" };
                lines.push((at, format!("clients: the primary {verb} a majority")));
            }
        }
        lines.retain(|(at, _)| (from..=until).contains(at));
        lines.sort();
        lines.iter().map(|(at, line)| format!("  {:>9.3} s  {line}\n", (at - from) as f64 / 1e6)).collect()
    }
}
