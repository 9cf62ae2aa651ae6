//! Brings a unit together before it moves again.

use crate::decide::regions::enlist::{join_unit, late_members};
use crate::decide::regions::stored::Direction;
use crate::model::{AbortCause, Now, RunId};
use crate::run::context::RunContext;
use crate::run::drive::drive;
use crate::run::placement::ending::dismiss;

/// Ends the moves of the members that are still on their way to the region which `next` leaves, and records that they are
/// there. Their databases are, so the next move must take them along. They would otherwise arrive at a former primary.
///
/// The error is a run that cannot end yet, because its call is in flight.
pub(crate) fn gather_unit(
    cx: &mut RunContext<'_>,
    now: Now,
    next: Direction<'_>,
    cause: &AbortCause,
) -> Result<(), RunId> {
    let mut result = Ok(());
    for own in late_members(cx.settings, cx.inputs(), now, next) {
        if let Some(run) = own.active_move(cx.journal.ledger()).map(|run| run.id.clone()) {
            dismiss(cx, now, &run, cause.clone());
            drive(cx, now);
            if cx.journal.ledger().is_active(&run) {
                result = Err(run);
            }
        }
        join_unit(&mut cx.decide_context(), now, own);
    }
    result
}
