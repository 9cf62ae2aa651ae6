//! The names of the guards, what they are evaluated for, and their result.

use crate::decide::context::Inputs;
use crate::journal::state::incident::Incident;
use crate::model::{Hold, MonoTime, Now, ScenarioSettings};

/// The name of a guard, as `explain` and the API show it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GuardName {
    Plan,
    State,
    RunActive,
    Tilt,
    Paused,
    Maintenance,
    Placement,
    AlreadyRun,
    Condition,
    StartupGrace,
    Flapping,
    Confirming,
    Replicas,
    LowerLayersFirst,
    ExplainedBy,
    Correlating,
    Unless,
    Standby,
    DataLoss,
    Choice,
    After,
    CoolDown,
    FailoverLimit,
    FailoversAtOnce,
    Denied,
    Cluster,
    Leads,
    Quorum,
    Benefit,
}

impl GuardName {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Plan => "plan",
            Self::State => "state",
            Self::RunActive => "run_active",
            Self::Tilt => "tilt",
            Self::Paused => "paused",
            Self::Maintenance => "maintenance",
            Self::Placement => "placement",
            Self::AlreadyRun => "already_run",
            Self::Condition => "condition",
            Self::StartupGrace => "startup_grace",
            Self::Flapping => "flapping",
            Self::Confirming => "confirming",
            Self::Replicas => "replicas",
            Self::LowerLayersFirst => "lower_layers_first",
            Self::ExplainedBy => "explained_by",
            Self::Correlating => "correlating",
            Self::Unless => "unless",
            Self::Standby => "standby",
            Self::DataLoss => "data_loss",
            Self::Choice => "choice",
            Self::After => "after",
            Self::CoolDown => "cool_down",
            Self::FailoverLimit => "failover_limit",
            Self::FailoversAtOnce => "failovers_at_once",
            Self::Denied => "denied",
            Self::Cluster => "cluster",
            Self::Leads => "leads",
            Self::Quorum => "quorum",
            Self::Benefit => "benefit",
        }
    }
}

/// The failover that the guards are evaluated for, and the state that they read.
#[derive(Clone, Copy)]
pub(crate) struct GuardContext<'a> {
    pub(crate) inputs: Inputs<'a>,
    pub(crate) now: Now,
    pub(crate) scenario: &'a ScenarioSettings,
    /// The scenario's incident, if one is open.
    pub(crate) incident: Option<&'a Incident>,
}

/// The result of evaluating one guard.
#[derive(Clone, Debug)]
pub(crate) struct Guard {
    pub(crate) name: GuardName,
    /// The reason that it blocks the scenario, or `None` if it passes.
    pub(crate) hold_reason: Option<Hold>,
    /// The time at which it passes without any other change.
    pub(crate) until: Option<MonoTime>,
}

impl Guard {
    pub(crate) fn new(name: GuardName, hold_reason: Option<Hold>) -> Self {
        Self { name, hold_reason, until: None }
    }

    pub(crate) fn timed(
        name: GuardName,
        now: MonoTime,
        until: Option<MonoTime>,
        reason: impl FnOnce() -> Hold,
    ) -> Self {
        let until = until.filter(|until| now < *until);
        Self { name, hold_reason: until.map(|_| reason()), until }
    }
}
