//! What an action that moves traffic declares about itself. Predictions and the `route` probe all read it here.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use crate::sdk::clients::Clients;
use crate::sdk::clients::api_read::ApiRead;
use crate::sdk::prober::ProbeContext;
use crate::sdk::traits::{ActionContext, ActionResult, AnyProbe, ParameterError};
use model::{Applied, HumanDuration};

/// The TTL that is assumed if a step names none. New records get it by default.
pub(crate) const ASSUMED_TTL: Duration = Duration::from_secs(60);

/// The parameters of an action that moves traffic. No method has a default, so that a provider cannot forget one.
#[doc(hidden)]
pub trait Router {
    /// Returns the time for which resolvers keep sending clients to the old address; `None` if no record changes.
    fn record_ttl(&self) -> Option<Duration>;

    /// Returns what the probe reads from an API with a rate limit.
    fn reads(&self) -> Vec<ApiRead>;

    /// True if the daemon itself holds the answer, so that it can be probed at any rate.
    fn is_local(&self) -> bool;

    /// Builds the probe that reports whether traffic goes where the step would send it.
    ///
    /// # Errors
    /// Fails if the parameters contradict each other, or if this build lacks the provider.
    fn build_probe(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ParameterError>;

    /// Builds the write that proves the router; `None` if each of its writes could undo a move by coming late.
    fn build_rewrite(&self, clients: &Arc<Clients>) -> Result<Option<Box<dyn Rewrite>>, ParameterError>;
}

/// A write that changes no routing, and needs no permission but that of the step.
#[doc(hidden)]
pub trait Rewrite: Send + Sync {
    /// Writes back what it has just read, on the condition that nobody has changed it in between. Where the API
    /// has no such condition, the write carries no value that routes.
    fn rewrite<'a>(&'a self, context: &'a ActionContext) -> BoxFuture<'a, ActionResult<Applied>>;
}

/// Returns the TTL that a step names, or else the assumed one.
pub(crate) fn ttl_or_assumed(ttl: Option<HumanDuration>) -> Duration {
    ttl.map_or(ASSUMED_TTL, HumanDuration::get)
}

/// Declares within `impl Parameters` that the action moves traffic. The parameters must then implement [`Router`].
macro_rules! moves_traffic {
    () => {
        fn effect(&self) -> model::EffectKind {
            model::EffectKind::Route
        }

        fn router(&self) -> Option<&dyn $crate::sdk::action::router::Router> {
            Some(self)
        }
    };
}
pub(crate) use moves_traffic;
