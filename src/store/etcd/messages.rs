//! The values that members exchange through etcd, and the events that the store sends to the daemon.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use kernel::Refusal;
use kernel::event::{Answer, OperatorCommand};
use kernel::model::{FailureDomain, JournalRecord, Term, VantageId, WallTime};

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
#[non_exhaustive]
#[doc(hidden)]
pub enum ClusterEvent {
    /// The next records written by another member, with an upper bound on their age if known.
    Records(Vec<JournalRecord>, Option<Duration>),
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
    Asked(MemberRequest),
}

/// A request that a follower forwards to the leader.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[doc(hidden)]
pub struct MemberRequest {
    /// Unique ID of the request.
    pub id: String,
    /// The caller, as identified by the member that received the request.
    pub by: String,
    /// `by` with the details of the credential. It is a separate field, because earlier releases cannot parse them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub identity: Option<String>,
    /// The caller's maximum role. A token may have a lower role than its owner.
    #[serde(default)]
    pub role: kernel::model::access::Role,
    /// The content of the request.
    pub errand: MemberPayload,
}

/// The content of a forwarded request.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[doc(hidden)]
pub enum MemberPayload {
    /// A command to execute.
    Command(OperatorCommand),
    /// A request that was denied for lack of permission, to be recorded.
    Refused(String),
}

/// The result of a forwarded command.
pub type Reply = Result<Answer, Refusal>;
