//! Handles observations from probes and votes from other vantages, and determines whether they need an evaluation.

use std::collections::HashSet;

use crate::decide::placement::observe::shared_servers::record_shared_servers;
use crate::decide::replication::lagging::record_lagging_standbys;
use crate::detect::detector::Change;
use crate::detect::voting::quorum::PeerVote;
use crate::detect::window::Sample;
use crate::engine::Engine;
use crate::engine::dependencies::Scope;
use crate::engine::hanging_commits::track_hanging_commits;
use crate::event::{EngineEffect, ReceivedVote};
use crate::model::{
    FailureDomain, Health, HumanDuration, Importance, MonoTime, NoticeKind, Now, ProbeName, ProbeObservation, Symptom,
    VantageId,
};
use crate::notify::context::Emitter;
use crate::run::guards::precheck::record_precheck_result;
use crate::run::pace::set_pace;
use crate::wording::DaemonFact;

/// Maximum time between the end of a stall and its report.
const STALL_DETECTION_DELAY: std::time::Duration = std::time::Duration::from_secs(2);

/// A growing lag and a server's identity change no verdict, so the databases are visited at this interval.
const VISIT_INTERVAL: std::time::Duration = std::time::Duration::from_secs(5);

impl Engine {
    /// True if the target of `probe` last reported this symptom.
    #[doc(hidden)]
    pub fn has_symptom(&self, probe: &ProbeName, symptom: Symptom) -> bool {
        self.monitor.detector(probe).is_some_and(|detector| detector.has(symptom))
    }

    pub(crate) fn on_observation(
        &mut self,
        now: Now,
        probe: &ProbeName,
        started: MonoTime,
        observation: ProbeObservation,
    ) -> bool {
        // Ignore a result from a probe that a reload removed.
        let Some(index) = self.monitor.index_of(probe) else { return false };
        let Some(observation) = self.monitor.admit(index, started, observation) else { return false };
        let sample = Sample::from_observation(&observation);
        let changed = self.apply_observation(index, started, observation);
        self.monitor.record_arrival(index, now.mono);
        track_hanging_commits(&mut self.decide_context(), now, index);
        if self.databases_visited_at.is_none_or(|at| now.mono.since(at) >= VISIT_INTERVAL) {
            self.databases_visited_at = Some(now.mono);
            record_lagging_standbys(&mut self.decide_context(), now);
            record_shared_servers(&mut self.decide_context(), now);
            self.apply_shared_limits();
        }
        self.feed_windows(now, index, started, sample) || changed
    }

    /// Applies one observation to a probe's detector.
    pub(crate) fn apply_observation(&mut self, index: usize, started: MonoTime, observation: ProbeObservation) -> bool {
        let health = observation.health();
        let was_in_doubt = self.monitor.detector_at(index).in_doubt();
        let change = self.monitor.observe(index, started, observation);
        if change == Change::Late {
            return false;
        }
        let is_in_doubt = self.monitor.detector_at(index).in_doubt();
        if is_in_doubt != was_in_doubt {
            set_pace(&mut self.run_context(), index);
            // A service waits while one that it depends on is in doubt.
            self.widen_scope(Scope::Unsettled);
            let probe = &self.settings.probes[index].name;
            if is_in_doubt && health == Health::Down && !self.settings.anchors.contains(probe) {
                // This daemon may be isolated. Fresh anchor results must arrive before the verdict.
                let anchors = self.settings.anchors.iter().cloned().map(EngineEffect::ProbeNow);
                self.effects.extend(anchors);
            }
        }
        record_precheck_result(&mut self.run_context(), index, started, health);
        self.mark_affected(change == Change::Changed);
        change == Change::Changed || self.is_awaited(index)
    }

    /// Notes a result that has changed no vote. Returns true if it needs an evaluation all the same.
    fn is_awaited(&mut self, probe: usize) -> bool {
        if !self.is_anything_waiting() {
            return false;
        }
        // An anchor bears on every condition.
        if self.monitor.is_anchor(probe) {
            self.widen_scope(Scope::Unsettled);
        }
        // A step may wait for any probe, also for one that its service does not read otherwise.
        let name = &self.settings.probes[probe].name;
        let is_awaited_by_step = self.runs.is_awaiting(self.journal.ledger(), name);
        self.readers.note_result(probe) || is_awaited_by_step || self.dirty >= Scope::Unsettled
    }

    fn is_anything_waiting(&self) -> bool {
        self.readers.is_any_waiting() || !self.runs.drivers().is_empty()
    }

    pub(crate) fn on_peer_vote(&mut self, probe: &ProbeName, vote: PeerVote) -> bool {
        let change = self.monitor.record_peer_vote(probe, vote);
        self.mark_affected(change == Change::Changed);
        change == Change::Changed
            || (change == Change::Same && self.monitor.index_of(probe).is_some_and(|index| self.is_awaited(index)))
    }

    /// Applies all votes of another vantage. Its ballots arrive in order ([`crate::BallotValidator`]), so a newer one
    /// replaces all earlier votes regardless of their observation times. A probe that it omits has no vote.
    pub(crate) fn on_ballot(
        &mut self,
        now: Now,
        vantage: VantageId,
        domain: &FailureDomain,
        votes: Vec<ReceivedVote>,
    ) -> bool {
        let changed = self.monitor.record_ballot(now.mono, &vantage, domain, votes);
        self.mark_affected(changed);
        self.widen_scope(Scope::Unsettled);
        changed || self.is_anything_waiting()
    }

    /// Feeds a probe's sample to the windows that include it. Returns true if an evaluation is needed.
    pub(crate) fn feed_windows(&mut self, now: Now, index: usize, started: MonoTime, sample: Option<Sample>) -> bool {
        if self.monitor.is_anchor(index) {
            self.monitor.resolve_deferred_failures(now);
        }
        let mut changed = false;
        for feed in 0..self.monitor.windows_of(index).len() {
            let window_index = self.monitor.windows_of(index)[feed];
            if self.monitor.feed_window(window_index, started, sample)
                && let Some(observation) = self.monitor.evaluate_window(now, window_index)
            {
                changed |= self.apply_observation(window_index, started, observation);
            }
        }
        changed
    }

    pub(crate) fn tilt(&mut self, now: Now, jump: std::time::Duration) {
        if !self.monitor.is_tilted(now.mono) {
            // Votes may have expired before the stall was detected. That is no blindness of its own.
            self.decider.forget_unknown_since(now.mono.minus(STALL_DETECTION_DELAY));
        }
        self.monitor.tilt(now.mono);
        let jump = HumanDuration(jump);
        self.notify(now, NoticeKind::Daemon, Importance::Info, None, DaemonFact::Tilt { jump }.subject());
    }

    /// Drains the effect queue.
    pub(crate) fn take_effects(&mut self) -> Vec<EngineEffect> {
        let mut effects = self.effects.take();
        if effects.len() > 1 {
            // Runs that start together request the same anchors.
            let mut requested = HashSet::new();
            effects
                .retain(|effect| !matches!(effect, EngineEffect::ProbeNow(probe) if !requested.insert(probe.clone())));
        }
        self.monitor.redirect_window_effects(effects)
    }
}
