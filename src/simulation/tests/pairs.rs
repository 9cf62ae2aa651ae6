//! Plays pairs of faults on every written shape: each event that starts a move, times each boundary between the steps of
//! that move, times each second fault, with and without a person.
//!
//! `SIM_PAIRS=N` plays one pair in N, which `SIM_FROM` seeds. `SIM_SHAPE` selects the shapes with a text in their name.

use std::collections::BTreeSet;
use std::time::Duration;

use fastrand::Rng;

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
use crate::simulation::trace::Kind;
use crate::simulation::world::World;
use crate::simulation::world::services::Service;

/// One pair in so many is played in a full run, unless `SIM_PAIRS` is set.
const SHARE: u64 = 800;
/// A small share leaves out whole moves, because it takes a history to find their boundaries. Of those that it has, it
/// plays at least one pair in so many.
const SHARE_OF_MOVE: u64 = 100;
const FIRST_AT: Duration = Duration::from_secs(10);
/// The duration of a fault that passes. It outlasts the daemon's patience, and leaves time to meet the RTO.
const PASSES_AFTER: Duration = Duration::from_secs(90);

/// An event, and for a fault that passes the one that ends it.
#[derive(Clone)]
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

fn moves_of(shape: &Shape) -> Vec<Move> {
    let model = shape.model();
    let managed = model.traits.iter().filter(|(_, traits)| traits.asks_provider);
    let properties = managed.map(|(probe, _)| format!("{probe} is Single-AZ"));
    let properties: Vec<String> = properties.filter(|own| events::parse(own, Names(&model)).is_ok()).collect();
    let at_rest = script(&model, &properties).unwrap().play(&model, read_command);
    let people = model.settings.scenarios.iter().map(|scenario| scenario.approvals).max().unwrap_or(1);
    let mut moves = Vec::new();
    for first in first_events(&at_rest.player.world, people) {
        for person in ["on-call is away", "on-call follows the pages"] {
            let first = first.iter().map(|sentence| timed(FIRST_AT, sentence));
            let given = properties.iter().cloned().chain([person.to_owned()]).chain(first).collect();
            moves.push(Move { shape: shape.clone(), given });
        }
    }
    moves
}

/// The numbers of pairs.
#[derive(Default)]
struct Count {
    played: usize,
    /// Without those that known_wrong.toml has.
    wrong: usize,
}

impl Move {
    /// Plays one in `share` of its pairs.
    fn play(&self, share: u64, rng: &mut Rng) -> Count {
        let model = self.shape.model();
        let alone = script(&model, &self.given).expect("a first event").play(&model, read_command);
        let (times, faults) = (boundaries(&alone), second_faults(&alone));
        let mut pairs: Vec<_> = times.iter().flat_map(|at| faults.iter().map(|fault| (*at, fault.clone()))).collect();
        if let Some(start) = times.first() {
            pairs.extend(step_faults(&alone).into_iter().map(|fault| (*start, fault)));
        }
        let mut count = Count::default();
        for (at, fault) in pairs.into_iter().filter(|_| rng.u64(..share) == 0) {
            let mut given = self.given.clone();
            given.push(timed(at, &fault.begins));
            given.extend(fault.ends.map(|ends| timed(at + PASSES_AFTER, &ends)));
            count.played += 1;
            count.wrong += usize::from(!self.is_right_or_known(&model, &given));
        }
        count
    }

    fn is_right_or_known(&self, model: &Model, given: &[String]) -> bool {
        let own = script(model, given).unwrap_or_else(|| panic!("{}: {given:?} cannot be read", self.shape));
        let mut history = own.play(model, read_command);
        let name = format!("pair {}", given.join(", ").replace(':', ""));
        let report = match Wrong::of(own, &history) {
            Some(wrong) => format!(
                "== {:?}\n# {}\n{}",
                wrong.finding.breach,
                wrong.finding,
                wrong.to_test(&format!("{}: {name}:", self.shape))
            ),
            None if self.recovers_as_one_service_does(&mut history, given) => return true,
            None => {
                format!("== Unit\n# one service with the same parts recovers\nname = \"{}: {name}:\"\n", self.shape)
            }
        };
        let is_known = is_known(&self.shape, &name);
        if !is_known {
            println!("{report}{}", timeline(&history));
        }
        is_known
    }

    /// Compares a unit with one service that has the same parts and meets the same faults. No excuse applies: whatever
    /// keeps the unit down and not that service is the unit's own doing.
    fn recovers_as_one_service_does(&self, history: &mut History<'_>, given: &[String]) -> bool {
        let are_served = |history: &History<'_>| {
            let world = &history.player.world;
            world.services.iter().all(|service| world.is_served(service))
        };
        let world = &history.player.world;
        if world.unit(0).len() < 2 || are_served(history) {
            return true;
        }
        let (last, others): (&Service, _) = world.services.split_last().unwrap();
        let renamed = |sentence: &String| {
            others.iter().fold(sentence.clone(), |own, other| own.replace(other.name.as_str(), last.name.as_str()))
        };
        let (model, given) = (self.shape.merged(), Vec::from_iter(given.iter().map(renamed)));
        let merged = script(&model, &given).unwrap_or_else(|| panic!("{}: {given:?} cannot be read", self.shape));
        let merged = merged.play(&model, read_command);
        if !are_served(&merged) {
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
fn pairs_of_faults_are_right_or_known() {
    let share = env_number("SIM_PAIRS").unwrap_or(SHARE * sample_step());
    let (seed, selected) = (env_number("SIM_FROM").unwrap_or(0), std::env::var("SIM_SHAPE").unwrap_or_default());
    let (mut rng, share_of_moves) = (Rng::with_seed(seed), (share / SHARE_OF_MOVE).max(1));
    let shapes = Shape::all().into_iter().filter(|shape| shape.to_string().contains(&selected));
    let moves = shapes.flat_map(|shape| moves_of(&shape));
    let moves = moves.filter_map(move |own| (rng.u64(..share_of_moves) == 0).then(|| (own, rng.fork())));
    let counts = on_all_cores(moves, |(own, mut rng)| own.play(share / share_of_moves, &mut rng));
    let played: usize = counts.iter().map(|count| count.played).sum();
    let wrong: usize = counts.iter().map(|count| count.wrong).sum();
    println!("{played} pairs were played, about one in {share}");
    assert!(played > 0 && wrong == 0, "{wrong} wrong pairs that known_wrong.toml does not have are printed above");
}
