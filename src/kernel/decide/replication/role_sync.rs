//! The database roles that result from failovers. A probe's `expect` describes the service in its home region.

use crate::decide::context::DecideContext;
use crate::decide::regions::stored::is_active;
use crate::detect::monitor::StoredRoles;
use crate::model::{Condition, ProbeName};

/// Updates the monitor's copy of the roles to the journal's last record.
pub(crate) fn sync_roles(cx: &mut DecideContext<'_>) {
    let ledger = cx.journal.ledger();
    if cx.monitor.roles_seq() == Some(ledger.seq) {
        return;
    }
    let mut roles = StoredRoles { seq: Some(ledger.seq), ..StoredRoles::default() };
    let probe_index = |probe: &ProbeName| cx.monitor.index_of(probe);
    for scenario in &cx.settings.scenarios {
        if let Some(pair) = scenario.regions.as_ref().filter(|pair| is_active(ledger, &scenario.service, pair)) {
            let pending = ledger.roles.get(&scenario.service).and_then(|stored| stored.pending.get(&pair.to));
            if pending.is_some_and(|pending| pending.is_stale) {
                roles.stale.extend(scenario.replication.iter().filter_map(|pair| probe_index(&pair.standby)));
            }
            if ledger.roles.get(&scenario.service).is_some_and(|stored| stored.fuller_copies.contains(&pair.to)) {
                roles.fuller.extend(scenario.replication.iter().filter_map(|pair| probe_index(&pair.standby)));
            }
            if pending.is_some_and(|pending| pending.is_orphan(pair)) {
                roles.orphaned.extend(scenario.replication.iter().filter_map(|pair| probe_index(&pair.standby)));
            }
        }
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
    cx.monitor.set_roles(roles);
}
