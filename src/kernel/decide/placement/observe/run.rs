//! Reads from the journal what a service's run is doing, how it is getting on, and what it shows about the router.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::guards::target::data_loss_hold;
use crate::decide::placement::observe::fault::MIN_SWITCHOVER_TIME;
use crate::decide::placement::observe::fences::has_source_died;
use crate::decide::placement::observe::held_up::{is_held_up, is_start_failing, open_steps, overrun_time};
use crate::decide::placement::observe::parts::{has_target_restarted, lacks_process, machines};
use crate::decide::placement::observe::progress::{arrived_member, progress};
use crate::decide::placement::observe::servers::Observed;
use crate::decide::placement::service_state::{
    Database, Machines, Move, MoveKind, MoveProgress, MoveStage, RegionId, Router, Run, Traffic,
};
use crate::decide::placement::situation::{Phase, ServiceId};
use crate::decide::policy::{decide_by, plan_duration};
use crate::decide::regions::parts::scenario_of_run;
use crate::decide::regions::stored::{Direction, active_directions, last_move, last_run_end};
use crate::decide::replication::returned::has_returned_during;
use crate::detect::detector::Detector;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::indexes::StepIndex;
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{
    self, AdjustmentKind, Applied, EffectKind, Gate, GuardStop, Health, MonoTime, Now, ProbeName, Purpose, Step,
    StepEnd, StopReason, Truth, WallTime, Work,
};
use crate::plan::longest_ttl;
use crate::plan::router_check::is_router_check;

/// Minimum time that trouble must last. The service's `confirm_for` applies if it is longer.
const MIN_PATIENCE: Duration = Duration::from_secs(5);
/// The same for a router that fails, which may be throttling, and for a fence whose server has stopped answering.
const MIN_PATIENCE_WITH_CALL: Duration = Duration::from_secs(10);
/// The same for a step that has failed, which is checked again every ten seconds and may then continue.
const MIN_PATIENCE_WITH_STEP: Duration = Duration::from_secs(30);
/// The same for a provider that does not answer, which is no evidence about its database.
const MIN_PATIENCE_WITH_PROVIDER: Duration = Duration::from_secs(60);
/// Maximum number of moves that are replaced in one incident. The next one waits for an operator.
const MAX_SUPERSEDED: usize = 3;

pub(super) fn observe_run(inputs: Inputs<'_>, now: Now, directions: &[Direction<'_>]) -> Option<Run> {
    let first = directions.first()?;
    let run = inputs.ledger.active_run_of(first.service())?;
    if let Some(position) = directions.iter().position(|direction| direction.active_move(inputs.ledger).is_some()) {
        let watch = Watch { inputs, now, direction: directions[position], run };
        if !watch.is_maintenance() {
            return Some(Run::Move(watch.as_move(RegionId(position + 1))));
        }
    }
    let watch = Watch { inputs, now, direction: *first, run };
    Some(if run.abort.is_some() || (inputs.ledger.lead_of(run).is_some() && !run.is_reinstatement()) {
        Run::Other
    } else if run.has_moved_roles {
        Run::AfterMove
    } else if run.is_reprotect() {
        let outlasts_rto = |own: &Direction<'_>| {
            own.active_run(inputs.ledger).is_some() && own.is_rejoin_due_in_any_case(inputs.ledger)
        };
        Run::Rejoin {
            outlasts_rto: run.is_reprotect_by_operator() || directions.iter().any(outlasts_rto),
            is_stopped: run.is_parked(),
        }
    } else if run.is_reinstatement() {
        // Its steps may wait for the fence of another region, which takes minutes on RDS. So it is judged as a whole.
        let allowed = plan_duration(inputs.ledger, &run.plan).saturating_mul(2).max(MIN_PATIENCE_WITH_STEP);
        // An operator's choice of a region stands. A mere start of the processes there gets no longer than our own.
        let only_starts = run.plan.steps.iter().all(|step| step.terms.adjustment().is_some());
        let is_overdue = (run.is_own_reinstatement() || only_starts)
            && (inputs.times.since_start(&run.id, now.mono) > Some(allowed) || watch.awaits_only_failing_checks());
        let is_overdue = is_overdue || watch.is_recall_of_no_use(directions);
        Run::Reinstate { is_overdue, has_routed: run.has_routed() }
    } else if watch.is_maintenance() {
        Run::Maintenance
    } else {
        Run::Other
    })
}

