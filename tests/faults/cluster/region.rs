//! A region with twenty services fails, and the leader freezes while all their runs are active.

use std::time::Duration;

use anyhow::{Result, ensure};
use kernel::model::{JournalEntry, RunResult};
use rustix::process::Signal;

use super::daemons::DaemonCluster;
use super::{WAIT_TIMEOUT, epochs, other_members};
use fleet::eventually;
use fleet::servers::etcd::Etcd;
use fleet::two_way::database::REGIONS;
use fleet::two_way::pairs::RedisPair;
use fleet::two_way::{Layout, Regions, route53_part};

const SERVICES: usize = 20;

fn record(service: usize) -> String {
    format!("s{service}.shop.example")
}

/// Declares the services, without a database. Each waits before its traffic moves, and the leader freezes meanwhile.
fn declare(Layout { health, zone, .. }: &Layout) -> String {
    let declaration = |service| {
        format!(
            "[services.s{service}]\nregions = {REGIONS:?}\nrto = \"5m\"\nconfirm_for = \"1s\"\nhealth = {health}\n{}\n\
             steps.wait = {{ stage = \"before_traffic\", wait = \"6s\" }}\n",
            route53_part(zone, &record(service))
        )
    };
    (0..SERVICES).map(declaration).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn successor_finishes_twenty_runs_of_frozen_leader() -> Result<()> {
    let regions = Regions::start(Box::new(RedisPair::start().await?), (0..SERVICES).map(record).collect()).await?;
    let mut cluster = DaemonCluster::prepare(regions, Etcd::start(3).await?, None).await?;
    // A leader stands down if etcd is silent for half of its lease. With twenty runs on a busy machine, that happens to
    // the short lease of the other tests, and this one is about a single change of leader.
    cluster.lease_ttl = Duration::from_secs(15);
    cluster.configure(&[("[notify.chat]", (declare(&cluster.regions.layout) + "[notify.chat]").leak())])?;
    let old = cluster.start().await?;
    cluster.lose_region().await?;
    cluster
        .wait_for_status(old, "all runs to be active", |status| {
            ensure!(status.runs.len() >= SERVICES, "{} runs", status.runs.len());
            Ok(())
        })
        .await?;
    cluster.member(old).process.signal(Signal::STOP)?;
    let new = cluster.wait_for_leader_among(&other_members(old)).await?;
    let done = async || {
        let runs = cluster.member(new).client.runs().await?;
        let done = runs.iter().filter(|run| run.result == Some(RunResult::Done)).count();
        let unfinished = runs.iter().find(|run| run.result != Some(RunResult::Done)).map(|run| &run.steps);
        ensure!(done == SERVICES + 1, "{done} of {} runs are done; one of the others: {unfinished:?}", runs.len());
        Ok(())
    };
    eventually(2 * WAIT_TIMEOUT, "all runs to be done", done).await?;
    cluster.member(old).process.signal(Signal::CONT)?;
    ensure!(cluster.wait_for_leader().await? == new, "it does not take the lead back");

    let journal = cluster.check_journals_agree().await?;
    let started: Vec<_> =
        journal.iter().filter(|record| matches!(record.entry, JournalEntry::RunStarted { .. })).collect();
    ensure!(started.len() == SERVICES + 1, "{} runs were begun, the last: {:?}", started.len(), started.last());
    epochs(&journal)?;
    cluster.regions.check_traffic(1).await
}
