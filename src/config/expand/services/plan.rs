//! Builds one generated plan from the stages of the parts and the user's steps.

use std::sync::Arc;

use serde_json::{Map, Value, json};

use super::old_region;
use super::parts::{DeclaredPart, Move};
use super::service::Service;
use crate::config::expand::regional::Scope;
use crate::config::raw::declaration::UserStage;
use providers::sdk::config::diagnostics::report::Origin;
use providers::sdk::part::{Purpose, Stage, Tier};

/// The names of the steps that the next stage waits for.
pub(super) type After = Vec<String>;

/// A generated step.
pub(super) struct Step {
    pub name: String,
    pub table: Map<String, Value>,
    /// The part, health check or step of the declaration that it comes from.
    pub origin: Arc<dyn Origin>,
}

/// A generated plan.
pub(super) struct Plan<'a> {
    pub name: String,
    /// The keys of the plan other than `steps`.
    pub table: Value,
    /// The steps in display order.
    pub steps: Vec<Step>,
    /// The regions that `{from}` and `{region}` stand for.
    pub change: Move,
    service: &'a Service<'a>,
}

impl<'a> Plan<'a> {
    pub(super) fn new(service: &'a Service<'a>, name: String, description: &str, change: Move) -> Self {
        Self { name, table: json!({ "description": description }), steps: Vec::new(), change, service }
    }

    pub(super) fn region_name(&self, region: usize) -> &'a str {
        &self.service.regions()[region]
    }

    fn scope(&self) -> Scope<'a> {
        let regions = self.service.regions();
        Scope { region: &regions[self.change.to], from: Some(&regions[self.change.from]) }
    }

    fn add(&mut self, name: String, table: Value, after: &[String], origin: Arc<dyn Origin>) -> After {
        let mut table = if let Value::Object(table) = table { table } else { Map::new() };
        // A user's step keeps its own list in front. Anything but a list is left for the validation to reject.
        if !after.is_empty()
            && let Value::Array(own) = table.entry("after").or_insert_with(|| json!([]))
        {
            own.extend(after.iter().map(|step| json!(step)));
        }
        self.steps.push(Step { name: name.clone(), table, origin });
        vec![name]
    }

    /// Adds a stage for all parts of a tier, side by side.
    pub(super) fn stage(&mut self, tier: Tier, stage: Stage, after: &[String]) -> After {
        self.stage_as(tier, stage, self.change, "", after)
    }

    /// Like [`Self::stage`], for a stage that occurs several times: with its own regions, and a suffix for its names.
    pub(super) fn stage_as(&mut self, tier: Tier, stage: Stage, change: Move, suffix: &str, after: &[String]) -> After {
        let parts: Vec<&DeclaredPart> = self.service.parts_of(tier).collect();
        self.stage_of(&parts, stage, change, suffix, after)
    }

    /// Like [`Self::stage_as`], for some parts only.
    pub(super) fn stage_of(
        &mut self,
        parts: &[&DeclaredPart],
        stage: Stage,
        change: Move,
        suffix: &str,
        after: &[String],
    ) -> After {
        let last_steps = parts.iter().filter_map(|part| self.part_steps(part, stage, change, suffix, after));
        or_unchanged(last_steps.collect(), after)
    }

    /// Adds the steps of one part one after another, and returns the name of the last.
    fn part_steps(
        &mut self,
        part: &DeclaredPart,
        stage: Stage,
        change: Move,
        suffix: &str,
        after: &[String],
    ) -> Option<String> {
        let mut last: Option<After> = None;
        for step in part.steps(stage, change, &format!("{}{suffix}", part.label)) {
            let origin = part.origin_of(&step.table, stage, change);
            last = Some(self.add(step.name, step.table, last.as_deref().unwrap_or(after), origin));
        }
        last?.pop()
    }

    /// Adds the user's steps of a stage. They run side by side, unless they name each other in `after`.
    pub(super) fn user_stage(&mut self, stage: UserStage, after: &[String]) -> After {
        let (service, scope) = (self.service, self.scope());
        let steps = service.steps.iter().filter(|(_, step_stage, _)| *step_stage == stage);
        let is_failover = self.change.purpose == Purpose::Failover;
        let added = steps.flat_map(|(name, _, step)| {
            let defaults = if is_failover { old_region::defaults(service, name, stage, step) } else { json!({}) };
            self.with_defaults(&defaults, |plan| {
                plan.add(name.clone(), step.resolve(scope), after, step.origin(scope.region))
            })
        });
        or_unchanged(added.collect(), after)
    }

    /// Adds a step that waits for the health check of a region, if the service has one. `table` has its other keys.
    pub(super) fn verify_health(&mut self, name: &str, region: usize, mut table: Value, after: &[String]) -> After {
        let Some((probe, health)) = self.service.health_name(region).zip(self.service.key("health")) else {
            return after.to_vec();
        };
        table["verify"]["probe"]["probe"] = probe.into();
        self.add(name.to_owned(), table, after, health.origin(&self.service.regions()[region]))
    }

    /// Runs `build`, and gives the steps that it adds each key of `defaults` that they do not set themselves.
    pub(super) fn with_defaults(&mut self, defaults: &Value, build: impl FnOnce(&mut Self) -> After) -> After {
        let first = self.steps.len();
        let last_steps = build(self);
        for step in &mut self.steps[first..] {
            let mut missing = defaults.as_object().cloned().unwrap_or_default();
            missing.retain(|key, _| !is_decided(&step.table, key));
            step.table.extend(missing);
        }
        last_steps
    }

    /// Declares the parameter with which a person gives up writes that cannot be saved.
    pub(super) fn allow_discard(&mut self) {
        let about = "Give up the writes that only the former primary has, if they cannot be saved.";
        self.table["parameters"] = json!({ "discard": { "type": "boolean", "default": false, "description": about } });
    }

    /// Copies the service's drills into this plan. Only a plan that `is_scheduled` keeps their schedules.
    pub(super) fn add_drills(&mut self, is_scheduled: bool) {
        if let Some(drills) = self.service.key("drills") {
            let mut drills = drills.resolve(self.scope());
            let tables = drills.as_object_mut().into_iter().flat_map(Map::values_mut).filter_map(Value::as_object_mut);
            if !is_scheduled {
                for drill in tables {
                    drill.remove("schedule");
                }
            }
            self.table["drills"] = drills;
        }
        if let Some(every) = self.service.written.value.get("drill_every")
            && is_scheduled
        {
            self.table["drill_every"] = every.clone();
        }
    }
}

/// Returns true if the step sets `key`, or another key that a default for `key` would contradict.
fn is_decided(step: &Map<String, Value>, key: &str) -> bool {
    let has = |key: &str| step.contains_key(key);
    match key {
        // A notification that fails never stops a run.
        "on_error" => has("on_error") || has("sns") || step.get("fence").is_some_and(|need| need == "best-effort"),
        "fence" => has("fence") || has("on_error"),
        "timeout" => has("timeout") || has("estimate"),
        _ => has(key),
    }
}

fn or_unchanged(added: After, after: &[String]) -> After {
    if added.is_empty() { after.to_vec() } else { added }
}

/// Returns the steps of all branches, each once.
pub(super) fn join(branches: &[&After]) -> After {
    let mut steps = After::new();
    for step in branches.iter().copied().flatten() {
        if !steps.contains(step) {
            steps.push(step.clone());
        }
    }
    steps
}
