//! Discovers the AWS resources that a failover could use.

use std::time::Instant;

use super::MAX_RESOURCES;
use super::draft::{Draft, ProbeTarget, quoted};
use crate::aws;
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
    let pairs: Vec<(&str, &str)> = instances
        .iter()
        .filter_map(|replica| {
            let source = replica
                .read_replica_source_db_instance_identifier()
                .filter(|arn| arn.split(':').nth(3) == Some(primary))?;
            Some((source.rsplit(':').next()?, replica.db_instance_identifier()?))
        })
        .take(MAX_RESOURCES)
        .collect();
    for (source, replica) in &pairs {
        let format_keys = |region, instance| format!("region = {}, instance = {}", quoted(region), quoted(instance));
        let [down, up] = [(primary, *source), (backup, *replica)].map(|(region, instance)| {
            let lines = format!("interval = \"30s\"\ntimeout = \"10s\"\nrds = {{ {} }}", format_keys(region, instance));
            draft.add_probe(instance, &ProbeTarget { lines, region: Some(region.to_owned()) })
        });
        draft.add_scenario(source, &[down], Some(up));
        let step = format!(
            "rds.promote_read_replica = {{ {}, replica_of = {} }}",
            format_keys(backup, replica),
            quoted(source)
        );
        draft.suggest_step(&format!("promote-{replica}"), "A promotion cannot be undone.", &step);
    }
    if !pairs.is_empty() {
        draft.open_questions.push("How to log in to the databases. RDS cannot report its own outage, nor the lag: add `postgres` probes and an `rpo`.".into());
    }
    if instances.iter().any(|instance| instance.db_cluster_identifier().is_some()) {
        draft
            .open_questions
            .push("How your Aurora clusters replicate: see `failoverd actions rds.failover_global_cluster`.".into());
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
    let mut count = 0;
    for zone in zones.iter().filter_map(|zone| zone.id().rsplit('/').next()) {
        let mut request = dns.list_resource_record_sets().hosted_zone_id(zone);
        loop {
            clients.pace(Api::Route53, deadline).await?;
            let page = aws::read("route53 ListResourceRecordSets", deadline, request.clone().send()).await?;
            for set in page.resource_record_sets().iter().filter(|set| set.set_identifier().is_none()) {
                let Some(alias) = set.alias_target().filter(|alias| alias.dns_name().contains(primary)) else {
                    continue;
                };
                let [zone, name, record] = [zone, set.name().trim_end_matches('.'), set.r#type().as_str()].map(quoted);
                let step = format!(
                    "route53.upsert_alias = {{ zone = {zone}, name = {name}, record = {record}, target = \"\", target_zone = \"\" }}"
                );
                draft.suggest_step(
                    &format!("route-{name}"),
                    &format!("It leads to {} Fill in its counterpart in {backup}.", alias.dns_name()),
                    &step,
                );
                count += 1;
            }
            if !page.is_truncated() {
                break;
            }
            request = request
                .set_start_record_name(page.next_record_name)
                .set_start_record_type(page.next_record_type)
                .set_start_record_identifier(page.next_record_identifier);
        }
    }
    Ok(format!("aliases that lead to {primary}: {count}"))
}
