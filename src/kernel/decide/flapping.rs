//! People hear once that a scenario waits for a probe that flaps.

use crate::decide::decider::Decider;
use crate::journal::book::Journal;
use crate::model::said::dated;
use crate::model::{Importance, NoticeKind, Now, ScenarioSettings, Truth};

impl Decider {
    /// Tells people once that a scenario waits for a probe that flaps, in place of a page for each incident
    /// that comes of it; and once more where it is over and an incident is left.
    pub(crate) fn tell_flapping(&mut self, now: Now, index: usize, scenario: &ScenarioSettings) {
        let flapping = self.monitor.flapping(now.mono, scenario);
        let holds = self.scenarios[index].truth == Truth::True;
        let notices = &mut self.journal.notices[index];
        match (flapping, notices.is_flapping) {
            (Some((probe, until)), false) if holds => {
                notices.is_flapping = true;
                let until = now.wall_of(until);
                let subject = format!(
                    "{} {}: {probe} goes up and down again and again; nothing is done until it is steady ({until} at \
                     the earliest), and no incident that comes of it pages meanwhile",
                    scenario.severity,
                    scenario.name,
                    until = dated(until)
                );
                self.journal.notify(now, NoticeKind::Flapping, Importance::Page, None, subject);
            }
            (None, true) => {
                notices.is_flapping = false;
                // What was told quietly is told aloud from here on.
                notices.reasons.clear();
                let incident = self.journal.ledger.open_incident(&scenario.name).cloned();
                let Some(incident) = incident.filter(|_| holds) else { return };
                let subject =
                    format!("{} {}: it flaps no more, and holds: {}", scenario.severity, scenario.name, scenario.when);
                self.journal.notify(now, NoticeKind::IncidentOpened, Importance::Page, Some(&incident), subject);
            }
            _ => {}
        }
    }
}

impl Journal {
    /// How loud what comes of an incident is.
    pub(crate) fn unless_flapping(&self, index: usize, importance: Importance) -> Importance {
        if self.notices[index].is_flapping { Importance::Info } else { importance }
    }
}
