//! Follows the roles of targets, as the daemon does: probes move to other servers, and plans are loaded again.

use std::collections::BTreeMap;

use super::databases::Databases;
use super::server::ServerId;
use super::targets::Targets;
use crate::config::Loaded;
use crate::config::load::RoleSource;
use crate::simulation::model::ProbeTraits;
use crate::simulation::script::TargetState;
use kernel::model::execution::target::PRIMARY;
use kernel::model::{Assignments, ProbeName, RegionName, Settings, TargetRole};

/// The roles that the simulated daemon has loaded.
#[derive(Clone, Debug, Default)]
pub(super) struct Roles {
    /// The roles that runs have changed.
    stored: Assignments,
    /// The role that each probe watches, once the configuration has been loaded again.
    probes: BTreeMap<ProbeName, TargetRole>,
    /// The present region of each probe that follows a service, likewise.
    regions: BTreeMap<ProbeName, RegionName>,
    /// The simulated server of each target and address.
    servers: BTreeMap<(String, String), ServerId>,
}

fn split(role: &TargetRole) -> (&str, &str) {
    role.as_str().split_once('.').unwrap_or_default()
}

impl Roles {
    /// Returns the probes that are in a place now. `configured` are those that start there.
    pub(super) fn probes_in(&self, place: &str, configured: &[ProbeName]) -> Vec<ProbeName> {
        let fixed = configured.iter().filter(|probe| !self.regions.contains_key(*probe));
        let moving = self.regions.iter().filter(|(_, region)| region.as_str() == place).map(|(probe, _)| probe);
        fixed.chain(moving).cloned().collect()
    }

    /// Moves the probes to the servers in `stored`. Returns the new settings, if a role has changed.
    pub(super) fn follow(
        &mut self,
        source: &RoleSource,
        stored: Assignments,
        settings: &Settings,
        targets: &mut Targets,
        databases: &mut Databases,
    ) -> Option<Settings> {
        if stored == self.stored {
            return None;
        }
        let former = std::mem::replace(&mut self.stored, stored);
        let loaded = source.load(&self.stored).ok()?;
        let key = |roles: &Assignments, role: &TargetRole| {
            let server = roles.get(role).or_else(|| source.roles.servers.get(role));
            (split(role).0.to_owned(), server.map(|server| server.address.clone()).unwrap_or_default())
        };
        let mut moved = Vec::new();
        for (probe, role) in &loaded.role_source.as_ref()?.roles.probes {
            let former_role = self.probes.insert(probe.clone(), role.clone());
            let former_role = former_role.as_ref().or(source.roles.probes.get(probe)).unwrap_or(role);
            let server = databases.behind(probe);
            self.servers.extend(server.map(|server| (key(&former, former_role), server)));
            if key(&former, former_role) != key(&self.stored, role) {
                let is_main = server.is_some_and(|server| databases.probe_of(server) == Some(probe));
                moved.push((probe, role, server, is_main && former_role == role));
            }
        }
        for (probe, role, former, is_main) in moved {
            // A server that is down stays down, whichever probe watches it.
            targets.set(probe, TargetState::Up, None);
            let Some(former) = former else { continue };
            let known = self.servers.entry(key(&self.stored, role));
            let server = *known.or_insert_with(|| databases.create(former, split(role).1 == PRIMARY));
            let found = loaded.probes.iter().find(|found| found.name == *probe);
            let address = found.and_then(|found| ProbeTraits::new(&found.config(&loaded.additions)).address);
            databases.point(probe, server, address, is_main);
        }
        for probe in &source.roles.moving_probes {
            let region = loaded.settings.probe(probe).and_then(|probe| probe.region.clone());
            self.regions.extend(region.map(|region| (probe.clone(), region)));
        }
        self.probes.keys().for_each(|probe| databases.take_over_unwatched(probe));
        Some(with_new_servers(settings.clone(), &loaded))
    }
}

/// Replaces what depends on roles. The rest stays as the simulation has adapted it.
fn with_new_servers(mut settings: Settings, loaded: &Loaded) -> Settings {
    for plan in &mut settings.plans {
        if let Some(new) = loaded.settings.plan(&plan.name) {
            plan.clone_from(new);
        }
    }
    for drill in &mut settings.drills.all {
        if let Some(new) = loaded.settings.drills.find(&drill.plan.name, &drill.terms.target) {
            drill.plan.clone_from(&new.plan);
        }
    }
    for probe in &mut settings.probes {
        if let Some(new) = loaded.settings.probe(&probe.name) {
            probe.target.clone_from(&new.target);
            probe.region.clone_from(&new.region);
        }
    }
    settings
}
