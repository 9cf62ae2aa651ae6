//! The statements that a declared service generates, against real servers.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use failoverd::config::{LoadOptions, load};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use tempfile::TempDir;

use super::{ActionUnderTest, WAIT_TIMEOUT, clients, expect_accepted, expect_not_yet};
use fleet::inject::proxy::{Mode, Proxy};
use fleet::servers::mysql::{Mysql, Product};
use fleet::servers::postgres::{PgOptions, Postgres, StandbyOptions};
use fleet::servers::redis::{Redis, RedisOptions};
use fleet::two_way::agent::secret_reference;
use fleet::{eventually, scratch_dir};

const RECORD: &str = "record.dns = { server = '127.0.0.1', zone = 'example', name = 'db.example', record = 'CNAME', \
    values = ['{region}.example'], key_name = 'k', key.file = '/etc/tsig.key' }";
const SWITCHOVER: &str = "shop-switchover-us-east-1-to-us-west-2";
const REPROTECT: &str = "shop-reprotect-us-west-2-from-us-east-1";

/// A service with one database part.
struct Service(TempDir);

impl Service {
    /// `keys` are those of the part beside `url`.
    fn declare(kind: &str, keys: &str, [east, west]: [String; 2]) -> Result<Self> {
        let dir = scratch_dir("generated")?;
        let east = secret_reference(&dir.path().join("east"), &east)?;
        let west = secret_reference(&dir.path().join("west"), &west)?;
        let text = format!(
            "[services.shop]\nregions = ['us-east-1', 'us-west-2']\nrto = '30m'\nrpo = '10s'\n\
             database.{kind} = {{ url = {{ us-east-1 = {east}, us-west-2 = {west} }}, {keys} }}"
        );
        std::fs::write(dir.path().join("failoverd.toml"), text)?;
        Ok(Self(dir))
    }

    fn step(&self, plan: &str, name: &str) -> Result<ActionUnderTest> {
        let loaded = load(&LoadOptions::file_only(self.0.path().join("failoverd.toml")));
        let loaded = loaded.map_err(|errors| anyhow::anyhow!("{errors}"))?;
        let step = loaded.settings.plan(&plan.into()).and_then(|plan| plan.step(&name.into()));
        let spec = step.and_then(|step| step.work.action()).with_context(|| format!("{plan} has no step {name}"))?;
        let params = spec.params.pointer(&format!("/{}", spec.kind).replace('.', "/")).context("no parameters")?;
        Ok(ActionUnderTest::new(spec.kind.as_str(), params.clone(), &Arc::new(clients())))
    }
}

async fn expect_failing(check: &ActionUnderTest, what: &str) -> Result<()> {
    eventually(WAIT_TIMEOUT, what, async || expect_not_yet(check.verify_once().await).map(drop)).await
}

#[tokio::test]
async fn postgres_replica_of_rds_proves_the_last_write_only_once_it_has_replayed_it() -> Result<()> {
    let primary = Postgres::primary(PgOptions::default()).await?;
    let settings = vec![("wal_receiver_timeout".into(), "10s".into())];
    let replica = primary.standby(StandbyOptions { settings, ..StandbyOptions::default() }).await?;
    let service = Service::declare("rds", "instance = 'shop'", [primary.url(), replica.url()])?;
    let last_write = service.step(SWITCHOVER, "last-write-rds")?;
    replica.sql("SELECT pg_wal_replay_pause()").await?;
    primary.sql("CREATE TABLE writes (id int)").await?;
    eventually(WAIT_TIMEOUT, "the replica to receive it", async || {
        ensure!(replica.value("SELECT pg_last_wal_receive_lsn() > pg_last_wal_replay_lsn()").await?.starts_with('t'));
        Ok(())
    })
    .await?;
    expect_not_yet(last_write.verify_once().await)?;
    replica.sql("SELECT pg_wal_replay_resume()").await?;
    last_write.verify().await?;
    drop(primary);
    expect_failing(&last_write, "a replica without a source to prove nothing").await
}

