//! Former paths.

pub use super::sizing::{SizeChange, Sizing};
pub use crate::detection::condition::ExpectedState as Is;
pub use crate::detection::facts::Measurement as Figure;
pub use crate::execution::parameter::{Arguments as Given, InvalidValue as WrongValue};
pub use crate::execution::readiness::{DependencyLocation as Place, StepCheck as Looked};
pub use crate::execution::schedule::BlackoutWindow as Blocked;
pub use crate::execution::terms::StepEndKind as Ended;
pub use crate::execution::touch::{ResourceKind as Thing, UNRESOLVED as OPEN};
pub use crate::legacy::entry::{Entry, Record};
pub use crate::legacy::trigger::Trigger;
pub use crate::membership::StepDownReason as Resigned;
pub use crate::response::declaration::Declaration as Declared;
pub use crate::response::notice::ApprovalScope as AskedFor;
pub use crate::response::severity::EscalationLevel as Rung;
pub use crate::settings::LocalFailover as LowerLayers;
pub(crate) mod access {
    pub use crate::access::user_name as person;
}
pub mod ballot {
    pub use crate::detection::ballot::{Ballot, BallotRequest, BallotVote};
}
pub mod condition {
    pub use crate::detection::condition::{Condition, ExpectedState as Is, Subject, Truth, Weighted};
}
pub mod declared {
    pub use crate::response::declaration::Declaration as Declared;
}
pub mod drill {
    pub use crate::{DrillPart, DrillSettings, DrillTerms, DrillVerdict, Drills};
}
pub mod extent {
    pub use crate::detection::extent::{Choice, Extent, Preference, Reach};
}
pub mod facts {
    pub use crate::detection::facts::{Facts, Follower, Lag, Measurement as Figure, Role};
}
pub mod grade {
    pub use crate::response::grade::Grade;
}
pub mod health {
    pub use crate::detection::health::{Cause, Health, Meaning, Observation};
}
pub mod histogram {
    pub use crate::detection::histogram::{BUCKETS, Bucket};
}
pub mod loss {
    pub use crate::response::loss::{Divergence, PredictedLoss, Writes};
}
pub(crate) mod membership {
    pub use crate::membership::StepDownReason as Resigned;
}
pub mod notice {
    pub use crate::response::notice::{
        ApprovalScope as AskedFor, Audience, Importance, Notice, NoticeKind, Situation, Stage,
    };
}
pub mod objectives {
    pub use crate::response::objectives::{Objectives, Outlook};
}
pub mod plan {
    pub use crate::execution::plan::{ActionSpec, AwsRole, EffectKind, OnError, Plan, Repeat, Retry, Step, Work};
}
pub mod policy {
    pub use crate::{Decision, HoldReason, LossShown, Mode, OnNoAnswer, OnSilentWitnesses, Severity, Trigger};
}
pub mod readiness {
    pub use crate::execution::readiness::{
        Aspect, Dependency, DependencyKind, DependencyLocation as Place, Drift, Finding, PlanReadiness, Readiness,
        StepCheck as Looked, StepReadiness,
    };
}
pub(crate) mod record {
    pub use crate::legacy::entry::{Entry, Record};
    pub use crate::{RunResult, StepEnd};
}
pub(crate) mod response {
    pub mod trigger {
        pub use crate::legacy::trigger::Trigger;
    }
}
pub mod reference {
    pub use crate::execution::parameter::{Arguments as Given, InvalidValue as WrongValue, Parameter, ParameterKind};
    pub use crate::execution::reference::{Reference, format_value as shown, resolve, resolve_at};
    #[deprecated = "use `execution::parameter::bind_parameters`"]
    pub fn give(parameters: &[Parameter], arguments: &Given) -> Result<Vec<Parameter>, String> {
        Ok(crate::execution::parameter::bind_parameters(parameters, arguments)?)
    }
}
pub mod said {
    pub use crate::time_format::{
        format_allowance as allowance, format_clock as clock, format_clock_seconds as second, format_dated as dated,
        format_deadline as deadline, format_span as span,
    };
}
pub mod sample_run {
    pub use crate::detection::sample_run::SampleRun;
}
pub mod schedule {
    pub use crate::execution::schedule::{BlackoutWindow as Blocked, Schedule};
}
pub(crate) mod settings {
    pub use crate::settings::LocalFailover as LowerLayers;
}
pub mod severity {
    pub use crate::response::severity::{Duty, DutyFrom, EscalateUntil, EscalationLevel as Rung, SeveritySettings};
}
pub mod slo {
    pub use crate::response::slo::{ServiceSettings, Slo, SloError, SloTarget};
}
pub mod step {
    pub use crate::execution::step::{Applied, CallOutcome, Observed, Outputs, Phase, StepCall, Urgency, Verified};
}
pub(crate) mod syntax {
    pub use crate::syntax::Escaped as Written;
}
pub mod terms {
    pub use crate::execution::terms::{RunKind, StepEndKind as Ended, StepGuard, Terms};
}
pub(crate) mod text {
    pub use crate::text::{escape_line as line, escape_lines as lines};
    #[deprecated = "use `validate_note`"]
    pub fn note(note: Option<&str>) -> Result<(), String> {
        Ok(crate::text::validate_note(note)?)
    }
}
pub mod touch {
    pub use crate::execution::touch::{ResourceKind as Thing, Touch, UNRESOLVED as OPEN};
}
pub mod vote {
    pub use crate::detection::vote::{Inconclusive, ReplicationEvidence, Verdict, Vote, VoteEvidence};
}
pub mod window {
    pub use crate::detection::window::{BurnRate, LatencyLimit, WindowSettings};
}
