//! The state that the workloads, pools and optional databases of a service should be in, each as the change that
//! brings it about.

use crate::decide::context::Inputs;
use crate::decide::regions::all_active::{drains, is_drained, sized_region};
use crate::decide::regions::stored::Direction;
use crate::journal::state::run::RunLedger;
use crate::model::AdjustmentKind::{Disconnect, Grow, Promote, Rejoin, Release, Shrink, Start, Stop};
use crate::model::{Adjustment, PendingResize, PlanName, Settings};

/// Returns the change if the plan has steps for it. Otherwise the service has no such part.
fn from_plan(settings: &Settings, plan: Option<&PlanName>, sizing: Adjustment) -> Option<PendingResize> {
    let plan = settings.plan(plan?)?;
    plan.steps.iter().any(|step| step.terms.is_part_of(&sizing)).then(|| PendingResize::new(sizing, plan.name.clone()))
}

/// Returns the state of both regions while the service runs in the direction's `to`. `plan` is a move there, whose
/// steps say how long a stop or a start may take.
pub(super) fn with_one_active(
    inputs: Inputs<'_>,
    inbound: Direction<'_>,
    plan: Option<&PlanName>,
) -> Vec<PendingResize> {
    let (standby, active) = (&inbound.pair.from, &inbound.pair.to);
    let reprotect = inbound.reversed(inputs.settings, inputs).and_then(|back| back.pair.reprotect.as_ref());
    let table = [
        (Stop, standby, plan),
        (Grow, active, plan),
        (Start, active, plan),
        (Shrink, standby, reprotect),
        (Release, active, reprotect),
        (Disconnect, standby, reprotect),
        (Promote, active, plan),
        (Rejoin, standby, reprotect),
    ];
    table
        .into_iter()
        .filter_map(|(change, region, plan)| from_plan(inputs.settings, plan, change.in_region(region)))
        .collect()
}

/// Returns the state of the regions that serve after a drain or a restore.
pub(super) fn with_all_active(inputs: Inputs<'_>, run: &RunLedger) -> Vec<PendingResize> {
    let drains = drains(inputs, &run.service);
    let from_any_restore = |sizing: Adjustment| {
        drains.iter().find_map(|drain| from_plan(inputs.settings, drain.failback.as_ref(), sizing.clone()))
    };
    let serving = drains.iter().filter(|drain| !is_drained(inputs, drain));
    let mut wanted = Vec::new();
    for region in serving.filter_map(|drain| sized_region(inputs, drain)) {
        wanted.extend(from_plan(inputs.settings, Some(&run.plan.name), Grow.in_region(&region)));
        if run.is_failback() {
            wanted.extend(from_any_restore(Shrink.in_region(&region)));
        }
        wanted.extend(from_any_restore(Release.in_region(&region)));
    }
    wanted
}
