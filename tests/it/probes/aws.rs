//! Probes of the AWS control plane: against moto with AWS semantics, and against a test double for the APIs that moto
//! lacks.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use providers::sdk::clients::Clients;
use providers::sdk::config::Limits;
use providers::sdk::prober::{ProbeClients, ProbeContext, run_attempt};
use providers::sdk::traits::AnyProbe;
use serde_json::{Value, json};

use super::{LONG_TIMEOUT, SHORT_TIMEOUT, assert_observed, observe, parse_kind};
use crate::actions::{CANARY, WAIT_TIMEOUT, aws_clients};
use fleet::aws::api::db_arn;
use fleet::aws::cbor::AwsCbor;
use fleet::aws::moto::{Fault, FaultKind, Moto, SECRET_KEY};
use fleet::{merged, port};
use kernel::model::{CauseKind, Health, ProbeObservation};

const EAST: &str = "us-east-1";

fn aws_probe(clients: &Arc<Clients>, value: Value) -> Arc<dyn AnyProbe> {
    aws_probe_with_timeout(clients, LONG_TIMEOUT, value)
}

fn aws_probe_with_timeout(clients: &Arc<Clients>, timeout: Duration, value: Value) -> Arc<dyn AnyProbe> {
    let context = ProbeContext::new(ProbeClients::system().with_apis(Arc::clone(clients)), timeout);
    parse_kind(value).build(&context).expect("it can be built").into()
}

/// Asserts that the probe is up and not degraded.
async fn assert_healthy(probe: &Arc<dyn AnyProbe>) {
    let observation = observe(probe).await;
    assert_eq!((observation.health(), observation.cause()), (Health::Up, None), "{observation:?}");
}

async fn assert_probe_reports(probe: &Arc<dyn AnyProbe>, health: Health, kind: CauseKind) -> String {
    let observation = observe(probe).await;
    assert_observed(&observation, health, kind);
    cause_detail(&observation)
}

/// Returns the detail of the observation's cause, and asserts that it contains no secret.
fn cause_detail(observation: &ProbeObservation) -> String {
    let text = observation.cause().map(|cause| cause.detail.clone()).unwrap_or_default();
    assert!(!text.contains(SECRET_KEY) && !text.contains(CANARY), "{text}");
    text
}

/// Asserts that every failure of the API itself yields Unknown, not a statement about the target.
async fn assert_api_errors_are_unknown(moto: &Moto, probe: &Arc<dyn AnyProbe>, service: &str) -> Result<()> {
    let call_count = async || -> Result<usize> {
        let calls = moto.calls().await?;
        Ok(calls.iter().filter(|call| call.service.as_deref() == Some(service)).count())
    };
    for (fault, kind) in [
        (Fault::new(FaultKind::AccessDenied), CauseKind::LocalPermission),
        (Fault::new(FaultKind::ExpiredToken), CauseKind::LocalPermission),
        (Fault::new(FaultKind::Throttle), CauseKind::LocalThrottled),
        (Fault::new(FaultKind::Error500), CauseKind::ControlPlane),
        (Fault::new(FaultKind::Error503), CauseKind::ControlPlane),
        (Fault::new(FaultKind::Html502), CauseKind::ControlPlane),
        (Fault::new(FaultKind::Reset), CauseKind::ControlPlane),
    ] {
        let before = call_count().await?;
        moto.inject_fault(fault.service(service)).await?;
        assert_probe_reports(probe, Health::Unknown, kind).await;
        assert_eq!(call_count().await?, before + 1, "{service} was asked again after a failure");
        moto.clear_faults().await?;
    }
    moto.inject_fault(Fault::new(FaultKind::Hang).service(service)).await?;
    let observation = run_attempt(&**probe, SHORT_TIMEOUT).await;
    assert_observed(&observation, Health::Unknown, CauseKind::ControlPlane);
    moto.clear_faults().await
}

