//! The steps on databases that follow a move without being part of it. The engine repeats them until they are done.

use serde_json::{Value, json};

use super::compute::resize;
use super::database_names::is_found_by_name;
use super::parts::{DeclaredPart, Move};
use super::plan::{After, Plan};
use super::service::Service;
use kernel::model::AdjustmentKind;
use providers::sdk::part::{Purpose, Stage, Tier};

/// Promotes the optional databases that are up, and moves their records. Returns their last steps.
pub(super) fn promote_optional(plan: &mut Plan<'_>, service: &Service<'_>, after: &[String]) -> After {
    // Nothing waits for their last write, and their old region may not answer.
    let change = Move { purpose: Purpose::Failover, ..plan.change };
    let mut last_steps = After::new();
    for part in service.optional_parts() {
        let probe = &part.regions[change.to].probe_name;
        let when = json!([format!("{probe} is not unknown"), format!("{probe} is up")]);
        let defaults = optional_step(plan, AdjustmentKind::Promote, change.to, when);
        last_steps.extend(plan.with_defaults(&defaults, |plan| {
            let promoted = plan.stage_of(&[part], Stage::Promote, change, "", after);
            plan.stage_of(&Vec::from_iter(part.record.as_deref()), Stage::Route, change, "", &promoted)
        }));
    }
    last_steps
}

/// Makes the optional databases standbys, once they are back.
pub(super) fn rejoin_optional(plan: &mut Plan<'_>, service: &Service<'_>, after: &[String]) {
    let change = plan.change;
    for part in service.optional_parts() {
        let probes =
            [Some(part.regions[change.from].probe_name.clone()), part.return_probe(change.from).map(|(name, _)| name)];
        let is_up: Vec<String> = probes.into_iter().flatten().map(|probe| format!("{probe} is up")).collect();
        let when = if let [only] = &is_up[..] { json!(only) } else { json!({ "any": is_up }) };
        let defaults = optional_step(plan, AdjustmentKind::Rejoin, change.from, when);
        plan.with_defaults(&defaults, |plan| {
            let fenced = plan.stage_of(&[part], Stage::Fence, change, "", after);
            plan.stage_of(&[part], Stage::Rejoin, change, "", &fenced)
        });
    }
}

/// Sends away the clients that have found a former primary by its old name, and stay while their connection lasts.
pub(super) fn disconnect_clients(plan: &mut Plan<'_>, service: &Service<'_>, after: &[String]) {
    let parts: Vec<&DeclaredPart> =
        service.parts_of(Tier::Database).filter(|part| is_found_by_name(service, part)).collect();
    plan.with_defaults(&json!({ "on_error": "continue" }), |plan| {
        resize(plan, AdjustmentKind::Disconnect, &parts, after)
    });
}

fn optional_step(plan: &Plan<'_>, change: AdjustmentKind, region: usize, when: Value) -> Value {
    json!({ "sizing": { "change": change, "region": plan.region_name(region) }, "on_error": "continue", "when": when })
}
