//! Failback, which has its own plan and is manual unless the scenario sets `failback_after`. It must pass two checks:
//! the divergence check for writes that only the old primary has, and the data-loss guard for writes that only the new
//! primary has.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::failback::{failback_scenario, stored_loss};
use crate::decide::guards::admit::{Occasion, Request, admit};
use crate::decide::placement::observe::control::epoch_ahead;
use crate::decide::replication::loss::{Comparison, compare_primaries};
use crate::detect::monitor::Monitor;
use crate::detect::replication::lineage::UnknownLoss;
use crate::engine::commands::access::two_person_rule::{collect_approval, plan_change};
use crate::engine::commands::lookup::require_open_for_scenario;
use crate::event::OrderedMove;
use crate::event::permissions::Authorized;
use crate::event::{Answer, OperatorCommand, Refusal};
use crate::model::indexes::ScenarioIndex;
use crate::model::sabotage::{Sabotage, is_broken};
use crate::model::{
    Arguments, Divergence, EffectKind, Gate, HumanDuration, Now, Plan, ProbeName, Purpose, ReplicationPair, Requester,
    Role, RunKind, ScenarioSettings, ServiceName, Truth,
};
use crate::model::{Importance, NoticeKind};
use crate::notify::context::Emitter;
use crate::plan::moves::{effect, gates, may_prepare_target, moves};
use crate::run::context::RunContext;
use crate::run::move_check::{MoveCheck, check_move};
use crate::run::placement::reprotect::admit_beside;
use crate::run::start::{NewRun, start_plan};
use crate::wording::ServiceFact;
use crate::wording::commands::{DivergenceFinding, FailbackAnswer, FailbackRefusal, StartRefusal};

/// The result of the divergence check.
struct DivergenceCheck {
    /// The writes that are discarded.
    discards: Vec<Divergence>,
    findings: Vec<DivergenceFinding>,
}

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

/// Minimum time between two checks of an automatic failback that would fail.
const MIN_RECHECK_DELAY: std::time::Duration = std::time::Duration::from_mins(10);

/// Starts the failback of a scenario whose condition has been false for its `failback_after`. Returns true if the
/// failback is still to come.
pub(crate) fn fail_back_when_due(
    cx: &mut RunContext<'_>,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
) -> bool {
    let (Some(delay), Some(plan)) = (scenario.failback_after, &scenario.failback) else { return false };
    let ledger = cx.journal.ledger();
    // One attempt for each failover: a region that fails under load would otherwise get traffic again and again.
    let last_attempt = ledger.index.outcomes.for_plan(plan).rev().find(|(_, outcome)| outcome.counts);
    let failover = ledger.last_failover(&scenario.name);
    let is_pending = failover.is_some_and(|failover| last_attempt.is_none_or(|(run, _)| *run < failover.id));
    let state = cx.decider.state_mut(index);
    state.cleared_since = is_pending.then(|| state.cleared_since.unwrap_or(now.mono));
    let Some(due) = state.cleared_since.map(|since| since + delay.get()) else { return false };
    if now.mono < due {
        state.wake = Some(due);
        return true;
    }
    let Ok(admitted) = admit(cx.inputs(), now, Request::new(Occasion::AutomaticFailback, scenario)) else {
        return true;
    };
    let plan = cx.settings.plan(plan);
    let Some(Ok(plan)) = plan.map(|plan| plan.bind(&Arguments::new())) else { return true };
    let reversed = failback_scenario(cx.monitor, scenario);
    let loses_nothing = check_divergence(cx.monitor, now, scenario, false).is_ok()
        && check_failback_loss(cx.inputs(), now, scenario, &reversed, &plan, None).is_ok();
    if !loses_nothing {
        return true;
    }
    let ordered_at = ledger.last_failover(&scenario.name).map_or(now.wall, |failover| failover.started);
    let command = OrderedMove::Failback.command(&scenario.name, &plan.name, None);
    match check_move(cx, now, &scenario.service, ordered_at, &command) {
        MoveCheck::Running => {}
        MoveCheck::Failed { obstacles } => {
            // It is tried again after another delay.
            let state = cx.decider.state_mut(index);
            let since = now.mono + MIN_RECHECK_DELAY.saturating_sub(delay.get());
            (state.cleared_since, state.wake) = (Some(since), Some(since + delay.get()));
            let subject = ServiceFact::FailbackPostponed { obstacles: &obstacles }.of(scenario.service.as_str());
            let about = Some((scenario.name.clone(), scenario.severity.clone()));
            cx.notify_of_scenario(now, NoticeKind::Protection, Importance::Info, about, subject);
        }
        MoveCheck::Passed => {
            cx.decider.state_mut(index).cleared_since = None;
            let purpose = Purpose::Failback { by: Requester::Daemon, discards: Vec::new(), allow_data_loss: None };
            start_plan(
                cx,
                now,
                admitted,
                NewRun { scenario: &reversed, incident: None, purpose, plan, kind: RunKind::Graceful },
            );
        }
    }
    true
}

