//! The epochs that may make external calls (S3): one for the active run of each service. Any other epoch belongs to a
//! finished run, a preempted drill or a former leader.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::journal::changes::{RoleChange, StateChange};
use crate::model::sabotage::{Sabotage, is_broken};
use crate::model::{Entry, Epoch, RunId, ServiceName};

/// The epochs that may make calls, according to the durable records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grants(#[serde(with = "crate::model::serde_helpers::pairs")] BTreeMap<Epoch, (RunId, ServiceName)>);

impl Grants {
    /// Applies a record that has become durable.
    pub fn apply(&mut self, entry: &Entry) {
        match entry {
            Entry::RunStarted { run, service, epoch, .. } => {
                self.0.retain(|_, (_, holder)| holder != service);
                self.0.insert(*epoch, (run.clone(), service.clone()));
            }
            Entry::RunEnded { run, .. } | Entry::RunSetAside { run, .. } => {
                self.0.retain(|_, (holder, _)| holder != run);
            }
            // A drill resumes only while no other run is active.
            Entry::RunTakenUp { run, epoch } => {
                self.0 = BTreeMap::from([(*epoch, (run.clone(), run.as_str().into()))]);
            }
            Entry::LeaderChanged { epoch: Some(first), .. } => {
                let active = std::mem::take(&mut self.0).into_values();
                self.0 = active.zip(first.0..).map(|(holder, epoch)| (Epoch(epoch), holder)).collect();
            }
            _ => {}
        }
    }

    /// True if the entry needs the second journal format, which adds concurrent runs and pausing a run. Call this
    /// before applying the entry.
    pub fn needs_second_format(&self, entry: &Entry) -> bool {
        match entry {
            Entry::RunStarted { .. } => !self.0.is_empty(),
            Entry::LeaderChanged { more, .. } => *more > 0,
            Entry::RunPaused { .. } | Entry::RunResumed { .. } => true,
            _ => false,
        }
    }

    /// True if the holder of `epoch` may make calls.
    pub fn may_call(&self, epoch: Epoch) -> bool {
        self.0.contains_key(&epoch) || is_broken(Sabotage::EpochCheck)
    }
}

/// True if the entry needs the third journal format, which adds skipped epochs.
#[doc(hidden)]
pub fn needs_third_format(entry: &Entry) -> bool {
    matches!(StateChange::decode(entry), Ok(Some(StateChange::Roles(RoleChange::EpochsSkipped { .. }))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{HumanDuration, Plan, RunKind, RunResult, Term, Trigger, WallTime, Writes};

    fn started(run: &str, service: &str, epoch: u64) -> Entry {
        let plan =
            Plan { name: "p".into(), steps: vec![], point_of_no_return: None, parameters: Vec::new(), rto: None };
        Entry::RunStarted {
            run: run.into(),
            incident: None,
            scenario: "s".into(),
            service: service.into(),
            epoch: Epoch(epoch),
            trigger: Trigger::Automatic,
            votes: vec![],
            outage_start: WallTime(0),
            rto: HumanDuration::ZERO,
            predicted_loss: None,
            predicted_writes: Writes::default(),
            replication: vec![],
            plan_hash: plan.hash(),
            plan: Box::new(plan),
            run_kind: RunKind::Ungraceful,
        }
    }

    fn granted_epochs(entries: &[Entry]) -> Vec<u64> {
        let mut grants = Grants::default();
        entries.iter().for_each(|entry| grants.apply(entry));
        (0..20).filter(|epoch| grants.may_call(Epoch(*epoch))).collect()
    }

    #[test]
    fn newest_epoch_of_each_service_may_call() {
        let entries = [started("R-1", "auth", 1), started("R-2", "shop", 2), started("R-3", "auth", 3)];
        assert_eq!(granted_epochs(&entries[..2]), [1, 2]);
        assert_eq!(granted_epochs(&entries), [2, 3]);
    }

    #[test]
    fn former_leader_epochs_may_not_call() {
        let ended = Entry::RunEnded { run: "R-1".into(), result: RunResult::Done };
        let leader_changed = Entry::LeaderChanged { member: "b".into(), term: Term(2), epoch: Some(Epoch(4)), more: 1 };
        let entries = [started("R-1", "a", 1), started("R-2", "b", 2), started("R-3", "c", 3), ended, leader_changed];
        assert_eq!(granted_epochs(&entries), [4, 5], "the runs that are under way, under epochs of their own");
    }

    #[test]
    fn preempted_drill_may_call_after_resuming() {
        let set_aside = Entry::RunSetAside { run: "R-1".into(), by: "R-2".into() };
        let ended = Entry::RunEnded { run: "R-2".into(), result: RunResult::Done };
        let taken_up = Entry::RunTakenUp { run: "R-1".into(), epoch: Epoch(3) };
        let entries = [started("R-1", "a", 1), set_aside, started("R-2", "b", 2), ended, taken_up];
        assert_eq!(granted_epochs(&entries[..3]), [2], "not while another service's run is under way");
        assert_eq!(granted_epochs(&entries), [3]);
    }
}
