//! The parts that committing a record or sending a notice borrows from the engine.

use crate::event::Refusal;
use crate::event::buffer::Effects;
use crate::journal::cluster::status::DaemonStatus;
use crate::journal::state::incident::Incident;
use crate::journal::writer::Journal;
use crate::model::{
    Alert, AlertCause, Importance, JournalEntry, Notice, NoticeKind, Now, RunId, ScenarioName, Settings, Severity,
};
use crate::notify::inputs::NotifyInputs;
use crate::notify::notices::{build_notice, build_run_notice};
use crate::notify::notifier::Notifier;
use crate::wording::Headline;

/// The parts that sending notifications may change.
pub(crate) struct NotifyContext<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) journal: &'a mut Journal,
    pub(crate) status: &'a mut DaemonStatus,
    pub(crate) notifier: &'a mut Notifier,
    pub(crate) effects: &'a mut Effects,
}

impl NotifyContext<'_> {
    pub(crate) fn inputs(&self) -> NotifyInputs<'_> {
        NotifyInputs {
            settings: self.settings,
            ledger: self.journal.ledger(),
            times: self.journal.times(),
            notifier: self.notifier,
        }
    }
}

/// Commits records and queues notices. Every context that can change state implements it.
pub(crate) trait Emitter {
    fn notify_context(&mut self) -> NotifyContext<'_>;

    /// Commits an entry. If this returns `false`, whatever depends on the record must not happen.
    #[must_use]
    fn commit(&mut self, now: Now, entry: JournalEntry) -> bool {
        let cx = self.notify_context();
        cx.journal.commit(cx.status, cx.effects, now, entry)
    }

    /// Commits an entry of a command. An illegal entry changes nothing, and refuses the command.
    fn commit_or_refuse(&mut self, now: Now, entry: JournalEntry) -> Result<(), Refusal> {
        let cx = self.notify_context();
        cx.journal.commit_or_refuse(cx.status, cx.effects, now, entry)
    }

    /// Builds a notice, optionally about an incident, without queuing it.
    fn notice(
        &mut self,
        now: Now,
        kind: NoticeKind,
        importance: Importance,
        about: Option<&Incident>,
        subject: Headline,
    ) -> Notice {
        build_notice(self.notify_context().inputs(), now, kind, importance, about, subject)
    }

    /// Queues a notice that opens or ends an alert without an incident. `open_alerts` must list its key while the cause
    /// lasts.
    fn notify_alert(&mut self, now: Now, kind: NoticeKind, importance: Importance, alert: Alert, subject: Headline) {
        let notice = self.notice(now, kind, importance, None, subject);
        self.notify_context().effects.notify(notice.with_alert(alert));
    }

    /// Queues a notice, optionally about an incident.
    fn notify(
        &mut self,
        now: Now,
        kind: NoticeKind,
        importance: Importance,
        about: Option<&Incident>,
        subject: Headline,
    ) {
        let notice = self.notice(now, kind, importance, about, subject);
        self.notify_context().effects.notify(notice);
    }

    /// Queues a notice about a scenario without an incident, such as a drill or a plan's budget.
    fn notify_of_scenario(
        &mut self,
        now: Now,
        kind: NoticeKind,
        importance: Importance,
        scenario: Option<(ScenarioName, Severity)>,
        subject: Headline,
    ) {
        let cx = self.notify_context();
        let (scenario, severity) = scenario.unzip();
        let is_silenced = scenario.as_ref().is_some_and(|scenario| cx.notifier.maintenance.silences(kind, scenario));
        let notice = Notice { scenario, severity, ..build_notice(cx.inputs(), now, kind, importance, None, subject) };
        // For some kinds an informational notice would otherwise mean that the alert has ended.
        let alert = notice.alert();
        cx.effects.notify(match is_silenced && alert.key.cause != AlertCause::Event {
            true => Notice { importance: Importance::Info, ..notice }.with_alert(alert),
            false if is_silenced => Notice { importance: Importance::Info, ..notice },
            false => notice,
        });
    }

    /// Queues a notice about a run and its incident.
    fn notify_run(&mut self, now: Now, kind: NoticeKind, importance: Importance, run: &RunId, subject: Headline) {
        let cx = self.notify_context();
        let notice = build_run_notice(cx.inputs(), now, kind, importance, run, subject);
        cx.effects.notify(notice);
    }

    /// Queues a page about a step that waits for an operator, with an alert of its own.
    fn page_for_step(&mut self, now: Now, kind: NoticeKind, run: &RunId, alert: Alert, subject: Headline) {
        let cx = self.notify_context();
        let notice = build_run_notice(cx.inputs(), now, kind, Importance::Page, run, subject);
        cx.effects.notify(notice.with_alert(alert));
    }
}

impl Emitter for NotifyContext<'_> {
    fn notify_context(&mut self) -> NotifyContext<'_> {
        let Self { settings, journal, status, notifier, effects } = self;
        NotifyContext { settings, journal, status, notifier, effects }
    }
}
