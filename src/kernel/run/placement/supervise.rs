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
use crate::decide::regions::observed::Observed;
use crate::decide::regions::standby::track_standby;
use crate::decide::regions::stored::{Direction, active_directions, placement, wake_at};
use crate::decide::regions::target::reconsider_target;
use crate::journal::state::run::RunLedger;
use crate::model::Now;
use crate::run::context::RunContext;
use crate::run::guards::placement::plan_moves;
use crate::run::placement::give_up::{give_up_promoted_target, give_up_switchover, supersede};
use crate::run::placement::give_way::give_way_to_failover;
use crate::run::placement::reinstate::lift_fence;
use crate::run::placement::reprotect::{fence_old_side, restore_standby};
use crate::run::placement::switchover::start_requested;
use crate::run::shared_move::accompany::{accompany, enlist_by_identity};

/// The interval at which the probe results that follow a run are read. An unchanged result causes no evaluation.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Reconciles the roles along one direction, and those of the whole service if it is the first active direction.
/// Returns true if the direction depends on more than its condition and its databases.
pub(crate) fn supervise(cx: &mut RunContext<'_>, now: Now, direction: Direction<'_>) -> bool {
    if !direction.is_active(cx.journal.ledger()) {
        return false;
    }
    let directions = active_directions(cx.settings, cx.inputs(), direction.service());
    // Without the cluster, only an operator starts a move.
    if cx.status.is_standalone() {
        accompany(cx, now, direction);
        return false;
    }
    let is_first = directions.first().is_some_and(|first| first.index == direction.index);
    if is_first {
        track_evidence(&mut cx.decide_context(), now, &directions);
    }
    let moves = plan_moves(cx.inputs(), now, &directions);
    let run = cx.journal.ledger().active_run_of(direction.service());
    let is_stopped = run.is_some_and(RunLedger::is_parked);
    if is_first && !run.is_some_and(RunLedger::is_reinstatement) {
        record_findings(&mut cx.decide_context(), now, &moves);
        if !direction.is_active(cx.journal.ledger()) {
            return false;
        }
        reconsider_target(&mut cx.decide_context(), now, &directions);
        start_requested(cx, now, &directions);
    }
    request_reports(&mut cx.decide_context(), now, direction);
    give_up_switchover(cx, now, direction);
    give_way_to_failover(cx, now, direction);
    if let Some((_, next)) = moves.iter().find(|(other, _)| other.index == direction.index) {
        make_move(cx, now, direction, *next);
    }
    let observed = Observed::new(cx.inputs(), now, direction);
    let awaits_traffic = cx.decider.state(direction.index).differs_since.is_some()
        || (direction.pending(cx.journal.ledger()).is_some() && observed.target().answers());
    let is_traffic_unknown =
        || [&direction.pair.from, &direction.pair.to].iter().any(|region| observed.traffic(region) == Traffic::Unknown);
    if observed.awaits_results() || (awaits_traffic && is_traffic_unknown()) {
        wake_at(&mut cx.decide_context(), direction, now.mono + POLL_INTERVAL);
    }
    let roles = cx.journal.ledger().roles.get(direction.service());
    directions.len() > 1
        || is_stopped
        || cx.decider.state(direction.index).wake.is_some()
        || roles.is_some_and(|roles| !roles.pending.is_empty() || roles.request.is_some())
        || placement(cx.settings, direction.service()).is_some_and(|placement| !placement.traffic_probes.is_empty())
}

/// Records what the probes show now and may not show later. The placement is built from that.
fn track_evidence(cx: &mut DecideContext<'_>, now: Now, directions: &[Direction<'_>]) {
    forget_removed(cx, now, directions);
    forget_lifted_fence(cx, now, directions);
    for &direction in directions {
        track_control(cx, now, direction);
        track_fuller_copy(cx, now, direction);
        report_replaced_database(cx, now, direction);
        track_standby(cx, now, direction);
    }
}

/// Starts or ends the run that the next move calls for.
fn make_move(cx: &mut RunContext<'_>, now: Now, direction: Direction<'_>, next: Move) {
    match next {
        Move::Fence | Move::Rejoin => restore_standby(cx, now, direction, next),
        Move::FenceOldSide => fence_old_side(cx, now, direction),
        Move::GiveUp => give_up_promoted_target(cx, now, direction),
        Move::Supersede => supersede(cx, now, direction),
        Move::LiftFence => lift_fence(cx, now, direction),
        Move::Accompany => accompany(cx, now, direction),
        Move::Adopt => enlist_by_identity(cx, now, direction),
        // The incident decides on a failover, and the others change only the journal.
        Move::FailOver | Move::AdoptEpochs | Move::Page(_) | Move::Stay | Move::Wait => {}
    }
}
