//! Self-tests of the fixtures: each one must behave as the tests that use it assume.

mod aws;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::json;

use fleet::inject::proxy::{Mode, Proxy};
use fleet::process::{Failoverd, NotifySocket};
use fleet::servers::dns::Dns;
use fleet::servers::http_app::{HttpApp, LocalApp, MockResponse};
use fleet::servers::postgres::{self, PgOptions, Postgres, StandbyOptions};
use fleet::servers::prometheus::Prometheus;
use fleet::servers::redis::{Redis, RedisOptions};
use fleet::{child, eventually, http_client, port, scratch_dir};

const WAIT_TIMEOUT: Duration = Duration::from_secs(10);

#[tokio::test]
async fn eventually_reports_condition_and_last_error() {
    let wait =
        eventually::<()>(Duration::from_millis(20), "the moon", async || anyhow::bail!("it is below the horizon"));
    let error = format!("{:#}", wait.await.unwrap_err());
    assert_eq!(error, "waited 20ms for the moon: it is below the horizon");
}

#[tokio::test]
async fn early_child_exit_reports_log_tail() -> Result<()> {
    let dir = scratch_dir("words")?;
    let mut sh = child::command("sh");
    sh.args(["-c", "echo no such page in the atlas >&2; exit 3"]);
    let mut proc = child::Proc::start("sh", sh, &dir.path().join("log"))?;
    let wait = proc.wait_ready::<()>(WAIT_TIMEOUT, "an answer", async || anyhow::bail!("none"));
    let error = format!("{:#}", wait.await.unwrap_err());
    assert!(error.contains("exit status: 3"), "{error}");
    assert!(error.contains("no such page in the atlas"), "{error}");
    Ok(())
}

#[tokio::test]
async fn killing_a_child_kills_its_descendants() -> Result<()> {
    let dir = scratch_dir("tree")?;
    let (log, pidfile) = (dir.path().join("log"), dir.path().join("pid"));
    let mut sh = child::command("sh");
    // `setsid` leaves the process group, as PostgreSQL's processes do.
    sh.arg("-c").arg(format!("setsid sleep 600 & echo $! > {}; wait", pidfile.display()));
    let mut proc = child::Proc::start("sh", sh, &log)?;
    let grandchild = eventually(WAIT_TIMEOUT, "the grandchild", async || {
        let pid: u32 = std::fs::read_to_string(&pidfile)?.trim().parse()?;
        let cmdline = std::fs::read_to_string(format!("/proc/{pid}/cmdline"))?;
        ensure!(cmdline.starts_with("sleep"), "it is {cmdline:?}");
        Ok(pid)
    })
    .await?;
    proc.kill9();
    eventually(WAIT_TIMEOUT, "the grandchild to be gone", async || {
        // The new parent may reap it late, so a zombie counts as gone.
        let stat = std::fs::read_to_string(format!("/proc/{grandchild}/stat"));
        ensure!(stat.is_err() || stat.is_ok_and(|s| s.contains(") Z ")));
        Ok(())
    })
    .await
}

#[tokio::test]
async fn synchronous_standby_has_all_commits_after_primary_crash() -> Result<()> {
    let mut primary = Postgres::primary(PgOptions::default()).await?;
    let standby = primary.standby(StandbyOptions { synchronous: true, ..Default::default() }).await?;
    primary.sql("CREATE TABLE orders (id int); INSERT INTO orders VALUES (1), (2)").await?;
    primary.kill9();
    assert!(primary.sql("SELECT 1").await.is_err());
    assert!(standby.is_in_recovery().await?);
    let rejected = standby.sql("INSERT INTO orders VALUES (3)").await;
    assert!(format!("{:#}", rejected.unwrap_err()).contains("read-only"));

    standby.promote().await?;
    assert!(!standby.is_in_recovery().await?);
    standby.sql("INSERT INTO orders VALUES (3)").await?;
    assert_eq!(standby.value("SELECT count(*) FROM orders").await?, "3");

    primary.restart().await?;
    assert!(!primary.is_in_recovery().await?, "the old one thinks so too");
    assert_eq!(primary.system_identifier().await?, standby.system_identifier().await?);
    Ok(())
}

