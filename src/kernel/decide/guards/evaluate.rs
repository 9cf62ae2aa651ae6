//! Evaluates the guards of a scenario, in order.

use crate::decide::context::Inputs;
use crate::decide::guards::choice::choice_guard;
use crate::decide::guards::correlate::correlation_guards;
use crate::decide::guards::dependencies::dependency_guard;
use crate::decide::guards::guard::{Guard, GuardContext};
use crate::decide::guards::limits::{flapping_guard, limit_guards, unless_approved};
use crate::decide::guards::target::target_guards;
use crate::decide::maintenance::maintenance_hold;
use crate::decide::placement::advice::conflict_report;
use crate::decide::placement::conflict::Conflict;
use crate::decide::placement::observe::assess;
use crate::decide::placement::observe::control::control;
use crate::decide::placement::observe::fault::{next_try_at, settled_at, standby_recovered_at};
use crate::decide::placement::service_state::{ACTIVE, Control};
use crate::decide::regions::all_active::is_reopened;
use crate::decide::regions::following::awaited_run;
use crate::decide::replication::replica_veto::replica_veto;
use crate::detect::monitor::Monitor;
use crate::journal::state::run::RunLedger;
use crate::model::indexes::ScenarioIndex;
use crate::model::response::guard_name::GuardName;
use crate::model::{Hold, Now, Truth};
use crate::wording::guards::Inactivity;

/// Number of consecutive failed prechecks at which an operator is paged.
const PRECHECK_PAGE_THRESHOLD: u32 = 3;

