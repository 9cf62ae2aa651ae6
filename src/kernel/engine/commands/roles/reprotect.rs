//! The command that makes a region a standby of the active region again.

use crate::decide::context::Inputs;
use crate::decide::guards::admit::{Admitted, Occasion, Request, admit};
use crate::decide::placement::state::Database;
use crate::decide::roles::observed::Observed;
use crate::decide::roles::source::{DISCARD_PARAMETER, check_overwrite, check_source};
use crate::decide::roles::standby::{describe_standby, standby_state};
use crate::decide::roles::stored::{Leg, store_pending};
use crate::decide::roles::target::is_rejoin_way_out;
use crate::engine::commands::access::two_person_rule::{collect_approval, plan_change};
use crate::engine::commands::roles::lookup::{require_leg_to, require_legs};
use crate::event::permissions::Authorized;
use crate::event::{Answer, Command, Refusal, RefusalCode, refuse};
use crate::journal::writer::require_recorded;
use crate::model::response::service_roles::{Consent, PendingReason, PendingRegion};
use crate::model::{AbortCause, Arguments, JournalEntry, Now, Plan, Requester, RunId};
use crate::notify::context::Emitter;
use crate::report::view::StandbyState;
use crate::run::context::RunContext;
use crate::run::drive::drive;
use crate::run::roles::reprotect::start_reprotect;
use crate::run::start::bind_plan;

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
    let (plan, admitted) = check_reprotect(cx.inputs(), now, leg, *discard)?;
    let change = plan_change(cx.decider, cx.runs, leg.scenario, &plan);
    let by = match collect_approval(cx, now, by, &change, command)? {
        Ok(approvers) => approvers.into_names(),
        Err(pending) => return Ok(pending),
    };
    if let Some(run) = stopped_reprotect(cx.inputs(), leg) {
        let cause = AbortCause::Restarted { operator: by.clone() };
        cx.commit_or_refuse(now, JournalEntry::RunAborting { run, cause, compensate: false })?;
        drive(cx, now);
    }
    if let Some(run) = cx.journal.ledger().active_run_of(service) {
        let message = format!("run {} has been aborted and is ending; repeat the command when it has", run.id);
        return Err(refuse(RefusalCode::NotNow, message));
    }
    let mut sharing: Vec<Leg<'_>> = chosen.iter().flat_map(|leg| leg.moving_along(cx.settings, cx.inputs())).collect();
    sharing.retain(|other| other.pending(cx.journal.ledger()).is_some());
    for other in others.iter().chain(&sharing) {
        let pending = authorized(cx.inputs(), now, *other);
        require_recorded(store_pending(&mut cx.decide_context(), now, *other, Some(pending)))?;
    }
    let pending = authorized(cx.inputs(), now, leg);
    let run = start_reprotect(cx, now, admitted, leg, pending, plan, Requester::Operator { by });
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
            state @ (StandbyState::Down | StandbyState::Unknown) if !is_rising(inputs, now, leg) => {
                absent = Some((leg, state))
            }
            _ => needy.push(leg),
        }
    }
    needy.sort_by_key(|leg| leg.active_run(inputs.ledger).is_none());
    let obstacle = if needy.is_empty() { absent } else { None };
    match obstacle {
        Some((leg, state)) => {
            let message =
                format!("{}; `--region {}` starts the reprotect anyway", describe_standby(leg, state), leg.pair.to);
            Err(refuse(RefusalCode::NotNow, message))
        }
        None => Ok(needy),
    }
}

/// True if a former primary in the leg's `to` has answered its last probe, which may not count as up yet.
fn is_rising(inputs: Inputs<'_>, now: Now, leg: Leg<'_>) -> bool {
    leg.pending(inputs.ledger).is_some_and(|pending| pending.is_stale)
        && Observed::new(inputs, now, leg).targets().all(|target| target.is_responding())
}

/// Returns the service's reprotect run if it waits for an operator. The command replaces it.
fn stopped_reprotect(inputs: Inputs<'_>, leg: Leg<'_>) -> Option<RunId> {
    let run = inputs.ledger.active_run_of(leg.service())?;
    (run.is_reprotect() && run.is_parked() && run.abort.is_none()).then(|| run.id.clone())
}

/// Returns the plan if it may start now.
fn check_reprotect(inputs: Inputs<'_>, now: Now, leg: Leg<'_>, discard: bool) -> Result<(Plan, Admitted), Refusal> {
    let refusal =
        |reason: String| refuse(RefusalCode::Guard, format!("{} cannot be reprotected: {reason}", leg.pair.to));
    let name = leg.pair.reprotect.as_ref();
    let parameters = name.and_then(|name| inputs.settings.plan(name)).into_iter().flat_map(|plan| &plan.parameters);
    let parameters = parameters.filter(|parameter| discard && parameter.name == DISCARD_PARAMETER);
    let arguments: Arguments = parameters.map(|parameter| (parameter.name.clone(), true.into())).collect();
    let plan = bind_plan(inputs.settings, name, &arguments);
    let plan = plan.ok_or_else(|| refusal(format!("scenario {} has no usable `reprotect` plan", leg.scenario.name)))?;
    let replaced = stopped_reprotect(inputs, leg);
    let request = Request { despite: replaced.as_ref(), ..Request::new(Occasion::Reprotect, leg.scenario) };
    let admitted = admit(inputs, now, request).map_err(|reason| refusal(reason.to_string()))?;
    if !is_rejoin_way_out(inputs, now, leg) {
        check_source(inputs, now, leg).map_err(|reason| refusal(reason.to_string()))?;
    }
    check_overwrite(inputs, now, leg, discard).map_err(|reason| refusal(reason.to_string()))?;
    Ok((plan, admitted))
}

/// Returns the region's state with new attempts, which start in mode `approve` too.
fn authorized(inputs: Inputs<'_>, now: Now, leg: Leg<'_>) -> PendingRegion {
    let pending = leg.pending(inputs.ledger).cloned().unwrap_or_default();
    let is_primary = matches!(Observed::new(inputs, now, leg).target(), Database::Writable | Database::Fenced);
    let is_stale = pending.is_stale || is_primary;
    let reason = if is_primary && pending.reason != PendingReason::WasActive {
        PendingReason::Abandoned
    } else {
        pending.reason
    };
    PendingRegion {
        is_stale,
        needs_run: true,
        reason,
        consent: Consent::Given,
        is_away: false,
        fences: 0,
        attempts: 0,
        ..pending
    }
}
