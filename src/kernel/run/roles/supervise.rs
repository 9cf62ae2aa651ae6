//! The order in which the roles of a service are reconciled.

use std::time::Duration;

use crate::decide::context::DecideContext;
use crate::decide::guards::local_failover::request_reports;
use crate::decide::placement::control::{forget_removed, track_control};
use crate::decide::placement::lineage::{report_replaced_database, track_fuller_copy};
use crate::decide::placement::next_move::Move;
use crate::decide::placement::own_fence::forget_lifted_fence;
use crate::decide::placement::record::record_findings;
use crate::decide::placement::state::Traffic;
use crate::decide::roles::observed::Observed;
use crate::decide::roles::standby::track_standby;
use crate::decide::roles::stored::{Leg, active_legs, placement, wake_at};
use crate::decide::roles::target::reconsider_target;
use crate::journal::state::run::RunLedger;
use crate::model::Now;
use crate::run::context::RunContext;
use crate::run::guards::placement::plan_moves;
use crate::run::roles::give_up::{give_up_promoted_target, give_up_switchover, supersede};
use crate::run::roles::give_way::give_way_to_failover;
use crate::run::roles::reinstate::lift_fence;
use crate::run::roles::reprotect::{fence_old_side, restore_standby};
use crate::run::roles::switchover::start_requested;
use crate::run::shared_move::accompany::{accompany, enlist_by_identity};

/// The interval at which the probe results that follow a run are read. An unchanged result causes no evaluation.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Reconciles the roles along one leg, and those of the whole service if it is the first active leg. Returns true if
/// the leg depends on more than its condition and its databases.
pub(crate) fn supervise(cx: &mut RunContext<'_>, now: Now, leg: Leg<'_>) -> bool {
    if !leg.is_active(cx.journal.ledger()) {
        return false;
    }
    let legs = active_legs(cx.settings, cx.inputs(), leg.service());
    // Without the cluster, only an operator starts a move.
    if cx.status.is_standalone() {
        accompany(cx, now, leg);
        return false;
    }
    let is_first = legs.first().is_some_and(|first| first.index == leg.index);
    if is_first {
        track_evidence(&mut cx.decide_context(), now, &legs);
    }
    let moves = plan_moves(cx.inputs(), now, &legs);
    let run = cx.journal.ledger().active_run_of(leg.service());
    let is_stopped = run.is_some_and(RunLedger::is_parked);
    if is_first && !run.is_some_and(RunLedger::is_reinstatement) {
        record_findings(&mut cx.decide_context(), now, &moves);
        if !leg.is_active(cx.journal.ledger()) {
            return false;
        }
        reconsider_target(&mut cx.decide_context(), now, &legs);
        start_requested(cx, now, &legs);
    }
    request_reports(&mut cx.decide_context(), now, leg);
    give_up_switchover(cx, now, leg);
    give_way_to_failover(cx, now, leg);
    if let Some((_, next)) = moves.iter().find(|(other, _)| other.index == leg.index) {
        make_move(cx, now, leg, *next);
    }
    let observed = Observed::new(cx.inputs(), now, leg);
    let awaits_traffic = cx.decider.state(leg.index).differs_since.is_some()
        || (leg.pending(cx.journal.ledger()).is_some() && observed.target().answers());
    let is_traffic_unknown =
        || [&leg.pair.from, &leg.pair.to].iter().any(|region| observed.traffic(region) == Traffic::Unknown);
    if observed.awaits_results() || (awaits_traffic && is_traffic_unknown()) {
        wake_at(&mut cx.decide_context(), leg, now.mono + POLL_INTERVAL);
    }
    let roles = cx.journal.ledger().roles.get(leg.service());
    legs.len() > 1
        || is_stopped
        || cx.decider.state(leg.index).wake.is_some()
        || roles.is_some_and(|roles| !roles.pending.is_empty() || roles.request.is_some())
        || placement(cx.settings, leg.service()).is_some_and(|placement| !placement.traffic_probes.is_empty())
}

/// Records what the probes show now and may not show later. The placement is built from that.
fn track_evidence(cx: &mut DecideContext<'_>, now: Now, legs: &[Leg<'_>]) {
    forget_removed(cx, now, legs);
    forget_lifted_fence(cx, now, legs);
    for &leg in legs {
        track_control(cx, now, leg);
        track_fuller_copy(cx, now, leg);
        report_replaced_database(cx, now, leg);
        track_standby(cx, now, leg);
    }
}

/// Starts or ends the run that the next move calls for.
fn make_move(cx: &mut RunContext<'_>, now: Now, leg: Leg<'_>, next: Move) {
    match next {
        Move::Fence | Move::Rejoin => restore_standby(cx, now, leg, next),
        Move::FenceOldSide => fence_old_side(cx, now, leg),
        Move::GiveUp => give_up_promoted_target(cx, now, leg),
        Move::Supersede => supersede(cx, now, leg),
        Move::LiftFence => lift_fence(cx, now, leg),
        Move::Accompany => accompany(cx, now, leg),
        Move::Adopt => enlist_by_identity(cx, now, leg),
        // The incident decides on a failover, and the others change only the journal.
        Move::FailOver | Move::AdoptEpochs | Move::Page(_) | Move::Stay | Move::Wait => {}
    }
}
