//! The settings that a promoted or rebuilt instance has from the former primary, and what readiness says beforehand.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use providers::sdk::clients::Home;
use serde_json::json;

use super::rejoin::{EAST, WEST, action, after_failover, create_proxy, fence, modify, rejoin};
use crate::actions::{ActionUnderTest, aws_clients};
use crate::operations::shop::{Shop, ShopOptions};
use fleet::aws::moto::{Fault, FaultKind, Moto};

const ROLE: &str = "arn:aws:iam::123456789012:role/rds";

async fn add_role(moto: &Moto, feature: &str) -> Result<()> {
    let role = format!("{ROLE}-{feature}");
    let params = [("DBInstanceIdentifier", "shop"), ("RoleArn", role.as_str()), ("FeatureName", feature)];
    moto.query("rds", EAST, "AddRoleToDBInstance", &params).await.map(drop)
}

#[tokio::test]
async fn promotion_keeps_the_backup_retention_of_a_silent_primary() -> Result<()> {
    let (moto, dir) = (Moto::start().await?, tempfile::tempdir()?);
    moto.create_db_with_replica("shop", "shop-west").await?;
    modify(&moto, &[("BackupRetentionPeriod", "35")]).await?;
    // Each action gets new clients, as after a restart.
    let promote = || {
        let home = Home { region: None, capacity: Some(dir.path().to_owned()) };
        let clients = Arc::new(aws_clients(moto.port()).acting_as(None).with_home(home));
        ActionUnderTest::new("rds.promote_read_replica", json!({ "region": WEST, "instance": "shop-west" }), &clients)
    };
    promote().measure().await?;
    moto.inject_fault(Fault::new(FaultKind::Error503).region(EAST)).await?;
    assert_eq!(promote().not_ready_reasons().await, "");
    promote().run().await?;
    assert_eq!(moto.calls_of("PromoteReadReplica").await?[0].params["BackupRetentionPeriod"], "35");
    Ok(())
}

#[tokio::test]
async fn rejoin_passes_settings_to_the_replica_and_safeguards_to_the_primary() -> Result<()> {
    let moto = after_failover().await?;
    let storage = [("StorageType", "io2"), ("Iops", "9000"), ("MaxAllocatedStorage", "900")];
    modify(&moto, &storage).await?;
    let monitoring = [("MonitoringInterval", "15"), ("MonitoringRoleArn", ROLE)];
    modify(&moto, &[("BackupRetentionPeriod", "35"), ("DeletionProtection", "true"), monitoring[0], monitoring[1]])
        .await?;
    add_role(&moto, "s3Import").await?;
    add_role(&moto, "Lambda").await?;
    create_proxy(&moto, "shop").await?;
    fence(&moto).run().await?;
    moto.clear_calls().await?;
    moto.inject_fault(Fault::new(FaultKind::AccessDenied).contains("FeatureName=Lambda")).await?;
    let step = rejoin(&moto, json!({}));
    step.run().await?;

    let created = &moto.calls_of("CreateDBInstanceReadReplica").await?[0].params;
    for (key, value) in storage {
        assert_eq!(created[key], value, "{key}");
    }
    let changes = moto.calls_of("ModifyDBInstance").await?;
    let of_primary =
        &changes.iter().find(|call| call.params["DBInstanceIdentifier"] == "shop-west").context("a change")?;
    let safeguards = json!({
        "DBInstanceIdentifier": "shop-west", "BackupRetentionPeriod": "35", "DeletionProtection": "true",
        "MaxAllocatedStorage": "900",
    });
    assert_eq!(json!(of_primary.params), safeguards);
    let follow_up = &step.verify_with_outputs().await?.1["follow_up"];
    ensure!(follow_up.contains(&format!("need `iam:PassRole`: {ROLE}-Lambda for Lambda")), "{follow_up}");
    ensure!(
        follow_up.contains("differs from the former one in: ") && follow_up.contains("class, storage type"),
        "{follow_up}"
    );
    ensure!(follow_up.contains("still the target of the RDS Proxy pool"), "{follow_up}");
    ensure!(follow_up.contains("terraform state list -id=db-") && follow_up.ends_with("-refresh-only`"), "{follow_up}");

    let retired = step.verify().await?.split(' ').find(|word| word.contains("retired")).context("a name")?.to_owned();
    let target = [("DBProxyName", "pool"), ("DBInstanceIdentifiers.member.1", retired.as_str())];
    moto.query("rds", EAST, "RegisterDBProxyTargets", &target).await?;
    let promote = action(&moto, "rds.promote_read_replica", json!({ "region": EAST, "instance": "shop" }));
    ensure!(promote.not_ready_reasons().await.contains("the proxy pool still sends clients to the retired instance"));
    Ok(())
}

