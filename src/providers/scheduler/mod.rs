//! Runs all probes of this process on one scheduler.
//!
//! One loop on a dedicated thread ([`Scheduler::spawn_on_thread`]) keeps the schedule of next starts; an attempt is a
//! task only while it runs. Each attempt has a deadline of its own, so a hung target delays no other probe. Light
//! attempts ([`AnyProbe::is_light`]) run on the same thread, since thread switches and wake-ups are most of a probe's
//! cost. The others run on the daemon's runtime.
//!
//! - **Overlap.** If the timeout exceeds the interval, up to four attempts of one probe overlap,
//!   plus a fifth on request ([`RunnerHandle::probe_now`]), which must not wait for them.
//!   Further starts are skipped and counted ([`RunnerStats::skipped`]) but not reported: a skipped
//!   start is no observation, and the four hung attempts will report their own results.
//! - **Local lag.** The loop measures how late it wakes up. If the lag during an attempt exceeds both
//!   250 ms and a quarter of the attempt's timeout (the process was stopped, starved or suspended),
//!   a result other than Up becomes Unknown (`stalled`): the deadline may have passed while the
//!   response was waiting to be read. Delays above 20 ms are summed over the attempt, so a daemon
//!   that is starved in many small slices also abstains, though without a [`SchedulerEvent::Stalled`],
//!   which reports single stalls. As a consequence, on a permanently starved host a hung target is
//!   never Down (one that refuses connections is). Missed starts are not made up for.
//! - **Responses are batched under load.** With eight or more attempts in flight, the thread sleeps
//!   for 0.2 ms before it polls for responses, so latencies may be overstated by that much.
//! - **Starts are batched under load** (see `schedule`), 32 at a time. A latency can include those starts.
//! - **Routine results are batched.** A healthy result that is not urgently needed is delivered
//!   within 10 ms, together with others. Everything else is delivered immediately.
//! - **Backpressure.** Reports wait in a bounded queue. The oldest are dropped and counted.

mod schedule;
mod spec;

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc};
use tokio::task::{AbortHandle, Id, JoinError, JoinSet};
use tokio_util::sync::CancellationToken;

use self::schedule::{Schedule, Slot, SlotId};
pub use self::spec::{Pace, ProbeSpec};
use crate::sdk::clients::budget::ROUTINE_INTERVAL;
use crate::sdk::clients::demand::Demand;
use crate::sdk::prober::recheck::RecheckQueue;
pub use crate::sdk::prober::recheck::RecheckTrigger;
use crate::sdk::prober::{TimeLimit, TimedAttempt, run_timed};
use crate::sdk::sync::lock;
use crate::sdk::traits::AnyProbe;
use model::{CauseKind, Health, HumanDuration, ProbeName, ProbeObservation};

#[allow(deprecated, reason = "the released paths")]
pub use crate::compat::scheduler::{ProbeReport, ProbeRunner, RunnerEvent};

/// Maximum number of concurrent attempts of one probe.
pub const MAX_IN_FLIGHT: usize = 4;

/// Maximum time between wake-ups of the loop, so that it detects its own lag.
const TICK_INTERVAL: Duration = Duration::from_millis(50);

/// Lag up to this is normal scheduling jitter and is ignored.
const JITTER_THRESHOLD: Duration = Duration::from_millis(20);

/// Lag above this counts as a stall.
const STALL_THRESHOLD: Duration = Duration::from_millis(250);

/// Number of in-flight attempts from which responses are batched. Waking the thread for each response costs more than
/// handling it.
const BATCH_THRESHOLD: usize = 8;
/// Time that the thread sleeps before it polls for batched responses. Latencies may be overstated by this much.
const BATCH_DELAY: Duration = Duration::from_micros(200);

/// Maximum number of attempts started before responses are handled, so that a latency does not include the starts of
/// all other attempts.
const MAX_STARTS_PER_BATCH: usize = 32;

/// Maximum delay of a routine healthy result.
const MAX_REPORT_DELAY: Duration = Duration::from_millis(10);

/// Minimum capacity of the queue of unread reports. The capacity is eight per probe if that is more.
const MIN_BACKLOG_CAPACITY: usize = 1024;

