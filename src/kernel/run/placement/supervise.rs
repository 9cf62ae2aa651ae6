//! Asks the decision about a service, and carries it out.

use std::borrow::Cow;
use std::time::Duration;

use crate::decide::context::{DecideContext, Inputs};
use crate::decide::placement::action::Action;
use crate::decide::placement::ending::Ending;
use crate::decide::placement::observe::control::{forget_removed, track_control};
use crate::decide::placement::observe::fences::forget_lifted_fence;
use crate::decide::placement::observe::identity::{report_replaced_database, track_fuller_copy, track_identities};
use crate::decide::placement::observe::local_failover::request_reports;
use crate::decide::placement::observe::progress::unit_key;
use crate::decide::placement::observe::servers::Observed;
use crate::decide::placement::observe::standby::track_standby;
use crate::decide::placement::observe::worsening::track_working_parts;
use crate::decide::placement::observe::writers::track_test_copy;
use crate::decide::placement::observe::{Assessment, assess, assess_alone};
use crate::decide::placement::record::{MIN_DURATION, record_findings};
use crate::decide::placement::service_state::{ACTIVE, Answer, Database, Outage, OutageStage, Run, Traffic};
use crate::decide::placement::work::RequiredWork;
use crate::decide::regions::stored::{Direction, active_directions, wake_at};
use crate::decide::regions::target::aim_failover;
use crate::decide::replication::evidence::record_first_failure;
use crate::decide::sizes::differences::track_stray_clients;
use crate::decide::worse_outage::{
    ask_again, page_new_faults, page_new_way_out, page_unobserved_parts, remind_of_refusal,
};
use crate::model::{Importance, Now, Settings};
use crate::run::context::RunContext;
use crate::run::placement::ending::{end_run, skip_router_checks};
use crate::run::placement::processes::{start_processes, stop_stray_process};
use crate::run::placement::reinstate::{lift_fence, restore_traffic};
use crate::run::placement::reprotect::{fence_old_side, restore_standby};
use crate::run::placement::switchover::start_requested;
use crate::run::placement::take_part::{enlist_by_identity, take_part};
use crate::run::placement::unit_return::take_part_in_return;
use crate::wording::ServiceFact;

/// The interval at which the probe results that follow a run are read. An unchanged result causes no evaluation.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The time for which a router may be silent while all regions answer.
const ROUTER_PATIENCE: Duration = Duration::from_mins(5);
/// Minimum time between two pages about a silent router.
const ROUTER_PAGE_INTERVAL: Duration = Duration::from_mins(15);

/// The key under which a standby that has clients is announced once.
const SERVING_STANDBY: &str = "serving_standby";

/// Reconciles the whole service if this is its first active direction. Returns false if the service is at rest, so that
/// only a result of its own probes or a command can change the decision.
pub(crate) fn supervise(cx: &mut RunContext<'_>, now: Now, direction: Direction<'_>) -> bool {
    if !direction.is_active(cx.journal.ledger()) {
        return false;
    }
    // Without the cluster, only an operator starts a move.
    if cx.status.is_standalone() {
        take_part(cx, now, direction);
        return false;
    }
    let (service, directions) = (direction.service(), active_directions(cx.settings, cx.inputs(), direction.service()));
    let mut is_in_order = true;
    if directions.first().is_some_and(|first| first.index == direction.index) {
        directions.iter().for_each(|direction| take_part_in_return(cx, now, *direction));
        track_evidence(&mut cx.decide_context(), now, &directions);
        if let Some(assessment) = assess_if_needed(cx.settings, cx.inputs(), now, &directions) {
            let work = assessment.required_work();
            is_in_order = work.action == Action::Stay && assessment.member.outage.is_none();
            reconcile(cx, now, &assessment, &work);
        }
        if !direction.is_active(cx.journal.ledger()) {
            return false;
        }
    }
    request_reports(&mut cx.decide_context(), now, direction);

    let observed = Observed::new(cx.inputs(), now, direction);
    let awaits_traffic = cx.decider.state(direction.index).differs_since.is_some()
        || (direction.pending(cx.journal.ledger()).is_some() && observed.target().answers());
    let is_traffic_unknown =
        || [&direction.pair.from, &direction.pair.to].iter().any(|region| observed.traffic(region) == Traffic::Unknown);
    if observed.awaits_results() || (awaits_traffic && is_traffic_unknown()) {
        wake_at(&mut cx.decide_context(), direction, now.mono + POLL_INTERVAL);
    }
    let has_run = cx.journal.ledger().active_run_of(service).is_some();
    let confirmed_at =
        cx.decider.state(direction.index).met_since.map(|since| since + direction.scenario.confirm_for.get());
    if has_run && let Some(at) = confirmed_at.filter(|at| now.mono < *at) {
        // The run may then have to give way.
        wake_at(&mut cx.decide_context(), direction, at);
    }
    let roles = cx.journal.ledger().roles.get(service);
    !is_in_order
        || has_run
        || cx.decider.state(direction.index).wake.is_some()
        || roles.is_some_and(|roles| !roles.pending.is_empty() || roles.request.is_some())
}

