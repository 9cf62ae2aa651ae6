//! `rds.promote_read_replica`.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use providers::sdk::clients::Clients;
use serde_json::json;

use crate::actions::{
    ActionUnderTest, aws_clients, expect_accepted, expect_done, expect_impossible, expect_not_done, expect_refused,
    expect_unknown, expect_unobservable,
};
use fleet::aws::api::db_arn;
use fleet::aws::moto::{Fault, FaultKind, HOLD, Moto};
use fleet::inject::proxy::{Mode, Proxy};

const KIND: &str = "rds.promote_read_replica";
const WEST: &str = "us-west-2";
const PROMOTE: &str = "PromoteReadReplica";

fn promote_action(clients: &Arc<Clients>) -> ActionUnderTest {
    ActionUnderTest::new(KIND, json!({ "region": WEST, "instance": "shop-replica", "replica_of": "shop" }), clients)
}

async fn setup_replica() -> Result<(Moto, ActionUnderTest)> {
    let moto = Moto::start().await?;
    moto.create_db_with_replica("shop", "shop-replica").await?;
    moto.set_delay("rds_promote", Duration::ZERO).await?;
    let action = promote_action(&aws_clients(moto.port()));
    Ok((moto, action))
}

#[tokio::test]
async fn replica_is_promoted_once() -> Result<()> {
    let (moto, action) = setup_replica().await?;
    moto.set_delay("rds_promote", HOLD).await?;
    let prior_state = expect_not_done(action.observe().await)?;
    assert_eq!(prior_state["source"], db_arn("us-east-1", "shop"));
    expect_accepted(action.apply().await)?;
    expect_unobservable(action.observe().await)?;
    moto.set_delay("rds_promote", Duration::ZERO).await?;
    action.verify().await?;
    expect_done(action.observe().await)?;
    // A second apply makes no call, because the instance is no longer a replica.
    expect_refused(action.apply().await, true)?;
    assert_eq!(moto.calls_of(PROMOTE).await?.len(), 1);
    assert_eq!(action.permits.request_count(), 2, "the epoch's tag, and the promotion");
    assert_eq!(moto.describe_db(WEST, "shop-replica").await?.source, None);
    Ok(())
}

#[tokio::test]
async fn wrong_or_missing_replica_is_not_changed() -> Result<()> {
    let (moto, _) = setup_replica().await?;
    let clients = aws_clients(moto.port());
    let action_for = |instance: &str, source: &str| {
        ActionUnderTest::new(KIND, json!({ "region": WEST, "instance": instance, "replica_of": source }), &clients)
    };
    let other = action_for("shop-replica", "billing");
    let reason = expect_impossible(other.observe().await)?;
    ensure!(reason.contains("not of billing"), "{reason}");
    expect_refused(other.apply().await, false)?;
    let missing = action_for("shop-replica-2", "shop");
    let reason = expect_impossible(missing.observe().await)?;
    ensure!(reason.contains("DBInstanceNotFound"), "{reason}");
    expect_refused(missing.apply().await, false)?;
    expect_done(action_for("shop-replica", &db_arn("us-east-1", "shop")).observe().await)
        .expect_err("it is a replica still");
    ensure!(moto.calls_of(PROMOTE).await?.is_empty(), "a promotion was asked for");
    Ok(())
}

#[tokio::test]
async fn replica_that_still_follows_a_former_primary_is_promoted() -> Result<()> {
    let (moto, _) = setup_replica().await?;
    let replica_of = "fenced or eu-west-1:shop or us-east-1:shop";
    let params = json!({ "region": WEST, "instance": "shop-replica", "replica_of": replica_of });
    let action = ActionUnderTest::new(KIND, params, &aws_clients(moto.port()));
    action.run().await?;
    assert_eq!(moto.calls_of(PROMOTE).await?.len(), 1);
    Ok(())
}

#[tokio::test]
async fn denied_permit_makes_no_call() -> Result<()> {
    let (moto, action) = setup_replica().await?;
    let action = action.overtaken();
    action.apply().await.expect_err("the epoch was overtaken");
    assert_eq!(action.permits.request_count(), 1);
    ensure!(moto.calls_of(PROMOTE).await?.is_empty(), "a promotion was asked for");
    Ok(())
}

