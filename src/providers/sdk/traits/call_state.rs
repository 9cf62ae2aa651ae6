//! What the executor and an action share during one call.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::kept::Kept;
use crate::sdk::sync::lock;
use model::Blocker;

/// The part of an action's context that can grow. The results of an action hold only text, and the engine must not
/// decide from a text that may quote a server.
#[derive(Debug)]
#[doc(hidden)]
pub struct CallState {
    pub(super) started: Instant,
    pub(super) kept: Arc<Kept>,
    blocker: Mutex<Option<Blocker>>,
    pub(super) stale_for: Mutex<Option<Duration>>,
}

#[doc(hidden)]
impl CallState {
    pub fn start(kept: Arc<Kept>) -> Self {
        Self { started: Instant::now(), kept, blocker: Mutex::default(), stale_for: Mutex::default() }
    }

    pub(super) fn set_blocker(&self, blocker: Blocker) {
        *lock(&self.blocker) = Some(blocker);
    }

    /// If the last `verify` has found its change neither done nor under way, returns how long such a read may be stale.
    pub fn take_not_under_way(&self) -> Option<Duration> {
        lock(&self.stale_for).take()
    }

    /// Returns what the action has reported since the last time that this was called.
    pub fn take_blocker(&self) -> Option<Blocker> {
        lock(&self.blocker).take()
    }
}
