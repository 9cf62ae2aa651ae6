//! Checks that the AWS mock behaves as AWS documents: every rule that stock moto lacks, and every injected fault.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;

use super::WAIT_TIMEOUT;
use crate::actions::aws::compute::create_scaling_group_in;
use fleet::aws::api::{alias_xml, db_arn, record_xml};
use fleet::aws::moto::{Fault, FaultKind, HOLD, Moto};
use fleet::eventually;
use fleet::servers::dns::Dns;
use fleet::servers::postgres::{PgOptions, Postgres, StandbyOptions};

const EAST: &str = "us-east-1";
const WEST: &str = "us-west-2";

/// Expects a call to fail, and returns its error message, which includes the service's error code.
fn expect_error<T: std::fmt::Debug>(outcome: Result<T>) -> String {
    format!("{:#}", outcome.expect_err("it was accepted"))
}

async fn call_rds(moto: &Moto, region: &str, action: &str, id: &str) -> Result<String> {
    let params = [("DBInstanceIdentifier", id)];
    moto.query("rds", region, action, &params).await
}

#[tokio::test]
async fn promotion_is_asynchronous_and_ends_replication() -> Result<()> {
    let moto = Moto::start().await?;
    moto.create_db_with_replica("shop", "shop-replica").await?;
    moto.set_delay("rds_promote", HOLD).await?;
    let replica = moto.describe_db(WEST, "shop-replica").await?;
    assert_eq!(replica.source, Some(db_arn(EAST, "shop")));
    let listed = [db_arn(WEST, "shop-replica")];
    assert_eq!(moto.describe_db(EAST, "shop").await?.replicas, listed);

    call_rds(&moto, WEST, "PromoteReadReplica", "shop-replica").await?;
    assert_eq!(moto.describe_db(WEST, "shop-replica").await?.status, "modifying");
    for action in ["PromoteReadReplica", "RebootDBInstance", "ModifyDBInstance"] {
        let error = expect_error(call_rds(&moto, WEST, action, "shop-replica").await);
        assert!(error.contains("InvalidDBInstanceState"), "{error}");
    }
    moto.set_delay("rds_promote", Duration::ZERO).await?;
    let promoted = moto.wait_for_db_status(WEST, "shop-replica", "available").await?;
    assert_eq!(promoted.source, None);
    assert!(moto.describe_db(EAST, "shop").await?.replicas.is_empty());
    let error = expect_error(call_rds(&moto, WEST, "PromoteReadReplica", "shop-replica").await);
    assert!(error.contains("InvalidDBInstanceState"), "{error}");
    assert!(error.contains("not a read replica"), "{error}");
    Ok(())
}

#[tokio::test]
async fn rds_rejects_calls_in_invalid_states() -> Result<()> {
    let moto = Moto::start().await?;
    moto.create_db_with_replica("shop", "shop-replica").await?;
    let error = expect_error(call_rds(&moto, WEST, "PromoteReadReplica", "nobody").await);
    assert!(error.contains("404"), "{error}");
    assert!(error.contains("DBInstanceNotFound"), "{error}");
    moto.set_db_status(WEST, "shop-replica", "backing-up").await?;
    let error = expect_error(call_rds(&moto, WEST, "PromoteReadReplica", "shop-replica").await);
    assert!(error.contains("InvalidDBInstanceState"), "{error}");
    // An instance with a read replica cannot be stopped, nor can the replica.
    let error = expect_error(call_rds(&moto, EAST, "StopDBInstance", "shop").await);
    assert!(error.contains("read replica"), "{error}");
    moto.create_db(EAST, "alone").await?;
    for (delay, action, transient_status, final_status) in [
        ("rds_stop", "StopDBInstance", "stopping", "stopped"),
        ("rds_start", "StartDBInstance", "starting", "available"),
        ("rds_reboot", "RebootDBInstance", "rebooting", "available"),
    ] {
        moto.set_delay(delay, HOLD).await?;
        call_rds(&moto, EAST, action, "alone").await?;
        assert_eq!(moto.describe_db(EAST, "alone").await?.status, transient_status);
        moto.set_delay(delay, Duration::ZERO).await?;
        moto.wait_for_db_status(EAST, "alone", final_status).await?;
    }
    Ok(())
}

