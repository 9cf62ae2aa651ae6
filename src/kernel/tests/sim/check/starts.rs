//! The invariants that must hold when a run starts.

use std::time::Duration;

use failoverd_kernel::journal::state::incident::Incident;
use failoverd_kernel::journal::state::run::RunLedger;
use failoverd_kernel::model::*;

use super::{Checker, GroundTruth, MAX_APPROVAL_AGE};
use crate::trace::{Violation, ensure};

/// Maximum age of an approval of an event whose runs are in progress.
const MAX_EVENT_APPROVAL_AGE: Duration = Duration::from_secs(3600);

impl Checker {
    pub(super) fn check_run_start(
        &mut self,
        now: Now,
        entry: &JournalEntry,
        truth: GroundTruth,
    ) -> Result<(), Violation> {
        let JournalEntry::RunStarted { run, incident, scenario, epoch, purpose, plan_hash, .. } = entry else {
            return Ok(());
        };
        ensure(*epoch > self.highest_epoch, "S3", || {
            format!("{run} got {epoch} after {} was granted", self.highest_epoch)
        })?;
        ensure(!self.in_doubt, "S11", || format!("{run} started in doubt"))?;
        ensure(!self.votes.in_tilt(now.mono), "S11", || format!("{run} started in a tilt"))?;
        ensure(self.decided_ledger.paused.is_none(), "S11", || format!("{run} started in a pause"))?;
        self.run_start_times.insert(run.clone(), now.mono);
        let daemon_mode = self.decided_ledger.mode.as_ref().map_or(self.settings.mode, |(mode, _)| *mode);
        ensure(daemon_mode != Mode::AlertOnly, "S4", || format!("{run} started although it may only alert"))?;
        if let Purpose::Manual { .. } = purpose {
            return ensure(self.is_manual_command, "S4", || format!("{run} says by hand, and nobody asked for it"));
        }
        let settings = self.settings.scenario(scenario).ok_or(Violation::new("S4", "of no scenario"))?.clone();
        // S4: an approval replaces only the vantages that failed with the region.
        let without_quorum = matches!(purpose, Purpose::Approved { without_quorum: Some(_), .. });
        let met_for = self.votes.met_for(scenario, without_quorum, now.mono);
        ensure(met_for.is_some(), "S4", || format!("{run} started without a quorum of fresh votes"))?;
        let confirmed = met_for >= Some(settings.confirm_for.get())
            || self.votes.is_confirmed_by_bursts(&settings, met_for.unwrap_or_default(), now.mono);
        ensure(confirmed, "S4", || format!("{run} started after {met_for:?} of {}", settings.confirm_for))?;
        self.check_correlation(now, run, &settings, met_for.unwrap_or_default())?;
        self.check_grace(now, run, incident.as_ref(), &settings)?;
        self.check_trigger(now, purpose, incident.as_ref(), *epoch, plan_hash, &settings, daemon_mode)?;
        self.check_loss(now, run, purpose, &settings, truth)?;
        // The limits restrain only the moves that nobody has approved.
        if matches!(purpose, Purpose::Approved { .. }) { Ok(()) } else { self.check_limits(now, run, &settings) }
    }

    /// Checks that no narrow plan starts while another scenario explains more failures, or explains the same ones more
    /// specifically, or while the outage is spreading. `met_for` is how long the condition has been met, by the
    /// vantages that count for the run's purpose.
    fn check_correlation(
        &self,
        now: Now,
        run: &RunId,
        scenario: &ScenarioSettings,
        met_for: Duration,
    ) -> Result<(), Violation> {
        let explained = self.votes.explained_probes(&self.settings, scenario, now.mono);
        let wanted = scenario.when.down_probes();
        let same_service = |other: &&ScenarioSettings| other.service == scenario.service;
        let others = self.settings.scenarios.iter().filter(same_service).filter(|other| other.name != scenario.name);
        for other in others.filter(|other| self.votes.met_for(&other.name, false, now.mono).is_some()) {
            let other_explained = self.votes.explained_probes(&self.settings, other, now.mono);
            let is_more_specific = other_explained == explained && other.when.down_probes().len() < wanted.len();
            let explains_more = other_explained.len() > explained.len() && other_explained.is_superset(&explained);
            ensure(!(is_more_specific || explains_more), "correlation", || {
                format!(
                    "{run} of {}, which explains {explained:?}, and {} explains {other_explained:?}",
                    scenario.name, other.name
                )
            })?;
        }
        let broader = self.settings.scenarios.iter().filter(same_service).flat_map(|other| other.when.down_probes());
        for probe in broader.filter(|probe| !wanted.contains(probe)) {
            let Some(since) = self.votes.doubted_since(&self.settings, &probe, now.mono) else { continue };
            let is_down = Condition::Probe(Subject { probe: probe.clone(), is: ExpectedState::Down });
            let detection_time = failoverd_kernel::plan::detection_budget(&self.settings, &is_down);
            let waited =
                now.mono.since(since) >= detection_time || met_for >= scenario.confirm_for.get() + detection_time;
            ensure(waited, "correlation", || format!("{run} of {}, and {probe} is in doubt", scenario.name))?;
        }
        Ok(())
    }

