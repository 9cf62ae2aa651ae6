//! The daemon runs every AWS action while the mock injects seeded server errors, throttling, lost responses and stale
//! reads. Every run must finish without an operator, and non-repeatable calls must execute exactly once.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kernel::report::view::{RunView, StepStateView, StepView};
use providers::registry::actions::KINDS;
use serde_json::{Value, json};

use crate::actions::aws::rds::fence::{create_security_group, xml_value};
use crate::operations::shop::{Shop, ShopOptions};
use fleet::aws::moto::Moto;
use fleet::eventually;
use fleet::servers::postgres::{PgOptions, Postgres};

const EAST: &str = "us-east-1";
const WEST: &str = "us-west-2";
/// The chance that a call fails. `moto/bad_hour.py` limits the faults of each operation, so every seed must pass.
const FAILURE_RATE: f64 = 0.4;
const WAIT_TIMEOUT: Duration = Duration::from_secs(200);
/// Calls that must execute exactly once, even if their responses are lost.
const EXACTLY_ONCE_CALLS: [&str; 14] = [
    "PromoteReadReplica",
    "SwitchoverReadReplica",
    "RestoreDBInstanceFromDBSnapshot",
    "DeleteDBInstance",
    "CopyDBClusterSnapshot",
    "StopDBInstance",
    "FailoverDBCluster",
    "FailoverGlobalCluster",
    "SwitchoverGlobalCluster",
    "RemoveFromGlobalCluster",
    "RestoreDBClusterFromSnapshot",
    "TestFailover",
    "FailoverGlobalReplicationGroup",
    "StopReplicationToReplica",
];

/// Returns a configuration with one service per step. All of them fail over when the shop's API is down.
fn services_config(steps: &Steps) -> Result<String> {
    let (mut scenarios, mut plans) = (serde_json::Map::new(), serde_json::Map::new());
    for (kind, params) in steps {
        let (family, action) = kind.split_once('.').context("a family and an action")?;
        let name = kind.replace(['.', '_'], "-");
        let step = json!({ "timeout": "3m", "retry": { "max_backoff": "1s" }, family: { action: params } });
        plans.insert(name.clone(), json!({ "steps": { "change": step } }));
        let scenario = json!({
            "service": name, "plan": name, "severity": "P0", "when": "api is down", "confirm_for": "100ms", "rto": "1h",
        });
        scenarios.insert(name, scenario);
    }
    Ok(toml::to_string(&json!({ "scenarios": scenarios, "plans": plans }))?)
}

/// Calls a query API with parameters in the form `Name=value Name=value`.
async fn query(moto: &Moto, service: &str, region: &str, action: &str, params: &str) -> Result<String> {
    let params: Vec<(&str, &str)> = params.split(' ').filter_map(|pair| pair.split_once('=')).collect();
    moto.query(service, region, action, &params).await
}

/// Creates an Aurora cluster with two instances.
async fn create_cluster(moto: &Moto, region: &str, name: &str, extra: &str) -> Result<()> {
    let cluster_params = format!("DBClusterIdentifier={name} Engine=aurora-postgresql");
    query(moto, "rds", region, "CreateDBCluster", &format!("{cluster_params} {extra}")).await?;
    for number in 1..=2 {
        let member = format!("{cluster_params} DBInstanceIdentifier={name}-{number} DBInstanceClass=db.r6g.large");
        query(moto, "rds", region, "CreateDBInstance", &member).await?;
    }
    query(moto, "rds", region, "DescribeDBClusters", &cluster_params).await.map(drop)
}

