//! Why a run does not start. Most of these facts are the details that a `Hold` stores as text.

use std::fmt;

use crate::model::{Hold, MaintenanceWindow, ProbeName, RegionName, RunId, ServiceName};

/// The reason that a run does not start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotAdmitted {
    #[error("alert-only: `failoverd mode approve` first, or change the mode in the configuration")]
    AlertOnly,
    #[error("the daemon was started with --alert-only: restart it without that flag first")]
    AlertOnlyFlag,
    #[error("the mode is not auto")]
    NotAuto,
    #[error("{0}")]
    Hold(Hold),
}

/// Why this daemon starts no run by itself.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Inactivity<'a> {
    ShuttingDown,
    /// `label` is the name that `failoverd failover` takes.
    Standalone {
        label: &'a str,
    },
}

impl From<Inactivity<'_>> for Hold {
    fn from(inactivity: Inactivity<'_>) -> Self {
        let what = match inactivity {
            Inactivity::ShuttingDown => "the daemon is shutting down".to_owned(),
            Inactivity::Standalone { label } => {
                format!("without the cluster, runs start only on command: `failoverd failover {label}`")
            }
        };
        Self::StateInDoubt { what }
    }
}

/// What the placement of a service, or of those that move with it, has against a failover.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Veto<'a> {
    RouterFails {
        active: &'a RegionName,
    },
    TargetIsSilent {
        active: &'a RegionName,
        target: &'a RegionName,
    },
    OtherServes {
        region: &'a RegionName,
    },
    /// `shared` is `database` or `traffic`.
    Member {
        member: &'a ServiceName,
        shared: &'static str,
        obstacle: MemberObstacle<'a>,
    },
}

impl From<Veto<'_>> for Hold {
    fn from(veto: Veto<'_>) -> Self {
        let condition = match veto {
            Veto::RouterFails { active } => {
                format!("the traffic cannot be moved now, so a fence would only cut off the clients of {active}")
            }
            Veto::TargetIsSilent { active, target } => {
                format!(
                    "the machines in {target} do not answer, so the move would only stop the application in {active}"
                )
            }
            Veto::OtherServes { region } => format!("{region} has the clients, and takes their writes"),
            Veto::Member { member, shared, obstacle } => {
                format!("{member} shares the {shared} and would move too: {obstacle}")
            }
        };
        Self::Vetoed { condition }
    }
}

/// Why another service of a unit must not move.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MemberObstacle<'a> {
    Unfit(&'a Unfitness),
    RunActive(&'a RunId),
    Maintenance(&'a MaintenanceWindow),
    Denied { by: &'a str },
}

impl fmt::Display for MemberObstacle<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unfit(unfitness) => unfitness.fmt(f),
            Self::RunActive(run) => write!(f, "its run {run} is active"),
            Self::Maintenance(window) => window.fmt(f),
            Self::Denied { by } => write!(f, "{by} has denied that"),
        }
    }
}

/// Why the target of a move is not fit for another service of the unit.
#[derive(Clone, Debug)]
pub(crate) enum Unfitness {
    CannotRunIn(RegionName),
    RunsIn(RegionName),
    Held(Hold),
}

impl fmt::Display for Unfitness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CannotRunIn(region) => write!(f, "it cannot run in {region}"),
            Self::RunsIn(region) => write!(f, "it already runs in {region}"),
            Self::Held(hold) => hold.fmt(f),
        }
    }
}

/// A third region has writes that the standby lacks.
#[derive(Debug)]
pub(crate) struct WritesElsewhere<'a> {
    pub(crate) standby: &'a ProbeName,
    pub(crate) region: &'a RegionName,
    pub(crate) is_certain: bool,
}

impl From<WritesElsewhere<'_>> for Hold {
    fn from(WritesElsewhere { standby, region, is_certain }: WritesElsewhere<'_>) -> Self {
        let has = if is_certain { "has" } else { "may have" };
        Self::LagUnknown { probe: standby.clone(), why: format!("{region} {has} writes that it lacks") }
    }
}

/// How far a service that others wait for has come, if it will recover without an operator.
#[derive(Debug)]
pub(crate) enum DependencyProgress {
    InDoubt(ProbeName),
    Down,
    AwaitsApproval,
    AwaitsService(ServiceName),
    Running(RunId),
}

impl fmt::Display for DependencyProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InDoubt(probe) => write!(f, "{probe} is in doubt"),
            Self::Down => f.write_str("it is down"),
            Self::AwaitsApproval => f.write_str("it waits for an approval"),
            Self::AwaitsService(service) => write!(f, "it waits for {service}"),
            Self::Running(run) => write!(f, "run {run} is in progress"),
        }
    }
}

/// Why a service that others wait for needs an operator.
#[derive(Debug)]
pub(crate) enum DependencyObstacle {
    AlertOnly,
    Held(Hold),
    RunStopped(RunId),
    RunAborted(RunId),
}

impl fmt::Display for DependencyObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AlertOnly => f.write_str("it does not fail over automatically (alert-only)"),
            Self::Held(hold) => hold.fmt(f),
            Self::RunStopped(run) => write!(f, "run {run} is stopped and needs you"),
            Self::RunAborted(run) => write!(f, "run {run} was aborted"),
        }
    }
}
