//! What stands behind the load balancers of a region, and which resource of another region is its counterpart.
//!
//! Generated names, as CDK makes them, differ between regions. So resources are linked by what refers to what, and paired
//! by the tags that CloudFormation gives them.
//! <https://docs.aws.amazon.com/AWSCloudFormation/latest/TemplateReference/aws-properties-resource-tags.html>

use std::collections::BTreeSet;
use std::time::Instant;

use serde_json::{Value, json};

use super::aws_listing::{Listing, SCALING_GROUPS, call_ecs, list_ecs_clusters, list_ecs_services};
use super::services::distinctive_words;
use crate::aws::client::signed::items;
use crate::sdk::clients::{Clients, Failure};

pub(super) const STACK_TAG: &str = "aws:cloudformation:stack-name";
const LOGICAL_ID_TAG: &str = "aws:cloudformation:logical-id";
/// The most ARNs that `DescribeTags` takes, and the most names that `DescribeServices` takes.
const TAGS_BATCH: usize = 20;
const SERVICES_BATCH: usize = 10;

/// What tells a resource from the others of its kind.
#[derive(Clone, Debug, Default)]
pub(super) struct Identity {
    pub(super) name: String,
    pub(super) stack: Option<String>,
    logical_id: Option<String>,
}

/// An Application or Network Load Balancer.
pub(super) struct Balancer {
    pub(super) identity: Identity,
    pub(super) dns_name: String,
    arn: String,
    target_groups: Vec<Value>,
}

/// An Auto Scaling group, or an ECS service.
pub(super) struct Workload {
    pub(super) identity: Identity,
    /// The cluster of an ECS service.
    pub(super) cluster: Option<String>,
    pub(super) size: u64,
    target_groups: Vec<String>,
}

/// The resources of one region.
#[derive(Default)]
pub(super) struct Topology {
    pub(super) balancers: Vec<Balancer>,
    workloads: Vec<Workload>,
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn elb(action: &'static str, items: &'static str) -> Listing {
    let (service, version) = ("elasticloadbalancing", "2015-12-01");
    Listing { service, version, action, input: &[], items, token: ("Marker", "NextMarker") }
}

impl Identity {
    /// ECS spells the keys of a tag in lower case.
    fn new(name: &Value, tags: &[Value]) -> Self {
        let tag = |name: &str| {
            let tag = tags.iter().find(|tag| tag["Key"] == name || tag["key"] == name)?;
            tag["Value"].as_str().or(tag["value"].as_str()).map(str::to_owned)
        };
        Self { name: text(name), stack: tag(STACK_TAG), logical_id: tag(LOGICAL_ID_TAG) }
    }

    fn stack_words(&self) -> BTreeSet<String> {
        distinctive_words(self.stack.as_deref().unwrap_or_default())
    }

    /// Returns the position of the counterpart among `candidates`. `peers` are this resource and the others of its kind.
    /// A rule counts only if it singles out one resource on both sides.
    pub(super) fn find_counterpart(
        &self,
        peers: &[&Self],
        candidates: &[&Self],
        regions: (&str, &str),
    ) -> Option<usize> {
        let has_same_id = |other: &Self| self.logical_id.is_some() && other.logical_id == self.logical_id;
        let has_same_stack = |other: &Self| !self.stack_words().is_empty() && other.stack_words() == self.stack_words();
        let rules: [&dyn Fn(&Self) -> bool; 5] = [
            &|other| other.name.replace(regions.1, regions.0).eq_ignore_ascii_case(&self.name),
            &|other| has_same_id(other) && has_same_stack(other),
            &has_same_id,
            &has_same_stack,
            &|_| true,
        ];
        rules.into_iter().find_map(|rule| {
            let mut matches = candidates.iter().enumerate().filter(|(_, candidate)| rule(candidate));
            let (position, _) = matches.next()?;
            (matches.next().is_none() && peers.iter().filter(|peer| rule(peer)).count() <= 1).then_some(position)
        })
    }
}

impl Topology {
    /// Fails if the load balancers cannot be listed. What else cannot be read only makes the result less complete.
    pub(super) async fn fetch(clients: &Clients, region: &str, deadline: Instant) -> Result<Self, Failure> {
        let listed = elb("DescribeLoadBalancers", "/LoadBalancers/member").fetch(clients, region, deadline).await?;
        if listed.is_empty() {
            return Ok(Self::default());
        }
        let group_listing = elb("DescribeTargetGroups", "/TargetGroups/member");
        let (target_groups, tags, groups, services) = tokio::join!(
            group_listing.fetch(clients, region, deadline),
            fetch_tags(clients, region, &listed, deadline),
            SCALING_GROUPS.fetch(clients, region, deadline),
            fetch_ecs_services(clients, region, deadline)
        );
        let (target_groups, tags) = (target_groups.unwrap_or_default(), tags.unwrap_or_default());
        let balancer = |listed: &Value| {
            let arn = &listed["LoadBalancerArn"];
            let own_tags =
                tags.iter().find(|entry| entry["ResourceArn"] == *arn).map(|entry| items(&entry["Tags"]["member"]));
            let own_groups =
                target_groups.iter().filter(|group| items(&group["LoadBalancerArns"]["member"]).contains(arn));
            Balancer {
                identity: Identity::new(&listed["LoadBalancerName"], own_tags.unwrap_or_default()),
                dns_name: text(&listed["DNSName"]).to_lowercase(),
                arn: text(arn),
                target_groups: own_groups.cloned().collect(),
            }
        };
        let scaling_group = |group: Value| Workload {
            identity: Identity::new(&group["AutoScalingGroupName"], items(&group["Tags"]["member"])),
            cluster: None,
            size: text(&group["DesiredCapacity"]).parse().unwrap_or(1),
            target_groups: items(&group["TargetGroupARNs"]["member"]).iter().map(text).collect(),
        };
        let workloads = groups.unwrap_or_default().into_iter().map(scaling_group).chain(services.unwrap_or_default());
        Ok(Self { balancers: listed.iter().map(balancer).collect(), workloads: workloads.collect() })
    }

