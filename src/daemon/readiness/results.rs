//! The newest readiness result of each plan, and what the results mean for protection.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::plan_evidence::PlanEvidence;
use super::situation::situation;
use crate::readiness::{Packed, ReadinessConfig};
use kernel::model::{Aspect, Finding, Plan, PlanName, PlanReadiness, Readiness, StepName, WallTime};
use kernel::report::protection::{Reason, Unprotected};
use kernel::report::readiness::{combine, has_unchecked_move, is_dispensable};
use kernel::report::view::{PlanReadinessView, ScenarioView, StandbyState, StatusView};
use kernel::wording::names::PlanNames;
use providers::sdk::readiness::database::Question;
use providers::sdk::readiness::{AFFECTS, spares_service};

/// A result that is older than this decides nothing.
const MAX_AGE: Duration = Duration::from_secs(600);
const MIN_RETRY_WAIT: Duration = Duration::from_secs(10);

/// The results of this process.
#[derive(Default)]
pub(super) struct Results {
    /// The number of completed rounds over all plans.
    pub(super) rounds: u64,
    pub(super) is_round_active: bool,
    pub(super) plans: BTreeMap<PlanName, CheckedPlan>,
}

pub(super) struct CheckedPlan {
    pub(super) readiness: Packed,
    /// The permission that it lacks.
    denial: Option<String>,
    /// A command that does not run from this machine.
    failing_command: Option<String>,
    pub(super) evidence: PlanEvidence,
    /// The steps whose last comparison has found harm. That stays true of a standby while its primary is down.
    unlike_steps: BTreeSet<StepName>,
    pub(super) summary: PlanReadinessView,
    /// The verdict without the findings that do not concern the service itself.
    deciding: Readiness,
    /// The time since which no check has found the plan ready, if one has found it not ready.
    failing_since: Option<WallTime>,
    /// False if it was checked in an outage, without a standby, or while its service ran elsewhere.
    pub(super) was_steady: bool,
}

impl Results {
    pub(super) fn insert(&mut self, plan: &Plan, readiness: PlanReadiness, was_steady: bool) {
        let mut summary = PlanReadinessView::from(&readiness);
        if has_unchecked_move(plan, &readiness) || readiness.findings().any(|(_, finding)| is_unanswered(finding)) {
            summary.unchecked = self.summary(&plan.name).map_or(0, |last| last.unchecked).saturating_add(1);
        }
        let deciding = combine(readiness.findings().filter(|(_, finding)| !spares_service(finding)));
        let earlier_failure = self.plans.get(&plan.name).and_then(|last| last.failing_since);
        let failing_since = match summary.verdict {
            Readiness::Ready => None,
            Readiness::NotReady { .. } => earlier_failure.or(Some(summary.at)),
            Readiness::Unknown { .. } => earlier_failure,
        };
        let denial = if readiness.verdict == Readiness::Ready { None } else { denial(&readiness) };
        let (evidence, failing_command) = (PlanEvidence::of(plan, &readiness), failing_command(plan, &readiness));
        let mut unlike_steps = self.plans.get(&plan.name).map(|last| last.unlike_steps.clone()).unwrap_or_default();
        unlike_steps.retain(|step| !evidence.comparing_steps.contains(step) && plan.step(step).is_some());
        unlike_steps.extend(evidence.harms.iter().map(|(step, _)| step.clone()));
        let checked = CheckedPlan {
            readiness: Packed::new(&readiness),
            denial,
            failing_command,
            evidence,
            unlike_steps,
            summary,
            deciding,
            failing_since,
            was_steady,
        };
        self.plans.insert(plan.name.clone(), checked);
    }

    /// Returns the results that compare the two sides of a failover. A database is compared by the step that would make
    /// it a standby afterwards, because that knows both servers.
    pub(super) fn comparisons(&self, config: &ReadinessConfig, failover: &PlanName) -> Vec<&CheckedPlan> {
        [failover].into_iter().chain(config.ways_back.get(failover)).filter_map(|plan| self.plans.get(plan)).collect()
    }

