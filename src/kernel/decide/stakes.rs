//! The question to a person, and what they weigh: what waiting costs, and what failing over would cost.

use crate::decide::decider::Decider;
use crate::decide::scenario::plan_name;
use crate::journal::book::Journal;
use crate::journal::incident::Incident;
use crate::model::{HumanDuration, Now, OnNoAnswer, ScenarioSettings, WallTime, said};
use crate::plan::{home_region, new_region};

impl Decider {
    /// One line of what it costs to wait, one of what it costs to act.
    pub(crate) fn stakes(&self, now: Now, scenario: &ScenarioSettings, outage_start: WallTime) -> Vec<String> {
        vec![self.journal.waiting(now, scenario, outage_start), self.acting(now, scenario)]
    }

    fn acting(&self, now: Now, scenario: &ScenarioSettings) -> String {
        let plan = scenario.plan.as_ref().and_then(|plan| self.monitor.settings.plan(plan));
        let Some(plan) = plan else { return "failing over: the scenario names no plan".to_owned() };
        let takes = whole(self.journal.budget(plan));
        let loss = match (self.monitor.loss_now(scenario, now.mono), scenario.rpo) {
            (Some(loss), Some(rpo)) => format!("loses {loss} of writes, where the RPO is {rpo}"),
            (Some(loss), None) => format!("loses {loss} of writes"),
            (None, _) if !scenario.replication.is_empty() => "loses an unknown amount of writes".to_owned(),
            (None, _) => "moves no data that is measured".to_owned(),
        };
        format!("failing over: down for about {takes} more; {loss}")
    }
}

impl Decider {
    /// What is wrong, what would be done, until when, and what comes of no answer: in this order, for somebody who has
    /// just been woken.
    pub(super) fn question(
        &self,
        now: Now,
        scenario: &ScenarioSettings,
        incident: &Incident,
        until: WallTime,
        without_quorum: Option<&str>,
    ) -> String {
        let ScenarioSettings { severity, name, .. } = scenario;
        let down = incident.extent.as_ref().map(|extent| format!(": {} down", extent.brief())).unwrap_or_default();
        let since = said::clock(now.wall, incident.outage_start);
        let doubt = without_quorum.map(|why| format!(" No quorum: {why}.")).unwrap_or_default();
        let settings = &self.monitor.settings;
        let new = new_region(settings, scenario).filter(|new| home_region(settings, scenario).as_ref() != Some(new));
        let act = match new {
            Some(region) => format!("Fail over to {region}"),
            None => format!("Carry out plan {}", plan_name(scenario)),
        };
        let answer = match self.approvals(scenario) {
            0 | 1 => "Answer".to_owned(),
            persons => format!("{persons} persons have to answer"),
        };
        let otherwise = match scenario.on_no_answer {
            OnNoAnswer::Failover if without_quorum.is_none() => "the plan is carried out",
            OnNoAnswer::Failover | OnNoAnswer::Hold => "nothing is done",
        };
        let by = said::deadline(now.wall, until);
        format!(
            "{severity} {name}{down} since {since}.{doubt} {act}? {answer} by {by}: failoverd approve {}. No answer: {otherwise}.",
            incident.id
        )
    }
}

impl Journal {
    fn waiting(&self, now: Now, scenario: &ScenarioSettings, outage_start: WallTime) -> String {
        let incident = self.ledger.open_incident(&scenario.name);
        let marked = incident.and_then(|incident| self.times.since_outage(&incident.id, now.mono));
        let down = marked.unwrap_or_else(|| now.wall.since(outage_start));
        let rto = scenario.rto.get();
        let left = match rto.checked_sub(down).filter(|left| !left.is_zero()) {
            Some(left) => format!("{} are left of the RTO of {}", whole(left), scenario.rto),
            None => format!("the RTO of {} is missed by {} already", scenario.rto, whole(down.saturating_sub(rto))),
        };
        let decide = self.decide_by(scenario, outage_start).since(outage_start).saturating_sub(down);
        let decide = match (decide.is_zero(), scenario.plan.is_some()) {
            (_, false) => String::new(),
            (true, true) => "; the last moment to decide has passed".to_owned(),
            (false, true) => format!("; {} until the last moment to decide", whole(decide)),
        };
        let burnt = self.error_budget(now, &scenario.service).map(|told| format!("; {told}")).unwrap_or_default();
        format!("waiting: down for {}; {left}{decide}{burnt}", whole(down))
    }
}

/// Seconds are enough for a person.
fn whole(duration: std::time::Duration) -> HumanDuration {
    let rounded = if duration.subsec_millis() >= 500 { duration.as_secs() + 1 } else { duration.as_secs() };
    HumanDuration::secs(rounded)
}
