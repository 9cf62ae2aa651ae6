//! Scenario evaluation: opens and closes incidents from verdicts, and acts on decisions.

use std::borrow::Cow;
use std::time::Duration;

use crate::decide::decider::Decider;
use crate::decide::guards::policy::startup_grace_guard;
use crate::detect::voting::quorum_loss::Outage;
use crate::journal::state::incident::Incident;
use crate::journal::state::run::RunLedger;
use crate::journal::writer::Journal;
use crate::model::{
    Decision, Entry, HoldReason, Importance, IncidentId, NoticeKind, Now, OnNoAnswer, ProbeName, RunResult,
    ScenarioSettings, Trigger, Truth,
};

/// Minimum time for which a condition must be unknown before an operator is notified, regardless of `confirm_for`.
const MIN_UNKNOWN_DURATION: Duration = Duration::from_secs(10);

/// A decision about an incident that is recorded in the journal.
pub(crate) struct RecordedDecision {
    pub(crate) incident: IncidentId,
    decision: Decision,
}

impl RecordedDecision {
    pub(crate) fn decision(&self) -> &Decision {
        &self.decision
    }
}

impl Decider {
    /// Applies the condition's current value and returns its truth.
    pub(crate) fn confirm(&mut self, now: Now, index: usize, scenario: &ScenarioSettings, outage: Outage) -> Truth {
        self.scenarios[index].confirm(now.mono, outage);
        if outage.truth == Truth::False {
            // A later outage is a new one and does not inherit this one's delay.
            self.journal.notices[index].failed_prechecks = 0;
        }
        self.notify_unknown(now, index, scenario);
        self.notify_flapping(now, index, scenario);
        outage.truth
    }

    /// Opens an incident if the condition is met. Returns the scenario's open incident unless it is ready to be closed.
    pub(crate) fn track_incident(
        &mut self,
        now: Now,
        index: usize,
        scenario: &ScenarioSettings,
        truth: Truth,
    ) -> Option<IncidentId> {
        if truth == Truth::True {
            self.close_after_failback(now, index, scenario);
            self.open_incident(now, index, scenario);
        }
        let incident = self.journal.ledger.open_incident(&scenario.name)?;
        (truth != Truth::False || self.journal.has_active_run(incident)).then(|| incident.id.clone())
    }

    /// Closes an incident whose failover has been failed back, so that it does not mask a new outage. Probes get time
    /// to rise first.
    fn close_after_failback(&mut self, now: Now, index: usize, scenario: &ScenarioSettings) {
        let ledger = &self.journal.ledger;
        let incident = ledger.open_incident(&scenario.name);
        let run = incident.and_then(|incident| ledger.runs.get(incident.run.as_ref().or(incident.left_by.as_ref())?));
        let is_reverted = |run: &RunLedger| {
            let has_moved = matches!(run.ended, Some((RunResult::Done, _))) && run.counts() && run.moves();
            has_moved && ledger.last_failover(&run.scenario).is_none()
        };
        if !run.is_some_and(is_reverted) {
            return;
        }
        let since = self.journal.times.since_run(&scenario.service, now.mono).unwrap_or_default();
        match scenario
            .confirm_for
            .get()
            .max(MIN_UNKNOWN_DURATION)
            .checked_sub(since)
            .filter(|remaining| !remaining.is_zero())
        {
            Some(remaining) => self.scenarios[index].wake = Some(now.mono + remaining),
            None => {
                let reason = "the service was brought back, and what is down now is a new outage".to_owned();
                self.journal.close_with_reason(now, index, scenario, reason);
            }
        }
    }

    /// Records evidence that later observations will not show, and reports two primaries. Returns the old primary if it
    /// has yet to be fenced.
    pub(crate) fn record_evidence(&mut self, now: Now, index: usize, scenario: &ScenarioSettings) -> Option<ProbeName> {
        self.record_replication(now, scenario);
        self.record_loss(now, scenario);
        self.record_extent(now, scenario);
        self.notify_two_primaries(now, index, scenario)
    }

    /// Decides on an incident and records the decision if it is new. Returns `None` if it cannot be recorded; the
    /// decision must then have no effect.
    pub(crate) fn decide_and_record(
        &mut self,
        now: Now,
        index: usize,
        scenario: &ScenarioSettings,
        id: IncidentId,
    ) -> Option<RecordedDecision> {
        let incident = &self.journal.ledger.incidents[&id];
        let (decision, wake) = self.decide(now, index, scenario, incident);
        let is_new = incident.decision.as_ref().map(decision_key) != Some(decision_key(&decision));
        let acts = !matches!(decision, Decision::Hold(_));
        let choice = (is_new && acts).then(|| self.choice(now, index, incident)).flatten();
        let outlook = (is_new && acts).then(|| self.outlook(now, scenario, &id));
        let state = &mut self.scenarios[index];
        state.wake = state.wake.into_iter().chain(wake).min();
        let entry = Entry::Decided { incident: id.clone(), decision: decision.clone(), choice, outlook };
        let is_recorded = !is_new || self.journal.commit(now, entry);
        is_recorded.then_some(RecordedDecision { incident: id, decision })
    }

