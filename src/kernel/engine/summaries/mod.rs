//! Replaces the routine notices of declared services that move together by a few summaries.
//!
//! The engine reports on each service. People need to know that a region is down, what they are asked, that all is
//! back, that the region has returned, and that it is a standby again. Requests and stopped runs pass unchanged. A page
//! about two primaries waits briefly for the fence.
//!
//! Nothing here is stored: after a restart, a summary may be repeated, or cover only the rest.

mod fencing;
mod late;
mod notices;
mod outage;
mod planned;
mod reminders;
mod returned;

use self::fencing::Fences;
use self::late::LateRuns;
use self::notices::{Inputs, muted};
use self::outage::Outages;
use self::planned::PlannedRuns;
use self::reminders::Reminders;
use self::returned::Returns;
use crate::decide::placement::alert_state::is_reminder;
use crate::decide::regions::stored::only_lost_standby;
use crate::journal::state::ledger::Ledger;
use crate::model::{AlertCause, Importance, Notice, NoticeKind, Now, Settings};
use crate::report::protection::{Protection, Reason};

/// The summaries that are being collected.
#[derive(Debug, Default)]
#[doc(hidden)]
pub struct Summaries {
    outages: Outages,
    returns: Returns,
    fences: Fences,
    planned: PlannedRuns,
    reminders: Reminders,
    late: LateRuns,
}

impl Summaries {
    /// Returns the notices to send in place of this one.
    pub fn filter(&mut self, settings: &Settings, ledger: &Ledger, now: Now, notice: Notice) -> Vec<Notice> {
        let inputs = Inputs { settings, ledger, now };
        let scenario = notice.scenario.as_ref().and_then(|name| settings.scenario(name));
        let is_public = notice.situation.as_ref().is_some_and(|situation| situation.is_for_public);
        let Some((scenario, pair)) = scenario.and_then(|scenario| Some((scenario, scenario.declared_direction()?)))
        else {
            return vec![notice];
        };
        if is_public {
            return vec![notice];
        }
        let run = notice.run.as_ref().and_then(|id| ledger.runs.get(id));
        let is_late =
            (notice.kind, notice.importance) == (NoticeKind::RunOverdue, Importance::Page) && !is_reminder(&notice);
        if let Some(run) = run.filter(|run| is_late && !run.is_reprotect()) {
            return vec![self.late.filter(inputs, &pair.to, run, notice)];
        }
        if let Some(incident) = notice.incident.as_ref().and_then(|id| ledger.incidents.get(id)) {
            return self.outages.filter(inputs, incident, notice);
        }
        if is_reminder(&notice) {
            return vec![self.reminders.filter(inputs, &scenario.service, notice)];
        }
        let is_covered = match run {
            Some(run) if run.purpose.is_upkeep() || run.is_planned_switchover() => {
                return vec![self.planned.filter(inputs, pair, run, notice)];
            }
            Some(run) => self.returns.covers_fence(inputs, scenario, run, &notice),
            None if notice.alert().key.cause == AlertCause::TwoPrimaries => {
                self.returns.covers_primaries(inputs, scenario, &notice)
            }
            None => false,
        };
        vec![self.fences.filter(inputs, if is_covered { muted(notice) } else { notice })]
    }

    /// True if a page has said already why this service is unprotected: the one that called it back after a failover, or
    /// the one about the return of its region.
    pub fn has_paged(&self, settings: &Settings, ledger: &Ledger, protection: &Protection) -> bool {
        let Some(lost) = only_lost_standby(settings, ledger, &protection.service) else { return false };
        match protection.reason() {
            Some(Reason::NoStandby | Reason::BackupDown) => true,
            Some(Reason::NeedsReprotect) => self.returns.has_page(lost),
            _ => false,
        }
    }

    /// Returns the summaries that are due. Call it about once a second.
    pub fn take_due(&mut self, settings: &Settings, ledger: &Ledger, now: Now) -> Vec<Notice> {
        let inputs = Inputs { settings, ledger, now };
        let mut due = self.outages.take_due(inputs);
        due.extend(self.returns.take_due(inputs).into_iter().map(|notice| self.fences.filter(inputs, notice)));
        due.extend(self.fences.take_due(inputs));
        due.extend(self.planned.take_due(inputs, &mut self.returns));
        due.extend(self.late.take_due(inputs));
        due
    }
}
