//! Keeps a drill from leaving behind what it has restored.

use crate::config::raw::DrillTable;
use kernel::model::{ActionSpec, EffectKind, Plan, Reference, Step, Work};
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::path::Path;

const RDS_INSTANCES: [&str; 2] = ["/rds/restore_snapshot", "/rds/restore_point_in_time"];
const RDS_CLUSTER: &str = "/rds/restore_cluster";
/// The families of actions that only use the server which they are given. Another may pass its address on to clients.
const USERS: [&str; 4] = ["postgres", "mysql", "exec", "rds"];

/// Has the drill discard what its restore replaces, or else what it has restored, unless it has a cleanup of its own.
/// Warns of what stays.
pub(super) fn discard_restored_data(report: &mut Report<'_>, at: &Path, plan: &mut Plan, table: &DrillTable) {
    let gets_clients: Vec<bool> = plan.steps.iter().map(|step| may_get_clients(plan, step)).collect();
    for (step, gets_clients) in plan.steps.iter_mut().zip(gets_clients) {
        let Work::Action(spec) = &mut step.work else { continue };
        if let Some(restore) = spec.params.pointer_mut("/postgres/restore")
            && (restore["clean"] == true || table.cleanup.is_none())
        {
            restore["discard"] = true.into();
        }
        if table.cleanup.is_some() || !step.terms.drill.is_rehearsed() {
            continue;
        }
        let instance = RDS_INSTANCES.into_iter().find(|pointer| spec.params.pointer(pointer).is_some());
        let is_cluster = spec.params.pointer(RDS_CLUSTER).is_some();
        let reason = match instance.and_then(|pointer| spec.params.pointer_mut(pointer)) {
            Some(restore) if restore.get("discard").is_some() => continue,
            Some(_) if gets_clients => "clients may be sent to it",
            Some(restore) if restore["settings"]["deletion_protection"] == true => "it has deletion protection",
            Some(restore) => {
                restore["discard"] = true.into();
                continue;
            }
            None if is_cluster => "it is an Aurora cluster",
            None => continue,
        };
        let message = format!("the drill leaves what `{}` restores, since {reason}, and AWS bills it", step.name);
        report.warn("not_undone", at, message, "name a plan that deletes it: `cleanup = { plan = \"…\" }`");
    }
}

/// True if the step makes its copy a target's server, or another gives out its address in a way that may not be undone.
/// A move of the traffic is undone, or else the engine keeps the copy.
fn may_get_clients(plan: &Plan, copy: &Step) -> bool {
    let names_copy = |value: &serde_json::Value| Reference::find_all(value).iter().any(|(_, own)| reads(own, copy));
    let passes_on = |spec: &ActionSpec| {
        let is_user = USERS.iter().any(|family| spec.params.get(family).is_some());
        !is_user
            && !matches!(spec.effect, EffectKind::Route | EffectKind::Verify | EffectKind::Notify)
            && names_copy(&spec.params)
    };
    plan.steps.iter().filter(|step| step.terms.drill.is_rehearsed()).any(|step| {
        step.work.action().is_some_and(passes_on)
            || step.terms.roles.assigns.iter().any(|server| names_copy(&server.address))
    })
}

fn reads(reference: &Reference, step: &Step) -> bool {
    match reference {
        Reference::Output { steps, .. } => steps.contains(&step.name),
        Reference::Join(parts) => parts.iter().filter_map(Reference::from_value).any(|part| reads(&part, step)),
        Reference::Parameter(_) | Reference::Item(_) => false,
    }
}
