//! Notifications for an open incident: the escalation policy, the response deadline, and status updates at its
//! severity's cadence.
//!
//! Everything is derived from the current settings and the notifications recorded in the journal. A restart neither
//! repeats nor skips a notification, and a reload changes only later ones. Times are measured from the incident's
//! opening, on the monotonic clock.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::event::Effect;
use crate::journal::notifications::schedule::NotificationSchedule;
use crate::journal::state::incident::{ApprovalRequest, Incident};
use crate::journal::state::run::RunLedger;
use crate::journal::writer::Journal;
use crate::model::time_format::{format_clock, format_deadline, format_span};
use crate::model::{
    ApprovalScope, Decision, Entry, EscalateUntil, EscalationLevel, HoldReason, HumanDuration, Importance, IncidentId,
    MonoTime, NoticeKind, Now, RouteName, ScenarioName, SeveritySettings, Stage,
};

/// Maximum interval between checks of wall-clock deadlines, because the wall clock may be adjusted.
const RECHECK_INTERVAL: Duration = Duration::from_secs(600);

impl Journal {
    /// Sends all notifications that are due.
    pub(crate) fn send_due_notifications(&mut self, now: Now) {
        let is_unchanged = self.notification_schedule.computed_at_seq == Some(self.ledger.seq);
        if self.shutting_down
            || (is_unchanged && self.notification_schedule.next_due.is_none_or(|wake| now.mono < wake))
        {
            return;
        }
        let mut open: Vec<IncidentId> = self.ledger.open_incidents().map(|incident| incident.id.clone()).collect();
        open.sort_unstable();
        let flapping = self.flapping_scenarios();
        for id in &open {
            self.escalate(now, id, &flapping);
            self.send_status_update(now, id);
        }
        self.publish_due_updates(now, &flapping);
        self.remind_of_duties(now);
        let due = open.iter().filter_map(|id| self.next_notification(now, &self.ledger.incidents[id], &flapping));
        let duties = self.next_duty_reminder(now).map(|at| at.min(now.mono + RECHECK_INTERVAL));
        let wake = due.chain(duties).chain(self.next_public_update(now, &flapping)).min();
        self.notification_schedule = NotificationSchedule {
            computed_at_seq: Some(self.ledger.seq),
            next_due: wake,
            ..self.notification_schedule
        };
    }

    /// Returns the age of an open incident, unaffected by wall-clock jumps.
    pub(crate) fn incident_age(&self, now: Now, incident: &Incident) -> Duration {
        let detection_delay = incident.opened.since(incident.outage_start);
        let outage = self.times.since_outage(&incident.id, now.mono);
        outage.map_or_else(|| now.wall.since(incident.opened), |outage| outage.saturating_sub(detection_delay))
    }

    /// Returns the settings of the incident's severity, if it is configured.
    pub(crate) fn severity_settings(&self, incident: &Incident) -> Option<&SeveritySettings> {
        self.settings.severity(&incident.severity)
    }

    /// Returns the receivers of an incident: those of its severity and of the escalation levels already notified.
    pub(crate) fn incident_receivers(&self, incident: &Incident) -> Option<Vec<RouteName>> {
        let severity = self.severity_settings(incident)?;
        let mut routes = severity.routes.clone()?;
        let was_notified = |after: &HumanDuration| after.get().is_zero() || incident.told.rungs.contains(after);
        for route in severity.escalate.iter().filter(|level| was_notified(&level.after)).flat_map(|level| &level.routes)
        {
            if !routes.contains(route) {
                routes.push(route.clone());
            }
        }
        Some(routes)
    }

    /// Returns the scenarios that are waiting for a flapping probe.
    fn flapping_scenarios(&self) -> BTreeSet<ScenarioName> {
        let scenarios = self.settings.scenarios.iter().zip(&self.notices);
        scenarios.filter(|(_, notices)| notices.is_flapping).map(|(scenario, _)| scenario.name.clone()).collect()
    }

