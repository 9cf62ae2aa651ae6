//! The time of `make demo`, `make build` and `make test` in an empty target folder, and the size of the binary.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result};

use crate::detection::SummaryRow;
use crate::support::harness;

/// The aim for the binary, in megabytes. `make packages` has a budget of its own.
const MAX_MEGABYTES: f64 = 75.0;
/// The unit of the CPU times in `/proc`, which is fixed on Linux.
const TICKS_PER_SECOND: f64 = 100.0;

/// Returns the row for the size of the binary.
pub fn binary_size() -> Result<Vec<SummaryRow>> {
    let megabytes = std::fs::metadata(harness::binary())?.len() as f64 / 1e6;
    Ok(vec![SummaryRow {
        figure: "binary".into(),
        reference: "–".into(),
        ours: format!("{megabytes:.0} MB"),
        aim: format!("at most {MAX_MEGABYTES} MB"),
        met: Some(megabytes <= MAX_MEGABYTES),
    }])
}

/// Times `make build`. The parts that follow measure its binary.
pub fn release() -> Result<Vec<SummaryRow>> {
    let dir = empty_target_dir("build")?;
    let row = time_make("build", "from nothing", 16.0, &dir)?;
    harness::set_binary(dir.join("release/failoverd"));
    Ok(vec![row])
}

/// Times `make demo`, and with `then_test` two runs of `make test` after it.
pub fn demo(then_test: bool) -> Result<Vec<SummaryRow>> {
    let dir = empty_target_dir("demo")?;
    let mut rows = vec![time_make("demo", "from nothing", 6.0, &dir)?];
    if then_test {
        rows.push(time_make("test", "after the demo", 20.0, &dir)?);
        rows.push(time_make("test", "again", 8.0, &dir)?);
    }
    Ok(rows)
}

/// Returns an empty folder inside `target`. A build is too large for `/tmp`, which may be in memory.
fn empty_target_dir(name: &str) -> Result<PathBuf> {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    if dir.exists() {
        std::fs::remove_dir_all(&dir).with_context(|| format!("cannot empty {}", dir.display()))?;
    }
    Ok(dir)
}

/// Returns the row for one run of `make`. A run that fails has its row too, so that the other runs are not lost.
fn time_make(target: &str, when: &str, max_minutes: f64, target_dir: &Path) -> Result<SummaryRow> {
    let (started, cpu_before) = (Instant::now(), children_cpu_seconds()?);
    let mut make = Command::new("make");
    make.arg(target).current_dir(env!("CARGO_MANIFEST_DIR")).env("CARGO_TARGET_DIR", target_dir);
    let status = make.status().context("cannot run make")?;
    let (minutes, cpu_minutes) =
        (started.elapsed().as_secs_f64() / 60.0, (children_cpu_seconds()? - cpu_before) / 60.0);
    let outcome = if status.success() { "" } else { "failed after " };
    Ok(SummaryRow {
        figure: format!("`make {target}` {when}"),
        reference: "–".into(),
        ours: format!("{outcome}{minutes:.1} min ({cpu_minutes:.1} CPU minutes)"),
        aim: format!("at most {max_minutes} min"),
        met: Some(status.success() && minutes <= max_minutes),
    })
}

/// Returns the CPU time of the children that this process has waited for: `cutime` and `cstime` of proc_pid_stat(5).
fn children_cpu_seconds() -> Result<f64> {
    let stat = std::fs::read_to_string("/proc/self/stat")?;
    let (_, after_name) = stat.rsplit_once(") ").context("no command name in /proc/self/stat")?;
    let ticks: Result<f64, _> = after_name.split(' ').skip(13).take(2).map(str::parse::<f64>).sum();
    Ok(ticks? / TICKS_PER_SECOND)
}
