//! The amounts of writes that people are shown, and that the situation has only as classes.

use std::time::Duration;

use crate::decide::placement::service_state::Writes;
use crate::model::HumanDuration;

/// An amount of writes, as the time in which they were acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Amount {
    None,
    UpTo(Duration),
    Unknown,
}

impl Amount {
    pub(super) fn of(span: Duration) -> Self {
        if span.is_zero() { Self::None } else { Self::UpTo(span) }
    }

    /// True if a person who has allowed this loss has accepted the amount. Any allowance accepts an unknown one.
    pub(crate) fn is_accepted(self, allowed: Option<HumanDuration>) -> bool {
        match self {
            Self::None => true,
            Self::UpTo(span) => allowed.is_some_and(|allowed| span <= allowed.get()),
            Self::Unknown => allowed.is_some(),
        }
    }

    pub(super) fn class(self, limit: Self) -> Writes {
        match self {
            Self::None => Writes::None,
            _ if self <= limit => Writes::WithinRpo,
            Self::UpTo(_) => Writes::BeyondRpo,
            Self::Unknown => Writes::Unknown,
        }
    }
}
