//! Finds the names of a service that the router is about to point at another region.
//!
//! A change that the router has accepted takes effect even if its run is aborted, and until then no probe shows it. The
//! run may be that of another member which has the same name, or may have been replaced by a move to a third region. A way
//! back that overlooked it would make the active region writable, and then lose its clients to the abandoned target
//! (right.toml: "a name that was sent is called back").

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::regions::stored::{Direction, active_directions};
use crate::journal::state::run::RunLedger;
use crate::model::{EffectKind, Now, RunResult, StepName};
use crate::plan::moves::effect;

/// Older runs are not read. A move that has waited for so long has a change that the probes show.
const MAX_RUN_AGE: Duration = Duration::from_hours(24);

/// A change of the traffic that the router has accepted, and was not seen to serve.
pub(super) struct SentName<'a> {
    /// The service's direction to the region where the name will lead.
    pub(super) direction: Direction<'a>,
    /// The step that changes this name in the service's own plans.
    pub(super) step: &'a StepName,
}

/// Returns the names that moves of the unit have sent since the service last arrived in the direction's `from`.
pub(super) fn names_under_way<'a>(inputs: Inputs<'a>, now: Now, direction: Direction<'_>) -> Vec<SentName<'a>> {
    let (service, units) = (direction.service(), inputs.decider.units());
    let has_arrived =
        |run: &RunLedger| run.service == *service && run.reroutes() && matches!(run.ended, Some((RunResult::Done, _)));
    let recent = inputs.ledger.runs.newest(None);
    let recent = recent.take_while(|run| now.wall.since(run.started) < MAX_RUN_AGE && !has_arrived(run));
    let directions = active_directions(inputs.settings, inputs, service);
    let mut sent = Vec::new();
    for run in recent.filter(|run| run.service == *service || units.is_same_group(&run.service, service)) {
        let Some(other) = Direction::named(inputs.settings, inputs, &run.scenario) else { continue };
        let is_same = |own: &&Direction<'_>| (&own.pair.from, &own.pair.to) == (&other.pair.from, &other.pair.to);
        let Some(own) = directions.iter().find(is_same) else { continue };
        sent.extend(steps_sent_by(inputs, &run, *own).into_iter().map(|step| SentName { direction: *own, step }));
    }
    sent
}

/// Returns the steps of the direction's plan whose change this run has sent.
fn steps_sent_by<'a>(inputs: Inputs<'a>, run: &RunLedger, direction: Direction<'_>) -> Vec<&'a StepName> {
    let plan = direction.scenario.plan.as_ref().and_then(|plan| inputs.settings.plan(plan));
    let routes = plan.into_iter().flat_map(|plan| &plan.steps).filter(|step| effect(step) == Some(EffectKind::Route));
    let sent = routes.filter(|own| {
        run.routes_under_way().filter_map(|name| run.plan.step(name)).any(|other| {
            let actions = own.work.action().zip(other.work.action());
            (run.service == *direction.service() && own.name == other.name)
                || actions.is_some_and(|(own, other)| own.params == other.params)
        })
    });
    sent.map(|step| &step.name).collect()
}
