//! Executes one phase of a step under its deadline and reports the outcome.
//!
//! The executor makes no decisions: every way a call can end becomes an outcome, and the engine decides what follows.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::mpsc;
use tokio::task::AbortHandle;

use super::drill_guard::Production;
use crate::store::crash;
use kernel::journal::state::ledger::Ledger;
use kernel::model::{Applied, Blocker, CallId, CallOutcome, Epoch, Observed, Phase, StepCall, Verified};
use providers::postgres::backup::local_copies::LocalCopies;
use providers::sdk::action::progress::with_progress;
use providers::sdk::clients::{Clients, with_urgency};
use providers::sdk::traits::{ActionContext, AnyAction, Authority, CallState, Denied, EarlyLogin, Kept};

/// Minimum interval between verification polls.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Minimum interval between a verification's progress reports.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// Interval between removals of the files of old jobs.
const JOB_CLEANUP_INTERVAL: Duration = Duration::from_secs(3600);

/// A finished call, or the progress of a verification.
#[derive(Debug)]
pub(crate) struct CallResult {
    pub(crate) call: CallId,
    pub(crate) outcome: CallOutcome,
    pub(crate) blocker: Option<Blocker>,
}

/// Executes calls, each on its own task.
pub(crate) struct Executor {
    clients: Arc<Clients>,
    authority: Arc<dyn Authority>,
    results: mpsc::UnboundedSender<CallResult>,
    running: HashMap<CallId, RunningCall>,
    next_job_cleanup: Instant,
    kept: Arc<Kept>,
    copies: LocalCopies,
}

struct RunningCall {
    phase: Phase,
    /// See `ActionSpec::works`.
    is_local_work: bool,
    abort: AbortHandle,
}

/// The store's authority, as it is issued for one call.
struct CallAuthority {
    store: Arc<dyn Authority>,
    state: CallState,
}

impl CallAuthority {
    fn issue(store: Arc<dyn Authority>, kept: Arc<Kept>) -> Arc<Self> {
        Arc::new(Self { store, state: CallState::start(kept) })
    }
}

impl Authority for CallAuthority {
    fn permit(&self, epoch: Epoch) -> Result<(), Denied> {
        self.store.permit(epoch)
    }

    fn call_state(&self) -> Option<&CallState> {
        Some(&self.state)
    }
}

impl Executor {
    /// The channel is unbounded, but it receives only one outcome per call and rate-limited progress.
    pub(crate) fn new(
        clients: Arc<Clients>,
        authority: Arc<dyn Authority>,
    ) -> (Self, mpsc::UnboundedReceiver<CallResult>) {
        let (results, receiver) = mpsc::unbounded_channel();
        if let Some(jobs) = clients.jobs() {
            jobs.adopt();
        }
        let copies = LocalCopies::of(&clients);
        copies.adopt();
        (
            Self {
                clients,
                authority,
                results,
                running: HashMap::new(),
                next_job_cleanup: Instant::now(),
                kept: Arc::default(),
                copies,
            },
            receiver,
        )
    }

    pub(crate) fn clients(&self) -> &Clients {
        &self.clients
    }

    /// Starts a call.
    pub(crate) fn start(&mut self, call: StepCall) {
        self.start_beside(call, None);
    }

    /// Like [`Self::start`]. The call is refused if it would change `production`.
    pub(super) fn start_beside(&mut self, call: StepCall, production: Option<Production>) {
        let (id, phase, is_local_work) = (call.call, call.phase, call.spec.works);
        let clients = Arc::clone(&self.clients);
        let authority = CallAuthority::issue(Arc::clone(&self.authority), Arc::clone(&self.kept));
        tracing::debug!(run = %call.run, step = %call.step, ?phase, attempt = call.attempt, "call");
        let results = self.results.clone();
        let progress = move |evidence, blocker| {
            let outcome = CallOutcome::Progress { evidence };
            let _disconnected = results.send(CallResult { call: id, outcome, blocker });
        };
        let task = tokio::spawn(with_urgency(call.urgency, async move {
            if let Some(production) = production
                && let Some(reason) = Box::pin(production.objection(&call.spec)).await
            {
                return (build_failure_outcome(call.phase, reason), None);
            }
            let outcome = execute(call, clients, Arc::clone(&authority), progress).await;
            (outcome, authority.state.take_blocker())
        }));
        let abort = task.abort_handle();
        self.running.insert(id, RunningCall { phase, is_local_work, abort });
        let results = self.results.clone();
        tokio::spawn(async move {
            let (outcome, blocker) = match task.await {
                Ok(result) => result,
                // Either the engine cancelled the call and ignores this outcome, or the action panicked.
                Err(error) => (unknown_outcome(phase, &format!("the call itself failed: {error}")), None),
            };
            let _disconnected = results.send(CallResult { call: id, outcome, blocker });
        });
    }

