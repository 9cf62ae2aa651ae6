//! `secretsmanager.put`. No outcome may contain a secret value: each one is scanned for the canary that these secrets
//! contain.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use providers::sdk::clients::Clients;
use serde_json::{Value, json};

use crate::actions::{
    ActionUnderTest, CANARY, aws_clients, expect_accepted, expect_done, expect_impossible, expect_not_done,
    expect_refused, expect_unknown, expect_unobservable, secret_file,
};
use fleet::aws::moto::{Fault, FaultKind, Moto};
use fleet::merged;

const WEST: &str = "us-west-2";
const PUT_SECRET_VALUE: &str = "PutSecretValue";

fn database_url(host: &str) -> String {
    format!("postgres://shop:{CANARY}@{host}:5432/shop?sslmode=require")
}

fn put_action(clients: &Arc<Clients>, params: Value) -> ActionUnderTest {
    let merged = merged(json!({ "region": WEST, "secret": "shop/db" }), params);
    ActionUnderTest::new("secretsmanager.put", merged, clients)
}

async fn setup_secret(text: &str) -> Result<(Moto, Arc<Clients>)> {
    let moto = Moto::start().await?;
    let create = json!({ "Name": "shop/db", "SecretString": text, "ClientRequestToken": "x".repeat(32) });
    moto.json("secretsmanager", WEST, "secretsmanager.CreateSecret", create).await?;
    let clients = aws_clients(moto.port());
    Ok((moto, clients))
}

fn json_secret() -> String {
    json!({ "password": CANARY, "DATABASE_URL": database_url("old.example"), "port": 5432 }).to_string()
}

async fn current_version(moto: &Moto) -> Result<(String, String)> {
    let described = moto.cli(WEST, &["secretsmanager", "get-secret-value", "--secret-id", "shop/db"]).await?;
    let text = |key: &str| described[key].as_str().map(str::to_owned).context("a text");
    Ok((text("SecretString")?, text("VersionId")?))
}

#[tokio::test]
async fn updates_host_and_values_and_keeps_other_keys() -> Result<()> {
    let (moto, clients) = setup_secret(&json_secret()).await?;
    let (_file, token) = secret_file(&format!("{CANARY}-token"))?;
    let params = json!({
        "set": { "region": "us-west-2", "token": token }, "hosts": { "DATABASE_URL": "new.example:6432" },
    });
    let action = put_action(&clients, params);
    expect_not_done(action.observe().await)?;
    expect_accepted(action.apply().await)?;
    assert_eq!(action.permits.request_count(), 1);
    let (_, outputs) = action.verify_with_outputs().await?;
    ensure!(outputs.is_empty(), "{outputs:?}");
    expect_done(action.observe().await)?;
    let (text, version) = current_version(&moto).await?;
    let expected = json!({
        "password": CANARY, "DATABASE_URL": database_url("new.example").replace("5432", "6432"), "port": 5432,
        "region": "us-west-2", "token": format!("{CANARY}-token"),
    });
    assert_eq!(serde_json::from_str::<Value>(&text)?, expected);
    assert_eq!(version.len(), 64, "the version's name is ours");
    assert_eq!(moto.calls_of(PUT_SECRET_VALUE).await?.len(), 1);
    Ok(())
}

#[tokio::test]
async fn plain_secret_is_replaced_or_its_host_updated() -> Result<()> {
    let (moto, clients) = setup_secret(&database_url("old.example")).await?;
    let action = put_action(&clients, json!({ "host": "new.example" }));
    action.run().await?;
    assert_eq!(current_version(&moto).await?.0, database_url("new.example"));
    expect_done(action.observe().await)?;
    let (_file, whole) = secret_file(&database_url("other.example"))?;
    let action = put_action(&clients, json!({ "whole": whole }));
    action.run().await?;
    assert_eq!(current_version(&moto).await?.0, database_url("other.example"));
    Ok(())
}

/// The version id is derived from the run, the step and the prior value, so a repeated call is idempotent.
#[tokio::test]
async fn lost_response_creates_no_second_version() -> Result<()> {
    for kind in [FaultKind::SuccessThenTimeout, FaultKind::SuccessThenReset, FaultKind::SuccessThen500] {
        let (moto, clients) = setup_secret(&json_secret()).await?;
        moto.inject_fault(Fault::new(kind).action(PUT_SECRET_VALUE)).await?;
        let action = put_action(&clients, json!({ "hosts": { "DATABASE_URL": "new.example" } }))
            .with_timeout(Duration::from_secs(5));
        expect_unknown(action.apply().await)?;
        expect_done(action.observe().await)?;
        action.verify().await?;
        assert_eq!(moto.calls_of(PUT_SECRET_VALUE).await?.len(), 1);
    }
    let (moto, clients) = setup_secret(&json_secret()).await?;
    let action = put_action(&clients, json!({ "hosts": { "DATABASE_URL": "new.example" } }));
    moto.inject_fault(Fault::new(FaultKind::Error500).action(PUT_SECRET_VALUE).times(1)).await?;
    expect_unknown(action.apply().await)?;
    expect_accepted(action.apply().await)?;
    let calls = moto.calls_of(PUT_SECRET_VALUE).await?;
    assert_eq!(calls[0].params["ClientRequestToken"], calls[1].params["ClientRequestToken"]);
    Ok(())
}

