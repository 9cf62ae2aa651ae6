//! Brings the receivers that keep alerts to the desired state: an alert is open there while its cause lasts.
//!
//! Notices open alerts. [`OpenAlerts`] records where, and queues a resolution once the cause has ended. After a start, a
//! reload or a change of leader it also queues the open alerts that a receiver lacks. All of that goes through the
//! outbox, which keeps the order.
//!
//! A follower notes the alerts that its leader may have opened, so that it can resolve them if it takes over.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::alert_source::AlertSource;
use super::notices::{NoticeDispatcher, resolution};
use super::route::{ReceiverKind, Route};
use kernel::model::{
    Alert, AlertCause, AlertKey, AlertLabels, AlertStatus, Importance, IncidentId, MonoTime, Notice, Now,
};
use kernel::notify::alerts::EVENT_ALERT_TTL;
use kernel::{Engine, Membership};
use providers::sdk::traits::AddressedNotice;

/// Time for which an informational alert stays open if its cause has no end to observe.
const INFO_ALERT_TTL: Duration = Duration::from_secs(15 * 60);
/// Further alerts of a cause that can storm share one key.
const MAX_ALERTS_PER_CAUSE: usize = 5;
/// A follower resolves what it opened as leader only after this time, because its copy of the journal may lag.
const FOLLOWER_GRACE: Duration = Duration::from_secs(30);
/// Time for which a follower remembers an ended alert, whose resolution the leader may not have delivered.
const INHERITED_RETENTION: Duration = Duration::from_secs(15 * 60);
/// A condition that was unknown for less than this has not paged.
const MIN_INHERITED_UNKNOWN: Duration = Duration::from_secs(8);
/// Interval between evaluations while no receiver keeps alerts.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);

/// An alert that is open, or may be open at some receiver.
struct Tracked {
    labels: AlertLabels,
    /// The newest notice, unless the engine can restate it.
    notice: Option<Box<Notice>>,
    /// The receivers that have it or will get it from the outbox.
    receivers: BTreeSet<String>,
    /// True if another process may have opened it at any receiver.
    is_inherited: bool,
    since: MonoTime,
    /// The time since which its cause has ended.
    ended: Option<MonoTime>,
}

/// The alerts that have been opened and not resolved.
pub(crate) struct OpenAlerts {
    source: AlertSource,
    tracked: BTreeMap<AlertKey, Tracked>,
    /// True if receivers may lack open alerts.
    needs_sync: bool,
    next_evaluation: MonoTime,
}

impl OpenAlerts {
    pub(crate) fn new(source: AlertSource) -> Self {
        Self { source, tracked: BTreeMap::new(), needs_sync: true, next_evaluation: MonoTime::ZERO }
    }

    /// Reads from the outbox where alerts are open. Call it at the start, and when the receivers have changed.
    pub(crate) fn restore(&mut self, engine: &Engine, now: Now, notices: &NoticeDispatcher) {
        self.read_outbox(engine, now, notices);
        (self.needs_sync, self.next_evaluation) = (true, MonoTime::ZERO);
    }

    fn read_outbox(&mut self, engine: &Engine, now: Now, notices: &NoticeDispatcher) {
        let Some(open) = notices.alerts_after_delivery() else { return };
        self.tracked.values_mut().for_each(|tracked| tracked.receivers.clear());
        for (route, notice) in open {
            let key = notice.alert().key;
            let tracked = self.track(engine, now, &key, Some(&notice));
            tracked.receivers.insert(route);
            if tracked.notice.is_none() {
                tracked.remember(&key, &notice);
            }
        }
    }

