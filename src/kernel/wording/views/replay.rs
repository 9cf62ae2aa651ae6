//! What a replay says about a recording.

use crate::wording::worded::Worded;

/// A side of a difference that is not a plain effect, or the reason that a recording cannot be read.
#[derive(Clone, Copy, Debug, derive_more::Display)]
pub(crate) enum ReplayText<'a> {
    #[display("an input; the recording has an output twice")]
    OutputTwice,
    #[display("in the journal: {json}")]
    InJournal { json: &'a str },
    #[display("nothing: the journal ends before it")]
    JournalEnds,
    #[display("nothing")]
    Nothing,
    #[display("there is no valid frame at byte {start}: {error}")]
    InvalidFrame { start: usize, error: &'a dyn Worded },
}
