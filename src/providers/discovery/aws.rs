//! Discovers the AWS resources that a failover could use.

use std::time::Instant;

use aws_sdk_route53::types::{ResourceRecordSet, RrType};

use super::MAX_RESOURCES;
use super::aws_parts::{counterpart, load_balancers};
use super::draft::{Draft, by_region, quoted};
use crate::aws;
use crate::aws::route53::records::normalize_name;
use crate::sdk::clients::{Api, Clients, Failure};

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
        draft.add_part("database.rds", pair.0, format!("instance = {}{engine}", by_region((primary, backup), *pair)));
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

/// Adds the Route 53 alias records to the draft.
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
    let balancers =
        tokio::try_join!(load_balancers(clients, primary, deadline), load_balancers(clients, backup, deadline));
    let (active, standby) = balancers.unwrap_or_default();
    let standby_target = |target: &str| {
        let (name, _) =
            active.iter().find(|(_, dns)| dns.eq_ignore_ascii_case(target.trim_start_matches("dualstack.")))?;
        let name = counterpart(name, standby.iter().map(|(name, _)| name.as_str()), (primary, backup))?;
        let prefix = if target.starts_with("dualstack.") { "dualstack." } else { "" };
        standby.iter().find(|balancer| balancer.0 == name).map(|(_, dns)| format!("{prefix}{dns}"))
    };
    let mut count = 0;
    for zone in zones.iter().filter_map(|zone| zone.id().rsplit('/').next()) {
        let (mut request, mut aliases) = (dns.list_resource_record_sets().hosted_zone_id(zone), Vec::new());
        loop {
            clients.pace(Api::Route53, deadline).await?;
            let page = aws::read("route53 ListResourceRecordSets", deadline, request.clone().send()).await?;
            aliases.extend(page.resource_record_sets.into_iter().filter(|set| set.alias_target.is_some()));
            if !page.is_truncated {
                break;
            }
            request = request
                .set_start_record_name(page.next_record_name)
                .set_start_record_type(page.next_record_type)
                .set_start_record_identifier(page.next_record_identifier);
        }
        for sets in aliases.chunk_by(|a, b| a.name == b.name) {
            count += usize::from(add_alias(draft, zone, sets, (primary, backup), standby_target));
        }
    }
    Ok(format!("aliases that point to {primary}: {count}"))
}

/// Adds the alias records of one name, and returns true, if one of them leads to the primary region.
fn add_alias(
    draft: &mut Draft,
    zone: &str,
    sets: &[ResourceRecordSet],
    regions: (&str, &str),
    standby_target: impl Fn(&str) -> Option<String>,
) -> bool {
    let target =
        |set: &ResourceRecordSet| set.alias_target().map_or_else(String::new, |to| normalize_name(to.dns_name()));
    let leading_to =
        |region: &str, record: RrType| sets.iter().find(|set| set.r#type == record && target(set).contains(region));
    let (ipv4, ipv6) = (leading_to(regions.0, RrType::A), leading_to(regions.0, RrType::Aaaa));
    let Some(active) = ipv4.or(ipv6) else { return false };
    let name = normalize_name(active.name());
    let mut entries = format!("zone = {}, name = {}", quoted(zone), quoted(&name));
    if let Some(id) = active.set_identifier() {
        let other = leading_to(regions.1, active.r#type.clone()).and_then(ResourceRecordSet::set_identifier);
        let policy = match (active.weight(), active.failover()) {
            (Some(weight @ 1..), _) => format!("weight = {weight}"),
            (_, Some(role)) if role.as_str() == "PRIMARY" => "failover = true".to_owned(),
            _ => return false,
        };
        let Some(other) = other else { return false };
        entries += &format!(", set_identifier = {}, {policy}", by_region(regions, (id, other)));
        draft.add_part("traffic.route53", &name, entries);
        return true;
    }
    match (ipv4, ipv6) {
        (Some(_), Some(_)) => entries += ", dual_stack = true",
        (None, _) => entries += ", record = \"AAAA\"",
        _ => {}
    }
    match standby_target(&target(active)) {
        Some(standby) => {
            entries += &format!(", target = {}", by_region(regions, (&target(active), &standby)));
            draft.add_part("traffic.route53", &name, entries);
        }
        None => draft.suggest_step(
            &format!("route-{name}"),
            &format!("It points to {}. Fill in its counterpart in {}.", target(active), regions.1),
            &format!("route53.upsert_alias = {{ {entries}, target = \"\", target_zone = \"\" }}"),
        ),
    }
    true
}
