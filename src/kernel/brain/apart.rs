//! Leading without the cluster: who may want it, and how it begins.

use crate::brain::Brain;
use crate::brain::second::Matter;
use crate::event::rights::Allowed;
use crate::event::{Answer, Command, Refusal, refuse};
use crate::journal::adopt::next_term;
use crate::journal::incident::Incident;
use crate::model::access::Role;
use crate::model::{Entry, Importance, Membership, NoticeKind, Now, ScenarioSettings, Truth};

impl Brain {
    /// Changes nothing yet: the shell has to prepare a place for the records first.
    pub(crate) fn may_lead_apart(&mut self, now: Now, who: (&str, Role)) -> Result<Answer, Refusal> {
        let who = Allowed::of(who, &Command::LeadWithoutCluster, None)?;
        let journal = &self.decider.journal;
        if journal.store_trouble.is_none() {
            return Err(refuse("not_now", "etcd answered a moment ago: repeat the command after `etcd.ttl`"));
        }
        // A new run counts its persons itself.
        let active = journal
            .ledger
            .active_runs()
            .filter_map(|run| Some(self.matter(journal.settings.scenario(&run.scenario)?, &run.plan).persons));
        let name = journal.settings.name.clone();
        let matter = Matter {
            persons: active.max().unwrap_or(1),
            what: format!("that {name} continues runs without the cluster"),
            of: None,
        };
        match self.second(now, who, &matter, &Command::LeadWithoutCluster)? {
            Ok(agreed) => {
                Ok(Answer { text: format!("{name} leads without the cluster, for {}", agreed.names()), run: None })
            }
            Err(waits) => Err(refuse("not_now", waits.text)),
        }
    }

    pub(crate) fn lead_apart(&mut self, now: Now, by: String) {
        if !self.decider.journal.follows() {
            return;
        }
        self.lead(now, next_term(self.ledger()));
        let journal = &mut self.decider.journal;
        journal.membership = Membership::Apart;
        let result = format!("{} leads without the cluster", journal.settings.name);
        let subject =
            format!("{result}, for {by}: give commands there. Nothing fails over by itself until etcd is back");
        let command = serde_json::to_string(&Command::LeadWithoutCluster).unwrap_or_default();
        journal.commit(now, Entry::Command { by, command, result });
        journal.notify(now, NoticeKind::Daemon, Importance::Page, None, subject);
    }

    /// Without a quorum no incident was opened. The cluster would open one later, and take it for an outage without a run.
    pub(crate) fn incident_apart(&mut self, now: Now, scenario: &ScenarioSettings) -> Option<Incident> {
        let index = self.settings().place_of(&scenario.name).filter(|_| self.decider.journal.is_apart())?;
        if self.decider.scenarios[index].truth != Truth::False {
            self.decider.track_incident(now, index, scenario, Truth::True);
        }
        self.ledger().open_incident(&scenario.name).cloned()
    }
}
