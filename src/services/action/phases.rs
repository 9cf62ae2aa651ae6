//! What actions share in carrying out their phases: time limits, values that they hand on, epochs.

use std::time::{Duration, Instant};

use jiff::{SignedDuration, Timestamp};

use crate::clients::Failure;
use crate::ports::ActionContext;
use kernel::model::{Applied, HumanDuration, Observed, Outputs, Verified};

/// How long a look may take.
pub const LOOK: Duration = Duration::from_secs(10);

/// How long a call that changes something may take: longer than a look, since giving it up leaves
/// an unknown outcome.
pub const CHANGE: Duration = Duration::from_secs(20);

/// Until when a call may take: at most `limit`, and a little less than the context's deadline, so
/// that what is known then is told before the executor drops the call.
pub fn until(context: &ActionContext, limit: Duration) -> Instant {
    let left = context.left();
    let told = (left / 10).min(Duration::from_millis(100));
    Instant::now() + (left - told).min(limit)
}

/// A disk may hang: not on a thread that serves others, and not for ever.
pub async fn on_disk<T: Send + 'static>(
    until: Instant,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    match tokio::time::timeout_at(until.into(), tokio::task::spawn_blocking(work)).await {
        Ok(Ok(done)) => Ok(done),
        Ok(Err(_)) => Err(Failure::unknown("the work on disk was broken off")),
        Err(_) => Err(Failure::unknown("the disk did not answer in time")),
    }
}

/// The answer to an apply of what only looks: the brain never asks for it.
pub fn only_looks() -> Applied {
    Applied::Refused { reason: "this action only looks: there is nothing to apply".into(), again: false }
}

/// The longest value that is handed to later steps, in characters.
pub const VALUE_CHARS: usize = 1000;

/// A foreign text as an output: bounded, and without control characters.
pub fn value(text: &str) -> String {
    text.chars().take(VALUE_CHARS).map(|c| if c.is_control() { ' ' } else { c }).collect()
}

/// What a step hands on, where it is one value.
pub fn output(name: &str, text: &str) -> Outputs {
    Outputs::from([(name.to_owned(), value(text))])
}

/// Why a look at a target that holds an epoch gave nothing to go on from.
pub enum Halt {
    /// The look failed.
    Blind(Failure),
    /// The target was written under a higher epoch than ours.
    Overtaken(String),
}

impl From<Failure> for Halt {
    fn from(failure: Failure) -> Self {
        Self::Blind(failure)
    }
}

impl Halt {
    /// As the outcome of a look.
    pub fn observed(self) -> Observed {
        match self {
            Self::Blind(failure) => failure.observed(),
            Self::Overtaken(reason) => Observed::Impossible { reason },
        }
    }

    /// The call that changes something was not made.
    pub fn not_sent(self) -> Applied {
        match self {
            Self::Blind(failure) => failure.not_sent(),
            Self::Overtaken(reason) => Applied::Refused { reason, again: false },
        }
    }

    /// As the outcome of a look at what was done.
    pub fn verified(self) -> Verified {
        match self {
            Self::Blind(failure) => failure.verified(),
            Self::Overtaken(reason) => Verified::Failed { reason },
        }
    }
}

/// The mark of an overtaken run, in one wording for every target that can hold an epoch.
pub fn fenced(what: &str, theirs: u64, ours: u64) -> String {
    format!("fenced by epoch {theirs}: {what} was written under it, and ours is {ours}")
}

/// A backup that is too old is refused: more would be lost than the owner allows.
pub fn young_enough(what: &str, taken: Option<Timestamp>, max_age: Option<HumanDuration>) -> Result<(), Failure> {
    let Some(max_age) = max_age else { return Ok(()) };
    let Some(taken) = taken else {
        return Err(Failure::refused(format!("it is not known how old {what} is, and it may be {max_age} at most")));
    };
    let age = Timestamp::now().duration_since(taken);
    if SignedDuration::try_from(max_age.get()).is_ok_and(|allowed| age > allowed) {
        let age = HumanDuration::secs(age.as_secs().unsigned_abs());
        return Err(Failure::refused(format!("{what} is {age} old ({taken}), and may be {max_age} at most")));
    }
    Ok(())
}

/// A scaling policy may have had a reason for more; none is none.
pub fn is_enough(found: i32, desired: i32, exact: bool) -> bool {
    found == desired || (found > desired && desired > 0 && !exact)
}

/// What a look says of a change that was made, where observing and verifying are the same look.
pub fn as_verified(observed: Observed) -> Verified {
    match observed {
        Observed::Done { evidence } => Verified::yes(evidence),
        Observed::NotDone { evidence, .. }
        | Observed::InProgress { evidence }
        | Observed::Unknown { reason: evidence } => Verified::NotYet { evidence },
        Observed::Impossible { reason } => Verified::Failed { reason },
        Observed::Unobservable => Verified::NotYet { evidence: "nothing can be seen".into() },
    }
}
