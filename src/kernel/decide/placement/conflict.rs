//! The states of a service that the daemon must not resolve by itself, so that it pages.

use serde::{Deserialize, Serialize};

use crate::decide::placement::action::Action;
use crate::decide::placement::ending::Ending;
use crate::decide::placement::service_state::{
    ACTIVE, Answer, Data, Database, FenceOwner, MoveProgress, MoveStage, OutageStage, Region, RegionId, Replication,
    Router, ServiceState, StrayPart, Succession, Traffic, Writes,
};

/// The most urgent comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Conflict {
    OtherDaemon,
    UnknownEpoch,
    ActiveLostData,
    /// Customers are down, their move does not advance, and the daemon has no better choice.
    MoveIsStuck,
    ActiveIsStandby,
    ActiveIsFenced,
    TwoWritable,
    WritableStandby,
    TrafficAtStandby,
    TrafficUnknown,
    ProcessStopped,
    /// A second primary is down, and no name shows whether it had the clients.
    #[serde(rename = "rival_is_lost")]
    OtherPrimaryIsLost,
}

/// Returns what an operator must resolve about a region that the daemon neither fences nor rejoins. The first arm that
/// applies counts.
pub(super) fn conflict(member: &ServiceState, id: RegionId, action: Action) -> Option<Conflict> {
    let region = member[id];
    match action {
        Action::Adopt(_) | Action::TakePart(_) | Action::EndRun(Ending::UnitMoves) => return None,
        // If this lasts, the run is not admitted or has failed.
        Action::LiftFence => return Some(Conflict::ActiveIsFenced),
        _ => {}
    }
    if let Some(current) = member.current_move() {
        // A run that waits for a person has asked already. Its router may be why it has stopped.
        let has_stalled = match current.progress {
            MoveProgress::Advancing => false,
            MoveProgress::Halted => member.router == Router::Fails,
            _ => true,
        };
        // Once the clients have been sent, the move finishes as long as its target is there. One that is only out of
        // sight may be serving them.
        let may_not_finish = current.stage < MoveStage::Routed || region.database == Database::Down;
        // Just after a restart, nothing is known yet about the ways out.
        let is_observed = region.database != Database::Unknown || region.seems_lost();
        let needs_operator = is_observed
            && current.to == id
            && action == Action::Wait
            && has_stalled
            && may_not_finish
            && member.is_down();
        return needs_operator.then_some(Conflict::MoveIsStuck);
    }
    match (member[ACTIVE].database, region.database) {
        _ if region.data == Data::AheadOfActive => Some(Conflict::ActiveLostData),
        _ if action == Action::RestoreTraffic && region.traffic == Traffic::Here => Some(Conflict::TrafficAtStandby),
        _ if has_traffic_strayed_since_page(member, region) => Some(Conflict::TrafficAtStandby),
        _ if is_last_database_fenced(member) => Some(Conflict::ActiveIsFenced),
        // The outage has its own pages, with the same choices.
        _ if member.outage.is_some() => None,
        (Database::Standby | Database::WritableStandby, _) => Some(Conflict::ActiveIsStandby),
        (Database::Fenced, _) => Some(Conflict::ActiveIsFenced),
        (_, Database::Writable) if may_be_only_primary(member, region) || has_traffic_gone_astray(member) => None,
        (_, Database::Writable) => Some(Conflict::TwoWritable),
        (_, Database::WritableStandby) => Some(Conflict::WritableStandby),
        _ if region.traffic == Traffic::Here => Some(Conflict::TrafficAtStandby),
        _ if may_be_lost_with_clients(region) => Some(Conflict::OtherPrimaryIsLost),
        _ if does_rejoin_wait_for_traffic(member, region) => Some(Conflict::TrafficUnknown),
        _ => None,
    }
}

/// True if the DNS record has moved to this region since the last page of an outage.
///
/// An operator has refused the failover, or was told that it waits, while the active region had the traffic and may have
/// served. Without a new page, the clients would stay at a standby or a lost region.
fn has_traffic_strayed_since_page(member: &ServiceState, region: Region) -> bool {
    let is_refused = member.outage.is_some_and(|outage| outage.answer == Answer::Refused);
    let is_held_back =
        member.outage.is_some_and(|outage| outage.stage == OutageStage::Confirmed) && member.can_other_take_over();
    (is_refused || (is_held_back && region.database == Database::Down))
        && region.traffic == Traffic::Here
        && has_traffic_gone_astray(member)
}

