//! Probes, actions and routes as values of one type (`Arc<dyn AnyAction>`): whatever implements the plain trait has
//! these. Its futures are put in a box here and nowhere else. A macro that boxes in each implementation gives every
//! method a clause of its own, under which the compiler proves for all that a client consists of that threads may
//! share it, again and again: that was half of the time to compile the daemon.
//!
//! It is also the one way by which their texts come in, and here they lose the secrets that somebody may have
//! repeated ([`FromOutside`]): a new client has no say in that.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use serde_json::Value;

use super::{Action, ActionContext, Denied, Notifier, Probe, ReadyContext, Threads};
use crate::outside::secrets::FromOutside;
use kernel::model::{Applied, Finding, Notice, Observation, Observed, Verified};

impl FromOutside for Denied {
    fn scrub(&mut self) {
        if let Self::StoreInDoubt(why) = self {
            why.scrub();
        }
    }
}

/// What came from outside, without secrets.
async fn clean<T: FromOutside>(outside: impl Future<Output = T>) -> T {
    let mut told = outside.await;
    told.scrub();
    told
}

/// Any [`Probe`].
pub trait AnyProbe: Send + Sync {
    /// See [`Probe::attempt`].
    fn attempt(&self) -> BoxFuture<'_, Observation>;
    /// See [`Probe::is_light`].
    fn is_light(&self) -> bool;
}

impl<P: Probe> AnyProbe for P {
    fn attempt(&self) -> BoxFuture<'_, Observation> {
        Box::pin(clean(Probe::attempt(self)))
    }

    fn is_light(&self) -> bool {
        Probe::is_light(self)
    }
}

/// Any [`Action`].
pub trait AnyAction: Send + Sync {
    /// See [`Action::observe`].
    fn observe<'a>(&'a self, context: &'a ActionContext) -> BoxFuture<'a, Observed>;

    /// See [`Action::apply`].
    ///
    /// # Errors
    /// [`Denied`] where the permit was refused: nothing was changed.
    fn apply<'a>(&'a self, context: &'a ActionContext, before: &'a Value) -> BoxFuture<'a, Result<Applied, Denied>>;

    /// See [`Action::verify`].
    fn verify<'a>(&'a self, context: &'a ActionContext) -> BoxFuture<'a, Verified>;

    /// See [`Action::compensate`].
    ///
    /// # Errors
    /// [`Denied`] where the permit was refused: nothing was changed.
    fn compensate<'a>(
        &'a self,
        context: &'a ActionContext,
        before: &'a Value,
    ) -> BoxFuture<'a, Result<Applied, Denied>>;

    /// See [`Action::ready`].
    fn ready<'a>(&'a self, look: &'a ReadyContext) -> BoxFuture<'a, Vec<Finding>>;

    /// See [`Action::warm`].
    fn warm(&self) -> BoxFuture<'_, ()>;

    /// See [`Action::measure`].
    ///
    /// # Errors
    /// One line that says why not.
    fn measure(&self) -> BoxFuture<'_, Result<(), String>>;

    /// See [`Action::verify_interval`].
    fn verify_interval(&self) -> Duration;

    /// See [`Action::is_paced`].
    fn is_paced(&self) -> bool;
}

impl<A: Action> AnyAction for A {
    fn observe<'a>(&'a self, context: &'a ActionContext) -> BoxFuture<'a, Observed> {
        Box::pin(clean(Action::observe(self, context)))
    }

    fn apply<'a>(&'a self, context: &'a ActionContext, before: &'a Value) -> BoxFuture<'a, Result<Applied, Denied>> {
        Box::pin(clean(Action::apply(self, context, before)))
    }

    fn verify<'a>(&'a self, context: &'a ActionContext) -> BoxFuture<'a, Verified> {
        Box::pin(clean(Action::verify(self, context)))
    }

    fn compensate<'a>(
        &'a self,
        context: &'a ActionContext,
        before: &'a Value,
    ) -> BoxFuture<'a, Result<Applied, Denied>> {
        Box::pin(clean(Action::compensate(self, context, before)))
    }

    fn ready<'a>(&'a self, look: &'a ReadyContext) -> BoxFuture<'a, Vec<Finding>> {
        Box::pin(clean(Action::ready(self, look)))
    }

    fn warm(&self) -> BoxFuture<'_, ()> {
        Box::pin(Action::warm(self))
    }

    fn measure(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(clean(Action::measure(self)))
    }

    fn verify_interval(&self) -> Duration {
        Action::verify_interval(self)
    }

    fn is_paced(&self) -> bool {
        Action::is_paced(self)
    }
}

/// Any [`Notifier`].
pub trait AnyNotifier: Send + Sync {
    /// See [`Notifier::deliver`].
    ///
    /// # Errors
    /// One line that says why not, without a secret.
    fn deliver<'a>(&'a self, notice: &'a Notice) -> BoxFuture<'a, Result<(), String>>;

    /// See [`Notifier::follows_incidents`].
    fn follows_incidents(&self) -> bool;

    /// See [`Notifier::keep_threads`].
    fn keep_threads(&self, threads: Arc<dyn Threads>);

    /// See [`Notifier::warm`].
    fn warm(&self) -> BoxFuture<'_, ()>;
}

impl<N: Notifier> AnyNotifier for N {
    fn deliver<'a>(&'a self, notice: &'a Notice) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(clean(Notifier::deliver(self, notice)))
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
