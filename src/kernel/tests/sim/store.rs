//! etcd's double: one linearizable state, leases by its own clock, and a lossy network before it.
//!
//! What stands here is what etcd documents: a transaction is taken whole or not at all, a key goes with
//! its lease, a lease lives for its TTL after the newest renewal that arrived. Elections within etcd show
//! as a time without answers. A full store reads and deletes (<https://etcd.io/docs/v3.5/op-guide/maintenance/>); a
//! restored one has the keys, leases and revision of its snapshot, and a new log (<https://etcd.io/docs/v3.5/op-guide/recovery/>).

use std::collections::BTreeMap;

use failoverd_kernel::journal::restore::{Position, is_restored};
use failoverd_kernel::model::*;

/// The lease of the leader, in milliseconds of etcd's clock.
pub const TTL: u64 = 10_000;

/// What a member asks.
#[derive(Clone, Debug)]
pub enum Ask {
    /// Put the leader's key under a new lease, if there is none.
    Campaign,
    Renew {
        lease: u64,
    },
    /// Append these, if the leader's key is still that of the term and the journal ends there.
    Append {
        term: Term,
        after: u64,
        records: Vec<Record>,
    },
    /// The journal from there on.
    Read {
        after: u64,
    },
    /// Give the leader's key back.
    Resign {
        term: Term,
    },
    /// The records of a copy up to `end`, if nobody leads and the journal ends there.
    PutBack {
        after: u64,
        end: u64,
    },
    /// Write the mark anew.
    Vouch,
}

#[derive(Clone, Debug)]
pub struct Request {
    pub number: u64,
    pub life: u64,
    pub node: usize,
    pub sent: u64,
    /// How many records its sender has, where it says so.
    pub card: Option<u64>,
    pub ask: Ask,
}

/// What a read shows beside the records.
#[derive(Clone, Debug)]
pub struct Look {
    pub leader: Option<&'static str>,
    /// What was asked for.
    pub after: u64,
    pub end: u64,
    pub copies: BTreeMap<VantageId, u64>,
    pub is_restored: bool,
}

/// What it says.
#[derive(Clone, Debug)]
pub enum Said {
    Taken {
        term: Term,
        lease: u64,
    },
    Held {
        by: &'static str,
    },
    Renewed,
    NoSuchLease,
    Appended,
    /// The comparison failed, and the records are not there.
    Overtaken,
    Records {
        records: Vec<Record>,
        look: Look,
    },
    Done,
    Full,
}

#[derive(Clone, Copy, Debug)]
pub struct Held {
    pub name: &'static str,
    pub term: Term,
    lease: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Store {
    leases: BTreeMap<u64, u64>,
    key: Option<Held>,
    revision: u64,
    /// Of its log.
    index: u64,
    mark: Option<Position>,
    /// The records of each member, and when that card goes with its lease.
    cards: BTreeMap<&'static str, (u64, u64)>,
    /// So many records of the journal it holds.
    pub end: u64,
    pub is_full: bool,
}

impl Store {
    /// Who holds the leader's key at that time.
    pub fn holder(&mut self, now: u64) -> Option<Held> {
        self.leases.retain(|_, ends| now < *ends);
        self.key = self.key.filter(|held| self.leases.contains_key(&held.lease));
        self.key
    }

    /// The store that starts from this snapshot at that time.
    pub fn restored(mut self, now: u64) -> Self {
        self.leases.values_mut().for_each(|ends| *ends = now + TTL);
        self.cards.values_mut().for_each(|(_, ends)| *ends = now + TTL);
        Self { index: 0, is_full: false, ..self }
    }

    fn written(&mut self) -> u64 {
        (self.revision, self.index) = (self.revision + 1, self.index + 1);
        self.revision
    }

    fn vouch(&mut self) {
        let index = self.index;
        self.mark = Some(Position { revision: self.written(), index });
    }

    /// `false` where there is no room for it.
    fn take_card(&mut self, now: u64, name: &'static str, request: &Request) -> bool {
        self.cards.retain(|_, (_, ends)| now < *ends);
        let has_lease = !matches!(request.ask, Ask::Renew { lease } if !self.leases.contains_key(&lease));
        let Some(records) = request.card.filter(|_| has_lease) else { return true };
        let known = self.cards.get(name).map(|(records, _)| *records);
        if known < Some(records) && !self.is_full {
            self.written();
            self.cards.insert(name, (records, now + TTL));
        } else if let Some((_, ends)) = self.cards.get_mut(name) {
            *ends = now + TTL;
        }
        known >= Some(records) || !self.is_full
    }

    /// The second are the records that it has taken with it. `journal` holds at least its own.
    pub fn answer(
        &mut self,
        now: u64,
        name: &'static str,
        request: &Request,
        journal: &[Record],
    ) -> (Said, Vec<Record>) {
        let (held, journal) = (self.holder(now), &journal[..self.end as usize]);
        let has_card = self.take_card(now, name, request);
        let said = match &request.ask {
            Ask::Read { .. } if !has_card => Said::Full,
            Ask::Campaign | Ask::Append { .. } | Ask::PutBack { .. } | Ask::Vouch if self.is_full => Said::Full,
            Ask::Campaign => match held {
                Some(held) => Said::Held { by: held.name },
                None => {
                    // No id of a lease comes twice, whatever is restored.
                    let (term, lease) = (Term(self.written()), now * 1_000 + self.revision % 1_000);
                    self.leases.insert(lease, now + TTL);
                    self.key = Some(Held { name, term, lease });
                    if self.mark.is_none() {
                        self.vouch();
                    }
                    Said::Taken { term, lease }
                }
            },
            Ask::Renew { lease } => match self.leases.get_mut(lease) {
                Some(ends) => {
                    *ends = now + TTL;
                    Said::Renewed
                }
                None => Said::NoSuchLease,
            },
            Ask::Append { term, after, records } => {
                let there = journal.get(*after as usize..*after as usize + records.len());
                if there == Some(records.as_slice()) {
                    // The transaction was sent before, and had been taken.
                    Said::Appended
                } else if held.is_some_and(|held| held.term == *term) && self.end == *after {
                    self.written();
                    self.end += records.len() as u64;
                    return (Said::Appended, records.clone());
                } else {
                    Said::Overtaken
                }
            }
            Ask::Read { after } => {
                let now = Position { revision: self.revision, index: self.index };
                let look = Look {
                    leader: held.map(|held| held.name),
                    after: *after,
                    end: self.end,
                    copies: self.cards.iter().map(|(name, (records, _))| ((*name).into(), *records)).collect(),
                    is_restored: self.mark.is_some_and(|mark| is_restored(mark, now)),
                };
                Said::Records { records: journal.get(*after as usize..).unwrap_or_default().to_vec(), look }
            }
            Ask::Resign { term } => {
                self.key = self.key.filter(|held| held.term != *term);
                Said::Done
            }
            Ask::PutBack { after, end } => {
                if held.is_none() && self.end == *after {
                    self.end = *end;
                    self.vouch();
                }
                Said::Done
            }
            Ask::Vouch => {
                self.vouch();
                Said::Done
            }
        };
        (said, Vec::new())
    }
}
