//! The objectives and predictions recorded with incidents and decisions, so that both can be assessed afterwards.

use crate::decide::decider::Decider;
use crate::model::{HumanDuration, IncidentId, Now, Objectives, Outlook, ScenarioSettings, Settings};

/// Returns the objectives that an incident of this scenario is measured against.
pub(crate) fn objectives(settings: &Settings, scenario: &ScenarioSettings) -> Objectives {
    let service = settings.services.iter().find(|service| service.name == scenario.service);
    Objectives {
        service: scenario.service.clone(),
        rto: scenario.rto,
        rpo: scenario.rpo,
        plan: scenario.plan.clone(),
        slo: service.and_then(|service| service.slo),
        region: crate::plan::home_region(settings, scenario),
        event: None,
    }
}

impl Decider {
    /// Predicts the total downtime and data loss of running the plan now.
    pub(crate) fn outlook(&self, now: Now, scenario: &ScenarioSettings, incident: &IncidentId) -> Outlook {
        let plan = scenario.plan.as_ref().and_then(|plan| self.monitor.settings().plan(plan));
        let budget = plan.map(|plan| self.journal.plan_duration(plan)).unwrap_or_default();
        let outage = self.journal.times.since_outage(incident, now.mono).unwrap_or_default();
        let loss = self.monitor.predicted_loss(scenario, now.mono).ok().flatten().map(|(loss, _)| loss);
        Outlook { total: HumanDuration(outage + budget), loss }
    }
}
