//! `postgres.fence`.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;

use crate::actions::expect_not_yet;
use crate::actions::postgres::sql::{postgres_action, psql};
use crate::actions::{
    CANARY, WAIT_TIMEOUT, expect_accepted, expect_done, expect_impossible, expect_not_done, expect_refused,
    expect_unobservable,
};
use fleet::child::{Proc, command};
use fleet::eventually;
use fleet::inject::proxy::{Mode, Proxy};
use fleet::servers::postgres::{PASSWORD, PgOptions, Postgres, StandbyOptions};

/// Starts a client that writes and then keeps its transaction open.
async fn start_open_transaction(server: &Postgres, url: &str) -> Result<Proc> {
    let log = tempfile::NamedTempFile::new()?;
    let mut client = command("psql");
    client.args(["-XAtq", "-d", url, "-c", "BEGIN; INSERT INTO orders VALUES (1); SELECT pg_sleep(120)"]);
    let client = Proc::start("psql", client, log.path())?;
    eventually(WAIT_TIMEOUT, "the client to be at work", async || {
        let sql = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
        ensure!(psql(&server.url(), sql)? != "0", "not yet");
        Ok(())
    })
    .await?;
    Ok(client)
}

#[tokio::test]
async fn fenced_primary_rejects_writes_and_keeps_streaming() -> Result<()> {
    let server = Postgres::primary(PgOptions::default()).await?;
    let standby = server.standby(StandbyOptions::default()).await?;
    server.sql("CREATE TABLE orders (id int)").await?;
    let mut client = start_open_transaction(&server, &server.url()).await?;
    let id = server.system_identifier().await?;
    let (_file, step) = postgres_action("fence", &server.url(), json!({ "system_identifier": id }))?;
    let (_denied_file, denied) = postgres_action("fence", &server.url(), json!({}))?;
    denied.overtaken().apply().await.expect_err("overtaken");
    assert_eq!(psql(&server.url(), "SHOW default_transaction_read_only")?, "off");
    ensure!(client.is_running(), "ended without a permit");
    ensure!(expect_not_yet(step.verify_once().await)?.contains("default_transaction_read_only is off"));

    let prior_state = expect_not_done(step.observe().await)?;
    expect_accepted(step.apply().await)?;
    let evidence = step.verify().await?;
    ensure!(evidence.contains("a write was refused: ") && evidence.contains("read-only transaction"), "{evidence}");
    expect_done(step.observe().await)?;
    // Check independently: the open transaction is gone, a new write is rejected, and the standby still streams.
    client.wait_exit(WAIT_TIMEOUT).await?;
    let error = psql(&server.url(), "INSERT INTO orders VALUES (2)").expect_err("fenced");
    ensure!(error.to_string().contains("read-only transaction"), "{error}");
    assert_eq!(psql(&server.url(), "SELECT count(*) FROM orders")?, "0");
    server.wait_streaming("standby", "async").await?;
    assert_eq!(psql(&server.url(), "SELECT count(*) FROM pg_class WHERE relname LIKE 'failoverd%'")?, "0");
    // The fence does not propagate to the standby.
    standby.promote().await?;
    psql(&standby.url(), "INSERT INTO orders VALUES (3)")?;

    expect_accepted(step.compensate(&prior_state).await)?;
    eventually(WAIT_TIMEOUT, "writes to be taken again", async || {
        psql(&server.url(), "INSERT INTO orders VALUES (4)").map(drop)
    })
    .await?;
    let restored_state = expect_not_done(step.observe().await)?;
    assert_eq!(restored_state, prior_state, "as it stood before");
    Ok(())
}

/// This limitation is documented on the action's page.
#[tokio::test]
async fn explicit_read_write_transaction_bypasses_fence() -> Result<()> {
    let server = Postgres::primary(PgOptions::default()).await?;
    server.sql("CREATE TABLE orders (id int)").await?;
    let (_file, step) = postgres_action("fence", &server.url(), json!({}))?;
    step.run().await?;
    psql(&server.url(), "BEGIN READ WRITE; INSERT INTO orders VALUES (1); COMMIT")?;
    psql(&server.url(), "INSERT INTO orders VALUES (2)").expect_err("fenced");
    Ok(())
}

