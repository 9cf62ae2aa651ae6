//! A real daemon on real Redis servers, whose stored state differs from the world.

mod audit;
mod data_safety;
mod shop;

use anyhow::Result;
use fleet::two_way::database::REGIONS;
use kernel::report::view::StatusView;
use rustix::process::Signal;

use self::shop::{EAST, Shop, WEST};

#[tokio::test]
async fn move_by_hand_is_adopted_and_the_old_primary_rejoins() -> Result<()> {
    let mut shop = Shop::start_protected(&["shop"]).await?;
    shop.stop().await?;
    shop.promote_by_hand(WEST).await?;
    shop.set_switch(WEST, true)?;
    shop.set_switch(EAST, false)?;
    shop.write(WEST, "new-order").await?;
    shop.write(EAST, "stranded-order").await?;

    shop.resume()?;
    shop.rejoin_by_command("shop").await?;
    shop.wait_until_protected(WEST).await?;
    assert_eq!(shop.role_changes(WEST).await?, 1);
    shop.wait_for_key(EAST, "new-order").await
}

#[tokio::test]
async fn two_primaries_that_both_have_traffic_are_left_alone() -> Result<()> {
    let mut shop = Shop::start_protected(&["shop"]).await?;
    shop.stop().await?;
    shop.promote_by_hand(WEST).await?;
    shop.set_switch(WEST, true)?;

    shop.resume()?;
    shop.wait_for_page("shop").await?;
    shop.write(EAST, "stranded-order").await?;
    shop.write(WEST, "new-order").await?;
    assert_eq!(shop.run_count().await?, 0);

    shop.set_switch(EAST, false)?;
    shop.rejoin_by_command("shop").await?;
    shop.wait_until_protected(WEST).await?;
    shop.wait_for_key(EAST, "new-order").await
}

#[tokio::test]
async fn restored_state_pages_until_every_database_answers() -> Result<()> {
    // The backup says that west is active, and that east is to be fenced when it returns.
    let mut shop = Shop::start_protected(&["shop"]).await?;
    shop.fail_over(WEST).await?;
    shop.stop().await?;
    shop.copy_files("state", "backup")?;
    shop.resume()?;
    shop.recover_east().await?;
    shop.wait_until_protected(WEST).await?;
    shop.run(&["switchover", "shop", "--to", REGIONS[EAST], "--yes"]).await?;
    shop.wait_until_protected(EAST).await?;
    shop.stop().await?;

    shop.copy_files("backup", "state")?;
    shop.signal(WEST, Signal::STOP).await?;
    shop.resume()?;
    shop.wait_for_page("epoch").await?;
    shop.write(EAST, "new-order").await?;
    assert_eq!(shop.run_count().await?, 1, "only the failover in the backup");

    shop.signal(WEST, Signal::CONT).await?;
    shop.wait_until_protected(EAST).await?;
    shop.fail_over(WEST).await?;
    shop.wait_for_key(WEST, "new-order").await
}

#[tokio::test]
async fn lost_state_is_rebuilt_from_the_servers() -> Result<()> {
    let mut shop = Shop::start_protected(&["shop"]).await?;
    shop.run(&["switchover", "shop", "--to", REGIONS[WEST], "--yes"]).await?;
    shop.wait_until_protected(WEST).await?;
    shop.stop().await?;
    std::fs::remove_dir_all(shop.path("state"))?;

    shop.resume()?;
    shop.wait_until_protected(WEST).await?;
    assert_eq!(shop.role_changes(WEST).await?, 1);
    shop.fail_over(EAST).await
}

#[tokio::test]
async fn two_daemons_stand_down_until_one_stops() -> Result<()> {
    let mut shop = Shop::start_protected(&["shop"]).await?;
    let mut second = shop.start_second_daemon("second-daemon")?;
    shop.wait_for_page("second-daemon").await?;
    let is_unprotected = |status: &StatusView| {
        let protection = serde_json::to_string(&status.protection)?;
        anyhow::ensure!(protection.contains("another daemon") && protection.contains("dr"), "{protection}");
        Ok(())
    };
    second.wait_for_status("the second daemon to stand down", is_unprotected).await?;

    second.shut_down().await?;
    shop.wait_until_protected(EAST).await?;
    shop.fail_over(WEST).await
}

#[tokio::test]
async fn service_that_is_renamed_after_a_failover_stays_where_it_runs() -> Result<()> {
    let mut shop = Shop::start_protected(&["shop"]).await?;
    shop.fail_over(WEST).await?;
    shop.declare(&["store"])?;
    shop.run(&["reload"]).await?;
    shop.wait_until_active(WEST).await?;

    shop.recover_east().await?;
    shop.rejoin_by_command("store").await?;
    shop.wait_until_protected(WEST).await?;
    shop.wait_for_key(EAST, "after-failover").await?;
    shop.fail_over(EAST).await
}

#[tokio::test]
async fn switchover_moves_all_services_of_a_database() -> Result<()> {
    let shop = Shop::start_protected(&["auth", "cart", "shop"]).await?;
    shop.run(&["switchover", "cart", "--to", REGIONS[WEST], "--yes"]).await?;
    shop.wait_until_protected(WEST).await?;
    assert_eq!([shop.role_changes(EAST).await?, shop.role_changes(WEST).await?], [1, 1]);
    Ok(())
}

#[tokio::test]
async fn failover_moves_all_services_of_a_database() -> Result<()> {
    let mut shop = Shop::start_protected(&["auth", "cart", "shop"]).await?;
    shop.fail_over(WEST).await?;
    shop.recover_east().await?;
    shop.wait_until_protected(WEST).await?;
    assert_eq!([shop.role_changes(EAST).await?, shop.role_changes(WEST).await?], [1, 1]);
    Ok(())
}

#[tokio::test]
async fn operator_says_which_of_two_primaries_stays() -> Result<()> {
    let mut shop = Shop::start_protected(&["shop"]).await?;
    shop.stop().await?;
    shop.promote_by_hand(WEST).await?;
    shop.set_switch(WEST, true)?;
    shop.resume()?;
    shop.wait_for_page("Nothing proves which one serves").await?;

    let explanation = shop.output(&["explain", "shop"]).await?;
    assert!(
        explanation.contains("To stay in us-east-1") && explanation.contains("To run in us-west-2"),
        "{explanation}"
    );
    let refusal = shop.run(&["failover", "shop@us-east-1", "--yes"]).await.expect_err("it may lose writes");
    assert!(refusal.to_string().contains("us-west-2 may have writes that us-east-1 lacks"), "{refusal}");
    shop.run(&["failover", "shop", "--to", REGIONS[EAST], "--allow-data-loss", "1h", "--yes"]).await?;
    shop.wait_until_protected(EAST).await
}

#[tokio::test]
async fn choice_of_the_active_region_takes_back_the_traffic_of_all_services() -> Result<()> {
    let mut shop = Shop::start_protected(&["auth", "shop"]).await?;
    shop.stop().await?;
    shop.promote_by_hand(WEST).await?;
    // This is the switch of auth.
    shop.set_switch(WEST, true)?;
    shop.resume()?;
    shop.wait_for_page("Clients go to us-east-1 and us-west-2").await?;

    shop.run(&["failover", "shop@us-east-1", "--allow-data-loss", "1h", "--yes"]).await?;
    shop.wait_until_protected(EAST).await
}