/// The result and timing of one attempt.
#[derive(Clone, Debug, PartialEq)]
#[doc(hidden)]
pub struct AttemptReport {
    /// The name of the probe.
    pub probe: ProbeName,
    /// The caller's index of the probe.
    pub index: usize,
    /// The start time of the attempt.
    pub started: Instant,
    /// The end time of the attempt.
    pub finished: Instant,
    /// The result of the attempt.
    pub observation: ProbeObservation,
}

/// An event that the runner sends to its caller.
#[derive(Clone, Debug, PartialEq)]
#[doc(hidden)]
pub enum SchedulerEvent {
    /// An attempt finished.
    Report(AttemptReport),
    /// The process was stalled.
    Stalled {
        /// The approximate duration of the stall.
        lasted: Duration,
    },
}

/// Cumulative counters and current gauges of the runner.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunnerStats {
    /// Probes on the schedule.
    pub probes: usize,
    /// Attempts running now.
    pub in_flight: usize,
    /// Attempts started.
    pub started: u64,
    /// Starts skipped because the probe had too many attempts in flight.
    pub skipped: u64,
    /// Events dropped because the queue was full.
    pub dropped: u64,
    /// Stalls detected.
    pub stalls: u64,
}

/// Pending requests to the runner. Requests of the same kind for the same probe are coalesced, so the inbox is bounded
/// and callers never wait.
#[derive(Default)]
struct Inbox {
    replace: Option<(Vec<ProbeSpec>, Vec<TimeLimit>)>,
    paces: HashMap<ProbeName, Pace>,
    requested: HashSet<ProbeName>,
    rechecks: HashSet<ProbeName>,
}

#[derive(Default)]
struct Shared {
    inbox: Mutex<Inbox>,
    stats: Mutex<RunnerStats>,
    /// A copy of the statistic that the thread can read without a lock before it parks.
    in_flight: AtomicUsize,
    wake: Notify,
}

impl Shared {
    fn submit(&self, request: impl FnOnce(&mut Inbox)) {
        request(&mut lock(&self.inbox));
        self.wake.notify_one();
    }
}

/// Sends requests to a runner. Never blocks and is cheap to clone.
#[derive(Clone)]
pub struct RunnerHandle(Arc<Shared>);

impl RunnerHandle {
    /// Changes a probe's pace, effective from its next start.
    pub fn set_pace(&self, probe: &ProbeName, pace: Pace) {
        self.0.submit(|inbox| {
            inbox.paces.insert(probe.clone(), pace);
        });
    }

    /// Starts an extra attempt immediately.
    pub fn probe_now(&self, probe: &ProbeName) {
        self.0.submit(|inbox| {
            inbox.requested.insert(probe.clone());
        });
    }

    /// Replaces all probes. A probe with unchanged name and timing keeps its phase and pace. Attempts of removed probes
    /// are aborted.
    pub fn replace(&self, probes: Vec<ProbeSpec>) {
        self.replace_with_limits(probes, Vec::new());
    }

    /// Like [`Self::replace`], with what each timeout limits, by the caller's index (default: the whole attempt).
    #[doc(hidden)]
    pub fn replace_with_limits(&self, probes: Vec<ProbeSpec>, limits: Vec<TimeLimit>) {
        self.0.submit(|inbox| inbox.replace = Some((probes, limits)));
    }

    /// Returns the trigger that this probe fires when its cached connection is closed.
    pub fn recheck_trigger(&self, probe: &ProbeName) -> RecheckTrigger {
        RecheckTrigger { queue: self.0.clone(), probe: probe.clone() }
    }

    /// Returns the current statistics.
    pub fn stats(&self) -> RunnerStats {
        *lock(&self.0.stats)
    }
}

impl RecheckQueue for Shared {
    fn request(&self, probe: &ProbeName) {
        self.submit(|inbox| {
            inbox.rechecks.insert(probe.clone());
        });
    }
}

/// A running attempt.
struct InFlight {
    name: ProbeName,
    slot_id: SlotId,
    probe: Arc<dyn AnyProbe>,
    timeout: Duration,
    /// The value of [`Scheduler::total_lag`] when the attempt started.
    lag_at_start: Duration,
    spawned: Instant,
    reason: StartReason,
    abort: AbortHandle,
}

