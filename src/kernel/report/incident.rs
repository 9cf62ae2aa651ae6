//! The report on one incident. It is built from the journal alone, so equal journals always produce equal reports.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::journal::state::incident::Incident;
use crate::journal::state::ledger::{IllegalRecord, Ledger};
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::access::display_name;
use crate::model::encoding::kind_and_details;
use crate::model::text::{output_lines, without_output};
use crate::model::time_format::{format_dated, truncate_to_millis};
use crate::model::{
    Applied, Divergence, EffectKind, Epoch, HumanDuration, IncidentId, JournalEntry, JournalRecord, LossShown,
    Objectives, Outlook, PlanHash, PlanName, RequestReason, RunId, RunResult, ScenarioName, ServiceName, Severity,
    StepEnd, StepName, VoteEvidence, WallTime, Work,
};
use crate::report::chart::build_chart;
use crate::report::incident_context::{IncidentContext, is_daemon_entry};
use crate::report::retrospective::retrospective;
use crate::report::view::SplitView;
use crate::wording::names::{Procedure, plan_phrase, shown_timeline};

pub use crate::report::chained_record::ChainLink;
pub use crate::report::chart::{Chart, Lane, LaneKind, Mark, Span, Tone};
pub use crate::report::scope::IncidentScope;

#[doc(hidden)]
pub use crate::compat::report::incident::*;

/// The report on one incident.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Report {
    /// The incident.
    pub id: IncidentId,
    pub scenario: ScenarioName,
    /// The user-defined severity.
    pub severity: Severity,
    /// The service; `None` if an older journal does not record it and there was no run.
    pub service: Option<ServiceName>,
    /// The version of the daemon that opened it.
    pub version: Option<String>,
    /// The time of the first failed observation.
    pub outage_start: WallTime,
    /// The time at which the condition became true.
    pub opened: WallTime,
    /// The time at which the incident closed; `None` while it is open.
    pub closed: Option<WallTime>,
    /// The time at which a run recovered the service.
    pub recovered: Option<WallTime>,
    /// The time of the newest record; the report covers nothing later.
    pub until: WallTime,
    /// The operator who acknowledged the incident.
    pub acknowledged_by: Option<String>,
    /// The extent of the outage.
    pub extent: Option<String>,
    /// A summary in a few sentences.
    pub summary: Vec<String>,
    /// The objectives and their results.
    pub objectives: Vec<ObjectiveResult>,
    /// The time breakdown of the newest run.
    pub split: Option<SplitView>,
    /// The votes that opened it.
    pub votes: Vec<VoteEvidence>,
    /// The decisions, in order.
    pub decisions: Vec<DecisionReport>,
    /// The approval requests and responses, in order.
    pub approvals: Vec<Approval>,
    /// Its runs, in order.
    pub runs: Vec<RunReport>,
    /// The events, in order.
    pub timeline: Vec<(WallTime, String)>,
    /// Votes and steps over time.
    pub chart: Chart,
    /// The incident's journal records, with the operators' actions during that time.
    pub audit: Vec<AuditLine>,
}

/// An objective and its result.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename = "Measured")]
pub struct ObjectiveResult {
    /// Its short name: `RTO`, `RPO`.
    pub name: String,
    /// The target value.
    pub target: Option<HumanDuration>,
    /// The value predicted at the decision.
    pub predicted: Option<HumanDuration>,
    /// The actual value; `None` if it is not known yet.
    pub actual: Option<HumanDuration>,
    /// True if the objective was met; `None` if unknown.
    pub met: Option<bool>,
    /// The meaning of the actual value, or the reason that there is none.
    pub note: String,
}

/// A decision with its reason.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename = "Decided")]
pub struct DecisionReport {
    /// The time of the decision.
    pub at: WallTime,
    /// The decision and its reason.
    pub decision: String,
    /// The reason that this scenario was chosen, if several were met.
    pub choice: Option<String>,
    /// The predicted result of the plan.
    pub outlook: Option<Outlook>,
    /// The sequence number of the journal record.
    pub record: u64,
}

