//! Replication lag of RDS replicas and Aurora secondaries without a database login, and CloudWatch alarms. Runs against
//! test doubles with canned values.

use std::sync::Arc;

use anyhow::{Context, Result};
use providers::sdk::prober::{ProbeClients, ProbeContext};
use providers::sdk::traits::AnyProbe;
use serde_json::{Value, json};

use super::{LONG_TIMEOUT, assert_observed, expect_facts, observe, parse_kind};
use crate::actions::{ActionUnderTest, aws_clients, expect_in_progress};
use fleet::aws::cbor::AwsCbor;
use fleet::aws::moto::Moto;
use fleet::servers::postgres::{PgOptions, Postgres, StandbyOptions};
use fleet::{merged, serve};
use kernel::model::{CauseKind, Epoch, Health, Role};

const WEST: &str = "us-west-2";

pub fn aws_probe(port: u16, value: Value) -> Arc<dyn AnyProbe> {
    let context = ProbeContext::new(ProbeClients::system().with_apis(aws_clients(port)), LONG_TIMEOUT);
    parse_kind(value).build(&context).expect("it can be built").into()
}

/// Publishes `value` as a datapoint from 100 s ago, after an older datapoint of 0.
fn publish_datapoint(cloudwatch: &AwsCbor, value: f64) {
    let now = jiff::Timestamp::now().as_second();
    let times = [now - 160, now - 100].map(|time| json!({ "$time": time }));
    let result = json!({ "Id": "lag", "Timestamps": times, "Values": [0.0, value], "StatusCode": "Complete" });
    cloudwatch.set("GetMetricData", json!({ "MetricDataResults": [result] }));
}

async fn lag_seconds(probe: &Arc<dyn AnyProbe>) -> Option<u64> {
    observe(probe).await.facts()?.lag.map(|lag| lag.time.as_secs())
}

/// Expects a lag of 400 s, plus the datapoint's age, plus the time that the test has taken since.
async fn assert_lags_by_500_s(probe: &Arc<dyn AnyProbe>) {
    let lag = lag_seconds(probe).await;
    assert!(lag.is_some_and(|lag| (500..560).contains(&lag)), "{lag:?}");
}

/// Starts one endpoint for both mocks: CloudWatch requests go to `cloudwatch`, all others to moto.
async fn start_combined_endpoint(moto: &Moto, cloudwatch: &AwsCbor) -> Result<u16> {
    let ports = (moto.port(), cloudwatch.port());
    let app = axum::Router::new().fallback(
        move |uri: axum::http::Uri, headers: axum::http::HeaderMap, body: axum::body::Bytes| async move {
            let port = if uri.path().contains("/operation/") { ports.1 } else { ports.0 };
            let client = reqwest::Client::builder().no_proxy().build().expect("a client");
            let response = client
                .post(format!("http://127.0.0.1:{port}{uri}"))
                .headers(headers)
                .body(body)
                .send()
                .await
                .expect("an answer");
            (response.status(), response.headers().clone(), response.bytes().await.expect("a body"))
        },
    );
    Ok(serve(app).await?.0)
}

#[tokio::test]
async fn cloudwatch_probe_reports_the_lag_with_its_age() -> Result<()> {
    let cloudwatch = AwsCbor::start().await?;
    for (name, dimension, value) in
        [("ReplicaLag", "DBInstanceIdentifier", 400.0), ("AuroraGlobalDBRPOLag", "DBClusterIdentifier", 400_000.0)]
    {
        let metric = json!({ "namespace": "AWS/RDS", "name": name, "dimensions": { dimension: "shop" } });
        let probe =
            aws_probe(cloudwatch.port(), json!({ "cloudwatch": { "region": WEST, "metrics": [metric], "above": 30 } }));
        publish_datapoint(&cloudwatch, value);
        assert_observed(&observe(&probe).await, Health::Down, CauseKind::ThresholdCrossed);
        assert_lags_by_500_s(&probe).await;
        publish_datapoint(&cloudwatch, -1.0);
        assert_observed(&observe(&probe).await, Health::Unknown, CauseKind::NoData);
    }
    Ok(())
}

