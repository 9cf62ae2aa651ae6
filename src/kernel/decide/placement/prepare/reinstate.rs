//! Makes the active region the primary again. The run is derived from the failover into that region, whose promotion
//! lifts a fence or a hold.

use std::time::Duration;

use crate::decide::context::DecideContext;
use crate::decide::context::Inputs;
use crate::decide::guards::admit::{Admitted, Occasion, Request, admit};
use crate::decide::placement::observe::Assessment;
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::placement::observe::fences::{fencing_move, is_held_by_restart};
use crate::decide::placement::observe::parts::{is_start_pending, lacks_process};
use crate::decide::placement::operation::PreparedRun;
use crate::decide::placement::prepare::sent_names::names_under_way;
use crate::decide::placement::service_state::{ACTIVE, Database, Traffic};
use crate::decide::regions::stored::{Direction, last_run_end, store_roles, wake_at};
use crate::journal::state::run::RunLedger;
use crate::model::AdjustmentKind::{Start, Stop};
use crate::model::execution::action_facts::ActionFacts;
use crate::model::{
    Arguments, EffectKind, Now, Plan, PlanName, Purpose, RegionName, RunKind, ScenarioSettings, ServiceRoles, Step,
    Work,
};
use crate::plan::application::scales_beside_promotion;
use crate::plan::edit::{bind_plan, move_before_promotions, remove_steps};
use crate::plan::moves::effect;
use crate::plan::parts::Process;
use crate::plan::router_check::{checks_of, insert_router_checks};
use crate::wording::names::return_plan_name;

/// The wait before the second attempt to lift a fence. It doubles with each further one.
const FIRST_BACKOFF: Duration = Duration::from_secs(5);
/// Maximum number of times that the traffic is sent back within [`RESTORE_WINDOW`]. Whatever keeps changing it has a
/// reason, or will not stop.
const MAX_RESTORES: usize = 3;
const RESTORE_WINDOW: Duration = Duration::from_hours(1);

/// A run that makes the active region the primary again.
pub(crate) struct Reinstatement {
    /// The active region's condition and objectives, under the name of the scenario that leads there.
    scenario: ScenarioSettings,
    pub(crate) plan: Plan,
    /// The region from which it takes the service back.
    pub(crate) leaves: RegionName,
    /// True if its fence stops a region that has the clients.
    cuts_off_clients: bool,
}

