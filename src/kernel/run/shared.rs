//! Resources that two runs change, such as one database of two services, or one zone. The earlier run makes the change.
//! The later one waits for it, observes, and reuses the result.
//!
//! It waits for all steps of the earlier run that touch the resource, not only the current one. The epochs that reach a
//! target therefore only increase, and two runs cannot deadlock.

use std::collections::{BTreeSet, HashMap};

use serde::{Deserialize, Serialize};

use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::{ResourceKind, RunId, StepEnd, Touch, Trigger};
use crate::run::Runs;
use crate::run::driver::Driver;

/// A step that changes the same resource as a step of an earlier run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SharedStep {
    /// The index of this run's step.
    step: usize,
    /// The other run, and the index of its step.
    with: (RunId, usize),
}

/// An index of the resources that the active runs change, which avoids scanning thousands of runs.
#[derive(Debug, Default)]
pub(crate) struct ResourceIndex(HashMap<ResourceKind, Bucket>);

/// Resources by their widest name, each with its run and step index. The key is `None` for names that are known only at
/// run time.
type Bucket = HashMap<Option<String>, Vec<(Touch, RunId, usize)>>;

impl ResourceIndex {
    /// Returns the steps that change the same resource.
    fn overlaps(&self, touch: &Touch) -> impl Iterator<Item = &(Touch, RunId, usize)> {
        let (kind, name) = touch.bucket();
        let buckets = self.0.get(&kind).into_iter().flatten();
        let candidates = buckets.filter(move |(bucket_name, _)| {
            name.is_none() || bucket_name.as_deref().is_none_or(|bucket_name| Some(bucket_name) == name)
        });
        candidates.flat_map(|(_, entries)| entries).filter(|(other, ..)| touch.overlaps(other))
    }

    fn insert(&mut self, touch: Touch, run: &RunId, step: usize) {
        let (kind, name) = touch.bucket();
        let bucket = self.0.entry(kind).or_default().entry(name.map(str::to_owned)).or_default();
        bucket.push((touch, run.clone(), step));
    }
}

impl Runs {
    /// Registers a starting run's resources and returns the steps that it shares with active runs.
    pub(crate) fn register_shared_steps(&mut self, ledger: &Ledger, run: &RunLedger) -> Vec<SharedStep> {
        if self.drivers.is_empty() {
            self.touched = ResourceIndex::default();
        }
        let touches = self.facts.touched_by(&run.plan);
        let mut shared = Vec::new();
        for (step, touch) in &touches {
            let earlier = self.touched.overlaps(touch);
            shared.extend(
                earlier.map(|(_, run, other_step)| SharedStep { step: *step, with: (run.clone(), *other_step) }),
            );
        }
        touches.into_iter().for_each(|(step, touch)| self.touched.insert(touch, &run.id, step));
        shared.dedup();
        if matches!(run.trigger, Trigger::TwoPrimaries { .. }) {
            // A fence must not wait for a step that comes after one stopped by the two primaries.
            shared.retain(|SharedStep { with: (other, step), .. }| ledger.runs[other].is_ready(*step));
        }
        shared
    }
}

impl Driver {
    /// Returns the run and step that this step waits for because they change the same resource.
    pub(crate) fn waits_for<'l>(&self, ledger: &'l Ledger, step: usize) -> Option<(&'l RunLedger, usize)> {
        let mut shared_steps = self.shared.iter().filter(|shared| shared.step == step);
        shared_steps.find_map(|SharedStep { with: (run, other_step), .. }| {
            let run = ledger.runs.get(run).filter(|_| ledger.is_active(run))?;
            // An aborting run may undo the change.
            (!run.steps[*other_step].is_finished() || run.aborting.is_some()).then_some((run, *other_step))
        })
    }
}

/// Returns the steps whose changes another run relies on, so that an abort must not undo them.
pub(crate) fn relied_on(ledger: &Ledger, drivers: &[Driver]) -> BTreeSet<(RunId, usize)> {
    let is_done = |driver: &Driver, step: usize| {
        let run = ledger.runs.get(&driver.run).filter(|run| run.aborting.is_none());
        run.is_some_and(|run| matches!(run.steps[step].state, StepState::Ended(StepEnd::Done { .. })))
    };
    let shared = drivers.iter().flat_map(|driver| driver.shared.iter().map(move |shared| (driver, shared)));
    shared.filter(|(driver, shared)| is_done(driver, shared.step)).map(|(_, shared)| shared.with.clone()).collect()
}
