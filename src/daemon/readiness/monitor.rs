//! Checks the readiness of all plans in the background: after startup, after a reload, on request and every few
//! minutes. Between these rounds it renews the results that decide protection.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::{Notify, mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::claims::{Knowledge, Observations};
use super::deliveries::{Audience, Deliveries, needs_approver};
use super::receivers::{ALERT_PREFIX, monitor_receivers, not_ready};
use super::rehearsals::Rehearsals;
use super::renewals::{Renewals, is_disturbed};
use super::results::Results;
use super::router_proofs::RouterProofs;
use super::store_health::{StoreHealth, watch_store};
use crate::daemon::clock::{Clock, wall_now};
use crate::readiness::receivers::written_digest;
use crate::readiness::{
    Evaluator, Packed, PackedBaseline, PeerCertificates, PlannedRun, ReadinessConfig, Standbys, StatusSummary,
    baseline_path, is_dormant,
};
use crate::store::etcd::{Ability, EtcdSettings};
use crate::store::is_disk_full;
use crate::sync::lock;
use kernel::Engine;
use kernel::model::{
    Alert, AlertCause, AlertKey, Importance, Mode, Notice, NoticeKind, Now, PlanName, PlanReadiness, Readiness,
    RunKind, ScenarioName, ScenarioSettings, ServiceName, Symptom,
};
use kernel::plan::left_region;
use kernel::report::protection::{BrokenClaims, Protection, Reason, Unprotected};
use kernel::report::readiness::{ReadinessChange, next_due, readiness_change};
use kernel::report::view::{ReadinessView, ReceiverReadiness, ServiceClaims, StatusView};
use kernel::wording::names::PlanNames;
use providers::notify::{NotifyFrom, NotifyRoute};
use providers::sdk::clients::{Clients, in_background};

/// Delay before the first check. By then the probes have reported, and a daemon started during an outage has begun its
/// run.
const INITIAL_DELAY: Duration = Duration::from_secs(5);
/// Interval at which standby lag is sampled.
const LAG_SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
/// Interval at which the status is searched for results to renew.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum time that a round leaves the APIs to runs.
const MAX_WAIT_FOR_RUNS: Duration = Duration::from_secs(120);
/// One more plan is checked at a time for this many plans, so that the results of a large fleet stay fresh.
const PLANS_PER_WORKER: usize = 64;
/// A check of a far database mostly waits for its logins.
const MIN_WORKERS: usize = 4;
const MAX_WORKERS: usize = 32;
/// Maximum wait for a fresh status. The event loop publishes more often than this.
const STATUS_WAIT: Duration = Duration::from_secs(2);
/// Maximum time that a command waits for the precheck of its plan.
const PRECHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of differences that the refusal of a move names.
const MAX_NAMED_HARMS: usize = 3;
/// Capacity of the queue of notices to the event loop.
const NOTICE_QUEUE_CAPACITY: usize = 64;

/// The handle through which the event loop and the control API use the readiness task.
#[derive(Clone)]
pub(crate) struct ReadinessMonitor(Arc<Shared>);

struct Shared {
    evaluator: Evaluator,
    config: watch::Sender<Arc<ReadinessConfig>>,
    check_requested: Notify,
    results: Mutex<Results>,
    receivers: watch::Receiver<Vec<ReceiverReadiness>>,
    deliveries: Deliveries,
    rehearsals: Mutex<Rehearsals>,
    /// The services whose plan the engine itself has found not ready, in the last status. Their notice never waits.
    unready_by_engine: Mutex<BTreeSet<ServiceName>>,
    store: watch::Receiver<StoreHealth>,
    store_check_requested: Arc<Notify>,
    /// A file on the disk of the journal.
    state_file: PathBuf,
}

