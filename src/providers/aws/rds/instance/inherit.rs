//! The settings that a former primary passes on in `rds.rejoin`: to the replica that replaces it, and to the primary
//! that took over from it.

use aws_sdk_rds::operation::create_db_instance_read_replica::builders::CreateDBInstanceReadReplicaFluentBuilder;
use aws_sdk_rds::operation::modify_db_instance::builders::ModifyDBInstanceFluentBuilder;
use aws_sdk_rds::types::{CloudwatchLogsExportConfiguration, DbInstance, Tag};

use crate::aws::rds::differences::{autoscaling_limit, custom_option_group, role_features};
use crate::aws::rds::placement::if_same_family;
use crate::aws::rds::tags::{COPIED_TAG, new_tag, sanitize_tag, tag_value};

/// The performance of a small gp3 volume, for which RDS accepts no explicit IOPS and throughput.
const GP3_BASELINE_IOPS: i32 = 3000;
const GP3_BASELINE_THROUGHPUT: i32 = 125;

/// Returns the limit of storage autoscaling, if it leaves the tenth of `allocated` that RDS grows by.
fn usable_limit(db_instance: &DbInstance, allocated: Option<i32>) -> Option<i32> {
    autoscaling_limit(db_instance).filter(|limit| i64::from(*limit) * 10 >= i64::from(allocated.unwrap_or(0)) * 11)
}

/// Adds the storage and the options that mean the same in every region, as `model` has them.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_CreateDBInstanceReadReplica.html>
pub(super) fn with_portable_settings(
    request: CreateDBInstanceReadReplicaFluentBuilder,
    model: &DbInstance,
    source: &DbInstance,
) -> CreateDBInstanceReadReplicaFluentBuilder {
    let (iops, throughput) = (model.iops(), model.storage_throughput());
    let is_above_baseline = iops > Some(GP3_BASELINE_IOPS) || throughput > Some(GP3_BASELINE_THROUGHPUT);
    let mut request = match model.storage_type() {
        Some("io1" | "io2") => request.set_iops(iops),
        Some("gp3") if is_above_baseline => request.set_iops(iops).set_storage_throughput(throughput),
        _ => request,
    };
    // The source may have grown since, and a replica is never smaller.
    let allocated = model.allocated_storage().max(source.allocated_storage());
    if allocated > source.allocated_storage() && !is_sql_server(source) {
        request = request.set_allocated_storage(allocated);
    }
    request
        .set_storage_type(model.storage_type.clone())
        .set_max_allocated_storage(usable_limit(model, allocated).max(usable_limit(source, allocated)))
        .set_dedicated_log_volume(model.dedicated_log_volume().filter(|is_on| *is_on))
        .set_deletion_protection(model.deletion_protection())
        .set_auto_minor_version_upgrade(model.auto_minor_version_upgrade())
        .set_copy_tags_to_snapshot(model.copy_tags_to_snapshot())
        .set_enable_iam_database_authentication(
            model.iam_database_authentication_enabled().max(source.iam_database_authentication_enabled()),
        )
        .set_enable_cloudwatch_logs_exports(
            model.enabled_cloudwatch_logs_exports.clone().filter(|logs| !logs.is_empty()),
        )
}

/// Adds the options that only an instance of the same region can pass on.
pub(super) fn with_regional_settings(
    mut request: CreateDBInstanceReadReplicaFluentBuilder,
    former: &DbInstance,
    source: &DbInstance,
) -> CreateDBInstanceReadReplicaFluentBuilder {
    if former.performance_insights_enabled() == Some(true) {
        request = request
            .enable_performance_insights(true)
            .set_performance_insights_kms_key_id(former.performance_insights_kms_key_id.clone())
            .set_performance_insights_retention_period(former.performance_insights_retention_period());
    }
    // A replica of SQL Server must have the option group of its source.
    if !is_sql_server(source) {
        let group = if_same_family(custom_option_group(former), former.engine_version(), source.engine_version());
        request = request.set_option_group_name(group);
    }
    request
        .set_port(former.endpoint().and_then(|endpoint| endpoint.port()))
        .set_network_type(former.network_type.clone())
        .set_ca_certificate_identifier(former.ca_certificate_identifier.clone())
}

