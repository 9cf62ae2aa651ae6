//! The scorecard of alert-only mode: what it would have done, and how operators graded that. It is built from the
//! ledger alone, so a stopped daemon's state is enough.

use std::fmt::Debug;
use std::ops::Bound::{Excluded, Unbounded};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::journal::state::grades::Graded;
use crate::journal::state::incident::Incident;
use crate::journal::state::ledger::Ledger;
use crate::model::{Grade, HumanDuration, IncidentId, PlanName, ScenarioName, Severity, WallTime};
use crate::report::view::Page;

/// Maximum number of incidents in one response.
const MAX_ROWS: usize = 10_000;

/// The scorecard.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Scorecard {
    /// The requested page of incidents in which the daemon would have acted, newest first.
    pub rows: Vec<ScorecardRow>,
    /// The total number of such incidents.
    #[serde(default)]
    pub incidents: usize,
    /// The number of incidents with any grade.
    pub graded: usize,
    /// The number of incidents graded as right.
    pub right: usize,
    /// `right / graded`; `None` if nothing was graded.
    pub precision: Option<f64>,
}

/// An incident in which the daemon would have acted.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScorecardRow {
    pub incident: IncidentId,
    pub scenario: ScenarioName,
    pub severity: Severity,
    /// The plan that would have run; `None` if the journal does not record it.
    pub plan: Option<PlanName>,
    /// The time of the first failed observation.
    pub outage_start: WallTime,
    /// The first time at which the daemon would have acted.
    pub would_act: WallTime,
    /// The predicted time from the first failed observation to the end of the plan.
    pub total: Option<HumanDuration>,
    /// The recovery-time objective.
    pub rto: Option<HumanDuration>,
    /// The predicted data loss; `None` if it was unknown or not measured.
    pub loss: Option<HumanDuration>,
    /// The recovery-point objective; `None` if the loss is not limited.
    pub rpo: Option<HumanDuration>,
    /// The time at which the condition stopped being met; `None` if it still is.
    pub closed: Option<WallTime>,
    /// The operator's grade.
    pub grade: Option<Graded>,
}

/// The number of a scenario's incidents with one grade, for metrics.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GradeCount {
    pub scenario: ScenarioName,
    /// The grade; `None` for ungraded incidents.
    pub grade: Option<Grade>,
    /// The number of incidents.
    pub incidents: u64,
}

/// Builds the scorecard with one page of its incidents.
#[allow(clippy::cast_precision_loss, reason = "there are not 2^53 incidents")]
pub fn scorecard(ledger: &Ledger, page: &Page) -> Scorecard {
    let row = |incident: &Incident| {
        let would_act = incident.would_act.as_ref()?;
        let outlook = would_act.outlook.as_ref();
        let objectives = incident.objectives.as_ref();
        Some(ScorecardRow {
            incident: incident.id.clone(),
            scenario: incident.scenario.clone(),
            severity: incident.severity.clone(),
            plan: objectives.and_then(|objectives| objectives.plan.clone()),
            outage_start: incident.outage_start,
            would_act: would_act.at,
            total: outlook.map(|outlook| outlook.total),
            rto: objectives.map(|objectives| objectives.rto),
            loss: outlook.and_then(|outlook| outlook.loss),
            rpo: objectives.and_then(|objectives| objectives.rpo),
            closed: incident.closed,
            grade: incident.grade.clone(),
        })
    };
    let until = page.before.as_deref().map_or(Unbounded, |before| Excluded(IncidentId::from(before)));
    let ids = ledger.index.would_act().range((Unbounded, until)).rev();
    let ids = ids.take(page.limit.unwrap_or(MAX_ROWS).min(MAX_ROWS));
    let rows = ids.filter_map(|id| row(ledger.incidents.get(id)?)).collect();
    let count_where = |predicate: &dyn Fn(Option<Grade>) -> bool| -> u64 {
        ledger.index.grades().iter().filter(|((_, grade), _)| predicate(*grade)).map(|(_, count)| count).sum()
    };
    let (graded, right) = (count_where(&|grade| grade.is_some()), count_where(&|grade| grade == Some(Grade::Right)));
    let precision = (graded > 0).then(|| right as f64 / graded as f64);
    let count = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
    Scorecard { rows, incidents: ledger.index.would_act().len(), graded: count(graded), right: count(right), precision }
}

/// Counts the incidents by scenario and grade.
pub(crate) fn grade_counts(ledger: &Ledger) -> Vec<GradeCount> {
    let count = |((scenario, grade), incidents): (&(ScenarioName, Option<Grade>), &u64)| GradeCount {
        scenario: scenario.clone(),
        grade: *grade,
        incidents: *incidents,
    };
    ledger.index.grades().iter().map(count).collect()
}
