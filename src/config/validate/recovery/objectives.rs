//! Validates, before any incident, that each recovery-time objective can be met.

use std::time::Duration;

use kernel::model::{HumanDuration, ScenarioSettings, Settings};
use kernel::plan::{DelayedRecovery, RecoveryBudget, cache_time_of, delayed_recoveries, recovery_budgets};
use providers::registry::record_ttl;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::path::Path;

/// Rejects each scenario that cannot meet its RTO. The message lists every term of the sum.
pub fn validate(settings: &Settings, report: &mut Report<'_>) {
    validate_regional_outage(settings, report);
    for (scenario, budget) in settings.scenarios.iter().zip(recovery_budgets(settings)) {
        let at = Path::from_keys(&["scenarios", scenario.name.as_str()]);
        if !has_valid_inputs(scenario, &at, report) {
            continue;
        }
        let Some(budget) = budget else { continue };
        let rto = scenario.rto.get();
        if budget.total <= rto {
            validate_resolver_time(settings, scenario, budget.total, &at, report);
            validate_flapping_delay(settings, scenario, budget.total, &at, report);
            continue;
        }
        if budget.total.saturating_sub(avoidable_time(settings, &budget)) <= rto {
            let message = format!(
                "CloudNativePG restarts the primary that it promotes. If open sessions hold that up, the recovery takes {}, and the RTO is {}",
                HumanDuration(budget.total),
                scenario.rto
            );
            let fix = "lower `spec.smartShutdownTimeout` of the Clusters, and write it as `smart_shutdown_timeout`";
            report.warn("late_after_restart", &at.key("rto"), message, fix);
            continue;
        }
        let steps: Vec<String> = budget
            .plan
            .steps
            .iter()
            .map(|name| {
                let estimate = settings
                    .plan(&budget.plan_name)
                    .and_then(|plan| plan.step(name))
                    .map(|step| step.estimate)
                    .unwrap_or_default();
                format!("{name} {estimate}")
            })
            .collect();
        report.error(
            "rto_out_of_reach",
            &at.key("rto"),
            format!(
                "the RTO of {} cannot be met: {} are needed, {} too many: detection {} + {} + precheck {} + plan {} × {} = {} ({})",
                scenario.rto,
                HumanDuration(budget.total),
                HumanDuration(budget.total.saturating_sub(rto)),
                HumanDuration(budget.detection),
                format_delays(scenario, &budget),
                HumanDuration(budget.look),
                HumanDuration(budget.plan.total),
                f64::from(settings.safety_percent) / 100.0,
                HumanDuration(budget.plan_with_safety),
                steps.join(" → "),
            ),
            "allow a longer `rto`; or shorten `confirm_for` or the `grace` of the lower layers, the probes' `interval` and `timeout`, or the `estimate` of a step that is known to be quicker; or let steps run at once",
        );
    }
}

/// Returns the part of the plan's time that passes only if sessions hold up CloudNativePG's restart. It is no reason to
/// refuse the configuration, because the Clusters' real timeout is not known here.
fn avoidable_time(settings: &Settings, budget: &RecoveryBudget) -> Duration {
    let Some(plan) = settings.plan(&budget.plan_name) else { return Duration::ZERO };
    let beyond_promotion = |name| {
        let step = plan.step(name)?;
        let promotion = step.work.action().filter(|spec| spec.kind.as_str() == "cloudnativepg.promote")?;
        Some(step.estimate.get().saturating_sub(promotion.estimate.get()))
    };
    let total = budget.plan.steps.iter().filter_map(beyond_promotion).fold(Duration::ZERO, Duration::saturating_add);
    (total / 100).saturating_mul(settings.safety_percent)
}

