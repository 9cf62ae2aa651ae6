//! Records written by a member that leads in standalone mode, stored as JSON lines next to its replica. The replica
//! itself stays a prefix of the cluster's journal, whatever that turns out to contain.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use crate::store::schema::with_suffix;
use kernel::journal::state::grants::Grants;
use kernel::model::{JournalRecord, WallTime};
use providers::sdk::traits::JournalError;

/// The records that etcd does not have yet.
pub struct StandaloneJournal {
    path: PathBuf,
    records: Vec<JournalRecord>,
    /// The released views of `records`, once they have been asked for.
    #[allow(deprecated, reason = "a released method lends them")]
    pub(crate) views: OnceLock<Vec<kernel::model::Record>>,
    /// The epochs that may make calls. `Some` while this member leads in standalone mode.
    pub(super) grants: Option<Grants>,
}

impl StandaloneJournal {
    pub(super) fn open(replica_path: &Path) -> Result<Self, JournalError> {
        let path = with_suffix(replica_path, ".apart");
        let open_error = |reason: String| JournalError::Open {
            path: path.display().to_string(),
            reason: format!(
                "{reason}; it says what this member did without the cluster: run `failoverd pause` on another member, then move it away"
            ),
        };
        let contents = read_or_empty(&path).map_err(|error| open_error(error.to_string()))?;
        // An unterminated line was never durable, so nothing acted on it.
        let lines = contents.split_inclusive(|byte| *byte == b'\n').filter(|line| line.ends_with(b"\n"));
        let records = lines
            .map(serde_json::from_slice)
            .collect::<Result<_, _>>()
            .map_err(|error| open_error(error.to_string()))?;
        Ok(Self { path, records, views: OnceLock::new(), grants: None })
    }

    /// Returns all standalone records.
    #[doc(hidden)]
    pub fn unmerged(&self) -> &[JournalRecord] {
        &self.records
    }

    /// Returns true if this member is in standalone mode or has records that etcd lacks.
    pub fn is_standalone(&self) -> bool {
        self.grants.is_some() || !self.records.is_empty()
    }

    /// Enters standalone mode. New records are written here, after `journal` and the existing standalone records.
    #[doc(hidden)]
    pub fn begin(&mut self, journal: &[JournalRecord]) {
        let grants = self.grants.insert(Grants::default());
        journal.iter().chain(&self.records).for_each(|record| grants.track(&record.entry));
    }

    /// Leaves standalone mode, which then permits no more calls.
    pub fn leave(&mut self) {
        self.grants = None;
    }

    /// Replaces the stored records.
    #[doc(hidden)]
    pub fn set_unmerged(&mut self, records: Vec<JournalRecord>) -> Result<(), JournalError> {
        to_json_lines(&records)
            .and_then(|contents| write_atomically(&self.path, &contents))
            .map_err(|error| self.write_error(&error))?;
        self.records = records;
        self.views.take();
        Ok(())
    }

    /// Saves a copy for operators and returns its path.
    pub fn save_copy(&self, at: WallTime) -> Result<PathBuf, JournalError> {
        let path = with_suffix(&self.path, &format!(".{}", at.0));
        to_json_lines(&self.records)
            .and_then(|contents| write_atomically(&path, &contents))
            .map_err(|error| self.write_error(&error))?;
        Ok(path)
    }

    pub(super) fn append(&mut self, records: &[JournalRecord]) -> Result<(), JournalError> {
        if records.is_empty() {
            return Ok(());
        }
        let write = || {
            let mut file = OpenOptions::new().append(true).open(&self.path)?;
            file.write_all(&to_json_lines(records)?)?;
            file.sync_data()
        };
        write().map_err(|error| self.write_error(&error))?;
        if let Some(grants) = &mut self.grants {
            records.iter().for_each(|record| grants.track(&record.entry));
        }
        self.records.extend_from_slice(records);
        self.views.take();
        Ok(())
    }

    fn write_error(&self, error: &io::Error) -> JournalError {
        JournalError::Write { path: self.path.display().to_string(), reason: error.to_string() }
    }
}

fn to_json_lines(records: &[JournalRecord]) -> io::Result<Vec<u8>> {
    let mut contents = Vec::new();
    for record in records {
        serde_json::to_writer(&mut contents, record)?;
        contents.push(b'\n');
    }
    Ok(contents)
}

/// Reads a file, treating a missing one as empty.
pub(super) fn read_or_empty(path: &Path) -> io::Result<Vec<u8>> {
    match std::fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        other => other,
    }
}

/// Replaces a file atomically: after a crash it has either the old or the new contents.
pub(super) fn write_atomically(path: &Path, contents: &[u8]) -> io::Result<()> {
    let temp_path = with_suffix(path, ".new");
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&temp_path)?;
    file.write_all(contents)?;
    file.sync_all()?;
    std::fs::rename(temp_path, path)?;
    path.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all())
}

#[cfg(test)]
mod tests {
    use super::*;
    use kernel::journal::cluster::adopt::standalone_pause;
    use kernel::model::JournalFormat;

    #[test]
    fn torn_write_is_dropped_and_corruption_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let replica_path = dir.path().join("member.db");
        let records = [
            standalone_pause(JournalFormat::SerialRuns, 0, WallTime(1)),
            standalone_pause(JournalFormat::Typed, 1, WallTime(2)),
        ];
        let mut standalone = StandaloneJournal::open(&replica_path).unwrap();
        standalone.set_unmerged(Vec::new()).unwrap();
        standalone.append(&records).unwrap();
        let contents = read_or_empty(&standalone.path).unwrap();
        for length in 0..=contents.len() {
            std::fs::write(&standalone.path, &contents[..length]).unwrap();
            assert_eq!(
                StandaloneJournal::open(&replica_path).unwrap().unmerged(),
                &records[..contents[..length].iter().filter(|byte| **byte == b'\n').count()]
            );
        }
        std::fs::write(&standalone.path, &contents[1..]).unwrap();
        assert!(
            StandaloneJournal::open(&replica_path).is_err_and(|error| error.to_string().contains("member.db.apart"))
        );
    }
}
