//! An upgrade of one daemon and its PostgreSQL agents from the last release, while clients write.

use std::os::unix::fs::symlink;

use anyhow::{Result, ensure};
use fleet::scratch_dir;
use fleet::two_way::database::Fault;
use fleet::two_way::pairs::PostgresPair;
use fleet::two_way::{TIMEOUT, Testbed};

use crate::faults::last_release;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make upgrade"]
async fn last_release_is_upgraded_with_its_agents() -> Result<()> {
    let folder = scratch_dir("upgrade")?;
    let installed = folder.path().join("failoverd");
    symlink(last_release()?, &installed)?;
    let mut testbed = Testbed::start(&installed, Box::new(PostgresPair::start(&installed).await?)).await?;
    // A loss so soon after the start could come before the agent has heard of the daemon, and guarded its primary.
    testbed.switch_over().await?;
    testbed.lose_active_region(Fault::Kill, drop).await?;
    let earlier_runs = testbed.daemon.client.runs().await?;

    std::fs::remove_file(&installed)?;
    symlink(env!("CARGO_BIN_EXE_failoverd"), &installed)?;
    ensure!(testbed.daemon.process.terminate(TIMEOUT).await?.success());
    testbed.restart_daemon(None)?;
    testbed.wait_until_protected().await?;
    let runs = testbed.daemon.client.runs().await?;
    ensure!(runs.iter().map(|run| &run.id).eq(earlier_runs.iter().map(|run| &run.id)), "{runs:?}");
    // The agents are still those of the last release.
    testbed.switch_over().await?;

    for region in [0, 1] {
        testbed.regions.database.restart_agent(region).await?;
        testbed.wait_until_protected().await?;
    }
    testbed.regions.check_no_loss().await?;
    testbed.switch_over().await?;
    testbed.lose_active_region(Fault::Partition, drop).await?;
    testbed.output(&["audit", "verify"]).await.map(drop)
}