    /// True if clients would fail after this failover, as far as the last comparison shows.
    pub(super) fn is_unlike(&self, config: &ReadinessConfig, failover: &PlanName) -> bool {
        self.comparisons(config, failover).iter().any(|checked| !checked.unlike_steps.is_empty())
    }

    /// True if this failover fails for nothing but differences that may still be a rolling change.
    pub(super) fn notice_waits(&self, config: &ReadinessConfig, failover: &PlanName) -> bool {
        let plans = self.comparisons(config, failover);
        plans.iter().any(|own| own.evidence.notice_waits)
            && plans.iter().all(|own| own.evidence.notice_waits || !matches!(own.deciding, Readiness::NotReady { .. }))
    }

    /// Returns a difference between the two sides of a failover after which clients would fail.
    fn harm(&self, config: &ReadinessConfig, failover: &PlanName) -> Option<&str> {
        let mut plans = self.comparisons(config, failover).into_iter();
        plans.find_map(|checked| Some(checked.evidence.harms.first()?.1.as_str()))
    }

    /// Returns the failing plans that are due for another check. Most causes pass quickly, and until the next round their
    /// results would keep a service unprotected and an alert open. The wait grows with the age of the failure.
    pub(super) fn due_retries(&self, now: WallTime) -> impl Iterator<Item = &PlanReadinessView> {
        self.plans.values().filter_map(move |CheckedPlan { summary, failing_since, .. }| {
            let wait = (summary.at.since((*failing_since)?) / 3).max(MIN_RETRY_WAIT);
            (now.since(summary.at) >= wait).then_some(summary)
        })
    }

    pub(super) fn summary(&self, plan: &PlanName) -> Option<&PlanReadinessView> {
        self.plans.get(plan).map(|checked| &checked.summary)
    }

    /// Returns the permission that this process lacks for the plan.
    pub(super) fn denial(&self, plan: &PlanName) -> Option<String> {
        self.plans.get(plan)?.denial.clone()
    }

    /// Returns what keeps this process from running the plan, and may not keep another member from it.
    pub(super) fn own_obstacle(&self, plan: &PlanName) -> Option<String> {
        self.denial(plan).or_else(|| self.plans.get(plan)?.failing_command.clone())
    }

    /// Adds the results to a status, with their effect on protection.
    pub(super) fn apply_to(&self, config: &ReadinessConfig, mut status: StatusView) -> StatusView {
        let (mut deciding, mut rechecked) = (Vec::new(), BTreeSet::new());
        for scenario in &status.scenarios {
            let Some(plan) = &scenario.plan else { continue };
            if !self.is_pilot_light_away(config, &status, scenario) {
                if self.is_outdated(config, &status, scenario, plan) {
                    rechecked.extend(scenario.service.clone());
                } else {
                    deciding.extend(self.deciding_result(config, &status, scenario, plan));
                }
                continue;
            }
            let reason = self.summary(plan).filter(|last| last.unchecked > 0).map(|last| last.verdict.reason());
            deciding.push(inconclusive(
                plan,
                status.at,
                reason.unwrap_or("its target has not answered since the move"),
            ));
            let found = status.placements.binary_search_by(|own| Some(&own.service).cmp(&scenario.service.as_ref()));
            let Ok(index) = found else { continue };
            for standby in &mut status.placements[index].standbys {
                if Some(&standby.region) == config.pilot_lights.get(plan) && standby.state == StandbyState::Ready {
                    standby.state = StandbyState::Down;
                }
            }
        }
        for protection in status.protection.iter_mut().filter(|own| rechecked.contains(&own.service)) {
            if protection.reason().is_none_or(|reason| reason > Reason::PlanNotReady) {
                let detail = "its failover is being checked again".to_owned();
                protection.unprotected = Some(Unprotected { reason: Reason::WarmingUp, detail });
            }
        }
        let readiness = self.plans.values().map(|checked| checked.summary.clone()).collect();
        StatusView { readiness, ..status.with_readiness(deciding) }
    }