/// True if our own fence holds the only database that answers, and no run lifts it. The outage has paged before that
/// database came back, and no failover will follow.
fn is_last_database_fenced(member: &ServiceState) -> bool {
    member.is_fenced_by_daemon()
        && member.run.is_none()
        && member.others().all(|other| member[other].database == Database::Down)
}

/// True if somebody has promoted this region, and nothing is known of the active one. Unknown is no second primary.
fn may_be_only_primary(member: &ServiceState, region: Region) -> bool {
    member[ACTIVE].database == Database::Unknown && region.succession == Succession::Current
}

/// True if all clients are sent to regions that cannot serve. That is reported for those regions, and matters more than a
/// second primary.
fn has_traffic_gone_astray(member: &ServiceState) -> bool {
    member[ACTIVE].traffic == Traffic::Elsewhere && member.is_traffic_astray()
}

/// True if a second primary is down, and no record shows whether it had the clients. It has writes of its own, or nobody
/// has written to the active one either.
fn may_be_lost_with_clients(region: Region) -> bool {
    (region.database, region.traffic) == (Database::Down, Traffic::Unobserved)
        && (region.succession, region.data) == (Succession::Current, Data::Service)
        && (region.extra == Writes::BeyondRpo || region.is_lost_primary)
}

/// True if the region would be made a standby, if only it were known to have no clients. While a run lasts, that run waits
/// for the same probes, and the page's command would be refused.
fn does_rejoin_wait_for_traffic(member: &ServiceState, region: Region) -> bool {
    member.run.is_none()
        && region.awaits_rejoin
        && region.replication != Replication::FromActive
        && region.database.answers()
        && member[ACTIVE].database.can_serve()
}

/// Returns the part that explains the outage, if only an operator may set it right.
pub(super) fn unrepaired(member: &ServiceState) -> Option<(Conflict, RegionId)> {
    match member.repair().filter(|repair| !repair.is_automatic)?.part {
        StrayPart::Process => member.has_clients(ACTIVE).then_some((Conflict::ProcessStopped, ACTIVE)),
        StrayPart::DatabaseName => {
            Some((Conflict::TrafficAtStandby, member.others().find(|id| member[*id].traffic == Traffic::Here)?))
        }
    }
}

