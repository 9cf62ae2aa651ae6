//! The settings and states in which a server that replicates well could still not take over, or not take its role back.

use std::sync::Arc;

use anyhow::{Result, ensure};
use kernel::model::{Health, ProbeFacts, Symptom, Verified};
use providers::registry::ProbeConfig;
use providers::sdk::prober::{ProbeClients, ProbeContext};
use serde_json::{Value, json};

use crate::actions::{
    ActionUnderTest, CANARY, WAIT_TIMEOUT, clients, expect_accepted, expect_done, expect_in_progress, expect_not_yet,
};
use crate::probes::{build_probe, expect_facts};
use fleet::eventually;
use fleet::servers::redis::{Redis, RedisOptions};
use fleet::two_way::database::Location;
use fleet::two_way::sentinel::{MASTER, Product, SentinelGroup};

fn action(kind: &str, params: Value) -> ActionUnderTest {
    ActionUnderTest::new(kind, params, &Arc::new(clients()))
}

async fn facts(server: &Redis) -> ProbeFacts {
    expect_facts(&build_probe(json!({ "redis": { "url": server.url() } }))).await
}

async fn set(server: &Redis, name: &str, value: &str) -> Result<()> {
    server.call(&["CONFIG", "SET", name, value]).await
}

#[tokio::test]
async fn min_replicas_is_suspended_from_the_promotion_to_the_rejoin() -> Result<()> {
    let old = Redis::primary(RedisOptions::default()).await?;
    let new = old.replica().await?;
    for server in [&old, &new] {
        set(server, "min-replicas-to-write", "1").await?;
    }
    let by_hand = action("redis.promote", json!({ "url": new.url() }));
    assert!(by_hand.not_ready_reasons().await.contains("min-replicas-to-write 1"));
    let promote = action("redis.promote", json!({ "url": new.url(), "rewrite_config": true }));
    assert_eq!(promote.not_ready_reasons().await, "");
    promote.run().await?;
    assert_eq!(facts(&new).await.commits_hang, None);
    // The time adds up although the probe renews its connection.
    let (probe, mut previous) = (build_probe(json!({ "redis": { "url": old.url() } })), None);
    for _ in 0..12 {
        let waited = expect_facts(&probe).await.commits_hang;
        assert!(waited > previous);
        previous = waited;
    }

    let rejoin = action("redis.rejoin", json!({ "url": old.url(), "master": new.url(), "discard": true }));
    eventually(WAIT_TIMEOUT, "the rejoin", async || {
        expect_accepted(rejoin.apply().await)?;
        ensure!(matches!(rejoin.verify_once().await, Verified::Yes { .. }));
        Ok(())
    })
    .await?;
    for (name, value) in [("min-replicas-to-write", "1"), ("min-replicas-max-lag", "10")] {
        assert_eq!(new.call::<Vec<String>>(&["CONFIG", "GET", name]).await?[1], value);
    }

    action("redis.fence", json!({ "url": new.url() })).run().await?;
    let fenced = facts(&new).await;
    assert_eq!((fenced.read_only, fenced.commits_hang), (Some(true), None));
    promote.at_epoch(6).run().await?;
    assert_eq!(new.call::<Vec<String>>(&["CONFIG", "GET", "min-replicas-to-write"]).await?[1], "1");
    old.wait_online().await
}