impl ReadinessMonitor {
    /// Starts the readiness task. Results are kept beside `state_file` across restarts, and `presented` holds the
    /// certificates of other vantages. Notices arrive on the returned channel, and the event loop must store them.
    pub(crate) fn start(
        config: ReadinessConfig,
        clients: Arc<Clients>,
        status: watch::Receiver<Arc<StatusView>>,
        (state_file, etcd): (&Path, Option<EtcdSettings>),
        presented: PeerCertificates,
        stop: CancellationToken,
    ) -> (Self, mpsc::Receiver<Notice>) {
        let (notice_tx, notices) = mpsc::channel(NOTICE_QUEUE_CAPACITY);
        let (config, config_updates) = watch::channel(Arc::new(config));
        let (receivers_tx, receivers) = watch::channel(Vec::new());
        let receiver_task =
            monitor_receivers(config.subscribe(), Arc::clone(&clients), receivers_tx, notice_tx.clone());
        let ((store_tx, store), store_check_requested) =
            (watch::channel(StoreHealth::default()), Arc::new(Notify::new()));
        let store_task = watch_store(
            config.subscribe(),
            (state_file.to_owned(), etcd),
            Arc::clone(&store_check_requested),
            store_tx,
        );
        let routers = RouterProofs::new(Arc::clone(&clients), status.clone());
        let evaluator = Evaluator::new(clients, presented);
        let monitor = Self(Arc::new(Shared {
            evaluator,
            config,
            check_requested: Notify::new(),
            results: Mutex::default(),
            receivers,
            deliveries: Deliveries::beside(state_file),
            rehearsals: Mutex::default(),
            unready_by_engine: Mutex::default(),
            store,
            store_check_requested,
            state_file: state_file.to_owned(),
        }));
        let task = ReadinessTask {
            monitor: monitor.clone(),
            config_updates,
            status,
            standbys: Standbys::default(),
            routers,
            baseline: PackedBaseline::default(),
            baseline_path: baseline_path(state_file),
            notices: notice_tx,
            clock: Clock::new(),
            round: VecDeque::new(),
            round_started: Instant::now(),
            renewals: Renewals::default(),
            unreported: BTreeSet::new(),
            runs_since: None,
        };
        tokio::spawn(async move {
            tokio::select! {
                () = stop.cancelled() => {}
                () = task.run() => {}
                () = receiver_task => {}
                () = store_task => {}
            }
        });
        (monitor, notices)
    }

