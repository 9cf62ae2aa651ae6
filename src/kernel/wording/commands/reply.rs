//! What the reply to a command is made from.

use std::fmt;

use crate::model::RefusalCode;

/// The reason that a command is refused.
pub(crate) trait RefusalFact {
    /// Returns the code for programs and the sentence for people. One match arm gives both, so they cannot disagree.
    fn code_and_message(&self) -> (RefusalCode, String);
}

/// The result of a command. An `Answer` takes no other text, so that the snapshot shows every sentence.
pub(crate) trait AnswerFact: fmt::Display {}
