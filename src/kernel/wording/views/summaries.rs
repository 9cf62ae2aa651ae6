//! The lines in the body of a summary.

use std::fmt;
use std::time::Duration;

use crate::model::time_format::format_span;
use crate::model::{HumanDuration, RunId, ServiceName};

/// A line about the services that a summary stands for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SummaryLine<'a> {
    More { count: usize },
    Back { service: &'a ServiceName, downtime: Duration },
    BackByRun { service: &'a ServiceName, downtime: Duration, rto: HumanDuration, run: &'a RunId },
}

impl fmt::Display for SummaryLine<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::More { count } => write!(f, "and {count} more: `failoverd services`"),
            Self::Back { service, downtime } => write!(f, "{service}: back after {}", format_span(downtime)),
            Self::BackByRun { service, downtime, rto, run } => {
                write!(f, "{service}: back after {} (RTO {rto}, run {run})", format_span(downtime))
            }
        }
    }
}
