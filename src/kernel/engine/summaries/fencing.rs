//! Lets one page about two primaries stand for all services that are being fenced together. A fence on RDS takes
//! minutes, and longer if hundreds wait for the same API.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::notices::{Inputs, muted};
use crate::model::{
    AlertCause, AlertStatus, Importance, MonoTime, Notice, Purpose, RouteName, ScenarioName, ServiceName,
};
use crate::wording::Addition;

/// The time that probes get to confirm a fence that has ended.
const CONFIRMATION: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct Fences {
    /// The receivers that have had their page.
    paged: BTreeSet<Option<Vec<RouteName>>>,
    /// The other pages.
    held: BTreeMap<ServiceName, Notice>,
    /// The last time at which each fence was under way, until probes have had the time to confirm it.
    last_seen: BTreeMap<ServiceName, MonoTime>,
}

fn service_of<'a>(inputs: Inputs<'a>, scenario: &ScenarioName) -> Option<&'a ServiceName> {
    Some(&inputs.settings.scenario(scenario).filter(|own| own.declared_direction().is_some())?.service)
}

fn being_fenced(inputs: Inputs<'_>) -> BTreeSet<&ServiceName> {
    let fences = inputs.ledger.active_runs().filter(|run| matches!(run.purpose, Purpose::TwoPrimaries { .. }));
    let advancing = fences.filter(|run| !run.is_parked() && run.paused.is_none() && inputs.ledger.paused.is_none());
    advancing.filter_map(|run| service_of(inputs, &run.scenario)).collect()
}

impl Fences {
    /// Returns the notice to send in place of this one.
    pub(super) fn filter(&mut self, inputs: Inputs<'_>, notice: Notice) -> Notice {
        let alert = notice.alert();
        let service = notice.scenario.as_ref().and_then(|scenario| service_of(inputs, scenario));
        let (Some(service), AlertCause::TwoPrimaries) = (service, alert.key.cause) else { return notice };
        if alert.status == AlertStatus::Resolved {
            return if self.held.remove(service).is_some() { muted(notice) } else { notice };
        }
        if notice.importance != Importance::Page {
            return notice;
        }
        let fenced = being_fenced(inputs);
        if !fenced.contains(service) && !self.last_seen.contains_key(service) {
            return notice;
        }
        if self.paged.contains(&notice.routes) {
            self.held.insert(service.clone(), notice.clone());
            self.last_seen.entry(service.clone()).or_insert(inputs.now.mono);
            return muted(notice);
        }
        if fenced.len() < 2 {
            return notice;
        }
        self.paged.insert(notice.routes.clone());
        Notice { subject: Addition::OthersFollow.after(&notice.subject), ..notice }
    }

    /// Returns the pages of the services whose fence has stopped, or has ended without effect.
    pub(super) fn take_due(&mut self, inputs: Inputs<'_>) -> Vec<Notice> {
        let now = inputs.now.mono;
        self.last_seen.extend(being_fenced(inputs).into_iter().map(|service| (service.clone(), now)));
        self.last_seen.retain(|_, seen| now < *seen + CONFIRMATION);
        if self.last_seen.is_empty() {
            self.paged.clear();
        }
        self.held.extract_if(.., |service, _| !self.last_seen.contains_key(service)).map(|(_, page)| page).collect()
    }
}
