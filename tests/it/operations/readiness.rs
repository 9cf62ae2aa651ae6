//! `failoverd readiness` on a running daemon.

use std::os::unix::fs::PermissionsExt;

use anyhow::{Result, ensure};

use super::shop::{SOON, Shop, ShopOptions, assert_contains, stop};
use fleet::eventually;

fn write_script(shop: &Shop, text: &str) -> Result<()> {
    let path = shop.dir().join("prepare.sh");
    std::fs::write(&path, text)?;
    Ok(std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755))?)
}

/// Returns the shop's plan with a program in place of its first request.
fn plan_with_script(shop: &Shop) -> String {
    let program = format!("exec.run = {{ argv = [\"{}/prepare.sh\"], idempotent = true }}", shop.dir().display());
    super::shop::PLAN.replace("http.request = { url = \"HOOKS/prepare\", idempotent = true }", &program)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn notifies_once_and_reports_drift_across_restart() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    shop.configure(ShopOptions { plan: &plan_with_script(&shop), ..ShopOptions::default() })?;
    write_script(&shop, "#!/bin/sh\n")?;
    let mut daemon = shop.start().await?;
    shop.run_failing(6, &["readiness"]).await?;
    let text = shop.run_ok(&["readiness", "--now", "--verbose"]).await?;
    assert_contains(&text, &["failover  ready", "prepare", "prepare.sh", "switch", "serves", "probe backup"]);

    std::fs::remove_file(shop.dir().join("prepare.sh"))?;
    for _ in 0..2 {
        shop.run_failing(5, &["readiness", "failover", "--now"]).await?;
    }
    shop.wait_for_notice("plan failover is not ready: prepare: ").await?;
    let notice_count = shop.notices().iter().filter(|subject| subject.contains("not ready")).count();
    ensure!(notice_count == 1, "told {notice_count} times");
    assert_contains(&shop.run_ok(&["status"]).await?, &["plan failover: NOT READY", "prepare.sh"]);
    eventually(SOON, "the metrics", async || {
        let (_, metrics) = shop.get("/metrics").await?;
        for line in [
            "failoverd_readiness{plan=\"failover\",verdict=\"not_ready\"} 1",
            "failoverd_readiness{plan=\"failover\",verdict=\"ready\"} 0",
            "failoverd_readiness_findings{plan=\"failover\",verdict=\"not_ready\"} 1",
        ] {
            ensure!(metrics.contains(line), "{line}:\n{metrics}");
        }
        Ok(())
    })
    .await?;
    stop(&mut daemon).await?;

    // The last good evaluation and the notification state survive a restart.
    let mut daemon = shop.start().await?;
    let output = shop.run(&["readiness", "--now"]).await?;
    ensure!(output.status.code() == Some(5), "{output:?}");
    assert_contains(&output.stdout, &["NOT READY", "Changes since", "- prepare: ", "prepare.sh: bytes: 10"]);
    let local = shop.run(&["readiness", "--local"]).await?;
    ensure!(local.status.code() == Some(5), "{local:?}");
    assert_contains(&local.stdout, &["- prepare: ", "checked by the daemon's probe backup"]);
    write_script(&shop, "#!/bin/sh\nexit 0\n")?;
    assert_contains(
        &shop.run_ok(&["readiness", "--now", "--verbose"]).await?,
        &["failover  ready", "+ prepare: ", "bytes: 17"],
    );
    shop.wait_for_notice("plan failover is ready again").await?;
    let notice_count = shop.notices().iter().filter(|subject| subject.contains("not ready")).count();
    ensure!(notice_count == 1, "told {notice_count} times");
    ensure!(shop.hooks.recorded_requests().is_empty(), "a request was made: {:?}", shop.hooks.recorded_requests());
    let json = shop.run_json(&["readiness", "failover"]).await?;
    ensure!(
        json[0]["verdict"] == "ready" && json[0]["steps"][0]["looked"]["found"][0]["aspect"] == "exists",
        "{json:#}"
    );
    stop(&mut daemon).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn checks_automatically_after_start_and_reload() -> Result<()> {
    let mut shop = Shop::open(ShopOptions::default()).await?;
    shop.set_env("FAILOVERD__READINESS__EVERY", "1h");
    let mut daemon = shop.start().await?;
    shop.wait_for_status("the first look", |status| status.readiness.iter().any(|plan| plan.verdict.name() == "ready"))
        .await?;
    let other = super::shop::PLAN.replace("HOOKS/switch", "http://127.0.0.1:9/switch");
    shop.configure(ShopOptions { plan: &other, ..ShopOptions::default() })?;
    daemon.signal(rustix::process::Signal::HUP)?;
    shop.wait_for_status("the look at the new plan", |status| {
        status.readiness.iter().any(|plan| plan.verdict.reason().contains("does not serve"))
    })
    .await
    .map(drop)
}
