use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use providers::redis::client::{connect, query};
use providers::sdk::clients::FailureKind;
use providers::sdk::config::SecretText;
use serde_json::json;

use super::{LONG_TIMEOUT, assert_observed, assert_times_out, build_probe, expect_facts, observe};
use fleet::eventually;
use fleet::servers::redis::{Redis, RedisOptions};
use kernel::model::{CauseKind, Health, Role, Symptom};

#[tokio::test]
async fn reports_role_and_link_state() -> Result<()> {
    let mut primary = Redis::primary(RedisOptions::default()).await?;
    let replica = primary.replica().await?;
    let on_primary = build_probe(json!({ "redis": { "url": primary.url(), "expect": "primary" } }));
    let on_replica = build_probe(json!({ "redis": { "url": replica.url(), "expect": "replica", "max_lag": "30s" } }));
    eventually(LONG_TIMEOUT, "the primary to see its replica", async || {
        ensure!(expect_facts(&on_primary).await.streaming == Some(true));
        Ok(())
    })
    .await?;
    let (primary_facts, replica_facts) = (expect_facts(&on_primary).await, expect_facts(&on_replica).await);
    assert_eq!((primary_facts.role, primary_facts.synchronous), (Some(Role::Primary), Some(false)));
    assert_eq!((replica_facts.role, replica_facts.streaming), (Some(Role::Replica), Some(true)));
    assert!(primary_facts.cluster.is_some() && primary_facts.cluster == replica_facts.cluster);
    assert!(
        replica_facts.lag.is_some_and(|lag| lag.time < Duration::from_secs(30) && lag.bytes == Some(0)),
        "{replica_facts:?}"
    );

    let wrong_role = build_probe(json!({ "redis": { "url": replica.url(), "expect": "primary" } }));
    assert_observed(&observe(&wrong_role).await, Health::Down, CauseKind::WrongRole);

    primary.kill9();
    assert_observed(&observe(&on_primary).await, Health::Down, CauseKind::ConnectionRefused);
    eventually(LONG_TIMEOUT, "the link to be seen down", async || {
        let observation = expect_facts(&on_replica).await;
        ensure!(observation.streaming == Some(false) && observation.lag.is_none(), "{observation:?}");
        Ok(())
    })
    .await?;
    replica.call::<()>(&["REPLICAOF", "NO", "ONE"]).await?;
    assert_observed(&observe(&on_replica).await, Health::Down, CauseKind::WrongRole);
    assert_eq!(expect_facts(&wrong_role).await.role, Some(Role::Primary));
    Ok(())
}

#[tokio::test]
async fn frozen_server_times_out() -> Result<()> {
    let mut server = Redis::primary(RedisOptions::default()).await?;
    let connected = build_probe(json!({ "redis": { "url": server.url() } }));
    expect_facts(&connected).await;
    server.sigstop()?;
    assert_times_out(&connected).await;
    server.sigcont()?;
    expect_facts(&connected).await;
    Ok(())
}

#[tokio::test]
async fn pings_to_a_replica_are_not_counted_as_writes() -> Result<()> {
    let primary = Redis::primary(RedisOptions::default()).await?;
    let _replica = primary.replica().await?;
    primary.call::<()>(&["CONFIG", "SET", "repl-ping-replica-period", "1"]).await?;
    let probe = build_probe(json!({ "redis": { "url": primary.url() } }));
    let idle = eventually(LONG_TIMEOUT, "a ping", async || {
        let facts = expect_facts(&probe).await;
        ensure!(facts.streaming == Some(true) && facts.offset > Some(0), "{facts:?}");
        Ok(facts)
    })
    .await?;
    let pinged = eventually(LONG_TIMEOUT, "another ping", async || {
        let facts = expect_facts(&probe).await;
        ensure!(facts.offset > idle.offset, "{facts:?}");
        Ok(facts)
    })
    .await?;
    assert!(idle.completed.is_some() && pinged.completed == idle.completed, "{idle:?} {pinged:?}");
    primary.call::<()>(&["SET", "k", "v"]).await?;
    assert_ne!(expect_facts(&probe).await.completed, idle.completed);
    Ok(())
}

/// The age of the replica's last message distinguishes a primary that only failoverd cannot reach from one that hangs.
#[tokio::test]
async fn replica_reports_age_of_last_message() -> Result<()> {
    let mut primary = Redis::primary(RedisOptions::default()).await?;
    let replica = primary.replica().await?;
    let on_replica = build_probe(json!({ "redis": { "url": replica.url() } }));
    eventually(LONG_TIMEOUT, "a fresh message", async || {
        primary.call::<()>(&["SET", "k", "v"]).await?;
        let written = Instant::now();
        let observation = expect_facts(&on_replica).await;
        // The age is in whole seconds, and is never understated.
        let bound = Duration::from_secs(2) + written.elapsed();
        let is_plausible = |age: Duration| age >= Duration::from_secs(1) && age <= bound;
        ensure!(observation.last_message.is_some_and(is_plausible), "{observation:?}");
        Ok(())
    })
    .await?;
    primary.sigstop()?;
    eventually(LONG_TIMEOUT, "its age to grow", async || {
        let observation = expect_facts(&on_replica).await;
        ensure!(observation.last_message.is_some_and(|age| age > Duration::from_secs(4)), "{observation:?}");
        ensure!(observation.streaming == Some(true), "it goes on saying so: {observation:?}");
        Ok(())
    })
    .await?;
    primary.sigcont()
}

