//! `failoverd failover SERVICE@REGION`: an operator's word on which region is the primary. It replaces any run.

use crate::decide::context::Inputs;
use crate::decide::guards::admit::{Occasion, Request, admit};
use crate::decide::placement::advice::{advise, cost_of, failover_command};
use crate::decide::placement::amount::Amount;
use crate::decide::placement::choices::Obstacle;
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::placement::observe::fences::fencing_move;
use crate::decide::placement::observe::parts::{processes_to_start, stopped_processes};
use crate::decide::placement::observe::progress::arrived_member;
use crate::decide::placement::observe::servers::missing_databases;
use crate::decide::placement::observe::{Assessment, assess};
use crate::decide::placement::offers::is_stay_contested;
use crate::decide::placement::prepare::reinstate::Reinstatement;
use crate::decide::placement::prepare::unit_return::departing_members;
use crate::decide::placement::service_state::{
    ACTIVE, Data, Database, MoveKind, MoveProgress, MoveStage, RegionId, Succession, Traffic,
};
use crate::decide::regions::enlist::{enlist_again, enlist_services, move_left_by_abort};
use crate::decide::regions::stored::{Direction, active_directions, store_abandoned};
use crate::engine::commands::access::two_person_rule::{
    EarlierApprovals, collect_approval, plan_change, with_smaller_loss,
};
use crate::event::permissions::Authorized;
use crate::event::{Answer, OperatorCommand, Refusal};
use crate::journal::state::run::RunLedger;
use crate::journal::writer::require_recorded;
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{
    AbortCause, Arguments, EffectKind, HumanDuration, LossShown, Now, ProbeName, Purpose, RegionName, RunId,
    ServiceName, Settings,
};
use crate::plan::edit::bind_plan;
use crate::plan::parts::Process;
use crate::plan::router_check::is_router_check;
use crate::run::context::RunContext;
use crate::run::drive::drive;
use crate::run::placement::ending::dismiss;
use crate::run::placement::gather::gather_unit;
use crate::run::placement::kept_target::KeptTarget;
use crate::run::start::start_prepared;
use crate::wording::commands::{DaemonRefusal, MoveAnswer, MoveRefusal};
use crate::wording::views::RecordText;

