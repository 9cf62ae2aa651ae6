//! Reads an API once for all who ask. Probes, readiness and steps name a key, such as an instance or a record, and
//! one call answers as many of the waiting keys as the API allows.
//!
//! A step gets only the answer to a call that was sent after it asked, so a write still follows a fresh read.
//! [`Demand`] says who accepts less.

mod batch;
mod queue;
mod recent;

use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures::FutureExt;
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use self::batch::Fetch;
use self::queue::{Claim, Queue, Request, Requests, Waiter};
use self::recent::Recent;
use super::budget::{Budget, ROUTINE_INTERVAL};
use super::demand::{Demand, Priority};
use crate::sdk::failure::{Failure, FailureKind};
use crate::sdk::prober::distance;
use crate::sdk::sync::lock;

pub(crate) use self::batch::{Answers, Batch, all_pages};

/// Timeout of a call. Each caller stops waiting at its own deadline.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(20);
/// A call that takes longer holds up no other, and no earlier answer hides that the API may be silent.
const SLOW_CALL: Duration = Duration::from_secs(1);
/// A call waits for more keys until none has come for this long, and at most [`MAX_GATHER`].
const GATHER_PAUSE: Duration = Duration::from_millis(40);
const MAX_GATHER: Duration = Duration::from_millis(400);
/// After a call for this many keys, the reader leaves the time of a few calls to others.
const CROWD: usize = 4;
const PAUSE_IN_CALLS: u32 = 3;
/// The same while other calls are queued.
const BACKLOG_PAUSE_IN_CALLS: u32 = 9;
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// The time for which keys are read one by one after a call for several was refused.
const REFUSAL_PAUSE: Duration = Duration::from_secs(300);

/// Whether one call can answer several keys.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Batching {
    Never,
    Always,
    /// From this number of keys on. A policy may allow each key and still refuse the list.
    IfAllowed {
        from: usize,
    },
}

/// The reader of one operation of one API, for one identity.
pub(crate) struct Reader<V> {
    operation: String,
    batching: Batching,
    budget: Arc<Budget>,
    state: Mutex<ReaderState<V>>,
    /// Notified when a key arrives for which the dispatcher's claim is too weak.
    outranked: Notify,
}

struct ReaderState<V> {
    queue: Queue<V>,
    recent: Recent<V>,
    /// The task that starts the calls. It ends when no key waits.
    dispatcher: Option<JoinHandle<()>>,
    claim: Option<Claim>,
    /// The start times of the calls in flight.
    in_flight: Vec<Instant>,
    refused_at: Option<Instant>,
    /// The time that the last call took, if it was slow and was answered.
    slow_answer: Option<Duration>,
}

