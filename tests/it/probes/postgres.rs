use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use providers::scheduler::{ProbeSpec, Scheduler, SchedulerEvent};
use providers::sdk::prober::run_attempt;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

use super::{
    LONG_TIMEOUT, SHORT_TIMEOUT, assert_observed, assert_times_out, build_probe, expect_facts, observe, parse_kind,
    probe_context,
};
use fleet::eventually;
use fleet::inject::proxy::{Mode, Proxy};
use fleet::inject::small_disk::SmallDisk;
use fleet::servers::postgres::{PASSWORD, PgOptions, Postgres, StandbyOptions};
use kernel::model::{CauseKind, Follower, Health, Lag, Role, Symptom};

/// Crash recovery replays the server's own WAL, as a standby replays its primary's. The probe must not mistake that for
/// a promotion point or for inherited commits.
#[tokio::test]
async fn promotion_is_reported_until_restart_and_crash_recovery_is_not() -> Result<()> {
    let settings = vec![("track_commit_timestamp".to_owned(), "on".to_owned())];
    let mut primary = Postgres::primary(PgOptions { settings, durable: true }).await?;
    let mut standby = primary.standby(StandbyOptions::default()).await?;
    let primary_probe =
        |server: &Postgres| build_probe(json!({ "postgres": { "url": server.url(), "expect": "primary" } }));
    primary.sql("CREATE TABLE t (i int)").await?;
    let before = expect_facts(&primary_probe(&primary)).await;
    assert_eq!(before.promoted_at, None);
    eventually(LONG_TIMEOUT, "the standby to have it", async || {
        let observation = observe(&primary_probe(&standby)).await;
        ensure!(observation.facts().is_some_and(|facts| facts.transaction == before.transaction), "{observation:?}");
        Ok(())
    })
    .await?;

    primary.kill9();
    primary.restart().await?;
    let crashed = expect_facts(&primary_probe(&primary)).await;
    assert_eq!(crashed.promoted_at, None, "it was promoted nowhere");
    assert_eq!((crashed.transaction, crashed.last_commit), (before.transaction, before.last_commit));
    ensure!(crashed.last_commit.is_some(), "what was committed last is told after a crash too");

    let received = observe(&primary_probe(&standby)).await.facts().and_then(|facts| facts.offset);
    standby.promote().await?;
    let promoted = expect_facts(&primary_probe(&standby)).await;
    ensure!(promoted.promoted_at.is_some() && promoted.promoted_at >= received, "{promoted:?}, {received:?}");
    assert_eq!(promoted.last_commit, before.last_commit, "the newest that it took over");
    standby.sql("CREATE TABLE mine (i int)").await?;
    assert_eq!(expect_facts(&primary_probe(&standby)).await.last_commit, before.last_commit, "and none of its own");
    standby.kill9();
    standby.restart().await?;
    assert_eq!(expect_facts(&primary_probe(&standby)).await.promoted_at, None, "unknown is better than wrong");
    Ok(())
}

/// This happens when the primary dies. Without its slot, the standby would look like a different one, and a loss would
/// be predicted.
#[tokio::test]
async fn exiting_wal_sender_is_reported_with_its_slot() -> Result<()> {
    let primary = Postgres::primary(PgOptions::default()).await?;
    let settings = vec![("wal_retrieve_retry_interval".to_owned(), "10ms".to_owned())];
    let _standby = primary.standby(StandbyOptions { synchronous: true, settings, ..Default::default() }).await?;
    let on_primary = build_probe(json!({ "postgres": { "url": primary.url() } }));
    let expected_follower = Follower { name: Some("standby".into()), slot: Some("standby".into()) };
    for _ in 0..25 {
        eventually(LONG_TIMEOUT, "commits to wait for it", async || {
            ensure!(!expect_facts(&on_primary).await.waits_for.is_empty());
            Ok(())
        })
        .await?;
        let find_unexpected = async {
            loop {
                if let Some(other) = expect_facts(&on_primary)
                    .await
                    .waits_for
                    .into_iter()
                    .find(|follower| *follower != expected_follower)
                {
                    break other;
                }
            }
        };
        tokio::select! {
            ended = primary.sql("SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_replication") => drop(ended?),
            other = find_unexpected => anyhow::bail!("commits wait for {other:?}"),
        }
    }
    Ok(())
}

