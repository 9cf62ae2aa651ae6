//! Writes the values of a target into the parameters of an action, a probe or a receiver.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};

use super::lookup::{Lookup, Named};
use super::target::{NETWORK_KEYS, Role, TargetServer};
use crate::config::expand::aws_role;
use crate::config::lists::table_keys;
use kernel::model::execution::reference::is_target_field;
use kernel::model::execution::target::PRIMARY;
use providers::registry::actions::AWS_FAMILIES;
use providers::registry::actions::server_uses;
use providers::sdk::action::server_use::{Backup, ServerUse};
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::diagnostics::suggest;
use providers::sdk::config::path::Path;
use providers::sdk::net::url_host::with_host;

/// The parameters of `kubernetes.*` that are written `NAMESPACE/NAME`.
const NAMESPACED_KEYS: [&str; 7] =
    ["deployment", "deployments", "statefulset", "rollout", "secret", "cron_job", "cronjob"];
/// The values that a server has.
const SERVER_FIELDS: [&str; 6] = ["url", "host", "port", "address", "instance", "region"];
/// Separates the name of a restored instance from its number.
const RESTORED: &str = "-restored-";

/// The parameters of one action, probe or receiver.
pub(super) struct Site<'a> {
    /// `postgres.promote`, `rds` or `email`.
    pub(super) kind: &'a str,
    /// The keys that lead to them in the schema.
    pub(super) schema: &'a [&'a str],
    pub(super) at: Path,
}

/// Fills in parameters, and remembers which keys were of use.
#[derive(Debug, Default)]
pub(super) struct Filler {
    /// The keys that each kind takes.
    accepted: BTreeMap<String, BTreeSet<String>>,
    /// The keys that something has taken, or could have.
    pub(super) known: BTreeSet<String>,
}

impl Filler {
    /// Replaces `target` with its values, unless the kind has such a parameter of its own. Returns the target, and the
    /// AWS identity, which belongs in the table around the parameters.
    pub(super) fn fill_named<'a>(
        &mut self,
        parameters: &mut Value,
        site: &Site<'_>,
        lookup: &mut Lookup<'a>,
        report: &mut Report<'_>,
    ) -> Option<(Named<'a>, Map<String, Value>)> {
        let parameters = parameters.as_object_mut().filter(|parameters| parameters.contains_key("target"))?;
        let accepted = self.accepted(site);
        if accepted.is_empty() || accepted.contains("target") {
            return None;
        }
        let Some(named) = lookup.find(&parameters.remove("target")?, &site.at.key("target"), report) else {
            report.set_broken(&site.at);
            return None;
        };
        let identity = self.fill(parameters, site, &named, lookup, report);
        Some((named, identity))
    }

    fn accepted(&mut self, site: &Site<'_>) -> &BTreeSet<String> {
        self.accepted.entry(site.schema.join(".")).or_insert_with(|| table_keys(site.schema))
    }

    /// Adds what the parameters lack, and returns the AWS identity.
    pub(super) fn fill(
        &mut self,
        parameters: &mut Map<String, Value>,
        site: &Site<'_>,
        named: &Named<'_>,
        lookup: &mut Lookup<'_>,
        report: &mut Report<'_>,
    ) -> Map<String, Value> {
        let accepted = self.accepted(site).clone();
        self.known.extend(accepted.iter().cloned());
        let keys = named.target.keys_for(named.server.as_ref());
        let mut values: BTreeMap<&str, Value> = keys.iter().map(|(key, (value, _))| (*key, (*value).clone())).collect();
        let family = site.kind.split('.').next().unwrap_or_default();
        if let Some(namespace) = values.remove("namespace")
            && family == "kubernetes"
        {
            self.known.insert("namespace".into());
            if !qualify_names(parameters, &namespace) {
                values.insert("namespace", namespace);
            }
        }
        if named.server.is_some() {
            add_server_values(&mut values, parameters, site, named, lookup, report);
        }
        if accepted.contains("settings") {
            let settings = parameters.entry("settings").or_insert_with(|| json!({}));
            for key in NETWORK_KEYS {
                if let (Some(settings), Some(value)) = (settings.as_object_mut(), values.get(key)) {
                    settings.entry(key).or_insert_with(|| value.clone());
                }
            }
        }
        let is_aws = AWS_FAMILIES.contains(family) || (accepted.contains("region") && site.kind != "agent");
        let identity: Map<_, _> = if is_aws {
            aws_role::KEYS.into_iter().filter_map(|key| Some((key.to_owned(), values.remove(key)?))).collect()
        } else {
            Map::new()
        };
        values.retain(|key, _| accepted.contains(*key));
        if values.is_empty() && identity.is_empty() && !(family == "kubernetes" && keys.contains_key("namespace")) {
            let message = format!("the target `{}` has nothing that `{}` takes", named.target.name, site.kind);
            report.error("wrong_target", &site.at.key("target"), message, "name another target, or leave it out");
            report.set_broken(&site.at);
        }
        for (key, value) in values {
            if !parameters.contains_key(key) {
                parameters.insert(key.to_owned(), value);
                let source = keys.get(key).map_or_else(|| site.at.key("target"), |(_, source)| source.clone());
                report.alias(site.at.key(key), source);
            }
        }
        identity
    }

    /// Replaces each `{ target = "…", field = "…" }` at or below `value`.
    pub(super) fn replace_fields(
        &mut self,
        value: &mut Value,
        at: &Path,
        lookup: &mut Lookup<'_>,
        report: &mut Report<'_>,
    ) {
        if !lookup.has_targets() {
            return;
        }
        let is_field = is_target_field(value);
        match value {
            Value::Object(table) if is_field => {
                let name = table["field"].as_str().unwrap_or_default().to_owned();
                let named = lookup.find(&table["target"], &at.key("target"), report);
                *value = named.and_then(|named| required_field(&named, &name, at, report)).unwrap_or_else(|| {
                    report.set_broken(at);
                    "invalid".into()
                });
                self.known.insert(name);
            }
            Value::Object(table) => {
                for (key, inner) in table.iter_mut().filter(|(_, inner)| inner.is_object() || inner.is_array()) {
                    self.replace_fields(inner, &at.key(key), lookup, report);
                }
            }
            Value::Array(items) => {
                for (index, item) in items.iter_mut().enumerate() {
                    self.replace_fields(item, &at.index(index), lookup, report);
                }
            }
            _ => {}
        }
    }
}

