//! One incident in the ledger: its state and its timeline.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::journal::notifications::{NotificationState, is_allowed_after_close};
use crate::journal::state::compacted::Keyed;
use crate::journal::state::error::RecordError;
use crate::journal::state::grades::{Graded, WouldAct};
use crate::journal::state::run::RunLedger;
use crate::model::access::{display_name, is_same_person};
use crate::model::text::without_output;
use crate::model::time_format::format_dated;
use crate::model::{
    Choice, Decision, Declaration, Epoch, Extent, HumanDuration, IncidentId, JournalEntry, LossShown, Objectives,
    PlanHash, PolicyDecision, ReplicationEvidence, RunId, ScenarioName, ServiceName, Severity, StepEnd, WallTime,
};

/// A longer timeline is truncated in the middle: a flapping target must not exhaust memory, and readers need both the
/// start and the end.
const MAX_TIMELINE_LINES: usize = 500;
/// Number of lines retained at each end of a truncated timeline.
const RETAINED_LINES: usize = MAX_TIMELINE_LINES / 2;
const TRUNCATION_MARKER: &str = "more was left out here; the journal has it";

/// Outages that start within this time of the first are grouped. Probes differ in how soon they detect a failure, and
/// services in how long they survive without their dependencies.
pub(crate) const GROUPING_WINDOW: Duration = Duration::from_secs(600);

/// An incident.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct Incident {
    /// The incident's id.
    pub id: IncidentId,
    /// The scenario that opened it.
    pub scenario: ScenarioName,
    pub severity: Severity,
    /// The time of the first failed observation.
    pub outage_start: WallTime,
    /// The time at which the condition was first met.
    pub opened: WallTime,
    /// The time at which the incident was closed.
    pub closed: Option<WallTime>,
    /// The operator who acknowledged it.
    pub acknowledged_by: Option<String>,
    /// The newest decision.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[doc(hidden)]
    pub policy_decision: Option<PolicyDecision>,
    /// The released view of `policy_decision`.
    pub decision: Option<Decision>,
    /// The newest approval request.
    pub asked: Option<ApprovalRequest>,
    /// The newest response.
    pub answered: Option<ApprovalResponse>,
    /// Each approver's newest approval since the request or the last denial.
    #[serde(default)]
    pub approvals: Vec<ApprovalResponse>,
    /// Its newest run.
    pub run: Option<RunId>,
    /// Its earlier runs, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier_runs: Vec<RunId>,
    /// The standbys' replication state when the incident opened, or when the primary failed afterwards.
    pub replication: Vec<ReplicationEvidence>,
    /// The time at which `replication` was recorded. `None` if it dates from the opening.
    pub replication_seen: Option<WallTime>,
    /// The number of times that `replication` was updated.
    #[serde(default)]
    pub replication_changes: u32,
    /// The widest extent of the outage, according to the verdicts.
    pub extent: Option<Extent>,
    /// The reason that this scenario may act while other scenarios' conditions are also met, as of the newest decision
    /// to act.
    pub choice: Option<Choice>,
    /// The receivers that were notified, their responses, and the outstanding duties.
    #[serde(default)]
    pub told: NotificationState,
    /// The objectives that the incident is measured against. `None` in journals from versions that did not record them.
    pub objectives: Option<Objectives>,
    /// The first time that alert-only mode would have acted.
    pub would_act: Option<WouldAct>,
    /// An operator's later grade of `would_act`.
    pub grade: Option<Graded>,
    /// The declaration, if an operator opened the incident instead of a condition.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub declared: Option<Declaration>,
    /// The incident's events, in order.
    pub timeline: Vec<(WallTime, String)>,
    /// The sequence numbers of its first and newest records, including those of its runs.
    #[serde(default)]
    pub records: (u64, u64),
    /// The first incident of the same service or regional outage, if another incident detected it earlier.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outage_of: Option<IncidentId>,
    /// The earlier run that failed the service over, if the service had not failed back and so was not in this region.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub left_by: Option<RunId>,
    /// The time at which another scenario's run recovered the service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) recovered_by_other: Option<WallTime>,
    /// The finished outage, as counted against the service's SLO.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) outage: Option<Outage>,
    /// What reprotects found and saved in the region that its failover left.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) stranded: Vec<String>,
}

