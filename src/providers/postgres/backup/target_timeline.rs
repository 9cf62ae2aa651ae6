//! Chooses the timeline that a recovery follows. PostgreSQL's default is the newest in the archive, and a test restore
//! that kept its `archive_command` has put its own there.
//! <https://www.postgresql.org/docs/current/runtime-config-wal.html#GUC-RECOVERY-TARGET-TIMELINE>

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::time::Instant;

use super::lineage::{TIMELINE, ask};
use crate::postgres::client::{Session, connect};
use crate::postgres::replication::timeline::{CONTROL_FILE_TIMELINE_QUERY, ancestors, history_query};
use crate::sdk::clients::Failure;
use crate::sdk::config::SecretText;

#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub(crate) enum TargetTimeline {
    /// The newest in the archive.
    #[display("the newest timeline in the archive")]
    Latest,
    /// That of the base backup.
    #[display("its own timeline")]
    Current,
    #[display("timeline {_0} of the live server")]
    Number(u32),
}

impl TargetTimeline {
    /// Returns the value of `recovery_target_timeline`.
    pub(crate) fn setting(self) -> String {
        match self {
            Self::Latest => "latest".into(),
            Self::Current => "current".into(),
            Self::Number(timeline) => timeline.to_string(),
        }
    }
}

#[derive(Clone)]
pub(crate) struct LiveServer {
    pub(super) url: SecretText,
    pub(super) ca_file: Option<PathBuf>,
}

impl LiveServer {
    pub(super) async fn read_history(&self, deadline: Instant) -> Result<LiveHistory, Failure> {
        LiveHistory::read(&connect(&self.url, self.ca_file.as_deref(), deadline).await?, deadline).await
    }
}

impl LiveHistory {
    pub(crate) async fn read(session: &Session, deadline: Instant) -> Result<Self, Failure> {
        let system = session.query_value("SELECT system_identifier::text FROM pg_control_system()", deadline).await?;
        let timeline = match ask(session, TIMELINE, deadline).await? {
            Some(of_primary) => of_primary.parse(),
            None => u32::from_str_radix(&session.query_value(CONTROL_FILE_TIMELINE_QUERY, deadline).await?, 16),
        };
        let (Ok(system), Ok(timeline)) = (system.parse(), timeline) else {
            return Err(Failure::refused("its system identifier or its timeline is not a number"));
        };
        let ancestors = match ask(session, &history_query(timeline), deadline).await? {
            Some(history) => ancestors(&history).map(|(ancestor, _)| ancestor).collect(),
            // Most logins may not read that file. An ancestor has a lower number.
            None => (timeline.saturating_sub(MAX_GUESSED_ANCESTORS)..timeline).collect(),
        };
        Ok(Self { system, timeline, ancestors })
    }
}

const MAX_GUESSED_ANCESTORS: u32 = 1000;

pub(crate) struct LiveHistory {
    /// The system identifier, which all copies of a cluster share.
    system: i64,
    pub(crate) timeline: u32,
    ancestors: Vec<u32>,
}

impl LiveHistory {
    /// Returns the timeline for the base backup in `data_directory`: the live server's newest that the archive has. A
    /// promoted standby may archive elsewhere, and PostgreSQL refuses a timeline without its history file.
    pub(super) fn target(&self, data_directory: &Path, archive: &Path) -> io::Result<TargetTimeline> {
        // The first field of `ControlFileData`, in the byte order of the machine.
        let mut system = [0; 8];
        File::open(data_directory.join("global/pg_control"))?.read_exact(&mut system)?;
        if i64::from_ne_bytes(system) != self.system {
            // The rows go into another cluster, as in a drill.
            return Ok(TargetTimeline::Latest);
        }
        Ok(self.newest_in(archive))
    }

    pub(crate) fn newest_in(&self, archive: &Path) -> TargetTimeline {
        let is_archived = |timeline: &u32| {
            ["history", "history.gz"].iter().any(|suffix| archive.join(format!("{timeline:08X}.{suffix}")).exists())
        };
        let newest = self.ancestors.iter().copied().chain([self.timeline]).rfind(is_archived);
        newest.map_or(TargetTimeline::Current, TargetTimeline::Number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn target_is_the_newest_archived_timeline_of_the_same_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        std::fs::create_dir(dir.join("global")).unwrap();
        std::fs::write(dir.join("global/pg_control"), 77_i64.to_ne_bytes()).unwrap();
        for file in ["00000002.history", "0000000A.history.gz", "0000000B.history"] {
            std::fs::write(dir.join(file), "").unwrap();
        }
        let target = |system, ancestors: &[u32], timeline| {
            LiveHistory { system, timeline, ancestors: ancestors.to_vec() }.target(dir, dir).unwrap()
        };
        assert_eq!(target(77, &[], 1), TargetTimeline::Current);
        assert_eq!(target(77, &[1, 2], 10), TargetTimeline::Number(10));
        assert_eq!(target(77, &[1, 2], 12), TargetTimeline::Number(2));
        assert_eq!(target(78, &[], 1), TargetTimeline::Latest);
    }
}
