//! Finds what depends on a DB instance, and would break or become writable if it were deleted.

use std::time::Instant;

use aws_sdk_rds::Client;
use aws_sdk_rds::types::DbInstance;

use crate::aws;
use crate::sdk::clients::reader::all_pages;
use crate::sdk::clients::{Clients, Failure, LimitedApi};

/// An RDS Proxy, and the identifier of one instance that it sends clients to.
pub(crate) struct ProxyTarget {
    pub proxy: String,
    pub instance: String,
}

/// Lists the targets of all proxies of a region.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_DescribeDBProxyTargets.html>
pub(crate) async fn fetch_proxy_targets(
    clients: &Clients,
    region: &str,
    deadline: Instant,
) -> Result<Vec<ProxyTarget>, Failure> {
    let (client, api) = (&clients.aws(region, deadline).await?.api(Client::new), &LimitedApi::aws("rds", region));
    let proxies = all_pages(|marker| async move {
        let key = format!("{marker:?}");
        let request = client.describe_db_proxies().set_marker(marker);
        let page =
            aws::read_shared(clients, api.clone(), "rds DescribeDBProxies", &key, deadline, || request.send()).await?;
        Ok((page.db_proxies, page.marker))
    });
    let proxies: Vec<String> = proxies.await?.into_iter().filter_map(|proxy| proxy.db_proxy_name).collect();
    let mut found = Vec::new();
    for proxy in &proxies {
        let targets = all_pages(|marker| async move {
            let key = format!("{proxy} {marker:?}");
            let request = client.describe_db_proxy_targets();
            let request = request.db_proxy_name(proxy).set_marker(marker);
            let page =
                aws::read_shared(clients, api.clone(), "rds DescribeDBProxyTargets", &key, deadline, || request.send())
                    .await?;
            Ok((page.targets, page.marker))
        });
        let instances = targets.await?.into_iter().filter_map(|target| target.rds_resource_id);
        found.extend(instances.map(|instance| ProxyTarget { proxy: proxy.clone(), instance }));
    }
    Ok(found)
}

/// Returns the proxies that send clients to an instance with one of these identifiers.
pub(crate) fn proxies_of<'t>(targets: &'t [ProxyTarget], identifiers: &[&str]) -> Vec<&'t str> {
    let matches = |target: &&ProxyTarget| identifiers.iter().any(|name| name.eq_ignore_ascii_case(&target.instance));
    targets.iter().filter(matches).map(|target| target.proxy.as_str()).collect()
}

/// Returns the read replicas of an instance in all regions, as instances and as Aurora clusters. A region that was cut
/// off may still list the replica that is now the `primary`, which is left out.
pub(crate) fn replicas_of<'i>(db_instance: &'i DbInstance, primary: &DbInstance) -> Vec<&'i str> {
    // A replica in the same region is listed by its identifier, and any other by its ARN.
    let arn_prefix = db_instance.db_instance_arn().and_then(|arn| arn.rsplit_once(':')).unwrap_or_default().0;
    let is_primary = |name: &str| {
        let arn = if name.starts_with("arn:") { name.to_owned() } else { format!("{arn_prefix}:{name}") };
        primary.db_instance_arn().is_some_and(|primary| primary.eq_ignore_ascii_case(&arn))
    };
    let instances = db_instance.read_replica_db_instance_identifiers().iter().filter(|name| !is_primary(name));
    instances.chain(db_instance.read_replica_db_cluster_identifiers()).map(String::as_str).collect()
}

/// Describes the blue/green deployments and zero-ETL integrations that an instance is part of.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_DescribeBlueGreenDeployments.html>
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_DescribeIntegrations.html>
pub(crate) async fn fetch_consumers(
    clients: &Clients,
    region: &str,
    identifiers: &[&str],
    deadline: Instant,
) -> Result<Vec<String>, Failure> {
    let is_instance = |arn: Option<&str>| {
        let identifier = arn.and_then(|arn| arn.split_once(":db:")).unwrap_or_default().1;
        identifiers.iter().any(|name| name.eq_ignore_ascii_case(identifier))
    };
    let (client, api) = (&clients.aws(region, deadline).await?.api(Client::new), &LimitedApi::aws("rds", region));
    let deployments = all_pages(|marker| async move {
        let key = format!("{marker:?}");
        let request = client.describe_blue_green_deployments();
        let page = aws::read_shared(clients, api.clone(), "rds DescribeBlueGreenDeployments", &key, deadline, || {
            request.set_marker(marker).send()
        })
        .await?;
        Ok((page.blue_green_deployments, page.marker))
    });
    let integrations = all_pages(|marker| async move {
        let key = format!("{marker:?}");
        let request = client.describe_integrations().set_marker(marker);
        let page =
            aws::read_shared(clients, api.clone(), "rds DescribeIntegrations", &key, deadline, || request.send())
                .await?;
        Ok((page.integrations, page.marker))
    });
    let mut consumers = Vec::new();
    for deployment in deployments.await? {
        if is_instance(deployment.source()) || is_instance(deployment.target()) {
            let name = deployment.blue_green_deployment_name().unwrap_or_default();
            consumers.push(format!("the blue/green deployment {name}"));
        }
    }
    for integration in integrations.await? {
        if is_instance(integration.source_arn()) {
            consumers.push(format!("the zero-ETL integration {}", integration.integration_name().unwrap_or_default()));
        }
    }
    Ok(consumers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn promoted_replica_is_no_dependent_but_its_namesake_is() {
        let promoted = "arn:aws:rds:us-west-2:1:db:shop-2";
        let former = DbInstance::builder()
            .db_instance_arn("arn:aws:rds:us-east-1:1:db:shop")
            .set_read_replica_db_instance_identifiers(Some(vec![promoted.into(), "shop-2".into()]))
            .read_replica_db_cluster_identifiers("aurora")
            .build();
        let primary = DbInstance::builder().db_instance_arn(promoted).build();
        assert_eq!(replicas_of(&former, &primary), ["shop-2", "aurora"]);
    }
}
