//! The database roles that result from failovers. A probe's `expect` describes the service in its home region.

use crate::decide::decider::Decider;
use crate::detect::monitor::{Monitor, StoredRoles};
use crate::detect::voting::quorum::PeerVote;
use crate::model::{Cause, CauseKind, Condition, Health, Observation, ProbeName};

impl Decider {
    /// Updates the monitor's copy of the roles to the journal's last record.
    pub(crate) fn sync_roles(&mut self) {
        let ledger = &self.journal.ledger;
        if self.monitor.roles.seq == Some(ledger.seq) {
            return;
        }
        let mut roles = StoredRoles { seq: Some(ledger.seq), ..StoredRoles::default() };
        let probe_index = |probe: &ProbeName| self.monitor.index.get(probe).copied();
        for scenario in &self.monitor.settings.scenarios {
            let active = ledger.active_run_of(&scenario.service).filter(|run| run.scenario == scenario.name);
            let run = ledger.last_failover(&scenario.name).or(active.filter(|run| !run.is_failback()));
            let Some(run) = run.filter(|run| run.may_have_promoted()) else { continue };
            let standbys = || scenario.replication.iter().map(|pair| &pair.standby);
            let required = scenario.requires.iter().flat_map(Condition::subjects).map(|subject| &subject.probe);
            roles.swapped.extend(standbys().chain(required).filter_map(probe_index));
            // Without a failback plan, no failback is recorded, and the home side may be the primary again.
            if scenario.failback.is_some() {
                let primaries = scenario.replication.iter().filter_map(|pair| pair.primary.as_ref());
                roles.swapped.extend(primaries.chain(&scenario.when.down_probes()).filter_map(probe_index));
            }
            let outage = ledger.open_incident(&scenario.name).map(|incident| &incident.id);
            if run.ended.is_some() && outage.is_some() && outage == run.incident.as_ref() {
                roles.promoted.extend(standbys().filter_map(probe_index));
            }
        }
        self.monitor.roles = roles;
    }
}

impl Monitor {
    fn is_swapped_role(&self, index: usize, cause: &Cause) -> bool {
        cause.kind == CauseKind::WrongRole && self.roles.swapped.contains(&index)
    }

    /// Treats a "wrong role" observation as up if a failover has swapped the server's role.
    pub(crate) fn with_stored_role(&self, index: usize, observation: Observation) -> Observation {
        match observation {
            Observation::Down { cause, facts: facts @ Some(_) } if self.is_swapped_role(index, &cause) => {
                Observation::Up { latency: std::time::Duration::ZERO, facts, degraded: None }
            }
            other => other,
        }
    }

    /// Treats a witness's "wrong role" vote as up if a failover has swapped the server's role. A witness knows only the
    /// configuration.
    pub(crate) fn vote_with_stored_role(&self, index: usize, vote: PeerVote) -> PeerVote {
        match &vote.cause {
            Some(cause) if vote.health == Health::Down && self.is_swapped_role(index, cause) => {
                PeerVote { health: Health::Up, first_bad: None, cause: None, ..vote }
            }
            _ => vote,
        }
    }
}
