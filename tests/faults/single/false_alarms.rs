//! Cases that must not cause a failover: a primary that recovers, an unhealthy backup, a flapping service and an
//! isolated daemon.

use std::time::Duration;

use anyhow::{Result, ensure};
use kernel::model::{Health, RunResult};
use kernel::report::view::StepStateView;

use crate::operations::shop::{SOON, Shop, ShopOptions, assert_contains, step_state};
use fleet::eventually;
use fleet::inject::proxy::{Mode, Proxy};
use fleet::servers::http_app::MockResponse;

#[tokio::test]
async fn primary_recovering_at_precheck_is_not_failed_over() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let _daemon = shop.start().await?;
    // Hold all responses. The precheck then waits for its response, as each earlier probe did.
    shop.api.hold("/health");
    let in_precheck = shop.wait_for_run("the last look", |run| run.last_look).await?;
    ensure!(step_state(&in_precheck, "prepare") == Some(StepStateView::Waiting), "{in_precheck:?}");
    shop.api.release("/health");
    let run = shop.wait_for_run_end().await?;
    assert_eq!((run.id, run.result), (in_precheck.id, Some(RunResult::Aborted)));
    assert_eq!(run.aborting_by.as_deref(), Some("the primary answered the precheck"));
    assert_eq!(shop.hooks.request_count(), 0, "something was changed");
    shop.wait_for_notice("the primary answered the precheck").await?;
    shop.wait_for_incident("the end of the incident", |incident| incident.closed.is_some()).await?;
    assert_eq!(shop.client()?.runs().await?.len(), 1);
    Ok(())
}

#[tokio::test]
async fn an_unhealthy_backup_holds_and_pages() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let _daemon = shop.start().await?;
    shop.backup.set(Some(MockResponse::status(503)));
    shop.wait_for_status("the backup down", |status| probe_health(status, "backup") == Health::Down).await?;
    shop.break_api();
    shop.wait_for_notice("nothing healthy to fail over to").await?;
    assert_contains(&shop.run_ok(&["explain"]).await?, &["BLOCKED", "nothing healthy to fail over to", "backup"]);
    assert_eq!((shop.client()?.runs().await?.len(), shop.hooks.request_count()), (0, 0));
    // The hold ends as soon as the backup recovers.
    shop.backup.set(None);
    assert_eq!(shop.wait_for_run_end().await?.result, Some(RunResult::Done));
    Ok(())
}

#[tokio::test]
async fn a_flapping_primary_is_not_failed_over() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let _daemon = shop.start().await?;
    shop.api.set_flapping(true);
    let before = shop.api.request_count();
    eventually(SOON, "many looks", async || {
        ensure!(shop.api.request_count() > before + 40, "{} so far", shop.api.request_count() - before);
        Ok(())
    })
    .await?;
    let client = shop.client()?;
    assert!(client.runs().await?.is_empty() && client.incidents().await?.is_empty(), "{:?}", client.status().await?);
    assert_eq!(shop.hooks.request_count_for("/prepare"), 0);
    Ok(())
}

/// Unreachable anchors mean that the daemon is isolated. Down votes become Unknown, nothing is changed, and operators
/// are notified. Once the anchors are back, the outage counts.
#[tokio::test]
async fn everything_unknown_holds_and_pages() -> Result<()> {
    let anchor_app = fleet::servers::http_app::LocalApp::start("elsewhere").await?;
    let anchor = Proxy::to_port(anchor_app.port()).await?;
    let extra_config = format!("[anchors]\ntcp = [\"{}\"]\nat_least = 1\n", anchor.addr());
    let shop = Shop::open(ShopOptions { extra_config: &extra_config, ..ShopOptions::default() }).await?;
    let _daemon = shop.start().await?;
    anchor.set(Mode::Refuse).await?;
    shop.break_api();
    let status = shop.wait_for_status("that it is cut off", |status| status.isolated).await?;
    shop.wait_for_status("its votes withdrawn", |status| probe_health(status, "api") == Health::Unknown).await?;
    ensure!(status.run.is_none(), "{status:?}");
    shop.wait_for_notice("outage: cannot evaluate the condition: api (anchors unreachable: ").await?;
    assert_contains(&shop.run_ok(&["explain"]).await?, &["anchors"]);
    // Wait longer than the confirmation time.
    shop.wait_for_status("a while", |now| now.at.since(status.at) > Duration::from_secs(1)).await?;
    assert_eq!((shop.client()?.runs().await?.len(), shop.hooks.request_count()), (0, 0));
    anchor.set(Mode::Pass).await?;
    assert_eq!(shop.wait_for_run_end().await?.result, Some(RunResult::Done));
    Ok(())
}

fn probe_health(status: &kernel::report::view::StatusView, probe: &str) -> Health {
    status.probes.iter().find(|view| view.name.as_str() == probe).map_or(Health::Unknown, |view| view.health)
}
