//! Public paths and names of earlier releases, so that programs written against them keep compiling. Do not use them in
//! new code. The modules here mirror the former layout; a module that still exists re-exports its mirror.

#![allow(missing_docs, deprecated, clippy::all, reason = "each item is documented and linted under its present name")]

pub(crate) mod command;
pub(crate) mod journal;
mod methods;
mod observation;
pub(crate) mod predictions;
pub(crate) mod records;

pub use crate::detect::voting::ballot::{BallotRejection as Refused, BallotValidator as Juror};
pub use crate::engine::Engine as Brain;
pub use crate::event::ReceivedVote as PeerVoteOf;
pub use crate::journal::legacy::events::{Effect, Event};
pub use crate::model::membership::StepDownReason as Resigned;
pub mod brain {
    pub use crate::engine::Engine as Brain;
    pub mod replay {
        pub use crate::engine::recording::replay::{Difference, ReplayReport as Played, play};
    }
    pub mod tape {
        pub use crate::engine::recording::codec::{Frame, Writer, read};
    }
}
pub(crate) mod detect {
    pub mod anchor {
        pub use crate::journal::anchor::{Anchor, AnchorStatus as Fit, verify_anchors as fit};
    }
    pub mod ballot {
        pub use crate::detect::voting::ballot::{
            AcceptedBallot as Counted, BallotRejection as Refused, BallotValidator as Juror,
        };
    }
}
pub(crate) mod event {
    pub use crate::event::ReceivedVote as PeerVoteOf;
    pub use crate::journal::legacy::events::{Effect, Event};
    pub mod rights {
        pub use crate::event::permissions::{RULES, Rule, rule_for as rule_of};
    }
}
pub(crate) mod plan {
    pub use super::predictions::{outlooks, region_outlooks, resolver_time, resolver_time_of};
    pub use crate::plan::recovery_schedule::{
        DelayedRecovery as Late, ScheduledRecovery as Back, delayed_recoveries as late_together,
        schedule_recoveries as back_together,
    };
    pub use crate::plan::{
        TightestService as Tightest, Units as SharedDatabases, target_region as new_region,
        with_target_scenarios as with_new_homes,
    };
    pub mod arithmetic {
        pub use crate::plan::{
            CriticalPath, Cycle, MAX_IN_FLIGHT as MOST_IN_FLIGHT, RecoveryBudget, ancestors, critical_path,
            default_estimate, detection_budget, precheck_budget as look_budget, recovery_budget,
            topological_order as topological,
        };
    }
}
pub(crate) mod report {
    pub(crate) mod incident {
        pub use crate::compat::records::{ChainedRecord, ChainedRecord as Linked, incidents};
        pub use crate::report::incident::{DecisionReport as Decided, ObjectiveResult as Measured};
    }
    pub mod known {
        pub use crate::report::incident_context::IncidentContext as Known;
    }
    pub(crate) mod matrix {
        pub use crate::compat::predictions::evidence;
        pub use crate::report::matrix::{Compliance as Standing, RecoveryTimes as Measured};
    }
    pub(crate) mod readiness {
        pub use crate::report::readiness::{
            PlanDependency as Need, ReadinessChange as Tell, check_quorum as no_quorum,
            defer_created_resources as excuse_what_is_made_before, discount_outage_findings as excuse_the_outage,
            lost_regions as lost, prove_independence as prove, readiness_change as tell,
        };
    }
    pub(crate) mod slo {
        pub use crate::report::slo::{
            BudgetUsage as Burnt, budget_usage as burnt, format_percent as percent, format_window as days,
        };
    }
    pub(crate) mod view {
        pub use crate::report::view::ReadinessRequested as ReadinessAsked;
    }
}
pub(crate) mod run {
    pub mod drill {
        pub use crate::model::execution::drill::is_or_comes_from;
    }
    pub mod given {
        pub use crate::run::parameters::{
            ActionFacts, bind_parameters as given, touches_from_target as named_by_target,
        };
    }
    pub mod stand_ins {
        pub use crate::run::drills::substitutes::{real_plans, touches_production};
    }
    pub mod values {
        pub use crate::model::template::{render_template as fill, template_identifier as plain};
    }
}
