//! The disk fills up during a run.

use anyhow::Result;
use kernel::model::RunResult;
use kernel::report::view::StepStateView;

use crate::operations::shop::{SOON, Shop, ShopOptions, assert_contains};
use fleet::inject::small_disk::SmallDisk;

/// S2, S11: on a disk that is too small for a reserve, an action that cannot be journaled is not executed.
/// Operators are paged without the outbox, which is on the
/// same disk, and the next start resumes from the end of the journal.
#[tokio::test]
async fn full_disk_stops_the_run() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let disk = SmallDisk::mount(&shop.dir().join("state"), 2)?;
    let mut daemon = shop.start().await?;
    shop.hooks.hold("/prepare");
    shop.break_api();
    let run = shop.wait_for_step("prepare", StepStateView::Applying).await?;
    disk.fill()?;
    shop.hooks.release("/prepare");
    let status = daemon.wait_exit(SOON).await?;
    assert_eq!(status.code(), Some(1), "{}", daemon.stderr());
    assert_contains(&daemon.stderr(), &["state.db", "no space is left", "make room"]);
    shop.wait_for_notice("shop stops").await?;
    let last = shop.chat.recorded_requests().into_iter().rfind(|request| request.body.contains("shop stops"));
    let last: serde_json::Value = serde_json::from_str(&last.map(|request| request.body).unwrap_or_default())?;
    assert_eq!((&last["importance"], &last["run"]), (&"page".into(), &run.id.as_str().into()));
    assert_eq!((shop.hooks.request_count_for("/prepare"), shop.hooks.request_count_for("/switch")), (1, 0));
    assert!(!shop.socket().exists(), "the socket is left behind");

    // Exiting freed the write-ahead log's space. Starting on a full disk reports the error too, and a supervisor's
    // restart loop does not cause a storm of pages.
    disk.fill()?;
    for _ in 0..3 {
        let restart = shop.command(&["run"]).run(SOON).await?;
        assert_eq!((restart.status.code(), shop.hooks.request_count_for("/switch")), (Some(1), 0), "{restart:?}");
        assert_contains(&restart.stderr, &["state.db", "no space is left"]);
    }
    shop.wait_for_notice("shop does not start").await?;
    let pages = shop.notices().into_iter().filter(|subject| subject.contains("does not start"));
    assert_eq!(pages.count(), 1, "{:#?}", shop.notices());

    disk.free()?;
    let mut daemon = shop.start_unchecked().await?;
    let after = shop.wait_for_run_end().await?;
    assert_eq!((after.id, after.result), (run.id, Some(RunResult::Done)));
    assert_eq!(shop.hooks.request_count_for("/switch"), 1);
    crate::operations::shop::stop(&mut daemon).await
}

/// A lost store is detected while idle, not only at the next write.
#[tokio::test]
async fn removed_state_file_stops_the_daemon() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let mut daemon = shop.start().await?;
    std::fs::rename(shop.state(), shop.dir().join("taken-away.db"))?;
    let status = daemon.wait_exit(SOON).await?;
    assert_eq!(status.code(), Some(1), "{}", daemon.stderr());
    shop.wait_for_notice("shop stops").await?;
    assert_contains(&daemon.stderr(), &["state.db"]);
    Ok(())
}

#[tokio::test]
async fn full_disk_pages_and_its_reserve_records_the_failover() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let disk = SmallDisk::mount(&shop.dir().join("state"), 20)?;
    let mut daemon = shop.start().await?;
    disk.fill()?;
    shop.wait_for_notice("the disk of the daemon's state is full").await?;
    shop.break_api();
    assert_eq!(shop.wait_for_run_end().await?.result, Some(RunResult::Done));
    disk.free()?;
    crate::operations::shop::stop(&mut daemon).await
}
