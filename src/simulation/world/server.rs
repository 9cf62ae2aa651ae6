//! The state of one simulated database server.

use std::time::Duration;

use super::writes::Writes;
use crate::simulation::script::ManagedStatus;
use kernel::model::{Epoch, MonoTime, ProbeName, RegionName};

/// The index of a server.
pub(in crate::simulation) type ServerId = usize;

/// The software, as far as it differs in what it reports and in how it restarts. Each one's page in the manual says so.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::simulation) enum Software {
    /// The server is no part of a declared service, and takes writes whenever it is the primary.
    #[default]
    Undeclared,
    /// A primary restarts read-only, until the agent has heard from every peer.
    PostgresWithAgent,
    /// A primary restarts read-only, and a replica compares only positions.
    Mysql,
    /// A replica copies whatever its primary holds.
    Redis,
    /// Redis, whose promotion cannot be taken back.
    Sentinel,
    Other,
}

impl Software {
    pub(in crate::simulation) fn is_redis(self) -> bool {
        matches!(self, Self::Redis | Self::Sentinel)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::simulation) enum Access {
    #[default]
    Writable,
    /// A standby, or a primary that is fenced.
    ReadOnly,
    /// A primary has restarted, and waits for its role to be confirmed.
    Held,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::simulation) enum Stream {
    #[default]
    Running,
    /// A person has stopped it.
    Stopped,
    /// The source no longer has the log that is needed.
    Broken,
}

/// What a provider's API says about a server, if that is all that the daemon sees.
#[derive(Clone, Copy, Debug)]
pub(in crate::simulation) struct Provider {
    pub(super) is_multi_az: bool,
    /// The age of its measurement of the lag.
    pub(in crate::simulation) lag: Duration,
}

#[derive(Clone, Debug, Default)]
pub(in crate::simulation) struct Server {
    /// The probe whose state is that of the server. Other probes of the same address may check something else.
    pub(in crate::simulation) probe: Option<ProbeName>,
    pub(in crate::simulation) region: Option<RegionName>,
    pub(in crate::simulation) software: Software,
    /// The first primary among its copies.
    pub(in crate::simulation) cluster: ServerId,
    pub(in crate::simulation) provider: Option<Provider>,

    pub(in crate::simulation) is_down: bool,
    pub(in crate::simulation) status: ManagedStatus,
    pub(in crate::simulation) is_disk_full: bool,
    pub(super) cannot_be_saved: bool,
    pub(in crate::simulation) access: Access,
    /// The number of times that it has closed all connections.
    pub(super) disconnects: u32,
    /// The number of its restarts.
    pub(super) restarts: u32,
    pub(in crate::simulation) has_clients: bool,
    pub(in crate::simulation) has_testers: bool,

    pub(in crate::simulation) log: Writes,
    /// The history of its log. A promotion starts a new one.
    pub(in crate::simulation) history: u64,
    /// The identifier of its data, which a server that is created anew does not share.
    pub(super) system: u64,
    pub(super) promoted_at: Option<u64>,
    /// The highest epoch under which a step has changed it.
    pub(in crate::simulation) epoch: Epoch,
    /// The time at which the first and the second daemon last left their marks.
    pub(super) marks: [Option<MonoTime>; 2],

    /// The server that it replicates from; `None` for a primary.
    pub(in crate::simulation) source: Option<ServerId>,
    pub(in crate::simulation) stream: Stream,
    pub(super) is_cut_from_source: bool,
    pub(in crate::simulation) lag: Duration,
    /// The standbys that its commits wait for.
    pub(super) waits_for: Vec<ServerId>,

    /// The time of each of its promotions, and the span of the writes that it lacked.
    pub(in crate::simulation) losses: Vec<(MonoTime, Duration)>,
    /// The number of writes that were saved when it last became a standby.
    pub(super) stranded: u64,
}

impl Server {
    pub(in crate::simulation) fn answers(&self) -> bool {
        !self.is_down && self.status == ManagedStatus::Available
    }

    /// True for a primary that is not read-only, even while it is down.
    pub(in crate::simulation) fn is_open_primary(&self) -> bool {
        self.source.is_none() && self.access == Access::Writable
    }

    pub(in crate::simulation) fn takes_writes(&self) -> bool {
        self.answers() && self.is_open_primary() && !self.is_disk_full
    }

    /// Returns its region, which is empty if it is not known.
    pub(in crate::simulation) fn place(&self) -> &str {
        self.region.as_ref().map_or("", RegionName::as_str)
    }

    pub(super) fn restart(&mut self) {
        self.is_down = false;
        self.disconnects += 1;
        self.restarts += 1;
        self.access = match (self.software, self.access) {
            _ if self.source.is_some() => Access::ReadOnly,
            // MariaDB forgets a fence.
            (Software::PostgresWithAgent, Access::Writable) | (Software::Mysql, _) => Access::Held,
            (_, access) => access,
        };
    }
}
