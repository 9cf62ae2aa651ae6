//! Holds one idle stream between the attempts of a probe, without a task or buffer.
//!
//! A reused connection hides a dead listener, so it serves a bounded number of attempts. The idle socket is watched: if
//! the server closes it, the runner probes immediately instead of at the next interval. A close is not a failure by
//! itself, since reloads close connections too; it only brings the next attempt forward, on a fresh connection.
//! Connections that need a driver task use [`crate::sdk::prober::connection_cache`].

use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::task::{Context, Poll, Wake, Waker};

use rustix::process::{Resource, getrlimit};
use tokio::io::ReadBuf;
use tokio::net::TcpStream;

use crate::sdk::prober::recheck::RecheckTrigger;

/// Idle streams get only the lower half of the file descriptors, which Linux hands out from the lowest. Attempts, runs
/// and the journal need the others. The daemon raises its limit before the first attempt.
static DESCRIPTOR_LIMIT: LazyLock<u64> = LazyLock::new(|| getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX) / 2);

/// A stream that is backed by a TCP socket.
pub(crate) trait SocketBacked {
    fn socket(&self) -> &TcpStream;
    /// Returns true if the server may send unsolicited data that is not a response, such as a TLS session ticket.
    fn allows_unsolicited_data(&self) -> bool;
}

/// Holds a probe's idle stream. Overlapping attempts open their own.
pub(crate) struct IdleSlot<S> {
    stream: Mutex<Option<S>>,
    watcher: Arc<CloseWatcher>,
}

struct CloseWatcher {
    recheck: Option<RecheckTrigger>,
    /// True while a stream is idle here.
    armed: AtomicBool,
}

impl Wake for CloseWatcher {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.armed.swap(false, Ordering::SeqCst)
            && let Some(recheck) = &self.recheck
        {
            recheck.fire();
        }
    }
}

impl<S: SocketBacked> IdleSlot<S> {
    pub(crate) fn new(recheck: Option<RecheckTrigger>) -> Self {
        Self { stream: Mutex::new(None), watcher: Arc::new(CloseWatcher { recheck, armed: AtomicBool::new(false) }) }
    }

    /// Takes the idle stream, if there is one and it is still usable.
    pub(crate) fn take(&self) -> Option<S> {
        self.watcher.armed.store(false, Ordering::SeqCst);
        let stream = self.lock().take()?;
        is_reusable(&stream, Waker::noop()).then_some(stream)
    }

    /// Stores a stream after a successful attempt.
    pub(crate) fn put(&self, stream: S) {
        if u64::from(stream.socket().as_raw_fd().unsigned_abs()) >= *DESCRIPTOR_LIMIT {
            // A reset leaves no port in TIME_WAIT.
            let _best_effort = stream.socket().set_zero_linger();
            return;
        }
        // Arm first, since the connection may close during the check.
        self.watcher.armed.store(true, Ordering::SeqCst);
        let waker = Waker::from(Arc::clone(&self.watcher));
        if is_reusable(&stream, &waker) {
            *self.lock() = Some(stream);
        } else {
            waker.wake_by_ref();
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Option<S>> {
        self.stream.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns true if the stream is neither closed nor has unexpected data. `waker` is woken when that changes.
fn is_reusable<S: SocketBacked>(stream: &S, waker: &Waker) -> bool {
    let mut byte = [0];
    let mut byte = ReadBuf::new(&mut byte);
    match stream.socket().poll_peek(&mut Context::from_waker(waker), &mut byte) {
        Poll::Pending => true,
        Poll::Ready(Ok(length)) => length > 0 && stream.allows_unsolicited_data(),
        Poll::Ready(Err(_)) => false,
    }
}
