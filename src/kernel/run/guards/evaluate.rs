//! The guards of an active run (S16): objections to continuing, at a gate or between gates.

use std::borrow::Cow;
use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::guards::evaluate::control_guard;
use crate::decide::guards::guard::GuardContext;
use crate::decide::one_way::failback::failback_scenario;
use crate::decide::placement::observe::evidence::unanswered_names;
use crate::decide::placement::observe::fences::is_target_cut_off;
use crate::decide::placement::observe::lost_primary::fails_for_lost_primary;
use crate::decide::placement::observe::servers::foreign_record;
use crate::decide::policy::effective_mode;
use crate::decide::regions::parts::scenario_of_run;
use crate::decide::regions::stored::Direction;
use crate::detect::detector::Detector;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::indexes::StepIndex;
use crate::model::sabotage::{Harm, Sabotage, is_broken, is_caused};
use crate::model::{
    Condition, EffectKind, ExpectedState, Gate, GuardStop, Health, HumanDuration, Mode, MonoTime, Now, ProbeName,
    Purpose, Role, ScenarioSettings, StopReason, Subject, Truth,
};
use crate::plan::application::required_application;
use crate::plan::fall_budget;
use crate::plan::moves::may_prepare_target;
use crate::wording::hazards::Hazard;

/// Minimum time that an objection must last before it stops the run.
const MIN_GRACE: Duration = Duration::from_secs(5);

/// The reason that the guards are being evaluated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CheckContext {
    /// The step reached its gate at this time.
    AtGate(MonoTime),
    /// The step has not started yet.
    Between,
    /// The step was stopped for this reason, and may resume.
    Stopped(StopReason),
}

/// A guard's reason not to continue.
#[derive(Clone, Debug)]
pub(crate) struct Objection {
    pub(crate) stop: GuardStop,
    pub(crate) hazard: Hazard,
    /// The time that the objection must last before the run stops.
    pub(crate) grace: Duration,
    /// For a loss of writes: the time at which the last of the old primaries that have them came back.
    pub(crate) last_return: Option<MonoTime>,
}

/// One evaluation of a run's guards, for one step.
pub(crate) struct RunGuards<'a> {
    pub(crate) inputs: Inputs<'a>,
    pub(crate) run: &'a RunLedger,
    /// The scenario, with its pairs in the direction of the run: `standby` is the target.
    pub(crate) scenario: Cow<'a, ScenarioSettings>,
    pub(crate) step: StepIndex,
    pub(crate) gate: Gate,
    pub(crate) now: Now,
}

impl<'a> RunGuards<'a> {
    /// Returns `None` for a run that no scenario guards: one that moves no service, or a plan without a scenario.
    pub(crate) fn new(inputs: Inputs<'a>, now: Now, run: &'a RunLedger, step: StepIndex, gate: Gate) -> Option<Self> {
        if matches!(run.purpose, Purpose::Drill { .. } | Purpose::TwoPrimaries { .. })
            || run.purpose.is_upkeep()
            || run.is_reinstatement()
        {
            return None;
        }
        let scenario = inputs.decider.scenario(&run.scenario)?;
        let scenario = if run.is_failback() {
            Cow::Owned(failback_scenario(inputs.monitor, scenario))
        } else {
            scenario_of_run(inputs.settings, scenario, Some(run))
        };
        Some(Self { inputs, run, scenario, step, gate, now })
    }

    /// Returns the first objection that no operator has overruled.
    pub(crate) fn objection(&self, context: CheckContext) -> Option<Objection> {
        let guards: [&dyn Fn() -> Option<Objection>; 7] = [
            &|| self.stood_down(),
            &|| self.foreign_record(),
            &|| self.condition_cleared(context),
            &|| self.data_loss(context),
            &|| self.promoted_earlier(),
            &|| self.target_down(context),
            &|| self.failed_fence(context),
        ];
        guards.into_iter().filter_map(|guard| guard()).find(|objection| !self.is_accepted(objection))
    }

    pub(super) fn is_accepted(&self, objection: &Objection) -> bool {
        self.is_overruled(objection.stop.reason) && !self.exceeds_approval(objection)
    }

