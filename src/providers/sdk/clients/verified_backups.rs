//! The backups that drills have proved, which retention spares.

use jiff::Timestamp;

use model::WallTime;

/// The newest backup that a passed drill of each plan has restored: its time, and the name of its file if it has one.
#[derive(Clone, Debug, Default)]
pub(crate) struct VerifiedBackups(pub(crate) Vec<(WallTime, Option<String>)>);

impl VerifiedBackups {
    pub(crate) fn contains(&self, taken: Timestamp, name: &str) -> bool {
        // A restore reports whole seconds. Only the files of `postgres.dump` have names that do not repeat.
        let file = name.rsplit('/').next().filter(|file| file.contains("RUN-"));
        self.0.iter().any(|(time, verified)| {
            time.0.abs_diff(taken.as_millisecond()) < 1000 || (file.is_some() && verified.as_deref() == file)
        })
    }
}
