//! The campaign on CloudNativePG, and the paths of its actions that the campaign does not take.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use kernel::model::{Epoch, Symptom};
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use super::BINARY;
use crate::actions::{
    ActionUnderTest, clients, expect_accepted, expect_done, expect_impossible, expect_in_progress, expect_not_done,
    expect_not_yet, expect_unknown,
};
use crate::probes::marks::only_independent_daemons_notice_each_other;
use crate::probes::{build_probe, expect_facts};
use fleet::eventually;
use fleet::merged;
use fleet::servers::postgres::query;
use fleet::two_way::TIMEOUT;
use fleet::two_way::campaign::{self, faults};
use fleet::two_way::cloudnativepg::{RESTARTING, Topology, cluster_name};
use fleet::two_way::database::{Database, Fault, Location, REGIONS};

/// The third switchover meets the demotion token of the first.
#[tokio::test(flavor = "multi_thread")]
async fn cloudnativepg_is_lost_and_switched_over_three_times() -> Result<()> {
    campaign::run(BINARY, Box::new(Topology::start(BINARY).await?), &[Fault::Kill], 3).await
}

#[tokio::test(flavor = "multi_thread")]
async fn cloudnativepg_promotion_ends_after_the_restart_that_the_probe_explains() -> Result<()> {
    let (topology, clients) = (Topology::start(BINARY).await?, Arc::new(clients()));
    let (api, name, url) = (topology.clusters(), cluster_name(1), topology.urls(1, Location::Outside).concat());
    let west = json!({ "kubeconfig": topology.kubeconfig(), "context": REGIONS[1], "cluster": format!("db/{name}"), "url": url });
    let set_timeout = async |seconds: u32| {
        api.patch(&name, &PatchParams::default(), &Patch::Merge(json!({ "spec": { "smartShutdownTimeout": seconds } })))
            .await
    };
    set_timeout(3600).await?;
    let pool = tokio::spawn({
        let url = url.clone();
        async move { query(&url, "SELECT pg_sleep(3600)").await }
    });
    let promote = ActionUnderTest::new("cloudnativepg.promote", west.clone(), &clients).with_timeout(TIMEOUT);
    expect_accepted(promote.apply().await)?;
    loop {
        let evidence = expect_not_yet(promote.verify_once().await)?;
        if evidence.contains(RESTARTING) && query(&url, "SELECT 1").await.is_err() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let facts = expect_facts(&build_probe(json!({ "cloudnativepg": west }))).await;
    assert!(facts.has(Symptom::Restarting), "{facts:?}");
    set_timeout(0).await?;
    promote.verify().await?;
    assert!(pool.await?.is_err(), "the restart has ended the session");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make faults"]
async fn cloudnativepg_meets_every_fault_in_both_regions() -> Result<()> {
    campaign::run(BINARY, Box::new(Topology::start(BINARY).await?), &faults(10), 2).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make faults"]
async fn cloudnativepg_undoes_a_demotion_and_guards_a_clone() -> Result<()> {
    let (topology, clients) = (Topology::start(BINARY).await?, Arc::new(clients()));
    let [east, west] = [0, 1].map(|region| {
        json!({ "kubeconfig": topology.kubeconfig(), "context": REGIONS[region], "cluster": format!("db/{}", cluster_name(region)) })
    });
    let [east_url, west_url] = [0, 1].map(|region| topology.urls(region, Location::Outside).concat());
    let action = |verb: &str, cluster: &Value, more: Value| {
        ActionUnderTest::new(&format!("cloudnativepg.{verb}"), merged(cluster.clone(), more), &clients)
            .with_timeout(TIMEOUT)
    };
    let (api, name, params) = (topology.clusters(), cluster_name(0), PatchParams::default());

    let demote = action("demote", &east, json!({ "successor": west }));
    let before = demote.run().await?;
    action("catch_up", &json!({}), json!({ "url": west_url, "demoted": east })).verify().await?;
    expect_accepted(demote.compensate(&before).await)?;
    action("promote", &east, json!({ "url": east_url })).verify().await?;

    let settings = json!({ "cloudnativepg": merged(west.clone(), json!({ "url": west_url })) });
    only_independent_daemons_notice_each_other(&settings).await?;
    let probe = build_probe(settings);
    assert_eq!(expect_facts(&probe).await.epoch, Some(Epoch(0)));
    action("promote", &west, json!({ "url": west_url })).run().await?;
    assert_eq!(expect_facts(&probe).await.epoch, Some(Epoch(5)));
    assert!(expect_impossible(demote.observe().await)?.contains("is a primary already"));
    let rejoin = |reuse: bool| {
        action("rejoin", &east, json!({ "url": east_url, "primary": west, "source": west_url, "reuse_archive": reuse }))
    };
    assert!(expect_impossible(rejoin(true).observe().await)?.contains("not fenced"));
    let fence = action("fence", &east, json!({ "url": east_url }));
    fence.run().await?;
    api.patch(&name, &params, &Patch::Merge(json!({ "spec": { "plugins": [{ "isWALArchiver": true }] } }))).await?;
    assert!(expect_impossible(rejoin(false).observe().await)?.contains("reuse_archive"));

    // A finalizer holds the deleted Cluster, so the first attempt ends half way.
    api.patch(&name, &params, &Patch::Merge(json!({ "metadata": { "finalizers": ["example.com/hold"] } }))).await?;
    let interrupted = rejoin(true).with_timeout(Duration::from_secs(10));
    assert!(expect_unknown(interrupted.apply().await)?.contains("still being deleted"));
    expect_done(fence.observe().await)?;
    // The garbage collector may learn of a new kind late. If its finalizer `orphan` went with ours, it would delete the
    // Service.
    eventually(TIMEOUT, "the Service to be orphaned", async || {
        let finalizers = api.get(&name).await?.metadata.finalizers.unwrap_or_default();
        anyhow::ensure!(finalizers == ["example.com/hold"], "{finalizers:?}");
        Ok(())
    })
    .await?;
    api.patch(&name, &params, &Patch::Merge(json!({ "metadata": { "finalizers": null } }))).await?;
    rejoin(true).run().await.with_context(|| topology.log())?;
    assert!(rejoin(true).verify().await?.contains("saved to the PersistentVolumes pv-"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make faults"]
async fn cloudnativepg_lifts_a_fence_and_clones_only_a_replica_that_lost_its_wal() -> Result<()> {
    let (topology, clients) = (Topology::start(BINARY).await?, Arc::new(clients()));
    let cluster = |region: usize| json!({ "kubeconfig": topology.kubeconfig(), "context": REGIONS[region], "cluster": format!("db/{}", cluster_name(region)) });
    let url = |region| topology.urls(region, Location::Outside).concat();
    let action = |verb: &str, region, more: Value| {
        let params = merged(merged(cluster(region), json!({ "url": url(region) })), more);
        ActionUnderTest::new(&format!("cloudnativepg.{verb}"), params, &clients).with_timeout(TIMEOUT)
    };
    let patch_west = async |patch: Value| {
        topology.clusters().patch(&cluster_name(1), &PatchParams::default(), &Patch::Merge(patch)).await
    };
    let rejoin = action("rejoin", 1, json!({ "primary": cluster(0), "source": url(0) }));

    action("fence", 0, json!({})).run().await?;
    action("promote", 0, json!({})).at_epoch(6).run().await?;
    expect_in_progress(rejoin.observe().await)?;
    rejoin.verify().await?;

    let promote = action("promote", 1, json!({}));
    assert_eq!(promote.not_ready_reasons().await + &rejoin.not_ready_reasons().await, "");
    patch_west(json!({ "spec": { "postgresql": { "synchronous": { "method": "any", "number": 1 } } } })).await?;
    assert!(promote.not_ready_reasons().await.contains("dataDurability"));

    patch_west(json!({ "metadata": { "annotations": { "cnpg.io/fencedInstances": r#"["*"]"# } } })).await?;
    let primary = topology.urls(0, Location::Inside).concat();
    eventually(TIMEOUT, "the replica to stop", async || {
        anyhow::ensure!(query(&primary, "SELECT 1 FROM pg_stat_replication").await?.is_empty());
        Ok(())
    })
    .await?;
    query(&primary, "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots").await?;
    query(&primary, "ALTER SYSTEM SET wal_keep_size = 0").await?;
    for _ in 0..4 {
        query(&primary, "SELECT pg_reload_conf(), pg_switch_wal(); CHECKPOINT").await?;
    }
    query(&primary, "ALTER SYSTEM RESET wal_keep_size").await?;
    patch_west(json!({ "metadata": { "annotations": { "cnpg.io/fencedInstances": null } } })).await?;
    eventually(TIMEOUT, "the gap to show", async || expect_not_done(rejoin.observe().await)).await?;
    rejoin.run().await.map(drop)
}
