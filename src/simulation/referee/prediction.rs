//! The time in which a protected service is back after a single fault. An RTO is often several times as long, so a daemon
//! that wastes minutes would still meet it.

use std::time::Duration;

use super::protection::promised_region;
use super::responsibility::has_running_standby;
use super::scene::Scene;
use crate::simulation::script::{Action, ApplicationEvent, ServiceEvent, TargetState};

/// Returns `None` unless the action is the first fault of the history, and hits the region that serves.
pub(super) fn predicted_recovery(scene: Scene<'_>, action: &Action) -> Option<Duration> {
    if scene.memory.has_had_faults {
        return None;
    }
    let region = promised_region(scene, scene.memory.shown.as_ref()?)?;
    let (here, limits) = (scene.service.region(region)?, scene.limits);
    let waits = scene.needed().map(shown_time).sum::<Option<Duration>>()?;
    let failover = waits + scene.unit().filter_map(shown_time).max()?;
    // The status predicts the loss of a region. A lesser fault may wait for the region's own failover, or take a switchover.
    let any_move = scene.unit().map(|own| own.limits.reaction + own.limits.longest_move).fold(failover, Duration::max);
    // Connections that an application keeps are closed one TTL after the move, or they would return to the same server.
    let any_move = if scene.service.keeps_connections { any_move + limits.ttl } else { any_move };
    match action {
        Action::Place { name, is_up: false, .. } if region.as_str() == name => Some(failover.min(limits.rto)),
        Action::Probes { probes, state: TargetState::Down, seen_from: None } => {
            let mut own = scene.servers(here).filter_map(|server| server.probe.as_ref());
            own.any(|probe| probes.contains(probe)).then_some(any_move)
        }
        Action::Service(name, ServiceEvent::Application(hit, event))
            if *name == scene.service.name && hit == region =>
        {
            scene.service.applications[here].health.as_ref()?;
            match event {
                ApplicationEvent::Broken(_) | ApplicationEvent::Crashes if !has_running_standby(scene, here) => None,
                ApplicationEvent::Broken(true) => Some(any_move),
                // A start of the process gets one chance, which lasts no longer than the outage took to confirm.
                ApplicationEvent::Stops | ApplicationEvent::Crashes => Some(any_move + limits.reaction),
                _ => None,
            }
        }
        _ => None,
    }
}

/// Returns the longest recovery that the status predicts for the service.
fn shown_time(scene: Scene<'_>) -> Option<Duration> {
    let budgets = scene.memory.shown.as_ref()?.budgets.iter().filter(|budget| {
        scene.engine.settings().scenario(&budget.scenario).is_some_and(|own| own.service == scene.service.name)
    });
    budgets.map(|budget| budget.total.get()).max()
}