/// Returns how far a member's journal shows its unit to have moved along a direction. `moving` names the member if it
/// has a run of that move.
pub(super) fn move_phase(
    inputs: Inputs<'_>,
    now: Now,
    direction: Direction<'_>,
    moving: Option<ServiceId>,
) -> Option<Phase> {
    if arrived_member(inputs, now, direction).is_some() {
        return Some(Phase::Arrived);
    }
    let Some((id, run)) = moving.zip(direction.active_move(inputs.ledger)) else {
        return direction.awaited_move(inputs).map(|_| Phase::Final);
    };
    let earlier = run.incident.iter().flat_map(|id| inputs.ledger.runs_of(id)).filter(|run| run.is_superseded());
    let is_open = inputs.ledger.lead_of(run).is_none() && earlier.count() < MAX_SUPERSEDED;
    Some(if is_open { Phase::Open(id) } else { Phase::Final })
}

pub(super) fn router(inputs: Inputs<'_>, now: Now, directions: &[Direction<'_>]) -> Router {
    let has_failed = |direction: &Direction<'_>| {
        let run = inputs.ledger.active_run_of(direction.service());
        Observed::new(inputs, now, *direction).names().is_router_silent()
            || run.is_some_and(|run| Watch { inputs, now, direction: *direction, run }.router_failing_for().is_some())
    };
    if directions.iter().any(has_failed) && !is_caused(Harm::RouterUnproved) {
        Router::Fails
    } else if directions
        .first()
        .is_some_and(|first| Observed::new(inputs, now, *first).names().undeclared_target().is_some())
    {
        Router::LeadsElsewhere
    } else {
        Router::Works
    }
}

#[derive(Clone, Copy)]
struct Watch<'a> {
    inputs: Inputs<'a>,
    now: Now,
    direction: Direction<'a>,
    run: &'a RunLedger,
}

impl<'a> Watch<'a> {
    fn as_move(self, to: RegionId) -> Move {
        let run = self.run;
        let kind = match run.purpose {
            _ if run.is_outage_switchover() => MoveKind::Lossless,
            Purpose::Switchover { .. } => MoveKind::Planned,
            _ if run.purpose.is_manual() => MoveKind::Ordered,
            _ => MoveKind::Failover,
        };
        let progress = self.progress();
        Move {
            to,
            kind,
            stage: self.stage(),
            progress,
            is_ending: run.abort.is_some(),
            is_source_lost: self.observed().is_source_lost() && (!run.has_begun_move() || self.has_overdue_fence()),
            is_acceptance_outdated: self.is_acceptance_outdated(),
            awaits_router_check: self.open_steps().any(|step| is_router_check(&run.plan.steps[step])),
            has_unfinished_fence: self.has_unfinished_fence(),
            has_target_restarted: has_target_restarted(self.inputs, self.now, self.direction),
            has_stopped_workloads: run.has_resized(&AdjustmentKind::Stop.in_region(&self.direction.pair.from))
                || self.has_source_only_rebooted(progress),
        }
    }

    /// True if the move cannot finish, and the machines that it leaves are back without their processes. That is as if it
    /// had stopped them, and a start there ends the outage.
    fn has_source_only_rebooted(self, progress: MoveProgress) -> bool {
        let Self { inputs, now, direction, run } = self;
        let machines_in = |region| machines(inputs, now, direction, region);
        let has_restarted = run.replication.iter().any(|evidence| evidence.down_since.is_some())
            || self.observed().sources().any(|source| source.restarted_at >= Some(now.mono_of(run.started)));
        let is_back = machines_in(&direction.pair.from) == Machines::Answer
            || (has_restarted && matches!(self.observed().source(), Database::Writable | Database::Fenced));
        let cannot_finish = || {
            matches!(progress, MoveProgress::Stuck | MoveProgress::Overdue | MoveProgress::TargetLost)
                || machines_in(&direction.pair.to) == Machines::Silent
                || self.router_failing_for().is_some()
                || is_held_up(inputs, now, run, open_steps(run))
        };
        is_back && lacks_process(inputs, now, direction) && cannot_finish()
    }

