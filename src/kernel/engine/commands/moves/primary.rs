//! `failoverd failover SERVICE@REGION`: an operator's word on which region is the primary. It replaces any run.

use crate::decide::context::Inputs;
use crate::decide::guards::admit::{Occasion, Request, admit};
use crate::decide::placement::advice::{advise, cost_of, failover_command, is_stay_contested};
use crate::decide::placement::amount::Amount;
use crate::decide::placement::choices::{Obstacle, choice};
use crate::decide::placement::observe::fences::fencing_move;
use crate::decide::placement::observe::servers::{Observed, missing_databases};
use crate::decide::placement::observe::{Assessment, assess};
use crate::decide::placement::situation::{ACTIVE, Data, Database, MoveKind, MoveStage, Pace, RegionId, Traffic};
use crate::decide::regions::stored::{Direction, store_abandoned};
use crate::engine::commands::access::two_person_rule::{collect_approval, plan_change};
use crate::event::permissions::Authorized;
use crate::event::{Answer, OperatorCommand, Refusal};
use crate::journal::writer::require_recorded;
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{AbortCause, HumanDuration, Now, Purpose, RegionName, RunId};
use crate::model::{EffectKind, ProbeName, ServiceName, Settings};
use crate::run::context::RunContext;
use crate::run::drive::drive;
use crate::run::placement::ending::dismiss;
use crate::run::placement::reinstate::Reinstatement;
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
    if choice(&assessment.situation, ACTIVE).obstacle == Some(Obstacle::Down) {
        let choices = advise(inputs, now, service);
        return Err(Refusal::new(MoveRefusal::ActiveRegionDown { service, region, choices: &choices }));
    }
    if !is_stay_contested(&assessment.situation) {
        return Ok(Answer::new(MoveAnswer::AlreadyPrimary { service, region }));
    }
    let active = inputs.ledger.active_run_of(service);
    if let Some(run) = active.filter(|run| run.is_reinstatement() && run.abort.is_none() && !run.is_parked()) {
        return Ok(Answer::for_run(MoveAnswer::AlreadyReturning { run: &run.id, region }, &run.id));
    }
    let replaced = active.map(|run| run.id.clone());
    let request = Request { despite: replaced.as_ref(), ..Request::new(Occasion::Reinstate, first.scenario) };
    let admitted = admit(inputs, now, request)?;
    require_accepted_loss(inputs, now, &assessment, ACTIVE, allowed_loss)?;
    let run = choose_run(inputs, now, &assessment)
        .ok_or_else(|| Refusal::new(MoveRefusal::NoPromotingPlan { service, region }))?;
    let change = plan_change(cx.decider, cx.runs, first.scenario, &run.plan);
    let by = match collect_approval(cx, now, by, &change, command)? {
        Ok(approvers) => approvers.into_names(),
        Err(pending) => return Ok(pending),
    };
    if let Some(replaced) = replaced {
        replace_run(cx, now, &replaced, &by, region)?;
    }
    for &direction in &assessment.directions {
        if Observed::new(cx.inputs(), now, direction).was_target_primary() {
            let mut sharing = direction.moving_along(cx.settings, cx.inputs());
            sharing.retain(|other| !cx.decider.units().shares_only_traffic(service, other.service()));
            for direction in sharing.into_iter().chain([direction]) {
                require_recorded(store_abandoned(&mut cx.decide_context(), now, direction))?;
            }
        }
    }
    let purpose = Purpose::Reinstate { by, allow_data_loss: allowed_loss.map(HumanDuration::get) };
    let run = run.start(cx, now, admitted, purpose);
    let run = run.ok_or_else(|| Refusal::new(DaemonRefusal::JournalNotWritable))?;
    let cost = cost_of(&assessment, ACTIVE);
    Ok(Answer::for_run(MoveAnswer::Stays { run: &run, service, region, cost: &cost }, &run))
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
    let situation = &assessment.situation;
    let has_begun = |id: &RegionId| {
        let may_have_traffic = match situation[*id].traffic {
            Traffic::Here => situation[ACTIVE].database != Database::Writable,
            Traffic::Unobserved => Observed::new(inputs, now, assessment.direction(*id)).was_target_primary(),
            _ => false,
        };
        let is_target = situation.current_move().is_some_and(|current| current.to == *id);
        is_target || may_have_traffic || situation[*id].database.takes_writes()
    };
    let fencing = || fencing_move(inputs, now, &assessment.directions).map(|(direction, _)| direction);
    let missing =
        if situation[ACTIVE].database == Database::Writable { EffectKind::Route } else { EffectKind::Promote };
    match situation.others().find(has_begun).map(|id| assessment.direction(id)).or_else(fencing) {
        Some(direction) => Reinstatement::back_from(inputs, now, direction),
        None => Reinstatement::only(missing, inputs, now, assessment.direction(ACTIVE)),
    }
}

