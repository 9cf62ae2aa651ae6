//! Decides whether to ask AWS for a promotion while the database is being changed.
//!
//! AWS may accept the request, and a refusal is retried, so to wait for `available` could only prolong an outage. But AWS
//! does not say what it is changing, and it may be the step's own promotion. A second request would then be refused, and
//! the step would seem to have changed nothing. So a step asks only while each of its earlier attempts is known to have
//! had no effect. After a restart that is not known, and it waits.

use crate::sdk::clients::{Clients, FailureKind};
use crate::sdk::failure::WriteFailure;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult};
use model::Applied;

/// Returns the key under which the number of a step's attempts is remembered, while all have been refused.
fn refusals_key(context: &ActionContext) -> Option<String> {
    context.run.as_ref().map(|run| format!("refused {run}/{}", context.step))
}

fn were_all_refused(clients: &Clients, key: &str, attempts: u32) -> bool {
    attempts == 0 || clients.last_change(key) == Some(attempts.to_string())
}

/// True if the change in progress cannot be this step's. A dry run does not ask, so it cannot tell what AWS would say.
pub(crate) fn may_ask_while_busy(clients: &Clients, context: &ActionContext) -> bool {
    refusals_key(context).is_some_and(|key| were_all_refused(clients, &key, context.attempt))
}

/// Remembers whether an attempt may have had an effect, and returns its result.
pub(crate) fn note_attempt(
    clients: &Clients,
    context: &ActionContext,
    result: ActionResult<Applied>,
) -> ActionResult<Applied> {
    let Some(key) = refusals_key(context) else { return result };
    let may_have_effect = match &result {
        Ok(_) => true,
        Err(ActionError::Write(WriteFailure(failure))) => failure.kind == FailureKind::Unknown,
        Err(_) => false,
    };
    if !may_have_effect && were_all_refused(clients, &key, context.attempt.saturating_sub(1)) {
        clients.remember_change(&key, &context.attempt.to_string());
    } else {
        clients.forget_change(&key);
    }
    result
}