/// A hung primary must not make the replica look unhealthy: the replica is the failover target.
#[tokio::test]
async fn replica_of_hung_primary_is_up_with_unknown_lag() -> Result<()> {
    let mut primary = Redis::primary(RedisOptions::default()).await?;
    let replica = primary.replica().await?;
    let on_replica = build_probe(json!({ "redis": { "url": replica.url(), "expect": "replica", "max_lag": "15s" } }));
    // Restore Redis's default.
    replica.call::<()>(&["CONFIG", "SET", "repl-timeout", "60"]).await?;
    eventually(LONG_TIMEOUT, "the link to stand", async || {
        ensure!(expect_facts(&on_replica).await.lag.is_some());
        Ok(())
    })
    .await?;
    primary.sigstop()?;
    eventually(LONG_TIMEOUT * 2, "the silence to be seen", async || {
        // Panics unless the probe is Up.
        let observation = expect_facts(&on_replica).await;
        ensure!(observation.streaming == Some(false) && observation.lag.is_none(), "{observation:?}");
        Ok(())
    })
    .await?;
    assert_eq!(replica.info("master_link_status").await?, "up", "it still calls the link up");
    expect_facts(&on_replica).await;
    primary.sigcont()
}

/// A server at its connection limit accepts connections again later. Neither the probe nor `redis.promote` may mistake
/// that for a wrong password.
#[tokio::test]
async fn connection_limit_is_not_an_auth_failure() -> Result<()> {
    let password = "canary-redis-8";
    for (db, password) in [("", Some(password.to_owned())), ("/3", Some(password.to_owned())), ("", None)] {
        let server = Redis::primary(RedisOptions { password: password.clone(), ..Default::default() }).await?;
        let url = format!("{}{db}", server.url());
        let db_size = async || {
            let deadline = Instant::now() + LONG_TIMEOUT;
            let mut connection = connect(&SecretText::Plain(url.clone()), deadline).await?;
            query::<i64>(&mut connection, &redis::cmd("DBSIZE"), deadline).await
        };
        assert_eq!(db_size().await, Ok(0));
        let mut admin_connection = redis::Client::open(server.url())?.get_multiplexed_async_connection().await?;
        let _: () = redis::cmd("CONFIG").arg(&["SET", "maxclients", "1"]).query_async(&mut admin_connection).await?;
        // Retry until the earlier connections have closed and the limit applies.
        eventually(LONG_TIMEOUT, "the server to be full", async || {
            let failure = db_size().await.err();
            ensure!(failure.is_some(), "not yet");
            let retryable = failure.as_ref().is_some_and(|failure| failure.kind.before_sending() == FailureKind::Again);
            assert!(retryable, "{failure:?}");
            Ok(())
        })
        .await?;
        let observation = observe(&build_probe(json!({ "redis": { "url": url } }))).await;
        assert_observed(&observation, Health::Unknown, CauseKind::Full);
        let _: () = redis::cmd("CONFIG").arg(&["SET", "maxclients", "100"]).query_async(&mut admin_connection).await?;
        assert_eq!(db_size().await, Ok(0));
        if password.is_some() {
            let wrong_password = SecretText::Plain(url.replace("canary", "wrong"));
            let failure = connect(&wrong_password, Instant::now() + LONG_TIMEOUT).await.err();
            assert_eq!(failure.map(|failure| failure.kind), Some(FailureKind::Denied));
        }
    }
    Ok(())
}

#[tokio::test]
async fn rejected_credentials_are_unknown() -> Result<()> {
    let password = "canary-redis-7";
    let server = Redis::primary(RedisOptions { password: Some(password.into()), ..Default::default() }).await?;
    expect_facts(&build_probe(json!({ "redis": { "url": server.url() } }))).await;
    let passwordless = Redis::primary(RedisOptions::default()).await?;
    for url in [
        server.url().replace(password, "canary-wrong"),
        format!("redis://127.0.0.1:{}", server.port()),
        format!("redis://nobody:canary-wrong@127.0.0.1:{}", server.port()),
        format!("redis://:canary-wrong@127.0.0.1:{}", passwordless.port()),
    ] {
        let observation = observe(&build_probe(json!({ "redis": { "url": url } }))).await;
        assert_observed(&observation, Health::Unknown, CauseKind::AuthenticationFailed);
        assert!(!format!("{observation:?}").contains("canary"), "{observation:?}");
    }
    Ok(())
}

#[tokio::test]
async fn primary_that_refuses_all_writes_for_want_of_memory_is_found() -> Result<()> {
    let primary = Redis::primary(RedisOptions::default()).await?;
    primary.call::<()>(&["CONFIG", "SET", "maxmemory", "1"]).await?;
    let probe = build_probe(json!({ "redis": { "url": primary.url() } }));
    eventually(LONG_TIMEOUT * 2, "the refusals to be found", async || {
        ensure!(primary.call::<()>(&["SET", "order", "1"]).await.is_err());
        ensure!(expect_facts(&probe).await.has(Symptom::StorageFull));
        Ok(())
    })
    .await
}
