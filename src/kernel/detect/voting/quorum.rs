//! Combines the vantages' votes into a verdict (Sentinel's step from SDOWN to ODOWN).

use serde::{Deserialize, Serialize};

use crate::detect::detector::Detector;
use crate::model::sabotage::{Sabotage, is_broken};
use crate::model::{Cause, FailureDomain, Health, HumanDuration, Inconclusive, MonoTime, VantageId, Verdict};

/// Another vantage's newest vote on one probe.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct PeerVote {
    pub(crate) vantage: VantageId,
    pub(crate) domain: FailureDomain,
    pub(crate) health: Health,
    pub(crate) seen: MonoTime,
    pub(crate) first_bad: Option<MonoTime>,
    pub(crate) degraded: bool,
    pub(crate) cause: Option<Cause>,
}

impl PeerVote {
    /// Returns true if replacing this vote with `other` would change no verdict.
    pub(crate) fn is_equivalent(&self, other: &Self) -> bool {
        (self.health, self.degraded, &self.domain) == (other.health, other.degraded, &other.domain)
    }

    /// Returns true if the vote has not expired.
    pub(crate) fn is_fresh(&self, now: MonoTime, max_age: HumanDuration) -> bool {
        now <= self.seen + max_age.get()
    }
}

/// The parameters of a quorum evaluation.
pub(crate) struct QuorumParams<'a> {
    pub(crate) now: MonoTime,
    /// The number of failure domains that must agree.
    pub(crate) required: u32,
    pub(crate) domain: &'a FailureDomain,
    /// Set if the local failures may be caused by isolation, because no anchor or witness has responded since they
    /// started.
    pub(crate) isolated: Option<Inconclusive>,
    pub(crate) tilt: bool,
}

/// The combined vote of a failure domain: Down only if all its vantages vote Down.
#[derive(Clone, Copy)]
struct DomainVote {
    health: Health,
    first_bad: Option<MonoTime>,
}

/// Computes a probe's verdict from the fresh votes.
pub(crate) fn verdict(params: &QuorumParams<'_>, local: &Detector, peers: &[PeerVote]) -> Verdict {
    if params.tilt {
        return Verdict::Inconclusive(Inconclusive::Tilt);
    }
    // Fast path for the usual case of a single vantage.
    if peers.is_empty() && params.required <= 1 {
        return local_verdict(params, local);
    }
    // A linear search is cheapest: there are few domains, and this runs many times per outage.
    let mut domains: Vec<(&FailureDomain, DomainVote)> = Vec::with_capacity(peers.len() + 1);
    let mut add = |domain, vote: DomainVote| match domains.iter_mut().find(|(other, _)| *other == domain) {
        Some((_, existing)) => {
            if existing.health != vote.health {
                existing.health = Health::Unknown;
            }
            existing.first_bad = existing.first_bad.max(vote.first_bad);
        }
        None => domains.push((domain, vote)),
    };
    if let Some(health) = local.health()
        && local.is_fresh(params.now)
    {
        let health = if health == Health::Down && params.isolated.is_some() { Health::Unknown } else { health };
        add(params.domain, DomainVote { health, first_bad: local.first_bad() });
    }
    for peer in peers.iter().filter(|peer| peer.is_fresh(params.now, local.settings.max_age)) {
        add(&peer.domain, DomainVote { health: peer.health, first_bad: peer.first_bad });
    }
    tally_votes(params, local, domains.iter().map(|(_, vote)| vote))
}

/// Returns true if a quorum reports the target as degraded.
pub(crate) fn is_degraded(params: &QuorumParams<'_>, local: &Detector, peers: &[PeerVote]) -> bool {
    let fresh = peers.iter().filter(|peer| peer.degraded && peer.is_fresh(params.now, local.settings.max_age));
    let mut domains: Vec<&FailureDomain> = fresh.map(|peer| &peer.domain).collect();
    if local.is_degraded() && local.is_fresh(params.now) {
        domains.push(params.domain);
    }
    domains.sort_unstable();
    domains.dedup();
    domains.len() >= params.required as usize
}

