//! Evaluates the guards of a scenario, in order.

use crate::decide::context::Inputs;
use crate::decide::decider::Decider;
use crate::decide::guards::correlate::correlation_guards;
use crate::decide::guards::dependencies::dependency_guard;
use crate::decide::guards::guard::Guard;
use crate::decide::guards::limits::limit_guards;
use crate::decide::guards::target::target_guards;
use crate::decide::replication::replica_veto::replica_veto;
use crate::detect::monitor::Monitor;
use crate::journal::state::incident::Incident;
use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::RunLedger;
use crate::model::{HoldReason, Now, ScenarioSettings, Settings, Truth};
use crate::notify::notifier::Notifier;

/// Number of consecutive failed prechecks at which an operator is paged.
const PRECHECK_PAGE_THRESHOLD: u32 = 3;

/// A run that a precheck ended (the primary responded) does not count, and does not hide an earlier run that does.
fn already_run_guard(settings: &Settings, ledger: &Ledger, incident: Option<&Incident>) -> Guard {
    let ended = |run: &&RunLedger| run.counts() && run.ended.is_some();
    let already = incident.and_then(|incident| {
        let newest = incident.run.as_ref().and_then(|run| ledger.runs.get(run))?;
        if newest.ended.is_none() || ended(&newest) {
            return Some(newest).filter(ended);
        }
        ledger.runs_of(&incident.id).find(ended)
    });
    let already = already.map(|run| HoldReason::AlreadyRun { run: run.id.clone(), left: false });
    // Only with a failback plan can the daemon know that the service has not failed back.
    let has_failback = incident
        .and_then(|incident| settings.scenario(&incident.scenario))
        .is_some_and(|scenario| scenario.failback.is_some());
    let moved_away = incident.filter(|_| has_failback).and_then(|incident| incident.left_by.clone());
    let moved_away = moved_away.map(|run| HoldReason::AlreadyRun { run, left: true });
    Guard::new("already_run", already.or(moved_away))
}

pub(crate) fn startup_grace_guard(monitor: &Monitor, now: Now) -> Guard {
    let until = monitor.started().mono + monitor.settings().startup_grace.get();
    Guard::timed("startup_grace", now.mono, Some(until), || HoldReason::StartupGrace { until: now.wall_of(until) })
}

/// Evaluates all guards of a scenario, in order.
pub(crate) fn all_guards(
    inputs: Inputs<'_>,
    now: Now,
    index: usize,
    scenario: &ScenarioSettings,
    incident: Option<&Incident>,
) -> Vec<Guard> {
    evaluate_guards(inputs, now, index, scenario, incident, false)
}

/// Evaluates the guards, optionally stopping at the first that blocks. That saves work when thousands of services
/// are waiting.
pub(crate) fn evaluate_guards(
    inputs: Inputs<'_>,
    now: Now,
    index: usize,
    scenario: &ScenarioSettings,
    incident: Option<&Incident>,
    short_circuit: bool,
) -> Vec<Guard> {
    let state = &inputs.decider.scenarios[index];
    let stages: [&dyn Fn() -> Vec<Guard>; 9] = [
        &|| vec![already_run_guard(inputs.settings, inputs.ledger, incident)],
        &|| {
            vec![
                condition_guard(inputs.monitor, inputs.decider, now, index, scenario),
                startup_grace_guard(inputs.monitor, now),
            ]
        },
        &|| {
            let (flaps, steady) = inputs.monitor.flap_hold(now, scenario).unzip();
            vec![
                Guard { name: "flapping", hold_reason: flaps, until: steady },
                confirmation_guard(inputs.notifier, inputs.decider, now, index, scenario),
            ]
        },
        &|| vec![Guard::new("replicas", replica_veto(inputs.monitor, now, scenario))],
        &|| correlation_guards(inputs, now, index, scenario, incident),
        &|| target_guards(inputs, now, scenario, incident, state.lacks_quorum),
        &|| {
            std::iter::once(dependency_guard(inputs, scenario, now))
                .chain(limit_guards(inputs, now, scenario, incident))
                .collect()
        },
        &|| {
            let answered = incident.and_then(|incident| incident.answered.as_ref());
            let denied = answered.filter(|response| !response.approved);
            vec![Guard::new("denied", denied.map(|response| HoldReason::Denied { by: response.by.clone() }))]
        },
        &|| {
            let detail =
                || format!("without the cluster only a person starts a run: `failoverd failover {}`", scenario.name);
            inputs
                .status
                .is_standalone()
                .then(|| Guard::new("cluster", Some(HoldReason::StateInDoubt { what: detail() })))
                .into_iter()
                .collect()
        },
    ];
    let mut guards = base_guards(inputs, now, scenario);
    for stage in stages {
        if short_circuit && guards.iter().any(|guard| guard.hold_reason.is_some()) {
            break;
        }
        guards.extend(stage());
    }
    guards
}

