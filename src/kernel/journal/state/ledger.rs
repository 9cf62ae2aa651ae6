//! The durable state that the journal replays to (S12).
//!
//! The engine changes it only by applying the records that it writes to the journal, and a restart applies the same
//! records again, so there is only one way to reach a state. A record that is invalid in the current state is reported
//! as an error.

mod changes;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::journal::events::EventLedger;
use crate::journal::lookup::{Group, Grouping, LazyLookup, Lookup};
use crate::journal::maintenance::MaintenanceLog;
use crate::journal::sign_ins::SignIns;
use crate::journal::state::compacted::CompactedMap;
use crate::journal::state::error::RecordError;
use crate::journal::state::incident::Incident;
use crate::journal::state::index;
use crate::journal::state::index::Index;
use crate::journal::state::run::RunLedger;
use crate::journal::targets::TargetRoles;
use crate::model::response::order::Orders;
use crate::model::sabotage::{Sabotage, is_broken, packs_early};
use crate::model::serde_helpers::pairs;
use crate::model::token::Token;
use crate::model::{
    ActionKind, Assignments, DrillTarget, Epoch, IncidentId, JournalEntry, JournalFormat, JournalRecord, Mode,
    PendingResize, PlanName, Purpose, RegionName, RunId, ScenarioName, ServiceName, ServiceRoles, StepEnd, StepName,
    Term, VantageId, WallTime,
};

/// Maximum number of measured durations retained per step.
const MAX_STEP_SAMPLES: usize = 100;

/// Number of newest incidents, and of newest runs, that stay uncompressed. It is small in the simulator.
fn unpacked_count() -> usize {
    if packs_early() { 1 } else { 256 }
}

/// Number of records between compactions.
fn compaction_interval() -> u64 {
    if packs_early() { 16 } else { 1_024 }
}

/// A record that is invalid in the current state.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("record {seq} ({entry}) does not follow: {reason}")]
pub struct IllegalRecord {
    /// The record's sequence number.
    pub seq: u64,
    /// The name of the entry's variant.
    pub entry: String,
    /// The reason that it is invalid.
    pub reason: String,
}

impl IllegalRecord {
    /// Returns the error for a record that has no valid JSON in an earlier format.
    pub(crate) fn unreadable(seq: u64, error: &serde_json::Error) -> Self {
        let reason = format!("it cannot be read: {error}; was it written by a newer version?");
        Self { seq, entry: "unreadable".to_owned(), reason }
    }
}

/// The durable state.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Ledger {
    /// The sequence number of the last record.
    pub seq: u64,
    /// The highest epoch granted or skipped.
    pub epoch: Epoch,
    /// The epochs up to `epoch` that this journal never granted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    skipped_epochs: Vec<RangeInclusive<Epoch>>,
    /// True from the first record in [`JournalFormat::Typed`]. No release that lacks it can read the journal any more.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_typed_records: bool,
    /// The cluster's leader and its term.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<(VantageId, Term)>,
    /// The mode set at run time, and the operator who set it.
    pub mode: Option<(Mode, String)>,
    /// True if the mode was set by an operator who may only make it more conservative.
    #[serde(default)]
    pub mode_is_bound: bool,
    /// The operator who paused the daemon.
    pub paused: Option<String>,
    /// All incidents, the oldest first.
    pub incidents: CompactedMap<Incident>,
    /// All runs, the oldest first.
    pub runs: CompactedMap<RunLedger>,
    /// The durations of each step in runs that really executed it, newest last.
    #[serde(with = "pairs")]
    pub step_times: BTreeMap<(PlanName, StepName, ActionKind), Vec<Duration>>,
    /// The durations of each step in drills, newest last.
    #[serde(default, with = "pairs")]
    pub drill_times: BTreeMap<(PlanName, StepName, ActionKind), Vec<Duration>>,
    /// The newest missed drill of each plan and target: its due time and the reason that it did not start.
    #[serde(default, with = "pairs")]
    pub missed_drills: BTreeMap<(PlanName, DrillTarget), (WallTime, String)>,
    /// The scenarios whose plan no longer fits their RTO.
    #[serde(default)]
    pub out_of_reach: BTreeSet<ScenarioName>,
    /// The API tokens that have not been revoked, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tokens: BTreeMap<String, Token>,
    /// The console sessions that have ended, and the names of the users of an identity provider.
    #[serde(default, skip_serializing_if = "SignIns::is_empty")]
    pub sign_ins: SignIns,
    /// The maintenance windows that operators started or ended.
    #[serde(default, skip_serializing_if = "MaintenanceLog::is_empty")]
    pub(crate) maintenance: MaintenanceLog,
    /// The roles of each service with several regions. A service without an entry runs in its first region.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(deserialize_with = "crate::model::legacy::roles::deserialize_roles")]
    pub(crate) roles: BTreeMap<ServiceName, ServiceRoles>,
    /// The commands that wait for further approvers, or for their turn.
    #[serde(default, skip_serializing_if = "Orders::is_empty")]
    pub(crate) orders: Orders,
    /// The changes of size that each service still needs.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) resizes: BTreeMap<ServiceName, Vec<PendingResize>>,
    /// The roles of targets that runs have changed.
    #[serde(default, skip_serializing_if = "TargetRoles::is_empty")]
    pub(crate) targets: TargetRoles,
    /// The regional events, by their first incident.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) events: BTreeMap<IncidentId, EventLedger>,
    /// The unfinished runs, including preempted drills.
    #[serde(rename = "under_way")]
    unfinished: BTreeSet<RunId>,
    /// The active run of each service.
    #[serde(rename = "moving")]
    active_by_service: BTreeMap<ServiceName, RunId>,
    /// The open incident of each scenario.
    #[serde(rename = "open")]
    open_by_scenario: BTreeMap<ScenarioName, IncidentId>,
    /// The highest epoch granted to a run of each service.
    fences: BTreeMap<ServiceName, Epoch>,
    /// Indexes for frequent queries over the history.
    pub(crate) index: Index,
    #[serde(skip)]
    lookup: LazyLookup,
}

