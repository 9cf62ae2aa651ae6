//! Plays one failure without a script: people approve at once, and the simulation ends when nothing more happens.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::simulation::daemons::Setup;
use crate::simulation::model::{Model, is_initial};
use crate::simulation::player::{DEFAULT_START, Player};
use crate::simulation::script::{
    Action, Order, Replication, Response, Scope, ScriptEvent, StepRef, StepVerb, TargetState, When,
};
use kernel::journal::state::run::{RunLedger, StepState};
use kernel::model::{
    Condition, EffectKind, Health, Hold, Plan, PolicyDecision, ProbeName, ScenarioSettings, Settings, Step, Work,
};
use kernel::plan::{ancestors, correlation_budgets, detection_budget};

/// The interval at which people respond, and at which the end is looked for.
const ROUND: Duration = Duration::from_secs(5);
/// The time allowed beyond the computed delays for a decision, and for the precheck.
const MARGIN: Duration = Duration::from_secs(20);
/// Maximum virtual time of one failure.
const MAX_LENGTH: Duration = Duration::from_secs(12 * 3600);

/// The point up to which a failure is played.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Until {
    FirstChange,
    Recovery,
}

pub(super) fn at_start(action: Action) -> ScriptEvent {
    ScriptEvent { when: When::At(Duration::ZERO), action, text: String::new() }
}

pub(super) fn set_probes(probes: Vec<ProbeName>, state: TargetState) -> Action {
    Action::Probes { probes, state, seen_from: None }
}

/// Returns the event that these probes recover when a step is done.
pub(super) fn recovery_after(plan: &Plan, step: &Step, probes: Vec<ProbeName>) -> ScriptEvent {
    let when = When::After(StepRef { plan: Some(plan.name.clone()), step: step.name.clone() });
    ScriptEvent { when, ..at_start(set_probes(probes, TargetState::Up)) }
}

/// True if the step promotes a standby elsewhere or moves traffic.
pub(super) fn is_move(step: &Step) -> bool {
    let is_move = |effect: EffectKind| matches!(effect, EffectKind::Promote | EffectKind::Route);
    step.work.action().is_some_and(|spec| is_move(spec.effect) && !spec.in_place)
}

/// True if the run has started to change something, and its plan moves the service.
pub(super) fn is_moving(run: &RunLedger) -> bool {
    run.incident.is_some() && run.has_changes() && run.plan.steps.iter().any(is_move)
}

/// Returns the events for what the configuration implies, but the simulated world does not know.
fn assumptions(model: &Model, settings: &Settings, failed: &BTreeSet<ProbeName>) -> Vec<ScriptEvent> {
    let mut events = Vec::new();
    for scenario in settings.scenarios.iter().filter(|scenario| is_initial(scenario)) {
        // Only synchronous replication can meet an RPO of zero.
        if scenario.rpo.is_some_and(|rpo| rpo.get().is_zero()) {
            let probes = scenario.replication.iter().map(|pair| pair.standby.clone()).collect();
            events.push(at_start(Action::Replication { probes, state: Replication::Synchronous }));
        }
        let Some(plan) = scenario.plan.as_ref().and_then(|plan| settings.plan(plan)) else { continue };
        // A probe that a plan verifies after moving the traffic follows the traffic.
        for step in &plan.steps {
            let Work::VerifyProbe { probe, .. } = &step.work else { continue };
            let is_database = scenario.replication.iter().any(|pair| pair.primary.as_ref() == Some(probe));
            let mut probes = model.sources(probe);
            probes.retain(|probe| failed.contains(probe) && !is_database);
            if probes.is_empty() {
                continue;
            }
            let before = ancestors(plan, &step.name);
            let last_move = plan.steps.iter().rfind(|other| is_move(other) && before.contains(&other.name));
            events.extend(last_move.map(|last_move| recovery_after(plan, last_move, probes)));
        }
    }
    events
}

