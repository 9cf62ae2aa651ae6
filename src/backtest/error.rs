//! The error of a backtest.

/// A backtest error. The message is one line and contains no secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BacktestError {
    /// The input, such as a file or flag, is invalid.
    #[error("{0}")]
    Given(String),
    /// A data source did not respond or returned an error.
    #[error("{0}")]
    Failed(String),
}

impl BacktestError {
    /// Creates an invalid-input error.
    pub fn invalid_input(message: impl Into<String>) -> Self {
        Self::Given(message.into())
    }
}
