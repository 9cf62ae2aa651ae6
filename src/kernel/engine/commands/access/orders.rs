//! What an order decides, which of its approvals count, and how it ends without a run.

use serde_json::json;

use crate::decide::approval::count::counted_approvals;
use crate::decide::context::Inputs;
use crate::engine::commands::command_line::to_command_line;
use crate::event::{Answer, OperatorCommand, Refusal};
use crate::model::access::display_name;
use crate::model::response::order::{DecisionKey, Order, OrderApproval, OrderChange};
use crate::model::{Arguments, Epoch, Now, Plan, ScenarioSettings, ServiceName, Settings};
use crate::run::context::RunContext;
use crate::wording::commands::{AccessAnswer, AccessRefusal};

/// A command that waits for another approver, as the console shows it.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub struct OpenOrder {
    pub service: Option<ServiceName>,
    /// The command that approves it, and the same as people type it.
    pub command: OperatorCommand,
    pub command_line: String,
    pub approved_by: Vec<String>,
    pub required: u32,
}

impl OpenOrder {
    /// Returns `None` for an order that has lapsed.
    pub(crate) fn new(inputs: Inputs<'_>, now: Now, order: &Order) -> Option<Self> {
        let command = serde_json::from_str(&order.command).ok()?;
        let approvals = valid_approvals_of(inputs, now, order);
        (!approvals.is_empty()).then(|| Self {
            service: order.service.clone(),
            command_line: to_command_line(inputs.settings, &command),
            command,
            approved_by: approvals.iter().map(|approval| display_name(&approval.by).to_owned()).collect(),
            required: order.required,
        })
    }
}

/// Returns the approvals that are unexpired, and bound to the present plans and epoch (S4).
pub(crate) fn valid_approvals_of(inputs: Inputs<'_>, now: Now, order: &Order) -> Vec<OrderApproval> {
    let is_bound = order.plans.iter().all(|(plan, hash)| inputs.decider.plan_hashes.get(plan) == Some(hash))
        && order.service.as_ref().is_none_or(|service| inputs.ledger.is_epoch_current(service, order.epoch));
    let counted =
        counted_approvals(inputs.settings, inputs.ledger, now.wall, order.required, &order.approvals, |approval| {
            &approval.by
        });
    counted.into_iter().filter(|approval| is_bound && approval.is_unexpired(now.wall)).cloned().collect()
}

/// True if the plan is the scenario's failover or switchover, with nothing left out.
pub(crate) fn is_whole_move(settings: &Settings, scenario: &ScenarioSettings, plan: &Plan) -> bool {
    let names = scenario.plan.iter().chain(scenario.regions.iter().flat_map(|pair| &pair.switchover));
    names.filter_map(|name| settings.plan(name)?.bind(&Arguments::new()).ok()).any(|whole| whole == *plan)
}

/// Identifies the decision of a command that would run this plan, or none. The accepted loss is no part of it.
pub(super) fn decision_key(
    inputs: Inputs<'_>,
    command: &OperatorCommand,
    run: Option<(&ScenarioSettings, &Plan)>,
) -> DecisionKey {
    let is_move = matches!(command, OperatorCommand::Failover { .. } | OperatorCommand::Switchover { .. });
    if let Some((scenario @ ScenarioSettings { regions: Some(pair), service, .. }, plan)) = run
        && is_move
        && is_whole_move(inputs.settings, scenario, plan)
    {
        let unit = inputs.decider.units().group_of(service).first().unwrap_or(service);
        return DecisionKey(json!([command.name(), unit, pair.to]).to_string());
    }
    // The scenario and the plan stand for the words that have selected them.
    let mut command = command.with_allowed_loss(None);
    let mut overruled = None;
    match &mut command {
        OperatorCommand::Failover { scenario, .. } => *scenario = "".into(),
        OperatorCommand::Reprotect { region, .. } => *region = None,
        OperatorCommand::Execute { incident, .. } => *incident = None,
        OperatorCommand::Switchover { except, .. } => except.sort(),
        OperatorCommand::MoveAfter { after, since, .. } => (*after, *since) = (Vec::new(), Epoch::default()),
        OperatorCommand::StepApprove { run: Some(run), step } => {
            overruled = inputs.ledger.runs.get(run).and_then(|run| Some(run.guard_stop(run.step_index(step)?)?.reason));
        }
        _ => {}
    }
    DecisionKey(json!([command, run.map(|(scenario, plan)| (&scenario.name, plan.hash())), overruled]).to_string())
}

/// Ends the orders and the queued moves that could move the unit of `service`, or else all. Returns their number.
pub(crate) fn cancel_orders(cx: &mut RunContext<'_>, now: Now, service: Option<&ServiceName>) -> usize {
    let is_affected =
        |other: &ServiceName| service.is_none_or(|own| own == other || cx.decider.units().is_same_group(own, other));
    let orders = cx.journal.orders(cx.status);
    let open = orders.open.iter().filter(|(_, order)| {
        order.service.as_ref().is_none_or(is_affected)
            && order.approvals.iter().any(|approval| approval.is_unexpired(now.wall))
    });
    let mut changes: Vec<_> = open.map(|(key, _)| OrderChange::Ended { key: key.clone() }).collect();
    let queued = orders.queue.keys().filter(|service| is_affected(service));
    changes.extend(queued.map(|service| OrderChange::Dequeued { service: service.clone() }));
    let count = changes.len();
    for change in changes {
        cx.journal.change_orders(cx.status, now, change);
    }
    count
}

/// Handles `failoverd deny` where there is no outage.
pub(crate) fn deny_orders(cx: &mut RunContext<'_>, now: Now, service: Option<&ServiceName>) -> Result<Answer, Refusal> {
    let is_known = service.is_none_or(|service| {
        cx.decider.services().scenarios(cx.settings, service).next().is_some()
            || cx.journal.orders(cx.status).open.values().any(|order| order.service.as_ref() == Some(service))
    });
    match if is_known { cancel_orders(cx, now, service) } else { 0 } {
        0 => Err(Refusal::new(AccessRefusal::NoOrder)),
        count => Ok(Answer::new(AccessAnswer::OrdersCancelled { count })),
    }
}