#[tokio::test]
async fn impossible_change_is_reported_without_secret_value() -> Result<()> {
    let (moto, clients) = setup_secret(&json_secret()).await?;
    for (params, expected) in [
        (json!({ "host": "new.example" }), "is not a URL"),
        (json!({ "hosts": { "password": "new.example" } }), "under `password`"),
        (json!({ "hosts": { "port": "new.example" } }), "no text under `port`"),
        (json!({ "hosts": { "missing": "new.example" } }), "no key `missing`"),
        (json!({ "set": { "a": { "file": "/nowhere/at/all" } } }), "cannot read the secret file"),
        (json!({ "secret": "other", "set": { "a": "b" } }), "ResourceNotFound"),
    ] {
        let action = put_action(&clients, params);
        let reason = expect_impossible(action.observe().await)?;
        ensure!(reason.contains(expected), "{reason}");
        expect_refused(action.apply().await, false)?;
    }
    let plain = json!({ "SecretId": "shop/db", "SecretString": CANARY });
    moto.json("secretsmanager", WEST, "secretsmanager.PutSecretValue", plain).await?;
    let action = put_action(&clients, json!({ "set": { "a": "b" } }));
    let reason = expect_impossible(action.observe().await)?;
    ensure!(reason.contains("not a JSON object") && reason.contains("`whole`"), "{reason}");
    let large = put_action(&clients, json!({ "whole": "x".repeat(70_000) }));
    let reason = expect_refused(large.apply().await, false)?;
    ensure!(reason.contains("longer than"), "{reason}");
    ensure!(moto.calls_of(PUT_SECRET_VALUE).await?.is_empty(), "something was written");
    Ok(())
}

#[tokio::test]
async fn refusals_and_failed_reads_are_distinguished() -> Result<()> {
    let (moto, clients) = setup_secret(&json_secret()).await?;
    let action = put_action(&clients, json!({ "set": { "a": "b" } }));
    for (fault, retryable) in [
        (Fault::new(FaultKind::Throttle), true),
        (Fault::new(FaultKind::AccessDenied), false),
        (Fault::error(400, "InvalidRequestException"), false),
    ] {
        moto.inject_fault(fault.action(PUT_SECRET_VALUE).times(1)).await?;
        expect_refused(action.apply().await, retryable)?;
    }
    moto.inject_fault(Fault::new(FaultKind::Error500).action("GetSecretValue").times(1)).await?;
    expect_unobservable(action.observe().await)?;
    let action = action.overtaken();
    action.apply().await.expect_err("the epoch was overtaken");
    ensure!(moto.calls_of(PUT_SECRET_VALUE).await?.iter().all(|call| !call.executed), "something was written");
    Ok(())
}

#[tokio::test]
async fn replica_is_refused_unless_the_step_promotes_it() -> Result<()> {
    let moto = Moto::start().await?;
    let create = json!({
        "Name": "shop/db", "SecretString": json_secret(), "ClientRequestToken": "x".repeat(32), "AddReplicaRegions": [{ "Region": WEST }],
    });
    moto.json("secretsmanager", "us-east-1", "secretsmanager.CreateSecret", create).await?;
    let step = |promote: bool| {
        put_action(
            &aws_clients(moto.port()),
            json!({ "hosts": { "DATABASE_URL": "new.example" }, "promote_replica": promote }),
        )
    };
    ensure!(step(false).not_ready_reasons().await.contains("a replica of one in us-east-1"));
    expect_impossible(step(false).observe().await)?;
    assert_eq!(step(true).not_ready_reasons().await, "");
    moto.inject_fault(Fault::new(FaultKind::AccessDenied).action("PutSecretValue").times(1)).await?;
    assert!(expect_unknown(step(true).apply().await)?.contains("no longer a replica"));
    step(true).run().await?;
    assert_eq!(moto.calls_of("StopReplicationToReplica").await?.len(), 1);
    assert_eq!(step(false).not_ready_reasons().await, "");
    Ok(())
}
