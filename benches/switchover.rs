//! The pause in writes during a switchover, beside a hand-written script on the same kind of servers.
//!
//! The pause is the longest time between two acknowledgements of clients that try both regions in turn. Both sides are
//! checked for lost writes.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::fleet::child::{command, run};
use crate::fleet::two_way::database::Database;
use crate::fleet::two_way::pairs::{PostgresPair, RedisPair};
use crate::fleet::two_way::writers::{Writers, longest_pause};
use crate::fleet::two_way::{TIMEOUT, Testbed, public_urls};
use crate::fleet::wait_until;
use crate::support::harness;
use crate::support::stats::{ResultsTable, Series, format_goal, format_ms};

/// The longest acceptable pause, in milliseconds.
const TARGET_MS: f64 = 2000.0;

/// Runs the benchmark and prints its results.
pub async fn bench(rounds: usize) -> Result<()> {
    let title = format!("switchover: pause in writes, {rounds} rounds");
    let mut table = ResultsTable::new(&title, &["what", "median", "longest", "writes lost"]);
    let mut longest: f64 = 0.0;
    for name in ["postgres", "redis"] {
        let (mut ours, mut script) = (Series::default(), Series::default());
        let mut testbed = Testbed::start(harness::binary(), start(name).await?).await?;
        for _ in 0..rounds {
            ours.push(testbed.switch_over().await?.as_secs_f64() * 1000.0);
        }
        drop(testbed);
        for _ in 0..rounds {
            script.push(switch_by_script(name).await?.as_secs_f64() * 1000.0);
        }
        longest = longest.max(ours.quantile(1.0));
        for (label, series) in [("failoverd switchover", ours), ("reference: benches/switchover.sh", script)] {
            // A round that loses a write is an error.
            table.add_row(&[
                format!("{name}: {label}"),
                format_ms(series.median()),
                format_ms(series.quantile(1.0)),
                "0".into(),
            ]);
        }
    }
    table.print(&[format_goal(longest <= TARGET_MS, &format!("writes pause for at most {TARGET_MS} ms"))]);
    Ok(())
}

/// Starts a pair of servers of the named kind.
async fn start(name: &str) -> Result<Box<dyn Database>> {
    if name == "redis" {
        return Ok(Box::new(RedisPair::start().await?));
    }
    Ok(Box::new(PostgresPair::start(&harness::binary()).await?))
}

/// Switches a new pair of servers over with the script, and returns the pause.
async fn switch_by_script(name: &str) -> Result<Duration> {
    let database = start(name).await?;
    let writers = Writers::start(database.connect(), public_urls(&*database), 0);
    wait_until(TIMEOUT, "writes", async || writers.acks().len() >= 100).await?;
    let mut script = command(Path::new(env!("CARGO_MANIFEST_DIR")).join("benches/switchover.sh"));
    script.arg(name).args(public_urls(&*database));
    let started = Instant::now();
    run(script, TIMEOUT).await?;
    let count = writers.acks().len();
    wait_until(TIMEOUT, "writes in the other region", async || writers.acks().len() >= count + 10).await?;
    let acks = writers.stop().await;
    let stored = database.stored_ids(1).await?;
    ensure!(acks.iter().all(|ack| stored.contains(&ack.id)), "the script has lost writes");
    Ok(longest_pause(&acks, started))
}
