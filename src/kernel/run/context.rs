//! The parts that driving a run borrows from the engine.

use crate::decide::context::{DecideContext, Inputs};
use crate::decide::decider::Decider;
use crate::detect::monitor::Monitor;
use crate::event::buffer::Effects;
use crate::journal::cluster::status::DaemonStatus;
use crate::journal::writer::Journal;
use crate::model::execution::action_facts::ActionFacts;
use crate::model::{RunId, Settings};
use crate::notify::context::Emitter;
use crate::notify::context::NotifyContext;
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
    pub(crate) fn is_suspended(&self, run: &RunId) -> bool {
        self.inputs().is_suspended(run)
    }

    pub(crate) fn inputs(&self) -> Inputs<'_> {
        let Self { settings, monitor, journal, status, notifier, decider, .. } = self;
        Inputs { settings, monitor, ledger: journal.ledger(), times: journal.times(), status, notifier, decider }
    }

    pub(crate) fn decide_context(&mut self) -> DecideContext<'_> {
        self.decide_context_with_facts().0
    }

    /// Also returns what is known about the actions of plans.
    pub(crate) fn decide_context_with_facts(&mut self) -> (DecideContext<'_>, &ActionFacts) {
        let Self { settings, journal, status, notifier, effects, monitor, decider, runs } = self;
        (DecideContext { settings, journal, status, notifier, effects, monitor, decider }, runs.facts())
    }
}

impl Emitter for RunContext<'_> {
    fn notify_context(&mut self) -> NotifyContext<'_> {
        let Self { settings, journal, status, notifier, effects, .. } = self;
        NotifyContext { settings, journal, status, notifier, effects }
    }
}
