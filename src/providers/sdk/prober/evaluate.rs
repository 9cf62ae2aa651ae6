//! Checks that several probe kinds share, and their conversion to observations.

use std::time::Duration;

use jiff::Timestamp;

use super::classify::ProbeError;
use model::{Cause, CauseKind, HumanDuration, ProbeFacts, ProbeObservation, Role};

/// Checks that the server has the expected role. Passes if no role is expected or the actual role is unknown.
pub fn check_role(expected: Option<Role>, actual: Option<Role>) -> Result<(), ProbeError> {
    let name = |role| if role == Role::Primary { "a primary" } else { "a replica" };
    match (expected, actual) {
        (Some(expected), Some(actual)) if actual != expected => {
            Err(ProbeError::target(CauseKind::WrongRole, format!("it is {}, not {}", name(actual), name(expected))))
        }
        _ => Ok(()),
    }
}

/// Builds an Up or Down observation from `result`, attaching the target's facts in either case.
pub(crate) fn observation_with_facts(
    result: Result<(), ProbeError>,
    facts: ProbeFacts,
    latency: Duration,
) -> ProbeObservation {
    let facts = Some(Box::new(facts));
    match result.map_err(ProbeObservation::from) {
        Ok(()) => ProbeObservation::Up { latency, facts, degraded: None },
        Err(ProbeObservation::Down { cause, .. }) => ProbeObservation::Down { cause, facts },
        Err(other) => other,
    }
}

/// Converts the result of a check to an observation: up, degraded, or the error.
pub(crate) fn observation_of(result: Result<Option<Cause>, ProbeError>, latency: Duration) -> ProbeObservation {
    match result {
        Ok(degraded) => ProbeObservation::Up { latency, facts: None, degraded },
        Err(error) => error.into(),
    }
}

/// Checks that an item is no older than `max_age`. A timestamp in the future counts as age zero, since clocks differ.
pub fn check_age(subject: &str, created: Timestamp, now: Timestamp, max_age: HumanDuration) -> Result<(), ProbeError> {
    let age = Duration::try_from(now.duration_since(created)).unwrap_or_default();
    if age > max_age.get() {
        let age = HumanDuration::secs(age.as_secs());
        return Err(ProbeError::target(CauseKind::TooOld, format!("{subject} is {age} old, more than {max_age}")));
    }
    Ok(())
}