    fn escalate(&mut self, now: Now, id: &IncidentId, flapping: &BTreeSet<ScenarioName>) {
        let incident = &self.ledger.incidents[id];
        let Some(severity) = self.severity_settings(incident) else { return };
        let age = self.incident_age(now, incident);
        let is_due = |level: &&EscalationLevel| level.after.get() <= age && !incident.told.rungs.contains(&level.after);
        let escalates = severity.escalate.iter().any(|level| is_due(&level)) && self.is_escalating(incident);
        let awaits_response = incident.told.answered.is_none();
        let unanswered = severity.respond_within.filter(|within| within.get() <= age && !incident.told.unanswered);
        let unanswered = unanswered.filter(|_| awaits_response);
        if (!escalates && unanswered.is_none()) || is_suppressed(incident, flapping) {
            return;
        }
        let (incident, severity) = (incident.clone(), severity.clone());
        let status_text = if awaits_response { "nobody has answered for" } else { "it is not over after" };
        for level in severity.escalate.iter().filter(|level| escalates && level.after.get() <= age) {
            if incident.told.rungs.contains(&level.after) {
                continue;
            }
            let to = level.label();
            if !self.commit(now, Entry::Escalated { incident: id.clone(), after: level.after, to: to.clone() }) {
                return;
            }
            // The opening notice has already reached the levels without a delay.
            if level.after.get().is_zero() && incident.opened == now.wall {
                continue;
            }
            let subject = format!(
                "{} {}: {status_text} {}, {to} is told: failoverd ack {id}",
                incident.severity,
                incident.scenario,
                whole_seconds(age)
            );
            self.notify_receivers(
                now,
                NoticeKind::Escalated,
                Importance::Page,
                id,
                Some(level.routes.clone()),
                subject,
            );
        }
        if let Some(within) = unanswered {
            if !self.commit(now, Entry::Unanswered { incident: id.clone(), within }) {
                return;
            }
            let subject = format!(
                "{} {}: NOBODY ANSWERED within {within}: failoverd ack {id}",
                incident.severity, incident.scenario
            );
            let routes = self.incident_receivers(&self.ledger.incidents[id]);
            self.notify_receivers(now, NoticeKind::Unanswered, Importance::Page, id, routes, subject);
        }
    }

    /// True if escalation continues. Depending on the severity, it ends at the first response or when the service has
    /// recovered.
    pub(crate) fn is_escalating(&self, incident: &Incident) -> bool {
        match self.severity_settings(incident).map(|severity| severity.escalate_until) {
            Some(EscalateUntil::Recovered) => {
                let run = incident.run.as_ref().and_then(|run| self.ledger.runs.get(run));
                super::situation::stage(incident, run) < Stage::Monitoring
            }
            _ => incident.told.answered.is_none(),
        }
    }

    /// Sends a status update if one is due. Updates missed while the daemon was down are sent as one.
    fn send_status_update(&mut self, now: Now, id: &IncidentId) {
        let incident = &self.ledger.incidents[id];
        let Some(interval) = self.severity_settings(incident).and_then(|severity| severity.update_every) else {
            return;
        };
        let (age, due) = (self.incident_age(now, incident), incident.told.updated.get() + interval.get());
        if interval.get().is_zero() || age < due {
            return;
        }
        let late = age.saturating_sub(due);
        let missed = u32::try_from(late.as_nanos() / interval.get().as_nanos()).unwrap_or(u32::MAX);
        let entry = Entry::StatusUpdated {
            incident: id.clone(),
            after: HumanDuration(age),
            late: HumanDuration(late),
            missed,
            told: None,
        };
        if !self.commit(now, entry) {
            return;
        }
        let incident = self.ledger.incidents[id].clone();
        let situation = self.situation(now, &incident);
        let subject = format!(
            "{} {}: {} for {}, {}",
            incident.severity,
            incident.scenario,
            situation.stage.name(),
            format_span(whole_seconds(now.wall.since(incident.outage_start)).get()),
            situation.doing
        );
        let routes = self.incident_receivers(&incident);
        self.notify_receivers(now, NoticeKind::StatusUpdate, Importance::Info, id, routes, subject);
        if let Some(Effect::Notify(notice)) = self.effects.last_mut() {
            let next = situation
                .next_update
                .map(|at| format!("\nNext update: {}", format_clock(now.wall, at)))
                .unwrap_or_default();
            notice.body = format!("Known: {}\nDone about it: {}{next}", situation.known, situation.doing);
        }
        self.update_public(now, id);
    }

