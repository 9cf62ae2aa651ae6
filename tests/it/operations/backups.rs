//! A service's declared backup in a real daemon: its test, and `failoverd restore`, on real PostgreSQL and pgBackRest.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use kernel::report::view::StepStateView;
use tempfile::{NamedTempFile, TempDir};

use super::shop::{BINARY, SOON, Shop, ShopOptions, assert_contains};
use crate::actions::secret_file;
use fleet::child::{command, run};
use fleet::eventually;
use fleet::process::RunningProcess;
use fleet::servers::postgres::{PgOptions, Postgres, StandbyOptions, bin_dir, chown_to_postgres};

const TEST: [&str; 6] = ["drill", "store", "--target", "backup", "--yes", "--watch"];
const ORDERS: &str = "CREATE TABLE orders (id serial PRIMARY KEY, total int);
    INSERT INTO orders (total) SELECT generate_series(1, 100);
    CREATE TABLE notes (id int PRIMARY KEY); CREATE TABLE old_notes () INHERITS (notes); CREATE UNLOGGED TABLE carts (id int)";
const COUNTS: &str = "SELECT count(*) || ' ' || count(*) FILTER (WHERE total = 0) FROM orders";

/// The service `store`, whose servers archive their WAL, and its daemon.
struct Store {
    daemon: RunningProcess,
    shop: Shop,
    east: Postgres,
    west: Postgres,
    dir: TempDir,
    _logins: [NamedTempFile; 2],
}

fn chown_tree(path: &Path) -> Result<()> {
    chown_to_postgres(path)?;
    std::fs::read_dir(path).into_iter().flatten().try_for_each(|entry| chown_tree(&entry?.path()))
}

impl Store {
    async fn open() -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let at = dir.path().display();
        ["wal", "copies"].iter().try_for_each(|name| std::fs::create_dir(dir.path().join(name)))?;
        chown_tree(dir.path())?;
        let settings =
            vec![("archive_mode".into(), "on".into()), ("archive_command".into(), format!("cp %p {at}/wal/%f"))];
        let east = Postgres::primary(PgOptions { settings: settings.clone(), ..PgOptions::default() }).await?;
        east.sql(ORDERS).await?;
        let west = east.standby(StandbyOptions { settings, ..StandbyOptions::default() }).await?;
        let mut backup = command(bin_dir().join("pg_basebackup"));
        backup.args(["-d", &east.url(), "-N", "-c", "fast", "-D"]).arg(dir.path().join("base"));
        run(backup, SOON).await?;
        chown_tree(dir.path())?;
        // The manifest has whole seconds.
        east.sql("SELECT pg_sleep(1)").await?;
        let logins = [secret_file(&east.url())?.0, secret_file(&west.url())?.0];
        let service = format!(
            r#"[services.store]
            regions = ["east", "west"]
            rto = "5m"
            rpo = "1m"
            database.postgres.url = {{ east.file = "{}", west.file = "{}" }}
            [services.store.backup]
            base_backup = "{at}/base"
            wal_archive = "{at}/wal"
            directory = "{at}/copies"
            bin_directory = "{}"
            check = "SELECT count(*) >= 100 FROM orders""#,
            logins[0].path().display(),
            logins[1].path().display(),
            bin_dir().display()
        );
        let shop =
            Shop::open(ShopOptions { mode: "approve", extra_config: &service, ..ShopOptions::default() }).await?;
        Ok(Self { daemon: shop.start().await?, shop, east, west, dir, _logins: logins })
    }

    async fn wait_until_nothing_is_left(&self) -> Result<()> {
        eventually(SOON, "the copy to be removed", async || {
            let left: Vec<PathBuf> = self.dir.path().join("copies").read_dir()?.flatten().map(|e| e.path()).collect();
            ensure!(left.is_empty(), "{left:?}");
            Ok(())
        })
        .await
    }

    /// Deletes ten orders and spoils five. Returns a time before that.
    async fn make_mistake(&self) -> Result<String> {
        let before = Timestamp::now().to_string();
        self.east.sql("SELECT pg_sleep(0.01)").await?;
        self.east.sql("DELETE FROM orders WHERE id <= 10; UPDATE orders SET total = 0 WHERE id > 95").await?;
        self.east.sql("INSERT INTO orders VALUES (101, 101)").await?;
        Ok(before)
    }
}

