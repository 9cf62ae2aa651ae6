//! Shifts the wall clock of one running process with libfaketime. The monotonic clock is unaffected, as when a
//! machine's clock is set.

use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::scratch_dir;

/// An adjustable wall clock.
pub struct WallClock {
    dir: tempfile::TempDir,
}

impl WallClock {
    /// Creates a clock with an offset of `seconds`.
    pub fn new(seconds: i64) -> Result<Self> {
        let this = Self { dir: scratch_dir("clock")? };
        this.set(seconds)?;
        Ok(this)
    }

    /// Changes the offset to `seconds`.
    pub fn set(&self, seconds: i64) -> Result<()> {
        // Replace the file atomically: the process reads it on every clock read.
        let staging = self.dir.path().join("next");
        std::fs::write(&staging, format!("{seconds:+}\n"))?;
        std::fs::rename(&staging, self.offset_file()).context("setting a clock")
    }

    fn offset_file(&self) -> PathBuf {
        self.dir.path().join("offset")
    }

    /// Returns the environment variables that make a process use this clock.
    pub fn env(&self) -> Result<[(&'static str, String); 5]> {
        let preload = find_libfaketime()?.display().to_string();
        let enabled = || "1".to_owned();
        Ok([
            ("LD_PRELOAD", preload),
            ("FAKETIME_TIMESTAMP_FILE", self.offset_file().display().to_string()),
            ("FAKETIME_NO_CACHE", enabled()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", enabled()),
            // Leave file timestamps unchanged.
            ("NO_FAKE_STAT", enabled()),
        ])
    }
}

/// Finds libfaketime in the architecture-specific library directory.
fn find_libfaketime() -> Result<PathBuf> {
    let candidates =
        std::fs::read_dir("/usr/lib")?.flatten().map(|entry| entry.path().join("faketime/libfaketimeMT.so.1"));
    candidates
        .into_iter()
        .find(|path| path.exists())
        .context("libfaketime is missing (Debian: faketime): run tests/fleet/install.sh")
}
