//! `redis.command` with `CLIENT KILL TYPE normal`.

use redis::cmd;
use serde_json::Value;

use crate::redis::client::{connect, query};
use crate::sdk::action::phases::{WRITE_TIMEOUT, call_deadline};
use crate::sdk::config::SecretText;
use crate::sdk::traits::{ActionContext, ActionResult, TryAction};
use model::{Applied, Observed, Verified};

/// Closes the connections of a server's clients, other than replicas and subscribers.
/// <https://redis.io/docs/latest/commands/client-kill/>
pub(crate) struct Disconnect(pub(crate) SecretText);

impl TryAction for Disconnect {
    async fn try_observe(&self, _context: &ActionContext) -> ActionResult<Observed> {
        Ok(Observed::Unobservable)
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let mut connection = connect(&self.0, deadline).await?;
        let mut kill = cmd("CLIENT");
        kill.arg(&["KILL", "TYPE", "normal"]);
        let permit = context.acquire_permit()?;
        let count: u64 = permit.send(query(&mut connection, &kill, deadline)).await?;
        Ok(Applied::Accepted { evidence: format!("{count} connections were closed") })
    }

    async fn try_verify(&self, _context: &ActionContext) -> ActionResult<Verified> {
        Ok(Verified::yes("the connections were closed"))
    }
}
