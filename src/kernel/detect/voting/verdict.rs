//! Computes verdicts from local observations and peer votes, taking isolation and tilt into account.

use crate::detect::monitor::Monitor;
use crate::detect::voting::quorum;
use crate::detect::voting::quorum::QuorumParams;
use crate::model::{BallotVote, Health, Inconclusive, MonoTime, Now, VantageId, Verdict};
use std::sync::Arc;

/// The status of one probe at one instant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProbeStatus {
    /// The local vote, after rise and fall; `None` before the first conclusion.
    pub vote: Option<Health>,
    /// The quorum's verdict; Inconclusive becomes Unknown.
    pub verdict: Health,
}

impl Monitor {
    /// Returns true if too few anchors are known to have responded since `since`.
    pub(crate) fn is_isolated_since(&self, since: MonoTime) -> bool {
        let answered = self
            .anchors()
            .filter(|anchor| {
                // The anchor must still be Up, because isolation may have started after the target's first failure.
                anchor.last_up.is_some_and(|up| up >= since) && anchor.health() == Some(Health::Up)
            })
            .count();
        if self.settings.anchors.is_empty() && !self.settings.witnesses.is_empty() {
            // Without anchors, only witnesses can rule out isolation. A ballot answers a fresh request, so it proves
            // connectivity in both directions.
            return !self.settings.witnesses.iter().any(|witness| self.has_responded_since(&witness.name, since));
        }
        answered < self.settings.anchors_at_least as usize
    }

    /// Returns the verdict on one probe.
    pub(crate) fn verdict(&self, index: usize, now: MonoTime) -> Verdict {
        quorum::verdict(&self.quorum_params(index, now), &self.detectors[index], &self.peers[index])
    }

    /// Returns true if a quorum reports the probe as degraded.
    pub(crate) fn is_degraded(&self, index: usize, now: MonoTime) -> bool {
        quorum::is_degraded(&self.quorum_params(index, now), &self.detectors[index], &self.peers[index])
    }

    /// Returns true while votes are distrusted after a clock jump or a stall.
    pub(crate) fn is_tilted(&self, now: MonoTime) -> bool {
        self.tilt_until.is_some_and(|until| now < until)
    }

    pub(crate) fn quorum_params(&self, index: usize, now: MonoTime) -> QuorumParams<'_> {
        let detector = &self.detectors[index];
        let is_anchor = self.is_anchor(index);
        let reason = if self.settings.anchors.is_empty() { Inconclusive::NoWitness } else { Inconclusive::Isolated };
        let isolated = !is_anchor && detector.first_bad().is_some_and(|since| self.is_isolated_since(since));
        QuorumParams {
            now,
            // Other vantages do not vote on local anchors.
            required: if is_anchor { 1 } else { self.settings.quorum },
            domain: &self.settings.domain,
            isolated: isolated.then_some(reason),
            tilt: self.is_tilted(now),
        }
    }

    /// Returns the local votes to send to other vantages, excluding those that are not trusted locally.
    pub(crate) fn local_votes(&self, now: Now) -> Vec<BallotVote> {
        self.each_local_vote(now).collect()
    }

    pub(crate) fn each_local_vote(&self, now: Now) -> impl Iterator<Item = BallotVote> {
        let tilt = self.is_tilted(now.mono);
        let detectors =
            self.detectors.iter().filter(|detector| !self.settings.anchors.contains(&detector.settings.name));
        detectors.filter_map(move |detector| {
            if tilt || !detector.is_fresh(now.mono) {
                return None;
            }
            let vote = detector.vote()?;
            let isolated = vote.first_bad.is_some_and(|since| self.is_isolated_since(since));
            let health = if isolated && vote.health == Health::Down { Health::Unknown } else { vote.health };
            let age_ms = |at: MonoTime| u64::try_from(now.mono.since(at).as_millis()).unwrap_or(u64::MAX);
            // The others take this for the end of the target's writes, so a stall of this daemon must not move it.
            let first_bad =
                vote.first_bad.map(|first| detector.failing_since().map_or(first, |since| since.min(first)));
            Some(BallotVote {
                probe: detector.settings.name.clone(),
                target: detector.settings.target.clone(),
                health,
                degraded: vote.degraded,
                age_ms: age_ms(vote.seen),
                first_bad_ms: if health == Health::Down { first_bad.map(age_ms) } else { None },
                cause: vote.cause,
            })
        })
    }

    /// Returns true if `vantage` has sent a ballot since `since`.
    pub(crate) fn has_responded_since(&self, vantage: &VantageId, since: MonoTime) -> bool {
        self.last_ballot_at.get(vantage).is_some_and(|at| *at >= since)
    }

    /// True if some target appears down and the anchors have not responded since.
    pub(crate) fn is_isolated(&self) -> bool {
        self.detectors.iter().any(|detector| {
            let anchor = self.settings.anchors.contains(&detector.settings.name);
            !anchor && detector.first_bad().is_some_and(|since| self.is_isolated_since(since))
        })
    }

    /// Returns the best current health among the local probes, ignoring failures that may be due to isolation.
    pub(crate) fn best_local_health(&self, now: MonoTime) -> Option<Health> {
        let fresh = self.detectors.iter().filter(|detector| detector.is_fresh(now));
        let counted = fresh.filter_map(|detector| match detector.health()? {
            Health::Up => Some(Health::Up),
            Health::Down => {
                // A probe that was down before this daemon was isolated has not been observed down since.
                let since = now.minus(detector.settings.max_age.get()).max(detector.first_bad().unwrap_or_default());
                (!self.is_isolated_since(since)).then_some(Health::Down)
            }
            Health::Unknown => None,
        });
        counted.max_by_key(|health| *health == Health::Up)
    }

    /// Returns the time since which it is in doubt whether a probe is part of an outage that started at `start`. That
    /// is the latest vantage's first failed observation, while the verdict is not yet Down; or `start`, if the probe
    /// has not been observed healthy since.
    pub(crate) fn in_doubt_since(&self, index: usize, start: MonoTime, now: MonoTime) -> Option<MonoTime> {
        let verdict = self.verdict(index, now);
        if let Verdict::Down { .. } = verdict {
            return None;
        }
        let local = &self.detectors[index];
        let peers = self.peers[index].iter().filter(|peer| peer.is_fresh(now, local.settings.max_age));
        let first_failure = peers.clone().filter_map(|peer| peer.first_bad).chain(local.first_bad()).max();
        let last_healthy = peers.filter(|peer| peer.health == Health::Up).map(|peer| peer.seen).chain(local.last_up);
        let last_healthy = if verdict == Verdict::Up { last_healthy.max() } else { None };
        first_failure.or_else(|| (last_healthy < Some(start)).then_some(start))
    }

    /// Updates the penalties from the current verdicts.
    pub(crate) fn record_flaps(&mut self, now: MonoTime) {
        let settings = Arc::clone(&self.settings);
        let Some(damping) = &settings.flap_damping else { return };
        for index in 0..self.detectors.len() {
            let health = self.verdict(index, now).health();
            self.detectors[index].flap.record(now, health, damping);
        }
    }

    /// Returns the end of a probe's suppression.
    pub(crate) fn flapping_until(&self, index: usize, now: MonoTime) -> Option<MonoTime> {
        self.detectors[index].flap.suppressed_until(now, self.settings.flap_damping.as_ref()?)
    }
}
