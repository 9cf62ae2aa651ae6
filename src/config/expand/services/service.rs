//! One declared service: reads and validates its declaration, and provides what its scenarios have in common.

use std::sync::LazyLock;

use serde_json::{Map, Value, json};

use super::parts::{self, DeclaredPart, Move};
use crate::config::additions::released_part;
use crate::config::deserialize::{from_table, read_table};
use crate::config::expand::regional::{Scope, Validator, Written};
use crate::config::raw::declaration::{Active, Declaration, UserStage};
use crate::config::raw::{self, Probe};
use providers::aws::route53::misspelled_region;
use providers::registry::actions::AWS_FAMILIES;
use providers::registry::probe_kinds;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::diagnostics::suggest;
use providers::sdk::config::path::Path;
use providers::sdk::config::validators::{validate_name_key, validate_name_value};
use providers::sdk::part::{Purpose, Stage, Tier};

/// Maximum number of regions of a service. The number of plans grows with its square.
const MAX_REGIONS: usize = 8;
const DEFAULT_CONFIRM_FOR: &str = "30s";
/// Keys that are copied to each scenario as they are.
const SCENARIO_KEYS: [&str; 7] =
    ["severity", "mode", "confirm_for", "approvals", "on_no_answer", "local_failover_first", "rto"];

/// The sections of the file that declarations depend on.
pub(super) struct Context {
    /// The entries of `[regions]`.
    pub regions: Map<String, Value>,
    /// The entries of `[severities]`.
    pub severities: Map<String, Value>,
    /// The severity of a service that names none.
    pub default_severity: String,
}

/// A valid declaration.
pub(super) struct Service<'a> {
    pub name: &'a str,
    pub declaration: Declaration,
    pub written: Written,
    pub parts: Vec<DeclaredPart>,
    /// The user's steps, in the order of the file.
    pub steps: Vec<(String, UserStage, Written)>,
    context: &'a Context,
}

impl<'a> Service<'a> {
    /// Returns `None`, and reports why, if the declaration is invalid.
    pub(super) fn read(name: &'a str, table: Value, context: &'a Context, report: &mut Report<'_>) -> Option<Self> {
        let at = Path::from_keys(&["services", name]);
        validate_name_key(report, &at, name);
        validate_keys(&table, &at, report);
        let parse = from_table::<Declaration>;
        let declaration = read_table(&table, &at, parse, report)?;
        validate_regions(&declaration.regions, context, &at.key("regions"), report);
        validate_aws_regions(&declaration, &at.key("regions"), report);
        if report.has_errors_below(&at.key("regions")) {
            return None;
        }
        for key in
            ["health", "database", "compute", "traffic", "when", "unless", "requires", "steps", "drills", "backup"]
        {
            let has_from = matches!(key, "steps" | "drills");
            let validator = Validator { regions: &declaration.regions, known: &context.regions, has_from };
            validator.validate(&table[key], &at.key(key), report);
        }
        let parts = parts::read(name, &declaration, report);
        let steps = declaration.steps.iter().map(|(name, step)| {
            (name.clone(), step.stage, Written::new(at.key("steps").key(name), step.table.clone().into()))
        });
        let mut steps: Vec<_> = steps.collect();
        steps.sort_by_cached_key(|(.., step)| report.source_order(&step.at));
        let service = Self { name, declaration, written: Written::new(at, table), parts, steps, context };
        if !report.has_errors_below(&service.written.at) {
            service.validate_objectives(report);
            service.validate_parts(report);
            service.validate_health(report);
        }
        (!report.has_errors_below(&service.written.at)).then_some(service)
    }

    pub(super) fn regions(&self) -> &[String] {
        &self.declaration.regions
    }

    pub(super) fn is_active_in_all(&self) -> bool {
        self.declaration.active == Some(Active::All)
    }

    /// Returns false if the declaration has nothing that would move the service, so that an outage can only alert.
    pub(super) fn can_move(&self) -> bool {
        let has_own_route = !self.steps.is_empty() && !self.is_active_in_all();
        self.has(Tier::Database) || self.has(Tier::Traffic) || has_own_route
    }

    /// Returns the parts of a tier that the service needs.
    pub(super) fn parts_of(&self, tier: Tier) -> impl Iterator<Item = &DeclaredPart> {
        self.parts.iter().filter(move |part| part.kind.tier == tier && !part.is_optional)
    }

