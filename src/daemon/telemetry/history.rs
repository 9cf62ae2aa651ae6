//! Feeds probe results to the history file. A dedicated thread writes them, so the event loop never waits. Results that
//! the thread cannot take in time are dropped and counted.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::time::{Duration, Instant};

use crate::config::raw as shape;
use crate::metrics::Metrics;
use crate::store::HistoryFile;
use kernel::Recorder;
use kernel::model::{Observation, ProbeName, SampleRun, WallTime};

/// Interval at which finished sample runs are flushed.
const FLUSH_INTERVAL: Duration = Duration::from_secs(10);
/// Open sample runs are included once per this many flushes.
const OPEN_RUN_FLUSH_PERIOD: u32 = 6;
/// Maximum number of batches queued for the writer thread.
const MAX_QUEUED_BATCHES: usize = 2;
/// Maximum number of buffered sample runs. The oldest are dropped first.
const MAX_BUFFERED_RUNS: usize = 100_000;
/// Time that shutdown waits for the last batch.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

struct Batch {
    runs: Vec<SampleRun>,
    at: WallTime,
}

/// The sample recorder and the channel to its writer thread.
pub(crate) struct HistoryRecorder {
    recorder: Recorder,
    finished_runs: VecDeque<SampleRun>,
    /// `None` if recording is disabled or has stopped.
    batches: Option<SyncSender<Batch>>,
    done: Receiver<()>,
    last_flush: Instant,
    flush_count: u32,
    metrics: Metrics,
}

impl HistoryRecorder {
    /// Starts recording to `path`, unless the configuration disables it.
    pub(crate) fn start(settings: &shape::History, path: PathBuf, metrics: &Metrics) -> Self {
        let (batches, receiver) = sync_channel::<Batch>(MAX_QUEUED_BATCHES);
        let (done_tx, done) = sync_channel(1);
        let (retention, max_bytes) = (settings.keep.get(), u64::from(settings.max_size_mib) << 20);
        let mut batches = Some(batches).filter(|_| !retention.is_zero());
        if batches.is_some() {
            let metrics = metrics.clone();
            let work = move || {
                if let Err(error) = write_loop(&path, retention, max_bytes, &receiver, &metrics) {
                    metrics.set_history_recording(false);
                    tracing::warn!("{error}; what the probes see is not recorded until the next start");
                }
                let _disconnected = done_tx.send(());
            };
            if let Err(error) = std::thread::Builder::new().name("history".into()).spawn(work) {
                tracing::warn!(%error, "what the probes see is not recorded: no thread for it");
                batches = None;
            }
        }
        let (recorder, finished_runs) = (Recorder::default(), VecDeque::new());
        Self {
            recorder,
            finished_runs,
            batches,
            done,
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
        observation: &Observation,
        elapsed: Duration,
    ) {
        if self.batches.is_none() {
            return;
        }
        self.finished_runs.extend(self.recorder.record(probe, at, interval, observation, elapsed));
        while self.finished_runs.len() > MAX_BUFFERED_RUNS {
            let lost = self.finished_runs.pop_front().map_or(0, |run| run.looks);
            self.metrics.history_lost(lost.into());
        }
    }

    /// Flushes if a flush is due. Called periodically.
    pub(crate) fn tick(&mut self, now: WallTime) {
        if self.batches.is_some() && self.last_flush.elapsed() >= FLUSH_INTERVAL {
            self.last_flush = Instant::now();
            self.flush_count = self.flush_count.wrapping_add(1);
            self.flush(now, self.flush_count.is_multiple_of(OPEN_RUN_FLUSH_PERIOD));
        }
    }

    fn flush(&mut self, at: WallTime, include_open: bool) {
        let Some(batches) = &self.batches else { return };
        let finished_count = self.finished_runs.len();
        let mut runs: Vec<SampleRun> = self.finished_runs.drain(..).collect();
        if include_open {
            runs.extend(self.recorder.open_runs().cloned());
        }
        if runs.is_empty() {
            return;
        }
        match batches.try_send(Batch { runs, at }) {
            Ok(()) => {}
            Err(TrySendError::Full(batch)) => self.finished_runs.extend(batch.runs.into_iter().take(finished_count)),
            Err(TrySendError::Disconnected(_)) => {
                self.batches = None;
                self.recorder.finish();
            }
        }
    }

    /// Flushes the remaining runs and waits briefly for the writer.
    pub(crate) fn finish(&mut self, now: WallTime) {
        self.flush(now, true);
        if self.batches.take().is_some() {
            // After the timeout the rest is lost, so that shutdown is not delayed.
            let _in_time = self.done.recv_timeout(SHUTDOWN_TIMEOUT);
        }
    }
}

fn write_loop(
    path: &std::path::Path,
    retention: Duration,
    max_bytes: u64,
    batches: &Receiver<Batch>,
    metrics: &Metrics,
) -> Result<(), crate::store::HistoryError> {
    let mut file = HistoryFile::open(path, retention, max_bytes)?;
    metrics.set_history_recording(true);
    loop {
        match batches.recv_timeout(Duration::from_secs(3600)) {
            Ok(Batch { runs, at }) => file.store(&runs, at)?,
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        }
    }
}
