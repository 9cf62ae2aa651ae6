//! The parts of one service in each of its regions. Times and amounts enter only as classes.

use std::ops::Index;

use serde::{Deserialize, Serialize};

/// What the servers, the traffic and the journal say about one service of a unit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ServiceState {
    pub(crate) control: Control,
    /// The region that the journal calls active comes first.
    pub(crate) regions: Vec<Region>,
    /// Who may lift the fence of the active database. It matters only while there is one.
    pub(crate) fence: FenceOwner,
    pub(crate) router: Router,
    /// The open incident of the active region.
    pub(crate) outage: Option<Outage>,
    pub(crate) run: Option<Run>,
    /// True during a maintenance window.
    pub(crate) is_in_window: bool,
    /// True if the active database is down only for this daemon, and a quorum of vantages reaches it. The daemon cannot act
    /// there, but customers can write.
    pub(crate) is_active_out_of_sight: bool,
    /// The unit's ID for each of `regions`.
    pub(crate) unit_regions: Vec<UnitRegionId>,
    /// The databases that it uses, by which two members tell what they share. Empty for a service that shares nothing.
    pub(crate) databases: Vec<DatabaseId>,
}

/// A region, as all members of a unit number it. Each member has a [`RegionId`] of its own for it, because members
/// need not list the same regions, or in the same order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct UnitRegionId(pub(crate) usize);

/// A database server, as all members of a unit number it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DatabaseId(pub(crate) usize);

/// The position of a region in [`ServiceState::regions`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct RegionId(pub(crate) usize);

pub(crate) const ACTIVE: RegionId = RegionId(0);

/// Whether this daemon's journal is the only account of the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Control {
    Ours,
    /// A target holds an epoch that the journal did not grant, so the journal is old.
    UnknownEpoch,
    /// A database carries the mark of a daemon with another journal.
    OtherDaemon,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Region {
    pub(crate) database: Database,
    /// True if only some of its databases are primaries.
    pub(crate) is_partly_promoted: bool,
    pub(crate) data: Data,
    pub(crate) replication: Replication,
    pub(crate) application: Application,
    pub(crate) machines: Machines,
    pub(crate) fitness: Fitness,
    pub(crate) traffic: Traffic,
    /// True if its log shows that clients are writing there.
    pub(crate) is_in_use: bool,
    /// True if it was lost as a second primary, and the active region has taken no writes since. Where no name shows the
    /// clients, they may have been here.
    pub(crate) is_lost_primary: bool,
    /// The clients' writes that the active region has and this one lacks.
    pub(crate) lacks: Writes,
    /// The clients' writes that this region has and the active one lacks. Those that were given up do not count.
    pub(crate) extra: Writes,
    pub(crate) succession: Succession,
    /// True if the journal says that it has yet to become a standby.
    pub(crate) awaits_rejoin: bool,
    /// True while a reprotect overwrites a database of the unit there, and the active region is there to let that finish.
    pub(crate) is_half_rejoined: bool,
    /// True if a move there was given up during this outage. The same holds for an application that is not seen to
    /// work, if the last move left it.
    pub(crate) was_tried: bool,
    /// True if its health check fails, and has failed before that of another standby.
    pub(crate) has_failed_first: bool,
    /// True for a standby in which some clients would fail, if there is another one in which they would not.
    pub(crate) is_unlike: bool,
    /// Its place when the regions are sorted by their exact loss, and then by the duration of their plans.
    pub(crate) rank: usize,
}

/// An amount of clients' writes, in the order of its cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Writes {
    None,
    /// No more than the RPO, or than a person has accepted for the run.
    WithinRpo,
    BeyondRpo,
    Unknown,
}

/// The state of a region's databases. If they differ, the first variant that applies to any of them counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Database {
    /// A primary that accepts writes.
    Writable,
    /// A standby that accepts writes too.
    WritableStandby,
    Down,
    /// There is no observation that is recent enough.
    Unknown,
    /// A primary that refuses writes.
    Fenced,
    Standby,
    /// It responds without reporting a role.
    Unspecified,
    /// The service has no database.
    Absent,
}

