//! Ten thousand services beside a thousand: the start, the loss of their region, and every command and page meanwhile.
//! `FAILOVERD_BENCH_SERVICES` sets the larger number.

use std::fmt::Write;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use failoverd::api::client::Client;
use kernel::model::{Decision, HoldReason};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use crate::detection::SummaryRow;
use crate::detection::cores::cpu_time;
use crate::detection::counting_server::CountingServer;
use crate::support::harness;
use crate::support::memory::MB;
use crate::support::stats::{ResultsTable, format_ratio};
use fleet::process::{Failoverd, RunningProcess};
use fleet::{http_client, port, scratch_dir};

/// Ten times the services may cost this many times as much.
const MAX_RATIO: f64 = 12.0;
const TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The commands that are run while all services wait for approval. `INCIDENT` stands for one of theirs.
const WHILE_WAITING: [&str; 10] = [
    "check",
    "iam",
    "status",
    "status --json",
    "explain s0",
    "incidents",
    "events",
    "readiness",
    "plan --region primary",
    "ack INCIDENT",
];
const APPROVE: &str = "approve --region primary --yes";
const EVENT_REPORT: &str = "report INCIDENT --event";
const FAILOVER: &str = "failover --region primary --yes";
/// The commands that are run once all services have failed over.
const AFTERWARDS: [&str; 11] = [
    "status --all",
    "explain",
    "runs",
    "matrix",
    "slo",
    "scorecard",
    "notices",
    "audit verify",
    "report INCIDENT",
    EVENT_REPORT,
    FAILOVER,
];
const PAGES: [&str; 11] = [
    "/",
    "/services",
    "/services/s0",
    "/wall",
    "/incidents",
    "/incidents/INCIDENT",
    "/incidents/INCIDENT/report",
    "/readiness",
    "/matrix",
    "/drills",
    "/v1/status",
];

/// The results for one number of services. Times are in seconds.
#[derive(Default)]
struct Measurements {
    start: f64,
    /// From the loss of the region to the end of the last run, without the time of other commands.
    outage: f64,
    outage_cpu: f64,
    peak_megabytes: f64,
    /// The time of each command and page, or its error.
    requests: Vec<(String, Result<f64>)>,
}

impl Measurements {
    /// Returns NaN for a command that has failed.
    fn time_of(&self, line: &str) -> f64 {
        let time = self.requests.iter().find(|(name, _)| name == line).and_then(|(_, time)| time.as_ref().ok());
        time.copied().unwrap_or(f64::NAN)
    }

    fn request_time(&self) -> f64 {
        self.requests.iter().filter_map(|(_, time)| time.as_ref().ok()).sum()
    }
}

/// Runs the benchmark and prints its results.
pub async fn bench() -> Result<Vec<SummaryRow>> {
    let services = std::env::var("FAILOVERD_BENCH_SERVICES").ok().and_then(|text| text.parse().ok()).unwrap_or(10_000);
    let (few, many) = (measure(services / 10).await?, measure(services).await?);
    let (few_name, many_name) = (format!("{} services", services / 10), format!("{services} services"));
    let mut table = ResultsTable::new(
        "thousands: commands and pages with their region lost",
        &["", &few_name, &many_name, "ratio"],
    );
    let mut errors = Vec::new();
    for ((name, few), (_, many)) in few.requests.iter().zip(&many.requests) {
        let [few_cell, many_cell] =
            [few, many].map(|time| time.as_ref().map_or_else(|_| "FAILS".into(), |time| format_seconds(*time)));
        let ratio = many.as_ref().ok().zip(few.as_ref().ok()).map(|(many, few)| format_ratio(*many, *few));
        table.add_row(&[name.clone(), few_cell, many_cell, ratio.unwrap_or_default()]);
        errors.extend(many.as_ref().err().or(few.as_ref().err()).map(|error| format!("{name}: {error:#}")));
    }
    table.print(&errors);
    let reference = format!("{few_name}:");
    let row = |figure: &str, value: fn(&Measurements) -> f64, format| {
        SummaryRow::relative(
            &format!("{many_name}: {figure}"),
            value(&many),
            (&reference, Some(value(&few))),
            MAX_RATIO,
            format,
        )
    };
    let working = SummaryRow {
        figure: format!("{many_name}, their region lost: commands and pages that work"),
        reference: "–".into(),
        ours: format!("{} of {}", many.requests.len() - errors.len(), many.requests.len()),
        aim: "all".into(),
        met: Some(errors.is_empty()),
    };
    Ok(vec![
        working,
        row("time of all those", Measurements::request_time, format_seconds),
        row(FAILOVER, |measured| measured.time_of(FAILOVER), format_seconds),
        row(EVENT_REPORT, |measured| measured.time_of(EVENT_REPORT), format_seconds),
        row("start", |measured| measured.start, format_seconds),
        row("region lost until all are back", |measured| measured.outage, format_seconds),
        row("CPU time meanwhile", |measured| measured.outage_cpu, format_seconds),
        row("peak memory", |measured| measured.peak_megabytes, |value| format!("{value:.0} MB")),
    ])
}