/// Makes the active region the primary again: it ends the run, lifts the fence, and takes the traffic back.
pub(crate) fn reinstate(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    first: Direction<'_>,
    allowed_loss: Option<HumanDuration>,
    command: &OperatorCommand,
) -> Result<Answer, Refusal> {
    let (inputs, service, region) = (cx.inputs(), first.service(), &first.pair.from);
    let assessment = require_assessment(cx.settings, inputs, now, service)?;
    if assessment.decision.choice(ACTIVE).obstacle == Some(Obstacle::Down) {
        let choices = advise(inputs, now, service);
        return Err(Refusal::new(MoveRefusal::ActiveRegionDown { service, region, choices: &choices }));
    }
    if !is_stay_contested(&assessment.member) && processes_to_start(inputs, now, &assessment.directions).is_empty() {
        return Ok(Answer::new(MoveAnswer::AlreadyPrimary { service, region }));
    }
    let active = inputs.ledger.active_run_of(service);
    if let Some(run) = active.filter(|run| is_returning(inputs, now, &assessment, run)) {
        return Ok(Answer::for_run(MoveAnswer::AlreadyReturning { run: &run.id, region }, &run.id));
    }
    let replaced = active.map(|run| run.id.clone());
    // The rest of the unit would go on, and take the name or the database along.
    let lead =
        active.and_then(|run| inputs.ledger.lead_of(run)).filter(|lead| lead.ended.is_none() && !lead.has_moved_roles);
    let lead = lead.map(|lead| lead.id.clone());
    let request = Request { despite: replaced.as_ref(), ..Request::new(Occasion::Reinstate, first.scenario) };
    let admitted = admit(inputs, now, request)?;
    require_accepted_loss(inputs, now, &assessment, ACTIVE, allowed_loss)?;
    let run = choose_run(inputs, now, &assessment)
        .ok_or_else(|| Refusal::new(MoveRefusal::NoPromotingPlan { service, region }))?;
    let left = assessment.directions.iter().find(|direction| direction.pair.to == run.leaves);
    let members =
        left.map_or_else(Vec::new, |left| departing_members(cx.settings, inputs, &assessment, *left, allowed_loss));
    let change = plan_change(cx.decider, cx.runs, first.scenario, &run.plan);
    if let Some(agreed) = with_smaller_loss(cx, now, by, &change, command)
        && let Ok(answer) = reinstate(cx, now, by, first, agreed.allowed_loss(), &agreed)
    {
        return Ok(answer);
    }
    let earlier = EarlierApprovals::of(cx, &change, command);
    let by = match collect_approval(cx, now, by, &change, command)? {
        Ok(approvers) => approvers.into_names(),
        Err(pending) => return Ok(pending),
    };
    let result = lead.into_iter().chain(replaced).try_for_each(|run| replace_run(cx, now, &run, &by, region));
    earlier.keep_if_refused(cx, now, result)?;
    for member in &members {
        if let Some(own) = cx.journal.ledger().active_run_of(member.service()).map(|run| run.id.clone()) {
            dismiss(cx, now, &own, superseded_by(&by, region));
        }
    }
    for &direction in &assessment.directions {
        if evidence(cx.inputs(), now, direction).was_target_primary {
            let mut sharing = direction.moving_along(cx.settings, cx.inputs());
            sharing.retain(|other| !cx.decider.units().shares_only_traffic(service, other.service()));
            for direction in sharing.into_iter().chain([direction]) {
                require_recorded(store_abandoned(&mut cx.decide_context(), now, direction))?;
            }
        }
    }
    let purpose = Purpose::Reinstate { by, allow_data_loss: allowed_loss.map(HumanDuration::get) };
    let run = run.prepare(cx.runs.facts(), admitted, purpose);
    let run = start_prepared(cx, now, run);
    let run = run.ok_or_else(|| Refusal::new(DaemonRefusal::JournalNotWritable))?;
    enlist_services(&mut cx.decide_context(), now, &members, &run);
    let cost = cost_of(cx.inputs(), now, &assessment, ACTIVE);
    Ok(Answer::for_run(MoveAnswer::Stays { run: &run, service, region, cost: &cost }, &run))
}

/// True if the run already does what an order to stay would. A return that was planned while a process seemed to run does
/// not start that, and would wait for its application for ever.
fn is_returning(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>, run: &RunLedger) -> bool {
    let starts = |process: &&Process| run.step_index(&process.start_step).is_some();
    run.is_reinstatement()
        && run.abort.is_none()
        && !run.is_parked()
        && stopped_processes(inputs, now, &assessment.directions).iter().all(starts)
}

fn require_assessment<'a>(
    settings: &'a Settings,
    inputs: Inputs<'_>,
    now: Now,
    service: &ServiceName,
) -> Result<Assessment<'a>, Refusal> {
    assess(settings, inputs, now, service).ok_or_else(|| Refusal::new(MoveRefusal::NoActiveRegion { service }))
}

