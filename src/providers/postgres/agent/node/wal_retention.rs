//! Keeps the WAL that the other regions need to follow a new primary: from its promotion, or from the start of a copy,
//! until all of them stream.
//!
//! A slot has no bound by default, and a region may be gone for days. `wal_keep_size` is its own bound.
//! <https://www.postgresql.org/docs/current/runtime-config-replication.html#GUC-WAL-KEEP-SIZE>

use std::time::Instant;

use super::overrides::Setting;
use super::server::{LocalServer, QUERY_TIMEOUT};
use crate::postgres::client::Session;
use crate::postgres::configuration::lines::{self, Line};
use crate::sdk::failure::Failure;

pub(super) const SETTING: Line = lines::WAL_KEEP_SIZE;
/// The WAL gets at most one part in this many of the free space.
const DISK_SHARE: u64 = 4;
const MAX_MEBIBYTES: u64 = 64 << 10;

const COUNT_STANDBYS: &str = "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming' AND replay_lsn IS NOT NULL \
    AND pid NOT IN (SELECT active_pid FROM pg_replication_slots WHERE slot_type = 'logical' AND active)";
const COUNT_COPIES: &str = "SELECT count(*) FROM pg_stat_replication WHERE state = 'backup'";

/// Begins or ends the retention on a primary.
pub(super) async fn lead(server: &LocalServer, session: &Session, is_just_promoted: bool) -> Result<(), Failure> {
    let Some(setting) = Setting::fetch(session, SETTING).await? else { return Ok(()) };
    let deadline = Instant::now() + QUERY_TIMEOUT;
    let (kept, free) = (setting.current.parse().unwrap_or(u64::MAX), free_mebibytes(server));
    if setting.is_overridden && free < kept {
        tracing::warn!("the disk is filling up, so the WAL for the other regions is given up");
        return setting.restore().await;
    }
    let is_needed = is_just_promoted || session.query_count(COUNT_COPIES, deadline).await? > 0;
    if session.query_count(COUNT_STANDBYS, deadline).await? >= server.settings.peers.len() as u64 {
        return setting.restore().await;
    }
    if setting.is_overridden || !is_needed {
        return Ok(());
    }
    let slot_limit = "SELECT setting FROM pg_settings WHERE name = 'max_slot_wal_keep_size'";
    let size = session.query_value(slot_limit, deadline).await?.parse().unwrap_or(MAX_MEBIBYTES).min(free / DISK_SHARE);
    if size > kept {
        setting.replace(&size.to_string()).await?;
        tracing::info!("up to {size} MiB of WAL are kept until every peer streams");
    }
    Ok(())
}

/// Returns 0 if it is not known.
fn free_mebibytes(server: &LocalServer) -> u64 {
    rustix::fs::statvfs(server.file("pg_wal")).map_or(0, |disk| disk.f_bavail.saturating_mul(disk.f_frsize) >> 20)
}
