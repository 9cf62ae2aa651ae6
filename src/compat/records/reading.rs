//! The released functions that read a journal.

use std::ops::RangeInclusive;
use std::path::Path;

use crate::store::{read_chain, read_journal, read_last, read_span};
use kernel::model::{Entry, JournalRecord, Record};
use providers::sdk::traits::JournalError;

fn to_views(chain: Vec<(JournalRecord, String)>) -> Vec<(Record, String)> {
    chain.into_iter().map(|(record, checksum)| (record.into(), checksum)).collect()
}

#[cfg_attr(clippy, deprecated = "use `read_journal`")]
pub fn read_records(path: &Path) -> Result<Vec<Record>, JournalError> {
    Ok(read_journal(path)?.into_iter().map(Into::into).collect())
}

#[cfg_attr(clippy, deprecated = "use `read_last`")]
pub fn read_newest(path: &Path, limit: Option<usize>) -> Result<Vec<Record>, JournalError> {
    Ok(read_last(path, limit)?.into_iter().map(Into::into).collect())
}

#[cfg_attr(clippy, deprecated = "use `read_chain`")]
pub fn read_with_checksums(path: &Path) -> Result<Vec<(Record, String)>, JournalError> {
    read_chain(path).map(to_views)
}

#[cfg_attr(clippy, deprecated = "use `read_span`")]
pub fn read_range(
    path: &Path,
    range: RangeInclusive<u64>,
    filter: impl Fn(&Entry) -> bool,
) -> Result<Vec<(Record, String)>, JournalError> {
    read_span(path, range, |entry| filter(&entry.clone().into())).map(to_views)
}
