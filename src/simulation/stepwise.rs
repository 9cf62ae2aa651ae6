//! The simulator for our own tests in other crates, which decide on each event when its time has come.

use std::time::Duration;

use super::daemons::Setup;
use super::model::Model;
use super::parse::events;
use super::parse::names::Names;
use super::player::Player;
use super::session::Watcher;
use super::world::World;
use crate::config::Loaded;
use kernel::model::{MonoTime, Notice, Now, WallTime};
use kernel::{Answer, Engine, OperatorCommand, Refusal};

impl Watcher for Vec<Notice> {
    fn on_notice(&mut self, _world: &World<'_>, notice: &Notice) {
        self.push(notice.clone());
    }
}

#[doc(hidden)]
pub struct Stepwise {
    player: Player<'static>,
    pub notices: Vec<Notice>,
}

#[doc(hidden)]
impl Stepwise {
    /// Starts a daemon, which has observed a healthy world by `start`. Its model lives until the process ends.
    pub fn new(loaded: &Loaded, start: WallTime) -> Self {
        let model: &Model = Box::leak(Box::new(Model::new(loaded)));
        let mut player = Player::new(model, model.settings.clone(), &[], start, Setup::Immortal);
        player.run_until(Duration::ZERO);
        Self { player, notices: Vec::new() }
    }

    pub fn engine(&self) -> &Engine {
        self.player.engine()
    }

    pub fn now(&self) -> Now {
        self.player.now()
    }

    /// Lets the event of a sentence of `given` happen now. Returns the mistake in the sentence, if it has one.
    pub fn given(&mut self, sentence: &str) -> Result<(), String> {
        let event = events::parse(sentence, Names(self.player.model)).map_err(|error| error.message)?;
        self.player.perform(event, &mut self.notices);
        Ok(())
    }

    pub fn command(&mut self, by: &str, command: &OperatorCommand) -> Result<Answer, Refusal> {
        self.player.command(by, command, &mut self.notices)
    }

    /// Runs until the daemon has done its next piece of work, but not beyond `end`.
    pub fn step(&mut self, end: MonoTime) {
        self.player.run(self.player.daemons.next_due().min(end), &mut self.notices);
    }
}
