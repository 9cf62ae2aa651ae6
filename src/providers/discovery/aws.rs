//! Discovers the AWS resources that a failover could use.

use std::time::Instant;

use aws_sdk_route53::types::{ResourceRecordSet, RrType};

use super::MAX_RESOURCES;
use super::aws_entry::{Regions, UNKNOWN, find_balancer};
use super::aws_topology::{Balancer, STACK_TAG, Topology};
use super::draft::{Draft, by_region, quoted};
use super::services::DiscoveredPart;
use crate::aws;
use crate::aws::route53::records::normalize_name;
use crate::sdk::clients::{Api, Clients, Failure};

/// The permissions that `failoverd init --aws` needs.
#[doc(hidden)]
pub const DISCOVERY_READS: &[&str] = &[
    "autoscaling:DescribeAutoScalingGroups",
    "ecs:DescribeServices",
    "ecs:ListClusters",
    "ecs:ListServices",
    "elasticache:DescribeGlobalReplicationGroups",
    "elasticloadbalancing:DescribeListeners",
    "elasticloadbalancing:DescribeLoadBalancers",
    "elasticloadbalancing:DescribeTags",
    "elasticloadbalancing:DescribeTargetGroups",
    "rds:DescribeDBInstances",
    "rds:DescribeGlobalClusters",
    "route53:ListHostedZones",
    "route53:ListResourceRecordSets",
    "sns:ListTopics",
];

/// Adds the RDS read replicas of the regions to the draft.
pub async fn discover_replicas(
    draft: &mut Draft,
    clients: &Clients,
    (primary, backup): (&str, &str),
    deadline: Instant,
) -> Result<String, Failure> {
    let rds = clients.aws(backup, deadline).await?.api(aws_sdk_rds::Client::new);
    let request = rds.describe_db_instances().into_paginator().items().send().try_collect();
    let instances = aws::read("rds DescribeDBInstances", deadline, request).await?;
    // A source in another region is identified by its ARN.
    let mut pairs: Vec<(&str, &str)> = instances
        .iter()
        .filter_map(|replica| {
            let source = replica
                .read_replica_source_db_instance_identifier()
                .filter(|arn| arn.split(':').nth(3) == Some(primary))?;
            Some((source.rsplit(':').next()?, replica.db_instance_identifier()?))
        })
        // A former primary that `rds.rejoin` has kept still has its other replicas.
        .filter(|(source, _)| !source.contains("-retired-"))
        .take(MAX_RESOURCES)
        .collect();
    // One replica of each source is its standby.
    pairs.sort_unstable();
    pairs.dedup_by_key(|pair| pair.0);
    for pair in &pairs {
        let replica = instances.iter().find(|replica| replica.db_instance_identifier() == Some(pair.1));
        // A `url` that is added later needs the engine, unless it is PostgreSQL.
        let engine =
            replica.and_then(|replica| replica.engine()).filter(|engine| matches!(*engine, "mysql" | "mariadb"));
        let engine = engine.map(|engine| format!(", engine = {}", quoted(engine))).unwrap_or_default();
        let entries = format!("instance = {}{engine}", by_region((primary, backup), *pair));
        let mut tags = replica.into_iter().flat_map(|replica| replica.tag_list());
        let stack = tags.find(|tag| tag.key() == Some(STACK_TAG)).and_then(|tag| tag.value()).map(str::to_owned);
        draft
            .parts
            .push(DiscoveredPart { standby_stack: stack, ..DiscoveredPart::new("database.rds", pair.0, entries) });
    }
    Ok(format!("replicas of databases in {primary}: {}", pairs.len()))
}

/// Adds the SNS topics to the draft.
pub async fn discover_topics(
    draft: &mut Draft,
    clients: &Clients,
    region: &str,
    deadline: Instant,
) -> Result<String, Failure> {
    let sns = clients.aws(region, deadline).await?.api(aws_sdk_sns::Client::new);
    let topics =
        aws::read("sns ListTopics", deadline, sns.list_topics().into_paginator().items().send().try_collect()).await?;
    for arn in topics.iter().filter_map(|topic| topic.topic_arn()).take(MAX_RESOURCES) {
        let name = arn.rsplit(':').next().unwrap_or_default();
        draft.suggest("notify", name, "If this topic pages you:", &format!("sns = {{ topic = {} }}", quoted(arn)));
    }
    Ok(format!("topics in {region}: {}", topics.len()))
}

