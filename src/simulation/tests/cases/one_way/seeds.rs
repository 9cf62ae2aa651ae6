//! Random faults and commands, under which the checker must find nothing, and must find each bug that is planted.
//!
//! `SIM_SEEDS` sets the number of histories, and `SIM_FROM` the first seed. A failure prints its timeline.

use std::collections::BTreeSet;

use fastrand::Rng;

use super::checker::{is_api_up, is_serving};
use super::setup::Setup;
use super::simulation::Simulation;
use crate::simulation::tests::cases::setup::{A, B, REGIONS};
use crate::simulation::tests::{env_number, on_all_cores};
use kernel::OperatorCommand as Command;
use kernel::model::sabotage::{Sabotage, break_only};
use kernel::model::{JournalEntry, Purpose, RunResult};

/// Number of faults and commands for each seed.
const EVENTS_PER_SEED: usize = 14;
/// Number of seeds without `SIM_SEEDS`.
const DEFAULT_SEEDS: u64 = 15;
/// Number of seeds within which every transition must occur, and every planted bug must show.
const ENOUGH_SEEDS: u64 = 2_500;

fn seed_count() -> u64 {
    env_number("SIM_SEEDS").unwrap_or(DEFAULT_SEEDS)
}

fn chance(rng: &mut Rng, percent: u8) -> bool {
    rng.u8(..100) < percent
}

fn run_seed(seed: u64) -> Simulation {
    let rng = &mut Rng::with_seed(seed);
    let setup = Setup {
        is_measured: chance(rng, 85),
        expects_replica: chance(rng, 50),
        fences_returned: chance(rng, 50),
        scales_first: chance(rng, 30),
        scaling_secs: rng.u64(0..=20),
        ..Setup::default()
    };
    let is_diverged = setup.is_measured && chance(rng, 6);
    let mut sim = if is_diverged { Simulation::with_diverged_standby(setup) } else { Simulation::new(setup) };
    sim.outside.note(format!("{setup:?}"));
    sim.run_for(10);
    for _ in 0..EVENTS_PER_SEED {
        random_event(&mut sim, rng, setup);
        let pause = if chance(rng, 40) { rng.u64(1..=5) } else { rng.u64(5..=35) };
        sim.run_for(pause);
    }
    sim.run_for(45);
    sim.outside.checker.check_limits(&sim.outside.records);
    sim
}

/// Injects one random fault or command that fits the current state. A command may be refused.
fn random_event(sim: &mut Simulation, rng: &mut Rng, setup: Setup) {
    let (active, passive) = (sim.traffic(), 1 - sim.traffic());
    let outside = &mut sim.outside;
    let down = [A, B].into_iter().find(|region| !is_api_up(&outside.world, *region) || outside.server(*region).is_down);
    let can_follow = is_serving(&outside.world, active) && !outside.server(passive).is_down;
    match (rng.u8(..20), down) {
        (0..=6, Some(region)) => outside.bring_back(region),
        (0..=3, None) | (7, _) => {
            outside.lose(active);
            if chance(rng, 20) {
                outside.lose_after = rng.choice(["scale", "promote", "route"]).map(|step| (step, passive));
            }
        }
        (8, _) => outside.given(&format!("application of shop is down in {}", REGIONS[passive])),
        (9, _) if setup.is_measured && outside.server(passive).source.is_some() => outside.damage_log(passive),
        (10, _) if setup.is_measured => {
            outside.set_link_silent(!outside.is_link_silent);
            sim.run_for(rng.u64(1..=3));
            drop(sim.failback(false));
        }
        (11, _) => outside.given(if chance(rng, 30) { "service shop is idle" } else { "service shop is busy" }),
        (12, _) => sim.restart(),
        (4 | 5 | 13 | 14, _) if can_follow && (setup.is_measured || chance(rng, 20)) => {
            drop(sim.execute(&format!("{}-follows", REGIONS[passive]), None));
        }
        (15, _) => drop(sim.execute("back", rng.bool().then_some(10))),
        _ => match sim.stopped_step() {
            Some((run, step)) => {
                let command = match rng.u8(..3) {
                    0 => Command::Abort { run: Some(run), all: false },
                    1 => Command::StepRetry { run: Some(run), all: false, step },
                    _ => Command::StepApprove { run: Some(run), step },
                };
                drop(sim.command(command));
            }
            None => drop(sim.failback(rng.bool())),
        },
    }
}