#[tokio::test]
async fn rejected_call_is_a_refusal() -> Result<()> {
    let (moto, action) = setup_replica().await?;
    for (fault, retryable) in [
        (Fault::new(FaultKind::Throttle), true),
        (Fault::error(400, "InvalidDBInstanceState"), true),
        (Fault::error(400, "ValidationError"), false),
        (Fault::new(FaultKind::AccessDenied), false),
        (Fault::new(FaultKind::ExpiredToken), false),
    ] {
        moto.inject_fault(fault.action(PROMOTE).times(1)).await?;
        expect_refused(action.apply().await, retryable)?;
    }
    // AWS itself refuses while the instance is in a transient state.
    moto.set_db_status(WEST, "shop-replica", "backing-up").await?;
    let reason = expect_refused(action.apply().await, true)?;
    ensure!(reason.contains("InvalidDBInstanceState"), "{reason}");
    ensure!(moto.calls_of(PROMOTE).await?.iter().all(|call| !call.executed), "a refused call was carried out");
    Ok(())
}

#[tokio::test]
async fn unknown_outcome_is_resolved_by_observation() -> Result<()> {
    for kind in [FaultKind::SuccessThenTimeout, FaultKind::SuccessThenReset, FaultKind::SuccessThen500] {
        let (moto, action) = setup_replica().await?;
        moto.inject_fault(Fault::new(kind).action(PROMOTE)).await?;
        let action = action.with_timeout(Duration::from_secs(5));
        expect_unknown(action.apply().await)?;
        moto.wait_for_db_status(WEST, "shop-replica", "available").await?;
        expect_done(action.observe().await)?;
        let calls = moto.calls_of(PROMOTE).await?;
        assert_eq!(calls.len(), 1, "{kind:?}: nothing may repeat it");
        assert!(calls[0].executed, "{kind:?}");
    }
    Ok(())
}

/// During an unrelated modification, RDS is asked again after each refusal. A replica that is being created is not.
#[tokio::test]
async fn busy_replica_is_asked_until_it_is_promoted() -> Result<()> {
    let (moto, mut action) = setup_replica().await?;
    action.context.attempt = 0;
    moto.set_db_status(WEST, "shop-replica", "creating").await?;
    ensure!(expect_unobservable(action.observe().await)?.contains("creating"));
    for status in ["modifying", "rebooting", "maintenance", "backing-up"] {
        moto.set_db_status(WEST, "shop-replica", status).await?;
        expect_not_done(action.observe().await)?;
        action.context.attempt += 1;
        ensure!(expect_refused(action.apply().await, true)?.contains("InvalidDBInstanceState"));
    }
    moto.set_db_status(WEST, "shop-replica", "available").await?;
    action.run().await?;
    expect_done(action.observe().await)?;
    Ok(())
}

/// The same state after a promotion whose response was lost: no second promotion is requested, and the step completes.
#[tokio::test]
async fn pending_promotion_is_polled_until_done() -> Result<()> {
    let (moto, action) = setup_replica().await?;
    moto.set_delay("rds_promote", HOLD).await?;
    moto.inject_fault(Fault::new(FaultKind::SuccessThenReset).action(PROMOTE)).await?;
    expect_unknown(action.apply().await)?;
    for _ in 0..3 {
        let reason = expect_unobservable(action.observe().await)?;
        ensure!(reason.contains("modifying"), "{reason}");
    }
    moto.set_delay("rds_promote", Duration::ZERO).await?;
    moto.wait_for_db_status(WEST, "shop-replica", "available").await?;
    expect_done(action.observe().await)?;
    action.verify().await?;
    assert_eq!(moto.calls_of(PROMOTE).await?.len(), 1, "asked for twice");
    Ok(())
}

#[tokio::test]
async fn server_error_is_an_unknown_outcome() -> Result<()> {
    let (moto, action) = setup_replica().await?;
    for kind in [FaultKind::Error500, FaultKind::Error503, FaultKind::Html502, FaultKind::Reset] {
        moto.inject_fault(Fault::new(kind).action(PROMOTE).times(1)).await?;
        expect_unknown(action.apply().await)?;
        expect_not_done(action.observe().await)?;
    }
    assert_eq!(moto.calls_of(PROMOTE).await?.len(), 4, "each call was made once");
    Ok(())
}

#[tokio::test]
async fn failed_read_is_unknown() -> Result<()> {
    let (moto, action) = setup_replica().await?;
    let describe_call = "DescribeDBInstances";
    for kind in [FaultKind::Throttle, FaultKind::Error500, FaultKind::Html502, FaultKind::Reset] {
        moto.inject_fault(Fault::new(kind).action(describe_call).times(1)).await?;
        expect_unobservable(action.observe().await)?;
        moto.inject_fault(Fault::new(kind).action(describe_call).times(1)).await?;
        // The preceding read failed, so the call was not made.
        expect_refused(action.apply().await, true)?;
    }
    moto.inject_fault(Fault::new(FaultKind::AccessDenied).action(describe_call).times(1)).await?;
    let reason = expect_impossible(action.observe().await)?;
    ensure!(reason.contains("AccessDenied"), "{reason}");
    ensure!(moto.calls_of(PROMOTE).await?.is_empty(), "a promotion was asked for");
    Ok(())
}

