//! Fuzz targets for the engine's inputs: API requests, ballots, the journal, recordings, and the results of calls and
//! probes.

use std::cell::RefCell;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use axum::Router;
use axum::body::Body;
use axum::http::Request;
use serde_json::Value;
use tokio::sync::watch;
use tower_service::Service;

use crate::api::Handle;
use crate::api::auth::peer::{AccessLists, Gate, Peer};
use crate::api::routes;
use crate::config::{LoadOptions, load};
use crate::console;
use crate::metrics::Metrics;
use crate::sync::lock;
use kernel::engine::recording::codec;
use kernel::model::{
    Ballot, BallotRequest, IncidentId, JournalRecord, MonoTime, Now, ProbeName, RunId, Settings, WallTime,
};
use kernel::report::incident::{ChainLink, Report};
use kernel::report::matrix::EvidenceView;
use kernel::report::scorecard::Scorecard;
use kernel::report::view::{IncidentView, Page, ReadinessRequested, ReadinessView, RunView, StatusView};
use kernel::{Answer, BallotValidator, Command, Engine, EngineEffect, EngineEvent, Refusal};
use providers::fuzz::input::lossy_text;

/// The start time of every input.
pub(crate) const NOW: Now = Now { mono: MonoTime(1_000_000_000_000), wall: WallTime(1_785_381_164_000) };
/// Maximum number of lines used from one input.
const MAX_LINES: usize = 64;
/// The HMAC key of the console.
const KEY: &str = "0123456789abcdef0123456789abcdef";

/// Returns the settings of the demo configuration.
pub(crate) fn settings() -> &'static Settings {
    static SETTINGS: LazyLock<Settings> = LazyLock::new(|| {
        let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("config/examples/demo.toml");
        let loaded = load(&LoadOptions::file_only(path));
        loaded.map(|loaded| loaded.settings).unwrap_or_else(|diagnostics| panic!("the example is good: {diagnostics}"))
    });
    &SETTINGS
}

/// Returns a started engine, or `None` if it rejects the settings.
pub(crate) fn started_engine(settings: Settings) -> Option<Engine> {
    let mut engine = Engine::from_records(settings, &[], NOW).ok()?;
    let _effects = engine.start(NOW, "fuzz");
    let _effects = engine.process(later(1), EngineEvent::Tick);
    build_views(&engine, later(1));
    Some(engine)
}

pub(crate) fn later(milliseconds: u64) -> Now {
    let offset = Duration::from_millis(milliseconds);
    Now { mono: NOW.mono + offset, wall: NOW.wall + offset }
}

/// Builds every view of the engine.
fn build_views(engine: &Engine, now: Now) {
    let status = serde_json::to_string(&engine.status(now)).unwrap_or_default();
    let _parsed: Option<StatusView> = serde_json::from_str(&status).ok();
    let (_incidents, _runs) = (engine.incidents(), engine.runs(now));
    let (_evidence, _scorecard) = (engine.plan_evidence(now), engine.scorecard(&Page::default()));
}

/// An API handle backed directly by an engine.
pub(crate) struct EngineHandle {
    pub(crate) engine: Mutex<Engine>,
    /// The fixed current time.
    pub(crate) now: Now,
}

impl EngineHandle {
    fn with_engine<T>(&self, action: impl FnOnce(&mut Engine) -> T) -> T {
        action(&mut lock(&self.engine))
    }
}

