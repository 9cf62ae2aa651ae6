//! `failoverd incidents` and `failoverd ack`, and the lookup of the incident that a command line refers to.

use crate::api::client::ClientError;
use crate::cli::context::{Context, DEFAULT_ROW_LIMIT, now};
use crate::cli::exit::{Exit, Failure, not_found};
use crate::cli::render::operate::incident::{render_incident, render_incidents};
use crate::cli::render::style::truncation_note;
use kernel::OperatorCommand;
use kernel::model::{Decision, EventName, IncidentId};
use kernel::report::view::{IncidentView, ScenarioView};
use kernel::wording::names::scenario_title;

/// Runs `failoverd incidents [ID]`.
pub(crate) async fn incidents(context: &Context, id: Option<&str>, limit: Option<usize>) -> Result<(), Failure> {
    if let Some(id) = id {
        let incident = fetch_incident(context, id).await?;
        let scenario = match incident.approval {
            Some(_) => context.client.explain(Some(&incident.scenario)).await.unwrap_or_default().pop(),
            None => None,
        };
        let shown = with_deadline_shown(&incident, scenario.as_ref());
        return context.print_view(&incident, || render_incident(&shown, now(), &context.style));
    }
    let max_rows = context.row_limit(limit);
    let incidents = context.client.newest_incidents(max_rows).await?;
    context.print_view(&incidents, || {
        render_incidents(&incidents, now(), &context.style) + &truncation_note(incidents.len(), max_rows, limit)
    })
}

/// The journal has the time at which `on_no_answer` applies. People are told the one that meets the RTO.
pub(super) fn with_deadline_shown(incident: &IncidentView, scenario: Option<&ScenarioView>) -> IncidentView {
    let mut shown = incident.clone();
    if let Some(Decision::AskApproval { until }) = scenario.and_then(|scenario| scenario.decision.as_ref()) {
        shown.decision = Some(Decision::AskApproval { until: *until });
        shown.approval.iter_mut().for_each(|approval| approval.until = *until);
    }
    shown
}

/// Runs `failoverd ack`.
pub(crate) async fn ack(context: &Context, incident: Option<&str>) -> Result<(), Failure> {
    let event = match incident {
        Some(name) => EventName::parse(name),
        None => only_event(&context.client.open_incidents().await?),
    };
    if let Some(event) = event {
        return context.submit(OperatorCommand::AckEvent { event }).await.map(drop);
    }
    let incident = resolve_incident(context, incident, "is open", |_| true).await?;
    context.submit(OperatorCommand::Ack { incident }).await.map(drop)
}

/// Returns the event if there are several incidents and all belong to it.
fn only_event(incidents: &[IncidentView]) -> Option<EventName> {
    let event = incidents.get(1)?.event_name();
    incidents.iter().all(|incident| incident.event_name() == event).then_some(event)
}

/// Fetches an incident by ID. If it does not exist, the error suggests the nearest ID.
pub(super) async fn fetch_incident(context: &Context, id: &str) -> Result<IncidentView, Failure> {
    match context.client.incident(&id.into()).await {
        Err(ClientError::Refused(refusal)) if refusal.code == "not_found" => {
            let incidents = context.client.newest_incidents(DEFAULT_ROW_LIMIT).await?;
            Err(not_found("incident", id, incidents.iter().map(|incident| incident.id.as_str())))
        }
        // An older daemon only serves the full list.
        Err(ClientError::Refused(refusal)) if refusal.code == "no_route" => {
            let incidents = context.client.incidents().await?;
            let matching = incidents.iter().find(|incident| incident.id.as_str() == id).cloned();
            matching.ok_or_else(|| not_found("incident", id, incidents.iter().map(|incident| incident.id.as_str())))
        }
        other => Ok(other?),
    }
}

/// Returns the named incident, or the only open one that matches.
pub(super) async fn resolve_incident(
    context: &Context,
    incident_id: Option<&str>,
    description: &str,
    predicate: impl Fn(&IncidentView) -> bool,
) -> Result<IncidentId, Failure> {
    match incident_id {
        // Skip the lookup, because the daemon gives a better error message.
        Some(id) => Ok(id.into()),
        None => {
            let incidents = context.client.open_incidents().await?;
            select_incident(&incidents, None, description, |incident| incident.closed.is_none() && predicate(incident))
                .map(|candidate| candidate.id.clone())
        }
    }
}

/// Returns the incident with this ID, or the only one that matches.
pub(super) fn select_incident<'a>(
    incidents: &'a [IncidentView],
    incident_id: Option<&str>,
    description: &str,
    predicate: impl Fn(&IncidentView) -> bool,
) -> Result<&'a IncidentView, Failure> {
    if let Some(id) = incident_id {
        let found = incidents.iter().find(|incident| incident.id.as_str() == id);
        return found.ok_or_else(|| not_found("incident", id, incidents.iter().map(|incident| incident.id.as_str())));
    }
    let matching: Vec<&IncidentView> = incidents.iter().filter(|incident| predicate(incident)).collect();
    match matching.as_slice() {
        [candidate] => Ok(candidate),
        [] => Err(Failure::new(Exit::Failed, "not_found", format!("no incident {description} now"))),
        several => {
            let ids: Vec<String> = several
                .iter()
                .map(|candidate| {
                    format!("{} ({})", candidate.id, scenario_title(&candidate.scenario, candidate.service.as_ref()))
                })
                .collect();
            Err(Failure::usage(format!("more than one incident {description}; name one of: {}", ids.join(", "))))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::sample::incident;

    #[test]
    fn sole_incident_need_not_be_named() {
        let waiting = incident();
        let mut other = incident();
        other.id = "INC-20260730-002".into();
        other.approval = None;
        let is_pending = |incident: &IncidentView| incident.approval.is_some();
        let both = [waiting.clone(), other.clone()];
        assert_eq!(select_incident(&both, None, "waits", is_pending).expect("one").id, waiting.id);
        assert_eq!(select_incident(&both, Some("INC-20260730-002"), "waits", is_pending).expect("named").id, other.id);
        assert_eq!(select_incident(&[other], None, "waits", is_pending).expect_err("none").exit, Exit::Failed);
        let error = select_incident(&[waiting.clone(), waiting], None, "waits", is_pending).expect_err("two");
        assert!(error.exit == Exit::Usage && error.message.contains("(regional-outage)"), "{}", error.message);
    }
}
