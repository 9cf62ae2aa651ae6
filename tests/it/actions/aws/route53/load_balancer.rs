//! `route53.upsert_alias` to a load balancer by its name.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use providers::sdk::clients::Home;
use serde_json::json;

use crate::actions::aws::rds::fence::xml_value;
use crate::actions::{ActionUnderTest, aws_clients, expect_done, expect_impossible, expect_not_done};
use fleet::aws::moto::{Fault, FaultKind, Moto};

const RECORD: &str = "api.shop.example";

/// Creates the load balancer `shop`, and returns its DNS name.
async fn create_load_balancer(moto: &Moto, region: &str) -> Result<String> {
    let subnet = xml_value(&moto.query("ec2", region, "DescribeSubnets", &[]).await?, "subnetId")?;
    let create = [("Name", "shop"), ("Subnets.member.1", subnet.as_str())];
    xml_value(&moto.query("elasticloadbalancing", region, "CreateLoadBalancer", &create).await?, "DNSName")
}

#[tokio::test]
async fn record_is_observed_and_moved_while_load_balancing_does_not_answer() -> Result<()> {
    let (moto, dir) = (Moto::start().await?, tempfile::tempdir()?);
    let zone = moto.create_zone("shop.example").await?;
    let east = create_load_balancer(&moto, "us-east-1").await?;
    let west = create_load_balancer(&moto, "us-west-2").await?;
    moto.upsert_alias(&zone, RECORD, &east, "Z35SXDOTRQ7X7K").await?;
    // Each action gets new clients, as after a restart.
    let step = |target: &str| {
        let home = Home { region: None, capacity: Some(dir.path().to_owned()) };
        let clients = Arc::new(aws_clients(moto.port()).acting_as(None).with_home(home));
        ActionUnderTest::new(
            "route53.upsert_alias",
            json!({ "zone": zone, "name": RECORD, "target": target }),
            &clients,
        )
    };
    let probe = |target: &str| {
        let mut probe = step(target);
        probe.context.run = None;
        probe
    };
    ensure!(step("us-west-2:shpo").not_ready_reasons().await.contains("load balancer shpo in us-west-2"));
    expect_impossible(step("us-west-2:shpo").observe().await)?;
    step("us-west-2:shop").measure().await?;

    moto.inject_fault(Fault::new(FaultKind::Error503).service("elasticloadbalancing")).await?;
    expect_done(probe("us-east-1:shop").observe().await)?;
    expect_not_done(probe("us-west-2:shop").observe().await)?;
    step("us-west-2:shop").run().await?;
    let record = moto.record(&zone, RECORD, "A").await?.context("the record")?;
    ensure!(record["AliasTarget"]["DNSName"].as_str().is_some_and(|name| name.starts_with(&west)), "{record}");
    expect_not_done(probe("us-east-1:shop").observe().await)?;
    expect_done(probe("us-west-2:shop").observe().await).map(drop)
}
