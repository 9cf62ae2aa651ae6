//! `rds.failover_cluster`, `rds.failover_global_cluster` and `rds.switchover_global_cluster`.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use kernel::model::{Role, Verified};
use providers::sdk::clients::Clients;
use serde_json::{Value, json};

use crate::actions::{
    ActionUnderTest, aws_clients, expect_accepted, expect_done, expect_impossible, expect_in_progress, expect_not_done,
    expect_refused, expect_unknown, expect_unobservable,
};
use crate::manual::{ADDRESSES, RECORD, open_aws_page, switch_back, wait_for_plan};
use crate::operations::shop::SOON;
use crate::probes::aws_lag::aws_probe;
use crate::probes::expect_facts;
use fleet::aws::moto::{Fault, FaultKind, HOLD, Moto};
use fleet::{eventually, merged};

const EAST: &str = "us-east-1";
const WEST: &str = "us-west-2";

fn cluster_arn(region: &str, name: &str) -> String {
    format!("arn:aws:rds:{region}:123456789012:cluster:{name}")
}

async fn create_cluster(moto: &Moto, region: &str, name: &str, extra: &[(&str, &str)]) -> Result<()> {
    let mut params = vec![("DBClusterIdentifier", name), ("Engine", "aurora-postgresql")];
    params.extend_from_slice(extra);
    moto.query("rds", region, "CreateDBCluster", &params).await?;
    moto.query("rds", region, "DescribeDBClusters", &[("DBClusterIdentifier", name)]).await.map(drop)
}

pub async fn add_instance(moto: &Moto, cluster: &str, name: &str) -> Result<()> {
    add_instance_in(moto, (EAST, "aurora-postgresql"), cluster, name).await
}

async fn add_instance_in(moto: &Moto, (region, engine): (&str, &str), cluster: &str, name: &str) -> Result<()> {
    let params = [
        ("DBInstanceIdentifier", name),
        ("DBClusterIdentifier", cluster),
        ("DBInstanceClass", "db.r6g.large"),
        ("Engine", engine),
    ];
    moto.query("rds", region, "CreateDBInstance", &params).await.map(drop)
}

const MASTER_USER: [(&str, &str); 2] = [("MasterUsername", "postgres"), ("MasterUserPassword", "rds-s3cret-password")];

async fn setup_cluster() -> Result<(Moto, ActionUnderTest)> {
    let moto = Moto::start().await?;
    create_cluster(&moto, EAST, "shop", &MASTER_USER).await?;
    for name in ["shop-1", "shop-2"] {
        add_instance(&moto, "shop", name).await?;
    }
    moto.query("rds", EAST, "DescribeDBClusters", &[("DBClusterIdentifier", "shop")]).await?;
    moto.set_delay("rds_cluster_failover", Duration::ZERO).await?;
    let params = json!({ "region": EAST, "cluster": "shop", "instance": "shop-2" });
    let action = ActionUnderTest::new("rds.failover_cluster", params, &aws_clients(moto.port()));
    Ok((moto, action))
}

/// RDS can only promote a whole cluster.
#[tokio::test]
async fn cluster_member_cannot_be_promoted_individually() -> Result<()> {
    let (moto, _) = setup_cluster().await?;
    let params = json!({ "region": EAST, "instance": "shop-2" });
    let action = ActionUnderTest::new("rds.promote_read_replica", params, &aws_clients(moto.port()));
    let reason = expect_impossible(action.observe().await)?;
    ensure!(reason.contains("a member of the cluster shop"), "{reason}");
    Ok(())
}

