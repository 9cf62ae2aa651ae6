//! Caches one connection between the attempts of a probe.
//!
//! A fresh connection per attempt costs the target a handshake and, for PostgreSQL, a process. A cached one hides a
//! dead listener, a changed address or a changed password. A connection is therefore reused for a bounded
//! time. If it is closed between attempts, the runner probes immediately instead of at the next interval. For a web
//! server that closes idle connections this costs one extra attempt per interval, but a crash is detected as soon as
//! the connection drops.
//!
//! A firewall may forget an idle connection and drop its packets. Every other attempt would then time out, and a probe
//! that is down would never reach `rise`. So reuse is suspended when a cached connection fails and the next fresh one
//! works. Requests that are cheap to repeat use `reuse_or_connect` instead, which loses no attempt.

use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::classify::ProbeError;
use super::recheck::RecheckTrigger;

/// The age at which a connection is replaced. With the default interval, that is every tenth attempt, as for HTTP.
const MAX_AGE: Duration = Duration::from_secs(20);

/// Number of attempts for which reuse is suspended after a cached connection has failed.
const SUSPENDED_ATTEMPTS: u16 = 300;

/// Holds a probe's idle connection. Overlapping attempts open their own.
pub struct ConnectionCache<C> {
    slot: Mutex<Slot<C>>,
    recheck: Option<RecheckTrigger>,
}

enum Slot<C> {
    Empty,
    Idle(CachedConnection<C>),
    /// The newest attempt took the connection and has not put one back. It may still be using it.
    Lent(Weak<()>),
    /// The attempt before the newest took the connection and did not put one back.
    Lost,
    /// No connection is cached for this many successful attempts.
    Suspended(u16),
}

/// A connection with its driver task and use count. Dropping it closes the connection and aborts the task.
pub struct CachedConnection<C> {
    /// The client handle.
    pub client: C,
    uses: u32,
    /// Exists as long as the connection does.
    token: Arc<()>,
    opened: Instant,
    closed: Arc<AtomicBool>,
    idle: Arc<AtomicBool>,
    _driver: AbortOnDropHandle<()>,
}

impl<C> CachedConnection<C> {
    fn is_usable(&self) -> bool {
        !self.closed.load(Ordering::SeqCst) && self.opened.elapsed() < MAX_AGE
    }
}

impl<C> ConnectionCache<C> {
    /// Creates an empty cache.
    pub fn new(recheck: Option<RecheckTrigger>) -> Self {
        Self { slot: Mutex::new(Slot::Empty), recheck }
    }

    /// Takes the cached connection, if there is one and it is neither closed nor too old.
    pub fn take(&self) -> Option<CachedConnection<C>> {
        let mut slot = self.lock();
        let (next, connection) = match std::mem::replace(&mut *slot, Slot::Empty) {
            Slot::Idle(connection) if connection.is_usable() => {
                (Slot::Lent(Arc::downgrade(&connection.token)), Some(connection))
            }
            // Attempts at a distance often overlap.
            Slot::Lent(token) if token.strong_count() > 0 => (Slot::Lent(token), None),
            Slot::Lent(_) => (Slot::Lost, None),
            Slot::Suspended(attempts) => (Slot::Suspended(attempts), None),
            Slot::Empty | Slot::Idle(_) | Slot::Lost => (Slot::Empty, None),
        };
        *slot = next;
        connection.inspect(|connection| connection.idle.store(false, Ordering::SeqCst))
    }

