//! The order of evaluation. Each stage uses the results of the one before it.

use std::sync::Arc;
use std::time::Duration;

use crate::decide::approval::request::send_due_requests;
use crate::decide::confirm::{confirm, confirm_silently};
use crate::decide::decision::{RecordedDecision, announce, decide_and_record};
use crate::decide::incident::{close_incident, close_orphans, record_evidence, track_incident};
use crate::decide::new_side::{evaluate_condition, is_dormant};
use crate::decide::placement::observe::control::adopt_scenario_epoch;
use crate::decide::placement::observe::parts::is_application_excused;
use crate::decide::regions::stored::{Direction, reset_removed_regions};
use crate::decide::regions::target::is_left_to_other;
use crate::decide::replication::role_sync::sync_roles;
use crate::decide::state::ScenarioState;
use crate::engine::Engine;
use crate::engine::commands::failback::{fail_back_when_due, fence_returned};
use crate::engine::dependencies::Scope;
use crate::engine::probe_down::{report_down_probes, track_down_probes};
use crate::model::indexes::ScenarioIndex;
use crate::model::{Hold, Now, PolicyDecision, ScenarioSettings, Truth};
use crate::notify::context::Emitter;
use crate::notify::due::send_due_notifications;
use crate::notify::tasks::remind_of_tasks;
use crate::run::budgets::check_budgets;
use crate::run::drain::give_way_to_drain;
use crate::run::drills::schedule::run_scheduled_drills;
use crate::run::drive::{drive, resume_drill};
use crate::run::pace::set_paces;
use crate::run::placement::schedule::run_scheduled_switchovers;
use crate::run::placement::supervise::supervise;
use crate::run::resize::supervise::{may_resize_proceed, supervise_resizes};
use crate::run::schedule::run_scheduled_plans;
use crate::run::start::start_run;

/// Maximum number of further evaluations after changes of roles.
const MAX_PASSES: usize = 32;

/// Maximum number of runs that one pass starts; the others follow in the next evaluation. A run's precheck is timed
/// from the start of the evaluation, but its probes start only at the end.
const MAX_STARTS_PER_PASS: usize = 1_000;

impl Engine {
    /// Evaluates the scenarios, drives the runs and sends due notifications, based on the current state.
    pub(crate) fn reconcile(&mut self, now: Now) {
        self.runs.invalidate_index();
        if self.status.is_follower() {
            return self.evaluate_as_follower(now);
        }
        self.monitor.expire_tilt(now.mono);
        // Any event may come before the tick of an expired timer, which is forgotten at the end of this evaluation.
        self.mark_affected(self.wake.is_some_and(|wake| wake <= now.mono));
        let scope = std::mem::take(&mut self.dirty);
        run_scheduled_switchovers(&mut self.run_context(), now);
        self.evaluate_until_stable(now, scope);
        run_scheduled_plans(&mut self.run_context(), now);
        run_scheduled_drills(&mut self.run_context(), now);
        // A finished run changes the guards' results, so another run may start. The failover limit ends the loop; the
        // bound guards against a bug.
        for _ in 0..4 {
            if self.runs.drivers().is_empty() {
                break;
            }
            let has_ended = drive(&mut self.run_context(), now);
            if !(self.decider.take_roles_changed() || has_ended) {
                break;
            }
            self.evaluate(now);
        }
        if self.run_queued_moves(now) {
            self.evaluate(now);
            drive(&mut self.run_context(), now);
        }
        resume_drill(&mut self.run_context(), now);
        remind_of_tasks(&mut self.notify_context(), now);
        send_due_notifications(&mut self.notify_context(), now);
        check_budgets(&mut self.run_context(), now);
        self.check_visibility(now);
        set_paces(&mut self.run_context());
        sync_roles(&mut self.decide_context());
        self.needs_every_observation =
            !self.runs.drivers().is_empty() || self.decider.states().iter().any(ScenarioState::needs_every_observation);
        self.wake = self.earliest_wake(now.mono);
    }

