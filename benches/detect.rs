//! Latency from killing a process to the verdict on it.
//!
//! The theoretical minimum of a round is the rest of the interval in which the kill happens, plus `fall − 1` whole
//! intervals. A refused connection takes negligible time.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result};
use kernel::model::ProbeName;
use rustix::process::Signal;

use crate::fleet::child::{Proc, command};
use crate::fleet::{START_TIMEOUT, port, scratch_dir};
use crate::support::harness::Harness;
use crate::support::reference::{DownReports, Reference, Timing};
use crate::support::stats::{
    ResultsTable, Series, format_goal, format_ms, format_ratio, millis_between, now_micros, random_duration,
};
use crate::support::target::{Kind, Target};

const INTERVAL: Duration = Duration::from_millis(200);
const FALL: u32 = 3;
const TIMING: Timing =
    Timing { interval: INTERVAL, fast_interval: INTERVAL, timeout: Duration::from_millis(150), label: "haproxy" };
/// Maximum overhead above the theoretical minimum, in milliseconds.
const MAX_OVERHEAD_MS: f64 = 20.0;

/// The measurements of one checker for one kind of target.
#[derive(Default)]
struct Measurements {
    /// Time from the kill until an external observer is notified.
    notified: Series,
    /// Time from the kill to the verdict's timestamp. Measured for failoverd only.
    verdict: Series,
    /// The theoretical minimum.
    minimum: Series,
    /// `notified − minimum`.
    overhead: Series,
}

type Results = BTreeMap<String, Measurements>;

/// Runs the benchmark and prints its results.
pub async fn bench(rounds: usize) -> Result<()> {
    let (tcp, http, tcp_reference, http_reference, redis_port) = (port()?, port()?, port()?, port()?, port()?);
    let ports = [(Kind::Tcp, tcp), (Kind::Http, http), (Kind::Tcp, tcp_reference), (Kind::Http, http_reference)];
    let mut target = Target::start(&ports).await?;
    let mut redis = Redis { port: redis_port, server: None };
    redis.start().await?;
    let reports = DownReports::default();
    let servers =
        [("tcp", Kind::Tcp, tcp_reference), ("http", Kind::Http, http_reference), ("redis", Kind::Tcp, redis_port)];
    let reference = Reference::start(&servers, TIMING, &reports).await?;
    let mut results = Results::new();
    for _ in 0..rounds {
        // An incident that keeps coming back stays open for longer each time, so each round has a new daemon.
        let harness = Harness::start("alert-only", &configuration(tcp, http, redis_port)).await?;
        let watcher = harness.spawn_watcher(reports.clone(), |_| "failoverd").await?;
        reports.wait_for_count(0).await?;
        // Both checkers must have probed at least twice, so that their phases are known.
        tokio::time::sleep(2 * INTERVAL + random_duration(2 * INTERVAL)).await;
        let status = harness.client.status().await?;
        let redis_probed_at = status.probes.iter().find(|probe| probe.name == ProbeName::new("redis"));
        let redis_probed_at =
            redis_probed_at.and_then(|probe| probe.last_seen).context("redis was never asked")?.0 * 1000;
        let killed_at = target.kill()?;
        redis.kill()?;
        let notifications = reports.wait_for_count(6).await?;
        let last_probes = target.last_request_times()?;
        let verdicts = verdict_times(&harness).await?;
        for (key, at) in notifications {
            let (checker, kind) = key.split_once('/').unwrap_or_default();
            let is_failoverd = checker == "failoverd";
            let last = match (kind, is_failoverd) {
                ("tcp", true) => last_probes.get(&tcp).copied(),
                ("tcp", false) => last_probes.get(&tcp_reference).copied(),
                ("http", true) => last_probes.get(&http).copied(),
                ("http", false) => last_probes.get(&http_reference).copied(),
                (_, true) => Some(redis_probed_at),
                (_, false) => None,
            };
            let entry = results.entry(key.clone()).or_default();
            entry.notified.push(millis_between(killed_at, at));
            if let Some(last) = last {
                let minimum = theoretical_minimum(last, killed_at);
                entry.minimum.push(minimum);
                entry.overhead.push(millis_between(killed_at, at) - minimum);
            }
            if let Some(verdict) = verdicts.get(kind).filter(|_| is_failoverd) {
                entry.verdict.push(millis_between(killed_at, *verdict));
            }
        }
        target.restart().await?;
        redis.start().await?;
        watcher.abort();
    }
    print_results(&results, reference.name(), rounds);
    Ok(())
}

