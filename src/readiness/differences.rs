//! Compares the workloads of two regions, and delays the notice of the differences that a rolling change may explain.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use super::accepted;
use super::inputs::ReadinessConfig;
use crate::sync::lock;
use kernel::model::{
    ActionSpec, AdjustmentKind, EffectKind, Finding, Plan, PlanName, Readiness, ScenarioName, Step, StepCheck,
    StepReadiness,
};
use kernel::report::readiness::is_dispensable;
use kernel::report::view::StatusView;
use kernel::wording::names::Procedure;
use providers::registry::{WorkloadRole, check_workload, compare_workloads};
use providers::sdk::clients::Clients;
use providers::sdk::readiness::{AFFECTS, COMPARED, DIFFERENCE, IN_ROLLOUT};

/// The measurement of a difference that counts, and that is too young to be announced.
pub(crate) const NOTICE_WAITS: &str = "announced";
/// A deploy or a change of settings reaches one region after the other. It is taken to be over after this time.
const ROLLING_CHANGE: Duration = Duration::from_mins(30);
/// The active region may be silent, and that must not hold up the other checks.
const TIMEOUT: Duration = Duration::from_secs(4);

/// Returns the action of a step that gives the target its size.
fn growth(step: &Step) -> Option<&ActionSpec> {
    step.work.action().filter(|spec| spec.effect == EffectKind::Scale && !is_dispensable(step))
}

/// Compares each workload that a failover starts with the one that the same step starts in the opposite direction.
pub(super) async fn compare_releases(
    config: &ReadinessConfig,
    plan: &Plan,
    status: Option<&StatusView>,
    clients: &Clients,
    steps: &mut [StepReadiness],
) {
    let Some(opposite) = config.opposites.get(&plan.name).and_then(|name| config.plan(name)) else { return };
    let service = ServiceNow::of(config, plan, status);
    for result in steps {
        let StepCheck::Found(findings) = &mut result.looked else { continue };
        let Some((active, standby)) = opposite.step(&result.step).zip(plan.step(&result.step)) else { continue };
        let deadline = Instant::now() + TIMEOUT;
        let releases = async {
            let Some((active, standby)) = growth(active).zip(growth(standby)) else { return Vec::new() };
            compare_workloads(&standby.target, (active, standby), clients, deadline).await
        };
        let (releases, sizes) = tokio::join!(releases, compare_sizes((active, standby), service, clients, deadline));
        let compared = releases.into_iter().chain(sizes.unwrap_or_default());
        findings.extend(
            compared.map(|finding| accepted::apply(finding, config.service_of(&plan.name), &config.table.accepts)),
        );
    }
}

/// What the service of a failover plan is doing.
#[derive(Clone, Copy)]
struct ServiceNow {
    has_moved: bool,
    is_at_rest: bool,
}

impl ServiceNow {
    fn of(config: &ReadinessConfig, plan: &Plan, status: Option<&StatusView>) -> Self {
        let scenario = config.scenarios_naming(&plan.name).find(|own| own.plan.as_ref() == Some(&plan.name));
        let is_at_rest = scenario.zip(status).is_some_and(|(scenario, status)| {
            let is_own =
                |name: &ScenarioName| Procedure::of_scenario(name.as_str(), scenario.service.as_str()).is_some();
            !status.active_runs().iter().any(|run| is_own(&run.scenario))
        });
        let has_moved = scenario.and_then(|scenario| scenario.regions.as_ref()).is_some_and(|pair| !pair.is_initial);
        Self { has_moved, is_at_rest }
    }
}

/// Returns `None` unless the steps give a workload the size that it has in an active region.
async fn compare_sizes(
    (active, standby): (&Step, &Step),
    service: ServiceNow,
    clients: &Clients,
    deadline: Instant,
) -> Option<Vec<Finding>> {
    let (own, other) = (active.terms.adjustment()?, standby.terms.adjustment()?);
    let is_active_only = match own.change {
        AdjustmentKind::Start => true,
        AdjustmentKind::Grow => false,
        _ => return None,
    };
    let sides = [(active.work.action()?, own.region.as_str()), (standby.work.action()?, other.region.as_str())];
    // Traffic does not wait for a worker. Whatever it waits for is started in any case.
    let worker = (is_active_only && standby.terms.post_recovery).then_some(&standby.name);
    let role = WorkloadRole { is_active_only, has_moved: service.has_moved, is_at_rest: service.is_at_rest };
    Some(check_workload(sides, role, worker, clients, deadline).await)
}