#[tokio::test]
async fn rds_instance_status_maps_to_health() -> Result<()> {
    let moto = Moto::start().await?;
    moto.create_db(EAST, "shop").await?;
    let clients = aws_clients(moto.port());
    let shop = aws_probe(&clients, json!({ "rds": { "region": EAST, "instance": "shop" } }));
    assert_healthy(&shop).await;
    for (status, health, kind) in [
        ("modifying", Health::Up, CauseKind::Unhealthy),
        ("upgrading", Health::Up, CauseKind::Unhealthy),
        ("stopped", Health::Down, CauseKind::Unhealthy),
        ("storage-full", Health::Down, CauseKind::Unhealthy),
        ("inaccessible-encryption-credentials", Health::Down, CauseKind::Unhealthy),
        ("thinking", Health::Unknown, CauseKind::Protocol),
    ] {
        moto.set_db_status(EAST, "shop", status).await?;
        let text = assert_probe_reports(&shop, health, kind).await;
        assert!(text.contains(&format!("instance shop is {status}")), "{text}");
    }
    moto.set_db_status(EAST, "shop", "backing-up").await?;
    assert_healthy(&shop).await;
    // After a restore, the address file names another instance.
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("db.url");
    let by_address = aws_probe(&clients, json!({ "rds": { "region": EAST, "instance": { "address": &file } } }));
    assert_probe_reports(&by_address, Health::Unknown, CauseKind::LocalCredentials).await;
    for (name, exists) in [("shop", true), ("shop-restored", false)] {
        std::fs::write(&file, format!("postgresql://u:p@{name}.c9aky.us-east-1.rds.amazonaws.com/shop\n"))?;
        match exists {
            true => assert_healthy(&by_address).await,
            false => drop(assert_probe_reports(&by_address, Health::Down, CauseKind::NotFound).await),
        }
    }
    let missing = aws_probe(&clients, json!({ "rds": { "region": EAST, "instance": "none" } }));
    assert_probe_reports(&missing, Health::Down, CauseKind::NotFound).await;
    let other_region = aws_probe(&clients, json!({ "rds": { "region": "us-west-2", "instance": "shop" } }));
    assert_probe_reports(&other_region, Health::Down, CauseKind::NotFound).await;
    assert_api_errors_are_unknown(&moto, &shop, "rds").await?;
    assert_healthy(&shop).await;
    Ok(())
}

#[tokio::test]
async fn scheduled_maintenance_is_degraded() -> Result<()> {
    let moto = Moto::start().await?;
    moto.create_db(EAST, "shop").await?;
    let clients = aws_clients(moto.port());
    let watched = json!({ "rds": { "region": EAST, "instance": "shop", "pending_maintenance": true } });
    let (watched, unwatched) =
        (aws_probe(&clients, watched), aws_probe(&clients, json!({ "rds": { "region": EAST, "instance": "shop" } })));
    assert_healthy(&watched).await;
    moto.schedule_maintenance(&db_arn(EAST, "shop"), "system-update", None).await?;
    assert_healthy(&watched).await;
    moto.schedule_maintenance(&db_arn(EAST, "shop"), "system-update", Some(1_800_000_000)).await?;
    let text = assert_probe_reports(&watched, Health::Up, CauseKind::MaintenancePending).await;
    assert_eq!(text, "system-update on 2027-01-15T08:00:00Z");
    assert_healthy(&unwatched).await;
    // The more severe cause takes precedence.
    moto.set_db_status(EAST, "shop", "failed").await?;
    assert_probe_reports(&watched, Health::Down, CauseKind::Unhealthy).await;
    moto.set_db_status(EAST, "shop", "available").await?;
    moto.inject_fault(Fault::new(FaultKind::AccessDenied).action("DescribePendingMaintenanceActions")).await?;
    assert_probe_reports(&watched, Health::Unknown, CauseKind::LocalPermission).await;
    Ok(())
}

