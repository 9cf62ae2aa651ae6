//! Domain types: one for each term of the design.
//!
//! Contains names, times, health, votes, verdicts, conditions, plans, journal records, and the validated settings that
//! the engine uses. Contains no I/O, decisions or configuration parsing, and imports no other module of this crate.

pub mod access;
pub mod ballot;
pub mod condition;
pub mod declared;
pub mod drill;
pub(crate) mod exact;
pub mod extent;
pub mod facts;
pub mod grade;
pub mod guard;
pub mod health;
pub mod histogram;
pub mod ids;
pub mod loss;
pub mod membership;
pub mod notice;
pub mod objectives;
pub mod plan;
pub mod policy;
pub mod readiness;
pub mod record;
pub mod reference;
pub mod sabotage;
pub mod said;
pub mod sample_run;
pub mod schedule;
pub mod settings;
pub mod severity;
pub mod slo;
mod sql;
pub mod step;
pub mod syntax;
pub mod terms;
pub mod text;
pub mod time;
pub mod token;
pub mod touch;
pub mod vote;
pub mod window;

pub use ballot::{Ballot, BallotRequest, BallotVote};
pub use condition::{Condition, ExpectedState, Subject, Truth, Weighted};
pub use declared::Declaration;
pub use drill::{DrillPart, DrillSettings, DrillTerms, DrillVerdict, Drills};
pub use extent::{Choice, Extent, Preference, Reach};
pub use facts::{Facts, Follower, Fork, Lag, Measurement, Role};
pub use grade::Grade;
pub use guard::{Gate, GuardStop, StopReason};
pub use health::{Cause, CauseKind, Health, Meaning, Observation};
pub use ids::*;
pub use loss::{Divergence, PredictedLoss, Writes};
pub use membership::{Membership, StepDownReason};
pub use notice::{ApprovalScope, Audience, Importance, Notice, NoticeKind, Situation, Stage};
pub use objectives::{Objectives, Outlook};
pub use plan::{ActionSpec, AwsRole, EffectKind, OnError, Plan, Repeat, Retry, Step, Work};
pub use policy::{Decision, HoldReason, LossShown, Mode, OnNoAnswer, OnSilentWitnesses, Severity, Trigger};
pub use readiness::{
    Aspect, Dependency, DependencyKind, DependencyLocation, Drift, Finding, PlanReadiness, Readiness, StepCheck,
    StepReadiness,
};
pub use record::{Entry, Record, RunResult, StepEnd};
pub use reference::{Arguments, InvalidValue, Parameter, ParameterKind, Reference};
pub use sample_run::SampleRun;
pub use schedule::{BlackoutWindow, Schedule};
pub use settings::{
    FlapDamping, LocalFailover, ProbeSettings, ReplicationPair, ScenarioSettings, Settings, WitnessSettings,
};
pub use severity::{Duty, DutyFrom, EscalateUntil, EscalationLevel, SeveritySettings};
pub use slo::{ServiceSettings, Slo, SloError, SloTarget};
pub use sql::literal as sql_literal;
pub use step::{Applied, CallOutcome, Observed, Outputs, Phase, StepCall, Urgency, Verified};
pub use syntax::Syntax;
pub use terms::{RunKind, StepEndKind, StepGuard, Terms};
pub use time::{HumanDuration, MonoTime, Now, WallTime};
pub use touch::{ResourceKind, Touch, UNRESOLVED};
pub use vote::{Inconclusive, ReplicationEvidence, Verdict, Vote, VoteEvidence};
pub use window::{BurnRate, LatencyLimit, WindowSettings};
