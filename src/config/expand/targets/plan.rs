//! Fills targets into the steps of a plan. Each step sees the roles as the steps before it leave them.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};

use super::fill::{Filler, Site, field, is_fence, is_promotion, restored_backup};
use super::follow::Direction;
use super::lookup::{Change, Lookup, Named, Targets};
use super::order::{ancestors, is_conditional, is_done_before, is_listed};
use super::restore::Restore;
use super::target::{Target, TargetServer};
use kernel::model::execution::target::{PRIMARY, split_address};
use kernel::model::{RoleServer, StepRoles};
use providers::registry::actions::{action_families, find_kind};
use providers::sdk::action::server_use::Backup;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::path::Path;

/// The keys of a `switch` that is a step of its own, and of one that belongs to a restore.
const SWITCH_KEYS: [&str; 4] = ["target", "to", "host", "region"];
const RESTORE_KEYS: [&str; 3] = ["check", "confirm", "fence"];

/// A target, and the new server of each role that changes.
type NewServers<'a> = (&'a Target, Vec<(String, TargetServer)>);

/// Expands the steps of one plan.
pub(super) struct PlanExpander<'a> {
    pub(super) targets: &'a Targets,
    /// The path of the plan's steps.
    pub(super) at: Path,
    /// The drill's table, or null for a real plan.
    pub(super) drill: &'a Value,
    pub(super) direction: Option<&'a Direction>,
}

/// The action of a step.
struct Action<'a> {
    kind: String,
    /// The target that it names.
    named: Option<Named<'a>>,
    /// True if the step names a server itself, as the stand-in of a drill may.
    is_redirected: bool,
    region: Option<String>,
}

/// Returns the family and the verb of a step's action, and its parameters.
fn action_of(step: &Value) -> Option<(&'static str, &String, &Value)> {
    action_families().iter().find_map(|family| {
        let (verb, parameters) = step.get(*family)?.as_object()?.iter().next()?;
        Some((*family, verb, parameters))
    })
}

fn may_change_roles(step: &Value) -> bool {
    let promotes = action_of(step).is_some_and(|(family, verb, parameters)| {
        parameters.get("target").is_some() && is_promotion(&format!("{family}.{verb}"))
    });
    promotes || step.get("switch").is_some() || step.get("becomes").is_some()
}

impl<'a> PlanExpander<'a> {
    /// Expands `steps`, and adds new ones to `order`. Returns the changes of roles.
    pub(super) fn expand(
        &self,
        steps: &mut Map<String, Value>,
        order: &mut Vec<String>,
        filler: &mut Filler,
        report: &mut Report<'_>,
    ) -> Vec<Change> {
        let has_changes = steps.values().any(may_change_roles);
        let written = if has_changes { steps.clone() } else { Map::new() };
        let before: BTreeMap<&String, BTreeSet<String>> =
            written.keys().map(|name| (name, ancestors(&written, name))).collect();
        // A step has more ancestors than any step before it.
        let mut names: Vec<String> = steps.keys().cloned().collect();
        names.sort_by_key(|name| before.get(name).map(BTreeSet::len));
        let (mut changes, mut uses) = (Vec::<Change>::new(), Vec::new());
        for name in names {
            let is_skipped = is_listed(self.drill, "skip", &name);
            let mut lookup = Lookup::new(self.targets);
            lookup.direction = self.direction;
            lookup.stand_ins = if is_skipped { None } else { self.drill["targets"].as_object() };
            for change in changes.iter().filter(|change| before[&name].contains(&change.step)) {
                let is_done = is_done_before(&change.step, &written[&change.step], &written[&name]);
                if is_done != Some(false) {
                    lookup.changes.push((change.clone(), is_done.is_some()));
                }
            }
            let Some(step) = steps.get_mut(&name).filter(|step| step.is_object()) else { continue };
            let (change, added) = self.expand_step(&name, step, &mut lookup, filler, report);
            if !added.is_empty() {
                let position = order.iter().position(|step| *step == name).unwrap_or(order.len());
                order.splice(position..position, added.iter().map(|(name, _)| name.clone()));
            }
            for (child, table) in added {
                report.alias(self.at.key(&child), self.at.key(&name));
                if steps.insert(child.clone(), table).is_some() {
                    let message = format!("`switch` adds a step `{child}`, and the plan has one already");
                    report.error("ambiguous_name", &self.at.key(&name), message, "give one of them another name");
                }
            }
            if !is_skipped {
                changes.extend(change);
                uses.push((name, lookup.used));
            }
        }
        for (name, used) in &uses {
            for change in changes.iter().filter(|change| change.step != *name) {
                let is_ordered = before[name].contains(&change.step) || before[&change.step].contains(name);
                let are_alternatives = is_conditional(&written[name]) && is_conditional(&written[&change.step]);
                let mut roles = change.servers.iter().map(|(role, _)| (change.target.clone(), role.clone()));
                if let Some((target, role)) = roles.find(|role| !is_ordered && !are_alternatives && used.contains(role))
                {
                    let message = format!("this step names {target}.{role}, which `{}` changes meanwhile", change.step);
                    let fix = format!("let it run before or after `{}`", change.step);
                    report.error_at_key("role_changes_meanwhile", &self.at.key(name), message, fix);
                }
            }
        }
        changes
    }

