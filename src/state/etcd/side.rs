//! The records of a member that leads without the cluster: lines of JSON beside its copy. The copy stays a part of the
//! cluster's journal, whatever that turns out to hold.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use crate::ports::JournalError;
use crate::state::schema::beside;
use kernel::journal::grants::Grants;
use kernel::model::{Record, WallTime};

/// What the cluster does not have yet.
pub struct SideJournal {
    path: PathBuf,
    records: Vec<Record>,
    /// Who may call, while this member leads without the cluster.
    pub(super) grants: Option<Grants>,
}

impl SideJournal {
    pub(super) fn open(copy: &Path) -> Result<Self, JournalError> {
        let path = beside(copy, ".apart");
        let wrong = |why: String| JournalError::Open {
            path: path.display().to_string(),
            reason: format!(
                "{why}; it says what this member did without the cluster: run `failoverd pause` on another member, then move it away"
            ),
        };
        let text = read(&path).map_err(|error| wrong(error.to_string()))?;
        // A line without its end was not durable, so nothing was done on it.
        let lines = text.split_inclusive(|byte| *byte == b'\n').filter(|line| line.ends_with(b"\n"));
        let records =
            lines.map(serde_json::from_slice).collect::<Result<_, _>>().map_err(|error| wrong(error.to_string()))?;
        Ok(Self { path, records, grants: None })
    }

    /// All of them.
    pub fn records(&self) -> &[Record] {
        &self.records
    }

    /// Is there anything that the cluster has to learn?
    pub fn is_apart(&self) -> bool {
        self.grants.is_some() || !self.records.is_empty()
    }

    /// From now on the journal is written here, behind `journal` and what is here.
    pub fn enter(&mut self, journal: &[Record]) {
        let grants = self.grants.insert(Grants::default());
        journal.iter().chain(&self.records).for_each(|record| grants.apply(&record.entry));
    }

    /// No call is permitted by it any more.
    pub fn leave(&mut self) {
        self.grants = None;
    }

    /// Holds these in place of what it had.
    ///
    /// # Errors
    /// [`JournalError::Write`].
    pub fn replace(&mut self, records: Vec<Record>) -> Result<(), JournalError> {
        lines(&records).and_then(|text| replace(&self.path, &text)).map_err(|error| self.failed(&error))?;
        self.records = records;
        Ok(())
    }

    /// Keeps a copy for people, and says where.
    ///
    /// # Errors
    /// [`JournalError::Write`].
    pub fn keep(&self, at: WallTime) -> Result<PathBuf, JournalError> {
        let path = beside(&self.path, &format!(".{}", at.0));
        lines(&self.records).and_then(|text| replace(&path, &text)).map_err(|error| self.failed(&error))?;
        Ok(path)
    }

    pub(super) fn append(&mut self, records: &[Record]) -> Result<(), JournalError> {
        if records.is_empty() {
            return Ok(());
        }
        let write = || {
            let mut file = OpenOptions::new().append(true).open(&self.path)?;
            file.write_all(&lines(records)?)?;
            file.sync_data()
        };
        write().map_err(|error| self.failed(&error))?;
        if let Some(grants) = &mut self.grants {
            records.iter().for_each(|record| grants.apply(&record.entry));
        }
        self.records.extend_from_slice(records);
        Ok(())
    }

    fn failed(&self, error: &io::Error) -> JournalError {
        JournalError::Write { path: self.path.display().to_string(), reason: error.to_string() }
    }
}

fn lines(records: &[Record]) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    for record in records {
        serde_json::to_writer(&mut text, record)?;
        text.push(b'\n');
    }
    Ok(text)
}

/// A file that is not there is an empty one.
pub(super) fn read(path: &Path) -> io::Result<Vec<u8>> {
    match std::fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        other => other,
    }
}

/// After a crash the file is the old one or the new one.
pub(super) fn replace(path: &Path, text: &[u8]) -> io::Result<()> {
    let new = beside(path, ".new");
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
    file.write_all(text)?;
    file.sync_all()?;
    std::fs::rename(new, path)?;
    path.parent().map_or(Ok(()), |folder| File::open(folder)?.sync_all())
}

#[cfg(test)]
mod tests {
    use super::*;
    use kernel::journal::adopt::pause;

    #[test]
    fn a_write_that_was_cut_off_is_left_out_and_damage_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let copy = folder.path().join("member.db");
        let records = [pause(0, WallTime(1)), pause(1, WallTime(2))];
        let mut side = SideJournal::open(&copy).unwrap();
        side.replace(Vec::new()).unwrap();
        side.append(&records).unwrap();
        let text = read(&side.path).unwrap();
        for kept in 0..=text.len() {
            std::fs::write(&side.path, &text[..kept]).unwrap();
            assert_eq!(SideJournal::open(&copy).unwrap().records(), &records[..kept * 2 / text.len()]);
        }
        std::fs::write(&side.path, &text[1..]).unwrap();
        assert!(SideJournal::open(&copy).is_err_and(|error| error.to_string().contains("member.db.apart")));
    }
}
