//! The rule on what customers read: an outage that was called resolved does not go on.

use std::collections::BTreeMap;

use crate::simulation::rules::{Breach, Finding};
use kernel::model::{AlertCause, AlertKey, AlertStatus, MonoTime, Notice, ScenarioName, WallTime};

/// The outages that were called resolved, each with that time and its scenario.
#[derive(Clone, Default)]
pub(super) struct StatusPage(BTreeMap<AlertKey, (WallTime, Option<ScenarioName>)>);

impl StatusPage {
    pub(super) fn receive(&mut self, now: MonoTime, notice: &Notice) -> Option<Finding> {
        let alert = notice.alert();
        if alert.key.cause != AlertCause::Outage {
            return None;
        }
        if alert.status == AlertStatus::Resolved {
            self.0.insert(alert.key, (notice.at, notice.scenario.clone()));
            return None;
        }
        // It may also go on under another name, as an incident that opened in the same moment.
        let opened = notice.situation.as_ref()?.opened;
        let goes_on = self
            .0
            .iter()
            .any(|(key, (at, scenario))| *key == alert.key || (*at == opened && *scenario == notice.scenario));
        goes_on.then(|| Finding {
            breach: Breach::ResolvedTooEarly,
            at: now,
            service: None,
            text: format!("customers were told that the outage is resolved, and then: {}", notice.subject),
        })
    }
}
