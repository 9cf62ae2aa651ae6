//! What an HTTP probe costs the whole daemon, in counts that do not depend on the speed of the machine. A budget is
//! about a tenth above the measured value: raise one only for a reason, and lower it after an improvement.

use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use tempfile::TempDir;

use fleet::child::{Proc, command, run};
use fleet::process::{Failoverd, RunningProcess};
use fleet::servers::http_app::LocalApp;
use fleet::{eventually, scratch_dir};

/// The heap that one more probe keeps, in bytes.
const BYTES_PER_PROBE: i64 = 2_800;
/// Averaged over kept and fresh connections, which are one in ten.
const ALLOCATIONS_PER_ATTEMPT: f64 = 7.4;
/// Without the calls that wait or wake a thread (`write` on an eventfd), whose number depends on how many attempts
/// share a wake-up.
const SYSTEM_CALLS_PER_ATTEMPT: f64 = 3.1;
const WAITING_CALLS: &str = "futex,write,epoll_wait,epoll_pwait,clock_nanosleep,sched_yield,restart_syscall";

const TIMEOUT: Duration = Duration::from_secs(60);
const BINARY: &str = env!("CARGO_BIN_EXE_failoverd");

/// A daemon whose probes all go to one application.
struct Prober {
    daemon: RunningProcess,
    app: LocalApp,
    dir: TempDir,
}

impl Prober {
    /// Starts the daemon through `launcher`, which gets its command line.
    async fn start(probes: usize, launcher: impl FnOnce(&Path) -> Failoverd) -> Result<Self> {
        let (app, dir) = (LocalApp::start("east").await?, scratch_dir("budget")?);
        let (url, state) = (app.url_for("/health"), dir.path().display());
        let mut text = format!(
            "[daemon]\nstate = \"sqlite:{state}/state.db\"\nsocket = \"{state}/socket\"\n[metrics]\nlisten = \"\"\n\
             [defaults.probe]\ninterval = \"1s\"\nfast_interval = \"1s\"\ntimeout = \"1s\"\n"
        );
        for number in 0..probes {
            writeln!(text, "[probes.p{number}]\nhttp = {{ url = \"{url}\" }}")?;
        }
        let config = dir.path().join("failoverd.toml");
        std::fs::write(&config, text)?;
        let mut daemon = launcher(dir.path()).args(["run", "--config"]).arg(config).start()?;
        daemon.wait_log(TIMEOUT, "watching").await?;
        Ok(Self { daemon, app, dir })
    }

    async fn start_counted(probes: usize, library: &Path) -> Result<Self> {
        let launcher = |dir: &Path| {
            std::fs::write(dir.join("counts"), [0; 16]).expect("a scratch file");
            Failoverd::new(BINARY).env("LD_PRELOAD", library).env("ALLOCATION_COUNTS", dir.join("counts"))
        };
        let prober = Self::start(probes, launcher).await?;
        prober.wait_for_attempts(2 * probes).await?;
        Ok(prober)
    }

    async fn start_with_file_limits(probes: usize, soft: u32, hard: u32) -> Result<Self> {
        Self::start(probes, |_| Failoverd::new("prlimit").arg(format!("--nofile={soft}:{hard}")).arg(BINARY)).await
    }

    /// Waits for at least `count` further attempts, and returns how many there were.
    async fn wait_for_attempts(&self, count: usize) -> Result<f64> {
        let before = self.app.request_count();
        eventually(TIMEOUT, "the attempts", async || {
            let attempts = self.app.request_count() - before;
            ensure!(attempts >= count as u64, "{attempts} of {count}");
            Ok(attempts as f64)
        })
        .await
    }

    /// Returns the calls of the allocator so far, and the bytes in use.
    fn allocations(&self) -> Result<(i64, i64)> {
        let bytes = std::fs::read(self.dir.path().join("counts"))?;
        Ok((i64::from_ne_bytes(bytes[..8].try_into()?), i64::from_ne_bytes(bytes[8..].try_into()?)))
    }