/// Returns the time by which each scenario that the failed probes concern has decided.
fn decision_time(model: &Model, settings: &Settings, failed: &BTreeSet<ProbeName>) -> Duration {
    let is_concerned = |scenario: &ScenarioSettings| {
        let subjects = scenario.when.subjects();
        is_initial(scenario)
            && subjects.iter().flat_map(|own| model.sources(&own.probe)).any(|own| failed.contains(&own))
    };
    let scenarios = settings.scenarios.iter().zip(correlation_budgets(settings));
    let delays = scenarios.filter(|(scenario, _)| is_concerned(scenario)).map(|(scenario, correlation)| {
        let subjects = scenario.when.subjects().into_iter().cloned().map(Condition::Probe);
        let detection = subjects.map(|subject| detection_budget(settings, &subject)).max().unwrap_or_default();
        let grace = scenario.local_failover_first.as_ref().map(|local| local.grace.get()).unwrap_or_default();
        // A scenario without a plan has nothing to decide once it has opened its incident.
        let wait = scenario.plan.as_ref().map(|_| scenario.confirm_for.get().max(grace).saturating_add(correlation));
        detection.saturating_add(wait.unwrap_or_default())
    });
    delays.max().unwrap_or_default().saturating_add(MARGIN).min(MAX_LENGTH)
}

/// Creates a simulation of these events, and runs it up to the first of them.
pub(super) fn prepare<'a>(model: &'a Model, settings: Settings, events: Vec<ScriptEvent>) -> (Player<'a>, Duration) {
    let failed: BTreeSet<ProbeName> = events.iter().flat_map(|event| event.action.failing_probes()).cloned().collect();
    let decided_by = decision_time(model, &settings, &failed);
    let events: Vec<ScriptEvent> = assumptions(model, &settings, &failed).into_iter().chain(events).collect();
    let mut player = Player::new(model, settings, &events, DEFAULT_START, Setup::default());
    player.run_warm_up();
    (player, decided_by)
}

/// Plays until every scenario has decided, which takes `decided_by` at most, and no run makes progress.
pub(super) fn play(player: &mut Player<'_>, decided_by: Duration, until: Until) {
    let (mut now, mut was_busy) = (Duration::ZERO, false);
    while now < MAX_LENGTH && !player.is_cut_short() {
        now += ROUND;
        player.run_until(now);
        respond(player);
        let ledger = player.engine().ledger();
        let is_busy = ledger.active_runs().any(|run| match until {
            Until::FirstChange => !run.has_changes() && !is_stopped(run),
            Until::Recovery => !run.is_recovered() && !is_stopped(run),
        });
        // The end of one run may let the next one start.
        if now >= decided_by && !is_busy && !was_busy {
            return;
        }
        was_busy = is_busy;
    }
}

fn is_stopped(run: &RunLedger) -> bool {
    run.steps.iter().any(|step| matches!(step.state, StepState::Parked { .. }))
}

/// True if a step waits, after a move, for the probe of the lost primary. Its address then leads to the new one.
fn follows_move(player: &Player<'_>, run: &RunLedger, index: usize, probe: &ProbeName) -> bool {
    let engine = player.engine();
    let mut pairs = engine.settings().scenario(&run.scenario).into_iter().flat_map(|scenario| &scenario.replication);
    let is_down = engine.probe_status(player.now(), probe).is_some_and(|status| status.verdict == Health::Down);
    is_down && pairs.any(|pair| pair.primary.as_ref() == Some(probe)) && {
        let before = ancestors(&run.plan, &run.plan.steps[index].name);
        run.plan.steps.iter().any(|step| is_move(step) && before.contains(&step.name))
    }
}

/// Approves every request, and completes every step that waits for a person.
fn respond(player: &mut Player<'_>) {
    let ledger = player.engine().ledger();
    let is_asking = ledger.open_incidents().any(|incident| {
        matches!(
            incident.policy_decision,
            Some(PolicyDecision::AskApproval { .. } | PolicyDecision::Hold(Hold::NoQuorum { .. }))
        )
    });
    let approval = Order::Incidents { response: Response::Approve { allow_data_loss: None }, scope: Scope::All };
    let mut orders: Vec<Order> = is_asking.then_some(approval).into_iter().collect();
    for run in ledger.active_runs() {
        for (index, step) in run.plan.steps.iter().enumerate() {
            let verb = match &step.work {
                Work::Approval { .. } => StepVerb::Approve,
                Work::Task { .. } => StepVerb::Done,
                Work::VerifyProbe { probe, .. } if follows_move(player, run, index, probe) => StepVerb::Skip,
                _ => continue,
            };
            if !run.steps[index].is_finished() && run.is_ready(index) {
                let step = StepRef { plan: Some(run.plan.name.clone()), step: step.name.clone() };
                orders.push(Order::Steps { verb, step });
            }
        }
    }
    for order in orders {
        // A refusal shows in the result, as a service that is not back.
        let _refusal = player.issue("operator", &order, &mut ());
    }
}