fn format_seconds(value: f64) -> String {
    format!("{value:.2} s")
}

/// Returns services of three severities in one region, each with an objective, a probe and a plan of four steps. Every
/// tenth needs the one before it.
fn configuration(services: usize, region: &CountingServer) -> String {
    let mut text =
        "[defaults.probe]\ninterval = \"5s\"\nfast_interval = \"2s\"\ntimeout = \"2s\"\nfall = 2\n".to_owned();
    for number in 0..services {
        let (port, severity) = (region.port(number), number % 3);
        let after = if number % 10 == 9 { format!("\"s{}\"", number - 1) } else { String::new() };
        let _ = writeln!(
            text,
            "[services.s{number}]\nslo = \"99.9%\"\nafter = [{after}]\n\
             [probes.p{number}]\nregion = \"primary\"\nhttp = {{ url = \"http://127.0.0.1:{port}/{number}\" }}\n\
             [scenarios.s{number}]\nservice = \"s{number}\"\nseverity = \"P{severity}\"\nwhen = \"p{number}\"\n\
             confirm_for = \"1s\"\nrto = \"1h\"\nplan = \"s{number}\"\n\
             [plans.s{number}.steps]\na = {{ wait = \"500ms\" }}\nb = {{ wait = \"500ms\", after = [\"a\"] }}\n\
             c = {{ wait = \"500ms\", after = [\"a\"] }}\nd = {{ wait = \"500ms\", after = [\"b\", \"c\"] }}"
        );
    }
    text
}

/// A running daemon and the ways to reach it.
struct Daemon {
    process: RunningProcess,
    client: Client,
    config: PathBuf,
    console_port: u16,
    _dir: TempDir,
}

