//! `postgres.promote`.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use kernel::model::{Observed, Verified};
use serde_json::{Value, json};

use crate::actions::{
    ActionUnderTest, CANARY, WAIT_TIMEOUT, clients, expect_accepted, expect_done, expect_impossible, expect_not_done,
    expect_refused, expect_unknown, expect_unobservable, secret_file,
};
use fleet::eventually;
use fleet::inject::proxy::{Mode, Proxy};
use fleet::merged;
use fleet::servers::postgres::{PgOptions, Postgres, StandbyOptions};

const KIND: &str = "postgres.promote";

/// Returns the file that holds the URL, and the action.
fn promote_action(url: &str, extra: Value) -> Result<(tempfile::NamedTempFile, ActionUnderTest)> {
    let (file, url) = secret_file(url)?;
    let params = merged(json!({ "url": url }), extra);
    Ok((file, ActionUnderTest::new(KIND, params, &Arc::new(clients()))))
}

async fn start_pair(options: StandbyOptions) -> Result<(Postgres, Postgres)> {
    let primary = Postgres::primary(PgOptions::default()).await?;
    let standby = primary.standby(options).await?;
    Ok((primary, standby))
}

#[tokio::test]
async fn standby_is_promoted_once_and_accepts_writes() -> Result<()> {
    let (mut primary, standby) = start_pair(StandbyOptions::default()).await?;
    let id = standby.system_identifier().await?;
    let (_file, action) = promote_action(&standby.url(), json!({ "system_identifier": id }))?;
    let denied = promote_action(&standby.url(), json!({}))?;
    primary.kill9();
    let prior_state = expect_not_done(action.observe().await)?;
    assert_eq!(prior_state, Value::Null, "a promotion cannot be undone");
    let overtaken = denied.1.overtaken();
    overtaken.apply().await.expect_err("overtaken");
    ensure!(standby.is_in_recovery().await?, "promoted without a permit");
    expect_accepted(action.apply().await)?;
    let evidence = action.verify().await?;
    ensure!(evidence.contains("a write was committed at "), "{evidence}");
    assert_eq!(standby.timeline().await?, 2, "promoted once");
    expect_done(action.observe().await)?;
    expect_refused(action.apply().await, true)?;
    assert_eq!((standby.timeline().await?, action.permits.request_count()), (2, 2));
    // The test write leaves nothing behind.
    let tables = standby.value("SELECT count(*) FROM pg_class WHERE oid >= 16384").await?;
    assert_eq!(tables, "0");
    expect_refused(action.compensate(&prior_state).await, false)?;
    Ok(())
}

#[tokio::test]
async fn wrong_cluster_is_refused_even_if_writable() -> Result<()> {
    let (primary, standby) = start_pair(StandbyOptions::default()).await?;
    for url in [standby.url(), primary.url()] {
        let (_file, action) = promote_action(&url, json!({ "system_identifier": "7000000000000000001" }))?;
        let reason = expect_impossible(action.observe().await)?;
        ensure!(reason.contains("another cluster"), "{reason}");
        expect_refused(action.apply().await, false)?;
        assert_eq!(action.permits.request_count(), 0);
    }
    ensure!(standby.is_in_recovery().await?, "promoted");
    Ok(())
}

#[tokio::test]
async fn unreachable_server_is_unknown() -> Result<()> {
    let (_primary, standby) = start_pair(StandbyOptions::default()).await?;
    let proxy = Proxy::to_port(standby.port()).await?;
    let (_file, action) = promote_action(&standby.url_through(proxy.port()), json!({}))?;
    let action = action.with_timeout(Duration::from_secs(5));
    for mode in [Mode::Refuse, Mode::Reset, Mode::Blackhole] {
        proxy.set(mode).await?;
        expect_unobservable(action.observe().await)?;
        expect_refused(action.apply().await, true)?;
    }
    assert_eq!(action.permits.request_count(), 0);
    let wrong_password_url = standby.url().replace(fleet::servers::postgres::PASSWORD, CANARY);
    let (_file, action) = promote_action(&wrong_password_url, json!({}))?;
    let reason = expect_impossible(action.observe().await)?;
    ensure!(reason.contains("password authentication failed"), "{reason}");
    ensure!(standby.is_in_recovery().await?, "promoted");
    Ok(())
}

#[tokio::test]
async fn unknown_outcome_is_resolved_by_observation() -> Result<()> {
    let (_primary, mut standby) = start_pair(StandbyOptions::default()).await?;
    let proxy = Proxy::to_port(standby.port()).await?;
    let (_file, action) = promote_action(&standby.url_through(proxy.port()), json!({}))?;
    let action = action.with_timeout(Duration::from_secs(5));
    // Responses are lost between the observation and the call, but the server still executes the call.
    let drop_responses = async {
        eventually(WAIT_TIMEOUT, "the permit to be asked for", async || {
            ensure!(action.permits.request_count() == 2, "not yet");
            Ok(())
        })
        .await?;
        proxy.set(Mode::DropResponses).await
    };
    proxy.set(Mode::Latency(Duration::from_millis(60))).await?;
    let (applied, lost) = tokio::join!(action.apply(), drop_responses);
    lost?;
    expect_unknown(applied)?;
    proxy.set(Mode::Pass).await?;
    eventually(WAIT_TIMEOUT, "the promotion to be through", async || {
        expect_done(action.observe().await)?;
        Ok(())
    })
    .await?;
    assert_eq!(standby.timeline().await?, 2, "promoted once");
    standby.kill9();
    Ok(())
}

