//! Tells the executor what a call has found in its way. The results of an action are released types that hold only
//! text, and the engine must not decide from a text that may quote a server.

use std::cell::Cell;
use std::time::Instant;

use kernel::model::{Blocker, Epoch, Verified};

tokio::task_local! {
    static BLOCKER: Cell<Option<Blocker>>;
    static CALL_START: Instant;
}

/// Runs one call. Within it, [`take_blocker`] returns what its action has found.
#[doc(hidden)]
pub async fn with_blockers<T>(call: impl Future<Output = T>) -> T {
    CALL_START.scope(Instant::now(), BLOCKER.scope(Cell::new(None), call)).await
}

/// Returns the start of the current call, or the present outside of a run. Looking for a blocker takes requests, so an
/// action waits a little first, and a call may build its action anew for each poll.
pub(crate) fn call_start() -> Instant {
    CALL_START.try_with(|start| *start).unwrap_or_else(|_| Instant::now())
}

/// Returns what the action has found since the last time that this was called.
#[doc(hidden)]
pub fn take_blocker() -> Option<Blocker> {
    BLOCKER.try_with(Cell::take).ok().flatten()
}

fn note(blocker: Blocker) {
    let _outside_of_a_run = BLOCKER.try_with(|found| found.set(Some(blocker)));
}

/// Notes that the provider keeps trying without progress, and returns the result of `verify` that says so.
pub(crate) fn stalled(reason: &str, evidence: &str) -> Verified {
    note(Blocker::Stalled);
    Verified::stalled(reason, evidence)
}

/// Notes that new instances have no machine to run on.
pub(crate) fn note_no_room() {
    note(Blocker::NoRoom);
}

/// Notes that the target holds a newer epoch than the call.
pub(crate) fn note_newer_epoch(stored_epoch: u64) {
    note(Blocker::NewerEpoch(Epoch(stored_epoch)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn blocker_is_taken_once_and_only_by_its_own_call() {
        let blocked = with_blockers(async {
            note_newer_epoch(9);
            tokio::task::yield_now().await;
            let first = [take_blocker(), take_blocker()];
            stalled("no capacity", "1 of 3");
            (first, take_blocker())
        });
        let (blocked, other) = tokio::join!(blocked, with_blockers(async { take_blocker() }));
        assert_eq!(blocked, ([Some(Blocker::NewerEpoch(Epoch(9))), None], Some(Blocker::Stalled)));
        assert_eq!(other, None);
    }

    #[tokio::test]
    async fn each_poll_of_a_call_sees_the_same_start() {
        let (first, later) = with_blockers(async {
            let first = call_start();
            while Instant::now() == first {
                tokio::task::yield_now().await;
            }
            (first, call_start())
        })
        .await;
        assert_eq!(first, later);
    }
}