/// Fences an old primary that accepts writes alongside the promoted server, if the scenario has a plan for that.
/// Operators have already been paged, and must act themselves while a guard blocks the plan.
pub(crate) fn fence_returned(
    cx: &mut RunContext<'_>,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
    old: ProbeName,
) {
    let plan = scenario.fence_returned.as_ref().and_then(|plan| cx.settings.plan(plan));
    let Some(Ok(plan)) = plan.map(|plan| plan.bind(&Arguments::new())) else { return };
    let active = cx.journal.ledger().active_run_of(&scenario.service);
    let moving_plan = scenario.plan.as_ref().and_then(|plan| cx.settings.plan(plan));
    let moving_plan = moving_plan.filter(|plan| plan.steps.iter().any(|step| step.terms.roles.moves_primary()));
    let has_promoted = match (active, moving_plan) {
        (_, Some(moving)) => is_old_primary_known(cx.inputs(), scenario, moving, &plan),
        (Some(run), None) => {
            run.scenario == scenario.name && !run.is_failback() && run.abort.is_none() && run.may_have_promoted()
        }
        (None, None) => cx.journal.ledger().last_failover(&scenario.name).is_some(),
    };
    // A service has one run at a time, so the fence runs beside the failover under a separate service name.
    let lane = ServiceName::new(format!("{}@fence", scenario.service));
    // The journal is no evidence if it is older than the servers, or if they have swapped roles again since.
    let was_promoted_again = |pair: &ReplicationPair| {
        let servers = cx.monitor.primary_of(scenario, pair).zip(cx.monitor.detector(&pair.standby));
        moving_plan.is_none() && servers.is_some_and(|(old, new)| old.has_replaced(new))
    };
    let is_contradicted =
        epoch_ahead(cx.inputs(), scenario).is_some() || scenario.replication.iter().any(was_promoted_again);
    if !has_promoted || is_contradicted || cx.journal.ledger().active_run_of(&lane).is_some() {
        return;
    }
    let Some(admitted) = admit_beside(cx.inputs(), now, Occasion::FenceReturned, scenario) else { return };
    let service = if active.is_some() { lane } else { scenario.service.clone() };
    let scenario = &ScenarioSettings { service, ..scenario.clone() };
    let purpose = Purpose::TwoPrimaries { old };
    let new = NewRun { scenario, incident: None, purpose, plan, kind: RunKind::Graceful };
    cx.notifier.scenario_mut(index).is_fence_started = true;
    start_plan(cx, now, admitted, new);
}

/// True if the role that `fence` names is certain to be the old primary, in a scenario whose plan exchanges roles.
fn is_old_primary_known(inputs: Inputs<'_>, scenario: &ScenarioSettings, moving: &Plan, fence: &Plan) -> bool {
    let Inputs { ledger, monitor, .. } = inputs;
    let Some(moved) = ledger.targets.moved_primary_of(moving) else { return false };
    // A later run may have promoted that server without recording it. So may an operator, once it was a replica.
    let last = ledger.index.outcomes.for_plan(&moving.name).rev().find(|(_, outcome)| outcome.drill.is_none());
    let mut standbys = scenario.replication.iter().filter_map(|pair| monitor.detector(&pair.standby));
    last.is_none_or(|(run, _)| run <= moved)
        && ledger.active_run_of(&scenario.service).is_none_or(|run| run.id == *moved)
        && standbys.all(|standby| standby.replica_at.is_none())
        && ledger.targets.outdated_by(fence).is_none()
}