    /// Returns the first of the runs that would fail, with its obstacles. Every planned move passes here.
    pub(crate) async fn first_obstacles<'a>(&self, runs: &'a [PlannedRun]) -> Option<(&'a PlanName, Vec<String>)> {
        let config = Arc::clone(&self.0.config.borrow());
        for run in runs {
            let deadline = Instant::now() + PRECHECK_TIMEOUT;
            let (mut obstacles, harms) =
                tokio::join!(self.0.evaluator.obstacles(&config, run, deadline), self.harms_of(&config, run, deadline));
            obstacles.extend(harms.into_iter().take(MAX_NAMED_HARMS));
            if !obstacles.is_empty() {
                return Some((&run.plan, obstacles));
            }
        }
        None
    }

    /// Compares the sides of a switchover afresh, and returns the differences that refuse it. If that fails, the
    /// last result counts.
    async fn harms_of(&self, config: &ReadinessConfig, run: &PlannedRun, deadline: Instant) -> Vec<String> {
        let is_switchover = |scenario: &&ScenarioSettings| {
            scenario.regions.as_ref().is_some_and(|pair| pair.switchover.as_ref() == Some(&run.plan))
        };
        let scenario = config.scenarios_naming(&run.plan).find(is_switchover).filter(|_| run.kind == RunKind::Graceful);
        let Some(failover) = scenario.and_then(|scenario| scenario.plan.as_ref()) else { return Vec::new() };
        let mut comparisons = Vec::new();
        for checked in self.results().comparisons(config, failover) {
            let Some(plan) = config.plan(&checked.summary.plan) else { continue };
            let steps: Vec<_> = checked.evidence.comparing_steps.iter().cloned().collect();
            let last: Vec<String> = checked.evidence.harms.iter().map(|(_, harm)| harm.clone()).collect();
            comparisons.push(async move {
                let fresh = tokio::time::timeout_at(deadline.into(), self.0.evaluator.harms(config, plan, &steps));
                fresh.await.ok().flatten().unwrap_or(last)
            });
        }
        futures::future::join_all(comparisons).await.concat()
    }

    /// Returns the failovers whose target would fail clients, of the services that have a choice of targets.
    pub(crate) fn unlike_standbys(&self, status: &StatusView) -> BTreeSet<ScenarioName> {
        if status.placements.iter().all(|placement| placement.standbys.len() < 2) {
            return BTreeSet::new();
        }
        let (config, results) = (Arc::clone(&self.0.config.borrow()), self.results());
        let views = status.scenarios.iter();
        let unlike = views.filter(|view| view.plan.as_ref().is_some_and(|plan| results.is_unlike(&config, plan)));
        unlike.map(|view| view.name.clone()).collect()
    }

    /// Returns the protection as it is announced. A difference that may be a rolling change is no news yet, for its own
    /// service and for those that would wait for that one.
    pub(crate) fn protection_to_announce<'a>(&self, status: &'a StatusView) -> Cow<'a, [Protection]> {
        let mut protections = status.protection_to_announce();
        if protections.iter().all(|own| own.reason() != Some(Reason::PlanNotReady)) {
            return protections;
        }
        let (config, results) = (Arc::clone(&self.0.config.borrow()), self.results());
        let unready_by_engine = lock(&self.0.unready_by_engine).clone();
        let mut waiting = BTreeSet::<&ServiceName>::new();
        loop {
            let before = waiting.len();
            for view in &status.scenarios {
                let Some((service, plan)) = view.service.as_ref().zip(view.plan.as_ref()) else { continue };
                let Ok(index) = protections.binary_search_by(|own| own.service.cmp(service)) else { continue };
                if protections[index].reason() != Some(Reason::PlanNotReady)
                    || unready_by_engine.contains(service)
                    || status.placement(service).is_some_and(|placement| placement.scenario != view.name)
                {
                    continue;
                }
                let is_own_plan_ready = results.summary(plan).is_some_and(|last| last.verdict == Readiness::Ready);
                let only_waits = is_own_plan_ready
                    && !results.is_unlike(&config, plan)
                    && view.after.iter().any(|other| waiting.contains(other));
                if only_waits || results.notice_waits(&config, plan) {
                    let quiet = Unprotected { reason: Reason::WarmingUp, detail: String::new() };
                    protections.to_mut()[index].unprotected = Some(quiet);
                    waiting.insert(service);
                }
            }
            if waiting.len() == before {
                return protections;
            }
        }
    }

    /// Returns the importance of the notice that a service is unprotected. It pages if no receiver would get it otherwise.
    pub(crate) fn importance_of_broken_claim(&self) -> Importance {
        let config = Arc::clone(&self.0.config.borrow());
        let mut routes = config.receiver_places.keys().filter_map(|name| config.receivers.get(name)).peekable();
        let is_unheard = routes.peek().is_some() && routes.all(|own| own.route.from != Some(NotifyFrom::Info));
        if is_unheard { Importance::Page } else { self.importance() }
    }

    /// Records one attempt to deliver to a receiver that has the settings `route`.
    pub(crate) fn record_delivery(&self, name: &str, route: &NotifyRoute, result: Result<(), &str>) {
        self.0.deliveries.record(name, route, result, wall_now());
    }

    /// Returns the digest of a receiver's settings, as they were loaded.
    pub(crate) fn receiver_digest(&self, name: &str) -> Option<String> {
        self.0.config.borrow().receivers.get(name).map(|receiver| written_digest(&receiver.route))
    }

    /// Returns the importance of a notice that a plan is not ready or a service is unprotected.
    pub(crate) fn importance(&self) -> Importance {
        match self.0.config.borrow().table.tell {
            NotifyFrom::Page => Importance::Page,
            _ => Importance::Info,
        }
    }

    /// Returns the importance of the notice that a service is unprotected, if it is not the usual one. A broken standby that waits for an operator
    /// and the daemon's full disk always page, because no incident has.
    pub(crate) fn importance_of(
        &self,
        protection: &Protection,
        engine: &Engine,
        status: &StatusView,
    ) -> Option<Importance> {
        let scenario = status.placement(&protection.service).and_then(|own| engine.settings().scenario(&own.scenario));
        let mut pairs = scenario.into_iter().flat_map(|scenario| &scenario.replication);
        let is_broken = pairs.any(|pair| engine.has_symptom(&pair.standby, Symptom::ReplicationBroken));
        match protection.reason() {
            Some(Reason::NeedsReprotect) if is_broken => Some(Importance::Page),
            Some(Reason::StateInDoubt) if self.disk_problem().is_some() => Some(Importance::Page),
            _ => None,
        }
    }

    /// Replaces the plans, which are then checked as soon as possible.
    pub(crate) fn reconfigure(&self, config: ReadinessConfig) {
        self.0.deliveries.forget_failures();
        self.0.config.send_replace(Arc::new(config));
    }

    /// Returns the latest results.
    pub(crate) fn view(&self) -> ReadinessView {
        let (rounds, evaluating, packed) = {
            let results = self.results();
            let packed: Vec<Packed> = results.plans.values().map(|checked| checked.readiness.clone()).collect();
            (results.rounds, results.is_round_active, packed)
        };
        ReadinessView { rounds, evaluating, plans: packed.iter().filter_map(Packed::unpack).collect() }
    }

    /// Returns the services that this member could not fail over, or `None` before it has checked its plans.
    pub(crate) fn ability(&self, engine: &Engine, now: Now, status: &StatusView) -> Option<Ability> {
        let config = Arc::clone(&self.0.config.borrow());
        Knowledge::new((engine, now), &config, status, &self.results()).ability()
    }

    /// Returns the claims of each service, given what [`Self::status`] has returned.
    pub(crate) fn claims(
        &self,
        engine: &Engine,
        now: Now,
        status: &StatusView,
        broken: &[BrokenClaims],
    ) -> Vec<ServiceClaims> {
        let config = Arc::clone(&self.0.config.borrow());
        let (store, mut rehearsals) = (self.0.store.borrow().clone(), lock(&self.0.rehearsals));
        let observed =
            Observations { deliveries: &self.0.deliveries, store: &store, rehearsals: (&mut *rehearsals).into() };
        Knowledge::new((engine, now), &config, status, &self.results()).claims(broken, &observed)
    }

    /// False if plans are checked only on request.
    pub(crate) fn is_automatic(&self) -> bool {
        self.0.config.borrow().is_automatic()
    }

    /// Returns the latest result for each receiver.
    pub(crate) fn receivers(&self) -> Vec<ReceiverReadiness> {
        self.0.receivers.borrow().clone()
    }

    /// Returns the engine's status, with all that the configuration and the results say about protection.
    pub(crate) fn status(&self, engine: &Engine, now: Now) -> (StatusView, Vec<BrokenClaims>) {
        let config = Arc::clone(&self.0.config.borrow());
        let (status, broken) = engine.status_with_claims(&config.layout, now);
        let unready = status.protection.iter().filter(|own| own.reason() == Some(Reason::PlanNotReady));
        *lock(&self.0.unready_by_engine) = unready.map(|own| own.service.clone()).collect();
        let mut status = self.results().apply_to(&config, status);
        self.mark_undecidable(engine, &config, &mut status);
        if let Some(detail) = self.disk_problem() {
            for protection in &mut status.protection {
                protection.unprotected = Some(Unprotected { reason: Reason::StateInDoubt, detail: detail.clone() });
            }
        }
        (status, broken)
    }

    fn disk_problem(&self) -> Option<String> {
        let full = "the disk of the daemon's state is full, and only a reserve is left to record a failover; make room";
        if is_disk_full(&self.0.state_file) { Some(full.to_owned()) } else { self.0.store.borrow().disk_problem() }
    }

    /// Takes the protection from the services whose failover could not be recorded, or would wait for an approver who
    /// is never paged.
    fn mark_undecidable(&self, engine: &Engine, config: &ReadinessConfig, status: &mut StatusView) {
        let (store, settings, mut obstacles) = (self.0.store.borrow().clone(), engine.settings(), HashMap::new());
        for view in status.scenarios.iter().filter(|view| view.plan.is_some()) {
            let Some((service, region)) = view.service.as_ref().zip(view.region.as_ref()) else { continue };
            let obstacle = obstacles.entry((region, &view.severity, needs_approver(view))).or_insert_with(|| {
                let unheard = || self.0.deliveries.obstacle(config, &Audience::of(config, settings, view));
                let problem = store.quorum_problem(config, region.as_str());
                if problem.is_none() && needs_approver(view) { unheard() } else { problem }
            });
            if let Some(detail) = obstacle
                && let Ok(index) = status.protection.binary_search_by(|own| own.service.cmp(service))
                && status.protection[index].reason().is_none_or(|reason| reason > Reason::Blind)
                && (view.mode != Mode::AlertOnly || status.protection[index].unprotected.is_some())
                // A plan that repairs something in place is not meant for the loss of its region.
                && settings.scenario(&view.name).is_some_and(|own| left_region(settings, own).is_some())
            {
                status.protection[index].unprotected =
                    Some(Unprotected { reason: Reason::Blind, detail: detail.clone() });
            }
        }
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
        let results = self.results();
        if key.is_many() {
            return results.rounds == 0
                || results.plans.values().any(|plan| matches!(plan.summary.verdict, Readiness::NotReady { .. }));
        }
        let plan = PlanName::from(key.subject.as_str());
        let is_ready = results.summary(&plan).is_some_and(|last| last.verdict == Readiness::Ready);
        !is_ready && self.0.config.borrow().plan(&plan).is_some()
    }

    /// Requests a check of all plans. Returns the number of the round that will reflect it.
    pub(crate) fn request_check(&self) -> u64 {
        let results = self.results();
        self.0.check_requested.notify_one();
        self.0.store_check_requested.notify_one();
        // A round in progress may already have checked something that was fixed since.
        results.rounds + if results.is_round_active { 2 } else { 1 }
    }

    fn results(&self) -> MutexGuard<'_, Results> {
        self.0.results.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The background task that checks readiness.
