//! Checks the readiness of all plans in the background: after startup, after a reload, on request and every few
//! minutes. It never runs during a run, which needs the APIs for itself.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::{Notify, mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::receivers::{ALERT_PREFIX, monitor_receivers, not_ready};
use crate::daemon::clock::Clock;
use crate::readiness::{Baseline, Evaluator, PeerCertificates, PlannedRun, ReadinessConfig, Standbys, StatusSummary};
use kernel::model::{Alert, AlertCause, AlertKey, Importance, Notice, NoticeKind, PlanName, PlanReadiness, Readiness};
use kernel::report::protection::Reason;
use kernel::report::readiness::{ReadinessChange, has_unchecked_move, next_due, readiness_change};
use kernel::report::view::{PlanReadinessView, ReadinessView, ReceiverReadiness, StatusView};
use providers::notify::NotifyFrom;
use providers::sdk::clients::Clients;

/// Delay before the first check. By then the probes have reported, and a daemon started during an outage has begun its
/// run.
const INITIAL_DELAY: Duration = Duration::from_secs(5);
/// Interval at which standby lag is sampled.
const LAG_SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum wait for a fresh status. The event loop publishes more often than this.
const STATUS_WAIT: Duration = Duration::from_secs(2);
/// Maximum time that a command waits for the precheck of its plan.
const PRECHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// Capacity of the queue of notices to the event loop.
const NOTICE_QUEUE_CAPACITY: usize = 64;

/// The handle through which the event loop and the control API use the readiness task.
#[derive(Clone)]
pub(crate) struct ReadinessMonitor(Arc<Shared>);

struct Shared {
    evaluator: Evaluator,
    config: watch::Sender<Arc<ReadinessConfig>>,
    check_requested: Notify,
    view: Mutex<ReadinessView>,
    receivers: watch::Receiver<Vec<ReceiverReadiness>>,
    /// For each plan, the number of consecutive rounds in which the target of a move could not be checked.
    unchecked: Mutex<BTreeMap<PlanName, u32>>,
}

impl ReadinessMonitor {
    /// Starts the readiness task. `baseline_path` is the file that persists results across restarts, and `presented`
    /// holds the certificates of other vantages. Notices arrive on the returned channel, and the event loop must store
    /// them.
    pub(crate) fn start(
        config: ReadinessConfig,
        clients: Arc<Clients>,
        status: watch::Receiver<Arc<StatusView>>,
        (baseline_path, presented): (PathBuf, PeerCertificates),
        stop: CancellationToken,
    ) -> (Self, mpsc::Receiver<Notice>) {
        let (notice_tx, notices) = mpsc::channel(NOTICE_QUEUE_CAPACITY);
        let (config, config_updates) = watch::channel(Arc::new(config));
        let (receivers_tx, receivers) = watch::channel(Vec::new());
        let receiver_task =
            monitor_receivers(config.subscribe(), Arc::clone(&clients), receivers_tx, notice_tx.clone());
        let evaluator = Evaluator::new(clients, presented);
        let monitor = Self(Arc::new(Shared {
            evaluator,
            config,
            check_requested: Notify::new(),
            view: Mutex::default(),
            receivers,
            unchecked: Mutex::default(),
        }));
        let task = ReadinessTask {
            monitor: monitor.clone(),
            config_updates,
            status,
            standbys: Standbys::default(),
            baseline: Baseline::default(),
            baseline_path,
            notices: notice_tx,
            clock: Clock::new(),
        };
        tokio::spawn(async move {
            tokio::select! {
                () = stop.cancelled() => {}
                () = task.run() => {}
                () = receiver_task => {}
            }
        });
        (monitor, notices)
    }

    /// Returns the obstacles that would stop a run.
    pub(crate) async fn obstacles(&self, run: &PlannedRun) -> Vec<String> {
        let config = Arc::clone(&self.0.config.borrow());
        self.0.evaluator.obstacles(&config, run, Instant::now() + PRECHECK_TIMEOUT).await
    }

