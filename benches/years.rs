//! A journal of a million records, as left by a check that fails every few minutes for years. Compares startup,
//! monitoring and query times with those of a fresh journal.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use failoverd::store::SqliteState;
use failoverd::store::journal::JournalStore;
use kernel::model::{
    Hold, HumanDuration, IncidentId, JournalEntry, JournalRecord, Objectives, PolicyDecision, Severity, WallTime,
};
use tokio::net::TcpListener;

use crate::detection::cores::cpu_time;
use crate::support::harness::Harness;
use crate::support::stats::{ResultsTable, format_goal, format_ms, format_ratio};
use fleet::scratch_dir;

const RECORDS: u64 = 1_000_000;
/// Number of records for each incident.
const RECORDS_PER_INCIDENT: u64 = 3;
/// Time between incidents, in milliseconds.
const INCIDENT_INTERVAL_MS: i64 = 95_000;
/// Number of records written in one batch.
const BATCH_SIZE: usize = 10_000;
const PROBES: usize = 30;
const MEASURE_WINDOW: Duration = Duration::from_secs(10);

/// Runs the benchmark and prints its results.
pub async fn bench() -> Result<()> {
    let (fresh, old) = (measure(0).await?, measure(RECORDS).await?);
    let mut table = ResultsTable::new(
        &format!("a journal of {RECORDS} records, {PROBES} probes at 100 ms"),
        &["", "old", "reference: a fresh one", "to the reference"],
    );
    let seconds = |value: f64| format!("{value:.2} s");
    let rows = [
        ("from the start to the first probe", fresh.first_probe, old.first_probe, seconds as fn(f64) -> String),
        ("from the start until it decides", fresh.ready, old.ready, seconds),
        ("resident", fresh.resident, old.resident, |value| format!("{value:.0} MiB")),
        ("watching, of a core", fresh.idle_cpu, old.idle_cpu, |value| format!("{value:.2} %")),
        ("one incident", fresh.incident, old.incident, format_ms),
        ("the report on an incident", fresh.report, old.report, format_ms),
        ("the newest 100 incidents", fresh.incidents, old.incidents, format_ms),
        ("the recovery-time matrix", fresh.matrix, old.matrix, format_ms),
        ("the scorecard", fresh.scorecard, old.scorecard, format_ms),
    ];
    for (label, fresh, old, format_value) in rows {
        table.add_row(&[label.into(), format_value(old), format_value(fresh), format_ratio(old, fresh)]);
    }
    table.print(&[
        format_goal(old.first_probe <= 1.0, "the first probe within a second"),
        format_goal(old.ready <= 10.0, "it decides within 10 s"),
        format_goal(old.resident <= 150.0, "at most 150 MiB"),
        format_goal(old.idle_cpu <= 1.05 * fresh.idle_cpu, "watching takes at most 1.05 times the CPU"),
        format_goal(old.incident.max(old.report) <= 100.0, "an incident and its report within 100 ms"),
        format_goal(old.matrix.max(old.scorecard) <= 1_000.0, "matrix and scorecard within a second"),
    ]);
    Ok(())
}

/// Startup times in seconds, memory in mebibytes, CPU in percent of a core, and query times in milliseconds.
struct Measurements {
    first_probe: f64,
    ready: f64,
    resident: f64,
    idle_cpu: f64,
    incident: f64,
    report: f64,
    incidents: f64,
    matrix: f64,
    scorecard: f64,
}

async fn measure(records: u64) -> Result<Measurements> {
    let dir = scratch_dir("years")?;
    let middle = tokio::task::block_in_place(|| {
        write_journal(&dir.path().join("state.db"), records.max(RECORDS_PER_INCIDENT + 1))
    })?;
    let (target, first_connection) = start_target().await?;
    let mut config =
        format!("[anchors]\ntcp = [\"{target}\"]\n[defaults.probe]\ninterval = \"100ms\"\ntimeout = \"90ms\"\n");
    for probe in 0..PROBES {
        config.push_str(&format!("[probes.p{probe}]\ntcp = {{ address = \"{target}\" }}\n"));
    }
    config.push_str("[scenarios.outage]\nseverity = \"P1\"\nwhen = \"p0 is down\"\nconfirm_for = \"1s\"\nrto = \"5m\"\nplan = \"p\"\n");
    config.push_str("[plans.p.steps.a]\nwait = \"1s\"\n");
    let start = Instant::now();
    let harness = Harness::start_in(dir, "auto", &config).await?;
    let ready = start.elapsed().as_secs_f64();
    let first_probe = first_connection.get().context("nobody was asked")?.duration_since(start).as_secs_f64();
    let resident = harness.daemon.rss()? as f64 / f64::from(1 << 20);
    let (pid, client) = (harness.daemon.pid(), &harness.client);
    // Wait until the startup work and its threads have ended, because CPU time is summed over live threads.
    tokio::time::sleep(Duration::from_secs(12)).await;
    let (before, window_start) = (cpu_time(pid)?, Instant::now());
    tokio::time::sleep(MEASURE_WINDOW).await;
    let idle_cpu = (cpu_time(pid)? - before) / window_start.elapsed().as_secs_f64() / 1e4;
    Ok(Measurements {
        first_probe,
        ready,
        resident,
        idle_cpu,
        incident: time_request(client.incident(&middle)).await?,
        report: time_request(client.report(&middle)).await?,
        incidents: time_request(client.newest_incidents(100)).await?,
        matrix: time_request(client.evidence()).await?,
        scorecard: time_request(client.scorecard(Some(100))).await?,
    })
}

