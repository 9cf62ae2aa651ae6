//! Seeded tests of alerts as state: the real engine, outbox and workers, with doubles of receivers that fail, are slow
//! and restart. The engine runs in virtual time, and the workers with pauses of milliseconds.

use std::collections::BTreeSet;
use std::num::NonZeroU32;

use tokio::time::{Instant, sleep, sleep_until};

use super::*;
use crate::config::{LoadOptions, load};
use crate::daemon::delivery::alert_source::AlertSource;
use crate::daemon::delivery::open_alerts::OpenAlerts;
use crate::daemon::delivery::route::ReceiverKind;
use crate::store::SqliteState;
use kernel::model::access::Role;
use kernel::model::{AlertCause, Audience, CauseKind, Health, JournalRecord, MonoTime, Now, ProbeObservation, Term};
use kernel::{Command, Engine, EngineEffect, EngineEvent};
use providers::notify::NotifyFrom;
use providers::sdk::traits::{AnyNotifier, Notifier, SendError, SendErrorKind};

const TIMING: Timing = Timing {
    initial_backoff: Duration::from_millis(1),
    max_backoff: Duration::from_millis(8),
    rate: NonZeroU32::new(10_000).unwrap(),
    resend_interval: Duration::from_millis(60),
    fallback_after: Duration::from_secs(30),
};
/// The time after which a slow receiver processes a request.
const SLOW: Duration = Duration::from_millis(15);

/// A linear congruential generator with Knuth's constants.
struct Rng(u64);

impl Rng {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(self.0 >> 33).unwrap() % bound
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Behavior {
    Healthy,
    Down,
    /// Some requests fail, are throttled or lose their response.
    Flaky,
    /// Some requests get no response and are processed after later ones.
    Slow,
}

/// A double of a receiver. As in PagerDuty's Events API, a trigger opens the alert of its key unless that is open, and a
/// resolve of another key is dropped. <https://developer.pagerduty.com/docs/events-api-v2/trigger-events/>
#[derive(Clone)]
struct Receiver(Arc<Mutex<ReceiverState>>);

struct ReceiverState {
    behavior: Behavior,
    rng: Rng,
    /// The open alerts, with the labels that identify them.
    open: BTreeMap<String, Option<AlertLabels>>,
    received: Vec<Notice>,
    /// The slow requests, each with the time at which it is processed.
    late: Vec<(Instant, Vec<Notice>)>,
    throttled_until: Instant,
    early_requests: usize,
}

impl Receiver {
    fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(ReceiverState {
            behavior: Behavior::Healthy,
            rng: Rng(seed),
            open: BTreeMap::new(),
            received: Vec::new(),
            late: Vec::new(),
            throttled_until: Instant::now(),
            early_requests: 0,
        })))
    }

    fn process(&self, notices: &[Notice]) {
        let mut state = lock(&self.0);
        for notice in notices {
            let Alert { key, status, labels } = notice.alert();
            let is_same = state.open.get(&key.to_string()) == Some(&labels);
            match status {
                AlertStatus::Firing => drop(state.open.entry(key.to_string()).or_insert(labels)),
                AlertStatus::Resolved if is_same => drop(state.open.remove(&key.to_string())),
                _ => {}
            }
            state.received.push(notice.clone());
        }
    }

    /// Processes the slow requests that are due. After a stall of the test, a timer alone could run behind a request
    /// that the worker has delayed until these have had their effect.
    fn process_late(&self) {
        let now = Instant::now();
        let due: Vec<_> = lock(&self.0).late.extract_if(.., |(at, _)| *at <= now).collect();
        for (_, notices) in due {
            self.process(&notices);
        }
    }

    fn open(&self) -> BTreeSet<String> {
        lock(&self.0).open.keys().cloned().collect()
    }

    fn has(&self, subject: &str) -> bool {
        lock(&self.0).received.iter().any(|notice| notice.subject == subject || notice.body.contains(subject))
    }

    fn route(&self, name: &str, kind: ReceiverKind) -> Route {
        Route {
            name: name.to_owned(),
            min_importance: if kind == ReceiverKind::Channel { NotifyFrom::Info } else { NotifyFrom::Page },
            kind,
            audience: Audience::Internal,
            fallback: None,
            destination: String::new(),
            console: None,
            notifier: Arc::new(self.clone()) as Arc<dyn AnyNotifier>,
        }
    }
}