    pub(super) fn optional_parts(&self) -> impl Iterator<Item = &DeclaredPart> {
        self.parts.iter().filter(|part| part.is_optional)
    }

    /// Returns the records that follow the primaries of the databases that the service needs.
    pub(super) fn database_records(&self) -> Vec<&DeclaredPart> {
        self.parts_of(Tier::Database).filter_map(|part| part.record.as_deref()).collect()
    }

    pub(super) fn has(&self, tier: Tier) -> bool {
        self.parts_of(tier).next().is_some()
    }

    /// Returns the value of one key of the declaration, if it is set.
    pub(super) fn key(&self, key: &str) -> Option<Written> {
        Some(Written::new(self.written.at.key(key), self.written.value.get(key)?.clone()))
    }

    /// Returns the name of a region's health probe, if the service has a health check.
    pub(super) fn health_name(&self, region: usize) -> Option<String> {
        self.declaration.health.as_ref().map(|_| format!("{}-health-{}", self.name, self.regions()[region]))
    }

    /// Returns the health probe of a region, without the `region` key.
    pub(super) fn health_probe(&self, region: &str) -> Option<Value> {
        let health = self.key("health")?.resolve(Scope::of(region));
        Some(match &health {
            Value::Object(table) if probe_kinds().any(|kind| table.contains_key(kind.name)) => health,
            Value::Object(table) if table.contains_key("url") => json!({ "http": health }),
            _ => json!({ "http": { "url": health } }),
        })
    }

    /// Returns the names of a region's database probes.
    pub(super) fn database_probes(&self, region: usize) -> impl Iterator<Item = &str> {
        self.parts_of(Tier::Database).map(move |part| part.regions[region].probe_name.as_str())
    }

    /// Returns the keys that every scenario for the loss of a region has.
    pub(super) fn scenario_for_loss(&self, lost: usize) -> Value {
        let probes = self.health_name(lost).into_iter().chain(self.database_probes(lost).map(str::to_owned));
        let down: Vec<String> = probes.map(|probe| format!("{probe} is down")).collect();
        let when = if let [only] = down.as_slice() { json!(only) } else { json!({ "any": down }) };
        let mut scenario = json!({
            "service": self.name,
            "severity": self.context.default_severity,
            "confirm_for": DEFAULT_CONFIRM_FOR,
            "when": when,
        });
        if let Some(default) = self.parts_of(Tier::Database).find_map(|part| (part.kind.local_failover)()) {
            scenario["local_failover_first"] = default;
        }
        let database_keys = if self.has(Tier::Database) { vec!["rpo", "replica_veto"] } else { Vec::new() };
        for key in SCENARIO_KEYS.into_iter().chain(database_keys).chain(["when", "unless"]) {
            if let Some(written) = self.key(key) {
                scenario[key] = written.resolve(Scope::of(&self.regions()[lost]));
            }
        }
        scenario
    }

    /// Returns the user's own conditions for a region to take over.
    pub(super) fn own_requirements(&self, region: usize) -> Vec<Value> {
        match self.key("requires").map(|written| written.resolve(Scope::of(&self.regions()[region]))) {
            Some(Value::Array(conditions)) => conditions,
            other => other.into_iter().collect(),
        }
    }

    fn validate_objectives(&self, report: &mut Report<'_>) {
        let (at, declaration) = (&self.written.at, &self.declaration);
        let severity = declaration.severity.as_ref().map_or(&self.context.default_severity, |severity| &severity.0);
        let inherits_rpo = self.context.severities.get(severity).is_some_and(|table| table.get("rpo").is_some());
        if self.has(Tier::Database) && declaration.rpo.is_none() && !inherits_rpo {
            let message = "`rpo` is missing: a service with a database must limit the data that a failover may lose";
            let is_read_from_api = |part: &DeclaredPart| part.probe(0).is_some_and(|probe| calls_cloud_api(&probe));
            let fix = match self.parts_of(Tier::Database).any(is_read_from_api) {
                true => "add `rpo = \"10m\"`. CloudWatch cannot prove a loss of seconds; that takes a login (`url`)",
                false => "add `rpo = \"10s\"`",
            };
            report.error("missing_key", at, message, fix);
        }
        let (has_database, is_active_in_all) = (self.has(Tier::Database), self.is_active_in_all());
        for (key, applies, condition) in [
            ("rpo", has_database, "with a database"),
            ("fence", has_database, "with a database"),
            ("replica_veto", has_database, "with a database"),
            ("restore", is_active_in_all, "with `active = \"all\"`"),
            ("standby_healthy", !is_active_in_all, "if one region is active"),
        ] {
            if !applies && self.written.value.get(key).is_some() {
                report.warn(
                    "no_effect",
                    &at.key(key),
                    format!("`{key}` has an effect only {condition}"),
                    "leave it out",
                );
            }
        }
    }

