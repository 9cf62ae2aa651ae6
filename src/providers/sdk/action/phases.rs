//! Helpers for the phases of actions: timeouts, outputs and epoch fencing.

use std::time::{Duration, Instant};

use jiff::{SignedDuration, Timestamp};

use crate::sdk::failure::Failure;
use crate::sdk::traits::{ActionContext, IS_READ_ONLY};

use model::{Applied, HumanDuration, Observed, Outputs, Verified};

/// Timeout of a read.
pub const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout of a mutating call. It is longer than that of a read, because abandoning it leaves an unknown outcome.
pub const WRITE_TIMEOUT: Duration = Duration::from_secs(20);

/// Returns the deadline of a call: at most `limit` from now, and slightly before the context's deadline, so that the
/// action can report its result before the executor drops it.
pub fn call_deadline(context: &ActionContext, limit: Duration) -> Instant {
    let remaining = context.remaining();
    let margin = (remaining / 10).min(Duration::from_millis(100));
    Instant::now() + (remaining - margin).min(limit)
}

/// Runs disk I/O on a blocking thread with a deadline, since a disk may hang.
pub async fn run_blocking<T: Send + 'static>(
    deadline: Instant,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    match tokio::time::timeout_at(deadline.into(), tokio::task::spawn_blocking(work)).await {
        Ok(Ok(output)) => Ok(output),
        Ok(Err(_)) => Err(Failure::unknown("the work on disk was broken off")),
        Err(_) => Err(Failure::unknown("the disk did not answer in time")),
    }
}

/// Returns the result of `apply` for a read-only action. The engine never calls it.
pub fn refuse_read_only() -> Applied {
    Applied::Refused { reason: IS_READ_ONLY.into(), again: false }
}

/// Maximum length of an output value.
pub const MAX_OUTPUT_CHARS: usize = 1000;

/// Sanitizes an untrusted string for use as an output: bounded and without control characters.
pub fn sanitize_output(text: &str) -> String {
    text.chars().take(MAX_OUTPUT_CHARS).map(|c| if c.is_control() { ' ' } else { c }).collect()
}

/// Returns outputs that consist of one value.
pub fn single_output(name: &str, text: &str) -> Outputs {
    Outputs::from([(name.to_owned(), sanitize_output(text))])
}

/// Rejects a backup older than `max_age`, since restoring it would lose more data than allowed.
pub fn check_backup_age(
    subject: &str,
    taken_at: Option<Timestamp>,
    max_age: Option<HumanDuration>,
) -> Result<(), Failure> {
    let Some(max_age) = max_age else { return Ok(()) };
    let Some(taken_at) = taken_at else {
        return Err(Failure::refused(format!("it is not known how old {subject} is, and it may be {max_age} at most")));
    };
    let age = Timestamp::now().duration_since(taken_at);
    if SignedDuration::try_from(max_age.get()).is_ok_and(|allowed| age > allowed) {
        let age = HumanDuration::secs(age.as_secs().unsigned_abs());
        return Err(Failure::refused(format!("{subject} is {age} old ({taken_at}), and may be {max_age} at most")));
    }
    Ok(())
}

/// Returns true if `actual` satisfies `desired`. More is accepted, since a scaling policy may have added it, unless
/// `exact` is set or `desired` is zero.
pub fn is_enough(actual: i32, desired: i32, exact: bool) -> bool {
    actual == desired || (actual > desired && desired > 0 && !exact)
}

/// Returns `percent` percent of `count`, rounded up.
pub(crate) fn percent_of(count: i32, percent: impl Into<u64>) -> u64 {
    (u64::from(count.unsigned_abs()) * percent.into()).div_ceil(100)
}

/// Converts an observation to a verification result, for actions that use the same read for both.
pub fn as_verified(observed: Observed) -> Verified {
    match observed {
        Observed::Done { evidence } => Verified::yes(evidence),
        Observed::NotDone { evidence, .. }
        | Observed::InProgress { evidence }
        | Observed::Unknown { reason: evidence } => Verified::NotYet { evidence },
        Observed::Impossible { reason } | Observed::Unsuccessful { reason, .. } => Verified::Failed { reason },
        Observed::Unobservable => Verified::NotYet { evidence: "nothing can be observed".into() },
    }
}
