//! Searches random histories of a configuration for one that breaks a rule.

mod draw;
mod lots;
pub(super) mod script;
mod shrink;

use serde::Serialize;

pub(crate) use self::draw::Unplayable;
use self::script::Script;
use self::shrink::Signature;
pub(crate) use self::shrink::Wrong;
use super::history::History;
use super::model::Model;
use super::pages::CommandReader;
use super::player::DEFAULT_START;
use super::world::World;
use crate::backtest::driver::CLOCK_START;
use kernel::model::Now;

/// A wrong history that was shrunk, with the others that have its events and break its rule in the same way.
#[derive(Debug, Serialize)]
pub(crate) struct WrongKind {
    pub(crate) rule: &'static str,
    /// What the referee saw.
    pub(crate) finding: String,
    pub(crate) seeds: Vec<u64>,
    /// The history of the first seed, as a `[[test]]` that fails.
    pub(crate) test: String,
}

pub(crate) struct Search<'a> {
    world: World<'a>,
    read_command: CommandReader,
    pub(crate) kinds: Vec<WrongKind>,
    /// One for each kind.
    signatures: Vec<Signature>,
}

impl<'a> Search<'a> {
    /// Returns `None` if the configuration declares no service with one active region.
    pub(crate) fn new(model: &'a Model, read_command: CommandReader) -> Option<Self> {
        let world = World::new(model, &model.settings, Now { mono: CLOCK_START, wall: DEFAULT_START }, DEFAULT_START);
        world.services.iter().any(|service| service.is_declared).then(|| Self {
            world,
            read_command,
            kinds: Vec::new(),
            signatures: Vec::new(),
        })
    }

    pub(super) fn draw(&self, seed: u64) -> Result<(Script, History<'a>), Unplayable> {
        draw::draw(&self.world, seed, self.read_command)
    }

    /// Plays the history of a seed, and returns it if it is wrong.
    pub(crate) fn play(&self, seed: u64) -> Result<Option<Wrong>, Unplayable> {
        let (script, history) = self.draw(seed)?;
        Ok(Wrong::of(script, &history))
    }

    /// Adds a wrong history to its kind. Returns that kind if it is new.
    pub(crate) fn add(&mut self, seed: u64, mut wrong: Wrong) -> Option<&WrongKind> {
        if let Some(index) = wrong.classify(&self.signatures, self.world.model, self.read_command) {
            self.kinds[index].seeds.push(seed);
            return None;
        }
        self.signatures.push(wrong.signature(self.world.model));
        self.kinds.push(WrongKind {
            rule: wrong.finding.breach.rule().name(),
            finding: wrong.finding.to_string(),
            seeds: vec![seed],
            test: wrong.to_test(&format!("seed {seed}")),
        });
        self.kinds.last()
    }
}
