//! What 300 services on one PostgreSQL server cost that server, and how long it takes to make it a standby again, beside
//! one service. `FAILOVERD_BENCH_SERVICES` sets the number.

use std::fmt::Write;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::support::harness;
use crate::support::stats::{ResultsTable, format_goal, format_ratio};
use fleet::servers::postgres::query;
use fleet::two_way::Testbed;
use fleet::two_way::database::{Database, Fault, Location};
use fleet::two_way::pairs::PostgresPair;

/// Each connection of a probe is replaced once in this time.
const WINDOW: Duration = Duration::from_secs(20);
/// What counts as the same, on a machine whose load varies.
const TOLERANCE: f64 = 1.5;
const FIGURES: [&str; 4] = ["open connections", "new connections a minute", "queries a second", "reprotect, seconds"];

/// Runs the benchmark and prints its results.
pub async fn bench() -> Result<()> {
    let count = std::env::var("FAILOVERD_BENCH_SERVICES").ok().and_then(|text| text.parse().ok()).unwrap_or(300);
    let (one, many) = (measure(1).await?, measure(count).await?);
    let heading = format!("{count} services");
    let mut table = ResultsTable::new("shared: services on one database", &["", "1 service", &heading, "ratio"]);
    let mut goals = Vec::new();
    for ((figure, one), many) in FIGURES.into_iter().zip(one).zip(many) {
        table.add_row(&[figure.to_owned(), format!("{one:.1}"), format!("{many:.1}"), format_ratio(many, one)]);
        goals.push(format_goal(many <= one * TOLERANCE, &format!("{figure}: those of one service")));
    }
    table.print(&goals);
    Ok(())
}

async fn measure(services: usize) -> Result<[f64; 4]> {
    let others: Vec<String> = (1..services).map(|number| format!("store{number}")).collect();
    let database = PostgresPair::start_shared(&harness::binary(), &others).await?;
    // No client writes to the standby, so all that it counts comes from the daemon and the agent.
    let standby = database.urls(1, Location::Inside).pop().context("a server")?;
    let mut testbed = Testbed::start_with(harness::binary(), Box::new(database), Vec::new(), |layout| {
        let mut text = String::new();
        for name in &others {
            let _ = writeln!(text, "[services.{name}]\n{}", layout.same_database);
        }
        text
    })
    .await?;
    let (before, started) = (read_counts(&standby).await?, Instant::now());
    tokio::time::sleep(WINDOW).await;
    let (after, seconds) = (read_counts(&standby).await?, started.elapsed().as_secs_f64());
    let round = testbed.lose_active_region(Fault::Kill, drop).await?;
    let [sessions, queries] = [1, 2].map(|column| (after[column] - before[column]) / seconds);
    Ok([after[0], sessions * 60.0, queries, round.reprotect.as_secs_f64()])
}

/// Returns the number of other connections, and of all sessions and transactions so far.
async fn read_counts(url: &str) -> Result<Vec<f64>> {
    let sql = "SELECT sum(numbackends) - 1, sum(sessions), sum(xact_commit + xact_rollback) FROM pg_stat_database";
    query(url, sql).await?.into_iter().flatten().flatten().map(|value| Ok(value.parse()?)).collect()
}
