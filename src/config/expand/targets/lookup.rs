//! Finds the target and the server that a name such as `ledger.standby` means at one place of the configuration.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use super::follow::Direction;
use super::target::{Following, Target, TargetServer};
use kernel::model::RoleServer;
use kernel::model::execution::target::{PRIMARY, region_role};
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::diagnostics::suggest;
use providers::sdk::config::path::Path;

/// The targets, by name.
pub(super) type Targets = BTreeMap<String, Target>;

/// Returns the target of this name, once for each region if it follows a service.
pub(super) fn in_all_regions<'a>(targets: &'a Targets, name: &str) -> impl Iterator<Item = &'a Target> + use<'a> {
    let prefix = format!("{name}@");
    let regional = targets.range(prefix.clone()..).take_while(move |(other, _)| other.starts_with(&prefix));
    targets.get(name).into_iter().chain(regional.map(|(_, target)| target))
}

/// The servers that have roles of a target once a step is done.
#[derive(Clone, Debug)]
pub(super) struct Change {
    pub(super) step: String,
    pub(super) target: String,
    pub(super) servers: Vec<(String, TargetServer)>,
}

/// A target, or one of its servers.
#[derive(Clone, Debug)]
pub(super) struct Named<'a> {
    pub(super) target: &'a Target,
    pub(super) role: String,
    /// `None` if the target has no servers.
    pub(super) server: Option<TargetServer>,
}

/// The targets as one probe, receiver or step sees them.
#[derive(Debug)]
pub(super) struct Lookup<'a> {
    targets: &'a Targets,
    /// The stand-ins of a drill.
    pub(super) stand_ins: Option<&'a Map<String, Value>>,
    /// The changes of the steps before this one, in order, each with true if it is certain to be made.
    pub(super) changes: Vec<(Change, bool)>,
    /// The targets and roles that were looked up.
    pub(super) used: BTreeSet<(String, String)>,
    /// The steps that are taken to have changed these roles.
    pub(super) assumed: BTreeSet<String>,
    /// The direction of the step's plan, if it has one.
    pub(super) direction: Option<&'a Direction>,
    /// The services whose active region has chosen a target.
    pub(super) followed: BTreeMap<&'a str, &'a Following>,
}

impl<'a> Lookup<'a> {
    pub(super) fn new(targets: &'a Targets) -> Self {
        Self {
            targets,
            stand_ins: None,
            changes: Vec::new(),
            used: BTreeSet::new(),
            assumed: BTreeSet::new(),
            direction: None,
            followed: BTreeMap::new(),
        }
    }

    pub(super) fn has_targets(&self) -> bool {
        !self.targets.is_empty()
    }

