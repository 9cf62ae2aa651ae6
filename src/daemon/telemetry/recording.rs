//! Records the engine's inputs and effects for `failoverd replay`. A dedicated thread writes them, so the event loop
//! never waits. Data that the thread cannot take in time is dropped, counted and reported by the replay.

use std::path::PathBuf;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use super::writer_thread::WriterThread;
use crate::config::raw::Recording;
use crate::metrics::Metrics;
use crate::store::{InputsError, InputsWriter};
use kernel::engine::recording::codec::Writer;
use kernel::model::Now;
use kernel::{Checkpoint, Engine, EngineEffect, EngineEvent};

/// Maximum duration of a segment, which bounds how much must be replayed to reach a decision.
const MAX_SEGMENT_DURATION: Duration = Duration::from_secs(300);
/// Number of bytes buffered before a block is sent to the writer.
const BLOCK_BYTES: usize = 64 << 10;
/// Maximum number of blocks queued for the writer.
const MAX_QUEUED_BLOCKS: usize = 64;

enum Job {
    StartSegment(Box<Checkpoint>),
    Block { bytes: Vec<u8>, has_incident: bool },
}

/// The input encoder and the channel to its writer thread.
pub(crate) struct InputRecorder {
    writer: WriterThread<Job>,
    encoder: Option<Writer>,
    segment_started: Instant,
    /// Number of inputs since the last block was sent.
    buffered_inputs: u64,
    /// Number of inputs lost since the last recorded one.
    lost_inputs: u64,
    /// True if the segment is already marked for retention.
    is_marked: bool,
    /// True if a decision was made, to be flushed once it is executed.
    needs_flush: bool,
    is_reloaded: bool,
    metrics: Metrics,
}

impl InputRecorder {
    /// Starts recording to `dir`, unless the configuration disables it.
    pub(crate) fn start(settings: &Recording, dir: PathBuf, metrics: &Metrics) -> Self {
        let (retention, max_bytes) = (settings.keep.get(), u64::from(settings.max_size_mib) << 20);
        let writer = if retention.is_zero() {
            WriterThread::disabled()
        } else {
            let metrics = metrics.clone();
            WriterThread::spawn("recording", "the input of the engine", MAX_QUEUED_BLOCKS, move |jobs| {
                write_loop(&dir, retention, max_bytes, jobs, &metrics).inspect_err(|_| metrics.set_recording(false))
            })
        };
        Self {
            writer,
            encoder: None,
            segment_started: Instant::now(),
            buffered_inputs: 0,
            lost_inputs: 0,
            is_marked: false,
            needs_flush: false,
            is_reloaded: false,
            metrics: metrics.clone(),
        }
    }

    /// Starts the first segment. Call before the engine starts.
    pub(crate) fn begin(&mut self, now: Now, engine: &Engine) {
        if self.writer.is_running() {
            self.start_segment(engine.initial_checkpoint(now, env!("CARGO_PKG_VERSION")));
        }
    }

    /// Records an input. Call before the engine handles it.
    pub(crate) fn record_input(&mut self, now: Now, event: &EngineEvent, engine: &Engine) {
        if !self.writer.is_running() {
            return;
        }
        match &mut self.encoder {
            Some(encoder) => {
                self.buffered_inputs += 1;
                self.is_reloaded |= matches!(event, EngineEvent::Reload(_));
                encoder.write_event(now, event, |probe| engine.probe_index(probe));
            }
            None => self.count_lost(1),
        }
    }

    /// Records an input that the engine queues for the next evaluation. Call before queueing it.
    pub(crate) fn record_queued(&mut self, now: Now, event: &EngineEvent, engine: &Engine) {
        match &mut self.encoder {
            _ if !self.writer.is_running() => {}
            Some(encoder) => {
                self.buffered_inputs += 1;
                encoder.write_deferred_event(now, event, |probe| engine.probe_index(probe));
            }
            None => self.count_lost(1),
        }
    }

