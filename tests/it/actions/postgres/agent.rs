//! `failoverd agent`, and the actions that use it.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use kernel::model::{Epoch, Outputs};
use providers::ProbeKind;
use providers::sdk::clients::LocalFiles;
use providers::sdk::prober::{ProbeClients, ProbeContext};
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::actions::{
    ActionUnderTest, WAIT_TIMEOUT, clients, expect_accepted, expect_done, expect_impossible, expect_refused,
};
use crate::fleet::servers::postgres::{PgOptions, Postgres, StandbyOptions};
use crate::fleet::two_way::agent::{Certificates, Machine};
use crate::fleet::{eventually, scratch_dir};
use crate::probes::expect_facts;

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
        let dir = scratch_dir("agent")?;
        let certificates = Certificates::create(dir.path())?;
        let primary = Postgres::primary(PgOptions::default()).await?;
        primary.sql("CREATE TABLE writes (id int)").await?;
        let west = primary.standby(StandbyOptions::default()).await?;
        let mut east = machine(primary)?;
        east.configure("east", &certificates, &[("west", west.url())], "")?;
        east.start_agent().await?;
        east.wait_until_guarded().await?;
        Ok(Self { east, west, certificates, _dir: dir })
    }

    fn action_as(&self, caller: &str, kind: &str, params: Value) -> ActionUnderTest {
        let files = LocalFiles { stranded: None, vantage_tls: Some(self.certificates.files(caller)) };
        ActionUnderTest::new(kind, params, &Arc::new(clients().with_local_files(files)))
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
async fn standby_of_a_third_region_is_only_repointed() -> Result<()> {
    let mut fixture = Fixture::start().await?;
    let options = StandbyOptions { name: Some("third".into()), ..StandbyOptions::default() };
    let mut third = machine(fixture.east.server.standby(options).await?)?;
    let peers = [("east", fixture.east.server.url()), ("west", fixture.west.url())];
    third.configure("third", &fixture.certificates, &peers, "")?;
    third.start_agent().await?;
    third.server.stop().await?;
    let restart = json!({ "source": fixture.east.server.url(), "peer": "east" });
    let restart = crate::fleet::merged(fixture.rejoin_params(&third, "third", false), restart);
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
    eventually(WAIT_TIMEOUT, "the agent to notice the new primary", async || {
        ensure!(fixture.east.log().contains("another region has taken over"), "{}", fixture.east.log());
        Ok(())
    })
    .await?;
    assert!(fixture.east.server.is_in_recovery().await?);
    let (evidence, _) = complete(&fixture.rejoin(false), &fixture.east).await?;
    assert!(!evidence.contains("new copy"), "{evidence}{}", fixture.east.log());
    Ok(())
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
    assert!(fence.verify().await?.contains("stopped"));
    // Reap the killed server, which is a child of this test.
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
    let other_peer =
        fixture.action_as("dr", "postgres.rejoin", crate::fleet::merged(params, json!({ "peer": "north" })));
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
    std::fs::write(&file, std::fs::read_to_string(&file)?.replace("'shop'", "['shop', 'billing']"))?;
    fixture.east.start_agent().await?;
    let address = |service: &str| crate::fleet::merged(agent(&fixture.east, "east"), json!({ "service": service }));
    let fence = |service| {
        let params = json!({ "url": fixture.east.server.url(), "agent": address(service) });
        fixture.action_as("dr", "postgres.fence", params).at_epoch(9)
    };
    assert!(expect_refused(fence("other").apply().await, false)?.contains("agent of shop, billing in east"));
    expect_accepted(fence("billing").apply().await)?;

    let files = LocalFiles { stranded: None, vantage_tls: Some(fixture.certificates.files("dr")) };
    let clients = ProbeClients::system().with_apis(Arc::new(clients().with_local_files(files)));
    let kind: ProbeKind = serde_json::from_value(json!({ "agent": address("shop") }))?;
    let probe = kind.build(&ProbeContext::new(clients, WAIT_TIMEOUT))?.into();
    assert_eq!(expect_facts(&probe).await.epoch(), Some(Epoch(9)));
    Ok(())
}
