//! Fencing at the target: an old leader is paused between its permit and its call while a newer leader acts.
//! `PausingAuthority` simulates this by running the newer leader's work inside the permit check. The fencing tests for
//! Route 53, Kubernetes, DNS, Cloudflare and the health switch are with their actions.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Result, ensure};
use futures::future::LocalBoxFuture;
use kernel::model::Epoch;
use providers::sdk::traits::{Authority, Denied};
use serde_json::{Value, json};

use super::{
    ActionUnderTest, aws_clients, clients, expect_accepted, expect_impossible, expect_refused, expect_unknown,
    secret_file,
};
use fleet::aws::moto::Moto;
use fleet::merged;
use fleet::servers::postgres::{PASSWORD, PgOptions, Postgres, StandbyOptions};
use fleet::servers::redis::{Redis, RedisOptions};

type PauseHook = Box<dyn Fn() -> LocalBoxFuture<'static, Result<()>> + Send + Sync>;

/// Grants every permit, and runs a hook before returning from the `nth` one.
struct PausingAuthority {
    nth: u32,
    requests: AtomicU32,
    hook: PauseHook,
}

impl Authority for PausingAuthority {
    fn permit(&self, _epoch: Epoch) -> Result<(), Denied> {
        if self.requests.fetch_add(1, Ordering::SeqCst) + 1 == self.nth {
            let runtime = tokio::runtime::Handle::current();
            tokio::task::block_in_place(|| runtime.block_on((self.hook)())).expect("the newer one goes through");
        }
        Ok(())
    }
}

/// Makes the action pause after its `nth` permit while `hook` runs.
fn pause_at_permit(mut action: ActionUnderTest, nth: u32, hook: PauseHook) -> ActionUnderTest {
    action.context.authority = Arc::new(PausingAuthority { nth, requests: AtomicU32::new(0), hook });
    action
}

fn build_action(kind: &str, url: &str, extra: Value) -> Result<(tempfile::NamedTempFile, ActionUnderTest)> {
    let (file, url) = secret_file(url)?;
    let params = merged(json!({ "url": url }), extra);
    Ok((file, ActionUnderTest::new(kind, params, &Arc::new(clients()))))
}

async fn epoch_marks(server: &Postgres) -> Result<String> {
    let sql = "SELECT coalesce(string_agg(name || '=' || setting, ',' ORDER BY name), '') FROM pg_file_settings \
               WHERE name LIKE 'failoverd.%'";
    server.value(sql).await
}

