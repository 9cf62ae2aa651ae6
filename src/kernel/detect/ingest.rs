//! Applies observations and other vantages' votes to the monitor, and feeds window probes from their sources.

use crate::detect::detector::Change;
use crate::detect::monitor::Monitor;
use crate::detect::own_failure::is_failure_ours;
use crate::detect::voting::quorum::PeerVote;
use crate::detect::window::Sample;
use crate::event::{EngineEffect, ReceivedVote};
use crate::model::{Cause, CauseKind, FailureDomain, Health, MonoTime, Now, ProbeName, ProbeObservation, VantageId};
use crate::wording::detection::UnusableSource;

impl Monitor {
    /// Returns the observation as the probe's causes and stored role classify it, or `None` if it does not count.
    pub(crate) fn admit(
        &self,
        index: usize,
        started: MonoTime,
        observation: ProbeObservation,
    ) -> Option<ProbeObservation> {
        let detector = &self.detectors[index];
        // A window probe has no attempts of its own, and a repeated result is not counted twice.
        let is_duplicate = detector.latest.as_ref().is_some_and(|latest| latest.started == started);
        if is_duplicate || detector.window.is_some() {
            return None;
        }
        Some(self.with_stored_role(index, observation).reclassify(&detector.settings.causes))
    }

    /// Applies one observation to a probe's detector.
    pub(crate) fn observe(&mut self, index: usize, started: MonoTime, observation: ProbeObservation) -> Change {
        let has_failed = observation.health() == Health::Down;
        let change = self.detectors[index].observe(started, observation);
        if has_failed && change != Change::Late && is_failure_ours(self, index, started) {
            self.detectors[index].note_isolation();
        }
        change
    }

    /// Records that the result of a probe's newest attempt had arrived by `now`.
    pub(crate) fn record_arrival(&mut self, index: usize, now: MonoTime) {
        self.detectors[index].record_arrival(now);
    }

    /// Stores one vote of another vantage.
    pub(crate) fn record_peer_vote(&mut self, probe: &ProbeName, vote: PeerVote) -> Change {
        let Some(&index) = self.index.get(probe) else { return Change::Late };
        let vote = self.admit_vote(index, vote);
        if self.peers[index].iter().any(|stored| stored.vantage == vote.vantage && stored.seen >= vote.seen) {
            return Change::Late;
        }
        if self.store_vote(index, vote) { Change::Changed } else { Change::Same }
    }

    /// Replaces all votes of another vantage. Returns true if any of them changed.
    pub(crate) fn record_ballot(
        &mut self,
        now: MonoTime,
        vantage: &VantageId,
        domain: &FailureDomain,
        votes: Vec<ReceivedVote>,
    ) -> bool {
        let mut changed = self.last_ballot_at.insert(vantage.clone(), now).is_none();
        let mut has_vote = vec![false; self.peers.len()];
        for ReceivedVote { probe, health, seen, first_bad, degraded, cause } in votes {
            let Some(&index) = self.index.get(&probe) else { continue };
            has_vote[index] = true;
            let (vantage, domain, seen) = (vantage.clone(), domain.clone(), seen.min(now));
            let vote = PeerVote { vantage, domain, health, seen, first_bad, degraded, cause };
            let vote = self.admit_vote(index, vote);
            changed |= self.store_vote(index, vote);
        }
        for (votes, was_voted) in self.peers.iter_mut().zip(has_vote) {
            if !was_voted {
                let before = votes.len();
                votes.retain(|vote| vote.vantage != *vantage);
                changed |= votes.len() != before;
            }
        }
        changed
    }

    /// Applies the stored role to a peer's vote, and records when the peer saw the target up.
    fn admit_vote(&mut self, index: usize, vote: PeerVote) -> PeerVote {
        let vote = self.vote_with_stored_role(index, vote);
        if vote.health == Health::Up {
            self.detectors[index].peer_last_up.record(&vote.domain, vote.seen);
        }
        vote
    }

    /// Returns true unless the vote only renews the stored one.
    fn store_vote(&mut self, index: usize, vote: PeerVote) -> bool {
        let Some(stored) = self.peers[index].iter_mut().find(|stored| stored.vantage == vote.vantage) else {
            self.peers[index].push(vote);
            return true;
        };
        let changed = !stored.is_equivalent(&vote);
        *stored = vote;
        changed
    }

    fn is_swapped_role(&self, index: usize, cause: &Cause) -> bool {
        cause.kind == CauseKind::WrongRole && self.roles.swapped.contains(&index)
    }

    /// Treats a "wrong role" observation as up if a failover has swapped the server's role.
    fn with_stored_role(&self, index: usize, observation: ProbeObservation) -> ProbeObservation {
        match observation {
            ProbeObservation::Down { cause, facts: facts @ Some(_) } if self.is_swapped_role(index, &cause) => {
                ProbeObservation::Up { latency: std::time::Duration::ZERO, facts, degraded: None }
            }
            other => other,
        }
    }

    /// Treats a witness's "wrong role" vote as up if a failover has swapped the server's role. A witness knows only the
    /// configuration.
    fn vote_with_stored_role(&self, index: usize, vote: PeerVote) -> PeerVote {
        match &vote.cause {
            Some(cause) if vote.health == Health::Down && self.is_swapped_role(index, cause) => {
                PeerVote { health: Health::Up, first_bad: None, cause: None, ..vote }
            }
            _ => vote,
        }
    }

