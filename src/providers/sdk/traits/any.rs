//! Object-safe versions of the probe, action and notifier traits (`Arc<dyn AnyAction>`), with blanket implementations.
//! Only those box their futures. A macro that boxes in each implementation adds a `where` clause to every
//! method, which makes the compiler prove again and again that each client type is thread-safe; that cost half of the
//! daemon's compile time.
//!
//! All results pass through here and have their secrets redacted ([`Scrub`]), so a new client cannot opt out.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use serde_json::Value;

use super::action::{Action, ActionContext, ReadyContext};
use super::authority::Denied;
use super::notifier::{DEFAULT_DELIVERY_TIMEOUT, Notifier, SendError, Threads};
use crate::sdk::net::resolver::with_last_good;
use crate::sdk::sanitize::secrets::Scrub;
use model::{Applied, Finding, Notice, Observed, ProbeObservation, Verified};

impl Scrub for SendError {
    fn scrub(&mut self) {
        self.reason.scrub();
    }
}

impl Scrub for Denied {
    fn scrub(&mut self) {
        if let Self::StoreInDoubt(reason) = self {
            reason.scrub();
        }
    }
}

/// Awaits `future` and redacts secrets from its output.
pub(crate) async fn scrubbed<T: Scrub>(future: impl Future<Output = T>) -> T {
    let mut output = future.await;
    output.scrub();
    output
}

/// Like [`scrubbed`]. For one more allocation, it is compiled once for each output, and not for each action.
fn scrub_boxed<'a, T: Scrub + Send + 'a>(future: BoxFuture<'a, T>) -> BoxFuture<'a, T> {
    Box::pin(scrubbed(future))
}

/// Object-safe version of [`Probe`](super::Probe).
#[allow(deprecated, reason = "a program may implement only the released method")]
pub trait AnyProbe: Send + Sync {
    /// Checks the endpoint once.
    #[cfg_attr(clippy, deprecated = "use `attempt_typed`")]
    fn attempt(&self) -> BoxFuture<'_, model::Observation>;

    /// See [`Prober::attempt`](super::Prober::attempt).
    #[doc(hidden)]
    fn attempt_typed(&self) -> BoxFuture<'_, ProbeObservation> {
        Box::pin(async { self.attempt().await.into() })
    }

    /// See [`Probe::is_light`](super::Probe::is_light).
    fn is_light(&self) -> bool;

    /// See [`Prober::shares_reads`](super::Prober::shares_reads).
    #[doc(hidden)]
    fn shares_reads(&self) -> bool {
        false
    }
}

/// Object-safe version of [`Action`].
pub trait AnyAction: Send + Sync {
    /// See [`Action::observe`].
    fn observe<'a>(&'a self, context: &'a ActionContext) -> BoxFuture<'a, Observed>;

    /// See [`Action::apply`].
    ///
    /// # Errors
    /// Returns [`Denied`] if the permit was refused. Nothing was changed.
    fn apply<'a>(&'a self, context: &'a ActionContext, before: &'a Value) -> BoxFuture<'a, Result<Applied, Denied>>;

    /// See [`Action::verify`].
    fn verify<'a>(&'a self, context: &'a ActionContext) -> BoxFuture<'a, Verified>;

    /// See [`Action::compensate`].
    ///
    /// # Errors
    /// Returns [`Denied`] if the permit was refused. Nothing was changed.
    fn compensate<'a>(
        &'a self,
        context: &'a ActionContext,
        before: &'a Value,
    ) -> BoxFuture<'a, Result<Applied, Denied>>;

    /// See [`Action::ready`].
    fn ready<'a>(&'a self, ready_context: &'a ReadyContext) -> BoxFuture<'a, Vec<Finding>>;

    /// See [`Action::warm`].
    fn warm(&self) -> BoxFuture<'_, ()>;

    /// See [`Action::measure`].
    fn measure(&self) -> BoxFuture<'_, Result<(), String>>;

    /// See [`Action::verify_interval`].
    fn verify_interval(&self) -> Duration;

    /// See [`Action::is_paced`].
    fn is_paced(&self) -> bool;
}

impl<A: Action> AnyAction for A {
    fn observe<'a>(&'a self, context: &'a ActionContext) -> BoxFuture<'a, Observed> {
        scrub_boxed(Box::pin(Action::observe(self, context)))
    }

    fn apply<'a>(&'a self, context: &'a ActionContext, before: &'a Value) -> BoxFuture<'a, Result<Applied, Denied>> {
        scrub_boxed(Box::pin(Action::apply(self, context, before)))
    }

    fn verify<'a>(&'a self, context: &'a ActionContext) -> BoxFuture<'a, Verified> {
        scrub_boxed(Box::pin(Action::verify(self, context)))
    }

    fn compensate<'a>(
        &'a self,
        context: &'a ActionContext,
        before: &'a Value,
    ) -> BoxFuture<'a, Result<Applied, Denied>> {
        scrub_boxed(Box::pin(Action::compensate(self, context, before)))
    }

    fn ready<'a>(&'a self, ready_context: &'a ReadyContext) -> BoxFuture<'a, Vec<Finding>> {
        scrub_boxed(Box::pin(Action::ready(self, ready_context)))
    }

    fn warm(&self) -> BoxFuture<'_, ()> {
        Box::pin(Action::warm(self))
    }

    fn measure(&self) -> BoxFuture<'_, Result<(), String>> {
        scrub_boxed(Box::pin(Action::measure(self)))
    }

    fn verify_interval(&self) -> Duration {
        Action::verify_interval(self)
    }

    fn is_paced(&self) -> bool {
        Action::is_paced(self)
    }
}

/// Object-safe version of [`Notifier`].
pub trait AnyNotifier: Send + Sync {
    /// See [`Notifier::deliver`].
    ///
    /// # Errors
    /// Returns a one-line reason that contains no secret.
    fn deliver<'a>(&'a self, notice: &'a Notice) -> BoxFuture<'a, Result<(), String>>;

    /// See [`Notifier::send`].
    fn send<'a>(&'a self, notices: &'a [Notice]) -> BoxFuture<'a, Result<(), SendError>> {
        Box::pin(async move {
            for notice in notices {
                self.deliver(notice).await?;
            }
            Ok(())
        })
    }

    /// See [`Notifier::delivery_timeout`].
    fn delivery_timeout(&self) -> Duration {
        DEFAULT_DELIVERY_TIMEOUT
    }

    /// See [`Notifier::follows_incidents`].
    fn follows_incidents(&self) -> bool;

    /// See [`Notifier::keep_threads`].
    fn keep_threads(&self, threads: Arc<dyn Threads>);

    /// See [`Notifier::warm`].
    fn warm(&self) -> BoxFuture<'_, ()>;
}

impl<N: Notifier> AnyNotifier for N {
    fn deliver<'a>(&'a self, notice: &'a Notice) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(with_last_good(scrubbed(Notifier::deliver(self, notice))))
    }

    fn delivery_timeout(&self) -> Duration {
        Notifier::delivery_timeout(self)
    }

    fn send<'a>(&'a self, notices: &'a [Notice]) -> BoxFuture<'a, Result<(), SendError>> {
        Box::pin(with_last_good(scrubbed(Notifier::send(self, notices))))
    }

    fn follows_incidents(&self) -> bool {
        Notifier::follows_incidents(self)
    }

    fn keep_threads(&self, threads: Arc<dyn Threads>) {
        Notifier::keep_threads(self, threads);
    }

    fn warm(&self) -> BoxFuture<'_, ()> {
        Box::pin(Notifier::warm(self))
    }
}
