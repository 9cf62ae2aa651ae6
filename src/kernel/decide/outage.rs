//! Says whether a service as a whole is down or serves.

use crate::decide::condition::is_dormant;
use crate::decide::context::Inputs;
use crate::model::indexes::ScenarioIndex;
use crate::model::{ScenarioSettings, ServiceName, Truth};

/// Returns the scenarios that watch the side from which the service runs.
pub(crate) fn watching<'a>(inputs: Inputs<'a>, service: &ServiceName) -> Vec<(&'a ScenarioSettings, Truth)> {
    let scenarios = inputs.decider.services().scenarios(inputs.settings, service);
    let awake = scenarios.filter(|(_, scenario)| !is_dormant(inputs.ledger, scenario));
    awake.map(|(index, scenario)| (scenario, inputs.decider.state(ScenarioIndex(index)).truth)).collect()
}

/// True if the service has an outage now. An incident may stay open after its service has recovered.
pub(crate) fn is_in_outage(inputs: Inputs<'_>, service: &ServiceName) -> bool {
    let is_down = |(scenario, truth): &(&ScenarioSettings, Truth)| {
        *truth != Truth::False && inputs.ledger.open_incident(&scenario.name).is_some()
    };
    watching(inputs, service).iter().any(is_down)
}

/// True if no condition of the service is met or in doubt, and no run is moving it.
pub(crate) fn is_serving(inputs: Inputs<'_>, service: &ServiceName) -> bool {
    inputs.ledger.active_run_of(service).is_none_or(|run| !run.has_outage())
        && watching(inputs, service).iter().all(|(_, truth)| *truth == Truth::False)
}
