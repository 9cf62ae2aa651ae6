//! Sends SDK requests. A request that changes something consumes a [`Permit`] (S3).

use std::error::Error;
use std::time::{Duration, Instant};

use aws_config::SdkConfig;
use aws_sdk_rds::config::http::HttpResponse;
use aws_sdk_rds::error::{ProvideErrorMetadata, SdkError};

use super::classify::classify;
use crate::sdk::action::phases::READ_TIMEOUT;
use crate::sdk::clients::reader::{Batching, CALL_TIMEOUT};
use crate::sdk::clients::{Clients, LimitedApi};
use crate::sdk::failure::{Failure, WriteFailure};
use crate::sdk::traits::Permit;

/// The time for all requests of one phase of a step, with their waits for the rate limit. Each request ends after
/// [`CALL_TIMEOUT`], so a silent API is noticed as early as ever, and a slow one is not taken for silent.
pub(crate) const PHASE_TIMEOUT: Duration = Duration::from_secs(90);

mod sealed {
    pub(crate) trait Sealed {}
}

/// The output of an operation that changes nothing: `Describe…`, `List…`, `Get…`, `Head…` or `Simulate…`.
#[diagnostic::on_unimplemented(note = "an operation that changes something goes through `aws::write`")]
pub(crate) trait ReadOutput: sealed::Sealed {}

/// The output of an operation that delivers a notification or an archive.
pub(crate) trait DeliveryOutput: sealed::Sealed {}

