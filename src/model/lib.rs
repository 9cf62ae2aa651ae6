//! Domain types: one for each term of the design.
//!
//! Contains names, times, health, votes, verdicts, conditions, plans, journal records, and the validated settings that
//! the engine uses. Contains no I/O, decisions or configuration parsing.
//!
//! The kernel re-exports this crate as `kernel::model`. The providers need nothing else of the kernel, so a change to a
//! decision does not compile them again.

#![warn(unreachable_pub)]

pub mod access;
mod compat;
pub mod detection;
#[doc(hidden)]
pub mod encoding;
mod entry;
pub mod execution;
pub mod ids;
#[doc(hidden)]
pub mod indexes;
mod journal_format;
#[doc(hidden)]
pub mod legacy;
pub mod membership;
pub mod record;
mod refusal_code;
mod released_view;
pub mod response;
pub mod sabotage;
#[doc(hidden)]
pub mod serde_helpers;
pub mod settings;
pub mod syntax;
pub mod template;
pub mod text;
pub mod time;
pub mod time_format;
pub mod token;

pub use detection::ballot::{Ballot, BallotRequest, BallotVote};
pub use detection::condition::{Condition, ExpectedState, Subject, Truth, Weighted};
pub use detection::extent::{Choice, Extent, Preference, Reach};
pub use detection::facts::{Announcement, Facts, Follower, Fork, Lag, Measurement, OffsetUnit, ProbeFacts, Role};
#[allow(deprecated, reason = "the released path")]
pub use detection::health::Observation;
pub use detection::health::{Cause, CauseKind, Health, Meaning, ProbeObservation};
pub use detection::sample_run::SampleRun;
pub use detection::symptom::Symptom;
pub use detection::vote::{Inconclusive, ReplicationEvidence, Verdict, Vote, VoteEvidence};
pub use detection::window::{BurnRate, LatencyLimit, WindowSettings};
pub use entry::JournalEntry;
pub use execution::drill::{DrillSettings, DrillTerms, DrillVerdict, Drills};
pub use execution::guard::{Gate, GuardStop, StopReason};
pub use execution::parameter::{Arguments, BindError, InvalidValue, Parameter, ParameterKind};
pub use execution::plan::{ActionSpec, AwsRole, EffectKind, OnError, Plan, Repeat, Retry, Step, Work};
pub use execution::readiness::{
    Aspect, Dependency, DependencyKind, DependencyLocation, Drift, Finding, PlanReadiness, Readiness, StepCheck,
    StepReadiness,
};
pub use execution::reference::Reference;
pub use execution::result::{RunResult, StepEnd};
pub use execution::schedule::{BlackoutWindow, Schedule};
pub use execution::sizing::{Adjustment, AdjustmentKind};
pub use execution::step::{Applied, Blocker, CallOutcome, Observed, Outputs, Phase, StepCall, Urgency, Verified};
pub use execution::target::{Assignment, Assignments, RoleServer, StepRoles};
pub use execution::terms::{DrillPart, RunKind, StepEndKind, StepGuard, Terms};
pub use execution::touch::{ResourceKind, Touch, UNRESOLVED};
pub use ids::*;
#[doc(hidden)]
pub use journal_format::JournalFormat;
pub use membership::{Membership, StepDownReason};
pub use record::JournalRecord;
#[doc(hidden)]
pub use refusal_code::RefusalCode;
pub use response::abort::{Abort, AbortCause};
pub use response::alert::{Alert, AlertCause, AlertKey, AlertLabels, AlertStatus};
pub use response::declaration::Declaration;
pub use response::event_change::EventChange;
pub use response::grade::Grade;
pub use response::hold::{Hold, PolicyDecision, RequestReason};
pub use response::hold_reason::HoldReason;
pub use response::loss::{Divergence, PredictedLoss, Writes};
pub use response::maintenance::{
    MAX_MAINTENANCE, MaintenanceScope, MaintenanceStart, MaintenanceWindow, PlannedMaintenance,
};
pub use response::notice::{ApprovalScope, Audience, Importance, Notice, NoticeKind, Situation, Stage};
pub use response::objectives::{Objectives, Outlook};
pub use response::policy::{Decision, LossShown, Mode, OnNoAnswer, OnSilentWitnesses, Severity};
pub use response::purpose::{Purpose, Requester};
pub use response::roles::{Placement, RegionPair, SwitchoverSchedule};
pub use response::service_roles::{PendingResize, ServiceRoles};
pub use response::severity::{Duty, DutyFrom, EscalateUntil, EscalationLevel, SeveritySettings};
pub use response::slo::{ServiceSettings, Slo, SloError, SloTarget};
pub use settings::{
    FlapDamping, LocalFailover, ProbeSettings, ReplicationPair, ScenarioSettings, Settings, WitnessSettings,
};
pub use syntax::sql::literal as sql_literal;
pub use syntax::{EscapeError, Syntax};
#[doc(hidden)]
pub use time::parse_time;
pub use time::{HumanDuration, MonoTime, Now, WallTime};

#[doc(hidden)]
pub use crate::compat::paths::*;