    /// Wraps a new connection and spawns `driver`, which performs its I/O until it closes.
    pub fn adopt(&self, client: C, driver: impl Future<Output = ()> + Send + 'static) -> CachedConnection<C> {
        let (closed, idle) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicBool::new(false)));
        let (task_closed, task_idle, recheck) = (Arc::clone(&closed), Arc::clone(&idle), self.recheck.clone());
        let driver = tokio::spawn(async move {
            driver.await;
            task_closed.store(true, Ordering::SeqCst);
            // During an attempt, the attempt itself notices the closed connection.
            if task_idle.load(Ordering::SeqCst)
                && let Some(recheck) = recheck
            {
                recheck.fire();
            }
        });
        CachedConnection {
            client,
            uses: 0,
            token: Arc::default(),
            opened: Instant::now(),
            closed,
            idle,
            _driver: AbortOnDropHandle::new(driver),
        }
    }

    /// Caches a connection after a successful attempt.
    pub fn put_back(&self, mut connection: CachedConnection<C>) {
        connection.uses += 1;
        let mut slot = self.lock();
        *slot = match *slot {
            Slot::Lost if connection.uses == 1 => Slot::Suspended(SUSPENDED_ATTEMPTS),
            Slot::Suspended(attempts @ 1..) => Slot::Suspended(attempts - 1),
            _ => {
                connection.idle.store(true, Ordering::SeqCst);
                Slot::Idle(connection)
            }
        };
    }

    /// Ends an attempt that got an answer. After an error the next one logs in afresh, because the session may be at fault.
    pub(crate) fn finish<T>(
        &self,
        connection: CachedConnection<C>,
        result: Result<T, ProbeError>,
    ) -> Result<T, ProbeError> {
        match result {
            Ok(_) => self.put_back(connection),
            Err(_) => *self.lock() = Slot::Empty,
        }
        result
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Slot<C>> {
        self.slot.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Awaits a request on a reused connection, and repeats it on a fresh one if the connection turns out to be closed. If
/// there is no result after `patience`, both run and the first result counts.
pub(crate) async fn reuse_or_connect<T, F>(
    patience: Duration,
    mut reused: std::pin::Pin<&mut impl Future<Output = Result<T, ProbeError>>>,
    fresh: impl FnOnce() -> F,
) -> Result<T, ProbeError>
where
    F: Future<Output = Result<T, ProbeError>>,
{
    let is_pending = match tokio::time::timeout(patience, reused.as_mut()).await {
        Ok(Err(error)) if error.is_connection_reset() => false,
        Ok(result) => return result,
        Err(_) => true,
    };
    // Boxed because it is large and rare, and would otherwise enlarge every attempt's future.
    let fresh = Box::pin(fresh());
    tokio::select! {
        Ok(value) = reused, if is_pending => Ok(value),
        result = fresh => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs one attempt that works on a fresh connection. Returns true if it succeeded.
    fn attempt(cache: &ConnectionCache<()>, is_cached_usable: bool) -> bool {
        match cache.take() {
            Some(_forgotten) if !is_cached_usable => return false,
            Some(connection) => cache.put_back(connection),
            None => cache.put_back(cache.adopt((), std::future::pending())),
        }
        true
    }

    #[tokio::test]
    async fn forgotten_connection_fails_one_attempt_and_not_every_other() {
        let cache = ConnectionCache::new(None);
        let failed = (0..SUSPENDED_ATTEMPTS).filter(|_| !attempt(&cache, false));
        assert_eq!(failed.collect::<Vec<_>>(), [1]);
        (0..4).for_each(|_| assert!(attempt(&cache, true)));
        assert!(cache.take().is_some(), "reuse resumes");
    }

    #[tokio::test]
    async fn connection_is_kept_until_it_is_old_or_has_had_an_error() {
        let cache = ConnectionCache::new(None);
        (0..100).for_each(|_| assert!(attempt(&cache, true)));
        let mut kept = cache.take().unwrap();
        assert_eq!(kept.uses, 100);
        kept.opened -= MAX_AGE;
        cache.put_back(kept);
        assert!(cache.take().is_none());

        assert!(attempt(&cache, true));
        let error = ProbeError::target(model::CauseKind::QueryFailed, "out of memory");
        assert!(cache.finish::<()>(cache.take().unwrap(), Err(error)).is_err());
        assert!(attempt(&cache, false), "it connects afresh");
        assert!(cache.take().is_some(), "an answer is no sign of a firewall");
    }

    #[tokio::test]
    async fn outage_does_not_suspend_reuse() {
        let cache = ConnectionCache::new(None);
        assert!(attempt(&cache, true));
        (0..3).for_each(|_| drop(cache.take()));
        assert!(attempt(&cache, true));
        assert!(cache.take().is_some());
    }
}
