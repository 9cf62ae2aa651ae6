//! Logs in to the servers that a failover would promote, while its outage is still being confirmed or approved.
//!
//! A login takes four to six round trips. At a distance, that is more than the promotion itself.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use super::executor::Executor;
use kernel::journal::state::incident::Incident;
use kernel::journal::state::ledger::Ledger;
use kernel::model::{ActionKind, ActionSpec, EffectKind, Plan, PolicyDecision, ScenarioName, Settings};
use providers::registry::possible_step_actions;

/// The executor drops a session that no run has taken after twice this time.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(super) struct EarlyLogins {
    /// The scenarios for which the daemon has logged in recently.
    logged_in_at: HashMap<ScenarioName, Instant>,
    /// Thousands of steps have the same kind, and a regional outage must not wait until each is parsed.
    keeps_session: HashMap<ActionKind, bool>,
}

impl EarlyLogins {
    /// Starts the logins that are due.
    pub(super) fn start_due(&mut self, settings: &Settings, ledger: &Ledger, executor: &Executor) {
        self.logged_in_at.retain(|_, at| at.elapsed() < RENEWAL_INTERVAL);
        for incident in ledger.open_incidents().filter(|incident| may_start_run(incident)) {
            if self.logged_in_at.contains_key(&incident.scenario) {
                continue;
            }
            self.logged_in_at.insert(incident.scenario.clone(), Instant::now());
            let plan =
                settings.scenario(&incident.scenario).and_then(|scenario| settings.plan(scenario.plan.as_ref()?));
            let Some(plan) = plan else { continue };
            for step in &plan.steps {
                if let Some(spec) = step.work.action().filter(|spec| self.promotes_by_session(plan, spec)) {
                    executor.log_in(step.name.clone(), spec.clone());
                }
            }
        }
    }

    fn promotes_by_session(&mut self, plan: &Plan, spec: &ActionSpec) -> bool {
        let is_declared = || {
            let actions = possible_step_actions(spec, &plan.parameters).unwrap_or_default();
            actions.iter().any(|action| action.parameters().keeps_session())
        };
        spec.effect == EffectKind::Promote && *self.keeps_session.entry(spec.kind.clone()).or_insert_with(is_declared)
    }
}

fn may_start_run(incident: &Incident) -> bool {
    incident.run.is_none() && incident.policy_decision != Some(PolicyDecision::Alert)
}