    fn is_primary_of_service(&self, named: &Named<'_>) -> bool {
        named.role == PRIMARY && self.direction.is_some_and(|direction| named.target.follows(&direction.service))
    }

    /// Returns the step's change of roles, and the steps that must be added before it.
    fn expand_step(
        &self,
        name: &str,
        step: &mut Value,
        lookup: &mut Lookup<'a>,
        filler: &mut Filler,
        report: &mut Report<'_>,
    ) -> (Option<Change>, Vec<(String, Value)>) {
        let at = self.at.key(name);
        filler.replace_fields(step, &at, lookup, report);
        let action = fill_action(step, &at, lookup, filler, report);
        if action.as_ref().is_some_and(|action| is_promotion(&action.kind) || is_fence(&action.kind)) {
            lookup.use_primaries_of_service();
        }
        match step.get("switch").and_then(Value::as_bool) {
            Some(true) => step["switch"] = json!({}),
            Some(false) => drop(step.as_object_mut().map(|step| step.remove("switch"))),
            None if step.get("switch").is_some_and(|switch| !switch.is_object()) => {
                let fix = "write `true` in a step that restores, or a table";
                report.error("wrong_value", &at.key("switch"), "this is no `switch`", fix);
                step.as_object_mut().map(|step| step.remove("switch"));
            }
            None => {}
        }
        let (has_switch, mut restore) = (step.get("switch").is_some(), None);
        let new = match &action {
            _ if step.get("becomes").is_some() => created_server(name, step, action.as_ref(), &at, lookup, report),
            None if has_switch => {
                step["gather"] = json!({ "of": [], "minimum": 0 });
                switched_servers(&step["switch"], &at.key("switch"), lookup, report)
            }
            Some(action) if has_switch => {
                let is_drill = !self.drill.is_null();
                restored_servers(name, &step["switch"], action, &at, lookup, report).map(|(new, copy, old)| {
                    restore = Some(Restore { name, kind: &action.kind, copy, old, is_drill });
                    new
                })
            }
            // The service's active region records this promotion.
            Some(Action { named: Some(named), .. }) if self.is_primary_of_service(named) => None,
            Some(action) if is_promotion(&action.kind) && !action.is_redirected => {
                let named = action.named.as_ref().filter(|named| named.server.is_some());
                named.and_then(|named| swap(named.target, PRIMARY, &named.role, &at, lookup, report))
            }
            Some(Action { kind, named: Some(Named { server: Some(_), .. }), .. })
                if is_promotion(kind) && self.drill.is_null() =>
            {
                let message = "this promotion names a server beside its `target`, so the roles could not follow it";
                let fix =
                    "leave out `url`, `instance` and `cluster`; for another login, give the server's table a `url`";
                report.error_at_key("bad_switch", &at, message, fix);
                None
            }
            _ => None,
        };
        let assigns = new.iter().flat_map(|(target, servers)| {
            servers.iter().filter_map(move |(role, server)| {
                let (configured, address) = (target.roles.get(role)?.configured.clone(), server.address.clone());
                Some(RoleServer { role: target.role_name(role), configured, address, region: server.region.clone() })
            })
        });
        let assigns = assigns.collect();
        if let Some((target, servers)) = &new {
            lookup.used.extend(servers.iter().map(|(role, _)| (target.name.clone(), role.clone())));
        }
        let assumes = lookup.assumed.iter().map(|step| step.as_str().into()).collect();
        let roles = StepRoles { uses: lookup.uses(), assumes, assigns, one_way: false };
        if !roles.is_empty() {
            step["roles"] = json!(roles);
        }
        let added = restore.zip(step.as_object_mut()).map(|(restore, step)| restore.expand(step));
        let change =
            new.map(|(target, servers)| Change { step: name.to_owned(), target: target.name.clone(), servers });
        (change, added.unwrap_or_default())
    }
}

