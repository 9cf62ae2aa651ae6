//! Validates `[plans]`: one action for each step, the step order, and the point of no return.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize as _;

use super::steps::{StepBuilder, build_parameter};
use crate::config::additions::BACKUP_MARK;
use crate::config::expand::Order;
use crate::config::expand::references::References;
use crate::config::raw::{FenceNeed, File, ParameterTable, PlanTable, RegionRole, Step as StepTable};
use crate::config::validate::Names;
use crate::config::validate::detection::conditions::Resolver;
use kernel::model::{EffectKind, OnError, Parameter, Plan, Step, StepName, Work};
use kernel::plan as arithmetic;
use kernel::plan::backup::BackupPlan;
use providers::registry::require_dump_formats;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::diagnostics::suggest;
use providers::sdk::config::path::Path;
use providers::sdk::config::validators::{report_unknown_name, validate_name_key, validate_nonzero};

/// Validates the plans and returns them with their steps in declaration order.
pub fn validate(
    file: &File,
    names: &Names,
    resolver: &mut Resolver<'_>,
    order: &Order,
    references: &References,
    report: &mut Report<'_>,
) -> Vec<Plan> {
    let base = Path::from_keys(&["plans"]);
    let mut plans = Vec::new();
    let directed = file.scenarios.values().filter(|scenario| scenario.to.is_some());
    let directed: BTreeSet<&String> =
        directed.flat_map(|scenario| [&scenario.plan, &scenario.switchover]).flatten().collect();
    for (name, table) in &file.plans {
        let order = order.get(name).map(Vec::as_slice).unwrap_or_default();
        let builder = StepBuilder {
            file,
            names,
            resolver: &mut *resolver,
            references,
            plan: name,
            table,
            outputs: BTreeMap::new(),
            destroys: Vec::new(),
        };
        let plan = validate_plan(builder, report, &base.key(name), order);
        // A service with `regions` is promoted in each of them in turn.
        if !directed.contains(name) {
            validate_promotion_regions(file, report, &base.key(name).key("steps"), &plan);
        }
        plans.push(plan);
    }
    plans
}

/// Finds a plan among those that [`validate`] returned, which are sorted by name.
pub(super) fn find_plan<'p>(plans: &'p [Plan], name: &str) -> Option<&'p Plan> {
    plans.get(plans.binary_search_by(|plan| plan.name.as_str().cmp(name)).ok()?)
}

/// Warns about a promotion in the primary region, which is the region expected to fail.
fn validate_promotion_regions(file: &File, report: &mut Report<'_>, steps_at: &Path, plan: &Plan) {
    for step in steps_with_effect(plan, EffectKind::Promote) {
        let region = step.work.action().filter(|spec| !spec.in_place).and_then(|spec| spec.region.as_ref());
        let Some(region) = region else { continue };
        if file.regions.get(region.as_str()).is_some_and(|table| table.role == RegionRole::Primary) {
            report.warn(
                "promotes_in_primary",
                &steps_at.key(step.name.as_str()),
                format!("this promotes in {region}, which is the primary region itself"),
                format!("name the region of the replica, or correct the role of [regions.{region}]"),
            );
        }
    }
}

fn validate_plan(mut builder: StepBuilder<'_, '_>, report: &mut Report<'_>, at: &Path, order: &[String]) -> Plan {
    let (name, table) = (builder.plan, builder.table);
    let steps_at = at.key("steps");
    if table.steps.is_empty() && !report.overlaps_broken(&steps_at) {
        report.error("empty", at, "this plan has no steps", "write `steps = [{ ACTION = … }]`");
    }
    validate_nonzero(report, &at.key("rto"), table.rto);
    let step_names: BTreeSet<String> = table.steps.keys().cloned().chain(report.broken_names(&steps_at)).collect();
    let mut steps = Vec::new();
    for step_name in order.iter().filter(|step| table.steps.contains_key(*step)) {
        let (step_at, step_table) = (steps_at.key(step_name), &table.steps[step_name]);
        validate_name_key(report, &step_at, step_name);
        validate_dependencies(report, &step_at, step_table, &step_names);
        steps.push(builder.build(report, &step_at, step_name, step_table));
    }
    let parameters = validate_parameters(report, &at.key("parameters"), table);
    let mut plan = Plan { name: name.into(), steps, point_of_no_return: None, parameters, rto: table.rto };
    if let Err(cycle) = arithmetic::topological_order(&plan) {
        let first = cycle.steps.first().map(StepName::as_str).unwrap_or_default();
        report.error(
            "circle",
            &steps_at.key(first).key("after"),
            format!("these steps wait for each other: {cycle}"),
            "take one of them out of an `after`; in a list, `after` cannot name a step further down",
        );
    }
    resolve_point_of_no_return(report, at, table, &step_names, &mut plan);
    validate_one_promotion_per_service(report, &steps_at, &plan);
    validate_post_recovery_order(report, &steps_at, &plan);
    validate_routing_order(report, &steps_at, &plan);
    validate_fences(report, &steps_at, &plan, table);
    validate_destructive_steps(report, &steps_at, &plan, &builder.destroys);
    super::step_outputs::validate(report, &steps_at, &plan, &builder.outputs);
    require_dump_formats(&mut plan);
    if let Ok(mark) = BackupPlan::deserialize(report.additions().at(&at.key(BACKUP_MARK))) {
        mark.mark(&mut plan);
    }
    plan
}