macro_rules! mark_outputs {
    ($marker:ident: $($(#[$cfg:meta])? $output:ty,)+) => {
        $(
            $(#[$cfg])?
            impl sealed::Sealed for $output {}
            $(#[$cfg])?
            impl $marker for $output {}
        )+
    };
}

mark_outputs! {
    ReadOutput:
    #[cfg(feature = "autoscaling")] aws_sdk_autoscaling::operation::describe_auto_scaling_groups::DescribeAutoScalingGroupsOutput,
    #[cfg(feature = "autoscaling")] aws_sdk_autoscaling::operation::describe_policies::DescribePoliciesOutput,
    #[cfg(feature = "autoscaling")] aws_sdk_autoscaling::operation::describe_scaling_activities::DescribeScalingActivitiesOutput,
    aws_sdk_cloudwatch::operation::describe_alarms::DescribeAlarmsOutput,
    aws_sdk_cloudwatch::operation::get_metric_data::GetMetricDataOutput,
    #[cfg(feature = "ecs")] aws_sdk_ecs::operation::describe_services::DescribeServicesOutput,
    #[cfg(feature = "ecs")] aws_sdk_ecs::operation::describe_task_definition::DescribeTaskDefinitionOutput,
    #[cfg(feature = "ecs")] aws_sdk_ecs::operation::list_tags_for_resource::ListTagsForResourceOutput,
    #[cfg(feature = "eks")] aws_sdk_eks::operation::describe_cluster::DescribeClusterOutput,
    #[cfg(feature = "elasticache")] aws_sdk_elasticache::operation::describe_cache_clusters::DescribeCacheClustersOutput,
    #[cfg(feature = "elasticache")] aws_sdk_elasticache::operation::describe_global_replication_groups::DescribeGlobalReplicationGroupsOutput,
    #[cfg(feature = "elasticache")] aws_sdk_elasticache::operation::describe_replication_groups::DescribeReplicationGroupsOutput,
    #[cfg(feature = "globalaccelerator")] aws_sdk_globalaccelerator::operation::describe_accelerator::DescribeAcceleratorOutput,
    #[cfg(feature = "globalaccelerator")] aws_sdk_globalaccelerator::operation::describe_endpoint_group::DescribeEndpointGroupOutput,
    #[cfg(feature = "aws-health")] aws_sdk_health::operation::describe_events::DescribeEventsOutput,
    #[cfg(feature = "iam")] aws_sdk_iam::operation::get_role::GetRoleOutput,
    #[cfg(feature = "iam")] aws_sdk_iam::operation::list_access_keys::ListAccessKeysOutput,
    #[cfg(feature = "iam")] aws_sdk_iam::operation::simulate_principal_policy::SimulatePrincipalPolicyOutput,
    aws_sdk_rds::operation::describe_account_attributes::DescribeAccountAttributesOutput,
    aws_sdk_rds::operation::describe_blue_green_deployments::DescribeBlueGreenDeploymentsOutput,
    aws_sdk_rds::operation::describe_db_cluster_snapshots::DescribeDbClusterSnapshotsOutput,
    aws_sdk_rds::operation::describe_db_cluster_parameters::DescribeDbClusterParametersOutput,
    aws_sdk_rds::operation::describe_db_clusters::DescribeDbClustersOutput,
    aws_sdk_rds::operation::describe_db_instance_automated_backups::DescribeDbInstanceAutomatedBackupsOutput,
    aws_sdk_rds::operation::describe_db_instances::DescribeDbInstancesOutput,
    aws_sdk_rds::operation::describe_db_parameters::DescribeDbParametersOutput,
    aws_sdk_rds::operation::describe_db_proxies::DescribeDbProxiesOutput,
    aws_sdk_rds::operation::describe_db_proxy_targets::DescribeDbProxyTargetsOutput,
    aws_sdk_rds::operation::describe_db_snapshots::DescribeDbSnapshotsOutput,
    aws_sdk_rds::operation::describe_events::DescribeEventsOutput,
    aws_sdk_rds::operation::describe_global_clusters::DescribeGlobalClustersOutput,
    aws_sdk_rds::operation::describe_integrations::DescribeIntegrationsOutput,
    aws_sdk_rds::operation::describe_pending_maintenance_actions::DescribePendingMaintenanceActionsOutput,
    aws_sdk_route53::operation::get_change::GetChangeOutput,
    aws_sdk_route53::operation::list_resource_record_sets::ListResourceRecordSetsOutput,
    #[cfg(feature = "arc")] aws_sdk_route53recoverycluster::operation::get_routing_control_state::GetRoutingControlStateOutput,
    #[cfg(feature = "arc")] aws_sdk_route53recoverycontrolconfig::operation::list_safety_rules::ListSafetyRulesOutput,
    #[cfg(feature = "s3")] aws_sdk_s3::operation::get_object::GetObjectOutput,
    #[cfg(feature = "s3")] aws_sdk_s3::operation::head_object::HeadObjectOutput,
    #[cfg(feature = "s3")] aws_sdk_s3::operation::list_objects_v2::ListObjectsV2Output,
    #[cfg(feature = "secretsmanager")] aws_sdk_secretsmanager::operation::describe_secret::DescribeSecretOutput,
    #[cfg(feature = "secretsmanager")] aws_sdk_secretsmanager::operation::get_secret_value::GetSecretValueOutput,
    aws_sdk_sts::operation::get_caller_identity::GetCallerIdentityOutput,
    // The items that the paginators of `Describe…` and `List…` operations collect.
    aws_sdk_sns::operation::get_topic_attributes::GetTopicAttributesOutput,
    Vec<aws_sdk_rds::types::DbInstance>,
    Vec<aws_sdk_route53::types::HealthCheck>,
    Vec<aws_sdk_route53::types::HostedZone>,
    Vec<aws_sdk_sns::types::Topic>,
}

mark_outputs! {
    DeliveryOutput:
    #[cfg(feature = "s3")] aws_sdk_s3::operation::put_object::PutObjectOutput,
    aws_sdk_sns::operation::publish::PublishOutput,
}

/// Sends a request that changes nothing.
pub(crate) fn read<T: ReadOutput, E: ProvideErrorMetadata + Error + Send + Sync + 'static>(
    operation: &str,
    deadline: Instant,
    request: impl Future<Output = Result<T, SdkError<E, HttpResponse>>>,
) -> impl Future<Output = Result<T, Failure>> {
    send(operation, request_deadline(deadline), request)
}

/// Returns the deadline of a request that is sent now, in a phase that ends at `deadline`.
pub(super) fn request_deadline(deadline: Instant) -> Instant {
    deadline.min(Instant::now() + CALL_TIMEOUT)
}

/// Like [`read`], once for all who ask for `key` at the same time. It waits for the rate limit.
pub(crate) async fn read_shared<T, E, F>(
    clients: &Clients,
    api: LimitedApi,
    operation: &'static str,
    key: &str,
    deadline: Instant,
    request: impl FnOnce() -> F + Send + 'static,
) -> Result<T, Failure>
where
    T: ReadOutput + Clone + Send + Sync + 'static,
    E: ProvideErrorMetadata + Error + Send + Sync + 'static,
    F: Future<Output = Result<T, SdkError<E, HttpResponse>>> + Send + 'static,
{
    let call = async move { Box::pin(read(operation, Instant::now() + CALL_TIMEOUT, request())).await };
    clients.reader(api, operation, "", Batching::Never).get_alone(key, deadline, call).await
}

/// Sends a request that changes something. Acquire the permit after waiting for the rate limit.
pub(crate) fn write<T, E: ProvideErrorMetadata + Error + Send + Sync + 'static>(
    permit: Permit,
    operation: &str,
    deadline: Instant,
    request: impl Future<Output = Result<T, SdkError<E, HttpResponse>>>,
) -> impl Future<Output = Result<T, WriteFailure>> {
    write_large(permit, operation, request_deadline(deadline), request)
}

/// Like [`write()`], for a request that may take until `deadline`, such as an upload.
pub(crate) fn write_large<T, E: ProvideErrorMetadata + Error + Send + Sync + 'static>(
    permit: Permit,
    operation: &str,
    deadline: Instant,
    request: impl Future<Output = Result<T, SdkError<E, HttpResponse>>>,
) -> impl Future<Output = Result<T, WriteFailure>> {
    permit.send(send(operation, deadline, request))
}

/// Delivers a notification or an archive. These are not steps of a run, and must also go out while the lease or the
/// store is in doubt.
pub(crate) fn deliver_without_permit<T: DeliveryOutput, E: ProvideErrorMetadata + Error + Send + Sync + 'static>(
    operation: &str,
    deadline: Instant,
    request: impl Future<Output = Result<T, SdkError<E, HttpResponse>>>,
) -> impl Future<Output = Result<T, Failure>> {
    send(operation, deadline, request)
}

/// Waits for the response until `deadline`. After a timeout the outcome is unknown, since the request may have arrived.
async fn send<T, E: ProvideErrorMetadata + Error + Send + Sync + 'static>(
    operation: &str,
    deadline: Instant,
    request: impl Future<Output = Result<T, SdkError<E, HttpResponse>>>,
) -> Result<T, Failure> {
    match tokio::time::timeout_at(deadline.into(), request).await {
        Ok(response) => response.map_err(|error| classify(operation, &error)),
        Err(_) => Err(Failure::unknown(format!("{operation}: no answer in time"))),
    }
}

/// Builds the client of a service ahead of its first call. An error recurs, and is reported, on that call.
pub(crate) async fn warm<C: Clone + Send + Sync + 'static>(clients: &Clients, region: &str, new: fn(&SdkConfig) -> C) {
    if let Ok(region) = clients.aws(region, Instant::now() + READ_TIMEOUT).await {
        region.api(new);
    }
}
