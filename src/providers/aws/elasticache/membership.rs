//! The place of a replication group in a global datastore.

use std::time::Instant;

use aws_sdk_elasticache::types::{GlobalReplicationGroup, GlobalReplicationGroupMember, ReplicationGroup};

use crate::aws;
use crate::sdk::clients::{Clients, Failure, LimitedApi};

/// The role of a replication group in a global datastore.
pub(super) enum Membership<'a> {
    Primary,
    Secondary {
        /// The region of the primary, if there is one.
        primary_region: Option<&'a str>,
        is_associated: bool,
    },
    /// The replication group is not a member.
    Detached,
}

impl<'a> Membership<'a> {
    pub(super) fn of(datastore: &'a GlobalReplicationGroup, region: &str, group: &str) -> Self {
        let is = |text: Option<&str>, expected: &str| text.is_some_and(|text| text.eq_ignore_ascii_case(expected));
        let is_primary = |member: &&GlobalReplicationGroupMember| is(member.role(), "primary");
        let members = || datastore.members().iter();
        match members()
            .find(|member| is(member.replication_group_id(), group) && is(member.replication_group_region(), region))
        {
            None => Self::Detached,
            Some(member) if is_primary(&member) => Self::Primary,
            Some(member) => Self::Secondary {
                primary_region: members().find(is_primary).and_then(|primary| primary.replication_group_region()),
                is_associated: is(member.status(), "associated"),
            },
        }
    }
}

/// Fetches a global datastore with its members.
pub(super) async fn fetch_datastore(
    clients: &Clients,
    region: &str,
    name: &str,
    deadline: Instant,
) -> Result<GlobalReplicationGroup, Failure> {
    let client = clients.aws(region, deadline).await?.api(aws_sdk_elasticache::Client::new);
    let request = client.describe_global_replication_groups().global_replication_group_id(name).show_member_info(true);
    let (api, operation) = (LimitedApi::aws("elasticache", region), "elasticache DescribeGlobalReplicationGroups");
    let response = aws::read_shared(clients, api, operation, name, deadline, || request.send()).await?;
    let datastore = response.global_replication_groups.unwrap_or_default().into_iter().next();
    datastore.ok_or_else(|| {
        Failure::unknown(format!("elasticache DescribeGlobalReplicationGroups: an empty list for {name}"))
    })
}

/// Fetches a replication group.
pub(super) async fn fetch_group(
    clients: &Clients,
    region: &str,
    name: &str,
    deadline: Instant,
) -> Result<ReplicationGroup, Failure> {
    let client = clients.aws(region, deadline).await?.api(aws_sdk_elasticache::Client::new);
    let request = client.describe_replication_groups().replication_group_id(name);
    let (api, operation) = (LimitedApi::aws("elasticache", region), "elasticache DescribeReplicationGroups");
    let response = aws::read_shared(clients, api, operation, name, deadline, || request.send()).await?;
    let group = response.replication_groups.unwrap_or_default().into_iter().next();
    group.ok_or_else(|| Failure::unknown(format!("{operation}: an empty list for {name}")))
}