    /// Addresses a notice and records its effect. Appends what must be written to the outbox to `queue`.
    pub(crate) fn send(
        &mut self,
        engine: &Engine,
        now: Now,
        notices: &NoticeDispatcher,
        notice: Notice,
        queue: &mut Vec<AddressedNotice>,
    ) {
        let mut addressed = notices.address(notice);
        let mut alert = addressed.notice.alert();
        let keeps_alerts =
            |name: &String| notices.routes().iter().any(|route| route.name == *name && route.keeps_alerts());
        alert.labels = Some(match alert.status {
            AlertStatus::Firing => {
                alert.key = self.limit_storm(alert.key, &mut addressed.notice);
                let is_page = addressed.notice.importance == Importance::Page;
                // Adding a page to an informational alert would wake nobody.
                if is_page && self.tracked.get(&alert.key).is_some_and(|tracked| !tracked.labels.pages) {
                    let replaced = self.tracked.remove(&alert.key);
                    if alert.key.cause != AlertCause::Outage
                        && let Some(old) = replaced
                    {
                        queue.extend(resolution(now.wall, &alert.key, old.labels, old.receivers));
                    }
                }
                let tracked = self.track(engine, now, &alert.key, Some(&addressed.notice));
                tracked.receivers.extend(addressed.routes.iter().filter(|name| keeps_alerts(name)).cloned());
                tracked.remember(&alert.key, &addressed.notice);
                tracked.ended = None;
                let labels = tracked.labels.clone();
                if tracked.receivers.is_empty() && tracked.notice.is_none() && !tracked.is_inherited {
                    self.tracked.remove(&alert.key);
                }
                labels
            }
            AlertStatus::Acknowledged | AlertStatus::Resolved => {
                let tracked = self.tracked.get(&alert.key);
                // An earlier release or another member may have opened it.
                let may_be_untracked = alert.status == AlertStatus::Resolved
                    && (matches!(
                        alert.key.cause,
                        AlertCause::Incident | AlertCause::Outage | AlertCause::TwoPrimaries
                    ) || tracked.is_some_and(|tracked| tracked.is_inherited));
                addressed.routes.retain(|name| may_be_untracked || !keeps_alerts(name));
                let receivers = tracked.iter().flat_map(|tracked| &tracked.receivers);
                let missing: Vec<String> = receivers.filter(|name| !addressed.routes.contains(name)).cloned().collect();
                addressed.routes.extend(missing);
                let labels = tracked.map(|tracked| tracked.labels.clone());
                if alert.status == AlertStatus::Resolved {
                    self.tracked.remove(&alert.key);
                }
                let opening = Notice { importance: Importance::Page, ..addressed.notice.clone() };
                let cluster = self.source.of_untracked(engine, &alert.key);
                labels.unwrap_or_else(|| AlertLabels { cluster, ..self.labels(engine, &alert.key, Some(&opening)) })
            }
        });
        queue.push(AddressedNotice { notice: addressed.notice.with_alert(alert), routes: addressed.routes });
    }

    /// Notes a notice that the leader sends instead of this follower.
    pub(crate) fn inherit_notice(&mut self, engine: &Engine, now: Now, mut notice: Notice) {
        let alert = notice.alert();
        if alert.status == AlertStatus::Firing && alert.key.cause != AlertCause::Event {
            let key = self.limit_storm(alert.key, &mut notice);
            let tracked = self.track(engine, now, &key, Some(&notice));
            tracked.remember(&key, &notice);
            (tracked.is_inherited, tracked.ended) = (notice.importance == Importance::Page, None);
        }
    }

    /// Notes an alert that another process may have opened.
    pub(crate) fn inherit(&mut self, engine: &Engine, now: Now, key: &AlertKey) {
        self.track(engine, now, key, None).is_inherited = true;
    }

    /// Reports for each tracked alert of a cause that the engine does not know whether that cause lasts.
    pub(crate) fn observe(&mut self, now: Now, cause: AlertCause, mut lasts: impl FnMut(&AlertKey) -> bool) {
        let of_cause = self.tracked.range_mut(AlertKey::from(cause)..).take_while(|(key, _)| key.cause == cause);
        of_cause.for_each(|(key, tracked)| tracked.observe(now, lasts(key)));
    }

    /// Returns the notices that bring the receivers to the desired state.
    pub(crate) fn reconcile(&mut self, engine: &Engine, now: Now, notices: &NoticeDispatcher) -> Vec<AddressedNotice> {
        let is_follower = matches!(engine.membership(), Membership::Follows { .. });
        self.needs_sync |= is_follower;
        notices.set_follower(is_follower);
        notices.late_pages().judge(now.wall, |waiting| engine.settled_alerts(now, waiting));
        if notices.take_outbox_changed() {
            self.read_outbox(engine, now, notices);
        }
        let mut queue = Vec::new();
        let is_needed = notices.routes().iter().any(Route::keeps_alerts);
        if now.mono < self.next_evaluation {
            return queue;
        }
        self.next_evaluation = now.mono + if is_needed { Duration::ZERO } else { IDLE_INTERVAL };
        let has_leader = matches!(engine.membership(), Membership::Follows { leader: Some(_) });
        self.evaluate(engine, now, has_leader && is_needed);
        self.resolve_ended(engine, now, notices.routes(), &mut queue);
        if !is_follower && is_needed && std::mem::take(&mut self.needs_sync) {
            self.sync(engine, now, notices, &mut queue);
        }
        queue
    }

