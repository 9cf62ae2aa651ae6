//! The commands that acknowledge an incident, grade it, or complete one of its duties.

use std::collections::BTreeSet;

use crate::engine::commands::lookup::{require_incident, require_open};
use crate::event::permissions::Authorized;
use crate::event::{Answer, Refusal};
use crate::model::text::validate_note;
use crate::model::{DutyName, Grade, Importance, IncidentId, JournalEntry, NoticeKind, Now};
use crate::notify::context::Emitter;
use crate::notify::notices::about;
use crate::run::context::RunContext;
use crate::wording::OutageFact;
use crate::wording::commands::{IncidentAnswer, IncidentRefusal};

pub(crate) fn ack(cx: &mut RunContext<'_>, now: Now, by: Authorized<'_>, id: IncidentId) -> Result<Answer, Refusal> {
    let incident = require_open(cx.journal.ledger(), &id)?;
    if let Some(operator) = incident.acknowledged_by {
        return Ok(Answer::new(IncidentAnswer::AlreadyAcknowledged { by: &operator }));
    }
    acknowledge(cx, now, by, std::slice::from_ref(&id), id.as_str())?;
    Ok(Answer::new(IncidentAnswer::Acknowledged { incident: &id }))
}

/// Acknowledges open incidents, and sends one notice about `subject` for each alert among them. Returns the number that
/// were not acknowledged before.
pub(crate) fn acknowledge(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    ids: &[IncidentId],
    subject: &str,
) -> Result<usize, Refusal> {
    let (mut count, mut alerts) = (0, BTreeSet::new());
    for id in ids {
        if cx.journal.ledger().incidents[id].acknowledged_by.is_some() {
            continue;
        }
        cx.commit_or_refuse(now, JournalEntry::IncidentAcknowledged { incident: id.clone(), by: by.to_string() })?;
        count += 1;
        let incident = &cx.journal.ledger().incidents[id];
        // Each severity has its own receivers.
        if alerts.insert((incident.alert_id().clone(), incident.severity.clone())) {
            let region = incident.objectives.as_ref().and_then(|objectives| objectives.region.as_ref());
            let mut about = about(cx.settings, incident);
            about.name = region.filter(|_| ids.len() > 1).map_or(about.name, |region| region.as_str());
            let subject = OutageFact::Acknowledged { id: Some(subject), by: &by.to_string() }.of(about);
            let incident = incident.clone();
            cx.notify(now, NoticeKind::IncidentAcknowledged, Importance::Info, Some(&incident), subject);
        }
    }
    Ok(count)
}

/// Records an operator's grade for an incident. A later grade replaces an earlier one.
pub(crate) fn grade_incident(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    id: &IncidentId,
    grade: Grade,
    note: Option<String>,
) -> Result<Answer, Refusal> {
    let incident = require_incident(cx.journal.ledger(), id)?;
    if incident.would_act.is_none() {
        return Err(Refusal::new(IncidentRefusal::NothingToGrade { incident: id }));
    }
    if incident.closed.is_none() {
        return Err(Refusal::new(IncidentRefusal::OpenAndNotGradable { incident: id }));
    }
    let previous = incident.grade.as_ref().map(|previous| previous.grade);
    check_note(note.as_deref())?;
    cx.commit_or_refuse(now, JournalEntry::IncidentGraded { incident: id.clone(), grade, by: by.to_string(), note })?;
    Ok(Answer::new(IncidentAnswer::Graded { incident: id, grade, previous }))
}

/// Marks a duty as done.
pub(crate) fn complete_duty(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    id: &IncidentId,
    name: &DutyName,
    note: Option<String>,
) -> Result<Answer, Refusal> {
    let incident = require_incident(cx.journal.ledger(), id)?;
    let tracked = incident.told.duties.iter().find(|tracked| tracked.duty.name == *name);
    let Some(tracked) = tracked else {
        let names: Vec<&str> = incident.told.duties.iter().map(|tracked| tracked.duty.name.as_str()).collect();
        return Err(Refusal::new(IncidentRefusal::NoFollowUp { incident: id, duty: name, known: &names }));
    };
    if let Some((at, operator)) = &tracked.done {
        return Err(Refusal::new(IncidentRefusal::FollowUpAlreadyDone {
            incident: id,
            duty: name,
            at: *at,
            by: operator,
        }));
    }
    check_note(note.as_deref())?;
    let done = JournalEntry::DutyDone { incident: id.clone(), duty: name.clone(), by: by.to_string(), note };
    cx.commit_or_refuse(now, done)?;
    Ok(Answer::new(IncidentAnswer::FollowUpDone { incident: id, duty: name }))
}

pub(crate) fn check_note(note: Option<&str>) -> Result<(), Refusal> {
    validate_note(note).map_err(|error| Refusal::new(IncidentRefusal::LongNote { error: &error }))
}
