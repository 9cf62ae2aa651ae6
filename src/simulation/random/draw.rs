//! Draws a history while it plays, so that each event fits the world that it meets.

use std::collections::BTreeSet;
use std::time::Duration;

use fastrand::Rng;

use super::lots::{Lot, Lots, properties};
use super::script::Script;
use crate::simulation::history::History;
use crate::simulation::model::Model;
use crate::simulation::pages::CommandReader;
use crate::simulation::parse::events;
use crate::simulation::parse::names::Names;
use crate::simulation::script::{ScriptEvent, When};
use crate::simulation::trace::Kind;
use crate::simulation::world::World;
use kernel::model::{Mode, ServiceName};

/// With more services than this, a history plays only a few that belong together.
const MAX_SERVICES: usize = 4;
const MAX_EVENTS: usize = 5;
/// Maximum time for which an event waits for a step.
const STEP_WAIT: Duration = Duration::from_secs(90);
const INSTANT: Duration = Duration::from_millis(1);

/// A sentence that was drawn cannot be read, as when a service has the name of one of its words.
#[derive(Debug, thiserror::Error)]
#[error("the event `{sentence}` cannot be played: {reason}")]
pub(crate) struct Unplayable {
    sentence: String,
    reason: String,
}

fn parse(model: &Model, sentence: &str, at: Duration) -> Result<ScriptEvent, Unplayable> {
    match events::parse(sentence, Names(model)) {
        Ok(event) => Ok(ScriptEvent { when: When::At(at), ..event }),
        Err(error) => Err(Unplayable { sentence: sentence.to_owned(), reason: error.message }),
    }
}

struct Draw<'a> {
    history: History<'a>,
    script: Script,
    rng: Rng,
    /// The regions whose loss leaves a daemon that can act.
    losable: Vec<&'a str>,
    /// The faults that last.
    faults: Vec<Lot>,
}

/// Plays the history of a seed to its end, or to its first broken rule. `whole` is the world with all services.
pub(super) fn draw<'a>(
    whole: &World<'a>,
    seed: u64,
    read_command: CommandReader,
) -> Result<(Script, History<'a>), Unplayable> {
    let (model, mut rng) = (whole.model, Rng::with_seed(seed));
    let mut script = Script { services: choose_services(whole, &mut rng), events: Vec::new() };
    let (mut sentences, mut mode) = (Vec::new(), model.settings.mode);
    if mode == Mode::AlertOnly {
        mode = if rng.bool() { Mode::Auto } else { Mode::Approve };
        sentences.push(format!("mode {mode} may be refused"));
    }
    let is_auto = mode == Mode::Auto && model.initial_scenarios().all(|scenario| scenario.mode != Mode::Approve);
    let on_call = if is_auto && rng.bool() {
        "is away"
    } else if rng.u32(..4) == 0 {
        "denies needless moves"
    } else {
        "follows the pages"
    };
    sentences.push(format!("on-call {on_call}"));
    // Estimates are cautious, except those for a cloud's databases.
    if rng.u32(..4) > 0 && !model.traits.values().any(|traits| traits.asks_provider) {
        sentences.push("every step takes 1s".to_owned());
    }
    if rng.bool() {
        sentences.push("every call takes 150ms".to_owned());
    }
    for service in whole
        .services
        .iter()
        .filter(|own| own.is_declared && (script.services.is_empty() || script.services.contains(&own.name)))
    {
        sentences.extend(properties(whole, service, &mut rng));
    }
    script.events =
        sentences.iter().map(|sentence| parse(model, sentence, Duration::ZERO)).collect::<Result<_, _>>()?;
    let losable = losable_regions(model, &mut rng);
    let mut draw =
        Draw { history: script.begin(model, &losable, read_command), script, rng, losable, faults: Vec::new() };
    draw.play()?;
    Ok((draw.script, draw.history))
}

/// Returns two services with all that they share a part with or wait for, or none to play all.
fn choose_services(world: &World<'_>, rng: &mut Rng) -> Vec<ServiceName> {
    let (settings, mut chosen) = (&world.model.settings, BTreeSet::new());
    if settings.services.len() <= MAX_SERVICES {
        return Vec::new();
    }
    let mut queue = rng.choose_multiple(world.model.outlines.keys(), 2);
    while let Some(name) = queue.pop() {
        if chosen.insert(name) {
            queue.extend(settings.service(name).into_iter().flat_map(|service| &service.after));
            let Some(own) = world.service_index(name).map(|index| &world.services[index]) else { continue };
            queue.extend(world.services.iter().filter(|other| own.shares_a_part_with(other)).map(|other| &other.name));
        }
    }
    chosen.into_iter().cloned().collect()
}