#[tokio::test]
async fn frozen_postgres_hangs_and_clusters_have_distinct_ids() -> Result<()> {
    let mut server = Postgres::primary(PgOptions::default()).await?;
    let other = Postgres::primary(PgOptions::default()).await?;
    assert_ne!(server.system_identifier().await?, other.system_identifier().await?);
    server.sigstop()?;
    let hung = tokio::time::timeout(Duration::from_millis(300), server.sql("SELECT 1")).await;
    assert!(hung.is_err(), "a stopped server answered");
    server.sigcont()?;
    server.sql("SELECT 1").await?;
    server.stop().await?;
    assert!(server.sql("SELECT 1").await.is_err());
    server.restart().await?;
    let wrong_password_url = server.url().replace(postgres::PASSWORD, "guess");
    let rejected = postgres::query(&wrong_password_url, "SELECT 1").await.unwrap_err();
    assert!(format!("{rejected:?}").contains("password authentication failed"), "{rejected:?}");
    Ok(())
}

#[tokio::test]
async fn redis_replicates_and_a_replica_can_be_promoted() -> Result<()> {
    let options = RedisOptions { password: Some("redis-s3cret".into()), ..Default::default() };
    let mut primary = Redis::primary(options).await?;
    let replica = primary.replica().await?;
    assert_eq!(primary.role().await?, "master");
    assert_eq!(replica.role().await?, "slave");
    let () = primary.call(&["SET", "cart", "3"]).await?;
    eventually(WAIT_TIMEOUT, "the write to arrive", async || {
        let value: Option<String> = replica.call(&["GET", "cart"]).await?;
        ensure!(value.as_deref() == Some("3"), "it is {value:?}");
        Ok(())
    })
    .await?;
    primary.kill9();
    assert!(primary.role().await.is_err());
    let () = replica.call(&["REPLICAOF", "NO", "ONE"]).await?;
    let () = replica.call(&["SET", "cart", "4"]).await?;
    primary.restart().await?;
    assert_eq!(primary.role().await?, "master");
    Ok(())
}

#[tokio::test]
async fn bind_serves_zone_and_accepts_signed_updates() -> Result<()> {
    let mut dns = Dns::start("shop.example", &["api 60 IN A 127.0.0.1"]).await?;
    let (stale, secondary) = tokio::try_join!(dns.secondary(3600), dns.secondary(1))?;
    assert_eq!(dns.dig("api.shop.example", "A").await?, ["127.0.0.1"]);
    dns.update(&["update delete api.shop.example A", "update add api.shop.example 60 A 127.0.0.2"]).await?;
    assert_eq!(dns.dig("api.shop.example", "A").await?, ["127.0.0.2"]);
    assert_eq!(stale.dig("api.shop.example", "A").await?, ["127.0.0.1"]);
    eventually(WAIT_TIMEOUT, "the secondary to learn it", async || {
        let answers = secondary.dig("api.shop.example", "A").await?;
        ensure!(answers == ["127.0.0.2"], "it says {answers:?}");
        Ok(())
    })
    .await?;
    dns.kill9();
    assert!(dns.dig("api.shop.example", "A").await.is_err());
    dns.restart().await?;
    assert_eq!(dns.dig("api.shop.example", "A").await?, ["127.0.0.2"]);
    Ok(())
}

#[tokio::test]
async fn http_app_simulates_failures() -> Result<()> {
    let mut app = HttpApp::start("us-east-1").await?;
    let get = async |url: String| http_client().get(url).send().await;
    let body: serde_json::Value = get(app.url()).await?.json().await?;
    assert_eq!(body, json!({"status": "ok", "region": "us-east-1"}));
    app.respond_with(503, "overloaded").await?;
    let response = get(app.url()).await?;
    assert_eq!((response.status().as_u16(), response.text().await?.as_str()), (503, "overloaded"));
    app.heal().await?;
    assert_eq!(app.request_count().await?, 2);
    app.sigstop()?;
    let hung = tokio::time::timeout(Duration::from_millis(200), get(app.url())).await;
    assert!(hung.is_err(), "a stopped application answered");
    app.sigcont()?;
    app.kill9();
    assert!(get(app.url()).await.unwrap_err().is_connect());

    let local = LocalApp::start("us-west-2").await?;
    assert_eq!(get(local.url()).await?.status(), 200);
    local.set(Some(MockResponse { status: 500, body: String::new(), delay: Duration::ZERO }));
    assert_eq!(get(local.url()).await?.status(), 500);
    assert_eq!(local.request_count(), 2);
    Ok(())
}