/// Refuses to leave the writes of a region other than the active one behind, unless the operator has accepted that. The
/// run's own guard looks after those of the active region.
fn require_accepted_loss(
    inputs: Inputs<'_>,
    now: Now,
    assessment: &Assessment<'_>,
    chosen: RegionId,
    allowed_loss: Option<HumanDuration>,
) -> Result<(), Refusal> {
    let is_unaccepted = |holder: &RegionId| !assessment.amount_only_in(*holder, chosen).is_accepted(allowed_loss);
    let Some(holder) = assessment.situation.others().find(is_unaccepted) else { return Ok(()) };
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
    /// The probes of the databases that the service goes without.
    pub(crate) missing: Vec<ProbeName>,
}

/// Checks the choice of the direction's `to`. A move that is on its way there is not replaced.
pub(crate) fn check_order(
    inputs: Inputs<'_>,
    now: Now,
    direction: Direction<'_>,
    allowed_loss: Option<HumanDuration>,
) -> Result<Order, Refusal> {
    let assessment = require_assessment(inputs.settings, inputs, now, direction.service())?;
    let Some(region) = assessment.target_of(direction) else { return Ok(Order::default()) };
    let (situation, service, name) = (&assessment.situation, direction.service(), &direction.pair.to);
    if situation[region].data == Data::Foreign {
        return Err(Refusal::new(MoveRefusal::ForeignDatabase { service, to: name }));
    }
    require_accepted_loss(inputs, now, &assessment, region, allowed_loss)?;
    let missing = missing_databases(inputs, direction);
    if let (Some(probe), None) = (missing.first(), allowed_loss) {
        let command = failover_command(inputs, now, &assessment, region);
        return Err(Refusal::new(MoveRefusal::DatabaseDown { probe, to: name, command }));
    }
    let is_on_its_way = situation.current_move().is_some_and(|current| {
        let is_failover = matches!(current.kind, MoveKind::Failover | MoveKind::Ordered);
        current.to == region
            && (current.stage >= MoveStage::Promoted || (is_failover && current.pace == Pace::Advancing))
    });
    let replaced = inputs
        .ledger
        .active_run_of(service)
        .filter(|_| !is_on_its_way && !is_caused(Harm::OperatorIgnored))
        .map(|run| run.id.clone());
    Ok(Order { replaced, missing })
}

/// Ends a run, so that the one for the chosen region can start.
pub(crate) fn replace_run(
    cx: &mut RunContext<'_>,
    now: Now,
    run: &RunId,
    by: &str,
    chosen: &RegionName,
) -> Result<(), Refusal> {
    let reason = RecordText::RegionChosen { by, region: chosen }.to_string();
    dismiss(cx, now, run, AbortCause::Superseded { reason });
    drive(cx, now);
    if cx.journal.ledger().is_active(run) {
        return Err(Refusal::new(MoveRefusal::ReplacedRunInCall { run }));
    }
    Ok(())
}