impl Notifier for Receiver {
    async fn deliver(&self, _notice: &Notice) -> Result<(), String> {
        unreachable!("the workers call `send`")
    }

    async fn send(&self, notices: &[Notice]) -> Result<(), SendError> {
        self.process_late();
        let fault = {
            let mut state = lock(&self.0);
            state.early_requests += usize::from(Instant::now() < state.throttled_until);
            (state.behavior, state.rng.below(6))
        };
        let kind = match fault {
            (Behavior::Down, _) | (Behavior::Flaky, 0) => SendErrorKind::Unavailable,
            (Behavior::Flaky, 1) => {
                lock(&self.0).throttled_until = Instant::now() + SLOW;
                SendErrorKind::Throttled(SLOW)
            }
            (Behavior::Flaky, 2) => {
                self.process(notices);
                SendErrorKind::Unknown
            }
            (Behavior::Slow, 0..3) => {
                let (receiver, at) = (self.clone(), Instant::now() + SLOW);
                lock(&self.0).late.push((at, notices.to_vec()));
                tokio::spawn(sleep_until(at).map(move |()| receiver.process_late()));
                SendErrorKind::Unknown
            }
            _ => {
                self.process(notices);
                return Ok(());
            }
        };
        Err(SendError { kind, reason: "injected".into() })
    }

    fn follows_incidents(&self) -> bool {
        true
    }
}

/// Returns the settings of `count` services, each with one probe that has the name of its scenario.
fn settings(count: usize) -> Settings {
    let mut text = "[daemon]\nmode = 'approve'\n[policy]\nstartup_grace = '0s'\nflap_damping = { enabled = false }\n\
        [defaults.probe]\ninterval = '1s'\n[anchors]\ntcp = ['127.0.0.1:1']\n[plans.move.steps.pause]\nwait = '1s'\n"
        .to_owned();
    for name in (0..count).map(|number| format!("s{number}")) {
        text += &format!(
            "[probes.{name}]\ntcp = {{ address = '{name}.example:1' }}\n[scenarios.{name}]\nseverity = 'P1'\n\
             service = '{name}'\nwhen = '{name} is down'\nconfirm_for = '2s'\nrto = '4h'\nplan = 'move'\n"
        );
    }
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("failoverd.toml");
    std::fs::write(&file, text).unwrap();
    load(&LoadOptions::file_only(file)).unwrap_or_else(|diagnostics| panic!("{diagnostics}")).settings
}

/// A daemon without its event loop.
struct Daemon {
    engine: Engine,
    alerts: OpenAlerts,
    notices: NoticeDispatcher,
    now: Now,
    records: Vec<JournalRecord>,
    health: BTreeMap<String, Health>,
    /// The subjects of all pages, with their alerts and times.
    pages: Vec<(String, AlertKey, WallTime)>,
    /// The subjects of those whose cause was settled when they were 10 s old, or later.
    settled: BTreeSet<String>,
    _store: Box<dyn std::any::Any>,
}

fn alerts_of_member(upgraded_at: WallTime) -> OpenAlerts {
    OpenAlerts::new(AlertSource::Cluster { name: "cluster-a".into(), upgraded_at })
}

impl Daemon {
    fn new(settings: &Settings, routes: Vec<Route>, is_follower: bool) -> Self {
        // A memory file system, if there is one, spares thousands of syncs.
        let dir = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        let (journal, outbox, authority) = SqliteState::open(&dir.path().join("state.db")).unwrap().split();
        let now = Now { mono: MonoTime(1_000_000_000), wall: WallTime(1_767_571_200_000) };
        let outbox = Arc::new(Mutex::new(outbox));
        let mut daemon = Self {
            engine: Engine::from_records(settings.clone(), &[], now).unwrap(),
            alerts: alerts_of_member(WallTime(0)),
            notices: NoticeDispatcher::with_timing(
                outbox,
                AlertCopies::beside(&dir.path().join("socket")),
                routes,
                &Metrics::new().unwrap(),
                TIMING,
            ),
            now,
            records: Vec::new(),
            health: BTreeMap::new(),
            pages: Vec::new(),
            settled: BTreeSet::new(),
            _store: Box::new((journal, authority, dir)),
        };
        if is_follower {
            daemon.engine.join();
        }
        daemon.begin();
        daemon
    }

