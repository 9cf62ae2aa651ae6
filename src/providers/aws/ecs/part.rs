//! `compute.ecs` of a declared service.

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

use super::Verb;
use crate::sdk::action::count::Like;
use crate::sdk::action::sizes::Sizes;
use crate::sdk::part::{Change, Part, PartStep, Purpose, Stage};

/// An ECS service in each region. It grows in the region that takes over and shrinks in the one that becomes a standby,
/// as by `ecs.update_service`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EcsPart {
    /// Name or ARN of the cluster.
    cluster: String,
    /// Name or ARN of the service.
    service: String,
    /// Number of tasks in an active region (default: the peak of the previous active region in its last 24 hours).
    desired_count: Option<u32>,
    /// Minimum size in an active region, if no fixed size is set. It is also used if the other region was never
    /// measured.
    at_least: Option<u32>,
    /// Number of tasks in a standby region (default: 1, or its autoscaler's minimum in any region but the first).
    standby: Option<u32>,
    /// Whether it must run in one region at a time, as a queue worker may. It is then stopped in the old region before
    /// it starts in the new one (default: only in a failover, if it has `standby = 0` and the first compute part has not).
    active_only: Option<bool>,
    /// Whether to leave the minimum and maximum of its Application Auto Scaling target as they are (default: false).
    keep_limits: Option<bool>,
    /// Share of the tasks, from 1 to 100, at which the service has grown enough for traffic to move (default: 100).
    done_at_percent: Option<u8>,
    /// Whether a move waits until all tasks are healthy in the load balancer's target groups (default: false, which
    /// waits for 80 % of them, and only in a group whose health check can pass).
    healthy_targets: Option<bool>,
}

impl Part for EcsPart {
    fn steps(stage: Stage, change: &Change<'_, Self>) -> Vec<PartStep> {
        let site = change.scaled_site(stage);
        let (part, from, grows) = (site.settings, change.from.settings, matches!(stage, Stage::Grow(_)));
        let names = [&from.cluster, &from.service].map(|name| name.rsplit('/').next().unwrap_or_default());
        let source = Like::region(change.from.region, &names.join("/"));
        let sizes = Sizes {
            active: part.desired_count,
            standby: part.standby,
            at_least: part.at_least,
            active_only: part.active_only,
            keep_limits: part.keep_limits,
        };
        // Only a standby that cannot be healthy before its promotion grows for the purpose of a switchover.
        let waits_for_targets = grows && change.purpose != Purpose::Switchover;
        sizes.steps(stage, change, source, Verb::UpdateService, |count, exact| {
            json!({
                "region": site.region, "cluster": part.cluster, "service": part.service,
                "desired_count": count, "exact": exact, "keep_limits": part.keep_limits,
                "done_at_percent": if grows { part.done_at_percent } else { None },
                "healthy_targets": if waits_for_targets { part.healthy_targets } else { None },
            })
        })
    }
}
