//! `redis.catch_up`.

use std::time::{Duration, Instant};

use super::history::History;
use super::settings::RedisCatchUp;
use crate::redis::client::resume;
use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline};
use crate::sdk::traits::{ActionContext, ActionResult, TryAction};
use model::{Observed, Verified};

/// The time in which a replica that is close reaches its master's position.
const MAX_LAG: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Waits until a replica is close behind its master.
pub(crate) struct CatchUp(pub(crate) RedisCatchUp);

impl TryAction for CatchUp {
    async fn try_observe(&self, _context: &ActionContext) -> ActionResult<Observed> {
        Ok(Observed::InProgress { evidence: "comparing the replication offsets".into() })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let (mut master, mut replica) =
            tokio::try_join!(resume(context, &self.0.master, deadline), resume(context, &self.0.url, deadline))?;
        let (goal, mut reached) =
            tokio::try_join!(History::fetch(&mut master, deadline), History::fetch(&mut replica, deadline))?;
        context.keep(&self.0.master, master);
        let give_up = Instant::now() + MAX_LAG;
        loop {
            if reached.run_id == goal.run_id {
                return Ok(Verified::Failed { reason: "both addresses lead to the same server".into() });
            }
            if reached.id != goal.id {
                return Ok(Verified::NotYet { evidence: "it does not replicate from this master".into() });
            }
            if reached.offset >= goal.offset {
                context.keep(&self.0.url, replica);
                return Ok(Verified::yes(format!("it has reached the master's offset {}", goal.offset)));
            }
            if Instant::now() >= give_up {
                context.keep(&self.0.url, replica);
                return Ok(Verified::NotYet {
                    evidence: format!("it is {} bytes behind", goal.offset - reached.offset),
                });
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            reached = History::fetch(&mut replica, deadline).await?;
        }
    }
}