    /// Records the effects of an evaluation.
    pub(crate) fn record_effects(&mut self, effects: &[EngineEffect]) {
        let Some(encoder) = &mut self.encoder else { return };
        encoder.write_effects(effects);
        self.needs_flush |=
            effects.iter().any(|effect| !matches!(effect, EngineEffect::Pace { .. } | EngineEffect::ProbeNow(_)));
    }

    /// Flushes if due. Call after the effects are executed, so that the recording never contains what the journal
    /// lacks.
    pub(crate) fn commit(&mut self, now: Now, engine: &Engine) {
        if self.needs_flush || self.encoder.as_ref().is_some_and(|encoder| encoder.buffered_len() >= BLOCK_BYTES) {
            self.flush(engine);
        }
        if std::mem::take(&mut self.is_reloaded) && self.writer.is_running() {
            // A reload changes the probe indexes, so start a new segment.
            self.start_segment(engine.checkpoint(now, env!("CARGO_PKG_VERSION")));
        }
    }

    /// Starts a new segment after the engine was reset and its last decision discarded.
    pub(crate) fn restart_segment(&mut self, now: Now, engine: &Engine) {
        if self.writer.is_running() {
            self.needs_flush = false;
            self.buffered_inputs = 0;
            self.start_segment(engine.checkpoint(now, env!("CARGO_PKG_VERSION")));
        }
    }

    /// Flushes and rotates segments. Called periodically, between two inputs.
    pub(crate) fn tick(&mut self, now: Now, engine: &Engine) {
        if !self.writer.is_running() {
            return;
        }
        self.flush(engine);
        if self.encoder.is_none() || self.segment_started.elapsed() >= MAX_SEGMENT_DURATION {
            self.start_segment(engine.checkpoint(now, env!("CARGO_PKG_VERSION")));
        }
    }

    /// Flushes the remaining data if its effects were executed, and waits briefly for the writer.
    pub(crate) fn finish(&mut self, engine: &Engine, effects_executed: bool) {
        if effects_executed {
            self.flush(engine);
        }
        self.writer.finish();
    }

    fn start_segment(&mut self, mut checkpoint: Checkpoint) {
        let now = checkpoint.now;
        checkpoint.lost = self.lost_inputs;
        if self.send(Job::StartSegment(Box::new(checkpoint))) {
            self.encoder = Some(Writer::new(now));
            (self.segment_started, self.lost_inputs, self.is_marked) = (Instant::now(), 0, false);
        }
    }

    fn flush(&mut self, engine: &Engine) {
        self.needs_flush = false;
        let Some(encoder) = &mut self.encoder else { return };
        if encoder.buffered_len() == 0 {
            return;
        }
        let bytes = encoder.take();
        let has_incident = !self.is_marked && engine.is_busy();
        if self.send(Job::Block { bytes, has_incident }) {
            self.is_marked |= has_incident;
        } else {
            // Later inputs would not continue what is on disk, so a new segment is needed.
            self.encoder = None;
            self.count_lost(self.buffered_inputs);
        }
        self.buffered_inputs = 0;
    }

    fn count_lost(&mut self, count: u64) {
        self.lost_inputs += count;
        self.metrics.recording_lost(count);
    }

    fn send(&mut self, job: Job) -> bool {
        let is_sent = self.writer.try_send(job).is_ok();
        if !self.writer.is_running() {
            self.encoder = None;
        }
        is_sent
    }
}

fn write_loop(
    dir: &std::path::Path,
    keep: Duration,
    max_bytes: u64,
    jobs: &Receiver<Job>,
    metrics: &Metrics,
) -> Result<(), InputsError> {
    let mut writer = InputsWriter::open(dir, keep, max_bytes)?;
    metrics.set_recording(true);
    while let Ok(job) = jobs.recv() {
        match job {
            Job::StartSegment(checkpoint) => {
                writer.start_segment_with(|out| Ok(serde_json::to_writer(out, &checkpoint)?))?
            }
            Job::Block { bytes, has_incident } => {
                writer.write(&bytes)?;
                if has_incident {
                    writer.mark_incident()?;
                }
            }
        }
    }
    Ok(())
}
