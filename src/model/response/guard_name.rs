//! The names of the guards that a failover must pass.

/// The name of a guard, as `explain` and the API show it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum GuardName {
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
    #[doc(hidden)]
    pub fn as_str(self) -> &'static str {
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
