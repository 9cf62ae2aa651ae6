//! The keys that wait for a call.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::time::Instant;

use tokio::sync::oneshot;

use super::batch::Fetch;
use crate::sdk::clients::demand::Priority;
use crate::sdk::failure::Failure;

pub(super) struct Waiter<V> {
    pub(super) priority: Priority,
    pub(super) reply: oneshot::Sender<Result<V, Failure>>,
}

/// All who want one key.
pub(super) struct Request<V> {
    pub(super) fetch: Fetch<V>,
    pub(super) waiters: Vec<Waiter<V>>,
    /// Set by a scheduled probe. Its request outlives the attempt, so that a later one finds the answer.
    pub(super) lasting: Option<Priority>,
    pub(super) queued_at: Instant,
    /// The number of calls that have left the key out.
    pub(super) misses: u32,
}

pub(super) type Requests<V> = Vec<(String, Request<V>)>;

impl<V> Request<V> {
    fn priorities(&self) -> impl Iterator<Item = Priority> {
        self.waiters.iter().map(|waiter| waiter.priority).chain(self.lasting)
    }

    fn priority(&self) -> Priority {
        self.priorities().min().unwrap_or(Priority::Renewal)
    }

    fn serves_probe(&self) -> bool {
        self.priorities().any(Priority::is_for_probe)
    }

    /// True if a call that was allowed with `granted` was not meant for this request.
    fn rides_along(&self, granted: Priority) -> bool {
        match granted {
            Priority::Reserved => !self.serves_probe(),
            granted => self.priority() > granted.max(Priority::Probe),
        }
    }
}

/// What the waiting keys may take from the rate limit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Claim {
    pub(super) priority: Priority,
    pub(super) serves_probe: bool,
}

impl Claim {
    pub(super) fn covers(self, priority: Priority) -> bool {
        self.priority <= priority && (self.serves_probe || !priority.is_for_probe())
    }
}

pub(super) struct Queue<V>(HashMap<String, Request<V>>);

impl<V> Queue<V> {
    pub(super) fn new() -> Self {
        Self(HashMap::new())
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn has_leftovers(&self) -> bool {
        self.0.values().any(|request| request.misses > 0)
    }

    pub(super) fn queued_at(&self, key: &str) -> Option<Instant> {
        self.0.get(key).map(|request| request.queued_at)
    }

    pub(super) fn push(&mut self, key: String, request: Request<V>) {
        match self.0.entry(key) {
            Entry::Vacant(slot) => {
                slot.insert(request);
            }
            Entry::Occupied(slot) => {
                let own = slot.into_mut();
                own.fetch = request.fetch;
                own.waiters.extend(request.waiters);
                own.lasting = own.lasting.into_iter().chain(request.lasting).min();
                own.queued_at = own.queued_at.min(request.queued_at);
                own.misses = own.misses.max(request.misses);
            }
        }
    }

    /// Drops the callers that have given up. Returns `None` if no key is left.
    pub(super) fn claim(&mut self) -> Option<Claim> {
        self.0.retain(|_, request| {
            request.waiters.retain(|waiter| !waiter.reply.is_closed());
            request.priorities().next().is_some()
        });
        let priority = self.0.values().map(Request::priority).min()?;
        Some(Claim { priority, serves_probe: self.0.values().any(Request::serves_probe) })
    }

    /// Removes the most urgent key.
    pub(super) fn take_one(&mut self, granted: Priority) -> Option<(String, Request<V>)> {
        let rank = |request: &Request<V>| (request.rides_along(granted), request.priority(), request.queued_at);
        let key = self.0.iter().min_by_key(|(_, request)| rank(request))?.0.clone();
        self.0.remove_entry(&key)
    }

    /// Removes all keys, in the order of a batch. Also returns the number of the leading ones.
    pub(super) fn take_all(&mut self, granted: Priority) -> (Requests<V>, usize) {
        let rank = |request: &Request<V>| (request.rides_along(granted), Reverse(request.misses));
        let mut requests: Vec<_> = self.0.drain().collect();
        requests.sort_by_cached_key(|(_, request)| (rank(request), request.priority()));
        let leading = requests.partition_point(|(_, request)| rank(request) == rank(&requests[0].1));
        (requests, leading)
    }
}
