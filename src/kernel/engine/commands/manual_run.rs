//! The commands that start a run: `failover`, `execute` and `drill`.

use crate::decide::guards::admit::{NotAdmitted, Occasion, Request, admit};
use crate::decide::guards::target::StandbyApplication;
use crate::decide::one_way::failback::{MoveKind, scenario_moved_by};
use crate::decide::regions::parts::{leave_out, without};
use crate::decide::regions::stored::Direction;
use crate::decide::regions::target::take_over_incident;
use crate::engine::cluster::standalone::standalone_incident;
use crate::engine::commands::access::two_person_rule::{
    EarlierApprovals, collect_approval, plan_change, with_smaller_loss,
};
use crate::engine::commands::failback::start_failback;
use crate::engine::commands::lookup::{require_open_for_scenario, require_plan};
use crate::engine::commands::moves::lookup::{
    FailoverTarget, needs_recovery, refuse_last_fence, refuse_reprotect_plan, require_active, require_failover_target,
};
use crate::engine::commands::moves::primary::{
    Order, check_order, direction_of_unit, gather_for_order, leading_direction, make_way, reinstate, repeat_order,
};
use crate::engine::commands::repeated_signal::refuse_repeated_signal;
use crate::event::permissions::Authorized;
use crate::event::{Answer, OperatorCommand, Refusal};
use crate::model::access::is_signal;
use crate::model::{
    Arguments, DrillSettings, DrillTarget, Hold, HumanDuration, Mode, Now, Plan, PlanName, Purpose, Requester, RunKind,
    ScenarioSettings, ServiceName, Settings, Step,
};
use crate::plan::backup::{BackupPlan, BackupUse};
use crate::run::backup::is_moving;
use crate::run::context::RunContext;
use crate::run::drills::start::{start_drill, synthetic_scenario};
use crate::run::parameters::{bind_parameters, touched_by};
use crate::run::runs::Runs;
use crate::run::start::{NewRun, start_plan};
use crate::wording::commands::{MoveRefusal, RunAnswer, StartRefusal, WrongHandler};

/// Starts a manual failover. It bypasses the condition, its confirmation, the startup grace, the cool-down and the
/// limit, but not the guards that protect data.
pub(crate) fn fail_over(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    command: &OperatorCommand,
) -> Result<Answer, Refusal> {
    let OperatorCommand::Failover { scenario: name, allow_data_loss } = command else {
        return Err(Refusal::new(WrongHandler::Failover));
    };
    let (settings, inputs) = (cx.settings, cx.inputs());
    let of_unit = |service, region| direction_of_unit(settings, inputs, now, service, region, *allow_data_loss);
    let scenario = match require_failover_target(settings, inputs, name)? {
        FailoverTarget::Scenario(scenario) => match Direction::named(settings, inputs, &scenario.name) {
            Some(own) if let Some(lead) = leading_direction(settings, inputs, own) => lead.scenario,
            Some(own) => of_unit(own.service(), &own.pair.to)?.unwrap_or(own).scenario,
            None => scenario,
        },
        FailoverTarget::ActiveRegion(own) if allow_data_loss.is_none() => {
            return reinstate(cx, now, by, own, None, command);
        }
        FailoverTarget::ActiveRegion(own) => match of_unit(own.service(), &own.pair.from)? {
            Some(back) => back.scenario,
            None => return reinstate(cx, now, by, own, *allow_data_loss, command),
        },
    };
    // A pause is the better reason.
    if is_signal(by.identity()) && cx.journal.ledger().paused.is_none() {
        refuse_repeated_signal(cx, now, scenario)?;
    }
    let plan = scenario.plan.as_ref().and_then(|plan| cx.settings.plan(plan));
    let plan = plan.ok_or_else(|| Refusal::new(StartRefusal::NoPlan { scenario: name }))?;
    let plan =
        plan.bind(&Arguments::new()).map_err(|error| Refusal::new(StartRefusal::UnboundPlan { error: &error }))?;
    start_manual_run(cx, now, by, scenario, plan, command)
}

