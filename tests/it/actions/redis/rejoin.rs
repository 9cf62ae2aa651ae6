//! `redis.fence`, `redis.catch_up`, `sentinel.catch_up` and `redis.rejoin`.

use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use kernel::model::Outputs;
use serde_json::{Value, json};

use crate::actions::{ActionUnderTest, CANARY, clients, expect_done, expect_not_yet, expect_refused};
use crate::probes::{build_probe, expect_facts};
use fleet::scratch_dir;
use fleet::servers::redis::{Redis, RedisOptions};

fn action(kind: &str, params: Value) -> ActionUnderTest {
    ActionUnderTest::new(kind, params, &Arc::new(clients()))
}

fn rejoin(server: &Redis, master: &Redis, save_to: &Path, discard: bool) -> ActionUnderTest {
    action(
        "redis.rejoin",
        json!({ "url": server.url(), "master": master.url(), "save_to": save_to, "discard": discard }),
    )
}

async fn outputs(action: &ActionUnderTest) -> Result<Outputs> {
    action.run().await?;
    Ok(action.verify_with_outputs().await?.1)
}

/// Returns an old master with one key, and the replica that was promoted in its place.
async fn failed_over(durable: bool) -> Result<(Redis, Redis)> {
    let old = Redis::primary(RedisOptions { password: Some(CANARY.into()), durable }).await?;
    let new = old.replica().await?;
    old.call::<()>(&["SET", "shared", "1"]).await?;
    action("redis.catch_up", json!({ "url": new.url(), "master": old.url() })).verify().await?;
    new.call::<()>(&["REPLICAOF", "NO", "ONE"]).await?;
    Ok((old, new))
}

#[tokio::test]
async fn fence_refuses_writes_until_it_is_undone_or_the_server_is_promoted() -> Result<()> {
    let master = Redis::primary(RedisOptions::default()).await?;
    let replica = master.replica().await?;
    master.call::<()>(&["CONFIG", "SET", "min-replicas-to-write", "1"]).await?;
    let fence = action("redis.fence", json!({ "url": master.url() }));
    let before = fence.run().await?;
    assert!(master.call::<()>(&["SET", "a", "1"]).await.is_err());
    fence.compensate(&before).await?;
    assert_eq!(master.call::<Vec<String>>(&["CONFIG", "GET", "min-replicas-to-write"]).await?[1], "1");
    fence.run().await?;
    action("redis.promote", json!({ "url": master.url() })).run().await?;
    master.call::<()>(&["SET", "a", "1"]).await?;
    expect_done(action("redis.fence", json!({ "url": replica.url() })).observe().await)?;
    Ok(())
}

#[tokio::test]
async fn fenced_master_does_not_overwrite_a_server_that_forgets_its_promotion() -> Result<()> {
    let ((old, new), dir) = (failed_over(false).await?, scratch_dir("stranded")?);
    let settings = async || {
        old.call::<std::collections::BTreeMap<String, String>>(&["CONFIG", "GET", "repl-diskless-sync*"]).await
    };
    let before = settings().await?;
    new.call::<()>(&["SET", "paid", "1"]).await?;
    action("redis.fence", json!({ "url": old.url() })).run().await?;

    new.call::<()>(&["REPLICAOF", "127.0.0.1", &old.port().to_string()]).await?;
    fleet::eventually(std::time::Duration::from_secs(30), "the request for a copy", async || {
        anyhow::ensure!(old.info("slave0").await?.contains("wait_bgsave"));
        Ok(())
    })
    .await?;
    assert!(new.call::<bool>(&["EXISTS", "paid"]).await?);
    assert!(settings().await?["repl-diskless-sync-delay"].parse::<u64>()? > 365 * 86_400);

    new.call::<()>(&["REPLICAOF", "NO", "ONE"]).await?;
    rejoin(&old, &new, dir.path(), false).run().await?;
    assert!(old.call::<bool>(&["EXISTS", "paid"]).await?);
    assert_eq!(settings().await?, before);
    Ok(())
}

