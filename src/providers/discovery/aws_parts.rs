//! Discovers the global databases, and the compute that has the same name in both regions.

use std::time::Instant;

use serde_json::{Value, json};

use super::aws_listing::{Listing, SCALING_GROUPS, call_ecs, list_ecs_clusters, list_ecs_services};
use super::draft::{Draft, by_region, quoted};
use crate::aws::client::signed::items;
use crate::sdk::clients::{Clients, Failure};

/// Returns the name in `candidates` that is `name`, or `name` with the backup region in place of the primary one.
pub(super) fn counterpart<'c>(
    name: &str,
    mut candidates: impl Iterator<Item = &'c str>,
    (primary, backup): (&str, &str),
) -> Option<&'c str> {
    let expected = name.replace(primary, backup);
    candidates.find(|candidate| candidate.eq_ignore_ascii_case(&expected))
}

/// Adds the Aurora global databases whose primary is in the primary region to the draft.
pub async fn discover_aurora(
    draft: &mut Draft,
    clients: &Clients,
    regions: (&str, &str),
    deadline: Instant,
) -> Result<String, Failure> {
    let listing = Listing {
        service: "rds",
        version: "2014-10-31",
        action: "DescribeGlobalClusters",
        input: &[],
        items: "/GlobalClusters/GlobalClusterMember",
        token: ("Marker", "Marker"),
    };
    let mut count = 0;
    for global in listing.fetch(clients, regions.1, deadline).await? {
        let cluster_in = |region: &str, is_writer: &str| {
            let members = items(&global["GlobalClusterMembers"]["GlobalClusterMember"]).iter();
            let mut arns =
                members.filter(|member| member["IsWriter"] == is_writer).filter_map(|m| m["DBClusterArn"].as_str());
            arns.find(|arn| arn.split(':').nth(3) == Some(region))?.rsplit(':').next()
        };
        let clusters = cluster_in(regions.0, "true").zip(cluster_in(regions.1, "false"));
        let Some((name, clusters)) = global["GlobalClusterIdentifier"].as_str().zip(clusters) else { continue };
        let entries = format!("global_cluster = {}, cluster = {}", quoted(name), by_region(regions, clusters));
        draft.add_part("database.aurora", name, entries);
        count += 1;
    }
    Ok(format!("global databases with their primary in {}: {count}", regions.0))
}

/// Adds the ElastiCache global datastores whose primary is in the primary region to the draft.
pub async fn discover_datastores(
    draft: &mut Draft,
    clients: &Clients,
    regions: (&str, &str),
    deadline: Instant,
) -> Result<String, Failure> {
    let listing = Listing {
        service: "elasticache",
        version: "2015-02-02",
        action: "DescribeGlobalReplicationGroups",
        input: &[("ShowMemberInfo", "true")],
        items: "/GlobalReplicationGroups/GlobalReplicationGroup",
        token: ("Marker", "Marker"),
    };
    let mut count = 0;
    for global in listing.fetch(clients, regions.1, deadline).await? {
        let group_in = |region: &str, role: &str| {
            let has_role = |member: &Value| member["Role"].as_str().is_some_and(|text| text.eq_ignore_ascii_case(role));
            let mut members = items(&global["Members"]["GlobalReplicationGroupMember"]).iter();
            members.find(|member| member["ReplicationGroupRegion"] == region && has_role(member))?["ReplicationGroupId"]
                .as_str()
        };
        let groups = group_in(regions.0, "primary").zip(group_in(regions.1, "secondary"));
        let Some((id, groups)) = global["GlobalReplicationGroupId"].as_str().zip(groups) else { continue };
        let entries =
            format!("global_replication_group = {}, replication_group = {}", quoted(id), by_region(regions, groups));
        draft.add_part("database.elasticache", groups.0, entries);
        count += 1;
    }
    Ok(format!("global datastores with their primary in {}: {count}", regions.0))
}

/// Adds the Auto Scaling groups that have the same name in both regions to the draft.
pub async fn discover_scaling_groups(
    draft: &mut Draft,
    clients: &Clients,
    regions: (&str, &str),
    deadline: Instant,
) -> Result<String, Failure> {
    let listing = SCALING_GROUPS;
    let (active, standby) =
        tokio::try_join!(listing.fetch(clients, regions.0, deadline), listing.fetch(clients, regions.1, deadline))?;
    let mut count = 0;
    for name in active.iter().filter_map(|group| group["AutoScalingGroupName"].as_str()) {
        let names = standby.iter().filter_map(|group| group["AutoScalingGroupName"].as_str());
        let Some(other) = counterpart(name, names, regions) else { continue };
        let group = standby.iter().find(|group| group["AutoScalingGroupName"] == other);
        let size: u32 = group.and_then(|group| group["DesiredCapacity"].as_str()?.parse().ok()).unwrap_or(1);
        draft.add_part(
            "compute.autoscaling",
            name,
            format!("group = {}, standby = {size}", by_region(regions, (name, other))),
        );
        count += 1;
    }
    Ok(format!("groups in both regions: {count}"))
}

/// Adds the ECS services that have the same name and cluster in both regions to the draft.
pub async fn discover_ecs_services(
    draft: &mut Draft,
    clients: &Clients,
    regions: (&str, &str),
    deadline: Instant,
) -> Result<String, Failure> {
    let clusters = |region| list_ecs_clusters(clients, region, deadline);
    let services = |region, cluster| list_ecs_services(clients, region, cluster, deadline);
    let (active_clusters, standby_clusters) = tokio::try_join!(clusters(regions.0), clusters(regions.1))?;
    let mut count = 0;
    for cluster in &active_clusters {
        let Some(other_cluster) = counterpart(cluster, standby_clusters.iter().map(String::as_str), regions) else {
            continue;
        };
        let (active, standby) = tokio::try_join!(services(regions.0, cluster), services(regions.1, other_cluster))?;
        let pair =
            |name: &String| Some((name.clone(), counterpart(name, standby.iter().map(String::as_str), regions)?));
        // `DescribeServices` takes ten names.
        for pairs in active.iter().filter_map(pair).collect::<Vec<_>>().chunks(10) {
            let input =
                json!({ "cluster": other_cluster, "services": pairs.iter().map(|pair| pair.1).collect::<Vec<_>>() });
            let described = call_ecs(clients, regions.1, "DescribeServices", &input, deadline).await?;
            for (name, other) in pairs {
                let service = items(&described["services"]).iter().find(|service| service["serviceName"] == *other);
                let entries = format!(
                    "cluster = {}, service = {}, standby = {}",
                    by_region(regions, (cluster, other_cluster)),
                    by_region(regions, (name, other)),
                    service.and_then(|service| service["desiredCount"].as_u64()).unwrap_or(1)
                );
                draft.add_part("compute.ecs", &format!("{cluster}/{name}"), entries);
                count += 1;
            }
        }
    }
    Ok(format!("services in both regions: {count}"))
}
