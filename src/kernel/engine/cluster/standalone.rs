//! Standalone mode: authorizes and starts leading without the cluster.

use crate::engine::Engine;
use crate::engine::commands::two_person_rule::ChangeRequest;
use crate::event::permissions::Authorized;
use crate::event::{Answer, Command, Refusal, refuse};
use crate::journal::cluster::adopt::next_term;
use crate::journal::state::incident::Incident;
use crate::model::access::Role;
use crate::model::{Entry, Importance, Membership, NoticeKind, Now, ScenarioSettings, Truth};

impl Engine {
    /// Authorizes standalone mode without entering it: the daemon must first prepare storage for the records.
    pub(crate) fn authorize_standalone(&mut self, now: Now, caller: (&str, Role)) -> Result<Answer, Refusal> {
        let caller = Authorized::check(caller, &Command::LeadWithoutCluster, None)?;
        let journal = &self.decider.journal;
        if journal.store_error.is_none() {
            return Err(refuse("not_now", "etcd answered a moment ago: repeat the command after `etcd.ttl`"));
        }
        // A new run checks its own approvers.
        let active = journal.ledger.active_runs().filter_map(|run| {
            Some(self.plan_change(journal.settings.scenario(&run.scenario)?, &run.plan).required_approvers)
        });
        let name = journal.settings.name.clone();
        let change = ChangeRequest {
            required_approvers: active.max().unwrap_or(1),
            description: format!("that {name} continues runs without the cluster"),
            plan: None,
        };
        match self.collect_approval(now, caller, &change, &Command::LeadWithoutCluster)? {
            Ok(approvers) => Ok(Answer {
                text: format!("{name} leads without the cluster, for {}", approvers.into_names()),
                run: None,
            }),
            Err(pending) => Err(refuse("not_now", pending.text)),
        }
    }

    pub(crate) fn lead_standalone(&mut self, now: Now, by: String) {
        if !self.decider.journal.is_follower() {
            return;
        }
        self.become_leader(now, next_term(self.ledger()));
        let journal = &mut self.decider.journal;
        journal.membership = Membership::Apart;
        let result = format!("{} leads without the cluster", journal.settings.name);
        let subject =
            format!("{result}, for {by}: give commands there. Nothing fails over by itself until etcd is back");
        let command = serde_json::to_string(&Command::LeadWithoutCluster).unwrap_or_default();
        journal.commit(now, Entry::Command { by, command, result });
        journal.notify(now, NoticeKind::Daemon, Importance::Page, None, subject);
    }

    /// Opens the scenario's incident in standalone mode, where no quorum has opened one. Otherwise the cluster would
    /// open one later and treat it as an outage without a run.
    pub(crate) fn standalone_incident(&mut self, now: Now, scenario: &ScenarioSettings) -> Option<Incident> {
        let index = self.settings().scenario_index(&scenario.name).filter(|_| self.decider.journal.is_standalone())?;
        if self.decider.scenarios[index].truth != Truth::False {
            self.decider.track_incident(now, index, scenario, Truth::True);
        }
        self.ledger().open_incident(&scenario.name).cloned()
    }
}
