//! The parts of one declared service: their settings in each region, their probes and their steps.

use std::cell::Cell;
use std::sync::Arc;

use serde_json::{Map, Value, json};

use crate::config::additions::released_part;
use crate::config::deserialize::{from_table, read_table};
use crate::config::expand::aws_role;
use crate::config::expand::regional::{Scope, Written, part_label, part_probe};
use crate::config::raw::Probe;
use crate::config::raw::declaration::{Declaration, OPTIONAL_KEY, RECORD_KEY, RECORD_KINDS};
use kernel::plan::RECORD_SUFFIX;
use providers::registry::ProbeConfig;
use providers::registry::actions::AWS_FAMILIES;
use providers::registry::parts::PARTS;
use providers::sdk::config::diagnostics::report::{Origin, Report};
use providers::sdk::config::diagnostics::suggest;
use providers::sdk::config::path::Path;
use providers::sdk::part::{AnySettings, Change, PartKind, PartStep, Purpose, Site, Stage, Tier};

/// Interval of a probe that calls a rate-limited cloud API, unless its part sets one.
const CLOUD_INTERVAL: &str = "10s";

/// A change of roles between two regions, given as indexes into the service's `regions`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Move {
    pub purpose: Purpose,
    pub from: usize,
    pub to: usize,
}

/// A part with valid settings in each region.
pub(super) struct DeclaredPart {
    pub kind: &'static PartKind,
    /// The name of the part within its service.
    pub label: String,
    /// The path of the part's table.
    pub at: Path,
    /// The settings, in the order of the service's `regions`.
    pub regions: Vec<PartInRegion>,
    /// True for a database that the service can do without.
    pub is_optional: bool,
    /// The DNS record that follows the primary of a database.
    pub record: Option<Box<DeclaredPart>>,
    service: String,
    /// True once a probe or step that calls AWS has been generated.
    calls_aws: Cell<bool>,
}

/// The settings of a part in one region.
pub(super) struct PartInRegion {
    pub probe_name: String,
    pub origin: Arc<dyn Origin>,
    pub region: String,
    pub table: Value,
    settings: Box<AnySettings>,
    /// `role_arn`, `external_id` and `profile`, as far as they are set.
    identity: Map<String, Value>,
}

/// Reads the parts of a service. Invalid ones are reported and left out.
pub(super) fn read(service: &str, declaration: &Declaration, report: &mut Report<'_>) -> Vec<DeclaredPart> {
    let mut parts = Vec::new();
    for tier in Tier::ALL {
        for (name, value) in declaration.parts(tier) {
            let at = Path::from_keys(&["services", service, tier.key(), name]);
            let Some(kind) = find_kind(tier, name, &at, report) else { continue };
            let tables: Vec<Written> = match value {
                Value::Array(items) if !items.is_empty() => {
                    items.iter().enumerate().map(|(index, item)| Written::new(at.index(index), item.clone())).collect()
                }
                table => vec![Written::new(at, table.clone())],
            };
            for (index, written) in tables.iter().enumerate() {
                let label = part_label(name, index);
                parts.extend(DeclaredPart::read(service, kind, label, written, &declaration.regions, report));
            }
        }
    }
    parts
}