#[tokio::test]
async fn cluster_fails_over_to_chosen_instance_once() -> Result<()> {
    let (moto, action) = setup_cluster().await?;
    moto.set_delay("rds_cluster_failover", HOLD).await?;
    assert_eq!(expect_not_done(action.observe().await)?["writer"], "shop-1");
    moto.inject_fault(Fault::new(FaultKind::SuccessThenReset).action("FailoverDBCluster")).await?;
    expect_unknown(action.apply().await)?;
    let reason = expect_unobservable(action.observe().await)?;
    ensure!(reason.contains("failing-over"), "{reason}");
    moto.set_delay("rds_cluster_failover", Duration::ZERO).await?;
    let (_, outputs) = action.verify_with_outputs().await?;
    ensure!(outputs["endpoint"].starts_with("shop.cluster-") && outputs["port"] == "5432", "{outputs:?}");
    expect_done(action.observe().await)?;
    expect_refused(action.apply().await, true)?;
    assert_eq!(moto.calls_of("FailoverDBCluster").await?.len(), 1);
    let described = moto.cli(EAST, &["rds", "describe-db-clusters", "--db-cluster-identifier", "shop"]).await?;
    let members = described["DBClusters"][0]["DBClusterMembers"].as_array().cloned().unwrap_or_default();
    let writers: Vec<_> = members.iter().filter(|m| m["IsClusterWriter"] == true).collect();
    assert_eq!(writers.len(), 1);
    assert_eq!(writers[0]["DBInstanceIdentifier"], "shop-2");
    Ok(())
}

#[tokio::test]
async fn invalid_cluster_failover_changes_nothing() -> Result<()> {
    let (moto, action) = setup_cluster().await?;
    let clients = aws_clients(moto.port());
    for (cluster, instance, expected) in [("shop", "other", "not a member"), ("none", "shop-2", "NotFound")] {
        let params = json!({ "region": EAST, "cluster": cluster, "instance": instance });
        let action = ActionUnderTest::new("rds.failover_cluster", params, &clients);
        let reason = expect_impossible(action.observe().await)?;
        ensure!(reason.contains(expected), "{reason}");
        expect_refused(action.apply().await, false)?;
    }
    ensure!(moto.calls_of("FailoverDBCluster").await?.is_empty(), "a failover was asked for");
    moto.set_cluster_status(EAST, "shop", "backtracking").await?;
    expect_unobservable(action.observe().await)?;
    let reason = expect_refused(action.apply().await, true)?;
    ensure!(reason.contains("InvalidDBClusterState"), "{reason}");
    moto.set_cluster_status(EAST, "shop", "available").await?;
    action.overtaken().apply().await.expect_err("the epoch was overtaken");
    Ok(())
}

pub async fn setup_global() -> Result<(Moto, Arc<Clients>)> {
    let moto = Moto::start().await?;
    create_global(&moto).await?;
    let clients = aws_clients(moto.port());
    Ok((moto, clients))
}

/// Like [`setup_global`], on a double that runs already.
pub async fn create_global(moto: &Moto) -> Result<()> {
    create_headless_global(moto).await?;
    add_instance_in(moto, (WEST, "aurora-postgresql"), "shop-west", "shop-west-1").await
}

async fn setup_headless_global() -> Result<(Moto, Arc<Clients>)> {
    let moto = Moto::start().await?;
    create_headless_global(&moto).await?;
    let clients = aws_clients(moto.port());
    Ok((moto, clients))
}

/// Creates a global database whose secondary has no instance.
async fn create_headless_global(moto: &Moto) -> Result<()> {
    let version = ("EngineVersion", "16.6");
    let params = [("GlobalClusterIdentifier", "world"), ("Engine", "aurora-postgresql"), version];
    moto.query("rds", EAST, "CreateGlobalCluster", &params).await?;
    let membership = ("GlobalClusterIdentifier", "world");
    create_cluster(moto, EAST, "shop-east", &[MASTER_USER[0], MASTER_USER[1], membership, version]).await?;
    create_cluster(moto, WEST, "shop-west", &[membership, version]).await?;
    moto.set_delay("rds_global", Duration::ZERO).await
}

fn global_action(clients: &Arc<Clients>, kind: &str, extra: Value) -> ActionUnderTest {
    let params =
        merged(json!({ "region": WEST, "global_cluster": "world", "cluster": cluster_arn(WEST, "shop-west") }), extra);
    ActionUnderTest::new(kind, params, clients)
}

async fn global_writer(moto: &Moto) -> Result<Value> {
    let described =
        moto.cli(WEST, &["rds", "describe-global-clusters", "--global-cluster-identifier", "world"]).await?;
    let members = described["GlobalClusters"][0]["GlobalClusterMembers"].as_array().cloned().unwrap_or_default();
    Ok(members.into_iter().find(|m| m["IsWriter"] == true).map(|m| m["DBClusterArn"].clone()).unwrap_or_default())
}

