//! The disk fills up during a run.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use kernel::model::RunResult;
use kernel::report::view::StepStateView;

use crate::operations::shop::{SOON, Shop, ShopOptions, assert_contains};

/// A small tmpfs mount.
struct SmallDisk(PathBuf);

impl SmallDisk {
    fn mount(mount_point: &Path) -> Result<Self> {
        let mount = Command::new("mount").args(["-t", "tmpfs", "-o", "size=2m", "none"]).arg(mount_point).output()?;
        let stderr = String::from_utf8_lossy(&mount.stderr).into_owned();
        ensure!(mount.status.success(), "the tests mount a small disk, which only root can: {stderr}");
        Ok(Self(mount_point.to_owned()))
    }

    /// Fills the disk completely, finishing byte by byte.
    fn fill(&self) -> Result<()> {
        use std::io::Write;
        let mut file = std::fs::File::create(self.0.join("filler"))?;
        for size in [1 << 16, 1 << 12, 1] {
            while file.write_all(&vec![0; size]).is_ok() {}
        }
        ensure!(file.write_all(b"x").is_err(), "the disk is not full");
        Ok(())
    }

    fn free(&self) -> Result<()> {
        Ok(std::fs::remove_file(self.0.join("filler"))?)
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Unmount lazily, because a process may still have a file open.
        let _ = Command::new("umount").arg("-l").arg(&self.0).output();
    }
}

/// S2, S11: an action that cannot be journaled is not executed. Operators are paged without the outbox, which is on the
/// same disk, and the next start resumes from the end of the journal.
#[tokio::test]
async fn full_disk_stops_the_run() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let disk = SmallDisk::mount(&shop.dir().join("state"))?;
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
