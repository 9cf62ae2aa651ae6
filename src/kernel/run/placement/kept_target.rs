//! Keeps the target of a move that is ended only to begin anew. Otherwise a promoted server is recorded as abandoned when
//! its run ends, and is then fenced and overwritten.

use crate::decide::regions::stored::{Direction, store_pending};
use crate::journal::state::run::StepState;
use crate::model::Now;
use crate::model::response::service_roles::PendingRegion;
use crate::run::context::RunContext;

/// What the journal says about the target, for each member whose run may have promoted it.
pub(crate) struct KeptTarget<'a>(Vec<(Direction<'a>, Option<PendingRegion>)>);

impl<'a> KeptTarget<'a> {
    /// Call this before the runs are ended. Returns `None` if one of them is sending a change. It would end later than
    /// the others, and give the target up after all.
    pub(crate) fn of_unit(cx: &RunContext<'a>, direction: Direction<'a>) -> Option<Self> {
        let ledger = cx.journal.ledger();
        let mut kept = Vec::new();
        for member in direction.moving_along(cx.settings, cx.inputs()).into_iter().chain([direction]) {
            let Some(own) = member.active_move(ledger).filter(|own| own.may_have_promoted()) else { continue };
            if own.steps.iter().any(|step| step.state == StepState::Intended) {
                return None;
            }
            kept.push((member, member.pending(ledger).cloned()));
        }
        Some(Self(kept))
    }

    /// Call this once the runs have ended. Returns false if the journal cannot be written.
    #[must_use]
    pub(crate) fn restore(self, cx: &mut RunContext<'_>, now: Now) -> bool {
        self.0.into_iter().all(|(member, pending)| store_pending(&mut cx.decide_context(), now, member, pending))
    }
}
