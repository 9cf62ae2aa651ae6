//! `rds.restore_snapshot` and `rds.restore_point_in_time`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_rds::primitives::DateTime;
use aws_sdk_rds::types::{DbInstance, DbInstanceAutomatedBackup, DbSnapshot};
use serde_json::Value;

use super::discard::{discard, is_deleting};
use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::consistency::LATE_START;
use crate::aws::rds::api::{fetch_instance, find_instance, instance_outputs, paced_client};
use crate::aws::rds::backups::{
    MAX_SNAPSHOT_PAGES, instance_data_time, parse_restore_time, snapshot_types, to_timestamp,
};
use crate::aws::rds::placement::{Placement, if_readable};
use crate::aws::rds::settings::common::instance_arn;
use crate::aws::rds::settings::copy::made_by_run_condition;
use crate::aws::rds::status::{instance_status, is_serving, is_unrecoverable};
use crate::aws::rds::tags::{RUN_TAG, SOURCE_TAG, creation_tags, is_created_by_step, tag_value};
use crate::aws::rds::{
    RdsPointInTimeInDrill, RdsRestorePointInTime, RdsRestoreSnapshot, RdsRestored, RdsSnapshotInDrill,
};
use crate::sdk::action::added::AddedAction;
use crate::sdk::action::phases::{call_deadline, check_backup_age};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::retention::TAKEN;
use crate::sdk::traits::{
    ActionContext, ActionError, ActionResult, AnyAction, ParameterError, ReadyContext, TryAction,
};
use crate::{AwsPermission, Parameters, Requirements};
use model::execution::step::COPY;
use model::{Applied, Aspect, Finding, HumanDuration, Observed, Verified};

/// The kind of backup that an instance is restored from, with its parameters.
#[derive(Clone)]
enum BackupSource {
    Snapshot(RdsRestoreSnapshot),
    PointInTime(RdsRestorePointInTime),
}

/// The backup that was selected for the restore.
struct SelectedBackup {
    /// The snapshot's name or the point in time, as used in the request and the tag.
    origin: String,
    /// A description for operators.
    evidence: String,
    /// The settings of the new instance.
    placement: Placement,
    /// The VPC of the source, if the source itself could not be read.
    vpc: Option<String>,
}

/// Restores into a new instance. The call that creates it also tags it with the run and step, so its ownership is known
/// after a crash. <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_RestoreDBInstanceFromDBSnapshot.html>
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_RestoreDBInstanceToPointInTime.html>
pub(crate) struct Restore {
    backup: BackupSource,
    clients: Arc<Clients>,
    /// True if undoing the step deletes the instance.
    is_discarded: bool,
}

