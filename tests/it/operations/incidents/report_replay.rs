//! The report and the replay of a real failover.

use anyhow::{Context, Result, ensure};
use failoverd::store::{inputs_path, read_segments};
use kernel::report::incident::Report;
use serde_json::Value;

use crate::operations::shop::{SOON, Shop, ShopOptions, assert_contains, stop};
use fleet::eventually;

/// Runs an approved failover, then lets the primary return.
async fn failover(shop: &Shop) -> Result<String> {
    shop.break_api();
    let incident = shop.wait_for_approval_request().await?;
    shop.run_ok(&["approve", incident.id.as_str(), "--yes"]).await?;
    shop.wait_for_run_end().await?;
    shop.heal_api();
    shop.wait_for_incident("the end of the incident", |incident| incident.closed.is_some()).await?;
    Ok(incident.id.to_string())
}

#[tokio::test]
async fn a_failover_is_reported_and_replayed_byte_for_byte() -> Result<()> {
    let token = "a-secret-that-nobody-writes-down";
    let extra_config = "[plans.failover.steps.tell]\nafter = [\"verify\"]\nhttp.request = { url = \"HOOKS/tell\", headers = { x-token = { env = \"TOKEN\" } }, idempotent = true }\nestimate = \"100ms\"\n";
    let mut shop = Shop::open(ShopOptions { mode: "approve", extra_config, ..ShopOptions::default() }).await?;
    shop.set_env("TOKEN", token);
    let mut daemon = shop.start().await?;
    let id = failover(&shop).await?;

    // Compare the running daemon's report with the one built from its journal after it stops.
    let live_report: Report = serde_json::from_value(shop.run_json(&["report", &id]).await?)?;
    assert_contains(
        &shop.run_ok(&["report", &id]).await?,
        &["## Action items", "approved", "| switch |", "## Votes and steps", "RTO"],
    );
    let page = shop.dir().join("report.html");
    shop.run_ok(&["report", &id, "--html", "--out", &page.display().to_string()]).await?;
    let page = std::fs::read_to_string(page)?;
    assert_contains(&page, &["<svg", "Five whys", "http.request", "met</em>"]);
    assert_contains(
        &shop.run_failing(1, &["report", "INC-20200101-001"]).await?,
        &["there is no incident INC-20200101-001"],
    );
    ensure!(shop.command(&["replay", &id]).run(SOON).await?.status.success(), "while it runs");
    stop(&mut daemon).await?;
    let stored_report: Report = serde_json::from_value(shop.run_json(&["report", &id, "--state"]).await?)?;
    assert_eq!(live_report, stored_report, "the same journal");
    assert_contains(&shop.run_failing(4, &["report", &id]).await?, &["--state"]);

    let replay = shop.run_json(&["replay", &id]).await?;
    assert_eq!(replay["same"], Value::Bool(true), "{replay}");
    ensure!(replay["segments"][0]["played"]["decisions"].as_u64() >= Some(3), "{replay}");
    assert_contains(&shop.run_ok(&["replay", &id]).await?, &["come out the same, byte for byte"]);

    // The recording contains no secret.
    let segments = read_segments(&inputs_path(&shop.state()))?;
    let segment = segments.last().context("a segment")?;
    let bytes = std::fs::read(&segment.path)?;
    ensure!(!bytes.windows(token.len()).any(|part| part == token.as_bytes()), "the secret is in the recording");

    // Tamper with one byte.
    let mut changed = bytes.clone();
    let index = bytes.len() / 2;
    changed[index] ^= 1;
    std::fs::write(&segment.path, &changed)?;
    assert_contains(&shop.run_failing(1, &["replay", &id]).await?, &["was changed"]);
    std::fs::write(&segment.path, &bytes)?;

    // Simulate a different engine: other settings in the checkpoint, with valid checksums.
    std::fs::write(&segment.path, with_other_settings(segment)?)?;
    let other = shop.command(&["replay", &id, "--json"]).run(SOON).await?;
    assert_eq!(other.status.code(), Some(1), "{}", other.stdout);
    let other: Value = serde_json::from_str(&other.stdout)?;
    let difference = &other["segments"][0]["played"]["difference"];
    ensure!(difference["record"].is_u64(), "it is not located: {other}");
    assert_contains(&difference.to_string(), &["P0", "P9"]);
    Ok(())
}

