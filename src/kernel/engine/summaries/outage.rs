//! Summarizes a regional event: the region is down, the failovers have begun, and all services are back.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::notices::{Inputs, body, demoted, muted};
use crate::decide::placement::alert_state::{is_reminder, reminder_interval};
use crate::decide::regions::stored::only_lost_standby;
use crate::journal::lookup::Group;
use crate::journal::queries::{event_incidents, is_explained};
use crate::journal::state::incident::Incident;
use crate::journal::state::run::RunLedger;
use crate::model::{
    AlertCause, Hold, Importance, IncidentId, MonoTime, Notice, NoticeKind, PolicyDecision, Purpose, RegionName,
    RouteName, RunResult, ServiceName,
};
use crate::notify::receivers::incident_receivers;
use crate::wording::views::SummaryLine;
use crate::wording::{Addition, Headline, RegionFact};

/// Services that go down this soon after the first are delivered in one message with it.
const SAME_MESSAGE: Duration = Duration::from_millis(1500);

/// A message takes a thousand notices, and more would page again.
const MAX_IN_MESSAGE: usize = 900;
/// Those that follow within this time do not page the same receivers again.
const SAME_PAGE: Duration = Duration::from_secs(60);

/// The interval at which the progress of a long recovery is reported.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(300);

/// The open regional events, by their first incident.
#[derive(Debug, Default)]
pub(super) struct Outages(BTreeMap<IncidentId, Outage>);

#[derive(Debug, Default)]
struct Outage {
    /// The time of the last notice that was sent on each topic.
    sent: BTreeMap<Topic, MonoTime>,
    /// The time of the last page that services are down, and their number.
    opened: BTreeMap<Topic, (MonoTime, usize)>,
    /// The newest recovery that no page has covered, and the time at which the progress is reported.
    unreported: Option<(Notice, MonoTime)>,
    /// The time of the last reminder to each set of receivers.
    reminded: BTreeMap<Option<Vec<RouteName>>, MonoTime>,
    /// The services that a page has called back.
    reported: BTreeSet<ServiceName>,
}

/// What makes notices repeat each other. Each team is told once, and a more severe incident has an alert of its own.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Topic {
    kind: NoticeKind,
    alert: IncidentId,
    routes: Option<Vec<RouteName>>,
    /// True for a notice with an alert of its own: the outage has got worse.
    is_worse: bool,
}

impl Outages {
    pub(super) fn filter(&mut self, inputs: Inputs<'_>, incident: &Incident, notice: Notice) -> Vec<Notice> {
        let (event, now) = (incident.event_id(), inputs.now.mono);
        let run = notice.run.as_ref().and_then(|id| inputs.ledger.runs.get(id));
        let is_shared = inputs.ledger.events.get(event).is_some_and(|event| event.newest.is_some());
        let is_page = notice.importance == Importance::Page;
        let is_worse = notice.kind == NoticeKind::Holding && notice.alert().key.cause == AlertCause::Event;
        let topic =
            Topic { kind: notice.kind, alert: incident.alert_id().clone(), routes: notice.routes.clone(), is_worse };
        let outage = self.0.entry(event.clone()).or_default();
        let notice = match notice.kind {
            NoticeKind::IncidentOpened if is_page => {
                let (paged, count) = outage.opened.entry(topic).or_insert((now, 0));
                if now.since(*paged) >= SAME_PAGE {
                    (*paged, *count) = (now, 0);
                }
                *count += 1;
                if now.since(*paged) < SAME_MESSAGE && *count <= MAX_IN_MESSAGE { notice } else { muted(notice) }
            }
            // Whoever has approved it knows.
            NoticeKind::RunStarted if !is_shared && run.is_some_and(is_approved) => demoted(notice),
            _ if !is_shared => notice,
            _ if is_reminder(&notice) => outage.remind(inputs, incident, notice),
            NoticeKind::RunStarted if outage.sent.contains_key(&topic) => muted(notice),
            NoticeKind::RunStarted => {
                outage.sent.insert(topic, now);
                let subject = Addition::OthersFollow.after(&notice.subject);
                demoted(Notice { subject, ..notice })
            }
            NoticeKind::Holding if is_worse && is_page => match outage.sent.get(&topic) {
                Some(paged) if now.since(*paged) < SAME_PAGE => muted(notice),
                _ => {
                    outage.sent.insert(topic, now);
                    notice
                }
            },
            // The service that it waits for has paged with the cause.
            NoticeKind::Holding if waits_for_stuck_member(inputs, incident) => {
                if outage.sent.insert(topic, now).is_some() { muted(notice) } else { demoted(notice) }
            }
            NoticeKind::RunRecovered | NoticeKind::RunEnded if run.is_some_and(has_moved) => {
                if run.is_some_and(|run| !outage.reported.contains(&run.service)) {
                    let due = outage.unreported.take().map_or(now + PROGRESS_INTERVAL, |(_, due)| due);
                    outage.unreported = Some((notice.clone(), due));
                }
                muted(notice)
            }
            NoticeKind::IncidentClosed if notice.situation.as_ref().is_some_and(|own| own.event_goes_on) => {
                muted(notice)
            }
            // The summary must come before the end of its alert.
            NoticeKind::IncidentClosed => {
                let subject = Addition::WasTheLast.after(&notice.subject);
                return outage.take_due(inputs, event).into_iter().chain([Notice { subject, ..notice }]).collect();
            }
            _ => notice,
        };
        vec![notice]
    }

