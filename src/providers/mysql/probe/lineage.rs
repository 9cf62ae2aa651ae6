//! Detects a replica that has transactions which its source has lost, and reconnects without an error all the same.

use std::sync::Arc;

use super::divergence::Divergence;
use super::primaries::SeenServer;
use crate::mysql::client::{Flavor, Session};
use crate::mysql::server::state::MysqlState;
use model::{ProbeFacts, Role, Symptom};

/// The lineage of one probed server.
#[derive(Default)]
pub(super) enum Lineage {
    #[default]
    Unknown,
    Primary {
        _published: Arc<SeenServer>,
    },
    Replica(Link),
}

/// A replica's history with the source at one address.
#[derive(Default)]
pub(super) struct Link {
    address: String,
    /// The first identity that was seen there.
    first_id: Option<String>,
    was_seen: bool,
    divergence: Divergence,
}

impl Lineage {
    /// Records a state, and corrects the facts of a replica that is no copy of its source.
    pub(super) fn record(&mut self, session: &Session, state: &MysqlState, facts: &mut ProbeFacts) {
        let server = SeenServer::new(session, state);
        *self = match (state.role(), state.channel()) {
            (Role::Primary, _) => {
                server.publish(state.flavor);
                Self::Primary { _published: server }
            }
            (Role::Replica, Some(channel)) => {
                let mut link = match std::mem::take(self) {
                    Self::Replica(link) if link.address == channel.source() => link,
                    _ => Link { address: channel.source(), ..Link::default() },
                };
                link.record(server, state, facts);
                Self::Replica(link)
            }
            (Role::Replica, None) => Self::Unknown,
        };
    }
}

impl Link {
    fn record(&mut self, replica: Arc<SeenServer>, state: &MysqlState, facts: &mut ProbeFacts) {
        let source = SeenServer::source_of(state);
        if let Some(lost) = self.lost_by_replacement(state, source.as_deref()) {
            // It is ahead of its source, and what it receives does not continue its data.
            facts.streaming = Some(false);
            facts.offset = facts.offset.map(|offset| offset.saturating_add(lost));
        }
        // A probe that is built for a single attempt would not wait for the result.
        let is_repeated = std::mem::replace(&mut self.was_seen, true);
        if is_repeated && facts.offset.is_some() && self.divergence.update(replica, source) {
            facts.set(Symptom::Diverged);
        }
        if self.divergence.is_empty {
            // Its position is in no history of the source's data.
            (facts.streaming, facts.history) = (Some(false), Some("empty".to_owned()));
            facts.set(Symptom::ReplicationBroken);
            facts.replication_error = Some("it has none of its source's tables".to_owned());
        }
    }

    /// Returns the number of transactions that a MySQL source lacks because it was replaced by an empty or older server.
    /// Both sides count from zero under its new UUID, so only their whole sets show that.
    fn lost_by_replacement(&mut self, state: &MysqlState, source: Option<&SeenServer>) -> Option<u64> {
        if state.flavor != Flavor::Mysql {
            return None;
        }
        let source_id = state.channel()?.source_id.as_ref()?;
        let first_id = self.first_id.get_or_insert_with(|| source_id.clone());
        let source = &source?.executed;
        // The source's own transactions may be newer than its last probe.
        let lost = state.executed.missing_from(source, "").without_origin(source_id).without_origin(state.id());
        // A few transactions of an unknown origin are more likely errant than lost.
        (lost.position(first_id) > 0 || lost.count() > source.count()).then(|| lost.count())
    }
}
