//! The place of a cluster in an Aurora global database.

use aws_sdk_rds::types::{GlobalCluster, GlobalClusterMember, GlobalClusterMemberSynchronizationStatus};

use crate::sdk::config::values::arn::region_from_arn;

/// The role of a cluster in a global database.
pub(crate) enum Membership<'a> {
    Primary,
    Secondary {
        /// The ARN of the primary, if there is one.
        primary: Option<&'a str>,
        is_synchronized: bool,
    },
    /// The cluster is not a member.
    Detached,
}

/// Finds a member by its ARN, or by its identifier in `region`.
pub(crate) fn find_member<'a>(
    global: &'a GlobalCluster,
    region: &str,
    cluster: &str,
) -> Option<&'a GlobalClusterMember> {
    let is_named = |arn: &str| {
        region_from_arn(arn, "rds", "cluster:") == Some(region)
            && arn.rsplit(':').next().is_some_and(|name| name.eq_ignore_ascii_case(cluster))
    };
    let mut members = global.global_cluster_members().iter();
    members.find(|member| member.db_cluster_arn().is_some_and(|arn| arn == cluster || is_named(arn)))
}

impl<'a> Membership<'a> {
    pub(crate) fn of(global: &'a GlobalCluster, region: &str, cluster: &str) -> Self {
        let is_writer = |member: &&GlobalClusterMember| member.is_writer() == Some(true);
        match find_member(global, region, cluster) {
            None => Self::Detached,
            Some(member) if is_writer(&member) => Self::Primary,
            Some(member) => Self::Secondary {
                primary: global
                    .global_cluster_members()
                    .iter()
                    .find(is_writer)
                    .and_then(|writer| writer.db_cluster_arn()),
                is_synchronized: member.synchronization_status()
                    != Some(&GlobalClusterMemberSynchronizationStatus::PendingResync),
            },
        }
    }
}
