//! Runs and incidents in a snapshot of the ledger. That of an earlier release has only their released fields, from
//! which the working ones are derived as they are from its records.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::journal::state::incident::Incident;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::Abort;
use crate::model::legacy::messages::{decode_abort, decode_newer_epoch};

impl Serialize for RunLedger {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer)
    }
}

impl<'de> Deserialize<'de> for RunLedger {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut run = Self::deserialize(deserializer)?;
        if run.has_working_fields {
            return Ok(run);
        }
        run.has_working_fields = true;
        run.purpose = run.trigger.decode(&run.plan.name);
        if let Some((by, compensate)) = &run.aborting {
            run.set_abort(Abort { cause: decode_abort(by), compensate: *compensate });
        }
        for index in run.step_indexes() {
            if let StepState::Parked { reason } = &run.steps[index].state
                && let Some(epoch) = decode_newer_epoch(reason)
            {
                run.newer_epochs.push((index, epoch));
            }
        }
        Ok(run)
    }
}

impl Serialize for Incident {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer)
    }
}

impl<'de> Deserialize<'de> for Incident {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut incident = Self::deserialize(deserializer)?;
        if incident.policy_decision.is_none() {
            incident.policy_decision = incident.decision.clone().map(Into::into);
        }
        Ok(incident)
    }
}
