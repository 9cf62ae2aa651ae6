//! Handles observations from probes and votes from other vantages, and determines whether they need an evaluation.

use std::collections::HashSet;

use crate::decide::decider::Decider;
use crate::detect::detector::{Change, Detector};
use crate::detect::voting::quorum::PeerVote;
use crate::detect::window::Sample;
use crate::engine::Engine;
use crate::event::{Effect, ReceivedVote};
use crate::model::{
    FailureDomain, Health, HumanDuration, Importance, MonoTime, NoticeKind, Now, Observation, ProbeName, VantageId,
};

impl Engine {
    pub(crate) fn on_observation(
        &mut self,
        now: Now,
        probe: &ProbeName,
        started: MonoTime,
        observation: Observation,
    ) -> bool {
        // Ignore a result from a probe that a reload removed.
        let Some(&index) = self.decider.monitor.index.get(probe) else { return false };
        let detector = &self.decider.monitor.detectors[index];
        // A window probe has no attempts of its own, and a repeated result is not counted twice.
        let is_duplicate = detector.latest.as_ref().is_some_and(|latest| latest.started == started);
        if is_duplicate || detector.window.is_some() {
            return false;
        }
        let observation =
            self.decider.monitor.with_stored_role(index, observation).reclassify(&detector.settings.causes);
        let sample = Sample::from_observation(&observation);
        let changed = self.apply_observation(index, started, observation);
        if let Some(received) = &mut self.decider.monitor.detectors[index].received {
            received.replayed_by.get_or_insert(now.mono);
        }
        self.feed_windows(now, index, started, sample) || changed
    }

    /// Applies one observation to a probe's detector.
    pub(crate) fn apply_observation(&mut self, index: usize, started: MonoTime, observation: Observation) -> bool {
        let detector = &mut self.decider.monitor.detectors[index];
        let health = observation.health();
        let was_in_doubt = detector.in_doubt();
        let change = detector.observe(started, observation);
        if change == Change::Late {
            return false;
        }
        let is_in_doubt = detector.in_doubt();
        if is_in_doubt != was_in_doubt {
            self.runs.set_pace(&mut self.decider, index);
            let probe = &self.decider.monitor.settings.probes[index].name;
            if is_in_doubt && health == Health::Down && !self.decider.monitor.settings.anchors.contains(probe) {
                // This daemon may be isolated. Fresh anchor results must arrive before the verdict.
                let anchors = self.decider.monitor.settings.anchors.iter().cloned().map(Effect::ProbeNow);
                self.decider.journal.effects.extend(anchors);
            }
        }
        self.runs.record_precheck_result(&mut self.decider, index, started, health);
        self.dirty |= change == Change::Changed;
        change == Change::Changed || self.needs_every_observation
    }

    pub(crate) fn on_peer_vote(&mut self, probe: &ProbeName, vote: PeerVote) -> bool {
        let Some(&index) = self.decider.monitor.index.get(probe) else { return false };
        let vote = self.decider.monitor.vote_with_stored_role(index, vote);
        if vote.health == Health::Up {
            self.decider.monitor.detectors[index].peer_last_up.record(&vote.domain, vote.seen);
        }
        let votes = &mut self.decider.monitor.peers[index];
        match votes.iter_mut().find(|stored| stored.vantage == vote.vantage) {
            // The vote is late or repeated: the stored one is at least as new.
            Some(stored) if stored.seen >= vote.seen => false,
            Some(stored) => {
                let is_unchanged = stored.is_equivalent(&vote);
                *stored = vote;
                self.dirty |= !is_unchanged;
                !is_unchanged || self.needs_every_observation
            }
            None => {
                votes.push(vote);
                self.dirty = true;
                true
            }
        }
    }

    /// Applies all votes of another vantage. Its ballots arrive in order ([`super::BallotValidator`]), so a newer one
    /// replaces all earlier votes regardless of their observation times. A probe that it omits has no vote.
    pub(crate) fn on_ballot(
        &mut self,
        now: Now,
        vantage: VantageId,
        domain: &FailureDomain,
        votes: Vec<ReceivedVote>,
    ) -> bool {
        let mut changed = self.decider.monitor.last_ballot_at.insert(vantage.clone(), now.mono).is_none();
        let mut has_vote = vec![false; self.decider.monitor.peers.len()];
        for ReceivedVote { probe, health, seen, first_bad, degraded, cause } in votes {
            let Some(&index) = self.decider.monitor.index.get(&probe) else { continue };
            has_vote[index] = true;
            let (vantage, domain, seen) = (vantage.clone(), domain.clone(), seen.min(now.mono));
            let vote = PeerVote { vantage, domain, health, seen, first_bad, degraded, cause };
            let vote = self.decider.monitor.vote_with_stored_role(index, vote);
            if vote.health == Health::Up {
                self.decider.monitor.detectors[index].peer_last_up.record(&vote.domain, seen);
            }
            match self.decider.monitor.peers[index].iter_mut().find(|stored| stored.vantage == vote.vantage) {
                Some(stored) => {
                    changed |= !stored.is_equivalent(&vote);
                    *stored = vote;
                }
                None => {
                    self.decider.monitor.peers[index].push(vote);
                    changed = true;
                }
            }
        }
        for (votes, was_voted) in self.decider.monitor.peers.iter_mut().zip(has_vote) {
            if !was_voted {
                let before = votes.len();
                votes.retain(|vote| vote.vantage != vantage);
                changed |= votes.len() != before;
            }
        }
        self.dirty |= changed;
        changed || self.needs_every_observation
    }

