//! A consistent snapshot of all keys that determine leadership.

use std::collections::BTreeMap;

use super::client::keys::Keys;
use super::client::wire::{KeyValue, Op, Txn};
use super::client::{EtcdClient, EtcdError};
use super::messages::{MemberInfo, MemberRequest};
use kernel::model::VantageId;

/// Maximum number of forwarded requests per snapshot.
const MAX_REQUESTS: i64 = 16;
/// Maximum number of members per snapshot.
const MAX_MEMBERS: i64 = 64;

/// The election keys at one revision.
#[derive(Debug, Default)]
pub(super) struct ClusterSnapshot {
    /// The leader key.
    pub leader: Option<KeyValue>,
    /// The key that names the designated next leader.
    pub heir: Option<KeyValue>,
    /// The key that marks the end of the journal.
    pub tail: Option<KeyValue>,
    /// The journal schema version.
    pub schema: Option<u32>,
    /// Records up to this sequence number may have been deleted.
    pub trimmed: u64,
    /// The marker key used to detect a restore.
    pub mark: Option<KeyValue>,
    /// The key that says which daemons the journal belongs to.
    pub cluster: Option<KeyValue>,
    /// True if the leader key was left by a process that has since been restarted, or has lost its lease.
    pub is_leader_stale: bool,
    /// The live members.
    pub members: Vec<MemberInfo>,
    /// The pending forwarded requests.
    pub asked: Vec<MemberRequest>,
}

impl ClusterSnapshot {
    pub(super) fn leader_name(&self) -> Option<VantageId> {
        self.leader.as_ref().map(|leader| VantageId::from(&*String::from_utf8_lossy(&leader.value)))
    }

    /// Returns the number of records that each member reports having.
    pub(super) fn replica_lengths(&self) -> BTreeMap<VantageId, u64> {
        self.members.iter().map(|member| (member.name.clone(), member.records)).collect()
    }
}

/// Reads a snapshot in one transaction, which etcd answers from a single revision and never with stale data.
pub(super) async fn fetch_snapshot(remote: &EtcdClient, keys: &Keys) -> Result<ClusterSnapshot, EtcdError> {
    let reads = Txn::new(
        Vec::new(),
        vec![
            Op::get(keys.leader()),
            Op::get(keys.successor()),
            Op::get(keys.tail()),
            Op::get(keys.schema()),
            Op::get_prefix(keys.members(), MAX_MEMBERS),
            Op::get_prefix(keys.requests(), MAX_REQUESTS),
            Op::get(keys.trimmed()),
            Op::get(keys.restore_marker()),
            Op::get(keys.cluster()),
        ],
    );
    let response = remote.txn(reads).await?;
    let mut ranges = response.into_ranges();
    let mut next = || ranges.next().unwrap_or_default();
    let (leader, successor, tail) = (next().pop(), next().pop(), next().pop());
    let schema = next().pop();
    let schema =
        schema.map(|key| std::str::from_utf8(&key.value).ok().and_then(|text| text.parse().ok()).unwrap_or(u32::MAX));
    // Values that do not parse come from another version and are ignored.
    let member_keys = next();
    let is_leader_stale = leader.as_ref().is_some_and(|leader| {
        let own_key = keys.member(&String::from_utf8_lossy(&leader.value));
        member_keys.iter().any(|member| member.key == own_key.as_bytes() && member.lease != leader.lease)
    });
    let members = member_keys.iter().filter_map(|key| serde_json::from_slice(&key.value).ok()).collect();
    let requests = next().iter().filter_map(|key| serde_json::from_slice(&key.value).ok()).collect();
    let trimmed = next().pop().and_then(|key| super::replication::parse_tail_seq(&key.value)).unwrap_or(0);
    let (mark, cluster) = (next().pop(), next().pop());
    Ok(ClusterSnapshot {
        leader,
        heir: successor,
        tail,
        schema,
        trimmed,
        mark,
        cluster,
        is_leader_stale,
        members,
        asked: requests,
    })
}
