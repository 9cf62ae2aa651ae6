//! The sizes between which a compute part of a declared service moves.

use serde_json::{Value, json};

use super::count::{Autoscaled, Like};
use super::family::ActionVerb;
use crate::sdk::part::{Change, PartStep, Purpose, Stage};
use model::execution::sizing::LOAD_PARAMETER;

/// The size of a standby region, unless the part gives one. With none running, the region's health is unknown.
const DEFAULT_STANDBY_SIZE: u32 = 1;

/// The size settings of a compute part in the region that is scaled.
pub(crate) struct Sizes {
    /// The fixed size of an active region.
    pub active: Option<u32>,
    pub standby: Option<u32>,
    pub at_least: Option<u32>,
    pub active_only: Option<bool>,
    pub keep_limits: Option<bool>,
}

impl Sizes {
    /// Returns the step of a stage. `source` is the resource in the region `from`, and `parameters` builds those
    /// of `verb` from the count and `exact`.
    pub(crate) fn steps<P>(
        &self,
        stage: Stage,
        change: &Change<'_, P>,
        source: Like,
        verb: impl ActionVerb,
        parameters: impl Fn(Value, bool) -> Value,
    ) -> Vec<PartStep> {
        let (name, count) = match (stage, change.purpose) {
            (Stage::Grow(percent), _) => ("grow", self.share_of_active(percent, change, source)),
            // The region goes on serving.
            (Stage::Shrink, Purpose::Restore) => ("shrink", self.share_of_active(100, change, source)),
            (Stage::Shrink, Purpose::Failover | Purpose::Switchover) => ("stop", 0.into()),
            (Stage::Shrink, _) => ("shrink", self.standby_size(change)),
            (Stage::Release, _) if self.keep_limits != Some(true) => {
                ("release", json!(Autoscaled { autoscaled_from: self.at_least.unwrap_or_default() }))
            }
            _ => return Vec::new(),
        };
        vec![PartStep::of(name, verb, parameters(count, stage == Stage::Shrink))]
    }

    fn share_of_active<P>(&self, percent: u32, change: &Change<'_, P>, source: Like) -> Value {
        // With more than two active regions, the load of each depends on how many others are drained.
        let has_parameter = matches!(change.purpose, Purpose::Drain | Purpose::Restore) && change.sites.len() > 2;
        let mut count = match self.active {
            Some(size) if has_parameter => json!({ "of": size }),
            Some(size) => return size.saturating_mul(percent).div_ceil(100).into(),
            None => json!(Like { at_least: self.at_least, both_ways: true, ..source }),
        };
        if has_parameter {
            count["percent"] = json!({ "param": LOAD_PARAMETER });
        } else if percent != 100 {
            count["percent"] = percent.into();
        }
        count
    }

    fn standby_size<P>(&self, change: &Change<'_, P>) -> Value {
        // The limits in the first region were written for an active region, and those elsewhere for a standby.
        let is_first = change.sites.first().is_some_and(|first| first.region == change.from.region);
        match self.standby {
            _ if self.active_only == Some(true) => 0.into(),
            Some(size) => size.into(),
            None if is_first || self.keep_limits == Some(true) => DEFAULT_STANDBY_SIZE.into(),
            None => json!(Autoscaled { autoscaled_from: DEFAULT_STANDBY_SIZE }),
        }
    }
}
