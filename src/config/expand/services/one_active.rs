//! The scenarios and plans of a service that is active in one region, for each ordered pair of regions.

use serde_json::{Value, json};

use super::compute::{Resize, Workloads, hand_over, resize, resize_in_failover};
use super::followers::{disconnect_clients, promote_optional, rejoin_optional};
use super::output::Output;
use super::parts::Move;
use super::plan::{After, Plan, join};
use super::service::Service;
use crate::config::raw::FenceNeed;
use crate::config::raw::declaration::{StandbyHealthy, UserStage};
use kernel::model::AdjustmentKind;
use kernel::wording::names::{Procedure, direction_name};
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::part::{Purpose, Stage, Tier};

/// The time that a failover spends on fencing a database that may not answer, unless its part sets another.
const BEST_EFFORT_FENCE_TIMEOUT: &str = "10s";

/// Generates the scenarios and plans of all directions.
pub(super) fn generate(service: &Service<'_>, output: &mut Output, report: &mut Report<'_>) {
    let count = service.regions().len();
    for (from, to) in (0..count).flat_map(|from| (0..count).map(move |to| (from, to))).filter(|(from, to)| from != to) {
        let direction = Direction { service, from, to };
        let mut scenario = direction.scenario();
        for (key, plan) in [
            ("plan", direction.failover()),
            ("switchover", direction.switchover()),
            ("fence", direction.fence()),
            ("reprotect", direction.reprotect()),
        ] {
            if let Some(name) = output.add_plan(service, plan, report) {
                scenario[key] = name.into();
            }
        }
        let (from, to) = direction.names();
        let name = direction_name(service.name, from, to);
        output.add("scenarios", &name, scenario, service.written.origin(from), report);
    }
}

/// The service while it is active in `from`, with `to` as its standby.
struct Direction<'a> {
    service: &'a Service<'a>,
    from: usize,
    to: usize,
}

impl<'a> Direction<'a> {
    fn names(&self) -> (&'a str, &'a str) {
        (&self.service.regions()[self.from], &self.service.regions()[self.to])
    }

    fn standby_healthy(&self) -> StandbyHealthy {
        let change = Move { purpose: Purpose::Failover, from: self.from, to: self.to };
        let is_pilot_light = Workloads::of(self.service, change).is_pilot_light(self.to);
        let default = match is_pilot_light {
            // In an outage, its application still finds the lost database under that name.
            _ if !self.service.database_records().is_empty() => StandbyHealthy::AfterPromotion,
            true => StandbyHealthy::AfterGrowth,
            false => StandbyHealthy::Always,
        };
        self.service.declaration.standby_healthy.unwrap_or(default)
    }

    fn scenario(&self) -> Value {
        let service = self.service;
        let mut requires = service.own_requirements(self.to);
        requires.extend(service.parts_of(Tier::Database).map(|part| part.is_promotable(self.to)));
        // A region that is down by design must at least be observable, or the run could never verify it.
        let state = if self.standby_healthy() == StandbyHealthy::Always { "up" } else { "not unknown" };
        if (state == "up" || !service.has(Tier::Database))
            && let Some(probe) = service.health_name(self.to)
        {
            requires.push(json!(format!("{probe} is {state}")));
        }

        let mut scenario = service.scenario_for_loss(self.from);
        let (from, to) = self.names();
        scenario["from"] = from.into();
        scenario["to"] = to.into();
        scenario["requires"] = requires.into();
        if service.has(Tier::Database) {
            let pairs = service.database_probes(self.to).zip(service.database_probes(self.from));
            scenario["replication"] =
                pairs.map(|(standby, primary)| json!({ "standby": standby, "primary": primary })).collect();
        }
        if let Some(condition) = self.has_returned() {
            scenario["reprotect_when"] = condition;
        }
        scenario
    }