struct ReadinessTask {
    monitor: ReadinessMonitor,
    config_updates: watch::Receiver<Arc<ReadinessConfig>>,
    status: watch::Receiver<Arc<StatusView>>,
    standbys: Standbys,
    routers: RouterProofs,
    baseline: PackedBaseline,
    baseline_path: PathBuf,
    notices: mpsc::Sender<Notice>,
    clock: Clock,
    /// The plans that the current round has yet to check.
    round: VecDeque<PlanName>,
    /// The plans of a round share all that was read since its start.
    round_started: Instant,
    renewals: Renewals,
    /// The plans whose newest result is neither announced nor stored.
    unreported: BTreeSet<PlanName>,
    /// The time since which runs have been active without a break.
    runs_since: Option<Instant>,
}

impl ReadinessTask {
    async fn run(mut self) {
        let path = self.baseline_path.clone();
        match tokio::task::spawn_blocking(move || PackedBaseline::read(&path)).await {
            Ok(Ok(baseline)) => self.baseline = baseline,
            Ok(Err(error)) => tracing::warn!("{error}; what drifted before this start is not known"),
            Err(_) => {}
        }
        let (mut sample_timer, mut renewal_timer) = (timer(LAG_SAMPLE_INTERVAL), timer(RENEWAL_INTERVAL));
        let mut due = Instant::now() + INITIAL_DELAY;
        loop {
            let (config, is_round_active) = (self.config(), self.monitor.results().is_round_active);
            let continues_round = !self.yields_to_runs() && is_round_active;
            let is_scheduled = config.is_automatic() && !is_round_active;
            tokio::select! {
                biased;
                changed = self.config_updates.changed() => match changed {
                    Ok(()) => self.reconfigure().await,
                    Err(_) => return,
                },
                () = self.monitor.0.check_requested.notified(), if !is_round_active => {
                    self.routers.expire();
                    self.start_round().await;
                }
                () = tokio::time::sleep_until(due.into()), if is_scheduled => self.start_round().await,
                _ = sample_timer.tick() => self.sample_standbys(),
                _ = renewal_timer.tick() => self.find_renewals(&config),
                () = std::future::ready(()), if continues_round || !self.renewals.is_empty() => {
                    self.check_next(&config).await;
                    if continues_round && self.round.is_empty() {
                        due = self.finish_round(&config);
                        self.report(&config).await;
                    } else if !is_round_active && self.renewals.is_empty() {
                        self.report(&config).await;
                    }
                }
            }
        }
    }