    /// Checks that the lower layers had their grace period.
    fn check_grace(
        &self,
        now: Now,
        run: &RunId,
        incident: Option<&IncidentId>,
        scenario: &ScenarioSettings,
    ) -> Result<(), Violation> {
        let Some(lower) = &scenario.local_failover_first else { return Ok(()) };
        let age = incident.and_then(|incident| self.outage_ages.get(incident)).map(|age| age.at(now.mono));
        ensure(age >= Some(lower.grace.get()), "grace", || format!("{run} after {age:?} of {}", lower.grace))
    }

    #[allow(clippy::too_many_arguments, reason = "one record's fields, named")]
    fn check_trigger(
        &self,
        now: Now,
        purpose: &Purpose,
        incident: Option<&IncidentId>,
        epoch: Epoch,
        plan_hash: &PlanHash,
        settings: &ScenarioSettings,
        daemon_mode: Mode,
    ) -> Result<(), Violation> {
        let incident = incident.and_then(|id| self.decided_ledger.incidents.get(id));
        let answer = incident.and_then(|incident| incident.answered.as_ref());
        match purpose {
            Purpose::Approved { by, .. } => {
                // An approval expires with the next run of its service. Other services' runs do not affect it.
                let service_runs = self.decided_ledger.runs.values().filter(|run| run.service == settings.service);
                let newest = service_runs.map(|run| run.epoch).max().unwrap_or_default();
                let is_bound = answer.is_some_and(|answer| {
                    answer.approved
                        && answer.by == *by
                        && answer.plan_hash == *plan_hash
                        && answer.epoch <= epoch
                        && answer.epoch > newest
                        && (now.wall.since(answer.at) <= MAX_APPROVAL_AGE
                            || self.is_event_in_progress(now, incident, answer.at))
                });
                ensure(is_bound, "S4", || format!("not what was approved: {answer:?}"))
            }
            Purpose::NoAnswer => {
                // An approval request stays open even if the mode has been relaxed since.
                let is_open = incident
                    .and_then(|incident| incident.asked.as_ref())
                    .is_some_and(|was_requested| !was_requested.for_quorum);
                let was_requested = match daemon_mode.max(settings.mode) {
                    Mode::Approve => true,
                    Mode::Auto => is_open,
                    Mode::AlertOnly => false,
                };
                ensure(was_requested && settings.on_no_answer == OnNoAnswer::Failover, "S4", || {
                    "no answer, and it was to hold".into()
                })
            }
            Purpose::Automatic => {
                let auto = daemon_mode.max(settings.mode) == Mode::Auto;
                ensure(auto && answer.is_none_or(|answer| answer.approved), "S4", || "automatic, and not to be".into())
            }
            Purpose::Manual { .. }
            | Purpose::Switchover { .. }
            | Purpose::Reprotect { .. }
            | Purpose::Failback { .. }
            | Purpose::TwoPrimaries { .. }
            | Purpose::Drill { .. } => Ok(()),
            other => ensure(false, "S4", || format!("nothing in this world starts a run for {other:?}")),
        }
    }

    /// True if the runs of the incident's event have followed each other since an approval at `approved`, without a gap in
    /// which it would have expired.
    fn is_event_in_progress(&self, now: Now, incident: Option<&Incident>, approved: WallTime) -> bool {
        let ledger = &self.decided_ledger;
        let event = incident.map(Incident::event_id);
        let is_of_event = |run: &&RunLedger| run.incident.as_ref().map(|id| ledger.incidents[id].event_id()) == event;
        let busy_until = ledger.runs.values().filter(is_of_event).fold(approved, |busy_until, run| {
            let end = run.ended.map_or(now.wall, |(_, at)| at);
            if run.started.since(busy_until) <= MAX_APPROVAL_AGE { busy_until.max(end) } else { busy_until }
        });
        now.wall.since(busy_until) <= MAX_APPROVAL_AGE && now.wall.since(approved) <= MAX_EVENT_APPROVAL_AGE
    }

