//! The alerts that follow from the journal, and notices that open them at a receiver that lacks them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::journal::queries::{has_active_run, has_approval_request, name_to_answer};
use crate::journal::state::incident::Incident;
use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::{
    Alert, AlertCause, AlertKey, ApprovalScope, Importance, IncidentId, Notice, NoticeKind, Now, PolicyDecision,
    RouteName, RunResult, Settings, Work,
};
use crate::notify::duties::open_duties;
use crate::notify::escalation::is_escalating;
use crate::notify::inputs::NotifyInputs;
use crate::notify::notices::{about, build_notice, failed_region};
use crate::notify::public_status::{open_outages, outage_notices};
use crate::notify::receivers::{incident_receivers, initial_receivers, severity_settings};
use crate::notify::situation::{shared_event, summarize};
use crate::wording::{OutageFact, ServiceFact};

/// Time for which a page stays open if its cause has no end to observe, such as a failed run.
pub const EVENT_ALERT_TTL: Duration = Duration::from_secs(24 * 3600);

/// Adds the keys of the alerts whose cause the journal shows.
pub(crate) fn add_journal_alerts(inputs: NotifyInputs<'_>, now: Now, open: &mut BTreeSet<AlertKey>) {
    let NotifyInputs { settings, ledger, .. } = inputs;
    for incident in ledger.open_incidents() {
        let key = |cause| AlertKey::new(cause, incident.alert_id());
        open.insert(key(AlertCause::Incident));
        if needs_approval(settings, ledger, incident) {
            open.insert(key(AlertCause::Question));
        }
        if is_escalated(settings, ledger, incident) {
            open.insert(key(AlertCause::Escalation));
        }
    }
    open.extend(open_outages(inputs).map(|id| AlertKey::new(AlertCause::Outage, id)));
    ledger.active_runs().chain(ledger.waiting_drill()).for_each(|run| add_run_alerts(run, open));
    let recent = ledger.index.last_finished().map(|(_, last)| &last.any);
    let recent = recent.filter(|(ended, _)| now.wall.since(*ended) < EVENT_ALERT_TTL);
    let failed = recent.filter_map(|(_, run)| ledger.runs.get(run)).filter(|run| has_failed(run));
    open.extend(failed.map(|run| AlertKey::new(AlertCause::Run, &run.id)));
    for run in ledger.index.runs_with_tasks().map(|run| &ledger.runs[run]) {
        let steps = run.open_tasks().map(|index| &run.plan.steps[index].name);
        open.extend(steps.map(|step| AlertKey::of_step(AlertCause::Task, &run.id, step)));
    }
    open.extend(open_duties(ledger).iter().map(|duty| AlertKey::of_duty(&duty.incident, &duty.duty)));
    let over_budget = ledger.out_of_reach.iter().filter(|scenario| settings.scenario(scenario).is_some());
    open.extend(over_budget.map(|scenario| AlertKey::new(AlertCause::Budget, scenario)));
    let conflicts = ledger.roles.iter().filter(|(_, roles)| roles.conflict.is_some());
    open.extend(conflicts.map(|(service, _)| AlertKey::new(AlertCause::Conflict, service)));
    for (service, pending) in &ledger.resizes {
        let paged = pending.iter().filter(|resize| resize.has_paged);
        open.extend(paged.map(|resize| AlertKey::new(AlertCause::Run, resize.sizing.run_key(service))));
    }
    if ledger.paused.is_some() {
        open.insert(AlertCause::Paused.into());
    }
}

/// Returns those of `keys` that the journal proves to be settled: the service is back, the question is answered, or the
/// run goes on. An incident or a run that it does not know proves nothing.
pub(crate) fn settled_alerts(inputs: NotifyInputs<'_>, now: Now, mut keys: BTreeSet<AlertKey>) -> BTreeSet<AlertKey> {
    let (ledger, mut open) = (inputs.ledger, BTreeSet::new());
    add_journal_alerts(inputs, now, &mut open);
    let down =
        ledger.open_incidents().filter(|incident| incident.recovered_at(ledger.newest_run_of(incident)).is_none());
    let down: BTreeSet<&str> =
        down.flat_map(|incident| [incident.alert_id().as_str(), incident.event_id().as_str()]).collect();
    keys.retain(|key| {
        let id = key.owner();
        let is_known = ledger.incidents.get(&id.into()).is_some() || ledger.runs.get(&id.into()).is_some();
        // An incident stays open until its region returns.
        is_known && if key.cause == AlertCause::Incident { !down.contains(id) } else { !open.contains(key) }
    });
    keys
}

fn add_run_alerts(run: &RunLedger, open: &mut BTreeSet<AlertKey>) {
    open.insert(AlertKey::new(AlertCause::Run, &run.id));
    if run.abort.is_none() && !run.is_recovered() {
        open.insert(AlertKey::new(AlertCause::Overdue, &run.id));
    }
    for index in run.step_indexes().filter(|index| !run.steps[*index].is_finished()) {
        let step = &run.plan.steps[index];
        if matches!(run.steps[index].state, StepState::Parked { .. }) {
            open.insert(AlertKey::new(AlertCause::Stopped, &run.id));
        } else if matches!(step.work, Work::Approval { .. } | Work::Task { .. }) && run.is_step_ready(index) {
            open.insert(AlertKey::of_step(AlertCause::Question, &run.id, &step.name));
        }
    }
}

