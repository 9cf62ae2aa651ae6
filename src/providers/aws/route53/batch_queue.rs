//! Batches requests that wait for the same rate limit: the caller that gets the next slot makes one call for all of
//! them.
//!
//! No caller waits for a batch to fill, so only the limit delays a request. There is no background task.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use tokio::sync::oneshot;

use crate::sdk::clients::Failure;

/// A queue of requests of type `Q` that wait for a rate limit slot, each expecting a response of type `A`.
pub(super) struct BatchQueue<Q, A> {
    waiting: Mutex<Vec<Waiter<Q, A>>>,
    next_id: AtomicU64,
}

struct Waiter<Q, A> {
    id: u64,
    request: Q,
    /// Signals that the request has joined a group, and delivers the channel for its response.
    joined: oneshot::Sender<oneshot::Receiver<A>>,
}

/// The requests of one call, each with the channel for its response.
pub(super) type Group<Q, A> = Vec<(Q, oneshot::Sender<A>)>;

impl<Q, A> Default for BatchQueue<Q, A> {
    fn default() -> Self {
        Self { waiting: Mutex::default(), next_id: AtomicU64::new(0) }
    }
}

impl<Q, A> BatchQueue<Q, A> {
    fn lock(&self) -> MutexGuard<'_, Vec<Waiter<Q, A>>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for `slot`, or until another caller includes the request in its group. On getting the slot, passes its own
    /// request and then each other one to `admit`, and runs `call` for the admitted ones, its own first.
    ///
    /// # Errors
    /// Returns the error of `slot` if the request was not sent, or an unknown outcome if its group got no response by
    /// the deadline.
    pub(super) async fn submit<F: Future<Output = ()>>(
        &self,
        request: Q,
        slot: impl Future<Output = Result<(), Failure>>,
        mut admit: impl FnMut(&Q) -> bool,
        call: impl FnOnce(Group<Q, A>) -> F,
        deadline: Instant,
    ) -> Result<A, Failure> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (joined, mut joined_rx) = oneshot::channel();
        self.lock().push(Waiter { id, request, joined });
        let response = tokio::select! {
            biased;
            response = &mut joined_rx => response,
            slot = slot => {
                let group = self.form_group(id, slot, &mut admit)?;
                if !group.is_empty() {
                    call(group).await;
                }
                joined_rx.await
            }
        };
        let timed_out = || Failure::unknown("route53: no answer in time");
        let response = tokio::time::timeout_at(deadline.into(), response.map_err(|_| timed_out())?).await;
        response.ok().and_then(Result::ok).ok_or_else(timed_out)
    }

    /// Forms the group of the waiter `id`. It is empty if another caller has just taken that waiter.
    fn form_group(
        &self,
        id: u64,
        slot: Result<(), Failure>,
        admit: &mut impl FnMut(&Q) -> bool,
    ) -> Result<Group<Q, A>, Failure> {
        let mut waiting = self.lock();
        waiting.retain(|waiter| !waiter.joined.is_closed());
        let Some(position) = waiting.iter().position(|waiter| waiter.id == id) else { return Ok(Vec::new()) };
        let leader = waiting.remove(position);
        slot?;
        admit(&leader.request);
        let others = waiting.extract_if(.., |waiter| admit(&waiter.request));
        let notify = |waiter: Waiter<Q, A>| {
            let (response, receiver) = oneshot::channel();
            waiter.joined.send(receiver).ok().map(|()| (waiter.request, response))
        };
        Ok(std::iter::once(leader).chain(others).filter_map(notify).collect())
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::time::Duration;

    use futures::FutureExt;

    use super::*;
    use crate::sdk::clients::FailureKind;

    /// Responds to each request with the sum of its group.
    async fn sum(group: Group<u32, u32>) {
        let sum = group.iter().map(|(request, _)| request).sum();
        for (_, response) in group {
            response.send(sum).unwrap();
        }
    }

    #[tokio::test]
    async fn slot_serves_admitted_requests_still_waiting() {
        let (queue, deadline) = (BatchQueue::default(), Instant::now() + Duration::from_secs(60));
        let wait = |request| Box::pin(queue.submit(request, pending(), |_| true, sum, deadline));
        let (mut follower, mut cancelled, mut left_out) = (wait(1), wait(2), wait(4));
        for waiter in [&mut follower, &mut cancelled, &mut left_out] {
            assert!(waiter.now_or_never().is_none());
        }
        drop(cancelled);
        let no_slot = queue.submit(8, ready(Err(Failure::retryable("no turn"))), |_| true, sum, deadline).await;
        assert_eq!(no_slot.unwrap_err().kind, FailureKind::Again);
        assert_eq!(queue.submit(16, ready(Ok(())), |request| *request != 4, sum, deadline).await, Ok(17));
        assert_eq!(follower.await, Ok(17));

        // If a leader is dropped during its call, the outcome for its followers is unknown.
        let hang = |group| async move {
            pending::<()>().await;
            sum(group).await;
        };
        assert!(queue.submit(32, ready(Ok(())), |_| true, hang, deadline).now_or_never().is_none());
        assert_eq!(left_out.await.unwrap_err().kind, FailureKind::Unknown);
    }
}
