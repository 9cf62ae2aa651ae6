//! A rate limiter with a priority queue. A regional outage causes more calls than an API allows at once, so the most
//! urgent go first.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use governor::clock::{Clock, DefaultClock};
use governor::middleware::NoOpMiddleware;
use governor::state::{InMemoryState, NotKeyed};
use governor::{Quota, RateLimiter};
use tokio::sync::Notify;

use super::demand::Priority;

/// The priority rate limiter of one API.
pub(crate) struct PriorityLimiter<C: Clock = DefaultClock> {
    limiter: RateLimiter<NotKeyed, InMemoryState, C, NoOpMiddleware<C::Instant>>,
    queue: Mutex<WaitQueue>,
}

/// The waiting callers, ordered by priority and then by arrival.
#[derive(Default)]
struct WaitQueue {
    /// Each is notified when it becomes the first.
    entries: BTreeMap<(Priority, u64), Arc<Notify>>,
    last_seq: u64,
}

/// A caller's entry in the queue. It is removed on drop, including on cancellation.
struct Ticket<'t, C: Clock> {
    owner: &'t PriorityLimiter<C>,
    key: (Priority, u64),
}

impl<C: Clock> Drop for Ticket<'_, C> {
    fn drop(&mut self) {
        let mut queue = self.owner.lock();
        queue.entries.remove(&self.key);
        if let Some((_, next)) = queue.entries.first_key_value() {
            next.notify_one();
        }
    }
}

impl<C: Clock> PriorityLimiter<C> {
    pub(crate) fn new(quota: Quota) -> Self
    where
        C: Default,
    {
        let limiter = RateLimiter::direct_with_clock(quota, C::default());
        Self { limiter, queue: Mutex::default() }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, WaitQueue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the number of callers that wait.
    pub(super) fn waiting(&self) -> usize {
        self.lock().entries.len()
    }

    /// Waits until this caller is first in the queue and the rate limit allows a call.
    pub(super) async fn acquire(&self, priority: Priority) {
        let turn = Arc::new(Notify::new());
        let ticket = {
            let mut queue = self.lock();
            queue.last_seq += 1;
            let key = (priority, queue.last_seq);
            queue.entries.insert(key, Arc::clone(&turn));
            Ticket { owner: self, key }
        };
        loop {
            let is_first = self.lock().entries.keys().next() == Some(&ticket.key);
            if !is_first {
                turn.notified().await;
                continue;
            }
            match self.limiter.check() {
                Ok(()) => return,
                // Check the queue again after sleeping: a more urgent caller may have arrived.
                Err(not_until) => {
                    let wait = not_until.wait_time_from(self.limiter.clock().now());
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
    use model::{Urgency, WallTime};

    /// The limiter uses a fake clock, so a stalled machine grants no extra slot.
    #[tokio::test]
    async fn grants_by_urgency_and_skips_cancelled_callers() {
        let period = Duration::from_millis(20);
        let quota = Quota::with_period(period).expect("a period").allow_burst(NonZeroU32::MIN);
        let limiter = &PriorityLimiter::<FakeRelativeClock>::new(quota);
        limiter.acquire(Priority::Probe).await;
        let urgency =
            |is_waited_for, due, severity| Priority::Run(Urgency { is_waited_for, due: WallTime(due), severity });
        let mut cancelled = Box::pin(limiter.acquire(urgency(false, 0, 0)));
        assert_eq!((&mut cancelled).now_or_never(), None, "the only turn is taken");

        let in_order = [
            Priority::Reserved,
            urgency(false, 5, 0),
            urgency(false, 5, 1),
            urgency(false, 9, 0),
            urgency(true, 1, 0),
            Priority::Probe,
            Priority::Background,
        ];
        let mut waiting: FuturesUnordered<_> =
            in_order.iter().rev().map(|&urgency| limiter.acquire(urgency).map(move |()| urgency)).collect();
        assert_eq!(waiting.next().now_or_never(), None, "the only turn is taken");
        drop(cancelled);
        for expected in in_order {
            limiter.limiter.clock().advance(period);
            let granted = tokio::time::timeout(Duration::from_secs(30), waiting.next()).await.expect("somebody goes");
            assert_eq!(granted, Some(expected));
            assert_eq!(waiting.next().now_or_never().flatten(), None, "one turn in a period");
        }
    }
}