impl Daemon {
    /// Starts the daemon, and returns the seconds that it took.
    async fn start(config_tail: &str) -> Result<(Self, f64)> {
        let (dir, console_port) = (scratch_dir("thousands")?, port()?);
        let (config, key) = (dir.path().join("failoverd.toml"), dir.path().join("console.key"));
        std::fs::write(&key, "5c1b0f8e7d6a49382716ffeeddccbbaa".repeat(2))?;
        std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o600))?;
        let console = format!(
            "[console]\nurl = \"http://127.0.0.1:{console_port}\"\nlisten = \"127.0.0.1:{console_port}\"\nkey = {{ file = \"{}\" }}\n",
            key.display()
        );
        std::fs::write(&config, harness::common_config(dir.path(), "approve", "") + &console + config_tail)?;
        let started = Instant::now();
        let mut process = Failoverd::new(harness::binary()).args(["run", "--config"]).arg(&config).start()?;
        process.wait_log(TIMEOUT, "watching").await?;
        let start = started.elapsed().as_secs_f64();
        let client = Client::new(&dir.path().join("failoverd.sock"))?;
        Ok((Self { process, client, config, console_port, _dir: dir }, start))
    }

    /// Runs a command and returns its output.
    async fn run(&self, line: &str) -> Result<String> {
        let command = Failoverd::new(harness::binary()).args(line.split(' ')).arg("--config").arg(&self.config);
        let output = command.arg("--socket").arg(self.client.socket()).run(TIMEOUT).await?;
        // The exit code of `readiness` is its verdict.
        let is_verdict = line == "readiness" && output.stderr.is_empty() && !output.stdout.is_empty();
        ensure!(output.status.success() || is_verdict, "{}", output.stderr.lines().last().unwrap_or_default());
        Ok(output.stdout)
    }

    async fn time_commands(&self, lines: &[&str], incident: &str) -> Vec<(String, Result<f64>)> {
        let mut times = Vec::new();
        for line in lines {
            times.push(((*line).to_owned(), timed(self.run(&line.replace("INCIDENT", incident))).await));
        }
        times
    }

    async fn time_pages(&self, incident: &str) -> Result<Vec<(String, Result<f64>)>> {
        let token = self.run("token create").await?;
        let mut times = Vec::new();
        for page in PAGES {
            let url = format!("http://127.0.0.1:{}{}", self.console_port, page.replace("INCIDENT", incident));
            let request = http_client().get(url).bearer_auth(token.trim()).timeout(TIMEOUT);
            let fetch = async { Ok(request.send().await?.error_for_status()?.bytes().await?) };
            times.push((format!("GET {page}"), timed(fetch).await));
        }
        Ok(times)
    }

    /// Polls `is_reached`, whose requests are small, so that the measurement does not include many views of all services.
    async fn wait(&self, what: &str, is_reached: impl AsyncFn(&Client) -> Result<bool>) -> Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        while !is_reached(&self.client).await? {
            if Instant::now() > deadline {
                bail!("no {what} within {TIMEOUT:?}");
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}

async fn timed<T>(request: impl Future<Output = Result<T>>) -> Result<f64> {
    let started = Instant::now();
    request.await.map(|_| started.elapsed().as_secs_f64())
}

/// Returns the number within its day from the id of an incident or a run.
fn serial_number(id: &str) -> usize {
    id.rsplit('-').next().and_then(|number| number.parse().ok()).unwrap_or(0)
}

fn peak_megabytes(pid: i32) -> Result<f64> {
    let status = std::fs::read_to_string(Path::new("/proc").join(pid.to_string()).join("status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).context("no VmHWM")?;
    Ok(line.trim().trim_end_matches(" kB").parse::<f64>()? * 1024.0 / MB)
}

async fn measure(services: usize) -> Result<Measurements> {
    let (mut region, (anchor, _anchor)) = (CountingServer::start().await?, tcp_server().await?);
    let (daemon, start) =
        Daemon::start(&format!("[anchors]\ntcp = [\"{anchor}\"]\n{}", configuration(services, &region))).await?;
    let pid = daemon.process.pid();
    let mut measured = Measurements { start, ..Measurements::default() };
    region.wait_for_requests(2 * services as u64).await?;

    let (lost_at, cpu_before) = (Instant::now(), cpu_time(pid)?);
    drop(region);
    let all_decided = async |client: &Client| {
        let newest =
            client.newest_incidents(1).await?.pop().filter(|newest| serial_number(newest.id.as_str()) >= services);
        Ok(newest.is_some_and(|newest| {
            !matches!(newest.decision, None | Some(Decision::Hold(HoldReason::Confirming { .. })))
        }))
    };
    daemon.wait("incident for each service", all_decided).await?;
    (measured.outage, measured.outage_cpu) = (lost_at.elapsed().as_secs_f64(), (cpu_time(pid)? - cpu_before) / 1e6);
    let incident = daemon.client.newest_incidents(1).await?.pop().context("an incident")?.id.to_string();
    measured.requests = daemon.time_commands(&WHILE_WAITING, &incident).await;
    measured.requests.extend(daemon.time_pages(&incident).await?);

    let (approved_at, cpu_before) = (Instant::now(), cpu_time(pid)?);
    measured.requests.extend(daemon.time_commands(&[APPROVE], &incident).await);
    let is_over = |count: usize| {
        async move |client: &Client| {
            let newest = client.newest_runs(1).await?.pop();
            Ok(newest.is_some_and(|run| serial_number(run.id.as_str()) >= count && run.ended.is_some()))
        }
    };
    daemon.wait("end of the last wave", is_over(services)).await?;
    measured.outage += approved_at.elapsed().as_secs_f64();
    measured.outage_cpu += (cpu_time(pid)? - cpu_before) / 1e6;
    measured.requests.extend(daemon.time_commands(&AFTERWARDS, &incident).await);
    measured.peak_megabytes = peak_megabytes(pid)?;
    Ok(measured)
}

/// Starts a server that accepts and closes every connection until its task is aborted.
async fn tcp_server() -> Result<(SocketAddr, JoinHandle<()>)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let serve = async move {
        while let Ok((connection, _)) = listener.accept().await {
            drop(connection);
        }
    };
    Ok((address, tokio::spawn(serve)))
}