/// Fills the target that a step's action names into its parameters.
fn fill_action<'a>(
    step: &mut Value,
    at: &Path,
    lookup: &mut Lookup<'a>,
    filler: &mut Filler,
    report: &mut Report<'_>,
) -> Option<Action<'a>> {
    let (family, verb) = action_of(step).map(|(family, verb, _)| (family, verb.clone()))?;
    let kind = format!("{family}.{verb}");
    let parameters = step.get_mut(family)?.get_mut(&verb)?;
    let is_redirected = ["url", "instance", "cluster"].iter().any(|key| parameters.get(*key).is_some());
    let schema = ["plans", "*", "steps", "*", family, verb.as_str()];
    let site = Site { kind: &kind, schema: &schema, at: at.key(family).key(&verb) };
    let (named, identity) = filler.fill_named(parameters, &site, lookup, report).unzip();
    let region = parameters["region"].as_str().map(str::to_owned);
    for (key, value) in identity.into_iter().flatten() {
        step.as_object_mut()?.entry(key).or_insert(value);
    }
    Some(Action { kind, named, is_redirected, region })
}

/// Returns the server that an action creates, if it has an endpoint.
fn endpoint_of(step: &str, action: &Action<'_>) -> Option<TargetServer> {
    let outputs = find_kind(&action.kind)?.outputs;
    let has = |name: &str| outputs.iter().any(|output| output.name == name);
    (has("endpoint") && has("port"))
        .then(|| TargetServer::created(vec![step.to_owned()], has("instance"), action.region.clone()))
}

/// Handles `becomes`.
fn created_server<'a>(
    name: &str,
    step: &Value,
    action: Option<&Action<'_>>,
    at: &Path,
    lookup: &mut Lookup<'a>,
    report: &mut Report<'_>,
) -> Option<NewServers<'a>> {
    let at = at.key("becomes");
    let (target, role) = lookup.parse(&step["becomes"], &at, report)?;
    let server = action.filter(|action| !is_promotion(&action.kind)).and_then(|action| endpoint_of(name, action));
    let (message, fix) = match server {
        _ if step.get("switch").is_some() => ("`switch` already makes the new server the primary", "leave one out"),
        _ if target.roles.is_empty() => ("this target has no roles", "add `servers.primary` to it"),
        Some(server) => return Some((target, vec![(role, server)])),
        None => ("this step creates no server", "give the role its host in a step with `switch`"),
    };
    report.error("bad_switch", &at, message, fix);
    None
}

/// Exchanges the servers of two roles.
fn swap<'a>(
    target: &'a Target,
    role: &str,
    other: &str,
    at: &Path,
    lookup: &mut Lookup<'_>,
    report: &mut Report<'_>,
) -> Option<NewServers<'a>> {
    if role == other {
        let message = format!("this would make {} what it is already", target.role_name(role));
        let example = target.roles.keys().find(|name| *name != role).map_or("standby", String::as_str);
        let fix = format!("name the server that takes its place: `{}`", target.role_name(example));
        report.error("bad_switch", at, message, fix);
        return None;
    }
    let (old, new) = (lookup.server(target, role, at, report)?, lookup.server(target, other, at, report)?);
    Some((target, vec![(role.to_owned(), new), (other.to_owned(), old)]))
}

/// Reports the keys of a `switch` that belong to its other form.
fn refuse_keys(switch: &Value, keys: &[&str], at: &Path, reason: &str, report: &mut Report<'_>) {
    for key in keys.iter().filter(|key| switch.get(**key).is_some()) {
        report.error_at_key("bad_switch", &at.key(key), format!("`{key}` {reason}"), "leave it out");
    }
}

