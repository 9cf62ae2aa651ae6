//! `redis.command`, `redis.follow` and `redis.flush`. Their effects are checked with `redis-cli`.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use providers::ActionConfig;
use serde_json::{Value, json};

use crate::actions::expect_not_yet;
use crate::actions::postgres::sql::expect_check_outputs;
use crate::actions::{
    ActionUnderTest, CANARY, WAIT_TIMEOUT, clients, expect_accepted, expect_done, expect_impossible, expect_not_done,
    expect_refused, expect_unknown, expect_unobservable, secret_file,
};
use fleet::child::command;
use fleet::eventually;
use fleet::inject::proxy::{Mode, Proxy};
use fleet::merged;
use fleet::servers::redis::{Redis, RedisOptions};
use kernel::model::EffectKind;

/// Runs a command with `redis-cli`, an independent client, and returns its output.
fn redis_cli(server: &Redis, args: &[&str]) -> Result<String> {
    let mut cli = command("redis-cli");
    cli.args(["-p", &server.port().to_string(), "--no-auth-warning"]).env("REDISCLI_AUTH", CANARY).args(args);
    let output = cli.output()?;
    ensure!(output.status.success(), "redis-cli: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

async fn start_primary() -> Result<Redis> {
    Redis::primary(RedisOptions { password: Some(CANARY.to_owned()), ..RedisOptions::default() }).await
}

fn redis_action(operation: &str, url: &str, extra: Value) -> Result<(tempfile::NamedTempFile, ActionUnderTest)> {
    let (file, url) = secret_file(url)?;
    let params = merged(json!({ "url": url }), extra);
    Ok((file, ActionUnderTest::new(&format!("redis.{operation}"), params, &Arc::new(clients()))))
}

#[tokio::test]
async fn write_commands_are_applied_and_observed() -> Result<()> {
    let server = start_primary().await?;
    redis_cli(&server, &["SET", "old", "1"])?;
    redis_cli(&server, &["SADD", "members", "m", "n"])?;
    redis_cli(&server, &["HSET", "hash", "gone", "1"])?;
    for (args, check_args, expected) in [
        (
            vec!["SADD", "blocked_api_keys", "user_api_key_xyz"],
            vec!["SISMEMBER", "blocked_api_keys", "user_api_key_xyz"],
            "1",
        ),
        (vec!["srem", "members", "m"], vec!["SMEMBERS", "members"], "n"),
        (vec!["SET", "mode", "backup"], vec!["GET", "mode"], "backup"),
        (vec!["HSET", "flags", "read", "on", "write", "off"], vec!["HGET", "flags", "write"], "off"),
        (vec!["HDEL", "hash", "gone"], vec!["EXISTS", "hash"], "0"),
        (vec!["EXPIRE", "mode", "600"], vec!["TTL", "mode"], "600"),
        (vec!["PERSIST", "mode"], vec!["TTL", "mode"], "-1"),
        (vec!["UNLINK", "mode", "none"], vec!["EXISTS", "mode"], "0"),
        (vec!["DEL", "old"], vec!["EXISTS", "old"], "0"),
        (
            vec!["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"],
            vec!["CONFIG", "GET", "maxmemory-policy"],
            "maxmemory-policy\nallkeys-lru",
        ),
    ] {
        let (_file, step) = redis_action("command", &server.url(), json!({ "command": args }))?;
        let (_denied_file, denied) = redis_action("command", &server.url(), json!({ "command": args }))?;
        denied.overtaken().apply().await.expect_err("overtaken");
        ensure!(
            redis_cli(&server, &check_args)? != expected || args[0] == "EXPIRE",
            "{args:?} was sent without a permit"
        );
        step.run().await?;
        let answer = redis_cli(&server, &check_args)?;
        // A time to live runs down meanwhile.
        let has_run_down = args[0] == "EXPIRE" && answer.parse().is_ok_and(|left: u32| (500..600).contains(&left));
        assert!(answer == expected || has_run_down, "{args:?}: {answer}");
        expect_done(step.observe().await)?;
        assert_eq!(step.permits.request_count(), 1);
    }
    let (_file, step) = redis_action("command", &server.url(), json!({ "command": ["EXPIRE", "nothing", "60"] }))?;
    ensure!(expect_impossible(step.observe().await)?.contains("no such key"));
    let (_file, step) = redis_action("command", &server.url(), json!({ "command": ["SADD", "flags", "x"] }))?;
    ensure!(expect_impossible(step.observe().await)?.contains("WRONGTYPE"));
    Ok(())
}

#[tokio::test]
async fn read_command_waits_for_match_and_secret_arguments_are_redacted() -> Result<()> {
    let server = start_primary().await?;
    let command_action = |extra: Value| redis_action("command", &server.url(), extra);
    let (_file, step) = command_action(json!({ "command": ["PING"], "expect": "PONG" }))?;
    assert_eq!(expect_check_outputs(&step).await?.1["value"], "PONG");
    expect_refused(step.apply().await, false)?;
    let (_file, step) = command_action(json!({ "command": ["INFO", "replication"], "contains": "role:master" }))?;
    expect_check_outputs(&step).await?;
    let (_file, step) = command_action(json!({ "command": ["GET", "flag"], "expect": "on" }))?;
    expect_not_yet(step.verify_once().await)?;
    redis_cli(&server, &["SET", "flag", "on"])?;
    step.verify().await?;

    // Pass the leaked key as a secret reference. Every outcome is scanned for it.
    let (_key_file, key) = secret_file(CANARY)?;
    let (_file, step) = command_action(json!({ "command": ["SADD", "blocked", key] }))?;
    step.run().await?;
    assert_eq!(redis_cli(&server, &["SISMEMBER", "blocked", CANARY])?, "1");
    let (_file, step) = command_action(json!({ "command": ["SET", "leaked", key] }))?;
    step.run().await?;
    let (_file, step) = command_action(json!({ "command": ["HGET", "leaked", key] }))?;
    ensure!(expect_not_yet(step.verify_once().await)?.contains("WRONGTYPE"));

    let proxy = Proxy::to_port(server.port()).await?;
    let proxied_url = server.url().replace(&server.port().to_string(), &proxy.port().to_string());
    let (_file, step) = redis_action("command", &proxied_url, json!({ "command": ["SET", "late", "1"] }))?;
    let step = step.with_timeout(Duration::from_secs(5));
    proxy.set(Mode::DropResponses).await?;
    expect_unobservable(step.observe().await)?;
    proxy.set(Mode::Pass).await?;
    let drop_responses = async {
        eventually(WAIT_TIMEOUT, "the permit to be asked for", async || {
            ensure!(step.permits.request_count() == 1, "not yet");
            Ok(())
        })
        .await?;
        proxy.set(Mode::DropResponses).await
    };
    proxy.set(Mode::Latency(Duration::from_millis(60))).await?;
    let (applied, lost) = tokio::join!(step.apply(), drop_responses);
    lost?;
    expect_unknown(applied)?;
    proxy.set(Mode::Pass).await?;
    eventually(WAIT_TIMEOUT, "it to be seen", async || expect_done(step.observe().await).map(drop)).await
}

#[test]
fn commands_are_allowlisted_and_flush_needs_approval() {
    let config = |operation: &str, extra: Value| {
        let params = merged(json!({ "url": "redis://cache.example" }), extra);
        serde_json::from_value::<ActionConfig>(json!({ "redis": { operation: params } })).expect("it is read")
    };
    let build = |config: &ActionConfig| {
        let spec = config.to_spec().expect("a specification");
        providers::registry::build(&spec, &Arc::new(clients())).err().map(|error| error.to_string())
    };
    for (command, expected) in [
        (json!([]), "no command"),
        (json!(["FLUSHALL"]), "not a command that may be sent"),
        (json!(["EVAL", "return 1", "0"]), "not a command that may be sent"),
        (json!([{ "env": "X" }]), "no command"),
        (json!(["SHUTDOWN"]), "not a command that may be sent"),
        (json!(["CONFIG", "SET", "dir", "/etc"]), "arguments that it needs"),
        (json!(["CONFIG", "REWRITE"]), "arguments that it needs"),
        (json!(["SET", "a", "b", "EX", "1"]), "arguments that it needs"),
        (json!(["EXPIRE", "a", "-1"]), "arguments that it needs"),
        (json!(["HSET", "a", "b"]), "arguments that it needs"),
    ] {
        let reason = build(&config("command", json!({ "command": command }))).expect("refused");
        assert!(reason.contains(expected), "{command}: {reason}");
    }
    let sadd = config("command", json!({ "command": ["SADD", "blocked", "leaked"] }));
    assert_eq!(sadd.parameters().target(), "SADD blocked … at Redis at redis://cache.example");
    assert_eq!(sadd.parameters().effect(), EffectKind::Call);
    assert_eq!(config("command", json!({ "command": ["PING"] })).parameters().effect(), EffectKind::Verify);
    assert!(config("flush", json!({})).parameters().needs_approval());
    assert!(!sadd.parameters().needs_approval());
}

#[tokio::test]
async fn old_master_follows_new_one_and_reverse_is_refused() -> Result<()> {
    let mut old = start_primary().await?;
    let new = old.replica().await?;
    redis_cli(&old, &["SET", "cart", "1"])?;
    eventually(WAIT_TIMEOUT, "the key to arrive", async || {
        ensure!(redis_cli(&new, &["GET", "cart"])? == "1", "not yet");
        Ok(())
    })
    .await?;
    // The new server cannot be followed while it is still a replica.
    let follow = |server: &Redis, master: &Redis| -> Result<_> {
        let (file, master) = secret_file(&master.url())?;
        Ok((file, redis_action("follow", &server.url(), json!({ "master": master }))?))
    };
    let (_f, (_g, step)) = follow(&old, &new)?;
    ensure!(expect_impossible(step.observe().await)?.contains("itself a replica"));
    redis_cli(&new, &["REPLICAOF", "NO", "ONE"])?;
    redis_cli(&new, &["SET", "cart", "2"])?;
    // With the roles swapped by mistake, the promoted server would discard its writes.
    let (_f, (_g, swapped)) = follow(&new, &old)?;
    let reason = expect_impossible(swapped.observe().await)?;
    ensure!(reason.contains("was promoted from the one"), "{reason}");
    expect_refused(swapped.apply().await, false)?;
    assert_eq!(swapped.permits.request_count(), 0);
    let (_f, (_g, self_follow)) = follow(&new, &new)?;
    ensure!(expect_impossible(self_follow.observe().await)?.contains("the same server"));

    let (_f, (_g, denied)) = follow(&old, &new)?;
    denied.overtaken().apply().await.expect_err("overtaken");
    assert_eq!(old.role().await?, "master");
    // Without the new master's password, replication never starts.
    redis_cli(&old, &["CONFIG", "SET", "masterauth", "wrong"])?;
    expect_not_done(step.observe().await)?;
    expect_accepted(step.apply().await)?;
    ensure!(expect_not_yet(step.verify_once().await)?.contains("masterauth"));
    redis_cli(&old, &["CONFIG", "SET", "masterauth", CANARY])?;
    step.verify().await?;
    assert_eq!(redis_cli(&old, &["GET", "cart"])?, "2");
    assert_eq!((old.role().await?, new.role().await?), ("slave".into(), "master".into()));
    expect_done(step.observe().await)?;
    expect_refused(step.apply().await, true)?;
    expect_refused(step.compensate(&json!({})).await, false)?;
    old.kill9();
    expect_unobservable(step.observe().await)?;
    Ok(())
}

#[tokio::test]
async fn flush_runs_once_despite_later_writes() -> Result<()> {
    let server = start_primary().await?;
    let replica = server.replica().await?;
    for (database, key) in [("0", "a"), ("0", "b"), ("3", "c")] {
        redis_cli(&server, &["-n", database, "SET", key, "1"])?;
    }
    let (_file, on_replica) = redis_action("flush", &replica.url(), json!({}))?;
    ensure!(expect_impossible(on_replica.observe().await)?.contains("it is a replica of"));
    let (_file, denied) = redis_action("flush", &server.url(), json!({}))?;
    denied.overtaken().apply().await.expect_err("overtaken");
    assert_eq!(redis_cli(&server, &["DBSIZE"])?, "2");

    let (_file, step) = redis_action("flush", &server.url(), json!({}))?;
    step.run().await?;
    assert_eq!(redis_cli(&server, &["EXISTS", "a", "b"])?, "0");
    assert_eq!(redis_cli(&server, &["-n", "3", "EXISTS", "c"])?, "1", "another database stays");
    // A client writes. When the step observes again after a crash, it does not flush a second time.
    redis_cli(&server, &["SET", "new", "1"])?;
    ensure!(expect_done(step.observe().await)?.contains("1 keys since"));
    expect_refused(step.apply().await, true)?;
    step.verify().await?;
    assert_eq!(redis_cli(&server, &["EXISTS", "new"])?, "1");
    ensure!(redis_cli(&server, &["TTL", "failoverd:flush:RUN-20261101-001/step"])?.parse::<i64>()? > 80_000);

    // Another run flushes again.
    let (_file, mut flush_all) = redis_action("flush", &server.url(), json!({ "scope": "all" }))?;
    flush_all.context.run = Some("RUN-20261101-002".into());
    flush_all.run().await?;
    assert_eq!(redis_cli(&server, &["-n", "3", "DBSIZE"])?, "0");
    let mut keys: Vec<_> = redis_cli(&server, &["KEYS", "*"])?.lines().map(str::to_owned).collect();
    keys.sort();
    assert_eq!(keys, ["failoverd:fence:epoch", "failoverd:flush:RUN-20261101-002/step"]);
    // A user that may not set the marker key flushes nothing.
    redis_cli(&server, &["SET", "kept", "1"])?;
    redis_cli(&server, &["ACL", "SETUSER", "low", "on", ">low-pw-1", "~kept", "+@all"])?;
    let unprivileged = format!("redis://low:low-pw-1@127.0.0.1:{}", server.port());
    let (_file, mut unprivileged) = redis_action("flush", &unprivileged, json!({}))?;
    unprivileged.context.run = Some("RUN-20261101-003".into());
    let reason = expect_refused(unprivileged.apply().await, false)?;
    ensure!(reason.contains("no permissions"), "{reason}");
    assert_eq!(redis_cli(&server, &["EXISTS", "kept"])?, "1");
    Ok(())
}
