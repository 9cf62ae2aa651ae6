//! Derives where a service runs from the runs in the ledger.

use crate::journal::lookup::Group;
use crate::journal::state::incident::Incident;
use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::indexes::StepIndex;
use crate::model::sabotage::{Sabotage, is_broken};
use crate::model::{
    Adjustment, Applied, EffectKind, Hold, IncidentId, JournalEntry, Objectives, Phase, Plan, PolicyDecision,
    ProbeName, Purpose, Requester, RunId, RunKind, RunResult, ScenarioName, ServiceName, StepEnd, StepName, WallTime,
    Work,
};
use crate::plan::moves::{effect, includes_moves, interrupts, is_move, moves};

impl RunLedger {
    /// True for a run that makes the active region of its service the primary again.
    pub(crate) fn is_reinstatement(&self) -> bool {
        matches!(self.purpose, Purpose::Reinstate { .. }) || self.is_own_reinstatement()
    }

    /// True for such a run that the daemon has started by itself.
    pub(crate) fn is_own_reinstatement(&self) -> bool {
        matches!(self.purpose, Purpose::LiftFence | Purpose::RestoreTraffic)
    }

    pub(crate) fn is_scheduled(&self) -> bool {
        matches!(self.purpose, Purpose::Scheduled)
    }

    pub(crate) fn is_resize(&self) -> bool {
        matches!(self.purpose, Purpose::Resize)
    }

    pub(crate) fn is_failback(&self) -> bool {
        matches!(self.purpose, Purpose::Failback { .. })
    }

    pub(crate) fn is_switchover(&self) -> bool {
        self.is_planned_switchover() || self.is_outage_switchover()
    }

    /// True for a switchover that an operator or a schedule has started.
    pub(crate) fn is_planned_switchover(&self) -> bool {
        matches!(self.purpose, Purpose::Switchover { .. })
    }

    /// True for a switchover in the place of a failover, because only the application has failed.
    pub(crate) fn is_outage_switchover(&self) -> bool {
        self.kind == RunKind::Graceful && !self.purpose.is_manual()
    }

    /// True for such a switchover that could not finish. It leaves the outage to the failover.
    pub(crate) fn is_given_up_switchover(&self) -> bool {
        self.is_outage_switchover() && self.is_aborted_by_failure()
    }

    /// True if this run counts as the one run of its incident. Drills, runs that change an old primary or lift a fence,
    /// runs that a precheck ended before any change, and runs that gave way to another move do not count. A run that an
    /// operator aborted counts, so that it does not restart automatically.
    pub fn counts(&self) -> bool {
        let fences = matches!(self.purpose, Purpose::TwoPrimaries { .. }) || self.purpose.is_upkeep();
        let gave_way = self.is_given_up_switchover() || self.is_superseded();
        !self.is_drill()
            && !fences
            && !self.is_reinstatement()
            && (self.has_changes() || !self.is_abandoned())
            && !gave_way
    }

    pub(crate) fn is_reprotect(&self) -> bool {
        matches!(self.purpose, Purpose::Reprotect { .. })
    }

    pub(crate) fn is_reprotect_by_operator(&self) -> bool {
        matches!(self.purpose, Purpose::Reprotect { by: Requester::Operator { .. } })
    }

    /// Returns the change that the run makes, if it is a resize.
    pub(crate) fn resize(&self) -> Option<Adjustment> {
        if self.is_resize() { self.plan.steps.first()?.terms.adjustment() } else { None }
    }

    /// True if the run leaves this step to a resize.
    pub(crate) fn defers(&self, index: StepIndex) -> bool {
        !self.is_resize() && self.plan.steps[index].terms.adjustment().is_some_and(|step| step.change.is_deferred())
    }

    /// Returns the steps with which the run itself makes a change of size.
    pub(crate) fn sizing_steps(&self, sizing: &Adjustment) -> Vec<StepIndex> {
        let is_part = |index: &StepIndex| self.plan.steps[*index].terms.is_part_of(sizing) && !self.defers(*index);
        self.step_indexes().filter(is_part).collect()
    }

    /// True if a step of this change has been sent, and was seen to succeed.
    pub(crate) fn has_resized(&self, sizing: &Adjustment) -> bool {
        self.sizing_steps(sizing).into_iter().any(|index| self.steps[index].attempts > 0 && self.is_done(index))
    }

