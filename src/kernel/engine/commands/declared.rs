//! Incidents that an operator declares and closes, for problems that no probe can detect. Notification, escalation,
//! updates, duties and reports work as for any other incident.

use crate::decide::drills::stop_drill;
use crate::engine::commands::incidents::check_note;
use crate::engine::commands::lookup::require_open;
use crate::event::permissions::Authorized;
use crate::event::{Answer, OperatorCommand, Refusal};
use crate::model::{Declaration, Importance, IncidentId, JournalEntry, NoticeKind, Now, Settings, Severity, text};
use crate::notify::context::Emitter;
use crate::notify::duties::assign_duties;
use crate::notify::notices::about;
use crate::notify::public_status::close_public;
use crate::run::context::RunContext;
use crate::wording::commands::{IncidentAnswer, IncidentRefusal, LookupRefusal, WrongHandler};
use crate::wording::drills::DrillInterruption;
use crate::wording::views::RecordText;
use crate::wording::{About, OutageFact};

/// Maximum length of a description, which takes one line in every message.
const MAX_DESCRIPTION_CHARS: usize = 120;

/// Handles `failoverd declare`.
pub(crate) fn declare(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    command: &OperatorCommand,
) -> Result<Answer, Refusal> {
    let OperatorCommand::Declare { severity, what: description, since, public } = command else {
        return Err(Refusal::new(WrongHandler::Declare));
    };
    validate_severity(cx.settings, severity)?;
    let description = text::escape_line(description.trim()).into_owned();
    match description.chars().count() {
        0 => return Err(Refusal::new(IncidentRefusal::EmptyDescription)),
        length if length > MAX_DESCRIPTION_CHARS => {
            return Err(Refusal::new(IncidentRefusal::LongDescription { length, limit: MAX_DESCRIPTION_CHARS }));
        }
        _ => {}
    }
    let outage_start = since.unwrap_or(now.wall);
    if outage_start > now.wall {
        return Err(Refusal::new(IncidentRefusal::StartInFuture { start: outage_start }));
    }
    // Configured scenario names contain no spaces, so this name cannot collide.
    let name = if description.contains(' ') { description.clone() } else { format!("{description} (declared)") };
    if let Some(open) = cx.journal.ledger().open_incident(&name.as_str().into()) {
        return Err(Refusal::new(IncidentRefusal::SameDescription { incident: &open.id }));
    }
    let id = cx.journal.ledger().next_incident(now.wall);
    let entry = JournalEntry::IncidentOpened {
        incident: id.clone(),
        scenario: name.as_str().into(),
        severity: severity.clone(),
        outage_start,
        votes: Vec::new(),
        replication: Vec::new(),
        extent: None,
        objectives: None,
        declared: Some(Declaration { by: by.to_string(), what: description, public: *public }),
        replaces: None,
    };
    cx.commit_or_refuse(now, entry)?;
    stop_drill(&mut cx.decide_context(), now, DrillInterruption::IncidentDeclared(&id));
    assign_duties(&mut cx.notify_context(), now, severity, &id);
    let incident = cx.journal.ledger().incidents.get(&id).cloned();
    let subject = OutageFact::Declared { by: &by.to_string() }.of(About { severity, name: &name });
    cx.notify(now, NoticeKind::IncidentOpened, Importance::Page, incident.as_ref(), subject);
    Ok(Answer::new(IncidentAnswer::Declared { incident: &id }))
}

fn validate_severity(settings: &Settings, severity: &Severity) -> Result<(), Refusal> {
    let defined: Vec<&str> = settings.severities.iter().map(|defined| defined.name.0.as_str()).collect();
    if defined.is_empty() || defined.contains(&severity.0.as_str()) {
        return Ok(());
    }
    Err(Refusal::new(LookupRefusal::NoSeverity { severity, known: &defined }))
}

/// Handles `failoverd close`.
pub(crate) fn close_declared(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    id: &IncidentId,
    note: Option<&str>,
) -> Result<Answer, Refusal> {
    let incident = require_open(cx.journal.ledger(), id)?;
    if incident.declared.is_none() {
        return Err(Refusal::new(IncidentRefusal::ClosesByItself {
            incident: id,
            name: cx.settings.label(&incident.scenario),
        }));
    }
    if let Some(run) = incident.run.as_ref().filter(|run| cx.journal.ledger().is_active(run)) {
        return Err(Refusal::new(IncidentRefusal::RunActive { run }));
    }
    check_note(note)?;
    let note = note.map(text::escape_line);
    let reason = RecordText::ByOperator { by: &by.to_string(), note: note.as_deref() }.to_string();
    cx.commit_or_refuse(now, JournalEntry::IncidentClosed { incident: id.clone(), why: reason })?;
    let subject = OutageFact::ConditionOver.of(about(cx.settings, &incident));
    cx.notify(now, NoticeKind::IncidentClosed, Importance::Info, Some(&incident), subject);
    close_public(&mut cx.notify_context(), now, id);
    Ok(Answer::new(IncidentAnswer::Closed { incident: id }))
}
