//! Applies maintenance windows to a scenario: an expected failure opens no incident and starts no run.

use crate::decide::context::{DecideContext, Inputs};
use crate::decide::placement::observe::shared_servers::stored_sharers;
use crate::detect::voting::quorum_loss::Outage;
use crate::model::indexes::ScenarioIndex;
use crate::model::{Condition, ExpectedState, Hold, MaintenanceWindow, Now, ScenarioSettings, Subject, Truth};

/// Returns the condition's value without the failures that a window explains. An incident that is open keeps its
/// value, so that it is not reported as over; it is silenced instead.
pub(crate) fn apply_maintenance(
    cx: &mut DecideContext<'_>,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
    outage: Outage,
) -> Outage {
    let is_silenced = is_failure_expected(cx.inputs(), now, scenario);
    cx.notifier.maintenance.set_silenced(&scenario.name, is_silenced);
    let state = &mut cx.decider.scenarios[index];
    if std::mem::replace(&mut state.is_silenced, is_silenced) && !is_silenced {
        state.silenced_until = Some(now.mono);
        // The time within the window neither confirms an outage nor counts as reported.
        state.met_since = None;
        state.downtime = Default::default();
        cx.notifier.reopen_scenario(index);
    }
    if is_silenced && cx.journal.ledger().open_incident(&scenario.name).is_none() {
        return Outage { truth: Truth::False, lacks_quorum: false };
    }
    outage
}

/// True if the service is under maintenance, or only probes under maintenance could make the condition true.
fn is_failure_expected(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings) -> bool {
    let maintenance = &inputs.notifier.maintenance;
    if maintenance.windows().is_empty() {
        return false;
    }
    if maintenance.of_service(&scenario.service).is_some() {
        return true;
    }
    let is_masked =
        |subject: &Subject| subject.is != ExpectedState::Up && maintenance.of_probe(&subject.probe).is_some();
    let mut unmasked = |subject: &Subject| match is_masked(subject) {
        true => Truth::False,
        false => inputs.monitor.evaluate_subject(subject, now.mono),
    };
    scenario.when.subjects().into_iter().any(is_masked) && scenario.when.evaluate(&mut unmasked) == Truth::False
}

/// Returns the window that keeps the daemon from acting on a scenario by itself: one that explains its failure, one on
/// the side that it would fail over to, or one on a service that shares its database.
pub(crate) fn blocking_window<'a>(inputs: Inputs<'a>, scenario: &ScenarioSettings) -> Option<&'a MaintenanceWindow> {
    let maintenance = &inputs.notifier.maintenance;
    if maintenance.windows().is_empty() {
        return None;
    }
    let watched = maintenance.is_silenced(&scenario.name).then_some(&scenario.when);
    let subjects = watched.into_iter().chain(&scenario.requires).flat_map(Condition::subjects);
    let probes = subjects.map(|subject| &subject.probe).chain(scenario.replication.iter().map(|pair| &pair.standby));
    let of_probes = probes.filter_map(|probe| maintenance.of_probe(probe));
    let shares = |other| {
        (scenario.regions.is_some() && inputs.decider.units().is_same_group(&scenario.service, other))
            || stored_sharers(inputs.ledger, &scenario.service).any(|sharer| sharer == other)
    };
    let of_unit = maintenance.windows().iter().filter(|window| window.scope.services.iter().any(shares));
    of_probes.chain(of_unit).chain(maintenance.of_service(&scenario.service)).max_by_key(|window| window.end)
}

pub(crate) fn maintenance_hold(inputs: Inputs<'_>, scenario: &ScenarioSettings) -> Option<Hold> {
    Some(Hold::Maintenance { window: Box::new(blocking_window(inputs, scenario)?.clone()) })
}