    /// True if a step of this change has been sent, and has not been undone.
    pub(crate) fn may_have_resized(&self, sizing: &Adjustment) -> bool {
        let mut steps = self.sizing_steps(sizing).into_iter().map(|index| &self.steps[index]);
        steps.any(|step| step.attempts > 0 && !matches!(step.state, StepState::Undone(Applied::Accepted { .. })))
    }

    /// True if a step waits for an operator.
    pub(crate) fn is_parked(&self) -> bool {
        self.steps.iter().any(|step| matches!(step.state, StepState::Parked { .. }))
    }

    /// True for a move away from an outage. Only these start the cool-down and count toward the limit (S10).
    pub(crate) fn is_failover(&self) -> bool {
        let is_move_away = self.incident.is_some() && !self.is_failback() && moves(&self.plan).next().is_some();
        self.counts() && (is_move_away || is_broken(Sabotage::EveryRunCounts))
    }

    /// True if the step's change is or may be in effect.
    pub(crate) fn may_have_changed(&self, index: StepIndex) -> bool {
        match &self.steps[index].state {
            StepState::Intended
            | StepState::Applied(Applied::Accepted { .. } | Applied::Unknown { .. })
            | StepState::Ended(StepEnd::Done { .. }) => true,
            StepState::Pending | StepState::Parked { .. } => self.steps[index].attempts > 0,
            StepState::Applied(Applied::Refused { .. })
            | StepState::Ended(_)
            | StepState::Undoing
            | StepState::Undone(_) => false,
        }
    }

    /// Returns the indexes of the steps with this effect.
    pub(crate) fn steps_with(&self, kind: EffectKind) -> impl Iterator<Item = StepIndex> {
        self.step_indexes().filter(move |index| effect(&self.plan.steps[*index]) == Some(kind))
    }

    /// Returns the indexes of the steps that promote a server at another address.
    pub(crate) fn promotions(&self) -> impl Iterator<Item = StepIndex> {
        self.steps_with(EffectKind::Promote).filter(|index| self.plan.steps[*index].work.action().is_some_and(is_move))
    }

    #[doc(hidden)]
    pub fn may_have_promoted(&self) -> bool {
        self.promotions().any(|index| self.may_have_changed(index))
    }

    /// True if a change of the traffic was accepted after the promotions. One before them only drains the old side.
    #[doc(hidden)]
    pub fn has_routed(&self) -> bool {
        let drains = crate::plan::moves::steps_before(&self.plan, EffectKind::Promote);
        self.steps_with(EffectKind::Route).filter(|step| !drains.contains(&self.plan.steps[*step].name)).any(|step| {
            self.is_done(step) || matches!(self.steps[step].state, StepState::Applied(Applied::Accepted { .. }))
        })
    }

    /// Returns the changes of the traffic that the router has accepted, and has yet to serve.
    pub(crate) fn routes_under_way(&self) -> impl Iterator<Item = &StepName> {
        let is_accepted =
            |step: &StepIndex| matches!(self.steps[*step].state, StepState::Applied(Applied::Accepted { .. }));
        self.steps_with(EffectKind::Route).filter(is_accepted).map(|step| &self.plan.steps[step].name)
    }

    /// True if an operator has skipped a change of the traffic. Nothing but a probe then shows where the clients are.
    pub(crate) fn has_skipped_route(&self) -> bool {
        self.steps_with(EffectKind::Route)
            .any(|step| matches!(self.steps[step].state, StepState::Ended(StepEnd::Skipped { .. })))
    }

    /// Returns how many attempts of the step the router has refused.
    pub(super) fn route_refusals(&self, index: StepIndex) -> u32 {
        self.refused_routes.iter().find(|(step, _)| *step == index).map_or(0, |(_, refusals)| *refusals)
    }