#[tokio::test]
async fn global_database_fails_over_with_primary_down() -> Result<()> {
    let (moto, clients) = setup_global().await?;
    moto.set_cluster_status(EAST, "shop-east", "inaccessible-encryption-credentials").await?;
    moto.set_delay("rds_global", HOLD).await?;
    let action = global_action(&clients, "rds.failover_global_cluster", json!({ "allow_data_loss": true }));
    assert_eq!(expect_not_done(action.observe().await)?["writer"], cluster_arn(EAST, "shop-east"));
    moto.inject_fault(Fault::new(FaultKind::SuccessThen500).action("FailoverGlobalCluster")).await?;
    expect_unknown(action.apply().await)?;
    expect_in_progress(action.observe().await)?;
    moto.set_delay("rds_global", Duration::ZERO).await?;
    let (_, outputs) = action.verify_with_outputs().await?;
    ensure!(outputs["endpoint"].starts_with("shop-west.cluster-"), "{outputs:?}");
    expect_done(action.observe().await)?;
    let calls = moto.calls_of("FailoverGlobalCluster").await?;
    assert_eq!(calls.len(), 1);
    assert_eq!(calls[0].params["AllowDataLoss"], "true");
    assert_eq!(calls[0].region.as_deref(), Some(WEST), "the lost region is not asked");
    assert_eq!(global_writer(&moto).await?, cluster_arn(WEST, "shop-west").as_str());
    Ok(())
}

#[tokio::test]
async fn global_database_switches_over_when_healthy() -> Result<()> {
    let (moto, clients) = setup_global().await?;
    let action = global_action(&clients, "rds.switchover_global_cluster", json!({}));
    moto.set_cluster_status(EAST, "shop-east", "backing-up").await?;
    let reason = expect_refused(action.apply().await, true)?;
    ensure!(reason.contains("InvalidDBClusterState"), "{reason}");
    moto.set_cluster_status(EAST, "shop-east", "available").await?;
    action.run().await?;
    expect_done(action.observe().await)?;
    assert_eq!(global_writer(&moto).await?, cluster_arn(WEST, "shop-west").as_str());
    let calls = moto.calls_of("SwitchoverGlobalCluster").await?;
    assert_eq!(calls[0].region.as_deref(), Some(EAST), "the old primary begins it");
    // Verification also requires the new primary cluster to be writable before traffic moves.
    moto.set_cluster_status(WEST, "shop-west", "maintenance").await?;
    let described = format!("{:?}", action.verify_once().await);
    ensure!(described.contains("NotYet") && described.contains("maintenance"), "{described}");
    Ok(())
}

#[tokio::test]
async fn invalid_global_failover_changes_nothing() -> Result<()> {
    let (moto, clients) = setup_global().await?;
    let lossy_failover = |extra: Value| global_action(&clients, "rds.failover_global_cluster", extra);
    let cases = [
        (json!({ "allow_data_loss": true, "cluster": cluster_arn(WEST, "other") }), "not a member"),
        (json!({ "allow_data_loss": true, "global_cluster": "nowhere" }), "NotFound"),
    ];
    for (extra, expected) in cases {
        let action = lossy_failover(extra);
        let reason = expect_impossible(action.observe().await)?;
        ensure!(reason.contains(expected), "{reason}");
        expect_refused(action.apply().await, false)?;
    }
    lossy_failover(json!({ "allow_data_loss": true })).overtaken().apply().await.expect_err("the epoch was overtaken");
    ensure!(moto.calls_of("FailoverGlobalCluster").await?.is_empty(), "a failover was asked for");
    // A failover that another caller started is waited for.
    moto.set_delay("rds_global", HOLD).await?;
    let east = json!({ "allow_data_loss": true, "cluster": cluster_arn(EAST, "shop-east"), "region": EAST });
    expect_accepted(lossy_failover(json!({ "allow_data_loss": true })).apply().await)?;
    expect_done(lossy_failover(east).observe().await)?;
    expect_refused(lossy_failover(json!({ "allow_data_loss": true })).apply().await, true)?;
    Ok(())
}