#[tokio::test]
async fn rds_probe_reports_the_lag_of_a_replica_while_it_replicates() -> Result<()> {
    let (moto, cloudwatch) = (Moto::start().await?, AwsCbor::start().await?);
    moto.create_db_with_replica("shop", "shop-replica").await?;
    let port = start_combined_endpoint(&moto, &cloudwatch).await?;
    let primary = aws_probe(port, json!({ "rds": { "region": "us-east-1", "instance": "shop" } }));
    assert_eq!((expect_facts(&primary).await.role, cloudwatch.request_count()), (Some(Role::Primary), 0));

    let replica = aws_probe(port, json!({ "rds": { "region": WEST, "instance": "shop-replica" } }));
    cloudwatch.fail("GetMetricData", 403, "AccessDenied");
    assert_eq!(expect_facts(&replica).await.lag, None, "it is up all the same");
    publish_datapoint(&cloudwatch, -1.0);
    assert_eq!(lag_seconds(&replica).await, None);
    publish_datapoint(&cloudwatch, 400.0);
    assert_lags_by_500_s(&replica).await;
    let queried_metric = &cloudwatch.last_request()?.1["MetricDataQueries"][0]["MetricStat"]["Metric"];
    assert_eq!(
        (&queried_metric["MetricName"], &queried_metric["Dimensions"][0]["Value"]),
        (&json!("ReplicaLag"), &json!("shop-replica"))
    );

    moto.control("/_rds", &json!({ "region": WEST, "id": "shop-replica", "replication": "terminated" })).await?;
    assert_observed(&observe(&replica).await, Health::Up, CauseKind::Unhealthy);
    assert_eq!(lag_seconds(&replica).await, None);

    let global = [("GlobalClusterIdentifier", "world"), ("Engine", "aurora-postgresql")];
    moto.query("rds", WEST, "CreateGlobalCluster", &global).await?;
    let cluster = [
        global[0],
        global[1],
        ("DBClusterIdentifier", "west"),
        ("MasterUsername", "u"),
        ("MasterUserPassword", "password"),
    ];
    moto.query("rds", WEST, "CreateDBCluster", &cluster).await?;
    let member = [global[1], cluster[2], ("DBInstanceIdentifier", "west-1"), ("DBInstanceClass", "db.r6g.large")];
    moto.query("rds", WEST, "CreateDBInstance", &member).await?;
    publish_datapoint(&cloudwatch, 400_000.0);
    assert_lags_by_500_s(&aws_probe(port, json!({ "rds": { "region": WEST, "cluster": "west" } }))).await;
    Ok(())
}

/// Uses a real standby, with stubs for the functions in which Aurora differs.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/AuroraUserGuide/aurora_global_db_status.html>
#[tokio::test]
async fn postgres_probe_reads_the_lag_of_an_aurora_secondary() -> Result<()> {
    let primary = Postgres::primary(PgOptions::default()).await?;
    primary
        .sql(
            "CREATE TABLE lags AS SELECT -1 AS rpo_lag_in_msec, 'epoch'::timestamptz AS last_lag_calculation_time
           UNION ALL SELECT 400000, now() - interval '100s';
         CREATE FUNCTION aurora_global_db_status() RETURNS SETOF lags AS 'TABLE lags' LANGUAGE sql;
         ALTER FUNCTION pg_last_wal_receive_lsn RENAME TO replaced;
         CREATE FUNCTION public.pg_last_wal_receive_lsn() RETURNS pg_lsn LANGUAGE plpgsql
           AS 'BEGIN RAISE feature_not_supported; END'",
        )
        .await?;
    let standby = primary.standby(StandbyOptions::default()).await?;
    let probe = super::build_probe(json!({ "postgres": { "url": standby.url() } }));
    assert_lags_by_500_s(&probe).await;
    // A secondary without a lag value could be this server, so the lag becomes unknown.
    primary.sql("INSERT INTO lags VALUES (-1, 'epoch')").await?;
    fleet::eventually(LONG_TIMEOUT, "the lag to be unknown", async || {
        expect_facts(&probe).await.lag.is_none().then_some(()).context("it is known")
    })
    .await
}

#[tokio::test]
async fn alarm_is_down_only_in_the_state_alarm() -> Result<()> {
    let cloudwatch = AwsCbor::start().await?;
    let probe = aws_probe(cloudwatch.port(), json!({ "cloudwatch_alarm": { "region": WEST, "alarm": "errors" } }));
    let set = |list: &str, state: &str| {
        cloudwatch.set("DescribeAlarms", json!({ list: [{ "AlarmName": "errors", "StateValue": state }] }))
    };
    set("MetricAlarms", "OK");
    assert_eq!(observe(&probe).await.health(), Health::Up);
    assert_eq!(cloudwatch.last_request()?.1["AlarmTypes"], json!(["MetricAlarm", "CompositeAlarm"]));
    set("CompositeAlarms", "ALARM");
    assert_observed(&observe(&probe).await, Health::Down, CauseKind::ThresholdCrossed);
    set("MetricAlarms", "INSUFFICIENT_DATA");
    assert_observed(&observe(&probe).await, Health::Unknown, CauseKind::NoData);
    cloudwatch.set("DescribeAlarms", json!({}));
    assert_observed(&observe(&probe).await, Health::Unknown, CauseKind::QueryFailed);
    Ok(())
}

