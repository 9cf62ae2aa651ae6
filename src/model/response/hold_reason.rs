//! A hold and a decision as the API shows them: the released views of [`Hold`] and [`PolicyDecision`].

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::detection::extent::Preference;
use crate::ids::{IncidentId, ProbeName, RunId, ScenarioName, ServiceName};
use crate::response::hold::{Hold, PolicyDecision};
use crate::time::{HumanDuration, WallTime};

/// The reason that the daemon does not act. Each has a stable name ([`HoldReason::name`]) for metrics.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case", tag = "reason")]
pub enum HoldReason {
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

impl HoldReason {
    /// Returns the word for the decision: `waiting` if the reason ends by itself, `blocked` if something has to change,
    /// `running` during a run, and `no action` if there is nothing to do.
    pub fn label(&self) -> &'static str {
        Hold::from(self.clone()).label()
    }

    /// Returns the stable machine-readable name, also used in metrics.
    pub fn name(&self) -> &'static str {
        Hold::from(self.clone()).name()
    }

    /// Returns the user-facing code. It differs from `name` for reasons that were renamed.
    pub fn code(&self) -> &'static str {
        Hold::from(self.clone()).code()
    }

    /// Returns the command with which an operator can end this hold, or `None` if there is none.
    pub fn remedy(&self, incident: &IncidentId) -> Option<String> {
        Hold::from(self.clone()).remedy(incident)
    }

    /// Returns true if this hold needs an operator's attention. A hold that expires by itself does not page.
    pub fn pages(&self) -> bool {
        Hold::from(self.clone()).pages()
    }
}

impl fmt::Display for HoldReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Hold::from(self.clone()).fmt(f)
    }
}

crate::released_view! {
    HoldReason of Hold;
    same {
        ReplicaStreams { standby, primary, heard },
        Flapping { probe, until },
        NoQuorum { why },
        Confirming { until },
        Inconclusive { why },
        Quiet { condition },
        Vetoed { condition },
        StandbyUnhealthy { condition },
        LagUnknown { probe, why },
        OtherCluster { standby, primary },
        LagAboveRpo { probe, predicted, rpo },
        StartupGrace { until },
        Paused { by },
        CoolDown { until },
        LooksInVain { times, until },
        FailoverLimit { until },
        TooManyAtOnce { most },
        AfterService { service, what },
        ServiceStuck { service, what },
        RunActive { run },
        AlreadyRun { run, left },
        NoAnswer,
        Denied { by },
        Tilt { until },
        LowerLayersFirst { layer, until },
        ExplainedBy { scenario, why, down },
        Correlating { probe, until },
        NoPlan,
        StateInDoubt { what },
    }
    to_view {
        Hold::Maintenance { window } => HoldReason::Paused { by: window.describe_pause() },
    }
    from_view {}
}

/// The current decision of the policy.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Decision {
    /// Do not act, either for now or at all. The reason says which, and until when.
    Hold(HoldReason),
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

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        PolicyDecision::from(self.clone()).fmt(f)
    }
}

crate::released_view! {
    Decision of PolicyDecision;
    same {
        Hold(reason),
        Alert,
        AskApproval { until },
        Act,
    }
    to_view {}
    from_view {}
}