#[async_trait]
impl Handle for EngineHandle {
    async fn status(&self) -> StatusView {
        self.with_engine(|engine| engine.status(self.now))
    }
    async fn incidents(&self, page: Page) -> Vec<IncidentView> {
        self.with_engine(|engine| engine.page_of_incidents(&page))
    }
    async fn incident(&self, id: &IncidentId) -> Option<IncidentView> {
        self.with_engine(|engine| engine.incident(id))
    }
    async fn runs(&self, page: Page) -> Vec<RunView> {
        self.with_engine(|engine| engine.page_of_runs(self.now, &page))
    }
    async fn run(&self, id: &RunId) -> Option<RunView> {
        self.with_engine(|engine| engine.run(self.now, id))
    }
    async fn evidence(&self) -> Option<EvidenceView> {
        Some(self.with_engine(|engine| engine.plan_evidence(self.now)))
    }
    async fn scorecard(&self, page: Page) -> Option<Scorecard> {
        Some(self.with_engine(|engine| engine.scorecard(&page)))
    }
    async fn report(&self, id: &IncidentId) -> Result<Report, Refusal> {
        Err(Refusal { code: "not_found".into(), message: format!("there is no incident {id}") })
    }
    async fn command(
        &self,
        offset: String,
        role: kernel::model::access::Role,
        command: Command,
    ) -> Result<Answer, Refusal> {
        let effects =
            self.with_engine(|engine| engine.process(self.now, EngineEvent::Command { by: offset, role, command }));
        let reply = effects.into_iter().find_map(|effect| match effect {
            EngineEffect::Reply(reply) => Some(reply),
            _ => None,
        });
        assert!(reply.is_some(), "a command without an answer");
        reply.unwrap_or_else(|| Err(Refusal { code: "internal".into(), message: String::new() }))
    }
    async fn readiness(&self) -> ReadinessView {
        ReadinessView::default()
    }
    async fn look_at_readiness(&self) -> ReadinessRequested {
        ReadinessRequested { round: 1 }
    }
    fn watch(&self) -> watch::Receiver<Arc<StatusView>> {
        watch::channel(Arc::new(self.with_engine(|engine| engine.status(self.now)))).1
    }
    fn audit_refused(&self, offset: String, what: String) {
        self.with_engine(|engine| engine.process(self.now, EngineEvent::Refused { by: offset, what }));
    }
}

thread_local! {
    static RUNTIME: RefCell<Option<tokio::runtime::Runtime>> = const { RefCell::new(None) };
    static METRICS: RefCell<Option<Metrics>> = const { RefCell::new(None) };
}

/// Builds the console of this daemon, at `https://a.example`.
pub(crate) fn console_router(
    handle: Arc<EngineHandle>,
    gate: Arc<Gate>,
    metrics: Metrics,
) -> (Router, Arc<console::Access>) {
    let table = serde_json::json!({ "url": "https://a.example", "listen": "", "key": { "env": "KEY" } });
    let access = Arc::new(console::Access::new(KEY, &serde_json::from_value(table).expect("a table")).expect("a key"));
    let (now, clients) = (handle.now.wall, Arc::new(providers::sdk::clients::Clients::new(&Default::default())));
    let parts = console::Parts {
        handle,
        access: watch::channel(Arc::clone(&access)).1,
        gate,
        metrics,
        clients,
        configuration: None,
        now: Box::new(move || now),
    };
    (console::router(parts), access)
}

/// Sends the input (`METHOD PATH`, a line break and the body) to both the socket API and the console.
pub(crate) fn api(data: &[u8]) {
    let end = data.iter().position(|byte| *byte == b'\n').unwrap_or(data.len());
    let head = lossy_text(&data[..end]);
    let body = data.get(end + 1..).unwrap_or_default().to_vec();
    let (method, path) = head.split_once(' ').unwrap_or(("GET", &head));
    let metrics =
        METRICS.with_borrow_mut(|cached| cached.get_or_insert_with(|| Metrics::new().expect("metrics")).clone());
    let Some(engine) = started_engine(settings().clone()) else { return };
    let handle = Arc::new(EngineHandle { engine: Mutex::new(engine), now: later(2) });
    // The caller is an approver, a viewer or an unlisted user.
    let lists = AccessLists { viewers: vec!["7".into()], linked: vec!["ann".into()], ..AccessLists::default() };
    let gate = Arc::new(Gate::new(998, lists).0);
    let uid = [998, 7, 9][body.len() % 3];
    let socket = routes::router(Arc::<EngineHandle>::clone(&handle), Arc::clone(&gate), metrics.clone());
    let console = console_router(handle, gate, metrics).0;
    for mut router in [socket, console] {
        let request = Request::builder().method(method).uri(path).body(Body::from(body.clone()));
        let Ok(mut request) = request else { return };
        request.extensions_mut().insert(Peer { uid, gid: uid });
        request.extensions_mut().insert(std::net::SocketAddr::from(([127, 0, 0, 1], 1)));
        send_request(&mut router, request);
    }
}

fn send_request(router: &mut Router, request: Request<Body>) {
    RUNTIME.with_borrow_mut(|cached| {
        let make = || tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
        let runtime = cached.get_or_insert_with(make);
        runtime.block_on(async {
            let Ok(response) = router.call(request).await;
            let status = response.status().as_u16();
            assert!(status != 500, "a handler failed");
            // A watch stream never ends, so read it only briefly.
            let body = axum::body::to_bytes(response.into_body(), 1 << 20);
            let _parsed = tokio::time::timeout(Duration::from_millis(5), body).await;
        });
    });
}