/// The scheduler. Run it as one task. It sends its events as `E`, which may be their released view.
#[doc(hidden)]
pub struct Scheduler<E = SchedulerEvent> {
    shared: Arc<Shared>,
    events: mpsc::Sender<E>,
    cancel: CancellationToken,
    schedule: Schedule,
    /// By the caller's index of each probe.
    time_limits: Vec<TimeLimit>,
    /// The requested attempts that have yet to start.
    requested: BTreeSet<ProbeName>,
    running: JoinSet<TimedAttempt>,
    in_flight: HashMap<Id, InFlight>,
    backlog: VecDeque<E>,
    /// The deadline for flushing the backlog, or `None` if it is empty.
    flush_at: Option<Instant>,
    /// True while the event channel is full.
    channel_full: bool,
    /// The runtime for attempts that are not light. `None` means the current one.
    worker_runtime: Option<Handle>,
    /// The total lag of the loop so far.
    total_lag: Duration,
    stats: RunnerStats,
}

/// The reason that an attempt starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StartReason {
    /// The schedule or a recheck trigger.
    Scheduled,
    /// The engine requested it, for example as the final check before it acts.
    Requested,
}

enum Wakeup {
    Cancelled,
    Finished(Result<(Id, TimedAttempt), JoinError>),
    ChannelReady,
    Other,
}

