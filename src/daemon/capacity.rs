//! Measures all day the capacity of the regions that steps follow with `like`.

use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, StreamExt};
use tokio_util::task::AbortOnDropHandle;

use crate::clients::Clients;
use crate::services::registry::{build, possible};
use kernel::model::{ActionSpec, EffectKind, OPEN, Settings};

const EVERY: Duration = Duration::from_secs(300);
const AT_ONCE: usize = 4;

/// Measures for these plans until it is dropped.
pub(super) fn measure(settings: &Settings, clients: &Arc<Clients>) -> AbortOnDropHandle<()> {
    let mut actions = Vec::new();
    for plan in settings.plans.iter().chain(settings.drills.all.iter().map(|drill| &drill.plan)) {
        for spec in
            plan.steps.iter().filter_map(|step| step.work.action()).filter(|spec| spec.effect == EffectKind::Scale)
        {
            let all = possible(spec, &plan.parameters).unwrap_or_default();
            let known =
                all.iter().filter_map(|action| action.to_spec().ok()).filter(|known| !known.target.contains(OPEN));
            let built = known.filter_map(|known| build(&ActionSpec { role: spec.role.clone(), ..known }, clients).ok());
            actions.extend(built.map(|action| (action, false)));
        }
    }
    AbortOnDropHandle::new(tokio::spawn(async move {
        loop {
            let mut round = Vec::new();
            for (action, failed) in &mut actions {
                round.push(
                    async move {
                        let why = action.measure().await.err();
                        // Once: readiness tells of a measurement that is too old.
                        if let (false, Some(why)) = (std::mem::replace(failed, why.is_some()), why) {
                            tracing::warn!("{why}");
                        }
                    }
                    .boxed(),
                );
            }
            futures::stream::iter(round).buffer_unordered(AT_ONCE).count().await;
            tokio::time::sleep(EVERY).await;
        }
    }))
}
