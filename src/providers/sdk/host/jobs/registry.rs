//! The daemon's side of jobs: starts their supervisors, stops the jobs that no step waits for, and removes old files.

use std::collections::BTreeMap;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Mutex;
use std::time::{Duration, Instant};
use std::{fs, io};

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;

use super::directory::{JobDirectory, JobId, JobState};
use super::supervisor::{GRACE, KILL_TIMEOUT, Reply, Request};
use crate::sdk::failure::{Failure, WriteFailure};
use crate::sdk::sync::lock;
use crate::sdk::traits::Permit;
use model::RunId;

/// The environment variable that names the socket on which the service manager starts a supervisor for each connection.
const SOCKET_VARIABLE: &str = "FAILOVERD_JOB_SOCKET";

/// The time for which the files of a job are kept after its end.
const RETENTION: Duration = Duration::from_secs(30 * 86_400);

/// The jobs of one daemon.
#[derive(Debug)]
pub struct Jobs {
    root: PathBuf,
    socket: Option<PathBuf>,
    /// The jobs that may still have processes.
    tracked: Mutex<BTreeMap<JobId, Tracking>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Tracking {
    Active,
    Stopping,
}

impl Jobs {
    /// Creates the registry of the jobs below `root`, without reading it.
    pub fn new(root: &Path) -> Self {
        Self {
            root: std::path::absolute(root).unwrap_or_else(|_| root.to_owned()),
            socket: std::env::var_os(SOCKET_VARIABLE).filter(|path| !path.is_empty()).map(PathBuf::from),
            tracked: Mutex::default(),
        }
    }

