//! A simulation of databases with content: log positions, timelines, a primary that returns, a backup that fails at any
//! step, and operators who fail back at any time. The checker knows every acknowledged write (S10, S16, S17, L2, L4).
//!
//! `SIM_SEED=17 cargo test --package failoverd-kernel --test sim data::seeds -- --nocapture` runs one seed.

mod cases;
mod checker;
mod setup;
mod simulation;
mod world;

use std::collections::BTreeSet;

use failoverd_kernel::Command;
use failoverd_kernel::model::{JournalEntry, Purpose, Role, RunResult};

use self::setup::Setup;
use self::simulation::Simulation;
use self::world::{EAST, WEST, World};
use crate::support::rng::Rng;
use crate::trace::Violation;
use crate::{env_number, parallel, seed_count};

/// Number of faults and commands for each seed.
const EVENTS_PER_SEED: usize = 14;

/// Runs one seed. Returns the final state, the event log and the first violated promise.
fn run_seed(seed: u64) -> (Simulation, Vec<String>, Result<(), Violation>) {
    let mut rng = Rng::new(seed);
    let setup = Setup {
        is_measured: rng.chance(850),
        expects_replica: rng.chance(500),
        fences_returned: rng.chance(500),
        scales_first: rng.chance(300),
        scaling_secs: rng.between(0, 20),
        ..Setup::default()
    };
    let mut world = World::new();
    if setup.is_measured && rng.chance(60) {
        world.diverge_standby();
    }
    let mut sim = Simulation::new(setup, world);
    let mut log = vec![format!("{setup:?}")];
    sim.run_for(10);
    for _ in 0..EVENTS_PER_SEED {
        let event = random_event(&mut sim, &mut rng, setup);
        log.push(format!("{} s: {event}", sim.world.now / 1_000));
        let pause = if rng.chance(400) { rng.between(1, 5) } else { rng.between(5, 35) };
        sim.run_for(pause);
    }
    sim.run_for(45);
    let result = sim.violation.clone().map_or_else(|| checker::check_limits(&sim.records), Err);
    (sim, log, result)
}

/// Injects one random fault or command that fits the current state, and returns its description.
fn random_event(sim: &mut Simulation, rng: &mut Rng, setup: Setup) -> String {
    let world = &mut sim.world;
    let (active, passive) = (world.traffic, 1 - world.traffic);
    let down = [EAST, WEST].into_iter().find(|side| !world.apis[*side] || !world.databases[*side].is_up);
    let can_follow = world.is_serving(active) && world.databases[passive].is_up;
    match (rng.below(20), down) {
        (0..=6, Some(side)) => {
            world.set_region(side, true);
            format!("region {side} returns")
        }
        (0..=3, None) | (7, _) => {
            world.set_region(active, false);
            if rng.chance(200) {
                sim.fail_region_on = Some((*rng.pick(&["scale", "promote", "route"]), passive));
            }
            format!("region {active} is lost; then {:?}", sim.fail_region_on)
        }
        (8, _) => {
            world.apis[passive] = false;
            format!("API {passive} fails")
        }
        (9, _) if setup.is_measured && world.databases[passive].role == Role::Replica => {
            let received = world.databases[passive].log.len();
            world.databases[passive].damaged_at.get_or_insert(received);
            format!("the log of {passive} is damaged")
        }
        (10, _) if setup.is_measured => {
            world.is_link_silent ^= true;
            let silence = format!("the link is silent: {}", world.is_link_silent);
            sim.run_for(rng.between(1, 3));
            format!("{silence}; failback: {:?}", sim.failback(false))
        }
        (11, _) => {
            world.is_client_idle = rng.chance(300);
            format!("the client is idle: {}", world.is_client_idle)
        }
        (12, _) => {
            sim.restart();
            "the daemon restarts".to_owned()
        }
        (4 | 5 | 13 | 14, _) if can_follow && (setup.is_measured || rng.chance(200)) => {
            format!("{passive} follows: {:?}", sim.execute(["east-follows", "west-follows"][passive], None))
        }
        (15, _) => format!("execute back: {:?}", sim.execute("back", rng.chance(500).then_some(10))),
        _ => match sim.stopped_step() {
            Some((run, step)) => {
                let command = match rng.below(3) {
                    0 => Command::Abort { run: Some(run), all: false },
                    1 => Command::StepRetry { run: Some(run), all: false, step },
                    _ => Command::StepApprove { run: Some(run), step },
                };
                format!("{command:?}: {:?}", sim.command(command.clone()))
            }
            None => format!("failback: {:?}", sim.failback(rng.chance(500))),
        },
    }
}

