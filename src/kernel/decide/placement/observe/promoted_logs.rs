//! Stores what the target of a stalled move has written since its promotion, for the next process.
//!
//! Whether the move may be given up depends on those writes. A process that starts later sees only where the log is now. It
//! would take writes that have ended for none, and overwrite them. If workers run there, it would take an idle server for one
//! in use, and leave the customers at our fence.

use std::time::Duration;

use crate::decide::context::{DecideContext, Inputs};
use crate::decide::placement::observe::servers::Observed;
use crate::decide::placement::observe::writes::{STEADY_WRITES, own_writes_end};
use crate::decide::regions::stored::Direction;
use crate::detect::detector::Detector;
use crate::journal::state::run::RunLedger;
use crate::model::response::service_roles::PromotedLog;
use crate::model::{Now, Role};

/// A quick move has sent the clients by then, and no record lengthens its pause of writes.
const STALLED_AFTER: Duration = Duration::from_secs(1);

/// `directions` are the service's active directions.
pub(super) fn track_promoted_logs(cx: &mut DecideContext<'_>, now: Now, directions: &[Direction<'_>]) {
    let (Some(&first), inputs) = (directions.first(), cx.inputs()) else { return };
    let stored = inputs.ledger.roles.get(first.service()).map_or(&[][..], |roles| &roles.promoted_logs);
    let moving = directions.iter().find_map(|own| Some((*own, own.active_move(inputs.ledger)?)));
    let logs = match moving {
        // Once the clients have been sent, the move finishes in any case.
        Some((_, run)) if run.has_routed() || now.mono.since(own_writes_end(now, run)) < STALLED_AFTER => return,
        Some((direction, run)) if run.may_have_promoted() => promoted_logs(inputs, now, direction, run, stored),
        _ => Vec::new(),
    };
    if logs != stored {
        first.update_roles(cx, now, |roles| roles.promoted_logs = logs);
    }
}

/// Only the writes that make them steady are kept, so a server causes a few records however long the move stalls.
fn promoted_logs(
    inputs: Inputs<'_>,
    now: Now,
    direction: Direction<'_>,
    run: &RunLedger,
    stored: &[PromotedLog],
) -> Vec<PromotedLog> {
    let offsets = |log: &PromotedLog| Vec::from_iter(log.marks.iter().map(|mark| mark.offset));
    let log_of = |target: &Detector| {
        let earlier = stored.iter().find(|log| log.server == target.settings.name && log.run == run.id);
        let log = PromotedLog {
            server: target.settings.name.clone(),
            run: run.id.clone(),
            history: target.log_history.history().map(str::to_owned),
            marks: target.log_history.marks_from(now, own_writes_end(now, run), STEADY_WRITES),
        };
        let is_news = target.role() == Some(Role::Primary)
            && !log.marks.is_empty()
            && earlier.is_none_or(|earlier| offsets(earlier) != offsets(&log));
        if is_news { Some(log) } else { earlier.cloned() }
    };
    Observed::new(inputs, now, direction).targets().filter_map(log_of).collect()
}