#[tokio::test]
async fn new_replica_is_not_handed_to_sentinels_that_may_still_see_a_master() -> Result<()> {
    let master = Redis::primary(RedisOptions::default()).await?;
    let replica = master.replica().await?;
    action("redis.catch_up", json!({ "url": replica.url(), "master": master.url() })).verify().await?;
    let catch_up = action("sentinel.catch_up", json!({ "servers": [replica.url()], "source": [master.url()] }));
    let evidence = expect_not_yet(catch_up.verify_once().await)?;
    assert!(evidence.contains("only just become a replica"), "{evidence}");
    catch_up.verify().await?;
    Ok(())
}

#[tokio::test]
async fn stranded_commands_are_counted_and_saved_or_a_person_decides() -> Result<()> {
    let ((old, new), dir) = (failed_over(false).await?, scratch_dir("stranded")?);
    expect_not_yet(action("redis.catch_up", json!({ "url": new.url(), "master": old.url() })).verify_once().await)?;
    for key in ["order-1", "order-2"] {
        old.call::<()>(&["SET", key, "paid"]).await?;
    }
    std::fs::write(dir.path().join("file"), "")?;
    let reason = expect_refused(rejoin(&old, &new, &dir.path().join("file/below"), false).apply().await, false)?;
    assert!(reason.contains("--discard"), "{reason}");
    assert_eq!(old.call::<u64>(&["DBSIZE"]).await?, 3, "nothing was destroyed");
    assert!(old.call::<()>(&["SET", "more", "1"]).await.is_err(), "it stays fenced");

    let outputs = outputs(&rejoin(&old, &new, dir.path(), false)).await?;
    assert_eq!(outputs["stranded"], "2 writes");
    let saved = std::fs::read_to_string(&outputs["saved_to"])?;
    assert!(saved.contains("order-1") && saved.contains("order-2") && !saved.contains("shared"), "{saved}");
    let mut next_run = rejoin(&old, &new, dir.path(), false);
    next_run.context.run = Some("RUN-20261101-002".into());
    assert_eq!(next_run.verify_with_outputs().await?.1, outputs, "in another run, after a daemon restart");
    let next_leader = rejoin(&old, &new, &dir.path().join("another-disk"), false);
    assert_eq!(next_leader.verify_with_outputs().await?.1, outputs);
    assert_eq!(outputs["saved_bytes"], saved.len().to_string());
    assert_eq!(old.call::<Vec<String>>(&["CONFIG", "GET", "min-replicas-to-write"]).await?[1], "0");
    Ok(())
}

#[tokio::test]
async fn unrelated_data_is_saved_as_a_snapshot() -> Result<()> {
    let ((mut old, new), dir) = (failed_over(true).await?, scratch_dir("stranded")?);
    old.call::<()>(&["SET", "order-1", "paid"]).await?;
    old.restart().await?;
    let outputs = outputs(&rejoin(&old, &new, dir.path(), false)).await?;
    assert_eq!(outputs["stranded"], "an unknown number of writes");
    let saved = String::from_utf8_lossy(&std::fs::read(&outputs["saved_to"])?).into_owned();
    assert!(saved.starts_with("REDIS") && saved.contains("order-1"), "{saved}");
    Ok(())
}