/// Implements [`AddedAction`] for a restore with the key `discard`.
macro_rules! with_discard {
    ($parameters:ty, $constructor:ident) => {
        impl AddedAction for $parameters {
            fn parameters(&self) -> &dyn Parameters {
                &self.released
            }

            fn parameters_mut(&mut self) -> &mut dyn Parameters {
                &mut self.released
            }

            fn needs(&self) -> Requirements {
                let (region, instance) = (&self.released.region, &self.released.instance);
                let mut needs = Requirements::for_parameters(&self.released, Some(region));
                if self.discard {
                    needs.aws.push(AwsPermission {
                        action: "rds:DeleteDBInstance".into(),
                        on: Some(vec![instance_arn(region, instance)]),
                        condition: made_by_run_condition(),
                        dispensable: false,
                    });
                }
                needs
            }

            fn build(&self, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, ParameterError> {
                let restore = Restore::$constructor(self.released.clone(), clients)?;
                Ok(Box::new(Restore { is_discarded: self.discard, ..restore }))
            }
        }
    };
}

with_discard!(RdsSnapshotInDrill, snapshot);
with_discard!(RdsPointInTimeInDrill, point_in_time);

impl Restore {
    /// Creates the action for `rds.restore_snapshot`.
    ///
    /// # Errors
    /// Fails unless `source` is set exactly when `snapshot` is `newest`.
    pub(crate) fn snapshot(params: RdsRestoreSnapshot, clients: Arc<Clients>) -> Result<Self, ParameterError> {
        if (params.snapshot == "newest") != params.source.is_some() {
            return Err(ParameterError::Constraint("`source` goes with `snapshot = \"newest\"`, and with it only"));
        }
        Ok(Self { backup: BackupSource::Snapshot(params), clients, is_discarded: false })
    }

    /// Creates the action for `rds.restore_point_in_time`.
    ///
    /// # Errors
    /// Fails unless exactly one backup source is set and the time is valid.
    pub(crate) fn point_in_time(params: RdsRestorePointInTime, clients: Arc<Clients>) -> Result<Self, ParameterError> {
        if params.source.is_some() == params.automated_backup.is_some() {
            return Err(ParameterError::Constraint("one of `source` and `automated_backup` says what is restored"));
        }
        parse_restore_time(&params.restore_time).map_err(ParameterError::provider)?;
        Ok(Self { backup: BackupSource::PointInTime(params), clients, is_discarded: false })
    }

    fn region(&self) -> &str {
        match &self.backup {
            BackupSource::Snapshot(params) => &params.region,
            BackupSource::PointInTime(params) => &params.region,
        }
    }

    fn name(&self) -> &str {
        match &self.backup {
            BackupSource::Snapshot(params) => &params.instance,
            BackupSource::PointInTime(params) => &params.instance,
        }
    }

    async fn find_target(&self, deadline: Instant) -> Result<Option<DbInstance>, Failure> {
        find_instance(&self.clients, self.region(), self.name(), deadline).await
    }

    async fn select_backup(&self, deadline: Instant) -> Result<SelectedBackup, Failure> {
        match &self.backup {
            BackupSource::Snapshot(params) => self.select_snapshot(params, deadline).await,
            BackupSource::PointInTime(params) => self.select_point_in_time(params, deadline).await,
        }
    }

    async fn select_snapshot(&self, params: &RdsRestoreSnapshot, deadline: Instant) -> Result<SelectedBackup, Failure> {
        let mut snapshots = Vec::new();
        for snapshot_type in snapshot_types(&params.snapshot, params.source.is_some()) {
            snapshots.extend(self.list_snapshots(params, snapshot_type, deadline).await?);
        }
        let subject = params.source.as_deref().unwrap_or(&params.snapshot);
        let Some(latest_any) = snapshots.iter().max_by_key(|snapshot| snapshot.snapshot_create_time().copied()) else {
            return Err(Failure::refused(format!("there is no snapshot of {subject} in {}", params.region)));
        };
        let usable = snapshots.iter().filter(|snapshot| snapshot.status() == Some("available"));
        let Some(newest) = usable.max_by_key(|snapshot| instance_data_time(snapshot)) else {
            let (name, snapshot_status) =
                (latest_any.db_snapshot_identifier().unwrap_or(subject), latest_any.status().unwrap_or("unknown"));
            let message = format!("the snapshot {name} is {snapshot_status}");
            return Err(if matches!(snapshot_status, "creating" | "copying" | "pending") {
                Failure::retryable(message)
            } else {
                Failure::refused(message)
            });
        };
        let taken_at = instance_data_time(newest);
        let name = newest.db_snapshot_identifier().unwrap_or(subject).to_owned();
        check_backup_age(&format!("the snapshot {name}"), taken_at, params.max_age)?;
        // A shared snapshot is restored by its ARN.
        let origin = if params.source.is_some() { name } else { params.snapshot.clone() };
        let when = taken_at.map_or_else(|| "at an unknown time".to_owned(), |taken_at| format!("at {taken_at}"));
        let source = match newest.db_instance_identifier() {
            Some(source) => if_readable(fetch_instance(&self.clients, &params.region, source, deadline).await)?,
            None => None,
        };
        // For a copy from another region or account, a local instance of the same name may be unrelated.
        let is_copy = newest.source_db_snapshot_identifier().is_some();
        let source = source.filter(|source| !is_copy || source.dbi_resource_id == newest.dbi_resource_id);
        Ok(SelectedBackup {
            evidence: format!("the snapshot {origin}, taken {when}"),
            origin,
            placement: self.placement(source.as_ref(), newest.engine_version()),
            vpc: if source.is_none() { newest.vpc_id.clone() } else { None },
        })
    }

    /// Returns the time of the restored data, if it can be read.
    async fn data_time(&self, origin: &str, deadline: Instant) -> Option<String> {
        let BackupSource::Snapshot(params) = &self.backup else { return Some(origin.to_owned()) };
        let params = RdsRestoreSnapshot { snapshot: origin.to_owned(), source: None, ..params.clone() };
        let snapshots = self.list_snapshots(&params, snapshot_types(origin, false).pop()?, deadline).await.ok()?;
        Some(instance_data_time(snapshots.first()?)?.to_string())
    }

    fn settings(&self) -> &RdsRestored {
        match &self.backup {
            BackupSource::Snapshot(params) => &params.settings,
            BackupSource::PointInTime(params) => &params.settings,
        }
    }

    fn placement(&self, source: Option<&DbInstance>, version: Option<&str>) -> Placement {
        let RdsRestored { subnet_group, security_groups, parameter_group, multi_az, .. } = self.settings().clone();
        let explicit =
            Placement { subnet_group, security_groups, parameter_group, multi_az, publicly_accessible: None };
        explicit.with_defaults(source.map(|source| Placement::from_instance(source, version)).unwrap_or_default())
    }

    async fn list_snapshots(
        &self,
        params: &RdsRestoreSnapshot,
        snapshot_type: Option<&str>,
        deadline: Instant,
    ) -> Result<Vec<DbSnapshot>, Failure> {
        let mut snapshots = Vec::new();
        let mut marker = None;
        for _ in 0..MAX_SNAPSHOT_PAGES {
            let client = paced_client(&self.clients, &params.region, deadline).await?;
            let request = client.describe_db_snapshots().max_records(100).set_marker(marker);
            let request = request.set_snapshot_type(snapshot_type.map(str::to_owned));
            let request = match &params.source {
                Some(source) => request.db_instance_identifier(source),
                // An ARN may refer to a snapshot that another account has shared.
                None => request
                    .db_snapshot_identifier(&params.snapshot)
                    .set_include_shared(snapshot_type.is_none().then_some(true)),
            };
            let response = aws::read("rds DescribeDBSnapshots", deadline, request.send()).await?;
            snapshots.extend(response.db_snapshots.unwrap_or_default());
            marker = response.marker.filter(|marker| !marker.is_empty());
            if marker.is_none() {
                return Ok(snapshots);
            }
        }
        Err(Failure::refused("there are too many snapshots to search: name the one to restore"))
    }

    async fn select_point_in_time(
        &self,
        params: &RdsRestorePointInTime,
        deadline: Instant,
    ) -> Result<SelectedBackup, Failure> {
        let (subject, latest, placement, vpc) = match (&params.source, &params.automated_backup) {
            (Some(source), _) => {
                let db_instance = fetch_instance(&self.clients, &params.region, source, deadline).await?;
                (
                    source.as_str(),
                    db_instance.latest_restorable_time().and_then(to_timestamp),
                    self.placement(Some(&db_instance), None),
                    None,
                )
            }
            (None, Some(arn)) => {
                let backup = self.fetch_automated_backup(&params.region, arn, deadline).await?;
                let latest = backup.restore_window().and_then(|window| window.latest_time()).and_then(to_timestamp);
                (arn.as_str(), latest, self.placement(None, None), backup.vpc_id)
            }
            (None, None) => return Err(Failure::refused("nothing to restore is named")),
        };
        let Some(latest) = latest else {
            return Err(Failure::refused(format!(
                "{subject} cannot be restored to a point in time: RDS names no latest restorable time, so its \
                 automated backups are off, or none has completed yet"
            )));
        };
        match parse_restore_time(&params.restore_time)? {
            None => {
                check_backup_age(&format!("the latest restorable time of {subject}"), Some(latest), params.max_age)?;
                Ok(SelectedBackup {
                    origin: latest.to_string(),
                    evidence: format!("{subject} as of {latest}, the latest there is"),
                    placement,
                    vpc,
                })
            }
            Some(requested) if requested > latest => Err(Failure::refused(format!(
                "{subject} can be restored to {latest} at the latest, and not to {requested}: write an earlier time, or \
                 `latest`"
            ))),
            Some(requested) => Ok(SelectedBackup {
                origin: requested.to_string(),
                evidence: format!("{subject} as of {requested}"),
                placement,
                vpc,
            }),
        }
    }

    async fn fetch_automated_backup(
        &self,
        region: &str,
        arn: &str,
        deadline: Instant,
    ) -> Result<DbInstanceAutomatedBackup, Failure> {
        let client = paced_client(&self.clients, region, deadline).await?;
        let request = client.describe_db_instance_automated_backups().db_instance_automated_backups_arn(arn);
        let response = aws::read("rds DescribeDBInstanceAutomatedBackups", deadline, request.send()).await?;
        let Some(backup) = response.db_instance_automated_backups().first() else {
            return Err(Failure::refused(format!("there are no automated backups {arn} in {region}")));
        };
        Ok(backup.clone())
    }

    /// Checks that a recent enough backup exists, using the readiness limit if the step has no `max_age`.
    async fn check_backup(&self, context: &ReadyContext) -> Vec<Finding> {
        let name = format!("backup for {}", self.name());
        let mut limited = self.backup.clone();
        match &mut limited {
            BackupSource::Snapshot(params) if params.source.is_some() => {
                params.max_age.get_or_insert(HumanDuration(context.limits.backup_age));
            }
            BackupSource::PointInTime(params) if params.restore_time == "latest" => {
                params.max_age.get_or_insert(HumanDuration(context.limits.backup_age));
            }
            // No default age limit applies to an explicitly named backup.
            BackupSource::Snapshot(_) | BackupSource::PointInTime(_) => {}
        }
        let strict = Self { backup: limited, clients: Arc::clone(&self.clients), is_discarded: self.is_discarded };
        match strict.select_backup(call_deadline(&context.context, PHASE_TIMEOUT)).await {
            Ok(selected) => {
                let fresh = Finding::ready(name, Aspect::Fresh).with_measurement("newest", selected.evidence);
                std::iter::once(fresh)
                    .chain(selected.placement.check_network(self.name(), selected.vpc.as_deref()))
                    .collect()
            }
            Err(failure) if failure.kind == FailureKind::Refused => {
                vec![Finding::not_ready(name, Aspect::Fresh, failure.reason)]
            }
            Err(failure) => vec![finding_from_failure(&name, failure)],
        }
    }

    /// Describes the conflict with an existing instance of the same name.
    fn name_conflict(&self, db_instance: &DbInstance) -> String {
        let name = self.name();
        let creator = match tag_value(db_instance, RUN_TAG) {
            Some(run) => format!("it was made by {run}"),
            None => "it was not made by failoverd".to_owned(),
        };
        format!(
            "there is a DB instance {name} already, and {creator} ({}): choose another identifier, or delete it",
            instance_status(db_instance)
        )
    }

    async fn send(
        &self,
        context: &ActionContext,
        selected: &SelectedBackup,
        deadline: Instant,
    ) -> ActionResult<Applied> {
        let SelectedBackup { origin, placement, .. } = selected;
        let client = paced_client(&self.clients, self.region(), deadline).await?;

        match &self.backup {
            BackupSource::Snapshot(params) => {
                let request = client
                    .restore_db_instance_from_db_snapshot()
                    .db_snapshot_identifier(origin)
                    .db_instance_identifier(&params.instance)
                    .set_db_instance_class(params.settings.class.clone())
                    .set_db_subnet_group_name(placement.subnet_group.clone())
                    .set_vpc_security_group_ids(placement.security_group_ids())
                    .set_db_parameter_group_name(placement.parameter_group.clone())
                    .set_multi_az(placement.multi_az)
                    .set_publicly_accessible(placement.publicly_accessible)
                    .set_deletion_protection(params.settings.deletion_protection)
                    .set_tags(Some(creation_tags(context, origin, &params.settings.tags)));
                let permit = context.acquire_permit()?;
                aws::write(permit, "rds RestoreDBInstanceFromDBSnapshot", deadline, request.send()).await?;
            }
            BackupSource::PointInTime(params) => {
                let time = parse_restore_time(&params.restore_time).ok().flatten();
                let request = client
                    .restore_db_instance_to_point_in_time()
                    .set_source_db_instance_identifier(params.source.clone())
                    .set_source_db_instance_automated_backups_arn(params.automated_backup.clone())
                    .target_db_instance_identifier(&params.instance)
                    .set_use_latest_restorable_time(time.is_none().then_some(true))
                    .set_restore_time(time.map(|time| DateTime::from_secs(time.as_second())))
                    .set_db_instance_class(params.settings.class.clone())
                    .set_db_subnet_group_name(placement.subnet_group.clone())
                    .set_vpc_security_group_ids(placement.security_group_ids())
                    .set_db_parameter_group_name(placement.parameter_group.clone())
                    .set_multi_az(placement.multi_az)
                    .set_publicly_accessible(placement.publicly_accessible)
                    .set_deletion_protection(params.settings.deletion_protection)
                    .set_tags(Some(creation_tags(context, origin, &params.settings.tags)));
                let permit = context.acquire_permit()?;
                aws::write(permit, "rds RestoreDBInstanceToPointInTime", deadline, request.send()).await?;
            }
        }
        let network = placement.describe_network();
        Ok(Applied::Accepted { evidence: format!("RDS is restoring {} from {origin} into {network}", self.name()) })
    }
}

impl TryAction for Restore {
    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let name = format!("RDS instance {}", self.name());
        let name_check = match self.find_target(call_deadline(&context.context, PHASE_TIMEOUT)).await {
            Ok(Some(db_instance)) if !is_deleting(&db_instance) => {
                Finding::not_ready(name, Aspect::Matches, self.name_conflict(&db_instance))
            }
            Ok(_) => Finding::ready(name, Aspect::Matches).with("the name", "free"),
            Err(failure) => finding_from_failure(&name, failure),
        };
        Ok([vec![name_check], self.check_backup(context).await].concat())
    }

    async fn warm(&self) {
        aws::warm(&self.clients, self.region(), aws_sdk_rds::Client::new).await;
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let Some(db_instance) = self.find_target(deadline).await? else {
            let backup = self.select_backup(deadline).await?;
            let evidence = format!("{} is not there yet; there is {}", self.name(), backup.evidence);
            return Ok(Observed::NotDone {
                evidence,
                before: if self.is_discarded { COPY.into() } else { Value::Null },
            });
        };
        let evidence = format!("{} was restored by this step and is {}", self.name(), instance_status(&db_instance));
        Ok(match instance_status(&db_instance) {
            _ if self.is_discarded && is_deleting(&db_instance) && !is_created_by_step(&db_instance, context) => {
                Observed::Unknown { reason: format!("RDS is still deleting an earlier {}", self.name()) }
            }
            _ if !is_created_by_step(&db_instance, context) => {
                Observed::Impossible { reason: self.name_conflict(&db_instance) }
            }
            state if is_unrecoverable(state) => Observed::Impossible { reason: evidence },
            status if is_serving(status) => Observed::Done { evidence },
            _ => Observed::InProgress { evidence },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        // Select the backup again, since a newer one may have appeared. RDS itself rejects a name that has been taken
        // meanwhile.
        let backup = self.select_backup(deadline).await?;
        self.send(context, &backup, deadline).await
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let name = self.name();
        let Some(db_instance) = self.find_target(call_deadline(context, PHASE_TIMEOUT)).await? else {
            return Ok(context.not_under_way(format!("{name} is not listed yet"), LATE_START));
        };
        let evidence = format!("{name} is {}", instance_status(&db_instance));
        if is_unrecoverable(instance_status(&db_instance)) {
            return Ok(Verified::Failed { reason: evidence });
        }
        if !is_created_by_step(&db_instance, context) {
            return Ok(Verified::Failed { reason: self.name_conflict(&db_instance) });
        }
        Ok(match instance_outputs(&db_instance) {
            Some(mut outputs) if is_serving(instance_status(&db_instance)) => {
                let key = match &self.backup {
                    BackupSource::Snapshot(_) => "snapshot",
                    BackupSource::PointInTime(_) => "restored_to",
                };
                let origin = tag_value(&db_instance, SOURCE_TAG).unwrap_or("unknown").to_owned();
                let evidence = format!("{evidence}, restored from {origin}");
                let taken = self.data_time(&origin, call_deadline(context, Duration::from_secs(5))).await;
                outputs.insert(TAKEN.name.into(), taken.unwrap_or_else(|| "unknown".into()));
                outputs.insert(key.to_owned(), origin);
                Verified::Yes { evidence, outputs }
            }
            _ => Verified::NotYet { evidence },
        })
    }

    async fn try_compensate(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        if !self.is_discarded {
            return Err(ActionError::refused("this action cannot be undone"));
        }
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        match self.find_target(deadline).await? {
            Some(db_instance) => discard(&self.clients, context, (self.region(), &db_instance), deadline).await,
            None => Ok(Applied::Accepted { evidence: format!("there is no {}", self.name()) }),
        }
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(5)
    }
}
