//! A test double of etcd: one linearizable state with leases on its own clock, behind a lossy network.
//!
//! It models what etcd documents. A transaction is atomic, a key is deleted with its lease, and a lease lasts for its
//! TTL after the latest renewal that arrived. Elections within etcd appear as periods without responses. A full store
//! still reads and deletes (<https://etcd.io/docs/v3.5/op-guide/maintenance/>). A restored store has the keys, leases
//! and revision of its snapshot, and a new log (<https://etcd.io/docs/v3.5/op-guide/recovery/>).

use std::collections::BTreeMap;

use failoverd_kernel::journal::cluster::restore::{Position, is_restored};
use failoverd_kernel::model::*;

/// The TTL of the leader's lease, in milliseconds of etcd's clock.
pub const LEASE_TTL_MS: u64 = 10_000;

/// An operation that a member requests.
#[derive(Clone, Debug)]
pub enum Operation {
    /// Creates the leader key under a new lease, if the key does not exist.
    Campaign,
    Renew {
        lease: u64,
    },
    /// Appends the records, if the leader key still belongs to `term` and the journal ends at `after`.
    Append {
        term: Term,
        after: u64,
        records: Vec<JournalRecord>,
    },
    /// Reads the journal after the given record.
    Read {
        after: u64,
    },
    /// Deletes the leader key.
    Resign {
        term: Term,
    },
    /// Restores the records of a member's copy up to `end`, if there is no leader and the journal ends at `after`.
    RestoreRecords {
        after: u64,
        end: u64,
    },
    /// Rewrites the marker by which a restore is detected.
    WriteMarker,
}

#[derive(Clone, Debug)]
pub struct Request {
    pub number: u64,
    pub incarnation: u64,
    pub node: usize,
    pub sent_at: u64,
    /// The number of records that the sender has, if it publishes that.
    pub record_count: Option<u64>,
    pub operation: Operation,
}

/// The store state that a read returns with the records.
#[derive(Clone, Debug)]
pub struct Snapshot {
    pub leader: Option<&'static str>,
    /// The position after which records were requested.
    pub after: u64,
    pub end: u64,
    pub copies: BTreeMap<VantageId, u64>,
    pub is_restored: bool,
}

/// The store's response to an operation.
#[derive(Clone, Debug)]
pub enum Response {
    Acquired {
        term: Term,
        lease: u64,
    },
    Held {
        by: &'static str,
    },
    Renewed,
    NoSuchLease,
    Appended,
    /// The comparison failed, and the records are not in the journal.
    CompareFailed,
    Records {
        records: Vec<JournalRecord>,
        snapshot: Snapshot,
    },
    Done,
    Full,
}

#[derive(Clone, Copy, Debug)]
pub struct LeaderKey {
    pub name: &'static str,
    pub term: Term,
    lease: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Store {
    leases: BTreeMap<u64, u64>,
    key: Option<LeaderKey>,
    revision: u64,
    /// The index of etcd's Raft log.
    index: u64,
    marker: Option<Position>,
    /// Each member's record count, and the time at which that entry's lease expires.
    record_counts: BTreeMap<&'static str, (u64, u64)>,
    /// The number of journal records in the store.
    pub end: u64,
    pub is_full: bool,
}

impl Store {
    /// Returns the holder of the leader key at `now`.
    pub fn holder(&mut self, now: u64) -> Option<LeaderKey> {
        self.leases.retain(|_, expires_at| now < *expires_at);
        self.key = self.key.filter(|held| self.leases.contains_key(&held.lease));
        self.key
    }

    /// Returns the store that starts from this snapshot at `now`.
    pub fn restored(mut self, now: u64) -> Self {
        self.leases.values_mut().for_each(|expires_at| *expires_at = now + LEASE_TTL_MS);
        self.record_counts.values_mut().for_each(|(_, expires_at)| *expires_at = now + LEASE_TTL_MS);
        Self { index: 0, is_full: false, ..self }
    }

