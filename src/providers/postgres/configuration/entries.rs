//! Writes and takes back our lines, so that the owner's settings end as they would without us.
//!
//! Our lines go into `postgresql.auto.conf`, which the server reads last. Each hides the owner's line in another file, and
//! displaces one that the owner has written with `ALTER SYSTEM`. So a [`Record`] beside it keeps the displaced line, and
//! shows whether the hidden one has changed. It is a setting too, because `ALTER SYSTEM` drops comments.
//! <https://www.postgresql.org/docs/current/config-setting.html#CONFIG-SETTING-CONFIGURATION-FILE>

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::lines::{self, Line};

pub(crate) const AUTO_CONF: &str = "postgresql.auto.conf";

/// A line of a configuration file. It has no `Debug`, because a value may be a secret.
#[derive(Clone, Deserialize)]
pub(crate) struct SettingLine {
    /// In lower case.
    pub(crate) name: String,
    pub(crate) value: String,
    pub(crate) file: PathBuf,
    /// From 1.
    pub(crate) line: usize,
}

impl SettingLine {
    pub(super) fn is_altered(&self) -> bool {
        self.file.ends_with(AUTO_CONF)
    }
}

/// How much of the configuration could be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Visibility {
    All,
    OnlyAutoConf,
    /// The login may not read the files. Lines are then written without a record, and deleted.
    Nothing,
}

/// A change of `postgresql.auto.conf`.
pub(super) struct Edit {
    pub(super) name: String,
    /// `None` deletes the line.
    pub(super) value: Option<String>,
}

/// The value of `failoverd.overridden_NAME`.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Record {
    owners: Displaced,
    /// Our newest value, and the one before. We may be interrupted between the record and the line.
    ours: Vec<String>,
    /// The digest of the owner's lines in the other files. Earlier releases have not recorded it.
    #[serde(skip_serializing_if = "Option::is_none")]
    hidden: Option<String>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Displaced {
    value: String,
    /// False if the owner had no line in `postgresql.auto.conf`.
    is_altered: bool,
}

/// Takes the place of a digest in the record of a line that only bridges a change which the owner has made already.
const ALREADY_CHANGED: &str = "changed";

/// The lines of a server's configuration in the order in which it reads them, and the edits that are not saved yet.
pub(crate) struct Configuration {
    pub(super) entries: Vec<SettingLine>,
    pub(super) visibility: Visibility,
    /// In an order in which an interruption never loses a value of the owner's.
    pub(super) edits: Vec<Edit>,
}

fn record_name(line: Line) -> String {
    format!("{}{}", lines::RECORD.name(), line.name())
}

/// Returns a short digest, by which a change is noticed without keeping the text.
pub(crate) fn digest(text: &str) -> String {
    Sha256::digest(text).iter().take(8).map(|byte| format!("{byte:02x}")).collect()
}

impl Configuration {
    pub(super) fn new(entries: Vec<SettingLine>, visibility: Visibility) -> Self {
        Self { entries, visibility, edits: Vec::new() }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.visibility == Visibility::All
    }

    pub(crate) fn has_edits(&self) -> bool {
        !self.edits.is_empty()
    }

    /// Returns the names of the edited lines, without their records.
    pub(crate) fn edited_names(&self) -> Vec<&str> {
        self.edits
            .iter()
            .map(|edit| edit.name.as_str())
            .filter(|name| !name.starts_with(lines::RECORD.name()))
            .collect()
    }

    pub(super) fn last(&self, name: &str, is_altered: bool) -> Option<&SettingLine> {
        self.entries.iter().rfind(|entry| entry.name == name && entry.is_altered() == is_altered)
    }

    /// Returns the value in `postgresql.auto.conf`.
    pub(crate) fn altered(&self, line: Line) -> Option<&str> {
        self.last(line.name(), true).map(|entry| entry.value.as_str())
    }

    /// Returns the value in the other files.
    pub(super) fn hidden(&self, line: Line) -> Option<&str> {
        self.last(line.name(), false).map(|entry| entry.value.as_str())
    }

    /// Returns the value that the next reload or start puts into effect, unless that is the default.
    pub(crate) fn value(&self, line: Line) -> Option<&str> {
        self.altered(line).or(self.hidden(line))
    }

    /// Every login can read a record, and could guess a password from its digest.
    fn hidden_digest(&self, line: Line) -> Option<String> {
        let hidden = self.entries.iter().filter(|entry| entry.name == line.name() && !entry.is_altered());
        let values: Vec<&str> = hidden.map(|entry| entry.value.as_str()).collect();
        (self.is_complete() && line != lines::SOURCE).then(|| digest(&serde_json::json!(values).to_string()))
    }

    fn stored_record(&self, line: Line) -> Option<Record> {
        serde_json::from_str(&self.last(&record_name(line), true)?.value).ok()
    }

    /// Returns the record of a line, unless the owner has replaced or deleted that line since.
    fn record(&self, line: Line) -> Option<Record> {
        let value = self.altered(line)?;
        self.stored_record(line).filter(|record| record.ours.iter().any(|ours| ours == value))
    }

    pub(crate) fn is_ours(&self, line: Line) -> bool {
        self.record(line).is_some()
    }

