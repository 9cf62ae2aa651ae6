//! `elasticache.reboot`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_elasticache::types::CacheCluster;
use serde_json::Value;

use super::ElasticacheReboot;
use super::status::{is_serving, is_unrecoverable};
use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::sdk::action::phases::call_deadline;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::traits::{ActionContext, ActionResult, TryAction};
use model::{Applied, Observed, Verified};

/// Reboots nodes of a cache cluster.
/// <https://docs.aws.amazon.com/AmazonElastiCache/latest/APIReference/API_RebootCacheCluster.html>
pub(super) struct Reboot {
    params: ElasticacheReboot,
    clients: Arc<Clients>,
}

impl Reboot {
    /// Creates the action.
    pub(super) fn new(params: ElasticacheReboot, clients: Arc<Clients>) -> Self {
        Self { params, clients }
    }

    async fn fetch_cluster(&self, deadline: Instant) -> Result<CacheCluster, Failure> {
        let client = self.clients.paced("elasticache", &self.params.region, deadline).await?;
        let request = client
            .api(aws_sdk_elasticache::Client::new)
            .describe_cache_clusters()
            .cache_cluster_id(&self.params.cluster)
            .show_cache_node_info(true);
        let response = aws::read("elasticache DescribeCacheClusters", deadline, request.send()).await?;
        let cluster = response.cache_clusters.unwrap_or_default().into_iter().next();
        cluster.ok_or_else(|| {
            Failure::unknown(format!("elasticache DescribeCacheClusters: an empty list for {}", self.params.cluster))
        })
    }

    fn nodes_to_reboot(&self, cluster: &CacheCluster) -> Vec<String> {
        if !self.params.nodes.is_empty() {
            return self.params.nodes.clone();
        }
        cluster.cache_nodes().iter().filter_map(|node| node.cache_node_id().map(str::to_owned)).collect()
    }
}

fn cluster_status(cluster: &CacheCluster) -> &str {
    cluster.cache_cluster_status().unwrap_or("unknown")
}

impl TryAction for Reboot {
    async fn warm(&self) {
        aws::warm(&self.clients, &self.params.region, aws_sdk_elasticache::Client::new).await;
    }

    /// A reboot in progress is observable, but a finished one is indistinguishable from none.
    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let cluster = self.fetch_cluster(call_deadline(context, PHASE_TIMEOUT)).await?;
        let evidence = format!("{} is {}", self.params.cluster, cluster_status(&cluster));
        Ok(match cluster_status(&cluster) {
            "rebooting cluster nodes" => Observed::InProgress { evidence },
            "available" => Observed::Unobservable,
            status if is_unrecoverable(status) => Observed::Impossible { reason: evidence },
            _ => Observed::Unknown { reason: format!("{evidence}; it must be available first") },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);

        let nodes = self.nodes_to_reboot(&self.fetch_cluster(deadline).await?);
        if nodes.is_empty() {
            return Err(Failure::refused(format!("{} has no nodes", self.params.cluster)).into());
        }
        let client = self.clients.paced("elasticache", &self.params.region, deadline).await?;
        let request = client
            .api(aws_sdk_elasticache::Client::new)
            .reboot_cache_cluster()
            .cache_cluster_id(&self.params.cluster)
            .set_cache_node_ids_to_reboot(Some(nodes));
        let permit = context.acquire_permit()?;
        aws::write(permit, "elasticache RebootCacheCluster", deadline, request.send()).await?;
        Ok(Applied::Accepted { evidence: format!("ElastiCache is rebooting {}", self.params.cluster) })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let cluster = self.fetch_cluster(call_deadline(context, PHASE_TIMEOUT)).await?;
        let evidence = format!("{} is {}", self.params.cluster, cluster_status(&cluster));
        Ok(match cluster_status(&cluster) {
            status if is_serving(status) => Verified::yes(evidence),
            status if is_unrecoverable(status) => Verified::Failed { reason: evidence },
            _ => Verified::NotYet { evidence },
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
