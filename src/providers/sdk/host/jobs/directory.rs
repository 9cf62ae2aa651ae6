//! The files of one job. They are all that the daemon and the supervisor share, so either can end at any time.
//!
//! | file | meaning |
//! |---|---|
//! | `active` | The job may run. The daemon removes it to stop the job, which also works on a full disk. |
//! | `result` | Locked while the supervisor lives, and holds the outcome afterwards. Its space is allocated in advance. |
//! | `output.log`, `output.log.1` | The newest output, and the output before it. |
//!
//! No process ID is stored: a lock cannot outlive its holder or a reboot, and cannot be mistaken for another process.

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use rustix::process::{Signal, getpgid, getpgrp, kill_process, kill_process_group};
use serde::{Deserialize, Serialize};

use crate::sdk::hex::sha256_prefix;
use crate::sdk::host::process::find_marked_processes;
use model::{RunId, StepName};

/// The size of the file `result`.
const RESULT_BYTES: usize = 512;

/// The characters that are encoded in a file name.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// Identifies a job. The journal never repeats the number of an attempt, so no job is started twice.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct JobId {
    /// The run that the step belongs to.
    pub run: RunId,
    /// The step that started the job.
    pub step: StepName,
    /// The attempt that started the job.
    pub attempt: u32,
}

/// The way in which a job's program ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Ending {
    Code(i32),
    /// A signal that failoverd did not send.
    Signal(i32),
    TimedOut,
    /// The daemon stopped it.
    Stopped,
    /// The supervisor stopped it, because its `guarded_disk` was nearly full.
    DiskFull,
}

/// The content of the file `result`. A later release may read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JobResult {
    pub(crate) ending: Ending,
    /// The amount of output that could not be written.
    #[serde(default)]
    pub(crate) unsaved_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JobState {
    /// This host has no record of the job.
    Missing,
    Running,
    Ended(JobResult),
    /// The supervisor ended without a result. None of the job's processes is left.
    Lost,
}

/// The directory of one job.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct JobDirectory(pub(super) PathBuf);

impl JobDirectory {
    pub(super) fn new(root: &Path, id: &JobId) -> Self {
        let run = utf8_percent_encode(id.run.as_str(), ENCODED).to_string();
        Self(root.join(run).join(format!("{}.{}", utf8_percent_encode(id.step.as_str(), ENCODED), id.attempt)))
    }

    pub(crate) fn log_path(&self) -> PathBuf {
        self.0.join("output.log")
    }

    /// Returns the value of the environment variable that the job's processes inherit.
    pub(super) fn marker(&self) -> String {
        format!("job/{}", sha256_prefix(self.0.as_os_str().as_encoded_bytes(), 16))
    }

    /// Creates the files. Existing ones are from before a loss of the journal, which made run IDs start again.
    pub(super) fn create(&self, id: &JobId) -> io::Result<()> {
        if self.is_running()? {
            return Err(io::Error::other("a job of an earlier run with the same ID still runs there"));
        }
        if self.0.exists() {
            fs::remove_dir_all(&self.0)?;
        }
        DirBuilder::new().recursive(true).mode(0o700).create(&self.0)?;
        for (name, content) in [("result", vec![b' '; RESULT_BYTES]), ("active", serde_json::to_vec(id)?)] {
            let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(self.0.join(name))?;
            file.write_all(&content)?;
            file.sync_all()?;
        }
        self.0.ancestors().take(4).try_for_each(|directory| File::open(directory)?.sync_all())
    }

    /// Returns the job's ID, unless it was stopped.
    pub(super) fn active_id(&self) -> Option<JobId> {
        serde_json::from_slice(&fs::read(self.0.join("active")).ok()?).ok()
    }

    /// True if the job must stop. A read error is no reason to end hours of work.
    pub(super) fn is_stop_requested(&self) -> bool {
        matches!(self.0.join("active").try_exists(), Ok(false))
    }

