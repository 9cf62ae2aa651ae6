//! Builds notices with the context that their receivers need.

use crate::event::Effect;
use crate::journal::state::run::RunLedger;
use crate::journal::writer::Journal;
use crate::model::text;
use crate::model::time_format::format_clock_seconds;
use crate::model::{Importance, Notice, NoticeKind, Now, RunId, ScenarioName, Severity, Situation};

impl Journal {
    /// Queues a notice, optionally about an incident.
    pub(crate) fn notify(
        &mut self,
        now: Now,
        kind: NoticeKind,
        importance: Importance,
        about: Option<&crate::journal::state::incident::Incident>,
        subject: String,
    ) {
        // Use the incident's current state, because the notice may announce its end.
        let current = about.and_then(|incident| self.ledger.incidents.get(&incident.id));
        let situation = current.map(|incident| {
            let is_internal = !self.is_customer_facing(kind, incident);
            Box::new(Situation { is_internal, ..self.situation(now, incident) })
        });
        let routes = match current {
            Some(incident) => self.incident_receivers(incident),
            None => self.default_receivers(),
        };
        let repeated = about.is_some_and(|incident| self.is_repeated(kind, incident));
        let subject = text::escape_line(&subject).into_owned();
        let importance = if repeated { Importance::Info } else { importance };
        self.effects.push(Effect::Notify(Notice {
            scenario: about.map(|incident| incident.scenario.clone()),
            severity: about.map(|incident| incident.severity.clone()),
            incident: about.map(|incident| incident.id.clone()),
            run: about.and_then(|incident| incident.run.clone()),
            body: about.map(|incident| format_timeline(now, incident)).unwrap_or_default(),
            routes,
            situation,
            ..Notice::for_daemon(now.wall, kind, importance, subject)
        }));
    }

    /// Queues a notice about a scenario without an incident, such as a drill or a plan's budget.
    pub(crate) fn notify_of_scenario(
        &mut self,
        now: Now,
        kind: NoticeKind,
        importance: Importance,
        scenario: Option<(ScenarioName, Severity)>,
        subject: String,
    ) {
        self.notify(now, kind, importance, None, subject);
        if let Some(Effect::Notify(notice)) = self.effects.last_mut() {
            (notice.scenario, notice.severity) = scenario.unzip();
        }
    }

    /// Queues a notice about a run and its incident.
    pub(crate) fn notify_run(
        &mut self,
        now: Now,
        kind: NoticeKind,
        importance: Importance,
        run: &RunId,
        subject: String,
    ) {
        let is_drill = self.ledger.runs.get(run).is_some_and(RunLedger::is_drill);
        let subject = if is_drill && !subject.starts_with("drill") { format!("drill: {subject}") } else { subject };
        let incident = self.ledger.runs.get(run).and_then(|run| run.incident.as_ref());
        let incident = incident.and_then(|incident| self.ledger.incidents.get(incident)).cloned();
        self.notify(now, kind, importance, incident.as_ref(), subject);
        if let Some(crate::Effect::Notify(notice)) = self.effects.last_mut() {
            notice.run = Some(run.clone());
            notice.scenario = self.ledger.runs.get(run).map(|run| run.scenario.clone());
        }
    }

    /// True for the start or end of a repeated run that failed its precheck. Only the first one pages. Repeated
    /// failures have their own page, with the reason.
    fn is_repeated(&self, kind: NoticeKind, incident: &crate::journal::state::incident::Incident) -> bool {
        let Some(index) = self.settings.scenario_index(&incident.scenario) else { return false };
        let Some(run) = incident.run.as_ref().and_then(|run| self.ledger.runs.get(run)) else { return false };
        let failed_prechecks = self.notices[index].failed_prechecks;
        match kind {
            NoticeKind::RunStarted => failed_prechecks > 0 && !run.trigger.is_manual() && !run.has_changes(),
            NoticeKind::RunEnded => failed_prechecks > 1 && !run.counts(),
            _ => false,
        }
    }
}

/// Formats the newest lines of an incident's timeline.
fn format_timeline(now: Now, incident: &crate::journal::state::incident::Incident) -> String {
    let from = incident.timeline.len().saturating_sub(12);
    let lines: Vec<String> = incident.timeline[from..]
        .iter()
        .map(|(at, line)| format!("{} {}", format_clock_seconds(now.wall, *at), text::escape_line(line)))
        .collect();
    lines.join("\n")
}
