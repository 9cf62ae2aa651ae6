//! A configured receiver, and the notices that it accepts.

use std::sync::Arc;

use super::fallback::Fallback;
use super::on_call::add_manual_section;
use kernel::model::{AlertStatus, Audience, Importance, Notice, NoticeKind};
use providers::notify::NotifyFrom;
use providers::sdk::traits::AnyNotifier;

/// The kind of a receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReceiverKind {
    /// A channel that people read.
    Channel,
    /// A pager that keeps each alert until it is resolved.
    Pager,
    /// A pager that loses its alerts when it restarts, so that they are sent again and again.
    Alertmanager,
    /// A public page that keeps an incident for each outage.
    StatusPage,
    /// A bucket that stores incident reports.
    Reports,
}

/// A configured receiver with its notifier.
#[derive(Clone)]
pub(crate) struct Route {
    pub(crate) name: String,
    pub(crate) min_importance: NotifyFrom,
    pub(crate) kind: ReceiverKind,
    pub(crate) audience: Audience,
    pub(crate) fallback: Option<Fallback>,
    /// A hash of the parameters that determine where a pager's alerts are open.
    pub(crate) destination: String,
    /// The URL of the console, if there is one.
    pub(crate) console: Option<String>,
    pub(crate) notifier: Arc<dyn AnyNotifier>,
}

impl Route {
    /// True if the receiver shows open alerts, as opposed to a sequence of messages.
    pub(crate) fn keeps_alerts(&self) -> bool {
        self.is_pager() || self.kind == ReceiverKind::StatusPage
    }

    pub(super) fn is_pager(&self) -> bool {
        matches!(self.kind, ReceiverKind::Pager | ReceiverKind::Alertmanager)
    }

    pub(super) fn fallback_for(&self, notice: &Notice) -> Option<&str> {
        self.fallback.as_ref().filter(|fallback| fallback.takes(notice)).map(Fallback::name)
    }

    /// Returns true if the notice names this receiver or names none.
    pub(super) fn is_addressed_by(&self, notice: &Notice) -> bool {
        notice.routes.as_ref().is_none_or(|routes| routes.iter().any(|route| route.as_str() == self.name))
    }

    pub(super) fn accepts(&self, notice: &Notice) -> bool {
        if self.audience != Audience::Internal || !notice.is_for(Audience::Internal) {
            return notice.is_for(self.audience);
        }
        let event_continues = notice.situation.as_ref().is_some_and(|situation| situation.event_goes_on);
        if notice.kind == NoticeKind::IncidentClosed && event_continues && self.notifier.follows_incidents() {
            // The alert or thread of the regional event goes on.
            return false;
        }
        // The start of these kinds is often informational, so that this receiver has not had it.
        let may_be_unknown =
            matches!(notice.kind, NoticeKind::Readiness | NoticeKind::Protection | NoticeKind::ProbeDown);
        let is_lifecycle = notice.alert().status != AlertStatus::Firing && !may_be_unknown;
        self.min_importance == NotifyFrom::Info
            // An anchor names its own receivers, regardless of their importance filter.
            || notice.kind == NoticeKind::Anchor
            || notice.importance == Importance::Page
            || (is_lifecycle && self.notifier.follows_incidents())
    }

    /// Returns the notice as this receiver gets it.
    pub(crate) fn prepare(&self, mut notice: Notice) -> Notice {
        let follows_incidents = self.notifier.follows_incidents();
        if let Some(situation) = &mut notice.situation {
            if self.audience.is_public() {
                // A public audience sees one outage as one incident.
                notice.incident = situation.outage.take().or(notice.incident);
            } else if follows_incidents && notice.approval.is_none() {
                // A regional event is one thread, but an approval link is valid only for the incident that it names.
                notice.incident = situation.event.take().or(notice.incident);
            }
        }
        if self.audience == Audience::Internal {
            add_manual_section(&mut notice, self.console.as_deref());
        }
        // A receiver that does not get the end of every alert is not given their state.
        if !follows_incidents {
            notice.alert = None;
        }
        notice
    }
}

/// Returns the receivers that get a notice.
pub(super) fn receivers_of<'a>(all: &'a [Route], notice: &Notice) -> Vec<&'a Route> {
    let accepting: Vec<&Route> =
        all.iter().filter(|route| route.kind != ReceiverKind::Reports && route.accepts(notice)).collect();
    let addressed: Vec<&Route> = accepting.iter().copied().filter(|route| route.is_addressed_by(notice)).collect();
    // If none of the named receivers accepts a page, it goes to all that accept it.
    let is_page = notice.importance == Importance::Page && notice.is_for(Audience::Internal);
    let reaches_operators = addressed.iter().any(|route| !route.audience.is_public());
    let mut routes = if reaches_operators || !is_page { addressed } else { accepting };
    if notice.kind == NoticeKind::IncidentClosed && notice.is_for(Audience::Internal) {
        routes.extend(all.iter().filter(|route| route.kind == ReceiverKind::Reports));
    }
    routes
}
