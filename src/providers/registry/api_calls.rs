//! The calls that the probes and steps of declared services make to APIs which limit their rate.

use super::probes::ProbeKind;
use crate::aws::cloudwatch::replica_lag::METRICS_PER_CALL;
use crate::aws::rds::listing::PAGE_SIZE;
use crate::sdk::clients;
use model::{ActionSpec, EffectKind};

pub use crate::aws::rds::listing::LISTED_FROM;
#[doc(hidden)]
pub use crate::compat::api_calls::{LimitedApi, calls_per_attempt};
pub use crate::sdk::clients::api_read::ApiRead;

/// Returns what an attempt reads. The lag of a standby is the only read from CloudWatch.
#[doc(hidden)]
pub fn reads_of_probe(probe: &ProbeKind, is_standby: bool) -> Vec<ApiRead> {
    let lag = |region, key| ApiRead::new(clients::LimitedApi::aws("cloudwatch", region), "lags", key, METRICS_PER_CALL);
    match probe {
        ProbeKind::Rds(rds) => {
            let read =
                |list, key, per_call| ApiRead::new(clients::LimitedApi::aws("rds", &rds.region), list, key, per_call);
            let (list, name) = match &rds.cluster {
                Some(cluster) => ("clusters", cluster.as_str()),
                None => ("instances", rds.instance.as_ref().and_then(|name| name.as_literal()).unwrap_or_default()),
            };
            let mut reads = vec![read(list, name, PAGE_SIZE)];
            reads.extend(rds.global_cluster.as_deref().map(|global| read("global clusters", global, PAGE_SIZE)));
            reads.push(if is_standby { lag(&rds.region, name) } else { read("events", name, usize::MAX) });
            reads
        }
        ProbeKind::Elasticache(cache) => {
            let read = |list| {
                ApiRead::new(clients::LimitedApi::aws("elasticache", &cache.region), list, &cache.replication_group, 1)
            };
            let mut reads = vec![read("groups"), read("datastores")];
            if is_standby {
                reads.push(lag(&cache.region, &cache.replication_group));
            }
            reads
        }
        ProbeKind::Route(route) => route.router().map(|router| router.reads()).unwrap_or_default(),
        _ => Vec::new(),
    }
}

/// Returns the API of a promotion or a growth on AWS, and the least number of calls that it shares with no other step.
#[doc(hidden)]
pub fn calls_of_step(spec: &ActionSpec) -> Option<(clients::LimitedApi, u32)> {
    let service = spec.kind.as_str().split('.').next()?;
    let calls = match (spec.effect, service) {
        // The tag with the epoch, and the change.
        (EffectKind::Promote, "rds") | (EffectKind::Scale, "autoscaling") => 2,
        // It also reads the tags twice.
        (EffectKind::Scale, "ecs") => 4,
        // Each phase also reads for itself.
        (EffectKind::Promote, "elasticache") => 5,
        _ => return None,
    };
    Some((clients::LimitedApi::aws(service, spec.region.as_ref()?.as_str()), calls))
}