#[tokio::test]
async fn partial_fence_after_crash_is_detected() -> Result<()> {
    let server = Postgres::primary(PgOptions::default()).await?;
    server.sql("CREATE TABLE orders (id int)").await?;
    let (_file, step) = postgres_action("fence", &server.url(), json!({}))?;
    let prior_state = expect_not_done(step.observe().await)?;
    // After ALTER SYSTEM, before the reload.
    psql(&server.url(), "ALTER SYSTEM SET default_transaction_read_only = on")?;
    expect_not_done(step.observe().await)?;
    // After the reload, before sessions are terminated: the client's transaction is still open.
    let mut client = start_open_transaction(&server, &server.url()).await?;
    psql(&server.url(), "SELECT pg_reload_conf()")?;
    eventually(WAIT_TIMEOUT, "the setting to be read", async || {
        ensure!(psql(&server.url(), "SHOW default_transaction_read_only")? == "on", "not yet");
        Ok(())
    })
    .await?;
    let partial_state = expect_not_done(step.observe().await)?;
    assert_ne!(partial_state, prior_state, "an undo must not take it for untouched");
    ensure!(expect_not_yet(step.verify_once().await)?.contains("1 older sessions"));
    expect_accepted(step.apply().await)?;
    client.wait_exit(WAIT_TIMEOUT).await?;
    step.verify().await?;
    Ok(())
}

/// The second reload stands for a login that was under way at the first.
#[tokio::test]
async fn session_that_the_fence_has_missed_is_ended_too() -> Result<()> {
    let server = Postgres::primary(PgOptions::default()).await?;
    server.sql("CREATE TABLE orders (id int)").await?;
    let (_file, step) = postgres_action("fence", &server.url(), json!({}))?;
    step.run().await?;
    let writable = format!("{}&options=-c%20default_transaction_read_only%3Doff", server.url());
    let mut client = start_open_transaction(&server, &writable).await?;
    psql(&server.url(), "SELECT pg_reload_conf()")?;
    eventually(WAIT_TIMEOUT, "the reload", async || expect_not_done(step.observe().await).map(drop)).await?;
    step.verify().await?;
    client.wait_exit(WAIT_TIMEOUT).await.map(drop)
}

#[tokio::test]
async fn unverifiable_fence_is_never_reported_done() -> Result<()> {
    let server = Postgres::primary(PgOptions::default()).await?;
    let standby = server.standby(StandbyOptions::default()).await?;
    let (_file, step) = postgres_action("fence", &standby.url(), json!({}))?;
    let reason = expect_impossible(step.observe().await)?;
    ensure!(reason.contains("it is a standby"), "{reason}");
    expect_refused(step.apply().await, false)?;
    let (_file, step) = postgres_action("fence", &server.url(), json!({ "system_identifier": "7000000000000000001" }))?;
    ensure!(expect_impossible(step.observe().await)?.contains("another cluster"));

    server.sql("CREATE ROLE app LOGIN").await?;
    server.sql("ALTER ROLE app SET default_transaction_read_only = off").await?;
    let (_file, step) = postgres_action("fence", &server.url(), json!({}))?;
    let reason = expect_impossible(step.observe().await)?;
    ensure!(reason.contains("role app"), "{reason}");
    server.sql("ALTER ROLE app RESET default_transaction_read_only").await?;

    let proxy = Proxy::to_port(server.port()).await?;
    let (_file, step) = postgres_action("fence", &server.url_through(proxy.port()), json!({}))?;
    let step = step.with_timeout(Duration::from_secs(5));
    for mode in [Mode::Refuse, Mode::Reset, Mode::Blackhole] {
        proxy.set(mode).await?;
        expect_unobservable(step.observe().await)?;
        expect_refused(step.apply().await, true)?;
        expect_not_yet(step.verify_once().await)?;
    }
    assert_eq!(step.permits.request_count(), 0);
    // Connection options that make only failoverd's own sessions read-only do not count as a fence.
    let read_only_url = format!("{}&options=-cdefault_transaction_read_only%3Don", server.url());
    let (_file, step) = postgres_action("fence", &read_only_url, json!({}))?;
    expect_not_done(step.observe().await)?;
    let (_file, step) = postgres_action("fence", &server.url().replace(PASSWORD, CANARY), json!({}))?;
    expect_impossible(step.observe().await)?;
    // A user that cannot see other sessions cannot confirm the fence.
    psql(&server.url(), "CREATE ROLE low LOGIN PASSWORD 'low-pw-1'")?;
    let unprivileged_url = server.url().replace(&format!("postgres:{PASSWORD}"), "low:low-pw-1");
    psql(&server.url(), "ALTER SYSTEM SET default_transaction_read_only = on")?;
    psql(&server.url(), "SELECT pg_reload_conf()")?;
    let (_file, step) = postgres_action("fence", &unprivileged_url, json!({}))?;
    expect_not_done(step.observe().await)?;
    Ok(())
}

