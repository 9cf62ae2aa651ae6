//! Tells two timelines apart that have the same number and start.
//!
//! Two standbys with the same last write are promoted at the same position, one after the other, and get equal history
//! files. If the second is later promoted again, the first looks like its ancestor. `pg_rewind` and streaming both believe
//! that: they would keep the first one's pages, and lose its writes without a word. Only the WAL itself differs, because
//! each promotion and each commit records its time.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Instant;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::wal::{Span, segment_file};
use crate::postgres::client::Session;
use crate::sdk::clients::Failure;

/// One page of WAL.
const SAMPLE_BYTES: u64 = 8192;

/// The last WAL that two servers share, if their histories tell the truth.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Sample {
    /// The start of the timeline. If the servers differ in the sample, they share nothing from here on.
    pub(crate) timeline_start: u64,
    position: u64,
    length: u64,
    segment_bytes: u64,
}

impl Sample {
    /// Takes each server's timelines, and the end of its WAL. Returns `None` if they share no WAL after a promotion.
    pub(crate) fn new(own: (&[Span], u64), source: (&[Span], u64), segment_bytes: u64) -> Option<Self> {
        let pairs = own.0.iter().zip(source.0);
        let (shared, theirs) =
            pairs.take_while(|(own, other)| (own.timeline, own.start) == (other.timeline, other.start)).last()?;
        let end = shared.end.unwrap_or(own.1).min(theirs.end.unwrap_or(source.1));
        let segment_start = end.checked_sub(1)?.checked_div(segment_bytes)? * segment_bytes;
        let position = end.saturating_sub(SAMPLE_BYTES).max(segment_start).max(shared.start);
        (shared.timeline > 1 && position < end).then(|| Self {
            timeline_start: shared.start,
            position,
            length: end - position,
            segment_bytes,
        })
    }

    fn file(&self, spans: &[Span]) -> String {
        format!("pg_wal/{}", segment_file(spans, self.position - self.offset(), self.segment_bytes))
    }

    fn offset(&self) -> u64 {
        self.position % self.segment_bytes
    }

    /// Reads it from a server that runs. Returns `None` if the segment is gone.
    pub(crate) async fn fetch(
        &self,
        session: &Session,
        spans: &[Span],
        deadline: Instant,
    ) -> Result<Option<Vec<u8>>, Failure> {
        let (file, offset, length) = (self.file(spans), self.offset(), self.length);
        let sql = format!(
            "SELECT coalesce(translate(encode(pg_read_binary_file('{file}', {offset}, {length}, true), 'base64'), \
             E'\\n', ''), '')"
        );
        let bytes = STANDARD.decode(session.query_value(&sql, deadline).await?);
        let bytes = bytes.map_err(|_| Failure::unknown("postgres: invalid base64"))?;
        Ok(Some(bytes).filter(|bytes| bytes.len() as u64 == length))
    }

    /// Reads it from a data directory. Returns `None` if the segment is gone.
    pub(super) fn read(&self, data_dir: &Path, spans: &[Span]) -> Option<Vec<u8>> {
        let mut bytes = vec![0; usize::try_from(self.length).ok()?];
        File::open(data_dir.join(self.file(spans))).ok()?.read_exact_at(&mut bytes, self.offset()).ok()?;
        Some(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::super::wal::spans;
    use super::*;

    #[test]
    fn sample_ends_where_the_first_server_leaves_the_shared_timeline() {
        let sample = |own: (u32, &str, u64), source: (u32, &str)| {
            let found = Sample::new((&spans(own.0, own.1), own.2), (&spans(source.0, source.1), 0x90_0000), 1 << 20)?;
            Some((found.position, found.length))
        };
        let source = (3, "1\t0/100\n2\t0/100010");
        assert_eq!(sample((1, "", 0x200), source), None, "nobody was promoted to the first timeline");
        assert_eq!(sample((2, "1\t0/100", 0x100), source), None);
        assert_eq!(sample((2, "1\t0/100", 0x180), source), Some((0x100, 0x80)));
        assert_eq!(sample((2, "1\t0/100", 0x10_0000), source), Some((0xF_E000, 0x2000)));
        assert_eq!(sample((2, "1\t0/100", 0x20_0000), source), Some((0x10_0000, 0x10)));
    }
}
