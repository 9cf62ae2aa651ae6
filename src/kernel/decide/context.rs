//! The parts that guards and decisions borrow from the engine.

use crate::decide::decider::Decider;
use crate::detect::monitor::Monitor;
use crate::event::buffer::Effects;
use crate::journal::cluster::status::DaemonStatus;
use crate::journal::queries::is_paused;
use crate::journal::state::ledger::Ledger;
use crate::journal::times::MonotonicTimes;
use crate::journal::writer::Journal;
use crate::model::{RunId, Settings};
use crate::notify::context::{Emitter, NotifyContext};
use crate::notify::inputs::NotifyInputs;
use crate::notify::notifier::Notifier;

/// A read-only view of everything that a guard or a decision depends on.
#[derive(Clone, Copy)]
pub(crate) struct Inputs<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) monitor: &'a Monitor,
    pub(crate) ledger: &'a Ledger,
    pub(crate) times: &'a MonotonicTimes,
    pub(crate) status: &'a DaemonStatus,
    pub(crate) notifier: &'a Notifier,
    pub(crate) decider: &'a Decider,
}

impl<'a> Inputs<'a> {
    /// True if the run must neither start nor time out anything now: it is paused, the state is in doubt, or the daemon
    /// is shutting down.
    pub(crate) fn is_suspended(self, run: &RunId) -> bool {
        is_paused(self.ledger, run) || self.status.doubt().is_some() || self.status.is_shutting_down()
    }

    pub(crate) fn for_notices(self) -> NotifyInputs<'a> {
        let Self { settings, ledger, times, notifier, .. } = self;
        NotifyInputs { settings, ledger, times, notifier }
    }
}

/// The parts that evaluating a scenario may change. It cannot reach the runs.
pub(crate) struct DecideContext<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) journal: &'a mut Journal,
    pub(crate) status: &'a mut DaemonStatus,
    pub(crate) notifier: &'a mut Notifier,
    pub(crate) effects: &'a mut Effects,
    pub(crate) monitor: &'a mut Monitor,
    pub(crate) decider: &'a mut Decider,
}

impl DecideContext<'_> {
    pub(crate) fn inputs(&self) -> Inputs<'_> {
        let Self { settings, monitor, journal, status, notifier, decider, .. } = self;
        Inputs { settings, monitor, ledger: journal.ledger(), times: journal.times(), status, notifier, decider }
    }
}

impl Emitter for DecideContext<'_> {
    fn notify_context(&mut self) -> NotifyContext<'_> {
        let Self { settings, journal, status, notifier, effects, .. } = self;
        NotifyContext { settings, journal, status, notifier, effects }
    }
}
