//! Tells people that an outage has become worse, or that it outlasts their answer, whatever is still open for it.

use std::borrow::Cow;
use std::time::Duration;

use crate::decide::context::DecideContext;
use crate::decide::decision::{decide, next_step};
use crate::decide::downtime::Downtime;
use crate::decide::incident::{self, close_as_replaced};
use crate::decide::placement::observe::Assessment;
use crate::decide::placement::observe::worsening::{new_faults, unobserved_parts};
use crate::decide::placement::service_state::{ACTIVE, Answer, Outage, OutageStage, Run, Writes};
use crate::decide::placement::work::is_rejoin_way_out;
use crate::decide::regions::stored::{Direction, open_incident, wake_at};
use crate::decide::state::ToldWayOut;
use crate::model::{Alert, AlertCause, AlertKey, Importance, NoticeKind, Now, PolicyDecision, ScenarioSettings, Truth};
use crate::notify::context::Emitter;
use crate::wording::advice::NextStep;
use crate::wording::endings::Closure;
use crate::wording::{Headline, OutageFact};

/// The key under which an incident pages once about parts that cannot be observed.
const UNOBSERVED: &str = "unobserved_parts";
/// The start of the keys under which each reminder is sent once.
const REMINDER: &str = "reminder";
/// An RTO of seconds must not make a page of each.
const MIN_REMINDER_INTERVAL: Duration = Duration::from_secs(60);
/// The time for which a new way out must last. A region that has just returned may soon need no person.
const WAY_OUT_PATIENCE: Duration = Duration::from_secs(30);

/// Pages with the new fault and the ways out. `directions` are the service's active directions.
pub(crate) fn page_new_faults(cx: &mut DecideContext<'_>, now: Now, directions: &[Direction<'_>]) {
    let faults = new_faults(cx.inputs(), now, directions);
    page(cx, now, directions, |next, scenario| OutageFact::Worse { faults: &faults, next }.of(scenario));
    if let Some(parts) = &mut cx.decider.state_mut(directions[0].index).working_parts {
        parts.retain(|probe| !faults.contains(probe));
    }
}

/// Pages once if a part that worked cannot be observed any more. That is no fault, so an answer stands.
pub(crate) fn page_unobserved_parts(cx: &mut DecideContext<'_>, now: Now, directions: &[Direction<'_>]) {
    let parts = unobserved_parts(cx.inputs(), now, directions);
    let Some((owner, _)) = open_incident(cx.inputs(), directions).filter(|_| !parts.is_empty()) else { return };
    // An incident whose whole condition is unknown has a page of its own.
    let is_down = cx.decider.state(owner.index).truth == Truth::True;
    if is_down && cx.notifier.scenario_mut(owner.index).reasons.insert(Cow::Borrowed(UNOBSERVED)) {
        page(cx, now, directions, |next, scenario| OutageFact::MayBeWorse { parts: &parts, next }.of(scenario));
    }
}

/// Pages again after each RTO for which an outage has outlasted a denial or an abort.
///
/// A denial is often right when it is given: the daemon cannot reach a region that serves. If that region then fails, no
/// probe changes, and without a reminder nobody would ever be asked again. The reminder moves nothing.
pub(crate) fn remind_of_refusal(cx: &mut DecideContext<'_>, now: Now, directions: &[Direction<'_>]) {
    let Some((owner, incident)) = open_incident(cx.inputs(), directions) else { return };
    let denied_at = incident.answered.as_ref().filter(|answer| !answer.approved).map(|answer| answer.at);
    let ended_at = cx.journal.ledger().newest_run_of(incident).and_then(|run| run.ended).map(|(_, at)| at);
    let Some(refused_at) = denied_at.max(ended_at) else { return };
    let (interval, elapsed) = (owner.scenario.rto.get().max(MIN_REMINDER_INTERVAL), now.wall.since(refused_at));
    let count = elapsed.as_secs() / interval.as_secs();
    let next = Duration::from_secs(interval.as_secs().saturating_mul(count + 1));
    wake_at(cx, directions[0], now.mono + next.saturating_sub(elapsed));
    let key = format!("{REMINDER}/{}/{count}", refused_at.0);
    if count > 0 && cx.notifier.scenario_mut(owner.index).reasons.insert(Cow::Owned(key)) {
        page(cx, now, directions, |next, scenario| OutageFact::StillDown { next }.of(scenario));
    }
}

