//! The methods through which the daemon reports events.

use std::collections::BTreeMap;
use std::time::Duration;

use super::registry::Metrics;
use super::values::{gauge_value, unix_seconds};
use kernel::journal::state::ledger::Ledger;
use kernel::model::ServiceName;
use kernel::model::{
    DrillTarget, DrillVerdict, HumanDuration, IncidentId, JournalEntry, PlanName, ProbeName, ProbeObservation,
    RunResult, ScenarioName, WallTime,
};
use kernel::plan::RegionOutlook;
use kernel::report::backup::BackupView;

/// A status update counts as on time up to this late, to allow for an event loop iteration and a disk write.
const LATENESS_TOLERANCE: HumanDuration = HumanDuration::secs(10);

impl Metrics {
    /// Sets the state of all health switches. `None` means unknown.
    pub fn set_health_switches(&self, switches: &[(String, Option<bool>)]) {
        let _no_scrape = self.lock_status();
        self.0.events.health_switch.reset();
        for (name, on) in switches {
            self.0.events.health_switch.with_label_values(&[name]).set(on.map_or(-1, i64::from));
        }
    }

    /// Replaces the availability of all witnesses, so that a witness removed from the configuration disappears.
    pub fn set_witnesses(&self, names: impl Iterator<Item = (String, bool)>) {
        let names: Vec<_> = names.collect();
        self.follow_witnesses(&names.iter().map(|(name, _)| name.as_str()).collect());
        self.0.events.witness_up.reset();
        for (name, up) in names {
            self.0.events.witness_up.with_label_values(&[&name]).set(i64::from(up));
        }
    }

    /// Counts a request to a witness. `result` is `counted`, `silent` or the reason for a rejection.
    pub fn record_ballot(&self, witness: &str, result: &str) {
        self.0.events.ballots_total.with_label_values(&[witness, result]).inc();
    }

    /// Counts votes rejected from an otherwise valid ballot.
    pub fn votes_refused(&self, witness: &str, reason: &str) {
        self.0.events.votes_refused_total.with_label_values(&[witness, reason]).inc();
    }

    /// Records a finished probe attempt.
    pub(crate) fn record_attempt(&self, probe: &ProbeName, observation: &ProbeObservation, elapsed: Duration) {
        self.0.attempts.record(probe, observation, elapsed);
    }

    /// Sets the expected recovery time of each region, after a configuration is loaded.
    pub fn set_regions(&self, regions: &[RegionOutlook]) {
        let _no_scrape = self.lock_status();
        self.0.events.region_recovery_seconds.reset();
        for region in regions {
            self.0
                .events
                .region_recovery_seconds
                .with_label_values(&[region.region.as_str()])
                .set(region.back.get().as_secs_f64());
        }
    }

    /// Counts a finished run.
    pub fn run_ended(&self, scenario: &ScenarioName, result: RunResult) {
        let result = match result {
            RunResult::Done => "done",
            RunResult::Aborted => "aborted",
        };
        self.0.events.runs_total.with_label_values(&[scenario.as_str(), result]).inc();
    }

    /// Sets the time of a plan's newest verified backup, or removes it.
    pub(crate) fn set_verified_backup(&self, plan: &PlanName, taken: Option<WallTime>) {
        let gauge = &self.0.events.backup_verified_timestamp_seconds;
        match taken {
            Some(taken) => gauge.with_label_values(&[plan.as_str()]).set(unix_seconds(taken)),
            None => drop(gauge.remove_label_values(&[plan.as_str()])),
        }
    }

    /// Sets the state of each service's backup.
    pub(crate) fn set_backups(&self, backups: &BTreeMap<ServiceName, BackupView>) {
        let events = &self.0.events;
        events.service_backup_declared.reset();
        events.service_backup_test_failed.reset();
        events.service_backup_overdue_timestamp_seconds.reset();
        for (service, backup) in backups {
            let labels = [service.as_str()];
            events
                .service_backup_declared
                .with_label_values(&labels)
                .set(i64::from(*backup != BackupView::NOT_DECLARED));
            events.service_backup_test_failed.with_label_values(&labels).set(i64::from(backup.has_failed()));
            if let Some(at) = backup.overdue_at {
                events.service_backup_overdue_timestamp_seconds.with_label_values(&labels).set(unix_seconds(at));
            }
        }
    }

