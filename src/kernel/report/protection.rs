//! Tracks whether each service could be failed over now, and announces changes (L4).

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::model::{
    Alert, AlertCause, AlertKey, AlertStatus, Importance, MonoTime, Notice, NoticeKind, Now, Readiness, ServiceName,
    text,
};
use crate::report::service_status::ServiceStatuses;
use crate::report::view::{PlanReadinessView, ScenarioView, StatusView, UnreadyPlan};
use crate::wording::list_names;
use crate::wording::names::plan_phrase;

#[doc(hidden)]
pub use crate::report::view::protection::BrokenClaims;
pub use crate::report::view::protection::{Protection, Reason, Unprotected};

/// A change is announced once it has lasted this long.
const DEBOUNCE: Duration = Duration::from_secs(10);

/// It then waits for the changes of other services, so that they share one notice, until it has lasted this long.
const MAX_DELAY: Duration = Duration::from_secs(30);
/// A plan whose readiness check fails to run this many times in a row no longer protects its service.
const MAX_UNCHECKED_ROUNDS: u32 = 3;
/// Maximum number of services listed in one notice.
const MAX_LISTED_SERVICES: usize = 50;
/// Maximum number of services named in the key of an alert.
const MAX_KEY_SERVICES: usize = 3;

impl StatusView {
    /// Returns the protection as it is announced. That a service which is down could be failed over is no news, and
    /// "protected" would read as "all is well", so it counts as in a run. So does any service with several regions that
    /// is down: the pages about its outage say what is in the way, and "unprotected" would read as "it still works".
    #[doc(hidden)]
    pub fn protection_to_announce(&self) -> Cow<'_, [Protection]> {
        let mut protections = Cow::Borrowed(self.protection.as_slice());
        let in_outage = || Unprotected { reason: Reason::RunActive, detail: String::new() };
        let outages = self.scenarios.iter().filter(|view| view.incident.is_some() && view.recovered.is_none());
        for service in outages.filter_map(|view| view.service.as_ref()) {
            if let Ok(index) = protections.binary_search_by(|entry| entry.service.cmp(service))
                && protections[index].unprotected.is_none()
            {
                protections.to_mut()[index].unprotected = Some(in_outage());
            }
        }
        let statuses = ServiceStatuses::of(self);
        for service in statuses.down().filter_map(|service| Some(&service.placement?.service)) {
            if let Ok(index) = protections.binary_search_by(|entry| entry.service.cmp(service)) {
                protections.to_mut()[index].unprotected = Some(in_outage());
            }
        }
        protections
    }

    /// Adds the results of the readiness checks, which the kernel does not make, and their effect on protection
    /// and on the approval requests.
    #[must_use]
    pub fn with_readiness(mut self, readiness: Vec<PlanReadinessView>) -> Self {
        let failed = readiness.iter().filter_map(|plan| match plan.verdict {
            Readiness::NotReady { .. } => Some((&plan.plan, (plan, Reason::PlanNotReady, "is not ready"))),
            Readiness::Unknown { .. } if plan.unchecked >= MAX_UNCHECKED_ROUNDS => {
                Some((&plan.plan, (plan, Reason::PlanUnknown, "cannot be checked")))
            }
            _ => None,
        });
        let failed: BTreeMap<_, _> = failed.collect();
        for scenario in &self.scenarios {
            let Some((plan, reason, problem)) = scenario.plan.as_ref().and_then(|plan| failed.get(plan)) else {
                continue;
            };
            // Of several targets, only the plan of the chosen one would run.
            let placement = scenario.service.as_ref().and_then(|service| self.placement(service));
            if placement.is_some_and(|placement| placement.scenario != scenario.name) {
                continue;
            }
            let index = self.protection.binary_search_by(|entry| Some(&entry.service).cmp(&scenario.service.as_ref()));
            if let Ok(index) = index {
                self.protection[index].mark_unprotected(*reason, || {
                    format!("{} {problem}: {}", plan_phrase(&scenario.name, &plan.plan), plan.verdict.reason())
                });
            }
        }
        mark_dependents(&mut self.protection, &self.scenarios);
        for request in &mut self.requests {
            let unready = request.services.iter().filter_map(|entry| {
                let reason = failed.get(&entry.plan)?.0.verdict.reason().to_owned();
                Some(UnreadyPlan { service: entry.service.clone(), plan: entry.plan.clone(), reason })
            });
            request.not_ready = unready.collect();
        }
        Self { readiness, ..self }
    }
}