/// Reads the rest of the unit only if a part of this member is out of place.
fn assess_if_needed<'a>(
    settings: &'a Settings,
    inputs: Inputs<'_>,
    now: Now,
    directions: &[Direction<'a>],
) -> Option<Assessment<'a>> {
    let alone = assess_alone(inputs, now, directions.to_vec())?;
    let is_at_rest = || {
        let RequiredWork { action, standby_work, .. } = alone.required_work();
        action == Action::Stay && standby_work.is_empty() && alone.member.outage.is_none()
    };
    if unit_key(inputs, directions[0]).is_none() || is_at_rest() {
        return Some(alone);
    }
    assess(settings, inputs, now, alone.service())
}

/// Records what the probes show now and may not show later. The situation is built from that.
fn track_evidence(cx: &mut DecideContext<'_>, now: Now, directions: &[Direction<'_>]) {
    forget_removed(cx, now, directions);
    forget_lifted_fence(cx, now, directions);
    for &direction in directions {
        track_control(cx, now, direction);
        track_fuller_copy(cx, now, direction);
        report_replaced_database(cx, now, direction);
        track_standby(cx, now, direction);
        track_test_copy(cx, now, direction);
        track_stray_clients(cx, now, direction);
    }
    record_first_failure(cx, now, directions);
    track_identities(cx, now, directions);
    track_working_parts(cx, now, directions);
}

fn reconcile(cx: &mut RunContext<'_>, now: Now, assessment: &Assessment<'_>, work: &RequiredWork) {
    let run = cx.journal.ledger().active_run_of(assessment.service());
    if !run.is_some_and(|run| run.is_reinstatement() && !run.is_parked()) {
        record_findings(&mut cx.decide_context(), now, assessment, work);
        if !assessment.direction(ACTIVE).is_active(cx.journal.ledger()) {
            return;
        }
        start_requested(cx, now, &assessment.directions);
    }
    // A refused incident is replaced instead, and a fence explains a failing application.
    let is_news =
        assessment.member.outage.is_some_and(|outage| outage.has_worsened && outage.answer != Answer::Refused);
    if is_news && assessment.member[ACTIVE].database != Database::Fenced {
        page_new_faults(&mut cx.decide_context(), now, &assessment.directions);
    }
    page_unobserved_parts(&mut cx.decide_context(), now, &assessment.directions);
    let is_refused = |outage: Outage| (outage.answer, outage.stage) == (Answer::Refused, OutageStage::Confirmed);
    if assessment.member.outage.is_some_and(is_refused) && work.action != Action::AskAgain {
        remind_of_refusal(&mut cx.decide_context(), now, &assessment.directions);
    }
    page_new_way_out(&mut cx.decide_context(), now, assessment);
    page_silent_router(&mut cx.decide_context(), now, assessment);
    announce_serving_standby(&mut cx.decide_context(), now, assessment.direction(ACTIVE));
    for standby in assessment.member.others() {
        stop_stray_process(&mut cx.decide_context(), now, assessment.direction(standby), (&assessment.member, standby));
    }
    // A fence goes first, because the action may take the service's turn.
    for &(region, standby_work) in &work.standby_work {
        restore_standby(cx, now, assessment.direction(region), standby_work);
    }
    if !awaits_operator(cx, now, assessment, work) {
        act(cx, now, assessment, work.action);
    }
}

