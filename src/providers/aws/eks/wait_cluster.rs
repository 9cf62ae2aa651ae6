//! `eks.wait_cluster`.

use std::sync::Arc;
use std::time::Duration;

use aws_sdk_eks::types::{Cluster, ClusterStatus};
use serde_json::Value;

use super::EksWaitCluster;
use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::sdk::action::phases::call_deadline;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::traits::{ActionContext, ActionResult, TryAction};
use model::{Applied, Observed, Outputs, Verified};

/// Waits until an EKS cluster is active. Changes nothing.
/// <https://docs.aws.amazon.com/eks/latest/APIReference/API_DescribeCluster.html>
pub(super) struct WaitCluster {
    params: EksWaitCluster,
    clients: Arc<Clients>,
}

impl WaitCluster {
    /// Creates the action.
    pub(super) fn new(params: EksWaitCluster, clients: Arc<Clients>) -> Self {
        Self { params, clients }
    }

    async fn fetch_cluster(&self, context: &ActionContext) -> Result<Cluster, Failure> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let client = self.clients.paced("eks", &self.params.region, deadline).await?;
        let request = client.api(aws_sdk_eks::Client::new).describe_cluster().name(&self.params.cluster);
        let response = aws::read("eks DescribeCluster", deadline, request.send()).await?;
        response.cluster.ok_or_else(|| Failure::unknown("eks DescribeCluster: an answer without a cluster"))
    }

    fn describe(&self, cluster: &Cluster) -> String {
        format!("{} is {}", self.params.cluster, cluster.status().map_or("unknown", ClusterStatus::as_str))
    }
}

/// The API server stays available during an update, which can take half an hour.
/// <https://docs.aws.amazon.com/eks/latest/userguide/update-cluster.html>
fn is_serving(cluster: &Cluster) -> bool {
    matches!(cluster.status(), Some(ClusterStatus::Active | ClusterStatus::Updating))
}

/// True if a cluster in this state will never become active.
fn is_unrecoverable(cluster: &Cluster) -> bool {
    matches!(cluster.status(), Some(ClusterStatus::Failed | ClusterStatus::Deleting))
}

impl TryAction for WaitCluster {
    async fn warm(&self) {
        aws::warm(&self.clients, &self.params.region, aws_sdk_eks::Client::new).await;
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        Ok(match self.fetch_cluster(context).await? {
            cluster if is_unrecoverable(&cluster) => Observed::Impossible { reason: self.describe(&cluster) },
            cluster if is_serving(&cluster) => Observed::Done { evidence: self.describe(&cluster) },
            cluster => Observed::InProgress { evidence: self.describe(&cluster) },
        })
    }

    /// Unreachable: `observe` never reports pending work.
    async fn try_apply(&self, _context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        Ok(Applied::Refused { reason: "this action is read-only".into(), again: false })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        Ok(match self.fetch_cluster(context).await? {
            cluster if is_unrecoverable(&cluster) => Verified::Failed { reason: self.describe(&cluster) },
            cluster if is_serving(&cluster) => {
                let endpoint = cluster.endpoint().unwrap_or_default().to_owned();
                let outputs = Outputs::from([("endpoint".to_owned(), endpoint)]);
                Verified::Yes { evidence: self.describe(&cluster), outputs }
            }
            cluster => Verified::NotYet { evidence: self.describe(&cluster) },
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(2)
    }
}