    /// Sends a notice about an incident to the given receivers.
    pub(crate) fn notify_receivers(
        &mut self,
        now: Now,
        kind: NoticeKind,
        importance: Importance,
        id: &IncidentId,
        routes: Option<Vec<RouteName>>,
        subject: String,
    ) {
        let incident = self.ledger.incidents.get(id).cloned();
        self.notify(now, kind, importance, incident.as_ref(), subject);
        // A page sent while an approval request is open includes the request.
        let request =
            incident.as_ref().filter(|incident| self.has_approval_request(incident) && incident.answered.is_none());
        let request = request.and_then(|incident| incident.asked.clone()).filter(|request| now.wall < request.until);
        if let Some(Effect::Notify(notice)) = self.effects.last_mut() {
            notice.routes = routes;
            if let Some(request) = request.filter(|_| matches!(kind, NoticeKind::Escalated | NoticeKind::Unanswered)) {
                let ApprovalRequest { plan_hash, epoch, until, .. } = request;
                let prompt = {
                    let until = format_deadline(now.wall, until);
                    format!("Fail over? Answer by {until}: failoverd approve {id}, or failoverd deny {id}")
                };
                notice.body = format!("{prompt}\n{}", notice.body);
                notice.approval = Some(ApprovalScope { plan_hash, epoch, until });
            }
        }
    }

    /// True if the recovery has already been announced. Further updates are for operators only.
    pub(crate) fn is_settled(&self, incident: &Incident) -> bool {
        let run = incident.run.as_ref().and_then(|run| self.ledger.runs.get(run));
        let interval = self.severity_settings(incident).and_then(|severity| severity.update_every);
        let recovered_after = run.and_then(RunLedger::recovered_at).map(|at| at.since(incident.opened));
        interval
            .zip(recovered_after)
            .is_some_and(|(interval, recovered_after)| recovered_after + interval.get() < incident.told.updated.get())
    }

    /// Returns the receivers of notices without an incident: the initial receivers of every severity, but no later
    /// escalation level.
    pub(crate) fn default_receivers(&self) -> Option<Vec<RouteName>> {
        let mut receivers: Vec<RouteName> = Vec::new();
        for severity in &self.settings.severities {
            let first =
                severity.escalate.iter().filter(|level| level.after.get().is_zero()).flat_map(|level| &level.routes);
            receivers.extend(severity.routes.as_ref()?.iter().chain(first).cloned());
        }
        receivers.sort_unstable();
        receivers.dedup();
        (!receivers.is_empty()).then_some(receivers)
    }

    /// Returns the incident's age at which its next status update is due.
    pub(crate) fn next_update(&self, incident: &Incident) -> Option<Duration> {
        let interval = self.severity_settings(incident)?.update_every.filter(|interval| !interval.get().is_zero())?;
        Some(incident.told.updated.get() + interval.get())
    }

    /// Returns the time of an open incident's next notification.
    fn next_notification(&self, now: Now, incident: &Incident, flapping: &BTreeSet<ScenarioName>) -> Option<MonoTime> {
        let severity = self.severity_settings(incident)?;
        let age = self.incident_age(now, incident);
        let levels = severity.escalate.iter().map(|level| level.after.get()).filter(|_| self.is_escalating(incident));
        let response_deadline =
            severity.respond_within.map(HumanDuration::get).filter(|_| incident.told.answered.is_none());
        let waiting = levels.chain(response_deadline);
        let due = waiting.chain(self.next_update(incident)).filter(|due| *due > age).min();
        // Notifications are suppressed while a probe flaps, and no record marks the end of flapping, so poll.
        let flap_poll =
            (self.is_escalating(incident) && is_suppressed(incident, flapping)).then_some(RECHECK_INTERVAL / 60);
        let due = due.map(|due| due.saturating_sub(age));
        due.into_iter().chain(flap_poll).min().map(|remaining| now.mono + remaining)
    }
}

/// True if the incident's notifications are suppressed: a flapping probe caused it, or another incident covers it.
fn is_suppressed(incident: &Incident, flapping: &BTreeSet<ScenarioName>) -> bool {
    let is_covered = matches!(incident.decision, Some(Decision::Hold(HoldReason::ExplainedBy { .. })));
    is_covered || flapping.contains(&incident.scenario)
}

/// Truncates a duration to whole seconds.
fn whole_seconds(span: Duration) -> HumanDuration {
    HumanDuration::secs(span.as_secs())
}
