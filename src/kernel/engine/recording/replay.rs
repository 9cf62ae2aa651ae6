//! Replays a recording of the engine: the same inputs must produce the same decisions, byte for byte.

use serde::Serialize;
use serde_json::Value;

use crate::engine::Engine;
use crate::engine::recording::checkpoint::Checkpoint;
use crate::engine::recording::codec::RecordingFrame;
use crate::event::EngineEffect;
use crate::journal::state::ledger::IllegalRecord;
use crate::model::{JournalEntry, JournalRecord, WallTime};
use crate::run::parameters::ActionFacts;
use crate::wording::views::ReplayText;

#[doc(hidden)]
#[allow(deprecated, reason = "the released path")]
pub use crate::compat::records::play;

/// The result of a replay.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct ReplayReport {
    /// The number of inputs replayed.
    pub inputs: u64,
    /// The number of inputs that produced effects.
    pub outputs: u64,
    /// The number of records that matched the journal.
    pub records: u64,
    /// The number of decisions among those records.
    pub decisions: u64,
    /// The sequence number of the last matching record.
    pub last: Option<u64>,
    /// The number of outputs that match except for the wording of their messages, which differs between releases.
    #[serde(skip_serializing_if = "crate::model::serde_helpers::is_zero")]
    pub reworded: u64,
    /// The first difference. The replay stops there.
    pub difference: Option<Difference>,
}

/// A difference between the replay and the recording.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Difference {
    /// The number of the input that produced it, starting at 1.
    pub input: u64,
    /// The time of that input.
    pub at: WallTime,
    /// The journal record that differs, or `None` if the difference is not in a record.
    pub record: Option<u64>,
    /// The recorded value.
    pub expected: String,
    /// The replayed value.
    pub got: String,
}

/// Replays frames from a checkpoint. `journal` is the whole journal.
///
/// # Errors
/// Returns [`IllegalRecord`] if the journal up to the checkpoint does not replay.
#[doc(hidden)]
pub fn replay(
    checkpoint: Checkpoint,
    frames: &[RecordingFrame],
    journal: &[JournalRecord],
    facts: ActionFacts,
) -> Result<ReplayReport, IllegalRecord> {
    let applied = journal.iter().take_while(|record| record.seq <= checkpoint.seq).count();
    let (is_initial, now, version) = (checkpoint.is_initial(), checkpoint.now, checkpoint.version.clone());
    let mut engine = Engine::from_checkpoint(checkpoint, &journal[..applied])?;
    engine.set_action_facts(facts);
    let mut report = ReplayReport::default();
    let mut frames = frames.iter().peekable();
    let recorded = |frames: &mut std::iter::Peekable<std::slice::Iter<'_, RecordingFrame>>| match frames.peek() {
        Some(RecordingFrame::Output(json)) => {
            frames.next();
            json.clone()
        }
        _ => Vec::new(),
    };
    if is_initial && frames.peek().is_some() {
        let effects = engine.start(now, &version);
        report.compare(now.wall, &recorded(&mut frames), &effects, journal);
    }
    while let (None, Some(frame)) = (&report.difference, frames.next()) {
        match frame {
            RecordingFrame::Input(now, event) => {
                report.inputs += 1;
                let effects = engine.process(*now, event.clone());
                report.compare(now.wall, &recorded(&mut frames), &effects, journal);
            }
            RecordingFrame::TakenIn(now, event) => {
                report.inputs += 1;
                engine.defer(*now, event.clone());
            }
            RecordingFrame::Output(json) => {
                let expected = String::from_utf8_lossy(json).into_owned();
                report.record_difference(now.wall, None, expected, ReplayText::OutputTwice.to_string());
            }
        }
    }
    Ok(report)
}

impl ReplayReport {
    fn record_difference(&mut self, at: WallTime, record: Option<u64>, expected: String, got: String) {
        self.difference.get_or_insert(Difference { input: self.inputs, at, record, expected, got });
    }