/// An approval request or a response to one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Approval {
    /// The time of the request or response.
    pub at: WallTime,
    /// The operator who responded; `None` for a request.
    pub by: Option<String>,
    /// A description of the request or response.
    pub what: String,
    /// The plan hash that it is bound to.
    pub plan_hash: PlanHash,
    /// The epoch that it is bound to.
    pub epoch: Epoch,
    /// The information shown to the approver.
    pub shown: String,
    /// The sequence number of the journal record.
    pub record: u64,
}

/// A run of the incident.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RunReport {
    pub id: RunId,
    pub plan: PlanName,
    /// The hash of its plan.
    pub plan_hash: PlanHash,
    pub epoch: Epoch,
    /// The cause of the run.
    pub trigger: String,
    /// The start time.
    pub started: WallTime,
    /// The end time.
    pub ended: Option<WallTime>,
    pub result: Option<RunResult>,
    /// The operator or event that aborted the run.
    pub aborted_by: Option<String>,
    /// Its steps, in the order of the plan.
    pub steps: Vec<StepReport>,
}

/// A step of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StepReport {
    pub name: StepName,
    /// The kind of step.
    pub kind: String,
    /// The step's target.
    pub target: String,
    /// The step's state.
    pub state: String,
    /// The number of apply attempts.
    pub attempts: u32,
    /// The time of the step's first record.
    pub began: Option<WallTime>,
    /// The end time.
    pub ended: Option<WallTime>,
    /// The step's duration.
    pub took: Option<HumanDuration>,
    /// The expected duration.
    pub estimate: HumanDuration,
    /// The observed state, or the reason for the failure.
    pub detail: String,
    /// The last lines of the output of a job.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub output: Vec<String>,
}

/// A record of the journal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AuditLine {
    /// The sequence number.
    pub seq: u64,
    /// The time at which it was written.
    pub at: WallTime,
    pub kind: String,
    /// The other fields, as JSON.
    pub text: String,
    /// Its checksum in the chain.
    pub checksum: String,
}

/// Maximum length of a record's text in the excerpt. A pinned plan is long, and the journal has it in full.
const MAX_AUDIT_TEXT_CHARS: usize = 400;
/// Maximum number of records in the excerpt, taken from the start and the end.
const MAX_AUDIT_LINES: usize = 400;

impl Report {
    /// Builds the report on an incident from a complete journal. Returns `None` if the incident does not exist.
    ///
    /// # Errors
    /// Returns [`IllegalRecord`] if the journal does not replay.
    #[doc(hidden)]
    pub fn from_links(journal: &[ChainLink], id: &IncidentId) -> Result<Option<Self>, IllegalRecord> {
        let ledger = Ledger::from_records(journal.iter().map(|chained| &chained.record))?;
        Ok(IncidentContext::from_ledger(&ledger, id).and_then(|context| Self::from_context(&context, journal)))
    }

