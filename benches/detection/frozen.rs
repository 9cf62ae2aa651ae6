//! Repeatedly freezes and resumes the prober while every target is healthy.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use kernel::model::Health;
use rustix::process::{Pid, Signal, kill_process};

use super::SummaryRow;
use super::cores::{Core, pinned};
use super::counting_server::CountingServer;
use super::haproxy::Haproxy;
use super::prober::{ProbeSet, Prober};
use crate::support::stats::{ResultsTable, format_goal};
use fleet::child::Proc;
use fleet::scratch_dir;

/// The argument that runs this program as the reference prober, with one plain loop per target.
pub const FLAG: &str = "--plain-loops";

const PROBE_SET: ProbeSet = ProbeSet { probes: 2000, interval: 1, extra_keys: "" };
const FREEZES: u32 = 6;
const FROZEN_FOR: Duration = Duration::from_secs(2);
const RUNNING_FOR: Duration = Duration::from_millis(100);
/// Time after the last freeze by which any false Down has been reported.
const SETTLE_TIME: Duration = Duration::from_secs(4);

/// Runs the benchmark and prints its results.
pub async fn bench() -> Result<Vec<SummaryRow>> {
    let mut targets = CountingServer::start().await?;
    let (false_downs, abstained) = {
        let prober = Prober::start(PROBE_SET, &mut targets).await?;
        let before = prober.vote_count(Health::Unknown);
        freeze(prober.daemon.pid()).await?;
        (prober.vote_count(Health::Down), prober.vote_count(Health::Unknown) - before)
    };
    let haproxy = match Haproxy::start(PROBE_SET, &mut targets, Core::Prober).await? {
        Some(proxy) => {
            freeze(proxy.pid()).await?;
            Some(proxy.down_count()?)
        }
        None => None,
    };
    let plain = measure_plain_loops(&mut targets).await?;
    let mut table = ResultsTable::new(
        &format!(
            "frozen: {} targets, all well; the prober stopped for 2 s and let run for 0.1 s, {FREEZES} times",
            PROBE_SET.probes
        ),
        &["who", "false Down"],
    );
    let format_count =
        |downs: Option<usize>| downs.map_or_else(|| "not installed".to_owned(), |downs| downs.to_string());
    for (checker, downs) in
        [("failoverd", Some(false_downs)), ("haproxy", haproxy), ("plain loops (tokio, reqwest)", Some(plain))]
    {
        table.add_row(&[checker.to_owned(), format_count(downs)]);
    }
    let met = false_downs == 0;
    table
        .print(&[format_goal(met, "none"), format!("failoverd abstained (Unknown) on {abstained} of them meanwhile.")]);
    Ok(vec![SummaryRow {
        figure: "false Down when the prober itself is frozen for 2 s, runs 0.1 s, six times".into(),
        reference: format!("HAProxy {}, plain tokio loops {plain}", format_count(haproxy)),
        ours: false_downs.to_string(),
        aim: "0".into(),
        met: Some(met),
    }])
}

async fn freeze(pid: i32) -> Result<()> {
    let pid = Pid::from_raw(pid).context("a pid is not zero")?;
    for _ in 0..FREEZES {
        kill_process(pid, Signal::STOP)?;
        tokio::time::sleep(FROZEN_FOR).await;
        kill_process(pid, Signal::CONT)?;
        tokio::time::sleep(RUNNING_FOR).await;
    }
    tokio::time::sleep(SETTLE_TIME).await;
    Ok(())
}

async fn measure_plain_loops(targets: &mut CountingServer) -> Result<usize> {
    let dir = scratch_dir("loops")?;
    let mut program = pinned(Core::Prober, std::env::current_exe()?);
    program.arg(FLAG).args((0..PROBE_SET.probes).map(|number| targets.port(number).to_string()));
    let (out, err) = (dir.path().join("downs"), dir.path().join("log"));
    let loops = Proc::start_split("the loops", program, &out, &err)?;
    targets.wait_for_requests(3 * PROBE_SET.probes as u64).await?;
    let before = std::fs::read_to_string(&out)?.lines().count();
    freeze(loops.pid()).await?;
    Ok(std::fs::read_to_string(&out)?.lines().count() - before)
}

/// Probes each port once a second until the process is killed. Prints a line when three consecutive attempts on a port
/// fail or take over a second.
pub fn run_plain_loops(ports: &[String]) -> ExitCode {
    let Ok(runtime) = tokio::runtime::Builder::new_multi_thread().enable_all().build() else {
        return ExitCode::FAILURE;
    };
    runtime.block_on(async {
        let count = ports.len() as u32;
        let loops = ports.iter().zip(0..).map(|(port, number)| {
            let start = tokio::time::Instant::now() + Duration::from_secs(1) * number / count;
            tokio::spawn(probe_loop(format!("http://127.0.0.1:{port}/health"), start))
        });
        futures::future::join_all(loops.collect::<Vec<_>>()).await;
    });
    ExitCode::SUCCESS
}

async fn probe_loop(url: String, start: tokio::time::Instant) {
    // This client opens a fresh connection for each request.
    let client = fleet::http_client();
    let mut ticks = tokio::time::interval_at(start, Duration::from_secs(1));
    let mut failures = 0;
    loop {
        ticks.tick().await;
        let result = tokio::time::timeout(Duration::from_secs(1), client.get(&url).send()).await;
        failures = if result.is_ok_and(|response| response.is_ok_and(|response| response.status().is_success())) {
            0
        } else {
            failures + 1
        };
        if failures == 3 {
            println!("{url} is down");
        }
    }
}