/// Writes an epoch mark on the server, as a newer epoch does when it decides against this standby.
async fn write_epoch_mark(url: String, epoch: u64) -> Result<()> {
    let set = format!("SET failoverd.epoch_{epoch} = 'newer'");
    // Run both statements in one session, as the action does.
    let (client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    client.simple_query(&set).await?;
    client.simple_query(&format!("ALTER SYSTEM SET failoverd.epoch_{epoch} = 'newer'")).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_epoch_cannot_promote_postgres_standby() -> Result<()> {
    let primary = Postgres::primary(PgOptions::default()).await?;
    let standby = primary.standby(StandbyOptions::default()).await?;
    // Pause before the epoch mark, then before the promotion.
    for (nth, newer) in [(1, 6), (2, 7)] {
        let (_file, old) = build_action("postgres.promote", &standby.url(), json!({}))?;
        let url = standby.url();
        let old = pause_at_permit(
            old.at_epoch(newer - 1),
            nth,
            Box::new(move || Box::pin(write_epoch_mark(url.clone(), newer))),
        );
        let reason = expect_refused(old.apply().await, false)?;
        ensure!(reason.contains(&format!("fenced by epoch {newer}")), "{reason}");
        ensure!(standby.is_in_recovery().await?, "promoted by a late call");
        ensure!(expect_impossible(old.observe().await)?.contains("fenced by epoch"), "observe");
    }
    // The newest epoch succeeds and leaves a single mark.
    let (_file, newest) = build_action("postgres.promote", &standby.url(), json!({}))?;
    let newest = newest.at_epoch(8);
    newest.run().await?;
    assert_eq!(epoch_marks(&standby).await?, "failoverd.epoch_8=RUN-20261101-001");
    Ok(())
}

#[tokio::test]
async fn postgres_role_without_epoch_permission_promotes_with_warning() -> Result<()> {
    let primary = Postgres::primary(PgOptions::default()).await?;
    primary.sql(&format!("CREATE ROLE failover LOGIN PASSWORD '{PASSWORD}'")).await?;
    primary.sql("GRANT EXECUTE ON FUNCTION pg_promote(boolean, integer) TO failover").await?;
    let standby = primary.standby(StandbyOptions::default()).await?;
    let url = standby.url().replace("//postgres:", "//failover:");
    let (_file, unprivileged) = build_action("postgres.promote", &url, json!({}))?;
    let evidence = expect_accepted(unprivileged.apply().await)?;
    ensure!(evidence.contains("older epochs are not fenced off: postgres: "), "{evidence}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_epoch_fence_never_takes_effect() -> Result<()> {
    let primary = Postgres::primary(PgOptions::default()).await?;
    let (_file, newer) = build_action("postgres.fence", &primary.url(), json!({}))?;
    // The newer epoch lifts a fence that does not exist, which leaves only its mark.
    expect_accepted(newer.at_epoch(7).compensate(&Value::Null).await)?;
    let (_file, old) = build_action("postgres.fence", &primary.url(), json!({}))?;
    let old = old.at_epoch(6);
    ensure!(expect_impossible(old.observe().await)?.contains("fenced by epoch 7"), "observe");
    ensure!(expect_refused(old.apply().await, false)?.contains("fenced by epoch 7"), "apply");
    ensure!(expect_refused(old.compensate(&Value::Null).await, false)?.contains("fenced by epoch 7"), "compensate");

    // Pause before the server reloads the settings that were written.
    let (_file, old) = build_action("postgres.fence", &primary.url(), json!({}))?;
    let url = primary.url();
    let old = pause_at_permit(old.at_epoch(8), 3, Box::new(move || Box::pin(write_epoch_mark(url.clone(), 9))));
    ensure!(expect_unknown(old.apply().await)?.contains("fenced by epoch 9"), "a part of it stands");
    primary.sql("CREATE TABLE writable ()").await?;
    Ok(())
}

async fn redis_pair() -> Result<(Redis, Redis)> {
    let primary = Redis::primary(RedisOptions::default()).await?;
    let _: String = primary.call(&["SET", "cart", "1"]).await?;
    let replica = primary.replica().await?;
    Ok((primary, replica))
}

/// The newer epoch made another server the master, and this replica follows it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_epoch_cannot_promote_redis_replica() -> Result<()> {
    let (primary, replica) = redis_pair().await?;
    let (_file, old) = build_action("redis.promote", &replica.url(), json!({}))?;
    let (primary_port, replica_url) = (primary.port(), replica.url());
    let hook = move || -> LocalBoxFuture<'static, Result<()>> {
        let (port, replica_url) = (primary_port, replica_url.clone());
        Box::pin(async move {
            let set = json!({ "command": ["SET", "mode", "primary"] });
            let (_file, newer) = build_action("redis.command", &format!("redis://127.0.0.1:{port}"), set)?;
            expect_accepted(newer.at_epoch(7).apply().await)?;
            fleet::eventually(super::WAIT_TIMEOUT, "the mark to arrive", async || {
                let client = redis::Client::open(replica_url.as_str())?;
                let mut connection = client.get_multiplexed_async_connection().await?;
                let mark: Option<u64> =
                    redis::cmd("GET").arg("failoverd:fence:epoch").query_async(&mut connection).await?;
                ensure!(mark == Some(7), "{mark:?}");
                Ok(())
            })
            .await
        })
    };
    let old = pause_at_permit(old.at_epoch(6), 1, Box::new(hook));
    let reason = expect_refused(old.apply().await, false)?;
    ensure!(reason.contains("fenced by epoch 7"), "{reason}");
    assert_eq!(replica.role().await?, "slave");
    ensure!(expect_impossible(old.observe().await)?.contains("fenced by epoch 7"), "observe");

    // The newer epoch succeeds, and its mark exists as soon as the server is the master.
    let (_file, newer) = build_action("redis.promote", &replica.url(), json!({}))?;
    expect_accepted(newer.at_epoch(8).apply().await)?;
    let mark: u64 = replica.call(&["GET", "failoverd:fence:epoch"]).await?;
    assert_eq!(mark, 8);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_epoch_cannot_overwrite_redis_data() -> Result<()> {
    let (primary, _replica) = redis_pair().await?;
    let port = primary.port();
    let newer = move || -> LocalBoxFuture<'static, Result<()>> {
        Box::pin(async move {
            let set = json!({ "command": ["SET", "mode", "newer"] });
            let (_file, newer) = build_action("redis.command", &format!("redis://127.0.0.1:{port}"), set)?;
            expect_accepted(newer.at_epoch(7).apply().await).map(drop)
        })
    };
    let old =
        |kind: &str, extra: Value| build_action(kind, &primary.url(), extra).map(|(file, old)| (file, old.at_epoch(6)));
    let (_file, set) = old("redis.command", json!({ "command": ["SET", "mode", "older"] }))?;
    let (_file2, flush) = old("redis.flush", json!({}))?;
    for stale in [pause_at_permit(set, 1, Box::new(newer)), flush] {
        let reason = expect_refused(stale.apply().await, false)?;
        ensure!(reason.contains("fenced by epoch 7"), "{reason}");
        let mode: String = primary.call(&["GET", "mode"]).await?;
        assert_eq!(mode, "newer");
    }
    // Pause in the middle of the action's transaction.
    let _: i64 = primary.call(&["DEL", "failoverd:fence:epoch"]).await?;
    let (_file, flush) = old("redis.flush", json!({}))?;
    let reason = expect_refused(pause_at_permit(flush, 1, Box::new(newer)).apply().await, false)?;
    ensure!(reason.contains("fenced by epoch 7"), "{reason}");
    let carts: u64 = primary.call(&["EXISTS", "cart"]).await?;
    assert_eq!(carts, 1, "emptied by a late call");
    Ok(())
}

#[tokio::test]
async fn redis_user_without_epoch_permission_promotes_with_warning() -> Result<()> {
    let (primary, replica) = redis_pair().await?;
    let acl = ["ACL", "SETUSER", "low", "reset", "on", ">low-pw-1", "+role", "+info", "+dbsize", "+replicaof"];
    for extra in [&["+del", "~failoverd:*"][..], &["+watch", "+get", "+multi", "+exec", "+discard"], &["+eval"]] {
        let _: String = match extra {
            ["+del", ..] => replica.call(&[&acl[..], extra].concat()).await?,
            extra => replica.call(&[&["ACL", "SETUSER", "low"][..], extra].concat()).await?,
        };
        let url = format!("redis://low:low-pw-1@127.0.0.1:{}", replica.port());
        let (_file, unprivileged) = build_action("redis.promote", &url, json!({}))?;
        let evidence = expect_accepted(unprivileged.apply().await)?;
        let reported = evidence.contains("older epochs are not fenced off") || evidence.contains("could not be stored");
        ensure!(reported, "{extra:?}: {evidence}");
        assert_eq!(replica.role().await?, "master");
        let _: String = replica.call(&["REPLICAOF", "127.0.0.1", &primary.port().to_string()]).await?;
        replica.wait_online().await?;
    }
    Ok(())
}

/// RDS has no conditional writes, so the tag stops only callers that have yet to read it, not a call in flight.
#[tokio::test]
async fn stale_epoch_cannot_change_tagged_rds_instance() -> Result<()> {
    let moto = Moto::start().await?;
    moto.create_db_with_replica("shop", "shop-replica").await?;
    moto.create_db("us-east-1", "alone").await?;
    let clients = aws_clients(moto.port());
    let tag = async |region: &str, id: &str| {
        let arn = fleet::aws::api::db_arn(region, id);
        let tags = [("ResourceName", arn.as_str()), ("Tags.Tag.1.Key", "failoverd:epoch"), ("Tags.Tag.1.Value", "7")];
        moto.query("rds", region, "AddTagsToResource", &tags).await.map(drop)
    };
    tag("us-west-2", "shop-replica").await?;
    tag("us-east-1", "alone").await?;
    for (kind, params) in [
        ("rds.promote_read_replica", json!({ "region": "us-west-2", "instance": "shop-replica" })),
        ("rds.stop", json!({ "region": "us-east-1", "instance": "alone" })),
    ] {
        let old = ActionUnderTest::new(kind, params.clone(), &clients).at_epoch(6);
        ensure!(expect_impossible(old.observe().await)?.contains("fenced by epoch 7"), "{kind}: observe");
        ensure!(expect_refused(old.apply().await, false)?.contains("fenced by epoch 7"), "{kind}: apply");
    }
    for action in ["PromoteReadReplica", "StopDBInstance"] {
        ensure!(moto.calls_of(action).await?.is_empty(), "{action} was asked for");
    }
    let newer =
        ActionUnderTest::new("rds.stop", json!({ "region": "us-east-1", "instance": "alone" }), &clients).at_epoch(8);
    expect_accepted(newer.apply().await)?;
    let arn = fleet::aws::api::db_arn("us-east-1", "alone");
    let tags = moto.cli("us-east-1", &["rds", "list-tags-for-resource", "--resource-name", &arn]).await?;
    assert_eq!(tags["TagList"], json!([{ "Key": "failoverd:epoch", "Value": "8" }]));
    Ok(())
}