    /// True if the plan that would run has a failed or expired result from before its standby was ready. Among many runs,
    /// the renewal waits for the API, and that result would page meanwhile.
    fn is_outdated(
        &self,
        config: &ReadinessConfig,
        status: &StatusView,
        scenario: &ScenarioView,
        plan: &PlanName,
    ) -> bool {
        let Some(last) = self.plans.get(plan).filter(|last| !last.was_steady && config.is_automatic()) else {
            return false;
        };
        let placement = scenario.service.as_ref().and_then(|service| status.placement(service));
        (matches!(last.deciding, Readiness::NotReady { .. })
            || last.summary.unchecked > 0
            || status.at.since(last.summary.at) > MAX_AGE)
            && placement.is_some_and(|placement| placement.scenario == scenario.name)
            && situation(status, scenario).is_steady()
    }

    /// True if the target is a pilot light whose API, its only sign of life, has not been seen to answer.
    pub(super) fn is_pilot_light_away(
        &self,
        config: &ReadinessConfig,
        status: &StatusView,
        scenario: &ScenarioView,
    ) -> bool {
        let plan =
            scenario.plan.as_ref().filter(|plan| config.is_automatic() && config.pilot_lights.contains_key(*plan));
        let Some(last) = plan.and_then(|plan| self.summary(plan)) else { return false };
        let moved_at = scenario.service.as_ref().and_then(|service| status.placement(service)?.since);
        last.unchecked > 0 || moved_at.is_some_and(|at| last.at < at && at <= status.at)
    }

    /// Returns the result that may take the protection from a scenario's service.
    fn deciding_result(
        &self,
        config: &ReadinessConfig,
        status: &StatusView,
        scenario: &ScenarioView,
        plan: &PlanName,
    ) -> Option<PlanReadinessView> {
        let last = self.summary(plan);
        let age = last.map_or_else(|| config.loaded_at.elapsed(), |last| status.at.since(last.at));
        if age > MAX_AGE {
            return config.is_automatic().then(|| inconclusive(plan, status.at, "it has no result of the last 10 min"));
        }
        let CheckedPlan { summary, deciding, .. } = self.plans.get(plan)?;
        // In an outage, only the way out matters.
        if scenario.incident.is_none()
            && !matches!(deciding, Readiness::NotReady { .. })
            && let Some(reason) =
                self.harm(config, plan).map(str::to_owned).or_else(|| self.obstacle_on_way_back(config, plan))
        {
            return Some(PlanReadinessView { verdict: Readiness::NotReady { reason }, ..summary.clone() });
        }
        (*deciding != Readiness::Ready).then(|| PlanReadinessView { verdict: deciding.clone(), ..summary.clone() })
    }

    /// Returns the reason that the lost region could not become a standby after this failover.
    pub(super) fn obstacle_on_way_back(&self, config: &ReadinessConfig, failover: &PlanName) -> Option<String> {
        let reprotect = config.ways_back.get(failover)?;
        let reason = self.denial(reprotect)?;
        let plan = (PlanNames::from_iter([]).generated(reprotect))
            .map_or_else(|| reprotect.to_string(), |generated| generated.procedure.to_string());
        Some(format!("there would be no way back: {plan}: {reason}"))
    }
}

/// Returns the permission that a plan lacks.
fn denial(plan: &PlanReadiness) -> Option<String> {
    let is_permission = |finding: &Finding| {
        finding.aspect == Aspect::Permitted && !spares_service(finding) && !finding.seen.contains_key(AFFECTS)
    };
    match combine(plan.findings().filter(|(_, finding)| is_permission(finding))) {
        Readiness::NotReady { reason } => Some(reason),
        Readiness::Ready | Readiness::Unknown { .. } => None,
    }
}