    fn config(&self) -> Arc<ReadinessConfig> {
        Arc::clone(&self.config_updates.borrow())
    }

    fn latest_status(&self) -> Arc<StatusView> {
        Arc::clone(&self.status.borrow())
    }

    /// True while runs have the APIs for themselves. A run that lasts must not leave the other services unchecked.
    fn yields_to_runs(&mut self) -> bool {
        if self.status.borrow().run.is_none() {
            self.runs_since = None;
            return false;
        }
        self.runs_since.get_or_insert_with(Instant::now).elapsed() < MAX_WAIT_FOR_RUNS
    }

    async fn reconfigure(&mut self) {
        let config = self.config();
        let names: BTreeSet<&PlanName> = config.plans.iter().map(|plan| &plan.name).collect();
        self.monitor.results().plans.retain(|name, _| names.contains(name));
        self.routers.expire();
        if config.is_automatic() || !self.round.is_empty() {
            self.start_round().await;
        }
    }

    /// Samples the standbys, and renews the results that have not seen one appear or catch up.
    fn sample_standbys(&mut self) {
        let (config, status) = (self.config(), self.latest_status());
        for scenario in self.standbys.sample(&config, &status) {
            let Some(plan) = status.scenario(&scenario).and_then(|view| view.plan.as_ref()) else { continue };
            if config.is_automatic() && self.monitor.results().summary(plan).is_some() {
                self.renewals.push_related(&config, plan);
            }
        }
    }

