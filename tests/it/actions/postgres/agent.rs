//! `failoverd agent`, and the actions that use it.

use std::assert_matches;
use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use futures::future::join_all;
use kernel::model::{CauseKind, Epoch, Health, Outputs, ProbeFacts, Role, Symptom, Verified};
use providers::ProbeKind;
use providers::sdk::clients::{AlertOnly, LocalFiles};
use providers::sdk::prober::{ProbeClients, ProbeContext, run_attempt};
use providers::sdk::traits::AnyProbe;
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::actions::{
    ActionUnderTest, WAIT_TIMEOUT, clients, expect_accepted, expect_done, expect_impossible, expect_not_done,
    expect_refused,
};
use crate::probes::expect_facts;
use fleet::certificates::Certificates;
use fleet::servers::postgres::{PgOptions, Postgres, StandbyOptions};
use fleet::two_way::agent::Machine;
use fleet::{eventually, scratch_dir};

mod far_and_busy;
mod ordinary;
mod owners_settings;
mod removed_wal;

/// A primary with its agent in `east`, and its standby in `west`.
struct Fixture {
    east: Machine,
    west: Postgres,
    certificates: Certificates,
    _dir: TempDir,
}

fn machine(server: Postgres) -> Result<Machine> {
    Machine::new(server, Path::new(env!("CARGO_BIN_EXE_failoverd")))
}

impl Fixture {
    async fn start() -> Result<Self> {
        Self::guarded("").await
    }

    async fn guarded(extra: &str) -> Result<Self> {
        let fixture = Self::unguarded(extra).await?;
        // The agent guards the server after a request from a daemon that may act.
        eventually(WAIT_TIMEOUT, "the start guard", async || {
            fixture.fence().observe().await;
            ensure!(fixture.east.server.data_dir().join("standby.signal").exists(), "{}", fixture.east.log());
            Ok(())
        })
        .await?;
        Ok(fixture)
    }

    /// `extra` has more keys of `[postgres]`.
    async fn unguarded(extra: &str) -> Result<Self> {
        Self::with_settings(extra, &[], &[]).await
    }

    async fn with_settings(extra: &str, east: &[(&str, &str)], west: &[(&str, &str)]) -> Result<Self> {
        let owned =
            |settings: &[(&str, &str)]| settings.iter().map(|&(name, value)| (name.into(), value.into())).collect();
        let dir = scratch_dir("agent")?;
        let certificates = Certificates::create(dir.path())?;
        let primary = Postgres::primary(PgOptions { settings: owned(east), ..PgOptions::default() }).await?;
        primary.sql("CREATE TABLE writes (id int)").await?;
        let west = primary.standby(StandbyOptions { settings: owned(west), ..StandbyOptions::default() }).await?;
        let mut east = machine(primary)?;
        east.configure("east", &certificates, &[("west", west.url())], extra)?;
        east.start_agent().await?;
        Ok(Self { east, west, certificates, _dir: dir })
    }

    fn action_as(&self, caller: &str, kind: &str, params: Value) -> ActionUnderTest {
        let files = LocalFiles { stranded: None, vantage_tls: Some(self.certificates.files(caller)) };
        let clients = clients().with_local_files(files);
        clients.set_alert_only(AlertOnly::Services([].into()));
        ActionUnderTest::new(kind, params, &Arc::new(clients))
    }

    fn lift(&self) -> ActionUnderTest {
        self.action_as("dr", "postgres.promote", json!({ "url": self.east.server.url(), "service": "shop", "synchronous_standby_names": "", "lift_fence": true })).at_epoch(6)
    }

    fn catch_up(&self) -> ActionUnderTest {
        self.action_as("dr", "postgres.catch_up", json!({ "url": self.west.url(), "source": self.east.server.url() }))
    }

    fn fence(&self) -> ActionUnderTest {
        self.action_as(
            "dr",
            "postgres.fence",
            json!({ "url": self.east.server.url(), "agent": agent(&self.east, "east") }),
        )
    }

    fn rejoin_params(&self, machine: &Machine, region: &str, discard: bool) -> Value {
        let (url, agent) = (machine.server.url(), agent(machine, region));
        json!({ "url": url, "source": self.west.url(), "peer": "west", "agent": agent, "discard": discard })
    }