/// Returns the run that takes the service back from wherever it has begun to move.
fn choose_run(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>) -> Option<Reinstatement> {
    let member = &assessment.member;
    let stopped = processes_to_start(inputs, now, &assessment.directions);
    let is_in_place = member[ACTIVE].database.can_serve()
        && member.current_move().is_none()
        && member.others().all(|id| !member.has_clients(id));
    if is_in_place && !stopped.is_empty() && member.others().all(|id| !member[id].database.takes_writes()) {
        return Reinstatement::starting(&stopped, None, inputs, now, assessment.direction(ACTIVE));
    }
    let may_have_traffic = |id: &RegionId| match member[*id].traffic {
        Traffic::Here => member[ACTIVE].database != Database::Writable,
        Traffic::Unobserved => evidence(inputs, now, assessment.direction(*id)).was_target_primary,
        _ => false,
    };
    // The run fences one region, so a primary comes before a region that only has a record.
    let rival = member
        .others()
        .find(|id| member[*id].database.takes_writes() && member[*id].data != Data::Tested)
        .or(member.current_move().map(|current| current.to))
        .or_else(|| member.others().find(|id| may_have_traffic(id) || member[*id].database.takes_writes()));
    let fencing = || fencing_move(inputs, now, &assessment.directions).map(|(direction, _)| direction);
    let missing = if matches!(member[ACTIVE].database, Database::Writable | Database::Absent) {
        EffectKind::Route
    } else {
        EffectKind::Promote
    };
    match rival.map(|id| assessment.direction(id)).or_else(fencing) {
        Some(direction) => Reinstatement::back_from(inputs, now, direction),
        // A reboot leaves the databases held and the processes stopped. One order ends both.
        None if missing == EffectKind::Promote && !stopped.is_empty() => {
            Reinstatement::starting(&stopped, Some(missing), inputs, now, assessment.direction(ACTIVE))
        }
        None => Reinstatement::only(missing, inputs, now, assessment.direction(ACTIVE)),
    }
}

/// Refuses to leave more writes behind than the operator has accepted.
///
/// The run's own guard looks after those of the active region. But it cannot measure a former primary, and so takes any allowance,
/// whereas the pages have stated a bound: the time since the move.
fn require_accepted_loss(
    inputs: Inputs<'_>,
    now: Now,
    assessment: &Assessment<'_>,
    chosen: RegionId,
    allowed_loss: Option<HumanDuration>,
) -> Result<(), Refusal> {
    let member = &assessment.member;
    let exceeds = |allowed, holder| !assessment.amount_only_in(holder, chosen).is_accepted(allowed);
    let lacks_more_since_move = member[chosen].succession != Succession::Current
        && allowed_loss.is_some()
        && exceeds(allowed_loss.max(assessment.direction(chosen).scenario.rpo), ACTIVE);
    let holder = member.others().find(|other| exceeds(allowed_loss, *other));
    let Some(holder) = holder.or(lacks_more_since_move.then_some(ACTIVE)) else { return Ok(()) };
    let loss = match assessment.amount_only_in(holder, chosen) {
        Amount::UpTo(span) => Some(span),
        Amount::None | Amount::Unknown => None,
    };
    let (other, name) = (assessment.name(holder), assessment.name(chosen));
    let command = failover_command(inputs, now, assessment, chosen);
    Err(Refusal::new(MoveRefusal::LeavesWritesBehind { holder: other, chosen: name, loss, command }))
}

/// What it takes to fail over to the region that an operator has chosen.
#[derive(Default)]
pub(crate) struct Order {
    pub(crate) replaced: Option<RunId>,
    /// The move that is carrying out the order already.
    pub(crate) under_way: Option<RunId>,
    /// The probes of the databases that the service goes without.
    pub(crate) missing: Vec<ProbeName>,
}

