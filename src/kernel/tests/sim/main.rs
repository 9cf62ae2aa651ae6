//! A deterministic simulator around the real engines. It runs thousands of seeded fault schedules in virtual time and,
//! after each step, checks the design's promises against its own state.
//!
//! A case has one daemon with a disk or three daemons with one etcd. It has one service, or two that fail together and
//! may depend on each other. The engines and the lease are real. The targets, the witnesses, the network, etcd
//! (`store.rs`) and the daemon shell (`member.rs`) are test doubles. The shell mirrors `daemon` and `store`, which are
//! themselves tested with real processes (`tests/it`).
//!
//! `make sim SEEDS=10000` runs that many seeds. `make sim SEED=17` runs one and prints its trace. A seed always
//! produces the same trace hash. `REQUIRED_COVERAGE` lists every fault and transition that must occur at least once,
//! because a fault that never occurs tests nothing.
//!
//! The promises are checked here:
//!
//! | promise | location |
//! |---|---|
//! | S1 | `driver.rs` for each durable record, `world.rs` for each promotion, `store_faults.rs` after a restore |
//! | S2 | `check/mod.rs`, `check_call`: the intent is durable before the call is dispatched |
//! | S3 | `check/mod.rs`, `check_call_epoch`; `member.rs`, `check_leaders` after each step; `world.rs` at each target |
//! | S4, S5, S10 | `check/starts.rs`, `check_run_start`, with an independent vote count (`votes.rs`) and the ground truth |
//! | S6, S7 | `check/mod.rs`, `check_order`: fence before promotion, promotion before traffic |
//! | S8 | `check/mod.rs`, `check_outcome_resolved`; `world.rs` for changes that must not be repeated |
//! | S9 | `check/mod.rs`, `check_call_decision`; `sim.rs`, `check_termination` |
//! | S11 | `check/starts.rs`, `check_run_start`; `check/mod.rs`, `check_call_decision` |
//! | S12 | `check/mod.rs`, `check_ledger_matches`, whenever no write is pending; `sim.rs`, `check_replay` |
//! | S13 | `driver.rs`, `check_command_journaled`. The audit chain is tested with the store (`src/store/tests`) |
//! | S14 | not here: the engines hold no secrets |
//! | S16, S17, L4 | not here: they need databases with content (`simulation/tests/cases/one_way` in the main crate) |
//! | L5 | the simulator of declared services, in the main crate's `simulation` |
//! | L6, S19 | not here: `decide/placement/model_check`, in every history of a small world |
//! | L1 | `sim.rs`, `check_detection_budget`: fault-free outages, including a leader crash |
//! | L2 | `sim.rs`, `check_termination`: every run has ended or waits after a page, and there is a leader |
//! | L3 | not here: notifications are tested with real receivers (`tests/it`) |
//!
//! The simulator is itself tested by breaking the engine's surroundings (`mutation.rs`) and the engine itself
//! (`sabotage.rs`), which only `make sim` does. `transcripts.rs` compares a few seeds with snapshots, and
//! `stored.rs` the stored bytes with samples.

mod check;
mod driver;
mod executor;
mod fixtures;
mod member;
mod mutation;
mod node;
mod operators;
mod probes;
mod sabotage;
mod setup;
mod sim;
mod store;
mod store_faults;
mod stored;
#[path = "../support/mod.rs"]
mod support;
mod trace;
mod transcripts;
mod votes;
mod world;

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use mutation::Mutation;
use sim::Sim;
use trace::Violation;

/// Number of seeds to run, starting at `SIM_FROM`, unless `SIM_SEEDS` overrides it.
fn seed_count() -> u64 {
    if is_full_run() { 10_000 } else { 60 }
}

/// Number of seeds that are run twice to check that the seed alone determines the trace.
fn determinism_seeds() -> u64 {
    if is_full_run() { 40 } else { 10 }
}

/// Interval between progress messages.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of seeds within which each mutation must be detected.
const SEEDS_FOR_MUTATION: u64 = 20_000;

/// True under `make sim` and in CI, whose kernel is optimized.
fn is_full_run() -> bool {
    std::env::var_os("SIM_FULL").is_some()
}

/// Comes before a simulation's first ledger. A short run packs as a release does, so transcripts cover both ways.
fn choose_packing() {
    if is_full_run() {
        failoverd_kernel::model::sabotage::pack_early();
    }
}

fn env_number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|text| text.parse().expect("a number"))
}

fn run(seed: u64, mutation: Mutation, verbose: bool) -> (Sim, Result<(), Violation>) {
    let mut sim = Sim::new(setup::case(seed), mutation, verbose);
    sim.trace.max_lines = env_number("SIM_LINES").map_or(trace::DEFAULT_MAX_LINES, |lines| lines as usize);
    let result = sim.run();
    (sim, result)
}

