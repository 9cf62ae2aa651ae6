//! The last answers of a shared reader, for the keys that probes and readiness have asked for.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use crate::sdk::failure::{Failure, FailureKind};

/// No older answer is used, and a key that nobody has asked for in this time is forgotten.
const MAX_AGE: Duration = Duration::from_secs(600);

struct RecentAnswer<V> {
    answer: Option<Result<V, Failure>>,
    /// The time at which the call for `answer` was sent. The answer to an earlier call is not stored.
    since: Instant,
    /// The time at which somebody last needed a newer answer. One to an earlier call is no longer handed out.
    outdated_at: Option<Instant>,
    asked_at: Instant,
}

pub(super) struct Recent<V>(HashMap<String, RecentAnswer<V>>);

impl<V: Clone> Recent<V> {
    pub(super) fn new() -> Self {
        Self(HashMap::new())
    }

    /// Returns the last answer with the time of its call, and has the next ones stored.
    pub(super) fn get(&mut self, key: &str) -> Option<(Instant, &Result<V, Failure>)> {
        let now = Instant::now();
        let entry = self.0.entry(key.to_owned()).or_insert(RecentAnswer {
            answer: None,
            since: now,
            outdated_at: None,
            asked_at: now,
        });
        entry.asked_at = now;
        if now - entry.since > MAX_AGE {
            entry.answer = None;
        }
        let is_current = entry.outdated_at.is_none_or(|at| at <= entry.since);
        Some((entry.since, entry.answer.as_ref().filter(|_| is_current)?))
    }

    /// Returns the last value, also if it is outdated.
    pub(super) fn last_known(&mut self, key: &str) -> Option<V> {
        self.get(key);
        self.0.get(key)?.answer.clone()?.ok()
    }

    /// Makes sure that nobody gets the answer to a call that was sent before now.
    pub(super) fn invalidate(&mut self, key: &str) {
        if let Some(entry) = self.0.get_mut(key) {
            entry.outdated_at = Some(Instant::now());
        }
    }

    pub(super) fn store(&mut self, key: &str, sent_at: Instant, answer: &Result<V, Failure>) {
        let Some(entry) = self.0.get_mut(key).filter(|entry| entry.since <= sent_at) else { return };
        entry.answer = match answer {
            Err(failure) if failure.is_throttled() => return,
            Err(failure) if failure.kind.before_sending() == FailureKind::Again => None,
            answer => Some(answer.clone()),
        };
        entry.since = sent_at;
    }

    /// Returns all keys, those with the oldest answers first.
    pub(super) fn keys(&self) -> impl Iterator<Item = &String> {
        let mut entries: Vec<_> = self.0.iter().collect();
        entries.sort_unstable_by_key(|(_, entry)| entry.since);
        entries.into_iter().map(|(key, _)| key)
    }

    pub(super) fn forget_unused(&mut self) {
        let now = Instant::now();
        self.0.retain(|_, entry| now - entry.asked_at <= MAX_AGE);
    }
}
