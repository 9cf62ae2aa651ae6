//! One look at everything that decides who leads, at one instant of the cluster.

use std::collections::BTreeMap;

use super::keys::Keys;
use super::remote::{Remote, Unreachable};
use super::wire::{KeyValue, Op, Txn};
use super::{Asked, MemberCard};
use kernel::model::VantageId;

/// So many commands that were handed on are taken at one go.
const ASKED: i64 = 16;
/// So many members are shown.
const MEMBERS: i64 = 64;

/// What was seen.
#[derive(Debug, Default)]
pub struct Look {
    /// The leader's key.
    pub leader: Option<KeyValue>,
    /// Who shall lead next.
    pub heir: Option<KeyValue>,
    /// Where the journal ends.
    pub tail: Option<KeyValue>,
    /// The version of the journal.
    pub schema: Option<u32>,
    /// Records up to this one may have been removed.
    pub trimmed: u64,
    /// What shows a restore.
    pub mark: Option<KeyValue>,
    /// Who is there.
    pub members: Vec<MemberCard>,
    /// What was handed on.
    pub asked: Vec<Asked>,
}

impl Look {
    /// How many records each member says that it has.
    pub fn copies(&self) -> BTreeMap<VantageId, u64> {
        self.members.iter().map(|member| (member.name.clone(), member.records)).collect()
    }
}

/// Looks: a transaction of reads, which the cluster answers as of one instant and never with what is stale.
///
/// # Errors
/// [`Unreachable`].
pub async fn look(remote: &Remote, keys: &Keys) -> Result<Look, Unreachable> {
    let reads = Txn::new(
        Vec::new(),
        vec![
            Op::get(keys.leader()),
            Op::get(keys.heir()),
            Op::get(keys.tail()),
            Op::get(keys.schema()),
            Op::below(keys.members(), MEMBERS),
            Op::below(keys.asks(), ASKED),
            Op::get(keys.trimmed()),
            Op::get(keys.mark()),
        ],
    );
    let answer = remote.txn(reads).await?;
    let mut found = answer.found();
    let mut next = || found.next().unwrap_or_default();
    let (leader, heir, tail) = (next().pop(), next().pop(), next().pop());
    let schema = next().pop();
    let schema =
        schema.map(|key| std::str::from_utf8(&key.value).ok().and_then(|text| text.parse().ok()).unwrap_or(u32::MAX));
    // What is not understood is of another version, and no member and no command of ours.
    let members = next().iter().filter_map(|key| serde_json::from_slice(&key.value).ok()).collect();
    let asked = next().iter().filter_map(|key| serde_json::from_slice(&key.value).ok()).collect();
    let trimmed = next().pop().and_then(|key| super::roll::tail_seq(&key.value)).unwrap_or(0);
    Ok(Look { leader, heir, tail, schema, trimmed, mark: next().pop(), members, asked })
}
