//! Runs failoverd as a process, and provides the service manager's notification socket.

use std::ffi::OsStr;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::process::Signal;
use tempfile::TempDir;

use super::child::{Proc, command, last_lines, read_lossy};
use super::{eventually, scratch_dir};

/// The ID of the unprivileged user and group.
pub const NOBODY: &str = "65534";

/// A builder for a failoverd process.
pub struct Failoverd {
    command: Command,
}

impl Failoverd {
    /// Creates a builder for `binary`, which is `env!("CARGO_BIN_EXE_failoverd")` in tests. The process inherits none
    /// of the developer's credentials, proxies or settings.
    pub fn new(binary: impl AsRef<OsStr>) -> Self {
        Self { command: command(binary) }
    }

    /// Like [`Self::new`], but runs `program` as the user and group [`NOBODY`]. Requires root.
    pub fn as_nobody(program: impl AsRef<OsStr>) -> Self {
        Self::new("setpriv")
            .args([&format!("--reuid={NOBODY}"), &format!("--regid={NOBODY}"), "--clear-groups"])
            .arg(program)
    }

    /// Adds an argument.
    pub fn arg(mut self, arg: impl AsRef<OsStr>) -> Self {
        self.command.arg(arg);
        self
    }

    /// Adds arguments.
    pub fn args<S: AsRef<OsStr>>(mut self, args: impl IntoIterator<Item = S>) -> Self {
        self.command.args(args);
        self
    }

    /// Sets an environment variable.
    pub fn env(mut self, name: impl AsRef<OsStr>, value: impl AsRef<OsStr>) -> Self {
        self.command.env(name, value);
        self
    }

    /// Sets environment variables, e.g. [`super::aws::moto::Moto::env`].
    pub fn envs<K: AsRef<OsStr>, V: AsRef<OsStr>>(mut self, vars: impl IntoIterator<Item = (K, V)>) -> Self {
        self.command.envs(vars);
        self
    }

    /// Sets the working directory.
    pub fn dir(mut self, dir: impl AsRef<Path>) -> Self {
        self.command.current_dir(dir);
        self
    }

    /// Starts the process without waiting for it.
    pub fn start(self) -> Result<RunningProcess> {
        let dir = scratch_dir("failoverd")?;
        let (out, err) = (dir.path().join("stdout"), dir.path().join("stderr"));
        let proc = Proc::start_split("failoverd", self.command, &out, &err)?;
        Ok(RunningProcess { proc, out, err, _dir: dir })
    }

    /// Runs the process to completion.
    pub async fn run(self, timeout: Duration) -> Result<ProcessOutput> {
        let mut running = self.start()?;
        let status = running.wait_exit(timeout).await;
        let status = status.with_context(|| format!("it has printed:\n{}", last_lines(&running.stdout(), 20)))?;
        Ok(ProcessOutput { status, stdout: running.stdout(), stderr: running.stderr() })
    }
}

/// The result of a finished process.
#[derive(Debug)]
pub struct ProcessOutput {
    /// The exit status.
    pub status: ExitStatus,
    /// Its standard output.
    pub stdout: String,
    /// Its standard error.
    pub stderr: String,
}

/// A running failoverd process.
pub struct RunningProcess {
    proc: Proc,
    out: PathBuf,
    err: PathBuf,
    _dir: TempDir,
}

impl RunningProcess {
    /// The process id.
    pub fn pid(&self) -> i32 {
        self.proc.pid()
    }

    /// Returns true if the process has not exited.
    pub fn is_running(&mut self) -> bool {
        self.proc.is_running()
    }