fn is_sql_server(db_instance: &DbInstance) -> bool {
    db_instance.engine().is_some_and(|engine| engine.starts_with("sqlserver"))
}

/// Returns the request that gives the `primary` the safeguards that only the `former` one has, or `None` if it has them
/// all. It lowers nothing, and has only settings that RDS changes without a reboot and without `ApplyImmediately`.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_ModifyDBInstance.html>
pub(super) fn with_safeguards(
    request: ModifyDBInstanceFluentBuilder,
    primary: &DbInstance,
    former: &DbInstance,
) -> Option<ModifyDBInstanceFluentBuilder> {
    fn if_higher<T: PartialOrd + Default>(wanted: Option<T>, actual: Option<T>) -> Option<T> {
        let actual = actual.unwrap_or_default();
        wanted.filter(|wanted| *wanted > actual)
    }
    let mut logs = former.enabled_cloudwatch_logs_exports().to_vec();
    logs.retain(|log| !primary.enabled_cloudwatch_logs_exports().contains(log));
    let unchanged = request.as_input().clone();
    let mut request = request
        .set_backup_retention_period(if_higher(former.backup_retention_period(), primary.backup_retention_period()))
        .set_deletion_protection(if_higher(former.deletion_protection(), primary.deletion_protection()))
        .set_copy_tags_to_snapshot(if_higher(former.copy_tags_to_snapshot(), primary.copy_tags_to_snapshot()))
        .set_max_allocated_storage(if_higher(
            usable_limit(former, primary.allocated_storage()),
            autoscaling_limit(primary),
        ));
    if !logs.is_empty() {
        let exports = CloudwatchLogsExportConfiguration::builder().set_enable_log_types(Some(logs)).build();
        request = request.cloudwatch_logs_export_configuration(exports);
    }
    (*request.as_input() != unchanged).then_some(request)
}

/// An IAM role that the former instance used. It is attached after the creation, because that needs `iam:PassRole`,
/// and a replica without the role is better than none.
#[derive(Clone, Copy)]
pub(super) enum Role<'a> {
    Monitoring { arn: &'a str, interval: i32 },
    Feature { arn: &'a str, feature: &'a str },
}

impl<'a> Role<'a> {
    pub(super) fn all_of(db_instance: &'a DbInstance) -> Vec<Self> {
        let features = db_instance.associated_roles().iter();
        let mut roles: Vec<_> = features
            .filter_map(|role| Some(Self::Feature { arn: role.role_arn()?, feature: role.feature_name()? }))
            .collect();
        if let (Some(arn), Some(interval @ 1..)) =
            (db_instance.monitoring_role_arn(), db_instance.monitoring_interval())
        {
            roles.push(Self::Monitoring { arn, interval });
        }
        roles
    }

    pub(super) fn arn(self) -> &'a str {
        match self {
            Self::Monitoring { arn, .. } | Self::Feature { arn, .. } => arn,
        }
    }

    pub(super) fn purpose(self) -> &'a str {
        match self {
            Self::Monitoring { .. } => "monitoring",
            Self::Feature { feature, .. } => feature,
        }
    }

    pub(super) fn is_attached_to(self, replica: &DbInstance) -> bool {
        match self {
            Self::Monitoring { .. } => replica.monitoring_interval() > Some(0),
            Self::Feature { feature, .. } => role_features(replica).contains(&feature),
        }
    }

    /// True if RDS has accepted or refused this role for the replica, as its tag records.
    pub(super) fn was_requested_for(self, replica: &DbInstance) -> bool {
        tag_value(replica, COPIED_TAG).is_some_and(|tag| tag.split(' ').any(|purpose| purpose == self.purpose()))
    }

    /// Returns the replica's tag with this role added.
    pub(super) fn requested_tag(self, replica: &DbInstance) -> Tag {
        let earlier = tag_value(replica, COPIED_TAG).unwrap_or_default();
        new_tag(COPIED_TAG, sanitize_tag(format!("{earlier} {}", self.purpose()).trim_start()))
    }
}
