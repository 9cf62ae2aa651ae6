//! How the probe of a managed database reports AWS's own failover within the region, which goes before ours.

use std::time::Duration;

use model::{Cause, ProbeFacts, ProbeObservation, Symptom};

/// The time that a database with a standby in its region gets from the first failure. A Multi-AZ instance takes
/// longest, typically 60 to 120 s, and its clients must then reconnect.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/Concepts.MultiAZ.Failover.html>
#[doc(hidden)]
pub const GRACE: Duration = Duration::from_secs(180);

/// What AWS reports about a primary.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalFailover {
    /// True if AWS replaces a failed primary within the region by itself.
    pub(crate) is_automatic: bool,
    /// True during a reboot, a patch, a failover or a recovery.
    pub(crate) is_repairing: bool,
}

impl LocalFailover {
    /// Adds this report to the facts of a primary.
    pub(crate) fn add_to(self, mut facts: ProbeFacts) -> ProbeFacts {
        facts.local_failover = Some(if self.is_automatic { GRACE } else { Duration::ZERO });
        if self.is_repairing {
            facts.set(Symptom::Repairing);
        }
        facts
    }

    /// Returns the observation of a primary that does not serve. It has a report only if AWS is bringing it back.
    pub(crate) fn down(self, cause: Cause) -> ProbeObservation {
        let facts = self.is_repairing.then(|| Box::new(self.add_to(ProbeFacts::default())));
        ProbeObservation::Down { cause, facts }
    }
}
