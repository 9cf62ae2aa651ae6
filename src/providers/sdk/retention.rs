//! Decides which of the backups that a step has taken are deleted.

use jiff::Timestamp;

use crate::Output;
use kernel::model::{Applied, HumanDuration};

/// After a long pause, all backups but the new one are past `keep`, and the new one may already hold the damage.
const ALWAYS_KEPT: usize = 3;

/// The output of a step that takes a backup.
pub(crate) const KEPT: Output = Output {
    name: "kept",
    meaning: "the number of backups that exist, and their times, newest first",
    sample: "2 kept: 2026-11-02T03:00:00Z, 2026-11-01T03:00:00Z",
};

/// The output of a restore, from which the age of the last verified backup is taken.
pub(crate) const TAKEN: Output =
    Output { name: "taken", meaning: "the time of the backup, or `unknown`", sample: "2026-11-01T03:30:00Z" };

/// Complete backups, newest first.
pub(crate) struct Backups<T>(Vec<(Timestamp, T)>);

impl<T> FromIterator<(Timestamp, T)> for Backups<T> {
    fn from_iter<I: IntoIterator<Item = (Timestamp, T)>>(backups: I) -> Self {
        let mut backups: Vec<_> = backups.into_iter().collect();
        backups.sort_by_key(|(taken, _)| std::cmp::Reverse(*taken));
        Self(backups)
    }
}

impl<T> Backups<T> {
    /// Returns those that are more than `keep` older than the newest. While no backup succeeds, none expires.
    pub(crate) fn expired(&self, keep: Option<HumanDuration>) -> Vec<&T> {
        let cutoff = self.0.first().zip(keep).and_then(|((newest, _), keep)| newest.checked_sub(keep.get()).ok());
        let expired = self.0.iter().skip(ALWAYS_KEPT).filter(|(taken, _)| Some(*taken) < cutoff);
        expired.map(|(_, backup)| backup).collect()
    }

    pub(crate) fn describe(&self) -> String {
        const SHOWN: usize = 7;
        let times: Vec<String> = self.0.iter().take(SHOWN).map(|(taken, _)| format!("{taken:.0}")).collect();
        let oldest = self.0.iter().skip(SHOWN).next_back().map(|(taken, _)| format!(", … {taken:.0}"));
        format!("{} kept: {}{}", self.0.len(), times.join(", "), oldest.unwrap_or_default())
    }
}

/// Returns the result of undoing a step that took a backup. An aborted run or a finished drill still needs it.
pub(crate) fn keep_backup() -> Applied {
    Applied::Accepted { evidence: "the backup is kept".into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn taken_at(seconds: &[i64]) -> Backups<i64> {
        seconds.iter().map(|second| (Timestamp::from_second(*second).unwrap(), *second)).collect()
    }

    #[test]
    fn backups_expire_by_the_newest_and_three_always_stay() {
        let keep = Some(HumanDuration::secs(30));
        assert_eq!(taken_at(&[10, 20, 30, 40, 50, 60]).expired(keep), [&20, &10]);
        assert_eq!(taken_at(&[10, 20, 30, 9000]).expired(keep), [&10]);
        assert!(taken_at(&[10, 20, 30, 9000]).expired(None).is_empty());
    }
}
