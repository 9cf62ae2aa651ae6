//! The `redis.*` actions and the probe on servers under Sentinel and Redis Cluster, and `sentinel.promote` where Sentinel
//! would promote nobody.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use kernel::model::{CauseKind, Health};
use providers::ProbeKind;
use providers::sdk::prober::{ProbeClients, ProbeContext, run_attempt};
use serde_json::json;

use crate::actions::{ActionUnderTest, clients, expect_impossible};
use fleet::child::{Proc, command};
use fleet::servers::redis::call;
use fleet::two_way::database::{Database, Location};
use fleet::two_way::sentinel::{MASTER, Node, Product, SentinelGroup};
use fleet::{START_TIMEOUT, eventually, port, scratch_dir};

/// Checks that each action that changes a role is refused, and not ready, for a reason that contains `words`.
async fn assert_refused(url: &str, master: &str, words: &str) -> Result<()> {
    let (one, two) = (json!({ "url": url }), json!({ "url": url, "master": master }));
    for (verb, params) in [("promote", &one), ("fence", &one), ("follow", &two), ("rejoin", &two)] {
        let action = ActionUnderTest::new(&format!("redis.{verb}"), params.clone(), &Arc::new(clients()));
        for reason in [expect_impossible(action.observe().await)?, action.not_ready_reasons().await] {
            ensure!(reason.contains(words), "{verb}: {reason}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn what_sentinel_would_undo_is_refused_also_after_all_sentinels_are_lost() -> Result<()> {
    let mut group = SentinelGroup::start(Product::Redis, 1, 5000).await?;
    let [master, replica] = [0, 1].map(|region| group.urls(region, Location::Inside).concat());
    assert_refused(&replica, &master, "`database.sentinel`").await?;
    assert_refused(&group.sentinels[1][0].url(Location::Inside), &master, "that of a Sentinel").await?;

    group.servers[1][0].call::<()>(&["ACL", "SETUSER", "narrow", "on", ">pw", "~*", "+@all", "-pubsub"]).await?;
    let narrow = format!("redis://narrow:pw@{}", group.servers[1][0].entry.addr());
    assert_refused(&narrow, &master, "+pubsub|numsub").await?;

    let promote = ActionUnderTest::new("redis.promote", json!({ "url": replica }), &Arc::new(clients()));
    assert!(promote.not_ready_reasons().await.contains("`sentinel.promote`"));
    group.kill(0).await?;
    group.sentinels[1][0].kill9();
    let server = &group.servers[1][0];
    eventually(START_TIMEOUT, "the replica to be alone", async || {
        ensure!(server.reports("pubsub_channels:0").await? && server.reports("master_link_status:down").await?);
        Ok(())
    })
    .await?;
    expect_impossible(promote.observe().await).map(drop)
}

#[tokio::test]
async fn sentinel_promotes_a_replica_that_it_would_reject_and_outranks_other_failovers() -> Result<()> {
    let mut group = SentinelGroup::start(Product::Redis, 1, 300).await?;
    // The first region's sentinels go first, so that none can start a failover.
    group.sentinels[0].iter_mut().for_each(Node::kill9);
    let replica = &group.servers[1][0];
    replica.call::<()>(&["CONFIG", "SET", "replica-priority", "0", "masterauth", "wrong"]).await?;
    replica.call::<()>(&["CLIENT", "KILL", "TYPE", "master"]).await?;
    let sentinel = &group.sentinels[1][0];
    eventually(START_TIMEOUT, "the link to be down for too long", async || {
        let replicas: Vec<HashMap<String, String>> = sentinel.call(&["SENTINEL", "REPLICAS", MASTER]).await?;
        ensure!(replicas[0]["master-link-down-time"].parse::<u32>()? > 5000);
        Ok(())
    })
    .await?;
    group.servers[0][0].kill9();

    let (replica, sentinel) = (&group.servers[1][0], &group.sentinels[1][0]);
    let sentinels = [group.sentinels[0][0].url(Location::Inside), sentinel.url(Location::Inside)];
    let params = json!({ "master": MASTER, "servers": [replica.url(Location::Inside)], "sentinels": sentinels });
    let promote = ActionUnderTest::new("sentinel.promote", params, &Arc::new(clients()));
    promote.with_timeout(Duration::from_secs(90)).run().await?;
    let master: HashMap<String, String> = sentinel.call(&["SENTINEL", "MASTER", MASTER]).await?;
    assert!(master["config-epoch"].parse::<u64>()? > 1000, "{master:?}");
    assert_eq!(master["down-after-milliseconds"], "300");
    assert_eq!(replica.call::<Vec<String>>(&["CONFIG", "GET", "replica-priority"]).await?[1], "0");
    Ok(())
}

#[tokio::test]
async fn redis_cluster_is_down_without_its_slots_and_is_never_changed() -> Result<()> {
    let (dir, client_port) = (scratch_dir("redis-cluster")?, port()?.to_string());
    let mut program = command("redis-server");
    program.args(["--bind", "127.0.0.1", "--cluster-enabled", "yes", "--port", &client_port]);
    program.args(["--cluster-port", &port()?.to_string(), "--dir"]).arg(dir.path());
    let mut node = Proc::start("redis", program, &dir.path().join("log"))?;
    let url = format!("redis://127.0.0.1:{client_port}");
    node.wait_ready(START_TIMEOUT, "a response", async || call::<()>(&url, &["PING"]).await).await?;
    let kind: ProbeKind = serde_json::from_value(json!({ "redis": { "url": url } }))?;
    let probe = kind.build(&ProbeContext::new(ProbeClients::system(), START_TIMEOUT))?;
    let observation = run_attempt(&*probe, START_TIMEOUT).await;
    assert_eq!(observation.health(), Health::Down);
    assert_eq!(observation.cause().map(|cause| cause.kind), Some(CauseKind::NotServing));

    call::<()>(&url, &["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]).await?;
    eventually(START_TIMEOUT, "the cluster to be up", async || {
        ensure!(run_attempt(&*probe, START_TIMEOUT).await.health() == Health::Up);
        Ok(())
    })
    .await?;
    assert_refused(&url, &url, "Redis Cluster").await?;
    let flush = ActionUnderTest::new("redis.flush", json!({ "url": url }), &Arc::new(clients()));
    expect_impossible(flush.observe().await).map(drop)
}

#[tokio::test]
async fn sentinels_that_may_not_promote_the_replica_are_reported() -> Result<()> {
    let group = SentinelGroup::start(Product::Redis, 1, 5000).await?;
    let (replica, sentinel) = (&group.servers[1][0], &group.sentinels[1][0]);
    let (servers, sentinels) = ([replica.url(Location::Inside)], [sentinel.url(Location::Inside)]);
    let params = json!({ "master": MASTER, "servers": servers, "sentinels": sentinels });
    let promote = ActionUnderTest::new("sentinel.promote", params, &Arc::new(clients()));
    assert!(!promote.not_ready_reasons().await.contains("the sentinels log in"));
    replica.call::<()>(&["ACL", "SETUSER", "default", "-slaveof"]).await?;
    eventually(START_TIMEOUT, "the refusal to be reported", async || {
        let reasons = promote.not_ready_reasons().await;
        ensure!(reasons.contains("the sentinels log in") && reasons.contains("slaveof"), "{reasons}");
        Ok(())
    })
    .await
}
