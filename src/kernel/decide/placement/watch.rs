//! Asks for the evaluations that a service needs although no verdict changes.

use std::time::Duration;

use crate::decide::context::DecideContext;
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::placement::observe::local_failover::request_reports;
use crate::decide::placement::service_state::Traffic;
use crate::decide::regions::stored::{Direction, wake_at};
use crate::model::Now;

/// The interval at which the probe results that follow a run are read. An unchanged result causes no evaluation.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Asks for the probe results and the evaluations that the service waits for. Returns false if it waits for nothing.
pub(crate) fn keep_watching(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>) -> bool {
    request_reports(cx, now, direction);
    let (service, observed) = (direction.service(), evidence(cx.inputs(), now, direction));
    let awaits_traffic = cx.decider.state(direction.index).differs_since.is_some()
        || cx.decider.notified.get(service).is_some_and(|notified| notified.differs_since.is_some())
        || (direction.pending(cx.journal.ledger()).is_some() && observed.target.answers());
    let is_traffic_unknown = [observed.source_traffic, observed.target_traffic].contains(&Traffic::Unknown);
    if observed.awaits_results || (awaits_traffic && is_traffic_unknown) {
        wake_at(cx, direction, now.mono + POLL_INTERVAL);
    }
    let has_run = cx.journal.ledger().active_run_of(service).is_some();
    let confirmed_at =
        cx.decider.state(direction.index).met_since.map(|since| since + direction.scenario.confirm_for.get());
    if has_run && let Some(at) = confirmed_at.filter(|at| now.mono < *at) {
        // The run may then have to give way.
        wake_at(cx, direction, at);
    }
    let roles = cx.journal.ledger().roles.get(service);
    has_run
        || cx.decider.state(direction.index).wake.is_some()
        || roles.is_some_and(|roles| !roles.pending.is_empty() || roles.request.is_some())
}
