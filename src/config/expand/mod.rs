//! Rewrites the merged tree before it is deserialized, so that later stages see only plain tables and steps.

pub mod aws_role;
pub mod drills;
mod live_server;
mod name_prefixes;
pub mod references;
pub(crate) mod regional;
mod services;
mod steps;
mod targets;
pub mod templates;

use serde_json::Value;

use self::references::References;
pub(crate) use self::services::{Outlines, PartOutline, PartRole, moves_database_record};
pub use self::steps::Order;
pub(super) use self::steps::step_position;
pub(crate) use self::targets::Roles;
use self::targets::TargetExpander;
use super::limits;
use kernel::model::Assignments;
use providers::sdk::config::diagnostics::report::Report;

/// What the expansions have learned besides the new tree.
pub(super) struct Expansion {
    /// The order of each plan's steps.
    pub(super) order: Order,
    /// The references that were replaced with samples.
    pub(super) references: References,
    pub(super) roles: Roles,
    pub(super) outlines: Outlines,
}

/// Runs all expansions, with the roles that runs have `stored`. Returns `None` if the result would be too large.
pub(super) fn expand(tree: &mut Value, stored: &Assignments, report: &mut Report<'_>) -> Option<Expansion> {
    let targets = prepare_declarations(tree, stored, report);
    if !limits::check_declarations(tree, report) {
        return None;
    }
    let (generated, outlines) = services::expand(tree, report);
    aws_role::hoist_keys(tree, report);
    let mut order = expand_plans(tree, &generated, report);
    let roles = targets.expand(tree, &mut order, report);
    live_server::expand(tree, report);
    name_prefixes::expand(tree);
    let references = references::extract(tree, report);
    limits::check_tree(tree, report).then_some(Expansion { order, references, roles, outlines })
}

/// Expands `[each]` and declared services into tables that a user could have written. Returns the order of the steps
/// in the generated plans.
pub(super) fn expand_tables(tree: &mut Value, report: &mut Report<'_>) -> Order {
    prepare_declarations(tree, &Assignments::new(), report);
    services::expand(tree, report).0
}

fn prepare_declarations(tree: &mut Value, stored: &Assignments, report: &mut Report<'_>) -> TargetExpander {
    templates::expand(tree, report);
    let mut targets = TargetExpander::read(tree, stored, report);
    targets.fill_parts(tree, report);
    targets
}

/// Expands the `for_each` and `run_plan` steps of all plans, and adds a plan for each drill.
pub(super) fn expand_plans(tree: &mut Value, generated: &Order, report: &mut Report<'_>) -> Order {
    let Some(plans) = tree.get_mut("plans").and_then(Value::as_object_mut) else { return Order::new() };
    let (mut order, source_plans) = steps::expand(plans, generated, report);
    drills::expand(plans, &source_plans, &mut order, report);
    order
}
