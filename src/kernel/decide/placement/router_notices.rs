//! Reports a router that is silent, or that sends clients to a standby, while the service is not known to be down.

use std::borrow::Cow;
use std::time::Duration;

use crate::decide::context::DecideContext;
use crate::decide::placement::observe::Assessment;
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::placement::service_state::ACTIVE;
use crate::decide::regions::stored::wake_at;
use crate::model::{Importance, Now};
use crate::wording::ServiceFact;

/// The time for which a router may be silent while all regions answer.
const ROUTER_PATIENCE: Duration = Duration::from_mins(5);
/// Minimum time between two pages about a silent router.
const ROUTER_PAGE_INTERVAL: Duration = Duration::from_mins(15);

/// The key under which a standby that has clients is announced once.
const SERVING_STANDBY: &str = "serving_standby";

/// Pages if a router stays silent outside an outage and a move, which have pages of their own.
///
/// Nothing else would show that a record was set back to a region that is lost, while the active one looks healthy. So
/// with such a region it pages at once. Otherwise a router may well be away for a few minutes.
pub(crate) fn page_silent_router(cx: &mut DecideContext<'_>, now: Now, assessment: &Assessment<'_>) {
    let (first, member) = (assessment.direction(ACTIVE), &assessment.member);
    let Some(since) = evidence(cx.inputs(), now, first).router_silent_since else { return };
    let has_paged =
        cx.notifier.silent_router_paged_at.is_some_and(|at| at >= since || now.mono < at + ROUTER_PAGE_INTERVAL);
    if has_paged || member.outage.is_some() || member.current_move().is_some() || member.is_in_window {
        return;
    }
    let has_lost_region = member.others().any(|id| member[id].awaits_rejoin && !member[id].database.answers());
    let due = if has_lost_region { since } else { since + ROUTER_PATIENCE };
    if now.mono < due {
        return wake_at(cx, first, due);
    }
    cx.notifier.silent_router_paged_at = Some(now.mono);
    first.notify(cx, now, Importance::Page, ServiceFact::RouterIsSilent.of(first.service().as_str()));
}

pub(crate) fn announce_serving_standby(cx: &mut DecideContext<'_>, now: Now, assessment: &Assessment<'_>) {
    let first = assessment.direction(ACTIVE);
    let standby = evidence(cx.inputs(), now, first).serving_standby;
    let announced = &mut cx.notifier.scenario_mut(first.index).reasons;
    let Some(region) = standby else {
        announced.remove(SERVING_STANDBY);
        return;
    };
    if announced.insert(Cow::Borrowed(SERVING_STANDBY)) {
        let fact = ServiceFact::StandbyServes { region: &region, active: &first.pair.from };
        first.notify(cx, now, Importance::Info, fact.of(first.service().as_str()));
    }
}
