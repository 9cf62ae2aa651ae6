//! `rds.failover`, `rds.stop` and `rds.create_read_replica`.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use providers::sdk::clients::Clients;
use serde_json::json;

use crate::actions::{
    ActionUnderTest, aws_clients, expect_accepted, expect_done, expect_impossible, expect_in_progress, expect_not_done,
    expect_refused, expect_unknown, expect_unobservable,
};
use fleet::aws::api::db_arn;
use fleet::aws::moto::{Fault, FaultKind, HOLD, Moto};

const EAST: &str = "us-east-1";
const WEST: &str = "us-west-2";

fn failover_action(clients: &Arc<Clients>) -> ActionUnderTest {
    ActionUnderTest::new("rds.failover", json!({ "region": EAST, "instance": "shop" }), clients)
}

fn stop_action(clients: &Arc<Clients>, instance: &str) -> ActionUnderTest {
    ActionUnderTest::new("rds.stop", json!({ "region": EAST, "instance": instance }), clients)
}

async fn setup_multi_az() -> Result<(Moto, ActionUnderTest)> {
    let moto = Moto::start().await?;
    moto.create_db(EAST, "shop").await?;
    let change = [("DBInstanceIdentifier", "shop"), ("MultiAZ", "true"), ("ApplyImmediately", "true")];
    moto.query("rds", EAST, "ModifyDBInstance", &change).await?;
    moto.set_delay("rds_failover", Duration::ZERO).await?;
    let action = failover_action(&aws_clients(moto.port()));
    Ok((moto, action))
}

async fn availability_zone(moto: &Moto) -> Result<String> {
    let described = moto.cli(EAST, &["rds", "describe-db-instances", "--db-instance-identifier", "shop"]).await?;
    Ok(described["DBInstances"][0]["AvailabilityZone"].as_str().unwrap_or_default().to_owned())
}

#[tokio::test]
async fn multi_az_instance_fails_over_once() -> Result<()> {
    let (moto, action) = setup_multi_az().await?;
    moto.set_delay("rds_failover", HOLD).await?;
    let prior_state = expect_not_done(action.observe().await)?;
    assert_eq!(prior_state["zone"], "us-east-1a");
    expect_accepted(action.apply().await)?;
    // The tag and the reboot each need a permit.
    assert_eq!(action.permits.request_count(), 2);
    expect_in_progress(action.observe().await)?;
    moto.set_delay("rds_failover", Duration::ZERO).await?;
    let (_, outputs) = action.verify_with_outputs().await?;
    ensure!(outputs["endpoint"].starts_with("shop."), "{outputs:?}");
    assert_eq!((outputs["port"].as_str(), outputs["instance"].as_str()), ("5432", "shop"));
    expect_done(action.observe().await)?;
    assert_eq!(moto.calls_of("RebootDBInstance").await?.len(), 1);
    assert_eq!(availability_zone(&moto).await?, "us-east-1b");
    // Another run does not take this failover for its own.
    let mut other = failover_action(&aws_clients(moto.port()));
    other.context.run = Some("RUN-20261101-002".into());
    expect_not_done(other.observe().await)?;
    Ok(())
}

/// The reported zone may change long after the failover. The RDS events prove the failover, so it is not repeated.
#[tokio::test]
async fn late_zone_update_does_not_repeat_failover() -> Result<()> {
    let (moto, action) = setup_multi_az().await?;
    moto.set_delay("rds_zone", HOLD).await?;
    moto.inject_fault(Fault::new(FaultKind::SuccessThenReset).action("RebootDBInstance")).await?;
    expect_unknown(action.apply().await)?;
    let evidence = action.verify().await?;
    ensure!(evidence.contains("reports a failover"), "{evidence}");
    expect_done(action.observe().await)?;
    assert_eq!(availability_zone(&moto).await?, "us-east-1a");
    assert_eq!(moto.calls_of("RebootDBInstance").await?.len(), 1);
    Ok(())
}

#[tokio::test]
async fn crash_between_tag_and_reboot_is_not_done() -> Result<()> {
    let (moto, action) = setup_multi_az().await?;
    moto.inject_fault(Fault::new(FaultKind::Error500).action("RebootDBInstance").times(1)).await?;
    expect_unknown(action.apply().await)?;
    expect_not_done(action.observe().await)?;
    moto.inject_fault(Fault::new(FaultKind::Throttle).action("AddTagsToResource").times(1)).await?;
    expect_refused(action.apply().await, true)?;
    action.run().await?;
    let executed = moto.calls_of("RebootDBInstance").await?.iter().filter(|call| call.executed).count();
    assert_eq!(executed, 1);
    Ok(())
}

#[tokio::test]
async fn instance_without_standby_is_not_rebooted() -> Result<()> {
    let (moto, action) = setup_multi_az().await?;
    moto.set_db_status(EAST, "shop", "backing-up").await?;
    expect_unobservable(action.observe().await)?;
    expect_refused(action.apply().await, true)?;
    moto.set_db_status(EAST, "shop", "available").await?;
    let denied = failover_action(&aws_clients(moto.port())).overtaken();
    denied.apply().await.expect_err("the epoch was overtaken");
    moto.create_db(EAST, "lone").await?;
    let clients = aws_clients(moto.port());
    for (name, expected) in [("lone", "not Multi-AZ"), ("nobody", "DBInstanceNotFound")] {
        let action = ActionUnderTest::new("rds.failover", json!({ "region": EAST, "instance": name }), &clients);
        let reason = expect_impossible(action.observe().await)?;
        ensure!(reason.contains(expected), "{reason}");
        expect_refused(action.apply().await, false)?;
    }
    ensure!(moto.calls_of("RebootDBInstance").await?.is_empty(), "a reboot was asked for");
    ensure!(moto.calls_of("AddTagsToResource").await?.is_empty(), "something was marked");
    Ok(())
}

