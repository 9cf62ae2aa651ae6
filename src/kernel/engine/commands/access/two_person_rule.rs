//! The two-person rule for manual commands.

use std::collections::BTreeMap;

use crate::decide::approval::authorization::current_authorization;
use crate::decide::approval::count::counted_approvals;
use crate::decide::decider::Decider;
use crate::decide::outage::is_in_outage;
use crate::engine::commands::access::orders::{decision_key, is_whole_move, valid_approvals_of};
use crate::engine::commands::approvals::{Response, record_response};
use crate::engine::commands::command_line::to_command_line;
use crate::event::permissions::{ApprovalQuorum, Authorized, join_names};
use crate::event::{Answer, OperatorCommand, Refusal};
use crate::model::access::{display_name, is_signal};
use crate::model::response::order::{Order, OrderApproval, OrderChange};
use crate::model::{Alert, AlertKey, Importance, NoticeKind, Now, Plan, ScenarioSettings};
use crate::notify::context::Emitter;
use crate::run::context::RunContext;
use crate::run::runs::Runs;
use crate::wording::commands::{AccessAnswer, AccessRefusal, Change};
use crate::wording::{DaemonFact, OutageFact};

/// A requested change and the number of approvers that it requires.
pub(crate) struct ChangeRequest<'a> {
    pub(crate) required_approvers: u32,
    pub(crate) what: Change<'a>,
    /// The scenario and the plan, if the change runs one.
    pub(crate) plan: Option<(&'a ScenarioSettings, &'a Plan)>,
}

/// Describes the change of running a plan for a scenario.
pub(crate) fn plan_change<'a>(
    decider: &Decider,
    runs: &Runs,
    scenario: &'a ScenarioSettings,
    plan: &'a Plan,
) -> ChangeRequest<'a> {
    let required = decider.required_approvals(scenario).max(runs.required_approvers(plan));
    ChangeRequest {
        required_approvers: required,
        what: Change::RunPlan { scenario: &scenario.name, plan: &plan.name },
        plan: Some((scenario, plan)),
    }
}

/// Counts the caller as an approver of a manual command. Returns `Ok(Ok)` once there are enough approvers.
///
/// # Errors
/// Fails if the caller cannot count as one of several approvers.
pub(crate) fn collect_approval(
    cx: &mut RunContext<'_>,
    now: Now,
    caller: Authorized<'_>,
    change: &ChangeRequest<'_>,
    command: &OperatorCommand,
) -> Result<Result<ApprovalQuorum, Answer>, Refusal> {
    let (required, by) = (change.required_approvers, caller.identity());
    if let Some(quorum) = ApprovalQuorum::try_new(caller, &[], required) {
        return Ok(Ok(quorum));
    }
    if is_signal(by) {
        return Err(Refusal::new(AccessRefusal::SignalIsNoApproval {
            change: change.what,
            required,
            command: &to_command_line(cx.settings, command),
        }));
    }
    let description = change.what.to_string();
    caller.require_person(required, &description)?;
    let (ledger, scenario) = (cx.journal.ledger(), change.plan.map(|(scenario, _)| scenario));
    let key = decision_key(cx.inputs(), command, change.plan);
    let mut approvals = approvals_of_others(cx, now, caller, change, command);
    let allow_data_loss = command.allowed_loss();
    let agreeing = approvals.iter().filter(|approval| approval.allow_data_loss >= allow_data_loss);
    let mut agreeing: Vec<&str> = agreeing.map(|approval| approval.by.as_str()).collect();
    let is_counted = !counted_approvals(cx.settings, ledger, now.wall, required, &[by], |by| by).is_empty();
    if is_counted {
        if let Some(quorum) = ApprovalQuorum::try_new(caller, &agreeing, required) {
            cx.journal.change_orders(cx.status, now, OrderChange::Ended { key });
            return Ok(Ok(quorum));
        }
        agreeing.push(by);
    }
    let names: Vec<&str> = agreeing.into_iter().map(display_name).collect();
    let approver_list = join_names(&names);
    let answer = Answer::new(AccessAnswer::NeedsMoreApprovers {
        confirmed: names.len(),
        required,
        names: &approver_list,
        command: &to_command_line(cx.settings, command),
    });
    let mut plans = match cx.journal.orders(cx.status).open.get(&key) {
        Some(order) if !approvals.is_empty() => order.plans.clone(),
        _ => BTreeMap::new(),
    };
    if let Some((_, plan)) = change.plan
        && let Some(hash) = cx.decider.plan_hashes.get(&plan.name)
    {
        plans.insert(plan.name.clone(), hash.clone());
    }
    approvals.push(OrderApproval { by: by.to_owned(), at: now.wall, allow_data_loss });
    let service = scenario.map(|scenario| scenario.service.clone());
    let is_move = matches!(
        command,
        OperatorCommand::Failover { .. } | OperatorCommand::MoveAfter { .. } | OperatorCommand::Execute { .. }
    );
    let in_outage = is_move && service.as_ref().is_some_and(|service| is_in_outage(cx.inputs(), service));
    let (text, epoch) = (command.to_json(), ledger.epoch.next());
    let order = Order { command: text, service, plans, epoch, required, approvals, in_outage };
    cx.journal.change_orders(cx.status, now, OrderChange::Approved { key, order });
    let incident = scenario.and_then(|scenario| cx.journal.ledger().open_incident(&scenario.name)).cloned();
    if let (OperatorCommand::Failover { .. }, Some(incident), Some((scenario, plan))) =
        (command, &incident, change.plan)
        && is_whole_move(cx.settings, scenario, plan)
    {
        // To order a failover is also to approve it. An approver who only approves overrules no guard, so the decision
        // starts that run.
        let response = Response { approved: true, allow_data_loss, ..Response::default() };
        if record_response(cx, now, caller, &incident.id, &response).is_ok()
            && current_authorization(cx.inputs(), now, scenario, &cx.journal.ledger().incidents[&incident.id])
                .is_some_and(|given| given.allow_data_loss >= allow_data_loss)
        {
            return Ok(Err(Answer::new(AccessAnswer::ApprovedWithGuards {
                command: &to_command_line(cx.settings, command),
            })));
        }
    }
    let subject = match scenario {
        Some(scenario) => OutageFact::NeedsFurtherApprover { change: &description, state: &answer.text }.of(scenario),
        None => DaemonFact::NeedsFurtherApprover { change: &description, state: &answer.text }.subject(),
    };
    let notice = cx.notice(now, NoticeKind::ApprovalAsked, Importance::Page, incident.as_ref(), subject);
    cx.effects.notify(notice.with_alert(Alert::firing(AlertKey::of_pending_command())));
    Ok(Err(answer))
}

