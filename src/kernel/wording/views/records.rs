//! The texts that the engine stores in journal records, and that timelines and reports show.

use std::fmt;

use crate::model::{RegionName, VantageId};
use crate::wording::headline::optional;
use crate::wording::worded::Worded;

/// The reason, the evidence or the result in a record.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RecordText<'a> {
    /// Who has closed an incident, or aborted a drill.
    ByOperator {
        by: &'a str,
        note: Option<&'a str>,
    },
    CommandRefused {
        refusal: &'a dyn Worded,
    },
    StepInterrupted {
        by: &'a str,
    },
    StepApproved {
        by: &'a str,
    },
    TaskDone {
        by: &'a str,
        note: Option<&'a str>,
    },
    RegionChosen {
        by: &'a str,
        region: &'a RegionName,
    },
    LeaderChangedInCall,
    LeadsWithoutCluster {
        member: &'a VantageId,
    },
    DaemonExitedInCall,
    CommandNotPermitted,
}

impl fmt::Display for RecordText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::ByOperator { by, note } => write!(f, "by {by}{}", optional(": ", note, "")),
            Self::CommandRefused { refusal } => write!(f, "refused: {refusal}"),
            Self::StepInterrupted { by } => write!(f, "interrupted by {by}"),
            Self::StepApproved { by } => write!(f, "approved by {by}"),
            Self::TaskDone { by, note } => write!(f, "done by {by}{}", optional(": ", note, "")),
            Self::RegionChosen { by, region } => write!(f, "{by} has chosen {region}"),
            Self::LeaderChangedInCall => f.write_str("the leader changed during the call"),
            Self::LeadsWithoutCluster { member } => write!(f, "{member} leads without the cluster"),
            Self::DaemonExitedInCall => f.write_str("the daemon exited during the call"),
            Self::CommandNotPermitted => f.write_str("refused: not permitted"),
        }
    }
}
