//! Rewrites the merged tree before it is deserialized, so that later stages see only plain tables and steps.

pub mod aws_role;
pub mod drills;
mod name_prefixes;
pub mod references;
mod steps;
pub mod templates;

use serde_json::Value;

use self::references::References;
pub use self::steps::Order;
use providers::sdk::config::diagnostics::report::Report;

/// Runs all expansions. Returns the order of each plan's steps, and the references that were replaced with samples.
pub(super) fn expand(tree: &mut Value, report: &mut Report<'_>) -> (Order, References) {
    templates::expand(tree, report);
    aws_role::hoist_keys(tree, report);
    let order = expand_plans(tree, report);
    name_prefixes::expand(tree);
    (order, references::extract(tree, report))
}

/// Expands the `for_each` and `run_plan` steps of all plans, and adds a plan for each drill.
pub(super) fn expand_plans(tree: &mut Value, report: &mut Report<'_>) -> Order {
    let Some(plans) = tree.get_mut("plans").and_then(Value::as_object_mut) else { return Order::new() };
    let (mut order, source_plans) = steps::expand(plans, report);
    drills::expand(plans, &source_plans, &mut order, report);
    order
}