    fn rejoin(&self, discard: bool) -> ActionUnderTest {
        self.action_as("dr", "postgres.rejoin", self.rejoin_params(&self.east, "east", discard))
    }

    /// Promotes the standby, and then commits `count` transactions on the old primary.
    async fn strand(&self, count: u32) -> Result<()> {
        self.west.promote().await?;
        for id in 0..count {
            self.east.server.sql(&format!("INSERT INTO writes VALUES ({id})")).await?;
        }
        Ok(())
    }

    async fn wait_until_writable(&self) -> Result<()> {
        let write = async || self.east.server.sql("INSERT INTO writes VALUES (0)").await.map(drop);
        eventually(WAIT_TIMEOUT, "the primary to take writes", write).await.with_context(|| self.east.log())
    }
}

fn agent(machine: &Machine, region: &str) -> Value {
    json!({ "url": format!("https://127.0.0.1:{}", machine.agent_port), "service": "shop", "region": region })
}

async fn complete(rejoin: &ActionUnderTest, machine: &Machine) -> Result<(String, Outputs)> {
    rejoin.run().await.with_context(|| machine.log())?;
    rejoin.verify_with_outputs().await
}

#[tokio::test]
async fn stranded_transactions_are_saved_before_the_rewind_or_a_person_decides() -> Result<()> {
    let fixture = Fixture::start().await?;
    fixture.strand(3).await?;
    let blocker = fixture.east.path("data.failoverd-stranded");
    std::fs::write(&blocker, "")?;
    let rejoin = fixture.rejoin(false);
    let error = format!("{:#}", rejoin.run().await.expect_err("there is no place for the copy"));
    assert!(error.contains("3 stranded transactions") && error.contains("--discard"), "{error}");

    std::fs::remove_file(&blocker)?;
    let (evidence, outputs) = complete(&rejoin, &fixture.east).await?;
    assert!(evidence.contains("rewound"), "{evidence}{}", fixture.east.log());
    assert_eq!(outputs["stranded"], "3 transactions");
    assert_eq!(fixture.east.server.value("SELECT count(*) FROM writes").await?, "0");
    let settings = "SELECT current_setting('wal_keep_size') || current_setting('default_transaction_read_only')";
    assert_eq!(fixture.east.server.value(settings).await?, "0off", "the job leaves no setting behind");
    let copy = Postgres::from_directory(Path::new(&outputs["saved_to"])).await?;
    assert_eq!(copy.value("SELECT count(*) FROM writes").await?, "3");
    let mut next_run = fixture.rejoin(false);
    next_run.context.run = Some("RUN-20261101-002".into());
    expect_done(next_run.observe().await)?;
    assert_eq!(next_run.verify_with_outputs().await?.1, outputs, "a run that replaces the first reports them too");
    Ok(())
}

#[tokio::test]
async fn discard_gives_up_what_cannot_be_saved_and_an_empty_directory_is_copied() -> Result<()> {
    let mut fixture = Fixture::start().await?;
    fixture.strand(2).await?;
    std::fs::write(fixture.east.path("data.failoverd-stranded"), "")?;
    let (_, outputs) = complete(&fixture.rejoin(true), &fixture.east).await?;
    assert_eq!((outputs["stranded"].as_str(), outputs["saved_to"].as_str()), ("2 transactions", ""));

    fixture.east.kill9();
    std::fs::remove_dir_all(fixture.east.server.data_dir())?;
    fixture.east.start_agent().await?;
    let (evidence, outputs) = complete(&fixture.rejoin(false), &fixture.east).await?;
    assert!(evidence.contains("new copy") && outputs["stranded"] == "0", "{evidence}");
    Ok(())
}

#[tokio::test]
async fn every_type_is_saved_and_copied_exactly() -> Result<()> {
    use super::exact_copies::{EVERY_TYPE, describe};

    let fixture = Fixture::start().await?;
    fixture.strand(0).await?;
    fixture.east.server.sql(&format!("{EVERY_TYPE}; DELETE FROM kinds.numbers WHERE id = 7")).await?;
    fixture.west.sql(EVERY_TYPE).await?;
    let stranded = describe(&fixture.east.server.url())?;
    let (_, outputs) = complete(&fixture.rejoin(false), &fixture.east).await?;
    let original = describe(&fixture.west.url())?;
    eventually(WAIT_TIMEOUT, "the standby to replay", async || {
        ensure!(describe(&fixture.east.server.url())? == original);
        Ok(())
    })
    .await?;
    assert_eq!(describe(&Postgres::from_directory(Path::new(&outputs["saved_to"])).await?.url())?, stranded);
    Ok(())
}

