//! Plays pairs of faults on every written shape: each event that starts a move, times each boundary between the steps of
//! that move, times each second fault, with and without a person.
//!
//! `SIM_PAIRS=N` divides the pairs into N shares, and plays the one that `SIM_FROM` numbers. So N runs in a row play each
//! pair once. `SIM_SHAPE` selects the shapes with a text in their name.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use super::random::is_known;
use super::shapes::Shape;
use super::{env_number, on_all_cores, sample_step, timeline};
use crate::cli::advice::read_command;
use crate::simulation::history::History;
use crate::simulation::model::Model;
use crate::simulation::parse::events;
use crate::simulation::parse::names::Names;
use crate::simulation::random::Wrong;
use crate::simulation::random::script::Script;
use crate::simulation::script::DAEMON;
use crate::simulation::trace::Kind;
use crate::simulation::world::World;
use crate::simulation::world::services::Service;
use kernel::model::EffectKind;

/// One pair in so many is played in a full run, unless `SIM_PAIRS` is set.
const SHARE: u64 = 800;
/// A small share leaves out whole moves, because it takes a history to find their boundaries. Of those that it has, it
/// plays at least one pair in so many.
const SHARE_OF_MOVE: u64 = 100;
/// The smallest difference between two times of a script.
const MOMENT: Duration = Duration::from_millis(1);
/// A name that is sent this soon after a fault was past its last step when that came.
const LAST_STRETCH: Duration = Duration::from_secs(1);
const FIRST_AT: Duration = Duration::from_secs(10);
/// The duration of a fault that passes. It outlasts the daemon's patience, and leaves time to meet the RTO.
const PASSES_AFTER: Duration = Duration::from_secs(90);

/// An event, and for a fault that passes the one that ends it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Fault {
    begins: String,
    ends: Option<String>,
}

fn lasting(begins: String) -> Fault {
    Fault { begins, ends: None }
}

fn passing(begins: String, ends: String) -> Fault {
    Fault { begins, ends: Some(ends) }
}

fn timed(at: Duration, sentence: &str) -> String {
    format!("{}ms: {sentence}", at.as_millis())
}

/// One of `count` parts of a set.
#[derive(Clone, Copy)]
struct Share {
    count: u64,
    number: u64,
}

impl Share {
    fn has(self, name: impl Hash) -> bool {
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        hasher.finish() % self.count == self.number % self.count
    }
}

/// Returns the time at which the first change of a name was sent.
fn first_route(history: &History<'_>) -> Option<Duration> {
    let runs = &history.player.engine().ledger().runs;
    let mut started = history.player.trace().entries.iter().filter(|entry| entry.kind == Kind::StepStarted);
    let route = started.find(|entry| {
        let step = entry.run.as_ref().zip(entry.step.as_ref()).and_then(|(run, step)| runs[run].plan.step(step));
        step.and_then(|step| step.work.action()).is_some_and(|spec| spec.effect == EffectKind::Route)
    });
    route.map(|entry| entry.at)
}

fn script(model: &Model, sentences: &[String]) -> Option<Script> {
    let events = sentences.iter().map(|sentence| events::parse(sentence, Names(model)).ok());
    Some(Script { services: Vec::new(), events: events.collect::<Option<_>>()? })
}

/// Returns the faults of one region's applications and databases.
fn faults_of_parts(world: &World<'_>, region: usize) -> Vec<Fault> {
    let (mut faults, mut databases) = (Vec::new(), BTreeSet::new());
    for service in &world.services {
        if service.applications[region].health.is_some() {
            let application = format!("application of {}", service.name);
            let name = service.region_name(region);
            faults.push(passing(format!("{application} is down in {name}"), format!("{application} is up in {name}")));
        }
        databases.extend(service.all_databases().map(|database| database.servers[region]));
    }
    for server in databases.into_iter().map(|server| &world.databases[server]) {
        let probe = server.probe.as_ref().expect("a declared database has a probe");
        faults.push(match server.provider {
            Some(_) => passing(format!("{probe} has failed"), format!("{probe} is available")),
            None => passing(format!("{probe} is down"), format!("{probe} restarts")),
        });
    }
    faults
}

