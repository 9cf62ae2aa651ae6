//! The time for which resolvers keep the DNS records that a run has replaced.
//!
//! The zone no longer shows that, because the new record may have another TTL. So it comes from the state that a
//! routing step has journaled before its change, in which each record has the member `ttl`, in seconds.

use std::time::Duration;

use serde_json::Value;

use super::run::RunLedger;
use crate::model::{EffectKind, WallTime};

impl RunLedger {
    /// Returns the longest TTL of a replaced record.
    pub(crate) fn replaced_ttl(&self) -> Option<Duration> {
        self.steps_with(EffectKind::Route).filter_map(|step| longest_ttl(&self.steps[step].before)).max()
    }

    /// Returns the time at which the last resolver drops a record that the recovery has replaced.
    pub(crate) fn cached_until(&self) -> Option<WallTime> {
        let routes = self.steps_with(EffectKind::Route);
        let done = routes.filter(|step| self.is_done(*step) && !self.plan.steps[*step].terms.post_recovery);
        done.filter_map(|step| Some(self.steps[step].changed? + longest_ttl(&self.steps[step].before)?)).max()
    }
}

fn longest_ttl(state: &Value) -> Option<Duration> {
    let own = state["ttl"].as_u64().filter(|seconds| u32::try_from(*seconds).is_ok()).map(Duration::from_secs);
    state.as_object()?.values().filter_map(longest_ttl).chain(own).max()
}
