//! Compares the parts of a member with the state that they should be in, which follows from the decision of its unit.

use crate::decide::placement::action::Action;
use crate::decide::placement::choices::{Choice, Obstacle};
use crate::decide::placement::conflict::{Conflict, conflict, unrepaired};
use crate::decide::placement::decision::{Relocation, ServiceDecision};
use crate::decide::placement::ending::Ending;
use crate::decide::placement::service_state::{
    ACTIVE, Answer, Application, Clients, Control, Data, Database, Fitness, Move, MoveKind, MoveProgress, MoveStage,
    OutageStage, RegionId, Replication, Router, Run, ServiceState, StrayPart, Succession, Traffic, Writes,
};

/// What one service needs now, from the daemon and from people.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RequiredWork {
    pub(crate) action: Action,
    /// The work on regions from which the service does not serve.
    pub(crate) standby_work: Vec<(RegionId, StandbyWork)>,
    /// What only an operator can resolve, and the region that shows it.
    pub(crate) conflict: Option<(Conflict, RegionId)>,
}

/// What a region needs to become a standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StandbyWork {
    /// Stop its writes.
    Fence,
    /// Save what only it has, and make it a standby.
    Rejoin,
}

pub(crate) fn required_work(member: &ServiceState, decision: &ServiceDecision) -> RequiredWork {
    let (action, conflict) = match member.control {
        Control::Ours => return with_own_journal(member, decision),
        Control::OtherDaemon if is_move_needless(member) => {
            (Action::EndRun(Ending::BetterChoice(ACTIVE)), Some(Conflict::OtherDaemon))
        }
        Control::OtherDaemon => (Action::Wait, Some(Conflict::OtherDaemon)),
        Control::UnknownEpoch => match agreed_region(member) {
            Some(ACTIVE) => (Action::AdoptEpochs, None),
            Some(region) => (Action::Adopt(region), None),
            None => (Action::Wait, Some(Conflict::UnknownEpoch)),
        },
    };
    let action = if action == Action::Wait && has_refusal_lapsed(member) { Action::AskAgain } else { action };
    RequiredWork { action, standby_work: Vec::new(), conflict: conflict.map(|conflict| (conflict, ACTIVE)) }
}

/// True if the service serves, and its failover has stopped before the fence.
fn is_move_needless(member: &ServiceState) -> bool {
    member.serves(ACTIVE)
        && member.current_move().is_some_and(|current| {
            current.kind != MoveKind::Planned
                && current.progress != MoveProgress::Advancing
                && current.stage == MoveStage::Preparing
                && !current.is_ending
        })
}

fn has_refusal_lapsed(member: &ServiceState) -> bool {
    member.outage.is_some_and(|outage| outage.answer == Answer::Refused && outage.has_worsened)
}

fn with_own_journal(member: &ServiceState, decision: &ServiceDecision) -> RequiredWork {
    let action = match (member.current_move(), decision.relocation) {
        (_, Relocation::GiveUp(ending)) => Action::EndRun(ending),
        (Some(current), Relocation::Join(_)) if keeps_unit_from_leaving(member, current) => {
            Action::EndRun(Ending::UnitMoves)
        }
        (Some(current), _) => support_move(member, current),
        (None, Relocation::Move(_) | Relocation::Join(_))
            if matches!(member.run, Some(Run::Rejoin { .. } | Run::Reinstate { .. })) =>
        {
            Action::EndRun(Ending::UnitMoves)
        }
        (None, Relocation::Move(region) | Relocation::Join(region)) => Action::TakePart(region),
        (None, Relocation::Adopt(region)) => Action::Adopt(region),
        (None, Relocation::Remain) => {
            let remedy = remedy(member, decision);
            run_in_the_way(member, decision, remedy).map_or(remedy, Action::EndRun)
        }
    };
    let mut standby_work: Vec<_> =
        member.others().filter_map(|id| Some((id, standby_work(member, decision.relocation, id, action)?))).collect();
    // Regions rejoin one at a time. One in which the service has just failed would be no way out of the next outage.
    standby_work.sort_by_key(|(id, work)| *work == StandbyWork::Rejoin && member[*id].was_tried);
    // No fence starts in a maintenance window.
    let is_left_writable = |id: RegionId| member.is_in_window && member[id].database.takes_writes();
    let conflicts =
        member.others().filter(|id| is_left_writable(*id) || standby_work.iter().all(|(other, _)| other != id));
    let conflict = conflicts.filter_map(|id| Some((conflict(member, id, action)?, id))).chain(unrepaired(member)).min();
    let is_settled = |id| member[id].database != Database::Unknown || standby_work.contains(&(id, StandbyWork::Rejoin));
    let is_in_order = conflict.is_none()
        && member[ACTIVE].database.answers()
        && member.others().all(|id| is_settled(id) && !member[id].database.takes_writes());
    RequiredWork {
        action: if action == Action::Stay && !is_in_order { Action::Wait } else { action },
        standby_work,
        conflict,
    }
}

