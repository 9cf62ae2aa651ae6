//! Who may call next, where an API limits the rate for all: a region that is lost has more to call than may be called
//! at once, and what is most urgent goes first.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use governor::clock::{Clock, DefaultClock};
use governor::middleware::NoOpMiddleware;
use governor::state::{InMemoryState, NotKeyed};
use governor::{Quota, RateLimiter};
use tokio::sync::Notify;

use kernel::model::Urgency;

tokio::task_local! {
    /// That of the step that this task works for.
    static URGENCY: Urgency;
}

/// Does something for a step that is so urgent.
pub async fn urgently<T>(urgency: Urgency, work: impl Future<Output = T>) -> T {
    URGENCY.scope(urgency, work).await
}

/// The turns of one API.
pub(super) struct Turns<C: Clock = DefaultClock> {
    limiter: RateLimiter<NotKeyed, InMemoryState, C, NoOpMiddleware<C::Instant>>,
    waiting: Mutex<Waiting>,
    moved: Notify,
}

/// Those who wait, the most urgent first; of equal ones who came first.
#[derive(Default)]
struct Waiting {
    all: BTreeSet<(Urgency, u64)>,
    numbers: u64,
}

/// A place among those who wait; given back when it is dropped, also by one who gave up.
struct Place<'t, C: Clock> {
    turns: &'t Turns<C>,
    key: (Urgency, u64),
}

impl<C: Clock> Drop for Place<'_, C> {
    fn drop(&mut self) {
        self.turns.lock().all.remove(&self.key);
        self.turns.moved.notify_waiters();
    }
}

impl<C: Clock> Turns<C> {
    pub(super) fn new(quota: Quota) -> Self
    where
        C: Default,
    {
        let limiter = RateLimiter::direct_with_clock(quota, C::default());
        Self { limiter, waiting: Mutex::default(), moved: Notify::new() }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for a turn.
    pub(super) async fn next(&self) {
        // What works for no step (readiness, a dry run) comes last.
        let last = Urgency { is_waited_for: true, due: kernel::model::WallTime(i64::MAX), severity: usize::MAX };
        let urgency = URGENCY.try_with(|urgency| *urgency).unwrap_or(last);
        let place = {
            let mut waiting = self.lock();
            waiting.numbers += 1;
            let key = (urgency, waiting.numbers);
            waiting.all.insert(key);
            Place { turns: self, key }
        };
        loop {
            let moved = self.moved.notified();
            let is_first = self.lock().all.first() == Some(&place.key);
            if !is_first {
                moved.await;
                continue;
            }
            match self.limiter.check() {
                Ok(()) => return,
                // Somebody more urgent may come meanwhile.
                Err(later) => {
                    let wait = later.wait_time_from(self.limiter.clock().now());
                    tokio::time::sleep(wait.max(Duration::from_millis(1))).await;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU32;

    use futures::stream::FuturesUnordered;
    use futures::{FutureExt, StreamExt};
    use governor::clock::FakeRelativeClock;

    use super::*;
    use kernel::model::WallTime;

    /// The limiter's clock moves only when the test moves it, so a machine that stalls grants no turn.
    #[tokio::test]
    async fn the_most_urgent_goes_first_and_who_gives_up_is_in_nobody_s_way() {
        let period = Duration::from_millis(20);
        let quota = Quota::with_period(period).expect("a period").allow_burst(NonZeroU32::MIN);
        let turns = &Turns::<FakeRelativeClock>::new(quota);
        turns.next().await;
        let urgency = |is_waited_for, due, severity| Urgency { is_waited_for, due: WallTime(due), severity };
        let mut gives_up = Box::pin(urgently(urgency(false, 0, 0), turns.next()));
        assert_eq!((&mut gives_up).now_or_never(), None, "the only turn is taken");

        let in_order = [urgency(false, 5, 0), urgency(false, 5, 1), urgency(false, 9, 0), urgency(true, 1, 0)];
        let mut waiting: FuturesUnordered<_> =
            in_order.iter().rev().map(|&urgency| urgently(urgency, turns.next()).map(move |()| urgency)).collect();
        assert_eq!(waiting.next().now_or_never(), None, "the only turn is taken");
        drop(gives_up);
        for expected in in_order {
            turns.limiter.clock().advance(period);
            let went = tokio::time::timeout(Duration::from_secs(30), waiting.next()).await.expect("somebody goes");
            assert_eq!(went, Some(expected));
            assert_eq!(waiting.next().now_or_never().flatten(), None, "one turn in a period");
        }
    }
}