/// Puts the namespace before each name that has none. Returns false if the parameters name no object.
fn qualify_names(parameters: &mut Map<String, Value>, namespace: &Value) -> bool {
    let qualify = |name: &mut Value| match (name.as_str(), namespace.as_str()) {
        (Some(text), _) if text.contains('/') => {}
        (Some(text), Some(namespace)) => *name = format!("{namespace}/{text}").into(),
        _ if name.to_string().contains('/') => {}
        _ => *name = json!({ "join": [namespace, "/", name.clone()] }),
    };
    let mut has_name = false;
    for (_, value) in parameters.iter_mut().filter(|(key, _)| NAMESPACED_KEYS.contains(&key.as_str())) {
        has_name = true;
        match value {
            Value::Array(names) => names.iter_mut().for_each(qualify),
            name => qualify(name),
        }
    }
    has_name
}

/// Adds the values of a server, under the keys that mean them for this kind.
fn add_server_values(
    values: &mut BTreeMap<&str, Value>,
    written: &Map<String, Value>,
    site: &Site<'_>,
    named: &Named<'_>,
    lookup: &mut Lookup<'_>,
    report: &mut Report<'_>,
) {
    let (kind, uses) = (site.kind, server_uses(site.kind));
    let takes_host = !uses.contains(&ServerUse::CallsOtherHost);
    let fields = SERVER_FIELDS.into_iter().filter(|key| *key != "port" && (*key != "host" || takes_host));
    values.extend(fields.filter_map(|key| Some((key, field(named, key)?))));
    let is_cluster = kind == "aurora" || uses.contains(&ServerUse::NamesCluster);
    let own_key = if is_cluster { "cluster" } else { "instance" };
    let is_cluster_probe = kind == "rds" && (written.contains_key("cluster") || values.contains_key("cluster"));
    let removed = values.remove("instance");
    let instance = if is_cluster_probe { None } else { removed };
    if restored_backup(kind).is_some_and(|backup| backup != Backup::Dump) {
        let has_source = written.get("snapshot").is_none_or(|snapshot| snapshot == "newest");
        let has_source = has_source && !written.contains_key("automated_backup");
        values.extend(instance.as_ref().map(|source| (own_key, restored_name(source))));
        if has_source {
            values.extend(instance.map(|source| ("source", source)));
        }
        return;
    }
    values.extend(instance.map(|instance| (own_key, instance)));
    if is_promotion(kind) {
        values.entry("service").or_insert_with(|| named.target.written_name().into());
    }
    let source = uses.iter().find_map(|own| match own {
        ServerUse::SourceUrl(key) => Some((*key, "url")),
        ServerUse::SourceInstance(key) => Some((*key, "instance")),
        _ => None,
    });
    let Some((key, name)) = source else { return };
    if named.role != PRIMARY && !written.contains_key(key) {
        let server = lookup.server(named.target, PRIMARY, &site.at.key("target"), report);
        let region = |server: &Option<TargetServer>| server.as_ref().and_then(|server| server.region.clone());
        // A source in another region is named by its ARN.
        let is_known = server.is_some()
            && (!uses.contains(&ServerUse::NeedsLocalSource) || region(&server) == region(&named.server));
        let primary = Named { server, ..named.clone() };
        if is_known {
            values.extend(field(&primary, name).map(|value| (key, value)));
        }
    }
}