#[tokio::test]
async fn cluster_without_instances_is_down() -> Result<()> {
    let moto = Moto::start().await?;
    let params = [
        ("DBClusterIdentifier", "shop"),
        ("Engine", "aurora-postgresql"),
        ("MasterUsername", "postgres"),
        ("MasterUserPassword", "rds-s3cret-password"),
    ];
    moto.query("rds", EAST, "CreateDBCluster", &params).await?;
    let clients = aws_clients(moto.port());
    let shop = aws_probe(&clients, json!({ "rds": { "region": EAST, "cluster": "shop" } }));
    let text = assert_probe_reports(&shop, Health::Down, CauseKind::Unhealthy).await;
    assert!(text.contains("has no instance"), "{text}");
    let params = [
        ("DBInstanceIdentifier", "shop-1"),
        ("DBClusterIdentifier", "shop"),
        ("Engine", "aurora-postgresql"),
        ("DBInstanceClass", "db.r6g.large"),
    ];
    moto.query("rds", EAST, "CreateDBInstance", &params).await?;
    assert_healthy(&shop).await;
    for (status, health) in [("failing-over", Health::Up), ("inaccessible-encryption-credentials", Health::Down)] {
        moto.set_cluster_status(EAST, "shop", status).await?;
        assert_probe_reports(&shop, health, CauseKind::Unhealthy).await;
    }
    let missing = aws_probe(&clients, json!({ "rds": { "region": EAST, "cluster": "none" } }));
    assert_probe_reports(&missing, Health::Down, CauseKind::NotFound).await;
    Ok(())
}

#[tokio::test]
async fn replication_group_status_maps_to_health() -> Result<()> {
    let moto = Moto::start().await?;
    let params = [
        ("ReplicationGroupId", "cache"),
        ("ReplicationGroupDescription", "sessions"),
        ("Engine", "redis"),
        ("ReplicasPerNodeGroup", "2"),
        ("AutomaticFailoverEnabled", "true"),
    ];
    moto.query("elasticache", EAST, "CreateReplicationGroup", &params).await?;
    let clients = aws_clients(moto.port());
    let probe_for =
        |name: &str| aws_probe(&clients, json!({ "elasticache": { "region": EAST, "replication_group": name } }));
    let cache = probe_for("cache");
    assert_healthy(&cache).await;
    for (status, health, kind) in [
        ("snapshotting", Health::Up, CauseKind::Unhealthy),
        ("create-failed", Health::Down, CauseKind::Unhealthy),
        ("thinking", Health::Unknown, CauseKind::Protocol),
    ] {
        moto.set_elasticache_status(EAST, "cache", status).await?;
        assert_probe_reports(&cache, health, kind).await;
    }
    moto.set_elasticache_status(EAST, "cache", "available").await?;
    moto.set_node_group_status(EAST, "cache", "modifying").await?;
    let text = assert_probe_reports(&cache, Health::Up, CauseKind::Unhealthy).await;
    assert!(text.contains("is modifying"), "{text}");
    moto.set_node_group_status(EAST, "cache", "available").await?;
    assert_healthy(&cache).await;
    moto.lose_cache_primary(EAST, "cache").await?;
    let text = assert_probe_reports(&cache, Health::Down, CauseKind::Unhealthy).await;
    assert!(text.contains("has no primary"), "{text}");
    assert_probe_reports(&probe_for("none"), Health::Down, CauseKind::NotFound).await;
    assert_api_errors_are_unknown(&moto, &cache, "elasticache").await
}

