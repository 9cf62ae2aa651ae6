//! `rds.restore_cluster`: restores the cluster, then creates its writer, which the API does not restore. Both are
//! tagged with the run on creation, so that an observation after a crash shows what remains.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_rds::Client;
use aws_sdk_rds::primitives::DateTime;
use aws_sdk_rds::types::{DbCluster, DbInstance, ServerlessV2ScalingConfiguration};
use serde_json::Value;

use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::consistency::LATE_START;
use crate::aws::rds::RdsRestoreCluster;
use crate::aws::rds::api::{fetch_cluster, find_instance, paced_client, verify_serving};
use crate::aws::rds::backups::{
    MAX_SNAPSHOT_PAGES, cluster_data_time, parse_restore_time, snapshot_types, to_timestamp,
};
use crate::aws::rds::placement::{Placement, if_readable};
use crate::aws::rds::status::{cluster_status, instance_status, is_serving, is_unrecoverable};
use crate::aws::rds::tags::{creation_tags, has_step_tags};
use crate::sdk::action::phases::{call_deadline, check_backup_age};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::traits::{Action, ActionContext, ActionResult, ReadyContext, TryAction};
use model::{Applied, Finding, HumanDuration, Observed, Verified};

/// Interval between checks that the restored cluster is available.
const POLL_INTERVAL: Duration = Duration::from_secs(3);

pub(crate) struct RestoreCluster {
    pub params: RdsRestoreCluster,
    pub clients: Arc<Clients>,
}

struct SelectedBackup {
    /// The snapshot, or the point in time.
    from: String,
    engine: String,
    version: Option<String>,
    /// The point in time, unless it is the latest.
    time: Option<DateTime>,
    /// The settings of the new cluster.
    placement: Placement,
    /// The VPC of the source, if the source itself could not be read.
    vpc: Option<String>,
}

impl RestoreCluster {
    async fn client(&self, deadline: Instant) -> Result<Client, Failure> {
        paced_client(&self.clients, &self.params.region, deadline).await
    }

    fn placement(&self, source: Option<&DbCluster>, version: Option<&str>) -> Placement {
        let RdsRestoreCluster { subnet_group, security_groups, parameter_group, .. } = self.params.clone();
        let explicit = Placement { subnet_group, security_groups, parameter_group, ..Placement::default() };
        explicit.with_defaults(source.map(|source| Placement::from_cluster(source, version)).unwrap_or_default())
    }

    /// Returns the cluster and the writer that this step has created so far.
    async fn fetch_created(
        &self,
        context: &ActionContext,
        deadline: Instant,
    ) -> Result<(Option<DbCluster>, Option<DbInstance>), Failure> {
        let (RdsRestoreCluster { region, cluster: name, .. }, writer) = (&self.params, self.params.writer_identifier());
        let db_cluster = match fetch_cluster(&self.clients, region, name, deadline).await {
            Err(failure) if failure.kind == FailureKind::Missing => None,
            db_cluster => Some(db_cluster?),
        };
        let instance = find_instance(&self.clients, region, &writer, deadline).await?;
        let resources = [
            db_cluster.as_ref().map(|resource| (name, resource.tag_list(), cluster_status(resource))),
            instance.as_ref().map(|resource| (&writer, resource.tag_list(), instance_status(resource))),
        ];
        for (name, tags, status) in resources.into_iter().flatten() {
            if !has_step_tags(tags, context) {
                return Err(Failure::refused(format!(
                    "{name} exists, and this step did not create it: choose another identifier, or delete it"
                )));
            }
            if is_unrecoverable(status) || status == "migration-failed" {
                return Err(Failure::refused(format!("{name} is {status}")));
            }
        }
        Ok((db_cluster, instance))
    }

    async fn select_backup(&self, deadline: Instant) -> Result<SelectedBackup, Failure> {
        let backup = match (&self.params.snapshot, &self.params.restore_time, &self.params.source) {
            (Some(name), None, source) if (name == "newest") == source.is_some() => {
                self.select_snapshot(name, deadline).await?
            }
            (None, Some(time), Some(source)) => self.select_point_in_time(source, time, deadline).await?,
            _ => return Err(Failure::refused("`snapshot`, `restore_time` and `source` do not name one backup")),
        };
        if backup.engine.starts_with("aurora") {
            Ok(backup)
        } else {
            Err(Failure::refused(format!("the backup is of {}, not of Aurora", backup.engine)))
        }
    }