    /// Returns the least heap in use over a few samples, which leaves out attempts and views in progress.
    async fn resting_bytes(&self) -> Result<i64> {
        let mut least = i64::MAX;
        for _ in 0..10 {
            self.wait_for_attempts(1).await?;
            least = least.min(self.allocations()?.1);
        }
        Ok(least)
    }

    async fn system_calls_per_attempt(&self, attempts: usize) -> Result<(f64, String)> {
        let mut strace = command("strace");
        strace
            .args(["-f", "-c", "-U", "calls,name", "-e", &format!("trace=!{WAITING_CALLS}"), "-p"])
            .arg(self.daemon.pid().to_string());
        let log = self.dir.path().join("strace");
        let mut strace = Proc::start("strace", strace, &log)?;
        let is_attached =
            async || Ok(std::fs::read_to_string(&log)?.find("attached").context("it has not attached")?);
        strace.wait_ready(TIMEOUT, "strace", is_attached).await?;
        let attempts = self.wait_for_attempts(attempts).await?;
        strace.signal(Signal::INT)?;
        strace.wait_exit(TIMEOUT).await?;
        let summary = std::fs::read_to_string(log)?;
        let total = summary.lines().find_map(|line| line.strip_suffix("total")).context(summary.clone())?;
        Ok((total.trim().parse::<f64>()? / attempts, summary))
    }
}

async fn build_counter(dir: &Path) -> Result<PathBuf> {
    let (source, library) = (dir.join("count.c"), dir.join("count.so"));
    std::fs::write(&source, include_str!("count_allocations.c"))?;
    let mut compile = command("cc");
    compile.args(["-shared", "-fPIC", "-O1", "-o"]).arg(&library).arg(source);
    run(compile, TIMEOUT).await?;
    Ok(library)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(feature = "jemalloc", ignore = "it counts the calls of the C library's allocator")]
async fn http_probe_stays_within_its_budgets() -> Result<()> {
    const FEW: usize = 56;
    // Eight times as many, so that the hash tables of both are equally full.
    const MANY: usize = 8 * FEW;
    let dir = scratch_dir("counter")?;
    let library = build_counter(dir.path()).await?;
    let (few, many) = tokio::try_join!(Prober::start_counted(FEW, &library), Prober::start_counted(MANY, &library))?;
    let (few_bytes, many_bytes) = tokio::try_join!(few.resting_bytes(), many.resting_bytes())?;
    let bytes = (many_bytes - few_bytes) / (MANY - FEW) as i64;

    let before = many.allocations()?.0;
    let attempts = many.wait_for_attempts(2 * MANY).await?;
    let allocations = (many.allocations()?.0 - before) as f64 / attempts;
    let (system_calls, summary) = many.system_calls_per_attempt(2 * MANY).await?;

    println!("{bytes} bytes a probe; {allocations:.1} allocations and {system_calls:.1} system calls an attempt");
    ensure!((1..=BYTES_PER_PROBE).contains(&bytes), "a probe keeps {bytes} bytes");
    ensure!(allocations <= ALLOCATIONS_PER_ATTEMPT, "an attempt allocates {allocations:.1} times");
    ensure!(system_calls <= SYSTEM_CALLS_PER_ATTEMPT, "an attempt makes {system_calls:.1} system calls:\n{summary}");
    Ok(())
}

#[tokio::test]
async fn soft_limit_of_open_files_is_raised_to_the_hard_one() -> Result<()> {
    let prober = Prober::start_with_file_limits(100, 64, 512).await?;
    let limits = std::fs::read_to_string(format!("/proc/{}/limits", prober.daemon.pid()))?;
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files")).context("no limit")?;
    ensure!(line.split_whitespace().take(2).eq(["512", "512"]), "{line}");
    ensure!(!prober.daemon.stderr().contains("open files"), "{}", prober.daemon.stderr());
    Ok(())
}

#[tokio::test]
async fn hard_limit_of_open_files_that_is_too_low_is_reported() -> Result<()> {
    let mut prober = Prober::start_with_file_limits(100, 64, 150).await?;
    prober.daemon.wait_log(TIMEOUT, "100 probes need up to 164 open files, but the limit is 150").await
}