#[tokio::test]
async fn failover_with_rds_chosen_writer_is_requested_once() -> Result<()> {
    let (moto, _) = setup_cluster().await?;
    moto.query(
        "rds",
        EAST,
        "CreateDBCluster",
        &[("DBClusterIdentifier", "my"), ("Engine", "mysql"), MASTER_USER[0], MASTER_USER[1]],
    )
    .await?;
    for name in ["my-1", "my-2", "my-3"] {
        add_instance_in(&moto, (EAST, "mysql"), "my", name).await?;
    }
    for (cluster, instance) in [("shop", None), ("my", Some("my-3"))] {
        let step = || {
            ActionUnderTest::new(
                "rds.failover_cluster",
                json!({ "region": EAST, "cluster": cluster, "instance": instance }),
                &aws_clients(moto.port()),
            )
        };
        step().run().await?;
        ensure!(expect_done(step().observe().await)?.contains(&format!("its writer is {cluster}-2")));
        expect_refused(step().apply().await, true)?;
    }
    assert_eq!(moto.calls_of("FailoverDBCluster").await?.len(), 2);
    Ok(())
}

#[tokio::test]
async fn secondary_and_replica_clusters_are_promoted() -> Result<()> {
    let (moto, clients) = setup_headless_global().await?;
    create_cluster(
        &moto,
        WEST,
        "copy",
        &[MASTER_USER[0], MASTER_USER[1], ("ReplicationSourceIdentifier", &cluster_arn(EAST, "shop-east"))],
    )
    .await?;
    let step = |name: &str, global: Option<&str>| {
        ActionUnderTest::new(
            "rds.promote_cluster",
            json!({ "region": WEST, "cluster": name, "global_cluster": global }),
            &clients,
        )
    };
    for (name, global, api_call) in
        [("shop-west", Some("world"), "RemoveFromGlobalCluster"), ("copy", None, "PromoteReadReplicaDBCluster")]
    {
        let action = step(name, global);
        ensure!(expect_impossible(action.observe().await)?.contains("no instance"));
        add_instance_in(&moto, (WEST, "aurora-postgresql"), name, &format!("{name}-1")).await?;
        if global.is_some() {
            ensure!(expect_impossible(step(name, None).observe().await)?.contains("global_cluster = "));
        }
        expect_not_done(action.observe().await)?;
        moto.inject_fault(Fault::new(FaultKind::SuccessThenReset).action(api_call)).await?;
        expect_unknown(action.apply().await)?;
        ensure!(action.verify_with_outputs().await?.1["endpoint"].starts_with(name));
        expect_done(action.observe().await)?;
        expect_refused(action.apply().await, true)?;
        assert_eq!(moto.calls_of(api_call).await?.len(), 1);
    }
    Ok(())
}

#[tokio::test]
async fn cluster_is_restored_once_with_a_writer() -> Result<()> {
    let (moto, _) = setup_cluster().await?;
    moto.query(
        "rds",
        EAST,
        "CreateDBClusterSnapshot",
        &[("DBClusterIdentifier", "shop"), ("DBClusterSnapshotIdentifier", "nightly")],
    )
    .await?;
    let step = |name: &str, key: &str, value: &str| {
        let params = json!({
            "region": EAST, "cluster": name, "source": "shop", key: value, "security_groups": [],
            "class": "db.serverless", "capacity": [0.5, 16],
        });
        ActionUnderTest::new("rds.restore_cluster", params, &aws_clients(moto.port()))
    };
    for (key, value, api_call) in [
        ("snapshot", "newest", "RestoreDBClusterFromSnapshot"),
        ("restore_time", "latest", "RestoreDBClusterToPointInTime"),
    ] {
        let action = step(value, key, value);
        expect_not_done(action.observe().await)?;
        moto.inject_fault(Fault::new(FaultKind::SuccessThenReset).action(api_call)).await?;
        expect_unknown(action.apply().await)?;
        action.run().await?;
        expect_done(action.observe().await)?;
        let calls = moto.calls_of(api_call).await?;
        assert_eq!(calls.len(), 1);
        assert_eq!(calls[0].params["ServerlessV2ScalingConfiguration.MinCapacity"], "0.5");
    }
    assert_eq!(moto.calls_of("CreateDBInstance").await?.len(), 2);
    ensure!(expect_impossible(step("shop", "snapshot", "newest").observe().await)?.contains("did not create it"));
    ensure!(
        expect_impossible(step("new", "restore_time", "2001-01-01T00:00:00Z").observe().await)?
            .contains("can be restored from")
    );
    Ok(())
}

