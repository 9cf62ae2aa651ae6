//! Starts a drill if both the guards of a real run and the drill's own guards pass. [`super::substitutes`]
//! determines what it may change.

use crate::decide::context::Inputs;
use crate::decide::guards::admit::{Occasion, Request, admit};
use crate::event::{Refusal, RefusalCode, refuse};
use crate::model::{
    Arguments, Condition, DrillSettings, HumanDuration, Mode, Now, OnNoAnswer, Plan, Purpose, Requester, RunId,
    ScenarioSettings, Settings, Severity, Truth,
};
use crate::plan::critical_path;
use crate::run::context::RunContext;
use crate::run::drills::substitutes::isolation_error;
use crate::run::start::{NewRun, start_plan};
use crate::wording::drills::DrillObstacle;

/// Starts a drill if both the guards of a real run and the drill's own guards pass.
pub(crate) fn start_drill(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Requester,
    drill: &DrillSettings,
) -> Result<RunId, Refusal> {
    let configured = cx.settings.scenario_of_plan(&drill.plan.name).cloned();
    let scenario = configured.unwrap_or_else(|| synthetic_scenario(cx.settings, &drill.plan));
    let isolation_error = isolation_error(cx.settings, drill, &cx.runs.facts);
    if let Some(obstacle) = isolation_error.or_else(|| drill_blocker(cx.inputs(), now, drill)) {
        return Err(refuse(RefusalCode::Guard, obstacle.to_string()));
    }
    let admitted = admit(cx.inputs(), now, Request::new(Occasion::Drill, &scenario))?;
    let plan = drill.plan.bind(&Arguments::new()).map_err(|reason| refuse(RefusalCode::Guard, reason))?;
    let purpose = Purpose::Drill { by, terms: Box::new(drill.terms.clone()) };
    let new = NewRun { scenario: &scenario, incident: None, purpose, plan, kind: drill.kind };
    let run = start_plan(cx, now, admitted, new);
    run.ok_or_else(|| refuse(RefusalCode::Guard, DrillObstacle::NotStarted.to_string()))
}

/// Returns the reason that a drill must not start now.
fn drill_blocker<'a>(inputs: Inputs<'a>, now: Now, drill: &'a DrillSettings) -> Option<DrillObstacle<'a>> {
    if inputs.status.is_standalone() {
        return Some(DrillObstacle::Standalone);
    }
    if let Some(open) = inputs.ledger.open_incidents().next() {
        return Some(DrillObstacle::IncidentOpen { incident: &open.id, label: inputs.settings.label(&open.scenario) });
    }
    if let Some(run) = inputs.ledger.active_runs().next() {
        return Some(DrillObstacle::RunActive(&run.id));
    }
    if let Some(run) = inputs.ledger.waiting_drill() {
        return Some(DrillObstacle::DrillSuspended(&run.id));
    }
    let local = drill.schedule.as_ref().and_then(|schedule| schedule.local(now.wall)).unwrap_or_else(|| utc(now));
    if let Some(window) = drill.blocked.iter().find(|window| window.contains(&local)) {
        return Some(DrillObstacle::Blackout(window));
    }
    let alarm = drill.terms.stop_when.iter().find(|alarm| inputs.monitor.truth(alarm, now.mono) != Truth::False)?;
    Some(match inputs.monitor.truth(alarm, now.mono) {
        Truth::Unknown => DrillObstacle::AlarmUnknown(alarm),
        _ => DrillObstacle::Alarm(alarm),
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
pub(crate) fn synthetic_scenario(settings: &Settings, plan: &Plan) -> ScenarioSettings {
    let estimate = || critical_path(plan, |step| step.estimate.get()).total;
    ScenarioSettings {
        name: plan.name.as_str().into(),
        severity: Severity("manual".into()),
        service: settings.name.as_str().into(),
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
        failback_after: None,
        failback: None,
        fence_returned: None,
        watches_after: None,
        regions: None,
        plan: Some(plan.name.clone()),
    }
}
