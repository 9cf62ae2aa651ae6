//! The recovery-time matrix: each scenario's objectives, measurements and last drill. It is built from the settings and
//! the ledger alone, so a stopped daemon's state is enough.

use std::collections::HashMap;
use std::fmt;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::journal::evidence::{Budget, Quantiles, Source, budgets};
use crate::journal::state::ledger::Ledger;
use crate::journal::state::outcome::Outcome;
use crate::model::{
    DrillSettings, DrillTarget, DrillVerdict, HumanDuration, PlanName, RunId, ScenarioName, ScenarioSettings, Settings,
    Severity, WallTime,
};
use crate::plan::backup::BackupPlan;
use crate::plan::service_index::ServiceIndex;
use crate::plan::{RecordTtl, RegionOutlook, predict_regions, recovery_budgets};

#[doc(hidden)]
pub use crate::compat::report::matrix::*;

/// The recovery evidence for all plans.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct EvidenceView {
    /// The daemon's name.
    pub name: String,
    /// The time of this snapshot.
    pub at: WallTime,
    /// The recovery-time matrix: the scenarios, the most severe first.
    pub rows: Vec<MatrixRow>,
    /// The expected durations of the plans.
    pub budgets: Vec<Budget>,
    pub drills: Vec<DrillView>,
    /// The predicted recovery of each region with several monitored services.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub regions: Vec<RegionOutlook>,
}

/// One scenario in the matrix.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MatrixRow {
    pub scenario: ScenarioName,
    /// Its tier: the severity.
    pub tier: Severity,
    pub plan: Option<PlanName>,
    /// The recovery-time objective.
    pub rto: HumanDuration,
    /// The measured recovery times.
    pub measured: Option<RecoveryTimes>,
    /// Maximum time before the plan starts: detection, confirmation and precheck. A drill has no outage, so it cannot
    /// measure this.
    pub before: HumanDuration,
    /// The recovery-point objective.
    pub rpo: Option<HumanDuration>,
    /// The largest loss predicted at the start of a run, or of a drill if there was no run.
    pub loss: Option<HumanDuration>,
    /// The newest drill that has a verdict.
    pub last_drill: Option<LastDrill>,
    /// The interval at which the plan requires a passed drill.
    pub drill_every: Option<HumanDuration>,
    /// The overall assessment.
    pub verdict: Compliance,
}

/// Measured end-to-end recovery times.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename = "Measured")]
#[schemars(rename = "RecoveryTimes")]
pub struct RecoveryTimes {
    /// The source of the measurements. Runs are measured from the first failed observation, drills from their start.
    pub source: Source,
    /// The quantiles.
    #[serde(flatten)]
    pub times: Quantiles,
}

/// A drill that has a verdict.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LastDrill {
    pub run: RunId,
    /// The drill target.
    pub target: DrillTarget,
    /// The time of the verdict.
    pub at: WallTime,
    /// The drill's result.
    pub verdict: DrillVerdict,
    /// The recovery time.
    pub took: Option<HumanDuration>,
    /// True if the drill has finished cleaning up.
    pub is_clean: bool,
}

/// A scenario's compliance with its objectives.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename = "Standing", rename_all = "snake_case")]
pub enum Compliance {
    /// The scenario only alerts, so there is no plan to measure.
    NoPlan,
    /// The measurements are within the objectives.
    Meets,
    /// The measurements exceed an objective, or the newest drill failed.
    Misses {
        /// The reason.
        why: String,
    },
    /// Neither a run nor a drill was measured.
    NoEvidence,
    /// The newest passed drill is too old.
    Overdue {
        /// The time since which a drill is due; `None` if none has ever passed.
        since: Option<WallTime>,
    },
}

impl Compliance {
    /// Returns the machine-readable name: `meets`, `misses`, …
    pub fn name(&self) -> &'static str {
        match self {
            Self::NoPlan => "no_plan",
            Self::Meets => "meets",
            Self::Misses { .. } => "misses",
            Self::NoEvidence => "no_evidence",
            Self::Overdue { .. } => "overdue",
        }
    }
}

