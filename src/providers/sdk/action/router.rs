//! What an action that moves traffic declares about itself. Predictions, pacing and the `route` probe all read it here.

use std::time::Duration;

use crate::sdk::clients::limited_api::LimitedApi;
use crate::sdk::prober::ProbeContext;
use crate::sdk::traits::{AnyProbe, ParameterError};
use kernel::model::HumanDuration;

/// The TTL that is assumed if a step names none. New records get it by default.
pub(crate) const ASSUMED_TTL: Duration = Duration::from_secs(60);

/// The parameters of an action that moves traffic. No method has a default, so that a provider cannot forget one.
#[doc(hidden)]
pub trait Router {
    /// Returns the time for which resolvers keep sending clients to the old address; `None` if no record changes.
    fn record_ttl(&self) -> Option<Duration>;

    /// Returns the API with a rate limit that the probe calls, and the most calls of one attempt.
    fn calls_per_read(&self) -> Option<(LimitedApi, u64)>;

    /// True if the daemon itself holds the answer, so that it can be probed at any rate.
    fn is_local(&self) -> bool;

    /// Builds the probe that reports whether traffic goes where the step would send it.
    ///
    /// # Errors
    /// Fails if the parameters contradict each other, or if this build lacks the provider.
    fn build_probe(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ParameterError>;
}

/// Returns the TTL that a step names, or else the assumed one.
pub(crate) fn ttl_or_assumed(ttl: Option<HumanDuration>) -> Duration {
    ttl.map_or(ASSUMED_TTL, HumanDuration::get)
}

/// Declares within `impl Parameters` that the action moves traffic. The parameters must then implement [`Router`].
macro_rules! moves_traffic {
    () => {
        fn effect(&self) -> kernel::model::EffectKind {
            kernel::model::EffectKind::Route
        }

        fn router(&self) -> Option<&dyn $crate::sdk::action::router::Router> {
            Some(self)
        }
    };
}
pub(crate) use moves_traffic;
