//! `postgres.follow`, with a pair that has diverged.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use kernel::model::Observed;
use rustix::process::{Pid, Signal};
use serde_json::{Value, json};

use crate::actions::postgres::sql::{postgres_action, psql};
use crate::actions::{
    ActionUnderTest, expect_accepted, expect_done, expect_impossible, expect_not_done, expect_refused, secret_file,
};
use fleet::merged;
use fleet::servers::postgres::{PASSWORD, PgOptions, Postgres, StandbyOptions, bin_dir, chown_to_postgres};

/// An old primary and the server that was promoted in its place. The old primary's settings are outside its data
/// directory, as on Debian, so that a rewind does not copy the other server's port.
struct Fixture {
    old: Postgres,
    new: Postgres,
    settings: PathBuf,
}

impl Drop for Fixture {
    /// Stops the server that the action started, which the fixture does not own.
    fn drop(&mut self) {
        let pid = std::fs::read_to_string(self.old.data_dir().join("postmaster.pid")).ok();
        let pid = pid.and_then(|text| Pid::from_raw(text.lines().next()?.trim().parse().ok()?));
        if let Some(pid) = pid {
            let _ = rustix::process::kill_process(pid, Signal::QUIT);
            let _ = rustix::process::waitpid(Some(pid), rustix::process::WaitOptions::empty());
            while rustix::process::test_kill_process(pid).is_ok()
                && std::fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_nonzero()))
                    .is_ok_and(|stat| !stat.contains(") Z "))
            {
                std::thread::yield_now();
            }
        }
    }
}

impl Fixture {
    /// Starts a pair in which each server has writes that the other lacks.
    async fn diverged(wal_log_hints: &str) -> Result<Self> {
        let setting = ("wal_log_hints".to_owned(), wal_log_hints.to_owned());
        let old = Postgres::primary(PgOptions { settings: vec![setting], ..PgOptions::default() }).await?;
        old.sql("CREATE TABLE orders (id int)").await?;
        old.sql("INSERT INTO orders VALUES (1)").await?;
        let new = old.standby(StandbyOptions::default()).await?;
        new.promote().await?;
        new.sql("INSERT INTO orders VALUES (2)").await?;
        new.sql("SELECT pg_create_physical_replication_slot('old', true)").await?;
        old.sql("INSERT INTO orders VALUES (99)").await?;
        // The failover's fence, which must be lifted eventually.
        old.sql("ALTER SYSTEM SET default_transaction_read_only = on").await?;
        let settings = old.data_dir().parent().context("a folder")?.join("settings");
        std::fs::create_dir(&settings)?;
        let data = old.data_dir().display().to_string();
        let text = format!(
            "data_directory = '{data}'\nhba_file = '{data}/pg_hba.conf'\nident_file = '{data}/pg_ident.conf'\n\
             listen_addresses = '127.0.0.1'\nunix_socket_directories = ''\nport = {}\nfsync = off\n\
             wal_level = replica\nmax_connections = 50\nshared_buffers = 16MB\nwal_retrieve_retry_interval = 100ms\n\
             wal_log_hints = {wal_log_hints}\n",
            old.port()
        );
        std::fs::write(settings.join("postgresql.conf"), text)?;
        for path in [&settings, &settings.join("postgresql.conf")] {
            chown_to_postgres(path)?;
        }
        Ok(Self { old, new, settings })
    }

    fn follow(&self, extra: Value) -> Result<(Vec<tempfile::NamedTempFile>, ActionUnderTest)> {
        let (file, source) = secret_file(&self.new.url())?;
        let params = merged(
            json!({
                "source": source, "data_directory": self.old.data_dir(), "bin_directory": bin_dir(),
                "config_directory": self.settings, "slot": "old",
            }),
            extra,
        );
        let (url, step) = postgres_action("follow", &self.old.url(), params)?;
        Ok((vec![file, url], step))
    }

    fn sibling_dir(&self, suffix: &str) -> PathBuf {
        PathBuf::from(format!("{}{suffix}", self.old.data_dir().display()))
    }

    /// Writes a row on the new primary and checks with `psql` that the old primary's slot is active.
    fn assert_streaming(&self) -> Result<()> {
        psql(&self.new.url(), "INSERT INTO orders VALUES (3)")?;
        let sql = "SELECT slot_name || ' ' || active FROM pg_replication_slots WHERE slot_name = 'old'";
        assert_eq!(psql(&self.new.url(), sql)?, "old true");
        Ok(())
    }

    async fn wait_for_catch_up(&self) -> Result<()> {
        fleet::eventually(crate::actions::WAIT_TIMEOUT, "the rows to arrive", async || {
            let rows = psql(&self.old.url(), "SELECT string_agg(id::text, ' ' ORDER BY id) FROM orders")?;
            ensure!(rows == "1 2 3", "{rows}");
            Ok(())
        })
        .await
    }
}