#[tokio::test]
async fn promoting_replica_promotes_backing_standby() -> Result<()> {
    let (moto, primary) = tokio::try_join!(Moto::start(), Postgres::primary(PgOptions::default()))?;
    let standby = primary.standby(StandbyOptions::default()).await?;
    moto.create_db_with_replica("shop", "shop-replica").await?;
    moto.back_with_standby(WEST, "shop-replica", &standby).await?;
    call_rds(&moto, WEST, "PromoteReadReplica", "shop-replica").await?;
    moto.wait_for_db_status(WEST, "shop-replica", "available").await?;
    assert!(!standby.is_in_recovery().await?);
    let hooks = moto.state().await?["hooks"].clone();
    assert_eq!(hooks[0]["output"], "t\n", "{hooks}");
    Ok(())
}

#[tokio::test]
async fn failed_promotion_hook_sets_status_failed() -> Result<()> {
    let moto = Moto::start().await?;
    moto.create_db_with_replica("shop", "shop-replica").await?;
    moto.add_hook("promote", WEST, "shop-replica", &["false"]).await?;
    call_rds(&moto, WEST, "PromoteReadReplica", "shop-replica").await?;
    let db = moto.wait_for_db_status(WEST, "shop-replica", "failed").await?;
    assert!(db.source.is_some());
    Ok(())
}

