//! `rds.rejoin`. The retired instance holds the settings of its successor, so every stage can be resumed from what RDS
//! reports.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use aws_sdk_rds::Client;
use aws_sdk_rds::types::DbInstance;
use jiff::Timestamp;
use serde_json::Value;

use super::create_replica::{is_replicating, presign_for_source};
use super::fence::{is_fenced, unfenced_groups};
use super::inherit::{Role, with_portable_settings, with_regional_settings, with_safeguards};
use super::receipt::{DISCARDED, Deletion, storage_bytes};
use super::retired::{Replaced, Retired, identity, name};
use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::consistency::LATE_START;
use crate::aws::rds::RdsRejoin;
use crate::aws::rds::api::{fetch_instance, find_instance, paced_client};
use crate::aws::rds::encryption::check_key;
use crate::aws::rds::placement::Placement;
use crate::aws::rds::quotas::Successor;
use crate::aws::rds::reconcile::{Progress, awaits_other_copies, reconcile, wait_for_copies};
use crate::aws::rds::settings::rejoin::{RETIRED, derived_name};
use crate::aws::rds::status::{
    Replication, instance_status, is_same_instance, is_serving, is_unrecoverable, parent_cluster, replication_source,
};
use crate::aws::rds::tags::{
    RETENTION_TAG, SAVED_TAG, add_tags, backup_retention, check_epoch, creation_tags, epoch_tag, is_created_by_step,
    new_tag, tag_value,
};
use crate::sdk::action::phases::{call_deadline, sanitize_output};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::failure::WriteFailure;
use crate::sdk::hex;
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::rejoin::receipt::Receipt;
use crate::sdk::traits::{ActionContext, ActionResult, ReadyContext, TryAction};
use model::{Applied, Aspect, Finding, Observed, Outputs, Verified};

/// The time that the outputs wait for the list of proxies.
const PROXY_TIMEOUT: Duration = Duration::from_secs(4);

pub(crate) struct Rejoin {
    params: RdsRejoin,
    clients: Arc<Clients>,
    /// An instance that had to be deleted under its own name, for the settings of its successor.
    deleted: OnceLock<DbInstance>,
    /// True once RDS has answered the request to give the primary the safeguards of the former one.
    has_passed_safeguards: AtomicBool,
}

/// The instances that the step concerns.
struct Instances {
    source: DbInstance,
    /// The instance that has the identifier now.
    current: Option<DbInstance>,
    retired: Retired,
}

/// The next thing that the step has to do.
enum Next<'a> {
    Done {
        replica: &'a DbInstance,
        /// The reason why the retired instance is kept despite `delete_retired`.
        blocker: Option<String>,
    },
    Wait(String),
    /// Takes the snapshot of an instance, and then renames it.
    Retire(&'a DbInstance),
    /// Deletes an instance that can be neither saved nor renamed.
    Discard(&'a DbInstance),
    DeleteRetired {
        retired: &'a DbInstance,
        replica: &'a DbInstance,
    },
    Create,
    SetParameterGroup(String),
    /// Reboots the replica, so that it runs with its parameter group.
    Reboot,
    AttachRole {
        role: Role<'a>,
        replica: &'a DbInstance,
    },
}

/// A change that RDS may show only some time after it has accepted it.
#[derive(Clone, Copy, Debug)]
enum Change {
    Rename,
    ParameterGroup,
    Reboot,
}

/// Returns the reason why RDS would refuse to make a replica of `source`, if that is its master password.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/rds-secrets-manager.html>
fn managed_password_problem(source: &DbInstance) -> Option<String> {
    let is_exempt = ["sqlserver", "db2"].iter().any(|name| source.engine().unwrap_or("").starts_with(name));
    (source.master_user_secret().is_some() && !is_exempt).then(|| {
        format!(
            "RDS makes no replica of {} while Secrets Manager manages its master password: turn that off until the \
             replica exists",
            name(source)
        )
    })
}

fn wait_for(db_instance: &DbInstance) -> Next<'static> {
    Next::Wait(format!("{} is {}", name(db_instance), instance_status(db_instance)))
}

