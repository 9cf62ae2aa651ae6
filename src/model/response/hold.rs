//! The decisions of the policy, and the named reasons for not acting.

use serde::{Deserialize, Serialize};

use crate::detection::extent::Preference;
use crate::ids::{IncidentId, ProbeName, RunId, ScenarioName, ServiceName};
use crate::response::maintenance::MaintenanceWindow;
use crate::time::{HumanDuration, WallTime};
use crate::time_format::describe_acceptance;

/// The reason that the daemon does not act. Each has a stable name ([`Hold::name`]) for metrics.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "reason")]
#[doc(hidden)]
pub enum Hold {
    /// The primary appears down, but a replica still receives from it. The network to the primary or its listener has
    /// failed, which does not justify a promotion.
    ReplicaStreams {
        /// The probe of the replica.
        standby: ProbeName,
        /// The probe of the primary.
        primary: ProbeName,
        /// A lower bound on the time of the replica's last message from the primary.
        heard: WallTime,
    },
    /// A probe that the condition requires to be down is flapping.
    Flapping {
        probe: ProbeName,
        /// The time at which it counts as stable, if it does not change again.
        until: WallTime,
    },
    /// Too few vantages remain for a quorum, and nobody has approved acting without one.
    NoQuorum {
        /// The silent vantages, and what their silence may mean.
        why: String,
    },
    /// The condition has not yet been met for `confirm_for`.
    Confirming {
        /// The end of the confirmation period.
        until: WallTime,
    },
    /// The verdicts do not determine the condition.
    Inconclusive {
        /// A one-line explanation.
        why: String,
    },
    /// The condition is not met.
    Quiet { condition: String },
    /// An `unless` condition is met, or cannot be evaluated.
    Vetoed { condition: String },
    /// A `requires` condition is not met, or cannot be evaluated: there is no healthy failover target.
    StandbyUnhealthy { condition: String },
    /// The standby's lag was never measured before the outage.
    LagUnknown {
        /// The probe that measures the lag.
        probe: ProbeName,
        /// The reason that it cannot be measured, if known.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        why: String,
    },
    /// The standby belongs to a different cluster than the primary, so it has none of the primary's data.
    OtherCluster {
        /// The probe of the standby.
        standby: ProbeName,
        /// The probe of the primary.
        primary: ProbeName,
    },
    /// The predicted loss is above the RPO.
    LagAboveRpo {
        /// The probe that measured it.
        probe: ProbeName,
        /// The predicted data loss.
        predicted: HumanDuration,
        /// The acceptable data loss.
        rpo: HumanDuration,
    },
    /// The daemon has just started.
    StartupGrace {
        /// The end of the grace period.
        until: WallTime,
    },
    /// An operator paused the daemon.
    Paused {
        /// The operator who paused it.
        by: String,
    },
    /// A maintenance window covers the service.
    Maintenance { window: Box<MaintenanceWindow> },
    /// The last run of this service ended too recently.
    CoolDown {
        /// The end of the cool-down.
        until: WallTime,
    },
    /// Repeated prechecks, made immediately before the first change, found the primary up or could not check it. It is
    /// flapping or cannot be observed reliably.
    LooksInVain {
        /// The number of consecutive failed prechecks.
        times: u32,
        /// The earliest time of the next precheck.
        until: WallTime,
    },
    /// Too many failovers within the window.
    FailoverLimit {
        /// The time at which the oldest failover leaves the window.
        until: WallTime,
    },
    /// The limit on concurrent failovers has been reached.
    TooManyAtOnce {
        /// The limit.
        most: u32,
    },
    /// A service that this one depends on has not recovered yet.
    AfterService {
        /// The service that this one depends on.
        service: ServiceName,
        /// Its current state.
        what: String,
    },
    /// A service that this one depends on cannot recover without an operator.
    ServiceStuck {
        /// The service that this one depends on.
        service: ServiceName,
        /// The reason that it cannot recover.
        what: String,
    },
    /// A run of the service is active, and only one is allowed at a time.
    RunActive {
        /// The active run.
        run: RunId,
    },
    /// A run was already executed for this incident.
    AlreadyRun {
        /// The earlier run.
        run: RunId,
        /// True if the run predates the incident: the service was failed over and has not been failed back.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        left: bool,
    },
    /// The approval request got no response, and `on_no_answer = "hold"`.
    NoAnswer,
    /// An operator denied the approval request.
    Denied {
        /// The operator who denied it.
        by: String,
    },
    /// The clock jumped or the event loop stalled.
    Tilt {
        /// The end of the tilt period.
        until: WallTime,
    },
    /// A lower-level failover mechanism may recover the service first.
    LowerLayersFirst {
        /// The name of the mechanism.
        layer: String,
        /// The end of its grace period.
        until: WallTime,
    },
    /// Another scenario whose condition is met explains the outage better.
    ExplainedBy {
        /// The preferred scenario.
        scenario: ScenarioName,
        /// The reason for the preference.
        why: Preference,
        /// The down probes that it explains.
        down: Vec<ProbeName>,
    },
    /// The outage may spread to probes that a broader scenario requires to be down.
    Correlating {
        /// The probe that is in doubt.
        probe: ProbeName,
        /// The time by which the probe will have either fallen or recovered.
        until: WallTime,
    },
    /// The scenario names no plan.
    NoPlan,
    /// The journal, the lease or the clock is in doubt.
    StateInDoubt {
        /// A description of the problem.
        what: String,
    },
}