    /// True if the record lists this value, whatever the line has now.
    pub(super) fn has_written(&self, line: Line, value: &str) -> bool {
        self.stored_record(line).is_some_and(|record| record.ours.iter().any(|ours| ours == value))
    }

    pub(super) fn has_record(&self, line: Line) -> bool {
        self.last(&record_name(line), true).is_some()
    }

    /// Returns the value that the files would give without our line, unless that is the default.
    pub(crate) fn owners_value(&self, line: Line) -> Option<String> {
        match self.record(line) {
            Some(record) if record.owners.is_altered => Some(record.owners.value),
            Some(_) => self.hidden(line).map(str::to_owned),
            None => self.value(line).map(str::to_owned),
        }
    }

    /// True if our line hides a change that the owner has made after it. A displaced line would have hidden it too.
    pub(crate) fn hides_change(&self, line: Line) -> bool {
        let Some(record) = self.record(line) else { return false };
        match (record.hidden, self.hidden_digest(line)) {
            (Some(then), _) if then == ALREADY_CHANGED => true,
            (Some(then), Some(now)) => then != now && !record.owners.is_altered,
            _ => false,
        }
    }

    fn edit(&mut self, name: &str, value: Option<&str>) {
        let current = self.last(name, true).map(|entry| entry.value.as_str());
        if current == value && self.visibility != Visibility::Nothing {
            return;
        }
        self.entries.retain(|entry| entry.name != name || !entry.is_altered());
        if let Some(value) = value {
            self.entries.push(SettingLine {
                name: name.to_owned(),
                value: value.to_owned(),
                file: AUTO_CONF.into(),
                line: 0,
            });
        }
        self.edits.push(Edit { name: name.to_owned(), value: value.map(str::to_owned) });
    }

    /// Writes a line without a record: one that only we use, or whose former value must never return.
    pub(crate) fn set(&mut self, line: Line, value: &str) {
        self.edit(line.name(), Some(value));
        self.forget(line);
    }

    /// Deletes a line, whoever has written it.
    pub(crate) fn delete(&mut self, line: Line) {
        self.edit(line.name(), None);
        self.forget(line);
    }

    /// Deletes the record of a line.
    pub(super) fn forget(&mut self, line: Line) {
        if self.has_record(line) {
            self.edit(&record_name(line), None);
        }
    }

    pub(crate) fn set_epoch(&mut self, epoch: u64, by: &str) {
        self.edit(&format!("{}{epoch}", lines::EPOCH.name()), Some(by));
    }

    /// Writes our line in place of the owner's, until [`Self::take_back`].
    pub(crate) fn replace(&mut self, line: Line, value: &str) {
        self.write(line, value, self.displaced(line), self.hidden_digest(line));
    }

    /// Like [`Self::replace`], for a line that holds back a change which the owner has made already.
    pub(super) fn hold_back(&mut self, line: Line, value: &str) {
        self.write(line, value, self.displaced(line), Some(ALREADY_CHANGED.to_owned()));
    }

    /// Like [`Self::replace`], and the displaced line does not return.
    pub(super) fn replace_for_good(&mut self, line: Line, value: &str) {
        self.write(line, value, Displaced::default(), self.hidden_digest(line));
    }

    /// Records that the present line is ours.
    pub(super) fn adopt(&mut self, line: Line) {
        let Some(value) = self.altered(line).map(str::to_owned) else { return };
        let stored = self.stored_record(line).unwrap_or_default();
        self.write(line, &value, stored.owners, stored.hidden.or(self.hidden_digest(line)));
    }

    fn displaced(&self, line: Line) -> Displaced {
        match (self.record(line), self.altered(line)) {
            (Some(record), _) => record.owners,
            (None, Some(value)) => Displaced { value: value.to_owned(), is_altered: true },
            (None, None) => Displaced::default(),
        }
    }

    fn write(&mut self, line: Line, value: &str, owners: Displaced, hidden: Option<String>) {
        let current = self.record(line).zip(self.altered(line));
        if current.as_ref().is_some_and(|(record, current)| *current == value && record.hidden == hidden) {
            return;
        }
        let previous = current.map(|(_, previous)| previous).filter(|previous| *previous != value);
        let ours = std::iter::once(value).chain(previous).map(str::to_owned).collect();
        if self.visibility != Visibility::Nothing {
            self.edit(&record_name(line), Some(&serde_json::json!(Record { owners, ours, hidden }).to_string()));
        }
        self.edit(line.name(), Some(value));
    }

    /// Removes our line, and puts back the one that it has displaced. A line that the owner has written since stays.
    pub(crate) fn take_back(&mut self, line: Line) {
        if let Some(Record { owners, .. }) = self.record(line) {
            self.edit(line.name(), owners.is_altered.then_some(&owners.value));
        }
        self.forget(line);
    }

    /// Gives a setting whose default is empty this value, with a line of ours only if the owner's value is another.
    pub(crate) fn ensure(&mut self, line: Line, value: &str) {
        if self.is_complete() && self.owners_value(line).unwrap_or_default() == value {
            self.take_back(line);
        } else {
            self.replace(line, value);
        }
    }

    /// Ends the read-only setting of a fence, which has no record, or of a hold.
    pub(crate) fn lift_read_only(&mut self) {
        if self.is_ours(lines::READ_ONLY) { self.take_back(lines::READ_ONLY) } else { self.delete(lines::READ_ONLY) }
    }
}
