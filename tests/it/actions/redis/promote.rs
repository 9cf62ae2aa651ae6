//! `redis.promote`.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use kernel::model::Verified;
use serde_json::json;

use crate::actions::{
    ActionUnderTest, CANARY, WAIT_TIMEOUT, clients, expect_accepted, expect_done, expect_impossible, expect_not_done,
    expect_refused, expect_unobservable, secret_file,
};
use fleet::eventually;
use fleet::inject::proxy::{Mode, Proxy};
use fleet::servers::redis::{Redis, RedisOptions};

const KIND: &str = "redis.promote";

fn promote_action(url: &str) -> Result<(tempfile::NamedTempFile, ActionUnderTest)> {
    let (file, url) = secret_file(url)?;
    Ok((file, ActionUnderTest::new(KIND, json!({ "url": url }), &Arc::new(clients()))))
}

fn with_password() -> RedisOptions {
    RedisOptions { password: Some(CANARY.to_owned()), ..RedisOptions::default() }
}

#[tokio::test]
async fn replica_is_promoted_and_accepts_writes() -> Result<()> {
    let mut primary = Redis::primary(with_password()).await?;
    let replica = primary.replica().await?;
    let _: String = primary.call(&["SET", "cart", "1"]).await?;
    eventually(WAIT_TIMEOUT, "the key to arrive", async || {
        let keys: u64 = replica.call(&["DBSIZE"]).await?;
        ensure!(keys == 1, "{keys} keys");
        Ok(())
    })
    .await?;
    let (_file, action) = promote_action(&replica.url())?;
    expect_not_done(action.observe().await)?;
    let (_file, denied) = promote_action(&replica.url())?;
    let denied = denied.overtaken();
    denied.apply().await.expect_err("overtaken");
    assert_eq!(replica.role().await?, "slave");
    primary.kill9();
    let prior_state = expect_not_done(action.observe().await)?;
    expect_accepted(action.apply().await)?;
    action.verify().await?;
    assert_eq!(replica.role().await?, "master");
    let keys: u64 = replica.call(&["DBSIZE"]).await?;
    assert_eq!(keys, 2, "the proof of a write leaves nothing behind; the other one is the epoch");
    expect_done(action.observe().await)?;
    expect_refused(action.apply().await, true)?;
    assert_eq!(action.permits.request_count(), 1);
    expect_refused(action.compensate(&prior_state).await, false)?;

    // A master that rejects writes fails verification.
    let _: String = replica.call(&["CONFIG", "SET", "min-replicas-to-write", "1"]).await?;
    match action.verify_once().await {
        Verified::NotYet { evidence } => ensure!(evidence.contains("NOREPLICAS"), "{evidence}"),
        other => panic!("{other:?}"),
    }
    Ok(())
}

/// S6: traffic never moves to a server that was not verified writable.
#[tokio::test]
async fn verification_requires_write_permission() -> Result<()> {
    let server = Redis::primary(RedisOptions::default()).await?;
    let password = format!(">{CANARY}");
    let acl_command = |permissions: &[&str]| {
        let fixed = ["ACL", "SETUSER", "failover", "reset", "on", password.as_str(), "+role", "+info"];
        fixed.iter().chain(permissions).map(|arg| (*arg).to_owned()).collect::<Vec<_>>()
    };
    let (_file, action) = promote_action(&format!("redis://failover:{CANARY}@127.0.0.1:{}", server.port()))?;
    for (permissions, writable) in [(vec![], false), (vec!["+del"], false), (vec!["+del", "~failoverd:*"], true)] {
        let args = acl_command(&permissions);
        let _: String = server.call(&args.iter().map(String::as_str).collect::<Vec<_>>()).await?;
        match (action.verify_once().await, writable) {
            (Verified::Yes { .. }, true) => {}
            (Verified::NotYet { evidence }, false) => ensure!(evidence.contains("+del ~failoverd:*"), "{evidence}"),
            (other, _) => panic!("{permissions:?}: {other:?}"),
        }
    }
    Ok(())
}

#[tokio::test]
async fn replica_that_never_synced_is_not_promoted() -> Result<()> {
    let replica = Redis::primary(RedisOptions::default()).await?;
    let unused_port = fleet::port()?.to_string();
    let _: String = replica.call(&["REPLICAOF", "127.0.0.1", &unused_port]).await?;
    let (_file, action) = promote_action(&replica.url())?;
    let reason = expect_impossible(action.observe().await)?;
    ensure!(reason.contains("never replicated from"), "{reason}");
    expect_refused(action.apply().await, false)?;
    assert_eq!((replica.role().await?.as_str(), action.permits.request_count()), ("slave", 0));
    Ok(())
}

#[tokio::test]
async fn replica_in_initial_sync_is_not_promoted() -> Result<()> {
    let primary = Redis::primary(RedisOptions::default()).await?;
    let keys: Vec<String> = (0..4).map(|n| format!("cart:{n}")).collect();
    for key in &keys {
        let _: String = primary.call(&["SET", key, "1"]).await?;
    }
    // Delay each key by a second, so that the initial sync can be observed.
    let _: String = primary.call(&["CONFIG", "SET", "rdb-key-save-delay", "1000000"]).await?;
    let replica = Redis::primary(RedisOptions::default()).await?;
    let (_file, action) = promote_action(&replica.url())?;
    let _: String = replica.call(&["REPLICAOF", "127.0.0.1", &primary.port().to_string()]).await?;
    eventually(WAIT_TIMEOUT, "the copy to be seen", async || {
        let reason = expect_unobservable(action.observe().await)?;
        ensure!(reason.contains("first copy"), "{reason}");
        Ok(())
    })
    .await?;
    expect_refused(action.apply().await, true)?;
    assert_eq!(action.permits.request_count(), 0);
    eventually(WAIT_TIMEOUT, "the copy to be there", async || expect_not_done(action.observe().await)).await?;
    let key_count: usize = replica.call(&["DBSIZE"]).await?;
    assert_eq!(key_count, keys.len());
    Ok(())
}

#[tokio::test]
async fn unreachable_server_is_unknown() -> Result<()> {
    let primary = Redis::primary(with_password()).await?;
    let replica = primary.replica().await?;
    let proxy = Proxy::to_port(replica.port()).await?;
    let url = format!("redis://:{CANARY}@127.0.0.1:{}", proxy.port());
    let (_file, action) = promote_action(&url)?;
    let action = action.with_timeout(Duration::from_secs(5));
    for mode in [Mode::Refuse, Mode::Reset, Mode::Blackhole] {
        proxy.set(mode).await?;
        expect_unobservable(action.observe().await)?;
        expect_refused(action.apply().await, true)?;
    }
    let (_file, action) = promote_action(&format!("redis://:wrong-{CANARY}@127.0.0.1:{}", replica.port()))?;
    expect_impossible(action.observe().await)?;
    let (_file, action) = promote_action(&format!("postgres://{CANARY}"))?;
    expect_impossible(action.observe().await)?;
    assert_eq!(replica.role().await?, "slave");
    Ok(())
}