/// A finished outage: service, end time, start time.
pub(crate) type Outage = (ServiceName, WallTime, WallTime);

/// An approval request, bound to a plan and an epoch.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ApprovalRequest {
    /// The hash of the plan that would be executed.
    pub plan_hash: PlanHash,
    /// The epoch that the run would have.
    pub epoch: Epoch,
    /// The deadline for a response.
    pub until: WallTime,
    /// True if approval was requested only because there was no quorum.
    #[serde(default)]
    pub for_quorum: bool,
}

/// A response to an approval request, bound to a plan and an epoch.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ApprovalResponse {
    /// The time of the response.
    pub at: WallTime,
    /// The approver.
    pub by: String,
    /// True for an approval, false for a denial.
    pub approved: bool,
    /// The hash of the plan that the response applies to.
    pub plan_hash: PlanHash,
    /// The epoch that the response applies to.
    pub epoch: Epoch,
    /// The data loss that the approver accepted.
    pub allow_data_loss: Option<HumanDuration>,
    /// Records whether the data loss was known when the approver responded.
    #[serde(default)]
    pub loss_shown: LossShown,
}

impl Keyed for Incident {
    type Key = IncidentId;

    fn key(&self) -> &IncidentId {
        &self.id
    }
}

impl Incident {
    /// Returns the incident's runs, newest first.
    pub(crate) fn runs(&self) -> impl Iterator<Item = &RunId> {
        self.run.iter().chain(self.earlier_runs.iter().rev())
    }

    /// Returns the id of the first incident of the same outage.
    pub(crate) fn outage_id(&self) -> &IncidentId {
        self.outage_of.as_ref().unwrap_or(&self.id)
    }

    /// Returns the id of the first incident of the regional event, or this incident's id if it is the first or stands
    /// alone.
    pub fn event_id(&self) -> &IncidentId {
        self.objectives.as_ref().and_then(|objectives| objectives.event.as_ref()).unwrap_or(&self.id)
    }

    /// Returns the id of the incident whose alert this one shares: one of its event that is recent and at least as severe.
    pub(crate) fn alert_id(&self) -> &IncidentId {
        self.objectives.as_ref().and_then(|objectives| objectives.alert.as_ref()).unwrap_or_else(|| self.event_id())
    }

    /// Returns the service that was down. For journals from versions that did not record it, it is taken from the run,
    /// if any.
    pub(crate) fn service<'a>(&'a self, run: Option<&'a RunLedger>) -> Option<&'a ServiceName> {
        self.objectives.as_ref().map(|objectives| &objectives.service).or_else(|| run.map(|run| &run.service))
    }

    /// Returns the time at which the service recovered, through a run or by itself. `None` while it is still down.
    pub(crate) fn recovered_at(&self, run: Option<&RunLedger>) -> Option<WallTime> {
        run.and_then(RunLedger::service_restored_at).into_iter().chain(self.recovered_by_other).chain(self.closed).min()
    }

    /// True if the cool-down, the failover limit or flap damping holds it, and approvers have been asked.
    pub(crate) fn is_asked_despite_restraint(&self) -> bool {
        self.asked.is_some()
            && matches!(&self.policy_decision, Some(PolicyDecision::Hold(reason)) if reason.restraint_end().is_some())
    }

    /// Creates an incident from its opening record.
    pub(crate) fn open(at: WallTime, entry: &JournalEntry) -> Result<Self, RecordError> {
        let JournalEntry::IncidentOpened {
            incident,
            scenario,
            severity,
            outage_start,
            votes,
            replication,
            extent,
            objectives,
            declared,
            replaces: _,
        } = entry
        else {
            return Err(RecordError::NotAnOpening);
        };
        let first_line = if declared.is_some() { "start of the incident" } else { "first failed check" };
        let mut timeline = vec![(*outage_start, first_line.to_owned())];
        timeline.extend(votes.iter().map(|vote| (at, vote.describe())));
        let by = declared.as_ref().map(|declared| format!(", declared by {}", declared.by)).unwrap_or_default();
        timeline.push((at, format!("incident opened: {scenario}, severity {severity}{by}")));
        timeline.extend(extent.as_ref().map(|extent| (at, format!("extent: {extent}"))));
        Ok(Self {
            id: incident.clone(),
            scenario: scenario.clone(),
            severity: severity.clone(),
            outage_start: *outage_start,
            opened: at,
            closed: None,
            acknowledged_by: None,
            policy_decision: None,
            decision: None,
            asked: None,
            answered: None,
            approvals: Vec::new(),
            run: None,
            earlier_runs: Vec::new(),
            replication: replication.clone(),
            replication_seen: None,
            replication_changes: 0,
            extent: extent.clone(),
            choice: None,
            told: NotificationState::default(),
            objectives: objectives.clone(),
            would_act: None,
            grade: None,
            declared: declared.clone(),
            timeline,
            records: (0, 0),
            outage_of: None,
            left_by: None,
            recovered_by_other: None,
            outage: None,
            stranded: Vec::new(),
        })
    }

