//! The command `failback`, which moves the service of a one-way scenario back by that scenario's own plan.

use crate::decide::guards::admit::{Occasion, Request, admit};
use crate::decide::one_way::failback::failback_scenario;
use crate::decide::one_way::failback_checks::{DivergenceCheck, check_divergence, check_failback_loss};
use crate::decide::replication::loss::{Comparison, compare_primaries};
use crate::engine::commands::access::two_person_rule::{collect_approval, plan_change};
use crate::engine::commands::lookup::require_open_for_scenario;
use crate::event::permissions::Authorized;
use crate::event::{Answer, OperatorCommand, Refusal};
use crate::model::{Arguments, HumanDuration, Now, Plan, Purpose, Requester, RunKind, ScenarioSettings, Truth};
use crate::run::context::RunContext;
use crate::run::start::{NewRun, start_plan};
use crate::wording::commands::{DivergenceFinding, FailbackAnswer, FailbackRefusal, StartRefusal};

/// Handles `failoverd failback`.
///
/// # Errors
/// Returns [`Refusal`] if there is nothing to fail back, the home region is unhealthy, or writes would be lost that
/// nobody agreed to discard.
pub(crate) fn fail_back(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    scenario: &ScenarioSettings,
    command: &OperatorCommand,
) -> Result<Answer, Refusal> {
    let name = &scenario.name;
    if scenario.regions.is_some() {
        let service = &scenario.service;
        return Err(Refusal::new(FailbackRefusal::NoHomeRegion { service }));
    }
    let plan = scenario.failback.as_ref().and_then(|plan| cx.settings.plan(plan));
    let plan = plan.ok_or_else(|| Refusal::new(FailbackRefusal::NoPlan { scenario: name }))?;
    let plan =
        plan.bind(&Arguments::new()).map_err(|error| Refusal::new(StartRefusal::UnboundPlan { error: &error }))?;
    if cx.journal.ledger().last_failover(name).is_none() {
        return Err(Refusal::new(FailbackRefusal::NotFailedOver { scenario: name }));
    }
    // The home region must be healthy according to all vantages. An old primary that is now a standby counts as
    // healthy, although it is no longer a primary.
    let follows = |pair| compare_primaries(cx.monitor, now, pair) == Comparison::Follows;
    let all_follow = !scenario.replication.is_empty() && scenario.replication.iter().all(follows);
    if !all_follow && cx.monitor.outage(&scenario.when, now.mono).truth == Truth::True {
        return Err(Refusal::new(FailbackRefusal::ConditionStillMet { scenario: name, condition: &scenario.when }));
    }
    start_failback(cx, now, by, scenario, plan, command)
}

/// Starts a plan that moves a scenario's service back, for `failback` and for `execute`.
pub(crate) fn start_failback(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    scenario: &ScenarioSettings,
    plan: Plan,
    command: &OperatorCommand,
) -> Result<Answer, Refusal> {
    let (kind, allowed, discard, incident) = match command {
        OperatorCommand::Execute { kind, allow_data_loss, incident, .. } => {
            (*kind, allow_data_loss.map(HumanDuration::get), allow_data_loss.is_some(), incident.as_ref())
        }
        _ => (RunKind::Graceful, None, matches!(command, OperatorCommand::Failback { discard: true, .. }), None),
    };
    let admitted = admit(cx.inputs(), now, Request::new(Occasion::Failback, scenario))?;
    let incident = incident
        .map(|id| require_open_for_scenario(cx.settings, cx.journal.ledger(), id, &scenario.name))
        .transpose()?;
    // Without a recorded failover, no run has stranded writes on the home side.
    let divergence_check = match cx.journal.ledger().last_failover(&scenario.name) {
        Some(_) => check_divergence(cx.monitor, now, scenario, discard)?,
        None => DivergenceCheck { discards: Vec::new(), findings: vec![DivergenceFinding::NoFailover] },
    };
    let reversed = failback_scenario(cx.monitor, scenario);
    check_failback_loss(cx.inputs(), now, scenario, &reversed, &plan, allowed)?;
    let by = match collect_approval(cx, now, by, &plan_change(cx.decider, cx.runs, scenario, &plan), command)? {
        Ok(approvers) => approvers.into_names(),
        Err(pending) => return Ok(pending),
    };
    let purpose = Purpose::Failback {
        by: Requester::Operator { by },
        discards: divergence_check.discards,
        allow_data_loss: allowed,
    };
    let new = NewRun { scenario: &reversed, incident: incident.as_ref(), purpose, plan, kind };
    match start_plan(cx, now, admitted, new) {
        Some(run) => {
            Ok(Answer::for_run(FailbackAnswer::Started { run: &run, findings: &divergence_check.findings }, &run))
        }
        None => Err(Refusal::new(StartRefusal::NotStarted)),
    }
}