    fn validate_parts(&self, report: &mut Report<'_>) {
        let at = &self.written.at;
        if self.is_active_in_all() && !self.declaration.database.is_empty() {
            let message = "a service with a database is active in one region, because one region takes the writes";
            let fix = "leave `active` out, or declare the database as a service of its own and name it in `after`";
            return report.error("contradiction", &at.key("active"), message, fix);
        }
        if !self.can_move() && (self.has(Tier::Compute) || !self.steps.is_empty()) {
            let message = "this service has neither `database` nor `traffic`, so an outage only alerts";
            report.warn("no_effect", at, message, "add a part, such as `traffic.route53 = { … }`");
        }
        for part in self.parts_of(Tier::Database).chain(self.optional_parts()) {
            part.record.iter().for_each(|record| self.validate_traffic(record, report));
            let probes = (0..self.regions().len()).map(|region| part.probe(region));
            self.reject_equal(&probes.collect::<Vec<_>>(), &part.at, "database", report);
        }
        for part in self.parts_of(Tier::Compute).filter(|part| part.active_only() == Some(true)) {
            self.validate_active_only(part, report);
        }
        for part in self.parts_of(Tier::Traffic) {
            self.validate_traffic(part, report);
        }
    }

    fn validate_active_only(&self, part: &DeclaredPart, report: &mut Report<'_>) {
        if self.is_active_in_all() {
            let message = "this workload runs in one region, but the service is active in all of them";
            report.error("contradiction", &part.at, message, "declare it in a service that has one active region");
        } else if part.regions.iter().any(|region| region.table["standby"].as_u64().is_some_and(|size| size > 0)) {
            let message = "with `active_only`, nothing runs in a standby region";
            report.error("contradiction", &part.at.key("standby"), message, "leave `standby` out");
        }
    }

    fn validate_traffic(&self, part: &DeclaredPart, report: &mut Report<'_>) {
        let count = self.regions().len();
        let steps_for = |region: usize| {
            let other = (region + 1) % count;
            match self.is_active_in_all() {
                true => part.steps(Stage::Share(0), Move { purpose: Purpose::Drain, from: region, to: other }, ""),
                false => part.steps(Stage::Route, Move { purpose: Purpose::Failover, from: other, to: region }, ""),
            }
        };
        let steps: Vec<_> = (0..count).map(steps_for).collect();
        if steps.iter().any(Vec::is_empty) {
            let (ability, fix) = match self.is_active_in_all() {
                true => ("take one region out of the traffic", "use weighted records, or leave `active` out"),
                false => ("send all traffic to one region", "add its target in each region"),
            };
            let message = format!("with these keys, `traffic.{}` cannot {ability}", part.kind.name);
            return report.error("cannot_route", &part.at, message, fix);
        }
        self.reject_equal(&steps, &part.at, "target", report);
    }

    fn validate_health(&self, report: &mut Report<'_>) {
        let Some(health) = self.key("health") else {
            if !self.has(Tier::Database) {
                let fix = "add `health = \"https://api.{region}.example/health\"`";
                report.error("missing_key", &self.written.at, "`health` is missing", fix);
            }
            return;
        };
        let probes: Vec<Value> = self.regions().iter().filter_map(|region| self.health_probe(region)).collect();
        self.reject_equal(&probes, &health.at, "health check", report);
        // A mistake in a template would otherwise cost one pass over the whole file for each of its probes.
        for (region, probe) in self.regions().iter().zip(&probes).filter(|(_, probe)| !names_identity(probe)) {
            let at = Path::from_keys(&["probes", &format!("{}-health-{region}", self.name)]);
            report.set_origin(at.clone(), health.origin(region));
            read_table(&released_part(probe, &["probes", "*"]), &at, from_table::<Probe>, report);
        }
    }

