//! An optional database does not tie its services together. It follows when all have moved, or when it is lost.

use crate::decide::context::Inputs;
use crate::decide::maintenance::blocking_window;
use crate::decide::policy::effective_mode;
use crate::decide::regions::stored::{Direction, active_directions};
use crate::journal::state::run::RunLedger;
use crate::model::{AdjustmentKind, Mode, Now, Plan, RegionName, ScenarioName, ServiceName, Step, StepGuard, Truth};
use crate::run::context::RunContext;

/// Returns another service that keeps the optional database of a step where it is.
pub(crate) fn awaited_user(
    cx: &RunContext<'_>,
    now: Now,
    scenario: &ScenarioName,
    plan: &Plan,
    step: &Step,
) -> Option<ServiceName> {
    let adjustment = step.terms.adjustment().filter(|adjustment| adjustment.change.is_of_optional_part())?;
    let (inputs, units) = (cx.inputs(), cx.decider.units());
    let own = Direction::named(cx.settings, inputs, scenario)?;
    let is_promotion = adjustment.change == AdjustmentKind::Promote;
    let primary = if is_promotion { &adjustment.region } else { &own.pair.from };
    let objects = |user: &&ServiceName| {
        let directions = active_directions(cx.settings, inputs, user);
        let Some(first) = directions.first() else { return false };
        let mode = effective_mode(cx.settings, inputs.ledger, first.scenario);
        let is_arriving = |direction: &Direction<'_>| {
            direction.pair.to == *primary
                && direction.active_move(inputs.ledger).is_some_and(RunLedger::may_have_promoted)
        };
        let agrees = first.pair.from == *primary
            || (is_promotion && directions.iter().any(is_arriving))
            || (is_promotion && mode == Mode::Auto && is_down_in(inputs, now, own.service(), step, &first.pair.from));
        !agrees || mode == Mode::AlertOnly || blocking_window(inputs, first.scenario).is_some()
    };
    let servers = cx.runs.facts().touches(step.work.action()?, &plan.parameters);
    let users = servers.iter().flat_map(|server| units.optional_users(server));
    users.filter(|user| *user != own.service() && !units.is_same_group(user, own.service())).find(objects).cloned()
}

/// True if the database that a step promotes is down in another region. The same step of the plan that leads there
/// names its probe.
fn is_down_in(inputs: Inputs<'_>, now: Now, service: &ServiceName, step: &Step, region: &RegionName) -> bool {
    let mut directions =
        inputs.decider.directions_of(service).iter().filter_map(|index| Direction::at(inputs.settings, *index));
    let there = directions.find(|direction| direction.pair.to == *region);
    let step = there.and_then(|there| inputs.settings.plan(there.scenario.plan.as_ref()?)?.step(&step.name));
    let truths: Vec<Truth> = step.into_iter().flat_map(|step| condition_truths(inputs, now, step)).collect();
    truths.contains(&Truth::False) && !truths.contains(&Truth::Unknown)
}

/// True for a step on an optional part that is not up.
pub(crate) fn awaits_part(inputs: Inputs<'_>, now: Now, step: &Step) -> bool {
    step.terms.is_of_optional_part() && condition_truths(inputs, now, step).any(|truth| truth != Truth::True)
}

fn condition_truths(inputs: Inputs<'_>, now: Now, step: &Step) -> impl Iterator<Item = Truth> {
    step.terms.when.iter().filter_map(move |guard| match guard {
        StepGuard::Holds(condition) => Some(inputs.monitor.truth(condition, now.mono)),
        StepGuard::Parameter { .. } | StepGuard::Step { .. } => None,
    })
}