#[tokio::test]
async fn reports_role_lag_and_synchronous_commit() -> Result<()> {
    let primary = Postgres::primary(PgOptions::default()).await?;
    let on_primary =
        build_probe(json!({ "postgres": { "url": primary.url(), "expect": "primary", "query": "SELECT 1" } }));
    let standalone = expect_facts(&on_primary).await;
    assert_eq!(
        (standalone.role, standalone.streaming, standalone.synchronous),
        (Some(Role::Primary), Some(false), Some(false))
    );
    assert_eq!(standalone.cluster, Some(primary.system_identifier().await?));
    assert!(standalone.offset.is_some_and(|lsn| lsn > 0) && standalone.lag.is_none());

    let standby = primary.standby(StandbyOptions { synchronous: true, ..Default::default() }).await?;
    let with_standby = expect_facts(&on_primary).await;
    assert_eq!((with_standby.streaming, with_standby.synchronous), (Some(true), Some(true)));
    let expected_follower = Follower { name: Some("standby".into()), slot: Some("standby".into()) };
    assert_eq!(with_standby.waits_for, std::slice::from_ref(&expected_follower));
    let on_standby = build_probe(
        json!({ "postgres": { "url": standby.url(), "expect": "replica", "max_lag": "10s", "max_lag_bytes": 0 } }),
    );
    eventually(LONG_TIMEOUT, "no lag", async || {
        let observation = observe(&on_standby).await;
        ensure!(
            observation.facts().is_some_and(|facts| facts.lag == Some(Lag { time: Duration::ZERO, bytes: Some(0) })),
            "{observation:?}"
        );
        ensure!(observation.health() == Health::Up, "{observation:?}");
        Ok(())
    })
    .await?;
    let standby_facts = expect_facts(&on_standby).await;
    assert_eq!((standby_facts.cluster, standby_facts.history), (standalone.cluster, with_standby.history));
    assert_eq!(standby_facts.follower.as_ref(), Some(&expected_follower));
    ensure!(
        standby_facts.limits == with_standby.limits && standby_facts.limits.len() == 5,
        "{:?}",
        standby_facts.limits
    );

    // The role is not the expected one.
    let wrong_role = build_probe(json!({ "postgres": { "url": standby.url(), "expect": "primary" } }));
    let observation = observe(&wrong_role).await;
    assert_observed(&observation, Health::Down, CauseKind::WrongRole);
    assert_eq!(observation.facts().and_then(|facts| facts.role), Some(Role::Replica));

    // Commits that are acknowledged without waiting for the standby are not synchronous.
    primary.sql("ALTER SYSTEM SET synchronous_commit = 'local'").await?;
    primary.sql("SELECT pg_reload_conf()").await?;
    eventually(LONG_TIMEOUT, "synchronous_commit to be off", async || {
        ensure!(expect_facts(&on_primary).await.synchronous == Some(false));
        Ok(())
    })
    .await?;

    // Create lag: WAL that is received but not replayed.
    standby.sql("SELECT pg_wal_replay_pause()").await?;
    primary.sql("CREATE TABLE t AS SELECT generate_series(1, 1000)").await?;
    eventually(LONG_TIMEOUT, "lag", async || {
        let observation = observe(&on_standby).await;
        let lag = observation.facts().and_then(|facts| facts.lag);
        ensure!(lag.is_some_and(|lag| lag.bytes > Some(0) && lag.time > Duration::ZERO), "{observation:?}");
        assert_observed(&observation, Health::Down, CauseKind::LagTooHigh);
        Ok(())
    })
    .await?;
    standby.sql("SELECT pg_wal_replay_resume()").await?;
    eventually(LONG_TIMEOUT, "no lag", async || {
        let observation = observe(&on_standby).await;
        ensure!(observation.health() == Health::Up, "{observation:?}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn standby_of_killed_primary_is_up_with_unknown_lag() -> Result<()> {
    let mut primary = Postgres::primary(PgOptions::default()).await?;
    let standby = primary.standby(StandbyOptions::default()).await?;
    let on_primary = build_probe(json!({ "postgres": { "url": primary.url() } }));
    let on_standby = build_probe(json!({ "postgres": { "url": standby.url(), "max_lag": "1s", "max_lag_bytes": 0 } }));
    expect_facts(&on_primary).await;
    expect_facts(&on_standby).await;
    primary.kill9();
    assert_observed(&observe(&on_primary).await, Health::Down, CauseKind::ConnectionRefused);
    eventually(LONG_TIMEOUT, "the stream to be seen broken", async || {
        let observation = expect_facts(&on_standby).await;
        ensure!(observation.streaming == Some(false) && observation.lag.is_none(), "{observation:?}");
        Ok(())
    })
    .await?;
    standby.promote().await?;
    let promoted = expect_facts(&on_standby).await;
    assert_eq!((promoted.role, promoted.lag), (Some(Role::Primary), None));

    // The probe's stale connection does not hide the restart.
    primary.restart().await?;
    expect_facts(&on_primary).await;
    Ok(())
}

/// Returns the round trips of a probe's first attempt, from its login on.
async fn count_round_trips(server: &Postgres) -> Result<usize> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let mut url = reqwest::Url::parse(&server.url())?;
    let port = url.port().context("no port")?;
    ensure!(url.set_port(Some(listener.local_addr()?.port())).is_ok());
    let mut round_trips = 0;
    let relay = async {
        let (mut client, _) = listener.accept().await?;
        let mut server = TcpStream::connect(("127.0.0.1", port)).await?;
        let (mut request, mut response, mut is_answered) = ([0; 1 << 14], [0; 1 << 14], true);
        loop {
            tokio::select! {
                biased;
                length = client.read(&mut request) => {
                    round_trips += usize::from(std::mem::take(&mut is_answered));
                    server.write_all(&request[..length?]).await?;
                }
                length = server.read(&mut response) => {
                    is_answered = true;
                    client.write_all(&response[..length?]).await?;
                }
            }
        }
    };
    let probe = build_probe(json!({ "postgres": { "url": url.as_str() } }));
    tokio::select! {
        result = relay => result,
        _ = expect_facts(&probe) => Ok(round_trips),
    }
}

/// Otherwise a distant standby would time out just when it is needed.
#[tokio::test]
async fn standby_needs_no_more_round_trips_without_its_primary() -> Result<()> {
    let mut primary = Postgres::primary(PgOptions::default()).await?;
    let standby = primary.standby(StandbyOptions::default()).await?;
    let probe = build_probe(json!({ "postgres": { "url": standby.url() } }));
    let wait_for_stream = async |is_streaming| {
        eventually(LONG_TIMEOUT, "the stream's state", async || {
            ensure!(expect_facts(&probe).await.streaming == Some(is_streaming));
            Ok(())
        })
        .await
    };
    wait_for_stream(true).await?;
    let before = count_round_trips(&standby).await?;
    primary.kill9();
    wait_for_stream(false).await?;
    // For a moment in each attempt to reconnect, it has a receiver, whose name is asked for.
    eventually(LONG_TIMEOUT, "as few round trips", async || {
        let after = count_round_trips(&standby).await?;
        ensure!(after <= before, "{after} instead of {before}");
        Ok(())
    })
    .await
}

/// The age of the replica's last message distinguishes a primary that only failoverd cannot reach from one that is
/// gone. The `streaming` state does not.
#[tokio::test]
async fn replica_reports_age_of_last_message() -> Result<()> {
    let mut primary = Postgres::primary(PgOptions::default()).await?;
    let standby = primary.standby(StandbyOptions::default()).await?;
    let link = Proxy::to_port(primary.port()).await?;
    let on_primary = build_probe(json!({ "postgres": { "url": primary.url_through(link.port()) } }));
    let on_standby = build_probe(json!({ "postgres": { "url": standby.url() } }));
    assert_eq!(expect_facts(&on_primary).await.last_message, None, "a primary follows nobody");

    link.set(Mode::Refuse).await?;
    assert_observed(&observe(&on_primary).await, Health::Down, CauseKind::ConnectionRefused);
    let lost_at = Instant::now();
    eventually(LONG_TIMEOUT, "a message since then", async || {
        primary.sql("CREATE TABLE IF NOT EXISTS t (i int)").await?;
        primary.sql("INSERT INTO t VALUES (1)").await?;
        let since_lost = lost_at.elapsed();
        let observation = expect_facts(&on_standby).await;
        ensure!(
            observation.streaming == Some(true) && observation.last_message.is_some_and(|age| age < since_lost),
            "{observation:?}"
        );
        Ok(())
    })
    .await?;

    primary.sigstop()?;
    let stopped = Instant::now();
    let mut grown = 0;
    while grown < 3 {
        let since = stopped.elapsed();
        let observation = expect_facts(&on_standby).await;
        assert_eq!(observation.streaming, Some(true), "it goes on saying so: {observation:?}");
        let age = observation.last_message.expect("an age");
        // SIGSTOP takes effect shortly after kill(2) returns.
        grown += u32::from(age > Duration::from_secs(1) && age + Duration::from_millis(500) > since);
        assert!(since < LONG_TIMEOUT, "{observation:?}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    primary.sigcont()
}

#[tokio::test]
async fn frozen_server_times_out() -> Result<()> {
    let mut primary = Postgres::primary(PgOptions::default()).await?;
    let connected = build_probe(json!({ "postgres": { "url": primary.url() } }));
    expect_facts(&connected).await;
    let fresh = build_probe(json!({ "postgres": { "url": primary.url() } }));
    primary.sigstop()?;
    for probe in [&connected, &fresh] {
        assert_times_out(probe).await;
    }
    primary.sigcont()?;
    expect_facts(&connected).await;
    Ok(())
}

#[tokio::test]
async fn rejected_credentials_are_unknown_and_reloaded() -> Result<()> {
    let primary = Postgres::primary(PgOptions::default()).await?;
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("url");
    let on_primary = build_probe(json!({ "postgres": { "url": { "file": file } } }));
    for (url, kind) in [
        (primary.url().replace(PASSWORD, "canary-wrong"), CauseKind::AuthenticationFailed),
        (primary.url().replace("/postgres?", "/canary-none?"), CauseKind::AuthenticationFailed),
        (primary.url().replace(&format!(":{PASSWORD}"), ""), CauseKind::AuthenticationFailed),
        ("canary-no-url".to_owned(), CauseKind::LocalCredentials),
    ] {
        std::fs::write(&file, &url)?;
        let observation = observe(&on_primary).await;
        assert_observed(&observation, Health::Unknown, kind);
        let text = format!("{observation:?}");
        assert!(
            !text.contains(PASSWORD) && !text.contains("canary-wrong") && !text.contains("canary-no-url"),
            "{text}"
        );
    }
    std::fs::write(&file, primary.url())?;
    expect_facts(&on_primary).await;

    // Without permission to see replication, the probe reports it as unknown, not as absent.
    primary.sql("CREATE ROLE plain LOGIN PASSWORD 'x' CONNECTION LIMIT 1").await?;
    std::fs::write(&file, format!("postgres://plain:x@127.0.0.1:{}/postgres", primary.port()))?;
    let _standby = primary.standby(StandbyOptions::default()).await?;
    let plain = build_probe(json!({ "postgres": { "url": { "file": file } } }));
    let observation = expect_facts(&plain).await;
    assert_eq!((observation.role, observation.streaming, observation.synchronous), (Some(Role::Primary), None, None));
    // The first probe holds the user's only allowed connection.
    let second = build_probe(json!({ "postgres": { "url": { "file": file } } }));
    assert_observed(&observe(&second).await, Health::Unknown, CauseKind::LocalPermission);
    Ok(())
}

#[tokio::test]
async fn custom_query_decides_health_and_is_cancelled_on_timeout() -> Result<()> {
    let primary = Postgres::primary(PgOptions::default()).await?;
    let with_query = |query: &str| json!({ "postgres": { "url": primary.url(), "query": query } });
    assert_observed(
        &observe(&build_probe(with_query("SELECT * FROM nowhere"))).await,
        Health::Down,
        CauseKind::QueryFailed,
    );
    expect_facts(&build_probe(with_query("SELECT generate_series(1, 100000) -- many rows"))).await;
    let slow = parse_kind(with_query("SELECT pg_sleep(60)")).build(&probe_context(SHORT_TIMEOUT))?;
    assert_observed(&run_attempt(&*slow, SHORT_TIMEOUT * 4).await, Health::Down, CauseKind::Timeout);
    eventually(LONG_TIMEOUT, "the query to end", async || {
        let sql = "SELECT count(*) FROM pg_stat_activity WHERE query LIKE '%pg_sleep(60)%' AND state = 'active' AND pid <> pg_backend_pid()";
        let still_running = primary.value(sql).await?;
        ensure!(still_running == "0", "{still_running} still run");
        Ok(())
    })
    .await
}

/// The server responds, but no commit completes, because its synchronous standby is gone.
#[tokio::test]
async fn hanging_commits_are_degraded() -> Result<()> {
    let primary = Postgres::primary(PgOptions::default()).await?;
    primary.sql("CREATE TABLE t (i int)").await?;
    primary.sql("ALTER SYSTEM SET synchronous_standby_names = 'gone'").await?;
    primary.sql("SELECT pg_reload_conf()").await?;
    let url = primary.url();
    let writer = tokio::spawn(async move { fleet::servers::postgres::query(&url, "INSERT INTO t VALUES (1)").await });
    let on_primary = build_probe(json!({ "postgres": { "url": primary.url() } }));
    eventually(LONG_TIMEOUT, "it to be degraded", async || {
        let observation = observe(&on_primary).await;
        ensure!(observation.health() == Health::Up, "{observation:?}");
        ensure!(observation.cause().is_some_and(|cause| cause.kind == CauseKind::CommitsHang), "{observation:?}");
        Ok(())
    })
    .await?;
    writer.abort();
    Ok(())
}

/// Only the directory of the temporary files is full here. The failing transactions stand for the clients' inserts.
#[tokio::test]
async fn full_disk_is_found_once_transactions_fail() -> Result<()> {
    let primary = Postgres::primary(PgOptions::default()).await?;
    let directory = PathBuf::from(primary.value("SHOW data_directory").await?).join("base/pgsql_tmp");
    std::fs::create_dir_all(&directory)?;
    let disk = SmallDisk::mount(&directory, 1)?;
    disk.fill()?;
    let probe = build_probe(json!({ "postgres": { "url": primary.url() } }));
    eventually(LONG_TIMEOUT * 3, "the full disk to be found", async || {
        ensure!(primary.sql("SELECT 1 / 0").await.is_err());
        ensure!(expect_facts(&probe).await.has(Symptom::StorageFull));
        Ok(())
    })
    .await?;
    disk.free()?;
    eventually(LONG_TIMEOUT, "the room to be found", async || {
        ensure!(expect_facts(&probe).await.commits_hang.is_none());
        Ok(())
    })
    .await
}

#[tokio::test]
async fn clusters_have_distinct_identifiers() -> Result<()> {
    let (first, other) =
        (Postgres::primary(PgOptions::default()).await?, Postgres::primary(PgOptions::default()).await?);
    let cluster = async |server: &Postgres| {
        expect_facts(&build_probe(json!({ "postgres": { "url": server.url() } }))).await.cluster
    };
    assert_ne!(cluster(&first).await, cluster(&other).await);
    Ok(())
}

/// No second attempt is scheduled within the test, but the persistent connection reveals the crash.
#[tokio::test]
async fn closed_connection_triggers_immediate_attempt() -> Result<()> {
    let mut primary = Postgres::primary(PgOptions::default()).await?;
    let (sender, mut events) = tokio::sync::mpsc::channel(64);
    let (runner, handle) = Scheduler::new(sender, CancellationToken::new());
    let mut context = probe_context(LONG_TIMEOUT);
    context.nudge = Some(handle.recheck_trigger(&"db".into()));
    let day = Duration::from_secs(86_400);
    handle.replace(vec![ProbeSpec {
        name: "db".into(),
        index: 0,
        interval: day,
        fast_interval: day,
        timeout: LONG_TIMEOUT,
        probe: parse_kind(json!({ "postgres": { "url": primary.url() } })).build(&context)?.into(),
    }]);
    let task = tokio_util::task::AbortOnDropHandle::new(tokio::spawn(runner.run()));
    handle.probe_now(&"db".into());
    let mut report = async || loop {
        if let Some(SchedulerEvent::Report(report)) = tokio::time::timeout(LONG_TIMEOUT, events.recv()).await? {
            return anyhow::Ok(report);
        }
    };
    assert_eq!(report().await?.observation.health(), Health::Up);
    let killed = Instant::now();
    primary.kill9();
    let observation = report().await?;
    assert_observed(&observation.observation, Health::Down, CauseKind::ConnectionRefused);
    println!("killed to the first bad observation: {:?}", observation.finished.duration_since(killed));
    drop(task);
    Ok(())
}