impl Rejoin {
    pub(crate) fn new(params: RdsRejoin, clients: Arc<Clients>) -> Self {
        Self { params, clients, deleted: OnceLock::new(), has_passed_safeguards: AtomicBool::new(false) }
    }

    async fn fetch(&self, context: &ActionContext) -> Result<Instances, Failure> {
        let RdsRejoin { region, instance, source_region, source, .. } = &self.params;
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let source = fetch_instance(&self.clients, source_region, source, deadline).await?;
        let current = find_instance(&self.clients, region, instance, deadline).await?;
        let retired = Retired::fetch(&self.clients, &self.params, &source, deadline).await?;
        for db_instance in current.iter().chain(&retired.newest) {
            check_epoch(context, name(db_instance), db_instance.tag_list())?;
        }
        Ok(Instances { source, current, retired })
    }

    fn change_key(&self, context: &ActionContext, change: Change) -> String {
        format!("rds {change:?} {} {} {:?}", self.params.region, self.params.instance, context.run)
    }

    fn record_change(&self, context: &ActionContext, change: Change) {
        self.clients.remember_change(&self.change_key(context, change), &Timestamp::now().to_string());
    }

    /// Returns the time since this run has requested the change, if it has since the daemon started.
    fn since_change(&self, context: &ActionContext, change: Change) -> Option<Duration> {
        let at: Timestamp = self.clients.last_change(&self.change_key(context, change))?.parse().ok()?;
        Some(Timestamp::now().duration_since(at).unsigned_abs())
    }

    fn may_be_under_way(&self, context: &ActionContext, change: Change) -> bool {
        self.since_change(context, change).is_some_and(|age| age < LATE_START)
    }

