//! Ways around the guards of an ordinary move.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::Result;
use fleet::servers::redis::{Redis, RedisOptions};
use fleet::{eventually, scratch_dir};

use crate::operations::shop::{SOON, Shop, ShopOptions, stop};

/// Writes a secret file, and returns the reference to it.
fn secret(dir: &Path, name: &str, url: &str) -> Result<String> {
    let path = dir.join(name);
    std::fs::write(&path, url)?;
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600))?;
    Ok(format!("{{ file = {path:?} }}"))
}

/// Returns a service whose servers are named by secret files of its own.
fn service(name: &str, keys: &str, dir: &Path, [east, west]: [&Redis; 2]) -> Result<String> {
    let (east, west) =
        (secret(dir, &format!("{name}-east"), &east.url())?, secret(dir, &format!("{name}-west"), &west.url())?);
    Ok(format!(
        "[services.{name}]\nregions = ['east', 'west']\nrto = '5m'\n{keys}\n\
         database.redis.url = {{ east = {east}, west = {west} }}\n"
    ))
}

async fn pair() -> Result<[Redis; 2]> {
    let east = Redis::primary(RedisOptions { durable: true, ..RedisOptions::default() }).await?;
    let west = east.replica().await?;
    east.call::<()>(&["SET", "order", "1"]).await?;
    Ok([east, west])
}

#[tokio::test]
async fn switchover_of_a_region_is_checked_at_its_turn() -> Result<()> {
    let ([east, west], dir) = (pair().await?, scratch_dir("secrets")?);
    let extra_config = &service("cart", "rpo = '1m'", dir.path(), [&east, &west])?;
    let shop = Shop::open(ShopOptions { extra_config, ..ShopOptions::default() }).await?;
    let _daemon = shop.start().await?;
    west.call::<()>(&["ACL", "SETUSER", "default", "-replicaof", "-slaveof"]).await?;
    eventually(SOON, "the order", async || shop.run_ok(&["switchover", "--from", "east", "--yes"]).await).await?;
    shop.wait_for_notice("the switchover to west is cancelled: it would fail at promote-redis").await?;
    assert!(shop.client()?.runs().await?.is_empty());
    east.call(&["SET", "order", "2"]).await
}

#[tokio::test]
async fn services_with_two_names_for_one_server_get_the_strictest_limits() -> Result<()> {
    let ([mut east, west], dir) = (pair().await?, scratch_dir("secrets")?);
    let extra_config = &(service("cart", "rpo = '10m'", dir.path(), [&east, &west])?
        + &service("billing", "rpo = '10s'\nmode = 'approve'", dir.path(), [&east, &west])?);
    let shop = Shop::open(ShopOptions { extra_config, ..ShopOptions::default() }).await?;
    let mut daemon = shop.start().await?;
    let is_strict = |status: &kernel::report::view::StatusView| {
        let cart = status.scenario(&"cart-east-to-west".into());
        cart.is_some_and(|cart| {
            cart.mode == kernel::model::Mode::Approve && cart.rpo.is_some_and(|rpo| rpo.get().as_secs() == 10)
        })
    };
    shop.wait_for_status("the strictest limits", is_strict).await?;
    assert!(shop.run(&["services", "cart"]).await?.stdout.contains("`services.cart.database`"));

    stop(&mut daemon).await?;
    east.kill9();
    let _daemon = shop.start_unchecked().await?;
    assert!(is_strict(&shop.client()?.status().await?));
    Ok(())
}

#[tokio::test]
async fn drill_stops_at_a_substitute_that_is_the_production_server() -> Result<()> {
    let ([east, west], dir) = (pair().await?, scratch_dir("secrets")?);
    let (fenced, promoted) =
        (secret(dir.path(), "staging-a", &east.url())?, secret(dir.path(), "staging-b", &west.url())?);
    let extra_config = &format!(
        "{}[services.cart.drills.staging]\nsteps.fence-redis.redis.fence.url = {fenced}\n\
         steps.promote-redis.redis.promote.url = {promoted}\n",
        service("cart", "rpo = '1m'", dir.path(), [&east, &west])?
    );
    let shop = Shop::open(ShopOptions { extra_config, ..ShopOptions::default() }).await?;
    let _daemon = shop.start().await?;
    eventually(SOON, "the drill", async || shop.run_ok(&["drill", "cart", "--yes"]).await).await?;
    shop.wait_for_notice("the drill would change production").await?;
    assert_eq!(west.role().await?, "slave");
    east.call(&["SET", "order", "2"]).await
}
