//! Asks the servers of the other regions whether one of them has taken over.

use std::collections::BTreeMap;
use std::time::Instant;

use futures::future::join_all;

use super::server::QUERY_TIMEOUT;
use crate::postgres::client::{Session, connect, connect_unless_silent};
use crate::sdk::clients::Failure;
use crate::sdk::config::SecretText;

/// Selects whether the server takes writes, and its timeline.
const ROLE_QUERY: &str = "SELECT (NOT r AND current_setting('default_transaction_read_only') = 'off')::text, \
    (CASE WHEN r THEN (SELECT greatest(min_recovery_end_timeline, timeline_id) \
                       FROM pg_control_recovery(), pg_control_checkpoint()) \
     ELSE ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int END)::text \
    FROM (SELECT pg_is_in_recovery() AS r) recovery";

/// Logs in to a peer, which may be far away, and returns the first value of a query.
pub(super) async fn ask(url: &SecretText, sql: &str) -> Result<String, Failure> {
    connect_unless_silent(url, QUERY_TIMEOUT).await?.query_value(sql, Instant::now() + QUERY_TIMEOUT).await
}

/// A server's role and timeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Role {
    pub(super) is_writable: bool,
    pub(super) timeline: u32,
}

impl Role {
    pub(super) async fn fetch(session: &Session, deadline: Instant) -> Result<Self, Failure> {
        let mut row = session.query_row(ROLE_QUERY, deadline).await?.into_iter().flatten();
        let is_writable = row.next().is_some_and(|value| value == "true");
        let timeline = row.next().and_then(|timeline| timeline.parse().ok());
        Ok(Self { is_writable, timeline: timeline.ok_or_else(|| Failure::unknown("postgres: no timeline"))? })
    }
}

/// The state of the other regions, relative to a server that was the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Peers {
    /// One takes writes, or is on a newer timeline.
    TakenOver,
    /// All answer, and none has taken over.
    AllBehind,
    /// Not all answer. This many do, and have not taken over.
    SomeBehind(usize),
}

impl Peers {
    /// Waits for each peer until it has answered or fallen silent.
    pub(super) async fn poll(urls: &BTreeMap<String, SecretText>, own_timeline: u32) -> Self {
        let fetch = |url| async move {
            let peer = connect_unless_silent(url, QUERY_TIMEOUT).await.ok()?;
            Role::fetch(&peer, Instant::now() + QUERY_TIMEOUT).await.ok()
        };
        Self::classify(&join_all(urls.values().map(fetch)).await, own_timeline)
    }

    /// Like [`Self::poll`], for a fence that is due at a fixed time.
    pub(super) async fn poll_until(urls: &BTreeMap<String, SecretText>, own_timeline: u32, deadline: Instant) -> Self {
        let fetch = |url| async move { Role::fetch(&connect(url, None, deadline).await.ok()?, deadline).await.ok() };
        Self::classify(&join_all(urls.values().map(fetch)).await, own_timeline)
    }

    /// True if none of the `standbys` that streamed from the server can have been promoted unnoticed.
    pub(super) fn covers(self, standbys: usize) -> bool {
        match self {
            Self::TakenOver => false,
            Self::AllBehind => true,
            Self::SomeBehind(answered) => answered >= standbys.max(1),
        }
    }

    fn classify(roles: &[Option<Role>], own_timeline: u32) -> Self {
        if roles.iter().flatten().any(|role| role.is_writable || role.timeline > own_timeline) {
            Self::TakenOver
        } else if roles.contains(&None) {
            Self::SomeBehind(roles.iter().flatten().count())
        } else {
            Self::AllBehind
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_answer_from_every_peer_confirms_the_role() {
        let peer = |is_writable, timeline| Some(Role { is_writable, timeline });
        assert_eq!(Peers::classify(&[peer(false, 2), peer(false, 1)], 2), Peers::AllBehind);
        assert_eq!(Peers::classify(&[peer(false, 2), None], 2), Peers::SomeBehind(1));
        assert_eq!(Peers::classify(&[None, None], 2), Peers::SomeBehind(0));
        assert_eq!(Peers::classify(&[None, peer(true, 2)], 2), Peers::TakenOver);
        assert_eq!(Peers::classify(&[peer(false, 3)], 2), Peers::TakenOver, "promoted, and restarted since");
    }

    #[test]
    fn one_of_two_standbys_does_not_prevent_a_self_fence() {
        assert!(!Peers::SomeBehind(1).covers(2), "the other may be with the daemon");
        assert!(Peers::SomeBehind(1).covers(1), "the silent peer was lost earlier");
        assert!(!Peers::SomeBehind(0).covers(0));
    }
}
