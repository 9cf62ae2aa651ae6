//! The scorecard of alert-only mode: what it would have done, and what people said of it afterwards. Made
//! of the ledger alone, so that a stopped daemon's state is enough.

use std::ops::Bound::{Excluded, Unbounded};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::event::rights::Allowed;
use crate::event::{Answer, Refusal, refuse};
use crate::journal::book::Journal;
use crate::journal::grades::Graded;
use crate::journal::ledger::Ledger;
use crate::model::{Entry, Grade, HumanDuration, IncidentId, Now, PlanName, ScenarioName, Severity, WallTime};
use crate::report::view::Page;

/// So many incidents are in one answer at most.
const MOST_ROWS: usize = 10_000;

/// The scorecard.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Scorecard {
    /// The incidents in which it would have acted, the newest first: all, or those that were asked for.
    pub rows: Vec<ScorecardRow>,
    /// How many there are.
    #[serde(default)]
    pub incidents: usize,
    /// How many were graded, whatever the grade.
    pub graded: usize,
    /// How many of these were right.
    pub right: usize,
    /// `right / graded`; `None` where nothing was graded.
    pub precision: Option<f64>,
}

/// An incident in which it would have acted.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScorecardRow {
    /// The incident.
    pub incident: IncidentId,
    /// Its scenario.
    pub scenario: ScenarioName,
    /// Its severity.
    pub severity: Severity,
    /// The plan that would have been carried out; `None` where the journal does not have it.
    pub plan: Option<PlanName>,
    /// The first bad observation.
    pub outage_start: WallTime,
    /// When it would have acted, the first time.
    pub would_act: WallTime,
    /// From the first bad observation to the end of the plan, as it was predicted then.
    pub total: Option<HumanDuration>,
    /// The recovery-time objective.
    pub rto: Option<HumanDuration>,
    /// The loss of data that was predicted then; `None` where it was unknown or no data is moved.
    pub loss: Option<HumanDuration>,
    /// The recovery-point objective; `None` where no data is moved.
    pub rpo: Option<HumanDuration>,
    /// When the condition held no longer; `None`: it does still.
    pub closed: Option<WallTime>,
    /// What a person said of it.
    pub grade: Option<Graded>,
}

/// How many incidents of a scenario have a grade: for metrics.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GradeCount {
    /// The scenario.
    pub scenario: ScenarioName,
    /// The grade; `None`: not graded.
    pub grade: Option<Grade>,
    /// How many incidents.
    pub incidents: u64,
}

/// The scorecard of a ledger, with a part of its incidents.
#[allow(clippy::cast_precision_loss, reason = "there are not 2^53 incidents")]
pub fn scorecard(ledger: &Ledger, page: &Page) -> Scorecard {
    let row = |incident: &crate::journal::incident::Incident| {
        let would_act = incident.would_act.as_ref()?;
        let outlook = would_act.outlook.as_ref();
        let objectives = incident.objectives.as_ref();
        Some(ScorecardRow {
            incident: incident.id.clone(),
            scenario: incident.scenario.clone(),
            severity: incident.severity.clone(),
            plan: objectives.and_then(|of| of.plan.clone()),
            outage_start: incident.outage_start,
            would_act: would_act.at,
            total: outlook.map(|outlook| outlook.total),
            rto: objectives.map(|of| of.rto),
            loss: outlook.and_then(|outlook| outlook.loss),
            rpo: objectives.and_then(|of| of.rpo),
            closed: incident.closed,
            grade: incident.grade.clone(),
        })
    };
    let until = page.before.as_deref().map_or(Unbounded, |before| Excluded(IncidentId::from(before)));
    let asked = ledger.index.would_act().range((Unbounded, until)).rev();
    let asked = asked.take(page.limit.unwrap_or(MOST_ROWS).min(MOST_ROWS));
    let rows = asked.filter_map(|id| row(ledger.incidents.get(id)?)).collect();
    let of = |wanted: &dyn Fn(Option<Grade>) -> bool| -> u64 {
        ledger.index.grades().iter().filter(|((_, grade), _)| wanted(*grade)).map(|(_, count)| count).sum()
    };
    let (graded, right) = (of(&|grade| grade.is_some()), of(&|grade| grade == Some(Grade::Right)));
    let precision = (graded > 0).then(|| right as f64 / graded as f64);
    let count = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
    Scorecard { rows, incidents: ledger.index.would_act().len(), graded: count(graded), right: count(right), precision }
}

/// How many incidents of each scenario have which grade.
pub(crate) fn counts(ledger: &Ledger) -> Vec<GradeCount> {
    let count = |((scenario, grade), incidents): (&(ScenarioName, Option<Grade>), &u64)| GradeCount {
        scenario: scenario.clone(),
        grade: *grade,
        incidents: *incidents,
    };
    ledger.index.grades().iter().map(count).collect()
}

impl Journal {
    /// A person says what is to be thought of what it would have done; a later grade replaces the earlier one.
    pub(crate) fn grade(
        &mut self,
        now: Now,
        by: Allowed<'_>,
        id: &IncidentId,
        grade: Grade,
        note: Option<String>,
    ) -> Result<Answer, Refusal> {
        let incident = self.ledger.incidents.get(id);
        let incident = incident.ok_or_else(|| refuse("not_found", format!("there is no incident {id}")))?;
        if incident.would_act.is_none() {
            return Err(refuse(
                "not_now",
                format!(
                    "{id} is not in the scorecard: alert-only mode would not have acted in it, so there is nothing to grade"
                ),
            ));
        }
        if incident.closed.is_none() {
            return Err(refuse("not_now", format!("{id} is open: grade it when it is over")));
        }
        let before = incident.grade.as_ref().map(|given| format!(" in place of {}", given.grade)).unwrap_or_default();
        crate::model::text::note(note.as_deref()).map_err(|why| refuse("bad_note", why))?;
        self.commit(now, Entry::IncidentGraded { incident: id.clone(), grade, by: by.to_string(), note });
        Ok(Answer { text: format!("{id} is graded {grade}{before}"), run: None })
    }
}
