//! The objectives and predictions recorded with incidents and decisions, so that both can be assessed afterwards.

use crate::decide::context::Inputs;
use crate::decide::placement::observe::delays::Delays;
use crate::decide::policy::plan_duration;
use crate::model::{HumanDuration, IncidentId, Now, Objectives, Outlook, Plan, ScenarioSettings};

/// Returns the objectives that an incident of this scenario is measured against.
pub(crate) fn incident_objectives(inputs: Inputs<'_>, scenario: &ScenarioSettings) -> Objectives {
    let service = inputs.decider.service(&scenario.service);
    Objectives {
        service: scenario.service.clone(),
        rto: scenario.rto,
        rpo: scenario.rpo,
        plan: scenario.plan.clone(),
        slo: service.and_then(|service| service.slo),
        region: crate::plan::home_region(inputs.settings, scenario),
        event: None,
        alert: None,
    }
}

/// Predicts the total downtime and data loss of running the plan now, or the switchover that takes its place.
pub(crate) fn predict_outlook(
    inputs: Inputs<'_>,
    now: Now,
    scenario: &ScenarioSettings,
    incident: &IncidentId,
    switchover: Option<&Plan>,
) -> Outlook {
    let plan = switchover.or_else(|| inputs.settings.plan(scenario.plan.as_ref()?));
    let budget = plan.map(|plan| plan_duration(inputs.ledger, plan)).unwrap_or_default();
    let outage = inputs.times.since_outage(incident, now.mono).unwrap_or_default();
    let loss = match switchover {
        Some(_) => Some(HumanDuration::ZERO),
        None => inputs.monitor.predicted_loss(scenario, now.mono).ok().flatten().map(|(loss, _)| loss),
    };
    Outlook { total: HumanDuration(outage + budget + Delays::of(inputs, scenario).observed()), loss }
}