#[tokio::test]
async fn standby_of_a_third_region_is_only_repointed() -> Result<()> {
    let mut fixture = Fixture::start().await?;
    let options = StandbyOptions { name: Some("third".into()), ..StandbyOptions::default() };
    let mut third = machine(fixture.east.server.standby(options).await?)?;
    let peers = [("east", fixture.east.server.url()), ("west", fixture.west.url())];
    third.configure("third", &fixture.certificates, &peers, "")?;
    third.start_agent().await?;
    third.server.stop().await?;
    let restart = json!({ "source": fixture.east.server.url(), "peer": "east" });
    let restart = fleet::merged(fixture.rejoin_params(&third, "third", false), restart);
    complete(&fixture.action_as("dr", "postgres.rejoin", restart), &third).await?;
    assert_eq!(third.server.value("SELECT slot_name FROM pg_stat_wal_receiver").await?, "third", "it keeps its slot");

    fixture.east.server.stop().await?;
    fixture.west.promote().await?;
    let rejoin = fixture.action_as("dr", "postgres.rejoin", fixture.rejoin_params(&third, "third", false));
    let (evidence, outputs) = complete(&rejoin, &third).await?;
    assert!(evidence.contains("pointed") && outputs["stranded"] == "0", "{evidence}{}", third.log());
    Ok(())
}

#[tokio::test]
async fn restarted_primary_takes_writes_only_if_no_peer_has_taken_over() -> Result<()> {
    let mut fixture = Fixture::start().await?;
    fixture.east.kill9();
    fixture.east.server.restart().await?;
    assert!(fixture.east.server.is_in_recovery().await?, "it starts read-only, without its agent");
    fixture.east.start_agent().await?;
    fixture.wait_until_writable().await?;

    fixture.east.wait_until_guarded().await?;
    let (url, source) = (fixture.west.url(), fixture.east.server.url());
    fixture.action_as("dr", "postgres.catch_up", json!({ "url": url, "source": source })).verify().await?;
    fixture.east.kill9();
    fixture.west.promote().await?;
    fixture.east.server.restart().await?;
    fixture.east.start_agent().await?;
    wait_for_log(&fixture, "another region has taken over").await?;
    assert!(fixture.east.server.is_in_recovery().await?);
    let (evidence, _) = complete(&fixture.rejoin(false), &fixture.east).await?;
    assert!(!evidence.contains("new copy"), "{evidence}{}", fixture.east.log());
    Ok(())
}

#[tokio::test]
async fn clean_restart_keeps_unlogged_tables_and_a_former_primary_takes_no_write() -> Result<()> {
    let mut fixture = Fixture::start().await?;
    fixture.east.server.sql("CREATE UNLOGGED TABLE carts AS SELECT generate_series(1, 1000) id").await?;
    fixture.east.server.stop().await?;
    wait_for_log(&fixture, "keep its unlogged tables").await?;
    fixture.east.server.restart().await?;
    fixture.wait_until_writable().await?;
    assert_eq!(fixture.east.server.value("SELECT count(*) FROM carts").await?, "1000");

    eventually(WAIT_TIMEOUT, "the end of the hold", async || {
        ensure!(!std::fs::read_to_string(fixture.east.path("data.failoverd-agent"))?.contains("is_held_by_settings"));
        Ok(())
    })
    .await?;
    fixture.east.wait_until_guarded().await?;
    let (url, source) = (fixture.west.url(), fixture.east.server.url());
    fixture.action_as("dr", "postgres.catch_up", json!({ "url": url, "source": source })).verify().await?;
    fixture.east.server.stop().await?;
    fixture.east.kill9();
    fixture.west.promote().await?;
    fixture.east.server.restart().await?;
    assert!(fixture.east.server.sql("INSERT INTO carts VALUES (0)").await.is_err());
    assert!(facts(&fixture.east.server).await?.has(Symptom::Held));
    fixture.east.start_agent().await?;
    wait_for_log(&fixture, "another region has taken over").await?;
    complete(&fixture.rejoin(false), &fixture.east).await.map(drop)
}