#[tokio::test]
async fn stop_fences_primary_and_compensation_starts_it() -> Result<()> {
    let moto = Moto::start().await?;
    moto.create_db(EAST, "shop").await?;
    moto.set_delay("rds_stop", HOLD).await?;
    let action = stop_action(&aws_clients(moto.port()), "shop");
    let prior_state = expect_not_done(action.observe().await)?;
    moto.inject_fault(Fault::new(FaultKind::SuccessThen500).action("StopDBInstance")).await?;
    expect_unknown(action.apply().await)?;
    expect_in_progress(action.observe().await)?;
    expect_refused(action.compensate(&prior_state).await, true)?;
    moto.set_delay("rds_stop", Duration::ZERO).await?;
    assert_eq!(action.verify().await?, "shop is stopped");
    expect_done(action.observe().await)?;
    let described = moto.cli(EAST, &["rds", "describe-db-instances", "--db-instance-identifier", "shop"]).await?;
    assert_eq!(described["DBInstances"][0]["DBInstanceStatus"], "stopped");
    expect_refused(action.compensate(&json!(null)).await, false)?;
    expect_accepted(action.compensate(&prior_state).await)?;
    moto.wait_for_db_status(EAST, "shop", "available").await?;
    assert_eq!(moto.calls_of("StopDBInstance").await?.len(), 1);
    Ok(())
}

#[tokio::test]
async fn unstoppable_instance_is_reported_with_remedy() -> Result<()> {
    let moto = Moto::start().await?;
    moto.create_db_with_replica("shop", "shop-replica").await?;
    moto.create_replica(EAST, "shop-near", EAST, "shop").await?;
    let clients = aws_clients(moto.port());
    for (name, expected) in
        [("shop", "promote the replica first"), ("shop-near", "is a read replica of shop"), ("none", "NotFound")]
    {
        let action = stop_action(&clients, name);
        let reason = expect_impossible(action.observe().await)?;
        ensure!(reason.contains(expected), "{reason}");
        expect_refused(action.apply().await, false)?;
    }
    moto.create_db(EAST, "other").await?;
    let action = stop_action(&clients, "other");
    moto.set_db_status(EAST, "other", "modifying").await?;
    expect_unobservable(action.observe().await)?;
    moto.set_db_status(EAST, "other", "failed").await?;
    expect_impossible(action.observe().await)?;
    ensure!(moto.calls_of("StopDBInstance").await?.is_empty(), "a stop was asked for");
    Ok(())
}

fn create_replica_action(clients: &Arc<Clients>, instance: &str) -> ActionUnderTest {
    let params = json!({
        "region": WEST, "instance": instance, "source": db_arn(EAST, "shop"), "class": "db.t3.large",
        "security_groups": ["sg-1"], "tags": { "team": "shop" },
    });
    ActionUnderTest::new("rds.create_read_replica", params, clients)
}

#[tokio::test]
async fn new_replica_follows_source() -> Result<()> {
    let moto = Moto::start().await?;
    moto.create_db(EAST, "shop").await?;
    moto.set_delay("rds_replica", HOLD).await?;
    let action = create_replica_action(&aws_clients(moto.port()), "shop-again");
    expect_not_done(action.observe().await)?;
    moto.inject_fault(Fault::new(FaultKind::SuccessThenReset).action("CreateDBInstanceReadReplica")).await?;
    expect_unknown(action.apply().await)?;
    expect_in_progress(action.observe().await)?;
    moto.set_delay("rds_replica", Duration::ZERO).await?;
    let (_, outputs) = action.verify_with_outputs().await?;
    assert_eq!(outputs["instance"], "shop-again");
    expect_done(action.observe().await)?;
    assert_eq!(moto.calls_of("CreateDBInstanceReadReplica").await?.len(), 1);
    let described = moto.cli(WEST, &["rds", "describe-db-instances", "--db-instance-identifier", "shop-again"]).await?;
    let described = &described["DBInstances"][0];
    assert_eq!(described["ReadReplicaSourceDBInstanceIdentifier"], db_arn(EAST, "shop"));
    assert_eq!(described["DBInstanceClass"], "db.t3.large");
    ensure!(described["TagList"].to_string().contains("failoverd:run"), "{described}");
    ensure!(described["TagList"].to_string().contains("\"team\""), "{described}");
    Ok(())
}

#[tokio::test]
async fn existing_instance_is_not_taken_for_the_replica() -> Result<()> {
    let moto = Moto::start().await?;
    moto.create_db(EAST, "shop").await?;
    moto.create_db(WEST, "billing").await?;
    let clients = aws_clients(moto.port());
    let reason = expect_impossible(create_replica_action(&clients, "billing").observe().await)?;
    ensure!(reason.contains("not a replica"), "{reason}");
    let params = json!({ "region": WEST, "instance": "r", "source": db_arn(EAST, "missing") });
    let missing = ActionUnderTest::new("rds.create_read_replica", params, &clients);
    let reason = expect_refused(missing.apply().await, false)?;
    ensure!(reason.contains("NotFound"), "{reason}");
    create_replica_action(&clients, "r").overtaken().apply().await.expect_err("the epoch was overtaken");
    Ok(())
}
