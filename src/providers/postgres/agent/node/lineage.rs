//! Checks that a restarted primary has all the WAL of its peers. It may have returned from an older disk.

use std::collections::BTreeMap;
use std::time::Instant;

use futures::future::try_join_all;

use super::server::QUERY_TIMEOUT;
use super::wal::format_lsn;
use crate::postgres::client::{Session, connect_unless_silent};
use crate::postgres::replication::held::HeldPrimary;
use crate::postgres::replication::timeline::WAL_PAGE_BYTES;
use crate::sdk::clients::Failure;
use crate::sdk::config::SecretText;

/// The timeline comes from the names of the WAL files, because a standby's control file lags behind. A standby that has
/// restarted reports no received position until it has replayed its own files, which a delay or a pause can put off.
const WAL_END_QUERY: &str = "SELECT (SELECT system_identifier::text FROM pg_control_system()), \
    (SELECT max(left(name, 8)) FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{24}$'), \
    (CASE WHEN r THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END - '0/0')::text, \
    coalesce(pg_last_wal_receive_lsn() - '0/0', 0)::text, \
    (CASE WHEN r THEN pg_last_wal_receive_lsn() IS NULL AND current_setting('primary_conninfo') <> '' \
        AND current_setting('recovery_min_apply_delay') = '0' AND NOT pg_is_wal_replay_paused() ELSE false END)::text \
    FROM (SELECT pg_is_in_recovery() AS r) recovery";

/// The end of a server's WAL.
pub(super) struct WalEnd {
    cluster: String,
    /// Eight hexadecimal digits.
    timeline: String,
    /// The end of the last record that is known to be complete.
    position: u64,
    /// True if the server may have more WAL on disk.
    is_replaying: bool,
}

impl WalEnd {
    pub(super) async fn fetch(session: &Session, deadline: Instant) -> Result<Self, Failure> {
        let row: Vec<String> = session.query_row(WAL_END_QUERY, deadline).await?.into_iter().flatten().collect();
        Self::parse(row).ok_or_else(|| Failure::unknown("postgres: the end of the WAL is unknown"))
    }

    fn parse(row: Vec<String>) -> Option<Self> {
        let [cluster, timeline, replayed, received, is_replaying] = <[String; 5]>::try_from(row).ok()?;
        let (replayed, received): (u64, u64) = (replayed.parse().ok()?, received.parse().ok()?);
        // A crash can cut a record at a page boundary. Neither server can replay that part.
        let position = if received.is_multiple_of(WAL_PAGE_BYTES) { replayed } else { received.max(replayed) };
        Some(Self { cluster, timeline, position, is_replaying: is_replaying == "true" })
    }

    /// True if a primary has written whole pages, the last of which may end within a record.
    pub(super) fn may_be_within_record(&self) -> bool {
        self.position.is_multiple_of(WAL_PAGE_BYTES)
    }

    /// Returns the reason that this peer keeps the server `own` from taking writes.
    pub(super) fn objection(&self, own: &Self) -> Option<String> {
        if self.cluster != own.cluster {
            Some(format!("belongs to cluster {}, and this server to {}", self.cluster, own.cluster))
        } else if self.timeline < own.timeline {
            // Whatever it has beyond the fork was given up by an earlier promotion.
            None
        } else if self.timeline > own.timeline || self.position > own.position {
            Some(format!(
                "has WAL up to {}, and this server only up to {}; it may have returned from an older disk",
                format_lsn(self.position),
                format_lsn(own.position)
            ))
        } else if self.is_replaying {
            Some("is still replaying its WAL".to_owned())
        } else {
            None
        }
    }
}

/// Fails unless the server of `session` has everything that each peer has.
pub(super) async fn check_not_behind(session: &Session, peers: &BTreeMap<String, SecretText>) -> Result<(), Failure> {
    let fetch = |url| async move {
        let peer = connect_unless_silent(url, QUERY_TIMEOUT).await?;
        let deadline = Instant::now() + QUERY_TIMEOUT;
        tokio::try_join!(WalEnd::fetch(&peer, deadline), HeldPrimary::fetch(&peer, deadline))
    };
    let ends = try_join_all(peers.values().map(fetch)).await?;
    let own = WalEnd::fetch(session, Instant::now() + QUERY_TIMEOUT).await?;
    for (region, (end, held)) in peers.keys().zip(ends) {
        if held.is_some() && end.timeline == own.timeline {
            return Err(Failure::refused(format!(
                "it stays read-only, because {region} was also a primary on this timeline"
            )));
        }
        if let Some(objection) = end.objection(&own) {
            return Err(Failure::refused(format!("it stays read-only, because {region} {objection}")));
        }
    }
    Ok(())
}