/// Returns the transitions that a simulation covered.
fn coverage(sim: &Simulation) -> BTreeSet<String> {
    let ended = |run| sim.engine.ledger().runs[run].ended.map(|(result, _)| result);
    let transition = |entry: &JournalEntry| match entry {
        JournalEntry::StepParked { guard: Some(stop), .. } => Some(format!("{:?}", stop.reason)),
        JournalEntry::StepUnparked { accepted: true, .. } => Some("overruled".to_owned()),
        JournalEntry::StepUnparked { by, .. } if by == "failoverd" => Some("resumed".to_owned()),
        JournalEntry::RunStarted { purpose: Purpose::TwoPrimaries { .. }, service, .. } => {
            Some(format!("fence of {service}"))
        }
        _ => None,
    };
    let mut covered: BTreeSet<String> = sim.records.iter().filter_map(|record| transition(&record.entry)).collect();
    let done = sim.engine.ledger().runs.values().filter(|run| ended(&run.id) == Some(RunResult::Done));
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

fn failure_report(seed: u64) -> String {
    let (sim, log, result) = run_seed(seed);
    let notices = sim.notices.iter().map(|notice| format!("{} {}", notice.at, notice.subject));
    format!("seed {seed}: {result:?}\n{}\n{}", log.join("\n"), notices.collect::<Vec<_>>().join("\n"))
}

#[test]
fn seeds_lose_no_write_and_hide_no_outage() {
    if let Some(seed) = env_number("SIM_SEED") {
        println!("{}", failure_report(seed));
        return assert_eq!(run_seed(seed).2, Ok(()));
    }
    // These simulations are longer than those of the main simulator.
    let (seeds, first) =
        (env_number("SIM_SEEDS").unwrap_or(seed_count()).div_ceil(4), env_number("SIM_FROM").unwrap_or(0));
    let results = parallel(seeds, |index| {
        let (sim, _, result) = run_seed(first + index);
        (first + index, coverage(&sim), result)
    });
    let violations: Vec<_> =
        results.iter().filter_map(|(seed, _, result)| Some((*seed, result.clone().err()?))).collect();
    if let Some((seed, _)) = violations.first() {
        let list: Vec<_> =
            violations.iter().take(30).map(|(seed, v)| format!("{seed}: {} {}", v.promise, v.message)).collect();
        panic!(
            "{}\n{} of {seeds} seeds break a promise:\n{}",
            failure_report(*seed),
            violations.len(),
            list.join("\n")
        );
    }
    let uncovered = REQUIRED_COVERAGE
        .iter()
        .filter(|transition| !results.iter().any(|(_, covered, _)| covered.contains(**transition)));
    let uncovered: Vec<_> = uncovered.collect();
    assert!(seeds < 2_500 || uncovered.is_empty(), "never happened in {seeds} seeds: {uncovered:?}");
}

#[test]
#[ignore = "a test of the tester: make sim"]
fn each_broken_guard_is_found() {
    use failoverd_kernel::model::sabotage::{Sabotage, break_only};

    let promises = |of: Sabotage| match of {
        Sabotage::NewSideUnwatched | Sabotage::DeadBackupProtects => ["L4"].as_slice(),
        Sabotage::EveryRunCounts => &["S10"],
        Sabotage::FenceUnchecked => &["L2"],
        Sabotage::FailbackUnguarded => &["S17", "L2"],
        _ => &["S17"],
    };
    let found = parallel(Sabotage::DATA_BUGS.len() as u64, |index| {
        let broken = Sabotage::DATA_BUGS[index as usize];
        break_only(Some(broken));
        let found = (0..2_500).find_map(|seed| Some((seed, run_seed(seed).2.err()?)));
        break_only(None);
        (broken, found)
    });
    for (broken, found) in found {
        let (seed, violation) = found.unwrap_or_else(|| panic!("{broken:?} was not found"));
        println!("{broken:?}: seed {seed}: {} {}", violation.promise, violation.message);
        assert!(promises(broken).contains(&violation.promise), "{broken:?} was taken for {violation:?}");
    }
}