/// Parses the input as a ballot request and as a ballot. The ballot is made to match our own request, so that
/// validation gets past that check.
pub(crate) fn witness(data: &[u8]) {
    if let Ok(request) = serde_json::from_slice::<BallotRequest>(data) {
        let _json = serde_json::to_string(&request);
    }
    let _verified = crate::vantage::wire::verify_ballot(data, Some("AAAA"), Some(data), 0);
    let _subject = crate::vantage::identity::parse_subject(data);
    let Ok(mut ballot) = serde_json::from_slice::<Ballot>(data) else { return };
    let mut validator = BallotValidator::new(ballot.vantage.clone(), ballot.domain.clone(), Duration::from_secs(5));
    validator.record_request(NOW.mono, ballot.nonce.clone());
    ballot.asker = settings().name.clone();
    // The fuzzer cannot guess a hash, so `=` stands for the probe's target hash.
    for vote in ballot.votes.iter_mut().filter(|vote| vote.target.as_str() == "=") {
        if let Some(probe) = settings().probe(&vote.probe) {
            vote.target = probe.target.clone();
        }
    }
    let Ok(counted) = validator.count(later(1).mono, &ballot, settings()) else { return };
    assert!(validator.count(later(2).mono, &ballot, settings()).is_err(), "one ballot counts twice");
    let Some(mut engine) = started_engine(settings().clone()) else { return };
    let _effects = engine.process(later(2), counted.event);
    build_views(&engine, later(3));
}

fn lines(data: &[u8]) -> impl Iterator<Item = &[u8]> {
    data.split(|byte| *byte == b'\n').take(MAX_LINES)
}

/// Replays a journal given as one record per line. Records are renumbered, so that a skipped line does not hide the
/// rest.
pub(crate) fn journal(data: &[u8]) {
    crate::store::fuzz::verify_rows(data);
    let parsed = lines(data).filter_map(|line| serde_json::from_slice::<JournalRecord>(line).ok());
    let records: Vec<JournalRecord> = (1..)
        .zip(parsed)
        .map(|(seq, mut record)| {
            record.seq = seq;
            record
        })
        .collect();
    let linked = crate::store::fuzz::with_checksums(&records).into_iter();
    let linked: Vec<ChainLink> = linked.map(|(record, checksum)| ChainLink::new(record, checksum)).collect();
    for id in kernel::report::incident::incident_ids(&linked) {
        let _report = Report::from_links(&linked, &id);
    }
    let Ok(mut engine) = Engine::from_records(settings().clone(), &records, NOW) else { return };
    build_views(&engine, NOW);
    let _effects = engine.start(NOW, "fuzz");
    let _effects = engine.process(later(1), EngineEvent::Tick);
    let _effects = engine.process(later(100_000), EngineEvent::Tick);
    build_views(&engine, later(100_000));
}

/// Feeds events from commands, probes, witnesses and calls, one per line. Our own clock is trusted, so events get their
/// arrival times, one second apart.
pub(crate) fn events(data: &[u8]) {
    let Some(mut engine) = started_engine(settings().clone()) else { return };
    for (index, line) in (1u64..).zip(lines(data)) {
        let now = later(index * 1000);
        let Ok(event) = serde_json::from_slice::<EngineEvent>(line) else { continue };
        let event = match event {
            EngineEvent::Probed { probe, observation, .. } => {
                EngineEvent::Probed { probe, started: now.mono, observation }
            }
            EngineEvent::Observed { probe, observation, .. } => {
                EngineEvent::Observed { probe, started: now.mono, observation }
            }
            // Witness votes pass through the ballot validator first, and a reload through configuration validation.
            EngineEvent::PeerVote { .. } | EngineEvent::Ballot { .. } | EngineEvent::Reload(_) => continue,
            event => event,
        };
        for effect in engine.process(now, event) {
            // Effects are recorded, so their JSON must be readable.
            let json = serde_json::to_string(&effect).unwrap_or_default();
            assert!(serde_json::from_str::<Value>(&json).is_ok(), "an effect without JSON: {effect:?}");
        }
    }
    build_views(&engine, later(100_000));
}

/// Parses the input as recording frames, as a segment file and as a checkpoint.
pub(crate) fn recording(data: &[u8]) {
    let probe_name = |index: usize| settings().probes.get(index).map(|probe| -> ProbeName { probe.name.clone() });
    let _frames = codec::read_frames(NOW, data, probe_name);
    let _blocks = crate::store::fuzz::parse_segment(data);
    if let Ok(checkpoint) = serde_json::from_slice::<kernel::Checkpoint>(data) {
        let _json = serde_json::to_string(&checkpoint);
    }
}
