//! Periodically measures what a run needs from a region that may be lost by then, such as the capacity that a step
//! refers to with `like`.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{FutureExt, StreamExt};
use serde_json::json;
use tokio_util::task::AbortOnDropHandle;

use kernel::model::{ActionKind, ActionSpec, EffectKind, Parameter, Settings, UNRESOLVED};
use providers::registry::{build, possible_step_actions};
use providers::sdk::clients::{Clients, in_background};

const INTERVAL: Duration = Duration::from_secs(300);
/// Those that run together share their reads.
const MAX_CONCURRENCY: usize = 32;

/// True if the action scales, or declares that it measures something else.
fn measures(spec: &ActionSpec, parameters: &[Parameter], by_kind: &mut HashMap<ActionKind, bool>) -> bool {
    // Thousands of steps have the same kind, and parsing each would delay the start.
    let is_declared =
        || possible_step_actions(spec, parameters).iter().flatten().any(|action| action.parameters().measures());
    spec.effect == EffectKind::Scale || *by_kind.entry(spec.kind.clone()).or_insert_with(is_declared)
}

/// Starts measuring for these plans. Measuring stops when the handle is dropped.
pub(crate) fn spawn_measurements(settings: &Settings, clients: &Arc<Clients>) -> AbortOnDropHandle<()> {
    let mut actions = Vec::new();
    let (mut known, mut by_kind) = (HashSet::new(), HashMap::new());
    // After the first start, a failover cannot grow its target until the region that it leaves has been measured.
    let initial =
        settings.scenarios.iter().filter(|scenario| scenario.regions.as_ref().is_none_or(|pair| pair.is_initial));
    let urgent = initial.filter_map(|scenario| settings.plan(scenario.plan.as_ref()?));
    for plan in urgent.chain(&settings.plans).chain(settings.drills.all.iter().map(|drill| &drill.plan)) {
        let specs = plan.steps.iter().filter_map(|step| step.work.action());
        for spec in specs.filter(|spec| measures(spec, &plan.parameters, &mut by_kind)) {
            let candidates = possible_step_actions(spec, &plan.parameters).unwrap_or_default();
            let resolved = candidates
                .iter()
                .filter_map(|action| action.to_spec().ok())
                .filter(|resolved| !resolved.target.contains(UNRESOLVED))
                .filter(|resolved| known.insert(json!([resolved.params, spec.role]).to_string()));
            let built = resolved
                .filter_map(|resolved| build(&ActionSpec { role: spec.role.clone(), ..resolved }, clients).ok());
            actions.extend(built.map(|action| (action, false)));
        }
    }
    AbortOnDropHandle::new(tokio::spawn(async move {
        loop {
            let mut measurements = Vec::new();
            for (action, has_failed) in &mut actions {
                measurements.push(
                    async move {
                        let reason = action.measure().await.err();
                        // Log only the first failure. Readiness reports a stale measurement.
                        if let (false, Some(reason)) = (std::mem::replace(has_failed, reason.is_some()), reason) {
                            tracing::warn!("{reason}");
                        }
                    }
                    .boxed(),
                );
            }
            in_background(
                Instant::now(),
                futures::stream::iter(measurements).buffer_unordered(MAX_CONCURRENCY).count(),
            )
            .await;
            tokio::time::sleep(INTERVAL).await;
        }
    }))
}
