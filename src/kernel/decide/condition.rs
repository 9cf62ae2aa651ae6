//! Evaluates a scenario's condition, which counts as an outage only where the service runs.

use crate::decide::context::Inputs;
use crate::decide::one_way::location::is_dormant_watcher;
use crate::decide::one_way::new_side::evaluate_one_way;
use crate::decide::placement::observe::local_failover::reporters;
use crate::decide::placement::observe::parts::{is_application_excused, is_fenced_by_unit};
use crate::decide::regions::stored::{Direction, is_active};
use crate::detect::voting::quorum_loss::Outage;
use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::RunLedger;
use crate::model::{Health, Now, ScenarioSettings, Truth};

/// Evaluates the condition of a scenario of either kind.
pub(crate) fn evaluate_condition(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings) -> Outage {
    match Direction::named(inputs.settings, inputs, &scenario.name) {
        Some(direction) => evaluate_direction(inputs, now, direction),
        None => evaluate_one_way(inputs, now, scenario),
    }
}

/// Evaluates the condition of a direction. It is false if the daemon's own move explains the failed probes.
pub(crate) fn evaluate_direction(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Outage {
    let no_outage = Outage { truth: Truth::False, lacks_quorum: false };
    if has_left_region(inputs.ledger, direction.scenario) && !is_lost_while_leaving(inputs, direction) {
        return no_outage;
    }
    let outage = inputs.monitor.outage(&direction.scenario.when, now.mono);
    let is_excused = || is_application_excused(inputs, now, direction) || is_fenced_by_unit(inputs, now, direction);
    if outage.truth == Truth::True && is_excused() { no_outage } else { outage }
}

/// True for a scenario that watches a side or a region in which its service is not running.
pub(crate) fn is_dormant(ledger: &Ledger, scenario: &ScenarioSettings) -> bool {
    match &scenario.regions {
        Some(pair) => !is_active(ledger, &scenario.service, pair),
        None => is_dormant_watcher(ledger, scenario),
    }
}

/// True if a failure of the scenario's `from` is no outage: the service runs elsewhere, or a switchover has fenced it.
pub(crate) fn has_left_region(ledger: &Ledger, scenario: &ScenarioSettings) -> bool {
    let is_leaving = |run: &RunLedger| run.is_planned_switchover() && run.has_begun_move() && !run.has_moved_roles;
    scenario.regions.is_some()
        && (is_dormant(ledger, scenario) || ledger.active_run_of(&scenario.service).is_some_and(is_leaving))
}

/// True if the API of the direction's `from` is silent, and the switchover has yet to promote. No step causes that.
fn is_lost_while_leaving(inputs: Inputs<'_>, direction: Direction<'_>) -> bool {
    let awaits_promotion = |run: &RunLedger| run.promotions().any(|step| !run.is_done(step));
    direction.is_active(inputs.ledger)
        && inputs.ledger.active_run_of(direction.service()).is_some_and(awaits_promotion)
        && reporters(inputs, direction).any(|probe| probe.health() == Some(Health::Unknown) && probe.is_api_silent())
}
