//! Reports a standby that [refuses the WAL of its primary](crate::postgres::replication::refused_wal).

use std::sync::Mutex;

use tokio_postgres::Client;

use super::queries::optional_value;
use crate::postgres::replication::refused_wal::{NEXT_RECORD, position_if_refused};
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::sync::lock;
use model::{ProbeFacts, Role, Symptom};

/// The position at which the replay was found to be stuck, and how often in a row.
#[derive(Default)]
pub(super) struct StuckReplay(Mutex<Option<(u64, u32)>>);

impl StuckReplay {
    /// Adds the symptom to the facts of a standby. `may_read` is true if the login may read the WAL.
    pub(super) async fn check(
        &self,
        client: &Client,
        facts: &mut ProbeFacts,
        may_read: bool,
    ) -> Result<(), ProbeError> {
        let backlog = facts.to_replay.and_then(|lag| lag.bytes).filter(|_| facts.role == Some(Role::Replica));
        let replayed = facts.offset.zip(backlog).map(|(received, backlog)| received.saturating_sub(backlog));
        let mut stuck = lock(&self.0).filter(|(position, _)| Some(*position) == replayed);
        // One look could fall between the arrival of WAL and its replay.
        let is_certain = |stuck: Option<(u64, u32)>| stuck.is_some_and(|(_, looks)| looks >= 2);
        if may_read && replayed.is_some() && facts.streaming == Some(false) && !is_certain(stuck) {
            let position = optional_value(client, NEXT_RECORD).await?.as_deref().and_then(position_if_refused);
            if let Some(position) = position.filter(|position| Some(*position) == replayed) {
                stuck = Some((position, stuck.map_or(1, |(_, looks)| looks + 1)));
            }
        }
        *lock(&self.0) = stuck;
        if is_certain(stuck) {
            // What it has received beyond that is no part of its data. It also connects again for a moment at each retry.
            (facts.offset, facts.streaming) = (replayed, Some(false));
            (facts.to_replay, facts.lag, facts.missing, facts.replay_time) = (None, None, None, None);
            facts.set(Symptom::Diverged);
        }
        Ok(())
    }
}
