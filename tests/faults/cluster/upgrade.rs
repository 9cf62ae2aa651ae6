//! An upgrade of three members from the last release, one by one as docs/upgrade.md says, while clients write.

use anyhow::{Result, ensure};
use fleet::two_way::database::Fault;

use super::daemons::{DaemonCluster, MEMBER_NAMES};
use super::{WAIT_TIMEOUT, other_members, prepare_cluster, wait_for_single_failover};
use crate::faults::{check_no_alarm, last_release};

async fn run_cli(cluster: &DaemonCluster, member: usize, arguments: &[&str]) -> Result<()> {
    let output = cluster.command(member, arguments).run(WAIT_TIMEOUT).await?;
    ensure!(output.status.success(), "{arguments:?}: {output:?}");
    Ok(())
}

async fn upgrade(cluster: &mut DaemonCluster, member: usize) -> Result<()> {
    ensure!(cluster.member(member).process.terminate(WAIT_TIMEOUT).await?.success());
    cluster.binaries[member] = env!("CARGO_BIN_EXE_failoverd").into();
    cluster.start_member(member, None)?;
    cluster.wait_until_settled().await?;
    cluster.regions.check_no_loss().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make upgrade"]
async fn last_release_is_upgraded_member_by_member() -> Result<()> {
    let mut cluster = prepare_cluster(&[]).await?;
    cluster.binaries.fill(last_release()?);
    let leader = cluster.start().await?;
    let followers = other_members(leader);
    cluster.regions.chat.clear_requests();
    for &member in &followers {
        upgrade(&mut cluster, member).await?;
        // The earlier version carries out the commands that the later one forwards.
        run_cli(&cluster, member, &["pause"]).await?;
        run_cli(&cluster, member, &["resume"]).await?;
    }
    run_cli(&cluster, leader, &["hand-over", MEMBER_NAMES[followers[0]]]).await?;
    ensure!(cluster.wait_until_settled().await? == followers[0]);
    check_no_alarm(&cluster.regions.notices())?;

    // The member that is still of the last release must follow a failover, and show it after its upgrade.
    cluster.lose_region().await?;
    wait_for_single_failover(&mut cluster, leader).await?;
    cluster.regions.recover(Fault::Kill).await?;
    cluster.wait_until_settled().await?;
    cluster.regions.chat.clear_requests();
    upgrade(&mut cluster, leader).await?;
    cluster.wait_for_failover(leader).await?;
    cluster.check_journals_agree().await?;
    for member in 0..MEMBER_NAMES.len() {
        run_cli(&cluster, member, &["audit", "verify"]).await?;
    }
    check_no_alarm(&cluster.regions.notices())
}
