//! The methods of a released record.

use crate::encoding::kind_and_details;
use crate::legacy::entry::{Entry, Record};
use crate::legacy::translate::decode;
use crate::record::StoredEntry;
use crate::{JournalEntry, JournalRecord, WallTime};

#[doc(hidden)]
impl Record {
    pub fn decode_or_command(&self) -> JournalRecord {
        let stored = StoredEntry::Legacy(serde_json::to_string(&self.entry).unwrap_or_default().into());
        JournalRecord { seq: self.seq, at: self.at, entry: self.entry.decode_or_command(), stored }
    }
}

#[doc(hidden)]
impl Entry {
    /// For the functions that cannot fail. To them, a change that does not parse is a plain command.
    pub fn decode_or_command(&self) -> JournalEntry {
        decode(self.clone()).unwrap_or_else(|_| self.clone().into())
    }

    pub fn kind_and_details(&self) -> (String, String) {
        kind_and_details(&Record { seq: 0, at: WallTime(0), entry: self.clone() }.decode_or_command())
    }
}
