//! Declared services on Aurora and ElastiCache, on the AWS double: they wait for AWS's own failover while its API
//! responds in their region, and no longer.

use anyhow::{Result, ensure};
use kernel::model::{Decision, Facts, HoldReason};

use crate::actions::aws::rds::aurora::{add_instance, setup_global};
use crate::manual::{open_aws_page, wait_for_plan};
use crate::operations::shop::{SOON, Shop};
use fleet::aws::moto::{Fault, FaultKind, Moto};
use fleet::eventually;

const EAST: &str = "us-east-1";
const WEST: &str = "us-west-2";

/// Breaks the application, expects the wait, and then silences the region.
async fn wait_until_the_region_is_silent(moto: &Moto, shop: &Shop, probe: &str) -> Result<()> {
    shop.break_api();
    let client = shop.client()?;
    eventually(SOON, "the wait for AWS", async || {
        let decisions: Vec<_> = client.status().await?.scenarios.into_iter().filter_map(|view| view.decision).collect();
        let is_waiting =
            matches!(&decisions[..], [Decision::Hold(HoldReason::LowerLayersFirst { layer, .. })] if layer == probe);
        ensure!(is_waiting, "{decisions:?}");
        Ok(())
    })
    .await?;
    ensure!(client.runs().await?.is_empty(), "{:#?}", shop.notices());
    for service in ["rds", "elasticache"] {
        moto.inject_fault(Fault::new(FaultKind::Error503).service(service).region(EAST)).await?;
    }
    wait_for_plan(shop, "shop-failover").await
}

#[tokio::test]
async fn aurora_fails_over_within_its_region_first() -> Result<()> {
    let (moto, _) = setup_global().await?;
    add_instance(&moto, "shop-east", "shop-east-1").await?;
    moto.create_inbox(WEST, "pager").await?;
    let faster = "database.aurora.interval = \"700ms\"";
    let (shop, _) = open_aws_page(&moto, "aurora.md", &[("shop-global", "world")], faster).await?;
    let _daemon = shop.start().await?;
    wait_until_the_region_is_silent(&moto, &shop, "shop-aurora-us-east-1").await
}

#[tokio::test]
async fn elasticache_fails_over_within_its_region_first() -> Result<()> {
    let moto = Moto::start().await?;
    for (region, name) in [(EAST, "shop-east"), (WEST, "shop-west")] {
        let group = [
            ("ReplicationGroupId", name),
            ("ReplicationGroupDescription", "cache"),
            ("Engine", "redis"),
            ("ReplicasPerNodeGroup", "1"),
            ("AutomaticFailoverEnabled", "true"),
        ];
        moto.query("elasticache", region, "CreateReplicationGroup", &group).await?;
    }
    moto.create_global_datastore("world", &[(EAST, "shop-east"), (WEST, "shop-west")]).await?;
    moto.create_inbox(WEST, "pager").await?;
    let values = [
        ("database.aurora", "database.elasticache"),
        ("global_cluster = \"shop-global\"", "global_replication_group = \"world\""),
        ("\ncluster =", "\nreplication_group ="),
    ];
    let (shop, _) = open_aws_page(&moto, "aurora.md", &values, "database.elasticache.interval = \"700ms\"").await?;
    let _daemon = shop.start().await?;
    moto.set_elasticache_status(EAST, "shop-east", "modifying").await?;
    let client = shop.client()?;
    eventually(SOON, "the probe to see the change", async || {
        let probes = client.status().await?.probes;
        let mut figures = probes.iter().filter_map(|probe| probe.facts.as_ref()).flat_map(|facts| &facts.figures);
        ensure!(figures.any(|figure| figure.name == Facts::REPAIRING), "{probes:#?}");
        Ok(())
    })
    .await?;
    wait_until_the_region_is_silent(&moto, &shop, "shop-elasticache-us-east-1").await
}
