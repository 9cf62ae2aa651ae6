//! What each probe watches.

use std::collections::HashMap;

use super::services::{RecordId, Service};
use crate::config::expand::regional::part_probe;
use crate::simulation::model::{Model, ProbeTraits};
use kernel::model::{ProbeName, RegionName, Settings};

#[derive(Clone, Copy, Debug)]
pub(super) enum Subject {
    Application {
        service: usize,
        region: usize,
    },
    /// Whether one of the service's compute parts runs.
    Process {
        service: usize,
        region: usize,
        process: usize,
    },
    /// Whether a record of the service leads to the region.
    Traffic {
        record: RecordId,
        service: usize,
        region: usize,
    },
    /// A database, or a target of which the world knows nothing.
    Other,
}

/// What a probe watches.
#[derive(Clone, Debug)]
pub(super) struct Watched<'a> {
    pub(super) subject: Subject,
    pub(super) region: Option<RegionName>,
    pub(super) traits: Option<&'a ProbeTraits>,
}

/// Returns what each probe watches, in the order of the settings.
pub(super) fn watched<'a>(model: &'a Model, settings: &Settings, services: &[Service]) -> Vec<Watched<'a>> {
    let mut subjects = HashMap::new();
    for (service, own) in services.iter().enumerate() {
        let placement = settings.service(&own.name).and_then(|own| own.placement.as_ref());
        for (region, application) in own.applications.iter().enumerate() {
            if let Some(probe) = &application.health {
                subjects.insert(probe.clone(), Subject::Application { service, region });
            }
            if let Some(probe) = placement.and_then(|placement| placement.traffic_probes.get(&application.region))
                && let Some(record) = own.probed_record
            {
                subjects.insert(probe.clone(), Subject::Traffic { record, service, region });
            }
            let probe = |label: &str| ProbeName::new(part_probe(own.name.as_str(), label, application.region.as_str()));
            for (label, &record) in &own.records {
                subjects.insert(probe(label), Subject::Traffic { record, service, region });
            }
            for (process, part) in application.processes.iter().enumerate() {
                subjects.insert(probe(&part.label), Subject::Process { service, region, process });
            }
        }
    }
    let watched = settings.probes.iter().map(|probe| Watched {
        subject: subjects.get(&probe.name).copied().unwrap_or(Subject::Other),
        region: probe.region.clone(),
        traits: model.traits.get(&probe.name),
    });
    watched.collect()
}
