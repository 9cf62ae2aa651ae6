//! The trait that probes implement.

use model::ProbeObservation;

/// A repeated check of one endpoint.
#[doc(hidden)]
pub trait Prober: Send + Sync {
    /// Checks the endpoint once. The caller enforces the probe's timeout by dropping the future, so implementations
    /// must be cancel-safe.
    fn attempt(&self) -> impl Future<Output = ProbeObservation> + Send;

    /// Returns true if an attempt is cheap and self-contained: it handles a bounded number of bytes and needs no other
    /// task or thread. Such attempts run on the scheduler thread, which avoids a thread switch. All others run
    /// elsewhere so that they cannot delay other probes.
    fn is_light(&self) -> bool {
        false
    }

    /// Returns true if the probe shares its calls with others. Their attempts then start together.
    fn shares_reads(&self) -> bool {
        false
    }
}
