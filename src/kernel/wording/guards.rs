//! Why a run does not start. Most of these facts are the details that a `Hold` stores as text.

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
#[derive(Clone, Copy, Debug, derive_more::Display)]
pub(crate) enum MemberObstacle<'a> {
    #[display("{_0}")]
    Unfit(&'a Unfitness),
    #[display("its run {_0} is active")]
    RunActive(&'a RunId),
    #[display("{_0}")]
    Maintenance(&'a MaintenanceWindow),
    #[display("{by} has denied that")]
    Denied { by: &'a str },
}

/// Why the target of a move is not fit for another service of the unit.
#[derive(Clone, Debug, derive_more::Display)]
pub(crate) enum Unfitness {
    #[display("it cannot run in {_0}")]
    CannotRunIn(RegionName),
    #[display("it already runs in {_0}")]
    RunsIn(RegionName),
    #[display("{_0}")]
    Held(Hold),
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
#[derive(Debug, derive_more::Display)]
pub(crate) enum DependencyProgress {
    #[display("{_0} is in doubt")]
    InDoubt(ProbeName),
    #[display("it is down")]
    Down,
    #[display("it waits for an approval")]
    AwaitsApproval,
    #[display("it waits for {_0}")]
    AwaitsService(ServiceName),
    #[display("run {_0} is in progress")]
    Running(RunId),
}

/// Why a service that others wait for needs an operator.
#[derive(Debug, derive_more::Display)]
pub(crate) enum DependencyObstacle {
    #[display("it does not fail over automatically (alert-only)")]
    AlertOnly,
    #[display("{_0}")]
    Held(Hold),
    #[display("run {_0} is stopped and needs you")]
    RunStopped(RunId),
    #[display("run {_0} was aborted")]
    RunAborted(RunId),
}
