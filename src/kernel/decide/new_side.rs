//! Monitors the side that a service has moved to, from the moment that traffic may reach it.

use crate::decide::context::Inputs;
use crate::decide::decider::Decider;
use crate::decide::placement::observe::local_failover::reporters;
use crate::decide::placement::observe::parts::is_application_excused;
use crate::decide::regions::stored::{Direction, is_active};
use crate::detect::monitor::Monitor;
use crate::detect::voting::quorum_loss::Outage;
use crate::journal::state::incident::Incident;
use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::RunLedger;
use crate::model::indexes::StepIndex;
use crate::model::sabotage::{Sabotage, is_broken};
use crate::model::{
    Condition, EffectKind, Health, Now, ProbeName, ScenarioName, ScenarioSettings, Subject, Truth, WallTime, Work,
};

/// Returns the run since which the watcher's side has been serving: the last failover, or an active run that has
/// started to move traffic.
pub(crate) fn serving_since<'a>(ledger: &'a Ledger, watcher: &ScenarioSettings) -> Option<&'a RunLedger> {
    let watched = watcher.watches_after.as_ref()?;
    let has_moved = |run: &&RunLedger| {
        let is_routed = run.steps_with(EffectKind::Route).any(|index| run.may_have_changed(index));
        let is_drain = run.promotions().any(|index| !run.steps[index].is_finished());
        let is_away = run.scenario == *watched && !run.is_failback() && run.abort.is_none();
        is_away && ((is_routed && !is_drain) || (run.is_recovered() && run.moves()))
    };
    ledger.last_failover(watched).or_else(|| ledger.active_run_of(&watcher.service).filter(has_moved))
}

/// True for a scenario that watches a side or a region in which its service is not running.
pub(crate) fn is_dormant(ledger: &Ledger, scenario: &ScenarioSettings) -> bool {
    match &scenario.regions {
        Some(pair) => !is_active(ledger, &scenario.service, pair),
        None => scenario.watches_after.is_some() && serving_since(ledger, scenario).is_none(),
    }
}

/// True if a failure of the scenario's `from` is no outage: the service runs elsewhere, or a switchover has fenced it.
pub(crate) fn has_left_region(ledger: &Ledger, scenario: &ScenarioSettings) -> bool {
    let is_leaving = |run: &RunLedger| run.is_planned_switchover() && run.has_begun_move() && !run.has_moved_roles;
    scenario.regions.is_some()
        && (is_dormant(ledger, scenario) || ledger.active_run_of(&scenario.service).is_some_and(is_leaving))
}

/// True if the API of the scenario's `from` is silent, and the switchover has yet to promote. No step causes that.
fn is_lost_while_leaving(inputs: Inputs<'_>, scenario: &ScenarioSettings) -> bool {
    let awaits_promotion = |run: &RunLedger| run.promotions().any(|step| !run.is_done(step));
    let is_silent = |direction| {
        reporters(inputs, direction).any(|probe| probe.health() == Some(Health::Unknown) && probe.is_api_silent())
    };
    !is_dormant(inputs.ledger, scenario)
        && inputs.ledger.active_run_of(&scenario.service).is_some_and(awaits_promotion)
        && Direction::named(inputs.settings, inputs, &scenario.name).is_some_and(is_silent)
}

/// Returns the open incident of the side that this scenario's service moved to.
pub(crate) fn new_side_incident<'a>(inputs: Inputs<'a>, scenario: &ScenarioName) -> Option<&'a Incident> {
    // Each watcher directly follows its scenario in the settings.
    let watcher = inputs.settings.scenarios.get(inputs.decider.scenario_index(scenario)?.0 + 1)?;
    if watcher.watches_after.as_ref() != Some(scenario) {
        return None;
    }
    inputs.ledger.open_incident(&watcher.name)
}

/// Evaluates a scenario's condition.
pub(crate) fn evaluate_condition(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings) -> Outage {
    if has_left_region(inputs.ledger, scenario) && !is_lost_while_leaving(inputs, scenario) {
        return Outage { truth: Truth::False, lacks_quorum: false };
    }
    let Some(watched) = &scenario.watches_after else {
        let outage = inputs.monitor.outage(&scenario.when, now.mono);
        let is_excused = outage.truth == Truth::True
            && Direction::named(inputs.settings, inputs, &scenario.name)
                .is_some_and(|direction| is_application_excused(inputs, now, direction));
        return if is_excused { Outage { truth: Truth::False, lacks_quorum: false } } else { outage };
    };
    let is_open = inputs.ledger.open_incident(&scenario.name).is_some();
    // A failback takes this side down on purpose.
    let is_leaving = |run: &RunLedger| run.is_failback() && run.has_changes() && !is_open;
    let is_leaving = inputs.ledger.active_run_of(&scenario.service).is_some_and(is_leaving);
    let is_watched = !is_leaving && !is_broken(Sabotage::NewSideUnwatched);
    let run = if is_watched { serving_since(inputs.ledger, scenario) } else { None };
    let Some(run) = run else {
        return Outage { truth: Truth::False, lacks_quorum: false };
    };
    let truth = scenario.when.evaluate(&mut |subject: &Subject| {
        let Some(index) = inputs.monitor.index_of(&subject.probe) else { return Truth::False };
        match inputs.monitor.verdict(index, now.mono).health() {
            Health::Up => Truth::False,
            Health::Down if should_be_up(inputs.monitor, inputs.decider, now, watched, run, &subject.probe, index) => {
                Truth::True
            }
            // An open incident stays open until a recovery is observed, also across a restart.
            _ if is_open => Truth::Unknown,
            _ => Truth::False,
        }
    });
    Outage { truth, lacks_quorum: false }
}

/// True if this probe's failure is an outage of the new side. Probes that the run required or verified are expected
/// to be up. Any other counts once it has been up there.
fn should_be_up(
    monitor: &Monitor,
    decider: &Decider,
    now: Now,
    watched: &ScenarioName,
    run: &RunLedger,
    probe: &ProbeName,
    index: usize,
) -> bool {
    let was_up_since = |at: WallTime| monitor.detector_at(index).last_up >= Some(now.mono_of(at));
    let is_required = decider.scenario(watched).is_some_and(|scenario| {
        let mut required = scenario.requires.iter().flat_map(Condition::subjects);
        required.any(|subject| subject.probe == *probe)
            || scenario.replication.iter().any(|pair| pair.standby == *probe)
    });
    let is_verified = StepIndex::enumerate(&run.plan.steps).any(|(step_index, step)| {
        matches!(&step.work, Work::VerifyProbe { probe: verified, .. } if verified == probe) && run.is_done(step_index)
    });
    if !is_required && !is_verified {
        return run.ended.is_some_and(|(_, at)| was_up_since(at));
    }
    let promoted = run.promotions().filter_map(|step_index| run.steps[step_index].changed).max();
    !monitor.may_fail_by_promotion(index) || promoted.is_none_or(was_up_since)
}