    /// Rejects a value that is the same in two regions. `values` is in the order of the regions.
    fn reject_equal<T: PartialEq>(&self, values: &[T], at: &Path, noun: &str, report: &mut Report<'_>) {
        let mut pairs = (0..values.len()).flat_map(|second| (0..second).map(move |first| (first, second)));
        if let Some((first, second)) = pairs.find(|(first, second)| values[*first] == values[*second]) {
            let (first, second) = (&self.regions()[first], &self.regions()[second]);
            let fix = format!("put `{{region}}` into it, or write a table by region: {{ {first} = …, {second} = … }}");
            report.error("same_in_both", at, format!("{first} and {second} have the same {noun}"), fix);
        }
    }
}

/// Returns true if a probe has an AWS identity among its parameters, which is moved before the probe is parsed.
fn names_identity(probe: &Value) -> bool {
    let mut parameters = probe.as_object().into_iter().flat_map(Map::values);
    parameters.any(|table| crate::config::expand::aws_role::KEYS.iter().any(|key| table.get(key).is_some()))
}

fn validate_keys(table: &Value, at: &Path, report: &mut Report<'_>) {
    static ALLOWED: LazyLock<Vec<String>> = LazyLock::new(|| {
        let schema = schemars::schema_for!(raw::Service).to_value();
        let common = schema["properties"].as_object().into_iter().flat_map(Map::keys).cloned();
        common.chain(Declaration::KEYS.map(str::to_owned)).collect()
    });
    for key in table.as_object().into_iter().flat_map(Map::keys).filter(|key| !ALLOWED.contains(key)) {
        let fix = suggest::fix(key, "key", ALLOWED.iter().map(String::as_str));
        report.error_at_key("unknown_key", &at.key(key), format!("unknown key `{key}`"), fix);
    }
}

fn validate_regions(regions: &[String], context: &Context, at: &Path, report: &mut Report<'_>) {
    if !(2..=MAX_REGIONS).contains(&regions.len()) {
        let message = format!("a service needs 2 to {MAX_REGIONS} regions, and this one has {}", regions.len());
        return report.error("wrong_value", at, message, "write `regions = [\"us-east-1\", \"us-west-2\"]`");
    }
    for (index, region) in regions.iter().enumerate() {
        let at = at.index(index);
        validate_name_value(report, &at, region);
        if regions[..index].contains(region) {
            report.error("twice", &at, format!("`{region}` is listed twice"), "leave one of them out");
        } else if !context.regions.is_empty() && !context.regions.contains_key(region) {
            let fix = match suggest::nearest(
                region,
                context.regions.keys().filter(|other| !regions.contains(other)).map(String::as_str),
            ) {
                Some(nearest) => format!("did you mean `{nearest}`? If not, add [regions.{region}]"),
                None => format!("add [regions.{region}] with role = \"backup\""),
            };
            report.error("unknown_name", &at, format!("there is no region `{region}`"), fix);
        }
    }
}

/// Rejects a misspelled region, if the service passes the names of its regions to AWS.
fn validate_aws_regions(declaration: &Declaration, at: &Path, report: &mut Report<'_>) {
    let mut kinds = declaration.database.keys().chain(declaration.compute.keys());
    let has_aws_part = kinds.any(|kind| kind == "aurora" || AWS_FAMILIES.contains(kind.as_str()));
    let has_aws_target = declaration.traffic.values().map(Value::to_string).any(|part| {
        part.contains("{region}.elb.amazonaws.")
            || part.contains("elb.{region}.amazonaws.")
            || part.contains("\"load_balancer\"")
    });
    if !has_aws_part && !has_aws_target {
        return;
    }
    for (index, region) in declaration.regions.iter().enumerate() {
        if let Some(meant) = misspelled_region(region) {
            let message = format!("`{region}` is not an AWS region");
            report.error("unknown_name", &at.index(index), message, format!("did you mean `{meant}`?"));
        }
    }
}

fn calls_cloud_api(probe: &Value) -> bool {
    let probe = from_table::<Probe>(&released_part(probe, &["probes", "*"]));
    probe.is_ok_and(|probe| probe.kinds().iter().any(|kind| kind.cloud_limit().is_some()))
}