    /// Updates the alerts that the engine observes and those that expire.
    fn evaluate(&mut self, engine: &Engine, now: Now, inherits: bool) {
        if self.tracked.is_empty() && !inherits {
            return;
        }
        let open = engine.open_alerts(now);
        let is_shared =
            |key: &&AlertKey| !key.cause.is_local() && !matches!(key.cause, AlertCause::Takeover | AlertCause::Paused);
        if inherits {
            open.iter().filter(is_shared).for_each(|key| self.inherit(engine, now, key));
        }
        for (key, tracked) in &mut self.tracked {
            use AlertCause as Cause;
            match key.cause {
                // The daemon reports these to `observe`.
                Cause::Readiness | Cause::Protection | Cause::ConfigDrift | Cause::Clock => {}
                Cause::ConfigRejected | Cause::Exited => {}
                Cause::Event => {
                    let ttl = if tracked.labels.pages { EVENT_ALERT_TTL } else { INFO_ALERT_TTL };
                    let lasts = tracked.notice.as_ref().is_some_and(|notice| now.wall.since(notice.at) < ttl);
                    tracked.observe(now, lasts);
                }
                _ => tracked.observe(now, open.contains(key)),
            }
        }
    }

    fn resolve_ended(&mut self, engine: &Engine, now: Now, routes: &[Route], queue: &mut Vec<AddressedNotice>) {
        let is_follower = matches!(engine.membership(), Membership::Follows { .. });
        self.tracked.retain(|key, tracked| {
            let Some(ended) = tracked.ended else { return true };
            let starts_unknown =
                matches!(key.cause, AlertCause::Blind | AlertCause::ProbeDown | AlertCause::TwoPrimaries);
            tracked.is_inherited &= !starts_unknown || ended.since(tracked.since) >= MIN_INHERITED_UNKNOWN;
            let is_responsible = !is_follower || key.cause.is_local();
            if is_responsible && tracked.is_inherited {
                let may_show = |route: &&Route| match key.cause {
                    AlertCause::Outage => route.kind == ReceiverKind::StatusPage,
                    _ => route.is_pager(),
                };
                tracked.receivers.extend(routes.iter().filter(may_show).map(|route| route.name.clone()));
            }
            if is_responsible || (now.mono.since(ended) >= FOLLOWER_GRACE && !engine.is_disconnected()) {
                queue.extend(resolution(now.wall, key, tracked.labels.clone(), std::mem::take(&mut tracked.receivers)));
            }
            let is_remembered = tracked.is_inherited && now.mono.since(ended) < INHERITED_RETENTION;
            !is_responsible && (is_remembered || !tracked.receivers.is_empty())
        });
    }

    /// Queues the open alerts for the receivers that lack them.
    fn sync(&mut self, engine: &Engine, now: Now, notices: &NoticeDispatcher, queue: &mut Vec<AddressedNotice>) {
        let lasting = self.tracked.iter().filter(|(key, _)| key.cause != AlertCause::Event);
        let remembered = lasting.filter_map(|(key, tracked)| {
            Some(Notice::clone(tracked.notice.as_ref()?).with_alert(Alert::firing(key.clone())))
        });
        let restated: Vec<Notice> = remembered.chain(engine.restate_alerts(now)).collect();
        // The receivers that the previous notice was queued for. An acknowledgement follows its incident.
        let mut routes: Vec<String> = Vec::new();
        for mut notice in restated {
            let mut alert = notice.alert();
            if alert.status == AlertStatus::Firing {
                alert.key = self.limit_storm(alert.key, &mut notice);
                let tracked = self.tracked.get(&alert.key);
                let lacks = |route: &&Route| {
                    route.keeps_alerts() && tracked.is_none_or(|tracked| !tracked.receivers.contains(&route.name))
                };
                routes =
                    notices.receivers_of(&notice).into_iter().filter(lacks).map(|route| route.name.clone()).collect();
            }
            if !routes.is_empty() {
                let tracked = self.track(engine, now, &alert.key, Some(&notice));
                tracked.receivers.extend(routes.iter().cloned());
                alert.labels = Some(tracked.labels.clone());
                queue.push(AddressedNotice { routes: routes.clone(), notice: notice.with_alert(alert) });
            }
        }
    }

