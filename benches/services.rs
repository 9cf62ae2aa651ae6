//! Regions with a hundred and a thousand services: the cost of monitoring, the time until all are failing over after
//! the region is killed, and the cost of that failover. Also times `check` with two thousand services.

use std::fmt::Write;
use std::net::{SocketAddr, TcpStream};
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use failoverd::api::client::Client;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, JoinSet};

use crate::detection::cores::{cpu_time, raise_file_limit};
use crate::fleet::child::Proc;
use crate::fleet::process::Failoverd;
use crate::fleet::{eventually, scratch_dir};
use crate::support::harness;
use crate::support::harness::Harness;
use crate::support::stats::{ResultsTable, Series, format_goal, format_ratio};
use crate::support::target::Kind;

const PROBES_PER_SERVICE: usize = 3;
const MEASURE_WINDOW: Duration = Duration::from_secs(30);
/// The detection budget that `check` prints, in seconds: `fall` × `interval` + `timeout` + `confirm_for`.
const DETECTION_BUDGET_SECS: f64 = 3.0 + 0.5 + 1.0;
/// The total duration of a plan's sequential steps.
const PLAN_DURATION: Duration = Duration::from_secs(4);
/// The interval at which the benchmark polls the daemon.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum CPU use while monitoring, in percent of a core.
const MAX_IDLE_CPU_PERCENT: f64 = 10.0;
/// Maximum resident memory: 120 MB, in mebibytes.
const MAX_RESIDENT_MIB: f64 = 114.0;
/// Maximum CPU use during the outage, in percent of a core.
const MAX_OUTAGE_CPU_PERCENT: f64 = 50.0;

/// The argument that runs this program as the reference connect loop.
pub const FLOOR_FLAG: &str = "--connects";

/// Runs the benchmark and prints its results.
pub async fn bench() -> Result<()> {
    raise_file_limit();
    for kind in [Kind::Http, Kind::Tcp] {
        bench_probe_kind(kind).await?;
    }
    bench_check().await
}

async fn bench_probe_kind(kind: Kind) -> Result<()> {
    let (small, large) = (measure(100, kind).await?, measure(1_000, kind).await?);
    let mut table = ResultsTable::new(
        &format!("a region that is killed: three {kind:?} probes a second for each service, a plan of four steps each"),
        &[
            "services",
            "watching, of a core",
            "killed → all begun",
            "meanwhile, of a core",
            "resident",
            "CPU to the reference",
        ],
    );
    for (services, measured) in [("1,000", &large), ("reference: 100", &small)] {
        table.add_row(&[
            services.into(),
            format!("{:.1} %", measured.idle_cpu),
            format!("{:.1} s", measured.all_started_secs),
            format!("{:.0} %", measured.outage_cpu),
            format!("{:.0} MiB", measured.resident),
            format_ratio(measured.outage_cpu, small.outage_cpu),
        ]);
    }
    if kind == Kind::Tcp {
        let (floor, none) = (measure_connects(1_000 * PROBES_PER_SERVICE).await?, || "-".to_owned());
        table.add_row(&["the connects of 1,000 alone".into(), format!("{floor:.1} %"), none(), none(), none(), none()]);
    }
    table.print(&[
        format_goal(
            large.all_started_secs <= DETECTION_BUDGET_SECS + 1.5,
            &format!("all begun within the detection budget of {DETECTION_BUDGET_SECS} s and a last look"),
        ),
        format_goal(
            large.idle_cpu <= MAX_IDLE_CPU_PERCENT,
            &format!("watching takes at most {MAX_IDLE_CPU_PERCENT} % of a core"),
        ),
        format_goal(
            large.outage_cpu <= MAX_OUTAGE_CPU_PERCENT,
            &format!("the outage takes at most {MAX_OUTAGE_CPU_PERCENT} % of a core"),
        ),
        format_goal(
            large.outage_cpu <= 12.0 * small.outage_cpu,
            "ten times the services take at most twelve times the CPU",
        ),
        format_goal(large.resident <= MAX_RESIDENT_MIB, &format!("at most {MAX_RESIDENT_MIB:.0} MiB resident")),
    ]);
    Ok(())
}

