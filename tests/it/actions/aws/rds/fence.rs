//! `rds.fence`. The mock stores security groups but has no network, so only the test with a login observes
//! connections being closed.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fleet::servers::postgres::{PgOptions, Postgres};
use providers::postgres::client::connect;
use providers::sdk::config::SecretText;
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};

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

/// Forwards a port as a security group does: once the instance is being modified, only new connections are refused.
async fn behind_security_group(moto: &Moto, listener: TcpListener, server: u16) -> Result<()> {
    while moto.calls_of("ModifyDBInstance").await?.is_empty() {
        if let Ok(accepted) = tokio::time::timeout(Duration::from_millis(50), listener.accept()).await {
            let (mut client, mut server) = (accepted?.0, TcpStream::connect(("127.0.0.1", server)).await?);
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn login_ends_the_sessions_without_a_reboot_only_if_no_new_one_can_come() -> Result<()> {
    let postgres = Postgres::primary(PgOptions::default()).await?;
    for is_closed in [true, false] {
        let moto = Moto::start().await?;
        moto.create_db_with_replica("shop", "shop-west").await?;
        moto.set_delay("rds_security_groups", Duration::from_secs(2)).await?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = if is_closed { postgres.url_through(listener.local_addr()?.port()) } else { postgres.url() };
        let deadline = std::time::Instant::now() + Duration::from_secs(120);
        let client = connect(&SecretText::Plain(postgres.url()), None, deadline).await?;
        let params = json!({ "region": "us-east-1", "instance": "shop", "url": url });
        let fence =
            ActionUnderTest::new("rds.fence", params, &aws_clients(moto.port())).with_timeout(Duration::from_secs(60));
        tokio::try_join!(fence.run(), behind_security_group(&moto, listener, postgres.port()))?;
        expect_done(fence.observe().await)?;
        assert_eq!(moto.calls_of("RebootDBInstance").await?.is_empty(), is_closed);
        assert_eq!(client.query_value("SELECT 1", deadline).await.is_err(), is_closed);
    }
    Ok(())
}
