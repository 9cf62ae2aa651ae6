//! Records the extent of an outage in the journal.

use crate::decide::decider::Decider;
use crate::model::{Entry, Now, Reach, ScenarioSettings};

impl Decider {
    /// Records that the outage has widened. Shrinking is not recorded: only the maximum extent matters, and a flapping
    /// target must not fill the journal.
    pub(crate) fn record_extent(&mut self, now: Now, scenario: &ScenarioSettings) {
        let Some(incident) = self.journal.ledger.open_incident(&scenario.name) else { return };
        let recorded = incident.extent.as_ref();
        if recorded.is_some_and(|recorded| matches!(recorded.reach, Reach::Region { .. })) {
            return;
        }
        let Some(extent) = self.monitor.down_extent(&scenario.when, now.mono) else { return };
        if recorded.is_some_and(|recorded| !extent.is_wider(recorded)) {
            return;
        }
        let extent = match recorded {
            Some(recorded) => extent.merge(recorded),
            None => extent,
        };
        let entry =
            Entry::ExtentSeen { incident: incident.id.clone(), extent: self.monitor.with_unclear(extent, now.mono) };
        self.journal.commit(now, entry);
    }
}
