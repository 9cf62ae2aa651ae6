//! Makes the active region the primary again. The run is derived from the failover into that region, whose promotion
//! lifts a fence or a hold.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::guards::admit::{Admitted, Occasion, Request, admit};
use crate::decide::placement::own_fence::fencing_move;
use crate::decide::placement::state::{Database, Traffic};
use crate::decide::regions::observed::Observed;
use crate::decide::regions::stored::{Direction, active_directions, last_run_end, store_roles, wake_at};
use crate::journal::state::run::RunLedger;
use crate::model::{
    AbortCause, Arguments, EffectKind, Now, Plan, PlanName, Purpose, RunId, RunKind, ScenarioSettings, ServiceRoles,
    Work,
};
use crate::plan::application::scales_beside_promotion;
use crate::plan::edit::remove_steps;
use crate::plan::moves::effect;
use crate::run::context::RunContext;
use crate::run::placement::give_way::clear_the_way;
use crate::run::start::{NewRun, bind_plan, start_plan};

/// Maximum number of attempts to lift one fence.
const MAX_LIFTS: u32 = 3;
/// The wait before the second attempt. It doubles with each further one.
const FIRST_BACKOFF: Duration = Duration::from_secs(5);

/// A run that makes the active region the primary again.
pub(crate) struct Reinstatement {
    /// The active region's condition and objectives, under the name of the scenario that leads there.
    scenario: ScenarioSettings,
    pub(crate) plan: Plan,
}

impl Reinstatement {
    /// Returns the run that takes the service back from the direction's `to`, with the user's steps and the traffic.
    pub(crate) fn back_from(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Option<Self> {
        let back = direction.reversed(inputs.settings, inputs)?.scenario;
        let mut plan = bind_plan(inputs.settings, back.plan.as_ref(), &Arguments::new())?;
        let (observed, growth) = (Observed::new(inputs, now, direction), scales_beside_promotion(&plan));
        remove_steps(&mut plan, |step| match (&step.work, effect(step)) {
            (_, Some(EffectKind::Fence)) => observed.target() == Database::Standby,
            // The health check guards only a change of the traffic.
            (Work::VerifyProbe { .. }, _) => observed.traffic(&direction.pair.from) == Traffic::Here,
            // The active region has never shrunk, and a resize starts what the move has stopped.
            _ => growth.contains(&step.name) || step.terms.sizing().is_some(),
        });
        plan.name = PlanName::new(format!("{}@reinstate", plan.name));
        plan.point_of_no_return = None;
        let scenario =
            ScenarioSettings { name: back.name.clone(), replication: Vec::new(), ..direction.scenario.clone() };
        Some(Self { scenario, plan })
    }

    /// Returns the run that only makes the databases in the direction's `from` writable, because nothing has moved.
    pub(crate) fn of_databases(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Option<Self> {
        let mut run = Self::back_from(inputs, now, direction)?;
        remove_steps(&mut run.plan, |step| effect(step) != Some(EffectKind::Promote));
        (!run.plan.steps.is_empty()).then_some(run)
    }

    pub(crate) fn start(
        self,
        cx: &mut RunContext<'_>,
        now: Now,
        admitted: Admitted,
        purpose: Purpose,
    ) -> Option<RunId> {
        let Self { scenario, plan } = self;
        let new = NewRun { scenario: &scenario, incident: None, purpose, plan, kind: RunKind::Ungraceful };
        start_plan(cx, now, admitted, new)
    }
}

/// Lifts this daemon's fence or hold from the active region of the direction's service.
pub(crate) fn lift_fence(cx: &mut RunContext<'_>, now: Now, direction: Direction<'_>) {
    let (inputs, roles) = (cx.inputs(), direction.roles(cx.journal.ledger()));
    let active = inputs.ledger.active_run_of(direction.service());
    if roles.lifts >= MAX_LIFTS
        || active.is_some_and(RunLedger::is_reinstatement)
        || is_left_to_other(inputs, direction)
    {
        return;
    }
    let request =
        Request { despite: active.map(|run| &run.id), ..Request::new(Occasion::LiftFence, direction.scenario) };
    let Ok(admitted) = admit(inputs, now, request) else { return };
    if let Some(run) = active.map(|run| run.id.clone()) {
        let reason = format!("the database in {} takes no writes", direction.pair.from);
        return clear_the_way(cx, now, &run, AbortCause::GaveWay { reason });
    }
    if roles.lifts > 0 {
        let due = last_run_end(inputs, now, direction.service()).unwrap_or_default()
            + FIRST_BACKOFF * (1 << (roles.lifts - 1));
        if now.mono < due {
            return wake_at(&mut cx.decide_context(), direction, due);
        }
    }
    let run = match fencing_move(inputs, now, &active_directions(cx.settings, inputs, direction.service())) {
        Some((given_up, _)) => Reinstatement::back_from(inputs, now, given_up),
        None => Reinstatement::of_databases(inputs, now, direction),
    };
    let roles = ServiceRoles { lifts: roles.lifts + 1, ..roles };
    if let Some(run) = run
        && store_roles(&mut cx.decide_context(), now, direction.service(), roles)
    {
        run.start(cx, now, admitted, Purpose::LiftFence);
    }
}

/// True if another service of the same database has begun to lift the fence.
fn is_left_to_other(inputs: Inputs<'_>, direction: Direction<'_>) -> bool {
    let shared = inputs.decider.shared_databases();
    shared.group_of(direction.service()).iter().filter(|other| *other != direction.service()).any(|other| {
        inputs.ledger.roles.get(other).is_some_and(|roles| roles.lifts > 0) && shared.covers(other, direction.service())
    })
}
