//! The former error of reading an epoch-fenced target. Use `ActionError`.

use crate::sdk::failure::Failure;
use model::{Applied, Observed, Verified};

/// The reason that reading an epoch-fenced target gave no usable result.
pub enum Halt {
    /// The read failed.
    Blind(Failure),
    /// The target was written under a higher epoch.
    Overtaken(String),
}

impl From<Failure> for Halt {
    fn from(failure: Failure) -> Self {
        Self::Blind(failure)
    }
}

impl Halt {
    /// Converts the error to the result of `observe`.
    pub fn observed(self) -> Observed {
        match self {
            Self::Blind(failure) => failure.into_observed(),
            Self::Overtaken(reason) => Observed::Impossible { reason },
        }
    }

    /// Converts the error to the result of an `apply` whose mutating call was not sent.
    pub fn not_sent(self) -> Applied {
        match self {
            Self::Blind(failure) => failure.into_not_sent(),
            Self::Overtaken(reason) => Applied::Refused { reason, again: false },
        }
    }

    /// Converts the error to the result of `verify`.
    pub fn verified(self) -> Verified {
        match self {
            Self::Blind(failure) => failure.into_verified(),
            Self::Overtaken(reason) => Verified::Failed { reason },
        }
    }
}