/// Returns the transitions that a simulation covered.
fn coverage(sim: &Simulation) -> BTreeSet<String> {
    let ended = |run| sim.engine().ledger().runs[run].ended.map(|(result, _)| result);
    let transition = |entry: &JournalEntry| match entry {
        JournalEntry::StepParked { guard: Some(stop), .. } => Some(format!("{:?}", stop.reason)),
        JournalEntry::StepUnparked { accepted: true, .. } => Some("overruled".to_owned()),
        JournalEntry::StepUnparked { by, .. } if by == "failoverd" => Some("resumed".to_owned()),
        JournalEntry::RunStarted { purpose: Purpose::TwoPrimaries { .. }, service, .. } => {
            Some(format!("fence of {service}"))
        }
        _ => None,
    };
    let mut covered: BTreeSet<String> =
        sim.outside.records.iter().filter_map(|record| transition(&record.entry)).collect();
    let done = sim.engine().ledger().runs.values().filter(|run| ended(&run.id) == Some(RunResult::Done));
    covered.extend(done.map(|run| format!("{} done", run.plan.name)));
    covered
}

const REQUIRED_COVERAGE: [&str; 12] = [
    "ConditionCleared",
    "DataLoss",
    "PromotedEarlier",
    "Shortfall",
    "StrandedWrites",
    "TargetDown",
    "back done",
    "failover done",
    "fence of shop",
    "fence of shop@fence",
    "overruled",
    "resumed",
];

#[test]
fn histories_lose_no_write_and_hide_no_outage() {
    let (first, seeds) = (env_number("SIM_FROM").unwrap_or(0), seed_count());
    let results = on_all_cores(first..first + seeds, |seed| {
        let sim = run_seed(seed);
        (seed, coverage(&sim), sim.violation().cloned())
    });
    let mut violations: Vec<_> =
        results.iter().filter_map(|(seed, _, violation)| Some((*seed, violation.as_ref()?))).collect();
    violations.sort_by_key(|(seed, _)| *seed);
    if let Some((seed, _)) = violations.first() {
        let list: Vec<_> =
            violations.iter().take(30).map(|(seed, v)| format!("{seed}: {} {}", v.promise, v.message)).collect();
        let timeline = run_seed(*seed).timeline();
        panic!("seed {seed}:\n{timeline}\n{} of {seeds} seeds break a promise:\n{}", violations.len(), list.join("\n"));
    }
    let is_covered = |transition: &&str| results.iter().any(|(_, covered, _)| covered.contains(*transition));
    let uncovered: Vec<_> = REQUIRED_COVERAGE.into_iter().filter(|transition| !is_covered(transition)).collect();
    assert!(seeds < ENOUGH_SEEDS || uncovered.is_empty(), "never happened in {seeds} seeds: {uncovered:?}");
}

/// Returns the promises of which a bug must break one.
fn broken_promises(bug: Sabotage) -> &'static [&'static str] {
    match bug {
        Sabotage::NewSideUnwatched | Sabotage::DeadBackupProtects => &["L4"],
        Sabotage::EveryRunCounts => &["S10"],
        Sabotage::FenceUnchecked => &["L2"],
        Sabotage::FailbackUnguarded => &["S17", "L2"],
        _ => &["S17"],
    }
}

#[test]
fn each_planted_bug_is_found() {
    let found = on_all_cores(Sabotage::DATA_BUGS.into_iter(), |bug| {
        break_only(Some(bug));
        let found = (0..ENOUGH_SEEDS).find_map(|seed| Some((seed, run_seed(seed).violation()?.clone())));
        break_only(None);
        (bug, found)
    });
    println!("{found:#?}");
    for (bug, found) in found {
        let (seed, violation) = found.unwrap_or_else(|| panic!("{bug:?} was not found"));
        assert!(broken_promises(bug).contains(&violation.promise), "{bug:?} was taken for {violation:?}");
        assert_eq!(run_seed(seed).violation(), None, "seed {seed} fails without {bug:?} too");
    }
}
