//! A member's journal, written first to etcd and then to the local replica.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::client::EtcdError;
use super::client::wire::{Compare, Op, Txn, TxnResponse};
use super::replication::{encode_row, encode_tail, schema_write};
use super::shared::{Shared, term_revision};
use crate::store::chain::{Row, Tail};
use crate::store::crash;
use crate::store::journal::JournalStore;
use crate::store::{SqliteAuthority, SqliteJournal};
use crate::sync::lock;
use kernel::journal::cluster::lease::LeaseError;
use kernel::model::{Epoch, JournalRecord, Term};
use providers::sdk::traits::{Authority, Denied, JournalError};

/// Maximum number of records per transaction. etcd allows 128 operations by default.
pub(super) const MAX_TXN_ROWS: usize = 100;
/// Maximum bytes per transaction. etcd accepts requests of 1.5 MiB by default (`--max-request-bytes`), and the plans of
/// a hundred services that fail at once may exceed that.
pub(super) const MAX_TXN_BYTES: usize = 512 << 10;
/// Delay before a transaction is resent.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Number of records read from the replica, or deleted from etcd, at a time.
pub(super) const BATCH_SIZE: u64 = 5_000;

/// Returns the number of leading rows that fit into one transaction.
pub(super) fn txn_row_count(rows: &[Row]) -> usize {
    let mut bytes = 0;
    let fitting_rows = rows.iter().take(MAX_TXN_ROWS).take_while(|row| {
        bytes += row.entry.len();
        bytes <= MAX_TXN_BYTES
    });
    fitting_rows.count().max(1).min(rows.len())
}

