//! Views of the cluster and its members.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::model::{FailureDomain, Term, VantageId, WallTime};

/// The leader and the members, as seen by one member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MembershipView {
    /// The leader; `None` if no leader is known.
    pub leader: Option<VantageId>,
    /// This member's term; `None` if it is not the leader.
    pub term: Option<Term>,
    /// The error, if this member cannot reach or use the store.
    pub trouble: Option<String>,
    /// The members whose configuration differs from this member's, and the parts that differ.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub differences: Vec<String>,
    /// True if this member runs standalone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub without_cluster: bool,
    /// The members whose clocks are skewed, and by how much.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clocks: Vec<String>,
    /// The current members.
    pub members: Vec<MemberView>,
}

/// One member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberView {
    pub name: VantageId,
    /// The member's failure domain.
    pub domain: FailureDomain,
    pub version: String,
    /// The newest journal format that it can read.
    pub schema: u32,
    /// The time at which it joined.
    pub since: WallTime,
    /// The number of records in its copy of the journal.
    #[serde(default)]
    pub records: u64,
    /// True if it is the leader.
    pub leads: bool,
    /// True if it is the member that served this view.
    pub own: bool,
}