impl Reinstatement {
    /// Returns the run that takes the service back from the direction's `to`, with the user's steps and the traffic.
    pub(crate) fn back_from(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Option<Self> {
        let back = direction.reversed(inputs.settings, inputs)?.scenario;
        let mut plan = bind_plan(inputs.settings, back.plan.as_ref(), &Arguments::new())?;
        let (observed, growth) = (evidence(inputs, now, direction), scales_beside_promotion(&plan));
        let sent = names_under_way(inputs, now, direction);
        let keeps_traffic = sent.is_empty() && has_left_traffic(inputs, now, direction);
        // Such a region is fenced once the router shows that the clients have left it.
        let may_have_clients = !keeps_traffic && observed.target_traffic == Traffic::Unknown;
        let cuts_off_clients = observed.target.takes_writes() && observed.target_traffic == Traffic::Here;
        let (start, stop) = (Start.in_region(&direction.pair.from), Stop.in_region(&direction.pair.to));
        let was_stopped = has_stopped_workloads(inputs, direction) || lacks_process(inputs, now, direction);
        remove_steps(&mut plan, |step| match (&step.work, effect(step)) {
            _ if step.terms.is_part_of(&start) => !was_stopped,
            _ if step.terms.is_part_of(&stop) => !was_stopped || may_have_clients,
            (_, Some(EffectKind::Fence)) => observed.target == Database::Standby || may_have_clients,
            (_, Some(EffectKind::Route)) => keeps_traffic,
            // The health check guards only a change of the traffic, away from a region that could go on serving.
            (Work::VerifyProbe { .. }, _) => {
                let are_at_standby = observed.target == Database::Standby && observed.target_traffic == Traffic::Here;
                keeps_traffic || cuts_off_clients || are_at_standby || observed.source_traffic == Traffic::Here
            }
            // The active region has never shrunk.
            _ => growth.contains(&step.name) || step.terms.adjustment().is_some(),
        });
        // A name that is on its way to a region which cannot be fenced takes the clients there for a while, whatever
        // follows. They would find that region without what they had written here, so the name is called back first.
        for name in sent.iter().filter(|name| !evidence(inputs, now, name.direction).target.answers()) {
            move_before_promotions(&mut plan, name.step);
        }
        plan.name = PlanName::new(return_plan_name(plan.name.as_str()));
        plan.point_of_no_return = None;
        let scenario =
            ScenarioSettings { name: back.name.clone(), replication: Vec::new(), ..direction.scenario.clone() };
        Some(Self { scenario, plan, leaves: direction.pair.to.clone(), cuts_off_clients })
    }

    /// Returns the run with only the steps of one kind: those that make the databases in the direction's `from`
    /// writable, or those that send the clients there.
    pub(crate) fn only(kind: EffectKind, inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Option<Self> {
        let mut run = Self::back_from(inputs, now, direction)?;
        remove_steps(&mut run.plan, |step| effect(step) != Some(kind));
        (!run.plan.steps.is_empty()).then_some(run)
    }

    /// Returns the run that only starts these processes in the direction's `from`, and has the steps of one further kind.
    pub(crate) fn starting(
        processes: &[&Process],
        further: Option<EffectKind>,
        inputs: Inputs<'_>,
        now: Now,
        direction: Direction<'_>,
    ) -> Option<Self> {
        let run = Self::back_from(inputs, now, direction)?;
        let back = direction.reversed(inputs.settings, inputs)?.scenario;
        let mut plan = bind_plan(inputs.settings, back.plan.as_ref(), &Arguments::new())?;
        let is_start = |step: &Step| processes.iter().any(|process| process.start_step == step.name);
        remove_steps(&mut plan, |step| !is_start(step) && further.is_none_or(|kind| effect(step) != Some(kind)));
        (!plan.steps.is_empty()).then_some(Self { plan: Plan { steps: plan.steps, ..run.plan }, ..run })
    }

    pub(crate) fn prepare(self, facts: &ActionFacts, admitted: Admitted, purpose: Purpose) -> PreparedRun {
        let Self { scenario, mut plan, cuts_off_clients, .. } = self;
        if cuts_off_clients {
            let checks = checks_of(facts, &plan);
            insert_router_checks(&mut plan, checks);
        }
        PreparedRun { admitted, scenario, incident: None, purpose, plan, kind: RunKind::Ungraceful }
    }
}

/// Returns the move in this direction that is under way, or that was just ended for the return of the service's unit.
fn begun_move<'i>(inputs: Inputs<'i>, direction: Direction<'_>) -> Option<&'i RunLedger> {
    direction.active_move(inputs.ledger).or_else(|| {
        direction.awaited_return(inputs)?;
        let last = inputs.ledger.runs.newest(None).find(|run| run.service == *direction.service())?;
        let last = inputs.ledger.runs.get(&last.id)?;
        (last.scenario == direction.scenario.name && last.is_superseded() && !last.is_reprotect()).then_some(last)
    })
}

/// True if a move may have stopped workloads in the direction's `from` or started them in its place, and nothing has
/// started them there since.
pub(crate) fn has_stopped_workloads(inputs: Inputs<'_>, direction: Direction<'_>) -> bool {
    let region = &direction.pair.from;
    is_start_pending(inputs, direction)
        || begun_move(inputs, direction).is_some_and(|run| {
            run.may_have_resized(&Stop.in_region(region)) || run.may_have_resized(&Start.in_region(&direction.pair.to))
        })
}

/// True if a move in this direction was begun, and has left the traffic as it was. The way back then needs no router.
fn has_left_traffic(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    let fencing = || fencing_move(inputs, now, &[direction]).map(|(_, run)| run);
    let Some(run) = begun_move(inputs, direction).or_else(fencing) else { return false };
    // The lead changes a record that both have.
    if inputs.ledger.lead_of(run).is_some_and(RunLedger::has_routed) {
        return false;
    }
    let (observed, mut routes) = (evidence(inputs, now, direction), run.steps_with(EffectKind::Route));
    match (observed.source_traffic, observed.target_traffic) {
        (Traffic::Here, Traffic::Elsewhere) => !run.has_routed() && !routes.any(|step| run.is_done(step)),
        (Traffic::Elsewhere, _) | (_, Traffic::Here | Traffic::Unobserved) => false,
        _ => routes.all(|step| run.steps[step].attempts == 0 && !run.is_done(step)),
    }
}

/// Prepares the run that lifts this daemon's fence or hold from the active region.
pub(super) fn lift_fence(
    cx: &mut DecideContext<'_>,
    now: Now,
    facts: &ActionFacts,
    assessment: &Assessment<'_>,
) -> Option<PreparedRun> {
    let (first, inputs) = (assessment.direction(ACTIVE), cx.inputs());
    let fenced_by = fencing_move(inputs, now, &assessment.directions);
    let is_hold = fenced_by.is_none() && is_held_by_restart(inputs, now, first);
    let occasion = if is_hold { Occasion::EndHold } else { Occasion::LiftFence };
    let admitted = admit(inputs, now, Request::new(occasion, first.scenario)).ok()?;
    if is_lifted_by_other(inputs, now, first) {
        return None;
    }
    let roles = first.roles(inputs.ledger);
    if roles.lifts > 0 {
        let last_try = last_run_end(inputs, now, first.service()).unwrap_or_default();
        let due = last_try + FIRST_BACKOFF * (1 << (roles.lifts - 1));
        if now.mono < due {
            wake_at(cx, first, due);
            return None;
        }
    }
    let run = match fenced_by {
        Some((given_up, _)) => Reinstatement::back_from(inputs, now, given_up),
        None => Reinstatement::only(EffectKind::Promote, inputs, now, first),
    }?;
    let roles = ServiceRoles { lifts: roles.lifts + 1, ..roles };
    store_roles(cx, now, first.service(), roles).then(|| run.prepare(facts, admitted, Purpose::LiftFence))
}

/// Prepares the run that sends the clients back to the active region.
pub(super) fn restore_traffic(
    inputs: Inputs<'_>,
    now: Now,
    facts: &ActionFacts,
    assessment: &Assessment<'_>,
) -> Option<PreparedRun> {
    let direction = assessment.direction(ACTIVE);
    let admitted = admit(inputs, now, Request::new(Occasion::RestoreTraffic, direction.scenario)).ok()?;
    let is_restore = |run: &RunLedger| run.purpose == Purpose::RestoreTraffic && run.service == *direction.service();
    let recent = inputs.ledger.runs.newest(None).take_while(|run| now.wall.since(run.started) < RESTORE_WINDOW);
    if recent.filter(|run| is_restore(run)).count() >= MAX_RESTORES {
        return None;
    }
    let run = Reinstatement::only(EffectKind::Route, inputs, now, direction)?;
    Some(run.prepare(facts, admitted, Purpose::RestoreTraffic))
}

/// True if another service of the same database has begun to lift the fence, or may have done so since it was read.
fn is_lifted_by_other(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    let (shared, observed) = (inputs.decider.units(), evidence(inputs, now, direction));
    shared.group_of(direction.service()).iter().filter(|other| *other != direction.service()).any(|other| {
        let has_begun = inputs.ledger.roles.get(other).is_some_and(|roles| roles.lifts > 0);
        let is_unread =
            !observed.has_source_reported_after(last_run_end(inputs, now, other)) && !observed.is_source_unanswered;
        (has_begun || is_unread) && shared.covers(other, direction.service())
    })
}
