//! The CPU cost of one HTTP probe: the process's CPU time divided by the probes that reached the target.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::SummaryRow;
use super::blackbox::Blackbox;
use super::cores::{Core, cpu_time, pinned};
use super::counting_server::CountingServer;
use super::haproxy::Haproxy;
use super::prober::{ProbeSet, Prober};
use crate::support::stats::{ResultsTable, Series, format_ratio};
use fleet::child::Proc;
use fleet::scratch_dir;

/// The argument that runs this program as the minimal reference prober.
pub const FLOOR_FLAG: &str = "--floor";

const REUSED: ProbeSet = ProbeSet { probes: 2000, interval: 1, extra_keys: "" };
const FRESH: ProbeSet = ProbeSet { extra_keys: ", fresh_every = 1", ..REUSED };
const WINDOW: Duration = Duration::from_secs(3);
/// The measurement window for failoverd over reused connections. Each probe opens a fresh one every tenth attempt.
const REUSED_WINDOW: Duration = Duration::from_secs(10);
/// Maximum CPU time per probe over a kept connection, relative to HAProxy's.
const MAX_REUSED_RATIO: f64 = 0.4;
/// Maximum CPU time per probe over a fresh connection, relative to the kernel's floor.
const MAX_FRESH_RATIO: f64 = 1.2;

/// One checker's measurements for each window.
struct Cost {
    checker: &'static str,
    /// CPU time per probe, in microseconds.
    per_probe: Series,
    /// Probes per second.
    rate: Series,
    /// New connections per probe.
    fresh: Series,
}

impl Cost {
    async fn measure(
        checker: &'static str,
        pid: i32,
        targets: &CountingServer,
        rounds: usize,
        window: Duration,
    ) -> Result<Self> {
        let (mut per_probe, mut rate, mut fresh) = (Series::default(), Series::default(), Series::default());
        for _ in 0..rounds {
            let (start, counts, cpu_before) = (Instant::now(), targets.counts()?, cpu_time(pid)?);
            tokio::time::sleep(window).await;
            let (now, cpu_after, elapsed) = (targets.counts()?, cpu_time(pid)?, start.elapsed());
            let requests = (now.requests - counts.requests) as f64;
            ensure!(requests > 0.0, "{checker} has asked nothing");
            per_probe.push((cpu_after - cpu_before) / requests);
            rate.push(requests / elapsed.as_secs_f64());
            fresh.push((now.connections - counts.connections) as f64 / requests);
        }
        Ok(Self { checker, per_probe, rate, fresh })
    }
}

/// Measures probes over reused connections.
pub async fn bench_reused(rounds: usize) -> Result<Vec<SummaryRow>> {
    let mut targets = CountingServer::start().await?;
    let failoverd = measure_failoverd(REUSED, REUSED_WINDOW, &mut targets, rounds).await?;
    let haproxy = measure_haproxy(&mut targets, rounds).await?;
    let blackbox = match Blackbox::start_http(&mut targets).await? {
        Some(exporter) => Some(Cost::measure("blackbox_exporter", exporter.pid(), &targets, rounds, WINDOW).await?),
        None => None,
    };
    let note = "every tenth of ours is fresh (fresh_every, by default); neither HAProxy's checks nor blackbox_exporter's probes keep a connection: both open one for each.";
    print_results("cpu: an HTTP probe over a kept connection", &failoverd, &[&haproxy, &blackbox], note);
    Ok(vec![summary_row(
        "CPU per HTTP probe, kept connection, 2,000/s",
        &failoverd,
        ("HAProxy", &haproxy),
        MAX_REUSED_RATIO,
    )])
}