/// Runs a plan with parameters. If it moves a scenario's service, it must pass the guards of `failover` or
/// `failback`.
pub(crate) fn execute(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    command: &OperatorCommand,
) -> Result<Answer, Refusal> {
    let OperatorCommand::Execute { plan: name, parameters, allow_data_loss, .. } = command else {
        return Err(Refusal::new(WrongHandler::Execute));
    };
    let plan = require_plan(cx.settings, name)?;
    refuse_reprotect_plan(cx.settings, name)?;
    let plan = bind_parameters(plan, parameters, cx.runs.facts())
        .map_err(|error| Refusal::new(StartRefusal::InvalidArguments { error: &error }))?;
    if let Some(mark) = BackupPlan::of(&plan) {
        let scenario = scenario_for_backup(cx, &mark, &plan)?;
        return start_manual_run(cx, now, by, &scenario, plan, command);
    }
    let scenario = match scenario_moved_by(cx.settings, cx.journal.ledger(), &plan) {
        Some((scenario, MoveKind::Back)) => return start_failback(cx, now, by, &scenario, plan, command),
        Some((scenario, MoveKind::Away)) => Some(scenario),
        None => None,
    };
    let promotes = |step: &Step| step.work.action().is_some_and(|spec| spec.service.is_some());
    // S5: for a plan without a scenario, the replica's lag is unknown.
    if scenario.is_none() && allow_data_loss.is_none() && plan.steps.iter().any(promotes) {
        return Err(Refusal::new(StartRefusal::PromotesWithoutScenario { plan: name }));
    }
    let scenario = scenario.unwrap_or_else(|| {
        let service = owning_service(cx.settings, cx.runs, &plan);
        let scenarios = cx.decider.services().scenarios(cx.settings, &service).map(|(_, scenario)| scenario);
        let mode = scenarios.filter(|scenario| scenario.plan.is_some()).map(|scenario| scenario.mode).min();
        ScenarioSettings { service, mode: mode.unwrap_or(Mode::Auto), ..synthetic_scenario(cx.settings, &plan) }
    });
    start_manual_run(cx, now, by, &scenario, plan, command)
}

/// Returns the scenario for a run on a service's backup. One that changes rows has the mode and the approvals of the
/// service.
fn scenario_for_backup(cx: &RunContext<'_>, mark: &BackupPlan, plan: &Plan) -> Result<ScenarioSettings, Refusal> {
    refuse_other_region(cx, mark)?;
    let mut scenario = ScenarioSettings { service: mark.lane(), ..synthetic_scenario(cx.settings, plan) };
    if mark.does == BackupUse::Rows {
        for (_, own) in cx.decider.services().scenarios(cx.settings, &mark.service) {
            scenario.approvals = scenario.approvals.max(cx.decider.required_approvals(own));
            if own.mode == Mode::AlertOnly && own.regions.is_some() {
                scenario.mode = Mode::AlertOnly;
            }
        }
    }
    Ok(scenario)
}

fn refuse_other_region(cx: &RunContext<'_>, mark: &BackupPlan) -> Result<(), Refusal> {
    if is_moving(cx.journal.ledger(), mark) {
        return Err(Refusal::new(StartRefusal::BackupOfOtherRegion { service: &mark.service, region: &mark.region }));
    }
    Ok(())
}

/// Returns the service whose resources a plan without a scenario changes, so that its run excludes other runs of
/// that service. A plan that changes no service's resources is its own service.
fn owning_service(settings: &Settings, runs: &Runs, plan: &Plan) -> ServiceName {
    let names_plan = |scenario: &&ScenarioSettings| {
        let mut names = scenario.regions.iter().flat_map(|pair| pair.plans()).chain(&scenario.fence_returned);
        names.any(|name| *name == plan.name)
    };
    if let Some(scenario) = settings.scenarios.iter().find(names_plan) {
        return scenario.service.clone();
    }
    let touches = touched_by(plan, runs.facts());
    let owner = settings.scenarios.iter().find(|scenario| {
        let other_touches = scenario.plan.as_ref().and_then(|plan| settings.plan(plan));
        let other_touches = other_touches.map(|plan| touched_by(plan, runs.facts())).unwrap_or_default();
        touches.iter().any(|(_, touch)| other_touches.iter().any(|(_, other)| touch.overlaps(other)))
    });
    owner.map_or_else(|| plan.name.as_str().into(), |scenario| scenario.service.clone())
}

