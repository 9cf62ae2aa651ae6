//! Drills against real servers: substitutes change, production does not, and cleanup completes even after a crash.

use anyhow::{Context, Result, ensure};
use failoverd::store::crash::VARIABLE;
use kernel::model::{DrillVerdict, JournalEntry, RunResult};
use kernel::report::matrix::{Compliance, EvidenceView};
use kernel::report::view::RunView;
use rustix::process::Signal;

use crate::operations::shop::{SOON, Shop, ShopOptions, assert_contains, stop};
use fleet::servers::postgres::{PgOptions, Postgres, StandbyOptions};
use fleet::servers::redis::{Redis, RedisOptions};
use fleet::{eventually, port};

/// The production servers and their substitutes.
struct DrillFixture {
    shop: Shop,
    postgres: [Postgres; 3],
    redis: [Redis; 3],
}

impl DrillFixture {
    async fn setup() -> Result<Self> {
        let primary = Postgres::primary(PgOptions::default()).await?;
        let standby_options = |name: &str| StandbyOptions { name: Some(name.to_owned()), ..StandbyOptions::default() };
        let standby = primary.standby(standby_options("standby")).await?;
        let substitute = primary.standby(standby_options("stand_in")).await?;
        let master = Redis::primary(RedisOptions::default()).await?;
        let (replica, cache) = tokio::try_join!(master.replica(), master.replica())?;
        let postgres = [primary, standby, substitute];
        let redis = [master, replica, cache];
        let shop = Shop::open(ShopOptions::default()).await?;
        let (standby, substitute) = (shop.dir().join("standby.url"), shop.dir().join("stand-in.url"));
        std::fs::write(&standby, postgres[1].url())?;
        std::fs::write(&substitute, postgres[2].url())?;
        let plan = PLAN
            .replace("STANDBY", &standby.display().to_string())
            .replace("STAND_IN", &substitute.display().to_string())
            .replace("REPLICA", &redis[1].url())
            .replace("CACHE_PORT", &redis[2].port().to_string())
            .replace("CACHE", &redis[2].url())
            .replace("MASTER_PORT", &redis[0].port().to_string())
            .replace("LISTEN", &port()?.to_string())
            .replace("DIR", &shop.dir().display().to_string());
        shop.configure(ShopOptions { plan: &plan, ..ShopOptions::default() })?;
        Ok(Self { shop, postgres, redis })
    }

    /// Asserts that production is unchanged: nothing was promoted and no traffic moved.
    async fn assert_production_untouched(&self) -> Result<()> {
        ensure!(self.postgres[1].is_in_recovery().await?, "the real standby was promoted");
        ensure!(self.redis[1].role().await? == "slave", "the real replica was promoted");
        ensure!(self.shop.hooks.request_count_for("/switch") == 0, "the real hook was called");
        Ok(())
    }

    async fn evidence(&self) -> Result<EvidenceView> {
        Ok(self.shop.client()?.evidence().await?)
    }
}

const PLAN: &str = r#"
[health_switch]
listen = "127.0.0.1:LISTEN"
directory = "DIR/health"
[health_switch.switches]
west = { initially = "off" }
rehearsed = { initially = "off" }

[plans.failover]
drill_every = "30d"
[plans.failover.steps.promote]
postgres.promote = { url = { file = "STANDBY" } }
[plans.failover.steps.cache]
redis.promote = { url = "REPLICA" }
[plans.failover.steps.west]
after = ["promote", "cache"]
health_switch.set = { name = "west", on = true }
[plans.failover.steps.switch]
after = ["west"]
http.request = { url = "HOOKS/switch", effect = "route", idempotent = true }

[plans.failover.drills.staging]
cleanup = { plan = "reseed" }
outcome = ["backup"]
[plans.failover.drills.staging.steps]
promote.postgres.promote = { url = { file = "STAND_IN" } }
cache.redis.promote = { url = "CACHE" }
west.health_switch.set = { name = "rehearsed" }
switch.http.request = { url = "HOOKS/rehearsed" }

[plans.reseed.steps.cache]
exec.run = { argv = ["/usr/bin/redis-cli", "-p", "CACHE_PORT", "replicaof", "127.0.0.1", "MASTER_PORT"], idempotent = true }
[plans.reseed.steps.switch]
health_switch.set = { name = "rehearsed", on = false }
[plans.reseed.steps.database]
after = ["cache"]
http.request = { url = "HOOKS/reseed", idempotent = true }

[plans.failover.drills.switches]
skip = ["promote", "cache", "switch"]
schedule = "0 10 * * 2 Europe/Berlin"
[plans.failover.drills.switches.steps.west]
health_switch.set = { name = "rehearsed" }
"#;

