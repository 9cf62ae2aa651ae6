//! `health_switch.set`, observed over HTTP as a health checker would.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Result, ensure};
use failoverd::api::health_switch::{SwitchLookup, router};
use kernel::model::Verified;
use providers::health_switch::client::{Switches, read};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{
    ActionUnderTest, clients, expect_accepted, expect_done, expect_impossible, expect_not_done, expect_refused,
};
use fleet::scratch_dir;
use fleet::serve_at_url;

/// Serves the endpoint as the daemon does, except that it rereads the switches on every request. Each call simulates a
/// restart: no state is carried over.
async fn serve(directory: &Path) -> Result<String> {
    let switches = Switches::new(directory.to_owned(), BTreeMap::from([("east".into(), true)]));
    let lookup: SwitchLookup = Arc::new(move |name| {
        switches.refresh();
        switches.state(name)
    });
    Ok(serve_at_url(router(lookup)).await? + "/health/east")
}

/// Returns the HTTP status that curl, an independent client, gets.
async fn curl(url: &str) -> Result<String> {
    let mut curl = fleet::child::command("curl");
    curl.args(["-s", "-o", "/dev/null", "-w", "%{http_code}", "--max-time", "5", url]);
    fleet::child::run(curl, super::WAIT_TIMEOUT).await
}

fn set_action(directory: &TempDir, on: bool, url: &str) -> ActionUnderTest {
    let params: Value = json!({ "name": "east", "on": on, "directory": directory.path(), "url": url });
    ActionUnderTest::new("health_switch.set", params, &Arc::new(clients()))
}

#[tokio::test]
async fn switch_persists_across_restart() -> Result<()> {
    let dir = scratch_dir("switches")?;
    let url = serve(dir.path()).await?;
    assert_eq!(curl(&url).await?, "200", "its default");
    let off = set_action(&dir, false, &url);
    let prior_state = off.run().await?;
    assert_eq!(curl(&url).await?, "503");
    expect_done(off.observe().await)?;
    assert_eq!(off.permits.request_count(), 1);
    let restarted_url = serve(dir.path()).await?;
    assert_eq!(curl(&restarted_url).await?, "503", "after a restart");
    let setting = read(dir.path(), "east")?.expect("a setting");
    assert_eq!((setting.on, setting.epoch, setting.run.as_deref()), (false, 5, Some("RUN-20261101-001")));
    expect_accepted(off.compensate(&prior_state).await)?;
    assert_eq!(curl(&restarted_url).await?, "200");
    Ok(())
}

#[tokio::test]
async fn older_epoch_is_fenced_and_newer_epoch_is_recorded() -> Result<()> {
    let dir = scratch_dir("switches")?;
    let url = serve(dir.path()).await?;
    set_action(&dir, false, &url).run().await?;
    let older = set_action(&dir, true, &url).at_epoch(4);
    ensure!(expect_impossible(older.observe().await)?.starts_with("fenced by epoch 5"), "observe");
    ensure!(expect_refused(older.apply().await, false)?.starts_with("fenced by epoch 5"), "apply");
    set_action(&dir, true, &url).overtaken().apply().await.expect_err("overtaken");
    assert_eq!(curl(&url).await?, "503");
    let newer = set_action(&dir, false, &url).at_epoch(6);
    expect_not_done(newer.observe().await)?;
    newer.run().await?;
    assert_eq!(read(dir.path(), "east")?.expect("a setting").epoch, 6);
    Ok(())
}

#[tokio::test]
async fn mismatching_endpoint_fails_verification() -> Result<()> {
    let (dir, other) = (scratch_dir("switches")?, scratch_dir("switches")?);
    let url = serve(other.path()).await?;
    let off = set_action(&dir, false, &url);
    expect_accepted(off.apply().await)?;
    let Verified::NotYet { evidence } = off.verify_once().await else { anyhow::bail!("another directory is served") };
    ensure!(evidence.contains("answers 200, not 503"), "{evidence}");
    std::fs::write(dir.path().join("east.json"), "no setting")?;
    ensure!(expect_impossible(off.observe().await)?.contains("correct it"), "what is not ours");
    expect_refused(off.apply().await, false)?;
    Ok(())
}

#[tokio::test]
async fn route_probe_reads_the_stored_setting_or_else_the_initial_one() -> Result<()> {
    let dir = scratch_dir("switches")?;
    let url = serve(dir.path()).await?;
    let [on, off] = [true, false].map(|initial| set_action(&dir, initial, &url));
    assert_eq!([on.traffic().await, off.traffic().await], ["routed, epoch 0", "not routed, epoch 0"]);
    off.run().await?;
    assert_eq!(on.traffic().await, "not routed, epoch 5");
    std::fs::write(dir.path().join("east.json"), "{")?;
    assert_eq!(on.traffic().await, "unknown");
    std::fs::remove_file(dir.path().join("east.json"))?;
    assert_eq!(on.traffic().await, "unknown");
    Ok(())
}
