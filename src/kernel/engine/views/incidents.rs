//! Builds the views of incidents and their escalations.

use crate::decide::approval::count::counted_approvals;
use crate::journal::queries::incident_age;
use crate::journal::state::incident::Incident;
use crate::journal::state::ledger::Ledger;
use crate::model::access::display_name;
use crate::model::{EscalationLevel, Now, Settings};
use crate::notify::escalation::is_escalating;
use crate::notify::inputs::NotifyInputs;
use crate::notify::receivers::severity_settings;
use crate::notify::situation::summarize;
use crate::report::view::{ApprovalView, DeclaredView, EscalationView, IncidentView, TimelineView};
use crate::wording::names::shown_timeline;

/// Returns the escalation state of the open incidents whose severity is configured, oldest first.
pub(crate) fn escalation_views(inputs: NotifyInputs<'_>, now: Now) -> Vec<EscalationView> {
    let mut open: Vec<&Incident> = inputs.ledger.open_incidents().collect();
    open.sort_unstable_by_key(|incident| &incident.id);
    open.into_iter().filter_map(|incident| escalation_view(inputs, now, incident)).collect()
}

/// Returns the open incidents that operators declared, oldest first.
pub(crate) fn declared_incidents(ledger: &Ledger) -> Vec<DeclaredView> {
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
    let mut views: Vec<DeclaredView> = ledger.open_incidents().filter_map(view).collect();
    views.sort_unstable_by(|a, b| a.incident.cmp(&b.incident));
    views
}

fn escalation_view(inputs: NotifyInputs<'_>, now: Now, incident: &Incident) -> Option<EscalationView> {
    let severity = severity_settings(inputs.settings, incident)?;
    let age = incident_age(inputs.times, now, incident);
    let at = |due: std::time::Duration| now.wall.minus(age) + due;
    let was_notified = |level: &&EscalationLevel| incident.told.rungs.contains(&level.after);
    let awaits_response = incident.told.answered.is_none();
    let next = if is_escalating(inputs.settings, inputs.ledger, incident) {
        severity.escalate.iter().find(|level| !was_notified(level))
    } else {
        None
    };
    let situation = summarize(inputs, now, incident);
    Some(EscalationView {
        incident: incident.id.clone(),
        scenario: incident.scenario.clone(),
        severity: incident.severity.clone(),
        stage: situation.stage,
        answered_by: situation.answered_by,
        respond_by: if awaits_response { severity.respond_within.map(|within| at(within.get())) } else { None },
        unanswered: awaits_response && incident.told.unanswered,
        told: severity.escalate.iter().filter(was_notified).map(EscalationLevel::label).collect(),
        next: next.map(|level| (level.label(), at(level.after.get()))),
        updates: incident.told.updates,
        next_update: situation.next_update,
    })
}

/// Builds an incident's view. `needed` is the number of required approvals.
pub(crate) fn incident_view(settings: &Settings, ledger: &Ledger, incident: &Incident, needed: u32) -> IncidentView {
    let at = incident.answered.as_ref().map_or(incident.opened, |response| response.at);
    let counted = counted_approvals(settings, ledger, at, needed, &incident.approvals, |approval| &approval.by);
    // A revocation does not reopen a request that is over.
    let is_over = incident.closed.is_some() || ledger.newest_run_of(incident).is_some_and(|run| run.counts());
    let approvals = if is_over { incident.approvals.len() } else { counted.len() };
    let is_pending = incident.answered.is_none() || (0 < approvals && approvals < needed as usize);
    IncidentView {
        id: incident.id.clone(),
        scenario: incident.scenario.clone(),
        service: incident.service(None).cloned(),
        event: incident.objectives.as_ref().and_then(|objectives| objectives.event.clone()),
        severity: incident.severity.clone(),
        outage_start: incident.outage_start,
        extent: incident.extent.clone(),
        opened: incident.opened,
        closed: incident.closed,
        acknowledged_by: incident.acknowledged_by.clone(),
        decision: incident.policy_decision.clone().map(Into::into),
        approval: match &incident.asked {
            Some(request) if is_pending => Some(ApprovalView {
                plan_hash: request.plan_hash.clone(),
                epoch: request.epoch,
                until: request.until,
                needed,
                given: counted.iter().map(|approval| display_name(&approval.by).to_owned()).collect(),
            }),
            _ => None,
        },
        run: incident.run.clone(),
        timeline: (shown_timeline(&incident.timeline, incident.service(None)).into_iter())
            .map(|(at, text)| TimelineView { at, text })
            .collect(),
    }
}