    /// Builds the report from the ledger's state and the records selected by [`IncidentContext::needs`]. Returns
    /// `None` if no record belongs to the incident.
    #[doc(hidden)]
    pub fn from_context(context: &IncidentContext, journal: &[ChainLink]) -> Option<Self> {
        let (incident, id) = (&context.incident, &context.incident.id);
        let runs: Vec<&RunLedger> = context.runs.iter().collect();
        let scope = IncidentScope::from_links(journal, id)?;
        let records: Vec<&ChainLink> = records_of(journal, &scope);
        // Records written days later are in the report, but must not stretch the chart.
        let during = records.iter().filter(|chained| scope.covers(chained.record.seq));
        let until = during.map(|chained| chained.record.at).max().unwrap_or(incident.opened);
        let recovered = runs.iter().filter_map(|run| run.service_restored_at()).min();
        let objectives = incident.objectives.clone();
        let service = objectives.as_ref().map(|objectives| objectives.service.clone());
        let mut report = Self {
            id: id.clone(),
            scenario: incident.scenario.clone(),
            severity: incident.severity.clone(),
            service: service.or_else(|| runs.first().map(|run| run.service.clone())),
            version: context.version.clone(),
            outage_start: incident.outage_start,
            opened: incident.opened,
            closed: incident.closed,
            recovered,
            until,
            acknowledged_by: incident.acknowledged_by.clone(),
            extent: incident.extent.as_ref().map(ToString::to_string),
            summary: Vec::new(),
            objectives: objective_results(incident, &runs, objectives.as_ref(), recovered, &records),
            split: runs.last().map(|run| time_breakdown(run, Some(incident.opened), until)),
            votes: records.iter().find_map(|chained| opening_votes(&chained.record.entry)).unwrap_or_default(),
            decisions: records.iter().filter_map(|chained| decision_report(&chained.record)).collect(),
            approvals: approvals(&records),
            runs: runs.iter().map(|run| run_report(run, &records)).collect(),
            timeline: shown_timeline(&incident.timeline, incident.service(None)),
            chart: build_chart(incident, &runs, &records, until),
            audit: audit_lines(&records),
        };
        report.summary = summary(&report);
        report.summary.extend(retrospective(context, until));
        Some(report)
    }
}

/// Returns the records of an incident and its runs, plus the operator actions and restarts during that time.
fn records_of<'a>(journal: &'a [ChainLink], scope: &IncidentScope) -> Vec<&'a ChainLink> {
    let is_concurrent =
        |chained: &ChainLink| scope.covers(chained.record.seq) && is_daemon_entry(&chained.record.entry);
    journal.iter().filter(|chained| scope.includes(&chained.record.entry) || is_concurrent(chained)).collect()
}

fn opening_votes(entry: &JournalEntry) -> Option<Vec<VoteEvidence>> {
    match entry {
        JournalEntry::IncidentOpened { votes, .. } => Some(votes.clone()),
        _ => None,
    }
}

fn decision_report(record: &JournalRecord) -> Option<DecisionReport> {
    let JournalEntry::Decided { decision, choice, outlook, .. } = &record.entry else { return None };
    Some(DecisionReport {
        at: record.at,
        decision: decision.to_string(),
        choice: choice.as_ref().map(ToString::to_string),
        outlook: outlook.clone(),
        record: record.seq,
    })
}

fn objective_results(
    incident: &Incident,
    runs: &[&RunLedger],
    objectives: Option<&Objectives>,
    recovered: Option<WallTime>,
    records: &[&ChainLink],
) -> Vec<ObjectiveResult> {
    let outlook = records.iter().rev().find_map(|chained| match &chained.record.entry {
        JournalEntry::Decided { outlook, .. } => outlook.clone(),
        _ => None,
    });
    let target = objectives
        .map(|objectives| objectives.rto)
        .or_else(|| runs.last().filter(|run| !run.lacks_rto()).map(|run| run.rto));
    let have_runs_ended = runs.iter().all(|run| run.ended.is_some());
    let ended_at = if have_runs_ended { recovered.or(incident.closed) } else { recovered };
    let recoveries = runs.iter().filter(|run| recovered.is_some() && run.recovered_at() == recovered);
    let cached_until = recoveries.filter_map(|run| run.cached_until()).max();
    let actual = ended_at.max(cached_until).map(|at| HumanDuration(at.since(incident.outage_start)));
    let note = match (recovered, ended_at) {
        _ if cached_until > ended_at => "from the first failed check until the TTL of the old record had passed",
        (Some(_), _) => "from the first failed check to the end of the recovery",
        (None, Some(_)) => "from the first failed check until the condition was no longer met; no run recovered it",
        (None, None) => "not over",
    };
    let rto = ObjectiveResult {
        name: "RTO".into(),
        target,
        predicted: outlook.as_ref().map(|outlook| truncate_to_millis(outlook.total.get())),
        actual,
        met: actual.zip(target).map(|(actual, target)| actual <= target),
        note: note.into(),
    };
    let predicted = runs.last().and_then(|run| run.predicted_loss).or(outlook.and_then(|outlook| outlook.loss));
    let mut rpo = rpo_result(predicted, objectives.and_then(|of| of.rpo), runs);
    if !incident.stranded.is_empty() && runs.iter().all(|run| run.measured.is_empty()) {
        rpo.note = incident.stranded.join("; ");
    }
    vec![rto, rpo]
}