    /// Evaluates every scenario, most severe first, because acting on one affects what the next may do.
    pub(crate) fn evaluate(&mut self, now: Now) {
        self.evaluate_until_stable(now, Scope::All);
    }

    /// Evaluates again after each change of roles, which wakes other scenarios. A cancelled switchover may cancel a
    /// chain of dependents, one in each pass. The bound guards against a bug.
    fn evaluate_until_stable(&mut self, now: Now, scope: Scope) {
        let scope = if self.decider.take_roles_changed() { Scope::All } else { scope };
        self.evaluate_scope(now, scope);
        for _ in 0..MAX_PASSES {
            if !self.decider.take_roles_changed() {
                break;
            }
            self.evaluate_scope(now, Scope::All);
        }
        if scope != Scope::Unsettled || may_resize_proceed(&self.runs, self.journal.ledger(), now) {
            supervise_resizes(&mut self.run_context(), now);
        }
    }

    fn is_in_scope(&self, scope: Scope, index: ScenarioIndex, scenario: &ScenarioSettings) -> bool {
        // A watcher wakes when the journal says that its side serves, without any change of a verdict.
        let is_awake_watcher = || scenario.watches_after.is_some() && !is_dormant(self.journal.ledger(), scenario);
        match scope {
            _ if !self.decider.state(index).is_settled => true,
            Scope::Unsettled => false,
            Scope::Affected => !self.dependencies.is_idle(index) || is_awake_watcher(),
            Scope::All => true,
        }
    }