/// Checks the choice of the direction's `to`. A move there is replaced unless it advances with the present steps.
pub(crate) fn check_order(
    inputs: Inputs<'_>,
    now: Now,
    direction: Direction<'_>,
    allowed_loss: Option<HumanDuration>,
) -> Result<Order, Refusal> {
    let assessment = require_assessment(inputs.settings, inputs, now, direction.service())?;
    let Some(region) = assessment.target_of(direction) else { return Ok(Order::default()) };
    let (member, service, name) = (&assessment.member, direction.service(), &direction.pair.to);
    if member[region].data == Data::Foreign {
        return Err(Refusal::new(MoveRefusal::ForeignDatabase { service, to: name }));
    }
    // Its data may be half copied, and the end of the reprotect does not stop the copy.
    if member[region].is_half_rejoined {
        return Err(Refusal::new(MoveRefusal::BeingOverwritten { service, to: name }));
    }
    require_accepted_loss(inputs, now, &assessment, region, allowed_loss)?;
    let missing = missing_databases(inputs, direction);
    if let (Some(probe), None) = (missing.first(), allowed_loss) {
        let command = failover_command(inputs, now, &assessment, region);
        return Err(Refusal::new(MoveRefusal::DatabaseDown { probe, to: name, command }));
    }
    let run = inputs.ledger.active_run_of(service);
    let is_on_its_way = member.current_move().zip(run).is_some_and(|(current, run)| {
        let is_failover = matches!(current.kind, MoveKind::Failover | MoveKind::Ordered);
        current.to == region
            && !current.has_target_restarted
            && current.progress == MoveProgress::Advancing
            && (is_failover || current.stage >= MoveStage::Promoted)
            && run.abort.is_none()
            && !has_outdated_step(inputs.settings, run)
    });
    let run = run.or_else(|| moves_without_lead(inputs, direction).next());
    let run = run.filter(|_| !is_caused(Harm::OperatorIgnored)).map(|run| run.id.clone());
    let (under_way, replaced) = if is_on_its_way { (run, None) } else { (None, run) };
    Ok(Order { replaced, under_way, missing })
}

/// Returns the other members' parts of a move whose lead has ended. No run is left through which an order would reach them.
fn moves_without_lead<'a>(inputs: Inputs<'a>, direction: Direction<'a>) -> impl Iterator<Item = &'a RunLedger> {
    let members = direction.moving_along(inputs.settings, inputs).into_iter();
    members
        .filter_map(move |member| member.active_move(inputs.ledger))
        .filter(move |run| inputs.ledger.has_outlasted_lead(run))
}

/// Answers an order that `run` is carrying out already. A member of the unit whose own run was aborted goes along again.
/// That starts a run, so it takes as many approvers as the first order did.
pub(crate) fn repeat_order(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    direction: Direction<'_>,
    run: &RunId,
    command: &OperatorCommand,
) -> Result<Answer, Refusal> {
    let region = &direction.pair.to;
    let mut left_behind = direction.moving_along(cx.settings, cx.inputs());
    left_behind.retain(|member| move_left_by_abort(cx.inputs(), *member).is_some());
    let Some(first) = left_behind.first() else {
        return Ok(Answer::for_run(MoveAnswer::AlreadyReturning { run, region }, run));
    };
    let plan = bind_plan(cx.settings, first.scenario.plan.as_ref(), &Arguments::new())
        .ok_or_else(|| Refusal::new(MoveRefusal::NoPromotingPlan { service: first.service(), region }))?;
    let change = plan_change(cx.decider, cx.runs, first.scenario, &plan);
    if let Err(pending) = collect_approval(cx, now, by, &change, command)? {
        return Ok(pending);
    }
    for &member in &left_behind {
        enlist_again(&mut cx.decide_context(), now, member);
    }
    let services: Vec<&str> = left_behind.iter().map(|member| member.service().as_str()).collect();
    Ok(Answer::for_run(MoveAnswer::TakesAlongAgain { run, region, services: &services }, run))
}

/// True if the configuration has changed a step that the run has yet to finish.
fn has_outdated_step(settings: &Settings, run: &RunLedger) -> bool {
    let Some(present) = bind_plan(settings, Some(&run.plan.name), &Arguments::new()) else { return true };
    let open = run.step_indexes().filter(|index| !run.steps[*index].is_finished()).map(|index| &run.plan.steps[index]);
    open.filter(|step| !is_router_check(step))
        .any(|step| present.step(&step.name).is_none_or(|new| new.work != step.work))
}

/// Returns the same direction of the service that leads the unit's move, if that is another one.
pub(crate) fn leading_direction<'a>(
    settings: &'a Settings,
    inputs: Inputs<'_>,
    own: Direction<'a>,
) -> Option<Direction<'a>> {
    let shared = inputs.ledger.roles.get(own.service())?.shared_move.as_ref()?;
    let lead = inputs.ledger.runs.get(&shared.lead).filter(|lead| lead.ended.is_none())?;
    own.moving_along(settings, inputs).into_iter().find(|other| *other.service() == lead.service)
}