/// Returns the events that start a move.
fn first_events(world: &World<'_>, people: u32) -> Vec<Vec<String>> {
    let [active, standby] = [0, 1].map(|region| world.services[0].region_name(region));
    let faults = faults_of_parts(world, 0).into_iter().map(|fault| fault.begins);
    let mut firsts: Vec<_> = faults.chain([format!("region {active} is down")]).map(|event| vec![event]).collect();
    for service in &world.services {
        let order = |person| format!("switchover {} --to {standby} as approver-{person}", service.name);
        firsts.push((1..=people).map(order).collect());
    }
    firsts
}

/// Returns the faults that may meet the move which `alone` has played. Each that can pass is there as lasting too.
fn second_faults(alone: &History<'_>) -> Vec<Fault> {
    let world = &alone.player.world;
    let mut faults = vec![lasting("daemon restarts".to_owned())];
    for region in world.services[0].regions() {
        let name = world.services[0].region_name(region);
        faults.push(passing(format!("region {name} is down"), format!("region {name} is up")));
        if region < 2 {
            faults.push(lasting(format!("region {name} reboots")));
            faults.push(passing(format!("region {name} is cut off"), format!("region {name} is connected")));
            faults.extend(faults_of_parts(world, region));
        }
    }
    if world.services.iter().any(|service| !service.records.is_empty()) {
        let states = ["router is silent", "router refuses changes"];
        faults.extend(states.map(|state| passing(state.to_owned(), "router works".to_owned())));
    }
    with_lasting(faults)
}

/// Returns a refusal of each change that the move makes, by one service and on one side. It makes no difference at
/// which earlier boundary that begins.
fn step_faults(alone: &History<'_>) -> Vec<Fault> {
    let service = &alone.player.world.services[0];
    let mut steps = BTreeSet::new();
    for run in alone.player.engine().ledger().runs.values().filter(|run| run.may_have_promoted() || run.has_routed()) {
        // The proof of the router is in no configured plan, and has the faults of the router.
        let configured = alone.player.model.settings.plan(&run.plan.name);
        let sent = run.plan.steps.iter().zip(&run.steps).filter(|(step, state)| {
            state.attempts > 0 && configured.is_some_and(|plan| plan.step(&step.name).is_some())
        });
        steps.extend(sent.map(|(step, _)| format!("step {} of {}", step.name, run.plan.name)));
    }
    let on_each_side = |step: &String| {
        [0, 1].map(|side| {
            passing(format!("{step} fails in {}", service.region_name(side)), format!("{step} is repaired"))
        })
    };
    with_lasting(steps.iter().flat_map(on_each_side).collect())
}

fn with_lasting(faults: Vec<Fault>) -> Vec<Fault> {
    let passes = faults.iter().filter(|fault| fault.ends.is_some());
    let lasting: Vec<Fault> = passes.map(|fault| lasting(fault.begins.clone())).collect();
    [faults, lasting].concat()
}

/// Returns the moment after each start of a run and each end of a step, until the last service has moved.
fn boundaries(alone: &History<'_>) -> BTreeSet<Duration> {
    let (entries, runs) = (&alone.player.trace().entries, &alone.player.engine().ledger().runs);
    let of_moves = entries.iter().filter(|entry| {
        matches!(entry.kind, Kind::RunStarted | Kind::StepDone | Kind::StepFailed)
            && entry.run.as_ref().is_some_and(|run| runs[run].may_have_promoted() || runs[run].has_routed())
    });
    of_moves.map(|entry| Duration::from_millis(entry.at.as_millis() as u64 + 1)).collect()
}

/// A first event on one shape, with or without a person.
struct Move {
    shape: Shape,
    /// The sentences up to the first event.
    given: Vec<String>,
}

/// How a pair has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// It is right, all are served, and the person has done nothing.
    RecoveredAlone,
    RightOrKnown,
    Wrong,
}