/// Pages again if a failover stays blocked for the same reason, and the command of its page is no longer the way out.
///
/// A region may return after "nothing healthy to fail over to" and be of use only on a person's word. So may a database
/// of the active region, if it returns as a standby. The reason is then unchanged, and the last page names no command.
pub(crate) fn page_new_way_out(cx: &mut DecideContext<'_>, now: Now, assessment: &Assessment<'_>) {
    let (member, directions) = (&assessment.member, &assessment.directions);
    let earlier = cx.decider.state_mut(directions[0].index).told_way_out.take();
    let is_at_work = match member.run {
        Some(Run::Reinstate { .. }) => true,
        // Any command would end the rejoin after which the service can move with all its writes.
        Some(Run::Rejoin { is_stopped: false, .. }) => is_rejoin_way_out(member),
        _ => false,
    };
    if member.outage.is_some() && is_at_work {
        // If the outage outlasts this attempt, the other ways out are news again.
        let forgotten = earlier.map(|told| ToldWayOut { offer: None, confirmed_at: now.mono, ..told });
        cx.decider.state_mut(directions[0].index).told_way_out = forgotten;
        return;
    }
    let is_open = |outage: Outage| (outage.stage, outage.answer) == (OutageStage::Confirmed, Answer::None);
    if !member.outage.is_some_and(is_open) || !matches!(member.run, None | Some(Run::Rejoin { .. })) {
        return;
    }
    let incident = open_incident(cx.inputs(), directions).map(|(_, incident)| incident);
    let Some(PolicyDecision::Hold(hold)) = incident.and_then(|incident| incident.policy_decision.as_ref()) else {
        return;
    };
    // To stay is a way out if the command has a database to promote. The daemon lifts its own fence by itself.
    let needs_promotion = !member[ACTIVE].database.can_serve() && !member.is_fenced_by_daemon();
    let mut offered = assessment.decision.choices.iter().filter(|choice| choice.is_offered());
    let best = offered.find(|choice| choice.region != ACTIVE || needs_promotion);
    let offer = best.map(|choice| (choice.region, choice.loss > Writes::WithinRpo));
    let current = ToldWayOut { hold: hold.name().to_owned(), offer, confirmed_at: now.mono };
    let told = match earlier {
        None if !hold.pages() => return,
        // A new hold has a page of its own.
        Some(told) if told.hold == current.hold || !hold.pages() => {
            if offer.is_none() || offer == told.offer {
                ToldWayOut { confirmed_at: now.mono, ..told }
            } else if now.mono < told.confirmed_at + WAY_OUT_PATIENCE {
                told
            } else {
                page(cx, now, directions, |next, scenario| OutageFact::StillDown { next }.of(scenario));
                current
            }
        }
        _ => current,
    };
    cx.decider.state_mut(directions[0].index).told_way_out = Some(told);
}

fn page(
    cx: &mut DecideContext<'_>,
    now: Now,
    directions: &[Direction<'_>],
    subject: impl FnOnce(&NextStep<'_>, &ScenarioSettings) -> Headline,
) {
    let inputs = cx.inputs();
    let Some((owner, incident)) = open_incident(inputs, directions) else { return };
    let (scenario, incident) = (owner.scenario, incident.clone());
    let (decision, _) = decide(inputs, now, owner.index, scenario, &incident);
    // The start of a run pages.
    if decision != PolicyDecision::Act {
        let subject = subject(&next_step(inputs, now, scenario, &incident.id, &decision), scenario);
        let notice = cx.notice(now, NoticeKind::Holding, Importance::Page, Some(&incident), subject);
        // Adding to an acknowledged alert would page nobody.
        let key = AlertKey::new(AlertCause::Event, format_args!("{}/worse/{}", incident.event_id(), now.wall.0));
        cx.effects.notify(notice.with_alert(Alert::firing(key)));
    }
}

/// Closes the refused incident. The next one begins with the new fault: it is confirmed, paged and asked for anew, and
/// has the whole RTO.
pub(crate) fn ask_again(cx: &mut DecideContext<'_>, now: Now, directions: &[Direction<'_>]) {
    let inputs = cx.inputs();
    let Some((owner, incident)) = open_incident(inputs, directions) else { return };
    let faults = new_faults(inputs, now, directions);
    let failed_at =
        faults.iter().filter_map(|probe| inputs.monitor.down_since(inputs.monitor.index_of(probe)?, now.mono));
    // A health check that has only now fallen silent was down before.
    let began = failed_at.min().filter(|at| *at > now.mono_of(incident.opened)).unwrap_or(now.mono);
    let Some(replaced) = close_as_replaced(cx, now, owner.index, owner.scenario, &Closure::NewFaults(&faults)) else {
        return;
    };
    for direction in directions {
        let state = cx.decider.state_mut(direction.index);
        (state.silenced_until, state.working_parts, state.downtime) = (Some(began), None, Downtime::default());
        state.met_since = state.met_since.map(|_| now.mono);
    }
    incident::open_incident(cx, now, owner.index, owner.scenario, Some(replaced));
}
