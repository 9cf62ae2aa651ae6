//! The order of evaluation. Each stage uses the results of the one before it.

use std::sync::Arc;

use crate::decide::approval::request::send_due_requests;
use crate::decide::incident::{close_incident, close_orphans};
use crate::decide::one_way::location::serving_since;
use crate::decide::regions::stored::{Direction, reset_removed_regions};
use crate::decide::replication::role_sync::sync_roles;
use crate::engine::Engine;
use crate::engine::dependencies::Scope;
use crate::engine::probe_down::report_down_probes;
use crate::engine::scenario::{postpone, respond, track_direction, track_one_way};
use crate::model::indexes::ScenarioIndex;
use crate::model::{Now, ScenarioSettings, Truth};
use crate::notify::context::Emitter;
use crate::notify::due::send_due_notifications;
use crate::notify::tasks::remind_of_tasks;
use crate::run::budgets::check_budgets;
use crate::run::drills::schedule::run_scheduled_drills;
use crate::run::drive::{drive, resume_drill};
use crate::run::one_way::failback::fail_back_when_due;
use crate::run::pace::set_paces;
use crate::run::placement::paging::{note_other_pages, withdraw_overtaken_pages};
use crate::run::placement::schedule::run_scheduled_switchovers;
use crate::run::resize::supervise::{may_resize_proceed, supervise_resizes};
use crate::run::schedule::run_scheduled_plans;

/// Maximum number of further evaluations after changes of roles.
const MAX_PASSES: usize = 32;