fn configuration(tcp: u16, http: u16, redis: u16) -> String {
    let interval = INTERVAL.as_millis();
    let mut text = format!(
        r#"[defaults.probe]
interval = "{interval}ms"
timeout = "150ms"
fall = {FALL}
rise = 1
[probes.tcp]
tcp = {{ address = "127.0.0.1:{tcp}" }}
[probes.http]
http = {{ url = "http://127.0.0.1:{http}/health" }}
[probes.redis]
redis = {{ url = "redis://127.0.0.1:{redis}" }}
"#
    );
    for probe in ["tcp", "http", "redis"] {
        text.push_str(&format!(
            "[scenarios.{probe}]\nseverity = \"P1\"\nwhen = \"{probe}\"\nconfirm_for = \"0s\"\nrto = \"1h\"\n"
        ));
    }
    text
}

/// Returns the theoretical minimum: the rest of the current interval plus `fall − 1` whole ones.
fn theoretical_minimum(last_probe: i64, killed_at: i64) -> f64 {
    let interval = INTERVAL.as_micros() as i64;
    let next = last_probe + interval * ((killed_at - last_probe).max(0) / interval + 1);
    millis_between(killed_at, next) + f64::from(FALL - 1) * INTERVAL.as_secs_f64() * 1000.0
}

/// Returns the opening time of each open incident by the daemon's clock, rounded down to a millisecond.
async fn verdict_times(harness: &Harness) -> Result<BTreeMap<String, i64>> {
    let open = harness.client.incidents().await?.into_iter().filter(|incident| incident.closed.is_none());
    Ok(open.map(|incident| (incident.scenario.to_string(), incident.opened.0 * 1000)).collect())
}

fn print_results(results: &Results, reference: &str, rounds: usize) {
    let title = format!("detect: from SIGKILL to the verdict; interval 200 ms, fall {FALL}, {rounds} rounds, medians");
    let mut table = ResultsTable::new(
        &title,
        &["checker / target", "kill → verdict", "kill → told", "minimum", "over the minimum", "p90", "told / minimum"],
    );
    let mut notes = Vec::new();
    for (key, entry) in results {
        let or_dash = |series: &Series, text: String| if series.len() == 0 { "–".to_owned() } else { text };
        let (notified, minimum, overhead) = (entry.notified.median(), entry.minimum.median(), entry.overhead.median());
        table.add_row(&[
            key.replace('/', " / "),
            or_dash(&entry.verdict, format_ms(entry.verdict.median())),
            format_ms(notified),
            or_dash(&entry.minimum, format_ms(minimum)),
            or_dash(&entry.overhead, format_ms(overhead)),
            or_dash(&entry.overhead, format_ms(entry.overhead.quantile(0.9))),
            or_dash(&entry.minimum, format_ratio(notified, minimum)),
        ]);
        if let Some(kind) = key.strip_prefix("failoverd/") {
            let reference_ms =
                results.get(&format!("{reference}/{kind}")).map_or(f64::NAN, |entry| entry.notified.median());
            notes.push(format_goal(
                overhead <= MAX_OVERHEAD_MS,
                &format!(
                    "{kind}: at most {MAX_OVERHEAD_MS} ms over the minimum; kill → told is {} of {reference}'s",
                    format_ratio(notified, reference_ms)
                ),
            ));
        }
    }
    notes.push(
        "told: a watcher of the socket has read it, the journal's fsync included; the reference's log line.".into(),
    );
    notes
        .push("redis can be below the minimum: its kept connection is cut, and that starts an attempt at once.".into());
    table.print(&notes);
}

/// A Redis server that can be killed at a precisely known time.
struct Redis {
    port: u16,
    server: Option<(Proc, tempfile::TempDir)>,
}

impl Redis {
    async fn start(&mut self) -> Result<()> {
        self.server = None;
        let dir = scratch_dir("redis")?;
        let mut program = command("redis-server");
        program.args(["--bind", "127.0.0.1", "--save", "", "--port", &self.port.to_string(), "--dir"]).arg(dir.path());
        let server = Proc::start("redis", program, &dir.path().join("log"))?;
        let port = self.port;
        let (server, _) = self.server.insert((server, dir));
        server
            .wait_ready(START_TIMEOUT, "Redis to listen", async || {
                tokio::net::TcpStream::connect(("127.0.0.1", port)).await?;
                Ok(())
            })
            .await
    }

    fn kill(&mut self) -> Result<i64> {
        let (server, _) = self.server.as_mut().context("Redis is dead already")?;
        server.signal(Signal::KILL)?;
        Ok(now_micros())
    }
}
