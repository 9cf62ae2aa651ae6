//! The parts of a declared service: its databases, its compute and its traffic.
//!
//! A part turns its table into probes and steps, written as they would be in the configuration file. The daemon's
//! expansion decides their order and their names, and reports their errors at the keys of the part.

use std::any::Any;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::sdk::action::family::ActionVerb;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use model::HumanDuration;

/// The settings of a part in one region: `{region}` is filled in, and tables by region are reduced to one entry.
///
/// The doc comments of the type and its fields are the reference text. `role_arn`, `external_id` and `profile` are not
/// fields: the expansion copies them from the part's table to the probes and steps that call AWS.
pub trait Part: DeserializeOwned + JsonSchema + 'static {
    /// Returns the probe of one region, such as `{ "redis": { "url": … } }`. The expansion adds `region`.
    ///
    /// A database must have one, which is up as a primary and as a standby. That of a traffic part shows whether
    /// traffic goes to the region.
    fn probe(_site: &Site<'_, Self>) -> Option<Value> {
        None
    }

    /// Returns a probe that is up once a lost region can be reprotected, for a database whose own probe may stay down
    /// until then: it is fenced off the network, stopped or deleted.
    fn return_probe(_site: &Site<'_, Self>) -> Option<Value> {
        None
    }

    /// Returns the default of `local_failover_first`, for a database that fails over within a region by itself.
    fn local_failover() -> Option<Value> {
        None
    }

    /// Returns the steps of a stage, which run one after another. Empty if the part has nothing to do there.
    fn steps(stage: Stage, change: &Change<'_, Self>) -> Vec<PartStep>;

    /// Validates what neither the type nor the part's probes and actions do. `at` is the part's table.
    fn check(_sites: &[Site<'_, Self>], _at: &Path, _report: &mut Report<'_>) {}
}

/// The key of a service under which a part is declared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tier {
    /// Holds the data. One region takes writes.
    Database,
    /// Runs the application.
    Compute,
    /// Sends clients to a region.
    Traffic,
}

impl Tier {
    /// All tiers, in the order in which a failover changes them.
    pub const ALL: [Self; 3] = [Self::Database, Self::Compute, Self::Traffic];

    /// Returns the configuration key.
    pub fn key(self) -> &'static str {
        match self {
            Self::Database => "database",
            Self::Compute => "compute",
            Self::Traffic => "traffic",
        }
    }
}

/// The purpose of a plan, with the stages that it asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// `from` is lost and may not answer: `Fence`, `Promote`, `Verify`, `Grow`, `Route`.
    Failover,
    /// Both regions are healthy, and no write may be lost: `Grow`, `CatchUp`, `Fence`, `Promote`, `Verify`, `Route`.
    /// If a step fails before `Promote`, the earlier ones are undone. A reprotect follows.
    Switchover,
    /// `to` is active, and `from` has returned as a primary: `Fence`.
    Fence,
    /// `to` is active, and `from` is not its standby: `Fence`, `Rejoin`, `Shrink`, `Release`. `from` may be a former
    /// primary, empty, or a standby of another region.
    Reprotect,
    /// The service is active in all regions, and `from` is lost: `Grow` for each other region, which is then
    /// both `from` and `to`; then `Share(0)`, or `Route` if only one region is left.
    Drain,
    /// The service is active in all regions, and `from` has returned: `Grow`, `Share` in rising steps, then `Shrink` and
    /// `Release` for each other region. `to` is the same as `from`.
    Restore,
}

/// A stage of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Database: waits until `to` is close behind `from`, while `from` still takes writes.
    CatchUp,
    /// Database: stops writes in `from`.
    Fence,
    /// Database: makes `to` the primary. In a switchover it first waits for the last write of `from`.
    Promote,
    /// Database: proves that `to` takes writes.
    Verify,
    /// Database: saves what only `from` has, and makes it a standby of `to`. `{ "param": "discard" }` is a boolean.
    Rejoin,
    /// Compute: grows `to` to this percentage of the size that `from` had while it was healthy.
    Grow(u32),
    /// Compute: shrinks `from` to its standby size. A move asks for it to stop what runs in the active region only.
    ///
    /// Database: disconnects the clients that are left in `from`, and then fails if writes are still sent there.
    Shrink,
    /// Traffic: sends all clients to `to`.
    Route,
    /// Traffic: gives `from` this percentage of its normal share, and leaves the other regions as they are.
    Share(u32),
    /// Compute: lets the autoscaler of `to` scale in again.
    Release,
}

