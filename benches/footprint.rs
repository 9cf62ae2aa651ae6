//! Startup time, and memory use after every client has been used.

use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::support::memory::{MIB, Memory};
use anyhow::{Context, Result, ensure};
use failoverd::api::client::Client;
use kernel::Command;
use kernel::model::{RunResult, ScenarioName};
use tempfile::TempDir;

use crate::support::harness;
use crate::support::stats::{ResultsTable, Series, format_goal, format_ms, format_ratio};
use fleet::child::{Proc, command};
use fleet::kube::Kube;
use fleet::process::{Failoverd, RunningProcess};
use fleet::world::World;
use fleet::{port, scratch_dir};

/// Maximum time until the daemon is ready, in milliseconds.
const MAX_READY_MS: f64 = 150.0;
/// Maximum resident memory, in mebibytes.
const MAX_MEMORY_MIB: f64 = 45.0;
/// Number of probes that run while memory is measured.
const PROBES: usize = 20;

/// Runs the benchmark and prints its results.
pub async fn bench(rounds: usize) -> Result<()> {
    let world = World::start(Kube::fake().await?).await?;
    let config = world.dir().join("failoverd.toml");
    std::fs::write(&config, configuration()?)?;
    measure_startup(&world, &config, rounds)?;
    measure_memory(&world, &config).await
}

/// Returns the demo's configuration with more probes of the same kinds.
fn configuration() -> Result<String> {
    let mut text = std::fs::read_to_string(World::config_path())?;
    let existing = text.lines().filter(|line| line.starts_with("[probes.")).count();
    let kinds = [
        r#"http = { url = { env = "BACKUP_API" } }"#,
        r#"postgres = { url = { env = "STANDBY_DB" } }"#,
        r#"redis = { url = { env = "STANDBY_CACHE" } }"#,
    ];
    for (number, kind) in (existing..PROBES).zip(kinds.into_iter().cycle()) {
        text.push_str(&format!("[probes.more-{number}]\nregion = \"us-west-2\"\n{kind}\n"));
    }
    Ok(text)
}

fn measure_startup(world: &World, config: &Path, rounds: usize) -> Result<()> {
    let (mut first_start, mut restart, mut redis) = (Series::default(), Series::default(), Series::default());
    let mut socket = ReadySocket::open()?;
    for _ in 0..rounds {
        let dir = scratch_dir("start")?;
        for series in [&mut first_start, &mut restart] {
            let state = format!("sqlite:{}", dir.path().join("state.db").display());
            let daemon = daemon_command(world, config)
                .env("FAILOVERD__DAEMON__STATE", state)
                .env("FAILOVERD__DAEMON__SOCKET", dir.path().join("socket"))
                .env("NOTIFY_SOCKET", &socket.path);
            let start = Instant::now();
            let _running = daemon.start()?;
            series.push(socket.wait_for_ready(start)?);
        }
        let mut program = command("redis-server");
        program.args(["--supervised", "systemd", "--bind", "127.0.0.1", "--save", "", "--dir"]).arg(dir.path());
        program.args(["--port", &port()?.to_string()]).env("NOTIFY_SOCKET", &socket.path);
        let start = Instant::now();
        let _running = Proc::start("redis", program, &dir.path().join("log"))?;
        redis.push(socket.wait_for_ready(start)?);
    }
    let mut table = ResultsTable::new(
        &format!("start: from exec to READY=1, {PROBES} probes, {rounds} rounds"),
        &["who", "median", "p90", "to the reference"],
    );
    for (label, series) in [
        ("failoverd, the state has to be created", &first_start),
        ("failoverd, after a kill -9", &restart),
        ("reference: redis-server", &redis),
    ] {
        table.add_row(&[
            label.into(),
            format_ms(series.median()),
            format_ms(series.quantile(0.9)),
            format_ratio(series.median(), redis.median()),
        ]);
    }
    let worst = first_start.median().max(restart.median());
    table.print(&[format_goal(worst <= MAX_READY_MS, &format!("at most {MAX_READY_MS} ms"))]);
    Ok(())
}