fn validate_parameters(report: &mut Report<'_>, at: &Path, table: &PlanTable) -> Vec<Parameter> {
    let build = |(name, table): (&String, &ParameterTable)| {
        let at = at.key(name);
        validate_name_key(report, &at, name);
        if let Some(Err(reason)) = table.default.as_ref().map(|value| table.kind.accepts(value)) {
            report.error("wrong_value", &at.key("default"), reason, "write a value of its type, or another `type`");
        }
        for (index, reason) in
            table.one_of.iter().enumerate().filter_map(|(index, value)| Some((index, table.kind.accepts(value).err()?)))
        {
            report.error("wrong_value", &at.key("one_of").index(index), reason, "write values of its type");
        }
        let built = build_parameter(name, table);
        let default = table.default.as_ref().filter(|value| table.kind.accepts(value).is_ok());
        if let Some(Err(reason)) = default.map(|value| built.accepts(value)) {
            report.error("wrong_value", &at.key("default"), reason, "write one of these, or add it to `one_of`");
        }
        built
    };
    table.parameters.iter().map(build).collect()
}

fn validate_dependencies(report: &mut Report<'_>, at: &Path, table: &StepTable, step_names: &BTreeSet<String>) {
    let at = at.key("after");
    for (index, name) in table.after.iter().enumerate() {
        if !step_names.contains(name) {
            report_unknown_name(report, &at.index(index), "step", name, step_names);
        }
    }
}

/// Rejects a recovery step that waits for a post-recovery step. Post-recovery steps wait for all recovery steps, so the
/// run would deadlock.
fn validate_post_recovery_order(report: &mut Report<'_>, steps_at: &Path, plan: &Plan) {
    let later: BTreeSet<&StepName> =
        plan.steps.iter().filter(|step| step.terms.post_recovery).map(|step| &step.name).collect();
    for step in plan.steps.iter().filter(|step| !step.terms.post_recovery) {
        if let Some(dependency) = step.after.iter().find(|name| later.contains(name)) {
            report.error(
                "never_begins",
                &steps_at.key(step.name.as_str()).key("after"),
                format!("`{}` waits for `{dependency}`, which comes after the recovery, and so after `{0}`", step.name),
                format!(
                    "take it out of `after`, or write `post_recovery = true` here as well, or not in `{dependency}`"
                ),
            );
        }
    }
}

fn has_effect(step: &Step, effect: EffectKind) -> bool {
    step.work.action().is_some_and(|spec| spec.effect == effect)
}

fn resolve_point_of_no_return(
    report: &mut Report<'_>,
    at: &Path,
    table: &PlanTable,
    step_names: &BTreeSet<String>,
    plan: &mut Plan,
) {
    let order = arithmetic::topological_order(plan).unwrap_or_default();
    let first_promotion =
        order.iter().map(|index| &plan.steps[*index]).find(|step| has_effect(step, EffectKind::Promote));
    let Some(configured) = &table.point_of_no_return else {
        plan.point_of_no_return = first_promotion.map(|step| step.name.clone());
        return;
    };
    let configured_at = at.key("point_of_no_return");
    if !step_names.contains(configured) {
        report_unknown_name(report, &configured_at, "step", configured, step_names);
        return;
    }
    let point = StepName::new(configured.as_str());
    let early_promotions: Vec<&str> = plan
        .steps
        .iter()
        .filter(|step| has_effect(step, EffectKind::Promote) && step.name != point)
        .filter(|step| !arithmetic::ancestors(plan, &step.name).contains(&point))
        .map(|step| step.name.as_str())
        .collect();
    if !early_promotions.is_empty() {
        report.error(
            "promotion_before_point",
            &configured_at,
            format!(
                "{} promotes, which cannot be undone, and may run before `{configured}`",
                suggest::format_alternatives(&early_promotions)
            ),
            format!("name `{}` here, or let it come after `{configured}`", early_promotions[0]),
        );
    }
    plan.point_of_no_return = Some(point);
}

/// S1: at most one replica is promoted per service and epoch, and a run has one epoch.
fn validate_one_promotion_per_service(report: &mut Report<'_>, steps_at: &Path, plan: &Plan) {
    let mut promoted_by: BTreeMap<&str, &StepName> = BTreeMap::new();
    for step in &plan.steps {
        let Some(service) = step.work.action().and_then(|spec| spec.service.as_ref()) else { continue };
        if let Some(first) = promoted_by.get(service.as_str()) {
            report.error(
                "two_promotions",
                &steps_at.key(step.name.as_str()),
                format!(
                    "the service `{service}` is promoted by `{first}` already; two writable copies are a split brain"
                ),
                "leave one of them out, or, if they are different services, name them with `service = …`",
            );
        } else {
            promoted_by.insert(service.as_str(), &step.name);
        }
    }
}

