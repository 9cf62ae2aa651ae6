//! Samples of the bytes that the engine stores: journal records, and the effects and checkpoints of a recording.
//!
//! Each line in `samples/` was written by the engine, and other releases read such lines. So a line never changes:
//! add one for a new field or variant.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use failoverd_kernel::EngineEffect;
use failoverd_kernel::model::encoding::{parse_record, stored_json};
use failoverd_kernel::model::{JournalRecord, WallTime};
use serde_json::Value;

use crate::mutation::Mutation;
use crate::setup::{Case, case};
use crate::sim::Sim;

/// Journal formats 1 to 3, which a cluster writes for as long as it has an older member.
const LEGACY_RECORDS: &str = "legacy-records.jsonl";
const TYPED_RECORDS: &str = "typed-records.jsonl";
/// They include the notices, which the outbox stores too.
const EFFECTS: &str = "effects.jsonl";

const CHECKPOINT_SEEDS: u64 = 60;
/// The number of steps of a simulation between two checkpoints.
const CHECKPOINT_INTERVAL: u64 = 199;

fn read_samples(file: &str) -> Vec<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/sim/samples").join(file);
    std::fs::read_to_string(path).expect(file).lines().map(str::to_owned).collect()
}

/// Parses a sample into a record without its stored bytes, so that it has to be encoded again.
fn decode(sample: &str) -> JournalRecord {
    JournalRecord::new(1, WallTime(0), parse_record(1, WallTime(0), sample).expect(sample).entry)
}

fn legacy_simulation(seed: u64) -> Sim {
    Sim::new(Case { is_upgraded: false, ..case(seed) }, Mutation::None, false)
}

/// The keys of JSON objects, by the path of the object.
#[derive(Default)]
struct Keys(BTreeMap<String, BTreeSet<String>>);

impl Keys {
    /// Adds the keys of all objects in `value`. Returns true if one of them is new.
    fn add(&mut self, path: &str, value: &Value) -> bool {
        let mut is_new = false;
        match value {
            Value::Array(items) => items.iter().for_each(|item| is_new |= self.add(&format!("{path}[]"), item)),
            // The keys of a duration are serde's.
            Value::Object(fields) if !fields.contains_key("nanos") => {
                for (key, field) in fields {
                    let key = if key.starts_with("INC-") || key.starts_with("RUN-") { "ID" } else { key };
                    is_new |= self.0.entry(path.to_owned()).or_default().insert(key.to_owned());
                    is_new |= self.add(&format!("{path}.{key}"), field);
                }
            }
            _ => {}
        }
        is_new
    }

    fn add_record(&mut self, json: &str) -> bool {
        let entry: Value = serde_json::from_str(json).expect(json);
        self.add(entry["kind"].as_str().expect("a kind"), &entry)
    }
}

#[test]
#[allow(deprecated, reason = "`Record` is the earlier format")]
fn legacy_records_keep_their_bytes() {
    for sample in read_samples(LEGACY_RECORDS) {
        let record = failoverd_kernel::model::Record::from(decode(&sample));
        assert_eq!(serde_json::to_string(&record.entry).unwrap(), sample);
    }
}

#[test]
fn typed_records_keep_their_bytes() {
    for sample in read_samples(TYPED_RECORDS) {
        assert_eq!(stored_json(&decode(&sample)).unwrap(), sample);
    }
}

#[test]
fn effects_keep_their_bytes() {
    for sample in read_samples(EFFECTS) {
        let effect: EngineEffect = serde_json::from_str(&sample).expect(&sample);
        assert_eq!(serde_json::to_string(&effect).unwrap(), sample);
    }
}

#[test]
fn older_members_get_no_field_that_lacks_a_sample() {
    let mut known = Keys::default();
    for sample in read_samples(LEGACY_RECORDS) {
        known.add_record(&sample);
    }
    let journals = crate::parallel(if crate::is_full_run() { 1_000 } else { 20 }, |seed| {
        let mut sim = legacy_simulation(seed);
        assert_eq!(sim.run(), Ok(()), "seed {seed}");
        sim.durable
    });
    let written = journals.iter().flatten().map(|record| stored_json(record).unwrap());
    let missing: Vec<_> = written.filter(|json| known.add_record(json)).collect();
    assert!(missing.is_empty(), "if older releases read these, add them to {LEGACY_RECORDS}:\n{}", missing.join("\n"));
}

#[test]
fn checkpoints_keep_their_keys() {
    let mut keys = Keys::default();
    for seed in 0..CHECKPOINT_SEEDS {
        let mut sim = Sim::new(case(seed), Mutation::None, false);
        let mut steps: u64 = 0;
        while sim.step().expect("no violation") {
            steps += 1;
            if steps.is_multiple_of(CHECKPOINT_INTERVAL)
                && let Some(engine) = &sim.nodes[sim.current].engine
            {
                keys.add("$", &serde_json::to_value(engine.checkpoint(sim.local_time(), "sim")).unwrap());
            }
        }
    }
    let lines: Vec<String> =
        keys.0.into_iter().map(|(path, keys)| format!("{path}: {}", Vec::from_iter(keys).join(" "))).collect();
    insta::assert_snapshot!("checkpoint_keys", lines.join("\n"));
}