/// A group of guards that are evaluated together.
type GuardStage = fn(GuardContext<'_>, ScenarioIndex) -> Vec<Guard>;

/// The guards in evaluation order. The first one that blocks gives the reason for the decision.
const STAGES: [GuardStage; 13] = [
    |cx, _| base_guards(cx),
    |cx, _| vec![already_run_guard(cx)],
    |cx, _| maintenance_guard(cx).into_iter().collect(),
    |cx, index| vec![condition_guard(cx, index), startup_grace_guard(cx.inputs.monitor, cx.now)],
    |cx, index| vec![unless_approved(cx, flapping_guard(cx, index)), confirmation_guard(cx, index)],
    |cx, _| control_guard(cx).into_iter().collect(),
    |cx, _| vec![Guard::new(GuardName::Replicas, replica_veto(cx.inputs, cx.now, cx.scenario))],
    correlation_guards,
    |cx, index| target_guards(cx, cx.inputs.decider.state(index).lacks_quorum),
    |cx, index| choice_guard(cx, index).into_iter().collect(),
    |cx, _| {
        std::iter::once(dependency_guard(cx)).chain(limit_guards(cx).map(|guard| unless_approved(cx, guard))).collect()
    },
    |cx, _| vec![denial_guard(cx)],
    |cx, _| standalone_guard(cx).into_iter().collect(),
];

/// Evaluates all guards of a scenario, in order.
pub(crate) fn all_guards(cx: GuardContext<'_>, index: ScenarioIndex) -> Vec<Guard> {
    STAGES.iter().flat_map(|stage| stage(cx, index)).collect()
}

/// Returns the first stage with a guard that blocks, or nothing if all pass. Skipping the later stages saves work when
/// thousands of services are waiting.
pub(crate) fn first_blocking_stage(cx: GuardContext<'_>, index: ScenarioIndex) -> Vec<Guard> {
    let mut stages = STAGES.iter().map(|stage| stage(cx, index));
    stages.find(|guards| guards.iter().any(|guard| guard.hold_reason.is_some())).unwrap_or_default()
}

/// Returns the guards that apply to every run, including manual ones.
pub(crate) fn base_guards(cx: GuardContext<'_>) -> Vec<Guard> {
    let GuardContext { inputs, now, scenario, .. } = cx;
    let no_plan = scenario.plan.as_ref().is_none_or(|plan| !inputs.decider.plan_hashes.contains_key(plan));
    let shutting_down = inputs.status.is_shutting_down().then(|| Inactivity::ShuttingDown.into());
    let doubt = inputs.status.doubt().map(|doubt| Hold::StateInDoubt { what: doubt.to_owned() }).or(shutting_down);
    // A drill does not block, because it is preempted.
    let active = match inputs.status.serial_runs_only() {
        true => inputs.ledger.active_runs().find(|run| !run.is_drill()),
        // The service may have been renamed since the run started.
        false => inputs.ledger.active_run_of(&scenario.service).or_else(|| {
            let run = inputs.ledger.open_incident(&scenario.name)?.run.as_ref()?;
            inputs.ledger.runs.get(run).filter(|run| inputs.ledger.is_active(&run.id))
        }),
    };
    // A plan that names the former server of a role waits until the settings have followed the run that changed it.
    let outdated_by = || {
        let targets = Some(&inputs.ledger.targets).filter(|targets| !targets.is_empty())?;
        targets.outdated_by(inputs.settings.plan(scenario.plan.as_ref()?)?).cloned()
    };
    // A move between regions never waits for that of another service, unless `after` says so.
    let followed = || match scenario.regions {
        Some(_) => None,
        None => awaited_run(inputs, inputs.settings.plan(scenario.plan.as_ref()?)?).cloned(),
    };
    let active =
        active.map(|run| run.id.clone()).or_else(outdated_by).or_else(followed).map(|run| Hold::RunActive { run });
    let paused = inputs.ledger.paused.clone().map(|by| Hold::Paused { by });
    vec![
        Guard::new(GuardName::Plan, no_plan.then_some(Hold::NoPlan)),
        Guard::new(GuardName::State, doubt),
        Guard::new(GuardName::RunActive, active),
        Guard::timed(GuardName::Tilt, now.mono, inputs.monitor.tilt_until(), || Hold::Tilt {
            until: inputs.monitor.tilt_until().map_or(now.wall, |at| now.wall_of(at)),
        }),
        Guard::new(GuardName::Paused, paused),
    ]
}

/// A run that a precheck ended (the primary responded) does not count, and does not hide an earlier run that does.
fn already_run_guard(cx: GuardContext<'_>) -> Guard {
    let GuardContext { inputs: Inputs { settings, ledger, .. }, incident, .. } = cx;
    let ended = |run: &&RunLedger| run.counts() && run.ended.is_some();
    let already = incident.and_then(|incident| {
        let newest = ledger.newest_run_of(incident)?;
        if newest.ended.is_none() || ended(&newest) {
            return Some(newest).filter(ended);
        }
        ledger.runs_of(&incident.id).find(ended)
    });
    let already = already.map(|run| Hold::AlreadyRun { run: run.id.clone(), left: false });
    // Only with a failback plan can the daemon know that the service has not failed back.
    let has_failback = incident
        .and_then(|incident| settings.scenario(&incident.scenario))
        .is_some_and(|scenario| scenario.failback.is_some());
    let moved_away = match incident {
        Some(incident) if has_failback && !is_reopened(cx.inputs, cx.scenario) => incident.left_by.clone(),
        _ => None,
    };
    let reversed = || ledger.targets.reversed_by(settings.plan(cx.scenario.plan.as_ref()?)?).cloned();
    let moved_away = moved_away.or_else(|| if ledger.targets.is_empty() { None } else { reversed() });
    let moved_away = moved_away.map(|run| Hold::AlreadyRun { run, left: true });
    Guard::new(GuardName::AlreadyRun, already.or(moved_away))
}

pub(crate) fn startup_grace_guard(monitor: &Monitor, now: Now) -> Guard {
    let until = monitor.started().mono + monitor.settings().startup_grace.get();
    Guard::timed(GuardName::StartupGrace, now.mono, Some(until), || Hold::StartupGrace { until: now.wall_of(until) })
}

fn condition_guard(cx: GuardContext<'_>, index: ScenarioIndex) -> Guard {
    let GuardContext { inputs: Inputs { monitor, decider, .. }, now, scenario, .. } = cx;
    let unmet = match decider.scenarios[index].truth {
        Truth::True => None,
        Truth::False => Some(Hold::Quiet { condition: scenario.when.to_string() }),
        Truth::Unknown => Some(Hold::Inconclusive { why: monitor.describe_unknown(&scenario.when, now.mono) }),
    };
    Guard::new(GuardName::Condition, unmet)
}

fn confirmation_guard(cx: GuardContext<'_>, index: ScenarioIndex) -> Guard {
    let GuardContext { inputs: Inputs { notifier, decider, .. }, now, scenario, .. } = cx;
    let state = &decider.scenarios[index];
    let is_confirmed_by_sum = state.downtime.is_confirmed() && !state.lacks_quorum;
    let met_since = if is_confirmed_by_sum { None } else { state.met_since };
    let since = met_since.max(standby_recovered_at(cx.inputs, now, index));
    let not_before = state.not_before.max(settled_at(cx.inputs, now, scenario)).max(next_try_at(cx.inputs, now, index));
    let confirmed = since.map(|since| since + scenario.confirm_for.get()).max(not_before);
    let until = confirmed.map_or(now.wall, |at| now.wall_of(at));
    Guard::timed(GuardName::Confirming, now.mono, confirmed, || match notifier.scenario(index).failed_prechecks {
        ..PRECHECK_PAGE_THRESHOLD => Hold::Confirming { until },
        attempts => Hold::LooksInVain { times: attempts, until },
    })
}

/// Returns a blocking guard during maintenance. Otherwise the guard is not listed.
pub(crate) fn maintenance_guard(cx: GuardContext<'_>) -> Option<Guard> {
    maintenance_hold(cx.inputs, cx.scenario).map(|hold| Guard::new(GuardName::Maintenance, Some(hold)))
}

/// Returns a blocking guard while the journal is not the only account of a service with `regions`. Otherwise the guard
/// is not listed.
pub(crate) fn control_guard(cx: GuardContext<'_>) -> Option<Guard> {
    let conflict = match control(cx.inputs.ledger, &cx.scenario.service) {
        Control::Ours => return None,
        Control::UnknownEpoch => Conflict::UnknownEpoch,
        Control::OtherDaemon => Conflict::OtherDaemon,
    };
    cx.scenario.regions.as_ref()?;
    let assessment = assess(cx.inputs.settings, cx.inputs, cx.now, &cx.scenario.service)?;
    let what = conflict_report(cx.inputs, cx.now, &assessment, (conflict, ACTIVE)).to_string();
    Some(Guard::new(GuardName::Placement, Some(Hold::StateInDoubt { what })))
}

fn denial_guard(cx: GuardContext<'_>) -> Guard {
    let denial = cx.incident.and_then(|incident| incident.answered.as_ref()).filter(|response| !response.approved);
    Guard::new(GuardName::Denied, denial.map(|response| Hold::Denied { by: response.by.clone() }))
}

/// Returns a blocking guard in standalone mode. Otherwise the guard is not listed.
pub(crate) fn standalone_guard(cx: GuardContext<'_>) -> Option<Guard> {
    cx.inputs.status.is_standalone().then(|| {
        let inactivity = Inactivity::Standalone { label: &cx.scenario.failover_name() };
        Guard::new(GuardName::Cluster, Some(inactivity.into()))
    })
}
