//! Keeps the moves of a region in the journal until the services that they depend on have moved.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::outage::{is_in_outage, is_serving};
use crate::engine::commands::access::orders::valid_approvals_of;
use crate::engine::commands::access::two_person_rule::{collect_approval, plan_change, with_smaller_loss};
use crate::engine::commands::lookup::require_scenario;
use crate::engine::commands::selection::require_whole_unit;
use crate::event::permissions::Authorized;
use crate::event::{Answer, OperatorCommand, OrderedMove, Refusal};
use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::RunLedger;
use crate::model::response::order::{OrderChange, QueuedMove};
use crate::model::{Condition, Epoch, Importance, NoticeKind, Now, RunResult, ScenarioName, ServiceName};
use crate::notify::context::Emitter;
use crate::run::context::RunContext;
use crate::run::move_check::{MoveCheck, check_move};
use crate::wording::ServiceFact;
use crate::wording::commands::{AccessAnswer, AccessRefusal, StartRefusal, WrongHandler};

/// A move that has not started within this time is cancelled, because nobody expects it any more.
const QUEUE_TTL: Duration = Duration::from_hours(2);

pub(super) enum Enqueued {
    /// The move depends on nothing, and this command starts it.
    Now(OperatorCommand),
    Later(Answer),
}

pub(super) fn enqueue(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    command: &OperatorCommand,
) -> Result<Enqueued, Refusal> {
    let OperatorCommand::MoveAfter { scenario: name, kind, allow_data_loss, after, since, except } = command else {
        return Err(Refusal::new(WrongHandler::Failover));
    };
    let scenario = require_scenario(cx.settings, name)?;
    require_whole_unit(cx.inputs(), &scenario.service, except)?;
    let plan = match kind {
        OrderedMove::Failover | OrderedMove::GracefulFailover => &scenario.plan,
        OrderedMove::Failback | OrderedMove::DiscardingFailback => &scenario.failback,
    };
    let plan = plan.as_ref().and_then(|plan| cx.settings.plan(plan));
    let plan = plan.ok_or_else(|| Refusal::new(StartRefusal::NoPlan { scenario: name }))?;
    let start = kind.command(name, &plan.name, *allow_data_loss);
    if after.is_empty() {
        return Ok(Enqueued::Now(start));
    }
    let change = plan_change(cx.decider, cx.runs, &scenario, plan);
    if let Some(agreed) = with_smaller_loss(cx, now, by, &change, command) {
        return enqueue(cx, now, by, &agreed);
    }
    let by = match collect_approval(cx, now, by, &change, command)? {
        Ok(approvers) => approvers.into_names(),
        Err(pending) => return Ok(Enqueued::Later(pending)),
    };
    let queued = QueuedMove {
        command: start.to_json(),
        scenario: name.clone(),
        plan: plan.name.clone(),
        plan_hash: plan.hash(),
        by,
        at: now.wall,
        after: after.clone(),
        since: *since,
        in_outage: is_in_outage(cx.inputs(), &scenario.service),
    };
    cx.journal.change_orders(cx.status, now, OrderChange::Queued { service: scenario.service, queued });
    let after: Vec<&str> = after.iter().map(ServiceName::as_str).collect();
    Ok(Enqueued::Later(Answer::new(AccessAnswer::MovesAfter { services: &after })))
}

/// What becomes of a queued move that no longer waits.
pub(super) enum Turn {
    Start(OperatorCommand),
    /// Its unit, a decision or another command has moved the service meanwhile.
    Overtaken(Answer),
    Cancel(Refusal),
}

