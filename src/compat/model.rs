//! Former paths below `model`.

pub use kernel::model::detection::ballot::{Ballot, BallotRequest, BallotVote};
pub use kernel::model::detection::condition::{Condition, ExpectedState as Is, Subject, Truth, Weighted};
pub use kernel::model::detection::extent::{Choice, Extent, Preference, Reach};
pub use kernel::model::detection::facts::{Facts, Lag, Measurement as Figure, Role};
pub use kernel::model::detection::health::{Cause, CauseKind, Health, Meaning, Observation};
pub use kernel::model::detection::vote::{Inconclusive, ReplicationEvidence, Verdict, Vote, VoteEvidence};
pub use kernel::model::detection::window::{BurnRate, LatencyLimit, WindowSettings};
pub use kernel::model::execution::parameter::{
    Arguments as Given, InvalidValue as WrongValue, Parameter, ParameterKind,
};
pub use kernel::model::execution::plan::{ActionSpec, EffectKind, OnError, Plan, Repeat, Retry, Step, Work};
pub use kernel::model::execution::readiness::{
    Aspect, Dependency, DependencyKind, DependencyLocation as Place, Drift, Finding, PlanReadiness, Readiness,
    StepCheck as Looked, StepReadiness,
};
pub use kernel::model::execution::reference::Reference;
pub use kernel::model::execution::schedule::{BlackoutWindow as Blocked, Schedule};
pub use kernel::model::execution::step::{Applied, CallOutcome, Observed, Outputs, Phase, StepCall, Verified};
pub use kernel::model::execution::terms::{RunKind, StepEndKind as Ended, StepGuard, Terms};
pub use kernel::model::record::{Entry, Record, RunResult, StepEnd};
pub use kernel::model::response::grade::Grade;
pub use kernel::model::response::loss::{Divergence, PredictedLoss, Writes};
pub use kernel::model::response::notice::{
    ApprovalScope as AskedFor, Audience, Importance, Notice, NoticeKind, Situation, Stage,
};
pub use kernel::model::response::objectives::{Objectives, Outlook};
pub use kernel::model::response::severity::{Duty, DutyFrom, EscalationLevel as Rung, SeveritySettings};
pub use kernel::model::response::slo::{ServiceSettings, Slo, SloError, SloTarget};
pub use kernel::model::settings::{
    FlapDamping, LocalFailover as LowerLayers, ProbeSettings, ReplicationPair, ScenarioSettings, Settings,
    WitnessSettings,
};
pub use kernel::model::time::{HumanDuration, MonoTime, Now, WallTime};
pub use kernel::model::{Decision, HoldReason, LossShown, Mode, OnNoAnswer, OnSilentWitnesses, Severity, Trigger};
pub use kernel::model::{DrillPart, DrillSettings, DrillTerms, DrillVerdict, Drills};
pub mod ballot {
    pub use kernel::model::detection::ballot::{Ballot, BallotRequest, BallotVote};
}
pub mod condition {
    pub use kernel::model::detection::condition::{Condition, ExpectedState as Is, Subject, Truth, Weighted};
}
pub mod drill {
    pub use kernel::model::{DrillPart, DrillSettings, DrillTerms, DrillVerdict, Drills};
}
pub mod extent {
    pub use kernel::model::detection::extent::{Choice, Extent, Preference, Reach};
}
pub mod grade {
    pub use kernel::model::response::grade::Grade;
}
pub mod health {
    pub use kernel::model::detection::facts::{Facts, Lag, Measurement as Figure, Role};
    pub use kernel::model::detection::health::{Cause, Health, Meaning, Observation};
}
pub mod histogram {
    pub use kernel::model::detection::histogram::{BUCKETS, Bucket};
}
pub mod ids {
    pub use kernel::model::ids::{CallId, Epoch, Term};
}
pub mod loss {
    pub use kernel::model::response::loss::{Divergence, PredictedLoss, Writes};
}
pub mod notice {
    pub use kernel::model::response::notice::{
        ApprovalScope as AskedFor, Audience, Importance, Notice, NoticeKind, Situation, Stage,
    };
}
pub mod objectives {
    pub use kernel::model::response::objectives::{Objectives, Outlook};
}
pub mod plan {
    pub use kernel::model::execution::plan::{ActionSpec, EffectKind, OnError, Plan, Repeat, Retry, Step, Work};
}
pub mod policy {
    pub use kernel::model::{Decision, HoldReason, LossShown, Mode, OnNoAnswer, OnSilentWitnesses, Severity, Trigger};
}
pub mod readiness {
    pub use kernel::model::execution::readiness::{
        Aspect, Dependency, DependencyKind, DependencyLocation as Place, Drift, Finding, PlanReadiness, Readiness,
        StepCheck as Looked, StepReadiness,
    };
}
pub mod record {
    pub use kernel::model::record::{Entry, Record, RunResult, StepEnd};
}
pub mod reference {
    pub use kernel::model::execution::parameter::{
        Arguments as Given, InvalidValue as WrongValue, Parameter, ParameterKind,
    };
    pub use kernel::model::execution::reference::{Reference, format_value as shown, resolve};
    #[allow(deprecated)]
    pub use kernel::model::reference::give;
}
pub mod sabotage {
    pub use kernel::model::sabotage::Sabotage;
}
pub mod schedule {
    pub use kernel::model::execution::schedule::{BlackoutWindow as Blocked, Schedule};
}
pub mod settings {
    pub use kernel::model::settings::{
        FlapDamping, LocalFailover as LowerLayers, ProbeSettings, ReplicationPair, ScenarioSettings, Settings,
        WitnessSettings,
    };
}
pub mod severity {
    pub use kernel::model::response::severity::{Duty, DutyFrom, EscalationLevel as Rung, SeveritySettings};
}
pub mod slo {
    pub use kernel::model::response::slo::{ServiceSettings, Slo, SloError, SloTarget};
}
pub mod step {
    pub use kernel::model::execution::step::{Applied, CallOutcome, Observed, Outputs, Phase, StepCall, Verified};
}
pub mod terms {
    pub use kernel::model::execution::terms::{RunKind, StepEndKind as Ended, StepGuard, Terms};
}
pub mod time {
    pub use kernel::model::time::{DurationError, HumanDuration, MonoTime, Now, WallTime};
}
pub mod vote {
    pub use kernel::model::detection::vote::{Inconclusive, ReplicationEvidence, Verdict, Vote, VoteEvidence};
}
pub mod window {
    pub use kernel::model::detection::window::{BurnRate, LatencyLimit, WindowSettings};
}
