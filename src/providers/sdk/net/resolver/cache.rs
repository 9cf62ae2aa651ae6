//! Shares DNS lookups between callers and keeps their answers briefly.
//!
//! A lookup runs in its own task. It therefore outlives a caller with a short timeout, and the next caller gets its
//! result.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tokio::sync::watch;

use super::error::ResolveError;
use super::search::{Answer, search};
use super::servers::NameServers;
use crate::sdk::config::IpFamily;
use crate::sdk::sync::lock;

/// Maximum time that an answer is cached, whatever its TTL, so that a name moved by a failover is seen promptly.
const MAX_TTL: Duration = Duration::from_secs(5);
/// Time to wait for a new answer before one that has just expired is used (RFC 8767).
const STALE_AFTER: Duration = Duration::from_millis(300);
/// Time after its expiry for which an answer may be used so. It covers the detection of a silent name server.
const MAX_STALE: Duration = Duration::from_secs(6);
/// Time limit of one lookup with its whole search list.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(30);
/// Names that were not looked up for this long are forgotten.
const MAX_IDLE: Duration = Duration::from_secs(3600);

type LookupResult = Result<Vec<IpAddr>, ResolveError>;

struct CachedLookup {
    /// The last answer, and the time of its arrival.
    answer: Option<(Answer, Instant)>,
    in_flight: Option<watch::Receiver<Option<LookupResult>>>,
    queried_at: Instant,
}

/// The name servers of one resolv.conf and their recent answers.
pub(super) struct DnsCache {
    pub(super) servers: NameServers,
    /// One map for both families, one for IPv4 and one for IPv6.
    entries: [Mutex<HashMap<String, CachedLookup>>; 3],
}

impl DnsCache {
    pub(super) fn new(servers: NameServers) -> Self {
        Self { servers, entries: Default::default() }
    }

    fn entries(&self, family: Option<IpFamily>) -> &Mutex<HashMap<String, CachedLookup>> {
        match family {
            None => &self.entries[0],
            Some(IpFamily::Ipv4) => &self.entries[1],
            Some(IpFamily::Ipv6) => &self.entries[2],
        }
    }

    /// Returns the last answer, if it expired less than `stale` ago.
    fn cached(&self, host: &str, family: Option<IpFamily>, stale: Duration) -> Option<Vec<IpAddr>> {
        let entries = lock(self.entries(family));
        let (answer, received_at) = entries.get(host)?.answer.as_ref()?;
        (received_at.elapsed() < answer.ttl.min(MAX_TTL) + stale && !answer.addresses.is_empty())
            .then(|| answer.addresses.clone())
    }

    /// Returns the cached answer, or else a new one.
    pub(super) async fn lookup_cached(self: &Arc<Self>, host: &str, family: Option<IpFamily>) -> LookupResult {
        if let Some(addresses) = self.cached(host, family, Duration::ZERO) {
            return Ok(addresses);
        }
        let mut lookup = Box::pin(self.lookup(host, family));
        match tokio::time::timeout(STALE_AFTER, &mut lookup).await {
            Ok(result) => result,
            Err(_) => match self.cached(host, family, MAX_STALE) {
                Some(addresses) => Ok(addresses),
                None => lookup.await,
            },
        }
    }

    /// Starts a lookup, or joins the one in flight.
    pub(super) async fn lookup(self: &Arc<Self>, host: &str, family: Option<IpFamily>) -> LookupResult {
        // A lookup is lost if the runtime of the caller that started it shuts down.
        for _ in 0..2 {
            let mut in_flight = self.join(host, family);
            if let Some(result) = in_flight.wait_for(Option::is_some).await.ok().and_then(|result| result.clone()) {
                return result;
            }
        }
        Err(ResolveError::TimedOut(host.to_owned()))
    }

    fn join(self: &Arc<Self>, host: &str, family: Option<IpFamily>) -> watch::Receiver<Option<LookupResult>> {
        let mut entries = lock(self.entries(family));
        if entries.len() == entries.capacity() && !entries.contains_key(host) {
            entries.retain(|_, entry| entry.queried_at.elapsed() < MAX_IDLE);
        }
        let queried_at = Instant::now();
        let entry =
            entries.entry(host.to_owned()).or_insert(CachedLookup { answer: None, in_flight: None, queried_at });
        if let Some(in_flight) = entry.in_flight.as_ref().filter(|in_flight| in_flight.has_changed().is_ok()) {
            return in_flight.clone();
        }
        let (sender, receiver) = watch::channel(None);
        (entry.in_flight, entry.queried_at) = (Some(receiver.clone()), queried_at);
        let answered_by = entry.answer.as_ref().map(|(answer, _)| answer.server);
        let (cache, host) = (Arc::clone(self), host.to_owned());
        tokio::spawn(async move {
            let result = tokio::time::timeout(SEARCH_TIMEOUT, search(&cache.servers, &host, family, answered_by)).await;
            let result = result.unwrap_or_else(|_| Err(ResolveError::TimedOut(host.clone())));
            cache.store(&host, family, &result);
            sender.send_replace(Some(result.map(|answer| answer.addresses)));
        });
        receiver
    }

    fn store(&self, host: &str, family: Option<IpFamily>, result: &Result<Answer, ResolveError>) {
        let mut entries = lock(self.entries(family));
        let Some(entry) = entries.get_mut(host) else { return };
        entry.in_flight = None;
        match (result, &mut entry.answer) {
            (Ok(answer), last) => *last = Some((answer.clone(), Instant::now())),
            // The server is kept: it remains the one that knew the name.
            (Err(ResolveError::NotFound(_)), Some((last, _))) => last.addresses.clear(),
            (Err(_), _) => {}
        }
    }
}
