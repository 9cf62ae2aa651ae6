//! What a replay says about a recording.

use std::fmt;

use crate::wording::worded::Worded;

/// A side of a difference that is not a plain effect, or the reason that a recording cannot be read.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ReplayText<'a> {
    OutputTwice,
    InJournal { json: &'a str },
    JournalEnds,
    Nothing,
    InvalidFrame { start: usize, error: &'a dyn Worded },
}

impl fmt::Display for ReplayText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::OutputTwice => f.write_str("an input; the recording has an output twice"),
            Self::InJournal { json } => write!(f, "in the journal: {json}"),
            Self::JournalEnds => f.write_str("nothing: the journal ends before it"),
            Self::Nothing => f.write_str("nothing"),
            Self::InvalidFrame { start, error } => write!(f, "there is no valid frame at byte {start}: {error}"),
        }
    }
}