fn find_kind(tier: Tier, name: &str, at: &Path, report: &mut Report<'_>) -> Option<&'static PartKind> {
    let kinds = || PARTS.iter().filter(|kind| kind.tier == tier);
    let kind = kinds().find(|kind| kind.name == name);
    if kind.is_none() {
        let fix = match PARTS.iter().find(|kind| kind.name == name) {
            Some(other) => format!("write `{}.{name}`", other.tier.key()),
            None => suggest::fix(name, "kind", kinds().map(|kind| kind.name)),
        };
        report.error_at_key("unknown_key", at, format!("`{name}` is not a kind of {}", tier.key()), fix);
    }
    kind
}

/// True for the name of a step that moves the record of a database, such as `route-postgres-record`.
pub(crate) fn moves_database_record(step: &str) -> bool {
    let label = step.strip_prefix("route-").and_then(|rest| rest.strip_suffix(RECORD_SUFFIX));
    let name = label.and_then(|label| label.split('-').next());
    PARTS.iter().any(|kind| kind.tier == Tier::Database && Some(kind.name) == name)
}

fn read_optional(database: &Written, regions: &[String], report: &mut Report<'_>) -> bool {
    let Some(written) = database.child(OPTIONAL_KEY, regions) else { return false };
    let values: Vec<Value> = regions.iter().map(|region| written.resolve(Scope::of(region))).collect();
    if !values.iter().all(|value| value.is_boolean() && *value == values[0]) {
        report.error("wrong_value", &written.at, "`optional` is true or false, in all regions alike", "write `true`");
    }
    values.iter().all(|value| *value == true)
}

impl DeclaredPart {
    fn read(
        service: &str,
        kind: &'static PartKind,
        label: String,
        written: &Written,
        regions: &[String],
        report: &mut Report<'_>,
    ) -> Option<Self> {
        if report.has_errors_below(&written.at) {
            return None;
        }
        let read_region = |region: &String| {
            let Value::Object(mut table) = written.resolve(Scope::of(region)) else {
                report.error_in_secret("wrong_value", &written.at, "a part is a table", "write a table: { … }");
                return None;
            };
            if kind.tier == Tier::Database {
                table.retain(|key, _| key != OPTIONAL_KEY && key != RECORD_KEY);
            }
            let identity = aws_role::KEYS.iter().filter_map(|key| table.remove_entry(*key)).collect();
            let (table, origin) = (Value::Object(table), written.origin(region));
            let probe_name = part_probe(service, &label, region);
            let settings = (kind.parse)(&table).ok().or_else(|| {
                // The resolved table is not in the file, so it gets a path of its own for its diagnostics.
                let at = Path::from_keys(&["parts", &probe_name]);
                report.set_origin(at.clone(), Arc::clone(&origin));
                read_table(&table, &at, kind.parse, report)
            })?;
            Some(PartInRegion { probe_name, origin, region: region.clone(), table, settings, identity })
        };
        // Every region is read before any failure counts, so that each reports its errors.
        let sites: Vec<Option<PartInRegion>> = regions.iter().map(read_region).collect();
        let mut part = Self {
            kind,
            label,
            at: written.at.clone(),
            regions: sites.into_iter().collect::<Option<_>>()?,
            is_optional: false,
            record: None,
            service: service.to_owned(),
            calls_aws: false.into(),
        };
        (kind.check)(&part.sites(), &part.at, report);
        if kind.tier == Tier::Database {
            part.is_optional = read_optional(written, regions, report);
            part.record = part.read_record(written, regions, report).map(Box::new);
        }
        Some(part)
    }

    fn read_record(&self, database: &Written, regions: &[String], report: &mut Report<'_>) -> Option<Self> {
        let record = database.child(RECORD_KEY, regions)?;
        let resolved = record.resolve(Scope::of(regions.first()?));
        let keys: Vec<&String> = resolved.as_object().into_iter().flat_map(Map::keys).collect();
        let kind = match keys[..] {
            [name] if RECORD_KINDS.contains(&name.as_str()) => find_kind(Tier::Traffic, name, &record.at, report)?,
            _ => {
                let fix = format!("write one of {}, as in `record.dns = {{ … }}`", RECORD_KINDS.join(", "));
                report.error_at_key("wrong_value", &record.at, "`record` needs exactly one DNS provider", fix);
                return None;
            }
        };
        let label = format!("{}{RECORD_SUFFIX}", self.label);
        Self::read(&self.service, kind, label, &record.child(kind.name, regions)?, regions, report)
    }

    fn sites(&self) -> Vec<Site<'_, AnySettings>> {
        let sites = self.regions.iter().map(|part| Site {
            service: &self.service,
            region: &part.region,
            settings: &*part.settings,
            table: &part.table,
            probe: &part.probe_name,
        });
        sites.collect()
    }

    /// True for a compute part that runs nothing while the region is a standby.
    pub(super) fn is_idle_as_standby(&self, region: usize) -> bool {
        self.regions[region].table["standby"] == 0 || self.active_only() == Some(true)
    }

    /// Returns what a compute part says about running in one region at a time; `None` if it says nothing.
    pub(super) fn active_only(&self) -> Option<bool> {
        let written = self.regions.iter().filter_map(|part| part.table["active_only"].as_bool()).max();
        if self.is_scheduled() { Some(true) } else { written }
    }

    /// True for a compute part that runs jobs on a schedule, and so serves no client.
    pub(super) fn is_scheduled(&self) -> bool {
        self.regions.iter().any(|part| part.table.get("cronjob").is_some())
    }

    /// True for a compute part that starts within moments, and may give up if its database takes no writes by then.
    pub(super) fn starts_after_promotion(&self) -> bool {
        self.kind.name == "process"
    }

    /// Returns the part's probe in a region, without the `region` key.
    pub(super) fn probe(&self, region: usize) -> Option<Value> {
        self.complete_probe((self.kind.probe)(&self.sites()[region])?, region)
    }

    /// Returns the name and the table of the probe that shows that a lost region has returned.
    pub(super) fn return_probe(&self, region: usize) -> Option<(String, Value)> {
        let probe = self.complete_probe((self.kind.return_probe)(&self.sites()[region])?, region)?;
        Some((return_probe_name(&self.service, &self.label, &self.regions[region].region), probe))
    }

    /// Returns the condition that the database answers in a region: to its own probe, or else to its return probe.
    pub(super) fn answers(&self, region: usize) -> Value {
        let serves = format!("{} is up", self.regions[region].probe_name);
        match self.return_probe(region) {
            Some((probe, _)) => json!({ "any": [serves, format!("{probe} is up")] }),
            None => serves.into(),
        }
    }

    /// Returns the condition under which the database can be promoted in a region. Aurora's API does that without a
    /// login, and the readers of a secondary may accept none until they have a writer again.
    /// <https://docs.aws.amazon.com/AmazonRDS/latest/AuroraUserGuide/aurora-global-database.html#aurora-global-database.limitations>
    pub(super) fn is_promotable(&self, region: usize) -> Value {
        match self.kind.name {
            "aurora" => self.answers(region),
            _ => format!("{} is up", self.regions[region].probe_name).into(),
        }
    }

    fn complete_probe(&self, probe: Value, region: usize) -> Option<Value> {
        let probe = without_nulls(probe);
        let released =
            from_table::<Probe>(&released_part(&probe, &["probes", "*"])).ok().and_then(|probe| probe.kinds().pop());
        let kind = match &released {
            Some(released) => Some(ProbeConfig::new(released, &probe)),
            None => ProbeConfig::added(&probe).pop(),
        };
        let Value::Object(mut table) = probe else { return None };
        if kind.as_ref().is_some_and(|kind| kind.cloud_limit().is_some()) {
            table.entry("interval").or_insert(CLOUD_INTERVAL.into());
        }
        if kind.is_some_and(|kind| !kind.needs().aws.is_empty()) {
            self.add_identity(&mut table, region);
        }
        Some(table.into())
    }

    /// Returns the part's steps of a stage, with the names that `label` gives them.
    pub(super) fn steps(&self, stage: Stage, change: Move, label: &str) -> Vec<PartStep> {
        let (sites, region) = (self.sites(), acted_on(stage, change));
        let (from, to) = (&sites[change.from], &sites[change.to]);
        let change = Change { purpose: change.purpose, from, to, sites: &sites, label };
        let finish = |step: PartStep| {
            let mut table = without_nulls(step.table);
            let calls_aws =
                |table: &&mut Map<String, Value>| table.keys().any(|key| AWS_FAMILIES.contains(key.as_str()));
            if let Some(table) = table.as_object_mut().filter(calls_aws) {
                self.add_identity(table, region);
            }
            PartStep::new(change.step_name(&step.name), table)
        };
        (self.kind.steps)(stage, &change).into_iter().map(finish).collect()
    }

    /// Returns the origin of a step: the region whose values it has under their own keys. A step may act on the other
    /// region than its stage does, such as the wait for the last write after a fence.
    pub(super) fn origin_of(&self, step: &Value, stage: Stage, change: Move) -> Arc<dyn Origin> {
        let actions = step.as_object().into_iter().flat_map(Map::values).filter_map(Value::as_object);
        let parameters: Vec<_> = actions.flat_map(Map::values).filter_map(Value::as_object).flatten().collect();
        let matches = |region: &&PartInRegion| {
            parameters.iter().filter(|(key, value)| region.table.get(key.as_str()) == Some(*value)).count()
        };
        // Of equal candidates, the last one wins.
        let usual = &self.regions[acted_on(stage, change)];
        let candidates = [&self.regions[change.from], &self.regions[change.to], usual];
        Arc::clone(&candidates.into_iter().max_by_key(matches).unwrap_or(usual).origin)
    }

    /// Returns `role_arn`, `external_id` and `profile` in a region, as far as they are set.
    pub(super) fn identity(&self, region: usize) -> &Map<String, Value> {
        &self.regions[region].identity
    }

    pub(super) fn add_identity(&self, table: &mut Map<String, Value>, region: usize) {
        self.calls_aws.set(true);
        for (key, value) in &self.regions[region].identity {
            table.entry(key).or_insert_with(|| value.clone());
        }
    }

    /// Rejects an AWS identity that none of the generated probes and steps uses.
    pub(super) fn validate_identity(&self, report: &mut Report<'_>) {
        self.record.iter().for_each(|record| record.validate_identity(report));
        let key = self.regions.iter().find_map(|part| part.identity.keys().next());
        if let Some(key) = key
            && !self.calls_aws.get()
        {
            let message = format!("`{key}` is for calls to AWS, and this part makes none");
            report.error_at_key("unknown_key", &self.at.key(key), message, "leave it out");
        }
    }
}

pub(super) fn return_probe_name(service: &str, label: &str, region: &str) -> String {
    format!("{service}-{label}-return-{region}")
}

/// Returns the region whose resources a stage changes.
pub(super) fn acted_on(stage: Stage, change: Move) -> usize {
    match stage {
        Stage::Fence | Stage::Rejoin | Stage::Shrink | Stage::Share(_) => change.from,
        Stage::CatchUp | Stage::Promote | Stage::Verify | Stage::Grow(_) | Stage::Release | Stage::Route => change.to,
    }
}

/// Drops the nulls of tables, which TOML cannot express.
pub(super) fn without_nulls(value: Value) -> Value {
    match value {
        Value::Array(items) => items.into_iter().map(without_nulls).collect(),
        Value::Object(table) => table
            .into_iter()
            .filter(|(_, entry)| !entry.is_null())
            .map(|(key, entry)| (key, without_nulls(entry)))
            .collect(),
        other => other,
    }
}
