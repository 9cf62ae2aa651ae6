//! Step durations measured in runs and drills, and the values derived from them: plan duration, probability of meeting
//! the RTO, and decision deadline.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::journal::hash::fnv1a;
use crate::journal::state::ledger::Ledger;
use crate::model::{
    ActionKind, HumanDuration, Plan, PlanName, ScenarioName, ScenarioSettings, Settings, Step, StepName,
};
use crate::plan::service_index::ServiceIndex;
use crate::plan::{RecoveryBudget, StepGraph, critical_path, indexed_recovery_budget, recovery_budget};

#[doc(hidden)]
pub use crate::compat::journal::evidence::*;

/// Minimum number of samples that counts as evidence.
pub const MIN_SAMPLES: usize = 3;
/// Number of runs that are simulated from the measured step durations.
const SIMULATED_RUNS: u32 = 2000;

/// Nearest-rank quantiles of measured durations: each value is an actual sample.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Quantiles {
    /// The number of samples.
    pub count: usize,
    /// The median.
    pub p50: HumanDuration,
    /// The 95th percentile. With few samples it is the maximum, which is the safe choice for a deadline.
    pub p95: HumanDuration,
    /// The maximum.
    pub max: HumanDuration,
}

impl Quantiles {
    /// Computes the quantiles of `times`. Returns `None` if it is empty.
    pub fn from_samples(times: &[Duration]) -> Option<Self> {
        let mut sorted = times.to_vec();
        sorted.sort_unstable();
        let rank = |percent: usize| sorted.get((sorted.len() * percent).div_ceil(100).saturating_sub(1)).copied();
        Some(Self {
            count: sorted.len(),
            p50: HumanDuration(rank(50)?),
            p95: HumanDuration(rank(95)?),
            max: HumanDuration(sorted.last().copied()?),
        })
    }
}

/// The source of a duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    /// Real runs.
    Runs,
    /// Drills.
    Drills,
    /// The configuration.
    Estimate,
}

impl Source {
    /// Returns the metric label: `runs`, `drills` or `estimate`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Runs => "runs",
            Self::Drills => "drills",
            Self::Estimate => "estimate",
        }
    }
}

/// Returns the measured durations of a step: from runs, or from drills if there are too few runs.
pub(crate) fn samples<'a>(
    ledger: &'a Ledger,
    plan: &PlanName,
    step: &StepName,
    kind: &ActionKind,
) -> Option<(Source, &'a [Duration])> {
    let key = (plan.clone(), step.clone(), kind.clone());
    let has_enough = |times: &&Vec<Duration>| times.len() >= MIN_SAMPLES;
    let runs = ledger.step_times.get(&key).filter(has_enough).map(|times| (Source::Runs, times.as_slice()));
    runs.or_else(|| ledger.drill_times.get(&key).filter(has_enough).map(|times| (Source::Drills, times.as_slice())))
}

/// The measured and expected duration of a step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StepEvidence {
    /// The step's name.
    pub step: StepName,
    /// Durations measured in real runs.
    pub runs: Option<Quantiles>,
    /// Durations measured in drills.
    pub drills: Option<Quantiles>,
    /// The source that `expected` is taken from.
    pub source: Source,
    /// The expected duration: the 95th percentile of the chosen source, or the estimate.
    pub expected: HumanDuration,
}

/// The duration of a plan, compared with the RTO of one scenario.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Budget {
    pub scenario: ScenarioName,
    pub plan: PlanName,
    /// The recovery-time objective.
    pub rto: HumanDuration,
    /// The maximum time before the plan starts: detection, confirmation and the final check.
    pub before: HumanDuration,
    /// The length of the plan's critical path, using each step's median.
    pub p50: HumanDuration,
    /// The length of the critical path, using each step's 95th percentile.
    pub p95: HumanDuration,
    /// The length of the critical path, using each step's maximum.
    pub max: HumanDuration,
    /// The steps on the critical path, using the 95th percentiles.
    pub critical: Vec<StepName>,
    /// `before + p95 × safety`, which is compared with the RTO. A status adds the backlog and the TTL that were read.
    pub total: HumanDuration,
    /// True if `total` is within the RTO.
    pub fits: bool,
    /// The probability, from 0 to 1, that `before` plus the plan stays within the RTO. `None` if nothing was measured.
    pub chance: Option<f64>,
    /// The decision deadline, relative to the start of the outage: `rto − p95 × safety`.
    pub decide_within: HumanDuration,
    /// The steps.
    pub steps: Vec<StepEvidence>,
}

impl Budget {
    /// True if any step has measured durations.
    pub fn is_measured(&self) -> bool {
        self.steps.iter().any(|step| step.source != Source::Estimate)
    }
}

/// Returns the budget of a scenario's plan, or `None` if it has no plan.
pub fn budget(settings: &Settings, ledger: &Ledger, scenario: &ScenarioSettings) -> Option<Budget> {
    measured_budget(settings, ledger, scenario, &recovery_budget(settings, scenario)?)
}