/// The reason why an append to etcd was given up.
#[derive(Debug, thiserror::Error)]
enum AppendError {
    #[error(transparent)]
    Lease(#[from] LeaseError),
    #[error(transparent)]
    Etcd(#[from] EtcdError),
    #[error("{0} is the elected leader")]
    OtherLeader(String),
}

/// The journal of a cluster member.
pub struct EtcdJournal {
    pub(super) shared: Arc<Shared>,
    pub(super) local: SqliteJournal,
}

impl EtcdJournal {
    fn write_error(&self, reason: impl Into<String>) -> JournalError {
        JournalError::Write { path: self.shared.display_url.clone(), reason: reason.into() }
    }

    /// Writes rows to etcd and blocks until done. Lease renewals continue meanwhile.
    fn write(&self, rows: Vec<Row>, tail: Tail) -> Result<(), JournalError> {
        let (sender, receiver) = std::sync::mpsc::channel();
        let shared = Arc::clone(&self.shared);
        self.shared.runtime.spawn(async move {
            let _disconnected = sender.send(append(&shared, &rows, &tail).await);
        });
        // No timeout is needed: the task ends with the half of the lease in which it may write.
        receiver
            .recv()
            .map_err(|_| self.write_error("the thread of the store has ended"))?
            .map_err(|error| self.write_error(error.to_string()))
    }
}

impl JournalStore for EtcdJournal {
    fn sound(&self) -> Result<(), JournalError> {
        self.local.sound()
    }

    fn newest(&self) -> Option<(u64, String)> {
        self.local.newest()
    }

    fn append(&mut self, records: &[JournalRecord]) -> Result<(), JournalError> {
        let mut standalone = lock(&self.shared.standalone_journal);
        if standalone.grants.is_some() {
            return standalone.append(records);
        }
        drop(standalone);
        let mut remaining = records;
        while !remaining.is_empty() {
            let mut tail = self.local.tail();
            let (mut rows, mut bytes) = (Vec::new(), 0);
            for record in remaining {
                let (row, next) = tail
                    .append(record)
                    .map_err(|reason| self.write_error(format!("record {} was refused: {reason}", record.seq)))?;
                bytes += row.entry.len();
                if !rows.is_empty() && (rows.len() == MAX_TXN_ROWS || bytes > MAX_TXN_BYTES) {
                    break;
                }
                rows.push(row);
                tail = next;
            }
            let (written, unwritten) = remaining.split_at(rows.len());
            crash::point(format_args!("cluster:before"));
            self.write(rows, tail.clone())?;
            crash::point(format_args!("cluster:after"));
            self.local.append(written)?;
            remaining = unwritten;
        }
        Ok(())
    }

    fn replicate(&mut self, records: &[JournalRecord]) -> Result<(), JournalError> {
        self.local.replicate(records)
    }

    fn replay(&mut self) -> Result<Vec<JournalRecord>, JournalError> {
        self.local.replay()
    }
}

/// Appends rows to the journal in etcd under this member's term. Resends the same transaction until its outcome is
/// known or this member may no longer write.
async fn append(shared: &Shared, rows: &[Row], tail: &Tail) -> Result<(), AppendError> {
    let mut has_warned = false;
    loop {
        let term = shared.may_act()?;
        let tail_revision = shared.tail_revision();
        let transaction = build_append_txn(shared, term, tail_revision, rows, tail);
        let result = shared.remote.txn(transaction).await;
        match result {
            Ok(response) if response.succeeded => {
                let revision = response.revision();
                shared.set_tail(tail.clone(), revision);
                return Ok(());
            }
            Ok(response) => return resolve_failed_txn(shared, response, tail),
            // An earlier attempt may still have succeeded. In that case the records are read back from etcd later.
            Err(reason @ EtcdError::Full(_)) => return Err(reason.into()),
            Err(reason) => {
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(why = %reason, "the outcome of a write to the journal is unknown: it is sent again");
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }
}

/// Interprets a transaction whose conditions failed: either an earlier attempt succeeded, or this member is no longer
/// the leader.
fn resolve_failed_txn(shared: &Shared, outcome: TxnResponse, tail: &Tail) -> Result<(), AppendError> {
    let ranges: Vec<_> = outcome.into_ranges().collect();
    let value = |index: usize| ranges.get(index)?.first();
    if let Some(stored_tail) = value(0)
        && stored_tail.value == encode_tail(tail).as_bytes()
    {
        shared.set_tail(tail.clone(), stored_tail.mod_revision);
        return Ok(());
    }
    let leader = value(1).map_or("nobody".to_owned(), |key| String::from_utf8_lossy(&key.value).into_owned());
    Err(AppendError::OtherLeader(leader))
}

fn build_append_txn(shared: &Shared, term: Term, tail_revision: i64, rows: &[Row], tail: &Tail) -> Txn {
    let keys = &shared.keys;
    let leader = term_revision(term);
    let conditions = vec![Compare::created(keys.leader(), leader), Compare::modified(keys.tail(), tail_revision)];
    let seq = |row: &Row| u64::try_from(row.seq).unwrap_or(0);
    let mut writes: Vec<Op> = rows.iter().map(|row| Op::put(keys.record(seq(row)), encode_row(row))).collect();
    writes.extend(schema_write(keys, shared.schema.load(Ordering::SeqCst), rows));
    writes.push(Op::put(keys.tail(), encode_tail(tail)));
    let reads = vec![Op::get(keys.tail()), Op::get(keys.leader())];
    Txn { when: conditions, then: writes, otherwise: reads }
}

/// The authority of a cluster member. Permits calls only by the leader, in the first half of its lease, under the
/// highest epoch.
#[derive(Clone)]
pub struct EtcdAuthority {
    pub(super) shared: Arc<Shared>,
    pub(super) local: SqliteAuthority,
}

impl Authority for EtcdAuthority {
    fn permit(&self, epoch: Epoch) -> Result<(), Denied> {
        // In standalone mode an operator's authorization replaces the lease.
        if let Some(grants) = &lock(&self.shared.standalone_journal).grants {
            return match self.local.in_doubt() {
                Some(reason) => Err(Denied::StoreInDoubt(reason)),
                None if grants.may_call(epoch) => Ok(()),
                None => Err(Denied::LeaseOver),
            };
        }
        self.local.permit(epoch)?;
        // Check the lease last, so that nothing slow comes between this check and the call.
        self.shared.may_act().map_err(|reason| match reason {
            LeaseError::NotLeading | LeaseError::Waning { .. } | LeaseError::Over { .. } => Denied::LeaseOver,
        })?;
        crash::point(format_args!("permitted"));
        Ok(())
    }
}