#[tokio::test]
async fn fence_stops_a_server_that_hangs_and_can_be_undone() -> Result<()> {
    let mut fixture = Fixture::start().await?;
    let fence = fixture.fence();
    let before = fence.run().await?;
    assert_eq!(fixture.east.server.value("SHOW transaction_read_only").await?, "on");
    expect_accepted(fence.compensate(&before).await)?;
    fixture.wait_until_writable().await?;

    fixture.east.signal_server(Signal::STOP)?;
    fence.run().await.with_context(|| fixture.east.log())?;
    // Reap the killed server, if it is a child of this test.
    fixture.east.server.kill9();
    expect_accepted(fence.compensate(&before).await).with_context(|| fixture.east.log())?;
    fixture.wait_until_writable().await
}

#[tokio::test]
async fn agent_refuses_old_epochs_other_callers_and_mixed_up_addresses() -> Result<()> {
    let mut fixture = Fixture::start().await?;
    expect_accepted(fixture.fence().at_epoch(9).compensate(&Value::Null).await)?;
    fixture.east.start_agent().await?;
    for stale in [fixture.fence(), fixture.rejoin(false)] {
        assert!(expect_refused(stale.apply().await, false)?.contains("fenced by epoch 9"));
    }
    fixture.certificates.issue("witness", "elsewhere")?;
    let params = fixture.rejoin_params(&fixture.east, "east", false);
    let witness = fixture.action_as("witness", "postgres.rejoin", params.clone()).at_epoch(10);
    assert!(expect_refused(witness.apply().await, false)?.contains("not in `daemons`"));
    let other_region = fixture.action_as("dr", "postgres.rejoin", fixture.rejoin_params(&fixture.east, "west", false));
    assert!(expect_impossible(other_region.observe().await)?.contains("agent of shop in east"));
    let other_peer = fixture.action_as("dr", "postgres.rejoin", fleet::merged(params, json!({ "peer": "north" })));
    assert!(expect_refused(other_peer.at_epoch(10).apply().await, false)?.contains("no region"));
    let error = fixture.rejoin(false).at_epoch(10).run().await.expect_err("west is a standby");
    assert!(error.to_string().contains("not a primary"), "{error:#}");
    fixture.wait_until_writable().await
}

#[tokio::test]
async fn primary_from_an_older_disk_stays_read_only() -> Result<()> {
    let mut fixture = Fixture::start().await?;
    fixture.east.kill9();
    fixture.east.server.save_snapshot().await?;
    std::fs::remove_file(fixture.east.server.data_dir().join("standby.signal"))?;
    fixture.east.server.restart().await?;
    fixture.wait_until_writable().await?;
    let (url, source) = (fixture.west.url(), fixture.east.server.url());
    fixture.action_as("dr", "postgres.catch_up", json!({ "url": url, "source": source })).verify().await?;
    fixture.east.server.restore().await?;
    fixture.east.start_agent().await?;
    eventually(WAIT_TIMEOUT, "the agent to notice the newer standby", async || {
        ensure!(fixture.east.log().contains("because west has WAL up to"), "{}", fixture.east.log());
        Ok(())
    })
    .await?;
    assert!(fixture.east.server.is_in_recovery().await?);
    Ok(())
}

#[tokio::test]
async fn only_writable_server_is_not_rejoined_to_a_fenced_one() -> Result<()> {
    let fixture = Fixture::start().await?;
    fixture.strand(1).await?;
    fixture.action_as("dr", "postgres.fence", json!({ "url": fixture.west.url() })).run().await?;
    let error = fixture.rejoin(true).run().await.expect_err("west is fenced");
    assert!(error.to_string().contains("is fenced"), "{error:#}");
    fixture.wait_until_writable().await
}

