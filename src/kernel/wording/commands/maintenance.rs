//! Replies to the commands that start and end maintenance windows.

use std::fmt;

use super::reply::{AnswerFact, RefusalFact};
use crate::model::RefusalCode::{BadText, BadTime, NotFound, NotNow};
use crate::model::{HumanDuration, MaintenanceScope, MaintenanceWindow, ProbeName, RefusalCode, RunId, ServiceName};
use crate::wording::worded::Worded;

/// Why a command on maintenance windows is refused.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MaintenanceRefusal<'a> {
    InvalidDuration { duration: HumanDuration },
    LongReason { limit: usize },
    TooManyWindows { limit: usize },
    NoWindow { scope: &'a MaintenanceScope, open: &'a [MaintenanceWindow] },
    NoService { service: &'a ServiceName },
    NoProbe { probe: &'a ProbeName },
}

impl RefusalFact for MaintenanceRefusal<'_> {
    fn code_and_message(&self) -> (RefusalCode, String) {
        match *self {
            Self::InvalidDuration { duration } => {
                (BadTime, format!("a maintenance window lasts more than 0s and at most 30d, not {duration}"))
            }
            Self::LongReason { limit } => (BadText, format!("the reason is longer than {limit} characters")),
            Self::TooManyWindows { limit } => {
                (NotNow, format!("{limit} maintenance windows are open: end some, or name several services in one"))
            }
            Self::NoWindow { scope, open } => {
                (NotFound, format!("no maintenance window is limited to {scope}{}", describe_open(open)))
            }
            Self::NoService { service } => {
                (NotFound, format!("there is no service `{service}`: see `failoverd status`"))
            }
            Self::NoProbe { probe } => (NotFound, format!("there is no probe `{probe}`: see `failoverd status`")),
        }
    }
}

/// The result of a command on maintenance windows.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MaintenanceAnswer<'a> {
    Started {
        window: &'a MaintenanceWindow,
        active_run: Option<&'a RunId>,
    },
    Ended {
        scope: &'a MaintenanceScope,
        open: &'a [MaintenanceWindow],
    },
    /// The reply to `resume`, with the windows that it does not end.
    StillOpen {
        resumed: &'a dyn Worded,
        open: &'a [MaintenanceWindow],
    },
}

impl AnswerFact for MaintenanceAnswer<'_> {}

impl fmt::Display for MaintenanceAnswer<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Started { window, active_run } => {
                let command = window.scope.resume_command();
                write!(f, "{window}. Its failures neither page nor fail over. To end it early: `{command}`")?;
                match active_run {
                    Some(run) => write!(f, ". Run {run} continues; to pause it: `failoverd pause --run {run}`"),
                    None => Ok(()),
                }
            }
            Self::Ended { scope, open } => write!(f, "maintenance of {scope} ended{}", describe_open(open)),
            Self::StillOpen { resumed, open } => write!(f, "{resumed}{}", describe_open(open)),
        }
    }
}

fn describe_open(windows: &[MaintenanceWindow]) -> String {
    let Some(first) = windows.first() else { return String::new() };
    let more = if windows.len() > 1 { format!(", and {} more", windows.len() - 1) } else { String::new() };
    format!(". Still open: {first} (to end it: `{}`){more}", first.scope.resume_command())
}