fn start_manual_run(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    scenario: &ScenarioSettings,
    mut plan: Plan,
    command: &OperatorCommand,
) -> Result<Answer, Refusal> {
    let (kind, allow_data_loss) = match command {
        OperatorCommand::Execute { kind, allow_data_loss, .. } => (*kind, *allow_data_loss),
        OperatorCommand::Failover { allow_data_loss, .. } => (RunKind::Ungraceful, *allow_data_loss),
        _ => (RunKind::Ungraceful, None),
    };
    require_active(cx.inputs(), scenario)?;
    let incident = match command {
        OperatorCommand::Execute { incident: Some(id), .. } => {
            Some(require_open_for_scenario(cx.settings, cx.journal.ledger(), id, &scenario.name)?)
        }
        _ => cx.journal.ledger().open_incident(&scenario.name).cloned(),
    };
    let direction = match command {
        OperatorCommand::Failover { .. } => Direction::named(cx.settings, cx.inputs(), &scenario.name),
        _ => None,
    };
    let order = direction.map(|direction| check_order(cx.inputs(), now, direction, allow_data_loss)).transpose()?;
    let Order { replaced, under_way, missing } = order.unwrap_or_default();
    if let Some((run, direction)) = under_way.zip(direction) {
        return repeat_order(cx, now, by, direction, &run, command);
    }
    leave_out(cx.settings, scenario, &missing, &mut plan);
    let scenario = &*without(scenario, &missing);
    let is_outage = incident.is_some() || direction.is_some_and(|direction| needs_recovery(cx.inputs(), direction));
    // In an outage, the operator may know better than the standby's health check.
    let application = if is_outage { StandbyApplication::Waived } else { StandbyApplication::Required };
    let request = Request {
        application,
        despite: replaced.as_ref(),
        allowed_loss: allow_data_loss,
        ..Request::new(Occasion::Command, scenario)
    };
    let admitted = admit(cx.inputs(), now, request).map_err(|reason| match reason {
        NotAdmitted::Hold(hold @ (Hold::LagAboveRpo { .. } | Hold::LagUnknown { .. })) => {
            Refusal::new(StartRefusal::LossNotAccepted { hold: &hold })
        }
        // Another member's run of an aborted move ends by itself, so the command line repeats the order.
        NotAdmitted::Hold(Hold::RunActive { run }) if direction.is_some() && cx.journal.run(&run).abort.is_some() => {
            Refusal::new(MoveRefusal::ReplacedRunInCall { run: &run })
        }
        _ => reason.into(),
    })?;
    refuse_last_fence(cx.inputs(), now, &scenario.service, &plan.name)?;
    let change = plan_change(cx.decider, cx.runs, scenario, &plan);
    if let Some(agreed) = with_smaller_loss(cx, now, by, &change, command) {
        let again = if matches!(agreed, OperatorCommand::Failover { .. }) { fail_over } else { execute };
        if let Ok(answer) = again(cx, now, by, &agreed) {
            return Ok(answer);
        }
    }
    let earlier = EarlierApprovals::of(cx, &change, command);
    let by = match collect_approval(cx, now, by, &change, command)? {
        Ok(approvers) => approvers.into_names(),
        Err(pending) => return Ok(pending),
    };
    if let Some(direction) = direction {
        let result = replaced.map_or(Ok(()), |run| make_way(cx, now, &run, &by, direction));
        let result = result.and_then(|()| gather_for_order(cx, now, &by, direction));
        earlier.keep_if_refused(cx, now, result)?;
    }
    let incident = incident.or_else(|| {
        // The operator may have chosen another target than the open incident's.
        let direction = Direction::at(cx.settings, cx.decider.scenario_index(&scenario.name)?)?;
        take_over_incident(&mut cx.decide_context(), now, direction);
        cx.journal.ledger().open_incident(&scenario.name).cloned()
    });
    let incident = incident.or_else(|| standalone_incident(cx, now, scenario));
    let purpose =
        Purpose::Manual { by: Requester::Operator { by }, allow_data_loss: allow_data_loss.map(HumanDuration::get) };
    let new = NewRun { scenario, incident: incident.as_ref(), purpose, plan, kind };
    match start_plan(cx, now, admitted, new) {
        Some(run) => Ok(Answer::for_run(RunAnswer::Started { run: &run }, &run)),
        None => Err(Refusal::new(StartRefusal::NotStarted)),
    }
}

/// Handles `failoverd drill`.
pub(crate) fn start_manual_drill(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    plan: &PlanName,
    target: Option<&DrillTarget>,
) -> Result<Answer, Refusal> {
    let drill = choose_drill(cx.settings, plan, target)?;
    BackupPlan::of(&drill.plan).iter().try_for_each(|mark| refuse_other_region(cx, mark))?;
    let run = start_drill(cx, now, Requester::Operator { by: by.name().to_owned() }, drill)?;
    let (scenario, plan, target) = (&cx.journal.run(&run).scenario, &drill.plan.name, &drill.terms.target);
    Ok(Answer::for_run(RunAnswer::DrillStarted { run: &run, scenario, plan, target }, &run))
}

fn choose_drill<'a>(
    settings: &'a Settings,
    plan: &PlanName,
    target: Option<&DrillTarget>,
) -> Result<&'a DrillSettings, Refusal> {
    let drills = &settings.drills;
    require_plan(settings, plan)?;
    let targets: Vec<&str> = drills.for_plan(plan).map(|drill| drill.terms.target.as_str()).collect();
    let chosen = match (target, targets.as_slice()) {
        (Some(target), _) => drills.find(plan, target),
        (None, [_]) => drills.for_plan(plan).next(),
        (None, _) => None,
    };
    chosen.ok_or_else(|| match (target, targets.is_empty()) {
        (_, true) => Refusal::new(StartRefusal::NoDrill { plan }),
        (Some(target), false) => Refusal::new(StartRefusal::NoDrillOnTarget { plan, target, targets: &targets }),
        (None, false) => Refusal::new(StartRefusal::SeveralDrillTargets { targets: &targets }),
    })
}
