//! etcd is down during an outage, and an operator fails over with `--without-cluster`.

use anyhow::{Result, ensure};
use kernel::model::JournalEntry;

use super::daemons::{DaemonCluster, MEMBER_NAMES};
use super::{
    FAILOVER, WAIT_TIMEOUT, epochs, start_cluster, wait_for_notice, wait_for_outage, wait_for_single_failover,
};
use fleet::eventually;
use fleet::inject::proxy::Mode;
use fleet::process::ProcessOutput;
use fleet::two_way::database::REGIONS;

async fn standalone_failover(cluster: &DaemonCluster, index: usize) -> Result<ProcessOutput> {
    let args = ["failover", FAILOVER, "--yes", "--without-cluster", "--allow-data-loss", "5m"];
    cluster.command(index, &args).run(WAIT_TIMEOUT).await
}

/// Stops etcd and starts a standalone run. Returns the cluster and the index of the member that runs it.
async fn start_standalone_run(edits: &[crate::fixture::Edit]) -> Result<(DaemonCluster, usize)> {
    let mut cluster = start_cluster(edits).await?;
    let index = cluster.wait_for_leader().await?;
    (0..3).for_each(|node| cluster.etcd.kill9(node));
    for name in MEMBER_NAMES {
        wait_for_notice(&cluster, &format!("{name} cannot use the state store")).await?;
    }
    cluster.lose_region().await?;
    wait_for_outage(&mut cluster, &[0, 1, 2]).await?;
    let plain = cluster.command((index + 1) % 3, &["failover", FAILOVER, "--yes"]).run(WAIT_TIMEOUT).await?;
    ensure!(plain.stderr.contains("--without-cluster"), "{plain:?}");
    let output = standalone_failover(&cluster, index).await?;
    ensure!(output.status.success() && !output.stderr.contains("not told"), "{output:?}");
    let second = standalone_failover(&cluster, (index + 1) % 3).await?;
    ensure!(
        second.stderr.contains(&format!("{} leads without the cluster already", MEMBER_NAMES[index])),
        "{second:?}"
    );
    Ok((cluster, index))
}

async fn wait_for_run_adopted(cluster: &mut DaemonCluster) -> Result<()> {
    let leader = cluster.wait_for_leader().await?;
    cluster
        .wait_for_status(leader, "the run to count", |status| {
            let placements = &status.placements;
            ensure!(placements.iter().any(|placement| placement.active.as_str() == REGIONS[1]), "{placements:?}");
            Ok(())
        })
        .await?;
    for index in 0..3 {
        wait_for_single_failover(cluster, index).await?;
    }
    let journal = cluster.check_journals_agree().await?;
    ensure!(journal.iter().filter(|record| matches!(record.entry, JournalEntry::RunStarted { .. })).count() == 1);
    epochs(&journal).map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn standalone_run_is_adopted_and_not_repeated() -> Result<()> {
    let (mut cluster, index) = start_standalone_run(&[]).await?;
    wait_for_single_failover(&mut cluster, index).await?;
    let journal = std::fs::read_to_string(format!("{}.apart", cluster.local_db(index).display()))?;
    let incident = journal.split('"').find(|word| word.starts_with("INC-")).unwrap_or_default();
    let early = cluster.command(index, &["report", incident]).run(WAIT_TIMEOUT).await?;
    ensure!(early.stderr.contains("until etcd is back"), "{early:?}");
    (0..3).try_for_each(|node| cluster.etcd.relaunch(node))?;
    wait_for_run_adopted(&mut cluster).await?;
    for args in [["report", incident], ["replay", incident], ["audit", "verify"]] {
        let output = cluster.command(index, &args).run(WAIT_TIMEOUT).await?;
        ensure!(output.status.success(), "{args:?}: {output:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn standalone_run_survives_crash_and_wiped_etcd() -> Result<()> {
    let gate =
        ("[notify.chat]", "[services.shop.steps.gate]\nstage = \"before_promotion\"\nwait = \"15s\"\n[notify.chat]");
    let (mut cluster, index) = start_standalone_run(&[gate]).await?;
    cluster.kill9(index);
    for member in 0..3 {
        cluster.set_etcd_links(member, Mode::Refuse).await?;
    }
    (0..3).try_for_each(|node| cluster.etcd.relaunch(node))?;
    cluster.etcd.wait_healthy(0).await?;
    cluster.etcd.ctl(&["del", "--prefix", "/shop/"]).await?;
    cluster.start_member(index, None)?;
    eventually(WAIT_TIMEOUT, "the run to go on", async || {
        let retry = standalone_failover(&cluster, index).await?;
        ensure!(
            retry.stderr.contains("leads without the cluster") && retry.stderr.contains("no new run was started"),
            "{retry:?}"
        );
        Ok(())
    })
    .await?;
    for member in 0..3 {
        cluster.set_etcd_links(member, Mode::Pass).await?;
    }
    wait_for_run_adopted(&mut cluster).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_pauses_while_standalone_member_is_down() -> Result<()> {
    let (mut cluster, index) = start_standalone_run(&[]).await?;
    wait_for_single_failover(&mut cluster, index).await?;
    (0..3).for_each(|member| cluster.kill9(member));
    (0..3).try_for_each(|node| cluster.etcd.relaunch(node))?;
    super::other_members(index).into_iter().try_for_each(|other| cluster.start_member(other, None))?;
    wait_for_notice(&cluster, &format!("paused: {} led without the cluster", MEMBER_NAMES[index])).await?;
    let leader = cluster.wait_for_leader().await?;
    wait_for_outage(&mut cluster, &[leader]).await?;
    ensure!(cluster.member(leader).client.runs().await?.is_empty());
    cluster.start_member(index, None)?;
    wait_for_single_failover(&mut cluster, leader).await?;
    let leader = cluster.wait_for_leader().await?;
    let resumed = cluster.command(leader, &["resume"]).run(WAIT_TIMEOUT).await?;
    ensure!(resumed.stdout.contains("resumed"), "{resumed:?}");
    wait_for_run_adopted(&mut cluster).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn standalone_failover_is_refused_while_peers_reach_etcd() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let index = (cluster.wait_for_leader().await? + 1) % 3;
    cluster.set_etcd_links(index, Mode::Refuse).await?;
    wait_for_notice(&cluster, "cannot use the state store").await?;
    let refused = standalone_failover(&cluster, index).await?;
    ensure!(refused.status.code() == Some(3) && refused.stderr.contains("can still use etcd"), "{refused:?}");
    Ok(())
}
