//! The messages between the daemon and an agent: one JSON request to [`PATH`], and one JSON response.
//!
//! A request selects one of a fixed set of operations. It names no path, program or address: those come from the
//! agent's own configuration.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::sdk::action::stranded::StrandedWrites;
use crate::sdk::rejoin::receipt::Receipt;

/// The path of the operations.
pub const PATH: &str = "/v1/agent";

/// The response header with the highest epoch that the agent or its server holds.
#[doc(hidden)]
pub const EPOCH_HEADER: &str = "failoverd-epoch";

/// The request header that is `true` if the caller is in mode `alert-only` for the service.
#[doc(hidden)]
pub const ALERT_ONLY_HEADER: &str = "failoverd-alert-only";

/// The response header that is `true` while a fenced server is being restarted in recovery.
#[doc(hidden)]
pub const RESTARTING_HEADER: &str = "failoverd-restarting";

/// In a request for the status, this header has the agent wait for a restart for a short time. In the
/// response it holds the end of a fenced server's WAL, as JSON. Earlier releases ignore it.
#[doc(hidden)]
pub const FINAL_POSITION_HEADER: &str = "failoverd-final-position";

pub(crate) const MAX_RESTART_WAIT: Duration = Duration::from_secs(2);

/// The path that answers a request for the status with the [`Checks`]. Earlier releases do not have it.
#[doc(hidden)]
pub const CHECKS_PATH: &str = "/v1/agent/checks";

/// What the agent finds when it tries, without changing anything, what a rejoin needs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[doc(hidden)]
pub struct Checks {
    /// For each peer that has one, the reason that the server could not become its standby.
    pub(crate) problems: BTreeMap<String, String>,
    /// For each peer that could not be asked, the error.
    pub(crate) unknown: BTreeMap<String, String>,
    /// The `failover` slots of the server that a peer does not have.
    pub(crate) unsynchronized_slots: Vec<String>,
    /// The reason that a copy of the data directory would not fit on its disk.
    pub(crate) lack_of_room: Option<String>,
    /// The receipt of the last rejoin.
    pub(crate) receipt: Option<Receipt>,
    /// The names under which the peers stream, if all have answered.
    pub(crate) peer_names: Option<Vec<String>>,
    /// The systemd unit of the server, if it runs outside of it.
    pub(crate) bypassed_unit: Option<String>,
    /// The segments of a former primary that the archive has refused.
    pub(crate) skipped_segments: Vec<String>,
    /// Describes the settings that a line of an earlier release may hide, and copied ones that are no longer included.
    pub(crate) hidden_settings: Vec<String>,
}

/// Starts the query with which a daemon probes a primary that waits for a standby. An agent lets commits go on alone only
/// after it has seen such queries in `pg_stat_activity`. Earlier releases send and expect the same.
pub(crate) const PROBE_MARK: &str = "WITH followers AS";

/// Separates the method in the evidence of a job from what the owner must know or do.
pub(crate) const NOTE_SEPARATOR: &str = ". ";

/// Maximum size of a request or a response, in bytes.
pub const MAX_MESSAGE_BYTES: usize = 16 << 10;

/// A request to an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Request {
    /// The service that the caller expects the agent to belong to.
    pub service: String,
    /// The region that the caller expects the agent to be in.
    pub region: String,
    /// What the agent is asked to do.
    pub operation: Operation,
}

/// An operation of an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Operation {
    /// Shows that the caller can reach the agent. The response is `null`.
    Heartbeat,
    /// Returns the [`Status`].
    Status,
    /// Makes the server refuse writes, also after a restart.
    Fence {
        /// The caller's epoch.
        epoch: u64,
    },
    /// Undoes a fence.
    Unfence {
        /// The caller's epoch.
        epoch: u64,
    },
    /// Starts a [`Job`] that makes the server a standby.
    Rejoin {
        /// The caller's epoch.
        epoch: u64,
        /// The run that asks.
        run: String,
        /// The region of the primary, which must be one of the agent's peers.
        source: String,
        /// True to continue if stranded writes cannot be saved.
        discard: bool,
    },
}