    fn find_renewals(&mut self, config: &ReadinessConfig) {
        if config.is_automatic() {
            let status = self.latest_status();
            self.renewals.update(config, &status, &self.monitor.results());
        }
    }

    async fn start_round(&mut self) {
        // The published status may predate the change that prompted this check.
        self.status.mark_unchanged();
        let _fresh_or_timed_out = tokio::time::timeout(STATUS_WAIT, self.status.changed()).await;
        self.sample_standbys();
        let (config, status) = (self.config(), self.latest_status());
        let deciding: BTreeSet<&PlanName> = status.scenarios.iter().filter_map(|view| view.plan.as_ref()).collect();
        self.round = config.plans.iter().map(|plan| plan.name.clone()).collect();
        // Plans of the same kind ask the same APIs, and so can share their calls.
        let titles: PlanNames<'_> = config.plans.iter().map(|plan| &plan.name).collect();
        let kind = |plan: &PlanName| titles.generated(plan).map(|generated| generated.procedure.to_string());
        self.round.make_contiguous().sort_by_cached_key(|plan| (!deciding.contains(plan), kind(plan)));
        self.round_started = Instant::now();
        self.monitor.results().is_round_active = true;
    }

    /// Returns the time of the next round.
    fn finish_round(&self, config: &ReadinessConfig) -> Instant {
        let mut results = self.monitor.results();
        results.rounds += 1;
        results.is_round_active = false;
        let salt = u64::from(std::process::id()).wrapping_mul(1_000_003).wrapping_add(results.rounds);
        self.clock.instant(next_due(self.clock.now().mono, config.table.every.get(), salt))
    }

    /// Checks the next few renewals, and as many plans of the round.
    async fn check_next(&mut self, config: &ReadinessConfig) {
        let workers = config.plans.len().div_ceil(PLANS_PER_WORKER).clamp(MIN_WORKERS, MAX_WORKERS);
        let mut names: BTreeMap<PlanName, Instant> = std::iter::from_fn(|| self.renewals.pop()).take(workers).collect();
        if !self.yields_to_runs() {
            for name in std::iter::from_fn(|| self.round.pop_front()).take(workers) {
                let since = names.entry(name).or_insert(self.round_started);
                *since = self.round_started.max(*since);
            }
        }
        let (status, at) = (self.latest_status(), self.clock.now().wall);
        names.retain(|name, _| !is_disturbed(config, &status, name));
        let plans: Vec<_> = names.keys().filter_map(|name| config.plan(name)).collect();
        let (evaluator, summary) = (&self.monitor.0.evaluator, StatusSummary::new(config, &status));
        let last_good: Vec<_> = plans.iter().map(|plan| self.baseline.good.get(&plan.name)?.unpack()).collect();
        let mut checks = Vec::new();
        for (plan, last_good) in plans.iter().zip(&last_good) {
            let (lags, last_good) = (self.standbys.lags(), last_good.as_ref());
            let check = evaluator.evaluate_summarized(config, plan, at, (Some(&*status), &summary), lags, last_good);
            let is_failover = config
                .scenarios_naming(&plan.name)
                .any(|scenario| scenario.plan.as_ref() == Some(&plan.name) && !is_dormant(Some(&status), scenario));
            let routers = &self.routers;
            checks.push(in_background(names[&plan.name], async move {
                let mut readiness = check.await;
                if is_failover {
                    routers.add_to(plan, &mut readiness).await;
                }
                readiness
            }));
        }
        let results = futures::future::join_all(checks).await;
        let newest = self.latest_status();
        for (plan, result) in plans.into_iter().zip(results) {
            if !is_disturbed(config, &newest, &plan.name) {
                self.monitor.results().insert(plan, result, self.renewals.is_steady(config, &plan.name));
                self.unreported.insert(plan.name.clone());
            }
        }
        // Thousands of plans that call nothing must not hold up this thread's other tasks.
        tokio::task::yield_now().await;
    }

