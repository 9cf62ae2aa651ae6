//! Feeds probe results to the history file. A dedicated thread writes them, so the event loop never waits. Results that
//! the thread cannot take in time are dropped and counted.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, TrySendError};
use std::time::{Duration, Instant};

use super::writer_thread::WriterThread;
use crate::config::raw::History;
use crate::metrics::Metrics;
use crate::store::{HistoryError, HistoryFile};
use kernel::Recorder;
use kernel::model::{ProbeName, ProbeObservation, SampleRun, WallTime};

/// Interval at which finished sample runs are flushed.
const FLUSH_INTERVAL: Duration = Duration::from_secs(10);
/// Open sample runs are included once per this many flushes.
const OPEN_RUN_FLUSH_PERIOD: u32 = 6;
/// Maximum number of batches queued for the writer thread.
const MAX_QUEUED_BATCHES: usize = 2;
/// Maximum number of buffered sample runs. The oldest are dropped first.
const MAX_BUFFERED_RUNS: usize = 100_000;

/// The pause between two attempts on a locked file.
const LOCK_RETRY_DELAY: Duration = Duration::from_secs(1);

struct Batch {
    runs: Vec<SampleRun>,
    at: WallTime,
}

/// The sample recorder and the channel to its writer thread.
pub(crate) struct HistoryRecorder {
    recorder: Recorder,
    finished_runs: VecDeque<SampleRun>,
    writer: WriterThread<Batch>,
    last_flush: Instant,
    flush_count: u32,
    metrics: Metrics,
}

impl HistoryRecorder {
    /// Starts recording to `path`, unless the configuration disables it.
    pub(crate) fn start(settings: &History, path: PathBuf, metrics: &Metrics) -> Self {
        let (retention, max_bytes) = (settings.keep.get(), u64::from(settings.max_size_mib) << 20);
        let writer = if retention.is_zero() {
            WriterThread::disabled()
        } else {
            let metrics = metrics.clone();
            WriterThread::spawn("history", "the probe history", MAX_QUEUED_BATCHES, move |batches| {
                write_loop(&path, retention, max_bytes, batches, &metrics)
                    .inspect_err(|_| metrics.set_history_recording(false))
            })
        };
        Self {
            recorder: Recorder::default(),
            finished_runs: VecDeque::new(),
            writer,
            last_flush: Instant::now(),
            flush_count: 0,
            metrics: metrics.clone(),
        }
    }

    /// Records a probe attempt that started at `at`.
    pub(crate) fn record(
        &mut self,
        probe: &ProbeName,
        at: WallTime,
        interval: Duration,
        observation: &ProbeObservation,
        elapsed: Duration,
    ) {
        if !self.writer.is_running() {
            return;
        }
        self.finished_runs.extend(self.recorder.record_attempt(probe, at, interval, observation, elapsed));
        while self.finished_runs.len() > MAX_BUFFERED_RUNS {
            let lost = self.finished_runs.pop_front().map_or(0, |run| run.looks);
            self.metrics.history_lost(lost.into());
        }
    }

    /// Flushes if a flush is due. Called periodically.
    pub(crate) fn tick(&mut self, now: WallTime) {
        if self.writer.is_running() && self.last_flush.elapsed() >= FLUSH_INTERVAL {
            self.last_flush = Instant::now();
            self.flush_count = self.flush_count.wrapping_add(1);
            self.flush(now, self.flush_count.is_multiple_of(OPEN_RUN_FLUSH_PERIOD));
        }
    }

    fn flush(&mut self, at: WallTime, include_open: bool) {
        if !self.writer.is_running() {
            return;
        }
        let finished_count = self.finished_runs.len();
        let mut runs: Vec<SampleRun> = self.finished_runs.drain(..).collect();
        if include_open {
            runs.extend(self.recorder.open_runs().cloned());
        }
        if runs.is_empty() {
            return;
        }
        match self.writer.try_send(Batch { runs, at }) {
            Ok(()) => {}
            Err(TrySendError::Full(batch)) => self.finished_runs.extend(batch.runs.into_iter().take(finished_count)),
            Err(TrySendError::Disconnected(_)) => {
                self.recorder.finish();
            }
        }
    }

    /// Flushes the remaining runs and waits briefly for the writer.
    pub(crate) fn finish(&mut self, now: WallTime) {
        self.flush(now, true);
        self.writer.finish();
    }
}

fn write_loop(
    path: &std::path::Path,
    retention: Duration,
    max_bytes: u64,
    batches: &Receiver<Batch>,
    metrics: &Metrics,
) -> Result<(), HistoryError> {
    let mut file = retry_while_locked(metrics, || HistoryFile::open(path, retention, max_bytes))?;
    batches.iter().try_for_each(|Batch { runs, at }| retry_while_locked(metrics, || file.store(&runs, at)))
}

/// Waits out another program's lock, such as a backup's. The recorder buffers the results meanwhile.
fn retry_while_locked<T>(
    metrics: &Metrics,
    mut operation: impl FnMut() -> Result<T, HistoryError>,
) -> Result<T, HistoryError> {
    let mut is_reported = false;
    loop {
        let result = operation();
        metrics.set_history_recording(result.is_ok());
        match result {
            Err(error) if error.is_locked() => {
                if !is_reported {
                    tracing::warn!(%error, "the history is written once the lock is released");
                    is_reported = true;
                }
                std::thread::sleep(LOCK_RETRY_DELAY);
            }
            result => return result,
        }
    }
}