    pub(super) fn take_due(&mut self, inputs: Inputs<'_>) -> Vec<Notice> {
        let due = self.0.iter_mut().filter_map(|(event, outage)| outage.take_due(inputs, event)).collect();
        self.0.retain(|event, _| inputs.ledger.open_in(&Group::Event(event.clone())).next().is_some());
        due
    }
}

fn is_approved(run: &RunLedger) -> bool {
    matches!(run.purpose, Purpose::Approved { .. })
}

fn has_moved(run: &RunLedger) -> bool {
    run.has_moved_roles && !matches!(run.ended, Some((RunResult::Aborted, _)))
}

fn waits_for_stuck_member(inputs: Inputs<'_>, incident: &Incident) -> bool {
    let Some(PolicyDecision::Hold(Hold::ServiceStuck { service, .. })) = &incident.policy_decision else {
        return false;
    };
    inputs
        .ledger
        .open_in(&Group::Event(incident.event_id().clone()))
        .any(|other| service_of(inputs, other) == Some(service))
}

fn service_of<'a>(inputs: Inputs<'a>, incident: &Incident) -> Option<&'a ServiceName> {
    inputs.settings.scenario(&incident.scenario).map(|scenario| &scenario.service)
}

/// True if the service is not back yet, and will be without a person.
fn is_under_way(inputs: Inputs<'_>, incident: &Incident) -> bool {
    use Hold::{AfterService, Confirming, Correlating, LowerLayersFirst, Tilt, TooManyAtOnce};
    match inputs.ledger.newest_run_of(incident).filter(|run| run.ended.is_none()) {
        Some(run) => !run.is_recovered() && !run.is_parked(),
        None => matches!(
            incident.policy_decision,
            Some(
                PolicyDecision::Act
                    | PolicyDecision::Hold(
                        AfterService { .. }
                            | Confirming { .. }
                            | Correlating { .. }
                            | LowerLayersFirst { .. }
                            | Tilt { .. }
                            | TooManyAtOnce { .. }
                    )
            )
        ),
    }
}

impl Outage {
    /// Lets one reminder stand for all services that are down. It comes as often as the shortest RTO among them asks for.
    fn remind(&mut self, inputs: Inputs<'_>, incident: &Incident, notice: Notice) -> Notice {
        let rto = inputs.settings.scenario(&incident.scenario).map(|scenario| scenario.rto.get()).unwrap_or_default();
        let (now, interval) = (inputs.now.mono, reminder_interval(rto));
        // The service's own last reminder was a whole interval ago, but may have taken a moment to get here.
        if self.reminded.get(&notice.routes).is_some_and(|at| now.since(*at) + SAME_MESSAGE < interval) {
            return muted(notice);
        }
        self.reminded.insert(notice.routes.clone(), now);
        let others = Recovery::of(inputs, incident.event_id()).down;
        let others: Vec<&str> = others
            .into_iter()
            .filter(|other| Some(*other) != service_of(inputs, incident))
            .map(ServiceName::as_str)
            .collect();
        match others.is_empty() {
            true => notice,
            false => Notice { subject: Addition::OthersAreDown(&others).after(&notice.subject), ..notice },
        }
    }

