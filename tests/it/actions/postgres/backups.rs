//! `postgres.dump` and `postgres.restore_point_in_time`, in a daemon.

use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use failoverd::config::{LoadOptions, load};
use jiff::Timestamp;
use kernel::model::{RunResult, Verified};
use kernel::report::view::StepStateView;
use providers::ActionConfig;
use serde_json::{Value, json};

use super::restore::Fixture;
use super::sql::{postgres_action, psql};
use crate::actions::{ActionUnderTest, WAIT_TIMEOUT, clients, expect_accepted, expect_impossible, secret_file};
use crate::operations::shop::{Shop, ShopOptions, stop};
use fleet::child::{command, run};
use fleet::servers::postgres::{PgOptions, Postgres, StandbyOptions, bin_dir, chown_to_postgres};
use fleet::{eventually, merged};

async fn wait_until_ended(shop: &Shop, plan: &str) -> Result<()> {
    let client = shop.client()?;
    eventually(WAIT_TIMEOUT, plan, async || {
        let runs = client.runs().await?;
        ensure!(runs.iter().any(|run| run.plan.as_str() == plan && run.result == Some(RunResult::Done)), "{runs:#?}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn dump_counts_as_good_once_a_drill_has_restored_it() -> Result<()> {
    let fixture = Fixture::new().await?;
    let (live, scratch) = (secret_file(&fixture.url("shop"))?.0, secret_file(&fixture.create_target("scratch")?)?.0);
    let (live, scratch, dir, bin) = (live.path(), scratch.path(), fixture.dir.path(), bin_dir());
    let old = ["shop.RUN-3.a.dump", "shop.RUN-2.a.dump", "shop.RUN-1.a.dump", "wiki.RUN-1.a.dump", "shop.dump"];
    for (days, name) in (40..).zip(old) {
        std::fs::File::create(dir.join(name))?.set_modified(SystemTime::now() - Duration::from_hours(24 * days))?;
    }
    let latest = dir.join("shop.latest");
    let extra_config = &format!(
        r#"[plans.backup]
        steps = [{{ postgres.dump = {{ url.file = {live:?}, directory = {dir:?}, keep = "30d", bin_directory = {bin:?} }} }}]
        [plans.test-backup]
        steps = [{{ postgres.restore = {{ url.file = {scratch:?}, dump = {latest:?}, bin_directory = {bin:?} }} }}]
        drills.nightly.as_is = ["restore"]"#
    );
    let shop = Shop::open(ShopOptions { extra_config, ..ShopOptions::default() }).await?;
    let mut daemon = shop.start().await?;
    shop.run_ok(&["execute", "backup", "--yes"]).await?;
    wait_until_ended(&shop, "backup").await?;
    assert_eq!(old.map(|name| dir.join(name).exists()), [true, true, false, true, true]);
    let metric = "failoverd_backup_verified_timestamp_seconds{plan=\"test-backup\"}";
    ensure!(!shop.get("/metrics").await?.1.contains(metric));

    shop.run_ok(&["drill", "test-backup", "--yes"]).await?;
    shop.wait_for_notice("drill of test-backup on nightly passed").await?;
    ensure!(shop.client()?.runs().await?[0].steps[0].state == StepStateView::Done);
    stop(&mut daemon).await?;
    let _daemon = shop.start().await?;
    let taken = Timestamp::try_from(std::fs::metadata(latest)?.modified()?)?.as_second();
    let (_, metrics) = shop.get("/metrics").await?;
    ensure!(metrics.contains(&format!("{metric} {taken}\n")), "{metrics}");
    assert_eq!(psql(&fixture.url("scratch"), "SELECT count(*) FROM pg_stat_user_tables")?, "0");

    // Newer dumps have passed no drill.
    let good = std::fs::canonicalize(dir.join("shop.latest"))?;
    std::fs::File::open(&good)?.set_modified(SystemTime::now() - Duration::from_hours(24 * 99))?;
    std::fs::write(dir.join("shop.RUN-4.a.dump"), "")?;
    shop.run_ok(&["execute", "backup", "--yes"]).await?;
    eventually(WAIT_TIMEOUT, "the oldest other dump to expire", async || {
        ensure!(std::fs::canonicalize(dir.join("shop.latest"))? != good && !dir.join(old[1]).exists());
        Ok(())
    })
    .await?;
    ensure!(good.exists());
    Ok(())
}

/// A base backup in each format, and an archive in which a table is dropped just after `good_time`.
struct Archived {
    server: Postgres,
    dir: tempfile::TempDir,
    good_time: Timestamp,
}

impl Drop for Archived {
    fn drop(&mut self) {
        let pid_file = std::fs::read_to_string(self.dir.path().join("side/postmaster.pid")).unwrap_or_default();
        if let Some(pid) = pid_file.lines().next().and_then(|pid| rustix::process::Pid::from_raw(pid.parse().ok()?)) {
            let _ended = rustix::process::kill_process(pid, rustix::process::Signal::QUIT);
        }
    }
}

fn chown_tree(path: &Path) -> Result<()> {
    chown_to_postgres(path)?;
    std::fs::read_dir(path).into_iter().flatten().try_for_each(|entry| chown_tree(&entry?.path()))
}

impl Archived {
    async fn new() -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let wal = dir.path().join("the wal");
        std::fs::create_dir(&wal)?;
        chown_tree(dir.path())?;
        let archive = format!("gzip -1 <%p >\"{}/%f.gz\"", wal.display());
        let settings = vec![("archive_mode".into(), "on".into()), ("archive_command".into(), archive)];
        let server = Postgres::primary(PgOptions { settings, ..PgOptions::default() }).await?;
        let url = server.url();
        psql(&url, "CREATE TABLE orders (id serial PRIMARY KEY); INSERT INTO orders DEFAULT VALUES")?;
        for format in ["plain", "tar"] {
            let mut backup = command(bin_dir().join("pg_basebackup"));
            backup
                .args(["-d", &url, "-N", "-R", "-c", "fast", "-F", format, "-D"])
                .arg(dir.path().join("base").join(format));
            run(backup, WAIT_TIMEOUT).await?;
        }
        chown_tree(&dir.path().join("base"))?;
        // The manifest has whole seconds.
        psql(&url, "SELECT pg_sleep(1); INSERT INTO orders DEFAULT VALUES")?;
        let good_time = Timestamp::now();
        psql(&url, "DROP TABLE orders")?;
        archive_all(&url).await?;
        Ok(Self { server, dir, good_time })
    }

    /// Starts a copy that archives a timeline of its own beside that of the server.
    async fn start_test_restore(&self) -> Result<Postgres> {
        let command = psql(&self.server.url(), "SHOW archive_command")?;
        let settings = vec![("archive_mode".into(), "on".into()), ("archive_command".into(), command)];
        let staging = self.server.standby(StandbyOptions { settings, ..StandbyOptions::default() }).await?;
        archive_all(&self.server.url()).await?;
        staging.promote().await?;
        Ok(staging)
    }

    fn params(&self) -> Value {
        let [base, wal, side] = ["base", "the wal", "side"].map(|name| self.dir.path().join(name));
        json!({
            "base_backup": base, "wal_archive": wal, "data_directory": side, "bin_directory": bin_dir(),
            "database": "postgres", "time": self.good_time.to_string(),
        })
    }

    fn action(&self, params: Value) -> ActionUnderTest {
        ActionUnderTest::new("postgres.restore_point_in_time", merged(self.params(), params), &clients().into())
    }
}

#[tokio::test]
async fn dropped_table_returns_from_a_point_in_time() -> Result<()> {
    let archived = Archived::new().await?;
    let (_file, url) = secret_file(&archived.server.url())?;
    let source = json!({ "step": "copy", "output": "url" });
    let rows = json!({ "url": url, "source": source, "tables": ["orders"], "bin_directory": bin_dir() });
    let steps = json!([
        { "name": "copy", "postgres": { "restore_point_in_time": archived.params() } },
        { "postgres": { "restore_rows": rows } },
    ]);
    let extra_config = &toml::to_string(&json!({ "plans": { "undo": { "steps": steps } } }))?;
    let shop = Shop::open(ShopOptions { extra_config, ..ShopOptions::default() }).await?;
    let _daemon = shop.start().await?;
    shop.run_ok(&["execute", "undo", "--yes"]).await?;
    wait_until_ended(&shop, "undo").await?;
    assert_eq!(psql(&archived.server.url(), "INSERT INTO orders DEFAULT VALUES; SELECT count(*) FROM orders")?, "3");
    ensure!(!archived.dir.path().join("the wal/00000002.history.gz").exists(), "the copy wrote to the archive");
    // Another run neither uses nor deletes that server.
    ensure!(expect_impossible(archived.action(json!({})).observe().await)?.contains("it exists"));
    Ok(())
}

/// Waits until the server has archived all that it has written.
async fn archive_all(url: &str) -> Result<()> {
    let last = psql(url, "SELECT pg_walfile_name(pg_switch_wal())")?;
    eventually(WAIT_TIMEOUT, "the WAL to be archived", async || {
        ensure!(psql(url, "SELECT last_archived_wal FROM pg_stat_archiver")? == last);
        Ok(())
    })
    .await
}

#[tokio::test]
async fn recovery_does_not_write_into_a_tablespace_of_the_live_server() -> Result<()> {
    let archived = Archived::new().await?;
    let (url, disk) = (archived.server.url(), archived.dir.path().join("disk"));
    std::fs::create_dir(&disk)?;
    chown_to_postgres(&disk)?;
    psql(&url, &format!("CREATE TABLESPACE big LOCATION '{}'", disk.display()))?;
    psql(&url, "CREATE TABLE events TABLESPACE big AS SELECT 1 AS id")?;
    let step = archived.action(json!({ "time": Timestamp::now().to_string() }));
    psql(&url, "INSERT INTO events VALUES (2)")?;
    archive_all(&url).await?;
    expect_accepted(step.apply().await)?;
    eventually(WAIT_TIMEOUT, "the recovery to stop", async || match step.verify_once().await {
        Verified::Failed { reason } if reason.contains("a tablespace was created") => Ok(()),
        other => anyhow::bail!("{other:?}"),
    })
    .await
}

#[tokio::test]
async fn copy_on_the_timeline_of_a_test_restore_is_refused() -> Result<()> {
    let archived = Archived::new().await?;
    let staging = archived.start_test_restore().await?;
    psql(&staging.url(), "CREATE TABLE masked AS SELECT 1 AS id")?;
    let step = archived.action(json!({ "time": Timestamp::now().to_string() }));
    psql(&staging.url(), "INSERT INTO masked VALUES (2)")?;
    archive_all(&staging.url()).await?;
    step.run().await?;
    let copy = &step.verify_with_outputs().await?.1["url"];
    let (_file, compare) = postgres_action("compare_live", copy, json!({ "live": archived.server.url() }))?;
    let verified = compare.verify_once().await;
    ensure!(matches!(&verified, Verified::Failed { reason } if reason.contains("timeline 2")), "{verified:?}");
    let (_file, compare) = postgres_action("compare_live", copy, json!({ "live": staging.url() }))?;
    compare.verify().await.map(drop)
}

#[tokio::test]
async fn recovery_follows_the_timeline_of_the_live_server() -> Result<()> {
    let archived = Archived::new().await?;
    let staging = archived.start_test_restore().await?;
    let servers = [(archived.server.url(), "real"), (staging.url(), "masked")];
    for (url, mail) in &servers {
        psql(url, &format!("CREATE TABLE customers (mail text PRIMARY KEY); INSERT INTO customers VALUES ('{mail}')"))?;
    }
    let time = json!({ "time": Timestamp::now().to_string() });
    for (url, _) in &servers {
        psql(url, "DELETE FROM customers")?;
        archive_all(url).await?;
    }
    // A promoted server has a later timeline than the backup. A lost one leaves the choice to the archive.
    for (live, expected) in
        [(staging.url(), "timeline 2"), ("postgresql://postgres@127.0.0.1:9/lost".into(), "the newest")]
    {
        let step = archived.action(merged(time.clone(), json!({ "live": live })));
        let applied = step.apply().await;
        ensure!(format!("{applied:?}").contains(expected), "{applied:?}");
        assert_eq!(psql(&step.verify_with_outputs().await?.1["url"], "TABLE customers")?, "masked");
        expect_accepted(step.compensate(&Value::Null).await)?;
    }

    let (_file, url) = secret_file(&archived.server.url())?;
    let rows = json!({ "url": url, "source": { "step": "copy", "output": "url" }, "tables": ["customers"] });
    let steps = json!([
        { "name": "copy", "postgres": { "restore_point_in_time": merged(archived.params(), time) } },
        { "postgres": { "restore_rows": rows } },
    ]);
    let extra_config = &toml::to_string(&json!({ "plans": { "undo": { "steps": steps } } }))?;
    let shop = Shop::open(ShopOptions { extra_config, ..ShopOptions::default() }).await?;
    let _daemon = shop.start().await?;
    shop.run_ok(&["execute", "undo", "--yes"]).await?;
    wait_until_ended(&shop, "undo").await?;
    assert_eq!(psql(&archived.server.url(), "TABLE customers")?, "real");

    // A program for an earlier release still reads the step that has gained `live`.
    let loaded = load(&LoadOptions::file_only(shop.config())).unwrap();
    let spec = loaded.settings.plan(&"undo".into()).unwrap().steps[0].work.action().unwrap();
    assert_eq!(spec.params["postgres"]["restore_point_in_time"]["live"], json!(url));
    assert_eq!(ActionConfig::from_spec(spec).unwrap().kind(), spec.kind);
    Ok(())
}

#[tokio::test]
async fn time_that_the_backups_do_not_reach_is_a_failure() -> Result<()> {
    let archived = Archived::new().await?;
    let early = archived.action(json!({ "time": (archived.good_time - Duration::from_hours(1)).to_string() }));
    ensure!(expect_impossible(early.observe().await)?.contains("has no base backup"));
    let late = archived.action(json!({ "time": Timestamp::now().to_string() }));
    expect_accepted(late.apply().await)?;
    eventually(WAIT_TIMEOUT, "the recovery to fail", async || match late.verify_once().await {
        Verified::Failed { reason } if reason.contains("before configured recovery target") => Ok(()),
        other => anyhow::bail!("{other:?}"),
    })
    .await?;
    for format in ["plain", "tar"] {
        let step = archived.action(json!({ "base_backup": archived.dir.path().join("base").join(format) }));
        step.run().await?;
        assert_eq!(psql(&step.verify_with_outputs().await?.1["url"], "SELECT count(*) FROM orders")?, "2");
        expect_accepted(step.compensate(&Value::Null).await)?;
        ensure!(!archived.dir.path().join("side").exists());
    }
    Ok(())
}
