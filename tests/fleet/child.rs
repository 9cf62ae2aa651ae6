//! Child processes that cannot outlive the test, and whose output is shown when they fail.
#![allow(unsafe_code)] // `pre_exec` is unsafe; see the comment where it is called.

use std::fs::OpenOptions;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{OnceLock, mpsc};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal};

use super::eventually;

/// Returns a command without the environment variables that could point it at a real account, proxy or cluster.
pub fn command(program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        let Some(text) = name.to_str() else { continue };
        let upper = text.to_ascii_uppercase();
        let blocked_prefixes = ["AWS_", "BOTO", "FAILOVERD", "PG", "KUBE", "NOTIFY_SOCKET"];
        if upper.ends_with("_PROXY") || blocked_prefixes.iter().any(|p| upper.starts_with(p)) {
            command.env_remove(&name);
        }
    }
    command
}

/// A running child in its own process group. Dropping it kills the child and its descendants.
pub struct Proc {
    name: String,
    child: Child,
    log: PathBuf,
    exit: Option<ExitStatus>,
}

impl Proc {
    /// Starts `command` with stdout and stderr appended to `log`.
    pub fn start(name: &str, command: Command, log: &Path) -> Result<Self> {
        Self::start_split(name, command, log, log)
    }

    /// Starts `command` with stdout and stderr in separate files.
    pub fn start_split(name: &str, mut command: Command, out: &Path, err: &Path) -> Result<Self> {
        let file = |path: &Path| {
            OpenOptions::new()
                .create(true)
                .append(true)
                .open(path)
                .with_context(|| format!("opening {}", path.display()))
        };
        command
            .stdin(Stdio::null())
            .stdout(file(out)?)
            .stderr(file(err)?)
            // Ctrl-C in the terminal goes to the test only, which stops its children in its own order.
            .process_group(0);
        let program = command.get_program().to_string_lossy().into_owned();
        let child = spawn(command)
            .with_context(|| format!("starting {name} ({program}); tests/fleet/install.sh installs it"))?;
        Ok(Self { name: name.to_owned(), child, log: err.to_owned(), exit: None })
    }

    /// The process id.
    pub fn pid(&self) -> i32 {
        self.child.id() as i32
    }

    /// Returns the exit status, or `None` if the process is still running.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        if self.exit.is_none() {
            self.exit = self.child.try_wait().ok().flatten();
        }
        self.exit
    }

    /// Returns true if the process has not exited. A stopped process counts as running.
    pub fn is_running(&mut self) -> bool {
        self.exit_status().is_none()
    }

    /// Sends a signal to the process itself.
    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        if let Some(status) = self.exit_status() {
            bail!("{} has already ended: {status}", self.name);
        }
        let pid = Pid::from_raw(self.pid()).context("a pid is not zero")?;
        rustix::process::kill_process(pid, signal).context("sending a signal")
    }

    /// Signals the process and all its descendants, parents first, so that none can fork a child that is missed.
    pub fn signal_tree(&mut self, signal: Signal) -> Result<()> {
        self.signal(signal)?;
        for pid in descendants(self.pid()) {
            let _ = rustix::process::kill_process(pid, signal);
        }
        Ok(())
    }

    /// Kills the process and its descendants with SIGKILL, like a power loss, and waits until they are gone.
    pub fn kill9(&mut self) {
        if self.exit_status().is_some() {
            return;
        }
        // Stop it first: a child forked between the listing and the kill would survive.
        let _ = self.signal(Signal::STOP);
        let descendant_pids = descendants(self.pid());
        let _ = self.child.kill();
        if let Some(group) = Pid::from_raw(self.pid()) {
            let _ = rustix::process::kill_process_group(group, Signal::KILL);
        }
        for pid in &descendant_pids {
            let _ = rustix::process::kill_process(*pid, Signal::KILL);
        }
        self.exit = self.child.wait().ok();
        // A restarted server must not find its shared memory or ports still in use.
        let started = Instant::now();
        while descendant_pids.iter().any(|pid| is_alive(*pid)) && started.elapsed() < Duration::from_secs(5) {
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    /// Waits for the process to exit, by itself or from an earlier signal.
    pub async fn wait_exit(&mut self, timeout: Duration) -> Result<ExitStatus> {
        let description = format!("{} to end", self.name);
        let log = self.log.clone();
        eventually(timeout, &description, async || self.exit_status().context("it still runs"))
            .await
            .with_context(|| tail(&log))
    }

    /// Polls `check` until it succeeds, and fails at once if the child exits first. Errors include the tail of the
    /// child's log.
    pub async fn wait_ready<T>(
        &mut self,
        timeout: Duration,
        description: &str,
        mut check: impl AsyncFnMut() -> Result<T>,
    ) -> Result<T> {
        let log = self.log.clone();
        let name = self.name.clone();
        let outcome = eventually(timeout, description, async || {
            if let Some(status) = self.exit_status() {
                return Ok(Err(status));
            }
            check().await.map(Ok)
        })
        .await
        .with_context(|| tail(&log))?;
        match outcome {
            Ok(value) => Ok(value),
            Err(status) => bail!("{name} ended ({status}) while we waited for {description}\n{}", tail(&log)),
        }
    }

    /// Returns the contents of the child's log.
    pub fn log(&self) -> String {
        read_lossy(&self.log)
    }
}

impl Drop for Proc {
    fn drop(&mut self) {
        self.kill9();
    }
}

/// Runs a short command to completion and returns its stdout. The error includes its stderr.
pub async fn run(command: Command, timeout: Duration) -> Result<String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let dir = super::scratch_dir("run")?;
    let (out, err) = (dir.path().join("out"), dir.path().join("err"));
    let mut child = Proc::start_split(&name, command, &out, &err)?;
    let status = child.wait_exit(timeout).await?;
    if !status.success() {
        bail!("{name}: {status}\n{}{}", read_lossy(&out), read_lossy(&err));
    }
    Ok(read_lossy(&out))
}

