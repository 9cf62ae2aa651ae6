//! Guards during a run and during failback, against real PostgreSQL servers.

use std::io::{Seek, SeekFrom, Write};

use anyhow::{Context, Result, ensure};
use kernel::Command;
use kernel::model::{Health, RunResult, StopReason};
use kernel::report::protection::Reason;
use kernel::report::view::{RunView, StatusView};

use crate::operations::shop::{Shop, ShopOptions, assert_contains};
use fleet::servers::postgres::{PgOptions, Postgres, StandbyOptions};

/// The approval step simulates a slow step between the promotion and the traffic change.
const CONFIG: &str = r#"
[probes.old]
postgres = { url = { file = "DIR/old" }, expect = "primary" }
[probes.new]
postgres = { url = { file = "DIR/new" }, expect = "replica" }
[scenarios.database]
service = "orders"
severity = "P0"
when = "old is down"
requires = ["new is up"]
confirm_for = "200ms"
rto = "2m"
rpo = "0s"
replication = [{ standby = "new", primary = "old" }]
plan = "promote"
failback = "back"
fence_returned = "fence-old"
[plans.promote.steps.promote]
postgres.promote = { url = { file = "DIR/new" }, synchronous_standby_names = "" }
[plans.promote.steps.slow]
after = ["promote"]
approval = { message = "go on?" }
[plans.promote.steps.route]
after = ["slow"]
http.request = { url = "HOOKS/to-new", effect = "route", idempotent = true }
[plans.fence-old.steps.fence]
postgres.fence = { url = { file = "DIR/old" } }
[plans.back.steps.fence]
postgres.fence = { url = { file = "DIR/new" } }
[plans.back.steps.promote]
after = ["fence"]
postgres.promote = { url = { file = "DIR/old" } }
"#;

struct Fixture {
    old: Postgres,
    new: Postgres,
    shop: Shop,
}

impl Fixture {
    /// Starts a primary and a synchronous standby with these settings.
    async fn start(settings: &[(&str, &str)]) -> Result<Self> {
        let old = Postgres::primary(PgOptions::default()).await?;
        old.sql("CREATE TABLE orders (id int)").await?;
        let settings = settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let new = old.standby(StandbyOptions { synchronous: true, settings, ..StandbyOptions::default() }).await?;
        let shop = Shop::open(ShopOptions::default()).await?;
        for (name, server) in [("old", &old), ("new", &new)] {
            std::fs::write(shop.dir().join(name), server.url())?;
        }
        let extra_config = CONFIG.replace("DIR", &shop.dir().display().to_string());
        shop.configure(ShopOptions { extra_config: &extra_config, ..ShopOptions::default() })?;
        Ok(Self { old, new, shop })
    }

    async fn wait_for_protection(&self, reason: Option<Reason>) -> Result<StatusView> {
        let has_reason = |status: &StatusView| status.protection[0].reason() == reason;
        self.shop.wait_for_status(&format!("orders to be unprotected by {reason:?}"), has_reason).await
    }

    async fn wait_for_stop(&self, reason: StopReason) -> Result<RunView> {
        let is_stopped = |run: &&RunView| run.steps.iter().any(|step| step.stopped_by == Some(reason));
        let status = self
            .shop
            .wait_for_status("a guard's stop", |status| status.runs.iter().any(|run| is_stopped(&run)))
            .await?;
        status.runs.iter().find(is_stopped).cloned().context("the run")
    }

    /// Kills the primary, and waits until the standby is promoted and the run reaches its slow step.
    async fn fail_primary(&mut self) -> Result<()> {
        self.wait_for_protection(None).await?;
        self.old.kill9();
        self.shop.wait_for_notice("go on?").await
    }

    fn has_routed(&self) -> bool {
        !self.shop.hooks.recorded_requests().is_empty()
    }
}

