//! Memory use with ten thousand probes.

use anyhow::Result;

use super::SummaryRow;
use super::cores::Core;
use super::counting_server::CountingServer;
use super::haproxy::Haproxy;
use super::prober::{ProbeSet, Prober};
use crate::support::memory::{MB, Memory};
use crate::support::stats::{ResultsTable, format_ratio};

const PROBE_SET: ProbeSet = ProbeSet { probes: 10_000, interval: 5, extra_keys: "" };
/// Maximum resident memory, relative to HAProxy's.
const MAX_RATIO: f64 = 0.8;

/// Runs the benchmark and prints its results.
pub async fn bench() -> Result<Vec<SummaryRow>> {
    let mut targets = CountingServer::start().await?;
    let failoverd = {
        let prober = Prober::start(PROBE_SET, &mut targets).await?;
        let memory = Memory::read(prober.daemon.pid(), MB)?;
        prober.ensure_all_up().await?;
        memory
    };
    let haproxy = match Haproxy::start(PROBE_SET, &mut targets, Core::Prober).await? {
        Some(proxy) => Some(Memory::read(proxy.pid(), MB)?),
        None => None,
    };
    let mut table = ResultsTable::new(
        "memory: 10,000 HTTP probes, all up, after three rounds",
        &["who", "resident", "of it heap and stacks", "Pss", "to failoverd"],
    );
    for (checker, memory) in [("failoverd", Some(&failoverd)), ("haproxy", haproxy.as_ref())] {
        let Some(memory) = memory else { continue };
        let cells = [memory.resident, memory.anonymous, memory.proportional].map(format_mb);
        let relative = format_ratio(memory.resident, failoverd.resident);
        let [resident, anonymous, proportional] = cells;
        table.add_row(&[checker.to_owned(), resident, anonymous, proportional, relative]);
    }
    table.print(&[]);
    let reference = ("HAProxy", haproxy.map(|memory| memory.resident));
    Ok(vec![SummaryRow::relative(
        "memory with 10,000 HTTP probes",
        failoverd.resident,
        reference,
        MAX_RATIO,
        format_mb,
    )])
}

fn format_mb(value: f64) -> String {
    format!("{value:.1} MB")
}
