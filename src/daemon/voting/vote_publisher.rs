//! Signals changes of this vantage's votes to the ballot server, which then answers the waiting polls.

use tokio::sync::watch;

use kernel::model::{BallotVote, Health, Now, Settings};
use kernel::{Engine, EngineEvent};

/// Detects changes of this vantage's votes and publishes them.
pub(crate) struct VotePublisher {
    changes: watch::Sender<u64>,
    /// The votes as of the last change.
    published: Vec<BallotVote>,
    /// True if every probe has a healthy vote that no successful observation can change.
    all_healthy: bool,
    /// True if an event since the last publication may have changed a vote.
    is_dirty: bool,
}

impl VotePublisher {
    /// Creates a publisher with no votes.
    pub(crate) fn new() -> (Self, watch::Receiver<u64>) {
        let (changes, receiver) = watch::channel(0);
        (Self { changes, published: Vec::new(), all_healthy: false, is_dirty: false }, receiver)
    }

    /// Notes an event that the engine is about to receive. Most cannot change a vote, and scanning ten thousand votes
    /// for each of two thousand observations a second would take all the time.
    pub(crate) fn note_event(&mut self, event: &EngineEvent) {
        self.is_dirty |= !(self.all_healthy && is_healthy_observation(event));
    }

    /// Publishes the votes if the noted events changed them.
    pub(crate) fn publish(&mut self, now: Now, engine: &Engine) {
        if !std::mem::take(&mut self.is_dirty) {
            return;
        }
        let votes = engine.own_votes(now);
        self.all_healthy = are_all_healthy(&votes, engine.settings());
        let vote_key = |vote: &BallotVote| (vote.probe.clone(), vote.health, vote.degraded);
        if !votes.iter().map(vote_key).eq(self.published.iter().map(vote_key)) {
            self.published = votes;
            self.changes.send_modify(|change| *change += 1);
        }
    }
}

fn is_healthy_observation(event: &EngineEvent) -> bool {
    let EngineEvent::Probed { observation, .. } = event else { return false };
    observation.health() == Health::Up && observation.cause().is_none()
}

/// Successful observations also count toward a window, so with any window each of them can change a vote.
fn are_all_healthy(votes: &[BallotVote], settings: &Settings) -> bool {
    let expected = settings.probes.len() - settings.anchors.len();
    votes.len() == expected
        && votes.iter().all(|vote| vote.health == Health::Up && !vote.degraded)
        && settings.probes.iter().all(|probe| probe.window.is_none())
}