    fn next_revision(&mut self) -> u64 {
        (self.revision, self.index) = (self.revision + 1, self.index + 1);
        self.revision
    }

    fn write_marker(&mut self) {
        let index = self.index;
        self.marker = Some(Position { revision: self.next_revision(), index });
    }

    /// Stores the sender's record count. Returns false if the store is too full for that.
    fn store_record_count(&mut self, now: u64, name: &'static str, request: &Request) -> bool {
        self.record_counts.retain(|_, (_, expires_at)| now < *expires_at);
        let has_lease = !matches!(request.operation, Operation::Renew { lease } if !self.leases.contains_key(&lease));
        let Some(records) = request.record_count.filter(|_| has_lease) else { return true };
        let stored = self.record_counts.get(name).map(|(records, _)| *records);
        if stored < Some(records) && !self.is_full {
            self.next_revision();
            self.record_counts.insert(name, (records, now + LEASE_TTL_MS));
        } else if let Some((_, expires_at)) = self.record_counts.get_mut(name) {
            *expires_at = now + LEASE_TTL_MS;
        }
        stored >= Some(records) || !self.is_full
    }

    /// Executes a request and returns the response and the newly appended records. `journal` holds at least the store's
    /// own records.
    pub fn execute(
        &mut self,
        now: u64,
        name: &'static str,
        request: &Request,
        journal: &[JournalRecord],
    ) -> (Response, Vec<JournalRecord>) {
        let (held, journal) = (self.holder(now), &journal[..self.end as usize]);
        let has_stored_count = self.store_record_count(now, name, request);
        let response = match &request.operation {
            Operation::Read { .. } if !has_stored_count => Response::Full,
            Operation::Campaign
            | Operation::Append { .. }
            | Operation::RestoreRecords { .. }
            | Operation::WriteMarker
                if self.is_full =>
            {
                Response::Full
            }
            Operation::Campaign => match held {
                Some(held) => Response::Held { by: held.name },
                None => {
                    // Lease IDs are never reused, even after a restore.
                    let (term, lease) = (Term(self.next_revision()), now * 1_000 + self.revision % 1_000);
                    self.leases.insert(lease, now + LEASE_TTL_MS);
                    self.key = Some(LeaderKey { name, term, lease });
                    if self.marker.is_none() {
                        self.write_marker();
                    }
                    Response::Acquired { term, lease }
                }
            },
            Operation::Renew { lease } => match self.leases.get_mut(lease) {
                Some(expires_at) => {
                    *expires_at = now + LEASE_TTL_MS;
                    Response::Renewed
                }
                None => Response::NoSuchLease,
            },
            Operation::Append { term, after, records } => {
                let existing = journal.get(*after as usize..*after as usize + records.len());
                if existing == Some(records.as_slice()) {
                    // This is a duplicate of a transaction that already succeeded.
                    Response::Appended
                } else if held.is_some_and(|held| held.term == *term) && self.end == *after {
                    self.next_revision();
                    self.end += records.len() as u64;
                    return (Response::Appended, records.clone());
                } else {
                    Response::CompareFailed
                }
            }
            Operation::Read { after } => {
                let now = Position { revision: self.revision, index: self.index };
                let snapshot = Snapshot {
                    leader: held.map(|held| held.name),
                    after: *after,
                    end: self.end,
                    copies: self.record_counts.iter().map(|(name, (records, _))| ((*name).into(), *records)).collect(),
                    is_restored: self.marker.is_some_and(|marker| is_restored(marker, now)),
                };
                Response::Records { records: journal.get(*after as usize..).unwrap_or_default().to_vec(), snapshot }
            }
            Operation::Resign { term } => {
                self.key = self.key.filter(|held| held.term != *term);
                Response::Done
            }
            Operation::RestoreRecords { after, end } => {
                if held.is_none() && self.end == *after {
                    self.end = *end;
                    self.write_marker();
                }
                Response::Done
            }
            Operation::WriteMarker => {
                self.write_marker();
                Response::Done
            }
        };
        (response, Vec::new())
    }
}
