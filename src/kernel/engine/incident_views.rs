//! Builds the views of escalations and declared incidents.

use crate::journal::state::incident::Incident;
use crate::journal::writer::Journal;
use crate::model::{EscalationLevel, Now};
use crate::report::view::{DeclaredView, EscalationView};

impl Journal {
    /// Returns the escalation state of the open incidents whose severity is configured, oldest first.
    pub(crate) fn escalations(&self, now: Now) -> Vec<EscalationView> {
        let mut open: Vec<&Incident> = self.ledger.open_incidents().collect();
        open.sort_unstable_by_key(|incident| &incident.id);
        open.into_iter().filter_map(|incident| self.escalation_view(now, incident)).collect()
    }

    /// Returns the open incidents that operators declared, oldest first.
    pub(crate) fn declared_incidents(&self) -> Vec<DeclaredView> {
        let view = |incident: &Incident| {
            let declared = incident.declared.clone()?;
            Some(DeclaredView {
                incident: incident.id.clone(),
                severity: incident.severity.clone(),
                what: declared.what,
                since: incident.outage_start,
                by: declared.by,
                public: declared.public,
            })
        };
        let mut views: Vec<DeclaredView> = self.ledger.open_incidents().filter_map(view).collect();
        views.sort_unstable_by(|a, b| a.incident.cmp(&b.incident));
        views
    }

    fn escalation_view(&self, now: Now, incident: &Incident) -> Option<EscalationView> {
        let severity = self.severity_settings(incident)?;
        let age = self.incident_age(now, incident);
        let at = |due: std::time::Duration| now.wall.minus(age) + due;
        let was_notified = |level: &&EscalationLevel| incident.told.rungs.contains(&level.after);
        let awaits_response = incident.told.answered.is_none();
        let next = severity.escalate.iter().find(|level| !was_notified(level)).filter(|_| self.is_escalating(incident));
        let situation = self.situation(now, incident);
        Some(EscalationView {
            incident: incident.id.clone(),
            scenario: incident.scenario.clone(),
            severity: incident.severity.clone(),
            stage: situation.stage,
            answered_by: situation.answered_by,
            respond_by: severity.respond_within.filter(|_| awaits_response).map(|within| at(within.get())),
            unanswered: awaits_response && incident.told.unanswered,
            told: severity.escalate.iter().filter(was_notified).map(EscalationLevel::label).collect(),
            next: next.map(|level| (level.label(), at(level.after.get()))),
            updates: incident.told.updates,
            next_update: situation.next_update,
        })
    }
}