/// Adds the Route 53 records that lead to the primary region to the draft, each with what stands behind it.
pub async fn discover_aliases(
    draft: &mut Draft,
    clients: &Clients,
    (primary, backup): (&str, &str),
    deadline: Instant,
) -> Result<String, Failure> {
    let dns = clients.aws(backup, deadline).await?.api(aws_sdk_route53::Client::new);
    let zones = aws::read(
        "route53 ListHostedZones",
        deadline,
        dns.list_hosted_zones().into_paginator().items().send().try_collect(),
    )
    .await?;
    // Without the load balancers, the aliases are still suggested.
    let topologies =
        tokio::try_join!(Topology::fetch(clients, primary, deadline), Topology::fetch(clients, backup, deadline));
    let (active, standby) = topologies.unwrap_or_else(|failure| {
        draft.open_questions.push(format!("The load balancers could not be read: {}.", failure.reason));
        Default::default()
    });
    let regions = Regions { names: (primary, backup), active, standby };
    let mut count = 0;
    for zone in zones.iter().filter_map(|zone| zone.id().rsplit('/').next()) {
        let (mut request, mut aliases) = (dns.list_resource_record_sets().hosted_zone_id(zone), Vec::new());
        loop {
            clients.pace(Api::Route53, deadline).await?;
            let page = aws::read("route53 ListResourceRecordSets", deadline, request.clone().send()).await?;
            aliases.extend(
                page.resource_record_sets
                    .into_iter()
                    .filter(|set| set.alias_target.is_some() || set.r#type == RrType::Cname),
            );
            if !page.is_truncated {
                break;
            }
            request = request
                .set_start_record_name(page.next_record_name)
                .set_start_record_type(page.next_record_type)
                .set_start_record_identifier(page.next_record_identifier);
        }
        for sets in aliases.chunk_by(|a, b| a.name == b.name) {
            count += usize::from(add_name(draft, clients, zone, sets, &regions, deadline).await);
        }
    }
    Ok(format!("aliases that point to {primary}: {count}"))
}

/// Returns the name to which an alias or a CNAME leads.
fn target(set: &ResourceRecordSet) -> String {
    let value = || set.resource_records().first().map(|record| record.value());
    normalize_name(set.alias_target().map(|alias| alias.dns_name()).or_else(value).unwrap_or_default())
}

/// Adds the records of one name, and returns true, if one of them leads to the primary region.
async fn add_name(
    draft: &mut Draft,
    clients: &Clients,
    zone: &str,
    sets: &[ResourceRecordSet],
    regions: &Regions<'_>,
    deadline: Instant,
) -> bool {
    let (primary, backup) = regions.names;
    let name = normalize_name(sets[0].name());
    if sets.iter().any(|set| target(set).ends_with(".cloudfront.net")) {
        draft.names_behind_cdn.push(name);
        return false;
    }
    let leading_to =
        |region: &str, record: &RrType| sets.iter().find(|set| set.r#type == *record && target(set).contains(region));
    let Some(active) = [RrType::A, RrType::Aaaa, RrType::Cname].iter().find_map(|record| leading_to(primary, record))
    else {
        return false;
    };
    let (balancer, other_record) =
        (find_balancer(&regions.active, &target(active)), leading_to(backup, &active.r#type));
    let standby = match other_record {
        Some(other) => find_balancer(&regions.standby, &target(other)),
        None => balancer.and_then(|balancer| regions.counterpart(balancer)),
    };
    let mut entries = format!("zone = {}, name = {}", quoted(zone), quoted(&name));
    if let Some(id) = active.set_identifier() {
        let policy = match (active.weight(), active.failover()) {
            (Some(weight @ 1..), _) => format!("weight = {weight}"),
            (_, Some(role)) if role.as_str() == "PRIMARY" => "failover = true".to_owned(),
            _ => return false,
        };
        let Some(other) = other_record.and_then(ResourceRecordSet::set_identifier) else { return false };
        entries += &format!(", set_identifier = {}, {policy}", by_region(regions.names, (id, other)));
    } else {
        entries += match active.r#type {
            RrType::A if leading_to(primary, &RrType::Aaaa).is_some() => ", dual_stack = true",
            RrType::Aaaa => ", record = \"AAAA\"",
            RrType::Cname => ", record = \"CNAME\"",
            _ => "",
        };
        if balancer.is_none() {
            // A CNAME to anything else in the region is no entry for customers, such as one to a database.
            if active.alias_target.is_some() {
                draft.suggest_step(
                    &format!("route-{name}"),
                    &format!("It points to {}. Fill in its counterpart in {backup}.", target(active)),
                    &format!("route53.upsert_alias = {{ {entries}, target = \"\", target_zone = \"\" }}"),
                );
            }
            return active.alias_target.is_some();
        }
        entries += &targets(active, standby, regions.names);
    }
    let is_open = standby.is_none() && active.set_identifier().is_none();
    let question = is_open.then(|| format!("Which load balancer serves {name} in {backup}?"));
    let traffic = DiscoveredPart { question, ..DiscoveredPart::new("traffic.route53", &name, entries) };
    match balancer {
        Some(balancer) => draft.add_entry(regions.entry(clients, &name, (balancer, standby), deadline).await, traffic),
        None => draft.parts.push(traffic),
    }
    true
}

/// Returns the entry of a traffic part that names the target of each region.
fn targets(active: &ResourceRecordSet, standby: Option<&Balancer>, regions: (&str, &str)) -> String {
    let own = target(active);
    let prefix = if own.starts_with("dualstack.") { "dualstack." } else { "" };
    let other = standby.map_or(UNKNOWN.to_owned(), |balancer| format!("{prefix}{}", balancer.dns_name));
    match active.alias_target {
        Some(_) => format!(", target = {}", by_region(regions, (&own, &other))),
        None => format!(", values = [{}]", by_region(regions, (&own, &other))),
    }
}