    fn replaced<'a>(&'a self, instance: &'a DbInstance, instances: &'a Instances) -> Replaced<'a> {
        Replaced { clients: &self.clients, params: &self.params, instance, source: &instances.source }
    }

    fn successor(&self) -> Successor<'_> {
        Successor { clients: &self.clients, region: &self.params.region, name: &self.params.instance }
    }

    /// Fails unless the source is a primary that can have a replica. Nothing is given up for one that cannot.
    fn check_source(&self, source: &DbInstance) -> Result<(), Failure> {
        let problem = match replication_source(source) {
            Some(other) => format!("is a read replica of {other}: name the primary"),
            None if is_fenced(source) => "is fenced: name the primary that accepts writes".to_owned(),
            None if is_unrecoverable(instance_status(source)) => format!("is {}", instance_status(source)),
            None if source.backup_retention_period() == Some(0) => {
                "has no automated backups, which a replica needs: set its backup retention period".to_owned()
            }
            None => return Ok(()),
        };
        Err(Failure::refused(format!("{} in {} {problem}", self.params.source, self.params.source_region)))
    }

    /// Decides what to do next. Every deletion passes the check of what depends on the instance here.
    async fn next<'a>(&self, context: &ActionContext, instances: &'a Instances) -> Result<Next<'a>, Failure> {
        let (next, deadline) = (self.next_by_state(context, instances)?, call_deadline(context, PHASE_TIMEOUT));
        match next {
            Next::Discard(former) => match self.replaced(former, instances).deletion_blocker(deadline).await? {
                Some(blocker) => Err(Failure::refused(format!(
                    "{} is not deleted, because {blocker}: change that, and retry",
                    name(former)
                ))),
                None => Ok(next),
            },
            Next::DeleteRetired { retired, replica } => {
                let retired = self.replaced(retired, instances);
                if retired.is_open() {
                    return Ok(Next::Done { replica, blocker: Some("its fence was lifted".to_owned()) });
                }
                let blocker = match retired.deletion_blocker(deadline).await? {
                    None => Deletion { replaced: retired, deadline }.blocker().await?,
                    blocker => blocker,
                };
                Ok(if blocker.is_some() { Next::Done { replica, blocker } } else { next })
            }
            _ => Ok(next),
        }
    }

    fn next_by_state<'a>(&self, context: &ActionContext, instances: &'a Instances) -> Result<Next<'a>, Failure> {
        let (source, current, retired) = (&instances.source, &instances.current, &instances.retired.newest);
        self.check_source(source)?;
        let source_arn = source.db_instance_arn().unwrap_or_default();
        let is_successor = |db_instance: &DbInstance| {
            replication_source(db_instance).is_some_and(|actual| is_same_instance(source_arn, actual))
                && Replication::from_instance(db_instance) != Replication::Ended("terminated")
                && !is_unrecoverable(instance_status(db_instance))
        };
        match current {
            Some(replica) if is_successor(replica) => Ok(self.next_for_successor(context, replica, instances)),
            _ if !is_serving(instance_status(source)) => Ok(wait_for(source)),
            _ if let Some(problem) = managed_password_problem(source) => Err(Failure::refused(problem)),
            Some(former) => self.next_for_former(context, former, retired.as_ref()),
            None if retired.is_some() || self.deleted.get().is_some() || self.params.subnet_group.is_some() => {
                Ok(Next::Create)
            }
            None => Err(Failure::refused(format!(
                "{} no longer exists in {}, so its network is unknown: write `subnet_group` and `security_groups`",
                self.params.instance, self.params.region
            ))),
        }
    }

    fn next_for_successor<'a>(
        &self,
        context: &ActionContext,
        replica: &'a DbInstance,
        instances: &'a Instances,
    ) -> Next<'a> {
        if !is_replicating(replica) {
            return Replication::from_instance(replica).problem(name(replica)).map_or(wait_for(replica), Next::Wait);
        }
        let has_custom_group = Placement::from_instance(replica, None).parameter_group.is_some();
        if let Some(group) = self.placement(instances).parameter_group
            && !has_custom_group
        {
            if self.may_be_under_way(context, Change::ParameterGroup) {
                return Next::Wait(format!("{} gets the parameter group {group}", name(replica)));
            }
            return Next::SetParameterGroup(group);
        }
        if let Some(next) = self.next_for_parameters(context, replica) {
            return next;
        }
        let Some(retired) = instances.retired.present() else { return Next::Done { replica, blocker: None } };
        let is_pending = |role: &Role<'_>| !role.is_attached_to(replica) && !role.was_requested_for(replica);
        match Role::all_of(retired).into_iter().find(is_pending) {
            Some(role) => Next::AttachRole { role, replica },
            None if self.params.delete_retired => Next::DeleteRetired { retired, replica },
            None => Next::Done { replica, blocker: None },
        }
    }

    /// A parameter group that is attached after the creation has no effect until a reboot, and the standby's application
    /// may need it to log in. Only the replica that this step has made is rebooted, and once: any other may have readers.
    /// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_ModifyDBInstance.html>
    fn next_for_parameters(&self, context: &ActionContext, replica: &DbInstance) -> Option<Next<'static>> {
        let group = replica.db_parameter_groups().first().filter(|_| is_created_by_step(replica, context))?;
        let is_pending = match group.parameter_apply_status()? {
            "applying" => true,
            "pending-reboot" if self.since_change(context, Change::Reboot).is_none() => return Some(Next::Reboot),
            "pending-reboot" => self.may_be_under_way(context, Change::Reboot),
            _ => false,
        };
        is_pending.then(|| Next::Wait(format!("{} does not run with its parameter group yet", name(replica))))
    }

    fn next_for_former<'a>(
        &self,
        context: &ActionContext,
        former: &'a DbInstance,
        retired: Option<&'a DbInstance>,
    ) -> Result<Next<'a>, Failure> {
        let (instance, status) = (name(former), instance_status(former));
        let refuse = |reason: String| Err(Failure::refused(reason));
        if let Some(cluster) = parent_cluster(former) {
            return refuse(format!("{instance} is a member of the cluster {cluster}: use rds.rejoin_cluster"));
        }
        if status == "deleting" {
            return Ok(wait_for(former));
        }
        // RDS neither snapshots nor renames an instance in these states.
        if is_unrecoverable(status) || status == "stopped" {
            return match self.params.discard {
                _ if is_created_by_step(former, context) => refuse(format!("the new replica {instance} is {status}")),
                true => Ok(Next::Discard(former)),
                false => refuse(format!(
                    "{instance} is {status}, so no snapshot can save the writes that only it has: make it available, \
                     or discard them with `failoverd reprotect SERVICE --discard`"
                )),
            };
        }
        match retired {
            _ if !is_serving(status) => Ok(wait_for(former)),
            _ if replication_source(former).is_none() && !is_fenced(former) => {
                refuse(format!("{instance} accepts writes: fence it first, with rds.fence"))
            }
            Some(retired) if identity(retired) == identity(former) => {
                Ok(Next::Wait(format!("{instance} is being renamed")))
            }
            _ if self.may_be_under_way(context, Change::Rename) => {
                Ok(Next::Wait(format!("{instance} is being renamed")))
            }
            _ => Ok(Next::Retire(former)),
        }
    }

    /// Returns the instance whose settings the replica gets.
    fn predecessor<'a>(&'a self, instances: &'a Instances) -> Option<&'a DbInstance> {
        self.deleted.get().or(instances.retired.newest.as_ref())
    }

    fn placement(&self, instances: &Instances) -> Placement {
        let RdsRejoin { subnet_group, security_groups, multi_az, .. } = self.params.clone();
        let inherited = self.predecessor(instances).map(|former| Placement {
            security_groups: unfenced_groups(former),
            ..Placement::from_instance(former, instances.source.engine_version())
        });
        Placement { subnet_group, security_groups, multi_az, ..Placement::default() }
            .with_defaults(inherited.unwrap_or_default())
    }

    async fn client(&self, deadline: Instant) -> Result<Client, Failure> {
        paced_client(&self.clients, &self.params.region, deadline).await
    }

    async fn advance(&self, context: &ActionContext) -> ActionResult<Progress> {
        let instances = self.fetch(context).await?;
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        match self.next(context, &instances).await? {
            Next::Done { blocker, .. } => Ok(Progress::Done(self.evidence(&instances, blocker))),
            Next::Wait(evidence) => Ok(Progress::Waiting(evidence)),
            Next::Retire(former) => {
                self.pass_safeguards(context, former, &instances.source, deadline).await?;
                let Some(free_name) = &instances.retired.free_name else {
                    let pattern = derived_name(&self.params.instance, RETIRED, "*");
                    return Err(Failure::refused(format!("too many instances {pattern} are kept: delete some")).into());
                };
                self.retire(context, former, free_name, deadline).await
            }
            Next::Create => self.create(context, &instances, deadline).await,
            Next::Discard(former) => {
                self.pass_safeguards(context, former, &instances.source, deadline).await?;
                self.deleted.get_or_init(|| former.clone());
                let receipt = Deletion { replaced: self.replaced(former, &instances), deadline }.receipt().await?;
                self.delete(context, former, &receipt, deadline).await
            }
            Next::DeleteRetired { retired, .. } => {
                let receipt = Deletion { replaced: self.replaced(retired, &instances), deadline }.receipt().await?;
                self.delete(context, retired, &receipt, deadline).await
            }
            Next::AttachRole { role, replica } => self.attach_role(context, role, replica, deadline).await,
            Next::Reboot => {
                let instance = &self.params.instance;
                let request = self.client(deadline).await?.reboot_db_instance().db_instance_identifier(instance);
                let permit = context.acquire_permit()?;
                let result = aws::write(permit, "rds RebootDBInstance", deadline, request.send()).await;
                tolerate_refusal(result.map(drop), &format!("{instance} gets its parameters only at its next reboot"))?;
                self.record_change(context, Change::Reboot);
                Ok(Progress::Changed(format!("the reboot of {instance} was requested")))
            }
            Next::SetParameterGroup(group) => {
                let request = self.client(deadline).await?.modify_db_instance();
                let request = request.db_instance_identifier(&self.params.instance).db_parameter_group_name(&group);
                let permit = context.acquire_permit()?;
                aws::write(permit, "rds ModifyDBInstance", deadline, request.send()).await?;
                self.record_change(context, Change::ParameterGroup);
                Ok(Progress::Waiting(format!("{} gets the parameter group {group}", self.params.instance)))
            }
        }
    }

    async fn delete(
        &self,
        context: &ActionContext,
        db_instance: &DbInstance,
        _receipt: &Receipt,
        deadline: Instant,
    ) -> ActionResult<Progress> {
        let request = self.client(deadline).await?.delete_db_instance();
        let request =
            request.db_instance_identifier(name(db_instance)).skip_final_snapshot(true).delete_automated_backups(false);
        let permit = context.acquire_permit()?;
        match aws::write(permit, "rds DeleteDBInstance", deadline, request.send()).await {
            Ok(_) => Ok(Progress::Changed(format!("RDS is deleting {}", name(db_instance)))),
            Err(WriteFailure(failure)) if failure.kind == FailureKind::Denied => {
                let fix = "set `delete_retired = true`, and attach the policy that `failoverd iam` then prints";
                let reason = format!("failoverd may not delete {}: {fix}: {failure}", name(db_instance));
                Err(Failure::new(FailureKind::Denied, reason).into())
            }
            Err(failure) => Err(failure.into()),
        }
    }

    /// Gives the primary the safeguards that only the former primary has. A refusal does not stop the rejoin.
    async fn pass_safeguards(
        &self,
        context: &ActionContext,
        former: &DbInstance,
        primary: &DbInstance,
        deadline: Instant,
    ) -> ActionResult<()> {
        if replication_source(former).is_some() || self.has_passed_safeguards.load(Ordering::Relaxed) {
            return Ok(());
        }
        let client = paced_client(&self.clients, &self.params.source_region, deadline).await?;
        let request = client.modify_db_instance().db_instance_identifier(name(primary));
        if let Some(request) = with_safeguards(request, primary, former) {
            let permit = context.acquire_permit()?;
            let result = aws::write(permit, "rds ModifyDBInstance", deadline, request.send()).await;
            tolerate_refusal(result.map(drop), &format!("{} lacks settings of the former primary", name(primary)))?;
        }
        self.has_passed_safeguards.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Requests a role for the replica, and records that, so that one that is refused is not requested for ever.
    async fn attach_role(
        &self,
        context: &ActionContext,
        role: Role<'_>,
        replica: &DbInstance,
        deadline: Instant,
    ) -> ActionResult<Progress> {
        let (client, instance) = (self.client(deadline).await?, name(replica));
        let result = match role {
            Role::Monitoring { arn, interval } => {
                let request = client.modify_db_instance().db_instance_identifier(instance);
                let request = request.monitoring_role_arn(arn).monitoring_interval(interval);
                let permit = context.acquire_permit()?;
                aws::write(permit, "rds ModifyDBInstance", deadline, request.send()).await.map(drop)
            }
            Role::Feature { arn, feature } => {
                let request = client.add_role_to_db_instance().db_instance_identifier(instance);
                let request = request.role_arn(arn).feature_name(feature);
                let permit = context.acquire_permit()?;
                aws::write(permit, "rds AddRoleToDBInstance", deadline, request.send()).await.map(drop)
            }
        };
        tolerate_refusal(result, &format!("{instance} lacks the role {}", role.arn()))?;
        let (client, tags) = (self.client(deadline).await?, vec![role.requested_tag(replica)]);
        let permit = context.acquire_permit()?;
        add_tags(permit, &client, replica.db_instance_arn(), tags, deadline).await?;
        Ok(Progress::Waiting(format!("the role {} was requested for {instance}", role.arn())))
    }

    /// Saves the instance in a snapshot and, once that is complete, frees its identifier.
    async fn retire(
        &self,
        context: &ActionContext,
        former: &DbInstance,
        retired_name: &str,
        deadline: Instant,
    ) -> ActionResult<Progress> {
        // A snapshot of an earlier run does not count, because somebody may have lifted the fence since.
        let run = context.run.as_ref().map_or("", |run| run.as_str());
        let suffix = hex::sha256_prefix(format!("{run} {} {}", context.epoch, identity(former)), 4);
        let snapshot = derived_name(&self.params.instance, "stranded", &suffix);
        if !self.params.discard
            && let Some(progress) = self.save(context, former, &snapshot, deadline).await?
        {
            return Ok(progress);
        }
        self.successor().reserve(former, deadline).await?;
        let saved_to = if self.params.discard { DISCARDED } else { &snapshot };
        let client = self.client(deadline).await?;
        let tags = vec![new_tag(SAVED_TAG, saved_to), epoch_tag(context)];
        let permit = context.acquire_permit()?;
        add_tags(permit, &client, former.db_instance_arn(), tags, deadline).await?;
        let request = self.client(deadline).await?.modify_db_instance();
        let request = request
            .db_instance_identifier(name(former))
            .new_db_instance_identifier(retired_name)
            .apply_immediately(true);
        let permit = context.acquire_permit()?;
        aws::write(permit, "rds ModifyDBInstance", deadline, request.send()).await?;
        self.record_change(context, Change::Rename);
        Ok(Progress::Changed(format!("RDS is renaming {} to {retired_name}", name(former))))
    }

    /// Takes the snapshot. Returns `None` once it is complete.
    async fn save(
        &self,
        context: &ActionContext,
        former: &DbInstance,
        snapshot: &str,
        deadline: Instant,
    ) -> ActionResult<Option<Progress>> {
        let instance = &self.params.instance;
        let not_saved = |failure: Failure| match failure.kind {
            FailureKind::Again | FailureKind::Unknown => failure,
            kind => Failure::new(
                kind,
                format!(
                    "{instance} is kept, because the writes that only it has cannot be saved (`failoverd reprotect \
                     SERVICE --discard` discards them): {failure}"
                ),
            ),
        };
        let request = self.client(deadline).await?.describe_db_snapshots().db_snapshot_identifier(snapshot);
        let listed = match aws::read("rds DescribeDBSnapshots", deadline, request.send()).await {
            Ok(response) => response.db_snapshots().first().cloned(),
            Err(failure) if failure.kind == FailureKind::Missing => None,
            Err(failure) => return Err(not_saved(failure).into()),
        };
        let percent = listed.as_ref().and_then(|listed| listed.percent_progress()).unwrap_or_default();
        match listed.as_ref().map(|listed| listed.status().unwrap_or_default()) {
            Some("available") => Ok(None),
            Some(status @ ("failed" | "deleting")) => {
                Err(not_saved(Failure::refused(format!("the snapshot {snapshot} is {status}"))).into())
            }
            Some(status) => Ok(Some(Progress::Waiting(format!("the snapshot {snapshot} is {status}: {percent} %")))),
            None => {
                // Nobody should wait for a snapshot to hear that there is no room.
                self.successor().reserve(former, deadline).await?;
                self.successor().release();
                let request = self.client(deadline).await?.create_db_snapshot();
                let request = request.db_instance_identifier(instance).db_snapshot_identifier(snapshot);
                let request = request.set_tags(Some(creation_tags(context, instance, &Default::default())));
                let permit = context.acquire_permit()?;
                aws::write(permit, "rds CreateDBSnapshot", deadline, request.send())
                    .await
                    .map_err(|failure| not_saved(failure.preparatory()))?;
                Ok(Some(Progress::Changed(format!("RDS is saving {instance} in the snapshot {snapshot}"))))
            }
        }
    }

    async fn create(
        &self,
        context: &ActionContext,
        instances: &Instances,
        deadline: Instant,
    ) -> ActionResult<Progress> {
        let RdsRejoin { region, instance, class, kms_key, .. } = &self.params;
        let blank = DbInstance::builder().build();
        let (source, former) = (&instances.source, self.predecessor(instances).unwrap_or(&blank));
        let (source_arn, placement) = (source.db_instance_arn().unwrap_or_default(), self.placement(instances));
        let kms_key = kms_key.clone().or_else(|| former.kms_key_id.clone());

        let is_users = |key: &str| !["aws:", "rds:", "failoverd:"].iter().any(|prefix| key.starts_with(prefix));
        let inherited = former.tag_list().iter().filter_map(|tag| Some((tag.key.clone()?, tag.value.clone()?)));
        let user_tags = inherited.filter(|(key, _)| is_users(key)).chain(self.params.tags.clone()).collect();
        let mut tags = creation_tags(context, source_arn, &user_tags);
        if self.deleted.get().is_none()
            && let Some(to) = tag_value(former, SAVED_TAG)
        {
            tags.push(new_tag(SAVED_TAG, to));
        }
        // A replica has no backups, and its promotion would keep them for only one day.
        let retention = backup_retention(former).max(backup_retention(source));
        tags.extend(retention.map(|days| new_tag(RETENTION_TAG, days.to_string())));

        // For the other engines, RDS takes a parameter group only after the creation.
        let takes_group = ["mysql", "oracle", "db2"].iter().any(|name| source.engine().unwrap_or("").starts_with(name));
        let presigned_url =
            presign_for_source(&self.clients, region, instance, source_arn, kms_key.as_deref(), deadline).await?;
        let request = self
            .client(deadline)
            .await?
            .create_db_instance_read_replica()
            .db_instance_identifier(instance)
            .source_db_instance_identifier(source_arn)
            .set_db_instance_class(class.clone().or_else(|| former.db_instance_class.clone()))
            .set_vpc_security_group_ids(placement.security_group_ids())
            .set_db_subnet_group_name(placement.subnet_group)
            .set_db_parameter_group_name(if takes_group { placement.parameter_group } else { None })
            .set_multi_az(placement.multi_az)
            .set_publicly_accessible(placement.publicly_accessible)
            .set_kms_key_id(kms_key)
            .set_pre_signed_url(presigned_url)
            .set_tags(Some(tags));
        let request = with_portable_settings(request, self.predecessor(instances).unwrap_or(source), source);
        let request = with_regional_settings(request, former, source);
        let permit = context.acquire_permit()?;
        match aws::write(permit, "rds CreateDBInstanceReadReplica", deadline, request.send()).await {
            Err(WriteFailure(failure)) if awaits_other_copies(&failure) => return Ok(wait_for_copies(&failure)),
            result => drop(result?),
        }
        self.successor().release();
        Ok(Progress::Changed(format!("RDS is creating {instance} as a replica of {source_arn}")))
    }

    fn evidence(&self, instances: &Instances, blocker: Option<String>) -> String {
        let RdsRejoin { instance, source, source_region, .. } = &self.params;
        let kept = instances.retired.present().map(|retired| format!("; {} is kept", name(retired)));
        let reason = blocker.map(|blocker| format!(", because {blocker}"));
        let kept = kept.unwrap_or_default() + &reason.unwrap_or_default();
        format!("{instance} is a replica of {source} in {source_region}{kept}")
    }

    /// Returns where the former data is, and what is left for a person.
    async fn outputs(
        &self,
        context: &ActionContext,
        instances: &Instances,
        replica: &DbInstance,
        blocker: Option<&str>,
    ) -> Outputs {
        let (mut places, mut follow_up) = (Vec::new(), Vec::new());
        if let Some(retired) = instances.retired.present() {
            let retired = self.replaced(retired, instances);
            follow_up.push(retired.describe_kept(blocker, call_deadline(context, PROXY_TIMEOUT)).await);
            follow_up.extend(retired.describe_losses(replica));
            follow_up.extend(retired.describe_terraform_repair());
        }
        // A run that only finishes the work of an earlier one still has to report the instance that is kept.
        if (is_created_by_step(replica, context) || !follow_up.is_empty())
            && let Some(snapshot) = tag_value(replica, SAVED_TAG).filter(|snapshot| *snapshot != DISCARDED)
        {
            places.push(format!("the RDS snapshot {snapshot}"));
        }
        places.extend(instances.retired.present().map(|retired| format!("the retired instance {}", name(retired))));
        let mut outputs = Outputs::new();
        if !places.is_empty() {
            outputs.insert("saved_to".to_owned(), format!("{} in {}", places.join(" and "), self.params.region));
            let bytes = storage_bytes(instances.retired.present().unwrap_or(replica).allocated_storage());
            outputs.extend(bytes.map(|bytes| ("saved_bytes".to_owned(), bytes.to_string())));
        }
        outputs.values_mut().for_each(|value| *value = sanitize_output(value));
        if !follow_up.is_empty() {
            // Each part has the limit of an output, so that a long list does not cut off the commands after it.
            let parts: Vec<String> = follow_up.iter().map(|part| sanitize_output(part)).collect();
            outputs.insert("follow_up".to_owned(), parts.join(". "));
        }
        outputs
    }
}