    /// Selects the snapshot to restore. AWS Backup snapshots are listed only on request, and an automated one is found
    /// by name only if its type is given.
    /// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_DescribeDBClusterSnapshots.html>
    async fn select_snapshot(&self, name: &str, deadline: Instant) -> Result<SelectedBackup, Failure> {
        let (source, mut snapshots) = (&self.params.source, Vec::new());
        for snapshot_type in snapshot_types(name, source.is_some()) {
            let mut marker = None;
            for page in 0.. {
                if page == MAX_SNAPSHOT_PAGES {
                    return Err(Failure::refused("there are too many snapshots to search: name the one to restore"));
                }
                let request = self
                    .client(deadline)
                    .await?
                    .describe_db_cluster_snapshots()
                    .set_snapshot_type(snapshot_type.map(str::to_owned))
                    .set_marker(marker);
                let request = match source {
                    Some(source) => request.db_cluster_identifier(source),
                    None => request.db_cluster_snapshot_identifier(name).include_shared(true),
                };
                let response = aws::read("rds DescribeDBClusterSnapshots", deadline, request.send()).await?;
                snapshots.extend(response.db_cluster_snapshots.unwrap_or_default());
                marker = response.marker.filter(|marker| !marker.is_empty());
                if marker.is_none() {
                    break;
                }
            }
        }
        let newest = snapshots
            .into_iter()
            .filter(|snapshot| snapshot.status() == Some("available"))
            .max_by_key(cluster_data_time);
        let newest = newest.ok_or_else(|| {
            Failure::refused(format!("no snapshot of {} is available", source.as_deref().unwrap_or(name)))
        })?;
        let from = match newest.db_cluster_snapshot_identifier() {
            Some(identifier) if source.is_some() => identifier.to_owned(),
            _ => name.to_owned(),
        };
        check_backup_age(&format!("the snapshot {from}"), cluster_data_time(&newest), self.params.max_age)?;
        let origin = match newest.db_cluster_identifier() {
            Some(origin) => if_readable(fetch_cluster(&self.clients, &self.params.region, origin, deadline).await)?,
            None => None,
        };
        // For a copy from another region or account, a local cluster of the same name may be unrelated.
        let is_copy = newest.source_db_cluster_snapshot_arn().is_some();
        let origin = origin.filter(|origin| !is_copy || origin.db_cluster_resource_id == newest.db_cluster_resource_id);
        Ok(SelectedBackup {
            from,
            placement: self.placement(origin.as_ref(), newest.engine_version()),
            vpc: if origin.is_none() { newest.vpc_id } else { None },
            engine: newest.engine.unwrap_or_default(),
            version: newest.engine_version,
            time: None,
        })
    }

    async fn select_point_in_time(
        &self,
        source: &str,
        time: &str,
        deadline: Instant,
    ) -> Result<SelectedBackup, Failure> {
        let db_cluster = fetch_cluster(&self.clients, &self.params.region, source, deadline).await?;
        let window = db_cluster
            .earliest_restorable_time()
            .and_then(to_timestamp)
            .zip(db_cluster.latest_restorable_time().and_then(to_timestamp));
        let (earliest, latest) =
            window.ok_or_else(|| Failure::refused(format!("RDS names no restorable time of {source}")))?;
        let requested = parse_restore_time(time)?;
        let at = requested.unwrap_or(latest);
        if !(earliest..=latest).contains(&at) {
            return Err(Failure::refused(format!(
                "{source} can be restored from {earliest} to {latest}, and not to {at}"
            )));
        }
        check_backup_age(&format!("that state of {source}"), Some(at), self.params.max_age)?;
        Ok(SelectedBackup {
            from: at.to_string(),
            placement: self.placement(Some(&db_cluster), None),
            vpc: None,
            engine: db_cluster.engine.unwrap_or_default(),
            version: None,
            time: requested.map(|at| DateTime::from_millis(at.as_millisecond())),
        })
    }

    async fn restore(
        &self,
        context: &ActionContext,
        client: &Client,
        backup: &SelectedBackup,
        deadline: Instant,
    ) -> ActionResult<()> {
        let params = self.params.clone();
        let (tags, groups) =
            (Some(creation_tags(context, &backup.from, &params.tags)), backup.placement.security_group_ids());
        let Placement { subnet_group, parameter_group, .. } = backup.placement.clone();
        let capacity = params
            .capacity
            .map(|[min, max]| ServerlessV2ScalingConfiguration::builder().min_capacity(min).max_capacity(max).build());
        if params.snapshot.is_some() {
            let request = client
                .restore_db_cluster_from_snapshot()
                .db_cluster_identifier(params.cluster)
                .snapshot_identifier(&backup.from)
                .engine(&backup.engine)
                .set_engine_version(backup.version.clone())
                .set_db_subnet_group_name(subnet_group)
                .set_vpc_security_group_ids(groups)
                .set_db_cluster_parameter_group_name(parameter_group)
                .set_serverless_v2_scaling_configuration(capacity)
                .set_tags(tags);
            let permit = context.acquire_permit()?;
            aws::write(permit, "rds RestoreDBClusterFromSnapshot", deadline, request.send()).await?;
            return Ok(());
        }
        let request = client
            .restore_db_cluster_to_point_in_time()
            .db_cluster_identifier(params.cluster)
            .set_source_db_cluster_identifier(params.source)
            .set_restore_to_time(backup.time)
            .set_use_latest_restorable_time(backup.time.is_none().then_some(true))
            .set_db_subnet_group_name(subnet_group)
            .set_vpc_security_group_ids(groups)
            .set_db_cluster_parameter_group_name(parameter_group)
            .set_serverless_v2_scaling_configuration(capacity)
            .set_tags(tags);
        let permit = context.acquire_permit()?;
        aws::write(permit, "rds RestoreDBClusterToPointInTime", deadline, request.send()).await?;
        Ok(())
    }