/// For each plan whose sides have been compared, the time from which each harmful difference is announced.
#[derive(Default)]
pub(super) struct RollingChanges(Mutex<HashMap<PlanName, HashMap<String, Instant>>>);

impl RollingChanges {
    /// Marks the differences that have not outlasted a rolling change, so that their notice waits. They count at once,
    /// unless a side reports a rollout. One that is there at the first comparison has an unknown age, and does not wait.
    pub(super) fn hold_back(&self, plan: &PlanName, steps: &mut [StepReadiness], now: Instant) {
        let findings = steps.iter_mut().filter_map(|step| match &mut step.looked {
            StepCheck::Found(findings) => Some(findings),
            _ => None,
        });
        let compared: Vec<_> = findings.flatten().filter(|finding| finding.measured.contains_key(COMPARED)).collect();
        if compared.is_empty() {
            return;
        }
        let mut plans = lock(&self.0);
        let (earlier, mut current) = (plans.remove(plan), HashMap::new());
        for finding in compared.into_iter().filter(|finding| finding.seen.contains_key(AFFECTS)) {
            let key = format!("{} {:?}", finding.subject, finding.measured.get(DIFFERENCE));
            let counts_from = match &earlier {
                None if !finding.measured.contains_key(IN_ROLLOUT) => now,
                None => now + ROLLING_CHANGE,
                Some(earlier) => earlier.get(&key).copied().unwrap_or(now + ROLLING_CHANGE),
            };
            current.insert(key, counts_from);
            if now < counts_from && !finding.measured.contains_key(IN_ROLLOUT) {
                finding.measured.insert(NOTICE_WAITS.into(), "if it outlasts a rolling change".into());
            } else if now < counts_from {
                let verdict = std::mem::replace(&mut finding.verdict, Readiness::Ready);
                finding.measured.insert("counts if it outlasts a rolling change".into(), verdict.reason().into());
                // Facts are compared with the last good result, and these would show as drift.
                finding.seen.clear();
            }
        }
        plans.insert(plan.clone(), current);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kernel::model::Aspect;

    /// Returns whether the difference is announced at each of these minutes. Without a minute, the sides are alike.
    fn counts(is_in_rollout: bool, minutes: &[Option<u64>]) -> Vec<bool> {
        let (changes, start) = (RollingChanges::default(), Instant::now());
        let compare = |minute: &Option<u64>| {
            let mut finding = match minute {
                Some(_) => Finding::not_ready("web", Aspect::Matches, "another release").with(AFFECTS, "the clients"),
                None => Finding::ready("web", Aspect::Matches),
            };
            if is_in_rollout {
                finding = finding.with_measurement(IN_ROLLOUT, "under way");
            }
            let looked = StepCheck::Found(vec![finding.with_measurement(COMPARED, "1 value")]);
            let mut steps = [StepReadiness { step: "grow".into(), kind: "kubernetes.scale".into(), looked }];
            changes.hold_back(&"failover".into(), &mut steps, start + Duration::from_mins(minute.unwrap_or(0)));
            let finding = &steps[0].looked.findings()[0];
            assert!(is_in_rollout || (finding.verdict == Readiness::Ready) == minute.is_none(), "it counts at once");
            finding.verdict != Readiness::Ready && !finding.measured.contains_key(NOTICE_WAITS)
        };
        minutes.iter().map(compare).collect()
    }

    #[test]
    fn new_difference_is_announced_once_it_has_outlasted_a_rolling_change() {
        assert_eq!(counts(false, &[None, Some(5), Some(30), Some(35)]), [false, false, false, true]);
        assert_eq!(counts(false, &[None, Some(5), None, Some(35)]), [false; 4]);
    }

    #[test]
    fn difference_at_the_first_comparison_counts_unless_a_side_is_in_a_rollout() {
        assert_eq!(counts(false, &[Some(0), Some(5)]), [true, true]);
        assert_eq!(counts(true, &[Some(0), Some(30)]), [false, true]);
    }
}
