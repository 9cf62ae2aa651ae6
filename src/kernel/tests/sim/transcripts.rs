//! Transcripts of a few seeds, with a line for each record and notice, so that a diff shows how behavior has changed.
//!
//! Accept an intended change with `INSTA_UPDATE=always make test`. `stored.rs` covers the bytes of what is stored.

use std::time::Duration;

use failoverd_kernel::model::encoding::kind_and_details;
use failoverd_kernel::model::{JournalRecord, Notice};
use serde_json::{Map, Value};

use crate::mutation::Mutation;
use crate::sim::Sim;

/// The fields of records that would not fit on a line, or that change with every edit of a plan.
const OMITTED_FIELDS: [&str; 8] =
    ["choice", "extent", "objectives", "outlook", "plan", "plan_hash", "replication", "votes"];

/// The durable records, the notices and the crashes of one simulation, with their times in seconds.
#[derive(Default)]
pub struct Transcript {
    lines: Vec<String>,
}

impl Transcript {
    pub fn add_record(&mut self, at_ms: u64, record: &JournalRecord) {
        let (kind, details) = kind_and_details(record);
        let mut fields: Map<String, Value> =
            if details.is_empty() { Map::new() } else { serde_json::from_str(&details).expect("an object") };
        fields.retain(|key, _| !OMITTED_FIELDS.contains(&key.as_str()));
        self.add(at_ms, "record", &format!("{kind} {}", format_fields(&fields)));
    }

    pub fn add_notice(&mut self, at_ms: u64, notice: &Notice) {
        self.add(at_ms, &format!("{:?}", notice.importance).to_lowercase(), &notice.subject);
    }

    pub fn add_crash(&mut self, at_ms: u64, daemon: &str, cause: &str) {
        self.add(at_ms, "crash", &format!("{daemon}: {cause}"));
    }

    fn add(&mut self, at_ms: u64, label: &str, text: &str) {
        self.lines.push(format!("{:03}.{:03} {label:<6} {}", at_ms / 1_000, at_ms % 1_000, text.trim_end()));
    }
}

/// Formats the fields that have a value as `key=value`, sorted by key.
fn format_fields(fields: &Map<String, Value>) -> String {
    let present = fields.iter().filter(|(_, value)| !value.is_null());
    let mut pairs: Vec<String> = present.map(|(key, value)| format!("{key}={}", format_value(value))).collect();
    pairs.sort();
    pairs.join(" ")
}

fn format_value(value: &Value) -> String {
    match value {
        Value::String(word) if !word.contains(char::is_whitespace) => word.clone(),
        Value::Object(fields) => match serde_json::from_value::<Duration>(value.clone()) {
            Ok(duration) => format!("{duration:.1?}"),
            Err(_) => format!("{{{}}}", format_fields(fields)),
        },
        other => other.to_string(),
    }
}

/// Plays a seed and returns its transcript. `coverage` is what the seed was chosen for, in the words of
/// [`crate::REQUIRED_COVERAGE`].
fn play(seed: u64, coverage: &[&str]) -> String {
    let mut sim = Sim::new(crate::setup::case(seed), Mutation::None, false);
    sim.transcript = Some(Transcript::default());
    assert_eq!(sim.run(), Ok(()), "seed {seed}");
    for label in coverage {
        assert!(sim.trace.counts.contains_key(label), "seed {seed} no longer covers \"{label}\": choose another");
    }
    sim.transcript.expect("set above").lines.join("\n")
}

#[test]
fn alone_fails_over() {
    let transcript = play(11, &["quiet outage acted upon", "run done"]);
    insta::assert_snapshot!(transcript);
}

#[test]
fn alone_is_approved_and_crashes() {
    let transcript = play(226, &["run: approved", "crash between events", "run done"]);
    insta::assert_snapshot!(transcript);
}

#[test]
fn alone_stops_and_undoes() {
    let transcript = play(991, &["step parked", "step undone", "run aborted"]);
    insta::assert_snapshot!(transcript);
}

#[test]
fn cluster_takes_over_a_run() {
    let transcript = play(27, &["run taken over by another leader", "store restored", "run done"]);
    insta::assert_snapshot!(transcript);
}

#[test]
fn cluster_in_legacy_format_orders_two_services() {
    let transcript = play(384, &["held: after a service", "run done"]);
    insta::assert_snapshot!(transcript);
}
