//! `rds.fence`. The mock stores security groups but has no network, so these tests cannot observe connections being
//! closed.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use crate::actions::{
    ActionUnderTest, aws_clients, expect_accepted, expect_done, expect_impossible, expect_in_progress, expect_not_done,
    expect_refused, expect_unknown,
};
use fleet::aws::moto::{Fault, FaultKind, HOLD, Moto};

const EAST: &str = "us-east-1";
const MODIFY: &str = "ModifyDBInstance";
const REBOOT: &str = "RebootDBInstance";

/// Returns the text of the first element with this name.
pub fn xml_value(xml: &str, name: &str) -> Result<String> {
    let text = xml.split(&format!("<{name}>")).nth(1).and_then(|rest| rest.split('<').next());
    text.map(str::to_owned).with_context(|| format!("no {name} in {xml}"))
}

/// Creates a security group without inbound rules.
pub async fn create_security_group(moto: &Moto, name: &str) -> Result<String> {
    xml_value(
        &moto.query("ec2", EAST, "CreateSecurityGroup", &[("GroupName", name), ("GroupDescription", name)]).await?,
        "groupId",
    )
}

fn fence_action(moto: &Moto, group: &str) -> ActionUnderTest {
    ActionUnderTest::new(
        "rds.fence",
        json!({ "region": EAST, "instance": "shop", "security_group": group }),
        &aws_clients(moto.port()),
    )
}

async fn setup_primary() -> Result<(Moto, String)> {
    let moto = Moto::start().await?;
    moto.create_db_with_replica("shop", "shop-replica").await?;
    moto.query(
        "rds",
        EAST,
        MODIFY,
        &[("DBInstanceIdentifier", "shop"), ("VpcSecurityGroupIds.VpcSecurityGroupId.1", "sg-app")],
    )
    .await?;
    let closed_group = create_security_group(&moto, "closed").await?;
    moto.clear_calls().await?;
    Ok((moto, closed_group))
}

async fn primary_security_group(moto: &Moto) -> Result<String> {
    xml_value(
        &moto.query("rds", EAST, "DescribeDBInstances", &[("DBInstanceIdentifier", "shop")]).await?,
        "VpcSecurityGroupId",
    )
}

#[tokio::test]
async fn primary_with_a_replica_is_isolated_then_rebooted_and_can_be_restored() -> Result<()> {
    let (moto, closed_group) = setup_primary().await?;
    moto.set_delay("rds_reboot", HOLD).await?;
    let action = fence_action(&moto, &closed_group);
    let prior_state = expect_not_done(action.observe().await)?;
    // Interrupted between its two changes: open connections can still write.
    moto.inject_fault(Fault::new(FaultKind::Error500).action(REBOOT).times(1)).await?;
    expect_unknown(action.apply().await)?;
    assert_eq!(primary_security_group(&moto).await?, closed_group);
    expect_not_done(action.observe().await)?;
    expect_accepted(action.apply().await)?;
    expect_in_progress(action.observe().await)?;
    moto.set_delay("rds_reboot", Duration::ZERO).await?;
    action.verify().await?;
    expect_done(action.observe().await)?;
    assert_eq!((moto.calls_of(MODIFY).await?.len(), moto.calls_of(REBOOT).await?.len()), (1, 2));

    ensure!(
        expect_refused(fence_action(&moto, &closed_group).at_epoch(4).compensate(&prior_state).await, false)?
            .contains("fenced by epoch 5")
    );
    expect_accepted(action.compensate(&prior_state).await)?;
    assert_eq!(primary_security_group(&moto).await?, "sg-app");
    expect_not_done(action.observe().await).map(drop)
}

#[tokio::test]
async fn group_with_inbound_rule_is_rejected() -> Result<()> {
    let (moto, closed_group) = setup_primary().await?;
    fence_action(&moto, &closed_group).overtaken().apply().await.expect_err("the epoch was overtaken");
    let rule = [
        ("GroupId", closed_group.as_str()),
        ("IpPermissions.1.IpProtocol", "-1"),
        ("IpPermissions.1.IpRanges.1.CidrIp", "10.0.0.0/8"),
    ];
    moto.query("ec2", EAST, "AuthorizeSecurityGroupIngress", &rule).await?;
    ensure!(fence_action(&moto, &closed_group).not_ready_reasons().await.contains("has inbound rules"));
    ensure!(expect_impossible(fence_action(&moto, "sg-0000").observe().await)?.contains("NotFound"));
    let replica = json!({ "region": "us-west-2", "instance": "shop-replica", "security_group": closed_group });
    ensure!(
        expect_refused(ActionUnderTest::new("rds.fence", replica, &aws_clients(moto.port())).apply().await, false)?
            .contains("name the primary")
    );
    ensure!(moto.calls_of(MODIFY).await?.is_empty(), "the instance was changed");
    Ok(())
}

#[tokio::test]
async fn whole_or_half_fence_is_lifted_only_by_a_promotion_that_asks_for_it() -> Result<()> {
    let (moto, closed_group) = setup_primary().await?;
    moto.set_delay("rds_reboot", Duration::ZERO).await?;
    let promote = |replica_of: &str, epoch| {
        let params = json!({ "region": EAST, "instance": "shop", "replica_of": replica_of });
        ActionUnderTest::new("rds.promote_read_replica", params, &aws_clients(moto.port())).at_epoch(epoch)
    };
    let lift = |epoch| promote("fenced or us-west-2:shop-replica", epoch);
    fence_action(&moto, &closed_group).run().await?;
    expect_impossible(promote("us-west-2:shop-replica", 6).observe().await)?;
    assert!(expect_impossible(lift(4).observe().await)?.contains("fenced by epoch 5"));
    assert!(lift(6).not_ready_reasons().await.contains("not a replica"));
    lift(6).run().await?;
    assert_eq!(primary_security_group(&moto).await?, "sg-app");
    expect_done(lift(7).observe().await)?;
    assert!(expect_impossible(fence_action(&moto, &closed_group).observe().await)?.contains("fenced by epoch 6"));

    let fence = fence_action(&moto, &closed_group).at_epoch(7);
    moto.inject_fault(Fault::new(FaultKind::AccessDenied).action(REBOOT).times(2)).await?;
    assert!(expect_unknown(fence.apply().await)?.contains("has only the security group"));
    assert!(expect_refused(fence.apply().await, false)?.contains("has only the security group"));
    lift(8).run().await?;
    assert_eq!(primary_security_group(&moto).await?, "sg-app");
    Ok(())
}