#[tokio::test]
async fn corrupt_wal_stops_run_after_promotion() -> Result<()> {
    let mut fixture = Fixture::start(&[("recovery_min_apply_delay", "5min")]).await?;
    let _daemon = fixture.shop.start().await?;
    // Replay pauses at the first commit and has read no further than that page.
    fixture.old.sql("INSERT INTO orders VALUES (0)").await?;
    fixture.old.sql("SELECT pg_switch_wal()").await?;
    fixture.old.sql("INSERT INTO orders VALUES (1)").await?;
    let position = "SELECT file_name || ' ' || file_offset FROM pg_walfile_name_offset(pg_current_wal_flush_lsn())";
    let position = fixture.old.value(position).await?;
    fixture.old.sql("INSERT INTO orders VALUES (2)").await?;
    let (segment, offset) = position.split_once(' ').context("a file and an offset")?;
    let mut file = std::fs::OpenOptions::new().write(true).open(fixture.new.data_dir().join("pg_wal").join(segment))?;
    file.seek(SeekFrom::Start(offset.parse()?))?;
    file.write_all(&[b'x'; 64])?;
    fixture.wait_for_protection(None).await?;
    fixture.old.kill9();

    fixture.wait_for_stop(StopReason::Shortfall).await?;
    assert_eq!(fixture.new.value("SELECT max(id) FROM orders").await?, "1");
    fixture.shop.wait_for_notice("without all the log that it had received").await?;
    ensure!(!fixture.has_routed());
    Ok(())
}

#[tokio::test]
async fn returning_writable_primary_is_fenced_and_stops_run() -> Result<()> {
    let mut fixture = Fixture::start(&[]).await?;
    let _daemon = fixture.shop.start().await?;
    fixture.fail_primary().await?;
    // Pausing delays the fence until the write has happened.
    fixture.shop.run_ok(&["pause"]).await?;
    fixture.old.restart().await?;
    fixture.old.sql("ALTER SYSTEM RESET synchronous_standby_names").await?;
    fixture.old.sql("SELECT pg_reload_conf()").await?;
    fixture.old.sql("INSERT INTO orders VALUES (1)").await?;
    fixture.shop.wait_for_notice("two primaries").await?;
    fixture.shop.run_ok(&["resume"]).await?;
    fixture.shop.wait_for_run("the fence", |run| run.plan.as_str() == "fence-old" && run.ended.is_some()).await?;
    assert_eq!(fixture.old.value("SHOW default_transaction_read_only").await?, "on");

    let run = fixture.wait_for_stop(StopReason::StrandedWrites).await?;
    assert_contains(
        &fixture.shop.run_ok(&["runs", run.id.as_str()]).await?,
        &["step approve route", "failoverd abort"],
    );
    fixture.shop.run_ok(&["abort", run.id.as_str()]).await?;
    let runs = fixture.shop.client()?.runs().await?;
    ensure!(
        runs.iter().any(|candidate| candidate.id == run.id && candidate.result == Some(RunResult::Aborted)),
        "{runs:?}"
    );
    ensure!(!fixture.has_routed());
    Ok(())
}