    /// Applies a record of this incident.
    pub(crate) fn apply(&mut self, at: WallTime, entry: &JournalEntry) -> Result<(), RecordError> {
        if self.closed.is_some() && !is_allowed_after_close(entry) {
            return Err(RecordError::IncidentClosed(self.id.clone()));
        }
        if let Some(line) = self.told.apply(at, entry)? {
            self.push_timeline(at, line);
            return Ok(());
        }
        let line = match entry {
            JournalEntry::IncidentAcknowledged { by, .. } => {
                self.acknowledged_by = Some(by.clone());
                format!("acknowledged by {by}")
            }
            JournalEntry::Decided { decision, choice, outlook, .. } => {
                if *decision == PolicyDecision::Alert {
                    self.would_act.get_or_insert_with(|| WouldAct { at, outlook: outlook.clone() });
                }
                self.policy_decision = Some(decision.clone());
                self.decision = Some(decision.clone().into());
                self.choice = choice.clone().or(self.choice.take());
                let reason = choice.as_ref().map(|choice| format!(": {choice}")).unwrap_or_default();
                format!("decision: {decision}{reason}")
            }
            JournalEntry::ExtentSeen { extent, .. } => {
                self.extent = Some(extent.clone());
                format!("extent: {extent}")
            }
            JournalEntry::ApprovalAsked { plan_hash, epoch, until, reason, .. } => {
                self.asked = Some(ApprovalRequest {
                    plan_hash: plan_hash.clone(),
                    epoch: *epoch,
                    until: *until,
                    for_quorum: reason.is_some(),
                });
                // A response to an earlier request does not apply to this one.
                self.answered = None;
                self.approvals.clear();
                let reason = reason.as_ref().map(|reason| format!(", {reason}")).unwrap_or_default();
                format!(
                    "approval requested for plan {} until {until}{reason}",
                    plan_hash.short(),
                    until = format_dated(*until)
                )
            }
            JournalEntry::ApprovalAnswered {
                by,
                approved,
                plan_hash,
                epoch,
                allow_data_loss,
                loss_shown,
                predicted,
                ..
            } => {
                let response = ApprovalResponse {
                    at,
                    by: by.clone(),
                    approved: *approved,
                    plan_hash: plan_hash.clone(),
                    epoch: *epoch,
                    allow_data_loss: *allow_data_loss,
                    loss_shown: *loss_shown,
                };
                self.record_response(response);
                let by = display_name(by);
                let shown_loss = predicted.as_ref().map(|loss| format!(", shown a loss of {loss}")).unwrap_or_default();
                let loss = allow_data_loss.map(|loss| format!(", allowing the loss of {loss}")).unwrap_or_default();
                format!("{} by {by}{shown_loss}{loss}", if *approved { "approved" } else { "denied" })
            }
            JournalEntry::ReplicationSeen { replication, .. } => {
                let is_down = |evidence: &ReplicationEvidence| evidence.down_since.is_some();
                let is_renewal = replication.iter().any(is_down)
                    && replication.iter().map(is_down).eq(self.replication.iter().map(is_down));
                self.replication = replication.clone();
                self.replication_seen = Some(at);
                if is_renewal {
                    return Ok(());
                }
                self.replication_changes += 1;
                let down = replication.iter().any(is_down);
                format!("the replication's primary is {}", if down { "down" } else { "back" })
            }
            JournalEntry::IncidentGraded { grade, by, note, .. } => {
                if self.closed.is_none() {
                    return Err(RecordError::IncidentOpen(self.id.clone()));
                }
                self.grade = Some(Graded { grade: *grade, by: by.clone(), at, note: note.clone() });
                let note = note.as_ref().map(|note| format!(": {note}")).unwrap_or_default();
                format!("graded {grade} by {by}{note}")
            }
            JournalEntry::IncidentClosed { why: reason, .. } => {
                self.closed = Some(at);
                format!("incident closed: {reason}")
            }
            JournalEntry::RunStarted { run, purpose, epoch, .. } => {
                self.recovered_by_other = None;
                self.earlier_runs.extend(self.run.replace(run.clone()));
                format!("run {run} started, {purpose}, epoch {epoch}")
            }
            _ => return Err(RecordError::NotAnIncidentRecord),
        };
        self.push_timeline(at, line);
        Ok(())
    }

