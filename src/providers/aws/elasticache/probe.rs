//! Probes the status that ElastiCache reports for a replication group.

use std::time::Instant;

use aws_sdk_elasticache::types::{NodeGroup, ReplicationGroup};

use super::ElasticacheProbe;
use crate::sdk::clients::Api;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::failure::one_line;
use crate::sdk::probe::causes::{CONTROL_PLANE, LOCAL, degraded, down, unknown};
use crate::sdk::prober::aws_client::AwsProbeClient;
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::{ProbeBuildError, ProbeContext, to_observation};
use crate::sdk::traits::{AnyProbe, Probe};
use crate::{CauseRow, ProbeParameters, Requirements};
use kernel::model::{Cause, CauseKind, HumanDuration, Observation};

/// The causes that this probe can report.
const CAUSES: &[CauseRow] = &[
    down(CauseKind::Unhealthy, "the status means that the cache is not available, or a node group has no primary"),
    degraded(CauseKind::Unhealthy, "the replication group, or one of its node groups, is being changed"),
    unknown(CauseKind::Protocol, "the status is not documented by ElastiCache"),
    down(CauseKind::NotFound, "the replication group does not exist"),
];

impl ProbeParameters for ElasticacheProbe {
    const ABOUT: &'static str = "Checks the status that Amazon ElastiCache reports for a replication group.";
    const CAUSES: &'static [&'static [CauseRow]] = &[CAUSES, LOCAL, CONTROL_PLANE];
    const CLOUD: Option<(&'static str, u32)> = Some(("aws", 10));

    fn needs(&self) -> Requirements {
        Requirements::for_parameters(self, None)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        self.validate(at, report);
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(Elasticache::new(self, context)))
    }
}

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
        let response = self.account.fetch("elasticache DescribeReplicationGroups", deadline, request).await?;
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
