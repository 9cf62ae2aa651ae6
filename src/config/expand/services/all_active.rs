//! The scenarios and plans of a service that is active in all regions: one drain and one gradual return for each.

use serde_json::{Value, json};

use super::compute::Resize;
use super::output::Output;
use super::parts::Move;
use super::plan::{After, Plan, join};
use super::service::Service;
use crate::config::raw::declaration::{Restore, UserStage};
use kernel::model::execution::sizing::{LOAD_PARAMETER, load_percent};
use kernel::model::{AdjustmentKind, HumanDuration};
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::validators::validate_nonzero;
use providers::sdk::part::{Purpose, Stage, Tier};

/// The time that a health check gets, beyond the hold, before a returning region is drained again.
const HOLD_ALLOWANCE: HumanDuration = HumanDuration::secs(30);

/// Generates the scenario and the plans of each region.
pub(super) fn generate(service: &Service<'_>, output: &mut Output, report: &mut Report<'_>) {
    let restore = service.declaration.restore.clone().unwrap_or_default();
    validate_restore(service, &restore, report);
    for (lost, region) in service.regions().iter().enumerate() {
        let loss = Loss { service, lost };
        let mut scenario = service.scenario_for_loss(lost);
        scenario["requires"] = json!([loss.another_region_serves()]);
        scenario["plan"] = json!(output.add_plan(service, loss.drain(), report));
        scenario["failback"] = json!(output.add_plan(service, loss.restore(&restore), report));
        scenario["failback_after"] = json!(restore.after);
        let name = format!("{}-drain-{region}", service.name);
        output.add("scenarios", &name, scenario, service.written.origin(region), report);
    }
}

fn validate_restore(service: &Service<'_>, restore: &Restore, report: &mut Report<'_>) {
    let at = service.written.at.key("restore");
    validate_nonzero(report, &at.key("after"), Some(restore.after));
    let shares: Vec<u32> = [0].iter().chain(&restore.shares).chain(&[100]).copied().collect();
    if !shares.is_sorted_by(|earlier, later| earlier < later) {
        let message = "these percentages must rise, and lie between 1 and 99";
        report.error("not_rising", &at.key("shares"), message, "write `shares = [10, 50]`");
    }
}

/// The service without one of its regions.
struct Loss<'a> {
    service: &'a Service<'a>,
    lost: usize,
}

impl<'a> Loss<'a> {
    fn others(&self) -> impl Iterator<Item = usize> + use<> {
        let lost = self.lost;
        (0..self.service.regions().len()).filter(move |region| *region != lost)
    }

    fn is_up(&self, region: usize) -> String {
        format!("{} is up", self.service.health_name(region).unwrap_or_default())
    }

    fn another_region_serves(&self) -> Value {
        let serves = |region: usize| {
            let mut conditions = self.service.own_requirements(region);
            conditions.push(self.is_up(region).into());
            if conditions.len() == 1 { conditions.remove(0) } else { json!({ "all": conditions }) }
        };
        let mut regions: Vec<Value> = self.others().map(serves).collect();
        if regions.len() == 1 { regions.remove(0) } else { json!({ "any": regions }) }
    }

