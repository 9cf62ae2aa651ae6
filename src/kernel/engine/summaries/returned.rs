//! Summarizes the return of a region that several services have left: one page says that its databases are fenced.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::notices::{Inputs, as_page, summary};
use crate::decide::policy::effective_mode;
use crate::journal::state::run::RunLedger;
use crate::model::{
    Alert, AlertCause, AlertKey, AlertStatus, Importance, IncidentId, Mode, MonoTime, Notice, NoticeKind, Purpose,
    RegionName, RunResult, ScenarioSettings, ServiceName,
};
use crate::wording::RegionFact;

/// The summary waits this long for the next database, and at most [`MAX_WAIT`] in all.
const QUIET: Duration = Duration::from_secs(3);

/// Also the time for a fence, after which two primaries get a page of their own.
const MAX_WAIT: Duration = Duration::from_secs(10);

/// The regions that have returned, and are not standbys again yet.
#[derive(Debug, Default)]
pub(super) struct Returns(BTreeMap<RegionName, Return>);

#[derive(Debug, Default)]
struct Return {
    thread: Option<IncidentId>,
    /// The services that the next summary names, and the times of the first and the last of them.
    unreported: BTreeSet<ServiceName>,
    period: Option<(MonoTime, MonoTime)>,
    /// The pages about two primaries that wait for the fence.
    held: BTreeMap<ServiceName, (Notice, MonoTime)>,
    needs_command: bool,
    /// True if a page about two primaries has told of the return, because a fence took long.
    has_paged_primaries: bool,
    /// The alert of the page, once it is sent.
    alert: Option<AlertKey>,
}

/// Returns the services of which the region has yet to become a standby.
pub(super) fn awaiting<'a>(inputs: Inputs<'a>, region: &'a RegionName) -> impl Iterator<Item = &'a ServiceName> {
    inputs.ledger.roles.iter().filter(move |(_, roles)| roles.pending.contains_key(region)).map(|(service, _)| service)
}

/// Returns the first incident of the event that has moved the service to where it runs.
pub(super) fn thread_of(inputs: Inputs<'_>, service: &ServiceName) -> Option<IncidentId> {
    let run = inputs.ledger.runs.get(inputs.ledger.roles.get(service)?.moved_by.as_ref()?)?;
    Some(inputs.ledger.incidents.get(run.incident.as_ref()?)?.alert_id().clone())
}

impl Returns {
    /// Adds a service to the next summary, if it is one of several that a failover has moved from the scenario's `to`.
    fn add(&mut self, inputs: Inputs<'_>, scenario: &ScenarioSettings) -> Option<&mut Return> {
        let (service, region) = (&scenario.service, &scenario.regions.as_ref()?.to);
        inputs.ledger.roles.get(service)?.pending.get(region)?.failover.as_ref()?;
        if !self.0.contains_key(region) && awaiting(inputs, region).nth(1).is_none() {
            return None;
        }
        let mode = effective_mode(inputs.settings, inputs.ledger, scenario);
        if mode == Mode::AlertOnly || inputs.ledger.paused.is_some() {
            return None;
        }
        let (own, now) = (self.0.entry(region.clone()).or_default(), inputs.now.mono);
        let thread = thread_of(inputs, service);
        if thread > own.thread {
            // The return after a later outage pages again.
            (own.thread, own.alert, own.has_paged_primaries) = (thread, None, false);
        }
        own.unreported.insert(service.clone());
        own.period = Some((own.period.map_or(now, |(first, _)| first), now));
        own.needs_command |= mode == Mode::Approve;
        Some(own)
    }

    /// True if a summary takes the place of this notice about a run.
    pub(super) fn covers_fence(
        &mut self,
        inputs: Inputs<'_>,
        scenario: &ScenarioSettings,
        run: &RunLedger,
        notice: &Notice,
    ) -> bool {
        let (Purpose::TwoPrimaries { .. }, Some(pair)) = (&run.purpose, &scenario.regions) else { return false };
        match (notice.kind, run.ended) {
            (NoticeKind::RunStarted, _) => awaiting(inputs, &pair.to).nth(1).is_some(),
            (NoticeKind::RunEnded, Some((RunResult::Done, _))) => self.add(inputs, scenario).is_some(),
            _ => false,
        }
    }

