//! Predicted loss, measured loss and failback, against a real pair of PostgreSQL servers.

use anyhow::{Context, Result, ensure};
use kernel::report::view::{ScenarioView, StatusView};

use crate::operations::shop::{SOON, Shop, ShopOptions, assert_contains};
use fleet::eventually;
use fleet::inject::proxy::{Mode, Proxy};
use fleet::servers::postgres::{PgOptions, Postgres, StandbyOptions};

const CONFIG: &str = r#"
[probes.old]
postgres = { url = { file = "DIR/old" }, expect = "primary" }
[probes.new]
postgres = { url = { file = "DIR/new" }, expect = "replica" }
[scenarios.database]
severity = "P0"
when = "old is down"
confirm_for = "200ms"
rto = "2m"
rpo = "1m"
replication = [{ standby = "new", primary = "old" }]
plan = "promote"
failback = "back"
[plans.promote]
point_of_no_return = "promote"
[plans.promote.steps.promote]
postgres.promote = { url = { file = "DIR/new" }, service = "shop" }
timeout = "30s"
[plans.back.steps.keep]
exec.run = { argv = ["/usr/bin/touch", "DIR/went-back"], effect = "call", idempotent = true }
"#;

struct Fixture {
    old: Postgres,
    new: Postgres,
    /// The proxy that the standby streams through.
    replication_link: Proxy,
    shop: Shop,
}

impl Fixture {
    async fn start() -> Result<Self> {
        let setting = ("track_commit_timestamp".to_owned(), "on".to_owned());
        let old = Postgres::primary(PgOptions { settings: vec![setting], durable: true }).await?;
        old.sql("CREATE TABLE orders (id int)").await?;
        let replication_link = Proxy::to_port(old.port()).await?;
        let new =
            old.standby(StandbyOptions { through: Some(replication_link.port()), ..StandbyOptions::default() }).await?;
        let shop = Shop::open(ShopOptions::default()).await?;
        for (name, server) in [("old", &old), ("new", &new)] {
            std::fs::write(shop.dir().join(name), server.url())?;
        }
        let extra_config = CONFIG.replace("DIR", &shop.dir().display().to_string());
        shop.configure(ShopOptions { extra_config: &extra_config, ..ShopOptions::default() })?;
        Ok(Self { old, new, replication_link, shop })
    }

    async fn wait_for_scenario(
        &self,
        description: &str,
        predicate: impl Fn(&ScenarioView) -> bool,
    ) -> Result<ScenarioView> {
        let is_match = |view: &ScenarioView| view.name.as_str() == "database" && predicate(view);
        let status = self.shop.wait_for_status(description, |status| status.scenarios.iter().any(is_match)).await?;
        status.scenarios.into_iter().find(|view| view.name.as_str() == "database").context("it is there")
    }
}

fn is_cut_off(status: &StatusView) -> bool {
    let facts = status.probes.iter().find(|probe| probe.name.as_str() == "new").and_then(|probe| probe.facts.as_ref());
    facts.is_some_and(|facts| facts.streaming == Some(false))
}

#[tokio::test]
async fn loss_is_predicted_measured_and_must_be_discarded_before_failback() -> Result<()> {
    let mut fixture = Fixture::start().await?;
    let _daemon = fixture.shop.start().await?;
    let in_sync = fixture
        .wait_for_scenario("both positions", |scenario| scenario.predicted_writes.transactions == Some(0))
        .await?;
    ensure!(in_sync.stakes.is_empty(), "nothing is down: {:?}", in_sync.stakes);

    fixture.old.sql("INSERT INTO orders VALUES (0)").await?;
    eventually(SOON, "the first order on the standby", async || {
        ensure!(fixture.new.value("SELECT count(*) FROM orders").await? == "1", "not yet");
        Ok(())
    })
    .await?;
    // Cut replication, so that further writes exist only on the primary.
    fixture.replication_link.set(Mode::Refuse).await?;
    fixture.shop.wait_for_status("the standby to be cut off", is_cut_off).await?;
    for id in 1..=7 {
        fixture.old.sql(&format!("INSERT INTO orders VALUES ({id})")).await?;
    }
    fixture.wait_for_scenario("the loss", |scenario| scenario.predicted_writes.transactions >= Some(7)).await?;
    fixture.old.kill9();

    let run = fixture.shop.wait_for_run_end().await?;
    ensure!(run.predicted_writes.transactions.is_some(), "{run:?}");
    ensure!(run.measured_loss.is_empty(), "the old primary is away");
    ensure!(!fixture.new.is_in_recovery().await?);
    assert_eq!(fixture.new.value("SELECT count(*) FROM orders").await?, "1", "seven are lost");

    fixture.old.restart().await?;
    let run = fixture.shop.wait_for_run("the measured loss", |run| !run.measured_loss.is_empty()).await?;
    let measured = &run.measured_loss[0];
    // Each row was its own transaction. The count may also include the server's internal transactions.
    ensure!(measured.writes.transactions >= Some(7) && measured.writes.bytes > Some(0), "{measured:?}");
    ensure!(measured.time.is_some(), "both keep commit times: {measured:?}");
    let stderr = fixture.shop.run_failing(3, &["failback", "database", "--yes"]).await?;
    assert_contains(&stderr, &["that new lacks", "--discard"]);
    ensure!(!fixture.shop.dir().join("went-back").exists());
    fixture.shop.run_ok(&["failback", "database", "--yes", "--discard"]).await?;
    let is_failback = |run: &kernel::report::view::RunView| run.plan.as_str() == "back" && run.ended.is_some();
    let run = fixture.shop.wait_for_run("the failback", is_failback).await?;
    ensure!(run.trigger.contains("failback") && fixture.shop.dir().join("went-back").exists(), "{run:?}");
    let repeated = fixture.shop.run_failing(3, &["failback", "database", "--yes", "--discard"]).await?;
    assert_contains(&repeated, &["has not failed over since"]);
    Ok(())
}
