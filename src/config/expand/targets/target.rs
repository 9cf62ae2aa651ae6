//! Reads `[targets]`: the keys of each target, and the server that has each of its roles.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use kernel::model::execution::target::{PRIMARY, split_address};
use kernel::model::{Assignment, Assignments, TargetRole};
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::diagnostics::suggest;
use providers::sdk::config::path::Path;
use providers::sdk::config::validators::validate_name_key;

/// The keys that are valid in one region only.
pub(super) const NETWORK_KEYS: [&str; 3] = ["subnet_group", "security_groups", "parameter_group"];

/// The keys that identify one server, which no other inherits.
const IDENTIFIERS: [&str; 2] = ["instance", "cluster"];

/// A server. Its values are texts, or references if a step of the plan chooses it.
#[derive(Clone, Debug, Default)]
pub(super) struct TargetServer {
    /// `host` or `host:port`.
    pub(super) address: Value,
    pub(super) host: Value,
    pub(super) port: Option<Value>,
    /// The first label of the host name, which is the identifier of an RDS instance or cluster.
    pub(super) instance: Option<Value>,
    pub(super) region: Option<String>,
    /// The steps of which one creates it.
    pub(super) created_by: Vec<String>,
}

impl TargetServer {
    /// Returns the server at an address, which may be a reference.
    pub(super) fn at(address: &Value, region: Option<String>) -> Self {
        let Some(text) = address.as_str() else {
            return Self { address: address.clone(), host: address.clone(), region, ..Self::default() };
        };
        let (host, port) = split_address(text).unwrap_or((text, None));
        let is_ip = host.starts_with('[') || host.parse::<std::net::IpAddr>().is_ok();
        Self {
            address: address.clone(),
            host: host.into(),
            port: port.map(|port| port.to_string().into()),
            instance: if is_ip { None } else { host.split('.').next().map(Value::from) },
            region,
            created_by: Vec::new(),
        }
    }

    /// Returns the server that the first of these steps to succeed has created.
    pub(super) fn created(steps: Vec<String>, has_instance: bool, region: Option<String>) -> Self {
        let output = |name: &str| json!({ "step": steps, "output": name });
        let (host, port, instance) = (output("endpoint"), output("port"), has_instance.then(|| output("instance")));
        let address = json!({ "join": [host, ":", port] });
        Self { address, host, port: Some(port), instance, region, created_by: steps }
    }
}

/// A role as it is written, and the server that has it now.
#[derive(Debug)]
pub(super) struct Role {
    pub(super) configured: String,
    /// The keys of its table, other than `host` and `region`.
    keys: Map<String, Value>,
    region: Option<String>,
    pub(super) current: Assignment,
}

/// One region of a target that follows a service.
#[derive(Clone, Debug)]
pub(super) struct Following {
    pub(super) service: String,
    pub(super) region: String,
    /// The region in which the service starts.
    pub(super) first: String,
    pub(super) is_active: bool,
}

/// A table of `[targets]`, in one region if it follows a service.
#[derive(Debug)]
pub(super) struct Target {
    /// `NAME` or `NAME@REGION`.
    pub(super) name: String,
    pub(super) following: Option<Following>,
    keys: Map<String, Value>,
    pub(super) roles: BTreeMap<String, Role>,
}

impl Target {
    /// Reads a target. `stored` holds the roles that runs have changed.
    pub(super) fn read(
        name: &str,
        following: Option<Following>,
        table: Value,
        stored: &Assignments,
        report: &mut Report<'_>,
    ) -> Self {
        let at = Path::from_keys(&["targets", name]);
        validate_name_key(report, &at, name);
        if name.contains('.') {
            report.error_at_key("bad_name", &at, "a dot separates a target from its role", "write `-` instead");
        }
        let name = following.as_ref().map_or_else(|| name.to_owned(), |own| format!("{name}@{}", own.region));
        let mut target = Self { name, following, keys: Map::new(), roles: BTreeMap::new() };
        match table {
            Value::Object(keys) => target.keys = keys,
            _ => report.error("wrong_value", &at, "a target is a table of parameters", format!("write [{at}]")),
        }
        let at = at.key("servers");
        match target.keys.remove("servers") {
            Some(Value::Object(servers)) if servers.contains_key(PRIMARY) => {
                for (role, server) in servers {
                    target.read_role(&role, server, stored, &at.key(&role), report);
                }
            }
            // The parameter of `sentinel` and `dns.verify`.
            Some(list @ Value::Array(_)) => drop(target.keys.insert("servers".into(), list)),
            Some(_) => {
                report.error("missing_key", &at, "a database needs a primary", "write `servers.primary = \"HOST\"`");
            }
            None => {}
        }
        target.validate(report);
        target
    }

