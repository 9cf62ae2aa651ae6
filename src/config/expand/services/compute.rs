//! The steps of a service's compute parts, each marked with the change of size that it makes.

use serde_json::json;

use super::parts::{DeclaredPart, Move, acted_on};
use super::plan::{After, Plan, join};
use super::service::Service;
use kernel::model::AdjustmentKind;
use providers::sdk::part::{Purpose, Stage, Tier};

/// The time that a failover waits for a workload to stop. Kubernetes and ECS give it 30 s before they kill it.
const STOP_TIMEOUT: &str = "40s";
/// The time that it waits for the first answer of a region that may be lost.
const STOP_ESTIMATE: &str = "5s";

/// The compute parts of a service, by how a move treats them.
#[derive(Default)]
pub(super) struct Workloads<'a> {
    /// They may run in both regions at once.
    pub overlapping: Vec<&'a DeclaredPart>,
    /// They run in one region at a time, and clients may need them.
    pub exclusive: Vec<&'a DeclaredPart>,
    /// They run in one region at a time, and traffic does not wait for them.
    pub background: Vec<&'a DeclaredPart>,
}

impl<'a> Workloads<'a> {
    pub(super) fn of(service: &'a Service<'_>, change: Move) -> Self {
        let is_idle = |part: &DeclaredPart| part.is_idle_as_standby(change.from) && part.is_idle_as_standby(change.to);
        let main = service.parts_of(Tier::Compute).find(|part| !part.is_scheduled());
        let is_main = |part: &DeclaredPart| main.is_some_and(|main| main.label == part.label);
        // In a warm standby, a part that is idle is probably a worker. It could also serve clients, so only a failover
        // acts on that guess: its old region has failed them already.
        let has_workers = change.purpose == Purpose::Failover && main.is_some_and(|main| !is_idle(main));
        let mut workloads = Self::default();
        for part in service.parts_of(Tier::Compute) {
            match part.active_only() {
                Some(true) if is_main(part) => workloads.exclusive.push(part),
                Some(true) => workloads.background.push(part),
                None if has_workers && is_idle(part) => workloads.exclusive.push(part),
                _ => workloads.overlapping.push(part),
            }
        }
        workloads
    }

    /// True if something that clients may need does not run in the standby.
    pub(super) fn is_pilot_light(&self, region: usize) -> bool {
        self.overlapping.iter().chain(&self.exclusive).any(|part| part.is_idle_as_standby(region))
    }
}

/// One change of size for some parts.
pub(super) struct Resize<'a> {
    pub change: AdjustmentKind,
    pub parts: &'a [&'a DeclaredPart],
    pub regions: Move,
    /// The size that a growth reaches, in percent of that of `regions.from`.
    pub percent: u32,
    /// The end of the steps' names.
    pub suffix: &'a str,
}

impl Resize<'_> {
    /// Adds the steps side by side.
    pub(super) fn add_to(&self, plan: &mut Plan<'_>, after: &[String]) -> After {
        let stage = match self.change {
            AdjustmentKind::Grow | AdjustmentKind::Start => Stage::Grow(self.percent),
            AdjustmentKind::Stop | AdjustmentKind::Shrink | AdjustmentKind::Disconnect => Stage::Shrink,
            AdjustmentKind::Release => Stage::Release,
            AdjustmentKind::Promote => Stage::Promote,
            AdjustmentKind::Rejoin => Stage::Rejoin,
        };
        let region = plan.region_name(acted_on(stage, self.regions));
        let mut defaults = json!({ "sizing": { "change": self.change, "region": region } });
        if self.change == AdjustmentKind::Stop && self.regions.purpose == Purpose::Failover {
            defaults["on_error"] = "continue".into();
            defaults["timeout"] = STOP_TIMEOUT.into();
            defaults["estimate"] = STOP_ESTIMATE.into();
        }
        plan.with_defaults(&defaults, |plan| plan.stage_of(self.parts, stage, self.regions, self.suffix, after))
    }
}

/// Adds a change of size between the plan's own regions.
pub(super) fn resize(plan: &mut Plan<'_>, change: AdjustmentKind, parts: &[&DeclaredPart], after: &[String]) -> After {
    Resize { change, parts, regions: plan.change, percent: 100, suffix: "" }.add_to(plan, after)
}

/// Grows or starts parts in a failover: beside the promotion where they can, and otherwise once it is `writable`.
pub(super) fn resize_in_failover(
    plan: &mut Plan<'_>,
    change: AdjustmentKind,
    parts: &[&DeclaredPart],
    after: &After,
    writable: &After,
) -> After {
    let mut last_steps = After::new();
    for part in parts {
        let after = if part.starts_after_promotion() { join(&[after, writable]) } else { after.clone() };
        last_steps.extend(resize(plan, change, &[part], &after));
    }
    last_steps
}

/// Stops parts in the old region, and then starts them in the new one.
pub(super) fn hand_over(plan: &mut Plan<'_>, parts: &[&DeclaredPart], after: &[String]) -> After {
    let stopped = resize(plan, AdjustmentKind::Stop, parts, after);
    resize(plan, AdjustmentKind::Start, parts, &stopped)
}