/// Whose data a region holds, the most valuable first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Data {
    /// The service's, with writes that the active database once had and has lost, as after a restore from an older
    /// disk. This may be their last copy, so only a person overwrites it.
    AheadOfActive,
    Service,
    /// The service's, with writes that are probably a test's. It is the last choice.
    Tested,
    Empty,
    /// Its identity is not that of the service.
    Foreign,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replication {
    FromActive,
    /// The active region replicates from it.
    ToActive,
    None,
}

/// What the health check of a region other than the active one says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Application {
    Up,
    Down,
    /// It has no answer, or there is none.
    Unknown,
}

/// Whether the probes of a region's processes get an answer.
///
/// The health check of a cold standby fails in any case. Without a database, only this tells a region that is lost from
/// one that waits to be started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Machines {
    Answer,
    Silent,
    /// The service has no process, or has a database that says more.
    Unobserved,
}

/// Whether a region meets the requirements for a move there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fitness {
    Ready,
    /// All but the health of its application.
    ApplicationFails,
    /// One of its databases is down, and another works.
    PartMissing,
    Unfit,
    /// A condition of `unless` applies.
    Vetoed,
}

/// Whether clients are sent to a region. If its names differ, the first variant that applies to any of them counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Traffic {
    Here,
    /// Its probe has no current answer.
    Unknown,
    /// No probe can show it, as when clients find the primary themselves.
    Unobserved,
    Elsewhere,
}

/// Whether the active region has taken the place of this one. Only then may this one be fenced and overwritten.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Succession {
    /// It has not: this is the active region, a standby, or one that somebody has promoted.
    Current,
    /// The journal says that it was left behind. Only the traffic can confirm that.
    Outdated,
    /// A finished move or an operator has put the active region in its place, and the servers' epochs agree.
    Replaced,
}

/// Who may lift the fence of the active region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FenceOwner {
    /// It is this daemon's own fence or hold.
    Daemon,
    /// It is this daemon's too, but every attempt to lift it has failed, or no plan would lift it. A person must act.
    DaemonCannotLift,
    Operator,
}

/// The state of whatever moves the traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Router {
    /// Nothing speaks against it. A run still proves it before it fences the clients' side.
    Works,
    /// It is silent, or has refused a change.
    Fails,
    /// Its record leads to none of the regions, such as to a CDN in front of them. Only a person overwrites that.
    LeadsElsewhere,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Outage {
    pub(crate) stage: OutageStage,
    /// True if every database has been seen working since the outage began.
    pub(crate) spares_databases: bool,
    /// True once the last moment for a failover within the RTO has passed.
    pub(crate) is_late: bool,
    pub(crate) answer: Answer,
    /// True if a part has failed since people were told about the outage.
    pub(crate) has_worsened: bool,
    pub(crate) repair: Option<Repair>,
}

/// A part that is not in the state that it should be in, and so explains that the application fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Repair {
    pub(crate) part: StrayPart,
    /// True if the daemon may set it right without a person.
    pub(crate) is_automatic: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StrayPart {
    /// It leads to another region.
    DatabaseName,
    /// It is stopped, and has not been started in this outage.
    Process,
}

/// What people have said about the failover of an outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Answer {
    None,
    Approved,
    /// It was denied, or its run was aborted.
    Refused,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OutageStage {
    /// The newest results are good or missing.
    Passing,
    Confirming,
    Confirmed,
}

/// The service's active run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Run {
    Move(Move),
    /// The steps that follow a recovery.
    AfterMove,
    /// It makes the active region the primary again.
    Reinstate {
        is_overdue: bool,
        /// True once the router has accepted that the clients return.
        has_routed: bool,
    },
    /// It makes another region a standby.
    Rejoin {
        /// True if it goes on when the RTO has no time left for it: an operator has asked for it, or its standby only has
        /// to follow the new primary, so that nothing is overwritten that a person could choose instead.
        outlasts_rto: bool,
        is_stopped: bool,
    },
    /// It began to work in the active region before the outage, and has not itself stopped the service.
    Maintenance,
    /// Any other, including one that is ending.
    Other,
}