    /// Returns the indices of the windows that count a probe's observations.
    pub(crate) fn windows_of(&self, index: usize) -> &[usize] {
        &self.windows_by_source[index]
    }

    /// Adds a sample to a window. Returns true if the window is due for evaluation.
    pub(crate) fn feed_window(&mut self, window_index: usize, started: MonoTime, sample: Option<Sample>) -> bool {
        // If an anchor failed just before or after the attempt, the failure was local.
        let is_valid = match sample {
            Some(Sample::Failed) => self.was_connected_at(started).or_else(|| self.are_anchors_lost().then_some(false)),
            _ => Some(true),
        };
        let interval = self.detectors[window_index].settings.interval.get();
        let Some(window) = &mut self.detectors[window_index].window else { return false };
        match (sample, is_valid) {
            (Some(sample), Some(true)) => window.record(started, sample),
            (Some(_), None) => window.defer_failure(started),
            _ => {}
        }
        window.is_due(started, interval)
    }

    /// Returns the observation that a window probe makes of its samples.
    pub(crate) fn evaluate_window(&mut self, now: Now, window_index: usize) -> Option<ProbeObservation> {
        self.resolve_deferred_failures(now);
        let mut window = self.detectors[window_index].window.take()?;
        let unknown_reason = window.sources().iter().find_map(|part| {
            let detector = self.index.get(part).map(|part| &self.detectors[*part])?;
            match detector.health() {
                None => Some(UnusableSource::NotChecked(part).to_string()),
                Some(Health::Unknown) => Some(UnusableSource::Unknown(part).to_string()),
                Some(_) if !detector.is_fresh(now.mono) => Some(UnusableSource::Stale(part).to_string()),
                Some(_) => None,
            }
        });
        let observation = window.evaluate(unknown_reason, &self.detectors[window_index].settings);
        self.detectors[window_index].window = Some(window);
        Some(observation.reclassify(&self.detectors[window_index].settings.causes))
    }

    /// A window probe cannot be attempted or sped up, so requests for it go to its sources instead.
    pub(crate) fn redirect_window_effects(&mut self, effects: Vec<EngineEffect>) -> Vec<EngineEffect> {
        if self.windows.is_empty() {
            return effects;
        }
        let mut expanded = Vec::with_capacity(effects.len());
        for effect in effects {
            let name = match &effect {
                EngineEffect::ProbeNow(probe) | EngineEffect::Pace { probe, .. } => Some(probe),
                _ => None,
            };
            let window_index = name.and_then(|name| self.index.get(name)).copied();
            match window_index.and_then(|window_index| self.detectors[window_index].window.as_mut()) {
                None => expanded.push(effect),
                Some(window) if matches!(effect, EngineEffect::ProbeNow(_)) => {
                    window.request_evaluation();
                    expanded.extend(window.sources().iter().cloned().map(EngineEffect::ProbeNow));
                }
                Some(_) => {}
            }
        }
        expanded
    }

    /// Returns whether this daemon was connected when an observation started, or `None` if that is not known yet.
    fn was_connected_at(&self, started: MonoTime) -> Option<bool> {
        let settings = &self.settings;
        if settings.anchors.is_empty() {
            let has_response =
                settings.witnesses.iter().any(|witness| self.has_responded_since(&witness.name, started));
            return (has_response || settings.witnesses.is_empty()).then_some(true);
        }
        let (mut answered, mut pending) = (0, 0);
        for anchor in settings.anchors.iter().filter_map(|anchor| self.index.get(anchor)) {
            let anchor = &self.detectors[*anchor];
            match anchor.latest.as_ref().filter(|latest| latest.started >= started) {
                Some(latest) => answered += u32::from(anchor.last_up == Some(latest.started)),
                None => pending += 1,
            }
        }
        let needed = settings.anchors_at_least;
        if answered >= needed {
            Some(true)
        } else if answered + pending < needed {
            Some(false)
        } else {
            None
        }
    }

    /// Returns true if too few anchors responded to their latest attempts.
    pub(super) fn are_anchors_lost(&self) -> bool {
        let anchors = self.settings.anchors.iter().filter_map(|anchor| self.index.get(anchor));
        let lost = anchors.filter(|anchor| {
            let anchor = &self.detectors[**anchor];
            anchor.latest.as_ref().is_some_and(|latest| anchor.last_up != Some(latest.started))
        });
        let remaining = self.settings.anchors.len().saturating_sub(lost.count());
        remaining < self.settings.anchors_at_least as usize
    }

    /// Counts or drops the failures for which it is now known whether this daemon was connected.
    pub(crate) fn resolve_deferred_failures(&mut self, now: Now) {
        for &index in &self.windows {
            let max_age = self.detectors[index].settings.max_age.get();
            let taken = self.detectors[index].window.take_if(|window| window.has_deferred_failures());
            let Some(mut window) = taken else { continue };
            window.resolve_deferred(now.mono.minus(max_age), |started| self.was_connected_at(started));
            self.detectors[index].window = Some(window);
        }
    }
}