    /// Returns a page once no service is on its way any more, and until then the progress now and then.
    fn take_due(&mut self, inputs: Inputs<'_>, event: &IncidentId) -> Option<Notice> {
        let (newest, progress_at) = self.unreported.as_mut()?;
        let is_settled = !inputs.ledger.open_in(&Group::Event(event.clone())).any(|open| is_under_way(inputs, open));
        if !is_settled && inputs.now.mono < *progress_at {
            return None;
        }
        *progress_at = inputs.now.mono + PROGRESS_INTERVAL;
        let recovery = Recovery::of(inputs, event);
        let notice = Notice {
            at: inputs.now.wall,
            importance: Importance::Page,
            subject: recovery.subject(inputs).into_line(),
            body: body(&recovery.lines),
            routes: recovery.routes.map(Vec::from_iter),
            ..newest.clone()
        };
        if !is_settled {
            return Some(demoted(notice));
        }
        (self.unreported, self.reported) = (None, recovery.back.into_iter().cloned().collect());
        Some(notice)
    }
}

/// The services of an event that are back, and those that are not.
#[derive(Default)]
struct Recovery<'a> {
    back: BTreeSet<&'a ServiceName>,
    down: BTreeSet<&'a ServiceName>,
    /// The region that is lost.
    lost: Option<RegionName>,
    regions: BTreeSet<&'a str>,
    longest: Duration,
    lines: Vec<String>,
    /// The receivers of all its incidents; `None` for every receiver.
    routes: Option<BTreeSet<RouteName>>,
}

impl<'a> Recovery<'a> {
    fn of(inputs: Inputs<'a>, event: &IncidentId) -> Self {
        let mut recovery = Self { routes: Some(BTreeSet::new()), ..Self::default() };
        for incident in event_incidents(inputs.ledger, event, None).iter().filter(|incident| !is_explained(incident)) {
            let Some(service) = service_of(inputs, incident) else { continue };
            recovery.lost = recovery.lost.or_else(|| incident.objectives.as_ref()?.region.clone());
            match (&mut recovery.routes, incident_receivers(inputs.settings, incident)) {
                (Some(all), Some(own)) => all.extend(own),
                (all, _) => *all = None,
            }
            let run = inputs.ledger.newest_run_of(incident);
            let Some(recovered) = incident.recovered_at(run) else {
                recovery.down.insert(service);
                continue;
            };
            let downtime = recovered.since(incident.outage_start);
            let mut line = SummaryLine::Back { service, downtime };
            if let Some(run) = run.filter(|run| has_moved(run)) {
                line = SummaryLine::BackByRun { service, downtime, rto: run.rto, run: &run.id };
                recovery.regions.extend(inputs.ledger.active_region(service).map(|region| region.as_str()));
            }
            recovery.longest = recovery.longest.max(downtime);
            recovery.lines.push(line.to_string());
            recovery.back.insert(service);
        }
        recovery.back.retain(|service| !recovery.down.contains(service));
        recovery.lines.sort();
        recovery
    }

    fn subject(&self, inputs: Inputs<'_>) -> Headline {
        let (after, to) = (self.longest, &Vec::from_iter(self.regions.iter().copied()));
        let down: Vec<&str> = self.down.iter().map(|service| service.as_str()).collect();
        let is_unprotected =
            self.back.iter().any(|service| only_lost_standby(inputs.settings, inputs.ledger, service).is_some());
        let fact = match down.is_empty() {
            true => RegionFact::AllBack { services: self.back.len(), after, to, is_unprotected },
            false => RegionFact::SomeBack { back: self.back.len(), down: &down, after, to },
        };
        fact.of(self.lost.as_ref())
    }
}
