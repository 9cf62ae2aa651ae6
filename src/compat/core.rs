//! Former paths below `core`.

pub use kernel::detect::voting::ballot::{BallotRejection as Refused, BallotValidator as Juror};
pub use kernel::engine::Engine as Brain;
pub use kernel::event::{Answer, Command, Effect, Event, ReceivedVote as PeerVoteOf, Refusal};
pub use kernel::model::membership::{Membership, StepDownReason as Resigned};
pub use kernel::{Checkpoint, Recorder};
pub mod anchor {
    pub use kernel::journal::anchor::{Anchor, AnchorStatus as Fit, verify_anchors as fit};
}
pub mod ballot {
    pub use kernel::detect::voting::ballot::{
        AcceptedBallot as Counted, BallotRejection as Refused, BallotValidator as Juror,
    };
}
pub mod campaign {
    pub use kernel::journal::cluster::campaign::{
        UnverifiedJournal as Unproven, may_campaign, verify_journal as proven,
    };
}
pub mod correlate {
    pub use kernel::plan::correlation_budget;
}
pub mod drill {
    pub use kernel::model::execution::drill::is_or_comes_from;
    pub use kernel::run::drills::substitutes::{real_plans, touches_production};
}
pub mod event {
    pub use kernel::event::{Answer, Command, Effect, Event, ReceivedVote as PeerVoteOf, Refusal};
}
pub mod evidence {
    pub use kernel::journal::evidence::{Budget, MIN_SAMPLES as ENOUGH, Quantiles, Source, StepEvidence, budget};
}
pub mod given {
    pub use kernel::run::parameters::bind_parameters as given;
}
pub mod incident {
    pub use kernel::journal::state::incident::{ApprovalRequest as Asked, ApprovalResponse as Answered, Incident};
    pub use kernel::model::access::user_name as person;
}
pub mod lease {
    pub use kernel::journal::cluster::lease::{Lease, LeaseError as MayNot};
}
pub mod ledger {
    pub use kernel::journal::state::ledger::{IllegalRecord, Ledger};
}
pub mod matrix {
    pub use kernel::report::matrix::{
        Compliance as Standing, DrillView, EvidenceView, LastDrill, MatrixRow, RecoveryTimes as Measured, evidence,
    };
}
pub mod plan {
    pub use kernel::plan::{
        CriticalPath, Cycle, MAX_IN_FLIGHT as MOST_IN_FLIGHT, RecoveryBudget, ancestors, critical_path,
        default_estimate, detection_budget, precheck_budget as look_budget, recovery_budget,
        topological_order as topological,
    };
}
pub mod readiness {
    pub use kernel::report::readiness::{
        LagHistory, PlanDependency as Need, ReadinessChange as Tell, check_quorum as no_quorum, combine,
        defer_created_resources as excuse_what_is_made_before, drift, is_dispensable, lost_regions as lost, next_due,
        prove_independence as prove, readiness_change as tell,
    };
}
pub mod replay {
    pub use kernel::engine::recording::replay::{Difference, ReplayReport as Played, play};
}
pub mod report {
    pub use kernel::report::incident::{
        Approval, AuditLine, ChainedRecord as Linked, Chart, DecisionReport as Decided, Lane, LaneKind, Mark,
        ObjectiveResult as Measured, Report, RunReport, Span, StepReport, Tone, incidents,
    };
}
pub mod run_ledger {
    pub use kernel::journal::state::run::{DrillResult as Judged, RunLedger, StepLedger, StepState};
}
pub mod scorecard {
    pub use kernel::journal::state::grades::{Graded, WouldAct};
    pub use kernel::report::scorecard::{GradeCount, Scorecard, ScorecardRow, scorecard};
}
pub mod slo {
    pub use kernel::report::slo::{
        BudgetUsage as Burnt, ServiceLevel, budget_usage as burnt, format_percent as percent, format_window as days,
        levels,
    };
}
pub mod tape {
    pub use kernel::engine::recording::codec::{Frame, Writer, read};
}
pub mod told {
    pub use kernel::journal::notifications::DutyLedger;
}
pub mod values {
    pub use kernel::model::template::{render_template as fill, template_identifier as plain};
}
pub mod view {
    pub use kernel::report::view::{
        ApprovalView, DutyView, EscalationView, GuardView, IncidentView, MemberView, MembershipView, NoticeState,
        NoticeView, PlanReadinessView, ProbeView, ReadinessRequested as ReadinessAsked, ReadinessView, RunView,
        ScenarioView, SplitView, StatusView, StepStateView, StepView, TaskView, TimelineView, VantageView,
    };
}
