//! Patroni 3 and 4, on two real clusters with their own etcd.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use kernel::model::{Epoch, Role};
use providers::ProbeKind;
use providers::sdk::prober::{ProbeClients, ProbeContext, run_attempt};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use super::BINARY;
use crate::actions::{ActionUnderTest, WAIT_TIMEOUT, clients, expect_accepted, expect_impossible, expect_not_done};
use crate::probes::marks::only_independent_daemons_notice_each_other;
use fleet::eventually;
use fleet::servers::patroni::Version;
use fleet::servers::postgres::query;
use fleet::two_way::campaign;
use fleet::two_way::database::Fault;
use fleet::two_way::patroni::{Boot, PatroniPair};

async fn run(version: Version, boot: Boot, faults: &[Fault], switchovers: usize) -> Result<()> {
    campaign::run(BINARY, Box::new(PatroniPair::start(version, boot).await?), faults, switchovers).await
}

#[tokio::test]
async fn patroni_4_is_lost_and_switched_back() -> Result<()> {
    run(Version::Four, Boot::EtcdFirst, &[Fault::SilentLink], 1).await
}

#[tokio::test]
#[ignore = "make faults"]
async fn patroni_3_is_lost_and_switched_over() -> Result<()> {
    run(Version::Three, Boot::EtcdFirst, &[Fault::SilentLink], 2).await
}

#[tokio::test]
#[ignore = "make faults"]
async fn patroni_4_meets_each_fault_in_both_directions() -> Result<()> {
    run(Version::Four, Boot::NetworkLast, &campaign::faults(10), 2).await
}

#[tokio::test]
#[ignore = "make faults"]
async fn patroni_3_meets_each_fault_in_both_directions() -> Result<()> {
    run(Version::Three, Boot::NetworkLast, &campaign::faults(10), 2).await
}

fn cluster_table(pair: &PatroniPair, region: usize) -> Value {
    let members = pair.clusters[region].members.iter();
    let api: Vec<String> = members.map(|member| format!("http://{}", member.api_entry.addr())).collect();
    json!({ "api": api, "config_file": pair.ctl_file })
}

#[tokio::test]
async fn silent_standby_does_not_hold_up_a_demotion() -> Result<()> {
    let pair = PatroniPair::start(Version::Four, Boot::EtcdFirst).await?;
    let ([east, west], clients) = (&pair.clusters, Arc::new(clients()));
    let primary = east.leader().await?.url();
    // The shutdown would wait for ever.
    query(&primary, "ALTER SYSTEM SET wal_sender_timeout = 0").await?;
    query(&primary, "SELECT pg_reload_conf()").await?;
    let standby = west.leader().await?.url();
    let receiver = eventually(WAIT_TIMEOUT, "the stream", async || {
        let rows = query(&standby, "SELECT pid FROM pg_stat_wal_receiver WHERE status = 'streaming'").await?;
        let pid = rows.concat().pop().flatten().context("it does not stream")?;
        Pid::from_raw(pid.parse()?).context("no process")
    })
    .await?;
    kill_process(receiver, Signal::STOP)?;
    query(&primary, "INSERT INTO writes VALUES (1)").await?;

    let fence = async |demote: bool| {
        let parameters = json!({ "cluster": cluster_table(&pair, 0), "demote": demote });
        ActionUnderTest::new("patroni.fence", parameters, &clients).run().await
    };
    let demoted = fence(false).await.and(fence(true).await);
    kill_process(receiver, Signal::CONT)?;
    demoted.map(drop)
}

#[tokio::test]
async fn promotion_removes_a_fence_that_patroni_has_left_in_its_file() -> Result<()> {
    let pair = PatroniPair::start(Version::Four, Boot::EtcdFirst).await?;
    let standby = pair.clusters[1].leader().await?.url();
    query(&standby, "COPY (SELECT 'default_transaction_read_only = on') TO PROGRAM 'cat >> postgresql.conf'").await?;
    query(&standby, "SELECT pg_reload_conf()").await?;
    let parameters = json!({ "cluster": cluster_table(&pair, 1) });
    let promote = ActionUnderTest::new("patroni.promote", parameters, &Arc::new(clients()));
    let error = promote.run().await.err().context("the first attempt has not found the setting")?;
    ensure!(format!("{error:#}").contains("has kept the setting"), "{error:#}");
    expect_not_done(promote.observe().await)?;
    expect_accepted(promote.apply().await)?;
    eventually(WAIT_TIMEOUT, "the reload", async || promote.verify().await).await?;
    query(&standby, "INSERT INTO writes VALUES (1)").await.map(drop)
}

