//! `elasticache.failover_global`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_elasticache::types::GlobalReplicationGroup;
use serde_json::Value;

use super::ElasticacheFailoverGlobal;
use super::membership::{fetch_datastore, fetch_group};
use super::status::{is_serving, is_settled};
use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::busy::{may_ask_while_busy, note_attempt};
use crate::aws::consistency::STALE_READ;
use crate::sdk::action::phases::call_deadline;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::readiness::database::Question;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, ReadyContext, TryAction};
use model::{Applied, Finding, Observed, Verified};

/// Makes a secondary replication group of a global datastore its primary.
/// <https://docs.aws.amazon.com/AmazonElastiCache/latest/dg/Redis-Global-Datastores-Console.html>
pub(super) struct FailoverGlobal {
    params: ElasticacheFailoverGlobal,
    clients: Arc<Clients>,
}

/// The current state of a global datastore.
struct GlobalState {
    status: String,
    primary: String,
    is_promoted: bool,
    /// True while the secondary joins or leaves. It may then lack most of the data.
    is_incomplete: bool,
}

impl FailoverGlobal {
    /// Creates the action.
    pub(super) fn new(params: ElasticacheFailoverGlobal, clients: Arc<Clients>) -> Self {
        Self { params, clients }
    }

    async fn fetch_global(&self, deadline: Instant) -> Result<GlobalState, Failure> {
        let name = &self.params.global_replication_group;
        self.global_state(&fetch_datastore(&self.clients, &self.params.region, name, deadline).await?)
    }

    /// True if the replication group itself serves. A modification of the datastore may not end while a region is lost.
    async fn is_group_serving(&self, context: &ActionContext) -> bool {
        let ElasticacheFailoverGlobal { region, replication_group, .. } = &self.params;
        let group = fetch_group(&self.clients, region, replication_group, call_deadline(context, PHASE_TIMEOUT)).await;
        group.is_ok_and(|group| group.status().is_some_and(is_serving))
    }

    fn global_state(&self, datastore: &GlobalReplicationGroup) -> Result<GlobalState, Failure> {
        let ElasticacheFailoverGlobal { region, global_replication_group, replication_group, .. } = &self.params;
        let members = datastore.members();
        let target = members.iter().find(|member| {
            member.replication_group_id() == Some(replication_group)
                && member.replication_group_region() == Some(region)
        });
        let Some(target) = target else {
            return Err(Failure::refused(format!(
                "{replication_group} in {region} is not a member of {global_replication_group}"
            )));
        };
        let primary =
            members.iter().find(|member| member.role().is_some_and(|role| role.eq_ignore_ascii_case("primary")));
        let or_unknown = |text: Option<&str>| text.unwrap_or("unknown").to_owned();
        Ok(GlobalState {
            status: or_unknown(datastore.status()),
            primary: primary.map_or_else(
                || "none".to_owned(),
                |member| {
                    format!(
                        "{} in {}",
                        or_unknown(member.replication_group_id()),
                        or_unknown(member.replication_group_region())
                    )
                },
            ),
            is_promoted: target.role().is_some_and(|role| role.eq_ignore_ascii_case("primary")),
            is_incomplete: target.status().is_some_and(|status| {
                ["creating", "associating", "disassociating"].iter().any(|word| status.eq_ignore_ascii_case(word))
            }),
        })
    }

    async fn request(&self, context: &ActionContext) -> ActionResult<Applied> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let ElasticacheFailoverGlobal { region, global_replication_group, replication_group, .. } = &self.params;

        if self.fetch_global(deadline).await?.is_promoted {
            return Err(Failure::retryable(format!("{replication_group} is now the primary")).into());
        }
        let client = self.clients.paced("elasticache", region, deadline).await?;
        let request = client
            .api(aws_sdk_elasticache::Client::new)
            .failover_global_replication_group()
            .global_replication_group_id(global_replication_group)
            .primary_region(region)
            .primary_replication_group_id(replication_group);
        let permit = context.acquire_permit()?;
        aws::write(permit, "elasticache FailoverGlobalReplicationGroup", deadline, request.send()).await?;
        Ok(Applied::Accepted {
            evidence: format!("ElastiCache accepted the failover of {global_replication_group} to {replication_group}"),
        })
    }
}

impl TryAction for FailoverGlobal {
    async fn warm(&self) {
        aws::warm(&self.clients, &self.params.region, aws_sdk_elasticache::Client::new).await;
    }

    async fn try_ready(&self, ready: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let observed = self.try_observe(&ready.context).await.unwrap_or_else(ActionError::into_observed);
        Ok(vec![Question::Promotable.mark(Finding::from_observed(&ready.subject, observed))])
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let GlobalState { status, primary, is_promoted, is_incomplete } =
            self.fetch_global(call_deadline(context, PHASE_TIMEOUT)).await?;
        let evidence = format!("{} is {status}, and its primary is {primary}", self.params.global_replication_group);
        Ok(match status.as_str() {
            _ if is_promoted && is_settled(&status) => Observed::Done { evidence },
            _ if is_promoted => Observed::InProgress { evidence },
            "deleting" | "deleted" => Observed::Impossible { reason: evidence },
            // AWS's guide lets a promotion begin during another modification, though the API lists a fault for it.
            "modifying" if !is_incomplete && may_ask_while_busy(&self.clients, context) => {
                Observed::NotDone { evidence, before: serde_json::json!({ "primary": primary }) }
            }
            "modifying" | "creating" => Observed::Unknown { reason: format!("{evidence}; that must finish first") },
            _ => Observed::NotDone { evidence, before: serde_json::json!({ "primary": primary }) },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        note_attempt(&self.clients, context, self.request(context).await)
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let GlobalState { status, primary, is_promoted, .. } =
            self.fetch_global(call_deadline(context, PHASE_TIMEOUT)).await?;
        let evidence = format!("{} is {status}, and its primary is {primary}", self.params.global_replication_group);
        Ok(if is_promoted && (is_settled(&status) || self.is_group_serving(context).await) {
            Verified::yes(evidence)
        } else if is_settled(&status) {
            context.not_under_way(evidence, STALE_READ)
        } else {
            Verified::NotYet { evidence }
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