/// Returns the RPO result: the predicted loss, and the loss measured when the old primaries were observed again.
fn rpo_result(predicted: Option<HumanDuration>, target: Option<HumanDuration>, runs: &[&RunLedger]) -> ObjectiveResult {
    let measured: Vec<&Divergence> = runs.iter().flat_map(|run| &run.measured).collect();
    let time =
        |divergence: &&Divergence| if divergence.is_none() { Some(HumanDuration::ZERO) } else { divergence.time };
    let times: Option<Vec<HumanDuration>> = measured.iter().map(time).collect();
    let actual = times.and_then(|times| times.into_iter().max());
    let descriptions: Vec<String> = measured.iter().map(|divergence| divergence.to_string()).collect();
    let writes = runs.last().map(|run| run.predicted_writes).filter(|writes| !writes.is_unknown());
    let counted = writes.map(|writes| format!(" ({writes})")).unwrap_or_default();
    let note = match (predicted, target) {
        _ if !descriptions.is_empty() => descriptions.join("; "),
        (Some(_), _) => {
            format!(
                "the loss predicted at the decision{counted}; the actual loss is measured when the old primary returns"
            )
        }
        (None, None)
            if runs
                .iter()
                .any(|run| crate::plan::moves::moves(&run.plan).any(|spec| spec.effect == EffectKind::Promote)) =>
        {
            "the loss is unknown: a replica was promoted, and the scenario has no `replication` to measure it"
                .to_owned()
        }
        (None, None) => "not measured: the scenario has no `rpo`".to_owned(),
        (None, Some(_)) => "the loss was unknown at the decision".to_owned(),
    };
    // A prediction is not a loss: only the old primary or an operator can confirm that the RPO was met.
    let met = actual.zip(target).map(|(actual, target)| actual <= target);
    ObjectiveResult { name: "RPO".into(), target, predicted, actual, met, note }
}

fn approvals(records: &[&ChainLink]) -> Vec<Approval> {
    let mut outlook: Option<Outlook> = None;
    let mut entries = Vec::new();
    for record in records.iter().map(|chained| &chained.record) {
        match &record.entry {
            JournalEntry::Decided { outlook: Some(new), .. } => outlook = Some(new.clone()),
            JournalEntry::ApprovalAsked { plan_hash, epoch, until, reason, .. } => {
                let mut details = describe_outlook(outlook.as_ref());
                match reason {
                    Some(RequestReason::NoQuorum(why)) => details.push(format!("there is no quorum: {why}")),
                    Some(restraint @ RequestReason::Restraint(_)) => details.push(restraint.to_string()),
                    None => {}
                }
                entries.push(Approval {
                    at: record.at,
                    by: None,
                    what: format!("approval requested, deadline {}", format_dated(*until)),
                    plan_hash: plan_hash.clone(),
                    epoch: *epoch,
                    shown: details.join("; "),
                    record: record.seq,
                });
            }
            JournalEntry::ApprovalAnswered { by, approved, plan_hash, epoch, allow_data_loss, loss_shown, .. } => {
                let mut details = describe_outlook(outlook.as_ref());
                if *loss_shown == LossShown::Unknown {
                    details.push("that the data loss was unknown".into());
                }
                let loss = allow_data_loss.map(|loss| format!(", allowing the loss of {loss}")).unwrap_or_default();
                entries.push(Approval {
                    at: record.at,
                    by: Some(display_name(by).to_owned()),
                    what: format!("{}{loss}", if *approved { "approved" } else { "denied" }),
                    plan_hash: plan_hash.clone(),
                    epoch: *epoch,
                    shown: details.join("; "),
                    record: record.seq,
                });
            }
            _ => {}
        }
    }
    entries
}

