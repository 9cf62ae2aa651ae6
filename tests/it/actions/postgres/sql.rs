//! `postgres.sql` and `postgres.verify_write`. Their effects are checked with `psql`.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use providers::ActionConfig;
use serde_json::{Value, json};

use crate::actions::expect_not_yet;
use crate::actions::{
    ActionUnderTest, CANARY, WAIT_TIMEOUT, clients, expect_accepted, expect_done, expect_impossible, expect_not_done,
    expect_refused, expect_unknown, expect_unobservable, secret_file,
};
use fleet::child::command;
use fleet::eventually;
use fleet::inject::proxy::{Mode, Proxy};
use fleet::merged;
use fleet::servers::postgres::{PgOptions, Postgres, StandbyOptions};
use kernel::model::{Applied, EffectKind, Observed, Outputs, Repeat, Verified};

/// Runs `sql` with `psql`, an independent client, and returns its output.
pub fn psql(url: &str, sql: &str) -> Result<String> {
    let output = command("psql").args(["-XAtq", "-v", "ON_ERROR_STOP=1", "-d", url, "-c", sql]).output()?;
    ensure!(output.status.success(), "psql: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

/// Builds a PostgreSQL action whose URL is a secret reference.
pub fn postgres_action(operation: &str, url: &str, extra: Value) -> Result<(tempfile::NamedTempFile, ActionUnderTest)> {
    let (file, url) = secret_file(url)?;
    let params = merged(json!({ "url": url }), extra);
    Ok((file, ActionUnderTest::new(&format!("postgres.{operation}"), params, &Arc::new(clients()))))
}

/// Expects a read-only check to pass, and returns its evidence and outputs.
pub async fn expect_check_outputs(step: &ActionUnderTest) -> Result<(String, Outputs)> {
    let observed = step.observe().await;
    ensure!(matches!(observed, Observed::InProgress { .. }), "a look has nothing to apply: {observed:?}");
    match step.verify_once().await {
        Verified::Yes { evidence, outputs } => Ok((evidence, outputs)),
        other => anyhow::bail!("not `Yes`: {other:?}"),
    }
}

async fn start_shop_db() -> Result<Postgres> {
    let server = Postgres::primary(PgOptions::default()).await?;
    server.sql("CREATE TABLE companies (id int PRIMARY KEY, name text)").await?;
    server.sql("INSERT INTO companies SELECT i, 'c' || i FROM generate_series(1, 10) i").await?;
    Ok(server)
}

#[tokio::test]
async fn query_check_passes_when_result_matches() -> Result<()> {
    let server = start_shop_db().await?;
    let count = "SELECT COUNT(*) FROM companies;";
    for (extra, value) in [
        (json!({ "statement": "SELECT 1" }), "1"),
        (json!({ "statement": count, "expect": "10" }), "10"),
        (json!({ "statement": count, "at_least": 10, "at_most": 10.5, "rows": 1 }), "10"),
        (json!({ "statement": "-- all\n/* of them */ SELECT id FROM companies ORDER BY id", "rows": 10 }), "1"),
        (json!({ "statement": "SELECT repeat('x', 5000)" }), &"x".repeat(1000)),
        (json!({ "statement": "SELECT id FROM companies WHERE false", "rows": 0 }), ""),
        (json!({ "statement": "SELECT null" }), ""),
        (json!({ "statement": ["SELECT 1", "SELECT pg_is_in_recovery()"], "expect": "f" }), "f"),
        (json!({ "statement": "SHOW wal_level", "expect": "replica" }), "replica"),
    ] {
        let (_file, step) = postgres_action("sql", &server.url(), extra.clone())?;
        let (_, outputs) = expect_check_outputs(&step).await.with_context(|| extra.to_string())?;
        assert_eq!(outputs["value"], value, "{extra}");
        expect_refused(step.apply().await, false)?;
        assert_eq!(step.permits.request_count(), 0);
    }
    for (extra, expected) in [
        (json!({ "statement": count, "expect": "11" }), "and not \"11\""),
        (json!({ "statement": count, "at_least": 11 }), "10 is less than 11"),
        (json!({ "statement": count, "at_most": 9 }), "10 is more than 9"),
        (json!({ "statement": "SELECT 'x'", "at_most": 9 }), "not a number"),
        (json!({ "statement": "SELECT 'NaN'", "at_most": 9 }), "not a number"),
        (json!({ "statement": "SELECT 1 WHERE false", "expect": "1" }), "and not \"1\""),
        (json!({ "statement": count, "rows": 2 }), "1 rows, and not 2"),
        (json!({ "statement": "SELECT * FROM nowhere" }), "does not exist"),
        (json!({ "statement": "SELECT 1; SELECT 2" }), "cannot insert multiple commands"),
        (json!({ "statement": "SELECT pg_sleep(20)", "statement_timeout": "200ms" }), "statement timeout"),
        (json!({ "statement": "WITH d AS (DELETE FROM companies RETURNING 1) SELECT 1 FROM d" }), "read-only"),
    ] {
        let (_file, step) = postgres_action("sql", &server.url(), extra.clone())?;
        match step.verify_once().await {
            Verified::NotYet { evidence } | Verified::Failed { reason: evidence } => {
                ensure!(evidence.contains(expected), "{extra}: {evidence}");
            }
            other => panic!("{extra}: {other:?}"),
        }
    }
    let (_file, step) = postgres_action("sql", &server.url(), json!({ "statement": "SELECT FROM FROM" }))?;
    match step.verify_once().await {
        Verified::Failed { reason } => ensure!(reason.contains("syntax error"), "{reason}"),
        other => panic!("waiting does not help: {other:?}"),
    }
    assert_eq!(psql(&server.url(), "SELECT count(*) FROM companies")?, "10");
    Ok(())
}

/// The server infers the type of each parameter: <https://www.postgresql.org/docs/current/sql-prepare.html>.
#[tokio::test]
async fn parameters_are_bound() -> Result<()> {
    let server = start_shop_db().await?;
    let add = ["INSERT INTO companies VALUES ($1, $2)", "UPDATE companies SET name = name || $2 WHERE id = $1"];
    for (id, name) in [(21, "Conan O'Brien"), (22, "x'), (23, 'y"), (24, r"a\'b"), (25, "$1")] {
        let extra =
            json!({ "statement": add, "parameters": [id, name], "read_only": false, "idempotent": true, "rows": 1 });
        let (_file, step) = postgres_action("sql", &server.url(), extra)?;
        ensure!(matches!(step.apply().await?, Applied::Accepted { .. }), "{name}");
        let extra = json!({ "statement": "SELECT name FROM companies WHERE id = $1", "parameters": [id] });
        let (_file, step) = postgres_action("sql", &server.url(), extra)?;
        assert_eq!(expect_check_outputs(&step).await?.1["value"], format!("{name}{name}"));
    }
    assert_eq!(psql(&server.url(), "SELECT count(*) FROM companies")?, "14");
    let extra = json!({ "statement": "SELECT $1::int + $2::int", "parameters": [1] });
    let (_file, step) = postgres_action("sql", &server.url(), extra)?;
    match step.verify_once().await {
        Verified::Failed { reason } => ensure!(reason.contains("names $2, and `parameters` has 1"), "{reason}"),
        other => panic!("it was asked: {other:?}"),
    }
    Ok(())
}

#[tokio::test]
async fn query_check_waits_for_match_on_standby() -> Result<()> {
    let server = start_shop_db().await?;
    let standby = server.standby(StandbyOptions::default()).await?;
    let extra = json!({ "statement": "SELECT count(*) FROM companies", "expect": "11" });
    let (_file, step) = postgres_action("sql", &standby.url(), extra)?;
    expect_not_yet(step.verify_once().await)?;
    psql(&server.url(), "INSERT INTO companies VALUES (11, 'new')")?;
    step.verify().await?;
    Ok(())
}

#[tokio::test]
async fn change_is_committed_once_and_detected_by_done_when() -> Result<()> {
    let server = start_shop_db().await?;
    let extra = json!({
        "statement": ["CREATE TABLE blocked (who text)", "INSERT INTO blocked VALUES ('a'), ('b')"],
        "read_only": false, "rows": 2, "done_when": "SELECT to_regclass('blocked') IS NOT NULL",
    });
    let (_file, step) = postgres_action("sql", &server.url(), extra.clone())?;
    let (_denied_file, denied) = postgres_action("sql", &server.url(), extra)?;
    denied.overtaken().apply().await.expect_err("overtaken");
    assert_eq!(psql(&server.url(), "SELECT to_regclass('blocked') IS NULL")?, "t");
    step.run().await?;
    assert_eq!(psql(&server.url(), "SELECT count(*) FROM blocked")?, "2");
    expect_done(step.observe().await)?;

    // The statements share one transaction: when the second fails, the first is rolled back.
    let extra = json!({
        "statement": ["DELETE FROM companies", "INSERT INTO nowhere VALUES (1)"], "read_only": false, "idempotent": true,
    });
    let (_file, step) = postgres_action("sql", &server.url(), extra)?;
    ensure!(matches!(step.observe().await, Observed::Unobservable));
    expect_refused(step.apply().await, false)?;
    // An unexpected row count causes a rollback.
    let extra = json!({ "statement": "DELETE FROM companies", "read_only": false, "rows": 9 });
    let (_file, step) = postgres_action("sql", &server.url(), extra)?;
    let reason = expect_refused(step.apply().await, false)?;
    ensure!(reason.contains("rolled back: 10 rows, and not 9"), "{reason}");
    // Neither failure left a partial change.
    assert_eq!(psql(&server.url(), "SELECT count(*) FROM companies")?, "10");
    // A held lock causes a retryable refusal.
    let mut holder = command("psql")
        .args(["-XAtq", "-d", &server.url(), "-c", "BEGIN; LOCK companies; SELECT pg_sleep(30)"])
        .spawn()?;
    eventually(WAIT_TIMEOUT, "the lock to be held", async || {
        let held = psql(&server.url(), "SELECT count(*) FROM pg_locks WHERE mode = 'AccessExclusiveLock' AND granted")?;
        ensure!(held != "0", "{held}");
        Ok(())
    })
    .await?;
    let extra = json!({ "statement": "UPDATE companies SET name = ''", "read_only": false, "lock_timeout": "100ms" });
    let (_file, step) = postgres_action("sql", &server.url(), extra)?;
    let reason = expect_refused(step.apply().await, true)?;
    ensure!(reason.contains("lock timeout"), "{reason}");
    holder.kill()?;
    holder.wait()?;
    Ok(())
}

#[tokio::test]
async fn lost_response_is_unknown_and_resolved_by_observation() -> Result<()> {
    let server = start_shop_db().await?;
    let proxy = Proxy::to_port(server.port()).await?;
    let extra = json!({
        "statement": "INSERT INTO companies SELECT 11, 'done' FROM pg_advisory_xact_lock(1)", "read_only": false,
        "done_when": "SELECT count(*) = 1 FROM companies WHERE name = 'done'",
    });
    let (_file, step) = postgres_action("sql", &server.url_through(proxy.port()), extra)?;
    let step = step.with_timeout(Duration::from_secs(5));
    // The lock holds the statement until its response is certain to be lost, however slow this test is.
    let (holder, connection) = tokio_postgres::connect(&server.url(), tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    holder.batch_execute("SELECT pg_advisory_lock(1)").await?;
    let drop_responses = async {
        eventually(WAIT_TIMEOUT, "the statement to wait for the lock", async || {
            ensure!(
                !holder
                    .query("SELECT FROM pg_locks WHERE locktype = 'advisory' AND NOT granted", &[])
                    .await?
                    .is_empty()
            );
            Ok(())
        })
        .await?;
        proxy.set(Mode::DropResponses).await?;
        anyhow::Ok(holder.batch_execute("SELECT pg_advisory_unlock(1)").await?)
    };
    let (applied, lost) = tokio::join!(step.apply(), drop_responses);
    lost?;
    expect_unknown(applied)?;
    proxy.set(Mode::Pass).await?;
    // The COMMIT was never sent. Observation shows that, and the statement is run again.
    expect_not_done(step.observe().await)?;
    assert_eq!(psql(&server.url(), "SELECT count(*) FROM companies")?, "10");
    expect_accepted(step.apply().await)?;
    step.verify().await?;
    assert_eq!(psql(&server.url(), "SELECT count(*) FROM companies")?, "11");
    proxy.set(Mode::Refuse).await?;
    expect_unobservable(step.observe().await)?;
    expect_refused(step.apply().await, true)?;
    let wrong_password_url = server.url().replace(fleet::servers::postgres::PASSWORD, CANARY);
    let (_file, step) = postgres_action(
        "sql",
        &wrong_password_url,
        json!({ "statement": "SELECT 1", "read_only": false, "done_when": "SELECT true" }),
    )?;
    expect_impossible(step.observe().await)?;
    Ok(())
}

#[test]
fn mutating_statement_in_read_only_step_fails_validation() {
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let describe_spec = |extra: Value| {
        let params = merged(json!({ "url": "postgresql://db.example/shop" }), extra);
        let config: ActionConfig =
            serde_json::from_value(json!({ "postgres": { "sql": params } })).expect("it is read");
        let spec = config.to_spec().expect("a specification");
        let describe_spec = providers::registry::build(&spec, &Arc::new(clients()));
        (spec.effect, spec.repeat, describe_spec.err().map(|error| error.to_string()))
    };
    let read_only_spec = (EffectKind::Verify, Repeat::ByObservation, None);
    assert_eq!(describe_spec(json!({ "statement": "SELECT 1" })), read_only_spec);
    let change = |extra: Value| {
        let params = merged(json!({ "statement": "DELETE FROM x", "read_only": false }), extra);
        describe_spec(params)
    };
    assert_eq!(change(json!({})), (EffectKind::Call, Repeat::Never, None));
    assert_eq!(change(json!({ "idempotent": true })), (EffectKind::Call, Repeat::AtLeastOnce, None));
    assert_eq!(change(json!({ "done_when": "SELECT true" })), (EffectKind::Call, Repeat::ByObservation, None));
    for (extra, expected) in [
        (json!({ "statement": "DELETE FROM x" }), "DELETE is not read-only"),
        (json!({ "statement": "/* SELECT */ drop table x" }), "DROP is not read-only"),
        (json!({ "statement": "COPY x TO PROGRAM 'sh'" }), "COPY is not read-only"),
        (json!({ "statement": "SELECT PG_Promote()" }), "`pg_promote` changes the server"),
        (json!({ "statement": "" }), "empty"),
        (json!({ "statement": [] }), "no statement"),
        (json!({ "statement": ["COMMIT", "SELECT 1"], "read_only": false }), "COMMIT controls the transaction"),
        (json!({ "statement": "SELECT 1", "idempotent": true }), "this step is read-only"),
        (json!({ "statement": "DELETE FROM x", "read_only": false, "done_when": "DELETE FROM x" }), "not a query"),
    ] {
        let reason = describe_spec(extra.clone()).2.unwrap_or_else(|| panic!("{extra} was taken"));
        assert!(reason.contains(expected), "{extra}: {reason}");
    }
}

#[tokio::test]
async fn verify_write_commits_reads_back_and_leaves_no_rows() -> Result<()> {
    let server = Postgres::primary(PgOptions::default()).await?;
    let standby = server.standby(StandbyOptions::default()).await?;
    server
        .sql("CREATE TABLE health_check (timestamp timestamptz NOT NULL, status text CHECK (status <> 'bad'))")
        .await?;
    let id = server.system_identifier().await?;
    let extra = json!({
        "table": "public.health_check", "row": { "timestamp": "now", "status": "it's a \\ test" }, "system_identifier": id,
    });
    let (_file, step) = postgres_action("verify_write", &server.url(), extra)?;
    let (evidence, _) = expect_check_outputs(&step).await?;
    for expected in
        ["a write was committed at ", "read back as committed", "accepted a row, which was read back and rolled back"]
    {
        ensure!(evidence.contains(expected), "{evidence}");
    }
    assert_eq!(psql(&server.url(), "SELECT count(*) FROM health_check")?, "0");
    assert_eq!(psql(&server.url(), "SELECT count(*) FROM pg_class WHERE relname LIKE 'failoverd%'")?, "0");
    expect_refused(step.apply().await, false)?;

    let (_file, step) = postgres_action("verify_write", &standby.url(), json!({}))?;
    ensure!(expect_not_yet(step.verify_once().await)?.contains("in recovery"));
    for (extra, expected) in [
        (json!({ "system_identifier": "7000000000000000001" }), "another cluster"),
        (json!({ "table": "nowhere" }), "does not exist"),
        (json!({ "table": "health_check" }), "null value"),
        (json!({ "table": "health_check", "row": { "timestamp": "now", "status": "bad" } }), "check constraint"),
    ] {
        let (_file, step) = postgres_action("verify_write", &server.url(), extra)?;
        let evidence = expect_not_yet(step.verify_once().await)?;
        ensure!(evidence.contains(expected), "{evidence}");
    }
    psql(&server.url(), "ALTER SYSTEM SET default_transaction_read_only = on")?;
    psql(&server.url(), "SELECT pg_reload_conf()")?;
    let (_file, step) = postgres_action("verify_write", &server.url(), json!({}))?;
    eventually(WAIT_TIMEOUT, "the write to be refused", async || {
        let evidence = expect_not_yet(step.verify_once().await)?;
        ensure!(evidence.contains("read-only by default"), "{evidence}");
        Ok(())
    })
    .await
}
