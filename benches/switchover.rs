//! The pause in writes during a switchover, beside a hand-written script and Patroni on the same kind of servers.
//!
//! The pause is the longest time between two acknowledgements of clients that try both regions in turn. Both sides are
//! checked for lost writes.

use std::collections::HashSet;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::json;

use crate::fleet::child::{command, run};
use crate::fleet::servers::patroni::{Cluster, Member, Version};
use crate::fleet::servers::postgres::query;
use crate::fleet::two_way::database::Database;
use crate::fleet::two_way::pairs::{PostgresPair, RedisPair};
use crate::fleet::two_way::writers::{self, Writers, longest_pause};
use crate::fleet::two_way::{TIMEOUT, Testbed, public_urls};
use crate::fleet::wait_until;
use crate::support::harness;
use crate::support::stats::{ResultsTable, Series, format_goal, format_ms};

/// The longest acceptable pause, in milliseconds.
const TARGET_MS: f64 = 2000.0;
/// Patroni takes several seconds to restart its former leader.
const PATRONI_ROUNDS: usize = 5;

/// Runs the benchmark and prints its results.
pub async fn bench(rounds: usize) -> Result<()> {
    let title = format!("switchover: pause in writes, {rounds} rounds");
    let mut table = ResultsTable::new(&title, &["what", "median", "longest", "writes lost"]);
    let (mut longest, mut goals) = (0.0_f64, Vec::new());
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
        goals.push(format_goal(ours.median() <= script.median(), &format!("{name}: no longer than with the script")));
        let mut rows = vec![("failoverd switchover", ours), ("reference: benches/switchover.sh", script)];
        if name == "postgres" {
            rows.push(("reference: Patroni", switch_by_patroni(rounds.min(PATRONI_ROUNDS)).await?));
        }
        for (label, series) in rows {
            // A round that loses a write is an error.
            table.add_row(&[
                format!("{name}: {label}"),
                format_ms(series.median()),
                format_ms(series.quantile(1.0)),
                "0".into(),
            ]);
        }
    }
    goals.push(format_goal(longest <= TARGET_MS, &format!("writes pause for at most {TARGET_MS} ms")));
    table.print(&goals);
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

/// Sends the request of `patronictl switchover` to a cluster of two members, and returns the pauses.
async fn switch_by_patroni(rounds: usize) -> Result<Series> {
    let (cluster, mut pauses) = (Cluster::start("member", Version::Three, None).await?, Series::default());
    query(&cluster.leader().await?.url(), "CREATE TABLE writes (id bigint PRIMARY KEY)").await?;
    let writers = Writers::start(writers::postgres, cluster.members.iter().map(Member::url).collect(), 0);
    let wait_for_writes = async || {
        let count = writers.acks().len();
        wait_until(TIMEOUT, "writes to Patroni", async || writers.acks().len() >= count + 100)
            .await
            .context(cluster.log())
    };
    wait_for_writes().await?;
    for _ in 0..rounds {
        let (started, request) =
            (Instant::now(), json!({ "leader": String::from_utf8(cluster.leader_name().await?)? }));
        cluster
            .wait_for("a switchover", async || cluster.call(reqwest::Method::POST, "/switchover", &request).await)
            .await?;
        wait_for_writes().await?;
        pauses.push(longest_pause(&writers.acks(), started).as_secs_f64() * 1000.0);
        cluster.wait_for("both members", async || cluster.check_replicas().await).await?;
    }
    let acks = writers.stop().await;
    let stored = query(&cluster.leader().await?.url(), "SELECT id FROM writes").await?;
    let stored: HashSet<String> = stored.into_iter().flatten().flatten().collect();
    ensure!(acks.iter().all(|ack| stored.contains(&ack.id.to_string())), "Patroni has lost writes");
    Ok(pauses)
}