/// A part in one region.
#[derive(Debug)]
pub struct Site<'a, P: ?Sized> {
    /// The name of the service.
    pub service: &'a str,
    /// The name of the region.
    pub region: &'a str,
    /// The parsed settings.
    pub settings: &'a P,
    /// The settings as the user wrote them, for a part that passes them on to one action.
    pub table: &'a Value,
    /// The name of the part's probe in this region.
    pub probe: &'a str,
}

/// The change of roles that a plan makes.
#[derive(Debug)]
pub struct Change<'a, P: ?Sized> {
    /// The purpose of the plan.
    pub purpose: Purpose,
    /// The region that is not active after the plan.
    pub from: &'a Site<'a, P>,
    /// The region that is active after the plan.
    pub to: &'a Site<'a, P>,
    /// All regions of the service, including `from` and `to`.
    pub sites: &'a [Site<'a, P>],
    /// The name of the part within its service, such as `postgres`, or `postgres-2` for the second of its kind.
    pub label: &'a str,
}

impl<'a, P: ?Sized> Change<'a, P> {
    /// Returns the regions that are not active after the plan.
    pub(crate) fn standbys(&self) -> impl Iterator<Item = &Site<'a, P>> {
        self.sites.iter().filter(|site| site.region != self.to.region)
    }

    /// Returns the region whose size a stage of a compute part changes.
    pub(crate) fn scaled_site(&self, stage: Stage) -> &Site<'a, P> {
        if stage == Stage::Shrink { self.from } else { self.to }
    }

    /// Returns the name that the plan gives to this part's step `name`, for `{ "step": …, "output": … }`.
    pub fn step_name(&self, name: &str) -> String {
        format!("{name}-{}", self.label)
    }

    /// Returns a name for the part that is unique among all services, for the `service` key of a promotion.
    pub fn qualified_name(&self) -> String {
        format!("{}-{}", self.to.service, self.label)
    }
}

/// A step that a part contributes to a plan.
#[derive(Clone, Debug, PartialEq)]
pub struct PartStep {
    /// A verb that is unique among the part's steps in one plan, such as `promote`.
    pub name: String,
    /// The step's table without `after`, such as `{ "redis": { "promote": { … } }, "timeout": "1m" }`. Nulls are
    /// dropped. The expansion sets `on_error` and `fence` unless they are here.
    pub table: Value,
}

impl PartStep {
    /// Creates a step.
    pub fn new(name: impl Into<String>, table: Value) -> Self {
        Self { name: name.into(), table }
    }

    /// Creates the step of an action. Its parameters are a table, because they may hold references and leave defaults out.
    pub(crate) fn of(name: impl Into<String>, verb: impl ActionVerb, parameters: Value) -> Self {
        Self::new(name, action_table(verb, parameters))
    }

    pub(crate) fn named(self, name: &str) -> Self {
        Self { name: name.to_owned(), ..self }
    }

    pub(crate) fn timeout(mut self, timeout: HumanDuration) -> Self {
        self.table["timeout"] = json!(timeout);
        self
    }

    pub(crate) fn estimate(mut self, estimate: HumanDuration) -> Self {
        self.table["estimate"] = json!(estimate);
        self
    }

    /// Lets the run go on if the step fails.
    pub(crate) fn optional(mut self) -> Self {
        self.table["on_error"] = "continue".into();
        self
    }
}

/// Returns the steps at `stage` that all replicated databases share: the standby catches up, and the primary is fenced.
/// A part answers first for its other stages, and where it differs.
///
/// `fence` stops the writes of the side that is left. `catch_up` waits until the new side has all that it wrote.
pub(crate) fn handover_steps(stage: Stage, purpose: Purpose, fence: PartStep, catch_up: PartStep) -> Vec<PartStep> {
    match (stage, purpose) {
        (Stage::CatchUp, _) => vec![catch_up.timeout(minutes(5))],
        // The promotion waits for this step, and the server is probably gone.
        (Stage::Fence, Purpose::Failover) => vec![fence.timeout(seconds(2))],
        (Stage::Fence, Purpose::Switchover) => {
            vec![fence.timeout(seconds(10)), catch_up.named("last-write").timeout(seconds(10))]
        }
        (Stage::Fence, _) => vec![fence.timeout(minutes(10))],
        _ => Vec::new(),
    }
}

/// Returns the step in which disconnected clients connect again, and show whether they still write.
pub(crate) fn wait_for_clients() -> PartStep {
    PartStep::new("reconnect", json!({ "wait": seconds(15) }))
}