fn tally_votes<'a>(
    params: &QuorumParams<'_>,
    local: &Detector,
    votes: impl Iterator<Item = &'a DomainVote> + Clone,
) -> Verdict {
    let tally = |health| votes.clone().filter(|vote| vote.health == health).count();
    let (up, down, unknown) = (tally(Health::Up), tally(Health::Down), tally(Health::Unknown));
    let required = if is_broken(Sabotage::QuorumCount) { 1 } else { params.required as usize };
    if down >= required && up < required {
        let outage_start = votes.filter(|v| v.health == Health::Down).filter_map(|v| v.first_bad).min();
        // A Down vote without a first failed observation is invalid.
        return outage_start
            .map_or(Verdict::Inconclusive(Inconclusive::TooFewVotes), |outage_start| Verdict::Down { outage_start });
    }
    if up >= required && down < required {
        return Verdict::Up;
    }
    Verdict::Inconclusive(if up + down >= required {
        Inconclusive::Split
    } else if let Some(reason) = params.isolated
        && local.health() == Some(Health::Down)
    {
        reason
    } else if up + down + unknown > 0 {
        Inconclusive::TooFewVotes
    } else if local.health().is_some() {
        Inconclusive::Expired
    } else {
        Inconclusive::NotYet
    })
}

fn local_verdict(params: &QuorumParams<'_>, local: &Detector) -> Verdict {
    let Some(health) = local.health() else { return Verdict::Inconclusive(Inconclusive::NotYet) };
    if !local.is_fresh(params.now) {
        return Verdict::Inconclusive(Inconclusive::Expired);
    }
    match (health, local.first_bad()) {
        (Health::Up, _) => Verdict::Up,
        (Health::Down, Some(outage_start)) => {
            params.isolated.map_or(Verdict::Down { outage_start }, Verdict::Inconclusive)
        }
        (Health::Down, None) | (Health::Unknown, _) => Verdict::Inconclusive(Inconclusive::TooFewVotes),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::fixtures;
    use crate::model::{CauseKind, ProbeObservation, ProbeSettings};

    fn local_detector(health: Health) -> Detector {
        let mut detector = Detector::new(ProbeSettings { fall: 1, rise: 1, ..fixtures::probe("api") });
        detector.observe(
            MonoTime(1),
            match health {
                Health::Up => ProbeObservation::up(Duration::ZERO),
                Health::Down => ProbeObservation::down(CauseKind::Timeout, ""),
                Health::Unknown => ProbeObservation::unknown(CauseKind::LocalResource, ""),
            },
        );
        detector
    }

    fn peer(vantage: &str, domain: &str, health: Health, seen: u64) -> PeerVote {
        PeerVote {
            vantage: vantage.into(),
            domain: domain.into(),
            health,
            seen: MonoTime(seen),
            first_bad: (health == Health::Down).then_some(MonoTime(seen)),
            degraded: false,
            cause: None,
        }
    }

    fn evaluate(required: u32, isolated: bool, local: &Detector, peers: &[PeerVote]) -> Verdict {
        let isolated = isolated.then_some(Inconclusive::Isolated);
        let params = QuorumParams { now: MonoTime(10), required, domain: &"a".into(), isolated, tilt: false };
        verdict(&params, local, peers)
    }

    #[test]
    fn two_votes_from_one_domain_count_once() {
        let verdict = evaluate(2, false, &local_detector(Health::Down), &[peer("w", "a", Health::Down, 2)]);
        assert_eq!(verdict, Verdict::Inconclusive(Inconclusive::TooFewVotes));
        let verdict = evaluate(2, false, &local_detector(Health::Down), &[peer("w", "b", Health::Down, 2)]);
        assert_eq!(verdict, Verdict::Down { outage_start: MonoTime(1) });
    }

    #[test]
    fn unknown_is_not_down_and_disagreement_is_not_a_verdict() {
        let peers = [peer("w", "b", Health::Unknown, 2), peer("x", "c", Health::Up, 2)];
        assert_eq!(
            evaluate(2, false, &local_detector(Health::Down), &peers),
            Verdict::Inconclusive(Inconclusive::Split)
        );
        // With `fall = 1` one Unknown observation concludes Unknown, which is one vote too few.
        assert_eq!(
            evaluate(1, false, &local_detector(Health::Unknown), &[]),
            Verdict::Inconclusive(Inconclusive::TooFewVotes)
        );
    }

    #[test]
    fn expired_votes_do_not_count() {
        let mut old = local_detector(Health::Down);
        old.settings =
            ProbeSettings { max_age: HumanDuration(Duration::from_nanos(5)), ..ProbeSettings::clone(&old.settings) }
                .into();
        assert_eq!(evaluate(1, false, &old, &[]), Verdict::Inconclusive(Inconclusive::Expired));
        let peers = [peer("w", "b", Health::Down, 2)];
        assert_eq!(evaluate(1, false, &old, &peers), Verdict::Inconclusive(Inconclusive::Expired));
    }

    #[test]
    fn an_isolated_vantage_abstains_when_it_sees_down() {
        assert_eq!(
            evaluate(1, true, &local_detector(Health::Down), &[]),
            Verdict::Inconclusive(Inconclusive::Isolated)
        );
        assert_eq!(evaluate(1, true, &local_detector(Health::Up), &[]), Verdict::Up);
        let peers = [peer("w", "b", Health::Down, 2)];
        assert_eq!(
            evaluate(2, true, &local_detector(Health::Down), &peers),
            Verdict::Inconclusive(Inconclusive::Isolated)
        );
    }

    #[test]
    fn conflicting_votes_need_a_quorum() {
        let peers = [peer("w", "b", Health::Up, 2)];
        assert_eq!(
            evaluate(1, false, &local_detector(Health::Down), &peers),
            Verdict::Inconclusive(Inconclusive::Split)
        );
        assert_eq!(evaluate(1, false, &local_detector(Health::Up), &[peer("w", "a", Health::Up, 2)]), Verdict::Up);
        assert_eq!(
            evaluate(2, true, &local_detector(Health::Up), &peers),
            Verdict::Up,
            "only a Down of its own may be its isolation"
        );
        // Two Up votes outvote one Down vote, and vice versa.
        let (up, down) = (local_detector(Health::Up), local_detector(Health::Down));
        let peers_split = [peer("w", "b", Health::Up, 2), peer("x", "c", Health::Down, 2)];
        assert_eq!(evaluate(2, false, &up, &peers_split), Verdict::Up);
        assert_eq!(evaluate(2, false, &down, &peers_split), Verdict::Down { outage_start: MonoTime(1) });
        assert_eq!(evaluate(3, false, &down, &peers_split), Verdict::Inconclusive(Inconclusive::Split));
    }

    #[test]
    fn no_votes_yet_is_inconclusive() {
        let mut silent = local_detector(Health::Up);
        silent = Detector::new(silent.settings);
        assert_eq!(evaluate(2, false, &silent, &[]), Verdict::Inconclusive(Inconclusive::NotYet));
        assert_eq!(evaluate(1, false, &silent, &[]), Verdict::Inconclusive(Inconclusive::NotYet));
        assert_eq!(evaluate(1, false, &silent, &[peer("w", "b", Health::Up, 2)]), Verdict::Up, "others count for it");
        assert_eq!(
            evaluate(2, false, &local_detector(Health::Up), &[]),
            Verdict::Inconclusive(Inconclusive::TooFewVotes)
        );
    }

    #[test]
    fn peer_vote_freshness_and_equivalence() {
        let vote = peer("w", "b", Health::Up, 10);
        let max_age = HumanDuration(Duration::from_nanos(5));
        assert!(vote.is_fresh(MonoTime(15), max_age) && !vote.is_fresh(MonoTime(16), max_age));
        assert!(vote.is_equivalent(&peer("w", "b", Health::Up, 11)));
        assert!(
            !vote.is_equivalent(&peer("w", "b", Health::Down, 10))
                && !vote.is_equivalent(&peer("w", "c", Health::Up, 10))
        );
        assert!(!vote.is_equivalent(&PeerVote { degraded: true, ..vote.clone() }));
    }

    #[test]
    fn degraded_requires_fresh_quorum() {
        let healthy = local_detector(Health::Up);
        let mut slow = Detector::new(healthy.settings.clone());
        slow.observe(MonoTime(1), ProbeObservation::degraded(Duration::ZERO, CauseKind::Slow, ""));
        let peer_vote = |domain: &str, degraded| PeerVote { degraded, ..peer("w", domain, Health::Up, 1) };
        let (domain, now) = ("a".into(), MonoTime(10));
        let check = |now, required, local: &Detector, peers: &[PeerVote]| {
            is_degraded(&QuorumParams { now, required, domain: &domain, isolated: None, tilt: false }, local, peers)
        };
        assert!(check(now, 1, &slow, &[]) && !check(now, 2, &slow, &[]) && !check(now, 1, &healthy, &[]));
        assert!(!check(now, 1, &healthy, &[peer_vote("b", false)]) && check(now, 1, &healthy, &[peer_vote("b", true)]));
        assert!(check(now, 2, &slow, &[peer_vote("b", true)]) && !check(now, 2, &slow, &[peer_vote("a", true)]));
        let late = now + Duration::from_secs(60);
        assert!(!check(late, 1, &slow, &[]) && !check(late, 1, &healthy, &[peer_vote("b", true)]));
    }
}