fn losable_regions<'a>(model: &'a Model, rng: &mut Rng) -> Vec<&'a str> {
    let (mut regions, mut losable) = (Vec::from_iter(model.regions()), Vec::new());
    rng.shuffle(&mut regions);
    for region in regions {
        losable.push(region);
        if model.surviving_daemon(&model.settings, &losable).is_err() {
            losable.pop();
        }
    }
    losable
}

impl Draw<'_> {
    fn play(&mut self) -> Result<(), Unplayable> {
        let is_ordinary = self.rng.u32(..8) == 0;
        self.history.run_until(Duration::from_secs(self.rng.u64(..10)));
        let mut at = self.next_second();
        for remaining in (0..self.rng.usize(2..=MAX_EVENTS)).rev() {
            if let Some(lot) = self.choose(is_ordinary) {
                self.happen(&lot.sentences, at)?;
                self.faults.retain(|fault| fault.repair.as_ref() != lot.sentences.first());
                if lot.repair.is_some() {
                    self.faults.push(lot);
                }
            }
            at = self.wait(remaining == 0);
            if self.rng.u32(..4) == 0 {
                self.happen(&["protection is tried"], self.next_second())?;
                at = self.next_second();
            }
        }
        // What people have begun, they end.
        let repairs = self.faults.iter().filter_map(|fault| fault.repair.clone());
        let mut repairs: Vec<String> = repairs
            .filter(|repair| {
                repair.starts_with("resume")
                    || repair.starts_with("second")
                    || repair.ends_with("reboots")
                    || repair.contains(" starts in ")
            })
            .collect();
        repairs.push("everything is repaired".to_owned());
        self.happen(&repairs, at)?;
        self.history.run_until_steady();
        self.happen(&["protection is tried"], self.next_second())
    }

    fn choose(&mut self, is_ordinary: bool) -> Option<Lot> {
        let world = &self.history.player.world;
        let service = self.rng.choice(Vec::from_iter(world.services.iter().filter(|service| service.is_declared)))?;
        let mut lots = Lots::new(&self.history.player, service, &mut self.rng);
        lots.add_ordinary_work();
        if !is_ordinary {
            lots.add_faults(&self.losable);
        }
        let mut lots = lots.all;
        lots.retain(|lot| self.faults.iter().all(|fault| fault.sentences != lot.sentences));
        let weight = if world.services.iter().all(|service| world.is_served(service)) { 50 } else { 100 };
        lots.extend(self.faults.iter().map(|fault| Lot {
            weight,
            sentences: Vec::from_iter(fault.repair.clone()),
            repair: None,
        }));
        let (drawn, mut sum) = (self.rng.u32(..lots.iter().map(|lot| lot.weight).sum::<u32>()), 0);
        lots.into_iter().find(|lot| {
            sum += lot.weight;
            drawn < sum
        })
    }

    fn happen(&mut self, sentences: &[impl AsRef<str>], at: Duration) -> Result<(), Unplayable> {
        if self.history.is_over() {
            return Ok(());
        }
        for sentence in sentences {
            let event = parse(self.history.player.model, sentence.as_ref(), at)?;
            self.history.player.schedule(event.clone());
            self.script.events.push(event);
        }
        self.history.run_until(at);
        Ok(())
    }

    fn next_second(&self) -> Duration {
        Duration::from_secs(self.history.player.elapsed().as_secs() + 1)
    }

    /// Waits for a step of a run, for a moment, or until all is steady. Returns the time of the next event.
    fn wait(&mut self, until_steady: bool) -> Duration {
        match self.rng.u32(..10) {
            _ if until_steady || self.history.is_over() => self.history.run_until_steady(),
            0..3 => {
                for _ in 0..self.rng.u32(1..10) {
                    if !self.wait_for_step() {
                        return self.next_second();
                    }
                }
                return whole_millis(self.history.player.elapsed()) + INSTANT;
            }
            3..5 => self.history.run_until(self.next_second() + Duration::from_secs(self.rng.u64(..30))),
            _ => self.history.run_until_steady(),
        }
        self.next_second()
    }

    /// Runs until a run starts, or a step starts or ends. Returns false if none does in time.
    fn wait_for_step(&mut self) -> bool {
        let (known, end) = (self.history.player.trace().entries.len(), self.history.player.elapsed() + STEP_WAIT);
        while self.history.player.elapsed() < end && !self.history.is_over() {
            let player = &self.history.player;
            self.history.run_until(
                player.daemons.next_due().since(player.origin).clamp(player.elapsed() + INSTANT, end + INSTANT),
            );
            let mut entries = self.history.player.trace().entries[known..].iter();
            if entries.any(|entry| matches!(entry.kind, Kind::RunStarted | Kind::StepStarted | Kind::StepDone)) {
                return true;
            }
        }
        false
    }
}

fn whole_millis(time: Duration) -> Duration {
    Duration::from_secs(time.as_secs()) + INSTANT * time.subsec_millis()
}