impl<V: Clone + Send + Sync + 'static> Reader<V> {
    pub(super) fn new(operation: &str, batching: Batching, budget: Arc<Budget>) -> Self {
        let state = ReaderState {
            queue: Queue::new(),
            recent: Recent::new(),
            dispatcher: None,
            claim: None,
            in_flight: Vec::new(),
            refused_at: None,
            slow_answer: None,
        };
        Self { operation: operation.to_owned(), batching, budget, state: Mutex::new(state), outranked: Notify::new() }
    }

    /// Returns the value of `key`. `fetch` makes the call with `client`, unless that of another caller answers the key.
    pub(crate) async fn get<C, F>(
        self: Arc<Self>,
        key: &str,
        deadline: Instant,
        client: C,
        fetch: fn(C, Batch) -> F,
    ) -> Result<V, Failure>
    where
        C: Clone + Send + Sync + 'static,
        F: Future<Output = Result<Answers<V>, Failure>> + Send + 'static,
    {
        self.read(key, deadline, Arc::new(move |batch| fetch(client.clone(), batch).boxed())).await
    }

    /// Like [`Self::get`], for a `call` that reads nothing but `key`. The reader must have [`Batching::Never`].
    pub(crate) fn get_alone<'k, F>(
        self: Arc<Self>,
        key: &'k str,
        deadline: Instant,
        call: F,
    ) -> impl Future<Output = Result<V, Failure>> + use<'k, V, F>
    where
        F: Future<Output = Result<V, Failure>> + Send + 'static,
    {
        let call = call.boxed().shared();
        let fetch =
            move |batch: Batch| call.clone().map(|answer| Ok(batch.keys.into_iter().zip([answer]).collect())).boxed();
        self.read(key, deadline, Arc::new(fetch))
    }

    /// Returns the last value of `key` and its age, if this task is a scheduled attempt of a probe.
    pub(crate) fn last_for_routine(&self, key: &str) -> Option<(V, Duration)> {
        if Demand::current() != Demand::Routine {
            return None;
        }
        let mut state = lock(&self.state);
        let (sent_at, answer) = state.recent.get(key)?;
        Some((answer.clone().ok()?, sent_at.elapsed()))
    }

    /// Returns the last value of `key`, also if somebody has asked for a newer one since.
    pub(crate) fn last_known(&self, key: &str) -> Option<V> {
        lock(&self.state).recent.last_known(key)
    }

    async fn read(self: Arc<Self>, key: &str, deadline: Instant, fetch: Fetch<V>) -> Result<V, Failure> {
        let (demand, now) = (Demand::current(), Instant::now());
        let (reply, mut response) = oneshot::channel();
        let mut patience = deadline.saturating_duration_since(now) / 2;
        {
            let (mut state, mut priority) = (lock(&self.state), demand.priority());
            match demand {
                Demand::Run(_) | Demand::Fresh => state.recent.invalidate(key),
                Demand::Routine if state.recent.get(key).is_some() => priority = Priority::Renewal,
                Demand::Routine => {}
                Demand::Background { since } => {
                    if let Some((_, answer)) = state.recent.get(key).filter(|(sent_at, _)| *sent_at >= since) {
                        return answer.clone();
                    }
                }
            }
            if let Some(usual) = state.slow_answer {
                distance::expect_slow_answer(usual);
            }
            // The previous attempt has waited in vain.
            if state.queue.queued_at(key).is_some_and(|at| now - at > ROUTINE_INTERVAL / 2) {
                patience = Duration::ZERO;
            }
            let lasting = (demand == Demand::Routine).then_some(priority);
            let request =
                Request { fetch, waiters: vec![Waiter { priority, reply }], lasting, queued_at: now, misses: 0 };
            state.queue.push(key.to_owned(), request);
            if !state.claim.is_some_and(|claim| claim.covers(priority)) {
                self.wake_dispatcher(&mut state);
            }
        }
        let mut result = timeout(patience, &mut response).await;
        let lacks_room = result.is_err() || matches!(&result, Ok(Ok(Err(failure))) if failure.is_throttled());
        if demand == Demand::Routine
            && lacks_room
            && let Some(answer) = self.last_unless_silent(key)
        {
            return answer;
        }
        if result.is_err() {
            result = distance::timeout_at(deadline, response).await;
        }
        result.ok().and_then(Result::ok).unwrap_or_else(|| Err(self.timed_out(key)))
    }

    fn last_unless_silent(&self, key: &str) -> Option<Result<V, Failure>> {
        let mut state = lock(&self.state);
        if state.has_slow_call() {
            return None;
        }
        state.recent.get(key).map(|(_, answer)| answer.clone())
    }

    fn timed_out(&self, key: &str) -> Failure {
        let state = lock(&self.state);
        if state.in_flight.is_empty() || (state.queue.queued_at(key).is_some() && !state.has_slow_call()) {
            return self.budget.no_room();
        }
        Failure::unknown(format!("{}: no answer in time", self.operation))
    }

    fn wake_dispatcher(self: &Arc<Self>, state: &mut ReaderState<V>) {
        if state.dispatcher.as_ref().is_none_or(JoinHandle::is_finished) {
            state.dispatcher = Some(tokio::spawn(Arc::clone(self).dispatch()));
        } else {
            self.outranked.notify_one();
        }
    }

    async fn dispatch(self: Arc<Self>) {
        let mut pause = Duration::ZERO;
        while let Some(claim) = self.next_claim() {
            // A step, or a probe that a step waits for, does not wait for company.
            if claim.priority > Priority::Probe {
                self.gather().await;
            }
            let Some(granted) = self.wait_for_slot().await else { return };
            let Some((batch, requests)) = self.take_batch(granted) else { continue };
            let count = requests.len();
            let call = tokio::spawn(Arc::clone(&self).call(batch, requests));
            if count > 1 {
                let _finished_or_slow = timeout(SLOW_CALL, call).await;
            }
            if granted <= Priority::Probe {
                pause += self.budget.period() * self.calls_to_leave(count);
            }
            if !pause.is_zero() && !lock(&self.state).queue.has_leftovers() {
                sleep(std::mem::take(&mut pause).min(MAX_PAUSE)).await;
            }
        }
    }

    /// Returns the number of calls that the reader leaves to others after one for `count` keys. Hundreds of steps would
    /// otherwise ask without a break, and leave nothing of the limit to other operations.
    ///
    /// Behind a backlog of changes, the most urgent step comes back alone after each of its own, and would take a call for
    /// each read. A longer pause lets others join it, and the changes use that time. It would only delay keys that
    /// cannot share a call.
    fn calls_to_leave(&self, count: usize) -> u32 {
        let state = lock(&self.state);
        let can_share = state.smallest_batch(self.batching).is_some() || state.queue.len() == 0;
        if can_share && self.budget.is_backed_up() {
            BACKLOG_PAUSE_IN_CALLS
        } else if count >= CROWD {
            PAUSE_IN_CALLS
        } else {
            0
        }
    }

    /// Returns `None` if no key waits. The dispatcher must then end.
    fn next_claim(&self) -> Option<Claim> {
        let mut state = lock(&self.state);
        state.claim = state.queue.claim();
        if state.claim.is_none() {
            state.dispatcher = None;
            state.recent.forget_unused();
        }
        state.claim
    }

    async fn gather(&self) {
        let until = Instant::now() + MAX_GATHER;
        let mut count = {
            let state = lock(&self.state);
            if state.smallest_batch(self.batching).is_none() || state.queue.has_leftovers() {
                return;
            }
            state.queue.len()
        };
        while Instant::now() < until {
            sleep(GATHER_PAUSE).await;
            let before = std::mem::replace(&mut count, lock(&self.state).queue.len());
            if count == before {
                return;
            }
        }
    }

    async fn wait_for_slot(&self) -> Option<Priority> {
        loop {
            let claim = self.next_claim()?;
            tokio::select! {
                biased;
                granted = self.budget.acquire(claim.priority, claim.serves_probe) => return Some(granted),
                () = self.outranked.notified() => {}
            }
        }
    }

    fn take_batch(&self, granted: Priority) -> Option<(Batch, Requests<V>)> {
        let mut state = lock(&self.state);
        state.queue.claim()?;
        let is_worth_it = |smallest| state.queue.len() >= smallest || state.queue.has_leftovers();
        let (requests, leading) = if state.smallest_batch(self.batching).is_some_and(is_worth_it) {
            state.queue.take_all(granted)
        } else {
            (vec![state.queue.take_one(granted)?], 1)
        };
        let mut keys: Vec<String> = requests.iter().map(|(key, _)| key.clone()).collect();
        // Readiness checks a few services at a time, and will ask for the same keys as in its last round.
        if granted == Priority::Background && keys.len() > 1 {
            let wanted: HashSet<&String> = requests.iter().map(|(key, _)| key).collect();
            keys.extend(state.recent.keys().filter(|key| !wanted.contains(key)).cloned());
        }
        let (deadline, budget) = (Instant::now() + CALL_TIMEOUT, Arc::clone(&self.budget));
        Some((Batch { keys, leading, deadline, budget, priority: granted }, requests))
    }

    async fn call(self: Arc<Self>, batch: Batch, requests: Requests<V>) {
        let sent_at = Instant::now();
        lock(&self.state).in_flight.push(sent_at);
        let mut result = (requests[0].1.fetch)(batch).await;
        if result.as_ref().is_ok_and(|answers| !requests.iter().any(|(key, _)| answers.contains_key(key))) {
            result = Err(Failure::unknown(format!("{}: an empty answer", self.operation)));
        }
        let may_be_refused = requests.len() > 1 && matches!(self.batching, Batching::IfAllowed { .. });
        let mut state = lock(&self.state);
        state.in_flight.retain(|other| *other != sent_at);
        let is_answered = !result.as_ref().is_err_and(|failure| failure.kind.before_sending() == FailureKind::Again);
        state.slow_answer = Some(sent_at.elapsed()).filter(|took| is_answered && *took > SLOW_CALL);
        let answers = match result {
            Ok(answers) => answers,
            Err(failure) if may_be_refused && failure.kind.before_sending() != FailureKind::Again => {
                if state.refused_at.replace(sent_at).is_none() {
                    tracing::warn!("{failure}; each resource is read by itself, which is slower: see `failoverd iam`");
                }
                Answers::new()
            }
            Err(failure) => requests.iter().map(|(key, _)| (key.clone(), Err(failure.clone()))).collect(),
        };
        for (key, answer) in &answers {
            state.recent.store(key, sent_at, answer);
        }
        for (key, mut request) in requests {
            let Some(answer) = answers.get(&key) else {
                request.misses += 1;
                state.queue.push(key, request);
                continue;
            };
            for waiter in request.waiters {
                let _has_given_up = waiter.reply.send(answer.clone());
            }
        }
        let needed = state.queue.claim();
        if needed.is_some() && needed != state.claim {
            self.wake_dispatcher(&mut state);
        }
    }
}

impl<V> ReaderState<V> {
    fn has_slow_call(&self) -> bool {
        self.in_flight.iter().any(|sent_at| sent_at.elapsed() > SLOW_CALL)
    }

    /// Returns the number of keys from which they share a call, or `None` if each needs its own.
    fn smallest_batch(&self, batching: Batching) -> Option<usize> {
        match batching {
            Batching::Always => Some(2),
            Batching::IfAllowed { from } if self.refused_at.is_none_or(|at| at.elapsed() > REFUSAL_PAUSE) => Some(from),
            Batching::IfAllowed { .. } | Batching::Never => None,
        }
    }
}

#[cfg(test)]
mod tests;
