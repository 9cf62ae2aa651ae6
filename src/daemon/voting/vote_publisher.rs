//! Publishes this vantage's votes to other vantages and signals when they change.

use std::sync::Arc;

use async_trait::async_trait;
use rustls::pki_types::UnixTime;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;

use crate::api::serve::serve;
use crate::config::raw::{VantageTls, Vantages, Witness};
use crate::daemon::start::StartError;
use crate::vantage::identity::{Identity, IdentityError};
use crate::vantage::serve::{LIMITS, TlsSource, Votes, router};
use crate::vantage::wire;
use kernel::model::{BallotVote, BootId, Health, Now, Settings, VantageId};
use kernel::{Engine, Event};

/// Capacity of the queue of vote requests to the event loop.
const REQUEST_QUEUE_CAPACITY: usize = 64;

/// A request for the current votes.
pub(crate) type VoteRequest = oneshot::Sender<Vec<BallotVote>>;

/// The event loop, as used by the ballot server.
struct LoopVotes {
    requests: mpsc::Sender<VoteRequest>,
    changes: watch::Receiver<u64>,
}

#[async_trait]
impl Votes for LoopVotes {
    async fn votes(&self) -> Option<Vec<BallotVote>> {
        let (reply_tx, reply_rx) = oneshot::channel();
        self.requests.send(reply_tx).await.ok()?;
        reply_rx.await.ok()
    }
    fn changes(&self) -> watch::Receiver<u64> {
        self.changes.clone()
    }
}

/// Serves ballots under one certificate, and restarts when it is replaced.
struct BallotListener {
    listener: Arc<TcpListener>,
    votes: Arc<LoopVotes>,
    /// Additional routes that a cluster member serves.
    extra_routes: axum::Router,
    /// The identity presented to clients.
    identity: Arc<Identity>,
    /// Cancelled at shutdown.
    stop: CancellationToken,
    /// Cancelled when the certificate is replaced.
    server_stop: CancellationToken,
}

impl BallotListener {
    /// Starts or restarts the server with the current identity.
    fn restart(&mut self) -> Result<(), String> {
        let config = self.identity.server_config().map_err(|error| error.to_string())?;
        let boot = wire::random_id().map(BootId::new).ok_or("the system gives no randomness")?;
        // A connection keeps the certificate it started with, and responses are signed with that key. Close the
        // existing connections, so that clients reconnect.
        self.server_stop.cancel();
        self.server_stop = self.stop.child_token();
        let source = TlsSource { listener: Arc::clone(&self.listener), config: watch::channel(config).1 };
        let votes: Arc<dyn Votes> = self.votes.clone();
        let routes = router(Arc::clone(&self.identity), votes, boot).merge(self.extra_routes.clone());
        tokio::spawn(serve(source, routes, LIMITS, self.server_stop.clone()));
        Ok(())
    }
}

/// Detects changes of this vantage's votes and publishes them.
pub(crate) struct VotePublisher {
    listener: Option<BallotListener>,
    changes: watch::Sender<u64>,
    /// The votes as of the last change.
    published: Vec<BallotVote>,
    /// True if every probe has a healthy vote that no successful observation can change.
    all_healthy: bool,
}