/// The results for one number of services.
struct Measurements {
    idle_cpu: f64,
    all_started_secs: f64,
    outage_cpu: f64,
    resident: f64,
}

/// Starts a server that accepts and closes every connection until its task is aborted.
pub async fn tcp_server() -> Result<(SocketAddr, JoinHandle<()>)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let serve = async move {
        while let Ok((connection, _)) = listener.accept().await {
            drop(connection);
        }
    };
    Ok((address, tokio::spawn(serve)))
}

/// Starts a server that responds to every request with 200. Aborting its task closes its connections.
async fn web_server() -> Result<(SocketAddr, JoinHandle<()>)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let respond = |mut connection: tokio::net::TcpStream| async move {
        let mut request = [0; 1024];
        while let Ok(1..) = connection.read(&mut request).await {
            let _gone = connection.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok").await;
        }
    };
    let serve = async move {
        let mut open = JoinSet::new();
        while let Ok((connection, _)) = listener.accept().await {
            open.spawn(respond(connection));
            while open.try_join_next().is_some() {}
        }
    };
    Ok((address, tokio::spawn(serve)))
}

fn configuration(services: usize, kind: Kind, region: SocketAddr, anchor_address: SocketAddr) -> String {
    let mut text = format!("[anchors]\ntcp = [\"{anchor_address}\"]\n");
    for service in 0..services {
        for part in 0..PROBES_PER_SERVICE {
            let probe = match kind {
                Kind::Tcp => format!("tcp = {{ address = \"{region}\" }}"),
                Kind::Http => format!("http = {{ url = \"http://{region}/{service}/{part}\" }}"),
            };
            let _ = writeln!(text, "[probes.p{service}-{part}]\ninterval = \"1s\"\ntimeout = \"500ms\"\n{probe}");
        }
        let _ = writeln!(
            text,
            "[scenarios.s{service}]\nservice = \"s{service}\"\nseverity = \"P0\"\n\
             when = {{ at_least = 2, of = [\"p{service}-0\", \"p{service}-1\", \"p{service}-2\"] }}\n\
             confirm_for = \"1s\"\nrto = \"10m\"\nplan = \"s{service}\"\n\
             [plans.s{service}.steps]\na = {{ wait = \"1s\" }}\nb = {{ wait = \"1s\", after = [\"a\"] }}\n\
             c = {{ wait = \"1s\", after = [\"b\"] }}\nd = {{ wait = \"1s\", after = [\"c\"] }}"
        );
    }
    text
}

async fn measure(services: usize, kind: Kind) -> Result<Measurements> {
    let (region, serving) = if kind == Kind::Http { web_server().await? } else { tcp_server().await? };
    let (anchor_address, _anchor) = tcp_server().await?;
    let harness = Harness::start("auto", &configuration(services, kind, region, anchor_address)).await?;
    let pid = harness.daemon.pid();
    // Wait until the startup work has finished.
    tokio::time::sleep(Duration::from_secs(3)).await;
    let (before, window_start) = (cpu_time(pid)?, Instant::now());
    tokio::time::sleep(MEASURE_WINDOW).await;
    let idle_cpu = cpu_percent(cpu_time(pid)? - before, window_start);
    serving.abort();
    let (before, killed_at) = (cpu_time(pid)?, Instant::now());
    let client = harness.client.clone();
    let all_started_secs = loop {
        // Avoid requesting the full status. With a thousand services it costs the daemon a sixth of a second.
        tokio::time::sleep(POLL_INTERVAL).await;
        if run_count(&client).await? >= services {
            // Use the start time of the latest run, not the time of this poll.
            let newest = client.newest_runs(1).await?.pop().context("a run")?.started;
            break killed_at.elapsed().saturating_sub(failoverd::cli::context::now().since(newest)).as_secs_f64();
        }
        ensure!(killed_at.elapsed() < Duration::from_secs(60), "not all services have a run after a minute");
    };
    tokio::time::sleep(PLAN_DURATION + POLL_INTERVAL).await;
    let (outage_cpu, resident) =
        (cpu_percent(cpu_time(pid)? - before, killed_at), harness.daemon.rss()? as f64 / f64::from(1 << 20));
    eventually(Duration::from_secs(10), "the end of all runs", async || {
        let status = client.status().await?;
        ensure!(status.runs.is_empty(), "{} are active", status.runs.len());
        Ok(())
    })
    .await?;
    Ok(Measurements { idle_cpu, all_started_secs, outage_cpu, resident })
}

