//! The order in which services come back: after those that they need (`[services.NAME] after`).

use crate::decide::decider::Decider;
use crate::decide::policy::Guard;
use crate::detect::monitor::Monitor;
use crate::journal::run::StepState;
use crate::model::{Decision, HoldReason, MonoTime, Now, RunResult, ScenarioSettings, ServiceName, Truth};
use crate::plan::fall_budget;

/// How it stands with a service that others need.
enum Standing {
    /// It is up, or was failed over.
    Back,
    /// It will be, without anybody's help: what it does now.
    Coming(String),
    /// Somebody has to help.
    Stuck(String),
}

impl Decider {
    /// A service waits for those that it needs, and says so where one of them cannot be brought back.
    pub(crate) fn after(&self, scenario: &ScenarioSettings, now: Now) -> Guard {
        let service = self.monitor.settings.services.iter().find(|service| service.name == scenario.service);
        let needed = service.map(|service| service.after.as_slice()).unwrap_or_default();
        let holds = needed.iter().find_map(|service| match self.standing_of(service, now) {
            Standing::Back => None,
            Standing::Coming(what) => Some(HoldReason::AfterService { service: service.clone(), what }),
            Standing::Stuck(what) => Some(HoldReason::ServiceStuck { service: service.clone(), what }),
        });
        Guard::new("after", holds)
    }

    fn standing_of(&self, service: &ServiceName, now: Now) -> Standing {
        let of_service = self.monitor.settings.scenarios.iter().filter(|scenario| scenario.service == *service);
        let mut worst = Standing::Back;
        for scenario in of_service {
            let standing = self.standing_of_scenario(scenario, now);
            match standing {
                Standing::Stuck(_) => return standing,
                Standing::Coming(_) => worst = standing,
                Standing::Back => {}
            }
        }
        worst
    }

    fn standing_of_scenario(&self, scenario: &ScenarioSettings, now: Now) -> Standing {
        let Some(incident) = self.journal.ledger.open_incident(&scenario.name) else {
            // Scenarios are evaluated in turn: one that has just fallen may have no incident yet.
            if self.outage_of(now, scenario).truth == Truth::True {
                return Standing::Coming("it is down".to_owned());
            }
            // What is about to fall may be what this service fell with.
            let doubt = self.monitor.doubted_of(scenario, now.mono);
            return doubt.map_or(Standing::Back, |probe| Standing::Coming(format!("{probe} is in doubt")));
        };
        if let Some(run) = incident.run.as_ref().and_then(|run| self.journal.ledger.runs.get(run)) {
            let id = &run.id;
            match run.ended {
                Some((RunResult::Done, _)) => return Standing::Back,
                Some((RunResult::Aborted, _)) if run.counts() => {
                    return Standing::Stuck(format!("run {id} was aborted"));
                }
                Some((RunResult::Aborted, _)) => {}
                // What comes after the recovery keeps nobody waiting.
                None if run.is_recovered() => return Standing::Back,
                None if run.steps.iter().any(|step| matches!(step.state, StepState::Parked { .. })) => {
                    return Standing::Stuck(format!("run {id} waits for a person"));
                }
                None => return Standing::Coming(format!("run {id} is under way")),
            }
        }
        match &incident.decision {
            // Another scenario of it acts, or pages why it does not.
            Some(Decision::Hold(HoldReason::ExplainedBy { .. })) => Standing::Back,
            Some(Decision::Hold(reason)) if reason.pages() || *reason == HoldReason::NoPlan => {
                Standing::Stuck(reason.to_string())
            }
            Some(Decision::Alert) => Standing::Stuck("nothing is done for it by itself (alert-only)".to_owned()),
            Some(decision) => Standing::Coming(decision.to_string()),
            None => Standing::Coming("it is down".to_owned()),
        }
    }
}

impl Monitor {
    /// A probe that the scenario wants down, and that has begun to fail. A quorum gets as long as the probe takes to fall:
    /// what is down for one vantage alone must keep nobody waiting for ever.
    fn doubted_of(&self, scenario: &ScenarioSettings, now: MonoTime) -> Option<&crate::model::ProbeName> {
        let fails = |index: &usize| {
            let own = &self.detectors[*index];
            let since = self.doubted_since(*index, MonoTime::ZERO, now);
            (own.in_doubt() && own.first_bad().is_some())
                || since.is_some_and(|since| now < since + fall_budget(&own.settings))
        };
        let wanted = scenario.when.subjects();
        let found = wanted.iter().filter_map(|subject| self.index.get(&subject.probe).copied()).find(fails);
        found.map(|index| &self.detectors[index].settings.name)
    }
}
