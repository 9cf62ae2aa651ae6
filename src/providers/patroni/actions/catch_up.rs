//! `patroni.catch_up`.

use std::sync::Arc;
use std::time::Instant;

use crate::patroni::client::Client;
use crate::patroni::settings::PatroniCatchUp;
use crate::postgres::client::{Session, parse_count};
use crate::postgres::replication::checkpoint::shorten_restart;
use crate::postgres::reprotect::catch_up::wait_for_standby;
use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::traits::{ActionContext, ActionResult, TryAction};
use model::{Observed, Verified};

const REPLAY_QUERY: &str = "SELECT system_identifier::text, (pg_last_wal_replay_lsn() - '0/0'::pg_lsn)::text, \
    (redo_lsn - '0/0'::pg_lsn)::text, extract(epoch FROM pg_last_xact_replay_timestamp())::text \
    FROM pg_control_system(), pg_control_checkpoint() WHERE pg_is_in_recovery()";

/// The progress of a server in recovery.
struct Replay {
    system_identifier: String,
    position: u64,
    /// The start of the last checkpoint, from which a restart replays.
    checkpoint: u64,
    /// The time of the last transaction that it has replayed since it started.
    last_commit: Option<String>,
}

impl Replay {
    async fn fetch(session: &Session, deadline: Instant) -> Result<Self, Failure> {
        let row = session.query(REPLAY_QUERY, deadline).await?.first.unwrap_or_default();
        let [Some(system_identifier), Some(position), Some(checkpoint), last_commit] = row.as_slice() else {
            return Err(Failure::retryable("a member of a standby cluster is a primary"));
        };
        Ok(Self {
            system_identifier: system_identifier.clone(),
            position: parse_count(position)?,
            checkpoint: parse_count(checkpoint)?,
            last_commit: last_commit.clone(),
        })
    }

    /// True if it has every transaction of `other`. After an immediate shutdown, the WAL of `other` may end in records
    /// that were never sent and commit nothing.
    fn includes(&self, other: &Self) -> bool {
        let has_last_commit = match &other.last_commit {
            Some(_) => self.last_commit == other.last_commit,
            None => self.position >= other.checkpoint,
        };
        self.system_identifier == other.system_identifier && (self.position >= other.position || has_last_commit)
    }
}

/// Waits until a standby cluster has the writes of its source.
pub(crate) struct CatchUp {
    standby: Client,
    source: Client,
}

impl CatchUp {
    pub(crate) fn new(params: PatroniCatchUp, clients: &Arc<Clients>) -> Self {
        Self { standby: Client::new(params.cluster, clients), source: Client::new(params.source, clients) }
    }
}

impl TryAction for CatchUp {
    async fn try_observe(&self, _context: &ActionContext) -> ActionResult<Observed> {
        Ok(Observed::InProgress { evidence: "comparing the WAL positions".into() })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let (standby, source) = tokio::try_join!(self.standby.read(deadline), self.source.read(deadline))?;
        let leader = self.standby.connect_leader(&standby, deadline).await?;
        if !source.config.is_standby() {
            let primary = self.source.connect_leader(&source, deadline).await?;
            let verified = wait_for_standby(&leader, &primary, deadline).await?;
            if matches!(verified, Verified::Yes { .. }) {
                shorten_restart(context, &primary).await?;
            }
            return Ok(verified);
        }
        if source.leader().is_none() {
            return Ok(Verified::NotYet { evidence: "the source has no leader yet".into() });
        }
        // The demotion may have moved the leader key, so any member may be the former primary.
        let replayed = Replay::fetch(&leader, deadline).await?;
        let sessions = self.source.connect_all(&source, deadline).await;
        for (member, session) in source.members.iter().zip(sessions) {
            let session = session?;
            let other = Replay::fetch(&session, deadline).await?;
            if !replayed.includes(&other) {
                let behind = other.position.saturating_sub(replayed.position);
                let evidence = format!("it lacks commits of member {}, and is {behind} bytes behind", member.name);
                return Ok(Verified::NotYet { evidence });
            }
        }
        Ok(Verified::yes("it has the last commit of each member of the demoted source"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsent_wal_is_harmless_only_without_a_commit() {
        let replay = |position, checkpoint, last_commit: Option<&str>| Replay {
            system_identifier: "7".into(),
            position,
            checkpoint,
            last_commit: last_commit.map(Into::into),
        };
        let standby = replay(100, 0, Some("1.5"));
        assert!(standby.includes(&replay(100, 0, Some("1.2"))) && standby.includes(&replay(150, 50, Some("1.5"))));
        assert!(standby.includes(&replay(150, 100, None)), "nothing was committed since its checkpoint");
        assert!(!standby.includes(&replay(150, 50, Some("1.6"))) && !standby.includes(&replay(150, 120, None)));
        assert!(!standby.includes(&Replay { system_identifier: "8".into(), ..replay(50, 0, None) }));
    }
}
