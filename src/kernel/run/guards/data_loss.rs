//! The data-loss guard during a run, in either direction (S5, S17).

use std::cmp::Reverse;
use std::time::Duration;

use crate::decide::regions::stored::Direction;
use crate::decide::replication::loss::{Comparison, compare_primaries};
use crate::detect::detector::Detector;
use crate::detect::replication::lineage::{UnknownLoss, may_have_returned_with_less, same_cluster, was_emptied_beside};
use crate::journal::state::run::RunLedger;
use crate::model::indexes::StepIndex;
use crate::model::sabotage::{Harm, Sabotage, is_broken, is_caused};
use crate::model::{
    Condition, EffectKind, ExpectedState, Gate, GuardStop, Health, Hold, HumanDuration, MonoTime, ProbeName,
    ReplicationEvidence, ReplicationPair, Role, RunKind, StepName, StopReason, Subject, Truth, WallTime,
};
use crate::plan::ancestors;
use crate::plan::moves::is_same_move;
use crate::run::guards::evaluate::{CheckContext, Objection, RunGuards};
use crate::wording::hazards::{ExcessLoss, Hazard, Source};

/// Maximum time that a planned move waits for a lagging target before it stops.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);
/// The time after a fence in which the proof of the last write needs no confirmation by the probes.
const LAST_WRITE_TTL: Duration = Duration::from_secs(3);

/// A replication pair in the direction of the run.
#[derive(Clone, Copy)]
struct DirectedPair<'a> {
    pair: &'a ReplicationPair,
    source: Option<&'a Detector>,
    target: &'a Detector,
    /// The evidence recorded when the run started.
    stored: Option<&'a ReplicationEvidence>,
    /// True if the target has the service's data, and the source has lost it.
    is_fuller: bool,
}

impl DirectedPair<'_> {
    /// True if the target has less data than it had received earlier.
    fn has_regressed(&self) -> bool {
        let current = match self.target.role() {
            Some(Role::Primary) => self.target.positions.promoted().map(|(offset, _)| offset),
            _ => self.target.received.as_ref().map(|received| received.offset),
        };
        let earlier = self.stored.and_then(|stored| stored.received).map(|(_, offset)| offset);
        let is_behind = current.zip(earlier).is_some_and(|(current, earlier)| current < earlier)
            && !is_broken(Sabotage::ShortfallIgnored);
        is_behind
            || self.target.has_shortfall()
            || self.target.emptied_at.is_some()
            || (!self.is_fuller && self.source.is_some_and(|source| !same_cluster(source, self.target)))
    }

    fn source_name(&self) -> Source {
        Source(self.source.map(|source| source.settings.name.clone()))
    }
}