/// Returns the time that a request takes, in milliseconds.
async fn time_request<T, E>(request: impl Future<Output = Result<T, E>>) -> Result<f64>
where
    anyhow::Error: From<E>,
{
    let start = Instant::now();
    request.await?;
    Ok(start.elapsed().as_secs_f64() * 1_000.0)
}

/// Starts a server that accepts every connection and records the time of the first.
async fn start_target() -> Result<(SocketAddr, Arc<OnceLock<Instant>>)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let (address, first_connection) = (listener.local_addr()?, Arc::new(OnceLock::new()));
    let first_accept = Arc::clone(&first_connection);
    tokio::spawn(async move {
        while let Ok((connection, _)) = listener.accept().await {
            first_accept.get_or_init(Instant::now);
            drop(connection);
        }
    });
    Ok((address, first_connection))
}

/// Writes a journal of incidents, in some of which alert-only mode would have acted. Returns an incident from the
/// middle.
fn write_journal(path: &Path, records: u64) -> Result<IncidentId> {
    let (mut journal, _outbox, _authority) = SqliteState::open(path)?.split();
    let incidents = (records / RECORDS_PER_INCIDENT) as i64;
    let start = crate::support::stats::now_micros() / 1_000 - (incidents + 1) * INCIDENT_INTERVAL_MS;
    let (mut batch, mut seq, mut middle) = (Vec::with_capacity(BATCH_SIZE), 0, None);
    let (mut day, mut daily_seq) = (String::new(), 0);
    let mut append = |at: i64, entry: JournalEntry, is_last: bool| {
        seq += 1;
        batch.push(JournalRecord::new(seq, WallTime(at), entry));
        if batch.len() >= BATCH_SIZE || is_last {
            journal.append(&std::mem::take(&mut batch))?;
        }
        anyhow::Ok(())
    };
    append(start, JournalEntry::DaemonStarted { version: env!("CARGO_PKG_VERSION").into() }, false)?;
    for number in 0..incidents {
        let at = start + number * INCIDENT_INTERVAL_MS;
        let date = WallTime(at).date();
        daily_seq = if date == day { daily_seq + 1 } else { 1 };
        day = date;
        let incident = IncidentId::new(format!("INC-{day}-{daily_seq:03}"));
        if number == incidents / 2 {
            middle = Some(incident.clone());
        }
        append(at, incident_opened(&incident, at), false)?;
        let decision = match number % 10 {
            0 => PolicyDecision::Alert,
            _ => PolicyDecision::Hold(Hold::Flapping { probe: "api".into(), until: WallTime(at + 60_000) }),
        };
        append(at, JournalEntry::Decided { incident: incident.clone(), decision, choice: None, outlook: None }, false)?;
        let reason = "the condition is no longer met: api is down".into();
        append(at + 30_000, JournalEntry::IncidentClosed { incident, why: reason }, number + 1 == incidents)?;
    }
    middle.context("it has no incident")
}

fn incident_opened(incident: &IncidentId, at: i64) -> JournalEntry {
    JournalEntry::IncidentOpened {
        incident: incident.clone(),
        scenario: "outage".into(),
        severity: Severity("P1".into()),
        outage_start: WallTime(at - 1_000),
        votes: vec![],
        replication: vec![],
        extent: None,
        objectives: Some(Objectives {
            region: None,
            event: None,
            alert: None,
            service: "bench".into(),
            rto: HumanDuration::secs(300),
            rpo: None,
            plan: Some("p".into()),
            slo: None,
        }),
        declared: None,
        replaces: None,
    }
}
