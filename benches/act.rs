//! Latency from the verdict to the first external call.
//!
//! In that time the incident, the decision and the run become durable, the primary is prechecked, the first step is
//! observed, and its intent becomes durable. Notifications are sent concurrently. Each round starts a new daemon,
//! because one that acts once in years has no warm caches.

use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kernel::model::RunResult;

use crate::fleet::port;
use crate::support::endpoint::Endpoint;
use crate::support::harness::Harness;
use crate::support::stats::{
    ResultsTable, Series, format_goal, format_ms, format_ratio, millis_between, random_duration,
};
use crate::support::target::{Kind, Target};

/// The target latency, in milliseconds.
const TARGET_MS: f64 = 10.0;
/// Approximate size of one journal write in the write-ahead log: three pages with their headers.
const JOURNAL_WRITE_BYTES: usize = 3 * (4096 + 24);

/// Runs the benchmark and prints its results.
pub async fn bench(rounds: usize) -> Result<()> {
    let probe_port = port()?;
    let mut target = Target::start(&[(Kind::Tcp, probe_port)]).await?;
    let endpoint = Endpoint::start().await?;
    let receiver = Endpoint::start().await?;
    let (mut latencies, mut fsyncs, mut writes, mut journal) =
        (Series::default(), Series::default(), Series::default(), Series::default());
    for _ in 0..rounds {
        let mut harness = Harness::start("auto", &configuration(probe_port, &endpoint, &receiver)).await?;
        let mut file = std::fs::File::create(harness.dir().join("reference"))?;
        tokio::time::sleep(Duration::from_millis(300) + random_duration(Duration::from_millis(100))).await;
        endpoint.take_arrivals();
        let before = harness.journal_writes().await?;
        target.kill()?;
        let (opened, result) = wait_for_run(&mut harness).await?;
        let after = harness.journal_writes().await?;
        let arrivals = endpoint.take_arrivals();
        let first = *arrivals.first().context("nobody called")?;
        ensure!(arrivals.len() == 1, "{} calls were made, not one", arrivals.len());
        // The verdict's time is rounded down to a millisecond, so add half a millisecond to remove the bias.
        latencies.push(millis_between(opened * 1000 + 500, first));
        writes.push(after.0 - before.0);
        journal.push((after.1 - before.1) / (after.0 - before.0));
        fsyncs.push(measure_fsync(&mut file)?);
        target.restart().await?;
        ensure!(result == RunResult::Done, "the run ended as {result:?}");
    }
    let title = format!("act: from the verdict to the first outside call, {rounds} rounds");
    let mut table = ResultsTable::new(&title, &["what", "median", "p90", "in raw fsyncs"]);
    let unit = fsyncs.median();
    for (label, series) in [
        ("verdict → call arrives at the endpoint", &latencies),
        ("one journal write, inside the daemon (mean of a round)", &journal),
        ("reference: raw write and fsync of as many bytes", &fsyncs),
    ] {
        table.add_row(&[
            label.into(),
            format_ms(series.median()),
            format_ms(series.quantile(0.9)),
            format_ratio(series.median(), unit),
        ]);
    }
    table.print(&[
        format_goal(latencies.median() <= TARGET_MS, &format!("at most {TARGET_MS} ms at the median")),
        format!("{} journal writes for the whole of incident and run", writes.median()),
    ]);
    Ok(())
}

fn configuration(probe_port: u16, endpoint: &Endpoint, receiver: &Endpoint) -> String {
    format!(
        r#"[defaults.probe]
interval = "100ms"
timeout = "80ms"
fall = 3
rise = 1
[probes.primary]
tcp = {{ address = "127.0.0.1:{probe_port}" }}
[scenarios.outage]
severity = "P0"
when = "primary"
confirm_for = "0s"
rto = "1h"
plan = "act"
[plans.act.steps.call]
http.request = {{ url = "{}", method = "PUT" }}
estimate = "100ms"
[notify.first]
webhook = {{ url = "{receiver}" }}
[notify.second]
webhook = {{ url = "{receiver}" }}
"#,
        endpoint.url(0),
        receiver = receiver.url(0),
    )
}

/// Waits for the run to end. Returns the time at which its incident opened, in milliseconds, and its result.
async fn wait_for_run(harness: &mut Harness) -> Result<(i64, RunResult)> {
    let client = harness.client.clone();
    harness
        .daemon
        .wait_ready(Duration::from_secs(30), "the run to end", async || {
            let incident = client.incidents().await?.into_iter().next().context("no incident")?;
            let run = client.run(&incident.run.context("no run")?).await?;
            Ok((incident.opened.0, run.result.context("it runs")?))
        })
        .await
}

/// Returns the median time of one synced append, in milliseconds.
fn measure_fsync(file: &mut std::fs::File) -> Result<f64> {
    let mut times = Series::default();
    for _ in 0..5 {
        let start = Instant::now();
        file.write_all(&[0x5a; JOURNAL_WRITE_BYTES])?;
        file.sync_data()?;
        times.push(start.elapsed().as_secs_f64() * 1000.0);
    }
    Ok(times.median())
}