/// True if the rest of the unit has moved, and this service's application does not come up there. While its run lasts,
/// the unit cannot go on to another region that answers, and no hold is lifted that a restart has left on the target.
fn keeps_unit_from_leaving(member: &ServiceState, current: Move) -> bool {
    let target = member[current.to];
    let has_other_region = member.all().any(|id| id != current.to && member[id].database.answers());
    let refuses_writes = target.database == Database::Fenced || target.is_partly_promoted;
    // The run first fences an old side that has returned, or the unit would write to two primaries.
    member[ACTIVE].database != Database::Writable
        && (has_other_region || refuses_writes)
        && matches!(current.progress, MoveProgress::Stuck | MoveProgress::Overdue | MoveProgress::TargetLost)
        && target.fitness == Fitness::ApplicationFails
}

/// Returns what a service needs that no run is moving. The cheapest remedy comes first: a fence of our own is lifted, and
/// a stray part set right, before any failover. Neither happens while another primary has clients, since both would then
/// take writes.
fn remedy(member: &ServiceState, decision: &ServiceDecision) -> Action {
    let (stay, choices) = (decision.choice(ACTIVE), &decision.choices);
    let is_primary = |id: &RegionId| match member[*id].database {
        Database::Fenced => member[*id].succession == Succession::Current,
        database => database.takes_writes(),
    };
    let has_other_primary = member.others().filter(is_primary).any(|id| member.has_clients(id));
    if member.is_fenced_by_daemon() && stay.is_affordable() && !has_other_primary {
        Action::LiftFence
    } else if let Some(repair) = repair(member).filter(|_| stay.is_affordable() && !has_other_primary) {
        repair
    } else if is_better_than_nothing(member, stay, choices) {
        Action::RestoreTraffic
    } else if let Some(region) = member.outage.and(decision.target) {
        if has_refusal_lapsed(member) { Action::AskAgain } else { Action::FailOver(region) }
    } else if member.is_traffic_astray() && stay.obstacle.is_none() && stay.loss == Writes::None {
        Action::RestoreTraffic
    } else {
        Action::Stay
    }
}

/// Returns what sets the part right that explains the outage.
fn repair(member: &ServiceState) -> Option<Action> {
    let outage = member.outage.filter(|outage| outage.answer != Answer::Approved)?;
    match member.repair().filter(|repair| repair.is_automatic)?.part {
        StrayPart::DatabaseName => member.is_traffic_astray().then_some(Action::RestoreTraffic),
        // Until the outage is confirmed, the process may be stopped for a deploy, which a start would disturb.
        StrayPart::Process => {
            (outage.stage == OutageStage::Confirmed && member.has_clients(ACTIVE)).then_some(Action::StartProcesses)
        }
    }
}

/// True while the decision is to end the outage without a failover. That is tried for as long as the RTO allows, unless
/// a person has approved the failover.
pub(crate) fn has_cheaper_remedy(member: &ServiceState, decision: &ServiceDecision) -> bool {
    member.outage.is_some_and(|outage| !outage.is_late && outage.answer != Answer::Approved)
        && match required_work(member, decision).action {
            Action::Adopt(_) | Action::LiftFence => true,
            action => Some(action) == repair(member),
        }
}

