//! The keys of `[services.NAME]` that declare a service by its parts. They are expanded before the file is
//! deserialized, so they are not part of [`File`](super::File).

use std::collections::BTreeMap;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::backup::BackupTable;
use super::{ConditionConfig, DrillTable, FenceNeed, LowerLayersFirst};
use kernel::model::{HumanDuration, Mode, OnNoAnswer, Severity};
use providers::registry::parts::PARTS;
use providers::sdk::config::SecretText;
use providers::sdk::part::{PartKind, Tier};

/// The keys that every database part has, beside those of its kind.
pub(crate) const OPTIONAL_KEY: &str = "optional";
pub(crate) const RECORD_KEY: &str = "record";
/// The kinds of traffic part that are DNS records.
pub(crate) const RECORD_KINDS: [&str; 3] = ["dns", "route53", "cloudflare"];

/// A service that is declared by its parts.
#[derive(Debug, Deserialize, JsonSchema)]
#[expect(dead_code, reason = "some keys are only validated here, and copied to the scenarios as they are written")]
pub(crate) struct Declaration {
    /// Regions in which the service can run, at least two. It starts in the first. After that, the active region is
    /// stored state.
    pub regions: Vec<String>,
    /// `one` (default): one region serves, and the others stand by. `all`: every region serves; a lost one is drained,
    /// and returns gradually. `all` is for a service without a database.
    pub active: Option<Active>,
    /// Health check of one region: a URL in which `{region}` is filled in, a table of URLs by region, or a whole probe
    /// as in `[probes]`. It must reach that region, wherever the traffic goes. Required without a database.
    #[schemars(schema_with = "health_schema")]
    #[serde(default)]
    pub health: Option<Value>,
    /// Databases of the service, by kind. Write a list of tables for several of one kind.
    #[schemars(schema_with = "database_schema")]
    #[serde(default)]
    pub database: BTreeMap<String, Value>,
    /// Compute of the service, by kind. Write a list of tables for several of one kind.
    #[schemars(schema_with = "compute_schema")]
    #[serde(default)]
    pub compute: BTreeMap<String, Value>,
    /// Ways in which clients reach the service, by kind. Write a list of tables for several of one kind.
    #[schemars(schema_with = "traffic_schema")]
    #[serde(default)]
    pub traffic: BTreeMap<String, Value>,
    /// Recovery time objective (default: that of the severity).
    pub rto: Option<HumanDuration>,
    /// Recovery point objective: the maximum data loss, as a duration (default: that of the severity). Required with a
    /// database.
    pub rpo: Option<HumanDuration>,
    /// Severity of an outage (default: the first one in `[severities]`, or else `P1`).
    pub severity: Option<Severity>,
    /// Mode of this service (default: the daemon's mode). It can only be more cautious than the daemon's.
    pub mode: Option<Mode>,
    /// How long a region must be lost without interruption before the service fails over (default 30s).
    pub confirm_for: Option<HumanDuration>,
    /// Number of people who must approve a failover, or request it by hand (default 1, at most 5).
    #[schemars(range(min = 1, max = 5))]
    pub approvals: Option<u32>,
    /// What to do if nobody has approved or denied by the decision deadline: `hold` (default) or `failover`.
    pub on_no_answer: Option<OnNoAnswer>,
    /// A fixed time for a failover within the region to repair the outage first. Without it, RDS, Aurora and
    /// ElastiCache get the time that AWS's reports call for.
    pub local_failover_first: Option<LowerLayersFirst>,
    /// Whether a standby that still receives data from its primary blocks the failover (default true).
    pub replica_veto: Option<bool>,
    /// Condition under which a region is lost; `{region}` is that region (default: its health check or one of its
    /// databases is down).
    #[schemars(with = "Option<ConditionConfig>")]
    pub when: Option<Value>,
    /// The service does not fail over while any of these conditions is met or unknown. `{region}` is the lost region.
    #[schemars(with = "Option<Vec<ConditionConfig>>")]
    pub unless: Option<Value>,
    /// Further conditions that a region must meet to take over. `{region}` is that region.
    #[schemars(with = "Option<Vec<ConditionConfig>>")]
    pub requires: Option<Value>,
    /// `best-effort` (default): a failover continues if the lost database cannot be fenced, and fences it when it
    /// returns. `required`: the promotion waits for the fence.
    pub fence: Option<FenceNeed>,
    /// When the health check of a standby region passes (default: `after_promotion` if a database has a `record`,
    /// `after_growth` if a compute part has `standby = 0`, otherwise `always`).
    pub standby_healthy: Option<StandbyHealthy>,
    /// With `active = "all"`: how a drained region returns.
    pub restore: Option<Restore>,
    /// Steps of your own. Each has a `stage` and the keys of a step in `[plans]`. `{region}` is the region that becomes
    /// active, and `{from}` the one that the service leaves.
    #[serde(default)]
    pub steps: BTreeMap<String, StagedStep>,
    /// Drills of the failover, for each direction. `{region}` and `{from}` are filled in as in `steps`.
    #[schemars(with = "Option<BTreeMap<String, DrillTable>>")]
    pub drills: Option<Value>,
    /// How often a drill must pass. If none has passed for this long, `failoverd matrix` shows the service as overdue.
    pub drill_every: Option<HumanDuration>,
    /// The backups that you take of its PostgreSQL database, for `failoverd restore` and a scheduled test.
    #[schemars(schema_with = "backup_schema")]
    #[serde(default)]
    pub backup: Option<Value>,
}

