//! The facts that the earlier formats hold only within a sentence.

use crate::{AbortCause, Blocker, Epoch, RequestReason};

const SUPERSEDED_PREFIX: &str = "superseded, because ";
const DRILL_ENDED: &str = "the drill is over";
/// The start of a request's reason if a restraint has caused it. It is stored where the lack of a quorum is.
const OVERRULING_PREFIX: &str = "to overrule: ";

pub(super) fn encode_abort(cause: &AbortCause) -> String {
    match cause {
        AbortCause::Operator { by } | AbortCause::Unclassified { by } => by.clone(),
        AbortCause::Restarted { operator } => format!("{operator} started it again"),
        AbortCause::StepFailed { step, reason } | AbortCause::GivenUp { step, reason } => {
            format!("step {step} failed: {reason}")
        }
        AbortCause::Superseded { reason } => format!("{SUPERSEDED_PREFIX}{reason}"),
        AbortCause::PrecheckFailed { reason }
        | AbortCause::GaveWay { reason }
        | AbortCause::SharedMoveAborted { reason } => reason.clone(),
        AbortCause::DrillEnded => DRILL_ENDED.to_owned(),
    }
}

#[doc(hidden)]
pub fn decode_abort(by: &str) -> AbortCause {
    let failure = by.strip_prefix("step ").and_then(|rest| rest.split_once(" failed: "));
    if let Some((step, reason)) = failure {
        AbortCause::StepFailed { step: step.into(), reason: reason.to_owned() }
    } else if let Some(reason) = by.strip_prefix(SUPERSEDED_PREFIX) {
        AbortCause::Superseded { reason: reason.to_owned() }
    } else if by == DRILL_ENDED {
        AbortCause::DrillEnded
    } else {
        AbortCause::Unclassified { by: by.to_owned() }
    }
}

pub(super) fn encode_request_reason(reason: RequestReason) -> String {
    match reason {
        RequestReason::NoQuorum(reason) => reason,
        RequestReason::Restraint(restraint) => format!("{OVERRULING_PREFIX}{restraint}"),
    }
}

pub(super) fn decode_request_reason(without_quorum: String) -> RequestReason {
    match without_quorum.strip_prefix(OVERRULING_PREFIX) {
        Some(restraint) => RequestReason::Restraint(restraint.to_owned()),
        None => RequestReason::NoQuorum(without_quorum),
    }
}

/// Returns the epoch for which a target refused a call. Every provider words that refusal alike.
#[doc(hidden)]
pub fn decode_newer_epoch(reason: &str) -> Option<Epoch> {
    let (number, _) = reason.split_once("fenced by epoch ")?.1.split_once(':')?;
    number.parse().ok().map(Epoch)
}

#[doc(hidden)]
pub fn decode_blocker(message: &str) -> Option<Blocker> {
    if message.starts_with("stalled: ") {
        Some(Blocker::Stalled)
    } else {
        decode_newer_epoch(message).map(Blocker::NewerEpoch)
    }
}
