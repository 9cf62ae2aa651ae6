//! The texts that the engine stores in journal records, and that timelines and reports show.

use crate::model::{RegionName, VantageId};
use crate::wording::headline::optional;
use crate::wording::worded::Worded;

/// The reason, the evidence or the result in a record.
#[derive(Clone, Copy, Debug, derive_more::Display)]
pub(crate) enum RecordText<'a> {
    /// Who has closed an incident, or aborted a drill.
    #[display("by {by}{}", optional(": ", *note, ""))]
    ByOperator { by: &'a str, note: Option<&'a str> },
    #[display("refused: {refusal}")]
    CommandRefused { refusal: &'a dyn Worded },
    #[display("interrupted by {by}")]
    StepInterrupted { by: &'a str },
    #[display("approved by {by}")]
    StepApproved { by: &'a str },
    #[display("done by {by}{}", optional(": ", *note, ""))]
    TaskDone { by: &'a str, note: Option<&'a str> },
    #[display("{by} has chosen {region}")]
    RegionChosen { by: &'a str, region: &'a RegionName },
    #[display("the leader changed during the call")]
    LeaderChangedInCall,
    #[display("{member} leads without the cluster")]
    LeadsWithoutCluster { member: &'a VantageId },
    #[display("the daemon exited during the call")]
    DaemonExitedInCall,
    #[display("refused: not permitted")]
    CommandNotPermitted,
}
