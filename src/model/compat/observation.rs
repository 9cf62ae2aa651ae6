//! The released view of [`ProbeObservation`].

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{Cause, CauseKind, Facts, Health, Meaning, ProbeObservation};

/// The result of one probe attempt.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(clippy, deprecated = "use `ProbeObservation`")]
pub enum Observation {
    /// The target responded as expected.
    Up {
        /// Time from the start of the attempt to the response.
        latency: Duration,
        /// State that the target reported.
        facts: Option<Box<Facts>>,
        /// Set if the target is serving but degraded. This never counts as Down.
        degraded: Option<Cause>,
    },
    /// The target did not respond, or responded incorrectly.
    Down {
        /// The cause of the failure.
        cause: Cause,
        /// State that the target reported, if any.
        facts: Option<Box<Facts>>,
    },
    /// The check failed locally: socket, resolver, credentials, or a delay in this daemon.
    Unknown {
        /// The cause of the local failure.
        cause: Cause,
    },
}

impl Observation {
    /// Creates an Up observation without facts.
    pub fn up(latency: Duration) -> Self {
        Self::Up { latency, facts: None, degraded: None }
    }

    /// Creates an observation that is Up but degraded.
    pub fn degraded(latency: Duration, kind: CauseKind, detail: impl Into<String>) -> Self {
        Self::Up { latency, facts: None, degraded: Some(Cause::new(kind, detail)) }
    }

    /// Creates a Down observation.
    pub fn down(kind: CauseKind, detail: impl Into<String>) -> Self {
        Self::Down { cause: Cause::new(kind, detail), facts: None }
    }

    /// Creates an Unknown observation.
    pub fn unknown(kind: CauseKind, detail: impl Into<String>) -> Self {
        Self::Unknown { cause: Cause::new(kind, detail) }
    }

    /// Returns the health that this observation indicates.
    pub fn health(&self) -> Health {
        match self {
            Self::Up { .. } => Health::Up,
            Self::Down { .. } => Health::Down,
            Self::Unknown { .. } => Health::Unknown,
        }
    }

    /// Returns the cause, if the target is not Up or is degraded.
    pub fn cause(&self) -> Option<&Cause> {
        match self {
            Self::Up { degraded, .. } => degraded.as_ref(),
            Self::Down { cause, .. } | Self::Unknown { cause } => Some(cause),
        }
    }

    /// Returns the state that the target reported.
    pub fn facts(&self) -> Option<&Facts> {
        match self {
            Self::Up { facts, .. } | Self::Down { facts, .. } => facts.as_deref(),
            Self::Unknown { .. } => None,
        }
    }

    /// Reclassifies the observation according to the configured meaning of its cause.
    #[must_use]
    pub fn reclassify(self, causes: &BTreeMap<CauseKind, Meaning>) -> Self {
        ProbeObservation::from(self).reclassify(causes).into()
    }
}

fn convert<A, B: From<A>>(facts: Option<Box<A>>) -> Option<Box<B>> {
    facts.map(|facts| Box::new(B::from(*facts)))
}

impl From<ProbeObservation> for Observation {
    fn from(observation: ProbeObservation) -> Self {
        match observation {
            ProbeObservation::Up { latency, facts, degraded } => Self::Up { latency, facts: convert(facts), degraded },
            ProbeObservation::Down { cause, facts } => Self::Down { cause, facts: convert(facts) },
            ProbeObservation::Unknown { cause } => Self::Unknown { cause },
        }
    }
}

impl From<Observation> for ProbeObservation {
    fn from(observation: Observation) -> Self {
        match observation {
            Observation::Up { latency, facts, degraded } => Self::Up { latency, facts: convert(facts), degraded },
            Observation::Down { cause, facts } => Self::Down { cause, facts: convert(facts) },
            Observation::Unknown { cause } => Self::Unknown { cause },
        }
    }
}
