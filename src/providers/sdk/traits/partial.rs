//! Keeps an action that makes several changes from reporting "nothing was changed" after the first of them.

use std::cell::Cell;

use super::authority::Denied;
use model::Applied;

tokio::task_local! {
    static HAS_WRITTEN: Cell<bool>;
}

/// Records that a target has accepted a write of the current `apply`.
pub(crate) fn record_write() {
    let _not_tracked = HAS_WRITTEN.try_with(|has_written| has_written.set(true));
}

/// Runs an `apply`, and corrects its outcome if it ends early after a write.
pub(crate) fn track(
    apply: impl Future<Output = Result<Applied, Denied>>,
) -> impl Future<Output = Result<Applied, Denied>> {
    let corrected =
        futures::FutureExt::map(
            apply,
            |outcome: Result<Applied, Denied>| {
                if HAS_WRITTEN.with(Cell::get) { outcome.map(after_write) } else { outcome }
            },
        );
    HAS_WRITTEN.scope(Cell::new(false), corrected)
}

/// Corrects the outcome of an `apply` that has made a change.
pub(crate) fn after_write(outcome: Applied) -> Applied {
    let in_part = |reason: String| format!("{reason}; the step has made a part of its changes");
    match outcome {
        // A run that is aborted between two attempts undoes a step in doubt, and not one that was refused.
        Applied::Refused { reason, again: true } => Applied::Unknown { reason: in_part(reason) },
        // This fails the step, and a failed step is undone too. In doubt, it would be repeated until its timeout.
        Applied::Refused { reason, again: false } => Applied::Refused { reason: in_part(reason), again: false },
        applied => applied,
    }
}