    pub(super) fn request_stop(&self) -> io::Result<()> {
        match fs::remove_file(self.0.join("active")) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Takes the supervisor's lock, which lasts until the result is dropped.
    pub(super) fn lock(&self) -> io::Result<ResultFile> {
        let file = OpenOptions::new().write(true).open(self.0.join("result"))?;
        file.lock()?;
        Ok(ResultFile(file))
    }

    pub(super) fn is_running(&self) -> io::Result<bool> {
        let file = match File::open(self.0.join("result")) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            file => file?,
        };
        match file.try_lock_shared() {
            // A process that is forked right now would inherit the lock, so closing the file is not enough.
            Ok(()) => file.unlock().map(|()| false),
            Err(TryLockError::WouldBlock) => Ok(true),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    /// Returns the job's state. A job that is not running now can never start afterwards.
    pub(crate) fn state(&self) -> io::Result<JobState> {
        if self.is_running()? {
            return Ok(JobState::Running);
        }
        // A supervisor that is still starting takes the lock and then checks `active`. This is the opposite order.
        self.request_stop()?;
        if self.is_running()? {
            return Ok(JobState::Running);
        }
        let content = match fs::read(self.0.join("result")) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(JobState::Missing),
            content => content?,
        };
        Ok(match serde_json::from_slice(&content) {
            Ok(result) => JobState::Ended(result),
            Err(_) if self.kill_orphans() => JobState::Running,
            Err(_) => JobState::Lost,
        })
    }

    /// Kills the processes that a killed supervisor has left. Returns true if there were any.
    fn kill_orphans(&self) -> bool {
        let orphans = find_marked_processes(&self.marker());
        for pid in &orphans {
            if let Some(group) = getpgid(Some(*pid)).ok().filter(|group| *group != getpgrp() && !group.is_init()) {
                let _signalled = kill_process_group(group, Signal::KILL);
            }
            let _signalled = kill_process(*pid, Signal::KILL);
        }
        !orphans.is_empty()
    }
}

/// The locked file `result`.
pub(super) struct ResultFile(File);

impl ResultFile {
    /// Stores the result, and releases the lock.
    pub(super) fn finish(self, result: JobResult) -> io::Result<()> {
        self.0.write_all_at(&serde_json::to_vec(&result)?, 0)?;
        self.0.sync_data()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn create(root: &Path) -> (JobDirectory, JobId) {
        let id = JobId { run: "RUN-1".into(), step: "../a/b".into(), attempt: 2 };
        let directory = JobDirectory::new(root, &id);
        assert_eq!(directory.state().unwrap(), JobState::Missing);
        directory.create(&id).unwrap();
        (directory, id)
    }

    #[test]
    fn running_job_is_not_replaced() {
        let root = tempfile::tempdir().unwrap();
        let (directory, id) = create(root.path());
        assert_eq!(directory.0, root.path().join("RUN-1/..%2Fa%2Fb.2"));
        let _lock = directory.lock().unwrap();
        assert_eq!(directory.state().unwrap(), JobState::Running);
        assert!(directory.create(&id).is_err());
        assert_eq!(directory.active_id(), Some(id));
    }

    #[test]
    fn result_fits_into_the_allocated_space() {
        let root = tempfile::tempdir().unwrap();
        let (directory, _) = create(root.path());
        let result = JobResult { ending: Ending::Signal(i32::MIN), unsaved_bytes: u64::MAX };
        directory.lock().unwrap().finish(result).unwrap();
        let content = fs::read(directory.0.join("result")).unwrap();
        assert_eq!((content.len(), serde_json::from_slice::<JobResult>(&content).unwrap()), (RESULT_BYTES, result));
    }

    #[test]
    fn job_that_was_reported_as_lost_cannot_start_late() {
        let root = tempfile::tempdir().unwrap();
        let (directory, _) = create(root.path());
        assert!(!directory.is_stop_requested());
        assert_eq!(directory.state().unwrap(), JobState::Lost);
        assert!(directory.is_stop_requested());
    }
}