/// Returns `None` while the move has to wait.
pub(super) fn turn(cx: &mut RunContext<'_>, now: Now, service: &ServiceName, queued: &QueuedMove) -> Option<Turn> {
    let (ledger, orders) = (cx.journal.ledger(), cx.journal.orders(cx.status));
    let cancel = |reason| Some(Turn::Cancel(Refusal::new(reason)));
    if now.wall.since(queued.at) >= QUEUE_TTL {
        return cancel(AccessRefusal::TurnNeverCame);
    }
    let is_on_its_way = |other: &ServiceName| {
        orders.queue.contains_key(other)
            || ledger.active_run_of(other).is_some_and(|run| is_move(run) && !run.is_recovered())
            || ledger
                .roles
                .get(other)
                .and_then(|roles| roles.shared_move.as_ref())
                .is_some_and(|shared| shared.run.is_none())
            || orders.open.values().any(|order| {
                order.service.as_ref() == Some(other) && !valid_approvals_of(cx.inputs(), now, order).is_empty()
            })
    };
    if queued.after.iter().any(is_on_its_way) || is_warming_up(cx.inputs(), now, queued) {
        return None;
    }
    if has_move_since(ledger, service, queued.since, |_| true) {
        return Some(Turn::Overtaken(Answer::new(AccessAnswer::MovedMeanwhile)));
    }
    let has_succeeded = |run: &RunLedger| run.is_recovered() || matches!(run.ended, Some((RunResult::Done, _)));
    if let Some(service) = queued.after.iter().find(|other| !has_move_since(ledger, other, queued.since, has_succeeded))
    {
        return cancel(AccessRefusal::DependencyNotMoved { service });
    }
    // The order ends if the service goes on serving, and starts if it fails again.
    if queued.in_outage && is_serving(cx.inputs(), service) {
        return None;
    }
    let command = match serde_json::from_str(&queued.command) {
        Ok(command) if cx.decider.plan_hashes.get(&queued.plan) == Some(&queued.plan_hash) => command,
        _ => return cancel(AccessRefusal::QueuedPlanChanged),
    };
    if is_in_outage(cx.inputs(), service) {
        return Some(Turn::Start(command));
    }
    match check_move(cx, now, service, queued.at, &command) {
        MoveCheck::Running => None,
        MoveCheck::Passed => Some(Turn::Start(command)),
        MoveCheck::Failed { obstacles } => {
            Some(Turn::Cancel(Refusal::new(AccessRefusal::WouldFail { obstacles: &obstacles })))
        }
    }
}

/// True after a restart or a stall, while the guards would refuse the move only for lack of results.
fn is_warming_up(inputs: Inputs<'_>, now: Now, queued: &QueuedMove) -> bool {
    let Some(scenario) = inputs.decider.scenario(&queued.scenario) else { return false };
    let conditions = scenario.requires.iter().chain(&scenario.unless).flat_map(Condition::subjects);
    let databases = scenario.replication.iter().flat_map(|pair| pair.primary.iter().chain([&pair.standby]));
    let probes = conditions.map(|subject| &subject.probe).chain(databases);
    let monitor = inputs.monitor;
    monitor.tilt_until().is_some_and(|until| now.mono < until) || !monitor.warm_up(probes, now.mono).is_zero()
}

fn is_move(run: &RunLedger) -> bool {
    !run.purpose.is_upkeep() && !run.purpose.is_background() && !run.is_drill()
}

/// True if a move of the service with a higher epoch than `since` passes `test`.
fn has_move_since(ledger: &Ledger, service: &ServiceName, since: Epoch, test: fn(&RunLedger) -> bool) -> bool {
    let mut recent = ledger.runs.values().rev().take_while(|run| run.epoch > since);
    recent.any(|run| run.service == *service && is_move(run) && test(run))
}

/// The person who gave the command may be gone.
pub(super) fn page_cancelled(
    cx: &mut RunContext<'_>,
    now: Now,
    service: &ServiceName,
    scenario: &ScenarioName,
    by: &str,
    refusal: &Refusal,
) {
    let subject = ServiceFact::QueuedMoveCancelled { by, reason: &refusal.message }.of(service.as_str());
    let about = cx.decider.scenario(scenario).map(|scenario| (scenario.name.clone(), scenario.severity.clone()));
    cx.notify_of_scenario(now, NoticeKind::Protection, Importance::Page, about, subject);
}
