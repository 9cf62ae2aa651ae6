//! Keeps results of readiness as JSON, which takes a quarter of the memory. A daemon holds two for each plan, and rarely
//! reads one.

use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use kernel::model::PlanReadiness;

/// A [`PlanReadiness`] that is cheap to keep and to clone, and is serialized in the same way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Packed(Arc<str>);

impl Packed {
    pub(crate) fn new(readiness: &PlanReadiness) -> Self {
        Self(serde_json::to_string(readiness).unwrap_or_default().into())
    }

    pub(crate) fn unpack(&self) -> Option<PlanReadiness> {
        serde_json::from_str(&self.0)
            .inspect_err(|error| tracing::error!("a result of readiness is lost: {error}"))
            .ok()
    }
}

impl Serialize for Packed {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.unpack().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Packed {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        PlanReadiness::deserialize(deserializer).map(|readiness| Self::new(&readiness))
    }
}
