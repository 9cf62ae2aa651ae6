//! Starts and ends the runs that the decision about a service calls for.

use crate::decide::placement::action::Action;
use crate::decide::placement::alert_state::MIN_DURATION;
use crate::decide::placement::ending::Ending;
use crate::decide::placement::observe::Assessment;
use crate::decide::placement::observe::alert_state::is_being_set_right;
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::placement::service_state::{ACTIVE, Run};
use crate::decide::placement::work::{RequiredWork, StandbyWork};
use crate::decide::regions::lapse::ask_again;
use crate::decide::regions::stored::wake_at;
use crate::decide::regions::target::aim_failover;
use crate::model::Now;
use crate::run::context::RunContext;
use crate::run::placement::ending::{end_run, skip_router_checks};
use crate::run::placement::processes::{start_processes, stop_stray_process};
use crate::run::placement::reinstate::{lift_fence, restore_traffic};
use crate::run::placement::reprotect::{fence_old_side, restore_standby};
use crate::run::placement::switchover::start_requested;
use crate::run::placement::take_part::{enlist_again, enlist_by_identity, take_part};

pub(super) fn act(cx: &mut RunContext<'_>, now: Now, assessment: &Assessment<'_>, work: &RequiredWork) {
    if !is_being_set_right(cx.inputs(), assessment) {
        start_requested(cx, now, &assessment.directions);
    }
    for standby in assessment.member.others() {
        stop_stray_process(&mut cx.decide_context(), now, assessment.direction(standby), (&assessment.member, standby));
    }
    // A fence goes first, because the action may take the service's turn.
    let mut is_turn_reserved = false;
    for &(region, standby_work) in &work.standby_work {
        let (direction, is_rejoin) = (assessment.direction(region), standby_work == StandbyWork::Rejoin);
        if is_rejoin && is_turn_reserved {
            continue;
        }
        restore_standby(cx, now, direction, standby_work);
        // Regions rejoin one at a time, the most useful first. After a move, which probe reports first is chance.
        is_turn_reserved |= is_rejoin && evidence(cx.inputs(), now, direction).awaits_results;
    }
    if !awaits_operator(cx, now, assessment, work) {
        carry_out(cx, now, assessment, work.action);
    }
}

/// True while traffic that has gone astray may be the first half of a move by hand, or is a share that people have
/// given to a standby.
fn awaits_operator(cx: &mut RunContext<'_>, now: Now, assessment: &Assessment<'_>, work: &RequiredWork) -> bool {
    let first = assessment.direction(ACTIVE);
    let has_left = evidence(cx.inputs(), now, first).has_any_name_left;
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

fn carry_out(cx: &mut RunContext<'_>, now: Now, assessment: &Assessment<'_>, action: Action) {
    match action {
        Action::FailOver(region) => aim_failover(&mut cx.decide_context(), now, assessment, region),
        Action::AskAgain => ask_again(&mut cx.decide_context(), now, &assessment.directions),
        Action::TakePart(region) => {
            if assessment.member.is_failover_approved() {
                enlist_again(cx, now, assessment.direction(region));
            }
            take_part(cx, now, assessment.direction(region));
        }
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