/// True if only the active region's health check fails, no failover is possible, and the clients are sent to regions
/// that are down.
fn is_better_than_nothing(member: &ServiceState, stay: Choice, choices: &[Choice]) -> bool {
    let destinations = || member.others().filter(|id| member[*id].traffic == Traffic::Here);
    // A return that has begun is not given up for a choice that loses writes. Nor does a name wait at a former primary
    // until somebody accepts such a loss: when that server comes back it has clients, and nothing may fence it.
    let is_rejoining = matches!(member.run, Some(Run::Rejoin { is_stopped: false, .. }));
    let is_urgent = matches!(member.run, Some(Run::Reinstate { .. }))
        || (!is_rejoining && destinations().any(|id| member[id].succession == Succession::Replaced));
    // Its rejoin makes a region unfit for now, and is about to offer a move that loses nothing.
    let is_about_to_help = |id: RegionId| member[id].is_half_rejoined && member[id].application == Application::Up;
    let is_better = |choice: &Choice| if is_urgent { choice.is_affordable() } else { choice.obstacle.is_none() };
    (stay.obstacle, stay.loss) == (Some(Obstacle::Application), Writes::None)
        && member.is_traffic_astray()
        && destinations().all(|id| !member[id].database.answers())
        && !choices.iter().any(is_better)
        && !(is_rejoining && member.others().any(is_about_to_help))
}

/// Returns the reason to end a run that would delay the remedy.
fn run_in_the_way(member: &ServiceState, decision: &ServiceDecision, remedy: Action) -> Option<Ending> {
    let run = member.run?;
    let can_wait = matches!(run, Run::AfterMove | Run::Rejoin { .. });
    let is_confirmed = member.outage.is_some_and(|outage| outage.stage == OutageStage::Confirmed);
    match remedy {
        Action::LiftFence if can_wait => Some(Ending::ActiveIsFenced),
        Action::RestoreTraffic if can_wait => Some(Ending::TrafficIsAstray),
        Action::LiftFence | Action::FailOver(_) if is_confirmed && !may_end_outage(member, decision, run) => {
            Some(Ending::ActiveIsDown)
        }
        // A start runs beside any other run, and waits only for a return to this region.
        Action::StartProcesses if matches!(run, Run::Reinstate { is_overdue: true, .. }) => Some(Ending::ActiveIsDown),
        _ => None,
    }
}

/// True if the run is itself a way out of the outage, and has not used up its time. Any other gives way at once.
fn may_end_outage(member: &ServiceState, decision: &ServiceDecision, run: Run) -> bool {
    match run {
        Run::AfterMove | Run::Maintenance => false,
        // A copy may take many times its estimate and still meet the RTO, so that is its deadline.
        Run::Rejoin { outlasts_rto, is_stopped } => {
            let is_late = member.outage.is_some_and(|outage| outage.is_late);
            is_rejoin_way_out(member, decision) && !is_stopped && (outlasts_rto || !is_late)
        }
        Run::Reinstate { is_overdue, .. } => {
            // With every region lost it delays nothing, and may be calling a name back from a replaced primary.
            let has_target = member.others().any(|id| member[id].database.answers());
            let is_lost = member[ACTIVE].database == Database::Down && has_target;
            let has_standby = member.others().any(|id| member[id].database == Database::Standby);
            // Without a database to promote, the run only waits for an application that has failed.
            let has_done_all = member[ACTIVE].database.can_serve();
            let is_too_slow = is_overdue && (has_standby || has_done_all);
            !is_lost && !is_too_slow
        }
        Run::Move(_) | Run::Other => true,
    }
}