impl fmt::Display for Compliance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoPlan => f.write_str("no plan"),
            Self::Meets => f.write_str("meets"),
            Self::Misses { why: reason } => write!(f, "does not meet: {reason}"),
            Self::NoEvidence => f.write_str("no evidence"),
            Self::Overdue { since: None } => f.write_str("drill overdue: none has passed"),
            Self::Overdue { since: Some(since) } => write!(f, "drill overdue since {}", since.day()),
        }
    }
}

/// A configured drill.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DrillView {
    pub plan: PlanName,
    /// The drill target.
    pub target: DrillTarget,
    /// Its cron expression. `None` also while it rests, because the service is not in the region that the plan leaves.
    pub schedule: Option<String>,
    /// The next scheduled time.
    pub next: Option<WallTime>,
    /// The blackout windows.
    pub blocked: Vec<String>,
    /// The newest drill that has a verdict.
    pub last: Option<LastDrill>,
    /// The newest scheduled drill that was not started, with the reason.
    pub missed: Option<(WallTime, String)>,
}

/// A run of a plan and its outcome.
type RunOutcome<'a> = (&'a RunId, &'a Outcome);

/// Builds the evidence view for all plans.
#[doc(hidden)]
pub fn build_evidence(settings: &Settings, ledger: &Ledger, now: WallTime, record_ttl: RecordTtl) -> EvidenceView {
    let budgets = budgets(settings, &ServiceIndex::new(settings), ledger, settings.scenarios.iter());
    let by_scenario: HashMap<_, _> = budgets.iter().map(|budget| (&budget.scenario, budget)).collect();
    let configured = settings.scenarios.iter().filter(|scenario| scenario.watches_after.is_none());
    let rows = configured
        .map(|scenario| matrix_row(settings, ledger, scenario, by_scenario.get(&scenario.name).copied(), now));
    EvidenceView {
        name: settings.name.to_string(),
        at: now,
        rows: rows.collect(),
        drills: settings.drills.all.iter().map(|drill| drill_view(settings, ledger, drill, now)).collect(),
        regions: predict_regions(settings, &recovery_budgets(settings), record_ttl),
        budgets,
    }
}

fn matrix_row(
    settings: &Settings,
    ledger: &Ledger,
    scenario: &ScenarioSettings,
    budget: Option<&Budget>,
    now: WallTime,
) -> MatrixRow {
    let outcomes = scenario.plan.iter().flat_map(|plan| ledger.index.outcomes.for_plan(plan));
    let (drills, runs): (Vec<RunOutcome>, Vec<RunOutcome>) = outcomes.partition(|(_, outcome)| outcome.drill.is_some());
    let runs: Vec<RunOutcome> =
        runs.into_iter().filter(|(_, run)| run.counts && run.scenario == scenario.name).collect();
    let last_drill = newest_drill(&drills);
    let passed = drills.iter().filter(|(_, drill)| drill.is_passed());
    let passed = passed.filter_map(|(_, drill)| drill.judged.as_ref()).map(|judgment| judgment.at);
    // The scheduled drills of a dormant direction rest, so it cannot be overdue.
    let drill_every = match &scenario.plan {
        Some(plan) if is_current(ledger, scenario) => settings.drills.every.get(plan).copied(),
        _ => None,
    };
    let mut row = MatrixRow {
        scenario: scenario.name.clone(),
        tier: scenario.severity.clone(),
        plan: scenario.plan.clone(),
        rto: scenario.rto,
        measured: recovery_times(&runs, &drills),
        before: budget.map(|budget| budget.before).unwrap_or_default(),
        rpo: scenario.rpo,
        loss: greatest_loss(&runs).or_else(|| greatest_loss(&drills)),
        last_drill,
        drill_every,
        verdict: Compliance::NoEvidence,
    };
    row.verdict = assess_compliance(&row, passed.max(), now);
    row
}

/// False for a direction that does not start from its service's active region.
fn is_current(ledger: &Ledger, scenario: &ScenarioSettings) -> bool {
    scenario.regions.as_ref().is_none_or(|pair| {
        ledger.roles.get(&scenario.service).map_or(pair.is_initial, |roles| roles.active == pair.from)
    })
}