    pub(crate) fn is_overruled(&self, reason: StopReason) -> bool {
        // Accepting a failed fence does not accept the writes that the old primary acknowledges afterwards.
        let has_expired = |stop: &GuardStop| {
            reason == StopReason::StrandedWrites && stop.gate == Gate::BeforePromotion && self.gate != stop.gate
        };
        self.run.accepted.iter().any(|stop| stop.reason == reason && !has_expired(stop))
    }

    /// Returns the probes that the guards read.
    pub(crate) fn probes(&self) -> Vec<ProbeName> {
        let pairs = self.scenario.replication.iter().flat_map(|pair| pair.primary.iter().chain([&pair.standby]));
        let required = self.scenario.requires.iter().flat_map(Condition::subjects).map(|subject| &subject.probe);
        let mut probes = self.scenario.when.down_probes();
        probes.extend(pairs.chain(required).cloned());
        if self.gate == Gate::BeforeTraffic {
            probes.extend(self.primaries_of_unit());
        }
        probes.sort_unstable();
        probes.dedup();
        probes
    }

    /// Returns the probes of other services by which the loss is judged: the lead's, or for a lead its members'. If they
    /// were older than this run's own, the traffic could leave a region that has just returned with newer writes.
    fn primaries_of_unit(&self) -> Vec<ProbeName> {
        let inputs = self.inputs;
        let others: Vec<&ScenarioSettings> = match inputs.ledger.lead_of(self.run) {
            Some(lead) => inputs.decider.scenario(&lead.scenario).into_iter().collect(),
            None => {
                let own = Direction::named(inputs.settings, inputs, &self.run.scenario).into_iter();
                own.flat_map(|own| own.members_with_other_databases(inputs)).map(|member| member.scenario).collect()
            }
        };
        others.iter().flat_map(|other| &other.replication).filter_map(|pair| pair.primary.clone()).collect()
    }

    /// Returns a grace period long enough for a probe in doubt to fall or recover.
    pub(crate) fn grace(&self) -> Duration {
        let probes = self.probes();
        let budgets =
            probes.iter().filter_map(|probe| self.detector(probe)).map(|detector| fall_budget(&detector.settings));
        budgets.fold(MIN_GRACE, Duration::max)
    }