    /// Returns the importance of a notice that a plan is not ready or a service is unprotected.
    pub(crate) fn importance(&self) -> Importance {
        match self.0.config.borrow().table.tell {
            NotifyFrom::Page => Importance::Page,
            _ => Importance::Info,
        }
    }

    /// Replaces the plans, which are then checked as soon as possible.
    pub(crate) fn reconfigure(&self, config: ReadinessConfig) {
        self.0.config.send_replace(Arc::new(config));
    }

    /// Returns the latest results.
    pub(crate) fn view(&self) -> ReadinessView {
        self.0.view.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the latest result for each receiver.
    pub(crate) fn receivers(&self) -> Vec<ReceiverReadiness> {
        self.0.receivers.borrow().clone()
    }

    /// Returns a summary of each plan's result, for the status.
    pub(crate) fn summaries(&self) -> Vec<PlanReadinessView> {
        let view = self.0.view.lock().unwrap_or_else(PoisonError::into_inner);
        let unchecked = self.0.unchecked.lock().unwrap_or_else(PoisonError::into_inner);
        let summarize = |plan: &PlanReadiness| PlanReadinessView {
            unchecked: unchecked.get(&plan.plan).copied().unwrap_or_default(),
            ..PlanReadinessView::from(plan)
        };
        view.plans.iter().map(summarize).collect()
    }

    /// True until the plan or receiver of the alert `key` is found ready or is removed.
    pub(crate) fn is_alert_open(&self, key: &AlertKey) -> bool {
        let receivers = self.0.receivers.borrow();
        if let Some(name) = key.subject.strip_prefix(ALERT_PREFIX) {
            let is_ready = receivers
                .iter()
                .any(|checked| checked.receiver.as_str() == name && checked.verdict == Readiness::Ready);
            return !is_ready && self.0.config.borrow().receivers.contains_key(name);
        }
        if key.is_many() && not_ready(&receivers).next().is_some() {
            return true;
        }
        let view = self.0.view.lock().unwrap_or_else(PoisonError::into_inner);
        if key.is_many() {
            return view.rounds == 0
                || view.plans.iter().any(|plan| matches!(plan.verdict, Readiness::NotReady { .. }));
        }
        let is_ready =
            view.plans.iter().any(|plan| plan.plan.as_str() == key.subject && plan.verdict == Readiness::Ready);
        !is_ready && self.0.config.borrow().plans.iter().any(|plan| plan.name.as_str() == key.subject)
    }

    /// Requests a check of all plans. Returns the number of the round that will reflect it.
    pub(crate) fn request_check(&self) -> u64 {
        let view = self.0.view.lock().unwrap_or_else(PoisonError::into_inner);
        self.0.check_requested.notify_one();
        // A round in progress may already have checked something that was fixed since.
        view.rounds + if view.evaluating { 2 } else { 1 }
    }

    fn update_view(&self, update: impl FnOnce(&mut ReadinessView)) {
        update(&mut self.0.view.lock().unwrap_or_else(PoisonError::into_inner));
    }
}

/// The background task that checks readiness.
struct ReadinessTask {
    monitor: ReadinessMonitor,
    config_updates: watch::Receiver<Arc<ReadinessConfig>>,
    status: watch::Receiver<Arc<StatusView>>,
    standbys: Standbys,
    baseline: Baseline,
    baseline_path: PathBuf,
    notices: mpsc::Sender<Notice>,
    clock: Clock,
}

impl ReadinessTask {
    async fn run(mut self) {
        let path = self.baseline_path.clone();
        match tokio::task::spawn_blocking(move || Baseline::read(&path)).await {
            Ok(Ok(baseline)) => self.baseline = baseline,
            Ok(Err(error)) => tracing::warn!("{error}; what drifted before this start is not known"),
            Err(_) => {}
        }
        let mut sample_timer = tokio::time::interval(LAG_SAMPLE_INTERVAL);
        sample_timer.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut due = Some(Instant::now() + INITIAL_DELAY);
        if self.config_updates.borrow().table.every.get().is_zero() {
            due = None;
        }
        for round in 0_u64.. {
            loop {
                let idle = Instant::now() + Duration::from_secs(3600);
                tokio::select! {
                    _ = sample_timer.tick() => {
                        if self.sample_standbys() && round > 0 && due.is_some() {
                            break;
                        }
                    }
                    () = tokio::time::sleep_until(due.unwrap_or(idle).into()), if due.is_some() => break,
                    () = self.monitor.0.check_requested.notified() => break,
                    changed = self.config_updates.changed() => {
                        if changed.is_err() {
                            return;
                        }
                        if !self.config_updates.borrow().table.every.get().is_zero() {
                            break;
                        }
                        due = None;
                    }
                }
            }
            self.run_round().await;
            let interval = self.config_updates.borrow().table.every.get();
            let salt = u64::from(std::process::id()).wrapping_mul(1_000_003).wrapping_add(round);
            let next = next_due(self.clock.now().mono, interval, salt);
            due = (!interval.is_zero()).then(|| self.clock.instant(next));
        }
    }