impl RunGuards<'_> {
    fn directed_pairs(&self) -> impl Iterator<Item = DirectedPair<'_>> {
        self.scenario.replication.iter().filter_map(|pair| {
            let (source, target) =
                (self.inputs.monitor.primary_of(&self.scenario, pair), self.detector(&pair.standby)?);
            // No fuller copy is recorded during a move, so a source that is replaced meanwhile shows only in its probe.
            let is_source_replaced = source.is_some_and(|source| was_emptied_beside(source, target));
            Some(DirectedPair {
                pair,
                source,
                target,
                stored: self.run.replication.iter().find(|stored| stored.standby == pair.standby),
                is_fuller: is_source_replaced || self.inputs.monitor.is_fuller_copy(&pair.standby),
            })
        })
    }

    pub(crate) fn data_loss(&self, context: CheckContext) -> Option<Objection> {
        if self.run.is_failback() && is_broken(Sabotage::FailbackUnguarded) {
            return None;
        }
        if self.scenario.replication.is_empty() {
            return self.unmeasured_return();
        }
        let Self { inputs, now, run, gate, .. } = *self;
        if let Some(lead) = inputs.ledger.lead_of(run)
            && inputs.decider.units().covers(&lead.service, &run.service)
        {
            // The lead knows what was predicted and accepted. Once it has moved its traffic, there is no way back.
            if lead.has_routed() || lead.is_recovered() {
                return None;
            }
            let promotion = lead.promotions().next()?;
            return RunGuards::new(inputs, now, lead, promotion, gate)?.data_loss(context);
        }
        // This includes a promotion that was sent and then skipped by an operator.
        let was_sent = |step: StepIndex| self.run.steps[step].is_finished() && self.run.steps[step].attempts > 0;
        let has_promoted = self.gate == Gate::AfterPromotion
            || self.run.promotions().any(|step| self.run.is_done(step) || was_sent(step));
        let objections = self.directed_pairs().filter_map(|sides| {
            let objection = match sides.target.role() {
                // Without log positions, only the plan's own steps can wait for the last write.
                _ if self.run.is_switchover() && sides.target.received.is_none() => None,
                Some(Role::Primary) if has_promoted => self.after_promotion(sides),
                _ => self.before_promotion(sides, context),
            }?;
            // After a restart of the daemon, every server is newly up. Only one that was seen to fail has returned.
            let source = sides.source.filter(|source| source.health() == Some(Health::Up) && source.last_bad.is_some());
            Some(Objection { last_return: source.map(Detector::since), ..objection })
        });
        let open = objections.chain(self.loss_of_members(context)).filter(|objection| !self.is_accepted(objection));
        let objection = for_all_databases(open.collect())?;
        (objection.stop.reason != StopReason::StrandedWrites || !self.have_databases_left()).then_some(objection)
    }

    /// True if an operator who has overruled this reason cannot have been shown this loss: a standby has lost its data since, or
    /// one of several old primaries has returned since with writes of its own.
    pub(super) fn exceeds_approval(&self, objection: &Objection) -> bool {
        let GuardStop { reason, loss, .. } = objection.stop;
        let was_amount = self.run.accepted.iter().filter(|stop| stop.reason == reason).all(|stop| stop.loss.is_some());
        let is_emptied = (reason, loss) == (StopReason::DataLoss, None)
            && was_amount
            && self.directed_pairs().any(|sides| sides.has_regressed());
        let has_returned = self.scenario.replication.len() > 1
            && self.run.loss_accepted_at.is_some_and(|at| objection.last_return > Some(self.now.mono_of(at)));
        is_emptied || has_returned
    }

    /// True if another member that uses all of this service's databases has sent its clients to the target.
    ///
    /// The old side's writes are stranded then, whatever this run does. If it stopped, its clients would go on writing there
    /// (right.toml: "a member follows the one that has its databases").
    fn have_databases_left(&self) -> bool {
        let Self { inputs, run, .. } = *self;
        let direction = Direction::named(inputs.settings, inputs, &run.scenario);
        let Some(direction) = direction.filter(|_| inputs.ledger.lead_of(run).is_some()) else { return false };
        let has_sent_clients = |other: Direction<'_>| {
            let roles = inputs.ledger.roles.get(other.service()).filter(|roles| roles.moved_by.is_some());
            roles.is_some_and(|roles| roles.active == direction.pair.to && roles.moved_at > Some(run.started))
                || other.active_move(inputs.ledger).is_some_and(|own| own.abort.is_none() && own.has_routed())
        };
        let mut others = direction.sharing(inputs.settings, inputs);
        others.any(|other| inputs.decider.units().covers(other.service(), &run.service) && has_sent_clients(other))
    }

    /// A lead moves the traffic for the whole unit, so the databases that only other members use count too.
    fn loss_of_members(&self, context: CheckContext) -> Option<Objection> {
        let Self { inputs, now, run, gate, .. } = *self;
        if gate != Gate::BeforeTraffic || inputs.ledger.lead_of(run).is_some() {
            return None;
        }
        Direction::named(inputs.settings, inputs, &run.scenario)?.members_with_other_databases(inputs).find_map(
            |member| {
                let own = member.active_move(inputs.ledger)?;
                inputs.ledger.lead_of(own).filter(|lead| lead.id == run.id)?;
                let objection = RunGuards::new(inputs, now, own, own.promotions().next()?, gate)?.data_loss(context);
                objection.filter(|objection| objection.stop.reason == StopReason::StrandedWrites)
            },
        )
    }

    /// Returns the largest loss that an operator has accepted for this run.
    fn accepted_loss(&self) -> Option<Duration> {
        let overruled = self.run.accepted.iter().filter_map(|stop| stop.loss).map(|loss| loss.get());
        overruled.chain(self.run.purpose.allowed_loss()).max()
    }

    /// Returns the largest loss that is within the RPO or was accepted. The RPO is for disasters: it does not justify
    /// leaving a working primary for the server that it replaced.
    fn loss_limit(&self, sides: DirectedPair<'_>) -> Duration {
        let is_avoidable =
            |source: &Detector| source.has_current_facts(self.now.mono) && source.has_replaced(sides.target);
        let rpo = if sides.source.is_some_and(is_avoidable) { None } else { self.scenario.rpo };
        rpo.map(|rpo| rpo.get()).max(self.accepted_loss()).unwrap_or_default()
    }

    /// True if an operator started the run and accepted an unknown loss.
    fn accepts_unknown(&self) -> bool {
        let is_allowed = self.run.purpose.allowed_loss().is_some()
            || is_caused(Harm::RpoIgnored)
            || is_caused(Harm::UnknownLossIgnored);
        is_allowed && self.run.predicted_loss.is_none()
    }

    /// True if an operator has accepted the predicted loss and every write since. A restart forgets when a server was
    /// promoted by hand, but not that bound.
    fn accepts_all_since_start(&self) -> bool {
        let elapsed = self.now.wall.since(self.run.started);
        self.run
            .predicted_loss
            .is_some_and(|predicted| Some(predicted.get().saturating_add(elapsed)) <= self.accepted_loss())
    }

    fn loss(&self, sides: DirectedPair<'_>) -> Result<Duration, UnknownLoss> {
        self.inputs.monitor.pair_loss(&self.scenario, sides.pair, self.now.mono)
    }

    fn was_down_at_start(sides: DirectedPair<'_>) -> bool {
        sides.stored.is_some_and(|stored| stored.down_since.is_some())
    }

    /// True if the source has been down since before the run, so the prediction made at its start is still valid.
    fn is_source_silent(&self, sides: DirectedPair<'_>) -> bool {
        let (monitor, now) = (self.inputs.monitor, self.now.mono);
        let started = now.minus(self.inputs.times.since_start(&self.run.id, now).unwrap_or_default());
        let answered = monitor.last_writes(&self.scenario, sides.pair, now).trusted_until;
        let answered = answered.max(sides.source.and_then(|source| source.facts_at));
        // An earlier process's observations of the source are in the journal.
        let incident = self.run.incident.as_ref().and_then(|id| self.inputs.ledger.incidents.get(id));
        let was_back =
            self.run.was_stranded || incident.and_then(|incident| incident.replication_seen) > Some(self.run.started);
        let is_silent = answered <= Some(started) && !was_back;
        Self::was_down_at_start(sides) && (is_silent || is_broken(Sabotage::GuardsEndAtFirstChange))
    }

    /// True if a promotion has begun, and nothing since shows that the source takes writes. Its predicted loss then
    /// grows only with the clock, which must not leave the service between two regions.
    fn is_quiet_since_promotion(&self, sides: DirectedPair<'_>) -> bool {
        if !self.run.has_outage() {
            return false;
        }
        let Some(began) = self.promotion_began() else { return false };
        if self.run.was_stranded || is_broken(Sabotage::GuardsEndAtFirstChange) {
            return false;
        }
        let (monitor, since) = (self.inputs.monitor, self.now.mono_of(began));
        let Some(source) = sides.source.filter(|source| !source.log_history.is_empty()) else {
            return !self.has_served_since(since);
        };
        let answered =
            monitor.last_writes(&self.scenario, sides.pair, self.now.mono).trusted_until.max(source.facts_at);
        let incident = self.run.incident.as_ref().and_then(|id| self.inputs.ledger.incidents.get(id));
        // A source that answers shows its writes.
        source.health() != Some(Health::Up)
            && answered <= Some(since)
            && incident.and_then(|incident| incident.replication_seen) <= Some(began)
    }

    /// Returns the earliest time at which a promotion may have been sent: the end of the steps before it.
    fn promotion_began(&self) -> Option<WallTime> {
        let begun = self.run.promotions().filter(|step| self.run.steps[*step].attempts > 0);
        begun.filter(|step| self.run.may_have_changed(*step)).map(|step| self.run.ready_at(step)).min()
    }

    /// True if the old side may have served clients since then. Without log positions, that is the only sign of writes.
    fn has_served_since(&self, since: MonoTime) -> bool {
        let has_answered = |probe: &ProbeName| {
            self.detector(probe).is_some_and(|probe| probe.last_up.max(probe.peer_last_up.latest()) > Some(since))
        };
        let outage = self.scenario.when.evaluate(&mut |subject: &Subject| match subject.is {
            ExpectedState::Down if has_answered(&subject.probe) => Truth::False,
            _ => self.inputs.monitor.evaluate_subject(subject, self.now.mono),
        });
        let primaries = self.scenario.replication.iter().filter_map(|pair| pair.primary.clone());
        outage != Truth::True
            && self.scenario.when.down_probes().into_iter().chain(primaries).any(|probe| has_answered(&probe))
    }

    fn before_promotion(&self, sides: DirectedPair<'_>, context: CheckContext) -> Option<Objection> {
        let is_replica = sides.target.role() != Some(Role::Primary);
        let is_early = self.gate == Gate::BeforeFence
            && (!self.run.purpose.is_manual()
                || is_broken(Sabotage::FenceUnchecked)
                || (!is_replica && self.may_prepare_target(&[EffectKind::Call])));
        let is_settled = || self.is_source_silent(sides) || self.is_quiet_since_promotion(sides);
        if context == CheckContext::Between || is_early || (is_settled() && !sides.has_regressed()) {
            return None;
        }
        let loss = self.loss(sides).map_err(|unknown| self.inputs.monitor.unless_restored(&self.scenario, unknown));
        let is_unbounded = self.accepts_unknown() || (is_replica && self.scenario.rpo.is_none());
        let is_within = match &loss {
            Err(UnknownLoss::OtherCluster { .. }) => false,
            _ if is_unbounded || is_broken(Sabotage::RpoGuard) => true,
            Err(UnknownLoss::OtherHistory { .. }) if !is_replica && !sides.has_regressed() => {
                self.accepts_all_since_start()
            }
            loss => loss.as_ref().is_ok_and(|loss| *loss <= self.loss_limit(sides)),
        };
        let mut grace = self.grace();
        match self.catch_up(sides, context) {
            Some(CatchUp::Done) => return None,
            Some(CatchUp::Behind { .. }) if self.has_proved_last_write() => return None,
            // The source still has the writes that the target lacks, so a planned move loses none without approval.
            Some(CatchUp::Behind { waited }) if self.run.kind == RunKind::Graceful || self.run.is_failback() => {
                let is_accepted =
                    self.accepts_unknown() || loss.as_ref().is_ok_and(|loss| Some(*loss) <= self.accepted_loss());
                if is_accepted && waited >= grace {
                    return None;
                }
                grace = if is_accepted { grace } else { grace.max(self.loss_limit(sides).min(CATCH_UP_TIMEOUT)) };
            }
            Some(CatchUp::Behind { waited }) if waited < grace => {}
            None if self.run.is_switchover() && self.gate == Gate::BeforePromotion => {
                // The RPO does not apply: a source that has stopped responding may hold writes that were never seen.
                let is_complete = loss == Ok(Duration::ZERO) || self.is_verified_after_fence();
                if is_complete {
                    return None;
                }
            }
            _ if is_within => return None,
            _ => {}
        }
        let hazard = Hazard::TargetLags {
            target: sides.pair.standby.clone(),
            source: sides.source_name(),
            loss: loss.clone().map_err(Hold::from),
            is_source_fenced: self.run.steps_with(EffectKind::Fence).any(|step| self.run.may_have_changed(step)),
        };
        let objection = self.new_objection(StopReason::DataLoss, hazard);
        Some(Objection { grace, ..objection.with_loss(loss.ok()) })
    }

    /// True if a step of the plan has checked the target after a fence, which may have cut the source off from its
    /// probe.
    fn is_verified_after_fence(&self) -> bool {
        let steps = &self.run.plan.steps;
        let follows_fence = |step: StepIndex| {
            let before = ancestors(&self.run.plan, &steps[step].name);
            self.run.steps_with(EffectKind::Fence).any(|fence| before.contains(&steps[fence].name))
        };
        self.run.steps_with(EffectKind::Verify).any(|step| self.run.is_done(step) && follows_fence(step))
    }

    /// True before the promotion of a declared switchover, if its own steps have just proved the fence and then the last
    /// write. Writes are paused, and a probe would need a new login to read the same again.
    pub(super) fn has_proved_last_write(&self) -> bool {
        let Self { run, now, .. } = *self;
        if self.gate != Gate::BeforePromotion || !run.is_switchover() || self.scenario.declared_direction().is_none() {
            return false;
        }
        let end_of = |step: StepIndex| if run.is_done(step) { run.steps[step].changed } else { None };
        let Some(fenced_at) = run.steps_with(EffectKind::Fence).map(end_of).min().flatten() else { return false };
        let is_proof = |name: &StepName| {
            let step = run.steps_with(EffectKind::Verify).find(|step| run.plan.steps[*step].name == *name);
            step.and_then(end_of).is_some_and(|at| at >= fenced_at && now.wall.since(fenced_at) < LAST_WRITE_TTL)
        };
        let is_refuted = |sides: DirectedPair<'_>| {
            let takes_writes =
                |source: &Detector| source.facts_at > Some(now.mono_of(fenced_at)) && !source.is_fenced();
            sides.has_regressed() || sides.source.is_some_and(takes_writes)
        };
        run.plan.steps[self.step].after.iter().all(is_proof) && !self.directed_pairs().any(is_refuted)
    }

    /// Checks whether the target has everything that a live source had when the step reached its gate.
    fn catch_up(&self, sides: DirectedPair<'_>, context: CheckContext) -> Option<CatchUp> {
        let now = self.now.mono;
        let is_alive = |source: &&Detector| {
            source.role() == Some(Role::Primary) && source.has_current_facts(now) && !source.log_history.is_empty()
        };
        if sides.target.role() != Some(Role::Replica) {
            return None;
        }
        let source = sides.source.filter(is_alive)?;
        let (since, waited) = match (self.gate, context) {
            (Gate::BeforeFence | Gate::BeforePromotion, CheckContext::AtGate(since)) => (since, now.since(since)),
            (Gate::BeforeFence | Gate::BeforePromotion, _) => (now.minus(source.settings.max_age.get()), Duration::MAX),
            _ => return None,
        };
        sides.target.received.as_ref()?;
        let has_all = self.inputs.monitor.has_caught_up(source, sides.target, since);
        Some(if has_all { CatchUp::Done } else { CatchUp::Behind { waited } })
    }

    fn after_promotion(&self, sides: DirectedPair<'_>) -> Option<Objection> {
        let (target, source) = (sides.pair.standby.clone(), sides.source_name());
        let loss = self.loss(sides);
        let is_within = loss.as_ref().is_ok_and(|loss| *loss <= self.loss_limit(sides));
        let excess = ExcessLoss { up_to: loss.as_ref().ok().copied(), accepted: self.loss_limit(sides) };
        let is_accepted = self.is_overruled(StopReason::Shortfall) || self.accepts_empty_target(sides);
        if sides.has_regressed() && !is_within && !is_accepted {
            let backup = self.run.restored_backups().min().map(|(taken, _)| taken);
            let hazard = Hazard::Shortfall { target, source, loss: excess, backup };
            return Some(self.new_objection(StopReason::Shortfall, hazard).with_loss(loss.ok()).immediate());
        }
        // Stopping would not keep the old side's writes. Its fence saves them.
        if sides.target.is_promoted_for_good() {
            return None;
        }
        let was_fenced = self.run.steps_with(EffectKind::Fence).any(|step| self.run.is_done(step));
        let stayed_fenced = was_fenced && (loss.is_err() || sides.source.is_some_and(Detector::is_fenced));
        let was_accepted = self.accepts_unknown() && !Self::was_down_at_start(sides);
        let is_settled = self.is_source_silent(sides) || self.is_quiet_since_promotion(sides);
        if is_within || stayed_fenced || was_accepted || is_settled || self.was_fenced_on_return(sides) {
            return None;
        }
        // The interval may have been downtime. Transactions and commit times show what the source really has.
        let mut writes = None;
        if let Comparison::Diverged(divergence) = compare_primaries(self.inputs.monitor, self.now, sides.pair) {
            let predicted = divergence.writes.transactions.zip(self.run.predicted_writes.transactions);
            if divergence.is_none()
                || divergence.time.is_some_and(|time| time.get() <= self.loss_limit(sides))
                || (Self::was_down_at_start(sides) && predicted.is_some_and(|(lost, predicted)| lost <= predicted))
            {
                return None;
            }
            writes = Some(divergence.writes);
        }
        let may_have_lost_in_restart =
            sides.source.is_some_and(|source| may_have_returned_with_less(source, sides.target));
        let hazard = Hazard::StrandedWrites { target, source, loss: excess, writes, may_have_lost_in_restart };
        Some(self.new_objection(StopReason::StrandedWrites, hazard).with_loss(loss.ok()))
    }

    /// True if the primary had lost its data before the run, the standby had copied that, and an operator has accepted an
    /// unknown loss all the same. To stop for it again would keep nothing, and the rest of the unit would not wait.
    fn accepts_empty_target(&self, sides: DirectedPair<'_>) -> bool {
        let started = self.now.mono_of(self.run.started);
        let was_empty = |server: &Detector| server.emptied_at.is_some_and(|at| at < started);
        self.accepts_unknown() && was_empty(sides.target) && sides.source.is_some_and(was_empty)
    }

    /// True if this daemon has fenced the old side when it returned during the run. That settled the move: stopping now
    /// would leave the traffic with a fenced server.
    fn was_fenced_on_return(&self, sides: DirectedPair<'_>) -> bool {
        let (inputs, now) = (self.inputs, self.now.mono);
        let direction = Direction::named(inputs.settings, inputs, &self.run.scenario);
        let back = direction.and_then(|direction| direction.reversed(inputs.settings, inputs));
        let since_fence = back.and_then(|back| inputs.times.since_run(&back.fence_lane(), now));
        let refuses_writes = |source: &Detector| source.is_fenced() || !source.has_current_facts(now);
        since_fence.is_some()
            && since_fence < inputs.times.since_start(&self.run.id, now)
            && sides.source.is_some_and(refuses_writes)
    }

    /// Objects if, without `replication` to measure it, the old side serves again after the promotion. It then accepts
    /// writes that the promoted server lacks.
    fn unmeasured_return(&self) -> Option<Objection> {
        let has_promoted = self.run.promotions().any(|step| self.run.is_done(step));
        let is_cut_off = [EffectKind::Fence, EffectKind::Route]
            .into_iter()
            .any(|effect| self.run.steps_with(effect).any(|step| self.run.is_done(step)));
        if self.gate != Gate::BeforeTraffic || self.run.purpose.is_manual() || !has_promoted || is_cut_off {
            return None;
        }
        let required_down = self.scenario.when.down_probes();
        let is_up = |probe| self.detector(probe).is_some_and(|detector| detector.health() == Some(Health::Up));
        (!required_down.is_empty() && required_down.iter().all(is_up))
            .then(|| self.new_objection(StopReason::StrandedWrites, Hazard::UnmeasuredReturn))
    }

    /// Objects to a server that is already a primary, because it may have been detached long ago.
    pub(crate) fn promoted_earlier(&self) -> Option<Objection> {
        let was_already_primary = self.run.steps[self.step].attempts == 0 && self.gate == Gate::AfterPromotion;
        if !was_already_primary || self.accepts_unknown() || is_broken(Sabotage::DetachedCopyTrusted) {
            return None;
        }
        let promotions = 1 + self.run.promotions().filter(|step| self.run.is_done(*step)).count();
        if self.is_promoted_by_other_run() || self.recent_promotions() >= promotions {
            return None;
        }
        let target = self.run.plan.steps[self.step].work.action().map(|spec| spec.target.clone());
        Some(self.new_objection(StopReason::PromotedEarlier, Hazard::PromotedEarlier { target }).immediate())
    }

    /// True if another run promoted the same server during this outage, or during one that has not ended.
    fn is_promoted_by_other_run(&self) -> bool {
        let ledger = self.inputs.ledger;
        let Some(action) = self.run.plan.steps[self.step].work.action() else { return false };
        let has_promoted = |other: &RunLedger| {
            let is_same =
                |step: StepIndex| other.plan.steps[step].work.action().is_some_and(|spec| is_same_move(action, spec));
            let mut applied = other.promotions().filter(|step| other.steps[*step].attempts > 0);
            !other.is_drill() && applied.any(|step| other.may_have_changed(step) && is_same(step))
        };
        let incident_runs = ledger.open_incidents().flat_map(|incident| ledger.runs_of(&incident.id));
        let mut recent = ledger.runs.newest(None).take_while(|other| other.started >= self.run.outage_start);
        incident_runs.chain(ledger.active_runs()).any(has_promoted) || recent.any(|other| has_promoted(&other))
    }

    /// Counts the target side's primaries that were replicas when the outage started, or whose loss is within the
    /// limit.
    fn recent_promotions(&self) -> usize {
        let started_at =
            self.now.mono_of(if self.run.is_failback() { self.run.started } else { self.run.outage_start });
        let was_replica =
            |detector: &Detector| detector.replica_at >= Some(started_at.minus(detector.settings.max_age.get()));
        let is_current = |detector: &Detector| {
            let mut sides = self.directed_pairs().filter(|sides| sides.pair.standby == detector.settings.name);
            was_replica(detector)
                || sides.any(|sides| self.loss(sides).is_ok_and(|loss| loss <= self.loss_limit(sides)))
        };
        let required = self.scenario.requires.iter().flat_map(Condition::subjects).map(|subject| &subject.probe);
        let mut probes: Vec<_> = self.scenario.replication.iter().map(|pair| &pair.standby).chain(required).collect();
        probes.sort_unstable();
        probes.dedup();
        let databases = probes.into_iter().filter_map(|probe| self.detector(probe));
        databases.filter(|detector| detector.role() == Some(Role::Primary) && is_current(detector)).count()
    }

    /// Objects if the promoted server's position has not been read since `since`, because a shortfall would go
    /// unnoticed.
    pub(crate) fn unread_target(&self, since: MonoTime) -> Option<Objection> {
        let is_unread = |sides: &DirectedPair<'_>| {
            sides.target.received.is_some()
                && sides.target.role() != Some(Role::Primary)
                && sides.target.facts_at < Some(since)
        };
        let applies = self.gate == Gate::AfterPromotion && !self.is_overruled(StopReason::TargetDown);
        if !applies {
            return None;
        }
        let target = self.directed_pairs().find(is_unread)?.pair.standby.clone();
        Some(self.new_objection(StopReason::TargetDown, Hazard::TargetUnread { target }))
    }
}

/// Joins the first objection with those of the other databases that have the same reason. Its approval overrules them all, so
/// it must show them all, and record the largest loss (right.toml: "a stop shows the loss of every database").
fn for_all_databases(mut objections: Vec<Objection>) -> Option<Objection> {
    let Objection { stop: GuardStop { reason, .. }, grace, .. } = *objections.first()?;
    objections.retain(|objection| objection.stop.reason == reason);
    objections.sort_by_key(|objection| Reverse(objection.stop.loss.map_or(Duration::MAX, HumanDuration::get)));
    let last_return = objections.iter().filter_map(|objection| objection.last_return).max();
    let Objection { stop, hazard, .. } = objections.remove(0);
    let others: Vec<Hazard> = objections.into_iter().map(|other| other.hazard).collect();
    let hazard =
        if others.is_empty() { hazard } else { Hazard::InSeveralDatabases { largest: Box::new(hazard), others } };
    Some(Objection { stop, hazard, grace, last_return })
}

/// The progress of a target that replicates from a live source.
enum CatchUp {
    Done,
    Behind { waited: Duration },
}