    /// Sends a signal: HUP, USR1, USR2, TERM, STOP, ...
    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        self.proc.signal(signal)
    }

    /// Kills the process with SIGKILL and waits until it is gone.
    pub fn kill9(&mut self) {
        self.proc.kill9();
    }

    /// Waits for the process to exit.
    pub async fn wait_exit(&mut self, timeout: Duration) -> Result<ExitStatus> {
        self.proc.wait_exit(timeout).await
    }

    /// Sends SIGTERM and waits for the process to exit.
    pub async fn terminate(&mut self, timeout: Duration) -> Result<ExitStatus> {
        self.signal(Signal::TERM)?;
        self.wait_exit(timeout).await
    }

    /// Polls `check` until it succeeds. Fails at once, with the process's stderr, if the process exits first.
    pub async fn wait_ready<T>(
        &mut self,
        timeout: Duration,
        description: &str,
        check: impl AsyncFnMut() -> Result<T>,
    ) -> Result<T> {
        self.proc.wait_ready(timeout, description, check).await
    }

    /// Waits until stderr (the log) contains `needle`.
    pub async fn wait_log(&mut self, timeout: Duration, needle: &str) -> Result<()> {
        let err = self.err.clone();
        self.wait_ready(timeout, &format!("{needle:?} in the log"), async || {
            anyhow::ensure!(read_lossy(&err).contains(needle), "it is not there");
            Ok(())
        })
        .await
    }

    /// Sends `SIGHUP` and waits until the log contains `needle`.
    pub async fn reload(&mut self, timeout: Duration, needle: &str) -> Result<()> {
        self.signal(Signal::HUP)?;
        self.wait_log(timeout, needle).await
    }

    /// Its standard output so far.
    pub fn stdout(&self) -> String {
        read_lossy(&self.out)
    }

    /// Its standard error so far.
    pub fn stderr(&self) -> String {
        read_lossy(&self.err)
    }

    /// Its resident memory in bytes.
    pub fn rss(&self) -> Result<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid()))?;
        let line = status.lines().find_map(|l| l.strip_prefix("VmRSS:")).context("no VmRSS: it has ended")?;
        let kib: u64 = line.trim().trim_end_matches(" kB").trim().parse()?;
        Ok(kib * 1024)
    }
}

impl Drop for RunningProcess {
    fn drop(&mut self) {
        self.proc.kill9();
        for (stream, path) in [("standard output", &self.out), ("standard error", &self.err)] {
            super::canary::assert_no_secret(stream, &std::fs::read(path).unwrap_or_default());
        }
    }
}

/// The receiving end of `sd_notify`: a Unix datagram socket, as in systemd.
pub struct NotifySocket {
    path: PathBuf,
    socket: tokio::net::UnixDatagram,
    received: Vec<String>,
    _dir: TempDir,
}

impl NotifySocket {
    /// Opens the socket. Must be called within a tokio runtime.
    pub fn open() -> Result<Self> {
        let dir = scratch_dir("notify")?;
        let path = dir.path().join("notify.sock");
        let socket = UnixDatagram::bind(&path)?;
        socket.set_nonblocking(true)?;
        Ok(Self { socket: tokio::net::UnixDatagram::from_std(socket)?, path, received: Vec::new(), _dir: dir })
    }

    /// Returns the environment variable that points a child at this socket.
    pub fn env(&self) -> [(&'static str, PathBuf); 1] {
        [("NOTIFY_SOCKET", self.path.clone())]
    }

    /// Every assignment received so far, e.g. `READY=1`, in order.
    pub fn received(&mut self) -> &[String] {
        let mut buffer = [0; 4096];
        while let Ok(length) = self.socket.try_recv(&mut buffer) {
            self.record(&buffer[..length]);
        }
        &self.received
    }

    fn record(&mut self, datagram: &[u8]) {
        let text = String::from_utf8_lossy(datagram);
        self.received.extend(text.lines().map(str::to_owned));
    }

    /// Waits for an assignment that starts with `prefix`, and returns it.
    pub async fn wait_for(&mut self, timeout: Duration, prefix: &str) -> Result<String> {
        eventually(timeout, &format!("the notification {prefix}"), async || {
            let received = self.received();
            let matching = received.iter().find(|line| line.starts_with(prefix)).cloned();
            matching.with_context(|| format!("received so far: {received:?}"))
        })
        .await
    }
}
