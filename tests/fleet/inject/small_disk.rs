//! A disk that a test can fill.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

/// A small tmpfs mount.
pub struct SmallDisk(PathBuf);

impl SmallDisk {
    pub fn mount(mount_point: &Path, megabytes: u32) -> Result<Self> {
        let size = format!("size={megabytes}m");
        let mount = Command::new("mount").args(["-t", "tmpfs", "-o", &size, "none"]).arg(mount_point).output()?;
        let stderr = String::from_utf8_lossy(&mount.stderr).into_owned();
        ensure!(mount.status.success(), "the tests mount a small disk, which only root can: {stderr}");
        Ok(Self(mount_point.to_owned()))
    }

    /// Fills the disk completely, finishing byte by byte.
    pub fn fill(&self) -> Result<()> {
        use std::io::Write;
        let mut file = std::fs::File::create(self.0.join("filler"))?;
        for size in [1 << 16, 1 << 12, 1] {
            while file.write_all(&vec![0; size]).is_ok() {}
        }
        ensure!(file.write_all(b"x").is_err(), "the disk is not full");
        Ok(())
    }

    pub fn free(&self) -> Result<()> {
        Ok(std::fs::remove_file(self.0.join("filler"))?)
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Unmount lazily, because a process may still have a file open.
        let _ = Command::new("umount").arg("-l").arg(&self.0).output();
    }
}