/// Pages if a router stays silent outside an outage and a move, which have pages of their own.
///
/// Nothing else would show that a record was set back to a region that is lost, while the active one looks healthy. So
/// with such a region it pages at once. Otherwise a router may well be away for a few minutes.
fn page_silent_router(cx: &mut DecideContext<'_>, now: Now, assessment: &Assessment<'_>) {
    let (first, member) = (assessment.direction(ACTIVE), &assessment.member);
    let Some(since) = Observed::new(cx.inputs(), now, first).names().router_silent_since() else { return };
    let has_paged =
        cx.notifier.silent_router_paged_at.is_some_and(|at| at >= since || now.mono < at + ROUTER_PAGE_INTERVAL);
    if has_paged || member.outage.is_some() || member.current_move().is_some() || member.is_in_window {
        return;
    }
    let has_lost_region = member.others().any(|id| member[id].awaits_rejoin && !member[id].database.answers());
    let due = if has_lost_region { since } else { since + ROUTER_PATIENCE };
    if now.mono < due {
        return wake_at(cx, first, due);
    }
    cx.notifier.silent_router_paged_at = Some(now.mono);
    first.notify(cx, now, Importance::Page, ServiceFact::RouterIsSilent.of(first.service().as_str()));
}

fn announce_serving_standby(cx: &mut DecideContext<'_>, now: Now, first: Direction<'_>) {
    let standby = Observed::new(cx.inputs(), now, first).names().serving_standby().cloned();
    let announced = &mut cx.notifier.scenario_mut(first.index).reasons;
    let Some(region) = standby else {
        announced.remove(SERVING_STANDBY);
        return;
    };
    if announced.insert(Cow::Borrowed(SERVING_STANDBY)) {
        let fact = ServiceFact::StandbyServes { region: &region, active: &first.pair.from };
        first.notify(cx, now, Importance::Info, fact.of(first.service().as_str()));
    }
}

/// True while traffic that has gone astray may be the first half of a move by hand, or is a share that people have
/// given to a standby.
fn awaits_operator(cx: &mut RunContext<'_>, now: Now, assessment: &Assessment<'_>, work: &RequiredWork) -> bool {
    let first = assessment.direction(ACTIVE);
    let has_left = Observed::new(cx.inputs(), now, first).names().has_any_left();
    let since = &mut cx.decider.state_mut(first.index).astray_since;
    let is_astray = matches!(work.action, Action::RestoreTraffic | Action::EndRun(Ending::TrafficIsAstray));
    if !is_astray || matches!(assessment.member.run, Some(Run::Reinstate { .. })) {
        *since = None;
        return false;
    }
    let due = *since.get_or_insert(now.mono) + first.scenario.confirm_for.get().max(MIN_DURATION);
    if now.mono < due {
        wake_at(&mut cx.decide_context(), first, due);
    }
    now.mono < due || !has_left
}

fn act(cx: &mut RunContext<'_>, now: Now, assessment: &Assessment<'_>, action: Action) {
    match action {
        Action::FailOver(region) => aim_failover(&mut cx.decide_context(), now, assessment, region),
        Action::AskAgain => ask_again(&mut cx.decide_context(), now, &assessment.directions),
        Action::TakePart(region) => take_part(cx, now, assessment.direction(region)),
        Action::LiftFence => lift_fence(cx, now, &assessment.directions),
        Action::RestoreTraffic => restore_traffic(cx, now, assessment.direction(ACTIVE)),
        Action::StartProcesses => start_processes(&mut cx.decide_context(), now, &assessment.directions),
        Action::Adopt(region) => enlist_by_identity(cx, now, assessment.direction(region)),
        Action::FenceOldSide => fence_old_side(cx, now, assessment),
        Action::SkipRouterCheck => skip_router_checks(cx, now, assessment),
        Action::EndRun(ending) => end_run(cx, now, assessment, ending),
        Action::AdoptEpochs | Action::Stay | Action::Wait => {}
    }
}
