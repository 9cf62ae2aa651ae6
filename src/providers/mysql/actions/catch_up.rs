//! `mysql.catch_up`.

use std::time::{Duration, Instant};

use crate::mysql::client::resume;
use crate::mysql::server::layout::require_gtids;
use crate::mysql::server::state::MysqlState;
use crate::mysql::settings::MysqlCatchUp;
use crate::sdk::traits::{ActionContext, ActionResult, TryAction};
use model::{Observed, Verified};

/// The time in which a replica that is close reaches its source's position.
const MAX_LAG: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Waits until a replica is close behind its source.
pub(crate) struct CatchUp(pub(crate) MysqlCatchUp);

impl TryAction for CatchUp {
    async fn try_observe(&self, _context: &ActionContext) -> ActionResult<Observed> {
        Ok(Observed::InProgress { evidence: "comparing the GTIDs".into() })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let ca_file = self.0.ca_file.as_deref();
        let (mut replica, mut source) =
            tokio::try_join!(resume(context, &self.0.url, ca_file), resume(context, &self.0.source, ca_file))?;
        let (mut state, mut goal) = tokio::try_join!(MysqlState::fetch(&mut replica), MysqlState::fetch(&mut source))?;
        if !state.errant(&goal).is_empty() {
            // The replica may have been read last.
            goal = MysqlState::fetch(&mut source).await?;
        }
        context.keep(&self.0.source, source);
        if let Err(failure) = require_gtids(&goal).and(require_gtids(&state)) {
            return Ok(Verified::Failed { reason: failure.reason });
        }
        if state.id() == goal.id() {
            return Ok(Verified::Failed { reason: "both URLs lead to the same server".into() });
        }
        let errant = state.errant(&goal);
        if !errant.is_empty() {
            return Ok(Verified::Failed { reason: format!("the replica has errant transactions: {errant}") });
        }
        let give_up = Instant::now() + MAX_LAG;
        loop {
            let missing = goal.executed.missing_from(&state.executed, "").count();
            if missing == 0 {
                context.keep(&self.0.url, replica);
                return Ok(Verified::yes("it has applied every transaction that the source had"));
            }
            if Instant::now() >= give_up {
                context.keep(&self.0.url, replica);
                let problem = state.channel().map_or_else(|| Some(state.describe()), |channel| channel.problem());
                let reason = problem.map(|problem| format!(": {problem}")).unwrap_or_default();
                return Ok(Verified::NotYet { evidence: format!("it is {missing} transactions behind{reason}") });
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            state = MysqlState::fetch(&mut replica).await?;
        }
    }
}
