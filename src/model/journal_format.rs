//! The versions of the journal's format.

/// A version of the journal's format. Each adds records that earlier releases cannot replay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[doc(hidden)]
pub enum JournalFormat {
    /// One run at a time.
    SerialRuns = 1,
    /// Runs side by side, and the pause of one run.
    ConcurrentRuns = 2,
    /// Epochs that this journal never granted.
    SkippedEpochs = 3,
    /// Records that hold each fact in a field of its own. The earlier formats are those of `journal::legacy`.
    #[default]
    Typed = 4,
}

impl JournalFormat {
    /// Returns the newest known format that a reader of format `number` can replay.
    #[doc(hidden)]
    pub fn readable_by(number: u32) -> Self {
        match number {
            0 | 1 => Self::SerialRuns,
            2 => Self::ConcurrentRuns,
            3 => Self::SkippedEpochs,
            _ => Self::Typed,
        }
    }
}
