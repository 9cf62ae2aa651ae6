//! The errors of building and executing an action.

use std::error::Error;

use super::authority::Denied;
use crate::sdk::failure::{Failure, FailureKind, WriteFailure};
use model::{Applied, Observed, Verified};

/// The reason that a phase of an action ended early.
///
/// A read fails with a [`Failure`] and a write with a [`WriteFailure`], so `?` keeps the two apart (S8).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ActionError {
    /// A read or a precondition failed. The write was not sent.
    #[error(transparent)]
    NotSent(#[from] Failure),
    /// The target was written under a higher epoch. The write was not sent.
    #[error("{0}")]
    Fenced(String),
    /// The permit was refused. The write was not sent.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// The write was sent, and it failed or its outcome is unknown.
    #[error(transparent)]
    Write(#[from] WriteFailure),
}

impl ActionError {
    /// Creates the error of a precondition that will not hold on a retry either. The reason is kept verbatim.
    pub fn refused(reason: impl Into<String>) -> Self {
        Self::NotSent(Failure { kind: FailureKind::Refused, code: None, reason: reason.into() })
    }

    /// Rewrites the failure of a read or a write, for example to redact it or to add context.
    #[must_use]
    pub fn map_failure(self, rewrite: impl FnOnce(Failure) -> Failure) -> Self {
        match self {
            Self::NotSent(failure) => Self::NotSent(rewrite(failure)),
            Self::Write(WriteFailure(failure)) => Self::Write(WriteFailure(rewrite(failure))),
            Self::Fenced(_) | Self::Denied(_) => self,
        }
    }

    /// Treats a failed read as a failed write, for a phase whose earlier writes may have taken effect.
    #[must_use]
    pub fn after_write(self) -> Self {
        match self {
            Self::NotSent(failure) => Self::Write(WriteFailure(failure)),
            other => other,
        }
    }

    /// Leaves the step in doubt whatever the error is, because its `change` is in effect. The next attempt must not
    /// repeat that change, or a permanent error would never fail the step.
    pub(crate) fn after_change(self, change: &str) -> Self {
        Self::Write(WriteFailure(Failure::unknown(format!("{change}, but: {self}"))))
    }

    /// Converts the error to a plain failure. Being fenced is a permanent failure.
    pub fn into_failure(self) -> Result<Failure, Denied> {
        match self {
            Self::NotSent(failure) | Self::Write(WriteFailure(failure)) => Ok(failure),
            Self::Fenced(reason) => Ok(Failure::refused(reason)),
            Self::Denied(denied) => Err(denied),
        }
    }

    /// Converts the error to the result of `observe`.
    pub fn into_observed(self) -> Observed {
        match self {
            Self::NotSent(failure) | Self::Write(WriteFailure(failure)) => failure.into_observed(),
            Self::Fenced(reason) => Observed::Impossible { reason },
            Self::Denied(denied) => Observed::Unknown { reason: denied.to_string() },
        }
    }

    /// Converts the error to the result of `apply` or `compensate`.
    pub fn into_applied(self) -> Result<Applied, Denied> {
        match self {
            Self::NotSent(failure) => Ok(failure.into_not_sent()),
            Self::Fenced(reason) => Ok(Applied::Refused { reason, again: false }),
            Self::Denied(denied) => Err(denied),
            Self::Write(failure) => Ok(failure.into_applied()),
        }
    }

    /// Converts the error to the result of `verify`.
    pub fn into_verified(self) -> Verified {
        match self {
            Self::NotSent(failure) | Self::Write(WriteFailure(failure)) => failure.into_verified(),
            Self::Fenced(reason) => Verified::Failed { reason },
            Self::Denied(denied) => Verified::NotYet { evidence: denied.to_string() },
        }
    }
}

/// The reason that an action cannot be built from its parameters.
#[derive(Debug, thiserror::Error)]
pub enum ParameterError {
    /// A parameter has an unusable value.
    #[error("`{value}` is not {expected}")]
    InvalidValue {
        /// The value as written.
        value: String,
        /// The kind of value required, such as "the name of a table".
        expected: &'static str,
    },
    /// The parameters break the given rule, such as "`body` and `json` exclude each other".
    #[error("{0}")]
    Constraint(&'static str),
    /// A count exceeds the range that the APIs accept.
    #[error("{0} is too many")]
    CountTooLarge(u64),
    /// The parameters fail a check that configuration validation also reports.
    #[error("{message}; {fix}")]
    Rejected {
        /// The problem.
        message: String,
        /// The remedy.
        fix: &'static str,
    },
    /// An error that is specific to the provider.
    #[error(transparent)]
    Provider(Box<dyn Error + Send + Sync>),
}

impl ParameterError {
    /// Creates a [`ParameterError::InvalidValue`].
    pub fn invalid(value: impl Into<String>, expected: &'static str) -> Self {
        Self::InvalidValue { value: value.into(), expected }
    }

    /// Creates a [`ParameterError::Rejected`].
    pub fn rejected((message, fix): (String, &'static str)) -> Self {
        Self::Rejected { message, fix }
    }

    /// Creates a [`ParameterError::Provider`].
    pub fn provider(error: impl Error + Send + Sync + 'static) -> Self {
        Self::Provider(Box::new(error))
    }
}
