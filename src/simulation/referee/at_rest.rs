//! The rules for a world in which every fault is repaired.

use std::time::Duration;

use super::memory::Memory;
use super::scene::Scene;
use crate::simulation::pages::Pager;
use crate::simulation::rules::{Breach, Finding};
use kernel::model::AlertCause;
use kernel::model::time_format::format_span;
use kernel::report::protection::Reason;

/// The time for the daemon's waits before it copies a database.
const WAITS: Duration = Duration::from_secs(150);

/// Returns the time after the repair by which everything must be in order.
pub(super) fn time_allowed(memory: &Memory) -> Duration {
    let times = memory.services.iter().map(|service| service.limits.share_of_rto(100) + service.limits.reprotect * 2);
    times.max().unwrap_or_default() + WAITS
}

/// Returns the first thing that is not in order yet.
pub(super) fn check(scene: Scene<'_>, pager: &Pager) -> Option<Finding> {
    let unprotected = || {
        Some(
            scene
                .finding(Breach::NotProtectedAgain, format!("everything is repaired, and {}", why_unprotected(scene)?)),
        )
    };
    unprotected().or_else(|| unsaved_writes(scene)).or_else(|| open_page(scene, pager))
}

fn why_unprotected(scene: Scene<'_>) -> Option<String> {
    let status = scene.memory.shown.as_ref()?;
    let shown = status.protection.iter().find(|shown| shown.service == scene.service.name)?;
    let Some(here) = scene.primary().filter(|_| scene.is_served()) else {
        return Some("customers are not served".to_owned());
    };
    // The limits outlast a history, and so does a daemon that would be lost with the new region.
    let is_exposed =
        !scene.world.model.layout.shortfalls(scene.engine.settings(), scene.name(here).as_str(), &[]).is_empty();
    let is_limited =
        matches!(shown.reason(), Some(Reason::CoolDown | Reason::LimitReached)) || shown.to_string().contains("flap");
    if shown.unprotected.is_some() && !is_limited && !is_exposed {
        return Some(shown.to_string());
    }
    let follows = |region: usize| scene.server_ids(region).all(|server| scene.world.databases.is_streaming(server));
    let apart = scene.service.regions().find(|region| *region != here && !follows(*region))?;
    Some(format!("{} is no standby", scene.name(apart)))
}

fn unsaved_writes(scene: Scene<'_>) -> Option<Finding> {
    scene.server_ids(scene.primary()?).find_map(|server| {
        let (cluster, log) = (scene.world.databases.cluster(server), &scene.world.databases[server].log);
        let gone = cluster.acknowledged.without(log).without(&cluster.saved).without(&cluster.destroyed).duration();
        let text =
            format!("{} of acknowledged writes are neither in the database nor in a saved copy", format_span(gone));
        (!gone.is_zero()).then(|| scene.finding(Breach::WritesNotSaved, text))
    })
}

/// Alerts about single events and failed runs have no end to observe, and the limits outlast a history.
fn open_page(scene: Scene<'_>, pager: &Pager) -> Option<Finding> {
    use AlertCause::{Budget, Duty, Event, Flapping, Protection, Run, Takeover};
    let mut lasting = pager
        .unresolved
        .iter()
        .filter(|page| ![Event, Run, Flapping, Protection, Budget, Duty, Takeover].contains(&page.key.cause));
    let page = lasting.find(|page| page.services.contains(&scene.index) && !page.notice.subject.contains("flap"))?;
    Some(scene.finding(
        Breach::PageStaysOpen,
        format!("everything is in order, and this page is open: {}", page.notice.subject),
    ))
}