#[tokio::test]
async fn postgres_replica_of_rds_that_has_only_logged_in_proves_nothing() -> Result<()> {
    let primary = Postgres::primary(PgOptions::default()).await?;
    let line = Proxy::to_port(primary.port()).await?;
    let settings = vec![("wal_receiver_timeout".into(), "10s".into())];
    let options = StandbyOptions { through: Some(line.port()), settings, ..StandbyOptions::default() };
    let replica = primary.standby(options).await?;
    let service = Service::declare("rds", "instance = 'shop'", [primary.url(), replica.url()])?;
    let last_write = service.step(SWITCHOVER, "last-write-rds")?;
    primary.sql("CREATE TABLE writes (id int)").await?;
    last_write.verify().await?;

    line.set(Mode::Reset).await?;
    let has_receiver = async |expected: &str| {
        ensure!(replica.value("SELECT count(*) FROM pg_stat_wal_receiver WHERE sender_port > 0").await? == expected);
        Ok(())
    };
    eventually(WAIT_TIMEOUT, "the end of the stream", async || has_receiver("0").await).await?;
    primary.sql("INSERT INTO writes VALUES (1)").await?;
    line.set(Mode::SilentReplication).await?;
    eventually(WAIT_TIMEOUT, "the next login", async || has_receiver("1").await).await?;
    expect_not_yet(last_write.verify_once().await).map(drop)
}

async fn clients_leave_the_read_only_server(product: Product) -> Result<[Mysql; 2]> {
    let [primary, replica] = Mysql::pair(product).await?;
    let service = Service::declare("mysql", RECORD, [primary.url(), replica.url()])?;
    let mut client = Conn::from_url(replica.app_url(true)).await?;
    expect_accepted(service.step(REPROTECT, "disconnect-mysql")?.apply().await)?;
    assert!(client.query_drop("SELECT 1").await.is_err(), "the client is still connected");
    assert!(replica.is_replicating().await?);
    let no_writers = service.step(REPROTECT, "no-writers-mysql")?;
    no_writers.verify().await?;
    if product != Product::Mariadb {
        assert!(replica.write(1).await.is_err());
        expect_not_yet(no_writers.verify_once().await)?;
    }
    Ok([primary, replica])
}

#[tokio::test]
async fn mariadb_sends_the_clients_of_a_former_primary_away() -> Result<()> {
    clients_leave_the_read_only_server(Product::Mariadb).await.map(drop)
}

#[tokio::test]
async fn mysql_sends_clients_away_and_proves_the_last_write_by_a_heartbeat() -> Result<()> {
    let [primary, replica] = clients_leave_the_read_only_server(Product::Mysql84).await?;
    let service = Service::declare("rds", "instance = 'shop', engine = 'mysql'", [primary.url(), replica.url()])?;
    let last_write = service.step(SWITCHOVER, "last-write-rds")?.with_timeout(Duration::from_secs(30));
    replica
        .sql("STOP REPLICA; CHANGE REPLICATION SOURCE TO SOURCE_HEARTBEAT_PERIOD = 1; START REPLICA IO_THREAD")
        .await?;
    primary.write(1).await?;
    let has_heartbeat = "SELECT 1 FROM performance_schema.replication_connection_status \
        WHERE COUNT_RECEIVED_HEARTBEATS > 1 AND NOT GTID_SUBSET(RECEIVED_TRANSACTION_SET, @@gtid_executed)";
    let heartbeat = async || replica.sql(has_heartbeat).await?.pop().map(drop).context("not yet");
    eventually(WAIT_TIMEOUT, "a heartbeat after the write", heartbeat).await?;
    expect_not_yet(last_write.verify_once().await)?;
    replica.sql("START REPLICA").await?;
    last_write.verify().await?;
    assert_eq!(replica.ids().await?, [1]);
    Ok(())
}

#[tokio::test]
async fn redis_sends_the_clients_of_a_former_master_away() -> Result<()> {
    let master = Redis::primary(RedisOptions::default()).await?;
    let replica = master.replica().await?;
    let service = Service::declare("redis", RECORD, [master.url(), replica.url()])?;
    let mut client = redis::Client::open(replica.url())?.get_multiplexed_async_connection().await?;
    expect_accepted(service.step(REPROTECT, "disconnect-redis")?.apply().await)?;
    assert!(redis::cmd("PING").exec_async(&mut client).await.is_err(), "the client is still connected");
    assert_eq!(replica.info("master_link_status").await?, "up");
    Ok(())
}
