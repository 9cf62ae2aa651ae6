//! The state that survives a restart of the agent, in a file next to the data directory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::{fs, io};

use serde::{Deserialize, Serialize};

use crate::postgres::agent::protocol::{FenceState, Job, JobState};
use crate::postgres::configuration::earlier_release::DoubtfulLines;
use crate::postgres::configuration::recovery::Limits;
use crate::sdk::host::private_file;
use crate::sdk::rejoin::receipt::Receipt;
use crate::sdk::sync::lock;

/// An error opening the agent's state.
#[derive(Debug, thiserror::Error)]
#[error("cannot use the agent's state {}: {source}", path.display())]
pub struct StateError {
    path: PathBuf,
    source: io::Error,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct AgentState {
    /// The highest epoch of any request.
    pub(super) epoch: u64,
    /// The last known mode of each daemon for each service. One that is cut off may still act.
    pub(super) daemon_modes: BTreeMap<String, DaemonMode>,
    pub(super) fence: Option<FenceState>,
    /// True if the server ran as a primary until the daemon fenced it.
    pub(super) was_writable: bool,
    /// True while the agent restarts a held primary without its start guard.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_resuming: bool,
    /// True while the settings of a fence take the place of the start guard.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_held_by_settings: bool,
    pub(super) job: Option<Job>,
    /// Identifies the content of the data directory that the job has saved.
    pub(super) saved_version: Option<String>,
    /// The receipt for that version.
    pub(super) receipt: Option<Receipt>,
    /// True if a job has begun to change the data directory and has not finished.
    pub(super) is_dirty: bool,
    /// True if the data is a new copy that has not streamed yet. Another copy would fail in the same way.
    pub(super) is_new_copy: bool,
    /// True if a job, and not `postgres.follow`, has put a data directory aside.
    pub(super) owns_replaced: bool,
    /// The slots that the server had before the job.
    pub(super) slots: Vec<Slot>,
    /// The `application_name` under which the server last streamed.
    pub(super) standby_name: Option<String>,
    /// `synchronous_standby_names` of the primary that waited for this server, until this one waits in its turn.
    pub(super) inherited_names: Option<String>,
    /// True from the time that the server is a standby until its settings have followed its promotion.
    pub(super) was_standby: bool,
    /// True if the logical consumers of this standby's primary wait for a standby.
    pub(super) has_synchronized_slots: bool,
    /// What the primary of this standby had not archived when it was last asked.
    pub(super) archive_backlog: Option<Backlog>,
    /// The segments that this server archives for its predecessor, which may have archived them too.
    pub(super) doubtful_segments: Vec<String>,
    /// Those that the archive has refused, each with that time in Unix seconds.
    pub(super) skipped_segments: BTreeMap<String, i64>,
    /// The limits of the server that writes the WAL: this one, or its primary.
    pub(super) limits: Limits,
    /// False until this release has looked for the lines of an earlier one.
    pub(super) has_examined_lines: bool,
    pub(super) doubtful_lines: DoubtfulLines,
    pub(super) stored_address: Option<StoredAddress>,
}

/// The `primary_conninfo` that the agent has written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StoredAddress {
    pub(super) peer: String,
    pub(super) digest: String,
}

/// The WAL that a peer has yet to archive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Backlog {
    pub(super) peer: String,
    /// The name of its first segment, without the timeline.
    pub(super) first: String,
}

/// Whether a daemon may promote another server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum DaemonMode {
    AlertOnly,
    Acting,
}

/// A replication slot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Slot {
    Physical(String),
    Logical(String),
}

impl AgentState {
    pub(super) fn is_rejoining(&self) -> bool {
        self.job.as_ref().is_some_and(|job| matches!(job.state, JobState::Running { .. }))
    }

    /// Starts a job. It inherits what a failed job has saved.
    pub(super) fn begin_job(&mut self, run: String) {
        self.is_resuming = false;
        let failed = self.job.take().filter(|job| matches!(job.state, JobState::Failed { .. }));
        let stranded = failed.and_then(|job| job.stranded);
        if stranded.is_none() {
            self.saved_version = None;
        }
        self.job = Some(Job { run, state: JobState::Running { activity: "starting".into() }, stranded });
    }

    /// Forgets what held for the server before it took writes again.
    pub(super) fn reset_for_primary(&mut self) {
        (self.fence, self.is_dirty, self.saved_version) = (None, false, None);
        self.is_new_copy = false;
        self.slots.clear();
        self.was_writable = false;
        if let Some(job) = &mut self.job {
            job.stranded = None;
        }
    }

    pub(super) fn set_job_state(&mut self, state: JobState) {
        if let Some(job) = &mut self.job {
            job.state = state;
        }
    }
}

/// The state in memory and on disk.
pub(super) struct StateFile {
    path: PathBuf,
    state: Mutex<AgentState>,
}

impl StateFile {
    pub(super) fn open(data_directory: &Path) -> Result<Self, StateError> {
        let path = data_directory.with_added_extension("failoverd-agent");
        let load = || {
            let mut state: AgentState = match fs::read(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => AgentState::default(),
                bytes => serde_json::from_slice(&bytes?)?,
            };
            if state.is_rejoining() {
                state.set_job_state(JobState::Failed { reason: "the agent was restarted".into(), is_transient: true });
            }
            store(&path, &state).map(|()| state)
        };
        match load() {
            Ok(state) => Ok(Self { path, state: Mutex::new(state) }),
            Err(source) => Err(StateError { path, source }),
        }
    }

    pub(super) fn get(&self) -> AgentState {
        lock(&self.state).clone()
    }

    /// Changes the state. A full disk must not prevent a fence, so a failed write is only logged.
    pub(super) fn update(&self, change: impl FnOnce(&mut AgentState)) {
        let mut state = lock(&self.state);
        let before = state.clone();
        change(&mut state);
        if *state != before
            && let Err(error) = store(&self.path, &state)
        {
            tracing::error!("cannot write {}: {error}", self.path.display());
        }
    }
}

fn store(path: &Path, state: &AgentState) -> io::Result<()> {
    private_file::replace(path, &serde_json::to_vec(state)?)?;
    fs::File::open(path.parent().unwrap_or(path))?.sync_all()
}