#[tokio::test]
async fn failback_that_would_hang_is_refused_before_fencing() -> Result<()> {
    let mut fixture = Fixture::start(&[]).await?;
    let _daemon = fixture.shop.start().await?;
    fixture.wait_for_protection(None).await?;
    // After a clean shutdown the old primary has no divergent WAL, and can follow without a rewind.
    fixture.old.stop().await?;
    fixture.shop.wait_for_notice("go on?").await?;
    fixture.shop.run_ok(&["step", "approve", "slow"]).await?;
    fixture.shop.wait_for_run_end().await?;
    fixture.wait_for_protection(Some(Reason::Moved)).await?;
    let mut settings =
        std::fs::OpenOptions::new().append(true).open(fixture.old.data_dir().join("postgresql.auto.conf"))?;
    writeln!(settings, "primary_conninfo = '{}'", fixture.new.url())?;
    std::fs::write(fixture.old.data_dir().join("standby.signal"), "")?;
    fixture.old.restart().await?;
    let is_following = |status: &StatusView| {
        let mut facts = status.probes.iter().filter_map(|probe| probe.facts.as_ref());
        facts.all(|facts| facts.streaming == Some(true)) && status.scenarios.iter().all(|view| view.incident.is_none())
    };
    fixture.shop.wait_for_status("the old primary to follow, and to be up by its stored role", is_following).await?;

    let stderr = fixture.shop.run_failing(3, &["failback", "database", "--yes"]).await?;
    assert_contains(&stderr, &["nothing was done", "synchronous_standby_names"]);
    fixture.new.sql("INSERT INTO orders VALUES (1)").await?;

    fixture.old.sql("ALTER SYSTEM RESET synchronous_standby_names").await?;
    fixture.old.sql("SELECT pg_reload_conf()").await?;
    fixture.shop.run_ok(&["failback", "database", "--yes"]).await?;
    fixture
        .shop
        .wait_for_run("the failback", |run| run.plan.as_str() == "back" && run.result == Some(RunResult::Done))
        .await?;
    assert_eq!(fixture.old.value("SELECT count(*) FROM orders").await?, "1");
    Ok(())
}

/// With many probes, the published status lags behind the journal.
#[tokio::test]
async fn failback_right_after_failover_is_checked_in_large_installation() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let (program, address) = (shop.dir().join("move-back"), shop.metrics());
    std::fs::copy("/bin/true", &program)?;
    let probes = (0..3_000).map(|n| format!("[probes.p{n}]\ntcp.address = '{address}'\ninterval = '10m'\n"));
    let extra_config =
        format!("[plans.back.steps.move]\nexec.run.argv = ['{}']\n{}", program.display(), probes.collect::<String>());
    shop.configure(ShopOptions { scenario: "failback = 'back'", extra_config: &extra_config, ..Default::default() })?;
    let _daemon = shop.start_unchecked().await?;
    let is_up = |status: &StatusView| status.probe(&"backup".into()).is_some_and(|probe| probe.health == Health::Up);
    shop.wait_for_status("the backup to be up", is_up).await?;
    std::fs::remove_file(&program)?;

    let client = shop.client()?;
    client.command(&Command::Failover { scenario: "outage".into(), allow_data_loss: None }).await?;
    assert_eq!(shop.wait_for_run_end().await?.result, Some(RunResult::Done));
    let response = client.command(&Command::Failback { scenario: "outage".into(), discard: false }).await;
    let refusal = response.err().context("the failback started")?;
    assert_contains(&refusal.to_string(), &["nothing was done", "plan back would fail at move"]);
    Ok(())
}

#[tokio::test]
async fn dead_standby_is_reported_in_status_metrics_readiness_and_notice() -> Result<()> {
    let mut fixture = Fixture::start(&[]).await?;
    let _daemon = fixture.shop.start().await?;
    fixture.wait_for_protection(None).await?;
    assert_eq!(
        fixture.shop.run_ok(&["status"]).await?.lines().next(),
        Some("all 2 services are protected, 2 not proved")
    );
    assert_contains(&fixture.shop.run_ok(&["readiness", "back", "--now"]).await?, &["back  ready"]);

    fixture.new.kill9();
    fixture.shop.wait_for_notice("orders is unprotected: nothing healthy to fail over to").await?;
    let status = fixture.shop.run_ok(&["status"]).await?;
    assert_eq!(status.lines().next(), Some("unprotected: 1 of 2 services"));
    let readiness = fixture.shop.run(&["readiness", "promote", "--now"]).await?;
    assert_eq!(readiness.status.code(), Some(5));
    assert_contains(&readiness.stdout, &["NOT READY"]);
    let (_, metrics) = fixture.shop.get("/metrics").await?;
    assert_contains(
        &metrics,
        &[
            "failoverd_service_protected{service=\"orders\"} 0",
            "failoverd_service_protected{service=\"shop\"} 1",
            "failoverd_service_unprotected{reason=\"backup_down\",service=\"orders\"} 1",
        ],
    );
    Ok(())
}
