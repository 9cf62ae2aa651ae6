//! `rds.fence`: replaces the security groups, then reboots. A tag records each stage, so that a restart resumes it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_rds::Client;
use aws_sdk_rds::types::DbInstance;
use serde_json::Value;

use crate::aws;
use crate::aws::client::read_request::ReadRequest;
use crate::aws::client::signed::items;
use crate::aws::rds::RdsFence;
use crate::aws::rds::api::{fetch_instance, paced_client};
use crate::aws::rds::placement::attached_groups;
use crate::aws::rds::status::{instance_status, is_serving, is_unrecoverable, parent_cluster, replication_source};
use crate::aws::rds::tags::{FENCE_TAG, add_tags, check_epoch, epoch_tag, new_tag, tag_value};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::failure::WriteFailure;
use crate::sdk::traits::{ActionContext, ActionResult, TryAction};
use kernel::model::{Applied, Observed, Verified};

/// The stages that the tag's first word records. The former security groups follow it.
const ISOLATING: &str = "isolating";
const REBOOTED: &str = "rebooted";
/// Interval between checks that the security group has taken effect.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Fence {
    pub params: RdsFence,
    pub clients: Arc<Clients>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Open,
    /// RDS is replacing the security groups.
    Isolating,
    /// New connections are refused, but open ones can still write.
    Isolated,
    Rebooting,
    Fenced,
}

/// Returns the stage and the former security groups recorded in the tag.
fn parse_fence_tag(db_instance: &DbInstance) -> (&str, Vec<String>) {
    let mut words = tag_value(db_instance, FENCE_TAG).unwrap_or_default().split(' ');
    (words.next().unwrap_or_default(), words.map(str::to_owned).collect())
}

impl Fence {
    async fn fetch_primary(&self, context: &ActionContext) -> Result<DbInstance, Failure> {
        let RdsFence { region, instance: name, .. } = &self.params;
        let db_instance = fetch_instance(&self.clients, region, name, call_deadline(context, READ_TIMEOUT)).await?;
        check_epoch(context, name, db_instance.tag_list())?;
        Err(Failure::refused(match (parent_cluster(&db_instance), replication_source(&db_instance)) {
            _ if is_unrecoverable(instance_status(&db_instance)) => {
                format!("{name} is {}", instance_status(&db_instance))
            }
            (Some(cluster), _) => format!("{name} is a member of the cluster {cluster}, and only instances are fenced"),
            (_, Some(source)) => format!("{name} is a read replica of {source}: name the primary"),
            (None, None) => return Ok(db_instance),
        }))
    }

    fn stage(&self, db_instance: &DbInstance) -> Stage {
        let groups = db_instance.vpc_security_groups();
        match parse_fence_tag(db_instance).0 {
            _ if instance_status(db_instance) == "stopped" => Stage::Fenced,
            _ if attached_groups(groups) != [self.params.security_group.as_str()] => Stage::Open,
            _ if groups.iter().any(|group| group.status() != Some("active")) => Stage::Isolating,
            REBOOTED if is_serving(instance_status(db_instance)) => Stage::Fenced,
            REBOOTED => Stage::Rebooting,
            _ => Stage::Isolated,
        }
    }

    fn evidence(&self, db_instance: &DbInstance) -> String {
        let (name, groups) = (&self.params.instance, attached_groups(db_instance.vpc_security_groups()).join(", "));
        let rebooted = if self.stage(db_instance) == Stage::Fenced { "; no connection is left" } else { "" };
        format!("{name} is {} with the security groups [{groups}]{rebooted}", instance_status(db_instance))
    }

    /// Refuses a security group that would let clients in, or that RDS would refuse.
    /// <https://docs.aws.amazon.com/AWSEC2/latest/APIReference/API_DescribeSecurityGroups.html>
    async fn check_group(&self, db_instance: &DbInstance, deadline: Instant) -> Result<(), Failure> {
        let id = &self.params.security_group;
        let response =
            ReadRequest::describe_security_group(id).fetch(&self.clients, &self.params.region, deadline).await?.value;
        let [group] = items(&response["securityGroupInfo"]["item"]) else {
            return Err(Failure::unknown(format!("ec2 DescribeSecurityGroups: {id} is not in the answer")));
        };
        if !items(&group["ipPermissions"]["item"]).is_empty() {
            return Err(Failure::refused(format!(
                "the security group {id} has inbound rules: remove them, or name another"
            )));
        }
        match db_instance.db_subnet_group().and_then(|subnets| subnets.vpc_id()) {
            Some(vpc) if group["vpcId"] != vpc => {
                Err(Failure::refused(format!("the security group {id} is not in {vpc}, the VPC of the instance")))
            }
            _ => Ok(()),
        }
    }

    async fn client(&self, deadline: Instant) -> Result<Client, Failure> {
        paced_client(&self.clients, &self.params.region, deadline).await
    }

