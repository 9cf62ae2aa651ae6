//! `rds.rejoin`, `rds.wait_replica`, and `rds.fence` without a security group, on the double.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kernel::model::Verified;
use serde_json::{Value, json};

use super::fence::xml_value;
use crate::actions::{
    ActionUnderTest, aws_clients, expect_done, expect_impossible, expect_not_yet, expect_refused, expect_unknown,
};
use fleet::aws::api::db_arn;
use fleet::aws::moto::{Fault, FaultKind, HOLD, Moto};
use fleet::merged;

pub(super) const EAST: &str = "us-east-1";
pub(super) const WEST: &str = "us-west-2";

pub(super) fn action(moto: &Moto, kind: &str, params: Value) -> ActionUnderTest {
    ActionUnderTest::new(kind, params, &aws_clients(moto.port()))
}

pub(super) fn fence(moto: &Moto) -> ActionUnderTest {
    action(moto, "rds.fence", json!({ "region": EAST, "instance": "shop", "if_primary": true }))
}

pub(super) fn rejoin(moto: &Moto, extra: Value) -> ActionUnderTest {
    let params = json!({ "region": EAST, "instance": "shop", "source_region": WEST, "source": "shop-west" });
    action(moto, "rds.rejoin", merged(params, extra))
}

pub(super) async fn modify(moto: &Moto, settings: &[(&str, &str)]) -> Result<()> {
    let params = [&[("DBInstanceIdentifier", "shop")], settings].concat();
    moto.query("rds", EAST, "ModifyDBInstance", &params).await.map(drop)
}

/// Returns a double in which `shop-west` was promoted, and only the former primary `shop` has the row 7.
pub(super) async fn after_failover() -> Result<Moto> {
    let moto = Moto::start().await?;
    moto.create_db_with_replica("shop", "shop-west").await?;
    let settings = [
        ("VpcSecurityGroupIds.VpcSecurityGroupId.1", "sg-app"),
        ("DBInstanceClass", "db.r6g.large"),
        ("BackupRetentionPeriod", "14"),
    ];
    modify(&moto, &settings).await?;
    action(&moto, "rds.promote_read_replica", json!({ "region": WEST, "instance": "shop-west" })).run().await?;
    ensure!(moto.write_row(EAST, "shop", 7, "sg-app").await?);
    Ok(moto)
}

/// Creates the proxy `pool` in front of an instance.
pub(super) async fn create_proxy(moto: &Moto, instance: &str) -> Result<()> {
    let subnet = xml_value(&moto.query("ec2", EAST, "DescribeSubnets", &[]).await?, "subnetId")?;
    let proxy = [
        ("DBProxyName", "pool"),
        ("EngineFamily", "POSTGRESQL"),
        ("Auth.member.1.AuthScheme", "SECRETS"),
        ("RoleArn", "arn:aws:iam::123456789012:role/pool"),
        ("VpcSubnetIds.member.1", subnet.as_str()),
    ];
    moto.query("rds", EAST, "CreateDBProxy", &proxy).await?;
    let target = [("DBProxyName", "pool"), ("DBInstanceIdentifiers.member.1", instance)];
    moto.query("rds", EAST, "RegisterDBProxyTargets", &target).await.map(drop)
}

async fn instance_names(moto: &Moto) -> Result<Vec<String>> {
    Ok(moto.state().await?["rds"].as_object().context("instances")?.keys().cloned().collect())
}