    fn begin(&mut self) {
        self.alerts.restore(&self.engine, self.now, &self.notices);
        let effects = self.engine.start(self.now, "test");
        self.execute(effects);
    }

    /// Loses everything but the journal and the outbox.
    fn restart(&mut self) {
        self.engine = Engine::from_records(self.engine.settings().clone(), &self.records, self.now).unwrap();
        self.alerts = alerts_of_member(WallTime(0));
        self.reload(self.notices.routes().to_vec());
        self.begin();
    }

    fn reload(&mut self, routes: Vec<Route>) {
        self.notices.reconfigure(routes);
        self.alerts.restore(&self.engine, self.now, &self.notices);
    }

    fn handle(&mut self, event: EngineEvent) {
        let effects = self.engine.process(self.now, event);
        self.execute(effects);
    }

    fn execute(&mut self, effects: Vec<EngineEffect>) {
        let mut queue = Vec::new();
        for effect in effects {
            match effect {
                EngineEffect::Journal(records) => self.records.extend(records),
                EngineEffect::Notify(notice) => {
                    if notice.importance == Importance::Page {
                        self.pages.push((notice.subject.clone(), notice.alert().key, notice.at));
                    }
                    self.alerts.send(&self.engine, self.now, &self.notices, notice, &mut queue);
                }
                _ => {}
            }
        }
        self.enqueue(&queue);
    }

    fn enqueue(&self, queue: &[AddressedNotice]) {
        queue
            .iter()
            .for_each(|addressed| lock(self.notices.outbox()).put(&addressed.routes, &addressed.notice).unwrap());
        self.notices.wake_workers(queue);
    }

    fn run_for(&mut self, seconds: usize) {
        for _ in 0..seconds {
            let second = Duration::from_secs(1);
            self.now = Now { mono: self.now.mono + second, wall: self.now.wall + second };
            for probe in self.engine.settings().probes.clone() {
                let observation = match self.health.get(probe.name.as_str()) {
                    Some(Health::Down) => ProbeObservation::down(CauseKind::Timeout, "no response"),
                    Some(Health::Unknown) => ProbeObservation::unknown(CauseKind::LocalResource, "no socket"),
                    _ => ProbeObservation::up(Duration::ZERO),
                };
                self.handle(EngineEvent::Probed { probe: probe.name, started: self.now.mono, observation });
            }
            self.handle(EngineEvent::Tick);
            let open = self.engine.open_alerts(self.now);
            let ended = self.pages.iter().filter(|(_, key, at)| {
                key.cause != AlertCause::Blind && !open.contains(key) && self.now.wall.since(*at) >= 10 * second
            });
            self.settled.extend(ended.map(|(subject, ..)| subject.clone()));
            let queue = self.alerts.reconcile(&self.engine, self.now, &self.notices);
            self.enqueue(&queue);
        }
    }

    fn set(&mut self, probe: usize, health: Health) {
        self.health.insert(format!("s{probe}"), health);
    }

    /// Returns the alerts that should be open, without asking the engine for them.
    fn expected_alerts(&self) -> BTreeSet<String> {
        let blind = self.health.iter().filter(|(_, health)| **health == Health::Unknown);
        let mut expected: BTreeSet<String> = blind.map(|(name, _)| format!("blind/{name}")).collect();
        for incident in self.engine.ledger().open_incidents() {
            expected.insert(incident.id.to_string());
            if self.engine.is_unanswered(incident) {
                expected.insert(format!("{}/question", incident.id));
            }
        }
        expected
    }

    /// Waits until the outbox is empty and the receivers show exactly `expected`.
    async fn converge(&mut self, receivers: &[&Receiver], expected: &BTreeSet<String>, context: &str) {
        let deadline = Instant::now() + Duration::from_secs(30);
        loop {
            let queue = self.alerts.reconcile(&self.engine, self.now, &self.notices);
            self.enqueue(&queue);
            let shown: Vec<_> = receivers.iter().map(|receiver| receiver.open()).collect();
            if self.notices.undelivered().is_empty() && shown.iter().all(|open| open == expected) {
                return;
            }
            assert!(
                Instant::now() < deadline,
                "{context}: {shown:?}, not {expected:?}: {:?}",
                self.notices.undelivered()
            );
            sleep(Duration::from_millis(5)).await;
        }
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        self.notices.stop.cancel();
    }
}