#[tokio::test]
async fn tests_leave_nothing_and_rows_return_before_and_after_a_move() -> Result<()> {
    let store = Store::open().await?;
    let shop = &store.shop;
    assert_contains(&shop.run_ok(&["services", "store"]).await?, &["not tested yet"]);
    for _ in 0..3 {
        assert_contains(&shop.run_ok(&TEST).await?, &["DRILL passed"]);
        store.wait_until_nothing_is_left().await?;
    }
    assert_contains(&shop.run_ok(&["services", "store"]).await?, &["restored to "]);

    let time = store.make_mistake().await?;
    ensure!(!shop.run(&TEST).await?.status.success(), "the check has passed with 91 orders");
    assert_contains(&shop.get("/metrics").await?.1, &["failoverd_service_backup_test_failed{service=\"store\"} 1"]);

    let restore = ["restore", "store", "--to", &time];
    assert_contains(&shop.run_ok(&restore).await?, &["public.orders: 10 missing, 5 changed, 1 new"]);
    let orders = [&restore[..], &["--table", "orders", "--yes"]].concat();
    shop.run_ok(&[&orders[..], &["--where", "id <= 4"]].concat()).await?;
    assert_eq!(store.east.value(COUNTS).await?, "95 5");

    shop.run_ok(&["switchover", "store", "--yes", "--watch"]).await?;
    assert_contains(&shop.run_ok(&orders).await?, &["5 rows of public.orders still differ"]);
    assert_eq!(store.west.value(COUNTS).await?, "101 5");
    shop.run_ok(&[&orders[..], &["--overwrite"]].concat()).await?;
    assert_eq!(store.west.value(COUNTS).await?, "101 0");
    store.west.sql("TRUNCATE orders RESTART IDENTITY; INSERT INTO orders (total) VALUES (-1)").await?;
    let refused = shop.run(&orders).await?;
    assert_contains(&refused.stderr, &["the sequence of public.orders was set back"]);
    let refused = shop.run(&[&restore[..], &["--table", "notes"]].concat()).await?;
    assert_contains(&refused.stderr, &["old_notes inherits from public.notes"]);
    store.west.sql("ALTER TABLE orders DROP COLUMN total").await?;
    assert_contains(
        &shop.run_ok(&restore).await?,
        &["public.orders lacks the column total", "public.carts is unlogged"],
    );
    store.wait_until_nothing_is_left().await
}

#[tokio::test]
async fn copy_outlives_the_daemon_but_not_its_run() -> Result<()> {
    let mut store = Store::open().await?;
    let time = store.make_mistake().await?;
    let _unanswered = store.shop.command(&["restore", "store", "--to", &time, "--table", "orders"]).start()?;
    store.shop.wait_for_step("confirm", StepStateView::Waiting).await?;
    store.daemon.kill9();
    store.daemon = store.shop.start().await?;
    let run = store.shop.wait_for_step("confirm", StepStateView::Waiting).await?;
    assert_eq!(store.dir.path().join("copies").read_dir()?.count(), 1);

    store.shop.run_ok(&["abort", run.id.as_str()]).await?;
    store.wait_until_nothing_is_left().await?;
    assert_eq!(store.east.value(COUNTS).await?, "91 5");
    Ok(())
}

/// The manual's recipes, as the user `failoverd` in the shipped units.
#[test]
fn pgbackrest_and_barman_restore_in_the_sandbox() -> Result<()> {
    let (work, root) = (tempfile::tempdir()?, Path::new(env!("CARGO_MANIFEST_DIR")));
    std::fs::copy(root.join("tests/it/operations/backups.sh"), work.path().join("check.sh"))?;
    std::fs::copy(root.join("docs/backups.md"), work.path().join("backups.md"))?;
    let runbook = root.join("config/examples/self-managed-servers/restore-pitr.sh");
    std::fs::copy(runbook, work.path().join("restore-pitr.sh"))?;
    std::fs::write(work.path().join("failoverd.toml"), "[daemon]\nname = \"shop\"\n")?;
    let booted = std::process::Command::new("timeout")
        .args(["--signal=KILL", "240", "sh"])
        .arg(root.join("tests/it/systemd_boot.sh"))
        .arg(work.path())
        .arg(root.join("systemd"))
        .args([BINARY, "run --config /etc/failoverd/failoverd.toml"])
        .output()?;
    let said = std::fs::read_to_string(work.path().join("said"))
        .with_context(|| format!("no systemd: {}", String::from_utf8_lossy(&booted.stderr)))?;
    assert_contains(&said, &["pgBackRest: 100 orders, 0 copies", "Barman: 100 orders, 0 copies"]);
    assert_contains(&said, &["whole database: 100 orders", "+00: 100 orders", "runbook, latest: 100 orders"]);
    Ok(())
}