/// Returns each move with a person, and then without one.
fn moves_of(shape: &Shape) -> Vec<[Move; 2]> {
    let model = shape.model();
    let managed = model.traits.iter().filter(|(_, traits)| traits.asks_provider);
    let properties = managed.map(|(probe, _)| format!("{probe} is Single-AZ"));
    let properties: Vec<String> = properties.filter(|own| events::parse(own, Names(&model)).is_ok()).collect();
    let at_rest = script(&model, &properties).unwrap().play(&model, read_command);
    let people = model.settings.scenarios.iter().map(|scenario| scenario.approvals).max().unwrap_or(1);
    let mut moves = Vec::new();
    for first in first_events(&at_rest.player.world, people) {
        moves.push(["on-call follows the pages", "on-call is away"].map(|person| {
            let first = first.iter().map(|sentence| timed(FIRST_AT, sentence));
            let given = properties.iter().cloned().chain([person.to_owned()]).chain(first).collect();
            Move { shape: shape.clone(), given }
        }));
    }
    moves
}

/// The beginnings that the pairs of a move have in common, so that each is played once.
struct Stems<'a> {
    model: &'a Model,
    /// The move, up to the last second fault.
    undisturbed: History<'a>,
    /// The move with that fault, up to the time at which it may pass.
    disturbed: Option<(String, History<'a>)>,
}

impl<'a> Stems<'a> {
    fn new(model: &'a Model, given: &[String]) -> Self {
        let undisturbed = script(model, given).expect("a first event").begin(model, &[], read_command);
        Self { model, undisturbed, disturbed: None }
    }

    /// Plays a pair to its end, unless the history cannot be copied. The pairs must come in the order of their times.
    fn play(&mut self, at: Duration, fault: &Fault) -> Option<History<'a>> {
        let model = self.model;
        let event = |sentence: &str| events::parse(sentence, Names(model)).ok();
        let begins = timed(at, &fault.begins);
        if self.disturbed.as_ref().is_none_or(|(known, _)| *known != begins) {
            self.undisturbed.run_until(at - MOMENT);
            let mut history = self.undisturbed.branch()?;
            history.player.schedule(event(&begins)?);
            history.run_until_steady_before(at + PASSES_AFTER);
            self.disturbed = Some((begins, history));
        }
        let mut history = self.disturbed.as_ref()?.1.branch()?;
        if let Some(ends) = &fault.ends {
            history.player.schedule(event(&timed(at + PASSES_AFTER, ends))?);
        }
        history.run_until_steady();
        Some(history)
    }
}

/// The numbers of pairs.
#[derive(Default)]
struct Count {
    played: usize,
    /// Without those that known_wrong.toml has.
    wrong: usize,
}

/// Plays a share of the pairs of one first event.
///
/// A history in which the person has done nothing is the same without that person, and the referee then demands less. So it
/// is played once, and counts for both.
fn play_pairs(moves: &[Move; 2], share: Share) -> Count {
    let (model, mut count, mut needs_nobody) = (moves[0].shape.model(), Count::default(), BTreeSet::new());
    for own in moves {
        let mut pairs = own.pairs(&model);
        pairs.retain(|(at, fault)| share.has((own.shape.to_string(), moves[0].with(*at, fault))));
        pairs.sort();
        let mut stems = Stems::new(&model, &own.given);
        for pair in pairs {
            count.played += 1;
            if needs_nobody.contains(&pair) {
                continue;
            }
            match own.play(&mut stems, pair.0, &pair.1) {
                Outcome::RecoveredAlone => drop(needs_nobody.insert(pair)),
                Outcome::RightOrKnown => {}
                Outcome::Wrong => count.wrong += 1,
            }
        }
    }
    count
}

fn has_person_acted(history: &History<'_>) -> bool {
    history.player.trace().entries.iter().any(|entry| entry.kind == Kind::Reply)
}

fn are_served(history: &History<'_>) -> bool {
    let world = &history.player.world;
    world.services.iter().all(|service| world.is_served(service))
}