#[tokio::test]
async fn elasticache_probe_follows_the_roles_of_a_global_datastore() -> Result<()> {
    let moto = Moto::start().await?;
    let group = [
        ("ReplicationGroupId", "cache"),
        ("ReplicationGroupDescription", "x"),
        ("Engine", "redis"),
        ("ReplicasPerNodeGroup", "1"),
    ];
    moto.query("elasticache", WEST, "CreateReplicationGroup", &group).await?;
    moto.create_global_datastore("world", &[("us-east-1", "cache"), (WEST, "cache")]).await?;
    let member =
        |region| json!({ "region": region, "global_replication_group": "world", "replication_group": "cache" });
    let probe = aws_probe(moto.port(), json!({ "elasticache": member(WEST) }));
    let facts = expect_facts(&probe).await;
    assert_eq!((facts.role, facts.streaming, facts.lag.is_some()), (Some(Role::Replica), Some(true), true));

    let clients = aws_clients(moto.port());
    let params = merged(member("us-east-1"), json!({ "source_region": WEST }));
    let rejoin = ActionUnderTest::new("elasticache.wait_secondary", params, &clients);
    expect_in_progress(rejoin.observe().await)?;
    ActionUnderTest::new("elasticache.failover_global", member(WEST), &clients).run().await?;
    rejoin.verify().await?;
    assert_eq!(expect_facts(&probe).await.role, Some(Role::Primary));

    moto.create_global_datastore("other", &[("us-east-1", "a"), (WEST, "b")]).await?;
    let detached = merged(member(WEST), json!({ "global_replication_group": "other" }));
    assert_eq!(expect_facts(&aws_probe(moto.port(), json!({ "elasticache": detached }))).await.streaming, Some(false));
    assert_eq!(expect_facts(&probe).await.streaming, None);

    let mistyped = merged(member(WEST), json!({ "global_replication_group": "word" }));
    let observation = observe(&aws_probe(moto.port(), json!({ "elasticache": mistyped }))).await;
    assert_observed(&observation, Health::Unknown, CauseKind::QueryFailed);
    Ok(())
}

#[tokio::test]
async fn route_probe_shows_where_a_record_points_and_is_never_down() -> Result<()> {
    let moto = Moto::start().await?;
    let zone = moto.create_zone("shop.example").await?;
    let target = |region: &str| format!("lb.{region}.elb.amazonaws.com");
    moto.upsert_alias(&zone, "api.shop.example", &format!("dualstack.{}", target(WEST)), "Z1H1FL5HABSF5").await?;
    let probe = |zone: &str, region: &str| {
        let record = json!({ "zone": zone, "name": "api.shop.example", "target": target(region) });
        aws_probe(moto.port(), json!({ "route": { "step": { "route53": { "upsert_alias": record } } } }))
    };
    assert_eq!(expect_facts(&probe(&zone, WEST)).await.role, Some(Role::Primary));
    assert_eq!(expect_facts(&probe(&zone, "us-east-1")).await.role, Some(Role::Replica));
    assert_observed(&observe(&probe("ZNONE", WEST)).await, Health::Unknown, CauseKind::QueryFailed);
    assert!(moto.calls_of("ChangeResourceRecordSets").await?.is_empty());
    Ok(())
}

#[tokio::test]
async fn route_probe_reads_any_open_dial_as_traffic() -> Result<()> {
    let group = "arn:aws:globalaccelerator::123456789012:accelerator/a/listener/l/endpoint-group/g";
    for (dial, expected) in [(0.0, "not routed"), (30.0, "routed")] {
        let body = json!({ "EndpointGroup": { "TrafficDialPercentage": dial } }).to_string();
        let (port, _server) = serve(axum::Router::new().fallback(move || async move { body })).await?;
        let params = json!({ "endpoint_group": group, "percent": 100 });
        assert_eq!(
            ActionUnderTest::new("globalaccelerator.set_dial", params, &aws_clients(port)).traffic().await,
            expected
        );
    }
    Ok(())
}

#[tokio::test]
async fn rds_probe_reports_the_epoch_and_a_primary_that_nothing_follows() -> Result<()> {
    let moto = Moto::start().await?;
    moto.create_db_with_replica("shop", "shop-replica").await?;
    let facts_of = async |target: &Value| expect_facts(&aws_probe(moto.port(), json!({ "rds": target }))).await;
    let east = json!({ "region": "us-east-1", "instance": "shop" });
    let west = json!({ "region": WEST, "instance": "shop-replica" });
    let facts = facts_of(&east).await;
    assert_eq!((facts.epoch, facts.streaming), (Some(Epoch(0)), None));

    ActionUnderTest::new("rds.promote_read_replica", west.clone(), &aws_clients(moto.port())).run().await?;
    assert_eq!(facts_of(&west).await.epoch, Some(Epoch(5)));
    assert_eq!(facts_of(&east).await.streaming, Some(false));

    let engine = ("Engine", "aurora-postgresql");
    moto.query("rds", WEST, "CreateGlobalCluster", &[("GlobalClusterIdentifier", "world"), engine]).await?;
    let cluster = ("DBClusterIdentifier", "restored");
    let settings = [
        cluster,
        engine,
        ("MasterUsername", "shop"),
        ("MasterUserPassword", "12345678"),
        ("Tags.Tag.1.Key", "failoverd:epoch"),
        ("Tags.Tag.1.Value", "3"),
    ];
    moto.query("rds", WEST, "CreateDBCluster", &settings).await?;
    let writer = [cluster, engine, ("DBInstanceIdentifier", "restored-1"), ("DBInstanceClass", "db.r6g.large")];
    moto.query("rds", WEST, "CreateDBInstance", &writer).await?;
    let facts = facts_of(&json!({ "region": WEST, "cluster": "restored", "global_cluster": "world" })).await;
    assert_eq!((facts.epoch, facts.streaming), (Some(Epoch(3)), Some(false)));
    Ok(())
}
