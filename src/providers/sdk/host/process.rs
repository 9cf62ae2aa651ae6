//! Runs a program for an action or probe with bounded time and output, and terminates the processes that it spawned.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::FusedFuture;
use rustix::process::{Pid, Signal};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};

use crate::sdk::failure::{Failure, WriteFailure};
use crate::sdk::traits::Permit;

/// The default `PATH` of a program.
pub const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Time between SIGTERM and SIGKILL for a program that makes changes.
pub const TERMINATION_GRACE: Duration = Duration::from_secs(2);

/// Time to wait for remaining output after a program exits. A daemon that it started may hold the pipe open forever.
const OUTPUT_DRAIN_TIMEOUT: Duration = Duration::from_millis(200);

/// The environment variable that identifies all processes spawned by one execution.
pub const MARKER_VARIABLE: &str = "FAILOVERD_EXEC";

/// A program to run. It does not implement `Debug` because the environment holds secrets.
pub struct Program {
    /// The absolute path, then the arguments.
    pub argv: Vec<String>,
    /// The complete environment, except for [`MARKER_VARIABLE`].
    pub env: BTreeMap<String, String>,
    /// The working directory.
    pub directory: PathBuf,
    /// The UID and GID to run as.
    pub ids: Option<(u32, u32)>,
    /// The standard input.
    pub stdin: Option<String>,
    /// Maximum number of bytes retained per output stream.
    pub output_limit: usize,
    /// The part of the output to retain if it exceeds the limit.
    pub keep: Retain,
    /// Time between SIGTERM and SIGKILL, capped at a quarter of the timeout. Zero kills immediately.
    pub grace: Duration,
    /// A marker shared by all executions of one step. See [`find_marked_processes`].
    pub mark: String,
}

/// The part of a long output that is retained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retain {
    /// The first bytes.
    Beginning,
    /// The last bytes.
    End,
}

/// The way in which a program terminated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Termination {
    /// It exited with this code.
    Code(i32),
    /// It was terminated by a signal that failoverd did not send.
    Signal(i32),
    /// It was killed at its deadline.
    Killed,
}

/// The result of an execution.
pub struct ExecOutput {
    /// The way in which the program terminated.
    pub ending: Termination,
    /// The captured standard output.
    pub out: CapturedOutput,
    /// The captured standard error.
    pub err: CapturedOutput,
}

/// The retained part of an output stream.
#[derive(Clone, Default)]
pub struct CapturedOutput {
    bytes: Vec<u8>,
    /// The number of bytes discarded.
    pub dropped: u64,
}

impl CapturedOutput {
    fn append(&mut self, bytes: &[u8], limit: usize, retain: Retain) {
        if retain == Retain::Beginning {
            let available = limit.saturating_sub(self.bytes.len()).min(bytes.len());
            self.bytes.extend_from_slice(&bytes[..available]);
            self.dropped += (bytes.len() - available) as u64;
            return;
        }
        self.bytes.extend_from_slice(bytes);
        if self.bytes.len() > limit {
            let excess = self.bytes.len() - limit;
            self.bytes.drain(..excess);
            self.dropped += excess as u64;
        }
    }

    /// Returns the output as a string, replacing invalid UTF-8.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.bytes).into_owned()
    }
}

/// Runs a program that changes something. See [`run`].
pub fn execute(
    permit: Permit,
    program: &Program,
    success: &[u8],
    deadline: Instant,
) -> impl Future<Output = Result<ExecOutput, WriteFailure>> + Send {
    permit.send(run(program, success, deadline))
}

/// Runs a read-only program until `deadline`. Its descendants are killed unless it exits with one of the `success`
/// codes. Dropping the future kills everything immediately.
///
/// # Errors
/// Returns [`Failure`] if the program could not be started.
pub async fn run(program: &Program, success: &[u8], deadline: Instant) -> Result<ExecOutput, Failure> {
    if Instant::now() >= deadline {
        return Err(Failure::retryable("not started: no time is left"));
    }
    let running = Running { success, ..spawn(program)? };
    running.finish(Capture { limit: program.output_limit, keep: program.keep }, deadline).await
}

/// How much is retained of each output stream.
#[derive(Clone, Copy)]
pub(crate) struct Capture {
    pub(crate) limit: usize,
    pub(crate) keep: Retain,
}

/// A program that has started. Dropping it kills its process group.
pub(crate) struct Running<'a> {
    /// The pipes that the caller takes from it are not captured.
    pub(crate) child: Child,
    tree: ProcessTree,
    stdin: Option<&'a str>,
    grace: Duration,
    /// The exit codes after which marked descendants may live on.
    success: &'a [u8],
}