impl Declaration {
    /// The keys whose presence makes a service a declared one. `regions` is also a key of other services.
    pub(crate) const KEYS: [&str; 24] = [
        "active",
        "health",
        "database",
        "compute",
        "traffic",
        "rto",
        "rpo",
        "severity",
        "mode",
        "confirm_for",
        "approvals",
        "on_no_answer",
        "local_failover_first",
        "replica_veto",
        "when",
        "unless",
        "requires",
        "fence",
        "standby_healthy",
        "restore",
        "steps",
        "drills",
        "drill_every",
        "backup",
    ];

    /// Returns the tables of one tier's parts, by kind.
    pub(crate) fn parts(&self, tier: Tier) -> &BTreeMap<String, Value> {
        match tier {
            Tier::Database => &self.database,
            Tier::Compute => &self.compute,
            Tier::Traffic => &self.traffic,
        }
    }
}

/// The regions that serve at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Active {
    /// One region serves.
    One,
    /// Every region serves.
    All,
}

/// The point from which the health check of a standby region passes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum StandbyHealthy {
    /// At all times. While it fails, a failover needs an approval of its own.
    Always,
    /// Once its compute has grown.
    AfterGrowth,
    /// Once its databases take writes. A switchover then pauses writes until the check passes.
    AfterPromotion,
}

/// The return of a drained region. It starts by itself in mode `auto`, and otherwise with `failoverd failback`.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Restore {
    /// How long the region must be healthy before it gets traffic again (default 5m).
    pub after: HumanDuration,
    /// Rising percentages of its normal share that the region gets before it gets all of it (default 10 and 50).
    pub shares: Vec<u32>,
    /// How long the region must stay healthy at each share (default 1m). Otherwise it is drained again.
    pub hold: HumanDuration,
}

impl Default for Restore {
    fn default() -> Self {
        Self { after: HumanDuration::secs(300), shares: vec![10, 50], hold: HumanDuration::secs(60) }
    }
}

/// A step of your own. Its other keys are those of a step in `[plans]`.
#[derive(Debug, Deserialize, JsonSchema)]
#[schemars(inline)]
pub(crate) struct StagedStep {
    /// Where the step runs.
    pub stage: UserStage,
    /// The step without its stage.
    #[serde(flatten)]
    pub table: Map<String, Value>,
}

/// A place in the generated plans.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum UserStage {
    /// Before the databases are fenced and promoted.
    BeforePromotion,
    /// After the databases take writes and the compute has grown, and before traffic moves.
    BeforeTraffic,
    /// After traffic has moved. It does not count for the RTO.
    Afterwards,
    /// After a region has become a standby again, or has its full share of the traffic again.
    AfterRejoin,
}

fn health_schema(generator: &mut SchemaGenerator) -> Schema {
    json_schema!({ "anyOf": [generator.subschema_for::<SecretText>(), { "type": "object" }] })
}