    fn is_acceptance_outdated(self) -> bool {
        let Self { inputs, now, direction, run } = self;
        // Who overrules a guard has been told what the old side has.
        run.purpose.allowed_loss().is_some()
            && !run.accepted.iter().any(|stop| stop.reason.is_loss())
            && has_returned_during(inputs.monitor, direction.scenario, run, now)
            && data_loss_hold(inputs.monitor, direction.scenario, now.mono, None).is_some()
    }

    fn has_unfinished_fence(self) -> bool {
        let Self { inputs, now, direction, run } = self;
        let mut fences = run.steps_with(EffectKind::Fence).map(|step| &run.steps[step]);
        let is_taken_up =
            |back: Direction<'_>| last_run_end(inputs, now, &back.fence_lane()) >= Some(now.mono_of(run.started));
        fences.any(|fence| fence.attempts > 0 && matches!(fence.state, StepState::Ended(StepEnd::Failed { .. })))
            && !direction.reversed(inputs.settings, inputs).is_some_and(is_taken_up)
    }

    fn observed(&self) -> Observed<'_> {
        Observed::new(self.inputs, self.now, self.direction)
    }

    fn stage(self) -> MoveStage {
        let Self { inputs, direction, run, .. } = self;
        let has_routed = |other: Direction<'a>| {
            let has_arrived = inputs.ledger.active_region(other.service()) == Some(&direction.pair.to)
                && !last_move(inputs, other).is_some_and(RunLedger::has_skipped_route);
            has_arrived
                || other
                    .active_move(inputs.ledger)
                    .is_some_and(|run| Self { direction: other, run, ..self }.is_routed())
        };
        if self.is_routed() {
            MoveStage::Routed
        } else if run.may_have_promoted() {
            // Sentinel sends the clients to the server that it has promoted, so that counts as moved traffic.
            let is_routed = self.observed().targets().any(Detector::is_promoted_for_good)
                || *progress(inputs, self.now, direction)
                    .is_routed
                    .get_or_init(|| direction.sharing(inputs.settings, inputs).any(has_routed))
                || is_caused(Harm::ReturnedSideAlwaysFenced);
            if is_routed { MoveStage::Routed } else { MoveStage::Promoted }
        } else if run.has_begun_move() || (run.past_no_return() && !run.is_planned_switchover()) {
            MoveStage::Fenced
        } else {
            MoveStage::Preparing
        }
    }

    /// True if the router has accepted the run's change, and nothing shows that the clients have stayed.
    ///
    /// A step that stops because the router has fallen silent since has not taken its change back, nor has one that is
    /// retried then. To leave the old side unfenced could give the service two primaries with clients.
    fn is_routed(self) -> bool {
        let run = self.run;
        let is_unverified = |route: StepIndex| {
            run.rechecks.contains(&(route, model::Phase::Verify))
                || (run.accepted_routes.contains(&route)
                    && !run.steps[route].is_finished()
                    && run.may_have_changed(route))
        };
        if run.has_routed() {
            !self.is_route_unapplied()
        } else {
            run.may_have_promoted()
                && run.steps_with(EffectKind::Route).any(is_unverified)
                && self.observed().traffic(&self.direction.pair.from) != Traffic::Here
        }
    }

    /// True if what the router has accepted has moved no client: a pool ignores the database's name, or every name still
    /// leads to the old region long afterwards.
    fn is_route_unapplied(self) -> bool {
        let (run, pair) = (self.run, self.direction.pair);
        let age = |step: StepIndex| run.steps[step].changed.map(|at| self.now.wall.since(at));
        let is_unsent = |route: StepIndex| run.steps[route].attempts == 0 && !run.steps[route].is_finished();
        let has_left_caches = |route: StepIndex| {
            run.is_done(route)
                && age(route) > Some(longest_ttl(&run.plan, self.inputs.decider.record_ttl) + MIN_PATIENCE_WITH_CALL)
        };
        if run.steps_with(EffectKind::Route).any(is_unsent) && run.steps_with(EffectKind::Route).any(has_left_caches) {
            return self.observed().names().is_kept_by_pool(&pair.from);
        }
        let mut open = self.open_steps().filter(|step| run.steps_with(EffectKind::Route).any(|route| route == *step));
        open.any(|step| age(step) >= Some(overrun_time(self.inputs, run, step)))
            && self.observed().traffic(&pair.from) == Traffic::Here
            && self.observed().traffic(&pair.to) == Traffic::Elsewhere
    }

    fn progress(self) -> MoveProgress {
        let Self { inputs, now, direction, run } = self;
        let scenario = scenario_of_run(inputs.settings, direction.scenario, Some(run));
        let is_stopped = self.has_long_stop();
        let is_unfit = || scenario.requires.iter().any(|need| inputs.monitor.truth(need, now.mono) == Truth::False);
        let stops = || run.stops.iter().map(|(_, stop)| *stop);
        // An operator who has moved a healthy service is asked, not overruled.
        let is_operators_choice = matches!(run.purpose, Purpose::Manual { .. }) && run.incident.is_none();
        let is_automatic = inputs.ledger.lead_of(run).unwrap_or(run).purpose == Purpose::Automatic;
        let is_overtaken = run.may_have_promoted() && stops().any(|stop| stop.reason == StopReason::StrandedWrites);
        if self.is_target_lost() || ((is_stopped || self.has_long_idle_route()) && is_unfit()) {
            MoveProgress::TargetLost
        } else if run.is_switchover()
            && !run.may_have_promoted()
            && (has_source_died(inputs, now, direction, run) || self.has_source_vanished())
        {
            MoveProgress::SourceLost
        } else if is_overtaken && !is_operators_choice {
            MoveProgress::Overtaken
        } else if is_stopped && is_automatic && stops().any(is_for_failed_fence) {
            MoveProgress::FenceFailed
        } else if run.paused.is_some() || self.open_steps().any(|step| self.is_for_person(step)) {
            MoveProgress::Halted
        } else if self.is_overdue() {
            MoveProgress::Overdue
        } else if is_stopped
            || self.is_target_failing_while_source_is_back()
            || self.has_target_vanished()
            || self.router_failing_for().max(self.start_failing_for()) >= Some(self.patience(MIN_PATIENCE_WITH_CALL))
        {
            MoveProgress::Stuck
        } else if run.is_parked() {
            MoveProgress::Halted
        } else {
            MoveProgress::Advancing
        }
    }

    /// True if the run has sent the clients to an application that fails, and a standby could take them. The router goes on
    /// without the run, which would only keep the next move from starting. The name of a database may be why it fails.
    fn is_recall_of_no_use(self, directions: &[Direction<'_>]) -> bool {
        let Self { inputs, now, direction, run } = self;
        run.purpose == Purpose::RestoreTraffic
            && run.has_routed()
            && inputs.decider.parts().of(direction.service()).names.iter().all(|name| !name.is_of_database)
            && self.observed().source() == Database::Writable
            && self.observed().names().application(&direction.pair.from) == Health::Down
            && directions.iter().any(|other| Observed::new(inputs, now, *other).target_follows())
    }

    /// True if the application does not come up in the target, and the lost region is back with one that does.
    ///
    /// Its restart has left the old database held, and no hold is lifted beside a move. The customers would wait there until
    /// the move is overdue, which takes most of the RTO (right.toml: "a held region does not wait").
    fn is_target_failing_while_source_is_back(self) -> bool {
        let (run, observed) = (self.run, self.observed());
        run.replication.iter().any(|evidence| evidence.down_since.is_some())
            && !run.has_routed()
            && observed.source() == Database::Fenced
            && observed.names().application(&self.direction.pair.from) == Health::Up
            && self.awaits_only_failing_checks()
    }

    /// True if the run has nothing to do but wait for health checks, and those have had their time.
    fn awaits_only_failing_checks(self) -> bool {
        self.awaits_only(|step| matches!(step.work, Work::VerifyProbe { .. }))
    }

    /// The same for all steps that bring the application up. One that crashes never gets as far as its health check.
    fn awaits_only_failing_application(self) -> bool {
        self.awaits_only(|step| {
            let change = step.terms.adjustment().map(|own| own.change);
            matches!(step.work, Work::VerifyProbe { .. })
                || matches!(change, Some(AdjustmentKind::Start | AdjustmentKind::Grow))
        })
    }

    /// True if all open steps are of one kind, and have had their time.
    fn awaits_only(self, is_of_kind: impl Fn(&Step) -> bool) -> bool {
        let is_failing = |step: StepIndex| {
            let allowed = overrun_time(self.inputs, self.run, step).max(self.patience(MIN_PATIENCE_WITH_STEP));
            is_of_kind(&self.run.plan.steps[step]) && self.open_for(step) >= allowed
        };
        self.open_steps().map(is_failing).min() == Some(true)
    }

    /// True if the old region's provider has long been silent in an outage, while that of the target answers. It is lost
    /// with its region, so no probe will say that the database is down. The predicted loss grows for as long as the
    /// switchover waits for its last write, and would end up beyond the RPO.
    fn has_source_vanished(self) -> bool {
        let Self { inputs, now, direction, .. } = self;
        let has_lasted = |since: MonoTime| now.mono.since(since) >= self.patience(MIN_PATIENCE_WITH_PROVIDER);
        let is_silent = |source: &Detector| source.health() == Some(Health::Unknown) && has_lasted(source.since());
        inputs.decider.state(direction.index).met_since.is_some_and(has_lasted)
            && self.observed().sources().any(is_silent)
            && self.observed().target() == Database::Standby
    }

    /// True if the target's provider has long been silent, and its application is not seen to work. It may be lost with its
    /// region, and no probe will ever say that its database is down.
    ///
    /// That counts only until a promotion is sent. Perhaps only the daemon is cut off, and then the promotion goes on, clients
    /// may write there, and the way back takes longer than the rest of the move.
    fn has_target_vanished(self) -> bool {
        let is_silent = |target: &Detector| {
            target.health() == Some(Health::Unknown)
                && target.is_api_silent()
                && self.now.mono.since(target.since()) >= self.patience(MIN_PATIENCE_WITH_PROVIDER)
        };
        let observed = self.observed();
        !self.run.may_have_promoted()
            && observed.targets().any(is_silent)
            && observed.names().application(&self.direction.pair.to) != Health::Up
    }

    fn patience(self, minimum: Duration) -> Duration {
        self.direction.scenario.confirm_for.get().max(minimum)
    }

    /// Returns the steps of the recovery that have begun or may begin.
    fn open_steps(self) -> impl Iterator<Item = StepIndex> {
        let run = self.run;
        run.step_indexes().filter(move |step| {
            !run.steps[*step].is_finished() && !run.plan.steps[*step].terms.post_recovery && run.is_step_ready(*step)
        })
    }

    fn is_for_person(self, step: StepIndex) -> bool {
        matches!(self.run.plan.steps[step].work, Work::Approval { .. } | Work::Task { .. })
    }

    /// Returns the time since which an open step has been at work. A retry begins it anew.
    fn open_for(self, step: StepIndex) -> Duration {
        let resumed = self.run.steps[step].changed.filter(|_| self.run.steps[step].state == StepState::Pending);
        self.now.wall.since(resumed.into_iter().fold(self.run.ready_at(step), Ord::max))
    }

    /// Returns the time for which a step has tried in vain to write to the router.
    fn router_failing_for(self) -> Option<Duration> {
        let run = self.run;
        let is_failing = |step: &StepIndex| match &run.steps[*step].state {
            StepState::Applied(Applied::Accepted { .. }) => false,
            StepState::Parked { .. } => run.guard_stop(*step).is_none(),
            StepState::Applied(_) => true,
            // It only waits for the change that its lead has made.
            _ if run.steps[*step].attempts == 0
                && self.inputs.ledger.lead_of(run).is_some_and(|lead| lead.has_routed() && lead.ended.is_none()) =>
            {
                false
            }
            _ => {
                let names = Observed::new(self.inputs, self.now, self.direction).names();
                run.steps[*step].attempts > 1 || names.is_routing_unavailable() || names.is_router_silent()
            }
        };
        let calls_router = |step: &StepIndex| {
            is_router_check(&run.plan.steps[*step]) || run.steps_with(EffectKind::Route).any(|route| route == *step)
        };
        self.open_steps().filter(calls_router).filter(is_failing).map(|step| self.open_for(step)).max()
    }

    /// Returns the time for which a planned move has tried in vain to start what it has stopped in the old region.
    fn start_failing_for(self) -> Option<Duration> {
        let is_failing = |step: &StepIndex| self.run.is_planned_switchover() && is_start_failing(self.run, *step);
        self.open_steps().filter(is_failing).map(|step| self.open_for(step)).max()
    }

    /// True if a member has long been ready for a change of the traffic that its lead holds back. No gate of its own
    /// stops that step.
    fn has_long_idle_route(self) -> bool {
        let run = self.run;
        let is_idle = |step: &StepIndex| run.steps[*step].state == StepState::Pending && run.is_step_ready(*step);
        let mut routes = run.steps_with(EffectKind::Route).filter(is_idle);
        self.inputs.ledger.lead_of(run).is_some_and(|lead| !lead.has_routed())
            && routes.any(|step| self.open_for(step) >= self.patience(MIN_PATIENCE))
    }

    /// True if a guard or a failure has stopped a step for long enough.
    fn has_long_stop(self) -> bool {
        let run = self.run;
        let mut stopped = run.step_indexes().filter(|step| matches!(run.steps[*step].state, StepState::Parked { .. }));
        stopped.any(|step| {
            let has_failed = run.guard_stop(step).is_none_or(is_for_failed_fence);
            let patience = self.patience(if has_failed { MIN_PATIENCE_WITH_STEP } else { MIN_PATIENCE });
            // A step that is refused again and again has been stopped all the while.
            let since = if run.refusals(step) > Some(1) { Some(run.ready_at(step)) } else { run.steps[step].changed };
            !self.is_for_person(step) && since.is_some_and(|at| self.now.wall.since(at) >= patience)
        })
    }

    /// True at the last moment at which another move could meet the RTO, if this one is not about to finish.
    fn is_overdue(self) -> bool {
        let Self { inputs, now, direction, run } = self;
        // A failover is quicker than the switchover in its place. One that needs a new approval is not.
        let is_slow_switchover = run.is_outage_switchover()
            && run.purpose == Purpose::Automatic
            && !run.may_have_promoted()
            && inputs.times.since_start(&run.id, now.mono) >= Some(MIN_SWITCHOVER_TIME);
        let has_overrun = |step: StepIndex| {
            let (definition, state) = (&run.plan.steps[step], &run.steps[step].state);
            // A provider finishes a promotion that it has accepted, and another would begin from nothing. That does not
            // hold for one that has fallen silent: it may be lost with its region.
            let is_promoting = run.has_outage()
                && self.observed().target() != Database::Unknown
                && run.promotions().any(|promotion| promotion == step)
                && matches!(state, StepState::Applied(Applied::Accepted { .. }));

            matches!(definition.work, Work::Action(_) | Work::VerifyProbe { .. })
                && !is_promoting
                && self.open_for(step) >= overrun_time(inputs, run, step)
        };
        let is_late = |since: WallTime| {
            // The outage of a planned move is our own doing, and need not use up the RTO before it is undone.
            now.wall + self.detour() >= decide_by(inputs.settings, inputs.ledger, direction.scenario, since)
                || (!run.has_outage() && now.wall >= since + direction.scenario.rto.get() / 2)
        };
        (is_slow_switchover || self.open_steps().any(has_overrun)) && self.down_since().is_some_and(is_late)
    }

    /// Returns the time that must pass before another move can begin, if the rest of the unit has arrived, this
    /// application does not come up there, and a third region has a standby.
    ///
    /// The way on then leads through the target: the name follows the databases, the standby is pointed to them,
    /// and the new outage is confirmed. An application that is only slow keeps its time: see `fault::next_try_at`.
    fn detour(self) -> Duration {
        let Self { inputs, now, direction, .. } = self;
        let has_standby = || {
            let mut others = active_directions(inputs.settings, inputs, direction.service()).into_iter();
            others.any(|other| Observed::new(inputs, now, other).target() == Database::Standby)
        };
        if !self.awaits_only_failing_application() || arrived_member(inputs, now, direction).is_none() || !has_standby()
        {
            return Duration::ZERO;
        }
        let plans = [&direction.scenario.plan, &direction.pair.reprotect].into_iter().flatten();
        let times = plans.filter_map(|name| inputs.settings.plan(name)).map(|plan| plan_duration(inputs.ledger, plan));
        times.fold(direction.scenario.confirm_for.get(), Duration::saturating_add)
    }

    /// Returns the time since which clients have not been served: that of the outage, or of the move's own interruption.
    ///
    /// Clients whom a name sends to the target before its promotion wait for the whole move. No incident says so, because
    /// the active region is healthy.
    fn down_since(self) -> Option<WallTime> {
        let run = self.run;
        let observed = self.observed();
        if run.has_outage() {
            Some(run.outage_start)
        } else if observed.target() == Database::Standby && observed.traffic(&self.direction.pair.to) == Traffic::Here {
            Some(run.started)
        } else {
            run.interrupted_at()
        }
    }

    /// True if a fence has taken twice its estimate. Until then, a silent server may be the fence's own effect.
    fn has_overdue_fence(self) -> bool {
        let run = self.run;
        self.open_steps().filter(|step| run.steps_with(EffectKind::Fence).any(|fence| fence == *step)).any(|step| {
            self.open_for(step) >= run.plan.steps[step].estimate.get().saturating_mul(2).max(MIN_PATIENCE_WITH_CALL)
        })
    }

    /// True if a database of the target has been down for longer than the run explains: a promotion may restart it.
    fn is_target_lost(self) -> bool {
        let Self { inputs, now, direction, run } = self;
        let scenario = scenario_of_run(inputs.settings, direction.scenario, Some(run));
        let promoted = run.promotions().filter(|step| run.is_done(*step)).filter_map(|step| run.steps[step].changed);
        let promoted_at = promoted.max().map(|at| now.mono_of(at));
        let unexplained_since = |probe: &ProbeName| {
            let since = inputs.monitor.down_since(inputs.monitor.index_of(probe)?, now.mono)?;
            match (promoted_at, inputs.settings.probe(probe)) {
                // The server is back from its restart, and its probe needs some attempts to say so.
                (Some(at), Some(probe)) if since < at => {
                    Some(at + probe.fast_interval.get().saturating_mul(probe.rise))
                }
                _ => Some(since),
            }
        };
        let Some(since) = scenario.replication.iter().filter_map(|pair| unexplained_since(&pair.standby)).min() else {
            return false;
        };
        let promoting = run.promotions().filter(|step| run.may_have_changed(*step) && !run.is_done(*step));
        let restarts = promoting.map(|step| run.plan.steps[step].estimate.get().saturating_mul(2));
        now.mono.since(since.max(now.mono_of(run.started))) >= restarts.fold(self.patience(MIN_PATIENCE), Duration::max)
    }

    fn is_maintenance(self) -> bool {
        let Self { inputs, now, direction, run } = self;
        let lost_at = inputs.decider.state(direction.index).met_since.map(|since| now.wall_of(since));
        let mut stops = run.steps_with(EffectKind::Fence).chain(run.steps_with(EffectKind::Scale));
        run.plan.steps.iter().any(|step| step.terms.roles.follows(&run.service))
            && Some(run.started) < lost_at
            && !run.past_no_return()
            && !stops.any(|step| run.may_have_changed(step))
    }
}

/// True if the promotion waits because a best-effort fence has failed. That step has ended, so the run never repeats
/// it.
fn is_for_failed_fence(stop: GuardStop) -> bool {
    (stop.gate, stop.reason) == (Gate::BeforePromotion, StopReason::StrandedWrites)
}
