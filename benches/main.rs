//! `make bench`: latency and footprint benchmarks. Each measurement is shown with a reference from the same run on the
//! same machine, so that the ratio is meaningful on a busy machine.
//!
//! `cargo bench --bench daemon -- outage` runs one benchmark, and `-- detection` runs all those of `make bench-detect`.
//! `-- runtime` prints the table of CPU and memory. `FAILOVERD_BENCH_BINARY` names another binary to measure.
//! `FAILOVERD_BENCH_ROUNDS` sets the number of rounds. No measurement fails the run, because timing assertions do not
//! belong in tests.

#![allow(clippy::disallowed_methods, reason = "fixtures write to their own Kubernetes cluster without a permit")]

mod campaign;
mod databases;
mod declared;
mod detection;
mod footprint;
mod outage;
mod regional;
mod runtime;
mod shared;
mod support;
mod switchover;
mod years;

use std::process::ExitCode;

use anyhow::Result;

use crate::detection::{PARTS, SummaryRow};
use crate::support::stats::rounds;

/// The benchmarks that run if none is named.
const BENCHES: [&str; 8] =
    ["regional", "outage", "switchover", "databases", "shared", "declared", "years", "footprint"];
/// The name that selects all parts of `make bench-detect`.
const DETECTION: &str = "detection";
/// The name that selects the parts which measure the cost of running.
const RUNTIME: &str = "runtime";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).filter(|argument| argument != "--bench").collect();
    if let Some(code) = arguments.split_first().and_then(|(first, rest)| run_helper(first, rest)) {
        return code;
    }
    let is_known = |name: &str| {
        [DETECTION, RUNTIME].contains(&name)
            || BENCHES.contains(&name)
            || PARTS.contains(&name)
            || runtime::PARTS.contains(&name)
            || runtime::BUILD_PARTS.contains(&name)
    };
    if let Some(unknown) = arguments.iter().find(|name| !is_known(name)) {
        let (benches, parts, costs) = (BENCHES.join(", "), PARTS.join(", "), runtime::PARTS.join(", "));
        let builds = runtime::BUILD_PARTS.join(", ");
        eprintln!(
            "bench: there is no {unknown}; there are {benches}, {builds}, {DETECTION} with its parts {parts}, and {RUNTIME} with {costs}"
        );
        return ExitCode::from(2);
    }
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("bench: no runtime: {error}");
            return ExitCode::FAILURE;
        }
    };
    println!("{}", support::stats::describe_machine());
    let is_selected = |bench: &str| arguments.is_empty() || arguments.iter().any(|argument| argument == bench);
    let mut failed = false;
    for bench in BENCHES.into_iter().filter(|bench| is_selected(bench)) {
        if let Err(error) = runtime.block_on(run_bench(bench)) {
            eprintln!("bench {bench}: could not be run: {error:#}");
            failed = true;
        }
    }
    let is_selected = |group: &str, part: &str| arguments.iter().any(|name| name == group || name == part);
    let builds = runtime::BUILD_PARTS.into_iter().filter(|part| is_selected(part, part));
    let costs = builds.chain(runtime::PARTS.into_iter().filter(|part| is_selected(RUNTIME, part)));
    let mut lines = Vec::new();
    for part in costs.chain(PARTS.into_iter().filter(|part| is_selected(DETECTION, part))) {
        let measured = if PARTS.contains(&part) {
            runtime.block_on(detection::run_part(part))
        } else {
            runtime.block_on(runtime::run_part(part))
        };
        match measured {
            Ok(measured) => lines.extend(measured),
            Err(error) => {
                eprintln!("bench {part}: could not be run: {error:#}");
                lines.push(SummaryRow::not_run(part));
                failed = true;
            }
        }
    }
    if !lines.is_empty() {
        detection::print_summary(&lines);
    }
    if failed { ExitCode::FAILURE } else { ExitCode::SUCCESS }
}

/// Runs the helper process that `part` selects, when a benchmark re-executes this binary. Returns `None` for any other
/// argument.
fn run_helper(part: &str, rest: &[String]) -> Option<ExitCode> {
    match part {
        support::target::FLAG => Some(support::target::serve(rest)),
        campaign::PARTICIPANT_FLAG => Some(campaign::run_participant()),
        detection::counting_server::FLAG => Some(detection::counting_server::serve(rest)),
        detection::cost::FLOOR_FLAG => Some(detection::cost::run_floor(rest)),
        detection::blackbox::FLAG => Some(detection::blackbox::scrape(rest)),
        detection::frozen::FLAG => Some(detection::frozen::run_plain_loops(rest)),
        detection::loss::FLAG => Some(detection::loss::run_in_namespace()),
        _ => None,
    }
}

async fn run_bench(bench: &str) -> Result<()> {
    match bench {
        "regional" => regional::bench(rounds(5)).await,
        "outage" => outage::bench(rounds(6)).await,
        "databases" => databases::bench().await,
        "shared" => shared::bench().await,
        "switchover" => switchover::bench(rounds(20)).await,
        "declared" => declared::bench(),
        "years" => years::bench().await,
        _ => footprint::bench(rounds(15)).await,
    }
}
