//! An upgrade of one daemon and its PostgreSQL agents from the last release, while clients write.

use std::os::unix::fs::symlink;

use anyhow::{Result, ensure};
use fleet::servers::redis;
use fleet::two_way::database::{Fault, Location};
use fleet::two_way::pairs::{PostgresPair, RedisPair};
use fleet::two_way::{Layout, TIMEOUT, Testbed};
use fleet::{eventually, scratch_dir};

use crate::faults::{check_no_alarm, last_release};
use crate::two_way::protection::name_open_port;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make upgrade"]
async fn last_release_is_upgraded_with_its_agents() -> Result<()> {
    let folder = scratch_dir("upgrade")?;
    let installed = folder.path().join("failoverd");
    symlink(last_release()?, &installed)?;
    let database = Box::new(PostgresPair::start(&installed).await?);
    let mut testbed = Testbed::start_with(&installed, database, Vec::new(), |layout| layout.chat.clone()).await?;
    // A loss so soon after the start could come before the agent has heard of the daemon, and guarded its primary.
    testbed.switch_over().await?;
    testbed.lose_active_region(Fault::Kill, drop).await?;
    let earlier_runs = testbed.daemon.client.runs().await?;

    std::fs::remove_file(&installed)?;
    symlink(env!("CARGO_BIN_EXE_failoverd"), &installed)?;
    ensure!(testbed.daemon.process.terminate(TIMEOUT).await?.success());
    testbed.regions.chat.clear_requests();
    testbed.restart_daemon(None)?;
    testbed.wait_until_protected().await?;
    let runs = testbed.daemon.client.runs().await?;
    ensure!(runs.iter().map(|run| &run.id).eq(earlier_runs.iter().map(|run| &run.id)), "{runs:?}");
    check_no_alarm(&testbed.regions.notices())?;
    // The agents are still those of the last release.
    testbed.switch_over().await?;

    testbed.regions.chat.clear_requests();
    for region in [0, 1] {
        testbed.regions.database.restart_agent(region).await?;
        testbed.wait_until_protected().await?;
    }
    check_no_alarm(&testbed.regions.notices())?;
    testbed.regions.check_no_loss().await?;
    testbed.switch_over().await?;
    testbed.lose_active_region(Fault::Partition, drop).await?;
    testbed.output(&["audit", "verify"]).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make upgrade"]
async fn last_release_is_upgraded_with_one_notice_of_what_is_not_proved() -> Result<()> {
    let folder = scratch_dir("upgrade")?;
    let installed = folder.path().join("failoverd");
    symlink(last_release()?, &installed)?;
    let others = |layout: &Layout| format!("{}{}[services.cart]\n{}\n", layout.gate, layout.chat, layout.same_database);
    let mut testbed =
        Testbed::start_with(&installed, Box::new(RedisPair::start_durable().await?), Vec::new(), others).await?;
    let replica = testbed.regions.database.urls(1, Location::Inside).remove(0);
    redis::call::<()>(&replica, &["CONFIG", "SET", "notify-keyspace-events", "KEA"]).await?;
    name_open_port(&testbed).await?;
    testbed.edit_config("every = \"0s\"", "every = \"10s\"")?;
    testbed.edit_config("mode = \"auto\"", "mode = \"auto\"\nfailure_domain = \"elsewhere\"")?;
    testbed.output(&["reload"]).await?;
    eventually(TIMEOUT, "the plans to be ready", async || testbed.output(&["readiness", "--now"]).await).await?;

    std::fs::remove_file(&installed)?;
    symlink(env!("CARGO_BIN_EXE_failoverd"), &installed)?;
    ensure!(testbed.daemon.process.terminate(TIMEOUT).await?.success());
    testbed.regions.chat.clear_requests();
    testbed.restart_daemon(None)?;
    eventually(TIMEOUT * 2, "the notice", async || {
        let notices = testbed.regions.notices();
        ensure!(notices.iter().any(|notice| notice.to_string().contains("not proved")), "{notices:#?}");
        Ok(())
    })
    .await?;
    let notices = testbed.regions.notices();
    ensure!(matches!(&notices[..], [only] if only["importance"] == "info"), "{notices:#?}");
    ensure!(notices[0].to_string().contains("2 services are protected, not proved"), "{notices:#?}");
    Ok(())
}
