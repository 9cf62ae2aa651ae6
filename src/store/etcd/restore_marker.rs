//! A key that stores etcd's Raft index at the time of writing, to detect a restore from backup
//! ([`kernel::journal::cluster::restore`]).

use super::client::EtcdError;
use super::client::wire::{Compare, Op, Txn};
use super::replication::parse_tail_seq;
use super::shared::Shared;
use super::snapshot::ClusterSnapshot;
use kernel::journal::cluster::restore::{Position, RESTORED, is_restored};

/// Returns true if etcd was restored since the journal was last [confirmed complete](confirm_complete).
pub(super) async fn was_restored(shared: &Shared, snapshot: &ClusterSnapshot) -> Result<bool, EtcdError> {
    let Some(key) = &snapshot.mark else { return Ok(false) };
    let marker =
        Position { revision: key.mod_revision.unsigned_abs(), index: parse_tail_seq(&key.value).unwrap_or(RESTORED) };
    if marker.index == RESTORED {
        return Ok(true);
    }
    let restored = shared.remote.position().await?.is_some_and(|current| is_restored(marker, current));
    if restored {
        write_marker(shared, snapshot, RESTORED).await?;
    }
    Ok(restored)
}

/// Records that etcd holds every record that was acted on. Has no effect if the marker changed since the snapshot.
pub(super) async fn confirm_complete(shared: &Shared, snapshot: &ClusterSnapshot) -> Result<(), EtcdError> {
    match shared.remote.position().await? {
        Some(current) => write_marker(shared, snapshot, current.index).await,
        None if snapshot.mark.is_some() => write_marker(shared, snapshot, 0).await,
        None => Ok(()),
    }
}

async fn write_marker(shared: &Shared, snapshot: &ClusterSnapshot, index: u64) -> Result<(), EtcdError> {
    let unchanged =
        Compare::modified(shared.keys.restore_marker(), snapshot.mark.as_ref().map_or(0, |key| key.mod_revision));
    shared
        .remote
        .txn(Txn::new(vec![unchanged], vec![Op::put(shared.keys.restore_marker(), index.to_string())]))
        .await
        .map(drop)
}