/// Warns if the plan ends in time, but clients may follow too late. It is no error, because the TTL may be assumed.
fn validate_resolver_time(
    settings: &Settings,
    scenario: &ScenarioSettings,
    plan_end: Duration,
    at: &Path,
    report: &mut Report<'_>,
) {
    let cached = cache_time_of(settings, scenario, record_ttl);
    if plan_end.saturating_add(cached) > scenario.rto.get() {
        let (plan_end, cached, rto) = (HumanDuration(plan_end), HumanDuration(cached), scenario.rto);
        let message = format!(
            "clients may miss the RTO of {rto}: the plan ends after {plan_end}, and resolvers keep the old answer \
             for {cached} more"
        );
        report.warn("rto_after_ttl", &at.key("rto"), message, "set a shorter `ttl`, or allow a longer `rto`");
    }
}

/// Warns about services that miss their RTO in a regional outage because they wait for other services.
fn validate_regional_outage(settings: &Settings, report: &mut Report<'_>) {
    if report.overlaps_unparsed(&Path::from_keys(&["services"])) {
        return;
    }
    for DelayedRecovery { scenario, back: recovery_time, after } in delayed_recoveries(settings) {
        let at = Path::from_keys(&["scenarios", scenario.name.as_str()]);
        if recovery_time <= scenario.rto.get() || !has_valid_inputs(scenario, &at, report) {
            continue;
        }
        let (recovery_time, rto) = (HumanDuration(recovery_time), scenario.rto);
        let (message, fix) = match after {
            Some(service) => (
                format!(
                    "it waits for {service}: if both fail at once it is back within {recovery_time}, and its RTO is {rto}"
                ),
                "allow a longer `rto`, shorten the plans before it, or leave the service out of `after`",
            ),
            None => (
                format!(
                    "if all services fail at once it waits for its turn and is back within {recovery_time}, and its RTO is {rto}"
                ),
                "raise policy.failovers_at_once or leave it out, or allow a longer `rto`",
            ),
        };
        report.warn("late_together", &at.key("rto"), message, fix);
    }
}

/// Formats the delays between the condition being met and the start of the plan.
fn format_delays(scenario: &ScenarioSettings, budget: &RecoveryBudget) -> String {
    let confirm = format!("confirm_for {}", scenario.confirm_for);
    let delay = match &scenario.local_failover_first {
        Some(local_failover) => format!(
            "the longer one of {confirm} and the grace of {} for {}",
            local_failover.grace, local_failover.layer
        ),
        None => confirm,
    };
    match budget.correlation {
        Duration::ZERO => delay,
        correlation => format!("{delay} + correlation {}", HumanDuration(correlation)),
    }
}

/// Warns if flap damping delays the response beyond the RTO. L1 only covers an outage that starts without flapping.
fn validate_flapping_delay(
    settings: &Settings,
    scenario: &ScenarioSettings,
    total: Duration,
    at: &Path,
    report: &mut Report<'_>,
) {
    let Some(damping) = settings.flap_damping.filter(|damping| !damping.never_suppresses()) else { return };
    let extra_delay = damping.steady_for.get().saturating_sub(scenario.confirm_for.get());
    if total.saturating_add(extra_delay) > scenario.rto.get() {
        report.warn(
            "late_after_flapping",
            &at.key("rto"),
            format!(
                "an outage that begins with flapping is acted upon {} later, after {} of steady outage, and misses the RTO of {}",
                HumanDuration(extra_delay),
                damping.steady_for,
                scenario.rto
            ),
            "shorten policy.flap_damping.steady_for, or allow a longer `rto`",
        );
    }
}

/// Returns true if no input of the recovery budget has errors, which would make the sum meaningless.
fn has_valid_inputs(scenario: &ScenarioSettings, at: &Path, report: &Report<'_>) -> bool {
    let plan = scenario.plan.as_ref().map(|plan| Path::from_keys(&["plans", plan.as_str()]));
    let tables = ["probes", "groups", "defaults", "policy"].map(|table| Path::from_keys(&[table]));
    std::iter::once(at)
        .chain(&plan)
        .chain(&tables)
        .all(|path| !report.overlaps_unparsed(path) && !report.has_errors_below(path))
}