#[tokio::test]
async fn change_batch_is_atomic() -> Result<()> {
    let moto = Moto::start().await?;
    let zone = moto.create_zone("shop.example").await?;
    let www = record_xml("www.shop.example", "A", 60, "192.0.2.1");
    let api = record_xml("api.shop.example", "A", 60, "192.0.2.2");
    let mismatching = record_xml("api.shop.example", "A", 60, "192.0.2.99");
    let (create, delete) = (
        async |r: &str| moto.change_records(&zone, &[("CREATE", r)]).await,
        async |r: &str| moto.change_records(&zone, &[("DELETE", r)]).await,
    );
    create(&api).await?;
    for (batch, expected) in [
        ([("CREATE", &www), ("CREATE", &api)], "already exists"),
        ([("CREATE", &www), ("DELETE", &mismatching)], "do not match"),
        ([("DELETE", &api), ("DELETE", &api)], "not found"),
    ] {
        let batch = batch.map(|(action, r)| (action, r.as_str()));
        let error = expect_error(moto.change_records(&zone, &batch).await);
        assert!(error.contains("InvalidChangeBatch"), "{error}");
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(moto.record(&zone, "www.shop.example", "A").await?, None);
    assert!(moto.record(&zone, "api.shop.example", "A").await?.is_some());
    delete(&api).await?;
    assert_eq!(moto.record(&zone, "api.shop.example", "A").await?, None);

    let foreign = record_xml("www.other.example", "A", 60, "192.0.2.1");
    assert!(expect_error(create(&foreign).await).contains("not permitted in zone"));
    let apex = record_xml("shop.example", "CNAME", 60, "lb.example");
    assert!(expect_error(create(&apex).await).contains("conflicts with other records"));
    let unknown_zone = moto.change_records("Z000", &[("CREATE", &www)]).await;
    assert!(expect_error(unknown_zone).contains("NoSuchHostedZone"));
    Ok(())
}

#[tokio::test]
async fn alias_rejects_ttl_and_change_is_pending_until_in_sync() -> Result<()> {
    let moto = Moto::start().await?;
    let zone = moto.create_zone("shop.example").await?;
    let plain = alias_xml("api.shop.example", "LB.us-west-2.elb.amazonaws.com", "Z1");
    let with_ttl = plain.replace("<AliasTarget>", "<TTL>60</TTL><AliasTarget>");
    let error = expect_error(moto.change_records(&zone, &[("UPSERT", &with_ttl)]).await);
    assert!(error.contains("InvalidInput"), "{error}");
    assert!(error.contains("more than one"), "{error}");

    moto.set_delay("route53_insync", HOLD).await?;
    let change = moto.change_records(&zone, &[("UPSERT", &plain)]).await?;
    assert_eq!(moto.change_status(&change).await?, "PENDING");
    moto.set_delay("route53_insync", Duration::ZERO).await?;
    assert_eq!(moto.change_status(&change).await?, "INSYNC");
    // The record is stored in Route 53's normalized form, not as it was submitted.
    let stored = moto.record(&zone, "api.shop.example", "A").await?.unwrap();
    let target = &stored["AliasTarget"]["DNSName"];
    assert_eq!(target, "lb.us-west-2.elb.amazonaws.com.");
    let unknown = expect_error(moto.change_status("C123").await);
    assert!(unknown.contains("NoSuchChange"), "{unknown}");
    Ok(())
}

#[tokio::test]
async fn in_sync_change_reaches_name_server() -> Result<()> {
    let records = ["api 60 IN A 127.0.0.1"];
    let (moto, dns) = tokio::try_join!(Moto::start(), Dns::start("shop.example", &records))?;
    let zone = moto.create_zone("shop.example").await?;
    let addresses = [("east.elb.test", "127.0.0.1"), ("west.elb.test", "127.0.0.2")];
    moto.publish(&zone, &dns, &addresses).await?;
    moto.upsert_alias(&zone, "api.shop.example", "west.elb.test", "Z1").await?;
    eventually(WAIT_TIMEOUT, "the name server to answer the change", async || {
        let answers = dns.dig("api.shop.example", "A").await?;
        ensure!(answers == ["127.0.0.2"], "it says {answers:?}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn injected_faults_match_aws_errors() -> Result<()> {
    let moto = Moto::start().await?;
    moto.create_db_with_replica("shop", "shop-replica").await?;
    let describe = async || call_rds(&moto, WEST, "DescribeDBInstances", "shop-replica").await;
    for (kind, expected) in [
        (FaultKind::Throttle, "<Code>Throttling</Code>"),
        (FaultKind::AccessDenied, "<Code>AccessDenied</Code>"),
        (FaultKind::ExpiredToken, "<Code>ExpiredToken</Code>"),
        (FaultKind::Error500, "<Code>InternalFailure</Code>"),
        (FaultKind::Error503, "<Code>ServiceUnavailable</Code>"),
        (FaultKind::Html502, "<h1>502 Bad Gateway</h1>"),
        (FaultKind::Reset, "error sending request"),
    ] {
        let fault = Fault::new(kind).service("rds").region(WEST).times(1);
        let rule = moto.inject_fault(fault).await?;
        let error = expect_error(describe().await);
        assert!(error.contains(expected), "{kind:?}: {error}");
        assert_eq!(moto.fault_hits(rule).await?, 1);
        describe().await?;
    }
    moto.inject_fault(Fault::new(FaultKind::Hang).region(WEST)).await?;
    let hung = tokio::time::timeout(Duration::from_millis(200), describe()).await;
    assert!(hung.is_err(), "it answered");
    moto.describe_db(EAST, "shop").await?;
    moto.clear_faults().await?;
    describe().await?;
    Ok(())
}

#[tokio::test]
async fn call_with_lost_response_is_executed_and_logged() -> Result<()> {
    let moto = Moto::start().await?;
    moto.create_db_with_replica("shop", "shop-replica").await?;
    let fault = Fault::new(FaultKind::SuccessThenReset).action("PromoteReadReplica").contains("shop-replica").times(1);
    moto.inject_fault(fault).await?;
    let promote = ["rds", "promote-read-replica", "--db-instance-identifier", "shop-replica"];
    let error = expect_error(moto.cli(WEST, &promote).await);
    assert!(error.contains("Connection"), "{error}");
    moto.wait_for_db_status(WEST, "shop-replica", "available").await?;

    let calls = moto.calls().await?;
    assert_eq!(calls.len(), 1, "the fleet's own calls are left out");
    let call = &calls[0];
    assert_eq!(call.service.as_deref(), Some("rds"));
    assert_eq!(call.region.as_deref(), Some(WEST));
    assert_eq!(call.action.as_deref(), Some("PromoteReadReplica"));
    assert_eq!(call.params["DBInstanceIdentifier"], "shop-replica");
    assert!(call.executed && call.fault.as_deref() == Some("success_then_reset"));

    let fault = Fault::new(FaultKind::SuccessThen500).service("route53");
    moto.inject_fault(fault).await?;
    assert!(expect_error(moto.create_zone("shop.example").await).contains("500"));
    let zones = moto.state().await?["route53"].clone();
    assert_eq!(zones.as_object().map(|z| z.len()), Some(1));
    Ok(())
}

#[tokio::test]
async fn aws_cli_sees_the_same_state() -> Result<()> {
    let moto = Moto::start().await?;
    moto.create_db_with_replica("shop", "shop-replica").await?;
    let zone = moto.create_zone("shop.example").await?;
    let described = moto.cli(WEST, &["rds", "describe-db-instances"]).await?;
    let db = &described["DBInstances"][0];
    assert_eq!(db["DBInstanceStatus"], "available");
    let source = &db["ReadReplicaSourceDBInstanceIdentifier"];
    assert_eq!(*source, db_arn(EAST, "shop"));
    let batch = r#"{"Changes":[{"Action":"CREATE","ResourceRecordSet":{"Name":"api.shop.example",
        "Type":"A","TTL":60,"ResourceRecords":[{"Value":"192.0.2.1"}]}}]}"#;
    let change = ["route53", "change-resource-record-sets", "--hosted-zone-id", &zone, "--change-batch", batch];
    let changed = moto.cli(EAST, &change).await?;
    assert_eq!(changed["ChangeInfo"]["Status"], "PENDING");
    assert!(expect_error(moto.cli(EAST, &change).await).contains("InvalidChangeBatch"));
    let actions: Vec<_> = moto.calls().await?.into_iter().map(|c| c.action).collect();
    let change = Some("ChangeResourceRecordSets".to_owned());
    let described = Some("DescribeDBInstances".to_owned());
    assert_eq!(actions, [described, change.clone(), change]);
    Ok(())
}

