//! The worst-case recovery time of a scenario, from detection to the end of its plan.

use std::time::Duration;

pub use crate::model::execution::action_facts::RecordTtl;
use crate::model::{
    EffectKind, HumanDuration, Plan, PlanName, ScenarioSettings, Settings, Step, StepEndKind, StepGuard, Work,
};
use crate::plan::correlation::{correlation_budget, indexed_correlation_budget};
use crate::plan::detection_time::detection_budget;
use crate::plan::moves::effect;
use crate::plan::service_index::ServiceIndex;
use crate::plan::step_graph::{CriticalPath, ancestors, critical_path, critical_path_total};

/// The worst-case recovery time, by component.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryBudget {
    /// The time until the condition is met: [`detection_budget`].
    pub detection: Duration,
    /// The scenario's `confirm_for`.
    pub confirmation: Duration,
    /// The grace period for local failover, which overlaps the confirmation.
    pub grace: Duration,
    /// The maximum additional wait after both: [`correlation_budget`].
    pub correlation: Duration,
    /// The maximum duration of the precheck before the first change: [`precheck_budget`].
    pub look: Duration,
    /// The plan's name.
    pub plan_name: PlanName,
    /// The plan's estimated critical path.
    pub plan: CriticalPath,
    /// The critical path multiplied by the policy's safety factor.
    pub plan_with_safety: Duration,
    /// The time until the plan has ended. Clients may need [`cache_time`] longer.
    pub total: Duration,
}

/// Returns the scenario's worst-case recovery time from its steps' estimates, or `None` if it has no plan.
pub fn recovery_budget(settings: &Settings, scenario: &ScenarioSettings) -> Option<RecoveryBudget> {
    sum_budget(settings, scenario, correlation_budget(settings, scenario))
}

/// Like [`recovery_budget`], without a scan of the other services' scenarios.
pub(crate) fn indexed_recovery_budget(
    settings: &Settings,
    services: &ServiceIndex,
    scenario: &ScenarioSettings,
) -> Option<RecoveryBudget> {
    sum_budget(settings, scenario, indexed_correlation_budget(settings, services, scenario))
}

fn sum_budget(settings: &Settings, scenario: &ScenarioSettings, correlation: Duration) -> Option<RecoveryBudget> {
    let plan = settings.plan(scenario.plan.as_ref()?)?;
    let detection = detection_budget(settings, &scenario.when);
    let confirmation = scenario.confirm_for.get();
    let path = critical_path(plan, |step| step.estimate.get());
    let plan_with_safety = path.total.saturating_mul(settings.safety_percent) / 100;
    let grace = scenario.local_failover_first.as_ref().map(|local| local.grace.get()).unwrap_or_default();
    let waits = confirmation.max(grace).saturating_add(correlation);
    let precheck = precheck_budget(settings, scenario);
    let total = detection.saturating_add(waits).saturating_add(precheck).saturating_add(plan_with_safety);
    let plan_name = plan.name.clone();
    let plan = path;
    Some(RecoveryBudget {
        detection,
        confirmation,
        grace,
        correlation,
        look: precheck,
        plan_name,
        plan,
        plan_with_safety,
        total,
    })
}

/// Returns the recovery budget of each scenario, in scenario order.
pub fn recovery_budgets(settings: &Settings) -> Vec<Option<RecoveryBudget>> {
    let services = ServiceIndex::new(settings);
    settings.scenarios.iter().map(|scenario| indexed_recovery_budget(settings, &services, scenario)).collect()
}

/// Returns the maximum duration of the precheck before the first change. A hanging primary costs the full timeout of
/// its slowest probe once more.
pub fn precheck_budget(settings: &Settings, scenario: &ScenarioSettings) -> Duration {
    let probes = scenario.when.down_probes();
    let timeouts = probes.iter().filter_map(|probe| settings.probe(probe)).map(|probe| probe.timeout.get());
    timeouts.max().unwrap_or_default()
}