    fn record_response(&mut self, response: ApprovalResponse) {
        if response.approved {
            self.approvals.retain(|approval| !is_same_person(&approval.by, &response.by));
            self.approvals.push(response.clone());
        } else {
            self.approvals.clear();
        }
        self.answered = Some(response);
    }

    /// Adds an entry of the incident's run to the timeline.
    pub(crate) fn log_run_entry(&mut self, at: WallTime, entry: &JournalEntry) {
        let line = match entry {
            JournalEntry::RunAborting { cause, .. } => format!("aborting: {cause}"),
            JournalEntry::LossMeasured { divergence, .. } => format!("measured: {divergence}"),
            JournalEntry::StepIntent { step, attempt, .. } => format!("step {step}: applying, attempt {attempt}"),
            JournalEntry::StepParked { step, reason, .. } => {
                format!("step {step}: stopped: {}", without_output(reason))
            }
            JournalEntry::StepUnparked { step, by, accepted: true, .. } => {
                format!("step {step}: guard overruled by {by}")
            }
            JournalEntry::StepUnparked { step, by, .. } => format!("step {step}: retried by {by}"),
            JournalEntry::StepEnded { step, end: StepEnd::Done { evidence, .. }, .. } => {
                format!("step {step}: done: {}", without_output(evidence))
            }
            JournalEntry::StepEnded { step, end: StepEnd::Failed { reason }, .. } => {
                format!("step {step}: failed: {}", without_output(reason))
            }
            JournalEntry::StepEnded { step, end: StepEnd::Skipped { by }, .. } => {
                format!("step {step}: skipped by {by}")
            }
            JournalEntry::CompensationIntent { step, .. } => format!("step {step}: undoing"),
            JournalEntry::RunEnded { run, result } => format!("run {run} ended: {result}"),
            _ => return,
        };
        self.push_timeline(at, line);
    }

    pub(super) fn push_timeline(&mut self, at: WallTime, line: String) {
        if self.timeline.len() > MAX_TIMELINE_LINES {
            self.timeline.remove(RETAINED_LINES + 1);
        } else if self.timeline.len() == MAX_TIMELINE_LINES {
            self.timeline[RETAINED_LINES].1 = TRUNCATION_MARKER.to_owned();
        }
        self.timeline.push((at, line));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_timeline_retains_start_and_end() {
        let opened = JournalEntry::IncidentOpened {
            incident: "INC-1".into(),
            scenario: "regional".into(),
            severity: Severity("P0".into()),
            outage_start: WallTime(0),
            votes: vec![],
            replication: vec![],
            extent: None,
            objectives: None,
            declared: None,
            replaces: None,
        };
        let mut incident = Incident::open(WallTime(0), &opened).unwrap();
        for number in 0..2_000 {
            incident.push_timeline(WallTime(number), format!("line {number}"));
        }
        let lines: Vec<&str> = incident.timeline.iter().map(|(_, line)| line.as_str()).collect();
        assert_eq!(lines.len(), MAX_TIMELINE_LINES + 1);
        assert_eq!((lines[0], lines[2], lines[RETAINED_LINES - 1]), ("first failed check", "line 0", "line 247"));
        assert_eq!(lines[RETAINED_LINES], TRUNCATION_MARKER);
        assert_eq!((lines[RETAINED_LINES + 1], lines[MAX_TIMELINE_LINES]), ("line 1750", "line 1999"));
    }
}