    async fn add_writer(&self, context: &ActionContext) -> ActionResult<Applied> {
        let name = &self.params.cluster;
        // RDS accepts a new instance only once the cluster is available.
        let (db_cluster, client, deadline) = loop {
            let deadline = call_deadline(context, PHASE_TIMEOUT);
            let last_failure = match tokio::try_join!(self.fetch_created(context, deadline), self.client(deadline)) {
                Ok(((Some(db_cluster), _), client)) if cluster_status(&db_cluster) == "available" => {
                    break (db_cluster, client, deadline);
                }
                Ok(_) => Failure::retryable(format!("{name} is not available yet")),
                Err(failure) => failure,
            };
            if last_failure.kind.before_sending() != FailureKind::Again || context.remaining() < POLL_INTERVAL * 2 {
                return Ok(Applied::Unknown { reason: format!("{name} has no writer yet: {last_failure}") });
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };
        let request = client
            .create_db_instance()
            .db_instance_identifier(self.params.writer_identifier())
            .db_cluster_identifier(name)
            .set_engine(db_cluster.engine)
            .db_instance_class(&self.params.class)
            .publicly_accessible(false)
            .set_tags(Some(creation_tags(context, name, &self.params.tags)));
        let permit = context.acquire_permit()?;
        aws::write(permit, "rds CreateDBInstance", deadline, request.send()).await?;
        Ok(Applied::Accepted { evidence: format!("{name} is restored, and RDS is creating its writer") })
    }
}

fn describe(db_cluster: &DbCluster, writer: &DbInstance) -> String {
    format!("the cluster is {}, and its writer is {}", cluster_status(db_cluster), instance_status(writer))
}

impl TryAction for RestoreCluster {
    const MAKES_SEVERAL_CHANGES: bool = true;

    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let mut params = self.params.clone();
        if params.snapshot.as_deref() == Some("newest") || params.restore_time.as_deref() == Some("latest") {
            params.max_age.get_or_insert(HumanDuration(context.limits.backup_age));
        }
        let strict = Self { params, clients: Arc::clone(&self.clients) };
        let (observed, backup) = tokio::join!(
            strict.observe(&context.context),
            strict.select_backup(call_deadline(&context.context, PHASE_TIMEOUT))
        );
        let network =
            backup.ok().and_then(|backup| backup.placement.check_network(&self.params.cluster, backup.vpc.as_deref()));
        Ok(std::iter::once(Finding::from_observed(&context.subject, observed)).chain(network).collect())
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let (name, deadline) = (&self.params.cluster, call_deadline(context, PHASE_TIMEOUT));
        let not_done = |evidence| Observed::NotDone { evidence, before: Value::Null };
        Ok(match self.fetch_created(context, deadline).await? {
            (None, _) => {
                let backup = self.select_backup(deadline).await?;
                not_done(format!("{name} is not there yet; its backup is {}", backup.from))
            }
            (Some(_), None) => not_done(format!("{name} has no writer yet")),
            (Some(db_cluster), Some(writer))
                if is_serving(cluster_status(&db_cluster)) && is_serving(instance_status(&writer)) =>
            {
                Observed::Done { evidence: describe(&db_cluster, &writer) }
            }
            (Some(db_cluster), Some(writer)) => Observed::InProgress { evidence: describe(&db_cluster, &writer) },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        if self.fetch_created(context, deadline).await?.0.is_none() {
            let backup = self.select_backup(deadline).await?;
            let client = self.client(deadline).await?;
            self.restore(context, &client, &backup, deadline).await?;
        }
        self.add_writer(context).await
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        Ok(match self.fetch_created(context, call_deadline(context, PHASE_TIMEOUT)).await {
            Ok((Some(db_cluster), Some(writer))) if is_serving(instance_status(&writer)) => {
                verify_serving(&db_cluster, describe(&db_cluster, &writer))
            }
            Ok((Some(db_cluster), Some(writer))) => Verified::NotYet { evidence: describe(&db_cluster, &writer) },
            Ok(_) => {
                context.not_under_way(format!("{} is not listed yet", self.params.writer_identifier()), LATE_START)
            }
            Err(failure) if failure.kind == FailureKind::Refused => Verified::Failed { reason: failure.reason },
            Err(failure) => return Err(failure.into()),
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(5)
    }
}