/// True if a new standby is the way out of an outage: only the application has failed, and no region can take over yet.
/// One in which another member could not serve is no way out.
pub(crate) fn is_rejoin_way_out(member: &ServiceState, decision: &ServiceDecision) -> bool {
    let is_open = |id: RegionId| member[id].can_take_over() && decision.choice(id).taken_down.is_none();
    is_rejoin_worth_waiting_for(member) && !member.others().any(is_open)
}

/// True if the databases work in an outage, so that a move after a rejoin loses nothing, and nobody has chosen to go at once.
pub(crate) fn is_rejoin_worth_waiting_for(member: &ServiceState) -> bool {
    member[ACTIVE].database == Database::Writable
        && member.outage.is_some_and(|outage| outage.spares_databases && outage.answer != Answer::Approved)
}

/// Returns what a move that goes on needs beside its run.
fn support_move(member: &ServiceState, current: Move) -> Action {
    let have_clients_left = match member[ACTIVE].traffic {
        Traffic::Elsewhere => true,
        Traffic::Unknown => {
            let target = member[current.to];
            let has_taken_over = member[ACTIVE].database == Database::Fenced && target.extra > Writes::WithinRpo;
            current.kind == MoveKind::Ordered && (target.traffic == Traffic::Here || has_taken_over)
        }
        Traffic::Here | Traffic::Unobserved => false,
    };
    if current.awaits_router_check && (current.is_source_lost || have_clients_left) {
        Action::SkipRouterCheck
    } else if !current.is_ending && may_fence_old_side(member, current) {
        Action::FenceOldSide
    } else {
        Action::Wait
    }
}

/// True if the old side takes writes that the promoted target will never have, and may be stopped.
fn may_fence_old_side(member: &ServiceState, current: Move) -> bool {
    let (old, target) = (member[ACTIVE], member[current.to]);
    let has_two_primaries = old.database == Database::Writable && target.database == Database::Writable;
    // Half a fence may shut the probe out, and leave the clients' connections open.
    let is_half_fenced = current.has_unfinished_fence && matches!(old.database, Database::Writable | Database::Fenced);
    if !has_two_primaries && !is_half_fenced {
        return false;
    }
    // A fence writes its epoch to the old primaries. A standby that still follows one would copy that, and then refuse
    // the promotion of this older run.
    if target.is_partly_promoted {
        return false;
    }
    let will_finish = current.progress == MoveProgress::Advancing && target.lacks <= Writes::WithinRpo;
    let has_failed = member.outage.is_some_and(|outage| outage.stage != OutageStage::Passing);
    let is_asked_for = matches!(current.kind, MoveKind::Planned | MoveKind::Ordered) && member.outage.is_none();
    match (current.stage, member.clients(current.to)) {
        (MoveStage::Preparing | MoveStage::Fenced, _) => false,
        (MoveStage::Routed, _) | (_, Clients::AtOther) => true,
        (_, Clients::Unobserved) => will_finish,
        // It may have the clients, so the fence proves the router first.
        _ => will_finish && (has_failed || is_asked_for) && member.router == Router::Works,
    }
}

/// Returns the work that makes another region a standby.
///
/// A region is left alone if the service is moving there, or if it has writes that may matter to somebody. A rejoin
/// overwrites it, so that also needs a source that works, and evidence that no client uses the region.
fn standby_work(member: &ServiceState, relocation: Relocation, id: RegionId, action: Action) -> Option<StandbyWork> {
    let (active, region) = (member[ACTIVE], member[id]);
    let destination = member.current_move().map(|current| current.to).or(relocation.destination());
    if destination == Some(id)
        || matches!(region.data, Data::AheadOfActive | Data::Tested)
        || region.extra > Writes::WithinRpo
    {
        return None;
    }
    if may_fence(member, id) {
        return (!may_pass_epoch_to_target(member)).then_some(StandbyWork::Fence);
    }
    let is_calm = match member.outage {
        None => !region.database.takes_writes(),
        // If only the application fails, a new standby may be the way out. One that has not been probed since the last run
        // keeps its turn, and is rejoined once it answers.
        Some(_) => {
            active.database == Database::Writable
                && matches!(region.database, Database::Standby | Database::Fenced | Database::Unknown)
        }
    };
    // In an outage, clients that were left at our fence are served by neither side.
    let has_no_clients = matches!(member.clients(id), Clients::AtActive | Clients::Unobserved)
        || (matches!(action, Action::FailOver(_))
            && (region.database, region.succession) == (Database::Fenced, Succession::Replaced));
    let has_source = active.database.can_serve() && destination.is_none() && !matches!(action, Action::Adopt(_));
    (region.awaits_rejoin && has_source && has_no_clients && is_calm).then_some(StandbyWork::Rejoin)
}

