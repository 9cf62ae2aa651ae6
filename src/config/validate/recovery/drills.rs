//! Validates `[plans.PLAN.drills.TARGET]`: the resources a drill may touch, its stop conditions and its schedule.

use std::collections::BTreeSet;

use super::drill_copies::discard_restored_data;
use crate::config::expand::drills::{CLEANUP, split_plan_name};
use crate::config::raw::{DrillBlocked, DrillTable, File};
use crate::config::validate::Names;
use crate::config::validate::detection::conditions::Resolver;
use kernel::ActionFacts;
use kernel::model::execution::drill::is_or_comes_from;
use kernel::model::{
    AdjustmentKind, Arguments, BlackoutWindow, DrillPart, DrillSettings, DrillTerms, Drills, EffectKind, Health,
    HumanDuration, Plan, ScenarioSettings, Schedule, Step, Work,
};
use kernel::run::drills::substitutes::{real_plans, touches_production};
use providers::registry::touches;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::path::Path;
use providers::sdk::config::validators::{report_unknown_name, validate_nonzero};

/// Splits `plans` into regular plans and drill plans.
pub fn partition_plans(plans: Vec<Plan>) -> (Vec<Plan>, Vec<Plan>) {
    plans.into_iter().partition(|plan| split_plan_name(plan.name.as_str()).is_none())
}

/// Validates the drills and returns their settings.
pub fn validate(
    file: &File,
    names: &Names,
    resolver: &mut Resolver<'_>,
    drill_plans: Vec<Plan>,
    (plans, scenarios): (&[Plan], &[ScenarioSettings]),
    report: &mut Report<'_>,
) -> Drills {
    let mut drills = Drills::default();
    for (name, table) in &file.plans {
        let at = Path::from_keys(&["plans", name]);
        validate_nonzero(report, &at.key("drill_every"), table.drill_every);
        if let Some(every) = table.drill_every {
            drills.every.insert(name.as_str().into(), every);
        }
        if let Some(schedule) = table.schedule.as_ref().and_then(|text| parse_schedule(report, &at, text))
            && let Some(plan) = plans.iter().find(|plan| plan.name.as_str() == name)
        {
            validate_unattended(report, &at.key("schedule"), plan, scenarios);
            drills.scheduled_plans.insert(plan.name.clone(), schedule);
        }
        if table.drill_every.is_some() && table.drills.is_empty() && !report.overlaps_broken(&at.key("drills")) {
            let fix = format!("add [plans.{name}.drills.NAME]");
            report.warn(
                "no_drill",
                &at.key("drill_every"),
                "this plan has no drill, so it will always be overdue",
                fix,
            );
        }
    }
    for mut plan in drill_plans {
        let Some((plan_name, target)) =
            split_plan_name(plan.name.as_str()).map(|(plan_name, target)| (plan_name.to_owned(), target.to_owned()))
        else {
            continue;
        };
        let Some(table) = file.plans.get(&plan_name).and_then(|plan| plan.drills.get(&target)) else { continue };
        let at = Path::from_keys(&["plans", &plan_name, "drills", &target]);
        providers::sdk::config::validators::validate_name_key(report, &at, &target);
        plan.name = plan_name.as_str().into();
        mark_steps(report, &at, table, &mut plan);
        discard_restored_data(report, &at, &mut plan, table);
        let drill = DrillSettings {
            plan,
            terms: DrillTerms {
                target: target.as_str().into(),
                stop_when: resolver.resolve_all(report, &at.key("stop_when"), &table.stop_when, Health::Down),
                outcome: resolver.resolve_all(report, &at.key("outcome"), &table.outcome, Health::Up),
            },
            kind: table.kind,
            as_is: table.as_is.iter().map(|step| step.as_str().into()).collect(),
            schedule: table.schedule.as_ref().and_then(|text| parse_schedule(report, &at, text)),
            blocked: parse_blocked_windows(report, &at, &table.blocked),
            announce: table.announce.unwrap_or(HumanDuration::secs(3600)),
        };
        validate_cleanup_plan(report, names, &at, table);
        validate_parameters(report, &at, &drill);
        validate_substitutes(report, &at, &drill, plans, scenarios);
        validate_promotion_cleanup(report, &at, &drill, table);
        drills.all.push(drill);
    }
    drills
}

/// Validates that a plan can run beside any other, without the guards of a failover and without a person.
fn validate_unattended(report: &mut Report<'_>, at: &Path, plan: &Plan, scenarios: &[ScenarioSettings]) {
    let is_harmless = |step: &Step| match &step.work {
        _ if !step.terms.roles.assigns.is_empty() => false,
        Work::Action(spec) => matches!(spec.effect, EffectKind::Call | EffectKind::Verify | EffectKind::Notify),
        Work::Task { .. } => step.terms.post_recovery,
        work => !matches!(work, Work::Approval { .. }),
    };
    if let Some(step) = plan.steps.iter().find(|step| !is_harmless(step)) {
        let message = format!("the step `{}` moves, fences or scales something, or waits for a person", step.name);
        report.error("bad_schedule", at, message, "leave the step out, or schedule a drill");
    }
    let is_namesake =
        |scenario: &ScenarioSettings| [scenario.name.as_str(), scenario.service.as_str()].contains(&plan.name.as_str());
    if scenarios.iter().any(is_namesake) {
        let message = format!("`{}` also names a service or a scenario, which would wait for its runs", plan.name);
        report.error("bad_schedule", at, message, "rename the plan");
    }
    if let Err(reason) = plan.bind(&Arguments::new()) {
        report.error("missing_parameter", at, reason, "give it a `default`");
    }
}

