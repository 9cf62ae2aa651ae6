//! Tells the timeouts of probes that the user has set from those that failoverd has chosen.

use std::collections::HashSet;

use super::expand::PartRole;
use super::{Loaded, LoadedProbe};
use kernel::model::ProbeName;
use providers::sdk::prober::TimeLimit;

impl Loaded {
    /// Returns what the timeout of each of [`Self::probes`] limits.
    pub(crate) fn time_limits(&self) -> Vec<TimeLimit> {
        let generated = self.part_probes();
        let is_set_by_user = |probe: &LoadedProbe| {
            let own = match self.file.probes.get(probe.name.as_str()) {
                Some(table) => table.timeout,
                None => self.file.anchors.as_ref().and_then(|anchors| anchors.timeout),
            };
            if own.is_some() { !generated.contains(&probe.name) } else { self.is_probe_timeout_set }
        };
        let limit = |probe| if is_set_by_user(probe) { TimeLimit::Total } else { TimeLimit::WithoutDistance };
        self.probes.iter().map(limit).collect()
    }

    /// Returns the probes that the databases and the traffic of declared services have generated.
    fn part_probes(&self) -> HashSet<ProbeName> {
        let mut probes = HashSet::new();
        for scenario in &self.settings.scenarios {
            let service = &scenario.service;
            let Some((parts, regions)) = self.outlines.get(service).zip(scenario.regions.as_ref()) else { continue };
            for part in parts.iter().filter(|part| matches!(part.role, PartRole::Database { .. } | PartRole::Traffic)) {
                probes.extend([part.probe(service, &regions.from), part.return_probe(service, &regions.from)]);
            }
        }
        probes
    }
}
