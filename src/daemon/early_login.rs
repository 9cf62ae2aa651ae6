//! Logs in to the servers that a failover would promote, while its outage is still being confirmed or approved.
//!
//! A login takes four to six round trips. At a distance, that is more than the promotion itself.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::time::{Duration, Instant};

use kernel::journal::state::incident::Incident;
use kernel::journal::state::ledger::Ledger;
use kernel::model::{EffectKind, Plan, PolicyDecision, ScenarioName, Settings};
use providers::registry::possible_step_actions;
use providers::sdk::traits::EarlyLogin;

/// The executor drops a session that no run has taken after twice this time.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(super) struct EarlyLogins {
    /// The scenarios whose plans have been read recently.
    scenarios: HashMap<ScenarioName, Instant>,
    /// The servers with a recent login. Dozens of services may share one, and must not use up its connections.
    servers: HashMap<String, Instant>,
}

impl EarlyLogins {
    /// Returns the logins that are due.
    pub(super) fn take_due(&mut self, settings: &Settings, ledger: &Ledger) -> Vec<EarlyLogin> {
        let now = Instant::now();
        self.scenarios.retain(|_, at| now < *at + RENEWAL_INTERVAL);
        self.servers.retain(|_, at| now < *at + RENEWAL_INTERVAL);
        let mut due = Vec::new();
        for incident in ledger.open_incidents().filter(|incident| may_start_run(incident)) {
            if self.scenarios.contains_key(&incident.scenario) {
                continue;
            }
            self.scenarios.insert(incident.scenario.clone(), now);
            let plan =
                settings.scenario(&incident.scenario).and_then(|scenario| settings.plan(scenario.plan.as_ref()?));
            for login in plan.into_iter().flat_map(logins_of) {
                if let Entry::Vacant(server) = self.servers.entry(login.server.clone()) {
                    server.insert(now);
                    due.push(login);
                }
            }
        }
        due
    }
}

fn logins_of(plan: &Plan) -> impl Iterator<Item = EarlyLogin> {
    let promotions =
        plan.steps.iter().filter_map(|step| step.work.action()).filter(|spec| spec.effect == EffectKind::Promote);
    let actions = promotions.flat_map(|spec| possible_step_actions(spec, &plan.parameters).unwrap_or_default());
    actions.filter_map(|action| action.parameters().early_login())
}

fn may_start_run(incident: &Incident) -> bool {
    incident.run.is_none() && incident.policy_decision != Some(PolicyDecision::Alert)
}
