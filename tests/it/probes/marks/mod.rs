//! The marks of daemons and the epochs that probes read, on real servers.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use kernel::model::Epoch;
use mysql_async::prelude::Queryable;
use providers::sdk::prober::marks::{Marker, MarkingProbe};
use providers::sdk::traits::AnyProbe;
use serde_json::{Value, json};

use crate::probes::{LONG_TIMEOUT, build_probe, expect_facts, parse_kind};
use fleet::eventually;
use fleet::servers::mysql::{Mysql, PASSWORD, Product};
use fleet::servers::postgres::{PgOptions, Postgres, StandbyOptions};
use fleet::servers::redis::{Redis, RedisOptions};

async fn marking(params: &Value, marker: &Arc<Marker>) -> Arc<MarkingProbe> {
    let probe = parse_kind(params.clone()).with_marks(&build_probe(params.clone())).expect("it can hold marks");
    probe.start_marking(marker);
    others(&probe).await;
    probe
}

async fn others(probe: &Arc<MarkingProbe>) -> usize {
    expect_facts(&(Arc::clone(probe) as Arc<dyn AnyProbe>)).await.other_daemons.len()
}

async fn wait_for_others(probe: &Arc<MarkingProbe>, count: usize) -> Result<()> {
    eventually(LONG_TIMEOUT, "the number of other daemons", async || {
        ensure!(others(probe).await == count, "it is not {count}");
        Ok(())
    })
    .await
}

async fn assert_others_stay(probe: &Arc<MarkingProbe>, count: usize) {
    let (started, mut interval) = (Instant::now(), tokio::time::interval(Duration::from_millis(100)));
    while started.elapsed() < Duration::from_secs(2) {
        interval.tick().await;
        assert_eq!(others(probe).await, count);
    }
}

pub async fn only_independent_daemons_notice_each_other(params: &Value) -> Result<()> {
    let member = marking(params, &Marker::new("dr", Some("/cluster"))).await;
    let second_member = marking(params, &Marker::new("dr-2", Some("/cluster"))).await;
    assert_others_stay(&member, 0).await;
    drop(second_member);
    let single = marking(params, &Marker::new("dr", None)).await;
    wait_for_others(&member, 1).await?;
    wait_for_others(&single, 1).await?;
    assert_others_stay(&member, 1).await;
    single.stop_marking();
    wait_for_others(&member, 0).await
}

async fn epoch(params: &Value) -> Option<Epoch> {
    expect_facts(&build_probe(params.clone())).await.epoch
}

#[tokio::test(flavor = "multi_thread")]
async fn postgres_reports_epoch_and_live_marks() -> Result<()> {
    let primary = Postgres::primary(PgOptions::default()).await?;
    primary.sql("CREATE ROLE watcher LOGIN PASSWORD 'watching' IN ROLE pg_monitor").await?;
    let standby = primary.standby(StandbyOptions::default()).await?;
    let params = json!({ "postgres": { "url": standby.url() } });
    let url = format!("postgresql://watcher:watching@127.0.0.1:{}/postgres", standby.port());
    let limited = json!({ "postgres": { "url": url } });
    assert_eq!((epoch(&params).await, epoch(&limited).await), (Some(Epoch(0)), None));

    let (half_open, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    half_open.batch_execute("SET application_name = 'failoverd:0123456789:ff:dead'").await?;
    only_independent_daemons_notice_each_other(&limited).await?;
    assert!(!standby.log().contains("permission denied"), "{}", standby.log());

    let probe = build_probe(params);
    assert_eq!(expect_facts(&probe).await.read_only, None);
    let file = standby.data_dir().join("postgresql.auto.conf");
    std::fs::write(&file, std::fs::read_to_string(&file)? + "\nfailoverd.epoch_7 = 'run'\n")?;
    standby.promote().await?;
    assert_eq!(expect_facts(&probe).await.epoch, Some(Epoch(7)));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn redis_reports_epoch_and_marks_with_one_session_for_all_probes() -> Result<()> {
    let master = Redis::primary(RedisOptions::default()).await?;
    let replica = master.replica().await?;
    let params = json!({ "sentinel": { "servers": [master.url(), replica.url()] } });
    assert_eq!(epoch(&params).await, Some(Epoch(0)));
    master.call::<()>(&["SET", "failoverd:fence:epoch", "7"]).await?;
    assert_eq!(epoch(&params).await, Some(Epoch(7)));
    only_independent_daemons_notice_each_other(&params).await?;

    let (marker, mut probes) = (Marker::new("dr", None), Vec::new());
    for database in 0..10 {
        let url = format!("redis://127.0.0.1:{}/{database}", replica.port());
        probes.push(marking(&json!({ "redis": { "url": url } }), &marker).await);
    }
    let _namesake = marking(&params, &Marker::new("dr", None)).await;
    wait_for_others(&probes[9], 1).await?;
    assert!(replica.call::<String>(&["CLIENT", "LIST", "TYPE", "pubsub"]).await?.lines().count() <= 2);

    master.call::<()>(&["ACL", "SETUSER", "watcher", "on", ">watching", "+ping", "+role", "+info"]).await?;
    let limited = json!({ "redis": { "url": format!("redis://watcher:watching@127.0.0.1:{}", master.port()) } });
    assert_eq!(epoch(&limited).await, None);
    assert_others_stay(&marking(&limited, &marker).await, 0).await;
    Ok(())
}

async fn epoch_and_marks_on(product: Product) -> Result<()> {
    let server = Mysql::primary(product).await?;
    let params = json!({ "mysql": { "url": server.url() } });
    assert_eq!(epoch(&params).await, Some(Epoch(0)));
    let monitor = if product == Product::Mariadb { "SLAVE MONITOR" } else { "REPLICATION CLIENT" };
    server.sql(&format!("CREATE USER watcher IDENTIFIED BY '{PASSWORD}'; GRANT {monitor} ON *.* TO watcher")).await?;
    server.sql("CREATE DATABASE failoverd; CREATE TABLE failoverd.epoch AS SELECT 7 AS epoch").await?;
    let limited = json!({ "mysql": { "url": server.url().replace("//dr:", "//watcher:") } });
    assert_eq!((epoch(&params).await, epoch(&limited).await), (Some(Epoch(7)), None));

    let mut holder = mysql_async::Conn::from_url(server.url().replace("?ssl-mode=DISABLED", "")).await?;
    holder.query_drop("LOCK TABLES failoverd.epoch WRITE").await?;
    assert_eq!(epoch(&params).await, None);
    // What remains is the mark of a half-open session.
    holder.query_drop("UNLOCK TABLES; DO GET_LOCK('failoverd:slot:0', 0)").await?;
    holder.query_drop("DO GET_LOCK(CONCAT('failoverd:', CONNECTION_ID(), ':phase:1'), 0)").await?;
    server.sql("SET GLOBAL read_only = 1").await?;
    only_independent_daemons_notice_each_other(&limited).await?;
    assert!(!server.log().contains("denied"), "{}", server.log());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_reports_epoch_and_live_marks() -> Result<()> {
    epoch_and_marks_on(Product::Mysql84).await
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_reports_epoch_and_live_marks() -> Result<()> {
    epoch_and_marks_on(Product::Mariadb).await
}