/// Returns the segment as an engine with a different severity would have written it.
fn with_other_settings(segment: &failoverd::store::Segment) -> Result<Vec<u8>> {
    let blocks = segment.read()?.context("whole")?;
    let checkpoint = String::from_utf8(blocks.checkpoint)?;
    ensure!(checkpoint.contains("\"severity\":\"P0\""), "{checkpoint}");
    let dir = tempfile::tempdir()?;
    let mut writer = failoverd::store::InputsWriter::open(dir.path(), std::time::Duration::from_secs(60), u64::MAX)?;
    writer.start_segment(checkpoint.replace("\"severity\":\"P0\"", "\"severity\":\"P9\"").as_bytes())?;
    writer.write(&blocks.rest)?;
    Ok(std::fs::read(&read_segments(dir.path())?[0].path)?)
}

#[tokio::test]
async fn replay_spans_a_crash_and_restart() -> Result<()> {
    let shop = Shop::open(ShopOptions { mode: "approve", ..ShopOptions::default() }).await?;
    let mut daemon = shop.start().await?;
    shop.break_api();
    let incident = shop.wait_for_approval_request().await?;
    // The recording is written after the journal, by another thread.
    eventually(SOON, "the request to be recorded", async || shop.run_json(&["replay", incident.id.as_str()]).await)
        .await?;
    daemon.kill9();
    daemon.wait_exit(SOON).await?;
    let mut daemon = shop.start_unchecked().await?;
    shop.run_ok(&["approve", incident.id.as_str(), "--yes"]).await?;
    shop.wait_for_run_end().await?;
    shop.heal_api();
    shop.wait_for_incident("the end of the incident", |incident| incident.closed.is_some()).await?;
    eventually(SOON, "both lives to be played", async || {
        let replay = shop.run_json(&["replay", incident.id.as_str()]).await?;
        ensure!(replay["segments"].as_array().is_some_and(|segments| segments.len() == 2), "{replay}");
        Ok(())
    })
    .await?;
    stop(&mut daemon).await?;
    Ok(())
}

#[tokio::test]
async fn replay_spans_a_reload_and_recording_can_be_disabled() -> Result<()> {
    let shop = Shop::open(ShopOptions { mode: "approve", ..ShopOptions::default() }).await?;
    let mut daemon = shop.start().await?;
    shop.break_api();
    let incident = shop.wait_for_approval_request().await?;
    let extra_config = "[probes.aaa]\nhttp = { url = \"HOOKS/aaa\" }\n";
    shop.configure(ShopOptions { mode: "approve", extra_config, ..ShopOptions::default() })?;
    daemon.signal(rustix::process::Signal::HUP)?;
    shop.wait_for_status("the new probe", |status| status.probes.iter().any(|probe| probe.name.as_str() == "aaa"))
        .await?;
    shop.run_ok(&["deny", incident.id.as_str()]).await?;
    shop.heal_api();
    shop.wait_for_incident("the end of the incident", |incident| incident.closed.is_some()).await?;
    stop(&mut daemon).await?;
    let replay = shop.run_json(&["replay", incident.id.as_str()]).await?;
    ensure!(replay["segments"].as_array().is_some_and(|segments| segments.len() == 2), "{replay}");

    let unrecorded =
        Shop::open(ShopOptions { extra_config: "[recording]\nkeep = \"0s\"\n", ..ShopOptions::default() }).await?;
    let mut daemon = unrecorded.start().await?;
    stop(&mut daemon).await?;
    ensure!(!inputs_path(&unrecorded.state()).exists(), "something was recorded");
    Ok(())
}