    /// Returns the shared key of the cause in place of a new one if many of its alerts are open.
    fn limit_storm(&self, key: AlertKey, notice: &mut Notice) -> AlertKey {
        let is_sent = |tracked: &Tracked| tracked.notice.is_some() || !tracked.receivers.is_empty();
        if !key.cause.can_storm() || key.is_many() || self.tracked.get(&key).is_some_and(is_sent) {
            return key;
        }
        let of_cause =
            self.tracked.range(AlertKey::from(key.cause)..).take_while(|(other, _)| other.cause == key.cause);
        let is_page = notice.importance == Importance::Page;
        let mut sent = of_cause.filter(|(_, tracked)| is_sent(tracked) && tracked.labels.pages >= is_page);
        if sent.nth(MAX_ALERTS_PER_CAUSE - 1).is_none() {
            return key;
        }
        notice.body = format!("There are more alerts of this kind: `failoverd status --all`\n{}", notice.body);
        AlertKey::many(key.cause)
    }

    fn track(&mut self, engine: &Engine, now: Now, key: &AlertKey, notice: Option<&Notice>) -> &mut Tracked {
        let is_unsent =
            |tracked: &Tracked| notice.is_some() && tracked.notice.is_none() && tracked.receivers.is_empty();
        let labels = self.tracked.get(key).is_none_or(is_unsent).then(|| self.labels(engine, key, notice));
        let tracked = self.tracked.entry(key.clone()).or_insert_with(|| Tracked {
            labels: AlertLabels::default(),
            notice: None,
            receivers: BTreeSet::new(),
            is_inherited: false,
            since: now.mono,
            ended: None,
        });
        if let Some(labels) = labels {
            tracked.labels = labels;
        }
        tracked
    }

    /// Returns the labels of a new alert. They follow from its key where possible, so that all members agree.
    fn labels(&self, engine: &Engine, key: &AlertKey, notice: Option<&Notice>) -> AlertLabels {
        use AlertCause as Cause;
        if let Some(stored) = notice.and_then(|notice| notice.alert.as_ref()?.labels.clone()) {
            return stored;
        }
        let of_key = match key.cause {
            _ if key.is_many() => Some((None, None)),
            Cause::Incident | Cause::Question | Cause::Escalation => {
                let incident = engine.ledger().incidents.get(&IncidentId::from(key.subject.as_str()));
                incident.map(|incident| (Some(incident.scenario.clone()), Some(incident.severity.clone())))
            }
            Cause::TwoPrimaries | Cause::ProbeDown | Cause::Budget => {
                let scenario = engine.settings().scenario(&key.subject.as_str().into());
                scenario.map(|scenario| (Some(scenario.name.clone()), Some(scenario.severity.clone())))
            }
            Cause::Blind | Cause::Flapping => Some((Some(key.subject.as_str().into()), None)),
            _ => None,
        };
        let of_notice = || notice.map(|notice| (notice.scenario.clone(), notice.severity.clone()));
        let (scenario, severity) = of_key.or_else(of_notice).unwrap_or_default();
        let pages = notice.is_none_or(|notice| notice.importance == Importance::Page);
        AlertLabels { cluster: self.source.of_new(engine, key), scenario, severity, pages }
    }
}

impl Tracked {
    fn observe(&mut self, now: Now, lasts: bool) {
        self.ended = if lasts { None } else { self.ended.or(Some(now.mono)) };
    }

    fn remember(&mut self, key: &AlertKey, notice: &Notice) {
        let is_restated = matches!(key.cause, AlertCause::Incident | AlertCause::Outage | AlertCause::Escalation)
            || notice.approval.is_some();
        // An informational update does not replace the page that a new receiver needs.
        let is_update = self.notice.is_some() && self.labels.pages && notice.importance == Importance::Info;
        if !is_restated && !is_update {
            self.notice = Some(Box::new(notice.clone()));
        }
    }
}