    fn validate(&mut self, report: &mut Report<'_>) {
        let at = Path::from_keys(&["targets", self.written_name()]);
        if self.keys.remove(PRIMARY).is_some() {
            report.error_at_key(
                "unknown_key",
                &at.key(PRIMARY),
                "roles belong in `servers`",
                "write `servers.primary`",
            );
        }
        if !self.roles.is_empty() && self.keys.remove("instance").is_some() {
            let fix = "write `servers.ROLE = { host = \"…\", instance = \"…\" }`";
            report.error_at_key("unknown_key", &at.key("instance"), "each server is an instance of its own", fix);
        }
        for (name, role) in self.roles.iter().filter(|(_, role)| role.current.address != role.configured) {
            let (address, region) = (&role.current.address, &role.current.region);
            let mut others = self.roles.iter().filter(|(other, _)| *other != name);
            let same = others.find(|(_, other)| other.current.address == *address && other.current.region == *region);
            if let Some((other, _)) = same {
                let message = format!("a run has made {address} `{name}`, and it is `{other}` too");
                report.error("same_server", &at.key("servers").key(name), message, "write each role's present host");
            }
        }
    }

    /// Returns the name of its table.
    pub(super) fn written_name(&self) -> &str {
        self.name.split('@').next().unwrap_or_default()
    }

    pub(super) fn follows(&self, service: &str) -> bool {
        self.following.as_ref().is_some_and(|following| following.service == service)
    }

    /// True if both have the same roles and keys. The daemon's own cluster needs no `kubeconfig`.
    pub(super) fn has_keys_of(&self, other: &Self) -> bool {
        let [own, others] = [self, other].map(|target| target.keys.keys().filter(|key| *key != "kubeconfig"));
        own.eq(others) && self.roles.keys().eq(other.roles.keys())
    }

    /// Returns the RDS identifier in the table of this server.
    pub(super) fn identifier(&self, server: &TargetServer) -> Option<&Value> {
        let role = self.roles.values().find(|role| server.address.as_str() == Some(role.configured.as_str()))?;
        IDENTIFIERS.iter().find_map(|key| role.keys.get(*key))
    }

    fn read_role(&mut self, name: &str, server: Value, stored: &Assignments, at: &Path, report: &mut Report<'_>) {
        if !suggest::is_plain_name(name) || name.contains('.') {
            report.error_at_key("bad_name", at, "this cannot be the name of a role", "use letters, digits and `-`");
        }
        let (mut keys, host_at) = match server {
            Value::Object(keys) => (keys, at.key("host")),
            host => (Map::from_iter([("host".to_owned(), host)]), at.clone()),
        };
        let host = keys.remove("host");
        let configured = match host.as_ref().and_then(Value::as_str).filter(|host| split_address(host).is_some()) {
            Some(host) => host.to_owned(),
            None => {
                // It may be a whole URL with a password.
                let fix = "write it like `db.example` or `db.example:5432`; the login belongs in the target's `url`";
                report.error_in_secret("bad_host", &host_at, "this is not a host", fix);
                format!("{name}.invalid")
            }
        };
        if let Some((other, _)) = self.roles.iter().find(|(_, other)| other.configured == configured) {
            let message = format!("`{other}` and `{name}` are the same server");
            report.error("same_server", &host_at, message, "give each role a host of its own");
        }
        let own_region = keys.remove("region");
        let region = own_region.as_ref().or(self.keys.get("region")).and_then(Value::as_str).map(str::to_owned);
        let current = match stored.get(&self.role_name(name)).filter(|stored| stored.configured == configured) {
            Some(stored) => stored.clone(),
            None => Assignment { configured: configured.clone(), address: configured.clone(), region: region.clone() },
        };
        self.roles.insert(name.to_owned(), Role { configured, keys, region, current });
    }

    pub(super) fn role_name(&self, role: &str) -> TargetRole {
        format!("{}.{role}", self.name).into()
    }

    /// Returns each key that is written, with its place.
    pub(super) fn written_keys(&self) -> Vec<(&String, Path)> {
        let at = Path::from_keys(&["targets", self.written_name()]);
        let mut keys: Vec<_> = self.keys.keys().map(|key| (key, at.key(key))).collect();
        for (name, role) in &self.roles {
            keys.extend(role.keys.keys().map(|key| (key, at.key("servers").key(name).key(key))));
        }
        keys
    }

    /// Returns the keys that apply to a server, each with its place. A server that is not written gets those of a
    /// written one in its region.
    pub(super) fn keys_for(&self, server: Option<&TargetServer>) -> BTreeMap<&str, (&Value, Path)> {
        let at = Path::from_keys(&["targets", self.written_name()]);
        let mut keys: BTreeMap<&str, (&Value, Path)> =
            self.keys.iter().map(|(key, value)| (key.as_str(), (value, at.key(key)))).collect();
        let Some(server) = server else { return keys };
        if self.keys.get("region").is_some_and(|home| home.as_str() != server.region.as_deref()) {
            keys.retain(|key, _| !NETWORK_KEYS.contains(key));
        }
        let in_region = self.roles.iter().filter(|(_, role)| role.region == server.region);
        let nearest = in_region
            .min_by_key(|(name, role)| (server.address.as_str() != Some(role.configured.as_str()), *name != PRIMARY));
        if let Some((name, role)) = nearest {
            let at = at.key("servers").key(name);
            let is_own = server.address.as_str() == Some(role.configured.as_str());
            let inherited = role.keys.iter().filter(|(key, _)| is_own || !IDENTIFIERS.contains(&key.as_str()));
            keys.extend(inherited.map(|(key, value)| (key.as_str(), (value, at.key(key)))));
        }
        keys
    }
}
