//! The process that runs one job. It saves the output, enforces the time limit and stores the result, also while no
//! daemon is running.
//!
//! It reads a [`Request`] from its standard input and writes a [`Reply`], each as one line of JSON. So secrets reach it
//! neither through a file nor through its arguments. During an upgrade the two sides may be of different releases.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, BufReader, PipeReader, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, set_child_subreaper, setsid, wait};
use serde::{Deserialize, Serialize};

use super::directory::{Ending, JobDirectory, JobResult, ResultFile};
use super::log::{LogWriter, read_lines};
use crate::sdk::failure::{Failure, FailureKind};
use crate::sdk::host::disk::{RESERVE_BYTES, free_bytes};
use crate::sdk::host::process::{MARKER_VARIABLE, spawn_failure};
use crate::sdk::sanitize::redactor::Redactor;
use crate::sdk::sanitize::secrets;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Time between SIGTERM and SIGKILL, capped at a quarter of the time limit.
pub(super) const GRACE: Duration = Duration::from_secs(10);

/// Time to wait for processes that got SIGKILL, and then for the rest of the output.
pub(super) const KILL_TIMEOUT: Duration = Duration::from_secs(2);

/// The job to run. It does not implement `Debug` because the environment holds secrets.
#[derive(Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) job: JobDirectory,
    pub(crate) argv: Vec<String>,
    pub(crate) env: BTreeMap<String, String>,
    /// The names of the variables whose values are secret.
    pub(crate) secrets: Vec<String>,
    pub(crate) directory: PathBuf,
    /// The UID and GID to run as.
    pub(crate) ids: Option<(u32, u32)>,
    pub(crate) stdin: Option<String>,
    pub(crate) output_limit: u64,
    pub(crate) time_limit: Duration,
    /// A path whose disk the job must not fill, because the journal may be on it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) guarded_disk: Option<PathBuf>,
}

