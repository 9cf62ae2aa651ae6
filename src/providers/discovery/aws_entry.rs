//! Follows a load balancer that customers reach to the compute behind it, in both regions.

use std::time::Instant;

use super::aws_topology::{Balancer, Identity, Topology, Workload};
use super::draft::{by_region, quoted};
use super::services::{DiscoveredPart, EntryPoint};
use crate::sdk::clients::Clients;

/// What stands in for a value that could not be found.
pub(super) const UNKNOWN: &str = "…";

/// The resources of the primary and the backup region.
pub(super) struct Regions<'a> {
    pub(super) names: (&'a str, &'a str),
    pub(super) active: Topology,
    pub(super) standby: Topology,
}

fn identities(topology: &Topology) -> Vec<&Identity> {
    topology.balancers.iter().map(|balancer| &balancer.identity).collect()
}

/// Returns the load balancer that a record's target names.
pub(super) fn find_balancer<'a>(topology: &'a Topology, target: &str) -> Option<&'a Balancer> {
    topology.balancers.iter().find(|balancer| balancer.dns_name == target.trim_start_matches("dualstack."))
}

impl Regions<'_> {
    pub(super) fn counterpart(&self, balancer: &Balancer) -> Option<&Balancer> {
        let found =
            balancer.identity.find_counterpart(&identities(&self.active), &identities(&self.standby), self.names);
        self.standby.balancers.get(found?)
    }

    /// Describes what serves the name `record`, without its traffic part.
    pub(super) async fn entry(
        &self,
        clients: &Clients,
        record: &str,
        (active, standby): (&Balancer, Option<&Balancer>),
        deadline: Instant,
    ) -> EntryPoint {
        let own = self.active.workloads_behind(active);
        let others = standby.map(|balancer| self.standby.workloads_behind(balancer)).unwrap_or_default();
        let listener = active.fetch_listener(clients, self.names.0, deadline).await;
        let health = listener.zip(active.health_path()).zip(standby).map(|(((scheme, port), path), standby)| {
            let port = if [80, 443].contains(&port) { String::new() } else { format!(":{port}") };
            let url = quoted(&format!("{scheme}://{record}{port}{path}"));
            format!("{{ url = {url}, connect_to = {} }}", by_region(self.names, (&active.dns_name, &standby.dns_name)))
        });
        EntryPoint {
            balancer: active.dns_name.clone(),
            names: vec![record.to_owned()],
            standby_stack: standby.and_then(|balancer| balancer.identity.stack.clone()),
            health,
            parts: own.iter().map(|workload| self.compute_part(workload, &own, &others)).collect(),
        }
    }

    fn compute_part<'a>(&self, workload: &Workload, peers: &[&'a Workload], others: &[&'a Workload]) -> DiscoveredPart {
        let of_same_kind = |all: &[&'a Workload]| -> Vec<&'a Workload> {
            all.iter().copied().filter(|other| other.cluster.is_some() == workload.cluster.is_some()).collect()
        };
        let identities =
            |all: &[&'a Workload]| -> Vec<&'a Identity> { all.iter().map(|other| &other.identity).collect() };
        let (peers, others) = (of_same_kind(peers), of_same_kind(others));
        let found = workload.identity.find_counterpart(&identities(&peers), &identities(&others), self.names);
        let other = found.map(|position| others[position]);
        let name = &workload.identity.name;
        let names = by_region(self.names, (name, other.map_or(UNKNOWN, |other| &other.identity.name)));
        let size = other.map_or(1, |other| other.size);
        let part = match &workload.cluster {
            None => DiscoveredPart::new("compute.autoscaling", name, format!("group = {names}, standby = {size}")),
            Some(cluster) => {
                let clusters = by_region(
                    self.names,
                    (cluster, other.and_then(|other| other.cluster.as_deref()).unwrap_or(UNKNOWN)),
                );
                let entries = format!("cluster = {clusters}, service = {names}, standby = {size}");
                DiscoveredPart::new("compute.ecs", &format!("{cluster}/{name}"), entries)
            }
        };
        DiscoveredPart {
            question: other.is_none().then(|| format!("What does the work of {name} in {}?", self.names.1)),
            ..part
        }
    }
}
