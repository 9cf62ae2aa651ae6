//! Starts a drill if both the guards of a real run and the drill's own guards pass. [`stand_ins`](super::substitutes)
//! determines what it may change.

use crate::decide::context::Inputs;
use crate::decide::guards::evaluate::base_guards;
use crate::decide::guards::guard::GuardContext;
use crate::decide::guards::target::target_guards;
use crate::decide::policy::effective_mode;
use crate::detect::monitor::Monitor;
use crate::event::permissions::Authorized;
use crate::event::{Answer, Refusal, refuse};
use crate::model::{
    Arguments, Condition, DrillSettings, DrillTarget, HumanDuration, Mode, Now, OnNoAnswer, Plan, PlanName, RunId,
    ScenarioSettings, Settings, Severity, StepName, Trigger, Truth,
};
use crate::plan::critical_path;
use crate::run::context::RunContext;
use crate::run::drills::substitutes::isolation_error;
use crate::run::start::{NewRun, start_plan};

impl DrillSettings {
    /// True if the step is listed in `as_is` as harmless, or was expanded from such a step.
    pub fn is_as_is(&self, step: &StepName) -> bool {
        self.as_is.iter().any(|name| is_or_comes_from(step, name.as_str()))
    }
}

/// True if `step` is the step `name` or was expanded from it (`for_each`, `run_plan`).
pub fn is_or_comes_from(step: &StepName, name: &str) -> bool {
    step.as_str().strip_prefix(name).is_some_and(|suffix| suffix.is_empty() || suffix.starts_with('.'))
}

impl Settings {
    /// Returns the most severe scenario that names the plan.
    pub fn scenario_of_plan(&self, plan: &PlanName) -> Option<&ScenarioSettings> {
        self.scenarios.iter().find(|scenario| scenario.plan.as_ref() == Some(plan))
    }
}

/// Handles `failoverd drill`.
pub(crate) fn start_manual_drill(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    plan: &PlanName,
    target: Option<&DrillTarget>,
) -> Result<Answer, Refusal> {
    let drill = choose_drill(cx.monitor, plan, target)?.clone();
    let run = start_drill(cx, now, by.name(), &drill)?;
    let text = format!("run {run} started: a drill of {plan} on {}", drill.terms.target);
    Ok(Answer { text, run: Some(run) })
}

/// Starts a drill if both the guards of a real run and the drill's own guards pass.
pub(crate) fn start_drill(
    cx: &mut RunContext<'_>,
    now: Now,
    by: &str,
    drill: &DrillSettings,
) -> Result<RunId, Refusal> {
    let configured = cx.settings.scenario_of_plan(&drill.plan.name).cloned();
    let scenario = configured.unwrap_or_else(|| synthetic_scenario(cx.monitor, &drill.plan));
    let isolation_error = isolation_error(cx.settings, drill, &cx.runs.facts);
    if let Some(reason) = isolation_error.or_else(|| drill_blocker(cx.inputs(), now, &scenario, drill)) {
        return Err(refuse("guard", reason));
    }
    let plan = drill.plan.bind(&Arguments::new()).map_err(|reason| refuse("guard", reason))?;
    let trigger = Trigger::Drill { by: by.to_owned(), terms: Box::new(drill.terms.clone()) };
    let new = NewRun { scenario: &scenario, incident: None, trigger, plan, kind: drill.kind };
    let run = start_plan(cx, now, new);
    run.ok_or_else(|| refuse("guard", "the run could not be started; see `failoverd explain`"))
}