#[tokio::test]
async fn proxy_injects_each_fault_mode() -> Result<()> {
    let app = LocalApp::start("us-east-1").await?;
    let proxy = Proxy::to_port(app.port()).await?;
    let url = format!("http://{}/health", proxy.addr());
    let get = async || http_client().get(&url).send().await?.bytes().await;
    let hangs = async || tokio::time::timeout(Duration::from_millis(200), http_client().get(&url).send()).await;
    assert!(get().await.is_ok());

    proxy.set(Mode::Latency(Duration::from_millis(60))).await?;
    let started = Instant::now();
    assert!(get().await.is_ok());
    assert!(started.elapsed() >= Duration::from_millis(120), "both ways");

    proxy.set(Mode::Reset).await?;
    assert!(get().await.is_err());
    proxy.set(Mode::Refuse).await?;
    assert!(get().await.unwrap_err().is_connect());

    proxy.set(Mode::Blackhole).await?;
    let before = app.request_count();
    assert!(hangs().await.is_err());
    assert_eq!(app.request_count(), before, "nothing arrives");
    // A request that the client abandoned is not delivered after the black hole ends either.
    proxy.set(Mode::DropResponses).await?;
    assert!(hangs().await.is_err());
    assert_eq!(app.request_count(), before + 1, "the request arrives");

    proxy.set(Mode::DropAfter(20)).await?;
    assert!(get().await.is_err());
    proxy.set(Mode::Drip).await?;
    assert!(hangs().await.is_err());
    proxy.set(Mode::Pass).await?;
    assert!(get().await.is_ok());
    Ok(())
}

#[tokio::test]
async fn proxy_mode_applies_to_open_connections() -> Result<()> {
    let primary = Postgres::primary(PgOptions::default()).await?;
    let proxy = Proxy::to_port(primary.port()).await?;
    let standby = primary.standby(StandbyOptions { through: Some(proxy.port()), ..Default::default() }).await?;
    proxy.set(Mode::Blackhole).await?;
    primary.sql("CREATE TABLE late (id int)").await?;
    let table_count_sql = "SELECT count(*) FROM pg_class WHERE relname = 'late'";
    assert_eq!(standby.value(table_count_sql).await?, "0", "the partition leaks");
    proxy.set(Mode::Pass).await?;
    eventually(WAIT_TIMEOUT, "the standby to catch up", async || {
        ensure!(standby.value(table_count_sql).await? == "1", "not yet");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn prometheus_scrapes_its_target() -> Result<()> {
    let target = LocalApp::start("us-east-1").await?;
    target.set(Some(MockResponse { status: 200, body: "failoverd_up 1\n".into(), delay: Duration::ZERO }));
    let prometheus = Prometheus::start(&format!("127.0.0.1:{}", target.port()), None).await?;
    prometheus.wait_for(WAIT_TIMEOUT, "failoverd_up", |v| v == 1.0).await?;
    target.set(None);
    prometheus.wait_for(WAIT_TIMEOUT, "up", |v| v == 0.0).await?;
    Ok(())
}

#[tokio::test]
async fn notifications_arrive_in_order() -> Result<()> {
    let mut socket = NotifySocket::open()?;
    let sender = std::os::unix::net::UnixDatagram::unbound()?;
    let [(_, path)] = socket.env();
    sender.send_to(b"READY=1\nSTATUS=watching", &path)?;
    sender.send_to(b"WATCHDOG=1", &path)?;
    socket.wait_for(WAIT_TIMEOUT, "WATCHDOG=").await?;
    assert_eq!(socket.received(), ["READY=1", "STATUS=watching", "WATCHDOG=1"]);
    Ok(())
}

#[tokio::test]
async fn process_can_be_run_observed_and_terminated() -> Result<()> {
    let sh = |script: &str| Failoverd::new("sh").args(["-c", script]);
    let output = sh("echo out; echo err >&2; exit 2").run(WAIT_TIMEOUT).await?;
    assert_eq!((output.status.code(), output.stdout.as_str(), output.stderr.as_str()), (Some(2), "out\n", "err\n"));

    let mut running =
        sh("trap 'echo leaving >&2; exit 0' TERM; echo begun >&2; while :; do sleep 0.01; done").start()?;
    running.wait_log(WAIT_TIMEOUT, "begun").await?;
    assert!(running.is_running() && running.rss()? > 0);
    assert!(running.terminate(WAIT_TIMEOUT).await?.success());
    assert_eq!(running.stderr(), "begun\nleaving\n");

    let mut killed = sh("sleep 600").start()?;
    killed.kill9();
    assert_eq!(killed.wait_exit(WAIT_TIMEOUT).await?.code(), None);
    Ok(())
}

#[test]
fn reserved_ports_are_distinct() -> Result<()> {
    let ports = [port()?, port()?, port()?];
    assert!(ports[0] != ports[1] && ports[1] != ports[2] && ports[0] != ports[2]);
    Ok(())
}