#[tokio::test]
async fn secondary_readiness_requires_instance_and_matching_version() -> Result<()> {
    let (moto, clients) = setup_headless_global().await?;
    let action = global_action(&clients, "rds.failover_global_cluster", json!({ "allow_data_loss": true }));
    ensure!(action.not_ready_reasons().await.contains("has no DB instance"));
    expect_impossible(action.observe().await)?;
    let scale =
        json!({ "region": WEST, "cluster": "shop-west", "instances": ["shop-west-1"], "class": "db.r6g.large" });
    ActionUnderTest::new("rds.scale_cluster", scale, &clients).run().await?;
    assert_eq!(action.not_ready_reasons().await, "");
    moto.control("/_rds_cluster_version", &json!({ "region": WEST, "id": "shop-west", "version": "16.4" })).await?;
    ensure!(action.not_ready_reasons().await.contains("16.4, and the primary 16.6"));
    expect_not_done(action.observe().await).map(drop)
}

#[tokio::test]
async fn cluster_is_scaled_once_and_its_capacity_is_not_lowered() -> Result<()> {
    let (moto, _) = setup_cluster().await?;
    let scale = |mut params: Value| {
        (params["region"], params["cluster"]) = (json!(EAST), json!("shop"));
        ActionUnderTest::new("rds.scale_cluster", params, &aws_clients(moto.port()))
    };
    let action = scale(json!({ "instances": ["shop-2", "shop-3"], "class": "db.r6g.4xlarge", "capacity": [8, 64] }));
    moto.clear_calls().await?;
    moto.inject_fault(Fault::error(400, "InsufficientDBInstanceCapacity").action("CreateDBInstance").times(1)).await?;
    ensure!(expect_unknown(action.apply().await)?.contains("2 of 3 changes"));
    action.run().await?;
    ensure!(expect_done(action.observe().await)?.contains("shop-3 is available as db.r6g.4xlarge"));
    for api_call in ["ModifyDBCluster", "ModifyDBInstance"] {
        assert_eq!(moto.calls_of(api_call).await?.len(), 1, "{api_call}");
    }
    moto.set_db_status(EAST, "shop-2", "modifying").await?;
    expect_in_progress(action.observe().await)?;
    expect_done(scale(json!({ "capacity": [2, 16] })).observe().await)?;
    expect_not_done(scale(json!({ "capacity": [2, 16], "exact": true })).observe().await)?;
    moto.create_db(EAST, "billing").await?;
    let foreign = scale(json!({ "instances": ["billing"], "class": "db.r6g.large" }));
    ensure!(expect_refused(foreign.apply().await, false)?.contains("not a member"));
    Ok(())
}

#[tokio::test]
async fn lost_primary_rejoins_and_its_snapshot_is_kept() -> Result<()> {
    let (moto, clients) = setup_global().await?;
    add_instance(&moto, "shop-east", "shop-east-1").await?;
    let member =
        |region: &str, cluster: &str| json!({ "region": region, "global_cluster": "world", "cluster": cluster });
    let role = async |region, cluster| {
        let probe = aws_probe(moto.port(), json!({ "rds": member(region, cluster) }));
        let facts = expect_facts(&probe).await;
        (facts.role, facts.lag.is_some())
    };
    assert_eq!(role(WEST, "shop-west").await, (Some(Role::Replica), true));
    moto.set_cluster_status(EAST, "shop-east", "inaccessible-encryption-credentials").await?;
    let failover = merged(member(WEST, "shop-west"), json!({ "allow_data_loss": true }));
    ActionUnderTest::new("rds.failover_global_cluster", failover, &clients).run().await?;
    assert_eq!(role(WEST, "shop-west").await, (Some(Role::Primary), false));

    let params = merged(member(EAST, "shop-east"), json!({ "source_region": WEST }));
    let rejoin = || ActionUnderTest::new("rds.rejoin_cluster", params.clone(), &clients);
    ensure!(matches!(rejoin().verify_once().await, Verified::NotYet { .. }), "the region is still lost");
    moto.control("/_rds_rejoin", &json!({ "region": EAST, "id": "shop-east" })).await?;
    rejoin().run().await?;
    ensure!(rejoin().verify_with_outputs().await?.1["saved_to"].contains("unplanned-global-failover-"));
    assert_eq!(role(EAST, "shop-east").await.0, Some(Role::Replica));

    // After a later switchover, the same snapshot is neither copied nor reported again.
    let mut later = rejoin();
    later.context.run = Some("RUN-later".into());
    expect_done(later.observe().await)?;
    ensure!(later.verify_with_outputs().await?.1.is_empty());
    let detached = ActionUnderTest::new("rds.rejoin_cluster", merged(params, json!({ "cluster": "other" })), &clients);
    ensure!(expect_impossible(detached.observe().await)?.contains("not a member"));
    Ok(())
}