/// Returns the budgets of those of `scenarios` that have a plan.
pub(crate) fn budgets<'s>(
    settings: &Settings,
    services: &ServiceIndex,
    ledger: &Ledger,
    scenarios: impl Iterator<Item = &'s ScenarioSettings>,
) -> Vec<Budget> {
    let budget =
        |scenario| measured_budget(settings, ledger, scenario, &indexed_recovery_budget(settings, services, scenario)?);
    scenarios.filter_map(budget).collect()
}

fn measured_budget(
    settings: &Settings,
    ledger: &Ledger,
    scenario: &ScenarioSettings,
    estimated: &RecoveryBudget,
) -> Option<Budget> {
    let plan = settings.plan(&estimated.plan_name)?;
    let before = estimated.total.saturating_sub(estimated.plan_with_safety);
    let path_by = |select: fn(&Quantiles) -> HumanDuration| {
        critical_path(plan, |step| {
            let measured = samples(ledger, &plan.name, &step.name, &step.work.kind());
            measured
                .and_then(|(_, times)| Quantiles::from_samples(times))
                .map_or(step.estimate, |quantiles| select(&quantiles))
                .get()
        })
    };
    let path = path_by(|quantiles| quantiles.p95);
    let with_safety = path.total.saturating_mul(settings.safety_percent) / 100;
    let total = before.saturating_add(with_safety);
    Some(Budget {
        scenario: scenario.name.clone(),
        plan: plan.name.clone(),
        rto: scenario.rto,
        before: HumanDuration(before),
        p50: HumanDuration(path_by(|quantiles| quantiles.p50).total),
        p95: HumanDuration(path.total),
        max: HumanDuration(path_by(|quantiles| quantiles.max).total),
        critical: path.steps,
        total: HumanDuration(total),
        fits: total <= scenario.rto.get(),
        chance: success_probability(ledger, plan, scenario.rto.get().checked_sub(before)),
        decide_within: HumanDuration(scenario.rto.get().saturating_sub(with_safety)),
        steps: plan.steps.iter().map(|step| step_evidence(ledger, plan, step)).collect(),
    })
}

fn step_evidence(ledger: &Ledger, plan: &Plan, step: &Step) -> StepEvidence {
    let key = (plan.name.clone(), step.name.clone(), step.work.kind());
    let chosen = samples(ledger, &plan.name, &step.name, &step.work.kind());
    let expected =
        chosen.and_then(|(_, times)| Quantiles::from_samples(times)).map_or(step.estimate, |quantiles| quantiles.p95);
    StepEvidence {
        step: step.name.clone(),
        runs: ledger.step_times.get(&key).and_then(|times| Quantiles::from_samples(times)),
        drills: ledger.drill_times.get(&key).and_then(|times| Quantiles::from_samples(times)),
        source: chosen.map_or(Source::Estimate, |(source, _)| source),
        expected,
    }
}

/// Returns the fraction of simulated runs that finish within `limit`, sampling from the measured step durations. The
/// sampling is deterministic, so that the same ledger always gives the same result.
fn success_probability(ledger: &Ledger, plan: &Plan, limit: Option<Duration>) -> Option<f64> {
    let measured: Vec<Option<&[Duration]>> = plan
        .steps
        .iter()
        .map(|step| samples(ledger, &plan.name, &step.name, &step.work.kind()).map(|(_, times)| times))
        .collect();
    if measured.iter().all(Option::is_none) {
        return None;
    }
    let Some(limit) = limit else { return Some(0.0) };
    let paths = StepGraph::new(plan);
    let mut state = fnv1a(plan.name.as_str().bytes());
    let met = (0..SIMULATED_RUNS).filter(|_| {
        let longest = paths.critical_path_length(|index| match measured[index] {
            Some(times) => times[next_random(&mut state, times.len())],
            None => plan.steps[index].estimate.get(),
        });
        longest <= limit
    });
    Some(met.count() as f64 / f64::from(SIMULATED_RUNS))
}

/// Returns the next SplitMix64 number below `bound`.
fn next_random(state: &mut u64, bound: usize) -> usize {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mut z = *state;
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    let bound = u64::try_from(bound.max(1)).unwrap_or(u64::MAX);
    usize::try_from((z ^ (z >> 31)) % bound).unwrap_or(0)
}

impl Ledger {
    /// Returns the 95th percentile of a step's measured durations, once there are three samples: from runs, or from
    /// drills if there are too few runs.
    pub fn measured_p95(&self, plan: &PlanName, step: &StepName, kind: &ActionKind) -> Option<Duration> {
        let (_, times) = samples(self, plan, step, kind)?;
        Quantiles::from_samples(times).map(|quantiles| quantiles.p95.get())
    }

    /// Returns that percentile, or else the step's estimate.
    pub(crate) fn expected_time(&self, plan: &PlanName, step: &Step) -> Duration {
        self.measured_p95(plan, &step.name, &step.work.kind()).unwrap_or(step.estimate.get())
    }
}

#[cfg(test)]
mod tests;