#[tokio::test]
async fn every_type_is_saved_and_copied_exactly() -> Result<()> {
    let large = "é\r\n\0".repeat(2 << 20);
    let commands: [&[&str]; 9] = [
        &["SET", "a key\r\n\0", &large],
        &["SET", "expires", "1", "PXAT", "4102444800000"],
        &["RPUSH", "list", "", "-9223372036854775808", "007"],
        &["SADD", "set", "1", "2"],
        &["ZADD", "sorted", "0.1", "a", "-inf", "b", "1.7976931348623157e308", "c"],
        &["HSET", "hash", "", ""],
        &["XADD", "stream", "1-18446744073709551615", "a", "b"],
        &["PFADD", "count", "a", "b"],
        &["SETBIT", "bits", "100000", "1"],
    ];
    let describe = async |server: &Redis| -> Result<Vec<(Vec<u8>, i64)>> {
        let mut values = Vec::new();
        for key in commands.map(|command| command[1]) {
            values.push((server.call(&["DUMP", key]).await?, server.call(&["PEXPIRETIME", key]).await?));
        }
        Ok(values)
    };
    let (server, master) =
        (Redis::primary(RedisOptions::default()).await?, Redis::primary(RedisOptions::default()).await?);
    for command in commands {
        tokio::try_join!(server.call::<()>(command), master.call::<()>(command))?;
    }
    server.call::<()>(&["RPUSH", "list", "stranded"]).await?;
    let (stranded, dir) = (describe(&server).await?, scratch_dir("stranded")?);
    let saved = outputs(&rejoin(&server, &master, dir.path(), false)).await?["saved_to"].clone();
    assert!(describe(&server).await? == describe(&master).await?, "the copy differs");

    let mut new = Redis::primary(RedisOptions::default()).await?;
    let directory = new.call::<Vec<String>>(&["CONFIG", "GET", "dir"]).await?.remove(1);
    std::fs::copy(saved, Path::new(&directory).join("dump.rdb"))?;
    new.restart().await?;
    assert!(describe(&new).await? == stranded, "the saved copy differs");
    Ok(())
}

#[tokio::test]
async fn saved_copy_is_reported_although_the_first_replica_gives_the_master_a_new_id() -> Result<()> {
    let server = Redis::primary(RedisOptions::default()).await?;
    let (master, dir) = (Redis::primary(RedisOptions::default()).await?, scratch_dir("stranded")?);
    server.call::<()>(&["SET", "order-1", "paid"]).await?;
    let outputs = outputs(&rejoin(&server, &master, dir.path(), false)).await?;
    assert!(String::from_utf8_lossy(&std::fs::read(&outputs["saved_to"])?).contains("order-1"));

    // Earlier versions name the receipt after the master's replication ID.
    let info: redis::InfoDict = master.call(&["INFO"]).await?;
    let [run_id, replication_id] = ["run_id", "master_replid"].map(|name| info.get::<String>(name).unwrap());
    let key = master.call::<Vec<String>>(&["KEYS", "failoverd:saved:*"]).await?.remove(0);
    master.call::<()>(&["RENAME", &key, &key.replace(&run_id, &replication_id)]).await?;
    let upgraded = rejoin(&server, &master, &dir.path().join("another-disk"), false);
    assert_eq!(upgraded.verify_with_outputs().await?.1, outputs);
    Ok(())
}

#[tokio::test]
async fn replica_that_is_ahead_is_discarded_only_on_request() -> Result<()> {
    let ((mut old, new), dir) = (failed_over(false).await?, scratch_dir("stranded")?);
    let third = old.replica().await?;
    old.call::<()>(&["SET", "order-1", "paid"]).await?;
    action("redis.catch_up", json!({ "url": third.url(), "master": old.url() })).verify().await?;
    old.kill9();
    std::fs::write(dir.path().join("file"), "")?;
    let unwritable = dir.path().join("file/below");
    expect_refused(rejoin(&third, &new, &unwritable, false).apply().await, false)?;
    let outputs = outputs(&rejoin(&third, &new, &unwritable, true)).await?;
    assert_eq!((outputs["stranded"].as_str(), outputs["saved_to"].as_str()), ("1 write", ""));
    Ok(())
}

#[tokio::test]
async fn writable_replica_is_fenced_saved_and_made_a_true_copy() -> Result<()> {
    let (master, dir) = (Redis::primary(RedisOptions::default()).await?, scratch_dir("stranded")?);
    let replica = master.replica().await?;
    let probe = build_probe(json!({ "redis": { "url": replica.url() } }));
    replica.call::<()>(&["CONFIG", "SET", "replica-read-only", "no"]).await?;
    replica.call::<()>(&["SET", "order-1", "paid"]).await?;
    assert_eq!(expect_facts(&probe).await.read_only, Some(false));
    action("redis.fence", json!({ "url": replica.url() })).run().await?;
    assert!(replica.call::<()>(&["SET", "more", "1"]).await.is_err());
    assert_eq!(expect_facts(&probe).await.read_only, None);

    let outputs = outputs(&rejoin(&replica, &master, dir.path(), false)).await?;
    assert!(String::from_utf8_lossy(&std::fs::read(&outputs["saved_to"])?).contains("order-1"));
    assert_eq!(replica.call::<u64>(&["EXISTS", "order-1"]).await?, 0);
    assert_eq!(replica.call::<Vec<String>>(&["CONFIG", "GET", "min-replicas-max-lag"]).await?[1], "10");
    Ok(())
}

