//! What runs and drills have measured, and what follows from it: how long a plan takes, the chance to
//! meet the objective, the last moment to decide.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::journal::ledger::Ledger;
use crate::model::{
    ActionKind, HumanDuration, Plan, PlanName, ScenarioName, ScenarioSettings, Settings, Step, StepName,
};
use crate::plan::{Paths, critical_path, recovery_budget};

/// Fewer measured times than this are no evidence.
pub const ENOUGH: usize = 3;
/// So many runs are put together out of the measured times of their steps.
const DRAWS: u32 = 2000;

/// Measured times, by the nearest rank: each is one that was really seen.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Quantiles {
    /// How many.
    pub count: usize,
    /// The median.
    pub p50: HumanDuration,
    /// The 95th percentile; with few samples the longest one, which is what a deadline wants.
    pub p95: HumanDuration,
    /// The longest.
    pub max: HumanDuration,
}

impl Quantiles {
    /// Of these; `None` where there are none.
    pub fn of(times: &[Duration]) -> Option<Self> {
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

/// Where a figure is from.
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
    /// `runs`, `drills`, `estimate`: the metric label.
    pub fn name(self) -> &'static str {
        match self {
            Self::Runs => "runs",
            Self::Drills => "drills",
            Self::Estimate => "estimate",
        }
    }
}

/// The measured times of a step that count: of runs, or of drills where there are not enough.
pub(crate) fn samples<'a>(
    ledger: &'a Ledger,
    plan: &PlanName,
    step: &StepName,
    kind: &ActionKind,
) -> Option<(Source, &'a [Duration])> {
    let key = (plan.clone(), step.clone(), kind.clone());
    let enough = |times: &&Vec<Duration>| times.len() >= ENOUGH;
    let runs = ledger.step_times.get(&key).filter(enough).map(|times| (Source::Runs, times.as_slice()));
    runs.or_else(|| ledger.drill_times.get(&key).filter(enough).map(|times| (Source::Drills, times.as_slice())))
}

/// What is known of a step's time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StepEvidence {
    /// Which.
    pub step: StepName,
    /// Of real runs.
    pub runs: Option<Quantiles>,
    /// Of drills.
    pub drills: Option<Quantiles>,
    /// Which of them counts.
    pub source: Source,
    /// What it is expected to take: the 95th percentile of what counts, or the estimate.
    pub expected: HumanDuration,
}

/// How long a plan takes, and whether that is quick enough for one scenario.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Budget {
    /// For this scenario.
    pub scenario: ScenarioName,
    /// The plan.
    pub plan: PlanName,
    /// The recovery-time objective.
    pub rto: HumanDuration,
    /// Until the plan begins, at most: to detect, to confirm, the last look.
    pub before: HumanDuration,
    /// The plan's critical path by the medians of its steps.
    pub p50: HumanDuration,
    /// By their 95th percentiles.
    pub p95: HumanDuration,
    /// By their longest times.
    pub max: HumanDuration,
    /// The critical path by the 95th percentiles.
    pub critical: Vec<StepName>,
    /// `before + p95 × safety`: to be held against the objective.
    pub total: HumanDuration,
    /// Is it within the objective?
    pub fits: bool,
    /// The chance that `before` and the plan stay within the objective, from 0 to 1, from what was
    /// measured; `None` where nothing was.
    pub chance: Option<f64>,
    /// So long after the outage began it has to be decided at the latest: `rto − p95 × safety`.
    pub decide_within: HumanDuration,
    /// The steps.
    pub steps: Vec<StepEvidence>,
}

impl Budget {
    /// Was any of its steps measured?
    pub fn is_measured(&self) -> bool {
        self.steps.iter().any(|step| step.source != Source::Estimate)
    }
}

/// The budget of a scenario's plan; `None` where it has none.
pub fn budget(settings: &Settings, ledger: &Ledger, scenario: &ScenarioSettings) -> Option<Budget> {
    let plan = settings.plan(scenario.plan.as_ref()?)?;
    let estimated = recovery_budget(settings, scenario)?;
    let before = estimated.total.saturating_sub(estimated.plan_with_safety);
    let by = |of: fn(&Quantiles) -> HumanDuration| {
        critical_path(plan, |step| {
            let measured = samples(ledger, &plan.name, &step.name, &step.work.kind());
            measured.and_then(|(_, times)| Quantiles::of(times)).map_or(step.estimate, |found| of(&found)).get()
        })
    };
    let path = by(|found| found.p95);
    let with_safety = path.total.saturating_mul(settings.safety_percent) / 100;
    let total = before.saturating_add(with_safety);
    Some(Budget {
        scenario: scenario.name.clone(),
        plan: plan.name.clone(),
        rto: scenario.rto,
        before: HumanDuration(before),
        p50: HumanDuration(by(|found| found.p50).total),
        p95: HumanDuration(path.total),
        max: HumanDuration(by(|found| found.max).total),
        critical: path.steps,
        total: HumanDuration(total),
        fits: total <= scenario.rto.get(),
        chance: chance(ledger, plan, scenario.rto.get().checked_sub(before)),
        decide_within: HumanDuration(scenario.rto.get().saturating_sub(with_safety)),
        steps: plan.steps.iter().map(|step| step_evidence(ledger, plan, step)).collect(),
    })
}

fn step_evidence(ledger: &Ledger, plan: &Plan, step: &Step) -> StepEvidence {
    let key = (plan.name.clone(), step.name.clone(), step.work.kind());
    let counts = samples(ledger, &plan.name, &step.name, &step.work.kind());
    let expected = counts.and_then(|(_, times)| Quantiles::of(times)).map_or(step.estimate, |found| found.p95);
    StepEvidence {
        step: step.name.clone(),
        runs: ledger.step_times.get(&key).and_then(|times| Quantiles::of(times)),
        drills: ledger.drill_times.get(&key).and_then(|times| Quantiles::of(times)),
        source: counts.map_or(Source::Estimate, |(source, _)| source),
        expected,
    }
}

/// The share of runs, put together out of measured times of their steps, whose plan ends within this.
/// The draws are the same for the same measurements: two looks at one ledger must not differ.
fn chance(ledger: &Ledger, plan: &Plan, within: Option<Duration>) -> Option<f64> {
    let measured: Vec<Option<&[Duration]>> = plan
        .steps
        .iter()
        .map(|step| samples(ledger, &plan.name, &step.name, &step.work.kind()).map(|(_, times)| times))
        .collect();
    if measured.iter().all(Option::is_none) {
        return None;
    }
    let Some(within) = within else { return Some(0.0) };
    let paths = Paths::of(plan);
    let mut state = plan
        .name
        .as_str()
        .bytes()
        .fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3));
    let met = (0..DRAWS).filter(|_| {
        let longest = paths.longest(|place| match measured[place] {
            Some(times) => times[draw(&mut state, times.len())],
            None => plan.steps[place].estimate.get(),
        });
        longest <= within
    });
    Some(met.count() as f64 / f64::from(DRAWS))
}

/// The next number below `below`: SplitMix64.
fn draw(state: &mut u64, below: usize) -> usize {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mut z = *state;
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    let below = u64::try_from(below.max(1)).unwrap_or(u64::MAX);
    usize::try_from((z ^ (z >> 31)) % below).unwrap_or(0)
}

#[cfg(test)]
#[path = "evidence_tests.rs"]
mod tests;
