//! What a declared service consists of. Its probes and plans no longer show that, and a simulation needs it.

use std::collections::BTreeMap;

use super::compute::Workloads;
use super::parts::{DeclaredPart, Move};
use super::service::Service;
use crate::config::expand::regional::part_probe;
use kernel::model::{ProbeName, RegionName, ServiceName};
use providers::sdk::part::{Purpose, Tier};

/// The parts of each declared service that has one active region.
pub(crate) type Outlines = BTreeMap<ServiceName, Vec<PartOutline>>;

#[derive(Clone, Debug)]
pub(crate) struct PartOutline {
    /// The key of the part's table, such as `postgres`.
    pub(crate) kind: &'static str,
    /// The end of the names of its steps.
    pub(crate) label: String,
    pub(crate) role: PartRole,
}

#[derive(Clone, Debug)]
pub(crate) enum PartRole {
    Health,
    Database {
        is_optional: bool,
        /// The label of the record by which the application finds it.
        record: Option<String>,
    },
    Compute {
        serves_clients: bool,
        /// The regions in which nothing runs while they are standbys.
        idle_in: Vec<RegionName>,
    },
    Traffic,
}

impl PartOutline {
    /// Returns the name that the part's probe has, if there is one.
    pub(crate) fn probe(&self, service: &ServiceName, region: &RegionName) -> ProbeName {
        ProbeName::new(part_probe(service.as_str(), &self.label, region.as_str()))
    }

    /// The same for the probe that shows the return of a lost region.
    pub(crate) fn return_probe(&self, service: &ServiceName, region: &RegionName) -> ProbeName {
        ProbeName::new(super::parts::return_probe_name(service.as_str(), &self.label, region.as_str()))
    }
}

pub(super) fn outline(service: &Service<'_>) -> Vec<PartOutline> {
    let describe = |part: &DeclaredPart| PartOutline {
        kind: part.kind.name,
        label: part.label.clone(),
        role: role(service, part),
    };
    let mut parts: Vec<PartOutline> = service.parts.iter().map(describe).collect();
    if service.declaration.health.is_some() {
        parts.push(PartOutline { kind: "health", label: "health".to_owned(), role: PartRole::Health });
    }
    parts.shrink_to_fit();
    parts
}

fn role(service: &Service<'_>, part: &DeclaredPart) -> PartRole {
    match part.kind.tier {
        Tier::Database => PartRole::Database {
            is_optional: part.is_optional,
            record: part.record.as_ref().map(|record| record.label.clone()),
        },
        Tier::Compute => {
            let background = Workloads::of(service, Move { purpose: Purpose::Failover, from: 0, to: 1 }).background;
            let idle = service.regions().iter().enumerate().filter(|(index, _)| part.is_idle_as_standby(*index));
            PartRole::Compute {
                serves_clients: background.iter().all(|other| other.label != part.label),
                idle_in: idle.map(|(_, region)| region.as_str().into()).collect(),
            }
        }
        Tier::Traffic => PartRole::Traffic,
    }
}