    /// Logs in for a run that may follow.
    pub(super) fn log_in(&self, login: EarlyLogin) {
        tokio::spawn(login.run(Arc::clone(&self.kept)));
    }

    /// Marks a call's outcome as received. Until then the call counts as in flight, so that a daemon never exits while
    /// the outcome of a change is still in the channel and not in the journal.
    pub(crate) fn acknowledge(&mut self, call: CallId) {
        self.running.remove(&call);
    }

    /// Cancels a call that only reads or that does the work itself. A call that asks an external system for a change
    /// runs to completion.
    pub(crate) fn cancel(&self, call: CallId) {
        let is_cancellable = |running: &&RunningCall| running.is_local_work || !is_mutating(running.phase);
        if let Some(running) = self.running.get(&call).filter(is_cancellable) {
            running.abort.abort();
        }
    }

    /// Closes the sessions that no run will use again.
    pub(crate) fn close_sessions(&self, ledger: &Ledger) {
        self.kept.retain(|run| ledger.runs.get(run).is_some_and(|run| run.ended.is_none()));
    }

    /// Stops the jobs that their runs no longer wait for, and removes their copies and the files of old ones. This follows
    /// the journal and not the calls, so that it also works after a crash, and on a member that no longer leads.
    pub(crate) fn reconcile_jobs(&mut self, ledger: &Ledger) {
        let Some(jobs) = self.clients.jobs() else { return };
        jobs.stop_abandoned(|job| {
            ledger.runs.get(&job.run).is_some_and(|run| run.has_abandoned(&job.step, job.attempt))
        });
        self.copies.reconcile(|run, step| Some(ledger.runs.get(run)?.copy_fate(step)));
        if Instant::now() >= self.next_job_cleanup {
            self.next_job_cleanup = Instant::now() + JOB_CLEANUP_INTERVAL;
            let active: Vec<_> = ledger.active_runs().map(|run| run.id.clone()).collect();
            let jobs = Arc::clone(jobs);
            tokio::task::spawn_blocking(move || jobs.remove_old(&active));
        }
    }

    /// Returns the number of mutating calls in flight.
    pub(crate) fn mutations_in_flight(&self) -> usize {
        self.running.values().filter(|running| is_mutating(running.phase)).count()
    }
}

/// Returns true if the phase may change an external system.
pub(crate) fn is_mutating(phase: Phase) -> bool {
    matches!(phase, Phase::Apply | Phase::Compensate)
}

fn unknown_outcome(phase: Phase, reason: &str) -> CallOutcome {
    match phase {
        Phase::Observe => CallOutcome::Observed(Observed::Unknown { reason: reason.to_owned() }),
        Phase::Apply | Phase::Compensate => CallOutcome::Applied(Applied::Unknown { reason: reason.to_owned() }),
        Phase::Verify => CallOutcome::Verified(Verified::NotYet { evidence: reason.to_owned() }),
    }
}

async fn execute(
    mut call: StepCall,
    clients: Arc<Clients>,
    authority: Arc<CallAuthority>,
    progress: impl Fn(String, Option<Blocker>) + Send + 'static,
) -> CallOutcome {
    let action = match providers::registry::build(&call.spec, &clients) {
        Ok(action) => action,
        // Nothing was called, and a retry will not help.
        Err(error) => return build_failure_outcome(call.phase, error.to_string()),
    };
    call.timeout = providers::registry::time_limit(&call);
    let deadline = Instant::now() + call.timeout;
    let context = ActionContext {
        run: Some(call.run.clone()),
        step: call.step.clone(),
        epoch: call.epoch,
        attempt: call.attempt,
        deadline,
        authority: authority.clone(),
    };
    // An undo, or the step after a skipped job, must not overlap with that job. The wait leaves the call half its time.
    if let Some(jobs) = clients.jobs()
        && is_mutating(call.phase)
    {
        let _still_running = tokio::time::timeout(call.timeout / 2, jobs.wait_for_stopping(Some(&call.run))).await;
    }
    let outcome = match call.phase {
        Phase::Verify => CallOutcome::Verified(verify(action.as_ref(), &context, call.estimate, progress).await),
        phase => {
            let attempt = with_progress(
                move |evidence| progress(evidence, authority.state.take_blocker()),
                call_once(action.as_ref(), &context, &call),
            );
            match tokio::time::timeout_at(deadline.into(), attempt).await {
                Ok(outcome) => outcome,
                Err(_) => {
                    unknown_outcome(phase, &format!("no answer within {}", kernel::model::HumanDuration(call.timeout)))
                }
            }
        }
    };
    crash::point(format_args!("done:{}:{}", phase_name(call.phase), call.step));
    outcome
}