/// Marks the services that would wait for one that is down elsewhere, or for an unprotected one that would be lost with
/// the same region. `protections` is sorted by service.
pub(crate) fn mark_dependents(protections: &mut [Protection], scenarios: &[ScenarioView]) {
    if scenarios.iter().all(|scenario| scenario.after.is_empty()) {
        return;
    }
    let position = |service: &ServiceName| protections.binary_search_by(|entry| entry.service.cmp(service)).ok();
    let located =
        || scenarios.iter().filter_map(|view| Some((position(view.service.as_ref()?)?, view.region.as_ref()?, view)));
    let homes: BTreeSet<_> = located().map(|(service, region, _)| (service, region)).collect();
    let mut dependents: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    let outages = located().filter(|(.., view)| view.incident.is_some() && view.recovered.is_none());
    let down: BTreeSet<usize> = outages.map(|(service, ..)| service).collect();
    let mut blocked = Vec::new();
    for (service, region, view) in located() {
        for needed in view.after.iter().filter_map(position) {
            let is_beside = homes.contains(&(needed, region));
            let may_be_lost_too = match protections[needed].reason() {
                Some(Reason::Moved) => false,
                // It may be on its way to this region.
                Some(Reason::RunActive | Reason::RunStopped | Reason::RoleConflict) => true,
                _ => is_beside,
            };
            if may_be_lost_too {
                dependents.entry(needed).or_default().push(service);
            } else if !is_beside && down.contains(&needed) {
                blocked.push((service, format!("it would wait for {}, which is down", protections[needed].service)));
            }
        }
    }
    for (service, detail) in blocked {
        protections[service].unprotected.get_or_insert(Unprotected { reason: Reason::Vetoed, detail });
    }
    let mut queue: Vec<usize> = dependents.keys().copied().collect();
    while let Some(needed) = queue.pop() {
        let Some(reason) = protections[needed].reason() else { continue };
        let detail = match &protections[needed].unprotected {
            Some(cause) if reason == Reason::CoolDown => cause.detail.clone(),
            _ => format!("it would wait for {}, which is unprotected", protections[needed].service),
        };
        for dependent in dependents.remove(&needed).unwrap_or_default() {
            protections[dependent].unprotected.get_or_insert_with(|| Unprotected { reason, detail: detail.clone() });
            queue.push(dependent);
        }
    }
}

/// Debounces changes of protection and creates their notices.
#[derive(Clone, Debug, Default)]
pub struct Announcer {
    services: BTreeMap<ServiceName, AnnouncedState>,
}

#[derive(Clone, Debug)]
struct AnnouncedState {
    reason: Option<Reason>,
    /// The time since which the service's state has differed from the announced one.
    differs_since: Option<MonoTime>,
}

impl Announcer {
    /// Continues from what an earlier process has announced, so that a restart repeats nothing.
    #[doc(hidden)]
    pub fn resume(unprotected: BTreeMap<ServiceName, Reason>) -> Self {
        let state = |(service, reason)| (service, AnnouncedState { reason: Some(reason), differs_since: None });
        Self { services: unprotected.into_iter().map(state).collect() }
    }

    /// Returns the services that are announced as unprotected.
    #[doc(hidden)]
    pub fn announced(&self) -> BTreeMap<ServiceName, Reason> {
        self.services.iter().filter_map(|(service, state)| Some((service.clone(), state.reason?))).collect()
    }

    /// Takes the current state, sorted by service. Returns one notice for the services that have become unprotected,
    /// with `importance`, and one for those that are protected again.
    pub fn update(&mut self, now: Now, protections: &[Protection], importance: Importance) -> Vec<Notice> {
        self.update_each(now, protections, |_| importance)
    }

    /// Like [`Self::update`], with an importance for each service that has become unprotected.
    pub fn update_each(
        &mut self,
        now: Now,
        protections: &[Protection],
        importance: impl Fn(&Protection) -> Importance,
    ) -> Vec<Notice> {
        self.services.retain(|service, _| protections.binary_search_by(|entry| entry.service.cmp(service)).is_ok());
        let changed = self.take_due(now.mono, protections).into_iter();
        let (restored, lost): (Vec<_>, Vec<_>) = changed.partition(|protection| protection.unprotected.is_none());
        let (cooling, lost): (Vec<_>, Vec<_>) = lost.into_iter().partition(|protection| is_cooling_down(protection));
        let (planned, lost): (Vec<_>, Vec<_>) =
            lost.into_iter().partition(|protection| protection.reason() == Some(Reason::Maintenance));
        let importance = lost.iter().copied().map(importance).max().unwrap_or(Importance::Info);
        let lost = notice(now, &lost, "unprotected", Alert::firing, importance);
        let planned = notice(now, &planned, "unprotected", Alert::firing, Importance::Info);
        lost.into_iter()
            .chain(planned)
            .chain(notice(now, &cooling, "able to fail over again", Alert::resolved, Importance::Info))
            .chain(notice(now, &restored, "protected", Alert::resolved, Importance::Info))
            .collect()
    }

