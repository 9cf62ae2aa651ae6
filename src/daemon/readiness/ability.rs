//! Finds the services that this member could not fail over with its own rights and from its own place.

use std::collections::{HashMap, HashSet};

use super::results::Results;
use crate::store::etcd::Ability;
use kernel::Engine;
use kernel::model::{Cause, CauseKind, Health, Now, ProbeName};
use kernel::report::view::StatusView;

/// Returns `None` while it is too early to say. `results` is `None` if readiness is not checked.
pub(super) fn own_ability(
    engine: &Engine,
    now: Now,
    status: &StatusView,
    results: Option<&Results>,
) -> Option<Ability> {
    if status.tilt_until.is_some() {
        return None;
    }
    let (settings, mut ability) = (engine.settings(), Ability::default());
    // A rate limit or a stall says nothing about this member's rights and reach.
    let is_busy = |cause: &Cause| matches!(cause.kind, CauseKind::LocalThrottled | CauseKind::Stalled);
    let votes = engine.own_votes(now).into_iter();
    let failing = votes.filter(|vote| vote.health != Health::Up && !vote.cause.as_ref().is_some_and(is_busy));
    let failing: HashSet<ProbeName> = failing.map(|vote| vote.probe).collect();
    let routers: HashMap<_, _> =
        settings.services.iter().filter_map(|own| Some((&own.name, &own.placement.as_ref()?.traffic_probes))).collect();
    for placement in &status.placements {
        let Some(scenario) = settings.scenario(&placement.scenario) else { continue };
        let Some(plan) = &scenario.plan else { continue };
        if results.is_some_and(|results| results.rounds == 0 && results.summary(plan).is_none()) {
            return None;
        }
        let router = routers.get(&placement.service).and_then(|probes| probes.get(&placement.active));
        let mut needed = scenario.replication.iter().map(|pair| &pair.standby).chain(router);
        // What the others do not reach either says nothing about this member.
        let is_up = |probe: &ProbeName| status.probe(probe).is_some_and(|view| view.health == Health::Up);
        let unreached = needed.find(|probe| is_up(probe) && failing.contains(*probe));
        let obstacle = unreached.map(|probe| format!("its probe {probe} fails"));
        if let Some(reason) = obstacle.or_else(|| results?.denial(plan)) {
            ability.add(&placement.service, &reason);
        }
    }
    Some(ability)
}
