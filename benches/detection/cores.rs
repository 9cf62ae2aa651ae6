//! CPU pinning, CPU time measurement and the open file limit.

use std::ffi::OsStr;
use std::process::Command;

use anyhow::{Context, Result};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use fleet::child::command;

/// The core that a process is pinned to. The prober has its own, so that other processes' cache use and wake-ups are
/// not measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Core {
    /// The first core.
    Prober,
    /// The last core.
    Target,
}

/// Returns a command that runs `program` on the given core only.
pub fn pinned(core: Core, program: impl AsRef<OsStr>) -> Command {
    let mut command = command(TASKSET);
    command.args(taskset_args(core)).arg(program);
    command
}

/// The tool that pins a program to a core. It execs the program, so the process ID stays the same.
pub const TASKSET: &str = "taskset";

/// Returns the `taskset` arguments that precede the program's name.
pub fn taskset_args(core: Core) -> [String; 2] {
    let last = std::thread::available_parallelism().map_or(0, |cores| cores.get() - 1);
    ["-c".to_owned(), if core == Core::Prober { 0 } else { last }.to_string()]
}

/// Raises the open file limit to its maximum, for this process and its children.
pub fn raise_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    // If the limit cannot be raised, the part that needs it reports the error.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum });
}

/// Returns the CPU time of all threads of a process, in microseconds. It uses the scheduler's nanosecond counters
/// instead of ticks.
pub fn cpu_time(pid: i32) -> Result<f64> {
    let mut nanoseconds = 0.0;
    for thread in std::fs::read_dir(format!("/proc/{pid}/task")).context("the process has ended")? {
        // A thread may exit between the two reads. Its small CPU time is then not counted.
        let Ok(text) = std::fs::read_to_string(thread?.path().join("schedstat")) else { continue };
        nanoseconds += text.split(' ').next().and_then(|ran| ran.parse::<f64>().ok()).context("no schedstat")?;
    }
    Ok(nanoseconds / 1000.0)
}
