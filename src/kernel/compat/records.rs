//! The released functions that take or return a record, an event or an effect. Each converts between the released view
//! and the working type, and calls the function that has taken its place.

use serde::{Deserialize, Serialize};

use crate::detect::voting::ballot::{BallotRejection, BallotValidator, CountedBallot};
use crate::engine::Engine;
use crate::engine::recording::checkpoint::Checkpoint;
use crate::engine::recording::codec::{RecordingFrame, Writer, read_frames};
use crate::engine::recording::replay::{ReplayReport, replay};
use crate::event::EngineEffect;
use crate::journal::cluster::adopt::{Conflict, merge, standalone_pause};
use crate::journal::cluster::peers::Peers;
use crate::journal::legacy::events::{Effect, Event};
use crate::journal::state::grants::Grants;
use crate::journal::state::ledger::{IllegalRecord, Ledger};
use crate::model::legacy::entry::{Entry, Record};
use crate::model::{
    Ballot, IncidentId, JournalEntry, JournalFormat, JournalRecord, MonoTime, Now, ProbeName, Settings, StepDownReason,
    WallTime,
};
use crate::report::event::EventContext;
use crate::report::incident::{ChainLink, Report, incident_ids};
use crate::report::incident_context::IncidentContext;
use crate::report::scope::IncidentScope;
use crate::run::parameters::ActionFacts;

fn to_record(record: &Record) -> Result<JournalRecord, IllegalRecord> {
    JournalRecord::try_from(record.clone()).map_err(|error| IllegalRecord::unreadable(record.seq, &error))
}

fn to_records(records: &[Record]) -> Result<Vec<JournalRecord>, IllegalRecord> {
    records.iter().map(to_record).collect()
}

fn to_links(journal: &[ChainedRecord]) -> Vec<ChainLink> {
    journal.iter().map(|chained| ChainLink::new(chained.record.decode_or_command(), chained.checksum.clone())).collect()
}

fn to_effects(effects: Vec<EngineEffect>) -> Vec<Effect> {
    effects.into_iter().map(Into::into).collect()
}

#[doc(hidden)]
impl Engine {
    /// The caller stores what it gets as [`Record`]s, so the engine must write the format that they hold without loss.
    fn with_released_format(&mut self) -> &mut Self {
        self.set_readable_format(self.readable_format().min(JournalFormat::SkippedEpochs));
        self
    }

    #[cfg_attr(clippy, deprecated = "use `from_records`")]
    pub fn new(settings: Settings, records: &[Record], now: Now) -> Result<Self, IllegalRecord> {
        Self::from_records(settings, &to_records(records)?, now)
    }

    #[cfg_attr(clippy, deprecated = "use `from_checkpoint`")]
    pub fn restore(checkpoint: Checkpoint, records: &[Record]) -> Result<Self, IllegalRecord> {
        Self::from_checkpoint(checkpoint, &to_records(records)?)
    }

    #[cfg_attr(clippy, deprecated = "use `start`")]
    #[must_use]
    pub fn begin(&mut self, now: Now, version: &str) -> Vec<Effect> {
        to_effects(self.with_released_format().start(now, version))
    }

    #[cfg_attr(clippy, deprecated = "use `defer`")]
    pub fn ingest(&mut self, now: Now, event: Event) {
        self.with_released_format().defer(now, event.into());
    }

    #[cfg_attr(clippy, deprecated = "use `process`")]
    #[must_use]
    pub fn handle(&mut self, now: Now, event: Event) -> Vec<Effect> {
        to_effects(self.with_released_format().process(now, event.into()))
    }

    #[cfg_attr(clippy, deprecated = "use `resign`")]
    #[must_use]
    pub fn step_down(&mut self, now: Now, journal: Ledger, reason: &StepDownReason) -> Vec<Effect> {
        to_effects(self.resign(now, journal, reason))
    }
}

#[doc(hidden)]
impl Ledger {
    #[cfg_attr(clippy, deprecated = "use `from_records`")]
    pub fn replay<'a>(records: impl IntoIterator<Item = &'a Record>) -> Result<Self, IllegalRecord> {
        let mut ledger = Self::default();
        records.into_iter().try_for_each(|record| ledger.apply(record))?;
        Ok(ledger)
    }

    #[cfg_attr(clippy, deprecated = "use `apply_record`")]
    pub fn apply(&mut self, record: &Record) -> Result<(), IllegalRecord> {
        self.apply_record(&to_record(record)?)
    }
}

#[doc(hidden)]
impl Grants {
    #[cfg_attr(clippy, deprecated = "use `track`")]
    pub fn apply(&mut self, entry: &Entry) {
        self.track(&entry.decode_or_command());
    }

    #[cfg_attr(clippy, deprecated = "no longer part of the API")]
    pub fn needs_second_format(&self, entry: &Entry) -> bool {
        self.needs_concurrent_runs(&entry.decode_or_command())
    }
}

#[cfg_attr(clippy, deprecated = "no longer part of the API")]
pub fn needs_third_format(entry: &Entry) -> bool {
    matches!(entry.decode_or_command(), JournalEntry::EpochsSkipped { .. })
}

#[doc(hidden)]
impl Peers {
    #[cfg_attr(clippy, deprecated = "use `on_replicated`")]
    pub fn on_copied(&mut self, records: u64, new: &[Record]) {
        self.on_replicated(records, &Vec::from_iter(new.iter().map(Record::decode_or_command)));
    }
}

#[cfg_attr(clippy, deprecated = "use `merge`")]
pub fn adopt(ledger: Ledger, journal: &[Record], local: &[Record]) -> Result<Vec<Record>, Conflict> {
    let (Ok(journal), Ok(local)) = (to_records(journal), to_records(local)) else { return Err(Conflict) };
    Ok(merge(ledger, &journal, &local)?.into_iter().map(Into::into).collect())
}