    fn compare(&mut self, at: WallTime, recorded: &[u8], effects: &[EngineEffect], journal: &[JournalRecord]) {
        let got = if effects.is_empty() { Vec::new() } else { serde_json::to_vec(effects).unwrap_or_default() };
        let is_reworded = got != recorded && differs_only_in_wording(recorded, &got);
        self.reworded += u64::from(is_reworded);
        if got != recorded && !is_reworded {
            let expected: Vec<EngineEffect> = serde_json::from_slice(recorded).unwrap_or_default();
            self.locate_difference(at, &expected, effects);
            // Equal effects with different bytes come from a version that serialized them differently.
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            self.record_difference(at, None, text(recorded), text(&got));
            return;
        }
        self.outputs += u64::from(!effects.is_empty());
        for record in records(effects) {
            let index = usize::try_from(record.seq).ok().and_then(|seq| seq.checked_sub(1));
            match index.and_then(|index| journal.get(index)) {
                Some(stored)
                    if stored == record
                        || is_reworded && differs_only_in_wording(json(stored).as_bytes(), json(record).as_bytes()) =>
                {
                    self.records += 1;
                    self.decisions += u64::from(matches!(record.entry, JournalEntry::Decided { .. }));
                    self.last = Some(record.seq);
                }
                Some(stored) => {
                    self.record_difference(
                        at,
                        Some(record.seq),
                        ReplayText::InJournal { json: &json(stored) }.to_string(),
                        json(record),
                    );
                }
                None => {
                    let expected = ReplayText::JournalEnds.to_string();
                    self.record_difference(at, Some(record.seq), expected, json(record));
                }
            }
        }
    }

    /// Records the first differing record, or else the first differing effect.
    fn locate_difference(&mut self, at: WallTime, expected: &[EngineEffect], got: &[EngineEffect]) {
        let nothing = || ReplayText::Nothing.to_string();
        let (mut recorded, mut replayed) = (records(expected), records(got));
        loop {
            match (recorded.next(), replayed.next()) {
                (None, None) => break,
                (recorded, replayed) if recorded == replayed => {}
                (recorded, replayed) => {
                    let seq = recorded.or(replayed).map(|record| record.seq);
                    return self.record_difference(
                        at,
                        seq,
                        recorded.map_or_else(nothing, json),
                        replayed.map_or_else(nothing, json),
                    );
                }
            }
        }
        for index in 0..expected.len().max(got.len()) {
            let (recorded, replayed) = (expected.get(index), got.get(index));
            if recorded != replayed {
                return self.record_difference(
                    at,
                    None,
                    recorded.map_or_else(nothing, json),
                    replayed.map_or_else(nothing, json),
                );
            }
        }
    }
}

/// The keys of effects whose values are sentences for people.
const PROSE_KEYS: [&str; 12] =
    ["subject", "body", "why", "reason", "known", "doing", "text", "message", "what", "by", "to", "without_quorum"];

/// True if two JSON documents are equal without their sentences.
fn differs_only_in_wording(left: &[u8], right: &[u8]) -> bool {
    let facts = |bytes: &[u8]| {
        let mut value: Value = serde_json::from_slice(bytes).ok()?;
        remove_prose(&mut value);
        Some(value)
    };
    facts(left).is_some_and(|left| Some(left) == facts(right))
}

fn remove_prose(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_prose),
        Value::Object(fields) => {
            fields.retain(|key, field| {
                !(PROSE_KEYS.contains(&key.as_str()) && field.as_str().is_some_and(|text| text.contains(' ')))
            });
            fields.values_mut().for_each(remove_prose);
        }
        _ => {}
    }
}

fn records(effects: &[EngineEffect]) -> impl Iterator<Item = &JournalRecord> {
    effects.iter().flat_map(|effect| match effect {
        EngineEffect::Journal(records) => records.as_slice(),
        _ => &[],
    })
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sentences_may_differ_between_releases() {
        let notice =
            |importance: &str, subject: &str| format!(r#"[{{"importance":"{importance}","subject":"{subject}"}}]"#);
        let recorded = notice("page", "run 1 is parked");
        assert!(differs_only_in_wording(recorded.as_bytes(), notice("page", "run 1 is stopped").as_bytes()));
        assert!(!differs_only_in_wording(recorded.as_bytes(), notice("info", "run 1 is parked").as_bytes()));
        assert!(!differs_only_in_wording(b"", recorded.as_bytes()));
    }
}
