//! The executor's overhead on a plan whose actions take a known time.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use kernel::Command;
use kernel::model::{RunResult, ScenarioName};

use crate::fleet::port;
use crate::support::endpoint::Endpoint;
use crate::support::harness::Harness;
use crate::support::stats::{ResultsTable, Series, format_goal, format_ms, format_ratio};
use crate::support::target::{Kind, Target};

/// Maximum overhead, as a fraction of the critical path.
const MAX_OVERHEAD_RATIO: f64 = 0.02;

/// A step's name, duration in milliseconds, and dependencies.
type Step = (&'static str, u64, &'static [&'static str]);

/// A plan of the size of a regional failover: seven levels and up to four concurrent branches.
const PLAN: [Step; 14] = [
    ("fence", 400, &[]),
    ("warm-cache", 300, &[]),
    ("promote-a", 900, &["fence"]),
    ("promote-b", 700, &["fence"]),
    ("promote-c", 500, &["fence"]),
    ("scale-a", 600, &[]),
    ("scale-b", 800, &["warm-cache"]),
    ("check-a", 200, &["promote-a"]),
    ("check-b", 300, &["promote-b"]),
    ("ready", 500, &["check-a", "check-b", "promote-c", "scale-a", "scale-b"]),
    ("route-a", 700, &["ready"]),
    ("route-b", 600, &["ready"]),
    ("verify", 800, &["route-a", "route-b"]),
    ("tell", 500, &["verify"]),
];

/// Runs the benchmark and prints its results.
pub async fn bench(rounds: usize) -> Result<()> {
    let probe_port = port()?;
    let _target = Target::start(&[(Kind::Tcp, probe_port)]).await?;
    let endpoint = Endpoint::start().await?;
    let mut harness = Harness::start("auto", &configuration(probe_port, &endpoint)).await?;
    let path = critical_path();
    let (mut overheads, mut bare, mut writes) = (Series::default(), Series::default(), Series::default());
    for _ in 0..rounds {
        harness.wait_until_healthy().await?;
        let before = harness.journal_writes().await?;
        overheads.push(time_run(&mut harness).await? - path);
        let after = harness.journal_writes().await?;
        writes.push((after.1 - before.1) / (after.0 - before.0));
        bare.push(time_bare_program(&endpoint).await? - path);
    }
    let title = format!(
        "executor: {} steps of known duration, critical path {} in {} steps, {rounds} rounds",
        PLAN.len(),
        format_ms(path),
        critical_steps()
    );
    let mut table =
        ResultsTable::new(&title, &["who", "over the critical path", "p90", "of the path", "per step of the path"]);
    for (label, series) in [("failoverd, every step journaled", &overheads), ("reference: a bare tokio program", &bare)]
    {
        table.add_row(&[
            label.into(),
            format_ms(series.median()),
            format_ms(series.quantile(0.9)),
            format!("{:.2} %", 100.0 * series.median() / path),
            format_ms(series.median() / critical_steps() as f64),
        ]);
    }
    table.print(&[
        format_goal(
            overheads.median() <= MAX_OVERHEAD_RATIO * path,
            &format!("at most {:.0} % of the critical path", MAX_OVERHEAD_RATIO * 100.0),
        ),
        format!("{} times the bare program's", format_ratio(overheads.median(), bare.median())),
        format!("one journal write takes {} (mean of a round, median)", format_ms(writes.median())),
    ]);
    Ok(())
}

fn configuration(probe_port: u16, endpoint: &Endpoint) -> String {
    let mut text = format!(
        r#"[probes.primary]
interval = "200ms"
timeout = "100ms"
tcp = {{ address = "127.0.0.1:{probe_port}" }}
[scenarios.outage]
severity = "P0"
when = "primary"
confirm_for = "1s"
rto = "1h"
plan = "work"
"#
    );
    for (name, duration_ms, after) in PLAN {
        let url = endpoint.url(duration_ms);
        text.push_str(&format!(
            "[plans.work.steps.{name}]\nhttp.request = {{ url = \"{url}\", method = \"PUT\" }}\nafter = {after:?}\n\
             estimate = \"{duration_ms}ms\"\n"
        ));
    }
    text
}

/// Returns, for each step, the duration in milliseconds and the length of the longest chain that ends with it.
fn longest_chains() -> BTreeMap<&'static str, (u64, usize)> {
    let mut chains = BTreeMap::new();
    for (name, duration_ms, after) in PLAN {
        let (before, steps) = after.iter().map(|name| chains[name]).max().unwrap_or_default();
        chains.insert(name, (before + duration_ms, steps + 1));
    }
    chains
}

fn critical_path() -> f64 {
    longest_chains().values().max().map_or(0, |end| end.0) as f64
}

fn critical_steps() -> usize {
    longest_chains().values().max().map_or(0, |end| end.1)
}

/// Starts the plan manually. Returns the milliseconds between the run's start and end records.
async fn time_run(harness: &mut Harness) -> Result<f64> {
    let client = harness.client.clone();
    let last = client.runs().await?.first().map(|run| run.id.clone());
    client.command(&Command::Failover { scenario: ScenarioName::new("outage"), allow_data_loss: None }).await?;
    harness
        .daemon
        .wait_ready(Duration::from_secs(60), "the run to end", async || {
            let run = client.runs().await?.into_iter().next().context("no run")?;
            ensure!(Some(&run.id) != last.as_ref(), "it has not begun");
            let ended = run.ended.context("it runs")?;
            ensure!(run.result == Some(RunResult::Done), "it ended as {:?}", run.result);
            Ok(ended.since(run.started).as_secs_f64() * 1000.0)
        })
        .await
}

/// Makes the same calls in the same order without the daemon. Returns the milliseconds taken.
async fn time_bare_program(endpoint: &Endpoint) -> Result<f64> {
    let client = reqwest::Client::builder().no_proxy().pool_max_idle_per_host(0).build()?;
    let start = Instant::now();
    let mut steps: BTreeMap<&str, Shared<BoxFuture<'static, Result<(), String>>>> = BTreeMap::new();
    for (name, duration_ms, after) in PLAN {
        let before: Vec<_> = after.iter().map(|name| steps[name].clone()).collect();
        let request = client.put(endpoint.url(duration_ms));
        let step = async move {
            futures::future::try_join_all(before).await?;
            let sent = async { request.send().await?.error_for_status()?.bytes().await };
            sent.await.map(drop).map_err(|error| error.to_string())
        };
        steps.insert(name, step.boxed().shared());
    }
    futures::future::try_join_all(steps.into_values()).await.map_err(anyhow::Error::msg)?;
    Ok(start.elapsed().as_secs_f64() * 1000.0)
}