#[tokio::test]
async fn agent_serves_each_listed_service_and_reports_its_epoch() -> Result<()> {
    let mut fixture = Fixture::start().await?;
    let file = fixture.east.path("agent.toml");
    std::fs::write(&file, std::fs::read_to_string(&file)?.replace("[\"shop\"]", "['shop', 'billing']"))?;
    fixture.east.start_agent().await?;
    let address = |service: &str| fleet::merged(agent(&fixture.east, "east"), json!({ "service": service }));
    let fence = |service| {
        let params = json!({ "url": fixture.east.server.url(), "agent": address(service) });
        fixture.action_as("dr", "postgres.fence", params).at_epoch(9)
    };
    assert!(expect_refused(fence("other").apply().await, false)?.contains("agent of shop, billing in east"));
    expect_accepted(fence("billing").apply().await)?;

    let files = LocalFiles { stranded: None, vantage_tls: Some(fixture.certificates.files("dr")) };
    let clients = ProbeClients::system().with_apis(Arc::new(clients().with_local_files(files)));
    let context = ProbeContext::new(clients, WAIT_TIMEOUT);
    let probe = |service| -> Result<Arc<dyn AnyProbe>> {
        let kind: ProbeKind = serde_json::from_value(json!({ "agent": address(service) }))?;
        Ok(kind.build(&context)?.into())
    };
    assert_eq!(expect_facts(&probe("shop")?).await.epoch, Some(Epoch(9)));

    // Many more than the agent takes connections from one caller. The first sends the heartbeat that they share.
    let services = std::iter::once("other").chain(std::iter::repeat_n("billing", 100));
    let probes = services.map(probe).collect::<Result<Vec<_>>>()?;
    for _ in 0..3 {
        let observations = join_all(probes.iter().map(|probe| run_attempt(&**probe, WAIT_TIMEOUT))).await;
        assert_eq!(observations[0].cause().map(|cause| cause.kind), Some(CauseKind::LocalSettings));
        assert_eq!(observations[1..].iter().find(|observation| observation.health() != Health::Up), None);
    }
    Ok(())
}

async fn facts(server: &Postgres) -> Result<ProbeFacts> {
    let kind: ProbeKind = serde_json::from_value(json!({ "postgres": { "url": server.url() } }))?;
    Ok(expect_facts(&kind.build(&ProbeContext::new(ProbeClients::system(), WAIT_TIMEOUT))?.into()).await)
}

const FORCED_WRITE: &str =
    "BEGIN READ WRITE; SET LOCAL synchronous_commit = off; INSERT INTO writes VALUES (1); COMMIT";

#[tokio::test]
async fn no_client_passes_the_fence_and_a_promotion_lifts_it() -> Result<()> {
    let fixture = Fixture::start().await?;
    let east = &fixture.east.server;
    east.sql("CREATE ROLE app; ALTER ROLE app SET default_transaction_read_only = on").await?;
    east.sql(FORCED_WRITE).await?;
    fixture.fence().run().await.with_context(|| fixture.east.log())?;
    east.sql(FORCED_WRITE).await.expect_err("it is in recovery");
    fixture.catch_up().verify().await?;
    assert_eq!(fixture.west.value("SELECT count(*) FROM writes").await?, "1");

    let fenced = facts(east).await?;
    assert_eq!((fenced.role, fenced.read_only, fenced.epoch), (Some(Role::Primary), Some(true), Some(Epoch(5))));
    assert_eq!((fenced.offset, fenced.history.as_deref()), (facts(&fixture.west).await?.offset, Some("1")));
    assert!(!fenced.has(Symptom::Held));
    assert!(fixture.lift().not_ready_reasons().await.contains("former primary"));

    assert!(expect_refused(fixture.lift().at_epoch(4).apply().await, false)?.contains("epoch 5"));
    fixture.lift().run().await?;
    expect_done(fixture.lift().observe().await)?;
    assert_eq!(east.value("SHOW wal_keep_size").await?, "0");
    fixture.catch_up().verify().await.map(drop)
}

#[tokio::test]
async fn fence_by_sql_holds_commits_and_its_lift_keeps_them_synchronous() -> Result<()> {
    let fixture = Fixture::unguarded("").await?;
    let east = &fixture.east.server;
    east.sql("ALTER SYSTEM SET synchronous_standby_names = 'standby'").await?;
    east.sql("SELECT pg_reload_conf()").await?;
    east.wait_streaming("standby", "sync").await?;
    let fence = fixture.action_as("dr", "postgres.fence", json!({ "url": east.url(), "allow_standby": true }));
    let before = fence.run().await?;
    expect_accepted(fence.compensate(&before).await)?;
    east.wait_streaming("standby", "sync").await?;

    fence.run().await?;
    fixture.catch_up().verify().await?;
    let write = east.sql("BEGIN READ WRITE; INSERT INTO writes VALUES (1); COMMIT");
    tokio::time::timeout(std::time::Duration::from_secs(1), write).await.expect_err("no acknowledgement");
    assert_eq!(facts(east).await?.commits_hang, None, "a fence is no outage");
    fixture.lift().run().await?;
    east.wait_streaming("standby", "sync").await
}