/// A run that moves the service, until its target is the active region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Move {
    pub(crate) to: RegionId,
    pub(crate) kind: MoveKind,
    pub(crate) stage: MoveStage,
    pub(crate) progress: MoveProgress,
    /// True once it is being aborted.
    pub(crate) is_ending: bool,
    /// True if the databases that it leaves are lost, which its own fence does not explain.
    pub(crate) is_source_lost: bool,
    /// True if a person has accepted a loss beyond the RPO while those databases were lost, and they are back.
    pub(crate) is_acceptance_outdated: bool,
    /// True while it waits for the proof that the router works.
    pub(crate) awaits_router_check: bool,
    /// True if it has begun a fence and stopped waiting for it, and nothing has taken that fence up since.
    pub(crate) has_unfinished_fence: bool,
    /// True if its target has lost the effect of a step that has ended, as by a reboot.
    pub(crate) has_target_restarted: bool,
    /// True if it has stopped workloads that were running in the active region, or a reboot has.
    pub(crate) has_stopped_workloads: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum MoveKind {
    Failover,
    /// A switchover in the place of a failover, because only the application has failed.
    Lossless,
    /// A switchover that a person or a schedule has asked for.
    Planned,
    /// `failoverd failover`.
    Ordered,
}

/// The furthest change that a move may have made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum MoveStage {
    Preparing,
    Fenced,
    Promoted,
    /// The router has accepted the change.
    Routed,
}

/// How a move is getting on. Only what has lasted counts as trouble.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum MoveProgress {
    Advancing,
    /// It waits for a person, or has only just stopped.
    Halted,
    /// A step has stopped, or cannot get through to the router.
    Stuck,
    /// A step has stopped or overrun, and has used the time that the RTO leaves.
    Overdue,
    /// Its best-effort fence has failed, and the old database takes writes.
    FenceFailed,
    /// The old side has acknowledged more since the promotion than may be lost.
    Overtaken,
    TargetLost,
    /// It is a switchover, and the database whose last writes it waits for has died.
    SourceLost,
}

impl Database {
    /// True if the region can be the source of a standby.
    pub(crate) fn can_serve(self) -> bool {
        matches!(self, Self::Writable | Self::Unspecified | Self::Absent)
    }

    pub(crate) fn takes_writes(self) -> bool {
        matches!(self, Self::Writable | Self::WritableStandby)
    }

    pub(crate) fn answers(self) -> bool {
        !matches!(self, Self::Down | Self::Unknown)
    }
}

impl Region {
    /// True if clients who are sent there cannot be served. A pilot light that has never failed may be about to grow.
    pub(crate) fn fails_clients(self) -> bool {
        match self.database {
            Database::Fenced | Database::Standby => true,
            Database::Down | Database::Unknown => self.seems_lost(),
            Database::Absent => {
                self.application == Application::Down && (self.fitness != Fitness::Ready || self.awaits_rejoin)
            }
            Database::Writable | Database::WritableStandby | Database::Unspecified => false,
        }
    }

    /// True if its databases are down. A provider's API is lost with its region, so its silence counts too while the
    /// application fails. That is enough to ask a person, but not to decide anything.
    pub(crate) fn seems_lost(self) -> bool {
        self.database == Database::Down || (self.database, self.application) == (Database::Unknown, Application::Down)
    }

    /// True if it is ready for a failover within the RPO.
    pub(crate) fn can_take_over(self) -> bool {
        self.fitness == Fitness::Ready && self.lacks <= Writes::WithinRpo && !self.is_half_rejoined
    }

    /// True if nothing shows that the region is there.
    pub(crate) fn is_silent(self) -> bool {
        self.machines == Machines::Silent && self.application != Application::Up
    }