    async fn record_stage(
        &self,
        context: &ActionContext,
        db_instance: &DbInstance,
        stage: &str,
        former: &[String],
    ) -> ActionResult<()> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let client = self.client(deadline).await?;
        let tags = vec![new_tag(FENCE_TAG, format!("{stage} {}", former.join(" ")).trim_end()), epoch_tag(context)];
        let permit = context.acquire_permit()?;
        add_tags(permit, &client, db_instance.db_instance_arn(), tags, deadline)
            .await
            .map_err(WriteFailure::preparatory)?;
        Ok(())
    }

    async fn set_groups(&self, context: &ActionContext, groups: Vec<String>) -> ActionResult<()> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        // Security groups change at once. `ApplyImmediately` would also trigger all changes pending for the maintenance
        // window.
        let request = self
            .client(deadline)
            .await?
            .modify_db_instance()
            .db_instance_identifier(&self.params.instance)
            .set_vpc_security_group_ids(Some(groups));
        let permit = context.acquire_permit()?;
        aws::write(permit, "rds ModifyDBInstance", deadline, request.send()).await?;
        Ok(())
    }

    /// Waits until the security group is in effect. Clients would reconnect after an earlier reboot.
    async fn wait_until_isolated(&self, context: &ActionContext) -> ActionResult<DbInstance> {
        loop {
            let last_failure = match self.fetch_primary(context).await {
                Ok(db_instance)
                    if self.stage(&db_instance) == Stage::Isolated && is_serving(instance_status(&db_instance)) =>
                {
                    return Ok(db_instance);
                }
                Ok(db_instance) => Failure::retryable(self.evidence(&db_instance)),
                Err(failure) => failure,
            };
            if last_failure.kind.before_sending() != FailureKind::Again || context.remaining() < POLL_INTERVAL * 2 {
                // The security groups may have changed already, so this is not a refusal.
                let reason = format!("the instance was not rebooted yet: {last_failure}");
                return Err(WriteFailure(Failure { kind: FailureKind::Unknown, code: None, reason }).into());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn apply_fence(&self, context: &ActionContext) -> ActionResult<String> {
        let db_instance = self.fetch_primary(context).await?;
        match self.stage(&db_instance) {
            Stage::Rebooting | Stage::Fenced => return Ok(self.evidence(&db_instance)),
            Stage::Open => {
                self.record_stage(
                    context,
                    &db_instance,
                    ISOLATING,
                    &attached_groups(db_instance.vpc_security_groups()),
                )
                .await?;
                self.set_groups(context, vec![self.params.security_group.clone()]).await?;
            }
            Stage::Isolating | Stage::Isolated => {}
        }
        let db_instance = self.wait_until_isolated(context).await?;
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let request = self.client(deadline).await?.reboot_db_instance().db_instance_identifier(&self.params.instance);
        let permit = context.acquire_permit()?;
        aws::write(permit, "rds RebootDBInstance", deadline, request.send()).await?;
        // Written after the reboot: a crash in between causes a second reboot, never a missing one.
        self.record_stage(context, &db_instance, REBOOTED, &parse_fence_tag(&db_instance).1).await?;
        Ok(format!(
            "{} has only the security group {}, and RDS is rebooting it",
            self.params.instance, self.params.security_group
        ))
    }

    async fn remove_fence(&self, context: &ActionContext) -> ActionResult<String> {
        let db_instance = self.fetch_primary(context).await?;
        let former = parse_fence_tag(&db_instance).1;
        if attached_groups(db_instance.vpc_security_groups()) != [self.params.security_group.as_str()] {
            return Ok(format!("nothing to undo: {}", self.evidence(&db_instance)));
        }
        if former.is_empty() {
            return Err(Failure::refused("it is not known which security groups the instance had before").into());
        }
        // Clients can reconnect from here on, so the earlier reboot no longer counts.
        self.record_stage(context, &db_instance, ISOLATING, &former).await?;
        let evidence = format!("{} gets back the security groups {}", self.params.instance, former.join(", "));
        self.set_groups(context, former).await.map(|()| evidence)
    }
}

/// True if the instance is tagged as fenced and still has a single security group that is not one of its former ones.
pub(crate) fn is_fenced(db_instance: &DbInstance) -> bool {
    let (stage, former) = parse_fence_tag(db_instance);
    stage == REBOOTED
        && matches!(&attached_groups(db_instance.vpc_security_groups())[..], [only] if !former.contains(only))
}

impl TryAction for Fence {
    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let db_instance = self.fetch_primary(context).await?;
        self.check_group(&db_instance, call_deadline(context, READ_TIMEOUT)).await?;
        let evidence = self.evidence(&db_instance);
        Ok(match self.stage(&db_instance) {
            Stage::Fenced => Observed::Done { evidence },
            Stage::Rebooting => Observed::InProgress { evidence },
            _ if !is_serving(instance_status(&db_instance)) => {
                Observed::Unknown { reason: format!("{evidence}; that has to end first") }
            }
            _ => Observed::NotDone {
                evidence,
                before: serde_json::json!({ "security_groups": attached_groups(db_instance.vpc_security_groups()) }),
            },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        Ok(Applied::Accepted { evidence: self.apply_fence(context).await? })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        Ok(match self.fetch_primary(context).await {
            Ok(db_instance) if self.stage(&db_instance) == Stage::Fenced => Verified::yes(self.evidence(&db_instance)),
            Ok(db_instance) => Verified::NotYet { evidence: self.evidence(&db_instance) },
            Err(failure) if failure.kind == FailureKind::Refused => Verified::Failed { reason: failure.reason },
            Err(failure) => return Err(failure.into()),
        })
    }

    async fn try_compensate(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        Ok(Applied::Accepted { evidence: self.remove_fence(context).await? })
    }

    fn verify_interval(&self) -> Duration {
        POLL_INTERVAL
    }
}