/// True for a run without an incident that was aborted, or a drill that left changes. The incident's alert covers the
/// other runs.
fn has_failed(run: &RunLedger) -> bool {
    let is_aborted = matches!(run.ended, Some((RunResult::Aborted, _)));
    run.incident.is_none() && (is_aborted || (run.is_drill() && !run.remaining_changes().is_empty()))
}

/// True while an approval request is unanswered, even if the decision is on hold. A manual failover also answers it.
fn needs_approval(settings: &Settings, ledger: &Ledger, incident: &Incident) -> bool {
    let is_asked = has_approval_request(settings, ledger, incident) || incident.is_asked_despite_restraint();
    let is_unanswered = is_asked && incident.answered.is_none();
    let required = settings.scenario(&incident.scenario).map_or(1, |scenario| scenario.approvals as usize);
    let is_partial = incident.run.is_none() && (1..required).contains(&incident.approvals.len());
    (is_unanswered || is_partial || matches!(incident.policy_decision, Some(PolicyDecision::AskApproval { .. })))
        && !has_active_run(ledger, incident)
}

/// True if a level with a delay was paged, or the response is overdue, and the escalation continues.
fn is_escalated(settings: &Settings, ledger: &Ledger, incident: &Incident) -> bool {
    let has_paged = incident.told.unanswered || incident.told.rungs.iter().any(|after| !after.get().is_zero());
    has_paged && (incident.told.answered.is_none() || is_escalating(settings, ledger, incident))
}

/// Returns notices that state the open incidents, with their approval requests, escalations and public status.
/// `is_quiet` says whether an incident opens without a page.
pub(crate) fn restate_incidents(
    inputs: NotifyInputs<'_>,
    now: Now,
    is_quiet: impl Fn(&Incident) -> bool,
) -> Vec<Notice> {
    let NotifyInputs { settings, ledger, .. } = inputs;
    let mut events: BTreeMap<&IncidentId, Vec<&Incident>> = BTreeMap::new();
    ledger.open_incidents().for_each(|incident| events.entry(incident.alert_id()).or_default().push(incident));
    let mut notices = outage_notices(inputs, now);
    for mut incidents in events.into_values() {
        incidents.sort_unstable_by_key(|incident| (is_quiet(incident), &incident.id));
        let notice = |kind, importance, incident: &Incident, fact: OutageFact<'_>| {
            let subject = fact.of_outage(about(settings, incident), failed_region(settings, ledger, incident));
            build_notice(inputs, now, kind, importance, Some(incident), subject)
        };
        let first = incidents[0];
        let importance = if is_quiet(first) { Importance::Info } else { Importance::Page };
        let opened = notice(
            NoticeKind::IncidentOpened,
            importance,
            first,
            OutageFact::StillOpen { known: &summarize(inputs, now, first).known },
        );
        notices.push(Notice { routes: initial_receivers(settings, first), ..opened });
        notices.extend(incidents.iter().find_map(|incident| {
            let fact = OutageFact::Acknowledged { id: None, by: incident.acknowledged_by.as_ref()? };
            Some(notice(NoticeKind::IncidentAcknowledged, Importance::Info, incident, fact))
        }));
        notices.extend(incidents.iter().find_map(|incident| {
            let request = incident.asked.as_ref().filter(|request| now.wall < request.until)?;
            needs_approval(settings, ledger, incident).then(|| {
                let id = &name_to_answer(ledger, incident);
                let fact = OutageFact::StillAsking { id, now: now.wall, until: request.until };
                let scope = ApprovalScope {
                    plan_hash: request.plan_hash.clone(),
                    epoch: request.epoch,
                    until: request.until,
                    event: shared_event(inputs.notifier, incident),
                };
                Notice { approval: Some(scope), ..notice(NoticeKind::ApprovalAsked, Importance::Page, incident, fact) }
            })
        }));
        if let Some(incident) = incidents.iter().find(|incident| is_escalated(settings, ledger, incident)) {
            let fact = OutageFact::StillEscalated { id: &name_to_answer(ledger, incident) };
            let routes = escalation_receivers(settings, incident);
            notices.push(Notice { routes, ..notice(NoticeKind::Escalated, Importance::Page, incident, fact) });
        }
    }
    notices
}

/// Returns a notice for each plan that does not fit its RTO.
pub(crate) fn restate_budgets(inputs: NotifyInputs<'_>, now: Now) -> impl Iterator<Item = Notice> {
    inputs.ledger.out_of_reach.iter().filter_map(move |name| {
        let scenario = inputs.settings.scenario(name)?;
        let plan = scenario.plan.as_ref()?;
        let subject =
            ServiceFact::TooSlow { scenario: name, plan, rto: scenario.rto, measured: None }.of(scenario.label());
        let notice = build_notice(inputs, now, NoticeKind::Budget, Importance::Page, None, subject);
        let notice = Notice { scenario: Some(name.clone()), severity: Some(scenario.severity.clone()), ..notice };
        Some(notice.with_alert(Alert::firing(AlertKey::new(AlertCause::Budget, name))))
    })
}

/// Returns the receivers that the escalation has paged.
fn escalation_receivers(settings: &Settings, incident: &Incident) -> Option<Vec<RouteName>> {
    if incident.told.unanswered {
        return incident_receivers(settings, incident);
    }
    let levels = severity_settings(settings, incident)?.escalate.iter();
    let paged = levels.filter(|level| !level.after.get().is_zero() && incident.told.rungs.contains(&level.after));
    Some(paged.flat_map(|level| level.routes.clone()).collect())
}
