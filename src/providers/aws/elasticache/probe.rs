//! Probes the status that ElastiCache reports for a replication group.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use aws_sdk_elasticache::types::{AutomaticFailoverStatus, NodeGroup, ReplicationGroup};

use super::ElasticacheProbe;
use super::membership::{Membership, fetch_datastore, fetch_group};
use super::status::is_serving;
use crate::aws::cloudwatch::replica_lag::LagMetric;
use crate::aws::local_failover::LocalFailover;
use crate::aws::probe_client::{AwsProbeClient, for_probe};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::failure::one_line;
use crate::sdk::probe::causes::{CONTROL_PLANE, LOCAL, degraded, down, unknown};
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::{AnyProbe, Prober};
use crate::{CauseRow, ProbeParameters, Requirements};
use model::{Cause, CauseKind, HumanDuration, Lag, ProbeFacts, ProbeObservation, Role};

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
pub(crate) struct Elasticache {
    account: AwsProbeClient,
    group: String,
    region: String,
    datastore: Option<String>,
    /// True while reading the lag fails, so that the failure is logged only once.
    lag_read_failing: AtomicBool,
}

impl Elasticache {
    /// Creates the probe without calling AWS.
    pub(crate) fn new(config: &ElasticacheProbe, context: &ProbeContext) -> Self {
        Self {
            account: AwsProbeClient::for_service(context, &config.region, "elasticache"),
            group: config.replication_group.clone(),
            region: config.region.clone(),
            datastore: config.global_replication_group.clone(),
            lag_read_failing: AtomicBool::new(false),
        }
    }

    async fn check(&self, started: Instant) -> Result<ProbeObservation, ProbeError> {
        let deadline = self.account.read_deadline();
        let group = &for_probe(fetch_group(&self.account.clients, &self.region, &self.group, deadline)).await?;
        let (health, latency) = (evaluate(&self.group, group), started.elapsed());
        let degraded = match health.map_err(ProbeObservation::from) {
            Ok(degraded) => degraded,
            Err(ProbeObservation::Down { cause, .. }) => return Ok(local_failover(group).down(cause)),
            Err(failure) => return Ok(failure),
        };
        let facts = match &self.datastore {
            Some(datastore) => Some(Box::new(self.fetch_facts(datastore, group, deadline).await?)),
            None => None,
        };
        Ok(ProbeObservation::Up { latency, facts, degraded })
    }

    /// Returns the role in the global datastore. A detached group accepts writes, and no secondary follows it.
    async fn fetch_facts(
        &self,
        name: &str,
        group: &ReplicationGroup,
        deadline: Instant,
    ) -> Result<ProbeFacts, ProbeError> {
        let datastore = for_probe(fetch_datastore(&self.account.clients, &self.region, name, deadline)).await;
        // The group exists, so a global datastore that is not found is no outage.
        let datastore = &datastore.map_err(ProbeError::into_local)?;
        let primary = local_failover(group).add_to(ProbeFacts { role: Some(Role::Primary), ..ProbeFacts::default() });
        Ok(match Membership::of(datastore, &self.region, &self.group) {
            Membership::Primary => primary,
            Membership::Detached => ProbeFacts { streaming: Some(false), ..primary },
            Membership::Secondary { is_associated, .. } => ProbeFacts {
                role: Some(Role::Replica),
                streaming: Some(is_associated),
                lag: if is_associated { self.read_lag(group, deadline).await } else { None },
                ..ProbeFacts::default()
            },
        })
    }

    /// Returns the lag that a primary node publishes, which is the largest of all shards. With cluster mode enabled the
    /// roles are not reported, so the nodes of the first shard are tried in turn. An error leaves the lag unknown.
    /// <https://docs.aws.amazon.com/AmazonElastiCache/latest/dg/CacheMetrics.Redis.html>
    async fn read_lag(&self, group: &ReplicationGroup, deadline: Instant) -> Option<Lag> {
        let nodes = group.node_groups().first()?.node_group_members().iter();
        let candidates = nodes.filter(|node| node.current_role().is_none_or(|role| role == "primary"));
        for node in candidates.filter_map(|node| node.cache_cluster_id()) {
            let result = LagMetric::GlobalDatastore.read(&self.account, node, deadline).await;
            let failed_before = self.lag_read_failing.swap(result.is_err(), Ordering::Relaxed);
            match result {
                Ok(None) => {}
                Ok(lag) => return lag,
                Err(error) => {
                    if let Some(cause) = ProbeObservation::from(error).cause()
                        && !failed_before
                    {
                        tracing::warn!("the replication lag of {} is unknown: {}", self.group, cause.detail);
                    }
                    break;
                }
            }
        }
        None
    }
}

/// Maps the group's status to a health result. See
/// <https://docs.aws.amazon.com/AmazonElastiCache/latest/APIReference/API_ReplicationGroup.html> and
/// <https://docs.aws.amazon.com/AmazonElastiCache/latest/APIReference/API_NodeGroup.html>.
fn evaluate(name: &str, group: &ReplicationGroup) -> Result<Option<Cause>, ProbeError> {
    let status = group.status().unwrap_or_default();
    let message = format!("ElastiCache reports that {name} is {}", one_line(status));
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

/// Returns what ElastiCache does by itself about a failed primary node. It promotes a replica, or replaces the node.
/// <https://docs.aws.amazon.com/AmazonElastiCache/latest/dg/AutoFailover.html>
fn local_failover(group: &ReplicationGroup) -> LocalFailover {
    let is_changing = |shard: &NodeGroup| shard.status() == Some("modifying") || has_no_primary(shard);
    LocalFailover {
        is_automatic: group.automatic_failover() == Some(&AutomaticFailoverStatus::Enabled),
        is_repairing: match group.status().unwrap_or_default() {
            "modifying" => true,
            status => is_serving(status) && group.node_groups().iter().any(is_changing),
        },
    }
}

/// Roles are reported only when cluster mode is disabled. Without roles, the primary is unknown, not missing.
fn has_no_primary(shard: &NodeGroup) -> bool {
    let roles: Vec<&str> = shard.node_group_members().iter().filter_map(|member| member.current_role()).collect();
    !roles.is_empty() && !roles.contains(&"primary")
}

impl Prober for Elasticache {
    fn shares_reads(&self) -> bool {
        true
    }

    async fn attempt(&self) -> ProbeObservation {
        self.check(Instant::now()).await.unwrap_or_else(ProbeObservation::from)
    }
}
