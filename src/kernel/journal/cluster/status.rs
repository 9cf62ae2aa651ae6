//! The daemon's role in the cluster, and the conditions that keep it from writing or starting anything.

use crate::event::buffer::Effects;
use crate::model::{Alert, AlertCause, Importance, JournalFormat, Membership, Notice, NoticeKind, Now, VantageId};

/// The state of this daemon process, as opposed to that of the services that it protects.
#[derive(Debug, Default)]
pub(crate) struct DaemonStatus {
    membership: Membership,
    readable_format: JournalFormat,
    store_error: Option<String>,
    doubt: Option<String>,
    shutting_down: bool,
    /// True under `run --alert-only`, which no command can change.
    pub(crate) has_alert_only_flag: bool,
    /// The failovers whose target differs from the active region, so that clients would fail there.
    pub(crate) unlike_standbys: std::collections::BTreeSet<crate::model::ScenarioName>,
}

impl DaemonStatus {
    pub(crate) fn membership(&self) -> &Membership {
        &self.membership
    }

    pub(crate) fn set_membership(&mut self, membership: Membership) {
        self.membership = membership;
    }

    /// True if this daemon is a follower and makes no decisions.
    pub(crate) fn is_follower(&self) -> bool {
        matches!(self.membership, Membership::Follows { .. })
    }

    /// True if this daemon leads in standalone mode.
    pub(crate) fn is_standalone(&self) -> bool {
        self.membership == Membership::Apart
    }

    /// Records the member that leads. Only a follower tracks it.
    pub(crate) fn set_leader(&mut self, leader: Option<VantageId>) {
        if let Membership::Follows { leader: current } = &mut self.membership {
            *current = leader;
        }
    }

    /// True if some member cannot read a journal with concurrent runs.
    pub(crate) fn serial_runs_only(&self) -> bool {
        self.readable_format < JournalFormat::ConcurrentRuns
    }

    /// True if every member can read a journal with skipped epochs.
    pub(crate) fn can_skip_epochs(&self) -> bool {
        self.readable_format >= JournalFormat::SkippedEpochs
    }

    /// Returns the newest format that every member can read.
    pub(crate) fn readable_format(&self) -> JournalFormat {
        self.readable_format
    }

    /// Records the newest format that every member can read.
    pub(crate) fn set_readable_format(&mut self, format: JournalFormat) {
        self.readable_format = format;
    }

    /// Returns the error if the cluster store is unreachable from this daemon.
    pub(crate) fn store_error(&self) -> Option<&str> {
        self.store_error.as_deref()
    }

    pub(crate) fn replace_store_error(&mut self, error: Option<String>) -> Option<String> {
        std::mem::replace(&mut self.store_error, error)
    }

    /// Returns the reason that nothing new may be started (S11).
    pub(crate) fn doubt(&self) -> Option<&str> {
        self.doubt.as_deref()
    }

    /// Puts the state in doubt and pages, unless it is in doubt already.
    pub(crate) fn set_doubt(&mut self, effects: &mut Effects, now: Now, reason: String) {
        if self.doubt.is_none() {
            let subject = format!("state in doubt, starting nothing new: {reason}");
            let notice = Notice::for_daemon(now.wall, NoticeKind::Daemon, Importance::Page, subject);
            effects.notify(notice.with_alert(Alert::firing(AlertCause::StateInDoubt)));
            self.doubt = Some(reason);
        }
    }

    pub(crate) fn clear_doubt(&mut self) {
        self.doubt = None;
    }

    pub(crate) fn is_shutting_down(&self) -> bool {
        self.shutting_down
    }

    pub(crate) fn begin_shutdown(&mut self) {
        self.shutting_down = true;
    }

    /// Restores the conditions that a checkpoint saved.
    pub(crate) fn restore(&mut self, store_error: Option<String>, doubt: Option<String>, shutting_down: bool) {
        (self.store_error, self.doubt, self.shutting_down) = (store_error, doubt, shutting_down);
    }
}