    /// Returns a plan in which both `{region}` and `{from}` are the lost region.
    fn plan(&self, purpose: Purpose, verb: &str, description: &str) -> Plan<'a> {
        let name = format!("{}-{verb}-{}", self.service.name, self.service.regions()[self.lost]);
        let mut plan = Plan::new(self.service, name, description, Move { purpose, from: self.lost, to: self.lost });
        if self.service.regions().len() > 2 && self.service.has(Tier::Compute) {
            let about =
                "The load of each serving region, in percent of its normal load. By default the daemon sets it.";
            let parameter = json!({ "type": "integer", "default": self.usual_load(purpose), "description": about });
            plan.table["parameters"] = json!({ LOAD_PARAMETER: parameter });
        }
        plan
    }

    /// Returns the load of each serving region after the plan, in percent, if no further region is drained.
    fn usual_load(&self, purpose: Purpose) -> u32 {
        let regions = self.service.regions().len();
        let serving = if purpose == Purpose::Drain { regions - 1 } else { regions };
        u32::try_from(load_percent(regions, serving)).unwrap_or(u32::MAX)
    }

    /// Resizes the compute of a region if it is healthy. A failure does not stop the run.
    fn resize(&self, plan: &mut Plan<'a>, change: AdjustmentKind, region: usize, after: &[String]) -> After {
        let parts: Vec<_> = self.service.parts_of(Tier::Compute).collect();
        let resize = Resize {
            change,
            parts: &parts,
            regions: Move { from: region, to: region, ..plan.change },
            percent: self.usual_load(plan.change.purpose),
            suffix: &format!("-{}", self.service.regions()[region]),
        };
        let defaults = json!({ "when": self.is_up(region), "on_error": "continue" });
        plan.with_defaults(&defaults, |plan| resize.add_to(plan, after))
    }

    fn resize_others(&self, plan: &mut Plan<'a>, change: AdjustmentKind, after: &[String]) -> After {
        join(&[&self.others().flat_map(|region| self.resize(plan, change, region, after)).collect()])
    }

    fn drain(&self) -> Plan<'a> {
        let service = self.service;
        let description = format!("Takes {} out of the traffic of {}.", service.regions()[self.lost], service.name);
        let mut plan = self.plan(Purpose::Drain, "drain", &description);
        let prepared = plan.user_stage(UserStage::BeforePromotion, &[]);
        let grown = self.resize_others(&mut plan, AdjustmentKind::Grow, &prepared);
        let ready = plan.user_stage(UserStage::BeforeTraffic, &grown);
        let drained = match self.others().collect::<Vec<_>>()[..] {
            // The only other region may still be drained from an earlier outage, so it gets its full share too.
            [to] => {
                let change = Move { to, ..plan.change };
                plan.stage_as(Tier::Traffic, Stage::Route, change, "", &ready)
            }
            _ => plan.stage(Tier::Traffic, Stage::Share(0), &ready),
        };
        plan.with_defaults(&json!({ "post_recovery": true }), |plan| plan.user_stage(UserStage::Afterwards, &drained));
        plan.add_drills(self.lost == 0);
        plan
    }

    fn restore(&self, restore: &Restore) -> Plan<'a> {
        let service = self.service;
        let description = format!("Returns {} to the traffic of {}.", service.regions()[self.lost], service.name);
        let mut plan = self.plan(Purpose::Restore, "restore", &description);
        let timeout = HumanDuration(restore.hold.get().saturating_add(HOLD_ALLOWANCE.get()));
        let hold =
            json!({ "verify": { "probe": { "for": restore.hold } }, "timeout": timeout, "estimate": restore.hold });
        // Its autoscaler may have scaled in while it had no traffic.
        let grown = self.resize(&mut plan, AdjustmentKind::Grow, self.lost, &[]);
        let restored = plan.with_defaults(&json!({ "on_error": "compensate" }), |plan| {
            let mut after = grown;
            for percent in restore.shares.iter().copied().chain([100]) {
                let change = plan.change;
                let shifted =
                    plan.stage_as(Tier::Traffic, Stage::Share(percent), change, &format!("-{percent}"), &after);
                // A part that is either on or off has no steps below 100.
                if shifted != after {
                    after = plan.verify_health(&format!("hold-{percent}"), self.lost, hold.clone(), &shifted);
                }
            }
            after
        });
        let shrunk = self.resize_others(&mut plan, AdjustmentKind::Shrink, &restored);
        self.resize_others(&mut plan, AdjustmentKind::Release, &shrunk);
        plan.user_stage(UserStage::AfterRejoin, &shrunk);
        plan
    }
}