    /// Notifies operators of a decision, or requests approval. Returns the run's trigger if the decision is to act.
    pub(crate) fn announce(
        &mut self,
        now: Now,
        index: usize,
        scenario: &ScenarioSettings,
        RecordedDecision { incident: id, decision }: &RecordedDecision,
    ) -> Option<Trigger> {
        match decision {
            Decision::Hold(reason) => {
                // Right after startup some probes have no result yet, which is not worth a page.
                let is_starting = matches!(reason, HoldReason::Inconclusive { .. })
                    && startup_grace_guard(&self.monitor, now).hold_reason.is_some();
                if reason.pages() && !is_starting {
                    let acts = self.journal.effective_mode(scenario) != crate::model::Mode::AlertOnly;
                    let subject = || {
                        let remedy = reason.remedy(id).filter(|_| acts).map(|remedy| format!(". {remedy}"));
                        format!("{} {} holds: {reason}{}", scenario.severity, scenario.name, remedy.unwrap_or_default())
                    };
                    self.journal.notify_once(now, index, id, (reason.name(), NoticeKind::Holding), subject);
                }
            }
            Decision::Alert => {
                let subject = || format!("{} {}: alert-only, it would act now", scenario.severity, scenario.name);
                self.journal.notify_once(now, index, id, ("alert", NoticeKind::WouldAct), subject);
            }
            Decision::AskApproval { until } => self.request_approval(now, index, scenario, id, *until),
            Decision::Act => {
                return Some(self.trigger(now, index, scenario, &self.journal.ledger.incidents[id]));
            }
        }
        None
    }

    /// Pages once if the condition has been unknown for too long. Nothing is done meanwhile.
    fn notify_unknown(&mut self, now: Now, index: usize, scenario: &ScenarioSettings) {
        let state = &mut self.scenarios[index];
        if state.truth != Truth::Unknown {
            state.unknown_since = None;
            self.journal.notices[index].is_unevaluable = false;
            return;
        }
        let since = *state.unknown_since.get_or_insert(now.mono);
        if self.journal.notices[index].is_unevaluable {
            return;
        }
        let at = since + scenario.confirm_for.get().max(MIN_UNKNOWN_DURATION);
        if now.mono < at {
            state.wake = Some(at);
            return;
        }
        self.journal.notices[index].is_unevaluable = true;
        let reason = self.monitor.describe_unknown(&scenario.when, now.mono);
        let subject = format!("cannot tell whether {} holds: {reason}; doing nothing", scenario.name);
        self.journal.notify(now, NoticeKind::Blind, Importance::Page, None, subject);
    }

    fn open_incident(&mut self, now: Now, index: usize, scenario: &ScenarioSettings) {
        if self.journal.ledger.open_incident(&scenario.name).is_some() {
            return;
        }
        let outage_start = self.monitor.outage_start(&scenario.when, now.mono).unwrap_or(now.mono);
        let extent = self.monitor.extent(&scenario.when, now.mono);
        let mut objectives = crate::decide::outlook::objectives(self.monitor.settings(), scenario);
        objectives.event = self.journal.regional_event(now, scenario, objectives.region.as_ref());
        let extent_note = extent.as_ref().map(|extent| format!("; {extent}")).unwrap_or_default();
        let entry = Entry::IncidentOpened {
            incident: self.journal.ledger.next_incident(now.wall),
            scenario: scenario.name.clone(),
            severity: scenario.severity.clone(),
            outage_start: now.wall_of(outage_start),
            votes: self.monitor.evidence(&scenario.when, now),
            replication: self.monitor.replication_evidence(scenario, now),
            extent,
            objectives: Some(objectives),
            declared: None,
        };
        if self.journal.commit(now, entry) {
            let incident = self.journal.ledger.open_incident(&scenario.name).cloned();
            let moved_note = incident.as_ref().and_then(|incident| incident.left_by.as_ref()).map(|run| {
                let service = &scenario.service;
                format!("; {service} was failed over by {run} and not brought back, so that this is no outage of it")
            });
            let serving_note = self.journal.serving_since(scenario).map(|run| {
                let failback = self.scenario(&run.scenario).and_then(|home| home.failback.as_ref());
                let failback = failback.map(|_| format!("; to move it back: `failoverd failback {}`", run.scenario));
                format!("; {} runs there since {}{}", scenario.service, run.id, failback.unwrap_or_default())
            });
            let moved_note = moved_note.or(serving_note).unwrap_or_default();
            let subject =
                format!("{} {}: {}{extent_note}{moved_note}", scenario.severity, scenario.name, scenario.when);
            if let Some(incident) = &incident {
                self.journal.stop_drill(now, &format!("incident {} of {} opened", incident.id, scenario.name));
            }
            let is_covered =
                incident.as_ref().is_some_and(|incident| self.better_scenario(now, index, incident).is_some());
            let importance = match is_covered {
                // The covering incident pages.
                true => Importance::Info,
                false => self.journal.unless_flapping(index, Importance::Page),
            };
            // An incident caused by a flapping probe creates no duties.
            if let (Some(incident), Importance::Page) = (&incident, importance) {
                self.journal.assign_duties(now, &scenario.severity, &incident.id);
            }
            self.journal.notify(now, NoticeKind::IncidentOpened, importance, incident.as_ref(), subject);
        }
    }

