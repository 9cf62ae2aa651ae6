//! The request and response with which vantages exchange votes.

use serde::{Deserialize, Serialize};

use super::health::{Cause, Health};
use crate::ids::{BootId, FailureDomain, Nonce, ProbeName, TargetHash, VantageId};

/// A request for another vantage's votes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BallotRequest {
    /// The requesting vantage.
    pub asker: VantageId,
    /// Unique for each request. A response with a different nonce is rejected.
    pub nonce: Nonce,
    /// The latest change number that the requester has. The response may wait for a newer one.
    pub known: Option<u64>,
    /// Maximum time that the response may wait, in milliseconds.
    #[serde(default)]
    pub wait_ms: u64,
}

/// All votes of one vantage at one instant. Ages use the voter's monotonic clock, so clocks need not be synchronized.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Ballot {
    /// The voting vantage.
    pub vantage: VantageId,
    /// The voter's failure domain.
    pub domain: FailureDomain,
    /// The requesting vantage.
    pub asker: VantageId,
    /// The nonce of the request.
    pub nonce: Nonce,
    /// The incarnation of the witness process.
    pub boot: BootId,
    /// Increases with each response of this incarnation.
    pub sequence: u64,
    /// Increases with each vote change in this incarnation.
    pub change: u64,
    /// Time that the request waited for a change, in milliseconds.
    pub waited_ms: u64,
    /// The vantage's votes.
    pub votes: Vec<BallotVote>,
}

/// One vote on a ballot.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BallotVote {
    pub probe: ProbeName,
    /// Hash of the probe's target and request. Probes with the same name but different hashes are different probes.
    pub target: TargetHash,
    /// The health that the vantage votes for.
    pub health: Health,
    /// True if the target is Up but degraded.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub degraded: bool,
    /// Time since the newest underlying observation started, in milliseconds.
    pub age_ms: u64,
    /// For a Down vote, time since the first failed observation started, in milliseconds.
    pub first_bad_ms: Option<u64>,
    /// The cause, if the target is not Up or is degraded.
    pub cause: Option<Cause>,
}