    /// Returns the condition under which `to` can be reprotected, if its database probes alone do not show that.
    fn has_returned(&self) -> Option<Value> {
        let conditions: Vec<Value> = self.service.parts_of(Tier::Database).map(|part| part.answers(self.to)).collect();
        conditions.iter().any(Value::is_object).then(|| json!({ "all": conditions }))
    }

    fn plan(&self, purpose: Purpose, procedure: Procedure<'_>, description: &str) -> Plan<'a> {
        // A fence and a reprotect leave `from` active, and act on the other region.
        let (from, to) = match purpose {
            Purpose::Fence | Purpose::Reprotect => (self.to, self.from),
            _ => (self.from, self.to),
        };
        Plan::new(self.service, procedure.plan_name(self.service.name), description, Move { purpose, from, to })
    }

    /// Compute grows while the databases are fenced and promoted. Traffic moves only to a verified region.
    fn failover(&self) -> Plan<'a> {
        let (from, to) = self.names();
        let description = format!("Fails {} over to {to} when {from} is lost.", self.service.name);
        let mut plan = self.plan(Purpose::Failover, Procedure::Failover { from, to }, &description);
        let prepared = plan.user_stage(UserStage::BeforePromotion, &[]);
        let fenced = self.fence_lost_region(&mut plan, &prepared);
        let writable = self.promote(&mut plan, &fenced);
        let workloads = Workloads::of(self.service, plan.change);
        let mut grown =
            resize_in_failover(&mut plan, AdjustmentKind::Grow, &workloads.overlapping, &After::new(), &writable);
        let stopped = resize(&mut plan, AdjustmentKind::Stop, &workloads.exclusive, &prepared);
        grown.extend(resize_in_failover(&mut plan, AdjustmentKind::Start, &workloads.exclusive, &stopped, &writable));
        let ready = plan.user_stage(UserStage::BeforeTraffic, &join(&[&writable, &grown]));
        let healthy = plan.verify_health("healthy", self.to, json!({}), &ready);
        let routed = plan.stage(Tier::Traffic, Stage::Route, &healthy);
        plan.with_defaults(&json!({ "post_recovery": true }), |plan| plan.user_stage(UserStage::Afterwards, &routed));
        plan.with_defaults(&in_background(), |plan| hand_over(plan, &workloads.background, &routed));
        // One drill runs at a time, so with more than two regions only one target gets the schedule.
        plan.add_drills(self.to == (self.from + 1) % self.service.regions().len());
        plan
    }

    fn fence_lost_region(&self, plan: &mut Plan<'a>, after: &[String]) -> After {
        let fence = |plan: &mut Plan<'a>| plan.stage(Tier::Database, Stage::Fence, after);
        if self.service.declaration.fence != Some(FenceNeed::Required) {
            return plan.with_defaults(&json!({ "fence": "best-effort", "timeout": BEST_EFFORT_FENCE_TIMEOUT }), fence);
        }
        let first = plan.steps.len();
        let fenced = fence(plan);
        for step in &mut plan.steps[first..] {
            step.table.retain(|key, _| key != "fence" && key != "on_error");
        }
        fenced
    }