/// Handles a `switch` that is a step of its own.
fn switched_servers<'a>(
    switch: &Value,
    at: &Path,
    lookup: &mut Lookup<'a>,
    report: &mut Report<'_>,
) -> Option<NewServers<'a>> {
    refuse_keys(switch, &RESTORE_KEYS, at, "is for a `switch` in a step that restores", report);
    let (Some(name), true) = (switch.get("target"), switch.get("to").is_some() != switch.get("host").is_some()) else {
        let fix = "write `{ target = \"NAME\", to = \"ROLE\" }` or `{ target = \"NAME.ROLE\", host = \"HOST\" }`";
        report.error("bad_switch", at, "this `switch` needs `target`, and one of `to` and `host`", fix);
        return None;
    };
    let (target, role) = lookup.parse(name, &at.key("target"), report)?;
    if let Some(other) = switch.get("to") {
        return swap(target, &role, other.as_str()?, &at.key("to"), lookup, report);
    }
    let host = &switch["host"];
    if !host.is_object() && host.as_str().and_then(split_address).is_none() {
        let fix = "write it like `db.example` or `db.example:5432`";
        report.error_in_secret("bad_host", &at.key("host"), "this is not a host", fix);
    }
    let former = lookup.server(target, &role, &at.key("target"), report)?;
    let region = switch["region"].as_str().map(str::to_owned).or(former.region);
    Some((target, vec![(role, TargetServer::at(host, region))]))
}

/// Handles the `switch` of a restore. Also returns the copy and the old primary.
fn restored_servers<'a>(
    name: &str,
    switch: &Value,
    action: &Action<'a>,
    step_at: &Path,
    lookup: &mut Lookup<'a>,
    report: &mut Report<'_>,
) -> Option<(NewServers<'a>, Named<'a>, Named<'a>)> {
    let at = step_at.key("switch");
    refuse_keys(switch, &SWITCH_KEYS, &at, "is for a `switch` that is a step of its own", report);
    let backup = restored_backup(&action.kind);
    let is_dump = backup == Some(Backup::Dump);
    let is_restore = if is_dump { !action.is_redirected } else { backup.is_some() };
    let Some(named) = action.named.as_ref().filter(|named| is_restore && named.server.is_some()) else {
        if !report.overlaps_unparsed(step_at) {
            let message = "`switch` needs `postgres.restore` or an `rds.restore…` whose `target` has `servers`";
            report.error("bad_switch", &at, message, "name such a target, or make `switch` a step of its own");
        }
        return None;
    };
    let target = named.target;
    let mut server = lookup.server(target, PRIMARY, &at, report)?;
    server.region = server.region.or_else(|| action.region.clone());
    let old = Named { target, role: PRIMARY.to_owned(), server: Some(server) };
    let is_unnamed = ["region", "instance"].iter().any(|key| field(&old, key).is_none());
    if is_unnamed && !is_dump && backup != Some(Backup::Cluster) && switch["fence"] != false {
        let fix = "give its table in `servers` a `region` and an `instance`, or write `switch.fence = false`";
        report.error("bad_switch", &at, "the old primary cannot be fenced, because its instance is not known", fix);
    }
    if switch.get("check").is_some() && field(&old, "url").is_none() {
        let fix = format!("add `url` to [targets.{}]", target.written_name());
        report.error("bad_switch", &at.key("check"), "`check` needs a login", fix);
    }
    if switch["fence"].as_str().is_some_and(|need| !["required", "best-effort"].contains(&need)) {
        let fix = "write `required`, `best-effort` or `false`";
        report.error("wrong_value", &at.key("fence"), "this is no kind of fence", fix);
    }
    if backup == Some(Backup::Cluster) && switch["fence"] == "required" {
        let fix = "stop the clients in an earlier step, and leave `fence` out";
        report.error("bad_switch", &at.key("fence"), "an Aurora cluster cannot be fenced", fix);
    }
    if is_dump {
        return Some((swap(target, PRIMARY, &named.role, &at, lookup, report)?, named.clone(), old));
    }
    // Later steps read the outputs of the switch, which are missing if the copy was restored but not accepted.
    let copy = Named { server: Some(endpoint_of(&Restore::first_step(name), action)?), ..named.clone() };
    Some(((target, vec![(PRIMARY.to_owned(), endpoint_of(name, action)?)]), copy, old))
}