    /// Samples the standbys. Returns true if a service has a new one, which its last check did not see.
    fn sample_standbys(&mut self) -> bool {
        let status = Arc::clone(&self.status.borrow());
        let config = Arc::clone(&self.config_updates.borrow());
        self.standbys.sample(&config, &status)
    }

    /// Checks all plans once. Starts over if a run interrupts the round.
    async fn run_round(&mut self) {
        loop {
            self.wait_for_status(|status| status.run.is_none()).await;
            // The published status may predate the change that prompted this check.
            self.status.mark_unchanged();
            let _fresh_or_timed_out = tokio::time::timeout(STATUS_WAIT, self.status.changed()).await;
            let config = Arc::clone(&self.config_updates.borrow_and_update());
            self.sample_standbys();
            self.monitor.update_view(|view| view.evaluating = true);
            let status = self.status.clone();
            let results = tokio::select! {
                results = self.evaluate_all(&config) => Some(results),
                () = wait_for_run(status) => None,
            };
            self.monitor.update_view(|view| view.evaluating = false);
            if let Some(results) = results {
                self.apply_results(&config, results).await;
                return;
            }
        }
    }

    async fn evaluate_all(&self, config: &ReadinessConfig) -> Vec<PlanReadiness> {
        let mut results = Vec::new();
        let mut status = Arc::clone(&self.status.borrow());
        let mut summary = StatusSummary::new(config, &status);
        for plan in &config.plans {
            let newest = Arc::clone(&self.status.borrow());
            if !Arc::ptr_eq(&newest, &status) {
                (summary, status) = (StatusSummary::new(config, &newest), newest);
            }
            let (at, last_good) = (self.clock.now().wall, self.baseline.good.get(&plan.name));
            let (evaluator, status) = (&self.monitor.0.evaluator, (Some(&*status), &summary));
            results
                .push(evaluator.evaluate_summarized(config, plan, at, status, self.standbys.lags(), last_good).await);
            // Thousands of plans that call nothing must not hold up this thread's other tasks.
            tokio::task::coop::consume_budget().await;
        }
        results
    }

    async fn wait_for_status(&mut self, condition: impl Fn(&StatusView) -> bool) {
        // If the event loop is gone, the daemon is exiting.
        let _closed = self.status.wait_for(|status| condition(status)).await;
    }

    fn count_unchecked(&self, config: &ReadinessConfig, results: &[PlanReadiness]) {
        let mut counts = self.monitor.0.unchecked.lock().unwrap_or_else(PoisonError::into_inner);
        let unchecked = config.plans.iter().zip(results).filter(|(plan, results)| has_unchecked_move(plan, results));
        let next = |name: &PlanName| counts.get(name).map_or(1, |count| count.saturating_add(1));
        *counts = unchecked.map(|(plan, _)| (plan.name.clone(), next(&plan.name))).collect();
    }

