//! `failoverd services`, `switchover` and `reprotect`, against a declared service on real Redis servers.

use anyhow::{Result, ensure};
use kernel::report::view::StandbyState;

use super::shop::{SOON, Shop, ShopOptions, assert_contains};
use fleet::eventually;
use fleet::servers::redis::{Redis, RedisOptions};

async fn wait_for_roles(shop: &Shop, active: &str, standby: StandbyState) -> Result<()> {
    shop.wait_for_status(&format!("cart to run in {active} with a standby that is {standby}"), |status| {
        let placement = &status.placements[0];
        placement.active.as_str() == active && placement.standbys[0].state == standby && status.runs.is_empty()
    })
    .await
    .map(drop)
}

#[tokio::test]
async fn operator_switches_over_and_reprotects() -> Result<()> {
    let mut east = Redis::primary(RedisOptions::default()).await?;
    let west = east.replica().await?;
    let declaration = format!(
        r#"
[services.cart]
regions = ["east", "west"]
mode = "approve"
rto = "15m"
rpo = "1m"
confirm_for = "200ms"
database.redis = {{ url = {{ east = "{}", west = "{}" }} }}
"#,
        east.url(),
        west.url()
    );
    let shop = Shop::open(ShopOptions { extra_config: &declaration, ..ShopOptions::default() }).await?;
    let _daemon = shop.start().await?;
    wait_for_roles(&shop, "east", StandbyState::Ready).await?;
    assert_contains(&shop.run_ok(&["services"]).await?, &["cart", "east", "west (ready)", "15 min"]);
    assert_contains(&shop.run_failing(2, &["switchover", "cart", "--to", "west"]).await?, &["--yes"]);

    east.call::<()>(&["SET", "order", "1"]).await?;
    shop.run_ok(&["switchover", "cart", "--to", "west", "--yes", "--watch"]).await?;
    wait_for_roles(&shop, "west", StandbyState::Ready).await?;
    ensure!(west.call::<String>(&["GET", "order"]).await? == "1");
    shop.run_ok(&["switchover", "--region", "west", "--yes", "--watch"]).await?;
    wait_for_roles(&shop, "east", StandbyState::Ready).await?;

    east.kill9();
    shop.wait_for_approval_request().await?;
    shop.run_ok(&["approve", "--yes"]).await?;
    wait_for_roles(&shop, "west", StandbyState::Down).await?;
    let summary = shop.run_json(&["services", "cart"]).await?;
    ensure!(summary[0]["region"] == "west" && summary[0]["unprotected"]["reason"] == "no_standby", "{summary}");

    east.restart().await?;
    wait_for_roles(&shop, "west", StandbyState::NeedsReprotect).await?;
    let refuses_writes = async || {
        ensure!(east.call::<()>(&["SET", "stale", "1"]).await.is_err());
        Ok(())
    };
    eventually(SOON, "the returned server to be fenced", refuses_writes).await?;
    shop.run_ok(&["reprotect", "cart", "--watch"]).await?;
    wait_for_roles(&shop, "west", StandbyState::Ready).await?;
    ensure!(east.call::<String>(&["GET", "order"]).await? == "1");
    let (_, metrics) = shop.get("/metrics").await?;
    assert_contains(&metrics, &[r#"failoverd_service_active_region{region="west",service="cart"} 1"#]);
    Ok(())
}

#[tokio::test]
async fn change_of_roles_renews_readiness_beside_a_long_run() -> Result<()> {
    let east = Redis::primary(RedisOptions::default()).await?;
    let west = east.replica().await?;
    let declaration = format!(
        r#"
[services.cart]
regions = ["east", "west"]
rto = "15m"
rpo = "1m"
database.redis.url = {{ east = "{}", west = "{}" }}
[plans.long]
rto = "2h"
steps.pause.wait = "1h"
"#,
        east.url(),
        west.url()
    );
    let mut shop = Shop::open(ShopOptions { extra_config: &declaration, ..ShopOptions::default() }).await?;
    shop.set_env("FAILOVERD__READINESS__EVERY", "1h");
    let _daemon = shop.start().await?;
    wait_for_roles(&shop, "east", StandbyState::Ready).await?;
    shop.run(&["readiness", "--now"]).await?;
    shop.run_ok(&["execute", "long", "--yes"]).await?;
    shop.run_ok(&["switchover", "cart", "--to", "west", "--yes"]).await?;
    shop.wait_for_status("a check of cart alone", |status| {
        let moved_at = status.placements[0].since;
        let is_renewed = |name| status.readiness.iter().any(|own| own.plan.as_str() == name && Some(own.at) > moved_at);
        is_renewed("cart-failover-west-to-east") && !is_renewed("failover")
    })
    .await
    .map(drop)
}
