//! Computes verdicts from local observations and peer votes, taking isolation and tilt into account.

use crate::detect::monitor::Monitor;
use crate::detect::voting::quorum;
use crate::detect::voting::quorum::QuorumParams;
use crate::model::{BallotVote, Health, Inconclusive, MonoTime, Now, VantageId, Verdict};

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
        let tilt = self.is_tilted(now.mono);
        let detectors =
            self.detectors.iter().filter(|detector| !self.settings.anchors.contains(&detector.settings.name));
        detectors
            .filter_map(|detector| {
                let vote = detector.vote().filter(|_| !tilt && detector.is_fresh(now.mono))?;
                let isolated = vote.first_bad.is_some_and(|since| self.is_isolated_since(since));
                let health = if isolated && vote.health == Health::Down { Health::Unknown } else { vote.health };
                let age_ms = |at: MonoTime| u64::try_from(now.mono.since(at).as_millis()).unwrap_or(u64::MAX);
                Some(BallotVote {
                    probe: detector.settings.name.clone(),
                    target: detector.settings.target.clone(),
                    health,
                    degraded: vote.degraded,
                    age_ms: age_ms(vote.seen),
                    first_bad_ms: vote.first_bad.filter(|_| health == Health::Down).map(age_ms),
                    cause: vote.cause,
                })
            })
            .collect()
    }

    /// Returns true if `vantage` has sent a ballot since `since`.
    pub(crate) fn has_responded_since(&self, vantage: &VantageId, since: MonoTime) -> bool {
        self.last_ballot_at.get(vantage).is_some_and(|at| *at >= since)
    }
}