#[tokio::test]
async fn hold_is_reported_and_ends_without_the_standby() -> Result<()> {
    let mut fixture = Fixture::start().await?;
    fixture.west.kill9();
    fixture.east.server.restart().await?;
    let held = facts(&fixture.east.server).await?;
    assert_eq!((held.role, held.read_only, held.has(Symptom::Held)), (Some(Role::Primary), Some(true), true));
    fixture.lift().run().await?;
    fixture.wait_until_writable().await
}

/// Stops the standby, and waits until the agent has noticed that its primary is alone.
async fn isolate(fixture: &mut Fixture) -> Result<()> {
    fixture.west.kill9();
    wait_for_log(fixture, "the server goes on taking writes").await
}

async fn wait_for_log(fixture: &Fixture, text: &str) -> Result<()> {
    eventually(WAIT_TIMEOUT, text, async || {
        ensure!(fixture.east.log().contains(text), "{}", fixture.east.log());
        Ok(())
    })
    .await
}

#[tokio::test]
async fn primary_that_was_alone_before_a_short_restart_goes_on_in_its_timeline() -> Result<()> {
    let mut fixture = Fixture::start().await?;
    isolate(&mut fixture).await?;
    fixture.east.server.sql("INSERT INTO writes VALUES (1)").await?;
    fixture.east.server.kill9();
    // The agent may stop the server again before the fixture has seen it answer.
    let _stopped = fixture.east.server.restart().await;
    fixture.wait_until_writable().await?;
    let east = &fixture.east.server;
    assert_eq!(east.value("SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)").await?, "00000001");
    assert_eq!(east.value("SELECT count(*) FROM writes WHERE id = 1").await?, "1");
    fixture.east.wait_until_guarded().await
}

#[tokio::test]
async fn server_is_started_and_held_if_its_agent_died_while_restarting_it() -> Result<()> {
    let hangs = "start = ['/bin/sleep', '60']";
    let mut fixture = Fixture::guarded(hangs).await?;
    isolate(&mut fixture).await?;
    fixture.east.server.kill9();
    let _stopped = fixture.east.server.restart().await;
    eventually(WAIT_TIMEOUT, "the restart without the guard", async || {
        ensure!(!fixture.east.server.data_dir().join("standby.signal").exists(), "{}", fixture.east.log());
        Ok(())
    })
    .await?;
    let config = fixture.east.path("agent.toml");
    std::fs::write(&config, std::fs::read_to_string(&config)?.replace(hangs, ""))?;
    fixture.east.start_agent().await?;
    wait_for_log(&fixture, "it stays read-only until every peer confirms").await?;
    fixture.west.restart().await?;
    fixture.wait_until_writable().await
}

#[tokio::test]
async fn primary_that_was_alone_stays_read_only_on_an_older_disk() -> Result<()> {
    let mut fixture = Fixture::start().await?;
    let (data, old_disk) = (fixture.east.server.data_dir(), fixture.east.path("old-disk"));
    fixture.east.signal_server(Signal::STOP)?;
    ensure!(std::process::Command::new("cp").arg("-a").arg(&data).arg(&old_disk).status()?.success());
    fixture.east.signal_server(Signal::CONT)?;
    fixture.east.server.sql("INSERT INTO writes VALUES (1)").await?;
    isolate(&mut fixture).await?;
    fixture.east.server.kill9();
    std::fs::remove_dir_all(&data)?;
    std::fs::rename(&old_disk, &data)?;
    fixture.east.server.restart().await?;
    wait_for_log(&fixture, "it stays read-only until every peer confirms").await?;
    assert!(fixture.east.server.is_in_recovery().await?);
    Ok(())
}

#[tokio::test]
async fn commits_still_wait_for_a_lost_standby_after_a_hold() -> Result<()> {
    let mut fixture = Fixture::start().await?;
    fixture.east.server.sql("ALTER SYSTEM SET synchronous_standby_names = 'standby'").await?;
    fixture.west.kill9();
    fixture.east.server.restart().await?;
    fixture.lift().run().await?;
    let east = &fixture.east.server;
    assert!(!east.is_in_recovery().await?);
    assert_eq!(east.value("SHOW synchronous_standby_names").await?, "standby");
    fixture.west.restart().await?;
    east.wait_streaming("standby", "sync").await
}