    /// Looks up `TARGET` or `TARGET.ROLE`, which is written at `at`.
    pub(super) fn find(&mut self, name: &Value, at: &Path, report: &mut Report<'_>) -> Option<Named<'a>> {
        let (target, role) = self.parse(name, at, report)?;
        let server = if target.roles.is_empty() { None } else { Some(self.server(target, &role, at, report)?) };
        Some(Named { target, role, server })
    }

    /// Returns the target and the role that a name means, without the server that has it.
    pub(super) fn parse(&mut self, name: &Value, at: &Path, report: &mut Report<'_>) -> Option<(&'a Target, String)> {
        let Some(name) = name.as_str() else {
            let fix = "write its name in quotes; for a choice, write one step for each target, with `when`";
            report.error("wrong_value", at, "a target must be known before a run", fix);
            return None;
        };
        let (name, role) = name.split_once('.').map_or((name, None), |(name, role)| (name, Some(role)));
        let target = self.select(name, at, report)?;
        match role {
            Some(role) if !target.roles.contains_key(role) => {
                let fix = match suggest::nearest(role, target.roles.keys().map(String::as_str)) {
                    Some(nearest) => format!("did you mean `{name}.{nearest}`?"),
                    None => format!("add `servers.{role} = \"HOST\"` to [targets.{name}]"),
                };
                report.error("unknown_name", at, format!("the target `{name}` has no role `{role}`"), fix);
                None
            }
            role => Some((target, role.unwrap_or(PRIMARY).to_owned())),
        }
    }

    /// Returns the target that `NAME` or `NAME@REGION` means here.
    fn select(&mut self, name: &str, at: &Path, report: &mut Report<'_>) -> Option<&'a Target> {
        let (name, region) = name.split_once('@').map_or((name, None), |(name, region)| (name, Some(region)));
        let stand_in = self.stand_ins.and_then(|stand_ins| stand_ins.get(name)?.as_str());
        let name = stand_in.unwrap_or(name);
        for target in in_all_regions(self.targets, name) {
            let Some(following) = &target.following else {
                if region.is_none() || stand_in.is_some() {
                    return Some(target);
                }
                continue;
            };
            let direction = self.direction.filter(|direction| direction.service == following.service);
            match region.or(direction.map(|direction| direction.active.as_str())) {
                Some(region) if region == following.region => return Some(target),
                None if following.is_active => {
                    self.followed.insert(&following.service, following);
                    return Some(target);
                }
                _ => {}
            }
        }
        // The mistake in its table has been reported.
        if !report.is_broken(&Path::from_keys(&["targets", name])) {
            self.report_unknown(name, region, at, report);
        }
        None
    }

    fn report_unknown(&self, name: &str, region: Option<&str>, at: &Path, report: &mut Report<'_>) {
        let (name, known): (String, BTreeSet<&str>) = match region {
            Some(region) => (format!("{name}@{region}"), self.targets.keys().map(String::as_str).collect()),
            None => (name.to_owned(), self.targets.values().map(Target::written_name).collect()),
        };
        let fix = if known.is_empty() { format!("add [targets.{name}]") } else { suggest::fix(&name, "target", known) };
        report.error("unknown_name", at, format!("there is no target `{name}`"), fix);
    }

    /// Records that a step depends on the primaries of its service, in both regions of its plan. The parts of the
    /// service have written their addresses into it.
    pub(super) fn use_primaries_of_service(&mut self) {
        let Some(Direction { service, active, other }) = self.direction else { return };
        for target in self.targets.values().filter(|target| target.follows(service) && !target.roles.is_empty()) {
            if target.following.as_ref().is_some_and(|own| own.region == *active || own.region == *other) {
                self.used.insert((target.name.clone(), PRIMARY.to_owned()));
            }
        }
    }

    /// Returns the server that has a role here.
    pub(super) fn server(
        &mut self,
        target: &Target,
        role: &str,
        at: &Path,
        report: &mut Report<'_>,
    ) -> Option<TargetServer> {
        let Some(current) = target.roles.get(role).map(|role| &role.current) else {
            let fix = format!("add `servers.{role} = \"HOST\"` to [targets.{}]", target.written_name());
            report.error("unknown_name", at, format!("the target `{}` has no role `{role}`", target.name), fix);
            return None;
        };
        self.used.insert((target.name.clone(), role.to_owned()));
        let mut server = TargetServer::at(&current.address.as_str().into(), current.region.clone());
        let (mut depends_on, mut is_alternative) = (None, false);
        for (change, is_certain) in self.changes.iter().filter(|(change, _)| change.target == target.name) {
            let Some((_, new)) = change.servers.iter().find(|(changed, _)| changed == role) else { continue };
            if *is_certain {
                self.assumed.insert(change.step.clone());
            }
            let is_created = !new.created_by.is_empty();
            // Of several restores, the one that ran counts. If none ran, the step fails for want of an output.
            if !is_certain && is_alternative && is_created && new.region == server.region {
                let steps = [new.created_by.clone(), server.created_by].concat();
                let has_instance = new.instance.is_some() && server.instance.is_some();
                (server, depends_on) = (TargetServer::created(steps, has_instance, new.region.clone()), None);
            } else {
                (server, depends_on) = (new.clone(), (!is_certain).then_some(&change.step));
                is_alternative = !is_certain && is_created;
            }
        }
        let Some(step) = depends_on else { return Some(server) };
        let message =
            format!("`{step}` may be skipped or fail, so it is not known which server is {}", target.role_name(role));
        let fix = format!("add `when = {{ step = \"{step}\", ended = \"done\" }}` to this step");
        report.error("role_not_known", at, message, fix);
        None
    }

    /// Returns the roles that were looked up, with the servers that have them when a plan starts.
    pub(super) fn uses(&self) -> Vec<RoleServer> {
        let initial = |(target, role): &(String, String)| {
            let target = self.targets.get(target)?;
            let current = target.roles.get(role)?.current.clone();
            let (configured, address, region) = (current.configured, current.address.into(), current.region);
            Some(RoleServer { role: target.role_name(role), configured, address, region })
        };
        let regions = self.followed.values().map(|following| RoleServer {
            role: region_role(&following.service),
            configured: following.first.clone(),
            address: following.region.as_str().into(),
            region: None,
        });
        regions.chain(self.used.iter().filter_map(initial)).collect()
    }
}