    /// True if a step that follows a promotion may have sent clients or workers to the promoted server. In a plan that
    /// has no step for the traffic, any call may do that.
    pub(crate) fn may_have_sent_writers(&self) -> bool {
        let has_route = self.steps_with(EffectKind::Route).next().is_some();
        let may_have_acted = |index: &StepIndex| match &self.plan.steps[*index].work {
            Work::Action(spec) => {
                let is_refused = matches!(self.steps[*index].state, StepState::Applied(Applied::Refused { .. }));
                // A router that refuses moves no client, however often it is asked. If that counted, the promotion's
                // own write could pass for a client's, and the healthy old side would stay fenced.
                let refusals = self.route_refusals(*index).max(is_refused.into());
                let was_sent = self.steps[*index].attempts > refusals || self.is_done(*index);
                was_sent
                    && match spec.effect {
                        EffectKind::Route | EffectKind::Scale => true,
                        EffectKind::Call => !has_route,
                        _ => false,
                    }
            }
            Work::Task { .. } => self.is_step_ready(*index),
            _ => false,
        };
        self.step_indexes().filter(may_have_acted).any(|index| {
            let before = crate::plan::ancestors(&self.plan, &self.plan.steps[index].name);
            self.promotions().any(|promotion| before.contains(&self.plan.steps[promotion].name))
        })
    }

    /// Returns the time at which the steps before this one had ended.
    pub(crate) fn ready_at(&self, index: StepIndex) -> WallTime {
        let before = self.plan.steps[index].after.iter().filter_map(|name| self.step_index(name));
        before.filter_map(|before| self.steps[before].changed).max().unwrap_or(self.started)
    }

    pub(crate) fn is_done(&self, index: StepIndex) -> bool {
        matches!(self.steps[index].state, StepState::Ended(StepEnd::Done { .. }))
    }

    /// True for a move between two healthy regions.
    pub(crate) fn is_planned(&self) -> bool {
        (self.kind == RunKind::Graceful && !self.is_outage_switchover()) || self.is_failback()
    }

    /// True if neither a scenario nor the plan sets an RTO. The run's `rto` is then only the plan's estimate.
    pub(crate) fn lacks_rto(&self) -> bool {
        self.scenario.as_str() == self.plan.name.as_str()
            && self.plan.rto.is_none()
            && self.rto.get() == crate::plan::critical_path(&self.plan, |step| step.estimate.get()).total
    }

    /// True if the run's time counts against an RTO: in an outage, in a drill, or if its plan has one of its own.
    pub(crate) fn is_timed(&self) -> bool {
        !self.lacks_rto() && (self.has_outage() || self.is_drill() || self.plan.rto == Some(self.rto))
    }

    /// True if the run responds to an outage.
    pub(crate) fn has_outage(&self) -> bool {
        match self.purpose {
            Purpose::Automatic | Purpose::Approved { .. } | Purpose::NoAnswer => true,
            Purpose::Manual { .. } | Purpose::Reinstate { .. } | Purpose::LiftFence | Purpose::Scheduled => {
                self.incident.is_some() || self.outage_start < self.started
            }
            Purpose::Failback { .. }
            | Purpose::TwoPrimaries { .. }
            | Purpose::Drill { .. }
            | Purpose::Switchover { .. }
            | Purpose::Reprotect { .. }
            | Purpose::RestoreTraffic
            | Purpose::Resize => false,
        }
    }

    /// Returns the time at which the run began to take the service from its old region.
    pub(crate) fn interrupted_at(&self) -> Option<WallTime> {
        let changed = self.step_indexes().filter(|step| self.may_have_changed(*step));
        changed.filter(|step| interrupts(&self.plan, &self.plan.steps[*step])).map(|step| self.ready_at(step)).min()
    }

    /// True while clients wait for the run: it is to end an outage, or the interruption of its own move.
    pub(crate) fn restores_service(&self) -> bool {
        let is_awaited_move = || {
            self.counts()
                && moves(&self.plan).next().is_some()
                && (self.has_outage() || self.has_begun_move() || self.interrupted_at().is_some())
        };
        self.abort.is_none() && !self.is_recovered() && (self.is_reinstatement() || is_awaited_move())
    }

    /// Returns the number of attempts of a stopped step that the daemon will try again, if its last try was a single
    /// call. A step that has run out of time has usually made many.
    pub(crate) fn refusals(&self, index: StepIndex) -> Option<u32> {
        let step = &self.steps[index];
        (self.recheck_phase(index) == Some(Phase::Observe) && step.attempts == step.forgiven + 1)
            .then_some(step.attempts)
    }

    /// True once a fence, a promotion or a traffic change may have taken effect.
    pub(crate) fn has_begun_move(&self) -> bool {
        let effects = [EffectKind::Fence, EffectKind::Promote, EffectKind::Route];
        effects.into_iter().flat_map(|effect| self.steps_with(effect)).any(|index| self.may_have_changed(index))
    }
}