fn condition_guard(monitor: &Monitor, decider: &Decider, now: Now, index: usize, scenario: &ScenarioSettings) -> Guard {
    let unmet = match decider.scenarios[index].truth {
        Truth::True => None,
        Truth::False => Some(HoldReason::Quiet { condition: scenario.when.to_string() }),
        Truth::Unknown => Some(HoldReason::Inconclusive { why: monitor.describe_unknown(&scenario.when, now.mono) }),
    };
    Guard::new("condition", unmet)
}

fn confirmation_guard(
    notifier: &Notifier,
    decider: &Decider,
    now: Now,
    index: usize,
    scenario: &ScenarioSettings,
) -> Guard {
    let state = &decider.scenarios[index];
    let confirmed = state.met_since.map(|since| since + scenario.confirm_for.get()).max(state.not_before);
    let until = confirmed.map_or(now.wall, |at| now.wall_of(at));
    Guard::timed("confirming", now.mono, confirmed, || match notifier.scenario(index).failed_prechecks {
        ..PRECHECK_PAGE_THRESHOLD => HoldReason::Confirming { until },
        attempts => HoldReason::LooksInVain { times: attempts, until },
    })
}

/// Returns the guards that apply to every run, including manual ones.
pub(crate) fn base_guards(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings) -> Vec<Guard> {
    let no_plan = scenario.plan.as_ref().is_none_or(|plan| !inputs.decider.plan_hashes.contains_key(plan));
    let shutting_down = inputs.status.is_shutting_down().then(|| "the daemon is ending".to_owned());
    let doubt = inputs
        .status
        .doubt()
        .map(str::to_owned)
        .or(shutting_down)
        .map(|detail| HoldReason::StateInDoubt { what: detail });
    // A drill does not block, because it is preempted.
    let active = match inputs.status.serial_runs_only() {
        true => inputs.ledger.active_runs().find(|run| !run.is_drill()),
        // The service may have been renamed since the run started.
        false => inputs.ledger.active_run_of(&scenario.service).or_else(|| {
            let run = inputs.ledger.open_incident(&scenario.name)?.run.as_ref()?;
            inputs.ledger.runs.get(run).filter(|run| inputs.ledger.is_active(&run.id))
        }),
    };
    let active = active.map(|run| HoldReason::RunActive { run: run.id.clone() });
    let paused = inputs.ledger.paused.clone().map(|by| HoldReason::Paused { by });
    vec![
        Guard::new("plan", no_plan.then_some(HoldReason::NoPlan)),
        Guard::new("state", doubt),
        Guard::new("run_active", active),
        Guard::timed("tilt", now.mono, inputs.monitor.tilt_until(), || HoldReason::Tilt {
            until: inputs.monitor.tilt_until().map_or(now.wall, |at| now.wall_of(at)),
        }),
        Guard::new("paused", paused),
    ]
}