impl Ledger {
    /// Returns the time of the newest backup that a passed drill of each plan has restored.
    pub fn verified_backups(&self) -> &BTreeMap<PlanName, WallTime> {
        &self.index.verified_backups
    }

    /// Returns the name of that backup's file, if it is a dump.
    #[doc(hidden)]
    pub fn verified_file(&self, plan: &PlanName) -> Option<&String> {
        self.index.verified_files.get(plan)
    }

    /// Returns the state after applying all records.
    ///
    /// # Errors
    /// Returns [`IllegalRecord`] for the first invalid record.
    #[doc(hidden)]
    pub fn from_records<'a>(records: impl IntoIterator<Item = &'a JournalRecord>) -> Result<Self, IllegalRecord> {
        let mut ledger = Self::default();
        for record in records {
            ledger.apply_record(record)?;
        }
        Ok(ledger)
    }

    /// Applies one record.
    ///
    /// # Errors
    /// Returns [`IllegalRecord`] if the record is invalid in the current state, which is then unchanged.
    #[doc(hidden)]
    pub fn apply_record(&mut self, record: &JournalRecord) -> Result<(), IllegalRecord> {
        let illegal = |error: RecordError| IllegalRecord {
            seq: record.seq,
            entry: format!("{:?}", record.entry).chars().take_while(|c| c.is_alphanumeric()).collect(),
            reason: error.to_string(),
        };
        if record.seq != self.seq + 1 {
            return Err(illegal(RecordError::OutOfSequence(self.seq)));
        }
        self.apply_entry(record.at, &record.entry).map_err(illegal)?;
        self.track_events(record);
        // The outputs of a restore are gone once the drill has undone it. Earlier records must replay to their snapshots.
        if let (JournalEntry::DrillJudged { run, .. }, JournalFormat::Typed) = (&record.entry, record.format()) {
            self.index.record_verified_backup(&self.runs[run]);
        }
        self.seq = record.seq;
        self.has_typed_records |= record.format() == JournalFormat::Typed;
        if self.seq.is_multiple_of(compaction_interval()) {
            self.compact();
        }
        Ok(())
    }

    /// Updates the stored event that an applied record belongs to. Only a change of the event creates one, so that the
    /// journal of an earlier release still replays to its snapshots.
    fn track_events(&mut self, record: &JournalRecord) {
        let incident = match &record.entry {
            JournalEntry::IncidentOpened { incident, .. } => Some(incident),
            JournalEntry::RunStarted { run, .. } | JournalEntry::RunEnded { run, .. } => {
                self.runs[run].incident.as_ref()
            }
            _ => None,
        };
        let Some(incident) = incident.and_then(|id| self.incidents.get(id)) else { return };
        let Some(event) = self.events.get_mut(incident.event_id()) else { return };
        match &record.entry {
            JournalEntry::RunStarted { run, .. } => event.start_run(record.at, run.clone()),
            JournalEntry::RunEnded { run, .. } => event.end_run(record.at, run, &self.runs[run].service),
            _ => event.add_incident(&incident.id),
        }
    }

    /// Packs the finished incidents and runs that are no longer needed.
    fn compact(&mut self) {
        let Self { incidents, runs, index, open_by_scenario: open, .. } = self;
        let has_open_incident =
            |run: &RunLedger| run.incident.is_some() && open.get(&run.scenario) == run.incident.as_ref();
        runs.pack(unpacked_count(), |run| run.ended.is_none() || has_open_incident(run) || index.needs_run(run));
        incidents.pack(unpacked_count(), |incident| incident.closed.is_none() || index.needs_incident(incident));
    }

    /// Returns the unfinished runs that are not preempted, oldest first. There is at most one per service, and a drill
    /// only runs alone.
    pub fn active_runs(&self) -> impl Iterator<Item = &RunLedger> {
        self.unfinished.iter().map(|id| &self.runs[id]).filter(|run| run.set_aside.is_none())
    }

    /// Returns the servers that runs have given the roles of targets. The settings must be loaded with them.
    pub fn target_roles(&self) -> Assignments {
        self.targets.settled()
    }

    /// Returns the active region of a service, or `None` if nothing is recorded and it runs in its first.
    #[doc(hidden)]
    pub fn active_region(&self, service: &ServiceName) -> Option<&RegionName> {
        self.roles.get(service).map(|roles| &roles.active)
    }

    /// True if the run is unfinished and not preempted.
    pub fn is_active(&self, run: &RunId) -> bool {
        self.unfinished.contains(run) && self.runs[run].set_aside.is_none()
    }

    /// Returns the active run of a service.
    pub fn active_run_of(&self, service: &ServiceName) -> Option<&RunLedger> {
        self.active_by_service.get(service).map(|run| &self.runs[run])
    }

    /// Returns the drill that is running and not preempted.
    pub fn active_drill(&self) -> Option<&RunLedger> {
        // A drill runs alone, so only the first run can be one.
        self.active_runs().next().filter(|run| run.is_drill())
    }

    /// Returns the preempted drill that has yet to clean up.
    pub fn waiting_drill(&self) -> Option<&RunLedger> {
        self.unfinished.iter().rev().map(|id| &self.runs[id]).find(|run| run.set_aside.is_some())
    }

    /// The open incident of a scenario.
    pub fn open_incident(&self, scenario: &ScenarioName) -> Option<&Incident> {
        self.open_by_scenario.get(scenario).map(|id| &self.incidents[id])
    }

    /// All open incidents.
    pub fn open_incidents(&self) -> impl Iterator<Item = &Incident> {
        self.open_by_scenario.values().map(|id| &self.incidents[id])
    }

    pub(crate) fn lookup(&self) -> &Lookup {
        self.lookup.0.get_or_init(|| {
            let mut lookup = Lookup::default();
            self.open_incidents().for_each(|incident| lookup.add_incident(incident));
            let moves = self.index.last_moves().map(|run| &self.runs[run]);
            moves.for_each(|run| lookup.add_mover(&run.service, &run.scenario));
            let lasting = self.active_runs().filter(|run| run.purpose.is_upkeep() || run.is_scheduled());
            lookup.not_moving = lasting.map(|run| run.service.clone()).collect();
            lookup
        })
    }

    /// Returns the open incidents of a group, oldest first.
    pub(crate) fn open_in<'a>(&'a self, group: &Group) -> impl Iterator<Item = &'a Incident> + use<'a> {
        self.lookup().members(group, WallTime(i64::MIN)).map(|id| &self.incidents[id])
    }

    /// Returns the run that began the move of this run's unit, unless that is this run itself.
    pub(crate) fn lead_of(&self, run: &RunLedger) -> Option<&RunLedger> {
        let shared = self.roles.get(&run.service)?.shared_move.as_ref()?;
        if shared.run.as_ref() != Some(&run.id) {
            return None;
        }
        self.runs.get(&shared.lead)
    }

    /// True if a run accompanies a move whose lead has ended, with or without success.
    pub(crate) fn has_outlasted_lead(&self, run: &RunLedger) -> bool {
        !run.has_moved_roles && self.lead_of(run).is_some_and(|lead| lead.ended.is_some())
    }

    /// True if an order that replaces one run of a unit ends another too. That one accompanies it, or both have outlasted
    /// their lead, and would otherwise each keep the other from being replaced.
    pub(crate) fn is_replaced_with(&self, run: &RunLedger, replaced: &RunLedger) -> bool {
        self.lead_of(run).is_some_and(|lead| lead.id == replaced.id)
            || (self.has_outlasted_lead(run) && self.has_outlasted_lead(replaced))
    }

    /// True if a run that accompanies this one has fenced, promoted or moved traffic. `members` are the services of its unit.
    pub(crate) fn has_follower_begun(&self, lead: &RunLedger, members: &[ServiceName]) -> bool {
        let follows = |run: &&RunLedger| self.lead_of(run).is_some_and(|own| own.id == lead.id);
        members.iter().filter_map(|member| self.active_run_of(member)).filter(follows).any(RunLedger::has_begun_move)
    }

    /// Returns the number of active runs, not counting drills, reprotects, resizes and scheduled runs.
    pub(crate) fn moving_services(&self) -> usize {
        self.active_by_service.len() - self.lookup().not_moving.len()
    }

    /// True if no run of the service has started since `epoch` was the next to be granted.
    pub fn is_epoch_current(&self, service: &ServiceName, epoch: Epoch) -> bool {
        epoch <= self.epoch.next() && self.fences.get(service).copied().unwrap_or_default() < epoch
    }

    /// True if this journal granted `epoch`, or if it is 0, which a target holds before its first change.
    pub fn has_granted(&self, epoch: Epoch) -> bool {
        epoch <= self.epoch && !self.skipped_epochs.iter().any(|skipped| skipped.contains(&epoch))
    }

    /// Returns the newest run of an incident.
    pub(crate) fn newest_run_of(&self, incident: &Incident) -> Option<&RunLedger> {
        self.runs.get(incident.run.as_ref()?)
    }

    /// Returns the runs of an incident, newest first.
    pub(crate) fn runs_of(&self, incident: &IncidentId) -> impl Iterator<Item = &RunLedger> {
        let incident = self.incidents.get(incident);
        incident.into_iter().flat_map(Incident::runs).map(|run| &self.runs[run])
    }

    /// Returns the next incident id for the day of `at`.
    pub fn next_incident(&self, at: WallTime) -> IncidentId {
        IncidentId::new(self.index.numbers.next(&format!("INC-{}-", at.date())))
    }

    /// Returns the next run id for the day of `at`.
    pub fn next_run(&self, at: WallTime) -> RunId {
        RunId::new(self.index.numbers.next(&format!("RUN-{}-", at.date())))
    }

    fn apply_entry(&mut self, at: WallTime, entry: &JournalEntry) -> Result<(), RecordError> {
        let seq = self.seq + 1;
        match entry {
            JournalEntry::DaemonStarted { version } => {
                self.index.record_daemon_start(seq, version);
                Ok(())
            }
            JournalEntry::Command { .. }
            | JournalEntry::RolesChanged { .. }
            | JournalEntry::ResizesChanged { .. }
            | JournalEntry::IncidentRetargeted { .. }
            | JournalEntry::StrandedWritesChecked { .. }
            | JournalEntry::TargetReset { .. }
            | JournalEntry::EpochsSkipped { .. }
            | JournalEntry::MaintenanceStarted { .. }
            | JournalEntry::MaintenanceEnded { .. }
            | JournalEntry::EventChanged { .. }
            | JournalEntry::TokenCreated { .. }
            | JournalEntry::TokenRevoked { .. }
            | JournalEntry::SignedOut { .. } => {
                self.apply_change(at, entry);
                Ok(())
            }
            JournalEntry::LeaderChanged { member, term, epoch, more: extra_epochs } => {
                self.change_leader(member, *term, *epoch, *extra_epochs)
            }
            JournalEntry::ModeSet { mode, by, bound } => {
                self.mode_is_bound = *bound;
                self.mode = mode.map(|mode| (mode, by.clone()));
                Ok(())
            }
            JournalEntry::Paused { by, .. } => {
                self.paused = Some(by.clone());
                Ok(())
            }
            JournalEntry::Resumed { .. } => {
                self.paused = None;
                Ok(())
            }
            JournalEntry::IncidentOpened { incident, scenario, replaces, .. } => {
                if self.open_incident(scenario).is_some() {
                    return Err(RecordError::ScenarioHasIncident(scenario.clone()));
                }
                if self.incidents.contains_key(incident) {
                    return Err(RecordError::IncidentExists(incident.clone()));
                }
                let opened = Incident { records: (seq, seq), ..Incident::open(at, entry)? };
                let continued = replaces.as_ref().and_then(|id| Some(self.incidents.get(id)?.outage_id().clone()));
                let outage_of = continued.or_else(|| self.first_incident_of_outage(&opened));
                let left_by = self.unreverted_failover(&opened);
                let opened = Incident { outage_of, left_by, ..opened };
                self.lookup.0.get_mut().into_iter().for_each(|lookup| lookup.add_incident(&opened));
                self.incidents.insert(opened);
                self.index.numbers.record(incident.as_str());
                self.open_by_scenario.insert(scenario.clone(), incident.clone());
                Ok(())
            }
            JournalEntry::IncidentAcknowledged { incident, .. }
            | JournalEntry::Decided { incident, .. }
            | JournalEntry::ExtentSeen { incident, .. }
            | JournalEntry::ApprovalAsked { incident, .. }
            | JournalEntry::ApprovalAnswered { incident, .. }
            | JournalEntry::ReplicationSeen { incident, .. }
            | JournalEntry::Escalated { incident, .. }
            | JournalEntry::Unanswered { incident, .. }
            | JournalEntry::StatusUpdated { incident, .. }
            | JournalEntry::CustomersNotified { incident, .. }
            | JournalEntry::DutiesTaken { incident, .. }
            | JournalEntry::DutyReminded { incident, .. }
            | JournalEntry::DutyDone { incident, .. }
            | JournalEntry::IncidentGraded { incident, .. }
            | JournalEntry::IncidentClosed { incident, .. } => {
                let target =
                    self.incidents.get_mut(incident).ok_or_else(|| RecordError::NoSuchIncident(incident.clone()))?;
                let before = index::grade_key(target);
                target.apply(at, entry)?;
                target.records.1 = seq;
                let run = target.run.as_ref().and_then(|run| self.runs.get(run));
                self.index.update_incident(target, run, before);
                if target.closed.is_some() && self.open_by_scenario.get(&target.scenario) == Some(incident) {
                    self.open_by_scenario.remove(&target.scenario);
                    self.lookup.0.get_mut().into_iter().for_each(|lookup| lookup.remove_incident(target));
                }
                self.end_covered_downtime(entry);
                Ok(())
            }
            JournalEntry::RunStarted { .. } => self.start_run(at, entry),
            JournalEntry::RunAborting { run, .. }
            | JournalEntry::StepIntent { run, .. }
            | JournalEntry::StepApplied { run, .. }
            | JournalEntry::StepParked { run, .. }
            | JournalEntry::StepUnparked { run, .. }
            | JournalEntry::StepEnded { run, .. }
            | JournalEntry::CompensationIntent { run, .. }
            | JournalEntry::CompensationEnded { run, .. }
            | JournalEntry::LossMeasured { run, .. }
            | JournalEntry::DrillJudged { run, .. }
            | JournalEntry::RunSetAside { run, .. }
            | JournalEntry::RunPaused { run, .. }
            | JournalEntry::RunResumed { run, .. }
            | JournalEntry::RunEnded { run, .. } => self.apply_to_run(at, run, entry),
            JournalEntry::RunTakenUp { run, epoch } => self.resume_drill(run, *epoch),
            JournalEntry::DrillMissed { plan, target, due, why: reason } => {
                self.missed_drills.insert((plan.clone(), target.clone()), (*due, reason.clone()));
                Ok(())
            }
            JournalEntry::BudgetChanged { scenario, fits, .. } => {
                if *fits {
                    self.out_of_reach.remove(scenario);
                } else {
                    self.out_of_reach.insert(scenario.clone());
                }
                Ok(())
            }
        }
    }

    /// Returns the first incident of the outage that a new incident belongs to: one of the same service, or of the same
    /// region at about the same time.
    fn first_incident_of_outage(&self, incident: &Incident) -> Option<IncidentId> {
        let objectives = incident.objectives.as_ref()?;
        let of_service = self.open_in(&Group::Service(Some(objectives.service.clone())));
        let of_service = of_service.filter(|other| other.left_by.is_none()).map(Incident::outage_id);
        let region = objectives.region.as_ref();
        let of_region =
            region.and_then(|region| self.lookup().joinable(Grouping::Outage, region, incident.opened).next());
        of_service.chain(of_region).min().cloned()
    }

    /// Returns the run that moved the service away from the incident's subject, if it has not been failed back. That is
    /// a run of the same scenario, or one that routed traffic out of the same region.
    fn unreverted_failover(&self, incident: &Incident) -> Option<RunId> {
        let is_failover = |run: &RunId| !matches!(self.runs[run].purpose, Purpose::Failback { .. });
        if let Some(newest) = self.index.last_move(&incident.scenario) {
            return is_failover(newest).then(|| newest.clone());
        }
        let objectives = incident.objectives.as_ref().filter(|objectives| objectives.region.is_some())?;
        let left_same_region = |run: &RunLedger| {
            let run_objectives = run.incident.as_ref().and_then(|id| self.incidents.get(id)?.objectives.as_ref());
            run.reroutes() && run_objectives.is_some_and(|run_objectives| run_objectives.region == objectives.region)
        };
        let moves = self.last_moves_of(&objectives.service);
        moves.filter(|run| is_failover(&run.id) && left_same_region(run)).map(|run| &run.id).max().cloned()
    }

    /// Applies a change of leader. The active runs continue under new consecutive epochs, in their order; the record
    /// holds the first. Targets that store the epoch then reject the former leader's in-flight calls.
    fn change_leader(
        &mut self,
        member: &VantageId,
        term: Term,
        epoch: Option<Epoch>,
        extra_epochs: u64,
    ) -> Result<(), RecordError> {
        if let Some((leader, current_term)) = self.leader.as_ref().filter(|(_, current_term)| term <= *current_term) {
            return Err(RecordError::StaleTerm { term, current: *current_term, leader: leader.clone() });
        }
        let mut active: Vec<(Epoch, RunId)> = self.active_runs().map(|run| (run.epoch, run.id.clone())).collect();
        active.sort_unstable();
        if extra_epochs != active.len().saturating_sub(1) as u64 {
            return Err(RecordError::EpochCount { active: active.len(), extra_epochs });
        }
        match (active.first().map(|(_, run)| run), epoch) {
            (None, None) => {}
            (Some(_), None) if is_broken(Sabotage::OldEpochAtTakeOver) => {}
            (Some(_), Some(epoch)) if epoch == self.epoch.next() => {
                active.iter().for_each(|(_, run)| self.grant_epoch(run));
            }
            (Some(run), epoch) => {
                return Err(RecordError::WrongGrant { run: run.clone(), current: self.epoch, granted: epoch });
            }
            (None, Some(epoch)) => return Err(RecordError::GrantWithoutRun(epoch)),
        }
        self.leader = Some((member.clone(), term));
        Ok(())
    }

    /// Grants a run the next epoch.
    fn grant_epoch(&mut self, run: &RunId) {
        self.epoch = self.epoch.next();
        if let Some(run) = self.runs.get_mut(run) {
            run.epoch = self.epoch;
            self.fences.insert(run.service.clone(), self.epoch);
        }
    }

    /// Resumes a preempted drill under the next epoch.
    fn resume_drill(&mut self, id: &RunId, epoch: Epoch) -> Result<(), RecordError> {
        if let Some(active) = self.active_runs().next() {
            return Err(RecordError::RunActive(active.id.clone()));
        }
        if epoch != self.epoch.next() {
            return Err(RecordError::EpochOutOfSequence { epoch, current: self.epoch });
        }
        let run = self.runs.get_mut(id).ok_or_else(|| RecordError::NoSuchRun(id.clone()))?;
        if run.ended.is_some() || run.set_aside.take().is_none() {
            return Err(RecordError::NotPreempted(id.clone()));
        }
        self.grant_epoch(id);
        Ok(())
    }

    /// Enforces S1: at most one run per service at a time. A drill runs alone and is preempted before another run
    /// starts.
    fn start_run(&mut self, at: WallTime, entry: &JournalEntry) -> Result<(), RecordError> {
        let JournalEntry::RunStarted { run, incident, epoch, .. } = entry else { return Err(RecordError::NotAStart) };
        let mut ledger = RunLedger::start(at, entry)?;
        let conflicting = match ledger.is_drill() {
            true => self.active_runs().next(),
            false => self.active_run_of(&ledger.service).or_else(|| self.active_drill()),
        };
        if let Some(active) = conflicting {
            return Err(RecordError::RunActive(active.id.clone()));
        }
        if *epoch != self.epoch.next() {
            return Err(RecordError::EpochOutOfSequence { epoch: *epoch, current: self.epoch });
        }
        if self.runs.contains_key(run) {
            return Err(RecordError::RunExists(run.clone()));
        }
        if let Some(incident) = incident {
            let incident =
                self.incidents.get_mut(incident).ok_or_else(|| RecordError::NoSuchIncident(incident.clone()))?;
            incident.apply(at, entry)?;
            incident.records.1 = self.seq + 1;
            ledger.opened = Some(incident.opened);
        }
        let probes: Vec<_> = ledger.votes.iter().map(|vote| &vote.probe).collect();
        ledger.finishes_move = self.finishes_move(&ledger.service, &ledger.scenario, &ledger.plan, &probes);
        if !ledger.is_drill() {
            self.active_by_service.insert(ledger.service.clone(), run.clone());
        }
        if let Some(lookup) = self.lookup.0.get_mut()
            && (ledger.purpose.is_upkeep() || ledger.is_scheduled())
        {
            lookup.not_moving.insert(ledger.service.clone());
        }
        self.index.record_run_start(&ledger);
        self.runs.insert(ledger);
        self.unfinished.insert(run.clone());
        self.grant_epoch(run);
        Ok(())
    }

    fn apply_to_run(&mut self, at: WallTime, id: &RunId, entry: &JournalEntry) -> Result<(), RecordError> {
        let reverted = self.also_reverted(id, entry);
        let was_recovered = self.runs.get(id).is_some_and(RunLedger::is_recovered);
        self.update_run(at, id, entry)?;
        reverted.iter().for_each(|scenario| self.index.forget_move(scenario));
        if !was_recovered {
            self.end_downtime_after_run(id);
        }
        Ok(())
    }

    fn update_run(&mut self, at: WallTime, id: &RunId, entry: &JournalEntry) -> Result<(), RecordError> {
        let run = self.runs.get_mut(id).ok_or_else(|| RecordError::NoSuchRun(id.clone()))?;
        run.apply(at, entry)?;
        self.targets.apply(run, entry);
        let mut incident = run.incident.as_ref().and_then(|id| self.incidents.get_mut(id));
        if let Some(incident) = &mut incident {
            incident.log_run_entry(at, entry);
            incident.records.1 = self.seq + 1;
        }
        if run.ended.is_some() {
            self.unfinished.remove(id);
            if self.active_by_service.get(&run.service) == Some(id) {
                self.active_by_service.remove(&run.service);
                if let Some(lookup) = self.lookup.0.get_mut() {
                    lookup.not_moving.remove(&run.service);
                }
            }
            self.index.record_run_end(run, incident);
            self.lookup.0.get_mut().into_iter().for_each(|lookup| lookup.add_mover(&run.service, &run.scenario));
            // A service with stored roles has no home to return to: it is at home wherever it runs.
            if run.has_moved_roles || (run.has_moved_primary() && !run.is_drill()) {
                self.index.forget_move(&run.scenario);
            }
        }
        self.index.outcomes.record(run);
        if let JournalEntry::StepEnded { step, end: StepEnd::Done { already: false, .. }, took, .. } = entry
            && let Some(definition) = run.plan.step(step)
        {
            let key = (run.plan.name.clone(), step.clone(), definition.work.kind());
            if !definition.terms.drill.is_rehearsed() {
                return Ok(());
            }
            let times = if run.is_drill() { &mut self.drill_times } else { &mut self.step_times };
            let times = times.entry(key).or_default();
            times.push(*took);
            if times.len() > MAX_STEP_SAMPLES {
                times.remove(0);
            }
        }
        Ok(())
    }
}
