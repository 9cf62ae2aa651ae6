//! Per-day counters for incident and run ids.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The next number for each id prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IdCounters(BTreeMap<String, u64>);

impl IdCounters {
    /// Records that `id` has been assigned.
    pub(crate) fn record(&mut self, id: &str) {
        let Some((prefix, number)) = id.rsplit_once('-') else { return };
        // `u64::MAX` has no successor, so an id with that number is ignored.
        if let Some(next) = number.parse::<u64>().ok().and_then(|number| number.checked_add(1)) {
            let counter = self.0.entry(format!("{prefix}-")).or_default();
            *counter = next.max(*counter);
        }
    }

    /// Returns the next id with this prefix.
    pub(crate) fn next(&self, prefix: &str) -> String {
        format!("{prefix}{:03}", self.0.get(prefix).copied().unwrap_or(1))
    }
}

#[cfg(test)]
mod tests {
    use super::IdCounters;

    #[test]
    fn next_id_follows_highest_of_same_day() {
        let next = |ids: &[&str]| {
            let mut counters = IdCounters::default();
            ids.iter().for_each(|id| counters.record(id));
            counters.next("INC-20260730-")
        };
        assert_eq!(next(&[]), "INC-20260730-001");
        assert_eq!(next(&["INC-20260730-002", "INC-20260730-001", "INC-20260731-009"]), "INC-20260730-003");
        assert_eq!(next(&["INC-20260730-4294967295"]), "INC-20260730-4294967296");
        assert_eq!(next(&["INC-20260730-18446744073709551615", "RUN-20260730-7", "other"]), "INC-20260730-001");
    }
}