    /// True if a summary takes the place of this notice about two primaries, or about their end.
    pub(super) fn covers_primaries(
        &mut self,
        inputs: Inputs<'_>,
        scenario: &ScenarioSettings,
        notice: &Notice,
    ) -> bool {
        if notice.alert().status == AlertStatus::Resolved {
            let own = scenario.regions.as_ref().and_then(|pair| self.0.get_mut(&pair.to));
            return own.is_some_and(|own| own.held.remove(&scenario.service).is_some());
        }
        if notice.importance != Importance::Page {
            return false;
        }
        let Some(own) = self.add(inputs, scenario) else { return false };
        own.held.entry(scenario.service.clone()).or_insert((notice.clone(), inputs.now.mono + MAX_WAIT));
        true
    }

    pub(super) fn take_due(&mut self, inputs: Inputs<'_>) -> Vec<Notice> {
        let mut due = Vec::new();
        for (region, own) in &mut self.0 {
            for (service, (page, _)) in own.held.extract_if(.., |_, (_, until)| *until <= inputs.now.mono) {
                own.unreported.remove(&service);
                own.has_paged_primaries = true;
                due.push(page);
            }
            due.extend(own.take_summary(inputs, region));
        }
        due
    }

    /// True if a page about the return of this region is sent or about to be.
    pub(super) fn has_page(&self, region: &RegionName) -> bool {
        self.is_collecting(region)
            || self.0.get(region).is_some_and(|own| own.alert.is_some() || own.has_paged_primaries)
    }

    /// True while the return of this region has yet to be reported.
    pub(super) fn is_collecting(&self, region: &RegionName) -> bool {
        self.0.get(region).is_some_and(|own| own.period.is_some() || !own.held.is_empty())
    }

    /// Forgets the regions that are standbys again, unless `is_busy`. Returns the alerts of their pages.
    pub(super) fn take_ended(
        &mut self,
        inputs: Inputs<'_>,
        is_busy: impl Fn(&RegionName) -> bool,
    ) -> BTreeMap<RegionName, AlertKey> {
        let ended = self.0.extract_if(.., |region, own| {
            own.period.is_none() && own.held.is_empty() && !is_busy(region) && awaiting(inputs, region).next().is_none()
        });
        ended.filter_map(|(region, own)| Some((region, own.alert?))).collect()
    }
}

impl Return {
    fn take_summary(&mut self, inputs: Inputs<'_>, region: &RegionName) -> Option<Notice> {
        let ((first, last), now) = (self.period?, inputs.now.mono);
        // A fence that is still awaited may page about the same return.
        let may_page_twice = !self.held.is_empty() && self.alert.is_none() && !self.has_paged_primaries;
        if may_page_twice || now < (last + QUIET).min(first + MAX_WAIT) {
            return None;
        }
        let fenced: Vec<ServiceName> =
            self.unreported.extract_if(.., |service| !self.held.contains_key(service)).collect();
        self.period = if self.unreported.is_empty() { None } else { Some((now, now)) };
        let key = AlertKey::new(AlertCause::Protection, fenced.first()?);
        let fenced: Vec<&str> = fenced.iter().map(ServiceName::as_str).collect();
        let subject = RegionFact::Returned { fenced: &fenced, needs_command: self.needs_command }.of(Some(region));
        let notice = summary(inputs, NoticeKind::Protection, self.thread.as_ref(), subject.into_line());
        if self.alert.is_some() || (self.has_paged_primaries && !self.needs_command) {
            return Some(notice);
        }
        self.alert = Some(key.clone());
        Some(as_page(notice, Alert::firing(key)))
    }
}
