//! The parts that driving a run borrows from the engine.

use crate::decide::context::{DecideContext, Inputs};
use crate::decide::decider::Decider;
use crate::detect::monitor::Monitor;
use crate::event::buffer::Effects;
use crate::journal::cluster::status::DaemonStatus;
use crate::journal::queries::is_paused;
use crate::journal::writer::Journal;
use crate::model::{RunId, Settings};
use crate::notify::context::{Emitter, NotifyContext};
use crate::notify::notifier::Notifier;
use crate::run::runs::Runs;

/// The parts that a run or an operator's command may change.
pub(crate) struct RunContext<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) journal: &'a mut Journal,
    pub(crate) status: &'a mut DaemonStatus,
    pub(crate) notifier: &'a mut Notifier,
    pub(crate) effects: &'a mut Effects,
    pub(crate) monitor: &'a mut Monitor,
    pub(crate) decider: &'a mut Decider,
    pub(crate) runs: &'a mut Runs,
}

impl RunContext<'_> {
    /// True if the run must neither start nor time out anything now: it is paused, the state is in doubt, or the daemon
    /// is shutting down.
    pub(crate) fn is_suspended(&self, run: &RunId) -> bool {
        is_paused(self.journal.ledger(), run) || self.status.doubt().is_some() || self.status.is_shutting_down()
    }

    pub(crate) fn inputs(&self) -> Inputs<'_> {
        let Self { settings, monitor, journal, status, notifier, decider, .. } = self;
        Inputs { settings, monitor, ledger: journal.ledger(), times: journal.times(), status, notifier, decider }
    }

    pub(crate) fn decide_context(&mut self) -> DecideContext<'_> {
        let Self { settings, journal, status, notifier, effects, monitor, decider, .. } = self;
        DecideContext { settings, journal, status, notifier, effects, monitor, decider }
    }
}

impl Emitter for RunContext<'_> {
    fn notify_context(&mut self) -> NotifyContext<'_> {
        let Self { settings, journal, status, notifier, effects, .. } = self;
        NotifyContext { settings, journal, status, notifier, effects }
    }
}
