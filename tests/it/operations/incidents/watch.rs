//! `failoverd watch`, started before the run that it shows.

use anyhow::{Context, Result};
use kernel::report::view::StepStateView;

use crate::operations::shop::{SOON, Shop, ShopOptions, assert_contains};
use fleet::eventually;

#[tokio::test]
async fn watch_started_before_outage_shows_the_run() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let _daemon = shop.start().await?;
    let mut lines = shop.command(&["watch", "--until-run-ends"]).start()?;
    let mut json = shop.command(&["watch", "--until-run-ends", "--json"]).start()?;
    eventually(SOON, "the first view", async || {
        anyhow::ensure!(
            lines.stdout().contains("waiting for the next one") && !json.stdout().is_empty(),
            "nothing yet"
        );
        Ok(())
    })
    .await?;
    shop.hooks.hold("/switch");
    shop.break_api();
    shop.wait_for_step("switch", StepStateView::Applying).await?;
    eventually(SOON, "the step in the watch", async || {
        lines.stdout().contains("step switch applying").then_some(()).context("it is not there")
    })
    .await?;
    assert!(lines.is_running() && json.is_running(), "they end with the run, not before it");
    shop.hooks.release("/switch");
    assert!(lines.wait_exit(SOON).await?.success() && json.wait_exit(SOON).await?.success());
    assert_contains(
        &lines.stdout(),
        &[
            "probe api is down (was up)",
            "opened (outage, P0)",
            "of plan failover began (automatic)",
            "left of the RTO",
            "step prepare done",
            "step switch applying",
            "step switch done",
            "is past its point of no return",
            "step verify done",
            ": done",
            "DONE",
            "met:",
        ],
    );
    let views: Vec<serde_json::Value> =
        json.stdout().lines().map(serde_json::from_str).collect::<Result<_, _>>().context("a view a line")?;
    assert!(views.first().is_some_and(|view| view["run"].is_null()), "the first view is before the run");
    assert!(views.iter().any(|view| view["run"]["id"].is_string()), "the run was never in a view");
    Ok(())
}

/// On a terminal, the view is redrawn in place with the step table and the countdown.
#[tokio::test]
async fn terminal_shows_run_with_countdown() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let _daemon = shop.start().await?;
    // `script` gives the child a terminal.
    let line = format!(
        "{} watch --until-run-ends --socket {} --config {}",
        crate::operations::shop::BINARY,
        shop.socket().display(),
        shop.config().display()
    );
    let mut watch = fleet::process::Failoverd::new("script")
        .args(["-qefc", &line, "/dev/null"])
        .env("TERM", "xterm")
        .env("COLUMNS", "120")
        .start()?;
    eventually(SOON, "the first frame", async || watch.stdout().contains("PROBE").then_some(()).context("none"))
        .await?;
    shop.hooks.hold("/switch");
    shop.break_api();
    shop.wait_for_step("switch", StepStateView::Applying).await?;
    eventually(SOON, "the run on the terminal", async || {
        let screen = watch.stdout();
        anyhow::ensure!(screen.contains("applying") && screen.contains(" left of 2 min"), "{screen}");
        Ok(())
    })
    .await?;
    shop.hooks.release("/switch");
    let status = watch.wait_exit(SOON).await?;
    assert!(status.success(), "{status}: {}", watch.stdout());
    assert_contains(&watch.stdout(), &["░", "switch", "DONE", "met:"]);
    Ok(())
}

/// The watch continues across a daemon restart.
#[tokio::test]
async fn watch_survives_daemon_restart() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let mut daemon = shop.start().await?;
    let mut watch = shop.command(&["watch", "--until-run-ends"]).start()?;
    eventually(SOON, "the first view", async || watch.stdout().contains("mode auto").then_some(()).context("none"))
        .await?;
    daemon.kill9();
    eventually(SOON, "the loss", async || watch.stdout().contains("does not answer").then_some(()).context("none"))
        .await?;
    let _daemon = shop.start().await?;
    shop.run_ok(&["failover", "outage", "--yes"]).await?;
    let status = watch.wait_exit(SOON).await?;
    assert!(status.success(), "{status}: {}", watch.stdout());
    assert_contains(&watch.stdout(), &["by hand: root (uid 0)", "DONE"]);
    Ok(())
}
