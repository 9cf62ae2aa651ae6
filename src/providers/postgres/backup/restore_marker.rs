//! The progress marker of a restore: a line in the database's comment that records its start and its result.
//!
//! The comment is the only place that the database's owner can write and that dumps omit (except with `--create`). A
//! marker table would end up in later dumps and conflict with their restore.

use crate::postgres::quote::quote_literal;
use crate::sdk::action::phases::sanitize_output;

/// One step's marker line in the database's comment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RestoreMarker {
    pub(crate) epoch: u64,
    /// The time at which the restore succeeded.
    pub(crate) finished_at: Option<String>,
    /// What was restored, or the error of the last attempt.
    pub(crate) note: String,
}

impl RestoreMarker {
    pub(crate) fn parse(comment: &str, key: &str) -> Option<Self> {
        let prefix = format!("[failoverd restore {key} epoch ");
        let line = comment.lines().find_map(|line| line.strip_prefix(&prefix))?;
        let (state, note) = line.split_once(']')?;
        let (epoch, state) = state.split_once(' ')?;
        let finished_at = state.strip_prefix("ended ").map(str::to_owned);
        // Normalize as when writing, because the line may have been edited.
        Some(Self { epoch: epoch.parse().ok()?, finished_at, note: one_line(note) })
    }

    /// Returns the comment with this marker replacing the step's previous one. Markers of other runs are removed, and
    /// all other text is preserved.
    pub(crate) fn merge_into(&self, comment: &str, key: &str) -> String {
        let run = key.split_once('/').map_or(key, |(run, _)| run);
        let (run_prefix, step_prefix) = (format!("[failoverd restore {run}/"), format!("[failoverd restore {key} "));
        let is_retained = |line: &&str| {
            !line.starts_with("[failoverd restore ")
                || (line.starts_with(&run_prefix) && !line.starts_with(&step_prefix))
        };
        let mut lines: Vec<String> = comment.lines().filter(is_retained).map(str::to_owned).collect();
        let state = self.finished_at.as_ref().map_or_else(|| "begun".to_owned(), |at| format!("ended {at}"));
        let note = one_line(&self.note);
        let epoch = self.epoch;
        lines.push(format!("[failoverd restore {key} epoch {epoch} {state}] {note}").trim_end().to_owned());
        lines.join("\n")
    }

    /// Returns the statement that marks the restore as finished inside its own transaction, so that both commit or
    /// neither does. It fails if another restore or a later run has replaced this marker.
    pub(crate) fn finish_statement(key: &str, epoch: u64) -> String {
        let prefix = format!("[failoverd restore {key} epoch {epoch} ");
        let (begun, ended) = (quote_literal(&format!("{prefix}begun]")), quote_literal(&format!("{prefix}ended ")));
        format!(
            "DO $failoverd$ DECLARE said text := (SELECT shobj_description(oid, 'pg_database') FROM pg_database \
             WHERE datname = current_database()); \
             BEGIN IF NOT coalesce({begun} = ANY (string_to_array(said, E'\\n')), false) THEN \
             RAISE EXCEPTION 'another restore has taken the place of this one'; END IF; \
             EXECUTE format('COMMENT ON DATABASE %I IS %L', current_database(), \
             replace(said, {begun}, {ended} || date_trunc('second', clock_timestamp()) || ']')); END $failoverd$"
        )
    }
}

fn one_line(text: &str) -> String {
    sanitize_output(text).trim().to_owned()
}

/// Fuzzing entry point: checks that a parsed marker survives a round trip.
#[cfg(any(test, feature = "test-support"))]
pub(crate) fn fuzz_round_trip(comment: &str) {
    let key = "RUN-20260730-001/load";
    if let Some(line) = RestoreMarker::parse(comment, key) {
        let merged = line.merge_into(comment, key);
        assert_eq!(RestoreMarker::parse(&merged, key), Some(line), "it does not read what it wrote");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marker_round_trips_and_preserves_other_lines() {
        let begun = RestoreMarker { epoch: 7, finished_at: None, note: "it\nfailed".into() };
        let comment = begun.merge_into("Of the shop.\n[failoverd restore RUN-0/a epoch 1 begun]\nAsk Ada.", "RUN-1/a");
        assert_eq!(comment, "Of the shop.\nAsk Ada.\n[failoverd restore RUN-1/a epoch 7 begun] it failed");
        assert_eq!(
            RestoreMarker::parse(&comment, "RUN-1/a"),
            Some(RestoreMarker { note: "it failed".into(), ..begun.clone() })
        );
        assert_eq!(RestoreMarker::parse(&comment, "RUN-1/ab"), None);
        let ended = RestoreMarker { epoch: 8, finished_at: Some("2026-11-21 15:00:00+00".into()), note: String::new() };
        let comment = ended.merge_into(&begun.merge_into(&comment, "RUN-1/b"), "RUN-1/a");
        assert_eq!(RestoreMarker::parse(&comment, "RUN-1/a"), Some(ended));
        assert_eq!(RestoreMarker::parse(&comment, "RUN-1/b").map(|line| line.epoch), Some(7));
        assert_eq!(comment.lines().count(), 4, "{comment}");
    }
}