#[tokio::test]
#[ignore = "make faults"]
async fn patroni_fence_outlasts_a_local_failover_and_a_paused_cluster_is_promoted() -> Result<()> {
    let pair = PatroniPair::start(Version::Four, Boot::EtcdFirst).await?;
    let ([east, west], clients) = (&pair.clusters, Arc::new(clients()));
    let action = |kind: &str, parameters: Value| ActionUnderTest::new(kind, parameters, &clients);
    let kind: ProbeKind = serde_json::from_value(json!({ "patroni": { "cluster": cluster_table(&pair, 0) } }))?;
    let probe = kind.build(&ProbeContext::new(ProbeClients::system(), WAIT_TIMEOUT))?;
    let wait_for_primary = async |is_read_only: bool, epoch: u64| {
        let check = async || {
            let observation = run_attempt(&*probe, WAIT_TIMEOUT).await;
            let facts = observation.facts().with_context(|| format!("{observation:?}"))?;
            ensure!((facts.role, facts.read_only) == (Some(Role::Primary), Some(is_read_only)), "{facts:?}");
            ensure!(facts.epoch == Some(Epoch(epoch)) && facts.identity().is_some(), "{facts:?}");
            Ok(())
        };
        east.wait_for("the probe to find the primary", check).await
    };
    wait_for_primary(false, 0).await?;
    only_independent_daemons_notice_each_other(&json!({ "patroni": { "cluster": cluster_table(&pair, 1) } })).await?;

    let fence = action("patroni.fence", json!({ "cluster": cluster_table(&pair, 0) }));
    assert_eq!(fence.not_ready_reasons().await, "");
    let before = fence.run().await?;
    let switchover = json!({ "leader": "east0", "candidate": "east1" });
    east.wait_for("a local switchover", async || east.call(reqwest::Method::POST, "/switchover", &switchover).await)
        .await?;
    wait_for_primary(true, 5).await?;
    let insert = "INSERT INTO writes VALUES (1)";
    ensure!(query(&east.members[1].url(), insert).await.is_err(), "the next leader takes writes");
    fence.compensate(&before).await?;
    wait_for_primary(false, 5).await?;

    // A demoted cluster is a fenced primary, and its standby follows it again once that is lifted.
    let own = json!({ "cluster": cluster_table(&pair, 0) });
    let writable = crate::probes::expect_facts(&crate::probes::build_probe(json!({ "patroni": own }))).await;
    action("patroni.fence", json!({ "cluster": own["cluster"], "demote": true })).run().await?;
    wait_for_primary(true, 5).await?;
    let fenced = run_attempt(&*probe, WAIT_TIMEOUT).await.facts().cloned().context("no facts")?;
    ensure!(fenced.offset >= writable.offset, "{fenced:?} {writable:?}");
    action("patroni.promote", own.clone()).at_epoch(6).run().await?;
    wait_for_primary(false, 6).await?;
    action("patroni.catch_up", json!({ "cluster": cluster_table(&pair, 1), "source": own["cluster"] }))
        .verify()
        .await?;
    query(&east.leader().await?.url(), "ALTER SYSTEM SET default_transaction_read_only = off").await?;
    assert!(fence.not_ready_reasons().await.contains("overrides Patroni"));

    west.patch(&json!({ "pause": true })).await?;
    let planned = action("patroni.promote", json!({ "cluster": cluster_table(&pair, 1), "resume": false }));
    ensure!(expect_impossible(planned.observe().await)?.contains("patronictl resume"));
    let promote = action("patroni.promote", json!({ "cluster": cluster_table(&pair, 1) }));
    promote.run().await?;
    query(&west.leader().await?.url(), insert).await.map(drop)
}
