//! The trait and the functions of probes, over the released view of an observation.

use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;

use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::{observation_of, observation_with_facts, run_attempt};
use crate::sdk::sanitize::secrets::Scrub;
use crate::sdk::traits::{AnyProbe, Prober, scrubbed};
use model::{Cause, Facts, Observation, ProbeObservation};

/// A repeated check of one endpoint.
#[cfg_attr(clippy, deprecated = "use `Prober`")]
pub trait Probe: Send + Sync {
    /// Checks the endpoint once. The caller enforces the probe's timeout by dropping the future, so implementations
    /// must be cancel-safe.
    fn attempt(&self) -> impl Future<Output = Observation> + Send;

    /// Lets the result of a `Prober` reach the engine without passing through the view.
    #[doc(hidden)]
    fn attempt_typed(&self) -> impl Future<Output = ProbeObservation> + Send {
        self.attempt().map(ProbeObservation::from)
    }

    /// Returns true if an attempt is cheap and self-contained: it handles a bounded number of bytes and needs no other
    /// task or thread. Such attempts run on the scheduler thread, which avoids a thread switch. All others run
    /// elsewhere so that they cannot delay other probes.
    fn is_light(&self) -> bool {
        false
    }

    /// See [`Prober::shares_reads`].
    #[doc(hidden)]
    fn shares_reads(&self) -> bool {
        false
    }
}

impl<P: Prober> Probe for P {
    fn attempt(&self) -> impl Future<Output = Observation> + Send {
        Prober::attempt(self).map(Observation::from)
    }

    fn attempt_typed(&self) -> impl Future<Output = ProbeObservation> + Send {
        Prober::attempt(self)
    }

    fn is_light(&self) -> bool {
        Prober::is_light(self)
    }

    fn shares_reads(&self) -> bool {
        Prober::shares_reads(self)
    }
}

impl<P: Probe> AnyProbe for P {
    fn attempt(&self) -> BoxFuture<'_, Observation> {
        Box::pin(AnyProbe::attempt_typed(self).map(Observation::from))
    }

    fn attempt_typed(&self) -> BoxFuture<'_, ProbeObservation> {
        Box::pin(scrubbed(Probe::attempt_typed(self)))
    }

    fn is_light(&self) -> bool {
        Probe::is_light(self)
    }

    fn shares_reads(&self) -> bool {
        Probe::shares_reads(self)
    }
}

impl From<ProbeError> for Observation {
    fn from(error: ProbeError) -> Self {
        ProbeObservation::from(error).into()
    }
}

impl Scrub for Observation {
    fn scrub(&mut self) {
        let mut observation = ProbeObservation::from(self.clone());
        observation.scrub();
        *self = observation.into();
    }
}

/// Runs one attempt with a timeout.
#[cfg_attr(clippy, deprecated = "use `run_attempt`")]
pub async fn attempt(probe: &dyn AnyProbe, timeout: Duration) -> Observation {
    run_attempt(probe, timeout).await.into()
}

/// Builds an Up or Down observation from `result`, attaching the target's facts in either case.
#[cfg_attr(clippy, deprecated = "use `observation_with_facts`")]
pub fn with_facts(result: Result<(), ProbeError>, facts: Facts, latency: Duration) -> Observation {
    observation_with_facts(result, facts.into(), latency).into()
}

/// Converts the result of a check to an observation: up, degraded, or the error.
#[cfg_attr(clippy, deprecated = "use `observation_of`")]
pub fn to_observation(result: Result<Option<Cause>, ProbeError>, latency: Duration) -> Observation {
    observation_of(result, latency).into()
}
