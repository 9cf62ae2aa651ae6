//! Compares the histories of two servers, and counts the commits in WAL segments.
//! The format is that of `access/xlog_internal.h` and `access/xlogrecord.h`, on a little-endian machine.

use crate::postgres::agent::node::wal::{Span, segment_file, spans};

const PAGE_BYTES: usize = 8192;
/// The sizes of the header of a segment's first page, and of its other pages.
const PAGE_HEADER_BYTES: (usize, usize) = (40, 24);
/// The flag of a page that starts with the rest of a record.
const CONTINUES_RECORD: u8 = 1;
/// A record's header up to its flags and its resource manager, which are the last two bytes.
const RECORD_PREFIX_BYTES: usize = 18;
const TRANSACTION_MANAGER: u8 = 1;
/// The kinds of transaction record that a client takes as durable: COMMIT, PREPARE and COMMIT PREPARED.
const COMMIT_KINDS: [u8; 3] = [0x00, 0x10, 0x30];

/// The timelines of a server, and the end of its WAL.
#[derive(Clone, Debug)]
pub(super) struct Log {
    /// Oldest first, and never empty.
    pub(super) spans: Vec<Span>,
    pub(super) timeline: u32,
    pub(super) end: u64,
}

impl Log {
    /// `history` is the content of the history file of `timeline`.
    pub(super) fn new(timeline: u32, history: &str, end: u64) -> Self {
        Self { spans: spans(timeline, history), timeline, end }
    }

    /// Returns the position from which this log has records that `other` lacks. Timelines are the same only if they
    /// also start at the same position: clusters that were promoted separately use the same numbers.
    pub(super) fn fork_from(&self, other: &Self) -> Option<u64> {
        let pairs = self.spans.iter().zip(&other.spans);
        let shared = pairs.take_while(|(own, other)| (own.timeline, own.start) == (other.timeline, other.start)).last();
        let fork = shared.map_or(0, |(own, theirs)| own.end.unwrap_or(self.end).min(theirs.end.unwrap_or(other.end)));
        (fork < self.end).then_some(fork)
    }

    /// Returns the start of the current timeline, if that of `other` has the same number and start.
    pub(super) fn shared_timeline_start(&self, other: &Self) -> Option<u64> {
        self.spans.last().filter(|own| other.spans.last() == Some(*own)).map(|span| span.start)
    }

    /// True if Patroni would notice that this log has left `source`. It compares only the numbers of the timelines.
    pub(super) fn is_divergence_visible(&self, source: &Self) -> bool {
        let same_number = source.spans.iter().find(|span| span.timeline == self.timeline);
        same_number.is_none_or(|span| span.end.is_some_and(|end| self.end > end))
    }

    /// Returns the timelines that have a history file.
    pub(super) fn later_timelines(&self) -> Vec<u32> {
        self.spans.iter().skip(1).map(|span| span.timeline).collect()
    }

    /// Returns the file of the segment that starts at `start`.
    pub(super) fn segment_name(&self, start: u64, segment_bytes: u64) -> String {
        segment_file(&self.spans, start, segment_bytes)
    }
}

/// Counts the commits from a position on, in consecutive segments.
pub(super) struct CommitCounter {
    from: u64,
    /// The start of a record whose prefix continues on the next page.
    partial: Vec<u8>,
    pub(super) count: u64,
}

fn read_u32(bytes: &[u8], at: usize) -> Option<usize> {
    usize::try_from(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?)).ok()
}

impl CommitCounter {
    pub(super) fn new(from: u64) -> Self {
        Self { from, partial: Vec::new(), count: 0 }
    }

    /// Reads the segment that starts at `start`. It may end early.
    pub(super) fn read_segment(&mut self, start: u64, segment: &[u8]) {
        for (index, page) in segment.chunks(PAGE_BYTES).enumerate() {
            let header_bytes = if index == 0 { PAGE_HEADER_BYTES.0 } else { PAGE_HEADER_BYTES.1 };
            let _ended = self.read_page(start.saturating_add((index * PAGE_BYTES) as u64), page, header_bytes);
        }
    }