/// Measures probes that each open a fresh connection.
pub async fn bench_fresh(rounds: usize) -> Result<Vec<SummaryRow>> {
    let mut targets = CountingServer::start().await?;
    let failoverd = measure_failoverd(FRESH, WINDOW, &mut targets, rounds).await?;
    let haproxy = measure_haproxy(&mut targets, rounds).await?;
    let floor = {
        let dir = scratch_dir("floor")?;
        let mut program = pinned(Core::Prober, std::env::current_exe()?);
        program.arg(FLOOR_FLAG).args(targets.ports().iter().map(u16::to_string));
        let floor = Proc::start("the floor", program, &dir.path().join("log"))?;
        targets.wait_for_requests(REUSED.probes as u64).await?;
        Some(Cost::measure("kernel floor", floor.pid(), &targets, rounds, WINDOW).await?)
    };
    let note = "kernel floor: connect, write, read and reset in bursts of twenty, as often as the others.";
    print_results("fresh: an HTTP probe over a fresh connection", &failoverd, &[&floor, &haproxy], note);
    Ok(vec![summary_row(
        "CPU per HTTP probe, new connection, 2,000/s",
        &failoverd,
        ("kernel floor", &floor),
        MAX_FRESH_RATIO,
    )])
}

async fn measure_failoverd(
    probe_set: ProbeSet,
    window: Duration,
    targets: &mut CountingServer,
    rounds: usize,
) -> Result<Cost> {
    let prober = Prober::start(probe_set, targets).await?;
    let cost = Cost::measure("failoverd", prober.daemon.pid(), targets, rounds, window).await?;
    prober.ensure_all_up().await?;
    Ok(cost)
}

async fn measure_haproxy(targets: &mut CountingServer, rounds: usize) -> Result<Option<Cost>> {
    let Some(proxy) = Haproxy::start(REUSED, targets, Core::Prober).await? else { return Ok(None) };
    Ok(Some(Cost::measure("haproxy", proxy.pid(), targets, rounds, WINDOW).await?))
}

fn print_results(title: &str, failoverd: &Cost, others: &[&Option<Cost>], note: &str) {
    let windows = format!("{title}; {} windows each, medians", failoverd.per_probe.len());
    let mut table =
        ResultsTable::new(&windows, &["who", "a probe", "p90", "probes/s", "of them fresh", "to failoverd"]);
    for cost in [Some(failoverd)].into_iter().chain(others.iter().map(|other| Option::as_ref(other))).flatten() {
        table.add_row(&[
            cost.checker.to_owned(),
            format_micros(cost.per_probe.median()),
            format_micros(cost.per_probe.quantile(0.9)),
            format!("{:.0}", cost.rate.median()),
            format!("{:.0} %", 100.0 * cost.fresh.median()),
            format_ratio(cost.per_probe.median(), failoverd.per_probe.median()),
        ]);
    }
    table.print(&[note.to_owned()]);
}

fn summary_row(figure: &str, failoverd: &Cost, (name, reference): (&str, &Option<Cost>), max_ratio: f64) -> SummaryRow {
    let reference = reference.as_ref().map(|cost| cost.per_probe.median());
    SummaryRow::relative(figure, failoverd.per_probe.median(), (name, reference), max_ratio, format_micros)
}

pub fn format_micros(value: f64) -> String {
    format!("{value:.1} µs")
}

/// Runs the minimal reference prober, which connects, writes, reads and closes twenty connections every 10 ms. No
/// checker can do less: one wake-up serves all twenty, and a reset avoids the closing handshake.
pub fn run_floor(ports: &[String]) -> ExitCode {
    let ports: Vec<u16> = ports.iter().filter_map(|port| port.parse().ok()).collect();
    let mut next = Instant::now();
    for burst in ports.chunks(4).cycle() {
        if let Err(error) = probe_burst(burst) {
            eprintln!("the floor: {error}");
            return ExitCode::FAILURE;
        }
        next += Duration::from_millis(10);
        std::thread::sleep(next.saturating_duration_since(Instant::now()));
    }
    ExitCode::SUCCESS
}

fn probe_burst(ports: &[u16]) -> std::io::Result<()> {
    let mut streams = Vec::with_capacity(20);
    for port in ports.iter().cycle().take(20) {
        let mut stream = TcpStream::connect(("127.0.0.1", *port))?;
        stream.write_all(b"GET /health HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")?;
        streams.push(stream);
    }
    for mut stream in streams {
        stream.read(&mut [0; 512]).map(drop)?;
        rustix::net::sockopt::set_socket_linger(&stream, Some(Duration::ZERO))?;
    }
    Ok(())
}
