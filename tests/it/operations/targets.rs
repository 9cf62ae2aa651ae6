//! The roles of a named target on real Redis servers: after a failover, a restart, a reload and an edit.

use anyhow::{Result, ensure};
use kernel::model::{Health, JournalEntry, RunResult};
use kernel::report::view::StatusView;

use super::shop::{SOON, Shop, ShopOptions, assert_contains, stop};
use fleet::eventually;
use fleet::servers::redis::{Redis, RedisOptions};

fn config(primary: &Redis, replica: &Redis) -> String {
    format!(
        r#"
[targets.cache]
url = "redis://localhost"
servers = {{ primary = "127.0.0.1:{}", replica = "127.0.0.1:{}" }}
[probes]
cache.redis = {{ target = "cache", expect = "primary" }}
replica.redis = {{ target = "cache.replica", expect = "replica" }}
[scenarios.cache-down]
service = "cache"
severity = "P1"
when = "cache"
requires = ["replica"]
confirm_for = "200ms"
rto = "15m"
rpo = "1m"
replication = [{{ primary = "cache", standby = "replica" }}]
plan = "promote"
[plans.promote]
steps = [
  {{ redis.fence.target = "cache", fence = "best-effort" }},
  {{ redis.promote.target = "cache.replica" }},
  {{ redis.command = {{ target = "cache", command = ["SET", "moved", "yes"] }} }},
]
[plans.rejoin]
steps = [{{ redis.rejoin.target = "cache.replica" }}]
"#,
        primary.port(),
        replica.port()
    )
}

/// Waits until no run is active, the primary is up, and the replica has this health.
async fn wait_for_probes(shop: &Shop, moved_roles: usize, replica: Health) -> Result<StatusView> {
    shop.wait_for_status("the probes to follow", |status| {
        let is = |name: &str, health| {
            status.probes.iter().any(|probe| probe.name.as_str() == name && probe.health == health)
        };
        let is_replica_right = is("replica", Health::Up) == (replica == Health::Up);
        status.runs.is_empty() && status.targets.len() == moved_roles && is("cache", Health::Up) && is_replica_right
    })
    .await
}

#[tokio::test]
async fn roles_follow_promotions_in_both_directions_and_survive_a_restart() -> Result<()> {
    let mut first = Redis::primary(RedisOptions::default()).await?;
    let mut second = first.replica().await?;
    // A replica that has never received a write is not promoted.
    first.call::<String>(&["SET", "order", "1"]).await?;
    eventually(SOON, "the write to be replicated", async || second.call::<String>(&["GET", "order"]).await).await?;
    let text = config(&first, &second);
    let shop = Shop::open(ShopOptions { extra_config: &text, ..ShopOptions::default() }).await?;
    let mut daemon = shop.start().await?;

    first.kill9();
    wait_for_probes(&shop, 2, Health::Down).await?;
    ensure!(second.call::<String>(&["GET", "moved"]).await? == "yes", "a later step names the new primary");
    let new_primary = format!("cache.primary is 127.0.0.1:{}", second.port());
    assert_contains(&shop.run_ok(&["status"]).await?, &[&new_primary]);

    stop(&mut daemon).await?;
    let mut daemon = shop.start_unchecked().await?;
    wait_for_probes(&shop, 2, Health::Down).await?;
    daemon.reload(SOON, "configuration reloaded").await?;
    first.restart().await?;
    assert_contains(&shop.run_ok(&["plan", "rejoin"]).await?, &[&format!("127.0.0.1:{}", first.port())]);
    shop.run_ok(&["execute", "rejoin", "--yes", "--watch"]).await?;
    wait_for_probes(&shop, 2, Health::Up).await?;

    second.kill9();
    wait_for_probes(&shop, 0, Health::Down).await?;
    let runs = shop.client()?.runs().await?;
    ensure!(runs.len() == 3 && runs.iter().all(|run| run.result == Some(RunResult::Done)), "{runs:#?}");
    ensure!(first.role().await? == "master");

    // An edit goes first, and pages because it contradicts the last run.
    shop.run_ok(&["pause"]).await?;
    shop.configure(ShopOptions { extra_config: &config(&second, &first), ..ShopOptions::default() })?;
    shop.run_ok(&["reload"]).await?;
    shop.wait_for_notice("because its line in the configuration was edited").await?;
    eventually(SOON, "the stored roles to end", async || {
        ensure!(shop.journal()?.iter().any(|record| matches!(record.entry, JournalEntry::TargetReset { .. })));
        Ok(())
    })
    .await
}
