//! The cost of building and running: build times, CPU for each probe, memory, and growth with the number of services.
//! Each row has an aim. Those of the running daemon are relative to a reference from the same run.

mod builds;
mod protocols;
mod thousands;

use anyhow::Result;

use crate::detection::{SummaryRow, cores, cost, memory};
use crate::support::stats::rounds;

/// The parts, in the order of the table.
pub const PARTS: [&str; 6] = ["size", "memory", "cpu", "fresh", "thousands", "protocols"];
/// The parts that build from nothing, which run only if they are named. `test` includes `demo`.
pub const BUILD_PARTS: [&str; 3] = ["demo", "test", "build"];

/// Runs the named part and returns its rows.
pub async fn run_part(name: &str) -> Result<Vec<SummaryRow>> {
    cores::raise_file_limit();
    match name {
        "demo" => builds::demo(false),
        "test" => builds::demo(true),
        "build" => builds::release(),
        "size" => builds::binary_size(),
        "memory" => memory::bench().await,
        "cpu" => cost::bench_reused(rounds(3)).await,
        "fresh" => cost::bench_fresh(rounds(3)).await,
        "thousands" => thousands::bench().await,
        _ => protocols::bench().await,
    }
}
