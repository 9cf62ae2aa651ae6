//! The action that proves a router before a run cuts off the side that has the clients.

use serde_json::Value;

use super::router::Rewrite;
use crate::sdk::traits::{ActionContext, ActionResult, AnyAction, TryAction};
use model::{Applied, Observed, Verified};

/// Makes a write that changes no routing. For a router without such a write, a fresh read counts.
pub(crate) struct RouterCheck {
    /// The action that will move the traffic. It is only observed.
    pub(crate) route: Box<dyn AnyAction>,
    pub(crate) rewrite: Option<Box<dyn Rewrite>>,
}

impl TryAction for RouterCheck {
    /// A silent router keeps the step in this phase, in which it can be skipped at once.
    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        Ok(match self.route.observe(context).await {
            failure @ (Observed::Unknown { .. } | Observed::Impossible { .. }) => failure,
            _ if self.rewrite.is_none() => Observed::Done { evidence: "the traffic provider answers".to_owned() },
            _ => Observed::NotDone {
                evidence: "the traffic provider answers; a write is to be tried".to_owned(),
                before: Value::Null,
            },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        match &self.rewrite {
            Some(rewrite) => rewrite.rewrite(context).await,
            None => {
                Ok(Applied::Accepted { evidence: "the traffic provider has no write that changes nothing".to_owned() })
            }
        }
    }

    async fn try_verify(&self, _context: &ActionContext) -> ActionResult<Verified> {
        let proof = if self.rewrite.is_some() { "accepted a write that changes nothing" } else { "answered" };
        Ok(Verified::yes(format!("the traffic provider has {proof}")))
    }

    async fn try_compensate(&self, _context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        Ok(Applied::Accepted { evidence: "nothing was changed".to_owned() })
    }
}