#[tokio::test]
async fn probes_share_rate_limit_with_plans() -> Result<()> {
    let moto = Moto::start().await?;
    moto.create_db(EAST, "shop").await?;
    let port = moto.port();
    let limits = Limits { rds: Some(1), ..Limits::default() };
    let adjust = move |loader: aws_config::ConfigLoader| {
        let credentials = aws_credential_types::Credentials::new("testing", SECRET_KEY, None, None, "test");
        let endpoint = format!("http://127.0.0.1:{port}");
        loader.empty_test_environment().endpoint_url(endpoint).credentials_provider(credentials)
    };
    let clients = Arc::new(Clients::new(&limits).with_aws(Box::new(adjust)));
    let shop =
        aws_probe_with_timeout(&clients, SHORT_TIMEOUT, json!({ "rds": { "region": EAST, "instance": "shop" } }));
    // A plan's reads take this second's only call before the probe does.
    let promote = json!({ "region": EAST, "instance": "other", "service": "shop" });
    let step = crate::actions::ActionUnderTest::new("rds.promote_read_replica", promote, &clients);
    let (_, observation) = tokio::join!(biased; step.observe(), run_attempt(&*shop, SHORT_TIMEOUT));
    assert_observed(&observation, Health::Unknown, CauseKind::LocalThrottled);
    assert_eq!(moto.calls_of("DescribeDBInstances").await?.len(), 1, "AWS was asked without a place in the limit");
    Ok(())
}

#[tokio::test]
async fn unreachable_api_is_unknown() -> Result<()> {
    let clients = aws_clients(port()?);
    for value in [
        json!({ "rds": { "region": EAST, "instance": "shop" } }),
        json!({ "elasticache": { "region": EAST, "replication_group": "cache" } }),
        json!({ "s3_age": { "region": EAST, "bucket": "b", "max_age": "1h" } }),
        json!({ "cloudwatch": { "region": EAST, "metrics": [{ "namespace": "n", "name": "m" }], "above": 1 } }),
        json!({ "aws_health": { "region": EAST } }),
    ] {
        let observation = observe(&aws_probe(&clients, value)).await;
        assert_observed(&observation, Health::Unknown, CauseKind::ControlPlane);
        cause_detail(&observation);
    }
    Ok(())
}

#[tokio::test]
async fn s3_age_requires_recent_matching_object() -> Result<()> {
    let moto = Moto::start().await?;
    moto.cli(EAST, &["s3api", "create-bucket", "--bucket", "backups"]).await?;
    let clients = aws_clients(moto.port());
    let probe_for = |overrides: Value| {
        let config =
            merged(json!({ "region": EAST, "bucket": "backups", "prefix": "daily/", "max_age": "1h" }), overrides);
        aws_probe(&clients, json!({ "s3_age": config }))
    };
    assert_probe_reports(&probe_for(json!({})), Health::Down, CauseKind::NotFound).await;
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("upload");
    std::fs::write(&file, "0123456789")?;
    let body = file.to_str().expect("a path").to_owned();
    moto.cli(EAST, &["s3api", "put-object", "--bucket", "backups", "--key", "daily/"]).await?;
    moto.cli(EAST, &["s3api", "put-object", "--bucket", "backups", "--key", "weekly/1", "--body", &body]).await?;
    // Directory markers and objects under another prefix do not count.
    assert_probe_reports(&probe_for(json!({})), Health::Down, CauseKind::NotFound).await;
    moto.cli(EAST, &["s3api", "put-object", "--bucket", "backups", "--key", "daily/1", "--body", &body]).await?;
    assert_healthy(&probe_for(json!({}))).await;
    let text =
        assert_probe_reports(&probe_for(json!({ "at_least_bytes": 11 })), Health::Down, CauseKind::NotFound).await;
    assert!(text.contains("1 smaller than 11 bytes"), "{text}");
    assert_healthy(&probe_for(json!({ "at_least_bytes": 10 }))).await;
    let strict = probe_for(json!({ "max_age": "1s" }));
    let too_old = fleet::eventually(WAIT_TIMEOUT, "the object to be older than a second", async || {
        let observation = observe(&strict).await;
        anyhow::ensure!(observation.health() == Health::Down, "{observation:?}");
        Ok(observation)
    })
    .await?;
    assert_observed(&too_old, Health::Down, CauseKind::TooOld);
    assert!(cause_detail(&too_old).contains("s3://backups/daily/1"), "{too_old:?}");
    assert_probe_reports(&probe_for(json!({ "bucket": "none" })), Health::Down, CauseKind::NotFound).await;
    assert_api_errors_are_unknown(&moto, &probe_for(json!({})), "s3").await
}