impl Ledger {
    /// Returns the newest failover of this scenario, unless the service has failed back since.
    pub(crate) fn last_failover(&self, scenario: &ScenarioName) -> Option<&RunLedger> {
        Some(&self.runs[self.index.last_move(scenario)?]).filter(|newest| !newest.is_failback())
    }

    /// Returns the newest failover or failback of each scenario of a service.
    pub(crate) fn last_moves_of<'a>(&'a self, service: &'a ServiceName) -> impl Iterator<Item = &'a RunLedger> {
        let moves = self.lookup().movers(service).filter_map(|scenario| self.index.last_move(scenario));
        moves.map(|run| &self.runs[run]).filter(move |run| run.service == *service)
    }

    /// True if a run of this scenario would finish a move that a narrower scenario of the service started: it watches
    /// more probes, or its plan makes more moves. `probes` are the probes of its condition.
    pub(crate) fn finishes_move(
        &self,
        service: &ServiceName,
        scenario: &ScenarioName,
        plan: &Plan,
        probes: &[&ProbeName],
    ) -> bool {
        let Some(first) = self.index.newest_failover(service).map(|run| &self.runs[run]) else { return false };
        let in_effect = self.last_failover(&first.scenario).is_some_and(|newest| newest.id == first.id);
        if !in_effect || self.last_failover(scenario).is_some() {
            return false;
        }
        let was_watched = |probe: &&ProbeName| first.votes.iter().any(|vote| vote.probe == **probe);
        let watches_more =
            first.votes.iter().all(|vote| probes.contains(&&vote.probe)) && !probes.iter().all(was_watched);
        watches_more || (includes_moves(plan, &first.plan) && !includes_moves(&first.plan, plan))
    }

    /// Returns the other scenarios whose failovers this failback also reverts.
    pub(crate) fn also_reverted(&self, run: &RunId, entry: &JournalEntry) -> Vec<ScenarioName> {
        let is_success = matches!(entry, JournalEntry::RunEnded { result: RunResult::Done, .. });
        let failback = self.runs.get(run).filter(|run| is_success && run.is_failback());
        let Some(failover) = failback.and_then(|run| self.last_failover(&run.scenario)) else { return Vec::new() };
        let others =
            self.last_moves_of(&failover.service).filter(|other| other.id != failover.id && !other.is_failback());
        others.filter(|other| includes_moves(&failover.plan, &other.plan)).map(|other| other.scenario.clone()).collect()
    }

    /// Ends the downtime of the service's other incidents in a region once a run has routed traffic out of that region.
    pub(crate) fn end_downtime_after_run(&mut self, run: &RunId) {
        let run = &self.runs[run];
        let objectives = run.incident.as_ref().and_then(|id| self.incidents.get(id)?.objectives.as_ref());
        let (Some(recovered_at), Some(objectives), true) = (run.service_restored_at(), objectives, run.reroutes())
        else {
            return;
        };
        let is_evacuated = |other: &&Incident| {
            let same_location = |other_objectives: &Objectives| {
                other_objectives.service == objectives.service && other_objectives.region == objectives.region
            };
            other.run.is_none()
                && other.outage_start <= run.started
                && other.objectives.as_ref().is_some_and(same_location)
        };
        let of_service = self.open_in(&Group::Service(Some(objectives.service.clone())));
        let evacuated: Vec<IncidentId> = of_service.filter(is_evacuated).map(|other| other.id.clone()).collect();
        evacuated.iter().for_each(|incident| self.end_downtime(incident, recovered_at));
    }

    /// Ends the downtime of an incident that is covered by a recovered scenario.
    pub(crate) fn end_covered_downtime(&mut self, entry: &JournalEntry) {
        let JournalEntry::Decided {
            incident, decision: PolicyDecision::Hold(Hold::ExplainedBy { scenario, .. }), ..
        } = entry
        else {
            return;
        };
        let run = self.open_incident(scenario).and_then(|covering| self.runs.get(covering.run.as_ref()?));
        if let Some(recovered_at) = run.and_then(RunLedger::service_restored_at) {
            self.end_downtime(incident, recovered_at);
        }
    }

    fn end_downtime(&mut self, incident: &IncidentId, at: WallTime) {
        if let Some(incident) = self.incidents.get_mut(incident) {
            incident.recovered_by_other.get_or_insert(at.max(incident.outage_start));
        }
    }
}