    /// Finds the open incidents whose scenario is no longer configured. Nothing else would close them.
    pub(crate) fn find_orphans(&mut self) {
        let open = self.journal.ledger.open_incidents();
        let orphans = open.filter(|incident| {
            incident.declared.is_none() && self.monitor.settings().scenario(&incident.scenario).is_none()
        });
        self.orphans = orphans.map(|incident| incident.id.clone()).collect();
    }

    pub(crate) fn close_orphans(&mut self, now: Now) {
        for id in std::mem::take(&mut self.orphans) {
            let run = self.journal.ledger.incidents.get(&id).and_then(|incident| incident.run.as_ref());
            if run.is_some_and(|run| self.journal.ledger.is_active(run)) {
                // Let its run finish first.
                self.orphans.push(id);
                continue;
            }
            let reason = "its scenario is not in the configuration any more".to_owned();
            if self.journal.commit(now, Entry::IncidentClosed { incident: id.clone(), why: reason.clone() }) {
                let incident = self.journal.ledger.incidents.get(&id).cloned();
                self.journal.notify(
                    now,
                    NoticeKind::IncidentClosed,
                    Importance::Info,
                    incident.as_ref(),
                    format!("{id}: {reason}"),
                );
                self.journal.close_public(now, &id);
            }
        }
    }

    fn trigger(&self, now: Now, index: usize, scenario: &ScenarioSettings, incident: &Incident) -> Trigger {
        match self.authorization(now, scenario, incident) {
            Some(authorization) => Trigger::Approved {
                by: authorization.by,
                allow_data_loss: authorization.allow_data_loss.map(crate::model::HumanDuration::get),
                without_quorum: self.no_quorum_reason(now, index, scenario),
            },
            _ if (self.journal.effective_mode(scenario) == crate::model::Mode::Approve
                || self.journal.has_approval_request(incident))
                && scenario.on_no_answer == OnNoAnswer::Failover =>
            {
                Trigger::NoAnswer
            }
            _ => Trigger::Automatic,
        }
    }

    /// Returns the reason that there is no quorum, if there is none.
    pub(crate) fn no_quorum_reason(&self, now: Now, index: usize, scenario: &ScenarioSettings) -> Option<String> {
        self.scenarios[index].lacks_quorum.then(|| self.monitor.describe_no_quorum(&scenario.when, now.mono))
    }
}

impl Journal {
    fn has_active_run(&self, incident: &Incident) -> bool {
        incident.run.as_ref().is_some_and(|run| self.ledger.is_active(run))
    }

    /// Closes the incident of a scenario whose condition is no longer met, once its run has finished.
    pub(crate) fn close_incident(&mut self, now: Now, index: usize, scenario: &ScenarioSettings) {
        if self.ledger.open_incident(&scenario.name).is_some() {
            self.close_with_reason(now, index, scenario, format!("it holds no longer: {}", scenario.when));
        }
    }

    fn close_with_reason(&mut self, now: Now, index: usize, scenario: &ScenarioSettings, reason: String) {
        let Some(incident) = self.ledger.open_incident(&scenario.name) else { return };
        if self.has_active_run(incident) {
            return;
        }
        let incident = incident.clone();
        if self.commit(now, Entry::IncidentClosed { incident: incident.id.clone(), why: reason }) {
            self.notices[index].reasons.clear();
            let subject = format!("{} {} is over", scenario.severity, scenario.name);
            self.notify(now, NoticeKind::IncidentClosed, Importance::Info, Some(&incident), subject);
            self.close_public(now, &incident.id);
        }
    }

    /// Notifies operators of a reason for not acting, once per reason and incident.
    fn notify_once(
        &mut self,
        now: Now,
        index: usize,
        incident: &IncidentId,
        (name, kind): (&'static str, NoticeKind),
        subject: impl FnOnce() -> String,
    ) {
        if self.notices[index].reasons.insert(Cow::Borrowed(name)) {
            let incident = self.ledger.incidents.get(incident).cloned();
            let importance = self.unless_flapping(index, Importance::Page);
            self.notify(now, kind, importance, incident.as_ref(), subject());
        }
    }
}

pub(crate) fn plan_name(scenario: &ScenarioSettings) -> &str {
    scenario.plan.as_ref().map_or("", crate::model::PlanName::as_str)
}

/// Returns the key that distinguishes a new decision. A changed deadline does not make a decision new.
fn decision_key(decision: &Decision) -> &'static str {
    match decision {
        Decision::Hold(reason) => reason.name(),
        Decision::Alert => "alert",
        Decision::AskApproval { .. } => "ask_approval",
        Decision::Act => "act",
    }
}