#[tokio::test]
async fn published_message_reaches_inbox() -> Result<()> {
    let moto = Moto::start().await?;
    let inbox = moto.create_inbox(WEST, "critical").await?;
    let params = [("TopicArn", inbox.topic_arn.as_str()), ("Subject", "P0"), ("Message", "the region is down")];
    moto.query("sns", WEST, "Publish", &params).await?;
    let message = inbox.wait_for(WAIT_TIMEOUT, "region is down").await?;
    assert_eq!(message["Subject"], "P0");
    assert!(inbox.drain().await?.is_empty());
    Ok(())
}

#[tokio::test]
async fn promotion_passes_through_a_reboot_and_a_backup() -> Result<()> {
    let moto = Moto::start().await?;
    moto.create_db_with_replica("shop", "shop").await?;
    moto.set_time_factor(100.0).await?;
    call_rds(&moto, WEST, "PromoteReadReplica", "shop").await?;
    for (status, is_replica, delay) in [
        ("modifying", true, "rds_promote"),
        ("rebooting", true, "rds_promote_reboot"),
        ("backing-up", false, "rds_first_backup"),
    ] {
        assert_eq!(moto.wait_for_db_status(WEST, "shop", status).await?.source.is_some(), is_replica, "{status}");
        moto.set_delay(delay, Duration::ZERO).await?;
    }
    moto.wait_for_db_status(WEST, "shop", "available").await.map(drop)
}

#[tokio::test]
async fn recovery_refuses_writes_and_shows_only_in_events() -> Result<()> {
    let moto = Moto::start().await?;
    moto.create_db(EAST, "shop").await?;
    let groups = [("DBInstanceIdentifier", "shop"), ("VpcSecurityGroupIds.VpcSecurityGroupId.1", "sg-app")];
    moto.query("rds", EAST, "ModifyDBInstance", &groups).await?;
    moto.set_delay("rds_recovery", HOLD).await?;
    moto.begin_db_event(EAST, "shop", "recovery").await?;
    assert_eq!(moto.describe_db(EAST, "shop").await?.status, "available");
    assert!(!moto.write_row(EAST, "shop", 0, "sg-app").await?);
    moto.set_delay("rds_recovery", Duration::ZERO).await?;
    let filter =
        [("SourceType", "db-instance"), ("SourceIdentifier", "shop"), ("EventCategories.EventCategory.1", "recovery")];
    eventually(WAIT_TIMEOUT, "the end of the recovery", async || {
        let events = moto.query("rds", EAST, "DescribeEvents", &filter).await?;
        ensure!(events.matches("<Event>").count() == 2 && events.contains("is complete"), "{events}");
        Ok(())
    })
    .await?;
    assert!(moto.write_row(EAST, "shop", 0, "sg-app").await?);
    Ok(())
}

#[tokio::test]
async fn group_without_capacity_stays_short_and_says_why() -> Result<()> {
    let moto = Moto::start().await?;
    create_scaling_group_in(&moto, WEST).await?;
    moto.control("/_capacity", &json!({ "region": WEST, "instances": 2 })).await?;
    let group = ("AutoScalingGroupName", "web");
    moto.query("autoscaling", WEST, "SetDesiredCapacity", &[group, ("DesiredCapacity", "3")]).await?;
    let groups = moto.query("autoscaling", WEST, "DescribeAutoScalingGroups", &[]).await?;
    assert_eq!(groups.matches("<InstanceId>").count(), 2, "{groups}");
    let activities = moto.query("autoscaling", WEST, "DescribeScalingActivities", &[group]).await?;
    assert!(activities.contains("<StatusMessage>We currently do not have sufficient capacity"), "{activities}");
    Ok(())
}