#[tokio::test]
async fn former_primary_is_saved_and_replaced_under_its_name() -> Result<()> {
    let moto = after_failover().await?;
    let tag = [
        ("ResourceName", "arn:aws:rds:us-east-1:123456789012:db:shop"),
        ("Tags.Tag.1.Key", "team"),
        ("Tags.Tag.1.Value", "sales"),
    ];
    moto.query("rds", EAST, "AddTagsToResource", &tag).await?;
    ensure!(expect_impossible(rejoin(&moto, json!({})).observe().await)?.contains("fence it first"));
    fence(&moto).run().await?;
    ensure!(!moto.write_row(EAST, "shop", 8, "sg-app").await?, "the fence holds");
    let promote_east = action(&moto, "rds.promote_read_replica", json!({ "region": EAST, "instance": "shop" }));
    ensure!(expect_impossible(promote_east.observe().await)?.contains("fenced former primary"));
    ensure!(expect_impossible(rejoin(&moto, json!({})).at_epoch(4).observe().await)?.contains("fenced by epoch 5"));

    // Interrupted before the snapshot is complete, and again after the rename.
    let briefly = || rejoin(&moto, json!({})).with_timeout(Duration::from_secs(2));
    moto.set_delay("rds_snapshot", HOLD).await?;
    expect_unknown(briefly().apply().await)?;
    assert_eq!(instance_names(&moto).await?, ["us-east-1/shop", "us-west-2/shop-west"]);
    moto.set_delay("rds_snapshot", Duration::ZERO).await?;
    moto.inject_fault(Fault::new(FaultKind::AccessDenied).action("CreateDBInstanceReadReplica").times(1)).await?;
    expect_refused(rejoin(&moto, json!({})).apply().await, false)?;
    ensure!(instance_names(&moto).await?[0].contains("shop-retired-"));
    expect_done(fence(&moto).observe().await)?;

    moto.inject_fault(Fault::new(FaultKind::SuccessThenReset).action("CreateDBInstanceReadReplica").times(1)).await?;
    let resumed = rejoin(&moto, json!({}));
    resumed.run().await?;
    let (state, outputs) = (moto.state().await?, resumed.verify_with_outputs().await?.1);
    let snapshots = state["rows"]["snapshots"].as_object().context("snapshots")?;
    let (name, rows) = snapshots.iter().find(|(name, _)| name.contains("stranded")).context("a snapshot")?;
    assert_eq!((outputs["saved_to"].contains(name), rows), (true, &json!([7])));
    let names = instance_names(&moto).await?;
    let kept = names.iter().find_map(|name| name.strip_prefix("us-east-1/").filter(|name| name.contains("retired")));
    let kept = kept.context("the former primary is kept")?;
    ensure!(outputs["saved_to"].contains(kept) && outputs["follow_up"].contains(&format!("{kept} in {EAST}, fenced")));
    ensure!(!moto.write_row(EAST, kept, 9, "sg-app").await?, "it is still fenced");
    let replica = &state["rds"]["us-east-1/shop"];
    assert_eq!(replica["source"], "arn:aws:rds:us-west-2:123456789012:db:shop-west");
    assert_eq!((&replica["class"], &replica["security_groups"]), (&json!("db.r6g.large"), &json!(["sg-app"])));
    assert_eq!((&replica["tags"]["team"], &replica["tags"]["failoverd:fence"]), (&json!("sales"), &Value::Null));
    assert_eq!(moto.calls_of("CreateDBSnapshot").await?.len(), 1);
    expect_done(fence(&moto).observe().await)?;
    expect_done(rejoin(&moto, json!({})).observe().await)?;

    promote_east.run().await?;
    let promotions = moto.calls_of("PromoteReadReplica").await?;
    assert_eq!(promotions.last().context("a promotion")?.params["BackupRetentionPeriod"], "14");
    Ok(())
}

#[tokio::test]
async fn instance_that_cannot_be_saved_is_kept_until_a_person_discards_it() -> Result<()> {
    let moto = after_failover().await?;
    fence(&moto).run().await?;
    moto.inject_fault(Fault::error(400, "SnapshotQuotaExceeded").action("CreateDBSnapshot")).await?;
    ensure!(expect_refused(rejoin(&moto, json!({})).apply().await, false)?.contains("--discard"));
    moto.set_db_status(EAST, "shop", "failed").await?;
    ensure!(expect_impossible(rejoin(&moto, json!({})).observe().await)?.contains("--discard"));
    // Nothing is given up for a source that cannot have a replica.
    moto.set_db_status(WEST, "shop-west", "failed").await?;
    expect_refused(rejoin(&moto, json!({ "discard": true })).apply().await, false)?;
    ensure!(moto.calls_of("DeleteDBInstance").await?.is_empty());

    moto.set_db_status(WEST, "shop-west", "available").await?;
    let discard = rejoin(&moto, json!({ "discard": true }));
    discard.run().await?;
    ensure!(discard.verify_with_outputs().await?.1.is_empty());
    assert_eq!(moto.state().await?["rds"]["us-east-1/shop"]["security_groups"], json!(["sg-app"]));
    Ok(())
}