/// Each member runs a plan's commands on its own machine, with its own programs and keys.
fn failing_command(plan: &Plan, readiness: &PlanReadiness) -> Option<String> {
    let is_command = |name: &StepName| {
        let step = plan.step(name).filter(|step| !is_dispensable(step));
        step.and_then(|step| step.work.action()).is_some_and(|spec| spec.kind.as_str() == "exec.run")
    };
    match combine(readiness.findings().filter(|(step, _)| step.is_some_and(is_command))) {
        Readiness::NotReady { reason } => Some(reason),
        Readiness::Ready | Readiness::Unknown { .. } => None,
    }
}

/// True if a standby has not said whether it could take over.
fn is_unanswered(finding: &Finding) -> bool {
    matches!(finding.verdict, Readiness::Unknown { .. })
        && matches!(Question::of(finding), Some(Question::Promotable | Question::CommitsAlone | Question::Complete))
}

/// Returns an unknown result that counts at once.
fn inconclusive(plan: &PlanName, at: WallTime, reason: &str) -> PlanReadinessView {
    let verdict = Readiness::Unknown { reason: reason.to_owned() };
    PlanReadinessView { plan: plan.clone(), at, verdict, findings: [0, 0, 1], later: 0, drift: 0, unchecked: u32::MAX }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::config::{LoadOptions, load};
    use crate::daemon::clock::Clock;

    #[test]
    fn failing_plan_is_due_soon_and_then_ever_later() {
        let plan: Plan = serde_json::from_value(json!({ "name": "failover", "steps": [] })).unwrap();
        let mut results = Results::default();
        let mut wait_after = |seconds: i64, verdict: Readiness| {
            let checked = PlanReadiness {
                plan: plan.name.clone(),
                hash: plan.hash(),
                at: WallTime(seconds * 1000),
                took: kernel::model::HumanDuration::secs(0),
                verdict,
                steps: Vec::new(),
                general: Vec::new(),
                lost: Vec::new(),
                proof: Vec::new(),
                last_good: None,
                drift: Vec::new(),
            };
            results.insert(&plan, checked, true);
            (0..600).find(|wait| results.due_retries(WallTime((seconds + wait) * 1000)).next().is_some())
        };
        let failed = || Readiness::NotReady { reason: "it receives nothing".into() };
        assert_eq!(wait_after(0, failed()), Some(10));
        assert_eq!(wait_after(300, Readiness::Unknown { reason: "no answer".into() }), Some(100));
        assert_eq!(wait_after(400, Readiness::Ready), None);
        assert_eq!(wait_after(700, failed()), Some(10));
    }

    #[test]
    fn failure_from_before_the_standby_is_checked_again_and_not_blamed() {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/config/examples/shop.toml");
        let (loaded, now) = (load(&LoadOptions::file_only(file)).unwrap(), Clock::new().now());
        let config = ReadinessConfig::from_config(&loaded);
        let mut status = kernel::Engine::from_ledger(loaded.settings, Default::default(), None, now).status(now);
        status.scenarios[0].guards.clear();
        status.placements[0].standbys[0].state = StandbyState::Ready;
        status.protection[0].unprotected = None;
        let plan = config.plan(status.scenarios[0].plan.as_ref().unwrap()).unwrap();
        let finding = Finding::not_ready("shop", Aspect::Exists, "it is not a replica");
        let mut failure = json!({
            "plan": plan.name, "hash": plan.hash(), "at": now.wall, "took": "1s",
            "steps": [], "general": [finding], "proof": [], "drift": [],
        });
        failure.as_object_mut().unwrap().append(json!(finding.verdict).as_object_mut().unwrap());
        for (was_steady, age, reason) in [
            (false, Duration::ZERO, Reason::WarmingUp),
            (false, MAX_AGE * 2, Reason::WarmingUp),
            (true, Duration::ZERO, Reason::PlanNotReady),
            (true, MAX_AGE * 2, Reason::PlanUnknown),
        ] {
            let mut results = Results::default();
            results.insert(plan, serde_json::from_value(failure.clone()).unwrap(), was_steady);
            let status = results.apply_to(&config, StatusView { at: now.wall + age, ..status.clone() });
            assert_eq!(status.protection[0].reason(), Some(reason));
        }
    }
}
