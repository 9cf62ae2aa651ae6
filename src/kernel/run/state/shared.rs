//! Resources that two runs change, such as one database of two services, or one zone. The earlier run makes the change.
//! The later one waits for it, observes, and reuses the result.
//!
//! It waits for all steps of the earlier run that touch the resource, not only the current one. The epochs that reach a
//! target therefore only increase, and two runs cannot deadlock.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};

use crate::model::indexes::StepIndex;
use crate::model::{ResourceKind, RunId, Touch};

/// A step that changes the same resource as a step of an earlier run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SharedStep {
    /// The index of this run's step.
    pub(crate) step: StepIndex,
    /// The other run, and the index of its step.
    pub(crate) with: (RunId, StepIndex),
}

/// An index of the resources that the active runs change, which avoids scanning thousands of runs.
#[derive(Debug, Default)]
pub(crate) struct ResourceIndex(HashMap<ResourceKind, Bucket>);

/// Resources by their widest name, each with its run and step index. The key is `None` for names that are known only at
/// run time.
type Bucket = HashMap<Option<String>, Vec<(Touch, RunId, StepIndex)>>;

impl ResourceIndex {
    /// Returns the steps that change the same resource.
    pub(crate) fn overlaps(&self, touch: &Touch) -> impl Iterator<Item = &(Touch, RunId, StepIndex)> {
        let (kind, name) = touch.bucket();
        let buckets = self.0.get(&kind).into_iter().flatten();
        let candidates = buckets.filter(move |(bucket_name, _)| {
            name.is_none() || bucket_name.as_deref().is_none_or(|bucket_name| Some(bucket_name) == name)
        });
        candidates.flat_map(|(_, entries)| entries).filter(|(other, ..)| touch.overlaps(other))
    }

    pub(crate) fn insert(&mut self, touch: Touch, run: &RunId, step: StepIndex) {
        let (kind, name) = touch.bucket();
        let bucket = self.0.entry(kind).or_default().entry(name.map(str::to_owned)).or_default();
        bucket.push((touch, run.clone(), step));
    }
}
