//! The calls that probes make to APIs which limit their rate.

use super::probes::ProbeKind;

pub use crate::sdk::clients::limited_api::LimitedApi;

/// Returns the most calls that one attempt makes to each API, for the probes that parts generate.
#[doc(hidden)]
pub fn calls_per_attempt(probe: &ProbeKind) -> Vec<(LimitedApi, u64)> {
    match probe {
        ProbeKind::Rds(rds) => {
            let describes = if rds.global_cluster.is_some() { 2 } else { 1 };
            vec![(LimitedApi::Rds, describes), (LimitedApi::Aws, 1)]
        }
        ProbeKind::Elasticache(_) => vec![(LimitedApi::Aws, 3)],
        ProbeKind::Route(route) => Vec::from_iter(route.router().and_then(|router| router.calls_per_read())),
        _ => Vec::new(),
    }
}