/// Returns the number of runs so far, from the latest run's ID.
async fn run_count(client: &Client) -> Result<usize> {
    let newest = client.newest_runs(1).await?;
    let Some(run) = newest.first() else { return Ok(0) };
    let number = run.id.as_str().rsplit('-').next().unwrap_or_default();
    number.parse().with_context(|| format!("the number of {}", run.id))
}

/// Returns the CPU use of `per_second` bare connects per second, in percent of a core.
async fn measure_connects(per_second: usize) -> Result<f64> {
    let (target, _serving) = tcp_server().await?;
    let dir = scratch_dir("connects")?;
    let mut program = Command::new(std::env::current_exe()?);
    program.args([FLOOR_FLAG, &target.to_string(), &per_second.to_string()]);
    let running = Proc::start("the connects", program, &dir.path().join("log"))?;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let (before, window_start) = (cpu_time(running.pid())?, Instant::now());
    tokio::time::sleep(MEASURE_WINDOW).await;
    Ok(cpu_percent(cpu_time(running.pid())? - before, window_start))
}

/// Runs the reference loop, which connects and closes in 100 bursts per second.
pub fn run_connect_loop(arguments: &[String]) -> ExitCode {
    let [target, per_second] = arguments else { return ExitCode::from(2) };
    let (Ok(target), Ok(per_second)) = (target.parse::<SocketAddr>(), per_second.parse::<usize>()) else {
        return ExitCode::from(2);
    };
    let mut next = Instant::now();
    loop {
        let streams: Vec<_> = (0..per_second / 100).map(|_| TcpStream::connect(target)).collect();
        if let Some(error) = streams.iter().find_map(|stream| stream.as_ref().err()) {
            eprintln!("the connects: {error}");
            return ExitCode::FAILURE;
        }
        drop(streams);
        next += Duration::from_millis(10);
        std::thread::sleep(next.saturating_duration_since(Instant::now()));
    }
}

/// Converts microseconds of CPU time used since `since` to percent of one core.
fn cpu_percent(used: f64, since: Instant) -> f64 {
    used / since.elapsed().as_secs_f64() / 1e4
}

async fn bench_check() -> Result<()> {
    let dir = scratch_dir("check")?;
    let unused_address: SocketAddr = "127.0.0.1:9".parse()?;
    let mut table = ResultsTable::new("check: with so many services", &["services", "median", "to the reference"]);
    let mut medians = Vec::new();
    for services in [200, 2_000] {
        let config = dir.path().join("failoverd.toml");
        let common = harness::common_config(dir.path(), "auto", "127.0.0.1:9");
        std::fs::write(
            &config,
            format!("{common}\n{}", configuration(services, Kind::Tcp, unused_address, unused_address)),
        )?;
        let mut series = Series::default();
        for _ in 0..5 {
            let start = Instant::now();
            let output = Failoverd::new(harness::binary())
                .args(["check", "--config"])
                .arg(&config)
                .run(Duration::from_secs(60))
                .await?;
            series.push(start.elapsed().as_secs_f64());
            ensure!(output.status.success(), "{}", output.stderr);
        }
        medians.push(series.median());
    }
    for (services, median) in [("2,000", medians[1]), ("reference: 200", medians[0])] {
        table.add_row(&[services.into(), format!("{median:.2} s"), format_ratio(median, medians[0])]);
    }
    table.print(&[format_goal(medians[1] <= 1.0, "at most a second with 2,000")]);
    Ok(())
}
