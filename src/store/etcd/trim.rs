//! Keeps the journal in etcd short. The leader deletes records that every member has, and backfills them for a member
//! that lacks them.

use std::sync::Arc;

use tokio::task::JoinHandle;

use super::client::EtcdError;
use super::client::wire::{Compare, Op, Txn};
use super::journal::{BATCH_SIZE, txn_row_count};
use super::replication::encode_row;
use super::shared::Shared;
use super::snapshot::ClusterSnapshot;
use crate::store::SqliteJournal;
use crate::store::chain::Row;
use providers::sdk::traits::JournalError;

#[derive(Debug, thiserror::Error)]
enum TrimError {
    #[error(transparent)]
    Etcd(#[from] EtcdError),
    #[error(transparent)]
    Replica(#[from] JournalError),
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
}

/// Runs trimming and backfill in a background task, so that they never delay a lease renewal.
#[derive(Default)]
pub(super) struct Trimmer {
    task: Option<JoinHandle<Result<(), TrimError>>>,
    /// Length of the shortest replica when the last task was started.
    last_shortest: Option<u64>,
    last_error: Option<String>,
}

impl Trimmer {
    pub(super) async fn maintain(&mut self, shared: &Arc<Shared>, replica: &SqliteJournal, snapshot: &ClusterSnapshot) {
        if let Some(task) = self.task.take_if(|task| task.is_finished())
            && let Ok(Err(error)) = task.await
        {
            let reason = error.to_string();
            self.last_shortest = None;
            if self.last_error.replace(reason.clone()) != self.last_error {
                tracing::warn!("old records in etcd were not removed or sent on: {reason}");
            }
        }
        let replica_lengths = || snapshot.members.iter().map(|member| member.records);
        let (None, Some(leader), Some(shortest)) = (&self.task, &snapshot.leader, replica_lengths().min()) else {
            return;
        };
        let (retain, trimmed) = (shared.keep_records, snapshot.trimmed);
        let lagging: Vec<u64> = replica_lengths().filter(|records| *records < trimmed).collect();
        let all_present = shared.members.iter().all(|name| snapshot.members.iter().any(|member| member.name == *name));
        let deletable = if retain > 0 && all_present { shortest.saturating_sub(retain) } else { 0 };
        let is_due = deletable > trimmed + retain / 10;
        let was_backfilled =
            trimmed > 0 && self.last_shortest.is_none_or(|previous| previous < trimmed && previous != shortest);
        let mut removal = Vec::new();
        if is_due || was_backfilled {
            let last = deletable.clamp(trimmed, trimmed + BATCH_SIZE);
            removal.push(Op::delete_range(shared.keys.record(0), shared.keys.record(last.min(shortest) + 1)));
            removal.push(Op::put(shared.keys.trimmed(), last.to_string()));
        } else if lagging.is_empty() {
            return;
        }
        self.last_shortest = Some(shortest);
        let is_leader = Compare::created(shared.keys.leader(), leader.create_revision);
        let (shared, replica) = (Arc::clone(shared), replica.reader());
        self.task = Some(tokio::spawn(async move {
            if !removal.is_empty() {
                send_if(&shared, &is_leader, removal).await?;
            }
            for length in lagging {
                backfill(&shared, &is_leader, replica.reader(), length + 1, trimmed.min(length + BATCH_SIZE)).await?;
            }
            Ok(())
        }));
    }
}

async fn send_if(shared: &Shared, condition: &Compare, then: Vec<Op>) -> Result<bool, EtcdError> {
    Ok(shared.remote.txn(Txn::new(vec![condition.clone()], then)).await?.succeeded)
}

async fn backfill(
    shared: &Shared,
    is_leader: &Compare,
    replica: SqliteJournal,
    first: u64,
    last: u64,
) -> Result<(), TrimError> {
    if send_if(shared, &Compare::exists(shared.keys.record(first)), Vec::new()).await? {
        return Ok(());
    }
    let rows = tokio::task::spawn_blocking(move || replica.read_rows(first..=last)).await??;
    let mut remaining = &rows[..];
    while !remaining.is_empty() {
        let rows;
        (rows, remaining) = remaining.split_at(txn_row_count(remaining));
        let put = |row: &Row| Op::put(shared.keys.record(row.seq.unsigned_abs()), encode_row(row));
        if !send_if(shared, is_leader, rows.iter().map(put).collect()).await? {
            break;
        }
    }
    Ok(())
}
