//! A real daemon on real Redis servers, whose stored state differs from the world.

mod audit;
mod testbed;

use anyhow::Result;

use self::testbed::{Daemon, EAST, Regions, WEST};
use crate::fixture::WAIT_TIMEOUT;
use crate::fleet::eventually;

async fn start_protected(services: &[&'static str]) -> Result<(Regions, Daemon)> {
    let regions = Regions::start().await?;
    let daemon = Daemon::start("first-daemon", &regions, services).await?;
    daemon.wait_until_protected(&regions, EAST).await?;
    Ok((regions, daemon))
}

/// Loses the active region, and waits until the other one takes writes.
async fn fail_over(regions: &mut Regions, daemon: &Daemon, to: usize) -> Result<()> {
    regions.lose(1 - to);
    daemon.wait_until_active(to).await?;
    regions.write(to, "after-failover").await
}

/// A daemon that did not watch the move cannot bound what only the old primary has, and leaves its rejoin to a person.
async fn rejoin_by_command(daemon: &Daemon, service: &str) -> Result<()> {
    daemon.wait_for_page("may have more writes of its own than the RPO allows to lose").await?;
    // The command is refused until a probe has seen that the region is back.
    eventually(WAIT_TIMEOUT, "the reprotect", async || daemon.run(&["reprotect", service]).await).await
}

#[tokio::test]
async fn move_by_hand_is_adopted_and_the_old_primary_rejoins() -> Result<()> {
    let (regions, mut daemon) = start_protected(&["shop"]).await?;
    daemon.stop().await?;
    regions.redis[WEST].call::<()>(&["REPLICAOF", "NO", "ONE"]).await?;
    daemon.set_switch(WEST, true)?;
    daemon.set_switch(EAST, false)?;
    regions.write(WEST, "new-order").await?;
    regions.write(EAST, "stranded-order").await?;

    daemon.resume()?;
    rejoin_by_command(&daemon, "shop").await?;
    daemon.wait_until_protected(&regions, WEST).await?;
    assert_eq!(regions.role_changes(WEST).await?, 1);
    regions.wait_for_key(EAST, "new-order").await
}

#[tokio::test]
async fn two_primaries_that_both_have_traffic_are_left_alone() -> Result<()> {
    let (regions, mut daemon) = start_protected(&["shop"]).await?;
    daemon.stop().await?;
    regions.redis[WEST].call::<()>(&["REPLICAOF", "NO", "ONE"]).await?;
    daemon.set_switch(WEST, true)?;

    daemon.resume()?;
    daemon.wait_for_page("shop").await?;
    regions.write(EAST, "stranded-order").await?;
    regions.write(WEST, "new-order").await?;
    assert_eq!(daemon.run_count().await?, 0);

    daemon.set_switch(EAST, false)?;
    rejoin_by_command(&daemon, "shop").await?;
    daemon.wait_until_protected(&regions, WEST).await?;
    regions.wait_for_key(EAST, "new-order").await
}

#[tokio::test]
async fn restored_state_pages_until_every_database_answers() -> Result<()> {
    // The backup says that west is active, and that east is to be fenced when it returns.
    let (mut regions, mut daemon) = start_protected(&["shop"]).await?;
    fail_over(&mut regions, &daemon, WEST).await?;
    daemon.stop().await?;
    daemon.copy_files("state", "backup")?;
    daemon.resume()?;
    regions.recover_east().await?;
    daemon.wait_until_protected(&regions, WEST).await?;
    daemon.run(&["switchover", "shop", "--to", "east", "--yes"]).await?;
    daemon.wait_until_protected(&regions, EAST).await?;
    daemon.stop().await?;

    daemon.copy_files("backup", "state")?;
    regions.redis[WEST].sigstop()?;
    daemon.resume()?;
    daemon.wait_for_page("epoch").await?;
    regions.write(EAST, "new-order").await?;
    assert_eq!(daemon.run_count().await?, 1, "only the failover in the backup");

    regions.redis[WEST].sigcont()?;
    daemon.wait_until_protected(&regions, EAST).await?;
    fail_over(&mut regions, &daemon, WEST).await?;
    regions.wait_for_key(WEST, "new-order").await
}

#[tokio::test]
async fn lost_state_is_rebuilt_from_the_servers() -> Result<()> {
    let (mut regions, mut daemon) = start_protected(&["shop"]).await?;
    daemon.run(&["switchover", "shop", "--to", "west", "--yes"]).await?;
    daemon.wait_until_protected(&regions, WEST).await?;
    daemon.stop().await?;
    std::fs::remove_dir_all(daemon.path("state"))?;

    daemon.resume()?;
    daemon.wait_until_protected(&regions, WEST).await?;
    assert_eq!(regions.role_changes(WEST).await?, 1);
    fail_over(&mut regions, &daemon, EAST).await
}

#[tokio::test]
async fn two_daemons_stand_down_until_one_stops() -> Result<()> {
    let (mut regions, first) = start_protected(&["shop"]).await?;
    let mut second = Daemon::start("second-daemon", &regions, &["shop"]).await?;
    first.wait_for_page("second-daemon").await?;
    second.wait_for_page("first-daemon").await?;

    second.stop().await?;
    first.wait_until_protected(&regions, EAST).await?;
    fail_over(&mut regions, &first, WEST).await
}

#[tokio::test]
async fn service_that_is_renamed_after_a_failover_stays_where_it_runs() -> Result<()> {
    let (mut regions, mut daemon) = start_protected(&["shop"]).await?;
    fail_over(&mut regions, &daemon, WEST).await?;
    daemon.configure(&regions, &["store"])?;
    daemon.run(&["reload"]).await?;
    daemon.wait_until_active(WEST).await?;

    regions.recover_east().await?;
    rejoin_by_command(&daemon, "store").await?;
    daemon.wait_until_protected(&regions, WEST).await?;
    regions.wait_for_key(EAST, "after-failover").await?;
    fail_over(&mut regions, &daemon, EAST).await
}

#[tokio::test]
async fn switchover_moves_all_services_of_a_database() -> Result<()> {
    let (regions, daemon) = start_protected(&["auth", "cart", "shop"]).await?;
    daemon.run(&["switchover", "cart", "--to", "west", "--yes"]).await?;
    daemon.wait_until_protected(&regions, WEST).await?;
    assert_eq!([regions.role_changes(EAST).await?, regions.role_changes(WEST).await?], [1, 1]);
    Ok(())
}

#[tokio::test]
async fn failover_moves_all_services_of_a_database() -> Result<()> {
    let (mut regions, daemon) = start_protected(&["auth", "cart", "shop"]).await?;
    fail_over(&mut regions, &daemon, WEST).await?;
    regions.recover_east().await?;
    daemon.wait_until_protected(&regions, WEST).await?;
    assert_eq!([regions.role_changes(EAST).await?, regions.role_changes(WEST).await?], [1, 1]);
    Ok(())
}

#[tokio::test]
async fn operator_says_which_of_two_primaries_stays() -> Result<()> {
    let (regions, mut daemon) = start_protected(&["shop"]).await?;
    daemon.stop().await?;
    regions.redis[WEST].call::<()>(&["REPLICAOF", "NO", "ONE"]).await?;
    daemon.set_switch(WEST, true)?;
    daemon.resume()?;
    daemon.wait_for_page("Nothing proves which one serves").await?;

    let explanation = daemon.output(&["explain", "shop"]).await?;
    assert!(explanation.contains("To stay in east") && explanation.contains("To run in west"), "{explanation}");
    let refusal = daemon.run(&["failover", "shop@east", "--yes"]).await.expect_err("it may lose writes");
    assert!(refusal.to_string().contains("west may have writes that east lacks"), "{refusal}");
    daemon.run(&["failover", "shop", "--to", "east", "--allow-data-loss", "1h", "--yes"]).await?;
    daemon.wait_until_protected(&regions, EAST).await
}

#[tokio::test]
async fn choice_of_the_active_region_takes_back_the_traffic_of_all_services() -> Result<()> {
    let (regions, mut daemon) = start_protected(&["auth", "shop"]).await?;
    daemon.stop().await?;
    regions.redis[WEST].call::<()>(&["REPLICAOF", "NO", "ONE"]).await?;
    // This is the switch of auth.
    daemon.set_switch(WEST, true)?;
    daemon.resume()?;
    daemon.wait_for_page("Clients go to east and west").await?;

    daemon.run(&["failover", "shop@east", "--allow-data-loss", "1h", "--yes"]).await?;
    daemon.wait_until_protected(&regions, EAST).await
}