fn describe_outlook(outlook: Option<&Outlook>) -> Vec<String> {
    let Some(outlook) = outlook else { return Vec::new() };
    let total = format!("recovery expected {} after the outage began", truncate_to_millis(outlook.total.get()));
    let loss = outlook.loss.map(|loss| format!("predicted loss {loss}"));
    std::iter::once(total).chain(loss).collect()
}

fn run_report(run: &RunLedger, records: &[&ChainLink]) -> RunReport {
    let step = |(definition, ledger): (&crate::model::Step, &crate::journal::state::run::StepLedger)| {
        let (state, detail) = describe_step_state(&ledger.state);
        let (kind, target) = match &definition.work {
            Work::Action(spec) => (spec.kind.to_string(), definition.label().unwrap_or_else(|| spec.target.clone())),
            other => (other.kind().to_string(), String::new()),
        };
        let began = records.iter().map(|chained| &chained.record).find(|record| {
            matches!(&record.entry, JournalEntry::StepIntent { run: of, step, .. } if *of == run.id && *step == definition.name)
        });
        let took = ledger.took.map(truncate_to_millis);
        let has_ended = ledger.is_finished() || matches!(ledger.state, StepState::Undone(_));
        let ended = if has_ended { ledger.changed } else { None };
        let derived_start = ended.zip(took).map(|(ended, took)| ended.minus(took.get()));
        StepReport {
            name: definition.name.clone(),
            kind,
            target,
            state: state.into(),
            attempts: ledger.attempts,
            began: derived_start.or_else(|| began.map(|record| record.at)),
            ended,
            took,
            estimate: definition.estimate,
            detail: without_output(&detail).to_owned(),
            output: output_lines(&detail),
        }
    };
    RunReport {
        id: run.id.clone(),
        plan: run.plan.name.clone(),
        plan_hash: run.plan_hash.clone(),
        epoch: run.epoch,
        trigger: run.purpose.to_string(),
        started: run.started,
        ended: run.ended.map(|(_, at)| at),
        result: run.ended.map(|(result, _)| result),
        aborted_by: run.abort_cause().map(ToString::to_string),
        steps: run.plan.steps.iter().zip(&run.steps).map(step).collect(),
    }
}

fn describe_step_state(state: &StepState) -> (&'static str, String) {
    let applied = |outcome: &Applied| match outcome {
        Applied::Accepted { evidence } => evidence.clone(),
        Applied::Refused { reason, .. } | Applied::Unknown { reason } => reason.clone(),
    };
    match state {
        StepState::Pending => ("pending", String::new()),
        StepState::Intended => ("applying", String::new()),
        StepState::Applied(outcome) => ("applied", applied(outcome)),
        StepState::Parked { reason } => ("parked", reason.clone()),
        StepState::Ended(StepEnd::Done { evidence, already: true, .. }) => ("done before", evidence.clone()),
        StepState::Ended(StepEnd::Done { evidence, .. }) => ("done", evidence.clone()),
        StepState::Ended(StepEnd::Failed { reason }) => ("failed", reason.clone()),
        StepState::Ended(StepEnd::Skipped { by }) => ("skipped", format!("by {by}")),
        StepState::Undoing => ("undoing", String::new()),
        StepState::Undone(outcome) => ("undone", applied(outcome)),
    }
}

fn audit_lines(records: &[&ChainLink]) -> Vec<AuditLine> {
    let line = |chained: &&ChainLink| {
        let (kind, text) = kind_and_details(&chained.record);
        let mut short: String = text.chars().take(MAX_AUDIT_TEXT_CHARS).collect();
        if short.len() < text.len() {
            short.push('…');
        }
        AuditLine {
            seq: chained.record.seq,
            at: chained.record.at,
            kind,
            text: short,
            checksum: chained.checksum.clone(),
        }
    };
    if records.len() <= MAX_AUDIT_LINES {
        return records.iter().map(line).collect();
    }
    let half = MAX_AUDIT_LINES / 2;
    records[..half].iter().chain(&records[records.len() - half..]).map(line).collect()
}

