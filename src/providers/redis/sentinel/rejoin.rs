//! `sentinel.rejoin` and `sentinel.save_stranded`, which apply `redis.rejoin` to the servers of a region.

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;

use super::region::{AnsweringServer, Region};
use super::settings::SentinelRejoin;
use super::view::View;
use crate::redis::reprotect::rejoin;
use crate::redis::reprotect::settings::RedisRejoin;
use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline};
use crate::sdk::action::stranded::StrandedWrites;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::config::SecretText;
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::rejoin::receipt::{self, Proof};
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, ReadyContext, TryAction};
use model::{Applied, Finding, Observed, Outputs, Verified};

/// Makes the servers of a region replicas without losing their writes.
pub(super) struct Rejoin {
    pub(super) params: SentinelRejoin,
    pub(super) clients: Arc<Clients>,
}

impl Rejoin {
    fn for_server(&self, url: &SecretText, master: &SecretText, address: Option<(String, u16)>) -> rejoin::Rejoin {
        let SentinelRejoin { save_to, discard, .. } = &self.params;
        let params =
            RedisRejoin { url: url.clone(), master: master.clone(), save_to: save_to.clone(), discard: *discard };
        rejoin::Rejoin { params, clients: Arc::clone(&self.clients), address }
    }

    /// Returns each server that responds with its action, masters first. Fails unless Sentinel agrees that the master
    /// is in `source`, since it would otherwise undo the change.
    async fn members(&self, context: &ActionContext) -> Result<Vec<(AnsweringServer, rejoin::Rejoin)>, Failure> {
        let (params, deadline) = (&self.params, call_deadline(context, READ_TIMEOUT));
        let (view, source, region) = tokio::try_join!(
            View::fetch_newest(&params.sentinels, &params.master, deadline),
            Region::fetch(&params.source, deadline),
            Region::fetch(&params.servers, deadline)
        )?;
        let master = source.servers.iter().find(|server| server.is_master && view.announces(&server.run_id));
        let Some(master) = master else {
            let (host, port) = &view.announced;
            return Err(Failure::retryable(format!("Sentinel names {host}:{port}, which is no master in `source`")));
        };
        let member = |server: AnsweringServer| {
            let action = self.for_server(&server.url, &master.url, Some(view.announced.clone()));
            (server, action)
        };
        Ok(region.servers.into_iter().map(member).collect())
    }
}

/// Returns a context for the server at `index`, so that each saves to a file of its own.
fn member_context(context: &ActionContext, index: usize) -> ActionContext {
    let step = if index == 0 { context.step.clone() } else { format!("{}-{index}", context.step).into() };
    ActionContext { step, ..context.clone() }
}

impl TryAction for Rejoin {
    const MAKES_SEVERAL_CHANGES: bool = true;

    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        // The roles are the other way round until the step is needed, so they are not checked.
        let source = Region::fetch(&self.params.source, call_deadline(&context.context, READ_TIMEOUT)).await;
        let source = source.map_err(|failure| finding_from_failure(&context.subject, failure))?;
        let master = source.master().unwrap_or(&source.foremost);
        let mut findings = Vec::new();
        for url in &self.params.servers {
            findings.extend(self.for_server(url, &master.url, None).try_ready(context).await?);
        }
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        for (_, action) in self.members(context).await? {
            if let observed @ Observed::NotDone { .. } = action.try_observe(context).await? {
                return Ok(observed);
            }
        }
        Ok(Observed::InProgress { evidence: "its servers are replicas".into() })
    }

    async fn try_apply(&self, context: &ActionContext, before: &Value) -> ActionResult<Applied> {
        let (members, mut notes) = (self.members(context).await?, Vec::new());
        for (index, (server, action)) in members.into_iter().enumerate() {
            if let Applied::Accepted { evidence } = action.try_apply(&member_context(context, index), before).await? {
                notes.push(format!("{}: {evidence}", server.name()));
            }
        }
        Ok(Applied::Accepted { evidence: notes.join("; ") })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let (mut notes, mut outputs) = (Vec::new(), Outputs::new());
        for (server, action) in self.members(context).await? {
            match action.try_verify(context).await? {
                Verified::Yes { evidence, outputs: own } => {
                    notes.push(format!("{}: {evidence}", server.name()));
                    if !own.is_empty() && outputs.get("stranded").is_none_or(|count| count == "0") {
                        outputs = own;
                    }
                }
                other => return Ok(other),
            }
        }
        if outputs.is_empty() {
            notes.push("nothing was saved: Sentinel had made them replicas, which erases a master's own writes".into());
        }
        Ok(Verified::Yes { evidence: notes.join("; "), outputs })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_millis(500)
    }
}

/// Saves the writes that only the masters of a region have, and leaves their roles as they are.
pub(super) struct SaveStranded(pub(super) Rejoin);

impl SaveStranded {
    /// Returns the actions of the region's masters. A failure is final: a wait would only delay the reprotect.
    async fn masters(&self, context: &ActionContext) -> ActionResult<Vec<rejoin::Rejoin>> {
        let members = self.0.members(context).await.map_err(|failure| ActionError::refused(failure.reason))?;
        Ok(members.into_iter().filter(|(server, _)| server.is_master).map(|(_, action)| action).collect())
    }
}

impl TryAction for SaveStranded {
    const MAKES_SEVERAL_CHANGES: bool = true;

    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        self.0.try_ready(context).await
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        Ok(if self.masters(context).await?.is_empty() {
            Observed::Done { evidence: "its servers are replicas".into() }
        } else {
            Observed::NotDone { evidence: "it has a master".into(), before: Value::Null }
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let (masters, mut stranded) = (self.masters(context).await?, StrandedWrites::NONE);
        for (index, action) in masters.into_iter().enumerate() {
            stranded =
                action.save_and_record(&member_context(context, index)).await?.stranded().clone().after(Some(stranded));
        }
        Ok(Applied::Accepted { evidence: stranded.to_string() })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let mut stranded = StrandedWrites::NONE;
        for (_, action) in self.0.members(context).await? {
            if let Some(saved) = action.fetch_recorded(context).await? {
                stranded = saved.stranded().clone().after(Some(stranded));
            }
        }
        Ok(Verified::Yes {
            evidence: stranded.to_string(),
            outputs: receipt::outputs(&stranded, &Proof::default(), "writes", ""),
        })
    }
}
