//! Run outcomes, retained as evidence for their plans.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::journal::state::run::{DrillResult, RunLedger};
use crate::model::{DrillTarget, DrillVerdict, HumanDuration, PlanName, RunId, RunResult, ScenarioName};

/// Maximum number of outcomes retained per plan.
const MAX_OUTCOMES_PER_PLAN: usize = 1_000;

/// The outcome of one run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Outcome {
    /// The scenario that started the run.
    pub scenario: ScenarioName,
    /// The drill's target, if the run is a drill.
    pub drill: Option<DrillTarget>,
    /// True if the run counts as a failover.
    pub counts: bool,
    /// The duration of the outage that the run ended.
    pub recovered: Option<Duration>,
    /// The largest data loss measured afterwards, or else the predicted loss.
    pub loss: Option<HumanDuration>,
    /// The result, if the run is a drill.
    pub judged: Option<DrillResult>,
    /// True if the run has finished, including its cleanup.
    pub is_over: bool,
}

impl Outcome {
    fn from_run(run: &RunLedger) -> Self {
        let is_done = run.incident.is_some() && run.ended.is_some_and(|(result, _)| result == RunResult::Done);
        let measured = run
            .measured
            .iter()
            .filter_map(|divergence| if divergence.is_none() { Some(HumanDuration::ZERO) } else { divergence.time });
        Self {
            scenario: run.scenario.clone(),
            drill: run.drill().map(|terms| terms.target.clone()),
            counts: run.counts(),
            recovered: if is_done { run.recovered_at().map(|at| at.since(run.outage_start)) } else { None },
            loss: measured.max().or(run.predicted_loss),
            judged: run.judged.clone(),
            is_over: run.ended.is_some(),
        }
    }

    /// True if the run is a drill that passed.
    pub fn is_passed(&self) -> bool {
        self.judged.as_ref().is_some_and(|result| result.verdict == DrillVerdict::Passed)
    }
}

/// The newest outcomes of each plan.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Outcomes(BTreeMap<PlanName, BTreeMap<RunId, Outcome>>);

impl Outcomes {
    /// Updates the outcome after a record changed `run`.
    pub(crate) fn record(&mut self, run: &RunLedger) {
        let outcomes = self.0.entry(run.plan.name.clone()).or_default();
        outcomes.insert(run.id.clone(), Outcome::from_run(run));
        if outcomes.len() > MAX_OUTCOMES_PER_PLAN {
            outcomes.pop_first();
        }
    }

    /// Returns the outcomes of a plan, oldest first.
    pub fn for_plan(&self, plan: &PlanName) -> impl DoubleEndedIterator<Item = (&RunId, &Outcome)> {
        self.0.get(plan).into_iter().flatten()
    }
}
