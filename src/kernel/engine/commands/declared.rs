//! Incidents that an operator declares and closes, for problems that no probe can detect. Notification, escalation,
//! updates, duties and reports work as for any other incident.

use crate::decide::drills::stop_drill;
use crate::engine::commands::lookup::require_open;
use crate::event::permissions::Authorized;
use crate::event::{Answer, Command, Refusal, RefusalCode, refuse};
use crate::model::{Declaration, Importance, IncidentId, JournalEntry, NoticeKind, Now, Settings, Severity, text};
use crate::notify::context::Emitter;
use crate::notify::duties::assign_duties;
use crate::notify::notices::about;
use crate::notify::public_status::close_public;
use crate::run::context::RunContext;
use crate::wording::drills::DrillInterruption;
use crate::wording::{About, OutageFact};

/// Maximum length of a description, which takes one line in every message.
const MAX_DESCRIPTION_CHARS: usize = 120;

/// Handles `failoverd declare`.
pub(crate) fn declare(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    command: &Command,
) -> Result<Answer, Refusal> {
    let Command::Declare { severity, what: description, since, public } = command else {
        return Err(refuse(RefusalCode::Internal, "nothing is declared"));
    };
    validate_severity(cx.settings, severity)?;
    let description = text::escape_line(description.trim()).into_owned();
    match description.chars().count() {
        0 => return Err(refuse(RefusalCode::BadText, "describe in a few words what has happened")),
        length if length > MAX_DESCRIPTION_CHARS => {
            let message = format!("it has {length} characters, and the limit is {MAX_DESCRIPTION_CHARS}: shorten it");
            return Err(refuse(RefusalCode::BadText, message));
        }
        _ => {}
    }
    let outage_start = since.unwrap_or(now.wall);
    if outage_start > now.wall {
        return Err(refuse(RefusalCode::BadTime, format!("{outage_start} is in the future")));
    }
    // Configured scenario names contain no spaces, so this name cannot collide.
    let name = if description.contains(' ') { description.clone() } else { format!("{description} (declared)") };
    if let Some(open) = cx.journal.ledger().open_incident(&name.as_str().into()) {
        return Err(refuse(RefusalCode::NotNow, format!("{} is open, and has the same description", open.id)));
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
    };
    cx.commit_or_refuse(now, entry)?;
    stop_drill(&mut cx.decide_context(), now, DrillInterruption::IncidentDeclared(&id));
    assign_duties(&mut cx.notify_context(), now, severity, &id);
    let incident = cx.journal.ledger().incidents.get(&id).cloned();
    let subject = OutageFact::Declared { by: &by.to_string() }.of(About { severity, name: &name });
    cx.notify(now, NoticeKind::IncidentOpened, Importance::Page, incident.as_ref(), subject);
    let text = format!("{id} is open; `failoverd execute PLAN --incident {id}`, and `failoverd close {id}` at the end");
    Ok(Answer::new(text))
}

fn validate_severity(settings: &Settings, severity: &Severity) -> Result<(), Refusal> {
    let defined: Vec<&str> = settings.severities.iter().map(|defined| defined.name.0.as_str()).collect();
    if defined.is_empty() || defined.contains(&severity.0.as_str()) {
        return Ok(());
    }
    Err(refuse(RefusalCode::NotFound, format!("there is no severity {severity}; there are: {}", defined.join(", "))))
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
        let message = format!(
            "{id} closes automatically when the condition of {} is no longer met",
            cx.settings.label(&incident.scenario)
        );
        return Err(refuse(RefusalCode::NotNow, message));
    }
    if let Some(run) = incident.run.as_ref().filter(|run| cx.journal.ledger().is_active(run)) {
        return Err(refuse(RefusalCode::NotNow, format!("run {run} is active for it: wait for its end, or abort it")));
    }
    text::validate_note(note).map_err(|reason| refuse(RefusalCode::BadNote, reason))?;
    let note = note.map(|note| format!(": {}", text::escape_line(note))).unwrap_or_default();
    let reason = format!("by {by}{note}");
    cx.commit_or_refuse(now, JournalEntry::IncidentClosed { incident: id.clone(), why: reason })?;
    let subject = OutageFact::ConditionOver.of(about(cx.settings, &incident));
    cx.notify(now, NoticeKind::IncidentClosed, Importance::Info, Some(&incident), subject);
    close_public(&mut cx.notify_context(), now, id);
    Ok(Answer::new(format!("{id} is closed")))
}
