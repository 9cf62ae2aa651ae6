//! The agent at a distance, and with the WAL and the archive of a server that has default settings.

use super::*;
use crate::actions::pause::FarDaemon;
use fleet::inject::line::Line;
use fleet::inject::proxy::Proxy;

async fn expect_setting(server: &Postgres, name: &str, expected: &str) -> Result<()> {
    eventually(WAIT_TIMEOUT, name, async || {
        let actual = server.value(&format!("SHOW {name}")).await?;
        ensure!(actual == expected, "it is {actual:?}");
        Ok(())
    })
    .await
}

/// Both servers with their agents, after a request from a daemon that may act.
struct TwoAgents {
    east: Machine,
    west: Machine,
    rejoin: ActionUnderTest,
    _dir: TempDir,
}

impl TwoAgents {
    async fn start(standby_settings: &[(&str, &str)]) -> Result<Self> {
        let fixture = Fixture::with_settings("", &[], standby_settings).await?;
        let rejoin = fixture.rejoin(false);
        let Fixture { east, west, certificates, _dir } = fixture;
        let mut west = machine(west)?;
        west.configure("west", &certificates, &[("east", east.server.url())], "")?;
        west.start_agent().await?;
        let fence = json!({ "url": west.server.url(), "agent": agent(&west, "west") });
        let fence = ActionUnderTest::new("postgres.fence", fence, &rejoin.clients);
        eventually(WAIT_TIMEOUT, "the agent to know the daemon and the primary", async || {
            fence.observe().await;
            let state: Value = serde_json::from_slice(&std::fs::read(west.path("data.failoverd-agent"))?)?;
            ensure!(state["standby_name"].is_string() && state["daemon_modes"] != json!({}), "{state}");
            Ok(())
        })
        .await?;
        Ok(Self { east, west, rejoin, _dir })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn switchover_pauses_for_at_most_eight_round_trips_and_no_checkpoint() -> Result<()> {
    let (fixture, mut daemon) = (Fixture::start().await?, FarDaemon::default());
    let redo = async || fixture.east.server.value("SELECT redo_lsn FROM pg_control_checkpoint()").await;
    let before = redo().await?;
    fixture.catch_up().verify().await?;
    assert_ne!(redo().await?, before, "the checkpoint comes before the fence");

    let (old, new) = (daemon.reach(&fixture.east.server.url()).await?, daemon.reach(&fixture.west.url()).await?);
    let mut agent = agent(&fixture.east, "east");
    agent["url"] = daemon.reach(agent["url"].as_str().context("a URL")?).await?.into();
    let steps = [
        fixture.action_as("dr", "postgres.catch_up", json!({ "url": new, "source": old })),
        fixture.action_as("dr", "postgres.fence", json!({ "url": old, "agent": agent })),
        fixture.action_as("dr", "postgres.promote", json!({ "url": new, "service": "shop", "lift_fence": true })),
    ];
    let count = daemon.switch_over(steps, None, "pg_promote").await?;
    assert!(count <= 8, "{count}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn restarted_primary_resumes_beside_a_far_peer() -> Result<()> {
    let mut fixture = Fixture::start().await?;
    let line = Proxy::to_port(fixture.west.port()).await?;
    line.set_line(Line { round_trip: std::time::Duration::from_millis(340), counter: None });
    fixture.east.kill9();
    std::fs::write(fixture.east.path("west.url"), fixture.west.url_through(line.port()))?;
    fixture.east.server.restart().await?;
    fixture.east.start_agent().await?;
    fixture.wait_until_writable().await
}

#[tokio::test]
async fn new_primary_keeps_wal_until_the_old_one_streams() -> Result<()> {
    let TwoAgents { mut east, west, rejoin, _dir } = TwoAgents::start(&[("max_slot_wal_keep_size", "80MB")]).await?;
    east.server.stop().await?;
    west.server.promote().await?;
    expect_setting(&west.server, "wal_keep_size", "80MB").await.with_context(|| west.log())?;
    for _ in 0..2 {
        west.server.sql("INSERT INTO writes VALUES (1); SELECT pg_switch_wal(); CHECKPOINT").await?;
    }
    let (evidence, _) = complete(&rejoin, &east).await?;
    assert!(!evidence.contains("new copy"), "{evidence}");
    expect_setting(&west.server, "wal_keep_size", "0").await
}

#[tokio::test]
async fn archive_that_is_lost_with_the_primary_does_not_hold_the_promotion() -> Result<()> {
    let command = "test ! -e ../silent-archive || sleep 600; false";
    let TwoAgents { mut east, west, _dir, .. } = TwoAgents::start(&[("restore_command", command)]).await?;
    std::fs::write(west.path("silent-archive"), "")?;
    east.signal(rustix::process::Signal::STOP)?;
    expect_setting(&west.server, "restore_command", "").await.with_context(|| west.log())?;
    west.server.promote().await?;
    expect_setting(&west.server, "restore_command", command).await
}