/// Summarizes the incident in a few sentences.
fn summary(report: &Report) -> Vec<String> {
    let (severity, opened, began) = (&report.severity, report.opened, report.outage_start);
    let service = report.service.as_ref();
    let found = match service
        .and_then(|service| Some((service, Procedure::of_scenario(report.scenario.as_str(), service.as_str())?)))
    {
        Some((service, Procedure::Failover { from: region, .. } | Procedure::Drain { region })) => {
            format!("{service} ({severity}) was found down in {region}")
        }
        _ => {
            let service = service.map(|service| format!(" of the service {service}")).unwrap_or_default();
            format!("The condition of scenario {} ({severity}){service} was met", report.scenario)
        }
    };
    let mut sentences = vec![format!("{found} at {opened}; the first failed check was at {began}.")];
    sentences.extend(report.extent.as_ref().map(|extent| format!("At its widest: {extent}.")));
    if report.runs.is_empty() {
        let last = report.decisions.last().map_or("no decision was made", |decided| decided.decision.as_str());
        sentences.push(format!("No plan was run; the last decision was: {last}."));
    }
    for run in &report.runs {
        let end = match (run.result, run.ended) {
            (Some(result), Some(at)) => format!("{result} at {at}"),
            _ => "not over".to_owned(),
        };
        let done = run.steps.iter().filter(|step| step.state.starts_with("done")).count();
        sentences.push(format!(
            "Run {} of {} ({}, epoch {}) began at {}: {end}, {done} of {} steps done.",
            run.id,
            plan_phrase(&report.scenario, &run.plan),
            run.trigger,
            run.epoch,
            run.started,
            run.steps.len()
        ));
    }
    let rto = report.objectives.iter().find(|objective| objective.name == "RTO");
    if let Some((actual, target, met)) = rto.and_then(|rto| Some((rto.actual?, rto.target?, rto.met?))) {
        let relation = if met { "within" } else { "beyond" };
        // The console and the pages give the time until the recovery.
        let down = report.recovered.map(|at| HumanDuration(at.since(began))).filter(|down| *down < actual);
        if let Some(down) = down {
            let cached = HumanDuration(actual.get() - down.get());
            sentences
                .push(format!("It was down for {down}, and clients could keep the old DNS record for {cached} more."));
        }
        sentences.push(format!("It took {actual} in all, {relation} the RTO of {target}."));
    }
    match report.closed {
        Some(at) => sentences.push(format!("The incident closed at {at}.")),
        None => sentences.push("The incident is open.".into()),
    }
    sentences
}

/// Returns the incidents of a journal, oldest first.
#[doc(hidden)]
pub fn incident_ids(journal: &[ChainLink]) -> Vec<IncidentId> {
    let opened = journal.iter().filter_map(|chained| match &chained.record.entry {
        JournalEntry::IncidentOpened { incident, .. } => Some(incident.clone()),
        _ => None,
    });
    opened.collect()
}

/// Breaks a run's time down into phases. Steps that only verify or notify count after the last change.
pub(crate) fn time_breakdown(run: &RunLedger, opened: Option<WallTime>, now: WallTime) -> SplitView {
    let verdict = opened.unwrap_or(run.started).min(run.started);
    let end = run.ended.map_or(now, |(_, at)| at);
    let changing = run.steps.iter().zip(&run.plan.steps).filter(|(_, step)| {
        step.work.action().is_some_and(|spec| !matches!(spec.effect, EffectKind::Verify | EffectKind::Notify))
    });
    let executed =
        changing.filter_map(|(ledger, _)| ledger.changed).max().unwrap_or(end).clamp(run.started, end.max(run.started));
    SplitView {
        detect: HumanDuration(verdict.since(run.outage_start)),
        decide: HumanDuration(run.started.since(verdict)),
        execute: HumanDuration(executed.since(run.started)),
        verify: HumanDuration(end.since(executed)),
    }
}