    /// Checks that journaled replication state was actually observed.
    pub(super) fn check_evidence(&self, now: Now, evidence: &ReplicationEvidence) -> Result<(), Violation> {
        let failed_at = self.votes.database_failed_at(&self.settings, now.mono);
        // Synchronous commit counts only for a primary that is down.
        if evidence.synchronous {
            ensure(failed_at.is_some(), "S5", || {
                format!("a primary that is not down is handed down as such: {evidence:?}")
            })?;
            let waited = failed_at.is_some_and(|failed_at| self.votes.was_synchronous(&self.settings, failed_at));
            ensure(waited, "S5", || format!("commits are said to have waited, and nobody saw it: {evidence:?}"))?;
        }
        let measured = evidence.lag.is_none_or(|(at, lag)| self.votes.was_measured(now.mono_of(at), lag.time));
        ensure(measured, "S5", || format!("a lag is handed down that was never measured: {evidence:?}"))
    }

    fn check_loss(
        &self,
        now: Now,
        run: &RunId,
        purpose: &Purpose,
        settings: &ScenarioSettings,
        truth: GroundTruth,
    ) -> Result<(), Violation> {
        let Some(rpo) = settings.rpo.map(HumanDuration::get) else { return Ok(()) };
        let mut max_loss = rpo;
        if let Purpose::Approved { allow_data_loss: Some(allowed), .. } = purpose {
            let answer =
                self.decided_ledger.open_incident(&settings.name).and_then(|incident| incident.answered.as_ref());
            if answer.is_some_and(|answer| answer.loss_shown == LossShown::Unknown) {
                return Ok(());
            }
            max_loss = max_loss.max(*allowed);
        }
        let loss = self.votes.predicted_loss(&self.settings, now.mono);
        ensure(loss.is_some(), "S5", || format!("{run} started, and the lag was never measured"))?;
        ensure(loss <= Some(max_loss), "S5", || format!("{run} started with a loss of {loss:?} in sight"))?;
        // Also check the actual loss, excluding any part that a false alarm before the outage hid.
        let failed_at = self.votes.database_failed_at(&self.settings, now.mono);
        if let (Some(down_since), Some(failed_at)) = (truth.down_since, failed_at) {
            let hidden = down_since.since(failed_at);
            ensure(truth.loss <= max_loss + hidden, "S5", || format!("{run} really loses {:?}", truth.loss))?;
        }
        Ok(())
    }

    fn check_limits(&self, now: Now, run: &RunId, settings: &ScenarioSettings) -> Result<(), Violation> {
        // Only moves away from an outage count, and a broader scenario may finish what a narrower one started.
        let (service, wanted) = (&settings.service, settings.when.down_probes().len());
        let is_narrower = |run: &&RunLedger| {
            self.settings.scenario(&run.scenario).is_some_and(|other| other.when.down_probes().len() < wanted)
        };
        // A run that its precheck ended has moved nothing if it only sent a notification.
        let has_only_notified = |run: &&RunLedger| {
            matches!(run.abort, Some(Abort { compensate: false, .. }))
                && run.intended.iter().all(|index| run.plan.steps[*index].name.as_str().ends_with("tell"))
        };
        let counted_runs = || {
            let failovers =
                self.decided_ledger.runs.values().filter(|run| !run.intended.is_empty() && run.incident.is_some());
            failovers.filter(|run| !is_narrower(run) && !has_only_notified(run))
        };
        let service_runs = counted_runs().filter(|run| run.service == *service);
        let since = service_runs.filter_map(|run| self.run_ages.get(&run.id)?.1.map(|end| end.at(now.mono))).min();
        let cooled_down = since.is_none_or(|since| since >= self.settings.cool_down.get());
        ensure(cooled_down, "S10", || format!("{run} started within the cool-down, {since:?} after the last one"))?;
        // Simultaneous failures are one event, in which each service has at most one run.
        let service_runs = counted_runs().filter(|run| run.service == *service);
        let ages = service_runs.filter_map(|run| self.run_ages.get(&run.id)).map(|(start, _)| start.at(now.mono));
        let recent = ages.filter(|age| *age < self.settings.failover_window.get()).count();
        ensure(recent < self.settings.failover_limit as usize, "S10", || format!("{run} is one too many"))
    }
}
