//! Stranded writes: those that a former primary acknowledged and its successor never received.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::parameters::Output;
use super::phases::sanitize_output;
use model::Outputs;

/// The writes that only a rejoining server had, and where they were saved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StrandedWrites {
    /// The number of writes, or `None` if they cannot be counted.
    pub count: Option<u64>,
    /// The location of the copy, or `None` if there was nothing to save or the writes were discarded.
    pub saved_to: Option<String>,
}

impl StrandedWrites {
    /// The server had nothing of its own.
    pub const NONE: Self = Self { count: Some(0), saved_to: None };

    /// The outputs of an action that makes a server a standby.
    pub const OUTPUTS: &'static [Output] = &[
        Output {
            name: "stranded",
            meaning: "the writes that only this server had, such as `12 transactions`; `0` if there were none",
            sample: "0",
        },
        Output {
            name: "saved_to",
            meaning: "where those writes were saved; empty if there were none, or if they were discarded",
            sample: "/var/lib/failoverd/stranded",
        },
    ];

    /// Returns the values of [`Self::OUTPUTS`]. `unit` is a plural, such as `transactions`.
    pub fn outputs(&self, unit: &str) -> Outputs {
        let count = match self.count {
            Some(0) => "0".to_owned(),
            Some(1) => format!("1 {}", unit.trim_end_matches('s')),
            Some(count) => format!("{count} {unit}"),
            None => format!("an unknown number of {unit}"),
        };
        Outputs::from([
            ("stranded".to_owned(), count),
            ("saved_to".to_owned(), sanitize_output(self.saved_to.as_deref().unwrap_or_default())),
        ])
    }

    /// Combines the result of a repeated attempt with that of an earlier one. The earlier attempt saw the server before
    /// anything was changed, so its count stands.
    #[must_use]
    pub fn after(self, earlier: Option<Self>) -> Self {
        let Some(earlier) = earlier.filter(|earlier| *earlier != Self::NONE) else { return self };
        let saved_to = match (earlier.saved_to, self.saved_to) {
            (Some(first), Some(second)) if first != second => Some(format!("{first}, {second}")),
            (first, second) => first.or(second),
        };
        Self { count: earlier.count, saved_to }
    }
}

impl fmt::Display for StrandedWrites {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.count {
            Some(0) => return f.write_str("it had no writes of its own"),
            Some(1) => f.write_str("1 stranded write was")?,
            Some(count) => write!(f, "{count} stranded writes were")?,
            None => f.write_str("an unknown number of stranded writes were")?,
        }
        match &self.saved_to {
            Some(location) => write!(f, " saved to {location}"),
            None => f.write_str(" discarded"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_attempt_keeps_what_the_first_one_saved() {
        let saved = |count, path: &str| StrandedWrites { count, saved_to: Some(path.into()) };
        assert_eq!(StrandedWrites::NONE.after(Some(saved(Some(7), "/a"))), saved(Some(7), "/a"));
        assert_eq!(saved(None, "/b").after(Some(saved(Some(7), "/a"))), saved(Some(7), "/a, /b"));
        assert_eq!(saved(Some(2), "/b").after(Some(StrandedWrites::NONE)), saved(Some(2), "/b"));
        assert_eq!(saved(None, "/b").outputs("writes")["stranded"], "an unknown number of writes");
    }
}