/// Runs against a test double with canned values. Nothing here is computed by CloudWatch.
#[tokio::test]
async fn cloudwatch_datapoints_are_compared_with_threshold() -> Result<()> {
    const OPERATION: &str = "GetMetricData";
    let mock = AwsCbor::start().await?;
    let clients = aws_clients(mock.port());
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("db.url");
    std::fs::write(&file, "postgresql://u:p@shop.c9aky.us-east-1.rds.amazonaws.com/shop")?;
    let errors = json!({ "cloudwatch": {
        "region": EAST, "expression": "m2/m1*100", "above": 5, "datapoints_to_alarm": 2, "of": 3,
        "metrics": [
            { "id": "m1", "namespace": "AWS/ApplicationELB", "name": "RequestCount", "stat": "Sum",
              "dimensions": { "DBInstanceIdentifier": { "address": &file }, "LoadBalancer": "app/shop/1" } },
            { "id": "m2", "namespace": "AWS/ApplicationELB", "name": "HTTPCode_Target_5XX_Count", "stat": "Sum" },
        ],
    } });
    let errors = aws_probe(&clients, errors);
    // The double sends the oldest value first. Of four values, the oldest is ignored.
    let set_datapoints = |values: &[f64], status: &str| {
        let times: Vec<Value> = (0..values.len()).map(|n| json!({ "$time": 1_800_000_000 + 60 * n })).collect();
        let result = json!({ "Id": "failoverd_result", "Timestamps": times, "Values": values, "StatusCode": status });
        mock.set(OPERATION, json!({ "MetricDataResults": [result] }));
    };
    set_datapoints(&[9.0, 1.0, 1.0, 9.0], "Complete");
    assert_healthy(&errors).await;
    let (operation, request) = mock.last_request()?;
    assert_eq!(operation, OPERATION);
    let queries = request["MetricDataQueries"].as_array().expect("queries");
    assert_eq!(queries.len(), 3, "{request}");
    let dimensions = &queries[0]["MetricStat"]["Metric"]["Dimensions"];
    assert_eq!((&dimensions[0]["Value"], &dimensions[1]["Value"]), (&json!("shop"), &json!("app/shop/1")));
    assert_eq!((&queries[0]["ReturnData"], &queries[2]["ReturnData"]), (&json!(false), &json!(true)));
    assert_eq!(queries[2]["Expression"], "m2/m1*100");
    let [start, end] = ["StartTime", "EndTime"].map(|time| request[time].as_f64().expect("a time"));
    assert_eq!((end - start, end % 60.0), (5.0 * 60.0, 0.0), "{request}");

    set_datapoints(&[1.0, 9.0, 9.0], "Complete");
    assert_probe_reports(&errors, Health::Down, CauseKind::ThresholdCrossed).await;
    set_datapoints(&[9.0, 1.0], "Complete");
    assert_probe_reports(&errors, Health::Unknown, CauseKind::NoData).await;
    set_datapoints(&[9.0, 9.0, 9.0], "PartialData");
    assert_probe_reports(&errors, Health::Unknown, CauseKind::ControlPlane).await;
    set_datapoints(&[], "Complete");
    assert_probe_reports(&errors, Health::Unknown, CauseKind::NoData).await;
    set_datapoints(&[9.0, 9.0, 9.0], "InternalError");
    assert_probe_reports(&errors, Health::Unknown, CauseKind::ControlPlane).await;
    set_datapoints(&[9.0, 9.0, 9.0], "Forbidden");
    assert_probe_reports(&errors, Health::Unknown, CauseKind::LocalPermission).await;
    mock.set(OPERATION, json!({ "MetricDataResults": [] }));
    assert_probe_reports(&errors, Health::Unknown, CauseKind::QueryFailed).await;
    for (status, code, kind) in [
        (403, "AccessDeniedException", CauseKind::LocalPermission),
        (400, "ThrottlingException", CauseKind::LocalThrottled),
        (400, "ValidationError", CauseKind::QueryFailed),
        (500, "InternalServiceFault", CauseKind::ControlPlane),
    ] {
        let before = mock.request_count();
        mock.fail(OPERATION, status, code);
        assert_probe_reports(&errors, Health::Unknown, kind).await;
        assert_eq!(mock.request_count(), before + 1, "it was asked again after {code}");
    }
    Ok(())
}