async fn run_seed(settings: &Settings, seed: u64) {
    let mut rng = Rng(seed);
    let receivers = [1, 2, 3].map(|number| Receiver::new(seed * 4 + number));
    let [pager, alertmanager, chat] = &receivers;
    let routes = vec![
        pager.route("pager", ReceiverKind::Pager),
        alertmanager.route("alertmanager", ReceiverKind::Alertmanager),
        chat.route("chat", ReceiverKind::Channel),
    ];
    let mut daemon = Daemon::new(settings, routes, false);
    // A new process does not know which requests of the previous one a slow receiver has yet to process.
    let has_restarts = seed.is_multiple_of(2);
    for _ in 0..40 {
        match rng.below(10) {
            0..4 => daemon.set(rng.below(3), [Health::Up, Health::Up, Health::Down, Health::Unknown][rng.below(4)]),
            4..7 => {
                let slow = if has_restarts { Behavior::Flaky } else { Behavior::Slow };
                lock(&receivers[rng.below(2)].0).behavior = [Behavior::Healthy, Behavior::Down, slow][rng.below(3)];
                lock(&chat.0).behavior = [Behavior::Healthy, Behavior::Down, Behavior::Flaky][rng.below(3)];
            }
            7 => lock(&alertmanager.0).open.clear(),
            8 if has_restarts => daemon.restart(),
            _ => {
                let incident = daemon.engine.ledger().open_incidents().map(|incident| incident.id.clone()).min();
                if let Some(command) = incident.map(|incident| Command::Ack { incident }) {
                    daemon.handle(EngineEvent::Command { by: "ann".into(), role: Role::Approver, command });
                }
            }
        }
        daemon.run_for(1 + rng.below(12));
        sleep(Duration::from_millis(2)).await;
    }
    daemon.run_for(30);
    receivers.iter().for_each(|receiver| lock(&receiver.0).behavior = Behavior::Healthy);
    lock(&alertmanager.0).open.clear();
    // Let the slow requests land.
    sleep(2 * SLOW).await;
    daemon.converge(&[pager, alertmanager], &daemon.expected_alerts(), &format!("seed {seed}")).await;
    for receiver in &receivers {
        let due = daemon.pages.iter().map(|(subject, ..)| subject).filter(|subject| !daemon.settled.contains(*subject));
        let lost: Vec<_> = due.filter(|subject| !receiver.has(subject)).collect();
        assert!(lost.is_empty(), "seed {seed}: {lost:?}");
        assert_eq!(lock(&receiver.0).early_requests, 0, "seed {seed}: Retry-After was ignored");
    }
    let mut closed = BTreeSet::new();
    for notice in lock(&chat.0).received.iter().filter(|notice| notice.incident.is_some()) {
        let is_end = notice.kind == NoticeKind::IncidentClosed;
        assert!(is_end || !closed.contains(&notice.incident), "seed {seed}: after the end: {}", notice.subject);
        if is_end {
            closed.insert(notice.incident.clone());
        }
    }
}

/// `ALERT_SEEDS` sets the number of seeds.
#[tokio::test]
async fn receivers_end_with_the_open_alerts_and_every_page_that_is_not_settled() {
    let seeds = std::env::var("ALERT_SEEDS").map_or(6, |seeds| seeds.parse().unwrap());
    let settings = settings(3);
    for seed in 0..seeds {
        run_seed(&settings, seed).await;
    }
}

#[tokio::test]
async fn new_leader_sends_and_resolves_the_alerts_of_the_former_one() {
    let (settings, pager) = (settings(3), Receiver::new(0));
    let routes = || vec![pager.route("pager", ReceiverKind::Pager)];
    let (mut leader, mut follower) = (Daemon::new(&settings, routes(), false), Daemon::new(&settings, routes(), true));
    follower.handle(EngineEvent::Follows { leader: Some("a".into()) });
    let mut change = |leader: &mut Daemon, changes: &[(usize, Health)]| {
        for daemon in [&mut *leader, &mut follower] {
            changes.iter().for_each(|(probe, health)| daemon.set(*probe, *health));
        }
        for _ in 0..30 {
            leader.run_for(1);
            follower.handle(EngineEvent::Replicated { records: leader.records.clone(), within: None });
            follower.run_for(1);
        }
    };
    change(&mut leader, &[(0, Health::Down), (1, Health::Unknown)]);
    leader.converge(&[&pager], &leader.expected_alerts(), "before").await;
    assert_eq!(pager.open().len(), 3);
    // The leader dies with two ends and a page in its outbox.
    change(&mut leader, &[(0, Health::Up), (1, Health::Up), (2, Health::Down)]);
    drop(leader);
    follower.handle(EngineEvent::Leads { term: Term(1) });
    follower.run_for(2);
    follower.converge(&[&pager], &follower.expected_alerts(), "after").await;
    assert_eq!(pager.open().len(), 2);
}