    /// Returns the workloads to which a load balancer sends requests.
    pub(super) fn workloads_behind(&self, balancer: &Balancer) -> Vec<&Workload> {
        let is_own = |arn: &String| balancer.target_groups.iter().any(|group| group["TargetGroupArn"] == **arn);
        self.workloads.iter().filter(|workload| workload.target_groups.iter().any(is_own)).collect()
    }
}

impl Balancer {
    /// Returns the path that the load balancer itself checks, if all its target groups have the same.
    pub(super) fn health_path(&self) -> Option<&str> {
        let mut paths = self.target_groups.iter().map(|group| group["HealthCheckPath"].as_str());
        let first = paths.next()??;
        paths.all(|path| path == Some(first)).then_some(first)
    }

    /// Returns the scheme and the port of the listener for the web, with TLS if there is one.
    pub(super) async fn fetch_listener(
        &self,
        clients: &Clients,
        region: &str,
        deadline: Instant,
    ) -> Option<(&'static str, u16)> {
        let (listing, input) =
            (elb("DescribeListeners", "/Listeners/member"), [("LoadBalancerArn", self.arn.as_str())]);
        let listeners = listing.fetch_with(clients, region, &input, deadline).await.ok()?;
        [("HTTPS", "https"), ("TLS", "https"), ("HTTP", "http")].into_iter().find_map(|(protocol, scheme)| {
            let listener = listeners.iter().find(|listener| listener["Protocol"] == protocol)?;
            Some((scheme, listener["Port"].as_str()?.parse().ok()?))
        })
    }
}

async fn fetch_tags(
    clients: &Clients,
    region: &str,
    balancers: &[Value],
    deadline: Instant,
) -> Result<Vec<Value>, Failure> {
    let mut tags = Vec::new();
    for batch in balancers.chunks(TAGS_BATCH) {
        let keys: Vec<String> = (1..=batch.len()).map(|number| format!("ResourceArns.member.{number}")).collect();
        let arns = batch.iter().map(|balancer| balancer["LoadBalancerArn"].as_str().unwrap_or_default());
        let input: Vec<(&str, &str)> = keys.iter().map(String::as_str).zip(arns).collect();
        tags.extend(
            elb("DescribeTags", "/TagDescriptions/member").fetch_with(clients, region, &input, deadline).await?,
        );
    }
    Ok(tags)
}

async fn fetch_ecs_services(clients: &Clients, region: &str, deadline: Instant) -> Result<Vec<Workload>, Failure> {
    let mut workloads = Vec::new();
    for cluster in list_ecs_clusters(clients, region, deadline).await? {
        for names in list_ecs_services(clients, region, &cluster, deadline).await?.chunks(SERVICES_BATCH) {
            let input = json!({ "cluster": cluster, "services": names, "include": ["TAGS"] });
            let described = call_ecs(clients, region, "DescribeServices", &input, deadline).await?;
            workloads.extend(items(&described["services"]).iter().map(|service| Workload {
                identity: Identity::new(&service["serviceName"], items(&service["tags"])),
                cluster: Some(cluster.clone()),
                size: service["desiredCount"].as_u64().unwrap_or(1),
                target_groups:
                    items(&service["loadBalancers"]).iter().map(|entry| text(&entry["targetGroupArn"])).collect(),
            }));
        }
    }
    Ok(workloads)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(name: &str, stack: &str, logical_id: &str) -> Identity {
        Identity { name: name.to_owned(), stack: Some(stack.to_owned()), logical_id: Some(logical_id.to_owned()) }
    }

    #[test]
    fn generated_names_are_paired_by_their_stacks_or_not_at_all() {
        let active = [identity("Shop-LB8A1-x7", "ShopEast", "LB8A1"), identity("Blog-LB8A1-q2", "BlogEast", "LB8A1")];
        let standby = [identity("Blog-LB8A1-k9", "BlogWest", "LB8A1"), identity("Shop-LB8A1-m4", "ShopWest", "LB8A1")];
        let (peers, regions) = (active.each_ref(), ("us-east-1", "us-west-2"));
        assert_eq!(active[0].find_counterpart(&peers, &standby.each_ref(), regions), Some(1));
        // The blog's load balancer is the only one there, and has the same logical ID.
        assert_eq!(active[0].find_counterpart(&peers, &[&standby[0]], regions), None);
        assert_eq!(active[1].find_counterpart(&peers, &[&standby[0]], regions), Some(0));
    }
}