pub(super) fn read_lossy(path: &Path) -> String {
    String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned()
}

pub(super) fn tail(log: &Path) -> String {
    format!("last lines of {}:\n{}", log.display(), last_lines(&read_lossy(log), 60))
}

pub fn last_lines(text: &str, count: usize) -> String {
    text.lines().skip(text.lines().count().saturating_sub(count)).flat_map(|line| [line, "\n"]).collect()
}

/// Signals a process that is not a child of this one, and all its descendants. After SIGKILL, waits until they are gone.
pub(super) fn signal_process_tree(root: i32, signal: Signal) {
    let Some(parent) = Pid::from_raw(root) else { return };
    // Stop it first: a child forked after the listing would be missed.
    let _ = rustix::process::kill_process(parent, Signal::STOP);
    let pids: Vec<Pid> = descendants(root).into_iter().chain([parent]).collect();
    for pid in &pids {
        let _ = rustix::process::kill_process(*pid, signal);
    }
    let started = Instant::now();
    while signal == Signal::KILL && pids.iter().any(|pid| is_alive(*pid)) && started.elapsed() < Duration::from_secs(5)
    {
        std::thread::sleep(Duration::from_millis(2));
    }
}

type SpawnRequest = (Command, mpsc::Sender<std::io::Result<Child>>);

/// Spawns from a thread that lives as long as the process. The kernel sends the parent-death signal when the forking
/// *thread* exits, and runtime threads are short-lived.
fn spawn(mut command: Command) -> std::io::Result<Child> {
    static SPAWNER: OnceLock<mpsc::Sender<SpawnRequest>> = OnceLock::new();
    let parent = Pid::from_raw(std::process::id() as i32);
    // SAFETY: the closure makes two system calls and touches no memory that other threads may
    // have locked; both are safe between fork and exec. It runs after std has changed the user
    // id, which would have cleared the setting.
    #[allow(unsafe_code, reason = "`pre_exec` has no safe equivalent")]
    unsafe {
        command.pre_exec(move || {
            rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
            if rustix::process::getppid() != parent {
                return Err(std::io::Error::other("our parent died before we began"));
            }
            Ok(())
        });
    }
    let spawner = SPAWNER.get_or_init(|| {
        let (sender, requests) = mpsc::channel::<SpawnRequest>();
        std::thread::Builder::new()
            .name("fleet-spawner".into())
            .spawn(move || {
                for (mut command, reply_tx) in requests {
                    let _ = reply_tx.send(command.spawn());
                }
            })
            .expect("a thread can be started");
        sender
    });
    let (reply_tx, result) = mpsc::channel();
    let gone = |_| std::io::Error::other("the spawner thread is gone");
    spawner.send((command, reply_tx)).map_err(|_| gone(mpsc::RecvError))?;
    result.recv().map_err(gone)?
}

/// Returns true if the process exists and is not a zombie.
pub(super) fn is_alive(pid: Pid) -> bool {
    let stat = read_lossy(Path::new(&format!("/proc/{}/stat", pid.as_raw_nonzero())));
    stat.rsplit_once(") ").is_some_and(|(_, rest)| !rest.starts_with(['Z', 'X']))
}

/// Returns all descendants of `root`, parents before children.
pub(super) fn descendants(root: i32) -> Vec<Pid> {
    let mut parents = Vec::new();
    for entry in std::fs::read_dir("/proc").into_iter().flatten().flatten() {
        let Some(pid) = entry.file_name().to_str().and_then(|n| n.parse::<i32>().ok()) else {
            continue;
        };
        let stat = read_lossy(&entry.path().join("stat"));
        // The command name in parentheses may contain any character, so count fields from the closing parenthesis.
        let parent = stat.rsplit_once(") ").and_then(|(_, rest)| rest.split(' ').nth(1)?.parse::<i32>().ok());
        if let Some(parent) = parent {
            parents.push((pid, parent));
        }
    }
    let mut pids = vec![root];
    let mut next = 0;
    while let Some(&parent) = pids.get(next) {
        pids.extend(parents.iter().filter(|(_, p)| *p == parent).map(|(pid, _)| *pid));
        next += 1;
    }
    pids[1..].iter().filter_map(|pid| Pid::from_raw(*pid)).collect()
}

/// Returns the uid and gid of a system user, or `None` if this process is not root. Some servers refuse to run as root.
pub fn unprivileged_ids(user: &str) -> Result<Option<(u32, u32)>> {
    if !rustix::process::geteuid().is_root() {
        return Ok(None);
    }
    let passwd = std::fs::read_to_string("/etc/passwd")?;
    let line = passwd
        .lines()
        .find(|l| l.split(':').next() == Some(user))
        .with_context(|| format!("there is no user {user:?}: run tests/fleet/install.sh"))?;
    let field = |i| line.split(':').nth(i).and_then(|f: &str| f.parse::<u32>().ok());
    Ok(field(2).zip(field(3)))
}
