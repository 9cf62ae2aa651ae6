//! Route 53 under its rate limit: steps are batched into shared calls, and a lost change is sent again.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use failoverd::api::client::Client;
use futures::future::join_all;
use kernel::model::RunResult;
use providers::sdk::clients::Clients;
use providers::sdk::config::Limits;
use serde_json::json;

use crate::actions::{ActionUnderTest, WAIT_TIMEOUT, expect_accepted, expect_refused};
use fleet::aws::api::record_xml;
use fleet::aws::moto::{Fault, FaultKind, HOLD, Moto};
use fleet::process::Failoverd;
use fleet::{eventually, scratch_dir};

const CHANGE_RECORDS: &str = "ChangeResourceRecordSets";

fn record_name(number: usize) -> String {
    format!("s{number}.shop.example")
}

/// Creates a zone with `records` records, and clients with the default rate limit.
async fn setup_zone(records: usize) -> Result<(Moto, String, Arc<Clients>)> {
    let moto = Moto::start().await?;
    moto.set_delay("route53_insync", Duration::ZERO).await?;
    let zone = moto.create_zone("shop.example").await?;
    let sets: Vec<String> = (0..records).map(|number| record_xml(&record_name(number), "A", 60, "192.0.2.1")).collect();
    moto.change_records(&zone, &sets.iter().map(|set| ("CREATE", set.as_str())).collect::<Vec<_>>()).await?;
    moto.clear_calls().await?;
    let clients = crate::actions::with_aws_endpoint(Clients::new(&Limits::default()), moto.port());
    Ok((moto, zone, clients))
}

fn upsert_action(zone: &str, name: &str, clients: &Arc<Clients>) -> ActionUnderTest {
    ActionUnderTest::new(
        "route53.upsert_alias",
        json!({ "zone": zone, "name": name, "values": ["192.0.2.2"] }),
        clients,
    )
}

async fn moved_count(moto: &Moto, zone: &str) -> Result<usize> {
    Ok(moto.state().await?["route53"][zone]["records"].to_string().matches("192.0.2.2").count())
}

#[tokio::test]
async fn hundred_records_move_in_a_few_calls() -> Result<()> {
    let (moto, zone, clients) = setup_zone(100).await?;
    let steps: Vec<ActionUnderTest> =
        (0..100).map(|number| upsert_action(&zone, &record_name(number), &clients)).collect();
    join_all(steps.iter().map(ActionUnderTest::run)).await.into_iter().collect::<Result<Vec<_>>>()?;
    assert_eq!(moved_count(&moto, &zone).await?, 100);
    ensure!(steps.iter().all(|step| step.permits.request_count() == 1), "each step needs its own permit");
    // Without batching, the steps would make 500 calls.
    let calls = moto.calls().await?.len();
    ensure!(calls <= 60, "{calls} calls");
    Ok(())
}

#[tokio::test]
async fn step_that_is_refused_or_overtaken_does_not_affect_its_batch() -> Result<()> {
    let (moto, zone, clients) = setup_zone(12).await?;
    let mut steps: Vec<ActionUnderTest> =
        (0..11).map(|number| upsert_action(&zone, &record_name(number), &clients)).collect();
    steps.push(upsert_action(&zone, &record_name(11), &clients).overtaken());
    moto.inject_fault(Fault::error(400, "InvalidChangeBatch").action(CHANGE_RECORDS).contains(">s10.")).await?;
    let mut outcomes = join_all(steps.iter().map(ActionUnderTest::apply)).await;
    ensure!(outcomes.pop().is_some_and(|overtaken| overtaken.is_err()));
    expect_refused(outcomes.remove(10), false)?;
    outcomes.into_iter().map(expect_accepted).collect::<Result<Vec<_>>>()?;
    assert_eq!(moved_count(&moto, &zone).await?, 10);
    Ok(())
}

/// Simulates an IAM policy with one statement per record name.
#[tokio::test]
async fn denied_batch_falls_back_to_single_changes() -> Result<()> {
    let (moto, zone, clients) = setup_zone(10).await?;
    let denial =
        moto.inject_fault(Fault::new(FaultKind::AccessDenied).action(CHANGE_RECORDS).contains(" steps<")).await?;
    let steps: Vec<ActionUnderTest> =
        (0..10).map(|number| upsert_action(&zone, &record_name(number), &clients)).collect();
    join_all(steps.iter().map(ActionUnderTest::apply))
        .await
        .into_iter()
        .map(expect_accepted)
        .collect::<Result<Vec<_>>>()?;
    ensure!(moto.fault_hits(denial).await? > 0, "no batch was tried");
    assert_eq!(moved_count(&moto, &zone).await?, 10);
    Ok(())
}

#[tokio::test]
async fn change_lost_in_accelerated_recovery_is_resent() -> Result<()> {
    let (moto, zone, _) = setup_zone(1).await?;
    moto.set_delay("route53_insync", HOLD).await?;
    let dir = scratch_dir("recovery")?;
    let config = dir.path().join("failoverd.toml");
    let plan = format!(
        "[plans.move]\nrto = \"15m\"\n[plans.move.steps.route]\n\
         route53.upsert_alias = {{ zone = \"{zone}\", name = \"s0.shop.example\", values = [\"192.0.2.2\"] }}\n"
    );
    crate::actions::write_config(dir.path(), &plan)?;
    let program = |args: &[&str]| {
        Failoverd::new(env!("CARGO_BIN_EXE_failoverd")).args(args).arg("--config").arg(&config).envs(moto.env())
    };
    let _daemon = program(&["run"]).start()?;
    let client = Client::new(&dir.path().join("failoverd.sock"))?;
    eventually(WAIT_TIMEOUT, "failoverd to answer", async || Ok(client.status().await.map(drop)?)).await?;
    program(&["execute", "move", "--yes", "--anyway"]).run(WAIT_TIMEOUT).await?;
    eventually(WAIT_TIMEOUT, "the change to be pending", async || {
        ensure!(!moto.calls_of("GetChange").await?.is_empty(), "not yet");
        Ok(())
    })
    .await?;
    moto.control("/_route53_recovery", &json!({})).await?;
    moto.set_delay("route53_insync", Duration::ZERO).await?;
    eventually(WAIT_TIMEOUT, "the run to be done", async || {
        ensure!(client.runs().await?.iter().any(|run| run.result == Some(RunResult::Done)), "not yet");
        Ok(())
    })
    .await?;
    assert_eq!((moved_count(&moto, &zone).await?, moto.calls_of(CHANGE_RECORDS).await?.len()), (1, 2));
    Ok(())
}
