//! Applies command records, and the changes that they hold, to the ledger.

use super::Ledger;
use crate::journal::changes::{RoleChange, StateChange};
use crate::journal::events::EventChange;
use crate::journal::lookup::Group;
use crate::journal::roles::ResizeChange;
use crate::journal::state::error::RecordError;
use crate::model::{Entry, RunId, WallTime};

impl Ledger {
    pub(super) fn apply_command(&mut self, at: WallTime, by: &str, entry: &Entry) -> Result<(), RecordError> {
        match StateChange::decode(entry).map_err(RecordError::UnreadableChange)? {
            Some(StateChange::Roles(change)) => self.change_roles(at, change),
            Some(StateChange::Sizes(change)) => self.change_resizes(change),
            Some(StateChange::Maintenance(change)) => self.maintenance.apply(at, change),
            Some(StateChange::Event(change)) => self.change_event(at, by, change),
            Some(StateChange::Token(change)) => self.sign_ins.apply(&mut self.tokens, at, change),
            None => {}
        }
        self.sign_ins.record_name(by);
        Ok(())
    }

    fn change_resizes(&mut self, ResizeChange { service, pending }: ResizeChange) {
        if pending.is_empty() {
            self.resizes.remove(&service);
        } else {
            self.resizes.insert(service, pending);
        }
    }

    fn change_event(&mut self, at: WallTime, by: &str, EventChange { event, change }: EventChange) {
        let runs = self.open_in(&Group::Event(event.clone())).filter_map(|incident| incident.run.clone());
        let running: Vec<RunId> = runs.filter(|run| self.is_active(run)).collect();
        self.events.entry(event).or_default().apply(self.seq + 1, at, by, change, running);
    }

    fn change_roles(&mut self, at: WallTime, change: RoleChange) {
        match change {
            RoleChange::Roles { service, roles } => {
                let mover = roles.moved_by.as_ref().filter(|run| self.unfinished.contains(*run));
                mover.and_then(|run| self.runs.get_mut(run)).into_iter().for_each(|run| run.has_moved_roles = true);
                self.roles.insert(service, *roles);
            }
            RoleChange::Retargeted { incident: id, scenario, plan } => {
                let is_free = !self.open_by_scenario.contains_key(&scenario);
                let incident = self.incidents.get_mut(&id).filter(|incident| is_free && incident.closed.is_none());
                let Some(incident) = incident else { return };
                incident.push_timeline(at, format!("another target was chosen: scenario {scenario}"));
                incident.objectives.iter_mut().for_each(|objectives| objectives.plan.clone_from(&plan));
                self.open_by_scenario.remove(&std::mem::replace(&mut incident.scenario, scenario.clone()));
                self.open_by_scenario.insert(scenario, id);
            }
            RoleChange::EpochsSkipped { through } => {
                if through > self.epoch {
                    self.skipped_epochs.push(self.epoch.next()..=through);
                    self.epoch = through;
                }
            }
            RoleChange::TargetReset { role } => drop(self.targets.0.remove(&role)),
            RoleChange::Stranded { incident, summary } => {
                let incident = self.incidents.get_mut(&incident);
                let Some(incident) = incident.filter(|incident| !incident.stranded.contains(&summary)) else { return };
                incident.push_timeline(at, summary.clone());
                incident.stranded.push(summary);
            }
        }
    }
}
