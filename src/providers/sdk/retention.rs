//! Decides which of the backups that a step has taken are deleted.

use jiff::Timestamp;

use crate::Output;
use crate::sdk::clients::verified_backups::VerifiedBackups;
use model::{Applied, HumanDuration};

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

/// The output of a restore by which its dump is recognized, also after it was copied or uploaded.
pub(crate) const FILE: Output =
    Output { name: "file", meaning: "the name of the dump's file, or `unknown`", sample: "shop.dump" };

/// The times and names of complete backups, newest first.
pub(crate) struct Backups(Vec<(Timestamp, String)>);

impl FromIterator<(Timestamp, String)> for Backups {
    fn from_iter<I: IntoIterator<Item = (Timestamp, String)>>(backups: I) -> Self {
        let mut backups: Vec<_> = backups.into_iter().collect();
        backups.sort_by_key(|(taken, _)| std::cmp::Reverse(*taken));
        Self(backups)
    }
}

impl Backups {
    /// Returns those that are more than `keep` older than the newest. While no backup succeeds, none expires, and while
    /// none passes a drill, the last that did stays.
    pub(crate) fn expired(&self, keep: Option<HumanDuration>, verified: &VerifiedBackups) -> Vec<&String> {
        let cutoff = self.0.first().zip(keep).and_then(|((newest, _), keep)| newest.checked_sub(keep.get()).ok());
        let old = self.0.iter().skip(ALWAYS_KEPT).filter(|(taken, _)| Some(*taken) < cutoff);
        old.filter(|(taken, name)| !verified.contains(*taken, name)).map(|(_, name)| name).collect()
    }

    pub(crate) fn describe(&self) -> String {
        const SHOWN: usize = 7;
        let times: Vec<String> = self.0.iter().take(SHOWN).map(|(taken, _)| format!("{taken:.0}")).collect();
        let oldest = self.0.iter().skip(SHOWN).next_back().map(|(taken, _)| format!(", … {taken:.0}"));
        format!("{} kept: {}{}", self.0.len(), times.join(", "), oldest.unwrap_or_default())
    }
}

/// Returns the observation of a backup that is yet to be taken. Without an earlier state, the engine would not undo the
/// step, and would report the backup as a change that is left.
pub(crate) fn backup_not_taken(evidence: String) -> model::Observed {
    model::Observed::NotDone { evidence, before: model::execution::step::DISPOSABLE.into() }
}

/// Returns the result of undoing a step that took a backup. An aborted run or a finished drill still needs it.
pub(crate) fn keep_backup() -> Applied {
    Applied::Accepted { evidence: "the backup is kept".into() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::WallTime;

    fn taken_at(seconds: &[i64]) -> Backups {
        seconds.iter().map(|second| (Timestamp::from_second(*second).unwrap(), format!("a/RUN-{second}"))).collect()
    }

    #[test]
    fn backups_expire_by_the_newest_and_three_always_stay() {
        let (keep, none) = (Some(HumanDuration::secs(30)), &VerifiedBackups::default());
        assert_eq!(taken_at(&[10, 20, 30, 40, 50, 60]).expired(keep, none), ["a/RUN-20", "a/RUN-10"]);
        assert_eq!(taken_at(&[10, 20, 30, 9000]).expired(keep, none), ["a/RUN-10"]);
        assert!(taken_at(&[10, 20, 30, 9000]).expired(None, none).is_empty());
    }

    #[test]
    fn backup_that_passed_a_drill_stays_by_its_time_or_its_file() {
        let verified = VerifiedBackups(vec![(WallTime(10_000), None), (WallTime(0), Some("RUN-30".into()))]);
        let backups = taken_at(&[10, 20, 30, 9000, 9001, 9002]);
        assert_eq!(backups.expired(Some(HumanDuration::secs(30)), &verified), ["a/RUN-20"]);
    }
}
