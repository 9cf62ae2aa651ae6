//! Notifies operators once that a scenario is waiting for a flapping probe.

use crate::decide::decider::Decider;
use crate::journal::writer::Journal;
use crate::model::time_format::format_dated;
use crate::model::{Importance, NoticeKind, Now, ScenarioSettings, Truth};

impl Decider {
    /// Sends one page when a scenario starts waiting for a flapping probe, instead of one per incident. Sends another
    /// when the flapping ends while an incident remains.
    pub(crate) fn notify_flapping(&mut self, now: Now, index: usize, scenario: &ScenarioSettings) {
        let flapping = self.monitor.flapping_probe(now.mono, scenario);
        let is_met = self.scenarios[index].truth == Truth::True;
        let notices = &mut self.journal.notices[index];
        match (flapping, notices.is_flapping) {
            (Some((probe, until)), false) if is_met => {
                notices.is_flapping = true;
                let until = now.wall_of(until);
                let subject = format!(
                    "{} {}: {probe} goes up and down again and again; nothing is done until it is steady ({until} at \
                     the earliest), and no incident that comes of it pages meanwhile",
                    scenario.severity,
                    scenario.name,
                    until = format_dated(until)
                );
                self.journal.notify(now, NoticeKind::Flapping, Importance::Page, None, subject);
            }
            (None, true) => {
                notices.is_flapping = false;
                // Reasons that were reported without a page may page from now on.
                notices.reasons.clear();
                let incident = self.journal.ledger.open_incident(&scenario.name).cloned();
                let Some(incident) = incident.filter(|_| is_met) else { return };
                let subject =
                    format!("{} {}: it flaps no more, and holds: {}", scenario.severity, scenario.name, scenario.when);
                self.journal.notify(now, NoticeKind::IncidentOpened, Importance::Page, Some(&incident), subject);
            }
            _ => {}
        }
    }
}

impl Journal {
    /// Returns `importance`, lowered to `Info` while the scenario is flapping.
    pub(crate) fn unless_flapping(&self, index: usize, importance: Importance) -> Importance {
        if self.notices[index].is_flapping { Importance::Info } else { importance }
    }
}
