//! Simulates a slow disk by delaying the fsync calls of a running process with strace.

use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::child::{Proc, command};
use crate::{START_TIMEOUT, eventually, scratch_dir};

/// Delays every fsync of a process until dropped.
pub struct SlowDisk {
    _tracer: Proc,
    dir: tempfile::TempDir,
}

impl SlowDisk {
    /// Attaches to a process and delays its fsync calls. Requires permission to trace the process.
    pub async fn attach(pid: i32, delay: Duration) -> Result<Self> {
        let dir = scratch_dir("disk")?;
        let mut strace = command("strace");
        strace
            .args([
                "-f",
                "-qq",
                "-o",
                &Self::trace_path(&dir),
                "-p",
                &pid.to_string(),
                "-e",
                "trace=fsync,fdatasync",
                "-e",
            ])
            .arg(format!("inject=fsync,fdatasync:delay_enter={}", delay.as_micros()));
        let mut tracer = Proc::start("strace", strace, &dir.path().join("log"))?;
        tracer
            .wait_ready(START_TIMEOUT, "strace to hold each thread", async || {
                for task in std::fs::read_dir(format!("/proc/{pid}/task"))?.flatten() {
                    let status = std::fs::read_to_string(task.path().join("status"))?;
                    ensure!(!status.contains("TracerPid:\t0\n"), "one is not held: {}", task.path().display());
                }
                Ok(())
            })
            .await
            .context("strace is to slow a disk; may this user trace?")?;
        Ok(Self { _tracer: tracer, dir })
    }

    fn trace_path(dir: &tempfile::TempDir) -> String {
        dir.path().join("trace").display().to_string()
    }

    /// Waits until a call has been delayed, which proves that the process really syncs.
    pub async fn wait_for_delayed_sync(&self) -> Result<()> {
        eventually(START_TIMEOUT, "a write to be held up", async || {
            let trace = std::fs::read_to_string(Self::trace_path(&self.dir))?;
            ensure!(trace.contains("(DELAYED)"), "it holds nothing up: {trace}");
            Ok(())
        })
        .await
    }
}
