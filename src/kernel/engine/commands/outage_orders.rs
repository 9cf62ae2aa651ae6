//! Ends the waiting orders of an outage that is over.
//!
//! Whoever orders a failover in an outage accepts the loss of that outage. If the region returns while the order waits
//! for another service or for a second approver, starting it would take a healthy service away from its new writes.

use std::collections::BTreeMap;

use crate::decide::outage::{is_serving, watching};
use crate::model::response::order::OrderChange;
use crate::model::{Now, ScenarioName, ServiceName};
use crate::run::context::RunContext;

/// An order that was given in an outage.
pub(super) struct OutageOrder {
    pub(super) service: ServiceName,
    pub(super) by: String,
    pub(super) command: String,
    pub(super) end: OrderChange,
}

/// Returns each order from an outage whose service has served for `confirm_for`, with a scenario of that service.
pub(super) fn outdated_orders(cx: &mut RunContext<'_>, now: Now) -> Vec<(OutageOrder, ScenarioName)> {
    let (mut outdated, mut serving_since, mut wake) = (Vec::new(), BTreeMap::new(), None);
    for order in outage_orders(cx, now).into_iter().filter(|order| is_serving(cx.inputs(), &order.service)) {
        let scenarios = watching(cx.inputs(), &order.service).into_iter().map(|(scenario, _)| scenario);
        let Some(slowest) = scenarios.max_by_key(|scenario| scenario.confirm_for) else { continue };
        let since = cx.runs.waiting.serving_since.get(&order.service).copied().unwrap_or(now.mono);
        let due = since + slowest.confirm_for.get();
        if now.mono < due {
            serving_since.insert(order.service, since);
            wake = Some(due.min(wake.unwrap_or(due)));
        } else {
            outdated.push((order, slowest.name.clone()));
        }
    }
    (cx.runs.waiting.serving_since, cx.runs.waiting.wake) = (serving_since, wake);
    outdated
}

fn outage_orders(cx: &RunContext<'_>, now: Now) -> Vec<OutageOrder> {
    let orders = cx.journal.orders(cx.status);
    let queued = orders.queue.iter().filter(|(_, queued)| queued.in_outage).map(|(service, queued)| OutageOrder {
        service: service.clone(),
        by: queued.by.clone(),
        command: queued.command.clone(),
        end: OrderChange::Dequeued { service: service.clone() },
    });
    let open = orders.open.iter().filter(|(_, order)| order.in_outage).filter_map(|(key, order)| {
        let approval = order.approvals.iter().rfind(|approval| approval.is_unexpired(now.wall))?;
        Some(OutageOrder {
            service: order.service.clone()?,
            by: approval.by.clone(),
            command: order.command.clone(),
            end: OrderChange::Ended { key: key.clone() },
        })
    });
    queued.chain(open).collect()
}