async fn call_once(action: &dyn AnyAction, context: &ActionContext, call: &StepCall) -> CallOutcome {
    let applied = match call.phase {
        Phase::Observe | Phase::Verify => return CallOutcome::Observed(action.observe(context).await),
        Phase::Apply => action.apply(context, &call.before).await,
        Phase::Compensate => action.compensate(context, &call.before).await,
    };
    match applied {
        Ok(applied) => CallOutcome::Applied(applied),
        Err(denied) => CallOutcome::NotPermitted { reason: denied.to_string() },
    }
}

/// An action ends its calls slightly before the deadline, within this time.
const LAST_CHECK_MARGIN: Duration = Duration::from_millis(150);

/// Polls until the change is verified, has failed, or the deadline passes.
async fn verify(
    action: &dyn AnyAction,
    context: &ActionContext,
    estimate: Duration,
    progress: impl Fn(String, Option<Blocker>),
) -> Verified {
    let mut last_evidence = "nothing was observed yet".to_owned();
    let (mut has_evidence, mut blocker) = (false, None);
    let started = Instant::now();
    let (mut reported, mut report_at) = (String::new(), started + PROGRESS_INTERVAL / 2);
    // Poll quickly at first: most changes show immediately, and every wait prolongs the outage.
    let mut wait = MIN_POLL_INTERVAL;
    let mut absent_since = None;
    loop {
        match tokio::time::timeout_at(context.deadline.into(), action.verify(context)).await {
            // A check that the deadline cut short must not replace the target's own reason.
            Ok(Verified::NotYet { .. }) if has_evidence && context.remaining() < LAST_CHECK_MARGIN => {}
            Ok(Verified::NotYet { evidence }) => {
                (last_evidence, has_evidence) = (evidence, true);
                blocker = context.authority.call_state().and_then(CallState::take_blocker);
            }
            Ok(verified) => return verified,
            Err(_) => return Verified::NotYet { evidence: last_evidence },
        }
        match context.authority.call_state().and_then(CallState::take_not_under_way) {
            Some(stale_for) if absent_since.get_or_insert_with(Instant::now).elapsed() >= stale_for => {
                return Verified::Lost {
                    reason: format!("the change was accepted, and is not under way: {last_evidence}"),
                };
            }
            Some(_) => {}
            None => absent_since = None,
        }
        if Instant::now() >= report_at && reported != last_evidence {
            (reported, report_at) = (last_evidence.clone(), Instant::now() + PROGRESS_INTERVAL);
            progress(last_evidence.clone(), blocker);
        }
        let wake = Instant::now() + wait;
        if wake >= context.deadline {
            return Verified::NotYet { evidence: last_evidence };
        }
        tokio::time::sleep_until(wake.into()).await;
        let max_interval = action.verify_interval();
        let interval =
            if action.is_paced() { poll_interval(estimate, started.elapsed(), max_interval) } else { max_interval };
        wait = (wait * 2).min(interval);
    }
}

/// Returns the interval between polls of a change in progress: a fiftieth of its duration, so that completion is
/// detected at most 2 % late, capped at `max_interval`.
///
/// A change that takes minutes is polled no more often than its API tolerates, because `max_interval` is then below a
/// fiftieth of its duration. If the estimate was too short, the interval grows with the elapsed time, so an API is not
/// hammered for an hour because ten seconds were expected. Each API's rate limit applies as well.
fn poll_interval(estimate: Duration, elapsed: Duration, max_interval: Duration) -> Duration {
    (estimate.max(elapsed) / 50).max(MIN_POLL_INTERVAL).min(max_interval)
}

fn build_failure_outcome(phase: Phase, reason: String) -> CallOutcome {
    match phase {
        Phase::Observe => CallOutcome::Observed(Observed::Impossible { reason }),
        Phase::Apply | Phase::Compensate => CallOutcome::Applied(Applied::Refused { reason, again: false }),
        Phase::Verify => CallOutcome::Verified(Verified::Failed { reason }),
    }
}

