//! The worst-case time until a condition is met, from the settings of its probes.

use std::collections::VecDeque;
use std::time::Duration;

use crate::model::{Condition, ExpectedState, ProbeSettings, Settings};

/// Maximum number of concurrent attempts of one probe. The probe runner enforces it.
pub const MAX_IN_FLIGHT: usize = 4;

/// Returns the detection budget (L1): the maximum time from the start of an outage until the condition is met.
///
/// One probe needs the wait for its next attempt, the confirmations, and the timeout of the last one, which may hang.
/// `all` needs its slowest part, `any` its fastest, and `at_least` as many of the fastest as reach the weight.
pub fn detection_budget(settings: &Settings, condition: &Condition) -> Duration {
    condition_budget(settings, condition, false)
}

/// Returns the maximum time until `condition` is met or, if `negated`, is no longer met.
fn condition_budget(settings: &Settings, condition: &Condition, negated: bool) -> Duration {
    match condition {
        Condition::Probe(subject) => {
            settings.probe(&subject.probe).map_or(Duration::MAX, |probe| probe_budget(probe, subject.is, negated))
        }
        Condition::Not(inner) => condition_budget(settings, inner, !negated),
        // De Morgan: "not all" is "any not".
        Condition::All(parts) | Condition::Any(parts) => {
            let bounds = parts.iter().map(|part| condition_budget(settings, part, negated));
            let needs_all = matches!(condition, Condition::All(_)) != negated;
            if needs_all { bounds.max().unwrap_or(Duration::ZERO) } else { bounds.min().unwrap_or(Duration::MAX) }
        }
        Condition::AtLeast { weight, of: parts } => {
            let total: u64 = parts.iter().map(|part| u64::from(part.weight)).sum();
            // The condition becomes false once the remaining weight is below the threshold.
            let needed = if negated { (total + 1).saturating_sub(u64::from(*weight)) } else { u64::from(*weight) };
            let mut bounds: Vec<(Duration, u64)> = parts
                .iter()
                .map(|part| (condition_budget(settings, &part.condition, negated), u64::from(part.weight)))
                .collect();
            bounds.sort_unstable();
            let mut sum = 0;
            if needed == 0 {
                return Duration::ZERO;
            }
            for (bound, weight) in bounds {
                sum += weight;
                if sum >= needed {
                    return bound;
                }
            }
            Duration::MAX
        }
    }
}

/// Returns the maximum time until a probe's vote reaches `state` or, if `negated`, leaves it.
fn probe_budget(probe: &ProbeSettings, state: ExpectedState, negated: bool) -> Duration {
    // A window probe also needs the time for a change to show in its window.
    let (crossed, forgotten) =
        probe.window.as_ref().map(|window| (window.time_to_breach(), window.retention())).unwrap_or_default();
    let fall = fall_budget(probe).saturating_add(crossed);
    let rise = probe.interval.get().saturating_mul(probe.rise).saturating_add(probe.timeout.get());
    let rise = rise.saturating_add(forgotten);
    let unknown = probe.max_age.get().max(probe.interval.get().saturating_add(probe.timeout.get()));
    match (state, negated) {
        (ExpectedState::Down | ExpectedState::Degraded, false) | (ExpectedState::Up, true) => fall,
        (ExpectedState::Up, false) | (ExpectedState::Down, true) => rise,
        (ExpectedState::Unknown, false) => unknown,
        (ExpectedState::Unknown | ExpectedState::Degraded, true) => fall.max(rise),
    }
}

/// Returns the maximum time for a probe to fall after its target starts to hang or refuse connections. Simulates the
/// runner's attempts, each starting as late as possible:
///
/// - The first starts one interval after the last successful attempt.
/// - The fast pace starts with the first result, which a hanging target yields only after the timeout. Until then,
///   attempts are one interval apart.
/// - After that, attempts are `fast_interval` apart and may overlap. A start beyond [`MAX_IN_FLIGHT`] attempts is
///   skipped, so the next one waits for the oldest to end and then for its turn at the fast pace.
///
/// If a target hangs on one attempt and refuses the next before the first has ended, the first is too late to count.
/// This cannot happen if the timeout is below the fast interval.
pub(crate) fn fall_budget(probe: &ProbeSettings) -> Duration {
    /// Maximum number of attempts to simulate. A larger `fall` gets a coarser bound.
    const MAX_SIMULATED_ATTEMPTS: u32 = 1000;
    let (interval, fast, timeout) = (probe.interval.get(), probe.fast_interval.get(), probe.timeout.get());
    let fast_pace_start = interval.saturating_add(timeout);
    let mut running = VecDeque::from([interval]);
    let mut last = interval;
    for _ in 1..probe.fall.min(MAX_SIMULATED_ATTEMPTS) {
        last = last.saturating_add(interval).min(last.saturating_add(fast).max(fast_pace_start));
        if running.len() == MAX_IN_FLIGHT
            && let Some(oldest) = running.pop_front()
        {
            last = last.max(oldest.saturating_add(timeout).saturating_add(fast));
        }
        running.push_back(last);
    }
    let remaining = probe.fall.saturating_sub(MAX_SIMULATED_ATTEMPTS);
    let slowest = interval.max(timeout.saturating_add(fast));
    last.saturating_add(slowest.saturating_mul(remaining)).saturating_add(timeout)
}