/// Runs against a test double with canned events.
#[tokio::test]
async fn aws_health_issue_is_degraded_not_down() -> Result<()> {
    const OPERATION: &str = "DescribeEvents";
    let mock = AwsCbor::start().await?;
    let clients = aws_clients(mock.port());
    let events = aws_probe(&clients, json!({ "aws_health": { "region": "us-west-2", "services": ["RDS", "EC2"] } }));
    mock.set(OPERATION, json!({ "events": [] }));
    assert_healthy(&events).await;
    let (_, request) = mock.last_request()?;
    let expected = json!({
        "regions": ["us-west-2"], "services": ["RDS", "EC2"],
        "eventTypeCategories": ["issue"], "eventStatusCodes": ["open"],
    });
    assert_eq!(request["filter"], expected);
    let event = json!({
        "service": "RDS", "eventTypeCode": "AWS_RDS_OPERATIONAL_ISSUE", "region": "us-west-2",
        "startTime": { "$time": 1_800_000_000 }, "statusCode": "open",
    });
    mock.set(OPERATION, json!({ "events": [event] }));
    let text = assert_probe_reports(&events, Health::Up, CauseKind::ProviderEvent).await;
    assert!(text.contains("AWS_RDS_OPERATIONAL_ISSUE since 2027-01-15T08:00:00Z"), "{text}");
    for (status, code, kind) in [
        (400, "SubscriptionRequiredException", CauseKind::LocalPermission),
        (500, "InternalServerError", CauseKind::ControlPlane),
    ] {
        mock.fail(OPERATION, status, code);
        assert_probe_reports(&events, Health::Unknown, kind).await;
    }
    Ok(())
}

#[tokio::test]
async fn global_table_requires_replica() -> Result<()> {
    let moto = Moto::start().await?;
    let table = json!({
        "TableName": "carts", "BillingMode": "PAY_PER_REQUEST", "KeySchema": [{ "AttributeName": "id", "KeyType": "HASH" }],
        "AttributeDefinitions": [{ "AttributeName": "id", "AttributeType": "S" }],
    });
    moto.json("dynamodb", EAST, "DynamoDB_20120810.CreateTable", table).await?;
    let replica = aws_probe(
        &aws_clients(moto.port()),
        json!({ "dynamodb": { "region": EAST, "table": "carts", "replica": "us-west-2" } }),
    );
    assert_probe_reports(&replica, Health::Down, CauseKind::NotFound).await;
    let update = json!({ "TableName": "carts", "ReplicaUpdates": [{ "Create": { "RegionName": "us-west-2" } }] });
    moto.json("dynamodb", EAST, "DynamoDB_20120810.UpdateTable", update).await?;
    assert_healthy(&replica).await;
    assert_api_errors_are_unknown(&moto, &replica, "dynamodb").await
}

#[tokio::test]
async fn aws_health_falls_back_to_second_region() -> Result<()> {
    let moto = Moto::start().await?;
    moto.inject_fault(Fault::new(FaultKind::Error503)).await?;
    let events = aws_probe(&aws_clients(moto.port()), json!({ "aws_health": { "region": EAST } }));
    for _ in 0..2 {
        assert_probe_reports(&events, Health::Unknown, CauseKind::ControlPlane).await;
    }
    let regions: Vec<String> = moto.calls().await?.into_iter().filter_map(|call| call.region).collect();
    assert_eq!(regions, [EAST, "us-east-2"]);
    Ok(())
}
