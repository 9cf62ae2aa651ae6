//! `elasticache.reboot`, `elasticache.failover` and `elasticache.failover_global`.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use kernel::model::Observed;
use providers::sdk::clients::Clients;
use serde_json::{Value, json};

use crate::actions::{
    ActionUnderTest, aws_clients, expect_accepted, expect_done, expect_impossible, expect_in_progress, expect_not_done,
    expect_refused, expect_unknown, expect_unobservable,
};
use fleet::aws::moto::{Fault, FaultKind, HOLD, Moto};
use fleet::merged;

const EAST: &str = "us-east-1";
const WEST: &str = "us-west-2";

async fn create_replication_group(moto: &Moto, automatic: bool) -> Result<()> {
    let automatic = automatic.to_string();
    let params = [
        ("ReplicationGroupId", "cache"),
        ("ReplicationGroupDescription", "sessions"),
        ("Engine", "redis"),
        ("ReplicasPerNodeGroup", "2"),
        ("AutomaticFailoverEnabled", automatic.as_str()),
    ];
    moto.query("elasticache", EAST, "CreateReplicationGroup", &params).await.map(drop)
}

async fn setup_cache(automatic: bool) -> Result<(Moto, Arc<Clients>)> {
    let moto = Moto::start().await?;
    create_replication_group(&moto, automatic).await?;
    moto.set_delay("elasticache_failover", Duration::ZERO).await?;
    let clients = aws_clients(moto.port());
    Ok((moto, clients))
}

fn failover_action(clients: &Arc<Clients>, overrides: Value) -> ActionUnderTest {
    let params = merged(json!({ "region": EAST, "replication_group": "cache" }), overrides);
    ActionUnderTest::new("elasticache.failover", params, clients)
}

async fn primary_node(moto: &Moto) -> Result<Value> {
    let describe_args = ["elasticache", "describe-replication-groups", "--replication-group-id", "cache"];
    let described = moto.cli(EAST, &describe_args).await?;
    let members = described["ReplicationGroups"][0]["NodeGroups"][0]["NodeGroupMembers"].clone();
    let members = members.as_array().cloned().unwrap_or_default();
    Ok(members
        .into_iter()
        .find(|m| m["CurrentRole"] == "primary")
        .map(|m| m["CacheClusterId"].clone())
        .unwrap_or_default())
}

#[tokio::test]
async fn failing_primary_fails_over_once() -> Result<()> {
    let (moto, clients) = setup_cache(true).await?;
    moto.set_delay("elasticache_failover", HOLD).await?;
    let action = failover_action(&clients, json!({ "from": "cache-001" }));
    assert_eq!(expect_not_done(action.observe().await)?["primary"], "cache-001");
    moto.inject_fault(Fault::new(FaultKind::SuccessThenReset).action("TestFailover")).await?;
    expect_unknown(action.apply().await)?;
    let reason = expect_unobservable(action.observe().await)?;
    ensure!(reason.contains("modifying"), "{reason}");
    moto.set_delay("elasticache_failover", Duration::ZERO).await?;
    action.verify().await?;
    expect_done(action.observe().await)?;
    expect_refused(action.apply().await, true)?;
    assert_eq!(moto.calls_of("TestFailover").await?.len(), 1);
    assert_eq!(primary_node(&moto).await?, "cache-002");
    Ok(())
}

#[tokio::test]
async fn chosen_node_is_promoted_without_automatic_failover() -> Result<()> {
    let (moto, clients) = setup_cache(false).await?;
    let action = failover_action(&clients, json!({ "to": "cache-003" }));
    action.run().await?;
    expect_done(action.observe().await)?;
    assert_eq!(primary_node(&moto).await?, "cache-003");
    assert_eq!(moto.calls_of("ModifyReplicationGroup").await?.len(), 1);
    Ok(())
}

#[tokio::test]
async fn failover_method_must_match_replication_group() -> Result<()> {
    let (moto, clients) = setup_cache(true).await?;
    let missing = json!({ "replication_group": "none", "from": "cache-001" });
    for (overrides, expected) in [
        (json!({ "to": "cache-002" }), "automatic failover of cache is enabled"),
        (json!({ "from": "other-001" }), "not a node of cache"),
        (missing, "NotFound"),
    ] {
        let action = failover_action(&clients, overrides);
        let reason = expect_impossible(action.observe().await)?;
        ensure!(reason.contains(expected), "{reason}");
        expect_refused(action.apply().await, false)?;
    }
    moto.set_elasticache_status(EAST, "cache", "snapshotting").await?;
    let action = failover_action(&clients, json!({ "from": "cache-001" }));
    ensure!(expect_refused(action.apply().await, true)?.contains("InvalidReplicationGroupState"));
    expect_not_done(action.observe().await)?;
    // This may be ElastiCache's own failover.
    moto.set_elasticache_status(EAST, "cache", "modifying").await?;
    expect_unobservable(action.observe().await)?;
    expect_refused(action.apply().await, true)?;
    moto.set_elasticache_status(EAST, "cache", "available").await?;
    action.overtaken().apply().await.expect_err("the epoch was overtaken");
    assert_eq!(moto.calls_of("TestFailover").await?.len(), 1, "only while it took a snapshot");
    let (moto, clients) = setup_cache(false).await?;
    let reason = expect_impossible(failover_action(&clients, json!({ "from": "cache-001" })).observe().await)?;
    ensure!(reason.contains("automatic failover of cache is disabled"), "{reason}");
    drop(moto);
    Ok(())
}