#[tokio::test]
async fn wrong_password_small_memory_and_failed_disk_are_reported() -> Result<()> {
    let master = Redis::primary(RedisOptions { password: Some(CANARY.to_owned()), durable: false }).await?;
    master.call::<()>(&["SETRANGE", "large", "4000000", "x"]).await?;
    let replica = master.replica().await?;
    let way_back = action("redis.rejoin", json!({ "url": master.url(), "master": replica.url() }));
    assert_eq!(way_back.not_ready_reasons().await, "");
    set(&master, "masterauth", "").await?;
    assert!(way_back.not_ready_reasons().await.contains("`masterauth`"));

    set(&replica, "maxmemory", "2mb").await?;
    assert!(action("redis.promote", json!({ "url": replica.url() })).not_ready_reasons().await.contains("`maxmemory`"));

    set(&replica, "masterauth", "stale").await?;
    replica.call::<()>(&["CLIENT", "KILL", "TYPE", "master"]).await?;
    assert!(facts(&replica).await.has(Symptom::ReplicationBroken));
    let rejoin = action("redis.rejoin", json!({ "url": replica.url(), "master": master.url() }));
    expect_in_progress(rejoin.observe().await)?;
    assert!(expect_not_yet(rejoin.verify_once().await)?.contains("link to the master is down"));

    // A snapshot cannot take the place of a directory.
    let directory: Vec<String> = master.call(&["CONFIG", "GET", "dir"]).await?;
    std::fs::create_dir(format!("{}/dump.rdb", directory[1]))?;
    set(&master, "save", "1 1").await?;
    let probe = build_probe(json!({ "redis": { "url": master.url() } }));
    eventually(WAIT_TIMEOUT, "writes to be refused", async || {
        ensure!(probe.attempt_typed().await.health() == Health::Down);
        Ok(())
    })
    .await?;
    assert!(master.call::<()>(&["SET", "key", "1"]).await.is_err());
    Ok(())
}

#[tokio::test]
async fn fence_under_sentinel_is_lifted_before_and_after_the_other_side_was_promoted() -> Result<()> {
    let mut group = SentinelGroup::start(Product::Redis, 1, 5000).await?;
    let servers = [0, 1].map(|region| [group.servers[region][0].url(Location::Inside)]);
    let sentinels = [0, 1].map(|region| [group.sentinels[region][0].url(Location::Inside)]);
    let promote = |region: usize, epoch| {
        let params = json!({ "master": MASTER, "servers": servers[region], "sentinels": sentinels[region] });
        action("sentinel.promote", params).at_epoch(epoch).with_timeout(WAIT_TIMEOUT * 3)
    };
    let fence = action("sentinel.fence", json!({ "servers": servers[0] }));
    fence.run().await?;
    promote(0, 6).run().await?;
    assert_eq!(group.servers[0][0].call::<u64>(&["GET", "failoverd:fence:epoch"]).await?, 6);
    expect_done(promote(0, 7).observe().await)?;

    fence.at_epoch(7).run().await?;
    promote(1, 7).run().await?;
    eventually(WAIT_TIMEOUT, "all sentinels to know", async || {
        ensure!(group.all_announce(1).await?);
        Ok(())
    })
    .await?;
    group.servers[1][0].kill9();
    group.sentinels[1][0].kill9();
    promote(0, 8).run().await?;
    group.servers[0][0].call(&["SET", "key", "1"]).await
}

#[tokio::test]
async fn valkey_hands_over_without_a_copy_and_the_probe_shows_who_is_announced() -> Result<()> {
    let group = SentinelGroup::start(Product::Valkey, 1, 5000).await?;
    let params = |region: usize| {
        let (server, sentinel) = (&group.servers[region][0], &group.sentinels[region][0]);
        json!({ "master": MASTER, "servers": [server.url(Location::Inside)], "sentinels": [sentinel.url(Location::Inside)] })
    };
    let announcement = async |region| {
        let kind = ProbeConfig::added(&json!({ "sentinel": params(region) })).pop().expect("the keys are known");
        let probe = kind.build(&ProbeContext::new(ProbeClients::system(), WAIT_TIMEOUT)).expect("it can be built");
        expect_facts(&probe.into()).await.announcement
    };
    let first = announcement(0).await.expect("the master is announced");
    assert!(first.has_majority);
    assert_eq!(announcement(1).await, None);

    action("sentinel.promote", params(1)).with_timeout(WAIT_TIMEOUT * 3).run().await?;
    eventually(WAIT_TIMEOUT * 3, "the old master to follow", async || {
        ensure!(group.servers[0][0].reports("master_link_status:up").await?);
        Ok(())
    })
    .await?;
    assert!(group.servers[1][0].reports("sync_full:0").await?);
    // A sentinel forgets the master's run ID when a failover ends, and learns it again from the next `INFO`.
    eventually(WAIT_TIMEOUT, "only the new master to be announced", async || {
        ensure!(announcement(1).await.is_some_and(|second| second.epoch > first.epoch));
        ensure!(announcement(0).await.is_none());
        Ok(())
    })
    .await
}
