//! Compares what the members could fail over: for protection, and to find a better leader.

use std::time::{Duration, Instant};

use crate::store::etcd::Ability;
use kernel::model::{FailureDomain, ServiceName, VantageId};
use kernel::plan::layout::is_in;
use kernel::report::protection::{Reason, Unprotected};
use kernel::report::view::StatusView;

/// Another member must be better for this long. Members see the same fault up to an interval of their probes apart.
const STEADY_FOR: Duration = Duration::from_secs(15);
/// A member hands over at most this often, unless that helps a service that is down.
const MIN_INTERVAL: Duration = Duration::from_secs(600);

/// A member that runs and could lead.
pub(super) struct Candidate {
    pub(super) name: VantageId,
    pub(super) domain: FailureDomain,
    /// `None` until it has checked its plans, and for earlier releases.
    pub(super) ability: Option<Ability>,
}

/// Takes the protection from the services that no member could fail over after the loss of their region.
pub(super) fn mark_unprotected(status: &mut StatusView, members: &[Candidate]) {
    for placement in &status.placements {
        let Ok(index) = status.protection.binary_search_by(|own| own.service.cmp(&placement.service)) else { continue };
        let protection = &mut status.protection[index];
        if protection.reason().is_none_or(|reason| reason > Reason::PlanNotReady)
            && let Some(detail) = survivors_obstacle(members, &placement.service, placement.active.as_str())
        {
            protection.unprotected = Some(Unprotected { reason: Reason::PlanNotReady, detail });
        }
    }
}

fn survivors_obstacle(members: &[Candidate], service: &ServiceName, region: &str) -> Option<String> {
    let survivors = members.iter().filter(|member| !is_in(&member.domain, region));
    let obstacles: Vec<_> =
        survivors.map(|own| Some((&own.name, own.ability.as_ref()?.obstacle(service)?))).collect::<Option<_>>()?;
    let (name, reason) = obstacles.first()?;
    Some(format!("no member outside {region} could fail it over; {name}: {reason}"))
}

/// Decides when the leader hands over to a member that could fail more services over.
#[derive(Default)]
pub(super) struct Succession {
    outdone_since: Option<Instant>,
    last_hand_over: Option<Instant>,
    most_obstacles: usize,
}

impl Succession {
    /// Returns the successor of a leader with the ability `own`. The services that are `down` count first.
    pub(super) fn choose<'m>(
        &mut self,
        now: Instant,
        own: &Ability,
        members: &'m [Candidate],
        down: &[&ServiceName],
    ) -> Option<&'m VantageId> {
        let stuck = |ability: &Ability| down.iter().filter(|service| ability.obstacle(service).is_some()).count();
        let rank = |ability: &Ability| (stuck(ability), ability.obstacle_count());
        let known = members.iter().filter_map(|member| Some((&member.name, member.ability.as_ref()?)));
        let since = self.outdone_since.take().unwrap_or(now);
        let (name, best) = known.min_by_key(|(_, ability)| rank(ability)).filter(|(_, best)| rank(best) < rank(own))?;
        self.outdone_since = Some(since);
        let is_allowed = stuck(best) < stuck(own) || self.last_hand_over.is_none_or(|at| now - at >= MIN_INTERVAL);
        (is_allowed && now - since >= STEADY_FOR).then_some(name)
    }

    pub(super) fn record_hand_over(&mut self, now: Instant) {
        (self.outdone_since, self.last_hand_over) = (None, Some(now));
    }

    /// True if some member reports more obstacles than any did at the last call.
    pub(super) fn has_new_obstacle(&mut self, members: &[Candidate]) -> bool {
        let most =
            members.iter().filter_map(|member| member.ability.as_ref()).map(Ability::obstacle_count).max().unwrap_or(0);
        most > std::mem::replace(&mut self.most_obstacles, most)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unable(services: &[&str]) -> Ability {
        let mut ability = Ability::default();
        services.iter().for_each(|service| ability.add(&(*service).into(), "denied"));
        ability
    }

    fn member(region: &str, services: &[&str]) -> Candidate {
        Candidate { name: region.into(), domain: region.into(), ability: Some(unable(services)) }
    }

    #[test]
    fn protection_needs_a_member_that_survives_and_could_act() {
        let mut members = [member("east", &[]), member("west", &["shop", "cart"]), member("north", &["shop"])];
        let obstacle = survivors_obstacle(&members, &"shop".into(), "east");
        assert_eq!(obstacle.unwrap(), "no member outside east could fail it over; west: denied");
        assert_eq!(survivors_obstacle(&members, &"cart".into(), "east"), None);
        assert_eq!(survivors_obstacle(&members, &"shop".into(), "west"), None);
        members[2].ability = None;
        assert_eq!(survivors_obstacle(&members, &"shop".into(), "east"), None, "an earlier release says nothing");
    }

    #[test]
    fn leader_hands_over_to_a_steadily_better_member_and_does_not_flap() {
        let (mut succession, own, start) = (Succession::default(), unable(&["shop"]), Instant::now());
        let (better, equal, at) =
            ([member("west", &[])], [member("west", &["cart"])], |round| start + STEADY_FOR * round);
        assert_eq!(succession.choose(at(0), &own, &better, &[]), None);
        assert_eq!(succession.choose(at(1), &own, &equal, &[]), None);
        assert_eq!(succession.choose(at(2), &own, &better, &[]), None);
        assert_eq!(succession.choose(at(3), &own, &better, &[]), Some(&"west".into()));
        succession.record_hand_over(at(3));
        assert_eq!(succession.choose(at(4), &own, &better, &[]), None);
        assert_eq!(succession.choose(at(5), &own, &better, &[]), None);
        assert_eq!(succession.choose(at(6), &own, &equal, &[&"shop".into()]), Some(&"west".into()));
    }
}
