//! Tracks pager alerts for things that wait for an operator, and resolves each once the status shows that the wait is
//! over.

use std::collections::{BTreeMap, BTreeSet};

use super::notices::{ReceiverKind, Route};
use kernel::Engine;
use kernel::model::{Decision, Importance, Notice, NoticeKind, Now};
use kernel::report::view::{StatusView, StepStateView};
use providers::notify::{WaitReason, dedicated_alert};
use providers::sdk::traits::AddressedNotice;

#[derive(Default)]
pub(crate) struct OpenAlerts {
    /// The alerts that may be open. They are also derived from the status, because an earlier process or another member
    /// may have opened them.
    open: BTreeSet<String>,
    /// Resolutions that are not yet in the outbox.
    resolutions: BTreeMap<String, AddressedNotice>,
}

impl OpenAlerts {
    /// Records the alerts that these notices open, because one may be answered before any status shows it.
    pub(crate) fn record_sent(&mut self, notices: &[AddressedNotice]) {
        for alert in notices.iter().filter_map(|addressed| dedicated_alert(&addressed.notice)) {
            self.resolutions.remove(&alert);
            self.open.insert(alert);
        }
    }

    /// Takes the resolutions that are ready to send.
    pub(crate) fn take_resolutions(&mut self) -> Vec<AddressedNotice> {
        std::mem::take(&mut self.resolutions).into_values().collect()
    }

    /// Resolves the alerts that no longer wait. `view` must be newer than all recorded notices.
    pub(crate) fn reconcile(&mut self, view: &StatusView, (engine, at): (&Engine, Now), routes: &[Route]) {
        let pagers: Vec<String> =
            routes.iter().filter(|route| route.kind == ReceiverKind::Pager).map(|route| route.name.clone()).collect();
        if pagers.is_empty() {
            return self.open.clear();
        }
        let mut current = waiting_alerts(view, engine);
        if engine.awaits_second_approver(at) {
            current.extend(
                self.open.iter().filter(|alert| alert.ends_with(&WaitReason::Question.alert_name(""))).cloned(),
            );
        }
        let previous = std::mem::replace(&mut self.open, current);
        let resolve = |alert: &String| {
            // Use the importance of the opening notice, so that both keep their order in the outbox.
            let notice = Notice::for_daemon(
                view.at,
                NoticeKind::IncidentClosed,
                Importance::Page,
                format!("{alert} waits no more"),
            );
            AddressedNotice {
                routes: pagers.clone(),
                notice: Notice { incident: Some(alert.as_str().into()), ..notice },
            }
        };
        self.resolutions.retain(|alert, _| !self.open.contains(alert));
        self.resolutions.extend(previous.difference(&self.open).map(|alert| (alert.clone(), resolve(alert))));
    }
}

fn waiting_alerts(view: &StatusView, engine: &Engine) -> BTreeSet<String> {
    let mut alerts = BTreeSet::new();
    for incident in engine.ledger().open_incidents() {
        let event = incident.event_id().as_str();
        // A manual failover also answers the approval request.
        let is_running =
            incident.run.as_ref().and_then(|run| engine.ledger().runs.get(run)).is_some_and(|run| run.ended.is_none());
        let needs_approval =
            engine.is_unanswered(incident) || matches!(incident.decision, Some(Decision::AskApproval { .. }));
        if needs_approval && !is_running {
            alerts.insert(WaitReason::Question.alert_name(event));
        }
        if engine.is_escalated(incident) {
            alerts.insert(WaitReason::Escalation.alert_name(event));
        }
    }
    for run in view.active_runs() {
        for step in &run.steps {
            match (step.state, step.kind.as_str()) {
                (StepStateView::Parked, _) => alerts.insert(WaitReason::Stopped.alert_name(run.id.as_str())),
                (StepStateView::Waiting, "approval" | "task") => {
                    alerts.insert(WaitReason::Question.alert_name(run.id.as_str()))
                }
                _ => false,
            };
        }
    }
    alerts
}