fn greatest_loss(runs: &[RunOutcome]) -> Option<HumanDuration> {
    runs.iter().filter_map(|(_, run)| run.loss).max()
}

/// Returns the end-to-end recovery times of completed incident runs, or of drills if there are none.
fn recovery_times(runs: &[RunOutcome], drills: &[RunOutcome]) -> Option<RecoveryTimes> {
    let real: Vec<Duration> = runs.iter().filter_map(|(_, run)| run.recovered).collect();
    if let Some(times) = Quantiles::from_samples(&real) {
        return Some(RecoveryTimes { source: Source::Runs, times });
    }
    let took = |(_, drill): &RunOutcome| drill.judged.as_ref()?.took.map(HumanDuration::get);
    let rehearsed: Vec<Duration> = drills.iter().filter_map(took).collect();
    Quantiles::from_samples(&rehearsed).map(|times| RecoveryTimes { source: Source::Drills, times })
}

fn newest_drill(drills: &[RunOutcome]) -> Option<LastDrill> {
    let (run, drill) = drills.iter().rev().find(|(_, drill)| drill.judged.is_some())?;
    let judged = drill.judged.as_ref()?;
    Some(LastDrill {
        run: (*run).clone(),
        target: drill.drill.clone()?,
        at: judged.at,
        verdict: judged.verdict.clone(),
        took: judged.took,
        is_clean: drill.is_over,
    })
}

fn assess_compliance(row: &MatrixRow, passed: Option<WallTime>, now: WallTime) -> Compliance {
    if row.plan.is_none() {
        return Compliance::NoPlan;
    }
    if let Some(LastDrill { verdict: DrillVerdict::Failed { reason }, .. }) = &row.last_drill {
        return Compliance::Misses { why: format!("the last drill failed: {reason}") };
    }
    if let Some(RecoveryTimes { source, times }) = row.measured {
        let before = if source == Source::Drills { row.before } else { HumanDuration::ZERO };
        let total = HumanDuration(times.p95.get().saturating_add(before.get()));
        if total > row.rto {
            let plus =
                if source == Source::Drills { format!(" with {before} before it begins") } else { String::new() };
            return Compliance::Misses { why: format!("p95 is {total}{plus}, the RTO is {}", row.rto) };
        }
    }
    if let (Some(loss), Some(rpo)) = (row.loss, row.rpo)
        && loss > rpo
    {
        return Compliance::Misses { why: format!("{loss} of data would be lost, the RPO is {rpo}") };
    }
    if row.measured.is_none() {
        return Compliance::NoEvidence;
    }
    match (row.drill_every, passed) {
        (Some(_), None) => Compliance::Overdue { since: None },
        (Some(every), Some(passed)) if now > passed + every.get() => {
            Compliance::Overdue { since: Some(passed + every.get()) }
        }
        _ => Compliance::Meets,
    }
}

fn drill_view(settings: &Settings, ledger: &Ledger, drill: &DrillSettings, now: WallTime) -> DrillView {
    let (plan, target) = (&drill.plan.name, &drill.terms.target);
    let is_on_target = |(_, run): &RunOutcome| run.drill.as_ref() == Some(target);
    let drills: Vec<RunOutcome> = ledger.index.outcomes.for_plan(plan).filter(is_on_target).collect();
    let is_resting = settings.scenario_of_plan(plan).is_some_and(|scenario| !is_current(ledger, scenario));
    let is_resting = is_resting
        || BackupPlan::of(&drill.plan).is_some_and(|mark| !mark.applies(ledger.active_region(&mark.service)));
    let schedule = if is_resting { None } else { drill.schedule.as_ref() };
    DrillView {
        plan: plan.clone(),
        target: target.clone(),
        schedule: schedule.map(ToString::to_string),
        next: schedule.and_then(|schedule| schedule.next_after(now, &drill.blocked)),
        blocked: drill.blocked.iter().map(ToString::to_string).collect(),
        last: newest_drill(&drills),
        missed: ledger.missed_drills.get(&(plan.clone(), target.clone())).cloned(),
    }
}