    /// True while a service of the alert `key` is not announced as protected. `protections` is sorted by service.
    pub fn is_alert_open(&self, key: &AlertKey, protections: &[Protection]) -> bool {
        let is_open = |protection: &Protection| match self.services.get(&protection.service) {
            Some(announced) => {
                [announced.reason, protection.reason()].iter().flatten().any(|reason| *reason != Reason::CoolDown)
            }
            None => true,
        };
        if key.is_many() {
            // Those that are unprotected by configuration would keep the alert open for ever.
            let is_intended = |entry: &&Protection| matches!(entry.reason(), Some(Reason::AlertOnly | Reason::NoPlan));
            return protections.iter().filter(|entry| !is_intended(entry)).any(is_open);
        }
        let find = |name: &str| protections.binary_search_by(|entry| entry.service.cmp(&name.into())).ok();
        key.subject.split(',').filter_map(find).any(|index| is_open(&protections[index]))
    }

    /// Returns the changes to announce now, and records them as announced.
    fn take_due<'a>(&mut self, now: MonoTime, protections: &'a [Protection]) -> Vec<&'a Protection> {
        let changes = protections.iter().filter_map(|entry| Some((entry, self.changed_for(now, entry)?)));
        let (due, recent): (Vec<_>, Vec<_>) = changes.partition(|(_, age)| *age >= DEBOUNCE);
        if !recent.is_empty() && due.iter().all(|(_, age)| *age < MAX_DELAY) {
            return Vec::new();
        }
        for (entry, _) in &due {
            self.services.insert(entry.service.clone(), AnnouncedState { reason: entry.reason(), differs_since: None });
        }
        due.into_iter().map(|(entry, _)| entry).collect()
    }

    /// Returns the time for which the service's state has differed from the announced one.
    fn changed_for(&mut self, now: MonoTime, protection: &Protection) -> Option<Duration> {
        let reason = protection.reason();
        if matches!(reason, Some(Reason::RunActive | Reason::WarmingUp)) {
            // These end by themselves, and runs have notices of their own.
            self.services.entry(protection.service.clone()).and_modify(|announced| announced.differs_since = None);
            return None;
        }
        // A state that the configuration asks for is not announced at startup.
        let initial = reason.filter(|reason| matches!(reason, Reason::AlertOnly | Reason::NoPlan));
        let announced = self.services.entry(protection.service.clone());
        let announced = announced.or_insert(AnnouncedState { reason: initial, differs_since: None });
        let since = announced.differs_since.take().unwrap_or(now);
        if announced.reason == reason {
            return None;
        }
        announced.differs_since = Some(since);
        Some(now.since(since))
    }
}

/// True if nothing but the cool-down is in the way. One approval overrules that, so it needs nobody now.
fn is_cooling_down(protection: &Protection) -> bool {
    protection.reason() == Some(Reason::CoolDown)
}

fn notice(
    now: Now,
    services: &[&Protection],
    state: &str,
    alert: fn(AlertKey) -> Alert,
    importance: Importance,
) -> Option<Notice> {
    let line = |protection: &&Protection| {
        let line = match &protection.unprotected {
            Some(Unprotected { detail, .. }) if is_cooling_down(protection) => {
                format!("{} can fail over again, with an approval during the {detail}", protection.service)
            }
            _ => protection.to_string(),
        };
        text::escape_line(&line).into_owned()
    };
    let (subject, body) = match services {
        [] => return None,
        [only] => (line(only), String::new()),
        many => {
            let mut lines: Vec<String> = many.iter().take(MAX_LISTED_SERVICES).map(line).collect();
            lines.push("`failoverd status --all` shows all services".to_owned());
            let names = list_names(many.iter().map(|protection| protection.service.as_str()));
            (format!("{names}: {} services are {state}", many.len()), lines.join("\n"))
        }
    };
    let names: Vec<&str> = services.iter().map(|protection| protection.service.as_str()).collect();
    let notice = Notice { body, ..Notice::for_daemon(now.wall, NoticeKind::Protection, importance, subject) };
    Some(match alert(AlertKey::new(AlertCause::Protection, names.join(","))) {
        named if names.len() <= MAX_KEY_SERVICES => notice.with_alert(named),
        // Other services may keep the shared alert open.
        Alert { status: AlertStatus::Resolved, .. } => notice,
        _ => notice.with_alert(Alert::firing(AlertKey::many(AlertCause::Protection))),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::WallTime;

    #[test]
    fn cool_down_pages_nobody_and_ends_the_alert() {
        let mut announcer = Announcer::default();
        let mut announce = |seconds: u64, reason| {
            let unprotected = Some(Unprotected { reason, detail: "cool-down until 12:00".to_owned() });
            let state = [Protection { service: "shop".into(), unprotected }];
            let at = |seconds| Now { mono: MonoTime::ZERO + Duration::from_secs(seconds), wall: WallTime(0) };
            assert_eq!(announcer.update(at(seconds), &state, Importance::Page), []);
            let notice = announcer.update(at(seconds + 10), &state, Importance::Page).remove(0);
            (notice.importance, notice.alert().status, announcer.is_alert_open(&notice.alert().key, &state))
        };
        assert_eq!(announce(0, Reason::NoStandby), (Importance::Page, AlertStatus::Firing, true));
        assert_eq!(announce(20, Reason::CoolDown), (Importance::Info, AlertStatus::Resolved, false));
    }
}
