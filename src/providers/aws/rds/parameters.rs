//! Describes an instance: its version, its settings, and the values that its parameter group sets.

use std::time::Instant;

use aws_sdk_rds::Client;
use aws_sdk_rds::types::{DbInstance, Parameter};

use super::differences::settings;
use super::placement::Placement;
use crate::aws;
use crate::sdk::clients::reader::all_pages;
use crate::sdk::clients::{Clients, Failure, LimitedApi};
use crate::sdk::readiness::description::{Description, Difference, Harm, Impact, Property};

/// The parameters of PostgreSQL and MySQL that set the time zone.
const TIME_ZONE: [&str; 2] = ["timezone", "time_zone"];
const DEFAULT: &str = "the default";
/// What cannot change an answer, or has a finding of its own if the standby is the weaker one: sizes, storage,
/// monitoring, and the parameters for memory, the planner and logs.
const HARMLESS: &[&str] = &[
    "class",
    "*storage*",
    "IOPS",
    "Multi-AZ",
    "encryption",
    "deletion protection",
    "minor upgrades",
    "Enhanced Monitoring",
    "Performance Insights",
    "tags on snapshots",
    "dedicated log volume",
    "license model",
    "log exports",
    "parameter group",
    "*work_mem",
    "*_buffers",
    "*buffer_size",
    "*cache*",
    "innodb_buffer_pool_*",
    "innodb_io_capacity*",
    "*_cost",
    "effective_io_concurrency",
    "default_statistics_target",
    "max_parallel_*",
    "*_wal_size",
    "checkpoint_*",
    "autovacuum*",
    "hot_standby_feedback",
    "max_standby_*",
    "track_*",
    "log_min_*",
    "log_statement",
    "log_connections",
    "log_disconnections",
    "slow_query_log",
    "long_query_time",
    "general_log",
    "read_only",
];
const VERSION: &str = "the engine version";

/// Of the parameters, it lists those that the owner has set. A default group has none, and is not read.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_DescribeDBParameters.html>
pub(super) async fn describe(
    clients: &Clients,
    region: &str,
    instance: &DbInstance,
    deadline: Instant,
) -> Result<Description, Failure> {
    let version = instance.engine_version().map(|version| Property::new(VERSION, version));
    let mut description = Description::from(Vec::from_iter(version.into_iter().chain(settings(instance))));
    let Some(group) = &Placement::from_instance(instance, None).parameter_group else { return Ok(description) };
    let (client, api) = (&clients.aws(region, deadline).await?.api(Client::new), &LimitedApi::aws("rds", region));
    let parameters = all_pages(|marker| async move {
        let key = format!("{group} {marker:?}");
        let request = client.describe_db_parameters().db_parameter_group_name(group).source("user").set_marker(marker);
        let page =
            aws::read_shared(clients, api.clone(), "rds DescribeDBParameters", &key, deadline, || request.send())
                .await?;
        Ok((page.parameters, page.marker))
    });
    let properties = parameters.await.map(|parameters| parameters.iter().filter_map(property).collect());
    description.add("the parameter group", properties);
    Ok(description)
}

fn property(parameter: &Parameter) -> Option<Property> {
    let (name, value) = (parameter.parameter_name()?, parameter.parameter_value()?);
    if TIME_ZONE.contains(&name) {
        return Some(Property::new(name, value).if_unlisted("UTC"));
    }
    Some(Property::setting(name, value).if_unlisted(DEFAULT))
}

/// Returns what a difference would do to the clients.
pub(super) fn impact_of(difference: &Difference<'_>) -> Impact {
    // PostgreSQL's versions have two numbers and MySQL's three. The last one counts the minor upgrades.
    let series = |version: &str| version.rsplit_once('.').map(|(series, _)| series.to_owned());
    match difference.name {
        name if TIME_ZONE.contains(&name) => Impact::Harm(Harm::TIME_ZONE),
        VERSION if series(difference.primary) == series(difference.standby) => Impact::Harmless,
        "max_connections" if difference.is_higher() => Impact::Harmless,
        _ if difference.is_any_of(HARMLESS) => Impact::Harmless,
        _ => Impact::Unknown,
    }
}