#[tokio::test]
async fn readiness_lists_what_the_standby_lacks_and_checks_its_key() -> Result<()> {
    let (moto, mut shop) = (Moto::start().await?, Shop::open(ShopOptions::default()).await?);
    let key = moto.json("kms", EAST, "TrentService.CreateKey", json!({})).await?["KeyMetadata"]["Arn"].clone();
    moto.create_db_with_replica("shop", "shop").await?;
    for (name, value) in moto.env() {
        shop.set_env(&name, value);
    }
    let readiness = async |accepts: &str| {
        let config = format!(
            "daemon.failure_domain = 'eu-west-1'\nreadiness.accepts = [{accepts}]\n[services.shop]\n\
             regions = ['{EAST}', '{WEST}']\nrto = '15m'\nrpo = '10m'\n\
             database.rds = {{ instance = 'shop', kms_key = {{ {EAST} = {key}, {WEST} = 'alias/missing' }} }}"
        );
        std::fs::write(shop.config(), config)?;
        anyhow::Ok(
            shop.command(&["readiness", "--local", "--verbose"]).run(crate::actions::WAIT_TIMEOUT * 2).await?.stdout,
        )
    };
    let is_protected = |output: &str| output.contains("shop: failover from us-east-1 to us-west-2  ready");
    modify(&moto, &[("DBInstanceClass", "db.r6g.4xlarge"), ("MultiAZ", "true")]).await?;
    moto.deny("kms:CreateGrant", "implicitDeny").await?;
    let output = readiness("").await?;
    ensure!(!is_protected(&output), "{output}");
    for expected in
        ["readiness.accepts = [\"shop:class\"]", "Multi-AZ is on, and off there", "--kms-key", "KMS key alias/missing"]
    {
        ensure!(output.contains(expected), "{expected}: {output}");
    }
    let output = readiness("'shop:class'").await?;
    ensure!(is_protected(&output), "{output}");
    Ok(())
}

/// Gives `shop` in the first region a parameter group with one value.
async fn set_parameter(moto: &Moto, name: &str, value: &str) -> Result<()> {
    let group = ("DBParameterGroupName", "tuned");
    let create = [group, ("DBParameterGroupFamily", "postgres16"), ("Description", "test")];
    moto.query("rds", EAST, "CreateDBParameterGroup", &create).await?;
    let parameter = [
        group,
        ("Parameters.Parameter.1.ParameterName", name),
        ("Parameters.Parameter.1.ParameterValue", value),
        ("Parameters.Parameter.1.ApplyMethod", "pending-reboot"),
    ];
    moto.query("rds", EAST, "ModifyDBParameterGroup", &parameter).await?;
    modify(moto, &[group]).await
}

#[tokio::test]
async fn values_of_the_parameter_groups_are_compared() -> Result<()> {
    let moto = Moto::start().await?;
    moto.create_db_with_replica("shop", "shop-west").await?;
    set_parameter(&moto, "timezone", "Europe/Paris").await?;
    let promote = action(&moto, "rds.promote_read_replica", json!({ "region": WEST, "instance": "shop-west" }));
    let reasons = promote.not_ready_reasons().await;
    ensure!(reasons.contains("timezone is Europe/Paris, and UTC there"), "{reasons}");
    // A policy of an earlier release lacks this permission.
    moto.inject_fault(Fault::new(FaultKind::AccessDenied).action("DescribeDBParameters")).await?;
    assert_eq!(promote.not_ready_reasons().await, "");
    Ok(())
}

#[tokio::test]
async fn new_replica_is_rebooted_once_for_its_parameter_group() -> Result<()> {
    let moto = after_failover().await?;
    set_parameter(&moto, "rds.force_ssl", "0").await?;
    fence(&moto).run().await?;
    moto.clear_calls().await?;
    rejoin(&moto, json!({})).run().await?;
    let reboots = moto.calls_of("RebootDBInstance").await?;
    assert_eq!(Vec::from_iter(reboots.iter().map(|call| &call.params["DBInstanceIdentifier"])), ["shop"]);
    let described = moto.query("rds", EAST, "DescribeDBInstances", &[("DBInstanceIdentifier", "shop")]).await?;
    ensure!(described.contains("tuned") && !described.contains("pending-reboot"), "{described}");
    Ok(())
}

#[tokio::test]
async fn encrypted_multi_az_instance_with_its_own_group_gets_a_successor_like_it() -> Result<()> {
    for (engine, family) in [("postgres", "postgres16"), ("mysql", "mysql8.0")] {
        let moto = Moto::start().await?;
        let group = ("DBParameterGroupName", "tuned");
        let create = [group, ("DBParameterGroupFamily", family), ("Description", "test")];
        moto.query("rds", EAST, "CreateDBParameterGroup", &create).await?;
        let inherited = [("MultiAZ", "true"), ("StorageType", "gp3"), ("KmsKeyId", "alias/east")];
        let own = [
            group,
            ("DBInstanceIdentifier", "shop"),
            ("Engine", engine),
            ("DBInstanceClass", "db.m6g.large"),
            ("AllocatedStorage", "100"),
            ("Iops", "3000"),
            ("StorageEncrypted", "true"),
            ("BackupRetentionPeriod", "7"),
        ];
        moto.query("rds", EAST, "CreateDBInstance", &[&own[..], &inherited].concat()).await?;
        let source = fleet::aws::api::db_arn(EAST, "shop");
        let replica = json!({ "region": WEST, "instance": "shop-west", "source": source, "kms_key": "alias/west" });
        action(&moto, "rds.create_read_replica", replica).run().await?;
        // RDS allows it only once the replica exists.
        modify(&moto, &[("ManageMasterUserPassword", "true")]).await?;
        action(&moto, "rds.promote_read_replica", json!({ "region": WEST, "instance": "shop-west" })).run().await?;
        fence(&moto).run().await?;
        moto.clear_calls().await?;
        rejoin(&moto, json!({})).run().await?;

        let created = &moto.calls_of("CreateDBInstanceReadReplica").await?[0].params;
        for (key, value) in inherited {
            assert_eq!(created[key], value, "{engine}: {key}");
        }
        let described = moto.query("rds", EAST, "DescribeDBInstances", &[("DBInstanceIdentifier", "shop")]).await?;
        ensure!(described.contains("tuned") && !described.contains("pending-reboot"), "{engine}: {described}");
    }
    Ok(())
}