#[tokio::test]
async fn aurora_page_fails_over_and_back() -> Result<()> {
    let (moto, _) = setup_global().await?;
    add_instance(&moto, "shop-east", "shop-east-1").await?;
    moto.create_inbox(WEST, "pager").await?;
    let faster = "database.aurora.interval = \"700ms\"";
    let (shop, zone) = open_aws_page(&moto, "aurora.md", &[("shop-global", "world")], faster).await?;
    let _daemon = shop.start().await?;

    moto.set_cluster_status(EAST, "shop-east", "inaccessible-encryption-credentials").await?;
    shop.break_api();
    wait_for_plan(&shop, "shop-failover").await?;
    assert_eq!(global_writer(&moto).await?, cluster_arn(WEST, "shop-west").as_str());
    ensure!(format!("{:?}", moto.record(&zone, RECORD, "A").await?).contains(ADDRESSES[1]));

    moto.control("/_rds_rejoin", &json!({ "region": EAST, "id": "shop-east" })).await?;
    shop.heal_api();
    switch_back(&shop).await?;
    assert_eq!(global_writer(&moto).await?, cluster_arn(EAST, "shop-east").as_str());
    ensure!(format!("{:?}", moto.record(&zone, RECORD, "A").await?).contains(ADDRESSES[0]));
    Ok(())
}

/// Aurora swaps the roles in one step. The probe of the old primary is slow here, so that it sees that last.
#[tokio::test]
async fn switchover_does_not_report_two_primaries() -> Result<()> {
    let (moto, _) = setup_global().await?;
    add_instance(&moto, "shop-east", "shop-east-1").await?;
    moto.create_inbox(WEST, "pager").await?;
    let intervals = "database.aurora.interval = { us-east-1 = \"10s\", us-west-2 = \"700ms\" }";
    let (shop, _) = open_aws_page(&moto, "aurora.md", &[("shop-global", "world")], intervals).await?;
    let _daemon = shop.start().await?;
    moto.set_delay("rds_global", HOLD).await?;
    moto.set_delay("route53_insync", Duration::from_secs(3)).await?;
    let switchover = ["switchover", "shop", "--to", WEST, "--yes"];
    eventually(SOON, "the switchover to be accepted", async || shop.run_ok(&switchover).await).await?;
    eventually(SOON, "the old primary to be probed during the switchover", async || {
        let calls = moto.calls().await?;
        let mut later = calls.iter().skip_while(|call| call.action.as_deref() != Some("SwitchoverGlobalCluster"));
        ensure!(later.any(|call| {
            call.executed
                && call.region.as_deref() == Some(EAST)
                && call.action.as_deref() == Some("DescribeGlobalClusters")
        }));
        Ok(())
    })
    .await?;
    moto.set_delay("rds_global", Duration::ZERO).await?;
    shop.wait_for_notice("shop was switched over").await?;
    let notices = shop.notices();
    ensure!(!notices.iter().any(|notice| notice.contains("two primaries")), "{notices:#?}");
    Ok(())
}

