//! The writes that only a former primary has: why they cannot be measured, and what a reprotect has saved of them.

use std::fmt;

use super::headline::optional;
use crate::model::response::saved_copy::SavedCopy;
use crate::model::{Hold, ProbeName, RegionName, RunId};

/// Why an old primary cannot be compared with the server that was promoted in its place.
#[derive(Clone, Debug, PartialEq, derive_more::Display)]
pub(crate) enum Incomparable {
    #[display("no `primary` is named for {new} in `replication`")]
    NoPrimaryNamed { new: ProbeName },
    #[display("{old} or {new} is no longer a probe")]
    ProbeRemoved { old: ProbeName, new: ProbeName },
    #[display("{_0} does not answer")]
    NoAnswer(ProbeName),
    #[display("{old} and {new} belong to different clusters")]
    DifferentClusters { old: ProbeName, new: ProbeName },
    /// The old primary is a replica whose log is not part of the new primary's.
    #[display("{_0}")]
    OtherLineage(Hold),
    #[display("{old} is a replica, and does not stream")]
    NotStreaming { old: ProbeName },
    #[display("{new} does not report where it was promoted: it has restarted since")]
    PromotionForgotten { new: ProbeName },
    #[display("{old} has gone backwards, and has taken writes since")]
    WrittenAfterSetback { old: ProbeName },
    #[display("{old} reports no position")]
    NoPosition { old: ProbeName },
}

/// What the steps of a reprotect found in the region that they overwrote.
#[derive(Debug)]
pub(crate) struct WritesReport {
    pub(crate) region: RegionName,
    pub(crate) findings: Vec<WritesFinding>,
}

#[derive(Debug, PartialEq)]
pub(crate) struct WritesFinding {
    pub(crate) writes: OwnWrites,
    /// The step's own further sentence, without its full stop.
    pub(crate) note: Option<String>,
}

/// The writes that only the overwritten region had. `count` is the step's own figure, with its unit.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum OwnWrites {
    Nothing,
    Saved {
        count: String,
        copy: SavedCopy,
    },
    NotSaved {
        count: String,
    },
    /// None were counted, and the former data was saved all the same.
    DataSaved(SavedCopy),
    NotCounted,
}

impl WritesReport {
    /// Returns the report for a place that does not name the run otherwise.
    pub(crate) fn of_run(&self, run: &RunId) -> String {
        format!("{self} (run {run})")
    }
}

impl fmt::Display for WritesReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let region = &self.region;
        let describe = |WritesFinding { writes, note }: &WritesFinding| {
            let sentence = match writes {
                OwnWrites::Nothing => format!("Writes that only {region} had: none"),
                OwnWrites::Saved { count, copy } => format!("Writes that only {region} had: {count}, saved to {copy}"),
                OwnWrites::NotSaved { count } => format!("Writes that only {region} had: {count}, not saved"),
                OwnWrites::DataSaved(copy) => format!("The former data of {region} is saved to {copy}"),
                OwnWrites::NotCounted => format!("{region} may have data of its own"),
            };
            sentence + &optional(". ", note.as_ref(), "")
        };
        f.write_str(&self.findings.iter().map(describe).collect::<Vec<_>>().join(". "))
    }
}
