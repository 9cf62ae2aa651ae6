//! Time limits that leave out the distance to a server.
//!
//! A login with TLS takes six round trips, so a limit for their sum is either too short for a far server or too long
//! for a hung one. Here each answer gives back the time that it has taken, up to one long round trip. Silence gives
//! nothing back, and neither do the prompt answers of a server nearby.
//!
//! A cloud API that is overloaded answers correctly, and late. A read of it gets the time that its last answer took.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Wake, Waker};
use std::time::{Duration, Instant};

use tokio::time::error::Elapsed;

use crate::sdk::sync::lock;

/// The most that one answer gives back: 300 ms, and a margin.
const MAX_ROUND_TRIP: Duration = Duration::from_millis(400);
/// The most that all answers give back.
pub(crate) const MAX_ALLOWANCE: Duration = Duration::from_secs(5);

tokio::task_local! {
    static ALLOWANCE: Allowance;
}

/// The time that the answers to one task have given back.
#[derive(Clone)]
pub(crate) struct Allowance(Arc<Mutex<AllowanceState>>);

struct AllowanceState {
    last_answer: Instant,
    total: Duration,
    /// The time for the answers of a slow API, which are awaited side by side.
    for_slow_api: Duration,
    before_reading: Option<Duration>,
}

impl Allowance {
    pub(crate) fn start() -> Self {
        let state = AllowanceState {
            last_answer: Instant::now(),
            total: Duration::ZERO,
            for_slow_api: Duration::ZERO,
            before_reading: None,
        };
        Self(Arc::new(Mutex::new(state)))
    }

    /// Runs `work`, in which [`timeout_at`] leaves out the distance.
    pub(crate) fn scope<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        ALLOWANCE.scope(self.clone(), work)
    }

    pub(crate) fn total(&self) -> Duration {
        let state = lock(&self.0);
        state.total + state.for_slow_api
    }

    /// Returns the part that had passed before the first fact was read.
    pub(crate) fn before_reading(&self) -> Duration {
        lock(&self.0).before_reading.unwrap_or_default()
    }

    fn record_answer(&self, now: Instant) {
        let mut state = lock(&self.0);
        state.total = (state.total + (now - state.last_answer).min(MAX_ROUND_TRIP)).min(MAX_ALLOWANCE);
        state.last_answer = now;
    }
}

/// Records that the server has answered.
pub(crate) fn record_answer() {
    let _has_fixed_limit = ALLOWANCE.try_with(|allowance| allowance.record_answer(Instant::now()));
}

/// Puts the limit off for a call to an API whose last answer took `usual`.
pub(crate) fn expect_slow_answer(usual: Duration) {
    let _has_fixed_limit = ALLOWANCE.try_with(|allowance| {
        let mut state = lock(&allowance.0);
        state.for_slow_api = state.for_slow_api.max(usual + usual / 4);
    });
}

/// Records that the login is over, and that the facts of a database are read from now on.
pub(crate) fn begin_reading() {
    let _has_fixed_limit = ALLOWANCE.try_with(|allowance| {
        let mut state = lock(&allowance.0);
        state.before_reading = state.before_reading.or(Some(state.total));
    });
}

/// Awaits exchanges that a library makes, and takes each wake-up for an answer. So `work` must not wait for timers.
pub(crate) async fn exchanges<F: Future>(work: F) -> F::Output {
    let mut work = pin!(work);
    let Ok(allowance) = ALLOWANCE.try_with(Allowance::clone) else { return work.await };
    poll_fn(|cx| {
        let waker = Waker::from(Arc::new(AnswerWaker { allowance: allowance.clone(), task: cx.waker().clone() }));
        work.as_mut().poll(&mut Context::from_waker(&waker))
    })
    .await
}

struct AnswerWaker {
    allowance: Allowance,
    task: Waker,
}

impl Wake for AnswerWaker {
    fn wake(self: Arc<Self>) {
        self.allowance.record_answer(Instant::now());
        self.task.wake_by_ref();
    }
}

/// Returns `deadline`, put off by the time that answers have given back so far.
pub(crate) fn extended(deadline: Instant) -> Instant {
    deadline + ALLOWANCE.try_with(Allowance::total).unwrap_or_default()
}

/// Awaits `work` until the [`extended`] deadline.
pub(crate) async fn timeout_at<F: Future>(deadline: Instant, work: F) -> Result<F::Output, Elapsed> {
    let mut work = pin!(work);
    loop {
        let due = extended(deadline);
        let result = tokio::time::timeout_at(due.into(), work.as_mut()).await;
        if result.is_ok() || extended(deadline) == due {
            return result;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns what answers after these pauses give back, all in milliseconds.
    fn given_back(pauses: &[u64]) -> u128 {
        let allowance = Allowance::start();
        let mut now = lock(&allowance.0).last_answer;
        for pause in pauses {
            now += Duration::from_millis(*pause);
            allowance.record_answer(now);
        }
        allowance.total().as_millis()
    }

    #[test]
    fn answers_give_back_distance_and_not_slowness() {
        assert_eq!(given_back(&[300; 13]), 3900);
        assert_eq!(given_back(&[1, 1]), 2, "a server nearby");
        assert_eq!(given_back(&[900; 3]), 1200, "a slow server");
        assert_eq!(given_back(&[70; 1000]), 5000, "a server that never ends");
    }

    #[tokio::test]
    async fn only_silence_reaches_the_limit() {
        let mut answers = 0;
        let server = async {
            while answers < 30 {
                tokio::time::sleep(Duration::from_millis(50)).await;
                answers += 1;
            }
            std::future::pending::<()>().await;
        };
        let limited = timeout_at(Instant::now() + Duration::from_secs(1), exchanges(server));
        assert!(Allowance::start().scope(limited).await.is_err());
        assert_eq!(answers, 30);
    }
}
