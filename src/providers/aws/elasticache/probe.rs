//! Probes the status that ElastiCache reports for a replication group.

use std::time::Instant;

use aws_sdk_elasticache::types::{NodeGroup, ReplicationGroup};

use super::ElasticacheProbe;
use crate::sdk::clients::Api;
use crate::sdk::failure::one_line;
use crate::sdk::prober::aws_client::AwsProbeClient;
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::{ProbeContext, to_observation};
use crate::sdk::traits::Probe;
use kernel::model::{Cause, CauseKind, Observation};

/// See [`ElasticacheProbe`].
pub struct Elasticache {
    account: AwsProbeClient,
    group: String,
}

impl Elasticache {
    /// Creates the probe without calling AWS.
    pub fn new(config: &ElasticacheProbe, context: &ProbeContext) -> Self {
        Self {
            account: AwsProbeClient::new(context, &config.region, Api::Aws),
            group: config.replication_group.clone(),
        }
    }

    async fn check(&self) -> Result<Option<Cause>, ProbeError> {
        let deadline = self.account.deadline();
        let clients = self.account.clients(deadline).await?;
        let request = clients
            .api(aws_sdk_elasticache::Client::new)
            .describe_replication_groups()
            .replication_group_id(&self.group)
            .send();
        let response = self.account.call("elasticache DescribeReplicationGroups", deadline, request).await?;
        let group = response.replication_groups().first().ok_or_else(|| {
            ProbeError::local(CauseKind::ControlPlane, "elasticache DescribeReplicationGroups: an empty answer")
        })?;
        evaluate(&self.group, group)
    }
}

/// Maps the group's status to a health result. See
/// <https://docs.aws.amazon.com/AmazonElastiCache/latest/APIReference/API_ReplicationGroup.html> and
/// <https://docs.aws.amazon.com/AmazonElastiCache/latest/APIReference/API_NodeGroup.html>.
fn evaluate(name: &str, group: &ReplicationGroup) -> Result<Option<Cause>, ProbeError> {
    let status = group.status().unwrap_or_default();
    let message = format!("ElastiCache says that {name} is {}", one_line(status));
    let changing = match status {
        "available" => None,
        "modifying" | "snapshotting" => Some(message),
        "creating" | "create-failed" | "deleting" => return Err(ProbeError::target(CauseKind::Unhealthy, message)),
        _ => return Err(ProbeError::local(CauseKind::Protocol, format!("{message}, which it does not document"))),
    };
    if let Some(shard) = group.node_groups().iter().find(|shard| has_no_primary(shard)) {
        let message = format!("node group {} of {name} has no primary", shard.node_group_id().unwrap_or_default());
        return Err(ProbeError::target(CauseKind::Unhealthy, message));
    }
    let unavailable =
        group.node_groups().iter().find(|shard| shard.status().is_some_and(|status| status != "available"));
    let unavailable = unavailable.map(|shard| {
        let [id, status] = [shard.node_group_id(), shard.status()].map(Option::unwrap_or_default);
        format!("node group {id} of {name} is {}", one_line(status))
    });
    Ok(changing.or(unavailable).map(|message| Cause::new(CauseKind::Unhealthy, message)))
}

/// Roles are reported only when cluster mode is disabled. Without roles, the primary is unknown, not missing.
fn has_no_primary(shard: &NodeGroup) -> bool {
    let roles: Vec<&str> = shard.node_group_members().iter().filter_map(|member| member.current_role()).collect();
    !roles.is_empty() && !roles.contains(&"primary")
}

impl Probe for Elasticache {
    async fn attempt(&self) -> Observation {
        let started = Instant::now();
        to_observation(self.check().await, started.elapsed())
    }
}
