//! Validates that a ballot comes from the expected vantage and answers the pending request.
//!
//! The signature has already been verified. This module checks what a signature cannot: replayed, late and duplicate
//! ballots, votes for another target, and impossible times.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use crate::event::{EngineEvent, ReceivedVote};
use crate::model::{Ballot, BallotVote, BootId, FailureDomain, Health, MonoTime, Nonce, Settings, VantageId};

#[doc(hidden)]
#[allow(deprecated, reason = "the released path")]
pub use crate::compat::records::AcceptedBallot;

/// Maximum number of a witness's incarnations to remember. A ballot from an earlier incarnation is a replay.
const MAX_TRACKED_BOOTS: usize = 32;

/// The reason that a ballot, or one vote on it, was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum BallotRejection {
    /// The ballot is not signed by the requested vantage.
    Forged,
    /// The ballot is signed by the requested vantage, but its certificate has expired.
    Expired,
    /// The ballot is from another vantage.
    WrongVantage,
    /// The ballot's failure domain differs from the configured one.
    WrongDomain,
    /// The ballot answers another requester or request, or was sent before.
    Replayed,
    /// The request was already answered.
    Duplicate,
    /// The ballot arrived after the timeout.
    Late,
    /// The vote is for a probe with the same name but a different target.
    WrongTarget,
    /// The vote is for a probe that is not configured here.
    UnknownProbe,
    /// The content is inconsistent.
    Malformed,
}

impl BallotRejection {
    /// Returns the metric label.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Forged => "forged",
            Self::Expired => "expired",
            Self::WrongVantage => "wrong_vantage",
            Self::WrongDomain => "wrong_domain",
            Self::Replayed => "replayed",
            Self::Duplicate => "duplicate",
            Self::Late => "late",
            Self::WrongTarget => "wrong_target",
            Self::UnknownProbe => "unknown_probe",
            Self::Malformed => "malformed",
        }
    }
}

/// Validates the ballots of one witness.
#[derive(Clone, Debug)]
pub struct BallotValidator {
    vantage: VantageId,
    domain: FailureDomain,
    /// Maximum time between a request and its response.
    timeout: Duration,
    pending: Option<(Nonce, MonoTime)>,
    last_nonce: Option<Nonce>,
    /// The incarnations seen, oldest first, each with its last sequence number.
    boots: VecDeque<(BootId, u64)>,
}

/// An accepted ballot.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
#[doc(hidden)]
pub struct CountedBallot {
    /// The event for the engine.
    pub event: EngineEvent,
    /// The reasons for the votes that were rejected.
    pub refused: Vec<BallotRejection>,
    /// The change number to send in the next request.
    pub change: u64,
}

impl BallotValidator {
    /// Creates a validator for a witness that must respond within `timeout`.
    pub fn new(vantage: VantageId, domain: FailureDomain, timeout: Duration) -> Self {
        Self { vantage, domain, timeout, pending: None, last_nonce: None, boots: VecDeque::new() }
    }

    /// Applies a new configuration. The history of responses is kept, so that a reload does not admit replays.
    pub fn reconfigure(&mut self, domain: FailureDomain, timeout: Duration) {
        (self.domain, self.timeout) = (domain, timeout);
    }

    /// Records a new request. Responses to earlier requests are rejected from now on.
    pub fn record_request(&mut self, now: MonoTime, nonce: Nonce) {
        self.pending = Some((nonce, now));
    }

    /// Validates a response, and returns the votes that count.
    ///
    /// # Errors
    /// Returns the reason that the ballot is rejected.
    #[doc(hidden)]
    pub fn count(
        &mut self,
        now: MonoTime,
        ballot: &Ballot,
        settings: &Settings,
    ) -> Result<CountedBallot, BallotRejection> {
        if ballot.vantage != self.vantage {
            return Err(BallotRejection::WrongVantage);
        }
        if ballot.domain != self.domain {
            return Err(BallotRejection::WrongDomain);
        }
        if self.last_nonce.as_ref() == Some(&ballot.nonce) {
            return Err(BallotRejection::Duplicate);
        }
        let requested_at = match &self.pending {
            Some((nonce, at)) if *nonce == ballot.nonce && ballot.asker == settings.name => *at,
            _ => return Err(BallotRejection::Replayed),
        };
        self.pending = None;
        self.last_nonce = Some(ballot.nonce.clone());
        self.check_sequence(ballot)?;
        if now.since(requested_at) > self.timeout {
            return Err(BallotRejection::Late);
        }
        // The witness started waiting after the request arrived, so this is a lower bound on the response time.
        let answered_at = (requested_at + Duration::from_millis(ballot.waited_ms)).min(now);
        let mut refused = Vec::new();
        let mut seen_probes = BTreeSet::new();
        let mut votes = Vec::with_capacity(ballot.votes.len());
        for vote in &ballot.votes {
            match validate_vote(vote, answered_at, settings) {
                Ok(_) if !seen_probes.insert(&vote.probe) => refused.push(BallotRejection::Duplicate),
                Ok(accepted) => votes.push(accepted),
                Err(reason) => refused.push(reason),
            }
        }
        let event = EngineEvent::Ballot { vantage: self.vantage.clone(), domain: self.domain.clone(), votes };
        Ok(CountedBallot { event, refused, change: ballot.change })
    }

    fn check_sequence(&mut self, ballot: &Ballot) -> Result<(), BallotRejection> {
        let newest = self.boots.back().map(|(boot, _)| boot.clone());
        match self.boots.iter_mut().find(|(boot, _)| *boot == ballot.boot) {
            Some((boot, sequence)) if newest.as_ref() == Some(boot) && ballot.sequence > *sequence => {
                *sequence = ballot.sequence;
            }
            Some(_) => return Err(BallotRejection::Replayed),
            None => {
                self.boots.push_back((ballot.boot.clone(), ballot.sequence));
                if self.boots.len() > MAX_TRACKED_BOOTS {
                    self.boots.pop_front();
                }
            }
        }
        Ok(())
    }
}

fn validate_vote(
    vote: &BallotVote,
    answered_at: MonoTime,
    settings: &Settings,
) -> Result<ReceivedVote, BallotRejection> {
    let probe = settings.probe(&vote.probe).ok_or(BallotRejection::UnknownProbe)?;
    if probe.target != vote.target {
        return Err(BallotRejection::WrongTarget);
    }
    let age = Duration::from_millis(vote.age_ms);
    let first_bad = match (vote.health, vote.first_bad_ms.map(Duration::from_millis)) {
        (Health::Down, Some(first)) if first >= age => Some(answered_at.minus(first)),
        (Health::Down, _) => return Err(BallotRejection::Malformed),
        _ => None,
    };
    Ok(ReceivedVote {
        probe: vote.probe.clone(),
        health: vote.health,
        seen: answered_at.minus(age),
        first_bad,
        degraded: vote.degraded && vote.health == Health::Up,
        cause: vote.cause.clone(),
    })
}

#[cfg(test)]
mod tests;