fn pg_version(dir: &Path) -> Result<String> {
    Ok(std::fs::read_to_string(dir.join("PG_VERSION"))?.trim().to_owned())
}

#[tokio::test]
async fn diverged_primary_is_rewound_and_follows() -> Result<()> {
    let mut fixture = Fixture::diverged("on").await?;
    let (_files, step) = fixture.follow(json!({}))?;
    // A running primary is not touched.
    let reason = expect_impossible(step.observe().await)?;
    ensure!(reason.contains("stop it first"), "{reason}");
    expect_refused(step.apply().await, false)?;
    assert_eq!(psql(&fixture.old.url(), "SELECT count(*) FROM orders")?, "2");
    fixture.old.kill9();

    let (_denied_files, denied) = fixture.follow(json!({}))?;
    denied.overtaken().apply().await.expect_err("overtaken");
    ensure!(!fixture.old.data_dir().join("standby.signal").exists(), "rewound without a permit");
    step.run().await?;
    expect_done(step.observe().await)?;
    fixture.assert_streaming()?;
    fixture.wait_for_catch_up().await?;
    assert_eq!(psql(&fixture.old.url(), "SELECT pg_is_in_recovery()")?, "t");
    assert_eq!(psql(&fixture.old.url(), "SHOW default_transaction_read_only")?, "off", "an old fence is lifted");
    assert_eq!(psql(&fixture.old.url(), "SHOW primary_slot_name")?, "old");
    ensure!(psql(&fixture.old.url(), "SHOW primary_conninfo")?.contains(PASSWORD), "as pg_basebackup -R does");
    // A wrong replication setting is detected and repaired without a restart.
    psql(&fixture.old.url(), "ALTER SYSTEM SET primary_slot_name = 'standby'")?;
    psql(&fixture.old.url(), "SELECT pg_reload_conf()")?;
    fleet::eventually(crate::actions::WAIT_TIMEOUT, "it to be seen", async || {
        expect_not_done(step.observe().await).map(drop)
    })
    .await?;
    expect_accepted(step.apply().await)?;
    step.verify().await?;
    expect_refused(step.compensate(&Value::Null).await, false)?;
    Ok(())
}

/// Both servers were promoted from timeline 1, so each has its own timeline 2 and `pg_rewind` finds nothing to do.
#[tokio::test]
async fn duplicate_timeline_forces_base_backup_and_keeps_old_data() -> Result<()> {
    for is_running_standby in [false, true] {
        let mut fixture = Fixture::diverged("on").await?;
        let signal = fixture.old.data_dir().join("standby.signal");
        fixture.old.stop().await?;
        std::fs::write(&signal, "")?;
        fixture.old.restart().await?;
        fixture.old.promote().await?;
        fixture.old.stop().await?;
        if is_running_standby {
            std::fs::write(&signal, "")?;
            fixture.old.restart().await?;
        }
        let (_files, step) = fixture.follow(json!({}))?;
        step.run().await?;
        fixture.assert_streaming()?;
        fixture.wait_for_catch_up().await?;
        ensure!(fixture.sibling_dir(".failoverd-old").join("PG_VERSION").exists(), "{is_running_standby}");
    }
    Ok(())
}

#[tokio::test]
async fn synchronous_standby_names_is_cleared() -> Result<()> {
    let mut fixture = Fixture::diverged("on").await?;
    fixture.old.sql("ALTER SYSTEM SET synchronous_standby_names = 'standby'").await?;
    fixture.old.kill9();
    let (_files, step) = fixture.follow(json!({}))?;
    step.run().await?;
    assert_eq!(psql(&fixture.old.url(), "SHOW synchronous_standby_names")?, "");
    Ok(())
}