/// The approvals that a command had before its last approver typed it.
pub(crate) struct EarlierApprovals(Option<OrderChange>);

impl EarlierApprovals {
    /// Call this before [`collect_approval`].
    pub(crate) fn of(cx: &RunContext<'_>, change: &ChangeRequest<'_>, command: &OperatorCommand) -> Self {
        let key = decision_key(cx.inputs(), command, change.plan);
        let order = cx.journal.orders(cx.status).open.get(&key).cloned();
        Self(order.map(|order| OrderChange::Approved { key, order }))
    }

    /// Opens the order again if the command has to be repeated. The command line does that for the last approver, who
    /// would otherwise count as the first.
    pub(crate) fn keep_if_refused(
        self,
        cx: &mut RunContext<'_>,
        now: Now,
        result: Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        if let (Some(approved), Err(_)) = (self.0, &result) {
            cx.journal.change_orders(cx.status, now, approved);
        }
        result
    }
}

/// Returns the valid approvals that other people have given to the command's decision.
fn approvals_of_others(
    cx: &RunContext<'_>,
    now: Now,
    caller: Authorized<'_>,
    change: &ChangeRequest<'_>,
    command: &OperatorCommand,
) -> Vec<OrderApproval> {
    let order = cx.journal.orders(cx.status).open.get(&decision_key(cx.inputs(), command, change.plan));
    let mut approvals = order.map(|order| valid_approvals_of(cx.inputs(), now, order)).unwrap_or_default();
    approvals.retain(|approval| !cx.journal.ledger().sign_ins.is_same_person(&approval.by, caller.identity()));
    approvals
}

/// Returns the command with the smallest loss that an earlier approver has accepted, if that is less than its own. That
/// one is tried first. If its guards refuse it, the others are asked to accept more.
pub(crate) fn with_smaller_loss(
    cx: &RunContext<'_>,
    now: Now,
    caller: Authorized<'_>,
    change: &ChangeRequest<'_>,
    command: &OperatorCommand,
) -> Option<OperatorCommand> {
    let own = command.allowed_loss()?;
    let approvals = approvals_of_others(cx, now, caller, change, command);
    let smallest = approvals.iter().map(|approval| approval.allow_data_loss).min()?;
    (smallest < Some(own)).then(|| command.with_allowed_loss(smallest))
}
