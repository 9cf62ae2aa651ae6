//! What the probes show about a service's standby and its record, and why a switchover does not start.

use super::conflicts::UnsafeSource;
use super::guards::NotAdmitted;
use crate::model::{RegionName, ScenarioName, ServiceName};

/// Only the application is down, and nothing speaks for the standby.
#[derive(Debug, derive_more::Display)]
pub(crate) enum UnprovenBenefit {
    #[display("the database in {active} works, and nothing shows that the application would do better in {standby}")]
    DatabaseWorks { active: RegionName, standby: RegionName },
    #[display("the machines in {active} answer, and the application did not come up in {standby} at the last attempt")]
    HasFailedThere { active: RegionName, standby: RegionName },
}

/// The service's record leads to none of its regions.
#[derive(Clone, Debug, derive_more::Display)]
#[display(
    "its record leads to {}, which is no region's target and is not overwritten without a person; declare \
     that target for its region, or, behind a CDN, the name of the origin",
    self.target
)]
pub(crate) struct ForeignRecord {
    pub(crate) target: String,
}

/// The state of a region that should be a standby of the active one.
#[derive(Clone, Copy, Debug, derive_more::Display)]
pub(crate) enum StandbyFact<'a> {
    #[display("{standby} is a standby of {active}")]
    Ready { standby: &'a RegionName, active: &'a RegionName },
    #[display("{standby} is down")]
    Down { standby: &'a RegionName },
    #[display("the state of the database in {standby} is unknown")]
    Unknown { standby: &'a RegionName },
    #[display("{standby} is being made a standby of {active}")]
    Reprotecting { standby: &'a RegionName, active: &'a RegionName },
    #[display("the database in {standby} does not replicate from {active}")]
    NotReplicating { standby: &'a RegionName, active: &'a RegionName },
    #[display("{standby} is not a standby of {active}, and scenario {scenario} has no `reprotect` plan")]
    NoReprotectPlan { standby: &'a RegionName, active: &'a RegionName, scenario: &'a ScenarioName },
    #[display("{standby} is not a standby of {active}; run `failoverd reprotect {service}`")]
    NeedsReprotect { standby: &'a RegionName, active: &'a RegionName, service: &'a ServiceName },
}

/// The reason that a switchover does not start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SwitchoverObstacle<'a> {
    #[error("scenario {0} has no `switchover` plan")]
    NoPlan(ScenarioName),
    #[error("{0}")]
    NotAdmitted(#[from] NotAdmitted),
    #[error("{0}")]
    Source(#[from] UnsafeSource),
    /// The conflict as the journal stores it.
    #[error("{0}")]
    Conflict(String),
    #[error("{other} shares its database, but is not known to run in {active}; see `failoverd services`")]
    SharerElsewhere { other: ServiceName, active: RegionName },
    #[error("{other} must move with it, and cannot: {standby}")]
    SharerUnready { other: ServiceName, standby: String },
    #[error("{0}")]
    Record(ForeignRecord),
    #[error("it would fail at {}", .0.join("; "))]
    WouldFail(Vec<String>),
    #[error("{0}")]
    Standby(StandbyFact<'a>),
    #[error("it waits for {0}, which did not move to {1}")]
    Dependency(ServiceName, RegionName),
    #[error("its traffic probe gets no response, so traffic may not be able to follow the database")]
    RoutingUnavailable,
    #[error("it did not get its turn within two hours")]
    Expired,
}