#[tokio::test]
async fn only_secondary_with_a_managed_rpo_is_not_ready() -> Result<()> {
    let (moto, clients) = setup_global().await?;
    let group = ("DBClusterParameterGroupName", "strict");
    let create = [group, ("DBParameterGroupFamily", "aurora-postgresql16"), ("Description", "test")];
    moto.query("rds", WEST, "CreateDBClusterParameterGroup", &create).await?;
    moto.query("rds", WEST, "ModifyDBCluster", &[("DBClusterIdentifier", "shop-west"), group]).await?;
    let action = global_action(&clients, "rds.failover_global_cluster", json!({ "allow_data_loss": true }));
    assert_eq!(action.not_ready_reasons().await, "");
    let rpo = [
        group,
        ("Parameters.Parameter.1.ParameterName", "rds.global_db_rpo"),
        ("Parameters.Parameter.1.ParameterValue", "20"),
        ("Parameters.Parameter.1.Source", "user"),
    ];
    moto.query("rds", WEST, "ModifyDBClusterParameterGroup", &rpo).await?;
    assert!(action.not_ready_reasons().await.contains("reset rds.global_db_rpo"));
    Ok(())
}

#[tokio::test]
async fn cancelled_switchover_ends_and_leaves_the_way_open_for_a_failover() -> Result<()> {
    let (moto, _) = setup_global().await?;
    add_instance(&moto, "shop-east", "shop-east-1").await?;
    moto.create_inbox(WEST, "pager").await?;
    let faster = "database.aurora.interval = \"700ms\"";
    let (shop, _) = open_aws_page(&moto, "aurora.md", &[("shop-global", "world")], faster).await?;
    let _daemon = shop.start().await?;
    moto.control("/_rds_cancel_switchover", &json!({ "id": "world" })).await?;
    let switchover = ["switchover", "shop", "--to", WEST, "--yes"];
    eventually(SOON, "the switchover to be accepted", async || shop.run_ok(&switchover).await).await?;
    eventually(Duration::from_secs(90), "the switchover to end", async || {
        ensure!(shop.notices().iter().any(|notice| notice.contains("Aurora is not moving it")));
        Ok(())
    })
    .await?;
    assert_eq!(moto.calls_of("SwitchoverGlobalCluster").await?.len(), 1);
    moto.set_cluster_status(EAST, "shop-east", "inaccessible-encryption-credentials").await?;
    shop.break_api();
    wait_for_plan(&shop, "shop-failover").await
}

#[tokio::test]
async fn serverless_secondary_grows_with_the_move() -> Result<()> {
    let (moto, clients) = setup_headless_global().await?;
    add_instance(&moto, "shop-east", "shop-east-1").await?;
    let cluster = ("DBClusterIdentifier", "shop-west");
    let range = [
        cluster,
        ("ServerlessV2ScalingConfiguration.MinCapacity", "0.5"),
        ("ServerlessV2ScalingConfiguration.MaxCapacity", "2"),
    ];
    moto.query("rds", WEST, "ModifyDBCluster", &range).await?;
    let instance = [
        cluster,
        ("DBInstanceIdentifier", "small"),
        ("DBInstanceClass", "db.serverless"),
        ("Engine", "aurora-postgresql"),
    ];
    moto.query("rds", WEST, "CreateDBInstance", &instance).await?;
    global_action(&clients, "rds.switchover_global_cluster", json!({})).run().await?;
    let calls = moto.calls().await?;
    let last = |action: &str| calls.iter().rposition(|call| call.action.as_deref() == Some(action));
    ensure!(last("SwitchoverGlobalCluster") < last("ModifyDBCluster"), "the growth must not hold the move up");
    let described = moto.query("rds", WEST, "DescribeDBClusters", &[cluster]).await?;
    ensure!(described.contains("<MaxCapacity>8") && described.contains("<MinCapacity>0.5"), "{described}");
    Ok(())
}

#[tokio::test]
async fn mysql_with_another_patch_level_is_not_ready() -> Result<()> {
    let (moto, clients) = setup_global().await?;
    let action = global_action(&clients, "rds.failover_global_cluster", json!({ "allow_data_loss": true }));
    for (minor, is_ready) in [("16.6", true), ("8.0.mysql_aurora.3.08", false)] {
        for (region, id, patch) in [(EAST, "shop-east", 1), (WEST, "shop-west", 2)] {
            moto.control(
                "/_rds_cluster_version",
                &json!({ "region": region, "id": id, "version": format!("{minor}.{patch}") }),
            )
            .await?;
        }
        assert_eq!(action.not_ready_reasons().await.is_empty(), is_ready, "{minor}");
    }
    Ok(())
}