    /// Records the verdict of a drill.
    pub fn record_drill(&self, plan: &PlanName, target: &DrillTarget, verdict: &DrillVerdict, at: WallTime) {
        let labels = [plan.as_str(), target.as_str(), verdict.name()];
        self.0.events.drills_total.with_label_values(&labels).inc();
        self.0.events.drill_last_timestamp_seconds.with_label_values(&labels).set(unix_seconds(at));
    }

    /// Records a finished step. `kind` is `family.verb`, and `result` is one of done, already_done, failed, skipped.
    pub fn step_ended(&self, kind: &str, result: &str, elapsed: Duration) {
        self.0.events.step_duration_seconds.with_label_values(&[kind, result]).observe(elapsed.as_secs_f64());
    }

    /// Records the duration of a durable journal append.
    pub fn journal_append(&self, elapsed: Duration) {
        self.0.events.journal_append_seconds.observe(elapsed.as_secs_f64());
    }

    /// Counts an event loop stall or a clock jump.
    pub fn loop_stalled(&self) {
        self.0.events.loop_stalls_total.inc();
    }

    /// Counts a delivery attempt (delivered, failed), or a notice that was handed_over or given_up.
    pub fn notification(&self, route: &str, result: &str) {
        self.0.events.notifications_total.with_label_values(&[route, result]).inc();
    }

    /// Sets the number of retained notices that were abandoned for a receiver.
    pub fn notifications_given_up(&self, route: &str, count: u64) {
        self.0.events.notifications_given_up.with_label_values(&[route]).set(gauge_value(count));
    }

    /// Updates the escalation, journal and data loss metrics from a journal entry.
    #[doc(hidden)]
    pub fn observe_entry(&self, entry: &JournalEntry, ledger: &Ledger) {
        let events = &self.0.events;
        events.journal_records.set(gauge_value(ledger.seq));
        let severity = |incident: &IncidentId| {
            ledger.incidents.get(incident).map(|incident| incident.severity.0.clone()).unwrap_or_default()
        };
        match entry {
            JournalEntry::Escalated { incident, .. } => {
                events.escalations_total.with_label_values(&[&severity(incident)]).inc()
            }
            JournalEntry::Unanswered { incident, .. } => {
                events.responses_missed_total.with_label_values(&[&severity(incident)]).inc()
            }
            JournalEntry::StatusUpdated { incident, late, missed, .. } => {
                let severity = severity(incident);
                let result = if *late > LATENESS_TOLERANCE { "late" } else { "on_time" };
                events.status_updates_total.with_label_values(&[severity.as_str(), result]).inc();
                events
                    .status_updates_total
                    .with_label_values(&[severity.as_str(), "missed"])
                    .inc_by(u64::from(*missed));
            }
            JournalEntry::LossMeasured { underpredicted: true, .. } => events.loss_underpredicted_total.inc(),
            _ => {}
        }
    }

    /// Sets the number of notices pending for a receiver.
    pub fn notifications_undelivered(&self, route: &str, pending: usize) {
        self.0.events.notifications_undelivered.with_label_values(&[route]).set(gauge_value(pending));
    }

    /// Counts a command that was done, refused by the engine, or forbidden for the caller's role.
    pub fn command(&self, command: &str, result: &str) {
        self.0.events.commands_total.with_label_values(&[command, result]).inc();
    }

    /// Sets whether the engine's inputs are being recorded.
    pub fn set_recording(&self, recording: bool) {
        self.0.events.recording.set(i64::from(recording));
    }

    /// Counts inputs that could not be recorded in time.
    pub fn recording_lost(&self, inputs: u64) {
        self.0.events.recording_lost_inputs_total.inc_by(inputs);
    }

    /// Sets whether probe results are being recorded.
    pub fn set_history_recording(&self, recording: bool) {
        self.0.events.history_recording.set(i64::from(recording));
    }

    /// Counts probe checks that could not be recorded.
    pub fn history_lost(&self, checks: u64) {
        self.0.events.history_lost_looks_total.inc_by(checks);
    }

    /// Counts a heartbeat to the outside service.
    pub(crate) fn heartbeat(&self, result: &'static str) {
        self.0.events.heartbeats_total.with_label_values(&[result]).inc();
    }

    /// Marks this process as a witness.
    pub(crate) fn mark_as_witness(&self) {
        self.0.events.witnessing.set(1);
    }

    /// Counts a configuration reload that was applied, or rejected with the old configuration left in place.
    pub fn config_reload(&self, applied: bool) {
        self.0.events.config_reloads_total.with_label_values(&[if applied { "taken" } else { "refused" }]).inc();
    }
}