#[tokio::test]
async fn abandoned_target_with_the_same_history_is_saved_and_copied() -> Result<()> {
    rejoin_twin(None).await
}

/// A promoted standby has no list of the timelines that it began.
#[tokio::test]
async fn server_with_the_same_history_is_told_apart_by_its_wal() -> Result<()> {
    rejoin_twin(Some("ALTER SYSTEM SET failoverd.own_timelines = ''")).await
}

/// Rejoins a server that was promoted to the same timeline at the same position as its source, after `sql` ran there.
async fn rejoin_twin(sql: Option<&str>) -> Result<()> {
    let mut fixture = Fixture::start().await?;
    fixture.fence().run().await?;
    fixture.catch_up().verify().await?;
    fixture.west.promote().await?;
    fixture.west.sql("INSERT INTO writes VALUES (7)").await?;
    fixture.west.stop().await?;
    for _ in 0..2 {
        fixture.lift().run().await?;
        fixture.east.server.sql("CREATE TABLE IF NOT EXISTS filler AS SELECT generate_series(1, 10000)").await?;
        fixture.fence().at_epoch(6).run().await?;
    }
    fixture.lift().run().await?;
    if let Some(sql) = sql {
        fixture.east.server.sql(sql).await?;
        fixture.east.server.sql("SELECT pg_reload_conf()").await?;
    }
    let mut west = machine(Postgres::from_directory(&fixture.west.data_dir()).await?)?;
    west.configure("west", &fixture.certificates, &[("east", fixture.east.server.url())], "")?;
    west.start_agent().await?;
    let params = fleet::merged(
        fixture.rejoin_params(&west, "west", false),
        json!({ "source": fixture.east.server.url(), "peer": "east" }),
    );
    let (evidence, outputs) = complete(&fixture.action_as("dr", "postgres.rejoin", params), &west).await?;
    assert!(evidence.contains("new copy") && outputs["note"].contains("pg_ctl start -D"), "{evidence}");
    assert_eq!(west.server.value("SELECT count(*) FROM writes").await?, "0");
    Ok(())
}

#[tokio::test]
async fn standby_is_broken_unless_a_person_stopped_it_and_is_copied_if_its_wal_is_gone() -> Result<()> {
    let mut fixture = Fixture::start().await?;
    fixture.strand(0).await?;
    complete(&fixture.rejoin(false), &fixture.east).await?;
    assert!(!facts(&fixture.east.server).await?.has(Symptom::ReplicationBroken));
    fixture.east.kill9();
    for _ in 0..3 {
        fixture.west.sql("INSERT INTO writes VALUES (1); SELECT pg_switch_wal(); CHECKPOINT").await?;
    }
    fixture.west.stop().await?;
    fixture.east.server.restart().await?;
    fixture.east.start_agent().await?;
    let east = &fixture.east.server;
    assert!(facts(east).await?.has(Symptom::ReplicationBroken));
    east.sql("SELECT pg_wal_replay_pause()").await?;
    assert!(!facts(east).await?.has(Symptom::ReplicationBroken));
    east.sql("SELECT pg_wal_replay_resume()").await?;

    let started = east.value("SELECT pg_postmaster_start_time()").await?;
    fixture.rejoin(false).run().await.expect_err("the primary is away");
    assert_eq!(east.value("SELECT pg_postmaster_start_time()").await?, started);
    fixture.west.restart().await?;
    let (evidence, _) = complete(&fixture.rejoin(false), &fixture.east).await?;
    assert!(evidence.contains("new copy"), "{evidence}");
    Ok(())
}

#[tokio::test]
async fn rejoin_leaves_a_standby_running_whose_primary_is_lost() -> Result<()> {
    interrupt_rejoin("refused", async |fixture| fixture.west.stop().await).await
}

#[tokio::test]
async fn rejoin_leaves_a_standby_running_that_was_promoted() -> Result<()> {
    interrupt_rejoin("takes writes again", async |fixture| fixture.east.server.promote().await).await
}

