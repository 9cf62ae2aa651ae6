//! `postgres.restore` and `postgres.compare_counts`, with real dumps.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kernel::model::Verified;
use providers::sdk::clients::LocalFiles;
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};

use crate::actions::postgres::sql::{expect_check_outputs, postgres_action, psql};
use crate::actions::{ActionUnderTest, clients, expect_not_yet, secret_file};
use crate::actions::{
    CANARY, WAIT_TIMEOUT, expect_accepted, expect_done, expect_impossible, expect_not_done, expect_refused,
    expect_unknown, expect_unobservable,
};
use fleet::child::{Proc, command};
use fleet::eventually;
use fleet::merged;
use fleet::servers::postgres::{PASSWORD, PgOptions, Postgres, StandbyOptions, bin_dir, query};

const STEP_KEY: &str = "RUN-20261101-001/step";

/// A server with a `shop` database, and a directory for its dumps.
pub(super) struct Fixture {
    pub server: Postgres,
    pub dir: tempfile::TempDir,
}

impl Fixture {
    pub async fn new() -> Result<Self> {
        let server = Postgres::primary(PgOptions::default()).await?;
        psql(&server.url(), "CREATE DATABASE shop")?;
        let fixture = Self { server, dir: tempfile::tempdir()? };
        let url = fixture.url("shop");
        psql(&url, "CREATE ROLE clerk")?;
        psql(&url, "CREATE TABLE companies (id int PRIMARY KEY, name text)")?;
        psql(&url, "INSERT INTO companies SELECT i, 'c' || i FROM generate_series(1, 1000) i")?;
        psql(&url, "CREATE TABLE filings (id int PRIMARY KEY, company int REFERENCES companies)")?;
        psql(&url, "INSERT INTO filings SELECT i, i FROM generate_series(1, 500) i")?;
        psql(&url, "ALTER TABLE filings OWNER TO clerk")?;
        Ok(fixture)
    }

    pub fn url(&self, database: &str) -> String {
        self.server.url().replace("/postgres?", &format!("/{database}?"))
    }

    pub fn dump(&self, name: &str, format: &str) -> Result<PathBuf> {
        let path = self.dir.path().join(name);
        let mut dump = command(bin_dir().join("pg_dump"));
        dump.args(["-d", &self.url("shop"), "-F", format, "-f"]).arg(&path);
        let output = dump.output()?;
        ensure!(output.status.success(), "pg_dump: {}", String::from_utf8_lossy(&output.stderr));
        Ok(path)
    }

    /// Takes a dump with `postgres.dump`, and gives it the name of a download.
    pub async fn own_dump(&self) -> Result<PathBuf> {
        let (_file, step) = self.action("dump", &self.url("shop"), json!({ "directory": self.dir.path() }))?;
        step.run().await?;
        let path = self.dir.path().join("daily.dump");
        std::fs::copy(self.dir.path().join("shop.latest"), &path)?;
        Ok(path)
    }

    /// Builds an action that saves what it replaces in the fixture's directory.
    pub fn action(
        &self,
        verb: &str,
        url: &str,
        extra: serde_json::Value,
    ) -> Result<(tempfile::NamedTempFile, ActionUnderTest)> {
        let (file, url) = secret_file(url)?;
        let files = LocalFiles { stranded: Some(self.dir.path().to_owned()), vantage_tls: None };
        let params = merged(json!({ "url": url, "bin_directory": bin_dir() }), extra);
        Ok((file, ActionUnderTest::new(&format!("postgres.{verb}"), params, &clients().with_local_files(files).into())))
    }

    /// Returns the one file with replaced data.
    pub fn replaced_file(&self) -> Result<PathBuf> {
        let files: Vec<_> = std::fs::read_dir(self.dir.path().join("replaced"))?.collect::<Result<_, _>>()?;
        ensure!(files.len() == 1, "{files:?}");
        Ok(files[0].path())
    }

    pub fn create_target(&self, name: &str) -> Result<String> {
        psql(&self.server.url(), &format!("CREATE DATABASE {name}"))?;
        Ok(self.url(name))
    }
}

/// Returns the step parameters for restoring `dump`.
fn restore_params(dump: &Path) -> serde_json::Value {
    json!({ "dump": dump })
}

fn restore_params_with(dump: &Path, extra: serde_json::Value) -> serde_json::Value {
    merged(restore_params(dump), extra)
}

fn database_comment(url: &str) -> Result<String> {
    psql(
        url,
        "SELECT coalesce(shobj_description(oid, 'pg_database'), '') FROM pg_database WHERE datname = current_database()",
    )
}

const COUNTS_QUERY: &str = "SELECT (SELECT count(*) FROM companies) || ' ' || (SELECT count(*) FROM filings)";