impl Request {
    fn is_short_of_room(&self) -> bool {
        self.guarded_disk.as_deref().and_then(free_bytes).is_some_and(|free| free < RESERVE_BYTES)
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Reply {
    Started,
    Refused { reason: String, again: bool },
}

/// Runs the job that the standard input describes, until all of its processes have ended.
///
/// # Errors
/// Fails if the request cannot be read, or if the result cannot be stored.
pub fn supervise() -> io::Result<()> {
    // Leave the daemon's session, so that Ctrl-C does not end the job. Under systemd this has happened already.
    let _session = setsid();
    // A process whose parent ends stays a descendant, whatever its process group and its environment.
    set_child_subreaper(Some(getpid()))?;
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    // The parser's message may quote a secret.
    let request: Request = serde_json::from_str(&line).map_err(|_| io::Error::other("the request cannot be read"))?;
    let started = start(&request);
    let reply = match &started {
        Ok(_) => Reply::Started,
        Err(failure) => Reply::Refused { reason: failure.reason.clone(), again: failure.kind == FailureKind::Again },
    };
    // The job continues if the daemon is gone.
    let _sent = writeln!(io::stdout(), "{}", serde_json::to_string(&reply)?);
    started.map_or(Ok(()), |job| job.run(&request))
}

/// A program that was started.
struct Job {
    program: Pid,
    result: ResultFile,
    output: thread::JoinHandle<()>,
    unsaved_bytes: Arc<AtomicU64>,
}

fn start(request: &Request) -> Result<Job, Failure> {
    let (path, arguments) = request.argv.split_first().ok_or_else(|| Failure::refused("no program is named"))?;
    let not_started =
        |error: io::Error| Failure::refused(format!("{path} was not started: {}: {error}", request.job.0.display()));
    let result = request.job.lock().map_err(not_started)?;
    if request.job.is_stop_requested() {
        return Err(Failure::refused(format!("{path} was not started: its step has ended")));
    }
    let log = LogWriter::create(request.job.log_path(), request.output_limit).map_err(not_started)?;
    let (reader, writer) = io::pipe().map_err(not_started)?;
    let unsaved_bytes = Arc::new(AtomicU64::new(0));
    let output = save_output(request, reader, log, Arc::clone(&unsaved_bytes)).map_err(not_started)?;
    let mut command = Command::new(path);
    command
        .args(arguments)
        .env_clear()
        .envs(&request.env)
        .env(MARKER_VARIABLE, request.job.marker())
        .current_dir(&request.directory)
        .process_group(0)
        .stdin(request.stdin.clone().map_or_else(|| Ok(Stdio::null()), feed).map_err(not_started)?)
        .stdout(writer.try_clone().map_err(not_started)?)
        .stderr(writer);
    if let Some((user, group)) = request.ids {
        command.gid(group).uid(user);
    }
    let spawned = command.spawn().map(|child| Pid::from_child(&child));
    let program = spawned.map_err(|error| spawn_failure(&request.directory, path, &error))?;
    Ok(Job { program, result, output, unsaved_bytes })
}

/// Returns a standard input that yields `text`. The program is free not to read all of it.
fn feed(text: String) -> io::Result<Stdio> {
    let (reader, mut writer) = io::pipe()?;
    thread::Builder::new().spawn(move || writer.write_all(text.as_bytes()))?;
    Ok(reader.into())
}

/// Copies the output to the log. Output that cannot be written is dropped, so that a full disk does not block the job.
fn save_output(
    request: &Request,
    output: PipeReader,
    mut log: LogWriter,
    unsaved_bytes: Arc<AtomicU64>,
) -> io::Result<thread::JoinHandle<()>> {
    let mut redactor = Redactor::default();
    for (name, value) in request.env.iter().filter(|(name, _)| request.secrets.contains(name)) {
        redactor.hide(value);
        secrets::register(name, value);
    }
    thread::Builder::new().spawn(move || {
        read_lines(BufReader::new(output), &redactor, |line| {
            if log.append(line).is_err() {
                unsaved_bytes.fetch_add(line.len() as u64 + 1, Ordering::Relaxed);
            }
        });
    })
}

impl Job {
    fn run(self, request: &Request) -> io::Result<()> {
        let (started, grace) = (Instant::now(), GRACE.min(request.time_limit / 4));
        let mut exit = None;
        let ending = loop {
            thread::sleep(POLL_INTERVAL);
            self.reap(&mut exit);
            match exit {
                Some(ending) => break ending,
                None if request.job.is_stop_requested() => break Ending::Stopped,
                None if started.elapsed() >= request.time_limit - grace => break Ending::TimedOut,
                None if request.is_short_of_room() => {
                    // It would go on writing through the grace period.
                    signal_descendants(Signal::KILL);
                    break Ending::DiskFull;
                }
                None => {}
            }
        };
        // A process such as `tee` may still have output to pass on.
        if !poll_until(if exit.is_some() { 2 * POLL_INTERVAL } else { Duration::ZERO }, || !self.reap(&mut exit)) {
            signal_descendants(Signal::TERM);
            poll_until(grace, || !self.reap(&mut exit));
            poll_until(KILL_TIMEOUT, || {
                signal_descendants(Signal::KILL);
                !self.reap(&mut exit)
            });
        }
        poll_until(KILL_TIMEOUT, || self.output.is_finished());
        self.result.finish(JobResult { ending, unsaved_bytes: self.unsaved_bytes.load(Ordering::Relaxed) })
    }

    /// Reaps the children that have ended, and notes the program's exit. Returns true if any child is left.
    fn reap(&self, exit: &mut Option<Ending>) -> bool {
        loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some((pid, status))) if pid == self.program && exit.is_none() => {
                    let signal = Ending::Signal(status.terminating_signal().unwrap_or_default());
                    *exit = Some(status.exit_status().map_or(signal, Ending::Code));
                }
                Ok(Some(_)) => {}
                Ok(None) => return true,
                Err(_) => return false,
            }
        }
    }
}

/// Returns true as soon as `condition` does, or false after `timeout`.
fn poll_until(timeout: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let started = Instant::now();
    while !condition() {
        if started.elapsed() >= timeout {
            return false;
        }
        thread::sleep(POLL_INTERVAL / 5);
    }
    true
}

fn signal_descendants(signal: Signal) {
    let mut children: HashMap<i32, Vec<i32>> = HashMap::new();
    let processes = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    for pid in processes.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok()) {
        if let Some(parent) = parent_of(pid) {
            children.entry(parent).or_default().push(pid);
        }
    }
    let mut pending = children.remove(&getpid().as_raw_pid()).unwrap_or_default();
    while let Some(pid) = pending.pop() {
        pending.extend(children.remove(&pid).unwrap_or_default());
        let _signalled = Pid::from_raw(pid).map(|pid| kill_process(pid, signal));
    }
}

/// Reads the fourth field of `/proc/PID/stat`. The second is the name in parentheses, which may hold any byte.
fn parent_of(pid: i32) -> Option<i32> {
    let stat = std::fs::read(format!("/proc/{pid}/stat")).ok()?;
    String::from_utf8_lossy(&stat).rsplit_once(") ")?.1.split(' ').nth(1)?.parse().ok()
}