    /// Returns a fit region that has all the data and no other role.
    pub(crate) fn new(database: Database, traffic: Traffic) -> Self {
        Self {
            database,
            is_partly_promoted: false,
            data: Data::Service,
            replication: Replication::None,
            application: Application::Unknown,
            machines: Machines::Unobserved,
            fitness: Fitness::Ready,
            traffic,
            is_in_use: false,
            is_lost_primary: false,
            lacks: Writes::None,
            extra: Writes::None,
            succession: Succession::Current,
            awaits_rejoin: false,
            is_half_rejoined: false,
            was_tried: false,
            has_failed_first: false,
            is_unlike: false,
            rank: 0,
        }
    }
}

/// Where clients go, as far as it concerns the active region and one other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Clients {
    AtActive,
    AtOther,
    /// Some go to the other region, and some may go to the active one.
    AtBoth,
    Unknown,
    Unobserved,
}

impl Index<RegionId> for ServiceState {
    type Output = Region;

    fn index(&self, id: RegionId) -> &Region {
        &self.regions[id.0]
    }
}

impl ServiceState {
    pub(crate) fn all(&self) -> impl Iterator<Item = RegionId> + use<> {
        (0..self.regions.len()).map(RegionId)
    }

    /// Returns the regions other than the active one.
    pub(crate) fn others(&self) -> impl Iterator<Item = RegionId> + use<> {
        self.all().skip(1)
    }

    pub(crate) fn region_at(&self, unit_region: UnitRegionId) -> Option<RegionId> {
        self.unit_regions.iter().position(|own| *own == unit_region).map(RegionId)
    }

    /// Returns the regions other than the active one whose databases take the clients' writes.
    pub(crate) fn other_serving_primaries(&self) -> impl Iterator<Item = RegionId> {
        self.others().filter(|id| self[*id].database == Database::Writable && self.serves(*id))
    }

    pub(crate) fn current_move(&self) -> Option<Move> {
        match self.run {
            Some(Run::Move(current)) => Some(current),
            _ => None,
        }
    }

    /// True for a copy under test if its names confirm that no client is sent there. Otherwise only a person gives up
    /// its writes.
    pub(crate) fn is_proven_test(&self, id: RegionId) -> bool {
        self[id].data == Data::Tested
            && match self[id].traffic {
                Traffic::Unobserved => false,
                Traffic::Unknown => self.router != Router::Fails,
                Traffic::Here | Traffic::Elsewhere => true,
            }
    }

    /// Panics if the fields contradict each other. The decision relies on each of these, and checks none.
    pub(crate) fn assert_consistent(&self) {
        let active = self[ACTIVE];
        assert!(self.regions.len() >= 2 && self.unit_regions.len() == self.regions.len(), "{self:?}");
        assert!(self.all().all(|id| self.region_at(self.unit_regions[id.0]) == Some(id)), "{self:?}");
        // The other regions are measured against the active one.
        assert_eq!((active.lacks, active.extra, active.succession), (Writes::None, Writes::None, Succession::Current));
        assert!(self.current_move().is_none_or(|current| self.others().any(|id| id == current.to)), "{self:?}");
        for region in &self.regions {
            let needs_primary = region.is_partly_promoted || region.is_in_use;
            assert!(!needs_primary || region.database == Database::Writable, "{region:?}");
        }
    }

    /// Returns the clients' writes that `holder` has and `other` lacks.
    pub(crate) fn writes_only_in(&self, holder: RegionId, other: RegionId) -> Writes {
        match holder {
            _ if holder == other || self.is_proven_test(holder) => Writes::None,
            ACTIVE => self[other].lacks,
            // What the active region never had, it cannot have passed on.
            _ => self[holder].extra,
        }
    }

    pub(crate) fn clients(&self, other: RegionId) -> Clients {
        use Traffic::{Elsewhere, Here, Unknown, Unobserved};
        match (self[ACTIVE].traffic, self[other].traffic) {
            (Here, Elsewhere | Unobserved) | (Unobserved, Elsewhere) => Clients::AtActive,
            (Elsewhere | Unobserved, Here) => Clients::AtOther,
            (Here | Unknown, Here) => Clients::AtBoth,
            (Unobserved, Unobserved) => Clients::Unobserved,
            (_, Unknown) | (Elsewhere | Unknown, Elsewhere | Unobserved) => Clients::Unknown,
        }
    }