/// Maximum number of times that one event drives the runs. The failover limit ends that loop; this guards against a bug.
const MAX_DRIVES: usize = 4;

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
        let (scope, seq) = (std::mem::take(&mut self.dirty), self.journal.ledger().seq);
        run_scheduled_switchovers(&mut self.run_context(), now);
        self.evaluate_until_stable(now, scope);
        run_scheduled_plans(&mut self.run_context(), now);
        run_scheduled_drills(&mut self.run_context(), now);
        self.drive_runs(now);
        if self.run_queued_moves(now) {
            self.evaluate(now);
            drive(&mut self.run_context(), now);
        }
        resume_drill(&mut self.run_context(), now);
        withdraw_overtaken_pages(&mut self.run_context(), now);
        note_other_pages(&mut self.run_context(), now);
        remind_of_tasks(&mut self.notify_context(), now);
        send_due_notifications(&mut self.notify_context(), now);
        check_budgets(&mut self.run_context(), now);
        self.check_visibility(now);
        set_paces(&mut self.run_context());
        sync_roles(&mut self.decide_context());
        // A record may concern any unit, such as one that waits for another service or for a shared limit.
        if self.journal.ledger().seq != seq {
            self.widen_scope(Scope::Unsettled);
        }
        self.await_results();
        self.wake = self.earliest_wake(now.mono);
    }

    /// Determines the units for which a result needs an evaluation although it changes no verdict. They include those
    /// whose condition is unknown, because a renewed vote or a responding anchor may resolve it.
    pub(super) fn await_results(&mut self) {
        let (ledger, decider) = (self.journal.ledger(), &self.decider);
        let states = ScenarioIndex::enumerate(decider.states());
        let in_doubt = states.filter(|(_, state)| state.truth != Truth::False).map(|(index, _)| index);
        let runs = self.runs.drivers().iter().filter_map(|driver| ledger.runs.get(&driver.run));
        self.readers.set_waiting(in_doubt.chain(runs.filter_map(|run| decider.scenario_index(&run.scenario))));
        self.readers.reported.clear();
    }

    /// Advances the active runs. A finished run changes the guards' results, so another run may start.
    fn drive_runs(&mut self, now: Now) {
        for _ in 0..MAX_DRIVES {
            if self.runs.drivers().is_empty() {
                break;
            }
            let has_ended = drive(&mut self.run_context(), now);
            if !(self.decider.take_roles_changed() || has_ended) {
                break;
            }
            self.evaluate(now);
        }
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
        if scope >= Scope::Affected || may_resize_proceed(&self.runs, self.journal.ledger(), now) {
            supervise_resizes(&mut self.run_context(), now);
        }
    }

    fn is_in_scope(&self, scope: Scope, index: ScenarioIndex, scenario: &ScenarioSettings) -> bool {
        // A watcher wakes when the journal says that its side serves, without any change of a verdict.
        let is_awake_watcher = || serving_since(self.journal.ledger(), scenario).is_some();
        let is_unsettled = !self.decider.state(index).is_settled;
        match scope {
            Scope::Reported => is_unsettled && self.readers.has_result(index),
            Scope::Unsettled => is_unsettled,
            Scope::Affected => is_unsettled || !self.dependencies.is_idle(index) || is_awake_watcher(),
            Scope::All => true,
        }
    }

    /// Evaluates the scenarios in `scope`. Evaluating the others would change nothing, and there may be thousands.
    fn evaluate_scope(&mut self, now: Now, scope: Scope) {
        // The next process decides. A shutdown is no reason to page.
        if self.status.is_shutting_down() {
            return;
        }
        let scope = self.begin_pass(now, scope);
        let cleared = self.evaluate_scenarios(now, scope);
        self.request_approvals(now);
        // Incidents close last. If an outage has grown into another scenario's, it is then reported as one outage, with
        // no resolution in between.
        self.close_cleared(now, scope, &cleared);
        self.report_probes_without_incident(now, scope);
    }

    /// Brings up to date what all scenarios read. Returns the scope, which a change of maintenance widens.
    fn begin_pass(&mut self, now: Now, scope: Scope) -> Scope {
        let is_maintenance_changed = self.notifier.maintenance.refresh(&self.settings, self.journal.ledger(), now);
        let scope = if is_maintenance_changed { Scope::All } else { scope };
        sync_roles(&mut self.decide_context());
        close_orphans(&mut self.decide_context(), now);
        if scope == Scope::All {
            reset_removed_regions(&mut self.decide_context(), now);
        }
        self.monitor.begin_evaluation(now.mono);
        self.decider.invalidate_caches();
        if scope >= Scope::Affected {
            self.dependencies.refresh(&self.monitor, now.mono);
        }
        scope
    }

    /// Tracks the outage of each scenario in `scope`, and responds to it. Returns those whose condition is not met.
    fn evaluate_scenarios(&mut self, now: Now, scope: Scope) -> Vec<ScenarioIndex> {
        let settings = Arc::clone(&self.settings);
        let (mut cleared, mut starts) = (Vec::new(), 0);
        for (index, scenario) in ScenarioIndex::enumerate(&settings.scenarios) {
            if !self.is_in_scope(scope, index, scenario) {
                continue;
            }
            self.scenario_evaluations += 1;
            self.dependencies.set_idle(index, false);
            let cx = &mut self.run_context();
            let tracked = match Direction::at(&settings, index) {
                Some(direction) => track_direction(cx, now, direction),
                None => track_one_way(cx, now, index, scenario),
            };
            if tracked.truth == Truth::False {
                cleared.push(index);
            }
            if tracked.incident.is_some() && starts >= MAX_STARTS_PER_PASS {
                postpone(cx, now, index);
            } else if respond(cx, now, index, scenario, tracked) {
                starts += 1;
            }
        }
        cleared
    }

    fn request_approvals(&mut self, now: Now) {
        // The requests cover the incidents that this pass has opened.
        self.decider.invalidate_caches();
        send_due_requests(&mut self.decide_context(), now);
    }

    /// Closes the incidents of the scenarios whose condition is not met, and starts the failbacks that are due. A
    /// scenario with nothing left to do becomes idle.
    fn close_cleared(&mut self, now: Now, scope: Scope, cleared: &[ScenarioIndex]) {
        let settings = Arc::clone(&self.settings);
        for &index in cleared {
            let scenario = &settings.scenarios[index];
            close_incident(&mut self.decide_context(), now, index, scenario);
            // Retry if the record could not be written.
            self.decider.state_mut(index).is_settled &= self.journal.ledger().open_incident(&scenario.name).is_none();
            let awaits_failback = fail_back_when_due(&mut self.run_context(), now, index, scenario);
            let state = self.decider.state(index);
            let is_idle = state.is_settled
                && !awaits_failback
                && (scenario.replication.is_empty() || (scenario.regions.is_some() && state.wake.is_none()));
            self.dependencies.set_idle(index, is_idle && scope >= Scope::Affected);
        }
    }

    /// Reports the probes that are down although no condition is met. Only a verdict or a timer makes that due.
    fn report_probes_without_incident(&mut self, now: Now, scope: Scope) {
        if scope >= Scope::Affected || self.wake.is_some_and(|wake| wake <= now.mono) {
            report_down_probes(&mut self.decide_context(), now);
        }
    }
}
