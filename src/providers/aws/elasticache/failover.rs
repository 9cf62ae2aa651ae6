//! `elasticache.failover`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_elasticache::types::{AutomaticFailoverStatus, ReplicationGroup};
use serde_json::Value;

use super::ElasticacheFailover;
use super::membership::fetch_group;
use super::status::is_serving;
use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::busy::{may_ask_while_busy, note_attempt};
use crate::aws::consistency::LATE_START;
use crate::sdk::action::phases::call_deadline;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::traits::{ActionContext, ActionResult, ParameterError, TryAction};
use model::{Applied, Observed, Verified};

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
    shard_id: String,
    automatic_failover: bool,
}

impl Failover {
    /// Creates the action.
    ///
    /// # Errors
    /// Fails unless exactly one of `from` and `to` is set.
    pub(crate) fn try_new(params: ElasticacheFailover, clients: Arc<Clients>) -> Result<Self, ParameterError> {
        let direction = match (&params.from, &params.to) {
            (Some(from), None) => Direction::From(from.clone()),
            (None, Some(to)) => Direction::To(to.clone()),
            _ => {
                return Err(ParameterError::Constraint("one of `from` and `to` says which node is primary afterwards"));
            }
        };
        Ok(Self { params, direction, clients })
    }

    async fn fetch_group(&self, deadline: Instant) -> Result<GroupState, Failure> {
        self.group_state(
            &fetch_group(&self.clients, &self.params.region, &self.params.replication_group, deadline).await?,
        )
    }

    fn group_state(&self, group: &ReplicationGroup) -> Result<GroupState, Failure> {
        let name = &self.params.replication_group;
        if group.cluster_enabled() == Some(true) {
            return Err(Failure::refused(format!(
                "{name} has cluster mode enabled: AWS does not report which of its nodes are primary, so a failover \
                 cannot be verified"
            )));
        }
        let shard = group.node_groups().first().ok_or_else(|| Failure::refused(format!("{name} has no nodes")))?;
        let members = shard.node_group_members();
        let (Direction::From(node) | Direction::To(node)) = &self.direction;
        if !members.iter().any(|member| member.cache_cluster_id() == Some(node)) {
            return Err(Failure::refused(format!("{node} is not a node of {name}")));
        }
        let primary = members.iter().find(|member| member.current_role() == Some("primary"));
        Ok(GroupState {
            status: group.status().unwrap_or("unknown").to_owned(),
            primary: primary.and_then(|member| member.cache_cluster_id()).unwrap_or("none").to_owned(),
            shard_id: shard.node_group_id().unwrap_or_default().to_owned(),
            automatic_failover: matches!(
                group.automatic_failover(),
                Some(AutomaticFailoverStatus::Enabled | AutomaticFailoverStatus::Enabling)
            ),
        })
    }

    fn has_failed_over(&self, group: &GroupState) -> bool {
        match &self.direction {
            Direction::From(from) => group.primary != *from && group.primary != "none",
            Direction::To(to) => group.primary == *to,
        }
    }

    /// Fails if the failover is impossible, or could do harm now.
    fn check_preconditions(&self, group: &GroupState) -> Result<(), Failure> {
        let name = &self.params.replication_group;
        match (&self.direction, group.automatic_failover) {
            (Direction::To(_), true) => Err(Failure::refused(format!(
                "automatic failover of {name} is enabled, so AWS chooses the node to promote: write `from = \"{}\"` \
                 instead of `to`",
                group.primary
            ))),
            (Direction::From(_), false) => Err(Failure::refused(format!(
                "automatic failover of {name} is disabled, and AWS then chooses no node to promote: write `to = \"…\"` \
                 instead of `from`"
            ))),
            _ if matches!(group.status.as_str(), "deleting" | "create-failed") => {
                Err(Failure::refused(format!("{name} is {}", group.status)))
            }
            // That may be ElastiCache's own failover, which a second one would undo.
            (Direction::From(_), _) if group.status == "modifying" => {
                Err(Failure::retryable(format!("{name} is {}; it must be available first", group.status)))
            }
            _ => Ok(()),
        }
    }

    async fn request(&self, context: &ActionContext) -> ActionResult<Applied> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let name = &self.params.replication_group;

        let group = self.fetch_group(deadline).await?;
        if self.has_failed_over(&group) {
            return Err(Failure::retryable(format!("the primary of {name} is now {}", group.primary)).into());
        }
        self.check_preconditions(&group)?;
        let client = self
            .clients
            .paced("elasticache", &self.params.region, deadline)
            .await?
            .api(aws_sdk_elasticache::Client::new);
        match &self.direction {
            Direction::From(_) => {
                let request = client.test_failover().replication_group_id(name).node_group_id(group.shard_id);
                let permit = context.acquire_permit()?;
                aws::write(permit, "elasticache TestFailover", deadline, request.send()).await?;
            }
            Direction::To(to) => {
                let request = client
                    .modify_replication_group()
                    .replication_group_id(name)
                    .primary_cluster_id(to)
                    .apply_immediately(true);
                let permit = context.acquire_permit()?;
                aws::write(permit, "elasticache ModifyReplicationGroup", deadline, request.send()).await?;
            }
        }
        Ok(Applied::Accepted { evidence: format!("ElastiCache accepted the failover of {name}") })
    }
}

impl TryAction for Failover {
    async fn warm(&self) {
        aws::warm(&self.clients, &self.params.region, aws_sdk_elasticache::Client::new).await;
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let group = self.fetch_group(call_deadline(context, PHASE_TIMEOUT)).await?;
        let evidence =
            format!("{} is {}, and its primary is {}", self.params.replication_group, group.status, group.primary);
        if self.has_failed_over(&group) {
            return Ok(if is_serving(&group.status) {
                Observed::Done { evidence }
            } else {
                Observed::InProgress { evidence }
            });
        }
        self.check_preconditions(&group)?;
        if group.status != "available" && !may_ask_while_busy(&self.clients, context) {
            return Ok(Observed::Unknown { reason: format!("{evidence}; that must finish first") });
        }
        Ok(Observed::NotDone { evidence, before: serde_json::json!({ "primary": group.primary }) })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        note_attempt(&self.clients, context, self.request(context).await)
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let group = self.fetch_group(call_deadline(context, PHASE_TIMEOUT)).await?;
        let evidence =
            format!("{} is {}, and its primary is {}", self.params.replication_group, group.status, group.primary);
        Ok(if self.has_failed_over(&group) && is_serving(&group.status) {
            Verified::yes(evidence)
        } else if group.status == "available" {
            context.not_under_way(evidence, LATE_START)
        } else {
            Verified::NotYet { evidence }
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
