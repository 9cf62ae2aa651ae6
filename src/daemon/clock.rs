//! The real clock for the engine.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use kernel::EngineEvent;
use kernel::model::{MonoTime, Now, WallTime};

/// Initial value of the engine's monotonic clock, so that it can represent times before startup, such as the start of
/// an outage that a crash interrupted.
const START_OFFSET: Duration = Duration::from_secs(30 * 24 * 3600);

/// A change of the wall clock against the monotonic clock by more than this counts as a jump.
const JUMP_THRESHOLD: Duration = Duration::from_secs(2);

/// Reads the monotonic and the wall clock.
#[derive(Debug)]
pub(crate) struct Clock {
    start: Instant,
    /// Offset of the wall clock from the monotonic clock at the last check, in milliseconds.
    wall_offset_ms: i128,
}

impl Clock {
    pub(crate) fn new() -> Self {
        let mut clock = Self { start: Instant::now(), wall_offset_ms: 0 };
        clock.wall_offset_ms = clock.wall_offset();
        clock
    }

    pub(crate) fn now(&self) -> Now {
        let now = Instant::now();
        Now { mono: self.mono(now), wall: wall_now() }
    }

    pub(crate) fn mono(&self, at: Instant) -> MonoTime {
        MonoTime::ZERO + START_OFFSET + at.saturating_duration_since(self.start)
    }

    /// Converts a time on the engine's clock to an `Instant`.
    pub(crate) fn instant(&self, at: MonoTime) -> Instant {
        self.start + at.since(MonoTime::ZERO + START_OFFSET)
    }

    /// Returns the event for the engine if the wall clock has jumped since the last call.
    pub(crate) fn detect_jump(&mut self) -> Option<EngineEvent> {
        let offset = self.wall_offset();
        let by =
            Duration::from_millis(u64::try_from((offset - self.wall_offset_ms).unsigned_abs()).unwrap_or(u64::MAX));
        self.wall_offset_ms = offset;
        (by > JUMP_THRESHOLD).then(|| {
            tracing::warn!(?by, "the wall clock jumped");
            EngineEvent::Stalled { by }
        })
    }

    fn wall_offset(&self) -> i128 {
        let mono = i128::try_from(self.start.elapsed().as_millis()).unwrap_or(i128::MAX);
        i128::from(wall_now().0) - mono
    }
}

/// Reads the wall clock at its full resolution.
pub(crate) fn since_epoch() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Reads the wall clock.
pub(crate) fn wall_now() -> WallTime {
    WallTime(i64::try_from(since_epoch().as_millis()).unwrap_or(i64::MAX))
}

/// Sleeps until `deadline`, or forever if there is none.
pub(crate) async fn sleep_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline.into()).await,
        None => std::future::pending().await,
    }
}
