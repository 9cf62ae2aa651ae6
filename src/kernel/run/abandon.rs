//! Ends a run where it stands, without undoing anything.

use crate::model::{AbortCause, JournalEntry, Now, RunId};
use crate::notify::context::Emitter;
use crate::run::context::RunContext;

/// Aborts a run, also past its point of no return. Returns false while its last step is sending its change, or if the
/// journal cannot be written.
#[must_use]
pub(crate) fn abandon(cx: &mut RunContext<'_>, now: Now, id: &RunId, cause: AbortCause) -> bool {
    cx.journal.run(id).can_be_abandoned()
        && cx.commit(now, JournalEntry::RunAborting { run: id.clone(), cause, compensate: false })
}