#[tokio::test]
async fn reload_moves_open_alerts_to_the_new_pager() {
    let (old, new) = (Receiver::new(0), Receiver::new(0));
    let mut daemon = Daemon::new(&settings(2), vec![old.route("old", ReceiverKind::Pager)], false);
    daemon.set(0, Health::Down);
    daemon.set(1, Health::Unknown);
    daemon.run_for(30);
    let expected = daemon.expected_alerts();
    daemon.converge(&[&old], &expected, "before").await;
    daemon.reload(vec![new.route("new", ReceiverKind::Pager)]);
    daemon.converge(&[&new], &expected, "after").await;
    assert_eq!((old.open().len(), expected.len()), (0, 3));
}

#[tokio::test]
async fn fallback_pager_gets_every_page_and_its_end() {
    let (first, second) = (Receiver::new(0), Receiver::new(0));
    lock(&first.0).behavior = Behavior::Down;
    let routes = vec![
        Route {
            fallback: Some(crate::daemon::delivery::fallback::Fallback::Named("second".into())),
            ..first.route("first", ReceiverKind::Pager)
        },
        // No notice is addressed to this audience.
        Route { audience: Audience::StatusPage, ..second.route("second", ReceiverKind::Pager) },
    ];
    let mut daemon = Daemon::new(&settings(1), routes, false);
    daemon.set(0, Health::Down);
    daemon.run_for(30);
    let deadline = Instant::now() + Duration::from_secs(30);
    while second.open() != daemon.expected_alerts() {
        assert!(Instant::now() < deadline, "{:?}", second.open());
        sleep(Duration::from_millis(5)).await;
    }
    lock(&first.0).behavior = Behavior::Healthy;
    daemon.converge(&[&first], &daemon.expected_alerts(), "recovered").await;
    daemon.set(0, Health::Up);
    daemon.run_for(30);
    daemon.converge(&[&first, &second], &BTreeSet::new(), "over").await;
}

#[tokio::test]
async fn storm_of_one_cause_shares_an_alert() {
    let pager = Receiver::new(0);
    let mut daemon = Daemon::new(&settings(9), vec![pager.route("pager", ReceiverKind::Pager)], false);
    (0..9).for_each(|probe| daemon.set(probe, Health::Unknown));
    daemon.run_for(30);
    let named = (0..5).map(|number| format!("blind/s{number}"));
    let expected = named.chain([AlertKey::many(AlertCause::Blind).to_string()]).collect();
    daemon.converge(&[&pager], &expected, "storm").await;
    daemon.health.clear();
    daemon.run_for(10);
    daemon.converge(&[&pager], &BTreeSet::new(), "over").await;
}

#[tokio::test]
async fn cluster_that_has_lost_its_state_repeats_no_key_and_an_upgrade_changes_none() {
    let first_alert = async |healthy_seconds, upgraded_at| {
        let pager = Receiver::new(0);
        let mut daemon = Daemon::new(&settings(1), vec![pager.route("pager", ReceiverKind::Pager)], false);
        daemon.alerts = alerts_of_member(upgraded_at);
        daemon.run_for(healthy_seconds);
        daemon.set(0, Health::Down);
        daemon.run_for(30);
        daemon.converge(&[&pager], &daemon.expected_alerts(), "down").await;
        let alert = lock(&pager.0).received[0].alert();
        (alert.key, alert.labels.unwrap().cluster.unwrap())
    };
    let (key, source) = first_alert(1, WallTime(0)).await;
    let (repeated_key, later_source) = first_alert(9, WallTime(0)).await;
    assert_eq!(key, repeated_key);
    assert_ne!(source, later_source);
    assert_eq!(first_alert(1, WallTime(1_800_000_000_000)).await, (key, "cluster-a".to_owned()));
}