/// A planned switchover: the old primary rejoins before the new one's first checkpoint, and both keep their settings in
/// their data directories.
#[tokio::test]
async fn follows_right_after_promotion_and_keeps_own_settings() -> Result<()> {
    let settings =
        [("wal_log_hints", "on"), ("checkpoint_timeout", "1h"), ("work_mem", "5MB"), ("wal_keep_size", "64MB")]
            .map(|(k, v)| (k.into(), v.into()));
    let mut old = Postgres::primary(PgOptions { settings: settings.into(), ..PgOptions::default() }).await?;
    old.sql("CREATE TABLE orders AS SELECT generate_series(1, 20000) AS id").await?;
    let standby_settings = vec![("work_mem".to_owned(), "9MB".to_owned())];
    let new = old.standby(StandbyOptions { settings: standby_settings, ..StandbyOptions::default() }).await?;
    new.promote().await?;
    old.stop().await?;
    let (_file, source) = secret_file(&new.url())?;
    let params = json!({ "source": source, "data_directory": old.data_dir(), "bin_directory": bin_dir() });
    let (_url, step) = postgres_action("follow", &old.url(), params)?;
    let fixture = Fixture { settings: old.data_dir(), old, new };
    step.run().await?;
    psql(&fixture.new.url(), "INSERT INTO orders VALUES (0)")?;
    fleet::eventually(crate::actions::WAIT_TIMEOUT, "the row to arrive", async || {
        let rows = psql(&fixture.old.url(), "SELECT count(*) FROM orders WHERE id = 0")?;
        ensure!(rows == "1", "{rows}");
        Ok(())
    })
    .await?;
    assert_eq!(psql(&fixture.old.url(), "SHOW work_mem")?, "5MB");
    let slots = psql(&fixture.old.url(), "SELECT count(*) FROM pg_replication_slots")?;
    assert_eq!(slots, "0", "the one that the new primary read from held back log for ever");
    ensure!(!fixture.sibling_dir(".failoverd-settings").exists());
    Ok(())
}

#[tokio::test]
async fn crash_after_rewind_does_not_start_second_primary() -> Result<()> {
    let mut fixture = Fixture::diverged("on").await?;
    fixture.old.kill9();
    let (_files, step) = fixture.follow(json!({ "start": ["/bin/false"] }))?;
    expect_not_done(step.observe().await)?;
    let outcome = format!("{:?}", step.apply().await);
    ensure!(outcome.contains("Unknown") && outcome.contains("false ended with 1"), "{outcome}");
    ensure!(fixture.old.data_dir().join("standby.signal").exists(), "rewound");
    expect_not_done(step.observe().await)?;
    // After a restart, the step continues from that state.
    let (_files, step) = fixture.follow(json!({}))?;
    step.run().await?;
    fixture.assert_streaming()?;
    fixture.wait_for_catch_up().await
}

#[tokio::test]
async fn base_backup_fallback_requires_opt_in() -> Result<()> {
    let mut fixture = Fixture::diverged("off").await?;
    fixture.old.kill9();
    let (_files, step) = fixture.follow(json!({}))?;
    expect_not_done(step.observe().await)?;
    let reason = expect_refused(step.apply().await, false)?;
    ensure!(reason.contains("on_diverged") && reason.contains("wal_log_hints"), "{reason}");
    ensure!(!fixture.old.data_dir().join("standby.signal").exists() && !fixture.sibling_dir(".failoverd-old").exists());

    let (_files, step) = fixture.follow(json!({ "on_diverged": "base_backup" }))?;
    step.run().await?;
    fixture.assert_streaming()?;
    fixture.wait_for_catch_up().await?;
    assert_eq!(pg_version(&fixture.sibling_dir(".failoverd-old"))?, "15", "what was there is kept");
    ensure!(!fixture.sibling_dir(".failoverd-new").exists() && !fixture.sibling_dir(".failoverd-ready").exists());
    Ok(())
}

#[tokio::test]
async fn invalid_source_or_paths_are_refused() -> Result<()> {
    let mut fixture = Fixture::diverged("on").await?;
    fixture.old.kill9();
    let other = Postgres::primary(PgOptions::default()).await?;
    let standby =
        fixture.new.standby(StandbyOptions { name: Some("third".into()), ..StandbyOptions::default() }).await?;
    let (_other_file, other_url) = secret_file(&other.url())?;
    let (_standby_file, standby_url) = secret_file(&standby.url())?;
    let (_wrong_file, wrong_password) = secret_file(&fixture.new.url().replace(PASSWORD, crate::actions::CANARY))?;
    let empty = tempfile::tempdir()?;
    for (extra, expected) in [
        (json!({ "source": other_url }), "another cluster"),
        (json!({ "source": standby_url }), "in recovery"),
        (json!({ "source": wrong_password }), "password authentication failed"),
        (json!({ "slot": "none" }), "no slot none"),
        (json!({ "data_directory": empty.path() }), "not a data directory"),
        (json!({ "bin_directory": "/no/where" }), "cannot start /no/where/pg_controldata"),
    ] {
        let (_files, step) = fixture.follow(extra)?;
        let reason = expect_impossible(step.observe().await)?;
        ensure!(reason.contains(expected), "{reason}");
        expect_refused(step.apply().await, false)?;
        assert_eq!(step.permits.request_count(), 0);
    }
    drop(fixture.new.stop().await);
    let (_files, step) = fixture.follow(json!({}))?;
    ensure!(matches!(step.observe().await, Observed::Unknown { .. }));
    expect_refused(step.apply().await, true)?;
    Ok(())
}
