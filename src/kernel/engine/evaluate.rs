//! The order of evaluation. Each stage uses the results of the one before it.

use std::sync::Arc;

use crate::decide::scenario::RecordedDecision;
use crate::decide::state::ScenarioState;
use crate::engine::Engine;
use crate::model::{Decision, HoldReason, Now, ScenarioSettings, Truth};

impl Engine {
    /// Evaluates the scenarios, drives the runs and sends due notifications, based on the current state.
    pub(crate) fn reconcile(&mut self, now: Now) {
        if self.decider.journal.is_follower() {
            return self.evaluate_as_follower(now);
        }
        self.decider.monitor.expire_tilt(now.mono);
        let is_dirty = std::mem::take(&mut self.dirty);
        self.evaluate_matching(now, |state| is_dirty || !state.is_settled);
        self.runs.run_scheduled_drills(&mut self.decider, now);
        // A finished run changes the guards' results, so another run may start. The failover limit ends the loop; the
        // bound guards against a bug.
        for _ in 0..4 {
            if self.runs.drivers.is_empty() {
                break;
            }
            let has_ended = self.runs.drive(&mut self.decider, now);
            if !has_ended {
                break;
            }
            self.evaluate(now);
        }
        self.runs.resume_drill(&mut self.decider, now);
        self.decider.journal.remind_of_tasks(now);
        self.decider.journal.send_due_notifications(now);
        self.runs.check_budgets(&mut self.decider, now);
        self.check_visibility(now);
        self.runs.set_paces(&mut self.decider);
        self.decider.sync_roles();
        self.needs_every_observation =
            !self.runs.drivers.is_empty() || self.decider.scenarios.iter().any(ScenarioState::needs_every_observation);
        self.wake = self.earliest_wake(now.mono);
    }

    /// Evaluates every scenario, most severe first, because acting on one affects what the next may do.
    pub(crate) fn evaluate(&mut self, now: Now) {
        self.evaluate_matching(now, |_| true);
    }

    /// Evaluates the scenarios that match `filter`. Renewed votes and call outcomes do not affect a settled scenario,
    /// and evaluating thousands of them many times a second would be wasted.
    fn evaluate_matching(&mut self, now: Now, filter: impl Fn(&ScenarioState) -> bool) {
        // The next process decides. A shutdown is no reason to page.
        if self.decider.journal.shutting_down {
            return;
        }
        self.decider.sync_roles();
        self.decider.close_orphans(now);
        self.decider.monitor.begin_evaluation(now.mono);
        let settings = Arc::clone(self.decider.monitor.settings());
        let mut cleared = Vec::new();
        for (index, scenario) in settings.scenarios.iter().enumerate() {
            if !filter(&self.decider.scenarios[index]) {
                continue;
            }
            // 1. Evaluate the condition and its quorum.
            let outage = self.decider.evaluate_condition(now, scenario);
            // 2. Track how long it has been met. Notify if it is unknown or flapping.
            let truth = self.decider.confirm(now, index, scenario, outage);
            // 3. Open or look up the outage's incident.
            let incident = self.decider.track_incident(now, index, scenario, truth);
            if truth == Truth::False {
                cleared.push(index);
            }
            // 4. Record what cannot be observed later: replication, loss, extent, two primaries.
            if let Some(old) = self.decider.record_evidence(now, index, scenario) {
                self.fence_returned(now, index, scenario, old);
            }
            // 5. Decide on the incident, and record the decision if it is new.
            let decided = incident.and_then(|id| self.decider.decide_and_record(now, index, scenario, id));
            // Flapping ends on a timer, and its end must be reported.
            let is_flapping = self.decider.journal.notices[index].is_flapping;
            self.decider.scenarios[index].is_settled =
                !is_flapping && (is_settled(scenario, truth, decided.as_ref()) || self.decider.is_dormant(scenario));
            let Some(decided) = decided else { continue };
            // 6. Notify, request approval, or start the run.
            if let Some(trigger) = self.decider.announce(now, index, scenario, &decided) {
                let incident = self.decider.journal.ledger.incidents[&decided.incident].clone();
                self.runs.start_run(&mut self.decider, now, scenario, Some(&incident), trigger);
            }
        }
        // 7. Close incidents last. If an outage has grown into another scenario's, it is then reported as one outage,
        //    with no resolution in between.
        for index in cleared {
            let scenario = &settings.scenarios[index];
            self.decider.journal.close_incident(now, index, scenario);
            // Retry if the record could not be written.
            self.decider.scenarios[index].is_settled &=
                self.decider.journal.ledger.open_incident(&scenario.name).is_none();
        }
    }
}

/// True if the scenario only waits for an event: a verdict, an operator, a timer or the end of its run. With
/// replication, every observation may matter.
fn is_settled(scenario: &ScenarioSettings, truth: Truth, decided: Option<&RecordedDecision>) -> bool {
    let has_run = |decided: &RecordedDecision| {
        matches!(decided.decision(), Decision::Hold(HoldReason::RunActive { .. } | HoldReason::AlreadyRun { .. }))
    };
    let is_waiting = match truth {
        Truth::False => decided.is_none(),
        Truth::True => decided.is_some_and(has_run),
        Truth::Unknown => false,
    };
    is_waiting && scenario.replication.is_empty()
}
