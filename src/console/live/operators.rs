//! Incident ownership, operators' open tasks, and the daemon's general status.

use super::builder::ViewBuilder;
use super::elements::{Line, Tone};
use kernel::Command;
use kernel::model::access::{Role, is_same_person, user_name};
use kernel::model::time_format::format_deadline;
use kernel::model::{Readiness, WallTime};
use kernel::report::view::IncidentView;

impl ViewBuilder<'_> {
    pub(super) fn can_resume(&self, paused_by: &str) -> bool {
        self.identity.role == Role::Approver || is_same_person(paused_by, &self.identity.by)
    }

    pub(super) fn operator_lines(&self) -> Vec<Line> {
        let open = self
            .snapshot
            .incidents
            .iter()
            .filter(|incident| incident.closed.is_none() && self.is_shown(Some(&incident.id)));
        let mut lines: Vec<Line> = open.map(|incident| self.ownership_line(incident)).collect();
        let todo_line = |message: &str, due: Option<WallTime>, subject: String, command| {
            let (tone, due) = match due {
                Some(due) if due < self.now => (Tone::Bad, format!(" Overdue since {}.", self.format_clock(due))),
                Some(due) => (Tone::Plain, format!(" Due {}.", self.format_clock(due))),
                None => (Tone::Plain, String::new()),
            };
            Line {
                button: self.button("Mark as done", subject, command),
                ..Line::new(tone, format!("To do: {message}{due}"))
            }
        };
        for task in &self.status.tasks {
            let run = self.snapshot.runs.iter().find(|run| run.id == task.run);
            if self.is_shown(run.and_then(|run| run.incident.as_ref())) {
                let command = Command::StepDone { run: Some(task.run.clone()), step: task.step.clone(), note: None };
                lines.push(todo_line(&task.message, task.due, format!("{}:{}", task.run, task.step), command));
            }
        }
        for follow_up in self.status.follow_ups.iter().filter(|follow_up| self.is_shown(Some(&follow_up.incident))) {
            let command =
                Command::DutyDone { incident: follow_up.incident.clone(), duty: follow_up.duty.clone(), note: None };
            lines.push(todo_line(
                &follow_up.message,
                follow_up.due,
                format!("{}:{}", follow_up.incident, follow_up.duty),
                command,
            ));
        }
        lines
    }

    fn ownership_line(&self, incident: &IncidentView) -> Line {
        let escalation = self.status.escalations.iter().find(|escalation| escalation.incident == incident.id);
        let by =
            incident.acknowledged_by.as_ref().or(escalation.and_then(|escalation| escalation.answered_by.as_ref()));
        let owner = by.map_or("not acknowledged".into(), |by| format!("{} has it", user_name(by)));
        let mut text = format!("{} {}: {owner}.", incident.severity, incident.scenario);
        if let Some((next, at)) = escalation.and_then(|escalation| escalation.next.as_ref()) {
            text += &format!(" {next} is paged at {}.", format_deadline(self.now, *at));
        }
        if let Some(at) = escalation.and_then(|escalation| escalation.next_update) {
            text += &format!(" Next update at {}.", self.format_clock(at));
        }
        let button = self.button("Acknowledge", &incident.id, Command::Ack { incident: incident.id.clone() });
        Line {
            incident: Some(incident.id.clone()),
            button: button.filter(|_| by.is_none()),
            ..Line::new(Tone::Plain, text)
        }
    }

    pub(super) fn daemon_lines(&self) -> Vec<Line> {
        let status = self.status;
        let leader =
            status.members.as_ref().and_then(|members| members.leader.as_ref()).map(|name| format!(" {name} leads."));
        let button = match &status.paused_by {
            None => self
                .button("Pause everything", "", Command::Pause)
                .map(|pause| pause.with_warning("No failover starts until somebody resumes.")),
            Some(by) => self.button("Resume", by, Command::Resume).filter(|_| self.can_resume(by)),
        };
        let summary = format!("{} is in mode {}.{}", status.name, status.mode, leader.unwrap_or_default());
        let unready = status.readiness.iter().filter_map(|plan| match &plan.verdict {
            Readiness::Ready => None,
            Readiness::NotReady { reason } => {
                Some(Line::new(Tone::Bad, format!("Plan {} is not ready: {reason}", plan.plan)))
            }
            Readiness::Unknown { reason } => {
                Some(Line::new(Tone::Warn, format!("Plan {} could not be checked: {reason}", plan.plan)))
            }
        });
        let unprotected = status.protection.iter().filter(|protection| protection.unprotected.is_some());
        let unprotected =
            unprotected.take(super::MAX_ROWS).map(|protection| Line::new(Tone::Warn, format!("{protection}.")));
        [Line { button, ..Line::new(Tone::Plain, summary) }].into_iter().chain(unprotected).chain(unready).collect()
    }
}