#[tokio::test]
async fn only_writable_server_is_not_rejoined_to_a_fenced_one() -> Result<()> {
    let ((old, new), dir) = (failed_over(false).await?, scratch_dir("stranded")?);
    action("redis.fence", json!({ "url": old.url() })).run().await?;
    assert!(expect_refused(rejoin(&new, &old, dir.path(), true).apply().await, false)?.contains("is fenced"));
    new.call::<()>(&["SET", "a", "1"]).await
}

#[tokio::test]
async fn server_under_sentinel_is_not_ready_without_persistence() -> Result<()> {
    let master = Redis::primary(RedisOptions::default()).await?;
    let fence = action("sentinel.fence", json!({ "servers": [master.url()] }));
    assert!(fence.not_ready_reasons().await.contains("restart empty"));
    master.call::<()>(&["CONFIG", "SET", "save", "3600 1"]).await?;
    assert_eq!(fence.not_ready_reasons().await, "");
    Ok(())
}

#[tokio::test]
async fn fence_leaves_the_owners_settings_whether_we_lift_it_or_the_manual_does() -> Result<()> {
    let master = Redis::primary(RedisOptions::default()).await?;
    let settings = async || master.call::<std::collections::BTreeMap<String, String>>(&["CONFIG", "GET", "*"]).await;
    let fence = action("redis.fence", json!({ "url": master.url() }));
    master.call::<()>(&["CONFIG", "SET", "repl-diskless-sync-delay", "5"]).await?;
    let defaults = settings().await?;
    fence.run().await?;
    let manual = include_str!("../../../../docs/redis.md");
    for line in manual.lines().filter_map(|line| line.strip_prefix("redis-cli CONFIG SET ")) {
        master.call::<()>(&[&["CONFIG", "SET"], &line.split(' ').collect::<Vec<_>>()[..]].concat()).await?;
    }
    assert_eq!(settings().await?, defaults);
    master.call::<()>(&["SET", "a", "1"]).await?;

    for (name, value) in [("min-replicas-max-lag", "0"), ("min-replicas-to-write", "2"), ("repl-diskless-sync", "no")] {
        master.call::<()>(&["CONFIG", "SET", name, value]).await?;
    }
    let owners = settings().await?;
    fence.run().await?;
    action("redis.promote", json!({ "url": master.url() })).run().await?;
    assert_eq!(settings().await?, owners);

    fence.run().await?;
    let fenced = settings().await?;
    assert_eq!((&*fenced["min-replicas-to-write"], &*fenced["repl-diskless-sync-delay"]), ("2000002", "1000000005"));
    for words in ["min-replicas-max-lag 0", "repl-diskless-sync no"] {
        assert!(manual.contains(&format!("also set `{words}`")));
        master.call::<()>(&[&["CONFIG", "SET"], &words.split(' ').collect::<Vec<_>>()[..]].concat()).await?;
    }
    master.call::<()>(&["CONFIG", "SET", "min-replicas-to-write", "2", "repl-diskless-sync-delay", "5"]).await?;
    assert_eq!(settings().await?, owners);
    Ok(())
}

#[tokio::test]
async fn replica_that_would_not_answer_without_its_master_is_not_ready() -> Result<()> {
    let master = Redis::primary(RedisOptions::default()).await?;
    let replica = master.replica().await?;
    replica.call::<()>(&["CONFIG", "SET", "replica-serve-stale-data", "no"]).await?;
    let reasons = action("redis.promote", json!({ "url": replica.url() })).not_ready_reasons().await;
    assert!(reasons.contains("replica-serve-stale-data yes"), "{reasons}");
    Ok(())
}