type Steps = Vec<(&'static str, Value)>;

async fn instance_steps(moto: &Moto) -> Result<Steps> {
    moto.create_db_with_replica("shop", "shop-west").await?;
    crate::actions::aws::rds::promote::create_oracle_pair(moto).await?;
    for name in ["zones", "stopped", "fenced", "source"] {
        moto.create_db(EAST, name).await?;
    }
    moto.create_db(EAST, "saved").await?;
    query(moto, "rds", EAST, "ModifyDBInstance", "DBInstanceIdentifier=zones MultiAZ=true").await?;
    query(moto, "rds", EAST, "CreateDBSnapshot", "DBInstanceIdentifier=source DBSnapshotIdentifier=nightly").await?;
    let closed_group = create_security_group(moto, "closed").await?;
    moto.create_db_with_replica("behind", "behind").await?;
    // A replica of another instance, as in a third region.
    moto.create_db_with_replica("former", "third").await?;
    Ok(vec![
        ("rds.promote_read_replica", json!({ "region": WEST, "instance": "shop-west" })),
        ("rds.switchover_read_replica", json!({ "region": WEST, "instance": "ledger-west" })),
        ("rds.failover", json!({ "region": EAST, "instance": "zones" })),
        ("rds.snapshot", json!({ "region": EAST, "instance": "saved" })),
        ("rds.stop", json!({ "region": EAST, "instance": "stopped" })),
        ("rds.fence", json!({ "region": EAST, "instance": "fenced", "security_group": closed_group })),
        ("rds.wait_replica", json!({ "region": WEST, "instance": "behind", "replica_of": "behind" })),
        (
            "rds.rejoin",
            json!({ "region": WEST, "instance": "third", "source_region": EAST, "source": "source", "delete_retired": true }),
        ),
        ("rds.create_read_replica", json!({ "region": EAST, "instance": "copy", "source": "source" })),
        ("rds.restore_snapshot", json!({ "region": EAST, "instance": "restored", "snapshot": "nightly" })),
        (
            "rds.restore_point_in_time",
            json!({ "region": EAST, "instance": "latest", "source": "source", "restore_time": "latest" }),
        ),
    ])
}

/// `server`, whose login is `url`, stands for the primary and for its copy. `rds.remove_copy` must leave the copy, which
/// is that of another run.
async fn copy_steps(moto: &Moto, server: &Postgres, url: Value) -> Result<Steps> {
    moto.create_db(EAST, "tested").await?;
    moto.control("/_rds_endpoint", &json!({ "prefix": "tested-copy-", "port": server.port() })).await?;
    let sites = json!([{ "region": EAST, "instance": "tested" }]);
    Ok(vec![
        ("rds.restore_copy", json!({ "sites": sites, "time": "latest", "url": url, "check": "SELECT true" })),
        ("rds.remove_copy", json!({ "sites": sites, "of": "change" })),
    ])
}

async fn cluster_steps(moto: &Moto) -> Result<Steps> {
    const MASTER_USER: &str = "MasterUsername=postgres MasterUserPassword=rds-s3cret-password";
    for name in ["lost", "planned", "left", "back"] {
        let global = format!("GlobalClusterIdentifier={name}");
        query(moto, "rds", EAST, "CreateGlobalCluster", &format!("{global} Engine=aurora-postgresql")).await?;
        create_cluster(moto, EAST, &format!("{name}-east"), &format!("{global} {MASTER_USER}")).await?;
        create_cluster(moto, WEST, &format!("{name}-west"), &global).await?;
    }
    for name in ["local", "small"] {
        create_cluster(moto, EAST, name, MASTER_USER).await?;
    }
    query(moto, "rds", EAST, "CreateDBClusterSnapshot", "DBClusterIdentifier=local DBClusterSnapshotIdentifier=daily")
        .await?;
    moto.control("/_rds_rejoin", &json!({ "region": WEST, "id": "back-west" })).await?;
    let arn = |name: &str| format!("arn:aws:rds:{WEST}:123456789012:cluster:{name}-west");
    Ok(vec![
        ("rds.failover_cluster", json!({ "region": EAST, "cluster": "local" })),
        (
            "rds.failover_global_cluster",
            json!({ "region": WEST, "global_cluster": "lost", "cluster": arn("lost"), "allow_data_loss": true }),
        ),
        (
            "rds.switchover_global_cluster",
            json!({ "region": WEST, "global_cluster": "planned", "cluster": arn("planned") }),
        ),
        (
            "rds.rejoin_cluster",
            json!({ "region": WEST, "global_cluster": "back", "cluster": "back-west", "source_region": EAST }),
        ),
        ("rds.promote_cluster", json!({ "region": WEST, "global_cluster": "left", "cluster": "left-west" })),
        (
            "rds.restore_cluster",
            json!({ "region": EAST, "cluster": "new", "snapshot": "daily", "class": "db.r6g.large" }),
        ),
        (
            "rds.scale_cluster",
            json!({ "region": EAST, "cluster": "small", "instances": ["small-2", "small-3"], "class": "db.r6g.xlarge" }),
        ),
    ])
}

async fn compute_and_cache_steps(moto: &Moto) -> Result<Steps> {
    crate::actions::aws::compute::create_scaling_group(moto).await?;
    crate::actions::aws::compute::create_ecs_service(moto).await?;
    let role = "arn:aws:iam::123456789012:role/eks";
    moto.cli(
        WEST,
        &["eks", "create-cluster", "--name", "shop", "--role-arn", role, "--resources-vpc-config", "subnetIds=a"],
    )
    .await?;
    let group = "ReplicationGroupId=cache ReplicationGroupDescription=x Engine=redis ReplicasPerNodeGroup=2 AutomaticFailoverEnabled=true";
    query(moto, "elasticache", EAST, "CreateReplicationGroup", group).await?;
    let standalone = "CacheClusterId=lone Engine=redis CacheNodeType=cache.t3.micro NumCacheNodes=1";
    query(moto, "elasticache", EAST, "CreateCacheCluster", standalone).await?;
    moto.create_global_datastore("world", &[(EAST, "cache-east"), (WEST, "cache-west")]).await?;
    moto.create_global_datastore("calm", &[(EAST, "calm"), (WEST, "calm")]).await?;
    Ok(vec![
        // More than the group's maximum.
        ("autoscaling.set_desired", json!({ "region": WEST, "group": "web", "desired": 5 })),
        (
            "ecs.update_service",
            json!({ "region": WEST, "cluster": "shop", "service": "api", "desired_count": 2, "force_new_deployment": true }),
        ),
        ("eks.wait_cluster", json!({ "region": WEST, "cluster": "shop" })),
        ("elasticache.failover", json!({ "region": EAST, "replication_group": "cache", "from": "cache-001" })),
        (
            "elasticache.wait_secondary",
            json!({ "region": WEST, "global_replication_group": "calm", "replication_group": "calm", "source_region": EAST }),
        ),
        ("elasticache.reboot", json!({ "region": EAST, "cluster": "lone" })),
        (
            "elasticache.failover_global",
            json!({ "region": WEST, "global_replication_group": "world", "replication_group": "cache-west" }),
        ),
    ])
}

async fn traffic_steps(moto: &Moto) -> Result<Steps> {
    let zone = moto.create_zone("shop.example").await?;
    for set in ["east", "west"] {
        let policy = format!("<SetIdentifier>{set}</SetIdentifier><Weight>1</Weight><TTL>");
        let xml = fleet::aws::api::record_xml("web.shop.example", "A", 60, "192.0.2.1").replace("<TTL>", &policy);
        moto.change_records(&zone, &[("CREATE", &xml)]).await?;
    }
    let control = "arn:aws:route53-recovery-control::123456789012:controlpanel/p/routingcontrol/west";
    let endpoints = [EAST, WEST].map(|region| json!({ "region": region, "url": format!("{}/v1", moto.endpoint()) }));
    let group = "arn:aws:globalaccelerator::123456789012:accelerator/a/listener/l/endpoint-group/g";
    Ok(vec![
        ("route53.upsert_alias", json!({ "zone": zone, "name": "api.shop.example", "values": ["192.0.2.2"] })),
        ("route53.shift", json!({ "zone": zone, "name": "web.shop.example", "weights": { "east": 0, "west": 9 } })),
        ("arc.routing_control", json!({ "endpoints": endpoints, "states": { control: "On" } })),
        ("globalaccelerator.set_dial", json!({ "endpoint_group": group, "percent": 0 })),
    ])
}

async fn other_steps(moto: &Moto, dir: &std::path::Path) -> Result<Steps> {
    let secret = json!({ "Name": "db", "SecretString": "{}", "ClientRequestToken": "x".repeat(32), "AddReplicaRegions": [{ "Region": WEST }] });
    moto.json("secretsmanager", EAST, "secretsmanager.CreateSecret", secret).await?;
    query(moto, "iam", EAST, "CreateUser", "UserName=deploy").await?;
    let key = xml_value(&query(moto, "iam", EAST, "CreateAccessKey", "UserName=deploy").await?, "AccessKeyId")?;
    let topic = xml_value(&query(moto, "sns", WEST, "CreateTopic", "Name=pages").await?, "TopicArn")?;
    let file = dir.join("dump");
    std::fs::write(&file, "rows")?;
    moto.cli(EAST, &["s3api", "create-bucket", "--bucket", "backups"]).await?;
    moto.cli(
        EAST,
        &["s3api", "put-object", "--bucket", "backups", "--key", "dump", "--body", file.to_str().context("a path")?],
    )
    .await?;
    let rule = json!({ "Name": "billing", "ScheduleExpression": "rate(1 hour)", "State": "DISABLED" });
    moto.json("events", WEST, "AWSEvents.PutRule", rule).await?;
    let call = |verb: &str| json!({ "target": format!("AWSEvents.{verb}Rule"), "input": { "Name": "billing" } });
    std::fs::write(dir.join("taken"), "a backup")?;
    let enable = json!({
        "region": WEST, "api": "events", "needs": ["events:EnableRule", "events:DescribeRule"],
        "touches": ["arn:aws:events:us-west-2:123456789012:rule/billing"],
        "request": call("Enable"), "look": call("Describe"), "done_when": { "State": "ENABLED" },
    });
    Ok(vec![
        (
            "secretsmanager.put",
            json!({ "region": WEST, "secret": "db", "set": { "host": "west" }, "promote_replica": true }),
        ),
        ("iam.deactivate_access_key", json!({ "user": "deploy", "access_key_id": key })),
        ("sns.publish", json!({ "topic": topic, "message": "moved" })),
        ("s3.fetch", json!({ "region": EAST, "bucket": "backups", "key": "dump", "to": dir.join("fetched") })),
        ("s3.put", json!({ "region": EAST, "bucket": "backups", "prefix": "daily/", "file": dir.join("taken") })),
        ("aws.call", enable),
    ])
}

/// Describes each step that is not done. A run that has ended counts too, because a failed notification ends its run.
fn describe_unfinished_steps(run: &RunView) -> Vec<String> {
    let unfinished =
        run.steps.iter().filter(|step| !matches!(step.state, StepStateView::Done | StepStateView::AlreadyDone));
    let describe = |step: &StepView| {
        let StepView { name, kind, state, attempts, detail, .. } = step;
        format!("{} of {}: step {name} ({kind}) is {state:?} after {attempts} attempts: {detail}", run.id, run.plan)
    };
    unfinished.map(describe).collect()
}

async fn run_with_faults(seed: u64) -> Result<()> {
    let (moto, dir) = (Moto::start().await?, tempfile::tempdir()?);
    let server = Postgres::primary(PgOptions::default()).await?;
    let (_file, url) = crate::actions::secret_file(&server.url())?;
    let steps = [
        instance_steps(&moto).await?,
        copy_steps(&moto, &server, url).await?,
        cluster_steps(&moto).await?,
        compute_and_cache_steps(&moto).await?,
        traffic_steps(&moto).await?,
        other_steps(&moto, dir.path()).await?,
    ]
    .concat();
    let aws_kinds: BTreeSet<&str> = KINDS.iter().filter(|kind| (kind.calls_aws)()).map(|kind| kind.name).collect();
    assert_eq!(
        steps.iter().map(|(kind, _)| *kind).collect::<BTreeSet<_>>(),
        aws_kinds,
        "each action of AWS needs a step here"
    );
    // As in AWS, a failover takes longer than a read is stale.
    for delay in ["rds_reboot", "rds_failover", "rds_cluster_failover", "elasticache_failover"] {
        moto.set_delay(delay, Duration::from_secs(3)).await?;
    }
    let mut shop =
        Shop::open(ShopOptions { extra_config: &services_config(&steps)?, ..ShopOptions::default() }).await?;
    for (name, value) in moto.env() {
        shop.set_env(&name, value);
    }
    let _daemon = shop.start().await?;
    moto.clear_calls().await?;
    moto.control("/_bad_hour", &json!({ "seed": seed, "share": FAILURE_RATE })).await?;
    shop.break_api();

    let client = shop.client()?;
    eventually(WAIT_TIMEOUT, "every run to be done", async || {
        let runs = client.runs().await?;
        let problems: Vec<String> = runs.iter().flat_map(describe_unfinished_steps).collect();
        ensure!(problems.is_empty(), "seed {seed}:\n{}", problems.join("\n"));
        // The shop's own scenario adds one run.
        let started: Vec<&str> = runs.iter().map(|run| run.plan.as_str()).collect();
        ensure!(started.len() == steps.len() + 1, "seed {seed}: the runs are those of {started:?}");
        Ok(())
    })
    .await?;

    let calls = moto.calls().await?;
    let executed_calls =
        |action: &'static str| calls.iter().filter(move |call| call.executed && call.action.as_deref() == Some(action));
    for action in EXACTLY_ONCE_CALLS {
        assert_eq!(executed_calls(action).count(), 1, "seed {seed}: {action}");
    }
    for action in ["CreateDBInstanceReadReplica", "CreateDBSnapshot", "RestoreDBInstanceToPointInTime"] {
        assert_eq!(executed_calls(action).count(), 2, "seed {seed}: one {action} for each of two steps");
    }
    let failovers = executed_calls("RebootDBInstance").filter(|call| call.params["ForceFailover"] == "true");
    assert_eq!(failovers.count(), 1, "seed {seed}: Multi-AZ failovers");
    for fault in ["error503", "throttle", "success_then", "stale"] {
        ensure!(calls.iter().any(|call| format!("{:?}", call.fault).contains(fault)), "seed {seed} had no {fault}");
    }
    Ok(())
}

/// Set `BAD_HOUR_SEED` to try another sequence of faults.
#[tokio::test]
async fn every_aws_action_completes_despite_faults() -> Result<()> {
    run_with_faults(std::env::var("BAD_HOUR_SEED").map_or(Ok(1), |seed| seed.parse())?).await
}