fn verdict(run: &RunView) -> Option<&DrillVerdict> {
    run.verdict.as_ref()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drill_changes_only_substitutes_and_cleans_up_after_crash() -> Result<()> {
    let mut fixture = DrillFixture::setup().await?;
    let mut daemon = fixture.shop.start().await?;
    let shop = &fixture.shop;
    assert_contains(&shop.run_failing(3, &["drill", "failover", "--yes"]).await?, &["--target", "staging, switches"]);
    assert_contains(&shop.run_failing(1, &["drill", "failovre", "--yes"]).await?, &["did you mean `failover`?"]);
    assert_contains(&shop.run_ok(&["drill", "--list"]).await?, &["staging", "manual", "0 10 * * 2 Europe/Berlin"]);
    ensure!(fixture.evidence().await?.rows[0].verdict == Compliance::NoEvidence);

    assert_contains(
        &shop.run_ok(&["drill", "failover", "--target", "staging", "--yes"]).await?,
        &["a drill of failover on staging"],
    );
    let run = shop.wait_for_run_end().await?;
    ensure!(verdict(&run) == Some(&DrillVerdict::Passed) && run.result == Some(RunResult::Done), "{run:#?}");
    fixture.assert_production_untouched().await?;
    ensure!(!fixture.postgres[2].is_in_recovery().await?, "the stand-in is what was promoted");
    eventually(SOON, "the cache to be a replica again", async || {
        let role = fixture.redis[2].role().await?;
        ensure!(role == "slave", "it is {role}");
        Ok(())
    })
    .await?;
    ensure!((shop.hooks.request_count_for("/rehearsed"), shop.hooks.request_count_for("/reseed")) == (1, 1));
    ensure!(fixture.evidence().await?.rows[0].verdict == Compliance::Meets);
    assert_contains(&shop.run_ok(&["runs", run.id.as_str()]).await?, &["DRILL passed", "cleanup.cache"]);
    shop.wait_for_notice("drill of failover on staging passed").await?;
    // Plan measurements appear shortly after the notice.
    let metrics = eventually(SOON, "the drill's times in the metrics", async || {
        let (_, metrics) = shop.get("/metrics").await?;
        ensure!(metrics.contains("source=\"drills\""), "{metrics}");
        Ok(metrics)
    })
    .await?;
    assert_contains(
        &metrics,
        &[
            "failoverd_drills_total{plan=\"failover\",target=\"staging\",verdict=\"passed\"} 1",
            "failoverd_plan_rto_seconds{plan=\"failover\",scenario=\"outage\"} 120",
            "failoverd_plan_step_seconds{figure=\"p50\",plan=\"failover\",source=\"drills\",step=\"promote\"}",
        ],
    );
    stop(&mut daemon).await?;

    // Cleanup plans and undo both complete, even if the daemon crashes in between.
    for (target, point) in [("staging", "done:apply:cleanup.cache"), ("switches", "done:compensate:west")] {
        fixture.shop.set_env(VARIABLE, point);
        let mut daemon = fixture.shop.start().await?;
        fixture.shop.run_ok(&["drill", "failover", "--target", target, "--yes"]).await?;
        let status = daemon.wait_exit(SOON).await?;
        let signal = std::os::unix::process::ExitStatusExt::signal(&status);
        ensure!(signal == Some(Signal::KILL.as_raw()), "{target}: {status}\n{}", daemon.stderr());
        fixture.shop.set_env(VARIABLE, "never");
        let mut daemon = fixture.shop.start().await?;
        let run = fixture.shop.wait_for_run_end().await?;
        ensure!(verdict(&run) == Some(&DrillVerdict::Passed) && run.result == Some(RunResult::Done), "{run:#?}");
        let switch = std::fs::read_to_string(fixture.shop.dir().join("health/rehearsed.json")).context("the switch")?;
        ensure!(
            switch.contains("\"on\":false") || switch.contains("\"on\": false"),
            "{target}: the switch is {switch:?}"
        );
        fixture.assert_production_untouched().await?;
        stop(&mut daemon).await?;
    }

    // A stopped daemon's state gives the same results, in every format.
    let shop = &fixture.shop;
    let view: EvidenceView = serde_json::from_value(shop.run_json(&["matrix", "--state"]).await?)?;
    ensure!(view.rows[0].verdict == Compliance::Meets && view.rows[0].measured.unwrap().times.count == 3, "{view:#?}");
    assert_contains(&shop.run_ok(&["matrix", "--state"]).await?, &["outage", "3 drills", "meets"]);
    assert_contains(
        &shop.run_ok(&["matrix", "--state", "--markdown"]).await?,
        &["# Recovery-time matrix of shop", "| meets |"],
    );
    assert_contains(&shop.run_ok(&["matrix", "--state", "--html"]).await?, &["<!doctype html>", ">meets<"]);
    assert_contains(&shop.run_failing(4, &["matrix"]).await?, &["failoverd"]);

    // Drills do not count as failovers, and the real run does what was rehearsed.
    let mut daemon = shop.start().await?;
    shop.break_api();
    let run = shop.wait_for_run("the real run", |run| run.drill_on.is_none() && run.ended.is_some()).await?;
    ensure!(run.result == Some(RunResult::Done) && run.epoch.0 == 4, "{run:#?}");
    ensure!(!fixture.postgres[1].is_in_recovery().await? && fixture.redis[1].role().await? == "master");
    ensure!(shop.hooks.request_count_for("/switch") == 1);
    let verdict_count =
        shop.journal()?.iter().filter(|record| matches!(record.entry, JournalEntry::DrillJudged { .. })).count();
    ensure!(verdict_count == 3, "{verdict_count}");
    stop(&mut daemon).await
}
