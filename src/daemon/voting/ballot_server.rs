//! Serves this vantage's ballots to the other vantages.

use std::sync::Arc;

use async_trait::async_trait;
use rustls::pki_types::UnixTime;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;

use super::error::CertificateError;
use super::vote_publisher::VotePublisher;
use crate::api::serve::serve;
use crate::config::raw::{VantageTls, Vantages, Witness};
use crate::daemon::error::StartError;
use crate::daemon::servers::tcp;
use crate::vantage::identity::{Identity, IdentityError};
use crate::vantage::serve::{LIMITS, TlsSource, Votes, router};
use crate::vantage::wire;
use kernel::model::{BallotVote, BootId, VantageId};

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
pub(crate) struct BallotListener {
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
    /// Listens on the address in `table`, whose configuration key is `setting`. The caller must publish its votes and
    /// answer each request on the returned channel.
    pub(crate) async fn start(
        config: &Vantages,
        name: &VantageId,
        table: &Witness,
        setting: &'static str,
        extra_routes: axum::Router,
        stop: &CancellationToken,
    ) -> Result<(Self, VotePublisher, mpsc::Receiver<VoteRequest>), StartError> {
        let tls = config.vantage_tls.as_ref().ok_or_else(|| StartError::configuration("there is no [vantage_tls]"))?;
        let identity = Arc::new(load_identity(tls, name, table).map_err(StartError::configuration)?);
        let port = url::Url::parse(&table.url).ok().and_then(|url| url.port_or_known_default()).unwrap_or(443);
        let address = table.listen.clone().unwrap_or_else(|| format!("[::]:{port}"));
        let listener = Arc::new(tcp::bind(&address, "the vote requests of other vantages", setting).await?);
        let (request_tx, requests) = mpsc::channel(REQUEST_QUEUE_CAPACITY);
        let (publisher, changes) = VotePublisher::new();
        let votes = Arc::new(LoopVotes { requests: request_tx, changes });
        let mut server =
            Self { listener, votes, extra_routes, identity, server_stop: stop.child_token(), stop: stop.clone() };
        server.restart().map_err(StartError::configuration)?;
        Ok((server, publisher, requests))
    }

    /// Switches to the certificate on disk. Returns `false` if it is already in use, or if this vantage has no `table`
    /// in the configuration. After an error the server is unchanged.
    pub(crate) fn reload_certificate(
        &mut self,
        config: &Vantages,
        name: &VantageId,
        table: Option<&Witness>,
    ) -> Result<bool, CertificateError> {
        let (Some(table), Some(tls)) = (table, &config.vantage_tls) else { return Ok(false) };
        let identity = load_identity(tls, name, table)?;
        if !identity.replaces(&self.identity, UnixTime::now())? {
            return Ok(false);
        }
        let previous = std::mem::replace(&mut self.identity, Arc::new(identity));
        self.restart().map(|()| true).inspect_err(|_| self.identity = previous)
    }

    /// Starts or restarts the server with the current identity.
    fn restart(&mut self) -> Result<(), CertificateError> {
        let config = self.identity.server_config()?;
        let boot = wire::random_id().map(BootId::new).ok_or(CertificateError::NoRandomness)?;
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

/// Loads the certificate from disk and checks that it belongs to this vantage.
fn load_identity(tls: &VantageTls, name: &VantageId, table: &Witness) -> Result<Identity, IdentityError> {
    let identity = Identity::load(tls)?;
    identity.check_subject(name, &table.domain.as_str().into())?;
    Ok(identity)
}
