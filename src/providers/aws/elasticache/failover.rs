//! `elasticache.reboot`, `elasticache.failover` and `elasticache.failover_global`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_elasticache::types::{AutomaticFailoverStatus, CacheCluster, GlobalReplicationGroup, ReplicationGroup};
use serde_json::Value;

use super::{ElasticacheFailover, ElasticacheFailoverGlobal, ElasticacheReboot};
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

/// A cache keeps serving while a snapshot is taken.
fn is_serving(status: &str) -> bool {
    matches!(status, "available" | "snapshotting")
}

fn is_unrecoverable(status: &str) -> bool {
    matches!(status, "deleting" | "deleted" | "incompatible-network" | "restore-failed" | "create-failed")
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

/// Makes another node the primary of a replication group.
///
/// AWS has no single call for this. With automatic failover enabled, `TestFailover` fails over to a replica that AWS
/// chooses. `ModifyReplicationGroup` promotes a chosen replica, but is refused while automatic failover is enabled.
/// Disabling and re-enabling it would take two more changes and leave the group unprotected in between.
/// <https://docs.aws.amazon.com/AmazonElastiCache/latest/APIReference/API_TestFailover.html>
/// <https://docs.aws.amazon.com/AmazonElastiCache/latest/dg/Replication.PromoteReplica.html>
pub struct Failover {
    params: ElasticacheFailover,
    direction: Direction,
    clients: Arc<Clients>,
}

#[derive(Clone)]
enum Direction {
    From(String),
    To(String),
}

/// The current state of a replication group.
struct GroupState {
    status: String,
    primary: String,
    /// The shard's id.
    shard_id: String,
    automatic_failover: bool,
}

impl Failover {
    /// Creates the action.
    ///
    /// # Errors
    /// Fails unless exactly one of `from` and `to` is set.
    pub fn new(params: ElasticacheFailover, clients: Arc<Clients>) -> Result<Self, String> {
        let direction = match (&params.from, &params.to) {
            (Some(from), None) => Direction::From(from.clone()),
            (None, Some(to)) => Direction::To(to.clone()),
            _ => return Err("one of `from` and `to` says which node is primary afterwards".into()),
        };
        Ok(Self { params, direction, clients })
    }

    async fn fetch_group(&self, deadline: Instant) -> Result<GroupState, Failure> {
        let name = &self.params.replication_group;
        let client = self.clients.paced_aws(&self.params.region, deadline).await?;
        let request =
            client.api(aws_sdk_elasticache::Client::new).describe_replication_groups().replication_group_id(name);
        let response = aws::call("elasticache DescribeReplicationGroups", deadline, request.send()).await?;
        let Some(group) = response.replication_groups().first() else {
            return Err(Failure::unknown(format!("elasticache DescribeReplicationGroups: an empty list for {name}")));
        };
        self.group_state(group).map_err(Failure::refused)
    }

    fn group_state(&self, group: &ReplicationGroup) -> Result<GroupState, String> {
        let name = &self.params.replication_group;
        if group.cluster_enabled() == Some(true) {
            return Err(format!(
                "{name} has cluster mode enabled: AWS does not tell which of its nodes are primary, so that it could \
                 not be seen whether a failover happened"
            ));
        }
        let shard = group.node_groups().first().ok_or_else(|| format!("{name} has no nodes"))?;
        let members = shard.node_group_members();
        let (Direction::From(node) | Direction::To(node)) = &self.direction;
        if !members.iter().any(|member| member.cache_cluster_id() == Some(node)) {
            return Err(format!("{node} is not a node of {name}"));
        }
        let primary = members.iter().find(|member| member.current_role() == Some("primary"));
        Ok(GroupState {
            status: group.status().unwrap_or("unknown").to_owned(),
            primary: primary.and_then(|member| member.cache_cluster_id()).unwrap_or("nobody").to_owned(),
            shard_id: shard.node_group_id().unwrap_or_default().to_owned(),
            automatic_failover: matches!(
                group.automatic_failover(),
                Some(AutomaticFailoverStatus::Enabled | AutomaticFailoverStatus::Enabling)
            ),
        })
    }

    fn has_failed_over(&self, group: &GroupState) -> bool {
        match &self.direction {
            Direction::From(from) => group.primary != *from && group.primary != "nobody",
            Direction::To(to) => group.primary == *to,
        }
    }

    /// Returns the reason why AWS would refuse the failover.
    fn find_blocker(&self, group: &GroupState) -> Option<Failure> {
        let name = &self.params.replication_group;
        match (&self.direction, group.automatic_failover) {
            (Direction::To(_), true) => Some(Failure::refused(format!(
                "automatic failover of {name} is enabled, and AWS then promotes no node of our choice: write `from = \
                 \"{}\"` instead of `to`",
                group.primary
            ))),
            (Direction::From(_), false) => Some(Failure::refused(format!(
                "automatic failover of {name} is disabled, and AWS then chooses no node to promote: write `to = \"…\"` \
                 instead of `from`"
            ))),
            _ if matches!(group.status.as_str(), "deleting" | "create-failed") => {
                Some(Failure::refused(format!("{name} is {}", group.status)))
            }
            _ if group.status != "available" => {
                Some(Failure::retryable(format!("{name} is {}; it has to be available first", group.status)))
            }
            _ => None,
        }
    }
}

impl Action for Failover {
    async fn warm(&self) {
        if let Ok(region) = self.clients.aws(&self.params.region, Instant::now() + READ_TIMEOUT).await {
            region.api(aws_sdk_elasticache::Client::new);
        }
    }

    async fn observe(&self, context: &ActionContext) -> Observed {
        let group = match self.fetch_group(call_deadline(context, READ_TIMEOUT)).await {
            Ok(group) => group,
            Err(failure) => return failure.into_observed(),
        };
        let evidence =
            format!("{} is {}, and its primary is {}", self.params.replication_group, group.status, group.primary);
        match self.find_blocker(&group) {
            _ if self.has_failed_over(&group) && is_serving(&group.status) => Observed::Done { evidence },
            _ if self.has_failed_over(&group) => Observed::InProgress { evidence },
            // The operation in progress may be this step's. Its outcome is observed once it finishes.
            Some(failure) => failure.into_observed(),
            None => Observed::NotDone { evidence, before: serde_json::json!({ "primary": group.primary }) },
        }
    }

    async fn apply(&self, context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let name = &self.params.replication_group;
        let prepared = async {
            let group = self.fetch_group(deadline).await?;
            if self.has_failed_over(&group) {
                return Err(Failure::retryable(format!("the primary of {name} is {} by now", group.primary)));
            }
            match self.find_blocker(&group) {
                Some(failure) => Err(failure),
                None => Ok((group, self.clients.paced_aws(&self.params.region, deadline).await?)),
            }
        };
        let (group, client) = match prepared.await {
            Ok(prepared) => prepared,
            Err(failure) => return Ok(failure.into_not_sent()),
        };
        let result = match &self.direction {
            Direction::From(_) => {
                let request = client
                    .api(aws_sdk_elasticache::Client::new)
                    .test_failover()
                    .replication_group_id(name)
                    .node_group_id(group.shard_id);
                context.permit()?;
                aws::call("elasticache TestFailover", deadline, request.send()).await.map(drop)
            }
            Direction::To(to) => {
                let request = client
                    .api(aws_sdk_elasticache::Client::new)
                    .modify_replication_group()
                    .replication_group_id(name)
                    .primary_cluster_id(to)
                    .apply_immediately(true);
                context.permit()?;
                aws::call("elasticache ModifyReplicationGroup", deadline, request.send()).await.map(drop)
            }
        };
        Ok(match result {
            Ok(()) => Applied::Accepted { evidence: format!("ElastiCache took the failover of {name}") },
            Err(failure) => failure.into_applied(),
        })
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        match self.fetch_group(call_deadline(context, READ_TIMEOUT)).await {
            Err(failure) => failure.into_verified(),
            Ok(group) => {
                let evidence = format!(
                    "{} is {}, and its primary is {}",
                    self.params.replication_group, group.status, group.primary
                );
                if self.has_failed_over(&group) && is_serving(&group.status) {
                    Verified::yes(evidence)
                } else {
                    Verified::NotYet { evidence }
                }
            }
        }
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}

/// Makes a secondary replication group of a global datastore its primary.
/// <https://docs.aws.amazon.com/AmazonElastiCache/latest/dg/Redis-Global-Datastores-Console.html>
pub struct FailoverGlobal {
    params: ElasticacheFailoverGlobal,
    clients: Arc<Clients>,
}

/// The current state of a global datastore.
struct GlobalState {
    status: String,
    primary: String,
    is_promoted: bool,
}

impl FailoverGlobal {
    /// Creates the action.
    pub fn new(params: ElasticacheFailoverGlobal, clients: Arc<Clients>) -> Self {
        Self { params, clients }
    }

    async fn fetch_global(&self, deadline: Instant) -> Result<GlobalState, Failure> {
        let name = &self.params.global_replication_group;
        let client = self.clients.paced_aws(&self.params.region, deadline).await?;
        let request = client
            .api(aws_sdk_elasticache::Client::new)
            .describe_global_replication_groups()
            .global_replication_group_id(name)
            .show_member_info(true);
        let response = aws::call("elasticache DescribeGlobalReplicationGroups", deadline, request.send()).await?;
        let Some(datastore) = response.global_replication_groups().first() else {
            let reason = format!("elasticache DescribeGlobalReplicationGroups: an empty list for {name}");
            return Err(Failure::unknown(reason));
        };
        self.global_state(datastore).map_err(Failure::refused)
    }

    fn global_state(&self, datastore: &GlobalReplicationGroup) -> Result<GlobalState, String> {
        let ElasticacheFailoverGlobal { region, global_replication_group, replication_group, .. } = &self.params;
        let members = datastore.members();
        let target = members.iter().find(|member| {
            member.replication_group_id() == Some(replication_group)
                && member.replication_group_region() == Some(region)
        });
        let Some(target) = target else {
            return Err(format!("{replication_group} in {region} is not a member of {global_replication_group}"));
        };
        let primary =
            members.iter().find(|member| member.role().is_some_and(|role| role.eq_ignore_ascii_case("primary")));
        let or_unknown = |text: Option<&str>| text.unwrap_or("unknown").to_owned();
        Ok(GlobalState {
            status: or_unknown(datastore.status()),
            primary: primary.map_or_else(
                || "nobody".to_owned(),
                |member| {
                    format!(
                        "{} in {}",
                        or_unknown(member.replication_group_id()),
                        or_unknown(member.replication_group_region())
                    )
                },
            ),
            is_promoted: target.role().is_some_and(|role| role.eq_ignore_ascii_case("primary")),
        })
    }
}

/// A global datastore that has lost its primary is not `available` everywhere.
fn is_settled(status: &str) -> bool {
    matches!(status, "available" | "primary-only")
}

impl Action for FailoverGlobal {
    async fn warm(&self) {
        if let Ok(region) = self.clients.aws(&self.params.region, Instant::now() + READ_TIMEOUT).await {
            region.api(aws_sdk_elasticache::Client::new);
        }
    }

    async fn observe(&self, context: &ActionContext) -> Observed {
        let GlobalState { status, primary, is_promoted } =
            match self.fetch_global(call_deadline(context, READ_TIMEOUT)).await {
                Ok(state) => state,
                Err(failure) => return failure.into_observed(),
            };
        let evidence = format!("{} is {status}, and its primary is {primary}", self.params.global_replication_group);
        match status.as_str() {
            _ if is_promoted && is_settled(&status) => Observed::Done { evidence },
            _ if is_promoted => Observed::InProgress { evidence },
            "deleting" | "deleted" => Observed::Impossible { reason: evidence },
            // AWS refuses a failover while the status is `modifying`: this or another one is in progress.
            "modifying" | "creating" => Observed::Unknown { reason: format!("{evidence}; that has to end first") },
            _ => Observed::NotDone { evidence, before: serde_json::json!({ "primary": primary }) },
        }
    }

    async fn apply(&self, context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let ElasticacheFailoverGlobal { region, global_replication_group, replication_group, .. } = &self.params;
        let prepared = async {
            if self.fetch_global(deadline).await?.is_promoted {
                return Err(Failure::retryable(format!("{replication_group} is the primary by now")));
            }
            self.clients.paced_aws(region, deadline).await
        };
        let client = match prepared.await {
            Ok(client) => client,
            Err(failure) => return Ok(failure.into_not_sent()),
        };
        let request = client
            .api(aws_sdk_elasticache::Client::new)
            .failover_global_replication_group()
            .global_replication_group_id(global_replication_group)
            .primary_region(region)
            .primary_replication_group_id(replication_group);
        context.permit()?;
        Ok(match aws::call("elasticache FailoverGlobalReplicationGroup", deadline, request.send()).await {
            Ok(_) => Applied::Accepted {
                evidence: format!("ElastiCache took the failover of {global_replication_group} to {replication_group}"),
            },
            Err(failure) => failure.into_applied(),
        })
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        match self.fetch_global(call_deadline(context, READ_TIMEOUT)).await {
            Err(failure) => failure.into_verified(),
            Ok(GlobalState { status, primary, is_promoted }) => {
                let evidence =
                    format!("{} is {status}, and its primary is {primary}", self.params.global_replication_group);
                if is_promoted && is_settled(&status) { Verified::yes(evidence) } else { Verified::NotYet { evidence } }
            }
        }
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