#[tokio::test]
async fn dump_is_restored_once_and_non_empty_target_is_refused() -> Result<()> {
    let fixture = Fixture::new().await?;
    let dump = fixture.dump("shop.dump", "c")?;
    let target = fixture.create_target("restored")?;
    let (_denied_file, denied) = fixture.action("restore", &target, restore_params(&dump))?;
    denied.overtaken().apply().await.expect_err("overtaken");
    assert_eq!(database_comment(&target)?, "");
    psql(&target, "COMMENT ON DATABASE restored IS 'Ask Ada.'")?;

    let (_file, step) = fixture.action("restore", &target, restore_params(&dump))?;
    step.run().await?;
    assert_eq!(psql(&target, COUNTS_QUERY)?, "1000 500");
    match step.verify_once().await {
        Verified::Yes { outputs, .. } => assert_eq!(outputs["tables"], "2"),
        other => panic!("{other:?}"),
    }
    let line = database_comment(&target)?;
    ensure!(line.starts_with(&format!("Ask Ada.\n[failoverd restore {STEP_KEY} epoch 5 ended 20")), "{line}");
    // After a crash, the marker in the database comment shows that the restore is done. Clients may have written since.
    psql(&target, "DELETE FROM filings WHERE id > 100")?;
    expect_done(step.observe().await)?;
    expect_refused(step.apply().await, true)?;
    assert_eq!(psql(&target, COUNTS_QUERY)?, "1000 100");

    // Another run is a separate restore: it refuses the non-empty target unless `clean` is set.
    let (_file, mut second_run) = fixture.action("restore", &target, restore_params(&dump))?;
    second_run.context.run = Some("RUN-20261101-002".into());
    let reason = expect_impossible(second_run.observe().await)?;
    ensure!(reason.contains("restore target exists already"), "{reason}");
    expect_refused(second_run.apply().await, false)?;
    let (_file, mut clean) =
        fixture.action("restore", &target, restore_params_with(&dump, json!({ "clean": true, "jobs": 2 })))?;
    clean.context.run = Some("RUN-20261101-002".into());
    clean.run().await?;
    assert_eq!(psql(&target, COUNTS_QUERY)?, "1000 500");

    // Restore a single table, as one of the runbooks does. Other tables in the target are unchanged.
    psql(&target, "DELETE FROM filings")?;
    psql(&target, "DELETE FROM companies WHERE id > 600")?;
    let (_file, mut single_table) = fixture.action(
        "restore",
        &target,
        restore_params_with(&dump, json!({ "tables": ["filings"], "clean": true })),
    )?;
    single_table.context.run = Some("RUN-20261101-003".into());
    single_table.run().await?;
    assert_eq!(psql(&target, COUNTS_QUERY)?, "600 500");

    // A dump of a restored database can itself be restored.
    let source = fixture.url("restored");
    let second = fixture.dir.path().join("second.dump");
    let output = command(bin_dir().join("pg_dump")).args(["-d", &source, "-Fc", "-f"]).arg(&second).output()?;
    ensure!(output.status.success(), "pg_dump: {}", String::from_utf8_lossy(&output.stderr));
    let third = fixture.create_target("third")?;
    let (_file, later) = fixture.action("restore", &third, restore_params(&second))?;
    later.run().await?;
    assert_eq!((psql(&third, COUNTS_QUERY)?, database_comment(&third)?.lines().count()), ("600 500".into(), 1));
    Ok(())
}