    /// True if clients go to the region. Without an answer from the router, its writes show that, and otherwise they
    /// count as being where they were.
    pub(crate) fn has_clients(&self, id: RegionId) -> bool {
        match self[id].traffic {
            Traffic::Here => true,
            Traffic::Elsewhere => false,
            _ if self[id].data == Data::Tested => false,
            _ if self[id].is_in_use => true,
            _ if id == ACTIVE => !self.others().any(|other| self.has_clients(other)),
            // Clients that find the primary themselves go to the only one there is.
            Traffic::Unobserved => self.is_newly_promoted(id) && !self[ACTIVE].database.takes_writes(),
            Traffic::Unknown => false,
        }
    }

    /// True if the region has the clients, and acknowledges their writes.
    pub(crate) fn serves(&self, id: RegionId) -> bool {
        let is_healthy = match id {
            ACTIVE => self.outage.is_none(),
            // A cold standby is ready for a move, and serves nobody until that has started it.
            _ => self[id].fitness == Fitness::Ready && !self[id].fails_clients(),
        };
        self[id].database.can_serve() && is_healthy && self.has_clients(id)
    }

    /// True if customers are known not to be served. That is judged where they are sent, also during a move.
    pub(crate) fn is_down(&self) -> bool {
        let fails_clients = |id: RegionId| match id {
            ACTIVE => {
                self.outage.is_some()
                    || self.current_move().is_some_and(|current| current.has_stopped_workloads)
                    || matches!(self[id].database, Database::Fenced | Database::Standby)
                    || (self[id].database == Database::Down && !self.is_active_out_of_sight)
            }
            _ => self[id].fails_clients() || self[id].application == Application::Down,
        };
        self.all().any(|id| self.has_clients(id) && fails_clients(id))
            || (self.outage.is_some() && !self.all().any(|id| self.serves(id)))
    }

    /// Returns the region in which customers are down.
    pub(crate) fn region_of_outage(&self) -> RegionId {
        self.all().find(|id| self.has_clients(*id) && !self.serves(*id)).unwrap_or(ACTIVE)
    }

    /// Returns what would end the outage without a move, as far as the databases are in order.
    pub(crate) fn repair(&self) -> Option<Repair> {
        self.outage?.repair.filter(|_| self[ACTIVE].database.can_serve() && self.current_move().is_none())
    }

    /// True if the active region could serve, and names lead to regions that cannot.
    pub(crate) fn is_traffic_astray(&self) -> bool {
        let mut destinations = self.others().filter(|id| self[*id].traffic == Traffic::Here).peekable();
        matches!(self[ACTIVE].database, Database::Writable | Database::Absent)
            && matches!(self[ACTIVE].traffic, Traffic::Elsewhere | Traffic::Here)
            && destinations.peek().is_some()
            && destinations.all(|id| self[id].fails_clients())
    }

    /// True if another region is ready for a failover within the RPO.
    pub(crate) fn can_other_take_over(&self) -> bool {
        self.others().any(|id| self[id].can_take_over())
    }

    pub(crate) fn is_failover_approved(&self) -> bool {
        self.outage.is_some_and(|outage| outage.answer == Answer::Approved)
    }

    /// True if only this daemon keeps the active region from taking writes.
    pub(crate) fn is_fenced_by_daemon(&self) -> bool {
        self[ACTIVE].database == Database::Fenced && self.fence == FenceOwner::Daemon
    }

    /// True for the promoted target of the move, and for a primary that somebody has made and that is not yet stale.
    fn is_newly_promoted(&self, id: RegionId) -> bool {
        let region = self[id];
        let is_target = self.current_move().is_some_and(|current| current.to == id);
        let is_current = region.succession == Succession::Current && region.lacks <= Writes::WithinRpo;
        matches!(region.database, Database::Writable | Database::Fenced) && (is_target || is_current)
    }
}