impl Running<'_> {
    /// Starts an [`isolated_command`]. What it leaves behind at its exit, such as a server, keeps running.
    pub(crate) fn start(command: &mut Command) -> std::io::Result<Self> {
        let child = command.kill_on_drop(true).spawn()?;
        let tree = ProcessTree { leader: group_leader(&child), marker: None, keep_alive: false };
        Ok(Self { child, tree, stdin: None, grace: Duration::ZERO, success: &[] })
    }

    /// Waits for its exit, and kills it at `deadline`.
    pub(crate) async fn finish(self, capture: Capture, deadline: Instant) -> Result<ExecOutput, Failure> {
        let Self { mut child, mut tree, stdin, grace, success } = self;
        let quarter = deadline.saturating_duration_since(Instant::now()) / 4;
        let grace = grace.min(quarter);
        let (out, err) = (Arc::default(), Arc::default());
        let Capture { limit, keep: retain } = capture;
        let pipes = (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let io = async {
            let write = async {
                if let (Some(mut pipe), Some(text)) = (pipes.0, stdin) {
                    // The program is free not to read all of its input.
                    let _written = pipe.write_all(text.as_bytes()).await;
                }
            };
            tokio::join!(write, drain(pipes.1, limit, retain, &out), drain(pipes.2, limit, retain, &err));
        }
        .fuse();
        tokio::pin!(io);
        let exit = tokio::select! {
            exit = wait_for_exit(&mut child, &mut io) => Some(exit),
            () = tokio::time::sleep_until((deadline - grace).into()) => None,
        };
        let termination = if let Some(status) = exit {
            tree.leader = None;
            let status = status.map_err(|error| Failure::unknown(format!("it is not known how it ended: {error}")))?;
            // Wait only briefly for remaining output: any process that still holds the pipes is a descendant.
            if !io.is_terminated() {
                let _held_open = tokio::time::timeout(OUTPUT_DRAIN_TIMEOUT.min(quarter), &mut io).await;
            }
            let termination = to_termination(status);
            tree.keep_alive = matches!(termination, Termination::Code(code) if success.iter().any(|success_code| i32::from(*success_code) == code));
            termination
        } else {
            if !grace.is_zero() {
                tree.signal(Signal::TERM);
            }
            let exited = tokio::time::timeout_at(deadline.into(), wait_after_sigterm(&mut child, &mut io)).await;
            tree.signal(Signal::KILL);
            if exited.is_err() {
                // A process stuck in the kernel may outlive SIGKILL for a while. It is then reaped later.
                let _reaped = tokio::time::timeout(OUTPUT_DRAIN_TIMEOUT, child.wait()).await;
            }
            tree.leader = None;
            Termination::Killed
        };
        drop(tree);
        Ok(ExecOutput { ending: termination, out: snapshot(&out), err: snapshot(&err) })
    }
}

/// Waits for the program to exit while servicing its pipes.
async fn wait_for_exit(
    child: &mut Child,
    io: &mut (impl Future<Output = ()> + Unpin),
) -> std::io::Result<std::process::ExitStatus> {
    tokio::select! {
        status = child.wait() => return status,
        () = io => {}
    }
    child.wait().await
}

async fn wait_after_sigterm(child: &mut Child, io: &mut (impl Future<Output = ()> + Unpin)) {
    tokio::select! {
        _ = child.wait() => {}
        () = io => { let _ = child.wait().await; }
    }
}

fn to_termination(status: std::process::ExitStatus) -> Termination {
    use std::os::unix::process::ExitStatusExt;
    match (status.code(), status.signal()) {
        (Some(code), _) => Termination::Code(code),
        (None, signal) => Termination::Signal(signal.unwrap_or_default()),
    }
}

type SharedOutput = Arc<Mutex<CapturedOutput>>;

async fn drain(pipe: Option<impl AsyncRead + Unpin>, limit: usize, retain: Retain, output: &SharedOutput) {
    let Some(mut pipe) = pipe else { return };
    let mut buffer = vec![0; 16 * 1024];
    while let Ok(length) = pipe.read(&mut buffer).await {
        if length == 0 {
            return;
        }
        output.lock().unwrap_or_else(PoisonError::into_inner).append(&buffer[..length], limit, retain);
    }
}

fn snapshot(shared: &SharedOutput) -> CapturedOutput {
    shared.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

fn spawn(program: &Program) -> Result<Running<'_>, Failure> {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    let Some((path, arguments)) = program.argv.split_first() else {
        return Err(Failure::refused("no program is named"));
    };
    let count = COUNT.fetch_add(1, Ordering::Relaxed);
    let marker = format!("{}/{}-{count}", program.mark, std::process::id());
    let mut command = isolated_command(path, program.ids);
    command
        .args(arguments)
        .envs(&program.env)
        .env(MARKER_VARIABLE, &marker)
        .current_dir(&program.directory)
        .stdin(if program.stdin.is_some() { Stdio::piped() } else { Stdio::null() });
    let mut running = Running::start(&mut command).map_err(|error| spawn_failure(&program.directory, path, &error))?;
    running.tree.marker = Some(marker);
    Ok(Running { stdin: program.stdin.as_deref(), grace: program.grace, ..running })
}

