//! `elasticache.wait_secondary`.

use std::sync::Arc;
use std::time::Duration;

use super::ElasticacheWaitSecondary;
use super::membership::{Membership, fetch_datastore};
use crate::aws::PHASE_TIMEOUT;
use crate::sdk::action::phases::call_deadline;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{ActionContext, ActionResult, TryAction};
use model::{Observed, Verified};

pub(super) struct WaitSecondary {
    pub params: ElasticacheWaitSecondary,
    pub clients: Arc<Clients>,
}

impl TryAction for WaitSecondary {
    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        Ok(match self.try_verify(context).await? {
            Verified::Yes { evidence, .. } => Observed::Done { evidence },
            Verified::NotYet { evidence } | Verified::Lost { reason: evidence } => Observed::InProgress { evidence },
            Verified::Failed { reason } => Observed::Impossible { reason },
        })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let ElasticacheWaitSecondary {
            region,
            global_replication_group: global,
            replication_group: group,
            source_region,
        } = &self.params;
        let datastore = fetch_datastore(&self.clients, region, global, call_deadline(context, PHASE_TIMEOUT)).await?;
        let status = datastore.status().unwrap_or("unknown");
        let evidence = match Membership::of(&datastore, region, group) {
            Membership::Detached => {
                let reason = format!(
                    "{group} in {region} is not a member of {global}: back it up, delete it, and add a secondary with \
                     its name"
                );
                return Ok(Verified::Failed { reason });
            }
            Membership::Primary => format!("{group} is still the primary"),
            Membership::Secondary { primary_region, .. } if primary_region != Some(source_region.as_str()) => {
                format!("the primary of {global} is not in {source_region}")
            }
            Membership::Secondary { is_associated: false, .. } => format!("{group} is not associated yet"),
            Membership::Secondary { .. } if status != "available" => format!("{global} is {status}"),
            Membership::Secondary { .. } => {
                return Ok(Verified::yes(format!("{group} is a secondary of the primary in {source_region}")));
            }
        };
        Ok(Verified::NotYet { evidence })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(5)
    }
}
