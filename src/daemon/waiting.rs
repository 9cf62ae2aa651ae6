//! The alerts of what waits for a person: each is resolved once the status shows that it waits no more.

use std::collections::{BTreeMap, BTreeSet};

use super::notices::{Purpose, Route};
use crate::notify::{Wait, own_alert};
use crate::ports::Addressed;
use kernel::Brain;
use kernel::model::{Decision, Importance, Notice, NoticeKind, Now};
use kernel::report::view::{StatusView, StepStateView};

#[derive(Default)]
pub(super) struct Waiting {
    /// The alerts that may be open. They are known from the status too, since an earlier process or another member may
    /// have opened them.
    open: BTreeSet<String>,
    /// The ends that are not in the outbox yet.
    ends: BTreeMap<String, Addressed>,
}

impl Waiting {
    /// Notes what was told: it may be answered before a status shows it.
    pub(super) fn told(&mut self, notices: &[Addressed]) {
        for alert in notices.iter().filter_map(|told| own_alert(&told.notice)) {
            self.ends.remove(&alert);
            self.open.insert(alert);
        }
    }

    /// What is to be told now.
    pub(super) fn ends(&mut self) -> Vec<Addressed> {
        std::mem::take(&mut self.ends).into_values().collect()
    }

    /// Ends the alerts that wait no more. `view` is newer than all that was told.
    pub(super) fn see(&mut self, view: &StatusView, (brain, at): (&Brain, Now), routes: &[Route]) {
        let pagers: Vec<String> =
            routes.iter().filter(|route| route.purpose == Purpose::Pager).map(|route| route.name.clone()).collect();
        if pagers.is_empty() {
            return self.open.clear();
        }
        let mut now = waits(view, brain);
        if brain.waits_for_second(at) {
            now.extend(self.open.iter().filter(|alert| alert.ends_with(&Wait::Question.of(""))).cloned());
        }
        let before = std::mem::replace(&mut self.open, now);
        let end = |alert: &String| {
            // As loud as its beginning, so that both keep their order in the outbox.
            let notice = Notice::of_daemon(
                view.at,
                NoticeKind::IncidentClosed,
                Importance::Page,
                format!("{alert} waits no more"),
            );
            Addressed { routes: pagers.clone(), notice: Notice { incident: Some(alert.as_str().into()), ..notice } }
        };
        self.ends.retain(|alert, _| !self.open.contains(alert));
        self.ends.extend(before.difference(&self.open).map(|alert| (alert.clone(), end(alert))));
    }
}

fn waits(view: &StatusView, brain: &Brain) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for incident in brain.ledger().open_incidents() {
        let event = incident.event_id().as_str();
        // A failover by hand answers it too.
        let is_running =
            incident.run.as_ref().and_then(|run| brain.ledger().runs.get(run)).is_some_and(|run| run.ended.is_none());
        let is_asked = brain.is_unanswered(incident) || matches!(incident.decision, Some(Decision::AskApproval { .. }));
        if is_asked && !is_running {
            all.insert(Wait::Question.of(event));
        }
        if brain.is_escalated(incident) {
            all.insert(Wait::Escalation.of(event));
        }
    }
    for run in view.active_runs() {
        for step in &run.steps {
            match (step.state, step.kind.as_str()) {
                (StepStateView::Parked, _) => all.insert(Wait::Stopped.of(run.id.as_str())),
                (StepStateView::Waiting, "approval" | "task") => all.insert(Wait::Question.of(run.id.as_str())),
                _ => false,
            };
        }
    }
    all
}
