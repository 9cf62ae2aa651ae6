//! Parses control data, timeline histories and WAL statistics, and finds where two servers diverged.

use crate::postgres::replication::timeline::{ancestors, parse_position};

/// The fields of `pg_controldata` that a rejoin needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ControlData {
    pub(super) system_identifier: String,
    /// The newest timeline that the server has reached.
    pub(super) timeline: u32,
    /// The start of the last checkpoint. All WAL from there on exists.
    pub(super) redo: u64,
    pub(super) segment_bytes: u64,
}

impl ControlData {
    pub(super) fn parse(output: &str) -> Option<Self> {
        let field =
            |name: &str| output.lines().find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(':')?.trim()));
        let timeline = |name| field(name)?.parse::<u32>().ok();
        Some(Self {
            system_identifier: field("Database system identifier")?.to_owned(),
            timeline: timeline("Latest checkpoint's TimeLineID")?.max(timeline("Min recovery ending loc's timeline")?),
            redo: parse_position(field("Latest checkpoint's REDO location")?)?,
            segment_bytes: field("Bytes per WAL segment")?
                .parse()
                .ok()
                .filter(|bytes| (1..=1 << 32).contains(bytes))?,
        })
    }

    /// Returns the name of the WAL file that holds `position`, without the timeline.
    pub(super) fn segment_name(&self, position: u64) -> String {
        format!("{:08X}{:08X}", position >> 32, (position & 0xFFFF_FFFF) / self.segment_bytes)
    }
}

pub(crate) fn format_lsn(position: u64) -> String {
    format!("{:X}/{:X}", position >> 32, position & 0xFFFF_FFFF)
}

/// A part of a server's WAL on one timeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) timeline: u32,
    pub(crate) start: u64,
    /// `None` for the server's current timeline.
    pub(crate) end: Option<u64>,
}

/// Returns a server's timelines, oldest first, from the history file of its current one.
pub(crate) fn spans(timeline: u32, history: &str) -> Vec<Span> {
    let ended = ancestors(history).map(|(timeline, end)| (timeline, Some(end)));
    let mut next_start = 0;
    let span = |(timeline, end): (u32, Option<u64>)| {
        let start = std::mem::replace(&mut next_start, end.unwrap_or_default());
        Span { timeline, start, end }
    };
    ended.chain([(timeline, None)]).map(span).collect()
}

/// Returns the file of the segment that starts at `start`. A new timeline begins with a copy of its parent's.
pub(crate) fn segment_file(spans: &[Span], start: u64, segment_bytes: u64) -> String {
    let newest = spans.iter().rev().find(|span| span.start < start.saturating_add(segment_bytes));
    let timeline = newest.map_or(1, |span| span.timeline);
    format!("{timeline:08X}{:08X}{:08X}", start >> 32, (start & 0xFFFF_FFFF) / segment_bytes)
}

/// Returns the parts of `own` that are not in the history of `source`. Empty if both are on the same timeline, and
/// `None` if they share none.
pub(crate) fn diverged_spans(own: &[Span], source: &[Span]) -> Option<Vec<Span>> {
    let is_same = |(own, other): &(&Span, &Span)| (own.timeline, own.start) == (other.timeline, other.start);
    let last_shared = own.iter().zip(source).take_while(is_same).count().checked_sub(1)?;
    let shared = own[last_shared];
    let rest_of_shared = source[last_shared].end.filter(|fork| shared.end.is_none_or(|end| *fork < end));
    let first = rest_of_shared.map(|start| Span { start, ..shared });
    Some(first.into_iter().chain(own[last_shared + 1..].iter().copied()).collect())
}

/// Sums the commit records in the output of `pg_waldump --stats=record`.
pub(super) fn count_commits(statistics: &str) -> u64 {
    let count = |line: &str| {
        let mut words = line.split_whitespace();
        let is_commit =
            matches!(words.next()?, "Transaction/COMMIT" | "Transaction/COMMIT_PREPARED" | "Transaction/PREPARE");
        if is_commit { words.next()?.parse::<u64>().ok() } else { None }
    };
    statistics.lines().filter_map(count).fold(0, u64::saturating_add)
}

/// Fuzzing entry point: parses the output of PostgreSQL's programs, and two histories.
#[cfg(any(test, feature = "test-support"))]
pub(crate) fn fuzz_output(text: &str) {
    let _segment = ControlData::parse(text).map(|control| control.segment_name(control.redo));
    let (own, source) = text.split_once('|').unwrap_or((text, ""));
    let _parsed = (count_commits(text), diverged_spans(&spans(3, own), &spans(3, source)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn divergence_starts_at_the_first_fork_of_either_server() {
        let diverged = |own: (u32, &str), source: (u32, &str)| {
            let found = diverged_spans(&spans(own.0, own.1), &spans(source.0, source.1))?;
            Some(found.iter().map(|span| (span.timeline, span.start, span.end)).collect::<Vec<_>>())
        };
        let promoted = (2, "1\t0/10\tpromoted");
        assert_eq!(diverged((1, ""), promoted), Some(vec![(1, 16, None)]));
        assert_eq!(diverged(promoted, promoted), Some(vec![]));
        assert_eq!(diverged(promoted, (1, "")), Some(vec![(2, 16, None)]), "promoted from the source");
        assert_eq!(diverged((2, "1\t0/20"), promoted), Some(vec![(1, 16, Some(32)), (2, 32, None)]), "twins");
        assert_eq!(diverged((2, ""), promoted), None, "the history file is missing");
    }
}
