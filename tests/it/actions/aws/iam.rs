//! `iam.deactivate_access_key`.

use anyhow::{Context, Result, ensure};
use serde_json::json;

use crate::actions::{
    ActionUnderTest, aws_clients, expect_done, expect_impossible, expect_not_done, expect_refused, expect_unknown,
    expect_unobservable,
};
use fleet::aws::moto::{Fault, FaultKind, Moto};

const EAST: &str = "us-east-1";
const UPDATE_ACCESS_KEY: &str = "UpdateAccessKey";

#[tokio::test]
async fn access_key_is_deactivated() -> Result<()> {
    let moto = Moto::start().await?;
    moto.query("iam", EAST, "CreateUser", &[("UserName", "deploy")]).await?;
    let created = moto.cli(EAST, &["iam", "create-access-key", "--user-name", "deploy"]).await?;
    let key = created["AccessKey"]["AccessKeyId"].as_str().context("a key")?.to_owned();
    let clients = aws_clients(moto.port());
    let deactivate = |user: &str, key: &str| {
        ActionUnderTest::new("iam.deactivate_access_key", json!({ "user": user, "access_key_id": key }), &clients)
    };
    let action = deactivate("deploy", &key);
    expect_not_done(action.observe().await)?;
    for (fault, retryable) in [(Fault::new(FaultKind::Throttle), true), (Fault::new(FaultKind::AccessDenied), false)] {
        moto.inject_fault(fault.action(UPDATE_ACCESS_KEY).times(1)).await?;
        expect_refused(action.apply().await, retryable)?;
    }
    deactivate("deploy", &key).overtaken().apply().await.expect_err("the epoch was overtaken");
    moto.inject_fault(Fault::new(FaultKind::SuccessThenReset).action(UPDATE_ACCESS_KEY).times(1)).await?;
    expect_unknown(action.apply().await)?;
    expect_done(action.observe().await)?;
    action.verify().await?;
    let listed = moto.cli(EAST, &["iam", "list-access-keys", "--user-name", "deploy"]).await?;
    assert_eq!(listed["AccessKeyMetadata"][0]["Status"], "Inactive");
    let unknown_key = "AKIAIOSFODNN7EXAMPLE";
    for (user, key, expected) in [("deploy", unknown_key, "no access key"), ("nobody", unknown_key, "NoSuchEntity")] {
        let reason = expect_impossible(deactivate(user, key).observe().await)?;
        ensure!(reason.contains(expected), "{reason}");
    }
    expect_refused(deactivate("deploy", unknown_key).apply().await, false)?;
    moto.inject_fault(Fault::new(FaultKind::Error500).action("ListAccessKeys").times(1)).await?;
    expect_unobservable(action.observe().await)?;
    Ok(())
}