    fn read_page(&mut self, position: u64, page: &[u8], header_bytes: usize) -> Option<()> {
        let mut partial = std::mem::take(&mut self.partial);
        // A page with another address is unused, or left over from the file's earlier use.
        if page.get(8..16)? != position.to_le_bytes() {
            return None;
        }
        let mut offset = header_bytes;
        if page.get(2)? & CONTINUES_RECORD != 0 {
            if !partial.is_empty() {
                partial.extend_from_slice(page.get(offset..offset + RECORD_PREFIX_BYTES - partial.len())?);
                self.read_record(&partial);
            }
            offset += read_u32(page, 16)?.next_multiple_of(8);
        }
        loop {
            let length = read_u32(page, offset).filter(|length| *length > 0)?;
            if position.saturating_add(offset as u64) >= self.from {
                match page.get(offset..offset + RECORD_PREFIX_BYTES) {
                    Some(prefix) => self.read_record(prefix),
                    None => self.partial = page.get(offset..)?.to_vec(),
                }
            }
            offset += length.next_multiple_of(8);
        }
    }

    fn read_record(&mut self, prefix: &[u8]) {
        if let [.., flags, TRANSACTION_MANAGER] = prefix {
            self.count += u64::from(COMMIT_KINDS.contains(&(flags & 0x70)));
        }
    }
}

/// Fuzzing entry point: reads a segment whose first page has the expected address.
#[cfg(any(test, feature = "test-support"))]
pub(crate) fn fuzz_segment(data: &[u8]) {
    let start = data.get(8..).and_then(<[u8]>::first_chunk).map_or(0, |address| u64::from_le_bytes(*address));
    CommitCounter::new(0).read_segment(start, data);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timelines_are_compared_by_their_fork_points() {
        let source = Log::new(2, "1\t0/100", 0x900);
        for (log, fork, is_visible) in [
            (Log::new(1, "", 0x100), None, false),
            (Log::new(1, "", 0x180), Some(0x100), true),
            (Log::new(2, "1\t0/100", 0x800), None, false),
            (Log::new(2, "1\t0/180", 0x200), Some(0x100), false),
            (Log::new(2, "1\t0/80", 0xA00), Some(0x80), false),
            (Log::new(3, "1\t0/180\n2\t0/200", 0x280), Some(0x100), true),
        ] {
            assert_eq!((log.fork_from(&source), log.is_divergence_visible(&source)), (fork, is_visible), "{log:?}");
        }
        let log = Log::new(2, "1\t0/2000010", 0x300_0000);
        let names = [1 << 24, 2 << 24].map(|start| log.segment_name(start, 1 << 24));
        assert_eq!(names, ["000000010000000000000001", "000000020000000000000002"]);
    }

    #[test]
    fn commit_whose_header_spans_two_pages_is_counted() {
        let mut wal = vec![0; 2 * PAGE_BYTES];
        let mut write = |at: usize, bytes: &[u8]| wal[at..at + bytes.len()].copy_from_slice(bytes);
        // A commit, an abort that fills the page but for 8 bytes, and a commit across the page boundary.
        write(40, &[34]);
        write(56, &[0x80, TRANSACTION_MANAGER]);
        write(80, &8104_u32.to_le_bytes());
        write(96, &[0x20, TRANSACTION_MANAGER]);
        write(PAGE_BYTES - 8, &[34]);
        write(PAGE_BYTES + 2, &[CONTINUES_RECORD]);
        write(PAGE_BYTES + 8, &8192_u64.to_le_bytes());
        write(PAGE_BYTES + 16, &[26]);
        write(PAGE_BYTES + 32, &[0, TRANSACTION_MANAGER]);
        for (from, count) in [(0, 2), (80, 1), (8192, 0)] {
            let mut counter = CommitCounter::new(from);
            counter.read_segment(0, &wal);
            assert_eq!(counter.count, count, "from {from}");
        }
    }
}
