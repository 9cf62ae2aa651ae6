//! How long the executor waits for one call of a step.

use std::time::Duration;

use super::actions::find_kind;
use crate::sdk::action::phases::READ_TIMEOUT;
use model::{Phase, StepCall};

/// The time after which a change that has got no answer has an unknown outcome.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the time after which a call ends if its target is silent.
#[doc(hidden)]
pub fn silence_limit(call: &StepCall) -> Duration {
    match call.phase {
        Phase::Observe => call.timeout.min(READ_TIMEOUT),
        Phase::Apply if call.spec.works => call.timeout,
        Phase::Apply | Phase::Compensate => call.timeout.min(CHANGE_TIMEOUT),
        Phase::Verify => call.timeout,
    }
}

/// Returns the time that a call may take. One to AWS gets all that the engine allows, since each of its requests has a
/// limit of its own: when a region is lost, every customer calls the APIs of the others, and they answer slowly.
#[doc(hidden)]
pub fn time_limit(call: &StepCall) -> Duration {
    let calls_aws = find_kind(call.spec.kind.as_str()).is_some_and(|kind| (kind.calls_aws)());
    if calls_aws { call.timeout } else { silence_limit(call) }
}