/// The state of an agent and its server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The state of the server.
    pub server: ServerState,
    /// The fence, if there is one.
    pub fence: Option<FenceState>,
    /// The running job, or else the last one.
    pub job: Option<Job>,
    /// The regions that the server can be made a standby of.
    pub peers: Vec<String>,
}

impl Status {
    /// True if the server takes no writes, and will take none without a further request.
    pub fn is_fenced(&self) -> bool {
        match self.server {
            ServerState::Standby { .. } => true,
            ServerState::Primary { read_only: false } => false,
            ServerState::Unresponsive { .. } => self.is_rejoining(),
            ServerState::Stopped | ServerState::Held | ServerState::Primary { read_only: true } => {
                self.fence == Some(FenceState::Confirmed)
            }
        }
    }

    /// True while a job runs.
    pub fn is_rejoining(&self) -> bool {
        self.job.as_ref().is_some_and(|job| matches!(job.state, JobState::Running { .. }))
    }
}

/// The state of a PostgreSQL server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServerState {
    /// No server process runs.
    Stopped,
    /// A server process runs, but cannot be queried.
    Unresponsive {
        /// The error of the query.
        reason: String,
    },
    /// The server is not in recovery.
    Primary {
        /// True if transactions are read-only by default.
        read_only: bool,
    },
    /// The server was a primary, and has restarted in recovery because of the agent's `standby.signal`.
    Held,
    /// The server is a standby.
    Standby {
        /// The peer that it streams from, if any.
        source: Option<String>,
    },
}

impl fmt::Display for ServerState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stopped => f.write_str("the server is stopped"),
            Self::Unresponsive { reason } => write!(f, "the server does not answer its agent: {reason}"),
            Self::Primary { read_only: false } => f.write_str("the server is a primary"),
            Self::Primary { read_only: true } => f.write_str("the server is a read-only primary"),
            Self::Held => f.write_str("the server is a former primary that has restarted read-only"),
            Self::Standby { source: Some(source) } => write!(f, "the server is a standby of {source}"),
            Self::Standby { source: None } => f.write_str("the server is a standby that streams from no peer"),
        }
    }
}

/// The reason that a server must not take writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FenceState {
    /// The agent lost the daemon and the standbys. It lifts this fence if no peer was promoted.
    SelfImposed,
    /// Another server is, or is about to be, the primary.
    Superseded,
    /// A fence that the daemon requested is complete.
    Confirmed,
}

/// A rejoin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// The run that asked for it.
    pub run: String,
    /// Its progress.
    pub state: JobState,
    /// The stranded writes, once they are dealt with.
    pub stranded: Option<StrandedWrites>,
}

/// The progress of a [`Job`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobState {
    /// The job is under way.
    Running {
        /// A description of the current work.
        activity: String,
    },
    /// The server streams from the primary.
    Done {
        /// A description of the method.
        evidence: String,
    },
    /// The job has ended early.
    Failed {
        /// The problem and its remedy.
        reason: String,
        /// True if another attempt may succeed without a person.
        is_transient: bool,
    },
}

/// The reason that an agent did not carry out a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum Rejection {
    /// The caller may not ask for this.
    #[error("{0}")]
    Forbidden(String),
    /// The request does not match the agent's configuration.
    #[error("{0}")]
    Invalid(String),
    /// A run with a higher epoch has changed the server.
    #[error("fenced by epoch {0}")]
    Overtaken(u64),
    /// A job is running.
    #[error("a rejoin is under way")]
    Busy,
    /// The operation was begun and failed.
    #[error("{0}")]
    Failed(String),
}

/// The response to a [`Request`]. Every operation but the heartbeat returns the status after it.
pub type Response = Result<Option<Status>, Rejection>;