/// True while a move is about to promote a standby that may follow a third region. A fence writes its epoch to that region, the
/// standby would copy it, and then refuse the promotion of the older run. So the fence comes just after the promotion
/// (right.toml: "a fence waits for the promotion").
fn may_pass_epoch_to_target(member: &ServiceState) -> bool {
    member.current_move().is_some_and(|current| {
        let target = member[current.to];
        (current.progress, current.is_ending) == (MoveProgress::Advancing, false)
            && target.replication != Replication::FromActive
            && (target.is_partly_promoted || matches!(target.database, Database::Standby | Database::Unknown))
    })
}

/// True if both the traffic and the journal say that a region must not take writes.
///
/// Neither is enough alone (S19). People may have moved the service back without telling the daemon, and then the journal
/// calls the serving side replaced. A record may be wrong for a minute, and then the traffic does.
#[rustfmt::skip]
fn may_fence(member: &ServiceState, id: RegionId) -> bool {
    use Clients::{AtActive, Unobserved};
    use Database::{Down, Fenced, Unknown, Writable, WritableStandby};
    use Succession::{Outdated, Replaced};

    let region = member[id];
    let follows = region.replication == Replication::FromActive;
    let are_returning = matches!(member.run, Some(Run::Reinstate { has_routed: true, .. }));
    // The active database        this database    its standing  the clients
    match (member[ACTIVE].database, region.database, region.succession, member.clients(id)) {
        (Writable,                Writable,        Replaced,     AtActive | Unobserved) => true,
        (Writable,                Writable,        Replaced,     _) => are_returning,
        (Down | Unknown | Fenced, Writable,        Replaced,     AtActive) => true,
        (Writable,                Writable,        Outdated,     AtActive) => true,
        (Writable,                WritableStandby, standing,     AtActive) => follows || standing == Replaced,
        _ => false,
    }
}

/// Returns the region on which the servers agree, for a journal that is older than they are: every database answers,
/// exactly one region takes writes, and the traffic does not disagree.
///
/// A region from which the active one replicates is taken in any case. A record that leads to a standby is then set
/// right like any other, and the service stays with the rest of its unit.
fn agreed_region(member: &ServiceState) -> Option<RegionId> {
    let mut primaries = member.others().filter(|id| member[*id].database.takes_writes());
    if let (Some(id), None, None) = (primaries.next(), primaries.next(), member.current_move())
        && member[id].replication == Replication::ToActive
        && !member[id].is_partly_promoted
        && member.all().all(|other| member[other].database.answers())
    {
        return Some(id);
    }
    let is_idle = |id: &RegionId| {
        let region = member[*id];
        region.database.answers() && !region.database.takes_writes() && region.traffic != Traffic::Here
    };
    let busy: Vec<RegionId> = member.all().filter(|id| !is_idle(id)).collect();
    let (&[id], None) = (&busy[..], member.current_move()) else { return None };
    let serves = match member[id].database {
        Database::Absent => member[id].traffic == Traffic::Here,
        // The lost journal may have had a move that never sent the clients. Without the router, only writes show them.
        Database::Writable if id != ACTIVE && member[id].traffic == Traffic::Unknown => member[id].is_in_use,
        database => database == Database::Writable && member[id].traffic != Traffic::Elsewhere,
    };
    let has_lost_data = id == ACTIVE && member.others().any(|other| member[other].data == Data::AheadOfActive);
    (serves && !has_lost_data).then_some(id)
}
