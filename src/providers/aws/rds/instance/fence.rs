//! `rds.fence`: replaces the security groups, then ends the open connections. A tag records each stage, so that a restart resumes it.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_rds::Client;
use aws_sdk_rds::types::DbInstance;
use serde_json::Value;

use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::client::read_request::ReadRequest;
use crate::aws::client::signed::{Request, items};
use crate::aws::consistency::STALE_READ;
use crate::aws::rds::api::{fetch_instance, paced_client};
use crate::aws::rds::placement::attached_groups;
use crate::aws::rds::settings::fence::DEFAULT_FENCE_GROUP;
use crate::aws::rds::status::{
    Availability, availability, instance_status, is_serving, is_unrecoverable, parent_cluster, replication_source,
};
use crate::aws::rds::tags::{FENCE_TAG, add_tags, check_epoch, epoch_tag, new_tag, tag_value};
use crate::aws::rds::{RdsFence, RdsFenceWithLogin};
use crate::postgres::client::{Session, connect};
use crate::postgres::sessions;
use crate::sdk::action::added::AddedAction;
use crate::sdk::action::phases::call_deadline;
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path;
use crate::sdk::failure::WriteFailure;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, AnyAction, ParameterError, TryAction};
use crate::{Parameters, Requirements};
use model::{Applied, Observed, Syntax, Verified};

/// The stages that the tag's first word records. The former security groups follow it.
const ISOLATING: &str = "isolating";
/// No connection is left, after a reboot or because a login has ended them all.
const REBOOTED: &str = "rebooted";
/// The time for the login, after which a reboot is the quicker way.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between checks that the security group has taken effect.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Fence {
    pub params: RdsFence,
    pub clients: Arc<Clients>,
    pub login: Option<Login>,
}

/// A login to PostgreSQL on the instance.
pub(crate) struct Login {
    url: SecretText,
    ca_file: Option<PathBuf>,
}

impl AddedAction for RdsFenceWithLogin {
    fn parameters(&self) -> &dyn Parameters {
        &self.released
    }

    fn parameters_mut(&mut self) -> &mut dyn Parameters {
        &mut self.released
    }

    /// The database is not among them: the fence works without it.
    fn needs(&self) -> Requirements {
        Requirements::for_parameters(&self.released, None)
    }

    fn check_added_keys(&self, at: &Path, report: &mut Report<'_>) {
        if let Some(url) = &self.url {
            Fields::new(report, at)
                .url("url", url, &["postgresql", "postgres"])
                .file("ca_file", self.ca_file.as_deref());
        }
    }

    fn syntax_at(&self, pointer: &str) -> Option<Syntax> {
        if pointer == "/url" { Some(Syntax::Url) } else { self.released.syntax(pointer) }
    }