async fn measure_memory(world: &World, config: &Path) -> Result<()> {
    let mut running = daemon_command(world, config).start()?;
    let client = Client::new(&world.socket())?;
    let responds = async || client.status().await.map(drop).map_err(anyhow::Error::from);
    running.wait_ready(Duration::from_secs(20), "failoverd to answer", responds).await?;
    // Wait for a few rounds of every probe and for the startup grace period.
    tokio::time::sleep(Duration::from_secs(3)).await;
    let before = Memory::read(running.pid(), MIB)?;
    fail_over(&mut running, &client).await?;
    tokio::time::sleep(Duration::from_secs(3)).await;
    let after = Memory::read(running.pid(), MIB)?;
    let reference = Memory::read(redis_pid(world).await?, MIB)?;
    let mut table = ResultsTable::new(
        &format!("memory: {PROBES} probes (HTTP, PostgreSQL, Redis), 200 ms interval"),
        &["who", "resident", "of it heap and stacks", "of it the program", "to the reference"],
    );
    for (label, memory) in [
        ("failoverd, watching", &before),
        ("failoverd, after a run with RDS, Route 53, SNS, Kubernetes, Redis", &after),
        ("reference: redis-server without data", &reference),
    ] {
        let mib = |value: f64| format!("{value:.1} MiB");
        table.add_row(&[
            label.into(),
            mib(memory.resident),
            mib(memory.anonymous),
            mib(memory.resident - memory.anonymous),
            format_ratio(memory.resident, reference.resident),
        ]);
    }
    table.print(&[format_goal(
        after.resident <= MAX_MEMORY_MIB,
        &format!("at most {MAX_MEMORY_MIB} MiB after the run"),
    )]);
    Ok(())
}

fn daemon_command(world: &World, config: &Path) -> Failoverd {
    Failoverd::new(harness::binary()).args(["run", "--config"]).arg(config).envs(world.env())
}

/// Runs the demo's plan manually with a healthy primary, so that every client is built and used.
async fn fail_over(running: &mut RunningProcess, client: &Client) -> Result<()> {
    client
        .command(&Command::Failover { scenario: ScenarioName::new("regional-outage"), allow_data_loss: None })
        .await?;
    running
        .wait_ready(Duration::from_secs(60), "the run to end", async || {
            let run = client.runs().await?.into_iter().next().context("no run")?;
            let result = run.result.with_context(|| format!("{:?}", run.steps))?;
            ensure!(result == RunResult::Done, "it ended as {result:?}");
            Ok(())
        })
        .await
}

async fn redis_pid(world: &World) -> Result<i32> {
    let text: String = world.primary.cache.call(&["INFO", "server"]).await?;
    let pid = text.lines().find_map(|line| line.strip_prefix("process_id:")).context("no process_id")?;
    Ok(pid.trim().parse()?)
}

/// The receiving end of `sd_notify`, read without any polling.
struct ReadySocket {
    socket: UnixDatagram,
    path: PathBuf,
    _dir: TempDir,
}

impl ReadySocket {
    fn open() -> Result<Self> {
        let dir = scratch_dir("ready")?;
        let path = dir.path().join("notify");
        let socket = UnixDatagram::bind(&path)?;
        socket.set_read_timeout(Some(Duration::from_secs(20)))?;
        Ok(Self { socket, path, _dir: dir })
    }

    /// Waits for `READY=1` and returns the milliseconds since `start`.
    fn wait_for_ready(&mut self, start: Instant) -> Result<f64> {
        let mut buffer = [0; 4096];
        loop {
            let length = self.socket.recv(&mut buffer).context("READY=1 did not come")?;
            let text = String::from_utf8_lossy(&buffer[..length]);
            if text.lines().any(|line| line == "READY=1") {
                return Ok(start.elapsed().as_secs_f64() * 1000.0);
            }
        }
    }
}