/// Logs a change that RDS has refused for good. Any other failure is returned, so that the change is tried again.
fn tolerate_refusal(result: Result<(), WriteFailure>, consequence: &str) -> Result<(), WriteFailure> {
    match result {
        Err(WriteFailure(failure)) if failure.kind.before_sending() != FailureKind::Again => {
            tracing::warn!("{consequence}: {failure}");
            Ok(())
        }
        result => result,
    }
}

impl TryAction for Rejoin {
    const MAKES_SEVERAL_CHANGES: bool = true;

    /// Checks that both instances exist, the quotas, and the key of the replica. Their roles are the reverse of those in a run for
    /// as long as the service is protected.
    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let subject = format!("RDS instance {}", self.params.instance);
        let instances =
            self.fetch(&context.context).await.map_err(|failure| finding_from_failure(&subject, failure))?;
        let former = instances.current.or(instances.retired.newest);
        let is_lost = former.is_none() && self.params.subnet_group.is_none();
        let problem = is_lost.then(|| format!("it does not exist in {}", self.params.region));
        let mut findings = vec![Finding::from_problem(&subject, Aspect::Exists, problem)];
        let deadline = call_deadline(&context.context, PHASE_TIMEOUT);
        if let Some(former) = &former {
            findings.push(self.successor().check_readiness(former, deadline).await);
        }
        if let Some(key) = self.params.kms_key.as_deref().or(former.as_ref().and_then(DbInstance::kms_key_id)) {
            findings.push(check_key(&self.clients, &self.params.region, key, deadline).await);
        }
        for role in former.iter().flat_map(Role::all_of) {
            let finding = Finding::ready(format!("role for {}", role.purpose()), Aspect::Matches);
            findings.push(finding.with_measurement("a new replica gets it only with iam:PassRole on", role.arn()));
        }
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let instances = self.fetch(context).await?;
        let evidence = match self.next(context, &instances).await? {
            Next::Done { blocker, .. } => return Ok(Observed::Done { evidence: self.evidence(&instances, blocker) }),
            Next::Wait(evidence) => evidence,
            _ => format!("{} has not been replaced yet", self.params.instance),
        };
        Ok(Observed::NotDone { evidence, before: Value::Null })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        reconcile(context, || self.advance(context)).await
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let instances = self.fetch(context).await?;
        Ok(match self.next(context, &instances).await {
            Ok(Next::Done { replica, blocker }) => {
                let outputs = self.outputs(context, &instances, replica, blocker.as_deref()).await;
                Verified::Yes { evidence: self.evidence(&instances, blocker), outputs }
            }
            Ok(Next::Wait(evidence)) => Verified::NotYet { evidence },
            Ok(_) => Verified::Lost { reason: format!("{} has not been replaced yet", self.params.instance) },
            Err(failure) if failure.kind.before_sending() == FailureKind::Again => failure.into_verified(),
            Err(failure) => Verified::Lost { reason: failure.reason },
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(5)
    }
}