/// Reruns a failed seed verbosely and formats its report.
fn failure_report(seed: u64) -> String {
    let (sim, result) = run(seed, Mutation::None, true);
    let summary =
        result.err().map_or("(it did not fail again!)".into(), |v| format!("{} broken: {}", v.promise, v.message));
    let case = &sim.case;
    format!(
        "seed {seed}: {summary}\n\n{}\n\nsettings: {:?}\nfaults {:?}, weather {:?}, cut off {:?}, witness {:?}, stuck {:?}\n\
         daemons: {}, rates {:?}, store without a quorum {:?}, links {:?}, {:?}\n\nrun it again: make sim SEED={seed}\n",
        sim.trace.text(),
        case.settings,
        case.faults,
        case.outages,
        case.isolation,
        case.witness_partition,
        case.replication_stall,
        case.members,
        case.clock_rates,
        case.quorum_lost,
        case.link_cuts,
        case.store_faults,
    )
}

/// The faults and transitions that must each occur at least once across all seeds.
const REQUIRED_COVERAGE: [&str; 116] = [
    "a restore lost nothing",
    "a witness lied",
    "a witness that fell with its region",
    "a write failed",
    "a write that failed took place",
    "a wrong clock yields",
    "answer after a crash",
    "answer of the store lost",
    "append of unknown outcome",
    "append sent again",
    "change after a crash",
    "change fenced off",
    "change happened",
    "change: answer too late",
    "change: fine",
    "change: late effect",
    "change: no answer, done",
    "change: no answer, not done",
    "change: not permitted",
    "change: refused",
    "change: throttled",
    "change: timeout after success",
    "change: timeout before effect",
    "clock jump",
    "command: abort",
    "command: ack",
    "command: approve",
    "command: deny",
    "command: event",
    "command: failover",
    "command: hand over",
    "command: mode",
    "command: not leading",
    "command: pause",
    "command: resume",
    "command: retry",
    "command: skip",
    "command: step approve",
    "commits wait",
    "copy put back",
    "crash after an append",
    "crash between effects",
    "crash between events",
    "disk full",
    "doubt",
    "ended",
    "ending",
    "extent grew",
    "frozen",
    "frozen between permit and call",
    "handed over",
    "handed over blind",
    "held for flapping",
    "held for want of a quorum",
    "held: a service is stuck",
    "held: after a service",
    "held: correlating",
    "held: explained",
    "held: lower layers",
    "held: too many at once",
    "last look in vain",
    "lease taken",
    "link from the store cut",
    "link to the store cut",
    "look: impossible",
    "look: lost",
    "look: stale",
    "look: too late",
    "look: unknown",
    "observation dropped",
    "observation late",
    "observation twice",
    "observation unknown",
    "observation wrong",
    "only a dead leader knows of a change",
    "outcome twice",
    "overtaken change at a target that holds no epoch",
    "partition of a witness",
    "permit refused",
    "permit refused: overtaken",
    "quiet outage acted upon",
    "reload",
    "replication seen anew",
    "request late",
    "request lost",
    "request twice",
    "resigned",
    "room was made",
    "run aborted",
    "run done",
    "run taken over by another leader",
    "run: approved",
    "run: approved without a quorum",
    "run: automatic",
    "run: manual",
    "run: narrow",
    "run: no answer",
    "runs side by side",
    "several runs taken over",
    "silence",
    "stall",
    "step parked",
    "step undone",
    "stepped down",
    "store full",
    "store made anew",
    "store out of reach",
    "store restored",
    "store without a quorum",
    "the leader died",
    "took over",
    "two operators at once",
    "verify: failed",
    "verify: lost",
    "verify: not in time",
    "woke up after its lease",
];

#[test]
fn seeds_hold_the_promises() {
    if let Some(seed) = env_number("SIM_SEED") {
        let (sim, result) = run(seed, Mutation::None, true);
        println!("{}\n{:?}", sim.trace.text(), sim.trace.counts);
        return assert_eq!(result, Ok(()), "{}", failure_report(seed));
    }
    let seeds = env_number("SIM_SEEDS").unwrap_or(seed_count());
    let first = env_number("SIM_FROM").unwrap_or(0);
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    let mut events = 0;
    let mut violations: Vec<(u64, Violation)> = Vec::new();
    for results in parallel(seeds, |index| {
        let seed = first + index;
        let (sim, result) = run(seed, Mutation::None, false);
        (seed, sim.trace.events, sim.trace.counts, result)
    }) {
        let (seed, event_count, kinds, result) = results;
        violations.extend(result.err().map(|violation| (seed, violation)));
        events += event_count;
        kinds.into_iter().for_each(|(kind, times)| *counts.entry(kind).or_default() += times);
    }
    println!("{seeds} seeds, {events} events, {counts:#?}");
    if let Some((seed, _)) = violations.first() {
        let list: Vec<String> =
            violations.iter().map(|(seed, v)| format!("{seed}: {} {:.150}", v.promise, v.message)).collect();
        panic!(
            "{}\n{} of {seeds} seeds break a promise:\n{}",
            failure_report(*seed),
            violations.len(),
            list.join("\n")
        );
    }
    if seeds >= 10_000 {
        let uncovered: Vec<&str> = REQUIRED_COVERAGE.into_iter().filter(|kind| !counts.contains_key(kind)).collect();
        assert!(uncovered.is_empty(), "never happened in {seeds} seeds: {uncovered:?}");
    }
}

