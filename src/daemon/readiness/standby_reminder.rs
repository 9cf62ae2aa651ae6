//! Announces the regions that wait for `failoverd reprotect` while another standby covers their service.
//!
//! The service's protection says nothing about them, so they would stay out of use until the other standby is lost too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kernel::model::{
    Alert, AlertCause, AlertKey, Importance, MonoTime, Notice, NoticeKind, Now, RegionName, ServiceName,
};
use kernel::report::view::{PlacementView, StandbyState};

/// Regions that return within this time share a notice.
const DEBOUNCE: Duration = Duration::from_secs(10);
const MAX_LISTED: usize = 50;

#[derive(Default)]
pub(crate) struct StandbyReminder {
    announced: BTreeSet<(ServiceName, RegionName)>,
    /// The time since which a region has waited without being announced.
    pending_since: Option<MonoTime>,
}

impl StandbyReminder {
    /// All services share one alert. No service can have this name.
    pub(crate) fn alert_key() -> AlertKey {
        AlertKey::new(AlertCause::Protection, "*/reprotect")
    }

    pub(crate) fn is_alert_open(&self) -> bool {
        !self.announced.is_empty() || self.pending_since.is_some()
    }

    /// Returns a notice if a region has begun to wait.
    pub(crate) fn update(&mut self, now: Now, placements: &[PlacementView], importance: Importance) -> Option<Notice> {
        let waiting = waiting_regions(placements);
        self.announced.retain(|region| waiting.contains_key(region));
        if self.announced.len() == waiting.len() {
            self.pending_since = None;
            return None;
        }
        if now.mono.since(*self.pending_since.get_or_insert(now.mono)) < DEBOUNCE {
            return None;
        }
        let describe = |((service, region), active): (&(ServiceName, RegionName), &&RegionName)| {
            format!("{service}: {region} is not a standby of {active}; run `failoverd reprotect {service}`")
        };
        let lines: Vec<String> = waiting.iter().take(MAX_LISTED).map(describe).collect();
        let (subject, body) = match lines.as_slice() {
            [only] => (only.clone(), String::new()),
            _ => (format!("{} standbys wait for a reprotect", waiting.len()), lines.join("\n")),
        };
        *self = Self { announced: waiting.into_keys().collect(), pending_since: None };
        let notice = Notice { body, ..Notice::for_daemon(now.wall, NoticeKind::Protection, importance, subject) };
        Some(notice.with_alert(Alert::firing(Self::alert_key())))
    }
}

/// Returns each waiting region with the active one.
fn waiting_regions(placements: &[PlacementView]) -> BTreeMap<(ServiceName, RegionName), &RegionName> {
    let mut waiting = BTreeMap::new();
    for placement in placements.iter().filter(|placement| placement.conflict.is_none()) {
        let in_state = |state| placement.standbys.iter().filter(move |standby| standby.state == state);
        if in_state(StandbyState::Ready).next().is_some() {
            for standby in in_state(StandbyState::NeedsReprotect) {
                waiting.insert((placement.service.clone(), standby.region.clone()), &placement.active);
            }
        }
    }
    waiting
}

#[cfg(test)]
mod tests {
    use kernel::model::WallTime;
    use serde_json::json;

    use super::*;

    #[test]
    fn third_region_is_announced_once_until_it_follows() {
        let mut reminder = StandbyReminder::default();
        let mut update = |seconds, east: &str, north: &str| {
            let placement = json!({
                "service": "shop", "active": "west", "target": "north", "scenario": "shop-west-to-north", "dormant": [],
                "standbys": [{ "region": "east", "state": east }, { "region": "north", "state": north }],
            });
            let now = Now { mono: MonoTime::ZERO + Duration::from_secs(seconds), wall: WallTime(0) };
            let notice = reminder.update(now, &[serde_json::from_value(placement).unwrap()], Importance::Page);
            (notice.map(|notice| notice.subject), reminder.is_alert_open())
        };
        assert_eq!(update(0, "needs_reprotect", "down"), (None, false), "the service is announced as unprotected");
        assert_eq!(update(20, "needs_reprotect", "ready").0, None);
        let subject = "shop: east is not a standby of west; run `failoverd reprotect shop`";
        assert_eq!(update(30, "needs_reprotect", "ready"), (Some(subject.to_owned()), true));
        assert_eq!(update(50, "needs_reprotect", "ready"), (None, true));
        assert_eq!(update(60, "ready", "ready"), (None, false));
    }
}