fn choose_drill<'a>(
    monitor: &'a Monitor,
    plan: &PlanName,
    target: Option<&DrillTarget>,
) -> Result<&'a DrillSettings, Refusal> {
    let drills = &monitor.settings().drills;
    if monitor.settings().plan(plan).is_none() {
        let plan_names: Vec<&str> = monitor.settings().plans.iter().map(|plan| plan.name.as_str()).collect();
        return Err(refuse("not_found", format!("there is no plan {plan}; there are: {}", plan_names.join(", "))));
    }
    let targets: Vec<&str> = drills.for_plan(plan).map(|drill| drill.terms.target.as_str()).collect();
    let chosen = match (target, targets.as_slice()) {
        (Some(target), _) => drills.find(plan, target),
        (None, [_]) => drills.for_plan(plan).next(),
        (None, _) => None,
    };
    chosen.ok_or_else(|| match (target, targets.is_empty()) {
        (_, true) => {
            let message = format!("plan {plan} has no drill: add [plans.{plan}.drills.NAME] to the configuration");
            refuse("not_found", message)
        }
        (Some(target), false) => {
            let message = format!("plan {plan} has no drill on {target}; there is: {}", targets.join(", "));
            refuse("not_found", message)
        }
        (None, false) => refuse("guard", format!("name one of its targets with --target: {}", targets.join(", "))),
    })
}

/// Returns the reason that a drill must not start now.
fn drill_blocker(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings, drill: &DrillSettings) -> Option<String> {
    if inputs.status.is_standalone() {
        return Some("this member leads without the cluster".into());
    }
    if effective_mode(inputs.settings, inputs.ledger, scenario) == Mode::AlertOnly {
        return Some("alert-only: `failoverd mode approve` first, or change the mode in the configuration".into());
    }
    if let Some(open) = inputs.ledger.open_incidents().next() {
        return Some(format!("incident {} of {} is open", open.id, open.scenario));
    }
    if let Some(run) = inputs.ledger.active_runs().next() {
        return Some(format!("run {} is active", run.id));
    }
    if let Some(run) = inputs.ledger.waiting_drill() {
        return Some(format!("drill {} gave way and has not cleaned up yet", run.id));
    }
    let local = drill.schedule.as_ref().and_then(|schedule| schedule.local(now.wall)).unwrap_or_else(|| utc(now));
    if let Some(window) = drill.blocked.iter().find(|window| window.contains(&local)) {
        return Some(format!("no drill of it is begun from {window}"));
    }
    let guard_cx = GuardContext { inputs, now, scenario, incident: None };
    let mut guards = base_guards(guard_cx);
    guards.extend(target_guards(guard_cx, false));
    if let Some(reason) = guards.into_iter().find_map(|guard| guard.hold_reason) {
        return Some(reason.to_string());
    }
    let alarm = drill.terms.stop_when.iter().find(|alarm| inputs.monitor.truth(alarm, now.mono) != Truth::False)?;
    Some(match inputs.monitor.truth(alarm, now.mono) {
        Truth::Unknown => format!("it cannot be told whether {alarm}, which stops it"),
        _ => format!("{alarm}, which stops it"),
    })
}

fn utc(now: Now) -> jiff::Zoned {
    jiff::Timestamp::from_millisecond(now.wall.0)
        .unwrap_or(jiff::Timestamp::UNIX_EPOCH)
        .to_zoned(jiff::tz::TimeZone::UTC)
}

/// Returns the expected duration of a drill's rehearsed part.
pub(crate) fn expected_duration(drill: &DrillSettings) -> std::time::Duration {
    critical_path(&drill.plan, |step| step.estimate.get()).total
}

/// Builds a synthetic scenario for a plan that no scenario names.
pub(crate) fn synthetic_scenario(monitor: &Monitor, plan: &Plan) -> ScenarioSettings {
    let estimate = || crate::plan::critical_path(plan, |step| step.estimate.get()).total;
    ScenarioSettings {
        name: plan.name.as_str().into(),
        severity: Severity("by hand".into()),
        service: monitor.settings().name.as_str().into(),
        mode: Mode::Auto,
        on_no_answer: OnNoAnswer::Hold,
        when: Condition::Any(Vec::new()),
        unless: Vec::new(),
        requires: Vec::new(),
        confirm_for: HumanDuration::ZERO,
        local_failover_first: None,
        rto: plan.rto.unwrap_or_else(|| HumanDuration(estimate())),
        rpo: None,
        replication: Vec::new(),
        replica_veto: false,
        approvals: 1,
        failback: None,
        fence_returned: None,
        watches_after: None,
        plan: Some(plan.name.clone()),
    }
}