#[tokio::test]
async fn retired_instance_is_deleted_only_on_request_and_when_nothing_uses_it() -> Result<()> {
    let moto = after_failover().await?;
    moto.create_replica(EAST, "shop-reader", EAST, "shop").await?;
    fence(&moto).run().await?;
    let step = rejoin(&moto, json!({ "delete_retired": true }));
    step.run().await?;
    let (evidence, outputs) = step.verify_with_outputs().await?;
    ensure!(evidence.contains("is kept, because it is used by the read replica shop-reader"), "{evidence}");
    ensure!(outputs["follow_up"].contains("replace them first: shop-reader"), "{outputs:?}");

    let retired = evidence.split(' ').find(|word| word.contains("retired")).context("a name")?;
    let change = async |key, value| {
        moto.query("rds", EAST, "ModifyDBInstance", &[("DBInstanceIdentifier", retired), (key, value)]).await
    };
    change("DeletionProtection", "true").await?;
    ensure!(step.verify().await?.contains("it has deletion protection"));
    change("VpcSecurityGroupIds.VpcSecurityGroupId.1", "sg-app").await?;
    ensure!(step.verify().await?.contains("its fence was lifted"));
    ensure!(moto.calls_of("DeleteDBInstance").await?.is_empty());
    Ok(())
}

#[tokio::test]
async fn retired_instance_is_kept_while_its_users_cannot_be_read() -> Result<()> {
    let moto = after_failover().await?;
    fence(&moto).run().await?;
    moto.inject_fault(Fault::new(FaultKind::AccessDenied).action("DescribeDBProxies")).await?;
    let step = rejoin(&moto, json!({ "delete_retired": true }));
    step.run().await?;
    ensure!(step.verify().await?.contains("it is not known what uses it"));
    moto.clear_faults().await?;
    step.run().await?;
    assert_eq!(instance_names(&moto).await?, ["us-east-1/shop", "us-west-2/shop-west"]);
    Ok(())
}

#[tokio::test]
async fn retired_instance_is_kept_if_its_snapshot_is_gone() -> Result<()> {
    let moto = after_failover().await?;
    fence(&moto).run().await?;
    rejoin(&moto, json!({})).run().await?;
    moto.inject_fault(Fault::error(404, "DBSnapshotNotFound").action("DescribeDBSnapshots")).await?;
    let (evidence, outputs) = rejoin(&moto, json!({ "delete_retired": true })).verify_with_outputs().await?;
    ensure!(evidence.contains("is kept, because its snapshot") && outputs.contains_key("saved_bytes"), "{evidence}");
    Ok(())
}

#[tokio::test]
async fn discard_deletes_no_instance_that_is_in_use() -> Result<()> {
    let moto = after_failover().await?;
    moto.create_replica("eu-west-1", "shop-reader", EAST, "shop").await?;
    create_proxy(&moto, "shop").await?;
    let arn = db_arn(EAST, "shop");
    let integration = [("IntegrationName", "sales"), ("SourceArn", arn.as_str()), ("TargetArn", "arn:aws:redshift")];
    moto.query("rds", EAST, "CreateIntegration", &integration).await?;
    moto.set_db_status(EAST, "shop", "failed").await?;
    let reason = expect_refused(rejoin(&moto, json!({ "discard": true })).apply().await, false)?;
    for dependent in ["db:shop-reader", "RDS Proxy pool", "integration sales"] {
        ensure!(reason.contains(dependent), "{reason}");
    }
    ensure!(moto.calls_of("DeleteDBInstance").await?.is_empty());
    Ok(())
}

