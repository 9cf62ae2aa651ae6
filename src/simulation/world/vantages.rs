//! The other vantages. Each has an engine of its own, as a witness has, so `fall` and `rise` apply to its votes.

use std::time::Duration;

use kernel::journal::state::ledger::Ledger;
use kernel::model::{BallotVote, Drills, Now, ProbeName, ProbeObservation, Settings, WitnessSettings};
use kernel::{Engine, EngineEvent, ReceivedVote};

/// A witness, or another member.
#[derive(Debug)]
pub(super) struct Vantage {
    pub(super) identity: WitnessSettings,
    pub(super) is_up: bool,
    engine: Engine,
    /// The time of its last input.
    now: Now,
}

impl Clone for Vantage {
    fn clone(&self) -> Self {
        // It has no journal, so no record can be wrong.
        let engine = Engine::from_checkpoint(self.engine.checkpoint(self.now, ""), &[])
            .unwrap_or_else(|_| Engine::from_ledger(self.engine.settings().clone(), Ledger::default(), None, self.now));
        Self { identity: self.identity.clone(), engine, ..*self }
    }
}

impl Vantage {
    /// Creates all other vantages of a daemon.
    pub(super) fn all(daemon: &Settings, now: Now) -> Vec<Self> {
        let create = |identity: &WitnessSettings| {
            let mut settings = Settings {
                name: identity.name.clone(),
                domain: identity.domain.clone(),
                quorum: 1,
                witnesses: Vec::new(),
                anchors: Vec::new(),
                anchors_at_least: 0,
                services: Vec::new(),
                scenarios: Vec::new(),
                plans: Vec::new(),
                manual_scenario: None,
                drills: Drills::default(),
                ..daemon.clone()
            };
            settings.probes.retain(|probe| !daemon.anchors.contains(&probe.name));
            let engine = Engine::from_ledger(settings, Ledger::default(), None, now);
            Self { identity: identity.clone(), is_up: true, engine, now }
        };
        daemon.witnesses.iter().map(create).collect()
    }

    pub(super) fn observe(&mut self, probe: ProbeName, observation: ProbeObservation, now: Now) {
        self.now = now;
        self.engine.defer(now, EngineEvent::Probed { probe, started: now.mono, observation });
    }

    /// Returns the vantage's current votes.
    pub(super) fn ballot(&mut self, now: Now) -> EngineEvent {
        if self.engine.is_pending() {
            // The vantage probes together with the daemon, so its own requests for a faster pace are dropped.
            drop(self.engine.process(now, EngineEvent::Tick));
        }
        let ago = |millis: u64| now.mono.minus(Duration::from_millis(millis));
        let receive = |vote: BallotVote| ReceivedVote {
            probe: vote.probe,
            health: vote.health,
            seen: ago(vote.age_ms),
            first_bad: vote.first_bad_ms.map(ago),
            degraded: vote.degraded,
            cause: vote.cause,
        };
        EngineEvent::Ballot {
            vantage: self.identity.name.clone(),
            domain: self.identity.domain.clone(),
            votes: self.engine.own_votes(now).into_iter().map(receive).collect(),
        }
    }
}
