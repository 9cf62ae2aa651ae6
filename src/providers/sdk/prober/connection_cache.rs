//! Caches one connection between the attempts of a probe.
//!
//! A fresh connection per attempt costs the target a handshake and, for PostgreSQL, a process. A cached one hides a
//! dead listener, a changed address or a changed password. A connection is therefore reused for a bounded number of
//! attempts. If it is closed between attempts, the runner probes immediately instead of at the next interval. For a web
//! server that closes idle connections this costs one extra attempt per interval, but a crash is detected as soon as
//! the connection drops.

use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use tokio_util::task::AbortOnDropHandle;

use super::runner::RecheckTrigger;

/// Maximum number of attempts that use one connection.
const ATTEMPTS_PER_CONNECTION: u32 = 5;

/// Holds a probe's idle connection. Overlapping attempts open their own.
pub struct ConnectionCache<C> {
    slot: Mutex<Option<CachedConnection<C>>>,
    recheck: Option<RecheckTrigger>,
}

/// A connection with its driver task and use count. Dropping it closes the connection and aborts the task.
pub struct CachedConnection<C> {
    /// The client handle.
    pub client: C,
    uses: u32,
    closed: Arc<AtomicBool>,
    idle: Arc<AtomicBool>,
    _driver: AbortOnDropHandle<()>,
}

impl<C> ConnectionCache<C> {
    /// Creates an empty cache.
    pub fn new(recheck: Option<RecheckTrigger>) -> Self {
        Self { slot: Mutex::new(None), recheck }
    }

    /// Takes the cached connection, if there is one and it is still open.
    pub fn take(&self) -> Option<CachedConnection<C>> {
        let connection = self.lock().take()?;
        connection.idle.store(false, Ordering::SeqCst);
        (!connection.closed.load(Ordering::SeqCst)).then_some(connection)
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
        CachedConnection { client, uses: 0, closed, idle, _driver: AbortOnDropHandle::new(driver) }
    }

    /// Caches a connection after a successful attempt, unless it has reached its use limit.
    pub fn put_back(&self, mut connection: CachedConnection<C>) {
        connection.uses += 1;
        if connection.uses < ATTEMPTS_PER_CONNECTION {
            connection.idle.store(true, Ordering::SeqCst);
            *self.lock() = Some(connection);
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Option<CachedConnection<C>>> {
        self.slot.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