    fn build(&self, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, ParameterError> {
        let login = self.url.clone().map(|url| Login { url, ca_file: self.ca_file.clone() });
        Ok(Box::new(Fence { params: self.released.clone(), clients, login }))
    }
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

fn stage(db_instance: &DbInstance, group: Option<&str>) -> Stage {
    let groups = db_instance.vpc_security_groups();
    match parse_fence_tag(db_instance).0 {
        _ if instance_status(db_instance) == "stopped" => Stage::Fenced,
        _ if !has_only(db_instance, group) => Stage::Open,
        _ if groups.iter().any(|group| group.status() != Some("active")) => Stage::Isolating,
        REBOOTED if is_serving(instance_status(db_instance)) => Stage::Fenced,
        REBOOTED => Stage::Rebooting,
        _ => Stage::Isolated,
    }
}

fn has_only(db_instance: &DbInstance, group: Option<&str>) -> bool {
    group.is_some_and(|group| attached_groups(db_instance.vpc_security_groups()) == [group])
}

fn vpc(db_instance: &DbInstance) -> Option<&str> {
    db_instance.db_subnet_group()?.vpc_id()
}

impl Fence {
    /// Returns the fence that cuts a primary off, also if its reboot is still missing.
    pub(super) async fn find(
        context: &ActionContext,
        clients: &Arc<Clients>,
        region: &str,
        db_instance: &DbInstance,
    ) -> Result<Option<Self>, Failure> {
        let former = parse_fence_tag(db_instance).1;
        let security_group = match &attached_groups(db_instance.vpc_security_groups())[..] {
            [only] if !former.is_empty() && !former.contains(only) => only.clone(),
            _ => return Ok(None),
        };
        let instance = db_instance.db_instance_identifier().unwrap_or_default().to_owned();
        let params = RdsFence { region: region.to_owned(), instance, security_group, if_primary: false };
        let fence = Self { params, clients: Arc::clone(clients), login: None };
        match fence.check_group(context, db_instance).await {
            Ok(_) => Ok(Some(fence)),
            // The tag outlives a fence, and this group lets clients in: a person has chosen it since.
            Err(failure) if failure.kind == FailureKind::Refused => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    async fn fetch(&self, context: &ActionContext) -> Result<DbInstance, Failure> {
        let RdsFence { region, instance, .. } = &self.params;
        fetch_instance(&self.clients, region, instance, call_deadline(context, PHASE_TIMEOUT)).await
    }

    /// With `if_primary`, returns the evidence that an instance takes no writes even without a fence.
    fn needs_no_fence(&self, fetched: &Result<DbInstance, Failure>) -> Option<String> {
        let cannot_serve = |status| is_unrecoverable(status) && availability(status) == Availability::Unavailable;
        let state = match fetched {
            _ if !self.params.if_primary => return None,
            Err(failure) => (failure.kind == FailureKind::Missing).then(|| "does not exist".to_owned())?,
            Ok(db_instance) if cannot_serve(instance_status(db_instance)) => {
                format!("is {}", instance_status(db_instance))
            }
            Ok(db_instance) => format!("is a read replica of {}", replication_source(db_instance)?),
        };
        Some(format!("{} {state}, and accepts no writes", self.params.instance))
    }

    async fn fetch_primary(&self, context: &ActionContext) -> Result<DbInstance, Failure> {
        self.check_primary(context, self.fetch(context).await?)
    }

    fn check_primary(&self, context: &ActionContext, db_instance: DbInstance) -> Result<DbInstance, Failure> {
        let name = &self.params.instance;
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

    fn evidence(&self, db_instance: &DbInstance, group: Option<&str>) -> String {
        let (name, groups) = (&self.params.instance, attached_groups(db_instance.vpc_security_groups()).join(", "));
        let rebooted = if stage(db_instance, group) == Stage::Fenced { "; no connection is left" } else { "" };
        format!("{name} is {} with the security groups [{groups}]{rebooted}", instance_status(db_instance))
    }

    /// Returns the ID of the fence's security group, or `None` if the default one does not exist yet. Refuses a group
    /// that would let clients in, or that RDS would refuse.
    /// <https://docs.aws.amazon.com/AWSEC2/latest/APIReference/API_DescribeSecurityGroups.html>
    async fn check_group(&self, context: &ActionContext, db_instance: &DbInstance) -> Result<Option<String>, Failure> {
        let (configured, deadline) = (&self.params.security_group, call_deadline(context, PHASE_TIMEOUT));
        let request = if configured.is_empty() {
            ReadRequest::find_security_group(DEFAULT_FENCE_GROUP, vpc(db_instance))
        } else {
            ReadRequest::describe_security_group(configured)
        };
        let response = request.fetch(&self.clients, &self.params.region, deadline).await?.value;
        let group = match items(&response["securityGroupInfo"]["item"]) {
            [] if configured.is_empty() => return Ok(None),
            [group] => group,
            _ => {
                return Err(Failure::unknown("ec2 DescribeSecurityGroups: the answer does not have exactly one group"));
            }
        };
        let id = group["groupId"].as_str().unwrap_or(configured);
        if !items(&group["ipPermissions"]["item"]).is_empty() {
            return Err(Failure::refused(format!(
                "the security group {id} has inbound rules: remove them, or name another"
            )));
        }
        match vpc(db_instance) {
            Some(vpc) if group["vpcId"] != vpc => {
                Err(Failure::refused(format!("the security group {id} is not in {vpc}, the VPC of the instance")))
            }
            _ => Ok(Some(id.to_owned())),
        }
    }

    /// Like `check_group`, without a call if the step names the group.
    async fn group(&self, context: &ActionContext, db_instance: &DbInstance) -> Result<Option<String>, Failure> {
        match self.params.security_group.as_str() {
            "" => self.check_group(context, db_instance).await,
            id => Ok(Some(id.to_owned())),
        }
    }

    /// Creates the default group. A new group has no inbound rules.
    /// <https://docs.aws.amazon.com/AWSEC2/latest/APIReference/API_CreateSecurityGroup.html>
    async fn create_group(&self, context: &ActionContext, db_instance: &DbInstance) -> ActionResult<String> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let mut input = vec![
            ("GroupName", DEFAULT_FENCE_GROUP),
            ("GroupDescription", "Fences databases. Do not add inbound rules."),
        ];
        input.extend(vpc(db_instance).map(|vpc| ("VpcId", vpc)));
        let region = self.clients.paced("ec2", &self.params.region, deadline).await?;
        let request = Request::query("ec2", "2016-11-15", "CreateSecurityGroup", &input);
        let signed = request.sign(&self.clients, &region, deadline).await?;
        let permit = context.acquire_permit()?;
        match signed.send(permit, deadline).await.map_err(WriteFailure::preparatory) {
            // The fence of another instance may have created it just now.
            Err(failure) if failure.code.as_deref() != Some("InvalidGroup.Duplicate") => return Err(failure.into()),
            _ => {}
        }
        // EC2 is eventually consistent.
        while Instant::now() + POLL_INTERVAL < deadline {
            if let Some(id) = self.check_group(context, db_instance).await? {
                return Ok(id);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(Failure::retryable(format!("the new security group {DEFAULT_FENCE_GROUP} is not listed yet")).into())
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
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let client = self.client(deadline).await?;
        let tags = vec![new_tag(FENCE_TAG, format!("{stage} {}", former.join(" ")).trim_end()), epoch_tag(context)];
        let permit = context.acquire_permit()?;
        add_tags(permit, &client, db_instance.db_instance_arn(), tags, deadline)
            .await
            .map_err(WriteFailure::preparatory)?;
        Ok(())
    }

    async fn set_groups(&self, context: &ActionContext, groups: Vec<String>) -> ActionResult<()> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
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
    async fn wait_until_isolated(&self, context: &ActionContext, group: Option<&str>) -> ActionResult<DbInstance> {
        loop {
            let last_failure = match self.fetch_primary(context).await {
                Ok(db_instance)
                    if stage(&db_instance, group) == Stage::Isolated && is_serving(instance_status(&db_instance)) =>
                {
                    return Ok(db_instance);
                }
                Ok(db_instance) => Failure::retryable(self.evidence(&db_instance, group)),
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
        let id = match self.group(context, &db_instance).await? {
            Some(id) => id,
            None => self.create_group(context, &db_instance).await?,
        };
        let group = Some(id.as_str());
        let (found, mut session) = (stage(&db_instance, group), None);
        match found {
            Stage::Rebooting | Stage::Fenced => return Ok(self.evidence(&db_instance, group)),
            Stage::Open => {
                session = self.log_in(context).await;
                self.record_stage(
                    context,
                    &db_instance,
                    ISOLATING,
                    &attached_groups(db_instance.vpc_security_groups()),
                )
                .await?;
                self.set_groups(context, vec![id.clone()]).await?;
            }
            Stage::Isolating | Stage::Isolated => {}
        }
        let isolated = format!("{} has only the security group {id}", self.params.instance);
        match self.end_connections(context, group, session).await {
            Ok(how) => Ok(format!("{isolated}, and {how}")),
            // This attempt has changed nothing, and no later one would get further.
            Err(ActionError::Write(WriteFailure(failure)))
                if found != Stage::Open && failure.kind.before_sending() != FailureKind::Again =>
            {
                Err(ActionError::refused(format!("{isolated}, but: {failure}")))
            }
            Err(error) => Err(error.after_change(&isolated)),
        }
    }

    /// Opens the session that outlasts the change of the security groups.
    async fn log_in(&self, context: &ActionContext) -> Option<Session> {
        let Login { url, ca_file } = self.login.as_ref()?;
        let session = connect(url, ca_file.as_deref(), call_deadline(context, LOGIN_TIMEOUT)).await;
        session.inspect_err(|failure| tracing::warn!("{} is fenced by a reboot: {failure}", self.params.instance)).ok()
    }

    /// Ends the open connections of an instance that has been given the fence's group, and says how.
    async fn end_connections(
        &self,
        context: &ActionContext,
        group: Option<&str>,
        session: Option<Session>,
    ) -> ActionResult<&'static str> {
        let db_instance = self.wait_until_isolated(context, group).await?;
        if let Some(session) = session {
            match sessions::end_others(context, &session).await {
                Ok(()) => {
                    self.record_stage(context, &db_instance, REBOOTED, &parse_fence_tag(&db_instance).1).await?;
                    let _only_saves_time = sessions::wake_replicas(context, &session).await;
                    return Ok("its sessions were ended");
                }
                Err(error) => {
                    tracing::warn!("{} is fenced by a reboot: {}", self.params.instance, error.into_failure()?)
                }
            }
        }
        self.reboot(context, &db_instance).await?;
        Ok("RDS is rebooting it")
    }

    async fn reboot(&self, context: &ActionContext, db_instance: &DbInstance) -> ActionResult<()> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let request = self.client(deadline).await?.reboot_db_instance().db_instance_identifier(&self.params.instance);
        let permit = context.acquire_permit()?;
        aws::write(permit, "rds RebootDBInstance", deadline, request.send()).await?;
        // Written after the reboot: a crash in between causes a second reboot, never a missing one.
        let recorded = self.record_stage(context, db_instance, REBOOTED, &parse_fence_tag(db_instance).1).await;
        recorded.map_err(ActionError::after_write)
    }

    pub(super) async fn remove_fence(&self, context: &ActionContext) -> ActionResult<String> {
        let db_instance = self.fetch_primary(context).await?;
        let former = parse_fence_tag(&db_instance).1;
        let group = self.group(context, &db_instance).await?;
        if !has_only(&db_instance, group.as_deref()) {
            return Ok(format!("nothing to undo: {}", self.evidence(&db_instance, group.as_deref())));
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

/// Returns the security groups that an instance has, or had before its fence.
pub(crate) fn unfenced_groups(db_instance: &DbInstance) -> Vec<String> {
    if is_fenced(db_instance) {
        parse_fence_tag(db_instance).1
    } else {
        attached_groups(db_instance.vpc_security_groups())
    }
}

impl TryAction for Fence {
    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let fetched = self.fetch(context).await;
        if let Some(evidence) = self.needs_no_fence(&fetched) {
            return Ok(Observed::Done { evidence });
        }
        let db_instance = self.check_primary(context, fetched?)?;
        let group = self.check_group(context, &db_instance).await?;
        let evidence = self.evidence(&db_instance, group.as_deref());
        Ok(match stage(&db_instance, group.as_deref()) {
            Stage::Fenced => Observed::Done { evidence },
            Stage::Rebooting => Observed::InProgress { evidence },
            _ if !is_serving(instance_status(&db_instance)) => {
                Observed::Unknown { reason: format!("{evidence}; that must finish first") }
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
        let fetched = self.fetch(context).await;
        if let Some(evidence) = self.needs_no_fence(&fetched) {
            return Ok(Verified::yes(evidence));
        }
        let db_instance = match fetched.and_then(|db_instance| self.check_primary(context, db_instance)) {
            Err(failure) if failure.kind == FailureKind::Refused => {
                return Ok(Verified::Failed { reason: failure.reason });
            }
            db_instance => db_instance?,
        };
        let group = self.group(context, &db_instance).await?;
        let evidence = self.evidence(&db_instance, group.as_deref());
        Ok(match stage(&db_instance, group.as_deref()) {
            Stage::Fenced => Verified::yes(evidence),
            Stage::Open | Stage::Isolated => context.not_under_way(evidence, STALE_READ),
            _ => Verified::NotYet { evidence },
        })
    }

    async fn try_compensate(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        Ok(Applied::Accepted { evidence: self.remove_fence(context).await? })
    }

    fn verify_interval(&self) -> Duration {
        POLL_INTERVAL
    }
}
