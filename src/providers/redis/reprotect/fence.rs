//! `redis.fence`.
//!
//! It checks the epoch but does not store it. The key would make a master that has lost its data look as if it had
//! some, and its replica too.

use std::time::Instant;

use futures::future::{OptionFuture, join3};
use redis::aio::MultiplexedConnection;
use serde_json::{Value, json};

use super::local_writes;
use super::settings::RedisFence;
use super::sync_hold::SyncSettings;
use crate::redis::actions::promote;
use crate::redis::client::{connect, query, resume};
use crate::redis::directives::{Directive, REWRITE_REMARK, rewrite_config};
use crate::redis::replication::{Role, fetch_role};
use crate::redis::{epoch, permissions, write_block};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::Failure;
use crate::sdk::readiness::database::Question;
use crate::sdk::traits::{Action, ActionContext, ActionError, ActionResult, ReadyContext, TryAction};
use model::{Applied, Aspect, Finding, Observed, Verified};

/// Makes a master, or a writable replica, refuse writes.
pub(crate) struct Fence(pub(crate) RedisFence);

/// The answer of a fenced server to a write.
struct RefusedWrite(Failure);

/// Returns `None` if the server accepts the write.
async fn test_write(
    context: &ActionContext,
    connection: &mut MultiplexedConnection,
    deadline: Instant,
) -> Result<Option<RefusedWrite>, Failure> {
    match query::<i64>(connection, &promote::test_write(context), deadline).await {
        Ok(_) => Ok(None),
        Err(failure) if matches!(failure.code.as_deref(), Some("NOREPLICAS" | "READONLY")) => {
            Ok(Some(RefusedWrite(failure)))
        }
        Err(failure) => Err(failure),
    }
}

impl TryAction for Fence {
    const MAKES_SEVERAL_CHANGES: bool = true;

    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let command = Directive::MinReplicas.command(write_block::BLOCK);
        let deadline = call_deadline(&context.context, READ_TIMEOUT);
        Ok(vec![
            Finding::from_observed(&context.subject, self.observe(&context.context).await),
            Finding::ready("its configuration file", Aspect::Permitted).with("rewritten", REWRITE_REMARK),
            Question::FenceHolds.mark(permissions::check(&context.subject, &self.0.url, &[command], deadline).await),
        ])
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let mut connection = resume(context, &self.0.url, deadline).await?;
        let role = fetch_role(&mut connection, deadline).await?;
        let is_fenced = match role {
            Role::Master { .. } => write_block::is_set(&mut connection, deadline).await?,
            Role::Replica { .. } => !local_writes::are_accepted(&mut connection, deadline).await?,
        };
        if is_fenced {
            return Ok(Observed::Done { evidence: format!("{}, and refuses writes", role.describe()) });
        }
        epoch::check(context, &mut connection, deadline).await?;
        context.keep(&self.0.url, connection);
        Ok(Observed::NotDone { evidence: role.describe(), before: json!({ "fenced": false }) })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let mut connection = resume(context, &self.0.url, deadline).await?;
        epoch::check(context, &mut connection, deadline).await?;
        let mut sync = None;
        let change = if local_writes::are_accepted(&mut connection, deadline).await? {
            local_writes::refuse(context, &mut connection, deadline).await?;
            "replica-read-only was turned on".to_owned()
        } else {
            sync = SyncSettings::fetch(&mut connection, deadline).await?;
            write_block::set(context, &mut connection, deadline).await?;
            format!("{} was raised", write_block::MIN_REPLICAS)
        };
        // The hold follows the block, because whatever lifts that lifts this too. Writes pause now, so the rest is sent
        // without waiting for replies. The server runs the commands of one connection in order.
        let (shared, mut for_test) = (connection.clone(), connection.clone());
        let hold = OptionFuture::from(sync.map(|sync| sync.hold(context, &shared, deadline)));
        let rewrite = rewrite_config(context, &mut connection, deadline);
        let (held, note, tested) = join3(hold, rewrite, test_write(context, &mut for_test, deadline)).await;
        held.transpose().map_err(ActionError::after_write)?;
        if let Ok(Some(refusal)) = tested {
            context.keep_observation(&self.0.url, refusal);
        }
        context.keep(&self.0.url, connection);
        Ok(Applied::Accepted { evidence: change + &note })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let mut connection = resume(context, &self.0.url, deadline).await?;
        let refusal = match context.take_observation(&self.0.url) {
            Some(refusal) => Some(refusal),
            None => test_write(context, &mut connection, deadline).await?,
        };
        let Some(RefusedWrite(failure)) = refusal else {
            return Ok(Verified::NotYet { evidence: "it still accepts writes".into() });
        };
        context.keep(&self.0.url, connection);
        Ok(Verified::yes(format!("a write was refused: {failure}")))
    }

    async fn try_compensate(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let mut connection = connect(&self.0.url, deadline).await?;
        epoch::check(context, &mut connection, deadline).await?;
        write_block::lift(context, &mut connection, deadline).await?;
        let note = rewrite_config(context, &mut connection, deadline).await;
        Ok(Applied::Accepted { evidence: format!("the fence was lifted{note}") })
    }
}