/// Returns the steps with `effect`, in declaration order.
fn steps_with_effect(plan: &Plan, effect: EffectKind) -> impl Iterator<Item = &Step> {
    plan.steps.iter().filter(move |step| has_effect(step, effect))
}

/// Formats the names of the promotions that match `predicate`: `` `a` and `b` ``.
fn format_promotions(plan: &Plan, predicate: impl Fn(&Step) -> bool) -> String {
    let names = steps_with_effect(plan, EffectKind::Promote)
        .filter(|step| predicate(step))
        .map(|step| format!("`{}`", step.name));
    names.collect::<Vec<_>>().join(" and ")
}

/// S6: traffic never moves to an unverified target. A promotion is verified before it completes, but the service behind
/// a name is not known here. A routing step must therefore wait for all promotions, or for a probe verification that
/// stops the run on failure.
fn validate_routing_order(report: &mut Report<'_>, steps_at: &Path, plan: &Plan) {
    for route in steps_with_effect(plan, EffectKind::Route) {
        let predecessors = arithmetic::ancestors(plan, &route.name);
        let is_verified = plan.steps.iter().any(|step| {
            predecessors.contains(&step.name)
                && matches!(step.work, Work::VerifyProbe { .. })
                && step.on_error != OnError::Continue
        });
        // A promotion that can be skipped while the routing step runs does not count as waited for.
        let is_awaited = |promotion: &Step| predecessors.contains(&promotion.name) && runs_whenever(promotion, route);
        let names = format_promotions(plan, |promotion| !is_awaited(promotion));
        if !is_verified && !names.is_empty() {
            report.error(
                "route_before_promotion",
                &steps_at.key(route.name.as_str()),
                format!(
                    "`{}` may move traffic before all promotions are done: it does not wait for {names}",
                    route.name
                ),
                format!(
                    "list it below {names}, or add {names} to its `after`; or, if the traffic goes elsewhere, a `verify.probe` of that place \
                     whose `on_error` is not `continue`"
                ),
            );
        }
    }
}

/// Requires an approval step before each destructive step. Approval of the whole plan is not enough, because it is
/// given before the earlier steps have produced any results.
fn validate_destructive_steps(report: &mut Report<'_>, steps_at: &Path, plan: &Plan, destructive: &[StepName]) {
    for name in destructive {
        let predecessors = arithmetic::ancestors(plan, name);
        let is_approved = plan.steps.iter().any(|step| {
            predecessors.contains(&step.name)
                && matches!(step.work, Work::Approval { .. })
                && plan.step(name).is_some_and(|destructive| runs_whenever(step, destructive))
        });
        if !is_approved {
            report.error(
                "needs_approval",
                &steps_at.key(name.as_str()),
                format!("`{name}` destroys data irreversibly, and no approval step comes before it"),
                "add a step with `approval = \"…\"` above it in the list, or name that step in `after`",
            );
        }
    }
}

/// Returns true if `route` is skipped whenever `promotion` is.
fn runs_whenever(promotion: &Step, route: &Step) -> bool {
    let (promotion_terms, route_terms) = (&promotion.terms, &route.terms);
    promotion_terms.when.iter().all(|guard| route_terms.when.contains(guard))
        && (promotion_terms.only_in.is_none() || promotion_terms.only_in == route_terms.only_in)
}

/// S7: rejects a fence that a promotion does not wait for, or that is allowed to fail, because it does not prevent
/// writes.
fn validate_fences(report: &mut Report<'_>, steps_at: &Path, plan: &Plan, table: &PlanTable) {
    const ALTERNATIVE_FIX: &str = "or, if the promotion does not need it, write `effect = \"call\"`";
    for fence in steps_with_effect(plan, EffectKind::Fence) {
        let at = steps_at.key(fence.name.as_str());
        let names =
            format_promotions(plan, |promotion| !arithmetic::ancestors(plan, &promotion.name).contains(&fence.name));
        if !names.is_empty() {
            report.error(
                "fence_guards_nothing",
                &at,
                format!("the old primary may accept writes after a promotion: this fence is not waited for by {names}"),
                format!("list it above {names}, or add `{}` to the `after` of {names}; {ALTERNATIVE_FIX}", fence.name),
            );
        } else if table.steps.get(fence.name.as_str()).is_some_and(|step| step.fence == Some(FenceNeed::BestEffort)) {
            // The fence is explicitly best-effort.
        } else if fence.on_error == OnError::Continue && steps_with_effect(plan, EffectKind::Promote).next().is_some() {
            report.error(
                "fence_guards_nothing",
                &at.key("on_error"),
                "if this fails, the promotion would follow although the old primary still accepts writes",
                format!(
                    "leave it out, or say that the fence may fail with `fence = \"best-effort\"`; {ALTERNATIVE_FIX}"
                ),
            );
        }
    }
}