/// As on Amazon RDS, which withholds `ALTER SYSTEM`.
#[tokio::test]
async fn user_without_alter_system_is_not_ready() -> Result<()> {
    let server = Postgres::primary(PgOptions::default()).await?;
    server.sql(&format!("CREATE ROLE managed LOGIN PASSWORD '{PASSWORD}' IN ROLE pg_monitor")).await?;
    let mut url = url::Url::parse(&server.url())?;
    ensure!(url.set_username("managed").is_ok());
    let (_file, step) = postgres_action("fence", url.as_str(), json!({}))?;
    ensure!(step.not_ready_reasons().await.contains("use rds.fence"));
    server.sql("GRANT ALTER SYSTEM ON PARAMETER default_transaction_read_only TO managed").await?;
    assert_eq!(step.not_ready_reasons().await, "");
    Ok(())
}

/// Each manager is stood in for by a session with the name that it connects under.
#[tokio::test]
async fn managed_server_is_refused_with_the_right_way() -> Result<()> {
    let server = Postgres::primary(PgOptions::default()).await?;
    let (_file, step) = postgres_action("fence", &server.url(), json!({ "allow_standby": true }))?;
    let promotion = json!({ "statement": "SELECT pg_promote()", "read_only": false });
    let (_sql_file, by_sql) = postgres_action("sql", &server.url(), promotion)?;
    let mut sessions = Vec::new();
    // In reverse order of precedence, so that the sessions can stay.
    for (name, remedy) in [
        ("repmgr", "repmgr service pause"),
        ("pg_autoctl", "pg_autoctl stop"),
        ("cnpg-instance-manager", "cloudnativepg.fence"),
        ("Patroni", "patroni.fence"),
    ] {
        let url = format!("{}&application_name={name}", server.url());
        let (client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await?;
        tokio::spawn(connection);
        sessions.push(client);
        ensure!(step.not_ready_reasons().await.contains(remedy), "{name}");
        ensure!(expect_impossible(step.observe().await)?.contains(remedy), "{name}");
        ensure!(expect_refused(step.apply().await, false)?.contains(remedy), "{name}");
        expect_impossible(by_sql.observe().await)?;
    }
    assert_eq!(psql(&server.url(), "SHOW default_transaction_read_only")?, "off");
    Ok(())
}

/// Before PostgreSQL 17, CloudNativePG makes the file read-only.
#[tokio::test]
async fn refused_setting_fails_with_the_reason_of_the_server() -> Result<()> {
    let server = Postgres::primary(PgOptions::default()).await?;
    let read_only = std::os::unix::fs::PermissionsExt::from_mode(0o400);
    std::fs::set_permissions(server.data_dir().join("postgresql.auto.conf"), read_only)?;
    let (_file, step) = postgres_action("fence", &server.url(), json!({}))?;
    ensure!(expect_refused(step.apply().await, false)?.contains("postgresql.auto.conf"));
    Ok(())
}