#[tokio::test]
async fn failed_instance_fails_verification_immediately() -> Result<()> {
    let (moto, action) = setup_replica().await?;
    expect_accepted(action.apply().await)?;
    moto.set_db_status(WEST, "shop-replica", "failed").await?;
    expect_impossible(action.observe().await)?;
    action.verify().await.expect_err("it will not come");
    Ok(())
}

#[tokio::test]
async fn connect_failure_is_a_retryable_refusal() -> Result<()> {
    let (moto, _) = setup_replica().await?;
    let proxy = Proxy::to_port(moto.port()).await?;
    let action = promote_action(&aws_clients(proxy.port())).with_timeout(Duration::from_secs(5));
    expect_not_done(action.observe().await)?;
    proxy.set(Mode::Refuse).await?;
    let reason = expect_refused(action.apply().await, true)?;
    ensure!(reason.contains("cannot connect"), "{reason}");
    expect_unobservable(action.observe().await)?;
    ensure!(moto.calls_of(PROMOTE).await?.is_empty(), "a promotion was asked for");
    Ok(())
}

#[tokio::test]
async fn replica_that_does_not_replicate_is_not_ready() -> Result<()> {
    let (moto, action) = setup_replica().await?;
    assert_eq!(action.not_ready_reasons().await, "");
    for (status, is_promoted) in
        [("error", true), ("replication stop point reached", true), ("stopped", false), ("terminated", false)]
    {
        moto.control("/_rds", &json!({ "region": WEST, "id": "shop-replica", "replication": status })).await?;
        ensure!(action.not_ready_reasons().await.contains(status), "{status}");
        if is_promoted {
            expect_not_done(action.observe().await)?;
        } else {
            ensure!(expect_impossible(action.observe().await)?.contains(status));
            expect_refused(action.apply().await, false)?;
        }
    }
    ensure!(moto.calls_of(PROMOTE).await?.is_empty(), "a promotion was asked for");
    let allowed = json!({ "region": WEST, "instance": "shop-replica", "allow_stopped_replication": true });
    ActionUnderTest::new(KIND, allowed, &aws_clients(moto.port())).run().await.map(drop)
}

#[tokio::test]
async fn promoted_instance_is_done_during_its_first_backup() -> Result<()> {
    let (moto, action) = setup_replica().await?;
    action.run().await?;
    moto.set_db_status(WEST, "shop-replica", "rebooting").await?;
    crate::actions::expect_in_progress(action.observe().await)?;
    moto.set_db_status(WEST, "shop-replica", "backing-up").await?;
    expect_done(action.observe().await)?;
    action.verify().await.map(drop)
}

/// Creates an Oracle primary in us-east-1 and its replica in us-west-2. This engine supports switchover.
pub async fn create_oracle_pair(moto: &Moto) -> Result<()> {
    let params = [
        ("DBInstanceIdentifier", "ledger"),
        ("DBInstanceClass", "db.m5.large"),
        ("Engine", "oracle-ee"),
        ("AllocatedStorage", "20"),
        ("BackupRetentionPeriod", "1"),
    ];
    moto.query("rds", "us-east-1", "CreateDBInstance", &params).await?;
    moto.create_replica(WEST, "ledger-west", "us-east-1", "ledger").await
}

#[tokio::test]
async fn switchover_swaps_the_roles_of_a_healthy_oracle_pair() -> Result<()> {
    let (moto, _) = setup_replica().await?;
    create_oracle_pair(&moto).await?;
    let action_for = |instance: &str| {
        ActionUnderTest::new(
            "rds.switchover_read_replica",
            json!({ "region": WEST, "instance": instance }),
            &aws_clients(moto.port()),
        )
    };
    ensure!(expect_impossible(action_for("shop-replica").observe().await)?.contains("no switchover for postgres"));
    let set_replication = async |status: &str| {
        moto.control("/_rds", &json!({ "region": WEST, "id": "ledger-west", "replication": status })).await
    };
    set_replication("error").await?;
    expect_impossible(action_for("ledger-west").observe().await)?;
    set_replication("replicating").await?;
    action_for("ledger-west").run().await?;
    assert_eq!(moto.describe_db("us-east-1", "ledger").await?.source, Some(db_arn(WEST, "ledger-west")));
    ensure!(moto.calls_of(PROMOTE).await?.is_empty(), "a promotion was asked for");
    Ok(())
}