#[tokio::test]
async fn second_rejoin_under_one_primary_keeps_both_instances() -> Result<()> {
    let moto = after_failover().await?;
    fence(&moto).run().await?;
    rejoin(&moto, json!({})).run().await?;
    moto.control("/_rds", &json!({ "region": EAST, "id": "shop", "replication": "terminated" })).await?;
    let second = rejoin(&moto, json!({})).at_epoch(6);
    second.run().await?;
    ensure!(second.verify_with_outputs().await?.1["follow_up"].contains("read-only"));
    assert_eq!(instance_names(&moto).await?.iter().filter(|name| name.contains("retired")).count(), 2);
    Ok(())
}

#[tokio::test]
async fn wait_ends_only_when_the_lag_proves_the_last_write() -> Result<()> {
    let moto = Moto::start().await?;
    moto.create_db_with_replica("shop", "shop").await?;
    let wait = |replica_of: &str, max_lag: &str| {
        let params = json!({ "region": WEST, "instance": "shop", "replica_of": replica_of, "max_lag": max_lag });
        action(&moto, "rds.wait_replica", params)
    };
    let step = wait("us-east-1:shop", "0s");
    moto.set_delay("cloudwatch_period", Duration::from_secs(60)).await?;
    ensure!(
        expect_not_yet(step.verify_once().await)?.contains("needs those up to"),
        "a lag of 0 from before the start"
    );
    moto.set_delay("cloudwatch_period", Duration::from_millis(100)).await?;
    step.verify().await?;
    ensure!(matches!(wait("eu-west-1:shop", "0s").verify_once().await, Verified::Failed { .. }));
    moto.cut_replication(WEST, "shop").await?;
    expect_not_yet(wait("shop", "0s").verify_once().await)?;
    wait("shop", "7m").verify().await.map(drop)
}

#[tokio::test]
async fn former_primary_keeps_its_name_without_room_and_waits_for_other_copies() -> Result<()> {
    let moto = after_failover().await?;
    fence(&moto).run().await?;
    moto.control("/_account", &json!({ "db_instances": 1 })).await?;
    let step = rejoin(&moto, json!({}));
    ensure!(step.not_ready_reasons().await.contains("the quota allows 1 DB instances, 1 are used"));
    ensure!(expect_refused(step.apply().await, false)?.contains("shop in us-east-1 is left as it is"));
    assert_eq!(instance_names(&moto).await?, ["us-east-1/shop", "us-west-2/shop-west"]);
    assert!(moto.calls_of("CreateDBSnapshot").await?.is_empty());

    // A policy of an earlier release does not let it read the quotas.
    moto.inject_fault(Fault::new(FaultKind::AccessDenied).action("DescribeAccountAttributes")).await?;
    assert_eq!(step.not_ready_reasons().await, "");
    moto.inject_fault(Fault::error(400, "SnapshotQuotaExceeded").action("CreateDBInstanceReadReplica").times(3))
        .await?;
    step.run().await?;
    assert_eq!(moto.calls_of("CreateDBInstanceReadReplica").await?.len(), 4);
    Ok(())
}

#[tokio::test]
async fn former_primary_keeps_its_name_while_the_source_has_a_managed_password() -> Result<()> {
    let moto = after_failover().await?;
    fence(&moto).run().await?;
    let managed = [("DBInstanceIdentifier", "shop-west"), ("ManageMasterUserPassword", "true")];
    moto.query("rds", WEST, "ModifyDBInstance", &managed).await?;
    ensure!(expect_refused(rejoin(&moto, json!({})).apply().await, false)?.contains("Secrets Manager"));
    assert_eq!(instance_names(&moto).await?, ["us-east-1/shop", "us-west-2/shop-west"]);
    Ok(())
}