/// True for a conflict that pages even in a maintenance window: clients write to two primaries, or only this daemon
/// keeps them from writing.
pub(crate) fn breaks_silence(member: &ServiceState, (conflict, region): (Conflict, RegionId)) -> bool {
    match conflict {
        Conflict::TwoWritable if member[ACTIVE].database.takes_writes() => {
            member[region].is_in_use && !member.is_proven_test(region)
        }
        _ => {
            member[ACTIVE].database == Database::Fenced
                && member.fence != FenceOwner::Operator
                && member.has_clients(ACTIVE)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decide::placement::examples::{NORTH, WEST, confirmed_outage, healthy, moving};
    use crate::decide::placement::service_state::{Application, MoveKind, Outage, Run};

    fn with_west(west: Region) -> ServiceState {
        let mut service = healthy();
        service.regions[WEST.0] = west;
        service
    }

    fn in_west(service: &ServiceState) -> Option<Conflict> {
        conflict(service, WEST, Action::Wait)
    }

    #[test]
    fn a_standby_is_no_conflict_until_it_takes_writes_or_has_more() {
        let standby = healthy()[WEST];
        assert_eq!(in_west(&healthy()), None);
        let writable = Region { database: Database::WritableStandby, ..standby };
        assert_eq!(in_west(&with_west(writable)), Some(Conflict::WritableStandby));
        let fuller = Region { data: Data::AheadOfActive, ..standby };
        assert_eq!(in_west(&with_west(fuller)), Some(Conflict::ActiveLostData));
    }

    #[test]
    fn an_active_region_that_refuses_writes_pages_unless_an_outage_does() {
        for (database, expected) in
            [(Database::Standby, Conflict::ActiveIsStandby), (Database::Fenced, Conflict::ActiveIsFenced)]
        {
            let mut service = healthy();
            service.regions[ACTIVE.0].database = database;
            assert_eq!(in_west(&service), Some(expected));
            service.outage = Some(confirmed_outage());
            assert_eq!(in_west(&service), None);
        }
    }

    #[test]
    fn a_record_that_strays_after_a_refusal_pages_again() {
        let mut service = with_west(Region::new(Database::Standby, Traffic::Here));
        service.regions[ACTIVE.0].traffic = Traffic::Elsewhere;
        assert_eq!(in_west(&service), Some(Conflict::TrafficAtStandby));
        service.outage = Some(confirmed_outage());
        assert_eq!(in_west(&service), None);
        service.outage = Some(Outage { answer: Answer::Refused, ..confirmed_outage() });
        assert_eq!(in_west(&service), Some(Conflict::TrafficAtStandby));
    }

    #[test]
    fn a_fence_of_the_last_database_pages_in_an_outage() {
        let mut service = with_west(Region::new(Database::Down, Traffic::Elsewhere));
        service.regions[ACTIVE.0].database = Database::Fenced;
        service.outage = Some(confirmed_outage());
        assert_eq!(in_west(&service), None);
        service.regions[NORTH.0].database = Database::Down;
        assert_eq!(in_west(&service), Some(Conflict::ActiveIsFenced));
    }

    #[test]
    fn two_primaries_must_both_be_seen() {
        let mut service = with_west(Region::new(Database::Writable, Traffic::Elsewhere));
        assert_eq!(in_west(&service), Some(Conflict::TwoWritable));
        service.regions[ACTIVE.0].database = Database::Unknown;
        assert_eq!(in_west(&service), None);
    }

    #[test]
    fn clients_at_a_standby_matter_more_than_a_second_primary() {
        let mut service = with_west(Region::new(Database::Writable, Traffic::Elsewhere));
        service.regions[ACTIVE.0].traffic = Traffic::Elsewhere;
        service.regions[NORTH.0].traffic = Traffic::Here;
        assert_eq!(in_west(&service), None);
        assert_eq!(conflict(&service, NORTH, Action::Wait), Some(Conflict::TrafficAtStandby));
    }

    #[test]
    fn a_lost_second_primary_pages_if_it_may_have_had_the_clients() {
        let lost = |traffic| with_west(Region { extra: Writes::BeyondRpo, ..Region::new(Database::Down, traffic) });
        assert_eq!(in_west(&lost(Traffic::Unobserved)), Some(Conflict::OtherPrimaryIsLost));
        assert_eq!(in_west(&lost(Traffic::Elsewhere)), None);
    }

    #[test]
    fn a_rejoin_that_waits_for_the_record_pages_once_no_run_does() {
        let mut service = with_west(Region { awaits_rejoin: true, ..Region::new(Database::Fenced, Traffic::Unknown) });
        assert_eq!(in_west(&service), Some(Conflict::TrafficUnknown));
        service.run = Some(Run::AfterMove);
        assert_eq!(in_west(&service), None);
    }

    #[test]
    fn a_move_to_a_silent_provider_is_stuck_if_the_application_fails_and_no_client_was_sent() {
        let with = |application, stage| {
            let mut service = with_west(Region { application, ..Region::new(Database::Unknown, Traffic::Elsewhere) });
            service.regions[ACTIVE.0].database = Database::Fenced;
            service.run = Some(Run::Move(moving(MoveKind::Ordered, stage, MoveProgress::Overdue)));
            in_west(&service)
        };
        assert_eq!(with(Application::Down, MoveStage::Promoted), Some(Conflict::MoveIsStuck));
        assert_eq!(with(Application::Unknown, MoveStage::Promoted), None);
        assert_eq!(with(Application::Down, MoveStage::Routed), None);
    }

    #[test]
    fn a_move_is_stuck_when_it_stalls_while_customers_are_down() {
        let with = |database, progress| {
            let mut service = healthy();
            service.regions[ACTIVE.0].database = database;
            service.run = Some(Run::Move(moving(MoveKind::Planned, MoveStage::Fenced, progress)));
            in_west(&service)
        };
        assert_eq!(with(Database::Fenced, MoveProgress::Stuck), Some(Conflict::MoveIsStuck));
        assert_eq!(with(Database::Writable, MoveProgress::Stuck), None);
        assert_eq!(with(Database::Fenced, MoveProgress::Advancing), None);
        assert_eq!(with(Database::Fenced, MoveProgress::Halted), None);
    }
}