    pub(crate) fn detector(&self, probe: &ProbeName) -> Option<&'a Detector> {
        self.inputs.monitor.detector(probe)
    }

    pub(crate) fn new_objection(&self, reason: StopReason, hazard: Hazard) -> Objection {
        Objection {
            stop: GuardStop { gate: self.gate, reason, loss: None },
            hazard,
            grace: self.grace(),
            last_return: None,
        }
    }

    /// True if an unfinished step before the move may repair the target.
    pub(crate) fn may_prepare_target(&self, effects: &[EffectKind]) -> bool {
        may_prepare_target(&self.run.plan, effects, |index| !self.run.steps[index].is_finished())
    }

    /// Objects to the first fence, promotion or traffic change of a run that would no longer be admitted. After that,
    /// stopping would leave the service between two regions.
    fn stood_down(&self) -> Option<Objection> {
        let Self { inputs, now, run, .. } = *self;
        if run.has_begun_move() || self.gate == Gate::AfterPromotion || inputs.ledger.lead_of(run).is_some() {
            return None;
        }
        let hazard = match effective_mode(inputs.settings, inputs.ledger, &self.scenario) {
            Mode::AlertOnly if !is_caused(Harm::AdmitsEverything) => Hazard::AlertOnly,
            _ => {
                let cx = GuardContext { inputs, now, scenario: &self.scenario, incident: None };
                Hazard::Held(control_guard(cx)?.hold_reason?)
            }
        };
        Some(self.new_objection(StopReason::ConditionCleared, hazard))
    }

    /// Returns the run's direction if the record of its service matters at this gate. A person who starts a run has it
    /// overwritten, and a run that has fenced goes on until the record is the next thing to change.
    fn direction_with_record(&self) -> Option<Direction<'a>> {
        let is_at_stake = match self.gate {
            Gate::BeforeTraffic => true,
            Gate::BeforeFence | Gate::BeforePromotion => !self.run.has_begun_move(),
            Gate::AfterPromotion | Gate::BeforeCall => false,
        };
        if !is_at_stake || self.run.purpose.is_manual() {
            return None;
        }
        Direction::named(self.inputs.settings, self.inputs, &self.run.scenario)
    }

    /// Returns the probes that must read the record before the gate opens. A router that is known to be silent delays
    /// no promotion.
    pub(crate) fn unread_record(&self) -> Vec<ProbeName> {
        let Some(direction) = self.direction_with_record() else { return Vec::new() };
        let mut unanswered = unanswered_names(self.inputs, self.now, direction);
        unanswered.retain(|(_, has_tried)| self.gate == Gate::BeforeTraffic || !has_tried);
        unanswered.into_iter().map(|(probe, _)| probe).collect()
    }

    /// Objects to overwriting a record that leads to no region, which may have been read only after the run started.
    fn foreign_record(&self) -> Option<Objection> {
        let record = foreign_record(self.inputs, self.now, self.direction_with_record()?)?;
        Some(self.new_objection(StopReason::ConditionCleared, Hazard::ForeignRecord(record)).immediate())
    }

    /// Until the first fence, promotion or traffic change, a service that is healthy again is not moved (S10).
    fn condition_cleared(&self, context: CheckContext) -> Option<Objection> {
        let commits = [EffectKind::Fence, EffectKind::Promote, EffectKind::Route];
        let mut steps = commits.into_iter().flat_map(|effect| self.run.steps_with(effect));
        // Before the first change, the precheck covers this case and aborts.
        if self.run.purpose.is_manual()
            || !self.run.has_changes()
            || self.inputs.ledger.lead_of(self.run).is_some()
            || self.gate == Gate::AfterPromotion
            // The step at the gate was just observed as not done, regardless of its earlier attempts.
            || steps.any(|index| index != self.step && self.run.may_have_changed(index))
            || self.inputs.ledger.has_follower_begun(self.run, self.inputs.decider.units().group_of(&self.run.service))
            || is_broken(Sabotage::GuardsEndAtFirstChange)
        {
            return None;
        }
        let (monitor, now) = (self.inputs.monitor, self.now.mono);
        let truth = monitor.truth_by_newest_results(&self.scenario.when, now);
        let mut primaries =
            self.scenario.replication.iter().filter_map(|pair| monitor.primary_of(&self.scenario, pair));
        let needs_promotion =
            primaries.any(|primary| primary.health() == Some(Health::Down) && !primary.is_responding());
        let veto = self.scenario.unless.iter().find(|veto| monitor.truth(veto, now) == Truth::True);
        let is_unconfirmed =
            context == CheckContext::Stopped(StopReason::ConditionCleared) && !self.is_confirmed_again();
        let hazard = match veto {
            Some(veto) => Hazard::Vetoed(veto.clone()),
            None if (truth == Truth::False && !needs_promotion) || is_unconfirmed => {
                Hazard::OutageOver(self.scenario.when.clone())
            }
            None => return None,
        };
        Some(self.new_objection(StopReason::ConditionCleared, hazard))
    }

    /// True if the scenario would start a run automatically again.
    fn is_confirmed_again(&self) -> bool {
        let state =
            self.inputs.decider.scenario_index(&self.run.scenario).map(|index| self.inputs.decider.state(index));
        let since = state.filter(|state| !state.lacks_quorum).and_then(|state| state.met_since);
        effective_mode(self.inputs.settings, self.inputs.ledger, &self.scenario) == Mode::Auto
            && since.is_some_and(|since| self.now.mono.since(since) >= self.scenario.confirm_for.get())
    }

    /// Objects to promoting or routing to a side that is down (S6).
    pub(crate) fn target_down(&self, context: CheckContext) -> Option<Objection> {
        let is_changing = |state: &StepState| matches!(state, StepState::Intended | StepState::Applied(_));
        let applies = match self.gate {
            // A change in progress may restart the target.
            _ if context == CheckContext::Between => {
                !self.run.is_failback() && !self.run.steps.iter().any(|step| is_changing(&step.state))
            }
            Gate::BeforeFence | Gate::BeforePromotion if self.run.is_failback() => {
                !self.may_prepare_target(&[EffectKind::Call, EffectKind::Scale])
            }
            Gate::BeforeFence | Gate::BeforePromotion | Gate::BeforeTraffic => true,
            Gate::AfterPromotion | Gate::BeforeCall => false,
        };
        if !applies || self.will_lift_fence() || is_broken(Sabotage::GuardsEndAtFirstChange) {
            return None;
        }
        let needs_proof = context == CheckContext::Stopped(StopReason::TargetDown);
        let failing = self.target_conditions().into_iter().find(|condition| {
            let truth = condition.evaluate(&mut |subject: &Subject| self.target_truth(subject));
            let is_failing = truth == Truth::False || (needs_proof && truth == Truth::Unknown);
            is_failing && !self.is_left_to_plan(condition, context)
        });
        let hazard = match failing {
            Some(condition) => Hazard::TargetFails(condition),
            None => Hazard::TargetNotPromoted { target: self.unpromoted_target()?.clone() },
        };
        Some(self.new_objection(StopReason::TargetDown, hazard))
    }

    /// True if the target is down only because of a fence that this run's promotion lifts.
    fn will_lift_fence(&self) -> bool {
        let direction = Direction::named(self.inputs.settings, self.inputs, &self.run.scenario);
        direction.is_some_and(|direction| is_target_cut_off(self.inputs, self.now, direction))
            && !self.run.promotions().all(|step| self.run.is_done(step))
    }

    /// True if the condition is the health of the target's application, and only the plan's own check waits for it now:
    /// a fence or a promotion may interrupt the application, and an operator may have started the run without it.
    fn is_left_to_plan(&self, condition: &Condition, context: CheckContext) -> bool {
        let probe = required_application(self.inputs.settings, &self.scenario, condition);
        let Some(probe) = probe.and_then(|probe| self.detector(probe)) else { return false };
        if self.gate == Gate::BeforeTraffic && context != CheckContext::Between {
            return false;
        }
        let started = self.now.mono_of(self.run.started).minus(probe.settings.interval.get().saturating_mul(2));
        let was_overruled = self.run.purpose != Purpose::Automatic && probe.last_up < Some(started);
        // The members that share its databases wait for its promotions, and their unit has begun to move.
        let has_unit_begun = self.inputs.ledger.lead_of(self.run).is_some_and(RunLedger::has_begun_move);
        self.run.has_begun_move()
            || has_unit_begun
            || was_overruled
            || fails_for_lost_primary(self.inputs, self.now, &self.scenario, &probe.settings.name)
            || is_caused(Harm::SameFaultIgnored)
    }

    /// Returns the conditions that the target side must meet. For a failback, the scenario's probes in the home region
    /// must be up.
    fn target_conditions(&self) -> Vec<Condition> {
        if !self.run.is_failback() {
            return self.scenario.requires.clone();
        }
        let mut probes = self.scenario.when.down_probes();
        // A probe without a region may follow the traffic, and cannot be up until the traffic has moved.
        probes.retain(|probe| self.detector(probe).is_some_and(|detector| detector.settings.region.is_some()));
        probes.extend(self.scenario.replication.iter().map(|pair| pair.standby.clone()));
        probes.into_iter().map(|probe| Condition::Probe(Subject { probe, is: ExpectedState::Up })).collect()
    }

    fn target_truth(&self, subject: &Subject) -> Truth {
        let monitor = self.inputs.monitor;
        let Some(index) = monitor.index_of(&subject.probe) else { return Truth::Unknown };
        let detector = monitor.detector_at(index);
        let has_promoted = self.run.is_failback() || self.run.may_have_promoted();
        match subject.is {
            ExpectedState::Up if has_promoted && monitor.may_fail_by_promotion(index) => Truth::True,
            ExpectedState::Up if detector.failing_since().is_some_and(|since| !monitor.is_isolated_since(since)) => {
                Truth::False
            }
            _ => monitor.evaluate_subject(subject, self.now.mono),
        }
    }

    /// Returns the target of a failback that routes to a standby without promoting anything.
    fn unpromoted_target(&self) -> Option<&ProbeName> {
        let applies =
            self.run.is_failback() && self.gate == Gate::BeforeTraffic && self.run.promotions().next().is_none();
        if !applies {
            return None;
        }
        let mut targets = self.scenario.replication.iter().map(|pair| &pair.standby);
        targets.find(|probe| self.detector(probe).and_then(Detector::role) == Some(Role::Replica))
    }
}

impl Objection {
    pub(crate) fn with_loss(self, loss: Option<Duration>) -> Self {
        Self { stop: GuardStop { loss: loss.map(HumanDuration), ..self.stop }, ..self }
    }

    /// Removes the grace period, for objections that no later observation can change.
    pub(crate) fn immediate(self) -> Self {
        Self { grace: Duration::ZERO, ..self }
    }
}