/// Runs `work` for each seed on all processors and returns the results in seed order.
fn parallel<T: Send>(seeds: u64, work: impl Fn(u64) -> T + Sync) -> Vec<T> {
    let threads = std::thread::available_parallelism().map_or(1, usize::from) as u64;
    let done = AtomicU64::new(0);
    let last_report = Mutex::new(Instant::now());
    let run_seed = |seed: u64| {
        let result = (seed, work(seed));
        let done = done.fetch_add(1, Ordering::Relaxed) + 1;
        if let Ok(mut last_report) = last_report.try_lock()
            && last_report.elapsed() >= PROGRESS_INTERVAL
        {
            *last_report = Instant::now();
            eprintln!("{done} of {seeds} played");
        }
        result
    };
    let mut results: Vec<(u64, T)> = std::thread::scope(|scope| {
        let run_seed = &run_seed;
        let shares = (0..threads).map(|share| {
            scope.spawn(move || (share..seeds).step_by(threads as usize).map(run_seed).collect::<Vec<_>>())
        });
        let handles: Vec<_> = shares.collect();
        handles.into_iter().flat_map(|handle| handle.join().expect("a share of the seeds")).collect()
    });
    results.sort_by_key(|(seed, _)| *seed);
    results.into_iter().map(|(_, result)| result).collect()
}

#[test]
fn same_seed_gives_same_trace() {
    for seed in 0..determinism_seeds() {
        let (first_run, _) = run(seed, Mutation::None, false);
        let (second_run, _) = run(seed, Mutation::None, true);
        assert_eq!(
            (first_run.trace.hash, first_run.trace.events),
            (second_run.trace.hash, second_run.trace.events),
            "seed {seed}"
        );
        assert_eq!(first_run.durable, second_run.durable, "seed {seed}");
    }
    let hashes: std::collections::BTreeSet<u64> =
        (0..determinism_seeds()).map(|seed| run(seed, Mutation::None, false).0.trace.hash).collect();
    assert_eq!(hashes.len() as u64, determinism_seeds(), "other seeds are other stories");
}

/// State that a checkpoint omits would change the trace.
#[test]
fn engine_restored_from_checkpoint_gives_same_trace() {
    for seed in 0..determinism_seeds() {
        let (first_run, _) = run(seed, Mutation::None, false);
        let mut sim = Sim::new(setup::case(seed), Mutation::None, false);
        sim.checkpoint_interval = Some(1 + seed % 7);
        let result = sim.run();
        assert_eq!(result, Ok(()), "seed {seed}");
        assert_eq!((first_run.trace.hash, first_run.trace.events), (sim.trace.hash, sim.trace.events), "seed {seed}");
        assert_eq!(first_run.durable, sim.durable, "seed {seed}");
    }
}

/// Tests the checker: each mutation around the engine must be detected as a violation of the expected promise.
#[test]
#[ignore = "a test of the tester: make sim"]
fn each_mutation_is_detected() {
    let mut undetected = Vec::new();
    for results in parallel(Mutation::ALL.len() as u64, |index| {
        let (mutation, promises) = Mutation::ALL[index as usize];
        let mut detection: Option<(u64, Violation)> = None;
        let first = mutation.first_seed();
        for seed in (first..SEEDS_FOR_MUTATION).chain(0..first) {
            if !mutation.applies_to(&setup::case(seed)) {
                continue;
            }
            if let (_, Err(violation)) = run(seed, mutation, false) {
                detection = Some((seed, violation));
                break;
            }
        }
        (mutation, promises, detection)
    }) {
        let (mutation, promises, detection) = results;
        let Some((seed, violation)) = detection else {
            undetected.push(mutation);
            continue;
        };
        println!("{mutation:?}: seed {seed}: {} {:.120}", violation.promise, violation.message);
        assert!(promises.contains(&violation.promise), "{mutation:?} was taken for {violation:?}");
    }
    assert!(undetected.is_empty(), "not seen in {SEEDS_FOR_MUTATION} seeds: {undetected:?}");
}
