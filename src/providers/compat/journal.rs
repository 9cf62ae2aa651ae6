//! The journal's trait over the released view of its records.

use std::sync::{Mutex, PoisonError};

use crate::sdk::traits::{AddressedNotice, JournalError, Outbox};
use model::Record;

#[cfg_attr(clippy, deprecated = "use `failoverd::store::journal::JournalStore`")]
pub trait Journal: Send {
    fn sound(&self) -> Result<(), JournalError>;
    fn newest(&self) -> Option<(u64, String)>;
    fn append(&mut self, records: &[Record]) -> Result<(), JournalError>;
    fn append_and_tell(
        &mut self,
        records: &[Record],
        notices: &[AddressedNotice],
        outbox: &Mutex<dyn Outbox>,
    ) -> Result<(), JournalError> {
        let mut outbox = outbox.lock().unwrap_or_else(PoisonError::into_inner);
        notices.iter().try_for_each(|addressed| outbox.put(&addressed.routes, &addressed.notice))?;
        drop(outbox);
        self.append(records)
    }
    fn replicate(&mut self, records: &[Record]) -> Result<(), JournalError> {
        let newest_seq = self.newest().map_or(0, |(seq, _)| seq);
        let first_new = records.iter().position(|record| record.seq > newest_seq).unwrap_or(records.len());
        self.append(&records[first_new..])
    }
    fn replay(&mut self) -> Result<Vec<Record>, JournalError>;
}
