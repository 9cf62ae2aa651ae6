//! The command that makes a region a standby of the active region again.

use crate::decide::context::Inputs;
use crate::decide::policy::effective_mode;
use crate::decide::roles::observed::{Database, Observed};
use crate::decide::roles::standby::{describe_standby, standby_state};
use crate::decide::roles::stored::{Leg, store_pending};
use crate::engine::commands::access::two_person_rule::{collect_approval, plan_change};
use crate::engine::commands::roles::lookup::{require_leg_to, require_legs};
use crate::event::permissions::Authorized;
use crate::event::{Answer, Command, Refusal, RefusalCode, refuse};
use crate::journal::roles::PendingRegion;
use crate::journal::writer::require_recorded;
use crate::model::{Arguments, Entry, HoldReason, Mode, Now, Plan, RunId};
use crate::notify::context::Emitter;
use crate::report::view::StandbyState;
use crate::run::context::RunContext;
use crate::run::drive::drive;
use crate::run::roles::reprotect::{base_holds, bind_plan, check_source, start_reprotect};

/// The plan parameter that allows overwriting writes that cannot be saved.
const DISCARD_PARAMETER: &str = "discard";

/// Handles `failoverd reprotect`. One region starts now, and the others follow it.
pub(crate) fn reprotect(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    command: &Command,
) -> Result<Answer, Refusal> {
    let Command::Reprotect { service, region, discard } = command else {
        return Err(refuse(RefusalCode::Internal, "no reprotect"));
    };
    let legs = require_legs(cx.settings, cx.inputs(), service)?;
    let chosen = match region {
        Some(region) => vec![require_leg_to(&legs, region)?],
        None => regions_in_need(cx.inputs(), now, &legs)?,
    };
    let Some((&leg, others)) = chosen.split_first() else {
        return Ok(Answer::new(format!("every other region of {service} is a standby already")));
    };
    let plan = check_reprotect(cx.inputs(), now, leg, *discard)?;
    let change = plan_change(cx.decider, cx.runs, leg.scenario, &plan);
    let by = match collect_approval(cx, now, by, &change, command)? {
        Ok(approvers) => approvers.into_names(),
        Err(pending) => return Ok(pending),
    };
    if let Some(run) = stopped_reprotect(cx.inputs(), leg) {
        cx.commit_or_refuse(now, Entry::RunAborting { run, by: format!("{by} started it again"), compensate: false })?;
        drive(cx, now);
    }
    if let Some(run) = cx.journal.ledger().active_run_of(service) {
        return Err(refuse(RefusalCode::NotNow, format!("run {} is ending; repeat the command when it has", run.id)));
    }
    for other in others {
        let pending = authorized(cx.inputs(), now, *other);
        require_recorded(store_pending(&mut cx.decide_context(), now, *other, Some(pending)))?;
    }
    let pending = authorized(cx.inputs(), now, leg);
    let run = start_reprotect(cx, now, leg, pending, plan, by);
    let run = run.ok_or_else(|| refuse(RefusalCode::State, "the journal cannot be written; see `failoverd status`"))?;
    let then: String = others.iter().flat_map(|other| [", then ", other.pair.to.as_str()]).collect();
    Ok(Answer::for_run(format!("run {run} started: {} becomes a standby of {}{then}", leg.pair.to, leg.pair.from), run))
}

/// Returns the legs whose `to` has returned and is not a standby. One whose reprotect has stopped comes first.
fn regions_in_need<'a>(inputs: Inputs<'_>, now: Now, legs: &[Leg<'a>]) -> Result<Vec<Leg<'a>>, Refusal> {
    let (mut needy, mut absent) = (Vec::new(), None);
    for &leg in legs {
        match standby_state(inputs, now, leg) {
            StandbyState::Ready if leg.pending(inputs.ledger).is_none_or(|pending| !pending.needs_run) => {}
            state @ (StandbyState::Down | StandbyState::Unknown) => absent = Some((leg, state)),
            _ => needy.push(leg),
        }
    }
    needy.sort_by_key(|leg| leg.active_run(inputs.ledger).is_none());
    match absent.filter(|_| needy.is_empty()) {
        Some((leg, state)) => {
            let message =
                format!("{}; `--region {}` starts the reprotect anyway", describe_standby(leg, state), leg.pair.to);
            Err(refuse(RefusalCode::NotNow, message))
        }
        None => Ok(needy),
    }
}

/// Returns the service's reprotect run if it waits for an operator. The command replaces it.
fn stopped_reprotect(inputs: Inputs<'_>, leg: Leg<'_>) -> Option<RunId> {
    let run = inputs.ledger.active_run_of(leg.service())?;
    (run.is_reprotect() && run.is_parked() && run.aborting.is_none()).then(|| run.id.clone())
}

/// Returns the plan if it may start now.
fn check_reprotect(inputs: Inputs<'_>, now: Now, leg: Leg<'_>, discard: bool) -> Result<Plan, Refusal> {
    let refusal =
        |reason: String| refuse(RefusalCode::Guard, format!("{} cannot be reprotected: {reason}", leg.pair.to));
    let name = leg.pair.reprotect.as_ref();
    let parameters = name.and_then(|name| inputs.settings.plan(name)).into_iter().flat_map(|plan| &plan.parameters);
    let parameters = parameters.filter(|parameter| discard && parameter.name == DISCARD_PARAMETER);
    let arguments: Arguments = parameters.map(|parameter| (parameter.name.clone(), true.into())).collect();
    let plan = bind_plan(inputs.settings, name, &arguments);
    let plan = plan.ok_or_else(|| refusal(format!("scenario {} has no usable `reprotect` plan", leg.scenario.name)))?;
    if effective_mode(inputs.settings, inputs.ledger, leg.scenario) == Mode::AlertOnly {
        return Err(refusal("the mode is alert-only; run `failoverd mode approve` first".to_owned()));
    }
    let replaced = stopped_reprotect(inputs, leg).map(|run| HoldReason::RunActive { run });
    if let Some(reason) = base_holds(inputs, now, leg.scenario).iter().find(|reason| Some(*reason) != replaced.as_ref())
    {
        return Err(refusal(reason.to_string()));
    }
    check_source(inputs, now, leg).map_err(|reason| refusal(reason.to_string()))?;
    if !discard && Observed::new(inputs, now, leg).is_source_emptied() {
        let from = &leg.pair.from;
        return Err(refusal(format!(
            "it has data, and the database in {from} is empty; `--discard` overwrites it anyway"
        )));
    }
    Ok(plan)
}

/// Returns the region's state with new attempts, which start in mode `approve` too.
fn authorized(inputs: Inputs<'_>, now: Now, leg: Leg<'_>) -> PendingRegion {
    let pending = leg.pending(inputs.ledger).cloned().unwrap_or_default();
    let is_primary = matches!(Observed::new(inputs, now, leg).target(), Database::Writable | Database::Fenced);
    let is_stale = pending.is_stale || is_primary;
    PendingRegion {
        is_stale,
        needs_run: true,
        is_authorized: true,
        is_held: false,
        is_away: false,
        fences: 0,
        attempts: 0,
        ..pending
    }
}
