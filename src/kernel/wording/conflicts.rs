//! What the servers of a service show against its recorded roles, and what keeps a region from being overwritten.

use std::fmt;

use super::advice::Advice;
use super::headline::{join, optional};
use crate::model::{Epoch, ProbeName, RegionName, ServiceName};

/// A conflict that the region `other` shows, with the choices that resolve it.
#[derive(Clone, Debug)]
pub(crate) struct ConflictReport {
    pub(crate) service: ServiceName,
    pub(crate) active: RegionName,
    pub(crate) other: RegionName,
    pub(crate) fact: ConflictFact,
    /// Empty if the fact names its own remedy.
    pub(crate) advice: Advice,
}

#[derive(Clone, Debug)]
pub(crate) enum ConflictFact {
    /// `label` is the name that `failoverd failover` takes, unless every region is down.
    OtherDaemon {
        daemon: String,
        label: Option<String>,
        /// The best choice, if a plain `failover` would be refused for its loss.
        costly_offer: Option<String>,
        second_primary: Option<RegionName>,
    },
    UnknownEpoch {
        epoch: Epoch,
    },
    /// A member of the cluster is too old to skip to that epoch.
    UnknownEpochBeforeUpgrade {
        epoch: Epoch,
    },
    /// No daemon can have granted that epoch.
    DamagedEpoch {
        epoch: Epoch,
    },
    OtherPrimaryIsLost,
    ActiveLostData,
    MoveIsStuck,
    MoveIsStuckWithoutWayBack,
    MoveStalls,
    TargetIsLost,
    BothAreLost,
    ActiveIsStandby,
    ActiveIsFenced,
    TwoWritable {
        with_clients: Vec<RegionName>,
        is_in_window: bool,
    },
    WritableStandby {
        /// False while a reprotect would be refused.
        can_reprotect: bool,
    },
    TestCopy,
    ProcessStopped,
    /// `probes` say which of several names lead there.
    TrafficAtStandby {
        probes: Vec<ProbeName>,
    },
    TrafficUnknown,
}

impl ConflictFact {
    /// True if the sentence says what to do, so that no choice of a region is to follow it.
    pub(crate) fn names_remedy(&self) -> bool {
        matches!(
            self,
            Self::OtherDaemon { .. }
                | Self::UnknownEpochBeforeUpgrade { .. }
                | Self::DamagedEpoch { .. }
                | Self::OtherPrimaryIsLost
                | Self::WritableStandby { .. }
                | Self::TrafficUnknown
        )
    }
}

impl fmt::Display for ConflictReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { service, active, other, fact, advice } = self;
        let problem = match fact {
            ConflictFact::OtherDaemon { daemon, label, costly_offer, second_primary } => format!(
                "{}another daemon, {daemon}, manages the same database with a state of its own, so this one changes \
                 nothing. Stop one of them, or make them members of one cluster{}",
                second_primary
                    .as_ref()
                    .map(|region| format!("the database in {region} accepts writes too, and "))
                    .unwrap_or_default(),
                optional(
                    ". If it was lost with its region: ",
                    costly_offer.clone().or(label.as_ref().map(|label| format!("`failoverd failover {label}`"))),
                    ""
                )
            ),
            ConflictFact::UnknownEpoch { epoch } => format!(
                "a target holds epoch {epoch}, so the state is older than the servers. Nothing is changed until every \
                 database answers, one takes writes, and the traffic agrees"
            ),
            ConflictFact::UnknownEpochBeforeUpgrade { epoch } => format!(
                "a target holds epoch {epoch}, so the state is older than the servers. It cannot be adopted until \
                 every member of the cluster is upgraded"
            ),
            ConflictFact::DamagedEpoch { epoch } => format!(
                "a target holds epoch {epoch}, which no daemon can have written. No command moves the service until \
                 you remove that mark"
            ),
            ConflictFact::OtherPrimaryIsLost => format!(
                "the database in {other} was a primary beside that in {active}, and is down now. Clients that use it \
                 are not served: bring it back, or send them to {active}, which lacks what they wrote there"
            ),
            ConflictFact::ActiveLostData => format!(
                "the database in {active} is empty, older or another one: {other} has data that it lacks, and is not \
                 overwritten"
            ),
            ConflictFact::TargetIsLost => {
                format!("the database in {other} was lost during the move, and that in {active} answers")
            }
            ConflictFact::BothAreLost => {
                format!("the databases in {other} and in {active} were both lost during the move")
            }
            ConflictFact::MoveIsStuck => {
                format!("{active} is fenced or stopped, and its clients cannot be moved to {other}")
            }
            ConflictFact::MoveIsStuckWithoutWayBack => {
                format!("the database in {active} is down, and its clients cannot be moved to {other}")
            }
            ConflictFact::MoveStalls => format!("it fails in {active}, and its move to {other} does not advance"),
            ConflictFact::ActiveIsStandby => {
                format!("the database in the active region {active} is a standby and accepts no writes")
            }
            ConflictFact::ActiveIsFenced => {
                format!("the database in the active region {active} is fenced and accepts no writes")
            }
            ConflictFact::TwoWritable { with_clients, is_in_window } => {
                let why =
                    if *is_in_window { "A maintenance window is open" } else { "Nothing proves which one serves" };
                let clients = match with_clients.as_slice() {
                    [] => String::new(),
                    regions => format!(". Clients go to {}", join(regions, " and ")),
                };
                format!(
                    "the database in {other} accepts writes, but the active region is {active}. {why}, so neither is \
                     fenced{clients}"
                )
            }
            ConflictFact::WritableStandby { can_reprotect } => {
                let or_reprotect =
                    if *can_reprotect { format!(", or run `failoverd reprotect {service}`") } else { String::new() };
                format!(
                    "two servers accept writes: the standby in {other} is not read-only, and what is written there \
                     is missing in {active}. Make it read-only{or_reprotect}"
                )
            }
            ConflictFact::TestCopy => format!(
                "the database in {other} accepts writes, but the active region is {active}. That looks like a test, so \
                 neither is fenced. Clients go to {active}"
            ),
            ConflictFact::ProcessStopped => {
                format!("its process does not run in {active}, and the command to stay there starts it")
            }
            ConflictFact::TrafficAtStandby { probes } => {
                let names = if probes.is_empty() { String::new() } else { format!(" ({})", join(probes, ", ")) };
                format!("traffic goes to {other}{names}, but the active region is {active}")
            }
            ConflictFact::TrafficUnknown => format!(
                "{other} is not made a standby, because its traffic probes do not show that clients go to {active}. If \
                 they do, run `failoverd reprotect {service}`"
            ),
        };
        write!(f, "{problem}{advice}")
    }
}

/// The reason that a region must not be overwritten with the data of the active region.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UnsafeSource {
    #[error("the active region {0} is not known to be healthy")]
    Unhealthy(RegionName),
    #[error("the database in the active region {0} is not known to accept writes")]
    NotWritable(RegionName),
    #[error("traffic goes to {0}")]
    TargetServes(RegionName),
    #[error("it has data, and the database in {0} is empty; `--discard` overwrites it anyway")]
    Empty(RegionName),
    #[error("it has data that the database in {0} has lost; `--discard` overwrites it anyway")]
    LostData(RegionName),
}
