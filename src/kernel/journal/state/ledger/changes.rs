//! Applies commands, and the changes of roles, sizes, windows, events and sign-ins, to the ledger.

use super::Ledger;
use crate::journal::lookup::Group;
use crate::model::{
    Epoch, EventChange, IncidentId, JournalEntry, PendingResize, PlanName, RegionName, RunId, ScenarioName,
    ServiceName, ServiceRoles, WallTime,
};

impl Ledger {
    /// Returns the stored region of a service, and the time of its last move.
    #[doc(hidden)]
    pub fn stored_region(&self, service: &ServiceName) -> Option<(&RegionName, Option<WallTime>)> {
        self.roles.get(service).map(|roles| (&roles.active, roles.moved_at))
    }

    /// Applies a command, or an entry for which [`JournalEntry::is_state_change`] is true. None of them is ever illegal.
    pub(super) fn apply_change(&mut self, at: WallTime, entry: &JournalEntry) {
        match entry {
            JournalEntry::RolesChanged { service, roles } => self.change_roles(service, roles),
            JournalEntry::ResizesChanged { service, pending } => self.change_resizes(service, pending),
            JournalEntry::IncidentRetargeted { incident, scenario, plan } => {
                self.retarget(at, incident, scenario, plan)
            }
            JournalEntry::StrandedWritesChecked { incident, summary } => self.add_stranded(at, incident, summary),
            JournalEntry::TargetReset { role } => drop(self.targets.0.remove(role)),
            JournalEntry::EpochsSkipped { through } => self.skip_epochs(*through),
            JournalEntry::Command { orders, .. } => self.orders.apply(at, orders),
            JournalEntry::MaintenanceStarted { window, own_only: false, .. } => {
                self.maintenance.start(at, window.clone())
            }
            JournalEntry::MaintenanceStarted { window, own_only: true, .. } => {
                self.maintenance.start_own(at, window.clone())
            }
            JournalEntry::MaintenanceEnded { scope, own_only: false, .. } => self.maintenance.end(at, scope.clone()),
            JournalEntry::MaintenanceEnded { by, scope, own_only: true } => self.maintenance.end_own(at, scope, by),
            JournalEntry::EventChanged { by, event, change } => self.change_event(at, by, event, change),
            JournalEntry::TokenCreated { token, .. } => {
                self.tokens.retain(|_, existing| at < existing.expires);
                self.tokens.insert(token.name.clone(), token.clone());
            }
            JournalEntry::TokenRevoked { name, .. } => drop(self.tokens.remove(name)),
            JournalEntry::SignedOut { session, until, .. } => self.sign_ins.sign_out(at, session.clone(), *until),
            _ => {}
        }
        if let JournalEntry::Command { by, .. }
        | JournalEntry::MaintenanceStarted { by, .. }
        | JournalEntry::MaintenanceEnded { by, .. }
        | JournalEntry::EventChanged { by, .. }
        | JournalEntry::TokenCreated { by, .. }
        | JournalEntry::TokenRevoked { by, .. }
        | JournalEntry::SignedOut { by, .. } = entry
        {
            self.sign_ins.record_name(by);
        }
    }

    fn change_roles(&mut self, service: &ServiceName, roles: &ServiceRoles) {
        let mover = roles.moved_by.as_ref().filter(|run| self.unfinished.contains(*run));
        if let Some(run) = mover.and_then(|run| self.runs.get_mut(run)) {
            run.has_moved_roles = true;
        }
        self.roles.insert(service.clone(), roles.clone());
    }

    fn change_resizes(&mut self, service: &ServiceName, pending: &[PendingResize]) {
        if pending.is_empty() {
            self.resizes.remove(service);
        } else {
            self.resizes.insert(service.clone(), pending.to_vec());
        }
    }

    fn retarget(&mut self, at: WallTime, id: &IncidentId, scenario: &ScenarioName, plan: &Option<PlanName>) {
        let is_free = self.open_by_scenario.get(scenario).is_none_or(|open| open == id);
        let incident = self.incidents.get_mut(id).filter(|incident| is_free && incident.closed.is_none());
        let Some(incident) = incident else { return };
        if incident.scenario != *scenario {
            incident.push_timeline(at, format!("another target was chosen: scenario {scenario}"));
        }
        incident.objectives.iter_mut().for_each(|objectives| objectives.plan.clone_from(plan));
        self.open_by_scenario.remove(&std::mem::replace(&mut incident.scenario, scenario.clone()));
        self.open_by_scenario.insert(scenario.clone(), id.clone());
    }

    fn add_stranded(&mut self, at: WallTime, id: &IncidentId, summary: &String) {
        let incident = self.incidents.get_mut(id);
        let Some(incident) = incident.filter(|incident| !incident.stranded.contains(summary)) else { return };
        incident.push_timeline(at, summary.clone());
        incident.stranded.push(summary.clone());
    }

    fn skip_epochs(&mut self, through: Epoch) {
        if through > self.epoch {
            self.skipped_epochs.push(self.epoch.next()..=through);
            self.epoch = through;
        }
    }

    fn change_event(&mut self, at: WallTime, by: &str, event: &IncidentId, change: &EventChange) {
        let runs = self.open_in(&Group::Event(event.clone())).filter_map(|incident| incident.run.clone());
        let running: Vec<RunId> = runs.filter(|run| self.is_active(run)).collect();
        self.events.entry(event.clone()).or_default().apply(self.seq + 1, at, by, change.clone(), running);
    }
}