/// If the service is late for a move of its unit, returns the direction along which a member that has arrived goes on to
/// `region`. The unit moves from there, and an order for that member takes the late ones along once it has passed all checks.
///
/// If that member's loss is unknown, the order must accept what the service's own pages state.
pub(crate) fn direction_of_unit<'a>(
    settings: &'a Settings,
    inputs: Inputs<'_>,
    now: Now,
    service: &ServiceName,
    region: &RegionName,
    allowed_loss: Option<HumanDuration>,
) -> Result<Option<Direction<'a>>, Refusal> {
    let arrived =
        active_directions(settings, inputs, service).into_iter().find_map(|own| arrived_member(inputs, now, own));
    let mut onward = arrived.into_iter().flat_map(|member| active_directions(settings, inputs, &member));
    let Some(direction) = onward.find(|next| next.pair.to == *region) else { return Ok(None) };
    let own = require_assessment(settings, inputs, now, service)?;
    if inputs.monitor.loss_shown(direction.scenario, now.mono) == LossShown::Unknown
        && let Some(chosen) = own.member.all().find(|id| own.name(*id) == region)
    {
        require_accepted_loss(inputs, now, &own, chosen, allowed_loss)?;
    }
    Ok(Some(direction))
}

/// Lets an order take along the members that are still on their way to the region which it leaves.
pub(crate) fn gather_for_order(
    cx: &mut RunContext<'_>,
    now: Now,
    by: &str,
    ordered: Direction<'_>,
) -> Result<(), Refusal> {
    gather_unit(cx, now, ordered, &superseded_by(by, &ordered.pair.to))
        .map_err(|run| Refusal::new(MoveRefusal::ReplacedRunInCall { run: &run }))
}

/// Like [`replace_run`], for a move along this direction. If the run led there too, its target is not given up.
///
/// The members that are taking the same database elsewhere end their runs too, even if they have sent their clients. They
/// would arrive at a former primary, and be down behind its fence (right.toml: "an order takes the whole unit").
pub(crate) fn make_way(
    cx: &mut RunContext<'_>,
    now: Now,
    run: &RunId,
    by: &str,
    direction: Direction<'_>,
) -> Result<(), Refusal> {
    let ledger = cx.journal.ledger();
    let mut ending = Vec::new();
    for member in direction.moving_along(cx.settings, cx.inputs()) {
        if !cx.decider.units().shares_only_traffic(direction.service(), member.service()) {
            let others = active_directions(cx.settings, cx.inputs(), member.service());
            let others = others.into_iter().filter(|other| other.index != member.index);
            ending.extend(others.filter_map(|other| other.active_move(ledger)).map(|own| own.id.clone()));
        }
    }
    ending.extend(moves_without_lead(cx.inputs(), direction).map(|own| own.id.clone()));
    let target =
        KeptTarget::of_unit(cx, direction).ok_or_else(|| Refusal::new(MoveRefusal::ReplacedRunInCall { run }))?;
    let replaced = replace_run(cx, now, run, by, &direction.pair.to);
    for own in ending {
        if cx.journal.ledger().is_active(&own) {
            dismiss(cx, now, &own, superseded_by(by, &direction.pair.to));
            drive(cx, now);
        }
    }
    require_recorded(target.restore(cx, now))?;
    replaced
}

/// Ends a run, so that the one for the chosen region can start.
fn replace_run(cx: &mut RunContext<'_>, now: Now, run: &RunId, by: &str, chosen: &RegionName) -> Result<(), Refusal> {
    dismiss(cx, now, run, superseded_by(by, chosen));
    drive(cx, now);
    if cx.journal.ledger().is_active(run) {
        return Err(Refusal::new(MoveRefusal::ReplacedRunInCall { run }));
    }
    Ok(())
}

fn superseded_by(by: &str, chosen: &RegionName) -> AbortCause {
    AbortCause::Superseded { reason: RecordText::RegionChosen { by, region: chosen }.to_string() }
}