/// Returns the estimated time from the start of a plan until its promotions begin.
#[doc(hidden)]
pub fn time_to_promotion(plan: &Plan) -> Duration {
    let is_promotion = |step: &&Step| step.work.action().is_some_and(|spec| spec.effect == EffectKind::Promote);
    let before: Vec<_> = plan.steps.iter().filter(is_promotion).flat_map(|step| ancestors(plan, &step.name)).collect();
    critical_path_total(plan, |step| if before.contains(&step.name) { step.estimate.get() } else { Duration::ZERO })
}

/// Returns the time from the fence of a switchover until its clients have moved; `None` if no database moves.
#[doc(hidden)]
pub fn pause_of_switchover(
    plan: &Plan,
    record_ttl: RecordTtl,
    duration: &dyn Fn(&Step) -> Duration,
) -> Option<Duration> {
    Some(time_from_fence(plan, duration)? + cache_time(plan, record_ttl))
}

/// Returns the time from the fence of a switchover to the end of its plan; `None` if no database moves.
pub(crate) fn time_from_fence(plan: &Plan, duration: &dyn Fn(&Step) -> Duration) -> Option<Duration> {
    let first = plan.steps.iter().find(|step| matches!(effect(step), Some(EffectKind::Fence | EffectKind::Promote)))?;
    let earlier = ancestors(plan, &first.name);
    let is_fallback = |step: &Step| {
        step.terms.when.iter().any(|guard| matches!(guard, StepGuard::Step { ended: StepEndKind::Failed, .. }))
    };
    let pause = critical_path_total(plan, |step| {
        if earlier.contains(&step.name) || is_fallback(step) { Duration::ZERO } else { duration(step) }
    });
    Some(pause)
}

/// Returns a step's expected duration if it is neither measured nor configured. The estimate is capped at the step's
/// `timeout`.
pub fn default_estimate(work: &Work, timeout: HumanDuration) -> HumanDuration {
    /// Allowance for the attempts that an Up vote may need after the hold.
    const VOTE_ALLOWANCE: Duration = Duration::from_secs(5);
    let expected = match work {
        Work::Wait { duration } => return *duration,
        // An operator may take as long as the step allows.
        Work::Approval { .. } | Work::Task { .. } => return timeout,
        Work::Gather { .. } => return HumanDuration::ZERO,
        Work::VerifyProbe { hold, .. } => HumanDuration(hold.get().saturating_add(VOTE_ALLOWANCE)),
        Work::Action(spec) => spec.estimate,
    };
    expected.min(timeout)
}

/// Returns the time after the end of a plan for which resolvers may still send clients to the old address.
#[doc(hidden)]
pub fn cache_time(plan: &Plan, record_ttl: RecordTtl) -> Duration {
    let remaining = |step: &Step| {
        let ttl = ttl_of_step(plan, step, record_ttl)?;
        // The steps that follow the change use up some of the TTL.
        let earlier = ancestors(plan, &step.name);
        let changed_at = critical_path_total(plan, |other| {
            if other.name == step.name || earlier.contains(&other.name) { other.estimate.get() } else { Duration::ZERO }
        });
        let ended_at = critical_path_total(plan, |other| other.estimate.get());
        Some(changed_at.saturating_add(ttl).saturating_sub(ended_at))
    };
    plan.steps.iter().filter_map(remaining).max().unwrap_or_default()
}

/// Returns the [`cache_time`] of a scenario's plan.
#[doc(hidden)]
pub fn cache_time_of(settings: &Settings, scenario: &ScenarioSettings, record_ttl: RecordTtl) -> Duration {
    scenario
        .plan
        .as_ref()
        .and_then(|plan| settings.plan(plan))
        .map(|plan| cache_time(plan, record_ttl))
        .unwrap_or_default()
}

/// Returns the longest time for which resolvers keep a record that the plan changes.
pub(crate) fn longest_ttl(plan: &Plan, record_ttl: RecordTtl) -> Duration {
    plan.steps.iter().filter_map(|step| ttl_of_step(plan, step, record_ttl)).max().unwrap_or_default()
}

pub(crate) fn ttl_of_step(plan: &Plan, step: &Step, record_ttl: RecordTtl) -> Option<Duration> {
    let spec = step.work.action().filter(|spec| spec.effect == EffectKind::Route && !step.terms.post_recovery)?;
    record_ttl(spec, &plan.parameters)
}