fn backup_schema(generator: &mut SchemaGenerator) -> Schema {
    let mut table = BackupTable::json_schema(generator).to_value();
    if let Some(Value::Object(keys)) = table.get_mut("properties") {
        keys.values_mut().for_each(allow_table_by_region);
    }
    generator.definitions_mut().insert("BackupTable".to_owned(), table);
    json_schema!({ "$ref": "#/$defs/BackupTable" })
}

fn database_schema(generator: &mut SchemaGenerator) -> Schema {
    tier_schema(Tier::Database, generator)
}

fn compute_schema(generator: &mut SchemaGenerator) -> Schema {
    tier_schema(Tier::Compute, generator)
}

fn traffic_schema(generator: &mut SchemaGenerator) -> Schema {
    tier_schema(Tier::Traffic, generator)
}

fn tier_schema(tier: Tier, generator: &mut SchemaGenerator) -> Schema {
    let kinds = PARTS.iter().filter(|kind| kind.tier == tier);
    let kinds: Map<String, Value> = kinds.map(|kind| (kind.name.to_owned(), part_schema(kind, generator))).collect();
    json_schema!({ "type": "object", "properties": kinds, "additionalProperties": false })
}

/// Returns the schema of a part as it is written: each value may be a table by region, and so may the whole part.
fn part_schema(kind: &PartKind, generator: &mut SchemaGenerator) -> Value {
    let mut table = (kind.schema)(generator).to_value();
    let referenced = table["$ref"].as_str().and_then(|reference| reference.rsplit('/').next());
    if let Some(definition) = referenced.and_then(|name| generator.definitions().get(name)) {
        table = definition.clone();
    }
    let about = table["description"].as_str().and_then(|text| text.split("\n\n").next()).unwrap_or_default().to_owned();
    if let Some(Value::Object(keys)) = table.get_mut("properties") {
        for (key, about) in [
            ("role_arn", "ARN of a role that failoverd assumes for the AWS calls of this part."),
            ("external_id", "External ID that the role asks for."),
            ("profile", "Profile of the shared AWS configuration files to use."),
        ] {
            keys.insert(key.to_owned(), json!({ "type": "string", "description": about }));
        }
        keys.values_mut().for_each(allow_table_by_region);
        if kind.tier == Tier::Database {
            let about = "Whether the service can do without it, as without a cache (default: false). It then follows a \
                         move, but neither starts nor blocks one, and its writes do not count for the RPO.";
            keys.insert(OPTIONAL_KEY.to_owned(), json!({ "type": "boolean", "description": about }));
            let about = "DNS record by which the application finds the primary: `record.dns`, `record.route53` or \
                         `record.cloudflare`, with the keys of that kind of traffic. It moves right after the promotion.";
            keys.insert(RECORD_KEY.to_owned(), json!({ "type": "object", "description": about }));
        }
    }
    if kind.tier != Tier::Traffic {
        allow_target(&mut table);
    }
    let name = format!("{}.{}", kind.tier.key(), kind.name);
    let reference = json!({ "$ref": format!("#/$defs/{name}") });
    generator.definitions_mut().insert(name, table);
    let alternatives = [
        reference.clone(),
        json!({ "type": "array", "items": reference }),
        json!({ "type": "object", "additionalProperties": reference }),
    ];
    json!({ "description": about, "anyOf": alternatives })
}

/// Adds the key `target`, which may fill in the required keys.
fn allow_target(part: &mut Value) {
    let about = "Target that follows this service. It fills in the keys that the part does not set.";
    part["properties"]["target"] = json!({ "type": "string", "description": about });
    if let Some(required) = part.as_object_mut().and_then(|part| part.remove("required")) {
        part["if"] = json!({ "required": ["target"] });
        part["else"] = json!({ "required": required });
    }
}

fn allow_table_by_region(property: &mut Value) {
    let Some(schema) = property.as_object_mut() else { return };
    let annotations = ["description", "default"].map(|key| Some((key.to_owned(), schema.remove(key)?)));
    let mut wrapped: Map<String, Value> = annotations.into_iter().flatten().collect();
    wrapped.insert("anyOf".into(), json!([property, { "type": "object", "additionalProperties": property }]));
    *property = wrapped.into();
}
