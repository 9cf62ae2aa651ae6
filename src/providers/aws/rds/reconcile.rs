//! The loop of the actions that make several changes and wait for RDS between them.

use std::time::Duration;

use crate::sdk::action::progress;
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::failure::WriteFailure;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult};
use model::Applied;

const MIN_POLL_INTERVAL: Duration = Duration::from_millis(100);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(15);

/// The result of reading the state once and making the change that it calls for. Each holds the evidence.
pub(crate) enum Progress {
    Done(String),
    Changed(String),
    Waiting(String),
}

/// Repeats `advance` until it is done, fails for good, or the step's time is up. A change whose outcome is unknown is
/// not sent again blindly, because `advance` reads the state first.
pub(crate) async fn reconcile<F: Future<Output = ActionResult<Progress>>>(
    context: &ActionContext,
    advance: impl Fn() -> F,
) -> ActionResult<Applied> {
    let mut interval = MIN_POLL_INTERVAL;
    loop {
        let evidence = match advance().await {
            Ok(Progress::Done(evidence)) => return Ok(Applied::Accepted { evidence }),
            Ok(Progress::Changed(evidence)) => {
                tracing::info!(step = %context.step, "{evidence}");
                interval = MIN_POLL_INTERVAL;
                evidence
            }
            Ok(Progress::Waiting(evidence)) => evidence,
            Err(error) => transient_reason(error)?,
        };
        progress::report(&evidence);
        if context.remaining() < interval + Duration::from_secs(1) {
            return Err(WriteFailure(Failure::unknown(format!("not finished in time: {evidence}"))).into());
        }
        tokio::time::sleep(interval).await;
        interval = (interval * 2).min(MAX_POLL_INTERVAL);
    }
}

/// True if RDS has refused to copy a snapshot, because too many copies are under way. A replica in another region
/// begins as such a copy, so most services of a fleet get this answer at first. The quota of manual snapshots has the
/// same code, and does not pass by itself.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/USER_ReadRepl.XRgn.html>
pub(crate) fn awaits_other_copies(failure: &Failure) -> bool {
    failure.code.as_deref() == Some("SnapshotQuotaExceeded") && !failure.reason.contains("manual")
}

pub(crate) fn wait_for_copies(failure: &Failure) -> Progress {
    Progress::Waiting(format!("it waits for other copies of snapshots to finish: {failure}"))
}

fn transient_reason(error: ActionError) -> ActionResult<String> {
    match error {
        ActionError::NotSent(failure) | ActionError::Write(WriteFailure(failure))
            if matches!(failure.kind, FailureKind::Again | FailureKind::Unknown) =>
        {
            Ok(failure.reason)
        }
        // After a stale read, an instance that is already renamed or deleted is not found.
        ActionError::Write(WriteFailure(failure)) if failure.code.as_deref() == Some("DBInstanceNotFound") => {
            Ok(failure.reason)
        }
        error => Err(error),
    }
}
