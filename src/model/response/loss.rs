//! Actual and predicted data loss, in bytes and transactions.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ids::ProbeName;
use crate::time::{HumanDuration, WallTime};

/// An amount of writes, as far as the source reports it.
#[serde_with::skip_serializing_none]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Writes {
    /// Bytes of the source's log (PostgreSQL's WAL, Redis' replication stream); not of its tables.
    pub bytes: Option<u64>,
    /// Transactions that changed data. Aborted ones count too, so this is an upper bound on the number lost.
    pub transactions: Option<u64>,
}

impl Writes {
    /// No writes.
    pub const NONE: Self = Self { bytes: Some(0), transactions: Some(0) };

    /// Returns true if neither count is known.
    pub fn is_unknown(&self) -> bool {
        self.bytes.is_none() && self.transactions.is_none()
    }

    /// Returns the sum. A count is unknown if it is unknown in either operand.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        let sum = |a: Option<u64>, b: Option<u64>| Some(a?.saturating_add(b?));
        Self { bytes: sum(self.bytes, other.bytes), transactions: sum(self.transactions, other.transactions) }
    }
}

impl fmt::Display for Writes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let transactions = self.transactions.map(|count| match count {
            1 => "1 transaction".to_owned(),
            count => format!("{count} transactions"),
        });
        let parts: Vec<String> = self.bytes.map(format_bytes).into_iter().chain(transactions).collect();
        f.pad(&if parts.is_empty() { "not counted".to_owned() } else { parts.join(", ") })
    }
}

/// Formats a byte count in decimal units: `512 B`, `1.5 kB`, `20 MB`.
pub(super) fn format_bytes(count: u64) -> String {
    const UNITS: [&str; 5] = ["kB", "MB", "GB", "TB", "PB"];
    if count < 1000 {
        return format!("{count} B");
    }
    #[expect(clippy::cast_precision_loss, reason = "two digits are shown")]
    let mut value = count as f64;
    let mut unit = "B";
    for next in UNITS {
        if value < 999.5 {
            break;
        }
        (value, unit) = (value / 1000.0, next);
    }
    if value < 9.95 { format!("{value:.1} {unit}") } else { format!("{value:.0} {unit}") }
}

/// The data that a failover would lose now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PredictedLoss {
    /// The time span of the lost writes; `None` if unknown.
    pub time: Option<HumanDuration>,
    /// The amount of the lost writes.
    pub writes: Writes,
}

impl fmt::Display for PredictedLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.time {
            Some(time) => write!(f, "{time}")?,
            None => f.write_str("an unknown time")?,
        }
        if self.writes.is_unknown() { Ok(()) } else { write!(f, " ({})", self.writes) }
    }
}

/// Writes that an old primary has and its promoted replacement lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Divergence {
    /// The probe of the old primary.
    pub old: ProbeName,
    /// The probe of the new primary.
    pub new: ProbeName,
    /// Writes that only the old primary has. Bytes alone are not a loss, because a restarted server writes to its log
    /// by itself.
    pub writes: Writes,
    /// Time from the last transaction that the new primary inherited to the last one on the old primary. `None` if the
    /// old primary does not track commit times (`track_commit_timestamp`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<HumanDuration>,
    /// The time of the observation.
    pub seen: WallTime,
}

impl Divergence {
    /// Returns true if no writes were lost.
    pub fn is_none(&self) -> bool {
        self.writes.bytes == Some(0) || self.writes.transactions == Some(0)
    }
}

impl fmt::Display for Divergence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { old, new, writes, time, .. } = self;
        if self.is_none() {
            return write!(f, "{old} has no transaction that {new} lacks");
        }
        write!(f, "{old} has {writes} that {new} lacks")?;
        time.map_or(Ok(()), |time| write!(f, ", of {time}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_formatted_with_two_digits() {
        let formatted =
            [0, 999, 1000, 1449, 9_949, 9_950, 20_400, 999_499, 999_500, 1_000_000, u64::MAX].map(format_bytes);
        assert_eq!(
            formatted,
            ["0 B", "999 B", "1.0 kB", "1.4 kB", "9.9 kB", "10 kB", "20 kB", "999 kB", "1.0 MB", "1.0 MB", "18447 PB"]
        );
    }

    #[test]
    fn unknown_count_propagates_through_sum() {
        let writes = Writes { bytes: Some(5), transactions: None };
        assert_eq!(writes.and(Writes::NONE), writes);
        assert!(writes.and(Writes::default()).is_unknown());
    }
}
