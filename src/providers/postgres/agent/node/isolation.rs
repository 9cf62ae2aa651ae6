//! Remembers that a primary took writes while neither the daemon nor a peer could confirm its role.
//!
//! A short restart changes nothing about that situation. To hold the server afterwards would end the service of the
//! only region that is left, and prevent no write that it would not have taken without the restart.

use std::time::{Duration, Instant};

use super::lineage::WalEnd;
use super::peers::{Peers, Role};
use super::server::{LocalServer, QUERY_TIMEOUT};
use crate::postgres::client::Session;
use crate::sdk::clients::Failure;

/// A daemon is away after this long without a heartbeat.
pub(super) const MAX_SILENCE: Duration = Duration::from_secs(2);
/// A server that was down for longer may have been stopped so that another one can be promoted.
const MAX_RESTART: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The last moment at which the server took writes in isolation.
struct LastSeen {
    at: Instant,
    wal: WalEnd,
}

/// It is kept in memory only: an agent that has restarted does not know for how long its server was down.
#[derive(Default)]
pub(super) struct Isolation {
    last_seen: Option<LastSeen>,
    polled_at: Option<Instant>,
}

impl Isolation {
    /// Records whether a writable primary, whose daemon is away, also lacks the answer of a peer. Returns true if that
    /// is new.
    pub(super) async fn track(&mut self, server: &LocalServer, session: &Session) -> Result<bool, Failure> {
        if self.polled_at.is_some_and(|at| at.elapsed() < POLL_INTERVAL) {
            return Ok(false);
        }
        let at = Instant::now();
        self.polled_at = Some(at);
        let timeline = Role::fetch(session, at + QUERY_TIMEOUT).await?.timeline;
        let mut wal = WalEnd::fetch(session, at + QUERY_TIMEOUT).await?;
        let peers = Peers::poll(&server.settings.peers, timeline).await;
        let was_isolated = self.last_seen.is_some();
        if let Some(previous) = self.last_seen.take()
            && wal.may_be_within_record()
        {
            wal = previous.wal;
        }
        if matches!(peers, Peers::SomeBehind(_)) {
            self.last_seen = Some(LastSeen { at, wal });
        }
        Ok(self.last_seen.is_some() && !was_isolated)
    }

    pub(super) fn end(&mut self) {
        self.last_seen = None;
    }

    /// True if the held server of `session` took writes in isolation just before its restart, and still has its WAL.
    pub(super) async fn is_unchanged(&self, session: &Session) -> Result<bool, Failure> {
        let Some(before) = self.last_seen.as_ref().filter(|seen| seen.at.elapsed() < MAX_RESTART) else {
            return Ok(false);
        };
        let wal = WalEnd::fetch(session, Instant::now() + QUERY_TIMEOUT).await?;
        Ok(before.wal.objection(&wal).is_none())
    }
}
