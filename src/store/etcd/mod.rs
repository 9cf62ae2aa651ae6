//! The store for a cluster of daemons: leader election and the leader's journal, on etcd.
//!
//! Each member keeps a replica of the journal in its embedded store, with the same checksum chain. Tools that read a
//! store read this replica, a member restarts with what it already had, and an etcd cluster that was rolled back to an
//! older backup is detected.
//!
//! Every journal write is one transaction. It succeeds only while the leader key is the one this member created (its
//! create revision is the term) and the journal ends where the member expects. The transaction is idempotent, so it is
//! resent until its outcome is known. A former leader's transaction finds a different leader key, or none, and fails
//! (S2, S3).
//!
//! One task renews the lease and polls the keys. It uses no watch stream, which could stall unnoticed. The task has its
//! own thread, so nothing that blocks the daemon delays a renewal.

mod client;
mod cluster;
mod elector;
mod journal;
mod keys;
mod peer_state;
mod repair;
mod replication;
mod requests;
mod restore_marker;
mod snapshot;
mod standalone_journal;
mod trim;
mod wire;

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::config::raw::EtcdUser;
use kernel::Refusal;
use kernel::event::{Answer, Command};
use kernel::model::{FailureDomain, Record, Term, VantageId, WallTime};

pub use client::{EndpointState, EtcdError, EtcdTls, inspect};
pub use cluster::Cluster;
pub use elector::start;
pub use journal::{EtcdAuthority, EtcdJournal};
pub use peer_state::{MemberReport, PeerState};
pub use standalone_journal::StandaloneJournal;

/// The journal schema version that this release reads and writes. A member that supports only an older version cannot
/// lead once the journal has a newer one. The leader raises the version when every live member supports it.
pub const JOURNAL_SCHEMA: u32 = 2;

/// Connection and usage settings for the etcd cluster.
#[derive(Clone)]
pub struct EtcdSettings {
    /// `host:port` of each member of the etcd cluster.
    pub endpoints: Vec<String>,
    /// Prefix of all keys.
    pub prefix: String,
    /// Lease duration. After this long without a renewal, another member may lead.
    pub ttl: Duration,
    /// Number of newest records to retain in etcd; 0 retains all.
    pub keep_records: u64,
    /// The etcd user. Its password is read at each login.
    pub user: Option<EtcdUser>,
    /// TLS settings, if TLS is used.
    pub tls: Option<EtcdTls>,
    /// All configured members.
    pub members: Vec<VantageId>,
}

/// The information that a member publishes about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberInfo {
    /// The member's name.
    pub name: VantageId,
    /// The member's failure domain.
    pub domain: FailureDomain,
    /// The member's failoverd version.
    pub version: String,
    /// The newest journal schema version that the member can read.
    pub schema: u32,
    /// The time at which the member joined.
    pub since: WallTime,
    /// Number of records in the member's replica. An entry without this field is ignored, so on an empty cluster its
    /// member counts as not having reported.
    pub records: u64,
    /// A hash of each section of the member's configuration. Empty if its version does not publish them.
    #[serde(default)]
    pub decides: BTreeMap<String, String>,
    /// True if the member has standalone records that etcd lacks.
    #[serde(default)]
    pub apart: bool,
}

/// An event from the cluster store. Events are delivered in order.
#[derive(Debug)]
pub enum StoreEvent {
    /// The next records written by another member, with an upper bound on their age if known.
    Records(Vec<Record>, Option<Duration>),
    /// This member is the leader and has the complete journal.
    Elected(Term),
    /// This member lost leadership.
    Lost {
        /// The term that ended.
        term: Term,
        /// The reason for the loss.
        why: String,
    },
    /// The leader changed. `None` means that there is no known leader.
    Leader(Option<VantageId>),
    /// The current live members.
    Members(Vec<MemberInfo>),
    /// etcd had been rolled back, and these records were restored to it from this member's replica.
    PutBack {
        /// Sequence number of the first restored record.
        first: u64,
        /// Sequence number of the last restored record.
        last: u64,
    },
    /// etcd became unreachable or unusable (`Some`, with the reason), or recovered (`None`).
    Reached(Option<String>),
    /// Sent to the leader: another member forwarded a request.
    Asked(ForwardedRequest),
}

/// A request that a follower forwards to the leader.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ForwardedRequest {
    /// Unique ID of the request.
    pub id: String,
    /// The caller, as identified by the member that received the request.
    pub by: String,
    /// The caller's maximum role. A token may have a lower role than its owner.
    #[serde(default)]
    pub role: kernel::model::access::Role,
    /// The content of the request.
    pub errand: ForwardedPayload,
}

/// The content of a forwarded request.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ForwardedPayload {
    /// A command to execute.
    Command(Command),
    /// A request that was denied for lack of permission, to be recorded.
    Refused(String),
}

/// The result of a forwarded command.
pub type Reply = Result<Answer, Refusal>;