/// Marks skipped and cleanup steps, and reports unknown step names.
fn mark_steps(report: &mut Report<'_>, at: &Path, table: &DrillTable, plan: &mut Plan) {
    let step_names: BTreeSet<String> = plan.steps.iter().map(|step| step.name.to_string()).collect();
    for (key, listed) in [("skip", &table.skip), ("as_is", &table.as_is)] {
        for (index, name) in listed.iter().enumerate() {
            if !step_names.contains(name) {
                report_unknown_name(report, &at.key(key).index(index), "step", name, &step_names);
            }
        }
    }
    for step in &mut plan.steps {
        if is_or_comes_from(&step.name, CLEANUP) && table.cleanup.is_some() {
            step.terms.drill = DrillPart::Cleanup;
        } else if table.skip.iter().any(|skipped| is_or_comes_from(&step.name, skipped)) || is_left_out(table, step) {
            step.terms.drill = DrillPart::LeftOut;
        }
    }
    for (index, name) in table.skip.iter().enumerate().filter(|(_, name)| table.steps.contains_key(*name)) {
        let message = format!("`{name}` is skipped, but has a stand-in");
        report.error("contradiction", &at.key("skip").index(index), message, "leave one of them out");
    }
}

/// True for a step that would stop an active-only workload, run it twice or promote an optional database, unless the drill names it.
fn is_left_out(table: &DrillTable, step: &Step) -> bool {
    let name = step.name.to_string();
    step.terms.adjustment().is_some_and(|sizing| {
        matches!(sizing.change, AdjustmentKind::Stop | AdjustmentKind::Start | AdjustmentKind::Promote)
    }) && !table.steps.contains_key(&name)
        && !table.as_is.contains(&name)
}

pub(super) fn parse_schedule(report: &mut Report<'_>, at: &Path, text: &str) -> Option<Schedule> {
    let at = at.key("schedule");
    match Schedule::parse(text) {
        Ok(schedule) => Some(schedule),
        Err(reason) => {
            let fix =
                "write minute, hour, day of month, month, day of week, and a time zone: `0 10 * * 2 Europe/Berlin`";
            report.error("bad_schedule", &at, reason, fix);
            None
        }
    }
}

pub(super) fn parse_blocked_windows(
    report: &mut Report<'_>,
    at: &Path,
    blocked: &[DrillBlocked],
) -> Vec<BlackoutWindow> {
    let entries = blocked.iter().enumerate();
    entries
        .filter_map(|(index, window)| match BlackoutWindow::parse(&window.from, &window.to) {
            Ok(window) => Some(window),
            Err(reason) => {
                let fix = "write two days (`2026-12-20`), or two times of the week (`Fri 16:00`)";
                report.error("bad_window", &at.key("blocked").index(index), reason, fix);
                None
            }
        })
        .collect()
}

/// Validates that the drill's cleanup plan exists. Other unknown plan names are reported with the plans.
fn validate_cleanup_plan(report: &mut Report<'_>, names: &Names, at: &Path, table: &DrillTable) {
    if let Some(cleanup) = table.cleanup.as_ref().filter(|cleanup| !names.plans.contains(&cleanup.plan)) {
        report_unknown_name(report, &at.key(CLEANUP).key("plan"), "plan", &cleanup.plan, &names.plans);
    }
}

/// Validates that every parameter has a value, because a drill runs unattended.
fn validate_parameters(report: &mut Report<'_>, at: &Path, drill: &DrillSettings) {
    if let Err(reason) = drill.plan.bind(&Arguments::new())
        && !report.has_errors_below(at)
    {
        report.error("missing_parameter", at, reason, "give it in `with = { … }`");
    }
}

/// Validates that each mutating step has a substitute, is skipped, or is declared harmless.
fn validate_substitutes(
    report: &mut Report<'_>,
    at: &Path,
    drill: &DrillSettings,
    plans: &[Plan],
    scenarios: &[ScenarioSettings],
) {
    if report.has_errors_below(&Path::from_keys(&["plans", drill.plan.name.as_str()])) {
        return;
    }
    let production_plans = real_plans(plans, scenarios, drill);
    let facts = ActionFacts::new(|_| Vec::new(), touches);
    for (step, detail) in touches_production(drill, &production_plans, &facts) {
        report.error_at_key(
            "touches_production",
            at,
            format!("the drill would touch production at step `{step}`: {detail}"),
            format!(
                "give it a stand-in ([{at}.steps.{step}]), or name it in `skip`, or, if it does no harm, in `as_is`"
            ),
        );
    }
}

/// Warns if the drill promotes without a cleanup plan, because a promotion cannot be undone.
fn validate_promotion_cleanup(report: &mut Report<'_>, at: &Path, drill: &DrillSettings, table: &DrillTable) {
    let promotes = drill.plan.steps.iter().find(|step| {
        step.terms.drill.is_rehearsed() && step.work.action().is_some_and(|spec| spec.effect == EffectKind::Promote)
    });
    if let Some(step) = promotes
        && table.cleanup.is_none()
        && !report.overlaps_broken(&at.key(CLEANUP))
    {
        report.warn(
            "not_undone",
            at,
            format!(
                "`{}` promotes a stand-in, which cannot be undone, so that the next drill finds it promoted",
                step.name
            ),
            "name a plan that makes it a replica again: `cleanup = { plan = \"…\" }`",
        );
    }
}