#[tokio::test]
async fn interrupted_restore_is_awaited_and_retried() -> Result<()> {
    let fixture = Fixture::new().await?;
    let dump = fixture.dump("shop.dump", "c")?;
    let target = fixture.create_target("restored")?;
    // Lock a table that `pg_restore` needs, so that it blocks until it is killed.
    psql(&target, "CREATE TABLE companies (id int)")?;
    let log = tempfile::NamedTempFile::new()?;
    let mut holder = command("psql");
    holder.args(["-XAtq", "-d", &target, "-c", "BEGIN; LOCK companies IN SHARE MODE; SELECT pg_sleep(120)"]);
    let mut holder = Proc::start("psql", holder, log.path())?;
    let locked = "SELECT count(*) FROM pg_locks WHERE mode = 'ShareLock' AND granted";
    eventually(WAIT_TIMEOUT, "the lock to be held", async || {
        ensure!(psql(&target, locked)? != "0", "not yet");
        Ok(())
    })
    .await?;
    // A view that the dump lacks keeps the restore in place.
    psql(&target, "CREATE VIEW other AS SELECT 1")?;
    let (_file, step) = fixture.action("restore", &target, restore_params_with(&dump, json!({ "clean": true })))?;
    let step = step.with_timeout(Duration::from_secs(5));
    let reason = expect_unknown(step.apply().await)?;
    ensure!(reason.contains("pg_restore did not end in time"), "{reason}");
    // Its backend still waits for the lock, so no second restore starts.
    let reason = expect_unobservable(step.observe().await)?;
    ensure!(reason.contains("still at work"), "{reason}");
    expect_refused(step.apply().await, true)?;
    psql(&target, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE wait_event = 'PgSleep'")?;
    holder.kill9();
    eventually(WAIT_TIMEOUT, "the session to be gone", async || expect_not_done(step.observe().await).map(drop))
        .await?;
    assert_eq!(psql(&target, "SELECT count(*) FROM companies")?, "0");
    let step = step.with_timeout(WAIT_TIMEOUT);
    step.run().await?;
    assert_eq!(psql(&target, COUNTS_QUERY)?, "1000 500");

    // Without `clean`, the marker proves that the partial data came from this step's interrupted attempt.
    let target = fixture.create_target("second")?;
    let (_file, step) = fixture.action("restore", &target, restore_params(&dump))?;
    step.run().await?;
    let mark_begun = format!("COMMENT ON DATABASE second IS '[failoverd restore {STEP_KEY} epoch 5 begun]'");
    psql(&target, "DROP TABLE filings")?;
    psql(&target, &mark_begun)?;
    step.run().await?;
    assert_eq!(psql(&target, COUNTS_QUERY)?, "1000 500");
    // A run with a lower epoch is fenced.
    psql(&target, &mark_begun)?;
    let step = step.at_epoch(4);
    ensure!(expect_impossible(step.observe().await)?.contains("fenced by epoch 5"));
    expect_refused(step.apply().await, false)?;
    Ok(())
}

#[tokio::test]
async fn gzipped_dump_is_restored() -> Result<()> {
    let fixture = Fixture::new().await?;
    let dump = fixture.dump("shop.dump", "c")?;
    let output = command("gzip").arg(&dump).output()?;
    ensure!(output.status.success(), "gzip: {}", String::from_utf8_lossy(&output.stderr));
    let compressed = fixture.dir.path().join("shop.dump.gz");
    let target = fixture.create_target("restored")?;
    // Use parallel jobs, which pg_restore supports only when reading from a file.
    let (_file, step) = fixture.action("restore", &target, restore_params_with(&compressed, json!({ "jobs": 2 })))?;
    step.run().await?;
    assert_eq!(psql(&target, COUNTS_QUERY)?, "1000 500");
    assert_eq!(std::fs::read_dir(fixture.dir.path())?.count(), 1, "what was unpacked is gone");
    Ok(())
}

#[tokio::test]
async fn plain_dump_is_restored_in_one_transaction() -> Result<()> {
    let fixture = Fixture::new().await?;
    let dump = fixture.dump("shop.sql", "p")?;
    let target = fixture.create_target("restored")?;
    psql(&target, "COMMENT ON DATABASE restored IS 'Ask Ada''s team.'")?;
    for options in [json!({ "clean": true }), json!({ "no_owner": true }), json!({ "tables": ["filings"] })] {
        let (_file, step) = fixture.action("restore", &target, restore_params_with(&dump, options))?;
        let reason = expect_impossible(step.observe().await)?;
        ensure!(reason.contains("is a plain one"), "{reason}");
    }

    // Even an error in the last statement leaves nothing behind, so the next attempt starts from scratch.
    let original = std::fs::read_to_string(&dump)?;
    let append_statement = |statement: &str| std::fs::write(&dump, format!("{original}\n{statement};\n"));
    append_statement("SELECT 1 / 0")?;
    let (_file, step) = fixture.action("restore", &target, restore_params(&dump))?;
    let reason = expect_refused(step.apply().await, false)?;
    ensure!(reason.contains("psql ended with 3") && reason.contains("division by zero"), "{reason}");
    assert_eq!(psql(&target, "SELECT count(*) FROM pg_tables WHERE schemaname = 'public'")?, "0");
    ensure!(format!("{:?}", step.observe().await).contains("division by zero"), "who looks again is told why");
    // A restore that another run has superseded in the meantime also leaves nothing behind.
    append_statement("SELECT pg_sleep(3)")?;
    let supersede = async {
        eventually(WAIT_TIMEOUT, "the restore to reach its end", async || {
            ensure!(psql(&target, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'")? == "1", "no");
            Ok(())
        })
        .await?;
        psql(&target, "COMMENT ON DATABASE restored IS 'Ask Ada''s team.'")
    };
    let (applied, supersede) = tokio::join!(step.apply(), supersede);
    supersede?;
    let reason = format!("{applied:?}");
    ensure!(reason.contains("another restore has taken the place"), "{reason}");
    assert_eq!(psql(&target, "SELECT count(*) FROM pg_tables WHERE schemaname = 'public'")?, "0");

    std::fs::write(&dump, &original)?;
    let output = command("gzip").arg(&dump).output()?;
    ensure!(output.status.success(), "gzip: {}", String::from_utf8_lossy(&output.stderr));
    let compressed = fixture.dir.path().join("shop.sql.gz");
    let (_file, step) = fixture.action("restore", &target, restore_params_with(&compressed, json!({ "jobs": 2 })))?;
    step.run().await?;
    assert_eq!(psql(&target, COUNTS_QUERY)?, "1000 500");
    let line = database_comment(&target)?;
    ensure!(line.starts_with(&format!("Ask Ada's team.\n[failoverd restore {STEP_KEY} epoch 5 ended 20")), "{line}");
    expect_done(step.observe().await)?;
    let (_file, mut second_run) = fixture.action("restore", &target, restore_params(&compressed))?;
    second_run.context.run = Some("RUN-20261101-002".into());
    let reason = expect_impossible(second_run.observe().await)?;
    ensure!(reason.ends_with("it has 2 tables; restore into an empty database"), "{reason}");
    Ok(())
}

#[tokio::test]
async fn partial_restore_in_place_with_large_objects_blocks_retry() -> Result<()> {
    let fixture = Fixture::new().await?;
    psql(&fixture.url("shop"), "SELECT lo_from_bytea(0, 'a large object')")?;
    // A short name: the reason quotes the path twice, and is cut at 300 characters.
    let dump = fixture.dump("a.sql", "p")?;
    let target = fixture.create_target("restored")?;
    let original = std::fs::read_to_string(&dump)?;
    std::fs::write(&dump, format!("{original}\nSELECT 1 / 0;\n"))?;
    let (_file, aside) = fixture.action("restore", &target, restore_params(&dump))?;
    expect_refused(aside.apply().await, false)?;
    expect_not_done(aside.observe().await)?;
    psql(&target, "CREATE VIEW other AS SELECT 1")?;
    let (_file, step) = fixture.action("restore", &target, restore_params(&dump))?;
    expect_refused(step.apply().await, false)?;
    let reason = expect_impossible(step.observe().await)?;
    ensure!(reason.contains("a part of the dump was restored") && reason.contains("division by zero"), "{reason}");
    psql(&target, "DROP TABLE filings, companies")?;
    psql(&target, "SELECT lo_unlink(oid) FROM pg_largeobject_metadata")?;
    std::fs::write(&dump, &original)?;
    step.run().await?;
    assert_eq!(psql(&target, COUNTS_QUERY)?, "1000 500");
    assert_eq!(psql(&target, "SELECT count(*) FROM pg_largeobject_metadata")?, "1");
    Ok(())
}

#[tokio::test]
async fn pg_restore_error_rolls_back_and_is_reported() -> Result<()> {
    let fixture = Fixture::new().await?;
    let dump = fixture.dump("shop.dump", "c")?;
    psql(&fixture.url("shop"), "ALTER TABLE filings OWNER TO postgres")?;
    psql(&fixture.url("shop"), "DROP ROLE clerk")?;
    let target = fixture.create_target("restored")?;
    let (_file, step) = fixture.action("restore", &target, restore_params(&dump))?;
    let reason = expect_refused(step.apply().await, false)?;
    ensure!(reason.contains("pg_restore ended with 1") && reason.contains("role \"clerk\" does not exist"), "{reason}");
    assert_eq!(psql(&target, "SELECT count(*) FROM pg_tables WHERE schemaname = 'public'")?, "0");
    ensure!(format!("{:?}", step.observe().await).contains("clerk"), "the reason is kept for who looks again");
    ensure!(
        database_comment(&target)?
            .starts_with(&format!("[failoverd restore {STEP_KEY} epoch 5 begun] pg_restore ended with 1"))
    );
    let (_file, step) = fixture.action("restore", &target, restore_params_with(&dump, json!({ "no_owner": true })))?;
    step.run().await?;
    assert_eq!(psql(&target, COUNTS_QUERY)?, "1000 500");

    let target = fixture.create_target("third")?;
    let gz = fixture.dir.path().join("shop.dump.1");
    std::fs::write(&gz, [0x1f, 0x8b, 8, 0, 0, 0])?;
    let empty = fixture.dir.path().join("empty");
    std::fs::write(&empty, "")?;
    let missing = fixture.dir.path().join("missing");
    let script = fixture.dir.path().join("seed.sql");
    std::fs::write(&script, "CREATE TABLE companies (id int);")?;
    for (dump, expected) in
        [(script, "not a dump of `pg_dump`"), (gz, "packed by gzip"), (empty, "is empty"), (missing, "cannot be read")]
    {
        let (_file, step) = fixture.action("restore", &target, restore_params(&dump))?;
        let reason = expect_impossible(step.observe().await)?;
        ensure!(reason.contains(expected), "{reason}");
        expect_refused(step.apply().await, false)?;
        assert_eq!(step.permits.request_count(), 0);
    }
    let (_file, step) = fixture.action("restore", &fixture.url("nowhere"), restore_params(&dump))?;
    expect_impossible(step.observe().await)?;
    let (_file, step) = fixture.action("restore", &target.replace(PASSWORD, CANARY), restore_params(&dump))?;
    expect_impossible(step.observe().await)?;
    Ok(())
}

#[tokio::test]
async fn row_counts_are_compared_with_baseline() -> Result<()> {
    let fixture = Fixture::new().await?;
    let url = fixture.url("shop");
    let file = fixture.dir.path().join("counts.json");
    // Take the baseline counts as the documentation describes.
    let baseline = psql(
        &url,
        "SELECT json_build_object('companies', (SELECT count(*) FROM companies), 'public.filings', (SELECT count(*) FROM filings))",
    )?;
    std::fs::write(&file, &baseline)?;
    let (_file, step) = postgres_action("compare_counts", &url, json!({ "file": file }))?;
    let (evidence, outputs) = expect_check_outputs(&step).await?;
    assert_eq!((evidence.as_str(), outputs["differences"].as_str()), ("companies: 1000; public.filings: 500", "none"));
    expect_refused(step.apply().await, false)?;

    psql(&url, "DELETE FROM filings WHERE id > 495")?;
    let evidence = expect_not_yet(step.verify_once().await)?;
    assert_eq!(evidence, "1 differ: public.filings: 495 instead of 500 (-1.00 %); 1 do not");
    let against = json!({ "companies": 1000, "filings": 500 });
    let (_file, step) =
        postgres_action("compare_counts", &url, json!({ "against": against, "tolerance_percent": 1.0 }))?;
    let (_, outputs) = expect_check_outputs(&step).await?;
    assert_eq!(outputs["differences"], "filings: 495 instead of 500 (-1.00 %)");
    let (_file, step) =
        postgres_action("compare_counts", &url, json!({ "against": against, "tolerance_percent": 0.99 }))?;
    expect_not_yet(step.verify_once().await)?;
    let (_file, step) = postgres_action("compare_counts", &url, json!({ "against": { "nowhere": 1 } }))?;
    ensure!(expect_not_yet(step.verify_once().await)?.contains("nowhere: postgres: "));
    for (text, expected) in [("{\"companies\": -1}", "line 1"), ("{}", "no table"), ("{\"a\\\"b\": 1}", "not the name")]
    {
        std::fs::write(&file, text)?;
        let (_file, step) = postgres_action("compare_counts", &url, json!({ "file": file }))?;
        let reason = expect_impossible(step.observe().await).context(text)?;
        ensure!(reason.contains(expected), "{reason}");
    }
    Ok(())
}

#[tokio::test]
async fn unusable_dump_changes_nothing() -> Result<()> {
    let fixture = Fixture::new().await?;
    let (live, spare) = (fixture.url("shop"), fixture.create_target("spare")?);
    let wiki = fixture.create_target("wiki")?;
    psql(&wiki, "CREATE TABLE pages AS SELECT 1 AS id")?;
    let (path, clean) = (fixture.dir.path().join("dump"), json!({ "clean": true, "jobs": 2 }));
    let filings = json!({ "clean": true, "tables": ["filings"] });
    for (source, options, kept_percent, target, params, expected) in [
        (&live, "-Fc", 80, &live, &clean, "cannot be read to its end"),
        (&live, "-Fp", 80, &spare, &json!({}), "is cut off"),
        (&live, "-Fc --schema-only", 100, &live, &clean, "has the data of no table"),
        (&spare, "-Fp", 100, &spare, &json!({}), "has the data of no table"),
        (&wiki, "-Fc", 100, &live, &clean, "is of the database wiki"),
        (&wiki, "-Fc", 100, &live, &filings, "there is no table filings"),
        (&live, "-Fc --exclude-table-data=filings", 100, &live, &filings, "without the rows of public.filings"),
    ] {
        let dump = command(bin_dir().join("pg_dump")).args(["-d", source]).args(options.split(' ')).output()?.stdout;
        std::fs::write(&path, &dump[..dump.len() * kept_percent / 100])?;
        let (_file, step) = fixture.action("restore", target, restore_params_with(&path, params.clone()))?;
        let reason = expect_refused(step.apply().await, false).context(expected)?;
        ensure!(reason.contains(expected), "{reason}");
        assert_eq!(psql(&live, COUNTS_QUERY)?, "1000 500");
    }
    assert_eq!(psql(&spare, "SELECT count(*) FROM pg_stat_user_tables")?, "0");
    assert_eq!(psql(&live, "SELECT count(*) FROM pg_database WHERE datname ~ 'failoverd'")?, "0");
    Ok(())
}

#[tokio::test]
async fn copy_takes_the_place_of_the_live_database_which_is_kept() -> Result<()> {
    let fixture = Fixture::new().await?;
    let (live, dump) = (fixture.url("shop"), fixture.dump("shop.dump", "c")?);
    psql(
        &live,
        r#"REVOKE ALL ON DATABASE shop FROM PUBLIC; GRANT CONNECT ON DATABASE shop TO clerk;
           ALTER DATABASE shop SET search_path = "$user", public, "A b"; ALTER DATABASE shop CONNECTION LIMIT 30;
           ALTER ROLE clerk IN DATABASE shop SET work_mem = '9MB'; DELETE FROM filings"#,
    )?;
    let properties = "SELECT datacl, datconnlimit, setrole, setconfig FROM pg_database d \
        JOIN pg_db_role_setting ON setdatabase = d.oid WHERE datname = 'shop' ORDER BY setrole";
    let before = psql(&live, properties)?;
    let (client, connection) = tokio_postgres::connect(&live, tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    client.batch_execute("BEGIN; LOCK companies").await?;

    let (_file, step) = fixture.action("restore", &live, restore_params_with(&dump, json!({ "clean": true })))?;
    step.run().await?;
    assert_eq!((psql(&live, COUNTS_QUERY)?, psql(&live, properties)?), ("1000 500".into(), before));
    let evidence = step.verify().await?;
    let (_, kept) = evidence.split_once("is kept as the database ").context(evidence.clone())?;
    assert_eq!(psql(&fixture.url(kept), COUNTS_QUERY)?, "1000 0");

    let params = restore_params_with(&dump, json!({ "clean": true, "discard": true }));
    let (_file, step) = fixture.action("restore", &fixture.url(kept), params)?;
    step.run().await?;
    assert_eq!(psql(&fixture.url(kept), COUNTS_QUERY)?, "1000 500");
    assert_eq!(psql(&live, "SELECT count(*) FROM pg_database WHERE datname ~ 'before|failoverd'")?, "1");
    Ok(())
}

#[tokio::test]
async fn database_with_more_than_the_dump_is_saved_and_restored_in_place() -> Result<()> {
    let fixture = Fixture::new().await?;
    let (live, dump) = (fixture.url("shop"), fixture.dump("shop.dump", "c")?);
    psql(&live, "CREATE TABLE newer AS SELECT 7 AS id; DELETE FROM filings WHERE id > 3")?;
    let (_file, step) = fixture.action("restore", &live, restore_params_with(&dump, json!({ "clean": true })))?;
    step.run().await?;
    assert_eq!((psql(&live, COUNTS_QUERY)?, psql(&live, "TABLE newer")?), ("1000 500".into(), "7".into()));
    let former = fixture.create_target("former")?;
    let (_file, step) = fixture.action("restore", &former, restore_params(&fixture.replaced_file()?))?;
    step.run().await?;
    assert_eq!(psql(&former, COUNTS_QUERY)?, "1000 3");
    Ok(())
}

#[tokio::test]
async fn own_dump_is_swapped_in_after_a_release_has_added_a_table() -> Result<()> {
    let fixture = Fixture::new().await?;
    let (live, of_earlier_release) = (fixture.url("shop"), fixture.dump("shop.RUN-20261031-001.dump.dump", "c")?);
    psql(&live, "CREATE ROLE reader")?;
    let downloaded = fixture.own_dump().await?;
    psql(&live, "ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT SELECT ON TABLES TO reader")?;
    for (run, dump) in [("RUN-1", downloaded), ("RUN-2", of_earlier_release)] {
        psql(&live, "CREATE TABLE refunds (filing int REFERENCES filings); DELETE FROM filings WHERE id > 3")?;
        let params = restore_params_with(&dump, json!({ "clean": true, "no_owner": true, "discard": true }));
        let (_file, mut step) = fixture.action("restore", &live, params)?;
        step.context.run = Some(run.into());
        step.run().await?;
        assert_eq!(psql(&live, &format!("SET ROLE reader; {COUNTS_QUERY}"))?, "1000 500");
    }
    Ok(())
}

#[tokio::test]
async fn swap_ends_the_sessions_that_read_the_replaced_database_on_a_standby() -> Result<()> {
    let fixture = Fixture::new().await?;
    let dump = fixture.own_dump().await?;
    let standby = fixture.server.standby(StandbyOptions::default()).await?;
    // As on two machines, the primary has the standby's port at another address.
    let (listener, primary) = (TcpListener::bind(("127.0.0.2", standby.port())).await?, fixture.server.port());
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let Ok(mut server) = TcpStream::connect(("127.0.0.1", primary)).await else { return };
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
        }
    });
    let on_standby = standby.url().replace("/postgres?", "/shop?");
    let reader = tokio::spawn(async move { query(&on_standby, "SELECT pg_sleep(600)").await });
    let readers = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
    eventually(WAIT_TIMEOUT, "the reader", async || {
        ensure!(standby.value(readers).await? == "1");
        Ok(())
    })
    .await?;

    let live = standby.url().replace("/postgres?", "/shop?").replace("@127.0.0.1:", "@127.0.0.2:");
    let (_file, step) = fixture.action("restore", &live, restore_params_with(&dump, json!({ "clean": true })))?;
    step.run().await?;
    assert!(tokio::time::timeout(WAIT_TIMEOUT, reader).await??.is_err());
    Ok(())
}

#[tokio::test]
async fn new_server_gets_the_roles_locale_settings_and_rights() -> Result<()> {
    let fixture = Fixture::new().await?;
    let server = fixture.server.url();
    psql(&server, "DROP DATABASE shop")?;
    psql(&server, "CREATE DATABASE shop TEMPLATE template0 OWNER clerk ENCODING 'LATIN1' LOCALE 'C'")?;
    psql(
        &fixture.url("shop"),
        "CREATE TABLE orders AS SELECT 1 AS id; ALTER TABLE orders OWNER TO clerk;
         CREATE ROLE app LOGIN PASSWORD 'right' IN ROLE clerk; CREATE ROLE known LOGIN;
         ALTER ROLE app SET search_path = \"A b\", public; ALTER DATABASE shop SET work_mem = '9MB';
         REVOKE CONNECT ON DATABASE shop FROM PUBLIC",
    )?;
    let dump = fixture.own_dump().await?;
    let spare = Postgres::primary(PgOptions::default()).await?;
    psql(&spare.url(), "CREATE ROLE known NOLOGIN")?;
    psql(&spare.url(), "CREATE DATABASE store")?;
    let store = spare.url().replace("/postgres?", "/store?");
    let (_file, step) = fixture.action("restore", &store, restore_params(&dump))?;
    step.run().await?;
    let facts = "SELECT pg_encoding_to_char(encoding), datdba::regrole, current_setting('work_mem'), \
        has_database_privilege('known', d.oid, 'CONNECT'), pg_has_role('app', 'clerk', 'USAGE'), rolcanlogin, rolpassword, \
        (SELECT rolconfig FROM pg_roles WHERE rolname = 'app') \
        FROM pg_database d, pg_authid WHERE datname = current_database() AND rolname = 'app'";
    assert_eq!(psql(&store, facts)?, psql(&fixture.url("shop"), facts)?);
    assert_eq!(psql(&store, "SELECT rolcanlogin FROM pg_roles WHERE rolname = 'known'")?, "f");
    assert_eq!(psql(&store, "SELECT count(*) FROM pg_database WHERE datname ~ 'before|failoverd'")?, "0");

    // On the original server, these were dropped on purpose.
    psql(&server, "DROP DATABASE shop")?;
    psql(&server, "DROP ROLE app; DROP ROLE clerk")?;
    let (_file, step) = fixture.action("restore", &fixture.create_target("shop")?, restore_params(&dump))?;
    step.run().await?;
    assert_eq!(
        psql(&server, "SELECT rolname, rolcanlogin FROM pg_roles WHERE rolname IN ('app', 'clerk')")?,
        "clerk|f"
    );
    Ok(())
}

#[tokio::test]
async fn drill_leaves_its_database_empty_with_or_without_createdb() -> Result<()> {
    let fixture = Fixture::new().await?;
    psql(&fixture.url("shop"), "CREATE SCHEMA audit; CREATE TABLE audit.log AS SELECT lo_from_bytea(0, 'a') AS file")?;
    let dump = fixture.own_dump().await?;
    psql(&fixture.server.url(), &format!("CREATE ROLE tester LOGIN PASSWORD '{PASSWORD}'"))?;
    psql(&fixture.server.url(), "CREATE DATABASE scratch OWNER tester")?;
    let scratch = fixture.url("scratch");
    let left = "SELECT (SELECT count(*) FROM pg_stat_user_tables) + (SELECT count(*) FROM pg_largeobject_metadata) \
        + (SELECT count(*) FROM pg_database WHERE datname ~ 'failoverd')";
    let in_place = format!("{scratch}&user=tester");
    for (night, url) in [&scratch, &scratch, &in_place, &in_place].into_iter().enumerate() {
        let params = restore_params_with(&dump, json!({ "discard": true, "no_owner": true }));
        let (_file, mut step) = fixture.action("restore", url, params)?;
        step.context.run = Some(format!("RUN-{night}").as_str().into());
        let before = step.run().await?;
        assert_eq!(step.verify().await?.contains("in place"), *url == in_place);
        assert_eq!(psql(&scratch, COUNTS_QUERY)?, "1000 500");
        expect_accepted(step.compensate(&before).await)?;
        assert_eq!(psql(&scratch, left)?, "0");
    }
    Ok(())
}

#[tokio::test]
async fn readiness_names_the_rows_that_a_dump_would_lack() -> Result<()> {
    let fixture = Fixture::new().await?;
    let live = fixture.url("shop");
    psql(&live, &format!("CREATE ROLE backup LOGIN PASSWORD '{PASSWORD}' IN ROLE pg_read_all_data"))?;
    let (_file, step) =
        fixture.action("dump", &format!("{live}&user=backup"), json!({ "directory": fixture.dir.path() }))?;
    assert_eq!(step.not_ready_reasons().await, "");
    psql(&live, "ALTER TABLE filings ENABLE ROW LEVEL SECURITY")?;
    ensure!(step.not_ready_reasons().await.contains("cannot read all rows of public.filings"));
    Ok(())
}

#[tokio::test]
async fn server_that_misses_newer_writes_is_not_dumped() -> Result<()> {
    let fixture = Fixture::new().await?;
    let standby = fixture.server.standby(StandbyOptions::default()).await?;
    let dump = |url: &str| fixture.action("dump", url, json!({ "directory": fixture.dir.path() }));
    let (_file, of_standby) = dump(&standby.url().replace("/postgres?", "/shop?"))?;
    of_standby.run().await?;
    standby.sql("SELECT pg_wal_replay_pause()").await?;
    ensure!(expect_refused(of_standby.apply().await, false)?.contains("does not replay"));
    let (_file, fence) = postgres_action("fence", &fixture.url("shop"), json!({}))?;
    fence.run().await?;
    let (_file, of_primary) = dump(&fixture.url("shop"))?;
    ensure!(expect_refused(of_primary.apply().await, false)?.contains("fenced former primary"));
    Ok(())
}

#[tokio::test]
async fn login_that_may_only_read_does_not_dump_a_stale_server_either() -> Result<()> {
    let fixture = Fixture::new().await?;
    let live = fixture.url("shop");
    psql(&live, &format!("CREATE ROLE backup LOGIN PASSWORD '{PASSWORD}' IN ROLE pg_read_all_data"))?;
    psql(&live, "ALTER ROLE backup SET default_transaction_read_only = on")?;
    let standby = fixture.server.standby(StandbyOptions::default()).await?;
    let dump =
        |url: &str| fixture.action("dump", &format!("{url}&user=backup"), json!({ "directory": fixture.dir.path() }));
    let (_primary_file, of_primary) = dump(&live)?;
    let (_standby_file, of_standby) = dump(&standby.url().replace("/postgres?", "/shop?"))?;
    assert_eq!(of_primary.not_ready_reasons().await + &of_standby.not_ready_reasons().await, "");

    standby.sql("ALTER SYSTEM SET primary_conninfo = 'host=/nonexistent'").await?;
    standby.sql("SELECT pg_reload_conf()").await?;
    eventually(WAIT_TIMEOUT, "readiness objects to the standby", async || {
        ensure!(of_standby.not_ready_reasons().await.contains("does not replay"));
        Ok(())
    })
    .await?;

    psql(&live, "ALTER ROLE backup RESET default_transaction_read_only")?;
    let (_fence_file, fence) = postgres_action("fence", &live, json!({ "allow_standby": true }))?;
    fence.run().await?;
    ensure!(expect_refused(of_primary.apply().await, false)?.contains("fenced former primary"));
    Ok(())
}

#[tokio::test]
async fn dry_run_of_clean_names_the_dump_and_its_age() -> Result<()> {
    let fixture = Fixture::new().await?;
    let params = restore_params_with(&fixture.own_dump().await?, json!({ "clean": true }));
    let (_file, step) = fixture.action("restore", &fixture.url("shop"), params)?;
    let observed = format!("{:?}", step.observe().await);
    ensure!(observed.contains("daily.dump, a dump of shop from 20"), "{observed}");
    ensure!(observed.contains("old), with the rows of 2 tables"), "{observed}");
    Ok(())
}

#[tokio::test]
async fn fence_is_lifted_only_from_a_server_without_data() -> Result<()> {
    let fixture = Fixture::new().await?;
    let (spare, dump) = (fixture.create_target("spare")?, fixture.dump("shop.dump", "c")?);
    let (_file, fence) = postgres_action("fence", &spare, json!({}))?;
    fence.run().await?;
    let (_file, step) = fixture.action("restore", &spare, restore_params(&dump))?;
    ensure!(expect_impossible(step.observe().await)?.contains("read-only"));
    psql(&format!("{spare}&options=-cdefault_transaction_read_only%3Doff"), "DROP DATABASE shop")?;
    step.run().await?;
    assert_eq!(psql(&spare, COUNTS_QUERY)?, "1000 500");
    Ok(())
}

#[tokio::test]
async fn copy_is_described_beside_the_live_database() -> Result<()> {
    let fixture = Fixture::new().await?;
    let copy = fixture.create_target("copy")?;
    let (_file, step) = postgres_action("compare_live", &copy, json!({ "live": fixture.url("shop") }))?;
    for sql in ["CREATE TABLE pages AS SELECT 1 AS id", "DROP TABLE pages; CREATE TABLE companies (id int)"] {
        psql(&copy, sql)?;
        ensure!(matches!(step.verify_once().await, Verified::Failed { .. }), "{sql}");
    }
    psql(&copy, "INSERT INTO companies SELECT generate_series(1, 990)")?;
    assert_eq!(
        step.verify().await?,
        "The copy has 1 tables with 990 rows, the live database 2 tables with 1500 rows; \
         public.filings: missing, live 500; public.companies: 990, live 1000"
    );
    let (_file, step) = postgres_action("compare_live", &copy, json!({ "live": fixture.url("lost") }))?;
    ensure!(step.verify().await?.ends_with("the live database cannot be read"));
    Ok(())
}
