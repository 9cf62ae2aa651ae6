//! `failoverd failover SERVICE@REGION`: an operator's word on which region is the primary.

use crate::decide::context::Inputs;
use crate::decide::guards::admit::{Occasion, Request, admit};
use crate::decide::placement::choices::{
    Stay, check_stay, describe_choices, is_target_exposed, primary_command, rival_of_active, stuck_run,
};
use crate::decide::placement::own_fence::fencing_move;
use crate::decide::placement::state::Traffic;
use crate::decide::regions::observed::Observed;
use crate::decide::regions::stored::{Direction, active_directions, store_abandoned};
use crate::engine::commands::access::two_person_rule::{collect_approval, plan_change};
use crate::event::permissions::Authorized;
use crate::event::{Answer, Command, Refusal, RefusalCode, refuse};
use crate::journal::writer::require_recorded;
use crate::model::{AbortCause, HumanDuration, Now, Purpose, RegionName, Role, RunId};
use crate::run::abandon::abandon;
use crate::run::context::RunContext;
use crate::run::drive::drive;
use crate::run::placement::reinstate::Reinstatement;

/// Makes the active region the primary again: it gives up a stuck move, lifts the fence, and takes the traffic back.
pub(crate) fn reinstate(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    first: Direction<'_>,
    allowed_loss: Option<HumanDuration>,
    command: &Command,
) -> Result<Answer, Refusal> {
    let (inputs, service, region) = (cx.inputs(), first.service(), &first.pair.from);
    let directions = active_directions(cx.settings, inputs, service);
    match check_stay(inputs, now, &directions) {
        Stay::Possible => {}
        Stay::Unneeded => return Ok(Answer::new(format!("{region} is the primary of {service} already"))),
        Stay::Impossible => {
            let choices = describe_choices(inputs, now, service);
            return Err(refuse(RefusalCode::Guard, format!("{service} does not answer in {region}{choices}")));
        }
    }
    let stuck = stuck_run(inputs, now, service).map(|run| run.id.clone());
    let running = inputs.ledger.active_run_of(service).filter(|run| run.is_reinstatement() && run.abort.is_none());
    if let (Some(run), None) = (running, &stuck) {
        return Ok(Answer::for_run(format!("run {} is making {region} the primary already", run.id), run.id.clone()));
    }
    let request = Request { despite: stuck.as_ref(), ..Request::new(Occasion::Reinstate, first.scenario) };
    let admitted = admit(inputs, now, request)?;
    let rival = rival_of_active(inputs, now, &directions);
    require_accepted_loss(rival, region, allowed_loss)?;
    let run = choose_run(inputs, now, &directions).ok_or_else(|| {
        refuse(RefusalCode::Guard, format!("no scenario of {service} has a plan that promotes {region}; add one"))
    })?;
    let change = plan_change(cx.decider, cx.runs, first.scenario, &run.plan);
    let by = match collect_approval(cx, now, by, &change, command)? {
        Ok(approvers) => approvers.into_names(),
        Err(pending) => return Ok(pending),
    };
    if let Some(stuck) = stuck {
        replace_run(cx, now, &stuck, &by, region)?;
    }
    for &direction in &directions {
        if was_primary(cx.inputs(), now, direction) {
            for direction in direction.moving_along(cx.settings, cx.inputs()).into_iter().chain([direction]) {
                require_recorded(store_abandoned(&mut cx.decide_context(), now, direction))?;
            }
        }
    }
    let purpose = Purpose::Reinstate { by, allow_data_loss: allowed_loss.map(HumanDuration::get) };
    let run = run.start(cx, now, admitted, purpose);
    let run = run.ok_or_else(|| refuse(RefusalCode::State, "the journal cannot be written; see `failoverd status`"))?;
    let cost = match rival {
        Some(rival) => format!("without the writes that only {} has", rival.pair.to),
        None => "which loses nothing".to_owned(),
    };
    Ok(Answer::for_run(format!("run {run} started: {service} stays in {region}, {cost}"), run))
}

/// True if a database in the direction's `to` was a primary at its last answer.
fn was_primary(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    Observed::new(inputs, now, direction).targets().any(|target| target.role() == Some(Role::Primary))
}

/// Returns the run that takes the service back from wherever it has begun to move.
fn choose_run(inputs: Inputs<'_>, now: Now, directions: &[Direction<'_>]) -> Option<Reinstatement> {
    let has_begun = |direction: &Direction<'_>| {
        let observed = Observed::new(inputs, now, *direction);
        let may_have_traffic = match observed.traffic(&direction.pair.to) {
            Traffic::Here => true,
            Traffic::Unobserved => was_primary(inputs, now, *direction),
            _ => false,
        };
        direction.active_move(inputs.ledger).is_some() || may_have_traffic || observed.target().takes_writes()
    };
    match directions
        .iter()
        .copied()
        .find(has_begun)
        .or_else(|| fencing_move(inputs, now, directions).map(|(direction, _)| direction))
    {
        Some(direction) => Reinstatement::back_from(inputs, now, direction),
        None => Reinstatement::of_databases(inputs, now, *directions.first()?),
    }
}

/// Refuses to leave the writes of the rival's `to` behind, unless the operator has accepted a loss.
fn require_accepted_loss(
    rival: Option<Direction<'_>>,
    chosen: &RegionName,
    allowed_loss: Option<HumanDuration>,
) -> Result<(), Refusal> {
    let (Some(rival), None) = (rival, allowed_loss) else { return Ok(()) };
    let (other, command) = (&rival.pair.to, primary_command(rival.service(), chosen, Some("1h")));
    let message = format!("{other} may have writes that {chosen} lacks. To accept a loss of unknown size: {command}");
    Err(refuse(RefusalCode::Guard, message))
}

/// Returns the stuck run that a failover along this direction replaces. One that moves the same way is continued
/// instead.
pub(crate) fn run_to_replace(
    inputs: Inputs<'_>,
    now: Now,
    direction: Direction<'_>,
    allowed_loss: Option<HumanDuration>,
) -> Result<Option<RunId>, Refusal> {
    if direction.active_move(inputs.ledger).is_some() {
        return Ok(None);
    }
    let Some(stuck) = stuck_run(inputs, now, direction.service()) else { return Ok(None) };
    let mut directions = active_directions(inputs.settings, inputs, direction.service()).into_iter();
    require_accepted_loss(
        directions.find(|other| is_target_exposed(inputs, now, *other)),
        &direction.pair.to,
        allowed_loss,
    )?;
    Ok(Some(stuck.id.clone()))
}

/// Ends a stuck run, so that the one for the chosen region can start.
pub(crate) fn replace_run(
    cx: &mut RunContext<'_>,
    now: Now,
    run: &RunId,
    by: &str,
    chosen: &RegionName,
) -> Result<(), Refusal> {
    if abandon(cx, now, run, AbortCause::Superseded { reason: format!("{by} has chosen {chosen}") }) {
        drive(cx, now);
    }
    if cx.journal.ledger().is_active(run) {
        let message = format!("run {run} waits for the outcome of a call; repeat the command in 30 seconds");
        return Err(refuse(RefusalCode::NotNow, message));
    }
    Ok(())
}
