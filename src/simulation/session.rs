//! Connects one daemon to the world, and shows a watcher what passes between them.

use std::time::Duration;

use super::script::Action;
use super::world::work::Change;
use super::world::{Seat, World};
use crate::backtest::driver::{CallReply, Environment};
use kernel::journal::state::run::RunLedger;
use kernel::model::{JournalRecord, Notice, Now, ProbeObservation, StepCall};
use kernel::{Answer, Engine, OperatorCommand, Refusal};

/// Sees what happens, at the moment at which it does.
pub(super) trait Watcher {
    fn before_event(&mut self, _world: &World<'_>, _engine: &Engine, _action: &Action) {}

    fn on_command(
        &mut self,
        _world: &World<'_>,
        _engine: &Engine,
        _command: &OperatorCommand,
        _reply: &Result<Answer, Refusal>,
    ) {
    }

    /// A change reaches its target, which may still refuse it.
    fn on_change(&mut self, _world: &World<'_>, _engine: &Engine, _seat: &Seat, _run: &RunLedger, _change: &Change) {}

    fn on_record(&mut self, _world: &World<'_>, _engine: &Engine, _record: &JournalRecord) {}

    fn on_notice(&mut self, _world: &World<'_>, _notice: &Notice) {}
}

/// Nobody watches.
impl Watcher for () {}

pub(super) struct Session<'s, 'a> {
    pub(super) seat: &'s Seat,
    /// `None` if the daemon's records are not kept.
    pub(super) journal: Option<&'s mut Vec<JournalRecord>>,
    pub(super) world: &'s mut World<'a>,
    pub(super) watcher: &'s mut dyn Watcher,
}

impl Environment for Session<'_, '_> {
    fn attempt(&mut self, probe: usize, now: Now) -> (ProbeObservation, Duration) {
        self.world.attempt(self.seat, probe, now)
    }

    fn call(&mut self, call: &StepCall, waited: Duration, engine: &Engine, now: Now) -> CallReply {
        let run = &engine.ledger().runs[&call.run];
        self.world.advance(now.mono);
        let (reply, changes) = self.world.answer(self.seat, call, waited, run, engine.settings());
        changes.iter().for_each(|change| self.watcher.on_change(self.world, engine, self.seat, run, change));
        reply
    }

    fn record(&mut self, record: JournalRecord, engine: &Engine) {
        if *self.seat == Seat::Leader {
            self.world.record(&record, engine);
            self.watcher.on_record(self.world, engine, &record);
        }
        if let Some(journal) = &mut self.journal {
            journal.push(record);
        }
    }

    fn notify(&mut self, notice: Notice, engine: &Engine) {
        if *self.seat == Seat::Leader {
            self.watcher.on_notice(self.world, &notice);
            self.world.notify(notice, engine);
        }
    }

    fn is_interrupted(&self) -> bool {
        *self.seat == Seat::Leader && self.world.is_interrupted()
    }
}
