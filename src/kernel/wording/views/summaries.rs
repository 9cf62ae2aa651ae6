//! The lines in the body of a summary.

use std::time::Duration;

use crate::model::time_format::format_span;
use crate::model::{HumanDuration, RunId, ServiceName};

/// A line about the services that a summary stands for.
#[derive(Clone, Copy, Debug, derive_more::Display)]
pub(crate) enum SummaryLine<'a> {
    #[display("and {count} more: `failoverd services`")]
    More { count: usize },
    #[display("{service}: back after {}", format_span(*downtime))]
    Back { service: &'a ServiceName, downtime: Duration },
    #[display("{service}: back after {} (RTO {rto}, run {run})", format_span(*downtime))]
    BackByRun { service: &'a ServiceName, downtime: Duration, rto: HumanDuration, run: &'a RunId },
}
