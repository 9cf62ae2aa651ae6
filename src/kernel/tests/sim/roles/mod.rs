//! A simulation of services with several regions: losses, returns, switchovers, crashes and hand-overs in any order.
//! Two primaries never accept writes in silence, no acknowledged write disappears, and the services end protected.
//!
//! `SIM_SEED=17 cargo test --package failoverd-kernel --test sim roles::seeds -- --nocapture` runs one seed.

mod answers;
mod benefit;
mod cases;
mod choices;
mod commands;
mod formats;
mod harm;
mod lost_primary;
mod managed;
mod pairs;
mod protection;
mod referee;
mod second_faults;
mod setup;
mod simulation;
mod surprises;
mod units;
mod ways_out;
mod world;

use failoverd_kernel::Command;
use failoverd_kernel::journal::state::run::StepState;
use failoverd_kernel::model::{JournalEntry, Purpose, RunKind, RunResult};

use self::setup::{REGIONS, SERVICES, Setup, Standby};
use self::simulation::Simulation;
use crate::support::rng::Rng;
use crate::trace::{Violation, ensure};
use crate::{env_number, parallel, seed_count};

/// Number of faults and commands for each seed.
const EVENTS_PER_SEED: usize = 12;

fn switchover(service: usize, to: usize) -> Command {
    let (service, to) = (Some(SERVICES[service].into()), Some(REGIONS[to].into()));
    Command::Switchover { service, region: None, except: Vec::new(), to }
}

fn evacuate(region: usize) -> Command {
    Command::Switchover { service: None, region: Some(REGIONS[region].into()), except: Vec::new(), to: None }
}

/// The result of one seed.
struct Outcome {
    sim: Simulation,
    log: Vec<String>,
    /// The steps that stopped and paged, and that an operator had to continue, with the reasons.
    stops: Vec<String>,
    result: Result<(), Violation>,
}

fn run_seed(seed: u64) -> Outcome {
    run_seed_upgraded_at(seed, 0)
}

fn run_seed_upgraded_at(seed: u64, upgraded_at_ms: u64) -> Outcome {
    let mut rng = Rng::new(seed);
    let setup = Setup {
        regions: if rng.chance(400) { 3 } else { 2 },
        services: if rng.chance(200) { 2 } else { 1 },
        is_cluster: rng.chance(500),
        has_traffic_probes: rng.chance(500),
        standby: if rng.chance(500) { Standby::Running } else { Standby::Unchecked },
        upgraded_at_ms,
        ..Setup::default()
    };
    let (mut sim, mut log) = (Simulation::new(setup), vec![format!("{setup:?}")]);
    for _ in 0..EVENTS_PER_SEED {
        let event = random_event(&mut sim, &mut rng);
        log.push(format!("{} ms: {event}", sim.time));
        let steps = if rng.chance(400) { rng.between(1, 12) } else { rng.between(12, 120) };
        (0..steps).for_each(|_| sim.tick());
        protection::sample(&mut sim);
    }
    sim.world.is_up.fill(true);
    sim.world.is_broken.fill(false);
    // The returned regions must be observed before the status counts.
    sim.run_for(6);
    let mut stops = Vec::new();
    for _ in 0..4 {
        if sim.run_until(100, Simulation::is_protected) {
            break;
        }
        stops.extend(continue_stopped_runs(&mut sim, &mut log));
    }
    let result = sim.violation.clone().map_or_else(|| check_end(&sim), Err);
    Outcome { sim, log, stops, result }
}

fn check_end(sim: &Simulation) -> Result<(), Violation> {
    ensure(sim.status().in_doubt.is_none(), "S12", || format!("{:?}", sim.status().in_doubt))?;
    ensure(sim.is_protected(), "L5", || "it is not protected in the end".to_owned())?;
    let missing: usize = (0..sim.setup.services).map(|service| sim.missing_writes(service)).sum();
    ensure(missing == 0, "S17", || format!("{missing} acknowledged writes are gone"))
}

/// Does what the page of each stopped step offers. Returns the steps and their reasons.
fn continue_stopped_runs(sim: &mut Simulation, log: &mut Vec<String>) -> Vec<String> {
    let stopped = sim.ledger().active_runs().filter_map(|run| {
        run.steps.iter().zip(&run.plan.steps).find_map(|(step, definition)| match &step.state {
            StepState::Parked { reason } => Some((Some(run.id.clone()), definition.name.clone(), reason.clone())),
            _ => None,
        })
    });
    let stopped: Vec<_> = stopped.collect();
    for (run, step, _) in stopped.iter().cloned() {
        let approved = sim.command(Command::StepApprove { run: run.clone(), step: step.clone() });
        let result = approved.or_else(|_| sim.command(Command::StepRetry { run, all: false, step }));
        log.push(format!("{} ms: {result:?}", sim.time));
    }
    stopped
        .iter()
        .map(|(_, step, reason)| format!("{step}: {}", reason.split(". ").next().unwrap_or_default()))
        .collect()
}