    /// Feeds a probe's sample to the windows that include it. Returns true if an evaluation is needed.
    pub(crate) fn feed_windows(&mut self, now: Now, index: usize, started: MonoTime, sample: Option<Sample>) -> bool {
        if self.decider.monitor.settings.anchors.contains(&self.decider.monitor.detectors[index].settings.name) {
            self.decider.monitor.resolve_deferred_failures(now);
        }
        let mut changed = false;
        for feed in 0..self.decider.monitor.windows_by_source[index].len() {
            let window_index = self.decider.monitor.windows_by_source[index][feed];
            // If an anchor failed just before or after the attempt, the failure was local.
            let is_valid = match sample {
                Some(Sample::Failed) => self
                    .decider
                    .monitor
                    .was_connected_at(started)
                    .or_else(|| self.decider.monitor.are_anchors_lost().then_some(false)),
                _ => Some(true),
            };
            let interval = self.decider.monitor.detectors[window_index].settings.interval.get();
            let Some(window) = &mut self.decider.monitor.detectors[window_index].window else { continue };
            match (sample, is_valid) {
                (Some(sample), Some(true)) => window.record(started, sample),
                (Some(_), None) => window.defer_failure(started),
                _ => {}
            }
            if window.is_due(started, interval) {
                changed |= self.evaluate_window(now, window_index, started);
            }
        }
        changed
    }

    fn evaluate_window(&mut self, now: Now, window_index: usize, started: MonoTime) -> bool {
        self.decider.monitor.resolve_deferred_failures(now);
        let Some(mut window) = self.decider.monitor.detectors[window_index].window.take() else { return false };
        let unknown_reason = window.sources().iter().find_map(|part| {
            let detector = self.decider.monitor.index.get(part).map(|part| &self.decider.monitor.detectors[*part])?;
            match detector.health() {
                None => Some(format!("{part} has not been seen yet")),
                Some(Health::Unknown) => Some(format!("{part} is unknown")),
                Some(_) if !detector.is_fresh(now.mono) => Some(format!("{part} was not seen for too long")),
                Some(_) => None,
            }
        });
        let observation = window.evaluate(unknown_reason, &self.decider.monitor.detectors[window_index].settings);
        self.decider.monitor.detectors[window_index].window = Some(window);
        let observation = observation.reclassify(&self.decider.monitor.detectors[window_index].settings.causes);
        self.apply_observation(window_index, started, observation)
    }
}

impl Decider {
    pub(crate) fn tilt(&mut self, now: Now, jump: std::time::Duration) {
        self.monitor.tilt_until = Some(now.mono + self.monitor.settings.tilt_for.get());
        self.monitor.detectors.iter_mut().for_each(Detector::reset_vote);
        for &window_index in &self.monitor.windows {
            self.monitor.detectors[window_index].window.iter_mut().for_each(|window| window.reset(now.mono));
        }
        self.monitor.peers.iter_mut().for_each(Vec::clear);
        let jump = HumanDuration(jump);
        self.journal.notify(
            now,
            NoticeKind::Daemon,
            Importance::Info,
            None,
            format!("tilt: the loop or the clock jumped by {jump}; votes were dropped"),
        );
    }

    /// Drains the effect queue. A window probe cannot be attempted or sped up, so requests for it go to its parts
    /// instead.
    pub(crate) fn take_effects(&mut self) -> Vec<Effect> {
        let mut effects = std::mem::take(&mut self.journal.effects);
        if effects.len() > 1 {
            // Runs that start together request the same anchors.
            let mut requested = HashSet::new();
            effects.retain(|effect| !matches!(effect, Effect::ProbeNow(probe) if !requested.insert(probe.clone())));
        }
        if self.monitor.windows.is_empty() {
            return effects;
        }
        let mut expanded = Vec::with_capacity(effects.len());
        for effect in effects {
            let name = match &effect {
                Effect::ProbeNow(probe) | Effect::Pace { probe, .. } => Some(probe),
                _ => None,
            };
            let window_index = name.and_then(|name| self.monitor.index.get(name)).copied();
            match window_index.and_then(|window_index| self.monitor.detectors[window_index].window.as_mut()) {
                None => expanded.push(effect),
                Some(window) if matches!(effect, Effect::ProbeNow(_)) => {
                    window.request_evaluation();
                    expanded.extend(window.sources().iter().cloned().map(Effect::ProbeNow));
                }
                Some(_) => {}
            }
        }
        expanded
    }
}