    /// Everything slow comes before the fence, because writes pause from the fence until traffic has moved. The
    /// engine undoes the run if it fails before the promotion, and otherwise runs the reprotect after it.
    fn switchover(&self) -> Plan<'a> {
        let (from, to) = self.names();
        let description = format!("Moves {} from {from} to {to} without losing a write.", self.service.name);
        let mut plan = self.plan(Purpose::Switchover, Procedure::Switchover { from, to }, &description);
        let workloads = Workloads::of(self.service, plan.change);
        // Until the fence, the name of a database still leads to a primary that works.
        let needs_promotion = self.service.declaration.standby_healthy == Some(StandbyHealthy::AfterPromotion);
        let is_healthy_late = needs_promotion || !workloads.exclusive.is_empty();
        // A standby that can be healthy now grows as in a failover, which waits for its targets.
        let regions = if is_healthy_late { plan.change } else { Move { purpose: Purpose::Failover, ..plan.change } };
        let growth =
            Resize { change: AdjustmentKind::Grow, parts: &workloads.overlapping, regions, percent: 100, suffix: "" };
        let mut serving = growth.add_to(&mut plan, &[]);
        if !is_healthy_late {
            serving = plan.verify_health("healthy", self.to, json!({}), &serving);
        }
        let prepared = plan.user_stage(UserStage::BeforePromotion, &serving);
        // Workers finish their jobs while the database still takes writes.
        let idle = resize(&mut plan, AdjustmentKind::Stop, &workloads.background, &prepared);
        let close = plan.stage(Tier::Database, Stage::CatchUp, &idle);
        let stopped = resize(&mut plan, AdjustmentKind::Stop, &workloads.exclusive, &close);
        let fenced = plan.stage(Tier::Database, Stage::Fence, &stopped);
        let writable = self.promote(&mut plan, &fenced);
        let started = resize(&mut plan, AdjustmentKind::Start, &workloads.exclusive, &writable);
        let mut ready = plan.user_stage(UserStage::BeforeTraffic, &started);
        if is_healthy_late {
            ready = plan.verify_health("healthy", self.to, json!({}), &ready);
        }
        let routed = plan.stage(Tier::Traffic, Stage::Route, &ready);
        plan.with_defaults(&json!({ "post_recovery": true }), |plan| plan.user_stage(UserStage::Afterwards, &routed));
        plan.with_defaults(&in_background(), |plan| {
            resize(plan, AdjustmentKind::Start, &workloads.background, &routed)
        });
        plan
    }

    /// Makes the databases writable in `to`, and points their records there.
    fn promote(&self, plan: &mut Plan<'a>, after: &[String]) -> After {
        let promoted = plan.stage(Tier::Database, Stage::Promote, after);
        let writable = plan.stage(Tier::Database, Stage::Verify, &promoted);
        let mut last_steps = plan.stage_of(&self.service.database_records(), Stage::Route, plan.change, "", &writable);
        last_steps.extend(promote_optional(plan, self.service, &writable));
        last_steps
    }

    fn fence(&self) -> Plan<'a> {
        let (active, returned) = self.names();
        let procedure =
            Procedure::Fence { region: returned, active: (self.service.regions().len() > 2).then_some(active) };
        let description = format!("Stops writes in {returned} while {} is active in {active}.", self.service.name);
        let mut plan = self.plan(Purpose::Fence, procedure, &description);
        plan.stage(Tier::Database, Stage::Fence, &[]);
        plan
    }

    fn reprotect(&self) -> Plan<'a> {
        let (active, returned) = self.names();
        let description = format!("Makes {returned} a standby of {} in {active}.", self.service.name);
        let mut plan = self.plan(Purpose::Reprotect, Procedure::Reprotect { region: returned, active }, &description);
        let fenced = plan.stage(Tier::Database, Stage::Fence, &[]);
        if !self.service.declaration.database.is_empty() {
            plan.allow_discard();
        }
        let following = plan.stage(Tier::Database, Stage::Rejoin, &fenced);
        rejoin_optional(&mut plan, self.service, &following);
        disconnect_clients(&mut plan, self.service, &following);
        let parts: Vec<_> = self.service.parts_of(Tier::Compute).collect();
        let shrunk = plan.with_defaults(&json!({ "on_error": "continue" }), |plan| {
            let shrunk = resize(plan, AdjustmentKind::Shrink, &parts, &following);
            resize(plan, AdjustmentKind::Release, &parts, &following);
            shrunk
        });
        plan.user_stage(UserStage::AfterRejoin, &shrunk);
        plan
    }
}

/// Returns the keys of a step that the recovery does not wait for. The engine repeats it if it fails.
fn in_background() -> Value {
    json!({ "post_recovery": true, "on_error": "continue" })
}