impl Move {
    /// Returns each second fault with each of its times.
    fn pairs(&self, model: &Model) -> Vec<(Duration, Fault)> {
        let alone = script(model, &self.given).expect("a first event").play(model, read_command);
        let (times, faults) = (boundaries(&alone), second_faults(&alone));
        let mut pairs: Vec<_> = times.iter().flat_map(|at| faults.iter().map(|fault| (*at, fault.clone()))).collect();
        if let Some(start) = times.first() {
            pairs.extend(step_faults(&alone).into_iter().map(|fault| (*start, fault)));
        }
        pairs
    }

    /// Returns the sentences of a pair.
    fn with(&self, at: Duration, fault: &Fault) -> Vec<String> {
        let ends = fault.ends.iter().map(|ends| timed(at + PASSES_AFTER, ends));
        self.given.iter().cloned().chain([timed(at, &fault.begins)]).chain(ends).collect()
    }

    fn play(&self, stems: &mut Stems<'_>, at: Duration, fault: &Fault) -> Outcome {
        let (model, given) = (stems.model, self.with(at, fault));
        let own = script(model, &given).unwrap_or_else(|| panic!("{}: {given:?} cannot be read", self.shape));
        let mut history = stems.play(at, fault).unwrap_or_else(|| own.play(model, read_command));
        let name = format!("pair {}", given.join(", ").replace(':', ""));
        let report = match Wrong::of(own, &history) {
            Some(wrong) => format!(
                "== {:?}\n# {}\n{}",
                wrong.finding.breach,
                wrong.finding,
                wrong.to_test(&format!("{}: {name}:", self.shape))
            ),
            None if are_served(&history) && !has_person_acted(&history) => return Outcome::RecoveredAlone,
            None if self.recovers_as_one_service_does(&mut history, at, fault) => return Outcome::RightOrKnown,
            None => {
                format!("== Unit\n# one service with the same parts recovers\nname = \"{}: {name}:\"\n", self.shape)
            }
        };
        if is_known(&self.shape, &name) {
            return Outcome::RightOrKnown;
        }
        println!("{report}{}", timeline(&history));
        Outcome::Wrong
    }

    /// Compares a unit with one service that has the same parts and meets the same faults. No excuse applies: whatever
    /// keeps the unit down and not that service is the unit's own doing.
    fn recovers_as_one_service_does(&self, history: &mut History<'_>, at: Duration, fault: &Fault) -> bool {
        let world = &history.player.world;
        if world.unit(0).len() < 2 || are_served(history) {
            return true;
        }
        let (last, others): (&Service, _) = world.services.split_last().unwrap();
        let renamed = |sentence: &String| {
            others.iter().fold(sentence.clone(), |own, other| own.replace(other.name.as_str(), last.name.as_str()))
        };
        let model = self.shape.merged();
        let play_merged = |given: &[String]| {
            let given = Vec::from_iter(given.iter().map(renamed));
            let own = script(&model, &given).unwrap_or_else(|| panic!("{}: {given:?} cannot be read", self.shape));
            own.play(&model, read_command)
        };
        // The two moves are not equally quick, and the first name makes a move final. So the fault meets the service on the
        // same side of that as it has met the unit.
        let same_moment = match (first_route(history), first_route(&play_merged(&self.given))) {
            (_, None) => at,
            (Some(own), Some(other)) if own <= at => at.max(other + MOMENT),
            (Some(own), Some(other)) if own <= at + LAST_STRETCH => other - MOMENT,
            (_, Some(other)) => at.min(other - MOMENT),
        };
        let merged = play_merged(&self.with(same_moment, fault));
        // A region that is cut off looks lost, and the unit is right to restore what it can elsewhere.
        let world = &merged.player.world;
        let is_visible = |region| world.network.are_linked(DAEMON, world.services[0].region_name(region).as_str());
        if !are_served(&merged) || !world.primary(&world.services[0]).is_some_and(is_visible) {
            return true;
        }
        let rto = model.settings.scenarios.iter().map(|scenario| scenario.rto.get()).max().unwrap_or_default();
        history.run_until(history.player.elapsed().max(merged.player.elapsed()) + rto);
        are_served(history)
    }
}