    /// Returns the service manager's socket, if the daemon is to use one.
    pub(crate) fn socket(&self) -> Option<&Path> {
        self.socket.as_deref()
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// Stops a job, and blocks until its processes have ended.
    pub(crate) fn stop_and_wait(&self, id: &JobId) -> io::Result<()> {
        let (job, deadline) = (self.directory(id), Instant::now() + GRACE + 3 * KILL_TIMEOUT);
        job.request_stop()?;
        while job.state()? == JobState::Running {
            if Instant::now() >= deadline {
                return Err(io::Error::other("its job does not end"));
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(())
    }

    pub(crate) fn directory(&self, id: &JobId) -> JobDirectory {
        JobDirectory::new(&self.root, id)
    }

    /// Creates the files of a job that is about to start.
    pub(crate) fn create(&self, id: &JobId) -> io::Result<()> {
        self.directory(id).create(id)?;
        lock(&self.tracked).insert(id.clone(), Tracking::Active);
        Ok(())
    }

    /// Starts a supervisor, and waits until it has started the program.
    pub(crate) fn start<'a>(
        &'a self,
        permit: Permit,
        request: &'a Request,
        deadline: Instant,
    ) -> impl Future<Output = Result<(), WriteFailure>> + Send {
        permit.send(async move {
            let error = match tokio::time::timeout_at(deadline.into(), self.send(request)).await {
                Ok(Ok(Reply::Started)) => return Ok(()),
                Ok(Ok(Reply::Refused { reason, again: true })) => return Err(Failure::retryable(reason)),
                Ok(Ok(Reply::Refused { reason, again: false })) => return Err(Failure::refused(reason)),
                Ok(Err(error)) => error,
                Err(_) => io::ErrorKind::TimedOut.into(),
            };
            let hint = if self.socket.is_some() { "; see `journalctl -u 'failoverd-job@*'`" } else { "" };
            let reason = format!("the supervisor of the job did not answer: {error}{hint}");
            // The supervisor creates the log before it starts the program.
            let is_unstarted = matches!(request.job.state(), Ok(JobState::Lost)) && !request.job.log_path().exists();
            Err(if is_unstarted { Failure::refused(reason) } else { Failure::unknown(reason) })
        })
    }

    async fn send(&self, request: &Request) -> io::Result<Reply> {
        let mut line = serde_json::to_string(request)?;
        line.push('\n');
        let mut stream = self.connect().await?;
        stream.write_all(line.as_bytes()).await?;
        let mut reply = String::new();
        BufReader::new(stream).read_line(&mut reply).await?;
        serde_json::from_str(&reply).map_err(|_| io::ErrorKind::UnexpectedEof.into())
    }

    /// Returns a connection to a new supervisor.
    async fn connect(&self) -> io::Result<UnixStream> {
        if let Some(socket) = &self.socket {
            match UnixStream::connect(socket).await {
                Ok(stream) => return Ok(stream),
                Err(error) => tracing::warn!(
                    "cannot connect to {}: {error}; the job runs in the daemon's unit, and a restart ends it",
                    socket.display()
                ),
            }
        }
        let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
        // This path is valid even after an upgrade has replaced the program. The runtime reaps the child.
        tokio::process::Command::new("/proc/self/exe")
            .arg0("failoverd")
            .arg("supervise-job")
            .env_clear()
            .current_dir("/")
            .stdin(OwnedFd::from(theirs.try_clone()?))
            .stdout(OwnedFd::from(theirs))
            .stderr(Stdio::null())
            .spawn()?;
        ours.set_nonblocking(true)?;
        UnixStream::from_std(ours)
    }

    /// Tracks the jobs that an earlier process of the daemon has started.
    pub fn adopt(&self) {
        let jobs = subdirectories(&self.root).into_iter().flat_map(|run| subdirectories(&run));
        let ids: Vec<JobId> = jobs.filter_map(|job| JobDirectory(job).active_id()).collect();
        lock(&self.tracked).extend(ids.into_iter().map(|id| (id, Tracking::Active)));
    }

    /// Stops the jobs that are `is_abandoned`, without waiting for them.
    pub fn stop_abandoned(&self, is_abandoned: impl Fn(&JobId) -> bool) {
        lock(&self.tracked).retain(|id, tracking| {
            if *tracking == Tracking::Active {
                // If the request fails, the next call repeats it.
                if !is_abandoned(id) || self.directory(id).request_stop().is_err() {
                    return true;
                }
                *tracking = Tracking::Stopping;
            }
            matches!(self.directory(id).state(), Ok(JobState::Running))
        });
    }

    /// Waits until the jobs that are being stopped have ended: those of `run`, or all. The wait is as long as a
    /// supervisor may take.
    pub async fn wait_for_stopping(&self, run: Option<&RunId>) {
        let is_stopping = || {
            lock(&self.tracked).iter().any(|(id, tracking)| {
                *tracking == Tracking::Stopping
                    && run.is_none_or(|run| *run == id.run)
                    && self.directory(id).is_running().unwrap_or(false)
            })
        };
        let deadline = Instant::now() + GRACE + KILL_TIMEOUT;
        while is_stopping() && Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Removes the files of the jobs that ended 30 days ago, except in the runs that are `active`.
    pub fn remove_old(&self, active: &[RunId]) {
        let is_old = |job: &PathBuf| {
            let result = fs::metadata(job.join("result")).or_else(|_| fs::metadata(job));
            let age = result.and_then(|metadata| metadata.modified()).ok().and_then(|at| at.elapsed().ok());
            age.is_some_and(|age| age > RETENTION) && matches!(JobDirectory(job.clone()).is_running(), Ok(false))
        };
        for run in subdirectories(&self.root) {
            let jobs = subdirectories(&run);
            let is_active = active.iter().any(|id| run.ends_with(id.as_str()));
            if !is_active
                && !jobs.is_empty()
                && jobs.iter().all(is_old)
                && let Err(error) = fs::remove_dir_all(&run)
            {
                tracing::warn!("cannot remove the old jobs in {}: {error}", run.display());
            }
        }
    }
}

fn subdirectories(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())).map(|entry| entry.path()).collect()
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    fn id(run: &str) -> JobId {
        JobId { run: run.into(), step: "restore".into(), attempt: 1 }
    }

    #[test]
    fn next_process_stops_only_abandoned_jobs() {
        let root = tempfile::tempdir().unwrap();
        ["aborted", "active"].iter().for_each(|run| Jobs::new(root.path()).create(&id(run)).unwrap());
        let jobs = Jobs::new(root.path());
        jobs.adopt();
        jobs.stop_abandoned(|job| *job == id("aborted"));
        assert!(jobs.directory(&id("aborted")).is_stop_requested());
        assert!(!jobs.directory(&id("active")).is_stop_requested());
        assert_eq!(lock(&jobs.tracked).len(), 1);
    }

    #[test]
    fn only_old_jobs_of_ended_runs_are_removed() {
        let root = tempfile::tempdir().unwrap();
        let jobs = Jobs::new(root.path());
        for (run, age) in [("old", 2), ("new", 0), ("active", 2), ("running", 2)] {
            jobs.create(&id(run)).unwrap();
            let result = fs::File::open(jobs.directory(&id(run)).0.join("result")).unwrap();
            result.set_modified(SystemTime::now() - age * RETENTION).unwrap();
        }
        let _lock = jobs.directory(&id("running")).lock().unwrap();
        jobs.remove_old(&["active".into()]);
        assert!(!root.path().join("old").exists());
        assert_eq!(subdirectories(root.path()).len(), 3);
    }
}