/// Checks the data-loss guard at the start of a failback. Anything that the plan may still repair is left to its
/// gates.
fn check_failback_loss(
    inputs: Inputs<'_>,
    now: Now,
    scenario: &ScenarioSettings,
    reversed: &ScenarioSettings,
    plan: &Plan,
    allowed: Option<Duration>,
) -> Result<(), Refusal> {
    if moves(plan).next().is_none() || is_broken(Sabotage::FailbackUnguarded) {
        return Ok(());
    }
    if reversed.replication.len() < scenario.replication.len() && allowed.is_none() {
        return Err(Refusal::new(FailbackRefusal::NoPrimaryNamed { scenario: &scenario.name, plan: &plan.name }));
    }
    let stored = stored_loss(inputs, reversed).map(HumanDuration::get);
    for pair in &reversed.replication {
        let Some(limit) = start_loss_limit(inputs.monitor, now, reversed, pair, plan, allowed) else { continue };
        match stored.map_or_else(|| inputs.monitor.pair_loss(reversed, pair, now.mono), Ok) {
            Ok(loss) if loss <= limit => {}
            Ok(loss) => {
                return Err(Refusal::new(FailbackRefusal::LacksWrites { pair, loss, plan: &plan.name }));
            }
            Err(foreign @ UnknownLoss::OtherCluster { .. }) => {
                return Err(Refusal::new(FailbackRefusal::OtherCluster { hold: &foreign.into() }));
            }
            Err(_) if allowed.is_some() => {}
            Err(error) => {
                return Err(Refusal::new(FailbackRefusal::LossUnknown { hold: &error.into(), plan: &plan.name }));
            }
        }
    }
    Ok(())
}

/// Returns the largest loss with which a failback may start, or `None` if the loss is not checked at the start.
fn start_loss_limit(
    monitor: &Monitor,
    now: Now,
    reversed: &ScenarioSettings,
    pair: &ReplicationPair,
    plan: &Plan,
    allowed: Option<Duration>,
) -> Option<Duration> {
    let (source, target) = (monitor.primary_of(reversed, pair)?, monitor.detector(&pair.standby)?);
    let (is_alive, is_replica) = (source.has_current_facts(now.mono), target.role() == Some(Role::Replica));
    if (is_alive && may_prepare_target(plan, &[EffectKind::Call], |_| true)) || (is_replica && reversed.rpo.is_none()) {
        return None;
    }
    // The RPO is for disasters: a working source can still replicate its writes.
    let rpo = if is_replica || !is_alive { reversed.rpo } else { None };
    let limit = rpo.map(HumanDuration::get).max(allowed).unwrap_or_default();
    // The promotion waits until the target has caught up with a fenced source, so the age of the probe results is
    // not a loss.
    let fences = plan.steps.iter().zip(gates(plan));
    let fences = fences
        .into_iter()
        .any(|(step, gate)| gate == Some(Gate::BeforeFence) && effect(step) == Some(EffectKind::Fence));
    let ages = source.settings.max_age.get() + target.settings.interval.get();
    Some(if is_alive && is_replica && fences { limit.max(ages) } else { limit })
}

fn check_divergence(
    monitor: &Monitor,
    now: Now,
    scenario: &ScenarioSettings,
    discard: bool,
) -> Result<DivergenceCheck, Refusal> {
    let (mut discards, mut findings) = (Vec::new(), Vec::new());
    for pair in &scenario.replication {
        let finding = match compare_primaries(monitor, now, pair) {
            Comparison::Follows => DivergenceFinding::Follows { pair: pair.clone() },
            Comparison::Diverged(divergence) if divergence.is_none() => DivergenceFinding::NoWrites { divergence },
            Comparison::Diverged(divergence) if discard => {
                discards.push(divergence.clone());
                DivergenceFinding::Discarded { divergence }
            }
            Comparison::Unknown(reason) if discard => DivergenceFinding::DiscardedUnknown { reason },
            Comparison::Diverged(divergence) => {
                return Err(Refusal::new(FailbackRefusal::Diverged {
                    divergence: &divergence,
                    scenario: &scenario.name,
                }));
            }
            Comparison::Unknown(reason) => {
                return Err(Refusal::new(FailbackRefusal::DivergenceUnknown {
                    reason: &reason,
                    scenario: &scenario.name,
                }));
            }
        };
        findings.push(finding);
    }
    Ok(DivergenceCheck { discards, findings })
}