/// What ends a wait between two runs is kept only in memory. Wherever the daemon dies, the next one must come to the same
/// end, and no two sides may take writes on the way.
#[test]
fn waits_between_runs_end_after_a_crash_at_any_step() {
    let waits = [
        ("two-databases/2/auto", ["10s: switchover shop --to west", "15100ms: shop-redis-west is down"]),
        ("shared-name/2/auto", ["10s: region east is down", "47100ms: application of billing is down in west"]),
        ("shared-name/2/auto", ["10s: region east is down", "47100ms: billing-redis-west is down"]),
        ("warm-shared-database/2/auto", ["10s: switchover shop --to west", "15100ms: router is silent"]),
    ];
    // A daemon that restarts while the primary is lost cannot measure the loss, so a person must accept it.
    let undo = ("postgres/2/auto", ["10s: application of shop is down in east", "51100ms: region east is down"]);
    let unattended = waits.map(|wait| (wait, "on-call is away"));
    for ((shape, faults), person) in unattended.into_iter().chain([(undo, "on-call follows the pages")]) {
        let model = Shape::named(shape).model();
        let given = Vec::from_iter(faults.into_iter().chain([person]).map(str::to_owned));
        let play = |given: &[String]| {
            let history = script(&model, given).unwrap().play(&model, read_command);
            let (world, shop) = (&history.player.world, history.player.world.services.last().unwrap());
            let is_right = history.findings().is_empty() && world.is_served(shop);
            assert!(is_right, "{shape}: {given:?}: {:?}\n{}", history.findings(), timeline(&history));
            history
        };
        let undisturbed = play(&given);
        let of_runs = undisturbed.player.trace().entries.iter().filter(|entry| entry.run.is_some());
        let times: BTreeSet<u128> = of_runs.map(|entry| entry.at.as_millis() + 1).filter(|at| *at < 120_000).collect();
        for at in times.into_iter().step_by(sample_step() as usize) {
            play(&[given.clone(), vec![format!("{at}ms: daemon restarts")]].concat());
        }
    }
}

#[test]
fn copied_beginning_ends_as_the_whole_history_does() {
    for shape in Shape::all().into_iter().step_by(3 * sample_step() as usize) {
        let (model, Some([own, _])) = (shape.model(), moves_of(&shape).pop()) else { continue };
        let (mut pairs, mut stems) = (own.pairs(&model), Stems::new(&model, &own.given));
        pairs.sort();
        for (at, fault) in pairs.into_iter().step_by(41) {
            let Some(copied) = stems.play(at, &fault) else { continue };
            let whole = script(&model, &own.with(at, &fault)).unwrap().play(&model, read_command);
            assert!(
                timeline(&copied).starts_with(&timeline(&whole)),
                "{shape}:\n{}\n{}",
                timeline(&copied),
                timeline(&whole)
            );
            assert_eq!(copied.findings(), whole.findings());
        }
    }
}

#[test]
fn pairs_of_faults_are_right_or_known() {
    let share = env_number("SIM_PAIRS").unwrap_or(SHARE * sample_step());
    let (number, selected) = (env_number("SIM_FROM").unwrap_or(0), std::env::var("SIM_SHAPE").unwrap_or_default());
    let of_moves = Share { count: (share / SHARE_OF_MOVE).max(1), number };
    let of_pairs = Share { count: share / of_moves.count, number: number / of_moves.count };
    let shapes = Shape::all().into_iter().filter(|shape| shape.to_string().contains(&selected));
    let moves = shapes.flat_map(|shape| moves_of(&shape));
    let moves = moves.filter(move |own| of_moves.has((own[0].shape.to_string(), &own[0].given)));
    let counts = on_all_cores(moves, |own| play_pairs(&own, of_pairs));
    let played: usize = counts.iter().map(|count| count.played).sum();
    let wrong: usize = counts.iter().map(|count| count.wrong).sum();
    println!("{played} pairs were played, about one in {share}");
    assert!(played > 0 && wrong == 0, "{wrong} wrong pairs that known_wrong.toml does not have are printed above");
}