pub(crate) const fn seconds(count: u64) -> HumanDuration {
    HumanDuration::secs(count)
}

pub(crate) const fn minutes(count: u64) -> HumanDuration {
    seconds(60 * count)
}

pub(crate) const fn hours(count: u64) -> HumanDuration {
    minutes(60 * count)
}

/// Returns `{ family: { verb: parameters } }`.
pub(crate) fn action_table(verb: impl ActionVerb, parameters: Value) -> Value {
    verb.kind().rsplit('.').fold(parameters, |inner, key| Value::from_iter([(key, inner)]))
}

/// Returns a probe of a provider's API, with an interval (default: 10 s) and a timeout that suit a rate-limited API.
pub(crate) fn api_probe(kind: &str, parameters: &Value, interval: Option<HumanDuration>) -> Value {
    json!({ kind: parameters, "interval": interval.unwrap_or(HumanDuration::secs(10)), "timeout": "5s" })
}

/// Returns the probe of a traffic part: whether the destination of the routing step `step` gets traffic.
pub(crate) fn route_probe(step: &Value) -> Value {
    api_probe("route", &json!({ "step": step }), None)
}

/// Rejects a key, at `at`, that has the same value in two regions.
pub(crate) fn check_distinct<P>(sites: &[Site<'_, P>], value: fn(&P) -> &String, at: &Path, report: &mut Report<'_>) {
    let distinct: std::collections::BTreeSet<_> = sites.iter().map(|site| value(site.settings)).collect();
    if distinct.len() < sites.len() {
        let fix = "give each region its own, as a table by region or with `{region}`";
        report.error(
            "same_in_regions",
            at,
            "two regions have the same value, so traffic cannot move between them",
            fix,
        );
    }
}

/// The settings of any part.
pub type AnySettings = dyn Any;

/// An error in the table of a part.
pub type ParseError = serde_path_to_error::Error<serde_json::Error>;

/// A [`Part`] with its type erased. The other functions take only settings that `parse` of the same kind returned.
#[derive(Debug)]
pub struct PartKind {
    /// The key of the service under which the part is declared.
    pub tier: Tier,
    /// The key within the tier.
    pub name: &'static str,
    /// Returns the schema of the settings in one region.
    pub schema: fn(&mut SchemaGenerator) -> Schema,
    /// Parses the settings of one region.
    pub parse: fn(&Value) -> Result<Box<AnySettings>, ParseError>,
    /// See [`Part::probe`].
    pub probe: fn(&Site<'_, AnySettings>) -> Option<Value>,
    /// See [`Part::return_probe`].
    pub return_probe: fn(&Site<'_, AnySettings>) -> Option<Value>,
    /// See [`Part::local_failover`].
    pub local_failover: fn() -> Option<Value>,
    /// See [`Part::steps`].
    pub steps: fn(Stage, &Change<'_, AnySettings>) -> Vec<PartStep>,
    /// See [`Part::check`].
    pub check: fn(&[Site<'_, AnySettings>], &Path, &mut Report<'_>),
}

impl PartKind {
    /// Describes the part `P`, which is declared as `TIER.NAME`.
    pub const fn of<P: Part>(tier: Tier, name: &'static str) -> Self {
        Self {
            tier,
            name,
            schema: P::json_schema,
            parse: parse::<P>,
            probe: |site| P::probe(&downcast(site)?),
            return_probe: |site| P::return_probe(&downcast(site)?),
            local_failover: P::local_failover,
            steps: steps::<P>,
            check: |sites, at, report| P::check(&sites.iter().filter_map(downcast).collect::<Vec<_>>(), at, report),
        }
    }
}

fn parse<P: Part>(table: &Value) -> Result<Box<AnySettings>, ParseError> {
    Ok(Box::new(serde_path_to_error::deserialize::<_, P>(table)?))
}

fn steps<P: Part>(stage: Stage, change: &Change<'_, AnySettings>) -> Vec<PartStep> {
    let (Some(from), Some(to)) = (downcast(change.from), downcast(change.to)) else { return Vec::new() };
    let sites: Vec<Site<'_, P>> = change.sites.iter().filter_map(downcast).collect();
    P::steps(stage, &Change { purpose: change.purpose, from: &from, to: &to, sites: &sites, label: change.label })
}

fn downcast<'a, P: Part>(site: &Site<'a, AnySettings>) -> Option<Site<'a, P>> {
    let Site { service, region, settings, table, probe } = *site;
    Some(Site { service, region, settings: settings.downcast_ref()?, table, probe })
}