/// Returns a command with an empty environment, piped output and its own process group, run as the given UID and GID.
pub(crate) fn isolated_command(path: impl AsRef<std::ffi::OsStr>, ids: Option<(u32, u32)>) -> Command {
    let mut command = Command::new(path);
    command.env_clear().stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0);
    if let Some((user, group)) = ids {
        // Setting the UID also drops the supplementary groups.
        command.gid(group).uid(user);
    }
    command
}

/// Returns the ID of the process group of a child that was spawned from [`isolated_command`].
fn group_leader(child: &Child) -> Option<Pid> {
    child.id().and_then(|id| i32::try_from(id).ok()).and_then(Pid::from_raw)
}

pub(crate) fn spawn_failure(directory: &Path, path: &str, error: &std::io::Error) -> Failure {
    use std::io::ErrorKind;
    let text = match error.kind() {
        ErrorKind::NotFound if !directory.is_dir() => {
            format!("{path} was not started: there is no directory {}", directory.display())
        }
        ErrorKind::NotFound => {
            format!("{path} was not started: it, or the interpreter that its first line names, is not there")
        }
        ErrorKind::PermissionDenied => format!(
            "{path} was not started: not permitted; is it executable, and may its user and directory be entered by failoverd?"
        ),
        ErrorKind::ExecutableFileBusy | ErrorKind::WouldBlock | ErrorKind::OutOfMemory => {
            return Failure::retryable(format!("{path} was not started: {error}"));
        }
        _ => format!("{path} was not started: {error}"),
    };
    Failure::refused(text)
}

/// All processes spawned by one execution. Kills them on drop unless `keep_alive` is set.
struct ProcessTree {
    /// The process group leader, while its PID cannot have been reused.
    leader: Option<Pid>,
    marker: Option<String>,
    keep_alive: bool,
}

impl ProcessTree {
    /// Signals the process group and any marked processes that left it. Returns true if there were any.
    fn signal(&self, signal: Signal) -> bool {
        if let Some(leader) = self.leader {
            let _signalled = rustix::process::kill_process_group(leader, signal);
        }
        let strays = self.marker.as_deref().map(find_marked_processes).unwrap_or_default();
        for pid in &strays {
            let _signalled = rustix::process::kill_process(*pid, signal);
        }
        self.leader.is_some() || !strays.is_empty()
    }
}

impl Drop for ProcessTree {
    fn drop(&mut self) {
        // Signal twice to catch processes forked in the meantime.
        if !self.keep_alive && self.signal(Signal::KILL) {
            self.signal(Signal::KILL);
        }
    }
}

/// Returns the running processes whose marker is or starts with `marker`: those spawned by one step or one execution.
/// Only processes whose environment is readable are found: the daemon user's, or all if it is root.
pub fn find_marked_processes(marker: &str) -> Vec<Pid> {
    let prefix = format!("{MARKER_VARIABLE}={marker}");
    let processes = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = processes.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
    let has_marker = |pid: &i32| {
        let environment = super::environment::read_environment(*pid).unwrap_or_default();
        environment.split(|byte| *byte == 0).any(|entry| {
            entry.strip_prefix(prefix.as_bytes()).is_some_and(|rest| rest.is_empty() || rest.starts_with(b"/"))
        })
    };
    pids.filter(has_marker).filter_map(Pid::from_raw).collect()
}

/// Looks up the UID and primary GID of a user, by name or number, in the content of `/etc/passwd`. This bypasses the C
/// library so that a hung directory service cannot block a failover.
pub fn lookup_user(passwd: &str, user: &str) -> Option<(u32, u32)> {
    passwd.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        let uid: u32 = fields.nth(1)?.parse().ok()?;
        let gid = fields.next()?.parse().ok()?;
        (name == user || user.parse() == Ok(uid)).then_some((uid, gid))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retains_tail_of_output() {
        let mut output = CapturedOutput::default();
        output.append(b"abc", 4, Retain::End);
        output.append(b"def", 4, Retain::End);
        assert_eq!((output.text().as_str(), output.dropped), ("cdef", 2));
    }

    #[test]
    fn retains_head_of_output() {
        let mut output = CapturedOutput::default();
        for bytes in [b"abc", b"def", b"ghi"] {
            output.append(bytes, 4, Retain::Beginning);
        }
        assert_eq!((output.text().as_str(), output.dropped), ("abcd", 5));
    }

    #[test]
    fn finds_user_by_name_or_uid() {
        let passwd = "root:x:0:0:r:/root:/bin/sh\nbroken\napp:x:1001:1002::/:/bin/false\n";
        assert_eq!(lookup_user(passwd, "app"), Some((1001, 1002)));
        assert_eq!(lookup_user(passwd, "1001"), Some((1001, 1002)));
        assert_eq!(lookup_user(passwd, "broken"), None);
        assert_eq!(lookup_user(passwd, "7"), None);
    }
}