    async fn apply_results(&mut self, config: &ReadinessConfig, results: Vec<PlanReadiness>) {
        let mut notices = Vec::new();
        let before = self.baseline.clone();
        let names: BTreeSet<&PlanName> = results.iter().map(|plan| &plan.plan).collect();
        self.baseline.good.retain(|name, _| names.contains(name));
        let notified: BTreeSet<PlanName> = self.baseline.told.drain(..).collect();
        let in_maintenance = plans_in_maintenance(&self.status.borrow());
        for plan in &results {
            let was_notified = notified.contains(&plan.plan);
            let (transition, is_notified) = match readiness_change(was_notified, &plan.verdict) {
                // It is reported after the window, if it is still not ready.
                (Some(ReadinessChange::NotReady), _) if in_maintenance.contains(&plan.plan) => (None, false),
                change => change,
            };
            notices.extend(transition.map(|transition| build_notice(transition, plan, self.monitor.importance())));
            if is_notified {
                self.baseline.told.push(plan.plan.clone());
            }
            for drift in &plan.drift {
                let step_prefix = drift.step.as_ref().map(|step| format!("{step}: ")).unwrap_or_default();
                let (previous, current) = (drift.was.as_deref().unwrap_or("-"), drift.is.as_deref().unwrap_or("-"));
                tracing::info!(plan = %plan.plan, "drift: {step_prefix}{}: {}: {previous} is now {current}", drift.subject, drift.fact);
            }
            if plan.verdict == Readiness::Ready {
                self.baseline.good.insert(plan.plan.clone(), PlanReadiness { drift: Vec::new(), ..plan.clone() });
            }
        }
        self.count_unchecked(config, &results);
        self.monitor.update_view(|view| {
            view.rounds += 1;
            view.plans = results;
        });
        // Notify before persisting, because a duplicate notice is better than a lost one.
        for notice in notices {
            let _closed = self.notices.send(notice).await;
        }
        if self.baseline != before {
            let (baseline, path) = (self.baseline.clone(), self.baseline_path.clone());
            if let Ok(Err(error)) = tokio::task::spawn_blocking(move || baseline.write(&path)).await {
                tracing::warn!("{error}; after a restart it is not known what has drifted");
            }
        }
    }
}

/// Returns the plans of the services that a maintenance window affects.
fn plans_in_maintenance(status: &StatusView) -> BTreeSet<PlanName> {
    let affected = status.protection.iter().filter(|protection| protection.reason() == Some(Reason::Maintenance));
    let services: BTreeSet<_> = affected.map(|protection| &protection.service).collect();
    let scenarios =
        status.scenarios.iter().filter(|view| view.service.as_ref().is_some_and(|name| services.contains(name)));
    scenarios.filter_map(|view| view.plan.clone()).collect()
}

/// Waits until a run is active.
async fn wait_for_run(mut status: watch::Receiver<Arc<StatusView>>) {
    if status.wait_for(|status| status.run.is_some()).await.is_err() {
        std::future::pending::<()>().await;
    }
}

fn build_notice(transition: ReadinessChange, plan: &PlanReadiness, not_ready_importance: Importance) -> Notice {
    let name = &plan.plan;
    let (subject, body) = match transition {
        ReadinessChange::NotReady => {
            let mut body: Vec<String> = plan
                .findings()
                .filter(|(_, finding)| matches!(finding.verdict, Readiness::NotReady { .. }))
                .map(|(step, finding)| {
                    let step = step.map(|step| format!("{step}: ")).unwrap_or_default();
                    format!("{step}{}: {}", finding.subject, finding.verdict.reason())
                })
                .take(20)
                .collect();
            body.push(format!("`failoverd readiness {name}` shows everything"));
            (format!("plan {name} is not ready: {}", plan.verdict.reason()), body.join("\n"))
        }
        ReadinessChange::ReadyAgain => (format!("plan {name} is ready again"), String::new()),
    };
    let key = AlertKey::new(AlertCause::Readiness, name);
    let (importance, alert) = match transition {
        ReadinessChange::NotReady => (not_ready_importance, Alert::firing(key)),
        ReadinessChange::ReadyAgain => (Importance::Info, Alert::resolved(key)),
    };
    Notice { body, ..Notice::for_daemon(plan.at, NoticeKind::Readiness, importance, subject) }.with_alert(alert)
}