/// Patroni would demote the server again. A `patronictl` session does not mean that Patroni manages it.
#[tokio::test]
async fn patroni_managed_server_is_refused() -> Result<()> {
    let (_primary, standby) = start_pair(StandbyOptions::default()).await?;
    let (_file, action) = promote_action(&standby.url(), json!({}))?;
    let connect_as = async |name: &str| {
        let url = format!("{}&application_name={name}", standby.url());
        let (client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await?;
        tokio::spawn(connection);
        anyhow::Ok(client)
    };
    let _cli_session = connect_as("Patroni%20ctl").await?;
    expect_not_done(action.observe().await)?;
    let _patroni_session = connect_as("Patroni%20heartbeat").await?;
    let reason = expect_impossible(action.observe().await)?;
    ensure!(reason.contains("patroni.promote"), "{reason}");
    expect_refused(action.apply().await, false)?;
    ensure!(standby.is_in_recovery().await?);
    Ok(())
}

/// A reporting query on the standby can block replay indefinitely, and with it the promotion that all writers wait for.
#[tokio::test]
async fn query_blocking_replay_is_terminated() -> Result<()> {
    let unlimited_delay = vec![("max_standby_streaming_delay".to_owned(), "-1".to_owned())];
    let (primary, standby) =
        start_pair(StandbyOptions { settings: unlimited_delay, ..StandbyOptions::default() }).await?;
    primary.sql("CREATE TABLE gone AS SELECT 1 AS a").await?;
    eventually(WAIT_TIMEOUT, "the table", async || standby.sql("SELECT * FROM gone").await.map(drop)).await?;
    let url = standby.url();
    let report = "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT * FROM gone; SELECT pg_sleep(300)";
    let report = tokio::spawn(async move { fleet::servers::postgres::query(&url, report).await.map(drop) });
    eventually(WAIT_TIMEOUT, "the report to run", async || {
        let sql = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
        ensure!(standby.value(sql).await? == "1");
        Ok(())
    })
    .await?;
    primary.sql("DROP TABLE gone").await?;
    let (_file, action) = promote_action(&standby.url(), json!({}))?;
    eventually(WAIT_TIMEOUT, "the replay to be held up", async || match action.observe().await {
        Observed::NotDone { evidence, .. } if evidence.contains("pg_terminate_backend(") => Ok(()),
        other => anyhow::bail!("{other:?}"),
    })
    .await?;
    action.run().await?;
    ensure!(report.await?.is_err(), "it was ended");
    Ok(())
}

#[tokio::test]
async fn promotion_clears_synchronous_standby_names_if_configured() -> Result<()> {
    let names = vec![("synchronous_standby_names".to_owned(), "nobody".to_owned())];
    let (_primary, standby) = start_pair(StandbyOptions { settings: names, ..StandbyOptions::default() }).await?;
    let (_file, action) = promote_action(&standby.url(), json!({ "synchronous_standby_names": "" }))?;
    action.run().await?;
    assert_eq!(standby.value("SELECT current_setting('synchronous_standby_names') || '-'").await?, "-");
    Ok(())
}

#[tokio::test]
async fn verification_requires_a_committed_write() -> Result<()> {
    // Once promoted, this standby waits for a synchronous standby of its own at every commit.
    let waiting = StandbyOptions {
        settings: vec![("synchronous_standby_names".into(), "nobody".into())],
        ..StandbyOptions::default()
    };
    let (_primary, standby) = start_pair(waiting).await?;
    let (_file, action) = promote_action(&standby.url(), json!({}))?;
    expect_accepted(action.apply().await)?;
    eventually(WAIT_TIMEOUT, "the verification to say why", async || match action.verify_once().await {
        Verified::NotYet { evidence } => {
            ensure!(evidence.contains("synchronous_standby_names = 'nobody'"), "{evidence}");
            Ok(())
        }
        other => panic!("{other:?}"),
    })
    .await?;
    // Verification left no backend waiting for synchronous replication.
    eventually(WAIT_TIMEOUT, "no backend to wait", async || {
        let sql = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
        let waiting = standby.value(sql).await?;
        ensure!(waiting == "0", "{waiting} wait");
        Ok(())
    })
    .await?;
    standby.sql("ALTER SYSTEM SET synchronous_standby_names = ''").await?;
    standby.sql("SELECT pg_reload_conf()").await?;
    action.verify().await?;

    standby.sql("ALTER SYSTEM SET default_transaction_read_only = on").await?;
    standby.sql("SELECT pg_reload_conf()").await?;
    eventually(WAIT_TIMEOUT, "read-only to be seen", async || match action.verify_once().await {
        Verified::NotYet { evidence } if evidence.contains("read-only") => Ok(()),
        other => anyhow::bail!("{other:?}"),
    })
    .await
}
