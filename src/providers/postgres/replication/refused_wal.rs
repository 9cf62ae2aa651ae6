//! Notices a standby that has received WAL which does not continue its own.
//!
//! A primary that returns from an older disk writes other records at positions that its standby has replayed already.
//! Once it has passed the standby's position, no number shows that any more. But the standby then receives bytes that are
//! not the next record, refuses them, and waits for ever. It has the only copy of the writes in between.
//! <https://github.com/postgres/postgres/blob/master/src/include/access/xlogrecord.h>

use std::time::{Duration, Instant};

use super::timeline::WAL_PAGE_BYTES;
use crate::postgres::client::Session;
use crate::sdk::failure::Failure;

/// The sizes of the header of a segment's first page, of any other page, and of a record.
const LONG_PAGE_HEADER: u64 = 40;
const PAGE_HEADER: u64 = 24;
const RECORD_HEADER: u64 = 24;
const SECOND_LOOK: Duration = Duration::from_millis(30);
/// No record is longer.
const MAX_RECORD_BYTES: u64 = 1 << 30;

/// Selects the positions, the size of a segment, and the bytes at the end of the replay, once that waits for more WAL.
pub(crate) const NEXT_RECORD: &str = "SELECT concat_ws(' ', replayed, received, size, \
      encode(pg_read_binary_file('pg_wal/' || file, replayed % size, 64, true), 'hex')) \
    FROM (SELECT (pg_last_wal_replay_lsn() - '0/0')::bigint AS replayed, \
        (pg_last_wal_receive_lsn() - '0/0')::bigint AS received, \
        pg_size_bytes(current_setting('wal_segment_size')) AS size) AS positions, \
      LATERAL (SELECT max(name) AS file FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{24}$' AND right(name, 16) = \
        upper(lpad(to_hex(replayed >> 32), 8, '0') || lpad(to_hex(replayed % 4294967296 / size), 8, '0'))) AS segment \
    WHERE received > replayed AND EXISTS (SELECT FROM pg_stat_activity WHERE backend_type = 'startup' \
      AND wait_event = 'RecoveryRetrieveRetryInterval')";

/// Fails for such a standby. Its receiver has begun at the start of the segment, and has overwritten the last records that
/// were replayed. A promotion reads the last one again, and ends in a panic; no later start gets past it.
pub(crate) async fn check_promotable(session: &Session, deadline: Instant) -> Result<(), Failure> {
    let look = async || {
        let row = session.query(NEXT_RECORD, deadline).await.ok()?.first?.pop()??;
        position_if_refused(&row)
    };
    let Some(position) = (if session.is_superuser() { look().await } else { None }) else { return Ok(()) };
    // One look could fall between the arrival of WAL and its replay.
    tokio::time::sleep(SECOND_LOOK).await;
    if look().await != Some(position) {
        return Ok(());
    }
    Err(Failure::refused(
        "a primary with an older disk has overwritten the end of its WAL, so a promotion or a restart would stop it for \
         good. It still answers queries: save its data with pg_dump",
    ))
}

/// Takes the result of [`NEXT_RECORD`]. Returns the end of the replay, unless the record there may only be incomplete, as
/// after a crash of the primary.
pub(crate) fn position_if_refused(row: &str) -> Option<u64> {
    let [replayed, received, segment_bytes, hex] = row.split(' ').collect::<Vec<_>>()[..] else { return None };
    let (replayed, received, segment_bytes): (u64, u64, u64) =
        (replayed.parse().ok()?, received.parse().ok()?, segment_bytes.parse().ok()?);
    let bytes = (0..hex.len() / 2).map(|index| u8::from_str_radix(hex.get(index * 2..index * 2 + 2)?, 16).ok());
    let bytes: Vec<u8> = bytes.collect::<Option<_>>()?;
    let is_page_header = |position: u64| {
        let size =
            if position.checked_rem(segment_bytes) < Some(WAL_PAGE_BYTES) { LONG_PAGE_HEADER } else { PAGE_HEADER };
        position % WAL_PAGE_BYTES < size
    };
    let payload = (replayed..received).zip(bytes).filter(|(position, _)| !is_page_header(*position));
    let header: Vec<u8> = payload.map(|(_, byte)| byte).take(RECORD_HEADER as usize).collect();
    if header.len() < RECORD_HEADER as usize {
        return None;
    }
    let (length, previous) = (*header.first_chunk::<4>()?, *header.get(8..)?.first_chunk::<8>()?);
    let may_be_incomplete = |length: u32, previous: u64| {
        let length = u64::from(length);
        let with_page_headers = length + (length / (WAL_PAGE_BYTES - LONG_PAGE_HEADER) + 2) * LONG_PAGE_HEADER;
        let is_header =
            previous < replayed && replayed - previous <= 2 * MAX_RECORD_BYTES && previous.is_multiple_of(8);
        is_header && previous > 0 && length <= MAX_RECORD_BYTES && received - replayed < with_page_headers
    };
    // The WAL has the byte order of the server's processor.
    let is_incomplete = may_be_incomplete(u32::from_le_bytes(length), u64::from_le_bytes(previous))
        || may_be_incomplete(u32::from_be_bytes(length), u64::from_be_bytes(previous));
    (!is_incomplete).then_some(replayed)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the row for a record of `length` bytes at `position`, of which `received` bytes have arrived.
    fn row(position: u64, length: u32, previous: u64, received: u64) -> String {
        let mut bytes = [&length.to_le_bytes()[..], &[7; 4], &previous.to_le_bytes(), &[0; 8]].concat();
        let to_page_end = (WAL_PAGE_BYTES - position % WAL_PAGE_BYTES) % WAL_PAGE_BYTES;
        if to_page_end < RECORD_HEADER {
            bytes.splice(to_page_end as usize..to_page_end as usize, [0xD1; PAGE_HEADER as usize]);
        }
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        format!("{position} {} {} {hex}", position + received, 16 << 20)
    }

    #[test]
    fn only_a_record_that_has_arrived_or_is_none_counts_as_refused() {
        for position in [0x300_2100, 0x300_3FF8, 0x300_4000] {
            let refused = |length, previous, received| position_if_refused(&row(position, length, previous, received));
            assert_eq!(refused(5 << 20, position - 48, 1 << 20), None, "the primary has crashed within a long record");
            assert_eq!(refused(100, position - 48, 8), None, "not even its header has arrived");
            assert_eq!(refused(100, position - 48, 8192), Some(position), "it follows another record than the last");
            assert_eq!(refused(5 << 20, 0x6162_6364_6566, 8192), Some(position), "it is the middle of a record");
            assert_eq!(refused(0, 0, 8192), Some(position));
        }
        for row in ["", "1 2 0 zz", "9 1 0 00", "1 2 3"] {
            assert_eq!(position_if_refused(row), None);
        }
    }
}
