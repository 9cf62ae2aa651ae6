//! The errors that clients see when a region with a PostgreSQL primary is lost, beside Patroni.
//!
//! Both wait for as long as they are configured to, so what is compared is the time after that. For `failoverd` it begins
//! when the run starts, and leaves out the last check of a silent primary, which `check` counts as detection. For
//! Patroni it begins when the leader key expires. It ends with the first write of a client that is sent to the other
//! server: by the record, whose TTL is left out, or at once.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;

use crate::support::harness;
use crate::support::stats::{ResultsTable, Series, format_goal, format_ms};
use crate::support::steps::print_last_run;
use fleet::eventually;
use fleet::servers::patroni::{Cluster, Version};
use fleet::servers::postgres::query;
use fleet::two_way::database::Fault;
use fleet::two_way::pairs::PostgresPair;
use fleet::two_way::writers::{self, Writers};
use fleet::two_way::{Outage, PROBE_TIMEOUT, TIMEOUT, Testbed};

const TARGET_MS: f64 = 1000.0;
/// Each takes a new cluster, and its `ttl` of 20 s, which is the least that Patroni allows.
const PATRONI_ROUNDS: usize = 3;
/// The round trip between the daemon and the regions in the second half of the rounds. Patroni's members stay together.
const DISTANCE: Duration = Duration::from_millis(150);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Default)]
struct Times {
    total: Series,
    beyond: Series,
}

impl Times {
    fn record(&mut self, outage: &Outage, configured: Duration) {
        self.total.push(outage.total.as_secs_f64() * 1000.0);
        self.beyond.push(outage.after_decision.saturating_sub(configured).as_secs_f64() * 1000.0);
    }
}

/// Runs the benchmark and prints its results.
pub async fn bench(rounds: usize) -> Result<()> {
    let headings = ["lost region", "beyond the configured time: median", "longest", "whole outage: median"];
    let (mut table, mut goals) = (ResultsTable::new("outage: errors that clients see", &headings), Vec::new());
    for (name, fault, signal, last_check) in [
        ("refuses", Fault::Kill, Signal::KILL, Duration::ZERO),
        ("is silent", Fault::Freeze, Signal::STOP, PROBE_TIMEOUT),
    ] {
        let (mut ours, mut patroni) = (Times::default(), Times::default());
        let database = Box::new(PostgresPair::start(&harness::binary()).await?);
        let mut testbed = Testbed::start(harness::binary(), database).await?;
        for _ in 0..rounds {
            ours.record(&testbed.time_outage(fault).await?, last_check);
            print_last_run(&testbed, "shop-failover").await?;
        }
        testbed.set_distance(DISTANCE).await?;
        let mut far = Times::default();
        for _ in 0..rounds {
            far.record(&testbed.time_outage(fault).await?, last_check);
            print_last_run(&testbed, "shop-failover").await?;
        }
        drop(testbed);
        for _ in 0..rounds.min(PATRONI_ROUNDS) {
            patroni.record(&lose_patronis_leader(signal).await?, Duration::ZERO);
        }
        let limit = TARGET_MS.min(patroni.beyond.median());
        goals.push(format_goal(ours.beyond.median() < limit, &format!("{name}: below {TARGET_MS} ms and Patroni")));
        for (who, Times { total, beyond }) in
            [("failoverd", ours), ("failoverd, 150 ms away", far), ("reference: Patroni", patroni)]
        {
            let [median, longest, whole] = [beyond.median(), beyond.quantile(1.0), total.median()].map(format_ms);
            table.add_row(&[format!("{name}: {who}"), median, longest, whole]);
        }
    }
    table.print(&goals);
    Ok(())
}

async fn lose_patronis_leader(signal: Signal) -> Result<Outage> {
    let mut cluster = Cluster::start("member", Version::Three, None).await?;
    query(&cluster.leader().await?.url(), "CREATE TABLE writes (id bigint PRIMARY KEY)").await?;
    let has_table = async || {
        for member in &cluster.members {
            query(&member.url(), "SELECT FROM writes").await?;
        }
        Ok(())
    };
    cluster.wait_for("the table", has_table).await?;
    let (leader, failed_at) = (cluster.leader_name().await?, Instant::now());
    let survivor = cluster.lose_leader(signal).await?;
    while cluster.leader_name().await? == leader {
        ensure!(failed_at.elapsed() < TIMEOUT, "the leader key does not expire");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let (expired_at, client) = (Instant::now(), Writers::start(writers::postgres, vec![survivor], 0));
    let served_at = eventually(TIMEOUT, "a write", async || Ok(client.acks().first().context("none")?.at)).await?;
    Ok(Outage { total: served_at - failed_at, after_decision: served_at - expired_at })
}
