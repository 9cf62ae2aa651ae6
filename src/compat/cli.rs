//! Former paths below `cli`.

pub(crate) mod args {
    pub use crate::cli::commands::history::{
        audit::AuditCommand as Audit, backtest::BacktestArgs as Backtest, matrix::MatrixArgs, replay::ReplayArgs,
        report::ReportArgs,
    };
    pub use crate::cli::commands::operate::failover::{FailbackArgs as Failback, FailoverArgs as Failover};
    pub use crate::cli::commands::operate::step::{StepArgs as StepName, StepCommand as StepVerb};
    pub use crate::cli::commands::operate::{
        approve::ApproveArgs as Approve, drill::DrillArgs, execute::ExecuteArgs as Execute,
        follow_up::FollowUpCommand as FollowUpVerb, mode::ModeArg, readiness::ReadinessArgs as Readiness,
    };
    pub use crate::cli::commands::setup::certs::CertsCommand as Certs;
    pub use crate::cli::commands::setup::man::ManArgs;
    pub use crate::cli::options::{DEFAULT_CONFIG, Global};
}
pub mod args_declare {
    pub use crate::cli::commands::operate::declare::{DeclareArgs as Declare, Since};
}
pub mod args_region {
    pub use crate::cli::options::RegionArgs as OfRegion;
}
pub mod backtest {
    pub use crate::cli::commands::history::backtest::backtest;
}
pub mod check {
    pub use crate::cli::commands::setup::check::check;
    pub use crate::cli::context::{load_options, load_or_report as load_or_tell};
}
pub mod cluster {
    pub use crate::cli::commands::cluster::ClusterCommand as ClusterVerb;
}
pub mod drill {
    pub use crate::cli::commands::history::matrix::matrix;
}
pub mod dryrun {
    pub use crate::cli::commands::setup::dry_run::plan;
}
pub mod init {
    pub use crate::cli::commands::setup::init::InitArgs;
}
pub mod readiness {
    pub use crate::cli::commands::operate::readiness::readiness;
}
pub(crate) mod render {
    pub mod backtest {
        pub use crate::cli::render::history::backtest::render_backtest;
    }
    pub mod changes {
        pub use crate::cli::render::operate::changes::{render_changes, render_run_changes};
    }
    pub mod check {
        pub use crate::cli::render::setup::check::{Objective, PlannedTime, objectives, render_objectives};
    }
    pub mod drill {
        pub use crate::cli::render::operate::drill::{render_confirmation as render_going, render_drills};
    }
    pub mod evidence {
        pub use crate::cli::render::setup::evidence::render_budgets;
    }
    pub mod explain {
        pub use crate::cli::render::operate::explain::render_explain;
    }
    pub mod incident {
        pub use crate::cli::render::operate::incident::{render_incident, render_incidents};
    }
    pub mod matrix {
        pub use crate::cli::render::history::matrix::{render_html, render_markdown, render_matrix};
    }
    pub mod members {
        pub use crate::cli::render::operate::members::{render_members, render_membership as membership};
    }
    pub mod people {
        pub use crate::cli::render::operate::follow_ups::{
            render_follow_ups as render_duties, render_notices, render_open_items as people,
        };
    }
    pub mod plan {
        pub use crate::cli::render::setup::plan::{DryRun, DryStep, StepObservation as Look, render_plan};
    }
    pub mod readiness {
        pub use crate::cli::render::operate::readiness::render_readiness;
    }
    pub mod run {
        pub use crate::cli::render::operate::run::{
            mark, render_active, render_run, render_runs, state_label as state_word,
        };
    }
    pub mod scorecard {
        pub use crate::cli::render::history::scorecard::{render_markdown, render_scorecard, render_slo, slo_lines};
    }
    pub mod status {
        pub use crate::cli::render::operate::status::{
            format_decision as decision, render_full_status as render_whole_status, render_status, truth_label as truth,
        };
    }
    pub mod story {
        pub use crate::cli::render::setup::narrative::describe_scenarios as stories;
    }
    pub(crate) mod style {
        pub use crate::cli::render::style::{render_table as lines, sanitize as clean};
    }
    pub(crate) mod time {
        pub use crate::cli::render::time::{time_of_day as clock, timestamp as moment};
        pub use kernel::model::time_format::{format_span as span, format_whole_seconds as whole};
    }
}
pub mod scorecard {
    pub use crate::cli::commands::history::grade::{GradeArg, GradeArgs};
    pub use crate::cli::commands::history::scorecard::{ScorecardArgs, scorecard};
}
pub mod show {
    pub use crate::cli::exit::not_found as unknown;
}
pub mod token {
    pub use crate::cli::commands::setup::token::{RoleArg, TokenCommand as TokenVerb};
}
pub mod watch {
    pub use crate::cli::commands::operate::watch::Until;
}