/// Injects one random fault or command that fits the current state, and returns its description.
fn random_event(sim: &mut Simulation, rng: &mut Rng) -> String {
    let (service, region) =
        (rng.below(sim.setup.services as u64) as usize, rng.below(sim.setup.regions as u64) as usize);
    let serving = sim.world.services[service].traffic;
    let down = (0..sim.setup.regions).find(|region| !sim.world.is_up[*region]);
    match (rng.below(24), down) {
        (20..=22, _) if sim.world.is_broken.contains(&true) && rng.chance(600) => {
            sim.world.is_broken.fill(false);
            "the applications are repaired".to_owned()
        }
        (20..=22, _) => {
            let region = if rng.chance(700) { serving } else { region };
            sim.world.is_broken[region] = true;
            format!("the application in {} fails", REGIONS[region])
        }
        (0..=8, Some(lost)) => {
            let is_restart = rng.chance(600);
            // Only a copy whose writes all exist elsewhere is wiped, because nothing could save the others.
            let is_spare = lost != serving && sim.world.only_in(service, lost, serving).is_empty();
            let is_wiped = is_spare && sim.ledger().active_runs().next().is_none() && rng.chance(300);
            sim.world.is_up[lost] = true;
            if is_restart {
                sim.world.restart(lost);
            }
            if is_wiped {
                sim.world.wipe(service, lost);
            }
            format!("{} returns; restarted: {is_restart}, wiped: {is_wiped}", REGIONS[lost])
        }
        (0..=5, None) | (9, _) => {
            sim.world.is_up[serving] = false;
            format!("{}, which serves, is lost", REGIONS[serving])
        }
        (6 | 10, _) => {
            sim.world.is_up[region] = false;
            format!("{} is lost", REGIONS[region])
        }
        (11 | 12, _) => {
            sim.crash();
            "the leader crashes".to_owned()
        }
        (13 | 14, _) if sim.setup.is_cluster => {
            sim.hand_over();
            "the lead is handed over".to_owned()
        }
        (15, _) => format!("switchover of {}: {:?}", REGIONS[serving], sim.command(evacuate(serving))),
        _ => {
            let to = (serving + 1 + region % (sim.setup.regions - 1)) % sim.setup.regions;
            format!("switchover to {}: {:?}", REGIONS[to], sim.command(switchover(service, to)))
        }
    }
}

/// The events that must occur in some seed, because one that never occurs tests nothing.
const REQUIRED_COVERAGE: [&str; 8] = [
    "failover",
    "switchover in an outage",
    "given-up switchover",
    "switchover",
    "undone switchover",
    "fence",
    "reprotect",
    "cancelled reprotect",
];

fn coverage(sim: &Simulation) -> Vec<&'static str> {
    let ends = sim.records.iter().filter_map(|record| match &record.entry {
        JournalEntry::RunEnded { run, result } => Some((&sim.ledger().runs[run], *result)),
        _ => None,
    });
    let names = ends.filter_map(|(run, result)| match (&run.purpose, result) {
        (Purpose::Automatic, RunResult::Done) if run.kind == RunKind::Graceful => Some("switchover in an outage"),
        (Purpose::Automatic, RunResult::Aborted) if run.kind == RunKind::Graceful => Some("given-up switchover"),
        (Purpose::Automatic, RunResult::Done) => Some("failover"),
        (Purpose::Switchover { .. }, RunResult::Done) => Some("switchover"),
        (Purpose::Switchover { .. }, RunResult::Aborted) => Some("undone switchover"),
        (Purpose::TwoPrimaries { .. }, RunResult::Done) => Some("fence"),
        (Purpose::Reprotect { .. }, RunResult::Done) => Some("reprotect"),
        (Purpose::Reprotect { .. }, RunResult::Aborted) => Some("cancelled reprotect"),
        _ => None,
    });
    names.collect()
}

fn failure_report(seed: u64) -> String {
    let Outcome { sim, log, result, .. } = run_seed(seed);
    format!("seed {seed}: {result:?}\n{}\n{}", log.join("\n"), sim.trace())
}

#[test]
fn seeds_end_protected_and_hide_no_second_primary() {
    if let Some(seed) = env_number("SIM_SEED") {
        println!("{}", failure_report(seed));
        return assert_eq!(run_seed(seed).result, Ok(()));
    }
    // These simulations are longer than those of the main simulator.
    let (seeds, first) =
        (env_number("SIM_SEEDS").unwrap_or(seed_count()).div_ceil(20), env_number("SIM_FROM").unwrap_or(0));
    let results = parallel(seeds, |index| {
        let Outcome { sim, stops, result, .. } = run_seed(first + index);
        (first + index, coverage(&sim), stops, result)
    });
    let violations: Vec<_> =
        results.iter().filter_map(|(seed, .., result)| Some((*seed, result.clone().err()?))).collect();
    if let Some((seed, _)) = violations.first() {
        let list: Vec<_> =
            violations.iter().take(30).map(|(seed, violation)| format!("{seed}: {violation:?}")).collect();
        panic!(
            "{}\n{} of {seeds} seeds break a promise:\n{}",
            failure_report(*seed),
            violations.len(),
            list.join("\n")
        );
    }
    for event in REQUIRED_COVERAGE {
        let count = results.iter().flat_map(|(_, covered, ..)| covered).filter(|name| **name == event).count();
        println!("{event}: {count}");
        assert!(seeds < 200 || count > 0, "no {event} in {seeds} seeds");
    }
    for (seed, _, stops, _) in results.iter().filter(|(_, _, stops, _)| !stops.is_empty()) {
        println!("seed {seed} paged an operator: {}", stops.join("; "));
    }
}