/// True for the actions after which the server that they name is the primary.
pub(super) fn is_promotion(kind: &str) -> bool {
    server_uses(kind).contains(&ServerUse::Promotes)
}

pub(super) fn is_fence(kind: &str) -> bool {
    server_uses(kind).contains(&ServerUse::Fences)
}

/// Returns what the action restores, if its copy can take the primary's place.
pub(super) fn restored_backup(kind: &str) -> Option<Backup> {
    server_uses(kind).iter().find_map(|own| match own {
        ServerUse::Restores(backup) => Some(*backup),
        _ => None,
    })
}

/// Returns the default name of a restored copy: `shop-restored-1` for `shop`, and `shop-restored-2` for that.
fn restored_name(source: &Value) -> Value {
    let Some(name) = source.as_str() else { return json!({ "join": [source, RESTORED, "1"] }) };
    let numbered = name.rsplit_once(RESTORED).and_then(|(base, number)| Some((base, number.parse::<u16>().ok()?)));
    let (base, number) = numbered.unwrap_or((name, 0));
    format!("{base}{RESTORED}{}", u32::from(number) + 1).into()
}

/// Returns one value of a target or of its server.
pub(super) fn field(named: &Named<'_>, name: &str) -> Option<Value> {
    let keys = named.target.keys_for(named.server.as_ref());
    let written = keys.get(name).map(|(value, _)| (*value).clone());
    let Some(server) = &named.server else { return written };
    match name {
        "url" => written.map(|url| {
            let plain = url.as_str().zip(server.address.as_str()).and_then(|(url, host)| with_host(url, host).ok());
            plain.map_or_else(|| json!({ "at": { "url": url, "host": server.address } }), Value::from)
        }),
        "host" => Some(server.host.clone()),
        "address" => Some(server.address.clone()),
        "port" => server.port.clone().or(written),
        "instance" => named.target.identifier(server).or(server.instance.as_ref()).cloned(),
        "region" => server.region.as_deref().map(Value::from),
        _ => written,
    }
}

fn required_field(named: &Named<'_>, name: &str, at: &Path, report: &mut Report<'_>) -> Option<Value> {
    let value = field(named, name);
    if value.is_none() {
        let keys = named.target.keys_for(named.server.as_ref());
        let own = SERVER_FIELDS.into_iter().filter(|key| named.server.is_some() && field(named, key).is_some());
        let fields: BTreeSet<&str> = keys.into_keys().chain(own).collect();
        let message = format!("the target `{}` has no `{name}`", named.target.name);
        report.error("unknown_name", &at.key("field"), message, suggest::fix(name, "field", fields));
    } else if let Some(role) = role_without(named, name) {
        let message =
            format!("{} has no `{name}`, and a run can give its server this role", named.target.role_name(role));
        report.warn_at_key("role_lacks_field", &at.key("field"), message, "name a field that every server has");
    }
    value
}

/// Returns a role of the target whose server lacks the field.
fn role_without<'a>(named: &Named<'a>, name: &str) -> Option<&'a str> {
    let lacks_field = |role: &Role| {
        let server = TargetServer::at(&role.current.address.as_str().into(), role.current.region.clone());
        field(&Named { server: Some(server), ..named.clone() }, name).is_none()
    };
    named.target.roles.iter().find(|(_, role)| lacks_field(role)).map(|(role, _)| role.as_str())
}
