//! Keeps a repeated SIGUSR1 from undoing the first.
//!
//! A signal gets no reply, so people send it again. It names no region either: once the service has moved, the same
//! signal would move it back into the region that they have just left.

use std::time::Duration;

use crate::event::Refusal;
use crate::journal::state::run::RunLedger;
use crate::model::access::is_signal;
use crate::model::{Importance, NoticeKind, Now, Purpose, Requester, ScenarioSettings};
use crate::notify::context::Emitter;
use crate::run::context::RunContext;
use crate::wording::ServiceFact;
use crate::wording::commands::StartRefusal;

/// The time after a move in which a signal counts as a repetition.
const QUIET_TIME: Duration = Duration::from_mins(2);

/// Refuses a signal while the run of an earlier one is under way or has just ended, and just after any other move.
pub(super) fn refuse_repeated_signal(
    cx: &mut RunContext<'_>,
    now: Now,
    scenario: &ScenarioSettings,
) -> Result<(), Refusal> {
    let (ledger, service) = (cx.journal.ledger(), &scenario.service);
    let is_by_signal = |run: &RunLedger| {
        matches!(&run.purpose, Purpose::Manual { by: Requester::Operator { by }, .. } if is_signal(by))
            && (run.service == *service || cx.decider.units().is_same_group(&run.service, service))
    };
    let is_recent = |at| now.wall.since(at) < QUIET_TIME;
    // A run that has recovered may wait for its follow-ups for days.
    let is_under_way = ledger.active_runs().any(|run| is_by_signal(run) && !run.is_recovered());
    let has_just_ended =
        ledger.runs.values().any(|run| is_by_signal(run) && run.ended.is_some_and(|(_, at)| is_recent(at)));
    let has_just_moved = ledger.roles.get(service).and_then(|roles| roles.moved_at).is_some_and(is_recent);
    if !is_under_way && !has_just_ended && !has_just_moved {
        return Ok(());
    }
    let refusal = Refusal::new(StartRefusal::RepeatedSignal { name: &scenario.failover_name() });
    let subject = ServiceFact::SignalRefused { reason: &refusal.message }.of(service.as_str());
    let about = Some((scenario.name.clone(), scenario.severity.clone()));
    cx.notify_of_scenario(now, NoticeKind::Protection, Importance::Info, about, subject);
    Err(refusal)
}
