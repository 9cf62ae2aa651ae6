//! The details of why a service is unprotected.

use std::fmt;

use crate::model::{Cause, Hold, HumanDuration, ProbeName, RegionName, RunId, ScenarioName};
use crate::wording::headline::optional;
use crate::wording::placement::StandbyFact;
use crate::wording::worded::Worded;

/// Why a service would not be failed over if its region were lost now.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ProtectionGap<'a> {
    NoPlan,
    AlertOnly,
    ReplicationFails { state: StandbyFact<'a>, error: &'a str },
    AwaitsApproval,
    RunActive { run: &'a RunId },
    RunStopped { run: &'a RunId },
    DatabaseMoves { run: &'a RunId },
    SharesServer { service: &'a crate::model::ServiceName, other: &'a crate::model::ServiceName },
    CheckMayNeedPrimary { hold: &'a Hold },
    ConditionUnknown { name: &'a str },
    Drained { left: Option<&'a RegionName>, run: &'a RunId, scenario: &'a ScenarioName, delay: HumanDuration },
    MovedUntilFailback { region: Option<&'a RegionName>, run: &'a RunId, scenario: &'a ScenarioName },
    MovedWithoutFailback { region: Option<&'a RegionName>, run: &'a RunId },
    NobodyCouldDecide { region: &'a RegionName, shortfall: &'a dyn Worded, silent: &'a [&'a str] },
    LossUnnoticed { region: &'a RegionName, probe: &'a ProbeName },
    ApplicationFails { region: &'a RegionName },
    Unread { probe: &'a ProbeName },
    Misconfigured { probe: &'a ProbeName, cause: &'a Cause },
    LongReplay { standby: &'a ProbeName, time: HumanDuration, rto: HumanDuration },
    LongTtl { record: &'a ProbeName, ttl: HumanDuration, rto: HumanDuration },
    LossOutgrowsRpo { loss: HumanDuration, rpo: HumanDuration },
    RouterFails,
    RolesChanging { from: &'a RegionName, to: &'a RegionName },
}

impl fmt::Display for ProtectionGap<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::NoPlan => f.write_str("none of its scenarios has a plan"),
            Self::AlertOnly => f.write_str("the mode is alert-only, so nothing is failed over"),
            Self::ReplicationFails { state, error } => write!(f, "{state}. The cause: {error}"),
            Self::AwaitsApproval => f.write_str("its failover waits for an approval"),
            Self::RunActive { run } => write!(f, "run {run} is in progress"),
            Self::RunStopped { run } => write!(f, "run {run} is stopped and needs you"),
            Self::DatabaseMoves { run } => write!(f, "run {run} moves its database"),
            Self::SharesServer { service, other } => write!(
                f,
                "it shares a database server with {other}, but the file names that server in two ways, so they would not \
                 move together; give `services.{service}.database` the same `url` as `services.{other}.database`"
            ),
            Self::CheckMayNeedPrimary { hold } => write!(
                f,
                "{hold}. If that check needs a database that takes writes, set `standby_healthy = \
                 \"after_promotion\"`"
            ),
            Self::ConditionUnknown { name } => write!(f, "the condition of {name} cannot be evaluated"),
            Self::Drained { left, run, scenario, delay } => {
                let left = left.map_or("its region", RegionName::as_str);
                write!(
                    f,
                    "it runs without {left} since {run}; `failoverd failback {scenario}` brings that back, and \
                     mode auto tries once after {delay} of health"
                )
            }
            Self::MovedUntilFailback { region, run, scenario } => {
                let region = region.map_or("its backup", RegionName::as_str);
                write!(
                    f,
                    "it runs in {region} since {run}, and only `failoverd failback {scenario}` moves it from there"
                )
            }
            Self::MovedWithoutFailback { region, run } => {
                let region = region.map_or("its backup", RegionName::as_str);
                write!(f, "it runs in {region} since {run}, and no plan moves it from there")
            }
            Self::NobodyCouldDecide { region, shortfall, silent } => {
                let silent = (!silent.is_empty()).then(|| silent.join(", "));
                write!(f, "if {region} is lost, {shortfall}{}", optional("; no response from ", silent, ""))
            }
            Self::LossUnnoticed { region, probe } => write!(
                f,
                "the loss of {region} would open no incident: {probe} asks an API there, so it would be unknown, and \
                 never down. Give the service a `health` check or a database login, and let `when` do without that probe"
            ),
            Self::ApplicationFails { region } => write!(f, "its application in {region} fails its health check"),
            Self::Misconfigured { probe, cause } => write!(f, "{probe} is refused ({cause})"),
            Self::Unread { probe } => write!(f, "it is being checked: {probe} has not been read yet"),
            Self::LongReplay { standby, time, rto } => {
                write!(f, "a failover would miss the RTO of {rto}: {standby} needs {time} to replay its backlog")
            }
            Self::LossOutgrowsRpo { loss, rpo } => write!(
                f,
                "a failover may need a person: its predicted loss can grow to {loss} before the promotion, and the RPO is \
                 {rpo}. Allow a longer `rpo`, or add a database login"
            ),
            Self::LongTtl { record, ttl, rto } => write!(
                f,
                "a failover would miss the RTO of {rto}: the record that {record} reads has a TTL of {ttl}; lower it \
                 in the zone"
            ),
            Self::RouterFails => f.write_str("its traffic cannot be moved, because the provider does not answer"),
            Self::RolesChanging { from, to } => write!(f, "the roles of {from} and {to} are changing"),
        }
    }
}

/// What the commits of a primary are missing.
#[derive(Clone, Copy, Debug, derive_more::Display)]
pub(crate) enum CommitHang<'a> {
    #[display("{probe} cannot store a commit, as when its disk or its memory is full")]
    Storage { probe: &'a ProbeName },
    #[display("commits on {probe} wait for a synchronous standby")]
    SynchronousStandby { probe: &'a ProbeName },
}