    /// Evaluates the scenarios in `scope`. Evaluating the others would change nothing, and there may be thousands.
    fn evaluate_scope(&mut self, now: Now, scope: Scope) {
        // The next process decides. A shutdown is no reason to page.
        if self.status.is_shutting_down() {
            return;
        }
        let is_maintenance_changed = self.notifier.maintenance.refresh(&self.settings, self.journal.ledger(), now);
        let scope = if is_maintenance_changed { Scope::All } else { scope };
        sync_roles(&mut self.decide_context());
        close_orphans(&mut self.decide_context(), now);
        if scope == Scope::All {
            reset_removed_regions(&mut self.decide_context(), now);
        }
        self.monitor.begin_evaluation(now.mono);
        self.decider.invalidate_caches();
        let is_refreshed = scope != Scope::Unsettled;
        if is_refreshed {
            self.dependencies.refresh(&self.monitor, now.mono);
        }
        let settings = Arc::clone(&self.settings);
        let (mut cleared, mut starts) = (Vec::new(), 0);
        for (index, scenario) in ScenarioIndex::enumerate(&settings.scenarios) {
            if !self.is_in_scope(scope, index, scenario) {
                continue;
            }
            self.scenario_evaluations += 1;
            self.dependencies.set_idle(index, false);
            // 1. Evaluate the condition and its quorum.
            let outage = evaluate_condition(self.inputs(), now, scenario);
            // 2. Track how long it has been met. Notify if it is unknown or flapping.
            let direction = Direction::at(&settings, index);
            let truth =
                match direction.filter(|direction| is_left_to_other(self.inputs(), now, *direction, outage.truth)) {
                    Some(_) => confirm_silently(&mut self.decide_context(), now, index, scenario, outage),
                    None => confirm(&mut self.decide_context(), now, index, scenario, outage),
                };
            // Reconcile the roles of a service with several regions. This may pass its incident to another scenario.
            let is_supervised = match direction {
                Some(direction) => supervise(&mut self.run_context(), now, direction),
                None => give_way_to_drain(&mut self.run_context(), now, index),
            };
            let is_owner = direction.is_none_or(|direction| {
                direction.is_active(self.journal.ledger()) && !is_left_to_other(self.inputs(), now, direction, truth)
            });
            // 3. Open or look up the outage's incident.
            let incident =
                is_owner.then(|| track_incident(&mut self.decide_context(), now, index, scenario, truth)).flatten();
            // The probes of a standby region serve no customers.
            let is_excused =
                direction.is_some_and(|direction| is_owner && is_application_excused(self.inputs(), now, direction));
            if is_excused && truth == Truth::False {
                self.decider.state_mut(index).silenced_until = Some(now.mono);
            }
            let watched = if is_owner && !is_excused { truth } else { Truth::True };
            track_down_probes(&mut self.decide_context(), now, index, scenario, watched);
            if truth == Truth::False {
                cleared.push(index);
            }
            if direction.is_none() {
                adopt_scenario_epoch(&mut self.decide_context(), now, scenario);
            }
            // 4. Record what cannot be observed later: replication, loss, extent, two primaries.
            if let Some(old) = record_evidence(&mut self.decide_context(), now, index, scenario)
                && direction.is_none()
            {
                fence_returned(&mut self.run_context(), now, index, scenario, old);
            }
            if incident.is_some() && starts >= MAX_STARTS_PER_PASS {
                let state = self.decider.state_mut(index);
                (state.is_settled, state.wake) = (false, Some(now.mono + Duration::from_millis(1)));
                continue;
            }
            // 5. Decide on the incident, and record the decision if it is new.
            let decided =
                incident.and_then(|id| decide_and_record(&mut self.decide_context(), now, index, scenario, id));
            // Flapping ends on a timer, and its end must be reported.
            let is_flapping = self.notifier.scenario(index).is_flapping;
            self.decider.state_mut(index).is_settled = !is_flapping
                && !is_supervised
                && (is_settled(scenario, truth, decided.as_ref()) || is_dormant(self.journal.ledger(), scenario));
            let Some(decided) = decided else { continue };
            // 6. Notify, request approval, or start the run.
            if let Some(trigger) = announce(&mut self.decide_context(), now, index, scenario, &decided) {
                let incident = self.journal.ledger().incidents[&decided.incident].clone();
                start_run(&mut self.run_context(), now, scenario, Some(&incident), trigger);
                starts += 1;
            }
        }
        // The requests cover the incidents that this pass has opened.
        self.decider.invalidate_caches();
        send_due_requests(&mut self.decide_context(), now);
        // 7. Close incidents last. If an outage has grown into another scenario's, it is then reported as one outage,
        //    with no resolution in between.
        for index in cleared {
            let scenario = &settings.scenarios[index];
            close_incident(&mut self.decide_context(), now, index, scenario);
            // Retry if the record could not be written.
            self.decider.state_mut(index).is_settled &= self.journal.ledger().open_incident(&scenario.name).is_none();
            let awaits_failback = fail_back_when_due(&mut self.run_context(), now, index, scenario);
            let state = self.decider.state(index);
            let is_idle = state.is_settled
                && !awaits_failback
                && (scenario.replication.is_empty() || (scenario.regions.is_some() && state.wake.is_none()));
            self.dependencies.set_idle(index, is_idle && is_refreshed);
        }
        // 8. Report probes that are down without an incident.
        if is_refreshed || self.wake.is_some_and(|wake| wake <= now.mono) {
            report_down_probes(&mut self.decide_context(), now);
        }
    }
}

/// True if the scenario only waits for an event: a verdict, an operator, a timer or the end of its run. With
/// replication, every observation may matter, unless its service is supervised and at rest.
fn is_settled(scenario: &ScenarioSettings, truth: Truth, decided: Option<&RecordedDecision>) -> bool {
    let has_run = |decided: &RecordedDecision| {
        matches!(decided.decision(), PolicyDecision::Hold(Hold::RunActive { .. } | Hold::AlreadyRun { .. }))
    };
    let is_waiting = match truth {
        Truth::False => decided.is_none(),
        Truth::True => decided.is_some_and(has_run),
        Truth::Unknown => false,
    };
    is_waiting && (scenario.replication.is_empty() || (scenario.regions.is_some() && truth == Truth::False))
}
