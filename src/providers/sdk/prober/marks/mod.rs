//! Marks, by which independent daemons that manage the same database server notice each other.
//!
//! A daemon keeps one extra session on each such server, however many probes it has there. The mark is state of that
//! session, so nothing is written and standbys have marks too. It includes a heartbeat, and counts only while that
//! advances: a half-open connection or a pooler can keep the session of a dead daemon for hours.

mod mark;
mod peers;

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant, SystemTime};

use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use self::peers::Peers;
use crate::sdk::failure::{Failure, FailureKind};
use crate::sdk::hex::sha256_prefix;
use crate::sdk::sync::lock;
use crate::sdk::traits::{AnyProbe, Prober};
use model::ProbeObservation;

pub(crate) use mark::{MARK_PREFIX, Mark};

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(400);
/// A session is replaced after this many heartbeats, so that it follows a changed address or password.
const HEARTBEATS_PER_SESSION: u32 = 50;
/// Timeout of a login or a heartbeat.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after a server has denied a login or a mark. It may log each denial.
const DENIAL_BACKOFF: Duration = Duration::from_secs(60);
/// The time for which marks that cannot be read again are still reported from a server that answers its probe.
const MAX_UNREAD: Duration = Duration::from_secs(10);

/// A server that can hold marks.
pub(crate) trait MarkTarget: Send + Sync {
    /// Returns the address of the server, without the user and the database.
    fn endpoint(&self) -> BoxFuture<'_, Option<String>>;

    fn connect(&self, deadline: Instant) -> BoxFuture<'_, Result<Box<dyn MarkSession>, Failure>>;
}

/// A session that holds this daemon's mark.
pub(crate) trait MarkSession: Send {
    /// Replaces the session's mark with `own`, and returns the marks on the server.
    fn exchange<'a>(&'a mut self, own: &'a Mark, deadline: Instant) -> BoxFuture<'a, Result<Vec<Mark>, Failure>>;
}

/// The identity of a daemon, and the servers that it marks.
#[doc(hidden)]
pub struct Marker {
    /// The mark as of `started`.
    first: Mark,
    started: Instant,
    servers: Mutex<HashMap<String, Weak<MarkedServer>>>,
}

/// The state that all probes of one server share.
#[derive(Default)]
struct MarkedServer {
    /// Held by the probe whose URL is used for the session.
    session: tokio::sync::Mutex<()>,
    peers: Mutex<Peers>,
}

impl Marker {
    /// Creates the marker of the daemon `name`. Daemons with the same `cluster` ignore each other.
    pub fn new(name: &str, cluster: Option<&str>) -> Arc<Self> {
        let journal = cluster.map_or_else(|| RandomState::new().hash_one(name).to_string(), str::to_owned);
        // The heartbeat of a cluster member must still advance after it has restarted.
        let heartbeat = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
        let first = Mark::new(&sha256_prefix(journal, 5), heartbeat, name);
        Arc::new(Self { first, started: Instant::now(), servers: Mutex::default() })
    }

