//! The epochs that may make external calls (S3): one for the active run of each service. Any other epoch belongs to a
//! finished run, a preempted drill or a former leader.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::sabotage::{Sabotage, is_broken};
use crate::model::{Epoch, JournalEntry, RunId, ServiceName};

#[doc(hidden)]
#[allow(deprecated, reason = "the released path")]
pub use crate::compat::records::needs_third_format;

/// The epochs that may make calls, according to the durable records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grants(#[serde(with = "crate::model::serde_helpers::pairs")] BTreeMap<Epoch, (RunId, ServiceName)>);

impl Grants {
    /// Applies a record that has become durable.
    #[doc(hidden)]
    pub fn track(&mut self, entry: &JournalEntry) {
        match entry {
            JournalEntry::RunStarted { run, service, epoch, .. } => {
                self.0.retain(|_, (_, holder)| holder != service);
                self.0.insert(*epoch, (run.clone(), service.clone()));
            }
            JournalEntry::RunEnded { run, .. } | JournalEntry::RunSetAside { run, .. } => {
                self.0.retain(|_, (holder, _)| holder != run);
            }
            // A drill resumes only while no other run is active.
            JournalEntry::RunTakenUp { run, epoch } => {
                self.0 = BTreeMap::from([(*epoch, (run.clone(), run.as_str().into()))]);
            }
            JournalEntry::LeaderChanged { epoch: Some(first), .. } => {
                let active = std::mem::take(&mut self.0).into_values();
                self.0 = active.zip(first.0..).map(|(holder, epoch)| (Epoch(epoch), holder)).collect();
            }
            _ => {}
        }
    }

    /// True if the entry needs the second journal format, which adds concurrent runs and pausing a run. Call this
    /// before tracking the entry.
    #[doc(hidden)]
    pub fn needs_concurrent_runs(&self, entry: &JournalEntry) -> bool {
        match entry {
            JournalEntry::RunStarted { .. } => !self.0.is_empty(),
            JournalEntry::LeaderChanged { more, .. } => *more > 0,
            JournalEntry::RunPaused { .. } | JournalEntry::RunResumed { .. } => true,
            _ => false,
        }
    }

    /// True if the holder of `epoch` may make calls.
    pub fn may_call(&self, epoch: Epoch) -> bool {
        self.0.contains_key(&epoch) || is_broken(Sabotage::EpochCheck)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{HumanDuration, Plan, Purpose, RunKind, RunResult, Term, WallTime, Writes};

    fn started(run: &str, service: &str, epoch: u64) -> JournalEntry {
        let plan =
            Plan { name: "p".into(), steps: vec![], point_of_no_return: None, parameters: Vec::new(), rto: None };
        JournalEntry::RunStarted {
            run: run.into(),
            incident: None,
            scenario: "s".into(),
            service: service.into(),
            epoch: Epoch(epoch),
            purpose: Purpose::Automatic,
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

    fn granted_epochs(entries: &[JournalEntry]) -> Vec<u64> {
        let mut grants = Grants::default();
        entries.iter().for_each(|entry| grants.track(entry));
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
        let ended = JournalEntry::RunEnded { run: "R-1".into(), result: RunResult::Done };
        let leader_changed =
            JournalEntry::LeaderChanged { member: "b".into(), term: Term(2), epoch: Some(Epoch(4)), more: 1 };
        let entries = [started("R-1", "a", 1), started("R-2", "b", 2), started("R-3", "c", 3), ended, leader_changed];
        assert_eq!(granted_epochs(&entries), [4, 5], "the runs that are under way, under epochs of their own");
    }

    #[test]
    fn preempted_drill_may_call_after_resuming() {
        let set_aside = JournalEntry::RunSetAside { run: "R-1".into(), by: "R-2".into() };
        let ended = JournalEntry::RunEnded { run: "R-2".into(), result: RunResult::Done };
        let taken_up = JournalEntry::RunTakenUp { run: "R-1".into(), epoch: Epoch(3) };
        let entries = [started("R-1", "a", 1), set_aside, started("R-2", "b", 2), ended, taken_up];
        assert_eq!(granted_epochs(&entries[..3]), [2], "not while another service's run is under way");
        assert_eq!(granted_epochs(&entries), [3]);
    }
}