#[cfg_attr(clippy, deprecated = "no longer part of the API")]
pub fn pause_record(last_seq: u64, at: WallTime) -> Record {
    standalone_pause(JournalFormat::SerialRuns, last_seq, at).into()
}

#[cfg_attr(clippy, deprecated = "use `CountedBallot`")]
#[derive(Clone, Debug, PartialEq)]
pub struct AcceptedBallot {
    pub event: Event,
    pub refused: Vec<BallotRejection>,
    pub change: u64,
}

crate::released_view! { AcceptedBallot of CountedBallot; fields { event, refused, change } }

#[doc(hidden)]
impl BallotValidator {
    #[cfg_attr(clippy, deprecated = "use `count`")]
    pub fn validate(
        &mut self,
        now: MonoTime,
        ballot: &Ballot,
        settings: &Settings,
    ) -> Result<AcceptedBallot, BallotRejection> {
        self.count(now, ballot, settings).map(Into::into)
    }
}

#[cfg_attr(clippy, deprecated = "use `RecordingFrame`")]
#[derive(Clone, Debug, PartialEq)]
pub enum Frame {
    Input(Now, Event),
    TakenIn(Now, Event),
    Output(Vec<u8>),
}

#[doc(hidden)]
impl Writer {
    #[cfg_attr(clippy, deprecated = "use `write_event`")]
    pub fn input(&mut self, now: Now, event: &Event, probe_index: impl Fn(&ProbeName) -> Option<usize>) {
        self.write_event(now, &event.clone().into(), probe_index);
    }

    #[cfg_attr(clippy, deprecated = "use `write_deferred_event`")]
    pub fn ingested_input(&mut self, now: Now, event: &Event, probe_index: impl Fn(&ProbeName) -> Option<usize>) {
        self.write_deferred_event(now, &event.clone().into(), probe_index);
    }

    #[cfg_attr(clippy, deprecated = "use `write_effects`")]
    pub fn output(&mut self, effects: &[Effect]) {
        self.write_output(effects);
    }
}

#[cfg_attr(clippy, deprecated = "use `read_frames`")]
pub fn read(from: Now, bytes: &[u8], name: impl Fn(usize) -> Option<ProbeName>) -> Result<Vec<Frame>, String> {
    let to_view = |frame| match frame {
        RecordingFrame::Input(now, event) => Frame::Input(now, event.into()),
        RecordingFrame::TakenIn(now, event) => Frame::TakenIn(now, event.into()),
        RecordingFrame::Output(json) => Frame::Output(json),
    };
    Ok(read_frames(from, bytes, name)?.into_iter().map(to_view).collect())
}

#[cfg_attr(clippy, deprecated = "use `replay`")]
pub fn play(
    checkpoint: Checkpoint,
    frames: &[Frame],
    journal: &[Record],
    facts: ActionFacts,
) -> Result<ReplayReport, IllegalRecord> {
    let from_view = |frame| match frame {
        Frame::Input(now, event) => RecordingFrame::Input(now, event.into()),
        Frame::TakenIn(now, event) => RecordingFrame::TakenIn(now, event.into()),
        Frame::Output(json) => RecordingFrame::Output(json),
    };
    let frames: Vec<RecordingFrame> = frames.iter().cloned().map(from_view).collect();
    replay(checkpoint.in_legacy_format(), &frames, &to_records(journal)?, facts)
}

#[cfg_attr(clippy, deprecated = "use `ChainLink`")]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ChainedRecord {
    pub record: Record,
    pub checksum: String,
}

#[cfg_attr(clippy, deprecated = "use `incident_ids`")]
pub fn incidents(journal: &[ChainedRecord]) -> Vec<IncidentId> {
    incident_ids(&to_links(journal))
}

#[doc(hidden)]
impl Report {
    #[cfg_attr(clippy, deprecated = "use `from_links`")]
    pub fn from_journal(journal: &[ChainedRecord], id: &IncidentId) -> Result<Option<Self>, IllegalRecord> {
        Self::from_links(&to_links(journal), id)
    }

    #[cfg_attr(clippy, deprecated = "use `from_context`")]
    pub fn new(context: &IncidentContext, journal: &[ChainedRecord]) -> Option<Self> {
        Self::from_context(context, &to_links(journal))
    }
}

#[doc(hidden)]
impl IncidentScope {
    #[cfg_attr(clippy, deprecated = "use `from_links`")]
    pub fn from_journal(journal: &[ChainedRecord], id: &IncidentId) -> Option<Self> {
        Self::from_links(&to_links(journal), id)
    }

    #[cfg_attr(clippy, deprecated = "use `includes`")]
    pub fn owns(&self, entry: &Entry) -> bool {
        self.includes(&entry.decode_or_command())
    }
}

#[doc(hidden)]
impl IncidentContext {
    #[cfg_attr(clippy, deprecated = "use `needs`")]
    pub fn is_relevant(&self, entry: &Entry) -> bool {
        self.needs(&entry.decode_or_command())
    }
}

#[doc(hidden)]
impl EventContext {
    #[cfg_attr(clippy, deprecated = "use `needs`")]
    pub fn is_relevant(&self, entry: &Entry) -> bool {
        self.needs(&entry.decode_or_command())
    }

    #[cfg_attr(clippy, deprecated = "use `build_reports`")]
    pub fn reports(&self, journal: Vec<ChainedRecord>) -> Vec<Report> {
        self.build_reports(to_links(&journal))
    }
}
