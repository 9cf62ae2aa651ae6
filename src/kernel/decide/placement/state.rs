//! The placement of a service: everything that decides its next move, as one value.

/// What the servers, the traffic and the journal say about a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Placement {
    pub(crate) control: Control,
    /// The region that the journal calls active.
    pub(crate) active: ActiveSide,
    /// The other regions, in the order of the service's active directions.
    pub(crate) others: Vec<Side>,
}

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
pub(crate) struct ActiveSide {
    pub(crate) database: Database,
    pub(crate) traffic: Traffic,
    pub(crate) health: ServiceHealth,
    /// It matters only while the database is fenced.
    pub(crate) fence: FenceOwner,
}

/// Who may lift the fence of the active region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FenceOwner {
    /// It is this daemon's own fence or hold, and the server has not gone backwards.
    Daemon,
    Operator,
}

/// A region other than the active one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Side {
    pub(crate) database: Database,
    pub(crate) traffic: Traffic,
    pub(crate) lineage: Lineage,
    pub(crate) task: Task,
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

/// Whether clients are sent to a region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Traffic {
    Here,
    Elsewhere,
    /// Its probe has no current answer.
    Unknown,
    /// No probe can show it, as when clients find the primary themselves.
    Unobserved,
}

/// The health of the service in its active region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServiceHealth {
    Serving,
    /// An incident is open, but the newest results are good or missing.
    Recovering,
    Failed,
}

/// How the data of a region relates to that of the active region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lineage {
    /// It replicates from the active region.
    Follows,
    /// A run or an operator has put the active region in its place and the servers' epochs agree, or it is empty.
    Superseded,
    /// It has missed writes of the active region, but only the traffic can show that nobody uses it.
    Behind,
    /// It was promoted while it was a standby, or the active region replicates from it.
    Newer,
    /// It has data that the active region has lost.
    Fuller,
    Unknown,
}

/// What the journal says is to be done with a region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Task {
    None,
    /// It has yet to become a standby.
    Rejoin,
    /// The run of another service moves their shared database there.
    Accompany,
    /// A run of this service moves it there.
    MoveHere(Progress),
}

/// The progress of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// Nothing is promoted yet, or the decision lies with a guard, an operator or another service's run.
    Undecided,
    /// The target was promoted because of an outage, and lacks no more than the RPO allows.
    Promoted,
    /// The same for a move that does not depend on the old side being down.
    PromotedAsPlanned,
    /// The run has stopped, because the old side has acknowledged more since the promotion than may be lost.
    Overtaken,
    /// Traffic has been sent to the target.
    Routed,
    /// A step has stopped for good, and no client has reached the target.
    Stuck,
    /// The target is lost, and no client has reached it.
    TargetLost,
    /// It cannot finish, and a new failover could: to another region, or with another attempt at the fence.
    Replaceable,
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

impl Placement {
    pub(crate) fn clients(&self, side: Side) -> Clients {
        use Traffic::{Elsewhere, Here, Unknown, Unobserved};
        match (self.active.traffic, side.traffic) {
            (Here, Elsewhere | Unobserved) | (Unobserved, Elsewhere) => Clients::AtActive,
            (Elsewhere | Unobserved, Here) => Clients::AtOther,
            (Here | Unknown, Here) => Clients::AtBoth,
            (Unobserved, Unobserved) => Clients::Unobserved,
            (_, Unknown) | (Elsewhere | Unknown, Elsewhere | Unobserved) => Clients::Unknown,
        }
    }

    /// True if a run is moving the service, or is about to.
    pub(crate) fn is_moving(&self) -> bool {
        self.others.iter().any(|side| matches!(side.task, Task::MoveHere(_) | Task::Accompany))
    }
}