#[doc(hidden)]
impl<E: From<SchedulerEvent> + Send + 'static> Scheduler<E> {
    /// Creates a runner without probes. Add them with [`RunnerHandle::replace`].
    pub fn new(events: mpsc::Sender<E>, cancel: CancellationToken) -> (Self, RunnerHandle) {
        let shared = Arc::new(Shared::default());
        let handle = RunnerHandle(Arc::clone(&shared));
        let runner = Self {
            shared,
            events,
            cancel,
            schedule: Schedule::new(Instant::now()),
            time_limits: Vec::new(),
            requested: BTreeSet::new(),
            running: JoinSet::new(),
            in_flight: HashMap::new(),
            backlog: VecDeque::new(),
            flush_at: None,
            channel_full: false,
            worker_runtime: None,
            total_lag: Duration::ZERO,
            stats: RunnerStats::default(),
        };
        (runner, handle)
    }

    /// Runs [`Scheduler::run`] on a dedicated thread. Attempts that are not light run on the caller's runtime.
    ///
    /// # Errors
    /// Fails if the thread or its runtime cannot be created.
    pub fn spawn_on_thread(mut self) -> std::io::Result<()> {
        self.worker_runtime = Some(Handle::current());
        let shared = Arc::clone(&self.shared);
        let batch_delay = move || {
            if shared.in_flight.load(Ordering::Relaxed) >= BATCH_THRESHOLD {
                std::thread::sleep(BATCH_DELAY);
            }
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().on_thread_park(batch_delay).build()?;
        let thread = std::thread::Builder::new().name("prober".into());
        // Spawn it as a task: a future run directly by `block_on` is woken by a system call for each response.
        thread.spawn(move || runtime.block_on(runtime.spawn(self.run()))).map(drop)
    }

    /// Runs until cancelled or until the event receiver is dropped, then aborts all attempts.
    pub async fn run(mut self) {
        let (mut now, mut is_busy) = (Instant::now(), false);
        loop {
            let next_tick = now + TICK_INTERVAL;
            let flush_at = if self.channel_full { None } else { self.flush_at };
            let wake = self.schedule.next_wake().into_iter().chain(flush_at).fold(next_tick, Instant::min).max(now);
            let wake = if is_busy { now } else { wake };
            let wakeup = if is_busy { self.poll_once().await } else { self.wait(wake).await };
            now = Instant::now();
            // Record the lag before finished attempts are evaluated.
            self.record_lag(now.saturating_duration_since(wake));
            match wakeup {
                Wakeup::Cancelled => break,
                Wakeup::Finished(first) => {
                    self.finish(first);
                    while let Some(next) = self.running.try_join_next_with_id() {
                        self.finish(next);
                    }
                }
                Wakeup::ChannelReady => {
                    self.channel_full = false;
                    self.flush_at = Some(now);
                }
                Wakeup::Other => {}
            }
            self.process_inbox(now);
            self.start_requested(now);
            is_busy = (0..MAX_STARTS_PER_BATCH)
                .all(|_| self.schedule.pop_due(now).map(|due| self.start(due, StartReason::Scheduled, now)).is_some());
            is_busy |= !self.requested.is_empty();
            if self.flush_at.is_some_and(|deadline| deadline <= now) && !self.channel_full {
                self.flush();
            }
            self.stats.probes = self.schedule.len();
            self.stats.in_flight = self.in_flight.len();
            self.shared.in_flight.store(self.in_flight.len(), Ordering::Relaxed);
            *lock(&self.shared.stats) = self.stats;
            if self.events.is_closed() {
                break;
            }
        }
        // Break the reference cycle: probes hold recheck triggers, which hold the shared state.
        *lock(&self.shared.inbox) = Inbox::default();
        self.running.shutdown().await;
    }

    /// Yields to the attempts just started, then polls without waiting.
    async fn poll_once(&mut self) -> Wakeup {
        tokio::task::yield_now().await;
        if self.cancel.is_cancelled() {
            return Wakeup::Cancelled;
        }
        if self.channel_full && self.events.capacity() > 0 {
            return Wakeup::ChannelReady;
        }
        self.running.try_join_next_with_id().map_or(Wakeup::Other, Wakeup::Finished)
    }

    async fn wait(&mut self, wake: Instant) -> Wakeup {
        tokio::select! {
            biased;
            () = self.cancel.cancelled() => Wakeup::Cancelled,
            Some(finished) = self.running.join_next_with_id() => Wakeup::Finished(finished),
            () = self.shared.wake.notified() => Wakeup::Other,
            // Resolves when the channel has capacity again or is closed.
            _ = self.events.reserve(), if self.channel_full => Wakeup::ChannelReady,
            () = tokio::time::sleep_until(wake.into()) => Wakeup::Other,
        }
    }

    fn record_lag(&mut self, lag: Duration) {
        if lag > JITTER_THRESHOLD {
            self.total_lag += lag;
        }
        if lag > STALL_THRESHOLD {
            self.stats.stalls += 1;
            tracing::warn!(lasted = %HumanDuration(lag), "the daemon stood still; checks that were in progress do not count");
            self.push(SchedulerEvent::Stalled { lasted: lag }, Instant::now());
        }
    }

    fn process_inbox(&mut self, now: Instant) {
        let inbox = std::mem::take(&mut *lock(&self.shared.inbox));
        if let Some((probes, time_limits)) = inbox.replace {
            self.time_limits = time_limits;
            self.schedule.replace(probes, now);
            let schedule = &mut self.schedule;
            self.in_flight.retain(|_, attempt| {
                let is_same = |slot: &mut Slot| Arc::ptr_eq(&slot.spec.probe, &attempt.probe);
                let retained =
                    schedule.slot_id(&attempt.name).filter(|slot_id| schedule.get_mut(*slot_id).is_some_and(is_same));
                match retained {
                    Some(slot_id) => attempt.slot_id = slot_id,
                    None => attempt.abort.abort(),
                }
                retained.is_some()
            });
        }
        for (name, pace) in inbox.paces {
            self.schedule.set_pace(&name, pace, now);
        }
        self.requested.extend(inbox.requested);
        for name in inbox.rechecks {
            let Some(slot_id) = self.schedule.slot_id(&name) else { continue };
            let Some(slot) = self.schedule.get_mut(slot_id) else { continue };
            if slot.last_recheck.is_none_or(|last| now.saturating_duration_since(last) >= slot.spec.interval) {
                slot.last_recheck = Some(now);
                self.start(slot_id, StartReason::Scheduled, now);
            }
        }
    }

    /// Thousands at once would hold up this thread for so long that it counts as a stall.
    fn start_requested(&mut self, now: Instant) {
        for _ in 0..MAX_STARTS_PER_BATCH {
            let Some(name) = self.requested.pop_first() else { return };
            if let Some(slot_id) = self.schedule.slot_id(&name) {
                self.start(slot_id, StartReason::Requested, now);
            }
        }
    }

    fn start(&mut self, slot_id: SlotId, reason: StartReason, now: Instant) {
        let Some(slot) = self.schedule.get_mut(slot_id) else { return };
        let limit = match reason {
            StartReason::Scheduled => MAX_IN_FLIGHT,
            // The hung attempts started before the request, which needs a fresh result.
            StartReason::Requested => MAX_IN_FLIGHT + 1,
        };
        if slot.in_flight >= limit {
            self.stats.skipped += 1;
            return;
        }
        let (name, probe, timeout) = (slot.spec.name.clone(), Arc::clone(&slot.spec.probe), slot.spec.timeout);
        // Whoever sets a shorter interval wants a call for each attempt.
        let is_routine =
            reason == StartReason::Scheduled && slot.spec.fast_interval.min(slot.spec.interval) >= ROUTINE_INTERVAL;
        let demand = if is_routine { Demand::Routine } else { Demand::Fresh };
        // Attempts that are due together report the same start. The lag of a standby counts only if it was not measured
        // after the last success of its primary.
        let common_start = if probe.shares_reads() && reason == StartReason::Scheduled { slot.last_due } else { None };
        let time_limit = self.time_limits.get(slot.spec.index).copied().unwrap_or(TimeLimit::Total);
        slot.record_start(now);
        self.stats.started += 1;
        let attempt = {
            let probe = Arc::clone(&probe);
            async move {
                let started = common_start.unwrap_or_else(Instant::now);
                demand.scope(run_timed(&*probe, timeout, time_limit, started)).await
            }
        };
        let worker = if probe.is_light() { None } else { self.worker_runtime.as_ref() };
        let abort = match worker {
            Some(runtime) => self.running.spawn_on(attempt, runtime),
            None => self.running.spawn(attempt),
        };
        let attempt =
            InFlight { name, slot_id, probe, timeout, lag_at_start: self.total_lag, spawned: now, reason, abort };
        self.in_flight.insert(attempt.abort.id(), attempt);
    }

    fn finish(&mut self, finished: Result<(Id, TimedAttempt), JoinError>) {
        let id = match &finished {
            Ok((id, _)) => *id,
            Err(error) => error.id(),
        };
        // Attempts aborted by a reload are no longer tracked.
        let Some(attempt) = self.in_flight.remove(&id) else { return };
        let Some(slot) = self.schedule.get_mut(attempt.slot_id) else { return };
        slot.in_flight = slot.in_flight.saturating_sub(1);
        let (index, is_routine) = (slot.spec.index, slot.is_normal_pace() && attempt.reason == StartReason::Scheduled);
        let TimedAttempt { started, finished, allowance, mut observation } = match finished {
            Ok((_, finished)) => finished,
            // The attempt catches its own panics, so this one came from a destructor.
            Err(_) => {
                let panicked =
                    ProbeObservation::unknown(CauseKind::LocalResource, "the probe itself failed (a bug: it panicked)");
                TimedAttempt {
                    started: attempt.spawned,
                    finished: Instant::now(),
                    allowance: Duration::ZERO,
                    observation: panicked,
                }
            }
        };
        let threshold = STALL_THRESHOLD.max(attempt.timeout / 4);
        let loop_lag = self.total_lag.saturating_sub(attempt.lag_at_start);
        // The attempt's task may have been delayed even if the loop was not.
        let task_lag = finished.saturating_duration_since(attempt.spawned).saturating_sub(attempt.timeout + allowance);
        let lag = loop_lag.max(task_lag);
        if lag > threshold && observation.health() != Health::Up {
            observation = ProbeObservation::unknown(
                CauseKind::Stalled,
                format!("the daemon stalled for {} during the check", HumanDuration(lag)),
            );
        }
        let is_healthy = observation.health() == Health::Up && observation.cause().is_none();
        let wait = if is_routine && is_healthy { MAX_REPORT_DELAY } else { Duration::ZERO };
        self.push(
            SchedulerEvent::Report(AttemptReport { probe: attempt.name, index, started, finished, observation }),
            finished + wait,
        );
    }

    /// Queues an event to be delivered no later than `deadline`.
    fn push(&mut self, event: SchedulerEvent, deadline: Instant) {
        self.flush_at = Some(self.flush_at.map_or(deadline, |current| current.min(deadline)));
        if self.backlog.len() >= MIN_BACKLOG_CAPACITY.max(8 * self.schedule.len()) {
            self.backlog.pop_front();
            self.stats.dropped += 1;
        }
        self.backlog.push_back(event.into());
    }

    fn flush(&mut self) {
        self.flush_at = None;
        while let Some(event) = self.backlog.pop_front() {
            if let Err(error) = self.events.try_send(event) {
                if let mpsc::error::TrySendError::Full(event) = error {
                    self.backlog.push_front(event);
                    self.channel_full = true;
                }
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests;
