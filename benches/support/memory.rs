//! The memory use of a process, from `/proc`.

use anyhow::{Context, Result};

/// Bytes per megabyte.
pub const MB: f64 = 1e6;
/// Bytes per mebibyte.
pub const MIB: f64 = 1024.0 * 1024.0;

/// Memory use, in the unit that was passed to [`Memory::read`].
pub struct Memory {
    pub resident: f64,
    /// Heap and stacks.
    pub anonymous: f64,
    /// The proportional set size, which counts shared pages by this process's share.
    pub proportional: f64,
}

impl Memory {
    /// Reads the memory use of a process, in multiples of `unit` bytes.
    pub fn read(pid: i32, unit: f64) -> Result<Self> {
        let read = |file: &str| std::fs::read_to_string(format!("/proc/{pid}/{file}"));
        let (status, rollup) = (read("status")?, read("smaps_rollup")?);
        let field = |text: &str, name: &str| {
            let line = text.lines().find_map(|line| line.strip_prefix(name)).with_context(|| format!("no {name}"))?;
            let kib: f64 = line.trim().trim_end_matches(" kB").trim().parse()?;
            anyhow::Ok(kib * 1024.0 / unit)
        };
        Ok(Self {
            resident: field(&status, "VmRSS:")?,
            anonymous: field(&status, "RssAnon:")?,
            proportional: field(&rollup, "Pss:")?,
        })
    }
}