    fn server(&self, key: String) -> Arc<MarkedServer> {
        let mut servers = lock(&self.servers);
        servers.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
            let server = Arc::default();
            servers.retain(|_, server| server.strong_count() > 0);
            servers.insert(key, Arc::downgrade(&server));
            server
        })
    }

    /// Keeps a mark on the server for as long as the future is polled.
    async fn maintain(self: Arc<Self>, link: Arc<Link>, mut identity: watch::Receiver<Option<String>>) {
        let mut has_warned = false;
        // One pooler can lead to several clusters, so the address alone does not identify a server.
        while let Ok(Some(cluster)) = identity.wait_for(Option::is_some).await.map(|cluster| cluster.clone()) {
            let Some(endpoint) = link.target.endpoint().await else {
                tokio::time::sleep(TIMEOUT).await;
                continue;
            };
            let server = self.server(format!("{endpoint} {cluster}"));
            *lock(&link.server) = Some(Arc::clone(&server));
            let session = server.session.lock().await;
            if link.target.endpoint().await.as_ref() != Some(&endpoint) {
                // The secret has changed during the wait.
                continue;
            }
            let Err(failure) = self.run_session(&*link.target, &server).await else { continue };
            tokio::time::sleep(HEARTBEAT_INTERVAL).await;
            drop(session);
            if failure.kind == FailureKind::Denied {
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!("a second daemon that manages {endpoint} may go unnoticed: {failure}");
                }
                tokio::time::sleep(DENIAL_BACKOFF).await;
            } else if failure.kind == FailureKind::Refused {
                tokio::time::sleep(TIMEOUT).await;
            }
        }
    }

    async fn run_session(&self, target: &dyn MarkTarget, server: &MarkedServer) -> Result<(), Failure> {
        let login = tokio::time::timeout(TIMEOUT, target.connect(Instant::now() + TIMEOUT)).await;
        let mut session = login.map_err(|_| Failure::retryable("cannot connect in time"))??;
        for _ in 0..HEARTBEATS_PER_SESSION {
            let heartbeat = self.first.heartbeat + self.started.elapsed().as_millis();
            let own = Mark { heartbeat, ..self.first.clone() };
            let mut marks = session.exchange(&own, Instant::now() + TIMEOUT).await?;
            marks.retain(|mark| mark.journal != own.journal);
            lock(&server.peers).record(marks);
            tokio::time::sleep(HEARTBEAT_INTERVAL).await;
        }
        Ok(())
    }
}

/// One server of a probe.
struct Link {
    target: Box<dyn MarkTarget>,
    /// `None` until the address has been read.
    server: Mutex<Option<Arc<MarkedServer>>>,
}

/// A database probe that also reports the other daemons on its servers, while it is marking them.
#[doc(hidden)]
pub struct MarkingProbe {
    probe: Arc<dyn AnyProbe>,
    links: Vec<Arc<Link>>,
    tasks: Mutex<Vec<AbortOnDropHandle<()>>>,
    /// The cluster that the server belongs to, which is empty if it has no identity. `None` until it has answered.
    identity: watch::Sender<Option<String>>,
    /// The start of the current series of answers.
    answering_since: Mutex<Option<Instant>>,
}

impl MarkingProbe {
    pub(crate) fn new(probe: Arc<dyn AnyProbe>, targets: Vec<Box<dyn MarkTarget>>) -> Self {
        let links = targets.into_iter().map(|target| Arc::new(Link { target, server: Mutex::default() })).collect();
        let identity = watch::Sender::new(None);
        Self { probe, links, tasks: Mutex::default(), identity, answering_since: Mutex::default() }
    }

    /// Starts to mark the probe's servers, unless it does already.
    pub fn start_marking(&self, marker: &Arc<Marker>) {
        let mut tasks = lock(&self.tasks);
        if tasks.is_empty() {
            for link in &self.links {
                let task = Arc::clone(marker).maintain(Arc::clone(link), self.identity.subscribe());
                tasks.push(AbortOnDropHandle::new(tokio::spawn(task)));
            }
        }
    }

    /// Stops marking the probe's servers, and forgets the marks of others.
    pub fn stop_marking(&self) {
        lock(&self.tasks).clear();
        self.links.iter().for_each(|link| *lock(&link.server) = None);
    }

    fn other_daemons(&self, answering_since: Instant) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for server in self.links.iter().filter_map(|link| lock(&link.server).clone()) {
            let peers = lock(&server.peers);
            if peers.read_at().is_some_and(|at| at.max(answering_since).elapsed() < MAX_UNREAD) {
                names.extend(peers.alive().map(str::to_owned));
            }
        }
        names
    }
}

impl Prober for MarkingProbe {
    async fn attempt(&self) -> ProbeObservation {
        // An attempt that fails or is cancelled ends the series.
        let since = lock(&self.answering_since).take().unwrap_or_else(Instant::now);
        let mut observation = self.probe.attempt_typed().await;
        if let ProbeObservation::Up { facts: Some(facts), .. } | ProbeObservation::Down { facts: Some(facts), .. } =
            &mut observation
        {
            *lock(&self.answering_since) = Some(since);
            self.identity.send_replace(Some(facts.identity().unwrap_or_default().to_owned()));
            facts.other_daemons.extend(self.other_daemons(since));
        }
        observation
    }
}
