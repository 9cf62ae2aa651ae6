//! Monitors the side that a service has moved to, from the moment that traffic may reach it.

use crate::decide::context::Inputs;
use crate::decide::decider::Decider;
use crate::decide::one_way::location::serving_since;
use crate::detect::monitor::Monitor;
use crate::detect::voting::quorum_loss::Outage;
use crate::journal::state::incident::Incident;
use crate::journal::state::run::RunLedger;
use crate::model::indexes::StepIndex;
use crate::model::sabotage::{Sabotage, is_broken};
use crate::model::{Condition, Health, Now, ProbeName, ScenarioName, ScenarioSettings, Subject, Truth, WallTime, Work};

/// Returns the open incident of the side that this scenario's service moved to.
pub(crate) fn new_side_incident<'a>(inputs: Inputs<'a>, scenario: &ScenarioName) -> Option<&'a Incident> {
    // Each watcher directly follows its scenario in the settings.
    let watcher = inputs.settings.scenarios.get(inputs.decider.scenario_index(scenario)?.0 + 1)?;
    if watcher.watches_after.as_ref() != Some(scenario) {
        return None;
    }
    inputs.ledger.open_incident(&watcher.name)
}

/// Evaluates the condition of a one-way scenario. That of a watcher is false unless its side serves.
pub(crate) fn evaluate_one_way(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings) -> Outage {
    let Some(watched) = &scenario.watches_after else { return inputs.monitor.outage(&scenario.when, now.mono) };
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