    /// Announces the new results together, and stores them.
    async fn report(&mut self, config: &ReadinessConfig) {
        let mut notices = Vec::new();
        let before = self.baseline.clone();
        let names: BTreeSet<&PlanName> = config.plans.iter().map(|plan| &plan.name).collect();
        self.baseline.good.retain(|name, _| names.contains(name));
        let mut notified: BTreeSet<PlanName> =
            self.baseline.told.drain(..).filter(|name| names.contains(name)).collect();
        let mut status = self.latest_status();
        let has_failure = |name: &PlanName| {
            self.monitor.results().summary(name).is_some_and(|last| matches!(last.verdict, Readiness::NotReady { .. }))
        };
        if self.unreported.iter().any(has_failure) {
            // The published status is older than these results.
            status = Arc::new(self.monitor.results().apply_to(config, StatusView::clone(&status)));
        }
        let in_maintenance = plans_in_maintenance(&status);
        let titles: PlanNames<'_> = names.iter().copied().collect();
        let service_of = |plan: &PlanName| titles.generated(plan).map(|generated| generated.service.to_owned());
        let mut told_services: BTreeSet<String> = notified.iter().filter_map(service_of).collect();
        for name in std::mem::take(&mut self.unreported) {
            let packed = self.monitor.results().plans.get(&name).map(|checked| checked.readiness.clone());
            let Some((plan, packed)) = packed.as_ref().and_then(Packed::unpack).zip(packed) else { continue };
            let was_notified = notified.remove(&name);
            let may_pass = self.monitor.results().plans.get(&name).is_some_and(|checked| checked.evidence.notice_waits);
            let (transition, is_notified) = match readiness_change(was_notified, &plan.verdict) {
                // It is reported after the window or the rolling change, if it is still not ready.
                (Some(ReadinessChange::NotReady), _) if may_pass || in_maintenance.contains(&plan.plan) => {
                    (None, false)
                }
                // The notice about its service's protection, or about another of its plans, says it all.
                (Some(ReadinessChange::NotReady), _)
                    if service_of(&name)
                        .is_some_and(|service| status.is_exposed(&service) || !told_services.insert(service)) =>
                {
                    (None, false)
                }
                change => change,
            };
            notices.extend(transition.map(|change| build_notice(change, &plan, &titles, self.monitor.importance())));
            if is_notified {
                notified.insert(name);
            }
            for drift in &plan.drift {
                let step_prefix = drift.step.as_ref().map(|step| format!("{step}: ")).unwrap_or_default();
                let (previous, current) = (drift.was.as_deref().unwrap_or("-"), drift.is.as_deref().unwrap_or("-"));
                tracing::info!(plan = %plan.plan, "drift: {step_prefix}{}: {}: {previous} is now {current}", drift.subject, drift.fact);
            }
            if plan.verdict == Readiness::Ready {
                let name = plan.plan.clone();
                let good = if plan.drift.is_empty() {
                    packed
                } else {
                    Packed::new(&PlanReadiness { drift: Vec::new(), ..plan })
                };
                self.baseline.good.insert(name, good);
            }
        }
        self.baseline.told = notified.into_iter().collect();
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

fn timer(period: Duration) -> tokio::time::Interval {
    let mut timer = tokio::time::interval(period);
    timer.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    timer
}

fn build_notice(
    transition: ReadinessChange,
    plan: &PlanReadiness,
    titles: &PlanNames<'_>,
    not_ready_importance: Importance,
) -> Notice {
    let name = &plan.plan;
    let title = (titles.generated(name))
        .map_or_else(|| format!("plan {name}"), |own| format!("{}: the {}", own.service, own.procedure));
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
            let argument = if titles.generated(name).is_some() { String::new() } else { format!(" {name}") };
            body.push(format!("`failoverd readiness{argument}` shows everything"));
            (format!("{title} is not ready: {}", plan.verdict.reason()), body.join("\n"))
        }
        ReadinessChange::ReadyAgain => (format!("{title} is ready again"), String::new()),
    };
    let key = AlertKey::new(AlertCause::Readiness, name);
    let (importance, alert) = match transition {
        ReadinessChange::NotReady => (not_ready_importance, Alert::firing(key)),
        ReadinessChange::ReadyAgain => (Importance::Info, Alert::resolved(key)),
    };
    Notice { body, ..Notice::for_daemon(plan.at, NoticeKind::Readiness, importance, subject) }.with_alert(alert)
}