fn phase_name(phase: Phase) -> &'static str {
    match phase {
        Phase::Observe => "observe",
        Phase::Apply => "apply",
        Phase::Verify => "verify",
        Phase::Compensate => "compensate",
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::sync::atomic::{AtomicU32, Ordering};

    use serde_json::Value;

    use super::*;
    use providers::sdk::traits::Action;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn poll_interval_is_a_fiftieth_of_duration_within_bounds() {
        let ms = Duration::from_millis;
        assert_eq!(poll_interval(3 * SECOND, ms(100), SECOND), ms(60), "a fiftieth of what is expected");
        assert_eq!(poll_interval(ms(100), ms(100), SECOND), MIN_POLL_INTERVAL);
        assert_eq!(
            poll_interval(300 * SECOND, SECOND, SECOND),
            SECOND,
            "minutes are looked at as often as the API bears"
        );
        assert_eq!(poll_interval(3 * SECOND, 20 * SECOND, SECOND), ms(400), "it takes longer than was expected");
        assert_eq!(poll_interval(3 * SECOND, 3600 * SECOND, SECOND), SECOND);
        assert_eq!(
            poll_interval(SECOND, SECOND, Duration::ZERO),
            Duration::ZERO,
            "an action that wants no wait gets none"
        );
    }

    /// An action that verifies successfully at the fiftieth poll.
    struct SlowAction {
        polls: AtomicU32,
        paced: bool,
    }

    impl Action for SlowAction {
        async fn observe(&self, _: &ActionContext) -> Observed {
            Observed::Unobservable
        }
        async fn apply(&self, _: &ActionContext, _: &Value) -> Result<Applied, Denied> {
            Ok(Applied::Refused { reason: "it only looks".into(), again: false })
        }
        async fn verify(&self, _: &ActionContext) -> Verified {
            match self.polls.fetch_add(1, Ordering::Relaxed) {
                49 => Verified::yes("the fiftieth look"),
                _ => Verified::NotYet { evidence: "not yet".into() },
            }
        }
        fn verify_interval(&self) -> Duration {
            Duration::from_secs(3600)
        }
        fn is_paced(&self) -> bool {
            self.paced
        }
    }

    struct PermitAll;

    impl Authority for PermitAll {
        fn permit(&self, _: Epoch) -> Result<(), Denied> {
            Ok(())
        }
    }

    struct DenyAll;

    impl Authority for DenyAll {
        fn permit(&self, _: Epoch) -> Result<(), Denied> {
            Err(Denied::LeaseOver)
        }
    }

    /// Sets a health switch once under each epoch, through one executor.
    async fn set_switch(authority: Arc<dyn Authority>, epochs: &[u64]) -> Vec<CallResult> {
        let directory = tempfile::tempdir().unwrap();
        let set = serde_json::json!({"name": "east", "on": true, "directory": directory.path()});
        let action: providers::ActionConfig =
            serde_json::from_value(serde_json::json!({"health_switch": {"set": set}})).unwrap();
        let (mut executor, mut receiver) = Executor::new(Arc::new(Clients::new(&Default::default())), authority);
        let mut results = Vec::new();
        for &epoch in epochs {
            executor.start(StepCall {
                call: CallId(epoch),
                run: "run".into(),
                step: "step".into(),
                attempt: 1,
                epoch: Epoch(epoch),
                phase: Phase::Apply,
                spec: action.to_spec().unwrap(),
                before: Value::Null,
                timeout: 60 * SECOND,
                estimate: SECOND,
                urgency: Default::default(),
            });
            results.push(receiver.recv().await.unwrap());
        }
        results
    }

    #[tokio::test]
    async fn blocker_comes_with_the_outcome_of_its_own_call() {
        let results = set_switch(Arc::new(PermitAll), &[9, 3, 10]).await;
        let blockers: Vec<_> = results.iter().map(|result| result.blocker).collect();
        assert_eq!(blockers, [None, Some(Blocker::NewerEpoch(Epoch(9))), None]);
    }

    #[tokio::test]
    async fn call_needs_the_permit_of_the_store() {
        let results = set_switch(Arc::new(DenyAll), &[1]).await;
        assert_matches!(results[0].outcome, CallOutcome::NotPermitted { .. }, "{results:?}");
    }

    #[tokio::test]
    async fn unchanged_progress_is_reported_once() {
        let deadline = Instant::now() + 6 * SECOND;
        let authority = Arc::new(PermitAll);
        let context =
            ActionContext { run: None, step: "step".into(), epoch: Epoch(1), attempt: 1, deadline, authority };
        let reports = std::sync::Mutex::new(Vec::new());
        let action = SlowAction { polls: AtomicU32::new(50), paced: true };
        verify(&action, &context, SECOND, |evidence, _| reports.lock().unwrap().push(evidence)).await;
        assert_eq!(reports.into_inner().unwrap(), ["not yet"]);
    }

    #[tokio::test]
    async fn short_paced_action_is_polled_faster() {
        let run_verify = async |paced, timeout| {
            let context = ActionContext {
                run: None,
                step: "step".into(),
                epoch: Epoch(1),
                attempt: 1,
                deadline: Instant::now() + timeout,
                authority: Arc::new(PermitAll),
            };
            verify(&SlowAction { polls: AtomicU32::new(0), paced }, &context, Duration::from_millis(500), |_, _| {})
                .await
        };
        // Waits that double up to an hour would allow only a dozen polls.
        let paced_result = run_verify(true, 30 * SECOND).await;
        assert_matches!(paced_result, Verified::Yes { .. });
        // Fifty polls ten milliseconds apart would have finished.
        let unpaced_result = run_verify(false, 2 * SECOND).await;
        assert_matches!(unpaced_result, Verified::NotYet { .. });
    }
}