/// Listens for vote requests from other vantages on the address in `table`.
///
/// # Errors
/// Returns a [`StartError`] that names the remedy.
pub(crate) async fn listen(
    config: &Vantages,
    name: &VantageId,
    (table, setting): (&Witness, &'static str),
    extra_routes: axum::Router,
    stop: &CancellationToken,
) -> Result<(VotePublisher, mpsc::Receiver<VoteRequest>), StartError> {
    let config_error = |error: &dyn std::fmt::Display| StartError::Configuration(error.to_string());
    let tls = config.vantage_tls.as_ref().ok_or_else(|| config_error(&"there is no [vantage_tls]"))?;
    let identity = Arc::new(load_identity(tls, name, table).map_err(|error| config_error(&error))?);
    let port = url::Url::parse(&table.url).ok().and_then(|url| url.port_or_known_default()).unwrap_or(443);
    let address = table.listen.clone().unwrap_or_else(|| format!("[::]:{port}"));
    let listener = TcpListener::bind(&address).await.map_err(|source| StartError::Listen {
        address,
        what: "the questions of other vantages",
        setting,
        source,
    })?;
    let (request_tx, requests) = mpsc::channel(REQUEST_QUEUE_CAPACITY);
    let (mut publisher, changes) = VotePublisher::new();
    let votes = Arc::new(LoopVotes { requests: request_tx, changes });
    let (listener, stop) = (Arc::new(listener), stop.clone());
    let mut server = BallotListener { listener, votes, extra_routes, identity, server_stop: stop.child_token(), stop };
    server.restart().map_err(|error| config_error(&error))?;
    publisher.listener = Some(server);
    Ok((publisher, requests))
}

/// Loads the certificate from disk and checks that it belongs to this vantage.
fn load_identity(tls: &VantageTls, name: &VantageId, table: &Witness) -> Result<Identity, IdentityError> {
    let identity = Identity::load(tls)?;
    identity.check_subject(name, &table.domain.as_str().into())?;
    Ok(identity)
}

impl VotePublisher {
    /// Creates a publisher with no votes.
    pub(crate) fn new() -> (Self, watch::Receiver<u64>) {
        let (changes, receiver) = watch::channel(0);
        (Self { listener: None, changes, published: Vec::new(), all_healthy: false }, receiver)
    }

    /// Switches to the certificate on disk. Returns `false` if it is already in use.
    ///
    /// # Errors
    /// Returns the problem and its remedy, and leaves the server unchanged.
    pub(crate) fn reload_certificate(
        &mut self,
        config: &Vantages,
        name: &VantageId,
        table: &Witness,
    ) -> Result<bool, String> {
        let (Some(server), Some(tls)) = (&mut self.listener, &config.vantage_tls) else { return Ok(false) };
        let identity = load_identity(tls, name, table).map_err(|error| error.to_string())?;
        if !identity.replaces(&server.identity, UnixTime::now()).map_err(|error| error.to_string())? {
            return Ok(false);
        }
        let previous = std::mem::replace(&mut server.identity, Arc::new(identity));
        server.restart().map(|()| true).inspect_err(|_| server.identity = previous)
    }

    /// Returns true if this event cannot change any vote. Call before the engine handles it.
    pub(crate) fn cannot_change_votes(&self, event: &Event) -> bool {
        self.all_healthy && is_healthy_observation(event)
    }

    /// Publishes the votes if they changed. Call after the engine handles an event, unless
    /// [`Self::cannot_change_votes`]: scanning ten thousand votes for each of two thousand observations a second would
    /// take all the time.
    pub(crate) fn publish(&mut self, now: Now, engine: &Engine) {
        let votes = engine.own_votes(now);
        self.all_healthy = are_all_healthy(&votes, engine.settings());
        let vote_key = |vote: &BallotVote| (vote.probe.clone(), vote.health, vote.degraded);
        if !votes.iter().map(vote_key).eq(self.published.iter().map(vote_key)) {
            self.published = votes;
            self.changes.send_modify(|change| *change += 1);
        }
    }
}

fn is_healthy_observation(event: &Event) -> bool {
    let Event::Observed { observation, .. } = event else { return false };
    observation.health() == Health::Up && observation.cause().is_none()
}

/// Successful observations also count toward a window, so with any window each of them can change a vote.
fn are_all_healthy(votes: &[BallotVote], settings: &Settings) -> bool {
    let expected = settings.probes.len() - settings.anchors.len();
    votes.len() == expected
        && votes.iter().all(|vote| vote.health == Health::Up && !vote.degraded)
        && settings.probes.iter().all(|probe| probe.window.is_none())
}