#[tokio::test]
async fn rejoin_leaves_a_standby_running_whose_promotion_has_begun() -> Result<()> {
    let begin = async |fixture: &mut Fixture| {
        let mut settings =
            File::options().append(true).open(fixture.east.server.data_dir().join("postgresql.auto.conf"))?;
        Ok(writeln!(settings, "failoverd.epoch_6 = ''")?)
    };
    interrupt_rejoin("under epoch 6", begin).await
}

/// Lets `event` happen while a job waits for the stream of a standby. The job must fail for `reason`, without a restart.
async fn interrupt_rejoin(reason: &str, event: impl AsyncFnOnce(&mut Fixture) -> Result<()>) -> Result<()> {
    let mut fixture = Fixture::start().await?;
    fixture.strand(0).await?;
    complete(&fixture.rejoin(false), &fixture.east).await?;
    fixture.east.server.sql("ALTER SYSTEM SET primary_conninfo = ''").await?;
    fixture.east.server.sql("SELECT pg_reload_conf()").await?;
    let rejoin = fixture.rejoin(false);
    eventually(WAIT_TIMEOUT, "the end of the stream", async || expect_not_done(rejoin.observe().await)).await?;
    let started = fixture.east.server.value("SELECT pg_postmaster_start_time()").await?;

    // A new agent has an empty log.
    fixture.east.start_agent().await?;
    expect_accepted(rejoin.apply().await)?;
    wait_for_log(&fixture, "waiting for the standby to stream").await?;
    // The agent stands still, so that the event need not be quicker than its wait.
    fixture.east.signal(Signal::STOP)?;
    fixture.east.signal_server(Signal::CONT)?;
    event(&mut fixture).await?;
    fixture.east.signal(Signal::CONT)?;

    wait_for_log(&fixture, "the rejoin failed").await?;
    let log = fixture.east.log();
    assert!(log.contains(reason) && !log.contains("stopping the server"), "{log}");
    assert_eq!(fixture.east.server.value("SELECT pg_postmaster_start_time()").await?, started);
    Ok(())
}

#[tokio::test]
async fn finished_copy_is_not_repeated_because_the_start_fails() -> Result<()> {
    let mut fixture = Fixture::unguarded("start = ['/bin/false']").await?;
    fixture.west.promote().await?;
    fixture.east.server.stop().await?;
    std::fs::remove_dir_all(fixture.east.server.data_dir())?;
    for is_first in [true, false] {
        fixture.east.start_agent().await?;
        let error = fixture.rejoin(false).run().await.expect_err("it cannot start");
        assert!(error.to_string().contains("postgres.start"), "{error:#}");
        assert_matches!(fixture.rejoin(false).verify_once().await, Verified::Failed { .. });
        assert_eq!(fixture.east.log().contains("copying the primary"), is_first);
    }
    Ok(())
}

#[tokio::test]
async fn readiness_tries_the_way_back() -> Result<()> {
    let fixture = Fixture::start().await?;
    let promote = json!({ "url": fixture.west.url(), "service": "shop", "lift_fence": true });
    let (promote, rejoin) = (fixture.action_as("dr", "postgres.promote", promote), fixture.rejoin(false));
    assert_eq!(promote.not_ready_reasons().await + &rejoin.not_ready_reasons().await, "");
    let finds = async |step: &ActionUnderTest, problem: &str| {
        eventually(WAIT_TIMEOUT, problem, async || {
            let reasons = step.not_ready_reasons().await;
            ensure!(reasons.contains(problem), "{reasons}");
            Ok(())
        })
        .await
    };
    let file = fixture.west.data_dir().join("postgresql.conf");
    let settings = std::fs::read_to_string(&file)?;
    std::fs::write(&file, format!("{settings}default_transaction_read_only = on\n"))?;
    std::fs::write(fixture.west.data_dir().join("pg_hba.conf"), "host all all 127.0.0.1/32 scram-sha-256\n")?;
    fixture.west.sql("SELECT pg_reload_conf()").await?;
    finds(&promote, "would stay read-only").await?;
    finds(&promote, "pg_hba.conf").await?;
    finds(&rejoin, "refuses replication").await?;
    std::fs::write(&file, format!("{settings}work_men = 1\n"))?;
    finds(&promote, "nor restart").await?;
    std::fs::write(fixture.east.path("west.url"), fixture.west.url().replace("canary", "stale"))?;
    finds(&rejoin, "password authentication failed").await
}