#[doc(hidden)]
impl Hold {
    /// Returns the word for the decision: `waiting` if the reason ends by itself, `blocked` if something has to change,
    /// `running` during a run, and `no action` if there is nothing to do.
    pub fn label(&self) -> &'static str {
        match self {
            Self::RunActive { .. } => "running",
            Self::Quiet { .. } | Self::AlreadyRun { .. } | Self::NoPlan | Self::ExplainedBy { .. } => "no action",
            Self::Confirming { .. }
            | Self::Flapping { .. }
            | Self::StartupGrace { .. }
            | Self::CoolDown { .. }
            | Self::LooksInVain { .. }
            | Self::FailoverLimit { .. }
            | Self::LowerLayersFirst { .. }
            | Self::Correlating { .. }
            | Self::Tilt { .. }
            | Self::TooManyAtOnce { .. }
            | Self::AfterService { .. } => "waiting",
            _ => "blocked",
        }
    }

    /// Returns the stable machine-readable name, also used in metrics.
    pub fn name(&self) -> &'static str {
        match self {
            Self::ReplicaStreams { .. } => "replica_streams",
            Self::Flapping { .. } => "flapping",
            Self::NoQuorum { .. } => "no_quorum",
            Self::Confirming { .. } => "confirming",
            Self::Inconclusive { .. } => "inconclusive",
            Self::Quiet { .. } => "quiet",
            Self::Vetoed { .. } => "vetoed",
            Self::StandbyUnhealthy { .. } => "standby_unhealthy",
            Self::LagUnknown { .. } => "lag_unknown",
            Self::OtherCluster { .. } => "other_cluster",
            Self::LagAboveRpo { .. } => "lag_above_rpo",
            Self::StartupGrace { .. } => "startup_grace",
            Self::Paused { .. } | Self::Maintenance { .. } => "paused",
            Self::CoolDown { .. } => "cool_down",
            Self::LooksInVain { .. } => "looks_in_vain",
            Self::FailoverLimit { .. } => "failover_limit",
            Self::TooManyAtOnce { .. } => "failovers_at_once",
            Self::AfterService { .. } => "after",
            Self::ServiceStuck { .. } => "service_stuck",
            Self::RunActive { .. } => "run_active",
            Self::AlreadyRun { .. } => "already_run",
            Self::NoAnswer => "no_answer",
            Self::Denied { .. } => "denied",
            Self::Tilt { .. } => "tilt",
            Self::LowerLayersFirst { .. } => "lower_layers_first",
            Self::ExplainedBy { .. } => "explained_by",
            Self::Correlating { .. } => "correlating",
            Self::NoPlan => "no_plan",
            Self::StateInDoubt { .. } => "state_in_doubt",
        }
    }

    /// Returns the user-facing code. It differs from `name` for reasons that were renamed.
    pub fn code(&self) -> &'static str {
        match self {
            Self::ReplicaStreams { .. } => "replica_still_connected",
            Self::LooksInVain { .. } => "precheck_failed",
            Self::LowerLayersFirst { .. } => "local_failover_first",
            Self::ExplainedBy { .. } => "covered_by",
            _ => self.name(),
        }
    }

    /// Returns the end of a hold that restrains only automatic moves, and `None` for any other.
    #[doc(hidden)]
    pub fn restraint_end(&self) -> Option<WallTime> {
        match self {
            Self::CoolDown { until } | Self::FailoverLimit { until } | Self::Flapping { until, .. } => Some(*until),
            _ => None,
        }
    }

    /// Returns the command with which an operator can end this hold, or `None` if there is none.
    pub fn remedy(&self, incident: &IncidentId) -> Option<String> {
        let approve = format!("failoverd approve {incident}");
        Some(match self {
            Self::LagAboveRpo { predicted, .. } => accept_loss(incident, *predicted, false),
            Self::LagUnknown { .. } => {
                format!("To accept a loss of unknown size: `{approve} --allow-data-loss 1h`")
            }
            Self::NoAnswer
            | Self::NoQuorum { .. }
            | Self::CoolDown { .. }
            | Self::FailoverLimit { .. }
            | Self::Flapping { .. } => format!("To fail over now: `{approve}`"),
            Self::Denied { .. } => format!("To fail over after all: `{approve}`"),
            Self::Paused { .. } => "To end the pause: `failoverd resume`".to_owned(),
            _ => return None,
        })
    }

    /// Returns true if this hold needs an operator's attention. A hold that expires by itself does not page.
    pub fn pages(&self) -> bool {
        !matches!(
            self,
            Self::Quiet { .. }
                // The incident of an alert-only scenario has just been announced.
                | Self::NoPlan
                | Self::Confirming { .. }
                | Self::StartupGrace { .. }
                | Self::RunActive { .. }
                // These end with the runs in progress, or page separately.
                | Self::TooManyAtOnce { .. }
                | Self::AfterService { .. }
                | Self::AlreadyRun { .. }
                | Self::LowerLayersFirst { .. }
                | Self::Correlating { .. }
                // The preferred scenario acts, requests approval or pages.
                | Self::ExplainedBy { .. }
                // Announced once for all incidents that the probe causes.
                | Self::Flapping { .. }
        )
    }
}

/// Returns the sentence with the command that approves an incident's failover at this loss.
#[doc(hidden)]
pub fn accept_loss(incident: &IncidentId, loss: HumanDuration, is_growing: bool) -> String {
    let (sentence, allowance) = describe_acceptance(loss.get(), is_growing);
    format!("{sentence}: `failoverd approve {incident} --allow-data-loss {allowance}`")
}

/// The current decision of the policy.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[doc(hidden)]
pub enum PolicyDecision {
    /// Do not act, either for now or at all. The reason says which, and until when.
    Hold(Hold),
    /// Alert-only mode: the daemon would have acted at this point.
    Alert,
    /// Request approval.
    AskApproval {
        /// The deadline for the decision.
        until: WallTime,
    },
    /// Execute the plan.
    Act,
}

/// The reason for an approval request that the mode alone would not cause. The request ends with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[doc(hidden)]
pub enum RequestReason {
    /// There is no quorum, for this reason.
    #[serde(rename = "without_quorum")]
    NoQuorum(String),
    /// The cool-down, the failover limit or flap damping holds the move, as described.
    #[serde(rename = "to_overrule")]
    Restraint(String),
}
