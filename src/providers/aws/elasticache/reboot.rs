//! `elasticache.reboot`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_elasticache::types::CacheCluster;
use serde_json::Value;

use super::ElasticacheReboot;
use super::status::{is_serving, is_unrecoverable};
use crate::aws::client as aws;
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::traits::{Action, ActionContext, Denied};
use kernel::model::{Applied, Observed, Verified};

/// Reboots nodes of a cache cluster.
/// <https://docs.aws.amazon.com/AmazonElastiCache/latest/APIReference/API_RebootCacheCluster.html>
pub struct Reboot {
    params: ElasticacheReboot,
    clients: Arc<Clients>,
}

impl Reboot {
    /// Creates the action.
    pub fn new(params: ElasticacheReboot, clients: Arc<Clients>) -> Self {
        Self { params, clients }
    }

    async fn fetch_cluster(&self, deadline: Instant) -> Result<CacheCluster, Failure> {
        let client = self.clients.paced_aws(&self.params.region, deadline).await?;
        let request = client
            .api(aws_sdk_elasticache::Client::new)
            .describe_cache_clusters()
            .cache_cluster_id(&self.params.cluster)
            .show_cache_node_info(true);
        let response = aws::call("elasticache DescribeCacheClusters", deadline, request.send()).await?;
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

impl Action for Reboot {
    async fn warm(&self) {
        if let Ok(region) = self.clients.aws(&self.params.region, Instant::now() + READ_TIMEOUT).await {
            region.api(aws_sdk_elasticache::Client::new);
        }
    }

    /// A reboot in progress is observable, but a finished one is indistinguishable from none.
    async fn observe(&self, context: &ActionContext) -> Observed {
        let cluster = match self.fetch_cluster(call_deadline(context, READ_TIMEOUT)).await {
            Ok(cluster) => cluster,
            Err(failure) => return failure.into_observed(),
        };
        let evidence = format!("{} is {}", self.params.cluster, cluster_status(&cluster));
        match cluster_status(&cluster) {
            "rebooting cluster nodes" => Observed::InProgress { evidence },
            "available" => Observed::Unobservable,
            status if is_unrecoverable(status) => Observed::Impossible { reason: evidence },
            _ => Observed::Unknown { reason: format!("{evidence}; it has to be available first") },
        }
    }

    async fn apply(&self, context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let prepared = async {
            let nodes = self.nodes_to_reboot(&self.fetch_cluster(deadline).await?);
            if nodes.is_empty() {
                return Err(Failure::refused(format!("{} has no nodes", self.params.cluster)));
            }
            Ok((nodes, self.clients.paced_aws(&self.params.region, deadline).await?))
        };
        let (nodes, client) = match prepared.await {
            Ok(prepared) => prepared,
            Err(failure) => return Ok(failure.into_not_sent()),
        };
        let request = client
            .api(aws_sdk_elasticache::Client::new)
            .reboot_cache_cluster()
            .cache_cluster_id(&self.params.cluster)
            .set_cache_node_ids_to_reboot(Some(nodes));
        context.permit()?;
        Ok(match aws::call("elasticache RebootCacheCluster", deadline, request.send()).await {
            Ok(_) => Applied::Accepted { evidence: format!("ElastiCache is rebooting {}", self.params.cluster) },
            Err(failure) => failure.into_applied(),
        })
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        let cluster = match self.fetch_cluster(call_deadline(context, READ_TIMEOUT)).await {
            Ok(cluster) => cluster,
            Err(failure) => return failure.into_verified(),
        };
        let evidence = format!("{} is {}", self.params.cluster, cluster_status(&cluster));
        match cluster_status(&cluster) {
            status if is_serving(status) => Verified::yes(evidence),
            status if is_unrecoverable(status) => Verified::Failed { reason: evidence },
            _ => Verified::NotYet { evidence },
        }
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