#[tokio::test]
async fn reboot_waits_until_available() -> Result<()> {
    let moto = Moto::start().await?;
    let params =
        [("CacheClusterId", "lone"), ("Engine", "redis"), ("CacheNodeType", "cache.t3.micro"), ("NumCacheNodes", "1")];
    moto.query("elasticache", EAST, "CreateCacheCluster", &params).await?;
    moto.set_delay("elasticache_reboot", HOLD).await?;
    let clients = aws_clients(moto.port());
    let reboot =
        |name: &str| ActionUnderTest::new("elasticache.reboot", json!({ "region": EAST, "cluster": name }), &clients);
    let action = reboot("lone");
    assert_eq!(action.observe().await, Observed::Unobservable);
    expect_accepted(action.apply().await)?;
    expect_in_progress(action.observe().await)?;
    let reason = expect_refused(action.apply().await, true)?;
    ensure!(reason.contains("InvalidCacheClusterState"), "{reason}");
    moto.set_delay("elasticache_reboot", Duration::ZERO).await?;
    action.verify().await?;
    let calls = moto.calls_of("RebootCacheCluster").await?;
    ensure!(calls[0].params.to_string().contains("0001"), "{:?}", calls[0].params);
    let described = moto.cli(EAST, &["elasticache", "describe-cache-clusters", "--cache-cluster-id", "lone"]).await?;
    assert_eq!(described["CacheClusters"][0]["CacheClusterStatus"], "available");
    let missing = reboot("none");
    expect_impossible(missing.observe().await)?;
    expect_refused(missing.apply().await, false)?;
    moto.set_elasticache_status(EAST, "lone", "deleting").await?;
    expect_impossible(action.observe().await)?;
    reboot("lone").overtaken().apply().await.expect_err("the epoch was overtaken");
    Ok(())
}

#[tokio::test]
async fn global_datastore_fails_over_once() -> Result<()> {
    let moto = Moto::start().await?;
    moto.create_global_datastore("ldgnf-cache", &[(EAST, "cache-east"), (WEST, "cache-west")]).await?;
    moto.set_delay("elasticache_global", HOLD).await?;
    let clients = aws_clients(moto.port());
    let failover_to = |global: &str, group: &str| {
        let params = json!({ "region": WEST, "global_replication_group": global, "replication_group": group });
        ActionUnderTest::new("elasticache.failover_global", params, &clients)
    };
    let action = failover_to("ldgnf-cache", "cache-west");
    assert_eq!(expect_not_done(action.observe().await)?["primary"], "cache-east in us-east-1");
    moto.inject_fault(Fault::new(FaultKind::SuccessThen500).action("FailoverGlobalReplicationGroup")).await?;
    expect_unknown(action.apply().await)?;
    expect_unobservable(action.observe().await)?;
    expect_refused(action.apply().await, true).expect_err("an answer of 500 is unknown");
    moto.clear_faults().await?;
    expect_refused(action.apply().await, true)?;
    moto.set_delay("elasticache_global", Duration::ZERO).await?;
    action.verify().await?;
    expect_done(action.observe().await)?;
    let calls = moto.calls_of("FailoverGlobalReplicationGroup").await?;
    assert_eq!(calls.iter().filter(|call| call.executed).count(), 1);
    let describe_args = [
        "elasticache",
        "describe-global-replication-groups",
        "--global-replication-group-id",
        "ldgnf-cache",
        "--show-member-info",
    ];
    let described = moto.cli(WEST, &describe_args).await?;
    let members = described["GlobalReplicationGroups"][0]["Members"].as_array().cloned().unwrap_or_default();
    let primary: Vec<_> = members.iter().filter(|m| m["Role"] == "PRIMARY").collect();
    assert_eq!(primary.len(), 1);
    assert_eq!(primary[0]["ReplicationGroupId"], "cache-west");
    expect_impossible(failover_to("ldgnf-cache", "other").observe().await)?;
    expect_impossible(failover_to("none", "cache-west").observe().await)?;
    Ok(())
}

#[tokio::test]
async fn global_datastore_is_promoted_during_a_modification_that_does_not_end() -> Result<()> {
    let (moto, clients) = setup_cache(true).await?;
    moto.create_global_datastore("ldgnf-cache", &[("eu-west-1", "cache-eu"), (EAST, "cache")]).await?;
    moto.set_elasticache_status(EAST, "ldgnf-cache", "modifying").await?;
    let params = json!({ "region": EAST, "global_replication_group": "ldgnf-cache", "replication_group": "cache" });
    let mut action = ActionUnderTest::new("elasticache.failover_global", params, &clients);
    action.context.attempt = 0;
    expect_not_done(action.observe().await)?;
    action.context.attempt = 1;
    expect_accepted(action.apply().await)?;
    ensure!(action.verify().await?.contains("is modifying, and its primary is cache in"));
    Ok(())
}
