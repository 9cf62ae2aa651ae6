//! RDS, Route 53 and IAM.

use anyhow::{Result, ensure};
use kernel::model::Aspect;
use serde_json::json;

use super::{check_finding, evaluate_failover, evaluate_readiness, evaluate_with_baseline, get_finding, precheck};
use crate::actions::aws_clients;
use fleet::aws::moto::{Fault, FaultKind, Moto};

const PROMOTE_STEP: &str =
    r#"promote.rds.promote_read_replica = { region = "us-west-2", instance = "shop-replica", replica_of = "shop" }"#;

async fn setup_replica() -> Result<Moto> {
    let moto = Moto::start().await?;
    moto.create_db_with_replica("shop", "shop-replica").await?;
    moto.clear_calls().await?;
    Ok(moto)
}

/// Checks that only read and permission-simulation calls were made.
async fn assert_read_only_calls(moto: &Moto) -> Result<()> {
    let calls = moto.calls().await?;
    ensure!(!calls.is_empty(), "nothing was asked at all");
    for call in calls {
        let action = call.action.unwrap_or_default();
        let reads = ["Describe", "List", "Get", "Simulate"].iter().any(|prefix| action.starts_with(prefix));
        ensure!(reads, "{action} is no look");
    }
    Ok(())
}

#[tokio::test]
async fn replica_is_ready_until_it_drifts() -> Result<()> {
    let moto = setup_replica().await?;
    let clients = aws_clients(moto.port());
    let baseline = evaluate_readiness(PROMOTE_STEP, "", &clients).await?;
    ensure!(baseline.verdict.name() == "ready", "{baseline:#?}");
    check_finding(&baseline, Aspect::Permitted, "rds:PromoteReadReplica", "ready", "")?;

    let other = PROMOTE_STEP.replace(r#"replica_of = "shop""#, r#"replica_of = "billing""#);
    check_finding(
        &evaluate_readiness(&other, "", &clients).await?,
        Aspect::Matches,
        "shop-replica",
        "not_ready",
        "not of billing",
    )?;
    let missing = PROMOTE_STEP.replace("shop-replica", "shop-replica-2");
    check_finding(
        &evaluate_readiness(&missing, "", &clients).await?,
        Aspect::Exists,
        "shop-replica-2",
        "not_ready",
        "DBInstanceNotFound",
    )?;
    moto.inject_fault(Fault::new(FaultKind::Error503).action("DescribeDBInstances").times(1)).await?;
    let unobservable = evaluate_with_baseline(PROMOTE_STEP, "", &clients, Some(&baseline)).await?;
    check_finding(&unobservable, Aspect::Exists, "shop-replica", "unknown", "503")?;
    ensure!(unobservable.drift.is_empty(), "nobody knows that it has changed: {:?}", unobservable.drift);
    assert_read_only_calls(&moto).await?;

    // The replica is promoted manually.
    moto.query("rds", "us-west-2", "PromoteReadReplica", &[("DBInstanceIdentifier", "shop-replica")]).await?;
    moto.wait_for_db_status("us-west-2", "shop-replica", "available").await?;
    let promoted = evaluate_with_baseline(PROMOTE_STEP, "", &clients, Some(&baseline)).await?;
    check_finding(&promoted, Aspect::Matches, "shop-replica", "not_ready", "is not a replica")?;
    let drift = promoted.drift.iter().find(|drift| drift.fact == "replica of");
    ensure!(drift.is_some_and(|drift| drift.is.as_deref() == Some("nobody")), "{:?}", promoted.drift);
    Ok(())
}

#[tokio::test]
async fn iam_denial_is_detected() -> Result<()> {
    let moto = setup_replica().await?;
    let clients = aws_clients(moto.port());
    moto.deny("rds:PromoteReadReplica", "explicitDeny").await?;
    let readiness = evaluate_readiness(PROMOTE_STEP, "", &clients).await?;
    check_finding(&readiness, Aspect::Permitted, "rds:PromoteReadReplica", "not_ready", "db:shop-replica")?;
    check_finding(&readiness, Aspect::Permitted, "rds:DescribeDBInstances", "ready", "")?;
    let simulations = moto.calls_of("SimulatePrincipalPolicy").await?;
    ensure!(simulations.iter().all(|call| !call.params["PolicySourceArn"].is_null()), "{simulations:?}");
    let has_region = |params: String| params.contains("aws:RequestedRegion") && params.contains(r#""us-west-2""#);
    ensure!(simulations.iter().any(|call| has_region(call.params.to_string())), "{simulations:?}");
    let obstacles = precheck(PROMOTE_STEP, &clients).await?;
    ensure!(obstacles.concat().contains("denies it"), "a planned move would fence first: {obstacles:?}");

    moto.inject_fault(Fault::new(FaultKind::AccessDenied).action("SimulatePrincipalPolicy")).await?;
    check_finding(
        &evaluate_readiness(PROMOTE_STEP, "", &clients).await?,
        Aspect::Permitted,
        "IAM",
        "unknown",
        "readiness.iam_simulation",
    )?;
    moto.clear_faults().await?;
    let no_simulation = evaluate_readiness(PROMOTE_STEP, "[readiness]\niam_simulation = false", &clients).await?;
    ensure!(no_simulation.verdict.name() == "ready", "{no_simulation:#?}");
    moto.inject_fault(Fault::new(FaultKind::ExpiredToken).action("GetCallerIdentity")).await?;
    check_finding(
        &evaluate_readiness(PROMOTE_STEP, "", &clients).await?,
        Aspect::Permitted,
        "credentials",
        "not_ready",
        "ExpiredToken",
    )
}

#[tokio::test]
async fn zone_record_and_target_must_exist() -> Result<()> {
    let moto = Moto::start().await?;
    let zone = moto.create_zone("shop.example").await?;
    moto.upsert_alias(&zone, "api.shop.example", "east.elb.example", "Z1").await?;
    let backup = fleet::servers::http_app::LocalApp::start("backup").await?;
    let port = url::Url::parse(&backup.url())?.port().unwrap_or_default();
    let clients = aws_clients(moto.port());
    let step = |zone: &str, name: &str| {
        format!(r#"route.route53.upsert_alias = {{ zone = "{zone}", name = "{name}", values = ["127.0.0.1"] }}"#)
    };
    let serving = format!("[readiness]\nports = [{port}]");
    let baseline = evaluate_readiness(&step(&zone, "api.shop.example"), &serving, &clients).await?;
    ensure!(baseline.verdict.name() == "ready", "{baseline:#?}");
    check_finding(&baseline, Aspect::Serves, "127.0.0.1", "ready", "")?;
    ensure!(
        get_finding(&baseline, Aspect::Exists, "record")?.seen["leads to"].contains("east.elb.example"),
        "{baseline:#?}"
    );
    ensure!(backup.recorded_requests().is_empty(), "a request was made: {:?}", backup.recorded_requests());

    let readiness = evaluate_readiness(&step(&zone, "apo.shop.example"), &serving, &clients).await?;
    check_finding(&readiness, Aspect::Exists, "record apo.shop.example", "not_ready", "no such record")?;
    let readiness = evaluate_readiness(&step("Z0NOTHING", "api.shop.example"), &serving, &clients).await?;
    check_finding(&readiness, Aspect::Exists, "zone Z0NOTHING", "not_ready", "NoSuchHostedZone")?;
    let closed = format!("[readiness]\nports = [{}]", fleet::port()?);
    let readiness = evaluate_readiness(&step(&zone, "api.shop.example"), &closed, &clients).await?;
    check_finding(&readiness, Aspect::Serves, "127.0.0.1", "not_ready", "does not serve")?;

    moto.upsert_alias(&zone, "api.shop.example", "west.elb.example", "Z1").await?;
    let moved = evaluate_with_baseline(&step(&zone, "api.shop.example"), &serving, &clients, Some(&baseline)).await?;
    let previous_target = moved.drift.first().and_then(|drift| drift.was.clone()).unwrap_or_default();
    ensure!(moved.drift.len() == 1 && previous_target.contains("east.elb.example"), "{:?}", moved.drift);
    moto.clear_calls().await?;
    evaluate_readiness(&step(&zone, "api.shop.example"), &serving, &clients).await?;
    assert_read_only_calls(&moto).await
}

#[tokio::test]
async fn dependency_on_failed_region_is_reported() -> Result<()> {
    let moto = setup_replica().await?;
    let clients = aws_clients(moto.port());
    let hooks = fleet::servers::http_app::LocalApp::start("hooks").await?;
    let steps = format!(
        "{PROMOTE_STEP}\nroute.route53.upsert_alias = {{ zone = \"Z1\", name = \"api.shop.example\", values = [\"127.0.0.1\"] }}\n\
         route.after = [\"promote\"]\ntell.http.request = {{ url = \"{}\", idempotent = true }}\n\
         fence.rds.stop = {{ region = \"us-east-1\", instance = \"shop\" }}\nfence.fence = \"best-effort\"\n\
         promote.after = [\"fence\"]",
        hooks.url()
    );
    let regions = "[regions.us-east-1]\nrole = \"primary\"\n[regions.us-west-2]\nrole = \"backup\"\n";
    let readiness = evaluate_readiness(&steps, regions, &clients).await?;
    ensure!(readiness.lost.len() == 1, "{readiness:#?}");
    check_finding(
        &readiness,
        Aspect::Independent,
        "route53.amazonaws.com",
        "not_ready",
        "us-east-1, which would be lost",
    )?;
    check_finding(&readiness, Aspect::Independent, "rds.us-west-2.amazonaws.com", "ready", "")?;
    check_finding(&readiness, Aspect::Independent, "credentials sts.us-west-2", "ready", "")?;
    // A best-effort fence may fail together with its region.
    check_finding(&readiness, Aspect::Independent, "rds.us-east-1.amazonaws.com", "ready", "")?;
    check_finding(&readiness, Aspect::Independent, "state sqlite", "ready", "")?;
    let accepted = format!("{regions}[readiness]\naccepts = [\"route53.amazonaws.com\"]");
    let readiness = evaluate_readiness(&steps, &accepted, &clients).await?;
    check_finding(&readiness, Aspect::Independent, "route53.amazonaws.com", "ready", "")
}

#[tokio::test]
async fn records_that_route_53_swaps_by_itself_endanger_only_a_service_with_a_database() -> Result<()> {
    let moto = setup_replica().await?;
    let zone = moto.create_zone("shop.example").await?;
    for (region, role) in [("us-east-1", "PRIMARY"), ("us-west-2", "SECONDARY")] {
        let check = moto.create_health_check(region).await?;
        let policy = format!("<SetIdentifier>{region}</SetIdentifier><Failover>{role}</Failover><TTL>");
        let record = fleet::aws::api::record_xml("api.shop.example", "A", 60, "127.0.0.1")
            .replace("<TTL>", &policy)
            .replace("</ResourceRecords>", &format!("</ResourceRecords><HealthCheckId>{check}</HealthCheckId>"));
        moto.change_records(&zone, &[("CREATE", &record)]).await?;
    }
    let database = "database.rds.instance = { us-east-1 = 'shop', us-west-2 = 'shop-replica' }\nrpo = '15m'";
    for (database, is_objected) in [(database, true), ("", false)] {
        let text = format!(
            "notify.pager.webhook.url = 'http://127.0.0.1:9/'\n[services.shop]\nregions = ['us-east-1', 'us-west-2']\n\
             rto = '15m'\nhealth = 'http://127.0.0.1:9/{{region}}'\n{database}\ntraffic.route53 = {{ zone = '{zone}', \
             name = 'api.shop.example', set_identifier = '{{region}}', failover = true }}"
        );
        let readiness = super::evaluate_failover(&text, &aws_clients(moto.port())).await?;
        let finding = check_finding(&readiness, Aspect::Matches, "records of", "not_ready", "read-only standby");
        ensure!(finding.is_ok() == is_objected, "{readiness:#?}");
    }
    Ok(())
}

#[tokio::test]
async fn standby_that_runs_another_release_is_not_ready() -> Result<()> {
    const SERVICE: &str = "[services.shop]\nregions = ['us-east-1', 'us-west-2']\nrto = '1h'\n\
        health = 'http://127.0.0.1:9/{region}'\ncompute.ecs = { cluster = 'shop', service = 'api', desired_count = 2 }\n\
        traffic.route53 = { zone = 'Z1', name = 'shop.example', values = { us-east-1 = ['127.0.0.1'], us-west-2 = ['127.0.0.2'] } }";
    let moto = Moto::start().await?;
    for (region, release) in [("us-east-1", 9), ("us-west-2", 1)] {
        let image = format!("registry.{region}.example/api:{release}");
        let containers = json!([{ "name": "api", "image": image, "memory": 128 }]);
        for (action, body) in [
            ("CreateCluster", json!({ "clusterName": "shop" })),
            ("RegisterTaskDefinition", json!({ "family": "api", "containerDefinitions": containers })),
            (
                "CreateService",
                json!({ "cluster": "shop", "serviceName": "api", "taskDefinition": "api", "desiredCount": 1 }),
            ),
        ] {
            moto.json("ecs", region, &format!("AmazonEC2ContainerServiceV20141113.{action}"), body).await?;
        }
    }
    let readiness = evaluate_failover(SERVICE, &aws_clients(moto.port())).await?;
    check_finding(&readiness, Aspect::Matches, "(release)", "not_ready", "the image of api is api:9, and api:1 there")
}
